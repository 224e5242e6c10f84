"""One user's forwarded and waiting requests do not affect those of others, and end with the client.

Usage: forwarding_test.py PROGRAMS [TEST...]
"""

import base64
import contextlib
import http.client
import pathlib
import re
import struct
import sys
import unittest

import secrets_test
from secrets_test import crc32c, decode, encode, wait_for
# secrets_test has added this module's directory to the path.
from tests.harness.kafka import array
from tests.harness.kafka_wire import pack, text
from hostile_clients import batch

# Field numbers in client.proto.
ID, DEADLINE, FORWARD_TO, FAILURE = 1, 2, 5, 2
APPEND, READ, CREATE, DESCRIBE, PING, CLUSTER, WATCH = 14, 15, 17, 19, 24, 27, 51
TOO_LARGE, OVERLOADED = 4, 14
# An error code of Kafka.
COORDINATOR_NOT_AVAILABLE = 15
# Longer than any test, so that a request which ends has not just expired.
LONG_MS = 300_000
# Native.ask() uses the ID 1.
FIRST_ID = 2


def send(connection, requests):
    """Sends the requests without waiting for their responses."""
    for number, request in enumerate(requests, FIRST_ID):
        header = encode({ID: number, DEADLINE: LONG_MS, **request})
        prefix = b"LGNM\1\0\0\0" + struct.pack("<II", len(header), 0)
        connection.file.write(prefix + struct.pack("<I", crc32c(prefix + header)) + header)
    connection.file.flush()


def receive(connection):
    header, _ = map(connection.file.read, struct.unpack("<II", connection.file.read(20)[8:16]))
    return decode(header)


def ask(connection, request):
    return decode(connection.ask(request)[0])


def code_of(response):
    return decode(response[FAILURE])[1] if FAILURE in response else None


