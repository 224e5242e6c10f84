#!/usr/bin/env -S python3 -B
"""Tests ingest rules in every input, across retries, and in the agent.

    tests/e2e/inputs/ingest_rules_test.py build/dev/bin [Inputs ...]
"""

import collections
import contextlib
import http.client
import itertools
import json
import os
import pathlib
import random
import select
import shutil
import signal
import socket
import subprocess
import time
import unittest
import urllib.parse

from input_case import InputCase, main, syslog_port
from http_case import JSON, LOKI_PUSH, PUSH_FORMATS, loki_json, programs, wait_until
from node import Node, freeze

MASK = r'| mask "password=(\S+)"'
JOURNAL_WRITER = pathlib.Path("/lib/systemd/systemd-journal-remote")
# The long line has a secret wherever it is split.
LONG = ("password=hunter2" + "x" * 980 + " ") * 1200 + "y" * 1_200_000
LINES = ["a password=hunter2", "probe hunter2", LONG, "probe " + LONG, "end"]
KEPT = "a password=***" + "password=*** " * 1200 + "y" * 1_200_000 + "end"


def timed(stream, lines):
    now = time.time_ns()
    return [(stream, now + number, line) for number, line in enumerate(lines)]


class RulesCase(InputCase):
    has_users = False

    @classmethod
    def flags(cls):
        return ["--groups", "1", "--syslog-tcp", "127.0.0.1:0", "--syslog-stream", "in-{app}"]

    @classmethod
    def rule(cls, name, streams, query):
        cls.logctl("ingest-rules", "add", "--replace", name, streams, query, *([] if "|" in query else ["--drop", "--yes"]))

    def post(self, path, body, headers=None, **more):
        reply = self.call(path, body, headers, **more)
        self.assertLess(reply.status, 300, reply.body)
        return reply

    def messages(self, stream):
        return [record["msg"] for record in self.records(stream)]


