"""`logctl consumers ls` and the metrics say when the lags or the list are partial."""

import pytest

from tests.harness import json_lines, wait_until

NAMES = [f"group-{number:02}" for number in range(24)]


@pytest.fixture(scope="module")
def node(module_cluster):
    """Each consumer group has committed an offset in only one of two shards."""
    module_cluster.timeout = None
    node = module_cluster.start_node()
    node.logctl("streams", "create", "orders", "--shards", "2")
    node.logctl("append", "orders/0", "--expect-offset", "0", stdin="a\nb\nc\n")
    for name in NAMES:
        node.logctl("consumers", "seek", name, "orders/1", "--from", "end")
    return node


def test_shard_without_commit(node):
    groups = node.logctl_json("consumers", "ls")
    assert [(each["name"], each.get("lag_partial")) for each in groups] == \
        [(name, True) for name in NAMES]
    shards = node.logctl_json("consumers", "describe", NAMES[0])[0]["shards"]
    assert [(each.get("committed_offset"), each["end_offset"]) for each in shards] == \
        [(None, 3), (0, 0)]


def test_metrics_of_shard_without_commit(node):
    first, second = (f'{{consumer_group="{name}",stream="orders"}}' for name in NAMES[:2])
    lags = {f"records{first}": 3, f"partial{first}": 0, f"records{second}": 0,
            f"partial{second}": 1, "known": 0}
    wanted = {f"consumer_lag_{name}": value for name, value in lags.items()}
    node.logctl("consumers", "seek", NAMES[0], "orders/0", "--from", "start")
    wait_until(lambda: wanted.items() <= node.metrics().items(), "a partial lag")


def test_halted_group(node):
    node.stop()
    (node.data / "groups/3/manifest").write_bytes(b"damaged" * 100)
    node.start()
    readable = [name for name in NAMES if node.run_logctl("consumers", "describe", name).stdout]
    assert 0 < len(readable) < len(NAMES)
    listed = node.run_logctl("consumers", "ls", "-o", "json")
    assert [each["name"] for each in json_lines(listed.stdout)] == readable
    assert listed.returncode != 0 and "the list is partial" in listed.stderr
