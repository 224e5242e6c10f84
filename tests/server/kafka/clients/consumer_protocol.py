"""Java, librdkafka and franz-go with group.protocol=consumer (KIP-848)."""

import concurrent.futures
import time

from tests.harness import wait_until
from tests.server.kafka.clients.faults import HEARTBEAT, coordinator_of, writing
from tests.server.kafka.clients.rig import MAIN_CLIENTS, SHARDS, share_all


class Group:
    """The members of one consumer group, which all use the same client."""

    def __init__(self, rig, client):
        self.rig = rig
        self.client = client
        self.members = []
        self.former = []

    def add(self, **options):
        self.members.append(self.rig.driver(
            self.client, "consume", topic="t", group=self.client, commit="sync", **options))
        return self.members[-1]

    def remove(self, member):
        self.members.remove(member)
        self.former.append(member.finish())

    def described(self):
        return self.rig.logctl_json("consumers", "describe", self.client)[0]

    def owners(self):
        return [shard.get("member") for shard in self.described()["shards"]]

    def wait_until_shared(self):
        wait_until(lambda: share_all(self.members), f"shared group of {self.client}", 120)

    def changes(self):
        return sum(len(member.said("assigned")) for member in self.members)

    def keys(self):
        return [key for member in self.members + self.former for key in member.keys()]


def upgrade(group):
    """Replaces two classic members, one at a time."""
    first, second = group.add(), group.add()
    group.wait_until_shared()
    group.remove(first)
    waiting = group.add(protocol="consumer")
    wait_until(lambda: share_all([second]), "takeover by the last classic member")
    # Nothing may happen for several heartbeats.
    time.sleep(4 * HEARTBEAT)
    assert not waiting.partitions(), "a member got shards while a classic one was left"
    group.remove(second)
    start = time.monotonic()
    group.wait_until_shared()
    print(f"{group.client}: the new protocol took over {time.monotonic() - start:.1f} s after the "
          "last classic member had left")
    assert group.described()["protocol"] == "uniform", "the client fell back to classic"


def add_member(group):
    """The time is counted from the join, because a JVM takes seconds to start."""
    group.add(protocol="consumer", instance="static")
    wait_until(lambda: len(group.described()["members"]) == len(group.members), "join", 120)
    start = time.monotonic()
    group.wait_until_shared()
    took = time.monotonic() - start
    print(f"{group.client}: a new member had shards after {took:.1f} s")
    assert took < 10


def restart_static_member(group):
    other, static = group.members
    changes, partitions = len(other.said("assigned")), static.partitions()
    group.remove(static)
    returned = group.add(protocol="consumer", instance="static")
    group.wait_until_shared()
    assert returned.partitions() == partitions and len(other.said("assigned")) == changes


def kill_coordinator(rig, groups):
    before = [(group.changes(), group.owners()) for group in groups]
    node = wait_until(lambda: coordinator_of(rig, rig.nodes, groups[0].client), "coordinator")
    rig.kill(node)
    # Longer than a session, so that a member that did not find the new coordinator would expire.
    time.sleep(55)
    node.start()
    rig.wait_until_healthy()
    for group, old in zip(groups, before):
        with rig.case(group.client):
            assert (group.changes(), group.owners()) == old, "a rebalance"
            print(f"{group.client}: the coordinator was killed, and no shard moved")


def follow_pattern(group):
    """A member finds the streams that match its pattern, also those created later."""
    rig, name = group.rig, f"p-{group.client}"

    def create(number):
        rig.logctl("streams", "create", f"{name}-{number}", "--shards", "1")
        producer = rig.driver("franz-go", "produce", topic=f"{name}-{number}")
        producer.send(f"k{number}")
        producer.finish()

    # franz-go joins only after its own metadata has a matching topic.
    create(1)
    member = rig.driver(group.client, "consume", topic="-", pattern=f"^{name}-[0-9]+",
                        group=name, protocol="consumer", assignor="range")
    wait_until(lambda: "k1" in member.keys(), "record of the first stream")
    create(2)
    wait_until(lambda: "k2" in member.keys(), "record of a new stream")
    rig.logctl("streams", "delete", "--yes", f"{name}-1")
    # The member learns of the deletion before the next stream exists.
    time.sleep(2 * HEARTBEAT)
    create(3)
    wait_until(lambda: "k3" in member.keys(), "record after a deletion")
    described = rig.logctl_json("consumers", "describe", name)[0]
    assert (described["state"], described["protocol"]) == ("stable", "range"), described
    member.finish(20)
    print(f"{group.client}: a pattern follows new and deleted streams")


def consumer_protocol(rig):
    """With one data group, all consumer groups have the same coordinator."""
    rig.start_nodes(3, groups=1)
    rig.logctl("streams", "create", "t", "--shards", str(SHARDS))
    groups = [Group(rig, client) for client in rig.chosen(MAIN_CLIENTS)]

    def with_each(step):
        def run(group):
            with rig.case(f"{group.client}, {step.__name__}"):
                step(group)

        with concurrent.futures.ThreadPoolExecutor() as pool:
            list(pool.map(run, groups))

    producer = rig.driver("franz-go", "produce", topic="t")
    with writing([producer], 0.1):
        for step in (upgrade, add_member, restart_static_member):
            with_each(step)
        kill_coordinator(rig, groups)
    written = {key for key, _, _ in producer.finish().said("ack")}
    assert written == set(producer.sent), producer.complaints()[-3:]

    def read_everything(group):
        wait_until(lambda: set(group.keys()) == written, "all records")
        print(f"{group.client}: read all {len(written)} records, "
              f"{len(group.keys()) - len(written)} of them twice")
        for member in list(group.members):
            group.remove(member)

    with_each(read_everything)
    with_each(follow_pattern)
