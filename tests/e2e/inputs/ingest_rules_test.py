"""Tests ingest rules in every input, across retries, and in the agent."""

import collections
import contextlib
import http.client
import itertools
import json
import os
import pathlib
import random
import re
import select
import signal
import socket
import time
import urllib.parse

import pytest

from tests.e2e.inputs.senders import count_of, messages_in, syslog_port, wait_for_records
from tests.harness import JSON, freeze, output_of, run, wait_until
from tests.harness.push import LOKI_PUSH, PUSH_FORMATS, loki_json

MASK = r'| mask "password=(\S+)"'
JOURNAL_WRITER = pathlib.Path("/lib/systemd/systemd-journal-remote")
# The long line has a secret wherever it is split.
LONG = ("password=hunter2" + "x" * 980 + " ") * 1200 + "y" * 1_200_000
LINES = ["a password=hunter2", "probe hunter2", LONG, "probe " + LONG, "end"]
KEPT = "a password=***" + "password=*** " * 1200 + "y" * 1_200_000 + "end"
FLAGS = "--groups", "1", "--syslog-tcp", "127.0.0.1:0", "--syslog-stream", "in-{app}"


@pytest.fixture(scope="class")
def node(class_cluster):
    """The tests of a class share a node."""
    return class_cluster.start_node(*FLAGS)


def timed(stream, lines):
    now = time.time_ns()
    return [(stream, now + number, line) for number, line in enumerate(lines)]


def rule(node, name, streams, query):
    node.logctl("ingest-rules", "add", "--replace", name, streams, query,
                *([] if "|" in query else ["--drop", "--yes"]))


def post(node, path, body, headers=None):
    return node.call(path, body, headers).ok()


def expect_kept(node, stream, kept=KEPT):
    assert "".join(messages_in(node, stream)) == kept, stream


def follow(node, stream, *words):
    """Returns the messages of the agent."""
    done = node.run_logctl("follow", *words, stream, "--create", "--once", "--compress", "none",
                           "--state-file", node.cluster.directory / f"{stream}.state")
    output_of(done)
    return done.stderr


