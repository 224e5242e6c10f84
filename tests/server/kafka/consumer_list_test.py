"""`logctl consumers ls` and the metrics say when the lags or the list are partial.

Usage: consumer_list_test.py DIRECTORY_OF_PROGRAMS
"""

import json
import pathlib
import subprocess
import sys
import tempfile

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1] / "http"))
from http_case import wait_until
from node import Node

NAMES = [f"group-{number:02}" for number in range(24)]


def logctl(node, *words, text="", check=True):
    return subprocess.run([node.programs / "logctl", "-e", node.endpoint, *words], input=text,
                          capture_output=True, text=True, check=check, timeout=60)


def objects(result):
    return [json.loads(line) for line in result.stdout.splitlines()]


def check_shard_without_commit(node):
    logctl(node, "streams", "create", "orders", "--shards", "2")
    logctl(node, "append", "orders/0", "--expect-offset", "0", text="a\nb\nc\n")
    for name in NAMES:
        logctl(node, "consumers", "seek", name, "orders/1", "--from", "end")
    groups = objects(logctl(node, "consumers", "ls", "-o", "json"))
    assert [(each["name"], each.get("lag_partial")) for each in groups] == [
        (name, True) for name in NAMES], groups
    shards = objects(logctl(node, "consumers", "describe", NAMES[0], "-o", "json"))[0]["shards"]
    assert [(each.get("committed_offset"), each["end_offset"]) for each in shards] == [(None, 3), (0, 0)], shards


def check_metrics_of_shard_without_commit(node):
    def has(*samples):
        text = node.request("/metrics")
        return all(f"lignum_consumer_lag_{sample}\n" in text for sample in samples)

    first, second = (f'{{consumer_group="{name}",stream="orders"}}' for name in NAMES[:2])
    logctl(node, "consumers", "seek", NAMES[0], "orders/0", "--from", "start")
    wait_until(lambda: has(f"records{first} 3", f"partial{first} 0",
                           f"records{second} 0", f"partial{second} 1", "known 0"), "a partial lag")


def check_halted_group(node):
    node.stop()
    (node.directory / "data/groups/3/manifest").write_bytes(b"damaged" * 100)
    node.start("0")
    readable = [name for name in NAMES
                if logctl(node, "consumers", "describe", name, check=False).stdout]
    assert 0 < len(readable) < len(NAMES), readable
    listed = logctl(node, "consumers", "ls", "-o", "json", check=False)
    assert [each["name"] for each in objects(listed)] == readable, listed
    assert listed.returncode != 0 and "the list is partial" in listed.stderr, listed


def main():
    with tempfile.TemporaryDirectory() as directory:
        node = Node(sys.argv[1], pathlib.Path(directory))
        try:
            check_shard_without_commit(node)
            check_metrics_of_shard_without_commit(node)
            check_halted_group(node)
        finally:
            node.stop()


main()
