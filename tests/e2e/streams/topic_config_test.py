#!/usr/bin/env -S python3 -B
"""Kafka's topic settings on a real node: validation, storage, sources and effects.

    tests/e2e/streams/topic_config_test.py build/dev/bin
"""

import subprocess
import urllib.error

from node_case import NodeCase, main
from tests.harness.kafka import APPEND, DEFAULT_SOURCE, DELETE, SET, SUBTRACT, TOPIC_SOURCE, Admin, batch_of

OK = (0, "")
MESSAGE_TOO_LARGE, INVALID_TOPIC, INVALID_TIMESTAMP, INVALID_CONFIG = 10, 17, 32, 40
INVALID_REQUEST, POLICY_VIOLATION, INVALID_RECORD = 42, 44, 87
COMPACT = {"cleanup.policy": "compact"}

# The defaults of all 37 settings of Kafka 4.4.0.
KAFKA_DEFAULTS = dict(pair.split("=") for pair in """
    cleanup.policy=delete compression.gzip.level=-1 compression.lz4.level=9
    compression.type=producer compression.zstd.level=3 delete.retention.ms=86400000
    errors.deadletterqueue.group.enable=false file.delete.delay.ms=60000
    flush.messages=9223372036854775807 flush.ms=9223372036854775807
    follower.replication.throttled.replicas= index.interval.bytes=4096
    leader.replication.throttled.replicas= local.retention.bytes=-2 local.retention.ms=-2
    max.compaction.lag.ms=9223372036854775807 max.decompressed.message.bytes=2147483639
    max.message.bytes=1048588 message.timestamp.after.max.ms=3600000
    message.timestamp.before.max.ms=9223372036854775807 message.timestamp.type=CreateTime
    min.cleanable.dirty.ratio=0.5 min.compaction.lag.ms=0 min.insync.replicas=1 preallocate=false
    remote.copy.lag.bytes=-1 remote.copy.lag.ms=0 remote.log.copy.disable=false
    remote.log.delete.on.disable=false remote.storage.enable=false retention.bytes=-1
    retention.ms=604800000 segment.bytes=1073741824 segment.index.bytes=10485760
    segment.jitter.ms=0 segment.ms=604800000 unclean.leader.election.enable=false""".split())


class KafkaCase(NodeCase):
    def setUp(self):
        self.kafka = Admin(self.node.endpoint)
        self.addCleanup(self.kafka.file.close)
        self.topic = self.id().rpartition(".")[2]

    def create(self, settings, **options):
        self.assertEqual(self.kafka.create(self.topic, settings, **options), OK)

    def described(self):
        return self.logctl_json("streams", "describe", self.topic)[0]

    def assert_refused(self, outcome, name, code=INVALID_CONFIG):
        self.assertEqual(outcome[0], code, outcome)
        self.assertIn(name, outcome[1])


