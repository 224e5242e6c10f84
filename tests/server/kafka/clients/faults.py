"""Java, librdkafka and franz-go continue while nodes and members fail."""

import concurrent.futures
import contextlib
import itertools
import signal
import time

from tests.harness import kafka_wire, output_of, wait_until
from tests.server.kafka.clients.rig import MAIN_CLIENTS, SHARDS, share_all
from tests.server.kafka.clients.toolkit import repeating

# The defaults of all three clients, in seconds.
SESSION = 45
HEARTBEAT = 3


def writing(producers, pause):
    """The keys are CLIENT.SEQUENCE, as the history checker wants them."""
    def send_one_each():
        for number, producer in enumerate(producers, 1):
            producer.send(f"{number}.{len(producer.sent)}")

    return repeating(send_one_each, pause)


def history(producers, consumers, stored):
    """The lines for `jepsen check` (jepsen/check/history_text.h)."""
    def us(seconds):
        return int(seconds * 1e6)

    yield "lignum-history 1"
    for producer in producers:
        for at, (kind, *words) in producer.lines:
            if kind == "ack":
                key, shard, offset = words
                called = us(producer.sent[key])
                yield f"append 1/{shard} {key} 1 {called} {us(at)} ok {offset} - in-order"
    for number, consumer in enumerate(consumers, 100):
        for at, (kind, *words) in consumer.lines:
            if kind == "record":
                shard, offset, key = words[:3]
                yield f"read 1/{shard} {number} 0 {us(at)} {offset} - {key}"
    for shard in range(SHARDS):
        keys = (record["key"] for record in stored if record["shard"] == shard)
        yield f"log 1/{shard} 1 0 {' '.join(keys)}"


def leader_kills(rig):
    rig.start_nodes(3)
    rig.logctl("streams", "create", "t")
    groups = {client: [rig.driver(client, "consume", topic="t", group=client) for _ in "12"]
              for client in MAIN_CLIENTS}
    wait_until(lambda: all(map(share_all, groups.values())), "shared groups")
    consumers = list(itertools.chain(*groups.values()))
    producers = [rig.driver(client, "produce", topic="t", idempotent="true")
                 for client in MAIN_CLIENTS]
    for number, producer in enumerate(producers, 1):
        producer.send(f"{number}.0")
    wait_until(lambda: all(producer.said("ack") for producer in producers), "started producers")
    with writing(producers, 0.003):
        # Every ten seconds, a leader is down for three.
        for kill in range(9):
            time.sleep(7)
            node = rig.leader_of("t", kill % SHARDS)
            rig.kill(node)
            time.sleep(3)
            node.start()
    for client, producer in zip(MAIN_CLIENTS, producers):
        waits = [at - producer.sent[words[1]] for at, words in producer.finish().lines
                 if words[0] == "ack"]
        print(f"{client}: {len(waits)} of {len(producer.sent)} acknowledged, "
              f"the slowest after {max(waits[1:]):.1f} s")
        assert len(waits) == len(producer.sent), producer.complaints()[-3:]
    stored = rig.logctl_json("read", "t")
    for client, members in groups.items():
        wait_until(lambda: len({key for each in members for key in each.keys()}) == len(stored),
                   f"records in the group of {client}")
        twice = sum(len(each.keys()) for each in members) - len(stored)
        print(f"{client}: its group read all {len(stored)} records, {twice} of them twice")
    path = rig.directory / "history"
    path.write_text("\n".join(history(producers, consumers, stored)) + "\n")
    print(output_of(rig.run(rig.programs / "jepsen", "check", path, timeout=None)), end="")


def coordinator_of(rig, asked, group):
    """Returns the Node, or None if none of the nodes `asked` knows it."""
    for node in asked:
        with contextlib.suppress(OSError):
            if port := kafka_wire.Connection(node.port, 0.5).coordinator_port(group):
                return next(each for each in rig.nodes if each.port == port)
    return None


class WatchedGroup:
    """Three members, and the offsets that the nodes report for their consumer group."""

    def __init__(self, rig, client):
        self.rig = rig
        self.name = client
        # Automatic commits overtake each other when a client retries them.
        self.members = [rig.driver(client, "consume", topic="t", group=client, commit="sync",
                                   session=SESSION * 1000, timeout=10000)
                        for _ in range(3)]
        self.offsets = [-1] * SHARDS
        self.answers = 0
        self.went_back = []
        self.coordinator = None
        self.moved_at = 0

    def ask_every_node(self):
        for port in [node.port for node in self.rig.nodes]:
            with contextlib.suppress(OSError):
                if offsets := kafka_wire.Connection(port, 0.2).committed(self.name, "t", SHARDS):
                    if any(new < old for new, old in zip(offsets, self.offsets)):
                        self.went_back.append((port, self.offsets, offsets))
                    self.offsets = offsets
                    self.answers += 1
                    if port != self.coordinator:
                        self.coordinator, self.moved_at = port, time.monotonic()

    def assignments(self):
        return sum(len(member.said("assigned")) for member in self.members)

    def seconds_until_commits(self, start):
        """Waits until the offsets of all partitions have moved."""
        old = self.offsets
        wait_until(lambda: all(a > b for a, b in zip(self.offsets, old)), "commits", 3 * SESSION)
        return time.monotonic() - start


