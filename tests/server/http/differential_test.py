"""Checks that an answer depends neither on how records were sent nor on how they are stored.

The same generated events are sent as fields, as JSON lines, as logfmt lines, and as JSON lines that
an ingest rule parses, each through several inputs. Four nodes keep them without an index, with one,
compressed, and in the tier. The answers to random questions are compared with an oracle and with
each other, and a disagreement is reduced to a small filter and few records.

LIGNUM_SEED selects other events and questions, and LIGNUM_STRESS=full more of them.
"""

import collections
import functools
import os
import random

import pytest

from tests.harness import JSON, wait_until
from tests.harness.push import LOKI_PUSH
from tests.server.http.differential.logql_questions import LogqlQuestions
from tests.server.http.differential.questions import EVERYTHING, Questions
from tests.server.http.differential.records import (SERVICE, SPAN_MS, START_MS, Record, generate,
                                                    rfc3339)

SEED = int(os.environ.get("LIGNUM_SEED", 1))
IS_FULL = os.environ.get("LIGNUM_STRESS") == "full"
SETS, EVENTS, QUESTIONS = (6, 1000, 600) if IS_FULL else (2, 360, 100)
BATCH_RECORDS = 40
FORMS = ["fields", "json", "logfmt"]
REFUSED = "status 400"


class Store:
    """A node that keeps its records in one particular way."""

    def __init__(self, cluster, name, flags, groups=1, shards=1, **settings):
        self.node = cluster.start_node("--groups", groups, *flags, name=name, join=False)
        self.settings = {"shard_count": shards} | settings

    def post(self, path, body, headers=None):
        self.node.call(path, body, JSON | (headers or {})).ok()

    def send_http(self, stream, records):
        self.post(f"/v1/streams/{stream}/records", "\n".join(record.sent for record in records))

    def send_logctl(self, stream, records):
        self.node.logctl("append", stream, "--json",
                         stdin="".join(record.sent + "\n" for record in records))

    def send_elasticsearch(self, stream, records):
        self.post(f"/es/{stream}/_bulk",
                  "".join('{"create":{}}\n' + record.sent + "\n" for record in records))

    def send_loki(self, stream, records):
        streams = [{"stream": {"service_name": SERVICE, "pod": record.pod, "level": record.level},
                    "values": [[f"{record.ms}000000", record.sent]]} for record in records]
        self.post(LOKI_PUSH, {"streams": streams}, {"X-Lignum-Stream": stream})

    def send_otlp(self, stream, records):
        def attribute(key, value):
            return {"attributes": [{"key": key, "value": {"stringValue": value}}]}
        logs = [{"timeUnixNano": f"{record.ms}000000", "severityText": record.level,
                 "body": {"stringValue": record.sent}} | attribute("pod", record.pod)
                for record in records]
        resource = {"resource": attribute("service.name", SERVICE),
                    "scopeLogs": [{"logRecords": logs}]}
        self.post("/v1/logs", {"resourceLogs": [resource]}, {"X-Lignum-Stream": stream})

    def load(self, stream, records):
        self.node.call(f"/v1/streams/{stream}", self.settings, method="PUT").ok()
        inputs = ([self.send_http, self.send_logctl, self.send_elasticsearch]
                  if stream.startswith("fields") else [self.send_loki, self.send_otlp])
        for number, at in enumerate(range(0, len(records), BATCH_RECORDS)):
            inputs[number % len(inputs)](stream, records[at:at + BATCH_RECORDS])

    def compress(self):
        self.node.stop()
        self.node.flags += ["--seal-after", "1s"]
        self.node.start()

        def is_done():
            groups = self.node.logctl_json("stat")[0]["groups"]
            return all(group["disk_bytes"] < group["log_bytes"]
                       for group in groups if group.get("shard_count"))
        wait_until(is_done, "compression")

    def offload(self, store, streams):
        def is_done():
            self.node.logctl("backups", "create", store)
            return all(shard.get("tier", {}).get("offloaded_records", 0) == shard["end_offset"]
                       for stream in streams
                       for shard in self.node.get(f"/v1/streams/{stream}")["shards"])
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
            parameters["query"] = parameters["query"].replace("SELECTOR",
                                                              f'{{stream="{self.stream}"}}')
        elif window:
            parameters |= {"since": rfc3339(window[0]), "until": rfc3339(window[1])}
        reply = self.store.node.call(path, None, JSON, query=parameters)
        if reply.status == 400:
            return REFUSED
        rows = reply.ok().json_lines()
        if request.endpoint == "logql":
            return request.digest(rows[0]["data"]["result"])
        return request.digest([row for row in rows if "warning" not in row])


def difference(want, got):
    if isinstance(want, list) and isinstance(got, list):
        want, got = dict(enumerate(want)), dict(enumerate(got))
    if isinstance(want, dict) and isinstance(got, dict):
        key = next(key for key in want | got if want.get(key) != got.get(key))
        return (f"row {key}: want {want.get(key)} of {len(want)} rows, "
                f"got {got.get(key)} of {len(got)}")
    return f"want {want!s:.300}, got {got!s:.300}"


