"""Tests single sign-on against a scripted provider, which can send any claims and refuse any request."""

import base64
import hashlib
import http.server
import json
import shutil
import subprocess
import sys
import threading
import time
import urllib.parse

import node_case
from sso_test import REDIRECT_URI, SAME_ORIGIN, SigningKey, SsoCase, base64url, bearer, key_in


class ProviderHandler(http.server.BaseHTTPRequestHandler):
    def log_message(self, *_):
        pass

    def do_GET(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
        form = dict(urllib.parse.parse_qsl(body, keep_blank_values=True))
        scheme, _, credentials = self.headers.get("Authorization", "").partition(" ")
        if scheme == "Basic":
            form["basic"] = base64.b64decode(credentials).decode()
        status, reply = self.server.answer(self.path, form)
        self.send_response(status)
        self.end_headers()
        self.wfile.write(json.dumps(reply).encode())

    do_POST = do_GET


class ProviderCase(SsoCase):
    flags = ("--outbound-allow", "127.0.0.1")

    def setUp(self):
        server = self.enterContext(http.server.ThreadingHTTPServer(("127.0.0.1", 0), ProviderHandler))
        server.answer = self.answer
        threading.Thread(target=server.serve_forever, args=(0.02,)).start()
        self.addCleanup(server.shutdown)
        self.issuer = f"http://127.0.0.1:{server.server_port}"
        self.key = SigningKey(self.directory, "first")
        self.claims, self.user_info, self.forms = {"groups": ["shop"]}, (200, {}), []
        self.refusal = lambda path, form: None
        self.published = lambda: (200, {"keys": [self.key.jwk]})
        self.logctl("sso", "add", "corp", "--issuer", self.issuer, "--client-id", "web", "--audience", "logs")
        self.addCleanup(self.logctl, "sso", "rm", "corp", "-y")
        for team in ("shop", "billing"):
            self.logctl("roles", "add", f"{team}-team", "--read", f"{team}-*", "--match", f"corp:groups={team}")
            self.addCleanup(self.logctl, "roles", "rm", f"{team}-team", "-y")

    def answer(self, path, form):
        if path == "/.well-known/openid-configuration":
            return 200, {"issuer": self.issuer, "jwks_uri": f"{self.issuer}/keys"} | {
                f"{name}_endpoint": f"{self.issuer}/{name}" for name in ("token", "userinfo", "device_authorization")}
        if path == "/keys":
            return self.published()
        if path == "/userinfo":
            return self.user_info
        self.forms.append(form)
        if refusal := self.refusal(path, form):
            return refusal
        if path == "/device_authorization":
            return 200, {"device_code": "a.b"}
        client = form.get("client_id") or form["basic"].partition(":")[0]
        return 200, {"id_token": self.token(aud=client, nonce="n", **self.claims), "access_token": "t"}

    def token(self, key=None, age=0, **claims):
        now = int(time.time())
        claims = {"iss": self.issuer, "aud": "logs", "sub": "ada", "iat": now - age, "exp": now + 3600} | claims
        signed = ".".join(base64url(json.dumps(part).encode()) for part in ({"alg": "ES256"}, claims))
        return f"{signed}.{base64url((key or self.key).sign('ES256', signed.encode()))}"

    def log_in(self, **claims):
        self.claims = claims or self.claims
        code = self.call("/v1/sso/corp/device", body={}).json()["device_code"]
        return self.call("/v1/sso/corp/token", body={"device_code": code})

    def session(self, **claims):
        reply = self.log_in(**claims)
        self.assertEqual(reply.status, 200, reply.text)
        return bearer(key_in(reply.text))

    def file(self, name, text):
        (self.directory / name).write_text(text)
        return self.directory / name


class Logins(ProviderCase):
    def test_each_flow_sends_the_configured_credentials(self):
        basic, post = {"basic": "web:hush1"}, {"client_id": "web", "client_secret": "hush1"}
        for flags, code_flow, device_flow in (
                (("--client-secret-file", self.file("one", "hush1")), basic, basic | {"client_id": "web"}),
                (("--client-auth", "basic"), basic, basic),
                (("--client-auth", "post"), post, post),
                (("--device-client-id", "web"), post, {"client_id": "web"}),
                (("--device-client-id", "tv", "--device-client-secret-file", self.file("two", "hush2")),
                 post, {"client_id": "tv", "client_secret": "hush2"})):
            self.logctl("sso", "set", "corp", *flags)
            self.forms.clear()
            self.expect(200, "shop", self.call("/v1/sso/corp/code", SAME_ORIGIN, {
                "code": "c", "nonce": "n", "code_verifier": "v", "redirect_uri": REDIRECT_URI}))
            self.session()
            sent = [{name: form[name] for name in basic | post if name in form} for form in self.forms]
            self.assertEqual(sent, [code_flow, device_flow, device_flow], flags)
        self.assertEqual(self.logctl_json("sso", "ls")[0]["device_client_id"], "tv")
        self.assertNotIn("hush", self.logctl("sso", "ls", "-o", "json") + self.logctl("audit"))
        self.assertIn("basic or post", self.run_logctl("sso", "set", "corp", "--client-auth", "jwt").stderr)

    def test_device_flow_uses_pkce_only_if_the_provider_demands_it(self):
        self.session()
        self.assertNotIn("code_", str(self.forms))
        self.refusal = lambda path, form: (
            path != "/token" and form.get("code_challenge_method") != "S256" and (400, {"error": "invalid_request"}))
        self.session()
        start, poll = self.forms[-2:]
        self.assertEqual(start["code_challenge"], base64url(hashlib.sha256(poll["code_verifier"].encode()).digest()))
        self.assertEqual(poll["device_code"], "a.b")

    def test_rate_limit_of_the_provider_is_not_a_refusal(self):
        self.refusal = lambda path, form: path == "/token" and (429, {"error": "too_many_requests"})
        self.expect(503, "status 429", self.log_in())

    def test_refusal_describes_the_claims(self):
        refused = self.log_in(groups=["/devs"], birthdate="1815-12-10")
        self.expect(403, "the claim 'groups' is '/devs'; the other claims are 'aud', 'birthdate'", refused)
        self.assertNotRegex(refused.text, "1815|shop")
        self.wait_until(lambda: "/devs" in self.logctl("audit"), "the refusal is recorded")
        self.expect(403, "overage claim '_claim_names'", self.log_in(_claim_names={"groups": "src1"}))
        self.user_info = 401, {}
        self.expect(403, "status 401 and no claims in JSON; there is no claim 'groups'", self.log_in(name="Ada"))
        self.session(groups=["shop"])
        self.assertRegex((self.directory / "log").read_text(), "outcome=done.*userinfo_endpoint returned status 401")
        self.expect(401, "elsewhere", self.call("/v1/whoami", bearer(self.token(aud="elsewhere"))))

    def test_id_token_may_be_as_large_as_the_response(self):
        groups = [f"CN=Team {number},OU=Groups,DC=example,DC=com" for number in range(4000)]
        self.assertEqual(self.visible(self.session(groups=[*groups, "shop"])), ["shop-web"])

    def test_login_without_a_role_ends_the_sessions_for_good(self):
        session, token = self.session(sub="cy", groups=["shop"]), bearer(self.token(sub="cy", groups=["shop"]))
        self.assertEqual(self.visible(token), ["shop-web"])
        for _ in range(2):
            self.expect(403, "has no role", self.log_in(sub="cy", groups=[]))
        self.expect(401, "get a new token", self.call("/v1/whoami", token))
        self.assertEqual(len(self.logctl_json("audit", 'action="end sessions"', "name=cy")), 1)
        self.assertEqual(self.visible(self.session(sub="cy", groups=["shop"])), ["shop-web"])
        self.assertEqual(self.call("/v1/whoami", session).status, 401)

    def test_login_with_too_many_matched_claims_ends_the_sessions(self):
        session = self.session()
        self.logctl("roles", "set", "billing-team", *(f"--match=corp:groups={letter}*" for letter in "abcde"))
        self.expect(403, "the limit is", self.log_in(groups=[letter * 1000 for letter in "abcde"]))
        self.assertEqual(self.call("/v1/whoami", session).status, 401)

    def test_older_tokens_keep_their_roles_after_a_promotion(self):
        shop, billing, both, newest = (bearer(self.token(sub="pods", age=age, groups=groups)) for age, groups in (
            (60, ["shop"]), (50, ["billing"]), (40, ["shop", "billing"]), (30, ["shop", "billing"])))
        for token, streams in ((newest, ["billing-db", "shop-web"]), (shop, ["shop-web"]), (billing, ["billing-db"]),
                               (both, ["billing-db", "shop-web"]), (shop, ["shop-web"])):
            self.assertEqual(self.visible(token), streams)
        self.assertEqual(self.visible(bearer(self.token(sub="pods", age=20, groups=["shop"]))), ["shop-web"])
        self.assertEqual(self.visible(newest), ["shop-web"], "a demotion to the roles in use is recorded too")

    def test_older_token_gains_no_roles(self):
        both, billing, none = (bearer(self.token(age=60, groups=groups))
                               for groups in (["shop", "billing"], ["billing"], []))
        self.assertEqual(self.visible(both), ["billing-db", "shop-web"])
        self.assertEqual(self.visible(bearer(self.token(age=30, groups=["shop"]))), ["shop-web"])
        self.assertEqual(self.visible(both), ["shop-web"])
        session = self.session()
        self.expect(401, "get a new token", self.call("/v1/whoami", billing))
        self.expect(403, "has no role", self.call("/v1/whoami", none))
        self.assertEqual(self.visible(session), ["shop-web"])
        ahead = bearer(self.token(age=-50, groups=["billing"]))
        self.assertEqual(self.visible(ahead), ["billing-db"])
        self.assertEqual(self.visible(self.session()), ["shop-web"], "a login is always the newest")
        self.expect(401, "get a new token", self.call("/v1/whoami", ahead))

    def test_second_cookie_does_not_replace_the_session(self):
        grant = {"code": "c", "nonce": "n", "code_verifier": "v", "redirect_uri": REDIRECT_URI}
        own, planted = (self.call("/v1/sso/corp/code", SAME_ORIGIN, grant).headers["Set-Cookie"].partition(";")[0]
                        for _ in range(2))
        self.assertEqual(self.call("/v1/whoami", {"Cookie": f"{own}; other=1"}).status, 200)
        self.assertEqual(self.call("/v1/whoami", {"Cookie": f"{planted}; {own}"}).status, 401)

    def test_session_without_a_role_is_locked_out(self):
        session = self.session()
        self.logctl("roles", "set", "shop-team", "--unmatch", "corp:groups=shop")
        for path in ("/metrics", "/v1/cluster", "/v1/whoami"):
            self.expect(401, "has no role", self.call(path, session))

    def test_withdrawn_key_or_audience_ends_only_its_own_logins(self):
        def trust(*keys):
            # Keys are told apart by their parameters, not by their IDs.
            text = json.dumps({"keys": [key.jwk | {"kid": "same"} for key in keys]})
            self.logctl("sso", "set", "corp", "--jwks-file", self.file("keys.json", text))

        second = SigningKey(self.directory, "second")
        trust(self.key, second)
        tokens = [self.token(key, groups=["shop"]) for key in (self.key, second)]
        cluster_key = self.logctl_json("sso", "ls")[0]["cluster_key"]
        ended, kept = (self.start_logctl("--jwt-file", self.file(f"{number}.jwt", token), "-e", self.node.endpoint,
                                         f"--cluster-key={cluster_key}", "tail", "-f", "shop-web")
                       for number, token in enumerate(tokens))
        for tail in (ended, kept):
            self.assertIn("a line of shop-web", tail.stdout.readline())
        trust(second)
        self.assertIn("JWT", ended.communicate(timeout=50)[0])
        self.assertEqual(self.call("/v1/whoami", bearer(tokens[0])).status, 401)
        self.logctl("append", "shop-web", stdin="after the withdrawal\n")
        self.assertIn("after the withdrawal", kept.stdout.readline())

        cached, started = bearer(self.token(second, groups=["shop"])), time.monotonic()
        self.assertEqual(self.visible(cached), ["shop-web"])
        self.logctl("sso", "set", "corp", "--audience", "other")
        self.wait_until(lambda: self.call("/v1/whoami", cached).status == 401, "it is refused")
        self.assertLess(time.monotonic() - started, 50, "only the cache has expired")

    def test_keys_survive_an_outage_but_not_an_empty_set(self):
        token, started = bearer(self.token(groups=["shop"])), time.monotonic()
        self.assertEqual(self.visible(token), ["shop-web"])
        # Each change of the settings makes a refresh due.
        self.published = lambda: (502, {})
        self.logctl("sso", "set", "corp", "--display-name", "One")
        self.wait_until(lambda: "keys remain trusted" in (self.directory / "log").read_text(), "the refresh fails")
        self.assertEqual(self.visible(bearer(self.token(groups=["shop"]))), ["shop-web"])
        self.published = lambda: (200, {"keys": []})
        self.logctl("sso", "set", "corp", "--display-name", "Two")
        self.wait_until(lambda: self.call("/v1/whoami", token).status != 200, "it is refused")
        self.assertLess(time.monotonic() - started, 50, "only the cache has expired")

    def test_tokens_do_not_queue_behind_a_provider_that_hangs(self):
        requested, released = threading.Event(), threading.Event()

        def hang():
            requested.set()
            released.wait(60)
            return 502, {}

        self.published = hang
        token = bearer(self.token())
        first = threading.Thread(target=self.call, args=("/v1/whoami", token))
        first.start()
        self.addCleanup(first.join)
        self.addCleanup(released.set)
        self.assertTrue(requested.wait(60))
        self.expect(503, "were requested less than", self.call("/v1/whoami", token))


class FirstFeatureLevel(ProviderCase):
    @classmethod
    def start_node(cls, directory, flags=()):
        """A cluster that is restored from a backup of version 1.0 has its level."""
        golden = node_case.TESTS / "compatibility/golden/1.0.0/amd64.tar.xz"
        for command in (["tar", "--no-same-owner", "-xf", golden],
                        [cls.programs / "logd", "restore", directory / "plain", "--data", "data"]):
            subprocess.run(command, cwd=directory, capture_output=True, check=True)
        return super().start_node(directory, flags)

    def test_new_settings_are_refused(self):
        for command in (("sso", "set", "corp", "--client-auth", "post"),
                        ("sso", "set", "corp", "--device-client-id", "tv"),
                        ("roles", "set", "shop-team", "--match", "corp:email=*@example.com")):
            self.assertIn("needs feature level 2", self.run_logctl(*command).stderr)

    def test_login_without_a_role_removes_the_user(self):
        session = self.session()
        self.expect(403, "has no role", self.call("/v1/whoami", bearer(self.token(age=60))))
        self.assertEqual(self.visible(session), ["shop-web"])
        self.expect(403, "has no role", self.log_in(groups=[]))
        self.assertEqual(self.call("/v1/whoami", session).status, 401)
        self.assertNotIn("corp.ada", self.logctl("users", "ls"))


if __name__ == "__main__":
    if not shutil.which("openssl"):
        print("SKIPPED: openssl is not installed")
        sys.exit(77)
    node_case.main()
