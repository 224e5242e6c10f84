"""A webhook that receives the notifications of alerts. A node needs the flags LOCAL to reach it."""

import http.server
import json
import threading

LOCAL = ("--outbound-allow", "127.0.0.1")


class Receiver(http.server.ThreadingHTTPServer):
    """Keeps the requests that it gets. `statuses` has those of the next responses, by path."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            # On a busy machine, the sample lines can be late. The retry reads them again.
            if "not read in time" in str(body):
                self.send_error(503)
                return
            self.server.requests.append((self.path, self.headers, body))
            self.server.may_respond.wait()
            self.send_response((self.server.statuses.get(self.path) or [200]).pop(0))
            self.send_header("Location", "/redirected")
            self.end_headers()

        def log_message(self, *_):
            pass

    def __init__(self, cluster, tls=None):
        super().__init__(("127.0.0.1", 0), self.Handler)
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_side=True)
        self.requests, self.statuses = [], {}
        self.may_respond = threading.Event()
        self.may_respond.set()
        self.url = f"{'https' if tls else 'http'}://127.0.0.1:{self.server_port}"
        cluster.serve(self)

    def bodies(self, path):
        return [body for at, _, body in self.requests if at == path]

    def alerts(self, path, name):
        return [alert for body in self.bodies(path) for alert in body["alerts"]
                if alert["labels"]["alertname"] == name]
