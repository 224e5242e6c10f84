#!/usr/bin/env python3
"""Checks that an answer depends neither on how records were sent nor on how they are stored.

The same generated events are sent as fields, as JSON lines, as logfmt lines, and as JSON lines that
an ingest rule parses, each through several inputs. Four nodes keep them without an index, with one,
compressed, and in the tier. The answers to random questions are compared with an oracle and with
each other, and a disagreement is reduced to a small filter and few records.

usage: [LIGNUM_SEED=N] [LIGNUM_STRESS=full] differential_test.py BIN_DIRECTORY [TEST...]
"""

import collections
import http.client
import json
import os
import pathlib
import random
import subprocess
import tempfile
import unittest
import urllib.parse

from differential.logql_questions import LogqlQuestions
from differential.questions import EVERYTHING, Questions
from differential.records import SERVICE, SPAN_MS, START_MS, Record, generate, rfc3339
from http_case import JSON, LOKI_PUSH, main, programs, wait_until
from node import Node

SEED = int(os.environ.get("LIGNUM_SEED", 1))
SETS, EVENTS, QUESTIONS = (6, 1000, 600) if os.environ.get("LIGNUM_STRESS") == "full" else (2, 360, 100)
BATCH_RECORDS = 40
FORMS = ["fields", "json", "logfmt"]
REFUSED = "status 400"


class Store(Node):
    """A node that keeps its records in one particular way."""

    def __init__(self, directory, flags, groups=1, shards=1, **settings):
        directory.mkdir()
        super().__init__(programs(), directory, ["--groups", str(groups), *flags])
        self.settings = {"shard_count": shards} | settings

    def logctl(self, *words, **more):
        return subprocess.run([self.programs / "logctl", "--endpoints", self.endpoint, *words], text=True, check=True,
                              capture_output=True, env=os.environ | {"LOGCTL_CONFIG": "/nonexistent"}, **more).stdout

    def call(self, method, path, body="", headers=None):
        connection = http.client.HTTPConnection("127.0.0.1", self.port(), timeout=90)
        connection.request(method, path, body.encode() or None, JSON | (headers or {}))
        reply = connection.getresponse()
        text = reply.read()
        connection.close()
        assert reply.status < 300 or (method, reply.status) == ("GET", 400), (path, text)
        return reply.status, text

    def send_http(self, stream, records):
        self.call("POST", f"/v1/streams/{stream}/records", "\n".join(record.sent for record in records))

    def send_logctl(self, stream, records):
        self.logctl("append", stream, "--json", input="".join(record.sent + "\n" for record in records))

    def send_elasticsearch(self, stream, records):
        self.call("POST", f"/es/{stream}/_bulk", "".join('{"create":{}}\n' + record.sent + "\n" for record in records))

    def send_loki(self, stream, records):
        streams = [{"stream": {"service_name": SERVICE, "pod": record.pod, "level": record.level},
                    "values": [[f"{record.ms}000000", record.sent]]} for record in records]
        self.call("POST", LOKI_PUSH, json.dumps({"streams": streams}), {"X-Lignum-Stream": stream})

    def send_otlp(self, stream, records):
        def attribute(key, value):
            return {"attributes": [{"key": key, "value": {"stringValue": value}}]}
        logs = [{"timeUnixNano": f"{record.ms}000000", "severityText": record.level,
                 "body": {"stringValue": record.sent}} | attribute("pod", record.pod) for record in records]
        resource = {"resource": attribute("service.name", SERVICE), "scopeLogs": [{"logRecords": logs}]}
        self.call("POST", "/v1/logs", json.dumps({"resourceLogs": [resource]}), {"X-Lignum-Stream": stream})

    def load(self, stream, records):
        self.call("PUT", f"/v1/streams/{stream}", json.dumps(self.settings))
        inputs = ([self.send_http, self.send_logctl, self.send_elasticsearch] if stream.startswith("fields")
                  else [self.send_loki, self.send_otlp])
        for number, at in enumerate(range(0, len(records), BATCH_RECORDS)):
            inputs[number % len(inputs)](stream, records[at:at + BATCH_RECORDS])

    def compress(self):
        self.stop()
        self.flags += ["--seal-after", "1s"]
        self.restart()

        def is_done():
            groups = json.loads(self.logctl("stat", "-o", "json"))["groups"]
            return all(group["disk_bytes"] < group["log_bytes"] for group in groups if group.get("shard_count"))
        wait_until(is_done, "compression")

    def offload(self, store, streams):
        def is_done():
            self.logctl("backups", "create", store)
            return all(shard.get("tier", {}).get("offloaded_records", 0) == shard["end_offset"]
                       for stream in streams for shard in json.loads(self.request(f"/v1/streams/{stream}"))["shards"])
        wait_until(is_done, "offloading")


