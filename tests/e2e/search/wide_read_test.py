#!/usr/bin/env python3
"""Every way to read works on '*' with 1,030 streams, which have more than 4,096 shards."""

import contextlib
import http.client
import json
import pathlib
import re
import signal
import sys
import urllib.parse

sys.path.append(str(pathlib.Path(__file__).parents[2] / "bench"))
from streams_bench import Cluster, expect, first_screen, next_line  # noqa: E402

STREAMS = 1030


def records(cluster, **parameters):
    text = cluster.request("GET", "/v1/streams/*/records?" + urllib.parse.urlencode(parameters))
    return [json.loads(line) for line in text.splitlines()]


def test_reads(cluster):
    expect("count", int(cluster.logctl("count", "*")), STREAMS)
    expect("errors", sorted(cluster.logctl("read", "*", "-p", "error", "-o", "cat").splitlines()),
           sorted(f"record {number}" for number in range(100, STREAMS, 100)))
    everything = cluster.logctl("read", "*", "-o", "cat").splitlines()
    expect("records", len(set(everything)), STREAMS)
    expect("last", cluster.logctl("tail", "*", "-n", "7", "-o", "cat").splitlines(), everything[-7:])
    backwards = records(cluster, reverse="true")
    expect("reverse", [record["msg"] for record in reversed(backwards)], everything)
    first_screen(cluster, STREAMS)
    labels = json.loads(cluster.request("GET", "/loki/api/v1/labels"))["data"]
    expect("labels", {"level", "stream"} <= set(labels), True)


def test_sizes(cluster):
    listed = map(json.loads, cluster.logctl("streams", "ls", "-o", "json").splitlines())
    expect("streams ls", [(stream["records"], stream["bytes"] > 0) for stream in listed],
           [(1, True)] * STREAMS)
    listed = json.loads(cluster.request("GET", "/v1/streams?counters=true"))["streams"]
    expect("counters", [stream.get("appended_records") for stream in listed], [1] * STREAMS)


def test_paging(cluster):
    seen, parameters = [], {}
    while len(page := records(cluster, limit=400, cursor="true", **parameters)) > 1:
        parameters["after"] = page.pop()["cursor"]
        expect("the cursor fits into a URL", len(parameters["after"]) < 1000, True)
        seen += page
    expect("pages", seen, records(cluster))


def test_events_resume(cluster):
    with cluster.events("/v1/streams/*/records") as next_event:
        next_event()
        cluster.append("service-1", "before")
        cursor, found = next_event()
    expect("event", [record["msg"] for record in found], ["before"])
    expect("the id fits into a URL", len(cursor) < 1000, True)
    cluster.append("service-2", "between")
    with cluster.events("/v1/streams/*/records?after=" + urllib.parse.quote(cursor)) as next_event:
        next_event()
        expect("resumed", [record["msg"] for record in next_event()[1]], ["between"])


def test_tail(cluster):
    tail = cluster.follow("-n", "1", "*")
    expect("last line", next_line(tail), "between")

    def line(stream):
        cluster.append(stream, stream)
        expect("line", next_line(tail), stream)
    line("service-1030")
    cluster.request("PUT", "/v1/streams/late", '{"shard_count":1}')
    line("late")
    group = json.loads(cluster.request("GET", "/v1/streams/late"))["shards"][0]["group"]
    cluster.logctl("shards", "move", "late/0", "--to", str(group % 8 + 1))
    line("late")
    cluster.logctl("streams", "delete", "--yes", "service-5")
    line("service-6")
    expect("count with a moved shard", int(cluster.logctl("count", "*")), STREAMS + 5)
    listed = map(json.loads, cluster.logctl("streams", "ls", "-o", "json").splitlines())
    expect("size of a moved shard", next(listed)["records"], 2)


def test_lagging_node(cluster):
    """A node that resumes with a request in its socket counts the streams that it has missed."""
    port = int(re.search(r"HTTP on [\d.]+:(\d+)", (cluster.directory / "log2").read_text())[1])

    def catches_up(prefix):
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=120)) as web:
            web.request("GET", "/v1/streams")
            web.getresponse().read()
            cluster.nodes[2].send_signal(signal.SIGSTOP)
            for number in range(5):
                cluster.append(f"{prefix}{number}", "line")
            web.request("GET", f"/v1/streams/{prefix}*/counts")
            cluster.nodes[2].send_signal(signal.SIGCONT)
            return json.loads(web.getresponse().read()) == {"records": 5}
    # On a slow machine the node may lose its leader meanwhile, and then replies from its local state.
    expect("a pattern on a lagging node", any(map(catches_up, "abcde")), True)


def main():
    with Cluster(sys.argv[1]) as cluster:
        cluster.start(1)
        cluster.fill(range(1, STREAMS + 1))
        for test in (test_reads, test_sizes, test_paging, test_events_resume, test_tail):
            test(cluster)
    with Cluster(sys.argv[1]) as cluster:
        cluster.start(3)
        test_lagging_node(cluster)


main()
