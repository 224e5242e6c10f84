"""The clusters, options and tables that the benchmarks in this directory share."""

import argparse
import json
import os
import pathlib
import re
import resource
import signal
import statistics
import subprocess
import sys
import time

from tests.harness import Cluster, wait_until
from tests.harness.network import status_of

# For the option `env` of a node: limits.memory gets its default, which depends on the machine.
DEFAULT_MEMORY = {"LOGD_LIMITS_MEMORY": None}


class PatientCluster(Cluster):
    """Allows for commands that move gigabytes."""

    timeout = "60s"

    def run(self, *command, timeout=1800, **options):
        return super().run(*command, timeout=timeout, **options)


class Rig(PatientCluster):
    """A cluster in a temporary directory below `parent`. Its clients use TLS if `tls` is set."""

    def __init__(self, programs, parent, flags=(), tls=False):
        super().__init__(programs, flags, parent=parent)
        self.use_token = tls

    def command(self, *words, **options):
        return super().command("-q", *words, **options)

    def start(self, count, *flags, **options):
        super().start(count, *flags, **options)
        self.wait_ready()

    def wait_ready(self):
        """Waits until no node has anything left to do that would disturb a measurement."""
        wait_until(lambda: all(status_of(node.url + "/readyz") == 200 for node in self.nodes),
                   "all nodes are ready", 180)
        if len(self.nodes) >= 3:
            self.wait_until_replicated()
            wait_until(lambda: self.run_logctl("cluster", "status").returncode == 0,
                       "the cluster is healthy", 90)

    def metric(self, name, label=""):
        """Returns the sum of a metric over all nodes, and over the series that have `label`."""
        return sum(value for node in self.nodes for series, value in node.metrics().items()
                   if series.partition("{")[0] == name and label in series)

    def wait_until_compressed(self):
        wait_until(lambda: not self.metric("raft_group_waiting_segments"), seconds=1800)

    def groups_of(self, stream):
        shards = self.logctl_json("streams", "describe", stream)[0]["shards"]
        return [shard["group"] for shard in shards]

    def start_appends(self, stream, *flags):
        return self.spawn_logctl("bench", "append", "--stream", stream, "--no-baseline", *flags,
                                 stdout=subprocess.PIPE)


def run_flags(options):
    """Returns the flags of `logctl bench` for one run."""
    return ["--warmup", f"{options.warm_up * 1000:.0f}ms",
            "--duration", f"{options.seconds * 1000:.0f}ms", "--repeat", "1", "-o", "json"]


def result_of(process, side="append"):
    """Waits for `logctl bench`, and returns its throughput and latencies."""
    output, _ = process.communicate()
    assert process.returncode == 0, f"{process.args}: exit {process.returncode}"
    result = json.loads(output)[side]
    return {"records/s": result["records_per_second"],
            **{f"{name}, ms": result["latency_us"][name] / 1000
               for name in ("p50", "p90", "p99", "max")}}


def threads_of(process):
    return sorted(map(int, os.listdir(f"/proc/{process.pid}/task")))


def thread_ms(process, prefix):
    """Returns the CPU time of the threads whose names begin with `prefix`."""
    tasks = pathlib.Path(f"/proc/{process.pid}/task").iterdir()
    return sum(int((task / "schedstat").read_text().split()[0])
               for task in tasks if (task / "comm").read_text().startswith(prefix)) / 1e6


def process_seconds(process):
    """Returns the CPU time of a process, including that of its threads that have ended."""
    # This is the clock that clock_getcpuclockid() returns on Linux.
    return time.clock_gettime(~process.pid << 3 | 2)


def memory_mib(process, name):
    """Returns a figure of /proc/PID/status, such as VmRSS."""
    status = pathlib.Path(f"/proc/{process.pid}/status").read_text()
    return int(re.search(rf"{name}:\s*(\d+)", status)[1]) / 1024


def resolved(text):
    return pathlib.Path(text).resolve()


def parser_for(description):
    return argparse.ArgumentParser(description=description,
                                   formatter_class=argparse.RawDescriptionHelpFormatter)


def make_parser(description, nodes):
    parser = parser_for(description)
    parser.add_argument("builds", nargs="+", type=resolved, metavar="programs",
                        help="the directory of logd and logctl; several builds take turns")
    parser.add_argument("--nodes", type=int, choices=[1, 3], default=nodes)
    parser.add_argument("--seconds", type=float, default=3, help="of each measurement [3]")
    parser.add_argument("--warm-up", type=float, default=0.5,
                        help="seconds of appends before each measurement [0.5]")
    parser.add_argument("--rounds", type=int, default=5, help="the tables have their medians [5]")
    parser.add_argument("--directory", type=resolved, default="/var/tmp",
                        help="on the disk to measure [/var/tmp]")
    parser.add_argument("--tls", action="store_true", help="encrypt the connections of logctl")
    parser.add_argument("--flag", action="append", default=[],
                        help="for logd, as in --flag=--reactor-threads=2")
    return parser


def set_up_process():
    """Lets this process inspect its children, and makes it stop them when it is terminated."""
    os.environ.update(LIGNUM_CORE_DUMPS="1", no_proxy="*")

    def interrupt(number, _):
        signal.signal(number, signal.SIG_IGN)
        sys.exit("interrupted")
    for number in signal.SIGTERM, signal.SIGHUP:
        signal.signal(number, interrupt)
    _, files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files, files))


def rotated(items, turn):
    """Varies the order between rounds, because a run can be affected by the one before it."""
    turn %= len(items)
    return items[turn:] + items[:turn]


def medians(runs):
    return {name: statistics.median(run[name] for run in runs) for name in runs[0]}


def cell(value):
    if not isinstance(value, (int, float)):
        return str(value)
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"


def print_run(title, figures):
    print(f"{title}:", "; ".join(f"{name} {cell(value)}" for name, value in figures.items()),
          file=sys.stderr)


def print_table(rows):
    """Prints dictionaries as a Markdown table, with a column for each key."""
    names = list(dict.fromkeys(name for row in rows for name in row))
    lines = [names, ["---"] * len(names),
             *([cell(row.get(name, "")) for name in names] for row in rows)]
    widths = [max(map(len, column)) for column in zip(*lines)]
    print()
    for line in lines:
        print("|", " | ".join(map(str.rjust, line, widths)), "|")
