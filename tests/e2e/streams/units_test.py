#!/usr/bin/env -S python3 -B
"""Settings with a unit, from their text to the deletion of data, inside and outside the limit.

    tests/e2e/streams/units_test.py build/dev/bin

Sizes are tested to the byte. Times are compared with the clock only in the direction that a slow
machine cannot falsify; kafka_session_tests has both directions in simulated time.
"""

import datetime
import json
import time
import urllib.error
import urllib.request

from node_case import NodeCase, main
from tests.harness.kafka import SET, Admin, batch_of


def seconds_of(text):
    return datetime.datetime.fromisoformat(text).timestamp()


class RetentionCase(NodeCase):
    def setUp(self):
        self.kafka = Admin(self.node.endpoint)
        self.addCleanup(self.kafka.file.close)

    def put(self, stream, **settings):
        request = urllib.request.Request(f"{self.node.address}/v1/streams/{stream}",
                                         json.dumps(settings).encode(), method="PUT")
        with urllib.request.urlopen(request, timeout=30) as reply:
            return json.load(reply)

    def create_everywhere(self, prefix, setting, text, kafka_value):
        """Creates streams of two shards that get one limit in each possible way."""
        flag = "--" + setting.replace("_", "-")
        name = {"retention": "retention.ms", "retention_bytes": "retention.bytes"}[setting]
        streams = [f"{prefix}-{way}" for way in ("create", "set", "http", "topic", "alter")]
        self.logctl("streams", "create", streams[0], "--shards", "2", flag, text)
        self.put(streams[1], shard_count=2)
        self.logctl("streams", "set", streams[1], flag, text)
        self.put(streams[2], shard_count=2, **{setting: text})
        self.assertEqual(self.kafka.create(streams[3], {name: str(kafka_value)}, 2)[0], 0)
        self.put(streams[4], shard_count=2)
        self.assertEqual(self.kafka.change(streams[4], (name, SET, str(kafka_value)))[0], 0)
        return streams

    def deleted(self, stream):
        return sum(self.kafka.offsets(stream, shard)[0] for shard in (0, 1))


class Size(RetentionCase):
    flags = ("--streams-retention-bytes", "10kB")

    def test_a_stream_keeps_exactly_its_limit(self):
        self.put("probe", shard_count=1)
        self.kafka.produce("probe", batch_of(b"x" * 500))
        overhead = self.logctl_json("streams", "describe", "probe")[0]["shards"][0]["bytes"] - 500
        # Each stream gets 10 records of 1 KiB. The value is the number that must be deleted.
        self.put("default", shard_count=2)
        expected = {"default": 1}
        for text, per_partition, deleted in [("10KiB", 5120, 0), ("10239B", 5119, 1),
                                             ("9KiB", 4608, 1), ("9kB", 4500, 2)]:
            streams = self.create_everywhere(text, "retention_bytes", text, per_partition)
            expected |= dict.fromkeys(streams, deleted)
        batch = batch_of(b"x" * (1024 - overhead))
        for stream in expected:
            for record in range(10):
                self.assertEqual(self.kafka.produce(stream, batch, record % 2), 0)
        self.wait_until(lambda: all(self.deleted(stream) >= count
                                    for stream, count in expected.items()), "retention deletes")
        # One more round of decisions, in which nothing else may be deleted.
        self.kafka.produce("default", batch)
        expected["default"] += 1
        self.wait_until(lambda: self.deleted("default") >= 2, "retention deletes again")
        self.assertEqual({stream: self.deleted(stream) for stream in expected}, expected)


