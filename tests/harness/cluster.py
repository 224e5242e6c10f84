"""Real nodes, logctl, and the ownership of a test's processes and files.

    Cluster -+- directory/            temporary; the working directory of every process
             +- nodes[i]: Node        node1/data, node1/log, node2/data ...
             +- other processes       spawn()
             +- servers in threads    serve()

A Cluster is a contextlib.ExitStack. When it is closed, its processes are killed in reverse order
and its directory is deleted. No process outlives it, even if Python is killed.
"""

import contextlib
import itertools
import json
import os
import pathlib
import re
import secrets
import signal
import ssl
import subprocess
import sys
import tempfile
import threading
import typing

from tests.harness.network import call, free_port
from tests.harness.process import describe, environment, json_lines, output_of, run, wait_until

# Kills its process group when the other end of its input is closed, which the kernel does however
# Python ends. A group with a stopped member receives SIGHUP at that moment.
_WATCHDOG = ["sh", "-c", "trap '' HUP; read _; kill -KILL 0"]
# The default grows with the machine, and tests must meet the same limits everywhere. A flag
# overrides this.
_MEMORY = {"LOGD_LIMITS_MEMORY": os.environ.get("LOGD_LIMITS_MEMORY", "512MiB")}


def key_in(text):
    """Returns the first key in a connection string, or in the output of logctl."""
    return re.search(r"lgn_[\w-]{43}", text)[0]


class User(typing.NamedTuple):
    name: str
    key: str
    # Contains the connection string.
    file: pathlib.Path


def _unless_given(flags, defaults):
    """Returns the words of those `defaults` that have a value, and that `flags` does not set."""
    given = {str(flag).partition("=")[0] for flag in flags}
    given |= {"--endpoints"} if "-e" in given else set()
    return [word for name, value in defaults.items() if value and name not in given
            for word in (name, value)]


class _Client:
    """Runs logctl against `endpoint`: one node for a Node, and all of them for a Cluster."""

    def command(self, *words, login=None, programs=None, wrapper=None):
        """Returns a logctl command. --endpoints and --timeout in `words` replace the defaults.

        `login` is None for the cluster's token, a User, the path of a connection string, or a list
        of flags; with [], logctl has no credentials. `programs` selects another build, and
        `wrapper` is a prefix such as ["nsenter", ...].
        """
        if login is None:
            login = ["--token-file", self.token] if self.cluster.use_token else []
        elif not isinstance(login, list):
            login = ["--login-file", login.file if isinstance(login, User) else login]
        defaults = {"--endpoints": self.endpoint, "--timeout": self.cluster.timeout}
        return [*(self.cluster.wrapper if wrapper is None else wrapper),
                (programs or self.cluster.programs) / "logctl", *login,
                *_unless_given(words, defaults), *words]

    def run_logctl(self, *words, login=None, programs=None, wrapper=None, **options):
        """Returns the CompletedProcess, whatever its exit code. The options are those of run()."""
        command = self.command(*words, login=login, programs=programs, wrapper=wrapper)
        return self.cluster.run(*command, **options)

    def logctl(self, *words, **options):
        """Returns the output of a command that must succeed."""
        __tracebackhide__ = True
        return output_of(self.run_logctl(*words, **options))

    def logctl_json(self, *words, **options):
        """Returns the list of objects that a command prints with `-o json`. It must succeed."""
        __tracebackhide__ = True
        return json_lines(self.logctl(*words, "-o", "json", **options))

    def logctl_error(self, *words, code=None, **options):
        """Returns the standard error of a command that must fail, with `code` if that is given."""
        __tracebackhide__ = True
        done = self.run_logctl(*words, **options)
        assert done.returncode != 0 and code in (None, done.returncode), describe(done)
        return done.stderr

    def spawn_logctl(self, *words, login=None, programs=None, wrapper=None, **options):
        """Starts a command in the background. The options are those of Cluster.spawn()."""
        command = self.command(*words, login=login, programs=programs, wrapper=wrapper)
        return self.cluster.spawn(*command, **options)

    def status(self):
        """Returns `logctl cluster status`, even of an unhealthy cluster, or {} without a reply."""
        return json.loads(self.run_logctl("cluster", "status", "-o", "json").stdout or "{}")

    def add_user(self, name, *rights):
        """Returns the new User. From then on, the cluster refuses clients without credentials."""
        line = self.logctl("users", "add", name, *rights)
        return User(name, key_in(line), self.cluster.write_secret(f"{name}.login", line))

    def add_admin(self, name="ada"):
        """Adds an administrator, as whom Node.records() and Node.metric() then log in."""
        self.cluster.admin = self.add_user(name, "--admin")
        return self.cluster.admin

    def ca_file(self):
        """Returns the path of the certificate with which clients verify the nodes."""
        path = self.cluster.directory / "ca.pem"
        path.write_text(self.logctl("cluster", "certificate"))
        return path

    def tls(self):
        """Returns an SSLContext that trusts the nodes."""
        return ssl.create_default_context(cadata=self.logctl("cluster", "certificate"))


