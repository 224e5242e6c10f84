"""Settings with a unit, from their text to the deletion of data, inside and outside the limit.

Sizes are tested to the byte. Times are compared with the clock only in the direction that a slow
machine cannot falsify; tests/server/kafka has both directions in simulated time.
"""

import datetime
import json
import time

import pytest

from tests.harness import wait_until
from tests.harness.kafka import SET, batch_of, connect


def seconds_of(text):
    return datetime.datetime.fromisoformat(text).timestamp()


def put(node, stream, **settings):
    node.call(f"/v1/streams/{stream}", settings, method="PUT").ok()


def create_everywhere(node, kafka, prefix, setting, text, kafka_value):
    """Creates streams of two shards that get one limit in each possible way."""
    flag = "--" + setting.replace("_", "-")
    name = {"retention": "retention.ms", "retention_bytes": "retention.bytes"}[setting]
    streams = [f"{prefix}-{way}" for way in ("create", "set", "http", "topic", "alter")]
    node.logctl("streams", "create", streams[0], "--shards", "2", flag, text)
    put(node, streams[1], shard_count=2)
    node.logctl("streams", "set", streams[1], flag, text)
    put(node, streams[2], shard_count=2, **{setting: text})
    assert kafka.create(streams[3], {name: str(kafka_value)}, 2)[0] == 0
    put(node, streams[4], shard_count=2)
    assert kafka.change(streams[4], (name, SET, str(kafka_value)))[0] == 0
    return streams


def deleted_from(kafka, stream):
    return sum(kafka.offsets(stream, shard)[0] for shard in (0, 1))


def test_a_stream_keeps_exactly_its_limit(cluster):
    node = cluster.start_node("--groups", "2", "--streams-retention-bytes", "10kB")
    kafka = connect(node)
    put(node, "probe", shard_count=1)
    kafka.produce("probe", batch_of(b"x" * 500))
    overhead = node.logctl_json("streams", "describe", "probe")[0]["shards"][0]["bytes"] - 500
    # Each stream gets 10 records of 1 KiB. The value is the number that must be deleted.
    put(node, "default", shard_count=2)
    expected = {"default": 1}
    for text, per_partition, deleted in [("10KiB", 5120, 0), ("10239B", 5119, 1),
                                         ("9KiB", 4608, 1), ("9kB", 4500, 2)]:
        streams = create_everywhere(node, kafka, text, "retention_bytes", text, per_partition)
        expected |= dict.fromkeys(streams, deleted)
    batch = batch_of(b"x" * (1024 - overhead))
    for stream in expected:
        for record in range(10):
            assert kafka.produce(stream, batch, record % 2) == 0
    wait_until(lambda: all(deleted_from(kafka, stream) >= count
                           for stream, count in expected.items()), "retention deletes")
    # One more round of decisions, in which nothing else may be deleted.
    kafka.produce("default", batch)
    expected["default"] += 1
    wait_until(lambda: deleted_from(kafka, "default") >= 2, "retention deletes again")
    assert {stream: deleted_from(kafka, stream) for stream in expected} == expected


