#!/usr/bin/env -S python3 -B
"""The local retention and the figures of a tier, through every front end of a real node.

    tests/e2e/tier/tier_settings_test.py build/dev/bin
"""

import json
import subprocess

from node_case import NodeCase, main
from tests.harness.kafka import DEFAULT_SOURCE, DELETE, SET, Admin

HOUR = 3_600_000
OK = (0, "")


class SettingsCase(NodeCase):
    flags = ("--backup-url", "{directory}/backups", "--backup-interval", "1s", "--streams-shards", "1")

    def setUp(self):
        self.kafka = Admin(self.node.endpoint)
        self.addCleanup(self.kafka.file.close)

    def local(self, stream):
        return self.logctl_json("streams", "describe", stream)[0].get("local_retention_ms", "off")

    def assert_refused(self, command, why):
        done = self.run_logctl(*command.split())
        self.assertNotEqual(done.returncode, 0)
        self.assertIn(why, done.stderr)


class Settings(SettingsCase):
    def test_stream_becomes_tiered_and_ordinary_again(self):
        self.logctl("streams", "create", "app")
        self.assertEqual(self.local("app"), "off")
        self.assert_refused("streams create app --local-retention 1h", "local-retention forever, not 1h")
        for text, value in ("1h", HOUR), ("0s", 0), ("forever", None):
            self.logctl("streams", "set", "app", "--local-retention", text)
            self.assertEqual(self.local("app"), value)
        self.logctl("streams", "set", "app", "--evict", "after:0s", "--yes")
        self.assert_refused("streams set app --local-retention off", "at its disk limit delete")
        for _ in range(2):
            self.logctl("streams", "set", "app", "--local-retention", "off", "--yes")
            self.assertEqual(self.local("app"), "off")
        for _ in range(2):
            self.logctl("streams", "create", "plain", "--local-retention", "off")
        self.assertEqual(self.local("plain"), "off")
        self.assert_refused("streams create table --compact --local-retention 1h", "compacted")
        self.assertIn("raise --retention", self.run_logctl("streams", "set", "app", "--local-retention", "7d").stderr)

    def test_policy_reaches_existing_streams_and_export_is_stable(self):
        self.logctl("streams", "create", "k8s-old")
        self.logctl("streams", "create", "k8s-table", "--compact")
        file = self.directory / "policy.yaml"
        file.write_text("policies: [{name: k8s-*, local_retention: 120m}]")
        self.logctl("apply", "-f", file)
        self.logctl("streams", "create", "k8s-new")
        self.assertEqual([self.local("k8s-old"), self.local("k8s-new")], ["off", 2 * HOUR])
        self.assertIn("becomes tiered", self.logctl("apply", "-f", file, "--existing"))
        self.assertEqual([self.local("k8s-old"), self.local("k8s-table")], [2 * HOUR, "off"])
        self.logctl("policies", "set", "k8s-*", "--local-retention", "3h")
        file.write_text(exported := self.logctl("export"))
        self.assertIn("local_retention: 3h", exported)
        self.logctl("streams", "set", "k8s-*", "--local-retention", "forever")
        self.logctl("apply", "-f", file)
        self.assertEqual(self.logctl("export"), exported)

    def test_apply_turns_the_tier_off_once(self):
        self.logctl("streams", "create", "trial", "--local-retention", "1h")
        file = self.directory / "off.yaml"
        file.write_text("streams: [{name: trial, local_retention: 'off'}]")
        self.logctl("apply", "-f", file)
        self.assertEqual(self.local("trial"), "off")
        self.assertNotIn("local_retention", self.logctl("apply", "-f", file))

    def test_kafka_tools_do_not_stop_offloading_by_omission(self):
        settings = {"remote.storage.enable": "true", "local.retention.ms": str(HOUR)}
        self.assertEqual(self.kafka.create("topic", settings), OK)
        self.assertEqual(self.kafka.own_settings("topic"), settings)
        self.assertEqual(self.kafka.replace("topic", {"segment.ms": "100"}), OK)
        self.assertEqual(self.local("topic"), HOUR)
        self.assertEqual(self.kafka.change("topic", ("local.retention.ms", DELETE, None)), OK)
        self.assertIsNone(self.local("topic"))
        self.logctl("policies", "add", "topic", "--local-retention", "2h")
        self.assertEqual(self.kafka.change("topic", ("local.retention.ms", DELETE, None)), OK)
        self.assertEqual(self.local("topic"), 2 * HOUR)

    def test_offloaded_records_are_reported_everywhere(self):
        self.logctl("streams", "create", "cold", "--local-retention", "0s", "--evict", "after:1h")
        self.logctl("append", "cold", stdin="one\ntwo\n")
        self.wait_until(lambda: '"offloaded_records":2' in self.node.request("/v1/streams/cold"), "both are offloaded")
        tier = self.logctl_json("streams", "describe", "cold")[0]["shards"][0]["tier"]
        self.assertEqual(tier["unpublished_bytes"], 0)
        self.assertNotIn("unpublished_since", tier)
        listed, = json.loads(self.node.request("/v1/streams?counters=true&match=cold"))["streams"]
        self.assertEqual((listed["records"], listed["bytes"], listed["tier"]), (2, 0, tier))
        self.assertRegex(self.logctl("streams", "ls"), r"cold +1 +2 +0 B +[1-9].* never \(tiered\)")
        self.assertRegex(self.logctl("streams", "describe", "cold"), r"LAG\n0 +0 B +\d+ B +2 +0 B +-")
        self.assertRegex(self.node.request("/metrics"), r'lignum_raft_group_offloaded_bytes\{group="\d"\} [1-9]')
        self.assertEqual(self.logctl("read", "cold", "-o", "raw"), "one\ntwo\n")
        self.assert_refused("streams set cold --local-retention off --yes", "shard 0 has offloaded records")
        self.assertIn("frees no disk", self.run_logctl("streams", "trim", "cold/0", "--before", "1", "--dry-run").stderr)


