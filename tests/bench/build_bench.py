"""Measures how long a newcomer waits for `./dev demo` and `./dev test`.

    python3 -Bm tests.bench.build_bench v1.1.0 HEAD

Each commit is cloned into a temporary directory, and built there with an empty compiler cache.
Installing the packages is not measured. With several commits, the last columns have the ratios to
the first. Leave the machine idle, because other work slows the compiler even in CPU time.
"""

import argparse
import os
import pathlib
import resource
import subprocess
import sys
import tempfile
import time

from tests.bench.append_rig import print_run, print_table
from tests.harness import ROOT


def children_cpu_seconds():
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def dev(checkout, command):
    """Runs a command of ./dev, and returns its CPU time and its wall time in seconds."""
    environment = os.environ | {"CCACHE_DIR": str(checkout.parent / "ccache")}
    cpu, wall = children_cpu_seconds(), time.monotonic()
    subprocess.run(["./dev", command], cwd=checkout, env=environment, stdin=subprocess.DEVNULL,
                   stdout=sys.stderr, check=True)
    return children_cpu_seconds() - cpu, time.monotonic() - wall


def measure(commit, parent):
    with tempfile.TemporaryDirectory(dir=parent) as directory:
        checkout = pathlib.Path(directory, "lignum")
        subprocess.run(["git", "clone", "--quiet", "--no-checkout", ROOT, checkout], check=True)
        subprocess.run(["git", "-C", checkout, "checkout", "--quiet", commit], check=True)
        dev(checkout, "setup")
        figures = {}
        figures["demo, CPU s"], figures["demo, wall s"] = dev(checkout, "demo")
        figures["test build, CPU s"], figures["test build, wall s"] = dev(checkout, "build")
        usage = subprocess.check_output(["du", "-sm", checkout / "build/dev"], text=True)
        figures["build/dev, MiB"] = int(usage.split()[0])
        figures["test run, CPU s"], figures["test run, wall s"] = dev(checkout, "test")
        return figures


def processor():
    with open("/proc/cpuinfo", encoding="utf-8") as lines:
        names = (line.split(":")[1].strip() for line in lines if line.startswith("model name"))
        return next(names, os.uname().machine)


def main():
    parser = argparse.ArgumentParser(description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("commits", nargs="+", metavar="COMMIT")
    parser.add_argument("--directory", default="/var/tmp",
                        help="where to build; needs 6 GB (default: %(default)s)")
    arguments = parser.parse_args()
    # Resolve all names first, so that a typo does not show only after an hour.
    hashes = [subprocess.check_output(["git", "rev-parse", "--verify", f"{name}^{{commit}}"],
                                      cwd=ROOT, text=True).strip() for name in arguments.commits]
    runs = []
    for name, commit in zip(arguments.commits, hashes):
        runs.append((name, measure(commit, arguments.directory)))
        print_run(*runs[-1])

    first_name, first = runs[0]
    print(f"{os.process_cpu_count()} cores of {processor()}")
    print_table([{"": figure} | {name: round(run[figure]) for name, run in runs} |
                 {f"{name} ÷ {first_name}": f"{run[figure] / first[figure]:.2f}"
                  for name, run in runs[1:]} for figure in first])


if __name__ == "__main__":
    main()
