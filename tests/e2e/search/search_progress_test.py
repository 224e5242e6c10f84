"""Long searches show progress on a terminal, and Ctrl-C stops them on the node.

Control characters in their results do not reach the terminal.
"""

import json
import os
import pty
import random
import re
import signal
import subprocess
import time

import pytest

from tests.harness import wait_until

# Takes over 10 ms for each line of hexadecimal digits, and never matches one.
SLOW = '~"[a-f].{999}[0-9].{999}[a-f].{999}[^0-9a-f]"'
ERASE = "\r\x1b[K"


class Run:
    """A logctl whose standard error is a terminal, as is its output unless `stdout` is set."""

    def __init__(self, cluster, node, *words, stdout=None):
        self.terminal, other_end = pty.openpty()
        os.set_blocking(self.terminal, False)
        self.written = ""
        self.process = cluster.spawn(*node.command("--color", "never", *words),
                                     stdout=stdout or other_end, stderr=other_end)
        os.close(other_end)
        cluster.callback(os.close, self.terminal)

    def output(self):
        try:
            while more := os.read(self.terminal, 65536):
                self.written += more.decode()
        except OSError:
            pass  # Nothing more has arrived, or logctl has exited.
        return self.written

    def screen(self):
        return [line.rpartition(ERASE)[2] for line in self.output().split("\r\n")]

    def erased(self):
        return [text for line in self.output().split("\r\n") for text in line.split(ERASE)[:-1]
                if text]


def searches(node):
    return next(pool["used"] for pool in node.logctl_json("stat")[0]["pools"]
                if pool["name"] == "searches")


def wait_for(run, pattern):
    wait_until(lambda: re.search(pattern, run.output()), f"logctl prints {pattern}")


def interrupt(node, run):
    run.process.send_signal(signal.SIGINT)
    assert run.process.wait(10) == 130
    exited = time.monotonic()
    wait_until(lambda: searches(node) == 0, "the node stops searching")
    assert time.monotonic() - exited < 5


class TestSearchProgress:
    @pytest.fixture(scope="class")
    @classmethod
    def node(cls, class_cluster):
        # With an index, a node would search the whole stream in one step.
        node = class_cluster.start_node("--groups", "2", "--search-index=false",
                                        "--compress-segments=false")
        class_cluster.timeout = None
        for stream in "slow", "deleted":
            digits = random.Random(1)
            lines = [digits.randbytes(1000).hex() if i % 8 else "needle" for i in range(1000)]
            node.logctl("streams", "create", stream, "--shards", "1")
            node.logctl("append", stream, "--batch-size", "4KiB", stdin="\n".join(lines))
        return node

    def test_interrupted_aggregation_prints_no_result(self, cluster, node):
        for command, stages, message in (("count", "", "not all records were counted"),
                                         ("read", " | stats count()", "the search is incomplete")):
            run = Run(cluster, node, command, "slow", "--query", f"needle OR {SLOW}{stages}")
            wait_for(run, r"searching: [1-9]\d?%, [1-9]\d* match")
            interrupt(node, run)
            assert run.screen() == [f"interrupted: {message}", ""]

    def test_search_for_newest_records_can_be_interrupted(self, cluster, node):
        for words in ["tail"], ["read", "-r"]:
            run = Run(cluster, node, *words, "slow", "--query", SLOW)
            wait_for(run, "searching: 0 matches")
            interrupt(node, run)
            assert re.search(r"\A(logctl: )?interrupted.*\n\Z", "\n".join(run.screen()))

    def test_progress_is_erased_before_records(self, cluster, node):
        run = Run(cluster, node, "read", "slow", "-o", "cat", "--query", f"needle OR {SLOW}")
        wait_for(run, r"(?s)searching.*needle.*searching")
        interrupt(node, run)
        assert set(run.screen()[:-2]) == {"needle"}
        assert [text for text in run.erased() if not re.fullmatch(r"searching: .* s", text)] == []

    def test_progress_is_erased_at_end(self, cluster, node):
        run = Run(cluster, node, "count", "delete*", "--query", SLOW, stdout=subprocess.DEVNULL)
        wait_for(run, "searching")
        node.logctl("streams", "delete", "deleted", "--yes")
        assert run.process.wait(60) == 0, run.screen()
        assert run.screen() == [""]

    def test_progress_is_hidden_if_unwanted_or_in_the_way(self, cluster, node):
        query = ("slow", "--query", f"needle OR {SLOW}")
        runs = [Run(cluster, node, "-q", "read", *query, "-o", "cat"),
                Run(cluster, node, "tail", "-f", "-n", "all", *query, "-o", "cat"),
                Run(cluster, node, "read", *query, "--format", "%s")]
        piped = Run(cluster, node, "read", *query, "-o", "cat", stdout=subprocess.PIPE)
        piped.process.stdout.readline()
        before = piped.output()
        wait_for(Run(cluster, node, "count", *query), "searching: .*, 2 s")
        for run in runs:
            wait_for(run, "needle")
        assert "searching" not in runs[0].output() + runs[1].output()
        assert ERASE not in runs[2].output().partition("needle")[2]
        assert piped.output() == before

    def test_short_search_shows_no_progress(self, cluster, node):
        run = Run(cluster, node, "count", "slow", "--query", "needle")
        assert run.process.wait(60) == 0, run.screen()
        assert run.screen() == ["125", ""]
        assert ", 0 s" not in run.output()


def test_json_is_escaped_and_keeps_its_value(cluster):
    def printed(*words):
        run = Run(cluster, node, "-q", *words)
        assert run.process.wait(60) == 0
        return run.output()

    node = cluster.start_node("--groups", "2")
    value = "a\x9b2J\x7f\x1b]\x80\x9f\xa0\u20ac"
    node.logctl("append", "app", "--create", "--json", stdin=json.dumps({"msg": value, "v": value}))
    for words in ["count", "app", "--by", "v"], ["read", "app"], ["read", "app", "| top v"]:
        text = printed(*words, "-o", "json")
        assert not re.search("[\x1b\x7f-\x9f]", text)
        assert [json.loads(text)] == node.logctl_json(*words)
    assert value in printed("read", "app", "-o", "raw")
