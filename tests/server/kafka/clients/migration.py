"""Migrates from a real Kafka node to Lignum by the steps in docs/guides/kafka-migration.md.

MirrorMaker's configuration, its user's permissions and the jq program are read from that page.
"""

import itertools
import re
import shlex
import time

from tests.harness import DOCS, free_port, key_in, output_of, run
from tests.server.kafka.clients.toolkit import (PATIENCE, Client, Counter, assert_same, eventually,
                                                java, repeating, stop_server, write_properties)

RECIPE = DOCS / "guides/kafka-migration.md"
TOPICS = {"orders": (12, {"retention.ms": "2592000000", "max.message.bytes": "10485760"}),
          "prices": (3, {"cleanup.policy": "compact"}),
          "payments": (2, {"message.timestamp.type": "LogAppendTime"})}
# By default, MirrorMaker leaves out the consumer groups of Connect.
LAGGING_GROUP = "connect-archive"
STREAMS_TOPICS = ["events", "counts", "counter-totals-changelog", "counter-windows-changelog"]


def start_kafka(rig):
    """Starts one node that is both broker and controller, and returns a client for it."""
    broker, controller = (f"127.0.0.1:{free_port()}" for _ in range(2))
    settings = write_properties(rig.directory / "kafka.properties", {
        "process.roles": "broker,controller", "node.id": 1, "log.dirs": rig.directory / "kafka",
        "listeners": f"PLAINTEXT://{broker},CONTROLLER://{controller}",
        "controller.listener.names": "CONTROLLER", "controller.quorum.voters": f"1@{controller}",
        "offsets.topic.replication.factor": 1, "offsets.topic.num.partitions": 1,
        "transaction.state.log.replication.factor": 1, "transaction.state.log.min.isr": 1,
        "transaction.state.log.num.partitions": 1, "group.initial.rebalance.delay.ms": 0,
        "log.cleaner.dedupe.buffer.size": 4 << 20})
    output_of(rig.run(*java(rig, "kafka.tools.StorageTool"), "format", "--config", settings,
                      "--cluster-id", "bGlnbnVtLW1pZ3JhdGlvbg", timeout=PATIENCE))
    rig.spawn(*java(rig, "kafka.Kafka", settings), log="kafka.log")
    return Client(rig, broker)


class Login:
    """The user of the recipe, and its settings for each kind of client."""

    def __init__(self, rig):
        rig.add_admin()
        command = re.search(r"(?m)^logctl (users add mirror .*)", RECIPE.read_text())[1]
        key, authority = key_in(rig.logctl(*shlex.split(command))), rig.ca_file()
        self.placeholders = {"node1:7400,node2:7400,node3:7400": rig.bootstrap,
                             "/etc/kafka/lignum-ca.pem": str(authority), "lgn_...": key}
        self.librdkafka = {"security.protocol": "SASL_SSL", "sasl.mechanism": "PLAIN",
                           "ssl.ca.location": str(authority), "sasl.username": "mirror",
                           "sasl.password": key}
        self.java = [f"{name}={value}" for name, value in re.findall(
            r"(?m)^lignum\.((?:security|sasl|ssl)\.\S+) = (.*)", self.mirror_properties())]

    def mirror_properties(self):
        text = re.search(r"(?s)```properties\n(.*?)```", RECIPE.read_text())[1].replace("\\\n", "")
        for placeholder, value in self.placeholders.items():
            assert placeholder in text, f"{RECIPE} has no {placeholder}"
            text = text.replace(placeholder, value)
        return text


class Shop:
    """The producers. Each value is unique."""

    def __init__(self, client):
        self.numbers = itertools.count()
        self.move_to(client)

    def move_to(self, client):
        self.producer = client.producer()

    def send(self, count=10):
        for number in itertools.islice(self.numbers, count):
            self.producer.produce("orders", f"order {number}", f"customer{number % 500}",
                                  headers={"level": "info", "trace": bytes([number % 256, 0])})
            self.producer.produce("prices", None if number % 7 == 0 else f"price {number}",
                                  f"article{number % 100}")

    def flush(self):
        assert self.producer.flush(60) == 0, "records were not acknowledged"