class TestInputs:
    @pytest.fixture(scope="class")
    @classmethod
    def node(cls, class_cluster):
        node = class_cluster.start_node(*FLAGS)
        rule(node, "10-mask", "in-*", MASK)
        rule(node, "20-drop", "in-*", "probe")
        return node

    def test_pushes_mask_and_drop(self, node):
        for name in "loki-protobuf", "otlp-protobuf":
            path, headers, encode = PUSH_FORMATS[name]
            body = encode(timed(f"in-{name}", LINES))
            for _ in range(2):
                post(node, path, body, headers)
            expect_kept(node, f"in-{name}")
        # Without timestamps, these are not deduplicated.
        bulk = "".join('{"create":{"_index":"in-bulk"}}\n'
                       + json.dumps({"message": line, "password": "hunter2"}) + "\n"
                       for line in LINES)
        assert not post(node, "/es/_bulk", bulk, JSON).json()["errors"]
        expect_kept(node, "in-bulk")

    def test_text_and_json_report_what_was_dropped(self, node):
        counter = 'ingest_rule_records_total{rule="20-drop",outcome="dropped"}'
        before = node.metric(counter)
        for stream, body, headers in [
                ("in-text", "\n".join(LINES), None),
                ("in-json", json.dumps([{"msg": line} for line in LINES]), JSON)]:
            assert post(node, f"/v1/streams/{stream}/records", body, headers).json()["dropped"] == 2
            expect_kept(node, stream)
        assert post(node, "/v1/streams/in-text/records", "probe").json() == {
            "records": 0, "positions": [], "dropped": 1}
        assert node.metric(counter) == before + 5

    def test_syslog_masks_and_drops_across_fragments(self, node):
        with socket.create_connection(("127.0.0.1", syslog_port(node, "tcp"))) as connection:
            connection.sendall("".join(f"<14>1 - web1 syslog - - - {line}\n"
                                       for line in LINES).encode())
        wait_until(lambda: "end" in messages_in(node, "in-syslog"), "the last message")
        expect_kept(node, "in-syslog")
        wait_until(lambda: node.metric("syslog_queued_messages") == 0, "an empty queue")

    def test_native_binary_and_sequenced_writes_are_unchanged(self, node):
        line = "probe password=open"
        node.logctl("append", "in-native", "--create", stdin=line)
        post(node, "/v1/streams/in-native/records", line,
             {"Content-Type": "application/octet-stream"})
        producer = post(node, "/v1/producers", "").json()["producer"]
        post(node, f"/v1/streams/in-native/records?producer={producer}&sequence=0", line)
        assert messages_in(node, "in-native") == [line] * 3

    @pytest.mark.needs("kcat")
    def test_kafka_writes_are_unchanged(self, node):
        node.logctl("streams", "create", "in-kafka")
        output_of(run("kcat", "-b", node.endpoint, "-P", "-t", "in-kafka",
                      stdin="probe password=open\n"))
        assert messages_in(node, "in-kafka") == ["probe password=open"]

    def test_agent_passes_dropped_lines_and_recovers_its_position(self, node):
        log, state = node.cluster.directory / "app.log", node.cluster.directory / "in-agent.state"
        log.write_text("\n".join([*LINES, "probe\n"]))
        rule(node, "30-fields", "in-agent", "| fields -host, -file*")
        assert "20-drop: 0 changed, 3 dropped" in follow(node, "in-agent", log)
        expect_kept(node, "in-agent")
        assert re.search(r":19~[0-9a-f]{8}$",
                         node.records("in-agent")[0]["fields"]["file_position"])
        assert "dropped" not in follow(node, "in-agent", log)
        state.write_text("corrupt")
        assert "the positions were found in the log" in follow(node, "in-agent", log)
        expect_kept(node, "in-agent")

    def test_each_namespace_and_input_has_the_rules_of_its_stream(self, node):
        for namespace in "shop", "bank":
            log = node.cluster.directory / f"var/log/pods/{namespace}_web_1/app/0.log"
            log.parent.mkdir(parents=True)
            log.write_text("".join(f"2026-01-01T00:00:00Z stdout {text}\n" for text in
                                   ["P a pass", "F word=hunter2", "F probe", "F noise"]))
        rule(node, "30-noise", "in-pods-shop,in-config-shop", "noise")
        config = node.cluster.directory / "agent.toml"
        config.write_text(
            "".join(f'[[input]]\nname = "{name}"\nstream = "in-config-{name}"\ncreate = true\n'
                    f'state_file = "{node.cluster.directory}/{name}.state"\n'
                    f'files = ["{node.cluster.directory}/var/log/pods/{name}*/*/*.log"]\n'
                    for name in ("shop", "bank")))
        for _ in range(2):
            follow(node, "in-pods-{namespace}", node.cluster.directory / "var/log/pods/*/*/*.log")
            node.logctl("follow", "--config", config, "--once")
        for mode in "pods", "config":
            assert messages_in(node, f"in-{mode}-shop") == ["a password=***"]
            assert messages_in(node, f"in-{mode}-bank") == ["a password=***", "noise"]

    def test_killed_agent_stores_each_kept_line_once(self, node):
        log = node.cluster.directory / "killed.log"
        for first in range(0, 15_000, 5_000):
            with log.open("a") as file:
                file.writelines(f"line {number}\nprobe\n" for number in range(first, first + 5_000))
            agent = node.spawn_logctl("-q", "follow", log, "in-killed", "--create", "--state-file",
                                      log.with_name("in-killed.state"), login=[])
            wait_until(lambda: count_of(node, "in-killed") > first, "new records")
            agent.kill()
            agent.wait()
        follow(node, "in-killed", log)
        stored = node.logctl("read", "in-killed", "-o", "cat").splitlines()
        assert stored == [f"line {number}" for number in range(15_000)]

    @pytest.mark.needs(JOURNAL_WRITER)
    def test_agent_applies_rules_to_the_journal(self, node):
        export = "".join(
            f"__REALTIME_TIMESTAMP={1_700_000_000_000_000 + i}\n__MONOTONIC_TIMESTAMP=5\n"
            f"_BOOT_ID={'0123456789abcdef' * 2}\nMESSAGE={line}\nPASSWORD=hunter2\n\n"
            for i, line in enumerate(LINES[:2]))
        journal = node.cluster.directory / "journal"
        journal.mkdir()
        output_of(run(JOURNAL_WRITER, f"--output={journal}/system.journal", "-", stdin=export))
        assert "1 dropped" in follow(node, "in-journal", "--journal-dir", journal)
        assert "dropped" not in follow(node, "in-journal", "--journal-dir", journal)
        expect_kept(node, "in-journal", "a password=***")

    def test_batch_that_would_outgrow_its_limit_keeps_every_record(self, node):
        rule(node, "05-grow", "in-grown", "| set padding=" + "p" * 2000)
        post(node, LOKI_PUSH, loki_json(timed("in-grown", ["password=x"] * 5000)), JSON)
        assert node.logctl("read", "in-grown", "-o", "cat").splitlines() == ["password=***"] * 5000
        assert node.metric('ingest_rule_records_total{rule="05-grow",outcome="failed"}') > 0

    def test_record_that_grows_is_split(self, node):
        rule(node, "longer", "longer", '| mask "z"')
        post(node, LOKI_PUSH, loki_json(timed("longer", ["z " * 20_000 + "y" * 1_000_000, "end"])),
             JSON)
        expect_kept(node, "longer", "*** " * 20_000 + "y" * 1_000_000 + "end")

    def test_mask_conceals_the_hashes_of_the_received_text(self, node):
        path, headers, encode = PUSH_FORMATS["otlp-protobuf"]
        body = encode(timed("hashes", ["y" * 1_100_000]))
        post(node, path, body, headers)
        rule(node, "hashes", "hashes", MASK)
        # The batches have other IDs now, so they are stored again.
        post(node, path, body, headers)
        assert len({record["fields"]["partial_id"] for record in node.records("hashes")}) == 2

    def test_trial_reports_shares_and_leftovers(self, node):
        node.logctl("append", "trial", "--create", "--json",
                    stdin='{"msg":"probe"}\n{"msg":"got abcdef","token":"abcdef"}\n')
        rules = node.cluster.directory / "rules.yaml"
        rules.write_text("ingest_rules:\n- {name: a, streams: [trial], query: probe, drop: true}\n"
                         "- {name: b, streams: ['tri*'], query: '| fields -token'}\n")
        done = node.run_logctl("ingest-rules", "test", "-f", rules)
        assert re.search(r"\(together\) +1 \(50.0%\) +1 \(50.0%\) +0 ", output_of(done))
        assert "rule b removes the field 'token'" in done.stderr
        node.logctl_error("ingest-rules", "add", "a", "trial", "probe", "--drop", code=2)
        assert "trial" not in node.logctl("ingest-rules", "ls")

    def test_z_no_secret_has_reached_the_disk(self, node):
        # This must remain the last test of the class.
        assert run("grep", "-rlF", "hunter2", node.data, node.log_file).stdout == ""


