"""A retention means what was typed, and no command shortens that of the backups."""

import re

import pytest

from tests.harness import run, wait_until

AMBIGUOUS = "could be minutes or months"


@pytest.fixture(scope="module")
def node(module_cluster):
    node = module_cluster.start_node("--groups", "1")
    node.logctl("streams", "add", "young")
    return node


@pytest.mark.parametrize("command", [
    "streams add app --retention 12m", "streams add app --local-retention 1m",
    "streams add app --evict after:6m", "streams set young --retention 1year6m",
    "policies add audit* --retention 12m", "settings set streams.undo_window 1m",
    "backups add backups --retention 1m"])
def test_command_refuses_m(node, command):
    assert AMBIGUOUS in node.logctl_error(*command.split(), code=2)


def test_file_and_request_refuse_m(node):
    for text in "policies: [{name: 'a*', retention: 12m}]", "streams: [{name: a, retention: 12m}]":
        assert AMBIGUOUS in node.logctl_error("apply", "-f", "-", stdin=text, code=2)
    reply = node.call("/v1/streams/app", {"retention": "12m"}, method="PUT")
    assert reply.status == 400 and AMBIGUOUS in reply.text


@pytest.mark.parametrize("flag, text, message", [
    ("--streams-retention", "12m", AMBIGUOUS), ("--streams-local-retention", "1 m", AMBIGUOUS),
    ("--streams-evict", "after:1m", AMBIGUOUS), ("--backup-retention", "12m", AMBIGUOUS),
    ("--audit-retention", "12m", AMBIGUOUS), ("--streams-retention-bytes", "100", "has no unit")])
def test_node_refuses_an_unclear_unit(programs, flag, text, message):
    done = run(programs / "logd", "check-config", flag, text)
    assert done.returncode != 0 and message in done.stderr


def test_minutes_are_printed_as_they_must_be_typed(node):
    assert "kept 90min" in node.run_logctl("streams", "add", "short", "--retention", "1h30m",
                                           "--evict", "after:5min").stderr
    node.logctl("policies", "add", "short-*", "--retention", "12min")
    exported = node.logctl("export")
    assert all(text in exported for text in ("90min", "after:5min", "12min"))
    node.logctl("apply", "-f", "-", "--check", stdin=exported)


@pytest.mark.parametrize("flags, kept", [(["--backup-retention", "365d"], "365d"), ([], "30d")])
def test_manual_backup_respects_the_retention_of_the_nodes(cluster, backups, flags, kept):
    node = cluster.start_node("--groups", "1", "--backup-url", backups, *flags)
    node.logctl("append", "app", "--create", stdin="x\n")
    node.wait_for_log(" stored in ")
    older = set(backups.glob("*/backups/2*"))
    done = node.run_logctl("backups", "add", backups, "--retention", "1ms")
    assert done.returncode == 0 and f"last set to {kept} on node 1" in done.stderr
    assert older and older < set(backups.glob("*/backups/2*"))
    # The advice of the warning.
    node.stop()
    node.flags = ["--groups", "1"]
    node.start()
    (backups / re.search(r"delete the file (\S+)", done.stderr)[1]).unlink()
    node.logctl("backups", "add", backups, "--retention", "1ms")
    assert not older & set(backups.glob("*/backups/2*"))


def test_default_replaces_a_shorter_retention_of_backups(cluster, backups):
    node = cluster.start_node("--groups", "1", "--backup-url", backups, "--backup-retention", "7d")
    node.logctl("append", "app", "--create", stdin="x\n")
    node.wait_for_log(" stored in ")
    node.stop()
    node.flags = node.flags[:-2]
    node.start()
    wait_until(lambda: "last set to 30d" in
               node.run_logctl("backups", "add", backups, "--retention", "7d").stderr)
