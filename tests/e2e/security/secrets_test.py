"""Token rotation, revocation, the audit log and hidden names, on real processes."""

import contextlib
import http.client
import re
import secrets
import signal
import ssl
import struct
import time

from tests.e2e.security.requests import as_node, call_as
from tests.harness import freeze, wait_until
from tests.harness.kafka import array, connect
from tests.harness.kafka_wire import one_partition, pack, text
from tests.harness.native import CONSUMERS, JOIN, LOG_LEVEL, READ, RESOLVE, TRIM, USERS, Native
from tests.harness.network import basic, open_url
from tests.harness.protobuf import decode, encode


def copy_token(node, name):
    return node.cluster.write_secret(name, node.token.read_text())


def rotate(*nodes):
    token = secrets.token_hex(32)
    for node in nodes:
        node.stop()
        node.token.write_text(token)
    for node in nodes:
        node.start()


class TestRotation:
    def test_rotated_token_never_returns(self, node, cluster):
        node.add_user("ada", "--admin")
        leaked = copy_token(node, "leaked")
        rotate(node)
        node.add_user("ben", "--read", "app")
        current = copy_token(node, "current")
        assert node.run_logctl("users", "ls", login=["--token-file", leaked]).returncode != 0
        # After a crash, the rotation is not in a checkpoint yet.
        node.kill()
        node.token.unlink()
        assert not node.try_start()
        assert "token is missing" in node.log()
        node.flags = [*cluster.flags, "--token-file", leaked]
        assert not node.try_start()
        assert "was rotated" in node.log()
        assert not node.token.exists()
        node.flags = [*cluster.flags, "--token-file", current]
        node.start()
        assert "ben" in node.logctl("users", "ls")
        for file in node.data.rglob("*"):
            assert not (file.is_file() and leaked.read_bytes() in file.read_bytes()), file

    def test_restore_does_not_bring_back_a_rotated_token(self, node, cluster):
        store = cluster.directory / "backups"
        store.mkdir()
        leaked = copy_token(node, "leaked")
        node.logctl("backups", "create", store)
        before = int(time.time())
        wait_until(lambda: time.time() >= before + 1)
        rotate(node)
        node.add_user("ada", "--admin")
        node.logctl("backups", "create", store)

        def restore(*flags):
            return cluster.run(node.program, "restore", store, "--data", restored.data,
                               "--token-file", leaked, *flags)

        restored = cluster.add_node(name="restored", join=False)
        earlier = restore("--old-cluster-is-gone",
                          "--at", time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(before)))
        assert "was rotated" in earlier.stderr
        assert earlier.returncode != 0
        later = restore("--cluster-key=" + node.logctl("cluster", "key").strip())
        assert later.returncode == 0, later.stderr
        assert not restored.try_start()
        assert "was rotated" in restored.log()

    def test_anonymous_join_does_not_reveal_the_token(self, node):
        response, _ = Native(node).ask({JOIN: b"\x0912345678" + encode({3: 99})})
        assert JOIN in decode(response)
        assert node.token.read_bytes() not in response


class TestMissedRotation:
    def test_node_rejects_the_old_token_and_says_what_to_do(self, cluster):
        first = cluster.start_node()
        # They have no --token-file, from which they would read the new token.
        second, third = cluster.start(2, "--join", first.endpoint, join=False)
        first.add_user("ada", "--admin")
        first.logctl("append", "app", "--create", stdin="secret\n")
        assert "ada" in third.logctl("users", "ls")
        third.stop()
        rotate(first, second)
        key = first.add_user("ben", "--read", "app").key
        third.start()
        third.wait_for_log("copy the file 'token' from one of them")
        for words in (("stat",), ("read", "app")):
            refused = third.run_logctl(*words)
            assert refused.returncode != 0
            assert "token was rotated" in refused.stderr
        assert call_as(third, None, "/livez").status == 200
        # A client that trusts both keys and begins with this node moves on to the others.
        keys = ",".join(node.logctl("cluster", "key").strip() for node in (third, first))
        login = f"lignum://ben:{key}@{third.endpoint},{first.endpoint}/{keys}"
        read = cluster.run(cluster.programs / "logctl", "--timeout", "60s", "read", "app",
                           "-o", "cat", env={"LOGCTL_LOGIN": login})
        assert read.stdout == "secret\n", read.stderr
        third.stop()
        third.token.write_text(first.token.read_text())
        third.start()
        assert "ben" in third.logctl("users", "ls")


