#!/usr/bin/env python3
"""Readers that keep their position in a consumer group: `--group`, and `group=` over HTTP.

    tests/e2e/clients/group_reader_test.py build/dev/bin [CLASS]
    LIGNUM_READER_KILLS=50 tests/e2e/clients/group_reader_test.py build/dev/bin Kills

KafkaClients is skipped without kcat.
"""

import collections
import concurrent.futures
import itertools
import json
import os
import random
import re
import select
import shutil
import signal
import subprocess
import sys
import threading
import time
import urllib.error
import urllib.parse
import urllib.request

from node_case import NodeCase, main

# node_case has extended the module path.
from tests.harness.kafka import Admin
from tests.harness.kafka_wire import one_partition, pack, text

EXIT_USAGE, EXIT_PERMISSION, EXIT_CONFLICT, EXIT_INTERRUPTED = 2, 4, 6, 130


class GroupCase(NodeCase):
    key = None

    def create(self, stream, *messages, shards=1):
        self.logctl("streams", "create", stream, "--shards", str(shards))
        self.append(stream, *messages)

    def append(self, stream, *messages):
        self.logctl("append", stream, stdin="".join(f"{message}\n" for message in messages))

    def read(self, group, *words, command="read", **options):
        return self.logctl(command, "--group", group, "-o", "cat", *words, **options).split()

    def refused(self, code, message, *words, **options):
        done = self.run_logctl(*words, **options)
        self.assertEqual((done.returncode, done.stdout), (code, ""), done.stderr)
        self.assertIn(message, done.stderr)

    def describe(self, group):
        return self.logctl_json("consumers", "describe", group)[0]

    def spawn(self, command, **options):
        process = self.enterContext(subprocess.Popen(command, bufsize=0, **options))
        self.addCleanup(process.kill)
        return process

    def start_logctl(self, *words, endpoint=None, **options):
        return self.spawn([self.programs / "logctl", "--token-file", self.directory / "data/token",
                           "--endpoints", endpoint or self.node.endpoint, *words],
                          **{"stdout": subprocess.PIPE, "stderr": subprocess.PIPE} | options)

    def follow(self, group, *words):
        return self.start_logctl("tail", "-f", "--group", group, "-o", "cat", "--timeout", "30s", *words)

    def next_line(self, pipe):
        self.assertTrue(select.select([pipe], [], [], 60)[0], "timed out waiting for a line")
        return pipe.readline().decode().rstrip("\n")

    def wait_for_commit(self, group):
        self.wait_until(lambda: self.describe(group).get("lag_records") == 0, "the reader has committed")

    def http(self, method, path, body=None, key=None):
        """Returns the status, and the lines of the reply as JSON."""
        headers = {"Content-Type": "application/json"}
        if key or self.key:
            headers["Authorization"] = f"Bearer {key or self.key}"
        request = urllib.request.Request(self.node.address + path, body and json.dumps(body).encode(),
                                         headers, method=method)
        try:
            reply = urllib.request.urlopen(request, timeout=60)
        except urllib.error.HTTPError as error:
            reply = error
        with reply:
            return reply.status, [json.loads(line) for line in reply]

    def read_page(self, streams, group, parameters=""):
        """Returns the messages, and the last line, which has the cursor."""
        status, lines = self.http("GET", f"/v1/streams/{streams}/records?group={group}&cursor=true{parameters}")
        self.assertEqual(status, 200, lines)
        return [line["msg"] for line in lines[:-1]], lines[-1]


