#!/usr/bin/env python3
"""Measures what a group with many segments costs its node, at rest and under retention.

    tests/bench/segments_bench.py build/release/bin --segments 1000,16000

One node has one data group, whose log is forged (forged_log.py). Each segment has a batch of each
of 100 shards, as with 200 streams in a cluster with default settings. A week at 1 TB a day makes
13,000 segments per group, and 4 TB per node about 75,000.

The table has CPU times, so a busy machine changes it little. A stall is one task of a reactor that
has used at least 100 ms. The node warns again only when that time has doubled, so the figure is a
lower bound. docs/design/0059-many-segments.md has results.
"""

import argparse
import json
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

    def idle_ms_per_second(self):
        time.sleep(3)
        return self.reactor_ms(lambda: time.sleep(5)) / 5

    def heap_mib(self):
        status = pathlib.Path(f"/proc/{self.process.pid}/status").read_text()
        return int(re.search(r"RssAnon:\s*(\d+)", status)[1]) / 1024

    def longest_stall_ms(self):
        """Covers the time since the last start."""
        stalls = re.findall(r"reactor-\d+ stalled: one task has used (\d+) ms", (self.directory / "log").read_text())
        return max(map(int, stalls), default=0)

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
        node.stop()
    finally:
        node.process.kill()


def measure(node):
    figures = {"start, ms": node.cpu_ms(), "heap, MiB": node.heap_mib(), "idle, ms/s": node.idle_ms_per_second(),
               "streams ls, ms": node.reactor_ms(lambda: node.logctl("streams", "ls")),
               "metrics, ms": node.reactor_ms(lambda: node.request("/metrics"))}
    stalls = [node.longest_stall_ms()]
    node.restart_with("--limits-disk", "80%")
    figures["with limits.disk, ms/s"] = node.idle_ms_per_second()
    node.logctl("streams", "set", "app*", "--retention-bytes", "100GiB", "--yes")
    figures["with size limits, ms/s"] = node.idle_ms_per_second()
    stalls.append(node.longest_stall_ms())

    def count_segments():
        return sum(1 for _ in node.directory.glob("data/groups/1/*.seg"))

    def delete_a_tenth():
        size = json.loads(node.logctl("streams", "ls", "-o", "json").splitlines()[0])["bytes"]
        wanted = count_segments() * 0.93
        node.logctl("streams", "set", "app*", "--retention-bytes", f"{size * 9 // 10}B", "--yes")
        node.wait_for(lambda: count_segments() < wanted, "retention has deleted segments")

    def delete_a_stream():
        node.logctl("streams", "delete", "app0", "--yes")
        time.sleep(5)

    figures["retention of 10%, ms"] = node.reactor_ms(delete_a_tenth)
    figures["deleting a stream, ms"] = node.reactor_ms(delete_a_stream)
    figures["longest stall, ms"] = max(*stalls, node.longest_stall_ms())
    return figures


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("builds", nargs="+", type=lambda text: pathlib.Path(text).resolve(), metavar="programs",
                        help="the directory of logd and logctl; several builds get copies of the same log")
    parser.add_argument("--segments", default="1000,16000", help="the sizes to measure, from 500 on [1000,16000]")
    parser.add_argument("--directory", default="/var/tmp", help="needs 72 KiB per segment [/var/tmp]")
    options = parser.parse_args()
    set_up_process()
    rows = []
    for segments in map(int, options.segments.split(",")):
        with tempfile.TemporaryDirectory(dir=options.directory) as parent:
            original, copy = pathlib.Path(parent, "original"), pathlib.Path(parent, "copy")
            original.mkdir()
            forge(options.builds[0], original, segments)
            for programs in options.builds:
                node = OldNode(programs, shutil.copytree(original, copy), FLAGS)
                try:
                    rows.append({"programs": programs, "segments": segments, **measure(node)})
                finally:
                    node.process.kill()
                    node.process.wait()
                print_run("run", rows[-1])
                shutil.rmtree(copy)
    print_table(rows)


if __name__ == "__main__":
    main()
