"""Tests adding shards to a stream that is in use, on a real node."""

import json
import signal
import subprocess
import threading
import time
import urllib.request

from node_case import NodeCase, main
from loki_client import LiveTail, Loki

KEYS = 40


class GrowthCase(NodeCase):
    groups = 3

    def spawn(self, *words, **settings):
        process = self.enterContext(subprocess.Popen(
            [self.programs / "logctl", "--token-file", self.directory / "data/token", "--endpoints",
             self.node.endpoint, "--timeout", "30s", *words], text=True, **settings))
        self.addCleanup(process.kill)
        return process

    def api(self, method, path, body):
        request = urllib.request.Request(self.node.address + path, json.dumps(body).encode(),
                                         {"Content-Type": "application/json"}, method=method)
        with urllib.request.urlopen(request, timeout=30) as reply:
            return json.load(reply)

    def shards(self, stream):
        return self.logctl_json("streams", "describe", stream)[0]["shards"]

    @staticmethod
    def collect(lines):
        """Returns a list that receives the JSON objects among `lines`."""
        records = []
        threading.Thread(target=lambda: records.extend(json.loads(line) for line in lines if line.strip()),
                         daemon=True).start()
        return records


class Writer:
    """One `logctl append` that writes numbered records with KEYS keys until it is stopped."""

    def __init__(self, case, stream):
        self.process = case.spawn("append", stream, "--json", "--key-field", "key", stdin=subprocess.PIPE,
                                  stderr=subprocess.DEVNULL)
        self.sent = 0
        self.stopped = threading.Event()
        self.thread = threading.Thread(target=self.write, daemon=True)
        self.thread.start()

    def write(self):
        while not self.stopped.wait(0.02):
            for number in range(self.sent, self.sent + 10):
                self.process.stdin.write(json.dumps({"key": f"k{number % KEYS}", "message": str(number)}) + "\n")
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


