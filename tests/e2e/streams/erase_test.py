"""`logctl erase` on real nodes, one of them down: readers, disks, backups and a restore."""

import contextlib
import json
import os
import pathlib
import pty
import subprocess

import pytest

from tests.e2e.streams.restore import restore
from tests.harness import output_of, wait_until

SECRET = "hunter2"
LINES = [f"login {i} password={SECRET}" if i % 10 == 9 else f"request {i} done" for i in range(100)]
KEPT = [line for line in LINES if SECRET not in line]


def has_secret(node):
    for path in node.data.rglob("*"):
        with contextlib.suppress(FileNotFoundError, IsADirectoryError):
            if SECRET.encode() in path.read_bytes():
                return True
    return False


def unpurged(node):
    return sum(group["unpurged_segments"] for group in node.logctl_json("stat")[0]["groups"])


def expect_erased(node):
    def read(*words):
        return node.logctl(*words, "-o", "cat").splitlines()

    assert read("read", "app") == KEPT
    assert read("read", "app", "--query", SECRET) == []
    assert read("read", "app", "--reverse") == KEPT[::-1]
    # The last record is erased.
    assert read("tail", "-n", "3", "app") == KEPT[-3:]
    assert node.logctl("count", "app").strip() == str(len(KEPT))
    assert SECRET not in node.logctl("read", "app", "| top 5 password")


def test_erased_records_leave_readers_disks_and_later_backups(cluster, backups):
    # Compressed segments would hide the text from a search of the files.
    cluster.flags = ["--compress-segments=false"]
    first, second, third = cluster.start_peers(3, "--groups", "2")
    first.logctl("streams", "create", "app", "--shards", "1")
    first.logctl("append", "app", stdin="\n".join(LINES) + "\n")
    first.logctl("backups", "create", backups)
    wait_until(lambda: has_secret(third), "the third node has the records")
    third.stop()

    preview = first.run_logctl("erase", "app", "--query", SECRET, "--dry-run")
    assert output_of(preview).count(SECRET) == 10
    assert "erases 10 records" in preview.stderr
    done = first.run_logctl("erase", "app", "--query", SECRET, "--yes")
    assert done.returncode == 0 and "erased 10 records" in done.stderr
    first.logctl("backups", "create", backups)
    expect_erased(first)
    loki = {"query": '{stream="app"}', "limit": 1000}
    for reply in (first.call("/v1/streams/app/records").ok(),
                  first.call("/loki/api/v1/query_range", query=loki).ok()):
        assert KEPT[-1] in reply.text
        assert SECRET not in reply.text

    wait_until(lambda: not has_secret(first) and not has_secret(second), "two nodes have purged")
    assert has_secret(third)
    third.start()
    wait_until(lambda: not has_secret(third), "the third node has purged")
    wait_until(lambda: not any(map(unpurged, cluster.nodes)), "stat shows that")
    expect_erased(third)
    first.logctl("verify", "--cluster")
    first.logctl("backups", "create", backups)
    first.logctl("backups", "verify", backups)
    third.stop()
    first.logctl("verify", third.data)

    # A restore writes the batches of the backup uncompressed, so their text would be found.
    restored = restore(cluster, backups, flags=())
    assert not has_secret(restored)
    restored.start()
    wait_until(lambda: restored.run_logctl("count", "app").returncode == 0, "the node serves")
    expect_erased(restored)


