#!/usr/bin/env -S python3 -B
"""Tests alerts, the audit log, eviction and single sign-on in the web UI, in Chromium.

    tests/server/http/console_features_test.py build/dev/bin

SingleSignOn also needs npm's oidc-provider; tests/e2e/security/sso_test.py says how to install it.
"""

import datetime
import http.server
import json
import pathlib
import subprocess
import tempfile
import threading
import unittest

from http_case import wait_until
from page import PageCase, main_with_browser

ROOT = pathlib.Path(__file__).parents[3]
OIDC_DIRECTORY = ROOT / "build/oidc"
BADGES = ".heading .badge"


class Alerts(PageCase):
    @classmethod
    def flags(cls):
        return ["--groups", "1", "--outbound-allow", "127.0.0.1", "--http-public-url", "http://logs.example.com"]

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.notifications = []

        class Webhook(http.server.BaseHTTPRequestHandler):
            def do_POST(self):
                cls.notifications.append(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
                self.send_response(204)
                self.end_headers()

            def log_message(self, *_):
                pass
        webhook = cls.enterClassContext(http.server.HTTPServer(("127.0.0.1", 0), Webhook))
        threading.Thread(target=webhook.serve_forever).start()
        cls.addClassCleanup(webhook.shutdown)
        for name in "oncall", "other":
            cls.logctl("receivers", "add", name, "--webhook", f"http://127.0.0.1:{webhook.server_port}/")
        cls.reader = cls.add_user("reader", "--read", "shop")

    def append(self, stream):
        self.assertEqual(self.call(f"/v1/streams/{stream}/records", b"ERROR failed\n", key=self.admin).status, 200)

    def test_search_becomes_an_alert_in_two_clicks(self):
        page = self.page
        self.append("shop")
        self.show("#streams=shop&q=level:error", self.reader)
        page.expect_texts("#rows .msg", ["failed"])
        page.click("#alert-link")
        page.expect("/^Would (not )?have fired/.test(texts('.verdict')[0])")
        page.expect("""['name', 'threshold'].every(name => document.querySelector(`[name=${name}]`)
          .getBoundingClientRect().bottom < document.querySelector('.submit').getBoundingClientRect().top)""")
        page.click("[type=submit]")
        page.expect_texts("h1", ["shop-level-error"])
        rule = self.api("/v1/alerts/shop-level-error")
        self.assertEqual([rule[name] for name in ("streams", "query", "notify", "owner")],
                         [["shop"], "level:error", ["oncall"], "reader"])

    def test_form_names_a_field_that_no_record_has(self):
        self.append("typos")
        self.show("#/alerts?new&streams=typos&query=stauts:500")
        self.page.expect_text("no record has a field 'stauts'")

    def test_threshold_lies_below_the_selected_incident(self):
        page = self.page
        self.call("/v1/streams/burst/records", b"ERROR failed\n" * 40, key=self.admin)
        wait_until(lambda: self.api("/v1/alerts/-/backtest", {"streams": ["burst"], "every": "1s"})["firing"],
                   "a second has ended")
        until = datetime.datetime.now(datetime.timezone.utc)
        since = until - datetime.timedelta(minutes=5)
        self.show(f"#/alerts?new&streams=burst&since={since:%FT%TZ}&until={until:%FT%TZ}")
        page.expect_text("The selected time reached 40")
        page.submit(labels="severity=page, note=a, b", keep_firing_for="10m")
        page.expect_texts("h1", ["burst"])
        rule = self.api("/v1/alerts/burst")
        self.assertEqual([rule[name] for name in ("above", "labels", "samples", "keep_firing_for")],
                         [20, {"note": "a, b", "severity": "page"}, 3, "10m"])
        page.act("edit")
        page.submit(query="| stats count() by host", condition="silent")
        page.expect_text("A source has no record in 5m")
        page.act("edit")
        page.submit(condition="above")
        page.expect_text("Above 0 in 5m")

    def test_colleague_follows_the_link_and_cannot_change_the_rule(self):
        page = self.page
        colleague = self.add_user("colleague", "--read", "pay")
        self.call("/v1/streams/pay/records", b"declined pod=a\ndeclined pod=a\ndeclined pod=b\n", key=self.admin)
        self.api("/v1/alerts", {"name": "pay", "streams": ["pay"], "query": "declined | stats count() by pod",
                                "every": "1s", "above": 1, "notify": ["oncall"]})
        sent = wait_until(lambda: [one for one in self.notifications if one["groupKey"] == "pay"], "the notification")
        self.show(sent[0]["alerts"][0]["generatorURL"].removeprefix("http://logs.example.com/"), colleague)
        page.expect_texts("#rows .msg", ["declined pod=a"] * 2)
        self.show("#/alerts/pay?edit", colleague)
        page.expect_texts(BADGES, ["firing", "read-only"])
        page.expect_texts(".heading .button", [])
        page.click("[data-key='Active series'] td a")
        page.expect("texts('#rows .msg').length", 3)

    def test_stream_pattern_with_many_stars_does_not_freeze_the_page(self):
        self.show("#/alerts")
        for pattern, matches in ("*" * 60 + "!", False), ("*" * 60 + "?n", True), ("x,s*-*n*", True), ("shop", False):
            self.assertEqual(self.page.run(
                f"import('./ui/model/streams.js').then(m => m.matcherOf('{pattern}')('shop-web-production'))"), matches)

    def test_field_with_a_million_digits_does_not_freeze_the_page(self):
        self.show("#/alerts")
        self.assertFalse(self.page.run(
            "import('./ui/model/measures.js').then(m => m.measureKind('id', ['1'.repeat(1e6)]).hasUnits)"))

    def test_highlighting_a_long_value_does_not_freeze_the_page(self):
        self.show("#/alerts")
        for value in ("'a-b-'.repeat(250_000)", r"'\u0301'.repeat(500_000) + '\u0316'.repeat(500_000)"):
            self.assertEqual(self.page.run(
                f"import('./ui/model/words.js').then(m => (m.findWords('a*b*c'), m.spansOf({value} + ' axbcxc')))"),
                [[1_000_001, 1_000_007]])

    def test_managed_rule_has_a_notice_and_gets_viewers(self):
        page = self.page
        self.append("ops")
        path = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory())) / "alerts.yaml"
        path.write_text("alerts:\n  - {name: managed, owner: ada, streams: [ops]}\n")
        self.logctl("apply", "-f", path, "--set", "platform", "--yes")
        self.show("#/alerts/managed")
        page.expect_text("platform")
        page.act("edit")
        page.fill(viewers="reader")
        page.expect_text("platform")
        page.submit()
        page.expect_texts("h1", ["managed"])
        self.show("#/alerts/managed", self.reader)
        page.expect_text("Only ada and administrators")

    def test_rule_is_saved_without_sample_lines_during_an_upgrade(self):
        self.append("early")
        self.show("#/alerts?new&streams=early")
        self.page.run("""(real => { window.fetch = async (path, options) => options?.body?.includes('"samples"')
          ? Response.json({error: 'level', code: 'unsupported'}, {status: 501})
          : real(path, options); })(fetch)""")
        self.page.submit(name="early")
        self.page.expect_texts("h1", ["early"])
        self.assertIsNone(self.api("/v1/alerts/early")["samples"])

    def test_owner_is_chosen_and_survives_a_new_query(self):
        self.logctl("streams", "create", "shop")
        self.show("#/alerts?new&streams=shop")
        self.page.submit(name="owned", owner="reader")
        self.page.act("edit")
        self.page.submit(query="timeout")
        rule = wait_until(lambda: (rule := self.api("/v1/alerts/owned"))["query"] and rule, "the new query")
        self.assertEqual(rule["owner"], "reader")

    def test_new_owner_gets_only_the_audience_that_is_chosen_again(self):
        self.api("/v1/alerts", {"name": "given", "streams": ["shop*"], "notify": ["oncall"], "viewers": ["ada"],
                                "samples": 3})
        self.addCleanup(self.logctl, "alerts", "rm", "given", "--yes")
        self.show("#/alerts/given")
        self.page.act("edit")
        self.page.submit(owner="reader", samples="3")
        rule = wait_until(lambda: (rule := self.api("/v1/alerts/given"))["owner"] == "reader" and rule, "the owner")
        self.assertEqual((rule["notify"], bool(rule["viewers"]), rule["samples"]), ([], False, 3))

    def test_rule_fires_and_is_edited_muted_paused_and_deleted(self):
        page = self.page
        self.append("web")
        self.api("/v1/alerts", {"name": "web", "streams": ["web"], "window": "1m", "every": "1s", "above": 100,
                                "notify": ["oncall"], "labels": {"team": "a"}})
        self.append("web")

        def has_chart():
            """A chart needs two evaluations, and one of them must have seen a record."""
            result = self.api("/v1/alerts/-/backtest", {"streams": ["web"], "every": "1s"})
            return result["firing"] and result["from"] < result["to"]

        wait_until(has_chart, "the stream has a history")
        self.show("#/alerts")
        page.click("tr[data-key=web] a")
        page.act("edit")
        page.expect_text("Would not have fired")
        page.fill(threshold="0")
        page.expect_text("Would have fired once")
        page.expect("document.querySelector('path.bands').getBBox().width > 0")
        page.submit()
        page.expect_texts(BADGES, ["firing"])
        wait_until(lambda: any(one["commonLabels"].get("team") == "a" for one in self.notifications), "the notification")
        page.expect("texts('[data-key=History] .badge').includes('delivered')")
        page.act("mute")
        page.submit()
        page.expect_text("Muted until")
        page.act("unmute")
        page.act("pause")
        page.submit()
        page.expect_texts(BADGES, ["paused"])
        page.act("resume")
        wait_until(lambda: not self.api("/v1/alerts/web")["paused"], "the rule is resumed")

        self.show("#/alerts/web", self.reader)
        page.expect_texts(".empty h2", ["Not found"])
        self.show("#/alerts?new&streams=web", self.reader)
        page.expect("/may not read|no stream/i.test(texts('.verdict .notice')[0])")
        self.expect_fits_phone("#/alerts/web?edit", "have fired")
        self.expect_fits_phone("#/alerts/web", "History")
        page.act("delete")
        page.submit(name="web")
        wait_until(lambda: self.call("/v1/alerts/web", key=self.admin).status == 404, "the rule is deleted")


