"""Tests keys that expire, JWTs, proxies, and logins with a real OpenID Connect provider.

TestPeople needs npm's oidc-provider; tests/harness/sso.py says how to install it.
"""

import concurrent.futures
import json
import re
import shutil
import socket
import time

import pytest

from tests.e2e.security.single_sign_on import (expect, own_logctl, start_logctl, start_with_streams,
                                               visible)
from tests.harness import bearer, call, key_in, output_of, wait_until
from tests.harness.kafka import Admin, batch_of
from tests.harness.loki import FORM
from tests.harness.network import basic
from tests.harness.receiver import LOCAL
from tests.harness.sso import (PROVIDER, REDIRECT_URI, SAME_ORIGIN, Person, SigningKey, base64url,
                               start_provider)

pytestmark = pytest.mark.needs("openssl")


@pytest.fixture(scope="class")
def node(class_cluster):
    return start_with_streams(class_cluster)


class TestExpiry:
    def test_expired_key_is_refused_by_every_protocol(self, node, cluster):
        node.logctl("users", "add", "ci", "--read", "shop-*", "--write", "shop-*")
        line = node.logctl("users", "keys", "add", "ci", "--expires", "10s")
        key, login = key_in(line), cluster.write_secret("ci.login", line)
        kafka = Admin(node.endpoint, "ci", key, node.ca_file())
        cluster.callback(kafka.file.close)
        assert kafka.produce("shop-web", batch_of()) == 0
        tail = start_logctl(cluster, "--login-file", login, "tail", "-f", "shop-web")
        assert "a line of shop-web" in tail.stdout.readline()
        assert "expires" in node.call("/v1/whoami", headers=bearer(key)).json()

        wait_until(lambda: node.call("/v1/streams", headers=bearer(key)).status == 401,
                   "it expires")
        assert kafka.produce("shop-web", batch_of()) == 29
        node.logctl("append", "shop-web", stdin="after the expiry\n")
        assert "after the expiry" not in tail.communicate(timeout=60)[0]
        expect(401, "this key of user 'ci' expired at",
               node.call("/v1/streams", headers=bearer(key)))
        assert "expired at" in node.run_logctl("streams", "ls", login=login).stderr
        assert "EXPIRES" in node.logctl("users", "ls")

    def test_logout_leaves_the_key_of_a_local_user_valid(self, node, cluster):
        local = node.add_user("ada.local", "--read", "other")
        assert own_logctl(cluster, "--login-file", local.file, "login")[0] == 0
        assert "no streams that you may see" in own_logctl(cluster, "streams", "ls")[1]
        assert "key is valid until" in own_logctl(cluster, "logout")[1]
        assert visible(node, bearer(local.key)) == []

    def test_one_administrator_keeps_a_permanent_key(self, node):
        node.logctl("users", "add", "temp", "--admin", "--expires", "1d")
        node.logctl("users", "keys", "add", "root", "--expires", "1d")
        assert "only administrator with a permanent key" in \
            node.run_logctl("users", "keys", "rm", "root", "1", "-y").stderr


