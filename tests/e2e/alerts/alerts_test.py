"""Alerts, receivers and metrics from logs, against real nodes and a real Alertmanager.

LIGNUM_LEADER_KILLS sets how often TestFailover kills the metadata leader (default: 2).
"""

import json
import os
import re
import socket
import time
import urllib.parse

import pytest

from tests.e2e.alerts.alerting import (ALERTMANAGER, append, hook, refused, restored_copy,
                                       start_alertmanager, status_of)
from tests.harness import wait_until
from tests.harness.receiver import LOCAL


class TestRules:
    def test_misspelled_field_gives_a_hint(self, node, cluster):
        append(node, "typos", {"msg": "took 7 ms", "status": 500})
        hint = "did you mean 'status'?"
        assert hint in node.run_logctl("alerts", "add", "typo", "typo*", "stauts>=500").stderr
        cluster.callback(node.logctl, "alerts", "rm", "typo", "--yes")
        assert hint in node.run_logctl("alerts", "describe", "typo").stderr
        for query in ("| where took | stats max(stauts)", "| stats count() if (stauts>1)",
                      "| top stauts"):
            assert hint in node.run_logctl("alerts", "set", "typo", "--query", query).stderr
            path = "/v1/streams/typos/hint?query=" + urllib.parse.quote(query)
            assert hint in node.call(path).json()["hint"]
        for query in ('| extract "took <ms> ms" | stats max(ms)',
                      "| stats count() by level, msg, _stream, status | where count>1"):
            done = node.run_logctl("alerts", "set", "typo", "--query", query)
            assert (done.returncode, "hint" in done.stderr) == (0, False), done.stderr

    def test_apply_gives_a_hint_for_a_new_rule_with_a_misspelled_field(self, node, cluster):
        append(node, "applied", {"msg": "failed", "status": 500})
        hint = "alert applied: no record has a field 'stauts'"
        file = cluster.directory / "alerts.yaml"
        file.write_text("alerts: [{name: applied, streams: [applied], query: 'stauts>=500'}]\n")
        assert hint in node.run_logctl("apply", "-f", file, "--dry-run").stderr
        assert hint in node.run_logctl("apply", "-f", file).stderr
        node.logctl("alerts", "rm", "applied", "--yes")

    def test_alert_is_retried_resolved_and_in_history_and_backtest(self, node, receiver):
        append(node, "shop-1", {"msg": "started"})
        receiver.statuses["/hook"] = [503]
        node.logctl("alerts", "add", "errors", "shop-*", "level:error | stats count() by service",
                    "--window", "4s", "--every", "1s", "--above", "1", "--label", "severity=page",
                    "--annotation", "summary={{ $value }} errors in {{ $labels.service }}",
                    "--notify",
                    f"{hook(node, receiver, 'hook')},{hook(node, receiver, 'chat', '--slack')}")
        append(node, "shop-1", *({"level": "error", "msg": "x", "service": service}
                                 for service in ("<!channel>", "<!channel>", "other")))
        wait_until(lambda: len(receiver.bodies("/hook")) == 3, "the alert is resolved")
        first, repeated, resolved = receiver.bodies("/hook")
        assert first == repeated
        assert first["id"] != resolved["id"]
        assert (first["status"], resolved["status"]) == ("firing", "resolved")
        [alert] = first["alerts"]
        assert alert["labels"] == {"alertname": "errors", "service": "<!channel>",
                                   "severity": "page"}
        assert alert["annotations"] == {"summary": "2 errors in <!channel>", "value": "2"}
        assert receiver.bodies("/chat")[0]["text"] == \
            "[FIRING] errors service=&lt;!channel&gt; severity=page: 2 errors in &lt;!channel&gt;"
        events = node.logctl_json("alerts", "history", "errors")
        assert "delivery_failed" in [event["event"] for event in events]
        [firing] = node.logctl_json("alerts", "test", "errors")[0]["firing"]
        assert [e["time"] for e in events if e["event"] in ("firing", "resolved")] == \
            [firing["from"], firing["to"]]
        assert node.logctl_json("alerts", "test", "errors", "--above", "2")[0]["firing"] == []

    def test_logql_query_is_not_taken_for_a_pattern(self, node):
        refused(node, 2, "with --logql", "alerts", "add", "q", 'sum(rate({app="a"}[5m])) > 0')

    def test_backlog_is_counted_as_late_and_does_not_fire(self, node):
        append(node, "agent", {"msg": "started"})
        node.logctl("alerts", "add", "backlog", "agent", "failed", "--every", "1s",
                    "--window", "10s")
        append(node, "agent",
               *({"msg": "failed", "time": "2026-01-01T10:00:00Z"} for _ in range(50)))
        wait_until(lambda: status_of(node, "backlog")["late_records"] == 50, "the records are seen")
        assert [each["event"] for each in node.logctl_json("alerts", "history", "backlog")][:2] == \
            ["changed", "failing"]
        assert status_of(node, "backlog")["firing_count"] == 0

    def test_http_api_manages_rules(self, node):
        append(node, "web", {"msg": "started"})
        rule = {"name": "quiet", "streams": ["web"], "query": "done", "absent": True, "every": "1s"}
        assert node.call("/v1/alerts", rule).status == 200
        assert node.call("/v1/alerts", rule).status == 409
        wait_until(lambda: node.call("/v1/alerts/quiet").json()["status"]["firing_count"],
                   "it fires")
        whole = node.call("/v1/alerts/quiet").json()

        def patch(change):
            return node.call("/v1/alerts/quiet", change, method="PATCH")
        assert patch(whole).json() | {"status": 0} == whole | {"status": 0}
        assert patch({"mute": "2h"}).json()["status"]["muted_until"]
        tested = node.call("/v1/alerts/-/backtest?since=1h", rule).json()
        assert (tested["threshold"], tested["series"][0]["points"][0][1],
                tested["firing"][0]["to"]) == (1, 0, None)
        assert patch({"paused": True}).json()["status"]["state"] == "paused"
        wait_until(lambda: node.call("/v1/alerts/quiet/history?limit=1").json()["events"][0]
                   .get("message") == "paused", "the history has the pause")
        for change in ({"windw": "5m"}, {"above": "1"}, {"above": 1, "below": 2}, {"every": "7s"},
                       {"notify": ["none"]}, {"labels": {"a": "{{ $value }}"}},
                       {"query": "| sort a"}):
            assert patch(change).status == 400, change
        deleted = node.call("/v1/alerts/quiet", method="DELETE")
        assert (deleted.status, deleted.json()) == (200, {})
        assert "quiet" not in [each["name"] for each in node.call("/v1/alerts").json()["rules"]]

    def test_import_is_all_or_nothing_and_rules_fire(self, node, cluster, receiver):
        append(node, "api", {"msg": "oops", "pod": "a"})
        path = cluster.directory / "rules.yml"
        path.write_text("""
groups:
  - name: api
    interval: 1s
    rules:
      - alert: Oops
        expr: sum by (pod) (count_over_time({stream="api"} |= "oops" [5m])) > 0
        annotations: {summary: "{{ $labels.pod }}"}
      - alert: Oops
        expr: sum by (pod) (count_over_time({stream="api"} |= "oops" [5m])) > 5
      - record: api:lines
        expr: sum(rate({stream="api"}[1m]))
""")
        refused(node, 2, "rules.yml:11: api_lines: recording rules", "alerts", "import", path)
        refused(node, 3, "does not exist", "alerts", "describe", "Oops")
        for _ in range(2):
            node.logctl("alerts", "import", path, "--partial",
                        "--notify", hook(node, receiver, f"loki{_}"))
        wait_until(lambda: receiver.alerts("/loki1", "Oops"), "the imported rule fires")
        assert receiver.alerts("/loki1", "Oops")[0]["annotations"] == {"summary": "a", "value": "1"}
        assert node.logctl_json("alerts", "describe",
                                "Oops-2")[0]["labels"] == {"alertname": "Oops"}

    def test_import_replaces_only_rules_from_the_same_file_and_group(self, node, tmp_path):
        # logctl resolves the links in any path below /dev, where a cluster may have its directory.
        def expr(app):
            return f'sum(rate({{app="{app}"}}[5m])) > 1'

        def write(team, app, group="default", name="HighRate"):
            path = tmp_path / team / "rules.yml"
            path.parent.mkdir(exist_ok=True)
            path.write_text(json.dumps({"groups": [{"name": group, "rules": [
                {"alert": name, "expr": expr(app), "for": "60s"},
                {"alert": f"Only-{team}", "expr": expr(app)}]}]}))
            return path

        def stored(name="HighRate"):
            return node.logctl_json("alerts", "describe", name)[0]["logql"]
        node.logctl("alerts", "import", write("shop", "shop"))
        node.logctl("alerts", "import", write("shop", "edited"))
        billing = write("billing", "billing")
        refused(node, 6, "shop/rules.yml, group 'default'; rename", "alerts", "import", billing)
        refused(node, 3, "does not exist", "alerts", "describe", "Only-billing")
        refused(node, 0, "imported 1 of 2", "alerts", "import", billing, "--partial")
        refused(node, 6, "--replace", "alerts", "import", write("shop", "other", group="{{other}}"))
        refused(node, 6, "--replace", "alerts", "import", "/dev/stdin", stdin=billing.read_text())
        assert stored() == expr("edited")
        node.logctl("alerts", "import", billing, "--replace")
        assert stored() == expr("billing")

        # A symbolic link identifies the file, whatever its target is.
        link = tmp_path / "current"
        for release in "v1", "v2":
            link.unlink(missing_ok=True)
            link.symlink_to(write(release, release, name="Linked").parent)
            node.logctl("alerts", "import", link / "rules.yml")
        assert stored("Linked") == expr("v2")

        # A rule without a source is taken over only if the import does not change it.
        node.logctl("alerts", "add", "Manual", "--logql", expr("manual"), "--for", "1m")
        refused(node, 6, "not known to be from this file", "alerts", "import",
                write("ops", "x", name="Manual"))
        for app in "manual", "edited":
            node.logctl("alerts", "import", write("ops", app, name="Manual"))
        assert stored("Manual") == expr("edited")

    def test_redirect_is_not_followed_and_url_is_not_shown(self, node, receiver):
        receiver.statuses["/s3cret"] = [307]
        node.logctl("receivers", "add", "moved", "--webhook", "-", stdin=f"{receiver.url}/s3cret\n")
        refused(node, 2, "status 307", "receivers", "test", "moved")
        node.logctl("receivers", "test", "moved")
        assert receiver.bodies("/redirected") == []
        assert "s3cret" not in node.logctl("receivers", "ls", "-o", "json") + node.log()


