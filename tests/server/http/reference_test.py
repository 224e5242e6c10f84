"""Compares logctl, HTTP and LogQL with a brute-force reference (reference.py) on random queries.

The data has late records, 50,000 distinct values of one field, and words in five scripts, with and
without JSON escapes. Part of it is in compressed, indexed segments and part of it is not.

It runs 200 queries, or 2,000 with LIGNUM_STRESS=full. LIGNUM_SEED selects other data and queries.
"""

import collections
import datetime
import fnmatch
import itertools
import json
import math
import os
import random
import zoneinfo

from tests.server.http.reference import (SPAN_MS, START_MS, STREAMS, WORDS, Query, Reference,
                                         text_matcher)

HOUR_MS = 3_600_000
ZONES = ["UTC", "Europe/Berlin", "Asia/Kolkata", "America/Los_Angeles"]


class Mismatch(Exception):
    pass


def expect(actual, expected):
    if actual == expected:
        return
    if isinstance(actual, dict):
        actual, expected = list(actual.items()), list(expected.items())
    if isinstance(actual, list):
        extra, missing = list(set(actual) - set(expected)), list(set(expected) - set(actual))
        raise Mismatch(f"{len(actual)} results instead of {len(expected)}; "
                       f"unexpected: {extra[:3]}; missing: {missing[:3]}")
    raise Mismatch(f"{actual} instead of {expected}")