def write_transactions(kafka):
    """Commits five transactions and aborts four."""
    producer = kafka.producer({"transactional.id": "payments"})
    with kafka.checked():
        producer.init_transactions(120)
        for number in range(9):
            producer.begin_transaction()
            for i in range(20):
                producer.produce("payments", f"{['committed', 'aborted'][number % 2]} {number}.{i}",
                                 partition=i % 2)
            producer.flush()
            (producer.abort_transaction if number % 2 else producer.commit_transaction)(60)


def values(client, *topics):
    return {each.value for topic in topics for records in client.read(topic) for each in records}


class Member:
    """The only member of a consumer group. `seen` has the values that it has received."""

    def __init__(self, consumer, topics):
        self.consumer = consumer
        self.seen = []
        consumer.subscribe(topics)

    def read(self, expected):
        def assert_read():
            while records := self.consumer.consume(10000, 0.2):
                self.seen += [each.value() for each in records if not each.error()]
            assert not (missing := expected.difference(self.seen)), f"{len(missing)} are missing"

        eventually("records for the consumer group", assert_read)
        self.consumer.commit(asynchronous=False)


def commit_with_lag(kafka, group):
    """Leaves the last 100 records of each partition of `orders`. Returns the other values."""
    done = [records[:-100] for records in kafka.read("orders")]
    with kafka.consumer(group) as consumer:
        consumer.commit(asynchronous=False, offsets=[
            kafka.library.TopicPartition("orders", number, records[-1].offset + 1)
            for number, records in enumerate(done)])
    return {each.value for records in done for each in records}


def assert_has_offsets(lignum, group):
    with lignum.consumer(group) as consumer:
        offsets = [each.offset for each in consumer.committed(lignum.partitions("orders"), 30)]
    assert min(offsets) >= 0, offsets


def assert_drained(rig, originals):
    """Compares MirrorMaker's positions with the last record of each partition in Kafka."""
    program = re.search(r"jq -rs '([^']*)'", RECIPE.read_text())[1]
    stored = rig.logctl("read", "mm2-offsets.kafka.internal", "-o", "json")
    positions = output_of(run("jq", "-rs", program, stdin=stored)).split()
    ends = {f"{topic}:{number}:{records[-1].offset + 1}" for topic, partitions in originals.items()
            for number, records in enumerate(partitions) if records}
    assert not (missing := ends.difference(positions)), f"it has not reached {sorted(missing)[:3]}"


def check_copy(kafka, lignum, topic, originals):
    """Everything but the offsets must be equal, in each partition and in order."""
    copies = lignum.read(topic)
    assert_same(f"{topic} by partition and position", *(
        {(number, i): each[1:] for number, records in enumerate(partitions)
         for i, each in enumerate(records)} for partitions in (copies, originals)))
    assert len(copies) == len(originals), f"{topic} has {len(copies)} partitions"
    source, target = kafka.config(topic), lignum.config(topic)
    assert target["cleanup.policy"] == source["cleanup.policy"], target
    assert target["retention.ms"] == source["retention.ms"] or target["cleanup.policy"] == "compact"
    print(f"ok {topic}: {sum(map(len, copies))} records in {len(copies)} partitions, "
          f"cleanup.policy={target['cleanup.policy']}")


def fill_kafka(kafka):
    eventually("Kafka node", kafka.topics)
    for topic, (partitions, config) in TOPICS.items():
        kafka.create(topic, partitions, config)
    shop = Shop(kafka)
    shop.send(5000)
    shop.flush()
    # As after retention, the offsets in Kafka do not start at 0.
    for number in range(TOPICS["orders"][0]):
        kafka.admin("delete_records", [kafka.library.TopicPartition("orders", number, 50)])
    write_transactions(kafka)
    return shop


