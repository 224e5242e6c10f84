"""Sends requests as users and as nodes, and lists all the requests that a node serves."""

import base64
import hmac
import re

from tests.harness import ROOT
from tests.harness.certificates import openssl, unverified_tls
from tests.harness.kafka import each
from tests.harness.native import Native
from tests.harness.network import basic

# Field numbers in client.proto and access.proto.
FAILURE, ACTS_FOR, LOG_IN = 2, 3, 81
# An identity provider that is never contacted.
ISSUER = "https://127.0.0.1:1"


def call_as(node, user, path):
    """Sends a GET request with basic authentication. `user` begins with a name and a key."""
    return node.call(path, headers=user and basic(*user[:2]))


def token_context(node):
    """Proves the token as docs/internals/wire_protocol.md describes."""
    seed = hmac.digest(node.token.read_bytes(), b"lignum node key 1", "sha512")[:32]
    key, certificate = node.directory / "key.pem", node.directory / "certificate.pem"
    der = base64.b64encode(bytes.fromhex("302e020100300506032b657004220420") + seed).decode()
    label = "PRIVATE KEY"
    key.write_text(f"-----BEGIN {label}-----\n{der}\n-----END {label}-----\n")
    openssl("req", "-x509", "-key", key, "-subj", "/CN=test", "-out", certificate)
    context = unverified_tls()
    context.load_cert_chain(certificate, key)
    return context


def as_node(node):
    """Returns a connection on which a holder of the token acts for others, as nodes do."""
    return Native(node, hello={5: 1}, context=token_context(node))


def native_requests():
    """Names the variants of a request, such as users.add, if it has a oneof or an enum Action."""
    files = (ROOT / "net/proto").glob("*.proto")
    source = re.sub(r"//.*", "", "".join(path.read_text() for path in files))
    messages = dict(re.findall(r"^message (\w+) \{\n(.*?)^\}", source, flags=re.M | re.S))

    def variants(message):
        blocks = re.findall(r"^  (?:oneof \w+|enum Action) \{(.*?)\}", messages.get(message, ""),
                            flags=re.M | re.S)
        return re.findall(r"(\w*) (\w+) = \d+;", "".join(blocks))

    # The variants of these only select what is read.
    whole = {"read", "read_group", "bulk"}
    return {name if name in whole or not variant else f"{name}.{variant}"
            for message, name in variants("Request") for _, variant in variants(message)
            or [("", "")]}


def kafka_apis(connection):
    reply = connection.ask(18, 0, b"")
    reply.take("h")
    return {reply.take("hhh")[0] for _ in each(reply)}
