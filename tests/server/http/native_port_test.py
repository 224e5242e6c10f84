"""Greedy and anonymous clients of the native port use up only their own share of a node."""

import concurrent.futures
import socket
import struct

import pytest

from tests.harness.certificates import unverified_tls
from tests.harness.protobuf import field
from tests.server.http.nodes import assert_peak_memory_below, native_frame, start_with_admin

TLS = unverified_tls()


def ask(connection, key, version, body):
    """Sends a Kafka request. Returns the reply, which is empty if the node has hung up."""
    request = struct.pack(">hhih", key, version, 1, 0) + body
    connection.sendall(struct.pack(">i", len(request)) + request)
    return connection.recv(65536)


def connect(node):
    return socket.create_connection((node.host, node.port), 60)


def log_in(node, cleanup, user, key):
    """Returns None if the node refuses the login."""
    connection = cleanup.enter_context(TLS.wrap_socket(connect(node)))
    ask(connection, 17, 1, b"\0\5PLAIN")
    token = f"\0{user}\0{key}".encode()
    reply = ask(connection, 36, 0, struct.pack(">i", len(token)) + token)
    return connection if reply[8:10] == b"\0\0" else None


def assert_serves_others(node):
    node.logctl("append", "app", stdin="x" * 200_000 + "\n")
    assert node.call("/v1/streams/app/records", b"x" * 200_000,
                     key=node.cluster.admin.key).status == 200


class TestNativePort:
    @pytest.fixture(scope="class")
    @classmethod
    def node(cls, class_cluster):
        node = start_with_admin(class_cluster, "--limits-memory", "192MiB",
                                "--limits-connections-per-user", "20")
        node.logctl("append", "app", "--create", stdin="first\n")
        return node

    def test_client_without_login_is_disconnected(self, node, cleanup):
        connection = cleanup.enter_context(connect(node))
        assert ask(connection, 18, 0, b"")
        assert connection.recv(1) == b""

    def test_user_gets_its_share_of_the_connections(self, node, cleanup):
        key = node.add_user("eve").key
        admitted = [each for _ in range(30) if (each := log_in(node, cleanup, "eve", key))]
        assert len(admitted) in range(10, 21)
        assert_serves_others(node)

    def test_unfinished_requests_delay_only_their_user(self, node, cleanup):
        key = node.add_user("mallory").key
        for size in [15 << 20] * 4 + [1 << 20] * 4:
            log_in(node, cleanup, "mallory", key).sendall(struct.pack(">ih", size, 0) + bytes(1000))
        assert_serves_others(node)


def pipeline(node, body, connections):
    """Sends a request 1,000 times on each connection, and waits for the replies."""
    hello = native_frame(1, field(10, field(1, 1)))
    requests = b"".join(native_frame(number, body) for number in range(2, 1002))

    def flood(_):
        with socket.create_connection((node.host, node.port), 120) as connection:
            connection.sendall(hello + requests)
            with connection.makefile("rb") as replies:
                for _ in range(1001):
                    replies.read(sum(struct.unpack("<8xII4x", replies.read(20))))
    with concurrent.futures.ThreadPoolExecutor(connections) as pool:
        list(pool.map(flood, range(connections)))


class TestFloods:
    """Floods the node with small but expensive requests."""

    @pytest.fixture(scope="class")
    @classmethod
    def node(cls, class_cluster):
        return class_cluster.start_node("--limits-memory", "192MiB")

    def test_pipelined_descriptions_and_lists_stay_within_the_memory(self, node):
        node.logctl("streams", "create", "wide", "--shards", "1024")
        for body in field(19, field(1, "wide")), field(18, b""):
            pipeline(node, body, 4)
            assert_peak_memory_below(node, 192)

    def test_hints_about_a_huge_json_record_stay_within_the_memory(self, node):
        node.logctl("append", "json", "--create", "--raw",
                    stdin='{"a":[0' + ",0" * 500_000 + "]}\n")
        with concurrent.futures.ThreadPoolExecutor(40) as pool:
            list(pool.map(node.call, ["/v1/streams/json/hint?query=b:1"] * 120))
        assert_peak_memory_below(node, 192)


class TestFailingChanges:
    @pytest.fixture(scope="class")
    @classmethod
    def node(cls, class_cluster):
        return start_with_admin(class_cluster)

    def test_changes_that_certainly_failed_are_logged_once_a_minute(self, node):
        for _ in range(5):
            node.run_logctl("users", "keys", "add", "missing")
        lines = node.log().splitlines()
        assert sum('"add key" name=missing' in line and "count=" not in line for line in lines) in \
            (1, 2)
