"""Measures how well a node isolates a user from abusive clients. It is not part of ctest.

    python3 -Bm tests.bench.isolation_bench build/release/bin --seconds 300 --cgroup

Starts one node with users on loopback, and runs all attacks at once. Meanwhile the user `victim`
appends 200 kB and searches, ten times a second each. The exit code is 0 if that user saw no error,
its 99th percentiles stayed below 1 s, that of the probes below 100 ms, and the peak RSS below
limits.memory. The attackers run with a low priority, because they share the node's cores.
"""

import collections
import contextlib
import functools
import gzip
import http.client
import multiprocessing
import os
import pathlib
import random
import resource
import socket
import struct
import sys
import threading
import time
import urllib.parse

from tests.bench.append_rig import memory_mib, parser_for
from tests.harness import Cluster, bearer
from tests.harness.certificates import unverified_tls
from tests.harness.kafka_wire import crc32c, text as kafka_string
from tests.harness.protobuf import field

MIB = 1 << 20
GZIP = {"Content-Encoding": "gzip"}
TLS = unverified_tls()
USERS = {"admin": ["--admin"], "victim": ["--read", "app", "--write", "app"], "idle": [],
         "writer": ["--write", "junk", "--write", "wide"],
         "limited": ["--write", "junk", "--write-rate", "100KiB/s"],
         "reader": ["--read", "small", "--read", "big", "--read", "compressed", "--group",
                    "reader-*"]}


def kafka_call(connection, api, version, body):
    message = struct.pack(">hhih", api, version, 1, 0) + body
    connection.sendall(struct.pack(">i", len(message)) + message)
    return connection.recv(65536)


class Target:
    """The node's addresses and keys."""

    def __init__(self, node, keys):
        self.http_port, self.port, self.keys = node.http_port, node.port, keys

    def call(self, user, path, body=None, headers=None, timeout=40):
        """Returns the status, with the message of a server error; or the name of the exception."""
        login = bearer(self.keys[user]) if user else {}
        connection = http.client.HTTPConnection("127.0.0.1", self.http_port, timeout)
        with contextlib.closing(connection):
            try:
                connection.request("GET" if body is None else "POST", path, body,
                                   login | (headers or {}))
                reply = connection.getresponse()
                if reply.status >= 500:
                    return f"{reply.status} {reply.read(200).decode().strip()}"
                while reply.read(MIB):
                    pass
                return reply.status
            except (OSError, http.client.HTTPException) as error:
                return type(error).__name__

    def head(self, user, method, path, more=""):
        login = f"Authorization: Bearer {self.keys[user]}\r\n" if user else ""
        return f"{method} {path} HTTP/1.1\r\nHost: localhost\r\n{login}{more}\r\n".encode()

    @staticmethod
    def dial(port, tls=False, name="localhost"):
        """Opens a connection that buffers little of what it does not read."""
        connection = socket.socket()
        connection.settimeout(2)
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 8192)
        connection.connect(("127.0.0.1", port))
        return TLS.wrap_socket(connection, server_hostname=name) if tls else connection

    def kafka_login(self, user):
        connection = self.dial(self.port, tls=True)
        token = f"\0{user}\0{self.keys[user]}".encode()
        kafka_call(connection, 17, 1, kafka_string("PLAIN"))
        if kafka_call(connection, 36, 0, struct.pack(">i", len(token)) + token)[8:10] != b"\0\0":
            raise ConnectionRefusedError
        return connection


def hold(count, seconds, connect, data=b""):
    """Opens connections, sends `data` on each, and leaves them unread."""
    with contextlib.ExitStack() as held:
        for _ in range(count):
            with contextlib.suppress(OSError):
                held.enter_context(connect()).sendall(data)
        time.sleep(seconds)
    return "rounds"


def native_message(number, body):
    header = field(1, number) + body
    prefix = b"LGNM\1\0\0\0" + struct.pack("<II", len(header), 0)
    return prefix + struct.pack("<I", crc32c(prefix + header)) + header


@functools.cache
def repeated_request(body):
    return b"".join(native_message(number, body) for number in range(2, 2000))


def pipeline(target, user, body):
    """Sends one native request many times at once, and discards the replies for two seconds."""
    with target.dial(target.port, True, "lignum") as connection:
        login = field(1, user) + field(2, target.keys[user])
        connection.sendall(native_message(1, field(10, field(1, 1) + field(4, login))))
        connection.recv(65536)
        connection.sendall(repeated_request(body))
        end = time.monotonic() + 2
        while time.monotonic() < end and connection.recv(65536):
            pass
    return "rounds"


def commit_offsets(target):
    """Fills the table of consumer offsets with large commits of new groups."""
    with target.kafka_login("reader") as connection:
        kafka_call(connection, 10, 1, kafka_string("reader-0") + b"\0")
        shards = b"".join(struct.pack(">iq", shard, 0) + kafka_string("x" * 4096)
                          for shard in range(16))
        reply = kafka_call(connection, 8, 2, kafka_string(f"reader-{random.getrandbits(32)}") +
                           struct.pack(">ihqi", -1, 0, -1, 1) + kafka_string("small")
                           + struct.pack(">i", 16) + shards)
    return f"code {int.from_bytes(reply[-2:], 'big')}"


