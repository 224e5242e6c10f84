"""A node stays below a small limits.memory under hostile requests, and serves ordinary ones."""

import concurrent.futures
import gzip
import json
import time
import urllib.parse

import pytest

from tests.harness import JSON
from tests.harness.protobuf import field
from tests.harness.push import LOKI_PUSH, PROTOBUF
from tests.server.http.nodes import assert_peak_memory_below, start_with_admin

LIMIT_MIB = 192
GZIP = {"Content-Encoding": "gzip"}


@pytest.fixture(scope="module")
def node(module_cluster):
    return start_with_admin(module_cluster, "--limits-memory", f"{LIMIT_MIB}MiB")


@pytest.fixture(autouse=True)
def stays_below_the_limit(node):
    yield
    assert_peak_memory_below(node, LIMIT_MIB)


def at_once(count, request):
    with concurrent.futures.ThreadPoolExecutor(count) as pool:
        return list(pool.map(request, range(count)))


def assert_refused(replies):
    for reply in replies:
        assert reply.status in (413, 429), reply.body[:200]
        assert b"limits.memory" in reply.body


def test_field_in_every_record_is_refused_and_stores_nothing(node, admin):
    reply = node.call("/v1/streams/fields/records?field=f=" + "x" * 8000,
                      gzip.compress(b"a\n" * 70_000), GZIP, key=admin)
    assert_refused([reply])
    assert (reply.status, node.records("fields*")) == (413, [])


def test_body_of_many_short_lines_fits(node, admin):
    # Version 1.0 accepts it. The stream is looked up after the whole body has been charged.
    for media in "text/plain", "application/x-ndjson":
        reply = node.call("/v1/streams/missing/records?create=false", b"{}\n" * 125_000,
                          {"Content-Type": media}, key=admin)
        assert reply.status == 404, reply.body


def test_concurrent_pushes_that_expand_are_refused(node, admin):
    resource = field(1, field(1, field(1, "k") + field(2, field(1, "x" * 500_000))))
    body = gzip.compress(field(1, resource + field(2, field(2, b"") * 200)))
    assert_refused(at_once(4, lambda _: node.call("/v1/logs", body, GZIP | PROTOBUF, key=admin)))
    assert node.records("otel*") == []


def test_concurrent_queries_that_expand_are_refused(node, admin):
    node.call("/v1/streams/small/records", b"x\n" * 100, key=admin)
    query = ('{stream="small"} | label_format a="xxxxxxxxxxxxxxxx"' +
             ' | label_format a="{{.a}}{{.a}}{{.a}}{{.a}}"' * 8 + ' | line_format "{{.a}}"')
    path = "/loki/api/v1/query_range?query=" + urllib.parse.quote(query)
    assert_refused(at_once(8, lambda _: node.call(path, key=admin)))


def test_burst_of_ordinary_pushes_waits_for_memory(node, admin):
    # Together they need several times the user's share of the pool.
    agents, lines, now = 32, 3000, time.time_ns()
    bodies = [gzip.compress(json.dumps({"streams": [{
        "stream": {"app": "burst", "host": f"web{agent}", "env": "production"},
        "values": [[str(now + i), f"request {i} " + "served " * 25]
                   for i in range(lines)]}]}).encode()) for agent in range(agents)]
    replies = at_once(agents,
                      lambda agent: node.call(LOKI_PUSH, bodies[agent], GZIP | JSON, key=admin))
    assert [(reply.status, reply.body) for reply in replies] == [(204, b"")] * agents
    counted = node.call("/v1/streams/burst/counts", key=admin)
    assert counted.json()["records"] == agents * lines