class Settings(KafkaCase):
    def test_every_default_of_kafka_is_accepted_and_read_back_as_set(self):
        self.create(KAFKA_DEFAULTS)
        self.assertEqual(self.kafka.own_settings(self.topic), KAFKA_DEFAULTS)
        self.assertEqual(self.described()["config"], KAFKA_DEFAULTS)

    def test_unset_settings_are_defaults_that_can_be_written_back(self):
        self.create({})
        settings = self.kafka.settings(self.topic)
        self.assertEqual(settings.keys(), KAFKA_DEFAULTS.keys())
        self.assertEqual({source for _, source in settings.values()}, {DEFAULT_SOURCE})
        values = {name: value for name, (value, _) in settings.items()}
        self.assertEqual(self.kafka.replace(self.topic, values), OK)
        self.assertEqual(self.kafka.own_settings(self.topic), values)

    def test_values_are_stored_in_canonical_form(self):
        self.create({"preallocate": "TRUE", "segment.ms": " 0100 ",
                     "cleanup.policy": "delete, compact"})
        self.assertEqual(self.kafka.own_settings(self.topic), {
            "preallocate": "true", "segment.ms": "100", "cleanup.policy": "delete,compact"})

    def test_invalid_or_unenforceable_values_are_refused_by_name_and_change_nothing(self):
        self.create({"segment.ms": "5"})
        for name, value in [
                ("invented", "1"), ("segment.invented", "1"), ("cleanup.policy", "shred"),
                ("cleanup.policy", ""), ("compression.type", "brotli"), ("preallocate", "yes"),
                ("retention.ms", "-2"), ("retention.ms", "7d"), ("min.insync.replicas", "0"),
                ("segment.bytes", "2147483648"), ("flush.ms", "9223372036854775808"),
                ("min.cleanable.dirty.ratio", "1.01"), ("min.cleanable.dirty.ratio", "nan"),
                ("message.format.version", "x" * 513), ("message.format.version", "\x1b[2J"),
                ("max.message.bytes", "1048589"), ("max.decompressed.message.bytes", "1000"),
                ("message.timestamp.type", "LogAppendTime"), ("remote.storage.enable", "true")]:
            with self.subTest(name=name, value=value):
                settings = {"segment.ms": "6", name: value}
                self.assert_refused(self.kafka.create("refused", settings), name)
                self.assert_refused(self.kafka.create("refused", settings, only_check=True), name)
                self.assert_refused(self.kafka.replace(self.topic, settings), name)
                self.assert_refused(self.kafka.change(
                    self.topic, ("segment.ms", SET, "6"), (name, SET, value)), name)
        self.assertNotIn("refused", self.kafka.metadata())
        self.assertEqual(self.kafka.own_settings(self.topic), {"segment.ms": "5"})

    def test_incremental_changes_leave_other_settings_alone(self):
        self.create({"segment.ms": "5", "flush.ms": "6", "retention.ms": "3600000"})
        self.assertEqual(self.kafka.change(self.topic, ("flush.ms", SET, "9"), only_check=True), OK)
        self.assertEqual(self.kafka.change(
            self.topic, ("segment.ms", DELETE, None), ("retention.ms", DELETE, None),
            ("cleanup.policy", APPEND, "compact")), OK)
        self.assertEqual(self.kafka.own_settings(self.topic),
                         {"flush.ms": "6", "cleanup.policy": "delete,compact"})
        self.assertEqual(self.described()["retention_ms"], 7 * 86400000)
        self.assertEqual(self.kafka.change(self.topic, ("cleanup.policy", SUBTRACT, "delete")), OK)
        self.assertEqual(self.kafka.own_settings(self.topic), {"flush.ms": "6"} | COMPACT)
        self.assert_refused(self.kafka.change(self.topic, ("flush.ms", APPEND, "1")), "flush.ms")
        self.assert_refused(self.kafka.change(self.topic, *[("flush.ms", SET, "1")] * 2),
                            "flush.ms", INVALID_REQUEST)

    def test_alter_configs_resets_the_settings_that_it_does_not_name(self):
        self.create({"segment.ms": "5", "retention.bytes": "5000000"})
        self.assertEqual(self.kafka.replace(self.topic, {"flush.ms": "6"}), OK)
        self.assertEqual(self.kafka.own_settings(self.topic), {"flush.ms": "6"})
        self.assertNotIn("retention_bytes", self.described())

    def test_a_retention_from_logctl_replaces_that_from_kafka(self):
        self.create({"retention.ms": "3600000", "retention.bytes": "5000000"}, partitions=3)
        self.logctl("streams", "set", self.topic, "--retention", "2h", "--retention-bytes", "10MB")
        self.assertEqual(self.kafka.change(self.topic, ("flush.ms", SET, "6")), OK)
        self.assertEqual(self.kafka.own_settings(self.topic), {
            "retention.ms": "7200000", "retention.bytes": "3333334", "flush.ms": "6"})
        # The limits are no topic settings now, so omitting them changes nothing.
        self.assertEqual(self.kafka.replace(self.topic, {"flush.ms": "7"}), OK)
        settings = self.kafka.settings(self.topic)
        self.assertEqual((settings["retention.ms"][0], settings["retention.bytes"][0]), ("7200000", "3333334"))
        self.assertEqual(self.described()["retention_bytes"], 10_000_000)

    def test_deleting_a_retention_from_logctl_never_lowers_it(self):
        self.create({})
        both = ("retention.ms", DELETE, None), ("retention.bytes", DELETE, None)
        for retention, error in ("30d", INVALID_CONFIG), ("forever", INVALID_CONFIG), ("2h", 0):
            self.logctl("streams", "set", self.topic, "--retention", retention, "--retention-bytes", "10MB")
            before = self.kafka.own_settings(self.topic)
            self.assertEqual(self.kafka.change(self.topic, *both)[0], error)
            self.assertEqual(self.kafka.own_settings(self.topic), before if error else {})

    def test_max_message_bytes_limits_a_batch(self):
        size = len(batch_of(b"x" * 1000))
        self.create({"max.message.bytes": str(size)})
        self.assertEqual(self.kafka.produce(self.topic, batch_of(b"x" * 1000)), 0)
        self.assertEqual(self.kafka.produce(self.topic, batch_of(b"x" * 1001)), MESSAGE_TOO_LARGE)
        self.assertEqual(self.kafka.offsets(self.topic), (0, 1))

    def test_timestamp_limits_apply_to_every_record_of_a_batch(self):
        hour, margin = 3_600_000, 60_000
        self.create({})
        for settings, past, future in [
                ({"message.timestamp.before.max.ms": str(2 * hour),
                  "message.timestamp.after.max.ms": str(hour)}, 2 * hour, hour),
                ({"message.timestamp.difference.max.ms": str(3 * hour)}, 3 * hour, 3 * hour)]:
            self.assertEqual(self.kafka.replace(self.topic, settings), OK)
            for age, error in [(past - margin, 0), (past + margin, INVALID_TIMESTAMP),
                               (margin - future, 0), (-margin - future, INVALID_TIMESTAMP)]:
                batch = batch_of(keys=[b"a", b"b", b"c"], ages_ms=[0, age, 0])
                self.assertEqual(self.kafka.produce(self.topic, batch), error, (settings, age))
        self.assertEqual(self.kafka.offsets(self.topic), (0, 12))

    def test_log_dirs_give_the_size_of_each_requested_partition(self):
        self.create({}, partitions=3)
        self.assertEqual(self.kafka.produce(self.topic, batch_of(b"x" * 5000), partition=1), 0)
        size = self.described()["shards"][1]["bytes"]
        self.assertGreater(size, 5000)
        self.assertEqual(self.kafka.log_dirs({self.topic: [1, 2, 7], "missing": [0]}),
                         {(self.topic, 1): size, (self.topic, 2): 0})
        self.assertEqual(self.kafka.log_dirs({}), {})
        self.assertEqual(self.kafka.log_dirs()[self.topic, 1], size)

    def test_only_the_consumer_offsets_topic_is_reserved(self):
        self.assertEqual(self.kafka.metadata(["__heartbeat.shop", "-dash"]),
                         {"__heartbeat.shop": (0, False), "-dash": (INVALID_TOPIC, False)})
        self.assertEqual(self.kafka.produce("__heartbeat.shop", batch_of()), 0)
        self.assert_refused(self.kafka.create("__consumer_offsets", {}), "internal", INVALID_TOPIC)
        self.wait_until(lambda: self.kafka.coordinator_port("g"), "the group has a coordinator")
        self.assertEqual(self.kafka.metadata()["__consumer_offsets"], (0, True))
        self.assertEqual(self.kafka.offsets("__consumer_offsets"), (0, 0))
        self.assertEqual(self.kafka.produce("__consumer_offsets", batch_of()), INVALID_TOPIC)


