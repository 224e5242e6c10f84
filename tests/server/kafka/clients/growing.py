"""A topic gets more partitions while the agent and HTTP clients write and a group reads."""

import collections
import itertools
import json
import os
import threading
import time

from tests.harness import HttpError, json_lines, output_of, wait_until
from tests.server.kafka.clients.usage import TOOLS

TOPIC = "app"
# Enough for every partition to get some.
KEYS = 200
PHASE_SECONDS = float(os.environ.get("GROWTH_SECONDS", 10))


class Writer(threading.Thread):
    """Calls `write` with the next values, "NAME-KEY-NUMBER", until it is stopped."""

    def __init__(self, name, write, count):
        super().__init__(name=name, daemon=True)
        self.write, self.count = write, count
        self.sent, self.error = [], None
        self.stopped = threading.Event()
        self.start()

    def run(self):
        try:
            for turn in itertools.count():
                if self.stopped.wait(0.05):
                    return
                values = [f"{self.name}-{number % KEYS}-{number}"
                          for number in range(turn * self.count, (turn + 1) * self.count)]
                self.write(values)
                self.sent += values
        except (OSError, HttpError) as error:
            self.error = error

    def finish(self):
        self.stopped.set()
        self.join()
        assert self.error is None, f"{self.name}: {self.error}"
        return self.sent


def post(node, path, body, kind="text/plain"):
    return node.call(f"/v1/{path}", body, {"Content-Type": kind}).ok().json()


def start_writers(rig, path):
    records = f"streams/{TOPIC}/records"
    producer = post(rig.nodes[0], "producers", "")["producer"]

    def to_file(values):
        with path.open("a") as file:
            file.write("".join(value + "\n" for value in values))

    def with_keys(values):
        lines = [json.dumps({"message": value, "key": "k" + value.split("-")[1]})
                 for value in values]
        post(rig.nodes[1], records + "?key_field=key", "\n".join(lines), "application/x-ndjson")

    def twice(values):
        sequence = values[0].split("-")[2]
        for node in rig.nodes[1:]:
            post(node, f"{records}?producer={producer}&sequence={sequence}", "\n".join(values))

    return [Writer("agent", to_file, 20), Writer("keyed", with_keys, 20),
            Writer("idempotent", twice, 5)]


def check_once(what, found, sent):
    doubled = [value for value, count in collections.Counter(found).items() if count > 1]
    lost = set(sent) - set(found)
    assert not doubled and not lost, \
        f"{what}: {len(lost)} lost, {len(doubled)} doubled: {[*lost, *doubled][:5]}"


def check_key_order(values):
    newest = {}
    for value in values:
        name, key, number = value.split("-")
        # Only one of the writers has keys. The records of the others are all in order.
        order = (name, key if name == "keyed" else "")
        assert newest.get(order, -1) < int(number), f"{value} follows number {newest[order]}"
        newest[order] = int(number)


def growth(rig):
    rig.start_nodes(3)
    rig.logctl("streams", "create", TOPIC, "--shards", "4")
    rig.logctl("consumers", "seek", "g", TOPIC, "--from", "start")
    # With `latest`, only the node keeps the members from skipping the start of a new partition.
    members = [rig.driver("java-4.4.0", "consume", topic=TOPIC, group="g", commit="sync",
                          reset="latest", metadata=3000) for _ in range(2)]

    def wait_for_assignment(count):
        wait_until(lambda: all(m.partitions() for m in members) and
                   sorted(p for m in members for p in m.partitions()) == list(range(count)),
                   f"assignment of {count} partitions", 180)

    def start_agent():
        return rig.spawn_logctl("follow", path, TOPIC, "--state-file", "agent.state",
                                log="agent.log")

    wait_for_assignment(4)
    path, tailed = rig.directory / "lines.log", rig.directory / "tailed"
    path.touch()
    with tailed.open("w") as output:
        rig.spawn_logctl("tail", "-f", "-n", "1000000", "-o", "json", TOPIC, log="tail.log",
                         stdout=output)
    agent = start_agent()
    writers = start_writers(rig, path)
    # Each number of partitions carries the load for a while.
    time.sleep(PHASE_SECONDS)
    output_of(rig.run(*rig.java("java-4.4.0", TOOLS["topics"]), "--bootstrap-server", rig.bootstrap,
                      "--alter", "--topic", TOPIC, "--partitions", "7", timeout=180))
    wait_for_assignment(7)
    time.sleep(PHASE_SECONDS)
    began = time.monotonic()
    rig.logctl("streams", "set", TOPIC, "--shards", "12")
    took = time.monotonic() - began
    agent.kill()
    agent.wait()
    start_agent()
    wait_for_assignment(12)
    time.sleep(PHASE_SECONDS)
    sent = [value for writer in writers for value in writer.finish()]

    def consumed():
        return [record for member in members for record in member.said("record")]

    wait_until(lambda: tailed.read_text().count("\n") >= len(sent), "end of the tail", 120)
    wait_until(lambda: len(consumed()) >= len(sent), "end of the consumer group", 120)
    for member in members:
        assert not member.finish().complaints(), member.complaints()
    check_once("the consumer group", [value for *_, value in consumed()], sent)
    assert {int(partition) for partition, *_ in consumed()} == set(range(12)), \
        "a partition has no records"
    for what, records in [("the tail", json_lines(tailed.read_text())),
                          ("a later read", rig.logctl_json("read", TOPIC))]:
        values = [record["msg"] for record in records]
        check_once(what, values, sent)
        check_key_order(values)
    print(f"{len(sent)} records, each read once; the step from 7 to 12 shards took "
          f"{took * 1000:.0f} ms")
