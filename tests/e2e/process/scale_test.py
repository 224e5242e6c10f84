"""No request stalls a reactor or the alert evaluator of a node that is filled to its limits.

The test fills a node to its documented limits, and sends each request with its largest
input. It measures nothing itself: the node aborts if one turn uses too much CPU time
(net/rpc/stall_watch.h). Each case states its outcome, because a refused request would not reach the
work that might stall. Like audit_coverage_test.py, it fails until each request has a case, or a
reason in WITHOUT_CASE.

LIGNUM_STALL_ABORT_MS replaces the limit for one turn.
"""

import collections
import contextlib
import io
import itertools
import json
import os
import pathlib
import random
import re
import struct
import time
from unittest import mock

import pytest

from tests.e2e.security.requests import (ACTS_FOR, FAILURE, ISSUER, as_node, call_as, kafka_apis,
                                         native_requests)
from tests.harness import JSON, ROOT, wait_until
from tests.harness.kafka import SET, array, batch_of, connect, pairs
from tests.harness.kafka_wire import pack, text
from tests.harness.native import Native
from tests.harness.network import basic
from tests.harness.protobuf import decode, varint
from tests.harness.push import loki_json, otlp_json
from tests.harness.repository import http_routes

# Far above the 100 ms at which a node warns, because the preset `dev` does not optimize the front
# ends, and a slow machine must pass too. The test prints the node's warnings about shorter stalls.
STALL_ABORT_MS, SANITIZED_STALL_ABORT_MS = 2000, 5000

STREAMS, SHARDS, USERS, ROLES, RULES, RECEIVERS = 50_000, 1024, 10_000, 1000, 1000, 100
MEMBERS, OFFSETS, ERASED_RANGES = 1000, 12_000, 10_000
# A Kafka request has up to 200,000 array elements, and changes up to 1,000 topics.
ELEMENTS, CHANGES = 199_000, 1000
# DescribeConfigs refuses further topics once its response has 400,000 settings. A topic has 37.
DESCRIBED = 400_000 // 37 + 1
# Kafka's error codes.
OK, UNKNOWN_TOPIC, UNKNOWN_MEMBER, TOPIC_DENIED, TOPIC_EXISTS = 0, 3, 25, 29, 36
POLICY_VIOLATION, UNKNOWN_GROUP, NO_REASSIGNMENT, SUBSCRIBED, INVALID_REGEX = 44, 69, 85, 86, 128
INVALID_PARTITIONS, SECURITY_DISABLED = 37, 54
# A busy machine can miss a deadline inside the node, or fill a queue. These codes never count as an
# outcome: the test repeats the request, as a client would.
RETRIABLE_CODES = {6, 7, 15, 19}

# The layout of each API's response, in the version that its case uses, up to the last error code.
# E is an error code, a digit skips that many bytes, s is a string, b is a byte array, and []
# encloses the element of an array. S and {} are the compact forms of s and [].
RESPONSES = {
    0: "[s[4E88]]", 1: "4[s[4E88[88]b]]", 2: "[s[4E88]]", 3: "4[4s4s]s4[Es1[28[4][4]]]",
    8: "[s[4E]]",
    9: "[s[48sE]]E", 10: "E", 11: "E", 12: "E", 13: "4E[ssE]", 14: "E", 15: "[Essss[sssbb]]",
    16: "5E",
    19: "[sE]", 20: "[sE]", 21: "4[s[48E]]", 22: "4E", 30: "4[Es]", 31: "4[Es4]",
    32: "4[Es1s[ss3[ss1]]]", 33: "4[Es1s]",
    35: "4[Es[s[4881]]]", 37: "4[sEs]", 42: "4[sE]", 44: "4[Es1s]", 45: "5ES{S{4ES1}1}", 46: "5E",
    47: "E4[s[4E]]", 68: "5E", 69: "5{ESSS8S{SSS4SS{S}S{88S{4}1}1{88S{4}1}2}5}"}

