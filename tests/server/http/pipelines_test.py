#!/usr/bin/env -S python3 -B
"""Pipelines over HTTP return what `logctl read` prints, within the limits of a request.

    tests/server/http/pipelines_test.py build/dev/bin
"""

import concurrent.futures
import http.client
import json
import random
import urllib.parse

from http_case import JSON, HttpCase, main, wait_until

SLOW = '| extract "took <ms> ms" | where ms>=98'
RECORDS = [{"time": f"2026-01-01T10:{n // 60:02}:{n % 60:02}Z", "level": "info" if n % 10 else "warn",
            "msg": f"request {n} took {n % 100} ms" if n % 10 else "login failed",
            "host": f"web{n * n % 7}", "n": n} for n in range(1500)]


def path_of(stream, query, route="records", **parameters):
    return f"/v1/streams/{stream}/{route}?" + urllib.parse.urlencode({"query": query} | parameters)


class PipelineCase(HttpCase):
    @classmethod
    def append(cls, stream, records):
        cls.node.request(f"/v1/streams/{stream}/records?key=one", json.dumps(records).encode(),
                         JSON | {"Authorization": f"Bearer {cls.admin}"})

    def rows(self, query, stream="app", **parameters):
        reply = self.call(path_of(stream, query, **parameters), key=self.admin)
        self.assertEqual(reply.status, 200, reply.body)
        return [json.loads(line) for line in reply.body.splitlines()]


class Pipelines(PipelineCase):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.append("app", RECORDS)

    def numbers(self, query, **parameters):
        return [int(row["n"]) for row in self.rows(query + " | fields n", **parameters)]

    def assert_refused(self, text, query, **parameters):
        reply = self.call(path_of("app", query, **parameters), key=self.admin)
        self.assertEqual(reply.status, 400, reply.body)
        self.assertIn(text, json.loads(reply.body)["error"])

    def test_rows_equal_those_of_logctl(self):
        for query in ("level:warn | top 3 host", "login|top 3 host", SLOW, SLOW + " | sort -ms, -n | limit 5",
                      '| extract "took <ms> ms" | stats count(), p99(ms) by 5m, level', "| patterns",
                      "n<5 | fields _time, n, none", "nothing | stats count()"):
            printed = self.logctl("--utc", "read", "app", query, "-o", "json").stdout.splitlines()
            self.assertTrue(printed, query)
            self.assertEqual(self.rows(query), [json.loads(line) for line in printed], query)

    def test_range_applies_before_stages_and_limit_after_them(self):
        stats = "| stats count(), min(n)"
        self.assertEqual(self.rows(stats, since="2026-01-01T10:24:00Z", limit=1), [{"count": 60, "min_n": 1440}])
        self.assertEqual(self.rows(stats, last=10), [{"count": 10, "min_n": 1490}])
        for order in "append-time", "event-time":
            self.assertEqual(self.numbers(SLOW, limit=3, order=order), [98, 99, 198])
            self.assertEqual(self.numbers(SLOW, limit=3, order=order, reverse="true"), [1499, 1498, 1399])
        self.assertEqual(len(self.numbers("| sort n", limit=1200)), 1200)

    def test_result_warns_about_trimmed_records_in_its_range(self):
        self.logctl("streams", "create", "trimmed", "--shards", "1")
        self.append("trimmed", RECORDS[:100])
        self.logctl("streams", "trim", "trimmed/0", "--before", "90", "--yes")
        self.assertEqual(self.rows("| stats count()", "trimmed"), [{"count": 10}])
        count, warning = self.rows("| stats count()", "trimmed", shard=0, **{"from": 5})
        self.assertEqual(count, {"count": 10})
        self.assertIn("offsets 5 to 89 of trimmed/0 were trimmed", str(warning["warning"]))

    def test_intervals_are_aligned_to_zone(self):
        self.assertEqual(self.rows("| stats count() by 1d", tz="+05:30"),
                         [{"_time": "2025-12-31T18:30:00.000000Z", "count": 1500}])

    def test_cursor_resumes_after_last_row(self):
        *rows, end = self.rows(SLOW + " | fields n", limit=3, cursor="true")
        self.assertEqual([row["n"] for row in rows], ["98", "99", "198"])
        self.assertEqual(self.numbers(SLOW, limit=2, after=end["cursor"]), [199, 298])

    def test_truncated_result_ends_with_warning(self):
        *rows, end = self.rows("| sort n")
        self.assertEqual(len(rows), 1000)
        self.assertIn("truncated: 'sort' returned the first 1,000 of 1,500 rows", end["warning"]["message"])

    def test_summary_has_columns_and_hints(self):
        self.assertEqual(self.rows("login | stats count() by 1h, level", summary="true")[-1], {"summary": {
            "records": 150, "step_ms": 3_600_000, "hints": [], "columns": [
                {"name": "_time", "type": "time"}, {"name": "level", "type": "text"},
                {"name": "count", "type": "number"}]}})
        for query, hint in ("| top hots", "did you mean 'host'?"), ('| extract "?<a>" | top a', "found nothing"):
            self.assertIn(hint, self.rows(query, summary="true")[-1]["summary"]["hints"][0])
        self.assertIn("did you mean 'host'?", self.rows("hots=a | top n", route="hint")[0]["hint"])

    def test_events_carry_rows_as_they_arrive(self):
        self.append("live", [{"msg": "took 98 ms"}])
        connection = http.client.HTTPConnection("127.0.0.1", self.node.port(), timeout=60)
        self.addCleanup(connection.close)
        connection.request("GET", path_of("live", SLOW + " | fields ms"),
                           headers={"Authorization": f"Bearer {self.admin}", "Accept": "text/event-stream"})
        reply = connection.getresponse()
        self.append("live", [{"msg": "took 1 ms"}, {"msg": "took 500 ms"}])
        self.assertEqual(next(line for line in reply if line.startswith(b"data:")), b'data: {"ms":"500"}\n')

    def test_count_sees_extracted_fields(self):
        self.assertEqual(self.rows(SLOW, route="counts"), [{"records": 30}])
        self.assertEqual([(row["value"], row["records"]) for row in self.rows(SLOW, route="counts", by="ms")],
                         [("98", 15), ("99", 15)])
        self.assertEqual(self.rows(SLOW, route="counts", step="1d")[0]["rows"][0]["levels"], {"info": 30})

    def test_permissions_and_tenants_apply(self):
        path = path_of("app", "| stats count()")
        self.assertEqual(self.call(path, key=self.add_user("ben", "--read", "other")).status, 403)
        self.assertEqual(self.call(path, key=self.admin, headers={"X-Scope-OrgID": "a"}).body, b'{"count":0}\n')

    def test_last_counts_the_rows_that_pass(self):
        self.assertEqual(self.numbers(SLOW, last=3), [1399, 1498, 1499])
        self.assertEqual(self.numbers(SLOW, last=3, limit=2), [1399, 1498])

    def test_following_ends_at_until(self):
        self.assertEqual(self.rows("absent", follow="true", until="1s"), [])

    def test_unsupported_combinations_are_refused(self):
        self.assert_refused("character 13 ('many'): expected a number of rows", "n=1 | limit many")
        self.assert_refused("cannot be combined with follow", "| top host", follow="true")
        self.assert_refused("cannot be combined with follow", "| sort n", cursor="true")
        self.assert_refused("use reverse and the stage 'limit'", SLOW + " | top host", last=3)
        self.assert_refused("summary requires a query with stages", "login", summary="true")
        for query in "login|top 3 host", "| limit 3", "| fields host", "| sort n":
            self.assert_refused("a count cannot run the stage", query, route="counts")

    def test_logql_refuses_stages(self):
        for stages in "top 3 host", "stats count()", "patterns", "sort n", "limit 3", "where n>1":
            query = urllib.parse.quote('{stream="app"} | ' + stages)
            self.assertEqual(self.call(f"/loki/api/v1/query_range?query={query}", key=self.admin).status, 400, stages)


