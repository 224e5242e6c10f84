"""Slow searches stop when their client leaves, and use up only their user's share of a node."""

import concurrent.futures
import json
import os
import pathlib
import random
import select
import socket
import struct
import time
import urllib.parse

import pytest

from tests.harness import wait_until
from tests.harness.protobuf import decode, field
from tests.server.http.nodes import (assert_peak_memory_below, native_frame, resource_pool,
                                     start_with_admin)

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

    def __init__(self, node):
        self.socket = socket.create_connection((node.host, node.port), 60)
        self.send(1, field(10, field(1, 1)))
        self.receive()

    def send(self, number, body):
        self.socket.sendall(native_frame(number, body))

    def has_reply(self):
        return bool(select.select([self.socket], [], [], 0)[0])

    def read(self, size):
        data = b""
        while len(data) < size and (more := self.socket.recv(size - len(data))):
            data += more
        return data

    def receive(self):
        """Returns the fields of the next response, which must have no payload."""
        return decode(self.read(struct.unpack("<8xI8x", self.read(20))[0]))


@pytest.fixture
def begin(node, cleanup):
    """A function that sends a request, and returns its connection without reading the reply."""
    def send(path, key=None, source="127.0.0.1"):
        connection = socket.create_connection(("127.0.0.1", node.http_port), 60, (source, 0))
        cleanup.callback(connection.close)
        login = f"Authorization: Bearer {key}\r\n" if key else ""
        connection.sendall(f"GET {path} HTTP/1.1\r\nHost: localhost\r\n{login}\r\n".encode())
        return connection
    return send


def cpu(node):
    words = pathlib.Path(f"/proc/{node.process.pid}/stat").read_text().rpartition(")")[2].split()
    return (int(words[11]) + int(words[12])) / os.sysconf("SC_CLK_TCK")


def wait_for_cpu(node, seconds, what):
    started = cpu(node)
    wait_until(lambda: cpu(node) > started + seconds, what)


def assert_stops_after(node, leave, pool="searches"):
    wait_until(lambda: resource_pool(node, pool)["used"] > 0, "the search to start")
    before = cpu(node)
    leave()
    wait_until(lambda: resource_pool(node, pool)["used"] == 0, "the search to stop")
    assert cpu(node) - before < CPU_AFTER_CANCEL_MAX


def assert_searches(node, key=None):
    reply = node.call("/v1/streams/app/counts?query=hello", key=key)
    assert (reply.status, reply.body) == (200, b'{"records":1}\n')


def with_streams(node):
    digits = random.Random(1)
    for name, size, count in ("slow", 1000, 400), ("huge", 250_000, 1):
        node.logctl("streams", "create", name, "--shards", "1")
        lines = "\n".join(digits.randbytes(size).hex() for _ in range(count))
        node.logctl("append", name, stdin=lines)
    node.logctl("append", "app", "--create", stdin="hello\n")
    return node


def refusal(node, user, *words):
    """Returns the error of a command of `user` that must not succeed."""
    login = node.logctl("users", "keys", "add", user).strip()
    return node.logctl_error("--timeout", "1s", *words, login=[], env={"LOGCTL_LOGIN": login})


