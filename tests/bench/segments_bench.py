#!/usr/bin/env python3
"""Measures what a group with many segments costs its node, at rest and under retention.

    tests/bench/segments_bench.py build/release/bin --segments 1000,16000

One node has one data group, whose log is forged (forged_log.py). Each segment has a batch of each
of 100 shards, as with 200 streams in a cluster with default settings. A week at 1 TB a day makes
13,000 segments per group, and 4 TB per node about 75,000.

The tables have CPU times, so a busy machine changes them little. The second one is from a repetition
in which a client requests the metrics all the time. The group's reactor answers between its tasks, so
the CPU time that it uses from one reply to the next is an upper bound for its longest task.
docs/design/0059-many-segments.md has results.
"""

import argparse
import concurrent.futures
import itertools
import json
import os
import pathlib
import re
import shutil
import tempfile
import time

from append_rig import print_run, print_table, set_up_process
from cluster import Node, output_of, run
from forged_log import ForgedLog

STREAMS = 25
# The forged segments stay plain, because compressing them would take far longer than the measurement.
FLAGS = ["--groups", "1", "--reactor-threads", "2", "--compress-segments=false", "--search-index=false"]


class OldNode(Node):
    """A node that may take long to start."""

    start_seconds = 1800

    def logctl(self, *words):
        return output_of(run(self.programs / "logctl", "-e", self.endpoint, "--timeout", "5m", *words))

    def metric(self, name):
        return sum(map(float, re.findall(rf'^lignum_{name}{{group="1"}} (\S+)$', self.request("/metrics"), re.M)))

    def cpu_ms(self, thread=""):
        """Returns the CPU time of the threads whose names begin with `thread`."""
        tasks = pathlib.Path(f"/proc/{self.process.pid}/task").iterdir()
        return sum(int((task / "schedstat").read_text().split()[0])
                   for task in tasks if (task / "comm").read_text().startswith(thread)) / 1e6

    def reactor_ms(self, action):
        before = self.cpu_ms("reactor")
        action()
        return self.cpu_ms("reactor") - before

    def process_cpu_ms(self):
        """Includes the threads that have ended, but has a resolution of 10 ms."""
        fields = pathlib.Path(f"/proc/{self.process.pid}/stat").read_text().split()
        return 1000 * (int(fields[13]) + int(fields[14])) / os.sysconf("SC_CLK_TCK")

    def heap_mib(self):
        status = pathlib.Path(f"/proc/{self.process.pid}/status").read_text()
        return int(re.search(r"RssAnon:\s*(\d+)", status)[1]) / 1024

    def longest_task_ms(self, action):
        """Returns an upper bound for the longest task of a reactor during `action`."""
        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            running, longest, used = pool.submit(action), 0, self.cpu_ms("reactor")
            while not running.done():
                self.request("/metrics")
                before, used = used, self.cpu_ms("reactor")
                longest = max(longest, used - before)
            running.result()
        return longest

    def restart_with(self, *flags):
        self.stop()
        self.flags = [*FLAGS, *flags]
        self.restart()

    def wait_for(self, condition, what):
        deadline = time.monotonic() + self.start_seconds
        while not condition():
            assert time.monotonic() < deadline, f"timed out waiting until {what}"
            time.sleep(1)


def forge(programs, directory, segments):
    """Creates a data directory whose node has applied all the forged entries."""
    node = OldNode(programs, directory, FLAGS)
    try:
        # The labels select the shard, so this many pods reach all four shards of each stream.
        for pod in range(40):
            streams = [{"stream": {"app": f"app{i}", "pod": str(pod)}, "values": [[str(time.time_ns()), "a line"]]}
                       for i in range(STREAMS)]
            node.request("/loki/api/v1/push", json.dumps({"streams": streams}).encode(),
                         {"Content-Type": "application/json"})
        node.stop()
        log = ForgedLog(directory / "data/groups/1")
        assert len(log.offsets) == 4 * STREAMS, f"the pushes have reached {len(log.offsets)} shards"
        for _ in range(segments):
            log.add_segment()
        log.finish()
        node.restart()
        node.wait_for(lambda: node.metric("raft_group_committed_entries_total") > log.last.index and
                      not node.metric("raft_group_unapplied_entries"), "the entries are applied")
        # The node saves its summary file meanwhile.
        time.sleep(7)
        node.stop()
    finally:
        node.process.kill()


