"""Tests that `logctl follow` reads the files that were rotated and compressed before it saw them."""

import gzip
import json
import os
import pathlib
import shutil
import signal
import subprocess
import tempfile

from node_case import NodeCase, main
from node import freeze


class Renamed(NodeCase):
    def setUp(self):
        self.root = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.log, self.state = self.root / "app.log", self.root / "state"
        self.log.touch()
        self.glob = self.log
        self.lines = []
        self.rotations = 0

    def tick(self):
        """Waits until the clock of the file system has advanced."""
        clock = self.root / "clock"
        clock.touch()
        before = clock.stat().st_mtime_ns
        while clock.stat().st_mtime_ns == before:
            clock.touch()

    def write(self, count=3):
        self.tick()
        lines = [f"line {len(self.lines) + i} {'x' * 200}\n" for i in range(count)]
        self.lines += lines
        with self.log.open("a") as log:
            log.writelines(lines)

    def move(self, rotated):
        self.log.rename(rotated)

    def rotate(self):
        self.rotations += 1
        rotated = self.root / f"app.log.{9 - self.rotations}"
        self.move(rotated)
        self.log.write_text("")
        return rotated

    def compress(self, file, keeps_time=True):
        """Writes two gzip members, as parallel compressors do."""
        self.tick()
        text, archive = file.read_bytes(), pathlib.Path(f"{file}.gz")
        archive.write_bytes(gzip.compress(text[:99]) + gzip.compress(text[99:]))
        if keeps_time:
            shutil.copystat(file, archive)
        file.unlink()
        return archive

    def follow(self):
        """Checks that the stream then has each line once and in order. Returns the agent's messages."""
        done = self.run_logctl("follow", self.glob, self.root.name, "--create", "--once", "--state-file", self.state)
        self.assertEqual(done.returncode, 0, done.stderr)
        stored = self.logctl("read", self.root.name, "-o", "raw")
        self.assertEqual(stored.count("\n"), len(self.lines), done.stderr)
        self.assertEqual(stored, "".join(self.lines))
        return done.stderr

    def test_archives_are_read_before_plain_files(self):
        self.write(500)
        self.follow()
        for count in 3000, 0, 3:
            self.write(count)
            self.compress(self.rotate())
        self.write()
        plain = self.rotate()
        self.write()
        self.assertNotIn("missing", self.follow())
        self.compress(plain, keeps_time=False)
        self.assertNotIn("missing", self.follow())

    def test_file_that_was_empty_at_the_stop(self):
        self.follow()
        for _ in range(2):
            self.write()
            self.compress(self.rotate())
            self.follow()
        self.follow()

    def test_files_from_before_the_first_run_stay_unread(self):
        self.write()
        self.compress(self.rotate())
        old = self.root / "app.log.old"
        old.write_text("old\n")
        self.lines = []
        self.write()
        self.follow()
        self.compress(old, keeps_time=False)
        self.write()
        self.compress(self.rotate(), keeps_time=False)
        self.follow()

    def test_run_that_stopped_within_an_archive_is_continued(self):
        self.write()
        self.follow()
        self.write(500)
        self.compress(self.rotate())
        self.follow()
        state = json.loads(self.state.read_text())
        archive, = (file for file in state["files"] if "compression" in file)
        archive["position"] = len("".join(self.lines[:300]))
        self.state.write_text(json.dumps(state))
        self.lines += self.lines[300:]
        self.write()
        self.compress(self.rotate())
        self.follow()

    def test_file_that_was_found_under_its_rotated_name_is_not_repeated(self):
        self.glob = f"{self.log}*"
        self.write()
        self.follow()
        self.compress(self.rotate())
        self.write()
        plain = self.rotate()
        self.log.unlink()
        self.follow()
        self.compress(plain.rename(self.root / "app.log.9"))
        self.write()
        self.follow()

    def test_archive_that_is_older_than_the_last_line_seen(self):
        """logrotate gives it the time that the log had before the prerotate script."""
        self.write()
        noted = self.log.stat().st_mtime_ns
        self.write()
        self.follow()
        self.write()
        os.utime(self.compress(self.rotate()), ns=(noted, noted))
        self.follow()

    def test_rotations_between_two_scans_of_a_running_agent(self):
        self.follow()
        agent = self.enterContext(subprocess.Popen(
            [self.programs / "logctl", "--token-file", self.directory / "data/token", "--endpoints",
             self.node.endpoint, "follow", self.log, self.root.name, "--state-file", self.state]))
        self.addCleanup(agent.kill)
        for rotations in 0, 1, 3:
            freeze(agent)
            for _ in range(rotations):
                self.write()
                self.compress(self.rotate())
            self.write()
            agent.send_signal(signal.SIGCONT)
            self.wait_until(lambda: self.lines[-1] in self.logctl("read", self.root.name, "-o", "raw"),
                            "the last line is stored")
        agent.terminate()
        agent.wait()
        self.follow()

    def test_corrupt_archive_is_reported(self):
        self.write()
        self.follow()
        self.write()
        archive = self.compress(self.rotate())
        archive.write_bytes(archive.read_bytes()[:-1])
        del self.lines[3:]
        self.assertIn("is not an intact gzip file", self.follow())


class Copied(Renamed):
    def move(self, rotated):
        shutil.copyfile(self.log, rotated)


if __name__ == "__main__":
    main()