class Kubernetes:
    """The issuer of the tokens of service accounts, which a node trusts."""

    ISSUER = "https://127.0.0.1:1/kubernetes"

    def __init__(self, node):
        self.node, directory = node, node.directory
        self.rsa = SigningKey(directory, "rsa", 2048)
        self.weak = SigningKey(directory, "weak", 1024)
        self.ec, self.foreign = SigningKey(directory, "ec"), SigningKey(directory, "foreign")
        self.encrypting = SigningKey(directory, "encrypting")
        self.keys = directory / "keys.json"
        self.keys.write_text(json.dumps({"keys": [self.rsa.jwk, self.weak.jwk, self.ec.jwk,
                                                  self.encrypting.jwk | {"use": "enc"}]}))
        node.logctl("sso", "add", "k8s", "--issuer", self.ISSUER, "--audience", "lignum",
                    "--jwks-file", self.keys)
        node.logctl("roles", "add", "agents", "--read", "shop-*", "--write", "shop-*",
                    "--match", "k8s:sub=system:serviceaccount:logs:*")
        self.cluster_key = node.logctl_json("sso", "ls")[0]["cluster_key"]

    def token(self, key=None, algorithm="RS256", header=None, **changes):
        key = key or self.rsa
        claims = {"iss": self.ISSUER, "aud": ["other", "lignum"], "exp": time.time() + 3600,
                  "sub": "system:serviceaccount:logs:agent"} | changes
        parts = ({"alg": algorithm, "kid": key.name} | (header or {}),
                 {name: value for name, value in claims.items() if value is not None})
        signed = ".".join(base64url(json.dumps(part).encode()) for part in parts)
        return f"{signed}.{base64url(key.sign(algorithm, signed.encode()))}"

    def with_jwt_file(self, token):
        file = self.node.directory / "token.jwt"
        file.with_suffix(".new").write_text(token + "\n")
        file.with_suffix(".new").rename(file)
        return "--jwt-file", file, f"--cluster-key={self.cluster_key}", "-e", self.node.endpoint


