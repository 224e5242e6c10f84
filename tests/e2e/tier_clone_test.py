"""Expiry spares the backups that a clone, a recovered cluster or another node still needs.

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

WARNING = "another cluster with this identity"


class Clone(secrets_test.Case):
    def setUp(self):
        super().setUp()
        self.store = self.directory / "store"
        self.store.mkdir()
        self.original = self.start("original", "--backup-url", self.store)
        self.original.logctl("streams", "create", "app", "--shards", "1", "--local-retention", "0s")
        wait_for(lambda: " stored in " in self.original.log(), self.original.log)
        self.assertNotIn(WARNING, self.back_up(self.original, "--retention", "1d"))
        self.original.stop()
        shutil.copytree(self.original.data, self.directory / "clone")
        self.clone = self.start("clone", "--backup-url", self.store)

    def back_up(self, node, *flags):
        done = node.run("backups", "create", self.store, *flags)
        self.assertEqual(done.returncode, 0, done.stderr)
        return done.stderr

    def offload_while_backing_up(self, node):
        def is_offloaded():
            self.back_up(node)
            shard = json.loads(self.original.logctl("streams", "describe", "app", "-o", "json"))["shards"][0]
            return shard.get("tier", {}).get("offloaded_records") == 1

        self.assertTrue(self.original.start())
        self.original.logctl("append", "app", stdin="only here\n")
        wait_for(is_offloaded, self.original.log)

    def test_backups_of_the_clone_do_not_postpone_those_of_the_original(self):
        self.original.flags += ("--backup-interval", "3s")
        self.back_up(self.clone)
        self.offload_while_backing_up(self.clone)

    def test_policy_tiers_no_stream_in_a_clone_without_the_location(self):
        self.clone.logctl("policies", "add", "new-*", "--local-retention", "1h")
        self.clone.stop()
        self.clone.flags = ()
        self.assertTrue(self.clone.start())
        self.clone.logctl("streams", "create", "new-app")
        self.assertNotIn("local_retention_ms", self.clone.logctl("streams", "describe", "new-app", "-o", "json"))

    def test_clone_does_not_expire_the_records_of_the_original(self):
        self.offload_while_backing_up(self.original)
        # Expiry spares new objects in any case.
        for path in self.store.glob("*/data/*"):
            os.utime(path, (1, 1))
        messages = [self.back_up(self.clone, "--retention", "1ms") for _ in range(3)]
        self.assertEqual(self.original.logctl("read", "app", "-o", "raw"), "only here\n")
        for message in messages:
            self.assertIn(WARNING, message)
        self.original.stop()
        resume = "backups", "resume-expiry", self.store, next(self.store.glob("*/data")).parent.name
        self.assertNotEqual(self.clone.run(*resume).returncode, 0)
        self.clone.logctl(*resume, "--yes")
        self.assertRegex(self.back_up(self.clone, "--retention", "1ms"), r"^deleted \d+ old backups")
        self.assertTrue(self.original.start())
        # Even a backup that fails reveals that the original is still in use.
        self.original.run("backups", "create", self.store)
        self.assertIn(WARNING, self.back_up(self.clone))

    def test_resuming_does_not_cover_a_later_rollback(self):
        self.back_up(self.clone)
        self.clone.stop()
        self.offload_while_backing_up(self.original)
        self.assertIn(WARNING, self.back_up(self.original))
        self.original.stop()
        cluster = next(self.store.glob("*/data")).parent.name
        self.original.logctl("backups", "resume-expiry", self.store, cluster, "--yes")
        backups = set(self.store.glob("*/backups/2*"))
        self.assertTrue(self.clone.start())
        message = self.back_up(self.clone, "--retention", "1ms")
        self.assertLess(backups, set(self.store.glob("*/backups/2*")), message)
        self.assertIn(WARNING, message)


class Recovery(secrets_test.Case):
    def test_backups_of_a_forgotten_stream_do_not_expire(self):
        self.check_forgotten_stream(resumed=False)

    def test_resuming_does_not_cover_a_later_recovery(self):
        self.check_forgotten_stream(resumed=True)

    def test_objects_of_an_interrupted_backup_do_not_expire(self):
        self.check_forgotten_stream(resumed=False, interrupted=True)

    def check_forgotten_stream(self, resumed, interrupted=False):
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
        directory = next(store.glob("*/data")).parent
        resume = "backups", "resume-expiry", store, directory.name, "--yes"
        for node in (*lost, survivor):
            node.stop()
        if resumed:
            (directory / "backups/forked").touch()
            survivor.logctl(*resume)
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
        message = wait_for(lambda: (done := survivor.run(*expire)).returncode == 0 and done, survivor.log).stderr
        self.assertLess(backups, set(store.glob("*/backups/2*")), message)
        self.assertLess(objects, set(store.glob("*/data/*")), message)
        self.assertIn(WARNING, message)
        survivor.logctl(*resume)
        for _ in range(2):
            self.assertRegex(survivor.run(*expire).stderr, r"deleted \d+ old backup")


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
