"""Generated log events with awkward values, and what a query sees of them in each form."""

import dataclasses
import json
import re
import time

SPAN_MS = 3_600_000
START_MS = (int(time.time()) // 3600 - 3) * 3_600_000
LEVELS = ["debug", "info", "warn", "error"]
NUMERIC_NAMES = ["na", "nb", "nc", "obj.id"]
NAMES = NUMERIC_NAMES + ["sa", "sb", "few", "obj.in.tag"]
SERVICE = "zz"


class Raw(str):
    """A JSON number or literal, as it is written."""


WORDS = (
    "timeout Timeout TIMEOUT refused time out web1 web1.example.com user_7 a-b ssh2 v1.2.3 straße "
    "STRASSE café cafe\u0301 cafe заказ Заказ 订单88412支付失败 ＡＢＣ１ abc1 🙂ok é12345 10.0.0.7 "
    "10.0.0.70:8080 07:23:15.123456 2026-01-02T03:04:05Z /api/v2/items/17 (retry) 100% <b>").split()
ESCAPED = ['say "hi" now', "C:\\temp\\new", "line1\nrefused", "tab\there", "a\\", "\x01ctl",
           " lead", "trail ", "", "a,b", "a|b"]
ODD_NUMBERS = (
    "0 -0 -1 1.0 1.50 1.5 0.1 0.10 -0.5 1e3 1E3 1.5e-3 1.23450e7 1e-100 1000 0.00001 100000 "
    "120000.0 4294967296 9007199254740992 9007199254740993 9223372036854775807 "
    "-9223372036854775808 18446744073709551616 0.30000000000000004").split()
NUMBER_LIKE = "007 00 0.50 -007 +5 1,000 0x1F 12ms 1.2.3 - 1-2 12:30 NaN Inf 1e- 500 ５ 1_0".split()

# The kinds of values, each with its generator.
NUMERIC_KINDS = {
    "status": lambda rng: Raw(rng.choice([200, 200, 404, 500, 503])),
    "integer": lambda rng: Raw(rng.randrange(10 ** rng.randint(1, 6))),
    "signed": lambda rng: Raw(rng.randint(-2000, 2000)),
    "price": lambda rng: Raw(f"{rng.uniform(-20, 300):.2f}"),
    "float": lambda rng: Raw(round(rng.lognormvariate(0, 4), rng.randint(1, 8))),
    "double": lambda rng: Raw(rng.random() * 100),
    "big": lambda rng: Raw(rng.choice([2**53, 2**63, 10**19, -2**63]) + rng.randint(-300, 300)),
    "padded": lambda rng: f"{rng.randrange(3000):0{rng.choice([4, 6, 20])}}",
    "odd": lambda rng: Raw(rng.choice(ODD_NUMBERS)),
}
KINDS = NUMERIC_KINDS | {
    "like": lambda rng: rng.choice(NUMBER_LIKE),
    "duration": lambda rng: rng.choice(
        [f"{rng.randrange(2000)}ms", f"{rng.randrange(90) / 10}s", f"1m{rng.randrange(60)}s"]),
    "word": lambda rng: rng.choice(WORDS),
    "escaped": lambda rng: rng.choice(ESCAPED) + rng.choice(["", str(rng.randrange(10**6))]),
    # With an e, it could be a number that overflows.
    "hex": lambda rng: re.sub("[eE]", "f",
                              f"{rng.getrandbits(rng.choice([20, 64])):08{rng.choice('xxX')}}"),
    "uuid": lambda rng: "-".join(f"{rng.getrandbits(4 * n):0{n}x}" for n in (8, 4, 4, 4, 12)),
    "address": lambda rng: f"10.{rng.randrange(3)}.{rng.randrange(20)}.{rng.randrange(256)}",
    "path": lambda rng:
    f"/api/v{rng.randrange(3)}/{rng.choice(['cart', 'Users'])}/{rng.randrange(10**6)}",
    "literal": lambda rng: Raw(rng.choice(["true", "false", "null"])),
    "array": lambda rng: [KINDS[rng.choice(["status", "word", "price"])](rng)
                          for _ in range(rng.randrange(4))],
}


@dataclasses.dataclass
class Event:
    i: int
    ms: int  # The event time, which is unique.
    level: str
    message_name: str
    message: str
    members: dict
    escapes_unicode: bool

    def to_json(self, value):
        if isinstance(value, dict):
            return "{" + ",".join(f'"{name}":{self.to_json(each)}'
                                  for name, each in value.items()) + "}"
        if isinstance(value, list):
            return "[" + ",".join(map(self.to_json, value)) + "]"
        return (value if isinstance(value, Raw)
                else json.dumps(value, ensure_ascii=self.escapes_unicode))

    def to_text(self, value):
        return value if isinstance(value, str) else self.to_json(value)


def generate(rng, number, count):
    """Returns the events of the data set with this number, in the order of their arrival.

    Some sets are regular, because the fast paths need that. Set 4 has more names than a file has
    columns.
    """
    disorder = [0, 0.3, 0.01][number % 3]
    kinds = {name: rng.choice(list(NUMERIC_KINDS if name in NUMERIC_NAMES else KINDS))
             for name in NAMES}
    kinds["few"] = rng.choice(["status", "word", "like", "odd"])

    def usually(usual, others):
        return rng.choice(others) if rng.random() < disorder else usual

    def value(name):
        return KINDS[usually(kinds[name], list(KINDS))](rng)

    # Some events lie exactly on the boundaries of intervals, and some arrive late.
    times = set(range(0, SPAN_MS, 60_000))
    while len(times) < count:
        times.add(rng.randrange(SPAN_MS))
    events = []
    for i, ms in enumerate(sorted(times, key=lambda ms: ms + rng.choice([0] * 9 + [900_000]))):
        members = {f"w{i}_{n}": Raw(n) for n in range(30)} if number == 4 and i < 80 else {}
        members["i"] = Raw(i)
        for name in usually(NAMES, [rng.sample(NAMES, rng.randrange(len(NAMES)))]):
            *path, last = name.split(".")
            inner = members
            for key in path:
                inner = inner.setdefault(key, {})
            inner[last] = value(name)
        message = rng.choice([f"request took {value('na')} ms for {value('sa')}", "request",
                              "request done", f"call {rng.choice(WORDS)} {rng.choice(WORDS)}",
                              f"sent {value('sb')} to {KINDS['address'](rng)}"])
        name = usually("msg", ["message", "event", "log", "@m"])
        events.append(Event(i, START_MS + ms, rng.choice(LEVELS), name, message, members,
                            number % 2 == 1))
    return events


def leaves(members, prefix=""):
    for name, value in members.items():
        if isinstance(value, dict):
            yield from leaves(value, f"{prefix}{name}.")
        else:
            yield prefix + name, value


def rfc3339(ms):
    return time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(ms // 1000)) + f".{ms % 1000:03}Z"


class Record:
    """An event in the form "fields", "json" or "logfmt", as the documentation describes it."""

    def __init__(self, event, form):
        self.i, self.ms, self.level = event.i, event.ms, event.level
        self.pod = f"pod-{event.i // 10 % 5}"
        # By name: all values, the value by which the record is grouped, and the label in LogQL.
        self.values = {}
        self.groups = {"pod": self.pod, "level": self.level}
        self.labels = {"pod": self.pod}
        pairs = [f"msg={event.to_json(event.message)}"]
        for name, value in leaves(event.members):
            is_array, text = isinstance(value, list), event.to_text(value)
            if is_array and form == "logfmt":
                continue
            self.values[name] = [text, *value] if is_array else [text]
            self.groups[name] = value[0] if is_array and value else text
            pairs.append(f"{name}={event.to_json(text) if re.search('[^!#-<>-~]', text) else text}")
            is_in_json = form == "json" or (form == "fields" and "." in name)
            if not (is_in_json and (is_array or text == "null")):
                self.labels[name.replace(".", "_")] = text
        # `texts` are those in which a word without a name is sought.
        whole = {event.message_name: event.message} | event.members
        if form == "fields":
            self.line = event.message
            self.sent = event.to_json(
                {"time": rfc3339(self.ms), "level": self.level, "pod": self.pod} | whole)
            self.texts = [self.line, self.pod, *map(event.to_text, event.members.values())]
        else:
            self.sent = self.line = event.to_json(whole) if form == "json" else " ".join(pairs)
            self.texts = [self.line, self.pod, SERVICE]
        self.texts += [text for texts in [[event.message], *self.values.values()]
                       for text in texts if "\\" in text]

    def first(self, name):
        return self.values.get(name, [None])[0]
