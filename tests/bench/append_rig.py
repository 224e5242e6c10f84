"""The clusters, options and tables that the measurements of appends in this directory share."""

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
import tempfile
import urllib.request

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1] / "compatibility"))

from cluster import Cluster, wait_until  # noqa: E402, F401


class Rig(Cluster):
    """A cluster in a temporary directory below `parent`. Its clients use TLS only if `tls` is set."""

    def __init__(self, programs, parent, flags=(), tls=False):
        directory = tempfile.TemporaryDirectory(dir=parent)
        super().__init__(programs, pathlib.Path(directory.name), flags)
        self.enter_context(directory)
        self.tls = tls

    def command(self, *words, login=None, **options):
        # A client that has the token encrypts its connections.
        return super().command(*words, login=["-q", *(["--token-file", self.token] if self.tls else [])], **options)

    def metric(self, name, label=""):
        """Returns the sum of a metric over all nodes, and over the series that have `label`."""
        total = 0
        for node in self.nodes:
            with urllib.request.urlopen(f"http://{node.http_host}:{node.port()}/metrics", timeout=60) as reply:
                values = re.findall(rf"^lignum_{name}\b\S*{label}\S* (\S+)$", reply.read().decode(), re.M)
            total += sum(map(float, values))
        return total

    def status(self):
        """Ignores the exit code, which is not 0 while a node is being replaced."""
        return json.loads(self.run("cluster", "status", "-o", "json").stdout)

    def groups_of(self, stream):
        return [shard["group"] for shard in self.json("streams", "describe", stream)[0]["shards"]]

    def leader_of(self, stream):
        """Returns the node that leads the first shard."""
        return self.nodes[self.status()["groups"][self.groups_of(stream)[0]]["leader"] - 1]

    def start_appends(self, stream, *flags):
        return self.spawn("bench", "append", "--stream", stream, "--no-baseline", *flags, stdout=subprocess.PIPE)


def run_flags(options):
    """Returns the flags of `logctl bench` for one run."""
    return ["--warmup", f"{options.warm_up * 1000:.0f}ms", "--duration", f"{options.seconds * 1000:.0f}ms",
            "--repeat", "1", "-o", "json"]


def result_of(process, side="append"):
    """Waits for `logctl bench`, and returns its throughput and latencies."""
    output, _ = process.communicate()
    assert process.returncode == 0, f"{process.args}: exit {process.returncode}"
    result = json.loads(output)[side]
    return {"records/s": result["records_per_second"],
            **{f"{name}, ms": result["latency_us"][name] / 1000 for name in ("p50", "p90", "p99", "max")}}


def threads_of(process):
    return sorted(map(int, os.listdir(f"/proc/{process.pid}/task")))


def make_parser(description, nodes):
    def path(text):
        return pathlib.Path(text).resolve()
    parser = argparse.ArgumentParser(description=description, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("builds", nargs="+", type=path, metavar="programs",
                        help="the directory of logd and logctl; the runs of several builds are interleaved")
    parser.add_argument("--nodes", type=int, choices=[1, 3], default=nodes)
    parser.add_argument("--seconds", type=float, default=3, help="of each measurement [3]")
    parser.add_argument("--warm-up", type=float, default=0.5, help="seconds of appends before each measurement [0.5]")
    parser.add_argument("--rounds", type=int, default=5, help="the tables have their medians [5]")
    parser.add_argument("--directory", type=path, default="/var/tmp", help="on the disk to measure [/var/tmp]")
    parser.add_argument("--tls", action="store_true", help="encrypt the connections of logctl")
    parser.add_argument("--flag", action="append", default=[], help="for logd, as in --flag=--reactor-threads=2")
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
    print(f"{title}:", "; ".join(f"{name} {cell(value)}" for name, value in figures.items()), file=sys.stderr)


def print_table(rows):
    """Prints dictionaries as a Markdown table, with a column for each key."""
    names = list(dict.fromkeys(name for row in rows for name in row))
    lines = [names, ["---"] * len(names), *([cell(row.get(name, "")) for name in names] for row in rows)]
    widths = [max(map(len, column)) for column in zip(*lines)]
    print()
    for line in lines:
        print("|", " | ".join(map(str.rjust, line, widths)), "|")