class TestPrograms:
    @pytest.fixture(scope="class", autouse=True)
    @classmethod
    def k8s(cls, node):
        return Kubernetes(node)

    def test_each_algorithm_is_accepted(self, node, k8s):
        for token in (k8s.token(), k8s.token(algorithm="PS256"), k8s.token(k8s.ec, "ES256")):
            assert visible(node, bearer(token)) == ["shop-web"]
            expect(403, "logctl roles set agents --read",
                   node.call("/v1/streams/billing-db/records", headers=bearer(token)))

    def test_bad_tokens_are_refused(self, node, k8s):
        good = k8s.token()
        assert visible(node, bearer(good)) == ["shop-web"]
        header, claims, signature = good.split(".")
        other_claims = k8s.token(sub="system:serviceaccount:logs:other").split(".")[1]
        unsigned = lambda token: token.rpartition(".")[0]
        now = time.time()
        bad = {
            "alg none": (k8s.token(algorithm="none"), "must be signed"),
            "HMAC with the public key": (k8s.token(algorithm="HS256"), "must be signed"),
            "RS512": (k8s.token(algorithm="RS512"), "must be signed"),
            "no algorithm": (k8s.token(header={"alg": None}), "must be signed"),
            "RSA key for ES256": (k8s.token(header={"alg": "ES256"}), "no key"),
            "changed claims": (f"{header}.{other_claims}.{signature}", "signature is wrong"),
            "no signature": (f"{header}.{claims}.", "signature is wrong"),
            "short signature": (unsigned(k8s.token(algorithm="PS256")) + ".AAAA",
                                "signature is wrong"),
            "ECDSA zeros": (f"{unsigned(k8s.token(k8s.ec, 'ES256'))}.{base64url(bytes(64))}",
                            "signature is wrong"),
            "foreign key": (k8s.token(k8s.foreign, "ES256", {"kid": "ec"}), "signature is wrong"),
            "unknown key": (k8s.token(k8s.foreign, "ES256"), "no key"),
            "embedded key": (k8s.token(k8s.foreign, "ES256", {"jwk": k8s.foreign.jwk, "kid": ""}),
                             "signature is wrong"),
            "1024-bit key": (k8s.token(k8s.weak), "no key"),
            "encryption key": (k8s.token(k8s.encrypting, "ES256"), "no key"),
            "critical extension": (k8s.token(header={"crit": ["x"], "x": 1}), "extension"),
            "logout token": (k8s.token(header={"typ": "logout+jwt"}), "neither"),
            "other issuer": (k8s.token(iss=k8s.ISSUER + "/"), "no provider"),
            "no issuer": (k8s.token(iss=None), "no provider"),
            "other audience": (k8s.token(aud="lignum2"), "no provider"),
            "no audience": (k8s.token(aud=None), "no provider"),
            "expired": (k8s.token(exp=now - 1), "expired at"),
            "no expiry": (k8s.token(exp=None), "no expiry"),
            "expiry as text": (k8s.token(exp="9999999999"), "not a time"),
            "huge expiry": (k8s.token(exp=1e300), "not a time"),
            "not yet valid": (k8s.token(nbf=now + 3000), "not valid before"),
            "issued in the future": (k8s.token(iat=now + 3000), "not valid before"),
            "no subject": (k8s.token(sub=None), "no subject"),
            "line break in subject": (k8s.token(sub="system:serviceaccount:logs:\n"), "printable"),
            "not base64": (f"{header}.{claims}!.{signature}", "cannot be decoded"),
            "not an object": (f"{header}.{base64url(b'[]')}.{signature}", "cannot be decoded"),
            "too large": (k8s.token(padding="x" * 12000), "more than"),
        }
        for name, (token, reason) in bad.items():
            reply = node.call("/v1/streams", key=token)
            assert reply.status == 401 and reason in reply.text, name
        assert signature not in node.log()

    def test_forbidden_issuer_is_a_warning_if_the_node_must_contact_it(self, node, k8s):
        added = node.run_logctl("sso", "add", "near", "--issuer", "https://localhost:1",
                                "--audience", "a")
        assert added.returncode == 0
        assert re.search(
            "warning: logins will fail, because .* is an internal address.*outbound.allow",
            added.stderr)
        assert "warning" not in node.run_logctl("sso", "set", "near",
                                                "--jwks-file", k8s.keys).stderr
        assert "warning" in node.run_logctl("sso", "set", "near", "--client-id", "a").stderr
        node.logctl("sso", "rm", "near", "-y")

    def test_token_without_role_is_refused_and_not_stored(self, node, k8s):
        expect(403, "has no role",
               node.call("/v1/streams", headers=bearer(k8s.token(sub="stranger"))))
        assert "stranger" not in node.logctl("users", "ls")

    def test_role_changes_apply_to_verified_tokens(self, node, k8s):
        node.logctl("roles", "add", "ci", "--read", "billing-*",
                    "--match", "k8s:repo.owner=example")
        token = bearer(k8s.token(sub="job", repo={"owner": "example"}))
        assert visible(node, token) == ["billing-db"]
        node.logctl("roles", "set", "ci", "--read", "shop-*", "--revoke", "read billing-*")
        assert visible(node, token) == ["shop-web"]
        node.logctl("roles", "set", "ci", "--unmatch", "k8s:repo.owner=example")
        expect(403, "has no role", node.call("/v1/streams", headers=token))

    def test_unverified_email_matches_no_role(self, node, k8s):
        node.logctl("roles", "add", "mail", "--read", "*", "--match", "k8s:email=ada@example.com")
        for verified, status in ((False, 403), (True, 200)):
            token = k8s.token(sub="mail", email="ada@example.com", email_verified=verified)
            assert node.call("/v1/streams", headers=bearer(token)).status == status

    def test_known_identity_causes_no_write(self, node, k8s):
        for number in range(3):
            visible(node, bearer(k8s.token(sub="system:serviceaccount:logs:quiet", jti=number)))
        assert len(re.findall("create session.*logs:quiet", node.log())) == 1

    def test_restore_keeps_providers_only_from_an_authenticated_backup(self, node, cluster, k8s):
        token = bearer(k8s.token())
        visible(node, token)
        backups = cluster.directory / "backups"
        backups.mkdir()
        node.logctl("backups", "create", backups)
        gone = ("--token-file", node.token, "--old-cluster-is-gone")
        for name, flags, status in (("copy", (), 401), ("successor", gone, 200)):
            restored = cluster.add_node(name=name, join=False)
            output_of(cluster.run(node.program, "restore", backups, "--data", restored.data,
                                  *flags))
            restored.start()
            wait_until(lambda: restored.call("/v1/streams", headers=token).status != 503,
                       "it serves")
            assert restored.call("/v1/streams", headers=token).status == status

    def test_jwt_file_needs_the_cluster_key_and_a_valid_token(self, cluster, k8s):
        flags = k8s.with_jwt_file(k8s.token(padding="x" * 5000))
        assert re.search(r"^k8s\.system_serviceaccount_logs_agent-",
                         own_logctl(cluster, *flags, "whoami")[1])
        assert own_logctl(cluster, *flags, "read", "billing-db")[0] == 4
        assert "needs --cluster-key" in own_logctl(cluster, *flags[:2], "whoami")[1]
        assert own_logctl(cluster, *flags[:2], "--cluster-key", "A" * 43, *flags[3:],
                          "whoami")[0] == 4
        assert "expired at" in own_logctl(cluster, *k8s.with_jwt_file(k8s.token(exp=1)),
                                          "whoami")[1]

    def test_connection_outlives_its_token_only_if_the_file_is_renewed(self, node, cluster, k8s):
        expires = time.time() + 8
        flags = k8s.with_jwt_file(k8s.token(exp=expires))
        stale = cluster.directory / "stale.jwt"
        shutil.copy(flags[1], stale)
        renewed, ended = (start_logctl(cluster, "--jwt-file", file, *flags[2:], "tail",
                                       "-f", "shop-web")
                          for file in (flags[1], stale))
        for tail in (renewed, ended):
            assert "a line of shop-web" in tail.stdout.readline()
        k8s.with_jwt_file(k8s.token())
        assert "expired at" in ended.communicate(timeout=60)[0]
        # Requests with the first token are served for 15 s more.
        wait_until(lambda: time.time() > expires + 16, "the grace period ends")
        node.logctl("append", "shop-web", stdin="after the renewal\n")
        assert any("after the renewal" in line for line in renewed.stdout)


