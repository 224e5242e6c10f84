"""Compares the cost of rebuilding a wiped node at feature levels 1 and 2.

An older logd creates the cluster, so that it starts at level 1. The programs under test then load
JSON records, rebuild a node, finalize the upgrade, and rebuild the node again. The CPU time is that
of all three nodes. The disks are those of disk_limit_bench.py.
"""

import argparse
import pathlib
import random
import re
import shutil
import time

from tests.bench.append_rig import process_seconds
from tests.bench.disk_limit_bench import run_in_namespace, stat_of
from tests.harness import output_of, run, wait_until

VICTIM = 2


def parse_arguments():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=pathlib.Path, help="the directory of logd and logctl")
    parser.add_argument("level_1_programs", type=pathlib.Path, help="the same for version 1.0")
    parser.add_argument("--total-mb", type=int, default=2000)
    parser.add_argument("--disk-mib", type=int, default=4096)
    parser.add_argument("--groups", type=int, default=2)
    parser.add_argument("--in-namespace", action="store_true", help=argparse.SUPPRESS)
    return parser.parse_args()


def json_lines(generator, count):
    pick, number = generator.choice, generator.randrange
    return "".join(
        f'{{"level":"{pick(["info"] * 8 + ["warn", "error"])}",'
        f'"service":"{pick(["cart", "search", "pay"])}",'
        f'"host":"web-{number(40)}.eu-west-1.example.com",'
        f'"method":"{pick(["GET", "GET", "POST"])}",'
        f'"path":"/api/v2/orders/{number(10**6)}","status":{pick([200, 200, 200, 404, 503])},'
        f'"duration_ms":{number(900)},"request_id":"{generator.getrandbits(64):016x}",'
        f'"msg":"request completed for user {number(50000)} after {number(3)} retries"}}\n'
        for _ in range(count)).encode()


def wait_until_settled(cluster):
    def is_settled():
        # More frequent requests would add to the CPU time that is measured.
        time.sleep(0.4)
        first, *others = (stat_of(node).get("groups", []) for node in cluster.nodes)
        return first and all(len(groups) == len(first) and all(
            group["applied_index"] >= model["applied_index"] and len(group["voters"]) == 3
            and not group["learners"] and not group["waiting_segments"]
            for group, model in zip(groups, first)) for groups in [first, *others])
    wait_until(is_settled, "the nodes have settled", 1200)


def cpu_seconds(nodes):
    return sum(process_seconds(node.process) for node in nodes)


def bytes_received(node):
    sockets = output_of(run("ss", "-tinpO"))
    return sum(map(int, re.findall(rf"pid={node.process.pid},.*bytes_received:(\d+)", sockets)))


def rebuild(cluster, level):
    cluster.nodes[VICTIM].stop()
    shutil.rmtree(cluster.nodes[VICTIM].data)
    # The unused ends of active segments are zeros, which nobody would send.
    stored = sum(len(path.read_bytes().rstrip(b"\0"))
                 for path in cluster.disks[0].glob("data/groups/*/*.seg"))
    began, before = time.monotonic(), cpu_seconds(cluster.nodes[:VICTIM])
    cluster.nodes[VICTIM].spawn()
    wait_until_settled(cluster)
    cpu, sent = cpu_seconds(cluster.nodes) - before, bytes_received(cluster.nodes[VICTIM])
    print(f"level {level}: {time.monotonic() - began:.1f} s, {cpu:.1f} CPU s; "
          f"sent {sent / 1e6:.0f} MB, {sent / stored:.2f} times the {stored / 1e6:.0f} MB stored",
          flush=True)
    return cpu


def main(cluster, arguments):
    programs, cluster.programs = cluster.programs, arguments.level_1_programs.resolve()
    cluster.start_on_disks(arguments)
    cluster.programs = programs
    for node in cluster.nodes:
        node.stop()
        node.program = programs / "logd"
        node.spawn()
    cluster.wait_until_replicated()
    cluster.logctl("streams", "create", "app")
    # The records repeat, but too far apart for compression to notice.
    lines = json_lines(random.Random(1), 400_000)
    rounds = max(1, round(arguments.total_mb * 1e6 / len(lines)))
    for _ in range(rounds):
        cluster.logctl("-q", "append", "app", stdin=lines, text=False)
    wait_until_settled(cluster)
    print(f"loaded {rounds * 400_000} records, {rounds * len(lines) / 1e6:.0f} MB", flush=True)
    old = rebuild(cluster, 1)
    cluster.logctl("cluster", "finalize", "--yes")
    print(f"level 2 takes {rebuild(cluster, 2) / old:.3f} of the CPU time of level 1", flush=True)
    cluster.nodes[VICTIM].stop()
    output_of(cluster.run(programs / "logctl", "verify", cluster.nodes[VICTIM].data,
                          stdout=None, stderr=None))


if __name__ == "__main__":
    run_in_namespace(parse_arguments(), main)
