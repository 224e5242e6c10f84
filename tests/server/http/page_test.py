"""Tests the search of the web UI in a browser, with mouse, keyboard and touch input.

Needs Chromium; without it nothing is tested. With nginx, the page is served below the path /logs/.
"""

import csv
import io
import json
import random
import time
import urllib.parse

import pytest

from tests.harness.browser import CHROMIUM
from tests.harness.page import NGINX, proxy_below_path
from tests.server.http.pages import SearchPage, field_selector as field

pytestmark = pytest.mark.needs(CHROMIUM)

ERROR = {"level": "error", "msg": "request failed", "time": "2026-12-01T10:00:00Z",
         "request_id": "7f3a91c2",
         "exception.stacktrace": "Traceback\n" + 40 * "  in f\n" + "KeyError: 'id'"}
DONE = {"level": "info", "msg": "request done", "time": "2026-12-01T10:00:01Z",
        "request_id": "0b1c22d9"}
PAST = "&since=2026-12-01T09:00:00Z&until=2026-12-01T11:00:00Z"

# What the page is opened with, and patterns for the text that it shows or does not show.
VIEWS = [
    ("a word in a field", f"#streams=shop&q=7f3a91c2{PAST}",
     ["request failed", "request_id=7f3a91c2"], ["request done"]),
    ("a word near the end of a long field", f"#streams=shop&q=KeyError{PAST}",
     [r"exception\.stacktrace=….*KeyError: 'id'"], ["request done"]),
    ("a stream", f"#streams=shop{PAST}", ["request failed"], ["Search all records"]),
    ("a field that no record has", f"#streams=shop&q=requestid%3D7{PAST}",
     ["no record has a field 'requestid'; did you mean 'request_id'"], ["request failed"]),
    ("an id where the name of a stream belongs", "#streams=7f3a91c2",
     ["There is no stream 7f3a91c2 yet", "Search all records for 7f3a91c2"], []),
    ("a text that no stream can be called", "#streams=ada%40example.org",
     ["Search all records for ada@example.org"], []),
    # Lines of a file are appended together.
    ("a link to one of many records with one time", "#streams=lines&at=lines/0/1499",
     ["offset 1,499", "line 1500 "], []),
]

# More than the page loads at once, so the numbers must come from the server. The host "old" is only
# in the last records, which are not loaded.
WEB = [{
    "time": f"2026-12-01T10:{n // 60:02}:{n % 60:02}Z", "level": "error" if n % 10 == 0 else "info",
    "msg": f"request {n}", "host": "old" if n >= 1140 else "web2" if n % 3 == 0 else "web1",
    "status": 500 if n % 10 == 0 else 200, "zone": f"z{n % 12}", "method": ["GET", "PUT"][n % 2],
    "app": "web", "trace": f"{n // 4 * 0x9e3779b97f4a7c15:032x}"} for n in range(1200)]
ODD_VALUES = ["a*b", "axb", "A*B",
              "a*", "two words", 'say "hi"', "back\\slash\\", "\\*\"", "<img src=x>",
              "größe 日本", "", "OR", "1..5", "line\nbreak", "it's (so)", "=1+2", "http://a/b?c=d"]
ODD = [{"time": "2026-12-01T10:00:00Z", "msg": "odd", "v": value, "my name:": value}
       for value in ODD_VALUES] + [{"time": "2026-12-01T10:00:00Z", "msg": "no field, but /?v=axb"}]
NESTED = ['{"msg":"paid","user":{"id":12345678901234567891},"tags":["a","b"]}',
          '{"msg":"left","user":{"id":7},"tags":["b"]}']


def values(name):
    return f"{field(name)} [data-action=only]"


def append(node, stream, records):
    node.call(f"/v1/streams/{stream}/records?key=one", records).ok()


@pytest.fixture(scope="module")
def browser(module_cluster):
    node = module_cluster.start_node()
    for stream, records in {"shop": [ERROR, DONE], "web": WEB, "odd": ODD}.items():
        append(node, stream, records)
    append(node, "nested", "\n".join(NESTED))
    append(node, "lines", "".join(f"line {n}\n" for n in range(1, 2001)))
    return SearchPage(node, proxy_below_path(node) if NGINX else None)


@pytest.fixture
def page(page):
    yield page
    page.run("localStorage.clear(); sessionStorage.removeItem('recent')")


def test_views(page):
    shard = page.node.call("/v1/streams/lines/records?limit=1").ok().json()["shard"]
    for _, view, shown, missing in VIEWS:
        page.show(view.replace("lines/0/", f"lines/{shard}/"))
        for part in shown + missing:
            page.expect(f"RegExp({json.dumps(part)}).test(texts('body')[0])", part in shown)


def test_order_by_event_time(page):
    """The backlog of an agent arrives late. A page of records ends within one second."""
    for host in "ba":
        append(page.node, "backlog", [
            {"time": f"2026-12-01T10:00:{n // 70:02}Z", "msg": f"{n // 70} {host}{n:03}"}
            for n in range(420)])
    page.show(f"#streams=backlog{PAST}")
    page.expect("loadedRecords()[70]?.msg", "1 b070")
    page.click("#when")
    page.click("#order [value=event-time]")
    page.expect("loadedRecords()[70]?.msg", "0 a000")
    page.expect("location.hash.includes('order=event-time')")
    wanted = [f"{second} {host}{n:03}" for second in range(6) for host in "ba"
              for n in range(70 * second, 70 * second + 70)]
    page.expect("(readNewer(), reach.bottom)", "end")
    page.expect("loadedRecords().map(record => record.msg)", wanted)
    page.show("#streams=backlog")
    page.click("#when")
    page.click("#order [value=event-time]")
    page.expect("[isLive(), isByEventTime()]", [False, True])


