"""Slow, greedy and anonymous HTTP clients use up only their own share of a node."""

import http.client
import resource
import select
import signal
import socket
import ssl

import pytest

from tests.harness import freeze, wait_until
from tests.harness.certificates import unverified_tls
from tests.server.http.nodes import resource_pool, start_with_admin

RECORDS = "/v1/streams/app/records"
_, FILES = resource.getrlimit(resource.RLIMIT_NOFILE)
resource.setrlimit(resource.RLIMIT_NOFILE, (FILES, FILES))
TLS = unverified_tls()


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


@pytest.fixture
def connect(node, cleanup):
    """A function that opens a connection for the rest of the test, and sends `data`."""
    def opened(data=b"", tls=False, receive_buffer=None, source=None):
        connection = socket.socket()
        connection.settimeout(60)
        if source:
            connection.bind((source, 0))
        if receive_buffer:
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, receive_buffer)
        connection.connect(("127.0.0.1", node.http_port))
        connection = TLS.wrap_socket(connection) if tls else connection
        cleanup.callback(connection.close)
        connection.sendall(data)
        return connection
    return opened


def suspend_node(node, cleanup):
    freeze(node.process)
    cleanup.callback(node.process.send_signal, signal.SIGCONT)


def assert_serves_others(node):
    for path in "/livez", "/", "/metrics", "/v1/streams":
        assert node.call(path, key=node.cluster.admin.key).status == 200, path
    assert node.call(RECORDS, b"x" * 200_000, key=node.cluster.admin.key).status == 200


class TestWithUsers:
    @pytest.fixture(scope="class")
    @classmethod
    def node(cls, class_cluster):
        node = start_with_admin(class_cluster, "--limits-memory", "256MiB")
        node.logctl("append", "app", "--create", stdin="first\n")
        return node

    @pytest.fixture(scope="class")
    @classmethod
    def eve(cls, node):
        return node.add_user("eve", "--read", "app", "--write", "app").key

    @pytest.fixture(scope="class")
    @classmethod
    def nobody(cls, node):
        return node.add_user("prometheus").key

    def test_anonymous_clients_get_no_worker_and_are_disconnected(self, node, connect, eve):
        user = connect(head("GET", "/v1/streams", eve))
        assert status_of(user) == 200
        for _ in range(300):
            connect(head("GET", "/") * 60, receive_buffer=4096)
        connect()
        connect(b"\x16\x03\x01")
        prober = connect(head("GET", "/livez"), tls=True)
        assert status_of(prober) == 200
        assert_serves_others(node)
        assert resource_pool(node, "http_workers")["used"] == 0
        wait_until(lambda: resource_pool(node, "logins")["used"] == 0, "the login deadline")
        assert prober.recv(1) == b""
        user.sendall(head("GET", "/v1/streams", eve))
        assert status_of(user) == 200

    def test_head_has_at_most_256_lines(self, connect):
        for count, status in (250, 200), (260, 413):
            headers = {f"h{i}": "" for i in range(count)}
            assert status_of(connect(head("GET", "/livez", **headers))) == status

    def test_request_overtakes_the_expensive_heads_of_another_user(self, node, admin, connect,
                                                                   cleanup, eve):
        flood = [connect(head("GET", "/v1/streams", eve)) for _ in range(400)]
        other = connect(head("GET", "/v1/streams", admin))
        for connection in *flood, other:
            assert status_of(connection) == 200
        # The node finds all requests at once, and the other user's comes last.
        suspend_node(node, cleanup)
        replies = cleanup.enter_context(select.epoll())
        for connection in *flood, other:
            replies.register(connection, select.EPOLLIN | select.EPOLLONESHOT)
            connection.sendall(head("GET", "/livez" if connection is other
                                    else "/livez?" + "a&" * 950))
        node.process.send_signal(signal.SIGCONT)
        # epoll reports sockets in the order in which they became readable.
        order = [replies.poll(60, 1)[0][0] for _ in range(len(flood) + 1)]
        assert order.index(other.fileno()) < len(flood) * 3 // 4

    def test_body_waits_for_memory_of_its_own_account(self, node, admin, connect, eve, nobody):
        large = head("POST", RECORDS, eve, Content_Length=60 << 20, Expect="100-continue")
        slow = connect(large)
        assert b"100 Continue" in slow.recv(100)
        second = connect(large)
        wait_until(lambda: resource_pool(node, "memory")["waiting"] == 1, "the second body to wait")
        chunked = connect(head("POST", RECORDS, eve, Transfer_Encoding="chunked")
                          + b"3\r\nabc\r\n0\r\n\r\n")
        wait_until(lambda: resource_pool(node, "memory")["waiting"] == 2,
                   "the chunked body to wait")
        assert_serves_others(node)
        assert node.call(RECORDS + "?limit=1", key=eve).status == 200
        assert resource_pool(node, "memory")["largest"][0]["account"] == "eve"
        assert b'user="eve"' in node.call("/metrics", key=admin).body
        assert b'user="eve"' not in node.call("/metrics", key=nobody).body
        second.close()
        slow.close()
        assert status_of(chunked) == 200

    def test_chunked_body_and_pipelined_request_over_tls(self, admin, connect):
        lines = b"".join(b"%06d %s\n" % (i, b"y" * 992) for i in range(500))
        chunks = b"".join(b"c350\r\n%s\r\n" % lines[at:at + 50_000]
                          for at in range(0, len(lines), 50_000))
        path = "/v1/streams/chunks/records"
        connection = connect(head("POST", path, admin, Transfer_Encoding="chunked") + chunks
                             + b"0\r\n\r\n" + head("GET", path, admin,
                                                   Connection="close"), tls=True)
        replies = connection.makefile("rb").read()
        assert replies.count(b"HTTP/1.1 200") == 2
        assert replies.count(b"y" * 992) == 500

    def test_websocket_over_tls(self, node, admin, connect):
        upgrade = head("GET", "/loki/api/v1/tail?query=%7Bstream%3D%22live%22%7D", admin,
                       Connection="Upgrade", Upgrade="websocket", Sec_WebSocket_Version=13,
                       Sec_WebSocket_Key="AAAAAAAAAAAAAAAAAAAAAA==")
        node.call("/v1/streams/live/records", b"z" * 100_000 + b"end", key=admin)
        connection = connect(upgrade, tls=True)
        received = b""
        for sent, expected in (b"", b"zzzend"), (b"\x89\x82\0\0\0\0hi", b"\x8a\x02hi"):
            connection.sendall(sent)
            while expected not in received:
                more = connection.recv(65536)
                assert more, received[:200]
                received += more

    def test_followers_need_a_permission_and_stop_at_their_share(self, node, admin, connect, eve,
                                                                 nobody):
        assert status_of(connect(head("GET", "/v1/streams/*/records?follow", nobody))) == 403
        follow = RECORDS + "?follow"
        for _ in range(128):
            assert b" 200 " in connect(head("GET", follow, eve)).recv(100)
        assert status_of(connect(head("GET", follow, eve))) == 429
        assert node.call(RECORDS + "?limit=1", key=eve).status == 200
        assert node.call(follow + "&last=1&limit=1", key=admin).status == 200


