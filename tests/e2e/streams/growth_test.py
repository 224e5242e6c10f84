"""Tests adding shards to a stream that is in use, on a real node."""

import contextlib
import http.client
import json
import subprocess
import threading
import time

import pytest

from tests.e2e.streams.restore import restore
from tests.harness import wait_until
from tests.harness.loki import LiveTail, Loki
from tests.harness.network import open_url

KEYS = 40


def grow(node, count):
    return node.call("/v1/streams/app", {"shard_count": count}, method="PATCH").ok().json()


def shards_of(node, stream):
    return node.logctl_json("streams", "describe", stream)[0]["shards"]


def collect(cluster, lines, end):
    """Returns a list that receives the JSON objects among `lines`, which the call `end` cuts."""
    def read():
        with contextlib.suppress(http.client.IncompleteRead, ConnectionError):
            records.extend(json.loads(line) for line in lines if line.strip())

    records, thread = [], threading.Thread(target=read)
    thread.start()
    cluster.callback(thread.join)
    cluster.callback(end)
    return records


@pytest.fixture(scope="class")
def node(class_cluster):
    return class_cluster.start_node("--groups", "3")


class Writer:
    """One `logctl append` that writes numbered records with KEYS keys until it is stopped."""

    def __init__(self, node, stream):
        self.process = node.spawn_logctl("append", stream, "--json", "--key-field", "key",
                                         stdin=subprocess.PIPE, stderr=subprocess.DEVNULL)
        self.sent = 0
        self.stopped = threading.Event()
        self.thread = threading.Thread(target=self.write, daemon=True)
        self.thread.start()

    def write(self):
        while not self.stopped.wait(0.02):
            for number in range(self.sent, self.sent + 10):
                record = {"key": f"k{number % KEYS}", "message": str(number)}
                self.process.stdin.write(json.dumps(record) + "\n")
            self.process.stdin.flush()
            self.sent += 10

    def stop(self):
        self.stopped.set()
        self.thread.join()
        self.process.stdin.close()
        assert self.process.wait(60) == 0
        return self.sent


def numbers_by_key(records):
    keys = {}
    for record in records:
        keys.setdefault(record["key"], []).append(int(record["msg"]))
    return keys


def check_order(records, sent):
    assert numbers_by_key(records) == {
        f"k{key}": list(range(key, sent, KEYS)) for key in range(KEYS)}