class Time(RetentionCase):
    flags = ("--streams-retention", "3s")

    def test_each_unit_means_the_same_in_every_interface(self):
        for text, ms in [("1500ms", 1500), ("1.5s", 1500), ("90m", 5_400_000), ("2h30m", 9_000_000),
                         ("36h", 129_600_000), ("30d", 2_592_000_000), ("2w", 1_209_600_000),
                         ("500us", 1)]:
            for stream in self.create_everywhere(text, "retention", text, ms):
                with self.subTest(stream=stream):
                    described = json.loads(self.node.request(f"/v1/streams/{stream}"))
                    self.assertEqual(described["retention_ms"], ms)
                    self.assertEqual(self.kafka.settings(stream)["retention.ms"][0], str(ms))

    def test_a_limit_that_would_keep_nothing_or_lacks_its_unit_is_refused(self):
        for setting, text in [("retention", "0s"), ("retention", "7"), ("retention_bytes", "0B"),
                              ("retention_bytes", "0"), ("retention_bytes", "50")]:
            with self.subTest(setting=setting, text=text):
                flag = "--" + setting.replace("_", "-")
                self.assertEqual(self.run_logctl("streams", "create", "x", flag, text).returncode, 2)
                with self.assertRaises(urllib.error.HTTPError) as refused:
                    self.put(f"{setting}-{text}", **{setting: text})
                self.assertEqual(refused.exception.code, 400)

    def test_a_record_is_deleted_after_its_retention_and_before_a_longer_one(self):
        self.put("default", shard_count=2)
        self.put("longer", shard_count=2, retention="6s")
        streams = ["default", *self.create_everywhere("aged", "retention", "3s", 3000)]
        sent = {}
        for stream in [*streams, "longer"]:
            sent[stream] = time.monotonic()
            self.assertEqual(self.kafka.produce(stream, batch_of()), 0)

        def longer_is_deleted():
            last = self.deleted("longer")
            for stream in streams:
                if self.deleted(stream):
                    self.assertGreaterEqual(time.monotonic() - sent[stream], 3, stream)
                else:
                    self.assertFalse(last, f"{stream} is kept longer than 6 s")
            return last
        self.wait_until(longer_is_deleted, "retention deletes")
        self.assertGreaterEqual(time.monotonic() - sent["longer"], 6)

    def test_a_trim_deletes_the_records_that_are_older_than_its_duration(self):
        self.put("trimmed", shard_count=1, retention="forever")
        begun = time.time()
        self.wait_until(lambda: self.kafka.produce("trimmed", batch_of()) or time.time() > begun + 2,
                        "there are records of two seconds")
        times = [seconds_of(row["append_time"]) for row in self.logctl_json("read", "trimmed")]
        before = time.time()
        age_ms = int((before - times[len(times) // 2]) * 1000)
        self.logctl("streams", "trim", "trimmed", "--before", f"{age_ms}ms", "--yes")
        least, most = (sum(each < now - age_ms / 1000 for each in times)
                       for now in (before - 0.001, time.time()))
        self.assertIn(self.kafka.offsets("trimmed")[0], range(least, most + 1))


class BackupCase(NodeCase):
    def setUp(self):
        self.node.request("/v1/streams/app/records", b"x")

    def backups(self):
        """The times of the complete backups in seconds, ascending."""
        done = self.run_logctl("backups", "ls", self.directory / "backups", "-o", "json")
        return sorted(seconds_of(json.loads(line)["time"]) for line in done.stdout.splitlines())


class BackupByHand(BackupCase):
    def test_keep_deletes_the_backups_that_are_older_and_no_others(self):
        # When each backup began, at the earliest and at the latest.
        spans = {}

        def create(*flags):
            earliest = time.time() - 0.02
            self.logctl("backups", "create", self.directory / "backups", *flags)
            latest = time.time()
            spans[self.backups()[-1]] = (earliest, latest)
            return earliest, latest
        begun = time.time()
        self.wait_until(lambda: create()[1] > begun + 2 and len(spans) > 3, "there are backups")
        keep_ms = int((time.time() - sorted(spans)[len(spans) // 2]) * 1000)
        earliest, latest = create("--retention", f"{keep_ms}ms")
        left = set(self.backups())
        for backup, span in spans.items():
            if span[1] < earliest - keep_ms / 1000:
                self.assertNotIn(backup, left)
            if span[0] > latest - keep_ms / 1000:
                self.assertIn(backup, left)
        self.assertLess(len(left), len(spans))


class BackupSchedule(BackupCase):
    flags = ("--backup-url", "{directory}/backups", "--backup-interval", "1s", "--backup-retention", "4s")

    def test_a_backup_is_deleted_by_the_first_one_that_is_later_by_more_than_keep(self):
        # The listed time is the moment of the records, shortly after the backup began.
        tolerance = 0.9
        self.wait_until(self.backups, "there is a backup")
        first = self.backups()[0]
        self.wait_until(lambda: first not in self.backups(), "the first backup is deleted")
        left = self.backups()
        self.assertGreater(left[-1] - first, 4 - tolerance)
        self.assertLessEqual(sum(each - first > 4 + tolerance for each in left), 2)


class LongBackupRetention(BackupCase):
    flags = ("--backup-url", "{directory}/backups", "--backup-interval", "1s", "--backup-retention", "365d")

    def test_a_node_without_the_setting_keeps_its_last_value(self):
        self.wait_until(self.backups, "there is a backup")
        self.node.stop()
        self.start_node(self.directory, ["--backup-url", self.directory / "backups", "--backup-interval", "1s"])
        warning = "backup.retention was last set to 365d"
        self.wait_until(lambda: warning in (self.directory / "log").read_text(), "it warns")


if __name__ == "__main__":
    main()
