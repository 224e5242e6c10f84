"""Pipelines over HTTP return what `logctl read` prints, within the limits of a request."""

import concurrent.futures
import random
import urllib.parse

import pytest

from tests.harness import wait_until
from tests.harness.network import open_url
from tests.server.http.nodes import resource_pool, start_with_admin

SLOW = '| extract "took <ms> ms" | where ms>=98'
RECORDS = [{"time": f"2026-01-01T10:{n // 60:02}:{n % 60:02}Z", "level": "info" if n % 10
            else "warn", "msg": f"request {n} took {n % 100} ms" if n % 10 else "login failed",
            "host": f"web{n * n % 7}", "n": n} for n in range(1500)]


def path_of(stream, query, route="records", **parameters):
    return f"/v1/streams/{stream}/{route}?" + urllib.parse.urlencode({"query": query} | parameters)


def append(node, stream, records):
    node.call(f"/v1/streams/{stream}/records?key=one", records, key=node.cluster.admin.key).ok()


def rows_of(node, query, stream="app", **parameters):
    reply = node.call(path_of(stream, query, **parameters), key=node.cluster.admin.key)
    assert reply.status == 200, reply.body
    return reply.json_lines()


def numbers(node, query, **parameters):
    return [int(row["n"]) for row in rows_of(node, query + " | fields n", **parameters)]


def assert_refused(node, text, query, **parameters):
    reply = node.call(path_of("app", query, **parameters), key=node.cluster.admin.key)
    assert reply.status == 400, reply.body
    assert text in reply.json()["error"]


class TestPipelines:
    @pytest.fixture(scope="class")
    @classmethod
    def node(cls, class_cluster):
        node = start_with_admin(class_cluster)
        append(node, "app", RECORDS)
        return node

    def test_rows_equal_those_of_logctl(self, node):
        for query in ("level:warn | top 3 host",
                      "login|top 3 host", SLOW, SLOW + " | sort -ms, -n | limit 5",
                      '| extract "took <ms> ms" | stats count(), p99(ms) by 5m, level',
                      "| patterns", "n<5 | fields _time, n, none", "nothing | stats count()"):
            printed = node.logctl_json("--utc", "read", "app", query)
            assert printed, query
            assert rows_of(node, query) == printed, query

    def test_range_applies_before_stages_and_limit_after_them(self, node):
        stats = "| stats count(), min(n)"
        assert rows_of(node, stats, since="2026-01-01T10:24:00Z", limit=1) == \
            [{"count": 60, "min_n": 1440}]
        assert rows_of(node, stats, last=10) == [{"count": 10, "min_n": 1490}]
        for order in "append-time", "event-time":
            assert numbers(node, SLOW, limit=3, order=order) == [98, 99, 198]
            assert numbers(node, SLOW, limit=3, order=order, reverse="true") == [1499, 1498, 1399]
        assert len(numbers(node, "| sort n", limit=1200)) == 1200

    def test_result_warns_about_trimmed_records_in_its_range(self, node):
        node.logctl("streams", "create", "trimmed", "--shards", "1")
        append(node, "trimmed", RECORDS[:100])
        node.logctl("streams", "trim", "trimmed/0", "--before", "90", "--yes")
        assert rows_of(node, "| stats count()", "trimmed") == [{"count": 10}]
        count, warning = rows_of(node, "| stats count()", "trimmed", shard=0, **{"from": 5})
        assert count == {"count": 10}
        assert "offsets 5 to 89 of trimmed/0 were trimmed" in str(warning["warning"])

    def test_intervals_are_aligned_to_zone(self, node):
        assert rows_of(node, "| stats count() by 1d", tz="+05:30") == \
            [{"_time": "2025-12-31T18:30:00.000000Z", "count": 1500}]

    def test_cursor_resumes_after_last_row(self, node):
        *rows, end = rows_of(node, SLOW + " | fields n", limit=3, cursor="true")
        assert [row["n"] for row in rows] == ["98", "99", "198"]
        assert numbers(node, SLOW, limit=2, after=end["cursor"]) == [199, 298]

    def test_truncated_result_ends_with_warning(self, node):
        *rows, end = rows_of(node, "| sort n")
        assert len(rows) == 1000
        assert "truncated: 'sort' returned the first 1,000 of 1,500 rows" in \
            end["warning"]["message"]

    def test_summary_has_columns_and_hints(self, node):
        columns = [{"name": "_time", "type": "time"}, {"name": "level", "type": "text"},
                   {"name": "count", "type": "number"}]
        assert rows_of(node, "login | stats count() by 1h, level", summary="true")[-1] == {
            "summary": {"records": 150, "step_ms": 3_600_000, "hints": [], "columns": columns}}
        for query, hint in [("| top hots", "did you mean 'host'?"),
                            ('| extract "?<a>" | top a', "found nothing")]:
            assert hint in rows_of(node, query, summary="true")[-1]["summary"]["hints"][0]
        assert "did you mean 'host'?" in rows_of(node, "hots=a | top n", route="hint")[0]["hint"]

    def test_events_carry_rows_as_they_arrive(self, node, admin, cleanup):
        append(node, "live", [{"msg": "took 98 ms"}])
        url = node.url + path_of("live", SLOW + " | fields ms")
        reply = cleanup.enter_context(open_url(url, None, {"Accept": "text/event-stream"},
                                               key=admin))
        append(node, "live", [{"msg": "took 1 ms"}, {"msg": "took 500 ms"}])
        assert next(line for line in reply if line.startswith(b"data:")) == b'data: {"ms":"500"}\n'

    def test_count_sees_extracted_fields(self, node):
        assert rows_of(node, SLOW, route="counts") == [{"records": 30}]
        assert [(row["value"], row["records"])
                for row in rows_of(node, SLOW, route="counts", by="ms")] == [("98", 15), ("99", 15)]
        assert rows_of(node, SLOW, route="counts", step="1d")[0]["rows"][0]["levels"] == \
            {"info": 30}

    def test_permissions_and_tenants_apply(self, node, admin):
        path = path_of("app", "| stats count()")
        assert node.call(path, key=node.add_user("ben", "--read", "other").key).status == 403
        assert node.call(path, key=admin, headers={"X-Scope-OrgID": "a"}).body == b'{"count":0}\n'

    def test_last_counts_the_rows_that_pass(self, node):
        assert numbers(node, SLOW, last=3) == [1399, 1498, 1499]
        assert numbers(node, SLOW, last=3, limit=2) == [1399, 1498]

    def test_following_ends_at_until(self, node):
        assert rows_of(node, "absent", follow="true", until="1s") == []

    def test_unsupported_combinations_are_refused(self, node):
        assert_refused(node, "character 13 ('many'): expected a number of rows", "n=1 | limit many")
        assert_refused(node, "cannot be combined with follow", "| top host", follow="true")
        assert_refused(node, "cannot be combined with follow", "| sort n", cursor="true")
        assert_refused(node, "use reverse and the stage 'limit'", SLOW + " | top host", last=3)
        assert_refused(node, "summary requires a query with stages", "login", summary="true")
        for query in "login|top 3 host", "| limit 3", "| fields host", "| sort n":
            assert_refused(node, "a count cannot run the stage", query, route="counts")

    def test_logql_refuses_stages(self, node, admin):
        for stages in "top 3 host", "stats count()", "patterns", "sort n", "limit 3", "where n>1":
            query = urllib.parse.quote('{stream="app"} | ' + stages)
            assert node.call(f"/loki/api/v1/query_range?query={query}", key=admin).status == 400, \
                stages


