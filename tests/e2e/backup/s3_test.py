#!/usr/bin/env -S python3 -B
"""Backups in a real S3 server, SeaweedFS, behind a proxy that cuts connections.

    python3 -m pip install --target build/seaweedfs -r tests/harness/s3_requirements.txt
    tests/e2e/backup/s3_test.py build/dev/bin

Exits with 77 if SeaweedFS is not installed.
"""

import email.utils
import http.server
import json
import os
import pathlib
import random
import socket
import subprocess
import sys
import tempfile
import threading
import time

from s3_policies import Policies

ROOT = pathlib.Path(__file__).parents[3]
KEY, SECRET, READER = "lignum", "s3cret/with+signs", "reader"
EMPTY_LISTING = (b"HTTP/1.1 200 OK\r\nDate: Thu, 01 Jan 2026 00:00:00 GMT\r\nConnection: close\r\n"
                 b"Content-Length: 19\r\n\r\n<ListBucketResult/>")
findings = []
truncated = set()


def free_ports(count):
    sockets = [socket.create_server(("127.0.0.1", 0)) for _ in range(count)]
    ports = [each.getsockname()[1] for each in sockets]
    for each in sockets:
        each.close()
    return ports


def start_seaweed(program, directory):
    """Returns the process and its port, when it has the bucket "backups"."""
    identities = [{"name": KEY, "actions": ["Admin", "Read", "Write", "List"]},
                  {"name": READER, "actions": ["Read", "List"]}]
    for each in identities:
        each["credentials"] = [{"accessKey": each["name"], "secretKey": SECRET}]
    (directory / "s3.json").write_text(json.dumps({"identities": identities}))
    names = [f"-{part}.port{kind}" for part in ("s3", "master", "volume", "filer") for kind in ("", ".grpc")]
    ports = free_ports(len(names))
    with (directory / "weed.log").open("wb") as log:
        process = subprocess.Popen(
            [program, "server", f"-dir={directory}", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-s3",
             f"-s3.config={directory}/s3.json", "-s3.port.iceberg=0", "-s3.port.lance=0",
             "-s3.autoCreateBucket=false", "-master.telemetry=false", "-master.volumeSizeLimitMB=256",
             "-volume.max=40", "-volume.minFreeSpace=1MiB", "-volume.preStopSeconds=0",
             *[f"{name}={port}" for name, port in zip(names, ports)]],
            stdout=log, stderr=log, cwd=directory)
    deadline = time.monotonic() + 90
    while not (put(ports[0], "backups") and put(ports[0], "backups/ready", "--data", "x")):
        if process.poll() is not None or time.monotonic() > deadline:
            process.kill()
            sys.exit("SeaweedFS did not start:\n" + (directory / "weed.log").read_text()[-3000:])
        time.sleep(0.3)
    return process, ports[0]


def put(port, path, *more):
    """With curl, which repeats the request for each number of a range [1-9] in the path."""
    done = subprocess.run(
        ["curl", "-s", "--noproxy", "*", "-X", "PUT", "--aws-sigv4", "aws:amz:us-east-1:s3",
         "--user", f"{KEY}:{SECRET}", "-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD",
         "-H", "Content-Type: application/octet-stream", *more, f"http://127.0.0.1:{port}/{path}"],
        capture_output=True, check=False)
    return done.returncode == 0 and (b"<Error>" not in done.stdout or b"BucketAlready" in done.stdout)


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
            status, date, body = 403, date + 1200.5, "<Error><Code>RequestTimeTooSkewed</Code></Error>"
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
        headers.update({"Date": email.utils.formatdate(date, usegmt=True), "Content-Length": len(body)})
        for name, value in headers.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body.encode())

    def send_truncated(self):
        """Sends N bytes of the first response for the bucket "truncatedN", and all of the later ones."""
        length = int(self.path.split("/")[1].removeprefix("truncated"))
        self.wfile.write(EMPTY_LISTING if length in truncated else EMPTY_LISTING[:length])
        truncated.add(length)


def expect(command, environment, code, *texts):
    done = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=280,
                          check=False, stdin=subprocess.DEVNULL)
    said = done.stdout + done.stderr
    if done.returncode != code or not all(text in said for text in texts) or SECRET in said:
        findings.append(f"{command[1:]}: wanted {code} and {texts}, got {done.returncode}: {said}")
    return said


