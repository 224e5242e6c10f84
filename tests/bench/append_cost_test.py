#!/usr/bin/env -S python3 -B
"""Fails if an append needs a tenth more system calls or allocations than append_cost.json records.

    tests/bench/append_cost_test.py build/dev/bin            # compares
    tests/bench/append_cost_test.py build/dev/bin --record   # rewrites append_cost.json

`logctl bench append` keeps one record of 100 bytes in flight, to one node and then to three. Two
measures make the counts independent of timing. The threads run one at a time in a fixed order
(lockstep.py), and the clocks almost stand still (append_cost_shim.cc), so that periodic work and
timeouts do not fall due however long an append takes.
"""

import argparse
import collections
import json
import mmap
import os
import pathlib
import platform
import re
import statistics
import subprocess
import sys
import time
import unittest.mock

from append_rig import Rig, print_table, set_up_process, threads_of, wait_until
from lockstep import Lockstep

RECORDED = pathlib.Path(__file__).with_name("append_cost.json")
SHIM = "libappend_cost_shim.so"
CLUSTERS = {1: "one node", 3: "three nodes"}
TOLERANCE = 1.1
SKIPPED = 77
# The average within a window includes costs that only every few appends have. The median of the windows
# excludes those that occur once, such as connecting or growing a buffer.
WINDOWS, WINDOW_APPENDS = 9, 8
# The numbers of sendto() and sendmsg().
SENDS = {"x86_64": {44, 46}, "aarch64": {206, 211}}


def skip(reason):
    print(f"skipped: {reason}")
    sys.exit(SKIPPED)


class Shim:
    """The memory that is shared with the processes that have `environment`; see Shared in the library."""

    def __init__(self, rig, name):
        path = rig.directory / name
        path.write_bytes(bytes(24))
        with path.open("r+b") as file:
            self.fields = memoryview(mmap.mmap(file.fileno(), 0)).cast("q")
        self.environment = {"LD_PRELOAD": str(rig.programs / SHIM), "LIGNUM_COST_FILE": str(path)}

    def take_allocations(self):
        count, self.fields[0] = self.fields[0], 0
        return count

    def slow_down(self, since):
        self.fields[2] = time.time_ns() - time.monotonic_ns()
        self.fields[1] = since


def count_window(lockstep, client, shims):
    """Returns the totals of the next appends, and their system calls by thread name and number."""
    totals, details, appends = collections.Counter(), collections.Counter(), 0
    while appends < WINDOW_APPENDS:
        thread = lockstep.next_thread()
        name, calls = thread.name_and_state()[0], thread.run()
        totals["client system calls" if thread.process is client else "node system calls"] += len(calls)
        details.update((re.sub(r"-\d+$", "", name), call) for call in calls)
        # The client runs last, so the nodes have finished all work on one append when it sends the next.
        appends += thread.process is client and not SENDS[platform.machine()].isdisjoint(calls)
    totals.update({f"{side} allocations": shim.take_allocations() for side, shim in shims.items()})
    return totals, details


def start_slow_cluster(rig, nodes, shims):
    """Returns the nodes, beginning with the leader of the stream."""
    with unittest.mock.patch.dict(os.environ, shims["node"].environment):
        for _ in range(nodes):
            rig.start_node()
    if not shims["node"].take_allocations():
        skip("logd ignores LD_PRELOAD, because it is linked statically")
    rig.wait_ready()
    rig.logctl("streams", "create", "bench", "--shards", "1")
    rig.logctl("append", "bench", stdin="first\n")
    # The moment is in the future, so that no process sees its clock go back.
    since = time.monotonic_ns() + 200_000_000
    for shim in shims.values():
        shim.slow_down(since)
    # The timers that are already set still expire in real time.
    time.sleep(1.5)
    if rig.metric("raft_group_is_leader") != 2:
        raise TimeoutError("the meta group or the data group has no leader")
    leader = rig.leader_of("bench")
    return sorted(rig.nodes, key=lambda node: node is not leader)


def measure(programs, nodes):
    """Returns the counts per append."""
    # By default, the number of reactors depends on the machine.
    with Rig(programs, None, ["--groups", "1", "--reactor-threads", "1"]) as rig:
        shims = {side: Shim(rig, side) for side in ("node", "client")}
        members = start_slow_cluster(rig, nodes, shims)
        with Lockstep() as lockstep:
            try:
                for node in members:
                    lockstep.attach(node.process)
            except PermissionError as error:
                skip(error)
            client = rig.spawn("bench", "append", "--stream", "bench", "--no-baseline", "--in-flight", "1",
                               env=rig.environment() | shims["client"].environment, stdout=subprocess.DEVNULL)
            wait_until(lambda: len(threads_of(client)) > 1, "the client has started")
            lockstep.attach(client)
            # The first two windows contain the client's requests for metadata.
            totals, details = zip(*[count_window(lockstep, client, shims) for _ in range(2 + WINDOWS)][2:])
    print(f"system calls per append with {CLUSTERS[nodes]}, by thread and number:",
          ", ".join(f"{thread} #{call}: {count:g}" for (thread, call), count in per_append(details).items() if count))
    return {f"{CLUSTERS[nodes]}: {name}": count for name, count in per_append(totals).items()}


def risen(counts, recorded):
    return [name for name in counts if name in recorded and counts[name] > recorded[name] * TOLERANCE]


def measure_settled(programs, nodes, recorded):
    """Starts over if the clocks may have been slowed during an election, a backoff or background work.

    Such a state then never ends, and blocks the appends or adds to their cost. A real rise shows every time.
    """
    for _ in range(2):
        try:
            counts = measure(programs, nodes)
            if not risen(counts, recorded):
                return counts
            print("the counts have risen; starting a new cluster")
        except TimeoutError as error:
            print(f"{error}; starting a new cluster")
    return measure(programs, nodes)


def per_append(windows):
    return {key: statistics.median(window[key] for window in windows) / WINDOW_APPENDS
            for key in sorted(set().union(*windows))}


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("programs", type=pathlib.Path, help=f"the directory of logd, logctl and {SHIM}")
    parser.add_argument("--record", action="store_true", help="accept the current counts")
    options = parser.parse_args()
    if not (options.programs / SHIM).exists():
        parser.error(f"{options.programs} has no {SHIM}; build the target append_cost_shim")
    if platform.machine() not in SENDS:
        skip(f"the system calls of {platform.machine()} are unknown")
    set_up_process()
    recorded, counts = json.loads(RECORDED.read_text()), {}
    for nodes in CLUSTERS:
        counts |= measure_settled(options.programs.resolve(), nodes, recorded)
    if options.record:
        RECORDED.write_text(json.dumps(counts, indent=2) + "\n")
        recorded = counts
    print_table([{"per append": name, "recorded": recorded[name], "now": counts[name]} for name in recorded])
    if any(counts[name] * TOLERANCE < recorded[name] for name in recorded):
        print("\nAn append has become cheaper. Run this script with --record to keep the gain.")
    if names := risen(counts, recorded):
        sys.exit(f"\nThese have risen by more than a tenth: {'; '.join(names)}.\n"
                 "If that is intended, run this script with --record, and give the reason in the commit.")


if __name__ == "__main__":
    main()
