#!/usr/bin/env python3
"""Measures the cost of reads, tails and stream creation in a three-node cluster with many streams.

    tests/bench/streams_bench.py build/release/bin --streams 10000

Every stream has four shards and one record; every hundredth record is an error. The table has the
wall time of each operation, and its CPU time in the three nodes together and in logctl. CPU times
come from /proc, so they remain meaningful on a busy machine. Results are verified.
docs/design/history/measurements.md has results.
"""

import argparse
import concurrent.futures
import contextlib
import http.client
import json
import os
import pathlib
import re
import resource
import select
import statistics
import subprocess
import sys
import tempfile
import time


def wait_until(condition, what, seconds=60):
    deadline = time.monotonic() + seconds
    while not (result := condition()):
        if time.monotonic() > deadline:
            sys.exit(f"timed out after {seconds} s waiting for {what}")
        time.sleep(0.05)
    return result


def expect(what, got, wanted):
    if got != wanted:
        sys.exit(f"{what}: got {str(got)[:500]}, expected {str(wanted)[:500]}")


def cpu_seconds(process):
    """The CPU time of all threads of a running process."""
    tasks = pathlib.Path(f"/proc/{process.pid}/task")
    return sum(int((task / "schedstat").read_text().split()[0]) for task in tasks.iterdir()) / 1e9


class Cluster(contextlib.ExitStack):
    """Nodes with new data directories on free ports. They are killed when the context ends."""

    def __init__(self, programs):
        super().__init__()
        self.programs = pathlib.Path(programs)
        self.directory = pathlib.Path(self.enter_context(tempfile.TemporaryDirectory()))
        self.nodes = []

    def spawn(self, command, **options):
        process = subprocess.Popen(command, **options)
        self.callback(process.wait)
        self.callback(process.kill)
        return process

    def start(self, count):
        for number in range(count):
            log = self.directory / f"log{number}"
            join = ["--join", self.endpoint] if number else []
            with log.open("wb") as output:
                self.nodes.append(self.spawn(
                    [self.programs / "logd", "--data", self.directory / f"data{number}", "--listen",
                     "127.0.0.1:0", "--http", "127.0.0.1:0", *join], stderr=output))
            web = wait_until(lambda: re.search(r"HTTP on [\d.]+:(\d+)", log.read_text()), "a node")
            if number == 0:
                self.port = int(web[1])
                self.endpoint = re.search(r"listening on ([\d.:]+)", log.read_text())[1]
        if count >= 3:
            wait_until(lambda: "can lose 1" in self.logctl("cluster", "status", check=False),
                       "three replicas", 180)

    def command(self, *words):
        return [self.programs / "logctl", "--endpoints", self.endpoint, *words]

    def logctl(self, *words, check=True):
        done = subprocess.run(self.command(*words), capture_output=True, text=True, timeout=120)
        if check and done.returncode != 0:
            sys.exit(f"logctl {' '.join(words)}: exit code {done.returncode}: {done.stderr}")
        return done.stdout

    def connect(self):
        return contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=120))

    def request(self, method, path, body=None):
        with self.connect() as connection:
            connection.request(method, path, body)
            reply = connection.getresponse()
            text = reply.read().decode()
        if reply.status >= 300:
            sys.exit(f"{method} {path[:200]}: status {reply.status}: {text}")
        return text

    @contextlib.contextmanager
    def events(self, path):
        """Yields a function that returns the next server-sent event as (id, records)."""
        with self.connect() as connection:
            connection.request("GET", path, headers={"Accept": "text/event-stream"})
            reply = connection.getresponse()
            expect(path[:200], reply.status, 200)

            def next_event():
                lines = list(iter(lambda: reply.readline().decode().rstrip("\n"), ""))
                return (next(line[4:] for line in lines if line.startswith("id: ")),
                        [json.loads(line[6:]) for line in lines if line.startswith("data: ")])
            yield next_event

    def append(self, stream, message, level="info"):
        self.request("POST", f"/v1/streams/{stream}/records?level={level}", message)

    def fill(self, numbers):
        """Creates the streams service-N with one record each."""
        def create(number):
            self.request("PUT", f"/v1/streams/service-{number}")

        def write(number):
            self.append(f"service-{number}", f"record {number}",
                        "info" if number % 100 else "error")
        with concurrent.futures.ThreadPoolExecutor(32) as pool:
            list(pool.map(create, numbers))
            list(pool.map(write, numbers))

    def follow(self, *words):
        return self.spawn(self.command("tail", "-f", "-o", "cat", *words), stdout=subprocess.PIPE,
                          stderr=subprocess.DEVNULL, bufsize=0)

    def cpu(self):
        return sum(map(cpu_seconds, self.nodes))