# Native requests have the names of their fields, and Kafka's the numbers of their APIs.
WITHOUT_CASE = {
    "has a small input, and does not depend on what the node stores": [
        "hello", "ping", "cancel", "set_log_level", "finalize", "audit", "section.offer_us",
        "users.log_out", "alerts.TEST_RECEIVER", 17, 18, 29, 36, 60, "GET /", "GET /ui/*/*",
        "GET /livez", "GET /readyz", "GET /trafficz", "GET /es/**", "GET /v1/whoami",
        "POST /v1/logout", "GET /loki/api/v1/status/buildinfo", "GET /loki/api/v1/patterns",
        "GET /v1/openapi.yaml", "GET /v1/sso",
        *(f"POST /v1/sso/*/{step}" for step in ("start", "code", "device", "token"))],
    "needs a second node": ["join", "remove_node", "drain_node", "PUT /v1/nodes/*/drain",
                            "DELETE /v1/nodes/*/drain",
                            "cordon_node", "PUT /v1/nodes/*/cordon", "DELETE /v1/nodes/*/cordon"],
    "is sent by the node itself in the cases of 'shards'": ["section.load", "section.command"],
    # HTTP handlers have their own threads, so only the requests that they send reach a reactor.
    "sends the native request of the same purpose": [
        *(route for route in http_routes() if re.search(
            "/v1/(policies|searches|ingest_rules|markers|settings|streams/./undo)", route)),
        *(f"{method} /v1/streams/*" for method in ("GET", "PUT", "PATCH", "DELETE")),
        *(f"{method} /v1/{kind}" for kind in ("users", "roles", "alerts")
          for method in ("GET", "POST")),
        *(f"{method} /v1/{kind}/*" for kind in ("users", "roles", "alerts")
          for method in ("PATCH", "DELETE")),
        "POST /v1/users/*/keys", "DELETE /v1/users/*/keys/*", "GET /v1/alerts/*",
        "GET /v1/alerts/*/history",
        "POST /v1/alerts/-/backtest", "GET /v1/receivers", "POST /v1/producers", "GET /v1/streams",
        "GET /v1/consumers", "GET /v1/consumers/*", "DELETE /v1/consumers/*",
        "POST /v1/consumers/*/commit",
        "POST /v1/consumers/*/seek", "PUT /v1/alerts/-/restriction",
        "PUT /v1/receivers/*/restriction"],
    "appends like the routes that have a case": ["POST /otlp/v1/logs", "POST /api/prom/push",
                                                 "PUT /es/**"],
    "reads like the routes that have a case": [
        "GET /v1/streams/*/hint", "GET /loki/api/v1/tail", "GET /loki/api/v1/label",
        "POST /loki/api/v1/query_range",
        *(f"{method} /loki/api/v1/{path}" for method in ("GET", "POST") for path in (
            "query", "labels", "label/*/values", "series", "index/stats", "index/volume",
            "index/volume_range",
            "detected_labels", "detected_fields", "detected_field/*/values"))],
}


def numbers_in(file, block):
    source = (ROOT / file).read_text().partition(block)[2].partition("}")[0]
    return {name: int(number) for name, number in re.findall(r"(\w+) = (\d+)[;,]", source)}


FIELDS = numbers_in("net/proto/client.proto", "oneof body")
ACTIONS = numbers_in("net/proto/alerts.proto", "enum Action")
VARIANTS = {"users": numbers_in("net/proto/access.proto", "oneof change"),
            "shards": numbers_in("net/proto/moves.proto", "oneof what"),
            "consumers": numbers_in("net/proto/consumers.proto", "oneof what")}
RETRIABLE = [numbers_in("raft/base/error.h", "enum class Errc")[name]
             for name in ("kOverloaded", "kUnavailable", "kUnknownOutcome")]

# Patterns are slowest on long names. The cases need room for a few more streams.
LONG_NAMES = (["s-" + "".join(random.Random(n).choices("ab", k=247)) for n in range(3000)]
              + [f"s-{n:03}" + "a" * 244 for n in range(100)])
