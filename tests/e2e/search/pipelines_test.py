"""Pipelines in `logctl read` and `tail`, against a real node."""

import collections
import json
import re

import pytest

from tests.harness import wait_until

RECORDS = 1500
SLOW = '| extract "took <ms> ms" | where ms>=98'


def request(i):
    return {"msg": f"request {i} took {i % 100} ms" if i % 10
            else f"login of {'ab'[i % 20 // 10]} failed",
            "event_time": f"2026-01-01T10:{i // 60:02}:{i % 60:02}Z",
            "level": "info" if i % 10 else "warn",
            "fields": {"host": f"web{i * i % 7}", "n": str(i)}}


def values(node, *words):
    return node.logctl(*words, "-o", "cat").split()


def assert_refused(node, text, *words):
    done = node.run_logctl(*words)
    assert (done.returncode, done.stdout) == (2, ""), done.stderr
    assert text in done.stderr


class TestPipelines:
    @pytest.fixture(scope="class")
    @classmethod
    def node(cls, class_cluster):
        node = class_cluster.start_node("--groups", "2")
        for stream, shards in ("app", 4), ("one", 1):
            node.logctl("streams", "create", stream, "--shards", shards)
            node.logctl("append", stream, "--records",
                        stdin="".join(json.dumps(request(i)) + "\n" for i in range(RECORDS)))
        return node

    def test_top_counts_filtered_records_of_all_shards(self, node):
        hosts = collections.Counter(r["fields"]["host"] for r in map(request, range(RECORDS))
                                    if r["level"] == "warn")
        expected = sorted(hosts.items(), key=lambda pair: (-pair[1], pair[0]))[:3]
        for filters in (["level:warn | top 3 host"], ["-p", "warn", "--query", "| top 3 host"]):
            assert node.logctl_json("read", "app", *filters) == [
                {"host": host, "count": count} for host, count in expected]

    def test_filter_before_pipe_is_query(self, node):
        assert values(node, "read", "app", "n=7 took | stats count()") == ["1"]

    def test_nodes_aggregate_in_any_order(self, node):
        for order in "--order=append-time", "-r", "--order=event-time":
            done = node.run_logctl("read", "one", "| stats sum(n)", order, "--stats", "-o", "cat")
            assert int(done.stdout) == sum(range(RECORDS))
            assert re.search(rf"^node 1: .* examined {RECORDS:,} rows", done.stderr)

    def test_table_is_aligned(self, node):
        query = '| extract "took <ms> ms" | stats count(), avg(ms), p99(ms) as slow by 20m, level'
        assert node.logctl("--utc", "read", "app", query).splitlines() == \
            ["_time                level  count  avg_ms  slow",
             "2026-01-01 10:00:00  info   1,080      50    99",
             "2026-01-01 10:00:00  warn     120       -     -",
             "2026-01-01 10:20:00  info     270      50    99",
             "2026-01-01 10:20:00  warn      30       -     -"]

    def test_table_supports_every_format(self, node):
        expected = {"json": '{"msg":"login of a failed","x":null,"count":1}\n',
                    "json-pretty":
                    '{\n  "msg": "login of a failed",\n  "x": null,\n  "count": 1\n}\n',
                    "logfmt": 'msg="login of a failed" count=1\n',
                    "verbose": "msg = login of a failed\ncount = 1\n\n",
                    "cat": "login of a failed\t\t1\n",
                    "raw": "login of a failed\t\t1\n"}
        for name, text in expected.items():
            assert node.logctl("read", "app", "n=0 | top msg, x", "-o", name) == text

    def test_time_columns_can_be_aggregated_again(self, node):
        query = ("| stats min(_time) as first, max(_time) as last by level "
                 "| stats max(first), min(last)")
        assert node.logctl("--utc", "read", "app", query).split() == [
            "max_first", "min_last", "2026-01-01", "10:00:01.000", "2026-01-01", "10:24:50.000"]
        assert values(node, "read", "app", "| patterns | stats max(last)") == [
            "2026-01-01T10:24:59.000000Z"]
        assert_refused(node, "use min(last) or max(last)", "read", "app",
                       "| patterns | stats avg(last)")

    def test_invalid_utf8_in_cell_is_escaped(self, node):
        node.logctl("append", "binary", "--create", "--records",
                    stdin='{"msg":{"base64":"Yf9i"}}\n')
        for name, text in ("verbose", "msg = a\\xffb\n\n"), ("logfmt", "msg=a\\xffb\n"):
            assert node.logctl("read", "binary", "| fields msg", "-o", name) == text

    def test_sorted_records_keep_position_and_extracted_fields(self, node):
        rows = node.logctl_json("read", "one", SLOW + " | sort -ms, -n", "-n", "2")
        assert [(r["offset"], r["fields"]["ms"]) for r in rows] == [(1499, "99"), (1399, "99")]

    def test_truncation_is_reported_even_if_quiet(self, node):
        done = node.run_logctl("-q", "read", "app", "| sort n", "-o", "cat")
        assert (done.returncode, len(done.stdout.splitlines())) == (0, 1000)
        assert "truncated: 'sort' returned the first 1,000 of 1,500 rows" in done.stderr

    def test_query_of_pattern_selects_or_hides_its_records(self, node):
        rows = node.logctl_json("read", "app", "| patterns")
        assert [(r["count"], r["pattern"]) for r in rows] == [
            (1350, "request <*> took <*> ms"), (150, "login of <*> failed")]
        for row in rows:
            assert int(node.logctl("count", "app", row["query"])) == row["count"]
            assert int(node.logctl("count", "app", "--query=-" + row["query"])) == \
                RECORDS - row["count"]

    def test_query_of_pattern_is_marked_as_approximate_if_it_is_printed(self, node):
        for arguments in ["| patterns", "-o", "json"], ["| patterns | fields query"]:
            assert "a pattern is approximate" in node.run_logctl("read", "app", *arguments).stderr
        assert "approximate" not in node.run_logctl("read", "app", "| patterns").stderr

    def test_range_and_direction_apply_before_stages(self, node):
        stats = "| stats count(), min(n), max(n)"
        for reverse in ([], ["-r"]):
            assert values(node, "read", "one/0", "--from", "5", "--to", "9", *reverse, stats) == [
                "4", "5", "8"]
        assert values(node, "read", "one/0", "--to", "3", "| fields n") == ["0", "1", "2"]
        assert values(node, "read", "one", "-r", "| limit 10 " + stats) == ["10", "1490", "1499"]
        assert values(node, "read", "app", "-S", "2026-01-01T10:24:00Z", stats) == [
            "60", "1440", "1499"]

    def test_tail_counts_rows_that_pass_all_stages(self, node):
        query = SLOW + " | fields n"
        for flags in ([], ["-S", "2026-01-01T10:00:00Z"], ["--order", "event-time"]):
            assert values(node, "tail", "one", "-n", "3", *flags, query) == ["1399", "1498", "1499"]
        assert values(node, "tail", "one", "-r", "-n", "3", query) == ["1499", "1498", "1399"]

    def test_cursor_resumes_after_last_row(self, cluster, node):
        words = ("read", "one", SLOW + " | fields n", "-n", "3", "--cursor-file",
                 cluster.directory / "cursor")
        assert values(node, *words) == ["98", "99", "198"]
        assert values(node, *words) == ["199", "298", "299"]

    def test_follow_prints_rows_as_they_arrive(self, cluster, node):
        node.logctl("streams", "create", "live")
        node.logctl("append", "live", stdin="took 98 ms\n")
        output = cluster.directory / "followed"
        with output.open("w") as file:
            cluster.spawn(*node.command("tail", "-f", "live", SLOW + " | fields ms"), stdout=file)
        wait_until(lambda: output.read_text() == "ms\n98\n", "the existing row is printed")
        node.logctl("append", "live", stdin="took 1 ms\ntook 500 ms\n")
        wait_until(lambda: output.read_text() == "ms\n98\n500\n", "the new row is printed")

    def test_mistakes_get_hints(self, node):
        assert "did you mean 'host'?" in node.run_logctl("read", "app", "| top hots").stderr
        assert "did you mean 'host'?" in \
            node.run_logctl("read", "app", "hots=a | stats count()").stderr
        assert "'extract' found nothing" in \
            node.run_logctl("read", "app", '| extract "?<a>" | top a').stderr
        assert node.run_logctl("read", "app", SLOW + " | top ms").stderr == ""

    def test_unsupported_combinations_are_refused(self, node):
        assert_refused(node, "character 13 ('many'): expected a number of rows", "read", "app",
                       "n=1 | limit many")
        assert_refused(node, "cannot run the stage 'top'", "tail", "-f", "app", "| top host")
        assert_refused(node, "cannot run the stage 'limit'", "tail", "-f", "app", "| limit 1")
        assert_refused(node, "pipes are not supported here", "count", "app", "n=1 | top host")
        assert_refused(node, "only one argument", "read", "app", "| json", "| top host")
        assert_refused(node, "-A, -B and -C", "read", "app", "-C", "1", "| json")
        assert_refused(node, "has no cursor", "read", "app", "--show-cursor", "| top host")
        assert_refused(node, "returns a table", "read", "app", "--format", "%s", "| top host")