class Compacted(KafkaCase):
    flags = ("--streams-retention", "1ms", "--streams-retention-bytes", "1B")

    def test_no_retention_deletes_a_record(self):
        limits = {"retention.ms": "1", "retention.bytes": "1"}
        kept = {"default": COMPACT, "limited": COMPACT | limits, "altered": COMPACT,
                "later": {"retention.ms": "-1", "retention.bytes": "-1"}}
        for topic, settings in (kept | {"both": {"cleanup.policy": "compact,delete"}}).items():
            self.assertEqual(self.kafka.create(topic, settings), OK)
        self.assertEqual(self.kafka.replace("altered", {"retention.ms": "1"}), OK)
        self.assertEqual(self.kafka.replace("later", COMPACT), OK)
        for topic in kept:
            self.assertEqual(self.kafka.produce(topic, batch_of()), 0)
        # After three deletions, every group has had the time to apply its retention.
        for end in (1, 2, 3):
            self.assertEqual(self.kafka.produce("both", batch_of()), 0)
            self.wait_until(lambda: self.kafka.offsets("both") == (end, end), "retention deletes")
        for topic in kept:
            self.assertEqual(self.kafka.offsets(topic), (0, 1), topic)
            self.assertEqual(self.kafka.settings(topic)["cleanup.policy"], ("compact", TOPIC_SOURCE))
        self.assertEqual(self.kafka.own_settings("limited"), COMPACT | limits)

    def test_trims_retention_moves_and_other_policies_are_refused(self):
        self.create(COMPACT)
        self.assertEqual(self.kafka.produce(self.topic, batch_of()), 0)
        self.assertEqual(self.kafka.delete_records(self.topic, 1), POLICY_VIOLATION)
        self.assertEqual(self.kafka.delete_records(self.topic, -1), POLICY_VIOLATION)
        other_group = str(3 - self.described()["shards"][0]["group"])
        for words in [("streams", "trim", f"{self.topic}/0", "--before", "1", "--yes"),
                      ("streams", "set", self.topic, "--retention", "1s"),
                      ("streams", "set", self.topic, "--retention-bytes", "1B"),
                      ("shards", "move", f"{self.topic}/0", "--to", other_group)]:
            done = self.run_logctl(*words)
            self.assertEqual(done.returncode, 2, words)
            self.assertIn("cleanup.policy=compact", done.stderr)
        for operation, value in [(SET, "delete"), (APPEND, "delete"), (DELETE, None)]:
            self.assert_refused(self.kafka.change(self.topic, ("cleanup.policy", operation, value)),
                                "cleanup.policy")
        self.assertEqual(self.kafka.offsets(self.topic), (0, 1))
        self.assertIn("\n  cleanup.policy=compact\n", self.logctl("streams", "describe", self.topic))

    def test_erasing_is_refused_wherever_keys_are_required(self):
        for n, policy in enumerate(["compact", "compact,delete", "delete, compact", "delete"]):
            self.kafka.create(f"erased{n}", {"cleanup.policy": policy, "retention.ms": "-1", "retention.bytes": "-1"})
            self.node.request(f"/v1/streams/erased{n}/records?key=k", b"hunter2")
            refused = policy != "delete"
            for flag in "--dry-run", "--yes":
                done = self.run_logctl("erase", f"erased{n}", "--text", "hunter2", flag)
                self.assertEqual("cannot be erased" in done.stderr, refused, policy)
            self.assertEqual("hunter2" in self.logctl("read", f"erased{n}"), refused, policy)

    def test_a_topic_with_a_moved_partition_cannot_become_compacted(self):
        self.create({})
        other_group = str(3 - self.described()["shards"][0]["group"])
        self.logctl("shards", "move", f"{self.topic}/0", "--to", other_group)
        self.assert_refused(self.kafka.replace(self.topic, COMPACT), "has moved")

    def test_a_record_without_a_key_is_refused_in_every_protocol(self):
        self.create(COMPACT)
        self.assertEqual(self.kafka.produce(self.topic, batch_of(keys=[b"a", None])), INVALID_RECORD)
        self.assertIn("needs a key", self.run_logctl("append", self.topic, stdin="x\n").stderr)
        with self.assertRaises(urllib.error.HTTPError) as refused:
            self.node.request(f"/v1/streams/{self.topic}/records", b"x")
        self.assertEqual(refused.exception.code, 400)
        self.assertEqual(self.kafka.produce(self.topic, batch_of(keys=[b""])), 0)
        self.assertEqual(self.kafka.offsets(self.topic), (0, 1))