class TestProxies:
    def test_only_a_proxy_can_name_a_user(self, node):
        proxy = bearer(node.add_user("gateway", "--impersonate").key)
        plain = bearer(node.add_user("plain").key)
        for team in ("shop", "billing"):
            node.logctl("roles", "add", team, "--read", f"{team}-*",
                        "--match", f"gateway:groups={team}-devs")
        ada = {"X-Forwarded-User": "ada@example.com", "X-Forwarded-Groups": "staff, shop-devs"}
        assert visible(node, proxy | ada) == ["shop-web"]
        expect(200, "a line of shop-web", node.call("/v1/streams/*/records", headers=proxy | ada))
        assert visible(node, proxy | ada | {"X-Forwarded-Groups": "billing-devs"}) == ["billing-db"]
        assert visible(node, proxy | ada) == ["shop-web"]
        assert visible(node, proxy) == []
        assert visible(node, plain | ada) == []
        assert node.call("/v1/whoami",
                         headers=bearer(node.cluster.admin.key) | ada).json()["user"] == "root"
        assert node.call("/v1/streams", headers=ada).status == 401
        expect(403, "has no role",
               node.call("/v1/streams", headers=proxy | {"X-Forwarded-User": "root"}))
        expect(401, "several",
               node.call("/v1/streams", headers=proxy | ada | {"x-forwarded-user": "ben"}))
        node.logctl("users", "set", "gateway", "--revoke", "impersonate")
        assert visible(node, proxy | ada) == []
        assert "gateway.ada" not in node.logctl("users", "ls")

    def test_anonymous_requests_do_not_displace_the_audit_events_of_proxied_users(self, node):
        proxy = bearer(node.add_user("edge", "--impersonate").key)
        node.logctl("roles", "add", "edge-readers", "--read", "shop-*",
                    "--match", "edge:groups=shop")
        for number in range(110):
            node.call("/v1/streams", headers={"User-Agent": f"flood{number}"})
        ada = proxy | {"X-Forwarded-User": "ada", "X-Forwarded-Groups": "shop"}
        assert node.call("/v1/streams/billing-db/records", headers=ada).status == 403
        wait_until(lambda: "edge.ada" in node.logctl("audit", "kind=refusal"),
                   "the refusal is recorded")
        changes = node.logctl("audit", "kind=change")
        assert "match edge:groups=shop, read shop-*" in changes
        assert "role edge-readers" in changes

    def test_the_members_of_a_role_share_its_alerts(self, node):
        proxy = bearer(node.add_user("portal", "--impersonate").key)
        for team in ("shop", "billing"):
            node.logctl("roles", "add", f"{team}-team", "--read", f"{team}-*",
                        "--match", f"portal:groups={team}")

        def member(name, groups):
            return proxy | {"X-Forwarded-User": name, "X-Forwarded-Groups": groups,
                            "Content-Type": "application/json"}

        def rules(headers):
            return [rule["name"]
                    for rule in node.call("/v1/alerts", headers=headers).json()["rules"]]

        ada = member("ada", "shop, billing")
        assert node.call("/v1/alerts", {"name": "one", "streams": ["shop-*"]},
                         ada).json()["owner"] == "shop-team"
        both = {"name": "both", "streams": ["shop-*", "billing-*"]}
        assert node.call("/v1/alerts", both, ada).json()["owner"].startswith("portal.ada")
        assert rules(ada) == ["both", "one"]
        assert rules(member("ben", "shop")) == ["one"]
        assert rules(member("eve", "billing")) == []
        other = {"name": "other", "streams": ["shop-*"], "owner": "shop-team"}
        expect(403, "owner", node.call("/v1/alerts", other, member("eve", "billing")))


