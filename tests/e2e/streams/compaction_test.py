"""Compaction on a real node: what remains, every kind of reader, disk space, and backups."""

import contextlib
import json
import os
import random
import re

import pytest

from tests.e2e.streams.restore import restore
from tests.harness import output_of, run, wait_until
from tests.harness.kafka import SET, batch_of, connect
from tests.harness.kafka_wire import one_partition, pack

OK = (0, "")
# Compaction waits until a test calls compact().
HELD = {"min.compaction.lag.ms": "3600000", "min.cleanable.dirty.ratio": "0",
        "segment.bytes": "2000"}


def newest(records):
    """The records that no later one with the same key follows."""
    last = {record["key"]: record for record in records}
    return [record for record in records if last[record["key"]] is record]


class Table:
    """A stream on a node."""

    def __init__(self, node, stream):
        self.node, self.stream = node, stream

    def create(self, shards=1, **settings):
        settings = HELD | {name.replace("_", "."): value for name, value in settings.items()}
        self.node.logctl("streams", "create", self.stream, "--compact", "--shards", shards,
                         *(f"--config={name}={value}" for name, value in settings.items()))

    def append(self, records, *flags):
        """Takes (key, value) pairs; the value None is a tombstone."""
        lines = (json.dumps({"key": key, "msg": value, "level": random.choice(["info", "error"])})
                 for key, value in records)
        self.node.logctl("append", self.stream, "--records", *flags, stdin="\n".join(lines) + "\n")

    def read(self, *words, shard=""):
        return self.node.logctl_json("read", self.stream + shard, *words)

    def shards(self):
        return self.node.logctl_json("streams", "describe", self.stream)[0]["shards"]

    def set(self, name, value):
        assert connect(self.node).change(self.stream, (name, SET, value)) == OK

    def compact(self):
        self.set("min.compaction.lag.ms", "0")
        self.set("segment.ms", "1")
        wait_until(lambda: all(shard.get("compaction", {}).get("compacted_below", 0)
                               == shard["end_offset"]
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


@pytest.fixture
def table(node, request):
    """Has the name of the test, and is not created yet."""
    return Table(node, request.node.name)


@pytest.fixture(autouse=True)
def seed():
    random.seed(int(os.environ.get("LIGNUM_SEED", 1)))


class TestReaders:
    def test_all_parts_of_the_newest_value_remain(self, node, table):
        table.create()
        for value in "a" * 2_500_000, "b" * 1_500_000, "c":
            node.logctl("append", table.stream, "--key", "k", stdin=value + "\n")
            table.compact()
            stored = "".join(record["msg"] for record in table.read())
            assert (len(stored), set(stored)) == (len(value), set(value))

    def test_every_reader_gets_the_remaining_records_as_they_were(self, node, table):
        table.create(shards=3)
        table.write_rounds()
        table.compact()
        table.write_rounds()
        expected = newest(table.read())
        table.compact()
        table.append([(f"late{i}", "red") for i in range(9)])
        records = table.read()
        # Offsets, levels, both times and the merged order are unchanged.
        assert records[:-9] == expected
        assert table.read("--reverse") == records[::-1]
        for count in (1, 12, 60, 10_000):
            assert node.logctl_json("tail", table.stream, "-n", count) == records[-count:]
        for record in random.sample(records, 5):
            time = record["append_time"]
            assert table.read("--range-by", "append-time", "--since", time) == [
                each for each in records if each["append_time"] >= time]

        red = [record for record in records if record["msg"].startswith("red")]
        errors = [record for record in records if record["level"] == "error"]
        assert table.read("--query", "red") == red
        assert table.read("-p", "error") == errors
        for words, matches in (((), records), (("--query", "red"), red), (("-p", "error"), errors)):
            assert node.logctl_json("count", table.stream, *words) == [{"records": len(matches)}]
        assert list(map(int, table.read("red | stats count()")[0].values())) == [len(red)]

    def test_a_reader_continues_at_a_removed_offset(self, cluster, node, table):
        table.create()
        table.write_rounds(3)
        before, cursor = table.read(), cluster.directory / "cursor"
        table.read("-n", "25", "--cursor-file", cursor)
        table.compact()
        expected = newest(before)
        assert table.read("--cursor-file", cursor) == [r for r in expected if r["offset"] >= 25]
        for start in range(0, len(before), 11):
            assert table.read("--from", start, shard="/0") == [
                record for record in expected if record["offset"] >= start]
        node.logctl("consumers", "seek", "late", table.stream + "/0", "--from", "1")
        assert node.logctl_json("consumers", "describe", "late")[0]["lag_ms"] > 0

    def test_a_seek_to_the_last_records_does_not_count_removed_offsets(self, node, table):
        table.create()
        table.append([("a", "1"), ("b", "1"), ("c", "1")] + [("d", str(i)) for i in range(20)])
        table.compact()
        records = table.read()
        for count in (0, 1, 3, 10):
            node.logctl("consumers", "seek", "last", table.stream, "-n", count)
            assert table.read("--group", "last") == (records[-count:] if count else [])

    def test_kafka_fetches_and_finds_the_remaining_records(self, table, kafka):
        table.create()
        for keys, ages in (([b"a", b"b", b"c"], [90_000, 80_000, 70_000]), ([b"a"], [60_000]),
                           ([b"c", b"a"], [50_000, 40_000])):
            assert kafka.produce(table.stream, batch_of(keys=keys, ages_ms=ages)) == 0
        before = kafka.fetch(table.stream, 0)
        table.compact()
        assert kafka.fetch(table.stream, 0) == [before[1], before[4], before[5]]
        assert kafka.offsets(table.stream) == (0, 6)
        for removed, found in ((0, 1), (2, 4), (3, 4)):
            reply = kafka.ask(2, 1, pack("i", -1) + one_partition(table.stream, 0)
                              + pack("q", before[removed][0]))
            reply.skip_to_partitions()
            assert reply.take("ihqq") == (0, 0, before[found][0], found)

    def test_describe_and_the_metrics_show_the_progress(self, node, table):
        table.create()
        table.append([("a", "1"), ("a", "2"), ("b", "1"), ("a", "3")])
        assert "compaction" not in table.shards()[0]
        wait_until(lambda: node.metric("compaction_dirty_bytes") > 0, "dirty bytes are counted")
        removed = node.metric("compaction_removed_records_total")
        table.compact()
        state = table.shards()[0]["compaction"]
        assert state | {"last_finished": ""} == {
            "compacted_below": 4, "removed_records": 2, "dirty_bytes": 0, "last_finished": ""}
        described = node.get(f"/v1/streams/{table.stream}")
        assert described["shards"][0]["compaction"] == state
        assert re.search(r"COMPACTED BELOW.*\n0 +4 +2 +0 B",
                         node.logctl("streams", "describe", table.stream))
        listed = {stream["name"]: stream for stream in node.logctl_json("streams", "ls")}
        assert listed[table.stream]["records"] == 2
        assert node.metric("compaction_removed_records_total") == removed + 2
        assert node.metric("compaction_failures_total") == 0


class TestSettings:
    def test_a_tombstone_remains_for_its_retention(self, table):
        table.create()
        table.append([("a", "1"), ("a", None), ("b", "1")])
        table.compact()
        table.append([("b", "2")])
        table.compact()
        assert [(r["key"], r["msg"]) for r in table.read()] == [("a", None), ("b", "2")]
        table.set("delete.retention.ms", "0")
        table.set("max.compaction.lag.ms", "1")
        wait_until(lambda: [r["key"] for r in table.read()] == ["b"], "the tombstone is removed")

    def test_young_records_remain_unless_the_maximum_lag_is_shorter(self, node):
        patient, eager = Table(node, "patient"), Table(node, "eager")
        for each, setting in ((patient, "min.cleanable.dirty.ratio=0"),
                              (eager, "max.compaction.lag.ms=100")):
            node.logctl("streams", "create", each.stream, "--compact", "--config", setting,
                        "--config", "segment.bytes=100")
            each.append([("a", "x" * 100)] * 3)
        wait_until(lambda: len(eager.read()) == 1, "the second stream is compacted")
        assert len(patient.read()) == 3

    def test_a_stream_becomes_compacted_after_a_trim_and_an_erasure(self, node, table, kafka):
        node.logctl("streams", "create", table.stream, "--shards", "1")
        table.append([("t", "trimmed"), (None, "no key"), ("a", "1"), ("s", "hunter2"), ("a", "2"),
                     ("z", "hunter2")], "--linger", "1s")
        node.logctl("streams", "trim", table.stream + "/0", "--before", "1", "--yes")
        node.logctl("erase", table.stream, "--text", "hunter2", "--yes")
        table.set("cleanup.policy", "compact")
        table.compact()
        assert [(r["offset"], r["msg"]) for r in table.read()] == [(1, "no key"), (4, "2")]
        # The last offset keeps its placeholder, so that Kafka clients reach the end.
        assert kafka.offsets(table.stream) == (1, 6)
        assert table.shards()[0]["compaction"]["removed_records"] == 3

    def test_logctl_shows_a_tombstone_and_explains_a_missing_key(self, node, table):
        table.create()
        table.append([("tea", None)])
        assert "(tombstone) key=tea" in node.run_logctl("read", table.stream).stdout
        done = node.run_logctl("append", table.stream, stdin="x\n")
        assert re.search("needs a key.*Correct the input or the flags", done.stderr)

    def test_logctl_changes_the_settings(self, node, table):
        table.create()
        node.logctl("streams", "set", table.stream, "--config", "delete.retention.ms=5", "--yes")
        config = node.logctl_json("streams", "describe", table.stream)[0]["config"]
        assert (config["delete.retention.ms"], config["cleanup.policy"]) == ("5", "compact")
        for words in (("--config", "nonsense=1"),
                      ("--config", "segment.ms=1", "--retention", "1d")):
            assert node.run_logctl("streams", "set", table.stream, *words).returncode == 2

    def test_compaction_and_added_shards_exclude_each_other(self, node, table):
        node.logctl("streams", "create", table.stream, "--shards", "1")
        compact, grow = ("--config", "cleanup.policy=compact"), ("--shards", "2")
        done = node.run_logctl("streams", "set", table.stream, *compact, *grow)
        assert "cannot get more shards" in done.stderr
        node.logctl("streams", "set", table.stream, *grow)
        done = node.run_logctl("streams", "set", table.stream, *compact)
        assert "shards were added" in done.stderr

    def test_compact_excludes_a_retention(self, node, table):
        for words in (("--retention", "1d"), ("--config", "cleanup.policy=delete")):
            done = node.run_logctl("streams", "create", table.stream, "--compact", *words)
            assert (done.returncode, "--compact" in done.stderr) == (2, True)

        path = f"/v1/streams/{table.stream}"
        assert node.call(path, {"compact": True, "retention": "1d"}, method="PUT").status == 400
        created = node.call(path, {"compact": True}, method="PUT").ok().json()
        assert created["config"] == {"cleanup.policy": "compact"}


class TestStorage:
    @pytest.fixture(scope="class")
    @classmethod
    def node(cls, class_cluster):
        return class_cluster.start_node("--groups", "1")

    def test_the_table_survives_crashes_and_restores(self, cluster, node, table, backups):
        table.create(shards=2)
        for _ in range(2):
            table.write_rounds(3)
            node.logctl("backups", "create", backups)
            table.compact()
        table.write_rounds(1)
        records, shards = table.read(), table.shards()
        node.logctl("backups", "create", backups)
        node.logctl("backups", "verify", backups)
        # After a kill the node replays its log; after a stop it loads a checkpoint.
        for end in node.kill, node.stop:
            end()
            output_of(run(cluster.programs / "logctl", "verify", node.data))
            node.start()
            assert (table.read(), table.shards()) == (records, shards)

        restored = restore(cluster, backups, node.flags)
        output_of(run(cluster.programs / "logctl", "verify", restored.data))
        copy = Table(restored.start(), table.stream)
        assert copy.read() == records
        copy.compact()
        assert copy.read() == newest(records)
        (restored.directory / "backups").mkdir()
        restored.logctl("backups", "create", restored.directory / "backups")
        restored.logctl("backups", "verify", restored.directory / "backups")

    def test_a_slow_backup_has_the_table_that_a_compaction_replaces(self, cluster, node, table,
                                                                    backups):
        table.create(segment_bytes="1000000")
        table.append([(f"k{i % 50}", random.randbytes(5000).hex()) for i in range(900)])
        records = table.read()
        backup = node.spawn_logctl("backups", "create", backups, "--rate", "2MiB/s", log="backup")
        wait_until(lambda: list(backups.glob("*/open/*")) or backup.poll() is not None,
                   "the backup has begun")
        table.compact()
        assert backup.wait(120) == 0
        restored = restore(cluster, backups, node.flags).start()
        # The compaction has waited for the backup.
        assert restored.logctl_json("read", table.stream, login=[]) == records


def is_on_disk(node, text):
    def has_text(path):
        with contextlib.suppress(FileNotFoundError):
            return text.encode() in path.read_bytes()

    return any(map(has_text, (node.data / "groups/1").iterdir()))


class TestSpace:
    @pytest.fixture(scope="class")
    @classmethod
    def node(cls, class_cluster):
        return class_cluster.start_node("--groups", "1", "--purge-interval", "1s",
                                        "--compress-segments=false")

    def test_removed_values_and_a_deleted_stream_leave_the_disk(self, node, table):
        table.create()
        table.append([("a", "first-value"), ("b", "second-value"), ("a", "third-value")])
        table.compact()
        table.append([("b", "fourth-value")])
        table.compact()
        wait_until(lambda: not is_on_disk(node, "first-value")
                   and not is_on_disk(node, "second-value"),
                   "the removed values are purged")
        assert [record["msg"] for record in table.read()] == ["third-value", "fourth-value"]
        node.logctl("streams", "delete", table.stream, "--now", "--yes")
        wait_until(lambda: not is_on_disk(node, "third-value"), "the compacted log is purged")


class TestColumnFiles:
    @pytest.fixture(scope="class")
    @classmethod
    def node(cls, class_cluster):
        # With a limit, segments are compressed even if no CPU is idle.
        return class_cluster.start_node("--groups", "1", "--limits-disk", "10GiB")

    def test_a_compressed_segment_keeps_the_compacted_log(self, node, table):
        table.create(segment_bytes="1000000")
        table.append([(f"k{i % 3000}", f"request {i} took {i % 97} ms") for i in range(4000)])
        table.compact()
        records = table.read()
        # These fill the segment, and keep it mostly live.
        node.logctl("append", "other", "--create", stdin=f"{'filler ' * 100}\n" * 8000)

        def is_done():
            group = node.logctl_json("stat")[0]["groups"][1]
            return group["waiting_segments"] == 0 and group["segments"] > 2

        wait_until(is_done, "the segments are compressed")
        assert table.read() == records
        assert table.read("--query", "3999") == records[-1:]
        assert node.logctl_json("count", table.stream) == [{"records": 3000}]
