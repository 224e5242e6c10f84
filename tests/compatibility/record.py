#!/usr/bin/env -S python3 -B
"""Records the golden files of a release, which golden_test.py gives to every later build.

    tests/compatibility/record.py build/dev/bin [--force]

It writes golden/VERSION/ARCHITECTURE.tar.xz, which contains:

    node1, node2, node3   the data directories of a cluster that was killed under load
    plain, encrypted      two backups from just before that load, and backup.key
    expected.json         logctl commands with their output, and other expected results
    logd.toml, contexts.toml, login, cursor, positions.json, followed.log

Nothing in it may expire. Extend it when a release stores something new.
"""

import argparse
import contextlib
import json
import pathlib
import shutil
import subprocess
import sys
import tarfile
import tempfile
import threading

from cluster import FOLLOWED_FILE, GOLDEN, Cluster, architecture_of, json_lines, output_of, run, runnable, wait_until

SETTINGS = """\
groups = 2
seal_after = "1s"
flush_threads = 2

[audit]
retention = "forever"

[streams]
shards = 1
retention = "forever"

[limits]
memory = "256MiB"

[log]
level = "info"
"""
CENTURY_MS = 100 * 365 * 86_400_000
STREAMS = ["app", "grown", "moved", "trimmed", "table", "retried", "limited", "wide", "agent",
           "agent-stateless"]
# Members that depend on the time, on the placement of shards or on the size of files.
UNSTABLE = {"bytes", "group", "producers", "compaction", "lag_ms", "last_active", "last_used",
            "status", "paused"}


def stable(value):
    if isinstance(value, dict):
        return {name: stable(member) for name, member in value.items() if name not in UNSTABLE}
    return [stable(each) for each in value] if isinstance(value, list) else value


def append(cluster, stream, numbers, *flags):
    """Appends records of about 500 bytes, which compress well."""
    records = ({"key": f"user{n % 17}", "level": ["info", "warn", "debug", "error", None][n % 5],
                "event_time": f"2026-01-01T00:{n // 60 % 60:02}:{n % 60:02}.{n % 7 * 111111111:09}Z",
                "msg": f"GET /Größe/{n} took {n % 97} ms {'timeout' if n % 41 == 0 else 'ok'}"
                       + " 日志 padding" * 28,
                "fields": {"host": f"web{n % 3}", "code": str(200 + n % 4 * 100)}} for n in numbers)
    cluster.logctl("append", stream, "--records", "--batch-size", "16KiB", *flags,
                   stdin="".join(json.dumps(record) + "\n" for record in records))


def add_access(cluster):
    login = cluster.logctl("users", "add", "ada", "--admin")
    (cluster.directory / "login").touch(0o600)
    (cluster.directory / "login").write_text(login)
    output_of(run(cluster.programs / "logctl", "login", "golden", stdin=login, env=cluster.environment()))
    cluster.logctl("users", "add", "shop", "--read", "app,agent*", "--write", "shop-*", "--manage", "shop-*",
                   "--group", "billing", "--write-rate", "10MiB/s", "--search-cpu", "50%", "--max-shards", "9")
    cluster.logctl("users", "keys", "add", "shop")
    cluster.logctl("users", "keys", "rm", "shop", "1", "--yes")
    cluster.logctl("sso", "add", "corp", "--issuer", "https://id.example.com", "--audience", "lignum")
    cluster.logctl("roles", "add", "developers", "--read", "app", "--match", "corp:groups=dev")


def add_streams(cluster):
    cluster.logctl("streams", "create", "app", "--shards", "2")
    append(cluster, "app", range(1500))
    for number, codec in enumerate(["gzip", "snappy", "lz4", "zstd"]):
        append(cluster, "app", range(1500 + 20 * number, 1520 + 20 * number), "--compress", codec)
    cluster.logctl("append", "app", stdin="password hunter2\nno secret\n")
    cluster.logctl("erase", "app", "--text", "hunter2", "--yes")
    cluster.logctl("erase", "app", "--text", "/77 took", "--yes")
    for stream in "grown", "moved", "trimmed":
        append(cluster, stream, range(30), "--create")
    cluster.logctl("streams", "set", "grown", "--shards", "3")
    group = cluster.json("streams", "describe", "moved")[0]["shards"][0]["group"]
    cluster.logctl("shards", "move", "moved/0", "--to", str(3 - group))
    cluster.logctl("streams", "trim", "trimmed/0", "--before", "12", "--yes")
    for stream in "grown", "moved", "trimmed":
        append(cluster, stream, range(30, 60))
    cluster.logctl("streams", "create", "limited", "--retention", "30d", "--retention-bytes", "1GiB",
                   "--evict", "after:6h", "--config", "max.message.bytes=500000")
    # A read of more than 256 shards has a time cursor.
    cluster.logctl("streams", "create", "wide", "--shards", "257")
    append(cluster, "wide", range(40))
    append(cluster, "deleted", range(5), "--create")
    cluster.logctl("streams", "delete", "deleted", "--yes")


