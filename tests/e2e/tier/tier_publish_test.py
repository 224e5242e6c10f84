"""Three nodes publish backups as their tier, in a directory.

Usage: tier_publish_test.py PROGRAMS [TEST...]
"""

import concurrent.futures
import json
import pathlib
import re
import shutil
import subprocess
import sys
import unittest

import secrets_test
from secrets_test import decode, wait_for

LINES = "".join(f"line {n}\n" for n in range(100))
UNHEALTHY = 10


class Publishing(secrets_test.Case):
    def setUp(self):
        super().setUp()
        self.store = self.directory / "store"
        self.store.mkdir()
        self.nodes = self.start_three("--backup-url", self.store)
        self.node = self.nodes[1]
        self.node.logctl("streams", "create", "app", "--shards", "1")
        self.node.logctl("append", "app", stdin=LINES)
        # After this one, the schedule stays out of the way.
        wait_for(lambda: any(" stored in " in node.log() for node in self.nodes), self.node.log)

    def offload(self):
        def is_offloaded():
            self.assertIn(self.node.run("backups", "create", self.store).returncode, (0, UNHEALTHY))
            shard = json.loads(self.node.logctl("streams", "describe", "app", "-o", "json"))["shards"][0]
            return shard.get("tier", {}).get("offloaded_records") == shard["end_offset"]

        self.node.logctl("streams", "set", "app", "--local-retention", "0s")
        wait_for(is_offloaded, self.node.log)

    def test_two_nodes_suffice_for_the_tier_and_for_an_independent_copy(self):
        self.nodes[0].stop()
        self.offload()
        self.assertEqual(self.node.logctl("read", "app", "-o", "raw"), LINES)
        copy = self.directory / "copy"
        copy.mkdir()
        self.node.logctl("backups", "create", copy)
        self.node.logctl("backups", "verify", copy)

    def test_survivor_of_a_lost_quorum_publishes_its_own_history(self):
        first, _, survivor = self.nodes
        self.offload()
        # With two nodes, a commit shows that both have all earlier entries.
        first.stop()
        self.offload()
        self.node.logctl("streams", "create", "other")
        self.assertTrue(first.start())
        survivor.stop()
        self.node.logctl("append", "app", stdin="lost\n")
        self.offload()
        first.stop()
        self.node.stop()
        recover = [secrets_test.PROGRAMS / "logd", "recover-group", "--data", survivor.data]
        report = self.directory / "report"
        report.write_bytes(subprocess.check_output(recover))
        self.assertIn(b"including offloaded records", subprocess.check_output([*recover, "--survivors", report]))
        self.node = survivor
        self.assertTrue(survivor.start())
        survivor.logctl("append", "app", stdin="kept\n")
        self.assertIn("--claim", survivor.run("backups", "create", self.store).stderr)
        self.assertIn(survivor.run("backups", "create", self.store, "--claim", "--yes").returncode, (0, UNHEALTHY))
        self.offload()
        self.assertEqual(survivor.logctl("read", "app", "-o", "raw"), LINES + "kept\n")

    def test_loss_needs_a_confirmation_and_is_audited(self):
        self.node.add_user("ada", "--admin")
        self.offload()
        shutil.rmtree(next(self.store.glob("*/data")))
        create = "backups", "create", self.store
        self.assertIn("records of app", self.node.run(*create, "--accept-loss").stderr)
        self.assertIn("has none of the cluster's offloaded records", self.node.run(*create).stderr)
        self.node.logctl(*create, "--accept-loss", "--yes")
        self.node.logctl("append", "app", stdin="later\n")
        self.offload()
        self.assertEqual(self.node.run("read", "app", "-o", "raw", "--skip-gaps").stdout, "later\n")
        wait_for(lambda: "gave up 100 lost records" in self.node.logctl("audit", "-o", "json"))


