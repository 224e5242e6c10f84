"""Tests `logctl ready` against a node, and against a plain HTTP server with scripted replies."""

import http.server
import socket
import subprocess
import threading

from node_case import NodeCase, main


class Ready(NodeCase):
    def ready(self, *words):
        """Runs without HOME, and with proxies that refuse connections."""
        proxies = {name: "http://127.0.0.1:1" for name in ("http_proxy", "https_proxy", "ALL_PROXY")}
        return subprocess.run([self.programs / "logctl", "ready", *words], env=proxies,
                              capture_output=True, text=True, timeout=90, check=False)

    def serve(self, *replies):
        """Returns the address of a server that sends these replies and repeats the last one."""
        requests = self.requests = []

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_GET(self):
                status, body = replies[min(len(requests), len(replies) - 1)]
                requests.append((self.path, self.headers["Authorization"]))
                self.send_response(status)
                self.send_header("Content-Length", str(len(body)))
                self.end_headers()
                self.wfile.write(body.encode())

            def log_message(self, *_):
                pass

        server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        self.addCleanup(server.server_close)
        self.addCleanup(server.shutdown)
        return f"127.0.0.1:{server.server_port}"

    def test_a_node_with_users_passes_without_credentials(self):
        self.logctl("users", "add", "root", "--admin")
        for url in f"localhost:{self.node.port()}", f"https://127.0.0.1:{self.node.port()}/":
            done = self.ready(url, "--wait", "60s")
            self.assertEqual(done.returncode, 0, done.stderr)
            self.assertEqual(self.ready(url, "--live").stdout, "ok\n")

    def test_plain_http_is_the_fallback_only_without_a_scheme(self):
        address = self.serve((200, "ok\n"))
        self.assertEqual(self.ready(address).stdout, "ok\n")
        self.assertEqual(self.ready(address, "--live").returncode, 0)
        self.assertEqual(self.ready(f"http://{address}/node1/readyz").returncode, 0)
        self.assertEqual(self.ready(f"https://{address}").returncode, 1)
        self.assertEqual(self.requests, [("/readyz", None), ("/livez", None), ("/node1/readyz", None)])

    def test_any_other_status_fails_with_the_reason(self):
        for status in 204, 302, 503:
            done = self.ready(self.serve((status, "" if status == 204 else "copying group 3\n")))
            self.assertEqual((done.returncode, done.stdout), (1, ""))
            self.assertIn(f"returned status {status}", done.stderr)
        self.assertIn("503: copying group 3\n", done.stderr)

    def test_a_closed_or_silent_port_fails(self):
        with socket.create_server(("127.0.0.1", 0)) as silent:
            for address in "127.0.0.1:1", f"127.0.0.1:{silent.getsockname()[1]}":
                done = self.ready(address, "--timeout", "200ms")
                self.assertEqual(done.returncode, 1)
                self.assertIn(f"no reply from https://{address}/readyz", done.stderr)

    def test_wait_retries_until_success_or_the_deadline(self):
        done = self.ready(self.serve((503, "starting\n"), (503, "starting\n"), (200, "ok\n")), "--wait", "60s")
        self.assertEqual((done.returncode, done.stdout), (0, "ok\n"))
        self.assertEqual(done.stderr.count("starting"), 1)
        self.assertEqual(self.ready(self.serve((503, "starting\n")), "--wait", "100ms").returncode, 1)

    def test_invalid_arguments_are_usage_errors(self):
        for words in ["ftp://node"], ["https://ben:secret@node"], ["--wait", "soon"], ["-e", "node:7400"]:
            done = self.ready(*words)
            self.assertEqual(done.returncode, 2, words)
            self.assertNotIn("secret", done.stderr)


if __name__ == "__main__":
    main()
