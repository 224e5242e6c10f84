"""Tests keys that expire, JWTs, proxies, and logins with a real OpenID Connect provider.

The class People needs Node.js and npm's oidc-provider, and is skipped without them:

    npm install --prefix build/oidc --ignore-scripts oidc-provider@9.16.1  # 8.8.1 with Node.js 18
"""

import base64
import concurrent.futures
import contextlib
import hmac
import html
import http.client
import http.cookiejar
import json
import os
import re
import shutil
import socket
import subprocess
import sys
import time
import types
import urllib.parse
import urllib.request

import node_case
from node_case import TESTS, NodeCase

from tests.harness.kafka import Admin, batch_of  # noqa: E402

OIDC_DIRECTORY = TESTS.parent / "build/oidc"
REDIRECT_URI = "https://logs.example.com/"
SAME_ORIGIN = {"Sec-Fetch-Site": "same-origin"}


def base64url(data):
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def bearer(secret):
    return {"Authorization": f"Bearer {secret}"}


def key_in(connection_string):
    return re.search(r"lgn_[\w-]{43}", connection_string)[0]


def openssl(*words, data=b""):
    return subprocess.run(["openssl", *words], input=data, capture_output=True, check=True).stdout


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
                            *(pss if algorithm == "PS256" else ()), data=data)
        if self.jwk["kty"] == "RSA":
            return signature
        r, s = signature[4:4 + signature[3]], signature[6 + signature[3]:]
        return r[-32:].rjust(32, b"\0") + s[-32:].rjust(32, b"\0")


class SsoCase(NodeCase):
    groups = 1

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.admin = bearer(key_in(cls.logctl("users", "add", "root", "--admin")))
        for stream in ("shop-web", "billing-db"):
            cls.logctl("append", stream, "--create", stdin=f"a line of {stream}\n")
        cls.authority = cls.directory / "ca.pem"
        cls.authority.write_text(cls.logctl("cluster", "certificate"))

    def call(self, path, headers=None, body=None, node=None):
        with contextlib.closing(http.client.HTTPConnection(
                "127.0.0.1", (node or self.node).port(), timeout=60)) as connection:
            data = json.dumps(body) if isinstance(body, dict) else body
            connection.request("GET" if body is None else "POST", path, data, headers or {})
            reply = connection.getresponse()
            text = reply.read().decode()
        return types.SimpleNamespace(status=reply.status, headers=reply.headers, text=text,
                                     json=lambda: json.loads(text))

    def expect(self, status, text, reply):
        self.assertEqual(reply.status, status, reply.text)
        self.assertIn(text, reply.text)

    def visible(self, headers, node=None):
        reply = self.call("/v1/streams", headers, node=node)
        self.assertEqual(reply.status, 200, reply.text)
        return sorted(set(re.findall(r'"((?:shop|billing)-\w+)"', reply.text)))

    def start_logctl(self, *words):
        """Runs without the token, and with a configuration file of this test."""
        process = self.enterContext(subprocess.Popen(
            [self.programs / "logctl", "--timeout", "30s", *words], text=True,
            env=os.environ | {"LOGCTL_CONFIG": str(self.directory / f"{self.id()}.toml")},
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT))
        self.addCleanup(process.kill)
        return process

    def own_logctl(self, *words):
        process = self.start_logctl(*words)
        output = process.communicate(timeout=60)[0]
        return process.returncode, output


