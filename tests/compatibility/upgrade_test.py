#!/usr/bin/env -S python3 -B
"""Upgrades three nodes under load, rolls them back, upgrades them again and finalizes.

    tests/compatibility/upgrade_test.py OLD_BIN NEW_BIN [--new-logd logd_next] [--streams 10000]

The load comes from the old logctl and from HTTPS. The tests are steps that share one cluster. Those
that need a new feature level are skipped if both versions support the same one. Each phase ends
with a check of all acknowledged records and of the configuration (inventory.py).
"""

import argparse
import contextlib
import copy
import http.client
import itertools
import json
import pathlib
import re
import shlex
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
import unittest
import urllib.error
import urllib.parse
from concurrent.futures import ThreadPoolExecutor

from cluster import HERE, Cluster, Member, contents_of, json_lines, output_of, run, wait_until
from inventory import Inventory, assert_same

sys.path.append(str(HERE.parent / "server/kafka/clients"))

from tests.harness import kafka_wire  # noqa: E402

LOGIN = ["--login-file", "login"]
NEEDS_VERSION = r"install Lignum \S.* or later"
# Commands that store something of feature level 2, each with a text that `logctl export` or `sso ls` then has.
LEVEL_2_COMMANDS = {
    "policies add 'team-*' --shards 3": "team-*",
    "searches add slow app timeout --owner shop": "name: slow",
    "ingest-rules add secrets 'team-*' '| mask \"password=(\\S+)\"'": "name: secrets",
    "alerts add gauge kinds '| math n * 2 as m | stats max(m)' --window 1h --every 1s": "math n",
    "alerts add shared app absent --viewers shop": "viewers:",
    "alerts add sampled app absent --samples 3": "samples: 3",
    "alerts add kept app absent --keep-firing-for 1m": "keep_firing_for: 1m",
    "alerts add silent app '| stats count() by host' --absent --forget-after 1d": "forget_after: 1d",
    "alerts add templated app absent '--annotation=a={{ $value | humanize }}'": "humanize",
    "metrics add expiring app --expire 1h": "expire: 1h",
    "receivers restrict pager --to shop": "allow: [shop]",
    "roles add staff --read app --match 'corp:email=*@example.com'": "*@example.com",
    "sso set corp --client-auth post --device-client-id television": "television",
}
# The same, but the test checks their effects.
RESTRICT_OWNERS = "alerts restrict --admins"
ADD_TO_SET, SET_FILE = "apply -f - --set team", "streams: [{name: counted}]"
ENABLE_TIER = "streams set app --local-retention 0s"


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


