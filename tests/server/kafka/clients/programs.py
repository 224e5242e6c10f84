"""Kafka Connect, a schema registry and Kafka Streams keep their state through leader kills,
compaction, and a restore into a new cluster."""

import json
import subprocess
import time

from tests.harness import JSON, call, free_port, output_of
from tests.server.kafka.clients.toolkit import (Client, Counter, assert_same, eventually, java,
                                                repeating, stop_server, write_properties)

# By default, topics this small and this young are not compacted.
EAGER_COMPACTION = {"min.compaction.lag.ms": "0", "max.compaction.lag.ms": "5000",
                    "delete.retention.ms": "20000"}
COMPACTION_SECONDS = 120


class RestServer:
    """A program with a REST interface. Requests are repeated until they succeed."""

    def __init__(self, rig):
        self.rig = rig
        self.port = free_port()
        self.changes = 0

    def request(self, method, path, body):
        if self.process.poll() is not None:
            raise subprocess.SubprocessError(f"{self.name} ended by itself; see {self.name}.log")
        reply = call(f"http://127.0.0.1:{self.port}{path}", body, JSON, method=method, timeout=100)
        # An earlier attempt may have deleted it.
        if (method, reply.status) == ("DELETE", 404):
            return None
        return json.loads(reply.ok().body or "null")

    def call(self, method, path, body=None):
        return eventually(f"reply to {method} {path}", lambda: self.request(method, path, body))

    def stop(self):
        stop_server(self.process)


class Connect(RestServer):
    """One distributed worker, which copies a file to the topic `lines` and that to another file."""

    name = "connect"
    topics = ["connect-configs", "connect-offsets", "connect-status"]

    def __init__(self, rig):
        super().__init__(rig)
        self.input, self.output = rig.directory / "lines.in", rig.directory / "lines.out"
        self.input.touch()
        self.lines = 0
        self.copied = 0
        self.connectors = {}

    def start(self, client):
        self.client = client
        converter = "org.apache.kafka.connect.storage.StringConverter"
        settings = write_properties(self.rig.directory / "connect.properties", {
            "bootstrap.servers": client.bootstrap, "group.id": "connect",
            "config.storage.topic": "connect-configs", "offset.storage.topic": "connect-offsets",
            "status.storage.topic": "connect-status", "offset.flush.interval.ms": 1000,
            "key.converter": converter, "value.converter": converter,
            "listeners": f"http://127.0.0.1:{self.port}", "plugin.discovery": "service_load"})
        self.process = self.rig.spawn(
            *java(self.rig, "org.apache.kafka.connect.cli.ConnectDistributed", settings),
            log="connect.log")

    def put(self, name, kind, **settings):
        self.connectors[name] = {"name": name, "connector.class": f"FileStream{kind}Connector",
                                 **{key: str(value) for key, value in settings.items()}}
        self.call("PUT", f"/connectors/{name}/config", self.connectors[name])

    def set_up(self):
        self.put("source", "Source", file=self.input, topic="lines")
        self.put("sink", "Sink", file=self.output, topics="lines")
        self.put("paused", "Source", file=self.input.with_name("none"), topic="unused")
        self.call("PUT", "/connectors/paused/pause")

    def send(self, count):
        with open(self.input, "a") as file:
            file.writelines(f"line {self.lines + i}\n" for i in range(count))
        self.lines += count

    def change(self):
        """Reconfigures a connector, creates one, and deletes the one from the last time."""
        self.changes += 1
        missing = self.input.with_name(f"none-{self.changes}")
        self.put("paused", "Source", file=missing, topic="unused")
        self.put(f"temporary-{self.changes}", "Source", file=missing, topic="unused")
        if self.connectors.pop(previous := f"temporary-{self.changes - 1}", None):
            self.call("DELETE", f"/connectors/{previous}")

    def assert_idle(self):
        connectors = self.call("GET", "/connectors?expand=info&expand=status")
        configs = {name: each["info"]["config"] for name, each in connectors.items()}
        assert_same("connectors", configs, self.connectors)
        for name, each in connectors.items():
            status = each["status"]
            states = {part["state"] for part in [status["connector"], *status["tasks"]]}
            assert states == {"PAUSED" if name == "paused" else "RUNNING"}, status
            # A connector that is paused at once never gets its tasks.
            assert status["tasks"] or name == "paused", status
        offsets = self.call("GET", "/connectors/source/offsets")["offsets"]
        end = {"position": self.input.stat().st_size}
        assert [each["offset"] for each in offsets] == [end], offsets
        self.client.assert_no_lag("connect-sink", "lines")

    def check(self):
        """Checks the connectors and the copy. Returns how many lines were copied twice."""
        eventually("idle Connect worker", self.assert_idle)
        copy = self.output.read_text().splitlines()
        assert_same("copied lines", dict.fromkeys(copy, True),
                    dict.fromkeys(self.input.read_text().splitlines(), True))
        repeated = len(copy) - self.lines - self.copied
        self.copied += repeated
        return repeated


