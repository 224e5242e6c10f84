"""One user's forwarded and waiting requests do not affect others, and end with the client."""

import gzip
import pathlib
import re

import pytest

from tests.e2e.security.requests import FAILURE, call_as
from tests.harness import wait_until
from tests.harness.kafka import array, batch_of, connect
from tests.harness.kafka_wire import crc32c, pack, text
from tests.harness.native import CONSUMERS, Native
from tests.harness.network import basic
from tests.harness.protobuf import decode

# Field numbers in client.proto.
ID, DEADLINE, FORWARD_TO = 1, 2, 5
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
        connection.send({ID: number, DEADLINE: LONG_MS, **request})
    connection.file.flush()


def receive(connection):
    return decode(connection.receive()[0])


def compressed(batch):
    """Compresses the records of a batch with gzip."""
    checked = pack("h", 1) + batch[23:61] + gzip.compress(batch[61:])
    return pack("qiibI", 0, len(checked) + 9, -1, 2, crc32c(checked)) + checked


def ask(connection, request):
    return decode(connection.ask(request)[0])


def code_of(response):
    return decode(response[FAILURE])[1] if FAILURE in response else None


def park(node, user, requests):
    """Returns a new connection, once the node has received the requests on it."""
    connection = Native(node, user)
    send(connection, [*requests, {PING: {}}])
    assert PING in receive(connection)
    return connection


class TestForwarding:
    @pytest.fixture(autouse=True)
    def three_nodes(self, cluster):
        self.target, self.entry, _ = cluster.start(3, "--limits-memory", "512MiB")
        self.ada = self.target.add_user("ada", "--admin")
        self.eve = self.target.add_user("eve", "--read", "app")
        self.target.logctl("streams", "create", "app", "--shards", "1")
        self.target.logctl("streams", "create", "other", "--shards", "1")
        self.forwarded = {FORWARD_TO: self.target.endpoint}
        connection = Native(self.entry, self.eve)
        self.stream, self.group = connection.stream("app")
        wait_until(lambda: READ in ask(connection, {**self.forwarded, READ: {1: self.stream}}))

    def long_polls(self, user):
        """Returns a read, a watch and a wait for the metadata, which all wait on the target."""
        now = decode(ask(Native(self.target, user), {WATCH: {1: self.group}})[WATCH])
        return [{READ: {1: self.stream, 5: LONG_MS}},
                {WATCH: {1: self.group, 2: now[1], 4: now.get(4, 0), 5: LONG_MS}},
                {CLUSTER: {40: 1 << 40}}]

    def eve_holds(self, node):
        """Returns the bytes that eve's requests hold on the node."""
        lines = call_as(node, self.ada, "/metrics").text.splitlines()
        return sum(float(line.split()[-1]) for line in lines
                   if line.startswith("lignum_pool_user_used_bytes")
                   and 'user="eve"' in line and 'use="read"' in line)

    def test_user_at_the_limit_of_a_peer_connection_does_not_block_others(self):
        read = {**self.forwarded, READ: {1: self.stream, 5: LONG_MS}}
        for count in 4000, 4000, 192:
            park(self.entry, self.eve, count * [read])
        describe = {**self.forwarded, DESCRIBE: {1: "app"}}
        assert code_of(ask(Native(self.entry, self.ada), describe)) is None
        assert self.entry.call("/v1/streams/other/records", "line\n",
                               basic(*self.ada[:2])).status == 200
        assert code_of(ask(Native(self.entry, self.eve), describe)) == OVERLOADED

    def test_disconnect_ends_long_polls_on_both_nodes(self):
        requests = [{**self.forwarded, **request} for request in self.long_polls(self.eve)]
        connection = park(self.entry, self.eve, requests)
        wait_until(lambda: self.eve_holds(self.target) > 0)
        connection.file.close()
        wait_until(lambda: self.eve_holds(self.entry) == self.eve_holds(self.target) == 0)

    def test_disconnect_is_noticed_while_the_node_does_not_read(self):
        connection = Native(self.entry, self.eve)
        send(connection, 4100 * [{**self.forwarded, READ: {1: self.stream, 5: LONG_MS}}])
        wait_until(lambda: self.eve_holds(self.target) >= 4096 * 2048)
        connection.file.close()
        wait_until(lambda: self.eve_holds(self.entry) == self.eve_holds(self.target) == 0)

    def test_user_at_the_limit_of_waiting_requests_does_not_displace_others(self):
        for kind, limit in enumerate((16384, 1024, 1000)):
            request = self.long_polls(self.eve)[kind]
            for start in range(0, limit, 4000):
                park(self.target, self.eve, min(4000, limit - start) * [request])
            # This returns only if eve gets no further place.
            ask(Native(self.target, self.eve), {DEADLINE: LONG_MS, **request})
            # The group handles requests in order. If the first has no place, it is answered first.
            waits = self.long_polls(self.ada)[kind]
            (field, body), = waits.items()
            returns = {CLUSTER: {40: 0}} if field == CLUSTER else {field: {**body, 5: 0}}
            connection = Native(self.target, self.ada)
            send(connection, [waits, returns])
            assert receive(connection)[ID] == FIRST_ID + 1, limit

    def test_compressed_append_counts_at_its_full_size(self):
        connection = Native(self.entry, self.target.add_user("ben", "--write", "app",
                                                             "--write-rate", "10KiB/s"))
        append = {**self.forwarded, APPEND: {1: self.stream}}
        records = compressed(batch_of(bytes(500_000), 4 * [None]))
        assert code_of(decode(connection.ask(append, records)[0])) != OVERLOADED
        assert b"exceeded its write quota" in connection.ask(append, records)[0]

    def test_request_that_grows_too_large_fails_alone(self):
        waiting = park(self.entry, self.ada, [{**self.forwarded, CLUSTER: {40: 1 << 40}}])
        # The node adds the client's name, and keeps the unknown field 1000.
        connection = Native(self.entry, self.eve, hello={2: 128 * "x"})
        request = {**self.forwarded, DESCRIBE: {1: "app"}, 1000: bytes((256 << 10) - 64)}
        assert code_of(ask(connection, request)) == TOO_LARGE
        assert code_of(ask(waiting, {**self.forwarded, DESCRIBE: {1: "app"}})) is None

    def test_name_that_is_not_utf8_fails_alone(self):
        waiting = park(self.entry, self.ada, [{**self.forwarded, CLUSTER: {40: 1 << 40}}])
        assert call_as(self.entry, self.eve, "/v1/streams/%ff").status == 400
        assert code_of(ask(waiting, {**self.forwarded, DESCRIBE: {1: "app"}})) is None


