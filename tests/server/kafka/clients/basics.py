"""Each client writes, reads, shares a consumer group and resumes, with its default settings."""

import collections
import concurrent.futures
import time

from tests.harness import kafka_wire, wait_until
from tests.server.kafka.clients.rig import CLIENTS, SHARDS, share_all, value_of

RECORDS_PER_CODEC = 40


def write(rig, client, topic, keys_and_codecs, **options):
    producer = rig.driver(client, "produce", topic=topic, **options)
    for key, codec in keys_and_codecs:
        producer.send(key, codec)
    acks = producer.finish().said("ack")
    assert len(acks) == len(producer.sent), f"{len(acks)} acks; {producer.complaints()[:2]}"
    return {key: (int(partition), int(offset)) for key, partition, offset in acks}


def stored_codecs(rig, topic):
    counts = collections.Counter()
    for shard in range(SHARDS):
        leader = kafka_wire.Connection(rig.leader_of(topic, shard).port)
        for codec, records, _, _ in leader.stored_batches(topic, shard):
            counts[codec] += records
    return counts


def check_writing(rig, client):
    """The topic is created by the first record. Returns the keys."""
    codecs = ["none", "gzip"] if client == "kafkajs" else kafka_wire.CODECS
    acks = write(rig, client, client,
                 [(f"{codec}{i}", codec) for codec in codecs for i in range(RECORDS_PER_CODEC)])
    stored = {record["key"]: record for record in rig.logctl_json("tail", client, "-n", "1000")}
    assert stored.keys() == acks.keys(), f"{len(stored)} of {len(acks)} records are stored"
    for key, record in stored.items():
        assert (record["level"], record["msg"]) == ("warn", value_of(key)), record
        assert acks[key] in ((record["shard"], record["offset"]), (-1, -1)), record
    counts = stored_codecs(rig, client)
    assert counts == dict.fromkeys(codecs, RECORDS_PER_CODEC), f"stored as {counts}"
    return list(acks)


def check_read(members, keys):
    """Waits until the members have read these records, and only these."""
    def read():
        return [record for member in members for record in member.said("record")]

    wait_until(lambda: set(keys) <= {record[2] for record in read()}, "records")
    assert sorted(record[2] for record in read()) == sorted(keys), f"{len(read())} of {len(keys)}"
    assert all(words[3:] == ["warn", value_of(words[2])] for words in read())


def check_client(rig, client):
    def member():
        return rig.driver(client, "consume", topic=client, group=client)

    def add(prefix):
        keys = [(f"{prefix}{i}", "none") for i in range(40)]
        return list(write(rig, "franz-go", client, keys))

    def has_two_members():
        time.sleep(0.5)
        group = rig.logctl_json("consumers", "describe", client)[0]
        return group["state"] == "stable" and len(group["members"]) == 2

    keys = check_writing(rig, client)
    first = member()
    check_read([first], keys)
    second = member()
    wait_until(has_two_members, "two members")
    # kafka-go does not report its partitions.
    if client != "kafka-go":
        wait_until(lambda: share_all([first, second]), "shared group")
    keys += add("shared")
    check_read([first, second], keys)
    assert second.keys() and len(second.keys()) < 40, "one member read everything"
    members = [first.finish(), second.finish()]
    keys = add("later")
    members.append(member())
    check_read(members[2:], keys)
    check_read([members[2].finish()], keys)
    return [complaint for each in members for complaint in each.complaints()]


def check_clients(rig):
    def check(client):
        with rig.case(client):
            start = time.monotonic()
            complaints = check_client(rig, client)
            print(f"ok {client} in {time.monotonic() - start:.0f} s", *complaints[:3])

    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        list(pool.map(check, rig.chosen(CLIENTS)))


def one_node(rig):
    rig.start_nodes(1)
    check_clients(rig)


def three_nodes(rig):
    rig.start_nodes(3)
    check_clients(rig)


def five_nodes(rig):
    """Clients are given one node, which has no replica of some groups."""
    rig.start_nodes(5, groups=4)

    def node_with_few_groups():
        nodes = rig.status()["nodes"]
        return next((each for each in nodes if 1 < each["group_count"] <= 3), None)

    node = wait_until(node_with_few_groups, "moved replicas", 120)
    print(f"the first node for clients has {node['group_count']} of 5 groups")
    rig.bootstrap = node["address"]
    check_clients(rig)
