"""An identity provider, its signing keys, and a person who logs in to it.

The provider needs Node.js 26 and npm's oidc-provider:

    npm install --prefix build/oidc --ignore-scripts oidc-provider@9.17.0
"""

import base64
import hmac
import html
import http.cookiejar
import re
import urllib.parse
import urllib.request

from tests.harness.certificates import openssl
from tests.harness.process import wait_until
from tests.harness.repository import ROOT

OIDC_DIRECTORY = ROOT / "build/oidc"
# What start_provider() needs.
PROVIDER = "node", OIDC_DIRECTORY / "node_modules/oidc-provider"
REDIRECT_URI = "https://logs.example.com/"
SAME_ORIGIN = {"Sec-Fetch-Site": "same-origin"}


def start_provider(cluster, redirect_uri=REDIRECT_URI, certificate=None):
    """Starts oidc_provider.mjs, and returns its issuer URL. `certificate` also contains the key."""
    log = cluster.directory / f"provider{len(list(cluster.directory.glob('provider*.log')))}.log"
    process = cluster.spawn("node", ROOT / "tests/harness/oidc_provider.mjs", OIDC_DIRECTORY,
                            redirect_uri, *([certificate] if certificate else []), log=log)

    def issuer():
        assert process.poll() is None, "the provider has ended"
        return re.search(r"^issuer (http\S+)\n", log.read_text(), re.M)
    return wait_until(issuer, "the provider starts")[1]


def base64url(data):
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


class SigningKey:
    """An RSA or P-256 key of an issuer."""

    def __init__(self, directory, name, bits=None):
        self.name, self.file = name, directory / f"{name}.pem"
        self.file.write_bytes(openssl("genrsa", str(bits)) if bits else
                              openssl("ecparam", "-name", "prime256v1", "-genkey", "-noout"))
        self.public = openssl("pkey", "-in", self.file, "-pubout", "-outform", "DER")
        if bits:
            self.jwk = {"kty": "RSA", "n": base64url(self.public[-5 - bits // 8:-5]), "e": "AQAB"}
        else:
            self.jwk = {"kty": "EC", "crv": "P-256", "x": base64url(self.public[-64:-32]),
                        "y": base64url(self.public[-32:])}
        self.jwk["kid"] = name

    def sign(self, algorithm, data):
        if algorithm == "HS256":
            return hmac.digest(self.public, data, "sha256")
        if algorithm == "none":
            return b""
        pss = ("-sigopt", "rsa_padding_mode:pss", "-sigopt", "rsa_pss_saltlen:32")
        signature = openssl("dgst", f"-sha{algorithm[2:]}", "-sign", self.file,
                            *(pss if algorithm == "PS256" else ()), stdin=data)
        if self.jwk["kty"] == "RSA":
            return signature
        r, s = signature[4:4 + signature[3]], signature[6 + signature[3]:]
        return r[-32:].rjust(32, b"\0") + s[-32:].rjust(32, b"\0")


class Person:
    """Follows a provider's redirects, and submits its forms as `person`."""

    class StopAtPage(urllib.request.HTTPRedirectHandler):
        def redirect_request(self, request, file, code, message, headers, url):
            if url.startswith(REDIRECT_URI):
                return None
            return super().redirect_request(request, file, code, message, headers, url)

    def __init__(self, person, *handlers):
        self.person = person
        # Browsers send secure cookies to this machine even without TLS. Keycloak relies on that.
        cookies = http.cookiejar.CookieJar(
            http.cookiejar.DefaultCookiePolicy(secure_protocols=("http", "https")))
        self.opener = urllib.request.build_opener(
            urllib.request.ProxyHandler({}), urllib.request.HTTPCookieProcessor(cookies),
            self.StopAtPage(), *handlers)

    def visit(self, url):
        """Returns the parameters of the redirect to the web UI, if there is one."""
        data = None
        for _ in range(10):
            try:
                with self.opener.open(url, data, timeout=60) as reply:
                    page = reply.read().decode()
            except urllib.error.HTTPError as redirect:
                with redirect:
                    assert "Location" in redirect.headers, redirect.read()
                    query = urllib.parse.urlsplit(redirect.headers["Location"]).query
                    return dict(urllib.parse.parse_qsl(query))
            if not (form := re.search(r'<form[^>]* action="([^"]+)"', page)):
                return {}
            fields = dict(re.findall(r'type="hidden" name="(\w+)" value="([^"]*)"', page))
            url = urllib.parse.urljoin(url, html.unescape(form[1]))
            data = urllib.parse.urlencode(fields | {"login": self.person, "username": self.person,
                                                    "password": "x"}).encode()
        raise AssertionError(f"the provider keeps showing forms: {page}")
