#!/usr/bin/env -S python3 -B
"""One user cannot fill the state that all users share: streams, offsets and members.

    tests/server/http/quota_test.py build/dev/bin
"""

import pathlib
import struct
import sys

from http_case import JSON, LOKI_PUSH, HttpCase, loki_json, main, wait_until

sys.path.append(str(pathlib.Path(__file__).parents[1] / "kafka"))
from tests.harness.kafka import Admin, array, pack, text  # noqa: E402

COORDINATOR_NOT_AVAILABLE, NOT_COORDINATOR, OFFSETS_FULL, GROUP_FULL = 15, 16, 28, 81


def final_code(attempt):
    """Repeats a request, as clients do, while its shard is opened or its log is out of space."""
    retriable = COORDINATOR_NOT_AVAILABLE, NOT_COORDINATOR
    return wait_until(lambda: (code := attempt()) not in retriable and [code], "the coordinator")[0]


class Quotas(HttpCase):
    def kafka(self, user, key):
        authority = self.directory / "authority.pem"
        authority.write_text(self.logctl("cluster", "certificate").stdout)
        client = Admin(self.node.endpoint, user, key, authority)
        self.addCleanup(client.file.close)
        return client

    def test_max_shards_applies_to_every_way_to_create_a_stream(self):
        key = self.add_user("ben", "--write", "ben-*", "--manage", "ben-*", "--max-shards", "9")
        self.assertEqual(self.call("/v1/streams/ben-http/records", b"x", key=key).status, 200)
        self.assertEqual(self.kafka("ben", key).metadata(["ben-kafka"])["ben-kafka"][0], 0)
        self.node.stop()
        self.node.start(self.node.port())
        refusal = "has created 8 of at most 9 shards"
        reply = self.call("/v1/streams/ben-3/records", b"x", key=key)
        self.assertEqual(reply.status, 400)
        self.assertIn(refusal, reply.body.decode())
        self.assertIn(refusal, self.call(LOKI_PUSH, loki_json([("ben-3", 1, "x")]), JSON, key).body.decode())
        kafka = self.kafka("ben", key)
        self.assertNotEqual(kafka.metadata(["ben-3"])["ben-3"][0], 0)
        self.assertIn(refusal, kafka.create("ben-3", {}, partitions=2)[1])
        self.assertEqual(kafka.create("ben-3", {}, partitions=1)[0], 0)
        self.assertEqual(self.call("/v1/streams/ben-http/records", b"y", key=key).status, 200)
        self.logctl("streams", "delete", "ben-kafka", "--yes")
        self.assertEqual(self.call("/v1/streams/ben-4/records", b"x", key=key).status, 200)
        self.logctl("users", "set", "ben", "--max-shards", "13")
        self.assertEqual(self.call("/v1/streams/ben-5/records", b"x", key=key).status, 200)

    def consumers(self, *users):
        """Returns a client for each new user, once consumer groups are served."""
        self.logctl("streams", "create", "wide", "--shards", "64")
        clients = [self.kafka(user, self.add_user(user, "--read", "wide", "--group", "*")) for user in users]
        wait_until(lambda: clients[0].ask(10, 0, text("g")).take("h") == (0,), "a coordinator")
        return clients

    @staticmethod
    def commit(client, group, partitions, size):
        offsets = array(pack("iq", each, 0) + text("x" * size) for each in range(partitions))
        request = text(group) + pack("i", -1) + text("") + pack("q", -1) + array([text("wide") + offsets])

        def attempt():
            reply = client.ask(8, 2, request)
            reply.skip_to_partitions()
            return reply.take("ih")[1]
        return final_code(attempt)

    @staticmethod
    def join(client, group, size):
        protocols = array([text("range") + pack("i", size) + bytes(size)])
        request = text(group) + pack("i", 600_000) + text("") + text("consumer") + protocols
        return final_code(lambda: client.ask(11, 0, request).take("h")[0])

    def test_offsets_of_one_user_leave_capacity_for_another(self):
        greedy, other = self.consumers("team", "billing")
        names = iter(same_shard("g"))
        stored = 0
        for partitions, size in (64, 4096), (4, 4096), (1, 1000), (1, 0):
            while (code := self.commit(greedy, next(names), partitions, size)) == 0:
                stored += partitions * size
            self.assertEqual(code, OFFSETS_FULL)
        # Half of a shard, which has 1/128 of limits.memory.
        self.assertAlmostEqual(stored / 2**20, 2, delta=0.2)
        self.assertIn("(consumer groups)", self.logctl("stat").stdout)
        self.assertEqual(self.commit(other, next(names), 64, 4096), 0)

    def test_members_of_one_user_leave_capacity_for_another(self):
        greedy, other = self.consumers("crowd", "single")
        names = iter(same_shard("m"))
        size = 2**19 - 4096
        codes = [self.join(greedy, next(names), size) for _ in range(10)]
        self.assertEqual(codes, [0] * 8 + [GROUP_FULL] * 2)
        self.assertEqual(self.join(other, next(names), size), 0)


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


if __name__ == "__main__":
    main()