class Node(_Client):
    """One logd, created by a Cluster. Its attributes can be changed between two starts.

    `flags` replace the defaults for --data, --listen and --http. `env` has changes to the
    environment, and `wrapper` is a prefix of the command.
    """

    def __init__(self, cluster, name, flags, *, host=None, port=None, http_port=None, programs=None,
                 program="logd", env=None, wrapper=None):
        self.cluster, self.name, self.flags, self.env = cluster, name, list(flags), env or {}
        self.program = (programs or cluster.programs) / program
        self.wrapper = cluster.wrapper if wrapper is None else wrapper
        self.host = host or "127.0.0.1"
        self.port, self.http_port = port or free_port(), http_port or free_port()
        self.directory = cluster.directory / name
        self.directory.mkdir(exist_ok=True)
        self.data, self.log_file = self.directory / "data", self.directory / "log"
        self.process = None
        self._log_start = 0

    @property
    def endpoint(self):
        """HOST:PORT of the native protocol and of Kafka's."""
        return f"{self.host}:{self.port}"

    @property
    def url(self):
        return f"http://{self.host}:{self.http_port}"

    @property
    def token(self):
        """The token that the node has stored, or else that of the cluster."""
        return self.data / "token" if (self.data / "token").exists() else self.cluster.token

    @property
    def running(self):
        return self.process is not None and self.process.poll() is None

    def spawn(self):
        """Starts the process, and does not wait for it."""
        assert not self.running, f"{self.name} is already running"
        self._log_start = self.log_file.stat().st_size if self.log_file.exists() else 0
        defaults = {"--data": self.data, "--listen": self.endpoint,
                    "--http": f"{self.host}:{self.http_port}"}
        self.process = self.cluster.spawn(
            *self.wrapper, self.program, *_unless_given(self.flags, defaults), *self.flags,
            log=self.log_file, env=_MEMORY | self.env)
        return self

    def try_start(self):
        """Starts the node. Returns True when it serves, or False if it exits instead."""
        self.spawn()
        wait_until(lambda: not self.running or "ready: listening" in self.log(),
                   f"{self.name} starts", self.cluster.start_seconds)
        # The flags may have chosen other ports.
        if ready := re.search(r"ready: listening on \S+:(\d+), HTTP (?:on \S+:(\d+))?", self.log()):
            self.port, self.http_port = int(ready[1]), int(ready[2] or self.http_port)
        return bool(ready)

    def start(self):
        """Starts the node, or restarts it on the same ports, and waits until it serves."""
        assert self.try_start(), f"{self.name} did not start:\n{self.log()}"
        return self

    def stop(self, seconds=60):
        """Shuts the node down with SIGTERM, even if it is frozen. Returns its exit code."""
        if self.process is None:
            return None
        self.process.terminate()
        self.process.send_signal(signal.SIGCONT)
        return self.process.wait(seconds)

    def kill(self):
        self.process.kill()
        self.process.wait()

    def log(self):
        """Returns what the node has printed since its last start."""
        return self.log_file.read_bytes()[self._log_start:].decode(errors="replace")

    def wait_for_log(self, text):
        wait_until(lambda: text in self.log(), f"{self.name} logs {text!r}")

    def call(self, path, body=None, headers=None, **options):
        """Returns the Reply to an HTTP request, which uses https if the option `tls` is given."""
        url = self.url.replace("http", "https") if options.get("tls") else self.url
        return call(url + path, body, headers, **options)

    def get(self, path, key=None, **query):
        """Returns the JSON of a GET request that must succeed."""
        __tracebackhide__ = True
        return self.call(path, key=key, query=query).ok().json()

    def _call_as_admin(self, path):
        return self.call(path, key=self.cluster.admin and self.cluster.admin.key)

    def records(self, streams):
        """Returns the records of the streams that match a pattern, or [] if there is no stream."""
        reply = self._call_as_admin(f"/v1/streams/{streams}/records")
        return [] if reply.status == 404 else reply.ok().json_lines()

    def metrics(self):
        """Returns the values of all series by name, such as 'up{a="b"}', without "lignum_"."""
        text = self._call_as_admin("/metrics").ok().text
        series = re.findall(r"^lignum_(.+) (\S+)$", text, re.M)
        return {name: float(value) for name, value in series}

    def metric(self, name):
        """Returns the value of a series, which must exist."""
        return self.metrics()[name]


