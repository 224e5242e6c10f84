"""Measures how much other work on a node delays appends.

    python3 -Bm tests.bench.interference_bench build/release/bin
    python3 -Bm tests.bench.interference_bench old/bin new/bin --rows nothing,tails:1000 \\
        --prepared /var/tmp/prepared

A producer appends 2,000 records of 100 bytes per second on a schedule. Latency is measured from the
scheduled time, so a stall counts for every append that it delays. Each run starts new nodes on a
copy of prepared data, and beside the appends it runs one of these:

  nothing
  compression  the nodes compress a backlog of JSON records
  searches:N   N clients [2] search compressed records for a pattern that no index can answer
  tails:N      N processes [100] of `logctl tail -f -o raw` read the stream of the appends
  formatted:N  the same with the default output, which fills two cores; not run by default
  http:N       the same with curl; not run by default
  kafka:N      the same with kcat; not run by default
  purge        the nodes rewrite every segment after an erasure
  backup       a node writes a scheduled backup to the same disk, at the default rate
  snapshot     an empty node receives compressed segments

Readers and the empty node stand for other machines, so they run at nice 19, and that node stores
its data in /dev/shm. A run is valid only if the work had begun before the measurement, advanced
during it, and was unfinished at its end. Otherwise it is marked, and the exit code is 1. The table
also has the progress of the work, because starving it would be an easy way to keep appends fast.
"""

import collections
import contextlib
import dataclasses
import json
import os
import pathlib
import random
import re
import shutil
import subprocess
import sys
import tempfile
import threading
import time
import typing

from tests.bench import search_data
from tests.bench.append_rig import (Rig, make_parser, medians, print_run, print_table,
                                    process_seconds, result_of, rotated, run_flags, set_up_process)
from tests.harness import wait_until

RECORD_BYTES = 100
# More than the threads of a reader write to wake each other, so that its output shows that it is
# ready.
FIRST_RECORD_BYTES = 2000
NICE = ["nice", "-n", "19"]
NO_COMPRESSION = ["--compress-segments=false", "--search-index=false"]
# The prepared records repeat after this many bytes, which is too far apart for compression to
# notice.
CHUNK_BYTES = 16_000_000
SECRET = "hunter2"
# Its matches are spread evenly, so their number shows how far a search has come.
PATTERN = '~"[a-f]{7}[0-9]"'


