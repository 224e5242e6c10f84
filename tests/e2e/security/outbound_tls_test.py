"""Receivers and identity providers at https:// URLs: the node verifies their certificates.

TestProviders needs npm's oidc-provider; tests/harness/sso.py says how to install it.
"""

import ssl
import types
import urllib.request

import pytest

from tests.e2e.security.single_sign_on import expect, start_with_streams, visible
from tests.harness import wait_until
from tests.harness.certificates import make_certificate, server_tls
from tests.harness.receiver import LOCAL, Receiver
from tests.harness.sso import PROVIDER, REDIRECT_URI, SAME_ORIGIN, Person, start_provider

pytestmark = pytest.mark.needs("openssl")
UNVERIFIED = "certificate cannot be verified"


@pytest.fixture(scope="module")
def certificates(module_cluster):
    """Each file contains a certificate and its key. The node trusts `ca`."""
    def make(name, names=None, issuer=None):
        return make_certificate(module_cluster.directory / f"{name}.pem", names, issuer=issuer)

    ca, other_ca = make("ca"), make("other-ca")
    bad = {"other-name": make("other-name", "DNS:example.com", ca),
           "other-issuer": make("other-issuer", "IP:127.0.0.1", other_ca)}
    return types.SimpleNamespace(ca=ca, good=make("good", "IP:127.0.0.1", ca), bad=bad)


@pytest.fixture(scope="class")
def node(class_cluster, certificates):
    return start_with_streams(class_cluster, *LOCAL, "--outbound-ca-file", certificates.ca)


def add_receiver(node, name, certificate):
    receiver = Receiver(node.cluster, server_tls(certificate))
    assert "warning" not in node.run_logctl("receivers", "add", name,
                                            "--webhook", receiver.url + "/").stderr
    return receiver


class TestReceivers:
    def test_alert_reaches_a_trusted_receiver(self, node, certificates):
        receiver = add_receiver(node, "good", certificates.good)
        node.logctl("alerts", "add", "lines", "shop-web", "--every", "1s", "--notify", "good")
        wait_until(lambda: receiver.alerts("/", "lines"), "the alert arrives")

    def test_wrong_certificate_gets_no_request(self, node, certificates):
        for name, certificate in certificates.bad.items():
            receiver = add_receiver(node, name, certificate)
            assert UNVERIFIED in node.run_logctl("receivers", "test", name).stderr
            assert receiver.requests == []


def add_provider(node, name, certificate):
    issuer = start_provider(node.cluster, certificate=certificate)
    node.logctl("sso", "add", name, "--issuer", issuer, "--client-id", "lignum")
    return node.call(f"/v1/sso/{name}/start", {"redirect_uri": REDIRECT_URI})


@pytest.mark.needs(*PROVIDER)
class TestProviders:
    def test_person_logs_in_through_a_trusted_provider(self, node, certificates):
        started = add_provider(node, "corp", certificates.good).json()
        node.logctl("roles", "add", "shop", "--read", "shop-*", "--match", "corp:groups=shop-devs")
        trust = urllib.request.HTTPSHandler(
            context=ssl.create_default_context(cafile=certificates.ca))
        returned = Person("ada", trust).visit(started["url"])
        reply = node.call("/v1/sso/corp/code", started | returned | {"redirect_uri": REDIRECT_URI},
                          SAME_ORIGIN)
        assert reply.status == 200, reply.text
        assert visible(node, {"Cookie": reply.headers["Set-Cookie"].split(";")[0]}) == ["shop-web"]

    def test_wrong_certificate_is_refused(self, node, certificates):
        for name, certificate in certificates.bad.items():
            expect(503, UNVERIFIED, add_provider(node, name, certificate))
