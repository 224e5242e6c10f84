"""Tests that a planned restart fails no request. Without HAProxy, its documented configuration is skipped."""

import collections
import concurrent.futures
import http.client
import itertools
import os
import pathlib
import secrets
import select
import shutil
import socket
import ssl
import subprocess
import tempfile
import threading
import unittest

from node_case import ConcurrentSuite, NodeCase, main
from http_case import code_blocks, key_in

HAPROXY = shutil.which("haproxy", path=os.environ["PATH"] + ":/usr/sbin")
# Each test has its own loopback addresses, so that the fixed ports are free.
# ctest can run this script twice at the same time, once with several threads.
NETWORKS = itertools.count(221 if "LOGD_REACTOR_THREADS" in os.environ else 201)
RECORDS = "/v1/streams/app/records"


class Restart(NodeCase):
    def setUp(self):
        self.directory = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        (self.directory / "token").write_text(secrets.token_hex(32))
        prefix = f"127.{os.getpid() % 200 + 20}.{next(NETWORKS)}"
        self.hosts = [f"{prefix}.{number}" for number in (1, 2, 3)]
        self.host = self.hosts[0]

    def spawn(self, *command, **options):
        process = self.enterContext(subprocess.Popen(command, **options))
        self.addCleanup(process.kill)
        return process

    def start(self, host, *flags):
        return self.spawn(self.programs / "logd", "--data", self.directory / host, "--groups", "2", "--listen",
                          f"{host}:7400", "--token-file", self.directory / "token", *flags)

    def start_alone(self, *flags):
        node = self.start(self.host, *flags)
        self.wait_until(lambda: self.probe("/trafficz?caught_up") == 200, "the node serves")
        self.client("append", "app", "--create", stdin="first\n")
        return node

    def command(self, *words):
        return [self.programs / "logctl", "--token-file", self.directory / "token", "--timeout", "30s",
                "--endpoints", ",".join(f"{host}:7400" for host in self.hosts), *words]

    def client(self, *words, stdin=""):
        return subprocess.check_output(self.command(*words), input=stdin, text=True, timeout=90)

    def connect(self, host=None):
        connection = http.client.HTTPConnection(host or self.host, 7402, timeout=30)
        self.addCleanup(connection.close)
        return connection

    def probe(self, path, host=None):
        connection = self.connect(host)
        try:
            connection.request("GET", path)
            return connection.getresponse().status
        except OSError:
            return None
        finally:
            connection.close()

    def test_node_serves_during_the_delay_but_repels_clients(self):
        node = self.start_alone("--shutdown-delay", "1m")
        node.terminate()
        self.wait_until(lambda: self.probe("/trafficz") == 503, "the probe fails")
        self.assertEqual([self.probe(path) for path in ("/livez", "/readyz", "/trafficz?drain_404")], [200, 503, 404])
        # The delay extends the time limit of a shutdown.
        self.assertRaises(subprocess.TimeoutExpired, node.wait, 5.5)
        connection = self.connect()
        connection.request("POST", RECORDS, b"second")
        reply = connection.getresponse()
        self.assertEqual((reply.status, reply.headers["Connection"]), (200, "close"))
        self.client("append", "app", stdin="third\n")
        node.terminate()
        self.assertEqual(node.wait(20), 0)

    def test_running_append_outlasts_tails_and_idle_connections(self):
        node = self.start_alone()
        idle, tail = self.connect(), self.connect()
        # This starts the node's producer, which would otherwise use up the two seconds of the shutdown.
        idle.request("POST", RECORDS, b"early")
        idle.getresponse().read()
        tail.request("GET", RECORDS + "?follow=true&last=1")
        followed = tail.getresponse()
        append = self.enterContext(socket.create_connection((self.host, 7402), 30))
        append.sendall(f"POST {RECORDS} HTTP/1.1\r\nHost: localhost\r\nContent-Length: 6\r\n\r\nsec".encode())
        node.terminate()
        self.assertEqual(idle.sock.recv(1), b"")
        self.assertRaises(http.client.IncompleteRead, followed.read)
        self.assertIsNone(self.probe("/livez"))
        append.sendall(b"ond")
        self.assertEqual(append.recv(12), b"HTTP/1.1 200")
        self.assertEqual(node.wait(20), 0)

    def test_syslog_sender_that_checks_its_connection_loses_nothing(self):
        node = self.start_alone("--syslog-tcp", f"{self.host}:5514", "--syslog-stream", "app")
        sent = 0
        with socket.create_connection((self.host, 5514), 30) as sender:
            sender.sendall(b"<14>connected\n")
            self.wait_until(lambda: self.client("count", "app") == "2\n", "the connection is served")
            node.terminate()
            while not select.select([sender], [], [], 0.002)[0]:
                sender.sendall(b"<14>busy\n")
                sent += 1
            sender.sendall(b"<14>on its way when the node closed the connection\n")
        self.assertEqual(node.wait(20), 0)
        self.start_alone()
        self.assertEqual(int(self.client("count", "app")), sent + 4)

    def start_haproxy(self, **options):
        """Changes only the addresses and the directory of the documented text."""
        (self.directory / "lignum-ca.pem").write_text(self.client("cluster", "certificate"))
        (self.directory / "logs.pem").write_bytes(subprocess.check_output(
            ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj",
             "/CN=logs", "-addext", f"subjectAltName=IP:{self.host}", "-keyout", "-"], stderr=subprocess.DEVNULL))
        text, = code_blocks("operating/load-balancer.md", "haproxy")
        text = text.replace("/etc/haproxy", str(self.directory)).replace(":443", f"{self.host}:7443")
        (self.directory / "haproxy.cfg").write_text(text.replace("10.0.0.", self.host[:-1]))
        self.spawn(HAPROXY, "-db", "-n", "100", "-f", self.directory / "haproxy.cfg", **options)

        def listens():
            with socket.socket() as attempt:
                return attempt.connect_ex((self.host, 7443)) == 0
        self.wait_until(listens, "HAProxy listens")

    def call_proxy_until(self, finished, key, *request):
        """Repeats a request on one connection, and never retries. Returns how often each failure or "ok" occurred."""
        context = ssl.create_default_context(cafile=self.directory / "logs.pem")
        connection = http.client.HTTPSConnection(self.host, 7443, timeout=60, context=context)
        self.addCleanup(connection.close)
        outcomes = collections.Counter()
        while not finished.wait(0.03):
            connection.request(*request, headers={"Authorization": f"Bearer {key}"})
            reply = connection.getresponse()
            body = reply.read()
            outcomes["ok" if reply.status == 200 else (reply.status, body)] += 1
        return outcomes

    @unittest.skipUnless(HAPROXY, "HAProxy is not installed")
    def test_rolling_restart_behind_the_documented_haproxy_fails_no_request(self):
        flags = "--peers", ",".join(f"{host}:7400" for host in self.hosts), "--shutdown-delay", "5s"
        nodes = {host: self.start(host, *flags) for host in self.hosts}
        self.wait_until(lambda: all(self.probe("/readyz", host) == 200 for host in nodes), "the cluster has formed")
        key = key_in(self.client("users", "add", "ada", "--admin"))
        self.client("streams", "create", "app", "--shards", "4")
        self.start_haproxy()
        pool, finished = self.enterContext(concurrent.futures.ThreadPoolExecutor(4)), threading.Event()
        self.addCleanup(finished.set)
        callers = [pool.submit(self.call_proxy_until, finished, key, *request)
                   for request in [("POST", RECORDS, b"line")] * 2 + [("GET", RECORDS + "?last=1")]]
        for host, node in nodes.items():
            node.terminate()
            self.assertEqual(node.wait(30), 0)
            self.start(host, *flags)
            self.wait_until(lambda: self.probe("/readyz", host) == 200, f"{host} is ready")
        finished.set()
        outcomes = [caller.result() for caller in callers]
        self.assertEqual([list(each) for each in outcomes], [["ok"]] * 3)
        self.assertEqual(int(self.client("count", "app")), outcomes[0]["ok"] + outcomes[1]["ok"])

    @unittest.skipUnless(HAPROXY, "HAProxy is not installed")
    def test_documented_haproxy_forwards_although_every_check_fails(self):
        self.start_alone("--shutdown-delay", "1m").terminate()
        self.start_haproxy(stderr=self.enterContext(open(self.directory / "log", "wb")))
        self.wait_until(lambda: "0 active" in (self.directory / "log").read_text(), "no server is left")
        context = ssl.create_default_context(cafile=self.directory / "logs.pem")
        connection = http.client.HTTPSConnection(self.host, 7443, timeout=60, context=context)
        self.addCleanup(connection.close)
        connection.request("GET", "/livez")
        self.assertEqual(connection.getresponse().status, 200)


if __name__ == "__main__":
    main(ConcurrentSuite)
