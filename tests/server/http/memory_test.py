#!/usr/bin/env -S python3 -B
"""A node with a small limits.memory stays below it under hostile requests, and serves ordinary ones.

    tests/server/http/memory_test.py build/dev/bin
"""

import concurrent.futures
import gzip
import json
import pathlib
import re
import time
import urllib.parse

from http_case import JSON, LOKI_PUSH, PROTOBUF, HttpCase, field, main

LIMIT_MIB = 192
GZIP = {"Content-Encoding": "gzip"}


class Memory(HttpCase):
    @classmethod
    def flags(cls):
        return ["--limits-memory", f"{LIMIT_MIB}MiB"]

    def tearDown(self):
        process = pathlib.Path(f"/proc/{self.node.process.pid}")
        # A sanitizer has shadow memory, and keeps freed blocks.
        if not re.search(rb"__[at]san_init", (self.node.programs / "logd").read_bytes()):
            peak_kib = int(re.search(r"VmHWM:\s*(\d+)", (process / "status").read_text())[1])
            self.assertLess(peak_kib >> 10, LIMIT_MIB)

    def at_once(self, count, request):
        with concurrent.futures.ThreadPoolExecutor(count) as pool:
            return list(pool.map(request, range(count)))

    def assert_refused(self, replies):
        for reply in replies:
            self.assertIn(reply.status, (413, 429), reply.body[:200])
            self.assertIn(b"limits.memory", reply.body)

    def test_field_in_every_record_is_refused_and_stores_nothing(self):
        reply = self.call("/v1/streams/fields/records?field=f=" + "x" * 8000, gzip.compress(b"a\n" * 70_000),
                          GZIP, self.admin)
        self.assert_refused([reply])
        self.assertEqual((reply.status, self.records("fields*")), (413, []))

    def test_body_of_many_short_lines_fits(self):
        # Version 1.0 accepts it. The stream is looked up after the whole body has been charged.
        for media in "text/plain", "application/x-ndjson":
            reply = self.call("/v1/streams/missing/records?create=false", b"{}\n" * 125_000,
                              {"Content-Type": media}, self.admin)
            self.assertEqual(reply.status, 404, reply.body)

    def test_concurrent_pushes_that_expand_are_refused(self):
        resource = field(1, field(1, field(1, "k") + field(2, field(1, "x" * 500_000))))
        body = gzip.compress(field(1, resource + field(2, field(2, b"") * 200)))
        self.assert_refused(self.at_once(4, lambda _: self.call("/v1/logs", body, GZIP | PROTOBUF, self.admin)))
        self.assertEqual(self.records("otel*"), [])

    def test_concurrent_queries_that_expand_are_refused(self):
        self.call("/v1/streams/small/records", b"x\n" * 100, key=self.admin)
        query = ('{stream="small"} | label_format a="xxxxxxxxxxxxxxxx"' +
                 ' | label_format a="{{.a}}{{.a}}{{.a}}{{.a}}"' * 8 + ' | line_format "{{.a}}"')
        path = "/loki/api/v1/query_range?query=" + urllib.parse.quote(query)
        self.assert_refused(self.at_once(8, lambda _: self.call(path, key=self.admin)))

    def test_burst_of_ordinary_pushes_waits_for_memory(self):
        # Together they need several times the user's share of the pool.
        agents, lines, now = 32, 3000, time.time_ns()
        bodies = [gzip.compress(json.dumps({"streams": [{
            "stream": {"app": "burst", "host": f"web{agent}", "env": "production"},
            "values": [[str(now + i), f"request {i} " + "served " * 25] for i in range(lines)]}]}).encode())
            for agent in range(agents)]
        replies = self.at_once(agents, lambda agent: self.call(LOKI_PUSH, bodies[agent], GZIP | JSON, self.admin))
        self.assertEqual([(reply.status, reply.body) for reply in replies], [(204, b"")] * agents)
        counted = self.call("/v1/streams/burst/counts", key=self.admin)
        self.assertEqual(json.loads(counted.body)["records"], agents * lines)


if __name__ == "__main__":
    main()
