"""Only one copy of a cluster uses its tier, and expiry spares the backups that another node still needs.

Usage: tier_clone_test.py PROGRAMS [TEST...]
"""

import json
import os
import pathlib
import shutil
import subprocess
import sys
import unittest

import secrets_test
from secrets_test import wait_for

REFUSAL = "belongs to another copy of this cluster"


class Clone(secrets_test.Case):
    def setUp(self):
        super().setUp()
        self.store = self.directory / "store"
        self.store.mkdir()
        self.original = self.start("original", "--backup-url", self.store)
        self.original.logctl("streams", "create", "app", "--shards", "1", "--local-retention", "0s")
        wait_for(lambda: " stored in " in self.original.log(), self.original.log)
        self.back_up(self.original, "--retention", "1d")
        self.original.stop()
        shutil.copytree(self.original.data, self.directory / "clone")
        self.clone = self.start("clone", "--backup-url", self.store)

    def back_up(self, node, *flags):
        done = node.run("backups", "create", self.store, *flags)
        self.assertEqual(done.returncode, 0, done.stderr)
        return done.stderr

    def assert_refused(self, node):
        files = set(self.store.glob("*/*/*"))
        done = node.run("backups", "create", self.store, "--retention", "1ms")
        self.assertNotEqual(done.returncode, 0)
        self.assertIn(REFUSAL, done.stderr)
        self.assertLessEqual(files, set(self.store.glob("*/*/*")))

    def test_refused_copy_says_so_although_the_backups_are_recent(self):
        self.back_up(self.clone)
        self.original.flags += ("--backup-interval", "3s")
        self.assertTrue(self.original.start())
        wait_for(lambda: self.back_up(self.clone) is not None and REFUSAL in self.original.run("status").stdout,
                 self.original.log)

    def test_clone_on_another_host_is_refused_while_the_original_is_silent(self):
        self.clone.stop()
        self.clone.flags += ("--advertise", f"localhost:{self.clone.port}")
        self.assertTrue(self.clone.start())
        wait_for(lambda: "localhost" in self.clone.run("status", "-o", "json").stdout)
        self.assert_refused(self.clone)
        self.assertTrue(self.original.start())
        self.back_up(self.original)

    def test_policy_tiers_no_stream_in_a_clone_without_the_location(self):
        self.clone.logctl("policies", "add", "new-*", "--local-retention", "1h")
        self.clone.stop()
        self.clone.flags = ()
        self.assertTrue(self.clone.start())
        self.clone.logctl("streams", "create", "new-app")
        self.assertNotIn("local_retention_ms", self.clone.logctl("streams", "describe", "new-app", "-o", "json"))

    def test_only_the_owner_expires_records(self):
        def is_offloaded():
            self.back_up(self.original)
            shard = json.loads(self.original.logctl("streams", "describe", "app", "-o", "json"))["shards"][0]
            return shard.get("tier", {}).get("offloaded_records") == 1

        self.assertTrue(self.original.start())
        self.original.logctl("append", "app", stdin="only here\n")
        wait_for(is_offloaded, self.original.log)
        # Expiry spares new objects in any case.
        for path in self.store.glob("*/data/*"):
            os.utime(path, (1, 1))
        self.assert_refused(self.clone)
        self.assertEqual(self.original.logctl("read", "app", "-o", "raw"), "only here\n")
        self.assertNotEqual(self.clone.run("backups", "create", self.store, "--claim").returncode, 0)
        self.back_up(self.clone, "--claim", "--yes")
        self.assert_refused(self.original)
        self.assertRegex(self.back_up(self.clone, "--retention", "1ms"), r"^deleted \d+ old backups")


class Recovery(secrets_test.Case):
    def test_backups_of_a_forgotten_stream_do_not_expire(self):
        self.check_forgotten_stream()

    def test_objects_of_an_interrupted_backup_do_not_expire(self):
        self.check_forgotten_stream(interrupted=True)

    def check_forgotten_stream(self, interrupted=False):
        store = self.directory / "store"
        store.mkdir()
        survivor, *lost = self.start_three("--backup-url", store)
        wait_for(lambda: survivor.run("verify", "--cluster").returncode == 0)
        survivor.stop()
        early = self.directory / "early"
        shutil.copytree(survivor.data, early)
        self.assertTrue(survivor.start())
        survivor.logctl("streams", "create", "app", "--shards", "1", "--local-retention", "0s")
        survivor.logctl("append", "app", stdin="only here\n")
        survivor.logctl("backups", "create", store)
        wait_for(lambda: survivor.run("verify", "--cluster").returncode == 0)
        for node in (*lost, survivor):
            node.stop()
        if interrupted:
            for path in store.glob("*/backups/2*"):
                path.unlink()
        objects = {path for path in store.glob("*/data/*") if not path.suffix}
        for path in objects:
            os.utime(path, (1, 1))
        # The survivor lags only in group 0, so it has every publication.
        for part in ("state", "groups/0", "snapshots/0"):
            shutil.rmtree(survivor.data / part)
            (early / part).rename(survivor.data / part)
        recover = [secrets_test.PROGRAMS / "logd", "recover-group", "--data", survivor.data]
        report = self.directory / "report"
        report.write_bytes(subprocess.check_output(recover))
        subprocess.check_output([*recover, "--survivors", report])
        self.assertTrue(survivor.start(), survivor.log())
        self.assertNotIn("app", survivor.logctl("streams", "ls"))

        backups = set(store.glob("*/backups/2*"))
        expire = "backups", "create", store, "--retention", "1ms"
        wait_for(lambda: REFUSAL in survivor.run(*expire).stderr, survivor.log)
        self.assertEqual(backups, set(store.glob("*/backups/2*")))
        self.assertLessEqual(objects, set(store.glob("*/data/*")))
        survivor.logctl("backups", "create", store, "--claim", "--yes")
        self.assertRegex(survivor.run(*expire).stderr, r"deleted \d+ old backup")


