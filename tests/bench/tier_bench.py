"""Measures a tier of three nodes in SeaweedFS, behind a proxy that adds 30 ms to each request.

reads   offloads JSON logs, and prints the time, requests and bytes of that and of cold reads. It
        then compares appends and a live tail with and without 200 readers that wait for a hanging
        store.
threads offloads the same logs, and prints the CPU time of each thread of the backup. The busiest
        one gives the rate that a machine with a core for each would reach. Add --groups 8
        --shards 32 --memory 8GiB.
space   writes more random bytes than the disks hold, replaces a node, and fills the disks during an
        outage. It fails if a disk fills earlier, if appends do not resume, or if a record is lost.

The disks are those of disk_limit_bench.py. See tests/harness/s3.py for installing SeaweedFS.
"""

import argparse
import base64
import contextlib
import json
import os
import pathlib
import random
import shutil
import subprocess
import sys
import threading
import time

from tests.bench.append_rig import memory_mib, parser_for
from tests.bench.disk_limit_bench import (LINE_BYTES, NO_LINE_ENDS, DiskCluster, digest_of,
                                          run_in_namespace)
from tests.bench.search_data import DAY, rfc3339, service_log
from tests.harness import SKIPPED, missing, wait_until
from tests.harness.s3 import SEAWEED, start_proxied_store

JSON_LINE_BYTES = 500


def parse_arguments():
    parser = parser_for(__doc__)
    parser.add_argument("programs", type=pathlib.Path, help="the directory of logd and logctl")
    parser.add_argument("scenario", choices=["reads", "threads", "space"])
    parser.add_argument("--total-mb", type=int, default=2000)
    parser.add_argument("--disk-mib", type=int,
                        help="default: 820 for space; enough for all records for reads")
    parser.add_argument("--groups", type=int, default=2)
    parser.add_argument("--shards", type=int, default=4)
    parser.add_argument("--rate-mb", type=float, default=8, help="of random bytes, per second")
    parser.add_argument("--memory", default="2GiB", help="limits.memory of each node")
    parser.add_argument("--readers", type=int, default=200)
    parser.add_argument("--in-namespace", action="store_true", help=argparse.SUPPRESS)
    arguments = parser.parse_args()
    if arguments.disk_mib is None:
        arguments.disk_mib = 820 if arguments.scenario == "space" else 2 * arguments.total_mb + 500
    return arguments


class TieredCluster(DiskCluster):
    def start_on_disks(self, arguments, *flags):
        self.proxy = start_proxied_store(self)
        super().start_on_disks(arguments, "--limits-memory", arguments.memory, "--backup-rate",
                               "unlimited", "--backup-url", "s3://backups/tier", *flags)

    def stop(self):
        for node in self.nodes:
            node.process.terminate()
        for node in self.nodes:
            node.process.wait()

    def restart(self):
        """Empties the caches."""
        self.stop()
        for node in self.nodes:
            node.spawn()
        self.wait_until_replicated()
        # The nodes hand leaderships over after a start, which would delay the first read.
        time.sleep(2)

    def append(self, stream, lines, *flags):
        """Returns False if it fails or meets a full disk, where logctl would wait forever."""
        writer = self.spawn_logctl("append", stream, *flags, text=False, stdin=subprocess.PIPE,
                                   stderr=subprocess.PIPE)

        def watch():
            for message in writer.stderr:
                if b" appended to " not in message:
                    print(message.decode(), end="", flush=True)
                if b"disk is full" in message:
                    writer.kill()

        threading.Thread(target=watch, daemon=True).start()
        with contextlib.suppress(BrokenPipeError), writer.stdin:
            writer.stdin.writelines(lines)
        return writer.wait() == 0

    @contextlib.contextmanager
    def measured(self, title, size):
        """Prints the block's requests for data objects, also scaled from `size` bytes to 1 TB."""
        self.proxy.requests.clear()
        began = time.monotonic()
        yield
        print(f"{title}: {time.monotonic() - began:.2f} s", flush=True)
        for method in "PUT", "GET", "HEAD":
            made = [each for each in self.proxy.requests
                    if each.method == method and "/data/" in each.path.partition("?")[0]]
            if made:
                moved = sum(each.bytes for each in made)
                print(f"  {len(made)} {method} of {len({each.path for each in made})} objects, "
                      f"{moved / 1e6:.1f} MB; per TB {len(made) * 1e12 / size:,.0f} requests "
                      f"and {moved * 1e3 / size:.1f} GB")


