#!/usr/bin/env -S python3 -B
"""Erases a secret from the alerts and metrics of a real node.

    tests/e2e/alerts/alerts_erasing_test.py build/dev/bin
"""

import subprocess

from alerts_test import AlertsCase
from node_case import main

ERASE = ("erase", "__alerts", "--text", "hunter2")


class Erasing(AlertsCase):
    def stored(self, stream):
        return subprocess.check_output(
            [self.programs / "logctl", "--token-file", self.directory / "data/token", "--endpoints",
             self.node.endpoint, "--timeout", "30s", "read", stream, "-o", "raw"]).decode("latin-1")

    def test_secret_leaves_series_history_metrics_and_stream(self):
        self.logctl(*ERASE, "--yes")
        _, key = self.add_user("ada", "--admin")
        bob, _ = self.add_user("bob", "--read", "*", "--manage", "*")
        self.logctl("streams", "create", "auth")
        self.logctl("alerts", "add", "failures", "auth", "| stats count() by user", "--every", "1s")
        self.logctl("alerts", "add", "watch", "auth", "hunter2")
        self.logctl("metrics", "add", "logins", "auth", "| stats count() by user", "--every", "1s")
        self.append("auth", {"msg": "failed", "user": "hunter2"}, {"msg": "failed", "user": "ann"})

        def metrics():
            return self.http("GET", "/metrics/logs", key=key)[1]

        def places():
            return ["hunter2" in text for text in (
                metrics(), str(self.status("failures")), self.logctl("alerts", "history", "failures"),
                self.stored("__alerts"))]
        self.wait_until(lambda: self.status("failures")["firing_count"] and all(places()), "the rules copy it")
        self.assertIn("rules can still send them",
                      self.run_logctl("erase", "auth", "--text", "hunter2", "--yes").stderr)
        self.refused(4, "not an administrator", *ERASE, "--dry-run", login=bob)
        self.refused(2, "--text alone", *ERASE, "--yes", "--since", "1h")
        self.refused(2, "fewer than 3 bytes", "erase", "__alerts", "--text", "h", "--yes")
        self.assertIn("(rules: failures, logins)", self.run_logctl(*ERASE, "--dry-run").stderr)
        self.assertEqual(places(), [True] * 4)

        done = self.run_logctl(*ERASE, "--yes")
        self.assertNotEqual(done.returncode, 0)
        self.assertIn("these rules: watch;", done.stderr)
        self.assertEqual(places(), [False, False, False, True])
        self.logctl("alerts", "rm", "watch", "--yes")
        self.logctl(*ERASE, "--yes")
        self.assertNotIn("hunter2", (self.directory / "log").read_text())

        self.node.stop()
        self.node.restart()
        self.wait_until(lambda: self.status("failures")["firing_count"] == 1, "only the other alert fires")
        self.assertIn('lignum_log_logins_total{user="ann"} 1\n', metrics())
        self.assertEqual(places(), [False] * 4)
        self.assertIn("created", self.logctl("alerts", "history", "failures"))
        self.assertNotIn("hunter2", self.logctl("read", "__audit", "-o", "json"))


if __name__ == "__main__":
    main()
