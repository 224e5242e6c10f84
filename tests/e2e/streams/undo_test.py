#!/usr/bin/env -S python3 -B
"""Deletions that can be undone, through every front end of a real node.

    tests/e2e/streams/undo_test.py build/dev/bin
"""

import subprocess
import time

from node_case import NodeCase, main
from tests.harness.kafka import SET, Admin

LINES = "".join(f"line {number}\n" for number in range(100))


class UndoCase(NodeCase):
    flags = ("--streams-shards", "2")

    def fill(self, stream, text=LINES, **options):
        self.logctl("append", stream, "--create", "--key", "k", "--raw", stdin=text, **options)

    def lines(self, stream, **options):
        return self.logctl("read", stream, "-o", "raw", **options)

    def deleted(self, prefix, **options):
        listed = self.logctl_json("streams", "ls", "--deleted", **options)
        return [stream["name"] for stream in listed if stream["name"].startswith(prefix + "~")]

    def assert_refused(self, command, why, **options):
        done = self.run_logctl(*command.split(), **options)
        self.assertNotEqual(done.returncode, 0)
        self.assertIn(why, done.stderr)


class Undo(UndoCase):
    def test_deleted_stream_is_gone_until_it_returns_with_its_cursors(self):
        self.fill("app")
        before = self.logctl("read", "app", "-o", "json", "--group", "readers")
        self.assert_refused("streams delete app", "later purges its 100 records")
        self.assertIn("logctl streams undo app", self.run_logctl("streams", "delete", "app", "--yes").stderr)
        self.assert_refused("read app", "does not exist")
        self.assertNotIn("app", self.logctl("streams", "ls") + self.logctl("consumers", "describe", "readers"))
        kafka = Admin(self.node.endpoint)
        self.addCleanup(kafka.file.close)
        self.assertNotIn("app", str(kafka.metadata()) + str(kafka.committed_topics("readers")))
        [name] = self.deleted("app")
        self.assertEqual(self.lines(name), LINES)
        self.assertNotEqual(self.run_logctl("append", name, stdin="late\n").returncode, 0)
        self.assertIn("back with 100 records", self.run_logctl("streams", "undo", "app").stderr)
        self.assertEqual(self.logctl("read", "app", "-o", "json"), before)
        self.assertEqual(self.logctl("read", "app", "--group", "readers"), "")

    def test_new_stream_gives_the_name_back_and_its_writer_is_told(self):
        self.fill("busy")
        self.logctl("streams", "delete", "busy", "--yes")
        writer = self.enterContext(subprocess.Popen(
            [self.programs / "logctl", "-q", "--endpoints", self.node.endpoint, "append", "busy", "--create", "--raw",
             "--key", "new"],
            stdin=subprocess.PIPE, text=True))
        print("interim", file=writer.stdin, flush=True)
        self.wait_until(lambda: self.run_logctl("read", "busy").stdout, "the writer creates the stream")
        self.assert_refused("streams undo busy", "--replace")
        self.assert_refused("streams delete busy --now --yes", "purge it with 'logctl streams delete busy~")
        advice = self.run_logctl("streams", "undo", "busy", "--replace").stderr
        [interim] = self.deleted("busy")
        self.assertIn(f"logctl read {interim} -o json | logctl append busy --records", advice)
        self.logctl("append", "busy", "--records", stdin=self.logctl("read", interim, "-o", "json"))
        print("after", file=writer.stdin, flush=True)
        writer.stdin.close()
        # It fails unless the writer has already noticed the swap, but must not be lost silently.
        stored = {0: "after\n", 3: ""}[writer.wait(timeout=60)]
        self.assertEqual(self.lines("busy"), LINES + "interim\n" + stored)
        self.assertEqual(self.logctl_json("read", "busy")[100]["key"], "new")

    def test_erasure_reaches_deleted_streams(self):
        for command, name in ("secret-a", "secret-a"), ("secret-*", "secret-b"):
            self.fill(name, "before\nhunter2\nafter\n")
            self.logctl("streams", "delete", name, "--yes")
            self.assertIn("erased 1 record", self.run_logctl("erase", command, "--text", "hunter2", "--yes").stderr)
            self.logctl("streams", "undo", name)
            self.assertEqual(self.lines(name), "before\nafter\n")

    def test_lower_retention_waits_unless_it_is_forced(self):
        self.fill("typo")
        time.sleep(1.2)
        said = self.run_logctl("-q", "streams", "set", "typo", "--retention", "1s", "--yes").stderr
        self.assertIn("older than 1 second (about 100 of 100)", said)
        self.assertIn("lower one pending", self.logctl("streams", "ls"))
        file = self.directory / "typo.yaml"
        file.write_text("streams: [{name: typo, retention: 1s}]")
        self.logctl("apply", "-f", file)
        self.logctl("streams", "undo", "typo")
        self.assertIn("older than 1 second", self.logctl("apply", "-f", file))
        self.assert_refused("streams set typo --retention 1s --now", "add --yes")
        self.assert_refused("streams set typo --config retention.ms=1000", "add --yes")
        self.assertEqual(self.lines("typo"), LINES)
        self.logctl("streams", "set", "typo", "--retention", "1s", "--now", "--yes")
        self.wait_until(lambda: self.lines("typo") == "", "retention deletes")

    def test_retention_of_a_topic_keeps_its_meaning(self):
        self.fill("topic")
        kafka = Admin(self.node.endpoint)
        self.addCleanup(kafka.file.close)
        self.assertEqual(kafka.change("topic", ("retention.ms", SET, "1")), (0, ""))
        self.wait_until(lambda: self.lines("topic") == "", "retention deletes")


class Window(UndoCase):
    def test_one_setting_changes_the_wait(self):
        self.assert_refused("settings set streams.undo 1h", "the cluster has limits.disk_default, limits.disk_min, streams.undo_window")
        self.assert_refused("settings set streams.undo_window 24", "streams.undo_window: ")
        self.logctl("settings", "set", "streams.undo_window", "1s")
        self.assertIn("value: 1s", self.logctl("export"))
        self.fill("app")
        self.logctl("streams", "delete", "app", "--yes")
        self.wait_until(lambda: not self.deleted("app"), "the stream is purged")
        self.assert_refused("streams undo app", "nothing to undo")
        self.logctl("settings", "reset", "streams.undo_window")
        self.assertRegex(self.logctl("settings", "ls"), r"(?m)^streams\.undo_window +24h")


class Users(UndoCase):
    def test_only_managers_reach_a_deleted_stream_within_their_quota(self):
        def add_user(name, *flags, login=None):
            (self.directory / name).write_text(self.logctl("users", "add", name, *flags, login=login))
            return self.directory / name

        root = add_user("root", "--admin")
        reader = add_user("reader", "--read", "*", login=root)
        owner = add_user("owner", "--manage", "app", "--read", "app", "--write", "app", "--max-shards", "2", login=root)
        names = []
        for _ in range(5):
            self.fill("app", login=owner)
            self.logctl("streams", "delete", "app", "--yes", login=owner)
            names.append(max(self.deleted("app", login=owner), key=lambda name: int(name.split("~")[1])))
        self.assertCountEqual(self.deleted("app", login=root), names[1:])
        self.assertEqual(self.lines(names[2], login=owner), LINES)
        self.assertEqual(self.deleted("app", login=reader), [])
        for command in "read", "streams undo", "streams describe":
            self.assert_refused(f"{command} {names[2]}", "may not manage app", login=reader)
        self.assert_refused("settings set streams.undo_window 0s", "not an administrator", login=owner)


if __name__ == "__main__":
    main()
