"""Erases a secret from the alerts and metrics of a real node."""

from tests.e2e.alerts.alerting import append, refused, status_of
from tests.harness import wait_until

ERASE = ("erase", "__alerts", "--text", "hunter2")


def test_secret_leaves_series_history_metrics_and_stream(node):
    node.logctl(*ERASE, "--yes")
    key = node.add_user("ada", "--admin").key
    bob = node.add_user("bob", "--read", "*", "--manage", "*")
    node.logctl("streams", "create", "auth")
    node.logctl("alerts", "add", "failures", "auth", "| stats count() by user", "--every", "1s")
    node.logctl("alerts", "add", "watch", "auth", "hunter2")
    node.logctl("metrics", "add", "logins", "auth", "| stats count() by user", "--every", "1s")
    append(node, "auth", {"msg": "failed", "user": "hunter2"}, {"msg": "failed", "user": "ann"})

    def metrics():
        return node.call("/metrics/logs", key=key).text

    def places():
        return ["hunter2" in text for text in (
            metrics(), str(status_of(node, "failures")),
            node.logctl("alerts", "history", "failures"),
            node.logctl("read", "__alerts", "-o", "raw", text=False).decode("latin-1"))]
    wait_until(lambda: status_of(node, "failures")["firing_count"] and all(places()),
               "the rules copy it")
    assert "rules can still send them" in node.run_logctl("erase", "auth", "--text", "hunter2",
                                                          "--yes").stderr
    refused(node, 4, "not an administrator", *ERASE, "--dry-run", login=bob)
    refused(node, 2, "--text alone", *ERASE, "--yes", "--since", "1h")
    refused(node, 2, "fewer than 3 bytes", "erase", "__alerts", "--text", "h", "--yes")
    assert "(rules: failures, logins)" in node.run_logctl(*ERASE, "--dry-run").stderr
    assert places() == [True] * 4

    done = node.run_logctl(*ERASE, "--yes")
    assert done.returncode != 0
    assert "these rules: watch;" in done.stderr
    assert places() == [False, False, False, True]
    node.logctl("alerts", "rm", "watch", "--yes")
    node.logctl(*ERASE, "--yes")
    assert "hunter2" not in node.log()

    node.stop()
    node.start()
    wait_until(lambda: status_of(node, "failures")["firing_count"] == 1,
               "only the other alert fires")
    assert 'lignum_log_logins_total{user="ann"} 1\n' in metrics()
    assert places() == [False] * 4
    assert "created" in node.logctl("alerts", "history", "failures")
    assert "hunter2" not in node.logctl("read", "__audit", "-o", "json")