class TestAgent:
    def test_restarted_agent_does_not_send_an_erased_line_again(self, cluster, node):
        file = cluster.directory / "app.log"
        file.write_text(f"kept\n{SECRET}\n")
        node.logctl("streams", "create", "app", "--shards", "1")
        follow = "follow", file, "app", "--once", "--state-file", cluster.directory / "state"
        node.logctl(*follow)
        node.logctl("erase", "app", "--text", SECRET, "--yes")
        node.logctl(*follow)
        node.logctl("append", "app", stdin="later\n")
        node.logctl(*follow)
        assert node.logctl("read", "app", "-o", "raw") == "kept\nlater\n"

    def test_crashed_agent_warns_that_it_may_repeat_erased_lines(self, cluster, node):
        file, state = cluster.directory / "crash.log", cluster.directory / "crash.state"
        file.write_text("kept\n")
        node.logctl("streams", "create", "crash", "--shards", "1")
        follow = "follow", file, "crash", "--state-file", state
        agent = node.spawn_logctl(*follow, login=[])
        wait_until(lambda: "kept" in node.logctl("read", "crash"), "the first line arrives")
        saved = state.read_bytes()
        with file.open("a") as output:
            output.write(f"{SECRET}\n")
        wait_until(lambda: SECRET in node.logctl("read", "crash"), "the secret arrives")
        agent.kill()
        agent.wait()
        state.write_bytes(saved)
        assert "erasure" not in node.run_logctl(*follow, "--once").stderr
        node.logctl("erase", "crash", "--text", SECRET, "--yes")
        state.write_bytes(saved)
        assert "repeat the erasure" in node.run_logctl(*follow, "--once").stderr


class TestSelection:
    def test_argument_does_not_widen_the_query(self, node):
        node.logctl("append", "hosts", "--create", "--records", stdin="".join(
            json.dumps({"msg": host, "fields": {"host": host, "zone": "a"}}) + "\n"
            for host in ("web1", "web2")))
        refused = node.run_logctl("erase", "hosts", "host=web1", "--query", "host=web*", "--yes")
        assert refused.returncode == 2, refused.stderr
        node.logctl("erase", "hosts", "host=web1", "--query", "zone=a", "--yes")
        assert node.logctl("read", "hosts", "-o", "cat").splitlines() == ["web2"]

    def test_text_finds_a_secret_wherever_it_is(self, node):
        secret = '-pa$$ "wörd'
        places = [{"msg": f"pw%3D{secret}x"}, {"msg": "key", "key": secret},
                  {"msg": "name", "fields": {secret: "1"}},
                  {"msg": "value", "fields": {"pw": secret}}, {"msg": json.dumps({"pw": secret})}]
        others = [secret.upper(), "pa wörd"]
        node.logctl("append", "app", "--create", "--records",
                    stdin="".join(json.dumps(r) + "\n"
                                  for r in places + [{"msg": text} for text in others]))
        unconfirmed = node.run_logctl("-q", "erase", "app", f"--text={secret}")
        assert unconfirmed.returncode == 2
        assert "erases 5 records" in unconfirmed.stderr
        assert "'hots'" in node.run_logctl("erase", "app", "hots=web1").stderr
        refused = node.run_logctl("erase", "app", "--query=-pa", "--yes")
        assert refused.returncode == 2
        assert "only excludes" in refused.stderr
        assert node.run_logctl("erase", "app", "msg:*", "host!=db1 pw", "--yes").returncode == 2
        node.logctl("erase", "app", f"--text={secret}", "--yes")
        assert node.logctl("read", "app", "-o", "cat").splitlines() == others

    @pytest.mark.needs(pathlib.Path("/dev/pts/ptmx"))
    def test_prompt_erases_only_after_the_stream_name_is_typed(self, cluster, node):
        node.logctl("append", "asked", "--create", stdin="secret\nkept\n")
        for answer, status, left in ("y", 2, "2"), ("asked", 0, "1"):
            keyboard, terminal = pty.openpty()
            cluster.callback(os.close, keyboard)
            cluster.callback(os.close, terminal)
            os.write(keyboard, answer.encode() + b"\n")
            erase = node.spawn_logctl("erase", "asked", "--text", "secret", stdin=terminal,
                                      stdout=subprocess.PIPE)
            assert "secret" in erase.communicate(timeout=60)[0]
            assert erase.returncode == status
            assert node.logctl("count", "asked").strip() == left
