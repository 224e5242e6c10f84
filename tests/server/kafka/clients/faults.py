"""Java, librdkafka and franz-go continue while nodes and members fail."""

import concurrent.futures
import contextlib
import itertools
import signal
import subprocess
import threading
import time

from tests.harness import kafka_wire
from harness import MAIN_CLIENTS, SHARDS, Cluster, share_all, wait_for

# The defaults of all three clients, in seconds.
SESSION = 45
HEARTBEAT = 3


@contextlib.contextmanager
def in_background(step, pause):
    """Repeats `step` until the block ends."""
    ended = threading.Event()

    def repeat():
        while not ended.wait(pause):
            step()

    thread = threading.Thread(target=repeat)
    thread.start()
    try:
        yield
    finally:
        ended.set()
        thread.join()


def writing(producers, pause):
    """The keys are CLIENT.SEQUENCE, as the history checker wants them."""
    def send_one_each():
        for number, producer in enumerate(producers, 1):
            producer.send(f"{number}.{len(producer.sent)}")

    return in_background(send_one_each, pause)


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
    cluster = Cluster(rig, 3)
    cluster.logctl("streams", "create", "t")
    groups = {client: [cluster.driver(client, "consume", topic="t", group=client) for _ in "12"]
              for client in MAIN_CLIENTS}
    wait_for("shared groups", lambda: all(map(share_all, groups.values())))
    consumers = list(itertools.chain(*groups.values()))
    producers = [cluster.driver(client, "produce", topic="t", idempotent="true")
                 for client in MAIN_CLIENTS]
    for number, producer in enumerate(producers, 1):
        producer.send(f"{number}.0")
    wait_for("started producers", lambda: all(producer.said("ack") for producer in producers))
    with writing(producers, 0.003):
        for kill in range(9):
            time.sleep(7)
            port = cluster.leader_port("t", kill % SHARDS)
            cluster.kill(port)
            time.sleep(3)
            cluster.start(port)
    for client, producer in zip(MAIN_CLIENTS, producers):
        waits = [at - producer.sent[words[1]] for at, words in producer.finish().lines
                 if words[0] == "ack"]
        print(f"{client}: {len(waits)} of {len(producer.sent)} acknowledged, "
              f"the slowest after {max(waits[1:]):.1f} s")
        assert len(waits) == len(producer.sent), producer.complaints()[-3:]
    stored = cluster.json("read", "t")
    for client, members in groups.items():
        wait_for(f"records in the group of {client}",
                 lambda: len({key for each in members for key in each.keys()}) == len(stored))
        twice = sum(len(each.keys()) for each in members) - len(stored)
        print(f"{client}: its group read all {len(stored)} records, {twice} of them twice")
    path = rig.directory / "history"
    path.write_text("\n".join(history(producers, consumers, stored)) + "\n")
    subprocess.run([rig.arguments.bin / "jepsen", "check", path], check=True)


def coordinator_of(ports, group):
    """None if no node knows it."""
    for port in ports:
        with contextlib.suppress(OSError):
            if found := kafka_wire.Connection(port, 0.5).coordinator_port(group):
                return found
    return None


class WatchedGroup:
    """Three members, and the offsets that the nodes report for their consumer group."""

    def __init__(self, cluster, client):
        self.cluster = cluster
        self.name = client
        # Automatic commits overtake each other when a client retries them.
        self.members = [cluster.driver(client, "consume", topic="t", group=client, commit="sync",
                                       session=SESSION * 1000, timeout=10000)
                        for _ in range(3)]
        self.offsets = [-1] * SHARDS
        self.answers = 0
        self.went_back = []
        self.coordinator = None
        self.moved_at = 0

    def ask_every_node(self):
        for port in self.cluster.ports:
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
        wait_for("commits", lambda: all(a > b for a, b in zip(self.offsets, old)), 3 * SESSION)
        return time.monotonic() - start


def for_each(groups, function):
    with concurrent.futures.ThreadPoolExecutor() as pool:
        return list(pool.map(function, groups))


