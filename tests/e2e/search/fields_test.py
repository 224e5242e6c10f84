"""Filters, pipelines, counts, LogQL and the web UI see the same fields, against a real node."""

import json

import pytest

ACCESS = '203.0.113.7 - - [23/Nov/2026:10:00:00 +0000] "GET /cart HTTP/1.1" {} 5 "-" "curl/8.0" "-"'
TRACEBACK = """2026-11-23 10:00:01,000 ERROR request failed
Traceback (most recent call last):
    return Response(charge(order), status=200, mimetype=JSON)"""


@pytest.fixture(scope="module")
def node(module_cluster):
    return module_cluster.start_node("--groups", "2")


def store(node, stream, *records):
    node.logctl("append", stream, "--create", "--records",
                stdin="".join(json.dumps(r) + "\n" for r in records))


def counts(node, *words):
    return {row["value"]: row["records"] for row in node.logctl_json("count", *words)}


@pytest.mark.parametrize("record, name, value", [
    ({"msg": ACCESS.format(502)}, "status", "502"),
    ({"msg": "CEF:0|Acme|Wall|1.0|100|Blocked|7|suser=Ada Byron act=block"}, "suser", "Ada Byron"),
    ({"msg": "2026-11-23T10:00:00.123Z  INFO 1 --- [shop] [  main] c.e.App : up"}, "thread",
     "main"),
    ({"msg": "2026-11-23 10:00:00.123 UTC [42] ada@shop ERROR:  no"}, "database", "shop"),
    ({"msg": "x", "fields": {"res": '{"code":502}'}}, "res.code", "502"),
    ({"msg": "x", "fields": {"tags": '["a","b"]'}}, "tags", "a"),
    ({"msg": TRACEBACK}, "status", None)])
def test_every_reader_sees_the_same_value(node, record, name, value):
    stream = f"case-{name if value else 'none'}"
    store(node, stream, record)
    term = f'"{name}"="{value}"' if value else f"NOT {name}:*"
    assert counts(node, stream, "--query", term, "--by", name) == {value: 1}
    rows = node.logctl_json("read", stream, f"| where {term} | stats count() by {name}")
    assert rows == [{name: value, "count": 1}]
    derived = node.get(f"/v1/streams/{stream}/records", derived="true")["derived"]
    assert dict(reversed(derived["fields"] + derived["message"])).get(name) == value


def test_access_log_has_levels_and_can_be_erased_by_client(node):
    node.logctl("append", "web", "--create",
                stdin="".join(ACCESS.format(s) + "\n" for s in (200, 404, 502)))
    assert node.logctl_json("read", "web", "status>=500 | top 10 client_ip") == \
        [{"client_ip": "203.0.113.7", "count": 1}]
    assert counts(node, "web", "--by", "level") == {"info": 2, "error": 1}
    node.logctl("erase", "web", "client_ip=203.0.113.7", "--yes")
    assert node.logctl("read", "web") == ""


def test_members_of_stored_objects_are_labels(node):
    store(node, "pino",
          *({"msg": "done", "fields": {"res": json.dumps({"statusCode": s})}} for s in (200, 502)))
    for query in ('{res_statusCode="502"}', '{stream="pino"} | res_statusCode >= 500',
                  '{stream="pino"} | json | drop __error__, __error_details__ '
                  '| res_statusCode >= 500'):
        lines = node.get("/loki/api/v1/query_range", query=query)["data"]["result"]
        assert [each["stream"]["res_statusCode"] for each in lines] == ["502"], query
        series = node.get("/loki/api/v1/query",
                          query=f"sum by (res_statusCode) (count_over_time({query} [1h]))")
        assert [(each["metric"], each["value"][1])
                for each in series["data"]["result"]] == [({"res_statusCode": "502"}, "1")], query
    assert "res_statusCode" in node.get("/loki/api/v1/labels", query='{stream="pino"}')["data"]
    assert node.get("/loki/api/v1/label/res_statusCode/values")["data"] == ["200", "502"]


def test_stream_name_filters_and_groups(node):
    store(node, "shop-cart", {"msg": "a"})
    store(node, "shop-search", {"msg": "b"}, {"msg": "c"})
    assert counts(node, "shop-*", "--by", "_stream") == {"shop-cart": 1, "shop-search": 2}
    assert counts(node, "shop-*", "_stream!=shop-cart", "--by", "_stream") == {"shop-search": 2}
    assert node.logctl("read", "shop-*", "_stream=shop-cart", "-o", "cat") == "a\n"


def test_duration_against_plain_numbers_gets_a_hint(node):
    store(node, "slow", {"msg": "took=750"})
    assert "took=750, without a unit" in node.run_logctl("read", "slow", "took>500ms").stderr


def test_plain_number_against_units_gets_a_hint(node):
    store(node, "units", {"msg": "took=750ms size=2MB"})
    assert "as in took>500ms" in node.run_logctl("read", "units", "took>100").stderr
    assert "as in size>1MiB" in node.run_logctl("read", "units", "size>100").stderr


def test_context_of_the_same_source_omits_other_pods(node):
    lines = [("checkout", "charging"), ("search", "one"), ("search", "two"), ("checkout", "failed"),
             ("search", "three"), ("checkout", "retrying")]
    store(node, "pods", *({"msg": text, "fields": {"pod": pod}} for pod, text in lines))
    assert node.logctl("read", "pods", "msg:failed", "-C", "2", "--same-source", "-o",
                       "cat").split() == ["charging", "failed", "retrying"]
    assert node.run_logctl("read", "pods", "--same-source").returncode == 2


def test_argument_with_a_space_never_silently_differs_from_the_query(node):
    store(node, "spaces", {"msg": "checkout status=502"}, {"msg": 'user="Ada King"'})
    for words in ["count"], ["read"], ["tail", "-f"], ["erase", "--yes"]:
        assert "write '(status=502 checkout)'" in \
            node.logctl_error(*words, "spaces", "status=502 checkout", code=2)
    assert node.logctl("count", "spaces", "(status=502 checkout)") == "1\n"
    node.logctl("erase", "spaces", "user=Ada King", "--yes")
    assert node.logctl("read", "spaces", "-o", "cat") == "checkout status=502\n"
