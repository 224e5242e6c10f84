#!/usr/bin/env -S python3 -B
"""Alerts, receivers and metrics from logs, against real nodes and a real Alertmanager.

    tests/e2e/alerts/alerts_test.py build/dev/bin [CLASS...]

LIGNUM_LEADER_KILLS sets how often the class Failover kills the metadata leader (default: 2).
"""

import http.server
import json
import os
import re
import shutil
import socket
import subprocess
import sys
import tempfile
import threading
import time
import urllib.error
import urllib.parse
import urllib.request

from node_case import NodeCase, main

ALERTMANAGER = shutil.which("prometheus-alertmanager") or shutil.which("alertmanager")
LOCAL = ("--outbound-allow", "127.0.0.1")


def free_port():
    with socket.create_server(("127.0.0.1", 0)) as probe:
        return probe.getsockname()[1]


class Receiver(http.server.ThreadingHTTPServer):
    """Keeps the requests that it gets. `statuses` has the statuses of the next responses, by path."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            # On a busy machine, the sample lines can be late. The retry reads them again.
            if "not read in time" in str(body):
                self.send_error(503)
                return
            self.server.requests.append((self.path, self.headers, body))
            self.server.may_respond.wait()
            self.send_response((self.server.statuses.get(self.path) or [200]).pop(0))
            self.send_header("Location", "/redirected")
            self.end_headers()

        def log_message(self, *_):
            pass

    def __init__(self, case, tls=None):
        super().__init__(("127.0.0.1", 0), self.Handler)
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_side=True)
        self.requests, self.statuses = [], {}
        self.may_respond = threading.Event()
        self.may_respond.set()
        self.url = f"{'https' if tls else 'http'}://127.0.0.1:{self.server_port}"
        threading.Thread(target=self.serve_forever, daemon=True).start()
        case.addClassCleanup(self.server_close)
        case.addClassCleanup(self.shutdown)

    def bodies(self, path):
        return [body for at, _, body in self.requests if at == path]

    def alerts(self, path, name):
        return [alert for body in self.bodies(path) for alert in body["alerts"]
                if alert["labels"]["alertname"] == name]


class AlertsCase(NodeCase):
    flags = LOCAL

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.receiver = Receiver(cls)

    def append(self, stream, *records):
        self.logctl("append", stream, "--create", "--json",
                    stdin="".join(json.dumps(r) + "\n" for r in records))

    def hook(self, name, kind="--webhook"):
        self.logctl("receivers", "add", name, kind, f"{self.receiver.url}/{name}")
        return name

    def start_alertmanager(self, group_by="..."):
        """Adds the receiver `oncall`, which passes its alerts on to the path /paged."""
        (self.directory / "alertmanager.yml").write_text(json.dumps({
            "route": {"receiver": "hook", "group_by": [group_by], "group_wait": "0s", "group_interval": "1s"},
            "receivers": [{"name": "hook", "webhook_configs": [{"url": self.receiver.url + "/paged"}]}]}))
        address = f"127.0.0.1:{free_port()}"
        process = subprocess.Popen(
            [ALERTMANAGER, f"--config.file={self.directory}/alertmanager.yml", "--cluster.listen-address=",
             f"--storage.path={self.directory}/alertmanager", f"--web.listen-address={address}",
             "--log.level=error"])
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        self.logctl("receivers", "add", "oncall", "--alertmanager", f"http://{address}")
        self.wait_until(lambda: self.run_logctl("receivers", "test", "oncall").returncode == 0,
                        "Alertmanager is up")

    def add_user(self, name, *rights):
        line = self.logctl("users", "add", name, *rights)
        (self.directory / name).write_text(line)
        (self.directory / name).chmod(0o600)
        return self.directory / name, re.search(r":(lgn_[^@]+)@", line)[1]

    def status(self, name):
        return self.logctl_json("alerts", "describe", name)[0]["status"]

    def refused(self, code, text, *words, **options):
        done = self.run_logctl(*words, **options)
        self.assertEqual(done.returncode, code, done.stderr)
        self.assertIn(text, done.stderr)

    def http(self, method, path, body=None, key=None):
        """Returns the status and the body."""
        request = urllib.request.Request(
            self.node.address + path, None if body is None else json.dumps(body).encode(),
            {"Authorization": f"Bearer {key}"} if key else {}, method=method)
        try:
            reply = urllib.request.urlopen(request, timeout=60)
        except urllib.error.HTTPError as error:
            reply = error
        with reply:
            text = reply.read().decode()
            return reply.status, json.loads(text) if text.startswith("{") else text


class Rules(AlertsCase):
    def test_misspelled_field_gives_a_hint(self):
        self.append("typos", {"msg": "took 7 ms", "status": 500})
        hint = "did you mean 'status'?"
        self.assertIn(hint, self.run_logctl("alerts", "add", "typo", "typo*", "stauts>=500").stderr)
        self.addCleanup(self.logctl, "alerts", "rm", "typo", "--yes")
        self.assertIn(hint, self.run_logctl("alerts", "describe", "typo").stderr)
        for query in "| where took | stats max(stauts)", "| stats count() if (stauts>1)", "| top stauts":
            self.assertIn(hint, self.run_logctl("alerts", "set", "typo", "--query", query).stderr)
            path = "/v1/streams/typos/hint?query=" + urllib.parse.quote(query)
            self.assertIn(hint, self.http("GET", path)[1]["hint"])
        for query in ('| extract "took <ms> ms" | stats max(ms)',
                      "| stats count() by level, msg, _stream, status | where count>1"):
            done = self.run_logctl("alerts", "set", "typo", "--query", query)
            self.assertEqual((done.returncode, "hint" in done.stderr), (0, False), done.stderr)

    def test_apply_gives_a_hint_for_a_new_rule_with_a_misspelled_field(self):
        self.append("applied", {"msg": "failed", "status": 500})
        hint = "alert applied: no record has a field 'stauts'"
        with tempfile.NamedTemporaryFile("w", suffix=".yaml") as file:
            print("alerts: [{name: applied, streams: [applied], query: 'stauts>=500'}]", file=file, flush=True)
            self.assertIn(hint, self.run_logctl("apply", "-f", file.name, "--dry-run").stderr)
            self.assertIn(hint, self.run_logctl("apply", "-f", file.name).stderr)
        self.logctl("alerts", "rm", "applied", "--yes")

    def test_alert_is_retried_resolved_and_in_history_and_backtest(self):
        self.append("shop-1", {"msg": "started"})
        self.receiver.statuses["/hook"] = [503]
        self.logctl("alerts", "add", "errors", "shop-*", "level:error | stats count() by service",
                    "--window", "4s", "--every", "1s", "--above", "1", "--label", "severity=page",
                    "--annotation", "summary={{ $value }} errors in {{ $labels.service }}",
                    "--notify", f"{self.hook('hook')},{self.hook('chat', '--slack')}")
        self.append("shop-1", *({"level": "error", "msg": "x", "service": service}
                                for service in ("<!channel>", "<!channel>", "other")))
        self.wait_until(lambda: len(self.receiver.bodies("/hook")) == 3, "the alert is resolved")
        first, repeated, resolved = self.receiver.bodies("/hook")
        self.assertEqual(first, repeated)
        self.assertNotEqual(first["id"], resolved["id"])
        self.assertEqual((first["status"], resolved["status"]), ("firing", "resolved"))
        [alert] = first["alerts"]
        self.assertEqual(alert["labels"], {"alertname": "errors", "service": "<!channel>", "severity": "page"})
        self.assertEqual(alert["annotations"], {"summary": "2 errors in <!channel>", "value": "2"})
        self.assertEqual(self.receiver.bodies("/chat")[0]["text"],
                         "[FIRING] errors service=&lt;!channel&gt; severity=page: 2 errors in &lt;!channel&gt;")
        events = self.logctl_json("alerts", "history", "errors")
        self.assertIn("delivery_failed", [event["event"] for event in events])
        [firing] = self.logctl_json("alerts", "test", "errors")[0]["firing"]
        self.assertEqual([e["time"] for e in events if e["event"] in ("firing", "resolved")],
                         [firing["from"], firing["to"]])
        self.assertEqual(self.logctl_json("alerts", "test", "errors", "--above", "2")[0]["firing"], [])

    def test_backlog_is_counted_as_late_and_does_not_fire(self):
        self.append("agent", {"msg": "started"})
        self.logctl("alerts", "add", "backlog", "agent", "failed", "--every", "1s", "--window", "10s")
        self.append("agent", *({"msg": "failed", "time": "2026-01-01T10:00:00Z"} for _ in range(50)))
        self.wait_until(lambda: self.status("backlog")["late_records"] == 50, "the records are seen")
        self.assertEqual([each["event"] for each in self.logctl_json("alerts", "history", "backlog")][:2],
                         ["changed", "failing"])
        self.assertEqual(self.status("backlog")["firing_count"], 0)

    def test_http_api_manages_rules(self):
        self.append("web", {"msg": "started"})
        rule = {"name": "quiet", "streams": ["web"], "query": "done", "absent": True, "every": "1s"}
        self.assertEqual(self.http("POST", "/v1/alerts", rule)[0], 200)
        self.assertEqual(self.http("POST", "/v1/alerts", rule)[0], 409)
        self.wait_until(lambda: self.http("GET", "/v1/alerts/quiet")[1]["status"]["firing_count"], "it fires")
        whole = self.http("GET", "/v1/alerts/quiet")[1]
        self.assertEqual(self.http("PATCH", "/v1/alerts/quiet", whole)[1] | {"status": 0}, whole | {"status": 0})
        self.assertTrue(self.http("PATCH", "/v1/alerts/quiet", {"mute": "2h"})[1]["status"]["muted_until"])
        tested = self.http("POST", "/v1/alerts/-/backtest?since=1h", rule)[1]
        self.assertEqual((tested["threshold"], tested["series"][0]["points"][0][1], tested["firing"][0]["to"]),
                         (1, 0, None))
        self.assertEqual(self.http("PATCH", "/v1/alerts/quiet", {"paused": True})[1]["status"]["state"], "paused")
        self.wait_until(lambda: self.http("GET", "/v1/alerts/quiet/history?limit=1")[1]["events"][0]
                        .get("message") == "paused", "the history has the pause")
        for change in ({"windw": "5m"}, {"above": "1"}, {"above": 1, "below": 2}, {"every": "7s"},
                       {"notify": ["none"]}, {"labels": {"a": "{{ $value }}"}}, {"query": "| sort a"}):
            self.assertEqual(self.http("PATCH", "/v1/alerts/quiet", change)[0], 400, change)
        self.assertEqual(self.http("DELETE", "/v1/alerts/quiet"), (200, {}))
        self.assertNotIn("quiet", [each["name"] for each in self.http("GET", "/v1/alerts")[1]["rules"]])

    def test_import_is_all_or_nothing_and_rules_fire(self):
        self.append("api", {"msg": "oops", "pod": "a"})
        path = self.directory / "rules.yml"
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
        self.refused(2, "rules.yml:11: api_lines: recording rules", "alerts", "import", path)
        self.refused(3, "does not exist", "alerts", "describe", "Oops")
        for _ in range(2):
            self.logctl("alerts", "import", path, "--partial", "--notify", self.hook(f"loki{_}"))
        self.wait_until(lambda: self.receiver.alerts("/loki1", "Oops"), "the imported rule fires")
        self.assertEqual(self.receiver.alerts("/loki1", "Oops")[0]["annotations"], {"summary": "a", "value": "1"})
        self.assertEqual(self.logctl_json("alerts", "describe", "Oops-2")[0]["labels"], {"alertname": "Oops"})

    def test_import_replaces_only_rules_from_the_same_file_and_group(self):
        def expr(app):
            return f'sum(rate({{app="{app}"}}[5m])) > 1'

        def write(team, app, group="default", name="HighRate"):
            path = self.directory / team / "rules.yml"
            path.parent.mkdir(exist_ok=True)
            path.write_text(json.dumps({"groups": [{"name": group, "rules": [
                {"alert": name, "expr": expr(app), "for": "60s"},
                {"alert": f"Only-{team}", "expr": expr(app)}]}]}))
            return path

        def stored(name="HighRate"):
            return self.logctl_json("alerts", "describe", name)[0]["logql"]
        self.logctl("alerts", "import", write("shop", "shop"))
        self.logctl("alerts", "import", write("shop", "edited"))
        billing = write("billing", "billing")
        self.refused(6, "shop/rules.yml, group 'default'; rename", "alerts", "import", billing)
        self.refused(3, "does not exist", "alerts", "describe", "Only-billing")
        self.refused(0, "imported 1 of 2", "alerts", "import", billing, "--partial")
        self.refused(6, "--replace", "alerts", "import", write("shop", "other", group="{{other}}"))
        self.refused(6, "--replace", "alerts", "import", "/dev/stdin", stdin=billing.read_text())
        self.assertEqual(stored(), expr("edited"))
        self.logctl("alerts", "import", billing, "--replace")
        self.assertEqual(stored(), expr("billing"))

        # A symbolic link identifies the file, whatever its target is.
        link = self.directory / "current"
        for release in "v1", "v2":
            link.unlink(missing_ok=True)
            link.symlink_to(write(release, release, name="Linked").parent)
            self.logctl("alerts", "import", link / "rules.yml")
        self.assertEqual(stored("Linked"), expr("v2"))

        # A rule without a source is taken over only if the import does not change it.
        self.logctl("alerts", "add", "Manual", "--logql", expr("manual"), "--for", "1m")
        self.refused(6, "not known to be from this file", "alerts", "import", write("ops", "x", name="Manual"))
        for app in "manual", "edited":
            self.logctl("alerts", "import", write("ops", app, name="Manual"))
        self.assertEqual(stored("Manual"), expr("edited"))

    def test_redirect_is_not_followed_and_url_is_not_shown(self):
        self.receiver.statuses["/s3cret"] = [307]
        self.logctl("receivers", "add", "moved", "--webhook", "-", stdin=f"{self.receiver.url}/s3cret\n")
        self.refused(2, "status 307", "receivers", "test", "moved")
        self.logctl("receivers", "test", "moved")
        self.assertEqual(self.receiver.bodies("/redirected"), [])
        self.assertNotIn("s3cret", self.logctl("receivers", "ls", "-o", "json") +
                         (self.directory / "log").read_text())


class Notifications(AlertsCase):
    flags = (*LOCAL, "--http-public-url", "https://logs.example.com")

    def first_alert(self, name):
        self.wait_until(lambda: self.receiver.alerts(f"/{name}", name), "the rule fires")
        return self.receiver.alerts(f"/{name}", name)[0]

    def test_link_finds_the_lines_of_the_series(self):
        self.append("shop", *({"msg": f"took {ms} ms", "k8s.pod": pod}
                              for ms, pod in ((700, "a"), (800, "a"), (900, "a"), (5, "a"), (999, "b"))))
        self.logctl("alerts", "add", "slow", "sho*",
                    '| extract "took <ms> ms" | where ms>500 | stats count() by k8s.pod',
                    "--above", "2", "--every", "1s", "--samples", "2", "--notify", self.hook("slow"))
        alert = self.first_alert("slow")
        self.assertEqual(alert["annotations"]["samples"], "took 800 ms\ntook 900 ms")
        self.append("shop", {"msg": "took 777 ms", "k8s.pod": "a"})
        link = dict(urllib.parse.parse_qsl(alert["generatorURL"].removeprefix("https://logs.example.com/#")))
        found = self.logctl("read", link["streams"], "--query", link["q"], "-S", link["since"], "-U", link["until"])
        self.assertEqual(re.findall(r"took (\d+)", found), ["700", "800", "900"])

    def test_rule_with_patterns_has_its_link_and_its_templates(self):
        self.append("bank", {"msg": "pin 1234", "host": "web1"})
        self.logctl("alerts", "add", "pins", "bank", '| mask "[0-9]{4}" | stats count() by host', "--every", "1s",
                    "--label", 'tier={{ reReplaceAll "[0-9]" "" $labels.host }}', "--notify", self.hook("pins"))
        alert = self.first_alert("pins")
        self.assertEqual(alert["labels"]["tier"], "web")
        self.assertIn("#streams=bank&q=", alert["generatorURL"])
        self.logctl("alerts", "rm", "pins", "--yes")
        self.wait_until(lambda: self.receiver.alerts("/pins", "pins")[-1]["status"] == "resolved", "it ends")

    def test_link_names_the_node_without_a_public_url(self):
        def restart(flags):
            """After a restart, the node has a fixed port."""
            self.node.stop()
            self.node.flags = flags
            self.node.restart()
        self.addCleanup(restart, self.node.flags)
        restart(LOCAL)
        self.append("bare", {"msg": "oops"})
        self.logctl("alerts", "add", "bare", "bare", "oops", "--every", "1s", "--label", "at={{ $externalURL }}",
                    "--notify", self.hook("bare"))
        alert = self.first_alert("bare")
        self.assertIn(f"{self.node.address}/#streams=bare&q=oops&", alert["generatorURL"])
        self.assertEqual(alert["labels"], {"alertname": "bare"})

    def test_silent_source_fires_with_its_last_line(self):
        self.append("syslog", {"msg": "started"})
        words = ("alerts", "add", "silent", "syslog", "host:* | stats count() by host", "--window", "1s", "--absent")
        self.refused(2, "--forget-after", *words)
        self.logctl(*words, "--forget-after", "7d", "--samples", "1", "--notify", self.hook("silent"))
        self.append("syslog", {"msg": "halting", "host": "db1"})
        alert = self.first_alert("silent")
        self.assertEqual((alert["labels"]["host"], alert["annotations"]),
                         ("db1", {"value": "0", "samples": "halting"}))

    def test_import_accepts_the_templates_of_prometheus(self):
        self.append("api", {"msg": "oops", "pod": "a"})
        path = self.directory / "rules.yml"
        path.write_text(json.dumps({"groups": [{"name": "api", "interval": "1s", "rules": [{
            "alert": "Oops", "expr": 'sum by (pod) (rate({stream="api"}[5m])) > 0', "keep_firing_for": "10m",
            "annotations": {"summary": '{{ $value | humanize }} {{ printf "%.3f" $value }} {{ $labels }}',
                            "dashboard": "{{ $externalURL }}/explore"}}]}]}))
        self.logctl("alerts", "import", path, "--samples", "3", "--notify", self.hook("Oops"))
        self.assertEqual(self.first_alert("Oops")["annotations"] | {"value": ""},
                         {"summary": "3.333m 0.003 map[pod:a]", "dashboard": "https://logs.example.com/explore",
                          "samples": "oops", "value": ""})
        self.assertEqual(self.logctl_json("alerts", "describe", "Oops")[0]["keep_firing_for"], "10m")
        for value in "11", "-1", "1.5":
            self.refused(2, "from 0 to 10", "alerts", "set", "Oops", f"--samples={value}")


class Problems(AlertsCase):
    def test_every_front_end_lists_them_and_only_administrators_see_names(self):
        ada, eve = self.add_user("ada", "--admin"), self.add_user("eve", "--read", "web")
        shipper_key = self.add_user("shipper", "--read", "shop")[1]
        self.append("shop", {"msg": "x"})
        # A rejected notification is dropped, so no retry would reveal this receiver.
        self.receiver.statuses["/pager"] = [400] * 100
        self.logctl("alerts", "add", "orders", "shop", "--every", "1s", "--notify", self.hook("pager"),
                    "--owner", "shipper")
        self.wait_until(lambda: self.run_logctl("status").returncode == 10, "the receiver is listed")
        self.assertEqual(self.http("POST", "/v1/streams/shop/records", {}, shipper_key)[0], 403)
        self.logctl("streams", "delete", "shop", "--yes")
        codes = ["receiver_failing", "rule_failing", "writes_refused"]
        self.wait_until(lambda: codes == re.findall(r'lignum_problem.code="(\w+)',
                                                    self.http("GET", "/metrics", key=eve[1])[1]), "all are listed")
        for (login, key), sees_names in (ada, True), (eve, False):
            for status in (json.loads(self.run_logctl("status", "-o", "json", login=login).stdout),
                           self.http("GET", "/v1/cluster", key=key)[1]):
                self.assertEqual([problem["code"] for problem in status["problems"]], codes)
                for name in "pager", "orders", "shipper", "shop":
                    self.assertEqual(name in str(status), sees_names, status)
        self.receiver.statuses.clear()
        self.logctl("receivers", "test", "pager")
        self.wait_until(lambda: self.run_logctl("status").returncode == 0, "only warnings remain")


class Permissions(AlertsCase):
    def test_rules_run_as_their_owner_and_report_a_lost_permission(self):
        self.add_user("ada", "--admin")
        bob, bob_key = self.add_user("bob", "--read", "shop")
        eve, eve_key = self.add_user("eve", "--read", "web")
        for stream in ("shop", "web", "secret"):
            self.append(stream, {"msg": "x"})
        self.hook("hook")
        self.logctl("alerts", "add", "mine", "*", "| stats count() by _stream", "--every", "1s",
                    "--notify", "hook", login=bob)
        self.logctl("metrics", "add", "lines", "shop", "--every", "1s")
        self.wait_until(lambda: self.status("mine")["firing_count"], "it fires")
        self.assertEqual([each["labels"] for each in self.status("mine")["series"]], [{"_stream": "shop"}])
        self.assertEqual(self.logctl_json("alerts", "ls", login=eve), [])
        for words in (["describe"], ["history"], ["test"], ["rm", "--yes"], ["pause"], ["set", "--above", "1"]):
            self.refused(3, "does not exist", "alerts", *words, "mine", login=eve)
        self.refused(4, "may not read", "alerts", "add", "spy", "secret", login=eve)
        self.refused(4, "administrator", "alerts", "add", "spy", "*", "--owner", "ada", login=eve)
        for words in (["add", "r", "--webhook", "http://example.com"], ["rm", "hook", "--yes"], ["test", "hook"]):
            self.refused(4, "not an administrator", "receivers", *words, login=eve)
        self.assertEqual(self.http("POST", "/v1/alerts/-/backtest", {"streams": ["secret"]}, eve_key)[0], 404)
        self.assertNotIn("lines", self.http("GET", "/metrics/logs", key=eve_key)[1])
        self.assertIn("lignum_log_lines_total", self.http("GET", "/metrics/logs", key=bob_key)[1])

        self.logctl("metrics", "add", "wide", "shop,secret*", "--every", "1s")
        self.logctl("streams", "delete", "secret", "--yes")
        self.assertNotIn("wide", self.http("GET", "/metrics/logs", key=bob_key)[1])
        self.append("secret", {"msg": "x"})

        self.logctl("users", "rm", "bob", "--yes")
        self.refused(2, "former user", "users", "add", "bob")
        self.wait_until(lambda: self.receiver.alerts("/hook", "LignumRuleFailing"), "the failure is reported")
        [alert] = self.receiver.alerts("/hook", "LignumRuleFailing")
        self.assertEqual(alert["labels"]["lignum_rule"], "mine")
        self.assertEqual([each["status"] for each in self.receiver.alerts("/hook", "mine")], ["firing"])
        self.logctl("alerts", "set", "mine", "--owner", "ada")
        self.wait_until(lambda: self.status("mine")["firing_count"] == 3, "the rule works again")
        self.logctl("users", "add", "bob")

    def test_audit_log_has_changes_and_backtests_without_their_queries(self):
        self.add_user("root", "--admin")
        _, key = self.add_user("tester", "--read", "shop")
        self.append("shop", {"msg": "x"})
        self.logctl("alerts", "add", "leak", "shop", "hunter2", "--above", "30")
        self.logctl("alerts", "set", "leak", "--above", "40", "--query", "hunter3")
        self.assertEqual(self.http("POST", "/v1/alerts/-/backtest", {"streams": ["shop"]}, key)[0], 200)
        self.wait_until(lambda: "shop" in self.logctl("audit", "kind=query", "user=tester"), "it is recorded")
        self.assertEqual([each["fields"]["detail"] for each in self.logctl_json("audit", 'action="change alert"')],
                         ["new query, above=40 (was 30)"])
        self.assertNotIn("hunter", self.logctl("audit"))
        for family in "alerts", "metrics", "receivers":
            self.refused(2, "add --yes", family, "rm", "leak")
        self.logctl("alerts", "rm", "leak", "--yes")


class Quotas(AlertsCase):
    def test_receiver_serves_another_owner_while_templates_are_expanded(self):
        self.add_user("chief", "--admin")
        login, _ = self.add_user("eve", "--read", "hosts")
        self.append("hosts", *({"msg": "up", "host": f"{number:0100}"} for number in range(600)))
        self.receiver.may_respond.clear()
        self.addCleanup(self.receiver.may_respond.set)
        self.logctl("alerts", "add", "wide", "hosts", "| stats count() by host", "--every", "1s", "--notify",
                    self.hook("shared"), "--label", "a=" + "{{toUpper $labels.host}}" * 40, login=login)
        self.wait_until(lambda: self.receiver.bodies("/shared"), "the first of several requests")
        self.logctl("alerts", "add", "narrow", "hosts", "up", "--every", "1s", "--notify", "shared")
        self.wait_until(lambda: self.status("narrow")["firing_count"], "the other rule fires")
        self.receiver.may_respond.set()
        self.wait_until(lambda: len(self.receiver.alerts("/shared", "wide")) >= 600
                        and self.receiver.alerts("/shared", "narrow"), "both have notified")
        self.assertEqual(self.receiver.bodies("/shared")[-1]["groupKey"], "wide")

    def test_owners_above_their_cpu_quota_do_not_delay_another_owner(self):
        self.add_user("boss", "--admin")
        self.append("calm", {"msg": "started"})
        for number in range(20):
            self.logctl("streams", "create", f"slow{number}" + "a" * 240, "--shards", "1")
        # Each owner needs minutes of its quota to match its patterns, in more than two scans.
        names = []
        for owner in "slow1", "slow2", "slow3":
            _, key = self.add_user(owner, "--read", "slow*", "--search-cpu", "1%")
            for number in range(40):
                names.append(f"{owner}-{number}")
                rule = {"name": names[-1], "every": "1s", "window": "1s",
                        "streams": [f"*{'a' * 100}{number}-{each}" for each in range(35)]}
                self.assertEqual(self.http("POST", "/v1/alerts", rule, key)[0], 200)
        large = {"name": "large", "streams": ["*"], "query": '~"x%s"' % (r"\pL{0}" * 650)}
        status, reply = self.http("POST", "/v1/alerts", large, key)
        self.assertEqual(status, 400)
        self.assertIn("a rule may use 8", reply["error"])
        self.logctl("alerts", "add", "calm", "calm", "boom", "--every", "1s")
        self.append("calm", {"msg": "boom"})
        self.wait_until(lambda: self.status("calm")["firing_count"], "it fires")
        errors = [self.status(name)["error"] for name in names[-10:]]
        self.assertTrue(any(error is None or "overdue" in error for error in errors), errors)


class InternalAddresses(AlertsCase):
    flags = ()

    def test_disguised_urls_get_no_connection(self):
        both = socket.has_dualstack_ipv6()
        listener = self.enterContext(socket.create_server(
            ("", 0), family=socket.AF_INET6 if both else socket.AF_INET, dualstack_ipv6=both))
        listener.setblocking(False)
        port = listener.getsockname()[1]
        hosts = ["127.0.0.1", "localhost", "LOCALHOST", "a.localhost", "127.1", "127.9.9.9", "2130706433",
                 "0x7f000001", "0177.0.0.1", "0x7f.1", "0", "0.0.0.0", "example.com@127.0.0.1",
                 "%31%32%37.0.0.1", "169.254.169.254", "10.0.0.1", "[::1]", "[::]", "[::ffff:127.0.0.1]",
                 "[::ffff:7f00:1]"]
        for number, host in enumerate(hosts):
            with self.subTest(host):
                # Without IPv6, such a URL fails before the check.
                is_checked = both or "[" not in host
                self.refused(0, "warning: notifications will fail" if is_checked else "added",
                             "receivers", "add", f"r{number}", "--webhook", f"http://{host}:{port}/")
                self.refused(2, "is an internal address" if is_checked else "did not accept",
                             "receivers", "test", f"r{number}")
                self.assertRaises(BlockingIOError, listener.accept)
        for url in ("file:///etc/passwd", f"gopher://127.0.0.1:{port}/", "127.0.0.1"):
            self.refused(2, "must have the form", "receivers", "add", "other", "--webhook", url)


class Restore(AlertsCase):
    def test_restored_rules_are_paused_and_send_nothing(self):
        self.append("app", {"msg": "panic"})
        self.logctl("alerts", "add", "panics", "app", "panic", "--every", "1s", "--notify", self.hook("hook"))
        self.wait_until(lambda: self.receiver.bodies("/hook"), "it fires")
        self.logctl("metrics", "add", "lines", "app", "--notify", "hook")
        self.logctl("backups", "create", self.directory / "backups")
        copy = self.directory / "copy"
        copy.mkdir()
        subprocess.run([self.programs / "logd", "restore", self.directory / "backups", "--data", copy / "data"],
                       check=True, timeout=60)
        self.node = self.start_node(copy, LOCAL)
        self.wait_until(lambda: "lag_seconds 0" in self.node.request("/metrics"), "the copy evaluates")
        self.assertEqual(self.http("GET", "/v1/alerts/panics")[1]["status"]["state"], "paused")
        metric = subprocess.check_output([self.programs / "logctl", "--endpoints", self.node.endpoint,
                                          "metrics", "ls", "-o", "json"], timeout=60)
        self.assertEqual(json.loads(metric)["notify"], [])
        self.http("PATCH", "/v1/alerts/panics", {"paused": False})
        self.wait_until(lambda: len(self.receiver.bodies("/hook")) > 1, "the copy fires")
        self.assertEqual([body["status"] for body in self.receiver.bodies("/hook")], ["firing"] * 2)


class Failover(AlertsCase):
    """Three nodes, and an Alertmanager with a webhook behind it."""

    def grow(self):
        self.nodes = [self.node]
        for name in "bc":
            (self.directory / name).mkdir()
            self.nodes.append(self.start_node(self.directory / name, [
                *LOCAL, "--join", self.node.endpoint, "--token-file", self.directory / "data/token"]))
            self.wait_for_health()

    def wait_for_health(self):
        self.wait_until(lambda: self.run_logctl("cluster", "status").returncode == 0, "the cluster is healthy")

    def kill_leader(self):
        def leaders():
            return [node for node in self.nodes
                    if "\nlignum_alert_evaluation_lag_seconds " in node.request("/metrics")]
        found = []
        self.wait_until(lambda: found.extend(leaders()) or found, "a node evaluates the rules")
        found[0].process.kill()
        found[0].process.wait()
        type(self).node = next(node for node in self.nodes if node is not found[0])
        return found[0]

    def test_alertmanager_notifies_once_per_incident(self):
        self.grow()
        self.append("app", {"msg": "started"})
        self.start_alertmanager()
        self.logctl("alerts", "add", "down", "app", "| stats sum(change) by incident", "--window", "2h",
                    "--every", "1s", "--notify", "oncall")
        self.logctl("metrics", "add", "changes", "app", "change:*", "--every", "1s")
        kills = int(os.environ.get("LIGNUM_LEADER_KILLS", "2"))

        def paged(incident):
            return [alert["status"] for alert in self.receiver.alerts("/paged", "down")
                    if alert["labels"]["incident"] == str(incident)]
        for incident in range(kills):
            self.wait_until(lambda: sum(len(group["voters"]) == 3 for group in
                                        self.logctl_json("stat")[0]["groups"]) == 3, "all nodes vote")
            self.append("app", {"msg": "broken", "incident": incident, "change": 1})
            # The leader dies before, during or after the notification.
            if incident % 2:
                self.wait_until(lambda: paged(incident), "the incident is reported")
            else:
                time.sleep(incident % 10 * 0.15)
            dead = self.kill_leader()
            self.wait_until(lambda: paged(incident), "the incident is reported")
            self.append("app", {"msg": "fixed", "incident": incident, "change": -1})
            dead.restart()
            self.wait_until(lambda: "resolved" in paged(incident), "the incident is resolved")
            self.wait_for_health()
        self.assertEqual([paged(incident) for incident in range(kills)], [["firing", "resolved"]] * kills)
        events = [event["event"] for event in self.logctl_json("alerts", "history", "down", "-n", "1000")]
        self.assertEqual([event for event in events if event in ("firing", "resolved")],
                         ["firing", "resolved"] * kills)
        for node in self.nodes:
            self.wait_until(lambda: f"lignum_log_changes_total {2 * kills}\n" in node.request("/metrics/logs"),
                            "the counter is exact")


if __name__ == "__main__":
    if "Failover" in sys.argv and not ALERTMANAGER:
        print("SKIPPED: prometheus-alertmanager is not installed")
        sys.exit(77)
    main()
