"""The web UI in Chromium, while a search waits for the store."""

import pytest

from tests.e2e.tier.offloaded import RECORDS, empty_cache, offload, start_node
from tests.harness.browser import CHROMIUM
from tests.harness.page import Page
from tests.harness.s3 import SEAWEED

SEARCH = "#streams=app,recent&q=trace=t1234"
PARTIAL = "Stopped: the result is partial"


def append(node, offset, line):
    for shard in 0, 1:
        node.logctl("append", f"app/{shard}", "--expect-offset", str(offset),
                    stdin=f"{line}\n" * 100)


def stop(page, text):
    page.expect_text(text)
    page.click("#progress-button")
    page.expect_text(PARTIAL)


@pytest.mark.needs(CHROMIUM, SEAWEED)
def test_search_shows_progress_and_stops(cluster, proxy):
    node = start_node(cluster, "s3://backups/console")
    offload(node, proxy)
    # Each shard begins in the store, and ends on the disk.
    node.logctl("streams", "set", "app", "--local-retention", "1d")
    append(node, RECORDS // 2, "trace=other")
    empty_cache(node)
    node.call("/v1/streams/recent/records", b"new\n" * RECORDS, {"Content-Type": "text/plain"}).ok()
    page = Page(node)
    page.resize(1280, 800)
    with proxy.failing("hang"):
        page.show(SEARCH)
        stop(page, "searched back to")
        page.expect_texts("#live-text", ["Stopped"])

        page.show(SEARCH + "+|+stats+count()")
        stop(page, "Searching for")
        page.expect_texts("#result-status", ["No result: the search was stopped"])

        page.show(SEARCH + "&since=2020-01-01T00:00:00Z")
        stop(page, "Searching for")
        # Finding `since` needs the store. Without it, the search gets through the stream "recent".
        page.run(
            "(real => fetch = (path, options) => "
            "real(path.replace(/&since=[^&]*/, ''), options))(fetch)")
        page.click("#progress-button")
        page.expect("/ [1-9][0-9]% searched/.test(texts('#progress')) || texts('#main')")
        stop(page, "% searched")
        page.expect_texts("#nothing-text", ["Nothing was found before the search was stopped."])
        page.expect_texts("#chart-note", ["Not counted: the search was stopped"])
    page.click("#progress-button")
    page.expect("texts('#rows .msg')[0]", "request 1234")
    page.expect_texts("#below", ["End of the selected time range"])
    page.expect("[texts('#progress'), spy.errors]", [[], []])