NAMES = [f"s-{n:05}" for n in range(STREAMS - len(LONG_NAMES) - 10)]
SLOW_REGEX = "|".join(f"s-{('.', '[ab]')[n % 2]}*{'ab'[n % 2]}[ab]{{{230 - n}}}x{n}"
                      for n in range(8))
SLOW_GLOBS = [f"*{'a' * 100}{n}" for n in range(35)]
QUERY = " OR ".join(f"{'w' * 200}{n}" for n in range(64))
# Almost 4 KiB, of which only the last rules match.
PERMISSIONS = ([{1: "read", 2: f"n{n}*"} for n in range(300)]
               + [{1: permission, 2: "s-*"} for permission in ("read", "write", "manage", "group")])


def is_sanitized(programs):
    return re.search(rb"__[at]san_init", (programs / "logd").read_bytes())


def blob(data):
    return pack("i", len(data)) + data


def compact_text(value):
    return b"\0" if value is None else varint(len(value) + 1) + value.encode()


def compact_array(items):
    items = list(items)
    return varint(len(items) + 1) + b"".join(items)


def first_partitions(names, rest=b""):
    """Names partition 0 of each topic, followed by the other fields of a partition."""
    return array(text(name) + pack("ii", 1, 0) + rest for name in names)


def error_codes(api, reply):
    """Returns all error codes in a Kafka response, in order."""
    codes, read = [], io.BytesIO(reply.getvalue()).read
    length_bytes = {"s": 2, "b": 4, "[": 4}

    def parse(layout):
        return [(kind, parse(layout) if kind in "[{" else None)
                for kind in itertools.takewhile(lambda kind: kind not in "]}", layout)]

    def read_varint():
        byte, = read(1)
        return byte & 127 | read_varint() << 7 if byte > 127 else byte

    def visit(fields):
        for kind, element in fields:
            if kind == "E":
                codes.extend(struct.unpack(">h", read(2)))
            elif kind.isdigit():
                read(int(kind))
            else:
                length = read_varint() - 1 if kind in "S{" else int.from_bytes(
                    read(length_bytes[kind]), signed=True)
                if element:
                    for _ in range(length):
                        visit(element)
                elif length > 0:
                    read(length)

    visit(parse(iter(RESPONSES[api])))
    return codes


