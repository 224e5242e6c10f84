#!/usr/bin/env -S python3 -B
"""Rules and metrics on a real node whose records are deleted, forbidden or hostile.

    tests/e2e/alerts/alerts_missed_records_test.py build/dev/bin
"""

import time

from alerts_test import AlertsCase
from node_case import main


class MissedRecords(AlertsCase):
    def evaluated(self, name):
        self.wait_until(lambda: self.status(name)["last_evaluation"], "it is evaluated")
        return self.status(name)

    def test_only_windows_that_reach_trimmed_records_fail(self):
        self.logctl("streams", "create", "cron", "--shards", "1")
        self.append("cron", {"msg": "finished"})
        # The short window below must begin between the two records.
        time.sleep(3)
        self.append("cron", {"msg": "other"})
        kept = self.logctl_json("read", "cron")[-1]["append_time"]
        self.logctl("streams", "trim", "cron", "--before", kept, "--yes")
        for window in "2s", "5m":
            self.logctl("alerts", "add", f"in{window}", "cron", "finished", "--absent", "--every", "1s",
                        "--window", window)
        self.assertEqual(self.evaluated("in2s")["state"], "firing")
        self.assertNotIn("failing", self.logctl("alerts", "history", "in2s"))
        status = self.evaluated("in5m")
        self.assertEqual((status["state"], status["firing_count"]), ("failing", 0))
        self.assertIn("'cron'", status["error"])
        self.wait_until(lambda: "rule 'in5m' is failing" in (self.directory / "log").read_text(), "it is logged")

    def test_reserved_labels_are_renamed_and_an_unevaluated_metric_is_not_up(self):
        self.append("app", {"msg": "started"})
        self.logctl("metrics", "add", "odd", "app", "| stats count() by __name__, exported__name__",
                    "--every", "1s", "--expire", "1h")
        self.assertEqual(self.logctl_json("metrics", "describe", "odd")[0]["expire"], "1h")
        self.append("app", {"msg": "__name__=a exported__name__=b"})
        self.wait_until(lambda: 'odd_total{exported__name__="a",exportedexported__name__="b"} 1'
                        in self.node.request("/metrics/logs"), "it is counted")
        self.logctl("metrics", "add", "hourly", "missing", "--every", "1h")
        self.assertIn('up{metric="hourly"} 0\nlignum_log_metric_up{metric="odd"} 1',
                      self.node.request("/metrics/logs"))


class Owners(AlertsCase):
    def test_pattern_reports_a_revoked_stream_and_a_new_owner_does_not_see_it(self):
        self.add_user("ada", "--admin")
        self.add_user("bob", "--read", "secret,web")
        eve, _ = self.add_user("eve", "--read", "web")
        for stream in "secret", "web", "other":
            self.append(stream, {"msg": "x"})
        self.logctl("alerts", "add", "all", "*", "| stats count() by _stream", "--every", "1s", "--owner", "bob")
        self.wait_until(lambda: self.status("all")["firing_count"] == 2, "it fires")
        self.logctl("users", "set", "bob", "--revoke", "read secret", "--read", "other")
        self.wait_until(lambda: "may no longer read" in (self.status("all")["error"] or ""), "it fails")
        self.assertEqual(self.status("all")["firing_count"], 3)
        self.logctl("alerts", "set", "all", "--owner", "eve")
        self.wait_until(lambda: self.status("all")["state"] == "firing", "it works again")
        for command in "describe", "history":
            self.assertNotIn("secret", self.logctl("alerts", command, "all", login=eve))

    def test_scrape_leaves_out_the_excess_of_one_owner(self):
        _, key = self.add_user("root", "--admin")
        self.add_user("greedy", "--read", "pods")
        self.append("pods", {"msg": "started"})
        # Each takes 270 KB of the response.
        for name, owner in [*((f"{'m' * 240}{number}", "greedy") for number in range(10, 44)), ("z", "root")]:
            self.logctl("metrics", "add", name, "pods", "pod:* | stats count() by pod", "--every", "1s",
                        "--owner", owner)
        self.append("pods", *({"msg": "x", "pod": number} for number in range(1000)))

        def is_cut():
            text = self.http("GET", "/metrics/logs", key=key)[1]
            return 'z_total{pod="7"} 1' in text and 'm43"} 0' in text and 8 << 20 < len(text) < 9_000_000
        self.wait_until(is_cut, "only the last metrics of that owner are missing")


if __name__ == "__main__":
    main()
