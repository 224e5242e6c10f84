"""Shared by `programs` and `migration`: an in-process Kafka client, and the Streams program."""

import collections
import concurrent.futures
import contextlib
import json
import random
import shutil
import site
import subprocess
import threading
import time

from tests.harness import wait_until
from tests.server.kafka.clients.rig import HERE

# A JVM takes a minute to start on a busy machine.
PATIENCE = 240
# The size of the windows in java/Counter.java.
WINDOW_MS = 10000

Record = collections.namedtuple("Record", "offset key value timestamp headers")


def eventually(what, attempt, seconds=PATIENCE):
    """Repeats `attempt` until it raises no AssertionError or OSError, and returns its result."""
    errors = []

    def result():
        try:
            return [attempt()]
        except (AssertionError, OSError) as error:
            errors.append(str(error))
            # An attempt may read a whole topic, which takes CPU time from the programs.
            time.sleep(1)
            return None
    return wait_until(result, lambda: f"{what}: {errors[-1]}", seconds)[0]


def assert_same(what, actual, expected):
    """Compares two dictionaries, and reports the first differences."""
    wrong = [(key, actual.get(key), expected.get(key)) for key in actual | expected
             if actual.get(key) != expected.get(key)]
    assert not wrong, f"{what}: {len(wrong)} differences (key, actual, expected): {wrong[:3]}"


@contextlib.contextmanager
def repeating(step, pause):
    """Repeats `step` in a thread until the block ends, and then raises its exception, if any."""
    ended = threading.Event()

    def repeat():
        while not ended.wait(pause):
            step()

    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        running = pool.submit(repeat)
        try:
            yield
        finally:
            ended.set()
        running.result()


def write_properties(path, settings):
    path.write_text("".join(f"{name}={value}\n" for name, value in settings.items()))
    return path


def java(rig, *command):
    assert (rig.arguments.clients / "programs").exists(), f"run {HERE / 'install_programs.sh'}"
    return rig.java("programs", "-Xmx400m", f"-Djava.io.tmpdir={rig.directory}",
                    "-Dorg.slf4j.simpleLogger.showDateTime=true",
                    "-Dorg.slf4j.simpleLogger.dateTimeFormat=HH:mm:ss.SSS", *command)


def stop_server(process):
    assert process.poll() is None, f"it ended by itself: {process.args[-2:]}"
    process.terminate()
    process.wait(PATIENCE)


class Client:
    """confluent-kafka, connected to Lignum or to Kafka. Its errors become AssertionError."""

    def __init__(self, rig, bootstrap, login=None):
        site.addsitedir(next(rig.arguments.clients.glob("venv/lib/python*/site-packages")))
        import confluent_kafka.admin

        self.library = confluent_kafka
        self.bootstrap = bootstrap
        self.settings = {"bootstrap.servers": bootstrap, "log_level": 0} | (login or {})

    @contextlib.contextmanager
    def checked(self):
        try:
            yield
        except self.library.KafkaException as error:
            raise AssertionError(error) from error

    def admin(self, method, *arguments):
        """Calls a method of AdminClient for one resource, and returns its result."""
        client = self.library.admin.AdminClient(self.settings)
        with self.checked():
            (future,) = getattr(client, method)(*arguments, request_timeout=30).values()
            return future.result()

    def create(self, topic, partitions, config=None):
        self.admin("create_topics",
                   [self.library.admin.NewTopic(topic, partitions, config=config or {})])

    def config(self, topic):
        resource = self.library.admin.ConfigResource("topic", topic)
        entries = self.admin("describe_configs", [resource])
        return {name: entry.value for name, entry in entries.items()}

    def alter(self, topic, config):
        admin = self.library.admin
        entries = [admin.ConfigEntry(name, value, incremental_operation=admin.AlterConfigOpType.SET)
                   for name, value in config.items()]
        self.admin("incremental_alter_configs",
                   [admin.ConfigResource("topic", topic, incremental_configs=entries)])

    def producer(self, settings=None):
        idempotent = self.settings | {"enable.idempotence": True}
        return self.library.Producer(idempotent | (settings or {}))

    @contextlib.contextmanager
    def consumer(self, group="reader", settings=None):
        consumer = self.library.Consumer(self.settings | (settings or {}) | {
            "group.id": group, "enable.auto.commit": False, "auto.offset.reset": "earliest"})
        with self.checked(), contextlib.closing(consumer):
            yield consumer

    def topics(self):
        """Returns the number of partitions of each topic."""
        with self.checked():
            listed = self.library.admin.AdminClient(self.settings).list_topics(timeout=30)
        return {name: len(topic.partitions) for name, topic in listed.topics.items()}

    def partitions(self, topic):
        count = self.topics().get(topic)
        assert count, f"no topic {topic}"
        return [self.library.TopicPartition(topic, number) for number in range(count)]

    def read(self, topic):
        """Returns a list of the committed records for each partition."""
        partitions = self.partitions(topic)
        records = [[] for _ in partitions]
        unfinished = set(range(len(partitions)))
        deadline = time.monotonic() + PATIENCE
        with self.consumer(settings={"enable.partition.eof": True}) as consumer:
            start = self.library.OFFSET_BEGINNING
            consumer.assign([self.library.TopicPartition(topic, i, start) for i in unfinished])
            while unfinished:
                assert time.monotonic() < deadline, f"no end of {topic} in partitions {unfinished}"
                for each in consumer.consume(10000, 0.1):
                    if not (error := each.error()):
                        records[each.partition()].append(Record(
                            each.offset(), each.key(), each.value(), each.timestamp()[1],
                            each.headers()))
                        continue
                    assert error.code() == self.library.KafkaError._PARTITION_EOF, error
                    unfinished.discard(each.partition())
        return records

    def table(self, topic):
        """Returns the last value of each key, without the deleted keys."""
        last = {each.key: each.value for records in self.read(topic) for each in records}
        return {key: value for key, value in last.items() if value is not None}

    def assert_no_lag(self, group, topic):
        with self.consumer(group) as consumer:
            for each in consumer.committed(self.partitions(topic), 30):
                start, end = consumer.get_watermark_offsets(each, 30)
                assert max(each.offset, start) == end, \
                    f"{group} is at {each.offset} of {end} in {topic}/{each.partition}"