class TestRevocation:
    def test_open_connections_of_a_removed_key_end(self, node, cluster):
        node.add_user("ada", "--admin")
        ben = node.add_user("ben", "--read", "app")
        node.logctl("users", "keys", "add", "ben")
        node.logctl("append", "app", "--create", stdin="before\n")
        native, kafka = Native(node, ben), connect(node, ben)
        follow = cluster.enter_context(open_url(
            f"{node.url}/v1/streams/app/records?follow=true&last=1",
            headers=basic(ben.name, ben.key)))
        wait_until(lambda: b"before" in follow.readline())
        node.logctl("users", "keys", "rm", "ben", "1", "--yes")
        # Each read ends only when the node closes the idle connection.
        for file in (native.file, kafka.file):
            with contextlib.suppress(ConnectionError, ssl.SSLError):
                assert file.read() == b""
        node.logctl("append", "app", stdin="afterwards\n")
        with contextlib.suppress(http.client.IncompleteRead):
            assert b"afterwards" not in follow.read()


class TestIsolatedNode:
    def test_users_expire_and_probes_still_answer(self, cluster):
        first, second, third = cluster.start(3, "--access-max-staleness", "3s")
        first.add_user("ada", "--admin")
        ben = first.add_user("ben", "--read", "app")
        first.logctl("append", "app", "--create", stdin="secret\n")
        wait_until(lambda: call_as(third, ben, "/v1/streams/app/records").status == 200)
        native = Native(third, ben)

        def is_refused():
            response, _ = native.ask({2: 1000, RESOLVE: {1: "app"}})
            return b"access.max_staleness" in response

        for node in (first, second):
            freeze(node.process)
        wait_until(is_refused)
        assert call_as(third, ben, "/v1/streams").status == 503
        assert call_as(third, None, "/livez").status == 200
        assert call_as(third, ben, "/metrics").status == 200
        third.logctl("stat")

        third.stop()
        third.flags = [*cluster.flags, "--access-max-staleness", "1h"]
        third.start()
        native = Native(third, ben)
        assert is_refused(), "no confirmation since the start"
        for node in (first, second):
            node.process.send_signal(signal.SIGCONT)
        wait_until(lambda: not is_refused())
        wait_until(lambda: b"secret" in call_as(third, ben, "/v1/streams/app/records").body)


