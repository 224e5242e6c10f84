"""Overwrites a fixed set of keys at a constant rate: in a plain stream, then in a compacted one.

Each run has a node of its own. A second client appends single records meanwhile, and measures their
latency. Fails if the live bytes of the compacted stream exceed --live-mib, if its 99th percentile
is more than --p99-factor times that of the plain stream, or if it ends with a wrong table.
"""

import argparse
import concurrent.futures
import contextlib
import itertools
import json
import pathlib
import random
import subprocess
import sys
import threading
import time

from tests.harness import Cluster
from tests.harness.kafka import batch_of, connect

STREAM, SHARDS = "prices", 4
RECORD_BYTES, BLOCK_RECORDS = 200, 250
MIB = 1 << 20


def parse_arguments():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=pathlib.Path, help="the directory of logd and logctl")
    parser.add_argument("--total-mib", type=float, default=2048,
                        help="of keys and values, in each run")
    parser.add_argument("--rate-mib", type=float, default=10, help="per second")
    parser.add_argument("--keys", type=int, default=100_000)
    parser.add_argument("--live-mib", type=float, default=120)
    parser.add_argument("--p99-factor", type=float, default=2)
    parser.add_argument("--config", action="append", default=[], help="a further topic setting")
    return parser.parse_args()


def make_blocks(keys):
    """Four updates of each key on average, in random order. The load repeats them."""
    def record():
        key = f"key-{random.randrange(keys):08}"
        return key, random.randbytes((RECORD_BYTES - len(key)) // 2).hex()

    return [[record() for _ in range(BLOCK_RECORDS)] for _ in range(4 * keys // BLOCK_RECORDS + 1)]


class Run:
    def __init__(self, arguments, cluster, *create_flags):
        cluster.use_token, cluster.timeout = False, None
        self.arguments, self.node, self.ended = arguments, cluster.start_node(), threading.Event()
        self.node.logctl("streams", "create", STREAM, "--shards", SHARDS, *create_flags)

    def write(self, blocks, count):
        lines = ["".join(json.dumps({"key": key, "msg": value}) + "\n"
                         for key, value in block).encode() for block in blocks]
        pause = BLOCK_RECORDS * RECORD_BYTES / (self.arguments.rate_mib * MIB)
        with self.node.spawn_logctl("append", STREAM, "--records", stdin=subprocess.PIPE,
                                    text=False, bufsize=0) as writer:
            with concurrent.futures.ThreadPoolExecutor() as pool:
                latencies, sizes = pool.submit(self.probe), pool.submit(self.watch)
                began = time.monotonic()
                try:
                    for number, block in zip(range(count), itertools.cycle(lines)):
                        time.sleep(max(0, began + number * pause - time.monotonic()))
                        writer.stdin.write(block)
                finally:
                    self.ended.set()
                self.rate = count * BLOCK_RECORDS * RECORD_BYTES / MIB / (time.monotonic() - began)
        if writer.returncode != 0:
            sys.exit("an append failed")
        self.latencies = sorted(latencies.result())
        self.live, self.disk = map(max, zip(*sizes.result()))

    def probe(self):
        kafka, batch, latencies = connect(self.node), batch_of(keys=[b"probe"]), []
        while not self.ended.wait(0.005):
            began = time.monotonic()
            assert kafka.produce(STREAM, batch, len(latencies) % SHARDS) == 0
            latencies.append(time.monotonic() - began)
        return latencies

    def watch(self):
        """Samples the size of the stream, and of all files of the logs."""
        sizes = [(0, 0)]
        while not self.ended.wait(0.2):
            disk = 0
            for path in (self.node.data / "groups").glob("*/*"):
                with contextlib.suppress(FileNotFoundError):
                    disk += path.stat().st_blocks * 512
            shards = self.node.get(f"/v1/streams/{STREAM}")["shards"]
            sizes.append((sum(shard["bytes"] for shard in shards), disk))
        return sizes

    def percentile_ms(self, percent):
        return 1000 * self.latencies[int((len(self.latencies) - 1) * percent / 100)]

    def describe(self):
        return (f"{self.rate:.1f} MiB/s, appends p50 {self.percentile_ms(50):.2f} ms, p99 "
                f"{self.percentile_ms(99):.2f} ms, max {self.percentile_ms(100):.0f} ms; at most "
                f"{self.live / MIB:.1f} MiB live and {self.disk / MIB:.0f} MiB on disk")

    def table(self):
        lines = self.node.logctl("read", STREAM, "--format", r"%k %s\n").splitlines()
        return {key: value for key, value in map(str.split, lines) if key != "probe"}


def main():
    arguments = parse_arguments()
    blocks = make_blocks(arguments.keys)
    count = int(arguments.total_mib * MIB / RECORD_BYTES / BLOCK_RECORDS)
    with Cluster(arguments.programs) as cluster:
        plain = Run(arguments, cluster)
        plain.write(blocks, count)
        print(f"plain:     {plain.describe()}", flush=True)
    settings = ["min.compaction.lag.ms=0", *arguments.config]
    with Cluster(arguments.programs) as cluster:
        compacted = Run(arguments, cluster, "--compact", *(f"--config={each}" for each in settings))
        compacted.write(blocks, count)
        print(f"compacted: {compacted.describe()}")
        print(*(line for line in compacted.node.call("/metrics").ok().text.splitlines()
                if line.startswith("lignum_compaction")), sep="\n")
        table = compacted.table()
    last = range(max(0, count - len(blocks)), count)
    expected = dict(record for number in last for record in blocks[number % len(blocks)])
    factor = compacted.percentile_ms(99) / plain.percentile_ms(99)
    print(f"{len(table)} keys; p99 is {factor:.2f} times that of the plain stream")
    failures = [text for failed, text in (
        (table != expected, "the table is wrong"),
        (compacted.rate < 0.9 * arguments.rate_mib, "the load did not reach its rate"),
        (compacted.live > arguments.live_mib * MIB,
         f"more than {arguments.live_mib} MiB were live"),
        (factor > arguments.p99_factor, "appends are too slow")) if failed]
    sys.exit("; ".join(failures) or None)


if __name__ == "__main__":
    main()
