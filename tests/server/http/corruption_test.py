#!/usr/bin/env -S python3 -B
"""Every read path reports corrupt records instead of skipping them silently.

    tests/server/http/corruption_test.py build/dev/bin
"""

import json
import os
import pathlib
import subprocess
import sys
import tempfile
import urllib.error
import urllib.parse

from loki_client import LiveTail, Loki
from node import Node

RECORDS = 300


def value_of(number):
    return f"{number:05}/".encode() + b"x" * 2000


def hurt(data, number):
    for file in data.glob("groups/**/*.seg"):
        content = bytearray(file.read_bytes())
        if (at := content.find(value_of(number))) >= 0:
            content[at + 10] ^= 4
            file.write_bytes(content)
            return
    sys.exit(f"record {number} is nowhere")


def expect(what, found, wanted):
    if found != wanted:
        sys.exit(f"{what}: {found!r}, but expected {wanted!r}")


def gaps_in(lines):
    return [(line["gap"]["from"], line["gap"]["to"]) for line in lines if "gap" in line]


def logctl(node, *words):
    return subprocess.run([node.programs / "logctl", "-e", node.endpoint, *words], capture_output=True, check=False)


def check(node, stream, lost):
    for reverse in ("false", "true", "false&order=event-time", "true&order=event-time"):
        text = node.request(f"/v1/streams/{stream}/records?reverse={reverse}")
        lines = list(map(json.loads, text.splitlines()))
        expect(f"gaps of {stream}, reverse={reverse}", gaps_in(lines), [(lost, lost + 1)])
        expect("records", sum("offset" in line for line in lines), RECORDS - 1)
    # No readable record matches.
    for start in ("last=3", "reverse=true", "reverse=true&since=1h"):
        text = node.request(f"/v1/streams/{stream}/records?query=~nowhere&{start}")
        expect(f"gaps of {stream}, {start}", gaps_in(map(json.loads, text.splitlines())), [(lost, lost + 1)])
    sentence = f"offsets {lost} to {lost} of {stream}/0 cannot be read"
    text = node.request(f"/v1/streams/{stream}/records?query=" + urllib.parse.quote("| stats count()"))
    expect("pipeline", list(map(json.loads, text.splitlines())),
           [{"count": RECORDS - 1}, {"warning": {"message": "incomplete: " + sentence}}])
    # The nodes count the lines of the last query themselves.
    for query in (f'{{stream="{stream}"}}', f'bytes_over_time({{stream="{stream}"}}[1m])',
                  f'vector(0) unless sum(count_over_time({{stream="{stream}"}} |= "xx" [1m]))'):
        reply = node.request("/loki/api/v1/query_range?limit=1000&query=" + urllib.parse.quote(query))
        expect(query, json.loads(reply).get("warnings"), [sentence])
    # Without an index, every one of these needs the corrupt record.
    selector = f'{{stream="{stream}"}}'
    for path in ("labels", "label/host/values", "series", "index/stats", "index/volume", "index/volume_range",
                 "detected_labels", "detected_fields", "detected_field/host/values"):
        more = {"line_limit": RECORDS} if path.startswith("detected_field") else {}
        expect(path, Loki(node).get(path, query=selector, **more).get("warnings"), [sentence])
    with LiveTail(node, query=selector, limit=RECORDS) as live:
        expect("tail", [entry["labels"] for entry in live.message().get("dropped_entries", [])],
               [{"stream": stream, "shard": "0", "offsets": f"{lost}-{lost}", "reason": "corrupt"}])
    # With a word, the nodes cannot count from their index.
    counts = f"/v1/streams/{stream}/counts?query=" + urllib.parse.quote('~"xx"')
    expect("chart", json.loads(node.request(counts + "&step=1s"))["complete"], False)
    try:
        sys.exit("a count without the corrupt record: " + node.request(counts))
    except urllib.error.HTTPError as error:
        expect("count", sentence in error.read().decode(), True)
    for words in (["read", "-r"], ["read", "-r", "-g", "nowhere"], ["tail", "-g", "nowhere"]):
        expect(f"exit code of {words} {stream}", logctl(node, *words, stream).returncode, 7)


def main():
    # In a compressed segment hurt() would not find the records.
    os.environ["LOGD_COMPRESS_SEGMENTS"] = "false"
    os.environ["LOGD_SEARCH_INDEX"] = "false"
    with tempfile.TemporaryDirectory() as root:
        node = Node(sys.argv[1], pathlib.Path(root))
        try:
            # Both shards are in one group. So the last record of the first one is not at the end of
            # the log, where corruption looks like a torn write.
            for number, stream in enumerate(("last", "middle")):
                for subcommand in (["streams", "create", stream, "--shards", "1"],
                             ["shards", "move", f"{stream}/0", "--to", "1"]):
                    subprocess.run([node.programs / "logctl", "-q", "-e", node.endpoint, *subcommand], check=True)
                for offset in range(RECORDS):
                    node.request(f"/v1/streams/{stream}/records", value_of(1000 * number + offset))
            node.stop()
            hurt(node.directory / "data", RECORDS - 1)
            hurt(node.directory / "data", 1040)
            node.start("0")
            check(node, "last", RECORDS - 1)
            check(node, "middle", 40)
            expect("a gap before the last records", logctl(node, "tail", "middle", "-n", "259").returncode, 0)
            expect("a gap before the range",
                   node.request("/v1/streams/middle/records?reverse=true&shard=0&from=41&query=~nowhere"), "")
        finally:
            node.stop()


if __name__ == "__main__":
    main()
