"""`logctl apply`, `logctl export` and `logctl streams set PATTERN` against a real node."""

import contextlib
import itertools
import json
import os
import pathlib
import pty
import random
import re
import secrets
import select
import socket
import socketserver
import subprocess
import tempfile

import pytest

from tests.harness import DOCS, bearer

SECRET = "https://127.0.0.1:1/s3cret"
FORCE = ("--allow-data-loss", "--yes")


def random_configuration(rng, name):
    """Returns an object of each kind, with unusual spellings. JSON is also YAML."""
    def some(**choices):
        return {member: rng.choice(values) for member, values in choices.items()
                if rng.random() < 0.6}

    def limits():
        return some(retention=["24h", "1.5h", "2w", "forever"],
                    retention_bytes=["1024MiB", "5GB", "unlimited"],
                    evict=["after:120min", "never"])

    def access():
        rules = [{"permission": "read", "names": f"{name}*"},
                 {"names": name, "permission": "write"}] * 2
        return {"permissions": rng.sample(rules, 4),
                **some(write_rate=["1024KiB/s", 0], max_shards=[0, 9], read_bytes_per_second=[1000],
                       search_cpu_percent=[50])}

    def query():
        return {"owner": f"{name}_role", "streams": rng.sample([name, f"{name}-*", name], 3),
                **some(query=["500", '"it\'s: #1"', "a\nb"])}

    condition = rng.choice([{}, {"above": 0.1 + 0.2}, {"below": 1e3}, {"absent": True}])
    return {
        "searches": [
            {"name": name, **query(), **some(since=["60m"], columns=[["b", "a"], ["a", "b"]])}],
        "alerts": [{"name": name, **query(), **condition, **some(
            window=["300s", "60m"], every=["60s"], max_delay=["forever"], notify=[[name], []],
            samples=[0, 3], viewers=[[name]], labels=[{"v": "1.10", "a": ""}],
            annotations=[{"summary": "{{ $value }}\nü"}],
            keep_firing_for=["0s", "600s"], **{"for": ["0s", "120s"]})}],
        "metrics": [{"name": f"{name}_total", **query(), **some(expire=["48h"])}],
        "receivers": [{"name": name, "kind": rng.choice(["slack", "webhook"]),
                       "url_env": "ONCALL_URL", **some(allow=[[f"{name}_role", name]])}],
        "roles": [{"name": f"{name}_role", **access()}],
        "users": [{"name": name, **access()}],
        "streams": [
            {"name": name, "shard_count": 1, **limits(), **some(config=[{"preallocate": "TRUE"}])},
            {"name": f"{name}-table", "compact": True,
             **some(config=[{"delete.retention.ms": "0100"}])}],
        "ingest_rules": [
            {"name": name, "streams": [f"{name}*"], "query": "path=/healthz", "drop": True}],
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


@pytest.fixture(scope="module")
def proxy(module_cluster):
    return module_cluster.serve(socketserver.ThreadingTCPServer(("127.0.0.1", 0), Relay))


@pytest.fixture(scope="module")
def node(module_cluster, proxy):
    # Clients send their changes to the address that the leader advertises.
    node = module_cluster.add_node("--groups", "2", "--advertise", "%s:%d" % proxy.server_address)
    proxy.target, proxy.replies_left = (node.host, node.port), -1
    node.start().add_user("ada", "--admin")
    return node


@pytest.fixture(autouse=True)
def secret_url(monkeypatch):
    monkeypatch.setenv("ONCALL_URL", SECRET)


def directory_with(node, content, flags=()):
    directory = pathlib.Path(tempfile.mkdtemp(dir=node.cluster.directory))
    text = content if isinstance(content, str) else json.dumps(content)
    (directory / "all.yaml").write_text(text)
    if "--prune" in flags:
        (directory / "lignum-set").write_text(flags[flags.index("--set") + 1])
    return directory


def apply(node, content, *flags, status=0, login=None):
    """Returns all output. After a success, checks that a second run would change nothing."""
    directory = directory_with(node, content, flags)
    done = node.run_logctl("apply", "-f", directory, *flags, login=login)
    output = (done.stdout + done.stderr).replace(f"{directory}/", "")
    assert done.returncode == status, output
    assert "s3cret" not in output
    if status == 0 and "--dry-run" not in flags:
        again = node.run_logctl("apply", "-f", directory, *flags, "--check", login=login)
        assert (again.stdout, again.returncode) == ("", 0), again.stderr
    return output


def changes_nothing(node, content, *flags, **options):
    before = node.logctl("export")
    output = apply(node, content, *flags, **options)
    assert node.logctl("export") == before
    return output


def days(node, *streams):
    return [node.logctl_json("streams", "describe", name)[0]["retention_ms"] / 86_400_000
            for name in streams]


def test_guide_gives_its_output(node):
    guide = (DOCS / "guides/apply.md").read_text().replace("lignum/shop.yaml", "all.yaml")
    first, anchors = re.findall(r"```yaml\n(.*?)```", guide, re.S)
    assert "5 to create" in changes_nothing(node, first, "--dry-run")
    changes_nothing(node, first, "--check", status=6)
    apply(node, first)
    assert apply(node, first.replace("above: 10", "above: 25\n    for: 5m")) in guide
    assert changes_nothing(node, first.replace("above", "abvoe"), status=2) in guide
    apply(node, anchors)


@pytest.mark.slow
def test_export_recreates_random_configurations(cluster, node):
    rng = random.Random(1)
    for number in range(16):
        apply(node, random_configuration(rng, f"r{number % 4}"), "--set", "random", *FORCE)
    exported = node.logctl("export", "--set", "random")
    assert "no changes" in apply(node, exported)

    empty = cluster.start_node("--groups", "2")
    empty.add_user("ada", "--admin")
    apply(empty, re.sub("# url_env: .*", "url_env: ONCALL_URL", exported), "--set", "random",
          *FORCE)
    assert empty.logctl("export", "--set", "random") == exported


def run_until_reply(node, proxy, count, *words):
    """Kills logctl instead of passing it the node's reply number `count`.

    Returns whether it was killed, and the number of replies.
    """
    process = node.spawn_logctl("-q", *words, stdout=subprocess.DEVNULL)
    proxy.victim, proxy.replies_left = process, count
    process.wait()
    replies, proxy.replies_left = count - proxy.replies_left, -1
    return process.returncode < 0, replies


@pytest.mark.slow
def test_run_continues_after_a_kill_at_any_request(node, proxy):
    results, remainders = set(), set()
    # The requests of a dry run come first. They change nothing, so most of them are skipped.
    # Its hints look up the streams of each rule, which a real run does only after its changes.
    first = random_configuration(random.Random(2), "kill")
    _, replies = run_until_reply(node, proxy, -1, "apply", "-f", directory_with(node, first),
                                 "--set", "kill", "--dry-run")
    for count in itertools.count(replies - 2 - len(first["alerts"]) - len(first["metrics"])):
        name = f"kill{count:03}"
        configuration = random_configuration(random.Random(2), name)
        configuration["receivers"][0]["allow"] = [f"{name}_role"]
        words = ("apply", "-f", directory_with(node, configuration), "--set", name, *FORCE)
        killed, _ = run_until_reply(node, proxy, count, *words)
        remainders.add(node.logctl(*words).count("\n"))
        exported = node.logctl("export", "--set", name)
        results.add(exported.replace(name, "").replace(name.upper(), ""))
        apply(node, {"streams": [{"name": name}]}, "--set", name, "--prune", *FORCE)
        if not killed or 0 in remainders:
            break
    assert len(results) == 1
    assert len(remainders) > 10


@pytest.mark.slow
def test_deleting_records_needs_both_flags(node):
    apply(node,
          "streams: [{name: kept, retention: 30d}]\npolicies: [{name: 'kept*', retention: 30d}]")
    node.logctl("append", "kept", stdin="one\n")
    # The first two limits would wait for the undo window, and the next two delete nothing yet.
    for text in ["streams: [{name: kept, %s}]" % member for member in (
            "retention_ms: 1", "retention_bytes: 1B", "retention: 3d", "retention_bytes: 1GiB",
            "evict: 'after:1h'", "compact: true",
            "config: {cleanup.policy: ' compact,compact'}")] + [
            "policies: [{name: 'kept*', shard_count: 1}]",
            "ingest_rules: [{name: kept, streams: [kept], query: x, drop: true}]"]:
        for flag in FORCE:
            assert "data loss:" in changes_nothing(node, text, flag, status=2)
    changes_nothing(node, "streams: [{name: kept, config: {retention.ms: 1}}]", *FORCE, status=2)
    changes_nothing(node, "streams: [{name: kept}]")
    apply(node, "streams: [{name: kept, retention: 3d}]", *FORCE)
    assert days(node, "kept") == [3]


@pytest.mark.needs(pathlib.Path("/dev/pts/ptmx"))
def test_pending_retention_can_be_confirmed_at_the_prompt(cluster, node):
    node.logctl("append", "asked", "--create", stdin="one\n")
    keyboard, terminal = pty.openpty()
    cluster.callback(os.close, keyboard)
    cluster.callback(os.close, terminal)
    os.write(keyboard, b"yes\n")
    directory = directory_with(node, "streams: [{name: asked, retention_ms: 1}]")
    process = node.spawn_logctl("apply", "-f", directory, "--allow-data-loss", stdin=terminal,
                                stdout=subprocess.DEVNULL, stderr=subprocess.PIPE)
    said = process.communicate(timeout=60)[1]
    assert process.returncode == 0, said
    assert f"cluster: {node.endpoint}, with the token of --token-file\n" in said
    node.logctl("streams", "rm", "asked", "--now", "--yes")


def test_user_has_exactly_the_keys_of_its_variable(cluster, node, monkeypatch):
    old, new = (f"lgn_{secrets.token_urlsafe(32)}" for _ in range(2))
    address = node.logctl("users", "keys", "add", "ada").strip().partition("@")[2]
    files = {"users": [{"name": "keyed", "max_shards": 7, "key_env": "KEYS"}]}

    def apply_keys(keys, *flags, content=files, **options):
        monkeypatch.setenv("KEYS", keys)
        output = apply(node, content, *flags, **options)
        assert not re.search(f"{old}|{new}", output)
        return output

    def valid():
        logins = {key: cluster.write_secret(name, f"lignum://keyed:{key}@{address}")
                  for name, key in (("old", old), ("new", new))}
        return [key for key, login in logins.items()
                if node.run_logctl("users", "ls", login=login).returncode == 0]

    for weak in ("secret", old[:-1], old[:-1] + "=", "lgn_" + "a" * 43,
                 "lgn_" + ("changeme" * 6)[:43], "lgn_abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQ"):
        assert "generate one with" in apply_keys(f"{old} {weak}", status=2)
    assert "KEYS is not set" in apply_keys("\n", status=2)
    for member in "key", "key_env":
        assert "variable" in \
            apply_keys(old, content={"users": [{"name": "keyed", member: old}]}, status=2)
    assert "keyed" not in node.logctl("users", "ls")

    assert "new_keys: 1" in apply_keys(old + "\n")
    assert valid() == [old]
    assert "user 'keyed' already has this key" in \
        apply_keys(old, content={"users": [{"name": "twin", "key_env": "KEYS"}]}, status=2)
    apply_keys(f"{new}\n{old}")
    assert valid() == [old, new]
    assert "--yes" in apply_keys(new, status=2)
    assert "revoked_keys: [1]" in apply_keys(new, "--yes")
    assert valid() == [new]
    assert "no changes" in apply_keys("", content={"users": [{"name": "keyed", "max_shards": 7}]})
    node.logctl("users", "rm", "keyed", "--yes")


def test_default_disk_limit_needs_the_flag(node):
    assert "evict records" in changes_nothing(
        node, {"settings": [{"name": "limits.disk_default", "value": "80%"}]}, "--yes", status=2)


def test_new_policy_that_keeps_less_needs_the_flag(node):
    apply(node, "policies: [{name: 'wide*', retention: 90d}]")
    for policy in ("'wide-a*', retention: 1h", "wide, retention: 1h",
                   "'wide-a*', retention_bytes: 1GiB", "'*', evict: 'after:1h'"):
        assert "data loss:" in \
            changes_nothing(node, "policies: [{name: %s}]" % policy, "--yes", status=2)
    apply(node, "policies: [{name: 'wide-a*', retention: 91d}, {name: 'wide-b*', shard_count: 2}]")


def test_policies_change_existing_streams_only_on_request(cluster, node):
    apply(node,
          "streams: [{name: p-a}, {name: p-long}, {name: p-own}, {name: p-table, compact: true}]")
    apply(node, "streams: [{name: p-theirs}]\npolicies: [{name: 'p-l*', retention: 9d}]", "--set",
          "theirs")
    text = "policies: [{name: 'p-*', retention: 1d}]\nstreams: [{name: p-own}]"
    assert "--existing would also change 1 stream (p-a)" in apply(node, text)
    node.logctl("append", "p-a", stdin="one\n")
    node.logctl("settings", "set", "streams.undo_window", "0s")
    cluster.callback(node.logctl, "settings", "reset", "streams.undo_window")
    changes_nothing(node, text.replace("1d", "1ms"), "--existing", "--yes", status=2)
    apply(node, text, "--existing", *FORCE)
    assert days(node, "p-a", "p-long", "p-own", "p-theirs") == [1, 7, 7, 7]


def test_sets_prune_only_their_own_objects(node):
    one, two = (random_configuration(random.Random(3), name) for name in ("one", "two"))
    apply(node, one, "--set", "one", *FORCE)
    apply(node, two, "--set", "two", *FORCE)
    theirs = node.logctl("export", "--set", "two")
    assert "belongs to the set two" in changes_nothing(node, two, "--set", "one", status=6)
    changes_nothing(node, "users: [{name: two}]", status=6)
    prune, rest = ("--set", "one", "--prune"), "users: [{name: one}]"
    changes_nothing(node, "", *prune, *FORCE, status=2)
    changes_nothing(node, {**one, "alerts": []}, *prune, status=2)
    file = directory_with(node, rest) / "all.yaml"
    node.logctl_error("apply", "-f", file, *prune, *FORCE, code=2)
    # Deleting the role would take the other set's search with it.
    search = "searches: [{name: s, owner: one_role, streams: [one]}]"
    apply(node, search, "--set", "three")
    assert "search one_role/s" in changes_nothing(node, rest, *prune, *FORCE, status=6)
    apply(node, search, "--set", "one", "--adopt")
    apply(node, rest, *prune, *FORCE)
    assert node.logctl("export", "--set", "one") == "users:\n  - name: one\n"
    assert node.logctl("export", "--set", "two") == theirs
    node.logctl("streams", "describe", "one")
    changes_nothing(node, "streams: [{name: one, shard_count: 2}]", "--set", "two", status=6)


@pytest.mark.parametrize("saved", [b"whole\n", b"\xef\xbb\xbfwhole \r\n", b"# Ours.\nwhole",
                                   "whole\r\n".encode("utf-16")])
def test_prune_needs_the_top_directory_of_its_set(node, saved):
    top = directory_with(node, "users: [{name: whole}]")
    (top / "searches").mkdir()
    (top / "searches/all.yaml").write_text("searches: [{name: w, owner: ada, streams: [a]}]")
    node.logctl("apply", "-f", top, "--set", "whole")
    before, prune = node.logctl("export"), ("--prune", *FORCE)
    assert "lignum-set" in node.logctl_error("apply", "-f", top, "--set", "whole", *prune, code=2)
    (top / "lignum-set").write_bytes(saved)
    for _ in range(2):
        assert f"use -f {top}" in node.logctl_error("apply", "-f", top / "searches", "--set",
                                                    "whole", *prune, code=2)
        (top / "searches/lignum-set").write_bytes(saved)
    assert "not 'one'" in node.logctl_error("apply", "-f", top, "--set", "one", *prune, code=2)
    assert node.logctl("export") == before
    (top / "searches/all.yaml").unlink()
    node.logctl("apply", "-f", top, "--set", "whole", *prune)
    assert node.logctl("export", "--set", "whole") == "users:\n  - name: whole\n"


def test_open_quote_does_not_swallow_the_rest_of_the_file(node):
    text = ("searches:\n- name: q\n  owner: ada\n  streams: [a]\n  description: %s\n"
            "users: [{name: quoted}]\n")
    apply(node, text % "text", "--set", "quote")
    for value in "'text", '"text':
        output = changes_nothing(node, text % value, "--set", "quote", "--prune", "--yes", status=2)
        assert "all.yaml:5: invalid YAML (the quote is never closed)" in output
    for rules, why in [("groups: []\nnamespace: 'a\n", "never closed"),
                       ("{groups: []},", "stray ','")]:
        assert why in \
            node.run_logctl("alerts", "import", directory_with(node, rules) / "all.yaml").stderr


def test_new_stream_does_not_follow_a_pruned_policy(node):
    apply(node, "policies: [{name: 'ol*', retention: 90d}, {name: 'old*', retention: 1h}]", "--set",
          "old")
    apply(node, "policies: [{name: 'ol*', retention: 90d}]\nstreams: [{name: old}]",
          "--set", "old", "--prune", *FORCE)
    assert days(node, "old") == [90]


def test_new_masks_come_first_and_drop_rules_last(node):
    mask = {"name": "narrowed", "streams": ["m1", "m2"], "query": '| mask "secret"'}
    apply(node, {"ingest_rules": [mask]})
    output = apply(node, {"ingest_rules": [
        {"name": "probes", "streams": ["m1"], "query": "x", "drop": True},
        {**mask, "streams": ["m1"]}, {**mask, "name": "new", "streams": ["m2"]}]}, *FORCE)
    assert re.findall(r"ingest rule (\w+)", output) == ["new", "narrowed", "probes"]


@pytest.mark.slow
def test_no_change_without_the_flag_stores_a_secret_that_was_hidden(node):
    rng, flags = random.Random(4), ("--set", "masks", "--prune", "--yes")
    streams = ["hid-a", "hid-b"]
    record = {"msg": "login password=secret1", "token": "secret2", "pin": "secret3"}
    queries = [r'| mask "password=(\S+)"', r'logout | mask "password=(\S+)"',
               r'| mask "passwort=(\S+)"', "| fields -token", "| fields -tokens",
               "| fields -token, -pin", "| rename token as t", "| logfmt"]

    def files(rules):
        return {"streams": [{"name": name, "shard_count": 1} for name in streams],
                "ingest_rules": [{"name": name, **rule} for name, rule in rules.items() if rule]}

    def stored_secrets():
        for name in streams:
            node.call(f"/v1/streams/{name}/records", record, headers).ok()
        return {(name, secret) for name in streams for secret in re.findall(
            r"secret\d", node.call(f"/v1/streams/{name}/records?last=1", None, headers).ok().text)}

    headers = bearer(node.add_user("hider", "--read", "hid*", "--write", "hid*").key)
    for names, query in [(["hid-a"], "| fields -a"), (["hid*"], "| fields -a, -b"),
                         (["hid*"], '| fields -a, -b | mask "z"')]:
        rules = {"hid1": {"streams": names, "query": query}}
        apply(node, files(rules), *flags)
    for _ in range(60):
        before = stored_secrets()
        rule = {"streams": rng.choice([["hid*"], ["hid-a"], streams]), "query": rng.choice(queries)}
        rules[rng.choice(["hid1", "hid2"])] = rng.choice([rule, rule, None])
        done = node.run_logctl("apply", "-f", directory_with(node, files(rules), flags), *flags)
        assert stored_secrets() <= before, done.stdout
        assert done.returncode == (2 if "\n! " in done.stdout else 0), done.stderr
        apply(node, files(rules), *flags, "--allow-data-loss")


def test_drop_rule_is_pruned_before_the_rule_that_exempts_records(node):
    rules = [{"name": "keep", "streams": ["pay"], "query": "payment | set keep=yes"},
             {"name": "rest", "streams": ["pay"], "query": "-keep:*", "drop": True}]
    apply(node, {"ingest_rules": rules}, "--set", "pay", *FORCE)
    output = apply(node, "streams: [{name: pay}]", "--set", "pay", "--prune", *FORCE)
    assert re.findall(r"ingest rule (\w+)", output) == ["rest", "keep"]


def test_added_shards_and_the_size_limit_of_a_topic(node):
    node.logctl("streams", "create", "sized", "--shards", "1", "--config",
                f"retention.bytes={1 << 30}")
    assert "1GiB -> 2GiB" in apply(node, "streams: [{name: sized, shard_count: 2}]")
    apply(node, "streams: [{name: sized, shard_count: 4, retention_bytes: 2GiB}]")


def test_pruned_user_takes_its_private_searches_but_leaves_no_references(node):
    text = "alerts: [{name: watched, owner: ada, streams: [a], viewers: [leaver]}]"
    flags = ("--set", "staff", "--prune", "--yes")
    apply(node, text + "\nusers: [{name: leaver}]", *flags)
    node.logctl("searches", "add", "mine", "a", "--private", "--owner", "leaver")
    assert "viewers: 'leaver' would be pruned" in changes_nothing(node, text, *flags, status=6)
    output = apply(node, text.replace("leaver", ""), *flags)
    assert "private searches (1)" in output
    assert "revokes the user's keys" in output


def test_all_problems_are_reported_before_any_change(node):
    output = changes_nothing(node, """policies: [{name: valid, retention: 1d}]
streams: [{name: 'a b'}]
users: [{name: u, permissions: [{permission: reed, names: a}]}]
roles: [{name: r, matches: ['okta:groups=a']}]
receivers: [{name: r, kind: slack, url_env: UNSET_URL}]
alerts: [{name: a, streams: [a]}]
metrics: [{name: m, owner: ada, streams: [a], query: '('}]""", status=2)
    assert re.findall(r"all.yaml:(\d)", output) == list("234567")
    changes_nothing(node, "alerts: [{name: a, owner: ada, streams: [a], status: 500}]", status=2)
    assert "already defined" in apply(node, "users: [{name: u}, {name: u}]", status=2)
    changes_nothing(node, "users: [{name: u}]\nsearches: [{name: s, owner: nobody, streams: [a]}]",
                    status=2)


def test_omitted_members_are_reset_but_state_is_kept(node):
    apply(node, "receivers: [{name: pager, kind: slack, url_env: ONCALL_URL}]")
    assert "url:" in \
        apply(node, {"receivers": [{"name": "pager", "kind": "slack", "url": SECRET + "2"}]})
    loki = """groups: [{name: g, rules: [{alert: Busy, expr: 'sum(rate({app="a"}[5m])) > 1'}]}]"""
    apply(node, loki, "--owner", "ada", "--notify", "pager")
    changes_nothing(node, loki)
    node.logctl("alerts", "pause", "Busy")
    node.logctl("alerts", "mute", "Busy", "1h")
    apply(node, "alerts: [{name: Busy, owner: ada, streams: [a]}]")
    [alert] = node.logctl_json("alerts", "describe", "Busy")
    assert (alert["notify"], alert["paused"]) == ([], True)
    assert alert["status"]["muted_until"]


def test_team_manages_only_its_own_objects(node):
    login = node.add_user("team", "--manage", "team*", "--write", "team*", "--read", "*")
    apply(node,
          "streams: [{name: foreign}]\nalerts: [{name: foreign, owner: ada, streams: [foreign]}]")
    changes_nothing(node, "streams: [{name: team}, {name: foreign, retention: 9d}]", login=login,
                    status=4)
    apply(node, "streams: [{name: team}]\nalerts: [{name: team, owner: team, streams: [team]}]",
          login=login)
    exported = node.logctl("export", login=login)
    assert re.findall("- name: (.*)", exported) == ["team", "team"]
    apply(node, exported, "--set", "team", login=login)
    assert "managed by the set 'team'" in \
        node.run_logctl("alerts", "set", "team", "--above", "5").stderr


def test_streams_set_takes_a_pattern(node):
    apply(node,
          "streams: [{name: ns-a}, {name: ns-b}, {name: ns-table, compact: true}, {name: ns}]")
    node.logctl("streams", "set", "ns-*", "--retention", "3d")
    node.logctl("streams", "set", "ns-*", "--retention", "1d", "--dry-run")
    node.logctl("append", "ns-b", stdin="one\n")
    assert "add --yes" in node.logctl_error("streams", "set", "ns-*", "--retention", "1ms", "--now")
    assert days(node, "ns-a", "ns-b", "ns") == [3, 3, 7]
    node.logctl("streams", "set", "ns-*", "--retention", "1ms", "--yes")
    assert node.run_logctl("streams", "set", "none-*", "--retention", "3d").returncode == 3
