"""Tests how the log, `cluster status` and the metrics report the validity of a certificate.

The node is set up with the recipe in docs/operating/access.md. Skipped without openssl.
"""

import re
import time

import pytest

from tests.harness import code_blocks, wait_until
from tests.harness.certificates import openssl
from tests.server.http.nodes import start_with_admin

DAY = 86400
AUTHORITY = ("[ca]\ndefault_ca=d\n[d]\ndatabase=index\nserial=serial\nnew_certs_dir=.\n"
             "default_md=sha256\nunique_subject=no\npolicy=p\n[p]\ncommonName=supplied\n")
pytestmark = pytest.mark.needs("openssl")


@pytest.fixture
def node(cluster):
    directory = cluster.directory
    recipe, = code_blocks("operating/access.md", "toml")
    for name, text in {"ca.cnf": AUTHORITY, "index": "", "serial": "01\n",
                       "logd.toml": recipe.replace("/etc/lignum/tls", str(directory))}.items():
        (directory / name).write_text(text)
    openssl(*"req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=localhost "
            "-keyout privkey.pem -out request".split(), cwd=directory)
    install(directory, (-90, -2))
    return start_with_admin(cluster, "--config", directory / "logd.toml")


def install(directory, *periods):
    """Writes a chain. A period is its first and its last day, counted from now."""
    def date(days):
        return time.strftime("%Y%m%d%H%M%SZ", time.gmtime(time.time() + days * DAY))
    sign = "ca -batch -config ca.cnf -selfsign -keyfile privkey.pem -in request -notext".split()
    (directory / "new.pem").write_bytes(b"".join(
        openssl(*sign, "-startdate", date(first), "-enddate", date(last), cwd=directory)
        for first, last in periods))
    (directory / "new.pem").rename(directory / "fullchain.pem")


def expect(node, days_left, warning, valid):
    expiration, metric = time.time() + days_left * DAY, "certificate_expiration_timestamp_seconds"
    wait_until(lambda: abs(node.metric(metric) - expiration) < 600,
               f"a certificate with {days_left} days left")
    assert node.metric("certificate_valid") == valid
    assert node.metric("certificate_warning") == (warning is not None)
    status = node.run_logctl("cluster", "status")
    assert status.returncode == (0 if valid else 10)
    described, = node.status()["nodes"]
    assert described["certificate"]["valid"] == valid
    if warning is None:
        assert "certificate" not in status.stdout
    else:
        assert re.search(f"node 1 .*tls.public_cert_file .* {warning} 2", status.stdout)
        assert node.log().count(described["certificate"]["error"]) == 1


def test_each_state_is_reported_and_renewal_clears_it(node):
    expect(node, -2, "expired at", valid=False)
    for periods, days_left, warning, valid in [
            ([(-75, 15)], 15, None, True),
            ([(-77, 13)], 13, "expires at", True),
            ([(1, 90)], 90, "is not valid before", False),
            # Short-lived, and halfway through.
            ([(-3, 3)], 3, None, True),
            # An intermediate certificate.
            ([(-1, 89), (-900, -1)], -1, "expired at", False),
            ([(-1, 89), (-900, 900)], 89, None, True)]:
        install(node.cluster.directory, *periods)
        expect(node, days_left, warning, valid)
