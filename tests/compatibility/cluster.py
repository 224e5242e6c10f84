"""Clusters of real nodes for the scripts in this directory, which mix the programs of several builds."""

import atexit
import contextlib
import functools
import json
import os
import pathlib
import platform
import shlex
import shutil
import ssl
import subprocess
import sys
import tempfile
import time
import urllib.request

HERE = pathlib.Path(__file__).resolve().parent
sys.path.append(str(HERE.parent / "server/http"))

from node import Node  # noqa: E402

GOLDEN = HERE / "golden"
# The agent stores the absolute path of each file. This one is valid in any working directory.
FOLLOWED_FILE = "/proc/self/cwd/followed.log"
# Debian's and the kernel's names of each architecture, by the e_machine of an ELF header.
ARCHITECTURES = {62: ("amd64", "x86_64"), 183: ("arm64", "aarch64")}


def architecture_of(programs):
    with (programs / "logd").open("rb") as program:
        return ARCHITECTURES[int.from_bytes(program.read(20)[18:], "little")]


def runnable(programs):
    """Returns `programs`, or for another architecture a directory of scripts that run them under qemu."""
    _, cpu = architecture_of(programs)
    if cpu == platform.machine():
        return programs
    scripts = pathlib.Path(tempfile.mkdtemp())
    atexit.register(shutil.rmtree, scripts)
    for name in "logd", "logctl":
        (scripts / name).touch(0o755)
        (scripts / name).write_text(f'#!/bin/sh\nexec qemu-{cpu}-static {shlex.quote(str(programs / name))} "$@"\n')
    return scripts


def wait_until(condition, what):
    deadline = time.monotonic() + 90
    while not condition():
        assert time.monotonic() < deadline, f"timed out waiting until {what}"
        time.sleep(0.1)


def json_lines(text):
    return [json.loads(line) for line in text.splitlines()]


def run(*command, stdin="", **options):
    return subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=600,
                          check=False, **options)


def output_of(done):
    assert done.returncode == 0, f"{done.args}: exit {done.returncode}: {done.stdout}{done.stderr}"
    return done.stdout


def contents_of(directory):
    """Returns the modification time and the bytes of everything in a directory, by path."""
    return {path: (path.stat().st_mtime_ns, path.is_file() and hash(path.read_bytes()))
            for path in [directory, *directory.rglob("*")]}


class Member(Node):
    """A node on a loopback address of this process, so that its ports stay free while it is down."""

    http_host = f"127.77.{os.getpid() >> 8 & 255}.{os.getpid() % 254 + 1}"

    def start(self, port, listen=f"{http_host}:0"):
        super().start(port, listen)
        self.address = f"https://{self.http_host}:{self.port()}"
        self.data = self.directory / "data"

    def kill(self):
        self.process.kill()
        self.process.wait()


class Cluster(contextlib.ExitStack):
    """Nodes in the subdirectories node1, node2 ... of `directory`, and clients that run in it."""

    def __init__(self, programs, directory, flags=()):
        super().__init__()
        self.programs, self.directory, self.flags = programs, directory, flags
        self.nodes = []
        self.token = directory / "node1/data/token"
        self.opener = None

    def start_node(self, programs=None):
        """Starts the next node on new ports. Its data directory may exist already."""
        directory = self.directory / f"node{len(self.nodes) + 1}"
        directory.mkdir(exist_ok=True)
        node = Member(programs or self.programs, directory, [*self.flags, *self.join_flags()])
        self.callback(node.kill)
        self.nodes.append(node)
        return node

    def join_flags(self):
        return ["--join", self.nodes[0].endpoint, "--token-file", self.token] if self.nodes else []

    def start(self, count):
        for _ in range(count):
            self.start_node()
        self.wait_ready()

    def wait_ready(self):
        def is_ready(node):
            return run(self.programs / "logctl", "ready", node.address).returncode == 0

        def is_replicated():
            done = self.run("cluster", "status", "-o", "json")
            status = json.loads(done.stdout or "{}")
            # The receivers of these tests do not exist.
            errors = {each["code"] for each in status.get("problems", []) if each["severity"] == "error"}
            return (done.returncode == 0 or errors == {"receiver_failing"}) and status["failure_tolerance"] > 0

        try:
            for node in self.nodes:
                wait_until(lambda: is_ready(node), f"{node.directory.name} is ready")
            wait_until(lambda: len(self.nodes) < 3 or is_replicated(), "the cluster can lose a node")
        except AssertionError as error:
            error.add_note(self.run("cluster", "status").stdout)
            for node in self.nodes:
                error.add_note(f"{node.directory.name}:\n{(node.directory / 'log').read_text()[-3000:]}")
            raise

    def command(self, *words, login=None, programs=None, node=None):
        """Returns a logctl command that has the cluster's token, or the flags in `login`."""
        endpoints = node.endpoint if node else ",".join(each.endpoint for each in self.nodes)
        return [(programs or self.programs) / "logctl", *(login or ["--token-file", self.token]),
                "--endpoints", endpoints, "--timeout", "60s", *words]

    def environment(self):
        return os.environ | {"LOGCTL_CONFIG": str(self.directory / "contexts.toml")}

    def run(self, *words, stdin="", **options):
        return run(*self.command(*words, **options), stdin=stdin, cwd=self.directory,
                   env=self.environment())

    def logctl(self, *words, **options):
        """Returns the output of a command that must succeed."""
        return output_of(self.run(*words, **options))

    def json(self, *words, **options):
        return json_lines(self.logctl(*words, "-o", "json", **options))

    def lasting_json(self, *words, **options):
        """Like json(), but without the users of single sign-on, who expire."""
        return [line for line in self.json(*words, **options) if words[0] != "users" or not line.get("provider")]

    def jwt_login(self, path):
        return ["--jwt-file", path, f"--cluster-key={self.json('sso', 'ls')[0]['cluster_key']}"]

    def offloaded_records(self, stream):
        return sum(shard.get("tier", {}).get("offloaded_records", 0)
                   for shard in self.json("streams", "describe", stream)[0]["shards"])

    def spawn(self, *words, login=None, **options):
        process = subprocess.Popen(self.command(*words, login=login), cwd=self.directory, text=True,
                                   **options)
        self.callback(process.wait)
        self.callback(process.kill)
        return process

    @functools.cached_property
    def tls(self):
        """A context that trusts the certificates of the nodes."""
        return ssl.create_default_context(cadata=self.logctl("cluster", "certificate"))

    def key(self):
        """Returns the key in the file `login`."""
        return (self.directory / "login").read_text().partition("@")[0].rpartition(":")[2]

    def https(self, path, body=None, node=None):
        """Sends a request with the key in the file `login`, and verifies the node's certificate."""
        if not self.opener:
            self.opener = urllib.request.build_opener(urllib.request.ProxyHandler({}),
                                                      urllib.request.HTTPSHandler(context=self.tls))
        request = urllib.request.Request((node or self.nodes[0]).address + path, body,
                                         {"Authorization": f"Bearer {self.key()}"})
        with self.opener.open(request, timeout=60) as reply:
            return reply.read().decode()
