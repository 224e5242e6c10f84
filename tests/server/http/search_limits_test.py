#!/usr/bin/env -S python3 -B
"""Slow searches stop when their client leaves, and use up only their user's share of a node.

    tests/server/http/search_limits_test.py build/dev/bin
"""

import concurrent.futures
import json
import os
import pathlib
import random
import re
import select
import socket
import struct
import subprocess
import sys
import time
import urllib.parse

from http_case import HttpCase, field, fields_of, main, programs, wait_until
from node import Node

sys.path.append(str(pathlib.Path(__file__).parents[1] / "kafka"))
from tests.harness.kafka_wire import crc32c  # noqa: E402

# RE2's DFA gives up on it. It never matches hexadecimal digits.
PATTERN = "[a-f].{999}[0-9].{999}[a-f].{999}[^0-9a-f]"
# Takes about 0.2 s for each record of the stream "slow", and half a minute for a batch.
SLOW = " OR ".join(f'~"{PATTERN}x{{{i}}}"' for i in range(16))
SLOW_STAGES = '{stream="slow"} | line_format "{{__line__}}" ' + f'!~ "{PATTERN}" ' * 16
# What a cancelled search may still take. One that runs until its deadline takes 10 s.
CPU_AFTER_CANCEL_MAX = 3


def path_of(path, **parameters):
    return f"{path}?{urllib.parse.urlencode(parameters)}"


class NativeClient:
    """A connection of the native protocol, without TLS."""

    def __init__(self, endpoint):
        self.socket = socket.create_connection(("127.0.0.1", int(endpoint.rpartition(":")[2])), 60)
        self.send(1, field(10, field(1, 1)))
        self.receive()

    def send(self, number, body):
        header = field(1, number) + body
        prefix = b"LGNM\1\0\0\0" + struct.pack("<II", len(header), 0)
        self.socket.sendall(prefix + struct.pack("<I", crc32c(prefix + header)) + header)

    def has_reply(self):
        return bool(select.select([self.socket], [], [], 0)[0])

    def read(self, size):
        data = b""
        while len(data) < size and (more := self.socket.recv(size - len(data))):
            data += more
        return data

    def receive(self):
        """Returns the fields of the next response, which must have no payload."""
        return fields_of(self.read(struct.unpack("<8xI8x", self.read(20))[0]))


class SearchCase(HttpCase):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        digits = random.Random(1)
        for name, size, count in ("slow", 1000, 400), ("huge", 250_000, 1):
            cls.logctl("streams", "create", name, "--shards", "1")
            cls.logctl("append", name, input="\n".join(digits.randbytes(size).hex() for _ in range(count)))
        cls.logctl("append", "app", "--create", input="hello\n")

    def begin(self, path, key=None, source="127.0.0.1"):
        connection = socket.create_connection(("127.0.0.1", self.node.port()), 60, (source, 0))
        self.addCleanup(connection.close)
        login = f"Authorization: Bearer {key}\r\n" if key else ""
        connection.sendall(f"GET {path} HTTP/1.1\r\nHost: localhost\r\n{login}\r\n".encode())
        return connection

    def pool(self, name="searches"):
        pools = json.loads(self.logctl("stat", "-o", "json").stdout)["pools"]
        return next(pool for pool in pools if pool["name"] == name)

    def cpu(self):
        words = pathlib.Path(f"/proc/{self.node.process.pid}/stat").read_text().rpartition(")")[2].split()
        return (int(words[11]) + int(words[12])) / os.sysconf("SC_CLK_TCK")

    def assert_stops_after(self, leave, pool="searches"):
        wait_until(lambda: self.pool(pool)["used"] > 0, "the search to start")
        before = self.cpu()
        leave()
        wait_until(lambda: self.pool(pool)["used"] == 0, "the search to stop")
        self.assertLess(self.cpu() - before, CPU_AFTER_CANCEL_MAX)

    def assert_searches(self, key=None):
        reply = self.call("/v1/streams/app/counts?query=hello", key=key)
        self.assertEqual((reply.status, reply.body), (200, b'{"records":1}\n'))


