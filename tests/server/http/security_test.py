#!/usr/bin/env -S python3 -B
"""Tests authentication and TLS with third-party clients: curl, Python and a browser.

    tests/server/http/security_test.py build/dev/bin

The checks that need curl or Chromium are skipped if it is not installed.
"""

import pathlib
import re
import shutil
import socket
import ssl
import subprocess
import sys
import tempfile
import urllib.error
import urllib.request
import warnings

from browser import Browser
from node import Node

findings = []
# Python warns of TLS 1.1, too.
warnings.simplefilter("ignore", DeprecationWarning)


def expect(is_so, what):
    if not is_so:
        findings.append(what)


def status_of(request, context=None):
    """The status of the reply, or why there is none."""
    try:
        with urllib.request.urlopen(request, timeout=20, context=context) as reply:
            return reply.status
    except urllib.error.HTTPError as error:
        return error.code
    except urllib.error.URLError as error:
        return str(error.reason)


def check_python(address, authority, login):
    # The default since Python 3.13: the certificate must identify its issuer's key.
    context = ssl.create_default_context(cafile=authority)
    context.verify_flags |= ssl.VERIFY_X509_STRICT
    request = urllib.request.Request(address + "/v1/streams")
    expect(status_of(request, context) == 401, "Python is admitted without a login")
    request.add_header("Authorization", login)
    status = status_of(request, context)
    expect(status == 200, f"Python over HTTPS: {status}")
    unknown = ssl.create_default_context()
    expect("CERTIFICATE_VERIFY_FAILED" in str(status_of(request, unknown)),
           "Python trusts an unknown CA")
    old = ssl.create_default_context(cafile=authority)
    old.set_ciphers("ALL:@SECLEVEL=0")
    old.minimum_version = old.maximum_version = ssl.TLSVersion.TLSv1_1
    expect(not isinstance(status_of(request, old), int), "TLS 1.1 is accepted")


def check_cipher_suites(port, authority):
    """Removes each TLS 1.2 suite that the node chooses from the offer, until it accepts none."""
    accepted = []
    while True:
        context = ssl.create_default_context(cafile=authority)
        context.maximum_version = ssl.TLSVersion.TLSv1_2
        context.set_ciphers(":".join(["ALL:eNULL:@SECLEVEL=0", *(f"!{name}" for name in accepted)]))
        try:
            with socket.create_connection(("127.0.0.1", port), timeout=20) as connection:
                with context.wrap_socket(connection, server_hostname="localhost") as secure:
                    accepted.append(secure.cipher()[0])
        except (ssl.SSLError, ConnectionError):
            break
    expect(sorted(accepted) == ["ECDHE-ECDSA-AES128-GCM-SHA256", "ECDHE-ECDSA-AES256-GCM-SHA384",
                                "ECDHE-ECDSA-CHACHA20-POLY1305"], f"port {port} accepts {accepted}")


def check_curl(address, authority, user, key):
    def curl(*arguments):
        return subprocess.run(["curl", "-sS", "--max-time", "90", *arguments],
                              capture_output=True, text=True, check=False)
    told = curl("--cacert", authority, "--user", f"{user}:{key}", "-d", "over https",
                address + "/v1/streams/shop/records")
    expect('"records":1' in told.stdout, f"curl --cacert: {told.stdout}{told.stderr}")
    # A large body, and a large reply.
    lines = "".join(f"line {n}\n" for n in range(300000))
    told = subprocess.run(["curl", "-sS", "--cacert", authority, "--user", f"{user}:{key}",
                           "--data-binary", "@-", address + "/v1/streams/shop/records?key=1"],
                          input=lines, capture_output=True, text=True, check=False)
    expect('"records":300000' in told.stdout, f"a large body: {told.stdout}{told.stderr}")
    told = curl("--cacert", authority, "--user", f"{user}:{key}",
                address + "/v1/streams/shop/records")
    expect(told.stdout.count("\n") == 300002,
           f"a large reply has {told.stdout.count(chr(10))} lines: {told.stderr}")
    port = address.rpartition(":")[2]
    wrong = curl("--cacert", authority, "--resolve", f"evil.example:{port}:127.0.0.1",
                 f"https://evil.example:{port}/livez")
    expect(wrong.returncode == 60, f"a wrong name is accepted: {wrong.stdout}{wrong.stderr}")


def check_page(browser, address, user, key):
    """A user logs in to the web UI and sees only the permitted streams."""
    page = Browser(browser, address)
    fill = """(name, key) => {
        document.getElementById('login-name').value = name;
        document.getElementById('login-key').value = key;
        document.querySelector('#login-form button').click();
    }"""
    try:
        expect(page.wait_for("Log in"), "the page does not ask for a login")
        page.run(f"({fill})('{user}', 'lgn_wrong')")
        expect(page.wait_for("Authentication failed"), "the page accepts a wrong key")
        page.run(f"({fill})('{user}', '{key}')")
        expect(page.wait_for("for everybody in the shop"), "the page shows nothing after the login")
        shown = page.run("document.body.innerText")
        expect("bank" not in shown, "the page shows a foreign stream")
        # Emptied first, or the text would be found in the page that is about to go.
        page.run("document.body.replaceChildren(); location.reload()")
        expect(page.wait_for("for everybody in the shop"), "the login is lost when the page is loaded again")
        page.run("location.hash = 'streams=bank'")
        expect(page.wait_for(f"user '{user}' may not read bank"), "the page does not say which permission is missing")
        page.run("document.getElementById('logout').click()")
        expect(page.wait_for("Log in"), "one cannot log out")
    finally:
        page.close()


def main():
    with tempfile.TemporaryDirectory() as directory:
        directory = pathlib.Path(directory)
        node = Node(sys.argv[1], directory)

        def logctl(*words):
            return subprocess.run([node.programs / "logctl", "--token-file", directory / "data/token",
                                   "--endpoints", node.endpoint, *words],
                                  capture_output=True, text=True, timeout=60, check=True).stdout
        try:
            node.request("/v1/streams/shop/records", b"for everybody in the shop")
            node.request("/v1/streams/bank/records", b"for the bank")
            logctl("users", "add", "owner", "--admin")
            line = logctl("users", "add", "ada", "--read", "shop", "--write", "shop")
            key = re.search(r"lignum://ada:([^@]+)@", line)[1]
            authority = str(directory / "ca.pem")
            pathlib.Path(authority).write_text(logctl("cluster", "certificate"))
            secure = node.address.replace("http://127.0.0.1", "https://localhost")
            check_python(secure, authority, f"Bearer {key}")
            for port in node.port(), int(node.endpoint.rpartition(":")[2]):
                check_cipher_suites(port, authority)
            if browser := shutil.which("chromium") or shutil.which("google-chrome"):
                check_page(browser, node.address, "ada", key)
            if shutil.which("curl"):
                check_curl(secure, authority, "ada", key)
        finally:
            node.stop()
    print(*findings, f"{len(findings)} findings", sep="\n")
    return 1 if findings else 0


if __name__ == "__main__":
    sys.exit(main())
