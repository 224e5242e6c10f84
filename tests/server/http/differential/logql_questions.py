"""Random questions in LogQL, made like those of questions.py. SELECTOR stands for the streams."""

import collections
import json
import math
import operator
import re
import statistics

from .oracle import COMPARISONS, Near, regex
from .questions import EVERYTHING, PATTERNS, Questions, Request, Term, table
from .records import NAMES, SPAN_MS, START_MS

LABELS = [name.replace(".", "_") for name in NAMES]
START, SPAN = START_MS // 1000, SPAN_MS // 1000
NO_ERROR = '| __error__=""'


def go_number(text):
    is_number = re.fullmatch(r"[+-]?((\d+\.?\d*|\.\d+)([eE][+-]?\d+)?|Inf)|NaN", text, re.ASCII)
    return float(text) if is_number else None


def go_string(text):
    return json.dumps(text, ensure_ascii=False)


def ninth_decile(values):
    return (statistics.quantiles(values, n=10, method="inclusive")[-1] if len(values) > 1
            else values[0])


UNWRAPPING = {
    "sum": sum, "avg": statistics.fmean, "min": min, "max": max, "stddev": statistics.pstdev,
    "first": operator.itemgetter(0), "last": operator.itemgetter(-1), "quantile": ninth_decile}


def over_time(function, values):
    result = UNWRAPPING.get(function, sum)(values) if math.isfinite(sum(values)) else math.nan
    return Near(result, sum(map(abs, values)) / 1e11)