class Place(collections.namedtuple("Place", "store stream")):
    """One copy of a data set."""

    def answer(self, request, window):
        """`window` is a half-open range of event times, or None."""
        parameters = {name: value for name, value in request.parameters.items() if value != ""}
        path = f"/v1/streams/{self.stream}/{request.endpoint}"
        if request.endpoint == "logql":
            path = "/loki/api/v1/query_range"
            start, end = window or (START_MS, START_MS + SPAN_MS)
            parameters = {"start": start * 10**6, "end": end * 10**6} | parameters
            parameters["query"] = parameters["query"].replace("SELECTOR", f'{{stream="{self.stream}"}}')
        elif window:
            parameters |= {"since": rfc3339(window[0]), "until": rfc3339(window[1])}
        status, text = self.store.call("GET", f"{path}?{urllib.parse.urlencode(parameters)}")
        if status == 400:
            return REFUSED
        rows = [json.loads(line) for line in text.splitlines()]
        if request.endpoint == "logql":
            return request.digest(rows[0]["data"]["result"])
        return request.digest([row for row in rows if "warning" not in row])


def difference(want, got):
    if isinstance(want, list) and isinstance(got, list):
        want, got = dict(enumerate(want)), dict(enumerate(got))
    if isinstance(want, dict) and isinstance(got, dict):
        key = next(key for key in want | got if want.get(key) != got.get(key))
        return f"row {key}: want {want.get(key)} of {len(want)} rows, got {got.get(key)} of {len(got)}"
    return f"want {want!s:.300}, got {got!s:.300}"


