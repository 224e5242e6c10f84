"""Kafka's topic settings on a real node: validation, storage, sources and effects."""

import pytest

from tests.e2e.streams.restore import restore
from tests.harness import wait_until
from tests.harness.kafka import (APPEND, DEFAULT_SOURCE, DELETE, SET, SUBTRACT, TOPIC_SOURCE,
                                 batch_of, connect)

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


def described(node, topic):
    return node.logctl_json("streams", "describe", topic)[0]


def assert_refused(outcome, name, code=INVALID_CONFIG):
    assert outcome[0] == code, outcome
    assert name in outcome[1]


@pytest.fixture
def topic(request):
    return request.node.name


class TestSettings:
    def test_every_default_of_kafka_is_accepted_and_read_back_as_set(self, node, kafka, topic):
        assert kafka.create(topic, KAFKA_DEFAULTS) == OK
        assert kafka.own_settings(topic) == KAFKA_DEFAULTS
        assert described(node, topic)["config"] == KAFKA_DEFAULTS

    def test_unset_settings_are_defaults_that_can_be_written_back(self, kafka, topic):
        assert kafka.create(topic, {}) == OK
        settings = kafka.settings(topic)
        assert settings.keys() == KAFKA_DEFAULTS.keys()
        assert {source for _, source in settings.values()} == {DEFAULT_SOURCE}
        values = {name: value for name, (value, _) in settings.items()}
        assert kafka.replace(topic, values) == OK
        assert kafka.own_settings(topic) == values

    def test_values_are_stored_in_canonical_form(self, kafka, topic):
        assert kafka.create(topic, {"preallocate": "TRUE", "segment.ms": " 0100 ",
                                    "cleanup.policy": "delete, compact"}) == OK
        assert kafka.own_settings(topic) == {
            "preallocate": "true", "segment.ms": "100", "cleanup.policy": "delete,compact"}

    def test_invalid_or_unenforceable_values_are_refused_by_name_and_change_nothing(self, kafka,
                                                                                    topic):
        assert kafka.create(topic, {"segment.ms": "5"}) == OK
        for name, value in [
                ("invented", "1"), ("segment.invented", "1"), ("cleanup.policy", "shred"),
                ("cleanup.policy", ""), ("compression.type", "brotli"), ("preallocate", "yes"),
                ("retention.ms", "-2"), ("retention.ms", "7d"), ("min.insync.replicas", "0"),
                ("segment.bytes", "2147483648"), ("flush.ms", "9223372036854775808"),
                ("min.cleanable.dirty.ratio", "1.01"), ("min.cleanable.dirty.ratio", "nan"),
                ("message.format.version", "x" * 513), ("message.format.version", "\x1b[2J"),
                ("max.message.bytes", "1048589"), ("max.decompressed.message.bytes", "1000"),
                ("message.timestamp.type", "LogAppendTime"), ("remote.storage.enable", "true")]:
            settings = {"segment.ms": "6", name: value}
            assert_refused(kafka.create("refused", settings), name)
            assert_refused(kafka.create("refused", settings, only_check=True), name)
            assert_refused(kafka.replace(topic, settings), name)
            assert_refused(kafka.change(topic, ("segment.ms", SET, "6"), (name, SET, value)), name)
        assert "refused" not in kafka.metadata()
        assert kafka.own_settings(topic) == {"segment.ms": "5"}

    def test_incremental_changes_leave_other_settings_alone(self, node, kafka, topic):
        assert kafka.create(topic,
                            {"segment.ms": "5", "flush.ms": "6", "retention.ms": "3600000"}) == OK
        assert kafka.change(topic, ("flush.ms", SET, "9"), only_check=True) == OK
        assert kafka.change(topic, ("segment.ms", DELETE, None), ("retention.ms", DELETE, None),
                            ("cleanup.policy", APPEND, "compact")) == OK
        assert kafka.own_settings(topic) == {"flush.ms": "6", "cleanup.policy": "delete,compact"}
        assert described(node, topic)["retention_ms"] == 7 * 86400000
        assert kafka.change(topic, ("cleanup.policy", SUBTRACT, "delete")) == OK
        assert kafka.own_settings(topic) == {"flush.ms": "6"} | COMPACT
        assert_refused(kafka.change(topic, ("flush.ms", APPEND, "1")), "flush.ms")
        assert_refused(kafka.change(topic, *[("flush.ms", SET, "1")] * 2),
                       "flush.ms", INVALID_REQUEST)

    def test_alter_configs_resets_the_settings_that_it_does_not_name(self, node, kafka, topic):
        assert kafka.create(topic, {"segment.ms": "5", "retention.bytes": "5000000"}) == OK
        assert kafka.replace(topic, {"flush.ms": "6"}) == OK
        assert kafka.own_settings(topic) == {"flush.ms": "6"}
        assert "retention_bytes" not in described(node, topic)

    def test_a_retention_from_logctl_replaces_that_from_kafka(self, node, kafka, topic):
        assert kafka.create(topic, {"retention.ms": "3600000", "retention.bytes": "5000000"},
                            partitions=3) == OK
        node.logctl("streams", "set", topic, "--retention", "2h", "--retention-bytes", "10MB")
        assert kafka.change(topic, ("flush.ms", SET, "6")) == OK
        assert kafka.own_settings(topic) == {
            "retention.ms": "7200000", "retention.bytes": "3333334", "flush.ms": "6"}
        # The limits are no topic settings now, so omitting them changes nothing.
        assert kafka.replace(topic, {"flush.ms": "7"}) == OK
        settings = kafka.settings(topic)
        assert (settings["retention.ms"][0], settings["retention.bytes"][0]) == (
            "7200000", "3333334")
        assert described(node, topic)["retention_bytes"] == 10_000_000

    def test_deleting_a_retention_from_logctl_never_lowers_it(self, node, kafka, topic):
        assert kafka.create(topic, {}) == OK
        both = ("retention.ms", DELETE, None), ("retention.bytes", DELETE, None)
        for retention, error in ("30d", INVALID_CONFIG), ("forever", INVALID_CONFIG), ("2h", 0):
            node.logctl("streams", "set", topic, "--retention", retention, "--retention-bytes",
                        "10MB")
            before = kafka.own_settings(topic)
            assert kafka.change(topic, *both)[0] == error
            assert kafka.own_settings(topic) == (before if error else {})

    def test_max_message_bytes_limits_a_batch(self, kafka, topic):
        size = len(batch_of(b"x" * 1000))
        assert kafka.create(topic, {"max.message.bytes": str(size)}) == OK
        assert kafka.produce(topic, batch_of(b"x" * 1000)) == 0
        assert kafka.produce(topic, batch_of(b"x" * 1001)) == MESSAGE_TOO_LARGE
        assert kafka.offsets(topic) == (0, 1)

    def test_timestamp_limits_apply_to_every_record_of_a_batch(self, kafka, topic):
        hour, margin = 3_600_000, 60_000
        assert kafka.create(topic, {}) == OK
        for settings, past, future in [
                ({"message.timestamp.before.max.ms": str(2 * hour),
                  "message.timestamp.after.max.ms": str(hour)}, 2 * hour, hour),
                ({"message.timestamp.difference.max.ms": str(3 * hour)}, 3 * hour, 3 * hour)]:
            assert kafka.replace(topic, settings) == OK
            for age, error in [(past - margin, 0), (past + margin, INVALID_TIMESTAMP),
                               (margin - future, 0), (-margin - future, INVALID_TIMESTAMP)]:
                batch = batch_of(keys=[b"a", b"b", b"c"], ages_ms=[0, age, 0])
                assert kafka.produce(topic, batch) == error, (settings, age)
        assert kafka.offsets(topic) == (0, 12)

    def test_log_dirs_give_the_size_of_each_requested_partition(self, node, kafka, topic):
        assert kafka.create(topic, {}, partitions=3) == OK
        assert kafka.produce(topic, batch_of(b"x" * 5000), partition=1) == 0
        size = described(node, topic)["shards"][1]["bytes"]
        assert size > 5000
        assert kafka.log_dirs({topic: [1, 2, 7], "missing": [0]}) == {
            (topic, 1): size, (topic, 2): 0}
        assert kafka.log_dirs({}) == {}
        assert kafka.log_dirs()[topic, 1] == size

    def test_only_the_consumer_offsets_topic_is_reserved(self, kafka):
        assert kafka.metadata(["__heartbeat.shop", "-dash"]) == {
            "__heartbeat.shop": (0, False), "-dash": (INVALID_TOPIC, False)}
        assert kafka.produce("__heartbeat.shop", batch_of()) == 0
        assert_refused(kafka.create("__consumer_offsets", {}), "internal", INVALID_TOPIC)
        wait_until(lambda: kafka.coordinator_port("g"), "the group has a coordinator")
        assert kafka.metadata()["__consumer_offsets"] == (0, True)
        assert kafka.offsets("__consumer_offsets") == (0, 0)
        assert kafka.produce("__consumer_offsets", batch_of()) == INVALID_TOPIC


