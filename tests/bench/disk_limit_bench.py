"""Writes more random bytes through three nodes with --limits-disk 80% than their disks hold.

Fails if an append is refused, if a record of the protected stream is lost, if a disk leaves the
range of 70 to 90% once it has reached it, or if a foreign file then makes the nodes delete
anything. Each disk is a tmpfs in a private mount namespace, so the run needs three times --disk-mib
of memory.
"""

import argparse
import hashlib
import json
import os
import pathlib
import random
import shutil
import subprocess
import sys
import tempfile
import time

from tests.bench.append_rig import DEFAULT_MEMORY, PatientCluster
from tests.harness import SKIPPED, missing, output_of, run, wait_until

LINE_BYTES = 4000
LOG_STREAMS = ["web", "api", "jobs"]
UNSHARE = ["unshare", "--map-root-user", "--mount"]
# No line may be split, or trimmed at its end.
NO_LINE_ENDS = bytes.maketrans(b"\r\n", b"rn")


def parse_arguments():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=pathlib.Path, help="the directory of logd and logctl")
    parser.add_argument("--disk-mib", type=int, default=4096)
    parser.add_argument("--groups", type=int, default=8)
    parser.add_argument("--total-mb", type=int, default=10_000)
    parser.add_argument("--protected-mb", type=int, default=1000, help="part of --total-mb")
    parser.add_argument("--rate-mb", type=float, default=20, help="per second")
    parser.add_argument("--min-age", default="30s", help="for the eviction of the other streams")
    parser.add_argument("--search-index", choices=["true", "false"], default="true")
    parser.add_argument("--in-namespace", action="store_true", help=argparse.SUPPRESS)
    return parser.parse_args()


class DiskCluster(PatientCluster):
    """Three nodes, each on a tmpfs. See run_in_namespace()."""

    def start_on_disks(self, arguments, *flags):
        nodes = [self.add_node("--http", "off", "--groups", arguments.groups, *flags, join=False,
                               env=DEFAULT_MEMORY) for _ in range(3)]
        self.disks = [node.directory / "disk" for node in nodes]
        peers = ["--peers", self.endpoint, "--token-file", self.new_token()]
        for node, disk in zip(nodes, self.disks):
            disk.mkdir()
            output_of(run("mount", "-t", "tmpfs", f"-osize={arguments.disk_mib}m", "none", disk))
            self.callback(run, "umount", disk)
            node.data, node.flags = disk / "data", node.flags + peers
            node.spawn()
        self.wait_until_replicated()

    def shards(self, stream):
        return self.logctl_json("streams", "describe", stream)[0]["shards"]

    def evicted(self):
        return sum(shard["start_offset"] for stream in LOG_STREAMS for shard in self.shards(stream))

    def within_limits(self):
        limits = [stat_of(node)["disk_limit"] for node in self.nodes]
        return all(limit["used_bytes"] <= limit["limit_bytes"] for limit in limits)

    def percent_used(self):
        return [100 * usage.used / usage.total for usage in map(shutil.disk_usage, self.disks)]

    def logs(self):
        """Returns what the nodes have printed in all their runs."""
        return "".join(node.log_file.read_text() for node in self.nodes)


def stat_of(node):
    """Returns {} without a reply. Ignores the exit code, which is not 0 while a disk is full."""
    return json.loads(node.run_logctl("stat", "-o", "json").stdout or "{}")


def digest_of(lines):
    """Independent of the order, because a stream has several shards."""
    return sum(int.from_bytes(hashlib.sha256(line).digest(), "big") for line in lines)