class LogqlQuestions(Questions):
    def parser(self):
        return "" if self.form == "fields" else f"| {self.form}"

    def line_filter(self):
        sign, piece = self.pick("|", "|", "!"), self.fragment()
        pattern = self.pick("", "(?i)") + self.pick(*PATTERNS)
        text, test = self.pick((f"= {go_string(piece)}", lambda line: piece in line),
                               (f"~ `{pattern}`", regex(pattern).search))
        return Term(sign + text, lambda record: bool(test(record.line)) == (sign == "|"))

    def label_filter(self):
        label = self.pick(*LABELS)
        value = self.pick(*self.records).labels.get(label, "")
        pattern = self.pick(".+", "5..", "200|404|", "[0-9]+", f".*(?:{self.pick(*PATTERNS)}).*")
        matches = regex("(?s)" + pattern).fullmatch
        symbol, compare = self.pick(*COMPARISONS.items(), ("==", operator.eq), ("!=", operator.ne))
        limit = value if re.fullmatch(r"-?(0|[1-9]\d*)(\.\d+)?", value, re.ASCII) else "500"
        numeric = f" {symbol} {limit} {NO_ERROR}", lambda text: (
            go_number(text) is not None and compare(go_number(text), float(limit)))
        text, test = self.pick(numeric, numeric, (f"={go_string(value)}", value.__eq__),
                               (f"!={go_string(value)}", value.__ne__), (f"=~`{pattern}`", matches),
                               (f"!~`{pattern}`", lambda text: not matches(text)))
        return Term(f"| {label}{text}", lambda record: test(record.labels.get(label, "")))

    def filters(self):
        a, b = (self.pick(
            self.line_filter, self.label_filter, self.label_filter)() for _ in range(2))
        both = Term(f"{a.text} {b.text}", lambda record: a.test(record) and b.test(record), [a, b])
        return self.pick(EVERYTHING, a, b, both)

    def ask_lines(self):
        limit, direction = self.pick(1, 10, 100), self.pick("backward", "backward", "forward")

        def digest(result):
            return sorted((int(ns) // 10**6, line) for series in result
                          for ns, line in series["values"])

        def requests(term, records):
            found = sorted((record.ms, record.line) for record in filter(term.test, records))
            parameters = {"query": f"SELECTOR {self.parser()} {term.text}", "limit": limit,
                          "direction": direction}
            return [Request("logql", parameters, digest, found[:limit] if direction == "forward"
                            else found[-limit:])]
        return self.filters(), requests

    def ask_metric(self):
        function = self.pick(*["count"] * 5, "bytes", *UNWRAPPING)
        label = self.pick("na", "nb", "obj_id", "sa")
        by = self.rng.sample(["few", "pod", self.pick("nc", "sb", "obj_in_tag")],
                             self.rng.randrange(3))
        width, offset = self.pick(60, 420, 600, 1500), self.pick(0, 0, 90)
        start, step = START + self.pick(0, 17), self.pick(300, 600, 777)

        def query(term):
            lines, grouping = f"SELECTOR {self.parser()} {term.text}", f"by ({','.join(by)})"
            window = f"[{width}s] offset {offset}s" if offset else f"[{width}s]"
            if function not in UNWRAPPING:
                return f"sum {grouping} ({function}_over_time({lines} {window}))"
            rank = "0.9, " if function == "quantile" else ""
            return (f"{function}_over_time({rank}{lines} | unwrap {label} {NO_ERROR} {window}) "
                    f"{grouping}")

        def sample(record):
            if function in UNWRAPPING:
                return go_number(record.labels.get(label, ""))
            return 1 if function == "count" else len(record.line.encode())

        def digest(result):
            return table(((point, *(series["metric"].get(name, "") for name in by)), float(value))
                         for series in result for point, value in series["values"])

        # The request has its own time range.
        def requests(term, _records):
            samples = collections.defaultdict(list)
            for record in sorted(filter(term.test, self.records), key=lambda record: record.ms):
                for point in range(start, start + SPAN + 1, step):
                    age = (point - offset) * 1000 - record.ms
                    if 0 <= age < width * 1000 and sample(record) is not None:
                        key = (point, *(record.labels.get(name, "") for name in by))
                        samples[key].append(sample(record))
            return [Request(
                "logql", {"query": query(term), "start": start, "end": start + SPAN, "step": step},
                digest, {key: over_time(function, values) for key, values in samples.items()})]
        return self.filters(), requests

    def ask_any_logql(self):
        def label():
            return self.pick(*LABELS, "x", "x", "msg", "level", "pod", "na_extracted", "__error__",
                             "w79_20")

        def stage():
            return self.pick(self.parser(), self.parser(),
                             "| json", '| json x="obj.id", few', '| json x="sa[0]"', "| logfmt",
                             '| logfmt x="na"', "| logfmt --keep-empty",
                             '| pattern "<_>took <x> ms<_>"', "| decolorize",
                             r"| regexp `(?P<x>\d+)\.(?P<na>\d)`",
                             '| line_format "{{.' + label() + '}} x={{.na}}"',
                             f"| label_format x={label()}", f"| drop {label()}", '| drop few="200"',
                             f"| keep pod, few, {label()}", f'| {label()} > 100 or {label()} != ""',
                             f"| {label()} >= 500ms", '| sa = ip("10.0.0.0/16")',
                             '|> "<_>took <_>"', '|= ip("10.1.0.0/16")', self.filters().text)

        def labels_of(series):
            return sorted(pair for pair in series.get("metric", series.get("stream")).items()
                          if pair[0] != "stream")

        def digest(result):
            return sorted((labels_of(series), str(at)[:13], value) for series in result
                          for at, value in series["values"])

        stages = " ".join(stage() for _ in range(self.rng.randint(1, 4)))
        window = f"LINES {self.pick(NO_ERROR, '| drop __error__, __error_details__')} [30m]"
        query = self.pick("LINES", f"sum by ({label()}, pod) (count_over_time({window}))",
                          f"count(sum without (stream, i, msg) (rate({window})))",
                          f"sum(bytes_over_time({window}))",
                          f"max_over_time(LINES | unwrap {label()} {NO_ERROR} [30m]) by (few)")
        more = {"limit": 30} if query == "LINES" else {"start": START, "end": START + SPAN,
                                                       "step": 1800}
        return self.filters(), lambda term, records: [
            Request("logql", {"query": query.replace("LINES", f"SELECTOR {stages} {term.text}")}
                    | more, digest)]
