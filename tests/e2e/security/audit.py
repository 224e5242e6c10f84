"""Reads the audit log of a node."""

import http.client

from tests.harness import JSON
from tests.harness.network import basic


def records_of(node, *filters):
    return node.logctl_json("audit", *filters)


def events_of(node, *filters):
    return [record["fields"] for record in records_of(node, *filters)]


def changes_of(node):
    return [tuple(map(event.get, ("user", "protocol", "action", "name", "outcome")))
            for event in events_of(node, "kind=change", "outcome!=failed")]


def verified_head(node, *flags):
    return node.logctl("audit", "verify", *flags).rpartition("head: ")[2].strip()


def send_http(node, user, method, path, body=None):
    """Claims to be logd. Returns the status, and the client's address as an event has it."""
    connection = http.client.HTTPConnection(node.host, node.http_port, timeout=60)
    node.cluster.callback(connection.close)
    login = basic(*user[:2]) if user else {}
    connection.request(method, path, body, {"User-Agent": "logd"} | JSON | login)
    address = "%s:%d" % connection.sock.getsockname()
    return connection.getresponse().status, address