def test_values(page):
    page.show(f"#streams=web{PAST}")
    page.open_field("status")
    page.expect_texts(values("host"), ["web1 760 63%", "web2 380 32%", "old 60 5%"])
    page.click(f"{field('host')} .value:nth-child(1) [data-action=not]")
    page.expect_filter("host!=web1")
    page.expect_texts(values("status"), ["200 396 90%", "500 44 10%"])
    page.click(f"{field('status')} .value:nth-child(2) [data-action=only]")
    page.expect_filter("host!=web1 status=500")
    page.expect_records(44)
    page.click(f"{field('status')} [data-action=only][aria-pressed=true]")
    page.expect_filter("host!=web1")

    page.show("#streams=web&since=2026-12-01T10:00:00Z&until=2026-12-01T10:00:30Z")
    page.expect_texts(values("host"), ["web1 20 67%", "web2 10 33%"])


def test_click_narrows_any_filter(page):
    for query, wanted in [("host=web*", "host=web* AND host=web1"),
                          ("host=web1 OR status=500", "(host=web1 OR status=500) AND host=web1")]:
        page.show(f"#streams=web{PAST}")
        page.run(f"go({{query: '{query}'}})")
        page.open_field("host")
        page.expect(f"texts({json.dumps(values('host'))})[0]?.startsWith('web1 760')")
        page.click(values("host"))
        page.expect_filter(wanted)
        page.expect_texts(values("host"), ["web1 760 100%"])


def test_odd_values(page):
    """Each value is in one record. Its filter finds only this one, and its opposite all others."""
    page.show(f"#streams=odd{PAST}")
    for name in ("v", "my name:"):
        page.open_field(name)
        page.expect(f"texts({json.dumps(field(name) + ' .share')}).length", 5)
        page.click(f"{field(name)} p button")
        page.expect(f"texts({json.dumps(values(name))}).length", len(ODD))
        found = page.run(f"""Promise.all(
          [...document.querySelectorAll({json.dumps(field(name) + ' .value button')})]
              .map(async button => {{
            const query = button.title.replace(/^Filter \\w+: /, '');
            const {{records}} = await (await get(pathOf('odd', 'counts', {{query}}))).json();
            return [query, records, button.dataset.action];
          }}))""")
        assert len(found) == 2 * len(ODD)
        for query, records, action in found:
            assert (query, records) == (query, 1 if action == "only" else len(ODD) - 1)
    page.expect("document.querySelectorAll('#search img').length", 0)


def test_json_messages(page):
    page.show("#streams=nested")
    page.expect_texts("#rows .msg", ["paid", "left"])
    page.open_field("tags")
    page.expect_texts(values("tags"), ["b 2 100%", "a 1 50%"])
    page.click("#rows .row")
    page.click("#detail [data-field='user.id'] [data-action=only]")
    page.expect_filter("user.id=12345678901234567891")
    page.expect_texts("#rows .msg", ["paid"])


def test_ids_are_not_counted_unasked(page):
    page.show(f"#streams=web{PAST}")
    page.open_field("trace")
    page.expect_texts(f"{field('trace')} p:first-child",
                      ["Counted in 500 loaded records only. Count all"])
    page.click("#filter")
    page.type("trace=")
    page.expect("texts('#suggestions li').length > 0")
    page.expect("spy.asked.map(({by}) => by).filter(by => !isOpen(by) || by === 'trace')", [])
    page.run("$('filter').value = ''; $('filter').blur()")
    page.click(f"{field('trace')} p:first-child button")
    page.expect_texts(f"{field('trace')} p", ["1,180 with other values More"])


def test_slow_counts(page):
    page.show(f"#streams=web{PAST}")
    page.open_field("zone")
    page.expect("texts('#fields .share').length", 12)
    page.run("spy.asked = []; spy.gate = new Promise(open => spy.open = open); "
             "go({query: 'status=500'})")
    page.expect_records(120)
    page.expect("[spy.asked.length, texts('#fields .count')]", [2, []])
    page.run("go({query: 'status=200'})")
    page.expect("spy.asked.map(({signal}) => signal.aborted)", [True, True])
    page.run("spy.open()")
    page.expect_texts(values("method"), ["PUT 600 56%", "GET 480 44%"])
    page.expect("spy.most", 2)


def test_chart(page):
    page.show(f"#streams=web{PAST}")
    page.expect_texts("#legend button", ["errors 120", "info 1,080"])
    page.click(f"{field('zone')} [data-action=chart]")
    page.expect("[texts('#legend button').slice(7), $('bars').children.length]",
                [["z5 100", "others 400"], 9])
    page.run("$('by').value = 'host'; $('by').dispatchEvent(new Event('change'))")
    page.show(page.run("location.hash"))
    page.expect_texts("#legend button", ["web1 760", "web2 380", "old 60"])
    page.click("#legend button:nth-child(3)")
    page.expect_filter("host=old")
    page.expect_records(60)


def test_words_of_all_scripts_are_highlighted(page):
    append(page.node, "scripts", [{"time": "2026-12-01T10:00:00Z",
                                   "msg": "İ订单８８４１２支付 Straße ΟΔΟΣ cafe\u0301 timeout time"}])
    page.show(f"#streams=scripts&q={urllib.parse.quote('88412 支付 strasse οδος café time')}{PAST}")
    page.expect("[...CSS.highlights.get('found') || []]"
                ".map(range => range.startContainer.data"
                ".slice(range.startOffset, range.endOffset))",
                ["８８４１２", "支付", "Straße", "ΟΔΟΣ", "cafe\u0301", "time"])


def test_logfmt_pairs_are_fields(page):
    append(page.node, "pairs", [{"time": "2026-12-01T10:00:00Z", "msg": f'done path="{path}" /?a=1'}
                                for path in ["/a b", "/a b", "/c"]])
    page.show(f"#streams=pairs{PAST}")
    page.open_field("path")
    page.expect("fieldNames()", ["level", "key", "path"])
    page.expect_texts(values("path"), ["/a b 2 67%", "/c 1 33%"])


