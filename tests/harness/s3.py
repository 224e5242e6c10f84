"""A real S3 server, SeaweedFS, and a proxy that adds latency, injects faults and counts requests.

    python3 -m pip install --target build/seaweedfs -r tests/harness/s3_requirements.txt
"""

import collections
import contextlib
import http.client
import http.server
import json
import os
import random
import time
import unittest.mock

from tests.harness.network import free_port
from tests.harness.process import run, wait_until
from tests.harness.repository import ROOT

SEAWEED = ROOT / "build/seaweedfs/bin/weed"
KEY, SECRET, READER = "lignum", "s3cret/with+signs", "reader"

Request = collections.namedtuple("Request", "method path bytes")


def start_seaweed(cluster):
    """Starts the server, and returns its port when it has the bucket "backups"."""
    directory = cluster.directory / "seaweed"
    directory.mkdir()
    identities = [{"name": KEY, "actions": ["Admin", "Read", "Write", "List"]},
                  {"name": READER, "actions": ["Read", "List"]}]
    for each in identities:
        each["credentials"] = [{"accessKey": each["name"], "secretKey": SECRET}]
    (directory / "s3.json").write_text(json.dumps({"identities": identities}))
    ports = {f"-{part}.port{kind}": free_port()
             for part in ("s3", "master", "volume", "filer") for kind in ("", ".grpc")}
    process = cluster.spawn(
        SEAWEED, "server", f"-dir={directory}", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-s3",
        f"-s3.config={directory}/s3.json", "-s3.port.iceberg=0", "-s3.port.lance=0",
        "-s3.autoCreateBucket=false", "-master.telemetry=false", "-master.volumeSizeLimitMB=256",
        "-volume.max=40", "-volume.minFreeSpace=1MiB", "-volume.preStopSeconds=0",
        *[f"{name}={port}" for name, port in ports.items()], log="seaweed.log", cwd=directory)
    port = ports["-s3.port"]

    def accepts_objects():
        assert process.poll() is None, "SeaweedFS has ended"
        return put(port, "backups") and put(port, "backups/ready", "--data", "x")
    wait_until(accepts_objects, "SeaweedFS starts", 90)
    return port


def put(port, path, *more):
    """With curl, which repeats the request for each number of a range [1-9] in the path."""
    done = run(
        "curl", "-s", "--noproxy", "*", "-X", "PUT", "--aws-sigv4", "aws:amz:us-east-1:s3",
        "--user", f"{KEY}:{SECRET}", "-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD",
        "-H", "Content-Type: application/octet-stream", *more, f"http://127.0.0.1:{port}/{path}",
        text=False, timeout=None)
    return done.returncode == 0 and (b"<Error>" not in done.stdout
                                     or b"BucketAlready" in done.stdout)


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def handle(self):
        self.store = http.client.HTTPConnection("127.0.0.1", self.server.target)
        with contextlib.closing(self.store), \
                contextlib.suppress(OSError, http.client.HTTPException):
            super().handle()

    def forward(self):
        proxy = self.server
        length = int(self.headers.get("Content-Length", 0))
        sent = self.rfile.read(length)
        if len(sent) < length:
            raise ConnectionResetError
        time.sleep(proxy.latency)
        while proxy.fault == "hang":
            time.sleep(0.1)
        fault = proxy.fault if random.random() < proxy.share else None
        is_download = self.command == "GET" and "/data/" in self.path.partition("?")[0]
        if fault == "down":
            return self.refuse(503, "SlowDown")
        if fault == "denied":
            return self.refuse(403, "AccessDenied")
        if fault == "missing" and is_download:
            return self.refuse(404, "NoSuchKey")
        setting = proxy.settings.get(self.path.partition("?")[2].removesuffix("="))
        if setting is not None:
            return self.reply(200, {"Content-Length": len(setting)}, setting.encode())
        # The signature covers the Host header, so that is passed on unchanged.
        self.store.request(self.command, self.path, sent, dict(self.headers))
        reply = self.store.getresponse()
        body = reply.read()
        proxy.requests.append(Request(self.command, self.path, len(sent) + len(body)))
        headers = {name: value for name, value in reply.getheaders() if name != "Transfer-Encoding"}
        headers.setdefault("Content-Length", len(body))
        if fault == "corrupt" and is_download and body:
            body = bytearray(body)
            body[len(body) // 2] ^= 1
        if fault == "cut":
            if not body:
                raise ConnectionResetError
            body, self.close_connection = body[:len(body) // 2], True
        return self.reply(reply.status, headers, body)

    do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = forward

    def refuse(self, status, code):
        body = f"<Error><Code>{code}</Code></Error>".encode()
        self.reply(status, {"Date": self.date_time_string(), "Content-Length": len(body)}, body)

    def reply(self, status, headers, body):
        self.send_response_only(status)
        for name, value in headers.items():
            self.send_header(name, value)
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)


class FaultProxy(http.server.ThreadingHTTPServer):
    request_queue_size = 256
    # In seconds, for each request.
    latency = 0.03
    fault, share = None, 1

    def __init__(self, target, address=("127.0.0.1", 0), handler=Handler):
        super().__init__(address, handler)
        self.target = target
        # The requests that have reached the store.
        self.requests = []
        # XML documents that replace the bucket's own, by names such as "lifecycle".
        self.settings = {}

    @contextlib.contextmanager
    def failing(self, fault, share=1):
        """Applies a fault to this share of the requests.

        "down" and "denied" refuse them. "cut" carries them out, but loses the end of the reply.
        "missing" and "corrupt" affect the downloads of data objects. "hang" holds all requests
        until the fault ends.
        """
        self.fault, self.share = fault, share
        try:
            yield
        finally:
            self.fault = None


def start_proxied_store(cluster):
    """Returns the FaultProxy of a new store with the bucket "backups".

    Until `cluster` is closed, the environment points all child processes to the proxy.
    """
    proxy = cluster.serve(FaultProxy(start_seaweed(cluster)))
    cluster.enter_context(unittest.mock.patch.dict(os.environ))
    for name in [name for name in os.environ if name.startswith("AWS_")]:
        del os.environ[name]
    os.environ.update(AWS_ACCESS_KEY_ID=KEY, AWS_SECRET_ACCESS_KEY=SECRET, no_proxy="*",
                      AWS_ENDPOINT_URL=f"http://127.0.0.1:{proxy.server_port}",
                      AWS_EC2_METADATA_DISABLED="true",
                      LIGNUM_BACKUP_ENV=str(cluster.directory / "backup.env"))
    return proxy
