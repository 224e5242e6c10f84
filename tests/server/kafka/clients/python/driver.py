"""Drives confluent-kafka, kafka-python, aiokafka and kcat. See ../README.md."""

import asyncio
import collections
import functools
import re
import ssl
import subprocess
import sys
import threading

OPTIONS = dict(argument.split("=", 1) for argument in sys.argv[3:])
TOPIC = OPTIONS["topic"]
HEADERS = [("level", b"warn")]
SECURITY = {(False, False): "PLAINTEXT", (False, True): "SSL", (True, False): "SASL_PLAINTEXT",
            (True, True): "SASL_SSL"}["user" in OPTIONS, "ca" in OPTIONS]


def say(*words):
    texts = (word.decode() if isinstance(word, bytes) else str(word) for word in words)
    sys.stdout.write(" ".join(texts) + "\n")
    sys.stdout.flush()


def show_record(partition, offset, key, headers, value):
    say("record", partition, offset, key or "-", dict(headers or ()).get("level", "-"),
        value or "-")


def records():
    for line in sys.stdin.buffer:
        codec, key, value = line.split()
        yield codec.decode(), key, value


def input_is_open():
    """Returns a function that is true until standard input ends."""
    waiter = threading.Thread(target=sys.stdin.read, daemon=True)
    waiter.start()
    return waiter.is_alive


def renamed(**names):
    return {name: OPTIONS[option] for option, name in names.items() if option in OPTIONS}


def librdkafka_settings():
    settings = {"security.protocol": SECURITY} | renamed(
        bootstrap="bootstrap.servers", ca="ssl.ca.location", user="sasl.username",
        key="sasl.password", idempotent="enable.idempotence", transaction="transactional.id",
        protocol="group.protocol", session="session.timeout.ms", timeout="socket.timeout.ms",
        instance="group.instance.id", assignor="group.remote.assignor")
    if "commit" in OPTIONS:
        settings["enable.auto.commit"] = False
    if "user" in OPTIONS:
        settings["sasl.mechanism"] = "PLAIN"
    if "large" in OPTIONS:
        settings["message.max.bytes"] = 8 << 20
    if "group" in OPTIONS:
        settings |= {"group.id": OPTIONS["group"], "auto.offset.reset": "earliest"}
    return settings


def confluent_kafka_produce():
    from confluent_kafka import Producer

    def report(error, sent):
        if error:
            say("fail", sent.key(), error)
        else:
            say("ack", sent.key(), sent.partition(), sent.offset())

    def serve_reports(producer):
        while not ended.is_set():
            producer.poll(0.1)

    ended = threading.Event()
    producers = {}
    for codec, key, value in records():
        if codec not in producers:
            producers[codec] = Producer(librdkafka_settings() | {
                "compression.type": codec, "error_cb": functools.partial(say, "error")})
            if "transaction" in OPTIONS:
                producers[codec].init_transactions(10)
            threading.Thread(target=serve_reports, args=[producers[codec]]).start()
        producers[codec].produce(TOPIC, None if value == b"-" else value, key, headers=HEADERS,
                                 on_delivery=report)
    for producer in producers.values():
        producer.flush()
    ended.set()


def confluent_kafka_consume():
    from confluent_kafka import Consumer, KafkaException

    consumer = Consumer(librdkafka_settings() | {"error_cb": functools.partial(say, "error")})
    # In the consumer protocol, the callbacks name only the changes.
    incremental = OPTIONS.get("protocol") == "consumer"
    owned = set()

    def note(change, _, partitions):
        change(each.partition for each in partitions)
        if incremental or change == owned.update:
            say("assigned", *sorted(owned))

    consumer.subscribe([OPTIONS.get("pattern", TOPIC)],
                       on_assign=functools.partial(note, owned.update),
                       on_revoke=functools.partial(note, owned.difference_update))
    running = input_is_open()
    while running():
        records = consumer.consume(500, 0.1)
        for r in records:
            if r.error():
                say("error", r.error())
            else:
                show_record(r.partition(), r.offset(), r.key(), r.headers(), r.value())
        try:
            if records and "commit" in OPTIONS:
                consumer.commit(asynchronous=False)
        except KafkaException as error:
            say("error", error)
    consumer.close()


def confluent_kafka_compact():
    from confluent_kafka.admin import AdminClient, NewTopic

    admin = AdminClient(librdkafka_settings())
    topic = NewTopic(TOPIC, 1, config={"cleanup.policy": "compact"})
    admin.create_topics([topic])[TOPIC].result()