def next_line(tail):
    if not select.select([tail.stdout], [], [], 60)[0]:
        sys.exit("timed out after 60 s waiting for a line of the tail")
    return tail.stdout.readline().decode().rstrip("\n")


def children_cpu():
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def row(name, wall, nodes, client):
    print(f"| {name:<44} | {wall * 1000:>7.0f} | {nodes * 1000:>9.1f} | {client * 1000:>10.1f} |",
          flush=True)


def measure(cluster, name, operation):
    """Prints the medians of three runs."""
    runs = []
    for _ in range(3):
        before = (time.monotonic(), cluster.cpu(), children_cpu())
        operation()
        after = (time.monotonic(), cluster.cpu(), children_cpu())
        runs.append([end - start for start, end in zip(before, after)])
    row(name, *map(statistics.median, zip(*runs)))


def measure_repeated(cluster, name, step, tail=None, count=15, pause=0.2):
    """Prints the median cost of a step, less what the processes use in the same time without it."""
    def usage():
        return (time.monotonic(), cluster.cpu(), cpu_seconds(tail) if tail else 0)

    def since(before):
        return [end - start for start, end in zip(before, usage())]
    steps, idle_seconds = [], []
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


def measure_creation(cluster, existing):
    measure_repeated(cluster, f"create a stream beside {existing:,}", lambda number:
                     cluster.request("PUT", f"/v1/streams/new-{existing}-{number}"))


def first_screen(cluster, streams):
    """The requests that the page makes when it opens."""
    with cluster.events("/v1/streams/*/records") as next_event, \
            concurrent.futures.ThreadPoolExecutor() as pool:
        next_event()
        rows, _, _ = pool.map(lambda path: cluster.request("GET", path), [
            "/v1/streams/*/records?reverse=true&limit=200",
            "/v1/streams/*/counts?step=1m&since=1h", "/v1/streams?counters=true"])
    expect("rows of the page", len(rows.splitlines()), min(200, streams))


def measure_reads(cluster, streams):
    def lines(*words):
        return len(cluster.logctl(*words).splitlines())
    measure(cluster, "count '*'", lambda: expect("count", int(cluster.logctl("count", "*")), streams))
    measure(cluster, "read '*' -p error",
            lambda: expect("errors", lines("read", "*", "-p", "error"), streams // 100))
    measure(cluster, "tail '*'", lambda: expect("last", lines("tail", "*", "-n", "10"), 10))
    measure(cluster, "the page's first screen", lambda: first_screen(cluster, streams))
    measure(cluster, "Loki's labels", lambda: expect(
        "labels", "stream" in json.loads(cluster.request("GET", "/loki/api/v1/labels"))["data"], True))
    measure(cluster, "streams ls", lambda: expect(
        "streams", cluster.logctl("streams", "ls").count("service-"), streams))


def measure_tail(cluster):
    tail = cluster.follow("-n", "1", "*")
    next_line(tail)

    def line(number):
        cluster.append("service-1", f"line {number}")
        expect("tail", next_line(tail), f"line {number}")
    measure_repeated(cluster, "append a line and see it in tail -f '*'", line, tail)

    def line_of_new_stream(number):
        cluster.request("PUT", f"/v1/streams/late-{number}")
        cluster.append(f"late-{number}", "first")
        expect("tail", next_line(tail), "first")
    measure_repeated(cluster, "the same in a new stream", line_of_new_stream, tail, 3, 1)
    tail.kill()
    measure_repeated(cluster, "append a line without a tail",
                     lambda number: cluster.append("service-1", "unseen"))


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("programs", help="the directory with logd and logctl")
    parser.add_argument("--streams", type=int, default=10_000, help="from 100 to 49,900")
    arguments = parser.parse_args()
    with Cluster(arguments.programs) as cluster:
        cluster.start(3)
        print(f"{arguments.streams:,} streams, three nodes, {os.cpu_count()} cores; times in ms\n")
        print(f"| {'operation':<44} |    wall | CPU nodes | CPU logctl |")
        print(f"|{'-' * 46}|--------:|----------:|-----------:|")
        cluster.fill(range(1, 11))
        measure_creation(cluster, 10)
        cluster.fill(range(11, arguments.streams + 1))
        measure_creation(cluster, arguments.streams)
        measure_reads(cluster, arguments.streams)
        measure_tail(cluster)


if __name__ == "__main__":
    main()