class Growth(GrowthCase):
    def check_order(self, records, sent):
        self.assertEqual(numbers_by_key(records), {f"k{key}": list(range(key, sent, KEYS)) for key in range(KEYS)})

    def test_running_tails_keep_the_order_of_each_key(self):
        self.logctl("streams", "create", "app", "--shards", "2")
        self.logctl("streams", "create", "app-idle", "--shards", "70")
        http = self.enterContext(urllib.request.urlopen(
            self.node.address + "/v1/streams/app/records?follow=true&last=100", timeout=90))
        tails = {"HTTP": self.collect(http)}
        for name in ("app", "app*"):
            tail = self.spawn("tail", "-f", "-n", "100000", "-o", "json", name, stdout=subprocess.PIPE)
            tails[name] = self.collect(tail.stdout)
        self.addCleanup(http.fp.raw._sock.shutdown, 2)
        writer = Writer(self, "app")

        def wait_for_shards_from(first):
            for name, records in tails.items():
                self.wait_until(lambda: any(record["shard"] >= first for record in list(records)),
                                f"the tail of {name} reads shard {first} or a later one")

        wait_for_shards_from(0)
        self.logctl("streams", "set", "app", "--shards", "5")
        wait_for_shards_from(2)
        # Shard 0 takes the announcement along. The tails of one stream become wide.
        self.logctl("shards", "move", "app/0", "--to", str(self.shards("app")[0]["group"] % 3 + 1))
        self.assertEqual(self.api("PATCH", "/v1/streams/app", {"shard_count": 70})["shard_count"], 70)
        wait_for_shards_from(5)
        sent = writer.stop()
        for name, records in tails.items():
            self.wait_until(lambda: len(records) >= sent, f"the tail of {name} has all records")
            self.check_order(records, sent)
        self.check_order(self.logctl_json("read", "app"), sent)

    def test_idle_readers_and_cursors_find_added_shards(self):
        self.logctl("streams", "create", "idle", "--shards", "1")
        self.logctl("append", "idle", stdin="first\n")
        cursor = self.directory / "cursor"
        self.logctl("read", "idle", "--cursor-file", cursor)
        with LiveTail(self.node, query='{stream="idle"}') as tail:
            self.assertEqual(tail.lines(1)[0][1], "first")
            self.logctl("streams", "set", "idle", "--shards", "3")
            self.logctl("append", "idle/2", "--expect-offset", "0", stdin="second\n")
            self.assertEqual(tail.lines(1)[0][1], "second")
        self.assertEqual([r["msg"] for r in self.logctl_json("read", "idle", "--cursor-file", cursor)], ["second"])

    def test_http_producers_keep_their_shards_and_pushes_use_new_ones(self):
        self.logctl("streams", "create", "web", "--shards", "1")

        def append(producer, sequence):
            reply = json.loads(self.node.request(
                f"/v1/streams/web/records?producer={producer}&sequence={sequence}", b"line"))
            return reply["positions"][0]["shard"], reply.get("duplicate", False)

        def push(count):
            for _ in range(count):
                Loki(self.node, {"X-Lignum-Stream": "web"}).push({"job": "a"}, [(time.time_ns(), "pushed")])

        producers = [json.loads(self.node.request("/v1/producers", b""))["producer"] for _ in range(5)]
        self.assertEqual({append(producer, 0) for producer in producers}, {(0, False)})
        push(1)
        self.logctl("streams", "set", "web", "--shards", "50")
        self.assertEqual({append(producer, 0) for producer in producers}, {(0, True)})
        self.assertEqual({append(producer, 1) for producer in producers}, {(0, False)})
        push(8)
        self.assertGreater(len({record["shard"] for record in self.logctl_json("read", "web")}), 1)

    def test_killed_agent_with_a_key_repeats_nothing(self):
        self.logctl("streams", "create", "files", "--shards", "1")
        path = self.directory / "app.log"
        path.touch()
        words = ("follow", path, "files", "--key", "host", "--state-file", self.directory / "state")
        agent = self.spawn(*words, stderr=subprocess.DEVNULL)
        lines = []
        for shards in (1, 50, 50, 50):
            self.logctl("streams", "set", "files", "--shards", str(shards))
            lines.append(f"line {len(lines)}")
            with path.open("a") as file:
                file.write(lines[-1] + "\n")
            self.wait_until(lambda: len(self.logctl_json("read", "files")) == len(lines), "the line is sent")
        agent.send_signal(signal.SIGKILL)
        agent.wait()
        self.logctl(*words, "--once")
        self.assertEqual([(record["shard"], record["msg"]) for record in self.logctl_json("read", "files")],
                         [(0, line) for line in lines])

    def test_a_seek_takes_a_cursor_from_before_the_growth(self):
        def append(text):
            lines = (json.dumps({"key": f"k{key}", "msg": text}) + "\n" for key in range(KEYS))
            self.logctl("append", "sought", "--records", stdin="".join(lines))

        whole, second = self.directory / "whole-cursor", self.directory / "second-cursor"
        self.logctl("streams", "create", "sought", "--shards", "2")
        append("old")
        self.logctl("read", "sought", "--cursor-file", whole)
        self.logctl("read", "sought/1", "--cursor-file", second)
        self.logctl("streams", "set", "sought", "--shards", "5")
        append("new")
        done = self.run_logctl("consumers", "seek", "late", "sought", "--cursor-file", second)
        self.assertIn("no position in shard 0", done.stderr)
        self.logctl("consumers", "seek", "late", "sought", "--cursor-file", whole)
        records = self.logctl_json("read", "sought", "--group", "late")
        self.assertEqual([record["msg"] for record in records], ["new"] * KEYS)

    def test_refusals_change_nothing(self):
        self.logctl("streams", "create", "fixed", "--shards", "3", "--retention", "1d")
        self.logctl("streams", "create", "table", "--shards", "1", "--config", "cleanup.policy=compact")
        self.logctl("consumers", "seek", "readers", "fixed", "--from", "start")
        for stream, flags, message in [
                ("fixed", ("--shards", "2", "--retention", "2d"), "has 3 shards, and shards cannot be removed"),
                ("fixed", ("--shards", "0"), "at least 1 shard"),
                ("fixed", ("--shards", "1025"), "between 1 and 1024"),
                ("table", ("--shards", "2"), "cleanup.policy=compact, so it cannot get more shards"),
                ("__consumer_offsets", ("--shards", "64"), "is internal")]:
            done = self.run_logctl("streams", "set", stream, *flags)
            self.assertEqual(done.returncode, 2, done.stderr)
            self.assertIn(message, done.stderr)
        stream = self.logctl_json("streams", "set", "fixed", "--shards", "3")[0]
        self.assertEqual((stream["shard_count"], stream["retention_ms"]), (3, 86400000))

    def test_only_a_size_limit_for_each_shard_grows(self):
        self.logctl("streams", "create", "whole", "--shards", "2", "--retention-bytes", "8MiB")
        self.logctl("streams", "create", "each", "--shards", "2", "--config", f"retention.bytes={4 << 20}")
        self.assertEqual([self.logctl_json("streams", "set", name, "--shards", "3")[0]["retention_bytes"] >> 20
                          for name in ("whole", "each")], [8, 12])


