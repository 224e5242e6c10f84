#!/usr/bin/env -S python3 -B
"""A node behind a reverse proxy on its machine. Without nginx, the recipe in docs/http.md is skipped.

    tests/server/http/proxy_test.py build/dev/bin
"""

import http.client
import os
import shutil
import socket
import ssl
import subprocess
import unittest
import unittest.mock

from http_case import HttpCase, code_blocks, main, programs, wait_until
from node import Node

NGINX = shutil.which("nginx", path=os.environ["PATH"] + ":/usr/sbin")
PROXIED = {"Host": "logs.example.com", "X-Forwarded-For": "192.0.2.7", "X-Forwarded-Proto": "https"}
RECORDS = "/v1/streams/app/records"


def hsts_of(case, path, host):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    connection = http.client.HTTPSConnection("127.0.0.1", case.node.port(), timeout=60, context=context)
    case.addCleanup(connection.close)
    connection.request("GET", path, None, {"Host": host, "Authorization": f"Bearer {case.admin}"})
    return connection.getresponse().headers["Strict-Transport-Security"]


class WithUsers(HttpCase):
    def test_every_kind_of_reply_has_the_security_headers(self):
        self.call(RECORDS, b"line", key=self.admin)
        for path in "/", "/livez", "/missing", "/v1/streams", RECORDS:
            headers = self.call(path, headers=PROXIED, key=self.admin).headers
            self.assertEqual(headers.get_all("X-Content-Type-Options"), ["nosniff"], path)
            self.assertEqual(headers.get_all("Cache-Control"), ["no-cache" if path == "/" else "no-store"], path)
            self.assertNotIn("Strict-Transport-Security", headers, path)
            self.assertEqual(hsts_of(self, path, "logs.example.com"), "max-age=31536000", path)
        self.assertIsNone(hsts_of(self, "/", "localhost:7402"))

    def test_any_host_is_served_with_a_login(self):
        for path in "/", "/livez", "/readyz":
            self.assertEqual(self.call(path, headers=PROXIED).status, 200, path)
        self.assertEqual(self.call("/v1/streams", headers=PROXIED).status, 401)
        self.assertEqual(self.call("/v1/streams", headers=PROXIED, key=self.admin).status, 200)

    def test_only_the_origin_of_the_proxy_may_write(self):
        own, replaced = {"Origin": "https://logs.example.com"}, {"Host": "127.0.0.1:7402"}
        for status, headers in [
                (200, own), (200, own | {"Host": "Logs.Example.com:443"}),
                (200, own | replaced | {"X-Forwarded-Host": "logs.example.com"}),
                (200, own | replaced | {"Sec-Fetch-Site": "same-origin"}), (403, own | replaced),
                (403, {"Origin": "https://logs.example.com:8443"}), (403, {"Origin": "null"}),
                (403, {"Origin": "https://evil.example.com", "Sec-Fetch-Site": "same-site"})]:
            self.assertEqual(self.call(RECORDS, b"line", PROXIED | headers, self.admin).status, status, headers)

    @unittest.skipUnless(NGINX, "nginx is not installed")
    def test_nginx_recipe_passes_large_bodies_followers_and_websockets(self):
        with socket.create_server(("127.0.0.1", 0)) as free:
            port = free.getsockname()[1]
        recipe, _ = code_blocks("http.md", "nginx")
        paths = "".join(f"{kind}_temp_path {kind};" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
        (self.directory / "nginx.conf").write_text(
            f"daemon off; master_process off; pid pid; events {{}} http {{ access_log off; {paths} "
            f"server {{ listen 127.0.0.1:{port}; {recipe.replace(':7402', f':{self.node.port()}')} }} }}")
        nginx = subprocess.Popen([NGINX, "-p", self.directory, "-c", "nginx.conf", "-e", "stderr"])
        self.addCleanup(nginx.wait)
        self.addCleanup(nginx.kill)
        wait_until((self.directory / "pid").exists, "nginx")
        browser = {"Host": f"logs.example.com:{port}", "Origin": f"http://logs.example.com:{port}"}
        path = "/v1/streams/nginx/records"
        self.assertEqual(self.call(path, (b"x" * 999 + b"\n") * 2000, browser, self.admin, port).status, 200)
        self.assertEqual(self.call(path, b"the last line", browser, self.admin, port).status, 200)

        def begin(target, headers):
            connection = http.client.HTTPConnection("127.0.0.1", port, timeout=30)
            self.addCleanup(connection.close)
            connection.request("GET", target, None, browser | headers | {"Authorization": f"Bearer {self.admin}"})
            return connection.getresponse()
        self.assertIn(b"the last line", begin(path + "?follow=true&last=1", {}).readline())
        upgrade = {"Connection": "Upgrade", "Upgrade": "websocket", "Sec-WebSocket-Version": "13",
                   "Sec-WebSocket-Key": "AAAAAAAAAAAAAAAAAAAAAA=="}
        self.assertEqual(begin("/loki/api/v1/tail?query=%7Bstream%3D%22nginx%22%7D", upgrade).status, 101)


class WithoutUsers(HttpCase):
    has_users = False

    @classmethod
    def flags(cls):
        return ["--tls-names", "logs.example.com,*.logs.test"]

    def test_only_known_host_names_are_served(self):
        for status, host in [(200, "logs.example.com:7402"), (200, "A.logs.test"), (200, "[::1]:7402"),
                             (403, "evil.example"), (403, "logs.example.com.evil.example")]:
            for path in "/readyz", "/v1/streams":
                reply = self.call(path, headers={"Host": host, "Sec-Fetch-Site": "same-origin"})
                self.assertEqual(reply.status, status, host)

    def test_proxy_for_other_machines_is_rejected(self):
        reply = self.call("/v1/streams", headers=PROXIED)
        self.assertEqual(reply.status, 403)
        self.assertIn(b"Add a user first", reply.body)


class WithPublicUrl(HttpCase):
    has_users = False

    @classmethod
    def flags(cls):
        return ["--http-public-url", "https://Tools.example.com/logs"]

    def test_its_host_name_is_served(self):
        for status, host in (200, "tools.example.com"), (403, "example.com"):
            self.assertEqual(self.call("/v1/streams", headers={"Host": host}).status, status, host)

    def test_only_its_origin_may_write_if_the_proxy_replaces_the_host(self):
        for status, origin in [(200, "https://tools.example.com"), (403, "http://tools.example.com"),
                               (403, "https://tools.example.com:8443"), (403, "https://tools.example.com.evil.test")]:
            self.assertEqual(self.call(RECORDS, b"line", {"Origin": origin}).status, status, origin)

    def test_setting_is_checked_and_printed_as_valid_configuration(self):
        def logd(*flags):
            return subprocess.run([programs() / "logd", *flags, "--print-config"], capture_output=True, text=True, check=False)
        for url in "tools.example.com", "ftp://a/", "https:///logs", "https://a/?b", "https://u@a/", "https://a:x/":
            self.assertIn("is not a URL such as", logd("--http-public-url", url).stderr, url)
        (self.directory / "printed.toml").write_text(logd("--http-public-url", "http://[::1]/logs").stdout)
        self.assertIn('http_public_url = "http://[::1]/logs/"', logd("--config", self.directory / "printed.toml").stdout)


class Insecure(HttpCase):
    @classmethod
    def flags(cls):
        return ["--insecure"]

    def test_browsers_may_keep_using_plain_http(self):
        self.assertIsNone(hsts_of(self, "/v1/streams", "logs.example.com"))

    def test_unknown_host_name_needs_a_login(self):
        self.assertEqual(self.call("/v1/streams", headers=PROXIED).status, 403)
        self.assertEqual(self.call("/v1/streams", headers=PROXIED, key=self.admin).status, 200)


class InsecureOnAllAddresses(HttpCase):
    """As in a container, where only the published port is on loopback."""

    has_users = False

    @classmethod
    def flags(cls):
        return ["--insecure", "--tls-names", "logd.logging.svc"]

    @classmethod
    def setUpClass(cls):
        with unittest.mock.patch.object(Node, "http_host", "0.0.0.0"):
            super().setUpClass()

    def test_rebinding_page_can_neither_read_nor_write(self):
        page = {"Host": "evil.example:7402", "Origin": "http://evil.example:7402", "Sec-Fetch-Site": "same-origin"}
        for path, body in (RECORDS, b"line"), (RECORDS, None), ("/metrics", None), ("/loki/api/v1/labels", None):
            for key in None, "lgn_" + "x" * 43:
                self.assertIn(self.call(path, body, page, key).status, (401, 403), path)
        self.assertEqual(self.call("/livez", headers=page).status, 200)

    def test_page_of_another_site_cannot_write(self):
        for headers in {"Origin": "http://evil.example"}, {"Sec-Fetch-Site": "cross-site"}:
            self.assertEqual(self.call(RECORDS, b"line", headers).status, 403, headers)

    def test_names_of_the_node_are_served(self):
        for host in "localhost:7402", "192.0.2.7:7402", socket.gethostname(), "logd.logging.svc":
            self.assertEqual(self.call("/v1/streams", headers={"Host": host}).status, 200, host)


if __name__ == "__main__":
    main()
