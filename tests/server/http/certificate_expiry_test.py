#!/usr/bin/env -S python3 -B
"""Tests how the log, `cluster status` and the metrics report the validity of a certificate.

The node is set up with the recipe in docs/operating/access.md. Skipped without openssl.

    tests/server/http/certificate_expiry_test.py build/dev/bin
"""

import json
import shutil
import subprocess
import time
import unittest

from http_case import HttpCase, code_blocks, main, wait_until

DAY = 86400
AUTHORITY = "[ca]\ndefault_ca=d\n[d]\ndatabase=index\nserial=serial\nnew_certs_dir=.\ndefault_md=sha256\n" \
            "unique_subject=no\npolicy=p\n[p]\ncommonName=supplied\n"


@unittest.skipUnless(shutil.which("openssl"), "openssl is not installed")
class Certificate(HttpCase):
    @classmethod
    def openssl(cls, command):
        return subprocess.run(["openssl", *command.split()], cwd=cls.directory, capture_output=True, text=True,
                              check=True).stdout

    @classmethod
    def install(cls, *periods):
        """Writes a chain. A period is its first and its last day, counted from now."""
        def date(days):
            return time.strftime("%Y%m%d%H%M%SZ", time.gmtime(time.time() + days * DAY))
        (cls.directory / "new.pem").write_text("".join(
            cls.openssl(f"ca -batch -config ca.cnf -selfsign -keyfile privkey.pem -in request -notext "
                        f"-startdate {date(first)} -enddate {date(last)}") for first, last in periods))
        (cls.directory / "new.pem").rename(cls.directory / "fullchain.pem")

    @classmethod
    def flags(cls):
        recipe, = code_blocks("operating/access.md", "toml")
        for name, text in {"ca.cnf": AUTHORITY, "index": "", "serial": "01\n",
                           "logd.toml": recipe.replace("/etc/lignum/tls", str(cls.directory))}.items():
            (cls.directory / name).write_text(text)
        cls.openssl("req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=localhost "
                    "-keyout privkey.pem -out request")
        cls.install((-90, -2))
        return ["--config", cls.directory / "logd.toml"]

    def expect(self, days_left, warning, valid):
        expiration = time.time() + days_left * DAY
        wait_until(lambda: abs(self.metric("certificate_expiration_timestamp_seconds") - expiration) < 600,
                   f"a certificate with {days_left} days left")
        self.assertEqual(self.metric("certificate_valid"), valid)
        self.assertEqual(self.metric("certificate_warning"), warning is not None)
        status = self.logctl("cluster", "status", check=False)
        self.assertEqual(status.returncode, 0 if valid else 10)
        node, = json.loads(self.logctl("cluster", "status", "-o", "json", check=False).stdout)["nodes"]
        self.assertEqual(node["certificate"]["valid"], valid)
        if warning is None:
            return self.assertNotIn("certificate", status.stdout)
        self.assertRegex(status.stdout, f"node 1 .*tls.public_cert_file .* {warning} 2")
        return self.assertEqual((self.directory / "log").read_text().count(node["certificate"]["error"]), 1)

    def test_each_state_is_reported_and_renewal_clears_it(self):
        self.expect(-2, "expired at", valid=False)
        for periods, days_left, warning, valid in [
                ([(-75, 15)], 15, None, True),
                ([(-77, 13)], 13, "expires at", True),
                ([(1, 90)], 90, "is not valid before", False),
                # Short-lived, and halfway through.
                ([(-3, 3)], 3, None, True),
                # An intermediate certificate.
                ([(-1, 89), (-900, -1)], -1, "expired at", False),
                ([(-1, 89), (-900, 900)], 89, None, True)]:
            with self.subTest(periods=periods):
                self.install(*periods)
                self.expect(days_left, warning, valid)


if __name__ == "__main__":
    main()