class Karapace(RestServer):
    """A schema registry that stores its schemas in the topic `_schemas`."""

    name = "karapace"
    topics = ["_schemas"]

    def __init__(self, rig):
        super().__init__(rig)
        # The id and the schema of each version, by subject.
        self.subjects = {}

    def start(self, client):
        settings = {"bootstrap_uri": client.bootstrap, "host": "127.0.0.1", "port": self.port,
                    "karapace_registry": "true", "log_level": "WARNING"}
        self.process = self.rig.spawn(
            self.rig.arguments.karapace, "-m", "karapace", log="karapace.log",
            env={f"KARAPACE_{key.upper()}": str(settings[key]) for key in settings})

    def register(self, subject):
        """Adds a version with one more field."""
        versions = self.subjects.setdefault(subject, [])
        schema = {"type": "record", "name": subject, "fields": [
            {"name": f"field{i}", "type": "int", "default": 0} for i in range(len(versions) + 1)]}
        ids = [number for each in self.subjects.values() for number, _ in each]
        reply = self.call("POST", f"/subjects/{subject}/versions", {"schema": json.dumps(schema)})
        assert reply["id"] not in ids, f"the schema id {reply['id']} was assigned twice"
        versions.append((reply["id"], schema))

    def set_up(self):
        self.register("unchanged")
        self.change()

    def change(self):
        """Adds a version, changes a setting, creates a subject and deletes the one before it."""
        self.changes += 1
        self.register("orders")
        self.compatibility = ["FULL", "FORWARD", "BACKWARD"][self.changes % 3]
        self.call("PUT", "/config/orders", {"compatibility": self.compatibility})
        self.register(f"temporary{self.changes}")
        if self.subjects.pop(previous := f"temporary{self.changes - 1}", None):
            self.call("DELETE", f"/subjects/{previous}")
            self.call("DELETE", f"/subjects/{previous}?permanent=true")

    def versions(self, subject):
        path = f"/subjects/{subject}/versions"
        replies = [self.call("GET", f"{path}/{number}") for number in self.call("GET", path)]
        return [(each["id"], json.loads(each["schema"])) for each in replies]

    def assert_ready(self):
        """Until it has read its topic, Karapace answers with the schemas that it has so far."""
        assert self.call("GET", "/_health")["status"]["schema_registry_ready"], "it is starting"

    def check(self):
        eventually("ready Karapace", self.assert_ready)
        subjects = {each: self.versions(each) for each in self.call("GET", "/subjects")}
        assert_same("schemas", subjects, self.subjects)
        assert self.call("GET", "/config/orders") == {"compatibilityLevel": self.compatibility}


def kill_leaders(rig, seconds):
    """Kills the leader of each group in turn, including that of the cluster metadata."""
    start = time.monotonic()
    kills = 0
    while time.monotonic() < start + seconds:
        rig.wait_until_healthy()
        node = rig.leader_of_group((kills + 1) % len(rig.status()["groups"]))
        rig.kill(node)
        kills += 1
        # Every ten seconds, a leader is down for three.
        time.sleep(3)
        node.start()
        time.sleep(max(0, start + 10 * kills - time.monotonic()))
    rig.wait_until_healthy()
    return kills


