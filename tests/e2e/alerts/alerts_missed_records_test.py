"""Rules and metrics on a real node whose records are deleted, forbidden or hostile."""

import time

from tests.e2e.alerts.alerting import append, status_of
from tests.harness import wait_until


def evaluated(node, name):
    wait_until(lambda: status_of(node, name)["last_evaluation"], "it is evaluated")
    return status_of(node, name)


class TestMissedRecords:
    def test_only_windows_that_reach_trimmed_records_fail(self, node):
        node.logctl("streams", "create", "cron", "--shards", "1")
        append(node, "cron", {"msg": "finished"})
        # The short window below must begin between the two records.
        time.sleep(3)
        append(node, "cron", {"msg": "other"})
        kept = node.logctl_json("read", "cron")[-1]["append_time"]
        node.logctl("streams", "trim", "cron", "--before", kept, "--yes")
        for window in "2s", "5m":
            node.logctl("alerts", "add", f"in{window}", "cron", "finished", "--absent",
                        "--every", "1s", "--window", window)
        assert evaluated(node, "in2s")["state"] == "firing"
        assert "failing" not in node.logctl("alerts", "history", "in2s")
        status = evaluated(node, "in5m")
        assert (status["state"], status["firing_count"]) == ("failing", 0)
        assert "'cron'" in status["error"]
        node.wait_for_log("rule 'in5m' is failing")

    def test_reserved_labels_are_renamed_and_an_unevaluated_metric_is_not_up(self, node):
        append(node, "app", {"msg": "started"})
        node.logctl("metrics", "add", "odd", "app", "| stats count() by __name__, exported__name__",
                    "--every", "1s", "--expire", "1h")
        assert node.logctl_json("metrics", "describe", "odd")[0]["expire"] == "1h"
        append(node, "app", {"msg": "__name__=a exported__name__=b"})
        wait_until(lambda: 'odd_total{exported__name__="a",exportedexported__name__="b"} 1'
                   in node.call("/metrics/logs").ok().text, "it is counted")
        node.logctl("metrics", "add", "hourly", "missing", "--every", "1h")
        assert 'up{metric="hourly"} 0\nlignum_log_metric_up{metric="odd"} 1' in \
            node.call("/metrics/logs").ok().text


class TestOwners:
    def test_pattern_reports_a_revoked_stream_and_a_new_owner_does_not_see_it(self, node):
        node.add_user("ada", "--admin")
        node.add_user("bob", "--read", "secret,web")
        eve = node.add_user("eve", "--read", "web")
        for stream in "secret", "web", "other":
            append(node, stream, {"msg": "x"})
        node.logctl("alerts", "add", "all", "*", "| stats count() by _stream", "--every", "1s",
                    "--owner", "bob")
        wait_until(lambda: status_of(node, "all")["firing_count"] == 2, "it fires")
        node.logctl("users", "set", "bob", "--revoke", "read secret", "--read", "other")
        wait_until(lambda: "may no longer read" in (status_of(node, "all")["error"] or ""),
                   "it fails")
        assert status_of(node, "all")["firing_count"] == 3
        node.logctl("alerts", "set", "all", "--owner", "eve")
        wait_until(lambda: status_of(node, "all")["state"] == "firing", "it works again")
        for command in "describe", "history":
            assert "secret" not in node.logctl("alerts", command, "all", login=eve)

    def test_scrape_leaves_out_the_excess_of_one_owner(self, node):
        key = node.add_user("root", "--admin").key
        node.add_user("greedy", "--read", "pods")
        append(node, "pods", {"msg": "started"})
        # Each takes 270 KB of the response.
        for name, owner in [*((f"{'m' * 240}{number}", "greedy") for number in range(10, 44)),
                            ("z", "root")]:
            node.logctl("metrics", "add", name, "pods", "pod:* | stats count() by pod",
                        "--every", "1s", "--owner", owner)
        append(node, "pods", *({"msg": "x", "pod": number} for number in range(1000)))

        def is_cut():
            text = node.call("/metrics/logs", key=key).text
            return ('z_total{pod="7"} 1' in text and 'm43"} 0' in text
                    and 8 << 20 < len(text) < 9_000_000)
        wait_until(is_cut, "only the last metrics of that owner are missing")
