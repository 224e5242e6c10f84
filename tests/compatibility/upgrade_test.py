#!/usr/bin/env -S python3 -B
"""Upgrades three nodes under load, rolls them back, upgrades them again and finalizes.

    tests/compatibility/upgrade_test.py OLD_BIN NEW_BIN [--new-logd logd_next]

The load comes from the old logctl and from HTTPS. The tests are steps that share one cluster. Those
that need a new feature level are skipped if both versions support the same one.
"""

import argparse
import contextlib
import http.client
import itertools
import json
import pathlib
import re
import signal
import subprocess
import tempfile
import threading
import time
import unittest
import urllib.error
import urllib.parse
from concurrent.futures import ThreadPoolExecutor

from cluster import Cluster, Member, contents_of, json_lines, output_of, run, wait_until

LOGIN = ["--login-file", "login"]
NEEDS_VERSION = r"install Lignum \S.* or later"


class Load:
    """Appends numbers to the streams "native" and "http", and follows the first with a cursor."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.stopping = threading.Event()
        self.sent = 0
        self.acknowledged = []
        # The time of each HTTP response. logctl buffers its output, so it cannot show pauses.
        self.http_times = []
        self.followed = cluster.directory / "followed"
        self.writer = cluster.spawn("append", "native", "--deadline", "60s", "-o", "json", login=LOGIN,
                                    stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        self.start_reader()
        pool = ThreadPoolExecutor(3)
        self.tasks = [pool.submit(task) for task in (self.write, self.collect, self.post)]
        cluster.callback(self.stopping.set)

    def write(self):
        with self.writer.stdin:
            while not self.stopping.wait(0.01):
                print(self.sent, file=self.writer.stdin, flush=True)
                self.sent += 1

    def collect(self):
        with self.writer.stdout:
            for line in self.writer.stdout:
                self.acknowledged.append(json.loads(line))

    def post(self):
        """Retries on the next node, as a client behind a load balancer does."""
        producer = json.loads(self.cluster.https("/v1/producers", b""))["producer"]
        for node in itertools.cycle(self.cluster.nodes[:3]):
            if self.stopping.wait(0.02):
                return
            number = len(self.http_times)
            try:
                self.cluster.https(f"/v1/streams/http/records?producer={producer}&sequence={number}",
                                   str(number).encode(), node)
                self.http_times.append(time.monotonic())
            except urllib.error.HTTPError as error:
                assert error.code in (503, 504), error.read()
            except (OSError, http.client.HTTPException):
                pass

    def start_reader(self):
        with self.followed.open("a") as output:
            self.reader = self.cluster.spawn("tail", "-f", "-n", "all", "native", "-o", "json", "--cursor-file",
                                             self.cluster.directory / "cursor", login=LOGIN, stdout=output)

    def restart_reader(self):
        self.reader.send_signal(signal.SIGINT)
        self.reader.wait(60)
        self.start_reader()

    def counts(self):
        """Returns the numbers of posted and followed records, or raises the error of a client."""
        for task in self.tasks:
            assert not task.done() or (task.result() is None and self.stopping.is_set()), "logctl append has ended"
        assert self.reader.poll() is None, "logctl tail has ended"
        return len(self.http_times), self.followed.read_text().count("\n")

    def wait_for_progress(self):
        before = self.counts()
        wait_until(lambda: all(now > then + 2 for now, then in zip(self.counts(), before)),
                   "every client makes progress")

    def longest_pause(self, since):
        times = [since] + [arrival for arrival in self.http_times if arrival > since]
        return max(later - earlier for earlier, later in itertools.pairwise(times))

    def stop(self):
        self.stopping.set()
        for task in self.tasks:
            task.result(90)
        assert self.writer.wait(60) == 0, "an append has failed"
        wait_until(lambda: self.counts()[1] >= self.sent, "the reader has all records")


def positions(records):
    """Returns the number, shard and offset of records or acknowledgements, in order of the numbers."""
    return sorted((int(each["msg"]) if "msg" in each else each["line"] - 1, each["shard"], each["offset"])
                  for each in records)


class Upgrade(unittest.TestCase):
    arguments = None

    @classmethod
    def setUpClass(cls):
        cls.directory = pathlib.Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        cls.old, cls.new = cls.arguments.old.resolve(), cls.directory / "new"
        cls.new.mkdir()
        for name, target in ("logd", cls.arguments.new_logd), ("logctl", "logctl"):
            (cls.new / name).symlink_to(cls.arguments.new.resolve() / target)
        with Cluster(cls.new, pathlib.Path(tempfile.mkdtemp(dir=cls.directory)), ["--groups", "1"]) as probe:
            probe.start(1)
            (probe.directory / "login").write_text(probe.logctl("users", "add", "ada", "--admin"))
            cls.new_level = cls.levels(probe)[0][1]
        cls.cluster = cls.enterClassContext(Cluster(cls.old, cls.directory, ["--groups", "2"]))
        cls.cluster.start(3)
        (cls.directory / "login").write_text(cls.cluster.logctl("users", "add", "ada", "--admin"))
        cls.old_level = cls.levels(cls.cluster)[0][0]
        cls.raises_level = cls.new_level > cls.old_level
        for stream in "native", "http":
            cls.cluster.logctl("streams", "create", stream, "--shards", "2")
        # With this many shards, clients send their requests by group.
        cls.cluster.logctl("streams", "create", "wide", "--shards", "80")
        cls.cluster.logctl("append", "wide", "--json", "--key-field", "n", stdin="".join(
            json.dumps({"msg": "hit" if n < 300 else "miss", "n": n, "kind": "abc"[n % 3]}) + "\n" for n in range(400)))
        cls.load = Load(cls.cluster)
        cls.load.wait_for_progress()

    @staticmethod
    def levels(cluster):
        """Returns the current and the highest feature level of each node, from its metrics."""
        pages = [cluster.https("/metrics", node=node) for node in cluster.nodes]
        return [tuple(int(re.search(rf"^lignum_{name} (\d+)$", page, re.M)[1])
                      for name in ("feature_level", "max_feature_level")) for page in pages]

    def require_new_level(self):
        if not self.raises_level:
            self.skipTest(f"NOT APPLICABLE: both versions support up to feature level {self.old_level}")

    def restart(self, node, programs):
        node.programs = programs
        node.restart()
        self.cluster.wait_ready()
        self.load.wait_for_progress()

    def replace(self, nodes, programs):
        for node in nodes:
            node.stop()
            self.assertEqual(node.process.returncode, 0)
            self.restart(node, programs)
            self.check_searches()
        self.load.restart_reader()
        self.load.wait_for_progress()

    def check_searches(self):
        """Both versions of logctl, and the HTTP API of each node, must give the same answers."""
        stats = "hit | stats count() as records, sum(n) as total by kind | sort kind"
        rows = [{"kind": kind, "records": 100, "total": sum(range(first, 300, 3))} for first, kind in enumerate("abc")]
        for programs in self.old, self.new:
            self.assertEqual(self.cluster.json("read", "wide", stats, programs=programs), rows)
            counts = self.cluster.json("count", "wide", "msg:hit", "--by", "kind", programs=programs)
            self.assertEqual([row["records"] for row in counts], [100] * 3)
            newest = self.cluster.json("read", "wide", "msg:miss", "--reverse", programs=programs)
            self.assertEqual(sorted(int(each["fields"]["n"]) for each in newest), list(range(300, 400)))
        # An old node does not know these stages, and sends its records instead.
        computed = "| math n % 2 as odd | stats sum(odd) if (msg:hit) as hits"
        self.assertEqual(self.cluster.json("read", "wide", computed, programs=self.new), [{"hits": 150}])
        logql = urllib.parse.quote('sum(sum_over_time({stream="wide"} |= "hit" | unwrap n [1d]))')
        for node in self.cluster.nodes:
            path = f"/v1/streams/wide/records?query={urllib.parse.quote(stats)}"
            self.assertEqual(json_lines(self.cluster.https(path, node=node)), rows)
            result = json.loads(self.cluster.https(f"/loki/api/v1/query?query={logql}", node=node))["data"]["result"]
            self.assertEqual([each["value"][1] for each in result], [str(sum(range(300)))])

    def check_new_fields_on_old_nodes(self):
        """Version 1.0 knows neither _stream nor the fields of an access log, and would find nothing."""
        line = '203.0.113.7 - - [23/Nov/2026:10:00:00 +0000] "GET / HTTP/1.1" 200 5\n'
        self.cluster.logctl("append", "requests", "--create", stdin=line)
        for streams, (name, value) in itertools.product((["requests"], ["requests", "wide"]),
                                                        (("_stream", "requests"), ("client_ip", "203.0.113.7"))):
            for terms in [], [f"{name}={value}"]:
                rows = self.cluster.logctl("count", *streams, *terms, "--by", name, "-o", "json", programs=self.new)
                self.assertEqual([row["records"] for row in json_lines(rows) if row["value"] == value], [1])
        self.cluster.logctl("erase", "requests", "client_ip=203.0.113.7", "--yes", programs=self.new)
        self.assertEqual(self.cluster.logctl("read", "requests"), "")

    def check_dry_runs(self):
        """Version 1.0 does not know dry runs, and must refuse them instead of making the change."""
        before = self.cluster.logctl("export", programs=self.new)
        files = ("streams: [{name: wide, retention: 1d}]\n"
                 "users: [{name: ada, permissions: [{permission: admin}], max_shards: 999}]\n"
                 "receivers: [{name: hook, kind: slack, url: 'https://example.com'}]\n"
                 "alerts: [{name: dry, owner: ada, streams: [wide]}]")
        for node, command in itertools.product(self.cluster.nodes, ("apply -f -", "streams set w* --retention 1d")):
            done = self.cluster.run(*command.split(), "--dry-run", stdin=files, programs=self.new, node=node)
            self.assertRegex(done.stderr, "not done: --dry-run|upgrade the cluster")
        self.assertEqual(self.cluster.logctl("export", programs=self.new), before)

    def erase_and_purge(self, text):
        """Returns the names of each node's column files afterwards."""
        def groups_of(node):
            return self.cluster.json("stat", node=node)[0]["groups"]

        def is_idle(node):
            # A follower that has yet to apply the erasure has nothing to purge either.
            return not any(group["unpurged_segments"] or group["waiting_segments"] or group["applied_index"] < index
                           for group, index in zip(groups_of(node), applied, strict=True))

        def is_column_file(path):
            with contextlib.suppress(FileNotFoundError), path.open("rb") as file:
                return file.read(4) == b"LCOL"
            return False

        self.cluster.logctl("erase", "rewritten", "--text", text, "--yes")
        applied = [max(replica["applied_index"] for replica in group)
                   for group in zip(*map(groups_of, self.cluster.nodes), strict=True)]
        self.load.wait_for_progress()
        wait_until(lambda: all(map(is_idle, self.cluster.nodes)), "the segments are rewritten")
        return [set(filter(is_column_file, node.data.glob("groups/*/*.seg"))) for node in self.cluster.nodes]

    def rewrite_segments(self):
        """Makes every node rewrite column files. Returns the lines that remain in them."""
        users = ["eve", "bob", *["ada"] * 5000] * 6
        lines = [f"request {number} of {user} {'-' * 200}" for number, user in enumerate(users)]
        self.cluster.logctl("streams", "create", "rewritten", "--shards", "1")
        self.cluster.logctl("append", "rewritten", "--raw", stdin="\n".join(lines) + "\n")
        for before, after in zip(self.erase_and_purge("of eve"), self.erase_and_purge("of bob")):
            self.assertTrue(after - before and before - after)
        return [line for line in lines if "of ada" in line]

    def status(self):
        return self.cluster.logctl("cluster", "status", programs=self.new)

    def finalize(self, *flags):
        return self.cluster.run("cluster", "finalize", *flags, login=LOGIN, programs=self.new)

    def assert_fails(self, done, message, status=None):
        self.assertRegex(done.stdout + done.stderr, message)
        self.assertNotEqual(done.returncode, 0)
        if status:
            self.assertEqual(done.returncode, status)

    def assert_same(self, actual, expected):
        # assertEqual would take minutes to describe the difference of long lists.
        self.assertEqual([pair for pair in itertools.zip_longest(actual, expected) if pair[0] != pair[1]][:3], [])

    def test_01_upgrade_of_two_nodes(self):
        self.check_dry_runs()
        self.replace(self.cluster.nodes[:2], self.new)
        self.check_dry_runs()
        self.assertEqual(self.levels(self.cluster),
                         [(self.old_level, self.new_level)] * 2 + [(self.old_level, self.old_level)])

    def test_02_finalize_is_refused_while_a_node_is_old(self):
        self.require_new_level()
        self.assertIn("an upgrade is in progress: node 3 ", self.status())
        self.assert_fails(self.finalize("--yes"), "node 3 .* does not support feature level", 6)

    def test_03_upgrade_of_the_last_node(self):
        self.replace(self.cluster.nodes[2:], self.new)

    def test_04_finalize_is_refused_while_a_node_is_down(self):
        self.require_new_level()
        self.cluster.nodes[1].kill()
        self.assert_fails(self.finalize("--yes"), "node 2 .* does not respond", 5)
        self.restart(self.cluster.nodes[1], self.new)

    def test_05_old_version_restores_a_backup_of_the_new_one(self):
        acknowledged = positions(self.load.acknowledged[:])
        self.assertTrue(acknowledged)
        backups = tempfile.mkdtemp(dir=self.directory)
        self.cluster.logctl("backups", "create", backups, programs=self.new)
        with Cluster(self.old, pathlib.Path(tempfile.mkdtemp(dir=self.directory))) as restored:
            (restored.directory / "node1").mkdir()
            output_of(run(self.old / "logd", "restore", backups, "--data", restored.token.parent))
            restored.start(1)
            self.assertEqual(set(acknowledged) - set(positions(restored.json("read", "native"))), set())

    def test_06_rollback_of_all_nodes(self):
        kept = self.rewrite_segments()
        self.replace(self.cluster.nodes, self.old)
        self.assert_same(self.cluster.logctl("read", "rewritten", "-o", "raw").splitlines(), kept)
        self.cluster.logctl("verify", "--cluster")
        self.assertEqual(self.levels(self.cluster), [(self.old_level, self.old_level)] * 3)
        self.assertNotIn("upgrade", self.status())
        if self.old_level == 1:
            self.check_new_fields_on_old_nodes()

    def test_07_second_upgrade(self):
        self.replace(self.cluster.nodes, self.new)

    def test_08_finalize_needs_confirmation(self):
        self.require_new_level()
        self.assertIn("'logctl cluster finalize' raises the feature level", self.status())
        self.assert_fails(self.finalize(), "--yes", 2)
        output_of(self.finalize("--dry-run"))
        if self.old_level == 1:
            self.assert_fails(self.cluster.run("alerts", "add", "gauge", "wide", "| stats last(n)", "--above", "1",
                                               programs=self.new), "needs feature level 2")
            self.assert_fails(self.cluster.run("alerts", "restrict", "--admins", programs=self.new),
                              "needs feature level 2")
            for command in "policies add a --shards 1", "searches add a a", "alerts add a a --viewers a":
                self.assert_fails(self.cluster.run(*command.split(), programs=self.new), "needs feature level 2")
            self.assertEqual(output_of(self.cluster.run("policies", "ls", programs=self.new)), "")
            for flag in "--samples=3", "--keep-firing-for=1m", "--forget-after=1d", "--annotation=a={{ $labels }}":
                self.assert_fails(self.cluster.run("alerts", "add", "early", "*", flag, programs=self.new),
                                  "needs feature level 2")
        self.assertEqual(self.levels(self.cluster), [(self.old_level, self.new_level)] * 3)

    def test_09_finalize_raises_the_level(self):
        self.require_new_level()
        started = time.monotonic()
        output_of(self.finalize("--yes"))
        self.assertEqual(self.levels(self.cluster), [(self.new_level, self.new_level)] * 3)
        self.assertNotIn("upgrade", self.status())
        self.assertIn("nothing to finalize", self.finalize("--yes").stderr)
        self.load.restart_reader()
        self.load.wait_for_progress()
        print(f"longest pause of appends: {self.load.longest_pause(started) * 1000:.0f} ms", end=" ", flush=True)

    def test_10_old_version_refuses_the_finalized_data(self):
        self.require_new_level()
        for node, end in zip(self.cluster.nodes, [Member.stop, Member.kill, Member.stop]):
            end(node)
            before = contents_of(node.data)
            self.assert_fails(run(self.old / "logd", "--data", node.data, "--listen", node.endpoint), NEEDS_VERSION)
            self.assert_fails(run(self.old / "logctl", "verify", node.data), NEEDS_VERSION)
            self.assertEqual(contents_of(node.data), before)
            self.restart(node, self.new)
        backups = pathlib.Path(tempfile.mkdtemp(dir=self.directory))
        self.assert_fails(self.cluster.run("backups", "create", backups), f"feature level {self.new_level}")
        self.assertEqual([path for path in backups.rglob("*") if path.is_file()], [])

    def test_11_only_a_new_node_can_join(self):
        self.require_new_level()
        self.assert_fails(run(self.old / "logd", "--data", self.directory / "refused", "--listen",
                              f"{Member.http_host}:0", *self.cluster.join_flags()),
                          f"feature level {self.new_level}")
        self.cluster.start_node(self.new)
        self.cluster.wait_ready()
        self.assertEqual(self.levels(self.cluster), [(self.new_level, self.new_level)] * 4)
        self.assertEqual(len(self.cluster.json("cluster", "status")[0]["nodes"]), 4)

    def test_12_no_record_is_lost_or_repeated(self):
        self.load.stop()
        acknowledged = positions(self.load.acknowledged)
        self.assert_same([number for number, _, _ in acknowledged], range(self.load.sent))
        self.assert_same(positions(json_lines(self.load.followed.read_text())), acknowledged)
        for programs in self.old, self.new:
            self.assert_same(positions(self.cluster.json("read", "native", programs=programs)), acknowledged)
        posted = [int(each["msg"]) for each in json_lines(self.cluster.https("/v1/streams/http/records"))]
        # The outcome of the last request may be unknown.
        self.assertIn(len(posted) - len(self.load.http_times), (0, 1))
        self.assert_same(posted, range(len(posted)))
        self.cluster.logctl("verify", "--cluster")
        self.cluster.logctl("audit", "verify")
        events = self.cluster.json("audit", "action=finalize cluster")
        self.assertEqual([(each["fields"]["user"], each["fields"]["outcome"]) for each in events],
                         [("ada", "done")] * self.raises_level)

    def test_13_first_version_leaves_a_tier_alone(self):
        if self.old_level > 1:
            self.skipTest("NOT APPLICABLE: the old version supports tiers")
        store, directory = (pathlib.Path(tempfile.mkdtemp(dir=self.directory)) for _ in range(2))
        # Not logd_next, whose invented feature level no backup supports.
        with Cluster(self.arguments.new.resolve(), directory, ["--groups", "1", "--backup-url", store]) as tiered:
            tiered.start(1)
            tiered.logctl("streams", "create", "app", "--local-retention", "0s")
            tiered.logctl("append", "app", stdin="x\n")
            wait_until(lambda: any(store.glob("*/backups/*Z-*")), "the scheduled backup exists")
            cluster = tiered.json("backups", "create", store)[0]["cluster"]
            # As after a restore, only the marker says that this is a tier.
            for backup in store.glob("*/backups/*Z-*"):
                backup.unlink()
            for words in ("create", store, "--retention", "1s"), ("delete", store, cluster, "--yes"):
                self.assert_fails(tiered.run("backups", *words, programs=self.old), "newer version|feature level")
            self.assertTrue(any(store.glob("*/data/*")))
            self.assertEqual(tiered.logctl("read", "app", "-o", "raw"), "x\n")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("old", type=pathlib.Path, help="the directory of the old logd and logctl")
    parser.add_argument("new", type=pathlib.Path, help="the directory of the new ones")
    parser.add_argument("--new-logd", default="logd", help="the name of the new logd in it")
    Upgrade.arguments = parser.parse_args()
    unittest.main(argv=[parser.prog], verbosity=2, failfast=True)
