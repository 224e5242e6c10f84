"""Token rotation, revocation, the audit log and hidden names, on real processes.

Usage: secrets_test.py PROGRAMS [TEST...]
"""

import base64
import contextlib
import hmac
import http.client
import os
import pathlib
import re
import secrets
import signal
import socket
import ssl
import struct
import subprocess
import sys
import tempfile
import time
import unittest

sys.path += [str(pathlib.Path(__file__).resolve().parents[2] / name) for name in ("server/kafka", "server/http")]

from tests.harness.kafka import Admin, array  # noqa: E402
from tests.harness.kafka_wire import crc32c, one_partition, pack, text  # noqa: E402
from node import freeze  # noqa: E402

# Field numbers in client.proto.
HELLO, RESOLVE, READ, TRIM, LOG_LEVEL, JOIN, USERS, CONSUMERS = 10, 12, 15, 20, 23, 26, 31, 33


def wait_for(condition, describe=lambda: "", seconds=60):
    deadline = time.monotonic() + seconds
    while not (result := condition()):
        assert time.monotonic() < deadline, f"timed out: {describe()}"
        time.sleep(0.1)
    return result


def varint(number):
    return bytes([number & 127 | 128]) + varint(number >> 7) if number > 127 else bytes([number])


def encode(fields):
    """Encodes {number: int, str, bytes or dict} as a protobuf message. A list is a repeated field."""
    encoded = b""
    for number, value in fields.items():
        if isinstance(value, list):
            encoded += b"".join(encode({number: item}) for item in value)
            continue
        if isinstance(value, int):
            encoded += varint(number << 3) + varint(value)
            continue
        value = encode(value) if isinstance(value, dict) else value
        value = value.encode() if isinstance(value, str) else value
        encoded += varint(number << 3 | 2) + varint(len(value)) + value
    return encoded


def decode(data):
    """Returns the first value of each field."""
    stream, fields = iter(data), {}

    def take_varint(byte):
        return byte & 127 | take_varint(next(stream)) << 7 if byte > 127 else byte

    for byte in stream:
        tag = take_varint(byte)
        value = {1: 8, 5: 4}.get(tag & 7) or take_varint(next(stream))
        fields.setdefault(tag >> 3, bytes(next(stream) for _ in range(value)) if tag & 7 else value)
    return fields


def unverified_tls():
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    return context


class Native:
    """A connection that sends requests which logctl cannot."""

    def __init__(self, node, hello=None, context=None):
        opened = socket.create_connection(("127.0.0.1", node.port), 60)
        with (context or unverified_tls()).wrap_socket(opened, server_hostname="lignum") as tls:
            self.file = tls.makefile("rwb")
        self.ask({HELLO: {1: 1, 2: "test", **(hello or {})}})

    def send(self, request, payload=b""):
        header = encode({1: 1, **request})
        prefix = b"LGNM\1\0\0\0" + struct.pack("<II", len(header), len(payload))
        self.file.write(prefix + struct.pack("<I", crc32c(prefix + header + payload)) + header + payload)

    def receive(self):
        """Returns the next response and its payload."""
        self.file.flush()
        return tuple(map(self.file.read, struct.unpack("<II", self.file.read(20)[8:16])))

    def ask(self, request, payload=b""):
        self.send(request, payload)
        return self.receive()

    def stream(self, name):
        """Returns the id of a stream, and the group of its first shard."""
        stream = decode(decode(decode(self.ask({RESOLVE: {1: name}})[0])[RESOLVE])[2])
        return stream[1], decode(stream[3])[2]


