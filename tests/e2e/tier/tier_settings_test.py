"""The local retention and the figures of a tier, through every front end of a real node."""

import re

import pytest

from tests.e2e.tier.offloaded import wait_until_offloaded
from tests.harness import wait_until
from tests.harness.kafka import DEFAULT_SOURCE, DELETE, SET, connect

HOUR = 3_600_000
OK = (0, "")


def local(node, stream):
    return node.logctl_json("streams", "describe", stream)[0].get("local_retention_ms", "off")


def assert_refused(node, command, why):
    assert why in node.logctl_error(*command.split())


def start(cluster, *flags):
    (cluster.directory / "store").mkdir()
    return cluster.start_node("--groups", "2", "--backup-url", cluster.directory / "store",
                              "--backup-interval", "1s", "--streams-shards", "1", *flags)


@pytest.fixture(scope="class")
def node(class_cluster):
    return start(class_cluster)


@pytest.fixture
def kafka(node):
    return connect(node)


class TestSettings:
    def test_stream_becomes_tiered_and_ordinary_again(self, node):
        node.logctl("streams", "create", "app")
        assert local(node, "app") == "off"
        assert_refused(node, "streams create app --local-retention 1h",
                       "local-retention forever, not 1h")
        for text, value in ("1h", HOUR), ("0s", 0), ("forever", None):
            node.logctl("streams", "set", "app", "--local-retention", text)
            assert local(node, "app") == value
        node.logctl("streams", "set", "app", "--evict", "after:0s", "--yes")
        assert_refused(node, "streams set app --local-retention off", "at its disk limit delete")
        for _ in range(2):
            node.logctl("streams", "set", "app", "--local-retention", "off", "--yes")
            assert local(node, "app") == "off"
        for _ in range(2):
            node.logctl("streams", "create", "plain", "--local-retention", "off")
        assert local(node, "plain") == "off"
        assert_refused(node, "streams create table --compact --local-retention 1h", "compacted")
        assert "raise --retention" in \
            node.run_logctl("streams", "set", "app", "--local-retention", "7d").stderr

    def test_policy_reaches_existing_streams_and_export_is_stable(self, node):
        node.logctl("streams", "create", "k8s-old")
        node.logctl("streams", "create", "k8s-table", "--compact")
        file = node.cluster.directory / "policy.yaml"
        file.write_text("policies: [{name: k8s-*, local_retention: 120min}]")
        node.logctl("apply", "-f", file)
        node.logctl("streams", "create", "k8s-new")
        assert [local(node, "k8s-old"), local(node, "k8s-new")] == ["off", 2 * HOUR]
        assert "becomes tiered" in node.logctl("apply", "-f", file, "--existing")
        assert [local(node, "k8s-old"), local(node, "k8s-table")] == [2 * HOUR, "off"]
        node.logctl("policies", "set", "k8s-*", "--local-retention", "3h")
        file.write_text(exported := node.logctl("export"))
        assert "local_retention: 3h" in exported
        node.logctl("streams", "set", "k8s-*", "--local-retention", "forever")
        node.logctl("apply", "-f", file)
        assert node.logctl("export") == exported

    def test_apply_turns_the_tier_off_once(self, node):
        node.logctl("streams", "create", "trial", "--local-retention", "1h")
        file = node.cluster.directory / "off.yaml"
        file.write_text("streams: [{name: trial, local_retention: 'off'}]")
        node.logctl("apply", "-f", file)
        assert local(node, "trial") == "off"
        assert "local_retention" not in node.logctl("apply", "-f", file)

    def test_kafka_tools_do_not_stop_offloading_by_omission(self, node, kafka):
        settings = {"remote.storage.enable": "true", "local.retention.ms": str(HOUR)}
        assert kafka.create("topic", settings) == OK
        assert kafka.own_settings("topic") == settings
        assert kafka.replace("topic", {"segment.ms": "100"}) == OK
        assert local(node, "topic") == HOUR
        assert kafka.change("topic", ("local.retention.ms", DELETE, None)) == OK
        assert local(node, "topic") is None
        node.logctl("policies", "add", "topic", "--local-retention", "2h")
        assert kafka.change("topic", ("local.retention.ms", DELETE, None)) == OK
        assert local(node, "topic") == 2 * HOUR

    def test_offloaded_records_are_reported_everywhere(self, node):
        node.logctl("streams", "create", "cold", "--local-retention", "0s", "--evict", "after:1h")
        node.logctl("append", "cold", stdin="one\ntwo\n")
        wait_until(lambda: '"offloaded_records":2' in node.call("/v1/streams/cold").ok().text,
                   "both are offloaded")
        tier = node.logctl_json("streams", "describe", "cold")[0]["shards"][0]["tier"]
        assert tier["unpublished_bytes"] == 0
        assert "unpublished_since" not in tier
        listed, = node.get("/v1/streams?counters=true&match=cold")["streams"]
        assert (listed["records"], listed["bytes"], listed["tier"]) == (2, 0, tier)
        assert re.search(r"cold +1 +2 +0 B +[1-9].* never \(tiered\)", node.logctl("streams", "ls"))
        assert re.search(r"LAG\n0 +0 B +\d+ B +2 +0 B +-",
                         node.logctl("streams", "describe", "cold"))
        assert re.search(r'lignum_raft_group_offloaded_bytes\{group="\d"\} [1-9]',
                         node.call("/metrics").ok().text)
        assert node.logctl("read", "cold", "-o", "raw") == "one\ntwo\n"
        assert_refused(node, "streams set cold --local-retention off --yes",
                       "shard 0 has offloaded records")
        assert "frees no disk" in \
            node.run_logctl("streams", "trim", "cold/0", "--before", "1", "--dry-run").stderr


