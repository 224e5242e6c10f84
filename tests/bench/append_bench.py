"""Compares the throughput of replicated appends with the baseline of this machine.

    python3 -Bm tests.bench.append_bench build/release/bin
    python3 -Bm tests.bench.append_bench old/bin new/bin --workloads 100x64,1KiBx1024 --counts

A workload is a record size and a number of appends in flight. In each round it runs once against
the baseline (`logctl bench baseline` of the last build), and once against a new cluster of each
build. A ratio is the median of the ratios within the rounds. The nodes exist only during their own
run, because they would otherwise compress their backlog during the baseline's.

A node can raise its throughput in a short run by postponing the compression of its segments. The
column "backlog" has the segments per node that still wait for it at the end. --drain waits until
they are compressed, and adds the records/s with that time included.

--counts adds what the servers together, and the client, spend per record and per flush of one
replica. It requires root and a mounted tracefs, and makes every system call slightly slower.
"""

import collections
import contextlib
import ctypes
import os
import pathlib
import platform
import statistics
import struct
import subprocess
import time

from tests.bench.append_rig import (Rig, make_parser, medians, print_run, print_table, result_of,
                                    rotated, run_flags, set_up_process, threads_of)

BASELINE = "baseline"
# From <linux/perf_event.h>.
SOFTWARE, TRACEPOINT = 1, 2
TASK_CLOCK, PAGE_FAULTS, CONTEXT_SWITCHES = 1, 2, 3
COSTS = ["system calls", "switches", "page faults", "CPU us"]


def open_counter(cleanup, kind, event, thread):
    """Returns a descriptor from perf_event_open(2). It includes threads that `thread` starts."""
    inherit, size = 2, 64
    attributes = struct.pack("IIQ24xQ16x", kind, size, event, inherit)
    number = {"x86_64": 298, "aarch64": 241}[platform.machine()]
    descriptor = ctypes.CDLL(None, use_errno=True).syscall(number, attributes, thread, -1, -1,
                                                           ctypes.c_ulong(0))
    if descriptor < 0:
        raise OSError(ctypes.get_errno(), f"perf_event_open: {os.strerror(ctypes.get_errno())}")
    cleanup.callback(os.close, descriptor)
    return descriptor


def count_events(cleanup, threads):
    """Returns a function for the totals of these threads since now, even after they have ended."""
    def tracepoint(name):
        return TRACEPOINT, int(pathlib.Path("/sys/kernel/tracing/events", name, "id").read_text())
    events = {"system calls": tracepoint("raw_syscalls/sys_enter"),
              "switches": (SOFTWARE, CONTEXT_SWITCHES),
              "page faults": (SOFTWARE, PAGE_FAULTS), "CPU us": (SOFTWARE, TASK_CLOCK),
              "flushes": tracepoint("syscalls/sys_enter_fdatasync")}
    counters = collections.defaultdict(list)
    for thread in threads:
        with contextlib.suppress(ProcessLookupError):
            for name, event in events.items():
                counters[name].append(open_counter(cleanup, *event, thread))
    return lambda: {name: sum(struct.unpack("Q", os.read(each, 8))[0] for each in descriptors) /
                    (1000 if name == "CPU us" else 1) for name, descriptors in counters.items()}


def rates(options, begun, sides):
    """Returns each side's events per second in the measured part of a run that began at `begun`."""
    def read_at(seconds):
        time.sleep(max(0, begun + seconds - time.monotonic()))
        return time.monotonic(), {(side, name): total for side, read in sides.items()
                                  for name, total in read().items()}
    # The margin keeps the cleanup after the run out of the counts.
    first, before = read_at(options.warm_up)
    last, after = read_at(options.warm_up + options.seconds - 0.02)
    return {key: (after[key] - before[key]) / (last - first) for key in after}


def wait_for_threads(process, count):
    """Polls more often than wait_until(), because the measurement is timed from this moment."""
    while len(threads := threads_of(process)) < count:
        assert process.poll() is None, f"{process.args}: exit {process.returncode}"
        time.sleep(0.003)
    return threads


