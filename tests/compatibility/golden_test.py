#!/usr/bin/env -S python3 -B
"""Checks that this build reads what every release has written, on each architecture.

record.py describes the files.

    tests/compatibility/golden_test.py build/dev/bin [-k 1.0.0]
"""

import json
import pathlib
import shutil
import sys
import tempfile
import unittest

from cluster import FOLLOWED_FILE, GOLDEN, Cluster, contents_of, json_lines, output_of, run, runnable

PROGRAMS = runnable(pathlib.Path(sys.argv.pop(1)).resolve())
LOGIN = ["--login-file", "login"]


def recorded_part(actual, recorded):
    """Removes the members that a later version has added. The fields of a record are data."""
    if isinstance(actual, dict) and isinstance(recorded, dict):
        return {name: actual.get(name) if name == "fields" else recorded_part(actual.get(name), member)
                for name, member in recorded.items()}
    if isinstance(actual, list) and isinstance(recorded, list):
        return list(map(recorded_part, actual, recorded)) + actual[len(recorded):]
    return actual


class Backups:
    """The tests of the archive `golden` that also apply to the one from before version 1.0."""

    golden = None

    def setUp(self):
        self.directory = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        output_of(run("tar", "--no-same-owner", "-xf", self.golden, "-C", self.directory))
        self.expected = json.loads((self.directory / "expected.json").read_bytes())

    def start(self, count, *flags):
        self.cluster = self.enterContext(Cluster(PROGRAMS, self.directory, flags))
        self.cluster.start(count)

    def assert_lines(self, actual, recorded, what):
        # Line by line, because a diff of thousands of records takes minutes.
        for number, (line, wanted) in enumerate(zip(actual, recorded)):
            self.assertEqual(recorded_part(line, wanted), wanted, f"line {number + 1} of {what}")
        self.assertEqual(len(actual), len(recorded), f"lines of {what}")

    def check_contents(self):
        for each in self.expected["outputs"]:
            self.assert_lines(self.cluster.json(*each["command"], login=LOGIN), each["output"], each["command"])
        self.cluster.logctl("audit", "verify", "--head", self.expected["audit_head"])

    def check_appends(self):
        for each in self.expected["outputs"]:
            if each["command"][:2] != ["streams", "describe"]:
                continue
            stream = each["output"][0]
            for shard in stream["shards"][:3]:
                name, end = f"{stream['name']}/{shard['shard']}", shard["end_offset"]
                self.cluster.logctl("append", name, "--expect-offset", str(end), "--key", "new", stdin="appended\n")
                last = self.cluster.json("tail", name, "-n", "1")[0]
                self.assertEqual((last["offset"], last["msg"]), (end, "appended"), name)

    def check_backup(self, name, verify_flags=(), restore_flags=()):
        token = shutil.copy(self.directory / "node1/data/token", self.directory)
        shutil.rmtree(self.directory / "node1/data")
        output_of(run(PROGRAMS / "logctl", *LOGIN, "backups", "verify", self.directory / name,
                      *verify_flags, cwd=self.directory))
        output_of(run(PROGRAMS / "logd", "restore", self.directory / name, "--data", "node1/data",
                      "--token-file", token, "--old-cluster-is-gone", *restore_flags, cwd=self.directory))
        self.start(1, "--audit-retention", "forever")
        self.check_contents()
        self.check_appends()

    def test_plain_backup_is_restored(self):
        self.check_backup("plain")

    def test_encrypted_backup_is_restored(self):
        self.check_backup("encrypted", ["--key-file", "backup.key"], ["--backup-key-file", "backup.key"])


class Prerelease(Backups):
    def test_data_directory_is_refused_unchanged(self):
        data = self.directory / "refused"
        (data / "LOCK").touch()
        before = contents_of(data)
        done = run(PROGRAMS / "logd", "--data", data, "--listen", "127.0.0.1:0")
        self.assertNotEqual(done.returncode, 0)
        self.assertRegex(done.stderr, "from before version 1.0; make a backup .* 'logd restore'")
        self.assertEqual(contents_of(data), before)


