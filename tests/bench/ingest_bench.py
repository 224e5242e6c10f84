"""Measures the CPU time that each input needs per GB of log lines, and the thread that limits it.

    python3 -Bm tests.bench.ingest_bench build/release/bin --inputs loki,loki-small --mb 150

Three nodes receive JSON lines of about 350 bytes, evenly and over TLS, and compress all of them.
They have the threads and groups of machines with 16 cores, unless a flag says otherwise. The
results are CPU times, so a small machine changes them little. But they include the heartbeats and
timers during the run, which a busy machine prolongs.

A thread that needs S seconds per GB limits the rate to 1000/S MB/s on any number of cores. The
second table has S for the busiest thread of each kind. For the threads that only handle what their
own node receives, such as http-0, the GB are those of that node. For all others they are those of
the cluster. The ceiling is therefore a rate that the cluster reaches even if all senders use the
same node. Below about 100 MB, the work of an idle node distorts the figures.

The input "pushes" instead measures the memory that a stream keeps after 8,320 pushes to one node.
The Kafka inputs need kcat.
"""

import collections
import concurrent.futures
import contextlib
import ctypes
import gzip
import http.client
import os
import pathlib
import random
import re
import socket
import ssl
import struct
import subprocess
import time

from tests.bench.append_rig import (Rig, memory_mib, parser_for, print_run, print_table, resolved,
                                    set_up_process)
from tests.harness import bearer, wait_until
from tests.harness.certificates import unverified_tls
from tests.harness.protobuf import field, varint
from tests.harness.push import PROTOBUF

# The defaults of three nodes with 16 cores and 64 GiB. The front-end threads follow from the
# reactors.
SIXTEEN_CORES = {"LOGD_REACTOR_THREADS": "15", "LOGD_COMPRESSION_THREADS": "8", "LOGD_GROUPS": "16",
                 "LOGD_LIMITS_MEMORY": "16GiB"}
FRONT_END_THREADS = "http", "lignum-client", "syslog"
# These cannot limit the rate: each request gets a worker of its own, and the others wake by the
# clock.
UNLIMITING_THREADS = "http-worker", "cpu-limiter", "stall-watch"
# Each host runs ten services. The labels select the shard, so this many hosts reach all shards.
HOSTS = 40
MESSAGES = ["request completed", "cache miss for item:{}, loading from database",
            "calling upstream service",
            "request received", "query finished with {} rows", "upstream timeout after {} ms"]
PATHS = [f"/api/v1/{a}{b}" for a in ["cart", "orders", "users", "items"]
         for b in ["", "/list", "/add", "/status"]]
AGENTS = ["Mozilla/5.0 (X11; Linux x86_64) Firefox/128.0", "curl/8.5.0", "okhttp/4.12.0",
          "Mozilla/5.0 (iPhone) Safari/604.1"]
JSON_LINES = {"Content-Type": "application/x-ndjson"}
TLS = unverified_tls()


def json_lines(count):
    """Returns lines of a web service, with five lines per trace."""
    lines, second = [], time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime())
    for i in range(count):
        r = random.getrandbits(62)
        if i % 5 == 0:
            trace = (f'"trace_id":"{random.getrandbits(128):032x}","user_id":{r % 999983},'
                     f'"path":"{PATHS[r & 15]}",'
                     f'"client_ip":"10.{r >> 4 & 3}.{r >> 6 & 63}.{r >> 12 & 255}",'
                     f'"user_agent":"{AGENTS[r >> 20 & 3]}"')
        lines.append(
            f'{{"time":"{second}.{i % 1000:03}Z","level":"{"info" if r % 23 else "error"}",'
            f'"msg":"{MESSAGES[r % 6].format(r % 4999)}","thread":"worker-{r >> 22 & 15}",{trace},'
            f'"span_id":"{r:016x}","method":"GET","status":{200 if r % 23 else 503},'
            f'"duration_ms":{r >> 26 & 127},"bytes":{r >> 33 & 65535}}}'.encode())
    return lines


def labels_of(app, host):
    return {"app": f"app{app}", "namespace": f"team{app % 9}", "pod": f"app{app}-7d9f6c-{host}",
            "node": f"node{host}"}


