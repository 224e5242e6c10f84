"""A topic gets more partitions while the agent and HTTP clients write, and a consumer group reads."""

import collections
import itertools
import json
import os
import subprocess
import threading
import time
import urllib.request

from harness import Cluster, wait_for
from usage import TOOLS

TOPIC = "app"
# Enough for every partition to get some.
KEYS = 200
PHASE_SECONDS = float(os.environ.get("GROWTH_SECONDS", 10))


def http_port(port):
    return port + 5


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
        except OSError as error:
            self.error = error

    def finish(self):
        self.stopped.set()
        self.join()
        assert self.error is None, f"{self.name}: {self.error}"
        return self.sent


def post(port, path, body, kind="text/plain"):
    request = urllib.request.Request(f"http://127.0.0.1:{http_port(port)}/v1/{path}", body.encode(),
                                     {"Content-Type": kind})
    with urllib.request.urlopen(request, timeout=60) as reply:
        return json.load(reply)


def start_writers(cluster, path):
    records = f"streams/{TOPIC}/records"
    producer = post(cluster.ports[0], "producers", "")["producer"]

    def to_file(values):
        with path.open("a") as file:
            file.write("".join(value + "\n" for value in values))

    def with_keys(values):
        lines = [json.dumps({"message": value, "key": "k" + value.split("-")[1]}) for value in values]
        post(cluster.ports[1], records + "?key_field=key", "\n".join(lines), "application/x-ndjson")

    def twice(values):
        sequence = values[0].split("-")[2]
        for port in cluster.ports[1:]:
            post(port, f"{records}?producer={producer}&sequence={sequence}", "\n".join(values))

    return [Writer("agent", to_file, 20), Writer("keyed", with_keys, 20), Writer("idempotent", twice, 5)]


def check_once(what, found, sent):
    doubled = [value for value, count in collections.Counter(found).items() if count > 1]
    lost = set(sent) - set(found)
    assert not doubled and not lost, f"{what}: {len(lost)} lost, {len(doubled)} doubled: {[*lost, *doubled][:5]}"


def check_key_order(values):
    newest = {}
    for value in values:
        name, key, number = value.split("-")
        # Only one of the writers has keys. The records of the others are all in order.
        order = (name, key if name == "keyed" else "")
        assert newest.get(order, -1) < int(number), f"{value} follows number {newest[order]}"
        newest[order] = int(number)


def growth(rig):
    cluster = Cluster(rig, 3, flags=lambda port: ["--http", f"127.0.0.1:{http_port(port)}"])
    cluster.logctl("streams", "create", TOPIC, "--shards", "4")
    cluster.logctl("consumers", "seek", "g", TOPIC, "--from", "start")
    # With `latest`, only the node keeps the members from skipping the start of a new partition.
    members = [cluster.driver("java-4.4.0", "consume", topic=TOPIC, group="g", commit="sync",
                              reset="latest", metadata=3000) for _ in range(2)]

    def wait_for_assignment(count):
        wait_for(f"assignment of {count} partitions", lambda: all(m.partitions() for m in members) and
                 sorted(p for m in members for p in m.partitions()) == list(range(count)), 180)

    def logctl(log, *words, **settings):
        return rig.start(log, [rig.arguments.bin / "logctl", "--endpoints", cluster.bootstrap,
                               "--token-file", cluster.token, *words], **settings)

    def start_agent():
        return logctl("agent", "follow", path, TOPIC, "--state-file", rig.directory / "agent.state")

    wait_for_assignment(4)
    path, tailed = rig.directory / "lines.log", rig.directory / "tailed"
    path.touch()
    with tailed.open("w") as output:
        logctl("tail", "tail", "-f", "-n", "1000000", "-o", "json", TOPIC, stdout=output)
    agent = start_agent()
    writers = start_writers(cluster, path)
    time.sleep(PHASE_SECONDS)
    subprocess.run(rig.java("java-4.4.0", TOOLS["topics"], "--bootstrap-server", cluster.bootstrap, "--alter",
                            "--topic", TOPIC, "--partitions", "7"), check=True, capture_output=True, timeout=180)
    wait_for_assignment(7)
    time.sleep(PHASE_SECONDS)
    began = time.monotonic()
    cluster.logctl("streams", "set", TOPIC, "--shards", "12")
    took = time.monotonic() - began
    agent.kill()
    agent.wait()
    start_agent()
    wait_for_assignment(12)
    time.sleep(PHASE_SECONDS)
    sent = [value for writer in writers for value in writer.finish()]

    def consumed():
        return [record for member in members for record in member.said("record")]

    wait_for("end of the tail", lambda: tailed.read_text().count("\n") >= len(sent), 120)
    wait_for("end of the consumer group", lambda: len(consumed()) >= len(sent), 120)
    for member in members:
        assert not member.finish().complaints(), member.complaints()
    check_once("the consumer group", [value for *_, value in consumed()], sent)
    assert {int(partition) for partition, *_ in consumed()} == set(range(12)), "a partition has no records"
    for what, records in [("the tail", map(json.loads, tailed.read_text().splitlines())),
                          ("a later read", cluster.json("read", TOPIC))]:
        values = [record["msg"] for record in records]
        check_once(what, values, sent)
        check_key_order(values)
    print(f"{len(sent)} records, each read once; the step from 7 to 12 shards took {took * 1000:.0f} ms")