class Durability(KafkaCase):
    def test_settings_survive_a_crash_a_checkpoint_and_a_restore(self):
        self.create(COMPACT | {"segment.ms": "5"})
        self.assertEqual(self.kafka.change(self.topic, ("retention.ms", SET, "1")), OK)
        self.assertEqual(self.kafka.produce(self.topic, batch_of()), 0)

        def check(node):
            kafka = Admin(node.endpoint)
            self.addCleanup(kafka.file.close)
            self.wait_until(lambda: kafka.settings(self.topic), "the node knows the topic")
            self.assertEqual(kafka.own_settings(self.topic),
                             COMPACT | {"segment.ms": "5", "retention.ms": "1"})
            self.assertEqual(kafka.delete_records(self.topic, 1), POLICY_VIOLATION)
            self.assertEqual(kafka.offsets(self.topic), (0, 1))

        # After a kill the node replays its log; after a stop it loads a checkpoint.
        for end in (subprocess.Popen.kill, subprocess.Popen.terminate):
            end(self.node.process)
            self.node.process.wait(30)
            self.node.start("0")
            check(self.node)
        self.logctl("backups", "create", self.directory / "backups")
        restored = self.directory / "restored"
        restored.mkdir()
        subprocess.run([self.programs / "logd", "restore", self.directory / "backups", "--data",
                        restored / "data"], check=True, capture_output=True, timeout=60)
        check(self.start_node(restored))


if __name__ == "__main__":
    main()