def test_bars_are_local_days(page):
    times = ["2026-10-24T21:59:00Z", "2026-10-24T22:00:00Z", "2026-10-25T22:59:00Z",
             "2026-10-25T23:00:00Z"]
    append(page.node, "days", [{"time": time, "msg": "tick"} for time in times])
    bars = ("[...chart.bars]"
            ".map(([start, bar]) => [isoTime(start).slice(5, 16), sum([...bar.values()])])")
    page.call("Emulation.setTimezoneOverride", timezoneId="Europe/Berlin")
    try:
        page.show("#streams=days&since=2026-08-01T00:00:00Z&until=2026-11-01T00:00:00Z")
        page.expect(bars, [["10-23T22:00", 1], ["10-24T22:00", 2], ["10-25T23:00", 1]])
        page.expect("[barEnd(Date.parse('2026-10-24T22:00Z'), day), "
                    "barStart(Date.parse('2026-10-25T04:00Z'), 6 * hour)]"
                    ".map(ms => isoTime(ms).slice(5, 16))", ["10-25T23:00", "10-24T22:00"])
    finally:
        page.call("Emulation.setTimezoneOverride", timezoneId="Asia/Kolkata")
    page.show("#streams=days&since=2026-08-02T00:00:00Z&until=2026-11-01T00:00:00Z")
    page.expect("chart.hasRange && !chart.isBusy")
    page.run(
        "Intl.DateTimeFormat = () => ({resolvedOptions: () => ({timeZone: 'Not/Installed'})}); "
        "readCounts()")
    page.expect(f"[isZoneUnknown, {bars}]", [True, [["10-24T18:30", 2], ["10-25T18:30", 2]]])


def test_approximate_counts_say_so(page):
    page.show(f"#streams=web&by=host{PAST}")
    page.expect_texts("#legend button", ["web1 760", "web2 380", "old 60"])
    # tests/server/http/counts_test.py checks that the server answers like this.
    page.run("""window.fetch = (real => async (path, options) =>
        !path.includes('/counts') ? real(path, options) :
        new Response(path.includes('step=') ? '{"complete":false,"error_max":3,"rows":[]}' :
            '{"value":"a","records":9}\\n{"others":true,"records":5,"error_max":3}'))(fetch);
        go({query: 'status=500'})""")
    note = "Approximate: each value may have up to 3 more records"
    page.expect(f"[$('chart-note').textContent, texts('#fields p').includes('{note}')]",
                [note, True])


def test_an_incomplete_chart_shows_lower_bounds(page):
    shown = "[texts('#legend button'), $('bars').ariaLabel, $('chart-note').textContent]"
    page.show(f"#streams=web&by=host{PAST}")
    page.expect(shown, [["web1 760", "web2 380", "old 60"], "Records over time: 1,200 records", ""])
    # counts_test.py and search_limits_test.py check that the server answers so at its limits.
    page.run("""window.fetch = (real => async (path, options) => {
          const reply = await real(path, options);
          return path.includes('step=')
              ? Response.json({...await reply.json(), complete: false}) : reply;
        })(fetch);
        readCounts()""")
    page.expect(shown, [["web1 ≥ 760", "web2 ≥ 380", "old ≥ 60"],
                        "Records over time: at least 1,200 records",
                        "Not all records could be counted"])


def test_a_failed_read_is_neither_a_record_nor_an_empty_result(page):
    # With status 200, the read has failed after it began.
    for status in 200, 503:
        page.show(f"#streams=web{PAST}")
        page.run("""window.fetch = (real => (path, options) => path.includes('/records')
              ? new Response('{"error":"no store"}\\n', {status: %d}) : real(path, options))(fetch);
            go({query: 'status=500'})""" % status)
        page.expect_texts("#nothing-text", ["The search has failed: no store"])


def test_a_missing_stream_among_others_is_not_an_empty_result(page):
    for view, place in [(PAST, "#nothing-text"), ("", "#rows .note"),
                        ("&tab=patterns", "#result-status")]:
        page.show(f"#streams=web,gone{view}")
        page.expect(f"/gone/.test(texts('{place}')) || texts('{place}')")


def test_a_gap_stays_in_view_and_is_reported_for_downloads(page):
    gap = json.dumps({"gap": {"stream": "shop", "shard": 0, "from": 2, "to": 9, "reason": "lost"}})
    text = "Offsets 2 to 8 of shop/0 cannot be read"
    page.show(f"#streams=shop{PAST}")
    page.run("""window.fetch = (real => async (path, options) => {
          const reply = await real(path, options);
          return path.includes('/records?') && state.query
              ? new Response('%s\\n' + await reply.text()) : reply;
        })(fetch);
        go({query: 'request'})""" % gap)
    for extent in "first", "last":
        page.run(f"$('extent').{extent}ElementChild.click()")
        page.download("txt")
        page.expect_texts("#toast", [f"Downloaded 2 records. {text}"])
    page.expect_texts("#progress", [text])
    page.run("go({query: ''})")
    page.expect_texts("#progress", [])


def test_the_live_chart_counts_late_records(page):
    late = {"level": "error", "msg": "late",
            "time": time.strftime("%FT%TZ", time.gmtime(time.time() - 120))}
    append(page.node, "backlog", [late])
    page.show("#streams=backlog")
    page.expect("$('bars').ariaLabel", "Records over time: about 1 record")
    append(page.node, "backlog", [late] * 50)
    page.expect("$('bars').ariaLabel", "Records over time: about 51 records")


def test_too_many_fields_are_marked(page):
    append(page.node, "broad", [{"time": "2026-12-01T10:00:00Z",
                                 "msg": " ".join(f"f{n}=1" for n in range(301))}])
    page.show(f"#streams=broad{PAST}")
    page.expect_texts("#fields > p", ["At most 300 fields are listed."])
    page.click("#rows .row")
    page.expect_texts("#detail-body > p",
                      ["Not shown: 2 more values. Use Copy JSON to get all values."])


def test_live_chart(page):
    append(page.node, "moving", [{"msg": "first", "host": "a"}])
    page.show("#streams=moving&by=host")
    page.expect_texts("#legend button", ["a ≈ 1"])
    append(page.node, "moving", [{"msg": "next", "host": "a"}, {"msg": "next", "host": "b"},
                                 {"msg": "last"}])
    page.expect_texts("#legend button", ["a ≈ 2", "b ≈ 1", "no host ≈ 1"])


