#!/usr/bin/env -S python3 -B
"""Allowed and forbidden operations in one request, in every protocol and format.

Each test checks what an administrator sees afterwards. The user has permissions on the streams
"mine-*"; the forbidden stream comes first, last and between the allowed ones.

    tests/server/http/mixed_requests_test.py build/dev/bin
"""

import itertools
import json
import pathlib
import socket
import ssl
import struct
import sys
import time

from http_case import JSON, PUSH_FORMATS, HttpCase, field, fields_of, main, wait_until

sys.path.append(str(pathlib.Path(__file__).parents[1] / "kafka"))
from hostile_clients import ask, batch, crc32c, frame, text  # noqa: E402

NOW = time.time_ns() | 1
# "m" is an allowed stream, "f" a forbidden one.
ORDERS = ["fmm", "mfm", "mmf", "ffm"]
TOPIC_AUTHORIZATION_FAILED, GROUP_AUTHORIZATION_FAILED = 29, 30
PERMISSION_DENIED = 23
numbers = itertools.count()


def is_mine(stream):
    return stream.startswith("mine-")


def array(items):
    return struct.pack(">i", len(items)) + b"".join(items)


class Reply:
    """Reads the body of a Kafka response from its front."""

    def __init__(self, data):
        self.data = data[4:]

    def take(self, layout):
        values = struct.unpack_from(">" + layout, self.data)
        self.data = self.data[struct.calcsize(">" + layout):]
        return values

    def blob(self, length="h"):
        return self.take(f"{max(self.take(length)[0], 0)}s")[0]

    def by_topic(self, read):
        return {self.blob().decode(): read() for _ in range(self.take("i")[0])}


class MixedCase(HttpCase):
    @classmethod
    def flags(cls):
        return ["--streams-shards", "1"]

    def new_streams(self, order, create=False):
        """Returns new names, and a pattern for all of them. A created one has one record: its name."""
        tag = f"t{next(numbers)}"
        names = [f"{'mine' if kind == 'm' else 'foreign'}-{tag}-{i}" for i, kind in enumerate(order)]
        for name in names if create else []:
            self.assertEqual(self.call(f"/v1/streams/{name}/records", name, key=self.admin).status, 200)
        return names, f"*-{tag}-*"

    def existing(self, names):
        """The descriptions of those that exist, by name."""
        streams = json.loads(self.call("/v1/streams", key=self.admin).body)["streams"]
        return {stream["name"]: stream for stream in streams if stream["name"] in names}

    def assert_stored(self, pattern, names, created):
        """Exactly the allowed streams have got the record "for NAME"."""
        expected = [(name, f"for {name}") for name in names if is_mine(name)]
        expected += [(name, name) for name in names if created]
        self.assertCountEqual([(record["stream"], record["msg"]) for record in self.records(pattern)], expected)
        self.assertCountEqual(self.existing(names), {name for name, _ in expected})


class Http(MixedCase):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.key = cls.add_user("agent", "--write", "mine-*", "--read", "*")

    def test_push_stores_the_allowed_streams_and_names_the_others(self):
        counter = 'http_rejected_records_total{reason="forbidden"}'
        # Records with and without a time take different paths in the node.
        cases = itertools.product(PUSH_FORMATS.items(), zip(ORDERS, itertools.cycle([True, False])), [NOW, 0])
        for (name, (path, headers, encode)), (order, created), ns in cases:
            with self.subTest(name=name, order=order, ns=ns):
                streams, pattern = self.new_streams(order, created)
                before = self.metric(counter)
                reply = self.call(path, encode([(each, ns, f"for {each}") for each in streams]), headers, self.key)
                self.assert_stored(pattern, streams, created)
                for stream in streams:
                    self.assertEqual(stream.encode() in reply.body, not is_mine(stream), reply.body)
                self.assertEqual(self.metric(counter) - before, order.count("f"))
                if name.startswith("loki"):
                    self.assertEqual((reply.status, json.loads(reply.body)["appended_records"]), (400, order.count("m")))
                    continue
                rejected = (json.loads(reply.body)["partialSuccess"]["rejectedLogRecords"] if headers == JSON
                            else fields_of(fields_of(reply.body)[1])[1])
                self.assertEqual((reply.status, int(rejected)), (200, order.count("f")))
        self.assertRegex((self.directory / "log").read_text(), r"user=agent .*outcome=refused .*foreign-")

    def test_push_without_an_allowed_stream_is_forbidden(self):
        for name, (path, headers, encode) in PUSH_FORMATS.items():
            streams, _ = self.new_streams("fm")
            lines = [(each, NOW, "line") for each in streams]
            self.assertEqual(self.call(path, encode(lines[:1]), headers, self.key).status, 403, name)
            redirected = headers | {"X-Lignum-Stream": streams[0]}
            self.assertEqual(self.call(path, encode(lines[1:]), redirected, self.key).status, 403, name)
            self.assertEqual(self.existing(streams), {})

    def test_native_body_cannot_choose_another_stream(self):
        (mine, foreign), pattern = self.new_streams("mf", create=True)
        for names in f"{mine},{foreign}", f"{foreign},{mine}", f"{mine}%2F..%2F{foreign}", pattern:
            reply = self.call(f"/v1/streams/{names}/records", b"line", key=self.key)
            self.assertIn(reply.status, (400, 403), names)
        body = json.dumps({"stream": foreign, "msg": f"for {mine}"})
        reply = self.call(f"/v1/streams/{mine}/records", body, JSON | {"X-Lignum-Stream": foreign}, self.key)
        self.assertEqual(reply.status, 200)
        self.assert_stored(pattern, [mine, foreign], created=True)

    def test_native_read_with_a_forbidden_stream_returns_nothing(self):
        key = self.add_user("reader", "--read", "mine-*", "--write", "*")
        for order in ORDERS:
            streams, pattern = self.new_streams(order, create=True)
            for what in "records", "counts", "hint?query=a%3Db":
                self.assertEqual(self.call(f"/v1/streams/{','.join(streams)}/{what}", key=key).status, 403, what)
            lines = self.call(f"/v1/streams/{pattern}/records", key=key).body.splitlines()
            self.assertCountEqual([json.loads(line)["msg"] for line in lines], filter(is_mine, streams))