def first_alert(receiver, name):
    wait_until(lambda: receiver.alerts(f"/{name}", name), "the rule fires")
    return receiver.alerts(f"/{name}", name)[0]


class TestNotifications:
    @pytest.fixture(scope="class")
    @classmethod
    def node(cls, class_cluster):
        return class_cluster.start_node("--groups", "2", *LOCAL,
                                        "--http-public-url", "https://logs.example.com")

    def test_link_finds_the_lines_of_the_series(self, node, receiver):
        append(node, "shop", *({"msg": f"took {ms} ms", "k8s.pod": pod}
                               for ms,
                               pod in ((700, "a"), (800, "a"), (900, "a"), (5, "a"), (999, "b"))))
        node.logctl("alerts", "add", "slow", "sho*",
                    '| extract "took <ms> ms" | where ms>500 | stats count() by k8s.pod',
                    "--above", "2", "--every", "1s", "--samples", "2",
                    "--notify", hook(node, receiver, "slow"))
        alert = first_alert(receiver, "slow")
        assert alert["annotations"]["samples"] == "took 800 ms\ntook 900 ms"
        append(node, "shop", {"msg": "took 777 ms", "k8s.pod": "a"})
        link = dict(urllib.parse.parse_qsl(
            alert["generatorURL"].removeprefix("https://logs.example.com/#")))
        found = node.logctl("read", link["streams"], "--query", link["q"], "-S", link["since"],
                            "-U", link["until"])
        assert re.findall(r"took (\d+)", found) == ["700", "800", "900"]

    def test_rule_with_patterns_has_its_link_and_its_templates(self, node, receiver):
        append(node, "bank", {"msg": "pin 1234", "host": "web1"})
        node.logctl("alerts", "add", "pins", "bank", '| mask "[0-9]{4}" | stats count() by host',
                    "--every", "1s", "--label", 'tier={{ reReplaceAll "[0-9]" "" $labels.host }}',
                    "--notify", hook(node, receiver, "pins"))
        alert = first_alert(receiver, "pins")
        assert alert["labels"]["tier"] == "web"
        assert "#streams=bank&q=" in alert["generatorURL"]
        node.logctl("alerts", "rm", "pins", "--yes")
        wait_until(lambda: receiver.alerts("/pins", "pins")[-1]["status"] == "resolved", "it ends")

    def test_link_names_the_node_without_a_public_url(self, node, cluster, receiver):
        def restart(flags):
            node.stop()
            node.flags = flags
            node.start()
        cluster.callback(restart, node.flags)
        restart(["--groups", "2", *LOCAL])
        append(node, "bare", {"msg": "oops"})
        node.logctl("alerts", "add", "bare", "bare", "oops", "--every", "1s",
                    "--label", "at={{ $externalURL }}", "--notify", hook(node, receiver, "bare"))
        alert = first_alert(receiver, "bare")
        assert f"{node.url}/#streams=bare&q=oops&" in alert["generatorURL"]
        assert alert["labels"] == {"alertname": "bare"}

    def test_silent_source_fires_with_its_last_line(self, node, receiver):
        append(node, "syslog", {"msg": "started"})
        words = ("alerts", "add", "silent", "syslog", "host:* | stats count() by host",
                 "--window", "1s", "--absent")
        refused(node, 2, "--forget-after", *words)
        node.logctl(*words, "--forget-after", "7d", "--samples", "1",
                    "--notify", hook(node, receiver, "silent"))
        append(node, "syslog", {"msg": "halting", "host": "db1"})
        alert = first_alert(receiver, "silent")
        assert (alert["labels"]["host"],
                alert["annotations"]) == ("db1", {"value": "0", "samples": "halting"})

    def test_import_accepts_the_templates_of_prometheus(self, node, cluster, receiver):
        append(node, "api", {"msg": "oops", "pod": "a"})
        path = cluster.directory / "rules.yml"
        path.write_text(json.dumps({"groups": [{"name": "api", "interval": "1s", "rules": [{
            "alert": "Oops", "expr": 'sum by (pod) (rate({stream="api"}[5m])) > 0',
            "keep_firing_for": "10m",
            "annotations":
            {"summary": '{{ $value | humanize }} {{ printf "%.3f" $value }} {{ $labels }}',
             "dashboard": "{{ $externalURL }}/explore"}}]}]}))
        node.logctl("alerts", "import", path, "--samples", "3",
                    "--notify", hook(node, receiver, "Oops"))
        assert first_alert(receiver, "Oops")["annotations"] | {"value": ""} == \
            {"summary": "3.333m 0.003 map[pod:a]", "dashboard": "https://logs.example.com/explore",
             "samples": "oops", "value": ""}
        assert node.logctl_json("alerts", "describe", "Oops")[0]["keep_firing_for"] == "10m"
        for value in "11", "-1", "1.5":
            refused(node, 2, "from 0 to 10", "alerts", "set", "Oops", f"--samples={value}")


