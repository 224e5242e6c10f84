"""Lists the public interface of a build and its sources, one item per line.

An item begins with its kind, and states one fact. Additions to the interface therefore only add
items, and an item that disappears is an incompatible change.
"""

import concurrent.futures
import json
import re
import typing

from tests.harness import ROOT, output_of, repository, run

# server/http/openapi.yaml marks these as unstable: they exist for the web UI.
UNSTABLE = {"http-route GET /v1/streams/*/hint", "http-route GET /ui/*/*"}
UNSTABLE_PARAMETERS = {"derived", "names", "only", "progress", "resources"}
# The values of other labels are the names or numbers of objects.
ENUMERATED_LABELS = {"pool", "protocol", "reason"}
JSON_TYPES = {dict: "object", list: "array", str: "string", bool: "boolean", int: "number",
              float: "number"}
# The members of these objects are named by the user.
USER_OBJECTS = {"labels", "annotations", "fields", "values"}


def source(path):
    return (ROOT / path).read_text()


def commands(program, *words):
    """Lists a command, its flags and the variables that its help names; then its subcommands."""
    text = output_of(run(program, *words, "--help"))
    sections = dict(re.findall(r"^(\w+):\n((?:  .*\n)+)", text, re.M))
    name = " ".join([program.name, *words])
    yield f"command {name}"
    for flags in re.findall(r"^  (-\S+)", sections["Options"], re.M):
        yield from (f"flag {name} {flag}" for flag in flags.split(",")
                    if flag not in ("-h", "--help"))
    yield from (f"variable {each}" for each in re.findall(r"\bLOG(?:D|CTL)_[A-Z_]+", text))
    subcommands = re.findall(r"^  (\S+)",
                             "".join(re.findall(r"^.*commands:\n((?:  .*\n)+)", text, re.M)), re.M)
    with concurrent.futures.ThreadPoolExecutor(max_workers=4) as pool:
        for items in pool.map(lambda each: list(commands(program, *words, each)), subcommands):
            yield from items


def old_spellings(logctl, unlisted):
    """Yields those commands and flags among the `unlisted` items that logctl still accepts."""
    for item in unlisted:
        kind, *words = item.split()
        if kind not in ("command", "flag") or words[0] != "logctl":
            continue
        # logctl names the first word that it does not know, and then runs nothing.
        value = ["1"] if kind == "flag" else []
        if "unknown flag '-Z'" in run(logctl, *words[1:], *value, "-Z").stderr:
            yield item


def settings(logd):
    section = ""
    for header, name in re.findall(r"^(?:\[(\w+)\]|(\w+) =)",
                                   output_of(run(logd, "--print-config")), re.M):
        if header:
            section = header + "."
        else:
            yield f"setting {section}{name}"


def metrics(exposition):
    types = dict(re.findall(r"^# TYPE (\w+) (\w+)", exposition, re.M))
    yield from (f"metric {name} {kind}" for name, kind in types.items())
    for name, labels in re.findall(r"^(\w+)\{(.*)\}", exposition, re.M):
        for label, value in re.findall(r'(\w+)="([^"]*)"', labels):
            yield f"metric {name} label {label}"
            if label in ENUMERATED_LABELS:
                yield f"metric-label-value {label} {value}"


def http_routes():
    return {f"http-route {route}" for route in repository.http_routes()} - UNSTABLE


def http_parameters(route, refusal):
    """`refusal` is the error message for an unknown parameter, which lists the known ones."""
    names = re.fullmatch(r"unknown parameter '\w+'; use (.*)", refusal)[1].split(", ")
    return {f"http-parameter {route} {name}" for name in set(names) - UNSTABLE_PARAMETERS}


