"""The web UI with many streams: 600, or as many as LIGNUM_STREAMS says. Prints what it measures.

    LIGNUM_STREAMS=10000 ./dev test tests/server/http/many_streams_test.py -s \\
        --programs=build/release/bin
"""

import concurrent.futures
import os

import pytest

from tests.harness.browser import CHROMIUM
from tests.server.http.nodes import start_with_admin
from tests.server.http.pages import api

pytestmark = pytest.mark.needs(CHROMIUM)

STREAMS = int(os.environ.get("LIGNUM_STREAMS", 600))
NAMES = [f"team{n % 20:02}-service{n // 20 % 10}-pod{n:05}" for n in range(STREAMS)]
# The bytes of each reply with streams, and whether it has all names.
REPLIES = """performance.getEntriesByType('resource')
  .filter(({name}) => name.includes('v1/streams?'))
  .map(({name, decodedBodySize}) => [name.includes('names='), decodedBodySize])"""


@pytest.fixture(scope="module")
def node(module_cluster):
    return start_with_admin(module_cluster, "--streams-shards", "1")


def test_list_is_folded_and_polls_only_the_rows_in_view(node, admin, page):
    last = max(NAMES)
    with concurrent.futures.ThreadPoolExecutor(16) as pool:
        list(pool.map(lambda name: api(node, f"/v1/streams/{name}", {}, "PUT"), NAMES))
    node.call(f"/v1/streams/{last}/records", b"the last stream", key=admin)
    page.call("Page.addScriptToEvaluateOnNewDocument", source="""new MutationObserver(() => {
          if (document.querySelector('#streams [data-stream]')) {
            window.listedAt ??= performance.now();
          }
        }).observe(document, {childList: true, subtree: true})""")
    page.show("")
    page.expect("location.hash", f"#streams={min(NAMES)}")
    page.click("#streams [data-key='fold team00-*']")
    page.expect("texts('#streams [data-stream]').slice(0, 2)",
                [f"team0{n}-* {STREAMS // 20:,}" for n in (0, 1)])
    print(f"\n{STREAMS} streams are listed after {page.run('listedAt'):.0f} ms")

    page.click("#names")
    page.type("pod")
    page.expect_texts("#streams-count", [f"{STREAMS:,} of {STREAMS:,}"])
    page.run("document.getElementById('streams').scrollTop = 1e9")
    page.expect(f"texts('#streams [data-stream={last}] .count')[0]?.length > 0")
    assert page.run("document.querySelectorAll('#streams [data-stream]').length") < 30
    page.click(f"#streams [data-stream={last}]")
    page.expect_texts("#rows .msg", ["the last stream"])

    page.show("")
    page.expect_texts("#rows .msg", ["the last stream"])
    page.click("#fields-toggle")
    page.click("#names")
    page.type("pod")
    page.expect(f"{REPLIES}.length > 3")
    replies = page.run(REPLIES)
    print(f"bytes of the names, and of the polls: {[size for _, size in replies]}")
    assert [has_names for has_names, _ in replies].count(True) == 1
    assert max(size for has_names, size in replies if not has_names) < 20_000
    api(node, "/v1/streams/zpod", {}, "PUT")
    assert page.wait_until(f"texts('#streams-count')[0].endsWith('{STREAMS + 1:,}')", 90)

    page.show("#/streams")
    page.act("next")
    page.expect_text(f"51–100 of {STREAMS + 1:,}")
    page.click(".switch [value=bytes]")
    page.expect("texts('tbody td')[0]", last)
    assert max(size for _, size in page.run(REPLIES)) < 20_000