class Counter:
    """Runs java/Counter.java, writes its input, and knows which counts it may have.

    Streams without transactions is at least once: after a fault it may handle a record again, and
    count it again. So a count must be at least the number of records that were sent, and at most
    the number that the program says it has handled. Without repetitions, the two are equal.
    """

    def __init__(self, rig, client):
        self.rig = rig
        self.random = random.Random(1)
        self.sent = 0
        # The counts at the last check, and the records that were sent since then.
        self.checked = collections.Counter()
        self.unchecked = collections.Counter()
        client.create("events", 4)
        client.create("counts", 4, {"cleanup.policy": "compact"})

    def start(self, client, *settings):
        """Starts without local state, so that the stores are rebuilt from their changelogs."""
        state = self.rig.directory / "streams-state"
        shutil.rmtree(state, ignore_errors=True)
        self.client = client
        self.producer = client.producer()
        self.handled = collections.Counter()
        self.process = self.rig.spawn(
            *java(self.rig, "Counter", client.bootstrap, state, *settings), log="streams.log",
            stdin=subprocess.PIPE, stdout=subprocess.PIPE)

    def stop(self):
        self.process.stdin.close()
        assert self.process.wait(PATIENCE) == 0, "Streams failed; see streams.log"

    def send(self, count):
        """Every tenth word occurs only once, so that compaction must keep old records."""
        now = int(time.time() * 1000)
        for _ in range(count):
            self.sent += 1
            word = f"rare{self.sent}" if self.sent % 10 == 0 else f"word{self.random.randrange(50)}"
            self.unchecked.update([word, f"{word}@{now - now % WINDOW_MS}"])
            self.producer.produce("events", f"{word} {now}", str(self.sent), timestamp=now)

    def report(self):
        if self.process.poll() is not None:
            raise subprocess.SubprocessError("Streams ended by itself; see streams.log")
        print(file=self.process.stdin, flush=True)
        report = json.loads(self.process.stdout.readline() or "null")
        assert report, "it is starting or rebalancing"
        return collections.Counter(report["stored"]), collections.Counter(report["handled"])

    def settled_report(self):
        self.report()
        self.client.assert_no_lag("counter", "events")
        self.client.assert_no_lag("counter", "counter-words-repartition")
        return self.report()

    def check(self):
        """Checks both stores and the topic `counts`. Returns the excess of the totals."""
        assert self.producer.flush(PATIENCE) == 0, "events were not acknowledged"
        stored, handled = eventually("idle Streams program", self.settled_report)
        least, most = self.checked + self.unchecked, self.checked + (handled - self.handled)
        wrong = [(entry, stored[entry], least[entry], most[entry]) for entry in stored | least
                 if not least[entry] <= stored[entry] <= most[entry]]
        assert not wrong, f"{len(wrong)} wrong counts (entry, count, least, most): {wrong[:3]}"
        totals = {word: count for word, count in stored.items() if "@" not in word}
        assert_same("the topic counts", {key.decode(): int(value) for key, value
                                         in self.client.table("counts").items()}, totals)
        self.checked, self.unchecked, self.handled = stored, collections.Counter(), handled
        return sum(count - least[word] for word, count in totals.items())