def fail_coordinator(cluster, groups, fault):
    """The node stays away for longer than a session."""
    name = groups[0].name
    before = [group.assignments() for group in groups]
    port = wait_for("coordinator", lambda: coordinator_of(cluster.ports, name))
    others = [other for other in cluster.ports if other != port]
    start = time.monotonic()
    if fault == "killed":
        cluster.kill(port)
    else:
        cluster.nodes[port].send_signal(signal.SIGSTOP)
    wait_for("new coordinator", lambda: coordinator_of(others, name) in others)
    print(f"coordinator {fault}: another one after {time.monotonic() - start:.1f} s")
    # The first responses of the new coordinator contain the last commits of the old one.
    time.sleep(2)
    pauses = for_each(groups, lambda group: group.seconds_until_commits(start))
    time.sleep(max(0, start + SESSION + 10 - time.monotonic()))
    if fault == "killed":
        cluster.start(port)
    else:
        cluster.nodes[port].send_signal(signal.SIGCONT)
    cluster.wait_until_healthy()
    time.sleep(3 * HEARTBEAT)
    for group, old, pause in zip(groups, before, pauses):
        new = group.assignments() - old
        print(f"  {group.name}: commits again within {pause:.1f} s, {new} new assignments")
        with cluster.rig.case(group.name):
            # franz-go may wait for a frozen coordinator until its session has ended.
            assert new == 0 or (group.name, fault) == ("franz-go", "stopped"), "a rebalance"


def kill_member(group):
    wait_for("shared group", lambda: share_all(group.members))
    group.members.pop().kill()
    start = time.monotonic()
    wait_for("takeover", lambda: share_all(group.members), 3 * SESSION)
    # The cluster may move the coordinator to balance its leaders. Sessions then begin again.
    if group.moved_at > start:
        print(f"{group.name}: the coordinator moved {group.moved_at - start:.1f} s after the kill")
    return time.monotonic() - max(start, group.moved_at)


def coordinator(rig):
    """With one data group, all consumer groups have the same coordinator."""
    cluster = Cluster(rig, 3, groups=1)
    cluster.logctl("streams", "create", "t")
    groups = [WatchedGroup(cluster, client) for client in rig.chosen(MAIN_CLIENTS)]
    wait_for("shared groups", lambda: all(share_all(group.members) for group in groups), 120)
    with (writing([cluster.driver("confluent-kafka", "produce", topic="t", timeout=3000)], 0.1),
          in_background(lambda: [group.ask_every_node() for group in groups], 0.1)):
        time.sleep(3 * HEARTBEAT)
        fail_coordinator(cluster, groups, "killed")
        fail_coordinator(cluster, groups, "stopped")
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
    cluster = Cluster(rig, 1)
    cluster.logctl("streams", "create", "t", "--shards", "1")
    producers = {client: cluster.driver(client, "produce", topic="t", idempotent="true")
                 for client in MAIN_CLIENTS}

    def write_ten_each():
        for client, producer in producers.items():
            start = time.monotonic()
            for _ in range(10):
                producer.send(f"{client}.{len(producer.sent)}")
            wait_for(f"acks for {client}", lambda: len(producer.said("ack")) == len(producer.sent))
            print(f"{client}: 10 records in {time.monotonic() - start:.1f} s",
                  *producer.complaints())

    write_ten_each()
    for _ in range(2):
        others = kafka_wire.Connection(cluster.ports[0])
        for _ in range(21):
            others.append_as_new_producers("t", 500)
        print("10,500 other producers have appended")
        write_ten_each()
    keys = [record["key"] for record in cluster.json("read", "t") if record["key"]]
    for client, producer in producers.items():
        assert [key for key in keys if key.startswith(client)] == list(producer.sent), client
    returned = {(each[2], each[3]) for each in others.stored_batches("t", 0) if each[3] > 0}
    print("ids and epochs after the returns:", sorted(returned))
    assert len(returned) == 2 * len(producers), "a producer was not evicted"
