"""Starts and inspects the nodes of the tests in this directory."""

import pathlib
import re
import struct

from tests.harness.kafka_wire import crc32c
from tests.harness.protobuf import field


def start_with_admin(cluster, *flags):
    """Returns a new node that requires a login. Its administrator is `cluster.admin`."""
    node = cluster.start_node(*flags)
    node.add_admin()
    return node


def resource_pool(node, name):
    """Returns the entry of a pool in `logctl stat`."""
    return next(pool for pool in node.logctl_json("stat")[0]["pools"] if pool["name"] == name)


def assert_peak_memory_below(node, mib):
    # A sanitizer has shadow memory, and keeps freed blocks.
    if not re.search(rb"__[at]san_init", node.program.read_bytes()):
        status = pathlib.Path(f"/proc/{node.process.pid}/status").read_text()
        assert int(re.search(r"VmHWM:\s*(\d+)", status)[1]) >> 10 < mib


def native_frame(number, body, payload=b""):
    """Encodes a request of the native protocol, for tests that pipeline them or do not use TLS."""
    header = field(1, number) + body
    prefix = b"LGNM\1\0\0\0" + struct.pack("<II", len(header), len(payload))
    return prefix + struct.pack("<I", crc32c(prefix + header + payload)) + header + payload