class TestCompacted:
    @pytest.fixture(scope="class")
    @classmethod
    def node(cls, class_cluster):
        return class_cluster.start_node("--groups", "2", "--streams-retention", "1ms",
                                        "--streams-retention-bytes", "1B")

    def test_no_retention_deletes_a_record(self, kafka):
        limits = {"retention.ms": "1", "retention.bytes": "1"}
        kept = {"default": COMPACT, "limited": COMPACT | limits, "altered": COMPACT,
                "later": {"retention.ms": "-1", "retention.bytes": "-1"}}
        for topic, settings in (kept | {"both": {"cleanup.policy": "compact,delete"}}).items():
            assert kafka.create(topic, settings) == OK
        assert kafka.replace("altered", {"retention.ms": "1"}) == OK
        assert kafka.replace("later", COMPACT) == OK
        for topic in kept:
            assert kafka.produce(topic, batch_of()) == 0
        # After three deletions, every group has had the time to apply its retention.
        for end in (1, 2, 3):
            assert kafka.produce("both", batch_of()) == 0
            wait_until(lambda: kafka.offsets("both") == (end, end), "retention deletes")
        for topic in kept:
            assert kafka.offsets(topic) == (0, 1), topic
            assert kafka.settings(topic)["cleanup.policy"] == ("compact", TOPIC_SOURCE)
        assert kafka.own_settings("limited") == COMPACT | limits

    def test_trims_retention_moves_and_other_policies_are_refused(self, node, kafka, topic):
        assert kafka.create(topic, COMPACT) == OK
        assert kafka.produce(topic, batch_of()) == 0
        assert kafka.delete_records(topic, 1) == POLICY_VIOLATION
        assert kafka.delete_records(topic, -1) == POLICY_VIOLATION
        other_group = str(3 - described(node, topic)["shards"][0]["group"])
        for words in [("streams", "trim", f"{topic}/0", "--before", "1", "--yes"),
                      ("streams", "set", topic, "--retention", "1s"),
                      ("streams", "set", topic, "--retention-bytes", "1B"),
                      ("shards", "move", f"{topic}/0", "--to", other_group)]:
            done = node.run_logctl(*words)
            assert done.returncode == 2, words
            assert "cleanup.policy=compact" in done.stderr
        for operation, value in [(SET, "delete"), (APPEND, "delete"), (DELETE, None)]:
            assert_refused(kafka.change(topic, ("cleanup.policy", operation, value)),
                           "cleanup.policy")
        assert kafka.offsets(topic) == (0, 1)
        assert "\n  cleanup.policy=compact\n" in node.logctl("streams", "describe", topic)

    def test_erasing_is_refused_wherever_keys_are_required(self, node, kafka):
        for n, policy in enumerate(["compact", "compact,delete", "delete, compact", "delete"]):
            kafka.create(f"erased{n}",
                         {"cleanup.policy": policy, "retention.ms": "-1", "retention.bytes": "-1"})
            node.call(f"/v1/streams/erased{n}/records?key=k", b"hunter2").ok()
            refused = policy != "delete"
            for flag in "--dry-run", "--yes":
                done = node.run_logctl("erase", f"erased{n}", "--text", "hunter2", flag)
                assert ("cannot be erased" in done.stderr) == refused, policy
            assert ("hunter2" in node.logctl("read", f"erased{n}")) == refused, policy

    def test_a_topic_with_a_moved_partition_cannot_become_compacted(self, node, kafka, topic):
        assert kafka.create(topic, {}) == OK
        other_group = str(3 - described(node, topic)["shards"][0]["group"])
        node.logctl("shards", "move", f"{topic}/0", "--to", other_group)
        assert_refused(kafka.replace(topic, COMPACT), "has moved")

    def test_a_record_without_a_key_is_refused_in_every_protocol(self, node, kafka, topic):
        assert kafka.create(topic, COMPACT) == OK
        assert kafka.produce(topic, batch_of(keys=[b"a", None])) == INVALID_RECORD
        assert "needs a key" in node.run_logctl("append", topic, stdin="x\n").stderr
        assert node.call(f"/v1/streams/{topic}/records", b"x").status == 400
        assert kafka.produce(topic, batch_of(keys=[b""])) == 0
        assert kafka.offsets(topic) == (0, 1)


def test_settings_survive_a_crash_a_checkpoint_and_a_restore(cluster, node, kafka, topic, backups):
    assert kafka.create(topic, COMPACT | {"segment.ms": "5"}) == OK
    assert kafka.change(topic, ("retention.ms", SET, "1")) == OK
    assert kafka.produce(topic, batch_of()) == 0

    def check(kafka):
        wait_until(lambda: kafka.settings(topic), "the node knows the topic")
        assert kafka.own_settings(topic) == COMPACT | {"segment.ms": "5", "retention.ms": "1"}
        assert kafka.delete_records(topic, 1) == POLICY_VIOLATION
        assert kafka.offsets(topic) == (0, 1)

    # After a kill the node replays its log; after a stop it loads a checkpoint.
    for end in node.kill, node.stop:
        end()
        check(connect(node.start()))
    node.logctl("backups", "create", backups)
    check(connect(restore(cluster, backups).start()))
