#!/usr/bin/env -S python3 -B
"""Compaction on a real node: what remains, every kind of reader, disk space, and backups.

    tests/e2e/streams/compaction_test.py build/dev/bin
"""

import contextlib
import json
import os
import random
import re
import subprocess
import urllib.error
import urllib.request

from node_case import NodeCase, main
from tests.harness.kafka import SET, Admin, batch_of
from tests.harness.kafka_wire import one_partition, pack

OK = (0, "")
# Compaction waits until a test calls compact().
HELD = {"min.compaction.lag.ms": "3600000", "min.cleanable.dirty.ratio": "0", "segment.bytes": "2000"}


def newest(records):
    """The records that no later one with the same key follows."""
    last = {record["key"]: record for record in records}
    return [record for record in records if last[record["key"]] is record]


class CompactionCase(NodeCase):
    def setUp(self):
        self.stream = self.id().rpartition(".")[2]

    def kafka(self):
        kafka = Admin(self.node.endpoint)
        self.addCleanup(kafka.file.close)
        return kafka

    def create(self, shards=1, **settings):
        settings = HELD | {name.replace("_", "."): value for name, value in settings.items()}
        self.logctl("streams", "create", self.stream, "--compact", "--shards", str(shards),
                    *(f"--config={name}={value}" for name, value in settings.items()))

    def append(self, records, *flags):
        """Takes (key, value) pairs; the value None is a tombstone."""
        lines = (json.dumps({"key": key, "msg": value, "level": random.choice(["info", "error"])})
                 for key, value in records)
        self.logctl("append", self.stream, "--records", *flags, stdin="\n".join(lines) + "\n")

    def read(self, *words, shard=""):
        return self.logctl_json("read", self.stream + shard, *words)

    def shards(self):
        return self.logctl_json("streams", "describe", self.stream)[0]["shards"]

    def set(self, name, value):
        self.assertEqual(self.kafka().change(self.stream, (name, SET, value)), OK)

    def compact(self):
        self.set("min.compaction.lag.ms", "0")
        self.set("segment.ms", "1")
        self.wait_until(lambda: all(shard.get("compaction", {}).get("compacted_below", 0) == shard["end_offset"]
                                    for shard in self.shards()), "everything is compacted")
        self.set("min.compaction.lag.ms", "3600000")

    def write_rounds(self, rounds=8):
        """Batches of all codecs, of which all, some or no records are overwritten."""
        for number in range(rounds):
            codec = ["none", "gzip", "snappy", "lz4", "zstd"][number % 5]
            keys = [f"hot{random.randrange(30)}" for _ in range(40)]
            keys[::7] = (f"cold{random.random()}" for _ in keys[::7])
            self.append([(key, f"{random.choice(['red', 'blue'])} {'x' * 50}") for key in keys],
                        "--compress", codec, "--batch-size", "1KiB")

    def metric(self, name):
        return float(re.search(rf"^lignum_{name} (.*)$", self.node.request("/metrics"), re.M)[1])


