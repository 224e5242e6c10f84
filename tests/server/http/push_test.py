"""Writes over HTTP: content encodings, the details of Loki's push format, and write quotas."""

import concurrent.futures
import gzip
import json
import time
import zlib

import pytest

from tests.harness import JSON
from tests.harness.protobuf import field
from tests.harness.push import LOKI_PUSH, PROTOBUF, PUSH_FORMATS, loki_json, loki_protobuf, snappy
from tests.server.http.nodes import start_with_admin

NOW = time.time_ns() | 1
GZIP = {"Content-Encoding": "gzip"}


def zstd(data):
    """A frame with one uncompressed block (RFC 8878, section 3.1.1)."""
    return (b"\x28\xb5\x2f\xfd\xa0" + len(data).to_bytes(4, "little") +
            (len(data) << 3 | 1).to_bytes(3, "little") + data)


def lz4(data):
    """A frame with one uncompressed block."""
    return b"\x04\x22\x4d\x18\x60\x40\x82" + (len(data)
                                              | 1 << 31).to_bytes(4, "little") + data + bytes(4)


def in_two_parts(compress):
    return lambda data: compress(data[:len(data) // 2]) + compress(data[len(data) // 2:])


ENCODINGS = [
    ("gzip", in_two_parts(gzip.compress)), ("GZip", gzip.compress), ("zstd", in_two_parts(zstd)),
    ("lz4", in_two_parts(lz4)), ("deflate", zlib.compress),
    ("deflate", lambda data: zlib.compress(data, wbits=-15)), ("identity, gzip", gzip.compress)]


def native_text(lines):
    return "".join(f"{line}\n" for _, _, line in lines).encode()


@pytest.fixture(scope="module")
def node(module_cluster):
    return start_with_admin(module_cluster)


def formats(node, stream):
    """Every way to write, as in PUSH_FORMATS. The native ones write to `stream`."""
    producer = node.call("/v1/producers", b"", key=node.cluster.admin.key).json()["producer"]
    native = f"/v1/streams/{stream}/records"
    return PUSH_FORMATS | {"native": (native, {}, native_text),
                           "producer": (f"{native}?producer={producer}&sequence=0", {},
                                        native_text)}


def append_as(node, user, stream, text, *flags):
    node.logctl("append", stream, "--create", *flags, stdin=text, login=user)


def test_every_endpoint_reads_every_encoding_to_its_end(node, admin):
    expected = []
    for name, (path, headers, encode) in formats(node, "compressed").items():
        encodings = ENCODINGS[:1] if name == "producer" else ENCODINGS
        for number, (encoding, compress) in enumerate(encodings):
            lines = [("compressed", NOW, f"{name} {number} {part}") for part in ("first", "second")]
            reply = node.call(path, compress(encode(lines)),
                              headers | {"Content-Encoding": encoding}, key=admin)
            assert reply.status in (200, 204), (name, encoding, reply.body)
            expected += [line for _, _, line in lines]
    assert sorted(record["msg"] for record in node.records("compressed")) == sorted(expected)


def test_corrupt_or_unknown_encoding_stores_nothing(node, admin):
    path, text = "/v1/streams/damaged/records", b"yesterday\ntoday\n"
    for encoding, compress in ENCODINGS:
        for body in [compress(text)[:-1], compress(text) + b"x",
                     compress(text) + b"a line of text\n"]:
            reply = node.call(path, body, {"Content-Encoding": encoding}, key=admin)
            assert reply.status == 400, (encoding, body)
    compressed = gzip.compress(text)
    for body, message in [(compressed[:-1], b"the end is missing"),
                          (compressed + b"xyz", b"3 unexpected bytes")]:
        assert message in node.call(path, body, GZIP, key=admin).body
    chunk = b"%x\r\n%b\r\n0\r\n\r\n" % (len(compressed), compressed)
    for body, headers in [(compressed, {"Content-Encoding": "br"}),
                          (gzip.compress(compressed), {"Content-Encoding": "gzip, gzip"}),
                          (gzip.compress(compressed),
                           {"Content-Encoding": "gzip", "content-encoding": "gzip"}),
                          (chunk, {"Transfer-Encoding": "gzip, chunked"})]:
        assert node.call(path, body, headers, key=admin).status == 415, headers
    assert node.records("damaged") == []


def test_level_scale_selects_the_meaning_of_a_numeric_level(node, admin):
    for scale in "pino", "python":
        node.call(f"/v1/streams/scaled/records?level_scale={scale}", b'{"level":40,"msg":"m"}',
                  JSON, key=admin)
    assert sorted(record["level"] for record in node.records("scaled")) == ["error", "warn"]


def test_size_limit_applies_to_the_sum_of_the_members(node, admin):
    body = gzip.compress(bytes(1 << 20)) * 65
    reply = node.call("/v1/streams/bomb/records", body, GZIP, key=admin)
    assert reply.status == 413


def test_loki_accepts_the_headers_that_loki_accepts(node, admin):
    cases = [(loki_protobuf, PROTOBUF | {"Content-Encoding": "snappy"}), (loki_protobuf, {}),
             (loki_protobuf, {"Content-Type": "application/octet-stream"}),
             (loki_json, {"Content-Type": "Application/JSON ; charset=utf-8"})]
    for encode, headers in cases:
        reply = node.call(LOKI_PUSH, encode([("headers", NOW, str(headers))]), headers, key=admin)
        assert reply.status == 204, (headers, reply.body)
    body = loki_json([("headers", NOW, "rejected")])
    assert b"looks like JSON" in node.call(LOKI_PUSH, body, {"Content-Type": "text/plain"},
                                           key=admin).body
    assert b"'_msg_field'" in node.call(LOKI_PUSH + "?_msg_field=x", body, JSON, key=admin).body
    assert len(node.records("headers")) == len(cases)


def test_loki_metadata_does_not_hide_a_label(node, admin):
    body = {"streams": [{"stream": {"app": "meta", "host": "label"},
                         "values": [[str(NOW), "line", {"host": "metadata", "trace_id": "7f"}]]}]}
    assert node.call(LOKI_PUSH, json.dumps(body), JSON, key=admin).status == 204
    wanted = {"host": "label", "host_extracted": "metadata", "trace_id": "7f"}
    stored = node.records("meta")[0]["fields"]
    assert {name: stored.get(name) for name in wanted} == wanted


def test_loki_timestamp_out_of_range_is_kept_as_a_field(node, admin):
    # Milliseconds instead of seconds.
    entry = field(1, field(1, 1796119200000)) + field(2, "line")
    body = snappy(field(1, field(1, '{app="far"}') + field(2, entry)))
    assert node.call(LOKI_PUSH, body, PROTOBUF, key=admin).status == 204
    assert node.records("far")[0]["fields"]["ts"] == "1796119200000"


def test_write_over_quota_is_stored_completely_and_the_next_stores_nothing(node):
    limited = node.metric("http_rate_limited_writes_total")
    # Records with and without a time take different paths in the node.
    cases = [(name, ns) for name in PUSH_FORMATS
             for ns in (NOW, 0)] + [("native", 0), ("producer", 0)]
    for number, (name, ns) in enumerate(cases):
        print(name, ns)
        prefix = f"rate{number}-"
        key = node.add_user(f"{prefix}user", "--write", prefix + "*", "--write-rate", "1KiB/s").key
        path, headers, encode = formats(node, prefix + "0")[name]
        first, second = ([(f"{prefix}{i % 3}", ns, f"{text} {i} " + "x" * 4000) for i in range(60)]
                         for text in ("first", "second"))
        reply = node.call(path, encode(first), headers, key=key)
        assert reply.status in (200, 204), reply.body
        reply = node.call(path, encode(second), headers, key=key)
        assert reply.status == 429
        # 240 KB at 1 KiB/s, counted once.
        assert int(reply.headers["Retry-After"]) in range(150, 260)
        assert sorted(record["msg"] for record in node.records(prefix + "*")) == \
            sorted(line for _, _, line in first)
    assert node.metric("http_rate_limited_writes_total") - limited == len(cases)


def test_write_slightly_over_quota_is_delayed_and_not_refused(node):
    key = node.add_user("steady", "--write", "steady", "--write-rate", "100KiB/s").key
    body = gzip.compress((b"x" * 1023 + b"\n") * 50)
    begun = time.monotonic()
    for _ in range(5):
        reply = node.call("/v1/streams/steady/records", body, GZIP, key=key)
        assert reply.status == 200, reply.body
    # The bucket holds 100 KiB, and the fifth request waits until 200 KiB are paid for.
    assert time.monotonic() - begun >= 1
    assert len(node.records("steady")) == 250


def test_concurrent_compressed_writes_do_not_evade_the_quota(node):
    key = node.add_user("hasty", "--write", "hasty", "--write-rate", "1KiB/s").key
    body = gzip.compress(b"abc\n" * 50_000)
    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        replies = pool.map(lambda _: node.call("/v1/streams/hasty/records", body,
                                               GZIP, key=key), range(4))
        assert sorted(reply.status for reply in replies) == [200, 429, 429, 429]


def test_native_appends_over_quota_are_delayed_in_order(node):
    user = node.add_user("ordered", "--write", "ordered", "--write-rate", "400KiB/s")
    lines = [f"{i} " + "x" * 1000 for i in range(1200)]
    begun = time.monotonic()
    append_as(node, user, "ordered", "\n".join(lines), "--key", "one")
    assert time.monotonic() - begun >= 1
    assert [record["msg"] for record in node.records("ordered")] == lines


def test_native_batch_counts_with_its_uncompressed_size(node):
    user = node.add_user("packer", "--write", "packer", "--write-rate", "2KiB/s")
    append_as(node, user, "packer", "x" * 400_000, "--compress", "zstd")
    assert node.call("/v1/streams/packer/records", b"more", key=user.key).status == 429


def test_compression_does_not_evade_the_quota(node):
    for name in "native", "loki-json":
        key = node.add_user(name, "--write", "evade", "--read", "evade", "--write-rate",
                            "2KiB/s").key
        path, headers, encode = formats(node, "evade")[name]
        body = gzip.compress(encode([("evade", NOW, "x" * 400_000)]))
        statuses = [node.call(path, body, headers | GZIP, key=key).status for _ in range(2)]
        assert [statuses[0] // 100, statuses[1]] == [2, 429], name
    # A query in the body of a POST is not a write.
    form = {"Content-Type": "application/x-www-form-urlencoded"}
    assert node.call("/loki/api/v1/labels", b"since=1h", form, key=key).status == 200