class TestWithUsers:
    @pytest.fixture(scope="class")
    @classmethod
    def node(cls, class_cluster):
        # Enough for the compiled patterns of all searches, on any number of cores.
        return with_streams(start_with_admin(class_cluster, "--limits-memory", "64GiB"))

    @pytest.fixture(scope="class")
    @classmethod
    def ben(cls, node):
        return node.add_user("ben", "--read", "*").key

    def test_search_stops_when_its_http_client_leaves(self, node, begin, ben):
        for route in "counts", "records":
            assert_stops_after(node,
                               begin(path_of(f"/v1/streams/slow/{route}", query=SLOW), ben).close)

    def test_search_for_the_last_records_stops_when_its_client_leaves(self, node, begin, ben):
        assert_stops_after(node, begin(path_of("/v1/streams/slow/records", query=SLOW, last=5),
                                       ben).close)

    def test_slow_filter_of_the_last_records_holds_up_no_other_request(self, node, admin, begin,
                                                                       ben):
        # The node's search ends at the first record, and the handler filters all the others.
        digits = random.Random(2)
        node.logctl("streams", "create", "mixed", "--shards", "1")
        lines = "first\n" + "\n".join(digits.randbytes(1000).hex() for _ in range(400))
        assert node.call("/v1/streams/mixed/records", lines.encode(), key=admin).status == 200
        connection = begin(path_of("/v1/streams/mixed/records", query="first OR " + SLOW, last=5),
                           ben)
        wait_for_cpu(node, 0.5, "the filter to run")
        assert_searches(node, admin)
        assert select.select([connection], [], [], 0)[0] == []
        assert_stops_after(node, connection.close, "http_workers")

    def test_logql_stages_stop_when_their_client_leaves(self, node, admin, begin, ben):
        connection = begin(path_of("/loki/api/v1/query_range", query=SLOW_STAGES, limit=1000), ben)
        wait_for_cpu(node, 0.5, "the stages to run")
        assert_searches(node, admin)
        assert_stops_after(node, connection.close, "http_workers")

    def test_pipeline_stops_when_its_client_leaves(self, node, admin, begin, ben):
        for stages in (f"| where {SLOW} | stats count()", f"| where {SLOW}",
                       f"| sort msg | where {SLOW}"):
            connection = begin(path_of("/v1/streams/slow/records", query=stages), ben)
            wait_for_cpu(node, 0.5, "the stages to run")
            assert_searches(node, admin)
            assert_stops_after(node, connection.close, "http_workers")

    def test_quadratic_template_functions_stop_when_their_client_leaves(self, node, begin, ben):
        template = '{{trimAll (printf "%sx" (repeat 700000 "y")) (repeat 1000000 "x")}}'
        query = '{stream="slow"} | line_format `' + template + "`"
        connection = begin(path_of("/loki/api/v1/query_range", query=query), ben)
        wait_for_cpu(node, 0.5, "the template to run")
        assert_stops_after(node, connection.close, "http_workers")

    def test_line_with_very_many_members_is_parsed_quickly(self, node, ben):
        line = json.dumps({f"k{n:05}": n % 10 for n in range(50_000)}, separators=(",", ":"))
        node.logctl("append", "wide", "--create", stdin=f"{line} text\n")
        before = cpu(node)
        query = ('{stream="wide"} | json | drop k00001 | label_format k00003=k00002 '
                 '| keep k00001, k00002, k00003, k49999')
        reply = node.call(path_of("/loki/api/v1/query_range", query=query), key=ben)
        assert reply.json()["data"]["result"][0]["stream"] == {"k00003": "2", "k49999": "9"}
        assert cpu(node) - before < 3 * CPU_AFTER_CANCEL_MAX

    def test_record_with_too_many_nested_names_does_not_fail_the_query(self, node, ben):
        nested = json.dumps({"k" * 1000: {n: 0 for n in range(70_000)}}, separators=(",", ":"))
        for name, line, fields, stage in (("line", nested, {}, "| json"),
                                          ("field", "text", {"f": nested}, "")):
            node.logctl("append", name, "--create", "--json",
                        stdin=json.dumps({"msg": line, **fields}))
            query = f'{{stream="{name}"}} {stage}'
            reply = node.call(path_of("/loki/api/v1/query_range", query=query), key=ben)
            assert reply.status == 200, reply.body[:300]
            assert "4 MiB" in reply.json()["data"]["result"][0]["stream"]["__error_details__"]

    def test_stage_that_takes_minutes_for_one_line_stops_when_its_client_leaves(self, node, begin,
                                                                                ben):
        def repeated(text, count):
            return '{{repeat %d (repeat 1000 "%s")}}' % (count // 1000, text)
        for line, stage in (
                ('{{regexReplaceAll "a" (repeat 500 "a") (repeat 500 (repeat 1000 "$9"))}}', ""),
                ('{"a":[' + repeated("1,", 500_000) + "1]}", "| json " + ",".join(["b"] * 7000)),
                (repeated("a ", 500_000), "| logfmt " + ",".join(["b"] * 7000)),
                (repeated("a", 1_000_000), "|= " + " or ".join(['ip("::1")'] * 1000)),
                (repeated("1h", 500_000), '| pattern "<a>" | ' + " and ".join(["a>1s"] * 1500))):
            path = path_of("/loki/api/v1/query_range",
                           query=f'{{stream="app"}} | line_format `{line}` {stage}')
            before = cpu(node)
            client = begin(path, ben)
            wait_until(lambda: cpu(node) > before + 0.3, f"the stage to start: {line}")
            assert_stops_after(node, client.close, "http_workers")

    def test_series_that_are_rebuilt_repeatedly_need_a_search_slot(self, node, begin, ben):
        rare = [{f"r{n // 8}": n % 8} for n in range(8000)]
        common = [{f"c{digit}": n >> 2 * digit & 3 for digit in range(8)} for n in range(19_993)]
        node.logctl("streams", "create", "sets", "--shards", "1")
        node.logctl("append", "sets", "--json",
                    stdin="\n".join(json.dumps({"msg": "x", **each}) for each in rare + common))
        before = cpu(node)
        # With a stage, the lines are read from the newest one, so the rare labels arrive when
        # the sets are full.
        client = begin(path_of("/loki/api/v1/series", match='{stream="sets"} | drop other'), ben)
        wait_until(lambda: cpu(node) > before + 1, "the sets to fill")
        assert_stops_after(node, client.close)

    def test_quantiles_stop_when_their_client_leaves(self, node, begin, ben):
        numbers = random.Random(3)
        node.logctl("append", "numbers", "--create",
                    stdin="".join(f"n={numbers.getrandbits(30)}\n" for _ in range(30_000)))
        query = 'quantile_over_time(0.5, {stream="numbers"} | logfmt | unwrap n [1d]) by (stream)'
        now = int(time.time())
        connection = begin(path_of("/loki/api/v1/query_range", query=" + ".join([query] * 3),
                                   start=now + 1, end=now + 10_000, step=1), ben)
        wait_for_cpu(node, 1, "the quantiles to be computed")
        assert_stops_after(node, connection.close, "http_workers")

    def test_search_stops_when_its_connection_closes(self, node, cleanup):
        count = node.spawn_logctl("count", "slow", "--query", SLOW)
        cleanup.callback(count.kill)
        assert_stops_after(node, count.kill)

    def test_user_gets_half_of_the_pool(self, node, admin, begin, ben):
        size = resource_pool(node, "searches")["capacity"]
        greedy = [begin(path_of("/v1/streams/slow/counts", query=SLOW), ben)
                  for _ in range(size // 2 + 2)]
        pool = wait_until(lambda: (now := resource_pool(node, "searches"))["waiting"] >= 2 and now,
                          "searches to wait")
        assert (pool["used"], pool["largest"][0]["account"]) == (size // 2, "ben")
        # Saving a search compiles its query.
        refusal(node, "ben", "searches", "add", "greeting", "app", "hello")
        assert_searches(node, admin)
        assert b"hello" in node.call("/v1/streams/app/records", key=ben).body
        for connection in greedy:
            connection.close()
        wait_until(lambda: resource_pool(node, "searches")["used"] == 0, "the searches to stop")
        assert node.call("/v1/searches/ben/greeting", {"streams": ["app"]}, key=ben,
                         method="PUT").status == 200

    def test_logql_stages_get_half_of_the_pool(self, node, admin, begin, ben):
        size = resource_pool(node, "searches")["capacity"]
        path = path_of("/loki/api/v1/query_range", query=SLOW_STAGES, limit=1000)
        greedy = [begin(path, ben) for _ in range(size // 2 + 2)]
        wait_for_cpu(node, 1, "the stages to run")
        wait_until(lambda: (now := resource_pool(node, "searches"))["waiting"] > 0
                   and now["used"] == size // 2, "handlers to wait")
        assert_searches(node, admin)
        for connection in greedy:
            connection.close()
        wait_until(lambda: resource_pool(node, "http_workers")["used"] == 0, "the handlers to stop")

    def test_chart_that_takes_more_than_5_s_is_not_complete(self, node, ben):
        def is_complete(query, by):
            reply = node.call(path_of("/v1/streams/slow/counts", query=query, by=by, step="1d"),
                              key=ben)
            assert reply.status == 200, reply.body
            return reply.json()["complete"]
        groupings = ["level", "host"]
        for by in groupings:
            wait_until(lambda: is_complete("hello", by), "a complete chart of a cheap query")
        with concurrent.futures.ThreadPoolExecutor() as pool:
            assert list(pool.map(is_complete, [SLOW, SLOW], groupings)) == [False, False]
        wait_until(lambda: resource_pool(node, "searches")["used"] == 0, "the searches to stop")

    def test_expensive_pattern_is_refused_for_a_huge_record(self, node, ben):
        stage = '{stream="huge"} | line_format "{{__line__}}" '
        for path in (path_of("/v1/streams/huge/counts", query=f'~"{PATTERN}"'),
                     path_of("/v1/streams/huge/counts", query=f'-~"{PATTERN}$"'),
                     path_of("/loki/api/v1/query_range", query=stage + f'!~ "{PATTERN}"'),
                     path_of("/loki/api/v1/query_range",
                             query=stage + f'| regexp "(?P<x>{PATTERN})"')):
            reply = node.call(path, key=ben)
            assert reply.status == 400, path
            assert b"too expensive for a text of 5000" in reply.body
        cheap = node.call(path_of("/v1/streams/huge/counts", query='~"[0-9a-f]{32}"'), key=ben)
        assert cheap.body == b'{"records":1}\n'

    def test_search_cpu_holds_back_searches_but_not_reads(self, node, begin):
        key = node.add_user("cy", "--read", "*", "--search-cpu", "1%").key
        assert "search-cpu 1%" in node.logctl("users", "ls")
        connection = begin(path_of("/v1/streams/slow/counts", query=SLOW), key)
        wait_until(lambda: resource_pool(node, "searches")["used"] > 0, "the search to start")
        wait_for_cpu(node, 0.5, "the search to take CPU time")
        connection.close()
        wait_until(lambda: resource_pool(node, "searches")["used"] == 0, "the search to stop")
        assert "--search-cpu" in refusal(node, "cy", "count", "app", "--query", "hello")
        assert "--search-cpu" in refusal(node, "cy", "searches", "ls")
        assert b"hello" in node.call("/v1/streams/app/records", key=key).body
        node.logctl("users", "set", "cy", "--search-cpu", "unlimited")
        assert_searches(node, key)


class TestWithoutUsers:
    @pytest.fixture(scope="class")
    @classmethod
    def node(cls, class_cluster):
        return with_streams(class_cluster.start_node())

    def test_search_is_charged_to_the_address_of_the_http_client(self, node, begin):
        connection = begin(path_of("/v1/streams/slow/counts", query=SLOW), source="127.0.0.7")
        largest = wait_until(lambda: resource_pool(node, "searches").get("largest"),
                             "the search to start")
        assert largest[0]["account"] == "127.0.0.7"
        assert_stops_after(node, connection.close)


class TestAlertStages:
    @pytest.fixture(scope="class")
    @classmethod
    def node(cls, class_cluster):
        return with_streams(class_cluster.start_node("--limits-memory", "192MiB"))

    def test_labels_of_one_line_are_charged_to_the_rule(self, node):
        node.logctl("append", "app", stdin="x=" + "a" * 800_000)
        copies = ",".join(f'c{n}="x"' for n in range(400))
        node.logctl("alerts", "add", "wide", "--every", "1s", "--logql",
                    f'count_over_time({{stream="app"}} | logfmt {copies} [5m]) > 0')
        error = wait_until(lambda: node.call("/v1/alerts/wide").json()["status"]["error"],
                           "the rule to fail")
        assert "limits.memory" in error
        assert_peak_memory_below(node, 256)


class TestPushedStages:
    @pytest.fixture(scope="class")
    @classmethod
    def node(cls, class_cluster):
        return with_streams(class_cluster.start_node())

    def test_selector_stops_matching_names_when_its_client_leaves(self, node):
        def number(value):
            return field(1, 2 * value)[1:]

        def text(value):
            return number(len(value)) + value.encode()
        names = [random.Random(n).randbytes(1000).hex() for n in range(25)]
        selector = ",".join([f'stream=~".*{PATTERN}"'] * 40)
        # No steps, no grouping, and no derived labels.
        stages = (b"logql " + 3 * number(0) + text(f"rate({{{selector}}}[1m])")
                  + number(len(names)) + b"".join(map(text, names)))
        stream = int(node.logctl_json("streams", "describe", "slow")[0]["id"])
        client = NativeClient(node)
        client.send(2, field(15, field(1, stream) + field(13, field(10, stages) + field(11, 2))))
        assert_stops_after(node, client.socket.close)


class TestForwarding:
    @pytest.fixture(scope="class")
    @classmethod
    def node(cls, class_cluster):
        return with_streams(class_cluster.start_node())

    def test_cancel_request_stops_a_forwarded_search(self, node, cleanup):
        second = node.cluster.start_node()
        stream = int(node.logctl_json("streams", "describe", "slow")[0]["id"])
        search = field(5, node.endpoint) + field(15, field(1, stream) + field(10, SLOW))

        def forward():
            """The second node forwards only after it has learned the members and the stream."""
            client = NativeClient(second)
            cleanup.callback(client.socket.close)
            client.send(2, search)
            wait_until(lambda: resource_pool(node, "searches")["used"] > 0 or client.has_reply(),
                       "the search or its refusal")
            return not client.has_reply() and client
        client = wait_until(forward, "the search to start")
        assert_stops_after(node, lambda: client.send(3, field(52, field(1, 2))))
        replies = {reply[1]: reply for reply in (client.receive(), client.receive())}
        assert b"cancelled" in replies[2][2]
        assert 52 in replies[3]


class TestShortQueryTime:
    @pytest.fixture(scope="class")
    @classmethod
    def node(cls, class_cluster):
        return with_streams(class_cluster.start_node("--limits-query-timeout", "300ms"))

    def test_non_streaming_query_times_out_and_names_the_limit(self, node):
        for path in (path_of("/v1/streams/slow/counts", query=SLOW),
                     path_of("/v1/streams/slow/records", query=f"| where {SLOW} | stats count()"),
                     path_of("/loki/api/v1/query_range", query=SLOW_STAGES, limit=1000),
                     path_of("/loki/api/v1/query", query=f"count_over_time({SLOW_STAGES}[1h])")):
            reply = node.call(path)
            assert reply.status == 503, path
            assert b"limits.query_timeout (300ms)" in reply.body

    def test_live_tail_has_no_time_limit(self, node, begin):
        follower = begin("/v1/streams/app/records?follow&query=late").makefile("rb")
        assert b" 200 " in follower.readline()
        assert node.call(path_of("/v1/streams/slow/counts", query=SLOW)).status == 503
        node.logctl("append", "app", stdin="early\nlate\n")
        line = next(line for line in follower if line.startswith(b"{"))
        assert json.loads(line)["msg"] == "late"
        follower.close()
