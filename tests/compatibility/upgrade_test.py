"""Upgrades three nodes under load, rolls them back, upgrades them again and finalizes.

    LIGNUM_OLD_PROGRAMS   the directory of the old logd and logctl; by default those of this build
    LIGNUM_NEW_LOGD       the name of the new logd in this build; by default logd_next
    LIGNUM_STREAMS        the number of streams besides the special ones; by default 100

The load comes from the old logctl and from HTTPS. The tests are steps that share one cluster, so
run them with -x. Those that need a new feature level are skipped if both versions support the same
one. Each phase ends with a check of all acknowledged records and of the configuration
(inventory.py).
"""

import contextlib
import copy
import http.client
import itertools
import json
import os
import re
import shlex
import shutil
import signal
import subprocess
import threading
import time
import urllib.parse
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.compatibility.builds import HOST, PATIENCE, MixedCluster, assert_same, contents_of
from tests.compatibility.inventory import Inventory
from tests.harness import HttpError, Node, json_lines, output_of, run, wait_until
from tests.harness.kafka import connect
from tests.harness.kafka_wire import pack

NEW_LOGD = os.environ.get("LIGNUM_NEW_LOGD", "logd_next")
NEEDS_VERSION = r"install Lignum \S.* or later"
# Commands that store something of feature level 2, each with a text that `logctl export` or
# `sso ls` then has.
LEVEL_2_COMMANDS = {
    "policies add 'team-*' --shards 3": "team-*",
    "searches add slow app timeout --owner shop": "name: slow",
    "ingest-rules add secrets 'team-*' '| mask \"password=(\\S+)\"'": "name: secrets",
    "alerts add gauge kinds '| math n * 2 as m | stats max(m)' --window 1h --every 1s": "math n",
    "alerts add shared app absent --viewers shop": "viewers:",
    "alerts add sampled app absent --samples 3": "samples: 3",
    "alerts add kept app absent --keep-firing-for 1m": "keep_firing_for: 1m",
    "alerts add silent app '| stats count() by host' --absent --forget-after 1d":
    "forget_after: 1d",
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
        self.writer = cluster.spawn_logctl("append", "native", "--deadline", "60s", "-o", "json",
                                           login=cluster.ada,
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
                self.cluster.https(
                    f"/v1/streams/http/records?producer={producer}&sequence={number}",
                    str(number).encode(), node)
                self.http_times.append(time.monotonic())
            except HttpError as error:
                assert error.reply.status in (503, 504), error
            except (OSError, http.client.HTTPException):
                pass

    def start_reader(self):
        with self.followed.open("a") as output:
            self.reader = self.cluster.spawn_logctl(
                "tail", "-f", "-n", "all", "native", "-o", "json", "--cursor-file", "cursor",
                login=self.cluster.ada, stdout=output)

    def restart_reader(self):
        self.reader.send_signal(signal.SIGINT)
        self.reader.wait(60)
        self.start_reader()

    def counts(self):
        """Returns the numbers of posted and followed records, or raises the error of a client."""
        for task in self.tasks:
            assert not task.done() or (task.result() is None and self.stopping.is_set()), \
                "logctl append has ended"
        assert self.reader.poll() is None, "logctl tail has ended"
        return len(self.http_times), self.followed.read_text().count("\n")

    def wait_for_progress(self):
        before = self.counts()
        wait_until(lambda: all(now > then + 2 for now, then in zip(self.counts(), before)),
                   "every client makes progress", PATIENCE)

    def longest_pause(self, since):
        times = [since] + [arrival for arrival in self.http_times if arrival > since]
        return max(later - earlier for earlier, later in itertools.pairwise(times))

    def stop(self):
        self.stopping.set()
        for task in self.tasks:
            task.result(90)
        assert self.writer.wait(60) == 0, "an append has failed"
        wait_until(lambda: self.counts()[1] >= self.sent, "the reader has all records", PATIENCE)


def create_topic(kafka, name):
    """Returns the ID of the new topic. The name must be shorter than 127 bytes."""
    reply = kafka.ask(19, 7, bytes([0, 2, len(name) + 1]) + name.encode()
                      + pack("ihbbbibb", 1, -1, 1, 1, 0, 60_000, 0, 0))
    topic_id, error = reply.take(f"{7 + len(name)}x16sh")
    assert error == 0, f"CreateTopics: error {error}"
    return topic_id


def levels(cluster):
    """Returns the current and the highest feature level of each node, from its metrics."""
    pages = [cluster.https("/metrics", node=node) for node in cluster.nodes]
    return [tuple(int(re.search(rf"^lignum_{name} (\d+)$", page, re.M)[1])
                  for name in ("feature_level", "max_feature_level")) for page in pages]


def assert_fails(done, message, status=None):
    assert re.search(message, done.stdout + done.stderr), done.args
    assert done.returncode != 0 and status in (None, done.returncode), done


def positions(records):
    """Returns the number, shard and offset of records or acknowledgements, sorted by number."""
    return sorted((int(each["msg"]) if "msg" in each else each["line"] - 1, each["shard"],
                   each["offset"])
                  for each in records)


def assert_stored(cluster, acknowledged):
    lost = set(acknowledged) - set(positions(cluster.logctl_json("read", "native")))
    assert not lost


class Upgrade:
    """The cluster, its load and its contents. `old` and `new` are directories of programs."""

    def __init__(self, cluster, programs):
        self.cluster, self.old, self.new = cluster, cluster.programs, cluster.directory / "new"
        self.new.mkdir()
        for name, target in ("logd", NEW_LOGD), ("logctl", "logctl"):
            (self.new / name).symlink_to(programs / target)
        with MixedCluster(self.new, ["--groups", "1"]) as probe:
            probe.start(1)
            probe.add_ada()
            self.new_level = levels(probe)[0][1]
        self.store = cluster.directory / "store"
        self.store.mkdir()
        cluster.flags = ["--groups", "2", "--streams-shards", "1", "--backup-url", self.store]
        cluster.start(3)
        self.inventory = Inventory(cluster, int(os.environ.get("LIGNUM_STREAMS", 100)))
        self.old_level = levels(cluster)[0][0]
        self.raises_level = self.new_level > self.old_level
        for stream in "native", "http":
            cluster.logctl("streams", "create", stream, "--shards", "2")
        cluster.logctl("streams", "create", "rewritten")
        # With this many shards, clients send their requests by group.
        cluster.logctl("streams", "create", "kinds", "--shards", "80")
        cluster.logctl("append", "kinds", "--json", "--key-field", "n", stdin="".join(
            json.dumps({"msg": "hit" if n < 300 else "miss", "n": n, "kind": "abc"[n % 3]}) + "\n"
            for n in range(400)))
        self.load = Load(cluster)
        self.load.wait_for_progress()
        self.inventory.change(self.old)
        self.old_backup = self.back_up(self.old)

    def back_up(self, programs):
        """Adds a backup to the nodes' backup.url. Returns its time, and what it must contain."""
        acknowledged = positions(self.load.acknowledged[:])
        backup = self.cluster.logctl_json("backups", "create", self.store, programs=programs)[0]
        inventory = copy.copy(self.inventory)
        inventory.records = copy.deepcopy(inventory.records)
        return backup["time"], inventory, acknowledged

    def check_restore(self, backup, programs):
        taken, inventory, acknowledged = backup
        # Only a cluster that replaces the old one keeps the keys of the users.
        token = self.cluster.token
        with MixedCluster(programs, ["--token-file", token], token=token) as restored:
            (restored.directory / "node1").mkdir()
            output_of(restored.run(programs / "logd", "restore", self.store, "--at", taken,
                                   "--old-cluster-is-gone", "--data",
                                   restored.directory / "node1/data", *restored.flags))
            restored.start(1)
            assert restored.logctl_json("cluster", "status")[0]["feature_level"] == self.old_level
            assert_stored(restored, acknowledged)
            inventory.check_records(restored)
            inventory.check_configuration(restored)

    def check_everything(self):
        acknowledged, posted = positions(self.load.acknowledged[:]), len(self.load.http_times)
        assert acknowledged
        assert_stored(self.cluster, acknowledged)
        stored = self.cluster.logctl_json("read", "http")[:posted]
        assert_same([int(each["msg"]) for each in stored], range(posted))
        self.inventory.check()
        self.cluster.logctl("verify", "--cluster", programs=self.new)

    def end_phase(self, programs):
        self.check_everything()
        self.inventory.change(programs)

    def require_new_level(self):
        if not self.raises_level:
            pytest.skip(
                f"NOT APPLICABLE: both versions support up to feature level {self.old_level}")

    def restart(self, node, programs):
        node.program = programs / "logd"
        node.start()
        self.cluster.wait_until_ready()
        self.load.wait_for_progress()

    def replace(self, nodes, programs):
        for node in nodes:
            # After a crash, the other version must replay the log instead of loading a checkpoint.
            if node is self.cluster.nodes[1]:
                node.kill()
            else:
                assert node.stop() == 0
            self.restart(node, programs)
            self.check_searches()
        self.load.restart_reader()
        self.load.wait_for_progress()

    def replace_disk(self, node):
        """Makes a node fetch everything from the others."""
        node.stop()
        shutil.rmtree(node.data)
        self.restart(node, node.program.parent)

    def check_level_2_is_refused(self, message):
        """Version 1.0 ignores unknown fields, so it might carry out a part of a command."""
        if self.old_level > 1:
            return
        for command in (*LEVEL_2_COMMANDS, RESTRICT_OWNERS, ADD_TO_SET, ENABLE_TIER,
                        "streams set app --divert pushes",
                        "streams set app --config remote.storage.enable=true"):
            done = self.cluster.run_logctl(*shlex.split(command), stdin=SET_FILE, programs=self.new)
            assert_fails(done, message)

    def check_searches(self):
        """Both versions of logctl, and the HTTP API of each node, must give the same answers."""
        stats = "hit | stats count() as records, sum(n) as total by kind | sort kind"
        rows = [{"kind": kind, "records": 100, "total": sum(range(first, 300, 3))}
                for first, kind in enumerate("abc")]
        for programs in self.old, self.new:
            assert self.cluster.logctl_json("read", "kinds", stats, programs=programs) == rows
            counts = self.cluster.logctl_json("count", "kinds", "msg:hit", "--by", "kind",
                                              programs=programs)
            assert [row["records"] for row in counts] == [100] * 3
            newest = self.cluster.logctl_json("read", "kinds", "msg:miss", "--reverse",
                                              programs=programs)
            assert sorted(int(each["fields"]["n"]) for each in newest) == list(range(300, 400))
        # An old node does not know these stages, and sends its records instead.
        computed = "| math n % 2 as odd | stats sum(odd) if (msg:hit) as hits"
        assert self.cluster.logctl_json("read", "kinds", computed,
                                        programs=self.new) == [{"hits": 150}]
        logql = urllib.parse.quote('sum(sum_over_time({stream="kinds"} |= "hit" | unwrap n [1d]))')
        for node in self.cluster.nodes:
            path = f"/v1/streams/kinds/records?query={urllib.parse.quote(stats)}"
            assert json_lines(self.cluster.https(path, node=node)) == rows
            result = json.loads(self.cluster.https(f"/loki/api/v1/query?query={logql}",
                                                   node=node))["data"]["result"]
            assert [each["value"][1] for each in result] == [str(sum(range(300)))]

    def check_new_fields_on_old_nodes(self):
        """Version 1.0 knows neither _stream nor the fields of access logs, and finds nothing."""
        line = '203.0.113.7 - - [23/Nov/2026:10:00:00 +0000] "GET / HTTP/1.1" 200 5\n'
        self.cluster.logctl("append", "requests", "--create", stdin=line)
        for streams, (name, value) in itertools.product((["requests"], ["requests", "kinds"]),
                                                        (("_stream", "requests"),
                                                         ("client_ip", "203.0.113.7"))):
            for terms in [], [f"{name}={value}"]:
                rows = self.cluster.logctl_json("count", *streams, *terms, "--by", name,
                                                programs=self.new)
                assert [row["records"] for row in rows if row["value"] == value] == [1]
        self.cluster.logctl("erase", "requests", "client_ip=203.0.113.7", "--yes",
                            programs=self.new)
        assert self.cluster.logctl("read", "requests") == ""
        self.cluster.logctl("streams", "delete", "requests", "--yes")

    def check_dry_runs(self):
        """Version 1.0 does not know dry runs, and must refuse them instead of making changes."""
        before = self.cluster.logctl("export", programs=self.new)
        files = ("streams: [{name: kinds, retention: 1d}]\n"
                 "users: [{name: ada, permissions: [{permission: admin}], max_shards: 999}]\n"
                 "receivers: [{name: hook, kind: slack, url: 'https://127.0.0.1:1'}]\n"
                 "alerts: [{name: dry, owner: ada, streams: [kinds]}]")
        for node, command in itertools.product(self.cluster.nodes,
                                               ("apply -f -", "streams set k* --retention 1d")):
            done = node.run_logctl(*command.split(), "--dry-run", stdin=files, programs=self.new)
            assert re.search("not done: --dry-run|upgrade the cluster", done.stderr)
        assert self.cluster.logctl("export", programs=self.new) == before

    def erase_and_purge(self, text):
        """Returns the names of each node's column files afterwards."""
        def groups_of(node):
            return node.logctl_json("stat")[0]["groups"]

        def is_idle(node):
            # A follower that has yet to apply the erasure has nothing to purge either.
            return not any(group["unpurged_segments"] or group["waiting_segments"]
                           or group["applied_index"] < index
                           for group, index in zip(groups_of(node), applied, strict=True))

        def is_column_file(path):
            with contextlib.suppress(FileNotFoundError), path.open("rb") as file:
                return file.read(4) == b"LCOL"
            return False

        self.cluster.logctl("erase", "rewritten", "--text", text, "--yes")
        applied = [max(replica["applied_index"] for replica in group)
                   for group in zip(*map(groups_of, self.cluster.nodes), strict=True)]
        self.load.wait_for_progress()
        wait_until(lambda: all(map(is_idle, self.cluster.nodes)), "the segments are rewritten",
                   PATIENCE)
        return [set(filter(is_column_file, node.data.glob("groups/*/*.seg")))
                for node in self.cluster.nodes]

    def rewrite_segments(self):
        """Makes every node rewrite column files. Returns the lines that remain in them."""
        users = ["eve", "bob", *["ada"] * 5000] * 6
        lines = [f"request {number} of {user} {'-' * 200}" for number, user in enumerate(users)]
        self.cluster.logctl("append", "rewritten", "--raw", stdin="\n".join(lines) + "\n")
        for before, after in zip(self.erase_and_purge("of eve"), self.erase_and_purge("of bob")):
            assert after - before and before - after
        return [line for line in lines if "of ada" in line]

    def status(self):
        return self.cluster.logctl("cluster", "status", programs=self.new)

    def finalize(self, *flags):
        return self.cluster.run_logctl("cluster", "finalize", *flags, login=self.cluster.ada,
                                       programs=self.new)


@pytest.fixture(scope="module")
def cluster(programs):
    with MixedCluster(os.environ.get("LIGNUM_OLD_PROGRAMS", programs)) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def upgrade(cluster, programs):
    return Upgrade(cluster, programs)


def test_01_upgrade_of_two_nodes(upgrade, cluster):
    upgrade.check_dry_runs()
    upgrade.check_level_2_is_refused("logctl: ")
    upgrade.replace(cluster.nodes[:2], upgrade.new)
    upgrade.check_dry_runs()
    old, new = upgrade.old_level, upgrade.new_level
    assert levels(cluster) == [(old, new), (old, new), (old, old)]
    upgrade.end_phase(upgrade.new)


def test_02_finalize_is_refused_while_a_node_is_old(upgrade):
    upgrade.require_new_level()
    assert "upgrade_pending: node 3 " in upgrade.status()
    assert_fails(upgrade.finalize("--yes"), "node 3 .* does not support feature level", 6)


def test_03_upgrade_of_the_last_node(upgrade, cluster):
    upgrade.replace(cluster.nodes[2:], upgrade.new)
    upgrade.end_phase(upgrade.new)


def test_04_finalize_is_refused_while_a_node_is_down(upgrade, cluster):
    upgrade.require_new_level()
    cluster.nodes[1].kill()
    assert_fails(upgrade.finalize("--yes"), "node 2 .* does not respond", 5)
    upgrade.restart(cluster.nodes[1], upgrade.new)


def test_05_old_version_restores_a_backup_of_the_new_one(upgrade):
    upgrade.check_restore(upgrade.back_up(upgrade.new), upgrade.old)


def test_06_rollback_of_all_nodes(upgrade, cluster):
    kept = upgrade.rewrite_segments()
    upgrade.replace(cluster.nodes[2:], upgrade.old)
    upgrade.replace_disk(cluster.nodes[2])
    upgrade.replace(cluster.nodes[:2], upgrade.old)
    assert_same(cluster.logctl("read", "rewritten", "-o", "raw").splitlines(), kept)
    assert cluster.logctl_json("count", "rewritten", "20000 ada")[0]["records"] == 1
    assert levels(cluster) == [(upgrade.old_level, upgrade.old_level)] * 3
    assert " upgrade " not in upgrade.status()
    if upgrade.old_level == 1:
        upgrade.check_new_fields_on_old_nodes()
    upgrade.end_phase(upgrade.old)
    # The old version must be able to continue the backups of the new one.
    upgrade.back_up(upgrade.old)
    cluster.logctl("backups", "verify", upgrade.store)


def test_07_second_upgrade(upgrade, cluster):
    upgrade.replace(cluster.nodes[2:], upgrade.new)
    upgrade.replace_disk(cluster.nodes[2])
    upgrade.replace(cluster.nodes[:2], upgrade.new)
    upgrade.end_phase(upgrade.old)


def test_08_finalize_needs_confirmation(upgrade, cluster):
    upgrade.require_new_level()
    assert "'logctl cluster finalize' raises the feature level" in upgrade.status()
    assert_fails(upgrade.finalize(), "--yes", 2)
    output_of(upgrade.finalize("--dry-run"))
    upgrade.check_level_2_is_refused("needs feature level 2")
    assert cluster.logctl("policies", "ls", programs=upgrade.new) == ""
    assert levels(cluster) == [(upgrade.old_level, upgrade.new_level)] * 3


def test_09_finalize_raises_the_level(upgrade, cluster):
    upgrade.require_new_level()
    started = time.monotonic()
    output_of(upgrade.finalize("--yes"))
    assert levels(cluster) == [(upgrade.new_level, upgrade.new_level)] * 3
    assert " upgrade " not in upgrade.status()
    assert "nothing to finalize" in upgrade.finalize("--yes").stderr
    upgrade.load.restart_reader()
    upgrade.load.wait_for_progress()
    print(f"longest pause of appends: {upgrade.load.longest_pause(started) * 1000:.0f} ms")
    upgrade.end_phase(upgrade.new)


def test_10_features_of_level_2(upgrade, cluster):
    def logctl(command, **options):
        return cluster.logctl(*shlex.split(command), programs=upgrade.new, **options)

    for command in *LEVEL_2_COMMANDS, ADD_TO_SET:
        logctl(command, stdin=SET_FILE)
    assert "name: counted" in logctl("export --set team")
    assert logctl("read --search shop/slow -o json") == logctl("read app --query timeout -o json")
    logctl("streams create team-a")
    assert json.loads(logctl("streams describe team-a -o json"))["shard_count"] == 3
    cluster.https("/es/team-a/_bulk", b'{"create":{}}\n{"message":"password=hunter2"}\n')
    assert re.search("password=(?!hunter2)", logctl("read team-a -o raw"))
    wait_until(lambda: '"value":798' in logctl("alerts describe gauge -o json"),
               "the new stage is evaluated", PATIENCE)
    logctl(RESTRICT_OWNERS)
    bob = cluster.write_secret("bob", logctl("users add bob --read app"))
    assert_fails(cluster.run_logctl("alerts", "add", "mine", "app", login=bob), "bob", 4)
    kafka = connect(cluster.nodes[0], cluster.ada, timeout=60)
    topic_id = create_topic(kafka, "orders")
    assert json.loads(logctl("streams describe orders -o json"))["topic"]
    # DeleteTopics, by the ID.
    kafka.ask(20, 6, bytes([0, 2, 0]) + topic_id + pack("bib", 0, 60_000, 0))
    assert_fails(cluster.run_logctl("streams", "describe", "orders"), "orders", 3)
    # No backup supports the invented feature level of logd_next.
    if NEW_LOGD == "logd":
        logctl(ENABLE_TIER)
        upgrade.back_up(upgrade.new)
        wait_until(lambda: len(re.findall('"offloaded_records":[1-9]',
                                          logctl("streams describe app -o json"))) > 1,
                   "records of the old version are offloaded", PATIENCE)
        logctl(f"backups verify {upgrade.store}")
    upgrade.inventory.note_configuration()


def test_11_old_version_refuses_the_finalized_data(upgrade, cluster):
    upgrade.require_new_level()
    for node, end in zip(cluster.nodes, [Node.stop, Node.kill, Node.stop]):
        end(node)
        before = contents_of(node.data)
        assert_fails(run(upgrade.old / "logd", "--data", node.data, "--listen", node.endpoint),
                     NEEDS_VERSION)
        assert_fails(run(upgrade.old / "logctl", "verify", node.data), NEEDS_VERSION)
        assert contents_of(node.data) == before
        upgrade.restart(node, upgrade.new)
    backups = cluster.directory / "refused-backups"
    backups.mkdir()
    assert_fails(cluster.run_logctl("backups", "create", backups),
                 f"feature level {upgrade.new_level}")
    assert [path for path in backups.rglob("*") if path.is_file()] == []


def test_12_only_a_new_node_can_join(upgrade, cluster):
    upgrade.require_new_level()
    done = run(upgrade.old / "logd", "--data", cluster.directory / "refused", "--listen",
               f"{HOST}:0", "--join", cluster.nodes[0].endpoint, "--token-file", cluster.token)
    assert_fails(done, f"feature level {upgrade.new_level}")
    cluster.start(1, programs=upgrade.new)
    assert levels(cluster) == [(upgrade.new_level, upgrade.new_level)] * 4
    assert len(cluster.logctl_json("cluster", "status")[0]["nodes"]) == 4


def test_13_no_record_is_lost_or_repeated(upgrade, cluster):
    upgrade.load.stop()
    upgrade.check_everything()
    # The nodes have restarted since these were stored.
    stored = "".join(cluster.logctl(*words, programs=upgrade.new)
                     for words in (["export"], ["sso", "ls", "-o", "json"]))
    assert [text for text in LEVEL_2_COMMANDS.values() if text not in stored] == []
    acknowledged = positions(upgrade.load.acknowledged)
    assert_same([number for number, _, _ in acknowledged], range(upgrade.load.sent))
    assert_same(positions(json_lines(upgrade.load.followed.read_text())), acknowledged)
    for programs in upgrade.old, upgrade.new:
        assert_same(positions(cluster.logctl_json("read", "native", programs=programs)),
                    acknowledged)
    posted = [int(each["msg"]) for each in json_lines(cluster.https("/v1/streams/http/records"))]
    # The outcome of the last request may be unknown.
    assert len(posted) - len(upgrade.load.http_times) in (0, 1)
    assert_same(posted, range(len(posted)))
    print(f"{len(acknowledged) + len(posted)} records of the load")
    cluster.logctl("audit", "verify")
    events = cluster.logctl_json("audit", "action=finalize cluster")
    assert [(each["fields"]["user"], each["fields"]["outcome"])
            for each in events] == [("ada", "done")] * upgrade.raises_level


def test_14_both_versions_restore_the_backup_from_before_the_upgrade(upgrade):
    for programs in upgrade.new, upgrade.old:
        upgrade.check_restore(upgrade.old_backup, programs)


def test_15_first_version_leaves_a_tier_alone(upgrade, programs):
    if upgrade.old_level > 1:
        pytest.skip("NOT APPLICABLE: the old version supports tiers")
    # Not logd_next, whose invented feature level no backup supports.
    with MixedCluster(programs) as tiered:
        store = tiered.directory / "store"
        store.mkdir()
        tiered.start(1, "--groups", "1", "--backup-url", store)
        tiered.logctl("streams", "create", "app", "--local-retention", "0s")
        tiered.logctl("append", "app", stdin="x\n")
        wait_until(lambda: any(store.glob("*/backups/*Z-*")), "the scheduled backup exists",
                   PATIENCE)
        cluster = tiered.logctl_json("backups", "create", store)[0]["cluster"]
        # As after a restore, only the marker says that this is a tier.
        for backup in store.glob("*/backups/*Z-*"):
            backup.unlink()
        for words in ("create", store, "--retention", "1s"), ("delete", store, cluster, "--yes"):
            assert_fails(tiered.run_logctl("backups", *words, programs=upgrade.old),
                         "newer version|feature level")
        assert any(store.glob("*/data/*"))
        assert tiered.logctl("read", "app", "-o", "raw") == "x\n"
