#!/usr/bin/env -S python3 -B
"""Requests with a time limit of their own, when they reach offloaded records.

    tests/e2e/tier/tier_readers_test.py build/dev/bin
"""

import json
import re
import urllib.error

from node_case import NodeCase, main

BATCHES = 20


class OffloadedCase(NodeCase):
    flags = ("--backup-url", "{directory}/backups", "--backup-interval", "1s", "--audit-mode", "on")

    def setUp(self):
        self.logctl("streams", "create", "app", "--shards", "1", "--local-retention", "0s")
        for _ in range(BATCHES):
            self.node.request("/v1/streams/app/records", b"kept\nsecret\n", {"Content-Type": "text/plain"})
        self.wait_until(lambda: self.offloaded() == 2 * BATCHES, "all records are offloaded")

    def offloaded(self):
        return self.logctl_json("streams", "describe", "app")[0]["shards"][0]["tier"]["offloaded_records"]


class Outage(OffloadedCase):
    def test_chart_fails_and_lag_stays_known(self):
        self.logctl("consumers", "seek", "billing", "app", "--from", "start")
        self.node.stop()
        (self.directory / "backups").rename(self.directory / "unmounted")
        self.node.restart()
        self.assertEqual(self.logctl_json("consumers", "ls")[0]["lag_records"], 2 * BATCHES)
        with self.assertRaises(urllib.error.HTTPError) as failure:
            self.node.request("/v1/streams/app/counts?step=10s")
        self.assertEqual(failure.exception.code, 503)
        self.assertIn(b"cannot read offloaded records", failure.exception.read())


class StoreErrors(OffloadedCase):
    def test_reader_does_not_see_the_messages_of_the_store(self):
        self.logctl("users", "add", "ada", "--admin")
        login = self.directory / "eve"
        login.touch(0o600)
        login.write_text(self.logctl("users", "add", "eve", "--read", "app"))
        self.node.stop()
        store = self.directory / "backups"
        store.rename(self.directory / "unmounted")
        store.touch()
        self.node.restart()

        def backup_error(**options):
            status = json.loads(self.run_logctl("cluster", "status", "-o", "json", **options).stdout)
            return status["nodes"][0]["backup"].get("error", "")

        self.wait_until(lambda: str(store) in backup_error(), "a backup has failed")
        with self.subTest("status"):
            self.assertIn("only administrators", backup_error(login=login))
        key = re.search(r":(lgn_[^@]+)@", login.read_text())[1]
        with self.assertRaises(urllib.error.HTTPError) as failure:
            self.node.request("/v1/streams/app/counts?step=10s", headers={"Authorization": f"Bearer {key}"})
        message = failure.exception.read().decode()
        self.assertIn("cannot read offloaded records", message)
        self.assertNotIn(str(store), message)


class MovedShard(OffloadedCase):
    def test_error_names_the_store(self):
        def group():
            return self.logctl_json("streams", "describe", "app")[0]["shards"][0]["group"]

        target = 3 - group()
        self.logctl("shards", "move", "app/0", "--to", str(target))
        self.wait_until(lambda: group() == target, "the shard has moved")
        self.node.stop()
        (self.directory / "backups").rename(self.directory / "unmounted")
        self.node.restart()
        with self.assertRaises(urllib.error.HTTPError) as failure:
            self.node.request("/v1/streams/app/records?query=kept%7Cstats+count()")
        message = failure.exception.read().decode()
        self.assertRegex(message, "records of this shard: .*cannot read offloaded records")
        self.assertNotIn("does not respond", message)


class Erasure(OffloadedCase):
    def test_each_request_needs_few_downloads(self):
        self.logctl("erase", "app", "--text", "secret", "--yes")
        self.assertEqual(self.logctl("read", "app", "-o", "raw"), "kept\n" * BATCHES)
        self.wait_until(lambda: len(self.logctl_json("audit", 'action="erase records" outcome=done')) >= 2,
                        "the audit log shows two requests")


if __name__ == "__main__":
    main()
