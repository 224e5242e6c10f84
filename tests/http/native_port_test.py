#!/usr/bin/env -S python3 -B
"""Greedy and anonymous clients of the native port use up only their own share of a node.

    tests/http/native_port_test.py build/dev/bin
"""

import socket
import ssl
import struct

from http_case import HttpCase, main

TLS = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
TLS.check_hostname = False
TLS.verify_mode = ssl.CERT_NONE


def ask(connection, key, version, body):
    """Sends a Kafka request. Returns the reply, which is empty if the node has hung up."""
    request = struct.pack(">hhih", key, version, 1, 0) + body
    connection.sendall(struct.pack(">i", len(request)) + request)
    return connection.recv(65536)


class NativePort(HttpCase):
    @classmethod
    def flags(cls):
        return ["--limits-memory", "192MiB", "--limits-connections", "20"]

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


if __name__ == "__main__":
    main()
