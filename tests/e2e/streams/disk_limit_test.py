"""Tests the eviction policy of streams, and what a node says when it cannot keep its disk limit.

tests/bench/disk_limit_bench.py tests eviction itself on real file systems.
"""

import ctypes
import json
import os
import shutil
import subprocess
import time
import unittest
import urllib.request

from node_case import NodeCase, main

HOUR_MS = 3_600_000


class Policy(NodeCase):
    def policy(self, stream):
        return self.logctl_json("streams", "describe", stream)[0].get("evict_after_ms", "never")

    def test_only_log_inputs_create_evictable_streams(self):
        self.node.request("/v1/streams/http/records", b"line\n")
        self.logctl("append", "piped", "--create", stdin="line\n")
        self.logctl("append", "events/0", "--create", "--expect-offset", "0", stdin="event\n")
        self.logctl("streams", "create", "explicit")
        self.logctl("append", "explicit", "--create", stdin="line\n")
        self.assertEqual([self.policy(name) for name in ("http", "piped", "events", "explicit")],
                         [HOUR_MS, HOUR_MS, "never", "never"])
        self.assertEqual(json.loads(self.node.request("/v1/streams/http"))["evict_after_ms"], HOUR_MS)

    def test_policy_is_set_shown_and_compared(self):
        self.logctl("streams", "create", "app", "--evict", "after:6h")
        self.assertRegex(self.logctl("streams", "ls"), r"\napp .* 7d +after:6h ")
        conflict = self.run_logctl("streams", "create", "app", "--evict", "never")
        self.assertIn("change it with 'logctl streams set app --evict never'", conflict.stderr)
        self.logctl("streams", "set", "app", "--retention", "1d")
        self.assertEqual(self.policy("app"), 6 * HOUR_MS)
        self.logctl("streams", "set", "app", "--evict", "never")
        self.assertIn("kept 1d, evict never,", self.logctl("streams", "describe", "app"))
        self.assertIn("such as after:6h", self.run_logctl("streams", "set", "app", "--evict", "6h").stderr)

    def test_put_sets_policy(self):
        request = urllib.request.Request(self.node.address + "/v1/streams/put", b'{"evict":"after:0s"}',
                                         method="PUT")
        with urllib.request.urlopen(request, timeout=20) as reply:
            self.assertEqual(json.load(reply)["evict_after_ms"], 0)

    def test_backup_keeps_policy(self):
        self.logctl("streams", "create", "saved", "--evict", "after:2h")
        self.logctl("backups", "create", self.directory / "backups")
        restored = self.directory / "restored"
        restored.mkdir()
        subprocess.run([self.programs / "logd", "restore", self.directory / "backups", "--data",
                        restored / "data"], check=True, capture_output=True, timeout=60)
        described = json.loads(self.start_node(restored).request("/v1/streams/saved"))
        self.assertEqual(described["evict_after_ms"], 2 * HOUR_MS)


class Permissions(NodeCase):
    def test_writer_gets_default_policy_but_cannot_choose_one(self):
        login = self.directory / "login"
        self.logctl("users", "add", "root", "--admin")
        login.write_text(self.logctl("users", "add", "shipper", "--write", "*"))
        self.logctl("append", "shipped", "--create", stdin="line\n", login=login)
        self.assertEqual(self.logctl_json("streams", "describe", "shipped")[0]["evict_after_ms"], HOUR_MS)
        for command in ("create", "set"):
            refused = self.run_logctl("streams", command, "shipped", "--evict", "after:1h", login=login)
            self.assertIn("may not manage", refused.stderr)


class ClusterDefault(NodeCase):
    def limit(self):
        return self.logctl_json("stat")[0].get("disk_limit", {}).get("limit_bytes")

    def test_node_follows_the_setting_without_a_restart(self):
        self.assertIsNone(self.limit())
        for value in "80", "80MB", "0%", "96%":
            self.assertIn("from 1% to 95%", self.run_logctl("settings", "set", "limits.disk_default", value).stderr)
        self.logctl("settings", "set", "limits.disk_default", "50%")
        self.wait_until(self.limit, "the node has a limit")
        disk = shutil.disk_usage(self.directory)
        self.assertAlmostEqual(self.limit() / (disk.used + disk.free), 0.5, delta=0.05)
        self.logctl("settings", "reset", "limits.disk_default")
        self.wait_until(lambda: self.limit() is None, "the node has no limit")


