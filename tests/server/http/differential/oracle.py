"""The comparisons and aggregations of docs/query.md and docs/pipelines.md, by brute force."""

import decimal
import functools
import json
import math
import operator
import re
import unicodedata

COMPARISONS = {"<": operator.lt, "<=": operator.le, ">": operator.gt, ">=": operator.ge}


@functools.cache
def number(text):
    is_number = text and re.fullmatch(r"-?\d+(\.\d+)?([eE][+-]?\d+)?", text, re.ASCII)
    return decimal.Decimal(text) if is_number else None


@functools.cache
def seconds(text):
    if text in ("0", "-0"):  # Other numbers need a unit.
        return 0
    if not re.fullmatch(r"(\d+(\.\d+)?(ms|s|m|d))+", text, re.ASCII):
        return None
    units = {"ms": decimal.Decimal("0.001"), "s": 1, "m": 60, "d": 86400}
    return sum(decimal.Decimal(n) * units[unit]
               for n, unit in re.findall(r"([\d.]+)(ms|s|m|d)", text))


def normalize(text, folds):
    text = unicodedata.normalize("NFKD", text)
    return unicodedata.normalize("NFC", text.casefold() if folds else text)


@functools.cache
def forms_of(text, folds):
    before, quote, rest = text.partition('"')
    decoded = re.sub(r'(\\u[0-9a-f]{4})+|\\["\\/bfnrt]',
                     lambda escape: json.loads(f'"{escape[0]}"'), rest)
    return {normalize(text, folds), normalize(before + quote + decoded, folds)}


def word_test(word):
    """Returns a predicate on texts for a word or phrase, which may have wildcards."""
    letter = r"[^\W\u3000-\ua4cf]"
    boundary = rf"(?<!{letter})|(?!{letter})"
    start = "" if word.startswith("*") else rf"(?:{boundary}|(?<=\d\d[Tt])(?=\d\d))"
    end = "" if word.endswith("*") else rf"(?:{boundary}|(?<=\d\d)(?=[Tt]\d\d))"
    folds = not any(character.isupper() for character in word)
    pieces = normalize(word, folds).strip("*").split("*")
    search = re.compile(start + r"[^ \t-\r]*".join(map(re.escape, pieces)) + end).search
    return lambda text: any(pieces[0] in form and search(form) for form in forms_of(text, folds))


def regex(pattern, smart_case=False):
    """Compiles a pattern with the meaning that it has in RE2."""
    flags = re.IGNORECASE if smart_case and pattern == pattern.lower() else 0
    return re.compile(
        pattern.replace("$", r"\Z").replace(r"\d", "[0-9]").replace(r"\b", r"(?a:\b)"), flags)


def sort_key(text, descending):
    sign = -1 if descending else 1
    if text is None:
        return (3,)
    for rank, value in enumerate([number(text), seconds(text)]):
        if value is not None:
            return rank, sign * value
    return 2, [sign * (byte + 1) for byte in text.encode()] + [0]


class Near:
    """Equals the numbers within a distance, or every number if it is not finite."""

    def __init__(self, value, distance):
        self.value, self.distance = float(value), abs(float(distance))

    def __eq__(self, other):
        if other is None:
            return False
        return not math.isfinite(self.value
                                 + self.distance) or abs(float(other) - self.value) <= self.distance

    def __repr__(self):
        return f"~{self.value}"


def aggregate(function, name, records):
    if not name:
        return len(records)
    values = [record.first(name)
              for record in sorted(records, key=lambda record: record.ms) if name in record.values]
    if function in ("count", "count_uniq"):
        return len(values if function == "count" else set(values))
    if function in ("first", "last"):
        return values[0 if function == "first" else -1] if values else None
    numbers = sorted(each for each in map(number, values) if each is not None)
    if not numbers:
        return None
    if function in ("sum", "avg"):
        divisor = len(numbers) if function == "avg" else 1
        return Near(sum(numbers) / divisor, sum(map(abs, numbers)) / divisor / 10**11)
    if function in ("min", "max"):
        value = numbers[0 if function == "min" else -1]
        return Near(value, value / 10**14)
    value = numbers[math.ceil(int(function.removeprefix("p")) * len(numbers) / 100) - 1]
    return Near(value, value / 100)