def json_chunk():
    records = search_data.service_log(CHUNK_BYTES // 480, 1, time.time() - 3600, time.time())
    return "".join(json.dumps(record, separators=(",", ":")) + "\n"
                   for record in [{"msg": SECRET}, *records])


def dense_chunk():
    """Returns lines that only compress by half. A snapshot of JSON records would end too soon."""
    draw = random.Random(1)
    return "".join(draw.randbytes(4000).hex() + "\n" for _ in range(CHUNK_BYTES // 8000))


def prepare(options, kind):
    """Returns a directory of nodes whose stream `old` has plain, compressed or dense records."""
    prepared = options.prepared / f"{kind}-{options.nodes}-{options.data_mb}"
    if prepared.exists():
        return prepared
    print(f"preparing {prepared}", file=sys.stderr)
    flags = NO_COMPRESSION if kind == "plain" else ["--seal-after", "2s"]
    with Rig(options.builds[0], options.prepared, flags) as rig:
        rig.start(options.nodes)
        rig.logctl("streams", "create", "old", "--shards", "1", "--retention", "forever")
        chunk, megabytes = (dense_chunk(), 2 * options.data_mb) if kind == "dense" else (
            json_chunk(), options.data_mb)
        for _ in range(megabytes * 10**6 // CHUNK_BYTES):
            rig.logctl("append", "old", stdin=chunk)
        if kind != "plain":
            time.sleep(4)  # The last segment is sealed meanwhile.
            rig.wait_until_compressed()
        for node in rig.nodes:
            node.stop()
        rig.directory.rename(prepared)
    return prepared


def create_live_stream(rig):
    """Puts the stream `live` into an empty group, so that prepared data does not change its log."""
    while True:
        rig.logctl("streams", "create", "live", "--shards", "1")
        if rig.groups_of("live") != rig.groups_of("old"):
            return rig.logctl("append", "live", stdin="x" * FIRST_RECORD_BYTES + "\n")
        rig.logctl("streams", "delete", "live", "--now", "--yes")


def evict_from_page_cache(directory):
    """Background work usually finds its segments on the disk only, but a fresh copy is cached."""
    for path in directory.rglob("*.seg"):
        with path.open("rb") as segment:
            os.posix_fadvise(segment.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def wait_for_calm_disk(directory):
    """Returns once no sync has stalled for a while, or after 15 s on a disk that is always slow.

    Preparing a run frees hundreds of megabytes of the page cache. A virtual machine with free page
    reporting returns a part of them to its host every two seconds, which can stop its disk for 100
    ms.
    """
    with tempfile.TemporaryFile(dir=directory) as probe:
        begun = stalled = time.monotonic()
        while (now := time.monotonic()) < min(stalled + 2.3, begun + 15):
            os.pwrite(probe.fileno(), b"x", 0)
            os.fdatasync(probe.fileno())
            if time.monotonic() - now > 0.01:
                stalled = time.monotonic()
            time.sleep(0.002)


def io_bytes(process, name):
    return int(re.search(rf"{name}: (\d+)", pathlib.Path(f"/proc/{process.pid}/io").read_text())[1])


def megabytes_read(nodes):
    return sum(io_bytes(node.process, "rchar") for node in nodes) / 1e6


def megabytes_in(directory):
    total = 0
    for path in directory.rglob("*"):
        with contextlib.suppress(FileNotFoundError):
            total += path.stat().st_size
    return total / 1e6


def start_nice(rig, command, stdout=subprocess.DEVNULL):
    return rig.spawn(*NICE, *command, stdout=stdout)


@dataclasses.dataclass
class Work:
    """Work that has begun. It is not examined during a measurement, so as not to disturb it."""

    # Returns the amount that is done so far.
    done: typing.Callable[[], float]
    is_unfinished: typing.Callable[[], bool]


def rewriting(rig, backlog):
    """Counts the bytes read in all passes over a segment, because a run finishes few segments."""
    before, (group,) = megabytes_read(rig.nodes), rig.groups_of("old")

    def is_unfinished():
        return rig.metric(backlog, f'group="{group}"') > 0
    wait_until(lambda: megabytes_read(rig.nodes) > before + 2 and is_unfinished(),
               f"there is work on {backlog}", 90)
    return Work(lambda: megabytes_read(rig.nodes), is_unfinished)


def compression(rig):
    return rewriting(rig, "raft_group_waiting_segments")


def purge(rig):
    rig.logctl("erase", "old", "--query", SECRET, "--yes")
    return rewriting(rig, "raft_group_unpurged_segments")


def searches(rig, count=2):
    matches, running, ending = [0] * count, {}, threading.Event()

    def repeat(number):
        command = [*NICE, *rig.command("read", "old", "--query", PATTERN, "-o", "json")]
        while not ending.is_set():
            with rig.spawn(*command, stdout=subprocess.PIPE, text=False) as running[number]:
                while not ending.is_set() and (lines := running[number].stdout.read1()):
                    matches[number] += lines.count(b"\n")
            if running[number].returncode != 0:
                return

    def stop():
        ending.set()
        for process in running.values():
            process.kill()
        for thread in threads:
            thread.join()
    threads = [threading.Thread(target=repeat, args=[number]) for number in range(count)]
    for thread in threads:
        thread.start()
    rig.callback(stop)
    wait_until(lambda: all(matches), "every search has a match", 90)
    return Work(lambda: sum(matches), lambda: all(thread.is_alive() for thread in threads))


def readers(rig, count, command):
    """Runs copies of a command that prints a line per record. The progress is the slowest's."""
    # Collecting all output would be a load of its own. The lines of one reader calibrate the bytes
    # of the others.
    output = rig.enter_context(tempfile.NamedTemporaryFile(dir="/dev/shm"))
    processes = [start_nice(rig, command, output),
                 *(start_nice(rig, command) for _ in range(count - 1))]

    def written():
        return [io_bytes(process, "wchar") for process in processes]

    def records():
        lines, sizes = pathlib.Path(output.name).read_bytes().count(b"\n"), written()
        return lines * min(sizes) / sizes[0]
    wait_until(lambda: min(written()) > FIRST_RECORD_BYTES,
               "every reader has printed the first record", 90)
    return Work(records, lambda: all(process.poll() is None for process in processes))


def tails(rig, count=100):
    return readers(rig, count, rig.command("tail", "-f", "live", "-o", "raw"))


def formatted(rig, count=100):
    return readers(rig, count, rig.command("tail", "-f", "live"))


def http(rig, count=100):
    url = rig.leader_of("live").url + "/v1/streams/live/records?follow&last=1"
    return readers(rig, count, ["curl", "-fsSN", url])


def kafka(rig, count=100):
    return readers(rig, count, ["kcat", "-Cqu", "-b", rig.nodes[0].endpoint, "-t", "live", "-o",
                                "beginning"])


def backup(rig):
    store = rig.directory / "backups"
    wait_until(lambda: megabytes_in(store) > 0.5, "the backup has begun", 90)
    return Work(lambda: megabytes_in(store), lambda: not rig.status()["backup"]["exists"])


def snapshot(rig):
    """A second node joins as a learner. Of three, one that leads neither stream is replaced."""
    address = "127.0.0.1:0"
    if len(rig.nodes) > 1:
        leaders = rig.leader_of("live"), rig.leader_of("old")
        lost = next(node for node in reversed(rig.nodes) if node not in leaders)
        lost.stop()
        rig.nodes.remove(lost)
        address = lost.endpoint
    data = rig.enter_context(tempfile.TemporaryDirectory(dir="/dev/shm"))
    start_nice(rig, [rig.programs / "logd", "--listen", address, "--data", data, "--log-level",
                     "error", "--http", "127.0.0.1:0", "--join", rig.nodes[0].endpoint,
                     "--token-file", rig.token])

    def is_transferring():
        return any(0 < node.get("percent_rebuilt", 0) < 99 for node in rig.status()["nodes"])
    wait_until(is_transferring, "the transfer has begun", 90)
    return Work(lambda: megabytes_read(rig.nodes), is_transferring)


Row = collections.namedtuple("Row", "begin data unit")
ROWS = {"nothing": Row(lambda rig: None, "compressed", ""),
        "compression": Row(compression, "plain", "MB/s read"),
        "searches": Row(searches, "compressed", "matches/s"),
        "tails": Row(tails, "compressed", "records/s, slowest"),
        "formatted": Row(formatted, "compressed", "records/s, slowest"),
        "http": Row(http, "compressed", "records/s, slowest"),
        "kafka": Row(kafka, "compressed", "records/s, slowest"),
        "purge": Row(purge, "compressed", "MB/s read"),
        "backup": Row(backup, "compressed", "MB/s stored"),
        "snapshot": Row(snapshot, "dense", "MB/s read")}


def row_of(title):
    return ROWS[title.partition(":")[0]]


def totals(rig, work):
    """Returns the time, and the counters whose rates are reported. Traffic is the machine's."""
    return time.monotonic(), {
        "node cores": sum(process_seconds(node.process) for node in rig.nodes),
        "loopback MB/s":
        int(re.search(r"\blo: *(\d+)", pathlib.Path("/proc/net/dev").read_text())[1]) / 1e6,
        **({"progress": work.done()} if work else {})}


def measure(options, programs, title):
    """Returns the figures of one run, and why it is invalid, or None."""
    row = row_of(title)
    with Rig(programs, options.directory, options.flag, options.tls) as rig:
        # Hard links would be faster, but then deleting a segment would free no blocks.
        shutil.copytree(prepare(options, row.data), rig.directory, dirs_exist_ok=True)
        if row.begin is backup:
            (rig.directory / "backups").mkdir()
            rig.flags = [*rig.flags, "--backup-url", rig.directory / "backups"]
        os.sync()
        if row.begin is not searches:
            evict_from_page_cache(rig.directory)
        wait_for_calm_disk(rig.directory)
        rig.start(options.nodes)
        create_live_stream(rig)
        work = row.begin(rig, *map(int, title.split(":")[1:]))
        producer = rig.start_appends("live", "--rate", options.rate, "--size", RECORD_BYTES,
                                     "--in-flight", "65536", *run_flags(options))
        time.sleep(options.warm_up)
        begun, before = totals(rig, work)
        figures = result_of(producer)
        ended, after = totals(rig, work)
        figures |= {name: (after[name] - before[name]) / (ended - begun) for name in after}
        if work and not work.is_unfinished():
            return figures, "the work ended early"
        return figures, "the work did not advance" if work and figures["progress"] < 0.1 else None


def report(options, runs, faults):
    table = []
    for programs in options.builds:
        for title in options.rows:
            line = {"beside": title, "build": programs, **medians(runs[title, programs])}
            if "progress" in line:
                line["unit"] = row_of(title).unit
            if "nothing" in options.rows:
                alone = medians(runs["nothing", programs])
                line |= {f"{name} ratio": line[f"{name}, ms"] / alone[f"{name}, ms"]
                         for name in ("p50", "p99")}
            if (title, programs) in faults:
                line["INVALID"] = faults[title, programs]
            table.append(line)
    print_table(table)


def main():
    parser = make_parser(__doc__, nodes=1)
    parser.add_argument("--rows", type=lambda text: text.split(","),
                        default="nothing,compression,searches,tails,purge,backup,snapshot")
    parser.add_argument("--rate", type=int, default=2000, help="appends per second [2000]")
    parser.add_argument("--data-mb", type=int, default=500,
                        help="to prepare; raise it if work ends early [500]")
    parser.add_argument("--prepared", type=pathlib.Path,
                        help="keep the prepared data here, and reuse it")
    options = parser.parse_args()
    if unknown := {title.partition(":")[0] for title in options.rows} - ROWS.keys():
        parser.error(f"unknown row {unknown.pop()}; there are: {', '.join(ROWS)}")
    set_up_process()
    runs, faults = collections.defaultdict(list), {}
    with tempfile.TemporaryDirectory(dir=options.directory) as scratch:
        options.prepared = pathlib.Path(options.prepared or scratch).resolve()
        options.prepared.mkdir(parents=True, exist_ok=True)
        for title in options.rows:
            prepare(options, row_of(title).data)
        for turn in range(options.rounds):
            for title in options.rows:
                for programs in rotated(options.builds, turn):
                    figures, fault = measure(options, programs, title)
                    print_run(f"{title}, {programs}" + (f", INVALID ({fault})" if fault else ""),
                              figures)
                    runs[title, programs].append(figures)
                    if fault:
                        faults[title, programs] = fault
    if runs:
        report(options, runs, faults)
    return 1 if faults else 0


if __name__ == "__main__":
    sys.exit(main())
