"""Sends syslog to a node: from sockets, and from rsyslog and syslog-ng.

syslog-ng cannot be installed next to rsyslog; unpack_syslog_ng.sh puts it into build/.
"""

import re
import select
import signal
import socket
import ssl
import threading
import time

import pytest

from tests.e2e.inputs.senders import (LINE_COUNT, admin_key, count_of, example,
                                      expect_lines_in_order, line, needs_rsyslog, needs_syslog_ng,
                                      start_rsyslog, start_syslog_ng, syslog_port, wait_for_records)
from tests.harness import freeze, wait_until
from tests.harness.kafka import connect

LISTEN = ["--groups", "2", "--syslog-udp", ":0", "--syslog-tcp", ":0", "--syslog-tls",
          "127.0.0.1:0"]
REASONS = "kernel", "overload", "not_allowed", "rejected"


def messages(app, numbers):
    return "".join(f"<14>1 - web1 {app} - - - {line(number)}\n" for number in numbers).encode()


def address_of(node, transport):
    return "127.0.0.1", syslog_port(node, transport)


@pytest.fixture
def dial(node, cluster):
    """Opens connections that are closed when the test ends."""
    def open_connection(transport="tcp", source="127.0.0.1"):
        connection = socket.create_connection(address_of(node, transport), 60, (source, 0))
        if transport == "tls":
            context = ssl.create_default_context(cafile=node.ca_file())
            connection = context.wrap_socket(connection, server_hostname="localhost")
        return cluster.enter_context(connection)
    return open_connection


def send_datagrams(node, datagrams, source="127.0.0.1"):
    address = address_of(node, "udp")
    with socket.socket(type=socket.SOCK_DGRAM) as sender:
        sender.bind((source, 0))
        for datagram in datagrams:
            sender.sendto(datagram, address)


def dropped(node, *reasons):
    return sum(node.metric(f'syslog_dropped_messages_total{{reason="{reason}"}}')
               for reason in reasons or REASONS)


def start(cluster, *flags, admin=True):
    node = cluster.start_node(*LISTEN, "--syslog-stream", "syslog-{app}", *flags)
    if admin:
        node.add_admin()
    return node


@pytest.fixture(scope="class")
def node(class_cluster):
    return start(class_cluster)