class LargeMetadata(secrets_test.Case):
    def test_pages_belong_together_although_the_metadata_changes(self):
        read_group, more, applied = 32, 2, 3
        node = self.start()

        def save(start):
            searches = [{"name": f"s{n}", "streams": ["*"], "query": "x" * 3900} for n in range(start, start + 100)]
            node.logctl("apply", "-f", "-", stdin=json.dumps({"searches": searches}))

        with concurrent.futures.ThreadPoolExecutor(11) as pool:
            list(pool.map(save, range(1000, 2100, 100)))
        connection = node.native(node.add_user("ada", "--admin"))

        def page(after):
            """Returns the ReadGroupReply, and the key of the last search in the payload."""
            response, state = connection.ask({read_group: {2: {1: after}}})
            return decode(decode(response)[read_group]), re.findall(rb"\n\x07(..s\d{4})\x12", state)[-1]

        first, key = page(b"")
        self.assertTrue(first[more])
        node.logctl("streams", "create", "meanwhile")
        self.assertEqual(page(key)[0][applied], first[applied])
        self.assertGreater(page(b"")[0][applied], first[applied])


class UndoneDeletion(secrets_test.Case):
    STREAMS = "plain", "compacted", "grown", "moved", "tiered"

    def fill(self, node, store):
        def first_shard(name):
            return json.loads(node.logctl("streams", "describe", name, "-o", "json"))["shards"][0]

        def is_offloaded():
            node.run("backups", "create", store)
            return all(first_shard(name).get("tier", {}).get("offloaded_records") for name in ("kept", "tiered"))

        flags = {"compacted": ["--compact"], "tiered": ["--local-retention=0s"], "kept": ["--local-retention=0s"]}
        for name in "kept", *self.STREAMS:
            node.logctl("streams", "create", name, "--shards", "1", *flags.get(name, []))
        # The old records remain in the backup only beside those of a live stream.
        group = first_shard("tiered")["group"]
        if first_shard("kept")["group"] != group:
            node.logctl("shards", "move", "kept/0", "--to", str(group))
        # The first scheduled backup must not fall between the appends, which would put them in separate bundles.
        wait_for(lambda: " stored in " in node.log(), node.log)
        # A backup would rewrite their bundle if most of it were deleted.
        node.logctl("append", "kept", stdin=LINES)
        node.logctl("append", "tiered", stdin="old\n")
        wait_for(is_offloaded, node.log)
        node.logctl("streams", "set", "grown", "--shards", "2")
        node.logctl("shards", "move", "moved/0", "--to", str(3 - first_shard("moved")["group"]))
        for name in self.STREAMS:
            node.logctl("append", name, "--key", "k", stdin=LINES)

    def test_shards_stay_closed_and_backups_remain_usable(self):
        store, earlier = self.directory / "store", self.directory / "earlier"
        store.mkdir()
        node = self.start("first", "--backup-url", store, "--groups", "2")
        self.fill(node, store)
        node.stop()
        shutil.copytree(node.data, earlier)
        self.assertTrue(node.start())
        for name in self.STREAMS:
            node.logctl("streams", "delete", name, "--now", "--yes")
        node.stop()
        # Only group 0 goes back in time.
        for part in "groups/0", "snapshots/0", "state":
            shutil.rmtree(node.data / part)
            shutil.copytree(earlier / part, node.data / part)
        self.assertTrue(node.start(), node.log())
        wait_for(lambda: "delete it again" in node.log(), node.log)
        for name in self.STREAMS:
            wait_for(lambda name=name: "delete it again" in node.run("read", name, timeout="300ms").stderr, node.log)
        node.logctl("append", "kept", stdin="later\n")
        node.logctl("backups", "create", store)
        node.stop()

        subprocess.run([secrets_test.PROGRAMS / "logd", "restore", store, "--data", self.directory / "restored",
                        "--token-file", node.token, "--old-cluster-is-gone"], check=True)
        restored = self.start("restored", "--backup-url", store, "--groups", "2")
        self.assertEqual(restored.logctl("read", "kept", "-o", "raw"), LINES + "later\n")
        # The restored tier still lists the old records, which keeps the shard closed.
        wait_for(lambda: "delete it again" in restored.run("read", "tiered", timeout="300ms").stderr, restored.log)
        restored.logctl("backups", "create", store)
        # These commands must not wait for the closed shard.
        self.assertIn("delete it again", restored.run("streams", "describe", "tiered", timeout="5m").stdout)
        self.assertRegex(restored.run("streams", "ls", timeout="5m").stdout, r"kept .* 101 ")
        restored.logctl("streams", "delete", "tiered", "--now", "--yes", timeout="5m")


if __name__ == "__main__":
    secrets_test.PROGRAMS = pathlib.Path(sys.argv.pop(1)).resolve()
    unittest.main()
