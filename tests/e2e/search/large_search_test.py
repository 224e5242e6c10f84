"""Searches that a node divides: of a shard with several segments, and of many small shards."""

import collections
import json

from tests.harness import wait_until

RECORDS = 60_000
STREAMS = 40


def request(i):
    return {"msg": f"request {i} took {i * 7 % 1009} ms" if i % 50 else f"timeout of request {i}",
            "host": f"web{i * i % 13}", "user": f"u{i * i % 20_011}", "n": str(i),
            "agent": "curl " * 80}


def append(node, stream, records):
    node.call(f"/v1/streams/{stream}/records", "".join(json.dumps(r) + "\n" for r in records),
              {"Content-Type": "application/x-ndjson"}).ok()


def check(node, streams, records):
    def rows(query):
        return [list(row.values()) for row in node.logctl_json("read", streams, query)]

    assert node.logctl("read", streams, "--query", "timeout", "-o", "cat").splitlines() == [
        r["msg"] for r in records if "timeout" in r["msg"]]
    assert node.logctl_json("count", streams, "--query", "took") == [
        {"records": len(records) // 50 * 49}]
    users = collections.Counter(r["user"] for r in records)
    assert rows("| top 5 user") == [
        list(p) for p in sorted(users.items(), key=lambda p: (-p[1], p[0]))[:5]]
    assert rows("| stats count_uniq(user)") == [[len(users)]]
    sums = collections.Counter()
    for r in records:
        sums[r["host"]] += int(r["msg"].split()[3]) if "took" in r["msg"] else 0
    assert dict(rows('| extract "took <ms> ms" | stats sum(ms) by host')) == sums
    assert node.logctl("read", streams, "| sort -n | limit 3", "-o", "cat").splitlines() == [
        r["msg"] for r in records[:-4:-1]]


def is_compressed(node):
    groups = node.logctl_json("stat")[0]["groups"]
    return sum(group.get("disk_bytes", 0) for group in groups) < 10 << 20


def test_results_are_exact_before_and_after_compression(cluster):
    node = cluster.start_node("--groups", "2", "--seal-after", "2s")
    records = [request(i) for i in range(RECORDS)]
    node.logctl("streams", "create", "one", "--shards", "1")
    for first in range(0, RECORDS, 2000):
        append(node, "one", records[first:first + 2000])
    few = records[:STREAMS * 200]
    for number in range(STREAMS):
        append(node, f"many{number}", few[number * 200:][:200])
    for _ in range(2):
        check(node, "one", records)
        check(node, "many*", few)
        wait_until(lambda: is_compressed(node), "the segments are compressed")
