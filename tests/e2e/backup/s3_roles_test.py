"""IAM roles and virtual-hosted URLs, with one fake server for S3, STS, ECS and IMDSv2."""

import http.server
import json
import os
import time
import urllib.parse

import pytest

ROLES = "/latest/meta-data/iam/security-credentials/"
EMPTY, DENIED, UNAVAILABLE = 3, 4, 5


class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):  # noqa: N802
        length = int(self.headers["Content-Length"] or 0)
        form = urllib.parse.parse_qs(self.rfile.read(length).decode())
        status, body = self.server.answer(self, form)
        self.send_response(status)
        self.send_header("Content-Length", len(body))
        self.end_headers()
        self.wfile.write(body.encode())

    do_PUT = do_POST = do_GET  # noqa: N815

    def log_message(self, *_):
        pass


class Aws(http.server.HTTPServer):
    def __init__(self, cluster):
        super().__init__(("127.0.0.1", 0), Handler)
        self.cluster, self.url = cluster, f"http://localhost:{self.server_port}"
        self.token = cluster.directory / "token"
        self.token.write_text("a+b &\n")
        self.file = self.token.with_name("backup.env")
        self.web = {"AWS_WEB_IDENTITY_TOKEN_FILE": self.token,
                    "AWS_ROLE_ARN": "arn:aws:iam::1:role/x"}
        self.container = {"AWS_CONTAINER_CREDENTIALS_FULL_URI": self.url + "/container",
                          "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE": self.token}
        # The keys that were issued, that signed S3 requests, and that S3 refuses.
        self.issued, self.used, self.expired = [], [], []
        # The statuses of the next requests for a key, and the body of those replies.
        self.failures, self.failure_text = [], ""
        self.refusal = "ExpiredToken"
        self.lifetime = 3600
        # The tests of expiry sleep in this function, so that a key ages while logctl runs.
        self.on_first_use = lambda: None

    def answer(self, request, form):
        headers, token = request.headers, self.token.read_text().strip()
        if "Credential=" in headers.get("Authorization", ""):
            return self.answer_s3(request)
        if form.get("WebIdentityToken") == [token] and form["RoleArn"] == [
                self.web["AWS_ROLE_ARN"]]:
            return self.issue("web")
        if request.path == "/container" and headers["Authorization"] == token:
            return self.issue("container")
        if request.command == "PUT" and headers["X-aws-ec2-metadata-token-ttl-seconds"]:
            return 200, "session"
        has_session = headers["X-aws-ec2-metadata-token"] == "session"
        if has_session and request.path in (ROLES, ROLES + "x"):
            return (200, "x") if request.path == ROLES else self.issue("instance")
        return 401, ""

    def answer_s3(self, request):
        key = request.headers["Authorization"].split("Credential=")[1].split("/")[0]
        self.address = request.headers["Host"].split(":")[0] + request.path.split("?")[0]
        self.used.append(key)
        if len(self.used) == 1:
            self.on_first_use()
        token = request.headers["x-amz-security-token"]
        if key in self.expired or (key in self.issued and token != key):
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
        body = "".join(f"<{name}>{value}</{name}>"
                       for name, value in (fields | {"SessionToken": key}).items())
        for name in ("Credentials", "AssumeRoleWithWebIdentityResult",
                     "AssumeRoleWithWebIdentityResponse"):
            body = f"<{name}>{body}</{name}>"
        return 200, body

    def ls(self, code=EMPTY, text="there is no backup", **variables):
        """Returns the keys that signed requests, in order."""
        self.used = []
        env = dict.fromkeys(os.environ) | {
            "AWS_ENDPOINT_URL": self.url, "AWS_EC2_METADATA_SERVICE_ENDPOINT": self.url,
            "LIGNUM_BACKUP_ENV": self.file, "HOME": self.file.parent,
            "RES_OPTIONS": os.environ["RES_OPTIONS"]}
        done = self.cluster.run(self.cluster.programs / "logctl", "backups", "ls", "s3://bucket",
                                env=env | variables)
        assert done.returncode == code, done.stderr
        assert text in done.stderr
        assert "s3cret" not in done.stderr
        return list(dict.fromkeys(self.used))


@pytest.fixture
def aws(cluster):
    return cluster.serve(Aws(cluster))


def test_first_configured_source_is_used(aws):
    assert aws.ls(AWS_ACCESS_KEY_ID="key", AWS_SECRET_ACCESS_KEY="s3cret", **aws.web) == ["key"]
    assert aws.ls(**aws.web, **aws.container) == ["web0"]
    assert aws.ls(**aws.container) == ["container1"]
    assert aws.ls() == ["instance2"]


