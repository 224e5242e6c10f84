"""Measures the CPU time that alert rules add to a node that receives a steady load.

    python3 -Bm tests.bench.alerts_bench build/release/bin --rules 1000 --mbps 10 --seconds 180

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
import time

from tests.harness import Cluster, wait_until

STREAMS = 4
QUERIES = ["code{0:04} | stats count() by service", '"timeout calling backend{0:04}"',
           "level:error service=team{0:04} | stats count() by status",
           "service=team{0:04} | stats p99(ms) by path", "level:fatal | stats count() by service"]


def make_lines(count):
    rng = random.Random(1)
    return "".join(json.dumps({
        "level": "error" if rng.random() < 0.01 else "info",
        "service": f"team{rng.randrange(2000):04}",
        "msg": f"request {rng.getrandbits(64):x} finished with code{rng.randrange(9999):04}",
        "path": f"/api/v1/items/{rng.randrange(10)}", "status": rng.choice([200, 200, 404, 500]),
        "ms": rng.randrange(900), "trace": f"{rng.getrandbits(128):x}"}) + "\n"
                   for _ in range(count)).encode()


def cpu_seconds(node):
    return float(re.search(r"^process_cpu_seconds_total (\S+)$", node.call("/metrics").ok().text,
                           re.M)[1])


def cores_under_load(node, writers, options):
    """Returns the cores that the node uses, and the rate that was reached in MB/s."""
    chunk = make_lines(500)
    cpu, start, sent = cpu_seconds(node), time.monotonic(), 0
    while (elapsed := time.monotonic() - start) < options.seconds:
        time.sleep(max(0, sent * len(chunk) / (options.mbps * 1e6) - elapsed))
        writers[sent % STREAMS].stdin.write(chunk)
        writers[sent % STREAMS].stdin.flush()
        sent += 1
    return (cpu_seconds(node) - cpu) / elapsed, sent * len(chunk) / elapsed / 1e6


def run(node, options):
    writers = [node.spawn_logctl("-q", "append", f"app-{i}", "--create", "--json",
                                 stdin=subprocess.PIPE, text=False) for i in range(STREAMS)]
    without, _ = cores_under_load(node, writers, options)
    for i in range(options.rules):
        rule = {"name": f"rule{i}", "streams": ["app-*"], "above": 1e9, "every": options.every,
                "query": QUERIES[i % len(QUERIES)].format(i)}
        node.call("/v1/alerts", rule).ok()
    # The first evaluation of each rule reads its whole window, which is not the steady state.
    wait_until(lambda: "unknown" not in node.call("/v1/alerts").ok().text, seconds=3600)
    with_rules, rate = cores_under_load(node, writers, options)
    for writer in writers:
        writer.communicate()
    lag, failing = node.metric("alert_evaluation_lag_seconds"), node.metric("alert_rules_failing")
    print(f"{options.rules} rules at {rate:.1f} MB/s: {with_rules - without:.2f} cores "
          f"({without:.2f} without rules, {with_rules:.2f} with them); "
          f"lag {lag:.0f} s, {failing:.0f} rules failing")
    return with_rules - without < 0.5 and lag < 60 and failing == 0


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=pathlib.Path)
    parser.add_argument("--rules", type=int, default=1000)
    parser.add_argument("--mbps", type=float, default=10)
    parser.add_argument("--seconds", type=float, default=180,
                        help="of each phase; a multiple of --every")
    parser.add_argument("--every", default="1m")
    options = parser.parse_args()
    with Cluster(options.programs) as cluster:
        cluster.use_token, cluster.timeout = False, None
        return 0 if run(cluster.start_node(), options) else 1


if __name__ == "__main__":
    sys.exit(main())