class Inputs(RulesCase):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.rule("10-mask", "in-*", MASK)
        cls.rule("20-drop", "in-*", "probe")

    def expect_kept(self, stream, kept=KEPT):
        self.assertTrue("".join(self.messages(stream)) == kept, stream)

    def follow(self, stream, *words):
        return self.logctl("follow", *words, stream, "--create", "--once", "--compress", "none",
                           "--state-file", self.directory / f"{stream}.state")

    def test_pushes_mask_and_drop(self):
        for name in "loki-protobuf", "otlp-protobuf":
            path, headers, encode = PUSH_FORMATS[name]
            body = encode(timed(f"in-{name}", LINES))
            for _ in range(2):
                self.post(path, body, headers)
            self.expect_kept(f"in-{name}")
        # Without timestamps, these are not deduplicated.
        bulk = "".join('{"create":{"_index":"in-bulk"}}\n' + json.dumps({"message": line, "password": "hunter2"}) + "\n"
                       for line in LINES)
        self.assertFalse(json.loads(self.post("/es/_bulk", bulk, JSON).body)["errors"])
        self.expect_kept("in-bulk")

    def test_text_and_json_report_what_was_dropped(self):
        counter = 'ingest_rule_records_total{rule="20-drop",outcome="dropped"}'
        before = self.metric(counter)
        for stream, body, headers in [("in-text", "\n".join(LINES), None),
                                      ("in-json", json.dumps([{"msg": line} for line in LINES]), JSON)]:
            self.assertEqual(json.loads(self.post(f"/v1/streams/{stream}/records", body, headers).body)["dropped"], 2)
            self.expect_kept(stream)
        self.assertEqual(json.loads(self.post("/v1/streams/in-text/records", "probe").body),
                         {"records": 0, "positions": [], "dropped": 1})
        self.assertEqual(self.metric(counter), before + 5)

    def test_syslog_masks_and_drops_across_fragments(self):
        with socket.create_connection(("127.0.0.1", syslog_port(self.node, "tcp"))) as connection:
            connection.sendall("".join(f"<14>1 - web1 syslog - - - {line}\n" for line in LINES).encode())
        wait_until(lambda: "end" in self.messages("in-syslog"), "the last message")
        self.expect_kept("in-syslog")
        wait_until(lambda: self.metric("syslog_queued_messages") == 0, "an empty queue")

    def test_native_binary_and_sequenced_writes_are_unchanged(self):
        line = "probe password=open"
        self.logctl("append", "in-native", "--create", input=line)
        self.post("/v1/streams/in-native/records", line, {"Content-Type": "application/octet-stream"})
        producer = json.loads(self.post("/v1/producers", "").body)["producer"]
        self.post(f"/v1/streams/in-native/records?producer={producer}&sequence=0", line)
        self.assertEqual(self.messages("in-native"), [line] * 3)

    @unittest.skipUnless(shutil.which("kcat"), "kcat is not installed")
    def test_kafka_writes_are_unchanged(self):
        self.logctl("streams", "create", "in-kafka")
        subprocess.run(["kcat", "-b", self.node.endpoint, "-P", "-t", "in-kafka"], input=b"probe password=open\n",
                       check=True, timeout=60)
        self.assertEqual(self.messages("in-kafka"), ["probe password=open"])

    def test_agent_passes_dropped_lines_and_recovers_its_position(self):
        log, state = self.directory / "app.log", self.directory / "in-agent.state"
        log.write_text("\n".join([*LINES, "probe\n"]))
        self.rule("30-fields", "in-agent", "| fields -host, -file*")
        self.assertIn("20-drop: 0 changed, 3 dropped", self.follow("in-agent", log).stderr)
        self.expect_kept("in-agent")
        self.assertRegex(self.records("in-agent")[0]["fields"]["file_position"], r":19~[0-9a-f]{8}$")
        self.assertNotIn("dropped", self.follow("in-agent", log).stderr)
        state.write_text("corrupt")
        self.assertIn("the positions were found in the log", self.follow("in-agent", log).stderr)
        self.expect_kept("in-agent")

    def test_each_namespace_and_input_has_the_rules_of_its_stream(self):
        for namespace in "shop", "bank":
            log = self.directory / f"var/log/pods/{namespace}_web_1/app/0.log"
            log.parent.mkdir(parents=True)
            log.write_text("".join(f"2026-01-01T00:00:00Z stdout {text}\n" for text in
                                   ["P a pass", "F word=hunter2", "F probe", "F noise"]))
        self.rule("30-noise", "in-pods-shop,in-config-shop", "noise")
        config = self.directory / "agent.toml"
        config.write_text("".join(f'[[input]]\nname = "{name}"\nstream = "in-config-{name}"\ncreate = true\n'
                                  f'state_file = "{self.directory}/{name}.state"\n'
                                  f'files = ["{self.directory}/var/log/pods/{name}*/*/*.log"]\n' for name in ("shop", "bank")))
        for _ in range(2):
            self.follow("in-pods-{namespace}", self.directory / "var/log/pods/*/*/*.log")
            self.logctl("follow", "--config", config, "--once")
        for mode in "pods", "config":
            self.assertEqual(self.messages(f"in-{mode}-shop"), ["a password=***"])
            self.assertEqual(self.messages(f"in-{mode}-bank"), ["a password=***", "noise"])

    def test_killed_agent_stores_each_kept_line_once(self):
        log = self.directory / "killed.log"
        command = [programs() / "logctl", "-q", "--endpoints", self.node.endpoint, "follow", log, "in-killed", "--create",
                   "--state-file", self.directory / "in-killed.state"]
        for first in range(0, 15_000, 5_000):
            with log.open("a") as file:
                file.writelines(f"line {number}\nprobe\n" for number in range(first, first + 5_000))
            with subprocess.Popen(command, env=os.environ | {"LOGCTL_CONFIG": str(self.directory / "none")}) as agent:
                try:
                    wait_until(lambda: self.count("in-killed") > first, "new records")
                finally:
                    agent.kill()
        self.follow("in-killed", log)
        stored = self.logctl("read", "in-killed", "-o", "cat").stdout.splitlines()
        self.assertTrue(stored == [f"line {number}" for number in range(15_000)])

    @unittest.skipUnless(JOURNAL_WRITER.exists(), "systemd-journal-remote is not installed")
    def test_agent_applies_rules_to_the_journal(self):
        export = "".join(f"__REALTIME_TIMESTAMP={1_700_000_000_000_000 + i}\n__MONOTONIC_TIMESTAMP=5\n"
                         f"_BOOT_ID={'0123456789abcdef' * 2}\nMESSAGE={line}\nPASSWORD=hunter2\n\n"
                         for i, line in enumerate(LINES[:2]))
        journal = self.directory / "journal"
        journal.mkdir()
        subprocess.run([JOURNAL_WRITER, f"--output={journal}/system.journal", "-"], input=export, text=True,
                       capture_output=True, check=True)
        self.assertIn("1 dropped", self.follow("in-journal", "--journal-dir", journal).stderr)
        self.assertNotIn("dropped", self.follow("in-journal", "--journal-dir", journal).stderr)
        self.expect_kept("in-journal", "a password=***")

    def test_batch_that_would_outgrow_its_limit_keeps_every_record(self):
        self.rule("05-grow", "in-grown", "| set padding=" + "p" * 2000)
        self.post(LOKI_PUSH, loki_json(timed("in-grown", ["password=x"] * 5000)), JSON)
        self.assertEqual(self.logctl("read", "in-grown", "-o", "cat").stdout.splitlines(), ["password=***"] * 5000)
        self.assertGreater(self.metric('ingest_rule_records_total{rule="05-grow",outcome="failed"}'), 0)

    def test_record_that_grows_is_split(self):
        self.rule("longer", "longer", '| mask "z"')
        self.post(LOKI_PUSH, loki_json(timed("longer", ["z " * 20_000 + "y" * 1_000_000, "end"])), JSON)
        self.expect_kept("longer", "*** " * 20_000 + "y" * 1_000_000 + "end")

    def test_mask_conceals_the_hashes_of_the_received_text(self):
        path, headers, encode = PUSH_FORMATS["otlp-protobuf"]
        body = encode(timed("hashes", ["y" * 1_100_000]))
        self.post(path, body, headers)
        self.rule("hashes", "hashes", MASK)
        # The batches have other IDs now, so they are stored again.
        self.post(path, body, headers)
        self.assertEqual(len({record["fields"]["partial_id"] for record in self.records("hashes")}), 2)

    def test_trial_reports_shares_and_leftovers(self):
        self.logctl("append", "trial", "--create", "--json", input='{"msg":"probe"}\n{"msg":"got abcdef","token":"abcdef"}\n')
        rules = self.directory / "rules.yaml"
        rules.write_text("ingest_rules:\n- {name: a, streams: [trial], query: probe, drop: true}\n"
                         "- {name: b, streams: ['tri*'], query: '| fields -token'}\n")
        done = self.logctl("ingest-rules", "test", "-f", rules)
        self.assertRegex(done.stdout, r"\(together\) +1 \(50.0%\) +1 \(50.0%\) +0 ")
        self.assertIn("rule b removes the field 'token'", done.stderr)
        self.assertEqual(self.logctl("ingest-rules", "add", "a", "trial", "probe", "--drop", input="", check=False).returncode, 2)
        self.assertNotIn("trial", self.logctl("ingest-rules", "ls").stdout)

    def test_z_no_secret_has_reached_the_disk(self):
        found = subprocess.run(["grep", "-rlF", "hunter2", self.directory / "data", self.directory / "log"],
                               capture_output=True, text=True, check=False)
        self.assertEqual(found.stdout, "")


