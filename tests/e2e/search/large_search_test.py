#!/usr/bin/env -S python3 -B
"""Searches that a node divides: of a shard with several segments, and of many small shards.

    tests/e2e/search/large_search_test.py build/dev/bin
"""

import collections
import json

from node_case import NodeCase, main

RECORDS = 60_000
STREAMS = 40


def request(i):
    return {"msg": f"request {i} took {i * 7 % 1009} ms" if i % 50 else f"timeout of request {i}",
            "host": f"web{i * i % 13}", "user": f"u{i * i % 20_011}", "n": str(i), "agent": "curl " * 80}


class LargeSearch(NodeCase):
    flags = ("--seal-after", "2s")

    def append(self, stream, records):
        self.node.request(f"/v1/streams/{stream}/records", "".join(json.dumps(r) + "\n" for r in records).encode(),
                          {"Content-Type": "application/x-ndjson"})

    def check(self, streams, records):
        def rows(query):
            return [list(row.values()) for row in self.logctl_json("read", streams, query)]

        self.assertEqual(self.logctl("read", streams, "--query", "timeout", "-o", "cat").splitlines(),
                         [r["msg"] for r in records if "timeout" in r["msg"]])
        self.assertEqual(self.logctl_json("count", streams, "--query", "took"), [{"records": len(records) // 50 * 49}])
        users = collections.Counter(r["user"] for r in records)
        self.assertEqual(rows("| top 5 user"), [list(p) for p in sorted(users.items(), key=lambda p: (-p[1], p[0]))[:5]])
        self.assertEqual(rows("| stats count_uniq(user)"), [[len(users)]])
        sums = collections.Counter()
        for r in records:
            sums[r["host"]] += int(r["msg"].split()[3]) if "took" in r["msg"] else 0
        self.assertEqual(dict(rows('| extract "took <ms> ms" | stats sum(ms) by host')), sums)
        self.assertEqual(self.logctl("read", streams, "| sort -n | limit 3", "-o", "cat").splitlines(),
                         [r["msg"] for r in records[:-4:-1]])

    def is_compressed(self):
        groups = self.logctl_json("stat")[0]["groups"]
        return sum(group.get("disk_bytes", 0) for group in groups) < 10 << 20

    def test_results_are_exact_before_and_after_compression(self):
        records = [request(i) for i in range(RECORDS)]
        self.logctl("streams", "create", "one", "--shards", "1")
        for first in range(0, RECORDS, 2000):
            self.append("one", records[first:first + 2000])
        few = records[:STREAMS * 200]
        for number in range(STREAMS):
            self.append(f"many{number}", few[number * 200:][:200])
        for _ in range(2):
            self.check("one", records)
            self.check("many*", few)
            self.wait_until(self.is_compressed, "the segments are compressed")


if __name__ == "__main__":
    main()