def check_messages(programs, directory, good):
    def ls(url, code, text, **changes):
        expect([programs / "logctl", "backups", "ls", url], good | changes, code, text)
    ls("s3://backups/empty", 3, "there is no backup")
    ls("s3://other/x", 3, "there is no bucket")
    ls("s3://backups/x", 4, "does not know the key", AWS_ACCESS_KEY_ID="nobody")
    ls("s3://backups/x", 4, "is not the secret", AWS_SECRET_ACCESS_KEY="wrong")
    ls("s3://backups/x", 4, "S3 needs AWS_ACCESS_KEY_ID", AWS_ACCESS_KEY_ID="")
    ls("s3://backups/x", 5, "cannot be reached", AWS_ENDPOINT_URL="http://127.0.0.1:1")
    fake_store = http.server.HTTPServer(("127.0.0.1", 0), FakeStore)
    threading.Thread(target=fake_store.serve_forever, daemon=True).start()
    there = f"http://127.0.0.1:{fake_store.server_port}"
    ls("s3://skewed", 5, " behind that of the store", AWS_ENDPOINT_URL=there)
    ls("s3://abroad", 3, "there is no backup", AWS_ENDPOINT_URL=there)
    ls("s3://website", 1, "does not reply like S3", AWS_ENDPOINT_URL=there)
    ls("s3://endless", 1, "does not reply like S3", AWS_ENDPOINT_URL=there)
    for length in range(len(EMPTY_LISTING)):
        ls(f"s3://truncated{length}", 3, "there is no backup", AWS_ENDPOINT_URL=there)
    keys = directory / "backup.env"
    keys.write_text(f"# ours\nAWS_ACCESS_KEY_ID={KEY}\nexport AWS_SECRET_ACCESS_KEY='{SECRET}'\n")
    for mode, code, text in ((0o644, 4, "chmod 600"), (0o600, 3, "there is no backup")):
        keys.chmod(mode)
        ls("s3://backups/x", code, text, AWS_ACCESS_KEY_ID="", AWS_SECRET_ACCESS_KEY="")


def check_long_lists(programs, port, good):
    """A page has 1,000 objects. A key that may only read deletes none."""
    cluster = "0" * 32
    put(port, f"backups/many/{cluster}/data/{'a' * 60}[1000-2099]", "--data", "x")
    remove = [programs / "logctl", "backups", "delete", "s3://backups/many", cluster, "--yes"]
    expect(remove, good | {"AWS_ACCESS_KEY_ID": READER}, 4, "may not DELETE")
    expect(remove, good, 0, "(1.1 KiB)")


def main():
    programs = pathlib.Path(sys.argv[1]).resolve()
    weed = ROOT / "build/seaweedfs/bin/weed"
    if not weed.exists():
        print(__doc__)
        return 77
    with tempfile.TemporaryDirectory() as directory:
        directory = pathlib.Path(directory)
        server, port = start_seaweed(weed, directory)
        try:
            good = {name: value for name, value in os.environ.items() if not name.startswith("AWS_")}
            good |= {"AWS_ACCESS_KEY_ID": KEY, "AWS_SECRET_ACCESS_KEY": SECRET, "no_proxy": "*",
                     "AWS_ENDPOINT_URL": f"http://127.0.0.1:{port}",
                     "LIGNUM_BACKUP_ENV": str(directory / "backup.env")}
            check_messages(programs, directory, good)
            check_long_lists(programs, port, good)
            (directory / "policies").mkdir()
            Policies(programs, directory / "policies", port, good, expect, findings).run()
            proxy = Proxy(port)
            good |= {"AWS_ENDPOINT_URL": f"http://127.0.0.1:{proxy.port}",
                     "LIGNUM_TEST_STORE": "s3://backups/lignum"}
            said = expect([programs / "restore_test", "--gtest_filter=Disaster.*"], good, 0, " 0 lost")
            print(*[line for line in said.splitlines() if "promised" in line], f"{proxy.cuts} connections cut")
        finally:
            server.kill()
            server.wait()
    print(*findings, f"{len(findings)} findings", sep="\n")
    return 1 if findings else 0


if __name__ == "__main__":
    random.seed(int(os.environ.get("LIGNUM_SEED", 1)))
    sys.exit(main())