class Forwarding(secrets_test.Case):
    def setUp(self):
        super().setUp()
        self.target, self.entry, _ = self.start_three("--limits-memory", "512MiB")
        self.ada = self.target.add_user("ada", "--admin")
        self.eve = self.target.add_user("eve", "--read", "app")
        self.target.logctl("streams", "create", "app", "--shards", "1")
        self.target.logctl("streams", "create", "other", "--shards", "1")
        self.forwarded = {FORWARD_TO: self.target.endpoint}
        connection = self.entry.native(self.eve)
        self.stream, self.group = connection.stream("app")
        wait_for(lambda: READ in ask(connection, {**self.forwarded, READ: {1: self.stream}}))

    def long_polls(self, user):
        """Returns a read, a watch and a wait for the metadata, which all wait on the target."""
        now = decode(ask(self.target.native(user), {WATCH: {1: self.group}})[WATCH])
        return [{READ: {1: self.stream, 5: LONG_MS}},
                {WATCH: {1: self.group, 2: now[1], 4: now.get(4, 0), 5: LONG_MS}},
                {CLUSTER: {40: 1 << 40}}]

    def park(self, node, user, requests):
        """Returns a new connection, once the node has received the requests on it."""
        connection = node.native(user)
        send(connection, [*requests, {PING: {}}])
        self.assertIn(PING, receive(connection))
        return connection

    def eve_holds(self, node):
        """Returns the bytes that eve's requests hold on the node."""
        lines = node.get("/metrics", self.ada).read().decode().splitlines()
        return sum(float(line.split()[-1]) for line in lines
                   if line.startswith("lignum_pool_user_used_bytes")
                   and 'user="eve"' in line and 'use="read"' in line)

    def append_over_http(self, node):
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", node.http_port, 60)) as web:
            basic = base64.b64encode(":".join(self.ada).encode()).decode()
            web.request("POST", "/v1/streams/other/records", "line\n", {"Authorization": f"Basic {basic}"})
            return web.getresponse().status

    def test_user_at_the_limit_of_a_peer_connection_does_not_block_others(self):
        read = {**self.forwarded, READ: {1: self.stream, 5: LONG_MS}}
        for count in 4000, 4000, 192:
            self.park(self.entry, self.eve, count * [read])
        describe = {**self.forwarded, DESCRIBE: {1: "app"}}
        self.assertIsNone(code_of(ask(self.entry.native(self.ada), describe)))
        self.assertEqual(self.append_over_http(self.entry), 200)
        self.assertEqual(code_of(ask(self.entry.native(self.eve), describe)), OVERLOADED)

    def test_disconnect_ends_long_polls_on_both_nodes(self):
        requests = [{**self.forwarded, **request} for request in self.long_polls(self.eve)]
        connection = self.park(self.entry, self.eve, requests)
        wait_for(lambda: self.eve_holds(self.target) > 0)
        connection.file.close()
        wait_for(lambda: self.eve_holds(self.entry) == self.eve_holds(self.target) == 0)

    def test_disconnect_is_noticed_while_the_node_does_not_read(self):
        connection = self.entry.native(self.eve)
        send(connection, 4100 * [{**self.forwarded, READ: {1: self.stream, 5: LONG_MS}}])
        wait_for(lambda: self.eve_holds(self.target) >= 4096 * 2048)
        connection.file.close()
        wait_for(lambda: self.eve_holds(self.entry) == self.eve_holds(self.target) == 0)

    def test_user_at_the_limit_of_waiting_requests_does_not_displace_others(self):
        for kind, limit in enumerate((16384, 1024, 1000)):
            with self.subTest(limit=limit):
                request = self.long_polls(self.eve)[kind]
                for start in range(0, limit, 4000):
                    self.park(self.target, self.eve, min(4000, limit - start) * [request])
                # This returns only if eve gets no further place.
                ask(self.target.native(self.eve), {DEADLINE: LONG_MS, **request})
                # The group handles requests in order. If the first has no place, it is answered first.
                waits = self.long_polls(self.ada)[kind]
                (field, body), = waits.items()
                returns = {CLUSTER: {40: 0}} if field == CLUSTER else {field: {**body, 5: 0}}
                connection = self.target.native(self.ada)
                send(connection, [waits, returns])
                self.assertEqual(receive(connection)[ID], FIRST_ID + 1)

    def test_compressed_append_counts_at_its_full_size(self):
        connection = self.entry.native(self.target.add_user("ben", "--write", "app", "--write-rate", "10KiB/s"))
        append = {**self.forwarded, APPEND: {1: self.stream}}
        records = batch(4 * [bytes(500_000)], compressed=True)
        self.assertNotEqual(code_of(decode(connection.ask(append, records)[0])), OVERLOADED)
        self.assertIn(b"exceeded its write quota", connection.ask(append, records)[0])

    def test_request_that_grows_too_large_fails_alone(self):
        waiting = self.park(self.entry, self.ada, [{**self.forwarded, CLUSTER: {40: 1 << 40}}])
        # The node adds the client's name, and keeps the unknown field 1000.
        connection = self.entry.native(hello={2: 128 * "x", 4: {1: self.eve[0], 2: self.eve[1]}})
        request = {**self.forwarded, DESCRIBE: {1: "app"}, 1000: bytes((256 << 10) - 64)}
        self.assertEqual(code_of(ask(connection, request)), TOO_LARGE)
        self.assertIsNone(code_of(ask(waiting, {**self.forwarded, DESCRIBE: {1: "app"}})))

    def test_name_that_is_not_utf8_fails_alone(self):
        waiting = self.park(self.entry, self.ada, [{**self.forwarded, CLUSTER: {40: 1 << 40}}])
        self.assertEqual(self.entry.get("/v1/streams/%ff", self.eve).status, 400)
        self.assertIsNone(code_of(ask(waiting, {**self.forwarded, DESCRIBE: {1: "app"}})))


class StreamPatterns(secrets_test.Case):
    def test_costly_pattern_has_the_limits_of_a_search(self):
        node = self.start("first", "--limits-query-timeout", "1s")
        connection = node.native(node.add_user("ada", "--admin"))
        for number in range(10):
            connection.ask({CREATE: {1: f"s{number}" + "a" * 240, 2: 1}})
        eve = node.add_user("eve", "--read", "*", "--search-cpu", "1%")
        pattern = "*[" + "b" * 60000 + "]"
        self.assertIn(b"limits.query_timeout", node.get(f"/v1/streams?match={pattern}", eve).read())
        self.assertIn(b"took too long", node.get(f"/v1/streams/{pattern}/records", eve).read())
        self.assertEqual(node.get("/v1/streams?match=s*", eve).status, 200)


