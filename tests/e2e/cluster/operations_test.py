"""Operator procedures on real processes: shrinking, drains, tunnels, and the agent after a restore.

Usage: operations_test.py PROGRAMS [TEST...]
"""

import contextlib
import fcntl
import os
import pathlib
import shutil
import signal
import socket
import struct
import subprocess
import sys
import tempfile
import threading
import time
import unittest

JOURNAL_WRITER = pathlib.Path("/usr/lib/systemd/systemd-journal-remote")


def wait_for(condition, describe=lambda: ""):
    deadline = time.monotonic() + 60
    while not (result := condition()):
        if time.monotonic() > deadline:
            raise AssertionError(f"timed out: {describe()}")
        time.sleep(0.1)
    return result


def relay(listener, family, target):
    """Connects every client of the listener to the target, as `ssh -L` does."""
    def copy(source, sink):
        with contextlib.suppress(OSError):
            while data := source.recv(65536):
                sink.sendall(data)
        with contextlib.suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)
        source.close()

    def accept():
        with contextlib.suppress(OSError):
            while True:
                near, far = listener.accept()[0], socket.socket(family)
                far.connect(target)
                for ends in (near, far), (far, near):
                    threading.Thread(target=copy, args=ends, daemon=True).start()

    threading.Thread(target=accept, daemon=True).start()


def run_in_tunnel(port, path, *command):
    """Runs in a new network namespace, whose only open port leads to the Unix socket `path`."""
    set_flags, up = 0x8914, 1
    fcntl.ioctl(socket.socket(), set_flags, struct.pack("16sh22x", b"lo", up))
    relay(socket.create_server(("127.0.0.1", int(port))), socket.AF_UNIX, path)
    return subprocess.run(command, check=False).returncode


class ClusterCase(unittest.TestCase):
    def setUp(self):
        self.directory = pathlib.Path(tempfile.mkdtemp())
        self.addCleanup(shutil.rmtree, self.directory)
        self.nodes, self.addresses = {}, {}

    def spawn(self, command, log):
        with (self.directory / log).open("wb") as output:
            process = subprocess.Popen(command, stdout=output, stderr=output)
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        return process

    def text(self, name):
        return (self.directory / name).read_text()

    def start(self, number, join=None):
        port = self.directory / f"port{number}"
        port.unlink(missing_ok=True)
        self.nodes[number] = self.spawn(
            [PROGRAMS / "logd", "--data", self.directory / f"data{number}", "--http", "off",
             "--listen", self.addresses.get(number, "127.0.0.1:0"), "--port-file", port,
             *(["--join", self.addresses[join]] if join else [])], f"log{number}")
        wait_for(lambda: port.exists() and "ready: " in self.text(f"log{number}"),
                 lambda: self.text(f"log{number}"))
        self.addresses[number] = "127.0.0.1:" + port.read_text().strip().rpartition(":")[2]

    def kill(self, number):
        process = self.nodes.pop(number)
        process.kill()
        process.wait()

    def command(self, *arguments):
        endpoints = ",".join(self.addresses[number] for number in self.nodes)
        return [PROGRAMS / "logctl", "--endpoints", endpoints, *map(str, arguments)]

    def run_command(self, command, text="", fails=False):
        """Returns standard output, or standard error of a command that must fail."""
        result = subprocess.run(command, input=text, capture_output=True, text=True, timeout=120,
                                check=False)
        if fails is not None:
            self.assertEqual(result.returncode != 0, fails, result.stdout + result.stderr)
        return result.stderr if fails else result.stdout

    def logctl(self, *arguments, **options):
        return self.run_command(self.command(*arguments), **options)

    def status(self):
        return self.logctl("cluster", "status", fails=None)

    def is_settled(self):
        status = self.status()
        return "can lose 1 of them" in status and "ERROR" not in status and "replica_moving" not in status

    def grow(self, *numbers):
        first = next(iter(self.nodes))
        for number in numbers:
            self.start(number, join=first)
        wait_for(self.is_settled, self.status)