class Cluster(_Client, contextlib.ExitStack):
    """The nodes, the other processes and the files of a test or a benchmark.

    `flags` go to every node. The directory is a temporary one below `parent`, unless `directory`
    names an existing one, which is kept. Leaving a `with` block with an exception prints the logs.
    """

    # The clusters that are not closed yet.
    active = []

    # The attributes below can be set for each cluster.
    # The --timeout of logctl, or None for its own default.
    timeout = "30s"
    # Whether logctl has the token by default. It then also encrypts its connections.
    use_token = True
    # A prefix of the commands of logd and logctl.
    wrapper = ()
    start_seconds = 60
    # The default of the argument `parent`. None stands for the system's temporary directory.
    parent = None

    def __init__(self, programs, flags=(), *, parent=None, directory=None):
        super().__init__()
        self.cluster, self.programs, self.flags = self, pathlib.Path(programs).resolve(), flags
        self.directory = pathlib.Path(directory or self.enter_context(
            tempfile.TemporaryDirectory(prefix="lignum-", dir=parent or self.parent))).resolve()
        self.nodes, self.admin, self._token, self._logs = [], None, None, {}
        self._numbers = itertools.count(1)
        self._watchdog = self.enter_context(
            subprocess.Popen(_WATCHDOG, stdin=subprocess.PIPE, process_group=0))
        Cluster.active.append(self)
        self.callback(Cluster.active.remove, self)

    def __exit__(self, kind, error, traceback):
        try:
            if isinstance(error, Exception):
                for title, tail in self.log_tails():
                    print(f"--- {title}\n{tail}", file=sys.stderr)
        finally:
            super().__exit__(kind, error, traceback)

    def _in_directory(self, options):
        """Keeps processes from reading the user's configuration, or writing into the sources."""
        env = {"LOGCTL_CONFIG": self.directory / "contexts.toml"} | (options.get("env") or {})
        return {"cwd": self.directory} | options | {"env": env}

    def run(self, *command, **options):
        """Like process.run(), but in the directory of the cluster."""
        return run(*command, **self._in_directory(options))

    def spawn(self, *command, log=None, **options):
        """Starts a process that is killed with the cluster, as are its children. Returns its Popen.

        Its output is appended to the file `log`, which is shown after a failure. `env` has changes
        to the environment. The other options are those of Popen; pipes carry text by default.
        """
        options = self._in_directory(options)
        options["env"] = environment(options["env"])
        defaults = {"stdin": subprocess.DEVNULL, "text": True}
        if not options.get("start_new_session"):
            defaults["process_group"] = self._watchdog.pid
        with contextlib.ExitStack() as files:
            if log:
                log = self.directory / log
                defaults["stdout"] = defaults["stderr"] = files.enter_context(log.open("ab"))
            process = subprocess.Popen(list(map(str, command)), **defaults | options)
        if log:
            self._logs[log] = process
        self.callback(process.wait)
        self.callback(process.kill)
        return process

    def serve(self, server):
        """Runs a socketserver, such as an HTTPServer, in a thread. Returns the server."""
        self.enter_context(server)
        threading.Thread(target=server.serve_forever, args=[0.02], daemon=True).start()
        self.callback(server.shutdown)
        return server

    def log_tails(self):
        """Returns a title and the last lines for each log."""
        return [(f"{os.path.relpath(log, self.directory)} (exit code: {process.poll()})",
                 "\n".join(log.read_text(errors="replace").splitlines()[-40:])[-8000:])
                for log, process in self._logs.items() if log.exists()]

    def write_secret(self, name, text):
        """Writes a file that only its owner can read, as logctl requires. Returns its path."""
        path = self.directory / name
        path.touch(0o600)
        path.write_text(text)
        return path

    @property
    def token(self):
        """The path of the token: that of new_token(), or else the one that the first node made."""
        return self._token or self.nodes[0].data / "token"

    def new_token(self):
        """Creates the token in advance, for nodes that start with --peers. Returns its path."""
        self._token = self.write_secret("token", secrets.token_hex(32))
        return self._token

    @property
    def endpoint(self):
        """The endpoints of all nodes, separated by commas, including those that are down."""
        return ",".join(node.endpoint for node in self.nodes)

    def add_node(self, *flags, name=None, join=True, **options):
        """Returns a new Node that is not started yet. The options are those of Node.

        It joins through the first node, or through the Node `join`. With join=False, it forms a
        cluster of its own, or does what `flags` say.
        """
        flags = [*self.flags, *flags]
        if join and self.nodes:
            known = self.nodes[0] if join is True else join
            flags += _unless_given(flags, {"--join": known.endpoint, "--token-file": self.token})
        default_name = f"node{next(self._numbers)}"
        self.nodes.append(Node(self, name or default_name, flags, **options))
        return self.nodes[-1]

    def start_node(self, *flags, **options):
        """Adds a node, and returns it when it serves."""
        return self.add_node(*flags, **options).start()

    def start(self, count, *flags, **options):
        """Starts `count` more nodes. Returns them when the cluster has its replicas."""
        nodes = [self.start_node(*flags, **options) for _ in range(count)]
        if len(self.nodes) >= 3:
            self.wait_until_replicated()
        return nodes

    def start_peers(self, count, *flags, **options):
        """Like start(), but the nodes form the cluster together, with --peers."""
        nodes = [self.add_node(*flags, join=False, **options) for _ in range(count)]
        peers = ["--peers", self.endpoint, "--token-file", self.new_token()]
        for node in nodes:
            node.flags += peers
            node.spawn()
        self.wait_until_replicated()
        return nodes

    def wait_until_replicated(self):
        wait_until(lambda: self.status().get("failure_tolerance", 0) > 0,
                   lambda: f"the cluster can lose a node\n{self.run_logctl('status').stdout}", 180)

    def leader_of(self, stream, shard=0):
        """Returns the Node that leads a shard, and waits if there is none."""
        group = self.logctl_json("streams", "describe", stream)[0]["shards"][shard]["group"]
        return self.leader_of_group(group)

    def leader_of_group(self, group):
        """Returns the Node that leads a group, and waits if there is none. 0 has the metadata."""
        def leader():
            status = self.status()
            number = status and status["groups"][group]["leader"]
            address = next((each["address"] for each in status.get("nodes", [])
                            if each["node"] == number), None)
            return next((node for node in self.nodes if node.endpoint == address), None)
        return wait_until(leader, f"group {group} has a leader")
