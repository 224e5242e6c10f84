"""Measures how long a newcomer waits for `./dev demo` and `./dev test`.

    python3 -Bm tests.bench.build_bench HEAD~10 HEAD

Each commit is cloned into a temporary directory, and built there with an empty compiler cache.
Installing the packages is not measured. Leave the machine idle, because other work slows the
compiler even in CPU time.

With several commits, the last columns have the ratios to the first. The speed of a virtual machine
changes within minutes, so the commits are compiled at the same time, and the wall times of the
builds are left out. That needs 5 GB of memory per core for each commit. Their tests run one after
the other.
"""

import argparse
import concurrent.futures
import os
import pathlib
import subprocess
import sys
import tempfile
import time

from tests.bench.append_rig import print_run, print_table
from tests.harness import ROOT


def dev(checkout, *arguments):
    """Runs a command of ./dev, and returns its CPU time and its wall time in seconds."""
    environment = os.environ | {"CCACHE_DIR": str(checkout.parent / "ccache")}
    started = time.monotonic()
    with subprocess.Popen(["./dev", *arguments], cwd=checkout, env=environment,
                          stdin=subprocess.DEVNULL, stdout=sys.stderr) as process:
        _, status, usage = os.wait4(process.pid, 0)
        process.returncode = os.waitstatus_to_exitcode(status)
    if process.returncode != 0:
        sys.exit(f"`./dev {' '.join(arguments)}` failed in {checkout}")
    return usage.ru_utime + usage.ru_stime, time.monotonic() - started


def clone(commit, checkout):
    subprocess.run(["git", "clone", "--quiet", "--no-checkout", ROOT, checkout], check=True)
    subprocess.run(["git", "-C", checkout, "checkout", "--quiet", commit], check=True)
    dev(checkout, "setup")
    return checkout


def build_together(checkouts, name, *arguments):
    """Runs a command of ./dev in all checkouts at once, and returns the figures of each."""
    with concurrent.futures.ThreadPoolExecutor(len(checkouts)) as pool:
        times = list(pool.map(lambda checkout: dev(checkout, *arguments), checkouts))
    runs = [{f"{name}, CPU s": cpu} | ({f"{name}, wall s": wall} if len(times) == 1 else {})
            for cpu, wall in times]
    for checkout, figures in zip(checkouts, runs):
        print_run(checkout, figures)
    return runs


def measure(checkouts):
    demos = build_together(checkouts, "demo", "demo")
    # With -N, ctest only lists the tests.
    builds = build_together(checkouts, "test build", "test", "-N", "--quiet")
    runs = [demo | build for demo, build in zip(demos, builds)]
    for checkout, figures in zip(checkouts, runs):
        usage = subprocess.check_output(["du", "-sm", checkout / "build/dev"], text=True)
        figures["build/dev, MiB"] = int(usage.split()[0])
        figures["test run, CPU s"], figures["test run, wall s"] = dev(checkout, "test")
        print_run(checkout, figures)
    return runs


def processor():
    with open("/proc/cpuinfo", encoding="utf-8") as lines:
        names = (line.split(":")[1].strip() for line in lines if line.startswith("model name"))
        return next(names, os.uname().machine)


def main():
    parser = argparse.ArgumentParser(description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("commits", nargs="+", metavar="COMMIT")
    parser.add_argument("--directory", default="/var/tmp",
                        help="where to build; a commit needs up to 6 GB (default: %(default)s)")
    parser.add_argument("--keep", action="store_true",
                        help="keep the clones, for example to compare their programs")
    arguments = parser.parse_args()
    # Resolve all names first, so that a typo does not show only after an hour.
    hashes = [subprocess.check_output(["git", "rev-parse", "--verify", f"{name}^{{commit}}"],
                                      cwd=ROOT, text=True).strip() for name in arguments.commits]
    with tempfile.TemporaryDirectory(dir=arguments.directory, delete=not arguments.keep) as parent:
        checkouts = [clone(commit, pathlib.Path(parent, str(index), "lignum"))
                     for index, commit in enumerate(hashes)]
        runs = list(zip(arguments.commits, measure(checkouts)))

    first_name, first = runs[0]
    print(f"{os.process_cpu_count()} cores of {processor()}")
    print_table([{"": figure} | {name: round(run[figure]) for name, run in runs} |
                 {f"{name} ÷ {first_name}": f"{run[figure] / first[figure]:.2f}"
                  for name, run in runs[1:]} for figure in first])


if __name__ == "__main__":
    main()