class Backups(GrowthCase):
    def test_backup_during_a_growth_restores_all_shards(self):
        self.logctl("streams", "create", "app", "--shards", "2")
        writer = Writer(self, "app")
        self.wait_until(lambda: len(self.logctl_json("read", "app")) > KEYS, "records arrive")
        self.logctl("streams", "set", "app", "--shards", "3")
        backup = self.spawn("backups", "create", self.directory / "backups", stderr=subprocess.DEVNULL)
        shards = 3
        while backup.poll() is None and shards < 60:
            shards += 1
            self.api("PATCH", "/v1/streams/app", {"shard_count": shards})
        self.assertEqual(backup.wait(60), 0)
        writer.stop()
        original = self.logctl_json("read", "app")
        groups = [shard["group"] for shard in self.shards("app")]

        restored = self.directory / "restored"
        restored.mkdir()
        subprocess.run([self.programs / "logd", "restore", self.directory / "backups", "--data", restored / "data"],
                       check=True, capture_output=True, timeout=60)
        cls = type(self)
        cls.directory, cls.node = restored, self.start_node(restored)
        records = self.logctl_json("read", "app")
        self.assertGreater(len(records), KEYS)
        self.assertEqual(records, original[:len(records)])
        kept = [shard["group"] for shard in self.shards("app")]
        self.assertEqual(kept, groups[:max(len(kept), 3)])
        self.logctl("streams", "set", "app", "--shards", "61")
        self.logctl("append", "app/60", "--expect-offset", "0", stdin="new\n")


class Users(GrowthCase):
    def test_quota_permission_and_audit_event(self):
        self.logctl("users", "add", "root", "--admin")
        logins = {}
        for name, flags in [("owner", ("--manage", "a*", "--max-shards", "6")), ("writer", ("--write", "a*"))]:
            logins[name] = self.directory / name
            logins[name].write_text(self.logctl("users", "add", name, *flags))
        self.logctl("streams", "create", "a", "--shards", "2", login=logins["owner"])
        self.logctl("streams", "set", "a", "--shards", "5", login=logins["owner"])
        self.node.stop()
        self.node.restart()
        for name, message in [("owner", "has created 5 of at most 6 shards"), ("writer", "may not manage")]:
            self.assertIn(message, self.run_logctl("streams", "set", "a", "--shards", "7", login=logins[name]).stderr)
        self.wait_until(lambda: "shards=5 (was 2)" in self.run_logctl("read", "__audit").stdout, "the event is copied")
        self.logctl("streams", "delete", "a", "--yes")
        self.logctl("streams", "create", "a", "--shards", "6", login=logins["owner"])


if __name__ == "__main__":
    main()
