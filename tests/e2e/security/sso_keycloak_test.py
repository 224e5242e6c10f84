"""Runs both login flows against Keycloak, whose clients enforce PKCE.

The test needs Java, and is skipped unless KEYCLOAK_HOME names an unpacked distribution:

    mvn dependency:copy -Dartifact=org.keycloak:keycloak-quarkus-dist:26.7.3:tar.gz -DoutputDirectory=build
    tar -C build -xf build/keycloak-quarkus-dist-26.7.3.tar.gz
    KEYCLOAK_HOME=$PWD/build/keycloak-26.7.3 ./dev test --all -R sso_keycloak
"""

import json
import os
import pathlib
import signal
import socket
import subprocess
import sys
import time
import urllib.error
import urllib.request

import node_case
from sso_test import REDIRECT_URI, SAME_ORIGIN, Browser, SsoCase, bearer, key_in

SECRET = "s3cret: +%&"
CLIENT = {
    "redirectUris": [REDIRECT_URI],
    "attributes": {"pkce.code.challenge.method": "S256", "oauth2.device.authorization.grant.enabled": "true"},
    "protocolMappers": [{"name": "groups", "protocol": "openid-connect", "protocolMapper": "oidc-group-membership-mapper",
                         "config": {"claim.name": "groups", "full.path": "true", "userinfo.token.claim": "true"}}],
}
REALM = {
    "realm": "corp", "enabled": True, "oauth2DevicePollingInterval": 1,
    "groups": [{"name": "shop"}, {"name": "staff"}],
    "clients": [CLIENT | {"clientId": "public", "publicClient": True},
                CLIENT | {"clientId": "confidential", "publicClient": False, "secret": SECRET}],
    "users": [{"username": name, "enabled": True, "email": f"{name}@example.com", "firstName": name, "lastName": name,
               "groups": ["/shop", "/staff"], "credentials": [{"type": "password", "value": "x"}]}
              for name in ("ada", "ben")],
}


class Keycloak(SsoCase):
    flags = ("--outbound-allow", "127.0.0.1")

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.url = cls.start_keycloak()
        cls.administer("POST", "", REALM)
        (cls.directory / "secret").write_text(SECRET)

    @classmethod
    def start_keycloak(cls):
        with socket.create_server(("127.0.0.1", 0)) as unused:
            port = unused.getsockname()[1]
        log = cls.directory / "keycloak.log"
        with log.open("wb") as output:
            process = subprocess.Popen(
                [pathlib.Path(os.environ["KEYCLOAK_HOME"]) / "bin/kc.sh", "start-dev", "--db=dev-mem",
                 "--http-host=127.0.0.1", f"--http-port={port}"],
                # The optimizing compiler costs more CPU time than it saves in so short a run.
                env=os.environ | {"JAVA_OPTS_APPEND": "-XX:TieredStopAtLevel=1",
                                  "KC_BOOTSTRAP_ADMIN_USERNAME": "admin", "KC_BOOTSTRAP_ADMIN_PASSWORD": "admin"},
                stdout=output, stderr=output, start_new_session=True)
        cls.addClassCleanup(process.wait)
        cls.addClassCleanup(os.killpg, process.pid, signal.SIGKILL)
        deadline = time.monotonic() + 600
        while "Listening on" not in log.read_text():
            assert process.poll() is None and time.monotonic() < deadline, log.read_text()
            time.sleep(0.5)
        return f"http://127.0.0.1:{port}"

    @classmethod
    def ask(cls, path, data, headers=None, method="POST"):
        request = urllib.request.Request(cls.url + path, data, headers or {}, method=method)
        with Browser("").opener.open(request, timeout=300) as reply:
            return json.loads(reply.read() or "null")

    @classmethod
    def administer(cls, method, path, body=None):
        token = cls.ask("/realms/master/protocol/openid-connect/token",
                        b"grant_type=password&client_id=admin-cli&username=admin&password=admin")["access_token"]
        return cls.ask(f"/admin/realms{path}", body and json.dumps(body).encode(),
                       bearer(token) | {"Content-Type": "application/json"}, method)

    def setUp(self):
        self.logctl("sso", "add", "corp", "--issuer", f"{self.url}/realms/corp", "--client-id", "public")
        self.addCleanup(self.logctl, "sso", "rm", "corp", "-y")
        self.logctl("roles", "add", "shop", "--read", "shop-*", "--match", "corp:groups=/shop")
        self.addCleanup(self.logctl, "roles", "rm", "shop", "-y")

    def log_in_with_browser(self, person):
        started = self.call("/v1/sso/corp/start", body={"redirect_uri": REDIRECT_URI}).json()
        returned = Browser(person).visit(started["url"])
        self.assertEqual(returned["state"], started["state"])
        return self.call("/v1/sso/corp/code", SAME_ORIGIN, started | returned | {"redirect_uri": REDIRECT_URI})

    def test_both_flows_work_with_each_kind_of_client(self):
        for flags in (("--client-id", "public"),
                      ("--client-id", "confidential", "--client-secret-file", self.directory / "secret"),
                      ("--client-auth", "basic"), ("--client-auth", "post"), ("--device-client-id", "public")):
            with self.subTest(flags):
                self.logctl("sso", "set", "corp", *flags)
                reply = self.log_in_with_browser("ada")
                self.expect(200, '"roles":["shop"]', reply)
                login = self.start_logctl("login", "--sso", f"http://127.0.0.1:{self.node.port()}")
                self.assertIn("Open this link", login.stdout.readline())
                Browser("ada").visit(next(line for line in login.stdout if self.url in line).strip())
                self.assertIn(f"logged in as {reply.json()['user']}: read shop-*", login.communicate(timeout=60)[0])
                self.assertIn("a line of shop-web", self.own_logctl("read", "shop-web")[1])

    def test_device_flow_fails_without_the_right_verifier(self):
        with self.assertRaises(urllib.error.HTTPError) as refused:
            self.ask("/realms/corp/protocol/openid-connect/auth/device", b"client_id=public")
        with refused.exception as reply:
            self.assertIn(b"code_challenge", reply.read())
        started = self.call("/v1/sso/corp/device", body={}).json()
        Browser("ada").visit(started["verification_uri_complete"])
        prefix, verifier, code = started["device_code"].split(".", 2)
        self.expect(401, "PKCE", self.call("/v1/sso/corp/token", body={"device_code": f"{prefix}.{verifier[::-1]}.{code}"}))

    def test_login_after_removal_from_the_group_ends_the_session(self):
        session = bearer(key_in(self.log_in_with_browser("ben").headers["Set-Cookie"]))
        self.assertEqual(self.visible(session), ["shop-web"])
        user = self.administer("GET", "/corp/users?username=ben")[0]["id"]
        group = self.administer("GET", "/corp/groups?search=shop")[0]["id"]
        self.administer("DELETE", f"/corp/users/{user}/groups/{group}")
        self.expect(403, "the claim 'groups' is '/staff'", self.log_in_with_browser("ben"))
        self.assertEqual(self.call("/v1/streams", session).status, 401)


if __name__ == "__main__":
    if not os.environ.get("KEYCLOAK_HOME"):
        print(f"SKIPPED: {__doc__.split(chr(10), 2)[2]}")
        sys.exit(77)
    node_case.main()
