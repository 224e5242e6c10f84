#!/usr/bin/env -S python3 -B
"""Greedy and anonymous clients of the native port use up only their own share of a node.

    tests/server/http/native_port_test.py build/dev/bin
"""

import concurrent.futures
import pathlib
import re
import socket
import ssl
import struct
import sys

from http_case import HttpCase, field, main

sys.path.append(str(pathlib.Path(__file__).parents[1] / "kafka"))
from tests.harness.kafka_wire import crc32c  # noqa: E402

TLS = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
TLS.check_hostname = False
TLS.verify_mode = ssl.CERT_NONE


def ask(connection, key, version, body):
    """Sends a Kafka request. Returns the reply, which is empty if the node has hung up."""
    request = struct.pack(">hhih", key, version, 1, 0) + body
    connection.sendall(struct.pack(">i", len(request)) + request)
    return connection.recv(65536)


def native_message(number, body):
    header = field(1, number) + body
    prefix = b"LGNM\1\0\0\0" + struct.pack("<II", len(header), 0)
    return prefix + struct.pack("<I", crc32c(prefix + header)) + header


class NativePort(HttpCase):
    @classmethod
    def flags(cls):
        return ["--limits-memory", "192MiB", "--limits-connections-per-user", "20"]

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.logctl("append", "app", "--create", input="first\n")

    def connect(self):
        connection = socket.create_connection(("127.0.0.1", int(self.node.endpoint.split(":")[1])), 60)
        self.addCleanup(connection.close)
        return connection

    def log_in(self, user, key):
        """Returns None if the node refuses the login."""
        connection = TLS.wrap_socket(self.connect())
        self.addCleanup(connection.close)
        ask(connection, 17, 1, b"\0\5PLAIN")
        token = f"\0{user}\0{key}".encode()
        reply = ask(connection, 36, 0, struct.pack(">i", len(token)) + token)
        return connection if reply[8:10] == b"\0\0" else None

    def assert_serves_others(self):
        self.logctl("append", "app", input="x" * 200_000 + "\n")
        self.assertEqual(self.call("/v1/streams/app/records", b"x" * 200_000, key=self.admin).status, 200)

    def test_client_without_login_is_disconnected(self):
        connection = self.connect()
        self.assertTrue(ask(connection, 18, 0, b""))
        self.assertEqual(connection.recv(1), b"")

    def test_user_gets_its_share_of_the_connections(self):
        key = self.add_user("eve")
        admitted = [each for _ in range(30) if (each := self.log_in("eve", key))]
        self.assertIn(len(admitted), range(10, 21))
        self.assert_serves_others()

    def test_unfinished_requests_delay_only_their_user(self):
        key = self.add_user("mallory")
        for size in [15 << 20] * 4 + [1 << 20] * 4:
            self.log_in("mallory", key).sendall(struct.pack(">ih", size, 0) + bytes(1000))
        self.assert_serves_others()


class Floods(HttpCase):
    """Floods the node with small but expensive requests."""

    has_users = False

    @classmethod
    def flags(cls):
        return ["--limits-memory", "192MiB"]

    def pipeline(self, body, connections):
        """Sends a request 1,000 times on each connection, and waits for the replies."""
        hello = native_message(1, field(10, field(1, 1)))
        requests = b"".join(native_message(number, body) for number in range(2, 1002))

        def flood(_):
            with socket.create_connection(("127.0.0.1", int(self.node.endpoint.split(":")[1])), 120) as connection:
                connection.sendall(hello + requests)
                with connection.makefile("rb") as replies:
                    for _ in range(1001):
                        replies.read(sum(struct.unpack("<8xII4x", replies.read(20))))
        with concurrent.futures.ThreadPoolExecutor(connections) as pool:
            list(pool.map(flood, range(connections)))

    def assert_within_memory(self):
        status = pathlib.Path(f"/proc/{self.node.process.pid}/status").read_text()
        # A sanitizer build uses much more memory.
        if b"__asan_init" not in (self.node.programs / "logd").read_bytes():
            self.assertLess(int(re.search(r"VmHWM:\s*(\d+)", status)[1]), 192 << 10)

    def test_pipelined_descriptions_and_lists_stay_within_the_memory(self):
        self.logctl("streams", "create", "wide", "--shards", "1024")
        for body in field(19, field(1, "wide")), field(18, b""):
            self.pipeline(body, 4)
            self.assert_within_memory()

    def test_hints_about_a_huge_json_record_stay_within_the_memory(self):
        self.logctl("append", "json", "--create", "--raw", input='{"a":[0' + ",0" * 500_000 + "]}\n")
        with concurrent.futures.ThreadPoolExecutor(40) as pool:
            list(pool.map(self.call, ["/v1/streams/json/hint?query=b:1"] * 120))
        self.assert_within_memory()


class FailingChanges(HttpCase):
    def test_changes_that_certainly_failed_are_logged_once_a_minute(self):
        for _ in range(5):
            self.logctl("users", "keys", "add", "missing", check=False)
        lines = (self.directory / "log").read_text().splitlines()
        self.assertIn(sum('"add key" name=missing' in line and "count=" not in line for line in lines), (1, 2))


if __name__ == "__main__":
    main()