class Resuming(GroupCase):
    def test_read_continues_and_has_a_lag(self):
        self.create("app", "a", "b", "c", shards=4)
        first = self.run_logctl("read", "app", "--group", "export", "-n", "2", "-o", "cat")
        self.assertEqual((first.stdout, first.stderr), ("a\nb\n", "-- consumer group 'export' has no offsets "
                                                        "in these streams; starting with the oldest record --\n"))
        group = self.describe("export")
        self.assertEqual((group["lag_records"], group["members"], group.get("lag_partial")), (1, [], None))
        self.wait_until(lambda: 'lignum_consumer_lag_records{consumer_group="export",stream="app"} 1\n'
                        in self.node.request("/metrics"), "the lag is exported")
        second = self.run_logctl("read", "app", "--group", "export", "-o", "cat")
        self.assertEqual((second.stdout, second.stderr), ("c\n", ""))
        self.assertEqual(self.read("export", "app", "--from", "start"), [])
        self.logctl("consumers", "seek", "export", "app", "--from", "start")
        self.assertEqual(self.read("export", "app", command="tail"), ["a", "b", "c"])

    def test_start_is_committed_before_the_first_record_is_written(self):
        self.create("full", *range(20))
        with open("/dev/full", "wb") as full:
            self.assertEqual(self.start_logctl("tail", "full", "--group", "f", stdout=full).wait(60), 7)
        self.append("full", *range(20, 40))
        self.assertEqual(self.read("f", "full", command="tail"), [str(number) for number in range(10, 40)])

    def test_position_never_passes_a_record_that_was_not_written(self):
        self.create("closed", "old")
        tail = self.follow("c", "closed")
        self.assertEqual(self.next_line(tail.stdout), "old")
        self.wait_for_commit("c")
        tail.stdout.close()
        self.append("closed", "new")
        tail.wait(60)
        self.assertEqual(self.read("c", "closed"), ["new"])

    def test_position_passes_records_that_do_not_match(self):
        self.create("mixed", "ok", "panic-1", "ok")
        self.assertEqual(self.read("p", "mixed", "-g", "panic"), ["panic-1"])
        self.append("mixed", "panic-2", "ok")
        rows = self.logctl_json("read", "mixed", "--group", "p", '| extract "panic-<n>" | where n>0 | fields n')
        self.assertEqual([str(row["n"]) for row in rows], ["2"])
        self.assertEqual(self.describe("p")["lag_records"], 0)

    def test_shards_without_an_offset_begin_at_their_start(self):
        self.create("parts", shards=2)
        for shard in 0, 1:
            self.logctl("append", f"parts/{shard}", "--expect-offset", "0", stdin=f"{shard}a\n{shard}b\n")
        self.assertEqual(self.read("s", "parts/0", "--to", "1"), ["0a"])
        self.assertEqual(self.read("s", "parts", "-n", "0", command="tail"), ["0b", "1a", "1b"])

    def test_pattern_survives_new_and_deleted_streams(self):
        self.create("svc-a", "a1")
        tail = self.follow("all", "svc-*")
        self.assertEqual(self.next_line(tail.stdout), "a1")
        self.create("svc-b", "b1")
        self.assertEqual(self.next_line(tail.stdout), "b1")
        self.logctl("streams", "delete", "--yes", "svc-a")
        self.append("svc-b", "b2")
        self.assertEqual(self.next_line(tail.stdout), "b2")
        tail.send_signal(signal.SIGTERM)
        self.assertEqual(tail.wait(60), EXIT_INTERRUPTED)
        self.create("svc-a", "a2", "a3")
        self.assertEqual(self.read("all", "svc-*", "-n", "0", command="tail"), ["a2", "a3"])

    def test_recreated_stream_is_read_from_its_first_record(self):
        self.create("again", "old")
        self.assertEqual(self.read("again", "again"), ["old"])
        self.logctl("streams", "delete", "--yes", "again")
        self.create("again", "a", "b")
        for streams in "again", "agai*":
            self.assertEqual(self.read_page(streams, "again", "&last=0")[0], ["a", "b"])
        done = self.run_logctl("-q", "tail", "again", "--group", "again", "-n", "0", "-o", "cat")
        self.assertEqual(done.stdout, "a\nb\n")
        self.assertIn("new or recreated", done.stderr)

    def test_name_can_be_reused_on_an_older_trimmed_stream(self):
        self.create("used", "a")
        self.create("older", "expired", "b", "c")
        self.logctl("streams", "trim", "older/0", "--before", "1", "--yes")
        self.assertEqual(self.read("reused", "used"), ["a"])
        self.assertEqual(self.read("reused", "older", "-n", "1", command="tail"), ["b", "c"])

    def test_records_trimmed_from_a_new_stream_or_shard_are_a_gap(self):
        self.create("late-a", "a")
        stores = ["--group", "late"], ["--cursor-file", self.directory / "late"]
        for store in stores:
            self.logctl("read", "late-*", *store)
        for shard, *change in [("late-b/0", "create", "late-b"), ("late-a/1", "set", "late-a")]:
            self.logctl("streams", *change, "--shards", "2")
            self.logctl("append", shard, "--expect-offset", "0", stdin="lost\nkept\n")
            self.logctl("streams", "trim", shard, "--before", "1", "--yes")
            for store in stores:
                self.refused(EXIT_CONFLICT, "--skip-gaps", "read", "late-*", *store)
                done = self.run_logctl("-q", "read", "late-*", *store, "--skip-gaps", "-o", "cat")
                self.assertEqual(done.stdout, "kept\n")
                self.assertIn(f"of {shard} are gone", done.stderr)

    def test_pattern_reports_a_stream_that_it_has_lost(self):
        for name in "lost-a", "lost-b", "lost-c":
            self.create(name)
        cursor = self.directory / "lost"
        self.logctl("read", "lost-*", "--cursor-file", cursor)
        self.logctl("streams", "delete", "--yes", "lost-a")
        after = urllib.parse.quote(cursor.read_text().strip())
        with urllib.request.urlopen(f"{self.node.address}/v1/streams/lost-*/records?follow=true&after={after}",
                                    timeout=60) as reply:
            self.assertIn("1 of the cursor's streams", json.loads(reply.readline())["warning"]["message"])
            self.logctl("streams", "delete", "--yes", "lost-b")
            self.assertIn("lost-b was deleted", json.loads(reply.readline())["warning"]["message"])
        self.assertIn("2 of the cursor's streams", self.run_logctl("-q", "read", "lost-*", "--cursor-file", cursor).stderr)

    def test_start_is_stored_in_a_file_and_while_records_are_held_back(self):
        self.create("held", "a")
        readers = ["--cursor-file", self.directory / "held"], ["--group", "held", "--since", "1h"]
        with open("/dev/full", "wb") as full:
            for flags in readers:
                self.assertEqual(self.start_logctl("tail", "held", "-n", "1", *flags, stdout=full).wait(60), 7)
        self.append("held", "b")
        for flags in readers:
            self.assertEqual(self.logctl("tail", "held", "-n", "1", "-o", "cat", *flags), "a\nb\n")

    def test_seek_stops_a_running_reader(self):
        self.create("moved", "one", "two")
        tail = self.follow("m", "moved")
        self.assertEqual(self.next_line(tail.stdout), "one")
        self.wait_for_commit("m")
        self.logctl("consumers", "seek", "m", "moved/0", "--from", "1")
        self.append("moved", "three")
        self.assertEqual(tail.wait(60), EXIT_CONFLICT)
        self.assertIn(b"has moved the offset in moved/0 from 2 to 1", tail.stderr.read())
        self.assertEqual(self.read("m", "moved"), ["two", "three"])

    def test_trimmed_records_are_reported(self):
        self.create("short", "a", "b", "c")
        self.assertEqual(self.read("t", "short", "-n", "1"), ["a"])
        self.logctl("streams", "trim", "short/0", "--before", "2", "--yes")
        self.refused(EXIT_CONFLICT, "--skip-gaps", "read", "short", "--group", "t")
        self.assertEqual(self.read("t", "short", "--skip-gaps"), ["c"])

    def test_position_from_another_history_is_refused(self):
        self.create("forked", "a", "b")
        _, last = self.read_page("forked", "h", "&limit=1")
        self.http("POST", "/v1/consumers/h/commit", {"cursor": re.sub(r"@\d+", "@5", last["cursor"])})
        self.refused(EXIT_CONFLICT, "logctl consumers seek", "read", "forked", "--group", "h")

    def test_flags_that_would_skip_records_are_refused(self):
        for message, *words in [("use only one", "--cursor-file", "c"), ("has no cursor", "-r"),
                                ("has no cursor", "--order", "event-time"), ("has no cursor", "| top host"),
                                ("add --range-by append-time", "--until", "1h"), ("add --range-by append-time", "--to", "1h")]:
            self.refused(EXIT_USAGE, message, "read", "app", "--group", "g", *words)
        self.refused(EXIT_USAGE, "needs a name", "read", "app", "--group", "")
        for parameters in "g&reverse=true", "g&order=event-time", "g&until=1h", "":
            self.assertEqual(self.http("GET", f"/v1/streams/app/records?group={parameters}")[0], 400)

    def test_http_reads_from_the_group_and_commits_only_on_request(self):
        self.create("web", "a", "b", "c", "d")
        self.assertEqual(self.read("w", "web", "-n", "1"), ["a"])
        for streams in "web", "we*":
            messages, last = self.read_page(streams, "w", "&limit=1&last=0")
            self.assertEqual(messages, ["b"])
        self.assertEqual(self.read_page("web", "w", f"&after={last['cursor']}")[0], ["c", "d"])
        self.assertEqual(self.http("POST", "/v1/consumers/w/commit", last), (200, [{"shard_count": 1}]))
        for status, body in [(400, {"cursor": "x"}), (400, {"cursor": "t1:5"}), (400, last | {"more": 1}),
                             (400, {"cursor": f"v2:1:0={2**63}"}), (404, {"cursor": "v2:999:0=1"}),
                             (413, {"cursor": "v2:1:" + "0=0," * 500_000})]:
            self.assertEqual(self.http("POST", "/v1/consumers/w/commit", body)[0], status, str(body)[:50])
        self.assertEqual(self.read("w", "web"), ["c", "d"])
        self.assertEqual(self.read_page("web", "unused", "&last=1")[0], ["d"])
        self.assertEqual(self.http("GET", "/v1/consumers/unused")[0], 404)

    def test_restored_cluster_continues_at_the_offsets_of_the_backup(self):
        self.create("kept", "a", "b")
        self.assertEqual(self.read("r", "kept", "-n", "1"), ["a"])
        self.logctl("backups", "create", self.directory / "backups")
        self.append("kept", "lost")
        self.assertEqual(self.read("r", "kept"), ["b", "lost"])
        copy = self.directory / "copy"
        copy.mkdir()
        subprocess.run([self.programs / "logd", "restore", self.directory / "backups", "--data", copy / "data"],
                       check=True, timeout=60, capture_output=True)
        logctl = [self.programs / "logctl", "--endpoints", self.start_node(copy).endpoint, "--timeout", "30s"]
        subprocess.run([*logctl, "append", "kept"], input=b"new\n", check=True, timeout=60, capture_output=True)
        self.assertEqual(subprocess.check_output([*logctl, "read", "kept", "--group", "r", "-o", "cat"],
                                                 timeout=60), b"b\nnew\n")


