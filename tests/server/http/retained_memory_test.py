#!/usr/bin/env -S python3 -B
"""The memory of content IDs is reported, and is charged to the memory pool while their stream exists.

    tests/server/http/retained_memory_test.py build/dev/bin
"""

import concurrent.futures
import json
import time

from http_case import JSON, LOKI_PUSH, HttpCase, loki_json, main, wait_until

MIB = 1 << 20
STREAMS, PUSHES = 40, 600


class RetainedMemory(HttpCase):
    @classmethod
    def flags(cls):
        return ["--groups", "2"]

    def stat(self):
        return json.loads(self.logctl("stat", "-o", "json").stdout)

    def charged(self):
        pool = next(pool for pool in self.stat()["pools"] if pool["name"] == "memory")
        return sum(each["used"] for each in pool["largest"] if each["account"] == "(retained data)")

    def push(self, number):
        body = loki_json((f"s{n}", time.time_ns(), f"line {number}") for n in range(STREAMS))
        return self.call(LOKI_PUSH, body, JSON, self.admin).status

    def test_content_ids_are_reported_and_charged_until_their_streams_are_deleted(self):
        for n in range(STREAMS):
            self.logctl("streams", "create", f"s{n}", "--shards", "1")
        with concurrent.futures.ThreadPoolExecutor(8) as pool:
            self.assertEqual(set(pool.map(self.push, range(PUSHES))), {204})
        memory = self.stat()["retained_memory"]
        # The arrays of a shard double as they grow, so up to half of them is unused.
        self.assertTrue(60 <= memory["producer_bytes"] / (STREAMS * PUSHES) <= 120, memory)
        self.assertGreater(memory["limit_bytes"], 100 * MIB)
        self.assertGreater(self.metric('retained_memory_bytes{use="producers"}'), 2 * MIB)
        self.assertIn("MiB for producers", self.logctl("stat").stdout)
        wait_until(lambda: self.charged() == 2 * MIB, "the charge")
        for n in range(STREAMS):
            self.assertEqual(self.call(f"/v1/streams/s{n}?now=true", key=self.admin, method="DELETE").status // 100, 2)
        wait_until(lambda: self.charged() == 0, "the end of the charge")


if __name__ == "__main__":
    main()
