"""Starts and stops nodes and client drivers."""

import contextlib
import json
import os
import pathlib
import subprocess
import threading
import time

HERE = pathlib.Path(__file__).resolve().parent
CLIENTS = ["java-4.4.0", "java-2.8.2", "franz-go", "sarama", "kafka-go", "confluent-kafka",
           "kafka-python", "aiokafka", "kafkajs", "kcat"]
# The three implementations that most programs use.
MAIN_CLIENTS = ["java-4.4.0", "confluent-kafka", "franz-go"]
# The default of a node.
SHARDS = 4


def wait_for(what, condition, seconds=60):
    deadline = time.monotonic() + seconds
    while not (result := condition()):
        assert time.monotonic() < deadline, f"no {what} after {seconds} s"
        time.sleep(0.05)
    return result


def value_of(key):
    """Some clients do not compress what would not become smaller."""
    return key + "-" + "x" * 200


class Rig(contextlib.ExitStack):
    """The processes and files of one scenario. Leaving the `with` block kills the processes."""

    def __init__(self, arguments, name):
        super().__init__()
        self.arguments = arguments
        self.directory = arguments.work / name
        self.directory.mkdir(parents=True)
        self.failures = 0
        self.started = 0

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

    def start(self, log, command, **settings):
        with open(self.directory / f"{log}.log", "a") as errors:
            process = subprocess.Popen(command, stderr=errors, text=True, **settings)
        self.callback(process.wait)
        self.callback(process.kill)
        return process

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


class Cluster:
    def __init__(self, rig, size, groups=3, flags=lambda port: ()):
        self.rig = rig
        self.flags = flags
        self.groups = groups
        self.ports = [rig.arguments.port + i for i in range(size)]
        self.bootstrap = ",".join(f"127.0.0.1:{port}" for port in self.ports)
        self.token = rig.directory / f"data-{self.ports[0]}/token"
        self.nodes = {}
        for port in self.ports:
            self.start(port)
            wait_for("node", lambda: self.status()["nodes"][-1]["address"].endswith(str(port)))
        self.wait_until_healthy()

    def start(self, port):
        first = self.ports[0]
        joining = ["--join", f"127.0.0.1:{first}", "--token-file", self.token]
        ready = self.rig.directory / f"port-{port}"
        ready.unlink(missing_ok=True)
        self.nodes[port] = self.rig.start(f"logd-{port}", [
            self.rig.arguments.bin / "logd", "--listen", f"127.0.0.1:{port}", "--port-file", ready,
            "--data", self.rig.directory / f"data-{port}", *self.flags(port),
            *(["--groups", str(self.groups)] if port == first else joining)])
        wait_for("ready node", ready.exists)

    def kill(self, port):
        assert self.nodes[port].poll() is None, f"the node at {port} ended by itself"
        self.nodes[port].kill()
        self.nodes[port].wait()

    def logctl(self, *words, check=True):
        done = subprocess.run([self.rig.arguments.bin / "logctl", "--endpoints", self.bootstrap,
                               "--token-file", self.token, *words], capture_output=True, text=True)
        assert done.returncode == 0 or not check, done.stderr
        return done.stdout

    def json(self, *words):
        return [json.loads(line) for line in self.logctl(*words, "-o", "json").splitlines()]

    def status(self):
        return json.loads(self.logctl("cluster", "status", "-o", "json", check=False))

    def wait_until_healthy(self):
        replicas = min(len(self.ports), 3)
        wait_for("healthy cluster", lambda: all(
            group["leader"] and group["reachable_voters"] >= replicas and group["voter_count"] >= replicas
            for group in self.status()["groups"]))

    def leader_port(self, topic, shard):
        group = self.json("streams", "describe", topic)[0]["shards"][shard]["group"]
        node = wait_for("leader", lambda: self.status()["groups"][group]["leader"])
        return self.ports[node - 1]

    def driver(self, client, operation, **options):
        return Driver(self.rig, client, operation, {"bootstrap": self.bootstrap} | options)


class Driver:
    """One running driver. `lines` has the time and the words of each line that it printed."""

    def __init__(self, rig, client, operation, options):
        rig.started += 1
        self.name = f"{rig.started}-{client}-{operation}"
        self.lines = []
        self.sent = {}
        self.process = rig.start(
            self.name,
            [*rig.driver_command(client), client, operation, *(f"{k}={v}" for k, v in options.items())],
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
