"""Partial results in logctl, both HTTP APIs and the console, while two of five nodes are frozen."""

import collections
import concurrent.futures
import itertools
import re
import time
import types

import pytest

from tests.harness import freeze, wait_until
from tests.harness.browser import CHROMIUM
from tests.harness.page import Page

SHARDS = 10


@pytest.fixture(scope="module")
def outage(module_cluster):
    """Freezes two nodes. Returns another one, and what it is expected to report."""
    nodes = module_cluster.start_peers(5, "--groups", "5")
    first = nodes[0]
    voters = wait_until(lambda: settled_voters(nodes), "the replicas")
    first.logctl("streams", "create", "app", "--shards", str(SHARDS))
    for shard in range(SHARDS):
        first.logctl("append", f"app/{shard}", "--expect-offset", "0", stdin=f"line n={shard}\n")
    first.logctl("alerts", "add", "many", "app", "line", "--above", "100", "--every", "1s")
    whole = first.run_logctl("count", "app", "--partial")
    wait_until(lambda: re.search("many +ok", first.logctl("alerts", "ls")), "an evaluation")
    shards = {name: first.logctl_json("streams", "describe", name)[0]["shards"]
              for name in ("app", "__alerts")}

    def lost(pair, name="app"):
        return [n for n, shard in enumerate(shards[name])
                if {node.endpoint for node in pair} <= voters[shard["group"]]]
    frozen = next(pair for pair in itertools.combinations(nodes, 2)
                  if 1 < len(lost(pair)) < SHARDS and not lost(pair, "__alerts"))
    alive = next(node for node in nodes if node not in frozen)
    for node in frozen:
        freeze(node.process)
    # A command waits for as long as logctl does by default.
    module_cluster.timeout = None
    missing = [f"app/{n}" for n in lost(frozen)]
    lines = [f"line n={n}" for n in range(SHARDS) if n not in lost(frozen)]
    text = f"shards {', '.join(missing)} are unavailable"
    warning = {"message": f"partial result: {text}", "missing_shards": missing,
               "missing_shard_count": len(missing)}
    wait_until(lambda: text in alive.call("/v1/streams/app/counts?partial=true").ok().text,
               "the failover")
    pool = module_cluster.enter_context(concurrent.futures.ThreadPoolExecutor(16))
    # Each of these waits for a timeout, so they all run at once.
    commands = {words: pool.submit(alive.run_logctl, *words.split()) for words in (
        "count app", "count app --partial -q", "read app --partial -o cat",
        "read app --partial -r -S 1h -o cat")}
    failures = {option: pool.submit(alive.call, path) for option, path in (
        ("partial=true", "/v1/streams/app/records"), ("X-Lignum-Partial", "/loki/api/v1/labels"))}
    return types.SimpleNamespace(node=alive, whole=whole, lines=lines, text=text, warning=warning,
                                 commands=commands, failures=failures)


@pytest.fixture
def node(outage):
    return outage.node


def settled_voters(nodes):
    """Returns the addresses of each group's voters, once no replica is moving."""
    status = nodes[0].status()
    counts = [group["voter_count"] for group in status.get("groups", [])]
    voters = collections.defaultdict(set)
    for node in nodes:
        for group in re.findall(r'has_leader\{group="(\d+)"', node.call("/metrics").ok().text):
            voters[int(group)].add(node.endpoint)
    if any(sum(node.endpoint in group for group in voters.values()) != 4 for node in nodes):
        return None
    return counts == [len(voters[group]) for group in range(6)] == [5, 3, 3, 3, 3, 3] and voters


def partial(node, what, **parameters):
    reply = node.call(f"/v1/streams/app/{what}", query={"partial": "true"} | parameters)
    assert reply.status == 200, reply.body
    return reply.json_lines()


def test_logctl_names_the_shards_and_exits_with_9(outage):
    whole = outage.whole
    assert (whole.returncode, whole.stdout, whole.stderr) == (0, f"{SHARDS}\n", "")
    failed, *others = [future.result() for future in outage.commands.values()]
    assert (failed.returncode, failed.stdout) == (5, "")
    assert re.search(f"{outage.text}.*--partial", failed.stderr)
    for done, lines in zip(others, [[str(len(outage.lines))], outage.lines, outage.lines[::-1]]):
        assert (done.returncode, done.stdout.splitlines()) == (9, lines), done.stderr
        assert outage.warning["message"] in done.stderr


def test_http_replies_end_with_the_warning(node, outage):
    mark = {"warning": outage.warning}
    for parameters in [{}, {"reverse": "true"}, {"order": "event-time"}, {"last": 20},
                       {"limit": len(outage.lines)}]:
        *records, last = partial(node, "records", **parameters)
        assert (sorted(record["msg"] for record in records), last) == (outage.lines, mark)
    assert partial(node, "records", query="| stats count() as n") == \
        [{"n": len(outage.lines)}, mark]
    assert partial(node, "counts") == [{"records": len(outage.lines)}, mark]
    chart, = partial(node, "counts", step="1h")
    assert (chart["complete"], chart["warning"]) == (False, outage.warning)
    assert partial(node, "counts", shard=outage.lines[0][-1]) == [{"records": 1}]


def test_http_errors_name_the_shards_and_the_option(outage):
    for option, future in outage.failures.items():
        assert future.result().status == 503
        assert re.search(f"{outage.text}.*{option}", future.result().text)


def test_loki_replies_have_the_warning(node, outage):
    for path in ('query_range?query={stream="app"}',
                 'query?query=count_over_time({stream="app"}[1h])', "labels"):
        reply = node.call(f"/loki/api/v1/{path}", headers={"X-Lignum-Partial": "true"})
        assert reply.json().get("warnings") == [outage.warning["message"]], reply.body
    assert node.call("/loki/api/v1/labels", headers={"X-Lignum-Partial": "yes"}).status == 400


def test_readers_that_resume_are_refused(node):
    for flag in "-f", "--show-cursor", "--group=g", f"--cursor-file={node.directory}/cursor":
        assert node.run_logctl("tail", "app", "--partial", flag).returncode == 2, flag
    for parameter in "follow", "cursor", "after=x", "group=g", "follow=false&reverse":
        headers = {"Accept": "text/event-stream"} if "reverse" in parameter else {}
        reply = node.call(f"/v1/streams/app/records?partial=true&{parameter}", headers=headers)
        assert b"partial=true cannot be combined" in reply.body


def test_rule_that_lacks_a_shard_is_failing(node):
    wait_until(lambda: re.search("many.*failing", node.run_logctl("alerts", "ls").stdout),
               "the rule")
    wait_until(lambda: "rule_failing" in node.call("/v1/cluster").ok().text, "the problem")


def test_node_does_not_wait_for_groups_that_it_knows_to_be_dead(node):
    def is_quick():
        began = time.monotonic()
        return partial(node, "counts") and time.monotonic() - began < 3
    wait_until(is_quick, "a quick reply")


@pytest.mark.slow
@pytest.mark.needs(CHROMIUM)
def test_console_offers_and_marks_a_partial_result(node, outage):
    page = Page(node)
    page.resize(1280, 800)
    page.show("#streams=app")
    page.expect_texts("#partial-button", ["Show partial results"])
    page.click("#partial-button")
    page.expect_texts("#partial > *", [f"Partial result: {outage.text}.", "Require all shards"])
    page.expect("texts('#rows .row').length", len(outage.lines))
    page.click("#partial-button")
    page.expect("[location.hash.includes('partial'), spy.errors]", [False, []])
