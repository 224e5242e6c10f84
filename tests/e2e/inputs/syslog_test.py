#!/usr/bin/env -S python3 -B
"""Sends syslog to a node: from sockets, and from rsyslog and syslog-ng.

    tests/e2e/inputs/syslog_test.py build/dev/bin [--lines 1000000] [Rsyslog ...]

syslog-ng cannot be installed next to rsyslog; tests/e2e/inputs/unpack_syslog_ng.sh puts it into build/.
"""

import json
import os
import select
import signal
import socket
import ssl
import subprocess
import threading
import time
import unittest

from input_case import InputCase, line, main, needs_rsyslog, needs_syslog_ng, syslog_port
from tests.harness.kafka import Admin
from http_case import code_blocks, programs, wait_until
from node import Node, freeze

LISTEN = ["--groups", "2", "--syslog-udp", ":0", "--syslog-tcp", ":0", "--syslog-tls", "127.0.0.1:0"]
REASONS = "kernel", "overload", "not_allowed", "rejected"


def messages(app, numbers):
    return "".join(f"<14>1 - web1 {app} - - - {line(number)}\n" for number in numbers).encode()


class SyslogCase(InputCase):
    more_flags = ()

    @classmethod
    def flags(cls):
        return [*LISTEN, "--syslog-stream", "syslog-{app}", *cls.more_flags]

    def address(self, transport):
        return "127.0.0.1", syslog_port(self.node, transport)

    def connect(self, transport="tcp", source="127.0.0.1"):
        connection = socket.create_connection(self.address(transport), 60, (source, 0))
        if transport == "tls":
            context = ssl.create_default_context(cafile=self.ca_file())
            connection = context.wrap_socket(connection, server_hostname="localhost")
        return self.enterContext(connection)

    def send_datagrams(self, datagrams, source="127.0.0.1"):
        address = self.address("udp")
        with socket.socket(type=socket.SOCK_DGRAM) as sender:
            sender.bind((source, 0))
            for datagram in datagrams:
                sender.sendto(datagram, address)

    def dropped(self, *reasons):
        return sum(self.metric(f'syslog_dropped_messages_total{{reason="{reason}"}}')
                   for reason in reasons or REASONS)