def names_of(node, stream, path, body):
    post(node, path, body, {"X-Lignum-Stream": stream})
    return [record.get("fields", {}).get("service_name") for record in node.records(stream)]


def push(node, stream, labels, at=10**18, line="x"):
    values = [[str(at), line, {"service": "metadata"}]]
    return names_of(node, stream, LOKI_PUSH,
                    {"streams": [{"stream": each, "values": values} for each in labels]})


class TestServiceNames:
    def test_loki_labels_are_tried_in_order(self, node):
        labels = [{"job": "j", "container": "c", "app": ""}, {"app": "a", "service_name": "own"},
                  {"service_name": "", "job": "j"}, {"host": "h"}, {"app": "a" * 3000}]
        assert push(node, "order", labels) == [
            "c", "own", "j", "unknown_service", "unknown_service"]

    def test_only_indexed_attributes_of_a_resource_count(self, node):
        resources = [{"k8s.job.name": "j", "container.name": "c"}, {"app": "a"},
                     {"service.name": "own"}]
        logs = [{"resource": {"attributes": each}, "scopeLogs": [{"logRecords": [{}]}]}
                for each in resources]
        assert names_of(node, "resources", "/v1/logs", {"resourceLogs": logs}) == [
            "j", "unknown_service", None]

    def test_guess_is_not_part_of_the_fingerprint(self, node):
        for _ in range(2):
            assert push(node, "retried", [{"app": "a"}]) == ["a"]
        assert push(node, "retried", [{"app": "a", "service_name": "a"}]) == ["a", "a"]

    def test_every_part_has_the_guess(self, node):
        assert push(node, "parts", [{"app": "a"}], line="x" * 1_500_000) == ["a", "a"]

    def test_guess_does_not_hide_the_pair_of_a_line(self, node):
        rule(node, "pair", "pair*", 'service_name=pay | mask "4711"')
        rule(node, "pair-hidden", "pair-hidden", "| logfmt | fields -job")
        for stream in "pair", "pair-hidden":
            push(node, stream, [{"job": "journal"}], line="service_name=pay card=4711")
        assert node.logctl("read", "pair", "service_name=pay", "-o", "raw") == \
            "service_name=pay card=***\n"
        assert "journal" not in str(node.records("pair-hidden")[0])
        query = urllib.parse.quote(
            '{service_name="journal"} | logfmt | service_name_extracted="pay"')
        reply = node.call(f"/loki/api/v1/query_range?start={10**18}&end={10**18 + 1}&query={query}")
        assert [each["stream"]["stream"] for each in reply.json()["data"]["result"]] == ["pair"]

    def test_guess_does_not_hide_the_member_of_a_line_from_grouping(self, node):
        push(node, "member", [{"job": "journal"}], line='{"service_name":"pay"}')
        counted = node.logctl("count", "member", "--by", "service_name")
        assert "pay" in counted
        assert "journal" not in counted

    def test_own_name_of_a_line_does_not_hide_the_guess_from_rules(self, node):
        lines = ["service_name=db card=4711", '{"service_name":"db","card":"4711"}']
        for stream, query, expected in (
                ("both-mask", 'service_name=shop | mask "4711"',
                 [line.replace("4711", "***") for line in lines]),
                ("both-other", 'service_name=web | mask "4711"', lines),
                ("both-guess", "(-service_name=shop)", lines),
                ("both-own", "(-service_name=db)", lines),
                ("both-neither", "(-service_name=web)", []),
                ("both-drop", "service_name=db", [])):
            rule(node, stream, stream, query)
            for line in lines:
                push(node, stream, [{"app": "shop"}], line=line)
            assert sorted(node.logctl("read", stream, "-o", "raw").splitlines()) == \
                sorted(expected), query

    def test_line_that_only_mentions_the_name_keeps_the_guess(self, node):
        for number, line in enumerate(('missing "service_name"',
                                       '{"peer":{"service_name":"pay"}}')):
            assert push(node, f"mention{number}", [{"job": "journal"}], line=line) == ["journal"]

    def test_rules_see_the_guess_and_it_reveals_nothing(self, node):
        for number, (query, names) in enumerate({
                "service_name=shop-7": [], "| fields -service_name": [None],
                "| fields -app": [None], '| mask "app=(.+)"': [None],
                '| mask "app=(.+)" | mask "7"': [None], '| mask "7"': ["shop-***"],
                "| rename app as a": ["shop-7"],
                '| set service_name="own" | fields -app': ["own"]}.items()):
            rule(node, f"rule{number}", f"rule{number}-*", query)
            # A line without a time is appended in another way.
            for at in 0, 10**18:
                assert push(node, f"rule{number}-{at}", [{"app": "shop-7"}], at) == names, \
                    (query, at)


