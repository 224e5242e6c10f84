"""What the files in this directory share: they mix the programs and the data of several builds."""

import atexit
import functools
import itertools
import json
import pathlib
import platform
import shlex
import shutil
import tempfile

from tests.harness import ROOT, Cluster, User, key_in, private_host, wait_until

GOLDEN = ROOT / "tests/compatibility/golden"
# The agent stores the absolute path of each file. This one is valid in any working directory.
FOLLOWED_FILE = "/proc/self/cwd/followed.log"
FOLLOWED_POD = "/proc/self/cwd/pod/0.log"
# Debian's and the kernel's names of each architecture, by the e_machine of an ELF header.
ARCHITECTURES = {62: ("amd64", "x86_64"), 183: ("arm64", "aarch64")}
# Nodes that start from golden files call the recorded addresses, which must not be another test's.
HOST = private_host()
# In seconds. The programs may run under qemu.
PATIENCE = 90


def architecture_of(programs):
    with (programs / "logd").open("rb") as program:
        return ARCHITECTURES[int.from_bytes(program.read(20)[18:], "little")]


def runnable(programs):
    """Returns `programs`, or for another architecture a directory of scripts that use qemu."""
    _, cpu = architecture_of(programs)
    if cpu == platform.machine():
        return programs
    scripts = pathlib.Path(tempfile.mkdtemp())
    atexit.register(shutil.rmtree, scripts)
    for name in "logd", "logctl":
        (scripts / name).touch(0o755)
        (scripts / name).write_text(
            f'#!/bin/sh\nexec qemu-{cpu}-static {shlex.quote(str(programs / name))} "$@"\n')
    return scripts


def contents_of(directory):
    """Returns the modification time and the bytes of everything in a directory, by path."""
    return {path: (path.stat().st_mtime_ns, path.is_file() and hash(path.read_bytes()))
            for path in [directory, *directory.rglob("*")]}


def container_log(*entries):
    """Returns the text of a container's log file, for entries such as "stdout F text"."""
    return "".join(f"2026-01-01T00:00:00.0Z {entry}\n" for entry in entries)


def assert_same(actual, expected, what="records"):
    """Reports only the first differences, because a diff of long lists takes minutes."""
    differences = [pair for pair in itertools.zip_longest(actual, expected) if pair[0] != pair[1]]
    count = len(differences)
    assert count == 0, f"{what}: {count} differ, such as (actual, expected) {differences[:3]}"


class MixedCluster(Cluster):
    """A cluster whose directory has the layout of the golden files. `token` replaces node1's."""

    timeout = "60s"

    def __init__(self, programs, flags=(), *, token=None, **options):
        super().__init__(programs, flags, **options)
        self._token = token

    def run(self, *command, timeout=600, **options):
        return super().run(*command, timeout=timeout, **options)

    def start(self, count, *flags, **options):
        """Starts more nodes, whose data may exist already, and waits until all are ready."""
        nodes = [self.start_node(*flags, host=HOST, **options) for _ in range(count)]
        self.wait_until_ready()
        return nodes

    def wait_until_ready(self):
        def is_ready(node):
            url = node.url.replace("http", "https")
            return self.run(self.programs / "logctl", "ready", url).returncode == 0

        def is_replicated():
            done = self.run_logctl("cluster", "status", "-o", "json")
            status = json.loads(done.stdout or "{}")
            errors = {each["code"] for each in status.get("problems", [])
                      if each["severity"] == "error"}
            # The receivers of these tests do not exist.
            is_healthy = done.returncode == 0 or errors == {"receiver_failing"}
            return is_healthy and status["failure_tolerance"] > 0

        def with_status(what):
            return lambda: f"{what}\n{self.run_logctl('cluster', 'status').stdout}"

        for node in self.nodes:
            wait_until(lambda: is_ready(node), with_status(f"{node.name} is ready"), PATIENCE)
        if len(self.nodes) >= 3:
            wait_until(is_replicated, with_status("the cluster can lose a node"), PATIENCE)

    def lasting_json(self, *words, **options):
        """Like logctl_json(), but without the users of single sign-on, who expire."""
        return [line for line in self.logctl_json(*words, **options)
                if words[0] != "users" or not line.get("provider")]

    def jwt_login(self, path):
        key = self.logctl_json("sso", "ls")[0]["cluster_key"]
        return ["--jwt-file", path, f"--cluster-key={key}"]

    def shards_of(self, stream):
        return self.logctl_json("streams", "describe", stream)[0]["shards"]

    def offloaded_records(self, stream):
        return sum(shard.get("tier", {}).get("offloaded_records", 0)
                   for shard in self.shards_of(stream))

    def add_ada(self):
        self.write_secret("login", self.logctl("users", "add", "ada", "--admin"))

    @functools.cached_property
    def ada(self):
        """The administrator, whose connection string is in the file `login`."""
        return User("ada", key_in((self.directory / "login").read_text()), self.directory / "login")

    @functools.cached_property
    def trust(self):
        """The result of tls(), which remains available while nodes are down."""
        return self.tls()

    def https(self, path, body=None, node=None):
        """Returns the text of the reply to a request of `ada`, which must succeed."""
        return (node or self.nodes[0]).call(path, body, key=self.ada.key, tls=self.trust).ok().text