class TestTransports:
    @pytest.fixture(scope="class")
    @classmethod
    def node(cls, class_cluster):
        return start(class_cluster, "--syslog-allow", "127.0.0.1,127.0.0.2", admin=False)

    def test_every_transport_stores_fields_level_and_time(self, node, dial):
        yesterday = time.strftime("%Y-%m-%d", time.gmtime(time.time() - 86400))

        def message(app):
            return (f'<34>1 {yesterday}T10:00:00.25Z web1 {app} 42 ID '
                    '[origin ip="::1"] two\nlines').encode()
        send_datagrams(node, [message("udp") + b"\n"])
        for transport in "tcp", "tls":
            dial(transport).sendall(b"%d %b" % (len(message(transport)), message(transport)))
        for app in "udp", "tcp", "tls":
            record, = wait_for_records(node, f"syslog-{app}", 1)
            assert (record["msg"], record["level"]) == ("two\nlines", "critical")
            assert re.search(rf"^{yesterday}T10:00:00\.250*Z$", record["event_time"])
            assert record["fields"] == {"host": "web1", "app": app, "pid": "42", "msgid": "ID",
                                        "facility": "auth", "sender": "127.0.0.1",
                                        "sd.origin.ip": "::1"}

    def test_malformed_messages_are_stored_whole(self, node, dial):
        sent = ["no priority", "<999>x", "<14>1 yesterday web1", "404 not found"]
        dial().sendall("".join(f"{text}\r\n" for text in sent).encode())
        records = wait_for_records(node, "syslog-unknown", len(sent))
        assert [record["msg"] for record in records] == sent
        assert all(record["fields"]["parse_error"] for record in records)
        assert node.metric("syslog_malformed_messages_total") >= len(sent)

    def test_long_message_is_stored_in_parts(self, node, dial):
        text = "é0123456789" * 200_000
        dial().sendall(f"<14>1 - web1 long - - - {text}\n<14>1 - web1 long - - - next\n".encode())
        wait_until(lambda: any(record["msg"] == "next" for record in node.records("syslog-long")),
                   "the parts")
        parts = node.records("syslog-long")[:-1]
        assert "".join(part["msg"] for part in parts) == text
        is_last = [part["fields"]["partial_last"] for part in parts]
        assert is_last == ["false"] * (len(parts) - 1) + ["true"]

    def test_incomplete_message_is_stored_at_close_or_after_silence(self, node, dial):
        dial().sendall(b"<14>1 - web1 open - - - no delimiter")
        for transport in "tcp", "tls":
            with dial(transport) as connection:
                connection.sendall(b"99 <14>1 - web1 cut - - - short")
        for record in wait_for_records(node, "syslog-cut", 2):
            assert (record["msg"], record["fields"]["parse_error"]) == (
                "short", "the connection ended within the message")
        assert wait_for_records(node, "syslog-open", 1)[0]["msg"] == "no delimiter"

    def test_tls_close_is_answered_and_loses_nothing(self, node, dial):
        connection = dial("tls")
        connection.sendall(messages("closing", range(2000)))
        connection.unwrap().close()
        expect_lines_in_order(node, "syslog-closing", 2000)

    def test_plaintext_on_tls_port_is_refused_and_logged(self, node):
        with socket.create_connection(address_of(node, "tls"), 60, ("127.0.0.2", 0)) as connection:
            connection.sendall(messages("plain", range(1)))
            node.wait_for_log("this port expects TLS")
        assert count_of(node, "syslog-plain") == 0

    def test_other_networks_are_refused_and_counted(self, node):
        send_datagrams(node, [messages("foreign", range(1))] * 3, source="127.0.0.3")
        for transport in "tcp", "tls":
            with socket.create_connection(address_of(node, transport), 60,
                                          ("127.0.0.3", 0)) as connection:
                assert connection.recv(1) == b""
        wait_until(lambda: dropped(node, "not_allowed") == 3, "the count")
        assert node.metric("syslog_refused_connections_total") == 2
        assert "add it to syslog.allow" in node.log()
        assert count_of(node, "syslog-foreign") == 0

    def test_deleted_stream_is_created_again(self, node, dial):
        connection = dial()
        for _ in range(2):
            connection.sendall(messages("deleted", range(10)))
            expect_lines_in_order(node, "syslog-deleted", 10)
            node.logctl("streams", "delete", "syslog-deleted", "--yes")

    def test_rejected_messages_are_counted_and_do_not_block_others(self, node, dial):
        assert connect(node).create("syslog-keyed", {"cleanup.policy": "compact"}) == (0, "")
        dial().sendall(messages("keyed", range(3)) + messages("unkeyed", range(3)))
        expect_lines_in_order(node, "syslog-unkeyed", 3)
        node.wait_for_log("every record needs a key")
        assert dropped(node, "rejected") == 3

    def test_invalid_settings_are_explained(self, cluster, node):
        for flags, advice in [
                (["--syslog-stream", "{app}"], "or set syslog.user"),
                (["--syslog-stream", "a-{pid}"], "only {app}, {host}, {facility}, {sender} are"),
                (["--syslog-user", "__node"], "not the name of a user"),
                (["--syslog-udp", "514"], "such as :514"),
                (["--syslog-tcp", f":{syslog_port(node, 'tcp')}"], "syslog.tcp: cannot listen"),
                (["--syslog-udp", f":{syslog_port(node, 'udp')}"], "syslog.udp: cannot listen")]:
            done = cluster.run(node.program, "--data", "data", "--groups", "1", "--listen",
                               "127.0.0.1:0", *flags)
            assert done.returncode != 0
            assert advice in done.stderr


