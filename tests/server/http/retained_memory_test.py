"""The memory of content IDs is reported, and charged to the pool while their stream exists."""

import concurrent.futures
import functools
import time

import pytest

from tests.harness import JSON, wait_until
from tests.harness.push import LOKI_PUSH, loki_json
from tests.server.http.nodes import resource_pool, start_with_admin

MIB = 1 << 20
STREAMS, PUSHES = 40, 600


@pytest.fixture
def node(cluster):
    return start_with_admin(cluster, "--groups", "2")


def charged(node):
    pool = resource_pool(node, "memory")
    return sum(each["used"] for each in pool["largest"] if each["account"] == "(retained data)")


def push(node, number):
    body = loki_json((f"s{n}", time.time_ns(), f"line {number}") for n in range(STREAMS))
    return node.call(LOKI_PUSH, body, JSON, key=node.cluster.admin.key).status


def test_content_ids_are_reported_and_charged_until_their_streams_are_deleted(node, admin):
    for n in range(STREAMS):
        node.logctl("streams", "create", f"s{n}", "--shards", "1")
    with concurrent.futures.ThreadPoolExecutor(8) as pool:
        assert set(pool.map(functools.partial(push, node), range(PUSHES))) == {204}
    memory = node.logctl_json("stat")[0]["retained_memory"]
    # The arrays of a shard double as they grow, so up to half of them is unused.
    assert 60 <= memory["producer_bytes"] / (STREAMS * PUSHES) <= 120, memory
    assert memory["limit_bytes"] > 100 * MIB
    assert node.metric('retained_memory_bytes{use="producers"}') > 2 * MIB
    assert "MiB for producers" in node.logctl("stat")
    wait_until(lambda: charged(node) == 2 * MIB, "the charge")
    for n in range(STREAMS):
        assert node.call(f"/v1/streams/s{n}?now=true", key=admin,
                         method="DELETE").status // 100 == 2
    wait_until(lambda: charged(node) == 0, "the end of the charge")