class ServiceNames(RulesCase):
    def names(self, stream, path, body):
        self.post(path, json.dumps(body), JSON | {"X-Lignum-Stream": stream})
        return [record.get("fields", {}).get("service_name") for record in self.records(stream)]

    def push(self, stream, labels, at=10**18, line="x"):
        values = [[str(at), line, {"service": "metadata"}]]
        return self.names(stream, LOKI_PUSH, {"streams": [{"stream": each, "values": values} for each in labels]})

    def test_loki_labels_are_tried_in_order(self):
        labels = [{"job": "j", "container": "c", "app": ""}, {"app": "a", "service_name": "own"},
                  {"service_name": "", "job": "j"}, {"host": "h"}, {"app": "a" * 3000}]
        self.assertEqual(self.push("order", labels), ["c", "own", "j", "unknown_service", "unknown_service"])

    def test_only_indexed_attributes_of_a_resource_count(self):
        resources = [{"k8s.job.name": "j", "container.name": "c"}, {"app": "a"}, {"service.name": "own"}]
        logs = [{"resource": {"attributes": each}, "scopeLogs": [{"logRecords": [{}]}]} for each in resources]
        self.assertEqual(self.names("resources", "/v1/logs", {"resourceLogs": logs}), ["j", "unknown_service", None])

    def test_guess_is_not_part_of_the_fingerprint(self):
        for _ in range(2):
            self.assertEqual(self.push("retried", [{"app": "a"}]), ["a"])
        self.assertEqual(self.push("retried", [{"app": "a", "service_name": "a"}]), ["a", "a"])

    def test_every_part_has_the_guess(self):
        self.assertEqual(self.push("parts", [{"app": "a"}], line="x" * 1_500_000), ["a", "a"])

    def test_guess_does_not_hide_the_pair_of_a_line(self):
        self.rule("pair", "pair*", 'service_name=pay | mask "4711"')
        self.rule("pair-hidden", "pair-hidden", "| logfmt | fields -job")
        for stream in "pair", "pair-hidden":
            self.push(stream, [{"job": "journal"}], line="service_name=pay card=4711")
        self.assertEqual(self.logctl("read", "pair", "service_name=pay", "-o", "raw").stdout, "service_name=pay card=***\n")
        self.assertNotIn("journal", str(self.records("pair-hidden")[0]))
        query = urllib.parse.quote('{service_name="journal"} | logfmt | service_name_extracted="pay"')
        reply = self.call(f"/loki/api/v1/query_range?start={10**18}&end={10**18 + 1}&query={query}", key=self.admin)
        self.assertEqual([each["stream"]["stream"] for each in json.loads(reply.body)["data"]["result"]], ["pair"])

    def test_guess_does_not_hide_the_member_of_a_line_from_grouping(self):
        self.push("member", [{"job": "journal"}], line='{"service_name":"pay"}')
        counted = self.logctl("count", "member", "--by", "service_name").stdout
        self.assertIn("pay", counted)
        self.assertNotIn("journal", counted)

    def test_own_name_of_a_line_does_not_hide_the_guess_from_rules(self):
        lines = ["service_name=db card=4711", '{"service_name":"db","card":"4711"}']
        for stream, query, expected in (
                ("both-mask", 'service_name=shop | mask "4711"', [line.replace("4711", "***") for line in lines]),
                ("both-other", 'service_name=web | mask "4711"', lines), ("both-guess", "(-service_name=shop)", lines),
                ("both-own", "(-service_name=db)", lines), ("both-neither", "(-service_name=web)", []),
                ("both-drop", "service_name=db", [])):
            with self.subTest(query):
                self.rule(stream, stream, query)
                for line in lines:
                    self.push(stream, [{"app": "shop"}], line=line)
                self.assertCountEqual(self.logctl("read", stream, "-o", "raw").stdout.splitlines(), expected)

    def test_line_that_only_mentions_the_name_keeps_the_guess(self):
        for number, line in enumerate(('missing "service_name"', '{"peer":{"service_name":"pay"}}')):
            self.assertEqual(self.push(f"mention{number}", [{"job": "journal"}], line=line), ["journal"])

    def test_rules_see_the_guess_and_it_reveals_nothing(self):
        for number, (query, names) in enumerate({
                "service_name=shop-7": [], "| fields -service_name": [None], "| fields -app": [None],
                '| mask "app=(.+)"': [None], '| mask "app=(.+)" | mask "7"': [None], '| mask "7"': ["shop-***"],
                "| rename app as a": ["shop-7"], '| set service_name="own" | fields -app': ["own"]}.items()):
            self.rule(f"rule{number}", f"rule{number}-*", query)
            # A line without a time is appended in another way.
            for at in 0, 10**18:
                with self.subTest(query=query, at=at):
                    self.assertEqual(self.push(f"rule{number}-{at}", [{"app": "shop-7"}], at), names)