class TestProblems:
    def test_every_front_end_lists_them_and_only_administrators_see_names(self, node, receiver):
        ada, eve = node.add_user("ada", "--admin"), node.add_user("eve", "--read", "web")
        shipper_key = node.add_user("shipper", "--read", "shop").key
        append(node, "shop", {"msg": "x"})
        # A rejected notification is dropped, so no retry would reveal this receiver.
        receiver.statuses["/pager"] = [400] * 100
        node.logctl("alerts", "add", "orders", "shop", "--every", "1s",
                    "--notify", hook(node, receiver, "pager"), "--owner", "shipper")
        wait_until(lambda: node.run_logctl("status").returncode == 10, "the receiver is listed")
        assert node.call("/v1/streams/shop/records", {}, key=shipper_key).status == 403
        node.logctl("streams", "delete", "shop", "--yes")
        codes = ["receiver_failing", "rule_failing", "writes_refused"]
        wait_until(lambda: codes == re.findall(r'lignum_problem.code="(\w+)',
                                               node.call("/metrics", key=eve.key).text),
                   "all are listed")
        for user, sees_names in (ada, True), (eve, False):
            for status in (json.loads(node.run_logctl("status", "-o", "json", login=user).stdout),
                           node.call("/v1/cluster", key=user.key).json()):
                assert [problem["code"] for problem in status["problems"]] == codes
                for name in "pager", "orders", "shipper", "shop":
                    assert (name in str(status)) == sees_names, status
        receiver.statuses.clear()
        node.logctl("receivers", "test", "pager")
        wait_until(lambda: node.run_logctl("status").returncode == 0, "only warnings remain")