class TestAudit:
    def test_every_change_has_a_line_at_any_level(self, node):
        node.logctl("nodes", "log-level", "warn")
        ada = node.add_user("ada", "--admin")
        node.logctl("append", "app", "--create", stdin="a\n")
        native, kafka = Native(node, ada), connect(node, ada)
        stream, group = native.stream("app")
        native.ask({4: group, TRIM: {1: stream}})
        acting = as_node(node)
        acting.ask({3: "__node", USERS: {1: {1: "ghost", 2: {1: "admin"}}}})
        native.ask({LOG_LEVEL: {1: "error"}})
        kafka.create("orders", {})
        wait_until(lambda: kafka.coordinator_port("billing"))
        commit = text("billing") + pack("i", -1) + text("") + pack("q", -1)
        commit += one_partition("app", 0) + pack("q", 0) + text("")
        wait_until(lambda: kafka.ask(8, 2, commit).getvalue().endswith(b"\0\0"))
        for who, what in (("__token", '"set log level" name=warn'),
                          ("__token", '"add user" name=ada'),
                          ("ada key_number=1", '"trim section" name=app/0'),
                          ("__token acts_for=__node", '"add user" name=ghost'),
                          ("ada key_number=1", '"set log level" name=error'),
                          ("ada key_number=1", '"create stream" name=orders'),
                          ("ada key_number=1", '"seek consumer group" name=billing')):
            assert re.search(f"access user={who} from=.* action={what} outcome=done", node.log())
        assert '"add user" name=ada outcome=done detail=admin' in node.log()
        assert 'name=app/0 outcome=done detail="records before offset 0"' in node.log()

    def test_callers_cannot_put_secrets_or_long_text_into_the_log(self, node):
        key = node.add_user("ada", "--admin").key
        token = node.token.read_text()
        for name in (key, token, "x\nforged \x1b[31m" + "y" * 700):
            Native(node, hello={4: {1: name, 2: "wrong"}})
            assert call_as(node, (name, "wrong"), "/v1/streams").status == 401
        log = node.log()
        assert log.count("outcome=refused") == 6, log
        for unwanted in (key, token, "\nforged", "\x1b", "y" * 600):
            assert unwanted not in log

    def test_writer_reads_only_the_positions_that_it_names(self, node, cluster):
        node.add_user("ada", "--admin")
        writer, outsider = (Native(node, node.add_user(name, "--write", name))
                            for name in ("app", "other"))
        node.logctl("streams", "create", "app", "--shards", "1")
        own, foreign = "0123456789ab", "ba9876543210"
        # Each batch expands to 1 MB, so one reply cannot cover them all.
        lines = cluster.directory / "lines"
        lines.write_text(("ERROR hunter2 " + "x" * 9985 + "\n") * 90)
        for number in range(10):
            node.logctl("append", "app", lines, "--compress", "zstd", "--key", "hunter2",
                        "-F", "pin=hunter2",
                        "-F", f"file_position={foreign}:7/cafe,{own}:{number},short:1")
        read = {1: writer.stream("app")[0], 4: 1 << 20, 18: [own, "short", ""]}
        offset, replies, records = 0, 0, b""
        while offset < 900:
            header, payload = writer.ask({READ: read | ({3: offset} if offset else {})})
            offset = decode(decode(header)[READ])[2]
            replies, records = replies + 1, records + payload
        assert replies > 1
        # The times, the producer, its epoch and its sequence in the header of the first batch.
        assert struct.unpack_from(">qqqhi", records, 27) == (0, 0, -1, -1, -1)
        assert [records.count(f"{own}:{number}".encode()) for number in range(10)] == [90] * 10
        assert not re.search(rb"hunter2|xxx|cafe|short|level|" + foreign.encode(), records)
        assert b"may not write" in outsider.ask({READ: read})[0]
        # No names, a level mask, a query, a count, stages, and a field of a later version.
        for more in ({18: []}, {6: 1 << 17}, {10: "hunter2"}, {11: {3: "pin"}}, {13: {3: "pin"}},
                     {16: "x"}, {999: 1}):
            assert b"may not read" in writer.ask({READ: read | more})[0], more

    def test_permission_on_a_group_reveals_no_stream(self, node):
        ada = node.add_user("ada", "--admin")
        gro = node.add_user("gro", "--group", "mine*")
        node.logctl("streams", "create", "merger", "--shards", "1")
        node.logctl("consumers", "seek", "mine-shared", "merger", "--from", "start")
        native, kafka = Native(node, gro), connect(node, gro)
        stream, _ = Native(node, ada).stream("merger")
        refusal, _ = native.ask({CONSUMERS: {1: "mine", 4: {1: {1: stream, 3: 0}}}})
        assert b"may not read this stream" in refusal
        assert b"merger" not in refusal
        _, listed = native.ask({CONSUMERS: {1: "mine-shared", 3: b""}})
        assert b"mine-shared" in listed
        assert b"merger" not in listed

        joined = kafka.ask(11, 0, text("mine") + pack("i", 30000) + text("") + text("consumer")
                           + array([text("range") + pack("i", 0)]))
        error, generation = joined.take("hi")
        member = text([joined.text() for _ in range(3)][-1])
        assignment = pack("h", 0) + one_partition("merger", 0)
        synced = kafka.ask(14, 0, text("mine") + pack("i", generation) + member
                           + array([member + pack("i", len(assignment)) + assignment]))
        assert (error, *synced.take("h")) == (0, 0)
        metrics = wait_until(lambda: (body := call_as(node, gro, "/metrics").body).count(
            b"lignum_consumer_members{") == 2 and body)
        assert b'lag_records{consumer_group="mine-shared",stream=""}' in metrics
        assert b'consumer_group="mine",stream=' not in metrics
        assert b"merger" not in metrics