class ManyStreams(GroupCase):
    def test_thousand_streams(self):
        names = [f"s-{number}" for number in range(1000)]

        def fill(name):
            self.assertLess(self.http("PUT", f"/v1/streams/{name}")[0], 300)
            self.node.request(f"/v1/streams/{name}/records", name.encode())
        with concurrent.futures.ThreadPoolExecutor(32) as pool:
            list(pool.map(fill, names))
        seen = self.read("wide", "s-*", "-n", "300")
        messages, last = self.read_page("s-*", "wide", "&limit=300")
        self.assertEqual(self.http("POST", "/v1/consumers/wide/commit", last), (200, [{"shard_count": 4000}]))
        self.assertEqual(self.describe("wide")["lag_records"], 400)
        tail = self.follow("wide", "s-*")
        seen += messages + [self.next_line(tail.stdout) for _ in range(400)]
        self.assertEqual(sorted(seen), sorted(names))
        self.append("s-7", "late")
        self.assertEqual(self.next_line(tail.stdout), "late")
        self.wait_for_commit("wide")


class Permissions(GroupCase):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.keys = {}
        for name, *permissions in [("ada", "--admin"), ("both", "--read", "app", "--group", "g*"),
                                   ("reader", "--read", "app"), ("grouper", "--group", "g*")]:
            login = cls.logctl("users", "add", name, *permissions)
            (cls.directory / name).touch(0o600)
            (cls.directory / name).write_text(login)
            cls.keys[name] = re.search(r"lgn_[\w-]+", login)[0]
        cls.key = cls.keys["ada"]

    def test_needs_the_group_and_the_stream(self):
        self.create("app", "a", "b")
        _, last = self.read_page("app", "g1")
        for user, missing in ("reader", "--group"), ("grouper", "--read"):
            self.refused(EXIT_PERMISSION, missing, "read", "app", "--group", "g1", login=self.directory / user)
            self.assertEqual(self.http("GET", "/v1/streams/app/records?group=g1", key=self.keys[user])[0], 403)
            self.assertEqual(self.http("POST", "/v1/consumers/g1/commit", last, key=self.keys[user])[0], 403)
        self.assertEqual(self.read("g1", "app", login=self.directory / "both"), ["a", "b"])
        self.assertEqual(self.http("POST", "/v1/consumers/g1/commit", last, key=self.keys["both"])[0], 200)

    def test_only_the_first_commit_of_a_reader_is_audited(self):
        self.create("busy", "0")
        tail = self.follow("quiet", "busy")
        self.assertEqual(self.next_line(tail.stdout), "0")
        for number in range(3):
            self.append("busy", number)
            self.wait_for_commit("quiet")
        self.http("POST", "/v1/consumers/last/commit", self.read_page("busy", "last")[1])

        def events(name):
            return [(event["fields"]["action"], event["fields"]["user"], event["fields"]["protocol"])
                    for event in self.logctl_json("audit", f"name={name}")]
        self.wait_until(lambda: events("last"), "the events are stored")
        self.assertEqual(events("last"), [("commit offsets", "ada", "http")])
        self.assertEqual(events("quiet"), [("commit offsets", "__token", "native")])
        self.assertEqual((self.directory / "log").read_text().count("name=quiet"), 1)
        # The audit log itself can be exported in this way.
        first = self.logctl_json("read", "__audit", "--group", "siem", "-n", "1")
        second = self.logctl_json("read", "__audit", "--group", "siem", "-n", "1")
        self.assertEqual([first[0]["offset"], second[0]["offset"]], [0, 1])


