"""A node behind a reverse proxy on its machine, including the recipe in docs/http.md."""

import socket

import pytest

from tests.harness import call, code_blocks, free_port, wait_until
from tests.harness.certificates import unverified_tls
from tests.harness.network import open_url
from tests.harness.page import NGINX
from tests.server.http.nodes import start_with_admin

PROXIED = {"Host": "logs.example.com", "X-Forwarded-For": "192.0.2.7", "X-Forwarded-Proto": "https"}
RECORDS = "/v1/streams/app/records"


def hsts_of(node, path, host):
    reply = node.call(path, None, {"Host": host}, key=node.cluster.admin.key, tls=unverified_tls())
    return reply.headers["Strict-Transport-Security"]


class TestWithUsers:
    @pytest.fixture(scope="class")
    @classmethod
    def node(cls, class_cluster):
        return start_with_admin(class_cluster)

    def test_every_kind_of_reply_has_the_security_headers(self, node, admin):
        node.call(RECORDS, b"line", key=admin)
        for path in "/", "/livez", "/missing", "/v1/streams", RECORDS:
            headers = node.call(path, headers=PROXIED, key=admin).headers
            assert headers.get_all("X-Content-Type-Options") == ["nosniff"], path
            assert headers.get_all("Cache-Control") == \
                ["no-cache" if path == "/" else "no-store"], path
            assert "Strict-Transport-Security" not in headers, path
            assert hsts_of(node, path, "logs.example.com") == "max-age=31536000", path
        assert hsts_of(node, "/", "localhost:7402") is None

    def test_any_host_is_served_with_a_login(self, node, admin):
        for path in "/", "/livez", "/readyz":
            assert node.call(path, headers=PROXIED).status == 200, path
        assert node.call("/v1/streams", headers=PROXIED).status == 401
        assert node.call("/v1/streams", headers=PROXIED, key=admin).status == 200

    def test_only_the_origin_of_the_proxy_may_write(self, node, admin):
        own, replaced = {"Origin": "https://logs.example.com"}, {"Host": "127.0.0.1:7402"}
        for status, headers in [
                (200, own), (200, own | {"Host": "Logs.Example.com:443"}),
                (200, own | replaced | {"X-Forwarded-Host": "logs.example.com"}),
                (200, own | replaced | {"Sec-Fetch-Site": "same-origin"}), (403, own | replaced),
                (403, {"Origin": "https://logs.example.com:8443"}), (403, {"Origin": "null"}),
                (403, {"Origin": "https://evil.example.com", "Sec-Fetch-Site": "same-site"})]:
            assert node.call(RECORDS, b"line", PROXIED | headers, key=admin).status == status, \
                headers

    @pytest.mark.needs("nginx")
    def test_nginx_recipe_passes_large_bodies_followers_and_websockets(self, node, admin, cluster,
                                                                       cleanup):
        port = free_port()
        recipe = code_blocks("http.md", "nginx")[0].replace(":7402", f":{node.http_port}")
        paths = "".join(f"{kind}_temp_path {kind};"
                        for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
        (cluster.directory / "nginx.conf").write_text(
            f"daemon off; master_process off; pid pid; events {{}} http {{ access_log off; {paths} "
            f"server {{ listen 127.0.0.1:{port}; {recipe} }} }}")
        cluster.spawn(NGINX, "-p", cluster.directory, "-c", "nginx.conf", "-e", "stderr", log="log")
        wait_until((cluster.directory / "pid").exists, "nginx")
        browser = {"Host": f"logs.example.com:{port}", "Origin": f"http://logs.example.com:{port}"}
        proxy, path = f"http://127.0.0.1:{port}", "/v1/streams/nginx/records"
        assert call(proxy + path, (b"x" * 999 + b"\n") * 2000, browser, key=admin).status == 200
        assert call(proxy + path, b"the last line", browser, key=admin).status == 200

        def begin(target, headers):
            return cleanup.enter_context(open_url(proxy + target, None, browser | headers,
                                                  key=admin))
        assert b"the last line" in begin(path + "?follow=true&last=1", {}).readline()
        upgrade = {"Connection": "Upgrade", "Upgrade": "websocket", "Sec-WebSocket-Version": "13",
                   "Sec-WebSocket-Key": "AAAAAAAAAAAAAAAAAAAAAA=="}
        assert begin("/loki/api/v1/tail?query=%7Bstream%3D%22nginx%22%7D", upgrade).status == 101


class TestWithoutUsers:
    @pytest.fixture(scope="class")
    @classmethod
    def node(cls, class_cluster):
        return class_cluster.start_node("--tls-names", "logs.example.com,*.logs.test")

    def test_only_known_host_names_are_served(self, node):
        for status, host in [(200, "logs.example.com:7402"),
                             (200, "A.logs.test"), (200, "[::1]:7402"), (403, "evil.example"),
                             (403, "logs.example.com.evil.example")]:
            for path in "/readyz", "/v1/streams":
                reply = node.call(path, headers={"Host": host, "Sec-Fetch-Site": "same-origin"})
                assert reply.status == status, host

    def test_proxy_for_other_machines_is_rejected(self, node):
        reply = node.call("/v1/streams", headers=PROXIED)
        assert reply.status == 403
        assert b"Add a user first" in reply.body


class TestWithPublicUrl:
    @pytest.fixture(scope="class")
    @classmethod
    def node(cls, class_cluster):
        return class_cluster.start_node("--http-public-url", "https://Tools.example.com/logs")

    def test_its_host_name_is_served(self, node):
        for status, host in (200, "tools.example.com"), (403, "example.com"):
            assert node.call("/v1/streams", headers={"Host": host}).status == status, host

    def test_only_its_origin_may_write_if_the_proxy_replaces_the_host(self, node):
        for status, origin in [(200, "https://tools.example.com"),
                               (403, "http://tools.example.com"),
                               (403, "https://tools.example.com:8443"),
                               (403, "https://tools.example.com.evil.test")]:
            assert node.call(RECORDS, b"line", {"Origin": origin}).status == status, origin

    def test_setting_is_checked_and_printed_as_valid_configuration(self, node, cluster):
        def logd(*flags):
            return cluster.run(node.program, *flags, "--print-config")
        for url in ("tools.example.com", "ftp://a/", "https:///logs", "https://a/?b",
                    "https://u@a/", "https://a:x/"):
            assert "is not a URL such as" in logd("--http-public-url", url).stderr, url
        (cluster.directory / "printed.toml").write_text(
            logd("--http-public-url", "http://[::1]/logs").stdout)
        assert 'http_public_url = "http://[::1]/logs/"' in \
            logd("--config", cluster.directory / "printed.toml").stdout


class TestInsecure:
    @pytest.fixture(scope="class")
    @classmethod
    def node(cls, class_cluster):
        return start_with_admin(class_cluster, "--insecure")

    def test_browsers_may_keep_using_plain_http(self, node):
        assert hsts_of(node, "/v1/streams", "logs.example.com") is None

    def test_unknown_host_name_needs_a_login(self, node, admin):
        assert node.call("/v1/streams", headers=PROXIED).status == 403
        assert node.call("/v1/streams", headers=PROXIED, key=admin).status == 200


class TestInsecureOnAllAddresses:
    """As in a container, where only the published port is on loopback."""

    @pytest.fixture(scope="class")
    @classmethod
    def node(cls, class_cluster):
        return class_cluster.start_node("--insecure", "--tls-names", "logd.logging.svc", "--http",
                                        f"0.0.0.0:{free_port()}")

    def test_rebinding_page_can_neither_read_nor_write(self, node):
        page = {"Host": "evil.example:7402", "Origin": "http://evil.example:7402",
                "Sec-Fetch-Site": "same-origin"}
        for path, body in [(RECORDS, b"line"), (RECORDS, None), ("/metrics", None),
                           ("/loki/api/v1/labels", None)]:
            for key in None, "lgn_" + "x" * 43:
                assert node.call(path, body, page, key=key).status in (401, 403), path
        assert node.call("/livez", headers=page).status == 200

    def test_page_of_another_site_cannot_write(self, node):
        for headers in {"Origin": "http://evil.example"}, {"Sec-Fetch-Site": "cross-site"}:
            assert node.call(RECORDS, b"line", headers).status == 403, headers

    def test_names_of_the_node_are_served(self, node):
        for host in "localhost:7402", "192.0.2.7:7402", socket.gethostname(), "logd.logging.svc":
            assert node.call("/v1/streams", headers={"Host": host}).status == 200, host
