"""The bodies that clients of Loki and OpenTelemetry push to a node."""

import json

from tests.harness.network import JSON
from tests.harness.protobuf import field, varint

PROTOBUF = {"Content-Type": "application/x-protobuf"}
LOKI_PUSH = "/loki/api/v1/push"


def snappy(data):
    """A snappy block with a single literal."""
    return varint(len(data)) + b"\xfc" + (len(data) - 1).to_bytes(4, "little") + data


# These take a list of (stream, time in ns or 0, line).

def loki_json(lines):
    return json.dumps({"streams": [{"stream": {"app": stream}, "values": [[str(ns), line]]}
                                   for stream, ns, line in lines]}).encode()


def loki_protobuf(lines):
    return snappy(b"".join(
        field(1, field(1, f'{{app="{stream}"}}') +
              field(2, field(1, field(1, ns // 10**9) + field(2, ns % 10**9)) + field(2, line)))
        for stream, ns, line in lines))


def otlp_json(lines):
    return json.dumps({"resourceLogs": [
        {"resource": {"attributes": [{"key": "service.name", "value": {"stringValue": stream}}]},
         "scopeLogs": [{"logRecords": [{"timeUnixNano": str(ns), "body": {"stringValue": line}}]}]}
        for stream, ns, line in lines]}).encode()


def otlp_protobuf(lines):
    return b"".join(
        field(1, field(1, field(1, field(1, "service.name") + field(2, field(1, stream)))) +
              field(2, field(2, b"\x09" + ns.to_bytes(8, "little") + field(5, field(1, line)))))
        for stream, ns, line in lines)


# By name: path, headers and encoder.
PUSH_FORMATS = {
    "loki-json": (LOKI_PUSH, JSON, loki_json),
    "loki-protobuf": (LOKI_PUSH, PROTOBUF, loki_protobuf),
    "otlp-json": ("/v1/logs", JSON, otlp_json),
    "otlp-protobuf": ("/v1/logs", PROTOBUF, otlp_protobuf),
    "otlp-at-loki": ("/otlp/v1/logs", PROTOBUF, otlp_protobuf),
}