def test_columns(page):
    page.show(f"#streams=web&q=%22request+10%22{PAST}")
    page.click(f"{field('status')} [data-action=columns]")
    page.click("#view-button")
    for control in ("#columns [value=host]", "#columns [value=level]", "#rest [value=none]"):
        page.click(control)
    for _ in ("as chosen", "as remembered"):
        page.expect_texts("#heads > *", ["time", "status", "host", "message"])
        page.expect_texts("#rows :is(.level, .cell, .msg, .fields)", ["500", "web1", "request 10"])
        page.show(page.run("location.hash"))
    page.show(f"#streams=web{PAST}")
    page.click("#view-button")
    page.click("#rest [value=changing]")
    page.expect("texts('#rows .fields')[0].match(/\\w+(?==)/g).sort()", ["method", "trace", "zone"])


def test_completion(page):
    page.show(f"#streams=web{PAST}")
    page.expect("fields.has('host')")
    page.click("#filter")
    page.type("request -ho")
    page.expect_texts("#suggestions code", ["host", "method"])
    page.press("Tab")
    page.expect_texts("#suggestions code", ["web1", "web2", "old"])
    page.type("w")
    for key in ("ArrowDown", "ArrowDown"):
        page.press(key)
    page.expect("$($('filter').getAttribute('aria-activedescendant')).innerText.trim()", "web2")
    page.press("Enter")
    page.expect_filter("request -host=web2")
    page.type("level:>=e")
    page.click("#suggestions li")
    page.expect_filter("request -host=web2 level:>=error")
    # Enter alone takes what is typed.
    page.type("sta")
    page.expect("$('filter').ariaExpanded", "true")
    page.press("Enter")
    page.expect_filter("request -host=web2 level:>=error sta")
    page.expect("$('filter').ariaExpanded", "false")

    page.show(f"#streams=odd{PAST}")
    page.expect("fields.has('v')")
    page.click("#filter")
    page.type("my")
    page.press("Tab")
    page.type('"say ')
    page.press("Tab")
    page.expect_filter('"my name:"="say \\"hi\\""')
    page.expect_records(1)


def test_time_zone(page):
    page.show(f"#streams=shop{PAST}")
    page.expect("texts('#rows .time')[0]?.slice(-12)", "15:30:00.000")
    page.click("#when")
    page.click("#zone [value=utc]")
    page.expect("$('since').value", "2026-12-01 09:00:00")
    for _ in ("as chosen", "as remembered"):
        page.expect("texts('#rows .time')[0]?.slice(-12)", "10:00:00.000")
        page.show(f"#streams=shop{PAST}")


def test_downloads(page):
    page.show(f"#streams=odd{PAST}")
    page.expect_records(len(ODD))
    table = list(csv.DictReader(io.StringIO(page.download("csv"), newline="")))
    assert [row["v"] for row in table] == [v.replace("=1", "'=1") for v in ODD_VALUES] + [""]
    assert page.download("txt").splitlines()[4] == \
        '2026-12-01T15:30:00.000+05:30 odd odd v="two words" my name:="two words"'

    page.show(f"#streams=web&q=host%3Dweb1{PAST}")
    page.expect("loadedRecords().length", 500)
    stored = page.node.call("/v1/streams/web/records?query=host%3Dweb1").ok().text.splitlines()
    assert page.download("ndjson").splitlines() == stored[:500]
    page.click("#download-button")
    page.click("#extent [value=time]")
    page.press("Escape")
    assert page.download("ndjson").splitlines() == stored


def download_with_message(page, form):
    """Returns the lines of the file and the message that the page shows."""
    lines = page.download(form).splitlines()
    return lines, page.run("$('toast').textContent")


def show_for_download(page, view):
    """Opens a view and selects all records in its time range for download."""
    page.show(view + PAST)
    page.click("#download-button")
    page.click("#extent [value=time]")
    page.press("Escape")


def test_a_csv_download_of_more_than_300_fields_is_marked(page):
    for fields, note in [(300, ""),
                         (301, " The file has the first 300 fields. Use NDJSON for all fields.")]:
        append(page.node, f"fields{fields}", [
            {"time": "2026-12-01T10:00:00Z", "msg": "wide"} | {f"f{n}": 1 for n in range(fields)}])
        show_for_download(page, f"#streams=fields{fields}")
        lines, message = download_with_message(page, "csv")
        assert (lines[0].count(",f"), message) == (300, "Downloaded 1 record." + note)
    for form, last in ("txt", " f300=1"), ("ndjson", "f300"):
        lines, message = download_with_message(page, form)
        assert (last in lines[0], message) == (True, "Downloaded 1 record.")


def test_a_download_of_more_than_100000_records_is_marked(page):
    for _ in range(10):
        append(page.node, "bulk", b"2026-12-01T10:00:00Z m\n" * 10_000)
    show_for_download(page, "#streams=bulk")
    lines, message = download_with_message(page, "ndjson")
    assert (len(lines), message) == (100_000, "Downloaded 100,000 records.")

    append(page.node, "bulk", b"2026-12-01T10:00:00Z m\n")
    # All formats share the code that reads the records, which takes most of the time.
    lines, message = download_with_message(page, "txt")
    assert (len(lines), message) == \
        (100_000, "The file has only the first 100,000 records. Narrow the time range.")


