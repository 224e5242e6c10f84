"""`logctl apply`, `logctl export` and `logctl streams set PATTERN` against a real node.

Usage: apply_test.py PROGRAMS
"""

import contextlib
import itertools
import json
import os
import pathlib
import random
import re
import secrets
import select
import socket
import socketserver
import subprocess
import tempfile
import threading

from node_case import TESTS, NodeCase, main

SECRET = "https://127.0.0.1:1/s3cret"
FORCE = ("--allow-data-loss", "--yes")


def random_configuration(rng, name):
    """Returns an object of each kind, with unusual spellings. JSON is also YAML."""
    def some(**choices):
        return {member: rng.choice(values) for member, values in choices.items() if rng.random() < 0.6}

    def limits():
        return some(retention=["24h", "1.5h", "2w", "forever"], retention_bytes=["1024MiB", "5GB", "unlimited"],
                    evict=["after:120m", "never"])

    def access():
        rules = [{"permission": "read", "names": f"{name}*"}, {"names": name, "permission": "write"}] * 2
        return {"permissions": rng.sample(rules, 4), **some(write_rate=["1024KiB/s", 0], max_shards=[0, 9],
                                                            read_bytes_per_second=[1000], search_cpu_percent=[50])}

    def query():
        return {"owner": f"{name}_role", "streams": rng.sample([name, f"{name}-*", name], 3),
                **some(query=["500", '"it\'s: #1"', "a\nb"])}

    condition = rng.choice([{}, {"above": 0.1 + 0.2}, {"below": 1e3}, {"absent": True}])
    return {
        "searches": [{"name": name, **query(), **some(since=["60m"], columns=[["b", "a"], ["a", "b"]])}],
        "alerts": [{"name": name, **query(), **condition, **some(
            window=["300s", "60m"], every=["60s"], max_delay=["forever"], notify=[[name], []], samples=[0, 3],
            viewers=[[name]], labels=[{"v": "1.10", "a": ""}], annotations=[{"summary": "{{ $value }}\nü"}],
            keep_firing_for=["0s", "600s"], **{"for": ["0s", "120s"]})}],
        "metrics": [{"name": f"{name}_total", **query(), **some(expire=["48h"])}],
        "receivers": [{"name": name, "kind": rng.choice(["slack", "webhook"]), "url_env": "ONCALL_URL",
                       **some(allow=[[f"{name}_role", name]])}],
        "roles": [{"name": f"{name}_role", **access()}],
        "users": [{"name": name, **access()}],
        "streams": [{"name": name, "shard_count": 1, **limits(), **some(config=[{"preallocate": "TRUE"}])},
                    {"name": f"{name}-table", "compact": True, **some(config=[{"delete.retention.ms": "0100"}])}],
        "ingest_rules": [{"name": name, "streams": [f"{name}*"], "query": "path=/healthz", "drop": True}],
        "policies": [{"name": f"{name}*", "shard_count": 1, **limits()}],
    }


class Relay(socketserver.BaseRequestHandler):
    """Forwards a connection to the node, and kills the proxy's victim when no replies are left."""

    def handle(self):
        proxy, client = self.server, self.request
        with contextlib.suppress(OSError), socket.create_connection(proxy.target) as node:
            for each in client, node:
                each.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := (source := select.select([client, node], [], [])[0][0]).recv(1 << 20):
                proxy.replies_left -= source is node
                if proxy.replies_left == 0:
                    proxy.victim.kill()
                (client if source is node else node).sendall(data)


