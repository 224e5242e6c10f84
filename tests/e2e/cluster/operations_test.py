"""Procedures of operators: shrinking, drains, tunnels, and the agent after a restore."""

import os
import pathlib
import re
import shutil
import socket
import sys
import time

import pytest

from tests.e2e.cluster.tunnel import relay
from tests.harness import freeze, output_of, run, wait_until

JOURNAL_WRITER = pathlib.Path("/usr/lib/systemd/systemd-journal-remote")
TUNNEL = pathlib.Path(__file__).with_name("tunnel.py")


@pytest.fixture
def cluster(cluster):
    """Its clients have no token, and `nodes` has only the nodes that they should contact."""
    cluster.flags, cluster.use_token, cluster.timeout = ["--http", "off"], False, None
    return cluster


def kill(*nodes):
    for node in nodes:
        node.kill()
        node.cluster.nodes.remove(node)


def restart(node):
    """Starts a node again, without --join."""
    node.flags = list(node.cluster.flags)
    node.cluster.nodes.append(node.start())


def status_of(cluster):
    return cluster.run_logctl("cluster", "status").stdout


def wait_until_settled(cluster):
    def is_settled():
        status = status_of(cluster)
        return "can lose 1 of them" in status and not re.search("ERROR|replica_moving", status)
    wait_until(is_settled, lambda: status_of(cluster))


def grow(cluster, count):
    """Returns the new nodes, which join without the token."""
    known = cluster.nodes[0].endpoint
    nodes = [cluster.start_node("--join", known, join=False) for _ in range(count)]
    wait_until_settled(cluster)
    return nodes


class TestMembership:
    def test_three_nodes_become_one_and_three_again(self, cluster, node):
        second, third = grow(cluster, 2)
        cluster.logctl("append", "app", "--create", stdin="one\n")
        kill(node)
        cluster.logctl("nodes", "rm", 1, "--yes")
        assert "node 1 (removed) keeps its vote" in status_of(cluster)
        refusal = cluster.logctl_error("nodes", "rm", 3, "--yes", code=6)
        assert "run 'logctl nodes drain 3'" in refusal

        kill(third)
        missing = f"node 1 (removed) and node 3 ({third.endpoint})"
        assert f"no quorum without {missing}" in status_of(cluster)
        restart(third)

        cluster.logctl("nodes", "drain", 3)
        shrinking = "(?s)shrinking to one node.*"
        assert re.search(shrinking + "Stop it and run 'logctl nodes rm 3'", status_of(cluster))
        kill(third)
        assert re.search(shrinking + "It is drained. .* 'logctl nodes rm 3'", status_of(cluster))
        cluster.logctl("nodes", "rm", 3, "--yes")
        kill(second)
        restart(second)
        cluster.logctl("append", "app", stdin="two\n")
        grow(cluster, 2)
        kill(second)
        assert cluster.logctl("read", "app", "-o", "cat") == "one\ntwo\n"

    def test_a_removed_node_votes_while_it_is_needed_and_then_exits(self, cluster, node):
        second, removed = grow(cluster, 2)
        kill(removed)
        wait_until(lambda: cluster.run_logctl("nodes", "rm", 3, "--yes").returncode == 0)
        unaware = shutil.copytree(removed.data, cluster.directory / "unaware")
        kill(second)
        restart(removed)
        cluster.nodes.remove(removed)
        cluster.logctl("append", "app", "--create", "--timeout", "60s", stdin="one\n")
        restart(second)
        assert removed.running
        grow(cluster, 1)
        assert removed.process.wait(60) == 7

        # This copy has not applied its removal, and no longer receives the log.
        shutil.rmtree(removed.data)
        unaware.rename(removed.data)
        restart(removed)
        assert removed.process.wait(60) == 7
        assert "node 3 was removed from the cluster. To add" in removed.log()

    def test_a_drain_names_the_node_that_it_waits_for(self, cluster, node):
        # Node 4 joins after the first three have become voters, so the replicas must move to it.
        grow(cluster, 2)
        fourth, = grow(cluster, 1)
        kill(fourth)
        log = cluster.directory / "drain.log"
        drain = cluster.spawn_logctl("nodes", "drain", 1, log=log)
        wait_until(lambda: f"({fourth.endpoint}): not responding" in log.read_text())
        restart(fourth)
        assert drain.wait(90) == 0

    def test_a_node_of_another_cluster_does_not_count_as_a_member(self, cluster, node):
        second, third = grow(cluster, 2)
        kill(node, second, third)
        # Node 1 loses its disk and founds a second cluster. With a stream, it stays in that one.
        shutil.rmtree(node.data)
        restart(node)
        cluster.logctl("streams", "create", "app")
        restart(second)
        restart(third)
        wait_until(lambda: "3 nodes: can lose no more" in status_of(second),
                   lambda: status_of(second))
        old = second.run_logctl("cluster", "status")
        assert old.returncode == 10
        assert f"{node.endpoint} is answered by a node of another cluster" in old.stdout
        assert re.search(f"{node.endpoint} +other cluster", old.stdout)
        both = cluster.logctl_error("--endpoints", f"{node.endpoint},{second.endpoint}",
                                    "cluster", "status", code=10)
        assert "the endpoints belong to different clusters" in both