def start_mirror(rig, kafka, login):
    settings = rig.directory / "mm2.properties"
    settings.write_text(login.mirror_properties().replace("kafka1:9092", kafka.bootstrap))
    return rig.spawn(*java(rig, "org.apache.kafka.connect.mirror.MirrorMaker", settings),
                     log="mirror.log")


def move_lagging_group(rig, kafka, lignum, shop):
    """The group moves while the producers still write to Kafka, and a Lignum node is killed."""
    # MirrorMaker may be unable to translate an offset among the records that it copies first.
    originals = {"orders": kafka.read("orders")}
    eventually("copy of the old records", lambda: assert_drained(rig, originals))
    shop.send(3000)
    shop.flush()
    already_read = commit_with_lag(kafka, LAGGING_GROUP)
    with lignum.consumer(LAGGING_GROUP) as consumer:
        with repeating(shop.send, 0.2):
            eventually("translated offsets", lambda: assert_has_offsets(lignum, LAGGING_GROUP))
            member = Member(consumer, ["orders"])
            node = rig.leader_of("orders", 0)
            rig.kill(node)
            # MirrorMaker and the member must continue without the node.
            time.sleep(3)
            node.start()
            rig.wait_until_healthy()
        shop.flush()
        unread = values(kafka, "orders") - already_read
        member.read(unread)
    again = len(already_read.intersection(member.seen))
    assert len(member.seen) == len(unread) + again, "it read new records twice"
    print(f"ok a consumer group with a lag of {len(unread)} records skipped none, "
          f"and read {again} of the {len(already_read)} before them again")


def finish_copy(rig, kafka, lignum, mirror):
    """Waits until MirrorMaker has copied all records and offsets, stops it, and compares."""
    originals = {topic: kafka.read(topic) for topic in [*TOPICS, *STREAMS_TOPICS]}
    eventually("complete copy", lambda: assert_drained(rig, originals))
    for group, topic in (("billing", "orders"), ("billing", "payments"), ("counter", "events"),
                         ("counter", "counter-words-repartition"), (LAGGING_GROUP, "orders")):
        eventually("translated offsets", lambda: lignum.assert_no_lag(group, topic))
    print(rig.logctl("consumers", "ls"), end="")
    stop_server(mirror)
    for topic, partitions in originals.items():
        check_copy(kafka, lignum, topic, partitions)
    assert not any(each.startswith(b"aborted") for each in values(lignum, "payments"))
    log = (rig.directory / "mirror.log").read_text()
    assert not (refused := re.findall(r"Could not (?:create|alter).*", log)), refused


def migration(rig):
    kafka = start_kafka(rig)
    rig.start_nodes(3)
    login = Login(rig)
    lignum = Client(rig, rig.bootstrap, login.librdkafka)
    shop = fill_kafka(kafka)
    counter = Counter(rig, kafka)
    counter.start(kafka)
    counter.send(1000)
    counter.check()
    kafka_topics = kafka.topics()

    mirror = start_mirror(rig, kafka, login)
    move_lagging_group(rig, kafka, lignum, shop)
    # The other consumers finish in Kafka.
    with kafka.consumer("billing") as consumer:
        Member(consumer, ["orders", "payments"]).read(values(kafka, "orders", "payments"))
    counter.send(1000)
    counter.check()
    counter.stop()
    finish_copy(rig, kafka, lignum, mirror)
    assert_same("topics in Kafka", kafka.topics(), kafka_topics)

    counter.start(lignum, *login.java)
    shop.move_to(lignum)
    shop.send(500)
    shop.flush()
    new = values(lignum, "orders") - values(kafka, "orders")
    with lignum.consumer("billing") as consumer:
        billing = Member(consumer, ["orders", "payments"])
        billing.read(new)
    assert len(billing.seen) == len(new) == 500, f"it read {len(billing.seen)} records"
    print("ok a consumer group without a lag read only the 500 new records")
    counter.send(1000)
    assert counter.check() == 0, "Streams counted records twice"
    counter.stop()
    print(f"ok Streams continued with its state, and counted {counter.sent} events once")