class Corp:
    """A real provider, and three nodes that know it."""

    def __init__(self, cluster):
        self.node = node = start_with_streams(cluster, *LOCAL)
        # Not the metadata leader. The other node may not reach the provider.
        self.second = cluster.start_node("--groups", "1", *LOCAL)
        self.third = cluster.start_node("--groups", "1")
        self.issuer = start_provider(cluster)
        node.logctl("sso", "add", "corp", "--issuer", self.issuer, "--client-id", "lignum",
                    "--audience", "logs", "--display-name", "Example Corp")
        for team in ("shop", "billing"):
            node.logctl("roles", "add", team, "--read", f"{team}-*",
                        "--match", f"corp:groups={team}-devs")
        node.logctl("roles", "set", "shop", "--match", "corp:sub=robot")
        for each in (self.second, self.third):
            wait_until(lambda: "corp" in each.call("/v1/sso").ok().text,
                       "the nodes know the provider")

    def control(self, command):
        return int(call(f"{self.issuer}/control/{command}").ok().text)

    def authorize(self, person, provider="corp"):
        """Performs the page's steps up to the redirect, and returns the body for the last one."""
        reply = self.node.call(f"/v1/sso/{provider}/start", {"redirect_uri": REDIRECT_URI})
        assert reply.status == 200, reply.text
        started = reply.json()
        returned = Person(person).visit(started["url"])
        assert returned["state"] == started["state"]
        return {"code": returned["code"], "iss": returned["iss"], "redirect_uri": REDIRECT_URI,
                "nonce": started["nonce"], "code_verifier": started["code_verifier"]}

    def redeem(self, grant, provider="corp"):
        return self.second.call(f"/v1/sso/{provider}/code", grant, SAME_ORIGIN)

    def log_in(self, person, provider="corp"):
        reply = self.redeem(self.authorize(person, provider), provider)
        assert reply.status == 200, reply.text
        assert "lgn_" not in reply.text
        cookie, *attributes = reply.headers["Set-Cookie"].split("; ")
        assert {"HttpOnly", "Secure", "SameSite=Strict"} <= set(attributes)
        return {"Cookie": f"other=1; {cookie}"}

    def recorded_logins(self):
        return len(self.node.logctl_json("audit", 'action="create session"', "outcome=done"))

    def robot_token(self):
        return call(f"{self.issuer}/token", "grant_type=client_credentials&resource=urn:logs",
                    FORM | basic("robot", "robot")).ok().json()["access_token"]