class Audit(PageCase):
    def test_auditor_sees_who_changed_what(self):
        page = self.page
        auditor, reader = self.add_user("auditor", "--read", "__audit"), self.add_user("reader", "--read", "*")
        self.api("/v1/streams/shop", {}, "PUT")
        wait_until(lambda: "create stream shop" in str(self.records("__audit")), "the event")
        self.show("#/users?audit", auditor)
        page.expect("texts('tbody td:first-child').slice(0, 2)", ["create stream shop", "add user reader"])
        page.fill(query="user=ada")
        page.press("Enter")
        page.expect_texts("tbody td:is(:nth-child(1), :nth-child(3))", ["create stream shop", "ada"])
        page.act("open-in-search")
        page.expect_texts("#rows .msg", ["create stream shop"])
        self.show("#/users?audit", reader)
        page.expect_texts(".empty h2", ["No permission"])
        self.expect_fits_phone("#/users?audit", "create stream")

    def test_login_dialog_is_no_refusal(self):
        self.show("#/streams", "")
        self.page.expect("document.getElementById('login').open && !!texts('#login-submit')[0]")
        self.assertEqual(self.call("/v1/roles").status, 401)
        wait_until(lambda: "GET /v1/roles" in str(self.records("__audit")), "a later refusal")
        self.assertEqual([record["msg"] for record in self.records("__audit") if record["fields"].get("user") == "__anonymous"],
                         ["list users"])


