#!/usr/bin/env -S python3 -B
"""Long searches show progress on a terminal, and Ctrl-C stops them on the node. Control characters in
their results do not reach the terminal.

    tests/e2e/search/search_progress_test.py build/dev/bin
"""

import json
import os
import pty
import random
import re
import signal
import subprocess
import time

from node_case import NodeCase, main

# Takes over 10 ms for each line of hexadecimal digits, and never matches one.
SLOW = '~"[a-f].{999}[0-9].{999}[a-f].{999}[^0-9a-f]"'
ERASE = "\r\x1b[K"


class Run:
    """A logctl whose standard error is a terminal. So is its standard output, unless `stdout` is set."""

    def __init__(self, case, *words, stdout=None):
        self.terminal, other_end = pty.openpty()
        os.set_blocking(self.terminal, False)
        self.written = ""
        self.process = case.enterContext(subprocess.Popen(
            [case.programs / "logctl", "--token-file", case.directory / "data/token", "--endpoints",
             case.node.endpoint, "--color", "never", *words], stdout=stdout or other_end, stderr=other_end))
        os.close(other_end)
        case.addCleanup(os.close, self.terminal)
        case.addCleanup(self.process.kill)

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
        return [text for line in self.output().split("\r\n") for text in line.split(ERASE)[:-1] if text]


class SearchProgress(NodeCase):
    # With an index, a node would search the whole stream in one step.
    flags = ("--search-index=false", "--compress-segments=false")

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        for stream in "slow", "deleted":
            digits = random.Random(1)
            lines = [digits.randbytes(1000).hex() if i % 8 else "needle" for i in range(1000)]
            cls.logctl("streams", "create", stream, "--shards", "1")
            cls.logctl("append", stream, "--batch-size", "4KiB", stdin="\n".join(lines))

    def searches(self):
        return next(pool["used"] for pool in self.logctl_json("stat")[0]["pools"] if pool["name"] == "searches")

    def wait_for(self, run, pattern):
        self.wait_until(lambda: re.search(pattern, run.output()), f"logctl prints {pattern}")

    def interrupt(self, run):
        run.process.send_signal(signal.SIGINT)
        self.assertEqual(run.process.wait(10), 130)
        exited = time.monotonic()
        self.wait_until(lambda: self.searches() == 0, "the node stops searching")
        self.assertLess(time.monotonic() - exited, 5)

    def test_interrupted_aggregation_prints_no_result(self):
        for command, stages, message in (("count", "", "not all records were counted"),
                                         ("read", " | stats count()", "the search is incomplete")):
            run = Run(self, command, "slow", "--query", f"needle OR {SLOW}{stages}")
            self.wait_for(run, r"searching: [1-9]\d?%, [1-9]\d* match")
            self.interrupt(run)
            self.assertEqual(run.screen(), [f"interrupted: {message}", ""])

    def test_search_for_newest_records_can_be_interrupted(self):
        for words in ["tail"], ["read", "-r"]:
            run = Run(self, *words, "slow", "--query", SLOW)
            self.wait_for(run, "searching: 0 matches")
            self.interrupt(run)
            self.assertRegex("\n".join(run.screen()), r"\A(logctl: )?interrupted.*\n\Z")

    def test_progress_is_erased_before_records(self):
        run = Run(self, "read", "slow", "-o", "cat", "--query", f"needle OR {SLOW}")
        self.wait_for(run, r"(?s)searching.*needle.*searching")
        self.interrupt(run)
        self.assertEqual(set(run.screen()[:-2]), {"needle"})
        self.assertEqual([text for text in run.erased() if not re.fullmatch(r"searching: .* s", text)], [])

    def test_progress_is_erased_at_end(self):
        run = Run(self, "count", "delete*", "--query", SLOW, stdout=subprocess.DEVNULL)
        self.wait_for(run, "searching")
        self.logctl("streams", "delete", "deleted", "--yes")
        self.assertEqual(run.process.wait(60), 0, run.screen())
        self.assertEqual(run.screen(), [""])

    def test_progress_is_hidden_if_unwanted_or_in_the_way(self):
        query = ("slow", "--query", f"needle OR {SLOW}")
        runs = [Run(self, "-q", "read", *query, "-o", "cat"),
                Run(self, "tail", "-f", "-n", "all", *query, "-o", "cat"),
                Run(self, "read", *query, "--format", "%s")]
        piped = Run(self, "read", *query, "-o", "cat", stdout=subprocess.PIPE)
        piped.process.stdout.readline()
        before = piped.output()
        self.wait_for(Run(self, "count", *query), "searching: .*, 2 s")
        for run in runs:
            self.wait_for(run, "needle")
        self.assertNotIn("searching", runs[0].output() + runs[1].output())
        self.assertNotIn(ERASE, runs[2].output().partition("needle")[2])
        self.assertEqual(piped.output(), before)

    def test_short_search_shows_no_progress(self):
        run = Run(self, "count", "slow", "--query", "needle")
        self.assertEqual(run.process.wait(60), 0, run.screen())
        self.assertEqual(run.screen(), ["125", ""])
        self.assertNotIn(", 0 s", run.output())


class ControlCharacters(NodeCase):
    def printed(self, *words):
        run = Run(self, "-q", *words)
        self.assertEqual(run.process.wait(60), 0)
        return run.output()

    def test_json_is_escaped_and_keeps_its_value(self):
        value = "a\x9b2J\x7f\x1b]\x80\x9f\xa0\u20ac"
        self.logctl("append", "app", "--create", "--json", stdin=json.dumps({"msg": value, "v": value}))
        for words in ["count", "app", "--by", "v"], ["read", "app"], ["read", "app", "| top v"]:
            text = self.printed(*words, "-o", "json")
            self.assertNotRegex(text, "[\x1b\x7f-\x9f]")
            self.assertEqual([json.loads(text)], self.logctl_json(*words))
        self.assertIn(value, self.printed("read", "app", "-o", "raw"))


if __name__ == "__main__":
    main()
