#!/usr/bin/env -S python3 -B
"""The web UI in Chromium, while a search waits for the store.

    tests/e2e/tier/tier_console_test.py build/dev/bin

Exits with 77 if Chromium or SeaweedFS is not installed; see s3_test.py.
"""

import sys

from node_case import main
from page import CHROMIUM, Page
from s3_proxy import proxied_store
from tier_s3_test import RECORDS, TierCase

SEARCH = "#streams=app,recent&q=trace=t1234"
PARTIAL = "Stopped: the result is partial"


class Progress(TierCase):
    def append(self, offset, line):
        for shard in 0, 1:
            self.logctl("append", f"app/{shard}", "--expect-offset", str(offset), stdin=f"{line}\n" * 100)

    def stop(self, page, text):
        page.expect_text(text)
        page.click("#progress-button")
        page.expect_text(PARTIAL)

    def test_search_shows_progress_and_stops(self):
        # Each shard begins in the store, and ends on the disk.
        self.logctl("streams", "set", "app", "--local-retention", "1d")
        self.append(RECORDS // 2, "trace=other")
        self.empty_cache()
        self.node.request("/v1/streams/recent/records", b"new\n" * RECORDS, {"Content-Type": "text/plain"})
        page = Page(self.node, self.directory)
        self.addCleanup(page.close)
        page.resize(1280, 800)
        with self.proxy.failing("hang"):
            page.show(SEARCH)
            self.stop(page, "searched back to")
            page.expect_texts("#live-text", ["Stopped"])

            page.show(SEARCH + "+|+stats+count()")
            self.stop(page, "Searching for")
            page.expect_texts("#result-status", ["No result: the search was stopped"])

            page.show(SEARCH + "&since=2020-01-01T00:00:00Z")
            self.stop(page, "Searching for")
            # Finding `since` needs the store. Without it, the search gets through the stream "recent".
            page.run("(real => fetch = (path, options) => real(path.replace(/&since=[^&]*/, ''), options))(fetch)")
            page.click("#progress-button")
            page.expect("/ [1-9][0-9]% searched/.test(texts('#progress')) || texts('#main')")
            self.stop(page, "% searched")
            page.expect_texts("#nothing-text", ["Nothing was found before the search was stopped."])
            page.expect_texts("#chart-note", ["Not counted: the search was stopped"])
        page.click("#progress-button")
        page.expect("texts('#rows .msg')[0]", "request 1234")
        page.expect_texts("#below", ["End of the selected time range"])
        page.expect("[texts('#progress'), spy.errors]", [[], []])


if __name__ == "__main__":
    if not CHROMIUM:
        print("skipped: Chromium is not installed")
        sys.exit(77)
    with proxied_store() as TierCase.proxy:
        main()