class Node:
    def __init__(self, case, name, flags):
        self.case, self.flags, self.port = case, flags, 0
        self.data, self.log_file = case.directory / name, case.directory / f"{name}.log"
        self.token = self.data / "token"

    def start(self):
        """Returns False if the node exits instead."""
        groups = [] if "--groups" in self.flags else ["--groups", "1"]
        with self.log_file.open("wb") as output:
            self.process = subprocess.Popen(
                [PROGRAMS / "logd", "--data", self.data, "--listen", f"127.0.0.1:{self.port}",
                 "--http", "127.0.0.1:0", *groups, *self.flags], stderr=output,
                # The default grows with the machine. A flag overrides this.
                env={"LOGD_LIMITS_MEMORY": "512MiB"} | os.environ)
        self.case.addCleanup(self.process.wait)
        self.case.addCleanup(self.process.kill)
        wait_for(lambda: "ready: " in self.log() or self.process.poll() is not None, self.log)
        ports = re.search(r"listening on [\d.]+:(\d+), HTTP on [\d.]+:(\d+)", self.log())
        if ports:
            self.port, self.http_port = map(int, ports.groups())
            self.endpoint = f"127.0.0.1:{self.port}"
        return bool(ports)

    def stop(self):
        self.process.terminate()
        self.process.wait()

    def log(self):
        return self.log_file.read_text(errors="replace")

    def run(self, *words, token=None, stdin="", timeout="30s"):
        return subprocess.run([PROGRAMS / "logctl", "--token-file", token or self.token, "-e",
                               self.endpoint, "--timeout", timeout, *words], input=stdin,
                              capture_output=True, text=True, timeout=100, check=False)

    def logctl(self, *words, **options):
        done = self.run(*words, **options)
        assert done.returncode == 0, f"logctl {words}: {done.stderr}\n{self.log()}"
        return done.stdout

    def add_user(self, name, *rights):
        return name, re.search(r"lgn_[\w-]{43}", self.logctl("users", "add", name, *rights))[0]

    def get(self, path, user=None):
        connection = http.client.HTTPConnection("127.0.0.1", self.http_port, timeout=60)
        self.case.addCleanup(connection.close)
        basic = base64.b64encode(":".join(user or ()).encode()).decode()
        connection.request("GET", path, headers={"Authorization": f"Basic {basic}"} if user else {})
        return connection.getresponse()

    def native(self, user=None, **options):
        connection = Native(self, **({"hello": {4: {1: user[0], 2: user[1]}}} if user else options))
        self.case.addCleanup(connection.file.close)
        return connection

    def kafka(self, user, **options):
        authority = self.case.directory / "ca.pem"
        authority.write_text(self.logctl("cluster", "certificate"))
        connection = Admin(self.endpoint, *user, authority, **options)
        self.case.addCleanup(connection.file.close)
        return connection


class Case(unittest.TestCase):
    def setUp(self):
        self.directory = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))

    def start(self, name="first", *flags):
        node = Node(self, name, flags)
        self.assertTrue(node.start(), node.log())
        return node

    def start_three(self, *flags):
        first = self.start("first", *flags)
        nodes = [first] + [self.start(name, "--join", first.endpoint, *flags)
                           for name in ("second", "third")]
        wait_for(lambda: "can lose 1" in first.run("cluster", "status").stdout, first.log)
        return nodes

    def copy_token(self, node, name):
        copy = self.directory / name
        copy.touch(0o600)
        copy.write_text(node.token.read_text())
        return copy

    def rotate(self, *nodes):
        token = secrets.token_hex(32)
        for node in nodes:
            node.stop()
            node.token.write_text(token)
        for node in nodes:
            self.assertTrue(node.start(), node.log())


