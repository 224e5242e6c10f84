"""Fills three nodes to 70%, and then brings one back on its own disk in every way that there is.

The node is wiped and replays the log, is wiped and receives snapshots, and repairs corrupt
segments, all while appends continue. Finally a backup is restored onto its disk. Fails if a step
does not complete, if an append fails, or if a record is missing. The disks are those of
disk_limit_bench.py.
"""

import argparse
import pathlib
import random
import shutil
import time

from tests.bench.append_rig import DEFAULT_MEMORY
from tests.bench.disk_limit_bench import LINE_BYTES, NO_LINE_ENDS, run_in_namespace, stat_of
from tests.harness import output_of, wait_until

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
    def __init__(self, cluster, arguments):
        cluster.start_on_disks(arguments, "--limits-disk", "80%", "--search-index=false")
        self.cluster, self.arguments, self.victim = cluster, arguments, cluster.nodes[VICTIM]
        self.generator = random.Random(1)
        self.records = 0

    def append(self, count):
        size = (LINE_BYTES - 3) // self.arguments.ratio
        noise = (self.generator.randbytes(size).translate(NO_LINE_ENDS) for _ in range(count))
        lines = [(b"x" + each).ljust(LINE_BYTES - 1, b"x") for each in noise]
        self.cluster.logctl("-q", "append", "app", "--raw", stdin=b"\n".join(lines) + b"\n",
                            text=False)
        self.records += count

    def groups(self, node):
        return stat_of(self.cluster.nodes[node]).get("groups", [])

    def append_until(self, done, what):
        wait_until(lambda: done() or self.append(5), what, 600)

    def is_idle(self):
        return not any(group["waiting_segments"] or group["unpurged_segments"]
                       for node in range(3) for group in self.groups(node))

    def has_caught_up(self):
        others, own = self.groups(0), self.groups(VICTIM)
        return len(own) == len(others) and all(
            mine["applied_index"] >= theirs["applied_index"] and len(mine["voters"]) == 3
            and not mine["learners"]
            for mine, theirs in zip(own, others))

    def fill(self):
        while (used := min(self.cluster.percent_used())) < 70:
            self.append(self.arguments.disk_mib * min(50, int(71 - used) * self.arguments.ratio))
            self.append_until(self.is_idle, "compression")
        print(f"{self.records * LINE_BYTES >> 20} MiB of records fill the disks to {used:.0f}%",
              flush=True)

    def force_snapshots(self):
        """A leader cannot replicate a log from which records were purged."""
        self.cluster.logctl("streams", "create", "secrets", "--shards", str(self.arguments.groups))
        for shard in range(self.arguments.groups):
            self.cluster.logctl("-q", "append", f"secrets/{shard}", "--expect-offset", "0",
                                stdin="secret\n")
        self.cluster.logctl("erase", "secrets", "--text", "secret", "--yes")
        self.append_until(self.is_idle, "the purge")

    def wipe(self):
        shutil.rmtree(self.victim.data)

    def corrupt(self):
        for path in sorted(self.victim.data.glob("groups/1/*.seg"))[:-3]:
            path.write_bytes(bytes(path.stat().st_size))

    def report(self, what, began, records):
        assert records == self.records, f"{what}: {records} of {self.records} records are left"
        print(f"ok     {what} in {time.monotonic() - began:.0f} s; the disk is at "
              f"{self.cluster.percent_used()[VICTIM]:.0f}%", flush=True)

    def recover(self, what, damage, evidence):
        self.victim.stop()
        damage()
        began = time.monotonic()
        self.victim.spawn()
        self.append_until(lambda: self.has_caught_up() and self.is_idle()
                          and evidence in self.victim.log(), what)
        self.report(what, began, int(self.cluster.logctl("count", "app")))

    def restore(self):
        backups = self.cluster.directory / "backups"
        backups.mkdir()
        self.cluster.logctl("backups", "create", backups)
        self.victim.stop()
        self.wipe()
        began = time.monotonic()
        output_of(self.cluster.run(self.victim.program, "restore", backups, "--data",
                                   self.victim.data))
        node = self.cluster.add_node("--http", "off", join=False, env=DEFAULT_MEMORY)
        node.data = self.victim.data
        self.report("restored a backup", began, int(node.start().logctl("count", "app")))


def main(cluster, arguments):
    run = Run(cluster, arguments)
    cluster.logctl("streams", "create", "app", "--evict", "after:0s")
    run.fill()
    run.recover("replayed the log", run.wipe, "")
    run.force_snapshots()
    run.fill()
    run.recover("received snapshots", run.wipe, "is installed")
    run.recover("repaired a group", run.corrupt, "the replica is rejoining")
    run.restore()


if __name__ == "__main__":
    run_in_namespace(parse_arguments(), main)
