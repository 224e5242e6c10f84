"""A topic that is copied as in docs/operating/backup.md looks the same to a Kafka client.

Usage: copy_topic_test.py DIRECTORY_OF_PROGRAMS
"""

import json
import os
import pathlib
import re
import subprocess
import sys

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1] / "http"))
from tests.harness.kafka import Admin, batch_of
from http_case import LOKI_PUSH, JSON, HttpCase, code_blocks, loki_json, main, programs
from node import Node

HEADERS = [(b"null", None), (b"empty", b""), (b"twice", None), (b"twice", b"\xff"), (b"twice", None)]


class CopyTopic(HttpCase):
    has_users = False

    def connect(self, node):
        kafka = Admin(node.endpoint)
        self.addCleanup(kafka.file.close)
        return kafka

    def copy(self, source, target, *read_flags):
        lines = self.logctl("read", source, "-o", "json", *read_flags).stdout
        self.logctl("append", target, "--records", "--keep-shards", input=lines)

    def test_the_recipe_keeps_partitions_nulls_and_settings(self):
        recipe, = [block for block in code_blocks("operating/backup.md", "sh") if "--records" in block]
        (self.directory / "drill").mkdir()
        drill = Node(programs(), self.directory / "drill")
        self.addCleanup(drill.stop)
        old, new = self.connect(drill), self.connect(self.node)
        settings = {"max.message.bytes": "500000", "retention.ms": str(30 * 86_400_000)}
        self.assertEqual(old.create("app", settings, partitions=8)[0], 0)
        for partition in range(8):
            for value in b"v", None, b"", b"\xff":
                batch = batch_of(value, keys=(b"k", b"", None), headers=HEADERS[:partition])
                self.assertEqual(old.produce("app", batch, partition), 0)
        logctl = f"{programs()}/logctl --endpoints "
        done = subprocess.run(
            ["bash", "-ec", re.sub(r"\blogctl ", f"{logctl}{self.node.endpoint} ", recipe)],
            env=os.environ | {"DRILL": logctl + drill.endpoint, "LOGCTL_CONFIG": "/nonexistent"},
            capture_output=True, text=True, timeout=60, check=False)
        self.assertEqual(done.returncode, 0, done.stderr)
        self.assertIn("max.message.bytes=500000", done.stdout)
        self.assertEqual(new.own_settings("app"), settings)
        for partition in range(8):
            records = new.fetch("app", partition)
            self.assertEqual(records, old.fetch("app", partition))
            self.assertEqual((len(records), records[3][1:]), (12, (b"k", None, HEADERS[:partition])))

    def test_readers_that_reorder_records_keep_tombstones(self):
        kafka = self.connect(self.node)
        for topic in "table", "table-copy":
            self.logctl("streams", "create", topic, "-s", "1", "--config", "cleanup.policy=compact",
                        "--config", "segment.ms=60000")
        self.assertEqual(kafka.own_settings("table"), {"cleanup.policy": "compact", "segment.ms": "60000"})
        self.assertEqual(kafka.produce("table", batch_of(None, headers=HEADERS)), 0)
        self.copy("table", "table-copy", "-r")
        self.copy("table", "table-copy", "--order", "event-time")
        self.assertEqual(kafka.fetch("table-copy", 0), kafka.fetch("table", 0) * 2)
        self.assertIsNone(self.records("table")[0]["msg"])

    def test_pushed_records_keep_their_nanoseconds(self):
        for stream in "pushed", "pushed-copy":
            self.logctl("streams", "create", stream, "-s", "1")
        self.node.request(LOKI_PUSH, loki_json([("pushed", 1_700_000_000_123_000_456, "line")]), JSON)
        self.copy("pushed", "pushed-copy")
        kafka = self.connect(self.node)
        self.assertEqual(kafka.fetch("pushed-copy", 0), kafka.fetch("pushed", 0))
        self.assertIn((b"__ns", b"456"), kafka.fetch("pushed-copy", 0)[0][3])

    def test_what_cannot_be_kept_is_refused(self):
        self.logctl("streams", "create", "narrow", "-s", "2")
        append = ["append", "narrow", "--records", "--keep-shards"]
        for words, record, reason in [
                (append, {"shard": 2}, "has no shard 2"), (append, {}, "no member 'shard'"),
                (append, {"shard": -1}, "'shard' is -1"), (append + ["--create"], {}, "--create"),
                (["append", "narrow", "--keep-shards"], {}, "needs --records"),
                (["streams", "create", "odd", "--config", "compact"], {}, "name=value"),
                (["streams", "create", "odd", "--config", "a=b"], {}, "unknown topic setting 'a'")]:
            done = self.logctl(*words, input=json.dumps({"msg": "x"} | record) + "\n", check=False)
            self.assertNotEqual(done.returncode, 0, words)
            self.assertIn(reason, done.stderr)
        self.assertEqual(self.records("narrow"), [])


if __name__ == "__main__":
    main()