class Comparison:
    """Asks one question in several places. Without an oracle, the first one is the reference."""

    def __init__(self, places, requests, records):
        self.places, self.requests, self.records = places, requests, records
        self.has_rows = False

    def within(self, window):
        return [record for record in self.records if not window or window[0] <= record.ms < window[1]]

    def disagreement(self, term, window):
        for request in self.requests(term, self.within(window)):
            answers = [place.answer(request, window) for place in self.places]
            self.has_rows |= bool(answers[0]) and answers[0] != REFUSED
            want = answers[0] if request.want is None else request.want
            if wrong := {place: answer for place, answer in zip(self.places, answers) if want != answer}:
                names = ", ".join(f"{place.store.directory.name}/{place.stream}" for place in wrong)
                return f"{request.parameters} in {names}\n{difference(want, next(iter(wrong.values())))}"
        return None

    def reduced(self, term, window):
        """Describes the smallest part of the term and of the time range that still disagrees."""
        smaller = [(part, window) for part in [EVERYTHING, *term.parts] if part is not term]
        times = sorted(record.ms for record in self.within(window))
        if len(times) > 1:
            middle = times[len(times) // 2]
            smaller += [(term, (times[0], middle)), (term, (middle, times[-1] + 1))]
        for arguments in smaller:
            if self.disagreement(*arguments):
                return self.reduced(*arguments)
        examples = "\n".join(record.sent[-500:] for record in self.within(window)[:2])
        return f"{self.disagreement(term, window)}\nin {len(times)} records, such as\n{examples}"


class DifferentialTest(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        directory = pathlib.Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        rng, tier = random.Random(SEED), directory / "tier"
        tier.mkdir()
        cls.streams, cls.stores = {}, []
        for number in range(SETS):
            events = generate(rng, number, EVENTS)
            cls.streams |= {f"{form}{number}": [Record(event, form) for event in events] for form in FORMS}
            cls.streams[f"parsed{number}"] = cls.streams[f"json{number}"]
        cls.add(Store(directory / "plain", ["--search-index=false", "--compress-segments=false"]))
        cls.add(Store(directory / "indexed", ["--compress-segments=false"], groups=2, shards=6))
        cls.add(Store(directory / "compressed", [], shards=2)).compress()
        cls.add(Store(directory / "tiered", ["--backup-url", tier], local_retention="0s")).offload(tier, cls.streams)

    @classmethod
    def add(cls, store):
        cls.addClassCleanup(store.stop)
        cls.stores.append(store)
        store.logctl("ingest-rules", "add", "parse", "parsed*", "| json")
        for stream, records in cls.streams.items():
            store.load(stream, records)
        return store

    def compare(self, kinds, forms=None, count=QUESTIONS):
        """Asks each question about all `forms`, or else about a random one."""
        with_rows = 0
        for number in range(count):
            rng = random.Random(f"{SEED} {self._testMethodName} {number}")
            chosen, data_set = forms or [rng.choice(FORMS)], rng.randrange(SETS)
            records = self.streams[f"{chosen[0]}{data_set}"]
            term, requests = rng.choice(kinds)(LogqlQuestions(rng, records, chosen[0]))
            window = sorted(record.ms for record in rng.sample(records, 2)) if rng.random() < 0.3 else None
            places = [Place(store, f"{form}{data_set}") for form in chosen for store in self.stores]
            comparison = Comparison(places, requests, records)
            with self.subTest(seed=SEED, question=number):
                if comparison.disagreement(term, window):
                    self.fail(comparison.reduced(term, window))
            with_rows += comparison.has_rows
        self.assertGreater(with_rows, count / 3, "empty answers and errors agree too easily")

    def test_fields_lines_and_parsed_lines_answer_the_same(self):
        self.compare([Questions.ask_by_name], ["fields", "json", "parsed"])

    def test_the_query_of_a_pattern_selects_its_json_lines(self):
        for store in self.stores:
            for line in store.logctl("read", "json1", "| patterns | limit 5", "-o", "json").splitlines():
                pattern = json.loads(line)
                count = store.logctl("read", "json1", "--query", pattern["query"] + " | stats count()", "-o", "cat")
                self.assertGreaterEqual(int(count), pattern["count"], pattern)

    def test_filters_agree_with_the_oracle(self):
        self.compare([Questions.ask_filter])

    def test_stages_agree_with_the_oracle(self):
        self.compare([Questions.ask_stats] * 2 + [Questions.ask_sort, Questions.ask_newest, Questions.ask_extract])

    def test_logql_agrees_with_the_oracle(self):
        self.compare([LogqlQuestions.ask_lines, LogqlQuestions.ask_metric])

    def test_any_stages_answer_the_same_in_every_store(self):
        self.compare([Questions.ask_any_pipeline] * 2 + [LogqlQuestions.ask_any_logql])

    # Tests run in the order of their names, and erasing turns off some of the fast paths.
    def test_with_erased_records_answers_agree_with_the_oracle(self):
        for records in self.streams.values():
            records[:] = [record for record in records if not 100 <= record.i <= 130 and record.i % 100 != 57]
        for store in self.stores:
            store.logctl("erase", "*", "--query", '"i":100..130 OR "i"=*57', "--yes")
        self.compare([Questions.ask_filter, Questions.ask_stats, LogqlQuestions.ask_metric], count=QUESTIONS // 2)


if __name__ == "__main__":
    main()