class Readers(CompactionCase):
    def test_all_parts_of_the_newest_value_remain(self):
        self.create()
        for value in "a" * 2_500_000, "b" * 1_500_000, "c":
            self.logctl("append", self.stream, "--key", "k", stdin=value + "\n")
            self.compact()
            stored = "".join(record["msg"] for record in self.read())
            self.assertEqual((len(stored), set(stored)), (len(value), set(value)))

    def test_every_reader_gets_the_remaining_records_as_they_were(self):
        self.create(shards=3)
        self.write_rounds()
        self.compact()
        self.write_rounds()
        expected = newest(self.read())
        self.compact()
        self.append([(f"late{i}", "red") for i in range(9)])
        records = self.read()
        # Offsets, levels, both times and the merged order are unchanged.
        self.assertEqual(records[:-9], expected)
        self.assertEqual(self.read("--reverse"), records[::-1])
        for count in (1, 12, 60, 10_000):
            self.assertEqual(self.logctl_json("tail", self.stream, "-n", str(count)), records[-count:])
        for record in random.sample(records, 5):
            time = record["append_time"]
            self.assertEqual(self.read("--range-by", "append-time", "--since", time),
                             [each for each in records if each["append_time"] >= time])

        red = [record for record in records if record["msg"].startswith("red")]
        errors = [record for record in records if record["level"] == "error"]
        self.assertEqual(self.read("--query", "red"), red)
        self.assertEqual(self.read("-p", "error"), errors)
        for words, matches in (((), records), (("--query", "red"), red), (("-p", "error"), errors)):
            self.assertEqual(self.logctl_json("count", self.stream, *words), [{"records": len(matches)}])
        self.assertEqual(list(map(int, self.read("red | stats count()")[0].values())), [len(red)])

    def test_a_reader_continues_at_a_removed_offset(self):
        self.create()
        self.write_rounds(3)
        before, cursor = self.read(), self.directory / "cursor"
        self.read("-n", "25", "--cursor-file", cursor)
        self.compact()
        expected = newest(before)
        self.assertEqual(self.read("--cursor-file", cursor), [r for r in expected if r["offset"] >= 25])
        for start in range(0, len(before), 11):
            self.assertEqual(self.read("--from", str(start), shard="/0"),
                             [record for record in expected if record["offset"] >= start])
        self.logctl("consumers", "seek", "late", self.stream + "/0", "--from", "1")
        self.assertGreater(self.logctl_json("consumers", "describe", "late")[0]["lag_ms"], 0)

    def test_a_seek_to_the_last_records_does_not_count_removed_offsets(self):
        self.create()
        self.append([("a", "1"), ("b", "1"), ("c", "1")] + [("d", str(i)) for i in range(20)])
        self.compact()
        records = self.read()
        for count in (0, 1, 3, 10):
            self.logctl("consumers", "seek", "last", self.stream, "-n", str(count))
            self.assertEqual(self.read("--group", "last"), records[-count:] if count else [])

    def test_kafka_fetches_and_finds_the_remaining_records(self):
        self.create()
        kafka = self.kafka()
        for keys, ages in (([b"a", b"b", b"c"], [90_000, 80_000, 70_000]), ([b"a"], [60_000]),
                           ([b"c", b"a"], [50_000, 40_000])):
            self.assertEqual(kafka.produce(self.stream, batch_of(keys=keys, ages_ms=ages)), 0)
        before = kafka.fetch(self.stream, 0)
        self.compact()
        self.assertEqual(kafka.fetch(self.stream, 0), [before[1], before[4], before[5]])
        self.assertEqual(kafka.offsets(self.stream), (0, 6))
        for removed, found in ((0, 1), (2, 4), (3, 4)):
            reply = kafka.ask(2, 1, pack("i", -1) + one_partition(self.stream, 0)
                              + pack("q", before[removed][0]))
            reply.skip_to_partitions()
            self.assertEqual(reply.take("ihqq"), (0, 0, before[found][0], found))

    def test_describe_and_the_metrics_show_the_progress(self):
        self.create()
        self.append([("a", "1"), ("a", "2"), ("b", "1"), ("a", "3")])
        self.assertNotIn("compaction", self.shards()[0])
        self.wait_until(lambda: self.metric("compaction_dirty_bytes") > 0, "dirty bytes are counted")
        removed = self.metric("compaction_removed_records_total")
        self.compact()
        state = self.shards()[0]["compaction"]
        self.assertEqual(state | {"last_finished": ""},
                         {"compacted_below": 4, "removed_records": 2, "dirty_bytes": 0, "last_finished": ""})
        described = json.loads(self.node.request(f"/v1/streams/{self.stream}"))
        self.assertEqual(described["shards"][0]["compaction"], state)
        self.assertRegex(self.logctl("streams", "describe", self.stream),
                         r"COMPACTED BELOW.*\n0 +4 +2 +0 B")
        listed = {stream["name"]: stream for stream in self.logctl_json("streams", "ls")}
        self.assertEqual(listed[self.stream]["records"], 2)
        self.assertEqual(self.metric("compaction_removed_records_total"), removed + 2)
        self.assertEqual(self.metric("compaction_failures_total"), 0)


