"""Every read path reports corrupt records instead of skipping them silently."""

import urllib.parse

import pytest

from tests.harness.loki import LiveTail, Loki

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
    pytest.fail(f"record {number} is nowhere")


def gaps_in(lines):
    return [(line["gap"]["from"], line["gap"]["to"]) for line in lines if "gap" in line]


def check(node, stream, lost):
    for reverse in ("false", "true", "false&order=event-time", "true&order=event-time"):
        lines = node.call(f"/v1/streams/{stream}/records?reverse={reverse}").ok().json_lines()
        assert gaps_in(lines) == [(lost, lost + 1)], f"gaps of {stream}, reverse={reverse}"
        assert sum("offset" in line for line in lines) == RECORDS - 1, "records"
    # No readable record matches.
    for start in ("last=3", "reverse=true", "reverse=true&since=1h"):
        lines = node.call(f"/v1/streams/{stream}/records?query=~nowhere&{start}").ok().json_lines()
        assert gaps_in(lines) == [(lost, lost + 1)], f"gaps of {stream}, {start}"
    sentence = f"offsets {lost} to {lost} of {stream}/0 cannot be read"
    reply = node.call(f"/v1/streams/{stream}/records", query={"query": "| stats count()"}).ok()
    assert reply.json_lines() == [{"count": RECORDS - 1},
                                  {"warning": {"message": "incomplete: " + sentence}}]
    # The nodes count the lines of the last query themselves.
    for query in (f'{{stream="{stream}"}}', f'bytes_over_time({{stream="{stream}"}}[1m])',
                  f'vector(0) unless sum(count_over_time({{stream="{stream}"}} |= "xx" [1m]))'):
        assert Loki(node).get("query_range", limit=1000, query=query).get("warnings") == [sentence]
    # Without an index, every one of these needs the corrupt record.
    selector = f'{{stream="{stream}"}}'
    for path in ("labels",
                 "label/host/values", "series", "index/stats", "index/volume", "index/volume_range",
                 "detected_labels", "detected_fields", "detected_field/host/values"):
        more = {"line_limit": RECORDS} if path.startswith("detected_field") else {}
        assert Loki(node).get(path, query=selector, **more).get("warnings") == [sentence], path
    with LiveTail(node, query=selector, limit=RECORDS) as live:
        assert [entry["labels"] for entry in live.message().get("dropped_entries", [])] == \
            [{"stream": stream, "shard": "0", "offsets": f"{lost}-{lost}", "reason": "corrupt"}]
    # With a word, the nodes cannot count from their index.
    counts = f"/v1/streams/{stream}/counts?query=" + urllib.parse.quote('~"xx"')
    assert node.call(counts + "&step=1s").ok().json()["complete"] is False
    refused = node.call(counts)
    assert refused.status >= 400 and sentence in refused.text
    for words in (["read", "-r"], ["read", "-r", "-g", "nowhere"], ["tail", "-g", "nowhere"]):
        node.logctl_error(*words, stream, code=7)


def test_every_read_path_reports_corrupt_records(cluster):
    cluster.use_token = False
    # In a compressed segment hurt() would not find the records.
    node = cluster.start_node(env={"LOGD_COMPRESS_SEGMENTS": "false", "LOGD_SEARCH_INDEX": "false"})
    # Both shards are in one group. So the last record of the first one is not at the end of the
    # log, where corruption looks like a torn write.
    for number, stream in enumerate(("last", "middle")):
        node.logctl("streams", "create", stream, "--shards", "1")
        node.logctl("shards", "move", f"{stream}/0", "--to", "1")
        for offset in range(RECORDS):
            node.call(f"/v1/streams/{stream}/records", value_of(1000 * number + offset)).ok()
    node.stop()
    hurt(node.data, RECORDS - 1)
    hurt(node.data, 1040)
    node.start()
    check(node, "last", RECORDS - 1)
    check(node, "middle", 40)
    # A gap before the last records, or before the range, is not reported.
    node.logctl("tail", "middle", "-n", "259")
    path = "/v1/streams/middle/records?reverse=true&shard=0&from=41&query=~nowhere"
    assert node.call(path).ok().text == ""
