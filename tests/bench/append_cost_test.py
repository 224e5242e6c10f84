"""Fails if an append needs a tenth more system calls or allocations than append_cost.json records.

With LIGNUM_RECORD_COSTS=1, it rewrites that file instead.

`logctl bench append` keeps one record of 100 bytes in flight, to one node and then to three. Two
measures make the counts independent of timing. The threads run one at a time in a fixed order
(lockstep.py), and the clocks almost stand still (append_cost_shim.cc), so that periodic work and
timeouts do not fall due however long an append takes.
"""

import collections
import json
import mmap
import os
import pathlib
import platform
import re
import statistics
import subprocess
import time

import pytest

from tests.bench.append_rig import Rig, print_table, set_up_process, threads_of
from tests.bench.lockstep import Lockstep
from tests.harness import wait_until

RECORDED = pathlib.Path(__file__).with_name("append_cost.json")
SHIM = "libappend_cost_shim.so"
CLUSTERS = {1: "one node", 3: "three nodes"}
TOLERANCE = 1.1
# The average within a window includes costs that only every few appends have. The median of the
# windows excludes those that occur once, such as connecting or growing a buffer.
WINDOWS, WINDOW_APPENDS = 9, 8
# The numbers of sendto() and sendmsg().
SENDS = {"x86_64": {44, 46}, "aarch64": {206, 211}}


class Shim:
    """The memory shared with the processes that have `environment`; see Shared in the library."""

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
        side = "client" if thread.process is client else "node"
        totals[f"{side} system calls"] += len(calls)
        details.update((re.sub(r"-\d+$", "", name), call) for call in calls)
        # The client runs last, so the nodes have finished all work on one append when it sends the
        # next.
        appends += thread.process is client and not SENDS[platform.machine()].isdisjoint(calls)
    totals.update({f"{side} allocations": shim.take_allocations() for side, shim in shims.items()})
    return totals, details


def start_slow_cluster(rig, nodes, shims):
    """Returns the nodes, beginning with the leader of the stream."""
    for _ in range(nodes):
        rig.start_node(env=shims["node"].environment)
    if not shims["node"].take_allocations():
        pytest.skip("logd ignores LD_PRELOAD, because it is linked statically")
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
                pytest.skip(str(error))
            client = rig.spawn_logctl("bench", "append", "--stream", "bench", "--no-baseline",
                                      "--in-flight", "1", env=shims["client"].environment,
                                      stdout=subprocess.DEVNULL)
            wait_until(lambda: len(threads_of(client)) > 1, "the client has started", 90)
            lockstep.attach(client)
            # The first two windows contain the client's requests for metadata.
            totals, details = zip(*[count_window(lockstep, client, shims)
                                    for _ in range(2 + WINDOWS)][2:])
    print(f"system calls per append with {CLUSTERS[nodes]}, by thread and number:",
          ", ".join(f"{thread} #{call}: {count:g}"
                    for (thread, call), count in per_append(details).items() if count))
    return {f"{CLUSTERS[nodes]}: {name}": count for name, count in per_append(totals).items()}


def risen(counts, recorded):
    return [name for name in counts
            if name in recorded and counts[name] > recorded[name] * TOLERANCE]


def measure_settled(programs, nodes, recorded):
    """Starts over if the clocks may have slowed during an election, a backoff or background work.

    Such a state then never ends, and blocks the appends or adds to their cost. A real rise shows
    every time.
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


def test_appends_cost_no_more_than_recorded(programs):
    assert (programs / SHIM).exists(), "build the target append_cost_shim"
    if platform.machine() not in SENDS:
        pytest.skip(f"the system calls of {platform.machine()} are unknown")
    set_up_process()
    recorded, counts = json.loads(RECORDED.read_text()), {}
    for nodes in CLUSTERS:
        counts |= measure_settled(programs, nodes, recorded)
    if os.environ.get("LIGNUM_RECORD_COSTS") == "1":
        RECORDED.write_text(json.dumps(counts, indent=2) + "\n")
        recorded = counts
    print_table([{"per append": name, "recorded": recorded[name], "now": counts[name]}
                 for name in recorded])
    if any(counts[name] * TOLERANCE < recorded[name] for name in recorded):
        print("\nAn append has become cheaper. Keep the gain with LIGNUM_RECORD_COSTS=1.")
    assert not risen(counts, recorded), (
        "These have risen by more than a tenth. If that is intended, run this test with "
        "LIGNUM_RECORD_COSTS=1, and give the reason in the commit.")
