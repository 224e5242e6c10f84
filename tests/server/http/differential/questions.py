"""Random questions in the native query language.

Each ask_ method returns a Term, and a function that turns a term and the records in the time range
into requests. A failure is reduced by calling that function with smaller arguments.
"""

import collections
import json
import re

from .oracle import COMPARISONS, aggregate, number, regex, seconds, sort_key, word_test
from .records import LEVELS, NAMES, NUMERIC_NAMES, WORDS, rfc3339

# A filter. `test` applies it to a record, if the oracle can. It combines the terms `parts`.
Term = collections.namedtuple("Term", "text test parts", defaults=[None, ()])
# `digest` makes the rows of the reply comparable with `want`, which is None without an oracle.
Request = collections.namedtuple("Request", "endpoint parameters digest want", defaults=[None])

EVERYTHING = Term("", lambda record: True)
PATTERNS = [r"^\d+$", r"^-?0\d", r"\d\.\d0", r"time.?out", r"10\.0\.1\d\.", r"[a-f]{3}\d", r"^$",
            r"(web1|ssh2)\b", r"took \d{3} ms", r"Users/\d*7", r"^.{4}$", r"за.аз", r"\d\d:\d\d",
            r"00+1", r"e[+-]?\d", r"\s\d+\s", r"cart/1|refused"]


def quote(text):
    return '"' + text.replace('"', '\\"') + '"'


def is_quotable(text):
    return text.strip() and not re.search(r"[\\\x00-\x1f]", text)


def table(pairs):
    """Like dict(), but a key that occurs twice stays visible."""
    found = {}
    for key, value in pairs:
        found[("twice", key) if key in found else key] = value
    return found


def without_oracle(stages):
    return lambda term, records: [Request("records", {"query": " | ".join([term.text, *stages])},
                                          lambda rows: sorted(map(json.dumps, rows)))]