class TestPermissions:
    @pytest.fixture
    def node(self, cluster):
        """Each test has its own audit log."""
        return cluster.start_node("--groups", "2", *LOCAL)

    def test_rules_run_as_their_owner_and_report_a_lost_permission(self, node, receiver):
        node.add_user("ada", "--admin")
        bob = node.add_user("bob", "--read", "shop")
        eve = node.add_user("eve", "--read", "web")
        for stream in ("shop", "web", "secret"):
            append(node, stream, {"msg": "x"})
        hook(node, receiver, "hook")
        node.logctl("alerts", "add", "mine", "*", "| stats count() by _stream", "--every", "1s",
                    "--notify", "hook", login=bob)
        node.logctl("metrics", "add", "lines", "shop", "--every", "1s")
        wait_until(lambda: status_of(node, "mine")["firing_count"], "it fires")
        assert [each["labels"] for each in status_of(node, "mine")["series"]] == \
            [{"_stream": "shop"}]
        assert node.logctl_json("alerts", "ls", login=eve) == []
        for words in (["describe"], ["history"], ["test"], ["rm", "--yes"], ["pause"],
                      ["set", "--above", "1"]):
            refused(node, 3, "does not exist", "alerts", *words, "mine", login=eve)
        refused(node, 4, "may not read", "alerts", "add", "spy", "secret", login=eve)
        refused(node, 4, "administrator", "alerts", "add", "spy", "*", "--owner", "ada", login=eve)
        for words in (["add", "r", "--webhook", "http://127.0.0.1:1"], ["rm", "hook", "--yes"],
                      ["test", "hook"]):
            refused(node, 4, "not an administrator", "receivers", *words, login=eve)
        assert node.call("/v1/alerts/-/backtest", {"streams": ["secret"]},
                         key=eve.key).status == 404
        assert "lines" not in node.call("/metrics/logs", key=eve.key).text
        assert "lignum_log_lines_total" in node.call("/metrics/logs", key=bob.key).text

        node.logctl("metrics", "add", "wide", "shop,secret*", "--every", "1s")
        node.logctl("streams", "delete", "secret", "--yes")
        assert "wide" not in node.call("/metrics/logs", key=bob.key).text
        append(node, "secret", {"msg": "x"})

        node.logctl("users", "rm", "bob", "--yes")
        refused(node, 2, "former user", "users", "add", "bob")
        wait_until(lambda: receiver.alerts("/hook", "LignumRuleFailing"), "the failure is reported")
        [alert] = receiver.alerts("/hook", "LignumRuleFailing")
        assert alert["labels"]["lignum_rule"] == "mine"
        assert [each["status"] for each in receiver.alerts("/hook", "mine")] == ["firing"]
        node.logctl("alerts", "set", "mine", "--owner", "ada")
        wait_until(lambda: status_of(node, "mine")["firing_count"] == 3, "the rule works again")
        node.logctl("users", "add", "bob")

    def test_audit_log_has_changes_and_backtests_without_their_queries(self, node):
        node.add_user("root", "--admin")
        key = node.add_user("tester", "--read", "shop").key
        append(node, "shop", {"msg": "x"})
        node.logctl("alerts", "add", "leak", "shop", "hunter2", "--above", "30")
        node.logctl("alerts", "set", "leak", "--above", "40", "--query", "hunter3")
        assert node.call("/v1/alerts/-/backtest", {"streams": ["shop"]}, key=key).status == 200
        wait_until(lambda: "shop" in node.logctl("audit", "kind=query", "user=tester"),
                   "it is recorded")
        assert [each["fields"]["detail"] for each in node.logctl_json(
            "audit", 'action="change alert"')] == ["new query, above=40 (was 30)"]
        assert "hunter" not in node.logctl("audit")
        for family in "alerts", "metrics", "receivers":
            refused(node, 2, "add --yes", family, "rm", "leak")
        node.logctl("alerts", "rm", "leak", "--yes")