class Transports(SyslogCase):
    has_users = False
    more_flags = "--syslog-allow", "127.0.0.1,127.0.0.2"

    def test_every_transport_stores_fields_level_and_time(self):
        yesterday = time.strftime("%Y-%m-%d", time.gmtime(time.time() - 86400))

        def message(app):
            return f'<34>1 {yesterday}T10:00:00.25Z web1 {app} 42 ID [origin ip="::1"] two\nlines'.encode()
        self.send_datagrams([message("udp") + b"\n"])
        for transport in "tcp", "tls":
            self.connect(transport).sendall(b"%d %b" % (len(message(transport)), message(transport)))
        for app in "udp", "tcp", "tls":
            record, = self.wait_for_records(f"syslog-{app}", 1)
            self.assertEqual((record["msg"], record["level"]), ("two\nlines", "critical"))
            self.assertRegex(record["event_time"], rf"^{yesterday}T10:00:00\.250*Z$")
            self.assertEqual(record["fields"], {"host": "web1", "app": app, "pid": "42", "msgid": "ID",
                                                "facility": "auth", "sender": "127.0.0.1", "sd.origin.ip": "::1"})

    def test_malformed_messages_are_stored_whole(self):
        sent = ["no priority", "<999>x", "<14>1 yesterday web1", "404 not found"]
        self.connect().sendall("".join(f"{text}\r\n" for text in sent).encode())
        records = self.wait_for_records("syslog-unknown", len(sent))
        self.assertEqual([record["msg"] for record in records], sent)
        self.assertTrue(all(record["fields"]["parse_error"] for record in records))
        self.assertGreaterEqual(self.metric("syslog_malformed_messages_total"), len(sent))

    def test_long_message_is_stored_in_parts(self):
        text = "é0123456789" * 200_000
        self.connect().sendall(f"<14>1 - web1 long - - - {text}\n<14>1 - web1 long - - - next\n".encode())
        wait_until(lambda: any(record["msg"] == "next" for record in self.records("syslog-long")), "the parts")
        parts = self.records("syslog-long")[:-1]
        self.assertTrue("".join(part["msg"] for part in parts) == text)
        self.assertEqual([part["fields"]["partial_last"] for part in parts], ["false"] * (len(parts) - 1) + ["true"])

    def test_incomplete_message_is_stored_at_close_or_after_silence(self):
        self.connect().sendall(b"<14>1 - web1 open - - - no delimiter")
        for transport in "tcp", "tls":
            with self.connect(transport) as connection:
                connection.sendall(b"99 <14>1 - web1 cut - - - short")
        for record in self.wait_for_records("syslog-cut", 2):
            self.assertEqual((record["msg"], record["fields"]["parse_error"]),
                             ("short", "the connection ended within the message"))
        self.assertEqual(self.wait_for_records("syslog-open", 1)[0]["msg"], "no delimiter")

    def test_tls_close_is_answered_and_loses_nothing(self):
        connection = self.connect("tls")
        connection.sendall(messages("closing", range(2000)))
        connection.unwrap().close()
        self.expect_lines_in_order("syslog-closing", 2000)

    def test_plaintext_on_tls_port_is_refused_and_logged(self):
        with socket.create_connection(self.address("tls"), 60, ("127.0.0.2", 0)) as connection:
            connection.sendall(messages("plain", range(1)))
            wait_until(lambda: "this port expects TLS" in self.log(), "the log line")
        self.assertEqual(self.count("syslog-plain"), 0)

    def test_other_networks_are_refused_and_counted(self):
        self.send_datagrams([messages("foreign", range(1))] * 3, source="127.0.0.3")
        for transport in "tcp", "tls":
            with socket.create_connection(self.address(transport), 60, ("127.0.0.3", 0)) as connection:
                self.assertEqual(connection.recv(1), b"")
        wait_until(lambda: self.dropped("not_allowed") == 3, "the count")
        self.assertEqual(self.metric("syslog_refused_connections_total"), 2)
        self.assertIn("add it to syslog.allow", self.log())
        self.assertEqual(self.count("syslog-foreign"), 0)

    def test_deleted_stream_is_created_again(self):
        connection = self.connect()
        for _ in range(2):
            connection.sendall(messages("deleted", range(10)))
            self.expect_lines_in_order("syslog-deleted", 10)
            self.logctl("streams", "delete", "syslog-deleted", "--yes")

    def test_rejected_messages_are_counted_and_do_not_block_others(self):
        kafka = Admin(self.node.endpoint)
        self.addCleanup(kafka.file.close)
        self.assertEqual(kafka.create("syslog-keyed", {"cleanup.policy": "compact"}), (0, ""))
        self.connect().sendall(messages("keyed", range(3)) + messages("unkeyed", range(3)))
        self.expect_lines_in_order("syslog-unkeyed", 3)
        wait_until(lambda: "every record needs a key" in self.log(), "the warning")
        self.assertEqual(self.dropped("rejected"), 3)

    def test_invalid_settings_are_explained(self):
        for flags, advice in [(["--syslog-stream", "{app}"], "or set syslog.user"),
                              (["--syslog-stream", "a-{pid}"], "only {app}, {host}, {facility}, {sender} are"),
                              (["--syslog-user", "__node"], "not the name of a user"),
                              (["--syslog-udp", "514"], "such as :514"),
                              (["--syslog-tcp", f":{self.address('tcp')[1]}"], "syslog.tcp: cannot listen"),
                              (["--syslog-udp", f":{self.address('udp')[1]}"], "syslog.udp: cannot listen")]:
            done = subprocess.run([programs() / "logd", "--data", self.directory / "other", "--groups", "1",
                                   "--listen", "127.0.0.1:0", *flags], capture_output=True, text=True, timeout=60)
            self.assertNotEqual(done.returncode, 0)
            self.assertIn(advice, done.stderr)


class Permissions(SyslogCase):
    more_flags = "--syslog-user", "net", "--limits-memory", "64MiB"

    def test_1_missing_user_blocks_tcp_and_loses_nothing(self):
        connection, sent = self.connect(), 0
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 64 << 10)
        while select.select([], [connection], [], 2)[1]:
            connection.sendall(messages("sshd", range(sent, sent + 50)))
            sent += 50
            self.assertLess(sent, 300_000, "the node does not stop reading")
        # The connection's backlog leaves space for datagrams.
        self.send_datagrams(messages("sshd-udp", [number]) for number in range(20))
        wait_until(lambda: "logctl users add net --write" in self.log(), "the advice")
        self.assertEqual(self.count("syslog-*"), 0)
        self.add_user("net", "--write", "syslog-sshd*", "--write", "syslog-unknown", "--max-shards", "12")
        self.expect_lines_in_order("syslog-sshd", sent)
        self.expect_lines_in_order("syslog-sshd-udp", 20)
        self.assertEqual(self.dropped(), 0)

    def test_2_forbidden_and_uncreatable_streams_are_redirected(self):
        connection = self.connect()
        for number, app in enumerate(["cron", "sshd-above-quota"]):
            connection.sendall(messages(app, [number]))
            self.assertEqual(self.expect_lines_in_order("syslog-unknown", number + 1)["fields"]["app"], app)
        self.assertIn("the messages for syslog-cron go to syslog-unknown: user 'net' may not write", self.log())

    def test_3_write_quota_delays_messages(self):
        self.logctl("users", "set", "net", "--write-rate", "10KiB/s")
        connection, begun, before = self.connect(), time.monotonic(), self.count("syslog-sshd")
        for number in 1, 2:
            connection.sendall(b"<14>sshd: " + b"x" * 30_000 + b"\n")
            wait_until(lambda: self.count("syslog-sshd") == before + number, "the message")
        self.assertGreater(time.monotonic() - begun, 1.5)