def add_compacted_stream(cluster):
    def configure(*settings):
        cluster.logctl("streams", "set", "table", *(f"--config={each}" for each in settings))

    def is_compacted():
        shard = cluster.json("streams", "describe", "table")[0]["shards"][0]
        return shard.get("compaction", {}).get("compacted_below") == shard["end_offset"]

    cluster.logctl("streams", "create", "table", "--compact", f"--config=delete.retention.ms={CENTURY_MS}")
    append(cluster, "table", range(100))
    cluster.logctl("append", "table", "--records", stdin='{"key":"user3","msg":null}\n')
    configure("min.compaction.lag.ms=0", "min.cleanable.dirty.ratio=0", "segment.ms=1")
    wait_until(is_compacted, "the table is compacted")
    configure(f"min.compaction.lag.ms={CENTURY_MS}")
    append(cluster, "table", range(100, 105))


def add_clients(cluster):
    """Leaves consumers, a producer, agents, an alert and documents. Returns the producer's ID."""
    cluster.logctl("read", "app", "-n", "700", "--group", "billing")
    cluster.logctl("consumers", "seek", "archive", "moved/0", "--from", "41")
    cluster.logctl("receivers", "add", "pager", "--webhook", "https://pager.example.com/hook")
    cluster.logctl("alerts", "add", "errors", "app", "level:error", "--above", "1000000", "--for", "10m",
                   "--notify", "pager", "--label", "team=shop", "--owner", "shop")
    cluster.logctl("policies", "add", "k8s-*", "--shards", "2", "--retention", "30d", "--evict", "never")
    cluster.logctl("searches", "add", "slow", "app", "timeout", "--since", "1h", "--columns", "host", "--owner", "shop")
    (cluster.directory / "followed.log").write_text("".join(f"line {n}\n" for n in range(50)))
    for stream, state in ("agent", "positions.json"), ("agent-stateless", "lost.json"):
        cluster.logctl("follow", FOLLOWED_FILE, stream, "--once", "--create", "-F", "host=golden",
                       "--state-file", cluster.directory / state)
    producer = json.loads(cluster.https("/v1/producers", b""))["producer"]
    cluster.https(f"/v1/streams/retried/records?producer={producer}&sequence=0", b"first")
    return producer


def save_cursors(cluster):
    """Reads a part of two streams. Returns the time cursor, and the records after both cursors."""
    read = cluster.json("read", "app", "-n", "1000", "--cursor-file", cluster.directory / "cursor")
    *wide, last = json_lines(cluster.https("/v1/streams/wide/records?limit=15&cursor=true"))
    assert last["cursor"].startswith("t1:"), last
    return {"after_cursor": [each for each in cluster.json("read", "app") if each not in read],
            "time_cursor": last["cursor"],
            "after_time_cursor": [each for each in cluster.json("read", "wide") if each not in wide]}


def observe(cluster):
    commands = [[*words, stream] for stream in STREAMS for words in (["read"], ["streams", "describe"])]
    commands += [["read", "app", "--query", "timeout host:web1"],
                 ["read", "app", "--query", "größe code:500 level:error"],
                 ["read", "app", "--since", "2026-01-01T00:03:00Z", "--until", "2026-01-01T00:03:20Z"],
                 ["count", "app", "--by", "host,level"], ["count", "app", "--query", "timeout"],
                 ["consumers", "describe", "billing"], ["consumers", "describe", "archive"],
                 *([name, "ls"] for name in ["users", "roles", "sso", "alerts", "receivers", "policies", "searches"])]
    outputs = [{"command": words, "output": stable(cluster.json(*words))} for words in commands]
    assert all(each["output"] for each in outputs if each["command"] != ["read", "limited"])
    events = cluster.json("read", "__audit")
    outputs.append({"command": ["read", "__audit", "-n", str(len(events))], "output": events})
    return {"outputs": outputs, "audit_head": cluster.logctl("audit", "verify").split()[-1]}


def back_up(cluster):
    (cluster.directory / "backup.key").touch(0o600)
    (cluster.directory / "backup.key").write_text(cluster.logctl("backups", "create-key"))
    for name, flags in ("plain", []), ("encrypted", ["--key-file", "backup.key"]):
        (cluster.directory / name).mkdir()
        cluster.logctl("backups", "create", cluster.directory / name, *flags)


def kill_under_load(cluster):
    """Appends numbers to the stream "killed". Returns how many were acknowledged."""
    writer = cluster.spawn("append", "killed", "--create", "--batch-size", "1KiB", "-o", "json",
                           stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)

    def write():
        with contextlib.suppress(BrokenPipeError), writer.stdin:
            writer.stdin.writelines(f"{n}\n" for n in range(1_000_000))

    threading.Thread(target=write).start()
    acknowledged = [json.loads(writer.stdout.readline()) for _ in range(500)]
    for process in [node.process for node in cluster.nodes] + [writer]:
        process.kill()
    cluster.close()
    return acknowledged[-1]["offset"] + 1