class KafkaClients(GroupCase):
    def kcat(self, group, stream, *flags):
        return ["kcat", "-b", self.node.endpoint, "-G", group, "-X", "auto.offset.reset=error", "-q", "-u",
                *flags, stream]

    def test_kafka_consumer_and_logctl_take_turns(self):
        self.create("orders", "a", "b", "c", shards=3)
        self.assertEqual(self.read("turns", "orders", "-n", "1"), ["a"])
        self.assertEqual(subprocess.check_output(self.kcat("turns", "orders", "-e"), timeout=60), b"b\nc\n")
        self.append("orders", "d")
        self.assertEqual(self.read("turns", "orders"), ["d"])

    def test_commits_are_refused_while_the_group_has_members(self):
        self.create("shared", "a")
        tail = self.follow("busy", "shared")
        self.assertEqual(self.next_line(tail.stdout), "a")
        self.wait_for_commit("busy")
        self.spawn(self.kcat("busy", "shared"), stdout=subprocess.DEVNULL)
        self.wait_until(lambda: self.describe("busy")["members"], "kcat has joined")
        self.append("shared", "b")
        self.assertEqual(tail.wait(60), EXIT_CONFLICT)
        self.refused(EXIT_CONFLICT, "has members", "read", "shared", "--group", "busy")
        self.assertEqual(self.http("POST", "/v1/consumers/busy/commit", self.read_page("shared", "busy")[1])[0], 409)

    def test_metadata_that_a_client_copied_to_another_offset_is_ignored(self):
        self.create("copied", "a")
        self.append("copied", "b")
        self.append("copied", "c")
        self.assertEqual(self.read("copy", "copied", "-n", "1"), ["a"])
        kafka = Admin(self.node.endpoint)
        self.addCleanup(kafka.file.close)
        fetched = kafka.ask(9, 1, text("copy") + one_partition("copied", 0))
        fetched.skip_to_partitions()
        self.assertEqual(fetched.take("iq"), (0, 1))
        metadata = fetched.text()
        self.assertRegex(metadata, r"^v2:\d+:0=1@\d+$")
        commit = text("copy") + pack("i", -1) + text("") + pack("q", -1)
        commit += one_partition("copied", 0) + pack("q", 2) + text(metadata)
        self.assertTrue(kafka.ask(8, 2, commit).getvalue().endswith(b"\0\0"))
        self.assertEqual(self.read("copy", "copied"), ["c"])