class Eviction(PageCase):
    @classmethod
    def flags(cls):
        return ["--groups", "1", "--limits-disk", "10GiB"]

    def test_policy_is_set_and_changed(self):
        self.show("#/streams")
        self.page.act("create-stream")
        self.page.submit(name="app", evict="after:6h")
        self.page.expect_text("Eviction after 6h")
        self.page.act("edit")
        self.page.submit(evict="never")
        self.page.expect_text("Eviction never")

    def test_node_shows_its_limit(self):
        self.show("#/cluster")
        self.page.expect_text("of the limit of 10 GiB")


@unittest.skipUnless((OIDC_DIRECTORY / "node_modules/oidc-provider").exists(), "oidc-provider is not installed")
class SingleSignOn(PageCase):
    @classmethod
    def flags(cls):
        return ["--groups", "1", "--outbound-allow", "127.0.0.1"]

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        provider = cls.enterClassContext(subprocess.Popen(
            ["node", ROOT / "tests/harness/oidc_provider.mjs", OIDC_DIRECTORY, cls.page.address + "/"],
            stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True))
        cls.addClassCleanup(provider.kill)
        issuer = next(line for line in provider.stdout if line.startswith("issuer ")).split()[1]
        cls.logctl("sso", "add", "corp", "--issuer", issuer, "--client-id", "lignum")
        for stream in "shop-web", "billing-db":
            cls.logctl("streams", "create", stream)
        # The provider's login form loads a font.
        cls.page.call("Network.enable")
        cls.page.call("Network.setBlockedURLs", urls=["https://*"])

    def log_in(self, person, view):
        page = self.page
        page.call("Network.clearBrowserCookies")
        self.show(view, "")
        page.expect_texts("#providers button", ["Log in with your company account"])
        page.click("#providers button")
        page.submit(login=person, password="any")
        page.expect_text("Authorize")
        page.submit()

    def test_role_lets_a_colleague_log_in_and_see_only_the_team_streams(self):
        page = self.page
        self.show("#/users?roles")
        page.act("add-role")
        page.submit(name="shop", matches="corp:groups=shop-devs", read="shop-*")
        page.expect_text("corp:groups=shop-devs read shop-*")

        self.log_in("eve", "#/streams")
        page.expect("/role/.test(texts('#login-error')[0])")
        self.log_in("ada", "#/streams")
        page.expect_texts("tbody td:first-child", ["shop-web"])
        page.expect("[location.search, location.hash, document.cookie.includes('lgn_'), sessionStorage.length]",
                    ["", "#/streams", False, 0])
        page.click("#account")
        page.click("#account-link")
        page.expect_text("Roles shop")
        page.click("#account")
        page.click("#logout")
        page.expect("document.getElementById('login').open")

        self.show("#/users?roles")
        page.act("edit")
        page.submit(write="shop-*")
        page.expect_text("corp:groups=shop-devs read shop-* write shop-*")
        self.show("#/users?roles", self.add_user("reader", "--read", "*"))
        page.expect_texts(".empty h2", ["No permission"])
        self.show("#/users?roles")
        page.act("remove")
        page.submit(name="shop")
        page.expect_texts(".empty h2", ["No roles"])

    def test_code_from_a_link_is_not_redeemed(self):
        self.show("?code=of-an-attacker&state=guessed", "")
        self.page.expect_texts("#login-error", ["This login was not started in this tab; try again"])

    def test_keys_expire(self):
        page = self.page
        self.show("#/users")
        page.act("add-user")
        page.submit(name="ci", ttl="30d")
        page.act("done", ".secret")
        page.act("add-key")
        page.submit(ttl="90d")
        page.act("done", ".secret")
        page.expect("texts('tbody td:nth-child(4)').map(text => Math.round(parseInt(text.slice(3)) / 30))", [1, 3])


if __name__ == "__main__":
    main_with_browser()
