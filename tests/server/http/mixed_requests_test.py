"""Allowed and forbidden operations in one request, in every protocol and format.

Each test checks what an administrator sees afterwards. The user has permissions on the streams
"mine-*"; the forbidden stream comes first, last and between the allowed ones.
"""

import itertools
import json
import re
import socket
import struct
import time

import pytest

from tests.harness import JSON, wait_until
from tests.harness.certificates import unverified_tls
from tests.harness.kafka import array, batch_of, connect
from tests.harness.kafka_wire import pack, text
from tests.harness.protobuf import decode, field
from tests.harness.push import PUSH_FORMATS
from tests.server.http.nodes import native_frame, start_with_admin

NOW = time.time_ns() | 1
# "m" is an allowed stream, "f" a forbidden one.
ORDERS = ["fmm", "mfm", "mmf", "ffm"]
TOPIC_AUTHORIZATION_FAILED, GROUP_AUTHORIZATION_FAILED = 29, 30
PERMISSION_DENIED = 23
numbers = itertools.count()


def is_mine(stream):
    return stream.startswith("mine-")


def blob(reply):
    return reply.read(max(reply.take("i")[0], 0))


def by_topic(reply, read):
    return {reply.text(): read() for _ in range(reply.take("i")[0])}


def new_streams(node, order, create=False):
    """Returns new names, and a pattern for all of them. A created one has one record: its name."""
    tag = f"t{next(numbers)}"
    names = [f"{'mine' if kind == 'm' else 'foreign'}-{tag}-{i}" for i, kind in enumerate(order)]
    for name in names if create else []:
        assert node.call(f"/v1/streams/{name}/records", name,
                         key=node.cluster.admin.key).status == 200
    return names, f"*-{tag}-*"


def existing(node, names):
    """The descriptions of those that exist, by name."""
    streams = node.call("/v1/streams", key=node.cluster.admin.key).json()["streams"]
    return {stream["name"]: stream for stream in streams if stream["name"] in names}


def assert_stored(node, pattern, names, created):
    """Exactly the allowed streams have got the record "for NAME"."""
    expected = [(name, f"for {name}") for name in names if is_mine(name)]
    expected += [(name, name) for name in names if created]
    assert sorted((record["stream"], record["msg"]) for record in node.records(pattern)) == \
        sorted(expected)
    assert sorted(existing(node, names)) == sorted({name for name, _ in expected})


@pytest.fixture(scope="class")
def node(class_cluster):
    return start_with_admin(class_cluster, "--streams-shards", "1")


class TestHttp:
    @pytest.fixture(scope="class")
    @classmethod
    def key(cls, node):
        return node.add_user("agent", "--write", "mine-*", "--read", "*").key

    def test_push_stores_the_allowed_streams_and_names_the_others(self, node, key):
        counter = 'http_rejected_records_total{reason="forbidden"}'
        # Records with and without a time take different paths in the node.
        cases = itertools.product(PUSH_FORMATS.items(), zip(ORDERS, itertools.cycle([True, False])),
                                  [NOW, 0])
        for (name, (path, headers, encode)), (order, created), ns in cases:
            print(name, order, ns)
            streams, pattern = new_streams(node, order, created)
            before = node.metric(counter)
            reply = node.call(path, encode([(each, ns, f"for {each}") for each in streams]),
                              headers, key=key)
            assert_stored(node, pattern, streams, created)
            for stream in streams:
                assert (stream.encode() in reply.body) == (not is_mine(stream)), reply.body
            assert node.metric(counter) - before == order.count("f")
            if name.startswith("loki"):
                assert (reply.status, reply.json()["appended_records"]) == (400, order.count("m"))
                continue
            rejected = (reply.json()["partialSuccess"]["rejectedLogRecords"] if headers == JSON
                        else decode(decode(reply.body)[1])[1])
            assert (reply.status, int(rejected)) == (200, order.count("f"))
        assert re.search(r"user=agent .*outcome=refused .*foreign-", node.log())

    def test_push_without_an_allowed_stream_is_forbidden(self, node, key):
        for name, (path, headers, encode) in PUSH_FORMATS.items():
            streams, _ = new_streams(node, "fm")
            lines = [(each, NOW, "line") for each in streams]
            assert node.call(path, encode(lines[:1]), headers, key=key).status == 403, name
            redirected = headers | {"X-Lignum-Stream": streams[0]}
            assert node.call(path, encode(lines[1:]), redirected, key=key).status == 403, name
            assert existing(node, streams) == {}

    def test_native_body_cannot_choose_another_stream(self, node, key):
        (mine, foreign), pattern = new_streams(node, "mf", create=True)
        for names in f"{mine},{foreign}", f"{foreign},{mine}", f"{mine}%2F..%2F{foreign}", pattern:
            reply = node.call(f"/v1/streams/{names}/records", b"line", key=key)
            assert reply.status in (400, 403), names
        body = json.dumps({"stream": foreign, "msg": f"for {mine}"})
        reply = node.call(f"/v1/streams/{mine}/records", body, JSON | {"X-Lignum-Stream": foreign},
                          key=key)
        assert reply.status == 200
        assert_stored(node, pattern, [mine, foreign], created=True)

    def test_native_read_with_a_forbidden_stream_returns_nothing(self, node):
        key = node.add_user("reader", "--read", "mine-*", "--write", "*").key
        for order in ORDERS:
            streams, pattern = new_streams(node, order, create=True)
            for what in "records", "counts", "hint?query=a%3Db":
                assert node.call(f"/v1/streams/{','.join(streams)}/{what}", key=key).status == \
                    403, what
            lines = node.call(f"/v1/streams/{pattern}/records", key=key).body.splitlines()
            assert sorted(json.loads(line)["msg"] for line in lines) == \
                sorted(filter(is_mine, streams))