class Membership(ClusterCase):
    def test_three_nodes_become_one_and_three_again(self):
        self.start(1)
        self.grow(2, 3)
        self.logctl("append", "app", "--create", text="one\n")
        self.kill(1)
        self.logctl("nodes", "rm", 1, "--yes")
        self.assertIn("node 1 (removed) keeps its vote", self.status())
        running = subprocess.run(self.command("nodes", "rm", 3, "--yes"), capture_output=True, text=True,
                                 timeout=60, check=False)
        self.assertEqual(running.returncode, 6, running.stderr)
        self.assertIn("run 'logctl nodes drain 3'", running.stderr)

        self.kill(3)
        self.assertIn(f"no quorum without node 1 (removed) and node 3 ({self.addresses[3]})", self.status())
        self.start(3)

        self.logctl("nodes", "drain", 3)
        self.assertRegex(self.status(), "(?s)shrinking to one node.*Stop it and run 'logctl nodes rm 3'")
        self.kill(3)
        self.assertRegex(self.status(), "(?s)shrinking to one node.*It is drained. .* 'logctl nodes rm 3'")
        self.logctl("nodes", "rm", 3, "--yes")
        self.kill(2)
        self.start(2)
        self.logctl("append", "app", text="two\n")
        self.grow(4, 5)
        self.kill(2)
        self.assertEqual(self.logctl("read", "app", "-o", "cat"), "one\ntwo\n")

    def test_a_removed_node_votes_while_it_is_needed_and_then_exits(self):
        self.start(1)
        self.grow(2, 3)
        self.kill(3)
        wait_for(lambda: subprocess.run(self.command("nodes", "rm", 3, "--yes"), capture_output=True,
                                        timeout=60, check=False).returncode == 0)
        shutil.copytree(self.directory / "data3", self.directory / "unaware")
        self.kill(2)
        self.start(3)
        removed = self.nodes.pop(3)
        self.logctl("append", "app", "--create", "--timeout", "60s", text="one\n")
        self.start(2)
        self.assertIsNone(removed.poll(), self.text("log3"))
        self.grow(4)
        self.assertEqual(removed.wait(60), 7)

        # This copy has not applied its removal, and no longer receives the log.
        shutil.rmtree(self.directory / "data3")
        (self.directory / "unaware").rename(self.directory / "data3")
        self.start(3)
        self.assertEqual(self.nodes[3].wait(60), 7)
        self.assertIn("node 3 was removed from the cluster. To add", self.text("log3"))

    def test_a_drain_names_the_node_that_it_waits_for(self):
        self.start(1)
        # Node 4 joins after the first three have become voters, so the replicas must move to it.
        self.grow(2, 3)
        self.grow(4)
        self.kill(4)
        drain = self.spawn(self.command("nodes", "drain", 1), "drain")
        wait_for(lambda: f"({self.addresses[4]}): not responding" in self.text("drain"),
                 lambda: self.text("drain"))
        self.start(4)
        self.assertEqual(drain.wait(90), 0, self.text("drain"))

    def test_a_node_of_another_cluster_does_not_count_as_a_member(self):
        def status(*numbers):
            endpoints = ",".join(self.addresses[number] for number in numbers)
            return subprocess.run([PROGRAMS / "logctl", "--endpoints", endpoints, "cluster", "status"],
                                  capture_output=True, text=True, timeout=120, check=False)

        self.start(1)
        self.grow(2, 3)
        for number in 1, 2, 3:
            self.kill(number)
        # Node 1 loses its disk and founds a second cluster. With a stream, it stays in that one.
        shutil.rmtree(self.directory / "data1")
        self.start(1)
        self.logctl("streams", "create", "app")
        self.start(2)
        self.start(3)
        wait_for(lambda: "3 nodes: can lose no more" in status(2).stdout, lambda: status(2))
        old = status(2)
        self.assertEqual(old.returncode, 10)
        self.assertIn(f"{self.addresses[1]} is answered by a node of another cluster", old.stdout)
        self.assertRegex(old.stdout, f"{self.addresses[1]} +other cluster")
        both = status(1, 2)
        self.assertEqual(both.returncode, 10)
        self.assertIn("the endpoints belong to different clusters", both.stderr)


class Status(ClusterCase):
    def test_frozen_nodes_are_awaited_together_without_a_quorum(self):
        self.start(1)
        self.grow(2, 3)
        for number in 1, 2:
            self.nodes[number].send_signal(signal.SIGSTOP)
            os.waitid(os.P_PID, self.nodes[number].pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)

        def is_quick():
            began = time.monotonic()
            status = self.logctl("status", fails=None)
            return time.monotonic() - began < 4 and status

        # A busy machine can delay one attempt, but waiting for each node in turn would delay all.
        status = wait_for(is_quick)
        for number in 1, 2:
            self.assertIn(f"ERROR node_down: node {number} ({self.addresses[number]})", status)
        self.assertIn("ERROR no_quorum", status)
        self.assertNotIn("node 3", status)