class Users(RulesCase):
    has_users = True

    @classmethod
    def flags(cls):
        return [*super().flags(), "--syslog-user", "relay"]

    def test_failed_request_pays_for_its_rules(self):
        self.rule("paid", "paid", MASK)
        key = self.add_user("payer", "--write", "paid", "--write-rate", "1KiB/s")
        statuses = [self.call("/v1/streams/paid/records?create=false", LONG, key=key).status for _ in range(2)]
        self.assertEqual(statuses, [404, 429])

    def test_redirected_syslog_message_passes_the_rules_of_both_streams(self):
        self.add_user("relay", "--write", "in-unknown")
        self.rule("fallback", "in-unknown", MASK)
        self.rule("own", "in-forbidden", '| mask "pin"')
        with socket.create_connection(("127.0.0.1", syslog_port(self.node, "tcp"))) as connection:
            connection.sendall(b"<14>1 - web1 forbidden - - - pin password=hunter2\n")
        self.assertEqual(wait_until(lambda: self.messages("in-unknown"), "the message"), ["*** password=***"])


class SlowRules(RulesCase):
    def test_syslog_sender_overtakes_the_crafted_messages_of_another(self):
        self.rule("slow", "in-slow", '| mask "a()" ' * 6)
        self.logctl("streams", "create", "in-slow", "--shards", "1")
        address = "127.0.0.1", syslog_port(self.node, "tcp")
        with socket.create_connection(address) as flood, socket.create_connection(address, 60, ("127.0.0.2", 0)) as other:
            flood.sendall("".join(f"<14>1 - web1 slow - - - {n} {'a' * 16000}\n" for n in range(100)).encode())
            wait_until(lambda: self.messages("in-slow"), "the first round")
            other.sendall(b"<14>1 - web2 slow - - - other\n")
            words = [record["msg"].split()[0] for record in self.wait_for_records("in-slow", 101)]
        self.assertNotEqual(words[-1], "other")
        self.assertEqual([int(word) for word in words if word != "other"], list(range(100)))