def write(cluster, arguments):
    """Returns the digest of the protected lines, and the samples of disk usage from 75% on."""
    cluster.logctl("streams", "create", "orders")
    writers = {stream: cluster.spawn_logctl("-q", "append", stream, "--create", "--multiline",
                                            "off", stdin=subprocess.PIPE, text=False)
               for stream in ["orders", *LOG_STREAMS]}
    generator = random.Random(1)
    written = protected = digest = 0
    samples = []
    began = time.monotonic()
    due = began
    while written < arguments.total_mb * 10**6:
        lines = [b"x" + generator.randbytes(LINE_BYTES - 3).translate(NO_LINE_ENDS) + b"x\n"
                 for _ in range(25)]
        stream = generator.choice(LOG_STREAMS)
        if protected * arguments.total_mb < written * arguments.protected_mb:
            stream = "orders"
            protected += len(lines) * LINE_BYTES
            digest += digest_of(lines)
        writers[stream].stdin.write(b"".join(lines))
        written += len(lines) * LINE_BYTES
        used = cluster.percent_used()
        if samples or min(used) >= 75:
            samples += used
        # A stall of this script must not be followed by a burst.
        due = max(due, time.monotonic() - 0.1) + len(lines) * LINE_BYTES / arguments.rate_mb / 10**6
        time.sleep(max(0, due - time.monotonic()))
    for stream, writer in writers.items():
        writer.stdin.close()
        assert writer.wait() == 0, f"the appends to {stream} failed"
    rate = written / 10**6 / (time.monotonic() - began)
    print(f"wrote {written / 10**6:.0f} MB at {rate:.1f} MB/s, "
          f"{protected / 10**6:.0f} MB of them protected")
    return digest, samples


def evicted_by_foreign_files(cluster):
    wait_until(cluster.within_limits)
    # A request that was sent just before may still take effect.
    time.sleep(2)
    before = cluster.evicted()
    for disk in cluster.disks:
        with open(disk / "foreign", "wb") as file:
            os.posix_fallocate(file.fileno(), 0, shutil.disk_usage(disk).free - 2**20)
    # The nodes get time in which they could evict.
    time.sleep(3)
    return cluster.evicted() - before


def measure(cluster, arguments):
    cluster.start_on_disks(arguments, "--limits-disk", "80%",
                           f"--search-index={arguments.search_index}",
                           "--streams-evict", f"after:{arguments.min_age}")
    digest, samples = write(cluster, arguments)
    # A node logs this as soon as it finds no room for a segment, before it refuses an append.
    refusals = cluster.logs().count("not enough disk space")
    with cluster.spawn_logctl("read", "orders", "-o", "raw", stdout=subprocess.PIPE,
                              text=False) as reader:
        intact = digest_of(reader.stdout) == digest
    evicted = cluster.evicted()
    foreign = evicted_by_foreign_files(cluster)
    low, high = min(samples, default=0), max(samples, default=0)
    checks = [(refusals == 0, f"{refusals} reports of a full disk"),
              (intact, f"the protected stream is {'intact' if intact else 'NOT intact'}"),
              (evicted > 0, f"{evicted} records were evicted"),
              (70 <= low and high <= 90, f"the disks stayed between {low:.1f} and {high:.1f}%"),
              (foreign == 0, f"foreign files evicted {foreign} records")]
    for passed, text in checks:
        print("ok    " if passed else "FAILED", text)
    if not all(passed for passed, _ in checks):
        sys.exit(cluster.logs())


def run_in_namespace(arguments, work, kind=DiskCluster):
    """Starts this program again in a mount namespace, where it calls `work` with a new cluster."""
    if not arguments.in_namespace:
        probe = [*UNSHARE, "mount", "-t", "tmpfs", "none", tempfile.gettempdir()]
        if missing("unshare") or run(*probe).returncode != 0:
            print("skipped: cannot mount a tmpfs in a private namespace")
            sys.exit(SKIPPED)
        os.execvp("unshare", [*UNSHARE, sys.executable, *sys.orig_argv[1:], "--in-namespace"])
    with kind(arguments.programs) as cluster:
        work(cluster, arguments)


if __name__ == "__main__":
    run_in_namespace(parse_arguments(), measure)