class StreamList(ClusterCase):
    def test_the_list_is_marked_only_while_the_node_has_no_quorum(self):
        def marks():
            """Whether each output format is marked. Both must list the stream."""
            found = []
            for form, name in ("table", "\napp "), ("json", '"name":"app"'):
                done = subprocess.run(
                    [PROGRAMS / "logctl", "--endpoints", self.addresses[1], "streams", "ls", "-o", form],
                    capture_output=True, text=True, timeout=120, check=False)
                self.assertIn(name, done.stdout, done.stderr)
                self.assertNotIn("out of date", done.stdout)
                found.append("this list may be out of date" in done.stderr)
            return found

        self.start(1)
        self.logctl("streams", "create", "app")
        self.assertEqual(marks(), [False, False])
        self.grow(2, 3)
        self.kill(2)
        self.kill(3)
        self.assertEqual(marks(), [True, True])
        # Two of three nodes are a quorum.
        self.start(2)
        wait_for(lambda: marks() == [False, False], self.status)


class Tunnel(ClusterCase):
    def setUp(self):
        if subprocess.run(["unshare", "-rn", "true"], capture_output=True, check=False).returncode:
            self.skipTest("this user cannot create a network namespace")
        super().setUp()
        self.start(1)
        self.grow(2, 3)
        self.logctl("streams", "create", "app", "--shards", 8)
        # Node 1 returns as a follower of every group.
        self.kill(1)
        self.records = "".join(f'{{"msg":"{key}","key":"{key}"}}\n' for key in range(2000))
        self.logctl("append", "other", "--create", "--records", text=self.records)
        self.start(1)
        wait_for(self.is_settled, self.status)
        listener = socket.create_server(str(self.directory / "tunnel"), family=socket.AF_UNIX)
        self.addCleanup(listener.close)
        relay(listener, socket.AF_INET, ("127.0.0.1", self.port(1)))

    def port(self, number):
        return int(self.addresses[number].rpartition(":")[2])

    def tunnel(self, *arguments, port=7400, **options):
        return self.run_command(
            ["unshare", "-rn", sys.executable, "-B", __file__, "--in-tunnel", str(port),
             self.directory / "tunnel", PROGRAMS / "logctl", "--endpoints", f"127.0.0.1:{port}",
             *map(str, arguments)], **options)

    def test_requests_for_leaders_work_through_one_follower(self):
        # The local port may be that of another node.
        for port in 7400, self.port(2):
            self.tunnel("append", "app", "--records", text=self.records, port=port)
            self.assertIn("can lose 1 of them", self.tunnel("cluster", "status", port=port))
        stored = sorted(map(int, self.tunnel("read", "app", "-o", "cat").split()))
        self.assertEqual(stored, sorted(2 * list(range(2000))))
        self.tunnel("streams", "create", "third")
        self.tunnel("verify", "--cluster")

        token = ["--token-file", self.directory / "data1" / "token"]
        self.tunnel(*token, "users", "add", "root", "--admin")
        line = self.tunnel(*token, "users", "add", "shop", "--write", "app")
        (self.directory / "login").write_text(line)
        shop = ["--login-file", self.directory / "login"]
        self.tunnel(*shop, "append", "app", "--records", text=self.records)
        self.assertIn("user 'shop'", self.tunnel(*shop, "append", "other", text="x\n", fails=True))
        self.assertIn("user 'shop'", self.tunnel(*shop, "nodes", "undrain", 2, fails=True))
        self.tunnel("append", "app", text="x\n", fails=True)
        self.assertEqual(self.tunnel(*token, "count", "app"), "6000\n")
        self.assertEqual(self.tunnel(*token, "count", "other"), "2000\n")