QUERIES = ("| stats count()", "level:warn | top 3 host", "took | stats count() by 7m, host, x",
           "| uniq host, n",
           "| stats count() by 1d, level", "| top 3 _stream, host", "| top hots", "| patterns",
           SLOW + " | stats sum(ms), p90(n), count_uniq(n), min(_time), avg(host) by 1h, host",
           "| stats count() if (level:warn)", "| stats first(level), last(host)",
           "| patterns by 5m",
           "| math n % 3 as m | rename host as h | set h=x if (m=0) | mask 'web1' "
           "| stats sum(m) by h",
           SLOW + " | sort -ms | limit 7", "| sort host",
           "| fields host, n | sort -host | limit 1100")


def assert_same_as_client(node, streams, *flags):
    for query in QUERIES:
        nodes, client = (node.run_logctl("read", streams, query, "-o", "json", *flags, *more)
                         for more in ([], ["-r"]))
        assert nodes.returncode == 0, nodes.stderr
        assert nodes.stdout or nodes.stderr, query
        assert (nodes.stdout, nodes.stderr) == (client.stdout, client.stderr), query


def fill(node, stream, shards):
    node.logctl("streams", "create", stream, "--shards", shards)
    add(node, stream)


def add(node, stream):
    records = [request(i) | {"key": f"k{i % 200}"} for i in range(RECORDS)]
    node.logctl("append", stream, "--records", stdin="".join(json.dumps(r) + "\n" for r in records))


class TestPushdown:
    """The nodes' partial results give the rows that logctl computes from the records with -r."""

    @pytest.fixture(scope="class")
    @classmethod
    def node(cls, class_cluster):
        return class_cluster.start_node("--groups", "2")

    def test_several_streams_in_local_time(self, node, monkeypatch):
        fill(node, "few-a", 3)
        fill(node, "few-b", 1)
        monkeypatch.setenv("TZ", "NPT-5:45")
        assert_same_as_client(node, "few-*")

    def test_bulk_reads_of_many_shards(self, node):
        fill(node, "many", 100)
        assert_same_as_client(node, "many", "-S", "2026-01-01T10:03:00Z")

    def test_moved_shard_from_offset(self, node):
        fill(node, "moved", 1)
        for group in "121":
            node.logctl("shards", "move", "moved/0", "--to", group)
            add(node, "moved")
        assert_same_as_client(node, "moved/0", "--from", "700")