class ConsumerLists(secrets_test.Case):
    def test_kafka_offsets_are_charged_when_they_are_fetched(self):
        node = self.start("first", "--limits-memory", "192MiB")
        ada = node.add_user("ada", "--admin")
        node.logctl("streams", "create", "app", "--shards", "100")
        node.logctl("consumers", "seek", "group", "app", "--from", "start")
        kafka = node.kafka(ada)
        offsets = array([pack("iq", shard, 0) + text("x" * 4000) for shard in range(100)])
        commit = text("group") + pack("i", -1) + text("") + pack("q", -1) + array([text("app") + offsets])
        wait_for(lambda: kafka.ask(8, 2, commit).read()[-1] == 0)

        def error_of_fetch():
            return kafka.ask(9, 2, text("group") + pack("i", -1)).read()[-1]
        self.assertEqual(error_of_fetch(), 0)
        # Waiting reads with a pattern take the user's share, until less than one more would fit.
        connection = node.native(ada)
        send(connection, 100 * [{READ: {1: connection.stream("app")[0], 5: LONG_MS, 10: 'a:~"b"'}}])
        self.assertEqual(code_of(receive(connection)), OVERLOADED)
        self.assertEqual(error_of_fetch(), COORDINATOR_NOT_AVAILABLE)

    def test_commits_count_against_the_write_rate(self):
        node = self.start("first")
        node.add_user("ada", "--admin")
        eve = node.add_user("eve", "--read", "app", "--group", "*", "--write-rate", "1KiB/s")
        node.logctl("streams", "create", "app")
        node.logctl("consumers", "seek", "first", "app", "--from", "start")
        connection = node.native(eve)
        commit = {secrets_test.CONSUMERS: {1: "native", 120: {1: {1: connection.stream("app")[0], 3: 0}}}}
        self.assertIsNone(code_of(ask(connection, commit)))
        # This takes the quota of a minute.
        offsets = array(1000 * [pack("iq", 0, 0) + text("x" * 4000)])
        node.kafka(eve).ask(8, 2, text("kafka") + pack("i", -1) + text("") + pack("q", -1) + array([text("app") + offsets]))
        self.assertEqual(code_of(ask(connection, commit)), OVERLOADED)

    def test_list_that_is_far_larger_than_the_stored_offsets_ends_early(self):
        node = self.start("first", "--limits-memory", "192MiB")
        node.add_user("ada", "--admin")
        eve = node.add_user("eve", "--read", "app", "--group", "*")
        node.logctl("streams", "create", "app", "--shards", "1000")
        node.logctl("streams", "create", "small")
        node.logctl("consumers", "seek", "victim", "small", "--from", "start")
        connection = node.native(eve)
        commit = {1: {1: connection.stream("app")[0], 3: 0}}
        send(connection, [{secrets_test.CONSUMERS: {1: f"g{n}", 120: commit}} for n in range(3000)])
        self.assertEqual({code_of(receive(connection)) for _ in range(3000)}, {None})
        self.assertIn(b"lignum_consumer_lag_known 0", node.get("/metrics", eve).read())
        self.assertIn(node.get("/v1/consumers", eve).status, (413, 429))
        process = pathlib.Path(f"/proc/{node.process.pid}")
        # Sanitizers multiply the memory of a process, and the time for the list.
        if not re.search(rb"__[at]san_init", (process / "exe").read_bytes()):
            self.assertLess(int(re.search(r"VmHWM:\s+(\d+)", (process / "status").read_text())[1]), 256 << 10)
            wait_for(lambda: re.search(rb'lag_records{\w+="victim"', node.get("/metrics", eve).read()))


if __name__ == "__main__":
    secrets_test.PROGRAMS = pathlib.Path(sys.argv.pop(1)).resolve()
    unittest.main()