class Apply(NodeCase):
    @classmethod
    def setUpClass(cls):
        os.environ["ONCALL_URL"] = SECRET
        # Clients send their changes to the address that the leader advertises.
        cls.proxy = cls.enterClassContext(socketserver.ThreadingTCPServer(("127.0.0.1", 0), Relay))
        cls.flags = ("--advertise", f"127.0.0.1:{cls.proxy.server_address[1]}")
        super().setUpClass()
        cls.proxy.target, cls.proxy.replies_left = tuple(cls.node.endpoint.split(":")), -1
        threading.Thread(target=cls.proxy.serve_forever).start()
        cls.addClassCleanup(cls.proxy.shutdown)
        cls.logctl("users", "add", "ada", "--admin")

    def files(self, content):
        directory = pathlib.Path(tempfile.mkdtemp(dir=self.directory))
        (directory / "all.yaml").write_text(content if isinstance(content, str) else json.dumps(content))
        return directory

    def apply(self, content, *flags, status=0, login=None):
        """Returns all output. After a success, checks that a second run would change nothing."""
        directory = self.files(content)
        done = self.run_logctl("apply", "-f", directory, *flags, login=login)
        output = (done.stdout + done.stderr).replace(f"{directory}/", "")
        self.assertEqual(done.returncode, status, output)
        self.assertNotIn("s3cret", output)
        if status == 0 and "--dry-run" not in flags:
            again = self.run_logctl("apply", "-f", directory, *flags, "--check", login=login)
            self.assertEqual((again.stdout, again.returncode), ("", 0), again.stderr)
        return output

    def changes_nothing(self, content, *flags, **options):
        before = self.logctl("export")
        output = self.apply(content, *flags, **options)
        self.assertEqual(self.logctl("export"), before)
        return output

    def days(self, *streams):
        return [self.logctl_json("streams", "describe", name)[0]["retention_ms"] / 86_400_000 for name in streams]

    def test_guide_gives_its_output(self):
        guide = (TESTS.parent / "docs/apply.md").read_text().replace("lignum/shop.yaml", "all.yaml")
        first, anchors = re.findall(r"```yaml\n(.*?)```", guide, re.S)
        self.assertIn("5 to create", self.changes_nothing(first, "--dry-run"))
        self.changes_nothing(first, "--check", status=6)
        self.apply(first)
        self.assertIn(self.apply(first.replace("above: 10", "above: 25\n    for: 5m")), guide)
        self.assertIn(self.changes_nothing(first.replace("above", "abvoe"), status=2), guide)
        self.apply(anchors)

    def test_export_recreates_random_configurations(self):
        rng = random.Random(1)
        for number in range(16):
            self.apply(random_configuration(rng, f"r{number % 4}"), "--set", "random", *FORCE)
        exported = self.logctl("export", "--set", "random")
        self.assertIn("no changes", self.apply(exported))

        class Empty(Apply):
            pass
        Empty.setUpClass()
        self.addCleanup(Empty.doClassCleanups)
        Empty().apply(re.sub("# url_env: .*", "url_env: ONCALL_URL", exported), "--set", "random", *FORCE)
        self.assertEqual(Empty.logctl("export", "--set", "random"), exported)

    def run_until_reply(self, count, *words):
        """Kills logctl instead of passing it the node's reply number `count`. False if it ends earlier."""
        with subprocess.Popen([self.programs / "logctl", "-q", "--token-file", self.directory / "data/token",
                               "-e", self.node.endpoint, *words], stdout=subprocess.DEVNULL) as process:
            self.proxy.victim, self.proxy.replies_left = process, count
        self.replies, self.proxy.replies_left = count - self.proxy.replies_left, -1
        return process.returncode < 0

    def test_run_continues_after_a_kill_at_any_request(self):
        results, remainders = set(), set()
        # The requests of a dry run come first. They change nothing, so most of them are skipped.
        # Its hints look up the streams of each rule, which a real run does only after its changes.
        first = random_configuration(random.Random(2), "kill")
        self.run_until_reply(-1, "apply", "-f", self.files(first), "--set", "kill", "--dry-run")
        for count in itertools.count(self.replies - 2 - len(first["alerts"]) - len(first["metrics"])):
            name = f"kill{count:03}"
            configuration = random_configuration(random.Random(2), name)
            configuration["receivers"][0]["allow"] = [f"{name}_role"]
            words = ("apply", "-f", self.files(configuration), "--set", name, *FORCE)
            killed = self.run_until_reply(count, *words)
            remainders.add(self.logctl(*words).count("\n"))
            results.add(self.logctl("export", "--set", name).replace(name, "").replace(name.upper(), ""))
            self.apply({"streams": [{"name": name}]}, "--set", name, "--prune", *FORCE)
            if not killed or 0 in remainders:
                break
        self.assertEqual(len(results), 1)
        self.assertGreater(len(remainders), 10)

    def test_deleting_records_needs_both_flags(self):
        self.apply("streams: [{name: kept, retention: 30d}]\npolicies: [{name: 'kept*', retention: 30d}]")
        self.logctl("append", "kept", stdin="one\n")
        # Otherwise a lower limit waits, and needs no flag.
        self.logctl("settings", "set", "streams.undo_window", "0s")
        self.addCleanup(self.logctl, "settings", "reset", "streams.undo_window")
        for text in ["streams: [{name: kept, %s}]" % member for member in (
                "retention_ms: 1", "retention_bytes: 1B", "evict: 'after:1h'", "compact: true",
                "config: {cleanup.policy: ' compact,compact'}")] + [
                "policies: [{name: 'kept*', shard_count: 1}]",
                "ingest_rules: [{name: kept, streams: [kept], query: x, drop: true}]"]:
            for flag in FORCE:
                self.assertIn("data loss:", self.changes_nothing(text, flag, status=2))
        self.changes_nothing("streams: [{name: kept, config: {retention.ms: 1}}]", *FORCE, status=2)
        self.changes_nothing("streams: [{name: kept}]")
        self.apply("streams: [{name: kept, retention: 3d}]", *FORCE)
        self.assertEqual(self.days("kept"), [3])

    def test_user_has_exactly_the_keys_of_its_variable(self):
        old, new = (f"lgn_{secrets.token_urlsafe(32)}" for _ in range(2))
        address = self.logctl("users", "keys", "add", "ada").strip().partition("@")[2]
        files = {"users": [{"name": "keyed", "max_shards": 7, "key_env": "KEYS"}]}

        def apply(keys, *flags, content=files, **options):
            os.environ["KEYS"] = keys
            output = self.apply(content, *flags, **options)
            self.assertNotRegex(output, f"{old}|{new}")
            return output

        def valid():
            login = self.directory / "keyed.login"
            login.touch(0o600)
            return [key for key in (old, new) if login.write_text(f"lignum://keyed:{key}@{address}")
                    and self.run_logctl("users", "ls", login=login).returncode == 0]

        for weak in "secret", old[:-1], old[:-1] + "=", "lgn_" + "a" * 43, "lgn_" + ("changeme" * 6)[:43], \
                "lgn_abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQ":
            self.assertIn("generate one with", apply(f"{old} {weak}", status=2))
        self.assertIn("KEYS is not set", apply("\n", status=2))
        for member in "key", "key_env":
            self.assertIn("variable", apply(old, content={"users": [{"name": "keyed", member: old}]}, status=2))
        self.assertNotIn("keyed", self.logctl("users", "ls"))

        self.assertIn("new_keys: 1", apply(old + "\n"))
        self.assertEqual(valid(), [old])
        self.assertIn("user 'keyed' already has this key",
                      apply(old, content={"users": [{"name": "twin", "key_env": "KEYS"}]}, status=2))
        apply(f"{new}\n{old}")
        self.assertEqual(valid(), [old, new])
        self.assertIn("--yes", apply(new, status=2))
        self.assertIn("revoked_keys: [1]", apply(new, "--yes"))
        self.assertEqual(valid(), [new])
        self.assertIn("no changes", apply("", content={"users": [{"name": "keyed", "max_shards": 7}]}))
        self.logctl("users", "rm", "keyed", "--yes")

    def test_default_disk_limit_needs_the_flag(self):
        self.assertIn("evict records", self.changes_nothing(
            {"settings": [{"name": "limits.disk_default", "value": "80%"}]}, "--yes", status=2))

    def test_new_policy_that_keeps_less_needs_the_flag(self):
        self.apply("policies: [{name: 'wide*', retention: 90d}]")
        for policy in ("'wide-a*', retention: 1h", "wide, retention: 1h", "'wide-a*', retention_bytes: 1GiB",
                       "'*', evict: 'after:1h'"):
            self.assertIn("data loss:", self.changes_nothing("policies: [{name: %s}]" % policy, "--yes", status=2))
        self.apply("policies: [{name: 'wide-a*', retention: 91d}, {name: 'wide-b*', shard_count: 2}]")

    def test_policies_change_existing_streams_only_on_request(self):
        self.apply("streams: [{name: p-a}, {name: p-long}, {name: p-own}, {name: p-table, compact: true}]")
        self.apply("streams: [{name: p-theirs}]\npolicies: [{name: 'p-l*', retention: 9d}]", "--set", "theirs")
        text = "policies: [{name: 'p-*', retention: 1d}]\nstreams: [{name: p-own}]"
        self.assertIn("--existing would also change 1 stream (p-a)", self.apply(text))
        self.logctl("append", "p-a", stdin="one\n")
        self.logctl("settings", "set", "streams.undo_window", "0s")
        self.addCleanup(self.logctl, "settings", "reset", "streams.undo_window")
        self.changes_nothing(text.replace("1d", "1ms"), "--existing", "--yes", status=2)
        self.apply(text, "--existing")
        self.assertEqual(self.days("p-a", "p-long", "p-own", "p-theirs"), [1, 7, 7, 7])

    def test_sets_prune_only_their_own_objects(self):
        one, two = (random_configuration(random.Random(3), name) for name in ("one", "two"))
        self.apply(one, "--set", "one", *FORCE)
        self.apply(two, "--set", "two", *FORCE)
        theirs = self.logctl("export", "--set", "two")
        self.assertIn("belongs to the set two", self.changes_nothing(two, "--set", "one", status=6))
        self.changes_nothing("users: [{name: two}]", status=6)
        prune, rest = ("--set", "one", "--prune"), "users: [{name: one}]"
        self.changes_nothing("", *prune, *FORCE, status=2)
        self.changes_nothing({**one, "alerts": []}, *prune, status=2)
        self.assertEqual(self.run_logctl("apply", "-f", self.files(rest) / "all.yaml", *prune, *FORCE).returncode, 2)
        # Deleting the role would take the other set's search with it.
        search = "searches: [{name: s, owner: one_role, streams: [one]}]"
        self.apply(search, "--set", "three")
        self.assertIn("search one_role/s", self.changes_nothing(rest, *prune, *FORCE, status=6))
        self.apply(search, "--set", "one", "--adopt")
        self.apply(rest, *prune, *FORCE)
        self.assertEqual(self.logctl("export", "--set", "one"), "users:\n  - name: one\n")
        self.assertEqual(self.logctl("export", "--set", "two"), theirs)
        self.logctl("streams", "describe", "one")
        self.changes_nothing("streams: [{name: one, shard_count: 2}]", "--set", "two", status=6)

    def test_open_quote_does_not_swallow_the_rest_of_the_file(self):
        text = "searches:\n- name: q\n  owner: ada\n  streams: [a]\n  description: %s\nusers: [{name: quoted}]\n"
        self.apply(text % "text", "--set", "quote")
        for value in "'text", '"text':
            output = self.changes_nothing(text % value, "--set", "quote", "--prune", "--yes", status=2)
            self.assertIn("all.yaml:5: invalid YAML (the quote is never closed)", output)
        for rules, why in ("groups: []\nnamespace: 'a\n", "never closed"), ("{groups: []},", "stray ','"):
            self.assertIn(why, self.run_logctl("alerts", "import", self.files(rules) / "all.yaml").stderr)

    def test_new_stream_does_not_follow_a_pruned_policy(self):
        self.apply("policies: [{name: 'ol*', retention: 90d}, {name: 'old*', retention: 1h}]", "--set", "old")
        self.apply("policies: [{name: 'ol*', retention: 90d}]\nstreams: [{name: old}]",
                   "--set", "old", "--prune", *FORCE)
        self.assertEqual(self.days("old"), [90])

    def test_new_masks_come_first_and_drop_rules_last(self):
        mask = {"name": "narrowed", "streams": ["m1", "m2"], "query": '| mask "secret"'}
        self.apply({"ingest_rules": [mask]})
        output = self.apply({"ingest_rules": [
            {"name": "probes", "streams": ["m1"], "query": "x", "drop": True},
            {**mask, "streams": ["m1"]}, {**mask, "name": "new", "streams": ["m2"]}]}, *FORCE)
        self.assertEqual(re.findall(r"ingest rule (\w+)", output), ["new", "narrowed", "probes"])

    def test_no_change_without_the_flag_stores_a_secret_that_was_hidden(self):
        rng, flags = random.Random(4), ("--set", "masks", "--prune", "--yes")
        streams = ["hid-a", "hid-b"]
        record = json.dumps({"msg": "login password=secret1", "token": "secret2", "pin": "secret3"}).encode()
        queries = [r'| mask "password=(\S+)"', r'logout | mask "password=(\S+)"', r'| mask "passwort=(\S+)"',
                   "| fields -token", "| fields -tokens", "| fields -token, -pin", "| rename token as t", "| logfmt"]

        def files(rules):
            return {"streams": [{"name": name, "shard_count": 1} for name in streams],
                    "ingest_rules": [{"name": name, **rule} for name, rule in rules.items() if rule]}

        def stored_secrets():
            for name in streams:
                self.node.request(f"/v1/streams/{name}/records", record, headers)
            return {(name, secret) for name in streams for secret in re.findall(
                r"secret\d", str(self.node.request(f"/v1/streams/{name}/records?last=1", None, headers)))}

        key = re.search(r":(lgn_[^@]+)@", self.logctl("users", "add", "hider", "--read", "hid*", "--write", "hid*"))[1]
        headers = {"Authorization": f"Bearer {key}", "Content-Type": "application/json"}
        for names, query in (["hid-a"], "| fields -a"), (["hid*"], "| fields -a, -b"), (["hid*"], '| fields -a, -b | mask "z"'):
            rules = {"hid1": {"streams": names, "query": query}}
            self.apply(files(rules), *flags)
        for _ in range(60):
            before = stored_secrets()
            rule = {"streams": rng.choice([["hid*"], ["hid-a"], streams]), "query": rng.choice(queries)}
            rules[rng.choice(["hid1", "hid2"])] = rng.choice([rule, rule, None])
            done = self.run_logctl("apply", "-f", self.files(files(rules)), *flags)
            self.assertLessEqual(stored_secrets(), before, done.stdout)
            self.assertEqual(done.returncode, 2 if "\n! " in done.stdout else 0, done.stderr)
            self.apply(files(rules), *flags, "--allow-data-loss")

    def test_drop_rule_is_pruned_before_the_rule_that_exempts_records(self):
        self.apply({"ingest_rules": [{"name": "keep", "streams": ["pay"], "query": "payment | set keep=yes"},
                                     {"name": "rest", "streams": ["pay"], "query": "-keep:*", "drop": True}]},
                   "--set", "pay", *FORCE)
        output = self.apply("streams: [{name: pay}]", "--set", "pay", "--prune", *FORCE)
        self.assertEqual(re.findall(r"ingest rule (\w+)", output), ["rest", "keep"])

    def test_added_shards_and_the_size_limit_of_a_topic(self):
        self.logctl("streams", "create", "sized", "--shards", "1", "--config", f"retention.bytes={1 << 30}")
        self.assertIn("1GiB -> 2GiB", self.apply("streams: [{name: sized, shard_count: 2}]"))
        self.apply("streams: [{name: sized, shard_count: 4, retention_bytes: 2GiB}]")

    def test_pruned_user_takes_its_private_searches_but_leaves_no_references(self):
        text = "alerts: [{name: watched, owner: ada, streams: [a], viewers: [leaver]}]"
        flags = ("--set", "staff", "--prune", "--yes")
        self.apply(text + "\nusers: [{name: leaver}]", *flags)
        self.logctl("searches", "add", "mine", "a", "--private", "--owner", "leaver")
        self.assertIn("viewers: 'leaver' would be pruned", self.changes_nothing(text, *flags, status=6))
        self.assertIn("private searches (1)", self.apply(text.replace("leaver", ""), *flags))

    def test_all_problems_are_reported_before_any_change(self):
        output = self.changes_nothing("""policies: [{name: valid, retention: 1d}]
streams: [{name: 'a b'}]
users: [{name: u, permissions: [{permission: reed, names: a}]}]
roles: [{name: r, matches: ['okta:groups=a']}]
receivers: [{name: r, kind: slack, url_env: UNSET_URL}]
alerts: [{name: a, streams: [a]}]
metrics: [{name: m, owner: ada, streams: [a], query: '('}]""", status=2)
        self.assertEqual(re.findall(r"all.yaml:(\d)", output), list("234567"))
        self.changes_nothing("alerts: [{name: a, owner: ada, streams: [a], status: 500}]", status=2)
        self.assertIn("already defined", self.apply("users: [{name: u}, {name: u}]", status=2))
        self.changes_nothing("users: [{name: u}]\nsearches: [{name: s, owner: nobody, streams: [a]}]", status=2)

    def test_omitted_members_are_reset_but_state_is_kept(self):
        self.apply("receivers: [{name: pager, kind: slack, url_env: ONCALL_URL}]")
        self.assertIn("url:", self.apply({"receivers": [{"name": "pager", "kind": "slack", "url": SECRET + "2"}]}))
        loki = """groups: [{name: g, rules: [{alert: Busy, expr: 'sum(rate({app="a"}[5m])) > 1'}]}]"""
        self.apply(loki, "--owner", "ada", "--notify", "pager")
        self.changes_nothing(loki)
        self.logctl("alerts", "pause", "Busy")
        self.logctl("alerts", "mute", "Busy", "1h")
        self.apply("alerts: [{name: Busy, owner: ada, streams: [a]}]")
        [alert] = self.logctl_json("alerts", "describe", "Busy")
        self.assertEqual((alert["notify"], alert["paused"]), ([], True))
        self.assertTrue(alert["status"]["muted_until"])

    def test_team_manages_only_its_own_objects(self):
        login = self.directory / "team"
        login.touch(0o600)
        login.write_text(self.logctl("users", "add", "team", "--manage", "team*", "--write", "team*", "--read", "*"))
        self.apply("streams: [{name: foreign}]\nalerts: [{name: foreign, owner: ada, streams: [foreign]}]")
        self.changes_nothing("streams: [{name: team}, {name: foreign, retention: 9d}]", login=login, status=4)
        self.apply("streams: [{name: team}]\nalerts: [{name: team, owner: team, streams: [team]}]", login=login)
        exported = self.logctl("export", login=login)
        self.assertEqual(re.findall("- name: (.*)", exported), ["team", "team"])
        self.apply(exported, "--set", "team", login=login)
        self.assertIn("managed by the set 'team'", self.run_logctl("alerts", "set", "team", "--above", "5").stderr)

    def test_streams_set_takes_a_pattern(self):
        self.apply("streams: [{name: ns-a}, {name: ns-b}, {name: ns-table, compact: true}, {name: ns}]")
        self.logctl("streams", "set", "ns-*", "--retention", "3d")
        self.logctl("streams", "set", "ns-*", "--retention", "1d", "--dry-run")
        self.logctl("append", "ns-b", stdin="one\n")
        self.assertIn("add --yes", self.run_logctl("streams", "set", "ns-*", "--retention", "1ms", "--now").stderr)
        self.assertEqual(self.days("ns-a", "ns-b", "ns"), [3, 3, 7])
        self.logctl("streams", "set", "ns-*", "--retention", "1ms", "--yes")
        self.assertEqual(self.run_logctl("streams", "set", "none-*", "--retention", "3d").returncode, 3)


if __name__ == "__main__":
    main()
