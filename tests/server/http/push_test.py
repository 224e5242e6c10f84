#!/usr/bin/env -S python3 -B
"""Writes over HTTP: content encodings, the details of Loki's push format, and write quotas.

    tests/server/http/push_test.py build/dev/bin
"""

import concurrent.futures
import gzip
import json
import subprocess
import time
import zlib

from http_case import (JSON, LOKI_PUSH, PROTOBUF, PUSH_FORMATS, HttpCase, field, key_in, loki_json,
                       loki_protobuf, main, programs, snappy)

NOW = time.time_ns() | 1


def zstd(data):
    """A frame with one uncompressed block (RFC 8878, section 3.1.1)."""
    return (b"\x28\xb5\x2f\xfd\xa0" + len(data).to_bytes(4, "little") +
            (len(data) << 3 | 1).to_bytes(3, "little") + data)


def lz4(data):
    """A frame with one uncompressed block."""
    return b"\x04\x22\x4d\x18\x60\x40\x82" + (len(data) | 1 << 31).to_bytes(4, "little") + data + bytes(4)


def in_two_parts(compress):
    return lambda data: compress(data[:len(data) // 2]) + compress(data[len(data) // 2:])


ENCODINGS = [("gzip", in_two_parts(gzip.compress)), ("GZip", gzip.compress), ("zstd", in_two_parts(zstd)),
             ("lz4", in_two_parts(lz4)), ("deflate", zlib.compress),
             ("deflate", lambda data: zlib.compress(data, wbits=-15)), ("identity, gzip", gzip.compress)]


def native_text(lines):
    return "".join(f"{line}\n" for _, _, line in lines).encode()


class Push(HttpCase):
    def formats(self, stream):
        """Every way to write, as in PUSH_FORMATS. The native ones write to `stream`."""
        producer = json.loads(self.call("/v1/producers", b"", key=self.admin).body)["producer"]
        native = f"/v1/streams/{stream}/records"
        return PUSH_FORMATS | {"native": (native, {}, native_text),
                               "producer": (f"{native}?producer={producer}&sequence=0", {}, native_text)}

    def append_as(self, login, stream, text, *flags):
        subprocess.run([programs() / "logctl", "append", stream, "--create", *flags],
                       env={"LOGCTL_LOGIN": login, "LOGCTL_CONFIG": str(self.directory / "none")},
                       input=text, text=True, capture_output=True, timeout=60, check=True)

    def test_every_endpoint_reads_every_encoding_to_its_end(self):
        expected = []
        for name, (path, headers, encode) in self.formats("compressed").items():
            for number, (encoding, compress) in enumerate(ENCODINGS[:1] if name == "producer" else ENCODINGS):
                lines = [("compressed", NOW, f"{name} {number} {part}") for part in ("first", "second")]
                reply = self.call(path, compress(encode(lines)), headers | {"Content-Encoding": encoding},
                                  self.admin)
                self.assertIn(reply.status, (200, 204), (name, encoding, reply.body))
                expected += [line for _, _, line in lines]
        self.assertCountEqual([record["msg"] for record in self.records("compressed")], expected)

    def test_corrupt_or_unknown_encoding_stores_nothing(self):
        path, text = "/v1/streams/damaged/records", b"yesterday\ntoday\n"
        for encoding, compress in ENCODINGS:
            for body in compress(text)[:-1], compress(text) + b"x", compress(text) + b"a line of text\n":
                reply = self.call(path, body, {"Content-Encoding": encoding}, self.admin)
                self.assertEqual(reply.status, 400, (encoding, body))
        compressed = gzip.compress(text)
        for body, message in (compressed[:-1], b"the end is missing"), (compressed + b"xyz", b"3 unexpected bytes"):
            self.assertIn(message, self.call(path, body, {"Content-Encoding": "gzip"}, self.admin).body)
        chunk = b"%x\r\n%b\r\n0\r\n\r\n" % (len(compressed), compressed)
        for body, headers in [(compressed, {"Content-Encoding": "br"}),
                              (gzip.compress(compressed), {"Content-Encoding": "gzip, gzip"}),
                              (gzip.compress(compressed), {"Content-Encoding": "gzip", "content-encoding": "gzip"}),
                              (chunk, {"Transfer-Encoding": "gzip, chunked"})]:
            self.assertEqual(self.call(path, body, headers, self.admin).status, 415, headers)
        self.assertEqual(self.records("damaged"), [])

    def test_level_scale_selects_the_meaning_of_a_numeric_level(self):
        for scale in "pino", "python":
            self.call(f"/v1/streams/scaled/records?level_scale={scale}", b'{"level":40,"msg":"m"}',
                      {"Content-Type": "application/json"}, self.admin)
        self.assertCountEqual([record["level"] for record in self.records("scaled")], ["warn", "error"])

    def test_size_limit_applies_to_the_sum_of_the_members(self):
        body = gzip.compress(bytes(1 << 20)) * 65
        reply = self.call("/v1/streams/bomb/records", body, {"Content-Encoding": "gzip"}, self.admin)
        self.assertEqual(reply.status, 413)

    def test_loki_accepts_the_headers_that_loki_accepts(self):
        cases = [(loki_protobuf, PROTOBUF | {"Content-Encoding": "snappy"}), (loki_protobuf, {}),
                 (loki_protobuf, {"Content-Type": "application/octet-stream"}),
                 (loki_json, {"Content-Type": "Application/JSON ; charset=utf-8"})]
        for encode, headers in cases:
            reply = self.call(LOKI_PUSH, encode([("headers", NOW, str(headers))]), headers, self.admin)
            self.assertEqual(reply.status, 204, (headers, reply.body))
        body = loki_json([("headers", NOW, "rejected")])
        self.assertIn(b"looks like JSON", self.call(LOKI_PUSH, body, {"Content-Type": "text/plain"}, self.admin).body)
        self.assertIn(b"'_msg_field'", self.call(LOKI_PUSH + "?_msg_field=x", body, JSON, self.admin).body)
        self.assertEqual(len(self.records("headers")), len(cases))

    def test_loki_metadata_does_not_hide_a_label(self):
        body = {"streams": [{"stream": {"app": "meta", "host": "label"},
                             "values": [[str(NOW), "line", {"host": "metadata", "trace_id": "7f"}]]}]}
        self.assertEqual(self.call(LOKI_PUSH, json.dumps(body), JSON, self.admin).status, 204)
        wanted = {"host": "label", "host_extracted": "metadata", "trace_id": "7f"}
        stored = self.records("meta")[0]["fields"]
        self.assertEqual({name: stored.get(name) for name in wanted}, wanted)

    def test_loki_timestamp_out_of_range_is_kept_as_a_field(self):
        # Milliseconds instead of seconds.
        entry = field(1, field(1, 1796119200000)) + field(2, "line")
        body = snappy(field(1, field(1, '{app="far"}') + field(2, entry)))
        self.assertEqual(self.call(LOKI_PUSH, body, PROTOBUF, self.admin).status, 204)
        self.assertEqual(self.records("far")[0]["fields"]["ts"], "1796119200000")

    def test_write_over_quota_is_stored_completely_and_the_next_stores_nothing(self):
        limited = self.metric("http_rate_limited_writes_total")
        # Records with and without a time take different paths in the node.
        cases = [(name, ns) for name in PUSH_FORMATS for ns in (NOW, 0)] + [("native", 0), ("producer", 0)]
        for number, (name, ns) in enumerate(cases):
            with self.subTest(name=name, ns=ns):
                prefix = f"rate{number}-"
                key = self.add_user(f"{prefix}user", "--write", prefix + "*", "--write-rate", "1KiB/s")
                path, headers, encode = self.formats(prefix + "0")[name]
                first, second = ([(f"{prefix}{i % 3}", ns, f"{text} {i} " + "x" * 4000) for i in range(60)]
                                 for text in ("first", "second"))
                reply = self.call(path, encode(first), headers, key)
                self.assertIn(reply.status, (200, 204), reply.body)
                reply = self.call(path, encode(second), headers, key)
                self.assertEqual(reply.status, 429)
                # 240 KB at 1 KiB/s, counted once.
                self.assertIn(int(reply.headers["Retry-After"]), range(150, 260))
                self.assertCountEqual([record["msg"] for record in self.records(prefix + "*")],
                                      [line for _, _, line in first])
        self.assertEqual(self.metric("http_rate_limited_writes_total") - limited, len(cases))

    def test_write_slightly_over_quota_is_delayed_and_not_refused(self):
        key = self.add_user("steady", "--write", "steady", "--write-rate", "100KiB/s")
        body = gzip.compress((b"x" * 1023 + b"\n") * 50)
        begun = time.monotonic()
        for _ in range(5):
            reply = self.call("/v1/streams/steady/records", body, {"Content-Encoding": "gzip"}, key)
            self.assertEqual(reply.status, 200, reply.body)
        # The bucket holds 100 KiB, and the fifth request waits until 200 KiB are paid for.
        self.assertGreaterEqual(time.monotonic() - begun, 1)
        self.assertEqual(len(self.records("steady")), 250)

    def test_concurrent_compressed_writes_do_not_evade_the_quota(self):
        key = self.add_user("hasty", "--write", "hasty", "--write-rate", "1KiB/s")
        body = gzip.compress(b"abc\n" * 50_000)
        with concurrent.futures.ThreadPoolExecutor(4) as pool:
            replies = pool.map(lambda _: self.call("/v1/streams/hasty/records", body,
                                                   {"Content-Encoding": "gzip"}, key), range(4))
            self.assertCountEqual([reply.status for reply in replies], [200, 429, 429, 429])

    def test_native_appends_over_quota_are_delayed_in_order(self):
        login = self.logctl("users", "add", "ordered", "--write", "ordered", "--write-rate", "400KiB/s").stdout.strip()
        lines = [f"{i} " + "x" * 1000 for i in range(1200)]
        begun = time.monotonic()
        self.append_as(login, "ordered", "\n".join(lines), "--key", "one")
        self.assertGreaterEqual(time.monotonic() - begun, 1)
        self.assertEqual([record["msg"] for record in self.records("ordered")], lines)

    def test_native_batch_counts_with_its_uncompressed_size(self):
        login = self.logctl("users", "add", "packer", "--write", "packer", "--write-rate", "2KiB/s").stdout.strip()
        self.append_as(login, "packer", "x" * 400_000, "--compress", "zstd")
        self.assertEqual(self.call("/v1/streams/packer/records", b"more", key=key_in(login)).status, 429)

    def test_compression_does_not_evade_the_quota(self):
        for name in "native", "loki-json":
            key = self.add_user(name, "--write", "evade", "--read", "evade", "--write-rate", "2KiB/s")
            path, headers, encode = self.formats("evade")[name]
            body = gzip.compress(encode([("evade", NOW, "x" * 400_000)]))
            statuses = [self.call(path, body, headers | {"Content-Encoding": "gzip"}, key).status for _ in range(2)]
            self.assertEqual([statuses[0] // 100, statuses[1]], [2, 429], name)
        # A query in the body of a POST is not a write.
        form = {"Content-Type": "application/x-www-form-urlencoded"}
        self.assertEqual(self.call("/loki/api/v1/labels", b"since=1h", form, key).status, 200)


if __name__ == "__main__":
    main()