class TestStatus:
    def test_frozen_nodes_are_awaited_together_without_a_quorum(self, cluster, node):
        second, _ = grow(cluster, 2)
        freeze(node.process)
        freeze(second.process)

        def is_quick():
            began = time.monotonic()
            status = cluster.run_logctl("status").stdout
            return time.monotonic() - began < 4 and status

        # A busy machine can delay one attempt, but waiting for each node in turn would delay all.
        status = wait_until(is_quick)
        for number, frozen in (1, node), (2, second):
            assert f"ERROR node_down: node {number} ({frozen.endpoint})" in status
        assert "ERROR no_quorum" in status
        assert "node 3" not in status


class TestStreamList:
    def test_the_list_is_marked_only_while_the_node_has_no_quorum(self, cluster, node):
        def marks():
            """Whether each output format is marked. Both must list the stream."""
            found = []
            for form, name in ("table", "\napp "), ("json", '"name":"app"'):
                done = node.run_logctl("streams", "ls", "-o", form)
                assert name in done.stdout, done.stderr
                assert "out of date" not in done.stdout
                found.append("this list may be out of date" in done.stderr)
            return found

        node.logctl("streams", "create", "app")
        assert marks() == [False, False]
        second, third = grow(cluster, 2)
        kill(second, third)
        assert marks() == [True, True]
        for words in ("count", "*"), ("erase", "*", "--text=secret", "--yes"):
            done = node.run_logctl("--timeout", "2s", *words)
            assert (done.returncode, "may be out of date" in done.stderr) == (5, True), done.stderr
        # Two of three nodes are a quorum.
        restart(second)
        wait_until(lambda: marks() == [False, False], lambda: status_of(cluster))


class TestTunnel:
    def test_requests_for_leaders_work_through_one_follower(self, cluster, node):
        def tunnel(*words, port=7400, call=cluster.logctl, **options):
            wrapper = ["unshare", "-rn", sys.executable, "-B", TUNNEL, port, path]
            return call("--endpoints", f"127.0.0.1:{port}", *words, wrapper=wrapper, **options)

        def refusal(*words, **options):
            return tunnel(*words, call=cluster.logctl_error, **options)

        if cluster.run("unshare", "-rn", "true").returncode:
            pytest.skip("this user cannot create a network namespace")
        second, _ = grow(cluster, 2)
        cluster.logctl("streams", "create", "app", "--shards", 8)
        # Node 1 returns as a follower of every group.
        kill(node)
        records = "".join(f'{{"msg":"{key}","key":"{key}"}}\n' for key in range(2000))
        cluster.logctl("append", "other", "--create", "--records", stdin=records)
        restart(node)
        wait_until_settled(cluster)
        path = str(cluster.directory / "tunnel")
        listener = cluster.enter_context(socket.create_server(path, family=socket.AF_UNIX))
        relay(listener, socket.AF_INET, (node.host, node.port))

        # The local port may be that of another node.
        for port in 7400, second.port:
            tunnel("append", "app", "--records", stdin=records, port=port)
            assert "can lose 1 of them" in tunnel("cluster", "status", port=port)
        stored = sorted(map(int, tunnel("read", "app", "-o", "cat").split()))
        assert stored == sorted(2 * list(range(2000)))
        tunnel("streams", "create", "third")
        tunnel("verify", "--cluster")

        token = ["--token-file", node.token]
        tunnel(*token, "users", "add", "root", "--admin")
        line = tunnel(*token, "users", "add", "shop", "--write", "app")
        shop = cluster.write_secret("login", line)
        tunnel("append", "app", "--records", stdin=records, login=shop)
        assert "user 'shop'" in refusal("append", "other", stdin="x\n", login=shop)
        assert "user 'shop'" in refusal("nodes", "undrain", 2, login=shop)
        refusal("append", "app", stdin="x\n")
        assert tunnel(*token, "count", "app") == "6000\n"
        assert tunnel(*token, "count", "other") == "2000\n"


