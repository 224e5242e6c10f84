"""Tests LogQL queries in the search of the web UI, in Chromium."""

import json
import time
import urllib.parse

import pytest

from tests.harness import JSON
from tests.harness.browser import CHROMIUM
from tests.server.http.nodes import start_with_admin
from tests.server.http.pages import api

pytestmark = pytest.mark.needs(CHROMIUM)

DAY = 86400
VALUES = "#result-table td.number"
LINES = "#result-table td:nth-child(4)"
ERRORS = '{app="shop"} | logfmt | status >= 500 | line_format "{{.path}}"'


def link(query):
    return "#" + urllib.parse.urlencode({"logql": query})


def enter(page, query):
    page.click("#filter")
    page.run("document.getElementById('filter').select()")
    page.type(query)
    page.press("Enter")


def push(node, app, times):
    values = [[str(int(seconds * 1e9)), "failed"] for seconds in times]
    body = {"streams": [{"stream": {"app": app}, "values": values}]}
    assert node.call("/loki/api/v1/push", body, JSON, key=node.cluster.admin.key).status == 204


class TestLogql:
    @pytest.fixture(scope="class")
    @classmethod
    def node(cls, class_cluster):
        node = start_with_admin(class_cluster, "--groups", "1")
        for stream, text in (("web", "path=/cart status=502\npath=/pay status=200\n"),
                             ("jobs", "path=/mail status=503\n")):
            node.logctl("append", stream, "--create", "-F", "app=shop", stdin=text)
        return node

    def test_link_of_a_pasted_query_shows_what_its_reader_may_read(self, node, page):
        page.show("#streams=web")
        enter(page, ERRORS)
        page.expect_texts(LINES, ["/mail", "/cart"])
        address = page.run("location.hash")
        page.show(address, node.add_user("reader", "--read", "jobs").key)
        page.expect_texts(LINES, ["/mail"])
        page.expect_texts("#result-notes li", ["Only the streams that you may read were searched."])
        page.expect("document.getElementById('filter').value", ERRORS)

    def test_misspelled_stream_is_an_error(self, page):
        page.show(link('{stream="wbe"}'))
        page.expect_text("stream 'wbe' does not exist")

    def test_metric_query_is_plotted(self, page):
        page.show("#streams=web")
        enter(page, 'sum by (stream) (count_over_time({app="shop"}[1h]))')
        page.expect_texts("#result-table th", ["_time", "stream", "_value"])
        page.expect_texts("#plot .legend > span", ["web", "jobs"])
        page.expect_texts("#result-table tr:last-child .number:not(th)", ["2"])

    def test_chart_of_a_week_counts_every_line_and_ends_now(self, node, page):
        push(node, "rare", [time.time() - 60 - 1000 * i for i in range(20)])
        query = 'sum(count_over_time({app="rare"} != "[1s]" [5m]))'
        page.show(link(query) + f"&span={7 * DAY}")
        page.expect_texts(VALUES, ["1"] * 20)
        page.expect_text("a point every 5m")
        page.expect_texts("#result-notes li", [])
        page.expose_modules()
        assert page.run("Date.parse(shownTable().rows.at(-1)._time) <= now()")

    def test_chart_warns_if_its_points_cannot_cover_the_time_range(self, page):
        page.show(link('sum(rate({app="shop"}[1m]))') + f"&span={30 * DAY}")
        page.expect_text("s apart, so [1m] skips records")

    def test_dragging_across_a_point_selects_the_lines_that_it_counts(self, node, page):
        push(node, "burst", [time.time() - 11000] * 3)
        page.show(link('sum(count_over_time({app="burst"}[15m]))') + f"&span={DAY}")
        page.expect_texts(VALUES, ["3"])
        dot = page.run("document.querySelector('#plot .dots').getBoundingClientRect().toJSON()")
        middle = dot["x"] + dot["width"] / 2
        for kind, x in (("mousePressed", -2), ("mouseMoved", 2), ("mouseReleased", 2)):
            page.call("Input.dispatchMouseEvent", type=kind, button="left", buttons=1, clickCount=1,
                      x=middle + x, y=dot["y"] + 20)
        page.expect("location.hash.includes('since=')")
        enter(page, '{app="burst"} |= "failed"')
        page.expect_texts(LINES, ["failed"] * 3)

    def test_error_is_shown_and_a_native_query_returns_to_the_records(self, page):
        page.show(link('{app="shop"} |= oops') + "&streams=web")
        page.expect("/^LogQL, character/.test(texts('#filter-error')[0])")
        enter(page, "status=502 cart")
        page.expect_texts("#rows .msg", ["path=/cart status=502"])
        page.expect_texts("#language, #filter-error", [])

    def test_selector_is_logql_and_finds_records_by_their_label_names(self, node, page):
        node.logctl("append", "otel", "--create", "-F", "service.name=checkout", stdin="paid\n")
        page.show("#streams=web")
        enter(page, '{service_name="checkout"}')
        page.expect_texts(LINES, ["paid"])

    def test_native_query_stays_native_until_its_selector_changes(self, page):
        page.show("#streams=web")
        enter(page, '{app="shop"}')
        page.expect(f"texts('{LINES}').length", 3)
        page.click("#language-button")
        page.expect("texts('#rows .msg').length", 2)
        enter(page, '{app="shop"} cart')
        page.expect_texts("#rows .msg", ["path=/cart status=502"])
        page.show(page.run("location.hash"))
        page.expect_texts("#rows .msg", ["path=/cart status=502"])
        enter(page, '{app=~"shop"}')
        page.expect(f"texts('{LINES}').length", 3)

    def test_only_a_selector_or_a_range_function_is_taken_for_logql(self, page):
        logql = ['{stream="web"}', '{a="b"}|="x"', '{a=~"b"} != "x"', '{a="b"} | json',
                 '{a=`b`} | pattern "<x>"', 'quantile_over_time(0.9, {a="b"} | unwrap n [1m])',
                 '{} | stream="audit"']
        native = ['{"id":7}', '"rate({a})"', 'rate limit', 'timeout {a="b"}']
        page.show("#streams=web")
        page.expose_modules()
        assert page.run(f"{json.dumps(logql + native)}.filter(mayBeLogql)") == logql

    def test_comments_of_a_pasted_query_end_with_their_lines(self, page):
        page.show("#streams=web")
        page.click("#filter")
        text = '{app="shop"} # the shop\n  != "#" // no anchors\n  |= "/pay"'
        page.run(f"""(clipboardData => {{
          clipboardData.setData('text', {json.dumps(text)});
          document.activeElement.dispatchEvent(new ClipboardEvent('paste', {{clipboardData}}));
        }})(new DataTransfer())""")
        page.press("Enter")
        page.expect_texts(LINES, ["path=/pay status=200"])

    @pytest.mark.parametrize("member, text, others", [
        ("logql", 'sum(count_over_time({app="shop"}[1h]))\n  # raised\n  > 5000', {}),
        ("query", "cart\nstatus>5000", {"streams": ["web"], "window": "5m", "above": 0})],
        ids=["logql", "native"])
    def test_editing_a_rule_keeps_the_lines_of_its_query(self, node, page, member, text, others):
        api(node, "/v1/alerts", {"name": member, member: text, **others})
        page.show(f"#/alerts/{member}?edit")
        field = f"document.querySelector('[name={member}]')"
        page.expect(f"{field}.value", text)
        page.run(f"{field}.value = {field}.value.replace('5000', '6000')")
        page.submit()
        page.expect("location.hash", f"#/alerts/{member}")
        assert api(node, f"/v1/alerts/{member}")[member] == text.replace("5000", "6000")

    def test_key_for_an_alert_does_not_turn_logql_into_a_native_rule(self, page):
        page.show(link(ERRORS))
        page.expect_texts(LINES, ["/mail", "/cart"])
        page.call("Input.dispatchKeyEvent", type="keyDown", key="a")
        page.expect_texts("#toast", ["To alert on LogQL, use logctl alerts add NAME --logql"])

    def test_rule_opens_in_the_search(self, node, page):
        query = 'sum(count_over_time({app="shop"}[1h])) # lines\n> 2'
        api(node, "/v1/alerts", {"name": "busy", "logql": query})
        page.show("#/alerts/busy")
        page.click("#console a[href^='#logql=']")
        page.expect(f"texts('{VALUES}').at(-1)", "3")
        page.expect("document.getElementById('filter').value", query.replace("# lines\n", ""))