def test_failed_source_has_no_fallback(aws):
    aws.ls(DENIED, "set both", AWS_ACCESS_KEY_ID="key")
    aws.ls(DENIED, "AWS_WEB_IDENTITY_TOKEN_FILE", AWS_ROLE_ARN="x")
    aws.ls(DENIED, "AWS_ROLE_ARN", AWS_WEB_IDENTITY_TOKEN_FILE=aws.token)
    aws.ls(DENIED, "or an IAM role", AWS_EC2_METADATA_DISABLED="True")
    aws.ls(DENIED, "AWS_PROFILE", AWS_PROFILE="other")
    aws.ls(DENIED, "or an IAM role", AWS_EC2_METADATA_SERVICE_ENDPOINT="http://127.0.0.1:1")
    for source in (aws.web, aws.container, {}):
        aws.failures = [404]
        aws.ls(DENIED, "HTTP status 404", **source)
    assert aws.issued == []


def test_container_token_is_not_sent_in_plain_text_to_other_hosts(aws):
    # logctl takes these for other hosts, but they lead to the fake server. libcurl resolves the
    # names below localhost itself.
    urls = [f"http://{host}:{aws.server_port}/container"
            for host in ("0.0.0.0", "127.0.0.1.localhost", "localhost:1@0.0.0.0")]
    for url in *urls, "file:///x":
        aws.ls(DENIED, "loopback", **aws.container | {"AWS_CONTAINER_CREDENTIALS_FULL_URI": url})
    assert aws.issued == []
    aws.ls(DENIED, "line break", AWS_CONTAINER_CREDENTIALS_FULL_URI="http://127.0.0.2:1",
           AWS_CONTAINER_AUTHORIZATION_TOKEN="a\r\nHost: b")


def test_reason_of_the_source_is_shown(aws):
    aws.failures, aws.failure_text = [
        400], '{"code": "InvalidIdInRequest", "message": "no such task"}'
    aws.ls(DENIED, "no such task", **aws.container)
    aws.failures, aws.failure_text = [200] * 9, '{"Code": "Refused", "Message": "cannot assume"}'
    aws.ls(UNAVAILABLE, "cannot assume")


def test_expired_key_is_used_until_it_is_refused_with_any_code(aws):
    aws.lifetime = -60
    aws.on_first_use = lambda: time.sleep(1.1)
    assert aws.ls() == ["instance0"]
    aws.expired, aws.refusal = ["instance1"], "AccessDenied"
    assert aws.ls() == ["instance1", "instance2"]


def test_busy_source_is_asked_again(aws):
    aws.failures = [503, 429]
    aws.ls()
    aws.failures = [400]
    aws.failure_text = ("<ErrorResponse><Error><Code>InvalidIdentityToken</Code></Error>"
                        "</ErrorResponse>")
    aws.ls(**aws.web)
    aws.failures = [503] * 9
    aws.ls(UNAVAILABLE, "the container endpoint", **aws.container)


def test_refused_key_is_replaced_once_with_the_new_token(aws):
    aws.expired = ["web0", "web2", "web3"]
    assert aws.ls(**aws.web) == ["web0", "web1"]
    assert aws.ls(DENIED, "ExpiredToken", **aws.web) == ["web2", "web3"]


def test_refused_key_is_read_from_the_file_again(aws):
    aws.file.touch(0o600)
    aws.file.write_text("AWS_ACCESS_KEY_ID=old\nAWS_SECRET_ACCESS_KEY=s3cret\n")
    aws.expired = ["old"]
    aws.on_first_use = lambda: aws.file.write_text(aws.file.read_text().replace("old", "new"))
    assert aws.ls() == ["old", "new"]


def test_key_is_renewed_before_it_is_refused(aws):
    aws.lifetime = 6
    aws.on_first_use = lambda: time.sleep(3.1)
    assert aws.ls()[:2] == ["instance0", "instance1"]


def test_key_remains_in_use_if_its_renewal_fails(aws):
    aws.lifetime = 2
    aws.on_first_use = lambda: (aws.failures.extend([403] * 9), time.sleep(1.1))
    assert aws.ls() == ["instance0"]


def test_local_sources_bypass_the_proxy(aws):
    aws.ls(UNAVAILABLE, "cannot be reached", http_proxy="http://127.0.0.1:1")
    assert aws.issued == ["instance0"]


def test_addressing(aws):
    for style, address in (("", "localhost/bucket/"), ("virtual", "bucket.localhost/")):
        aws.ls(LIGNUM_S3_ADDRESSING=style)
        assert aws.address == address
    aws.ls(2, "LIGNUM_S3_ADDRESSING", LIGNUM_S3_ADDRESSING="host")