def snappy(data):
    size = ctypes.c_size_t(32 + len(data) * 7 // 6)
    out = ctypes.create_string_buffer(size.value)
    assert ctypes.CDLL("libsnappy.so.1").snappy_compress(data, ctypes.c_size_t(len(data)), out,
                                                         ctypes.byref(size)) == 0
    return out.raw[:size.value]


# These turn parts, which are pairs of labels and lines, into the path, body and headers of a
# request.

def loki_request(parts):
    now, streams = time.time_ns(), []
    seconds = b"\x08" + varint(now // 10**9) + b"\x10"
    for labels, lines in parts:
        selector = "{" + ",".join(f'{name}="{value}"' for name, value in labels.items()) + "}"
        entries = (field(2, field(1, seconds + varint((now + i * 997) % 10**9)) + field(2, line))
                   for i, line in enumerate(lines))
        streams.append(field(1, field(1, selector.encode()) + b"".join(entries)))
    return "/loki/api/v1/push", snappy(b"".join(streams)), PROTOBUF


def otlp_request(parts):
    keys = {"app": b"service.name", "namespace": b"k8s.namespace.name", "pod": b"k8s.pod.name",
            "node": b"k8s.node.name"}
    now, resources = time.time_ns(), []
    for labels, lines in parts:
        resource = b"".join(field(1, field(1, keys[name]) + field(2, field(1, value.encode())))
                            for name, value in labels.items())
        records = (field(2, b"\x09" + struct.pack("<Q", now + i * 997) + b"\x10\x09"
                         + field(5, field(1, line)))
                   for i, line in enumerate(lines))
        resources.append(field(1, field(1, resource) + field(2, b"".join(records))))
    body = gzip.compress(b"".join(resources), 1)
    return "/v1/logs", body, PROTOBUF | {"Content-Encoding": "gzip"}


def bulk_request(parts):
    body = b"".join(b'{"create":{"_index":"%b"}}\n%b\n' % (labels["app"].encode(), line)
                    for labels, lines in parts for line in lines)
    return "/es/_bulk", body, JSON_LINES


def native_request(parts):
    body = b"".join(line + b"\n" for _, lines in parts for line in lines)
    return f"/v1/streams/{parts[0][0]['app']}/records", body, JSON_LINES


HTTP_INPUTS = {"loki": loki_request, "loki-small": loki_request, "otlp": otlp_request,
               "elasticsearch": bulk_request, "http": native_request}
INPUTS = [*HTTP_INPUTS, "syslog", "kafka", "kafka-zstd", "logctl"]


class IngestRig(Rig):
    def start_with_user(self, nodes, env=None):
        """The user is added first, because only then do the nodes encrypt their own connections."""
        self.start_node(env=env)
        self.add_admin()
        self.start(nodes - 1, env=env)

    def restart(self, *flags):
        for node in self.nodes:
            node.process.terminate()
        for node in self.nodes:
            node.process.wait()
        for node in self.nodes:
            node.flags = [*node.flags, *flags]
            node.start()
        self.wait_ready()

    def connect(self, node):
        return contextlib.closing(http.client.HTTPSConnection(node.host, node.http_port,
                                                              context=TLS, timeout=180))

    def request(self, connection, path, body=None, headers=None):
        """Retries as a log agent does, because a busy machine can make even the login too slow."""
        for _ in range(20):
            try:
                connection.request("POST" if body else "GET", path, body,
                                   bearer(self.admin.key) | (headers or {}))
                reply = connection.getresponse()
                status, text = reply.status, reply.read().decode()
            except (ConnectionError, ssl.SSLError) as error:
                status, text = 503, str(error)
                connection.close()
            if status not in (429, 503, 504):
                break
            time.sleep(0.5)
        assert status < 300, f"{path}: {status} {text[:300]}"
        return text

    def metric(self, name):
        total = 0
        for node in self.nodes:
            with self.connect(node) as connection:
                text = self.request(connection, "/metrics")
            total += sum(map(float, re.findall(rf"^lignum_{name}\b\S* (\S+)$", text, re.M)))
        return total

    def push_to_all(self, streams, pushes=1):
        """Sends Loki pushes that have one line for each stream."""
        with self.connect(self.nodes[0]) as connection:
            for _ in range(pushes):
                host = random.randrange(HOSTS)
                self.request(connection, *loki_request([(labels_of(app, host), [b"a line"])
                                                        for app in range(streams)]))

    def wait_until_compressed(self):
        """Polls seldom, because the requests add to the CPU time that is measured."""
        while self.metric("raft_group_waiting_segments"):
            time.sleep(3)

    def thread_seconds(self):
        """Returns each thread's CPU time, by its node, its name, and its rank within that name."""
        seconds = collections.Counter()
        for number, node in enumerate(self.nodes):
            ranks = collections.Counter()
            for task in sorted(pathlib.Path(f"/proc/{node.process.pid}/task").iterdir(),
                               key=lambda at: int(at.name)):
                with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                    name = (task / "comm").read_text().strip()
                    ranks[name] += 1
                    nanos = int((task / "schedstat").read_text().split()[0])
                    seconds[number, name, ranks[name]] = nanos / 1e9
        return seconds


@contextlib.contextmanager
def open_sender(rig, kind, number, streams):
    """Yields a function that sends parts on a connection of its own."""
    node = rig.nodes[number % len(rig.nodes)]
    if kind in HTTP_INPUTS:
        with rig.connect(node) as connection:
            yield lambda parts: rig.request(connection, *HTTP_INPUTS[kind](parts))
    elif kind == "syslog":
        port = int(re.search(r"tls://\S+:(\d+)", node.log())[1])
        # The sender's address selects the thread that appends its messages.
        source = f"127.1.{number // 250}.{number % 250 + 1}", 0
        opened = socket.create_connection(("127.0.0.1", port), 180, source)
        with TLS.wrap_socket(opened) as connection:
            def send(parts):
                now = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
                for labels, lines in parts:
                    head = f"<14>1 {now} {labels['node']} {labels['app']} 42 - - ".encode()
                    connection.sendall(b"".join(head + line + b"\n" for line in lines))
            yield send
            connection.unwrap()
    else:
        stream = f"app{number % streams}"
        settings = ["security.protocol=SASL_SSL", "sasl.mechanism=PLAIN", "sasl.username=ada",
                    f"sasl.password={rig.admin.key}", "enable.ssl.certificate.verification=false",
                    "enable.idempotence=true", "linger.ms=100",
                    f"compression.type={kind.partition('-')[2] or 'none'}"]
        command = (rig.command("append", stream) if kind == "logctl" else
                   ["kcat", "-P", "-b", node.endpoint, "-t", stream,
                    *(f"-X{setting}" for setting in settings)])
        with rig.spawn(*command, stdin=subprocess.PIPE, text=False) as process:
            yield lambda parts: process.stdin.writelines(line + b"\n" for _, lines in parts
                                                         for line in lines)
        assert process.returncode == 0, f"{command[0]}: exit {process.returncode}"


def run_sender(rig, kind, number, options):
    """Returns the bytes and the number of the lines that it has sent."""
    size = count = 0
    with open_sender(rig, kind, number, options.streams) as send:
        while size < options.mb * 1e6 / options.connections:
            host = random.randrange(HOSTS)
            parts = [(labels_of(app, host), json_lines(5 if kind == "loki-small" else 100))
                     for app in random.sample(range(options.streams), min(10, options.streams))]
            size += sum(len(line) for _, lines in parts for line in lines)
            count += sum(len(lines) for _, lines in parts)
            send(parts)
    return size, count


def measure_input(programs, kind, options):
    """Returns a row for each of the two tables."""
    with IngestRig(programs, options.directory, ["--syslog-tls", "127.0.0.1:0", *options.flag],
                   tls=True) as rig:
        rig.start_with_user(3, SIXTEEN_CORES | os.environ)
        rig.push_to_all(options.streams)
        before = rig.thread_seconds()
        with concurrent.futures.ThreadPoolExecutor(options.connections) as pool:
            sent = list(pool.map(lambda number: run_sender(rig, kind, number, options),
                                 range(options.connections)))
        gb, lines = sum(size for size, _ in sent) / 1e9, sum(count for _, count in sent)
        if kind == "syslog":
            wait_until(lambda: rig.metric("syslog_stored_messages_total") >= lines,
                       "the messages are stored", 90)
        rig.wait_until_compressed()
        seconds = rig.thread_seconds() - before
        # The last segment of each group has yet to be sealed and compressed.
        rig.restart("--seal-after", "1s")
        time.sleep(8)
        rig.wait_until_compressed()
        seconds.update({thread: used for thread, used in rig.thread_seconds().items()
                        if thread[1].startswith("idle")})
        stored = int(rig.logctl("count", "*").replace(",", "")) - options.streams
        assert stored >= lines, f"{stored} of {lines} lines are stored"
    totals, busiest = collections.Counter(), collections.Counter()
    for (node, name, _), used in seconds.items():
        own = sum(size for size, _ in sent[node::3]) / 1e9
        received = own if name.startswith(FRONT_END_THREADS) else gb
        pool = re.sub(r"-\d+$", "", name)
        totals[pool] += used / gb
        busiest[pool] = max(busiest[pool], used / received)
    limit, cost = next(each for each in busiest.most_common() if each[0] not in UNLIMITING_THREADS)
    title = {"programs": programs, "input": kind}
    return (title | {"MB": gb * 1000, "all": totals.total()}
            | {k: v for k, v in totals.most_common() if v >= 1},
            title | {"ceiling, MB/s": 1000 / cost, "limited by": limit} |
            {k: v for k, v in busiest.most_common() if v >= 0.5})


def measure_pushes(programs, options):
    # With more memory, the caches of the newest records would be most of the result.
    flags = ["--compress-segments=false", "--search-index=false", "--limits-memory=512MiB",
             "--groups=8", *options.flag]
    with IngestRig(programs, options.directory, flags, tls=True) as rig:
        rig.start_with_user(1, SIXTEEN_CORES | os.environ)

        def heap_mib_after(pushes):
            with concurrent.futures.ThreadPoolExecutor(32) as pool:
                list(pool.map(rig.push_to_all, [options.streams] * 32, [pushes // 32] * 32))
            # What remains after a restart is state, and not memory that malloc retains.
            rig.restart()
            # The node finishes the work that follows a start.
            time.sleep(3)
            return memory_mib(rig.nodes[0].process, "RssAnon")
        before, after = heap_mib_after(32), heap_mib_after(8320)
    return {"programs": programs, "heap before, MiB": before, "after, MiB": after,
            "per stream, MiB": (after - before) / options.streams}


def main():
    parser = parser_for(__doc__)
    parser.add_argument("builds", nargs="+", type=resolved, metavar="programs",
                        help="the directory of logd and logctl")
    parser.add_argument("--inputs", default=",".join(INPUTS),
                        help="any of these, and pushes [%(default)s]")
    parser.add_argument("--mb", type=float, default=150, help="of lines for each input [150]")
    parser.add_argument("--streams", type=int, default=25, help="[25]")
    parser.add_argument("--connections", type=int, default=24,
                        help="to all nodes together; at least 3 [24]")
    parser.add_argument("--directory", default="/var/tmp",
                        help="for the data directories [/var/tmp]")
    parser.add_argument("--flag", action="append", default=[],
                        help="for logd, as in --flag=--groups=1")
    options = parser.parse_args()
    if unknown := set(options.inputs.split(",")) - {*INPUTS, "pushes"}:
        parser.error(f"unknown inputs: {', '.join(unknown)}")
    set_up_process()
    totals, threads, memory = [], [], []
    for kind in options.inputs.split(","):
        for programs in options.builds:
            if kind == "pushes":
                memory.append(measure_pushes(programs, options))
                continue
            for table, row in zip((totals, threads), measure_input(programs, kind, options)):
                table.append(row)
                print_run("run", row)
    for title, rows in [("CPU seconds per GB, of all nodes together", totals),
                        ("CPU seconds per GB, of the busiest single thread", threads),
                        ("Memory after pushes", memory)]:
        if rows:
            print(f"\n{title}:")
            print_table(rows)


if __name__ == "__main__":
    main()