class Questions:
    def __init__(self, rng, records, form):
        self.rng, self.records, self.form = rng, records, form

    def pick(self, *choices):
        return self.rng.choice(choices)

    def sample(self, name):
        value = self.pick(*self.pick(*self.records).values.get(name, ["absent"]))
        return value if is_quotable(value) else "500"

    def fragment(self):
        line = self.pick(*self.records).line
        at = self.rng.randrange(len(line))
        return line[at:at + self.rng.randint(2, 24)]

    # ------------------------------------------------------------ terms

    def word_in(self, text):
        """Returns a word, a part of one or a phrase as a query writes it, and its predicate."""
        word = self.pick(*re.findall(r"\w[\w\u0301]*", text) or ["timeout"])
        cut = self.rng.randint(1, len(word.replace("e\u0301", "")) or 1)
        word = self.pick(word, word, word.lower(), word[:cut], text.strip(),
                         f"{word[:cut]}*", f"*{word[cut - 1:]}", f"*{word[cut // 2:cut]}*")
        return word if "*" in word else quote(word), word_test(word)

    def text_condition(self, value):
        """Returns what follows the name of a field, and its predicate on values."""
        word, has_word = self.word_in(value)
        pattern = self.pick(*PATTERNS)
        equality = "=" + quote(value), lambda text: text == value
        return self.pick(equality, equality, (":" + word, has_word), (":*", lambda text: True),
                         ("=" + quote(value[:2] + "*"), lambda text: text.startswith(value[:2])),
                         (":~" + quote(pattern), regex(pattern, smart_case=True).search))

    def range_condition(self, name):
        bounds = [self.sample(name), self.sample(name)]
        low, high = sorted(
            (text if number(text) else self.pick("0", "500", "1.5") for text in bounds), key=number)
        if self.rng.random() < 0.25:
            return f":{low}..{high}", lambda text: (
                number(text) is not None and number(low) <= number(text) <= number(high))
        read, limit = self.pick((number, low), (number, high),
                                (seconds, self.pick("500ms", "1.1s", "1m")))
        symbol, compare = self.pick(*COMPARISONS.items())
        return symbol + limit, lambda text: read(text) is not None and compare(read(text),
                                                                               read(limit))

    def field_term(self):
        name = self.pick(*NAMES)
        text, test = (self.range_condition(name) if self.rng.random() < 0.4
                      else self.text_condition(self.sample(name)))
        return Term(self.pick(name, quote(name)) + text,
                    lambda record: any(map(test, record.values.get(name, ()))))

    def simple_term(self):
        if self.rng.random() < 0.7:
            return self.field_term()
        word, has_word = self.word_in(self.pick(self.sample(self.pick(*NAMES)), self.pick(*WORDS)))
        anywhere = Term(word, lambda record: any(map(has_word, record.texts)))
        levels, pattern = LEVELS[self.rng.randrange(len(LEVELS)):], self.pick(*PATTERNS)
        search = regex(pattern, smart_case=True).search
        return self.pick(anywhere, anywhere,
                         Term(f"level:>={levels[0]}", lambda record: record.level in levels),
                         Term("_line:~" + quote(pattern), lambda record: search(record.line)))

    def term(self, depth=2):
        if depth == 0 or self.rng.random() < 0.5:
            return self.simple_term()
        a, b = self.term(depth - 1), self.term(depth - 1)
        return self.pick(Term(f"NOT ({a.text})", lambda record: not a.test(record), [a]),
                         Term(f"({a.text}) AND ({b.text})",
                              lambda record: a.test(record) and b.test(record), [a, b]),
                         Term(f"({a.text}) OR ({b.text})", lambda record: a.test(record)
                              or b.test(record), [a, b]))

    def optional_term(self):
        return self.pick(self.term(1), EVERYTHING)

    # ------------------------------------------------------------ questions with an oracle

    def ask_filter(self):
        variant = self.rng.randrange(5)

        def total(rows):
            return sum(row["records"] for row in rows)

        def ids_in(rows):
            return sorted(int(row["i"]) for row in rows)

        def requests(term, records):
            ids, text = [record.i for record in records if term.test(record)], term.text or "i:*"
            late_filter = f"| fields -nothing | where {text} | stats count() as records"
            others = [Request("counts", {"query": f"NOT ({text})"}, total, len(records) - len(ids)),
                      Request("counts", {"query": text}, total, len(ids)),
                      Request("records", {"query": f"| stats count() if ({text}) as records"},
                              total, len(ids)),
                      Request("records", {"query": late_filter}, total, len(ids)),
                      Request("records", {"query": f"{text} | fields i"}, ids_in, ids)]
            return [Request("records", {"query": f"{text} | uniq i"}, ids_in, ids), others[variant]]
        return self.term(), requests

    def ask_newest(self):
        limit, sign = self.pick(1, 7, 60), self.pick("-", "-", "")
        uses_stages = self.pick(True, False)

        def requests(term, records):
            found = sorted(filter(term.test, records), key=lambda record: record.ms,
                           reverse=bool(sign))
            parameters = {"query": term.text, "order": "event-time",
                          "reverse": json.dumps(bool(sign)), "limit": limit}
            if uses_stages:
                parameters = {"query": f"{term.text} | sort {sign}_time | limit {limit}"}
            return [Request("records", parameters, lambda rows: [row["msg"] for row in rows],
                            [record.line for record in found[:limit]])]
        return self.optional_term(), requests

    def ask_stats(self):
        keys = self.rng.sample(sorted({"few", "pod", "level", self.pick(*NAMES)}),
                               self.rng.randrange(3))
        minutes = self.pick(0, 0, 0, 1, 10)
        by = ",".join([f"{minutes}m", *keys] if minutes else keys)
        functions = "count count_uniq sum avg min max p50 p99 first last".split()
        calls = {"n": ("count", "")} | {f"c{n}": (self.pick(*functions),
                                                  self.pick(*NAMES, *NUMERIC_NAMES))
                                        for n in range(self.rng.randrange(3))}
        columns = ", ".join(f"{function}({name}) as {column}"
                            for column, (function, name) in calls.items())

        def digest(rows):
            return table(((row.get("_time", "")[:16], *map(row.get, keys)), [*map(row.get, calls)])
                         for row in rows)

        def requests(term, records):
            groups = collections.defaultdict(list, {} if by else {("",): []})
            for record in filter(term.test, records):
                start = rfc3339(record.ms - record.ms % (minutes * 60_000))[:16] if minutes else ""
                groups[(start, *map(record.groups.get, keys))].append(record)
            want = {key: [aggregate(*call, group) for call in calls.values()]
                    for key, group in groups.items()}
            if not by:
                return [Request("records", {"query": f"{term.text} | stats {columns}"}, digest,
                                want)]
            return [Request("records",
                            {"query": f"{term.text} | stats {columns} by {by}"}, digest, want),
                    Request("counts", {"query": term.text, "by": by, "limit": 100_000},
                            lambda rows: sorted(row["records"] for row in rows if row["records"]),
                            sorted(map(len, groups.values())))]
        return self.optional_term(), requests

    def ask_sort(self):
        name, sign, limit = self.pick(*NAMES), self.pick("-", ""), self.pick(1, 5, 40)

        def requests(term, records):
            found = sorted(filter(term.test, records),
                           key=lambda record: sort_key(record.first(name), bool(sign)))
            query = f"{term.text} | sort {sign}{name}, i | limit {limit} | fields i, {name}"
            return [Request("records", {"query": query},
                            lambda rows: [(int(row["i"]), row[name]) for row in rows],
                            [(record.i, record.first(name)) for record in found[:limit]])]
        return self.optional_term(), requests

    def ask_extract(self):
        before, after = self.pick(("took ", " ms"), (" to 10.", "."), ("call ", " "), ("0", "1"),
                                  ("/v", "/"))
        pattern = f"(?s){re.escape(before)}(?P<x>.*?){re.escape(after)}".replace("\\ ", " ")
        stage = self.pick(f'extract "{before}<x>{after}"', f'regexp "{pattern}"')

        def requests(term, records):
            matches = [re.search(pattern, record.line) for record in filter(term.test, records)]
            return [Request("records", {"query": f"{term.text} | {stage} | top 100000 x"},
                            lambda rows: table((row["x"], row["count"]) for row in rows),
                            dict(collections.Counter(match[1] for match in matches if match)))]
        return self.optional_term(), requests

    # ------------------------------------------------------------ questions without an oracle

    def last_stage(self, names):
        a, b, c = self.rng.choices(names, k=3)
        return self.pick(f"top 20 {a}",
                         f"stats count({a}) as a, max({b}) as b, count_uniq({c}) as c by pod",
                         f"sort -{a}, _time | limit 9 | fields _time, {b}", f"fields _time, {a}",
                         f"stats last({a}) as a by 10m", "patterns")

    def ask_any_pipeline(self):
        names = NAMES + ["x", "x", "msg", "_line", "obj", "obj.in", "level", "pod", "w75_3",
                         "w79_20"]

        def term():
            pasted = self.pick("", "msg:", "~", "msg:~") + quote(self.fragment().rstrip("\\"))
            # Most records lack these fields, so the text fallback applies.
            pair = self.pick("id", "tag", "in.tag", "obj", "msg", "took",
                             "w75_3") + self.pick("=", ":", "!=")
            return self.pick(self.simple_term(), Term(pasted),
                             Term(pair + quote(self.sample(self.pick(*NAMES)))))

        def stage():
            source, name, text = self.pick(*names), self.pick(*NAMES), term().text
            return self.pick("json", "json", "logfmt", f"json from {source}", f"where {text}",
                             f"where NOT {text}", "where x>100", 'extract "took <x> ms"',
                             'extract "call <msg>"', f'extract "<x>.<na>" from {source}',
                             rf'regexp "(?P<x>\d+)" from {source}',
                             f"math {name} * 2 - nb as x", f"set {name}=7 if ({text})",
                             f"rename {name} as {self.pick('x', 'msg', 'few')}",
                             f"fields -{self.pick(name, 'obj', 'n*', 'msg')}", r'mask "\d{3}"')
        stages = [stage() for _ in range(self.rng.randrange(4))]
        return self.pick(term(), EVERYTHING), without_oracle([*stages, self.last_stage(names)])

    def ask_by_name(self):
        """Refers only to named values, so the form does not matter. The records must be fields."""
        names = [*NAMES, "obj", "obj.in", "msg", "msg", "message", "level"]

        def term():
            # A value of another member must not be found in the message.
            text = self.pick(self.pick(*self.records).line, "request", self.sample("sa"))
            condition, _ = self.text_condition(text if is_quotable(text) else "request")
            return self.pick(self.field_term(),
                             Term(self.pick("msg", "message", "-msg") + condition))

        def stage():
            return self.pick(
                f"where {term().text}", f"set msg=other if ({term().text})", "rename msg as sa",
                "fields -msg", 'extract "took <na> ms" from msg', "math na * 2 - nb as nc")
        if self.rng.random() < 0.15:
            by = self.pick("msg", *names)
            return self.pick(term(), EVERYTHING), lambda term, records: [
                Request("counts", {"query": term.text, "by": by, "limit": 100_000},
                        lambda rows: sorted(map(json.dumps, rows)))]
        stages = self.pick([], [stage()])
        if self.rng.random() < 0.2:
            # In a search, `json` replaces nested objects by their members.
            stages, names = ["json", *stages], [*NAMES, "msg"]
        return self.pick(term(), term(),
                         EVERYTHING), without_oracle([*stages, self.last_stage(names)])
