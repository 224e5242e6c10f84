#!/usr/bin/env -S python3 -B
"""Partial results in logctl, both HTTP APIs and the console, while two of five nodes are frozen."""

import collections
import concurrent.futures
import itertools
import json
import os
import pathlib
import re
import tempfile
import time
import unittest
import urllib.parse

from http_case import HttpCase, main, programs, wait_until
from node import Node, freeze
from page import CHROMIUM, Page, free_port

SHARDS = 10


class Peer(Node):
    def __init__(self, directory, endpoint, flags):
        self.endpoint = endpoint
        directory.mkdir(exist_ok=True)
        super().__init__(programs(), directory, flags)

    def start(self, port, listen=None):
        super().start(port, self.endpoint)

    def stop(self):
        self.process.kill()
        self.process.wait()


class Partial(HttpCase):
    @classmethod
    def setUpClass(cls):
        cls.directory = pathlib.Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        cls.pool = cls.enterClassContext(concurrent.futures.ThreadPoolExecutor(16))
        token = cls.directory / "data/token"
        token.parent.mkdir()
        token.touch(0o600)
        token.write_text(os.urandom(32).hex())
        peers = [f"127.0.87.{n}:{free_port()}" for n in range(1, 6)]

        def start(peer):
            node = Peer(cls.directory / peer, peer, ["--groups", "5", "--peers", ",".join(peers), "--token-file", token])
            cls.addClassCleanup(node.stop)
            return node
        nodes = list(cls.pool.map(start, peers))
        cls.node = nodes[0]
        voters = wait_until(lambda: cls.settled_voters(nodes), "the replicas")
        cls.logctl("streams", "create", "app", "--shards", str(SHARDS))
        for shard in range(SHARDS):
            cls.logctl("append", f"app/{shard}", "--expect-offset", "0", input=f"line n={shard}\n")
        cls.logctl("alerts", "add", "many", "app", "line", "--above", "100", "--every", "1s")
        cls.whole = cls.logctl("count", "app", "--partial")
        wait_until(lambda: re.search("many +ok", cls.logctl("alerts", "ls").stdout), "an evaluation")
        shards = {name: json.loads(cls.logctl("streams", "describe", name, "-o", "json").stdout)["shards"]
                  for name in ("app", "__alerts")}

        def lost(pair, name="app"):
            return [n for n, shard in enumerate(shards[name]) if {node.endpoint for node in pair} <= voters[shard["group"]]]
        frozen = next(pair for pair in itertools.combinations(nodes, 2)
                      if 1 < len(lost(pair)) < SHARDS and not lost(pair, "__alerts"))
        cls.node = next(node for node in nodes if node not in frozen)
        for node in frozen:
            freeze(node.process)
        cls.missing = [f"app/{n}" for n in lost(frozen)]
        cls.lines = [f"line n={n}" for n in range(SHARDS) if n not in lost(frozen)]
        cls.text = f"shards {', '.join(cls.missing)} are unavailable"
        cls.warning = {"message": f"partial result: {cls.text}", "missing_shards": cls.missing,
                       "missing_shard_count": len(cls.missing)}
        wait_until(lambda: cls.text in cls.node.request("/v1/streams/app/counts?partial=true"), "the failover")
        # Each of these waits for a timeout, so they all run at once.
        cls.commands = {words: cls.pool.submit(cls.logctl, *words.split(), check=False) for words in (
            "count app", "count app --partial -q", "read app --partial -o cat", "read app --partial -r -S 1h -o cat")}
        cls.failures = {option: cls.pool.submit(cls().call, path) for option, path in (
            ("partial=true", "/v1/streams/app/records"), ("X-Lignum-Partial", "/loki/api/v1/labels"))}

    @classmethod
    def settled_voters(cls, nodes):
        """Returns the addresses of each group's voters, once no replica is moving."""
        status = json.loads(cls.logctl("cluster", "status", "-o", "json", check=False).stdout or "{}")
        counts = [group["voter_count"] for group in status.get("groups", [])]
        voters = collections.defaultdict(set)
        for node in nodes:
            for group in re.findall(r'has_leader\{group="(\d+)"', node.request("/metrics")):
                voters[int(group)].add(node.endpoint)
        if any(sum(node.endpoint in group for group in voters.values()) != 4 for node in nodes):
            return None
        return counts == [len(voters[group]) for group in range(6)] == [5, 3, 3, 3, 3, 3] and voters

    def partial(self, what, **parameters):
        reply = self.call(f"/v1/streams/app/{what}?partial=true&{urllib.parse.urlencode(parameters)}")
        self.assertEqual(reply.status, 200, reply.body)
        return [json.loads(line) for line in reply.body.splitlines()]

    def test_logctl_names_the_shards_and_exits_with_9(self):
        self.assertEqual((self.whole.stdout, self.whole.stderr), (f"{SHARDS}\n", ""))
        failed, *partial = [future.result() for future in self.commands.values()]
        self.assertEqual((failed.returncode, failed.stdout), (5, ""))
        self.assertRegex(failed.stderr, f"{self.text}.*--partial")
        for done, lines in zip(partial, [[str(len(self.lines))], self.lines, self.lines[::-1]]):
            self.assertEqual((done.returncode, done.stdout.splitlines()), (9, lines), done.stderr)
            self.assertIn(self.warning["message"], done.stderr)

    def test_http_replies_end_with_the_warning(self):
        mark = {"warning": self.warning}
        for parameters in {}, {"reverse": "true"}, {"order": "event-time"}, {"last": 20}, {"limit": len(self.lines)}:
            *records, last = self.partial("records", **parameters)
            self.assertEqual((sorted(record["msg"] for record in records), last), (self.lines, mark))
        self.assertEqual(self.partial("records", query="| stats count() as n"), [{"n": len(self.lines)}, mark])
        self.assertEqual(self.partial("counts"), [{"records": len(self.lines)}, mark])
        chart, = self.partial("counts", step="1h")
        self.assertEqual((chart["complete"], chart["warning"]), (False, self.warning))
        self.assertEqual(self.partial("counts", shard=self.lines[0][-1]), [{"records": 1}])

    def test_http_errors_name_the_shards_and_the_option(self):
        for option, future in self.failures.items():
            self.assertEqual(future.result().status, 503)
            self.assertRegex(future.result().body.decode(), f"{self.text}.*{option}")

    def test_loki_replies_have_the_warning(self):
        for path in 'query_range?query={stream="app"}', 'query?query=count_over_time({stream="app"}[1h])', "labels":
            reply = self.call(f"/loki/api/v1/{path}", headers={"X-Lignum-Partial": "true"})
            self.assertEqual(json.loads(reply.body).get("warnings"), [self.warning["message"]], reply.body)
        self.assertEqual(self.call("/loki/api/v1/labels", headers={"X-Lignum-Partial": "yes"}).status, 400)

    def test_readers_that_resume_are_refused(self):
        for flag in "-f", "--show-cursor", "--group=g", f"--cursor-file={self.directory}/cursor":
            self.assertEqual(self.logctl("tail", "app", "--partial", flag, check=False).returncode, 2, flag)
        for parameter in "follow", "cursor", "after=x", "group=g", "follow=false&reverse":
            headers = {"Accept": "text/event-stream"} if "reverse" in parameter else {}
            reply = self.call(f"/v1/streams/app/records?partial=true&{parameter}", headers=headers)
            self.assertIn(b"partial=true cannot be combined", reply.body)

    def test_rule_that_lacks_a_shard_is_failing(self):
        wait_until(lambda: re.search("many.*failing", self.logctl("alerts", "ls", check=False).stdout), "the rule")
        wait_until(lambda: "rule_failing" in self.node.request("/v1/cluster"), "the problem")

    def test_node_does_not_wait_for_groups_that_it_knows_to_be_dead(self):
        def is_quick():
            began = time.monotonic()
            return self.partial("counts") and time.monotonic() - began < 3
        wait_until(is_quick, "a quick reply")

    @unittest.skipUnless(CHROMIUM, "Chromium is not installed")
    def test_console_offers_and_marks_a_partial_result(self):
        page = Page(self.node, self.directory / "downloads")
        self.addCleanup(page.close)
        page.resize(1280, 800)
        page.show("#streams=app")
        page.expect_texts("#partial-button", ["Show partial results"])
        page.click("#partial-button")
        page.expect_texts("#partial > *", [f"Partial result: {self.text}.", "Require all shards"])
        page.expect("texts('#rows .row').length", len(self.lines))
        page.click("#partial-button")
        page.expect("[location.hash.includes('partial'), spy.errors]", [False, []])


if __name__ == "__main__":
    main()