class Rotation(Case):
    def test_rotated_token_never_returns(self):
        node = self.start()
        node.add_user("ada", "--admin")
        leaked = self.copy_token(node, "leaked")
        self.rotate(node)
        node.add_user("ben", "--read", "app")
        current = self.copy_token(node, "current")
        self.assertNotEqual(node.run("users", "ls", token=leaked).returncode, 0)
        # After a crash, the rotation is not in a checkpoint yet.
        node.process.kill()
        node.process.wait()
        node.token.unlink()
        self.assertFalse(node.start())
        self.assertIn("token is missing", node.log())
        node.flags = ("--token-file", leaked)
        self.assertFalse(node.start())
        self.assertIn("was rotated", node.log())
        self.assertFalse(node.token.exists())
        node.flags = ("--token-file", current)
        self.assertTrue(node.start(), node.log())
        self.assertIn("ben", node.logctl("users", "ls"))
        for file in node.data.rglob("*"):
            self.assertFalse(file.is_file() and leaked.read_bytes() in file.read_bytes(), file)

    def test_restore_does_not_bring_back_a_rotated_token(self):
        node, store = self.start(), self.directory / "backups"
        store.mkdir()
        leaked = self.copy_token(node, "leaked")
        node.logctl("backups", "create", store)
        before = int(time.time())
        wait_for(lambda: time.time() >= before + 1)
        self.rotate(node)
        node.add_user("ada", "--admin")
        node.logctl("backups", "create", store)

        def restore(*flags):
            return subprocess.run([PROGRAMS / "logd", "restore", store, "--data", restored.data,
                                   "--token-file", leaked, *flags], capture_output=True, text=True,
                                  timeout=60, check=False)

        restored = Node(self, "restored", ())
        earlier = restore("--old-cluster-is-gone", "--at",
                          time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(before)))
        self.assertIn("was rotated", earlier.stderr)
        self.assertNotEqual(earlier.returncode, 0)
        later = restore("--cluster-key=" + node.logctl("cluster", "key").strip())
        self.assertEqual(later.returncode, 0, later.stderr)
        self.assertFalse(restored.start())
        self.assertIn("was rotated", restored.log())

    def test_anonymous_join_does_not_reveal_the_token(self):
        node = self.start()
        response, _ = node.native().ask({JOIN: b"\x0912345678" + encode({3: 99})})
        self.assertIn(JOIN, decode(response))
        self.assertNotIn(node.token.read_bytes(), response)


class MissedRotation(Case):
    def test_node_rejects_the_old_token_and_says_what_to_do(self):
        first, second, third = self.start_three()
        first.add_user("ada", "--admin")
        first.logctl("append", "app", "--create", stdin="secret\n")
        self.assertIn("ada", third.logctl("users", "ls"))
        third.stop()
        self.rotate(first, second)
        _, key = first.add_user("ben", "--read", "app")
        self.assertTrue(third.start(), third.log())
        wait_for(lambda: "copy the file 'token' from one of them" in third.log(), third.log)
        for words in (("stat",), ("read", "app")):
            refused = third.run(*words)
            self.assertNotEqual(refused.returncode, 0)
            self.assertIn("token was rotated", refused.stderr)
        self.assertEqual(third.get("/livez").status, 200)
        # A client that trusts both keys and begins with this node moves on to the others.
        keys = ",".join(node.logctl("cluster", "key").strip() for node in (third, first))
        login = f"lignum://ben:{key}@{third.endpoint},{first.endpoint}/{keys}"
        read = subprocess.run([PROGRAMS / "logctl", "--timeout", "60s", "read", "app", "-o", "cat"],
                              env={"LOGCTL_LOGIN": login}, capture_output=True, text=True,
                              timeout=100, check=False)
        self.assertEqual(read.stdout, "secret\n", read.stderr)
        third.stop()
        third.token.write_text(first.token.read_text())
        self.assertTrue(third.start(), third.log())
        self.assertIn("ben", third.logctl("users", "ls"))


class Revocation(Case):
    def test_open_connections_of_a_removed_key_end(self):
        node = self.start()
        node.add_user("ada", "--admin")
        ben = node.add_user("ben", "--read", "app")
        node.logctl("users", "keys", "add", "ben")
        node.logctl("append", "app", "--create", stdin="before\n")
        native, kafka = node.native(ben), node.kafka(ben)
        follow = node.get("/v1/streams/app/records?follow=true&last=1", ben)
        wait_for(lambda: b"before" in follow.readline())
        node.logctl("users", "keys", "rm", "ben", "1", "--yes")
        # Each read ends only when the node closes the idle connection.
        for file in (native.file, kafka.file):
            with contextlib.suppress(ConnectionError, ssl.SSLError):
                self.assertEqual(file.read(), b"")
        node.logctl("append", "app", stdin="afterwards\n")
        with contextlib.suppress(http.client.IncompleteRead):
            self.assertNotIn(b"afterwards", follow.read())


