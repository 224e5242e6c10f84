"""Generated records, and a brute-force evaluation of queries over them.

This is the oracle of reference_test.py. It follows docs/query.md and Loki's documentation of LogQL,
and shares no code with logd. It has no parser and no index: the generator knows the fields of every
record, and a query is a pair of its text and the set of records that it selects.
"""

import collections
import dataclasses
import datetime
import functools
import json
import re
import unicodedata

# The records span three days, and daylight saving time ends in Europe on the second one.
START_MS = int(datetime.datetime(2025, 10, 25, tzinfo=datetime.timezone.utc).timestamp()) * 1000
SPAN_MS = 3 * 86_400_000
STREAMS = ["app-a", "app-b", "app-c", "edge"]
DISTINCT_ADDRESSES = 50_000
LEVELS = ["debug", "info", "warn", "error", "fatal"]
HOSTS = ["web1", "web2", "web10", "db1.example.com", "сервер-1", "東京"]
USERS = ["alice", "Alice", "bob", "Борис", "太郎", "ΝΙΚΟΣ"]
STATUSES = [200, 200, 200, 201, 301, 404, 500, 503]
FREQUENT_ADDRESSES = ["203.0.113.9"] * 5 + ["203.0.113.10"] * 3 + ["198.51.100.1"]
WORDS = ("timeout time Timeout refused REFUSED retry_2 88412 7f3a91c2 10.0.0.7 web1 café cafe "
         "cafe\u0301 Straße STRASSE ｗｅｂ１ "
         "ошибка Ошибка ОШИБКА сбой сбойный "
         "οδος ΟΔΟΣ σφάλμα "
         "订单 支付 支付失败 ユーザー ログイン 사용자 로그인 "
         "خطأ اتصال").split()
SEPARATORS = [" "] * 6 + ["", "", "，", "-", "_", "/", "\u00a0", " — ", "\n", "\t", "\\"]


@dataclasses.dataclass
class Record:
    stream: str
    ms: int  # The event time. It is unique, and so identifies the record.
    level: str | None
    message: str
    fields: dict
    form: str = "text"  # Or "json" or "logfmt".
    members: dict = dataclasses.field(default_factory=dict)  # The fields within the message.
    note: str = ""  # The member "note" of a message in JSON or logfmt, without its escapes.

    def texts(self):
        """The texts that a word without a field name is searched in."""
        return [*self.message_texts(), *self.fields.values()]

    def message_texts(self):
        return [self.message, self.note, *map(str, self.members.values())]

    def values(self, name):
        return [str(source[name]) for source in (self.fields, self.members) if name in source]

    def first(self, name):
        if name == "level":
            return self.level
        return next(iter(self.values(name)), None)


def application_record(rng, stream, ms):
    text = rng.choice(WORDS)
    for _ in range(rng.randrange(4)):
        text += rng.choice(SEPARATORS) + rng.choice(WORDS)
    record = Record(stream, ms, rng.choice(LEVELS + ["info", None]), text, {})
    if rng.random() < 0.9:
        record.fields["host"] = rng.choice(HOSTS)
    members = {"status": rng.choice(STATUSES), "took": rng.randrange(3000),
               "user": rng.choice(USERS)}
    members = {name: value for name, value in members.items() if rng.random() < 0.8}
    record.form = rng.choice(["text", "json", "logfmt"])
    if record.form == "text":
        record.fields |= {name: str(value) for name, value in members.items()}
        return record
    record.members, record.note = members, text
    escapes = rng.random() < 0.5
    if record.form == "json":
        record.message = json.dumps({"note": text} | members, ensure_ascii=escapes)
    else:
        pairs = {"note": json.dumps(text, ensure_ascii=escapes)} | members
        record.message = " ".join(f"{name}={value}" for name, value in pairs.items())
    return record