class ParserSlots(RulesCase):
    @classmethod
    def flags(cls):
        # The requests must not wait for memory instead.
        return [*super().flags(), "--limits-memory", "16GiB"]

    def begin(self, path, body, headers, method="POST"):
        connection = http.client.HTTPConnection("127.0.0.1", self.node.port(), 60)
        self.addCleanup(connection.close)
        connection.request(method, path, body, headers)
        return connection.sock

    def wait_for_busy_workers(self, expected):
        """Waits until `expected` HTTP workers have each used another 0.3 s of CPU time."""
        def times():
            found = collections.Counter()
            for path in pathlib.Path(f"/proc/{self.node.process.pid}/task").glob("*/stat"):
                with contextlib.suppress(OSError):
                    name, _, rest = path.read_text().rpartition(")")
                    if "http" in name:
                        found[path] = int(rest.split()[11]) / os.sysconf("SC_CLK_TCK")
            return found
        before = times()
        wait_until(lambda: sum(used >= 0.3 for used in (times() - before).values()) >= expected, "the rules to run")

    def test_slow_writes_of_an_account_make_its_other_bodies_wait(self):
        pools = json.loads(self.logctl("stat", "-o", "json").stdout)["pools"]
        slots = next(pool["capacity"] for pool in pools if pool["name"] == "searches") // 2
        if slots > 64:
            self.skipTest("with so many cores, the account may run out of workers before slots")
        # On random text, this pattern has too many states for RE2's fast engine.
        self.rule("slow", "slow", '| mask "a[ab]{200}c"' * 4)
        self.logctl("streams", "create", "slow", "--shards", "1")
        letters = random.Random(1)
        lines = ["".join(letters.choices("ab", k=16000)) for _ in range(200)]
        for name, *request in (("records", "/v1/streams/slow/records", "\n".join(lines), {}),
                               ("timed push", LOKI_PUSH, loki_json(timed("slow", lines)), JSON),
                               ("untimed push", LOKI_PUSH, loki_json([("slow", 0, line) for line in lines]), JSON)):
            with self.subTest(name):
                for _ in range(slots):
                    self.begin(*request)
                self.wait_for_busy_workers(slots)
                waiting = [self.begin("/v1/logs", b"not gzip", JSON | {"Content-Encoding": "gzip"}),
                           self.begin("/es/_index_template/x", b"{}", JSON, "PUT")]
                self.wait_for_busy_workers(slots)
                self.assertEqual(select.select(waiting, [], [], 0)[0], [])
            # A shutdown would wait for the rules.
            self.node.process.kill()
            self.node.process.wait()
            self.node.restart()


