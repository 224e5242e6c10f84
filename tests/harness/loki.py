"""A client of Loki's HTTP API."""

import json
import socket
import urllib.parse

from tests.harness.network import HttpError

API = "/loki/api/v1/"
FORM = {"Content-Type": "application/x-www-form-urlencoded"}


def lines_of(streams):
    """The (timestamp, line) of all streams of a reply, the oldest first."""
    return sorted((int(value[0]), value[1]) for stream in streams for value in stream["values"])


class Loki:
    """Sends the same headers with each request. A list as a parameter repeats it."""

    def __init__(self, node, headers=None):
        self.node = node
        self.headers = headers or {}

    def push(self, labels, lines):
        body = {"streams":
                [{"stream": labels, "values": [[str(at), *rest] for at, *rest in lines]}]}
        self.node.call(API + "push", body, self.headers).ok()

    def get(self, path, **parameters):
        return self.node.call(API + path, None, self.headers, query=parameters).ok().json()

    def post(self, path, **parameters):
        form = urllib.parse.urlencode(parameters, True)
        return self.node.call(API + path, form, FORM | self.headers).ok().json()

    def lines(self, query, **parameters):
        return lines_of(self.get("query_range", query=query, **parameters)["data"]["result"])

    @staticmethod
    def refusal(request, text):
        """Returns the status of a request that fails with this text, or else what happened."""
        try:
            return request()
        except HttpError as error:
            return error.reply.status if text in error.reply.text else error.reply.text


class LiveTail:
    """The WebSocket of /tail (RFC 6455)."""

    def __init__(self, node, headers=None, **parameters):
        headers = {"Host": "localhost", "Upgrade": "websocket", "Connection": "Upgrade",
                   "Sec-WebSocket-Version": "13",
                   "Sec-WebSocket-Key": "A" * 22 + "==", **(headers or {})}
        self.socket = socket.create_connection((node.host, node.http_port), timeout=20)
        self.socket.sendall((f"GET {API}tail?{urllib.parse.urlencode(parameters)} HTTP/1.1\r\n" +
                             "".join(f"{name}: {value}\r\n" for name, value in headers.items())
                             + "\r\n").encode())
        self.input = self.socket.makefile("rb")
        status = self.input.readline()
        assert status.split()[1] == b"101", status
        while self.input.readline().strip():
            pass

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.input.close()
        self.socket.close()

    def message(self):
        text = b""
        while True:
            flags, size = self.input.read(2)
            if size > 125:
                size = int.from_bytes(self.input.read(2 if size == 126 else 8), "big")
            text += self.input.read(size)
            if flags & 0x80:
                return json.loads(text)

    def lines(self, count):
        """Returns at least `count` (timestamp, line) pairs, in the order in which they are sent."""
        lines = []
        while len(lines) < count:
            lines += [(int(value[0]), value[1]) for stream in self.message()["streams"]
                      for value in stream["values"]]
        return lines
