"""Receivers and identity providers at https:// URLs: the node verifies their certificates.

The class Providers needs npm's oidc-provider; sso_test.py says how to install it.
"""

import re
import shutil
import ssl
import subprocess
import sys
import tempfile
import unittest
import urllib.request

import node_case
from alerts_test import Receiver
from node_case import TESTS
from sso_test import OIDC_DIRECTORY, REDIRECT_URI, SAME_ORIGIN, Browser, SsoCase, openssl

UNVERIFIED = "certificate cannot be verified"


class TlsCase(SsoCase):
    @classmethod
    def setUpClass(cls):
        cls.certificates = cls.enterClassContext(tempfile.TemporaryDirectory())
        cls.ca, other_ca = cls.certificate("ca"), cls.certificate("other-ca")
        cls.good = cls.certificate("good", "IP:127.0.0.1", cls.ca)
        cls.bad = {"other-name": cls.certificate("other-name", "DNS:example.com", cls.ca),
                   "other-issuer": cls.certificate("other-issuer", "IP:127.0.0.1", other_ca)}
        cls.flags = ("--outbound-allow", "127.0.0.1", "--outbound-ca-file", cls.ca)
        super().setUpClass()

    @classmethod
    def certificate(cls, name, subject=None, issuer=None):
        """Returns the path of a file with the certificate and its key."""
        path = f"{cls.certificates}/{name}.pem"
        leaf = ("-addext", f"subjectAltName={subject}", "-addext", "basicConstraints=CA:FALSE",
                "-CA", issuer) if issuer else ("-addext", "keyUsage=keyCertSign")
        openssl("req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
                "-subj", f"/CN={name}", "-keyout", path, "-out", path, *leaf)
        return path


class Receivers(TlsCase):
    def add_receiver(self, name, certificate):
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(certificate)
        receiver = Receiver(self, context)
        self.assertNotIn("warning", self.run_logctl("receivers", "add", name, "--webhook", receiver.url + "/").stderr)
        return receiver

    def test_alert_reaches_a_trusted_receiver(self):
        receiver = self.add_receiver("good", self.good)
        self.logctl("alerts", "add", "lines", "shop-web", "--every", "1s", "--notify", "good")
        self.wait_until(lambda: receiver.alerts("/", "lines"), "the alert arrives")

    def test_wrong_certificate_gets_no_request(self):
        for name, certificate in self.bad.items():
            receiver = self.add_receiver(name, certificate)
            self.assertIn(UNVERIFIED, self.run_logctl("receivers", "test", name).stderr)
            self.assertEqual(receiver.requests, [])


@unittest.skipUnless(shutil.which("node") and (OIDC_DIRECTORY / "node_modules/oidc-provider").exists(),
                     "oidc-provider is not installed")
class Providers(TlsCase):
    def add_provider(self, name, certificate):
        provider = self.enterContext(subprocess.Popen(
            ["node", TESTS / "harness/oidc_provider.mjs", OIDC_DIRECTORY, REDIRECT_URI, certificate],
            stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True))
        self.addCleanup(provider.kill)
        issuer = next(line for line in provider.stdout if re.match("issuer https:", line)).split()[1]
        self.logctl("sso", "add", name, "--issuer", issuer, "--client-id", "lignum")
        return self.call(f"/v1/sso/{name}/start", body={"redirect_uri": REDIRECT_URI})

    def test_person_logs_in_through_a_trusted_provider(self):
        started = self.add_provider("corp", self.good).json()
        self.logctl("roles", "add", "shop", "--read", "shop-*", "--match", "corp:groups=shop-devs")
        trust = urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=self.ca))
        returned = Browser("ada", trust).visit(started["url"])
        reply = self.call("/v1/sso/corp/code", SAME_ORIGIN, started | returned | {"redirect_uri": REDIRECT_URI})
        self.assertEqual(reply.status, 200, reply.text)
        self.assertEqual(self.visible({"Cookie": reply.headers["Set-Cookie"].split(";")[0]}), ["shop-web"])

    def test_wrong_certificate_is_refused(self):
        for name, certificate in self.bad.items():
            self.expect(503, UNVERIFIED, self.add_provider(name, certificate))


if __name__ == "__main__":
    if not shutil.which("openssl"):
        print("SKIPPED: openssl is not installed")
        sys.exit(77)
    node_case.main()
