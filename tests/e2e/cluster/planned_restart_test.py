"""Tests that a planned restart fails no request, also behind the documented HAProxy."""

import collections
import concurrent.futures
import http.client
import select
import socket
import ssl
import subprocess
import threading

import pytest

from tests.harness import bearer, call, code_blocks, find_program, private_host, wait_until
from tests.harness.certificates import make_certificate
from tests.harness.network import status_of

RECORDS = "/v1/streams/app/records"


def add_node(cluster):
    return cluster.add_node(join=False, host=private_host(), port=7400, http_port=7402)


@pytest.fixture
def node(cluster):
    """A node that is not started yet."""
    cluster.new_token()
    return add_node(cluster)


def start(node, *flags):
    node.flags = ["--groups", "2", "--token-file", node.cluster.token, *flags]
    node.spawn()


def start_alone(node, *flags):
    start(node, *flags)
    wait_until(lambda: probe(node, "/trafficz?caught_up") == 200, "the node serves")
    node.logctl("append", "app", "--create", stdin="first\n")


def connect(node):
    connection = http.client.HTTPConnection(node.host, node.http_port, timeout=30)
    node.cluster.callback(connection.close)
    return connection


def probe(node, path):
    return status_of(node.url + path, timeout=30)


class TestOneNode:
    def test_node_serves_during_the_delay_but_repels_clients(self, node):
        start_alone(node, "--shutdown-delay", "1m")
        node.process.terminate()
        wait_until(lambda: probe(node, "/trafficz") == 503, "the probe fails")
        assert [probe(node, path) for path in ("/livez", "/readyz", "/trafficz?drain_404")] == \
            [200, 503, 404]
        # The delay extends the time limit of a shutdown.
        pytest.raises(subprocess.TimeoutExpired, node.process.wait, 5.5)
        connection = connect(node)
        connection.request("POST", RECORDS, b"second")
        reply = connection.getresponse()
        assert (reply.status, reply.headers["Connection"]) == (200, "close")
        node.logctl("append", "app", stdin="third\n")
        node.process.terminate()
        assert node.process.wait(20) == 0

    def test_running_append_outlasts_tails_and_idle_connections(self, node):
        start_alone(node)
        idle, tail = connect(node), connect(node)
        # This starts the node's producer, which would otherwise use up the two seconds of the
        # shutdown.
        idle.request("POST", RECORDS, b"early")
        idle.getresponse().read()
        tail.request("GET", RECORDS + "?follow=true&last=1")
        followed = tail.getresponse()
        append = node.cluster.enter_context(socket.create_connection((node.host, 7402), 30))
        append.sendall(f"POST {RECORDS} HTTP/1.1\r\nHost: localhost\r\nContent-Length: 6\r\n"
                       "Expect: 100-continue\r\n\r\n".encode())
        # Until the node has read the headers, it would close the connection as an idle one.
        interim = b"HTTP/1.1 100 Continue\r\n\r\n"
        assert append.recv(len(interim)) == interim
        append.sendall(b"sec")
        node.process.terminate()
        assert idle.sock.recv(1) == b""
        pytest.raises(http.client.IncompleteRead, followed.read)
        assert probe(node, "/livez") is None
        append.sendall(b"ond")
        assert append.recv(12) == b"HTTP/1.1 200"
        assert node.process.wait(20) == 0

    def test_syslog_sender_that_checks_its_connection_loses_nothing(self, node):
        start_alone(node, "--syslog-tcp", f"{node.host}:5514", "--syslog-stream", "app")
        sent = 0
        with socket.create_connection((node.host, 5514), 30) as sender:
            sender.sendall(b"<14>connected\n")
            wait_until(lambda: node.logctl("count", "app") == "2\n", "the connection is served")
            node.process.terminate()
            while not select.select([sender], [], [], 0.002)[0]:
                sender.sendall(b"<14>busy\n")
                sent += 1
            sender.sendall(b"<14>on its way when the node closed the connection\n")
        assert node.process.wait(20) == 0
        start_alone(node)
        assert int(node.logctl("count", "app")) == sent + 4


def start_haproxy(node):
    """Changes only the addresses and the directory of the documented text."""
    cluster = node.cluster
    (cluster.directory / "lignum-ca.pem").write_text(cluster.logctl("cluster", "certificate"))
    make_certificate(cluster.directory / "logs.pem", f"IP:{node.host}")
    text, = code_blocks("operating/load-balancer.md", "haproxy")
    text = text.replace("/etc/haproxy", str(cluster.directory)).replace(":443", f"{node.host}:7443")
    hosts = [each.host for each in cluster.nodes] + [private_host(), private_host()]
    for number in range(3):
        text = text.replace(f"10.0.0.{number + 1}", hosts[number])
    (cluster.directory / "haproxy.cfg").write_text(text)
    cluster.spawn(find_program("haproxy"), "-db", "-n", 100, "-f", "haproxy.cfg", log="haproxy.log")

    def listens():
        with socket.socket() as attempt:
            return attempt.connect_ex((node.host, 7443)) == 0
    wait_until(listens, "HAProxy listens")


def call_proxy_until(node, finished, key, *request):
    """Repeats a request on one connection, and never retries. Counts each failure, and "ok"."""
    context = ssl.create_default_context(cafile=node.cluster.directory / "logs.pem")
    connection = http.client.HTTPSConnection(node.host, 7443, timeout=60, context=context)
    node.cluster.callback(connection.close)
    outcomes = collections.Counter()
    while not finished.wait(0.03):
        connection.request(*request, headers=bearer(key))
        reply = connection.getresponse()
        body = reply.read()
        outcomes["ok" if reply.status == 200 else (reply.status, body)] += 1
    return outcomes


@pytest.mark.needs("haproxy")
class TestHaproxy:
    def test_rolling_restart_behind_the_documented_haproxy_fails_no_request(self, cluster, node):
        nodes = [node, add_node(cluster), add_node(cluster)]
        for each in nodes:
            start(each, "--peers", cluster.endpoint, "--shutdown-delay", "5s")
        wait_until(lambda: all(probe(each, "/readyz") == 200 for each in nodes),
                   "the cluster forms")
        key = cluster.add_admin().key
        cluster.logctl("streams", "create", "app", "--shards", "4")
        start_haproxy(node)
        pool = cluster.enter_context(concurrent.futures.ThreadPoolExecutor(4))
        finished = threading.Event()
        cluster.callback(finished.set)
        requests = [("POST", RECORDS, b"line")] * 2 + [("GET", RECORDS + "?last=1")]
        callers = [pool.submit(call_proxy_until, node, finished, key, *each) for each in requests]
        for each in nodes:
            assert each.stop(30) == 0
            each.spawn()
            wait_until(lambda: probe(each, "/readyz") == 200, f"{each.name} is ready")
        finished.set()
        outcomes = [caller.result() for caller in callers]
        assert [list(each) for each in outcomes] == [["ok"]] * 3
        assert int(cluster.logctl("count", "app")) == outcomes[0]["ok"] + outcomes[1]["ok"]

    def test_documented_haproxy_forwards_although_every_check_fails(self, node):
        start_alone(node, "--shutdown-delay", "1m")
        node.process.terminate()
        start_haproxy(node)
        directory = node.cluster.directory
        wait_until(lambda: "0 active" in (directory / "haproxy.log").read_text(),
                   "no server is left")
        context = ssl.create_default_context(cafile=directory / "logs.pem")
        assert call(f"https://{node.host}:7443/livez", tls=context).status == 200