class Requests:
    """Fills a node, and keeps track of the requests that it has sent."""

    def __init__(self, node):
        self.node = node
        self.covered = set()
        self.ada = self.node.add_user("ada", "--admin")
        self.eve = self.node.add_user("eve", "--read", "s-*")
        self.admin, self.user = Native(self.node, self.ada), Native(self.node, self.eve)
        self.broker = connect(self.node, self.eve, timeout=300)

    @contextlib.contextmanager
    def case(self, request):
        self.covered.add(request)
        try:
            yield
        except Exception as error:
            error.add_note(f"in the case of request {request}")
            raise

    def native(self, request, *bodies, via=None, common=None, payloads=None, envelope=None):
        """Sends a request for each body, 200 at a time. All must succeed. Returns the replies."""
        name, _, variant = request.partition(".")
        if name in VARIANTS:
            bodies = [{**(common or {}), VARIANTS[name][variant]: body} for body in bodies]
        connection, replies = via or self.user, [None] * len(bodies)
        window = 32 if name in ("alerts", "documents") else 200
        failures = []

        def send_unanswered(indexes):
            indexes = [n for n in indexes if replies[n] is None]
            for n in indexes:
                connection.send({1: n + 1, 2: 300_000, FIELDS[name]: bodies[n], **(envelope or {})},
                                payloads[n] if payloads else b"")
            failures.clear()
            for response in [decode(connection.receive()[0]) for _ in indexes]:
                if FAILURE in response:
                    failures.append(decode(response[FAILURE]))
                    assert failures[-1][1] in RETRIABLE, failures[-1]
                else:
                    replies[response[1] - 1] = decode(response[FIELDS[name]])
            return not failures

        with self.case(request):
            for first in range(0, len(bodies), window):
                wait_until(lambda: send_unanswered(range(len(bodies))[first:first + window]),
                           lambda: failures[0])
        return replies

    def alerts(self, action, *documents):
        """Each of `documents` is a pair: the name of a rule or receiver, and its JSON."""
        self.native(f"alerts.{action}", *({1: ACTIONS[action], 3: name, 4: json.dumps(document)}
                                          for name, document in documents), via=self.admin)

    def kafka(self, api, version, body, *outcomes):
        """The response must match one of `outcomes`, which are counts of its error codes."""
        def ask():
            nonlocal reply, codes
            reply = self.broker.ask(api, version, body)
            codes = collections.Counter(error_codes(api, reply))
            return RETRIABLE_CODES.isdisjoint(codes)

        reply = codes = None
        with self.case(api):
            wait_until(ask, lambda: codes, seconds=300)
            assert codes in outcomes
        return reply

    def change_topics(self, api, encode_topic, trailer, if_repeated=OK):
        """Changes CHANGES topics in one request. Each change must succeed.

        A change that timed out may have taken effect, so its repetition may return `if_repeated`.
        """
        names, accepted = NAMES[-CHANGES:], {OK}

        def ask():
            codes = error_codes(api,
                                self.broker.ask(api, 0, array(map(encode_topic, names)) + trailer))
            assert set(codes) - RETRIABLE_CODES <= accepted
            names[:] = [name for name, code in zip(names, codes, strict=True)
                        if code in RETRIABLE_CODES]
            accepted.add(if_repeated)
            return not names

        with self.case(api):
            wait_until(ask, lambda: f"{len(names)} topics remain", seconds=300)

    def route(self, route, name="", body=None, user=None, status=200, expect="", **query):
        """The body of the response must match the regular expression `expect`."""
        method, path = re.sub(r"\*+", name, route).split()
        with self.case(route):
            reply = self.node.call(path, body, basic(*(user or self.eve)[:2]) | JSON, method=method,
                                   query=query, timeout=300)
            assert reply.status == status, reply.text[:500]
            assert re.search(expect, reply.text), reply.text[:500]

    def fill_streams(self):
        self.native("users.set", {1: "eve", 2: PERMISSIONS, 7: 100_000}, via=self.admin)
        self.native("consumers.find", {1: 1})
        created = self.native("create_stream", {1: "s-wide", 2: SHARDS},
                              *({1: name, 2: 1} for name in NAMES + LONG_NAMES))
        self.wide, *self.ids = (decode(reply[1])[1] for reply in created)

    def fill_users(self):
        self.native("users.add_provider",
                    *({1: f"p{n}", 2: f"{ISSUER}/{n}", 3: "logs"} for n in range(16)),
                    via=self.admin)
        self.native("users.add_role", {1: "all", 2: PERMISSIONS[-4:], 75: "p0:sub=*"},
                    via=self.admin)
        # Each new role is compared with all users, so most roles are added first to save time.
        roles = [{1: f"r{n}", 2: PERMISSIONS[-4:], 75: f"p0:team={n}"} for n in range(ROLES - 1)]
        self.native("users.add_role", *roles[:-20], via=self.admin)
        self.native("users.log_in", *({1: "p0", 2: f"{ISSUER}/0", 3: f"u{n}", 4: f"u{n}",
                                       5: {1: "sub", 2: f"u{n}"}, 6: 1}
                                      for n in range(USERS - ROLES - 3)),
                    via=as_node(self.node), envelope={ACTS_FOR: "__node"})
        self.native("users.add_role", *roles[-20:], via=self.admin)
        self.native("users.add", {1: "last", 2: PERMISSIONS}, via=self.admin)

    def use_records(self):
        self.native("init_producer", {})
        self.native("append", {1: self.wide}, payloads=[batch_of(b"v" * 1_040_000, [None] * 8)])
        # The limit of a group is 25 requests with the largest number of ranges.
        self.native("append", *[{1: self.ids[0]}] * 25,
                    payloads=[batch_of(b"", [None] * 2 * ERASED_RANGES)] * 25)
        self.native("erase", *({1: self.ids[0],
                                3: varint(2 * ERASED_RANGES * n) + b"\1" * (2 * ERASED_RANGES - 1)}
                               for n in range(25)), via=self.admin)
        self.native("read", {1: self.ids[0], 4: 4 << 20}, {1: self.wide, 4: 4 << 20, 10: QUERY})
        self.native("offsets", {1: self.ids[0], 3: 1, 6: 1, 7: 1})
        shards = [{1: stream} for stream in self.ids[:SHARDS]]
        bounds, reads = self.native("bulk", {1: 1, 2: shards, 3: {3: 1, 6: 1}},
                                    {1: 1, 2: shards, 4: {4: 4 << 20, 10: QUERY}, 5: 8 << 20})
        # A bulk request also succeeds if the node declines its shards.
        with self.case("bulk"):
            assert 1 in decode(bounds[1])
            assert 2 in decode(reads[1])
        self.native("watch", {1: 1, 2: 1, 3: [bound for n in range(256)
                                              for bound in (200 * n + 1, 200 * n + 200)]})
        self.native("read_group", {1: 0, 2: {}}, {1: 1, 2: {}},
                    {1: 1, 3: {2: int(time.time() * 1e6)}}, via=self.admin)
        self.native("trim", {1: self.ids[0], 3: 50 * ERASED_RANGES})

    def use_kafka_records(self):
        self.kafka(22, 0, pack("hi", -1, 60_000), {OK: 1})
        self.kafka(0, 3, pack("hhi", -1, -1, 300_000) + first_partitions(NAMES, blob(batch_of())),
                   {OK: len(NAMES)})
        # The response is small, because reading every partition would take the read pool 35 s.
        self.kafka(1, 4, pack("iiiib", -1, 0, 0, 16 << 10, 0)
                   + first_partitions(NAMES[1:], pack("qi", 0, 1 << 20)),
                   {OK: len(NAMES) - 1})
        self.kafka(2, 1, pack("i", -1) + first_partitions(NAMES, pack("q", -1)), {OK: len(NAMES)})
        self.kafka(21, 0, first_partitions(NAMES[-CHANGES:], pack("q", 1)) + pack("i", 300_000),
                   {OK: CHANGES})

    def use_kafka_topics(self):
        self.kafka(3, 4, pack("ib", -1, 0), {OK: 1 + len(self.ids)})
        self.kafka(3, 4, array(
            map(text, NAMES + [f"denied-{n}" for n in range(ELEMENTS - STREAMS)])) + b"\0",
                   {OK: len(NAMES), TOPIC_DENIED: ELEMENTS - STREAMS})
        self.kafka(32, 1, array(b"\2" + text(name) + pack("i", -1) for name in NAMES) + b"\1",
                   {OK: DESCRIBED, POLICY_VIOLATION: len(NAMES) - DESCRIBED})
        self.kafka(32, 1, array([b"\2" + text("s-wide") + array([text("retention.ms")] * ELEMENTS)])
                   + b"\1", {OK: 1})
        for api in 30, 31:
            self.kafka(api, 0, array([bytes(9)] * ELEMENTS), {SECURITY_DISABLED: ELEMENTS})
        self.kafka(35, 1, pack("i", -1), {OK: 1})
        self.kafka(45, 0, b"\0" + pack("i", 1000) + compact_array(
            compact_text(name) + compact_array([pack("i", 0) + b"\0\0"]) + b"\0" for name in NAMES)
                   + b"\0",
                   {OK: 1, NO_REASSIGNMENT: len(NAMES)})
        self.kafka(46, 0, b"\0" + pack("i", 1000) + b"\0\0", {OK: 1})
        timeout = pack("i", 300_000)
        self.change_topics(33, lambda name: b"\2" + text(name)
                           + pairs({"retention.ms": "86400000"}), b"\0")
        changes = array([text("retention.bytes") + pack("b", SET) + text("1000000000")])
        self.change_topics(44, lambda name: b"\2" + text(name) + changes, b"\0")
        self.change_topics(37, lambda name: text(name) + pack("ii", 2, -1), timeout + b"\0",
                           INVALID_PARTITIONS)
        self.change_topics(20, text, timeout, UNKNOWN_TOPIC)
        self.native("undo_stream", {1: NAMES[-1]})
        self.native("delete_stream", {1: NAMES[-1]})
        # Deleted streams count toward the limit.
        deleted = self.node.logctl_json("streams", "ls", "--deleted")
        self.native("delete_stream", *({1: each["name"], 3: 1} for each in deleted), via=self.admin)
        self.change_topics(19, lambda name: text(name) + pack("ihii", 1, 1, 0, 0), timeout,
                           TOPIC_EXISTS)

    def use_classic_groups(self):
        group = text("s-classic")
        self.kafka(10, 0, group, {OK: 1})
        subscription = pack("h", 0) + array(map(text, NAMES)) + pack("i", -1)
        joined = self.kafka(11, 0, group + pack("i", 600_000) + text("") + text("consumer")
                            + array([text("range") + blob(subscription)]), {OK: 1})
        (_, generation), _, member = joined.take("hi"), joined.text(), text(joined.text())
        identity = group + pack("i", generation) + member
        assignment = pack("h", 0) + first_partitions(NAMES) + pack("i", -1)
        self.kafka(14, 0, identity + array([member + blob(assignment)] * 10), {OK: 1})
        self.kafka(12, 0, identity, {OK: 1})
        self.kafka(8, 2, identity + pack("q", -1)
                   + first_partitions(NAMES[:OFFSETS], pack("q", 0) + text("")), {OK: OFFSETS})
        self.kafka(9, 2, group + first_partitions(NAMES), {OK: 1 + len(NAMES)})
        self.native("consumers.list", {}, common={1: "s-classic"})
        self.kafka(47, 0, group + first_partitions(NAMES), {OK: 1, SUBSCRIBED: len(NAMES)})
        groups = array([group] + [text(f"s-{n}") for n in range(ELEMENTS)])
        self.kafka(15, 0, groups, {OK: 1 + ELEMENTS})
        self.kafka(16, 4, b"\0" + compact_array([compact_text("Stable")] * ELEMENTS) + b"\0",
                   {OK: 1})
        self.kafka(13, 3, group + array([member + pack("h", -1)] * MEMBERS),
                   {OK: 2, UNKNOWN_MEMBER: MEMBERS - 1})
        # Only now that no member subscribes to the topics are offsets deleted. One stays, and so
        # does the group.
        self.kafka(47, 0, group + first_partitions(NAMES[1:]), {OK: len(NAMES)})
        self.kafka(42, 0, groups, {OK: 1, UNKNOWN_GROUP: ELEMENTS})

    def use_incremental_groups(self):
        def join(group, member, names=(), pattern=None, codes=(OK,)):
            self.kafka(68, 1, b"\0" + compact_text(group) + compact_text(member) + pack("ihi", 0, 0,
                                                                                        300_000)
                       + compact_array(map(compact_text, names)) + compact_text(pattern)
                       + b"\0\1\0",
                       *({code: 1} for code in codes))

        # Whether this pattern is refused as too slow depends on the machine.
        join("s-pattern", "m", pattern=SLOW_REGEX, codes=(OK, INVALID_REGEX))
        for n in range(2):
            join("s-topics", f"m{n}", NAMES[5000 * n:][:10_000])
        # Each join assigns all shards again, so the full number of members would take a minute.
        for n in range(MEMBERS // 10):
            join("s-members", f"m{n}", ["s-wide", NAMES[n]])
        groups = ["s-topics", "s-members", *(f"s-{n}" for n in range(ELEMENTS))]
        self.kafka(69, 0, b"\0" + compact_array(map(compact_text, groups)) + b"\0\0",
                   {OK: 2, UNKNOWN_GROUP: ELEMENTS})

    def use_offsets(self):
        offsets = {1: [{1: stream, 3: 1} for stream in self.ids[1:OFFSETS]]}
        self.native("consumers.set_offsets", offsets, common={1: "s-reader"})
        self.native("consumers.commit", offsets, common={1: "s-reader"})
        self.native("consumers.list", *({1: shard} for shard in range(16)))
        self.native("consumers.forget", {}, common={1: "s-reader"})

    def use_http(self):
        lines = [(name, time.time_ns(), "line") for name in NAMES[:CHANGES]]
        self.route("POST /v1/streams/*/records", "s-wide", '{"msg":"line"}\n' * 10_000)
        self.route("POST /loki/api/v1/push", body=loki_json(lines), status=204)
        # These two protocols report rejected records with the status 200.
        self.route("POST /v1/logs", body=otlp_json(lines), expect="^{}$")
        self.route("POST /es/**", "_bulk",
                   "".join(f'{{"index":{{"_index":"{name}"}}}}\n{{}}\n' for name, _, _ in lines),
                   expect='"errors":false')
        self.route("GET /v1/streams/*/records", "s-wide", query=QUERY)
        self.route("GET /v1/streams/*/counts", "s-*")
        self.route("GET /loki/api/v1/query_range", query='{stream="s-wide"} |= "line"',
                   expect='"values"')
        for route in "GET /v1/cluster", "GET /metrics", "GET /metrics/logs":
            self.route(route, user=self.ada)

    def use_metadata(self):
        for request in "routing", "cluster", "stat", "list_streams":
            self.native(request, {})
        self.native("resolve", {}, {1: ["s-wide"] * 256})
        self.native("describe_stream", {1: "s-wide"})
        self.native("change_stream", {1: NAMES[1], 110: SHARDS})
        self.native("add_groups", {1: 8}, via=self.admin)
        self.native("shards.load", {}, {1: "s-wide"}, via=self.admin)
        self.native("shards.balance", {}, via=self.admin)
        self.native("delete_stream", {1: NAMES[1]})
        with self.case("shards.move"):
            self.node.logctl("shards", "move", "s-wide/0", "--to", "2")

    def use_alerts(self):
        hook = {"kind": "webhook", "url": ISSUER}
        self.alerts("ADD_RECEIVER", *((f"h{n}", hook) for n in range(RECEIVERS)))
        rule = {"streams": [NAMES[2]], "every": "1h", "window": "1h",
                "notify": [f"h{n}" for n in range(8)], "above": 100}
        self.alerts("CREATE", ("slow", {"name": "slow", "streams": SLOW_GLOBS + [NAMES[2]],
                                        "every": "1s", "window": "1s"}))
        with self.case("alerts.GET"):
            wait_until(lambda: call_as(self.node, self.ada,
                                       "/v1/alerts/slow").json()["status"]["last_evaluation"],
                       seconds=600)
        self.alerts("REMOVE", ("slow", {}))
        self.alerts("CREATE", *((f"a{n}", {"name": f"a{n}", **rule}) for n in range(RULES)))
        self.alerts("CHANGE", ("a0", {"above": 0}))
        self.native("alerts.ERASE", {1: ACTIONS["ERASE"], 12: {1: "hunter2"}}, via=self.admin)
        for action in "CHECK_ONLY", "REPLACE", "BACKTEST", "HISTORY", "LIST", "LIST_RECEIVERS":
            self.alerts(action, ("a1", {"name": "a1", **rule}))
        for action in "RESTRICT_RECEIVER", "RESTRICT_OWNERS":
            self.alerts(action, ("h0", {"allow": ["ada"] * 2000}), ("h0", {"allow": None}))
        for action in "CHECK_RECEIVER", "SET_RECEIVER", "REMOVE_RECEIVER":
            self.alerts(action, ("h99", hook))

    def use_documents(self):
        actions = numbers_in("net/proto/documents.proto", "enum Action")
        kinds = numbers_in("net/proto/documents.proto", "enum Kind")

        def send(action, kind, documents):
            self.native(f"documents.{action}",
                        *({1: actions[action], 2: kinds[kind], 3: name, 4: json.dumps(body)}
                          for name, body in documents), via=self.admin)

        search = {"streams": NAMES[:2], "query": "w" * 3900}
        send("CREATE", "POLICY", [(f"p{n}*", {"shard_count": 1}) for n in range(100)])
        send("CREATE", "SEARCH", [(f"ada/{n}", search) for n in range(2000)])
        send("CREATE", "INGEST_RULE",
             [(f"r{n}", {"streams": [f"{n}-{k}*" for k in range(64)], "query": "x", "drop": True})
              for n in range(100)])
        for action in "LIST", "GET", "CHECK_ONLY", "REPLACE", "REMOVE":
            send(action, "SEARCH", [("ada/0", search)])

    def use_users(self):
        for variant, body in [("add_key", "last"), ("remove_key", {1: "last", 2: 1}),
                              ("remove", "last"),
                              ("set_role", {1: "all", 2: PERMISSIONS[-10:], 75: "p0:sub=*"}),
                              ("set_provider", {1: "p0", 8: "label"}), ("remove_role", "all"),
                              ("remove_provider", "p0")]:
            self.native(f"users.{variant}", body, via=self.admin)


def test_no_request_stalls_a_full_node(cluster):
    default = SANITIZED_STALL_ABORT_MS if is_sanitized(cluster.programs) else STALL_ABORT_MS
    limit = {"LIGNUM_STALL_ABORT_MS": os.environ.get("LIGNUM_STALL_ABORT_MS", default)}
    node = cluster.start_node("--groups", "1", "--limits-memory", "2GiB", "--audit-mode", "off",
                              env=limit)
    requests = Requests(node)
    requests.fill_streams()
    requests.fill_users()
    requests.use_records()
    requests.use_kafka_records()
    requests.use_classic_groups()
    requests.use_incremental_groups()
    requests.use_offsets()
    requests.use_http()
    requests.use_kafka_topics()
    requests.use_metadata()
    requests.use_alerts()
    requests.use_documents()
    requests.use_users()

    exempt = {request for requests in WITHOUT_CASE.values() for request in requests}
    served = native_requests() | http_routes() | kafka_apis(requests.broker)
    assert served == exempt | requests.covered, \
        "each request needs a case in this test, or an entry in WITHOUT_CASE"
    print(*re.findall(r".* stalled: .*", node.log()), sep="\n")


def test_waiting_bulk_reads_hold_no_footers(cluster):
    if is_sanitized(cluster.programs):
        pytest.skip("a sanitizer distorts the memory usage")
    # The disk limit keeps the segments small, so that there are more footers than the cache holds.
    node = cluster.start_node("--groups", "1", "--limits-disk", "128MiB",
                              "--compress-segments=false", "--search-index=false")
    connection = Native(node, node.add_user("ada", "--admin"))
    node.logctl("streams", "create", "app")
    stream, group = connection.stream("app")

    def ask_all(name, bodies, payload=b"", rounds=1):
        """Returns the number of requests that succeeded."""
        # One write, so that the requests run at the same time.
        with mock.patch.object(connection, "file", io.BytesIO()) as frames:
            for n, body in enumerate(bodies):
                connection.send({1: n + 1, 2: 60_000, FIELDS[name]: body}, payload)
        succeeded = 0
        for _ in range(rounds):
            connection.file.write(frames.getvalue())
            succeeded += sum(FIELDS[name] in decode(connection.receive()[0]) for _ in bodies)
        return succeeded

    def peak_mib():
        status = pathlib.Path(f"/proc/{node.process.pid}/status").read_text()
        return int(re.search(r"VmHWM:\s+(\d+)", status)[1]) >> 10

    batches = ask_all("append", [{1: stream}] * 250, batch_of(b"v" * 900), rounds=240)
    assert batches > 50_000
    before, offsets = peak_mib(), random.Random(0)
    reads = [{1: group, 2: [{1: stream, 3: offsets.randrange(batches)} for _ in range(30)],
              4: {4: 1}, 5: 1}
             for _ in range(200)]
    assert ask_all("bulk", reads) == len(reads)
    assert peak_mib() - before < 100
