"""Tests single sign-on against a provider that can send any claims and refuse any request."""

import hashlib
import json
import re
import threading
import time

import pytest

from tests.e2e.security.scripted_provider import ScriptedProvider
from tests.e2e.security.single_sign_on import expect, start_logctl, start_with_streams, visible
from tests.harness import ROOT, bearer, output_of, wait_until
from tests.harness.receiver import LOCAL
from tests.harness.sso import REDIRECT_URI, SAME_ORIGIN, SigningKey, base64url

pytestmark = pytest.mark.needs("openssl")


@pytest.fixture(scope="class")
def node(class_cluster):
    return start_with_streams(class_cluster, *LOCAL)


@pytest.fixture(autouse=True)
def provider(node, cluster):
    return ScriptedProvider(node, cluster)


class TestLogins:
    def test_each_flow_sends_the_configured_credentials(self, node, cluster, provider):
        basic, post = {"basic": "web:hush1"}, {"client_id": "web", "client_secret": "hush1"}
        for flags, code_flow, device_flow in (
                (("--client-secret-file", cluster.write_secret("one", "hush1")), basic,
                 basic | {"client_id": "web"}),
                (("--client-auth", "basic"), basic, basic),
                (("--client-auth", "post"), post, post),
                (("--device-client-id", "web"), post, {"client_id": "web"}),
                (("--device-client-id", "tv",
                  "--device-client-secret-file", cluster.write_secret("two", "hush2")),
                 post, {"client_id": "tv", "client_secret": "hush2"})):
            node.logctl("sso", "set", "corp", *flags)
            provider.forms.clear()
            expect(200, "shop",
                   node.call("/v1/sso/corp/code", {"code": "c", "nonce": "n", "code_verifier": "v",
                                                   "redirect_uri": REDIRECT_URI}, SAME_ORIGIN))
            provider.session()
            sent = [{name: form[name] for name in basic | post if name in form}
                    for form in provider.forms]
            assert sent == [code_flow, device_flow, device_flow], flags
        assert node.logctl_json("sso", "ls")[0]["device_client_id"] == "tv"
        assert "hush" not in node.logctl("sso", "ls", "-o", "json") + node.logctl("audit")
        assert "basic or post" in node.run_logctl("sso", "set", "corp",
                                                  "--client-auth", "jwt").stderr

    def test_device_flow_uses_pkce_only_if_the_provider_demands_it(self, provider):
        provider.session()
        assert "code_" not in str(provider.forms)
        provider.refusal = lambda path, form: (
            path != "/token" and form.get("code_challenge_method") != "S256"
            and (400, {"error": "invalid_request"}))
        provider.session()
        start, poll = provider.forms[-2:]
        assert start["code_challenge"] == \
            base64url(hashlib.sha256(poll["code_verifier"].encode()).digest())
        assert poll["device_code"] == "a.b"

    def test_rate_limit_of_the_provider_is_not_a_refusal(self, provider):
        provider.refusal = lambda path, form: path == "/token" and (429,
                                                                    {"error": "too_many_requests"})
        expect(503, "status 429", provider.log_in())

    def test_refusal_describes_the_claims(self, node, provider):
        refused = provider.log_in(groups=["/devs"], birthdate="1815-12-10")
        expect(403, "the claim 'groups' is '/devs'; the other claims are 'aud', 'birthdate'",
               refused)
        assert not re.search("1815|shop", refused.text)
        wait_until(lambda: "/devs" in node.logctl("audit"), "the refusal is recorded")
        expect(403, "overage claim '_claim_names'",
               provider.log_in(_claim_names={"groups": "src1"}))
        provider.user_info = 401, {}
        expect(403, "status 401 and no claims in JSON; there is no claim 'groups'",
               provider.log_in(name="Ada"))
        provider.session(groups=["shop"])
        assert re.search("outcome=done.*userinfo_endpoint returned status 401", node.log())
        expect(401, "elsewhere",
               node.call("/v1/whoami", headers=bearer(provider.token(aud="elsewhere"))))

    def test_id_token_may_be_as_large_as_the_response(self, node, provider):
        groups = [f"CN=Team {number},OU=Groups,DC=example,DC=com" for number in range(4000)]
        assert visible(node, provider.session(groups=[*groups, "shop"])) == ["shop-web"]

    def test_login_without_a_role_ends_the_sessions_for_good(self, node, provider):
        session = provider.session(sub="cy", groups=["shop"])
        token = bearer(provider.token(sub="cy", groups=["shop"]))
        assert visible(node, token) == ["shop-web"]
        for _ in range(2):
            expect(403, "has no role", provider.log_in(sub="cy", groups=[]))
        expect(401, "get a new token", node.call("/v1/whoami", headers=token))
        assert len(node.logctl_json("audit", 'action="end sessions"', "name=cy")) == 1
        assert visible(node, provider.session(sub="cy", groups=["shop"])) == ["shop-web"]
        assert node.call("/v1/whoami", headers=session).status == 401

    def test_login_with_too_many_matched_claims_ends_the_sessions(self, node, provider):
        session = provider.session()
        node.logctl("roles", "set", "billing-team",
                    *(f"--match=corp:groups={letter}*" for letter in "abcde"))
        expect(403, "the limit is", provider.log_in(groups=[letter * 1000 for letter in "abcde"]))
        assert node.call("/v1/whoami", headers=session).status == 401

    def test_older_tokens_keep_their_roles_after_a_promotion(self, node, provider):
        ages = {60: ["shop"], 50: ["billing"], 40: ["shop", "billing"], 30: ["shop", "billing"]}
        shop, billing, both, newest = (bearer(provider.token(sub="pods", age=age, groups=groups))
                                       for age, groups in ages.items())
        for token, streams in ((newest, ["billing-db", "shop-web"]), (shop, ["shop-web"]),
                               (billing, ["billing-db"]),
                               (both, ["billing-db", "shop-web"]), (shop, ["shop-web"])):
            assert visible(node, token) == streams
        assert visible(node, bearer(provider.token(sub="pods", age=20, groups=["shop"]))) == \
            ["shop-web"]
        assert visible(node, newest) == ["shop-web"], \
            "a demotion to the roles in use is recorded too"

    def test_older_token_gains_no_roles(self, node, provider):
        both, billing, none = (bearer(provider.token(age=60, groups=groups))
                               for groups in (["shop", "billing"], ["billing"], []))
        assert visible(node, both) == ["billing-db", "shop-web"]
        assert visible(node, bearer(provider.token(age=30, groups=["shop"]))) == ["shop-web"]
        assert visible(node, both) == ["shop-web"]
        session = provider.session()
        expect(401, "get a new token", node.call("/v1/whoami", headers=billing))
        expect(403, "has no role", node.call("/v1/whoami", headers=none))
        assert visible(node, session) == ["shop-web"]
        ahead = bearer(provider.token(age=-50, groups=["billing"]))
        assert visible(node, ahead) == ["billing-db"]
        assert visible(node, provider.session()) == ["shop-web"], "a login is always the newest"
        expect(401, "get a new token", node.call("/v1/whoami", headers=ahead))

    def test_second_cookie_does_not_replace_the_session(self, node):
        grant = {"code": "c", "nonce": "n", "code_verifier": "v", "redirect_uri": REDIRECT_URI}
        own, planted = (node.call("/v1/sso/corp/code", grant,
                                  SAME_ORIGIN).headers["Set-Cookie"].partition(";")[0]
                        for _ in range(2))
        assert node.call("/v1/whoami", headers={"Cookie": f"{own}; other=1"}).status == 200
        assert node.call("/v1/whoami", headers={"Cookie": f"{planted}; {own}"}).status == 401

    def test_session_without_a_role_is_locked_out(self, node, provider):
        session = provider.session()
        node.logctl("roles", "set", "shop-team", "--unmatch", "corp:groups=shop")
        for path in ("/metrics", "/v1/cluster", "/v1/whoami"):
            expect(401, "has no role", node.call(path, headers=session))

    def test_withdrawn_key_or_audience_ends_only_its_own_logins(self, node, cluster, provider):
        def trust(*keys):
            # Keys are told apart by their parameters, not by their IDs.
            text = json.dumps({"keys": [key.jwk | {"kid": "same"} for key in keys]})
            node.logctl("sso", "set", "corp",
                        "--jwks-file", cluster.write_secret("keys.json", text))

        second = SigningKey(cluster.directory, "second")
        trust(provider.key, second)
        tokens = [provider.token(key, groups=["shop"]) for key in (provider.key, second)]
        cluster_key = node.logctl_json("sso", "ls")[0]["cluster_key"]
        words = "-e", node.endpoint, f"--cluster-key={cluster_key}", "tail", "-f", "shop-web"
        files = (cluster.write_secret(f"{n}.jwt", token) for n, token in enumerate(tokens))
        ended, kept = (start_logctl(cluster, "--jwt-file", file, *words) for file in files)
        for tail in (ended, kept):
            assert "a line of shop-web" in tail.stdout.readline()
        trust(second)
        assert "JWT" in ended.communicate(timeout=50)[0]
        assert node.call("/v1/whoami", headers=bearer(tokens[0])).status == 401
        node.logctl("append", "shop-web", stdin="after the withdrawal\n")
        assert "after the withdrawal" in kept.stdout.readline()

        cached, started = bearer(provider.token(second, groups=["shop"])), time.monotonic()
        assert visible(node, cached) == ["shop-web"]
        node.logctl("sso", "set", "corp", "--audience", "other")
        wait_until(lambda: node.call("/v1/whoami", headers=cached).status == 401, "it is refused")
        assert time.monotonic() - started < 50, "only the cache has expired"

    def test_keys_survive_an_outage_but_not_an_empty_set(self, node, provider):
        token, started = bearer(provider.token(groups=["shop"])), time.monotonic()
        assert visible(node, token) == ["shop-web"]
        # Each change of the settings makes a refresh due.
        provider.published = lambda: (502, {})
        node.logctl("sso", "set", "corp", "--display-name", "One")
        node.wait_for_log("keys remain trusted")
        assert visible(node, bearer(provider.token(groups=["shop"]))) == ["shop-web"]
        provider.published = lambda: (200, {"keys": []})
        node.logctl("sso", "set", "corp", "--display-name", "Two")
        wait_until(lambda: node.call("/v1/whoami", headers=token).status != 200, "it is refused")
        assert time.monotonic() - started < 50, "only the cache has expired"

    def test_tokens_do_not_queue_behind_a_provider_that_hangs(self, node, cluster, provider):
        requested, released = threading.Event(), threading.Event()

        def hang():
            requested.set()
            released.wait(60)
            return 502, {}

        provider.published = hang
        token = bearer(provider.token())
        first = threading.Thread(target=node.call, args=("/v1/whoami", None, token))
        first.start()
        cluster.callback(first.join)
        cluster.callback(released.set)
        assert requested.wait(60)
        expect(503, "were requested less than", node.call("/v1/whoami", headers=token))