class Expiry(SsoCase):
    def test_expired_key_is_refused_by_every_protocol(self):
        self.logctl("users", "add", "ci", "--read", "shop-*", "--write", "shop-*")
        login = self.directory / "ci.login"
        login.write_text(self.logctl("users", "keys", "add", "ci", "--expires", "10s"))
        key = key_in(login.read_text())
        kafka = Admin(self.node.endpoint, "ci", key, self.authority)
        self.addCleanup(kafka.file.close)
        self.assertEqual(kafka.produce("shop-web", batch_of()), 0)
        tail = self.start_logctl("--login-file", login, "tail", "-f", "shop-web")
        self.assertIn("a line of shop-web", tail.stdout.readline())
        self.assertIn("expires", self.call("/v1/whoami", bearer(key)).json())

        self.wait_until(lambda: self.call("/v1/streams", bearer(key)).status == 401, "it expires")
        self.assertEqual(kafka.produce("shop-web", batch_of()), 29)
        self.logctl("append", "shop-web", stdin="after the expiry\n")
        self.assertNotIn("after the expiry", tail.communicate(timeout=60)[0])
        self.expect(401, "this key of user 'ci' expired at", self.call("/v1/streams", bearer(key)))
        self.assertIn("expired at", self.run_logctl("streams", "ls", login=login).stderr)
        self.assertIn("EXPIRES", self.logctl("users", "ls"))

    def test_logout_leaves_the_key_of_a_local_user_valid(self):
        login = self.directory / "local.login"
        login.write_text(self.logctl("users", "add", "ada.local", "--read", "other"))
        self.assertEqual(self.own_logctl("--login-file", login, "login")[0], 0)
        self.assertIn("no streams that you may see", self.own_logctl("streams", "ls")[1])
        self.assertIn("key is valid until", self.own_logctl("logout")[1])
        self.assertEqual(self.visible(bearer(key_in(login.read_text()))), [])

    def test_one_administrator_keeps_a_permanent_key(self):
        self.logctl("users", "add", "temp", "--admin", "--expires", "1d")
        self.logctl("users", "keys", "add", "root", "--expires", "1d")
        self.assertIn("only administrator with a permanent key",
                      self.run_logctl("users", "keys", "rm", "root", "1", "-y").stderr)


