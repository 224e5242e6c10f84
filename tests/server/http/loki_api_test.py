"""Loki's read endpoints, and reading by event time: order, parameters, tenants and limits."""

import contextlib
import json
import random
import re
import select
import socket
import socketserver
import time

import pytest

from tests.harness.loki import LiveTail, Loki, lines_of

SECOND = 10**9
MS = 10**6
# Two days ago, so that the default ranges do not include it.
T0 = (int(time.time()) - 2 * 86400) // 3600 * 3600 * SECOND
HOUR = {"start": T0, "end": T0 + 3600 * SECOND}


@pytest.fixture(scope="module")
def node(module_cluster):
    module_cluster.use_token = False
    return module_cluster.start_node()


@pytest.fixture
def loki(node):
    return Loki(node)


def messages(node, path, headers=None):
    return [record["msg"] for record in node.call(path, None, headers).ok().json_lines()]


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
        loki.push({"app": apps[n // 90 % len(apps)], "set": apps[0], "pod": f"p{n % 4}"},
                  lines[n:n + 90])
    return sorted(lines)


def test_order_of_loki_lines(loki):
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
        found = loki.lines('{set="order-a"}' + pipeline, start=start, end=end, limit=limit,
                           direction=direction)
        first = wanted[:limit] if direction == "forward" else wanted[-limit:]
        what = f"{pipeline} from {start} to {end}, {limit} {direction}"
        assert [at for at, _ in found] == [at for at, _ in first], what
        assert len(set(found) & set(wanted)) == len(first), what
    assert loki.lines('{set="order-a"}', start=lines[-2][0], end=lines[-1][0]) == [lines[-2]], \
        "only the future"
    # As logcli pages: each page repeats the last timestamp of the one before it.
    seen, end = set(), lines[-1][0] + 1
    while not (page := set(loki.lines('{set="order-a"}', start=0, end=end, limit=200))) <= seen:
        seen |= page
        end = min(page)[0] + 1
    assert sorted(seen) == lines, "all pages"
    reply = loki.get("query_range", query='{set="order-a"}', **HOUR)
    for stream in reply["data"]["result"]:
        times = [int(value[0]) for value in stream["values"]]
        assert times == sorted(times, reverse=True), "order in a stream"


def test_order_warns_of_a_limit_among_equal_timestamps(loki):
    loki.push({"app": "ties"}, [(T0 + at, f"line {n}") for n, at in enumerate([1, 2, 2, 2, 3])])
    for direction in "forward", "backward":
        for limit in range(1, 7):
            reply = loki.get("query_range", query='{app="ties"}', direction=direction, limit=limit,
                             **HOUR)
            assert len(lines_of(reply["data"]["result"])) == min(limit, 5)
            assert [f"start={T0 + 2}, end={T0 + 3}" in text
                    for text in reply.get("warnings", [])] == \
                ([True] if limit in (2, 3) else []), f"warnings with limit={limit}"
    assert len(loki.lines('{app="ties"}', start=T0 + 2, end=T0 + 3)) == 3, "the advice"


def test_order_of_records_without_nanoseconds(node, loki):
    records = [{"time": T0 // MS, "msg": f"line {n}"} for n in range(250)]
    node.call("/v1/streams/native/records", records).ok()
    seen, end = [], HOUR["end"]
    while page := loki.lines('{stream="native"}', start=T0, end=end):
        seen, end = page + seen, page[0][0]
    assert [line for _, line in seen] == [record["msg"] for record in records], \
        "pages within a millisecond"


def test_order_of_logctl_and_http(node, loki):
    lines = [line for _, line in sorted(dict(shuffled_lines(loki, ["cli-a", "cli-b"])).items())]
    unique = set(lines)

    def read(subcommand, *words):
        return node.logctl(subcommand, "cli-*", "--order", "event-time", "-o", "cat",
                           *words).splitlines()

    everything = read("read")
    assert [line for line in everything if line in unique] == lines, "read"
    assert len(everything) == 1433, "all records"
    assert read("read", "-r") == everything[::-1]
    assert read("read", "-n", "700") == everything[:700]
    assert read("read", "-r", "-n", "5") == everything[:-6:-1]
    assert read("tail") == everything[-10:]
    assert read("tail", "-r", "-n", "3") == everything[:-4:-1], "tail -r"
    assert read("read", "-g", "rest=3", "-n", "50") == \
        [line for line in everything if "rest=3" in line][:50], "a query"
    since, until = f"@{T0 // SECOND + 9}", f"@{T0 // SECOND + 600}"
    chosen = set(node.logctl("read", "cli-*", "-o", "cat", "-S", since, "-U", until).splitlines())
    between = [line for line in everything if line in chosen]
    assert 30 < len(between) < 500, "the range has records"
    assert read("read", "-S", since, "-U", until) == between, "a range"
    assert read("tail", "-n", "4", "-S", since, "-U", until) == between[-4:], "the end of a range"
    path = "/v1/streams/cli-a,cli-b/records?order=event-time"
    assert messages(node, path) == everything, "HTTP"
    assert messages(node, f"{path}&reverse=true&limit=9&since={since}&until={until}") == \
        between[:-10:-1], "HTTP, reverse"
    assert node.logctl("read", "cli-*", "-o", "cat").splitlines() != everything, "the default order"
    assert sorted(node.call(path + "&limit=1").ok().json()["fields"]) == \
        ["app", "pod", "service_name", "set"]
    for words, advice in [(("tail", "-f"), "omit -f"), (("read", "--show-cursor"), "no cursor"),
                          (("read", "-C", "1"), "-C"), (("read", "--to", "5"), "offset")]:
        assert advice in node.logctl_error(*words, "cli-a/0", "--order", "event-time", code=2)
    assert "event-time" in node.logctl_error("read", "cli-a", "--order", "time"), "another order"
    for more in ("&follow=true", "&cursor=true", "&last=3", "s"):
        assert loki.refusal(lambda: node.call(path + more).ok(), "order") == 400, more


def test_order_of_extreme_times(node):
    times = ["1969-12-31T23:59:59.999Z", "9999-01-01T00:00:00Z", "1970-01-01T00:00:00Z",
             "1901-01-01T00:00:00Z", "2400-01-01T00:00:00.001Z", "2400-01-01T00:00:00.000Z"]
    node.call("/v1/streams/extreme/records", [{"time": at, "msg": at} for at in times]).ok()
    stored = node.records("extreme")
    wanted = [record["msg"] for record in sorted(stored, key=lambda record: record["event_time"])]
    assert messages(node, "/v1/streams/extreme/records?order=event-time") == wanted, "forward"
    assert messages(node, "/v1/streams/extreme/records?order=event-time&reverse") == wanted[::-1]


def test_parameters(node, loki):
    loki.push({"app": "param"}, [(T0 + n * SECOND + 5, str(n)) for n in range(10)])
    query, seconds = '{app="param"}', T0 // SECOND

    def numbers(**parameters):
        return "".join(line for _, line in loki.lines(query, **parameters))

    def rfc3339(offset, rest):
        return time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(seconds + offset)) + rest

    assert numbers(start=seconds + 2, end=seconds + 5) == "234"
    assert numbers(start=f"{seconds + 2}.5", end=f"{seconds + 5}.5") == "345", "fractions"
    assert numbers(start=rfc3339(2, ".000000006Z"), end=rfc3339(3605, ".000000006+01:00")) == \
        "345", "RFC 3339"
    assert numbers(end=seconds + 5, since="2s") == "34"
    assert numbers(start=seconds, end=seconds + 3, since="1s") == "012", "start supersedes since"
    assert numbers(end=seconds + 9 * 86400, since="3d") == "0123456789", \
        "since, before a future end"
    assert numbers(since="1y") == "0123456789", "a year"
    assert numbers() == "", "the default range"
    assert numbers(**HOUR, interval="3", direction="forward", limit=3) == "036"
    assert numbers(**HOUR, interval="4s") == "159", "interval, backward"
    assert numbers(**HOUR, limit="", direction="", regexp="") == "0123456789", "empty values"
    assert numbers(**HOUR, limit=[2, 3]) == "89", "the first value counts"
    assert numbers(**HOUR, limit=5000, direction="backward", step="2000ms") == "0123456789", \
        "as Grafana asks"
    metric = f"sum(count_over_time({query}[1m]))"
    points = loki.get("query_range", query=metric, **HOUR, limit=9999,
                      direction="forward")["data"]["result"][0]
    assert [at - seconds for at, _ in points["values"]][:3] == [0, 14, 28], "the default step"
    instant = loki.get("query", query=metric, time=T0 + 30 * SECOND, limit=30, direction="BACKWARD")
    assert instant["data"]["result"][0]["value"] == [seconds + 30, "10"], "time"
    for flags, wanted in [("x, categorize-labels", ["categorize-labels"]),
                          ("no-categorize-labels", None)]:
        reply = Loki(node, {"X-Loki-Response-Encoding-Flags": flags}).get("query_range",
                                                                          query=query, **HOUR)
        assert reply["data"].get("encodingFlags") == wanted, flags

    ranged = ["query_range", "labels", "label/app/values", "series", "index/stats", "index/volume",
              "index/volume_range", "detected_labels", "detected_fields",
              "detected_field/app/values"]
    for path in ranged:
        assert loki.post(path, query=query, **HOUR) == loki.get(path, query=query, **HOUR), \
            f"POST {path}"
        assert loki.get(path, query=query, end=HOUR["end"], since="1h") == \
            loki.get(path, query=query, **HOUR), f"since of {path}"
        assert loki.get(path, query=query, start=1, end=2) != loki.get(path, query=query, **HOUR), \
            f"range of {path}"
    wrong = [(path, name, value) for path in ranged for name, value in
             [("start", "yesterday"), ("end", "2026-01-01T10:00:00"), ("since", "-1h"), ("time", 5),
              ("shards", "0_of_2")]]
    wrong += [("query_range", name, value) for name, value in
              [("limit", 0), ("limit", -1), ("limit", 5001), ("direction", "up"), ("step", 0),
               ("step", "x"), ("interval", "-1"), ("start", 2**62)]]
    wrong += [("query", "start", 1), ("query", "time", "x"), ("index/volume", "aggregateBy", "x"),
              ("detected_fields", "line_limit", 5001),
              ("detected_fields", "limit", 0), ("tail", "delay_for", 6), ("tail", "limit", 5001),
              ("tail", "end", 5), ("status/buildinfo", "query", query)]
    for path, name, value in wrong:
        assert loki.refusal(lambda: loki.get(path, **{"query": query, name: value}), name) == 400, \
            f"{path}?{name}={value}"
    assert loki.refusal(lambda: loki.get("query", query=query), "query_range") == 400, \
        "instant lines"
    assert loki.refusal(lambda: loki.get("labels", query=metric), "selector") == 400, "a metric"
    assert loki.refusal(lambda: loki.get("index/volume_range", query=query, step="0.3", **HOUR),
                        "11000") == 400
    assert loki.refusal(lambda: loki.get("patterns", query=query), "not supported") == 404
    parquet = Loki(node, {"Accept": "application/vnd.apache.parquet"})
    assert loki.refusal(lambda: parquet.get("labels"), "Parquet") == 415
    as_json = Loki(node, {"Content-Type": "application/json"})
    assert loki.refusal(lambda: as_json.post("labels", a=1), "Content-Type") == 415


def volumes(loki, path="index/volume", **parameters):
    return [(series["metric"], int(series["value"][1]) if "value" in series else
             [(at - T0 // SECOND, int(value)) for at, value in series["values"]])
            for series in loki.get(path, **HOUR, **parameters)["data"]["result"]]


def test_index(loki):
    loki.push({"app": "ix-a", "env": "prod", "team": "x", "stream": "stderr"},
              [(T0, "12345"), (T0 + 90 * SECOND, "123")])
    loki.push({"app": "ix-a", "env": "dev"}, [(T0, "12")])
    loki.push({"app": "ix-b", "env": "prod", "team": "y"},
              [(T0, "a=1 b=2 c=3"), (T0 + 1, "a=2"), (T0 - 1, "early")])
    both = '{app=~"ix-.*"}'
    assert loki.get("labels", query=both, **HOUR)["data"] == \
        ["app", "env", "service_name", "stream", "stream_extracted", "team"]
    for label, query, wanted in [("stream", '{env="dev"}', ["ix-a"]),
                                 ("stream", both, ["ix-a", "ix-b", "stderr"]),
                                 ("stream_extracted", both, ["stderr"]),
                                 ("env", '{stream="stderr"}', ["prod"]),
                                 ("detected_level", both, ["unknown"]), ("a", both, [])]:
        assert loki.get(f"label/{label}/values", query=query, **HOUR)["data"] == wanted, \
            f"{label} of {query}"
    assert loki.get("series", **{"match[]": ['{env="dev"}', '{team="y"}', '{app="ix-b"}']},
                    **HOUR)["data"] == \
        [{"app": "ix-a", "env": "dev", "service_name": "ix-a", "stream": "ix-a"},
         {"app": "ix-b", "env": "prod", "service_name": "ix-b", "stream": "ix-b", "team": "y"}]
    assert loki.get("index/stats", query='{env="prod"}', **HOUR) == \
        {"streams": 2, "chunks": 2, "bytes": 22, "entries": 4}
    assert volumes(loki, query=both) == [({"app": "ix-b"}, 14), ({"app": "ix-a"}, 10)]
    assert volumes(loki, query='{app="ix-a",env!=""}', limit=1) == \
        [({"app": "ix-a", "env": "prod"}, 8)]
    assert volumes(loki, query=both, targetLabels="team,env,app") == \
        [({"app": "ix-b", "env": "prod", "team": "y"}, 14),
         ({"app": "ix-a", "env": "prod", "team": "x"}, 8)]
    assert volumes(loki, query=both, aggregateBy="labels", targetLabels="team,env") == \
        [({"env": ""}, 24), ({"team": ""}, 22)]
    assert volumes(loki, "index/volume_range", query='{app="ix-a"}', step=60) == \
        [({"app": "ix-a"}, [(60, 7), (120, 3)])]

    def fields(**parameters):
        return [field["label"] for field in loki.get("detected_fields", query='{app="ix-b"}',
                                                     **HOUR, **parameters)["fields"]]

    assert ("b" in fields(), "b" in fields(line_limit=1)) == (True, False)
    assert (fields(limit=1), fields(field_limit=2)) == (["a"], ["a", "app"]), "limit of fields"
    assert loki.get("detected_field/a/values", query=both, **HOUR, step="10s") == \
        {"values": ["1", "2"]}


def test_parameters_find_each_pushed_level(loki):
    levels = ["Warning", "Information", "SEVERE", "D", "verbose", "dpanic", "NOTICE+2", "audit",
              "30", "50", ""]
    for level in levels:
        loki.push({"app": "levels", "level": level}, [(T0, f"at '{level}'")])
    wanted = {f'level="{level}"': {level} for level in levels}
    wanted |= {'level=~"SEVERE|Warning|audit"': {"SEVERE", "Warning", "audit"},
               'level=~"(?i)(severe|d)"': {"SEVERE", "D"},
               'level=~"Inf.*|.0"': {"Information", "30", "50"}, 'level=~".+"': set(levels) - {""}}
    wanted |= {matcher.replace("=~", "!~").replace("=", "!="): set(levels) - found
               for matcher, found in wanted.items()}
    queries = {'{app="levels"} | level >= 40 | __error__=""': {"50"}}
    for matcher, found in wanted.items():
        # The nodes apply the first matcher, the pipeline the second.
        queries |= {f'{{app="levels", {matcher}}}': found,
                    f'{{app="levels"}} | decolorize | {matcher}': found}
    for query, found in queries.items():
        assert {line[4:-1] for _, line in loki.lines(query, **HOUR)} == found, query


def test_tenants(node, loki):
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
    assert [len(tenant(name).lines('{app="claims"}')) for name in ("a", "fake")] == [0, 2], \
        "claims without a tenant"
    for name in names:
        assert tenant(name).lines('{app="multi"}') == [(at, f"of {name}")], f"lines of {name}"
    assert len(tenant("a|b").lines('{app="multi"}')) == 2, "two tenants"
    assert [line for _, line in tenant("fake").lines('{app="multi"}')] == \
        ["of fake", '{"__tenant_id__":"a"}'], "no tenant"
    streams = loki.get("query_range", query='{app="multi"}')["data"]["result"]
    assert sorted(stream["stream"].get("__tenant_id__", "") for stream in streams) == \
        sorted(names + [""]), "without the header"
    everything = '{stream=~"multi.*"}'
    for path in ["query_range", "labels", "label/owner/values", "label/stream/values", "series",
                 "index/volume", "index/volume_range", "detected_labels", "detected_fields",
                 "detected_field/owner/values"]:
        foreign = re.compile('"b"|only_1|multi-b')
        assert foreign.search(json.dumps(tenant("a").get(path, query=everything))) is None, \
            f"{path} of a"
        assert bool(foreign.search(json.dumps(tenant("b").get(path, query=everything)))), \
            f"{path} of b"
    assert tenant("a").get("index/stats", query=everything)["entries"] == 1
    counted = tenant("b").get("query", query=f"sum(count_over_time({everything}[1h])) + "
                              f"sum(count_over_time({everything} | logfmt [1h]))")
    assert counted["data"]["result"][0]["value"][1] == "4", "a metric"
    header = {"X-Scope-OrgID": "c"}
    with LiveTail(node, header, query=everything) as live:
        tenant("a").push({"app": "multi"}, [(at + 1, "new of a")])
        otlp = {
            "resourceLogs": [{"scopeLogs": [{"logRecords": [{"body": {"stringValue": "otlp"}}]}]}]}
        node.call("/v1/logs", otlp, header | {"X-Lignum-Stream": "multi"}).ok()
        assert [line for _, line in live.lines(1)] == ["otlp"], "tail"
    node.call("/v1/streams/multi/records", b"native", header).ok()
    # With this many labels, they become part of the message.
    tenant("c").push({"app": "multi", **{f"l{n}": "x" for n in range(2000)}}, [(at, "wide")])
    assert [text.split()[0] for text in messages(node, "/v1/streams/multi/records", header)] == \
        ["otlp", "native", "wide"]
    assert node.call("/v1/streams/multi*/counts", None, header).ok().json()["records"] == 3
    for name in ("d", "e", "e"):
        tenant(name).push({"app": "twice"}, [(at, "the same line")])
    assert len(messages(node, "/v1/streams/twice/records")) == 2, "repeated pushes"
    for name in ("a|b", "x" * 151):
        assert loki.refusal(lambda: tenant(name).push({"app": "multi"}, [(at, "x")]),
                            "X-Scope-OrgID") == 400, name
    assert loki.refusal(lambda: tenant("a|").get("labels"), "X-Scope-OrgID") == 400, \
        "an empty tenant"


def test_tail(node, loki):
    now = time.time_ns()
    for ages in ((5, 1, 3), (7200, 4, 2)):
        loki.push({"app": "live"}, [(now - age * SECOND, f"line {age}") for age in ages])
    for parameters, ages in [({"limit": 3}, [3, 2, 1]), ({"start": now - 2 * SECOND}, [2, 1]),
                             ({"since": "3h"}, [7200, 5, 4, 3, 2, 1]), ({}, [5, 4, 3, 2, 1])]:
        with LiveTail(node, query='{app="live"} | logfmt', **parameters) as live:
            assert [line for _, line in lines_of(live.message()["streams"])] == \
                [f"line {age}" for age in ages], f"tail with {parameters}"
    with LiveTail(node, query='{app="live"}', limit=1, delay_for=1) as live:
        assert live.lines(1) == [(now - SECOND, "line 1")], "the newest line"
        now = time.time_ns()
        loki.push({"app": "live"}, [(now, "second"), (now - 500 * MS, "first")])
        assert [line for _, line in live.lines(2)] == ["first", "second"], "delay_for"
        assert time.time_ns() - now >= SECOND, "delayed"


def warned(reply, text):
    assert any(text in line for line in reply.get("warnings", [])), reply.get("warnings")
    return reply


def test_order_sends_only_what_is_needed(cluster):
    """A separate node advertises a relay, which counts the bytes that logctl receives."""
    sizes = []

    class Relay(socketserver.BaseRequestHandler):
        def handle(self):
            with contextlib.suppress(OSError), \
                    socket.create_connection((behind.host, behind.port)) as server:
                ends = [self.request, server]
                while data := (source := select.select(ends, [], [])[0][0]).recv(1 << 20):
                    sizes.append(len(data) if source is server else 0)
                    (self.request if source is server else server).sendall(data)

    def received(*words):
        sizes.clear()
        behind.logctl("read", "burst", *words)
        return sum(sizes)

    relay = cluster.serve(socketserver.ThreadingTCPServer(("127.0.0.1", 0), Relay))
    cluster.use_token = False
    behind = cluster.start_node("--advertise", f"127.0.0.1:{relay.server_address[1]}")
    firsts = list(range(0, 20_000, 200))
    random.Random(3).shuffle(firsts)
    for first in firsts:
        Loki(behind).push({"app": "burst"},
                          [(T0 + n * MS, "x" * 100) for n in range(first, first + 200)])
    everything = received()
    for words in (["-r"], []):
        first = received("--order", "event-time", "-n", "100", *words)
        assert first * 20 < everything, f"{first} of {everything} bytes for 100 records"


def test_limits_of_counts(loki):
    # The newest lines arrive first, and in one burst at the start of the range.
    for first in range(100_000, -1, -1000):
        loki.push({"app": "many"}, [(T0 + n * MS // 10,
                                     "line", {"id": str(n), "half": str(n // 2), "few": str(n % 2)})
                                    for n in range(first, min(first + 1000, 100_001))])
    query = {"query": '{stream="many"}', **HOUR}
    assert [at for at, _ in loki.lines(**query)] == \
        [T0 + n * MS // 10 for n in range(99_901, 100_001)], "the newest lines"
    assert len(warned(loki.get("label/id/values", **query),
                      "limited to 100000 values")["data"]) == 100_000
    series = warned(loki.get("series", **query), "the label id is left out")
    assert series["data"] == [{"app": "many", "few": few, "service_name": "many", "stream": "many"}
                              for few in "01"]
    stats = warned(loki.get("index/stats", **query), "estimated")
    assert (stats["entries"], stats["bytes"]) == (100_001, 400_004)
    query["end"] = T0 + SECOND
    assert loki.get("index/stats", **query) == \
        {"streams": 1, "chunks": 1, "bytes": 40_000, "entries": 10_000}, "10,000 lines"
    query["end"] = T0 + 110 * MS
    assert len(warned(loki.get("index/volume", targetLabels="id", **query),
                      "100 of 1100")["data"]["result"]) == 100
    assert len(warned(loki.get("detected_field/id/values", line_limit=5000, **query),
                      "1000 of 1100")["values"]) == 1000
    for first in range(0, 21_000, 1000):
        loki.push({"app": "wide"},
                  [(T0 + n * MS // 10, "line", {f"id{k}": str(n) for k in range(25)})
                   for n in range(first, first + 1000)])
    series = warned(loki.get("series", query='{stream="wide"}', **HOUR),
                    "further labels are left out")
    assert series["data"] == [{"app": "wide", "service_name": "wide", "stream": "wide"}], "many IDs"
    names = [f"name{n:03}" for n in range(150)]
    loki.push({"app": "names"}, [(T0, "line", {name: "x"}) for name in names])
    assert loki.get("labels", query='{stream="names"}', **HOUR) == \
        {"status": "success", "data": ["app", *names, "service_name", "stream"]}
    assert loki.get("label/name149/values", query='{stream="names"}', **HOUR)["data"] == ["x"], \
        "the last name"


def test_limits_of_memory(node, loki):
    def push(group, numbers, spacing):
        for n in numbers:
            loki.push({"app": "large", "group": group},
                      [(T0 + n * spacing, str(n), {"blob": f"{n:04}" * 175_000})])

    # 100 records of 700 kB in one millisecond, and 50 later ones.
    push("a", range(50), 1)
    push("b", range(50, 100), 1)
    push("b", range(100, 150), MS)
    error = node.logctl_error("read", "large", "--order", "event-time", "-o", "cat")
    assert "64MiB" in error and "append order" in error
    assert loki.refusal(lambda: loki.lines('{stream="large"}', direction="forward", **HOUR),
                        "one millisecond") == 413
    assert [line for _, line in loki.lines('{stream="large"}', direction="forward", limit=2,
                                           **HOUR)] == ["0", "1"], "fewer of them"
    printed = node.logctl("read", "large", "group=b", "--order", "event-time", "-r", "-o", "cat")
    assert printed.split() == [str(n) for n in range(149, 49, -1)], "several passes"
    # While reads in flight hold a part of the memory pool, the node tells the client to retry.
    statuses = (loki.refusal(lambda: loki.lines('{group="b"}', **HOUR), "limits.memory")
                for _ in range(10))
    assert next((status for status in statuses if status != 429), 429) == 413, "too many lines"
    assert sorted(int(line) for _, line in loki.lines('{group="b"}', limit=30, **HOUR)) == \
        list(range(120, 150)), "the newest lines"
    later = {"query": '{stream="large"}', "start": T0 + MS, "end": HOUR["end"]}
    assert len(loki.get("label/blob/values", **later)["data"]) == 50, "large values"
    warned(loki.get("series", **later), "the label blob is left out")
