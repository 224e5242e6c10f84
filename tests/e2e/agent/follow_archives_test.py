"""`logctl follow` reads the files that were rotated and compressed before it saw them."""

import gzip
import json
import os
import pathlib
import shutil
import signal

import pytest

from tests.harness import freeze, wait_until


class Log:
    """A log file that is rotated with `move`, and the lines that its stream should have."""

    def __init__(self, node, root, stream, move):
        self.node, self.root, self.stream, self.move = node, root, stream, move
        self.path = self.glob = root / "app.log"
        self.path.touch()
        self.state, self.lines, self.rotations = root / "state", [], 0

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
        with self.path.open("a") as file:
            file.writelines(lines)

    def rotate(self):
        self.rotations += 1
        rotated = self.root / f"app.log.{9 - self.rotations}"
        self.move(self.path, rotated)
        self.path.write_text("")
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
        """Checks that the stream then has each line once and in order. Returns the messages."""
        done = self.node.run_logctl("follow", self.glob, self.stream, "--create", "--once",
                                    "--state-file", self.state)
        assert done.returncode == 0, done.stderr
        stored = self.node.logctl("read", self.stream, "-o", "raw")
        assert stored.count("\n") == len(self.lines), done.stderr
        assert stored == "".join(self.lines)
        return done.stderr


@pytest.fixture(params=[os.rename, shutil.copyfile], ids=["renamed", "copied"])
def log(node, root, stream, request):
    return Log(node, root, stream, request.param)


def test_archives_are_read_before_plain_files(log):
    log.write(500)
    log.follow()
    for count in 3000, 0, 3:
        log.write(count)
        log.compress(log.rotate())
    log.write()
    plain = log.rotate()
    log.write()
    assert "missing" not in log.follow()
    log.compress(plain, keeps_time=False)
    assert "missing" not in log.follow()


def test_file_that_was_empty_at_the_stop(log):
    log.follow()
    for _ in range(2):
        log.write()
        log.compress(log.rotate())
        log.follow()
    log.follow()


def test_files_from_before_the_first_run_stay_unread(log):
    log.write()
    log.compress(log.rotate())
    old = log.root / "app.log.old"
    old.write_text("old\n")
    log.lines = []
    log.write()
    log.follow()
    log.compress(old, keeps_time=False)
    log.write()
    log.compress(log.rotate(), keeps_time=False)
    log.follow()


def test_run_that_stopped_within_an_archive_is_continued(log):
    log.write()
    log.follow()
    log.write(500)
    log.compress(log.rotate())
    log.follow()
    state = json.loads(log.state.read_text())
    archive, = (file for file in state["files"] if "compression" in file)
    archive["position"] = len("".join(log.lines[:300]))
    log.state.write_text(json.dumps(state))
    log.lines += log.lines[300:]
    log.write()
    log.compress(log.rotate())
    log.follow()


def test_file_that_was_found_under_its_rotated_name_is_not_repeated(log):
    log.glob = f"{log.path}*"
    log.write()
    log.follow()
    log.compress(log.rotate())
    log.write()
    plain = log.rotate()
    log.path.unlink()
    log.follow()
    log.compress(plain.rename(log.root / "app.log.9"))
    log.write()
    log.follow()


def test_archive_that_is_older_than_the_last_line_seen(log):
    """logrotate gives it the time that the log had before the prerotate script."""
    log.write()
    noted = log.path.stat().st_mtime_ns
    log.write()
    log.follow()
    log.write()
    os.utime(log.compress(log.rotate()), ns=(noted, noted))
    log.follow()


def test_rotations_between_two_scans_of_a_running_agent(cluster, node, log):
    log.follow()
    agent = cluster.spawn(*node.command("follow", log.path, log.stream, "--state-file", log.state))
    for rotations in 0, 1, 3:
        freeze(agent)
        for _ in range(rotations):
            log.write()
            log.compress(log.rotate())
        log.write()
        agent.send_signal(signal.SIGCONT)
        wait_until(lambda: log.lines[-1] in node.logctl("read", log.stream, "-o", "raw"),
                   "the last line is stored")
    agent.terminate()
    agent.wait()
    log.follow()


def test_corrupt_archive_is_reported(log):
    log.write()
    log.follow()
    log.write()
    archive = log.compress(log.rotate())
    archive.write_bytes(archive.read_bytes()[:-1])
    del log.lines[3:]
    assert "is not an intact gzip file" in log.follow()