class TestUsers:
    @pytest.fixture(scope="class")
    @classmethod
    def node(cls, class_cluster):
        node = class_cluster.start_node(*FLAGS, "--syslog-user", "relay")
        node.add_admin()
        return node

    def test_failed_request_pays_for_its_rules(self, node):
        rule(node, "paid", "paid", MASK)
        key = node.add_user("payer", "--write", "paid", "--write-rate", "1KiB/s").key
        statuses = [node.call("/v1/streams/paid/records?create=false", LONG, key=key).status
                    for _ in range(2)]
        assert statuses == [404, 429]

    def test_redirected_syslog_message_passes_the_rules_of_both_streams(self, node):
        node.add_user("relay", "--write", "in-unknown")
        rule(node, "fallback", "in-unknown", MASK)
        rule(node, "own", "in-forbidden", '| mask "pin"')
        with socket.create_connection(("127.0.0.1", syslog_port(node, "tcp"))) as connection:
            connection.sendall(b"<14>1 - web1 forbidden - - - pin password=hunter2\n")
        assert wait_until(lambda: messages_in(node, "in-unknown"), "the message") == [
            "*** password=***"]


class TestSlowRules:
    def test_syslog_sender_overtakes_the_crafted_messages_of_another(self, node):
        rule(node, "slow", "in-slow", '| mask "a()" ' * 6)
        node.logctl("streams", "create", "in-slow", "--shards", "1")
        address = "127.0.0.1", syslog_port(node, "tcp")
        with socket.create_connection(address) as flood, \
                socket.create_connection(address, 60, ("127.0.0.2", 0)) as other:
            flood.sendall("".join(f"<14>1 - web1 slow - - - {n} {'a' * 16000}\n"
                                  for n in range(100)).encode())
            wait_until(lambda: messages_in(node, "in-slow"), "the first round")
            other.sendall(b"<14>1 - web2 slow - - - other\n")
            words = [record["msg"].split()[0] for record in wait_for_records(node, "in-slow", 101)]
        assert words[-1] != "other"
        assert [int(word) for word in words if word != "other"] == list(range(100))