class WithUsers(SearchCase):
    @classmethod
    def flags(cls):
        # Enough for the compiled patterns of all searches, on any number of cores.
        return ["--limits-memory", "64GiB"]

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.ben = cls.add_user("ben", "--read", "*")

    def refusal(self, user, *words):
        """Returns the error of a command of `user` that must not succeed."""
        login = self.logctl("users", "keys", "add", user).stdout.strip()
        done = subprocess.run([programs() / "logctl", "--timeout", "1s", *words],
                              env={"LOGCTL_LOGIN": login}, capture_output=True, text=True, check=False)
        self.assertNotEqual(done.returncode, 0)
        return done.stderr

    def test_search_stops_when_its_http_client_leaves(self):
        for route in "counts", "records":
            self.assert_stops_after(self.begin(path_of(f"/v1/streams/slow/{route}", query=SLOW), self.ben).close)

    def test_search_for_the_last_records_stops_when_its_client_leaves(self):
        self.assert_stops_after(self.begin(path_of("/v1/streams/slow/records", query=SLOW, last=5), self.ben).close)

    def test_slow_filter_of_the_last_records_holds_up_no_other_request(self):
        # The node's search ends at the first record, and the handler filters all the others.
        digits = random.Random(2)
        self.logctl("streams", "create", "mixed", "--shards", "1")
        lines = "first\n" + "\n".join(digits.randbytes(1000).hex() for _ in range(400))
        self.assertEqual(self.call("/v1/streams/mixed/records", lines.encode(), key=self.admin).status, 200)
        connection = self.begin(path_of("/v1/streams/mixed/records", query="first OR " + SLOW, last=5), self.ben)
        started = self.cpu()
        wait_until(lambda: self.cpu() > started + 0.5, "the filter to run")
        self.assert_searches(self.admin)
        self.assertEqual(select.select([connection], [], [], 0)[0], [])
        self.assert_stops_after(connection.close, "http_workers")

    def test_logql_stages_stop_when_their_client_leaves(self):
        connection = self.begin(path_of("/loki/api/v1/query_range", query=SLOW_STAGES, limit=1000), self.ben)
        started = self.cpu()
        wait_until(lambda: self.cpu() > started + 0.5, "the stages to run")
        self.assert_searches(self.admin)
        self.assert_stops_after(connection.close, "http_workers")

    def test_pipeline_stops_when_its_client_leaves(self):
        for stages in f"| where {SLOW} | stats count()", f"| where {SLOW}", f"| sort msg | where {SLOW}":
            connection = self.begin(path_of("/v1/streams/slow/records", query=stages), self.ben)
            started = self.cpu()
            wait_until(lambda: self.cpu() > started + 0.5, "the stages to run")
            self.assert_searches(self.admin)
            self.assert_stops_after(connection.close, "http_workers")

    def test_quadratic_template_functions_stop_when_their_client_leaves(self):
        template = '{{trimAll (printf "%sx" (repeat 700000 "y")) (repeat 1000000 "x")}}'
        query = '{stream="slow"} | line_format `' + template + "`"
        connection = self.begin(path_of("/loki/api/v1/query_range", query=query), self.ben)
        started = self.cpu()
        wait_until(lambda: self.cpu() > started + 0.5, "the template to run")
        self.assert_stops_after(connection.close, "http_workers")

    def test_line_with_very_many_members_is_parsed_quickly(self):
        line = json.dumps({f"k{n:05}": n % 10 for n in range(50_000)}, separators=(",", ":"))
        self.logctl("append", "wide", "--create", input=f"{line} text\n")
        before = self.cpu()
        query = '{stream="wide"} | json | drop k00001 | label_format k00003=k00002 | keep k00001, k00002, k00003, k49999'
        reply = self.call(path_of("/loki/api/v1/query_range", query=query), key=self.ben)
        self.assertEqual(json.loads(reply.body)["data"]["result"][0]["stream"], {"k00003": "2", "k49999": "9"})
        self.assertLess(self.cpu() - before, 3 * CPU_AFTER_CANCEL_MAX)

    def test_record_with_too_many_nested_names_does_not_fail_the_query(self):
        nested = json.dumps({"k" * 1000: {n: 0 for n in range(70_000)}}, separators=(",", ":"))
        for name, line, fields, stage in (("line", nested, {}, "| json"), ("field", "text", {"f": nested}, "")):
            with self.subTest(name):
                self.logctl("append", name, "--create", "--json", input=json.dumps({"msg": line, **fields}))
                query = f'{{stream="{name}"}} {stage}'
                reply = self.call(path_of("/loki/api/v1/query_range", query=query), key=self.ben)
                self.assertEqual(reply.status, 200, reply.body[:300])
                self.assertIn("4 MiB", json.loads(reply.body)["data"]["result"][0]["stream"]["__error_details__"])

    def test_stage_that_takes_minutes_for_one_line_stops_when_its_client_leaves(self):
        def repeated(text, count):
            return '{{repeat %d (repeat 1000 "%s")}}' % (count // 1000, text)
        for line, stage in (('{{regexReplaceAll "a" (repeat 500 "a") (repeat 500 (repeat 1000 "$9"))}}', ""),
                            ('{"a":[' + repeated("1,", 500_000) + "1]}", "| json " + ",".join(["b"] * 7000)),
                            (repeated("a ", 500_000), "| logfmt " + ",".join(["b"] * 7000)),
                            (repeated("a", 1_000_000), "|= " + " or ".join(['ip("::1")'] * 1000)),
                            (repeated("1h", 500_000), '| pattern "<a>" | ' + " and ".join(["a>1s"] * 1500))):
            with self.subTest(line=line):
                path = path_of("/loki/api/v1/query_range", query=f'{{stream="app"}} | line_format `{line}` {stage}')
                before = self.cpu()
                client = self.begin(path, self.ben)
                wait_until(lambda: self.cpu() > before + 0.3, "the stage to start")
                self.assert_stops_after(client.close, "http_workers")

    def test_series_that_are_rebuilt_repeatedly_need_a_search_slot(self):
        rare = [{f"r{n // 8}": n % 8} for n in range(8000)]
        common = [{f"c{digit}": n >> 2 * digit & 3 for digit in range(8)} for n in range(19_993)]
        self.logctl("streams", "create", "sets", "--shards", "1")
        self.logctl("append", "sets", "--json", input="\n".join(json.dumps({"msg": "x", **each}) for each in rare + common))
        before = self.cpu()
        # With a stage, the lines are read from the newest one, so the rare labels arrive when the sets are full.
        client = self.begin(path_of("/loki/api/v1/series", match='{stream="sets"} | drop other'), self.ben)
        wait_until(lambda: self.cpu() > before + 1, "the sets to fill")
        self.assert_stops_after(client.close)

    def test_quantiles_stop_when_their_client_leaves(self):
        numbers = random.Random(3)
        self.logctl("append", "numbers", "--create", input="".join(f"n={numbers.getrandbits(30)}\n" for _ in range(30_000)))
        query = 'quantile_over_time(0.5, {stream="numbers"} | logfmt | unwrap n [1d]) by (stream)'
        now = int(time.time())
        connection = self.begin(path_of("/loki/api/v1/query_range", query=" + ".join([query] * 3), start=now + 1,
                                        end=now + 10_000, step=1), self.ben)
        started = self.cpu()
        wait_until(lambda: self.cpu() > started + 1, "the quantiles to be computed")
        self.assert_stops_after(connection.close, "http_workers")

    def test_search_stops_when_its_connection_closes(self):
        with subprocess.Popen([programs() / "logctl", "--token-file", self.directory / "data/token",
                               "--endpoints", self.node.endpoint, "count", "slow", "--query", SLOW]) as count:
            try:
                self.assert_stops_after(count.kill)
            finally:
                count.kill()

    def test_user_gets_half_of_the_pool(self):
        size = self.pool()["capacity"]
        greedy = [self.begin(path_of("/v1/streams/slow/counts", query=SLOW), self.ben) for _ in range(size // 2 + 2)]
        pool = wait_until(lambda: (now := self.pool())["waiting"] >= 2 and now, "searches to wait")
        self.assertEqual((pool["used"], pool["largest"][0]["account"]), (size // 2, "ben"))
        # Saving a search compiles its query.
        self.refusal("ben", "searches", "add", "greeting", "app", "hello")
        self.assert_searches(self.admin)
        self.assertIn(b"hello", self.call("/v1/streams/app/records", key=self.ben).body)
        for connection in greedy:
            connection.close()
        wait_until(lambda: self.pool()["used"] == 0, "the searches to stop")
        self.assertEqual(self.call("/v1/searches/ben/greeting", b'{"streams":["app"]}',
                                   {"Content-Type": "application/json"}, self.ben, method="PUT").status, 200)

    def test_logql_stages_get_half_of_the_pool(self):
        size = self.pool()["capacity"]
        path = path_of("/loki/api/v1/query_range", query=SLOW_STAGES, limit=1000)
        greedy = [self.begin(path, self.ben) for _ in range(size // 2 + 2)]
        started = self.cpu()
        wait_until(lambda: self.cpu() > started + 1, "the stages to run")
        wait_until(lambda: (now := self.pool())["waiting"] > 0 and now["used"] == size // 2, "handlers to wait")
        self.assert_searches(self.admin)
        for connection in greedy:
            connection.close()
        wait_until(lambda: self.pool("http_workers")["used"] == 0, "the handlers to stop")

    def test_chart_that_takes_more_than_5_s_is_not_complete(self):
        def is_complete(query, by):
            reply = self.call(path_of("/v1/streams/slow/counts", query=query, by=by, step="1d"), key=self.ben)
            self.assertEqual(reply.status, 200, reply.body)
            return json.loads(reply.body)["complete"]
        groupings = ["level", "host"]
        for by in groupings:
            wait_until(lambda: is_complete("hello", by), "a complete chart of a cheap query")
        with concurrent.futures.ThreadPoolExecutor() as pool:
            self.assertEqual(list(pool.map(is_complete, [SLOW, SLOW], groupings)), [False, False])
        wait_until(lambda: self.pool()["used"] == 0, "the searches to stop")

    def test_expensive_pattern_is_refused_for_a_huge_record(self):
        stage = '{stream="huge"} | line_format "{{__line__}}" '
        for path in (path_of("/v1/streams/huge/counts", query=f'~"{PATTERN}"'),
                     path_of("/v1/streams/huge/counts", query=f'-~"{PATTERN}$"'),
                     path_of("/loki/api/v1/query_range", query=stage + f'!~ "{PATTERN}"'),
                     path_of("/loki/api/v1/query_range", query=stage + f'| regexp "(?P<x>{PATTERN})"')):
            reply = self.call(path, key=self.ben)
            self.assertEqual(reply.status, 400, path)
            self.assertIn(b"too expensive for a text of 5000", reply.body)
        cheap = self.call(path_of("/v1/streams/huge/counts", query='~"[0-9a-f]{32}"'), key=self.ben)
        self.assertEqual(cheap.body, b'{"records":1}\n')

    def test_search_cpu_holds_back_searches_but_not_reads(self):
        key = self.add_user("cy", "--read", "*", "--search-cpu", "1%")
        self.assertIn("search-cpu 1%", self.logctl("users", "ls").stdout)
        connection = self.begin(path_of("/v1/streams/slow/counts", query=SLOW), key)
        wait_until(lambda: self.pool()["used"] > 0, "the search to start")
        started = self.cpu()
        wait_until(lambda: self.cpu() > started + 0.5, "the search to take CPU time")
        connection.close()
        wait_until(lambda: self.pool()["used"] == 0, "the search to stop")
        self.assertIn("--search-cpu", self.refusal("cy", "count", "app", "--query", "hello"))
        self.assertIn("--search-cpu", self.refusal("cy", "searches", "ls"))
        self.assertIn(b"hello", self.call("/v1/streams/app/records", key=key).body)
        self.logctl("users", "set", "cy", "--search-cpu", "unlimited")
        self.assert_searches(key)


class WithoutUsers(SearchCase):
    has_users = False

    def test_search_is_charged_to_the_address_of_the_http_client(self):
        connection = self.begin(path_of("/v1/streams/slow/counts", query=SLOW), source="127.0.0.7")
        largest = wait_until(lambda: self.pool().get("largest"), "the search to start")
        self.assertEqual(largest[0]["account"], "127.0.0.7")
        self.assert_stops_after(connection.close)


class AlertStages(SearchCase):
    has_users = False

    @classmethod
    def flags(cls):
        return ["--limits-memory", "192MiB"]

    def test_labels_of_one_line_are_charged_to_the_rule(self):
        self.logctl("append", "app", input="x=" + "a" * 800_000)
        copies = ",".join(f'c{n}="x"' for n in range(400))
        self.logctl("alerts", "add", "wide", "--every", "1s", "--logql",
                    f'count_over_time({{stream="app"}} | logfmt {copies} [5m]) > 0')
        error = wait_until(lambda: json.loads(self.call("/v1/alerts/wide").body)["status"]["error"], "the rule to fail")
        self.assertIn("limits.memory", error)
        process = pathlib.Path(f"/proc/{self.node.process.pid}")
        # Sanitizers multiply the memory of a process.
        if not re.search(rb"__[at]san_init", (process / "exe").read_bytes()):
            self.assertLess(int(re.search(r"VmHWM:\s+(\d+)", (process / "status").read_text())[1]), 256 << 10)


class PushedStages(SearchCase):
    has_users = False

    def test_selector_stops_matching_names_when_its_client_leaves(self):
        def number(value):
            return field(1, 2 * value)[1:]

        def text(value):
            return number(len(value)) + value.encode()
        names = [random.Random(n).randbytes(1000).hex() for n in range(25)]
        selector = ",".join([f'stream=~".*{PATTERN}"'] * 40)
        # No steps, no grouping, and no derived labels.
        stages = b"logql " + 3 * number(0) + text(f"rate({{{selector}}}[1m])") + number(len(names)) + b"".join(map(text, names))
        stream = int(json.loads(self.logctl("streams", "describe", "slow", "-o", "json").stdout)["id"])
        client = NativeClient(self.node.endpoint)
        client.send(2, field(15, field(1, stream) + field(13, field(10, stages) + field(11, 2))))
        self.assert_stops_after(client.socket.close)


class Forwarding(SearchCase):
    has_users = False

    def test_cancel_request_stops_a_forwarded_search(self):
        (self.directory / "second").mkdir()
        second = Node(programs(), self.directory / "second",
                      ["--join", self.node.endpoint, "--token-file", self.directory / "data/token"])
        self.addCleanup(second.stop)
        stream = int(json.loads(self.logctl("streams", "describe", "slow", "-o", "json").stdout)["id"])
        search = field(5, self.node.endpoint) + field(15, field(1, stream) + field(10, SLOW))

        def forward():
            """The second node forwards only after it has learned the members and the stream."""
            client = NativeClient(second.endpoint)
            self.addCleanup(client.socket.close)
            client.send(2, search)
            wait_until(lambda: self.pool()["used"] > 0 or client.has_reply(), "the search or its refusal")
            return not client.has_reply() and client
        client = wait_until(forward, "the search to start")
        self.assert_stops_after(lambda: client.send(3, field(52, field(1, 2))))
        replies = {reply[1]: reply for reply in (client.receive(), client.receive())}
        self.assertIn(b"cancelled", replies[2][2])
        self.assertIn(52, replies[3])


class ShortQueryTime(SearchCase):
    has_users = False

    @classmethod
    def flags(cls):
        return ["--limits-query-timeout", "300ms"]

    def test_non_streaming_query_times_out_and_names_the_limit(self):
        for path in (path_of("/v1/streams/slow/counts", query=SLOW),
                     path_of("/v1/streams/slow/records", query=f"| where {SLOW} | stats count()"),
                     path_of("/loki/api/v1/query_range", query=SLOW_STAGES, limit=1000),
                     path_of("/loki/api/v1/query", query=f"count_over_time({SLOW_STAGES}[1h])")):
            reply = self.call(path)
            self.assertEqual(reply.status, 503, path)
            self.assertIn(b"limits.query_timeout (300ms)", reply.body)

    def test_live_tail_has_no_time_limit(self):
        follower = self.begin("/v1/streams/app/records?follow&query=late").makefile("rb")
        self.assertIn(b" 200 ", follower.readline())
        self.assertEqual(self.call(path_of("/v1/streams/slow/counts", query=SLOW)).status, 503)
        self.logctl("append", "app", input="early\nlate\n")
        line = next(line for line in follower if line.startswith(b"{"))
        self.assertEqual(json.loads(line)["msg"], "late")
        follower.close()


if __name__ == "__main__":
    main()