def test_queries(page):
    page.show(f"#streams=web&q=host%3Dold&by=zone{PAST}")
    page.expect_records(60)
    page.click("#queries-button")
    page.click("#save-name")
    page.type("The old host")
    page.press("Enter")
    page.expect_texts("#saved .tag", ["private"])
    page.run("go({query: 'level:wran'})")
    page.expect("$('filter-error').hidden", False)
    page.run("go({query: 'status=500'})")
    page.expect_records(120)

    page.show("#streams=shop")
    page.click("#queries-button")
    page.expect_texts("#recent li", ["status=500 in web", "host=old in web"])
    page.click("#saved button")
    page.expect_records(60)
    page.expect("$('by').value", "zone")
    page.click("#queries-button")
    page.click("#saved [data-action=close]")
    page.click("#saved [data-action=delete]")
    page.expect_texts("#saved li", [])
    page.click("#recent li:nth-child(2) button")
    page.expect_filter("status=500")
    page.expect_records(120)
    page.expect("JSON.stringify(localStorage).includes('status%3D500')", False)
    page.expect("JSON.stringify(sessionStorage).includes('status%3D500')", True)
    page.click("#queries-button")
    page.click("#recent-clear")
    page.expect_texts("#recent li", [])


def test_phone(page):
    page.resize(360, 740, is_phone=True)
    page.show(f"#streams=web{PAST}")
    page.expect_texts("#legend button", ["errors 120", "info 1,080"])
    assert page.clipped() == []
    page.click("#side-button")
    page.expect_texts(values("status"), ["200 1,080 90%", "500 120 10%"])
    page.click(f"{field('status')} .value:nth-child(2) [data-action=only]")
    page.expect_records(120)
    page.click("#filter")
    page.expect("document.activeElement.id", "filter")
    page.run("$('filter').setSelectionRange(99, 99)")
    page.type(" host=ol")
    page.click("#suggestions li")
    page.expect_records(6)
    for button, menu in [("when", "times"),
                         ("view-button", "view"), ("download-button", "download"),
                         ("queries-button", "queries"), ("views-button", "views-menu")]:
        page.click(f"#{button}")
        page.expect(
            f"(box => box.width > 0 && box.left >= 0 && box.right <= 360 && box.bottom <= 740)"
            f"($('{menu}').getBoundingClientRect())")
        page.press("Escape")
    page.click("#rows .row")
    page.expect("[innerWidth, $('detail').offsetWidth]", [360, 360])
    page.expect(
        "[...document.querySelectorAll('#detail dd span')].every(span => span.offsetWidth > 200)")
    page.click("#detail-close")
    page.expect("$('detail').hidden")
    page.run("$('login').showModal()")
    page.expect("$('login').getBoundingClientRect().right < 360")


def cells(column):
    return f"#result-table tbody td:nth-child({column})"


def with_query(streams, query):
    return f"#streams={streams}&q={urllib.parse.quote(query)}{PAST}"


def test_result_table(page):
    page.show(f"#streams=web{PAST}")
    page.expect_texts("#tabs button", ["Records", "Patterns"])
    page.click("#filter")
    page.type("status>=500 | to")
    page.press("Tab")
    page.type("2 ho")
    page.press("Tab")
    page.press("Enter")
    page.expect_filter("status>=500 | top 2 host")
    page.expect_texts("#result-table tr", ["host count", "web1 76", "web2 38"])
    page.expect("texts('#result-status')[0].startsWith('2 rows from 120 records')")
    assert page.download("csv") == "host,count\r\nweb1,76\r\nweb2,38\r\n"
    page.click("#result-table [data-action=not]")
    page.expect_filter('status>=500 "host"!=web1 | top 2 host')
    page.expect_texts(cells(1), ["web2", "old"])
    page.click("#tabs [value=records]")
    page.expect_records(44)
    page.show(with_query("web", "| top 2 hots"))
    page.expect("""texts('#result-notes')[0].includes("did you mean 'host'?")""")
    page.show(with_query("web", "request | limit many"))
    page.expect("""texts('#filter-error')[0]
        ?.includes("character 17 ('many'): expected a number of rows")""")
    page.show(with_query("odd", "| uniq v"))
    page.expect("texts('#result-table td').includes('<img src=x>')")


def test_result_records(page):
    page.show(with_query("web", '| extract "request <n>" | sort -n'))
    page.expect(f"texts('{cells(4)}').slice(0, 2)", ["1199", "1198"])
    page.expect_texts("#result-notes li", ["Truncated: only the first 1,000 rows were loaded"])
    page.click("#result-more")
    page.expect("$('result-table').tBodies[0].rows.length", 400)
    page.click(cells(4))
    page.expect_texts("#detail-message", ["request 1199"])


def test_result_chart(page):
    page.show(with_query("web", "| stats count(), max(status) by 5m, host"))
    page.expect_texts("#plot .legend > span", ["web1", "web2", "old"])
    page.expect("plot.series.map(({points}) => [...points.values()])",
                [[200, 200, 200, 160], [100, 100, 100, 80], [60]])
    page.expect(f"texts('{cells(1)}')[0]", "Dec 01 15:30:00")
    page.click("#measures :last-child")
    page.expect_texts("#plot .scale span", ["500", "250", "0"])
    # Two rows of one interval and series cannot be plotted.
    page.show(with_query("web", "| stats count() by 5m, host | fields _time, count"))
    page.expect("[$('result-table').hidden, $('plot-box').hidden]", [False, True])


def test_extracted_fields(page):
    """The list, the chart and the fields all show the records that pass the stages."""
    query = '| extract "request 11<n>" | where n>=90'
    page.show(with_query("web", query))
    page.expect_records(10)
    page.expect_texts("#legend button", ["errors 1", "info 9"])
    page.click("#legend button")
    page.expect_filter(query + " level:>=error")
    page.expect_records(1)


