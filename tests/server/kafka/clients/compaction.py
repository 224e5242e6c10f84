"""Each client reads a compacted topic, from its start and from the offsets of removed records."""

import concurrent.futures
import random

from tests.harness import wait_until
from tests.server.kafka.clients.rig import CLIENTS, SHARDS

TOPIC = "table"


def write_versions(rig):
    """Returns the records by position. Whole batches, their starts and ends are overwritten."""
    written = {}
    # kafkajs has no other codecs.
    for version, codec in enumerate(["none", "gzip", "none", "gzip", "none", "gzip"]):
        keys = [f"hot-{i}" for i in range(200) if version < 3 or random.random() < 0.5]
        # The first batches lose all their records.
        keys += [f"once-{version}-{i}" for i in range(20 if version > 0 else 0)]
        random.shuffle(keys)
        values = {key: "-" if random.random() < 0.1 else f"{version}-{'x' * 100}" for key in keys}
        producer = rig.driver("confluent-kafka", "produce", topic=TOPIC)
        for key, value in values.items():
            producer.send(key, codec, value)
        acks = producer.finish().said("ack")
        assert len(acks) == len(keys), f"{len(acks)} acks; {producer.complaints()[:2]}"
        written |= {(int(shard), int(offset)): [key, "warn", values[key]]
                    for key, shard, offset in acks}
    return written


def read_with_each_client(rig, remaining, starts, phase):
    """`starts` has the offset that each group has committed, by shard."""
    expected = {at: words for at, words in remaining.items() if at[1] >= starts.get(at[0], 0)}

    def check(client):
        with rig.case(f"{client} {phase}"):
            for shard, offset in starts.items():
                rig.logctl("consumers", "seek", f"{client}-{phase}", f"{TOPIC}/{shard}",
                           "--from", str(offset))
            member = rig.driver(client, "consume", topic=TOPIC, group=f"{client}-{phase}")
            wait_until(lambda: len(member.said("record")) >= len(expected), "end of the topic", 120)
            records = member.finish().said("record")
            read = {(int(shard), int(offset)): words for shard, offset, *words in records}
            assert len(records) == len(expected), f"{len(records)} of {len(expected)} records"
            assert read == expected, \
                [each for each in read.items() if each[1] != expected.get(each[0])]
            tombstones = sum(words[2] == "-" for words in read.values())
            print(f"ok {client} {phase}: {len(read)} records, {tombstones} of them tombstones")

    with concurrent.futures.ThreadPoolExecutor(3) as pool:
        list(pool.map(check, rig.chosen(CLIENTS)))


def removed_start(remaining, shard):
    """A removed offset: the first, the last of a long run, or one between two nearby records."""
    offsets = sorted(offset for number, offset in remaining if number == shard)
    gaps = [(later - offset, offset + 1) for offset, later in zip(offsets, offsets[1:])
            if later > offset + 1]
    return [1, max(gaps)[1], min(gaps)[1], sum(max(gaps)) - 2][shard]


def compacted(rig):
    rig.start_nodes(3)
    rig.logctl("streams", "create", TOPIC, "--compact", "--config", "max.compaction.lag.ms=100",
               "--config", "segment.bytes=4000")
    written = write_versions(rig)
    newest = {words[0]: at for at, words in sorted(written.items())}
    remaining = {at: written[at] for at in newest.values()}
    wait_until(lambda: all(
        shard.get("compaction", {}).get("compacted_below") == shard["end_offset"]
        for shard in rig.logctl_json("streams", "describe", TOPIC)[0]["shards"]), "compaction")
    print(f"{len(remaining)} of {len(written)} records remain")
    read_with_each_client(rig, remaining, {}, "start")

    rig.logctl("verify", "--cluster")
    rig.kill(rig.leader_of(TOPIC, 0))
    starts = {shard: removed_start(remaining, shard) for shard in range(SHARDS)}
    assert not remaining.keys() & starts.items(), starts
    read_with_each_client(rig, remaining, starts, "removed-offset")