def begin(node, path, body, headers, method="POST"):
    connection = http.client.HTTPConnection("127.0.0.1", node.http_port, 60)
    node.cluster.callback(connection.close)
    connection.request(method, path, body, headers)
    return connection.sock


def wait_for_busy_workers(node, expected):
    """Waits until `expected` HTTP workers have each used another 0.3 s of CPU time."""
    def times():
        found = collections.Counter()
        for path in pathlib.Path(f"/proc/{node.process.pid}/task").glob("*/stat"):
            with contextlib.suppress(OSError):
                name, _, rest = path.read_text().rpartition(")")
                if "http" in name:
                    found[path] = int(rest.split()[11]) / os.sysconf("SC_CLK_TCK")
        return found
    before = times()
    wait_until(lambda: sum(used >= 0.3 for used in (times() - before).values()) >= expected,
               "the rules to run")


class TestParserSlots:
    def test_slow_writes_of_an_account_make_its_other_bodies_wait(self, cluster):
        # The requests must not wait for memory instead.
        node = cluster.start_node(*FLAGS, "--limits-memory", "16GiB")
        pools = node.logctl_json("stat")[0]["pools"]
        slots = next(pool["capacity"] for pool in pools if pool["name"] == "searches") // 2
        if slots > 64:
            pytest.skip("with so many cores, the account may run out of workers before slots")
        # On random text, this pattern has too many states for RE2's fast engine.
        rule(node, "slow", "slow", '| mask "a[ab]{200}c"' * 4)
        node.logctl("streams", "create", "slow", "--shards", "1")
        letters = random.Random(1)
        lines = ["".join(letters.choices("ab", k=16000)) for _ in range(200)]
        for name, *request in (("records", "/v1/streams/slow/records", "\n".join(lines), {}),
                               ("timed push", LOKI_PUSH, loki_json(timed("slow", lines)), JSON),
                               ("untimed push", LOKI_PUSH,
                                loki_json([("slow", 0, line) for line in lines]), JSON)):
            for _ in range(slots):
                begin(node, *request)
            wait_for_busy_workers(node, slots)
            waiting = [begin(node, "/v1/logs", b"not gzip", JSON | {"Content-Encoding": "gzip"}),
                       begin(node, "/es/_index_template/x", b"{}", JSON, "PUT")]
            wait_for_busy_workers(node, slots)
            assert select.select(waiting, [], [], 0)[0] == [], name
            # A shutdown would wait for the rules.
            node.kill()
            node.start()