class Settings(CompactionCase):
    def test_a_tombstone_remains_for_its_retention(self):
        self.create()
        self.append([("a", "1"), ("a", None), ("b", "1")])
        self.compact()
        self.append([("b", "2")])
        self.compact()
        self.assertEqual([(r["key"], r["msg"]) for r in self.read()], [("a", None), ("b", "2")])
        self.set("delete.retention.ms", "0")
        self.set("max.compaction.lag.ms", "1")
        self.wait_until(lambda: [r["key"] for r in self.read()] == ["b"], "the tombstone is removed")

    def test_young_records_remain_unless_the_maximum_lag_is_shorter(self):
        for stream, setting in (("patient", "min.cleanable.dirty.ratio=0"), ("eager", "max.compaction.lag.ms=100")):
            self.stream = stream
            self.logctl("streams", "create", stream, "--compact", "--config", setting, "--config",
                        "segment.bytes=100")
            self.append([("a", "x" * 100)] * 3)
        self.wait_until(lambda: len(self.read()) == 1, "the second stream is compacted")
        self.stream = "patient"
        self.assertEqual(len(self.read()), 3)

    def test_a_stream_becomes_compacted_after_a_trim_and_an_erasure(self):
        self.logctl("streams", "create", self.stream, "--shards", "1")
        self.append([("t", "trimmed"), (None, "no key"), ("a", "1"), ("s", "hunter2"), ("a", "2"),
                     ("z", "hunter2")], "--linger", "1s")
        self.logctl("streams", "trim", self.stream + "/0", "--before", "1", "--yes")
        self.logctl("erase", self.stream, "--text", "hunter2", "--yes")
        self.set("cleanup.policy", "compact")
        self.compact()
        self.assertEqual([(r["offset"], r["msg"]) for r in self.read()], [(1, "no key"), (4, "2")])
        # The last offset keeps its placeholder, so that Kafka clients reach the end.
        self.assertEqual(self.kafka().offsets(self.stream), (1, 6))
        self.assertEqual(self.shards()[0]["compaction"]["removed_records"], 3)

    def test_logctl_shows_a_tombstone_and_explains_a_missing_key(self):
        self.create()
        self.append([("tea", None)])
        self.assertIn("(tombstone) key=tea", self.run_logctl("read", self.stream).stdout)
        done = self.run_logctl("append", self.stream, stdin="x\n")
        self.assertRegex(done.stderr, "needs a key.*Correct the input or the flags")

    def test_logctl_changes_the_settings(self):
        self.create()
        self.logctl("streams", "set", self.stream, "--config", "delete.retention.ms=5", "--yes")
        config = self.logctl_json("streams", "describe", self.stream)[0]["config"]
        self.assertEqual((config["delete.retention.ms"], config["cleanup.policy"]), ("5", "compact"))
        for words in (("--config", "nonsense=1"), ("--config", "segment.ms=1", "--retention", "1d")):
            self.assertEqual(self.run_logctl("streams", "set", self.stream, *words).returncode, 2)

    def test_compaction_and_added_shards_exclude_each_other(self):
        self.logctl("streams", "create", self.stream, "--shards", "1")
        compact, grow = ("--config", "cleanup.policy=compact"), ("--shards", "2")
        done = self.run_logctl("streams", "set", self.stream, *compact, *grow)
        self.assertIn("cannot get more shards", done.stderr)
        self.logctl("streams", "set", self.stream, *grow)
        done = self.run_logctl("streams", "set", self.stream, *compact)
        self.assertIn("shards were added", done.stderr)

    def test_compact_excludes_a_retention(self):
        for words in (("--retention", "1d"), ("--config", "cleanup.policy=delete")):
            done = self.run_logctl("streams", "create", self.stream, "--compact", *words)
            self.assertEqual((done.returncode, "--compact" in done.stderr), (2, True))

        def put(body):
            url = f"{self.node.address}/v1/streams/{self.stream}"
            request = urllib.request.Request(url, json.dumps(body).encode(), method="PUT")
            with urllib.request.urlopen(request, timeout=20) as reply:
                return json.load(reply)

        self.assertRaises(urllib.error.HTTPError, put, {"compact": True, "retention": "1d"})
        self.assertEqual(put({"compact": True})["config"], {"cleanup.policy": "compact"})