def test_patterns(page):
    append(page.node, "kinds", [
        {"time": "2026-12-01T10:00:00Z", "msg": message} for n in range(10)
        for message in 2 * [f"took {n} ms"] + [f'user "u{n}" (it\'s \\) left']])
    took, left = "took <*> ms", 'user "<*>" (it\'s \\) left'
    page.show(f"#streams=kinds{PAST}")
    page.click("#tabs [value=patterns]")
    page.expect_texts(cells(5), [took, left])
    page.expect_texts(cells(2), ["20", "10"])
    page.click("#result-table [data-action=hide]")
    page.expect_texts(cells(5), [left])
    page.expect_texts("#pattern-terms button", [f"Hidden ≈ {took}"])
    page.expect("texts('#result-notes li').some(text => text.includes('a pattern is approximate'))")
    page.show(page.run("location.hash"))
    page.expect_texts(cells(5), [left])
    page.click("#pattern-terms button")
    page.expect_filter("")
    page.click("#result-table tr:last-child [data-action=show]")
    page.expect_texts("#tabs [aria-selected=true]", ["Records"])
    page.expect_texts("#pattern-terms button", [f"Only ≈ {left}"])
    page.expect_records(10)
    page.run("history.back()")
    page.expect_texts(cells(5), [took, left])


def test_live_result(page):
    append(page.node, "refreshed", [{"msg": "one"}])
    page.show("#streams=refreshed&q=|+stats+count()")
    page.call("Input.dispatchMouseEvent", type="mouseMoved", x=0, y=0)
    page.expect_texts(cells(1), ["1"])
    append(page.node, "refreshed", [{"msg": "two"}])
    page.run("results.get('result').at -= hour")
    page.expect_texts(cells(1), ["2"])


def test_pipes_as_on_server(page):
    """The page finds a stage exactly if the server does, which then accepts `summary`."""
    page.show(f"#streams=shop{PAST}")
    for query in ("a|b", "get|set x", "a | set b=1", "~xml|json", "a || b", '"a | json"',
                  "'a | json'", "sep = |", "error: | json", "a| json", "a|json|uniq b",
                  "a|patterns", "a|TOP b", '"a"|json', "(a)|json", "a ||  json x", "it's | json"):
        parameters = json.dumps({"query": query, "summary": "true"})
        on_server = page.run(
            f"fetch(pathOf('shop', 'records', {parameters})).then(reply => reply.ok)")
        page.expect(f"stagesOf({json.dumps(query)}).length > 0", on_server)


def test_chart_has_a_scale_and_draws_errors_in_red(page):
    fills = "[...$('bars').children].map(path => path.style.fill)"
    page.show(f"#streams=web&by=status{PAST}")
    page.expect_texts("#chart-scale span, #chart-unit", ["records per 1 min", "60", "30", "0"])
    page.expect(fills, ["var(--series-0)", "var(--error-0)"])
    strokes = ("[...document.querySelectorAll('#plot .legend .swatch')]"
               ".map(swatch => swatch.style.background)")
    page.show(with_query("web", "| stats count() by 5m, level"))
    page.expect(strokes, ["var(--series-0)", "var(--error-0)"])
    page.show(with_query("web", "level:error | stats count() by 5m"))
    page.expect(strokes, ["var(--error-0)"])


def test_rows_do_not_repeat_time_and_level(page):
    lines = {
        "2026-12-01T10:00:00.120Z ERROR disk full": "disk full",
        "2026-12-01 15:30:01,000+05:30 [warn] slow": "slow",
        'time=2026-12-01T10:00:02Z level=info msg="started"': 'msg="started"',
        '::1 - - [01/Dec/2026:10:00:02 +0000] "GET / HTTP/1.1" 200 1': '::1 "GET / HTTP/1.1" 200 1',
        '::1 - ada [01/Dec/2026:10:00:02 +0000] "GET / HTTP/1.1" 200 1':
        '::1 - ada "GET / HTTP/1.1" 200 1', "2026-12-01T10:00:03Z INFO": "INFO"}
    append(page.node, "prefixed", "\n".join(lines))
    # Neither of these prefixes says what the columns do.
    others = ["2026-12-01T09:59:59Z WARN was the last state", "Error reading the file"]
    append(page.node, "prefixed", [
        {"time": "2026-12-01T10:00:04Z", "level": "error", "msg": text} for text in others])
    page.show(f"#streams=prefixed{PAST}")
    page.expect_texts("#rows .msg", [*lines.values(), *others])
    page.click("#rows .row")
    page.expect_texts("#detail-message", list(lines)[:1])
    page.click("#view-button")
    page.click("#columns [value=level]")
    page.expect("texts('#rows .msg')[0]", "ERROR disk full")


def test_paths_and_constant_fields_come_last(page):
    append(page.node, "paths", [{"time": "2026-12-01T10:00:00Z",
                                 "msg": "m", "file": "/var/log/pods/shop/0.log",
                                 "app": "shop", "user": user} for user in ("ada", "bob")])
    page.show(f"#streams=paths{PAST}")
    page.expect("texts('#rows .fields')[0]", "user=ada app=shop file=…/0.log")
    page.show(f"#streams=paths&q=pods{PAST}")
    page.expect("texts('#rows .fields')[0]", "file=/var/log/pods/shop/0.log user=ada app=shop")


def test_durations_show_percentiles(page):
    append(page.node, "timed", [{"time": "2026-12-01T10:00:00Z",
                                 "msg": "m", "duration_ms": n, "took": f"{n / 100}s"}
                                for n in range(1, 901)])
    page.show(f"#streams=timed{PAST}")
    page.open_field("duration_ms")
    page.expect_texts(values("duration_ms"), ["min 1", "p50 450", "p90 810", "p99 891", "max 900"])
    page.open_field("took")
    page.expect_texts(f"{field('took')} :is(p, .value:last-child)",
                      ["In 500 loaded records only.", "max 5,000 ms"])
    page.click(f"{field('duration_ms')} [data-action=chart]")
    page.expect("plot.series.map(({points}) => [...points.values()])", [[450], [810], [891]])
    page.show(f"#streams=timed{PAST}")
    page.click(f"{field('duration_ms')} .value:nth-child(4) button")
    page.expect_records(10)


def test_alert_link_describes_the_search(page):
    for query, wanted in [("level:error", "level:error"), ("a | sort -b | limit 3", "a"),
                          ("a | stats count() by 5m, host", "a | stats count() by host"),
                          ("| stats count() by host, 1m", "| stats count() by host"),
                          ("| stats p99(status) by 30s", "| stats p99(status)")]:
        page.show(with_query("web", query))
        page.expect("[...new URLSearchParams($('alert-link').hash.split('?')[1])].slice(1)",
                    [["streams", "web"], ["query", wanted],
                     ["since", "2026-12-01T09:00:00.000Z"], ["until", "2026-12-01T11:00:00.000Z"]])