def assert_compacted(client, topic):
    """Judges by what a consumer receives: offsets are missing, and no key occurs twice."""
    partitions = [records for records in client.read(topic) if records]
    written = sum(records[-1].offset + 1 for records in partitions)
    kept = sum(map(len, partitions))
    keys = len({each.key for records in partitions for each in records})
    assert kept == keys < written, f"{kept} of {written} records remain, for {keys} keys"
    return f"{kept} of {written} records remain"


def replace_from_backup(rig):
    """Takes a backup, destroys the cluster, and starts a new one at the same addresses."""
    backups = rig.directory / "backups"
    backups.mkdir()
    rig.logctl("backups", "create", backups)
    rig.logctl("backups", "verify", backups)
    for node in rig.nodes:
        rig.kill(node)
        node.data.rename(node.directory / "lost")
    first = rig.nodes[0]
    output_of(rig.run(first.program, "restore", backups, "--data", first.data, "--token-file",
                      first.directory / "lost/token", "--old-cluster-is-gone"))
    for node in rig.nodes:
        node.start()
    rig.wait_until_healthy()


class Programs:
    """All three programs, or two without --karapace."""

    def __init__(self, rig, client):
        self.client = client
        self.counter = Counter(rig, client)
        self.connect = Connect(rig)
        self.registry = rig.arguments.karapace and Karapace(rig)
        if not self.registry:
            print("SKIPPED the schema registry, which needs --karapace")
        self.servers = list(filter(None, [self.connect, self.registry]))
        self.compacted_topics = ["counts", "counter-totals-changelog",
                                 *(topic for each in self.servers for topic in each.topics)]

    def start(self):
        for each in [self.counter, *self.servers]:
            each.start(self.client)

    def stop(self):
        for each in [self.counter, *self.servers]:
            each.stop()

    def send(self):
        self.counter.send(20)
        self.connect.send(20)

    def change(self):
        for each in self.servers:
            each.change()

    def check(self, phase):
        """Returns the number of records that Streams or Connect has repeated."""
        counted, copied = self.counter.check(), self.connect.check()
        print(f"ok {phase}:\n  Streams: {self.counter.sent} events, {counted} counted twice, "
              f"{len(self.counter.checked)} counts\n  Connect: {self.connect.lines} lines, "
              f"{copied} copied twice, {self.connect.changes} rounds of changes")
        if self.registry:
            self.registry.check()
            print(f"  Karapace: {sum(map(len, self.registry.subjects.values()))} schemas")
        return counted + copied


def programs(rig):
    rig.start_nodes(3)
    client = Client(rig, rig.bootstrap)
    running = Programs(rig, client)
    running.start()
    for server in running.servers:
        server.set_up()
    running.send()
    running.check("after the start")
    for topic in running.compacted_topics:
        assert client.config(topic)["cleanup.policy"] == "compact", topic
        client.alter(topic, EAGER_COMPACTION)

    with repeating(running.send, 0.2), repeating(running.change, 3):
        kills = kill_leaders(rig, rig.arguments.seconds)
        with rig.case("compaction during the kills"):
            changelog = client.read("counter-totals-changelog")
            assert all(len(each) <= each[-1].offset for each in changelog), "no offset is missing"
    running.check(f"after {kills} kills")
    running.stop()
    deadline = time.monotonic() + COMPACTION_SECONDS
    for topic in running.compacted_topics:
        with rig.case(f"compaction of {topic}"):
            print(f"ok {topic}:", eventually("compaction", lambda: assert_compacted(client, topic),
                                             round(max(deadline - time.monotonic(), 0))))

    topics = [*running.compacted_topics, "counter-windows-changelog"]
    before = {topic: (client.config(topic), client.table(topic)) for topic in topics}
    replace_from_backup(rig)
    for topic, (config, table) in before.items():
        assert_same(f"restored settings of {topic}", client.config(topic), config)
        assert_same(f"restored {topic}", client.table(topic), table)
    for topic in running.compacted_topics:
        with rig.case(f"compaction of the restored {topic}"):
            assert_compacted(client, topic)
    # The programs stopped cleanly and no more faults occur, so they must repeat nothing.
    running.start()
    assert running.check("after the restore") == 0, "records were repeated"
    running.send()
    running.change()
    assert running.check("with new records and changes") == 0, "records were repeated"
    running.stop()
    rig.logctl("verify", "--cluster")