class Retries(RulesCase):
    """Repeats requests that were stored only in part, under other rules."""

    def whole_messages(self, stream):
        """Joins the parts of each record that has a last part."""
        parts = collections.defaultdict(list)
        for record in self.records(stream):
            fields = record["fields"]
            if "partial_id" not in fields:
                yield record["msg"]
                continue
            texts = parts[fields["partial_id"]]
            texts.append(record["msg"])
            self.assertEqual(int(fields["partial_ordinal"]), len(texts))
            if fields["partial_last"] == "true":
                yield "".join(texts)

    def crash_during(self, stream, path, body, headers):
        """Usually stores a part of the request. The tests also hold if all of it is stored."""
        connection = http.client.HTTPConnection("127.0.0.1", self.node.port(), timeout=60)
        self.addCleanup(connection.close)
        connection.request("POST", path, body, headers)
        deadline = time.monotonic() + 60
        while self.count(stream) < 2:
            self.assertLess(time.monotonic(), deadline)
        self.node.process.kill()
        self.node.process.wait()
        self.node.restart()

    def test_first_batch_is_not_repeated_and_the_others_are_not_lost(self):
        path, headers, encode = PUSH_FORMATS["otlp-protobuf"]
        lines = timed("half", [f"{word} {number} {'x' * 400_000}" for number in range(2) for word in ("old", "new", "both")])
        # Three lines fill a batch. This rule empties the second one, so it is never sent, as after a crash.
        self.rule("half", "half", 'old OR "new 1" OR "both 1"')
        self.post(path, encode(lines), headers)
        self.assertEqual(self.count("half"), 2)
        self.rule("half", "half", "new")
        self.post(path, encode(lines), headers)
        self.assertEqual([text.rstrip("x ") for text in self.messages("half")], ["new 0", "both 0", "old 1", "both 1"])

    def test_long_record_is_complete_once_after_a_crash(self):
        lines = ["before", "".join(f"{number:>1000}" for number in range(16_000)), "after"]
        for stream in "loki-protobuf", "otlp-protobuf":
            path, headers, encode = PUSH_FORMATS[stream]
            body = encode(timed(stream, lines))
            # The field moves every cut.
            self.rule(stream, stream, "| set a=" + "b" * 2000)
            self.crash_during(stream, path, body, headers)
            self.logctl("ingest-rules", "rm", stream)
            self.post(path, body, headers)
            self.assertTrue(list(self.whole_messages(stream)) == lines, stream)

    def test_long_record_that_was_dropped_at_first_is_complete(self):
        path, headers, encode = PUSH_FORMATS["otlp-protobuf"]
        long = "probe " + "x" * 4_500_000
        body = encode(timed("dropped", ["before", long, "after"]))
        self.rule("dropped", "dropped", "probe")
        self.post(path, body, headers)
        self.logctl("ingest-rules", "rm", "dropped")
        for _ in range(2):
            self.post(path, body, headers)
        self.assertTrue(list(self.whole_messages("dropped")) == ["before", "after", long])