def drag(page, selector, pixels):
    x, y = page.run(f"(box => [box.x + box.width / 2, box.y + box.height / 2])"
                    f"(document.querySelector('{selector}').getBoundingClientRect())")
    for kind, moved in ("mousePressed", 0), ("mouseMoved", pixels), ("mouseReleased", pixels):
        page.call("Input.dispatchMouseEvent", type=kind, button="left", clickCount=1, x=x + moved,
                  y=y)


def test_stack_traces_show_their_cause(page):
    frames = 60 * f"\tat {30 * 'shop.'}Cart.pay(Cart.java:7)\n"
    java = (f"failed\njava.lang.IllegalStateException: no\n{frames}"
            f"Caused by: java.io.IOException: reset\n{frames}")
    python = 'Traceback (most recent call last):\n  File "a.py", line 1, in f\n    f()\n'
    append(page.node, "traces",
           [{"msg": java}, {"msg": "failed", "stack": f"{python}KeyError: 7\n\n{python}Other"},
            {"msg": "panic: nil map\n\ngoroutine 1:\nmain.f()\n\t/a/main.go:7 +0x1"}])
    page.show("#streams=traces")
    group = (
        '  + Exception Group Traceback (most recent call last):\n  |   File "a.py", line 6, in m\n'
        '  | ExceptionGroup: 1 sub-exception\n  +-+---- 1 ----\n'
        '    | Traceback (most recent call last):\n'
        '    |   File "a.py", line 3, in f\n    | KeyError: 8\n    +--------')
    page.expect(f"stackTraceOf({json.dumps(group)})?.summary", "KeyError: 8")
    for row, cause in (3, "panic: nil map"), (2, "KeyError: 7"), (1, "java.io.IOException: reset"):
        page.click(f"#rows .row:nth-child({row})")
        page.expect_texts("#detail .cause", ["Cause" + cause])
    page.expect("$('detail-message').scrollWidth > $('detail-message').clientWidth")
    drag(page, "#detail-edge", -200)
    page.expect("Math.round($('detail').offsetWidth / 100)", 7)
    page.click("#detail-full")
    page.expect("$('detail').offsetWidth", 1280)
    page.press("Escape")
    page.expect("$('detail').hidden")


def test_fields_are_those_of_the_result_by_frequency(page):
    append(page.node, "uneven", [{"msg": "old", "time": "2020-01-01T00:00:00Z", "former": 1}])
    append(page.node, "uneven", [{"msg": "a", "often": 1, "alone": 1}, {"msg": "b", "often": 1},
                                 {"msg": "c"}])
    names = "#fields .field-head .cut"
    page.show("#streams=uneven")
    page.expect_texts(names, ["level", "key", "often", "alone"])
    page.click(f"{field('often')} [data-action=pin]")
    page.show("#streams=uneven")
    page.expect_texts(names, ["often", "level", "key", "alone"])
    page.run("go({query: 'c'})")
    page.expect_texts(names, ["often", "level", "key"])
    append(page.node, "even",
           [{"msg": "m", "app": "a", "order": n, "pod": f"p{n % 2}"} for n in range(12)])
    page.show("#streams=even")
    page.expect_texts(names, ["level", "order", "pod", "app", "key"])
    page.expect("fieldSample.suggested", ["pod"])


def test_access_logs_have_fields(page):
    page.node.call("/v1/streams/access/records", b'10.0.0.7 - - [01/Dec/2026:10:00:00 +0000] '
                   b'"GET /cart HTTP/1.1" 502 17 "-" "curl/8"').ok()
    page.show(f"#streams=access{PAST}")
    page.click("#rows .row")
    page.expect_texts("#detail :is([data-field=client_ip], [data-field=status])",
                      ["client_ip 10.0.0.7", "status 502"])
    page.click("#tabs [value=patterns]")
    page.click("#result-table [data-action=show]")
    page.expect_texts("#pattern-terms button", ["Only ≈ GET /cart 502"])
    page.expect_records(1)


def test_chart_is_grouped_by_stream(page):
    page.show(f"#streams=web,shop&by=_stream{PAST}")
    page.expect_texts("#legend button", ["web 1,200", "shop 2"])
    page.click("#legend button:last-child")
    page.expect_records(2)


def test_context_keeps_to_the_source(page):
    lines = [("charging", "checkout"), ("query", "search"), ("declined", "checkout")]
    append(page.node, "pods", [{"msg": msg, "pod": pod} for msg, pod in lines])
    page.show("#streams=pods,shop&q=declined")
    page.click("#rows .row")
    page.click("#around")
    page.expect_texts("#rows .msg", ["charging", "declined"])
    page.expect_texts("#pattern-terms button", ["pod=checkout"])
    page.click("#pattern-terms button")
    page.expect_texts("#rows .msg", ["charging", "query", "declined"])
    page.expect_texts("#rows [aria-selected=true] .msg", ["declined"])


def test_counts_are_stacked_on_one_axis(page):
    page.show(with_query("web", "| stats count() as n, avg(status) by 5m, zone"))
    page.expect_texts("#plot .scale span", ["300", "150", "0"])
    page.expect("[texts('.axis').length, texts('#plot .legend > span').at(-1)]", [1, "4 others"])
    page.call("Input.dispatchMouseEvent", type="mouseMoved", x=400, y=250)
    page.expect_texts("#plot .tip .count", 9 * ["0"])
    page.click("#measures :last-child")
    page.expect("document.querySelectorAll('#plot .stacked').length", 0)
    drag(page, "#plot .area", 50)
    page.expect("isoTime(state.until)", "2026-12-01T10:10:00.000Z")