def flood_with_handshakes(node, connect, cleanup, count):
    """Returns connections that start a handshake. Another address must overtake them."""
    output = ssl.MemoryBIO()
    pytest.raises(ssl.SSLWantReadError, TLS.wrap_bio(ssl.MemoryBIO(), output).do_handshake)
    hello = output.read()
    # The node finds all connections in the kernel's backlog, and the other address's comes last.
    suspend_node(node, cleanup)
    flood = [connect(hello) for _ in range(count)]
    other = connect(hello, source="127.0.0.2")
    replies = cleanup.enter_context(select.epoll())
    for connection in *flood, other:
        replies.register(connection, select.EPOLLIN | select.EPOLLONESHOT)
    node.process.send_signal(signal.SIGCONT)
    order = [replies.poll(60, 1)[0][0] for _ in range(len(flood) + 1)]
    assert order.index(other.fileno()) < len(flood) - 32
    assert other.recv(1) == b"\x16"
    return flood


class TestNewConnections:
    @pytest.fixture(scope="class")
    @classmethod
    def node(cls, class_cluster):
        # The node's backlog then holds 1,024 connections.
        return start_with_admin(class_cluster, "--limits-connections-per-user", "100")

    def test_burst_is_answered_without_delaying_another_address(self, node, connect, cleanup):
        assert {connection.recv(1)
                for connection in flood_with_handshakes(node, connect, cleanup, 800)} == {b"\x16"}

    def test_full_backlog_spares_another_address(self, node, connect, cleanup):
        flood_with_handshakes(node, connect, cleanup, min(2500, FILES // 2))


class TestLittleMemory:
    @pytest.fixture(scope="class")
    @classmethod
    def node(cls, class_cluster):
        return class_cluster.start_node("--limits-memory", "192MiB")

    def test_chunked_bodies_beyond_the_share_wait_and_all_succeed(self, node, connect):
        request = head("POST", RECORDS,
                       Transfer_Encoding="chunked") + b"11170\r\n" + b"x" * 70_000 + b"\r\n"
        agents = [connect(request[:1000]) for _ in range(600)]
        wait_until(lambda: resource_pool(node, "memory")["waiting"] > 0, "bodies to wait")
        for agent in agents:
            agent.sendall(request[1000:] + b"0\r\n\r\n")
        assert {status_of(agent) for agent in agents} == {200}


class TestFewConnections:
    @pytest.fixture(scope="class")
    @classmethod
    def node(cls, class_cluster):
        return start_with_admin(class_cluster, "--limits-connections-per-user", "20")

    def test_connections_of_a_user_stop_at_its_share(self, node, connect):
        eve = node.add_user("eve").key
        statuses = [status_of(connect(head("GET", "/v1/streams", eve))) for _ in range(40)]
        assert [statuses[0], statuses[-1]] == [200, 429]
        assert statuses.count(200) <= 20
        assert node.call("/livez", key=eve).status == 200
        assert_serves_others(node)


class TestListings:
    @pytest.fixture(scope="class")
    @classmethod
    def node(cls, class_cluster):
        return start_with_admin(class_cluster, "--streams-shards", "1")

    def test_long_listings_wait_for_search_slots(self, node, admin, connect):
        creations = [connect(head("PUT", f"/v1/streams/s{n}", admin, Content_Length=0))
                     for n in range(500)]
        assert {status_of(each) for each in creations} <= {200, 201}

        def some_have_waited():
            listings = [connect(head("GET", "/v1/streams", admin)) for _ in range(100)]
            assert {status_of(each) for each in listings} == {200}
            for each in listings:
                each.close()
            return resource_pool(node, "searches")["waits"] > 0
        wait_until(some_have_waited, "a listing to wait for a slot")


class TestWithoutUsers:
    @pytest.fixture(scope="class")
    @classmethod
    def node(cls, class_cluster):
        return class_cluster.start_node()

    def test_burst_of_agents_from_one_address_waits_for_workers(self, node, connect):
        request = head("POST", "/v1/streams/agents/records", Content_Length=4) + b"line"
        agents = [connect(request[:-1]) for _ in range(min(2000, FILES // 8))]
        for agent in agents:
            agent.sendall(request[-1:])
        assert {status_of(agent) for agent in agents} == {200}
        assert len(node.records("agents")) == len(agents)