def kcat(*arguments):
    settings = (f"-X{name}={value}" for name, value in librdkafka_settings().items())
    return ["kcat", *settings, *arguments]


def kcat_produce():
    """kcat does not report offsets."""
    batches = collections.defaultdict(dict)
    for codec, key, value in records():
        batches[codec][key] = value
    for codec, batch in batches.items():
        lines = b"".join(key + b":" + value + b"\n" for key, value in batch.items())
        done = subprocess.run(kcat("-P", "-t", TOPIC, "-z", codec, "-K:", "-H", "level=warn"),
                              input=lines, stderr=subprocess.PIPE)
        for key in batch:
            if done.returncode == 0:
                say("ack", key, -1, -1)
            else:
                say("fail", key, done.stderr.splitlines()[0])


def kcat_consume():
    child = subprocess.Popen(
        kcat("-u", "-f", r"record %p %o %k %h %s\n", "-G", OPTIONS["group"], TOPIC),
        stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    threading.Thread(target=lambda: (sys.stdin.read(), child.terminate()), daemon=True).start()
    for line in child.stdout:
        if "assigned:" in line:
            say("assigned", *re.findall(r"\[(\d+)\]", line))
        elif line.startswith("record "):
            _, partition, offset, key, headers, value = line.rstrip("\n").split(" ")
            show_record(partition, offset, key, re.findall("(level)=([^,]*)", headers), value)
        else:
            say(line.strip().replace("% ERROR:", "error"))


def python_settings():
    """kafka-python and aiokafka have the same names."""
    settings = {"bootstrap_servers": OPTIONS["bootstrap"].split(","), "security_protocol": SECURITY}
    if "ca" in OPTIONS:
        settings["ssl_context"] = ssl.create_default_context(cafile=OPTIONS["ca"])
    if "user" in OPTIONS:
        settings["sasl_mechanism"] = "PLAIN"
    if "group" in OPTIONS:
        settings |= {"group_id": OPTIONS["group"], "auto_offset_reset": "earliest"}
    return settings | renamed(user="sasl_plain_username", key="sasl_plain_password")


def producer_settings(codec):
    return python_settings() | {"compression_type": None if codec == "none" else codec}


def listener(base):
    class Listener(base):
        def on_partitions_revoked(self, revoked):
            pass

        def on_partitions_assigned(self, assigned):
            say("assigned", *(each.partition for each in assigned))

    return Listener()


def show(polled):
    for batch in polled.values():
        for r in batch:
            show_record(r.partition, r.offset, r.key, r.headers, r.value)


def kafka_python_produce():
    from kafka import KafkaProducer

    producers, sent = {}, {}
    for codec, key, value in records():
        if codec not in producers:
            producers[codec] = KafkaProducer(**producer_settings(codec))
        sent[key] = producers[codec].send(TOPIC, value, key, HEADERS)
    for key, future in sent.items():
        stored = future.get()
        say("ack", key, stored.partition, stored.offset)
    for producer in producers.values():
        producer.close()


def kafka_python_consume():
    from kafka import ConsumerRebalanceListener, KafkaConsumer

    consumer = KafkaConsumer(**python_settings())
    consumer.subscribe([TOPIC], listener=listener(ConsumerRebalanceListener))
    running = input_is_open()
    while running():
        show(consumer.poll(timeout_ms=200))
    consumer.close()


async def aiokafka_produce():
    from aiokafka import AIOKafkaProducer

    producers, sent = {}, {}
    for codec, key, value in records():
        if codec not in producers:
            producers[codec] = AIOKafkaProducer(**producer_settings(codec))
            await producers[codec].start()
        sent[key] = await producers[codec].send(TOPIC, value, key, headers=HEADERS)
    for key, future in sent.items():
        stored = await future
        say("ack", key, stored.partition, stored.offset)
    for producer in producers.values():
        await producer.stop()


async def aiokafka_consume():
    from aiokafka import AIOKafkaConsumer, ConsumerRebalanceListener

    async with AIOKafkaConsumer(**python_settings()) as consumer:
        consumer.subscribe([TOPIC], listener=listener(ConsumerRebalanceListener))
        running = input_is_open()
        while running():
            show(await consumer.getmany(timeout_ms=200))


def main():
    try:
        result = globals()[sys.argv[1].replace("-", "_") + "_" + sys.argv[2]]()
        if asyncio.iscoroutine(result):
            asyncio.run(result)
    except Exception as error:
        say("error", repr(error))
        sys.exit(1)


if __name__ == "__main__":
    main()
