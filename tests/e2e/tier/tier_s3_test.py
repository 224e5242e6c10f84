#!/usr/bin/env -S python3 -B
"""An encrypted tier in SeaweedFS, behind a proxy that adds 30 ms and injects faults.

    tests/e2e/tier/tier_s3_test.py build/dev/bin

Exits with 77 if SeaweedFS is not installed; see s3_test.py.
"""

import concurrent.futures
import json
import signal
import subprocess
import urllib.error
import urllib.parse

from node_case import NodeCase, main
from tests.harness.kafka import Admin
from s3_proxy import proxied_store

UNAVAILABLE = 5
RECORDS = 3000
QUESTIONS = ["read app/0 -o json", "read app/1 --from 700 -n 20 -o json", "read app/1 -r -n 20 -o json",
             "read app/0 --from 1h -n 3 -o json", "read app trace=t1234 -o json", "count app --by level",
             "count app -g request.12"]


class TierCase(NodeCase):
    """Offloads the stream "app", after it has recorded the answers from the disk."""

    proxy = None

    @classmethod
    def start_node(cls, directory, flags=()):
        key = cls.directory / "key"
        if not key.exists():
            key.touch(0o600)
            key.write_bytes(subprocess.check_output([cls.programs / "logctl", "backups", "create-key"]))
        cls.url = f"s3://backups/{cls.__name__}"
        return super().start_node(directory, ["--backup-url", cls.url, "--backup-interval", "2s",
                                              "--backup-key-file", key])

    def setUp(self):
        if hasattr(self, "expected"):
            return
        self.logctl("streams", "create", "app", "--shards", "2")
        for shard in 0, 1:
            self.logctl("append", f"app/{shard}", "--expect-offset", "0", stdin="".join(
                json.dumps({"level": "info" if n % 7 else "error", "msg": f"request {n}", "trace": f"t{n}"}) + "\n"
                for n in range(shard, RECORDS, 2)))
        type(self).expected = self.answers()
        with self.proxy.failing("cut", share=0.05):
            self.logctl("streams", "set", "app", "--local-retention", "0s")
            self.wait_until_offloaded("app")

    def wait_until_offloaded(self, stream):
        self.wait_until(lambda: all(shard["tier"]["offloaded_records"] == shard["end_offset"]
                                    for shard in self.shards(stream)), f"{stream} is offloaded")

    def shards(self, stream):
        return self.logctl_json("streams", "describe", stream)[0]["shards"]

    def fetch(self):
        kafka = Admin(self.node.endpoint)
        with kafka.file:
            return kafka.fetch("app", 0)

    def answers(self):
        # A fetch is empty until its download has finished.
        fetched = []
        self.wait_until(lambda: fetched.extend(self.fetch()) or fetched, "Kafka returns records")
        return [fetched[0], self.node.request("/v1/streams/app/counts?by=level"),
                *(self.logctl(*question.split()) for question in QUESTIONS)]

    def empty_cache(self):
        self.node.stop()
        self.node.restart()
        self.shards("app")

    def start_logctl(self, command, timeout):
        process = self.enterContext(subprocess.Popen(
            [self.programs / "logctl", "--endpoints", self.node.endpoint, "--timeout", timeout, *command.split()],
            stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True))
        self.addCleanup(process.kill)
        return process


