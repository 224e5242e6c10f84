"""Pushes many gigabytes into one node under retention, with searches, and charts how it holds up.

    python3 -Bm tests.bench.volume_bench build/release/bin --gb 30 --chart volume.svg

The node has default settings. It receives Loki pushes for 25 streams at a fixed rate, of which four
fifths keep only their newest records, so that it deletes, rewrites and merges segments all the
time. Beside that, one client looks up a trace ID in all streams every ten seconds.

The chart and the table show the memory, the latency of pushes and searches, and the compression
backlog over time. None of them should keep rising. The run fails if a stream without a retention
limit does not end with exactly the lines that were sent.
"""

import concurrent.futures
import pathlib
import random
import re
import statistics
import time

from tests.bench.append_rig import (memory_mib, parser_for, print_run, print_table, resolved,
                                    set_up_process)
from tests.bench.ingest_bench import HOSTS, IngestRig, json_lines, labels_of, snappy
from tests.harness.protobuf import field, varint
from tests.harness.push import PROTOBUF

STREAMS, KEPT_STREAMS, SENDERS, STREAMS_PER_PUSH = 25, 5, 4, 10
# The streams that keep everything are quiet ones.
LINES, KEPT_LINES = 100, 5
# Generating lines costs more than storing them, so they repeat, but too far apart for compression
# to notice.
POOL_BYTES = 600e6
# Stands for the seconds of a timestamp, and has their length. It cannot occur in a line.
SECONDS = b"\x08\xff\xfe\xfd\xfc\x07\x10"


def make_push():
    """Returns a push's uncompressed body, the size of its lines, and how many are to be kept."""
    host, streams, size, kept = random.randrange(HOSTS), [], 0, 0
    for app in random.sample(range(STREAMS), STREAMS_PER_PUSH):
        lines = json_lines(KEPT_LINES if app < KEPT_STREAMS else LINES)
        size += sum(map(len, lines))
        kept += len(lines) if app < KEPT_STREAMS else 0
        selector = "{" + ",".join(f'{name}="{value}"'
                                  for name, value in labels_of(app, host).items()) + "}"
        entries = (field(2, field(1, SECONDS + varint(random.randrange(10**9))) + field(2, line))
                   for line in lines)
        streams.append(field(1, field(1, selector.encode()) + b"".join(entries)))
    return b"".join(streams), size, kept