@pytest.mark.needs(*PROVIDER)
class TestPeople:
    @pytest.fixture(scope="class")
    @classmethod
    def corp(cls, class_cluster):
        return Corp(class_cluster)

    @pytest.fixture
    def node(self, corp):
        return corp.node

    def test_colleagues_see_only_their_teams_streams_on_every_node(self, node, cluster, corp):
        assert {"name": "corp",
                "display_name": "Example Corp"} in node.call("/v1/sso").json()["providers"]
        ada, ben = corp.log_in("ada"), corp.log_in("ben")
        for each in (node, corp.second, corp.third):
            assert visible(each, ada) == ["shop-web"]
            assert visible(each, ben) == ["billing-db"]
        assert "billing" not in node.call("/v1/streams/*/records", headers=ada).text
        assert node.call("/v1/streams/billing-db/records", headers=ada).status == 403
        me = node.call("/v1/whoami", headers=ada).json()
        assert (me["display_name"], me["roles"], me["admin"]) == ("ada", ["shop"], False)
        kafka = Admin(node.endpoint, me["user"], key_in(ada["Cookie"]), node.ca_file())
        cluster.callback(kafka.file.close)
        assert list(kafka.metadata()) == ["shop-web"]
        expect(403, "has no role", corp.redeem(corp.authorize("eve")))

    def test_tampered_or_repeated_grant_is_refused(self, corp):
        for member, reason in (("nonce", "nonce"), ("code_verifier", "invalid_grant"),
                               ("iss", "'iss'")):
            expect(401, reason, corp.redeem(corp.authorize("ada") | {member: "x" * 43}))
        grant, logins = corp.authorize("ada"), corp.recorded_logins()
        expect(401, "'iss'", corp.redeem(grant | {"iss": ""}))
        assert corp.redeem(grant).status == 200
        expect(401, "invalid_grant", corp.redeem(grant))
        assert corp.recorded_logins() == logins + 1

    def test_cookie_is_useless_to_other_sites_and_after_logout(self, node, corp):
        ada, other_browser = corp.log_in("ada"), corp.log_in("ada")
        for headers, status in (({}, 401), ({"Origin": "https://evil.example"}, 403),
                                ({"Sec-Fetch-Site": "same-site"}, 401),
                                ({"Sec-Fetch-Site": "cross-site"}, 403)):
            assert node.call("/v1/logout", "", ada | headers).status == status, headers
        assert node.call("/v1/streams", headers=ada | {"Sec-Fetch-Site": "same-site"}).status == 401
        reply = node.call("/v1/logout", "", ada | SAME_ORIGIN)
        assert "Max-Age=0" in reply.headers["Set-Cookie"]
        refused = node.call("/v1/streams", headers=ada | {"X-Requested-With": "fetch"})
        assert (refused.status, refused.headers["WWW-Authenticate"][:6]) == (401, "Bearer")
        assert visible(node, other_browser) == ["shop-web"]

    def test_device_flow_logs_logctl_in_after_verifying_the_node(self, node, cluster, corp):
        address, logins = f"localhost:{corp.second.http_port}", corp.recorded_logins()
        assert "cannot verify the certificate" in own_logctl(cluster, "login", "--sso", address)[1]
        # 0.0.0.0 is not a loopback address, but reaches this machine.
        plain = f"http://0.0.0.0:{corp.second.http_port}"
        assert "needs https://" in own_logctl(cluster, "login", "--sso", plain)[1]
        login = start_logctl(cluster, "login", "--sso", address, "--ca-file", node.ca_file(),
                             "--provider", "corp")
        Person("ben").visit(next(line for line in login.stdout if corp.issuer in line).strip())
        assert re.search(r"logged in as corp\.ben-\w+: read billing-\*",
                         login.communicate(timeout=60)[0])
        assert "shop" not in own_logctl(cluster, "streams", "ls")[1]
        assert "a line of billing-db" in own_logctl(cluster, "read", "billing-db")[1]
        assert own_logctl(cluster, "roles", "ls")[0] == 4
        assert corp.recorded_logins() == logins + 1

        key = bearer(key_in((cluster.directory / "contexts.toml").read_text()))
        assert visible(node, key) == ["billing-db"]
        assert "key is revoked" in own_logctl(cluster, "logout")[1]
        assert node.call("/v1/streams", headers=key).status == 401

    def test_confidential_client_works_until_its_provider_is_removed(self, node, cluster, corp):
        secret = cluster.directory / "secret"
        secret.write_text("s3cret: +%&\n")
        node.logctl("sso", "add", "partner", "--issuer", corp.issuer, "--client-id", "confidential",
                    "--client-secret-file", secret)
        node.logctl("sso", "set", "partner", "--session-duration", "1h")
        node.logctl("roles", "set", "billing", "--match", "partner:groups=staff")
        ada = corp.log_in("ada", "partner")
        assert visible(node, ada) == ["billing-db"]
        assert "s3cret" not in node.logctl("sso", "ls", "-o", "json") + node.log()
        node.logctl("sso", "rm", "partner", "-y")
        assert node.call("/v1/streams", headers=ada).status == 401

    def test_private_provider_needs_outbound_allow(self, corp):
        expect(503, "outbound.allow", corp.third.call("/v1/sso/corp/device", {}))

    def test_rotated_key_is_fetched_and_forged_tokens_cause_few_fetches(self, node, corp):
        corp.log_in("ada")
        old = corp.robot_token()
        wait_until(lambda: node.call("/v1/streams", headers=bearer(old)).status == 200,
                   "it is accepted")
        unused = corp.robot_token()
        corp.control("rotate")
        assert visible(node, corp.log_in("ada")) == ["shop-web"]
        new = bearer(corp.robot_token())
        wait_until(lambda: node.call("/v1/streams", headers=new).status == 200,
                   "the new key is known")
        before, started = corp.control("count"), time.monotonic()
        for _ in range(30):
            assert node.call("/v1/streams", headers=bearer(unused)).status in (401, 503)
        assert corp.control("count") - before <= 1 + (time.monotonic() - started) // 10

    def test_outage_ends_no_session_and_exhausts_nothing(self, cluster, corp):
        ada, grant = corp.log_in("ada"), corp.authorize("ben")
        first, second = bearer(corp.robot_token()), bearer(corp.robot_token())
        wait_until(lambda: corp.second.call("/v1/streams", headers=first).status == 200,
                   "it is accepted")
        cluster.callback(corp.control, "recover")
        corp.control("fail")
        expect(503, "cannot use provider 'corp'", corp.redeem(grant))
        corp.control("hang")
        with concurrent.futures.ThreadPoolExecutor(40) as pool:
            flood = [pool.submit(corp.redeem, grant | {"code": "guessed"}) for _ in range(40)]
            assert next(concurrent.futures.as_completed(flood)).result().status == 429
            assert visible(corp.second, ada) == ["shop-web"]
            assert visible(corp.second, second) == ["shop-web"]
            corp.control("recover")
        assert corp.redeem(grant).status == 200

    def test_login_routes_refuse_large_bodies_unread(self, node):
        for header in ("Content-Length: 20000", "Transfer-Encoding: chunked"):
            with socket.create_connection(("127.0.0.1", node.http_port), 60) as connection:
                connection.sendall(
                    f"POST /v1/sso/corp/code HTTP/1.1\r\nHost: x\r\n{header}\r\n\r\n".encode())
                assert b" 401 " in connection.recv(100)