class TestFirstFeatureLevel:
    @pytest.fixture(scope="class")
    @classmethod
    def node(cls, class_cluster, programs):
        """A cluster that is restored from a backup of version 1.0 has its level."""
        golden = ROOT / "tests/compatibility/golden/1.0.0/amd64.tar.xz"
        directory = class_cluster.directory / "node1"
        directory.mkdir()
        for command in (["tar", "--no-same-owner", "-xf", golden],
                        [programs / "logd", "restore", directory / "plain", "--data", "data"]):
            output_of(class_cluster.run(*command, cwd=directory))
        return start_with_streams(class_cluster, *LOCAL)

    def test_new_settings_are_refused(self, node):
        for command in (("sso", "set", "corp", "--client-auth", "post"),
                        ("sso", "set", "corp", "--device-client-id", "tv"),
                        ("roles", "set", "shop-team", "--match", "corp:email=*@example.com")):
            assert "needs feature level 2" in node.run_logctl(*command).stderr

    def test_login_without_a_role_removes_the_user(self, node, provider):
        session = provider.session()
        expect(403, "has no role", node.call("/v1/whoami", headers=bearer(provider.token(age=60))))
        assert visible(node, session) == ["shop-web"]
        expect(403, "has no role", provider.log_in(groups=[]))
        assert node.call("/v1/whoami", headers=session).status == 401
        assert "corp.ada" not in node.logctl("users", "ls")
