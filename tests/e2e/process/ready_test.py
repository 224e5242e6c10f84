"""Tests `logctl ready` against a node, and against a plain HTTP server with scripted replies."""

import http.server
import os
import socket

from tests.harness import run


def ready(programs, *words):
    """Runs without HOME, and with proxies that refuse connections."""
    proxies = {name: "http://127.0.0.1:1" for name in ("http_proxy", "https_proxy", "ALL_PROXY")}
    return run(programs / "logctl", "ready", *words, env=dict.fromkeys(os.environ) | proxies)


def serve(cluster, *replies, requests=None):
    """Returns the address of a server that sends these replies and repeats the last one."""
    requests = [] if requests is None else requests

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            status, body = replies[min(len(requests), len(replies) - 1)]
            requests.append((self.path, self.headers["Authorization"]))
            self.send_response(status)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body.encode())

    server = cluster.serve(http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler))
    return f"127.0.0.1:{server.server_port}"


def test_a_node_with_users_passes_without_credentials(programs, node):
    node.logctl("users", "add", "root", "--admin")
    for url in f"localhost:{node.http_port}", f"https://127.0.0.1:{node.http_port}/":
        done = ready(programs, url, "--wait", "60s")
        assert done.returncode == 0, done.stderr
        assert ready(programs, url, "--live").stdout == "ok\n"


def test_without_a_url_every_node_of_the_login_is_checked(programs, cluster):
    first, second, third = cluster.start(3)
    login = first.add_admin().file
    done = ready(programs, "--login-file", login, "--wait", "60s")
    assert done.returncode == 0, done.stderr
    assert sorted(line.split(": ")[0] for line in done.stdout.splitlines()) == sorted(
        cluster.endpoint.split(","))
    second.kill()
    done = ready(programs, "--login-file", login, "--live")
    assert done.returncode == 1
    assert set(done.stdout.splitlines()) == {f"{first.endpoint}: ok", f"{third.endpoint}: ok"}
    assert f"no reply from {second.endpoint}" in done.stderr
    assert ready(programs, "--login-file", login, "-e", first.endpoint, "--live").stdout == "ok\n"


def test_a_node_without_http_is_not_ready(programs, cluster):
    node = cluster.start_node("--http", "off")
    assert "no HTTP port" in node.logctl_error("ready", code=1)


def test_plain_http_is_the_fallback_only_without_a_scheme(programs, cluster):
    requests = []
    address = serve(cluster, (200, "ok\n"), requests=requests)
    assert ready(programs, address).stdout == "ok\n"
    assert ready(programs, address, "--live").returncode == 0
    assert ready(programs, f"http://{address}/node1/readyz").returncode == 0
    assert ready(programs, f"https://{address}").returncode == 1
    assert requests == [("/readyz", None), ("/livez", None), ("/node1/readyz", None)]


def test_any_other_status_fails_with_the_reason(programs, cluster):
    for status in 204, 302, 503:
        done = ready(programs,
                     serve(cluster, (status, "" if status == 204 else "copying group 3\n")))
        assert (done.returncode, done.stdout) == (1, "")
        assert f"returned status {status}" in done.stderr
    assert "503: copying group 3\n" in done.stderr


def test_a_closed_or_silent_port_fails(programs):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        for address in "127.0.0.1:1", f"127.0.0.1:{silent.getsockname()[1]}":
            done = ready(programs, address, "--timeout", "200ms")
            assert done.returncode == 1
            assert f"no reply from https://{address}/readyz" in done.stderr


def test_wait_retries_until_success_or_the_deadline(programs, cluster):
    done = ready(programs, serve(cluster, (503, "starting\n"), (503, "starting\n"), (200, "ok\n")),
                 "--wait", "60s")
    assert (done.returncode, done.stdout) == (0, "ok\n")
    assert done.stderr.count("starting") == 1
    assert ready(programs, serve(cluster, (503, "starting\n")), "--wait", "100ms").returncode == 1


def test_invalid_arguments_are_usage_errors(programs):
    for words in ["ftp://127.0.0.1:1"], ["https://ben:secret@127.0.0.1:1"], ["--wait", "soon"]:
        done = ready(programs, *words)
        assert done.returncode == 2, words
        assert "secret" not in done.stderr