class TestPermissions:
    @pytest.fixture(scope="class")
    @classmethod
    def node(cls, class_cluster):
        return start(class_cluster, "--syslog-user", "net", "--limits-memory", "64MiB")

    def test_1_missing_user_blocks_tcp_and_loses_nothing(self, node, dial):
        connection, sent = dial(), 0
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 64 << 10)
        while select.select([], [connection], [], 2)[1]:
            connection.sendall(messages("sshd", range(sent, sent + 50)))
            sent += 50
            assert sent < 300_000, "the node does not stop reading"
        # The connection's backlog leaves space for datagrams.
        send_datagrams(node, (messages("sshd-udp", [number]) for number in range(20)))
        node.wait_for_log("logctl users add net --write")
        assert count_of(node, "syslog-*") == 0
        node.add_user("net", "--write", "syslog-sshd*", "--write", "syslog-unknown", "--max-shards",
                      "12")
        expect_lines_in_order(node, "syslog-sshd", sent)
        expect_lines_in_order(node, "syslog-sshd-udp", 20)
        assert dropped(node) == 0

    def test_2_forbidden_and_uncreatable_streams_are_redirected(self, node, dial):
        connection = dial()
        for number, app in enumerate(["cron", "sshd-above-quota"]):
            connection.sendall(messages(app, [number]))
            assert expect_lines_in_order(node, "syslog-unknown", number + 1)["fields"]["app"] == app
        assert "the messages for syslog-cron go to syslog-unknown: user 'net' may not write" in \
            node.log()

    def test_3_write_quota_delays_messages(self, node, dial):
        node.logctl("users", "set", "net", "--write-rate", "10KiB/s")
        connection, begun, before = dial(), time.monotonic(), count_of(node, "syslog-sshd")
        for number in 1, 2:
            connection.sendall(b"<14>sshd: " + b"x" * 30_000 + b"\n")
            wait_until(lambda: count_of(node, "syslog-sshd") == before + number, "the message")
        assert time.monotonic() - begun > 1.5


class TestDatagrams:
    def test_stored_plus_dropped_equals_sent(self, cluster):
        node = start(cluster, "--syslog-user", "net", "--limits-memory", "64MiB")

        def send(count, padding=0):
            send_datagrams(node,
                           (messages("udp", [number]) + b"x" * padding for number in range(count)))
            return count
        # The kernel drops what a stopped process does not read, and the node what it cannot store.
        freeze(node.process)
        sent = send(3000, padding=8000)
        node.process.send_signal(signal.SIGCONT)
        wait_until(lambda: dropped(node) + node.metric("syslog_queued_messages") == sent,
                   "the counts")
        assert dropped(node, "kernel") > 0
        while dropped(node, "overload") == 0:
            sent += send(20, padding=8000)
            assert sent < 10_000, "the queue is not bounded"
        node.add_user("net", "--write", "syslog-*")
        wait_until(lambda: node.metric("syslog_queued_messages") == 0, "an empty queue")
        sent += send(LINE_COUNT)
        wait_until(lambda: dropped(node) + node.metric("syslog_stored_messages_total") == sent,
                   "the counts")
        assert count_of(node, "syslog-udp") + dropped(node) == sent
        node.wait_for_log("syslog: dropped")
        print(
            f"{sent} sent, {dropped(node, 'kernel'):.0f} + {dropped(node, 'overload'):.0f} dropped")