class Run:
    def __init__(self, rig, options):
        self.rig, self.options, self.node = rig, options, rig.nodes[0]
        self.pool = [make_push()]
        self.pool += [make_push()
                      for _ in range(int(min(POOL_BYTES, options.gb * 1e9) / self.pool[0][1]))]
        self.sent_bytes, self.kept_lines = [0] * SENDERS, [0] * SENDERS
        self.push_ms, self.search_ms = [], []
        self.began = time.monotonic()

    def send(self, number):
        share, turn = self.pool[number::SENDERS], 0
        with self.rig.connect(self.node) as connection:
            while self.sent_bytes[number] < self.options.gb * 1e9 / SENDERS:
                due = self.began + self.sent_bytes[number] * SENDERS / (self.options.rate * 1e6)
                time.sleep(max(0, due - time.monotonic()))
                body, size, kept = share[turn % len(share)]
                turn += 1
                body = snappy(body.replace(SECONDS, b"\x08" + varint(int(time.time())) + b"\x10"))
                before = time.monotonic()
                self.rig.request(connection, "/loki/api/v1/push", body, PROTOBUF)
                self.push_ms.append(1000 * (time.monotonic() - before))
                self.sent_bytes[number] += size
                self.kept_lines[number] += kept

    def search(self, senders):
        while concurrent.futures.wait(senders, timeout=10).not_done:
            trace = re.search(rb'"trace_id":"(\w+)"', random.choice(self.pool)[0])[1].decode()
            before = time.monotonic()
            # Retention can delete the oldest records before the search reaches them.
            self.rig.logctl("count", "*", "--skip-gaps", "--query", f"trace_id={trace}")
            self.search_ms.append(1000 * (time.monotonic() - before))

    def sample(self):
        pushes, self.push_ms = sorted(self.push_ms), []
        searches, self.search_ms = self.search_ms, []
        files = [*self.node.data.glob("groups/*/*.seg")]
        return {"s": time.monotonic() - self.began, "sent, GB": sum(self.sent_bytes) / 1e9,
                "memory, MiB": memory_mib(self.node.process, "VmRSS"),
                "push p50, ms": statistics.median(pushes or [0]),
                "push p99, ms": (pushes or [0])[len(pushes) * 99 // 100],
                "search, ms": max(searches, default=0),
                "waiting segments": self.rig.metric("raft_group_waiting_segments"),
                "segments": len(files)}


def chart(rows):
    """Returns an SVG image with one panel for each column."""
    names, width, height = list(rows[0])[1:], 760, 110
    parts = [f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" '
             f'height="{height * len(names) + 20}" font-family="sans-serif" font-size="12">'
             '<rect width="100%" height="100%" fill="white"/>']
    for number, name in enumerate(names):
        highest, base = max(row[name] for row in rows) or 1, height * (number + 1) - 5
        points = " ".join(f"{10 + (width - 20) * row['s'] / rows[-1]['s']:.0f},"
                          f"{base - 80 * row[name] / highest:.0f}" for row in rows)
        parts += [f'<text x="10" y="{base - 88}">{name}: 0 to {highest:,.0f}</text>',
                  f'<rect x="10" y="{base - 80}" width="{width - 20}" height="80" '
                  'fill="none" stroke="#ccc"/>',
                  f'<polyline points="{points}" fill="none" stroke="#1f6f43" stroke-width="1.5"/>']
    parts.append(f'<text x="10" y="{height * len(names) + 12}">'
                 f'0 to {rows[-1]["s"] / 60:.0f} minutes</text></svg>')
    return "\n".join(parts) + "\n"


def main():
    parser = parser_for(__doc__)
    parser.add_argument("programs", type=resolved,
                        help="the directory of logd and logctl")
    parser.add_argument("--gb", type=float, default=30, help="of lines [30]")
    parser.add_argument("--rate", type=float, default=20, help="in MB/s [20]")
    parser.add_argument("--chart", type=pathlib.Path, help="the SVG file to write")
    parser.add_argument("--directory", default="/var/tmp",
                        help="needs about a sixth of the volume [/var/tmp]")
    parser.add_argument("--flag", action="append", default=[],
                        help="for logd, as in --flag=--limits-memory=512MiB")
    options = parser.parse_args()
    set_up_process()
    rows = []
    with IngestRig(options.programs, options.directory, options.flag, tls=True) as rig:
        rig.start_with_user(1)
        rig.push_to_all(STREAMS)
        # Retention begins after a third of the run.
        limit = int(options.gb * 1e9 / 3 / (STREAMS - KEPT_STREAMS))
        for app in range(KEPT_STREAMS, STREAMS):
            rig.logctl("streams", "set", f"app{app}", "--retention-bytes", f"{limit}B", "--now",
                       "--yes")
        run = Run(rig, options)
        with concurrent.futures.ThreadPoolExecutor(SENDERS + 1) as pool:
            senders = [pool.submit(run.send, number) for number in range(SENDERS)]
            searcher = pool.submit(run.search, senders)
            while concurrent.futures.wait(senders, timeout=15).not_done:
                rows.append(run.sample())
                print_run("sample", rows[-1])
            for task in *senders, searcher:
                task.result()
        stored = sum(int(rig.logctl("count", f"app{app}").replace(",", "")) - 1
                     for app in range(KEPT_STREAMS))
        warnings = [line for line in run.node.log().splitlines()
                    if re.search(r"\b(warn|error)\b", line, re.I)]
    if options.chart:
        options.chart.write_text(chart(rows))
    print_table(rows[::max(1, len(rows) // 20)])
    print(f"\nThe node has logged {len(warnings)} warnings and errors.", *warnings[:20], sep="\n")
    assert stored == sum(run.kept_lines), f"{stored} of {sum(run.kept_lines)} lines are stored"


if __name__ == "__main__":
    main()