class Programs(SsoCase):
    ISSUER = "https://kubernetes.default.svc"

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.rsa, cls.weak = SigningKey(cls.directory, "rsa", 2048), SigningKey(cls.directory, "weak", 1024)
        cls.ec, cls.foreign = SigningKey(cls.directory, "ec"), SigningKey(cls.directory, "foreign")
        cls.encrypting = SigningKey(cls.directory, "encrypting")
        keys = cls.directory / "keys.json"
        keys.write_text(json.dumps({"keys": [cls.rsa.jwk, cls.weak.jwk, cls.ec.jwk,
                                             cls.encrypting.jwk | {"use": "enc"}]}))
        cls.logctl("sso", "add", "k8s", "--issuer", cls.ISSUER, "--audience", "lignum", "--jwks-file", keys)
        cls.logctl("roles", "add", "agents", "--read", "shop-*", "--write", "shop-*",
                   "--match", "k8s:sub=system:serviceaccount:logs:*")
        cls.cluster_key = cls.logctl_json("sso", "ls")[0]["cluster_key"]

    def token(self, key=None, algorithm="RS256", header=None, **changes):
        key = key or self.rsa
        claims = {"iss": self.ISSUER, "aud": ["other", "lignum"], "exp": time.time() + 3600,
                  "sub": "system:serviceaccount:logs:agent"} | changes
        parts = ({"alg": algorithm, "kid": key.name} | (header or {}),
                 {name: value for name, value in claims.items() if value is not None})
        signed = ".".join(base64url(json.dumps(part).encode()) for part in parts)
        return f"{signed}.{base64url(key.sign(algorithm, signed.encode()))}"

    def with_jwt_file(self, token):
        file = self.directory / f"{self.id()}.jwt"
        file.with_suffix(".new").write_text(token + "\n")
        file.with_suffix(".new").rename(file)
        return "--jwt-file", file, f"--cluster-key={self.cluster_key}", "-e", self.node.endpoint

    def test_each_algorithm_is_accepted(self):
        for token in (self.token(), self.token(algorithm="PS256"), self.token(self.ec, "ES256")):
            self.assertEqual(self.visible(bearer(token)), ["shop-web"])
            self.expect(403, "logctl roles set agents --read",
                        self.call("/v1/streams/billing-db/records", bearer(token)))

    def test_bad_tokens_are_refused(self):
        good = self.token()
        self.assertEqual(self.visible(bearer(good)), ["shop-web"])
        header, claims, signature = good.split(".")
        other_claims = self.token(sub="system:serviceaccount:logs:other").split(".")[1]
        unsigned = lambda token: token.rpartition(".")[0]  # noqa: E731
        now = time.time()
        bad = {
            "alg none": (self.token(algorithm="none"), "must be signed"),
            "HMAC with the public key": (self.token(algorithm="HS256"), "must be signed"),
            "RS512": (self.token(algorithm="RS512"), "must be signed"),
            "no algorithm": (self.token(header={"alg": None}), "must be signed"),
            "RSA key for ES256": (self.token(header={"alg": "ES256"}), "no key"),
            "changed claims": (f"{header}.{other_claims}.{signature}", "signature is wrong"),
            "no signature": (f"{header}.{claims}.", "signature is wrong"),
            "short signature": (unsigned(self.token(algorithm="PS256")) + ".AAAA", "signature is wrong"),
            "ECDSA zeros": (f"{unsigned(self.token(self.ec, 'ES256'))}.{base64url(bytes(64))}",
                            "signature is wrong"),
            "foreign key": (self.token(self.foreign, "ES256", {"kid": "ec"}), "signature is wrong"),
            "unknown key": (self.token(self.foreign, "ES256"), "no key"),
            "embedded key": (self.token(self.foreign, "ES256", {"jwk": self.foreign.jwk, "kid": ""}),
                             "signature is wrong"),
            "1024-bit key": (self.token(self.weak), "no key"),
            "encryption key": (self.token(self.encrypting, "ES256"), "no key"),
            "critical extension": (self.token(header={"crit": ["x"], "x": 1}), "extension"),
            "logout token": (self.token(header={"typ": "logout+jwt"}), "neither"),
            "other issuer": (self.token(iss=self.ISSUER + "/"), "no provider"),
            "no issuer": (self.token(iss=None), "no provider"),
            "other audience": (self.token(aud="lignum2"), "no provider"),
            "no audience": (self.token(aud=None), "no provider"),
            "expired": (self.token(exp=now - 1), "expired at"),
            "no expiry": (self.token(exp=None), "no expiry"),
            "expiry as text": (self.token(exp="9999999999"), "not a time"),
            "huge expiry": (self.token(exp=1e300), "not a time"),
            "not yet valid": (self.token(nbf=now + 3000), "not valid before"),
            "issued in the future": (self.token(iat=now + 3000), "not valid before"),
            "no subject": (self.token(sub=None), "no subject"),
            "line break in subject": (self.token(sub="system:serviceaccount:logs:\n"), "printable"),
            "not base64": (f"{header}.{claims}!.{signature}", "cannot be decoded"),
            "not an object": (f"{header}.{base64url(b'[]')}.{signature}", "cannot be decoded"),
            "too large": (self.token(padding="x" * 12000), "more than"),
        }
        for name, (token, reason) in bad.items():
            with self.subTest(name):
                self.expect(401, reason, self.call("/v1/streams", bearer(token)))
        self.assertNotIn(signature, (self.directory / "log").read_text())

    def test_forbidden_issuer_is_a_warning_if_the_node_must_contact_it(self):
        added = self.run_logctl("sso", "add", "near", "--issuer", "https://localhost:1", "--audience", "a")
        self.assertEqual(added.returncode, 0)
        self.assertRegex(added.stderr, "warning: logins will fail, because .* is an internal address.*outbound.allow")
        self.assertNotIn("warning", self.run_logctl("sso", "set", "near", "--jwks-file", self.directory / "keys.json").stderr)
        self.assertIn("warning", self.run_logctl("sso", "set", "near", "--client-id", "a").stderr)
        self.logctl("sso", "rm", "near", "-y")

    def test_token_without_role_is_refused_and_not_stored(self):
        self.expect(403, "has no role", self.call("/v1/streams", bearer(self.token(sub="stranger"))))
        self.assertNotIn("stranger", self.logctl("users", "ls"))

    def test_role_changes_apply_to_verified_tokens(self):
        self.logctl("roles", "add", "ci", "--read", "billing-*", "--match", "k8s:repo.owner=example")
        token = bearer(self.token(sub="job", repo={"owner": "example"}))
        self.assertEqual(self.visible(token), ["billing-db"])
        self.logctl("roles", "set", "ci", "--read", "shop-*", "--revoke", "read billing-*")
        self.assertEqual(self.visible(token), ["shop-web"])
        self.logctl("roles", "set", "ci", "--unmatch", "k8s:repo.owner=example")
        self.expect(403, "has no role", self.call("/v1/streams", token))

    def test_unverified_email_matches_no_role(self):
        self.logctl("roles", "add", "mail", "--read", "*", "--match", "k8s:email=ada@example.com")
        for verified, status in ((False, 403), (True, 200)):
            token = self.token(sub="mail", email="ada@example.com", email_verified=verified)
            self.assertEqual(self.call("/v1/streams", bearer(token)).status, status)

    def test_known_identity_causes_no_write(self):
        for number in range(3):
            self.visible(bearer(self.token(sub="system:serviceaccount:logs:quiet", jti=number)))
        self.assertEqual(len(re.findall("create session.*logs:quiet",
                                        (self.directory / "log").read_text())), 1)

    def test_restore_keeps_providers_only_from_an_authenticated_backup(self):
        token = bearer(self.token())
        self.visible(token)
        self.logctl("backups", "create", self.directory / "backups")
        gone = ("--token-file", self.directory / "data/token", "--old-cluster-is-gone")
        for name, flags, status in (("copy", (), 401), ("successor", gone, 200)):
            (self.directory / name).mkdir()
            subprocess.run([self.programs / "logd", "restore", self.directory / "backups", "--data",
                            self.directory / name / "data", *flags], capture_output=True, check=True)
            node = self.start_node(self.directory / name)
            self.wait_until(lambda: self.call("/v1/streams", token, node=node).status != 503, "it serves")
            self.assertEqual(self.call("/v1/streams", token, node=node).status, status)

    def test_jwt_file_needs_the_cluster_key_and_a_valid_token(self):
        flags = self.with_jwt_file(self.token(padding="x" * 5000))
        self.assertRegex(self.own_logctl(*flags, "whoami")[1], r"^k8s\.system_serviceaccount_logs_agent-")
        self.assertEqual(self.own_logctl(*flags, "read", "billing-db")[0], 4)
        self.assertIn("needs --cluster-key", self.own_logctl(*flags[:2], "whoami")[1])
        self.assertEqual(self.own_logctl(*flags[:2], "--cluster-key", "A" * 43, *flags[3:], "whoami")[0], 4)
        self.assertIn("expired at", self.own_logctl(*self.with_jwt_file(self.token(exp=1)), "whoami")[1])

    def test_connection_outlives_its_token_only_if_the_file_is_renewed(self):
        expires = time.time() + 8
        flags = self.with_jwt_file(self.token(exp=expires))
        stale = self.directory / "stale.jwt"
        shutil.copy(flags[1], stale)
        renewed, ended = (self.start_logctl("--jwt-file", file, *flags[2:], "tail", "-f", "shop-web")
                          for file in (flags[1], stale))
        for tail in (renewed, ended):
            self.assertIn("a line of shop-web", tail.stdout.readline())
        self.with_jwt_file(self.token())
        self.assertIn("expired at", ended.communicate(timeout=60)[0])
        # Requests with the first token are served for 15 s more.
        self.wait_until(lambda: time.time() > expires + 16, "the grace period ends")
        self.logctl("append", "shop-web", stdin="after the renewal\n")
        self.assertTrue(any("after the renewal" in line for line in renewed.stdout))