class TestGrowth:
    def test_running_tails_keep_the_order_of_each_key(self, cluster, node):
        node.logctl("streams", "create", "app", "--shards", "2")
        node.logctl("streams", "create", "app-idle", "--shards", "70")
        url = node.url + "/v1/streams/app/records?follow=true&last=100"
        reply = cluster.enter_context(open_url(url))
        connection = reply.fp.raw._sock
        tails = {"HTTP": collect(cluster, reply, lambda: connection.shutdown(2))}
        for name in ("app", "app*"):
            command = node.command("tail", "-f", "-n", "100000", "-o", "json", name)
            tail = cluster.spawn(*command, stdout=subprocess.PIPE)
            tails[name] = collect(cluster, tail.stdout, tail.kill)
        writer = Writer(node, "app")

        def wait_for_shards_from(first):
            for name, records in tails.items():
                wait_until(lambda: any(record["shard"] >= first for record in list(records)),
                           f"the tail of {name} reads shard {first} or a later one")

        wait_for_shards_from(0)
        node.logctl("streams", "set", "app", "--shards", "5")
        wait_for_shards_from(2)
        # Shard 0 takes the announcement along. The tails of one stream become wide.
        node.logctl("shards", "move", "app/0", "--to",
                    str(shards_of(node, "app")[0]["group"] % 3 + 1))
        assert grow(node, 70)["shard_count"] == 70
        wait_for_shards_from(5)
        sent = writer.stop()
        for name, records in tails.items():
            wait_until(lambda: len(records) >= sent, f"the tail of {name} has all records")
            check_order(records, sent)
        check_order(node.logctl_json("read", "app"), sent)

    def test_idle_readers_and_cursors_find_added_shards(self, cluster, node):
        node.logctl("streams", "create", "idle", "--shards", "1")
        node.logctl("append", "idle", stdin="first\n")
        cursor = cluster.directory / "cursor"
        node.logctl("read", "idle", "--cursor-file", cursor)
        with LiveTail(node, query='{stream="idle"}') as tail:
            assert tail.lines(1)[0][1] == "first"
            node.logctl("streams", "set", "idle", "--shards", "3")
            node.logctl("append", "idle/2", "--expect-offset", "0", stdin="second\n")
            assert tail.lines(1)[0][1] == "second"
        assert [r["msg"] for r in node.logctl_json("read", "idle", "--cursor-file", cursor)] == [
            "second"]

    def test_http_producers_keep_their_shards_and_pushes_use_new_ones(self, node):
        node.logctl("streams", "create", "web", "--shards", "1")

        def append(producer, sequence):
            reply = node.call(f"/v1/streams/web/records?producer={producer}&sequence={sequence}",
                              b"line").ok().json()
            return reply["positions"][0]["shard"], reply.get("duplicate", False)

        def push(count):
            for _ in range(count):
                Loki(node, {"X-Lignum-Stream": "web"}).push(
                    {"job": "a"}, [(time.time_ns(), "pushed")])

        producers = [node.call("/v1/producers", b"").ok().json()["producer"] for _ in range(5)]
        assert {append(producer, 0) for producer in producers} == {(0, False)}
        push(1)
        node.logctl("streams", "set", "web", "--shards", "50")
        assert {append(producer, 0) for producer in producers} == {(0, True)}
        assert {append(producer, 1) for producer in producers} == {(0, False)}
        push(8)
        assert len({record["shard"] for record in node.logctl_json("read", "web")}) > 1

    def test_killed_agent_with_a_key_repeats_nothing(self, cluster, node):
        node.logctl("streams", "create", "files", "--shards", "1")
        path = cluster.directory / "app.log"
        path.touch()
        words = ("follow", path, "files", "--key", "host", "--state-file",
                 cluster.directory / "state")
        agent = node.spawn_logctl(*words, stderr=subprocess.DEVNULL)
        lines = []
        for shards in (1, 50, 50, 50):
            node.logctl("streams", "set", "files", "--shards", shards)
            lines.append(f"line {len(lines)}")
            with path.open("a") as file:
                file.write(lines[-1] + "\n")
            wait_until(lambda: len(node.logctl_json("read", "files")) == len(lines),
                       "the line is sent")
        agent.kill()
        agent.wait()
        node.logctl(*words, "--once")
        assert [(record["shard"], record["msg"])
                for record in node.logctl_json("read", "files")] == [(0, line) for line in lines]

    def test_a_seek_takes_a_cursor_from_before_the_growth(self, cluster, node):
        def append(text):
            lines = (json.dumps({"key": f"k{key}", "msg": text}) + "\n" for key in range(KEYS))
            node.logctl("append", "sought", "--records", stdin="".join(lines))

        whole, second = cluster.directory / "whole-cursor", cluster.directory / "second-cursor"
        node.logctl("streams", "create", "sought", "--shards", "2")
        append("old")
        node.logctl("read", "sought", "--cursor-file", whole)
        node.logctl("read", "sought/1", "--cursor-file", second)
        node.logctl("streams", "set", "sought", "--shards", "5")
        append("new")
        done = node.run_logctl("consumers", "seek", "late", "sought", "--cursor-file", second)
        assert "no position in shard 0" in done.stderr
        node.logctl("consumers", "seek", "late", "sought", "--cursor-file", whole)
        records = node.logctl_json("read", "sought", "--group", "late")
        assert [record["msg"] for record in records] == ["new"] * KEYS

    def test_refusals_change_nothing(self, node):
        node.logctl("streams", "create", "fixed", "--shards", "3", "--retention", "1d")
        node.logctl("streams", "create", "table", "--shards", "1", "--config",
                    "cleanup.policy=compact")
        node.logctl("consumers", "seek", "readers", "fixed", "--from", "start")
        for stream, flags, message in [
                ("fixed", ("--shards", "2", "--retention", "2d"),
                 "has 3 shards, and shards cannot be removed"),
                ("fixed", ("--shards", "0"), "at least 1 shard"),
                ("fixed", ("--shards", "1025"), "between 1 and 1024"),
                ("table", ("--shards", "2"),
                 "cleanup.policy=compact, so it cannot get more shards"),
                ("__consumer_offsets", ("--shards", "64"), "is internal")]:
            done = node.run_logctl("streams", "set", stream, *flags)
            assert done.returncode == 2, done.stderr
            assert message in done.stderr
        stream = node.logctl_json("streams", "set", "fixed", "--shards", "3")[0]
        assert (stream["shard_count"], stream["retention_ms"]) == (3, 86400000)

    def test_only_a_size_limit_for_each_shard_grows(self, node):
        node.logctl("streams", "create", "whole", "--shards", "2", "--retention-bytes", "8MiB")
        node.logctl("streams", "create", "each", "--shards", "2", "--config",
                    f"retention.bytes={4 << 20}")
        for name, mebibytes in ("whole", 8), ("each", 12):
            grown = node.logctl_json("streams", "set", name, "--shards", "3")[0]
            assert grown["retention_bytes"] >> 20 == mebibytes


def test_backup_during_a_growth_restores_all_shards(cluster, node, backups):
    node.logctl("streams", "create", "app", "--shards", "2")
    writer = Writer(node, "app")
    wait_until(lambda: len(node.logctl_json("read", "app")) > KEYS, "records arrive")
    node.logctl("streams", "set", "app", "--shards", "3")
    backup = node.spawn_logctl("backups", "create", backups, stderr=subprocess.DEVNULL)
    shards = 3
    while backup.poll() is None and shards < 60:
        shards += 1
        grow(node, shards)
    assert backup.wait(60) == 0
    writer.stop()
    original = node.logctl_json("read", "app")
    groups = [shard["group"] for shard in shards_of(node, "app")]

    restored = restore(cluster, backups, node.flags).start()
    records = restored.logctl_json("read", "app")
    assert len(records) > KEYS
    assert records == original[:len(records)]
    kept = [shard["group"] for shard in shards_of(restored, "app")]
    assert kept == groups[:max(len(kept), 3)]
    restored.logctl("streams", "set", "app", "--shards", "61")
    restored.logctl("append", "app/60", "--expect-offset", "0", stdin="new\n")


def test_quota_permission_and_audit_event(node):
    node.add_user("root", "--admin")
    owner = node.add_user("owner", "--manage", "a*", "--max-shards", "6")
    writer = node.add_user("writer", "--write", "a*")
    node.logctl("streams", "create", "a", "--shards", "2", login=owner)
    node.logctl("streams", "set", "a", "--shards", "5", login=owner)
    node.stop()
    node.start()
    for user, message in [(owner, "has created 5 of at most 6 shards"), (writer, "may not manage")]:
        assert message in node.run_logctl("streams", "set", "a", "--shards", "7", login=user).stderr
    wait_until(lambda: "shards=5 (was 2)" in node.run_logctl("read", "__audit").stdout,
               "the event is copied")
    node.logctl("streams", "delete", "a", "--yes")
    node.logctl("streams", "create", "a", "--shards", "6", login=owner)
