"""An identity provider that can send any claims and refuse any request."""

import base64
import http.server
import json
import time
import urllib.parse

from tests.harness import bearer, key_in
from tests.harness.sso import SigningKey, base64url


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


class ScriptedProvider:
    """The provider "corp" of a node, with a role for each team, until `cluster` is closed."""

    def __init__(self, node, cluster):
        server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), ProviderHandler)
        server.answer = self.answer
        cluster.serve(server)
        self.node = node
        self.endpoints = ["token", "userinfo", "device_authorization"]
        self.issuer = f"http://127.0.0.1:{server.server_port}"
        self.key = SigningKey(cluster.directory, "first")
        self.claims, self.user_info, self.forms = {"groups": ["shop"]}, (200, {}), []
        self.refusal = lambda path, form: None
        self.published = lambda: (200, {"keys": [self.key.jwk]})
        node.logctl("sso", "add", "corp", "--issuer", self.issuer, "--client-id", "web",
                    "--audience", "logs")
        cluster.callback(node.logctl, "sso", "rm", "corp", "-y")
        for team in ("shop", "billing"):
            node.logctl("roles", "add", f"{team}-team", "--read", f"{team}-*",
                        "--match", f"corp:groups={team}")
            cluster.callback(node.logctl, "roles", "rm", f"{team}-team", "-y")

    def answer(self, path, form):
        if path == "/.well-known/openid-configuration":
            return 200, {"issuer": self.issuer, "jwks_uri": f"{self.issuer}/keys"} | {
                f"{name}_endpoint": f"{self.issuer}/{name}" for name in self.endpoints}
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
        return 200, {"id_token": self.token(aud=client, nonce="n", **self.claims),
                     "access_token": "t"}

    def token(self, key=None, age=0, **claims):
        now = int(time.time())
        claims = {"iss": self.issuer, "aud": "logs", "sub": "ada", "iat": now - age,
                  "exp": now + 3600} | claims
        signed = ".".join(base64url(json.dumps(part).encode())
                          for part in ({"alg": "ES256"}, claims))
        return f"{signed}.{base64url((key or self.key).sign('ES256', signed.encode()))}"

    def log_in(self, **claims):
        self.claims = claims or self.claims
        code = self.node.call("/v1/sso/corp/device", {}).json()["device_code"]
        return self.node.call("/v1/sso/corp/token", {"device_code": code})

    def session(self, **claims):
        reply = self.log_in(**claims)
        assert reply.status == 200, reply.text
        return bearer(key_in(reply.text))
