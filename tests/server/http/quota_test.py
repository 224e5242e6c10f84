"""One user cannot fill the state that all users share: streams, offsets and members."""

import struct

import pytest

from tests.harness import JSON, wait_until
from tests.harness.kafka import array, connect, pack, text
from tests.harness.push import LOKI_PUSH, loki_json
from tests.server.http.nodes import start_with_admin

COORDINATOR_NOT_AVAILABLE, NOT_COORDINATOR, OFFSETS_FULL, GROUP_FULL = 15, 16, 28, 81


def final_code(attempt):
    """Repeats a request, as clients do, while its shard is opened or its log is out of space."""
    retriable = COORDINATOR_NOT_AVAILABLE, NOT_COORDINATOR
    return wait_until(lambda: (code := attempt()) not in retriable and [code], "the coordinator")[0]


@pytest.fixture(scope="module")
def node(module_cluster):
    return start_with_admin(module_cluster)


def test_max_shards_applies_to_every_way_to_create_a_stream(node):
    ben = node.add_user("ben", "--write", "ben-*", "--manage", "ben-*", "--max-shards", "9")
    assert node.call("/v1/streams/ben-http/records", b"x", key=ben.key).status == 200
    assert connect(node, ben).metadata(["ben-kafka"])["ben-kafka"][0] == 0
    node.stop()
    node.start()
    refusal = "has created 8 of at most 9 shards"
    reply = node.call("/v1/streams/ben-3/records", b"x", key=ben.key)
    assert reply.status == 400
    assert refusal in reply.text
    assert refusal in node.call(LOKI_PUSH, loki_json([("ben-3", 1, "x")]), JSON, key=ben.key).text
    kafka = connect(node, ben)
    assert kafka.metadata(["ben-3"])["ben-3"][0] != 0
    assert refusal in kafka.create("ben-3", {}, partitions=2)[1]
    assert kafka.create("ben-3", {}, partitions=1)[0] == 0
    assert node.call("/v1/streams/ben-http/records", b"y", key=ben.key).status == 200
    node.logctl("streams", "delete", "ben-kafka", "--yes")
    assert node.call("/v1/streams/ben-4/records", b"x", key=ben.key).status == 200
    node.logctl("users", "set", "ben", "--max-shards", "13")
    assert node.call("/v1/streams/ben-5/records", b"x", key=ben.key).status == 200


def consumers(node, *users):
    """Returns a client for each new user, once consumer groups are served."""
    node.logctl("streams", "create", "wide", "--shards", "64")
    clients = [connect(node, node.add_user(user, "--read", "wide", "--group", "*"))
               for user in users]
    wait_until(lambda: clients[0].ask(10, 0, text("g")).take("h") == (0,), "a coordinator")
    return clients


def commit(client, group, partitions, size):
    offsets = array(pack("iq", each, 0) + text("x" * size) for each in range(partitions))
    request = text(group) + pack("i",
                                 -1) + text("") + pack("q", -1) + array([text("wide") + offsets])

    def attempt():
        reply = client.ask(8, 2, request)
        reply.skip_to_partitions()
        return reply.take("ih")[1]
    return final_code(attempt)


def join(client, group, size):
    protocols = array([text("range") + pack("i", size) + bytes(size)])
    request = text(group) + pack("i", 600_000) + text("") + text("consumer") + protocols
    return final_code(lambda: client.ask(11, 0, request).take("h")[0])


def test_offsets_of_one_user_leave_capacity_for_another(node):
    greedy, other = consumers(node, "team", "billing")
    names = iter(same_shard("g"))
    stored = 0
    for partitions, size in (64, 4096), (4, 4096), (1, 1000), (1, 0):
        while (code := commit(greedy, next(names), partitions, size)) == 0:
            stored += partitions * size
        assert code == OFFSETS_FULL
    # Half of a shard, which has 1/128 of limits.memory.
    assert stored / 2**20 == pytest.approx(2, abs=0.2)
    assert "(consumer groups)" in node.logctl("stat")
    assert commit(other, next(names), 64, 4096) == 0


def test_members_of_one_user_leave_capacity_for_another(node):
    greedy, other = consumers(node, "crowd", "single")
    names = iter(same_shard("m"))
    size = 2**19 - 4096
    codes = [join(greedy, next(names), size) for _ in range(10)]
    assert codes == [0] * 8 + [GROUP_FULL] * 2
    assert join(other, next(names), size) == 0


def murmur2(data):
    """Kafka's hash of a key."""
    mask, factor = 2**32 - 1, 0x5bd1e995
    state, whole = 0x9747b28c ^ len(data), len(data) // 4 * 4
    for (word,) in struct.iter_unpack("<I", data[:whole]):
        word = word * factor & mask
        state = state * factor & mask ^ (word ^ word >> 24) * factor & mask
    if data[whole:]:
        state = (state ^ int.from_bytes(data[whole:], "little")) * factor & mask
    state = (state ^ state >> 13) * factor & mask
    return (state ^ state >> 15) & 2**31 - 1


def same_shard(prefix):
    """Names of consumer groups that all live in one of the 16 shards."""
    return (name for i in range(100_000) if murmur2((name := f"{prefix}{i}").encode()) % 16 == 0)