def rfc3339(ms):
    time = datetime.datetime.fromtimestamp(ms // 1000, datetime.timezone.utc)
    return f"{time:%Y-%m-%dT%H:%M:%S}.{ms % 1000:03}Z"


def milliseconds(text):
    return round(datetime.datetime.fromisoformat(text).timestamp() * 1000)


def interval_start(ms, interval, zone):
    local = datetime.datetime.fromtimestamp(ms // 1000, zoneinfo.ZoneInfo(zone))
    start = local.replace(minute=0, second=0)
    return round((start.replace(hour=0, fold=0) if interval == "1d" else start).timestamp() * 1000)


def quantile(q, values):
    values = sorted(values)
    rank = q * (len(values) - 1)
    low, high = values[math.floor(rank)], values[math.ceil(rank)]
    return low + (high - low) * (rank % 1)


class Comparison:
    """Each check_ method sends one random request, and raises Mismatch if the reply is wrong."""

    def __init__(self, node, rng):
        self.node = node
        self.rng = rng
        self.reference = Reference(rng)
        self.request = ""  # The latest one, for the report of a mismatch.
        self.matched = 0  # The number of records that it selects.

    def logctl(self, *arguments, zone="UTC", text=None):
        self.request = f"TZ={zone} logctl {arguments}"
        done = self.node.run_logctl(*arguments, stdin=text or "", env={"TZ": zone})
        if done.returncode != 0:
            raise Mismatch(f"exit code {done.returncode}: {done.stderr}")
        return done.stdout

    def get(self, path, parameters):
        self.request = f"GET {path} {parameters}"
        reply = self.node.call(path, query=parameters)
        if reply.status != 200:
            raise Mismatch(f"status {reply.status}: {reply.text}")
        return reply.text

    def load(self):
        for shards, stream in enumerate(STREAMS, 1):
            self.logctl("streams", "create", stream, "--shards", str(shards))
        records = self.reference.records
        for start, stream in itertools.product(range(0, len(records), 4000), STREAMS):
            lines = [json.dumps({"msg": r.message, "level": r.level, "fields": r.fields,
                                 "event_time": rfc3339(r.ms)}) + "\n"
                     for r in records[start:start + 4000] if r.stream == stream]
            if lines:
                self.logctl("append", stream, "--records", "--batch-size", "8KiB",
                            text="".join(lines))

    def time_range(self):
        """Returns [since, until) in milliseconds. Half of the bounds are the time of a record."""
        def bound():
            if self.rng.random() < 0.5:
                return self.rng.choice(self.reference.records).ms
            return START_MS + self.rng.randrange(SPAN_MS)
        since, until = sorted([bound(), bound()])
        return since, until + (since == until)

    def selection(self, streams=None, query=None):
        """Returns streams, parameters, and the records that they select by ascending time."""
        streams = streams or self.rng.choice(["app-*", "app-*", "*", "app-a,app-c", "app-b"])
        names = {s for s in STREAMS
                 for pattern in streams.split(",") if fnmatch.fnmatch(s, pattern)}
        query = query or self.reference.query()
        parameters = {"query": query.text} if query.text else {}
        since, until = START_MS, START_MS + SPAN_MS
        if self.rng.random() < 0.5:
            since, until = self.time_range()
            parameters |= {"since": rfc3339(since), "until": rfc3339(until)}
        records = [self.reference.by_time[ms]
                   for ms in sorted(query.selected) if since <= ms < until]
        records = [record for record in records if record.stream in names]
        self.matched = len(records)
        return streams, parameters, records

    def ask(self, interface, command, streams, parameters, zone="UTC"):
        """Runs `read` or `count` through logctl or HTTP, and returns the JSON lines."""
        if interface == "http":
            path = f"/v1/streams/{streams}/{'records' if command == 'read' else 'counts'}"
            output = self.get(path, parameters | ({"tz": zone} if zone != "UTC" else {}))
        else:
            flags = [{"limit": f"-n{value}", "reverse": "-r"}.get(name, f"--{name}={value}")
                     for name, value in parameters.items()]
            output = self.logctl(command, *streams.split(","), *flags, "-o", "json", zone=zone)
        return [json.loads(line) for line in output.split("\n") if line]

    def check_read(self, interface):
        streams, parameters, records = self.selection(self.rng.choice(["app-*", "app-a,app-c"]))
        lines = self.ask(interface, "read", streams, parameters)
        expect(sorted((milliseconds(line["event_time"]), line["stream"], line["msg"])
                      for line in lines), [(r.ms, r.stream, r.message) for r in records])

    def check_event_time_order(self, interface):
        streams, parameters, records = self.selection()
        limit = self.rng.choice([1, 20, 500])
        parameters |= {"order": "event-time", "limit": limit}
        if self.rng.random() < 0.5:
            parameters["reverse"] = "true"
            records.reverse()
        lines = self.ask(interface, "read", streams, parameters)
        expect([milliseconds(line["event_time"]) for line in lines],
               [r.ms for r in records[:limit]])

    def check_count(self, interface):
        streams, parameters, records = self.selection()
        expect(self.ask(interface, "count", streams, parameters)[0]["records"], len(records))

    def check_count_by_field(self, interface):
        streams, parameters, records = self.selection()
        name = self.rng.choice(["host", "status", "user", "level", "took"])
        rows = self.ask(interface, "count", streams, parameters | {"by": name})
        expect({row["value"]: row["records"] for row in rows},
               dict(collections.Counter(r.first(name) for r in records)))

    def check_most_frequent_values(self, interface):
        streams, parameters, records = self.selection("edge", Query("", self.reference.everything))
        counts = collections.Counter(r.first("ip") for r in records)
        limit = {"limit": 5} if interface == "http" else {}
        rows = self.ask(interface, "count", streams, parameters | {"by": "ip"} | limit)
        expect(sum(row["records"] for row in rows), len(records))
        rows = [row for row in rows if not row.get("others")]
        expect([row["records"] for row in rows], [counts[row["value"]] for row in rows])
        expect([row["records"] for row in rows], sorted(counts.values(),
                                                        reverse=True)[:limit.get("limit")])

    def check_count_by_interval(self, interface):
        streams, parameters, records = self.selection("app-*")
        interval, zone = self.rng.choice(["1h", "1d"]), self.rng.choice(ZONES)
        rows = self.ask(interface, "count", streams, parameters | {"by": interval}, zone)
        expect({milliseconds(row["value"]): row["records"] for row in rows if row["records"]},
               dict(collections.Counter(interval_start(r.ms, interval, zone) for r in records)))

    def check_statistics(self, interface):
        streams, parameters, records = self.selection()
        groups = collections.defaultdict(list)
        for record in records:
            groups[record.first("host")] += map(int, record.values("took"))
        rows = self.ask(interface, "count", streams, parameters | {"by": "host", "of": "took"})
        expect({row["value"]: (row["sum"], row["min"], row["max"])
                for row in rows if row.get("min") is not None},
               {host: (sum(v), min(v), max(v)) for host, v in groups.items() if v})

    def check_same_options(self):
        """logctl and HTTP return the same rows for a combination of options, or both refuse it.

        The differences that the frozen interfaces keep are not drawn: only logctl refuses a
        reversed range or one pattern without a match, and only HTTP refuses `last` with a start or
        an order.
        """
        streams, parameters, _ = self.selection("app-*", Query("", self.reference.everything))
        stages = ["", "| where status>=500", "| json | where took>10 | fields took"]
        command, same = "read", {}
        if self.rng.random() < 0.3:
            parameters.pop("since", None)
            command, same = "tail", {("last", 7): "-n7"}
            if "until" in parameters and self.rng.random() < 0.5:
                same["follow", "true"] = "-f"
        else:
            stages += ["| stats count() by host", "| sort status | fields status, _time"]
            same = {option: flag for option, flag in [
                (("reverse", "true"), "-r"), (("order", "event-time"), "--order=event-time"),
                (("cursor", "true"), "--show-cursor"),
                (("range_by", "append-time"), "--range-by=append-time"),]
                    if self.rng.random() < 0.3} | {("limit", 30): "-n30"}
        parameters["query"] = "level:>=info " + self.rng.choice(stages)

        def rows(refusal, send):
            try:
                return [json.dumps(row) for row in map(json.loads, filter(None, send().split("\n")))
                        if "cursor" not in row]
            except Mismatch as error:
                if not str(error).startswith(refusal):
                    raise
                return ["refused"]
        flags = [f"--{name}={value}" for name, value in parameters.items()]
        expect(rows("status 400", lambda: self.get(f"/v1/streams/{streams}/records",
                                                   parameters | dict(same.keys()))),
               rows("exit code 2",
                    lambda: self.logctl(command, streams, *flags, *same.values(), "-o", "json")))

    def check_grep(self):
        word = self.rng.choice([word for word in WORDS if "." not in word])
        word = word[:self.rng.choice([3, 9])]
        found = self.reference.anywhere(f"-g {word}", text_matcher(word, False, False))
        self.matched = len(found.selected)
        expect(self.ask("logctl", "count", "*", {"grep": word})[0]["records"], self.matched)

    def loki(self, parameters):
        reply = json.loads(self.get("/loki/api/v1/query_range", parameters))
        expect(reply.get("warnings"), None)
        return reply["data"]["result"]

    def check_logql_lines(self):
        query = self.reference.logql(self.rng.choice([None, None, "json", "logfmt"]))
        since, until = self.time_range()
        limit, direction = self.rng.choice([1, 20, 1000]), self.rng.choice(["forward", "backward"])
        times = sorted((ms for ms in query.selected if since <= ms < until),
                       reverse=direction == "backward")[:limit]
        self.matched = len(times)
        result = self.loki({"query": query.text, "start": since * 10**6, "end": until * 10**6,
                            "limit": limit, "direction": direction})
        expect(sorted((int(v[0]) // 10**6, v[1]) for stream in result for v in stream["values"]),
               [(ms, self.reference.by_time[ms].message) for ms in sorted(times)])

    def samples(self, query, steps, window_ms, offset_ms=0):
        """Returns the records in (step - window, step] by (host, step)."""
        samples = collections.defaultdict(list)
        for ms, step in itertools.product(query.selected, steps):
            if step - window_ms < ms + offset_ms <= step:
                record = self.reference.by_time[ms]
                samples[record.fields.get("host"), step].append(record)
        return samples

    def metric(self, steps):
        """Returns a metric query in LogQL, and its values by (host, step)."""
        hours, offset = self.rng.choice([1, 6, 24]), self.rng.choice([0, 0, 5])
        window = f"[{hours}h]" + (f" offset {offset}h" if offset else "")
        unwraps = self.rng.random() < 0.4
        query = self.reference.logql(self.rng.choice(["json", "logfmt"] if unwraps
                                                     else [None, "json"]))
        if unwraps:
            took = self.reference.where('| took != ""', lambda r: "took" in r.members)
            query = Query(f"{query.text} {took.text} | unwrap took", query.selected & took.selected)
            form, function = self.rng.choice([
                ("sum by (host) (sum_over_time({}))", sum), ("max_over_time({}) by (host)", max),
                ("quantile_over_time(0.9, {}) by (host)", lambda v: quantile(0.9, v))])
            value = lambda records: function([r.members["took"] for r in records])
        else:
            form, value = self.rng.choice([
                ("sum by (host) (count_over_time({}))", len),
                ("sum by (host) (rate({})) * 3600", lambda records: len(records) / hours),
                ("sum by (host) (bytes_over_time({}))",
                 lambda records: sum(len(r.message.encode()) for r in records))])
        samples = self.samples(query, steps, hours * HOUR_MS, offset * HOUR_MS)
        return form.format(f"{query.text} {window}"), {k: value(v) for k, v in samples.items()}

    def check_logql_metric(self):
        step = self.rng.choice([2, 6]) * HOUR_MS
        first = START_MS + self.rng.randrange(6) * 6 * HOUR_MS
        steps = range(first, first + 6 * step, step)
        text, values = self.metric(steps)
        operator = self.rng.choice([None, None, ">", "/", "or", "and", "unless"])
        if operator == ">":
            text, values = f"({text}) > 7.3", {k: v for k, v in values.items() if v > 7.3}
        elif operator:
            other_text, other = self.metric(steps)
            if operator == "/":
                other_text = f"({other_text}) + 1"
            text = f"({text}) {operator} ({other_text})"
            values = {"/": {k: v / (other[k] + 1) for k, v in values.items() if k in other},
                      "or": other | values,
                      "and": {k: v for k, v in values.items() if k in other},
                      "unless": {k: v for k, v in values.items() if k not in other}}[operator]
        self.matched = len(values)
        result = self.loki({"query": text, "start": steps[0] * 10**6, "end": steps[-1] * 10**6,
                            "step": step // 1000})
        actual = {(series["metric"].get("host"), round(time * 1000)): float(value)
                  for series in result for time, value in series["values"]}
        expect({k: values[k] if math.isclose(v, values.get(k, math.nan)) else v
                for k, v in actual.items()}, values)

    def checks(self):
        """Returns (weight, name of the interface, check)."""
        shared = [(5, self.check_read), (4, self.check_event_time_order), (4, self.check_count),
                  (4, self.check_count_by_field), (0.3, self.check_most_frequent_values),
                  (2, self.check_count_by_interval), (2, self.check_statistics)]
        return ([(weight, name, lambda check=check, name=name: check(name))
                 for weight, check in shared for name in ("logctl", "http")]
                + [(1, "logctl", self.check_grep), (10, "logql", self.check_logql_lines),
                   (10, "logql", self.check_logql_metric), (12, "both", self.check_same_options)])


def test_random_queries_agree_with_the_reference(cluster):
    seed = int(os.environ.get("LIGNUM_SEED", 1))
    total = 2000 if os.environ.get("LIGNUM_STRESS") == "full" else 200
    cluster.use_token, cluster.timeout = False, "60s"
    rng = random.Random(seed)
    comparison = Comparison(cluster.start_node(), rng)
    comparison.load()
    checks = comparison.checks()
    chosen = checks + rng.choices(checks, [check[0] for check in checks], k=total - len(checks))
    failures, nonempty = 0, 0
    for _, _, check in chosen:
        try:
            check()
        except Mismatch as mismatch:
            failures += 1
            print(f"seed {seed}: {comparison.request}\n  {mismatch}", flush=True)
        nonempty += comparison.matched > 0
    by_interface = dict(collections.Counter(check[1] for check in chosen))
    print(f"{total} queries {by_interface} over {len(comparison.reference.records)} records, "
          f"{nonempty} with results: {failures} mismatches")
    assert failures == 0 and nonempty > total / 2