def attacks(target):
    """By name: the number of threads, and what each of them repeats."""
    bind, call, head = functools.partial, target.call, target.head
    web, secure_web = bind(target.dial, target.http_port), bind(target.dial, target.http_port, True)
    junk = "/v1/streams/junk/records"
    resource_field = field(1, field(1, "service.name") + field(2, field(1, "junk"))) + \
        field(1, field(1, "k") + field(2, field(1, "x" * 500_000)))
    otlp = gzip.compress(field(1, field(1, resource_field) + field(2, field(2, b"") * 1000)))
    logql = urllib.parse.quote('{stream="small"} | label_format a="xxxxxxxxxxxxxxxx"' +
                               ' | label_format a="{{.a}}{{.a}}{{.a}}{{.a}}"' * 8
                               + ' | line_format "{{.a}}"')
    pattern = urllib.parse.quote('~"[a-f].{999}[0-9].{999}[a-f].{999}[^0-9a-f]"')
    costly = urllib.parse.quote('~"[0-7].{20}[g-z]"')
    unfinished = (native_message(1, field(10, field(1, 1) + field(2, "bench"))) +
                  b"LGNM\1\0\0\0" + struct.pack("<III", 0, 15 * MIB, 0) + bytes(MIB))
    return {
        "append-bomb": (2, bind(call, "writer", junk + "?field=f=" + "x" * 60_000,
                                gzip.compress(b"a\n" * 70_000), GZIP)),
        "push-bomb": (16, bind(call, "writer", "/v1/logs", otlp,
                               GZIP | {"Content-Type": "application/x-protobuf"})),
        "query-bomb": (16, bind(call, "reader", "/loki/api/v1/query_range?query=" + logql)),
        "rate-gzip": (2, bind(call, "limited", junk, gzip.compress((b"x" * 999 + b"\n") * 10_000),
                              GZIP)),
        "slow-pattern": (8, bind(call, "reader", "/v1/streams/big/counts?query=" + pattern,
                                 timeout=3)),
        "slow-scan": (8, bind(call, "reader", "/v1/streams/big/counts?query=" + costly, timeout=3)),
        "slow-last": (4, bind(call, "reader", "/v1/streams/big/records?last=5&query=" + costly,
                              timeout=3)),
        "count-bomb": (4, bind(call, "reader", "/v1/streams/compressed/counts?by=a&query=a:0",
                               timeout=3)),
        "describe-flood": (4, bind(pipeline, target, "writer", field(19, field(1, "wide")))),
        "stat-flood": (8, bind(pipeline, target, "limited", field(22, b""))),
        "offsets": (4, bind(commit_offsets, target)),
        "anonymous-native": (1, bind(hold, 40, 4, bind(target.dial, target.port, True, "lignum"),
                                     unfinished)),
        "anonymous-page": (1, bind(hold, 300, 4, secure_web, head(None, "GET", "/") * 60)),
        "anonymous-silent": (1, bind(hold, 1200, 6, web)),
        "connections": (1, bind(hold, 1000, 20, bind(target.kafka_login, "idle"))),
        "followers-without-permission":
        (1, bind(hold, 128, 10, web, head("idle", "GET", "/v1/streams/*/records?follow"))),
        "followers":
        (1, bind(hold, 200, 10, web, head("reader", "GET", "/v1/streams/small/records?follow"))),
        "slow-senders": (1, bind(hold, 300, 10, web, head("writer", "POST", junk,
                                                          f"Content-Length: {MIB}\r\n") + b"x")),
        "slow-readers":
        (1, bind(hold, 150, 10, web, head("reader", "GET", "/v1/streams/big/records"))),
    }


def run_attacks(target, names, seconds):
    """Runs in a process of its own, so that it does not delay the measuring threads."""
    os.nice(10)
    outcomes = collections.defaultdict(collections.Counter)

    def repeat(name, attack):
        while True:
            try:
                outcome = attack()
            except OSError as error:
                outcome = type(error).__name__
            outcomes[name][outcome] += 1
            time.sleep(0.2)
    for name, (threads, attack) in attacks(target).items():
        for _ in range(threads if not names or name in names else 0):
            threading.Thread(target=repeat, args=(name, attack), daemon=True).start()
    time.sleep(seconds)
    for name, counts in sorted(outcomes.items()):
        print(f"attack {name}: {dict(counts)}", flush=True)


def measure(request, seconds, samples):
    """Starts a request every 100 ms, even if earlier ones run, and records status and duration."""
    def one():
        begun = time.monotonic()
        samples.append((request(), time.monotonic() - begun))
    begun, threads = time.monotonic(), []
    for step in range(seconds * 10):
        time.sleep(max(0, begun + step / 10 - time.monotonic()))
        threads.append(threading.Thread(target=one))
        threads[-1].start()
    for thread in threads:
        thread.join()


