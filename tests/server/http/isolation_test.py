#!/usr/bin/env -S python3 -B
"""Slow, greedy and anonymous HTTP clients use up only their own share of a node.

    tests/server/http/isolation_test.py build/dev/bin
"""

import http.client
import json
import resource
import select
import signal
import socket
import ssl

from http_case import HttpCase, main, wait_until
from node import freeze

RECORDS = "/v1/streams/app/records"
_, FILES = resource.getrlimit(resource.RLIMIT_NOFILE)
resource.setrlimit(resource.RLIMIT_NOFILE, (FILES, FILES))
TLS = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
TLS.check_hostname = False
TLS.verify_mode = ssl.CERT_NONE


def head(method, path, key=None, **headers):
    lines = [f"{method} {path} HTTP/1.1", "Host: localhost"]
    lines += [f"Authorization: Bearer {key}"] if key else []
    lines += [f"{name.replace('_', '-')}: {value}" for name, value in headers.items()]
    return ("\r\n".join(lines) + "\r\n\r\n").encode()


def status_of(connection):
    """Reads the next final reply."""
    reply = http.client.HTTPResponse(connection)
    reply.begin()
    reply.read()
    return reply.status


class IsolationCase(HttpCase):
    def connect(self, data=b"", tls=False, receive_buffer=None, source=None):
        connection = socket.socket()
        connection.settimeout(60)
        if source:
            connection.bind((source, 0))
        if receive_buffer:
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, receive_buffer)
        connection.connect(("127.0.0.1", self.node.port()))
        connection = TLS.wrap_socket(connection) if tls else connection
        self.addCleanup(connection.close)
        connection.sendall(data)
        return connection

    def suspend_node(self):
        freeze(self.node.process)
        self.addCleanup(self.node.process.send_signal, signal.SIGCONT)

    def pool(self, name):
        pools = json.loads(self.logctl("stat", "-o", "json").stdout)["pools"]
        return next(pool for pool in pools if pool["name"] == name)

    def assert_serves_others(self):
        for path in "/livez", "/", "/metrics", "/v1/streams":
            self.assertEqual(self.call(path, key=self.admin).status, 200, path)
        self.assertEqual(self.call(RECORDS, b"x" * 200_000, key=self.admin).status, 200)