class SmallDisk(NodeCase):
    groups = 1

    @classmethod
    def start_node(cls, directory, flags=()):
        new_mount_namespace = 0x20000
        if ctypes.CDLL(None).unshare(new_mount_namespace) != 0 or subprocess.call(
                f"mount --make-rprivate / && mount -t tmpfs -o size=1500m small {directory}", shell=True) != 0:
            raise unittest.SkipTest("cannot mount a tmpfs")
        cls.addClassCleanup(subprocess.call, ["umount", "--lazy", directory])
        return super().start_node(directory, flags)

    def test_appends_are_not_paced_once_the_limit_is_off(self):
        for value in "2%", "off":
            self.logctl("settings", "set", "limits.disk_default", value)
            self.wait_until(lambda: ("disk_limit" in self.logctl_json("stat")[0]) == (value != "off"), "the change")
            # The groups report once a second, which sets the credit for appends.
            time.sleep(2)
        for _ in range(15):
            self.logctl("append", "app", "--create", "--deadline", "20s",
                        stdin="".join(os.urandom(5000).hex() + "\n" for _ in range(2000)))


class OwnOff(NodeCase):
    flags = "--limits-disk", "off"

    def test_node_ignores_the_default_of_the_cluster(self):
        self.logctl("settings", "set", "limits.disk_default", "50%")
        # The node applies the setting once a second.
        time.sleep(3)
        self.assertNotIn("disk_limit", self.logctl_json("stat")[0])


class Limit(NodeCase):
    groups = 1
    flags = ("--limits-disk", "16MiB", "--compress-segments=false", "--search-index=false")

    def test_node_warns_until_eviction_is_allowed(self):
        # The node's own limit takes precedence.
        self.logctl("settings", "set", "limits.disk_default", "90%")
        self.logctl("streams", "create", "orders")
        self.logctl("append", "orders", stdin=("x" * 9999 + "\n") * 2400)
        log = self.directory / "log"
        self.wait_until(lambda: "nothing more can be evicted" in log.read_text(), "the node warns")
        self.assertIn("WARNING disk_limit_exceeded: node 1: the logs take", self.logctl("stat"))
        self.assertIn("the logs take", self.logctl_json("stat")[0]["disk_limit"]["warning"])
        self.assertIn("\nlignum_disk_limit_blocked 1\n", self.node.request("/metrics"))

        self.logctl("streams", "set", "orders", "--evict", "after:0s", "--yes")
        self.wait_until(lambda: "within limits.disk again" in log.read_text(), "the warning ends")
        self.assertIn("\nlignum_disk_limit_blocked 0\n", self.node.request("/metrics"))
        stat = self.logctl_json("stat")[0]
        self.assertLessEqual(stat["disk_limit"]["used_bytes"], 16 << 20)
        self.assertNotIn("warning", stat["disk_limit"])
        self.assertTrue(4 << 20 < stat["disk_accounts"]["live_bytes"] <= 24 << 20, stat["disk_accounts"])
        self.assertRegex(self.logctl("stat"), r" MiB live, 0 B waiting for compression, .*B reclaimable, .*B temporary")

        def console_accounts():
            return json.loads(self.node.request("/v1/cluster?resources=true"))["nodes"][0]["disk_accounts"]

        self.assertEqual(console_accounts().keys(), stat["disk_accounts"].keys())
        # The reply may be a second old, because it shares a cache with the metrics.
        self.wait_until(lambda: 4 << 20 < console_accounts()["live_bytes"] <= 24 << 20, "the console shows the eviction")
        self.assertGreater(stat["evicted_records"], 0)

    def test_invalid_limits_are_refused(self):
        for limit, message in (("80", "not a percentage"), ("100%", "from 1% to 95%"),
                               ("100MiB", "needs at least 128.0 MiB")):
            done = subprocess.run([self.programs / "logd", "--data", self.directory / "other", "--listen",
                                   "127.0.0.1:0", "--limits-disk", limit],
                                  capture_output=True, text=True, timeout=60, check=False)
            self.assertIn(message, done.stderr)


if __name__ == "__main__":
    main()