@contextlib.contextmanager
def memory_cgroup(limit):
    """Yields the process list of a new cgroup below this process's own, or None."""
    own = dict(line.split(":", 2)[1:]
               for line in pathlib.Path("/proc/self/cgroup").read_text().splitlines())
    parent, setting = ((f"memory{own['memory']}", "memory.limit_in_bytes") if "memory" in own
                       else (own.get("", "").lstrip("/"), "memory.max"))
    group = pathlib.Path("/sys/fs/cgroup", parent, f"lignum-bench-{os.getpid()}")
    with contextlib.ExitStack() as cleanup:
        try:
            group.mkdir()
            cleanup.callback(group.rmdir)
            (group / setting).write_text(str(limit))
            processes = group / "cgroup.procs"
        except OSError as error:
            print(f"cannot create a cgroup ({error}); watching the peak RSS instead")
            processes = None
        yield processes


def peak_rss(node):
    """In bytes; None if the node has ended."""
    with contextlib.suppress(OSError, TypeError):
        return memory_mib(node.process, "VmHWM") * MIB
    return None


def report(name, samples, target_seconds):
    durations = sorted(duration for _, duration in samples)
    errors = collections.Counter(status for status, _ in samples if status != 200)
    p50, p99 = (durations[int(len(durations) * share)] for share in (0.5, 0.99))
    print(f"{name}: {len(samples)} requests, errors {dict(errors) or 0}, "
          f"p50 {p50 * 1000:.0f} ms, p99 {p99 * 1000:.0f} ms, max {durations[-1] * 1000:.0f} ms")
    return not errors and p99 < target_seconds


def run(node, options):
    target = Target(node, {name: node.add_user(name, *flags).key for name, flags in USERS.items()})
    streams = {"app": 1, "big": 1, "small": 16, "junk": 1, "compressed": 1, "wide": 1024}
    for stream, shards in streams.items():
        node.logctl("streams", "create", stream, "--shards", shards, "--retention-bytes", "256MiB")
    node.logctl("append", "small", stdin="x\n" * 100)
    node.logctl("append", "big", stdin="\n".join(random.randbytes(250_000).hex() for _ in range(8)))
    node.logctl("append", "compressed", "--compress", "zstd",
                stdin=('{"a":[0' + ",0" * 400_000 + "]}\n") * 20)
    body = b"".join(b"needle %s\n" % random.randbytes(96).hex().encode() for _ in range(1000))
    requests = {"append": (lambda: target.call("victim", "/v1/streams/app/records", body), 1),
                "search":
                (lambda: target.call("victim", "/v1/streams/app/records?query=needle&last=10"), 1),
                "/livez": (lambda: target.call(None, "/livez"), 0.1),
                "/readyz": (lambda: target.call(None, "/readyz"), 0.1)}
    if unknown := set(options.attack or ()) - attacks(target).keys():
        sys.exit(f"unknown attack {unknown.pop()}; there are: {', '.join(attacks(target))}")
    attackers = multiprocessing.Process(target=run_attacks,
                                        args=(target, options.attack, options.seconds), daemon=True)
    attackers.start()
    samples = {name: [] for name in requests}
    threads = [threading.Thread(target=measure, args=(request, options.seconds, samples[name]))
               for name, (request, _) in requests.items()]
    for thread in threads:
        thread.start()
    peak = 0
    while any(thread.is_alive() for thread in threads):
        peak = peak_rss(node) or peak
        # Protects the machine from a node that does not keep its limit.
        if peak > (options.memory + 512) * MIB:
            node.process.kill()
        time.sleep(0.05)
    attackers.join()
    passed = [report(name, samples[name], limit) for name, (_, limit) in requests.items()]
    print(f"peak RSS: {peak / MIB:.0f} MiB of {options.memory} MiB")
    if not node.running:
        print(f"logd has ended with code {node.process.returncode}:\n{node.log()[-2000:]}")
        return False
    print(*(part for part in node.logctl("stat").split("\n\n") if part.startswith("POOL")))
    return all(passed) and peak < options.memory * MIB


def main():
    parser = parser_for(__doc__)
    parser.add_argument("programs", type=pathlib.Path, help="the directory of logd and logctl")
    parser.add_argument("--seconds", type=int, default=30)
    parser.add_argument("--memory", type=int, default=192, metavar="MIB",
                        help="limits.memory; the default is a node's choice in a cgroup of 256 MiB")
    parser.add_argument("--cgroup", action="store_true", help="run the node in a cgroup of 256 MiB")
    parser.add_argument("--attack", action="append", help="run only this attack; may be repeated")
    options = parser.parse_args()
    _, files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files, files))
    with contextlib.ExitStack() as cleanup:
        processes = cleanup.enter_context(memory_cgroup(256 * MIB)) if options.cgroup else None
        cluster = cleanup.enter_context(Cluster(options.programs))
        # The shell joins the cgroup before it becomes logd, so that all memory is charged there.
        wrapper = ["sh", "-c", 'echo $$ > "$0" && exec "$@"', processes] if processes else []
        node = cluster.start_node("--limits-memory", f"{options.memory}MiB", wrapper=wrapper)
        passed = run(node, options)
    print("passed" if passed else "FAILED")
    return 0 if passed else 1


if __name__ == "__main__":
    sys.exit(main())