def whole_messages(node, stream):
    """Joins the parts of each record that has a last part."""
    parts = collections.defaultdict(list)
    for record in node.records(stream):
        fields = record["fields"]
        if "partial_id" not in fields:
            yield record["msg"]
            continue
        texts = parts[fields["partial_id"]]
        texts.append(record["msg"])
        assert int(fields["partial_ordinal"]) == len(texts)
        if fields["partial_last"] == "true":
            yield "".join(texts)


def crash_during(node, stream, path, body, headers):
    """Usually stores a part of the request. The tests also hold if all of it is stored."""
    begin(node, path, body, headers)
    # The pauses of wait_until() would often let the whole request pass.
    deadline = time.monotonic() + 60
    while count_of(node, stream) < 2:
        assert time.monotonic() < deadline
    node.kill()
    node.start()


class TestRetries:
    """Repeats requests that were stored only in part, under other rules."""

    def test_first_batch_is_not_repeated_and_the_others_are_not_lost(self, node):
        path, headers, encode = PUSH_FORMATS["otlp-protobuf"]
        lines = timed("half", [f"{word} {number} {'x' * 400_000}" for number in range(2)
                               for word in ("old", "new", "both")])
        # Three lines fill a batch. This rule empties the second one, so it is never sent, as
        # after a crash.
        rule(node, "half", "half", 'old OR "new 1" OR "both 1"')
        post(node, path, encode(lines), headers)
        assert count_of(node, "half") == 2
        rule(node, "half", "half", "new")
        post(node, path, encode(lines), headers)
        assert [text.rstrip("x ") for text in messages_in(node, "half")] == [
            "new 0", "both 0", "old 1", "both 1"]

    def test_long_record_is_complete_once_after_a_crash(self, node):
        lines = ["before", "".join(f"{number:>1000}" for number in range(16_000)), "after"]
        for stream in "loki-protobuf", "otlp-protobuf":
            path, headers, encode = PUSH_FORMATS[stream]
            body = encode(timed(stream, lines))
            # The field moves every cut.
            rule(node, stream, stream, "| set a=" + "b" * 2000)
            crash_during(node, stream, path, body, headers)
            node.logctl("ingest-rules", "rm", stream)
            post(node, path, body, headers)
            assert list(whole_messages(node, stream)) == lines, stream

    def test_long_record_that_was_dropped_at_first_is_complete(self, node):
        path, headers, encode = PUSH_FORMATS["otlp-protobuf"]
        long = "probe " + "x" * 4_500_000
        body = encode(timed("dropped", ["before", long, "after"]))
        rule(node, "dropped", "dropped", "probe")
        post(node, path, body, headers)
        node.logctl("ingest-rules", "rm", "dropped")
        for _ in range(2):
            post(node, path, body, headers)
        assert list(whole_messages(node, "dropped")) == ["before", "after", long]


def wait_for_rule(node, name):
    wait_until(lambda: f'rule="{name}"' in node.call("/metrics").ok().text, f"the rule {name}")


def isolate_last_node(nodes, until):
    for node in nodes[:2]:
        freeze(node.process)
        until.callback(node.process.send_signal, signal.SIGCONT)


def invalid_write(node):
    """Fails just after the check of the rules, so it does not wait for a data group's quorum."""
    return node.call("/v1/streams/missed/records", "x", {"Content-Encoding": "gzip"})