class Binary(MixedCase):
    """The native protocol and Kafka's, which share a port."""

    def connect(self, server_name):
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        host, port = self.node.endpoint.split(":")
        return self.enterContext(context.wrap_socket(socket.create_connection((host, int(port)), timeout=60),
                                                     server_hostname=server_name))

    def user_with(self, right, *more):
        """Returns name and key of a user with `right` on the allowed streams, and the others on all."""
        name = f"user{next(numbers)}"
        others = [word for other in {"read", "write", "manage"} - {right} for word in (f"--{other}", "*")]
        return name, self.add_user(name, f"--{right}", "mine-*", *others, *more)

    def native(self, user, key, requests):
        """Sends (body, payload) pairs in one write, and returns their error codes; 0: none."""
        def message(number, body, payload=b""):
            header = field(1, number) + body
            front = b"LGNM\1\0\0\0" + struct.pack("<II", len(header), len(payload))
            return front + struct.pack("<I", crc32c(front + header + payload)) + header + payload

        def receive():
            header, payload = struct.unpack("<II", replies.read(20)[8:16])
            response = fields_of(replies.read(header + payload)[:header])
            return response[1], fields_of(response.get(2, b"")).get(1, 0)
        connection = self.connect("lignum")
        with connection.makefile("rb") as replies:
            connection.sendall(message(1, field(10, field(1, 1) + field(4, field(1, user) + field(2, key)))))
            self.assertEqual(receive(), (1, 0))
            connection.sendall(b"".join(message(i + 2, *request) for i, request in enumerate(requests)))
            return [code for _, code in sorted(receive() for _ in requests)]

    def kafka(self, user, key):
        """Logs in, and returns a function that sends a request."""
        connection = self.connect("localhost")

        def send(api, version, body):
            return Reply(ask(connection, frame(api, version, body)))
        token = f"\0{user}\0{key}".encode()
        self.assertEqual(send(17, 1, text("PLAIN")).take("h"), (0,))
        self.assertEqual(send(36, 0, struct.pack(">i", len(token)) + token).take("h"), (0,))
        return send

    def assert_codes(self, codes, streams):
        self.assertEqual(codes, {name: 0 if is_mine(name) else TOPIC_AUTHORIZATION_FAILED for name in streams})

    def test_native_appends_in_one_pipeline(self):
        user = self.user_with("write")
        for order in ORDERS:
            streams, pattern = self.new_streams(order, create=True)
            ids = {name: int(stream["id"]) for name, stream in self.existing(streams).items()}
            # Only a node may act for another user.
            codes = self.native(*user, [(field(3, "ada") + field(14, field(1, ids[name])),
                                         batch([f"for {name}".encode()])) for name in streams])
            self.assert_stored(pattern, streams, created=True)
            self.assertEqual(codes, [0 if is_mine(name) else PERMISSION_DENIED for name in streams])

    def test_native_deletions_in_one_pipeline(self):
        user = self.user_with("manage")
        for order in ORDERS:
            streams, _ = self.new_streams(order, create=True)
            codes = self.native(*user, [(field(21, field(1, name)),) for name in streams])
            self.assertCountEqual(self.existing(streams), itertools.filterfalse(is_mine, streams))
            self.assertEqual(codes, [0 if is_mine(name) else PERMISSION_DENIED for name in streams])

    def test_kafka_produce(self):
        send = self.kafka(*self.user_with("write"))
        for order in ORDERS:
            streams, pattern = self.new_streams(order, create=True)
            batches = {name: batch([f"for {name}".encode()]) for name in streams}
            reply = send(0, 3, struct.pack(">hhi", -1, -1, 30000) + array(
                [text(name) + array([struct.pack(">ii", 0, len(data)) + data]) for name, data in batches.items()]))
            self.assert_stored(pattern, streams, created=True)
            self.assert_codes(reply.by_topic(lambda: reply.take("iihqq")[2]), streams)

    def test_kafka_fetch(self):
        send = self.kafka(*self.user_with("read"))
        for order in ORDERS:
            streams, _ = self.new_streams(order, create=True)
            reply = send(1, 4, struct.pack(">iiiib", -1, 0, 1, 1 << 20, 0) + array(
                [text(name) + array([struct.pack(">iqi", 0, 0, 1 << 20)]) for name in streams]))
            reply.take("i")
            topics = reply.by_topic(lambda: (reply.take("iihqqi")[2], reply.blob("i")))
            self.assertCountEqual([name for name, (_, data) in topics.items() if data], filter(is_mine, streams))
            self.assertTrue(all(name.encode() in data for name, (_, data) in topics.items() if data))
            self.assert_codes({name: code for name, (code, _) in topics.items()}, streams)

    def test_kafka_create_topics(self):
        send = self.kafka(*self.user_with("manage"))
        for order in ORDERS:
            streams, _ = self.new_streams(order)
            reply = send(19, 0, array([text(name) + struct.pack(">ihii", 2, -1, 0, 0) for name in streams]) +
                         struct.pack(">i", 30000))
            self.assertCountEqual(self.existing(streams), filter(is_mine, streams))
            self.assert_codes(reply.by_topic(lambda: reply.take("h")[0]), streams)

    def test_kafka_delete_topics(self):
        send = self.kafka(*self.user_with("manage"))
        for order in ORDERS:
            streams, _ = self.new_streams(order, create=True)
            reply = send(20, 0, array([text(name) for name in streams]) + struct.pack(">i", 30000))
            self.assertCountEqual(self.existing(streams), itertools.filterfalse(is_mine, streams))
            self.assert_codes(reply.by_topic(lambda: reply.take("h")[0]), streams)

    def test_kafka_delete_records(self):
        send = self.kafka(*self.user_with("manage"))
        for order in ORDERS:
            streams, pattern = self.new_streams(order, create=True)
            reply = send(21, 0, array([text(name) + array([struct.pack(">iq", 0, 1)]) for name in streams]) +
                         struct.pack(">i", 30000))
            self.assertCountEqual([record["msg"] for record in self.records(pattern)],
                                  itertools.filterfalse(is_mine, streams))
            reply.take("i")
            self.assert_codes(reply.by_topic(lambda: reply.take("iiqh")[3]), streams)

    def test_kafka_offset_commit(self):
        send = self.kafka(*self.user_with("read", "--group", "mine-*"))
        admin = self.kafka("ada", self.admin)

        def commit(group, streams):
            reply = send(8, 2, text(group) + struct.pack(">i", -1) + text("") + struct.pack(">q", -1) + array(
                [text(name) + array([struct.pack(">iq", 0, 1) + text("")]) for name in streams]))
            return reply.by_topic(lambda: reply.take("iih")[2])

        def committed(group, streams):
            reply = admin(9, 1, text(group) + array([text(name) + array([bytes(4)]) for name in streams]))
            topics = reply.by_topic(lambda: (reply.take("iiq")[2], reply.blob(), reply.take("h")[0]))
            self.assertEqual([code for _, _, code in topics.values()], [0] * len(streams))
            return [name for name, (offset, _, _) in topics.items() if offset != -1]
        for order in ORDERS:
            streams, _ = self.new_streams(order, create=True)
            mine, foreign = self.new_streams("mf")[0]
            wait_until(lambda: admin(10, 0, text(mine)).take("h") == (0,), "the coordinator")
            codes = commit(mine, streams)
            self.assertCountEqual(committed(mine, streams), filter(is_mine, streams))
            self.assert_codes(codes, streams)
            codes = commit(foreign, streams)
            self.assertEqual(committed(foreign, streams), [])
            self.assertEqual({codes[name] for name in filter(is_mine, streams)}, {GROUP_AUTHORIZATION_FAILED})


if __name__ == "__main__":
    main()
