#!/usr/bin/env python3
"""Writes more random bytes through three nodes with --limits-disk 80% than their disks hold.

Fails if an append is refused, if a record of the protected stream is lost, if a disk leaves the
range of 70 to 90% once it has reached it, or if a foreign file then makes the nodes delete anything.
Each disk is a tmpfs in a private mount namespace, so the run needs three times --disk-mib of memory.
"""

import argparse
import contextlib
import hashlib
import json
import os
import pathlib
import random
import secrets
import shutil
import subprocess
import sys
import tempfile
import time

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


class Cluster:
    def __init__(self, arguments, stack, flags):
        self.directory = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory()))
        token = self.directory / "token"
        token.write_text(secrets.token_hex(32))
        # Loopback addresses of this process, on which the fixed port is free.
        self.peers = [f"127.{os.getpid() % 200 + 20}.240.{number}:7400" for number in (1, 2, 3)]
        self.disks = [self.directory / f"disk{number}" for number in (1, 2, 3)]
        self.client = [arguments.programs / "logctl", "--token-file", token, "--timeout", "60s"]
        self.server = [arguments.programs / "logd", "--http", "off", "--peers", ",".join(self.peers),
                       "--token-file", token, "--groups", str(arguments.groups), *flags]
        self.stack = stack
        for disk in self.disks:
            disk.mkdir()
            subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={arguments.disk_mib}m", "none", disk],
                           check=True)
            stack.callback(subprocess.run, ["umount", disk], check=False)
        self.nodes = [self.start(number) for number in range(3)]

    def start(self, number):
        disk = self.disks[number]
        with disk.with_suffix(".log").open("a") as log:
            node = subprocess.Popen([*self.server, "--data", disk / "data", "--listen", self.peers[number]],
                                    stderr=log)
        self.stack.callback(node.wait)
        self.stack.callback(node.kill)
        return node

    def command(self, *words):
        return [*self.client, "--endpoints", ",".join(self.peers), *words]

    def logctl(self, *words):
        return subprocess.run(self.command(*words), stdout=subprocess.PIPE, check=True).stdout

    def wait_until_formed(self):
        deadline = time.monotonic() + 120
        while b"can lose 1" not in subprocess.run(self.command("cluster", "status"),
                                                  capture_output=True, check=False).stdout:
            if time.monotonic() > deadline:
                sys.exit(f"the cluster did not form:\n{self.logs()}")
            time.sleep(0.2)

    def shards(self, stream):
        return json.loads(self.logctl("streams", "describe", stream, "-o", "json"))["shards"]

    def evicted(self):
        return sum(shard["start_offset"] for stream in LOG_STREAMS for shard in self.shards(stream))

    def within_limits(self):
        # The exit status is not 0 while a disk is full.
        stats = [subprocess.run([*self.client, "--endpoints", peer, "stat", "-o", "json"],
                                stdout=subprocess.PIPE, check=False).stdout for peer in self.peers]
        limits = [json.loads(stat)["disk_limit"] for stat in stats]
        return all(limit["used_bytes"] <= limit["limit_bytes"] for limit in limits)

    def percent_used(self):
        return [100 * usage.used / usage.total for usage in map(shutil.disk_usage, self.disks)]

    def logs(self):
        return "".join(disk.with_suffix(".log").read_text() for disk in self.disks)


def digest_of(lines):
    """Independent of the order, because a stream has several shards."""
    return sum(int.from_bytes(hashlib.sha256(line).digest(), "big") for line in lines)


def write(cluster, arguments, stack):
    """Returns the digest of the protected lines, and the samples of disk usage from 75% on."""
    cluster.logctl("streams", "create", "orders")
    writers = {}
    for stream in ["orders", *LOG_STREAMS]:
        writers[stream] = subprocess.Popen(
            cluster.command("-q", "append", stream, "--create", "--multiline", "off"),
            stdin=subprocess.PIPE)
        stack.callback(writers[stream].kill)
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
        if writer.wait() != 0:
            sys.exit(f"the appends to {stream} failed:\n{cluster.logs()}")
    print(f"wrote {written / 10**6:.0f} MB at {written / 10**6 / (time.monotonic() - began):.1f} MB/s, "
          f"{protected / 10**6:.0f} MB of them protected")
    return digest, samples


def evicted_by_foreign_files(cluster):
    deadline = time.monotonic() + 60
    while not cluster.within_limits() and time.monotonic() < deadline:
        time.sleep(0.2)
    # A request that was sent just before may still take effect.
    time.sleep(2)
    before = cluster.evicted()
    for disk in cluster.disks:
        with open(disk / "foreign", "wb") as file:
            os.posix_fallocate(file.fileno(), 0, shutil.disk_usage(disk).free - 2**20)
    time.sleep(3)
    return cluster.evicted() - before


def run(arguments, stack):
    cluster = Cluster(arguments, stack, ["--limits-disk", "80%", f"--search-index={arguments.search_index}",
                                         "--streams-evict", f"after:{arguments.min_age}"])
    cluster.wait_until_formed()
    digest, samples = write(cluster, arguments, stack)
    # A node logs this as soon as it finds no room for a segment, before it refuses an append.
    refusals = cluster.logs().count("not enough disk space")
    with subprocess.Popen(cluster.command("read", "orders", "-o", "raw"), stdout=subprocess.PIPE) as reader:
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


def run_in_namespace(arguments, work):
    if not arguments.in_namespace:
        probe = [*UNSHARE, "mount", "-t", "tmpfs", "none", tempfile.gettempdir()]
        if not shutil.which("unshare") or subprocess.run(probe, check=False).returncode != 0:
            print("skipped: cannot mount a tmpfs in a private namespace")
            sys.exit(77)
        os.execvp("unshare", [*UNSHARE, sys.executable, "-B", *sys.argv, "--in-namespace"])
    with contextlib.ExitStack() as stack:
        work(arguments, stack)


if __name__ == "__main__":
    run_in_namespace(parse_arguments(), run)
