#!/usr/bin/env -S python3 -B
"""Checks that this build reads what every release has written, on each architecture.

record.py describes the files.

    tests/compatibility/golden_test.py build/dev/bin [-k 1.0.0]
"""

import json
import os
import pathlib
import shutil
import sys
import tempfile
import time
import unittest
import unittest.mock

from cluster import FOLLOWED_FILE, GOLDEN, Cluster, contents_of, json_lines, output_of, run, runnable, wait_until

PROGRAMS = runnable(pathlib.Path(sys.argv.pop(1)).resolve())
LOGIN = ["--login-file", "login"]
# libfaketime would also shift the absolute deadlines of Asio's monotonic timerfd, and so stall reactors.
EARLIER_CLOCK = """
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

int clock_gettime(clockid_t clock, struct timespec* now) {
  const int result = syscall(SYS_clock_gettime, clock, now);
  if (clock == CLOCK_REALTIME) now->tv_sec -= AGE_SECONDS;
  return result;
}

time_t time(time_t* out) {
  struct timespec now;
  clock_gettime(CLOCK_REALTIME, &now);
  if (out) *out = now.tv_sec;
  return now.tv_sec;
}
"""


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

    def check_outputs(self, outputs):
        for each in outputs:
            self.assert_lines(self.cluster.lasting_json(*each["command"], login=LOGIN), each["output"], each["command"])

    def check_contents(self):
        self.check_outputs(self.expected["outputs"])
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

    def check_backup(self, name, verify_flags=(), restore_flags=(), node_flags=()):
        token = shutil.copy(self.directory / "node1/data/token", self.directory)
        shutil.rmtree(self.directory / "node1/data")
        output_of(run(PROGRAMS / "logctl", *LOGIN, "backups", "verify", self.directory / name,
                      *verify_flags, cwd=self.directory))
        output_of(run(PROGRAMS / "logd", "restore", self.directory / name, "--data", "node1/data",
                      "--token-file", token, "--old-cluster-is-gone", *restore_flags, cwd=self.directory))
        self.start(1, "--audit-retention", "forever", *node_flags)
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
    def start_nodes(self, *flags):
        # Without compression, the searches also read the recorded search indexes.
        self.start(3, "--config", self.directory / "logd.toml", "--compress-segments=false", *flags)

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


class Level2(Release):
    """The releases since 1.1."""

    def start_nodes(self):
        super().start_nodes("--backup-url", self.directory / "tier")
        # A backup does not have the times of trims.
        self.check_outputs(self.expected["trims"])

    def check_contents(self):
        super().check_contents()
        for path, reply in self.expected["replies"].items():
            self.assert_lines([json.loads(self.cluster.https(path))], [reply], path)
        for stream, count in self.expected.get("offloaded", {}).items():
            self.assertEqual(self.cluster.offloaded_records(stream), count, stream)

    def check_backup(self, name, verify_flags=(), restore_flags=()):
        if name != "tier":
            shutil.rmtree(self.directory / "tier")
        key = ["--backup-key-file", self.directory / "backup.key"] if restore_flags else []
        super().check_backup(name, verify_flags, restore_flags, ["--backup-url", self.directory / name, *key])

    def test_commands_are_replayed(self):
        for node in self.directory.glob("node?"):
            for name in "state", "snapshots":
                shutil.rmtree(node / "data" / name)
            (node / "earlier-snapshots").rename(node / "data/snapshots")
        self.start_nodes()
        self.check_contents()

    def test_tier_is_restored(self):
        self.check_backup("tier")

    def test_untiered_backup_is_restored(self):
        self.expected = self.expected["untiered"]
        self.check_backup("untiered")

    def test_tier_survives_new_backups_and_expiry(self):
        tier = self.directory / "tier"
        # Expiry spares new objects.
        for path in tier.glob("*/data/*"):
            os.utime(path, (1, 1))
        self.start_nodes()
        done = self.cluster.run("backups", "create", tier, "--retention", "1ms")
        output_of(done)
        self.assertRegex(done.stderr, r"deleted \d+ old backup")
        self.cluster.logctl("backups", "verify", tier)
        self.check_contents()

    def test_retention_marker_stops_the_default_expiry(self):
        self.start(3, "--backup-url", self.directory / "tier", "--backup-interval", "3s")
        wait_until(lambda: any("was last set to forever" in (node.directory / "log").read_text()
                               for node in self.cluster.nodes), "a node declines to expire backups")

    def test_ingest_rules_apply(self):
        self.start_nodes()
        for phase in self.expected["phases"]:
            self.cluster.logctl("streams", "create", f"web-{phase}")
            self.cluster.https(f"/v1/streams/web-{phase}/records", b"healthz\npin=1234\n")
            self.assertRegex(self.cluster.logctl("read", f"web-{phase}", "-o", "raw"), r"\Apin=[^\d\n]+\n\Z")

    def set_clock_back(self):
        """Lets the programs of this test continue at the end of the recording."""
        compiler = next(pathlib.Path("/usr/bin").glob("clang-[0-9]*"), None)
        sanitized = b"__sanitizer_print_stack_trace" in (PROGRAMS / "logd").read_bytes()
        if not compiler or sanitized or "libc.so" not in run("ldd", PROGRAMS / "logd").stdout:
            self.skipTest("needs clang, and dynamically linked programs without a sanitizer")
        library = self.directory / "clock.so"
        output_of(run(compiler, f"-DAGE_SECONDS={int(time.time() - self.expected['time'])}", "-shared", "-fPIC",
                      "-o", library, "-xc", "-", stdin=EARLIER_CLOCK))
        self.enterContext(unittest.mock.patch.dict(os.environ, LD_PRELOAD=str(library)))

    def test_state_that_expires_is_kept_until_then(self):
        self.set_clock_back()
        self.start_nodes()
        for each in self.expected["rule_states"]:
            self.check_series(each["command"], each["series"])
        # The token claims the role "former" too, which the user's newest token lacked.
        for phase in self.expected["phases"]:
            user = self.cluster.logctl("whoami", login=self.cluster.jwt_login(f"{phase}.jwt"))
            self.assertEqual([role in user for role in ("staff", "current", "former")], [True, True, False], user)

    def check_series(self, command, series):
        def status():
            return self.cluster.json(*command)[0]["status"]

        wait_until(lambda: status()["last_evaluation"], "the rule's state is loaded")
        loaded = status()["last_evaluation"]
        wait_until(lambda: (status()["last_evaluation"] or "") > loaded, "the rule is evaluated")
        self.assert_lines(status()["series"], series, command)


def tests_of(golden):
    if golden.parent.name == "pre-1.0":
        return Prerelease
    # The version cannot tell, because a build has that of the last release until the next one.
    return Level2 if "tier/" in output_of(run("tar", "-tf", golden)).split() else Release


def load_tests(loader, suite, _):
    for golden in sorted(pathlib.Path(os.environ.get("LIGNUM_GOLDEN", GOLDEN)).glob("*/*.tar.xz")):
        version = golden.parent.name
        tests = tests_of(golden)
        name = f"{version}-{golden.name.removesuffix('.tar.xz')}"
        suite.addTests(loader.loadTestsFromTestCase(
            type(name, (tests, unittest.TestCase), {"golden": golden, "maxDiff": None})))
    return suite


if __name__ == "__main__":
    unittest.main(verbosity=2)