class Proxies(SsoCase):
    def test_only_a_proxy_can_name_a_user(self):
        proxy = bearer(key_in(self.logctl("users", "add", "gateway", "--impersonate")))
        plain = bearer(key_in(self.logctl("users", "add", "plain")))
        for team in ("shop", "billing"):
            self.logctl("roles", "add", team, "--read", f"{team}-*", "--match", f"gateway:groups={team}-devs")
        ada = {"X-Forwarded-User": "ada@example.com", "X-Forwarded-Groups": "staff, shop-devs"}
        self.assertEqual(self.visible(proxy | ada), ["shop-web"])
        self.expect(200, "a line of shop-web", self.call("/v1/streams/*/records", proxy | ada))
        self.assertEqual(self.visible(proxy | ada | {"X-Forwarded-Groups": "billing-devs"}), ["billing-db"])
        self.assertEqual(self.visible(proxy | ada), ["shop-web"])
        self.assertEqual(self.visible(proxy), [])
        self.assertEqual(self.visible(plain | ada), [])
        self.assertEqual(self.call("/v1/whoami", self.admin | ada).json()["user"], "root")
        self.assertEqual(self.call("/v1/streams", ada).status, 401)
        self.expect(403, "has no role", self.call("/v1/streams", proxy | {"X-Forwarded-User": "root"}))
        self.expect(401, "several", self.call("/v1/streams", proxy | ada | {"x-forwarded-user": "ben"}))
        self.logctl("users", "set", "gateway", "--revoke", "impersonate")
        self.assertEqual(self.visible(proxy | ada), [])
        self.assertNotIn("gateway.ada", self.logctl("users", "ls"))

    def test_anonymous_requests_do_not_displace_the_audit_events_of_proxied_users(self):
        proxy = bearer(key_in(self.logctl("users", "add", "edge", "--impersonate")))
        self.logctl("roles", "add", "edge-readers", "--read", "shop-*", "--match", "edge:groups=shop")
        for number in range(110):
            self.call("/v1/streams", {"User-Agent": f"flood{number}"})
        ada = proxy | {"X-Forwarded-User": "ada", "X-Forwarded-Groups": "shop"}
        self.assertEqual(self.call("/v1/streams/billing-db/records", ada).status, 403)
        self.wait_until(lambda: "edge.ada" in self.logctl("audit", "kind=refusal"), "the refusal is recorded")
        changes = self.logctl("audit", "kind=change")
        self.assertIn("match edge:groups=shop, read shop-*", changes)
        self.assertIn("role edge-readers", changes)

    def test_the_members_of_a_role_share_its_alerts(self):
        proxy = bearer(key_in(self.logctl("users", "add", "portal", "--impersonate")))
        for team in ("shop", "billing"):
            self.logctl("roles", "add", f"{team}-team", "--read", f"{team}-*", "--match", f"portal:groups={team}")

        def member(name, groups):
            return proxy | {"X-Forwarded-User": name, "X-Forwarded-Groups": groups,
                            "Content-Type": "application/json"}

        def rules(headers):
            return [rule["name"] for rule in self.call("/v1/alerts", headers).json()["rules"]]

        ada = member("ada", "shop, billing")
        self.assertEqual(self.call("/v1/alerts", ada, {"name": "one", "streams": ["shop-*"]}).json()["owner"],
                         "shop-team")
        self.assertRegex(self.call("/v1/alerts", ada, {"name": "both", "streams": ["shop-*", "billing-*"]})
                         .json()["owner"], r"^portal\.ada")
        self.assertEqual(rules(ada), ["both", "one"])
        self.assertEqual(rules(member("ben", "shop")), ["one"])
        self.assertEqual(rules(member("eve", "billing")), [])
        self.expect(403, "owner", self.call("/v1/alerts", member("eve", "billing"),
                                            {"name": "other", "streams": ["shop-*"], "owner": "shop-team"}))