class TestSenders:
    @pytest.fixture(scope="class")
    @classmethod
    def node(cls, class_cluster):
        return start(class_cluster, "--limits-connections-per-user", "40")

    def test_idle_connections_of_one_sender_make_room_for_another(self, node, dial):
        # Several threads would admit the connections in any order.
        def decided():
            return (node.metric('connections{protocol="syslog"}')
                    + node.metric("syslog_refused_connections_total"))
        idle, before = [], node.metric("syslog_refused_connections_total")
        wait_until(lambda: decided() == before, "the end of earlier connections")
        for transport in ["tls"] + ["tcp"] * 50:
            idle.append(dial(transport, "127.0.0.2"))
            wait_until(lambda: decided() >= before + len(idle), "the admission")
        assert idle[-1].recv(1) == b""
        for transport in "tcp", "tls", "tcp", "tls":
            dial(transport, "127.0.0.3").sendall(messages("other", [0]))
        wait_for_records(node, "syslog-other", 4)
        assert [connection.recv(1) for connection in idle[:2]] == [b"", b""]
        node.wait_for_log("make room for another syslog sender")

    def test_a_broadcast_is_stored_once(self, node):
        with socket.socket(type=socket.SOCK_DGRAM) as sender:
            sender.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, 1)
            for number in range(20):
                sender.sendto(messages("broadcast", [number]),
                              ("127.255.255.255", syslog_port(node, "udp")))
        records = wait_for_records(node, "syslog-broadcast", 20)
        assert [record["msg"] for record in records] == [line(number) for number in range(20)]

    def test_many_senders_use_all_shards_and_each_stays_in_one(self, node):
        senders = [f"127.0.1.{number}" for number in range(1, 33)]
        for first in 0, 2:
            for sender in senders:
                send_datagrams(node, [messages("fleet", [first]), messages("fleet", [first + 1])],
                               source=sender)
            records = wait_for_records(node, "syslog-fleet", len(senders) * (first + 2))
        assert {record["shard"] for record in records} == {0, 1, 2, 3}
        for sender in senders:
            own = [record for record in records if record["fields"]["sender"] == sender]
            assert [record["msg"] for record in own] == [line(number) for number in range(4)]
            assert len({record["shard"] for record in own}) == 1

    def test_one_sender_creates_at_most_half_of_the_streams(self, node, dial):
        dial(source="127.0.0.4").sendall(b"".join(messages(f"made-up{number}", [0])
                                                  for number in range(505)))
        # The streams are created one by one, which can take more than a minute on a busy machine.
        for name in (f"syslog-made-up{number}" for number in range(50, 500, 50)):
            wait_until(lambda: node.call(f"/v1/streams/{name}", key=admin_key(node)).status == 200,
                       name)
        wait_for_records(node, "syslog-unknown", 5)
        send_datagrams(node, [messages("real", [0])], source="127.0.0.5")
        wait_for_records(node, "syslog-real", 1)


class TestOutages:
    @pytest.fixture(scope="class")
    @classmethod
    def node(cls, class_cluster):
        return start(class_cluster, admin=False)

    def test_1_shutdown_stores_what_has_arrived(self, node, dial):
        connection = dial()
        for app in "stop", "stop-udp":
            node.logctl("streams", "create", f"syslog-{app}")
        # The writer connects now, and not within the two seconds of the shutdown.
        connection.sendall(messages("early", [0]))
        wait_for_records(node, "syslog-early", 1)
        # The messages are still in the sockets when the signal arrives.
        freeze(node.process)
        connection.sendall(messages("stop", range(300)))
        send_datagrams(node, [messages("stop-udp", [0])])
        node.process.terminate()
        node.process.send_signal(signal.SIGCONT)
        assert node.process.wait(60) == 0
        node.start()
        expect_lines_in_order(node, "syslog-stop", 300)
        expect_lines_in_order(node, "syslog-stop-udp", 1)

    def test_2_lost_quorum_and_first_user_neither_lose_nor_repeat_messages(self, cluster, node,
                                                                           dial):
        peers = [node.cluster.start_node() for _ in range(2)]
        wait_until(lambda: all(len(group["voters"]) == 3
                               for group in node.logctl_json("stat")[0]["groups"]), "three voters")
        connection, done, sent = dial(), threading.Event(), []

        def send():
            while not done.wait(0.02):
                connection.sendall(messages("outage", range(len(sent), len(sent) + 3)))
                sent.extend([None] * 3)

        def wait_for_progress():
            before = node.metric("syslog_stored_messages_total")
            wait_until(lambda: node.metric("syslog_stored_messages_total") > before + 100,
                       "progress")
        sender = threading.Thread(target=send)
        sender.start()
        cluster.callback(done.set)
        wait_for_progress()
        # The node sees this exit, so it knows that no majority is left, and keeps its senders.
        peers[1].kill()
        freeze(peers[0].process)
        node.wait_for_log("messages are waiting to be stored")
        peers[0].process.send_signal(signal.SIGCONT)
        wait_for_progress()
        node.add_admin()
        wait_for_progress()
        done.set()
        sender.join()
        expect_lines_in_order(node, "syslog-outage", len(sent))


