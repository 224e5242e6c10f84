"""Deletions that can be undone, through every front end of a real node."""

import re
import subprocess
import time

import pytest

from tests.harness import wait_until
from tests.harness.kafka import SET

LINES = "".join(f"line {number}\n" for number in range(100))


def fill(node, stream, text=LINES, **options):
    node.logctl("append", stream, "--create", "--key", "k", "--raw", stdin=text, **options)


def lines(node, stream, **options):
    return node.logctl("read", stream, "-o", "raw", **options)


def deleted(node, prefix, **options):
    listed = node.logctl_json("streams", "ls", "--deleted", **options)
    return [stream["name"] for stream in listed if stream["name"].startswith(prefix + "~")]


def assert_refused(node, command, why, **options):
    assert why in node.logctl_error(*command.split(), **options)


@pytest.fixture(scope="class")
def node(class_cluster):
    return class_cluster.start_node("--groups", "2", "--streams-shards", "2")


class TestUndo:
    def test_deleted_stream_is_gone_until_it_returns_with_its_cursors(self, node, kafka):
        fill(node, "app")
        before = node.logctl("read", "app", "-o", "json", "--group", "readers")
        assert_refused(node, "streams delete app", "later purges its 100 records")
        assert "logctl streams undo app" in \
            node.run_logctl("streams", "delete", "app", "--yes").stderr
        assert_refused(node, "read app", "does not exist")
        assert "app" not in node.logctl("streams", "ls")
        assert "app" not in node.logctl("consumers", "describe", "readers")
        assert "app" not in str(kafka.metadata()) + str(kafka.committed_topics("readers"))
        [name] = deleted(node, "app")
        assert lines(node, name) == LINES
        assert node.run_logctl("append", name, stdin="late\n").returncode != 0
        assert "back with 100 records" in node.run_logctl("streams", "undo", "app").stderr
        assert node.logctl("read", "app", "-o", "json") == before
        assert node.logctl("read", "app", "--group", "readers") == ""

    def test_new_stream_gives_the_name_back_and_its_writer_is_told(self, node):
        fill(node, "busy")
        node.logctl("streams", "delete", "busy", "--yes")
        writer = node.spawn_logctl("-q", "append", "busy", "--create", "--raw", "--key", "new",
                                   login=[], stdin=subprocess.PIPE)
        print("interim", file=writer.stdin, flush=True)
        wait_until(lambda: node.run_logctl("read", "busy").stdout, "the writer creates the stream")
        assert_refused(node, "streams undo busy", "--replace")
        assert_refused(node, "streams delete busy --now --yes",
                       "purge it with 'logctl streams rm busy~")
        advice = node.run_logctl("streams", "undo", "busy", "--replace").stderr
        [interim] = deleted(node, "busy")
        assert f"logctl read {interim} -o json | logctl append busy --records" in advice
        node.logctl("append", "busy", "--records", stdin=node.logctl("read", interim, "-o", "json"))
        print("after", file=writer.stdin, flush=True)
        writer.stdin.close()
        # It fails unless the writer has already noticed the swap, but must not be lost silently.
        stored = {0: "after\n", 3: ""}[writer.wait(timeout=60)]
        assert lines(node, "busy") == LINES + "interim\n" + stored
        assert node.logctl_json("read", "busy")[100]["key"] == "new"

    def test_erasure_reaches_deleted_streams(self, node):
        for command, name in ("secret-a", "secret-a"), ("secret-*", "secret-b"):
            fill(node, name, "before\nhunter2\nafter\n")
            node.logctl("streams", "delete", name, "--yes")
            assert "erased 1 record" in \
                node.run_logctl("erase", command, "--text", "hunter2", "--yes").stderr
            node.logctl("streams", "undo", name)
            assert lines(node, name) == "before\nafter\n"

    def test_lower_retention_waits_unless_it_is_forced(self, node):
        fill(node, "typo")
        # The records must be older than the new retention.
        time.sleep(1.2)
        said = node.run_logctl("-q", "streams", "set", "typo", "--retention", "1s", "--yes").stderr
        assert "older than 1 second (about 100 of 100)" in said
        assert "lower one pending" in node.logctl("streams", "ls")
        file = node.cluster.directory / "typo.yaml"
        file.write_text("streams: [{name: typo, retention: 1s}]")
        node.logctl("apply", "-f", file)
        node.logctl("streams", "undo", "typo")
        assert "--allow-data-loss" in node.logctl_error("apply", "-f", file, "--yes", code=2)
        assert "on, it deletes the records older than 1 second" in \
            node.logctl("apply", "-f", file, "--allow-data-loss", "--yes")
        assert_refused(node, "streams set typo --retention 1s --now", "add --yes")
        assert_refused(node, "streams set typo --config retention.ms=1000", "add --yes")
        assert lines(node, "typo") == LINES
        node.logctl("streams", "set", "typo", "--retention", "1s", "--now", "--yes")
        wait_until(lambda: lines(node, "typo") == "", "retention deletes")

    def test_retention_of_a_topic_keeps_its_meaning(self, node, kafka):
        fill(node, "topic")
        assert kafka.change("topic", ("retention.ms", SET, "1")) == (0, "")
        wait_until(lambda: lines(node, "topic") == "", "retention deletes")


def test_one_setting_changes_the_wait(node):
    assert_refused(node, "settings set streams.undo 1h",
                   "the cluster has limits.disk_default, limits.disk_min, streams.undo_window")
    assert_refused(node, "settings set streams.undo_window 24", "streams.undo_window: ")
    node.logctl("settings", "set", "streams.undo_window", "1s")
    assert "value: 1s" in node.logctl("export")
    fill(node, "app")
    node.logctl("streams", "delete", "app", "--yes")
    wait_until(lambda: not deleted(node, "app"), "the stream is purged")
    assert_refused(node, "streams undo app", "nothing to undo")
    node.logctl("settings", "reset", "streams.undo_window")
    assert re.search(r"(?m)^streams\.undo_window +24h", node.logctl("settings", "ls"))


def test_only_managers_reach_a_deleted_stream_within_their_quota(cluster, node):
    root = node.add_user("root", "--admin")
    reader, owner = (
        cluster.write_secret(name, node.logctl("users", "add", name, *rights.split(), login=root))
        for name, rights in [("reader", "--read *"),
                             ("owner", "--manage app --read app --write app --max-shards 2")])
    names = []
    for _ in range(5):
        fill(node, "app", login=owner)
        node.logctl("streams", "delete", "app", "--yes", login=owner)
        names.append(max(deleted(node, "app", login=owner),
                         key=lambda name: int(name.split("~")[1])))
    assert sorted(deleted(node, "app", login=root)) == sorted(names[1:])
    assert lines(node, names[2], login=owner) == LINES
    assert deleted(node, "app", login=reader) == []
    for command in "read", "streams undo", "streams describe":
        assert_refused(node, f"{command} {names[2]}", "may not manage app", login=reader)
    assert_refused(node, "settings set streams.undo_window 0s", "not an administrator", login=owner)
