#!/usr/bin/env -S python3 -B
"""Measures the CPU time that alert rules add to a node that receives a steady load.

    tests/bench/alerts_bench.py build/release/bin [--rules 1000] [--mbps 10] [--seconds 180]

Appends JSON lines without rules and then with them, and prints the difference in cores. All rules
watch all streams. Exits with 1 if the difference exceeds half a core, or if a rule falls behind.
"""

import argparse
import json
import pathlib
import random
import re
import subprocess
import sys
import tempfile
import time

sys.path.append(str(pathlib.Path(__file__).resolve().parent.parent / "server/http"))
from node import Node  # noqa: E402

STREAMS = 4
QUERIES = ["code{0:04} | stats count() by service", '"timeout calling backend{0:04}"',
           "level:error service=team{0:04} | stats count() by status",
           "service=team{0:04} | stats p99(ms) by path", "level:fatal | stats count() by service"]


def make_lines(count):
    rng = random.Random(1)
    return "".join(json.dumps({
        "level": "error" if rng.random() < 0.01 else "info", "service": f"team{rng.randrange(2000):04}",
        "msg": f"request {rng.getrandbits(64):x} finished with code{rng.randrange(9999):04}",
        "path": f"/api/v1/items/{rng.randrange(10)}", "status": rng.choice([200, 200, 404, 500]),
        "ms": rng.randrange(900), "trace": f"{rng.getrandbits(128):x}"}) + "\n" for _ in range(count)).encode()


def metric(node, name):
    return float(re.search(rf"^{name} (\S+)$", node.request("/metrics"), re.M)[1])


def cores_under_load(node, writers, options):
    """Returns the cores that the node uses, and the rate that was reached in MB/s."""
    chunk = make_lines(500)
    cpu, start, sent = metric(node, "process_cpu_seconds_total"), time.monotonic(), 0
    while (elapsed := time.monotonic() - start) < options.seconds:
        time.sleep(max(0, sent * len(chunk) / (options.mbps * 1e6) - elapsed))
        writers[sent % STREAMS].stdin.write(chunk)
        writers[sent % STREAMS].stdin.flush()
        sent += 1
    return (metric(node, "process_cpu_seconds_total") - cpu) / elapsed, sent * len(chunk) / elapsed / 1e6


def run(node, options):
    writers = [subprocess.Popen([options.programs / "logctl", "-q", "--endpoints", node.endpoint, "append",
                                 f"app-{i}", "--create", "--json"], stdin=subprocess.PIPE)
               for i in range(STREAMS)]
    try:
        without, _ = cores_under_load(node, writers, options)
        for i in range(options.rules):
            node.request("/v1/alerts", json.dumps({
                "name": f"rule{i}", "streams": ["app-*"], "query": QUERIES[i % len(QUERIES)].format(i),
                "above": 1e9, "every": options.every}).encode())
        # The first evaluation of each rule reads its whole window, which is not the steady state.
        while "unknown" in node.request("/v1/alerts"):
            time.sleep(1)
        with_rules, rate = cores_under_load(node, writers, options)
    finally:
        for writer in writers:
            writer.stdin.close()
            writer.wait()
    lag, failing = metric(node, "lignum_alert_evaluation_lag_seconds"), metric(node, "lignum_alert_rules_failing")
    print(f"{options.rules} rules at {rate:.1f} MB/s: {with_rules - without:.2f} cores ({without:.2f} without "
          f"rules, {with_rules:.2f} with them); lag {lag:.0f} s, {failing:.0f} rules failing")
    return with_rules - without < 0.5 and lag < 60 and failing == 0


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=pathlib.Path)
    parser.add_argument("--rules", type=int, default=1000)
    parser.add_argument("--mbps", type=float, default=10)
    parser.add_argument("--seconds", type=float, default=180, help="of each phase; a multiple of --every")
    parser.add_argument("--every", default="1m")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as directory:
        node = Node(options.programs, pathlib.Path(directory))
        try:
            return 0 if run(node, options) else 1
        finally:
            node.stop()


if __name__ == "__main__":
    sys.exit(main())