class WithUsers(IsolationCase):
    @classmethod
    def flags(cls):
        return ["--limits-memory", "256MiB"]

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.eve = cls.add_user("eve", "--read", "app", "--write", "app")
        cls.nobody = cls.add_user("prometheus")
        cls.logctl("append", "app", "--create", input="first\n")

    def test_anonymous_clients_get_no_worker_and_are_disconnected(self):
        user = self.connect(head("GET", "/v1/streams", self.eve))
        self.assertEqual(status_of(user), 200)
        for _ in range(300):
            self.connect(head("GET", "/") * 60, receive_buffer=4096)
        self.connect()
        self.connect(b"\x16\x03\x01")
        prober = self.connect(head("GET", "/livez"), tls=True)
        self.assertEqual(status_of(prober), 200)
        self.assert_serves_others()
        self.assertEqual(self.pool("http_workers")["used"], 0)
        wait_until(lambda: self.pool("logins")["used"] == 0, "the login deadline")
        self.assertEqual(prober.recv(1), b"")
        user.sendall(head("GET", "/v1/streams", self.eve))
        self.assertEqual(status_of(user), 200)

    def test_head_has_at_most_256_lines(self):
        for count, status in (250, 200), (260, 413):
            headers = {f"h{i}": "" for i in range(count)}
            self.assertEqual(status_of(self.connect(head("GET", "/livez", **headers))), status)

    def test_request_overtakes_the_expensive_heads_of_another_user(self):
        flood = [self.connect(head("GET", "/v1/streams", self.eve)) for _ in range(400)]
        other = self.connect(head("GET", "/v1/streams", self.admin))
        for connection in *flood, other:
            self.assertEqual(status_of(connection), 200)
        # The node finds all requests at once, and the other user's comes last.
        self.suspend_node()
        replies = self.enterContext(select.epoll())
        for connection in *flood, other:
            replies.register(connection, select.EPOLLIN | select.EPOLLONESHOT)
            connection.sendall(head("GET", "/livez" if connection is other else "/livez?" + "a&" * 950))
        self.node.process.send_signal(signal.SIGCONT)
        # epoll reports sockets in the order in which they became readable.
        order = [replies.poll(60, 1)[0][0] for _ in range(len(flood) + 1)]
        self.assertLess(order.index(other.fileno()), len(flood) * 3 // 4)

    def test_body_waits_for_memory_of_its_own_account(self):
        large = head("POST", RECORDS, self.eve, Content_Length=60 << 20, Expect="100-continue")
        slow = self.connect(large)
        self.assertIn(b"100 Continue", slow.recv(100))
        second = self.connect(large)
        wait_until(lambda: self.pool("memory")["waiting"] == 1, "the second body to wait")
        chunked = self.connect(head("POST", RECORDS, self.eve, Transfer_Encoding="chunked") +
                               b"3\r\nabc\r\n0\r\n\r\n")
        wait_until(lambda: self.pool("memory")["waiting"] == 2, "the chunked body to wait")
        self.assert_serves_others()
        self.assertEqual(self.call(RECORDS + "?limit=1", key=self.eve).status, 200)
        self.assertEqual(self.pool("memory")["largest"][0]["account"], "eve")
        self.assertIn(b'user="eve"', self.call("/metrics", key=self.admin).body)
        self.assertNotIn(b'user="eve"', self.call("/metrics", key=self.nobody).body)
        second.close()
        slow.close()
        self.assertEqual(status_of(chunked), 200)

    def test_chunked_body_and_pipelined_request_over_tls(self):
        lines = b"".join(b"%06d %s\n" % (i, b"y" * 992) for i in range(500))
        chunks = b"".join(b"c350\r\n%s\r\n" % lines[at:at + 50_000] for at in range(0, len(lines), 50_000))
        path = "/v1/streams/chunks/records"
        connection = self.connect(head("POST", path, self.admin, Transfer_Encoding="chunked") + chunks +
                                  b"0\r\n\r\n" + head("GET", path, self.admin, Connection="close"), tls=True)
        replies = connection.makefile("rb").read()
        self.assertEqual(replies.count(b"HTTP/1.1 200"), 2)
        self.assertEqual(replies.count(b"y" * 992), 500)

    def test_websocket_over_tls(self):
        upgrade = head("GET", "/loki/api/v1/tail?query=%7Bstream%3D%22live%22%7D", self.admin,
                       Connection="Upgrade", Upgrade="websocket", Sec_WebSocket_Version=13,
                       Sec_WebSocket_Key="AAAAAAAAAAAAAAAAAAAAAA==")
        self.call("/v1/streams/live/records", b"z" * 100_000 + b"end", key=self.admin)
        connection = self.connect(upgrade, tls=True)
        received = b""
        for sent, expected in (b"", b"zzzend"), (b"\x89\x82\0\0\0\0hi", b"\x8a\x02hi"):
            connection.sendall(sent)
            while expected not in received:
                more = connection.recv(65536)
                self.assertTrue(more, received[:200])
                received += more

    def test_followers_need_a_permission_and_stop_at_their_share(self):
        self.assertEqual(status_of(self.connect(head("GET", "/v1/streams/*/records?follow", self.nobody))), 403)
        follow = RECORDS + "?follow"
        for _ in range(128):
            self.assertIn(b" 200 ", self.connect(head("GET", follow, self.eve)).recv(100))
        self.assertEqual(status_of(self.connect(head("GET", follow, self.eve))), 429)
        self.assertEqual(self.call(RECORDS + "?limit=1", key=self.eve).status, 200)
        self.assertEqual(self.call(follow + "&last=1&limit=1", key=self.admin).status, 200)


class NewConnections(IsolationCase):
    @classmethod
    def flags(cls):
        # The node's backlog then holds 1,024 connections.
        return ["--limits-connections-per-user", "100"]

    def flood(self, count):
        """Returns the connections that start a handshake, after checking that another address overtakes them."""
        output = ssl.MemoryBIO()
        self.assertRaises(ssl.SSLWantReadError, TLS.wrap_bio(ssl.MemoryBIO(), output).do_handshake)
        hello = output.read()
        # The node finds all connections in the kernel's backlog, and the other address's comes last.
        self.suspend_node()
        flood = [self.connect(hello) for _ in range(count)]
        other = self.connect(hello, source="127.0.0.2")
        replies = self.enterContext(select.epoll())
        for connection in *flood, other:
            replies.register(connection, select.EPOLLIN | select.EPOLLONESHOT)
        self.node.process.send_signal(signal.SIGCONT)
        order = [replies.poll(60, 1)[0][0] for _ in range(len(flood) + 1)]
        self.assertLess(order.index(other.fileno()), len(flood) - 32)
        self.assertEqual(other.recv(1), b"\x16")
        return flood

    def test_burst_is_answered_without_delaying_another_address(self):
        self.assertEqual({connection.recv(1) for connection in self.flood(800)}, {b"\x16"})

    def test_full_backlog_spares_another_address(self):
        self.flood(min(2500, FILES // 2))


class LittleMemory(IsolationCase):
    has_users = False

    @classmethod
    def flags(cls):
        return ["--limits-memory", "192MiB"]

    def test_chunked_bodies_beyond_the_share_wait_and_all_succeed(self):
        request = head("POST", RECORDS, Transfer_Encoding="chunked") + b"11170\r\n" + b"x" * 70_000 + b"\r\n"
        agents = [self.connect(request[:1000]) for _ in range(600)]
        wait_until(lambda: self.pool("memory")["waiting"] > 0, "bodies to wait")
        for agent in agents:
            agent.sendall(request[1000:] + b"0\r\n\r\n")
        self.assertEqual({status_of(agent) for agent in agents}, {200})


class FewConnections(IsolationCase):
    @classmethod
    def flags(cls):
        return ["--limits-connections-per-user", "20"]

    def test_connections_of_a_user_stop_at_its_share(self):
        eve = self.add_user("eve")
        statuses = [status_of(self.connect(head("GET", "/v1/streams", eve))) for _ in range(40)]
        self.assertEqual([statuses[0], statuses[-1]], [200, 429])
        self.assertLessEqual(statuses.count(200), 20)
        self.assertEqual(self.call("/livez", key=eve).status, 200)
        self.assert_serves_others()


class Listings(IsolationCase):
    @classmethod
    def flags(cls):
        return ["--streams-shards", "1"]

    def test_long_listings_wait_for_search_slots(self):
        creations = [self.connect(head("PUT", f"/v1/streams/s{n}", self.admin, Content_Length=0)) for n in range(500)]
        self.assertLessEqual({status_of(each) for each in creations}, {200, 201})

        def some_have_waited():
            listings = [self.connect(head("GET", "/v1/streams", self.admin)) for _ in range(100)]
            self.assertEqual({status_of(each) for each in listings}, {200})
            for each in listings:
                each.close()
            return self.pool("searches")["waits"] > 0
        wait_until(some_have_waited, "a listing to wait for a slot")


class WithoutUsers(IsolationCase):
    has_users = False

    def test_burst_of_agents_from_one_address_waits_for_workers(self):
        request = head("POST", "/v1/streams/agents/records", Content_Length=4) + b"line"
        agents = [self.connect(request[:-1]) for _ in range(min(2000, FILES // 8))]
        for agent in agents:
            agent.sendall(request[-1:])
        self.assertEqual({status_of(agent) for agent in agents}, {200})
        self.assertEqual(len(self.records("agents")), len(agents))


if __name__ == "__main__":
    main()
