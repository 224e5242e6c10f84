#!/usr/bin/env -S python3 -B
"""IAM roles and virtual-hosted URLs, with one fake server for S3, STS, ECS and IMDSv2.

    tests/e2e/backup/s3_roles_test.py build/dev/bin
"""

import http.server
import json
import pathlib
import subprocess
import sys
import tempfile
import threading
import time
import unittest
import urllib.parse

LOGCTL = pathlib.Path(sys.argv.pop(1)).resolve() / "logctl"
ROLES = "/latest/meta-data/iam/security-credentials/"
EMPTY, DENIED, UNAVAILABLE = 3, 4, 5


class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):  # noqa: N802
        form = urllib.parse.parse_qs(self.rfile.read(int(self.headers["Content-Length"] or 0)).decode())
        status, body = self.server.answer(self, form)
        self.send_response(status)
        self.send_header("Content-Length", len(body))
        self.end_headers()
        self.wfile.write(body.encode())

    do_PUT = do_POST = do_GET  # noqa: N815

    def log_message(self, *_):
        pass


class Roles(unittest.TestCase):
    def setUp(self):
        server = self.enterContext(http.server.HTTPServer(("127.0.0.1", 0), Handler))
        server.answer = self.answer
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        self.addCleanup(server.shutdown)
        self.url = f"http://localhost:{server.server_port}"
        self.token = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory())) / "token"
        self.token.write_text("a+b &\n")
        self.file = self.token.with_name("backup.env")
        self.web = {"AWS_WEB_IDENTITY_TOKEN_FILE": self.token, "AWS_ROLE_ARN": "arn:aws:iam::1:role/x"}
        self.container = {"AWS_CONTAINER_CREDENTIALS_FULL_URI": self.url + "/container",
                          "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE": self.token}
        # The keys that were issued, that signed S3 requests, and that S3 refuses.
        self.issued, self.used, self.expired = [], [], []
        # The statuses of the next requests for a key, and the body of those replies.
        self.failures, self.failure_text = [], ""
        self.refusal = "ExpiredToken"
        self.lifetime = 3600
        self.on_first_use = lambda: None

    def answer(self, request, form):
        headers, token = request.headers, self.token.read_text().strip()
        if "Credential=" in headers.get("Authorization", ""):
            return self.answer_s3(request)
        if form.get("WebIdentityToken") == [token] and form["RoleArn"] == [self.web["AWS_ROLE_ARN"]]:
            return self.issue("web")
        if request.path == "/container" and headers["Authorization"] == token:
            return self.issue("container")
        if request.command == "PUT" and headers["X-aws-ec2-metadata-token-ttl-seconds"]:
            return 200, "session"
        if headers["X-aws-ec2-metadata-token"] == "session" and request.path in (ROLES, ROLES + "x"):
            return (200, "x") if request.path == ROLES else self.issue("instance")
        return 401, ""

    def answer_s3(self, request):
        key = request.headers["Authorization"].split("Credential=")[1].split("/")[0]
        self.address = request.headers["Host"].split(":")[0] + request.path.split("?")[0]
        self.used.append(key)
        if len(self.used) == 1:
            self.on_first_use()
        if key in self.expired or (key in self.issued and request.headers["x-amz-security-token"] != key):
            return 400, f"<Error><Code>{self.refusal}</Code></Error>"
        return 200, "<ListBucketResult/>"

    def issue(self, source):
        if self.failures:
            return self.failures.pop(), self.failure_text
        key = f"{source}{len(self.issued)}"
        self.issued.append(key)
        self.token.write_text(f"after {key}")
        fields = {"AccessKeyId": key, "SecretAccessKey": "s3cret",
                  "Expiration": time.strftime("%FT%TZ", time.gmtime(time.time() + self.lifetime))}
        if source != "web":
            return 200, json.dumps(fields | {"Token": key})
        body = "".join(f"<{name}>{value}</{name}>" for name, value in (fields | {"SessionToken": key}).items())
        for name in ("Credentials", "AssumeRoleWithWebIdentityResult", "AssumeRoleWithWebIdentityResponse"):
            body = f"<{name}>{body}</{name}>"
        return 200, body

    def ls(self, code=EMPTY, text="there is no backup", **variables):
        """Returns the keys that signed requests, in order."""
        self.used = []
        environment = {"AWS_ENDPOINT_URL": self.url, "AWS_EC2_METADATA_SERVICE_ENDPOINT": self.url,
                       "LIGNUM_BACKUP_ENV": self.file, "HOME": self.file.parent}
        done = subprocess.run([LOGCTL, "backups", "ls", "s3://bucket"], env=environment | variables,
                              capture_output=True, text=True, check=False)
        self.assertEqual(done.returncode, code, done.stderr)
        self.assertIn(text, done.stderr)
        self.assertNotIn("s3cret", done.stderr)
        return list(dict.fromkeys(self.used))

    def test_first_configured_source_is_used(self):
        self.assertEqual(self.ls(AWS_ACCESS_KEY_ID="key", AWS_SECRET_ACCESS_KEY="s3cret", **self.web), ["key"])
        self.assertEqual(self.ls(**self.web, **self.container), ["web0"])
        self.assertEqual(self.ls(**self.container), ["container1"])
        self.assertEqual(self.ls(), ["instance2"])

    def test_failed_source_has_no_fallback(self):
        self.ls(DENIED, "set both", AWS_ACCESS_KEY_ID="key")
        self.ls(DENIED, "AWS_WEB_IDENTITY_TOKEN_FILE", AWS_ROLE_ARN="x")
        self.ls(DENIED, "AWS_ROLE_ARN", AWS_WEB_IDENTITY_TOKEN_FILE=self.token)
        self.ls(DENIED, "or an IAM role", AWS_EC2_METADATA_DISABLED="True")
        self.ls(DENIED, "AWS_PROFILE", AWS_PROFILE="other")
        self.ls(DENIED, "or an IAM role", AWS_EC2_METADATA_SERVICE_ENDPOINT="http://127.0.0.1:1")
        for source in (self.web, self.container, {}):
            self.failures = [404]
            self.ls(DENIED, "HTTP status 404", **source)
        self.assertEqual(self.issued, [])

    def test_container_token_is_not_sent_in_plain_text_to_other_hosts(self):
        for url in ("http://192.0.2.1/", "http://127.0.0.1.example/", "http://localhost:1@192.0.2.1/", "file:///x"):
            self.ls(DENIED, "loopback", AWS_CONTAINER_CREDENTIALS_FULL_URI=url)
        self.ls(DENIED, "line break", AWS_CONTAINER_CREDENTIALS_FULL_URI="http://127.0.0.2:1",
                AWS_CONTAINER_AUTHORIZATION_TOKEN="a\r\nHost: b")

    def test_reason_of_the_source_is_shown(self):
        self.failures, self.failure_text = [400], '{"code": "InvalidIdInRequest", "message": "no such task"}'
        self.ls(DENIED, "no such task", **self.container)
        self.failures, self.failure_text = [200] * 9, '{"Code": "Refused", "Message": "cannot assume"}'
        self.ls(UNAVAILABLE, "cannot assume")

    def test_expired_key_is_used_until_it_is_refused_with_any_code(self):
        self.lifetime = -60
        self.on_first_use = lambda: time.sleep(1.1)
        self.assertEqual(self.ls(), ["instance0"])
        self.expired, self.refusal = ["instance1"], "AccessDenied"
        self.assertEqual(self.ls(), ["instance1", "instance2"])

    def test_busy_source_is_asked_again(self):
        self.failures = [503, 429]
        self.ls()
        self.failures = [400]
        self.failure_text = "<ErrorResponse><Error><Code>InvalidIdentityToken</Code></Error></ErrorResponse>"
        self.ls(**self.web)
        self.failures = [503] * 9
        self.ls(UNAVAILABLE, "the container endpoint", **self.container)

    def test_refused_key_is_replaced_once_with_the_new_token(self):
        self.expired = ["web0", "web2", "web3"]
        self.assertEqual(self.ls(**self.web), ["web0", "web1"])
        self.assertEqual(self.ls(DENIED, "ExpiredToken", **self.web), ["web2", "web3"])

    def test_refused_key_is_read_from_the_file_again(self):
        self.file.touch(0o600)
        self.file.write_text("AWS_ACCESS_KEY_ID=old\nAWS_SECRET_ACCESS_KEY=s3cret\n")
        self.expired = ["old"]
        self.on_first_use = lambda: self.file.write_text(self.file.read_text().replace("old", "new"))
        self.assertEqual(self.ls(), ["old", "new"])

    def test_key_is_renewed_before_it_is_refused(self):
        self.lifetime = 6
        self.on_first_use = lambda: time.sleep(3.1)
        self.assertEqual(self.ls()[:2], ["instance0", "instance1"])

    def test_key_remains_in_use_if_its_renewal_fails(self):
        self.lifetime = 2
        self.on_first_use = lambda: (self.failures.extend([403] * 9), time.sleep(1.1))
        self.assertEqual(self.ls(), ["instance0"])

    def test_local_sources_bypass_the_proxy(self):
        self.ls(UNAVAILABLE, "cannot be reached", http_proxy="http://127.0.0.1:1")
        self.assertEqual(self.issued, ["instance0"])

    def test_addressing(self):
        for style, address in (("", "localhost/bucket/"), ("virtual", "bucket.localhost/")):
            self.ls(LIGNUM_S3_ADDRESSING=style)
            self.assertEqual(self.address, address)
        self.ls(2, "LIGNUM_S3_ADDRESSING", LIGNUM_S3_ADDRESSING="host")


if __name__ == "__main__":
    unittest.main()
