"""Backups in a real S3 server, SeaweedFS, behind a proxy that cuts connections.

    python3 -m pip install --target build/seaweedfs -r tests/harness/s3_requirements.txt

Skipped if SeaweedFS is not installed.
"""

import email.utils
import http.server
import os
import random
import socket
import threading
import time

import pytest

from tests.e2e.backup.s3_policies import Policies, expect
from tests.harness.s3 import KEY, READER, SEAWEED, SECRET, put, start_seaweed

pytestmark = pytest.mark.needs(SEAWEED)

EMPTY_LISTING = (b"HTTP/1.1 200 OK\r\nDate: Thu, 01 Jan 2026 00:00:00 GMT\r\nConnection: close\r\n"
                 b"Content-Length: 19\r\n\r\n<ListBucketResult/>")
truncated = set()


class Proxy:
    """Forwards bytes, and occasionally closes a connection in the middle of a request or reply."""

    def __init__(self, port):
        self.target = port
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port = self.listener.getsockname()[1]
        self.cuts = 0
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        while True:
            near, _ = self.listener.accept()
            far = socket.create_connection(("127.0.0.1", self.target))
            for ends in ((near, far), (far, near)):
                ends[0].setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                threading.Thread(target=self.pump, args=ends, daemon=True).start()

    def pump(self, source, sink):
        try:
            while data := source.recv(1 << 20):
                if random.random() < 0.01:
                    self.cuts += 1
                    sink.sendall(data[:random.randrange(len(data))])
                    break
                sink.sendall(data)
            sink.shutdown(socket.SHUT_RDWR)
        except OSError:
            pass
        source.close()


class FakeStore(http.server.BaseHTTPRequestHandler):
    """Sends replies that SeaweedFS never does. The bucket name selects the reply."""

    def do_GET(self):  # noqa: N802
        status, date, headers, body = 200, time.time(), {}, "<html>Welcome</html>"
        if self.path.startswith("/skewed"):
            status, date = 403, date + 1200.5
            body = "<Error><Code>RequestTimeTooSkewed</Code></Error>"
        elif self.path.startswith("/abroad"):
            body = "<ListBucketResult></ListBucketResult>"
            if "/eu-north-1/" not in self.headers["Authorization"]:
                status, headers = 301, {"x-amz-bucket-region": "eu-north-1"}
        elif self.path.startswith("/truncated"):
            self.send_truncated()
            return
        elif self.path.startswith("/endless"):
            body = "<ListBucketResult><IsTruncated>true</IsTruncated></ListBucketResult>"
        self.send_response_only(status)
        headers.update({"Date": email.utils.formatdate(date, usegmt=True),
                        "Content-Length": len(body)})
        for name, value in headers.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body.encode())

    def send_truncated(self):
        """Sends N bytes of the first response for the bucket "truncatedN", and later ones whole."""
        length = int(self.path.split("/")[1].removeprefix("truncated"))
        self.wfile.write(EMPTY_LISTING if length in truncated else EMPTY_LISTING[:length])
        truncated.add(length)


@pytest.fixture(scope="module")
def port(module_cluster):
    return start_seaweed(module_cluster)


def test_messages(cluster, port):
    def ls(url, code, text, **changes):
        expect(cluster, port, ["logctl", "backups", "ls", url], code, text, **changes)
    ls("s3://backups/empty", 3, "there is no backup")
    ls("s3://other/x", 3, "there is no bucket")
    ls("s3://backups/x", 4, "does not know the key", AWS_ACCESS_KEY_ID="nobody")
    ls("s3://backups/x", 4, "is not the secret", AWS_SECRET_ACCESS_KEY="wrong")
    ls("s3://backups/x", 4, "S3 needs AWS_ACCESS_KEY_ID", AWS_ACCESS_KEY_ID="")
    ls("s3://backups/x", 5, "cannot be reached", AWS_ENDPOINT_URL="http://127.0.0.1:1")
    fake_store = cluster.serve(http.server.HTTPServer(("127.0.0.1", 0), FakeStore))
    there = f"http://127.0.0.1:{fake_store.server_port}"
    ls("s3://skewed", 5, " behind that of the store", AWS_ENDPOINT_URL=there)
    ls("s3://abroad", 3, "there is no backup", AWS_ENDPOINT_URL=there)
    ls("s3://website", 1, "does not reply like S3", AWS_ENDPOINT_URL=there)
    ls("s3://endless", 1, "does not reply like S3", AWS_ENDPOINT_URL=there)
    for length in range(len(EMPTY_LISTING)):
        ls(f"s3://truncated{length}", 3, "there is no backup", AWS_ENDPOINT_URL=there)
    keys = cluster.directory / "backup.env"
    keys.write_text(f"# ours\nAWS_ACCESS_KEY_ID={KEY}\nexport AWS_SECRET_ACCESS_KEY='{SECRET}'\n")
    for mode, code, text in ((0o644, 4, "chmod 600"), (0o600, 3, "there is no backup")):
        keys.chmod(mode)
        ls("s3://backups/x", code, text, AWS_ACCESS_KEY_ID="", AWS_SECRET_ACCESS_KEY="")


def test_long_lists(cluster, port):
    """A page has 1,000 objects. A key that may only read deletes none."""
    name = "0" * 32
    put(port, f"backups/many/{name}/data/{'a' * 60}[1000-2099]", "--data", "x")
    remove = ["logctl", "backups", "delete", "s3://backups/many", name, "--yes"]
    expect(cluster, port, remove, 4, "may not DELETE", AWS_ACCESS_KEY_ID=READER)
    expect(cluster, port, remove, 0, "(1.1 KiB)")


def test_policies(cluster, port):
    policies = Policies(cluster, port)
    policies.s3("PUT", "locked", "-H", "x-amz-bucket-object-lock-enabled: true")
    policies.check_locks()
    policies.check_attack()
    policies.check_lifecycle()


def test_disaster_while_connections_are_cut(cluster, port):
    random.seed(int(os.environ.get("LIGNUM_SEED", 1)))
    proxy = Proxy(port)
    said = expect(cluster, proxy.port, ["e2e_tests", "--gtest_filter=Disaster.*"], 0, " 0 lost",
                  LIGNUM_TEST_STORE="s3://backups/lignum")
    print(*[line for line in said.splitlines() if "promised" in line],
          f"{proxy.cuts} connections cut")
