#!/usr/bin/env -S python3 -B
"""Loki's read endpoints, and reading by event time: order, parameters, tenants and limits.

    tests/server/http/loki_api_test.py build/dev/bin [PREFIX_OF_CHECKS ...]
"""

import contextlib
import json
import pathlib
import random
import re
import select
import socket
import socketserver
import subprocess
import sys
import tempfile
import threading
import time
import urllib.error
import urllib.parse

from loki_client import LiveTail, Loki, expect, lines_of
from node import Node

SECOND = 10**9
MS = 10**6
# Two days ago, so that the default ranges do not include it.
T0 = (int(time.time()) - 2 * 86400) // 3600 * 3600 * SECOND
HOUR = {"start": T0, "end": T0 + 3600 * SECOND}


def logctl(node, *words):
    return subprocess.run([node.programs / "logctl", "-e", node.endpoint, *words],
                          capture_output=True, text=True, check=False)


def messages(node, path, headers=None):
    return [json.loads(line)["msg"] for line in node.request(path, None, headers).splitlines()]


def shuffled_lines(loki, apps):
    """Pushes lines with late, early and equal timestamps. Returns (time, line) by time."""
    rng = random.Random(7)
    future = time.time_ns() + 3 * 3600 * SECOND
    times = ([T0 + rng.randrange(3600 * SECOND) for _ in range(500)] +
             [T0 + 7 * SECOND + rng.randrange(3 * MS) for _ in range(900)] +
             [T0 + 9 * SECOND] * 30 + [T0 - 400 * 86400 * SECOND, future, future + 1])
    rng.shuffle(times)
    lines = [(at, f"n={n} rest={n % 7}") for n, at in enumerate(times)]
    for n in range(0, len(lines), 90):
        loki.push({"app": apps[n // 90 % len(apps)], "set": apps[0], "pod": f"p{n % 4}"}, lines[n:n + 90])
    return sorted(lines)


def check_order_of_loki_lines(node, loki):
    lines = shuffled_lines(loki, ["order-a", "order-b"])
    rng = random.Random(1)
    filters = {"": lambda line: True, ' |= "rest=3"': lambda line: "rest=3" in line,
               " | logfmt | rest > 5": lambda line: "rest=6" in line}
    for _ in range(30):
        start, end = sorted(rng.choice(lines)[0] + rng.choice((0, 1)) for _ in range(2))
        if rng.random() < 0.3:
            start, end = 0, lines[-1][0] + 1
        limit, pipeline = rng.choice((1, 20, 150, 2000)), rng.choice(list(filters))
        direction = rng.choice(("forward", "BACKWARD"))
        wanted = [line for line in lines if start <= line[0] < end and filters[pipeline](line[1])]
        found = loki.lines('{set="order-a"}' + pipeline, start=start, end=end, limit=limit, direction=direction)
        first = wanted[:limit] if direction == "forward" else wanted[-limit:]
        what = f"{pipeline} from {start} to {end}, {limit} {direction}"
        expect(what, [at for at, _ in found], [at for at, _ in first])
        expect(what, len(set(found) & set(wanted)), len(first))
    expect("only the future", loki.lines('{set="order-a"}', start=lines[-2][0], end=lines[-1][0]), [lines[-2]])
    # As logcli pages: each page repeats the last timestamp of the one before it.
    seen, end = set(), lines[-1][0] + 1
    while not (page := set(loki.lines('{set="order-a"}', start=0, end=end, limit=200))) <= seen:
        seen |= page
        end = min(page)[0] + 1
    expect("all pages", sorted(seen), lines)
    reply = loki.get("query_range", query='{set="order-a"}', **HOUR)
    for stream in reply["data"]["result"]:
        times = [int(value[0]) for value in stream["values"]]
        expect("order in a stream", times, sorted(times, reverse=True))


def check_order_warns_of_a_limit_among_equal_timestamps(node, loki):
    loki.push({"app": "ties"}, [(T0 + at, f"line {n}") for n, at in enumerate([1, 2, 2, 2, 3])])
    for direction in "forward", "backward":
        for limit in range(1, 7):
            reply = loki.get("query_range", query='{app="ties"}', direction=direction, limit=limit, **HOUR)
            expect("lines", len(lines_of(reply["data"]["result"])), min(limit, 5))
            expect(f"warnings with limit={limit}",
                   [f"start={T0 + 2}, end={T0 + 3}" in text for text in reply.get("warnings", [])],
                   [True] if limit in (2, 3) else [])
    expect("the advice", len(loki.lines('{app="ties"}', start=T0 + 2, end=T0 + 3)), 3)


def check_order_of_records_without_nanoseconds(node, loki):
    records = [{"time": T0 // MS, "msg": f"line {n}"} for n in range(250)]
    node.request("/v1/streams/native/records", json.dumps(records).encode(), {"Content-Type": "application/json"})
    seen, end = [], HOUR["end"]
    while page := loki.lines('{stream="native"}', start=T0, end=end):
        seen, end = page + seen, page[0][0]
    expect("pages within a millisecond", [line for _, line in seen], [record["msg"] for record in records])


def check_order_of_logctl_and_http(node, loki):
    lines = [line for _, line in sorted(dict(shuffled_lines(loki, ["cli-a", "cli-b"])).items())]
    unique = set(lines)

    def read(subcommand, *words):
        done = logctl(node, subcommand, "cli-*", "--order", "event-time", "-o", "cat", *words)
        expect(f"exit code of {words}: {done.stderr}", done.returncode, 0)
        return done.stdout.splitlines()

    everything = read("read")
    expect("read", [line for line in everything if line in unique], lines)
    expect("all records", len(everything), 1433)
    expect("-r", read("read", "-r"), everything[::-1])
    expect("-n", read("read", "-n", "700"), everything[:700])
    expect("-r -n", read("read", "-r", "-n", "5"), everything[:-6:-1])
    expect("tail", read("tail"), everything[-10:])
    expect("tail -r", read("tail", "-r", "-n", "3"), everything[:-4:-1])
    expect("a query", read("read", "-g", "rest=3", "-n", "50"), [line for line in everything if "rest=3" in line][:50])
    since, until = f"@{T0 // SECOND + 9}", f"@{T0 // SECOND + 600}"
    chosen = set(logctl(node, "read", "cli-*", "-o", "cat", "-S", since, "-U", until).stdout.splitlines())
    between = [line for line in everything if line in chosen]
    expect("the range has records", 30 < len(between) < 500, True)
    expect("a range", read("read", "-S", since, "-U", until), between)
    expect("the end of a range", read("tail", "-n", "4", "-S", since, "-U", until), between[-4:])
    path = "/v1/streams/cli-a,cli-b/records?order=event-time"
    expect("HTTP", messages(node, path), everything)
    expect("HTTP, reverse", messages(node, f"{path}&reverse=true&limit=9&since={since}&until={until}"),
           between[:-10:-1])
    expect("the default order", logctl(node, "read", "cli-*", "-o", "cat").stdout.splitlines() != everything, True)
    expect("fields", sorted(json.loads(node.request(path + "&limit=1"))["fields"]), ["app", "pod", "service_name", "set"])
    for words, advice in [(("tail", "-f"), "omit -f"), (("read", "--show-cursor"), "no cursor"),
                          (("read", "-C", "1"), "-C"), (("read", "--to", "5"), "offset")]:
        done = logctl(node, *words, "cli-a/0", "--order", "event-time")
        expect(f"{words}: {done.stderr}", (done.returncode, advice in done.stderr), (2, True))
    expect("another order", "event-time" in logctl(node, "read", "cli-a", "--order", "time").stderr, True)
    for more in ("&follow=true", "&cursor=true", "&last=3", "s"):
        expect(more, loki.refusal(lambda: node.request(path + more), "order"), 400)


def check_order_of_extreme_times(node, loki):
    times = ["1969-12-31T23:59:59.999Z", "9999-01-01T00:00:00Z", "1970-01-01T00:00:00Z", "1901-01-01T00:00:00Z",
             "2400-01-01T00:00:00.001Z", "2400-01-01T00:00:00.000Z"]
    node.request("/v1/streams/extreme/records", json.dumps([{"time": at, "msg": at} for at in times]).encode(),
                 {"Content-Type": "application/json"})
    stored = [json.loads(line) for line in node.request("/v1/streams/extreme/records").splitlines()]
    wanted = [record["msg"] for record in sorted(stored, key=lambda record: record["event_time"])]
    expect("forward", messages(node, "/v1/streams/extreme/records?order=event-time"), wanted)
    expect("backward", messages(node, "/v1/streams/extreme/records?order=event-time&reverse"), wanted[::-1])


def check_parameters(node, loki):
    loki.push({"app": "param"}, [(T0 + n * SECOND + 5, str(n)) for n in range(10)])
    query, seconds = '{app="param"}', T0 // SECOND

    def numbers(**parameters):
        return "".join(line for _, line in loki.lines(query, **parameters))

    def rfc3339(offset, rest):
        return time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(seconds + offset)) + rest

    expect("seconds", numbers(start=seconds + 2, end=seconds + 5), "234")
    expect("fractions", numbers(start=f"{seconds + 2}.5", end=f"{seconds + 5}.5"), "345")
    expect("RFC 3339", numbers(start=rfc3339(2, ".000000006Z"), end=rfc3339(3605, ".000000006+01:00")), "345")
    expect("since", numbers(end=seconds + 5, since="2s"), "34")
    expect("start supersedes since", numbers(start=seconds, end=seconds + 3, since="1s"), "012")
    expect("since, before a future end", numbers(end=seconds + 9 * 86400, since="3d"), "0123456789")
    expect("a year", numbers(since="1y"), "0123456789")
    expect("the default range", numbers(), "")
    expect("interval", numbers(**HOUR, interval="3", direction="forward", limit=3), "036")
    expect("interval, backward", numbers(**HOUR, interval="4s"), "159")
    expect("empty values", numbers(**HOUR, limit="", direction="", regexp=""), "0123456789")
    expect("the first value counts", numbers(**HOUR, limit=[2, 3]), "89")
    expect("as Grafana asks", numbers(**HOUR, limit=5000, direction="backward", step="2000ms"), "0123456789")
    metric = f"sum(count_over_time({query}[1m]))"
    points = loki.get("query_range", query=metric, **HOUR, limit=9999, direction="forward")["data"]["result"][0]
    expect("the default step", [at - seconds for at, _ in points["values"]][:3], [0, 14, 28])
    instant = loki.get("query", query=metric, time=T0 + 30 * SECOND, limit=30, direction="BACKWARD")
    expect("time", instant["data"]["result"][0]["value"], [seconds + 30, "10"])
    for flags, wanted in [("x, categorize-labels", ["categorize-labels"]), ("no-categorize-labels", None)]:
        reply = Loki(node, {"X-Loki-Response-Encoding-Flags": flags}).get("query_range", query=query, **HOUR)
        expect(flags, reply["data"].get("encodingFlags"), wanted)

    ranged = ["query_range", "labels", "label/app/values", "series", "index/stats", "index/volume",
              "index/volume_range", "detected_labels", "detected_fields", "detected_field/app/values"]
    for path in ranged:
        expect(f"POST {path}", loki.post(path, query=query, **HOUR), loki.get(path, query=query, **HOUR))
        expect(f"since of {path}", loki.get(path, query=query, end=HOUR["end"], since="1h"),
               loki.get(path, query=query, **HOUR))
        expect(f"range of {path}", loki.get(path, query=query, start=1, end=2) != loki.get(path, query=query, **HOUR),
               True)
    wrong = [(path, name, value) for path in ranged for name, value in
             [("start", "yesterday"), ("end", "2026-01-01T10:00:00"), ("since", "-1h"), ("time", 5), ("shards", "0_of_2")]]
    wrong += [("query_range", name, value) for name, value in
              [("limit", 0), ("limit", -1), ("limit", 5001), ("direction", "up"), ("step", 0), ("step", "x"),
               ("interval", "-1"), ("start", 2**62)]]
    wrong += [("query", "start", 1), ("query", "time", "x"), ("index/volume", "aggregateBy", "x"),
              ("detected_fields", "line_limit", 5001), ("detected_fields", "limit", 0), ("tail", "delay_for", 6),
              ("tail", "limit", 5001), ("tail", "end", 5), ("status/buildinfo", "query", query)]
    for path, name, value in wrong:
        expect(f"{path}?{name}={value}", loki.refusal(lambda: loki.get(path, **{"query": query, name: value}), name), 400)
    expect("instant lines", loki.refusal(lambda: loki.get("query", query=query), "query_range"), 400)
    expect("a metric", loki.refusal(lambda: loki.get("labels", query=metric), "selector"), 400)
    expect("points", loki.refusal(lambda: loki.get("index/volume_range", query=query, step="0.3", **HOUR), "11000"), 400)
    expect("patterns", loki.refusal(lambda: loki.get("patterns", query=query), "not supported"), 404)
    expect("Parquet", loki.refusal(lambda: Loki(node, {"Accept": "application/vnd.apache.parquet"}).get("labels"),
                                   "Parquet"), 415)
    expect("JSON", loki.refusal(lambda: Loki(node, {"Content-Type": "application/json"}).post("labels", a=1),
                                "Content-Type"), 415)


def volumes(loki, path="index/volume", **parameters):
    return [(series["metric"], int(series["value"][1]) if "value" in series else
             [(at - T0 // SECOND, int(value)) for at, value in series["values"]])
            for series in loki.get(path, **HOUR, **parameters)["data"]["result"]]


def check_index(node, loki):
    loki.push({"app": "ix-a", "env": "prod", "team": "x", "stream": "stderr"}, [(T0, "12345"), (T0 + 90 * SECOND, "123")])
    loki.push({"app": "ix-a", "env": "dev"}, [(T0, "12")])
    loki.push({"app": "ix-b", "env": "prod", "team": "y"}, [(T0, "a=1 b=2 c=3"), (T0 + 1, "a=2"), (T0 - 1, "early")])
    both = '{app=~"ix-.*"}'
    expect("labels", loki.get("labels", query=both, **HOUR)["data"],
           ["app", "env", "service_name", "stream", "stream_extracted", "team"])
    for label, query, wanted in [("stream", '{env="dev"}', ["ix-a"]), ("stream", both, ["ix-a", "ix-b", "stderr"]),
                                 ("stream_extracted", both, ["stderr"]), ("env", '{stream="stderr"}', ["prod"]),
                                 ("detected_level", both, ["unknown"]), ("a", both, [])]:
        expect(f"{label} of {query}", loki.get(f"label/{label}/values", query=query, **HOUR)["data"], wanted)
    expect("series", loki.get("series", **{"match[]": ['{env="dev"}', '{team="y"}', '{app="ix-b"}']}, **HOUR)["data"],
           [{"app": "ix-a", "env": "dev", "service_name": "ix-a", "stream": "ix-a"},
            {"app": "ix-b", "env": "prod", "service_name": "ix-b", "stream": "ix-b", "team": "y"}])
    expect("stats", loki.get("index/stats", query='{env="prod"}', **HOUR), {"streams": 2, "chunks": 2, "bytes": 22, "entries": 4})
    expect("volume", volumes(loki, query=both), [({"app": "ix-b"}, 14), ({"app": "ix-a"}, 10)])
    expect("limit", volumes(loki, query='{app="ix-a",env!=""}', limit=1), [({"app": "ix-a", "env": "prod"}, 8)])
    expect("targetLabels", volumes(loki, query=both, targetLabels="team,env,app"),
           [({"app": "ix-b", "env": "prod", "team": "y"}, 14), ({"app": "ix-a", "env": "prod", "team": "x"}, 8)])
    expect("aggregateBy", volumes(loki, query=both, aggregateBy="labels", targetLabels="team,env"),
           [({"env": ""}, 24), ({"team": ""}, 22)])
    expect("step", volumes(loki, "index/volume_range", query='{app="ix-a"}', step=60), [({"app": "ix-a"}, [(60, 7), (120, 3)])])

    def fields(**parameters):
        return [field["label"] for field in loki.get("detected_fields", query='{app="ix-b"}', **HOUR, **parameters)["fields"]]

    expect("line_limit", ("b" in fields(), "b" in fields(line_limit=1)), (True, False))
    expect("limit of fields", (fields(limit=1), fields(field_limit=2)), (["a"], ["a", "app"]))
    expect("values", loki.get("detected_field/a/values", query=both, **HOUR, step="10s"), {"values": ["1", "2"]})


def check_parameters_find_each_pushed_level(node, loki):
    levels = ["Warning", "Information", "SEVERE", "D", "verbose", "dpanic", "NOTICE+2", "audit", "30", "50", ""]
    for level in levels:
        loki.push({"app": "levels", "level": level}, [(T0, f"at '{level}'")])
    wanted = {f'level="{level}"': {level} for level in levels}
    wanted |= {'level=~"SEVERE|Warning|audit"': {"SEVERE", "Warning", "audit"}, 'level=~"(?i)(severe|d)"': {"SEVERE", "D"},
               'level=~"Inf.*|.0"': {"Information", "30", "50"}, 'level=~".+"': set(levels) - {""}}
    wanted |= {matcher.replace("=~", "!~").replace("=", "!="): set(levels) - found for matcher, found in wanted.items()}
    queries = {'{app="levels"} | level >= 40 | __error__=""': {"50"}}
    for matcher, found in wanted.items():
        # The nodes apply the first matcher, the pipeline the second.
        queries |= {f'{{app="levels", {matcher}}}': found, f'{{app="levels"}} | decolorize | {matcher}': found}
    for query, found in queries.items():
        expect(query, {line[4:-1] for _, line in loki.lines(query, **HOUR)}, found)


def check_tenants(node, loki):
    def tenant(name):
        return Loki(node, {"X-Scope-OrgID": name})

    at = time.time_ns() - 60 * SECOND
    names = ["a", "b", "a*", "A", "1", "01"]
    for n, name in enumerate(names):
        tenant(name).push({"app": "multi", f"only_{n}": "x", "owner": name}, [(at, f"of {name}")])
    tenant("fake").push({"app": "multi"}, [(at, "of fake")])
    loki.push({"app": "multi"}, [(at, '{"__tenant_id__":"a"}')])
    tenant("b").push({"app": "multi-b", "__tenant_id__": "a"}, [(at, "claims a")])
    for label in ("__tenant_id__", "__tenant.id__"):
        tenant("fake").push({"app": "claims", label: "a"}, [(at, "claims a")])
    expect("claims without a tenant", [len(tenant(name).lines('{app="claims"}')) for name in ("a", "fake")], [0, 2])
    for name in names:
        expect(f"lines of {name}", tenant(name).lines('{app="multi"}'), [(at, f"of {name}")])
    expect("two tenants", len(tenant("a|b").lines('{app="multi"}')), 2)
    expect("no tenant", [line for _, line in tenant("fake").lines('{app="multi"}')], ["of fake", '{"__tenant_id__":"a"}'])
    streams = loki.get("query_range", query='{app="multi"}')["data"]["result"]
    expect("without the header", sorted(stream["stream"].get("__tenant_id__", "") for stream in streams), sorted(names + [""]))
    everything = '{stream=~"multi.*"}'
    for path in ["query_range", "labels", "label/owner/values", "label/stream/values", "series", "index/volume",
                 "index/volume_range", "detected_labels", "detected_fields", "detected_field/owner/values"]:
        foreign = re.compile('"b"|only_1|multi-b')
        expect(f"{path} of a", foreign.search(json.dumps(tenant("a").get(path, query=everything))), None)
        expect(f"{path} of b", bool(foreign.search(json.dumps(tenant("b").get(path, query=everything)))), True)
    expect("stats", tenant("a").get("index/stats", query=everything)["entries"], 1)
    counted = tenant("b").get("query", query=f"sum(count_over_time({everything}[1h])) + sum(count_over_time({everything} | logfmt [1h]))")
    expect("a metric", counted["data"]["result"][0]["value"][1], "4")
    header = {"X-Scope-OrgID": "c"}
    with LiveTail(node, header, query=everything) as live:
        tenant("a").push({"app": "multi"}, [(at + 1, "new of a")])
        otlp = {"resourceLogs": [{"scopeLogs": [{"logRecords": [{"body": {"stringValue": "otlp"}}]}]}]}
        node.request("/v1/logs", json.dumps(otlp).encode(),
                     {**header, "Content-Type": "application/json", "X-Lignum-Stream": "multi"})
        expect("tail", [line for _, line in live.lines(1)], ["otlp"])
    node.request("/v1/streams/multi/records", b"native", header)
    # With this many labels, they become part of the message.
    tenant("c").push({"app": "multi", **{f"l{n}": "x" for n in range(2000)}}, [(at, "wide")])
    expect("records", [text.split()[0] for text in messages(node, "/v1/streams/multi/records", header)], ["otlp", "native", "wide"])
    expect("counts", json.loads(node.request("/v1/streams/multi*/counts", None, header))["records"], 3)
    for name in ("d", "e", "e"):
        tenant(name).push({"app": "twice"}, [(at, "the same line")])
    expect("repeated pushes", len(messages(node, "/v1/streams/twice/records")), 2)
    for name in ("a|b", "x" * 151):
        expect(name, loki.refusal(lambda: tenant(name).push({"app": "multi"}, [(at, "x")]), "X-Scope-OrgID"), 400)
    expect("an empty tenant", loki.refusal(lambda: tenant("a|").get("labels"), "X-Scope-OrgID"), 400)


def check_tail(node, loki):
    now = time.time_ns()
    for ages in ((5, 1, 3), (7200, 4, 2)):
        loki.push({"app": "live"}, [(now - age * SECOND, f"line {age}") for age in ages])
    for parameters, ages in [({"limit": 3}, [3, 2, 1]), ({"start": now - 2 * SECOND}, [2, 1]),
                             ({"since": "3h"}, [7200, 5, 4, 3, 2, 1]), ({}, [5, 4, 3, 2, 1])]:
        with LiveTail(node, query='{app="live"} | logfmt', **parameters) as live:
            expect(f"tail with {parameters}", [line for _, line in lines_of(live.message()["streams"])],
                   [f"line {age}" for age in ages])
    with LiveTail(node, query='{app="live"}', limit=1, delay_for=1) as live:
        expect("the newest line", live.lines(1), [(now - SECOND, "line 1")])
        now = time.time_ns()
        loki.push({"app": "live"}, [(now, "second"), (now - 500 * MS, "first")])
        expect("delay_for", [line for _, line in live.lines(2)], ["first", "second"])
        expect("delayed", time.time_ns() - now >= SECOND, True)


def warned(reply, text):
    expect(f"a warning with '{text}' in {reply.get('warnings')}", any(text in line for line in reply.get("warnings", [])), True)
    return reply


def check_order_sends_only_what_is_needed(node, _):
    """A separate node advertises a relay, which counts the bytes that logctl receives."""
    sizes = []

    class Relay(socketserver.BaseRequestHandler):
        def handle(self):
            host, port = behind.endpoint.split(":")
            with contextlib.suppress(OSError), socket.create_connection((host, int(port))) as server:
                while data := (source := select.select([self.request, server], [], [])[0][0]).recv(1 << 20):
                    sizes.append(len(data) if source is server else 0)
                    (self.request if source is server else server).sendall(data)

    def received(*words):
        sizes.clear()
        expect(f"exit code of {words}", logctl(behind, "read", "burst", *words).returncode, 0)
        return sum(sizes)

    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Relay) as relay:
        (node.directory / "behind").mkdir()
        behind = Node(node.programs, node.directory / "behind", ["--advertise", f"127.0.0.1:{relay.server_address[1]}"])
        threading.Thread(target=relay.serve_forever, daemon=True).start()
        try:
            firsts = list(range(0, 20_000, 200))
            random.Random(3).shuffle(firsts)
            for first in firsts:
                Loki(behind).push({"app": "burst"}, [(T0 + n * MS, "x" * 100) for n in range(first, first + 200)])
            everything = received()
            for words in (["-r"], []):
                first = received("--order", "event-time", "-n", "100", *words)
                expect(f"{first} of {everything} bytes for 100 records", first * 20 < everything, True)
        finally:
            behind.stop()
            relay.shutdown()


def check_limits_of_counts(node, loki):
    # The newest lines arrive first, and in one burst at the start of the range.
    for first in range(100_000, -1, -1000):
        loki.push({"app": "many"}, [(T0 + n * MS // 10, "line", {"id": str(n), "half": str(n // 2), "few": str(n % 2)})
                                    for n in range(first, min(first + 1000, 100_001))])
    query = {"query": '{stream="many"}', **HOUR}
    expect("the newest lines", [at for at, _ in loki.lines(**query)], [T0 + n * MS // 10 for n in range(99_901, 100_001)])
    expect("values", len(warned(loki.get("label/id/values", **query), "limited to 100000 values")["data"]), 100_000)
    series = warned(loki.get("series", **query), "the label id is left out")
    expect("series", series["data"], [{"app": "many", "few": few, "service_name": "many", "stream": "many"} for few in "01"])
    stats = warned(loki.get("index/stats", **query), "estimated")
    expect("stats", (stats["entries"], stats["bytes"]), (100_001, 400_004))
    query["end"] = T0 + SECOND
    expect("10,000 lines", loki.get("index/stats", **query), {"streams": 1, "chunks": 1, "bytes": 40_000, "entries": 10_000})
    query["end"] = T0 + 110 * MS
    expect("volumes", len(warned(loki.get("index/volume", targetLabels="id", **query), "100 of 1100")["data"]["result"]), 100)
    expect("fields", len(warned(loki.get("detected_field/id/values", line_limit=5000, **query), "1000 of 1100")["values"]), 1000)
    for first in range(0, 21_000, 1000):
        loki.push({"app": "wide"}, [(T0 + n * MS // 10, "line", {f"id{k}": str(n) for k in range(25)})
                                    for n in range(first, first + 1000)])
    series = warned(loki.get("series", query='{stream="wide"}', **HOUR), "further labels are left out")
    expect("many IDs", series["data"], [{"app": "wide", "service_name": "wide", "stream": "wide"}])
    names = [f"name{n:03}" for n in range(150)]
    loki.push({"app": "names"}, [(T0, "line", {name: "x"}) for name in names])
    expect("names", loki.get("labels", query='{stream="names"}', **HOUR),
           {"status": "success", "data": ["app", *names, "service_name", "stream"]})
    expect("the last name", loki.get("label/name149/values", query='{stream="names"}', **HOUR)["data"], ["x"])


def check_limits_of_memory(node, loki):
    def push(group, numbers, spacing):
        for n in numbers:
            loki.push({"app": "large", "group": group}, [(T0 + n * spacing, str(n), {"blob": f"{n:04}" * 175_000})])

    # 100 records of 700 kB in one millisecond, and 50 later ones.
    push("a", range(50), 1)
    push("b", range(50, 100), 1)
    push("b", range(100, 150), MS)
    done = logctl(node, "read", "large", "--order", "event-time", "-o", "cat")
    expect(done.stderr, (done.returncode != 0, "64MiB" in done.stderr, "append order" in done.stderr), (True, True, True))
    expect("one millisecond", loki.refusal(lambda: loki.lines('{stream="large"}', direction="forward", **HOUR), "one millisecond"), 413)
    expect("fewer of them", [line for _, line in loki.lines('{stream="large"}', direction="forward", limit=2, **HOUR)], ["0", "1"])
    done = logctl(node, "read", "large", "group=b", "--order", "event-time", "-r", "-o", "cat")
    expect("several passes", done.stdout.split(), [str(n) for n in range(149, 49, -1)])
    # While reads in flight hold a part of the memory pool, the node tells the client to retry.
    statuses = (loki.refusal(lambda: loki.lines('{group="b"}', **HOUR), "limits.memory") for _ in range(10))
    expect("too many lines", next((status for status in statuses if status != 429), 429), 413)
    expect("the newest lines", sorted(int(line) for _, line in loki.lines('{group="b"}', limit=30, **HOUR)), list(range(120, 150)))
    later = {"query": '{stream="large"}', "start": T0 + MS, "end": HOUR["end"]}
    expect("large values", len(loki.get("label/blob/values", **later)["data"]), 50)
    warned(loki.get("series", **later), "the label blob is left out")


def main():
    prefixes = tuple(f"check_{prefix}" for prefix in sys.argv[2:] or [""])
    with tempfile.TemporaryDirectory() as directory:
        node = Node(sys.argv[1], pathlib.Path(directory))
        try:
            for name, check in list(globals().items()):
                if name.startswith(prefixes):
                    print(name, flush=True)
                    check(node, Loki(node))
        except urllib.error.HTTPError as error:
            sys.exit(f"{urllib.parse.unquote(error.url)}: {error.code} {error.read().decode()}")
        finally:
            node.stop()


if __name__ == "__main__":
    main()