class TestSlowSearch:
    @pytest.fixture(scope="class")
    @classmethod
    def node(cls, class_cluster):
        # With an index, a node would search the whole stream in one step.
        return start_with_admin(class_cluster, "--search-index=false", "--compress-segments=false")

    def test_result_warns_if_stream_is_deleted_meanwhile(self, node):
        digits = random.Random(1)
        append(node, "part-a", [{"msg": "hello"}])
        node.logctl("append", "part-b", "--create", "--batch-size", "4KiB",
                    stdin="\n".join(digits.randbytes(1000).hex() for _ in range(1000)))
        query = 'hello OR ~"[a-f].{999}[0-9].{999}[a-f].{999}[^0-9a-f]" | stats count()'
        with concurrent.futures.ThreadPoolExecutor() as pool:
            rows = pool.submit(rows_of, node, query, "part-*")
            wait_until(lambda: resource_pool(node, "searches")["used"], "the search to start")
            node.logctl("streams", "delete", "part-b", "--yes")
        row, end = rows.result()
        assert row == {"count": 1}
        assert "incomplete: stream 'part-b' was deleted" in end["warning"]["message"]
        assert rows_of(node, query, "part-*") == [row]


class TestLittleMemory:
    @pytest.fixture(scope="class")
    @classmethod
    def node(cls, class_cluster):
        return start_with_admin(class_cluster, "--limits-memory", "160MiB")

    def test_top_above_memory_limit_finds_most_frequent_value_and_warns(self, node):
        for first in range(0, 4000, 200):
            append(node, "wide", [{"msg": f"{n:05000}"} for n in range(first, first + 200)])
        append(node, "wide", 50 * [{"msg": "frequent"}])
        # It depends on timing whether the request and its own jobs hold their memory at once.
        for _ in range(5):
            row, end = rows_of(node, "| top 1 msg", "wide")
            assert row == {"msg": "frequent", "count": 50}
            assert "approximate: the groups of 'top' exceed" in end["warning"]["message"]

    def test_truncated_fields_are_reported(self, node, admin):
        members = ",".join(f'"{n}":0' for n in range(100))
        append(node, "nested", [{"msg": f'{{"{100_000 * "k"}":{{{members}}}}}'}])
        assert "truncated: 'json'" in \
            rows_of(node, "| json | fields level", "nested")[-1]["warning"]["message"]
        assert node.call(path_of("nested", "| json", "counts"), key=admin).status == 413