def file_map(cluster, node):
    lines = json_lines(output_of(run(cluster.programs / "logctl", "verify", node.data, "--map", "-o", "json")))
    return [(node.data / line["path"], part) for line in lines for part in line.get("map", [])]


def tear_tail(cluster, node):
    """Adds the start of a frame to an active segment. Only a power failure would tear it reliably."""
    path, tail = [each for each in file_map(cluster, node) if each[1]["use"] == "zero_tail"][-1]
    with path.open("r+b") as segment:
        segment.seek(4096)
        frame = segment.read(min(100, tail["bytes"]))
        segment.seek(tail["position"])
        segment.write(frame)


def wait_for_segments(cluster, is_done, what):
    for node in cluster.nodes:
        for group in "1", "2":
            wait_until(lambda: is_done(node.data / "groups" / group), f"{node.directory.name} has {what}")


def has_compressed_segment(group):
    with contextlib.suppress(FileNotFoundError):
        return any(path.read_bytes().startswith(b"LCOL") for path in group.glob("*.seg"))
    return False


def fill(cluster):
    """Creates all state on a new cluster, and returns the expected results."""
    cluster.start(3)
    cluster.logctl("balance", "off")
    add_access(cluster)
    add_streams(cluster)
    add_compacted_stream(cluster)
    wait_for_segments(cluster, has_compressed_segment, "compressed segments")
    # A shutdown writes checkpoints and snapshot files. Later changes are only in the logs. Sealed
    # segments get search indexes in separate files if they are not compressed.
    for node in cluster.nodes:
        node.stop()
    for node in cluster.nodes:
        node.flags = [*node.flags, "--compress-segments=false"]
        node.restart()
    cluster.wait_ready()
    append(cluster, "app", range(2000, 3500))
    # This seals the active segment of both groups, which has up to 1 MiB.
    cluster.logctl("streams", "create", "filler", "--shards", "2")
    cluster.logctl("append", "filler", "--records", "--keep-shards", "--batch-size", "64KiB",
                   stdin="".join(json.dumps({"shard": n % 2, "msg": "x" * 50_000}) + "\n" for n in range(44)))
    wait_for_segments(cluster, lambda group: any(group.glob("*.index")), "search indexes")
    return {"producer": add_clients(cluster), **save_cursors(cluster), **observe(cluster)}


def record(programs, directory):
    (directory / "logd.toml").write_text(SETTINGS)
    with Cluster(programs, directory, ["--config", directory / "logd.toml"]) as cluster:
        expected = fill(cluster)
        back_up(cluster)
        expected["acknowledged"] = kill_under_load(cluster)
    tear_tail(cluster, cluster.nodes[1])
    uses = {part["use"] for node in cluster.nodes for _, part in file_map(cluster, node)}
    assert uses >= {"compressed_segment", "search_index", "torn"}, uses
    assert all(any(node.data.glob("snapshots/*/snapshot-*")) for node in cluster.nodes)
    (directory / "expected.json").write_text(json.dumps(expected, ensure_ascii=False), encoding="utf-8")


def archive(directory, path):
    def normalize(member):
        # The node recreates its reserve, which is 16 MiB of zeros. The others are not inputs.
        name = pathlib.PurePath(member.name).name
        if name in ("reserve", "log", "LOG", "LOG.old", "lost.json") or name.endswith(".lock"):
            return None
        member.uid, member.gid, member.uname, member.gname = 0, 0, "", ""
        return member

    with tarfile.open(path, "w:xz", preset=8) as files:
        for child in sorted(directory.iterdir()):
            files.add(child, child.name, filter=normalize)


def main():
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("programs", type=pathlib.Path, help="the directory of logd and logctl")
    parser.add_argument("--force", action="store_true", help="replace the files of this version")
    arguments = parser.parse_args()
    architecture, _ = architecture_of(arguments.programs)
    programs = runnable(arguments.programs.resolve())
    target = GOLDEN / output_of(run(programs / "logd", "--version")).split()[1] / f"{architecture}.tar.xz"
    if target.exists() and not arguments.force:
        sys.exit(f"{target} exists; --force replaces it, but never do that for a published release")
    with tempfile.TemporaryDirectory() as temporary:
        directory = pathlib.Path(temporary, "files")
        directory.mkdir()
        record(programs, directory)
        archive(directory, directory.with_suffix(".xz"))
        target.parent.mkdir(parents=True, exist_ok=True)
        shutil.move(directory.with_suffix(".xz"), target)
    print(f"recorded {target} ({target.stat().st_size // 1024} KiB)")


if __name__ == "__main__":
    main()
