"""SeaweedFS behind an HTTP proxy that adds the latency of Amazon S3, injects faults and counts requests."""

import collections
import contextlib
import http.client
import http.server
import os
import pathlib
import random
import sys
import tempfile
import threading
import time

from s3_test import KEY, ROOT, SECRET, start_seaweed

Request = collections.namedtuple("Request", "method path bytes")


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def handle(self):
        self.store = http.client.HTTPConnection("127.0.0.1", self.server.target)
        with contextlib.closing(self.store), contextlib.suppress(OSError, http.client.HTTPException):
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

    do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = forward  # noqa: N815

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

        "down" and "denied" refuse them. "cut" carries them out, but loses the end of the reply. "missing"
        and "corrupt" affect the downloads of data objects. "hang" holds all requests until the fault ends.
        """
        self.fault, self.share = fault, share
        try:
            yield
        finally:
            self.fault = None


@contextlib.contextmanager
def proxied_store():
    """Yields the proxy of a new store with the bucket "backups", and points child processes to it.

    Exits with 77 if SeaweedFS is not installed.
    """
    weed = ROOT / "build/seaweedfs/bin/weed"
    if not weed.exists():
        print("skipped: SeaweedFS is not installed; see tests/e2e/backup/s3_test.py")
        sys.exit(77)
    with contextlib.ExitStack() as stack:
        directory = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory()))
        server, port = start_seaweed(weed, directory)
        stack.callback(server.wait)
        stack.callback(server.kill)
        proxy = stack.enter_context(FaultProxy(port))
        threading.Thread(target=proxy.serve_forever, daemon=True).start()
        stack.callback(proxy.shutdown)
        for name in [name for name in os.environ if name.startswith("AWS_")]:
            del os.environ[name]
        os.environ.update(AWS_ACCESS_KEY_ID=KEY, AWS_SECRET_ACCESS_KEY=SECRET, no_proxy="*",
                          AWS_ENDPOINT_URL=f"http://127.0.0.1:{proxy.server_port}",
                          LIGNUM_BACKUP_ENV=str(directory / "backup.env"))
        yield proxy
