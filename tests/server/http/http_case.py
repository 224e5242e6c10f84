"""A unittest base class with a node that has users, and encoders for what clients push to it."""

import http.client
import json
import os
import pathlib
import re
import subprocess
import sys
import tempfile
import time
import types
import unittest

from node import Node

DOCS = pathlib.Path(__file__).parents[3] / "docs"
JSON = {"Content-Type": "application/json"}
PROTOBUF = {"Content-Type": "application/x-protobuf"}
LOKI_PUSH = "/loki/api/v1/push"


def programs():
    return pathlib.Path(sys.argv[1]).resolve()


def main():
    """The first argument is the directory of the programs; the others are those of unittest."""
    unittest.main(argv=[sys.argv[0], "-v", *sys.argv[2:]])


def code_blocks(page, language):
    return re.findall(rf"^```{language}\n(.*?)^```$", (DOCS / page).read_text(), flags=re.M | re.S)


def key_in(login_line):
    return re.search(r":(lgn_[^@]+)@", login_line)[1]


def wait_until(condition, what):
    """Returns the first true result of `condition`."""
    deadline = time.monotonic() + 60
    while not (result := condition()):
        if time.monotonic() > deadline:
            raise AssertionError(f"timed out waiting for {what}")
        time.sleep(0.05)
    return result


def varint(number):
    number &= (1 << 64) - 1
    out = b""
    while number > 127:
        number, out = number >> 7, out + bytes([number & 127 | 128])
    return out + bytes([number])


def field(number, value):
    """One protobuf field: an integer, a string or a message."""
    if isinstance(value, int):
        return varint(number << 3) + varint(value)
    value = value.encode() if isinstance(value, str) else value
    return varint(number << 3 | 2) + varint(len(value)) + value


def fields_of(message):
    """The last value of each field of a protobuf message that has only varints and strings."""
    rest = iter(message)

    def number(first):
        return first if first < 128 else first & 127 | number(next(rest)) << 7
    found = {}
    for first in rest:
        tag, value = number(first), number(next(rest))
        found[tag >> 3] = bytes(next(rest) for _ in range(value)) if tag & 7 else value
    return found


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


class HttpCase(unittest.TestCase):
    """The tests of a class share one node. `admin` is the key of its administrator."""

    has_users = True

    @classmethod
    def flags(cls):
        return []

    @classmethod
    def setUpClass(cls):
        cls.directory = pathlib.Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        cls.node = Node(programs(), cls.directory, cls.flags())
        cls.addClassCleanup(cls.node.stop)
        cls.admin = cls.add_user("ada", "--admin") if cls.has_users else None

    @classmethod
    def logctl(cls, *words, check=True, **more):
        done = subprocess.run(
            [programs() / "logctl", "--token-file", cls.directory / "data/token", "--endpoints",
             cls.node.endpoint, *words], env=os.environ | {"LOGCTL_CONFIG": str(cls.directory / "none")},
            capture_output=True, text=True, timeout=60, check=False, **more)
        assert done.returncode == 0 or not check, f"logctl {words}: {done.stderr}"
        return done

    @classmethod
    def add_user(cls, name, *rights):
        """Returns the key."""
        return key_in(cls.logctl("users", "add", name, *rights).stdout)

    def call(self, path, body=None, headers=None, key=None, port=None, method=None):
        """Returns status, headers and body of the reply."""
        connection = http.client.HTTPConnection("127.0.0.1", port or self.node.port(), timeout=60)
        login = {"Authorization": f"Bearer {key}"} if key else {}
        connection.request(method or ("GET" if body is None else "POST"), path, body, login | (headers or {}))
        reply = connection.getresponse()
        whole = types.SimpleNamespace(status=reply.status, headers=reply.headers, body=reply.read())
        connection.close()
        return whole

    def records(self, streams):
        """What is stored in the streams that match a pattern."""
        reply = self.call(f"/v1/streams/{streams}/records", key=self.admin)
        self.assertIn(reply.status, (200, 404), reply.body)
        return [json.loads(line) for line in reply.body.splitlines()] if reply.status == 200 else []

    def metric(self, name):
        text = self.call("/metrics", key=self.admin).body.decode()
        return float(re.search(rf"^lignum_{re.escape(name)} (\S+)$", text, flags=re.M)[1])