class SlowSearch(PipelineCase):
    @classmethod
    def flags(cls):
        # With an index, a node would search the whole stream in one step.
        return ["--search-index=false", "--compress-segments=false"]

    def is_searching(self):
        pools = json.loads(self.logctl("stat", "-o", "json").stdout)["pools"]
        return any(pool["used"] for pool in pools if pool["name"] == "searches")

    def test_result_warns_if_stream_is_deleted_meanwhile(self):
        digits = random.Random(1)
        self.append("part-a", [{"msg": "hello"}])
        self.logctl("append", "part-b", "--create", "--batch-size", "4KiB",
                    input="\n".join(digits.randbytes(1000).hex() for _ in range(1000)))
        query = 'hello OR ~"[a-f].{999}[0-9].{999}[a-f].{999}[^0-9a-f]" | stats count()'
        with concurrent.futures.ThreadPoolExecutor() as pool:
            rows = pool.submit(self.rows, query, "part-*")
            wait_until(self.is_searching, "the search to start")
            self.logctl("streams", "delete", "part-b", "--yes")
        row, end = rows.result()
        self.assertEqual(row, {"count": 1})
        self.assertIn("incomplete: stream 'part-b' was deleted", end["warning"]["message"])
        self.assertEqual(self.rows(query, "part-*"), [row])


class LittleMemory(PipelineCase):
    @classmethod
    def flags(cls):
        return ["--limits-memory", "160MiB"]

    def test_top_above_memory_limit_finds_most_frequent_value_and_warns(self):
        for first in range(0, 4000, 200):
            self.append("wide", [{"msg": f"{n:05000}"} for n in range(first, first + 200)])
        self.append("wide", 50 * [{"msg": "frequent"}])
        # Whether the request and its own jobs hold their memory at the same moment is a matter of timing.
        for _ in range(5):
            row, end = self.rows("| top 1 msg", "wide")
            self.assertEqual(row, {"msg": "frequent", "count": 50})
            self.assertIn("approximate: the groups of 'top' exceed", end["warning"]["message"])

    def test_truncated_fields_are_reported(self):
        members = ",".join(f'"{n}":0' for n in range(100))
        self.append("nested", [{"msg": f'{{"{100_000 * "k"}":{{{members}}}}}'}])
        self.assertIn("truncated: 'json'", self.rows("| json | fields level", "nested")[-1]["warning"]["message"])
        self.assertEqual(self.call(path_of("nested", "| json", "counts"), key=self.admin).status, 413)


if __name__ == "__main__":
    main()