class Site:
    """A node, its backup, and an agent that sends it the `lines` of the file `log`."""

    def __init__(self, node):
        self.node, self.directory, self.lines = node, node.cluster.directory, []
        self.log, self.backup = self.directory / "app.log", self.directory / "backup"
        self.backup.mkdir()
        self.token = ["--token-file", shutil.copy(node.token, self.directory)]

    def write(self, count):
        lines = [f"line {len(self.lines) + i}\n" for i in range(count)]
        self.lines += lines
        with self.log.open("a") as file:
            file.writelines(lines)

    def follow(self, *flags):
        (self.directory / "agent").unlink(missing_ok=True)
        return self.node.spawn_logctl("follow", *flags, "app", "--create", "--state-file",
                                      self.directory / "state", log="agent")

    def follow_once(self, *flags):
        assert self.follow("--once", *flags).wait(90) == 0

    def messages(self):
        """Returns what the last agent has printed."""
        return (self.directory / "agent").read_text()

    def records(self):
        return self.node.run_logctl(*self.token, "read", "app", "-o", "cat").stdout.splitlines(True)

    def await_lines(self):
        wait_until(lambda: len(self.records()) >= len(self.lines))
        assert self.records() == self.lines

    def back_up(self):
        self.node.logctl(*self.token, "backups", "create", self.backup)

    def restore(self):
        shutil.rmtree(self.node.data)
        output_of(self.node.cluster.run(self.node.program, "restore", self.backup, "--data",
                                        self.node.data, *self.token, "--old-cluster-is-gone"))
        self.node.start()


@pytest.fixture
def site(node):
    return Site(node)


class TestFollowAfterLoss:
    def test_a_running_agent_resends_lost_lines_before_new_ones(self, node, site):
        site.write(100)
        site.follow(site.log)
        site.await_lines()
        site.back_up()
        site.write(100)
        site.await_lines()
        # The agent still has the deleted file open.
        site.log.unlink()
        site.write(10)
        site.await_lines()
        node.kill()
        site.write(10)
        site.restore()
        site.await_lines()
        assert "has lost acknowledged records" in site.messages()

    def test_an_idle_agent_notices_a_rollback(self, node, site):
        site.write(10)
        site.follow(site.log)
        site.await_lines()
        node.kill()
        shutil.copytree(node.data, site.directory / "copy")
        node.start()
        site.write(10)
        site.await_lines()
        assert "lost" not in site.messages()
        node.kill()
        shutil.rmtree(node.data)
        (site.directory / "copy").rename(node.data)
        node.start()
        site.await_lines()

    def test_a_new_run_sends_rotated_files_again_and_names_deleted_ones(self, node, site):
        other = site.directory / "other.log"
        other.write_text("skipped\n")
        site.log.write_text("skipped\n")
        time.sleep(0.05)  # --from-end compares times of creation
        site.follow_once(site.log, other, "--from-end")
        site.back_up()
        site.write(10)
        with other.open("a") as file:
            file.write("gone\n")
        site.follow_once(site.log, other)
        site.log.rename(site.directory / "app.log.1")
        site.write(10)
        site.follow_once(site.log, other)
        os.utime(site.directory / "app.log.1", (1, 1))
        other.unlink()
        node.kill()
        site.restore()
        # Another producer has written past the agent's last offset.
        for shard in range(4):
            node.logctl("append", "app", "--records",
                        stdin="".join(f'{{"msg":"x","key":"{shard}{key}"}}\n'
                                      for key in range(100)))
        site.follow_once(site.log)
        assert f"5 bytes of '{other}'" in site.messages()
        site.follow_once(site.log)
        assert [line for line in site.records() if line != "x\n"] == site.lines

    def test_a_stream_that_the_backup_lacks_gets_all_lines(self, node, site):
        node.logctl("streams", "create", "other")
        site.back_up()
        site.write(10)
        site.follow_once(site.log)
        node.kill()
        site.restore()
        site.follow_once(site.log)
        assert site.records() == site.lines

    def test_a_user_that_may_only_write_repeats_no_line(self, node, site):
        node.logctl(*site.token, "users", "add", "root", "--admin")
        (site.directory / "login").write_text(
            node.logctl(*site.token, "users", "add", "agent", "--write", "app"))
        flags = [site.log, "--login-file", site.directory / "login"]
        site.write(1)
        site.follow_once(*flags)
        site.back_up()
        site.write(1)
        site.follow_once(*flags)
        assert site.records() == site.lines
        node.kill()
        site.restore()
        site.follow_once(*flags)
        assert "repeated" not in site.messages()
        assert site.records() == site.lines

    @pytest.mark.needs(JOURNAL_WRITER)
    def test_entries_of_the_journal_are_sent_again(self, node, site):
        journal = site.directory / "journal"
        journal.mkdir()
        for number in range(3):
            site.lines.append(f"entry {number}\n")
            entry = (f"__REALTIME_TIMESTAMP={1_700_000_000_000_000 + number}\n"
                     f"__MONOTONIC_TIMESTAMP=5\n_BOOT_ID={'1' * 32}\nMESSAGE=entry {number}\n\n")
            output_of(run(JOURNAL_WRITER, f"--output={journal}/system.journal", "-", stdin=entry))
            site.follow_once("--journal-dir", journal)
            if number == 0:
                site.back_up()
        node.kill()
        site.restore()
        site.follow_once("--journal-dir", journal)
        assert site.records() == site.lines
