"""Tests alerts, the audit log, eviction and single sign-on in the web UI, in Chromium.

TestSingleSignOn also needs npm's oidc-provider; tests/harness/sso.py says how to install it.
"""

import datetime

import pytest

from tests.harness import wait_until
from tests.harness.browser import CHROMIUM
from tests.harness.receiver import LOCAL, Receiver
from tests.harness.sso import PROVIDER, start_provider
from tests.server.http.nodes import start_with_admin
from tests.server.http.pages import api

pytestmark = pytest.mark.needs(CHROMIUM)

BADGES = ".heading .badge"


def append(node, stream):
    assert node.call(f"/v1/streams/{stream}/records", b"ERROR failed\n",
                     key=node.cluster.admin.key).status == 200


class TestAlerts:
    @pytest.fixture(scope="class")
    @classmethod
    def node(cls, class_cluster):
        return start_with_admin(class_cluster, "--groups", "1", *LOCAL,
                                "--http-public-url", "http://logs.example.com")

    @pytest.fixture(scope="class", autouse=True)
    @classmethod
    def webhook(cls, node):
        webhook = Receiver(node.cluster)
        for name in "oncall", "other":
            node.logctl("receivers", "add", name, "--webhook", webhook.url + "/")
        return webhook

    @pytest.fixture(scope="class", autouse=True)
    @classmethod
    def reader(cls, node):
        return node.add_user("reader", "--read", "shop").key

    def test_search_becomes_an_alert_in_two_clicks(self, node, page, reader):
        append(node, "shop")
        page.show("#streams=shop&q=level:error", reader)
        page.expect_texts("#rows .msg", ["failed"])
        page.click("#alert-link")
        page.expect("/^Would (not )?have fired/.test(texts('.verdict')[0])")
        page.expect("""['name', 'threshold'].every(name => document.querySelector(`[name=${name}]`)
          .getBoundingClientRect().bottom <
          document.querySelector('.submit').getBoundingClientRect().top)""")
        page.click("[type=submit]")
        page.expect_texts("h1", ["shop-level-error"])
        rule = api(node, "/v1/alerts/shop-level-error")
        assert [rule[name] for name in ("streams", "query", "notify", "owner")] == \
            [["shop"], "level:error", ["oncall"], "reader"]

    def test_form_names_a_field_that_no_record_has(self, node, page):
        append(node, "typos")
        page.show("#/alerts?new&streams=typos&query=stauts:500")
        page.expect_text("no record has a field 'stauts'")

    def test_threshold_lies_below_the_selected_incident(self, node, admin, page):
        node.call("/v1/streams/burst/records", b"ERROR failed\n" * 40, key=admin)
        wait_until(lambda: api(node, "/v1/alerts/-/backtest",
                               {"streams": ["burst"], "every": "1s"})["firing"],
                   "a second has ended")
        until = datetime.datetime.now(datetime.timezone.utc)
        since = until - datetime.timedelta(minutes=5)
        page.show(f"#/alerts?new&streams=burst&since={since:%FT%TZ}&until={until:%FT%TZ}")
        page.expect_text("The selected time reached 40")
        page.submit(labels="severity=page, note=a, b", keep_firing_for="10m")
        page.expect_texts("h1", ["burst"])
        rule = api(node, "/v1/alerts/burst")
        assert [rule[name] for name in ("above", "labels", "samples", "keep_firing_for")] == \
            [20, {"note": "a, b", "severity": "page"}, 3, "10m"]
        page.act("edit")
        page.submit(query="| stats count() by host", condition="silent")
        page.expect_text("A source has no record in 5m")
        page.act("edit")
        page.submit(condition="above")
        page.expect_text("Above 0 in 5m")

    def test_colleague_follows_the_link_and_cannot_change_the_rule(self, node, admin, page,
                                                                   webhook):
        colleague = node.add_user("colleague", "--read", "pay").key
        node.call("/v1/streams/pay/records", b"declined pod=a\ndeclined pod=a\ndeclined pod=b\n",
                  key=admin)
        api(node, "/v1/alerts",
            {"name": "pay", "streams": ["pay"], "query": "declined | stats count() by pod",
             "every": "1s", "above": 1, "notify": ["oncall"]})
        sent = wait_until(lambda: [one for one in webhook.bodies("/") if one["groupKey"] == "pay"],
                          "the notification")
        page.show(sent[0]["alerts"][0]["generatorURL"].removeprefix("http://logs.example.com/"),
                  colleague)
        page.expect_texts("#rows .msg", ["declined pod=a"] * 2)
        page.show("#/alerts/pay?edit", colleague)
        page.expect_texts(BADGES, ["firing", "read-only"])
        page.expect_texts(".heading .button", [])
        page.click("[data-key='Active series'] td a")
        page.expect("texts('#rows .msg').length", 3)

    def test_stream_pattern_with_many_stars_does_not_freeze_the_page(self, page):
        page.show("#/alerts")
        for pattern, matches in [("*" * 60 + "!", False), ("*" * 60 + "?n", True),
                                 ("x,s*-*n*", True), ("shop", False)]:
            assert page.run("import('./ui/model/streams.js')"
                            f".then(m => m.matcherOf('{pattern}')('shop-web-production'))") == \
                matches

    def test_field_with_a_million_digits_does_not_freeze_the_page(self, page):
        page.show("#/alerts")
        assert not page.run("import('./ui/model/measures.js')"
                            ".then(m => m.measureKind('id', ['1'.repeat(1e6)]).hasUnits)")

    def test_highlighting_a_long_value_does_not_freeze_the_page(self, page):
        page.show("#/alerts")
        for value in ("'a-b-'.repeat(250_000)",
                      r"'\u0301'.repeat(500_000) + '\u0316'.repeat(500_000)"):
            assert page.run("import('./ui/model/words.js').then(m => "
                            f"(m.findWords('a*b*c'), m.spansOf({value} + ' axbcxc')))") == \
                [[1_000_001, 1_000_007]]

    def test_managed_rule_has_a_notice_and_gets_viewers(self, node, page, reader):
        append(node, "ops")
        path = node.directory / "alerts.yaml"
        path.write_text("alerts:\n  - {name: managed, owner: ada, streams: [ops]}\n")
        node.logctl("apply", "-f", path, "--set", "platform", "--yes")
        page.show("#/alerts/managed")
        page.expect_text("platform")
        page.act("edit")
        page.fill(viewers="reader")
        page.expect_text("platform")
        page.submit()
        page.expect_texts("h1", ["managed"])
        page.show("#/alerts/managed", reader)
        page.expect_text("Only ada and administrators")

    def test_rule_is_saved_without_sample_lines_during_an_upgrade(self, node, page):
        append(node, "early")
        page.show("#/alerts?new&streams=early")
        page.run("""(real => { window.fetch = async (path, options) =>
          options?.body?.includes('"samples"')
          ? Response.json({error: 'level', code: 'unsupported'}, {status: 501})
          : real(path, options); })(fetch)""")
        page.submit(name="early")
        page.expect_texts("h1", ["early"])
        assert api(node, "/v1/alerts/early")["samples"] is None

    def test_owner_is_chosen_and_survives_a_new_query(self, node, page):
        node.logctl("streams", "create", "shop")
        page.show("#/alerts?new&streams=shop")
        page.submit(name="owned", owner="reader")
        page.act("edit")
        page.submit(query="timeout")
        rule = wait_until(lambda: (rule := api(node, "/v1/alerts/owned"))["query"] and rule,
                          "the new query")
        assert rule["owner"] == "reader"

    def test_new_owner_gets_only_the_audience_that_is_chosen_again(self, node, page, cleanup):
        api(node, "/v1/alerts", {"name": "given", "streams": ["shop*"], "notify": ["oncall"],
                                 "viewers": ["ada"], "samples": 3})
        cleanup.callback(node.logctl, "alerts", "rm", "given", "--yes")
        page.show("#/alerts/given")
        page.act("edit")
        page.submit(owner="reader", samples="3")
        rule = wait_until(lambda: (rule := api(node, "/v1/alerts/given"))["owner"] == "reader"
                          and rule, "the owner")
        assert (rule["notify"], bool(rule["viewers"]), rule["samples"]) == ([], False, 3)

    def test_rule_fires_and_is_edited_muted_paused_and_deleted(self, node, admin, page, reader,
                                                               webhook):
        append(node, "web")
        api(node, "/v1/alerts", {"name": "web", "streams": ["web"], "window": "1m", "every": "1s",
                                 "above": 100, "notify": ["oncall"], "labels": {"team": "a"}})
        append(node, "web")

        def has_chart():
            """A chart needs two evaluations, and one of them must have seen a record."""
            result = api(node, "/v1/alerts/-/backtest", {"streams": ["web"], "every": "1s"})
            return result["firing"] and result["from"] < result["to"]

        wait_until(has_chart, "the stream has a history")
        page.show("#/alerts")
        page.click("tr[data-key=web] a")
        page.act("edit")
        page.expect_text("Would not have fired")
        page.fill(threshold="0")
        page.expect_text("Would have fired once")
        page.expect("document.querySelector('path.bands').getBBox().width > 0")
        page.submit()
        page.expect_texts(BADGES, ["firing"])
        wait_until(lambda: any(one["commonLabels"].get("team") == "a"
                               for one in webhook.bodies("/")), "the notification")
        page.expect("texts('[data-key=History] .badge').includes('delivered')")
        page.act("mute")
        page.submit()
        page.expect_text("Muted until")
        page.act("unmute")
        page.act("pause")
        page.submit()
        page.expect_texts(BADGES, ["paused"])
        page.act("resume")
        wait_until(lambda: not api(node, "/v1/alerts/web")["paused"], "the rule is resumed")

        page.show("#/alerts/web", reader)
        page.expect_texts(".empty h2", ["Not found"])
        page.show("#/alerts?new&streams=web", reader)
        page.expect("/may not read|no stream/i.test(texts('.verdict .notice')[0])")
        page.expect_fits_phone("#/alerts/web?edit", "have fired")
        page.expect_fits_phone("#/alerts/web", "History")
        page.act("delete")
        page.submit(name="web")
        wait_until(lambda: node.call("/v1/alerts/web", key=admin).status == 404,
                   "the rule is deleted")