class Storage(CompactionCase):
    groups = 1

    def verify_offline(self, data):
        subprocess.run([self.programs / "logctl", "verify", data], check=True, capture_output=True,
                       timeout=60)

    def test_the_table_survives_crashes_and_restores(self):
        self.create(shards=2)
        backups = self.directory / "backups"
        for _ in range(2):
            self.write_rounds(3)
            self.logctl("backups", "create", backups)
            self.compact()
        self.write_rounds(1)
        records, shards = self.read(), self.shards()
        self.logctl("backups", "create", backups)
        self.logctl("backups", "verify", backups)
        # After a kill the node replays its log; after a stop it loads a checkpoint.
        for end in (subprocess.Popen.kill, subprocess.Popen.terminate):
            end(self.node.process)
            self.node.process.wait(30)
            self.verify_offline(self.directory / "data")
            self.node.start("0")
            self.assertEqual((self.read(), self.shards()), (records, shards))

        restored = self.directory / "restored"
        restored.mkdir()
        subprocess.run([self.programs / "logd", "restore", backups, "--data", restored / "data"],
                       check=True, capture_output=True, timeout=60)
        self.verify_offline(restored / "data")

        class Restored(CompactionCase):
            programs, directory, node, stream = self.programs, restored, self.start_node(restored), self.stream

        copy = Restored()
        self.assertEqual(copy.read(), records)
        copy.compact()
        self.assertEqual(copy.read(), newest(records))
        (restored / "backups").mkdir()
        copy.logctl("backups", "create", restored / "backups")
        copy.logctl("backups", "verify", restored / "backups")
        copy.doCleanups()

    def test_a_slow_backup_has_the_table_that_a_compaction_replaces(self):
        self.create(segment_bytes="1000000")
        self.append([(f"k{i % 50}", random.randbytes(5000).hex()) for i in range(900)])
        records, backups = self.read(), self.directory / "slow"
        backups.mkdir()
        with subprocess.Popen([self.programs / "logctl", "--token-file", self.directory / "data/token",
                               "--endpoints", self.node.endpoint, "backups", "create", backups,
                               "--rate", "2MiB/s"], stdout=subprocess.DEVNULL,
                              stderr=subprocess.DEVNULL) as backup:
            self.wait_until(lambda: list(backups.glob("*/open/*")) or backup.poll() is not None,
                            "the backup has begun")
            self.compact()
        self.assertEqual(backup.returncode, 0)
        restored = self.directory / "restored-slow"
        restored.mkdir()
        subprocess.run([self.programs / "logd", "restore", backups, "--data", restored / "data"],
                       check=True, capture_output=True, timeout=60)
        lines = subprocess.run([self.programs / "logctl", "--endpoints", self.start_node(restored).endpoint,
                                "read", self.stream, "-o", "json"], check=True, capture_output=True,
                               timeout=60).stdout.splitlines()
        # The compaction has waited for the backup.
        self.assertEqual(list(map(json.loads, lines)), records)


class Space(CompactionCase):
    groups = 1
    flags = ("--purge-interval", "1s", "--compress-segments=false")

    def is_on_disk(self, text):
        def has_text(path):
            with contextlib.suppress(FileNotFoundError):
                return text.encode() in path.read_bytes()

        return any(map(has_text, (self.directory / "data/groups/1").iterdir()))

    def test_removed_values_and_a_deleted_stream_leave_the_disk(self):
        self.create()
        self.append([("a", "first-value"), ("b", "second-value"), ("a", "third-value")])
        self.compact()
        self.append([("b", "fourth-value")])
        self.compact()
        self.wait_until(lambda: not self.is_on_disk("first-value") and not self.is_on_disk("second-value"),
                        "the removed values are purged")
        self.assertEqual([record["msg"] for record in self.read()], ["third-value", "fourth-value"])
        self.logctl("streams", "delete", self.stream, "--now", "--yes")
        self.wait_until(lambda: not self.is_on_disk("third-value"), "the compacted log is purged")


class ColumnFiles(CompactionCase):
    groups = 1
    # With a limit, segments are compressed even if no CPU is idle.
    flags = ("--limits-disk", "10GiB")

    def test_a_compressed_segment_keeps_the_compacted_log(self):
        self.create(segment_bytes="1000000")
        self.append([(f"k{i % 3000}", f"request {i} took {i % 97} ms") for i in range(4000)])
        self.compact()
        records = self.read()
        # These fill the segment, and keep it mostly live.
        self.logctl("append", "other", "--create", stdin=f"{'filler ' * 100}\n" * 8000)

        def is_done():
            group = self.logctl_json("stat")[0]["groups"][1]
            return group["waiting_segments"] == 0 and group["segments"] > 2

        self.wait_until(is_done, "the segments are compressed")
        self.assertEqual(self.read(), records)
        self.assertEqual(self.read("--query", "3999"), records[-1:])
        self.assertEqual(self.logctl_json("count", self.stream), [{"records": 3000}])


if __name__ == "__main__":
    random.seed(int(os.environ.get("LIGNUM_SEED", 1)))
    main()