def live_rate(cluster, stream, records):
    """Returns the records per second that pass from a writer to a live tail."""
    cluster.logctl("streams", "create", stream, "--local-retention", "1d")
    tail = cluster.spawn_logctl("tail", "-f", stream, "--from", "start", "-o", "raw",
                                stdout=subprocess.PIPE)
    began = time.monotonic()
    with subprocess.Popen(["head", f"-{records}"], stdin=tail.stdout, stdout=subprocess.DEVNULL):
        if not cluster.append(stream, [b"a recent record\n" * records], "--multiline", "off"):
            tail.kill()
            sys.exit("an append failed")
    tail.kill()
    return records / (time.monotonic() - began)


def measure_isolation(cluster, arguments):
    cluster.restart()
    records = 1000 * arguments.total_mb
    alone = max(live_rate(cluster, f"alone{turn}", records) for turn in range(3))
    shards = cluster.shards("app")
    with cluster.proxy.failing("hang"):
        for number in range(arguments.readers):
            shard = shards[number % len(shards)]
            cluster.spawn_logctl("tail", "-f", f"app/{shard['shard']}",
                                 "--from", shard["end_offset"] * number // arguments.readers,
                                 stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        # The readers give no sign that they have reached the store.
        time.sleep(5)
        beside = max(live_rate(cluster, f"beside{turn}", records) for turn in range(3))
        peak = max(memory_mib(node.process, "VmHWM") for node in cluster.nodes)
        began = time.monotonic()
        cluster.stop()
        print(f"hanging store: appends and a tail keep {beside / alone:.0%} of {alone:,.0f} "
              f"records/s; peak RSS {peak:.0f} MiB; "
              f"the nodes stop in {time.monotonic() - began:.1f} s")


def note_backup_threads(cluster, seconds):
    """Updates the CPU time of each thread of a backup, by its ID and name."""
    for node in cluster.nodes:
        for path in pathlib.Path(f"/proc/{node.process.pid}/task").glob("*/stat"):
            with contextlib.suppress(OSError):
                thread, _, fields = path.read_text().rpartition(") ")
                if "(backup" in thread:
                    ticks = sum(map(int, fields.split()[11:13]))
                    seconds[thread] = ticks / os.sysconf("SC_CLK_TCK")


def reads(cluster, arguments):
    only_threads = arguments.scenario == "threads"
    flags = ["--reactor-threads", arguments.groups] if only_threads else []
    cluster.start_on_disks(arguments, *flags)
    records, now = arguments.total_mb * 10**6 // JSON_LINE_BYTES, time.time()
    size, trace = 0, None

    def lines():
        nonlocal size, trace
        for number, record in enumerate(service_log(records, 8, now - DAY, now)):
            # Without keys, all records would go to one shard.
            record["key"] = str(number // 10)
            line = json.dumps(record, separators=(",", ":")).encode() + b"\n"
            size += len(line)
            if number == records // 2:
                trace = record["trace_id"]
            yield line

    # The first backup waits until all records are there, so that it writes full bundles.
    with cluster.proxy.failing("denied"):
        cluster.logctl("streams", "create", "app", "--shards", arguments.shards,
                       "--local-retention", "0s")
        if not cluster.append("app", lines(), "--json", "--key-field", "key"):
            sys.exit("an append failed")
        cluster.stop()
    with cluster.measured(f"offload {size / 1e6:.0f} MB", size):
        cluster.restart()
        if only_threads:
            seconds = {}
            wait_until(lambda: note_backup_threads(cluster, seconds)
                       or " stored in s3:" in cluster.logs(),
                       "the backup ends", 1800)
            print(f"CPU seconds of the backup's threads: {sorted(seconds.values(), reverse=True)}; "
                  f"the busiest allows {size / 1e6 / max(seconds.values()):.0f} MB/s")
            return
        # More frequent requests would compete with the work that is timed.
        wait_until(lambda: all(shard.get("bytes") == 0 for shard in cluster.shards("app"))
                   or time.sleep(0.4), "all is offloaded", 1800)
        # An interrupted backup would be repeated during the reads.
        wait_until(lambda: " stored in s3:" in cluster.logs(), "the backup ends", 1800)
    minute = f"-S {rfc3339(now - DAY / 2)} -U {rfc3339(now - DAY / 2 + 60)}"
    for command in ("read app/0 -n 1", "read app -o raw", f"read app trace_id={trace}",
                    f"read app {minute}",
                    "count app --by level", "count app status=200 --by path"):
        cluster.restart()
        with cluster.measured(command, size):
            cluster.logctl(*command.split(), stdout=subprocess.DEVNULL)
    if int(cluster.logctl("count", "app")) != records:
        sys.exit("records are missing")
    measure_isolation(cluster, arguments)


def space(cluster, arguments):
    cluster.start_on_disks(arguments, "--backup-interval", "10s", "--limits-disk", "80%")
    cluster.logctl("streams", "create", "app", "--shards", arguments.shards, "--local-retention",
                   "1d")
    generator = random.Random(1)
    digest = 0

    def lines(megabytes):
        nonlocal digest
        for _ in range(megabytes):
            due = time.monotonic() + 1 / arguments.rate_mb
            chunk = [b"x" + generator.randbytes(LINE_BYTES - 3).translate(NO_LINE_ENDS) + b"x\n"
                     for _ in range(10**6 // LINE_BYTES)]
            digest += digest_of(chunk)
            for line in chunk:
                yield b'{"key":"%d","msg":{"base64":"%s"}}\n' % (generator.getrandbits(32),
                                                                 base64.b64encode(line[:-1]))
            time.sleep(max(0, due - time.monotonic()))

    def write(stream, megabytes):
        return cluster.append(stream, lines(megabytes), "--records")

    with cluster.measured(f"write {arguments.total_mb} MB", arguments.total_mb * 10**6):
        if not write("app", arguments.total_mb) or "segment cannot be prepared" in cluster.logs():
            sys.exit(f"a disk has filled although the store works:\n{cluster.logs()}")
    written = digest
    local = sum(shard["bytes"] for shard in cluster.shards("app"))
    cluster.nodes[2].kill()
    shutil.rmtree(cluster.nodes[2].data)
    cluster.nodes[2].spawn()
    cluster.wait_until_replicated()
    reserve = (cluster.nodes[2].data / "reserve").stat().st_size
    used = shutil.disk_usage(cluster.disks[2]).used - reserve
    print(f"a replaced node has {used / local:.2f} times the local records")
    # This writer fails, so it gets a stream whose content is not compared.
    cluster.logctl("streams", "create", "flood", "--shards", arguments.shards, "--local-retention",
                   "1d")
    with cluster.proxy.failing("down"):
        if write("flood", 2 * arguments.disk_mib):
            sys.exit("the disks did not fill during the outage")
    began = time.monotonic()
    wait_until(lambda: cluster.within_limits() and write("flood", 10), "appends resume", 1800)
    print(f"full disks recover {time.monotonic() - began:.0f} s after the outage")
    reader = cluster.spawn_logctl("read", "app", "-o", "raw", stdout=subprocess.PIPE, text=False)
    if digest_of(reader.stdout) != written or any(shard["start_offset"]
                                                  for shard in cluster.shards("flood")):
        sys.exit("records are missing or differ")
    print("no record is lost")


if __name__ == "__main__":
    parsed = parse_arguments()
    if reason := missing(SEAWEED):
        print(reason)
        sys.exit(SKIPPED)
    run_in_namespace(parsed, space if parsed.scenario == "space" else reads, TieredCluster)