def generate(rng):
    """Returns the records in the order in which they are to be appended."""
    edge_records = DISTINCT_ADDRESSES + 900
    times = rng.sample(range(START_MS, START_MS + SPAN_MS), edge_records + 4500)
    records = [application_record(rng, rng.choice(STREAMS[:3]), ms) for ms in times[edge_records:]]
    for i, ms in enumerate(sorted(times[:edge_records])):
        # The most frequent addresses appear only after all the others.
        address = (f"10.1.{i // 256}.{i % 256}" if i < DISTINCT_ADDRESSES
                   else rng.choice(FREQUENT_ADDRESSES))
        records.append(Record("edge", ms, "info", "GET /", {"ip": address}))

    def arrival(record):
        if record.stream == "app-c":  # This stream's agent delivers everything at the very end.
            return record.ms + SPAN_MS
        return record.ms + (rng.randrange(SPAN_MS // 3) if rng.random() < 0.1 else 0)

    return sorted(records, key=arrival)


@functools.cache
def normalize(text, fold):
    text = unicodedata.normalize("NFKD", text)
    return unicodedata.normalize("NFC", text.casefold() if fold else text)


def is_word_character(character):
    if unicodedata.name(character, "").startswith(("CJK", "HIRAGANA", "KATAKANA", "HANGUL")):
        return False
    return character == "_" or character.isalnum()


def is_boundary(text, position):
    return (position in (0, len(text))
            or not (is_word_character(text[position - 1]) and is_word_character(text[position])))


def text_matcher(term, whole_start=True, whole_end=True):
    """Returns a predicate: does a text contain `term`, with word boundaries at the given ends?"""
    fold = not any(character.isupper() for character in term)
    term = normalize(term, fold)

    def matches(text):
        text = normalize(text, fold)
        at = text.find(term)
        while at >= 0:
            if ((not whole_start or is_boundary(text, at))
                    and (not whole_end or is_boundary(text, at + len(term)))):
                return True
            at = text.find(term, at + 1)
        return False

    return matches


@dataclasses.dataclass
class Query:
    text: str
    selected: frozenset  # Event times of the matching records.


class Reference:
    """Makes random queries, each with its result."""

    def __init__(self, rng):
        self.rng = rng
        self.records = generate(rng)
        self.by_time = {record.ms: record for record in self.records}
        self.everything = frozenset(self.by_time)
        self.known = {}
        # For each source of where_any(), the event times of the records that have each text.
        self.times_by_text = {}

    def where(self, text, predicate):
        if text not in self.known:
            self.known[text] = frozenset(r.ms for r in self.records if predicate(r))
        return Query(text, self.known[text])

    def where_any(self, text, source, texts_of, matches):
        """Selects the records for which one of texts_of(record) matches.

        `source` names that function. Most texts occur in many records, so each distinct one is
        tested only once.
        """
        if source not in self.times_by_text:
            self.times_by_text[source] = collections.defaultdict(list)
            for record in self.records:
                for each in texts_of(record):
                    self.times_by_text[source][each].append(record.ms)
        if text not in self.known:
            times = self.times_by_text[source]
            self.known[text] = frozenset(ms for each in filter(matches, times)
                                         for ms in times[each])
        return Query(text, self.known[text])

    def anywhere(self, text, matches):
        return self.where_any(text, "anywhere", Record.texts, matches)

    def as_stored(self, text, matches):
        return self.where_any(text, "stored", lambda r: [r.message, *r.fields.values()], matches)

    def in_field(self, text, name, matches):
        return self.where_any(text, f"field {name}", lambda r: r.values(name), matches)

    def negate(self, text, query):
        return Query(text, self.everything - query.selected)

    def word(self):
        word = self.rng.choice(WORDS)
        kind = self.rng.randrange(9)
        if kind == 0:
            return self.anywhere(f"{word[:2]}*", text_matcher(word[:2], whole_end=False))
        if kind == 1:
            return self.anywhere(f"*{word[-2:]}", text_matcher(word[-2:], whole_start=False))
        if kind == 2:
            phrase = f"{self.rng.choice(WORDS[:4])} {word}"
            return self.anywhere(f'"{phrase}"', text_matcher(phrase))
        if kind == 3:
            pattern = self.rng.choice([r"time.?out", r"[0-9]{5}", r"^refused", r"сбой|订单",
                                       r"ОШИБ.А"])
            flags = re.IGNORECASE if pattern == pattern.lower() else 0
            return self.as_stored(f'~"{pattern}"', re.compile(pattern, flags).search)
        if kind == 4:
            return self.where_any(f"msg:{word}", "msg", Record.message_texts, text_matcher(word))
        if kind == 5:
            return self.where_any(f"note:{word}", "note", lambda r: [r.note], text_matcher(word))
        return self.anywhere(word, text_matcher(word))

    def condition(self):
        rng = self.rng
        kind = rng.randrange(8)
        name, value = rng.choice([("host", rng.choice(HOSTS)), ("user", rng.choice(USERS)),
                                  ("status", str(rng.choice(STATUSES)))])
        if kind == 0:
            low = rng.randrange(len(LEVELS))
            return self.where(f"level:>={LEVELS[low]}", lambda r: r.level in LEVELS[low:])
        if kind == 1:
            return self.in_field(f"{name}:{value.lower()}", name, text_matcher(value.lower()))
        if kind == 2:
            return self.in_field(f"{name}:*", name, lambda _: True)
        if kind == 3:
            name, low = rng.choice([("status", 404),
                                    ("status", 500), ("took", 100), ("took", 2500)])
            return self.in_field(f"{name}>={low}", name, lambda v: int(v) >= low)
        if kind == 4:
            low = rng.randrange(0, 3000, 500)
            return self.in_field(f"took:{low}..{low + 700}", "took",
                                 lambda v: low <= int(v) <= low + 700)
        if kind == 5:
            name, value = "ip", rng.choice(FREQUENT_ADDRESSES
                                           + ["10.1.0.0", "10.1.195.79", "10.2.0.0"])
        equal = self.in_field(f"{name}={value}", name, lambda v: v == value)
        return self.negate(f"{name}!={value}", equal) if kind == 6 else equal

    def query(self, depth=2):
        """Returns a query in Lignum's own language."""
        kind = self.rng.randrange(6) if depth else 0
        if kind < 3:
            return self.word() if self.rng.random() < 0.5 else self.condition()
        left = self.query(depth - 1)
        if kind == 3:
            return self.negate(f"NOT ({left.text})", left)
        right = self.query(depth - 1)
        if kind == 4:
            return Query(f"({left.text}) AND ({right.text})", left.selected & right.selected)
        return Query(f"({left.text}) OR ({right.text})", left.selected | right.selected)

    def line_filter(self):
        # "web1" and "東京" are also values of a label, which a line filter must not see.
        word = self.rng.choice(WORDS + ["web1", "東京", "app-"])
        if self.rng.random() < 0.3:
            pattern = self.rng.choice([r"time.?out", r"(?i)refused", r"[0-9]{5}", r"сбой|订单",
                                       r"^web"])
            found = self.where(f"|~ `{pattern}`", lambda r: re.search(pattern, r.message))
        else:
            found = self.where(f"|= `{word}`", lambda r: word in r.message)
        return self.negate("!" + found.text[1:], found) if self.rng.random() < 0.4 else found

    def label_matcher(self):
        host = self.rng.choice(HOSTS + [""])
        if self.rng.random() < 0.3:
            found = self.where('host=~"web."',
                               lambda r: re.fullmatch("web.", r.fields.get("host", "")))
            return self.negate('host!~"web."', found) if self.rng.random() < 0.5 else found
        found = self.where(f'host="{host}"', lambda r: r.fields.get("host", "") == host)
        return self.negate(f'host!="{host}"', found) if self.rng.random() < 0.5 else found

    def parser(self, form):
        """Returns stages that keep the lines of one form, and turn their members into labels."""
        guard = "^[{]" if form == "json" else "^note="
        return self.where(f"|~ `{guard}` | {form}", lambda r: r.form == form)

    def logql(self, form=None):
        """Returns a log query in LogQL. With `form` it has that parser."""
        pattern = self.rng.choice(["app-.*", "app-.*", "app-a|app-c", "app-b", ".+"])
        matchers = [self.where(f'stream=~"{pattern}"', lambda r: re.fullmatch(pattern, r.stream))]
        matchers += [self.label_matcher() for _ in range(self.rng.randrange(2))]
        stages = [self.line_filter() for _ in range(self.rng.randrange(3))]
        if form:
            stages.append(self.parser(form))
            if self.rng.random() < 0.5:
                stages.append(self.where("| status >= 404",
                                         lambda r: r.members.get("status", 0) >= 404))
        text = "{" + ", ".join(m.text for m in matchers) + "} " + " ".join(s.text for s in stages)
        return Query(text, frozenset.intersection(*(part.selected for part in matchers + stages)))