def for_each(groups, function):
    with concurrent.futures.ThreadPoolExecutor() as pool:
        return list(pool.map(function, groups))


def fail_coordinator(rig, groups, fault):
    """The node stays away for longer than a session."""
    name = groups[0].name
    before = [group.assignments() for group in groups]
    node = wait_until(lambda: coordinator_of(rig, rig.nodes, name), "coordinator")
    others = [other for other in rig.nodes if other is not node]
    start = time.monotonic()
    if fault == "killed":
        rig.kill(node)
    else:
        node.process.send_signal(signal.SIGSTOP)
    wait_until(lambda: coordinator_of(rig, others, name) in others, "new coordinator")
    print(f"coordinator {fault}: another one after {time.monotonic() - start:.1f} s")
    # The first responses of the new coordinator contain the last commits of the old one.
    time.sleep(2)
    pauses = for_each(groups, lambda group: group.seconds_until_commits(start))
    time.sleep(max(0, start + SESSION + 10 - time.monotonic()))
    if fault == "killed":
        node.start()
    else:
        node.process.send_signal(signal.SIGCONT)
    rig.wait_until_healthy()
    # A rebalance would show within a few heartbeats.
    time.sleep(3 * HEARTBEAT)
    for group, old, pause in zip(groups, before, pauses):
        new = group.assignments() - old
        print(f"  {group.name}: commits again within {pause:.1f} s, {new} new assignments")
        with rig.case(group.name):
            # franz-go may wait for a frozen coordinator until its session has ended.
            assert new == 0 or (group.name, fault) == ("franz-go", "stopped"), "a rebalance"


def kill_member(group):
    wait_until(lambda: share_all(group.members), "shared group")
    group.members.pop().kill()
    start = time.monotonic()
    wait_until(lambda: share_all(group.members), "takeover", 3 * SESSION)
    # The cluster may move the coordinator to balance its leaders. Sessions then begin again.
    if group.moved_at > start:
        print(f"{group.name}: the coordinator moved {group.moved_at - start:.1f} s after the kill")
    return time.monotonic() - max(start, group.moved_at)


def coordinator(rig):
    """With one data group, all consumer groups have the same coordinator."""
    rig.start_nodes(3, groups=1)
    rig.logctl("streams", "create", "t")
    groups = [WatchedGroup(rig, client) for client in rig.chosen(MAIN_CLIENTS)]
    wait_until(lambda: all(share_all(group.members) for group in groups), "shared groups", 120)
    with (writing([rig.driver("confluent-kafka", "produce", topic="t", timeout=3000)], 0.1),
          repeating(lambda: [group.ask_every_node() for group in groups], 0.1)):
        # The members settle and commit before the first fault.
        time.sleep(3 * HEARTBEAT)
        fail_coordinator(rig, groups, "killed")
        fail_coordinator(rig, groups, "stopped")
        takeovers = for_each(groups, kill_member)
    for group, took in zip(groups, takeovers):
        print(f"{group.name}: member killed, the others took over after {took:.1f} s; "
              f"offsets went back in {len(group.went_back)} of {group.answers} answers")
        with rig.case(group.name):
            assert not group.went_back, group.went_back
            # The others learn of the rebalance with their next heartbeat.
            assert took < SESSION + 2 * HEARTBEAT


def forgotten(rig):
    """A shard remembers 10,000 producers."""
    rig.start_nodes(1)
    rig.logctl("streams", "create", "t", "--shards", "1")
    producers = {client: rig.driver(client, "produce", topic="t", idempotent="true")
                 for client in MAIN_CLIENTS}

    def write_ten_each():
        for client, producer in producers.items():
            start = time.monotonic()
            for _ in range(10):
                producer.send(f"{client}.{len(producer.sent)}")
            wait_until(lambda: len(producer.said("ack")) == len(producer.sent),
                       f"acks for {client}")
            print(f"{client}: 10 records in {time.monotonic() - start:.1f} s",
                  *producer.complaints())

    write_ten_each()
    for _ in range(2):
        others = kafka_wire.Connection(rig.nodes[0].port)
        for _ in range(21):
            others.append_as_new_producers("t", 500)
        print("10,500 other producers have appended")
        write_ten_each()
    keys = [record["key"] for record in rig.logctl_json("read", "t") if record["key"]]
    for client, producer in producers.items():
        assert [key for key in keys if key.startswith(client)] == list(producer.sent), client
    returned = {(each[2], each[3]) for each in others.stored_batches("t", 0) if each[3] > 0}
    print("ids and epochs after the returns:", sorted(returned))
    assert len(returned) == 2 * len(producers), "a producer was not evicted"
