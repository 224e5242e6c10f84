#!/usr/bin/env python3
"""Fills three nodes to 70%, and then brings one back on its own disk in every way that there is.

The node is wiped and replays the log, is wiped and receives snapshots, and repairs corrupt segments,
all while appends continue. Finally a backup is restored onto its disk. Fails if a step does not
complete, if an append fails, or if a record is missing. The disks are those of disk_limit_bench.py.
"""

import argparse
import json
import pathlib
import random
import shutil
import subprocess
import sys
import time

from disk_limit_bench import LINE_BYTES, NO_LINE_ENDS, Cluster, run_in_namespace

VICTIM = 2


def parse_arguments():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=pathlib.Path, help="the directory of logd and logctl")
    parser.add_argument("--disk-mib", type=int, default=320)
    parser.add_argument("--groups", type=int, default=2)
    parser.add_argument("--ratio", type=int, default=10, help="how well the records compress")
    parser.add_argument("--in-namespace", action="store_true", help=argparse.SUPPRESS)
    return parser.parse_args()


class Run:
    def __init__(self, arguments, stack):
        self.arguments = arguments
        self.cluster = Cluster(arguments, stack, ["--limits-disk", "80%", "--search-index=false"])
        self.data = self.cluster.disks[VICTIM] / "data"
        self.generator = random.Random(1)
        self.records = 0

    def append(self, count):
        size = (LINE_BYTES - 3) // self.arguments.ratio
        lines = [(b"x" + self.generator.randbytes(size).translate(NO_LINE_ENDS)).ljust(LINE_BYTES - 1, b"x")
                 for _ in range(count)]
        subprocess.run(self.cluster.command("-q", "append", "app", "--raw"), input=b"\n".join(lines) + b"\n",
                       check=True)
        self.records += count

    def groups(self, node):
        stat = subprocess.run([*self.cluster.client, "--endpoints", self.cluster.peers[node], "stat", "-o", "json"],
                              capture_output=True, check=False)
        return json.loads(stat.stdout)["groups"] if stat.stdout else []

    def wait_until(self, done, what):
        deadline = time.monotonic() + 600
        while not done():
            if time.monotonic() > deadline:
                sys.exit(f"FAILED {what}\n{self.cluster.logs()}")
            self.append(5)
            time.sleep(0.3)

    def is_idle(self):
        return not any(group["waiting_segments"] or group["unpurged_segments"]
                       for node in range(3) for group in self.groups(node))

    def has_caught_up(self):
        others, own = self.groups(0), self.groups(VICTIM)
        return len(own) == len(others) and all(
            mine["applied_index"] >= theirs["applied_index"] and len(mine["voters"]) == 3 and not mine["learners"]
            for mine, theirs in zip(own, others))

    def fill(self):
        while (used := min(self.cluster.percent_used())) < 70:
            self.append(self.arguments.disk_mib * min(50, int(71 - used) * self.arguments.ratio))
            self.wait_until(self.is_idle, "compression")
        print(f"{self.records * LINE_BYTES >> 20} MiB of records fill the disks to {used:.0f}%", flush=True)

    def force_snapshots(self):
        """A leader cannot replicate a log from which records were purged."""
        self.cluster.logctl("streams", "create", "secrets", "--shards", str(self.arguments.groups))
        for shard in range(self.arguments.groups):
            subprocess.run(self.cluster.command("-q", "append", f"secrets/{shard}", "--expect-offset", "0"),
                           input=b"secret\n", check=True)
        self.cluster.logctl("erase", "secrets", "--text", "secret", "--yes")
        self.wait_until(self.is_idle, "the purge")

    def wipe(self):
        shutil.rmtree(self.data)

    def corrupt(self):
        for path in sorted(self.data.glob("groups/1/*.seg"))[:-3]:
            path.write_bytes(bytes(path.stat().st_size))

    def stop(self):
        self.cluster.nodes[VICTIM].terminate()
        self.cluster.nodes[VICTIM].wait()

    def report(self, what, began, records):
        if records != self.records:
            sys.exit(f"FAILED {what}: {records} of {self.records} records are left\n{self.cluster.logs()}")
        print(f"ok     {what} in {time.monotonic() - began:.0f} s; the disk is at "
              f"{self.cluster.percent_used()[VICTIM]:.0f}%", flush=True)

    def recover(self, what, damage, evidence):
        self.stop()
        damage()
        log = self.cluster.disks[VICTIM].with_suffix(".log")
        log.unlink()
        began = time.monotonic()
        self.cluster.nodes[VICTIM] = self.cluster.start(VICTIM)
        self.wait_until(lambda: self.has_caught_up() and self.is_idle() and evidence in log.read_text(), what)
        self.report(what, began, int(self.cluster.logctl("count", "app")))

    def restore(self):
        backups = self.cluster.directory / "backups"
        backups.mkdir()
        self.cluster.logctl("backups", "create", backups)
        self.stop()
        self.wipe()
        began = time.monotonic()
        logd = self.arguments.programs / "logd"
        subprocess.run([logd, "restore", backups, "--data", self.data], check=True, stdout=subprocess.DEVNULL)
        address = self.cluster.peers[VICTIM].replace(":7400", ":7401")
        with subprocess.Popen([logd, "--data", self.data, "--listen", address, "--http", "off"]) as node:
            time.sleep(5)
            counted = subprocess.run([self.arguments.programs / "logctl", "--endpoints", address, "--token-file",
                                      self.data / "token", "--timeout", "60s", "count", "app"],
                                     stdout=subprocess.PIPE, check=False)
            node.kill()
        self.report("restored a backup", began, int(counted.stdout or 0))


def main(arguments, stack):
    run = Run(arguments, stack)
    run.cluster.wait_until_formed()
    run.cluster.logctl("streams", "create", "app", "--evict", "after:0s")
    run.fill()
    run.recover("replayed the log", run.wipe, "")
    run.force_snapshots()
    run.fill()
    run.recover("received snapshots", run.wipe, "is installed")
    run.recover("repaired a group", run.corrupt, "the replica is rejoining")
    run.restore()


if __name__ == "__main__":
    run_in_namespace(parse_arguments(), main)
