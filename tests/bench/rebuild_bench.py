#!/usr/bin/env python3
"""Compares the cost of rebuilding a wiped node at feature levels 1 and 2.

An older logd creates the cluster, so that it starts at level 1. The programs under test then load
JSON records, rebuild a node, finalize the upgrade, and rebuild the node again. The CPU time is that
of all three nodes. The disks are those of disk_limit_bench.py.
"""

import argparse
import json
import os
import pathlib
import random
import re
import shutil
import subprocess
import sys
import time

from disk_limit_bench import Cluster, run_in_namespace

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
        f'{{"level":"{pick(["info"] * 8 + ["warn", "error"])}","service":"{pick(["cart", "search", "pay"])}",'
        f'"host":"web-{number(40)}.eu-west-1.example.com","method":"{pick(["GET", "GET", "POST"])}",'
        f'"path":"/api/v2/orders/{number(10**6)}","status":{pick([200, 200, 200, 404, 503])},'
        f'"duration_ms":{number(900)},"request_id":"{generator.getrandbits(64):016x}",'
        f'"msg":"request completed for user {number(50000)} after {number(3)} retries"}}\n'
        for _ in range(count)).encode()


def groups_of(cluster, node):
    stat = subprocess.run([*cluster.client, "--endpoints", cluster.peers[node], "stat", "-o", "json"],
                          capture_output=True, check=False)
    return json.loads(stat.stdout)["groups"] if stat.stdout else []


def wait_until_settled(cluster):
    deadline = time.monotonic() + 1200
    while time.monotonic() < deadline:
        first, *others = (groups_of(cluster, node) for node in range(3))
        if first and all(len(groups) == len(first) and all(
                group["applied_index"] >= model["applied_index"] and len(group["voters"]) == 3
                and not group["learners"] and not group["waiting_segments"]
                for group, model in zip(groups, first)) for groups in [first, *others]):
            return
        time.sleep(0.5)
    sys.exit(f"the nodes did not settle:\n{cluster.logs()}")


def cpu_seconds(nodes):
    stats = (pathlib.Path(f"/proc/{node.pid}/stat").read_text().split() for node in nodes)
    return sum(int(stat[13]) + int(stat[14]) for stat in stats) / os.sysconf("SC_CLK_TCK")


def bytes_received(node):
    sockets = subprocess.run(["ss", "-tinpO"], stdout=subprocess.PIPE, text=True, check=True).stdout
    return sum(map(int, re.findall(rf"pid={node.pid},.*bytes_received:(\d+)", sockets)))


def stop(cluster, node):
    cluster.nodes[node].terminate()
    cluster.nodes[node].wait()


def rebuild(cluster, level):
    stop(cluster, VICTIM)
    shutil.rmtree(cluster.disks[VICTIM] / "data")
    # The unused ends of active segments are zeros, which nobody would send.
    stored = sum(len(path.read_bytes().rstrip(b"\0")) for path in cluster.disks[0].glob("data/groups/*/*.seg"))
    began, before = time.monotonic(), cpu_seconds(cluster.nodes[:VICTIM])
    cluster.nodes[VICTIM] = cluster.start(VICTIM)
    wait_until_settled(cluster)
    cpu, sent = cpu_seconds(cluster.nodes) - before, bytes_received(cluster.nodes[VICTIM])
    print(f"level {level}: {time.monotonic() - began:.1f} s, {cpu:.1f} CPU s; sent {sent / 1e6:.0f} MB, "
          f"{sent / stored:.2f} times the {stored / 1e6:.0f} MB stored", flush=True)
    return cpu


def main(arguments, stack):
    cluster = Cluster(argparse.Namespace(**{**vars(arguments), "programs": arguments.level_1_programs}), stack, [])
    cluster.wait_until_formed()
    cluster.server[0], cluster.client[0] = arguments.programs / "logd", arguments.programs / "logctl"
    for node in range(3):
        stop(cluster, node)
        cluster.nodes[node] = cluster.start(node)
    cluster.wait_until_formed()
    cluster.logctl("streams", "create", "app")
    # The records repeat, but too far apart for compression to notice.
    lines = json_lines(random.Random(1), 400_000)
    rounds = max(1, round(arguments.total_mb * 1e6 / len(lines)))
    for _ in range(rounds):
        subprocess.run(cluster.command("-q", "append", "app"), input=lines, check=True)
    wait_until_settled(cluster)
    print(f"loaded {rounds * 400_000} records, {rounds * len(lines) / 1e6:.0f} MB", flush=True)
    old = rebuild(cluster, 1)
    cluster.logctl("cluster", "finalize", "--yes")
    print(f"level 2 takes {rebuild(cluster, 2) / old:.3f} of the CPU time of level 1", flush=True)
    stop(cluster, VICTIM)
    subprocess.run([cluster.client[0], "verify", cluster.disks[VICTIM] / "data"], check=True)


if __name__ == "__main__":
    run_in_namespace(parse_arguments(), main)