class Cluster(RulesCase):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.nodes = [cls.node]
        for name in "second", "third":
            (cls.directory / name).mkdir()
            cls.nodes.append(Node(programs(), cls.directory / name,
                                  ["--join", cls.node.endpoint, "--token-file", cls.directory / "data/token",
                                   "--access-max-staleness", "3s"]))
            cls.addClassCleanup(cls.nodes[-1].stop)
        wait_until(lambda: all(len(group["voters"]) == 3 for group in json.loads(cls.logctl("stat", "-o", "json").stdout)["groups"]),
                   "three voters")

    def wait_for_rule(self, node, name):
        wait_until(lambda: f'rule="{name}"' in node.request("/metrics"), f"the rule {name}")

    def isolate_last_node(self):
        for node in self.nodes[:2]:
            freeze(node.process)
            self.addCleanup(node.process.send_signal, signal.SIGCONT)

    def invalid_write(self):
        """Fails just after the check of the rules, and so does not wait for the quorum of a data group."""
        return self.call("/v1/streams/missed/records", "x", {"Content-Encoding": "gzip"}, port=self.nodes[2].port())

    def test_0_cluster_without_rules_does_not_need_group_0(self):
        wait_until(lambda: self.invalid_write().status == 400, "the first confirmation")
        self.isolate_last_node()
        # This exceeds access.max_staleness.
        time.sleep(3.5)
        self.assertEqual(self.invalid_write().status, 400)

    def test_1_retry_on_another_node_with_other_rules_stores_nothing_twice(self):
        # There are several batches, and the rules change their sizes and the first record.
        lines = [f"{word} {number} {'x' * 5000}" for number in range(150) for word in ("first", "second", "both")]
        self.rule("mask", "masked-*", MASK)
        for prefix, name in itertools.product(["plain", "masked"], ["loki-protobuf", "otlp-protobuf"]):
            stream = f"{prefix}-{name}"
            path, headers, encode = PUSH_FORMATS[name]
            body = encode(timed(stream, lines))
            for number, (node, query) in enumerate(zip(self.nodes, ["first", "second", "| set a=" + "b" * 500])):
                self.rule(f"{stream}-{number}", stream, query)
                self.wait_for_rule(node, f"{stream}-{number}")
                self.post(path, body, headers, port=node.port())
                self.logctl("ingest-rules", "rm", f"{stream}-{number}")
            self.assertTrue(self.messages(stream) == [line for line in lines if not line.startswith("first")], stream)

    def masked_key_status(self, stream, after_sending=lambda: None):
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.last_port, timeout=50)) as connection:
            connection.request("POST", f"/v1/streams/{stream}/records?key=card1", "value")
            after_sending()
            return connection.getresponse().status

    def test_2_lagging_node_keeps_masked_keys_out_of_a_compacted_stream(self):
        node = self.nodes[2]
        self.last_port = node.port()
        self.rule("keyed", "keyed-*", '| mask "card[0-9]+"')
        self.wait_for_rule(node, "keyed")
        self.addCleanup(node.process.send_signal, signal.SIGCONT)
        # The request races with the metadata that the node has missed, so each case is repeated.
        for change, attempt in itertools.product(["created", "replaced", "changed"], range(3)):
            stream = f"keyed-{change}-{attempt}"
            if change != "created":
                wait_until(lambda: self.masked_key_status(stream) == 200, "a write to an ordinary stream")
            freeze(node.process)
            if change == "replaced":
                self.logctl("streams", "delete", stream, "--yes")
            self.logctl("streams", "set" if change == "changed" else "create", stream, "--config", "cleanup.policy=compact",
                        *["--yes"] * (change == "changed"))
            with self.subTest(stream):
                self.assertIn(self.masked_key_status(stream, lambda: node.process.send_signal(signal.SIGCONT)), (400, 503))

    def test_2_restarted_node_waits_for_the_rule_that_it_missed(self):
        node = self.nodes[2]
        node.stop()
        self.rule("missed", "missed", MASK)
        node.restart()
        wait_until(lambda: self.call("/v1/streams/missed/records", "password=hunter2", port=node.port()).status == 200, "a write")
        self.assertEqual(set(self.messages("missed")), {"password=***"})

    def test_3_isolated_node_refuses_writes(self):
        self.isolate_last_node()
        wait_until(lambda: b"missed an ingest rule" in self.invalid_write().body, "a refusal")


if __name__ == "__main__":
    main()