def errors():
    """Lists each Errc by its number, with its code and its status in HTTP."""
    numbers = dict(re.findall(r"^  (k\w+) = (\d+),", source("raft/base/error.h"), re.M))
    names = re.findall(r'"(.*?)"', re.search(r"kNames = \{(.*?)\}", source("raft/base/error.cc"),
                                             re.S)[1])
    exchange = source("server/http/exchange.cc")
    statuses = {errc: status
                for cases, status in re.findall(r"((?:case Errc::\w+:\s*)+)return (\d+);", exchange)
                for errc in re.findall(r"Errc::(\w+)", cases)}
    for errc, number in numbers.items():
        name = names[int(number)]
        yield f"errc {number} {name}"
        yield f"http-error {statuses[errc]} {name.replace('-', '_')}"


def helm_values():
    def walk(schema, prefix):
        for name, value in schema.get("properties", {}).items():
            yield f"helm {prefix}{name}"
            yield from walk(value, f"{prefix}{name}.")

    return walk(json.loads(source("server/deploy/helm/values.schema.json")), "")


def data_files(directory):
    """Replaces each number in a name with N. The files in state/ are LevelDB's."""
    # These include the files that a single, new node does not have.
    yield from (f"file {name}"
                for name in re.findall(r'Name = "(.*)";', source("storage/io/data_layout.h")))
    for suffix in re.findall(r'Suffix = "(.*)";', source("storage/log/manifest.h")):
        yield f"file groups/N/N{suffix}"
    for path in directory.rglob("*"):
        name = path.relative_to(directory).as_posix()
        if not name.startswith("state/") and path.suffix != ".tmp":
            yield "file " + re.sub(r"\b[0-9][0-9a-f]*\b", "N", name)


def json_keys(origin, value, path=""):
    """Skips null, which is the same as an absent member, and warnings, which depend on timing."""
    if value is None or path.endswith(".warnings[]"):
        return
    if path:
        yield f"json {origin} {path} {JSON_TYPES[type(value)]}"
    if isinstance(value, list):
        for element in value:
            yield from json_keys(origin, element, path + "[]")
    elif isinstance(value, dict):
        for key, member in value.items():
            name = "*" if path.rpartition(".")[2] in USER_OBJECTS else key
            yield from json_keys(origin, member, f"{path}.{name}")


class ProtoField(typing.NamedTuple):
    """A field or an enum value. Its item omits the name, which is not encoded and may change."""

    item: str
    file: str
    line: int
    name: str
    # From the comment "Since feature level N" on it or on a block around it; 0 without one.
    level: int
    # Its own comment says "An older receiver may ignore it".
    ignorable: bool


def proto_fields(path):
    """Parses a file with one declaration per line, and fails on any line that it cannot parse."""
    blocks, comment = [], ""
    for number, line in enumerate(path.read_text().splitlines(), 1):
        code, _, remark = (part.strip() for part in line.partition("//"))
        # A comment belongs to the code on its line, or else to the code directly below it.
        comment = f"{comment} {remark}" if code or remark else ""
        if not code:
            continue
        since = re.search(r"Since feature level (\d+)", comment)
        level = int(since[1]) if since else blocks[-1][2] if blocks else 0
        ignorable = "An older receiver may ignore it" in comment
        comment = ""
        scope = ".".join(name for kind, name, _ in blocks if kind != "oneof")
        if block := re.fullmatch(r"(message|enum|oneof) (\w+) \{", code):
            blocks.append((block[1], block[2], level))
        elif code == "}":
            blocks.pop()
        elif field := re.fullmatch(r"(?:(optional|repeated) )?(?:([\w.]+|map<.+>) )?(\w+) = (\d+);",
                                   code):
            label, kind, name, tag = field.groups()
            label = label or {"message": "singular", "oneof": "oneof",
                              "enum": "enum"}[blocks[-1][0]]
            yield ProtoField(f"proto {path.name} {scope} {tag} {label} {kind or 'value'}",
                             path.name, number, f"{scope}.{name}", level, ignorable)
        elif not re.fullmatch(r"(syntax|package|import|option|reserved) .*;|message \w+ \{\}",
                              code):
            raise ValueError(f"{path}:{number}: cannot parse '{code}'")


def all_proto_fields():
    return [field for path in sorted((ROOT / "net/proto").glob("*.proto"))
            for field in proto_fields(path)]
