r"""Runs both login flows against Keycloak, whose clients enforce PKCE.

The test needs Java, and is skipped unless KEYCLOAK_HOME names an unpacked distribution:

    mvn dependency:copy -Dartifact=org.keycloak:keycloak-quarkus-dist:26.7.3:tar.gz \
        -DoutputDirectory=build
    tar -C build -xf build/keycloak-quarkus-dist-26.7.3.tar.gz
    KEYCLOAK_HOME=$PWD/build/keycloak-26.7.3 ./dev test --all -R sso_keycloak
"""

import json
import os
import pathlib

import pytest

from tests.e2e.security.single_sign_on import (expect, own_logctl, start_logctl, start_with_streams,
                                               visible)
from tests.harness import bearer, call, free_port, key_in, wait_until
from tests.harness.loki import FORM
from tests.harness.receiver import LOCAL
from tests.harness.sso import REDIRECT_URI, SAME_ORIGIN, Person

pytestmark = pytest.mark.skipif(not os.environ.get("KEYCLOAK_HOME"),
                                reason="KEYCLOAK_HOME is not set")
SECRET = "s3cret: +%&"
CLIENT = {
    "redirectUris": [REDIRECT_URI],
    "attributes": {"pkce.code.challenge.method": "S256",
                   "oauth2.device.authorization.grant.enabled": "true"},
    "protocolMappers": [{"name": "groups", "protocol": "openid-connect",
                         "protocolMapper": "oidc-group-membership-mapper",
                         "config": {"claim.name": "groups", "full.path": "true",
                                    "userinfo.token.claim": "true"}}],
}
REALM = {
    "realm": "corp", "enabled": True, "oauth2DevicePollingInterval": 1,
    "groups": [{"name": "shop"}, {"name": "staff"}],
    "clients": [CLIENT | {"clientId": "public", "publicClient": True},
                CLIENT | {"clientId": "confidential", "publicClient": False, "secret": SECRET}],
    "users": [{"username": name, "enabled": True, "email": f"{name}@example.com", "firstName": name,
               "lastName": name, "groups": ["/shop", "/staff"],
               "credentials": [{"type": "password", "value": "x"}]}
              for name in ("ada", "ben")],
}


@pytest.fixture(scope="module")
def node(module_cluster):
    return start_with_streams(module_cluster, *LOCAL)


@pytest.fixture(scope="module")
def keycloak(module_cluster):
    """The URL of a server with REALM."""
    port, log = free_port(), module_cluster.directory / "keycloak.log"
    process = module_cluster.spawn(
        pathlib.Path(os.environ["KEYCLOAK_HOME"]).resolve() / "bin/kc.sh", "start-dev",
        "--db=dev-mem", "--http-host=127.0.0.1", f"--http-port={port}", log=log,
        # The optimizing compiler costs more CPU time than it saves in so short a run.
        env={"JAVA_OPTS_APPEND": "-XX:TieredStopAtLevel=1", "KC_BOOTSTRAP_ADMIN_USERNAME": "admin",
             "KC_BOOTSTRAP_ADMIN_PASSWORD": "admin"})
    wait_until(lambda: "Listening on" in log.read_text() or process.poll() is not None, seconds=600)
    assert process.poll() is None, "Keycloak has ended"
    url = f"http://127.0.0.1:{port}"
    administer(url, "POST", "", REALM)
    return url


def administer(keycloak, method, path, body=None):
    token = call(f"{keycloak}/realms/master/protocol/openid-connect/token",
                 "grant_type=password&client_id=admin-cli&username=admin&password=admin", FORM,
                 timeout=300).ok().json()["access_token"]
    reply = call(f"{keycloak}/admin/realms{path}", body, key=token, method=method, timeout=300)
    return json.loads(reply.ok().body or "null")


@pytest.fixture(autouse=True)
def provider(node, keycloak):
    node.logctl("sso", "add", "corp", "--issuer", f"{keycloak}/realms/corp",
                "--client-id", "public")
    node.logctl("roles", "add", "shop", "--read", "shop-*", "--match", "corp:groups=/shop")
    yield
    node.logctl("roles", "rm", "shop", "-y")
    node.logctl("sso", "rm", "corp", "-y")


def log_in_with_browser(node, person):
    started = node.call("/v1/sso/corp/start", {"redirect_uri": REDIRECT_URI}).json()
    returned = Person(person).visit(started["url"])
    assert returned["state"] == started["state"]
    return node.call("/v1/sso/corp/code", started | returned | {"redirect_uri": REDIRECT_URI},
                     SAME_ORIGIN)


def test_both_flows_work_with_each_kind_of_client(node, cluster, keycloak):
    secret = cluster.write_secret("secret", SECRET)
    for flags in (("--client-id", "public"),
                  ("--client-id", "confidential", "--client-secret-file", secret),
                  ("--client-auth", "basic"), ("--client-auth", "post"),
                  ("--device-client-id", "public")):
        node.logctl("sso", "set", "corp", *flags)
        reply = log_in_with_browser(node, "ada")
        expect(200, '"roles":["shop"]', reply)
        login = start_logctl(cluster, "login", "--sso", node.url)
        assert "Open this link" in login.stdout.readline()
        Person("ada").visit(next(line for line in login.stdout if keycloak in line).strip())
        assert f"logged in as {reply.json()['user']}: read shop-*" in \
            login.communicate(timeout=60)[0]
        assert "a line of shop-web" in own_logctl(cluster, "read", "shop-web")[1]


def test_device_flow_fails_without_the_right_verifier(node, keycloak):
    refused = call(f"{keycloak}/realms/corp/protocol/openid-connect/auth/device",
                   "client_id=public", FORM)
    assert refused.status >= 400
    assert "code_challenge" in refused.text
    started = node.call("/v1/sso/corp/device", {}).json()
    Person("ada").visit(started["verification_uri_complete"])
    prefix, verifier, code = started["device_code"].split(".", 2)
    expect(401, "PKCE",
           node.call("/v1/sso/corp/token", {"device_code": f"{prefix}.{verifier[::-1]}.{code}"}))


def test_login_after_removal_from_the_group_ends_the_session(node, keycloak):
    session = bearer(key_in(log_in_with_browser(node, "ben").headers["Set-Cookie"]))
    assert visible(node, session) == ["shop-web"]
    user = administer(keycloak, "GET", "/corp/users?username=ben")[0]["id"]
    group = administer(keycloak, "GET", "/corp/groups?search=shop")[0]["id"]
    administer(keycloak, "DELETE", f"/corp/users/{user}/groups/{group}")
    expect(403, "the claim 'groups' is '/staff'", log_in_with_browser(node, "ben"))
    assert node.call("/v1/streams", headers=session).status == 401