class TestAudit:
    @pytest.fixture(scope="class")
    @classmethod
    def node(cls, class_cluster):
        return start_with_admin(class_cluster)

    def test_auditor_sees_who_changed_what(self, node, page):
        auditor = node.add_user("auditor", "--read", "__audit").key
        reader = node.add_user("reader", "--read", "*").key
        api(node, "/v1/streams/shop", {}, "PUT")
        wait_until(lambda: "create stream shop" in str(node.records("__audit")), "the event")
        page.show("#/users?audit", auditor)
        page.expect("texts('tbody td:first-child').slice(0, 2)",
                    ["create stream shop", "add user reader"])
        page.fill(query="user=ada")
        page.press("Enter")
        page.expect_texts("tbody td:is(:nth-child(1), :nth-child(3))",
                          ["create stream shop", "ada"])
        page.act("open-in-search")
        page.expect_texts("#rows .msg", ["create stream shop"])
        page.show("#/users?audit", reader)
        page.expect_texts(".empty h2", ["No permission"])
        page.expect_fits_phone("#/users?audit", "create stream")

    def test_login_dialog_is_no_refusal(self, node, page):
        page.show("#/streams", "")
        page.expect("document.getElementById('login').open && !!texts('#login-submit')[0]")
        assert node.call("/v1/roles").status == 401
        wait_until(lambda: "GET /v1/roles" in str(node.records("__audit")), "a later refusal")
        assert [record["msg"] for record in node.records("__audit")
                if record["fields"].get("user") == "__anonymous"] == ["list users"]