def user_with(node, right, *more):
    """Returns a user with `right` on the allowed streams, and the others on all."""
    name = f"user{next(numbers)}"
    others = [word for other in {"read", "write", "manage"} - {right}
              for word in (f"--{other}", "*")]
    return node.add_user(name, f"--{right}", "mine-*", *others, *more)


def native(node, user, requests):
    """Sends (body, payload) pairs in one write, and returns their error codes; 0: none."""
    def receive():
        header, payload = struct.unpack("<II", replies.read(20)[8:16])
        response = decode(replies.read(header + payload)[:header])
        return response[1], decode(response.get(2, b"")).get(1, 0)
    opened = socket.create_connection((node.host, node.port), timeout=60)
    connection = unverified_tls().wrap_socket(opened, server_hostname="lignum")
    login = field(4, field(1, user.name) + field(2, user.key))
    with connection, connection.makefile("rb") as replies:
        connection.sendall(native_frame(1, field(10, field(1, 1) + login)))
        assert receive() == (1, 0)
        connection.sendall(b"".join(native_frame(i + 2, *request)
                                    for i, request in enumerate(requests)))
        return [code for _, code in sorted(receive() for _ in requests)]


def assert_codes(codes, streams):
    assert codes == {name: 0 if is_mine(name) else TOPIC_AUTHORIZATION_FAILED for name in streams}