class TestQuotas:
    def test_receiver_serves_another_owner_while_templates_are_expanded(self, node, cluster,
                                                                        receiver):
        node.add_user("chief", "--admin")
        login = node.add_user("eve", "--read", "hosts")
        append(node, "hosts", *({"msg": "up", "host": f"{number:0100}"} for number in range(600)))
        receiver.may_respond.clear()
        cluster.callback(receiver.may_respond.set)
        node.logctl("alerts", "add", "wide", "hosts", "| stats count() by host", "--every", "1s",
                    "--notify", hook(node, receiver, "shared"),
                    "--label", "a=" + "{{toUpper $labels.host}}" * 40, login=login)
        wait_until(lambda: receiver.bodies("/shared"), "the first of several requests")
        node.logctl("alerts", "add", "narrow", "hosts", "up", "--every", "1s", "--notify", "shared")
        wait_until(lambda: status_of(node, "narrow")["firing_count"], "the other rule fires")
        receiver.may_respond.set()
        wait_until(lambda: len(receiver.alerts("/shared", "wide")) >= 600
                   and receiver.alerts("/shared", "narrow"), "both have notified")
        assert receiver.bodies("/shared")[-1]["groupKey"] == "wide"

    def test_owners_above_their_cpu_quota_do_not_delay_another_owner(self, node):
        node.add_user("boss", "--admin")
        append(node, "calm", {"msg": "started"})
        for number in range(20):
            node.logctl("streams", "create", f"slow{number}" + "a" * 240, "--shards", "1")
        # Each owner needs minutes of its quota to match its patterns, in more than two scans.
        names = []
        for owner in "slow1", "slow2", "slow3":
            key = node.add_user(owner, "--read", "slow*", "--search-cpu", "1%").key
            for number in range(40):
                names.append(f"{owner}-{number}")
                rule = {"name": names[-1], "every": "1s", "window": "1s",
                        "streams": [f"*{'a' * 100}{number}-{each}" for each in range(35)]}
                assert node.call("/v1/alerts", rule, key=key).status == 200
        large = {"name": "large", "streams": ["*"], "query": '~"x%s"' % (r"\pL{0}" * 650)}
        reply = node.call("/v1/alerts", large, key=key)
        assert reply.status == 400
        assert "a rule may use 8" in reply.json()["error"]
        node.logctl("alerts", "add", "calm", "calm", "boom", "--every", "1s")
        append(node, "calm", {"msg": "boom"})
        wait_until(lambda: status_of(node, "calm")["firing_count"], "it fires")
        errors = [status_of(node, name)["error"] for name in names[-10:]]
        assert any(error is None or "overdue" in error for error in errors), errors