class Browser:
    """Follows a provider's redirects, and submits its forms as `person`."""

    class StopAtPage(urllib.request.HTTPRedirectHandler):
        def redirect_request(self, request, file, code, message, headers, url):
            if url.startswith(REDIRECT_URI):
                return None
            return super().redirect_request(request, file, code, message, headers, url)

    def __init__(self, person, *handlers):
        self.person = person
        # Browsers send secure cookies to this machine even without TLS, and Keycloak relies on that.
        cookies = http.cookiejar.CookieJar(http.cookiejar.DefaultCookiePolicy(secure_protocols=("http", "https")))
        self.opener = urllib.request.build_opener(
            urllib.request.ProxyHandler({}), urllib.request.HTTPCookieProcessor(cookies), self.StopAtPage(), *handlers)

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
            data = urllib.parse.urlencode(fields | {"login": self.person, "username": self.person, "password": "x"}).encode()
        raise AssertionError(f"the provider keeps showing forms: {page}")


class People(SsoCase):
    flags = ("--outbound-allow", "127.0.0.1")

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        log = cls.directory / "provider.log"
        with log.open("wb") as output:
            provider = subprocess.Popen(["node", TESTS / "harness/oidc_provider.mjs", OIDC_DIRECTORY],
                                        stdout=output, stderr=output)
        cls.addClassCleanup(provider.wait)
        cls.addClassCleanup(provider.kill)
        # Not the metadata leader. The other node may not reach the provider.
        cls.second, cls.third = (cls.join(name, flags) for name, flags in (("b", cls.flags), ("c", ())))
        cls().wait_until(lambda: "issuer http" in log.read_text() or provider.poll(), "the provider starts")
        assert provider.poll() is None, log.read_text()
        cls.issuer = re.search(r"issuer (http\S+)", log.read_text())[1]
        cls.logctl("sso", "add", "corp", "--issuer", cls.issuer, "--client-id", "lignum",
                   "--audience", "logs", "--display-name", "Example Corp")
        for team in ("shop", "billing"):
            cls.logctl("roles", "add", team, "--read", f"{team}-*", "--match", f"corp:groups={team}-devs")
        cls.logctl("roles", "set", "shop", "--match", "corp:sub=robot")
        for node in (cls.second, cls.third):
            cls().wait_until(lambda: "corp" in node.request("/v1/sso"), "the nodes know the provider")

    @classmethod
    def join(cls, name, flags):
        (cls.directory / name).mkdir()
        return cls.start_node(cls.directory / name, [
            "--join", cls.node.endpoint, "--token-file", cls.directory / "data/token", *flags])

    def control(self, command):
        return int(Browser("").opener.open(f"{self.issuer}/control/{command}", timeout=60).read())

    def authorize(self, person, provider="corp"):
        """Performs the page's steps up to the redirect, and returns the body for the last one."""
        reply = self.call(f"/v1/sso/{provider}/start", body={"redirect_uri": REDIRECT_URI})
        self.assertEqual(reply.status, 200, reply.text)
        started = reply.json()
        returned = Browser(person).visit(started["url"])
        self.assertEqual(returned["state"], started["state"])
        return {"code": returned["code"], "iss": returned["iss"], "redirect_uri": REDIRECT_URI,
                "nonce": started["nonce"], "code_verifier": started["code_verifier"]}

    def redeem(self, grant, provider="corp"):
        return self.call(f"/v1/sso/{provider}/code", SAME_ORIGIN, grant, self.second)

    def log_in(self, person, provider="corp"):
        reply = self.redeem(self.authorize(person, provider), provider)
        self.assertEqual(reply.status, 200, reply.text)
        self.assertNotIn("lgn_", reply.text)
        cookie, *attributes = reply.headers["Set-Cookie"].split("; ")
        self.assertLessEqual({"HttpOnly", "Secure", "SameSite=Strict"}, set(attributes))
        return {"Cookie": f"other=1; {cookie}"}

    def recorded_logins(self):
        return len(self.logctl_json("audit", 'action="create session"', "outcome=done"))

    def robot_token(self):
        request = urllib.request.Request(
            f"{self.issuer}/token", b"grant_type=client_credentials&resource=urn:logs",
            {"Authorization": "Basic " + base64.b64encode(b"robot:robot").decode()})
        return json.load(Browser("").opener.open(request, timeout=60))["access_token"]

    def test_colleagues_see_only_their_teams_streams_on_every_node(self):
        self.assertIn({"name": "corp", "display_name": "Example Corp"}, self.call("/v1/sso").json()["providers"])
        ada, ben = self.log_in("ada"), self.log_in("ben")
        for node in (self.node, self.second, self.third):
            self.assertEqual(self.visible(ada, node), ["shop-web"])
            self.assertEqual(self.visible(ben, node), ["billing-db"])
        self.assertNotIn("billing", self.call("/v1/streams/*/records", ada).text)
        self.assertEqual(self.call("/v1/streams/billing-db/records", ada).status, 403)
        me = self.call("/v1/whoami", ada).json()
        self.assertEqual((me["display_name"], me["roles"], me["admin"]), ("ada", ["shop"], False))
        kafka = Admin(self.node.endpoint, me["user"], key_in(ada["Cookie"]), self.authority)
        self.addCleanup(kafka.file.close)
        self.assertEqual(list(kafka.metadata()), ["shop-web"])
        self.expect(403, "has no role", self.redeem(self.authorize("eve")))

    def test_tampered_or_repeated_grant_is_refused(self):
        for member, reason in (("nonce", "nonce"), ("code_verifier", "invalid_grant"), ("iss", "'iss'")):
            self.expect(401, reason, self.redeem(self.authorize("ada") | {member: "x" * 43}))
        grant, logins = self.authorize("ada"), self.recorded_logins()
        self.expect(401, "'iss'", self.redeem(grant | {"iss": ""}))
        self.assertEqual(self.redeem(grant).status, 200)
        self.expect(401, "invalid_grant", self.redeem(grant))
        self.assertEqual(self.recorded_logins(), logins + 1)

    def test_cookie_is_useless_to_other_sites_and_after_logout(self):
        ada, other_browser = self.log_in("ada"), self.log_in("ada")
        for headers, status in (({}, 401), ({"Origin": "https://evil.example"}, 403),
                                ({"Sec-Fetch-Site": "same-site"}, 401), ({"Sec-Fetch-Site": "cross-site"}, 403)):
            self.assertEqual(self.call("/v1/logout", ada | headers, "").status, status, headers)
        self.assertEqual(self.call("/v1/streams", ada | {"Sec-Fetch-Site": "same-site"}).status, 401)
        reply = self.call("/v1/logout", ada | SAME_ORIGIN, "")
        self.assertIn("Max-Age=0", reply.headers["Set-Cookie"])
        refused = self.call("/v1/streams", ada | {"X-Requested-With": "fetch"})
        self.assertEqual((refused.status, refused.headers["WWW-Authenticate"][:6]), (401, "Bearer"))
        self.assertEqual(self.visible(other_browser), ["shop-web"])

    def test_device_flow_logs_logctl_in_after_verifying_the_node(self):
        address, logins = f"localhost:{self.second.port()}", self.recorded_logins()
        self.assertIn("cannot verify the certificate", self.own_logctl("login", "--sso", address)[1])
        self.assertIn("needs https://", self.own_logctl("login", "--sso", "http://10.0.0.1")[1])
        login = self.start_logctl("login", "--sso", address, "--ca-file", self.authority, "--provider", "corp")
        Browser("ben").visit(next(line for line in login.stdout if self.issuer in line).strip())
        self.assertRegex(login.communicate(timeout=60)[0], r"logged in as corp\.ben-\w+: read billing-\*")
        self.assertNotIn("shop", self.own_logctl("streams", "ls")[1])
        self.assertIn("a line of billing-db", self.own_logctl("read", "billing-db")[1])
        self.assertEqual(self.own_logctl("roles", "ls")[0], 4)
        self.assertEqual(self.recorded_logins(), logins + 1)

        key = bearer(key_in((self.directory / f"{self.id()}.toml").read_text()))
        self.assertEqual(self.visible(key), ["billing-db"])
        self.assertIn("key is revoked", self.own_logctl("logout")[1])
        self.assertEqual(self.call("/v1/streams", key).status, 401)

    def test_confidential_client_works_until_its_provider_is_removed(self):
        secret = self.directory / "secret"
        secret.write_text("s3cret: +%&\n")
        self.logctl("sso", "add", "partner", "--issuer", self.issuer, "--client-id", "confidential",
                    "--client-secret-file", secret)
        self.logctl("sso", "set", "partner", "--session-duration", "1h")
        self.logctl("roles", "set", "billing", "--match", "partner:groups=staff")
        ada = self.log_in("ada", "partner")
        self.assertEqual(self.visible(ada), ["billing-db"])
        self.assertNotIn("s3cret", self.logctl("sso", "ls", "-o", "json") + (self.directory / "log").read_text())
        self.logctl("sso", "rm", "partner", "-y")
        self.assertEqual(self.call("/v1/streams", ada).status, 401)

    def test_private_provider_needs_outbound_allow(self):
        self.expect(503, "outbound.allow", self.call("/v1/sso/corp/device", body={}, node=self.third))

    def test_rotated_key_is_fetched_and_forged_tokens_cause_few_fetches(self):
        self.log_in("ada")
        old = self.robot_token()
        self.wait_until(lambda: self.call("/v1/streams", bearer(old)).status == 200, "it is accepted")
        unused = self.robot_token()
        self.control("rotate")
        self.assertEqual(self.visible(self.log_in("ada")), ["shop-web"])
        new = bearer(self.robot_token())
        self.wait_until(lambda: self.call("/v1/streams", new).status == 200, "the new key is known")
        before, started = self.control("count"), time.monotonic()
        for _ in range(30):
            self.assertIn(self.call("/v1/streams", bearer(unused)).status, (401, 503))
        self.assertLessEqual(self.control("count") - before, 1 + (time.monotonic() - started) // 10)

    def test_outage_ends_no_session_and_exhausts_nothing(self):
        ada, grant = self.log_in("ada"), self.authorize("ben")
        first, second = bearer(self.robot_token()), bearer(self.robot_token())
        self.wait_until(lambda: self.call("/v1/streams", first, node=self.second).status == 200, "it is accepted")
        self.addCleanup(self.control, "recover")
        self.control("fail")
        self.expect(503, "cannot use provider 'corp'", self.redeem(grant))
        self.control("hang")
        with concurrent.futures.ThreadPoolExecutor(40) as pool:
            flood = [pool.submit(self.redeem, grant | {"code": "guessed"}) for _ in range(40)]
            self.assertEqual(next(concurrent.futures.as_completed(flood)).result().status, 429)
            self.assertEqual(self.visible(ada, self.second), ["shop-web"])
            self.assertEqual(self.visible(second, self.second), ["shop-web"])
            self.control("recover")
        self.assertEqual(self.redeem(grant).status, 200)

    def test_login_routes_refuse_large_bodies_unread(self):
        for header in ("Content-Length: 20000", "Transfer-Encoding: chunked"):
            with socket.create_connection(("127.0.0.1", self.node.port()), 60) as connection:
                connection.sendall(f"POST /v1/sso/corp/code HTTP/1.1\r\nHost: x\r\n{header}\r\n\r\n".encode())
                self.assertIn(b" 401 ", connection.recv(100))


if __name__ == "__main__":
    if not shutil.which("openssl"):
        print("SKIPPED: openssl is not installed")
        sys.exit(77)
    has_provider = shutil.which("node") and (OIDC_DIRECTORY / "node_modules/oidc-provider").exists()
    if "People" in sys.argv and not has_provider:
        print(f"SKIPPED: {__doc__.split(chr(10), 2)[2]}")
        sys.exit(77)
    node_case.main()