class TestBinary:
    """The native protocol and Kafka's, which share a port."""

    def test_native_appends_in_one_pipeline(self, node):
        user = user_with(node, "write")
        for order in ORDERS:
            streams, pattern = new_streams(node, order, create=True)
            ids = {name: int(stream["id"]) for name, stream in existing(node, streams).items()}
            # Only a node may act for another user.
            appends = [(field(3, "ada") + field(14, field(1, ids[name])),
                        batch_of(f"for {name}".encode(), [None])) for name in streams]
            codes = native(node, user, appends)
            assert_stored(node, pattern, streams, created=True)
            assert codes == [0 if is_mine(name) else PERMISSION_DENIED for name in streams]

    def test_native_deletions_in_one_pipeline(self, node):
        user = user_with(node, "manage")
        for order in ORDERS:
            streams, _ = new_streams(node, order, create=True)
            codes = native(node, user, [(field(21, field(1, name)),) for name in streams])
            assert sorted(existing(node, streams)) == \
                sorted(itertools.filterfalse(is_mine, streams))
            assert codes == [0 if is_mine(name) else PERMISSION_DENIED for name in streams]

    def test_kafka_produce(self, node):
        send = connect(node, user_with(node, "write"), timeout=60).ask
        for order in ORDERS:
            streams, pattern = new_streams(node, order, create=True)
            batches = {name: batch_of(f"for {name}".encode(), [None]) for name in streams}
            reply = send(0, 3, pack("hhi", -1, -1, 30000) + array(
                text(name) + array([pack("ii", 0, len(data)) + data])
                for name, data in batches.items()))
            assert_stored(node, pattern, streams, created=True)
            assert_codes(by_topic(reply, lambda: reply.take("iihqq")[2]), streams)

    def test_kafka_fetch(self, node):
        send = connect(node, user_with(node, "read"), timeout=60).ask
        for order in ORDERS:
            streams, _ = new_streams(node, order, create=True)
            reply = send(1, 4, pack("iiiib", -1, 0, 1, 1 << 20, 0) + array(
                text(name) + array([pack("iqi", 0, 0, 1 << 20)]) for name in streams))
            reply.take("i")
            topics = by_topic(reply, lambda: (reply.take("iihqqi")[2], blob(reply)))
            assert sorted(name for name, (_, data) in topics.items() if data) == \
                sorted(filter(is_mine, streams))
            assert all(name.encode() in data for name, (_, data) in topics.items() if data)
            assert_codes({name: code for name, (code, _) in topics.items()}, streams)

    def test_kafka_create_topics(self, node):
        send = connect(node, user_with(node, "manage"), timeout=60).ask
        for order in ORDERS:
            streams, _ = new_streams(node, order)
            reply = send(19, 0, array(text(name) + pack("ihii", 2, -1, 0, 0) for name in streams) +
                         pack("i", 30000))
            assert sorted(existing(node, streams)) == sorted(filter(is_mine, streams))
            assert_codes(by_topic(reply, lambda: reply.take("h")[0]), streams)

    def test_kafka_delete_topics(self, node):
        send = connect(node, user_with(node, "manage"), timeout=60).ask
        for order in ORDERS:
            streams, _ = new_streams(node, order, create=True)
            reply = send(20, 0, array(text(name) for name in streams) + pack("i", 30000))
            assert sorted(existing(node, streams)) == \
                sorted(itertools.filterfalse(is_mine, streams))
            assert_codes(by_topic(reply, lambda: reply.take("h")[0]), streams)

    def test_kafka_delete_records(self, node):
        send = connect(node, user_with(node, "manage"), timeout=60).ask
        for order in ORDERS:
            streams, pattern = new_streams(node, order, create=True)
            reply = send(21, 0, array(text(name) + array([pack("iq", 0, 1)]) for name in streams) +
                         pack("i", 30000))
            assert sorted(record["msg"] for record in node.records(pattern)) == \
                sorted(itertools.filterfalse(is_mine, streams))
            reply.take("i")
            assert_codes(by_topic(reply, lambda: reply.take("iiqh")[3]), streams)

    def test_kafka_offset_commit(self, node):
        send = connect(node, user_with(node, "read", "--group", "mine-*"), timeout=60).ask
        as_admin = connect(node, node.cluster.admin, timeout=60).ask

        def commit(group, streams):
            reply = send(8, 2, text(group) + pack("i", -1) + text("") + pack("q", -1) + array(
                text(name) + array([pack("iq", 0, 1) + text("")]) for name in streams))
            return by_topic(reply, lambda: reply.take("iih")[2])

        def committed(group, streams):
            reply = as_admin(9, 1, text(group) + array(
                text(name) + array([bytes(4)]) for name in streams))
            topics = by_topic(reply,
                              lambda: (reply.take("iiq")[2], reply.text(), reply.take("h")[0]))
            assert [code for _, _, code in topics.values()] == [0] * len(streams)
            return [name for name, (offset, _, _) in topics.items() if offset != -1]
        for order in ORDERS:
            streams, _ = new_streams(node, order, create=True)
            mine, foreign = new_streams(node, "mf")[0]
            wait_until(lambda: as_admin(10, 0, text(mine)).take("h") == (0,), "the coordinator")
            codes = commit(mine, streams)
            assert sorted(committed(mine, streams)) == sorted(filter(is_mine, streams))
            assert_codes(codes, streams)
            codes = commit(foreign, streams)
            assert committed(foreign, streams) == []
            assert {codes[name] for name in filter(is_mine, streams)} == \
                {GROUP_AUTHORIZATION_FAILED}