class Kafka(kafka_wire.Connection):
    """A connection of the user "ada" to the first node. Topic names must be shorter than 127 bytes."""

    def __init__(self, cluster):
        host, port = cluster.nodes[0].endpoint.split(":")
        with cluster.tls.wrap_socket(socket.create_connection((host, port), 60), server_hostname=host) as opened:
            self.file = cluster.enter_context(opened.makefile("rwb"))
        login = f"\0ada\0{cluster.key()}".encode()
        self.ask(17, 1, kafka_wire.text("PLAIN"))
        assert self.ask(36, 0, kafka_wire.pack("i", len(login)) + login).take("h") == (0,)

    def create_topic(self, name):
        """Returns the ID of the new topic."""
        reply = self.ask(19, 7, bytes([0, 2, len(name) + 1]) + name.encode()
                         + kafka_wire.pack("ihbbbibb", 1, -1, 1, 1, 0, 60_000, 0, 0))
        topic_id, error = reply.take(f"{7 + len(name)}x16sh")
        assert error == 0, f"CreateTopics: error {error}"
        return topic_id

    def delete_topic(self, topic_id):
        self.ask(20, 6, bytes([0, 2, 0]) + topic_id + kafka_wire.pack("bib", 0, 60_000, 0))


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
        cls.store = cls.directory / "store"
        cls.store.mkdir()
        cls.cluster = cls.enterClassContext(Cluster(
            cls.old, cls.directory, ["--groups", "2", "--streams-shards", "1", "--backup-url", cls.store]))
        cls.cluster.start(3)
        cls.inventory = Inventory(cls.cluster, cls.arguments.streams)
        cls.old_level = cls.levels(cls.cluster)[0][0]
        cls.raises_level = cls.new_level > cls.old_level
        for stream in "native", "http":
            cls.cluster.logctl("streams", "create", stream, "--shards", "2")
        cls.cluster.logctl("streams", "create", "rewritten")
        # With this many shards, clients send their requests by group.
        cls.cluster.logctl("streams", "create", "kinds", "--shards", "80")
        cls.cluster.logctl("append", "kinds", "--json", "--key-field", "n", stdin="".join(
            json.dumps({"msg": "hit" if n < 300 else "miss", "n": n, "kind": "abc"[n % 3]}) + "\n" for n in range(400)))
        cls.load = Load(cls.cluster)
        cls.load.wait_for_progress()
        cls.inventory.change(cls.old)
        cls.old_backup = cls.back_up(cls.old)

    @classmethod
    def back_up(cls, programs):
        """Adds a backup to the nodes' backup.url. Returns its time, and what it must contain."""
        acknowledged = positions(cls.load.acknowledged[:])
        backup = cls.cluster.json("backups", "create", cls.store, programs=programs)[0]
        inventory = copy.copy(cls.inventory)
        inventory.records = copy.deepcopy(inventory.records)
        return backup["time"], inventory, acknowledged

    def check_restore(self, backup, programs):
        taken, inventory, acknowledged = backup
        with Cluster(programs, pathlib.Path(tempfile.mkdtemp(dir=self.directory))) as restored:
            # Only a cluster that replaces the old one keeps the keys of the users.
            restored.token, restored.flags = self.cluster.token, ["--token-file", self.cluster.token]
            (restored.directory / "node1").mkdir()
            output_of(run(programs / "logd", "restore", self.store, "--at", taken, "--old-cluster-is-gone",
                          "--data", restored.directory / "node1/data", *restored.flags))
            restored.start(1)
            self.assertEqual(restored.json("cluster", "status")[0]["feature_level"], self.old_level)
            self.assertEqual(set(acknowledged) - set(positions(restored.json("read", "native"))), set())
            inventory.check_records(restored)
            inventory.check_configuration(restored)

    def check_everything(self):
        acknowledged, posted = positions(self.load.acknowledged[:]), len(self.load.http_times)
        self.assertTrue(acknowledged)
        self.assertEqual(set(acknowledged) - set(positions(self.cluster.json("read", "native"))), set())
        assert_same([int(each["msg"]) for each in self.cluster.json("read", "http")][:posted], range(posted))
        self.inventory.check()
        self.cluster.logctl("verify", "--cluster", programs=self.new)

    def end_phase(self, programs):
        self.check_everything()
        self.inventory.change(programs)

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
            # After a crash, the other version must replay the log instead of loading a checkpoint.
            if node is self.cluster.nodes[1]:
                node.kill()
            else:
                node.stop()
                self.assertEqual(node.process.returncode, 0)
            self.restart(node, programs)
            self.check_searches()
        self.load.restart_reader()
        self.load.wait_for_progress()

    def replace_disk(self, node):
        """Makes a node fetch everything from the others."""
        node.stop()
        shutil.rmtree(node.data)
        self.restart(node, node.programs)

    def check_level_2_is_refused(self, message):
        """A node of version 1.0 ignores unknown fields, so it might carry out a part of a command."""
        if self.old_level > 1:
            return
        for command in (*LEVEL_2_COMMANDS, RESTRICT_OWNERS, ADD_TO_SET, ENABLE_TIER, "streams set app --divert pushes",
                        "streams set app --config remote.storage.enable=true"):
            done = self.cluster.run(*shlex.split(command), stdin=SET_FILE, programs=self.new)
            with self.subTest(command):
                self.assert_fails(done, message)

    def check_searches(self):
        """Both versions of logctl, and the HTTP API of each node, must give the same answers."""
        stats = "hit | stats count() as records, sum(n) as total by kind | sort kind"
        rows = [{"kind": kind, "records": 100, "total": sum(range(first, 300, 3))} for first, kind in enumerate("abc")]
        for programs in self.old, self.new:
            self.assertEqual(self.cluster.json("read", "kinds", stats, programs=programs), rows)
            counts = self.cluster.json("count", "kinds", "msg:hit", "--by", "kind", programs=programs)
            self.assertEqual([row["records"] for row in counts], [100] * 3)
            newest = self.cluster.json("read", "kinds", "msg:miss", "--reverse", programs=programs)
            self.assertEqual(sorted(int(each["fields"]["n"]) for each in newest), list(range(300, 400)))
        # An old node does not know these stages, and sends its records instead.
        computed = "| math n % 2 as odd | stats sum(odd) if (msg:hit) as hits"
        self.assertEqual(self.cluster.json("read", "kinds", computed, programs=self.new), [{"hits": 150}])
        logql = urllib.parse.quote('sum(sum_over_time({stream="kinds"} |= "hit" | unwrap n [1d]))')
        for node in self.cluster.nodes:
            path = f"/v1/streams/kinds/records?query={urllib.parse.quote(stats)}"
            self.assertEqual(json_lines(self.cluster.https(path, node=node)), rows)
            result = json.loads(self.cluster.https(f"/loki/api/v1/query?query={logql}", node=node))["data"]["result"]
            self.assertEqual([each["value"][1] for each in result], [str(sum(range(300)))])

    def check_new_fields_on_old_nodes(self):
        """Version 1.0 knows neither _stream nor the fields of an access log, and would find nothing."""
        line = '203.0.113.7 - - [23/Nov/2026:10:00:00 +0000] "GET / HTTP/1.1" 200 5\n'
        self.cluster.logctl("append", "requests", "--create", stdin=line)
        for streams, (name, value) in itertools.product((["requests"], ["requests", "kinds"]),
                                                        (("_stream", "requests"), ("client_ip", "203.0.113.7"))):
            for terms in [], [f"{name}={value}"]:
                rows = self.cluster.logctl("count", *streams, *terms, "--by", name, "-o", "json", programs=self.new)
                self.assertEqual([row["records"] for row in json_lines(rows) if row["value"] == value], [1])
        self.cluster.logctl("erase", "requests", "client_ip=203.0.113.7", "--yes", programs=self.new)
        self.assertEqual(self.cluster.logctl("read", "requests"), "")
        self.cluster.logctl("streams", "delete", "requests", "--yes")

    def check_dry_runs(self):
        """Version 1.0 does not know dry runs, and must refuse them instead of making the change."""
        before = self.cluster.logctl("export", programs=self.new)
        files = ("streams: [{name: kinds, retention: 1d}]\n"
                 "users: [{name: ada, permissions: [{permission: admin}], max_shards: 999}]\n"
                 "receivers: [{name: hook, kind: slack, url: 'https://example.com'}]\n"
                 "alerts: [{name: dry, owner: ada, streams: [kinds]}]")
        for node, command in itertools.product(self.cluster.nodes, ("apply -f -", "streams set k* --retention 1d")):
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

    def test_01_upgrade_of_two_nodes(self):
        self.check_dry_runs()
        self.check_level_2_is_refused("logctl: ")
        self.replace(self.cluster.nodes[:2], self.new)
        self.check_dry_runs()
        self.assertEqual(self.levels(self.cluster),
                         [(self.old_level, self.new_level)] * 2 + [(self.old_level, self.old_level)])
        self.end_phase(self.new)

    def test_02_finalize_is_refused_while_a_node_is_old(self):
        self.require_new_level()
        self.assertIn("upgrade_pending: node 3 ", self.status())
        self.assert_fails(self.finalize("--yes"), "node 3 .* does not support feature level", 6)

    def test_03_upgrade_of_the_last_node(self):
        self.replace(self.cluster.nodes[2:], self.new)
        self.end_phase(self.new)

    def test_04_finalize_is_refused_while_a_node_is_down(self):
        self.require_new_level()
        self.cluster.nodes[1].kill()
        self.assert_fails(self.finalize("--yes"), "node 2 .* does not respond", 5)
        self.restart(self.cluster.nodes[1], self.new)

    def test_05_old_version_restores_a_backup_of_the_new_one(self):
        self.check_restore(self.back_up(self.new), self.old)

    def test_06_rollback_of_all_nodes(self):
        kept = self.rewrite_segments()
        self.replace(self.cluster.nodes[2:], self.old)
        self.replace_disk(self.cluster.nodes[2])
        self.replace(self.cluster.nodes[:2], self.old)
        assert_same(self.cluster.logctl("read", "rewritten", "-o", "raw").splitlines(), kept)
        self.assertEqual(self.cluster.json("count", "rewritten", "20000 ada")[0]["records"], 1)
        self.assertEqual(self.levels(self.cluster), [(self.old_level, self.old_level)] * 3)
        self.assertNotIn(" upgrade ", self.status())
        if self.old_level == 1:
            self.check_new_fields_on_old_nodes()
        self.end_phase(self.old)
        # The old version must be able to continue the backups of the new one.
        self.back_up(self.old)
        self.cluster.logctl("backups", "verify", self.store)

    def test_07_second_upgrade(self):
        self.replace(self.cluster.nodes[2:], self.new)
        self.replace_disk(self.cluster.nodes[2])
        self.replace(self.cluster.nodes[:2], self.new)
        self.end_phase(self.old)

    def test_08_finalize_needs_confirmation(self):
        self.require_new_level()
        self.assertIn("'logctl cluster finalize' raises the feature level", self.status())
        self.assert_fails(self.finalize(), "--yes", 2)
        output_of(self.finalize("--dry-run"))
        self.check_level_2_is_refused("needs feature level 2")
        self.assertEqual(self.cluster.logctl("policies", "ls", programs=self.new), "")
        self.assertEqual(self.levels(self.cluster), [(self.old_level, self.new_level)] * 3)

    def test_09_finalize_raises_the_level(self):
        self.require_new_level()
        started = time.monotonic()
        output_of(self.finalize("--yes"))
        self.assertEqual(self.levels(self.cluster), [(self.new_level, self.new_level)] * 3)
        self.assertNotIn(" upgrade ", self.status())
        self.assertIn("nothing to finalize", self.finalize("--yes").stderr)
        self.load.restart_reader()
        self.load.wait_for_progress()
        print(f"longest pause of appends: {self.load.longest_pause(started) * 1000:.0f} ms", end=" ", flush=True)
        self.end_phase(self.new)

    def test_10_features_of_level_2(self):
        def logctl(command, **options):
            return self.cluster.logctl(*shlex.split(command), programs=self.new, **options)

        for command in *LEVEL_2_COMMANDS, ADD_TO_SET:
            logctl(command, stdin=SET_FILE)
        self.assertIn("name: counted", logctl("export --set team"))
        self.assertEqual(logctl("read --search shop/slow -o json"), logctl("read app --query timeout -o json"))
        logctl("streams create team-a")
        self.assertEqual(json.loads(logctl("streams describe team-a -o json"))["shard_count"], 3)
        self.cluster.https("/es/team-a/_bulk", b'{"create":{}}\n{"message":"password=hunter2"}\n')
        self.assertRegex(logctl("read team-a -o raw"), "password=(?!hunter2)")
        wait_until(lambda: '"value":798' in logctl("alerts describe gauge -o json"), "the new stage is evaluated")
        logctl(RESTRICT_OWNERS)
        (self.directory / "bob").write_text(logctl("users add bob --read app"))
        self.assert_fails(self.cluster.run("alerts", "add", "mine", "app", login=["--login-file", "bob"]), "bob", 4)
        kafka = Kafka(self.cluster)
        topic_id = kafka.create_topic("orders")
        self.assertTrue(json.loads(logctl("streams describe orders -o json"))["topic"])
        kafka.delete_topic(topic_id)
        self.assert_fails(self.cluster.run("streams", "describe", "orders"), "orders", 3)
        # No backup supports the invented feature level of logd_next.
        if self.arguments.new_logd == "logd":
            logctl(ENABLE_TIER)
            self.back_up(self.new)
            wait_until(lambda: len(re.findall('"offloaded_records":[1-9]', logctl("streams describe app -o json"))) > 1,
                       "records of the old version are offloaded")
            logctl(f"backups verify {self.store}")
        self.inventory.note_configuration()

    def test_11_old_version_refuses_the_finalized_data(self):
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

    def test_12_only_a_new_node_can_join(self):
        self.require_new_level()
        self.assert_fails(run(self.old / "logd", "--data", self.directory / "refused", "--listen",
                              f"{Member.http_host}:0", *self.cluster.join_flags()),
                          f"feature level {self.new_level}")
        self.cluster.start_node(self.new)
        self.cluster.wait_ready()
        self.assertEqual(self.levels(self.cluster), [(self.new_level, self.new_level)] * 4)
        self.assertEqual(len(self.cluster.json("cluster", "status")[0]["nodes"]), 4)

    def test_13_no_record_is_lost_or_repeated(self):
        self.load.stop()
        self.check_everything()
        # The nodes have restarted since these were stored.
        stored = "".join(self.cluster.logctl(*words, programs=self.new)
                         for words in (["export"], ["sso", "ls", "-o", "json"]))
        self.assertEqual([text for text in LEVEL_2_COMMANDS.values() if text not in stored], [])
        acknowledged = positions(self.load.acknowledged)
        assert_same([number for number, _, _ in acknowledged], range(self.load.sent))
        assert_same(positions(json_lines(self.load.followed.read_text())), acknowledged)
        for programs in self.old, self.new:
            assert_same(positions(self.cluster.json("read", "native", programs=programs)), acknowledged)
        posted = [int(each["msg"]) for each in json_lines(self.cluster.https("/v1/streams/http/records"))]
        # The outcome of the last request may be unknown.
        self.assertIn(len(posted) - len(self.load.http_times), (0, 1))
        assert_same(posted, range(len(posted)))
        print(f"{len(acknowledged) + len(posted)} records of the load", end=" ", flush=True)
        self.cluster.logctl("audit", "verify")
        events = self.cluster.json("audit", "action=finalize cluster")
        self.assertEqual([(each["fields"]["user"], each["fields"]["outcome"]) for each in events],
                         [("ada", "done")] * self.raises_level)

    def test_14_both_versions_restore_the_backup_from_before_the_upgrade(self):
        for programs in self.new, self.old:
            self.check_restore(self.old_backup, programs)

    def test_15_first_version_leaves_a_tier_alone(self):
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
    parser.add_argument("--streams", type=int, default=100, help="the number of streams besides the special ones")
    Upgrade.arguments = parser.parse_args()
    unittest.main(argv=[parser.prog], verbosity=2, failfast=True)