def run_baseline(options, flags):
    """Returns the result of a run, and its rates of events."""
    with Rig(options.builds[-1], options.directory) as rig:
        process = rig.spawn(rig.programs / "logctl", "-q", "bench", "baseline", "--dir",
                            rig.directory, "--replicas", options.nodes, *flags,
                            stdout=subprocess.PIPE)
        events = {}
        if options.counts:
            # The main thread prepares the files, starts two threads for each replica, and is then
            # the client.
            wait_for_threads(process, 1 + 2 * options.nodes)
            begun = time.monotonic()
            time.sleep(options.warm_up / 4)
            events = rates(options, begun,
                           {"servers": count_events(rig, set(threads_of(process)) - {process.pid}),
                            "client": count_events(rig, [process.pid])})
        return result_of(process, "baseline"), events


def backlog_of(options, rig, result):
    """Returns the figures about the compression that a run which has just ended has left undone."""
    ended = time.monotonic()
    figures = {"backlog": rig.metric("raft_group_waiting_segments") / options.nodes}
    if options.drain:
        rig.wait_until_compressed()
        loaded = options.warm_up + options.seconds
        figures["with drain"] = result["records/s"] * loaded / (loaded + time.monotonic() - ended)
    return figures


def run_cluster(options, programs, flags):
    """Returns like run_baseline()."""
    # With more groups, the new cluster would still be moving their leaders during the run.
    with Rig(programs, options.directory, ["--groups", "1", *options.flag], options.tls) as rig:
        rig.start(options.nodes)
        rig.logctl("streams", "create", "bench", "--shards", "1")
        process, events = rig.start_appends("bench", *flags), {}
        if options.counts:
            wait_for_threads(process, 2)
            begun = time.monotonic()
            servers = count_events(rig, [thread for node in rig.nodes
                                         for thread in threads_of(node.process)])
            events = rates(options, begun, {
                "client": count_events(rig, threads_of(process)),
                # A node also syncs other files than its log.
                "servers": lambda: servers() | {
                    "flushes": rig.metric("flush_duration_seconds_count")}})
        result = result_of(process)
        return result | backlog_of(options, rig, result), events


def costs_of(options, result, events):
    """Returns one line for each table of counts."""
    records, flushes = result["records/s"], events["servers", "flushes"]
    return {"servers, per record": {name: events["servers", name] / records for name in COSTS},
            "servers, per flush": {name: events["servers", name] / flushes for name in COSTS} |
                                  {"records": records * options.nodes / flushes},
            "client, per record": {name: events["client", name] / records for name in COSTS}}


def report(options, results, costs):
    for title, lines in costs.items():
        print_table([{title: workload, "build": build, **medians(runs)}
                     for (workload, build), runs in lines.items()])
    table = []
    for (workload, build), runs in results.items():
        table.append({"workload": workload, "build": build, **medians(runs)})
        if build != BASELINE and not options.no_baseline:
            ratios = [run["records/s"] / limit["records/s"]
                      for run, limit in zip(runs, results[workload, BASELINE])]
            table[-1] |= {"ratio": statistics.median(ratios),
                          "range": f"{min(ratios):.2f} to {max(ratios):.2f}"}
    for build in [] if options.no_baseline else options.builds:
        ratio = statistics.median(line["ratio"] for line in table if line["build"] == build)
        table.append({"workload": "median", "build": build, "ratio": ratio})
    print_table(table)


def main():
    parser = make_parser(__doc__, nodes=3)
    parser.add_argument("--workloads", type=lambda text: text.split(","),
                        default="100x1,100x64,100x1024,1KiBx64,1KiBx1024,16KiBx64")
    parser.add_argument("--counts", action="store_true",
                        help="count system calls, switches, page faults and CPU time")
    parser.add_argument("--drain", action="store_true",
                        help="also measure the time to compress the backlog")
    parser.add_argument("--no-baseline", action="store_true", help="only compare the builds")
    options = parser.parse_args()
    set_up_process()
    results = collections.defaultdict(list)
    costs = collections.defaultdict(lambda: collections.defaultdict(list))
    for turn in range(options.rounds):
        for workload in options.workloads:
            size, in_flight = workload.split("x")
            flags = ["--size", size, "--in-flight", in_flight, *run_flags(options)]
            for build in rotated(([] if options.no_baseline else [BASELINE]) + options.builds,
                                 turn):
                os.sync()
                result, events = (run_baseline(options, flags) if build == BASELINE
                                  else run_cluster(options, build, flags))
                print_run(f"{workload}, {build}", result)
                results[workload, build].append(result)
                for title, line in costs_of(options, result, events).items() if events else ():
                    costs[title][workload, build].append(line)
    report(options, results, costs)


if __name__ == "__main__":
    main()