class IsolatedNode(Case):
    def test_users_expire_and_probes_still_answer(self):
        first, second, third = self.start_three("--access-max-staleness", "3s")
        first.add_user("ada", "--admin")
        ben = first.add_user("ben", "--read", "app")
        first.logctl("append", "app", "--create", stdin="secret\n")
        wait_for(lambda: third.get("/v1/streams/app/records", ben).status == 200)
        native = third.native(ben)

        def is_refused():
            response, _ = native.ask({2: 1000, RESOLVE: {1: "app"}})
            return b"access.max_staleness" in response

        for node in (first, second):
            freeze(node.process)
        wait_for(is_refused)
        self.assertEqual(third.get("/v1/streams", ben).status, 503)
        self.assertEqual(third.get("/livez").status, 200)
        self.assertEqual(third.get("/metrics", ben).status, 200)
        third.logctl("stat")

        third.stop()
        third.flags = ("--access-max-staleness", "1h")
        self.assertTrue(third.start(), third.log())
        native = third.native(ben)
        self.assertTrue(is_refused(), "no confirmation since the start")
        for node in (first, second):
            node.process.send_signal(signal.SIGCONT)
        wait_for(lambda: not is_refused())
        wait_for(lambda: b"secret" in third.get("/v1/streams/app/records", ben).read())


