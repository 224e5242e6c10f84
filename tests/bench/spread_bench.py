"""Measures how evenly a cluster with default settings spreads 100 streams over its nodes.

    python3 -Bm tests.bench.spread_bench build/release/bin --nodes 12

In the scenario "new", the streams are created once all nodes have run for a while. In "grown", the
cluster first has three nodes, which already receive all streams. The pushes then continue while the
other nodes join, so that the balancer can move the shards.

The table has counts and CPU times, so a busy machine changes it little. A node's share is that of
the log entries which it stores during a final series of equal pushes. The script fails if a node
does not search, or stores over 1.3 times the average. docs/design/0061-growing-groups.md explains
the rules.
"""

import re
import statistics
import sys
import time

from tests.bench.append_rig import (Rig, parser_for, print_run, print_table, resolved,
                                    set_up_process, thread_ms)

STREAMS = 100
# The labels select the shard, so this many pods reach all four shards of each stream.
PODS = 40
SHARE_MAX = 1.3
# The leader adds groups after a minute, and the balancer needs two before its first move.
QUIET_SECONDS = 150


def push_to_all_shards(rig):
    for pod in range(PODS):
        streams = [{"stream": {"app": f"app{i}", "pod": str(pod)},
                    "values": [[str(time.time_ns()), "a timeout"]]}
                   for i in range(STREAMS)]
        rig.nodes[0].call("/loki/api/v1/push", {"streams": streams}, timeout=120).ok()


def entries_of(node):
    """Returns the committed entries of the node's data groups."""
    pattern = r'raft_group_committed_entries_total{group="[1-9]\d*"}'
    return sum(value for name, value in node.metrics().items() if re.fullmatch(pattern, name))


def increases(rig, figure, action):
    before = [figure(node) for node in rig.nodes]
    action()
    return [figure(node) - old for node, old in zip(rig.nodes, before)]


def wait_until_settled(rig, quiet_seconds, meanwhile):
    """Returns once no group was added, and no replica or shard has moved, for `quiet_seconds`."""
    layout, since = None, time.monotonic()
    deadline = since + 3600
    while time.monotonic() < since + quiet_seconds:
        assert time.monotonic() < deadline, "the cluster keeps changing"
        meanwhile()
        time.sleep(2)
        balance, = rig.logctl_json("balance")
        current = [group["replicas"] for group in balance["groups"]], balance["recent_moves"]
        if current != layout:
            layout, since = current, time.monotonic()


def measure(rig, scenario, options):
    if scenario == "grown":
        rig.start(3)
        push_to_all_shards(rig)
    rig.start(options.nodes - len(rig.nodes))
    wait_until_settled(rig, options.quiet, (lambda: push_to_all_shards(rig)) if scenario == "grown"
                       else lambda: None)
    push_to_all_shards(rig)
    entries = increases(rig, entries_of, lambda: [push_to_all_shards(rig) for _ in range(3)])
    times = increases(rig, lambda node: thread_ms(node.process, "search"), lambda: [
        node.call("/v1/streams/*/counts?query=timeout", timeout=120).ok() for node in rig.nodes])
    return {"groups": len(rig.status()["groups"]) - 1,
            "fullest / average": max(entries) / statistics.mean(entries),
            "emptiest / average": min(entries) / statistics.mean(entries),
            "nodes that search": sum(ms > 0 for ms in times),
            "busiest searcher / average": max(times) / statistics.mean(times)}


def main():
    parser = parser_for(__doc__)
    parser.add_argument("builds", nargs="+", type=resolved, metavar="programs",
                        help="the directory of logd and logctl")
    parser.add_argument("--nodes", type=int, default=12, help="at least 3 [12]")
    parser.add_argument("--scenario", action="append", choices=["new", "grown"],
                        help="may be repeated [both]")
    parser.add_argument("--quiet", type=float, default=QUIET_SECONDS,
                        help=f"seconds without a change that count as settled [{QUIET_SECONDS}]")
    parser.add_argument("--directory", default="/var/tmp",
                        help="on a disk of at least 8 GiB [/var/tmp]")
    options = parser.parse_args()
    set_up_process()
    rows = []
    for programs in options.builds:
        for scenario in options.scenario or ["new", "grown"]:
            with Rig(programs, options.directory) as rig:
                rows.append({"programs": programs, "scenario": scenario,
                             **measure(rig, scenario, options)})
            print_run("run", rows[-1])
    print_table(rows)
    if any(row["fullest / average"] > SHARE_MAX or row["nodes that search"] < options.nodes
           for row in rows):
        sys.exit(f"a node does not search, or stores over {SHARE_MAX} times the average")


if __name__ == "__main__":
    main()
