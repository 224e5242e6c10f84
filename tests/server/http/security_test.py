"""Tests authentication and TLS with third-party clients: curl, Python and a browser.

The checks that need curl or Chromium are skipped if it is not installed.
"""

import socket
import ssl

import pytest

from tests.harness import call, output_of, run
from tests.harness.browser import CHROMIUM, Browser


@pytest.fixture(scope="module")
def node(module_cluster):
    node = module_cluster.start_node()
    node.call("/v1/streams/shop/records", b"for everybody in the shop").ok()
    node.call("/v1/streams/bank/records", b"for the bank").ok()
    node.add_admin("owner")
    return node


@pytest.fixture(scope="module")
def user(node):
    return node.add_user("ada", "--read", "shop", "--write", "shop")


@pytest.mark.filterwarnings("ignore:ssl.TLSVersion.TLSv1_1 is deprecated")
def test_python(node, user):
    url = f"https://localhost:{node.http_port}/v1/streams"
    # Python verifies strictly: the certificate must identify its issuer's key.
    context = node.tls()
    assert call(url, tls=context).status == 401
    assert call(url, tls=context, key=user.key).status == 200
    with pytest.raises(ssl.SSLError, match="CERTIFICATE_VERIFY_FAILED"):
        call(url, tls=ssl.create_default_context(), key=user.key)
    old = node.tls()
    old.set_ciphers("ALL:@SECLEVEL=0")
    old.minimum_version = old.maximum_version = ssl.TLSVersion.TLSv1_1
    with pytest.raises(OSError):
        call(url, tls=old, key=user.key)


@pytest.mark.parametrize("port", ["http_port", "port"])
def test_cipher_suites(node, user, port):
    """Removes each TLS 1.2 suite that the node chooses from the offer, until it accepts none."""
    accepted, authority = [], node.ca_file()
    while True:
        context = ssl.create_default_context(cafile=authority)
        context.maximum_version = ssl.TLSVersion.TLSv1_2
        context.set_ciphers(":".join(["ALL:eNULL:@SECLEVEL=0", *(f"!{name}" for name in accepted)]))
        try:
            with socket.create_connection((node.host, getattr(node, port)),
                                          timeout=20) as connection:
                with context.wrap_socket(connection, server_hostname="localhost") as secure:
                    accepted.append(secure.cipher()[0])
        except (ssl.SSLError, ConnectionError):
            break
    assert sorted(accepted) == ["ECDHE-ECDSA-AES128-GCM-SHA256", "ECDHE-ECDSA-AES256-GCM-SHA384",
                                "ECDHE-ECDSA-CHACHA20-POLY1305"]


@pytest.mark.needs(CHROMIUM)
def test_page(node, user, cluster):
    """A user logs in to the web UI and sees only the permitted streams."""
    page = Browser(cluster, node.url)
    fill = """(name, key) => {
        document.getElementById('login-name').value = name;
        document.getElementById('login-key').value = key;
        document.querySelector('#login-form button').click();
    }"""
    assert page.wait_for("Log in")
    page.run(f"({fill})('{user.name}', 'lgn_wrong')")
    assert page.wait_for("Authentication failed")
    page.run(f"({fill})('{user.name}', '{user.key}')")
    assert page.wait_for("for everybody in the shop")
    shown = page.run("document.body.innerText")
    assert "bank" not in shown
    # Emptied first, or the text would be found in the page that is about to go.
    page.run("document.body.replaceChildren(); location.reload()")
    assert page.wait_for("for everybody in the shop")
    page.run("location.hash = 'streams=bank'")
    assert page.wait_for(f"user '{user.name}' may not read bank")
    page.run("document.getElementById('logout').click()")
    assert page.wait_for("Log in")


# This comes last, because it pushes the first record out of the page's view.
@pytest.mark.needs("curl")
def test_curl(node, user):
    curl = ["curl", "-sS", "--max-time", "90", "--cacert", node.ca_file()]
    url = f"https://localhost:{node.http_port}/v1/streams/shop/records"

    def as_user(*arguments, stdin=""):
        return output_of(run(*curl, "--user", f"{user.name}:{user.key}", *arguments, stdin=stdin))
    assert '"records":1' in as_user("-d", "over https", url)
    # A large body, and a large reply.
    lines = "".join(f"line {n}\n" for n in range(300000))
    assert '"records":300000' in as_user("--data-binary", "@-", url + "?key=1", stdin=lines)
    assert as_user(url).count("\n") == 300002
    wrong = f"evil.example:{node.http_port}"
    assert run(*curl, "--resolve", f"{wrong}:127.0.0.1", f"https://{wrong}/livez").returncode == 60