class Datagrams(SyslogCase):
    more_flags = "--syslog-user", "net", "--limits-memory", "64MiB"

    def test_stored_plus_dropped_equals_sent(self):
        def send(count, padding=0):
            self.send_datagrams(messages("udp", [number]) + b"x" * padding for number in range(count))
            return count
        # The kernel drops what a stopped process does not read, and the node what it cannot store.
        freeze(self.node.process)
        sent = send(3000, padding=8000)
        self.node.process.send_signal(signal.SIGCONT)
        wait_until(lambda: self.dropped() + self.metric("syslog_queued_messages") == sent, "the counts")
        self.assertGreater(self.dropped("kernel"), 0)
        while self.dropped("overload") == 0:
            sent += send(20, padding=8000)
            self.assertLess(sent, 10_000, "the queue is not bounded")
        self.add_user("net", "--write", "syslog-*")
        wait_until(lambda: self.metric("syslog_queued_messages") == 0, "an empty queue")
        sent += send(self.lines)
        wait_until(lambda: self.dropped() + self.metric("syslog_stored_messages_total") == sent, "the counts")
        self.assertEqual(self.count("syslog-udp") + self.dropped(), sent)
        wait_until(lambda: "syslog: dropped" in self.log(), "the warning")
        print(f"{sent} sent, {self.dropped('kernel'):.0f} + {self.dropped('overload'):.0f} dropped ... ", end="")


class Senders(SyslogCase):
    more_flags = "--limits-connections-per-user", "40"

    def test_idle_connections_of_one_sender_make_room_for_another(self):
        # Several threads would admit the connections in any order.
        def decided():
            return self.metric('connections{protocol="syslog"}') + self.metric("syslog_refused_connections_total")
        idle, before = [], self.metric("syslog_refused_connections_total")
        wait_until(lambda: decided() == before, "the end of earlier connections")
        for transport in ["tls"] + ["tcp"] * 50:
            idle.append(self.connect(transport, "127.0.0.2"))
            wait_until(lambda: decided() >= before + len(idle), "the admission")
        self.assertEqual(idle[-1].recv(1), b"")
        for transport in "tcp", "tls", "tcp", "tls":
            self.connect(transport, "127.0.0.3").sendall(messages("other", [0]))
        self.wait_for_records("syslog-other", 4)
        self.assertEqual([connection.recv(1) for connection in idle[:2]], [b"", b""])
        wait_until(lambda: "make room for another syslog sender" in self.log(), "the warning")

    def test_a_broadcast_is_stored_once(self):
        with socket.socket(type=socket.SOCK_DGRAM) as sender:
            sender.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, 1)
            for number in range(20):
                sender.sendto(messages("broadcast", [number]), ("127.255.255.255", self.address("udp")[1]))
        records = self.wait_for_records("syslog-broadcast", 20)
        self.assertEqual([record["msg"] for record in records], [line(number) for number in range(20)])

    def test_many_senders_use_all_shards_and_each_stays_in_one(self):
        senders = [f"127.0.1.{number}" for number in range(1, 33)]
        for start in 0, 2:
            for sender in senders:
                self.send_datagrams([messages("fleet", [start]), messages("fleet", [start + 1])], source=sender)
            records = self.wait_for_records("syslog-fleet", len(senders) * (start + 2))
        self.assertEqual({record["shard"] for record in records}, {0, 1, 2, 3})
        for sender in senders:
            own = [record for record in records if record["fields"]["sender"] == sender]
            self.assertEqual([record["msg"] for record in own], [line(number) for number in range(4)])
            self.assertEqual(len({record["shard"] for record in own}), 1)

    def test_one_sender_creates_at_most_half_of_the_streams(self):
        self.connect(source="127.0.0.4").sendall(b"".join(messages(f"made-up{number}", [0]) for number in range(505)))
        # The streams are created one by one, which can take more than a minute on a busy machine.
        for name in (f"syslog-made-up{number}" for number in range(50, 500, 50)):
            wait_until(lambda: self.call(f"/v1/streams/{name}", key=self.admin).status == 200, name)
        self.wait_for_records("syslog-unknown", 5)
        self.send_datagrams([messages("real", [0])], source="127.0.0.5")
        self.wait_for_records("syslog-real", 1)