class Drill(secrets_test.Case):
    def test_restored_cluster_serves_at_once_and_copies_the_tier_later(self):
        old, new = self.directory / "old", self.directory / "new"
        old.mkdir()
        new.mkdir()
        original = self.start("original", "--backup-url", old, "--backup-interval", "1s")
        original.logctl("streams", "create", "app", "--shards", "1", "--local-retention", "0s")
        original.logctl("append", "app", stdin="only here\n")
        wait_for(lambda: '"offloaded_records":1' in original.logctl("streams", "describe", "app", "-o", "json"))
        original.logctl("backups", "create", old)
        original.stop()
        subprocess.run([secrets_test.PROGRAMS / "logd", "restore", "old", "--data", "drill", "--backup-url", new],
                       cwd=self.directory, check=True, capture_output=True)
        self.assertEqual(list(new.glob("*/data/*")), [])
        delete = "backups", "delete", old, next(old.glob("*/data")).parent.name, "--including-tier", "--now", "--yes"
        self.assertIn("holds them until", original.run(*delete).stderr)

        # A corrupt sidecar keeps the copy from ending, but affects no reader.
        sidecars = [path for path in old.glob("*/data/*") if path.read_bytes().startswith(b"LGNS")]
        contents = {path: path.read_bytes() for path in sidecars}
        for path, content in contents.items():
            times = path.stat()
            path.write_bytes(content[::-1])
            os.utime(path, ns=(times.st_atime_ns, times.st_mtime_ns))
        drill = self.start("drill", "--backup-url", new)
        self.assertEqual(drill.logctl("read", "app", "-o", "raw"), "only here\n")
        wait_for(lambda: "cannot copy the restored tier" in drill.log(), drill.log)
        self.assertIn("tier_inherited", drill.run("status", "-o", "json").stdout)
        drill.stop()
        for path, content in contents.items():
            path.write_bytes(content)
        self.assertTrue(drill.start())
        wait_for(lambda: "the tier is copied" in drill.log(), drill.log)
        self.assertNotIn("tier_inherited", drill.run("status", "-o", "json").stdout)
        drill.logctl(*delete)
        drill.stop()
        self.assertTrue(drill.start())
        self.assertEqual(drill.logctl("read", "app", "-o", "raw"), "only here\n")
        drill.logctl("backups", "verify", new)


class DifferingRetention(secrets_test.Case):
    def setUp(self):
        super().setUp()
        self.store = self.directory / "store"
        self.store.mkdir()
        self.nodes = self.start_three("--backup-url", self.store, "--backup-interval", "1s", "--backup-retention", "1s")
        self.nodes[0].logctl("streams", "create", "app")
        self.set_third("365d")
        year_us = str(365 * 86400 * 10**6)
        wait_for(lambda: any(path.read_text() == year_us for path in self.store.glob("*/retention/3")))
        # Only a leader with a shorter retention warns, and the third node may have won an election.
        self.nodes[2].stop()
        wait_for(lambda: any("last set to 365d" in node.log() for node in self.nodes))
        self.kept = self.backups()
        wait_for(lambda: len(self.backups() - self.kept) >= 3 or self.kept - self.backups())
        self.assertLess(self.kept, self.backups())

    def backups(self):
        return {path for path in self.store.glob("*/backups/2*") if not path.suffix}

    def set_third(self, retention):
        third = self.nodes[2]
        third.stop()
        third.flags = (*third.flags[:-1], retention)
        self.assertTrue(third.start(), third.log())

    def test_longest_applies_until_its_node_shortens_it(self):
        self.set_third("1s")
        wait_for(lambda: not self.kept & self.backups())

    def test_longest_applies_until_its_node_is_removed(self):
        self.nodes[0].logctl("nodes", "rm", "3", "--yes")
        wait_for(lambda: not self.kept & self.backups())


if __name__ == "__main__":
    secrets_test.PROGRAMS = pathlib.Path(sys.argv.pop(1)).resolve()
    unittest.main()