class FollowAfterLoss(ClusterCase):
    def setUp(self):
        super().setUp()
        self.start(1)
        (self.directory / "backup").mkdir()
        self.log = self.directory / "app.log"
        self.lines = []
        self.token = ["--token-file", shutil.copy(self.directory / "data1" / "token", self.directory)]

    def write(self, count):
        lines = [f"line {len(self.lines) + i}\n" for i in range(count)]
        self.lines += lines
        with self.log.open("a") as file:
            file.writelines(lines)

    def agent(self, *flags):
        return self.command("follow", *flags, "app", "--create", "--state-file", self.directory / "state")

    def follow_once(self, *flags):
        self.assertEqual(self.spawn(self.agent("--once", *flags), "agent").wait(90), 0,
                         self.text("agent"))

    def records(self):
        return self.logctl(*self.token, "read", "app", "-o", "cat", fails=None).splitlines(True)

    def await_lines(self):
        wait_for(lambda: len(self.records()) >= len(self.lines), lambda: self.text("agent"))
        self.assertEqual(self.records(), self.lines)

    def back_up(self):
        self.logctl(*self.token, "backups", "create", self.directory / "backup")

    def restore(self):
        shutil.rmtree(self.directory / "data1")
        self.run_command([PROGRAMS / "logd", "restore", self.directory / "backup", "--data",
                          self.directory / "data1", *self.token, "--old-cluster-is-gone"])
        self.start(1)

    def test_a_running_agent_resends_lost_lines_before_new_ones(self):
        self.write(100)
        self.spawn(self.agent(self.log), "agent")
        self.await_lines()
        self.back_up()
        self.write(100)
        self.await_lines()
        # The agent still has the deleted file open.
        self.log.unlink()
        self.write(10)
        self.await_lines()
        self.kill(1)
        self.write(10)
        self.restore()
        self.await_lines()
        self.assertIn("has lost acknowledged records", self.text("agent"))

    def test_an_idle_agent_notices_a_rollback(self):
        self.write(10)
        self.spawn(self.agent(self.log), "agent")
        self.await_lines()
        self.kill(1)
        shutil.copytree(self.directory / "data1", self.directory / "copy")
        self.start(1)
        self.write(10)
        self.await_lines()
        self.assertNotIn("lost", self.text("agent"))
        self.kill(1)
        shutil.rmtree(self.directory / "data1")
        (self.directory / "copy").rename(self.directory / "data1")
        self.start(1)
        self.await_lines()

    def test_a_new_run_sends_rotated_files_again_and_names_deleted_ones(self):
        other = self.directory / "other.log"
        other.write_text("skipped\n")
        self.log.write_text("skipped\n")
        time.sleep(0.05)  # --from-end compares times of creation
        self.follow_once(self.log, other, "--from-end")
        self.back_up()
        self.write(10)
        with other.open("a") as file:
            file.write("gone\n")
        self.follow_once(self.log, other)
        self.log.rename(self.directory / "app.log.1")
        self.write(10)
        self.follow_once(self.log, other)
        os.utime(self.directory / "app.log.1", (1, 1))
        other.unlink()
        self.kill(1)
        self.restore()
        # Another producer has written past the agent's last offset.
        for shard in range(4):
            self.logctl("append", "app", "--records",
                        text="".join(f'{{"msg":"x","key":"{shard}{key}"}}\n' for key in range(100)))
        self.follow_once(self.log)
        self.assertIn(f"5 bytes of '{other}'", self.text("agent"))
        self.follow_once(self.log)
        self.assertEqual([line for line in self.records() if line != "x\n"], self.lines)

    def test_a_stream_that_the_backup_lacks_gets_all_lines(self):
        self.logctl("streams", "create", "other")
        self.back_up()
        self.write(10)
        self.follow_once(self.log)
        self.kill(1)
        self.restore()
        self.follow_once(self.log)
        self.assertEqual(self.records(), self.lines)

    def test_a_user_that_may_only_write_repeats_no_line(self):
        self.logctl(*self.token, "users", "add", "root", "--admin")
        (self.directory / "login").write_text(
            self.logctl(*self.token, "users", "add", "agent", "--write", "app"))
        flags = [self.log, "--login-file", self.directory / "login"]
        self.write(1)
        self.follow_once(*flags)
        self.back_up()
        self.write(1)
        self.follow_once(*flags)
        self.assertEqual(self.records(), self.lines)
        self.kill(1)
        self.restore()
        self.follow_once(*flags)
        self.assertNotIn("repeated", self.text("agent"))
        self.assertEqual(self.records(), self.lines)

    @unittest.skipUnless(JOURNAL_WRITER.exists(), "needs systemd-journal-remote")
    def test_entries_of_the_journal_are_sent_again(self):
        journal = self.directory / "journal"
        journal.mkdir()
        for number in range(3):
            self.lines.append(f"entry {number}\n")
            self.run_command(
                [JOURNAL_WRITER, f"--output={journal / 'system.journal'}", "-"],
                text=f"__REALTIME_TIMESTAMP={1_700_000_000_000_000 + number}\n"
                     f"__MONOTONIC_TIMESTAMP=5\n_BOOT_ID={'1' * 32}\nMESSAGE=entry {number}\n\n")
            self.follow_once("--journal-dir", journal)
            if number == 0:
                self.back_up()
        self.kill(1)
        self.restore()
        self.follow_once("--journal-dir", journal)
        self.assertEqual(self.records(), self.lines)


if __name__ == "__main__":
    if sys.argv[1] == "--in-tunnel":
        sys.exit(run_in_tunnel(*sys.argv[2:]))
    PROGRAMS = pathlib.Path(sys.argv.pop(1))
    unittest.main()