def test_costly_pattern_has_the_limits_of_a_search(cluster):
    node = cluster.start_node("--limits-query-timeout", "1s")
    connection = Native(node, node.add_user("ada", "--admin"))
    for number in range(10):
        connection.ask({CREATE: {1: f"s{number}" + "a" * 240, 2: 1}})
    eve = node.add_user("eve", "--read", "*", "--search-cpu", "1%")
    pattern = "*[" + "b" * 60000 + "]"
    assert b"limits.query_timeout" in call_as(node, eve, f"/v1/streams?match={pattern}").body
    assert b"took too long" in call_as(node, eve, f"/v1/streams/{pattern}/records").body
    assert call_as(node, eve, "/v1/streams?match=s*").status == 200


def test_kafka_offsets_are_charged_when_they_are_fetched(cluster):
    node = cluster.start_node("--limits-memory", "192MiB")
    ada = node.add_user("ada", "--admin")
    node.logctl("streams", "create", "app", "--shards", "100")
    node.logctl("consumers", "seek", "group", "app", "--from", "start")
    kafka = connect(node, ada)
    offsets = array([pack("iq", shard, 0) + text("x" * 4000) for shard in range(100)])
    commit = text("group") + pack("i", -1) + text("") + pack("q",
                                                             -1) + array([text("app") + offsets])
    wait_until(lambda: kafka.ask(8, 2, commit).read()[-1] == 0)

    def error_of_fetch():
        return kafka.ask(9, 2, text("group") + pack("i", -1)).read()[-1]
    assert error_of_fetch() == 0
    # Waiting reads with a pattern take the user's share, until less than one more would fit.
    connection = Native(node, ada)
    send(connection, 100 * [{READ: {1: connection.stream("app")[0], 5: LONG_MS, 10: 'a:~"b"'}}])
    assert code_of(receive(connection)) == OVERLOADED
    assert error_of_fetch() == COORDINATOR_NOT_AVAILABLE


def test_commits_count_against_the_write_rate(node):
    node.add_user("ada", "--admin")
    eve = node.add_user("eve", "--read", "app", "--group", "*", "--write-rate", "1KiB/s")
    node.logctl("streams", "create", "app")
    node.logctl("consumers", "seek", "first", "app", "--from", "start")
    connection = Native(node, eve)
    commit = {CONSUMERS: {1: "native", 120: {1: {1: connection.stream("app")[0], 3: 0}}}}
    assert code_of(ask(connection, commit)) is None
    # This takes the quota of a minute.
    offsets = array(1000 * [pack("iq", 0, 0) + text("x" * 4000)])
    connect(node, eve).ask(8, 2, text("kafka") + pack("i", -1) + text("") + pack("q", -1)
                           + array([text("app") + offsets]))
    assert code_of(ask(connection, commit)) == OVERLOADED


def test_list_that_is_far_larger_than_the_stored_offsets_ends_early(cluster):
    node = cluster.start_node("--limits-memory", "192MiB")
    node.add_user("ada", "--admin")
    eve = node.add_user("eve", "--read", "app", "--group", "*")
    node.logctl("streams", "create", "app", "--shards", "1000")
    node.logctl("streams", "create", "small")
    node.logctl("consumers", "seek", "victim", "small", "--from", "start")
    connection = Native(node, eve)
    commit = {1: {1: connection.stream("app")[0], 3: 0}}
    send(connection, [{CONSUMERS: {1: f"g{n}", 120: commit}} for n in range(3000)])
    assert {code_of(receive(connection)) for _ in range(3000)} == {None}
    assert b"lignum_consumer_lag_known 0" in call_as(node, eve, "/metrics").body
    assert call_as(node, eve, "/v1/consumers").status in (413, 429)
    process = pathlib.Path(f"/proc/{node.process.pid}")
    # Sanitizers multiply the memory of a process, and the time for the list.
    if not re.search(rb"__[at]san_init", (process / "exe").read_bytes()):
        assert int(re.search(r"VmHWM:\s+(\d+)", (process / "status").read_text())[1]) < 256 << 10
        wait_until(lambda: re.search(rb'lag_records{\w+="victim"',
                                     call_as(node, eve, "/metrics").body))