class Kills(GroupCase):
    """Three nodes under load. The reader is killed again and again, and every third time a node too."""

    groups = 3

    def grow(self):
        self.nodes = [self.node]
        for name in "bc":
            (self.directory / name).mkdir()
            self.nodes.append(self.start_node(self.directory / name, [
                "--join", self.node.endpoint, "--token-file", self.directory / "data/token"]))
        self.endpoints = ",".join(node.endpoint for node in self.nodes)
        self.wait_for_health()

    def wait_for_health(self):
        self.wait_until(lambda: "can lose 1" in self.run_logctl("cluster", "status").stdout, "all nodes vote")

    def write(self, writer, stop):
        for number in itertools.count(step=30):
            writer.stdin.write("".join(f"{each} {'x' * 400}\n" for each in range(number, number + 30)).encode())
            if stop.wait(0.25):
                return writer.stdin.close()

    def start_writers(self, stop):
        """Each writer appends to the shard of its key."""
        writers = [self.start_logctl("append", "app", "--key", key, endpoint=self.endpoints, stdin=subprocess.PIPE)
                   for key in "abcd"]
        for writer in writers:
            threading.Thread(target=self.write, args=(writer, stop), daemon=True).start()
        return writers

    def committed(self):
        """Returns the offsets by shard, or None while their coordinator is being replaced."""
        output, _ = self.start_logctl("consumers", "describe", "alerts", "-o", "json",
                                      endpoint=self.endpoints).communicate(timeout=120)
        return {shard["shard"]: shard["committed_offset"] for shard in json.loads(output)["shards"]} if output else None

    def collect(self, output):
        """Checks that each shard continues without a hole. A line that the kill has cut does not count."""
        last = {}
        for line in output.split(b"\n")[:-1]:
            shard, offset = map(int, line.split()[:2])
            self.assertEqual(offset, last.get(shard, offset - 1) + 1)
            self.assertLessEqual(offset, self.written[shard], f"records of shard {shard} were skipped")
            last[shard] = offset
            self.repeated += offset < self.written[shard]
            self.written[shard] = max(self.written[shard], offset + 1)

    def run_and_kill(self, rng, mode, node_to_kill):
        tail = self.start_logctl("tail", "-f", "app", "--group", "alerts", "--format", "%p %o %s%n",
                                 "--timeout", "30s", endpoint=rng.choice(self.nodes).endpoint)
        output = b""
        if mode != "starting" or node_to_kill:
            self.assertTrue(select.select([tail.stdout], [], [], 60)[0], "timed out waiting for a record")
        if node_to_kill:
            node_to_kill.process.kill()
            node_to_kill.process.wait()

        def read_for(seconds):
            nonlocal output
            deadline = time.monotonic() + seconds
            while (left := deadline - time.monotonic()) > 0 and tail.poll() is None:
                if select.select([] if mode == "blocked" else [tail.stdout], [], [], left)[0]:
                    output += tail.stdout.read(1 << 16)
        if mode == "committed":
            # A reader that never commits would also miss nothing.
            before = self.written.total()
            deadline = time.monotonic() + 60
            while tail.poll() is None and sum((self.committed() or {}).values()) <= before:
                if time.monotonic() > deadline:
                    tail.kill()
                    self.fail(f"no commit after {self.written}: {tail.communicate()[1]}")
                read_for(1)
        read_for(rng.uniform(0, 0.1 if mode in ("starting", "committed") else 5 if node_to_kill else 2.5))
        tail.kill()
        rest, errors = tail.communicate()
        self.assertEqual(tail.returncode, -signal.SIGKILL, errors)
        self.collect(output + rest)

    def test_killed_reader_misses_no_record(self):
        seed = int(os.environ.get("LIGNUM_SEED", 1))
        kills = int(os.environ.get("LIGNUM_READER_KILLS", "6"))
        print(f"LIGNUM_SEED={seed}", file=sys.stderr)
        rng = random.Random(seed)
        self.grow()
        self.create("app", shards=4)
        self.assertEqual(self.read("alerts", "app", command="tail"), [])
        self.written, self.repeated, positions = collections.Counter(), 0, set()
        stop = threading.Event()
        writers = self.start_writers(stop)
        self.addCleanup(stop.set)
        for kill in range(kills):
            dead = self.nodes[kill // 3 % 3] if kill % 3 == 1 else None
            # The kill comes during the start, while the output is blocked or flows, or after a commit.
            mode = "committed" if kill % 5 == 4 else rng.choice(["starting", "blocked", "flowing", "flowing"])
            self.run_and_kill(rng, mode, dead)
            if dead:
                dead.restart()
                self.wait_for_health()
            found = []
            self.wait_until(lambda: found.append(self.committed()) or found[-1], "the offsets are readable")
            for shard, offset in found[-1].items():
                self.assertLessEqual(offset, self.written[shard], f"the commit in shard {shard} is ahead")
            positions.add(sum(found[-1].values()))
        stop.set()
        self.assertEqual([writer.wait(120) for writer in writers], [0] * len(writers))
        self.collect(self.logctl("read", "app", "--group", "alerts", "--format", "%p %o %s%n").encode())
        ends = {shard["shard"]: shard["end_offset"] for shard in self.describe("alerts")["shards"]}
        self.assertEqual({shard: self.written[shard] for shard in ends}, ends)
        self.assertEqual(self.committed(), ends)
        print(f"{kills} kills of the reader, {(kills + 1) // 3} of a node, {len(positions)} distinct positions: "
              f"{sum(ends.values())} records, none missing, {self.repeated} repeated", file=sys.stderr)


class Outage(GroupCase):
    def test_following_reader_commits_when_the_cluster_returns(self):
        self.create("app", *(f"{number} {'x' * 1000}" for number in range(1000)))
        tail = self.start_logctl("tail", "-f", "-n", "all", "app", "--group", "g", "-o", "cat", "--timeout", "3s")
        self.assertIn("has no offsets", self.next_line(tail.stderr))
        # The reader has fetched records, and is blocked by the pipe before it can commit them.
        self.assertTrue(select.select([tail.stdout], [], [], 60)[0])
        self.node.process.kill()
        self.node.process.wait()
        threading.Thread(target=tail.stdout.readall, daemon=True).start()
        while "retrying" not in (line := self.next_line(tail.stderr)):
            self.assertIn("waiting", line)
        self.node.restart()
        self.wait_for_commit("g")
        self.assertIsNone(tail.poll())


if __name__ == "__main__":
    if "KafkaClients" in sys.argv and not shutil.which("kcat"):
        print("skipped: kcat is not installed")
        sys.exit(77)
    main()
