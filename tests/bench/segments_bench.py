"""Measures what a group with many segments costs its node, at rest and under retention.

    python3 -Bm tests.bench.segments_bench build/release/bin --segments 1000,16000

One node has one data group, whose log is forged (forged_log.py). Each segment has a batch of each
of 100 shards, as with 200 streams in a cluster with default settings. A week at 1 TB a day makes
13,000 segments per group, and 4 TB per node about 75,000.

The tables have CPU times, so a busy machine changes them little. The second one is from a
repetition in which a client requests the metrics all the time. The group's reactor answers between
its tasks, so the CPU time that it uses from one reply to the next is an upper bound for its longest
task. docs/design/0059-many-segments.md has results.
"""

import concurrent.futures
import functools
import itertools
import os
import shutil
import time

from tests.bench.append_rig import (Rig, memory_mib, parser_for, print_run, print_table,
                                    process_seconds, resolved, set_up_process, thread_ms)
from tests.bench.forged_log import ForgedLog
from tests.harness import wait_until

STREAMS = 25
GROUP = 'group="1"'
# The forged segments stay plain, because compressing them would take far longer than the
# measurement.
FLAGS = ["--groups", "1", "--reactor-threads", "2", "--compress-segments=false",
         "--search-index=false"]


def add_node(rig):
    # A node with many segments may take long to start.
    rig.start_seconds, rig.timeout = 1800, "5m"
    return rig.add_node()


def restart_with(node, *flags):
    node.stop()
    node.flags = [*FLAGS, *flags]
    node.start()


def wait_for(condition, what):
    """Polls once a second, so that a measurement includes the work that follows the condition."""
    wait_until(lambda: condition() or time.sleep(1), what, 1800)


def reactor_ms(node, action):
    before = thread_ms(node.process, "reactor")
    action()
    return thread_ms(node.process, "reactor") - before


def longest_task_ms(node, action):
    """Returns an upper bound for the longest task of a reactor during `action`."""
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        running, longest, used = pool.submit(action), 0, thread_ms(node.process, "reactor")
        while not running.done():
            node.call("/metrics").ok()
            before, used = used, thread_ms(node.process, "reactor")
            longest = max(longest, used - before)
        running.result()
    return longest


def forge(rig, segments):
    """Returns a data directory whose node has applied all the forged entries."""
    node = add_node(rig).start()
    # The labels select the shard, so this many pods reach all four shards of each stream.
    for pod in range(40):
        streams = [{"stream": {"app": f"app{i}", "pod": str(pod)},
                    "values": [[str(time.time_ns()), "a line"]]} for i in range(STREAMS)]
        node.call("/loki/api/v1/push", {"streams": streams}).ok()
    node.stop()
    log = ForgedLog(node.data / "groups/1")
    assert len(log.offsets) == 4 * STREAMS, f"the pushes have reached {len(log.offsets)} shards"
    for _ in range(segments):
        log.add_segment()
    log.finish()
    node.start()
    wait_for(lambda: rig.metric("raft_group_committed_entries_total", GROUP) > log.last.index
             and not rig.metric("raft_group_unapplied_entries", GROUP), "the entries are applied")
    # The node saves its summary file meanwhile.
    time.sleep(7)
    node.stop()
    return node.data


def measure(node, cost_of):
    """Returns the cost of each scenario. Those that wait last five seconds."""
    def count_segments():
        return sum(1 for _ in os.scandir(node.data / "groups/1"))

    def set_all(*flags):
        node.logctl("streams", "set", "app*", *flags, "--now", "--yes")

    def delete(share, *flags):
        """Changes all streams, and waits until most of that share of the segments is gone."""
        wanted = count_segments() * (1 - 0.7 * share)
        set_all(*flags)
        wait_for(lambda: count_segments() < wanted, f"{' '.join(flags)} has deleted segments")

    def delete_a_stream():
        node.logctl("streams", "delete", "app0", "--now", "--yes")
        time.sleep(5)

    def idle():
        time.sleep(3)
        return cost_of(lambda: time.sleep(5))

    figures = {"idle": idle(), "streams ls": cost_of(lambda: node.logctl("streams", "ls")),
               "metrics": cost_of(lambda: node.call("/metrics").ok())}
    restart_with(node, "--limits-disk", "80%")
    set_all("--retention-bytes", "100GiB")
    figures["idle with limits"] = idle()
    size = node.logctl_json("streams", "ls")[0]["bytes"]
    figures["size limits, 10%"] = cost_of(lambda: delete(0.1, "--retention-bytes",
                                                         f"{size * 9 // 10}B"))
    set_all("--evict", "never")
    disk_bytes = int(node.cluster.metric("raft_group_disk_bytes", GROUP))
    restart_with(node, "--limits-disk", f"{disk_bytes * 9 // 10}B")
    figures["eviction, 10%"] = cost_of(lambda: delete(0.1, "--evict", "after:0s"))
    figures["deleting a stream"] = cost_of(delete_a_stream)
    figures["expiry of all"] = cost_of(lambda: delete(1, "--retention", "1s"))
    return figures


def main():
    parser = parser_for(__doc__)
    parser.add_argument("builds", nargs="+", type=resolved, metavar="programs",
                        help="the directory of logd and logctl; all builds get the same log")
    parser.add_argument("--segments", default="1000,16000",
                        help="the sizes to measure, from 1000 on [1000,16000]")
    parser.add_argument("--directory", default="/var/tmp",
                        help="needs 72 KiB per segment; /dev/shm is faster [/var/tmp]")
    options = parser.parse_args()
    set_up_process()
    costs, longest = [], []
    for segments in map(int, options.segments.split(",")):
        with Rig(options.builds[0], options.directory, FLAGS) as forger:
            original = forge(forger, segments)
            for programs, rows in itertools.product(options.builds, [costs, longest]):
                with Rig(programs, options.directory, FLAGS) as rig:
                    node = add_node(rig)
                    shutil.copytree(original, node.data)
                    node.start()
                    row = {"programs": programs, "segments": segments}
                    if rows is costs:
                        row |= {"start": 1000 * process_seconds(node.process),
                                "heap, MiB": memory_mib(node.process, "RssAnon")}
                    cost_of = reactor_ms if rows is costs else longest_task_ms
                    rows.append(row | measure(node, functools.partial(cost_of, node)))
                print_run("run", rows[-1])
    for title, rows in ("CPU time in ms", costs), ("Longest task in ms, at most", longest):
        print(f"\n{title}:")
        print_table(rows)


if __name__ == "__main__":
    main()
