"""Every way to read works on '*' with 1,030 streams, which have more than 4,096 shards.

The tests that share the node expect the records which those before them have appended.
"""

import contextlib
import http.client
import json
import signal
import urllib.parse

import pytest

from tests.bench.streams_bench import (append, create, events, fill, first_screen, follow,
                                       next_line, start)
from tests.harness import freeze

STREAMS = 1030


@pytest.fixture(scope="module")
def node(module_cluster):
    node = start(module_cluster, 1)
    fill(node, range(1, STREAMS + 1))
    return node


def records(node, **parameters):
    return node.call("/v1/streams/*/records", query=parameters, timeout=120).ok().json_lines()


def test_reads(node):
    assert int(node.logctl("count", "*")) == STREAMS
    errors = node.logctl("read", "*", "-p", "error", "-o", "cat").splitlines()
    assert sorted(errors) == sorted(f"record {number}" for number in range(100, STREAMS, 100))
    everything = node.logctl("read", "*", "-o", "cat").splitlines()
    assert len(set(everything)) == STREAMS
    assert node.logctl("tail", "*", "-n", "7", "-o", "cat").splitlines() == everything[-7:]
    assert [record["msg"] for record in reversed(records(node, reverse="true"))] == everything
    first_screen(node, STREAMS)
    assert {"level", "stream"} <= set(node.get("/loki/api/v1/labels")["data"])


def test_sizes(node):
    listed = node.logctl_json("streams", "ls")
    assert [(stream["records"], stream["bytes"] > 0) for stream in listed] == [(1, True)] * STREAMS
    listed = node.get("/v1/streams", counters="true")["streams"]
    assert [stream.get("appended_records") for stream in listed] == [1] * STREAMS


def test_paging(node):
    seen, parameters = [], {}
    while len(page := records(node, limit=400, cursor="true", **parameters)) > 1:
        parameters["after"] = page.pop()["cursor"]
        assert len(parameters["after"]) < 1000, "the cursor must fit into a URL"
        seen += page
    assert seen == records(node)


def test_events_resume(node):
    with events(node, "/v1/streams/*/records") as next_event:
        next_event()
        append(node, "service-1", "before")
        cursor, found = next_event()
    assert [record["msg"] for record in found] == ["before"]
    assert len(cursor) < 1000, "the id must fit into a URL"
    append(node, "service-2", "between")
    with events(node, "/v1/streams/*/records?after=" + urllib.parse.quote(cursor)) as next_event:
        next_event()
        assert [record["msg"] for record in next_event()[1]] == ["between"]


def test_tail(node):
    tail = follow(node, "-n", "1", "*")
    assert next_line(tail) == "between"

    def line(stream):
        append(node, stream, stream)
        assert next_line(tail) == stream
    line("service-1030")
    create(node, "late", {"shard_count": 1})
    line("late")
    group = node.get("/v1/streams/late")["shards"][0]["group"]
    node.logctl("shards", "move", "late/0", "--to", group % 8 + 1)
    line("late")
    node.logctl("streams", "delete", "--yes", "service-5")
    line("service-6")
    # The count and the size include the moved shard.
    assert int(node.logctl("count", "*")) == STREAMS + 5
    assert node.logctl_json("streams", "ls")[0]["records"] == 2
    tail.kill()


def test_lagging_node(cluster):
    """A node that resumes with a request in its socket counts the streams that it has missed."""
    first, lagging = start(cluster, 3), cluster.nodes[2]

    def catches_up(prefix):
        web = http.client.HTTPConnection(lagging.host, lagging.http_port, timeout=120)
        with contextlib.closing(web):
            web.request("GET", "/v1/streams")
            web.getresponse().read()
            freeze(lagging.process)
            for number in range(5):
                append(first, f"{prefix}{number}", "line")
            web.request("GET", f"/v1/streams/{prefix}*/counts")
            lagging.process.send_signal(signal.SIGCONT)
            return json.loads(web.getresponse().read()) == {"records": 5}
    # On a slow machine the node may lose its leader meanwhile, and then replies from its local
    # state.
    assert any(map(catches_up, "abcde"))