class TestCutOff:
    @pytest.fixture
    def node(self, cluster):
        return start(cluster, admin=False)

    def test_ports_close_and_reopen_and_the_queue_is_kept(self, cluster, node, dial):
        peers = [cluster.start_node() for _ in range(2)]
        cluster.wait_until_replicated()
        connection = dial()
        connection.sendall(messages("cut", range(10)))
        wait_for_records(node, "syslog-cut", 10)
        # Nothing shows when the peers' first fitness reports have arrived.
        time.sleep(3)
        # To the node, this looks like a failure of its own network.
        for peer in peers:
            freeze(peer.process)
        connection.sendall(messages("cut", range(10, 20)))
        assert connection.recv(1) == b""
        connection.close()
        node.wait_for_log("syslog: refusing connections")
        for transport in "tcp", "tls":
            with pytest.raises(ConnectionError):
                dial(transport)
        with socket.create_server(address_of(node, "tcp")):
            for peer in peers:
                peer.process.send_signal(signal.SIGCONT)
            node.wait_for_log("retrying every second")
            expect_lines_in_order(node, "syslog-cut", 20)
        for transport, first in ("tcp", 20), ("tls", 30):
            node.wait_for_log(f"connections on port {syslog_port(node, transport)} again")
            dial(transport).sendall(messages("cut", range(first, first + 10)))
            expect_lines_in_order(node, "syslog-cut", first + 10)


def recipe(node, marker):
    """The example in docs/inputs.md that contains `marker`, directed to the node's TLS port."""
    found = example(marker).replace("logs.example.com", "localhost")
    found = found.replace("6514", str(syslog_port(node, "tls")))
    return found.replace("/etc/lignum/ca.pem", str(node.ca_file()))


class TestRsyslog:
    @needs_rsyslog("imfile")
    def test_tcp_lines_arrive_in_order(self, cluster, node):
        port = syslog_port(node, "tcp")
        action = f'action(type="omfwd" target="127.0.0.1" port="{port}" protocol="tcp")'
        start_rsyslog(cluster, node, "tcp", action)
        assert expect_lines_in_order(node, "syslog-tcp")["fields"]["facility"] == "local0"

    @needs_rsyslog("lmnsd_gtls")
    def test_tls_lines_arrive_in_order(self, cluster, node):
        start_rsyslog(cluster, node, "tls", recipe(node, "omfwd"))
        expect_lines_in_order(node, "syslog-tls")


@needs_syslog_ng
class TestSyslogNg:
    def test_tcp_lines_arrive_in_order(self, cluster, node):
        port = syslog_port(node, "tcp")
        start_syslog_ng(cluster, "tcp",
                        f'destination lignum {{ network("127.0.0.1" port({port})); }};')
        expect_lines_in_order(node, "syslog-tcp")

    def test_tls_lines_arrive_in_order(self, cluster, node):
        start_syslog_ng(cluster, "tls", recipe(node, "destination lignum {\n  syslog("))
        expect_lines_in_order(node, "syslog-tls")
