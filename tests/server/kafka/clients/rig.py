"""Starts and stops nodes and client drivers."""

import contextlib
import os
import pathlib
import subprocess
import threading
import time

from tests.harness import Cluster, wait_until

HERE = pathlib.Path(__file__).resolve().parent
CLIENTS = ["java-4.4.0", "java-2.8.2", "franz-go", "sarama", "kafka-go", "confluent-kafka",
           "kafka-python", "aiokafka", "kafkajs", "kcat"]
# The three implementations that most programs use.
MAIN_CLIENTS = ["java-4.4.0", "confluent-kafka", "franz-go"]
# The default of a node.
SHARDS = 4


def value_of(key):
    """Some clients do not compress what would not become smaller."""
    return key + "-" + "x" * 200


class Rig(Cluster):
    """The nodes, drivers and files of one scenario. Its directory is kept."""

    timeout = None

    def __init__(self, arguments, name):
        (arguments.work / name).mkdir(parents=True)
        super().__init__(arguments.bin, directory=arguments.work / name)
        self.arguments = arguments
        self.failures = 0
        self.started = 0

    def start_nodes(self, count, *flags, groups=3):
        for number in range(count):
            self.start_node(*flags, *([] if number else ["--groups", groups]),
                            env={"LOGD_LIMITS_MEMORY": None})
        # The addresses that clients are given.
        self.bootstrap = self.endpoint
        self.wait_until_healthy()

    def kill(self, node):
        assert node.running, f"{node.name} ended by itself"
        node.kill()

    def wait_until_healthy(self):
        def is_healthy():
            status = self.status()
            return len(status.get("nodes", [])) == len(self.nodes) and all(
                group["leader"] and min(group["reachable_voters"], group["voter_count"]) >= replicas
                for group in status["groups"])

        replicas = min(len(self.nodes), 3)
        wait_until(is_healthy, "healthy cluster")

    def driver(self, client, operation, **options):
        return Driver(self, client, operation, {"bootstrap": self.bootstrap} | options)

    def chosen(self, clients):
        return [each for each in clients if each in (self.arguments.only or CLIENTS)]

    @contextlib.contextmanager
    def case(self, name):
        """A failed case does not stop the other ones."""
        try:
            yield
        except (AssertionError, OSError, subprocess.SubprocessError) as error:
            self.failures += 1
            print(f"FAILED {name}: {error!r}"[:1000])

    def java(self, version, *command):
        installed = self.arguments.clients
        return ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC",
                "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
                "-cp", f"{installed}/classes:{installed}/{version}/*", *command]

    def driver_command(self, client):
        installed = self.arguments.clients
        if client.startswith("java"):
            return self.java(client, "Driver")
        if client in ("franz-go", "sarama", "kafka-go"):
            return [installed / "go-driver"]
        if client == "kafkajs":
            return ["env", f"NODE_PATH={installed}/node/node_modules",
                    "KAFKAJS_NO_PARTITIONER_WARNING=1", "node", HERE / "node/driver.js"]
        return [installed / "venv/bin/python", HERE / "python/driver.py"]


class Driver:
    """One running driver. `lines` has the time and the words of each line that it printed."""

    def __init__(self, rig, client, operation, options):
        rig.started += 1
        self.name = f"{rig.started}-{client}-{operation}"
        self.lines = []
        self.sent = {}
        self.process = rig.spawn(
            *rig.driver_command(client), client, operation,
            *(f"{k}={v}" for k, v in options.items()), log=f"{self.name}.log",
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, process_group=0)
        rig.callback(self.kill)
        self.reader = threading.Thread(
            target=self.collect, args=[rig.directory / f"{self.name}.out"], daemon=True)
        self.reader.start()

    def collect(self, path):
        with open(path, "w", buffering=1) as copy:
            for line in filter(str.strip, self.process.stdout):
                self.lines.append((time.monotonic(), line.split()))
                if not line.startswith(("ack", "record")):
                    copy.write(f"{time.strftime('%T')} {line}")

    def send(self, key, codec="none", value=None):
        self.sent[key] = time.monotonic()
        self.process.stdin.write(f"{codec} {key} {value or value_of(key)}\n")
        self.process.stdin.flush()

    def said(self, kind):
        return [words[1:] for _, words in self.lines if words[0] == kind]

    def complaints(self):
        return [" ".join(words) for _, words in self.lines if words[0] in ("fail", "error")]

    def keys(self):
        return [key for _, _, key, _, _ in self.said("record")]

    def partitions(self):
        return set(map(int, (self.said("assigned") or [[]])[-1]))

    def finish(self, seconds=60):
        self.process.stdin.close()
        self.process.wait(seconds)
        self.reader.join()
        return self

    def kill(self):
        """Also kills its children."""
        if self.process.poll() is None:
            os.killpg(self.process.pid, 9)


def share_all(members):
    """True if each member has partitions, and each partition has one member."""
    owned = [member.partitions() for member in members]
    return all(owned) and sorted(p for each in owned for p in each) == list(range(SHARDS))
