"""Tests that `--mask` keeps a secret out of streams, state files and messages."""

import json
import pathlib
import re

import pytest

from tests.harness import output_of, run

MASK = ["--mask", r"password=(\S+)"]
JOURNAL_WRITER = pathlib.Path("/lib/systemd/systemd-journal-remote")


def records_of(node, stream):
    records = node.logctl_json("read", stream)
    assert "hunter" not in json.dumps(records)
    return records


def messages(node, stream):
    return [record["msg"] for record in records_of(node, stream)]


def follow(node, root, *words):
    done = node.run_logctl("follow", *words, "--create", "--once", "--state-file", root / "state",
                           *MASK)
    assert done.returncode == 0, done.stderr
    assert "hunter" not in done.stderr
    for path in root.glob("state*"):
        if path.is_file():
            assert "hunter" not in path.read_text()


def test_append_masks_records_warnings_and_the_copy_of_its_input(node, stream):
    done = node.run_logctl("append", stream, "--create", "--json", "--tee", *MASK,
                           "--mask", r"sk-\w+",
                           stdin='{"msg":"sk-hunter2 ok","level":"password=hunter2"}\n'
                                 '{"user":{"password":"hunter 2"}}\n'
                                 '{"password":"hunter2","cut\n')
    assert done.returncode == 0, done.stderr
    assert "hunter" not in done.stdout + done.stderr
    assert "password=***" in done.stderr
    assert len(done.stdout.splitlines()) == 3
    assert messages(node, stream) == [
        "*** ok", '{"user":{"password":"***"}}', '{"password":"***","cut']


def test_a_secret_across_two_parts_of_a_record_is_masked(node, stream):
    line = "password=hunter2 " * 100_000
    node.logctl("append", stream, "--create", *MASK, stdin=line)
    assert len(messages(node, stream)) > 1
    assert "".join(messages(node, stream)) == line.replace("hunter2", "***")


def test_an_invalid_pattern_is_a_usage_error(node):
    for command in (["append", "app"], ["follow", "app.log", "app"]):
        done = node.run_logctl(*command, "--mask", "password=(")
        assert done.returncode == 2
        assert "--mask: 'password=(' is not a regular expression: missing )" in done.stderr


def test_follow_joins_container_lines_before_it_masks_them(node, root, stream):
    log = root / "pods/shop_web_0a1b/app/0.log"
    log.parent.mkdir(parents=True)
    lines = ["P failed with pass", "P word=hun", "F ter2", "F \tat password=hunter2"]
    log.write_text("".join(f"2026-12-19T10:00:00.1Z stdout {line}\n" for line in lines))
    follow(node, root, root / "pods/*/*/*.log", stream + "-{namespace}")
    assert messages(node, stream + "-shop") == ["failed with password=***\n\tat password=***"]


def test_follow_recovers_its_positions_from_masked_records(node, root, stream):
    log, state = root / "app.log", root / "state"
    # The second pattern would match the fields that recovery depends on.
    arguments = [log, stream, "--mask", r"\d+"]
    log.write_text("a password=hunter2\n")
    follow(node, root, *arguments)
    assert re.search(r":19~[0-9a-f]{8}$", records_of(node, stream)[0]["fields"]["file_position"])
    assert (root / "state.key").stat().st_mode & 0o077 == 0

    # A crash before the position of the second line was saved.
    saved = json.loads(state.read_text())
    with log.open("a") as file:
        file.write("b password=hunter2\n")
    follow(node, root, *arguments)
    saved["unconfirmed"] = [{"shard": shard, "offset": 0}
                            for shard in {r["shard"] for r in records_of(node, stream)}]
    state.write_text(json.dumps(saved))
    follow(node, root, *arguments)
    assert sorted(messages(node, stream)) == ["a password=***", "b password=***"]

    # Only the hash in the last record tells the rotated file from its successor.
    state.write_text("corrupt")
    log.rename(root / "app.log.1")
    log.write_text("c password=hunter2\nd password=hunter2\n")
    follow(node, root, *arguments)
    assert sorted(messages(node, stream)) == [f"{line} password=***" for line in "abcd"]


@pytest.mark.needs(JOURNAL_WRITER)
def test_follow_masks_journal_messages_and_fields(node, root, stream):
    entries = ["MESSAGE=login password=hunter2\nPASSWORD=hunter 2\n_CMDLINE=db password=hunter2",
               r'MESSAGE={"msg":"password\u003dhunter2"}',
               "PASSWORD=hunter2"]
    export = "".join(f"__REALTIME_TIMESTAMP={1_700_000_000_000_000 + i}\n__MONOTONIC_TIMESTAMP=5\n"
                     f"_BOOT_ID={'0123456789abcdef' * 2}\n{entry}\n\n"
                     for i, entry in enumerate(entries))
    (root / "journal").mkdir()
    output_of(run(JOURNAL_WRITER, f"--output={root}/journal/system.journal", "-", stdin=export))
    follow(node, root, "--journal-dir", root / "journal", "--json", "--all-fields", stream)
    assert messages(node, stream) == ["login password=***", "password=***", "PASSWORD=***"]
    assert records_of(node, stream)[0]["fields"]["cmdline"] == "db password=***"