def measure(node, cost_of):
    """Returns the cost of each scenario. Those that wait last five seconds."""
    def count_segments():
        return sum(1 for _ in os.scandir(node.directory / "data/groups/1"))

    def set_all(*flags):
        node.logctl("streams", "set", "app*", *flags, "--now", "--yes")

    def delete(share, *flags):
        """Changes the settings of all streams, and waits until most of that share of the segments is gone."""
        wanted = count_segments() * (1 - 0.7 * share)
        set_all(*flags)
        node.wait_for(lambda: count_segments() < wanted, f"{' '.join(flags)} has deleted segments")

    def delete_a_stream():
        node.logctl("streams", "delete", "app0", "--now", "--yes")
        time.sleep(5)

    def idle():
        time.sleep(3)
        return cost_of(lambda: time.sleep(5))

    figures = {"idle": idle(), "streams ls": cost_of(lambda: node.logctl("streams", "ls")),
               "metrics": cost_of(lambda: node.request("/metrics"))}
    node.restart_with("--limits-disk", "80%")
    set_all("--retention-bytes", "100GiB")
    figures["idle with limits"] = idle()
    size = json.loads(node.logctl("streams", "ls", "-o", "json").splitlines()[0])["bytes"]
    figures["size limits, 10%"] = cost_of(lambda: delete(0.1, "--retention-bytes", f"{size * 9 // 10}B"))
    set_all("--evict", "never")
    disk_bytes = int(node.metric("raft_group_disk_bytes"))
    node.restart_with("--limits-disk", f"{disk_bytes * 9 // 10}B")
    figures["eviction, 10%"] = cost_of(lambda: delete(0.1, "--evict", "after:0s"))
    figures["deleting a stream"] = cost_of(delete_a_stream)
    figures["expiry of all"] = cost_of(lambda: delete(1, "--retention", "1s"))
    return figures


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("builds", nargs="+", type=lambda text: pathlib.Path(text).resolve(), metavar="programs",
                        help="the directory of logd and logctl; several builds get copies of the same log")
    parser.add_argument("--segments", default="1000,16000", help="the sizes to measure, from 1000 on [1000,16000]")
    parser.add_argument("--directory", default="/var/tmp",
                        help="needs 72 KiB per segment; /dev/shm is faster [/var/tmp]")
    options = parser.parse_args()
    set_up_process()
    costs, longest = [], []
    for segments in map(int, options.segments.split(",")):
        with tempfile.TemporaryDirectory(dir=options.directory) as parent:
            original, copy = pathlib.Path(parent, "original"), pathlib.Path(parent, "copy")
            original.mkdir()
            forge(options.builds[0], original, segments)
            for programs, rows in itertools.product(options.builds, [costs, longest]):
                node = OldNode(programs, shutil.copytree(original, copy), FLAGS)
                try:
                    row = {"programs": programs, "segments": segments}
                    if rows is costs:
                        row |= {"start": node.process_cpu_ms(), "heap, MiB": node.heap_mib()}
                    rows.append(row | measure(node, node.reactor_ms if rows is costs else node.longest_task_ms))
                finally:
                    node.process.kill()
                    node.process.wait()
                print_run("run", rows[-1])
                shutil.rmtree(copy)
    for title, rows in ("CPU time in ms", costs), ("Longest task in ms, at most", longest):
        print(f"\n{title}:")
        print_table(rows)


if __name__ == "__main__":
    main()