def masked_key_status(node, stream, after_sending=lambda: None):
    connection = http.client.HTTPConnection("127.0.0.1", node.http_port, timeout=50)
    with contextlib.closing(connection):
        connection.request("POST", f"/v1/streams/{stream}/records?key=card1", "value")
        after_sending()
        return connection.getresponse().status


class TestCluster:
    @pytest.fixture(scope="class")
    @classmethod
    def nodes(cls, class_cluster):
        first = class_cluster.start_node(*FLAGS)
        for _ in range(2):
            class_cluster.start_node("--access-max-staleness", "3s")
        wait_until(lambda: all(len(group["voters"]) == 3
                               for group in first.logctl_json("stat")[0]["groups"]), "three voters")
        return class_cluster.nodes

    def test_0_cluster_without_rules_does_not_need_group_0(self, cluster, nodes):
        wait_until(lambda: invalid_write(nodes[2]).status == 400, "the first confirmation")
        isolate_last_node(nodes, until=cluster)
        # This exceeds access.max_staleness.
        time.sleep(3.5)
        assert invalid_write(nodes[2]).status == 400

    def test_1_retry_on_another_node_with_other_rules_stores_nothing_twice(self, nodes):
        # There are several batches, and the rules change their sizes and the first record.
        lines = [f"{word} {number} {'x' * 5000}" for number in range(150)
                 for word in ("first", "second", "both")]
        rule(nodes[0], "mask", "masked-*", MASK)
        for prefix, name in itertools.product(["plain", "masked"],
                                              ["loki-protobuf", "otlp-protobuf"]):
            stream = f"{prefix}-{name}"
            path, headers, encode = PUSH_FORMATS[name]
            body = encode(timed(stream, lines))
            queries = ["first", "second", "| set a=" + "b" * 500]
            for number, (node, query) in enumerate(zip(nodes, queries)):
                rule(nodes[0], f"{stream}-{number}", stream, query)
                wait_for_rule(node, f"{stream}-{number}")
                post(node, path, body, headers)
                nodes[0].logctl("ingest-rules", "rm", f"{stream}-{number}")
            assert messages_in(nodes[0], stream) == [
                line for line in lines if not line.startswith("first")], stream

    def test_2_lagging_node_keeps_masked_keys_out_of_a_compacted_stream(self, cluster, nodes):
        node = nodes[2]
        rule(nodes[0], "keyed", "keyed-*", '| mask "card[0-9]+"')
        wait_for_rule(node, "keyed")
        cluster.callback(node.process.send_signal, signal.SIGCONT)
        # The request races with the metadata that the node has missed, so each case is repeated.
        for change, attempt in itertools.product(["created", "replaced", "changed"], range(3)):
            stream = f"keyed-{change}-{attempt}"
            if change != "created":
                wait_until(lambda: masked_key_status(node, stream) == 200,
                           "a write to an ordinary stream")
            freeze(node.process)
            if change == "replaced":
                nodes[0].logctl("streams", "delete", stream, "--yes")
            nodes[0].logctl("streams", "set" if change == "changed" else "create", stream,
                            "--config", "cleanup.policy=compact",
                            *["--yes"] * (change == "changed"))
            status = masked_key_status(node, stream,
                                       lambda: node.process.send_signal(signal.SIGCONT))
            assert status in (400, 503), stream

    def test_2_restarted_node_waits_for_the_rule_that_it_missed(self, nodes):
        node = nodes[2]
        node.stop()
        rule(nodes[0], "missed", "missed", MASK)
        node.start()
        path = "/v1/streams/missed/records"
        wait_until(lambda: node.call(path, "password=hunter2").status == 200, "a write")
        assert set(messages_in(nodes[0], "missed")) == {"password=***"}

    def test_3_isolated_node_refuses_writes(self, cluster, nodes):
        isolate_last_node(nodes, until=cluster)
        wait_until(lambda: b"missed an ingest rule" in invalid_write(nodes[2]).body, "a refusal")