class NodeDefault(SettingsCase):
    flags = (*SettingsCase.flags, "--streams-local-retention", "1h")

    def test_default_applies_to_new_streams_that_are_not_compacted(self):
        self.logctl("append", "app", "--create", stdin="one\n")
        self.logctl("streams", "create", "table", "--compact")
        self.assertEqual([self.local("app"), self.local("table")], [HOUR, "off"])
        for change in (SET, "5"), (DELETE, None):
            self.assertEqual(self.kafka.change("app", ("local.retention.ms", *change)), OK)
        self.assertEqual(self.kafka.settings("app")["local.retention.ms"], (str(HOUR), DEFAULT_SOURCE))

    def test_forever_overrides_the_default_and_makes_no_stream_tiered(self):
        file = self.directory / "forever.yaml"
        file.write_text("policies: [{name: hot-*, local_retention: forever}]\n"
                        "streams: [{name: applied, local_retention_ms: null}]")
        self.logctl("apply", "-f", file)
        self.logctl("append", "hot-logs", "--create", stdin="one\n")
        for verb in "create", "create", "set":
            self.logctl("streams", verb, "flag", "--local-retention", "forever")
        self.assertEqual(self.kafka.create("topic", {"local.retention.ms": "-2"}), OK)
        self.assertEqual(list(map(self.local, ["applied", "hot-logs", "flag", "topic"])), 4 * ["off"])
        again = self.run_logctl("apply", "-f", file)
        self.assertNotRegex(again.stdout + again.stderr, "hot-logs|local_retention")
        self.assertEqual(self.kafka.create("hot-topic", {"remote.storage.enable": "true"}), OK)
        self.assertIsNone(self.local("hot-topic"))
        self.logctl("streams", "create", "tiered")
        self.assert_refused("streams create tiered --local-retention forever", "1h, not forever")

    def test_default_needs_a_backup_location(self):
        done = subprocess.run([self.programs / "logd", "--data", self.directory / "other", *self.flags[-2:]],
                              capture_output=True, text=True, timeout=60, check=False)
        self.assertIn("set backup.url", done.stderr)


class Permissions(SettingsCase):
    def test_first_tiered_stream_needs_an_administrator(self):
        self.logctl("users", "add", "ada", "--admin")
        login = self.directory / "eve"
        login.touch(0o600)
        login.write_text(self.logctl("users", "add", "eve", "--manage", "eve-*"))
        self.logctl("streams", "create", "eve-old", "--local-retention", "forever", login=login)
        commands = [[*words.split(), "--local-retention", "1h"]
                    for words in ("streams create eve-new", "streams set eve-old", "policies add eve-*")]
        for command in commands:
            self.assertIn("ask an administrator", self.run_logctl(*command, login=login).stderr)
        self.logctl("streams", "create", "first", "--local-retention", "1h")
        for command in commands:
            self.logctl(*command, login=login)


if __name__ == "__main__":
    main()