class TestEviction:
    @pytest.fixture(scope="class")
    @classmethod
    def node(cls, class_cluster):
        return start_with_admin(class_cluster, "--groups", "1", "--limits-disk", "10GiB")

    def test_policy_is_set_and_changed(self, page):
        page.show("#/streams")
        page.act("create-stream")
        page.submit(name="app", evict="after:6h")
        page.expect_text("Eviction after 6h")
        page.act("edit")
        page.submit(evict="never")
        page.expect_text("Eviction never")

    def test_node_shows_its_limit(self, page):
        page.show("#/cluster")
        page.expect_text("of the limit of 10 GiB")


def log_in(page, person, view):
    page.call("Network.clearBrowserCookies")
    page.show(view, "")
    page.expect_texts("#providers button", ["Log in with your company account"])
    page.click("#providers button")
    page.submit(login=person, password="any")
    page.expect_text("Authorize")
    page.submit()


@pytest.mark.needs(*PROVIDER)
class TestSingleSignOn:
    @pytest.fixture(scope="class")
    @classmethod
    def node(cls, class_cluster):
        return start_with_admin(class_cluster, "--groups", "1", *LOCAL)

    @pytest.fixture(scope="class", autouse=True)
    @classmethod
    def provider(cls, node, browser):
        issuer = start_provider(node.cluster, browser.address + "/")
        node.logctl("sso", "add", "corp", "--issuer", issuer, "--client-id", "lignum")
        for stream in "shop-web", "billing-db":
            node.logctl("streams", "create", stream)
        # The provider's login form loads a font.
        browser.call("Network.enable")
        browser.call("Network.setBlockedURLs", urls=["https://*"])

    def test_role_lets_a_colleague_log_in_and_see_only_the_team_streams(self, node, page):
        page.show("#/users?roles")
        page.act("add-role")
        page.submit(name="shop", matches="corp:groups=shop-devs", read="shop-*")
        page.expect_text("corp:groups=shop-devs read shop-*")

        log_in(page, "eve", "#/streams")
        page.expect("/role/.test(texts('#login-error')[0])")
        log_in(page, "ada", "#/streams")
        page.expect_texts("tbody td:first-child", ["shop-web"])
        page.expect("[location.search, location.hash, document.cookie.includes('lgn_'), "
                    "sessionStorage.length]", ["", "#/streams", False, 0])
        page.click("#account")
        page.click("#account-link")
        page.expect_text("Roles shop")
        page.click("#account")
        page.click("#logout")
        page.expect("document.getElementById('login').open")

        page.show("#/users?roles")
        page.act("edit")
        page.submit(write="shop-*")
        page.expect_text("corp:groups=shop-devs read shop-* write shop-*")
        page.show("#/users?roles", node.add_user("reader", "--read", "*").key)
        page.expect_texts(".empty h2", ["No permission"])
        page.show("#/users?roles")
        page.act("remove")
        page.submit(name="shop")
        page.expect_texts(".empty h2", ["No roles"])

    def test_code_from_a_link_is_not_redeemed(self, page):
        page.show("?code=of-an-attacker&state=guessed", "")
        page.expect_texts("#login-error", ["This login was not started in this tab; try again"])

    def test_keys_expire(self, page):
        page.show("#/users")
        page.act("add-user")
        page.submit(name="ci", ttl="30d")
        page.act("done", ".secret")
        page.act("add-key")
        page.submit(ttl="90d")
        page.act("done", ".secret")
        page.expect(
            "texts('tbody td:nth-child(4)').map(text => Math.round(parseInt(text.slice(3)) / 30))",
            [1, 3])
