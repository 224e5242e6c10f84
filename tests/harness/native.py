"""Sends native requests (docs/internals/wire_protocol.md) that logctl cannot send."""

import contextlib
import socket
import struct

from tests.harness.certificates import unverified_tls
from tests.harness.kafka_wire import crc32c
from tests.harness.protobuf import decode, encode

# Field numbers in client.proto.
HELLO, RESOLVE, READ, TRIM, LOG_LEVEL, JOIN, USERS, CONSUMERS = 10, 12, 15, 20, 23, 26, 31, 33


class Native:
    """A TLS connection that is closed with the cluster. Requests are dicts for encode()."""

    def __init__(self, node, user=None, hello=None, context=None):
        """Logs in as a User, or sends the further fields `hello`, with the SSLContext `context`."""
        opened = socket.create_connection((node.host, node.port), 60)
        with (context or unverified_tls()).wrap_socket(opened, server_hostname="lignum") as tls:
            self.file = tls.makefile("rwb")
        node.cluster.callback(self.close)
        login = {4: {1: user.name, 2: user.key}} if user else {}
        self.ask({HELLO: {1: 1, 2: "test", **login, **(hello or {})}})

    def close(self):
        # Closing sends what is still buffered, and the node may be gone.
        with contextlib.suppress(OSError):
            self.file.close()

    def send(self, request, payload=b""):
        header = encode({1: 1, **request})
        prefix = b"LGNM\1\0\0\0" + struct.pack("<II", len(header), len(payload))
        self.file.write(prefix + struct.pack("<I", crc32c(prefix + header + payload)) + header
                        + payload)

    def receive(self):
        """Returns the next response and its payload."""
        self.file.flush()
        return tuple(map(self.file.read, struct.unpack("<II", self.file.read(20)[8:16])))

    def ask(self, request, payload=b""):
        self.send(request, payload)
        return self.receive()

    def stream(self, name):
        """Returns the id of a stream, and the group of its first shard."""
        stream = decode(decode(decode(self.ask({RESOLVE: {1: name}})[0])[RESOLVE])[2])
        return stream[1], decode(stream[3])[2]