class Faults(TierCase):
    def http_status(self, path):
        try:
            return self.node.request(path)
        except urllib.error.HTTPError as error:
            return error.code

    def assert_unavailable(self):
        readers = [self.start_logctl(command, "4s")
                   for command in ("read app", "read app --skip-gaps", "count app trace=t1234")]
        paths = ["/v1/streams/app/records?since=1h",
                 "/loki/api/v1/query_range?query=" + urllib.parse.quote('{stream="app"}')]
        with concurrent.futures.ThreadPoolExecutor() as pool:
            self.assertEqual(list(pool.map(self.http_status, paths)), [503, 503])
        for reader in readers:
            output, errors = reader.communicate(timeout=60)
            self.assertEqual((reader.returncode, output), (UNAVAILABLE, ""), errors)

    def test_answers_are_unchanged_despite_cut_connections(self):
        with self.proxy.failing("cut", share=0.1):
            self.empty_cache()
            self.assertEqual(self.answers(), self.expected)

    def test_failing_store_gives_retriable_errors_and_spares_recent_records(self):
        for fault in "down", "denied", "missing", "corrupt":
            with self.subTest(fault):
                with self.proxy.failing(fault):
                    self.empty_cache()
                    self.logctl("streams", "create", fault, "--shards", "1", "--local-retention", "0s")
                    self.logctl("append", fault, stdin="recent\n")
                    self.assert_unavailable()
                    self.assertEqual(self.logctl("read", fault, "-o", "raw"), "recent\n")
                    self.assertIn("unpublished_since", self.shards(fault)[0]["tier"])
                self.wait_until_offloaded(fault)
                self.assertEqual(self.answers(), self.expected)

    def test_hanging_store_blocks_neither_cancellation_nor_shutdown(self):
        with self.proxy.failing("hang"):
            self.empty_cache()
            searches = [self.start_logctl(command, "10m") for command in ("read app -r -S 1h", "count app trace=t1234")]
            self.wait_until(lambda: "\nlignum_tier_cache_bytes 0\n" not in self.node.request("/metrics"),
                            "a download begins")
            self.assertEqual(self.fetch(), [])
            for search in searches:
                search.send_signal(signal.SIGINT)
                self.assertEqual(search.communicate(timeout=60)[0], "")
            self.node.stop()
            self.assertEqual(self.node.process.returncode, 0)
        self.node.restart()


class BucketSettings(TierCase):
    def problems(self):
        return self.run_logctl("status").stdout

    def test_expiry_rule_pauses_offloading(self):
        self.addCleanup(self.proxy.settings.clear)
        self.proxy.settings["lifecycle"] = (
            "<LifecycleConfiguration><Rule><ID>tidy</ID><Status>Enabled</Status><Filter/>"
            "<Expiration><Days>90</Days></Expiration></Rule></LifecycleConfiguration>")
        # A restart ends the lease.
        self.empty_cache()
        self.logctl("append", "app/0", "--expect-offset", str(RECORDS // 2), stdin="late\n")
        self.wait_until(lambda: "offloading_paused" in (text := self.problems())
                        and "lifecycle rule 'tidy'" in " ".join(text.split()), "the pause is listed with its rule")
        shard = self.shards("app")[0]
        self.assertEqual(shard["tier"]["offloaded_records"], shard["end_offset"] - 1)
        self.proxy.settings.clear()
        self.wait_until_offloaded("app")

    def test_bucket_without_versioning_is_a_problem(self):
        self.addCleanup(self.proxy.settings.clear)
        self.wait_until(lambda: "tier_unversioned" in self.problems(), "the bucket is listed")
        self.proxy.settings["versioning"] = (
            "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>")
        self.wait_until(lambda: "tier_unversioned" not in self.problems(), "the problem ends")


class Restore(TierCase):
    def test_restored_cluster_outlives_its_source_and_keeps_erasures(self):
        self.logctl("erase", "app", "trace=t1234", "--yes")
        remaining = sorted(self.logctl("read", "app", "-o", "raw").splitlines())
        self.assertEqual(len(remaining), RECORDS - 1)
        # Each record takes another backup, so one that began after the erasure is complete by the third.
        self.logctl("streams", "create", "later", "--local-retention", "0s")
        for _ in range(3):
            self.logctl("append", "later", stdin="x\n")
            self.wait_until_offloaded("later")
        source = self.logctl_json("stat")[0]["cluster"]
        self.node.stop()
        restored = self.directory / "restored"
        restored.mkdir()
        subprocess.run([self.programs / "logd", "restore", self.url, "--data", restored / "data", "--token-file",
                        self.directory / "data/token", "--old-cluster-is-gone", "--backup-key-file",
                        self.directory / "key"], check=True)
        delete = ("backups", "delete", self.url, source, "--yes")
        self.assertIn("holds them until", self.run_logctl(*delete, "--including-tier", "--now").stderr)
        type(self).node = self.start_node(restored)
        self.wait_until(lambda: "the tier is copied" in (restored / "log").read_text(), "the tier is copied")
        self.node.stop()
        self.assertIn("--including-tier", self.run_logctl(*delete).stderr)
        self.assertIn("may still be running", self.run_logctl(*delete, "--including-tier").stderr)
        self.logctl(*delete, "--including-tier", "--now")
        type(self).node = self.start_node(restored)
        self.assertEqual(sorted(self.logctl("read", "app", "-o", "raw").splitlines()), remaining)
        self.assertEqual([shard["bytes"] for shard in self.shards("app")], [0, 0])


if __name__ == "__main__":
    with proxied_store() as TierCase.proxy:
        main()