class TestNodeDefault:
    @pytest.fixture(scope="class")
    @classmethod
    def node(cls, class_cluster):
        return start(class_cluster, "--streams-local-retention", "1h")

    def test_default_applies_to_new_streams_that_are_not_compacted(self, node, kafka):
        node.logctl("append", "app", "--create", stdin="one\n")
        node.logctl("streams", "create", "table", "--compact")
        assert [local(node, "app"), local(node, "table")] == [HOUR, "off"]
        for change in (SET, "5"), (DELETE, None):
            assert kafka.change("app", ("local.retention.ms", *change)) == OK
        assert kafka.settings("app")["local.retention.ms"] == (str(HOUR), DEFAULT_SOURCE)

    def test_forever_overrides_the_default_and_makes_no_stream_tiered(self, node, kafka):
        file = node.cluster.directory / "forever.yaml"
        file.write_text("policies: [{name: hot-*, local_retention: forever}]\n"
                        "streams: [{name: applied, local_retention_ms: null}]")
        node.logctl("apply", "-f", file)
        node.logctl("append", "hot-logs", "--create", stdin="one\n")
        for verb in "create", "create", "set":
            node.logctl("streams", verb, "flag", "--local-retention", "forever")
        assert kafka.create("topic", {"local.retention.ms": "-2"}) == OK
        assert {local(node, name) for name in ("applied", "hot-logs", "flag", "topic")} == {"off"}
        again = node.run_logctl("apply", "-f", file)
        assert not re.search("hot-logs|local_retention", again.stdout + again.stderr)
        assert kafka.create("hot-topic", {"remote.storage.enable": "true"}) == OK
        assert local(node, "hot-topic") is None
        node.logctl("streams", "create", "tiered")
        assert_refused(node, "streams create tiered --local-retention forever", "1h, not forever")

    def test_default_needs_a_backup_location(self, cluster, node):
        done = cluster.run(node.program, "--data", "data", "--streams-local-retention", "1h")
        assert "set backup.url" in done.stderr


def test_first_tiered_stream_needs_an_administrator(node):
    node.add_user("ada", "--admin")
    login = node.add_user("eve", "--manage", "eve-*")
    node.logctl("streams", "create", "eve-old", "--local-retention", "forever", login=login)
    commands = [[*words.split(), "--local-retention", "1h"]
                for words in ("streams create eve-new", "streams set eve-old",
                              "policies add eve-*")]
    for command in commands:
        assert "ask an administrator" in node.run_logctl(*command, login=login).stderr
    node.logctl("streams", "create", "first", "--local-retention", "1h")
    for command in commands:
        node.logctl(*command, login=login)


def test_node_that_has_lost_its_backup_url_says_so(cluster):
    node = start(cluster)
    node.logctl("streams", "create", "cold", "--local-retention", "0s")
    node.logctl("append", "cold", stdin="one\n")
    wait_until_offloaded(node, "cold")
    assert "backup.url is not set" not in node.log()
    node.stop()
    node.flags = []
    node.start()
    node.wait_for_log("stream 'cold' is tiered, but backup.url is not set")
    wait_until(lambda: "tier_unreadable" in [each["code"] for each in node.status()["problems"]],
               "the status lists the problem")