class TestInternalAddresses:
    @pytest.fixture(scope="class")
    @classmethod
    def node(cls, class_cluster):
        return class_cluster.start_node("--groups", "2")

    def test_disguised_urls_get_no_connection(self, node, cluster):
        both = socket.has_dualstack_ipv6()
        listener = cluster.enter_context(socket.create_server(
            ("", 0), family=socket.AF_INET6 if both else socket.AF_INET, dualstack_ipv6=both))
        listener.setblocking(False)
        port = listener.getsockname()[1]
        # All of these lead to the listener. outbound_test.cc checks the other internal addresses.
        hosts = ["127.0.0.1", "localhost", "LOCALHOST", "a.localhost", "127.1", "127.9.9.9",
                 "2130706433", "0x7f000001", "0177.0.0.1", "0x7f.1", "0", "0.0.0.0",
                 "example.com@127.0.0.1", "%31%32%37.0.0.1", "[::1]", "[::]", "[::ffff:127.0.0.1]",
                 "[::ffff:7f00:1]"]
        for number, host in enumerate(hosts):
            # Without IPv6, such a URL fails before the check.
            is_checked = both or "[" not in host
            refused(node, 0, "warning: notifications will fail" if is_checked else "added",
                    "receivers", "add", f"r{number}", "--webhook", f"http://{host}:{port}/")
            refused(node, 2, "is an internal address" if is_checked else "did not accept",
                    "receivers", "test", f"r{number}")
            pytest.raises(BlockingIOError, listener.accept)
        for url in ("file:///etc/passwd", f"gopher://127.0.0.1:{port}/", "127.0.0.1"):
            refused(node, 2, "must have the form", "receivers", "add", "other", "--webhook", url)