class Audit(Case):
    def setUp(self):
        super().setUp()
        self.node = self.start()

    def token_context(self):
        """Proves the token as docs/wire_protocol.md describes."""
        seed = hmac.digest(self.node.token.read_bytes(), b"lignum node key 1", "sha512")[:32]
        key, certificate = self.directory / "key.pem", self.directory / "certificate.pem"
        der = base64.b64encode(bytes.fromhex("302e020100300506032b657004220420") + seed).decode()
        label = "PRIVATE KEY"
        key.write_text(f"-----BEGIN {label}-----\n{der}\n-----END {label}-----\n")
        subprocess.run(["openssl", "req", "-x509", "-key", key, "-subj", "/CN=test", "-out",
                        certificate], check=True)
        context = unverified_tls()
        context.load_cert_chain(certificate, key)
        return context

    def test_every_change_has_a_line_at_any_level(self):
        node = self.node
        node.logctl("nodes", "log-level", "warn")
        ada = node.add_user("ada", "--admin")
        node.logctl("append", "app", "--create", stdin="a\n")
        native, kafka = node.native(ada), node.kafka(ada)
        stream, group = native.stream("app")
        native.ask({4: group, TRIM: {1: stream}})
        acting = node.native(hello={5: 1}, context=self.token_context())
        acting.ask({3: "__node", USERS: {1: {1: "ghost", 2: {1: "admin"}}}})
        native.ask({LOG_LEVEL: {1: "error"}})
        kafka.create("orders", {})
        wait_for(lambda: kafka.coordinator_port("billing"))
        commit = text("billing") + pack("i", -1) + text("") + pack("q", -1)
        commit += one_partition("app", 0) + pack("q", 0) + text("")
        wait_for(lambda: kafka.ask(8, 2, commit).getvalue().endswith(b"\0\0"))
        for who, what in (("__token", '"set log level" name=warn'),
                          ("__token", '"add user" name=ada'),
                          ("ada key_number=1", '"trim section" name=app/0'),
                          ("__token acts_for=__node", '"add user" name=ghost'),
                          ("ada key_number=1", '"set log level" name=error'),
                          ("ada key_number=1", '"create stream" name=orders'),
                          ("ada key_number=1", '"seek consumer group" name=billing')):
            self.assertRegex(node.log(), f"access user={who} from=.* action={what} outcome=done")
        self.assertIn('"add user" name=ada outcome=done detail=admin', node.log())
        self.assertIn('name=app/0 outcome=done detail="records before offset 0"', node.log())

    def test_callers_cannot_put_secrets_or_long_text_into_the_log(self):
        node = self.node
        _, key = node.add_user("ada", "--admin")
        token = node.token.read_text()
        for name in (key, token, "x\nforged \x1b[31m" + "y" * 700):
            node.native((name, "wrong"))
            self.assertEqual(node.get("/v1/streams", (name, "wrong")).status, 401)
        log = node.log()
        self.assertEqual(log.count("outcome=refused"), 6, log)
        for unwanted in (key, token, "\nforged", "\x1b", "y" * 600):
            self.assertNotIn(unwanted, log)

    def test_writer_reads_only_the_positions_that_it_names(self):
        node = self.node
        node.add_user("ada", "--admin")
        writer, outsider = (node.native(node.add_user(name, "--write", name)) for name in ("app", "other"))
        node.logctl("streams", "create", "app", "--shards", "1")
        own, foreign = "0123456789ab", "ba9876543210"
        # Each batch expands to 1 MB, so one reply cannot cover them all.
        lines = self.directory / "lines"
        lines.write_text(("ERROR hunter2 " + "x" * 9985 + "\n") * 90)
        for number in range(10):
            node.logctl("append", "app", lines, "--compress", "zstd", "--key", "hunter2", "-F", "pin=hunter2",
                        "-F", f"file_position={foreign}:7/cafe,{own}:{number},short:1")
        read = {1: writer.stream("app")[0], 4: 1 << 20, 18: [own, "short", ""]}
        offset, replies, records = 0, 0, b""
        while offset < 900:
            header, payload = writer.ask({READ: read | ({3: offset} if offset else {})})
            offset, replies, records = decode(decode(header)[READ])[2], replies + 1, records + payload
        self.assertGreater(replies, 1)
        # The times, the producer, its epoch and its sequence in the header of the first batch.
        self.assertEqual(struct.unpack_from(">qqqhi", records, 27), (0, 0, -1, -1, -1))
        self.assertEqual([records.count(f"{own}:{number}".encode()) for number in range(10)], [90] * 10)
        self.assertNotRegex(records, rb"hunter2|xxx|cafe|short|level|" + foreign.encode())
        self.assertIn(b"may not write", outsider.ask({READ: read})[0])
        # No names, a level mask, a query, a count, stages, and a field of a later version.
        for more in {18: []}, {6: 1 << 17}, {10: "hunter2"}, {11: {3: "pin"}}, {13: {3: "pin"}}, {16: "x"}, {999: 1}:
            self.assertIn(b"may not read", writer.ask({READ: read | more})[0], more)

    def test_permission_on_a_group_reveals_no_stream(self):
        node = self.node
        ada = node.add_user("ada", "--admin")
        gro = node.add_user("gro", "--group", "mine*")
        node.logctl("streams", "create", "merger", "--shards", "1")
        node.logctl("consumers", "seek", "mine-shared", "merger", "--from", "start")
        native, kafka = node.native(gro), node.kafka(gro)
        stream, _ = node.native(ada).stream("merger")
        refusal, _ = native.ask({CONSUMERS: {1: "mine", 4: {1: {1: stream, 3: 0}}}})
        self.assertIn(b"may not read this stream", refusal)
        self.assertNotIn(b"merger", refusal)
        _, listed = native.ask({CONSUMERS: {1: "mine-shared", 3: b""}})
        self.assertIn(b"mine-shared", listed)
        self.assertNotIn(b"merger", listed)

        joined = kafka.ask(11, 0, text("mine") + pack("i", 30000) + text("") + text("consumer")
                           + array([text("range") + pack("i", 0)]))
        error, generation = joined.take("hi")
        member = text([joined.text() for _ in range(3)][-1])
        assignment = pack("h", 0) + one_partition("merger", 0)
        synced = kafka.ask(14, 0, text("mine") + pack("i", generation) + member
                           + array([member + pack("i", len(assignment)) + assignment]))
        self.assertEqual((error, *synced.take("h")), (0, 0))
        metrics = wait_for(lambda: (body := node.get("/metrics", gro).read()).count(
            b"lignum_consumer_members{") == 2 and body)
        self.assertIn(b'lag_records{consumer_group="mine-shared",stream=""}', metrics)
        self.assertNotIn(b'consumer_group="mine",stream=', metrics)
        self.assertNotIn(b"merger", metrics)


if __name__ == "__main__":
    PROGRAMS = pathlib.Path(sys.argv.pop(1)).resolve()
    unittest.main()
