"""A topic that is copied as in docs/operating/backup.md looks the same to a Kafka client."""

import json
import re

import pytest

from tests.harness import JSON, code_blocks, output_of
from tests.harness.kafka import batch_of, connect
from tests.harness.push import LOKI_PUSH, loki_json

HEADERS = [(b"null", None), (b"empty", b""), (b"twice", None), (b"twice", b"\xff"),
           (b"twice", None)]


@pytest.fixture(scope="module")
def node(module_cluster):
    module_cluster.timeout = None
    return module_cluster.start_node()


def copy(node, source, target, *read_flags):
    lines = node.logctl("read", source, "-o", "json", *read_flags)
    node.logctl("append", target, "--records", "--keep-shards", stdin=lines)


def test_the_recipe_keeps_partitions_nulls_and_settings(node, cluster, programs):
    recipe, = [block for block in code_blocks("operating/backup.md", "sh") if "--records" in block]
    drill = cluster.start_node()
    old, new = connect(drill), connect(node)
    settings = {"max.message.bytes": "500000", "retention.ms": str(30 * 86_400_000)}
    assert old.create("app", settings, partitions=8)[0] == 0
    for partition in range(8):
        for value in b"v", None, b"", b"\xff":
            batch = batch_of(value, keys=(b"k", b"", None), headers=HEADERS[:partition])
            assert old.produce("app", batch, partition) == 0
    logctl = f"{programs}/logctl --endpoints "
    script = re.sub(r"\blogctl ", f"{logctl}{node.endpoint} ", recipe)
    done = cluster.run("bash", "-ec", script, env={"DRILL": logctl + drill.endpoint})
    assert "max.message.bytes=500000" in output_of(done)
    assert new.own_settings("app") == settings
    for partition in range(8):
        records = new.fetch("app", partition)
        assert records == old.fetch("app", partition)
        assert (len(records), records[3][1:]) == (12, (b"k", None, HEADERS[:partition]))


def test_readers_that_reorder_records_keep_tombstones(node):
    kafka = connect(node)
    for topic in "table", "table-copy":
        node.logctl("streams", "create", topic, "-s", "1", "--config", "cleanup.policy=compact",
                    "--config", "segment.ms=60000")
    assert kafka.own_settings("table") == {"cleanup.policy": "compact", "segment.ms": "60000"}
    assert kafka.produce("table", batch_of(None, headers=HEADERS)) == 0
    copy(node, "table", "table-copy", "-r")
    copy(node, "table", "table-copy", "--order", "event-time")
    assert kafka.fetch("table-copy", 0) == kafka.fetch("table", 0) * 2
    assert node.records("table")[0]["msg"] is None


def test_pushed_records_keep_their_nanoseconds(node):
    for stream in "pushed", "pushed-copy":
        node.logctl("streams", "create", stream, "-s", "1")
    node.call(LOKI_PUSH, loki_json([("pushed", 1_700_000_000_123_000_456, "line")]), JSON).ok()
    copy(node, "pushed", "pushed-copy")
    kafka = connect(node)
    assert kafka.fetch("pushed-copy", 0) == kafka.fetch("pushed", 0)
    assert (b"__ns", b"456") in kafka.fetch("pushed-copy", 0)[0][3]


def test_what_cannot_be_kept_is_refused(node):
    node.logctl("streams", "create", "narrow", "-s", "2")
    append = ["append", "narrow", "--records", "--keep-shards"]
    for words, record, reason in [
            (append, {"shard": 2}, "has no shard 2"), (append, {}, "no member 'shard'"),
            (append, {"shard": -1}, "'shard' is -1"), (append + ["--create"], {}, "--create"),
            (["append", "narrow", "--keep-shards"], {}, "needs --records"),
            (["streams", "create", "odd", "--config", "compact"], {}, "name=value"),
            (["streams", "create", "odd", "--config", "a=b"], {}, "unknown topic setting 'a'")]:
        assert reason in node.logctl_error(*words, stdin=json.dumps({"msg": "x"} | record) + "\n")
    assert node.records("narrow") == []