class TestRestore:
    def test_restored_rules_are_paused_and_send_nothing(self, node, cluster, receiver):
        append(node, "app", {"msg": "panic"})
        node.logctl("alerts", "add", "panics", "app", "panic", "--every", "1s",
                    "--notify", hook(node, receiver, "hook"))
        wait_until(lambda: receiver.bodies("/hook"), "it fires")
        node.logctl("metrics", "add", "lines", "app", "--notify", "hook")
        copy = restored_copy(node, cluster, *LOCAL)
        wait_until(lambda: "lag_seconds 0" in copy.call("/metrics").ok().text, "the copy evaluates")
        assert copy.get("/v1/alerts/panics")["status"]["state"] == "paused"
        [metric] = copy.logctl_json("metrics", "ls", login=[])
        assert metric["notify"] == []
        copy.call("/v1/alerts/panics", {"paused": False}, method="PATCH")
        wait_until(lambda: len(receiver.bodies("/hook")) > 1, "the copy fires")
        assert [body["status"] for body in receiver.bodies("/hook")] == ["firing"] * 2


def wait_for_health(node):
    wait_until(lambda: node.run_logctl("cluster", "status").returncode == 0,
               "the cluster is healthy")


def evaluates_rules(node):
    return "alert_evaluation_lag_seconds" in node.metrics()


@pytest.mark.needs(ALERTMANAGER)
class TestFailover:
    """Three nodes, and an Alertmanager with a webhook behind it."""

    def test_alertmanager_notifies_once_per_incident(self, node, receiver):
        cluster = node.cluster
        for _ in range(2):
            cluster.start_node("--groups", "2", *LOCAL)
            wait_for_health(node)
        append(node, "app", {"msg": "started"})
        start_alertmanager(node, receiver)
        node.logctl("alerts", "add", "down", "app", "| stats sum(change) by incident",
                    "--window", "2h", "--every", "1s", "--notify", "oncall")
        node.logctl("metrics", "add", "changes", "app", "change:*", "--every", "1s")
        kills = int(os.environ.get("LIGNUM_LEADER_KILLS", "2"))

        def paged(incident):
            return [alert["status"] for alert in receiver.alerts("/paged", "down")
                    if alert["labels"]["incident"] == str(incident)]
        for incident in range(kills):
            wait_until(lambda: sum(len(group["voters"]) == 3 for group in
                                   node.logctl_json("stat")[0]["groups"]) == 3,
                       "all nodes vote")
            append(node, "app", {"msg": "broken", "incident": incident, "change": 1})
            # The leader dies before, during or after the notification.
            if incident % 2:
                wait_until(lambda: paged(incident), "the incident is reported")
            else:
                time.sleep(incident % 10 * 0.15)
            dead = wait_until(lambda: next(filter(evaluates_rules, cluster.nodes), None))
            dead.kill()
            node = next(each for each in cluster.nodes if each.running)
            wait_until(lambda: paged(incident), "the incident is reported")
            append(node, "app", {"msg": "fixed", "incident": incident, "change": -1})
            dead.start()
            wait_until(lambda: "resolved" in paged(incident), "the incident is resolved")
            wait_for_health(node)
        assert [paged(incident) for incident in range(kills)] == [["firing", "resolved"]] * kills
        events = [event["event"] for event in node.logctl_json("alerts", "history", "down",
                                                               "-n", "1000")]
        assert [event for event in events if event in ("firing", "resolved")] == \
            ["firing", "resolved"] * kills
        for node in cluster.nodes:
            wait_until(lambda: f"lignum_log_changes_total {2 * kills}\n"
                       in node.call("/metrics/logs").ok().text,
                       "the counter is exact")
