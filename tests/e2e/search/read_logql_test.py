"""`logctl read` runs LogQL with a plain login, and agrees with the Loki API of the node."""

import datetime
import time

import pytest

from tests.harness.loki import Loki

START = int(time.time()) // 60 * 60 - 600
LINES = [f"path=/p{i} status={502 if i % 2 else 200}" for i in range(6)]
ERRORS = '{app="shop"} | logfmt | status >= 500 | line_format "{{.path}}"'
COUNTS = 'sum by (status) (count_over_time({stream="web"} | logfmt [2m]))'


@pytest.fixture(scope="module")
def node(module_cluster):
    node = module_cluster.start_node("--groups", "2")
    node.add_admin()
    for stream, lines in ("web", LINES), ("secret", ["path=/secret status=500"]):
        # A minute apart, and appended in the reverse order.
        records = [f'{{"msg":"{line}","app":"shop","time":{START + 60 * i + 1}}}\n'
                   for i, line in enumerate(lines)]
        node.logctl("append", stream, "--create", "--json", stdin="".join(reversed(records)))
    return node


@pytest.fixture(scope="module")
def reader(node):
    return node.add_user("reader", "--read", "web", "--write", "secret")


def test_lines_follow_the_range_the_limit_and_the_direction(node, reader):
    def read(*flags):
        return node.logctl("read", ERRORS, "-o", "cat", *flags, login=reader).split()

    assert read() == ["/p1", "/p3", "/p5"]
    assert read("-r", "-n", "2") == ["/p5", "/p3"]
    assert read("-S", f"@{START + 120}", "-U", f"@{START + 300}") == ["/p3"]


def test_permissions_of_the_login_apply(node, reader):
    for query in '{stream="secret"}', 'count_over_time({stream="secret"}[1h])':
        assert node.logctl("read", query) != ""
        assert "may not read it" in node.logctl_error("read", query, login=reader, code=3)
        loki = Loki(node, {"Authorization": f"Bearer {reader.key}"})
        assert loki.get("query_range", query=query)["data"]["result"] == []
    node.logctl_error("read", ERRORS, login=[], code=4)


def test_error_for_a_pushed_stream_label_shows_a_query_that_works(node):
    Loki(node, {"Authorization": f"Bearer {node.add_user('pusher', '--admin').key}"}).push(
        {"app": "bank", "stream": "audit"}, [(START * 10**9, "paid")])
    assert '| stream="audit"' in node.logctl_error("read", '{stream="audit"}', code=3)
    assert node.logctl("read", '{} | stream="audit"', "-o", "cat").split() == ["paid"]


def test_metric_query_has_the_points_of_the_loki_api(node, reader):
    loki = Loki(node, {"Authorization": f"Bearer {reader.key}"})
    result = loki.get("query_range", query=COUNTS, start=START, end=START + 480, step=60)
    expected = [(each["metric"]["status"], at, float(value))
                for each in result["data"]["result"] for at, value in each["values"]]
    rows = node.logctl_json("read", COUNTS, "-S", f"@{START}", "-U", f"@{START + 480}",
                            "--step", "1m", login=reader)
    assert len(expected) == 12
    assert [(row["status"], datetime.datetime.fromisoformat(row["_time"]).timestamp(),
             row["_value"]) for row in rows] == expected


def test_metric_query_without_a_start_has_one_point(node, reader):
    assert node.logctl_json("read", COUNTS, "-U", f"@{START + 120}", login=reader) == \
        [{"status": "200", "_value": 1}, {"status": "502", "_value": 1}]


@pytest.mark.parametrize("window, flags", [("1m", ["-S", f"@{START - 86400}"]),
                                           ("2m", ["-S", f"@{START}", "--step", "2m"])])
def test_points_of_a_metric_query_see_every_record(node, window, flags):
    query = f'sum(count_over_time({{stream="web"}}[{window}]))'
    rows = node.logctl_json("read", query, *flags, "-U", f"@{START + 330}")
    assert sum(row["_value"] for row in rows) == len(LINES)