class Release(Backups):
    def start_nodes(self):
        # Without compression, the searches also read the recorded search indexes.
        self.start(3, "--config", self.directory / "logd.toml", "--compress-segments=false")

    def verify_nodes(self):
        """Returns the kinds of findings in the data directories."""
        return {kind for data in self.directory.glob("node?/data")
                for kind, count in json_lines(output_of(run(
                    PROGRAMS / "logctl", "verify", data, "-o", "json")))[-1]["findings"].items() if count}

    def test_cluster_recovers_and_continues(self):
        # The kill may also have left a segment that is not in the manifest yet.
        self.assertEqual(self.verify_nodes() - {"orphan"}, {"torn"})
        self.start_nodes()
        self.check_contents()
        numbers = self.cluster.logctl("read", "killed", "-o", "raw").split()
        self.assertGreaterEqual(len(numbers), self.expected["acknowledged"])
        self.assertTrue(numbers == [str(n) for n in range(len(numbers))], "lost or repeated records")
        self.check_appends()
        self.cluster.logctl("verify", "--cluster")
        for node in self.cluster.nodes:
            node.stop()
        self.assertEqual(self.verify_nodes() - {"orphan"}, set())

    def test_state_is_rebuilt_from_snapshot_files(self):
        for checkpoints in self.directory.glob("node?/data/state"):
            shutil.rmtree(checkpoints)
        self.start_nodes()
        self.check_contents()

    def test_clients_resume(self):
        self.start_nodes()
        for check in self.check_context, self.check_cursors, self.check_producer, self.check_agents:
            with self.subTest(check.__name__):
                check()

    def check_context(self):
        self.assertRegex(self.cluster.logctl("whoami", login=["--context", "golden"]), r"^ada\b")

    def check_cursors(self):
        self.assert_lines(self.cluster.json("read", "app", "--cursor-file", self.directory / "cursor"),
                          self.expected["after_cursor"], "the read after the cursor")
        rest = self.cluster.https(f"/v1/streams/wide/records?after={self.expected['time_cursor']}")
        self.assert_lines(json_lines(rest), self.expected["after_time_cursor"], "the read after the time cursor")

    def check_producer(self):
        path = f"/v1/streams/retried/records?producer={self.expected['producer']}&sequence="
        self.assertTrue(json.loads(self.cluster.https(path + "0", b"first")).get("duplicate"))
        self.cluster.https(path + "1", b"second")
        self.assertEqual(self.cluster.logctl("read", "retried", "-o", "raw"), "first\nsecond\n")

    def check_agents(self):
        """The extracted file has a new inode, so the agent must recognize it by its path and hashes."""
        followed = self.directory / "followed.log"
        with followed.open("a") as file:
            file.write("new line\n")
        # An agent that cannot use its state file looks for the positions in the records of its host.
        # The first run has another host, so that it depends on the file; the second has no file.
        for stream, state, host in ("agent", "positions.json", "other"), ("agent-stateless", "corrupt", "golden"):
            (self.directory / "corrupt").write_text("{")
            self.cluster.logctl("follow", FOLLOWED_FILE, stream, "--once", "-F", f"host={host}",
                                "--state-file", self.directory / state)
            self.assertEqual(self.cluster.logctl("read", stream, "-o", "raw"), followed.read_text(), stream)

    def test_settings_file_is_valid(self):
        output_of(run(PROGRAMS / "logd", "check-config", "--config", self.directory / "logd.toml"))


def load_tests(loader, suite, _):
    for golden in sorted(GOLDEN.glob("*/*.tar.xz")):
        version = golden.parent.name
        tests = Prerelease if version == "pre-1.0" else Release
        name = f"{version}-{golden.name.removesuffix('.tar.xz')}"
        suite.addTests(loader.loadTestsFromTestCase(
            type(name, (tests, unittest.TestCase), {"golden": golden, "maxDiff": None})))
    return suite


if __name__ == "__main__":
    unittest.main(verbosity=2)