def test_computed_columns_are_plotted_but_are_no_filters(page):
    page.show(with_query("web", "| stats count() as n, last(host), first(zone) as z by 1h, app "
                         "| math n / 60 as rate"))
    page.expect_texts("#measures [aria-pressed=true]", ["rate"])
    page.expect("[...document.querySelectorAll('#result-table [data-action=only]')]"
                ".map(({title}) => title)", ['Filter for: "app"=web'])


def test_a_new_error_is_the_first_pattern(page):
    kinds = [("info", "served", range(60)), ("error", "cache miss", range(0, 60, 5)),
             ("error", "pool is empty", [52, 58])]
    append(page.node, "trends", [{"time": f"2026-12-01T10:{n:02}:00Z", "level": level, "msg": msg}
                                 for level, msg, minutes in kinds for n in minutes])
    page.show(f"#streams=trends&tab=patterns{PAST}")
    page.expect_texts("#result-table td:is(.level, .text), #result-table .tag",
                      ["error", "new", "pool is empty", "info", "served", "error", "cache miss"])
    page.expect("[...document.querySelectorAll('.trend path')]"
                ".map(bars => bars.getAttribute('d').match(/M/g).length)", [2, 12, 12])
    page.click("#result-table [data-action=hide]")
    page.expect_texts("#pattern-terms button", ["Hidden ≈ pool is empty"])


def test_ranges_are_typed_moved_and_widened(page):
    page.show("#streams=shop&since=2020-01-01T09:00:00Z&until=2020-01-01T11:00:00Z")
    for button, hours in ("earlier", [7, 9]), ("zoom-out", [6, 10]), ("later", [10, 14]):
        page.click(f"#{button}")
        page.expect("[state.since, state.until].map(ms => new Date(ms).getUTCHours())", hours)
    page.expect("isoTime(parseRange('2020-01-01 9:30', 'now').range.since)",
                "2020-01-01T04:00:00.000Z")
    page.show("#streams=shop")
    page.click("#when")
    for typed, shown in [("2020-02-30", "is not a time"), ("now", "must end"),
                         ("now-90m", "Last 90m")]:
        page.run("$('since').select()")
        page.type(typed)
        page.press("Enter")
        page.expect_text(shown)
    page.click("#zoom-out")
    page.expect_texts("#when", ["Last 3 hours"])


def test_link_has_absolute_times_and_columns(page):
    append(page.node, "linked", [{"msg": "m", "pod": "a", "zone": "b"}])
    page.show("#streams=linked&alert=errors")
    page.expect("$('alert-origin').hash", "#/alerts/errors")
    page.click(f"{field('pod')} [data-action=columns]")
    page.run("navigator.clipboard.writeText = text => window.copied = text")
    page.click("#share")
    page.run("localStorage.columns = JSON.stringify(['zone'])")
    page.show(page.run("new URL(copied).hash"))
    page.expect("[isLive(), texts('#rows .cell'), loadList('columns')]", [False, ["a"], ["zone"]])


def test_links_show_the_records_in_view_whatever_their_age(page):
    rng = random.Random(1)
    # The two views may differ by a fraction of a row at their edges.
    in_view = """(margin => rows.filter(({element}) => element?.isConnected &&
        element.getBoundingClientRect().top >= list.getBoundingClientRect().top + margin &&
        element.getBoundingClientRect().bottom <= list.getBoundingClientRect().bottom - margin)
        .map(row => row.record.msg))"""
    for n, (count, ages) in enumerate([(5, (3600, 9000)), (9, (-600, 3_000_000)), (200, (0, 9000)),
                                       (1500, (0, 60))]):
        append(page.node, f"aged{n}",
               [{"msg": f"line {i}", "time": int(time.time() - rng.randint(*ages)) * 1000}
                for i in range(count)])
        page.show(f"#streams=aged{n}&q=line")
        page.run("window.copied = []; "
                 "navigator.clipboard.writeText = text => copied.push(new URL(text).hash)")
        page.click("#share")
        seen = page.run(f"{in_view}(20)")
        page.run("choose(rows.at(-2))")
        page.click("#copy-link")
        search, record = page.run("copied")
        page.show("#streams=shop")
        # On a busy machine, all records can arrive between two frames.
        page.run(f"""window.requestAnimationFrame = draw =>
              setTimeout(() => draw(performance.now()), 500);
            location.hash = {json.dumps(search)}""")
        page.expect(
            f"[{len(seen)} > 3, {json.dumps(seen)}.filter(msg => !{in_view}(-20).includes(msg))]",
            [True, []])
        page.show(record)
        page.expect_texts("#detail-message", [f"line {count - 2}"])
    page.show(f"#streams=shop&at=gone/0/0{PAST}")
    page.expect_text("request failed")


def test_queries_of_the_browser_are_uploaded(page):
    page.show("#streams=shop")
    old = [{"name": name, "address": "#streams=web&q=x&span=3600"}
           for name in ("my errors", "my errors!")]
    page.run(f"localStorage.saved = JSON.stringify({json.dumps(old)})")
    page.click("#queries-button")
    page.click("#upload")
    page.expect("[queriesOf('saved'), saved.searches.map(({name, since}) => `${name} ${since}`)]",
                [[], ["my-errors 1h", "my-errors-2 1h"]])
    page.run("Promise.all(saved.searches.map(deleteSearch))")


def test_policy_stops_markup_and_other_hosts(page):
    page.show(f"#streams=shop{PAST}")
    page.run("""try { document.body.innerHTML = '<b>'; } catch {}
        fetch('http://127.0.0.2:9/').catch(() => {})""")
    page.expect("spy.errors.map(text => text.split(':')[0]).sort()",
                ["connect-src", "require-trusted-types-for"])
    page.run("spy.errors = []")


def test_all_modules_of_the_search_are_preloaded(page):
    page.show(f"#streams=shop{PAST}")
    page.expect("""performance.getEntriesByType('resource').map(({name}) => name)
        .filter(name => name.endsWith('.js') &&
        ![...document.querySelectorAll('link, script')]
            .some(({href, src}) => (href || src) === name))""", [])
