#!/usr/bin/env -S python3 -B
"""Pipelines in `logctl read` and `tail`, against a real node.

    tests/e2e/search/pipelines_test.py build/dev/bin
"""

import collections
import json
import os
import subprocess
import unittest.mock

from node_case import NodeCase, main

RECORDS = 1500
SLOW = '| extract "took <ms> ms" | where ms>=98'


def request(i):
    return {"msg": f"request {i} took {i % 100} ms" if i % 10 else f"login of {'ab'[i % 20 // 10]} failed",
            "event_time": f"2026-01-01T10:{i // 60:02}:{i % 60:02}Z",
            "level": "info" if i % 10 else "warn",
            "fields": {"host": f"web{i * i % 7}", "n": str(i)}}


class Pipelines(NodeCase):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.records = [request(i) for i in range(RECORDS)]
        for stream, shards in (("app", "4"), ("one", "1")):
            cls.logctl("streams", "create", stream, "--shards", shards)
            cls.logctl("append", stream, "--records", stdin="".join(json.dumps(r) + "\n" for r in cls.records))

    def values(self, *words):
        return self.logctl(*words, "-o", "cat").split()

    def assert_refused(self, text, *words):
        done = self.run_logctl(*words)
        self.assertEqual((done.returncode, done.stdout), (2, ""), done.stderr)
        self.assertIn(text, done.stderr)

    def test_top_counts_filtered_records_of_all_shards(self):
        hosts = collections.Counter(r["fields"]["host"] for r in self.records if r["level"] == "warn")
        expected = sorted(hosts.items(), key=lambda pair: (-pair[1], pair[0]))[:3]
        for filters in (["level:warn | top 3 host"], ["-p", "warn", "--query", "| top 3 host"]):
            self.assertEqual(self.logctl_json("read", "app", *filters),
                             [{"host": host, "count": count} for host, count in expected])

    def test_filter_before_pipe_is_query(self):
        self.assertEqual(self.values("read", "app", "n=7 took | stats count()"), ["1"])

    def test_nodes_aggregate_in_any_order(self):
        for order in "--order=append-time", "-r", "--order=event-time":
            done = self.run_logctl("read", "one", "| stats sum(n)", order, "--stats", "-o", "cat")
            self.assertEqual(int(done.stdout), sum(range(RECORDS)))
            self.assertRegex(done.stderr, rf"^node 1: .* examined {RECORDS:,} rows")

    def test_table_is_aligned(self):
        query = '| extract "took <ms> ms" | stats count(), avg(ms), p99(ms) as slow by 20m, level'
        self.assertEqual(self.logctl("--utc", "read", "app", query).splitlines(), [
            "_time                level  count  avg_ms  slow",
            "2026-01-01 10:00:00  info   1,080      50    99",
            "2026-01-01 10:00:00  warn     120       -     -",
            "2026-01-01 10:20:00  info     270      50    99",
            "2026-01-01 10:20:00  warn      30       -     -"])

    def test_table_supports_every_format(self):
        expected = {"json": '{"msg":"login of a failed","x":null,"count":1}\n',
                    "json-pretty": '{\n  "msg": "login of a failed",\n  "x": null,\n  "count": 1\n}\n',
                    "logfmt": 'msg="login of a failed" count=1\n',
                    "verbose": "msg = login of a failed\ncount = 1\n\n",
                    "cat": "login of a failed\t\t1\n",
                    "raw": "login of a failed\t\t1\n"}
        for name, text in expected.items():
            self.assertEqual(self.logctl("read", "app", "n=0 | top msg, x", "-o", name), text)

    def test_time_columns_can_be_aggregated_again(self):
        query = "| stats min(_time) as first, max(_time) as last by level | stats max(first), min(last)"
        self.assertEqual(self.logctl("--utc", "read", "app", query).split(), [
            "max_first", "min_last", "2026-01-01", "10:00:01.000", "2026-01-01", "10:24:50.000"])
        self.assertEqual(self.values("read", "app", "| patterns | stats max(last)"), ["2026-01-01T10:24:59.000000Z"])
        self.assert_refused("use min(last) or max(last)", "read", "app", "| patterns | stats avg(last)")

    def test_invalid_utf8_in_cell_is_escaped(self):
        self.logctl("append", "binary", "--create", "--records", stdin='{"msg":{"base64":"Yf9i"}}\n')
        for name, text in ("verbose", "msg = a\\xffb\n\n"), ("logfmt", "msg=a\\xffb\n"):
            self.assertEqual(self.logctl("read", "binary", "| fields msg", "-o", name), text)

    def test_sorted_records_keep_position_and_extracted_fields(self):
        rows = self.logctl_json("read", "one", SLOW + " | sort -ms, -n", "-n", "2")
        self.assertEqual([(r["offset"], r["fields"]["ms"]) for r in rows], [(1499, "99"), (1399, "99")])

    def test_truncation_is_reported_even_if_quiet(self):
        done = self.run_logctl("-q", "read", "app", "| sort n", "-o", "cat")
        self.assertEqual((done.returncode, len(done.stdout.splitlines())), (0, 1000))
        self.assertIn("truncated: 'sort' returned the first 1,000 of 1,500 rows", done.stderr)

    def test_query_of_pattern_selects_or_hides_its_records(self):
        rows = self.logctl_json("read", "app", "| patterns")
        self.assertEqual([(r["count"], r["pattern"]) for r in rows],
                         [(1350, "request <*> took <*> ms"), (150, "login of <*> failed")])
        for row in rows:
            self.assertEqual(int(self.logctl("count", "app", row["query"])), row["count"])
            self.assertEqual(int(self.logctl("count", "app", "--query=-" + row["query"])), RECORDS - row["count"])

    def test_query_of_pattern_is_marked_as_approximate_if_it_is_printed(self):
        for arguments in ["| patterns", "-o", "json"], ["| patterns | fields query"]:
            self.assertIn("a pattern is approximate", self.run_logctl("read", "app", *arguments).stderr)
        self.assertNotIn("approximate", self.run_logctl("read", "app", "| patterns").stderr)

    def test_range_and_direction_apply_before_stages(self):
        stats = "| stats count(), min(n), max(n)"
        for reverse in ([], ["-r"]):
            self.assertEqual(self.values("read", "one/0", "--from", "5", "--to", "9", *reverse, stats), ["4", "5", "8"])
        self.assertEqual(self.values("read", "one/0", "--to", "3", "| fields n"), ["0", "1", "2"])
        self.assertEqual(self.values("read", "one", "-r", "| limit 10 " + stats), ["10", "1490", "1499"])
        self.assertEqual(self.values("read", "app", "-S", "2026-01-01T10:24:00Z", stats), ["60", "1440", "1499"])

    def test_tail_counts_rows_that_pass_all_stages(self):
        query = SLOW + " | fields n"
        for flags in ([], ["-S", "2026-01-01T10:00:00Z"], ["--order", "event-time"]):
            self.assertEqual(self.values("tail", "one", "-n", "3", *flags, query), ["1399", "1498", "1499"])
        self.assertEqual(self.values("tail", "one", "-r", "-n", "3", query), ["1499", "1498", "1399"])

    def test_cursor_resumes_after_last_row(self):
        words = ("read", "one", SLOW + " | fields n", "-n", "3", "--cursor-file", self.directory / "cursor")
        self.assertEqual(self.values(*words), ["98", "99", "198"])
        self.assertEqual(self.values(*words), ["199", "298", "299"])

    def test_follow_prints_rows_as_they_arrive(self):
        self.logctl("streams", "create", "live")
        self.logctl("append", "live", stdin="took 98 ms\n")
        output = self.directory / "followed"
        with output.open("w") as file:
            tail = subprocess.Popen([self.programs / "logctl", "--token-file", self.directory / "data/token",
                                     "--endpoints", self.node.endpoint, "tail", "-f", "live", SLOW + " | fields ms"],
                                    stdout=file)
        self.addCleanup(tail.wait)
        self.addCleanup(tail.terminate)
        self.wait_until(lambda: output.read_text() == "ms\n98\n", "the existing row is printed")
        self.logctl("append", "live", stdin="took 1 ms\ntook 500 ms\n")
        self.wait_until(lambda: output.read_text() == "ms\n98\n500\n", "the new row is printed")

    def test_mistakes_get_hints(self):
        self.assertIn("did you mean 'host'?", self.run_logctl("read", "app", "| top hots").stderr)
        self.assertIn("did you mean 'host'?", self.run_logctl("read", "app", "hots=a | stats count()").stderr)
        self.assertIn("'extract' found nothing", self.run_logctl("read", "app", '| extract "?<a>" | top a').stderr)
        self.assertEqual(self.run_logctl("read", "app", SLOW + " | top ms").stderr, "")

    def test_unsupported_combinations_are_refused(self):
        self.assert_refused("character 13 ('many'): expected a number of rows", "read", "app", "n=1 | limit many")
        self.assert_refused("cannot run the stage 'top'", "tail", "-f", "app", "| top host")
        self.assert_refused("cannot run the stage 'limit'", "tail", "-f", "app", "| limit 1")
        self.assert_refused("pipes are not supported here", "count", "app", "n=1 | top host")
        self.assert_refused("only one argument", "read", "app", "| json", "| top host")
        self.assert_refused("-A, -B and -C", "read", "app", "-C", "1", "| json")
        self.assert_refused("has no cursor", "read", "app", "--show-cursor", "| top host")
        self.assert_refused("returns a table", "read", "app", "--format", "%s", "| top host")