class TestTime:
    @pytest.fixture(scope="class")
    @classmethod
    def node(cls, class_cluster):
        return class_cluster.start_node("--groups", "2", "--streams-retention", "3s")

    def test_each_unit_means_the_same_in_every_interface(self, node, kafka):
        for text, ms in [("1500ms", 1500), ("1.5s", 1500), ("90min", 5_400_000),
                         ("2h30m", 9_000_000), ("36h", 129_600_000), ("30d", 2_592_000_000),
                         ("2w", 1_209_600_000), ("2months", 5_184_000_000), ("500us", 1)]:
            for stream in create_everywhere(node, kafka, text, "retention", text, ms):
                described = node.get(f"/v1/streams/{stream}")
                assert described["retention_ms"] == ms, stream
                assert kafka.settings(stream)["retention.ms"][0] == str(ms), stream

    @pytest.mark.parametrize("setting, text", [
        ("retention", "0s"), ("retention", "7"), ("retention_bytes", "0B"),
        ("retention_bytes", "0"), ("retention_bytes", "50")])
    def test_a_limit_that_would_keep_nothing_or_lacks_its_unit_is_refused(self, node, setting,
                                                                          text):
        node.logctl_error("streams", "create", "x", "--" + setting.replace("_", "-"), text, code=2)
        reply = node.call(f"/v1/streams/{setting}-{text}", {setting: text}, method="PUT")
        assert reply.status == 400

    def test_a_record_is_deleted_after_its_retention_and_before_a_longer_one(self, node, kafka):
        put(node, "default", shard_count=2)
        put(node, "longer", shard_count=2, retention="6s")
        streams = ["default", *create_everywhere(node, kafka, "aged", "retention", "3s", 3000)]
        sent = {}
        for stream in [*streams, "longer"]:
            sent[stream] = time.monotonic()
            assert kafka.produce(stream, batch_of()) == 0

        def longer_is_deleted():
            last = deleted_from(kafka, "longer")
            for stream in streams:
                if deleted_from(kafka, stream):
                    assert time.monotonic() - sent[stream] >= 3, stream
                else:
                    assert not last, f"{stream} is kept longer than 6 s"
            return last
        wait_until(longer_is_deleted, "retention deletes")
        assert time.monotonic() - sent["longer"] >= 6

    def test_a_trim_deletes_the_records_that_are_older_than_its_duration(self, node, kafka):
        put(node, "trimmed", shard_count=1, retention="forever")
        begun = time.time()
        wait_until(lambda: kafka.produce("trimmed", batch_of()) or time.time() > begun + 2,
                   "there are records of two seconds")
        times = [seconds_of(row["append_time"]) for row in node.logctl_json("read", "trimmed")]
        before = time.time()
        age_ms = int((before - times[len(times) // 2]) * 1000)
        node.logctl("streams", "trim", "trimmed", "--before", f"{age_ms}ms", "--yes")
        least, most = (sum(each < now - age_ms / 1000 for each in times)
                       for now in (before - 0.001, time.time()))
        assert kafka.offsets("trimmed")[0] in range(least, most + 1)


def times_of(node, backups):
    """The times of the complete backups in seconds, ascending."""
    done = node.run_logctl("backups", "ls", backups, "-o", "json")
    return sorted(seconds_of(json.loads(line)["time"]) for line in done.stdout.splitlines())


def start_with_a_record(cluster, *flags):
    node = cluster.start_node("--groups", "2", *flags)
    node.call("/v1/streams/app/records", b"x").ok()
    return node


def test_keep_deletes_the_backups_that_are_older_and_no_others(cluster, backups):
    node = start_with_a_record(cluster)
    # When each backup began, at the earliest and at the latest.
    spans = {}

    def create(*flags):
        earliest = time.time() - 0.02
        node.logctl("backups", "create", backups, *flags)
        latest = time.time()
        spans[times_of(node, backups)[-1]] = (earliest, latest)
        return earliest, latest
    begun = time.time()
    wait_until(lambda: create()[1] > begun + 2 and len(spans) > 3, "there are backups")
    keep_ms = int((time.time() - sorted(spans)[len(spans) // 2]) * 1000)
    earliest, latest = create("--retention", f"{keep_ms}ms")
    left = set(times_of(node, backups))
    for backup, span in spans.items():
        if span[1] < earliest - keep_ms / 1000:
            assert backup not in left
        if span[0] > latest - keep_ms / 1000:
            assert backup in left
    assert len(left) < len(spans)


def test_a_backup_is_deleted_by_the_first_one_that_is_later_by_more_than_keep(cluster, backups):
    node = start_with_a_record(cluster, "--backup-url", backups, "--backup-interval", "1s",
                               "--backup-retention", "4s")
    # The listed time is the moment of the records, shortly after the backup began.
    tolerance = 0.9
    wait_until(lambda: times_of(node, backups), "there is a backup")
    first = times_of(node, backups)[0]
    wait_until(lambda: first not in times_of(node, backups), "the first backup is deleted")
    left = times_of(node, backups)
    assert left[-1] - first > 4 - tolerance
    assert sum(each - first > 4 + tolerance for each in left) <= 2


def test_a_node_without_the_setting_keeps_its_last_value(cluster, backups):
    node = start_with_a_record(cluster, "--backup-url", backups, "--backup-interval", "1s",
                               "--backup-retention", "365d")
    wait_until(lambda: times_of(node, backups), "there is a backup")
    node.stop()
    node.flags = node.flags[:-2]
    node.start().wait_for_log("backup.retention was last set to 365d")
