"""Measures the cost of reads, tails and stream creation in a three-node cluster with many streams.

    python3 -Bm tests.bench.streams_bench build/release/bin --streams 10000

Every stream has four shards and one record; every hundredth record is an error. The table has the
wall time of each operation, and its CPU time in the three nodes together and in logctl. CPU times
come from /proc, so they remain meaningful on a busy machine. Results are verified.
docs/design/0029-many-streams.md explains the design.
"""

import argparse
import concurrent.futures
import contextlib
import json
import os
import resource
import select
import statistics
import subprocess
import time

from tests.bench.append_rig import DEFAULT_MEMORY
from tests.harness import Cluster
from tests.harness.network import open_url
from tests.harness.process import cpu_seconds


def expect(what, got, wanted):
    assert got == wanted, f"{what}: got {str(got)[:500]}, expected {str(wanted)[:500]}"


def start(cluster, count):
    """Returns the first node, to which all requests go."""
    cluster.use_token, cluster.timeout = False, None
    return cluster.start(count, env=DEFAULT_MEMORY)[0]


@contextlib.contextmanager
def events(node, path):
    """Yields a function that returns the next server-sent event as (id, records)."""
    with open_url(node.url + path, headers={"Accept": "text/event-stream"}, timeout=120) as reply:
        expect(path[:200], reply.status, 200)

        def next_event():
            lines = list(iter(lambda: reply.readline().decode().rstrip("\n"), ""))
            return (next(line[4:] for line in lines if line.startswith("id: ")),
                    [json.loads(line[6:]) for line in lines if line.startswith("data: ")])
        yield next_event


def create(node, stream, settings=None):
    node.call(f"/v1/streams/{stream}", settings, method="PUT", timeout=120).ok()


def append(node, stream, message, level="info"):
    node.call(f"/v1/streams/{stream}/records?level={level}", message, timeout=120).ok()


def fill(node, numbers):
    """Creates the streams service-N with one record each."""
    def write(number):
        append(node, f"service-{number}", f"record {number}", "info" if number % 100 else "error")
    with concurrent.futures.ThreadPoolExecutor(32) as pool:
        list(pool.map(lambda number: create(node, f"service-{number}"), numbers))
        list(pool.map(write, numbers))


def follow(node, *words):
    return node.spawn_logctl("tail", "-f", "-o", "cat", *words, stdout=subprocess.PIPE,
                             stderr=subprocess.DEVNULL, text=False, bufsize=0)


def cluster_cpu(node):
    return sum(cpu_seconds(each.process) for each in node.cluster.nodes)


def next_line(tail):
    assert select.select([tail.stdout], [], [], 60)[0], "the tail has printed no line in 60 s"
    return tail.stdout.readline().decode().rstrip("\n")


def children_cpu():
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def row(name, wall, nodes, client):
    print(f"| {name:<44} | {wall * 1000:>7.0f} | {nodes * 1000:>9.1f} | {client * 1000:>10.1f} |",
          flush=True)


def measure(node, name, operation):
    """Prints the medians of three runs."""
    runs = []
    for _ in range(3):
        before = (time.monotonic(), cluster_cpu(node), children_cpu())
        operation()
        after = (time.monotonic(), cluster_cpu(node), children_cpu())
        runs.append([end - start for start, end in zip(before, after)])
    row(name, *map(statistics.median, zip(*runs)))


def measure_repeated(node, name, step, tail=None, count=15, pause=0.2):
    """Prints the median cost of a step, less what the processes use in the same time without it."""
    def usage():
        return (time.monotonic(), cluster_cpu(node), cpu_seconds(tail) if tail else 0)

    def since(before):
        return [end - start for start, end in zip(before, usage())]
    steps, idle_seconds = [], []
    # The work that the previous step has left must not count.
    time.sleep(2)
    for number in range(count):
        before = usage()
        time.sleep(pause)
        idle = since(before)
        rates = [each / idle[0] for each in idle]
        idle_seconds.append(rates)
        before = usage()
        step(number)
        wall = time.monotonic() - before[0]
        time.sleep(pause)
        busy = since(before)
        steps.append([wall, *(busy[i] - rates[i] * busy[0] for i in (1, 2))])
    row(name, *map(statistics.median, zip(*steps)))
    row("  one idle second" + (" with this tail" if tail else ""),
        *map(statistics.median, zip(*idle_seconds)))


def measure_creation(node, existing):
    measure_repeated(node, f"create a stream beside {existing:,}", lambda number:
                     create(node, f"new-{existing}-{number}"))


def first_screen(node, streams):
    """The requests that the page makes when it opens."""
    with events(node, "/v1/streams/*/records") as next_event, \
            concurrent.futures.ThreadPoolExecutor() as pool:
        next_event()
        rows, _, _ = pool.map(lambda path: node.call(path, timeout=120).ok().text, [
            "/v1/streams/*/records?reverse=true&limit=200",
            "/v1/streams/*/counts?step=1m&since=1h", "/v1/streams?counters=true"])
    expect("rows of the page", len(rows.splitlines()), min(200, streams))


def measure_reads(node, streams):
    def lines(*words):
        return len(node.logctl(*words).splitlines())
    measure(node, "count '*'", lambda: expect("count", int(node.logctl("count", "*")), streams))
    measure(node, "read '*' -p error",
            lambda: expect("errors", lines("read", "*", "-p", "error"), streams // 100))
    measure(node, "tail '*'", lambda: expect("last", lines("tail", "*", "-n", "10"), 10))
    measure(node, "the page's first screen", lambda: first_screen(node, streams))
    measure(node, "Loki's labels", lambda: expect(
        "labels", "stream" in node.get("/loki/api/v1/labels")["data"], True))
    measure(node, "streams ls", lambda: expect(
        "streams", node.logctl("streams", "ls").count("service-"), streams))


def measure_tail(node):
    tail = follow(node, "-n", "1", "*")
    next_line(tail)

    def line(number):
        append(node, "service-1", f"line {number}")
        expect("tail", next_line(tail), f"line {number}")
    measure_repeated(node, "append a line and see it in tail -f '*'", line, tail)

    def line_of_new_stream(number):
        create(node, f"late-{number}")
        append(node, f"late-{number}", "first")
        expect("tail", next_line(tail), "first")
    measure_repeated(node, "the same in a new stream", line_of_new_stream, tail, 3, 1)
    tail.kill()
    measure_repeated(node, "append a line without a tail",
                     lambda number: append(node, "service-1", "unseen"))


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("programs", help="the directory with logd and logctl")
    parser.add_argument("--streams", type=int, default=10_000, help="from 100 to 49,900")
    arguments = parser.parse_args()
    with Cluster(arguments.programs) as cluster:
        node = start(cluster, 3)
        print(f"{arguments.streams:,} streams, three nodes, {os.cpu_count()} cores; times in ms\n")
        print(f"| {'operation':<44} |    wall | CPU nodes | CPU logctl |")
        print(f"|{'-' * 46}|--------:|----------:|-----------:|")
        fill(node, range(1, 11))
        measure_creation(node, 10)
        fill(node, range(11, arguments.streams + 1))
        measure_creation(node, arguments.streams)
        measure_reads(node, arguments.streams)
        measure_tail(node)


if __name__ == "__main__":
    main()