class Pushdown(NodeCase):
    """The nodes' partial results give the rows that logctl computes from the records, as it does with -r."""

    QUERIES = ("| stats count()", "level:warn | top 3 host", "took | stats count() by 7m, host, x", "| uniq host, n",
               "| stats count() by 1d, level", "| top 3 _stream, host", "| top hots", "| patterns",
               SLOW + " | stats sum(ms), p90(n), count_uniq(n), min(_time), avg(host) by 1h, host",
               "| stats count() if (level:warn)", "| stats first(level), last(host)", "| patterns by 5m",
               "| math n % 3 as m | rename host as h | set h=x if (m=0) | mask 'web1' | stats sum(m) by h",
               SLOW + " | sort -ms | limit 7", "| sort host", "| fields host, n | sort -host | limit 1100")

    def assert_same_as_client(self, streams, *flags):
        for query in self.QUERIES:
            nodes, client = (self.run_logctl("read", streams, query, "-o", "json", *flags, *more)
                             for more in ([], ["-r"]))
            self.assertEqual(nodes.returncode, 0, nodes.stderr)
            self.assertTrue(nodes.stdout or nodes.stderr, query)
            self.assertEqual((nodes.stdout, nodes.stderr), (client.stdout, client.stderr), query)

    def fill(self, stream, shards):
        self.logctl("streams", "create", stream, "--shards", str(shards))
        self.add(stream)

    def add(self, stream):
        records = [request(i) | {"key": f"k{i % 200}"} for i in range(RECORDS)]
        self.logctl("append", stream, "--records", stdin="".join(json.dumps(r) + "\n" for r in records))

    def test_several_streams_in_local_time(self):
        self.fill("few-a", 3)
        self.fill("few-b", 1)
        with unittest.mock.patch.dict(os.environ, TZ="NPT-5:45"):
            self.assert_same_as_client("few-*")

    def test_bulk_reads_of_many_shards(self):
        self.fill("many", 100)
        self.assert_same_as_client("many", "-S", "2026-01-01T10:03:00Z")

    def test_moved_shard_from_offset(self):
        self.fill("moved", 1)
        for group in "121":
            self.logctl("shards", "move", "moved/0", "--to", group)
            self.add("moved")
        self.assert_same_as_client("moved/0", "--from", "700")


if __name__ == "__main__":
    main()