class Outages(SyslogCase):
    has_users = False

    def start_peer(self, name):
        (self.directory / name).mkdir()
        peer = Node(programs(), self.directory / name,
                    ["--join", self.node.endpoint, "--token-file", self.directory / "data/token"])
        self.addCleanup(peer.process.wait)
        self.addCleanup(peer.process.kill)
        return peer

    def test_1_shutdown_stores_what_has_arrived(self):
        connection = self.connect()
        for app in "stop", "stop-udp":
            self.logctl("streams", "create", f"syslog-{app}")
        # The writer connects now, and not within the two seconds of the shutdown.
        connection.sendall(messages("early", [0]))
        self.wait_for_records("syslog-early", 1)
        # The messages are still in the sockets when the signal arrives.
        freeze(self.node.process)
        connection.sendall(messages("stop", range(300)))
        self.send_datagrams([messages("stop-udp", [0])])
        self.node.process.terminate()
        self.node.process.send_signal(signal.SIGCONT)
        self.assertEqual(self.node.process.wait(60), 0)
        self.node.start("0")
        self.expect_lines_in_order("syslog-stop", 300)
        self.expect_lines_in_order("syslog-stop-udp", 1)

    def test_2_lost_quorum_and_first_user_neither_lose_nor_repeat_messages(self):
        peers = [self.start_peer("second"), self.start_peer("third")]
        wait_until(lambda: all(len(group["voters"]) == 3 for group in self.groups()), "three voters")
        connection, done, sent = self.connect(), threading.Event(), []

        def send():
            while not done.wait(0.02):
                connection.sendall(messages("outage", range(len(sent), len(sent) + 3)))
                sent.extend([None] * 3)

        def wait_for_progress():
            before = self.metric("syslog_stored_messages_total")
            wait_until(lambda: self.metric("syslog_stored_messages_total") > before + 100, "progress")
        sender = threading.Thread(target=send)
        sender.start()
        self.addCleanup(done.set)
        wait_for_progress()
        for peer in peers:
            freeze(peer.process)
        wait_until(lambda: "messages are waiting to be stored" in self.log(), "the warning")
        peers[0].process.send_signal(signal.SIGCONT)
        peers[1].process.kill()
        wait_for_progress()
        self.admin = self.add_user("ada", "--admin")
        wait_for_progress()
        done.set()
        sender.join()
        self.expect_lines_in_order("syslog-outage", len(sent))

    def groups(self):
        return json.loads(self.logctl("stat", "-o", "json").stdout)["groups"]


def recipe(marker):
    """The example in docs/inputs.md that contains `marker`."""
    found, = [block for block in code_blocks("inputs.md", r"\w*") if marker in block]
    return found.replace("logs.example.com", "localhost")


class Rsyslog(SyslogCase):
    @needs_rsyslog("imfile")
    def test_tcp_lines_arrive_in_order(self):
        self.start_rsyslog("tcp", f'action(type="omfwd" target="127.0.0.1" port="{self.address("tcp")[1]}" '
                                  'protocol="tcp")')
        self.assertEqual(self.expect_lines_in_order("syslog-tcp")["fields"]["facility"], "local0")

    @needs_rsyslog("lmnsd_gtls")
    def test_tls_lines_arrive_in_order(self):
        self.start_rsyslog("tls", recipe("omfwd").replace("6514", str(self.address("tls")[1]))
                           .replace("/etc/lignum/ca.pem", str(self.ca_file())))
        self.expect_lines_in_order("syslog-tls")


@needs_syslog_ng
class SyslogNg(SyslogCase):
    def send(self, name, destination):
        self.start_syslog_ng(name, destination)
        self.expect_lines_in_order(f"syslog-{name}")

    def test_tcp_lines_arrive_in_order(self):
        self.send("tcp", f'destination lignum {{ network("127.0.0.1" port({self.address("tcp")[1]})); }};')

    def test_tls_lines_arrive_in_order(self):
        self.send("tls", recipe("destination lignum {\n  syslog(").replace("6514", str(self.address("tls")[1]))
                  .replace("/etc/lignum/ca.pem", str(self.ca_file())))


if __name__ == "__main__":
    main()