class Comparison:
    """Asks one question in several places. Without an oracle, the first one is the reference."""

    def __init__(self, places, requests, records):
        self.places, self.requests, self.records = places, requests, records
        self.has_rows = False

    def within(self, window):
        return [record for record in self.records
                if not window or window[0] <= record.ms < window[1]]

    def disagreement(self, term, window):
        for request in self.requests(term, self.within(window)):
            answers = [place.answer(request, window) for place in self.places]
            self.has_rows |= bool(answers[0]) and answers[0] != REFUSED
            want = answers[0] if request.want is None else request.want
            if wrong := {place: answer
                         for place, answer in zip(self.places, answers) if want != answer}:
                names = ", ".join(f"{place.store.node.name}/{place.stream}" for place in wrong)
                got = next(iter(wrong.values()))
                return f"{request.parameters} in {names}\n{difference(want, got)}"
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


@pytest.fixture(scope="module")
def streams():
    """The records of each stream."""
    rng, streams = random.Random(SEED), {}
    for number in range(SETS):
        events = generate(rng, number, EVENTS)
        streams |= {f"{form}{number}": [Record(event, form) for event in events] for form in FORMS}
        streams[f"parsed{number}"] = streams[f"json{number}"]
    return streams


@pytest.fixture(scope="module")
def stores(module_cluster, streams):
    module_cluster.use_token = False
    stores, tier = [], module_cluster.directory / "tier"
    tier.mkdir()

    def add(*arguments, **settings):
        stores.append(store := Store(module_cluster, *arguments, **settings))
        store.node.logctl("ingest-rules", "add", "parse", "parsed*", "| json")
        for stream, records in streams.items():
            store.load(stream, records)
        return store
    add("plain", ["--search-index=false", "--compress-segments=false"])
    add("indexed", ["--compress-segments=false"], groups=2, shards=6)
    add("compressed", [], shards=2).compress()
    add("tiered", ["--backup-url", tier], local_retention="0s").offload(tier, streams)
    return stores


def ask_everywhere(stores, streams, test, kinds, forms=None, count=QUESTIONS):
    """Asks each question about all `forms`, or else about a random one."""
    with_rows = 0
    for number in range(count):
        rng = random.Random(f"{SEED} {test} {number}")
        chosen, data_set = forms or [rng.choice(FORMS)], rng.randrange(SETS)
        records = streams[f"{chosen[0]}{data_set}"]
        term, requests = rng.choice(kinds)(LogqlQuestions(rng, records, chosen[0]))
        window = (sorted(record.ms for record in rng.sample(records, 2)) if rng.random() < 0.3
                  else None)
        places = [Place(store, f"{form}{data_set}") for form in chosen for store in stores]
        comparison = Comparison(places, requests, records)
        if comparison.disagreement(term, window):
            pytest.fail(f"seed {SEED}, question {number}: {comparison.reduced(term, window)}")
        with_rows += comparison.has_rows
    assert with_rows > count / 3, "empty answers and errors agree too easily"


@pytest.fixture
def compare(stores, streams, request):
    return functools.partial(ask_everywhere, stores, streams, request.node.name)


@pytest.mark.slow
def test_fields_lines_and_parsed_lines_answer_the_same(compare):
    compare([Questions.ask_by_name], ["fields", "json", "parsed"])


def test_the_query_of_a_pattern_selects_its_json_lines(stores):
    for store in stores:
        for pattern in store.node.logctl_json("read", "json1", "| patterns | limit 5"):
            count = store.node.logctl("read", "json1", "--query",
                                      pattern["query"] + " | stats count()", "-o", "cat")
            assert int(count) >= pattern["count"], pattern


def test_filters_agree_with_the_oracle(compare):
    compare([Questions.ask_filter])


@pytest.mark.slow
def test_stages_agree_with_the_oracle(compare):
    compare([Questions.ask_stats] * 2
            + [Questions.ask_sort, Questions.ask_newest, Questions.ask_extract])


@pytest.mark.slow
def test_logql_agrees_with_the_oracle(compare):
    compare([LogqlQuestions.ask_lines, LogqlQuestions.ask_metric])


@pytest.mark.slow
def test_any_stages_answer_the_same_in_every_store(compare):
    compare([Questions.ask_any_pipeline] * 2 + [LogqlQuestions.ask_any_logql])


# This test comes last, because erasing turns off some of the fast paths.
@pytest.mark.slow
def test_with_erased_records_answers_agree_with_the_oracle(compare, stores, streams):
    for records in streams.values():
        records[:] = [record for record in records
                      if not 100 <= record.i <= 130 and record.i % 100 != 57]
    for store in stores:
        store.node.logctl("erase", "*", "--query", '"i":100..130 OR "i"=*57', "--yes")
    compare([Questions.ask_filter, Questions.ask_stats, LogqlQuestions.ask_metric],
            count=QUESTIONS // 2)
