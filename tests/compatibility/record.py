"""Records the golden files of a release, which golden_test.py gives to every later build.

    python3 -Bm tests.compatibility.record build/dev/bin [--force] [--output DIRECTORY]

It writes golden/VERSION/ARCHITECTURE.tar.xz, which contains:

    node1, node2, node3   the data directories of a cluster that was killed under load, and
                          earlier snapshot files of them (since 1.1)
    copy-addresses        the file `addresses` of a refused copy of node3 (since 1.1)
    tier                  its backup location, with the only copy of the offloaded records
                          (since 1.1)
    plain, encrypted      two backups from just before that load, and backup.key
                          (format 2 since 1.1)
    untiered              a backup of format 1, from before any stream was tiered (since 1.1)
    heir, heir-tier       a node that was restored from plain, and its backup location, into which
                          it has yet to copy the offloaded records (since 1.1)
    expected.json         logctl commands with their output, and other expected results
    logd.toml, contexts.toml, login, cursor, positions.json, followed.log, pod*, *.jwt

Nothing in it may expire, except what no setting can keep: the users of single sign-on, and the
states of rules. Those are checked with the clock set back. A deletion that has become due still
waits for an hour after a start.

Extend it when a release stores something new. Create that both before and after the restart in
fill(), so that it is in the snapshot files as well as in the logs. To try a change, record with
--output, and give golden_test.py that directory in LIGNUM_GOLDEN.
"""

import argparse
import contextlib
import gzip
import json
import pathlib
import shutil
import subprocess
import sys
import tarfile
import tempfile
import threading
import time

from tests.compatibility import builds
from tests.compatibility.builds import (FOLLOWED_FILE, FOLLOWED_POD, GOLDEN, PATIENCE,
                                        MixedCluster, architecture_of, container_log, runnable)
from tests.harness import json_lines, output_of, run, wait_until
from tests.harness.kafka import connect
from tests.harness.sso import SigningKey, base64url

SETTINGS = """\
groups = 2
seal_after = "1s"
flush_threads = 2

[audit]
retention = "forever"

[backup]
interval = "36500d"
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
# The suffixes of the objects that are created before and after the restart.
PHASES = ["saved", "logged"]
CORDONED = {"saved": 2, "logged": 3}
STREAMS = ["app", "grown", "moved", "trimmed", "table", "retried", "limited", "wide", "objects",
           "agent", "agent-stateless",
           *(f"{kind}-{phase}" for kind in ("topic", "cut", "tiered", "pushed", "returned")
             for phase in PHASES)]
# What logctl does not print: sets, who may own rules, and which streams are topics or were dropped.
PATHS = ["/v1/markers", "/v1/receivers",
         "/v1/streams?names=true&only=app,topic-saved,topic-logged,dropped-saved,dropped-logged"]
# Members that depend on the time, on the placement of shards or on the size of files.
UNSTABLE = {"bytes", "group", "producers", "compaction", "lag_ms", "last_active", "last_used",
            "status", "paused", "tier", "epoch"}


def stable(value):
    if isinstance(value, dict):
        return {name: stable(member) for name, member in value.items() if name not in UNSTABLE}
    return [stable(each) for each in value] if isinstance(value, list) else value


def append(cluster, stream, numbers, *flags):
    """Appends records of about 500 bytes, which compress well."""
    records = ({"key": f"user{n % 17}", "level": ["info", "warn", "debug", "error", None][n % 5],
                "event_time":
                f"2026-01-01T00:{n // 60 % 60:02}:{n % 60:02}.{n % 7 * 111111111:09}Z",
                "msg": f"GET /Größe/{n} took {n % 97} ms {'timeout' if n % 41 == 0 else 'ok'}"
                + " 日志 padding" * 28,
                "fields": {"host": f"web{n % 3}", "code": str(200 + n % 4 * 100)}} for n in numbers)
    cluster.logctl("append", stream, "--records", "--batch-size", "16KiB", *flags,
                   stdin="".join(json.dumps(record) + "\n" for record in records))


def add_access(cluster):
    cluster.add_ada()
    output_of(cluster.run(cluster.programs / "logctl", "login", "golden",
                          stdin=cluster.ada.file.read_text()))
    cluster.logctl("users", "add", "shop", "--read", "app,agent*", "--write", "shop-*", "--manage",
                   "shop-*", "--group", "billing", "--write-rate", "10MiB/s", "--search-cpu", "50%",
                   "--max-shards", "9")
    cluster.logctl("users", "keys", "add", "shop")
    cluster.logctl("users", "keys", "rm", "shop", "1", "--yes")
    cluster.logctl("sso", "add", "corp", "--issuer", "https://127.0.0.1:1", "--audience", "lignum")
    cluster.logctl("roles", "add", "developers", "--read", "app", "--match", "corp:groups=dev")


def add_streams(cluster):
    cluster.logctl("streams", "create", "app", "--shards", "2")
    append(cluster, "app", range(1500))
    for number, codec in enumerate(["gzip", "snappy", "lz4", "zstd"]):
        append(cluster, "app", range(1500 + 20 * number, 1520 + 20 * number), "--compress", codec)
    # Version 2 of column files splits both objects, and maps the codes of the team from the pod's.
    objects = ({"msg": json.dumps({"took": n % 97, "user": "Müller"}),
                "fields": {"pod": json.dumps({"name": f"web{n % 4}", "team": "ab"[n % 2]})}}
               for n in range(6000))
    cluster.logctl("append", "objects", "--create", "--records",
                   stdin="".join(json.dumps(each) + "\n" for each in objects))
    cluster.logctl("append", "app", stdin="password hunter2\nno secret\n")
    cluster.logctl("erase", "app", "--text", "hunter2", "--yes")
    cluster.logctl("erase", "app", "--text", "/77 took", "--yes")
    for stream in "grown", "moved", "trimmed":
        append(cluster, stream, range(30), "--create")
    cluster.logctl("streams", "set", "grown", "--shards", "3")
    group = cluster.shards_of("moved")[0]["group"]
    cluster.logctl("shards", "move", "moved/0", "--to", str(3 - group))
    cluster.logctl("streams", "trim", "trimmed/0", "--before", "12", "--yes")
    for stream in "grown", "moved", "trimmed":
        append(cluster, stream, range(30, 60))
    cluster.logctl("streams", "create", "limited", "--retention", "30d", "--retention-bytes",
                   "1GiB", "--evict", "after:6h", "--config", "max.message.bytes=500000")
    # A read of more than 256 shards has a time cursor.
    cluster.logctl("streams", "create", "wide", "--shards", "257")
    append(cluster, "wide", range(40))
    append(cluster, "deleted", range(5), "--create")
    cluster.logctl("streams", "delete", "deleted", "--yes")


def add_compacted_stream(cluster):
    def configure(*settings):
        # Version 1.0 asks for no confirmation.
        yes = ["--yes"] if "--yes" in cluster.logctl("streams", "set", "--help") else []
        cluster.logctl("streams", "set", "table", *yes, *(f"--config={each}" for each in settings))

    def is_compacted():
        shard = cluster.shards_of("table")[0]
        return shard.get("compaction", {}).get("compacted_below") == shard["end_offset"]

    cluster.logctl("streams", "create", "table", "--compact",
                   f"--config=delete.retention.ms={CENTURY_MS}")
    append(cluster, "table", range(100))
    cluster.logctl("append", "table", "--records", stdin='{"key":"user3","msg":null}\n')
    configure("min.compaction.lag.ms=0", "min.cleanable.dirty.ratio=0", "segment.ms=1")
    wait_until(is_compacted, "the table is compacted", PATIENCE)
    configure(f"min.compaction.lag.ms={CENTURY_MS}")
    append(cluster, "table", range(100, 105))


def add_documents(cluster, phase):
    """Adds every kind of document with all its fields, and removes one."""
    objects = {
        "policies": [{"name": f"{phase}-*", "shard_count": 2, "retention": "30d",
                      "retention_bytes": "1GiB", "local_retention": "7d", "evict": "after:6h",
                      "divert": "never"}],
        "ingest_rules": [{"name": f"mask-{phase}", "streams": [f"web-{phase}*"],
                          "query": r'| mask "pin=(\d+)"'},
                         {"name": f"drop-{phase}", "streams": [f"web-{phase}"], "query": "healthz",
                          "drop": True}],
        "searches": [{"name": phase, "owner": "ada", "streams": ["app", "agent*"],
                      "query": "timeout", "since": "2h",
                      "until": "1h", "by": "host", "columns": ["host", "code"],
                      "description": "Größe", "viewers": ["shop"], "private": True}]}
    cluster.logctl("apply", "-f", "-", "--set", phase, "--allow-data-loss", "--yes",
                   stdin=json.dumps(objects))
    cluster.logctl("policies", "add", "removed", "--shards", "3")
    cluster.logctl("policies", "rm", "removed", "--yes")


def add_rules(cluster, phase):
    receiver = f"chat-{phase}"
    cluster.logctl("receivers", "add", receiver, "--slack", "https://127.0.0.1:1/chat")
    cluster.logctl("receivers", "restrict", receiver, "--to", "shop")
    cluster.logctl("alerts", "restrict", "--to", f"shop,staff-{phase}")
    cluster.logctl("alerts", "add", f"computed-{phase}", "app",
                   '_stream=app took>500ms | parse | mask "pin" | set env=prod'
                   " | rename host as node"
                   " | stats count() if (code>=500) as bad, count() as all by node"
                   " | math bad / all as share | fields node, share",
                   "--above", "1000000", "--samples", "3", "--keep-firing-for", "1h", "--notify",
                   receiver, "--annotation", "summary={{ $value | humanize }}", "--owner", "shop",
                   "--viewers", "developers")
    cluster.logctl("alerts", "add", f"silent-{phase}", "app", "| stats count() by host", "--absent",
                   "--window", "1h", "--forget-after", "7d")
    cluster.logctl("metrics", "add", f"idle_{phase}", "limited", "--expire", "1d", "--viewers",
                   "shop")


def add_rule_states(cluster):
    """Leaves series in __alerts that no evaluation can bring back, as their records are gone."""
    def status(kind, name):
        return cluster.logctl_json(kind, "describe", name)[0]["status"]

    rules = {("alerts", "kept"): ["--window", "5s", "--keep-firing-for", "7d"],
             ("alerts", "quiet"): ["--window", "5s", "--absent", "--forget-after", "7d"],
             ("metrics", "seen"): ["--expire", "7d"]}
    cluster.logctl("streams", "create", "watched")
    for (kind, name), flags in rules.items():
        cluster.logctl(kind, "add", name, "watched", "| stats count() by host", "--every", "5s",
                       "--owner", "ada", *flags)
    wait_until(lambda: all(status(*rule)["last_evaluation"] for rule in rules),
               "the rules are evaluated", PATIENCE)
    cluster.logctl("append", "watched", stdin="host=a\nhost=a\nhost=b\n")
    wait_until(lambda: status("alerts", "quiet")["firing_count"] == 2, "the hosts are silent",
               PATIENCE)
    silent = status("alerts", "quiet")["last_evaluation"]
    wait_until(lambda: all(status(*rule)["last_evaluation"] >= silent for rule in rules),
               "all rules have caught up", PATIENCE)
    cluster.logctl("streams", "trim", "watched/0", "--before", "3", "--yes")
    states = [{"command": [kind, "describe", name], "series": status(kind, name)["series"]}
              for kind, name in rules]
    assert all(len(each["series"]) >= 2 for each in states), states
    return states


def add_single_sign_on(cluster, phase):
    """Logs a user in with two tokens, and leaves a third that is older and claims more roles."""
    issuer = f"https://127.0.0.1:1/{phase}"
    with tempfile.TemporaryDirectory() as temporary:
        key = SigningKey(pathlib.Path(temporary), "key")
        keys, secret = key.file.with_name("keys.json"), key.file.with_name("secret")
        keys.write_text(json.dumps({"keys": [key.jwk]}))
        secret.touch(0o600)
        secret.write_text("golden")
        cluster.logctl("sso", "add", phase, "--issuer", issuer, "--audience", "lignum",
                       "--jwks-file", keys,
                       "--client-id", "web", "--client-secret-file", secret, "--client-auth",
                       "post", "--device-client-id", "cli", "--device-client-secret-file", secret)
        for role, match in ("staff", "email=*@example.com"), ("current", "groups=current"), (
                "former", "groups=former"):
            cluster.logctl("roles", "add", f"{role}-{phase}", "--read", role, "--match",
                           f"{phase}:{match}")
        now = int(time.time())
        for age, groups in enumerate([["current"], [], ["current", "former"]]):
            claims = {"iss": issuer, "aud": "lignum", "sub": "eve", "iat": now - age,
                      "exp": now + 86_400,
                      "email": "eve@example.com", "email_verified": True, "groups": groups}
            signed = ".".join(base64url(json.dumps(part).encode())
                              for part in ({"alg": "ES256", "kid": "key"}, claims))
            signature = base64url(key.sign("ES256", signed.encode()))
            token = cluster.write_secret(f"{phase}.jwt", f"{signed}.{signature}")
            if "former" not in groups:
                cluster.logctl("whoami", login=cluster.jwt_login(token))


def add_topics(cluster, phase):
    """Creates two streams through Kafka, and deletes one by its ID."""
    kafka = connect(cluster.nodes[0], cluster.ada)
    with kafka.file:
        for topic in f"topic-{phase}", f"dropped-{phase}":
            assert kafka.create(topic, {})[0] == 0
            append(cluster, topic, range(5))
        assert kafka.delete_by_id(f"dropped-{phase}") == 0


def add_pushed_stream(cluster, phase):
    """Adds shards, which a replay must place in the same groups, and records with an origin."""
    stream = f"pushed-{phase}"
    cluster.logctl("streams", "create", stream, "--shards", "5", "--divert", "pushes")
    cluster.logctl("streams", "set", stream, "--shards", "10")
    append(cluster, stream, range(40))
    cluster.logctl("append", stream, "--json",
                   stdin='{"message":"parsed","ts":"2026-01-01T00:00:00Z","severity":"WARNING"}\n')


def add_deletions(cluster, phase):
    """Leaves deletions that have ended, that were undone, and that are pending."""
    def lower_retention(stream):
        cluster.logctl("streams", "set", stream, "--retention", "1ms", "--retention-bytes", "1B")

    returned, lowered, pending = (f"{kind}-{phase}" for kind in ("returned", "lowered", "pending"))
    for stream in returned, lowered, pending:
        append(cluster, stream, range(5), "--create")
    cluster.logctl("settings", "set", "streams.undo_window", "1s")
    # Only the purge of the deleted topic drops its shard.
    add_topics(cluster, phase)
    lower_retention(lowered)
    wait_until(lambda: "dropped" not in cluster.logctl("streams", "ls", "--deleted")
               and not cluster.logctl("read", lowered), "the deletions have ended", PATIENCE)
    cluster.logctl("settings", "set", "streams.undo_window", "365d")
    cluster.logctl("streams", "delete", returned, "--yes")
    append(cluster, returned, range(5, 8), "--create")
    cluster.logctl("streams", "undo", returned, "--replace")
    lower_retention(returned)
    cluster.logctl("streams", "undo", returned)
    lower_retention(pending)


def add_trim(cluster, phase):
    """Returns an alert test whose first windows are skipped only if the trim's time is known."""
    stream = f"cut-{phase}"
    cluster.logctl("streams", "create", stream)
    for _ in range(3):
        # Each record needs an evaluation of its own.
        time.sleep(2)
        cluster.logctl("append", stream, stdin="line\n")
    first, _, last = (each["append_time"] for each in cluster.logctl_json("read", stream))
    cluster.logctl("streams", "trim", f"{stream}/0", "--before", "1", "--yes")
    return ["alerts", "test", "--streams", stream, "--every", "1s", "--window", "1s", "--since",
            first, "--until", last]


def add_level_2(cluster, phase):
    """Adds what feature level 2 stores, except for the tier.

    Returns the commands whose output a restore changes, as it forgets the times of trims and
    cancels pending limits.
    """
    setting = {"saved": ["limits.disk_min", "1GiB"], "logged": ["limits.disk_default", "95%"]}
    cluster.logctl("settings", "set", *setting[phase])
    cluster.logctl("nodes", "cordon", CORDONED[phase])
    for add in add_documents, add_single_sign_on, add_rules, add_pushed_stream, add_deletions:
        add(cluster, phase)
    return [add_trim(cluster, phase),
            *(["streams", "describe", f"{kind}-{phase}"] for kind in ("lowered", "pending"))]


def offload(cluster, stream):
    def is_offloaded():
        cluster.logctl("backups", "create", cluster.directory / "tier")
        return cluster.offloaded_records(stream) == sum(
            shard["end_offset"] for shard in cluster.shards_of(stream))

    wait_until(is_offloaded, f"{stream} is offloaded", PATIENCE)


def add_accepted_loss(cluster):
    cluster.logctl("streams", "create", "lossy", "--local-retention", "0s")
    append(cluster, "lossy", range(10))
    offload(cluster, "lossy")
    for path in cluster.directory.glob("tier/*/data/*"):
        if path.read_bytes().startswith(b"LCOL"):
            path.unlink()
    cluster.logctl("backups", "create", cluster.directory / "tier", "--accept-loss", "--yes")
    append(cluster, "lossy", range(10, 20))
    offload(cluster, "lossy")


def add_tiered_stream(cluster, phase):
    """Leaves offloaded records, of which some are trimmed or erased, and local ones."""
    stream = f"tiered-{phase}"
    cluster.logctl("streams", "create", stream, "--shards", "2", "--local-retention", "0s")
    append(cluster, stream, range(200))
    # A bundle stores these batches whole.
    append(cluster, stream, range(200, 220), "--compress", "zstd")
    offload(cluster, stream)
    cluster.logctl("streams", "set", stream, "--local-retention", "36500d")
    cluster.logctl("streams", "trim", f"{stream}/0", "--before", "7", "--yes")
    # The purge after an erasure would remove the logged commands from their segment.
    if phase == "saved":
        cluster.logctl("erase", stream, "--text", "/77 took", "--yes")
    append(cluster, stream, range(220, 250))


def add_pod_agents(cluster):
    """Leaves positions in a compressed file, and in records that span its rotation."""
    def follow():
        for stream, state in ("pod", "pod.json"), ("pod-stateless", "lost-pod.json"):
            cluster.logctl("follow", FOLLOWED_POD, stream, "--once", "--create", "-F",
                           "host=golden", "--state-file", cluster.directory / state)

    log = cluster.directory / "pod/0.log"
    log.parent.mkdir()
    log.write_text(container_log("stdout F first"))
    follow()
    log.with_name("0.log.1.gz").write_bytes(
        gzip.compress(container_log("stdout F first", "stdout P sp").encode()))
    log.unlink()
    # Rotated files are ordered by their times, which are coarse.
    time.sleep(0.1)
    log.write_text(container_log("stdout P l", "stderr F other", "stdout F it"))
    follow()
    assert '"compression"' in (cluster.directory / "pod.json").read_text()


def add_clients(cluster):
    """Leaves consumers, a producer, agents, an alert and documents. Returns the producer's ID."""
    cluster.logctl("read", "app", "-n", "700", "--group", "billing")
    cluster.logctl("consumers", "seek", "archive", "moved/0", "--from", "41")
    cluster.logctl("receivers", "add", "pager", "--webhook", "https://127.0.0.1:1/hook")
    cluster.logctl("alerts", "add", "errors", "app", "level:error", "--above", "1000000", "--for",
                   "10m", "--notify", "pager", "--label", "team=shop", "--owner", "shop")
    cluster.logctl("policies", "add", "k8s-*", "--shards", "2", "--retention", "30d", "--evict",
                   "never")
    cluster.logctl("searches", "add", "slow", "app", "timeout", "--since", "1h", "--columns",
                   "host", "--owner", "shop")
    (cluster.directory / "followed.log").write_text("".join(f"line {n}\n" for n in range(50)))
    for stream, state in ("agent", "positions.json"), ("agent-stateless", "lost.json"):
        cluster.logctl("follow", FOLLOWED_FILE, stream, "--once", "--create", "-F", "host=golden",
                       "--state-file", cluster.directory / state)
    add_pod_agents(cluster)
    producer = json.loads(cluster.https("/v1/producers", b""))["producer"]
    cluster.https(f"/v1/streams/retried/records?producer={producer}&sequence=0", b"first")
    return producer


def save_cursors(cluster):
    """Reads a part of two streams. Returns the time cursor, and the records after both cursors."""
    read = cluster.logctl_json("read", "app", "-n", "1000", "--cursor-file",
                               cluster.directory / "cursor")
    *wide, last = json_lines(cluster.https("/v1/streams/wide/records?limit=15&cursor=true"))
    assert last["cursor"].startswith("t1:"), last
    return {"after_cursor": [each for each in cluster.logctl_json("read", "app")
                             if each not in read],
            "time_cursor": last["cursor"],
            "after_time_cursor": [each for each in cluster.logctl_json("read", "wide")
                                  if each not in wide]}


def outputs_of(cluster, commands):
    outputs = [{"command": words, "output": stable(cluster.lasting_json(*words))}
               for words in commands]
    assert all(each["output"] for each in outputs if each["command"] != ["read", "limited"])
    return outputs


def observe_settings(cluster):
    kinds = ["users", "roles", "sso", "alerts", "metrics", "receivers", "policies", "searches",
             "ingest-rules", "settings"]
    listings = [[kind, "ls"] for kind in kinds] + [["streams", "ls", "--deleted"]]
    return {"outputs": outputs_of(cluster, listings),
            "replies": {path: stable(json.loads(cluster.https(path))) for path in PATHS},
            "audit_head": cluster.logctl("audit", "verify").split()[-1]}


def observe(cluster):
    commands = [[*words, stream] for stream in STREAMS
                for words in (["read"], ["streams", "describe"])]
    commands += [["read", "app", "--query", "timeout host:web1"],
                 ["read", "app", "--query", "größe code:500 level:error"],
                 ["read", "app", "--since", "2026-01-01T00:03:00Z", "--until",
                  "2026-01-01T00:03:20Z"],
                 ["count", "app", "--by", "host,level"], ["count", "app", "--query", "timeout"],
                 ["consumers", "describe", "billing"], ["consumers", "describe", "archive"],
                 ["read", "lossy", "--skip-gaps"], ["read", "pending-*"],
                 ["read", "tiered-*", "--query", "timeout host:web1"],
                 ["read", "tiered-*", "--since", "2026-01-01T00:03:00Z", "--until",
                  "2026-01-01T00:03:20Z"],
                 ["count", "tiered-*", "--by", "host,level"],
                 ["count", "tiered-*", "--query", "level:error"]]
    outputs = outputs_of(cluster, commands)
    events = cluster.logctl_json("read", "__audit")
    outputs.append({"command": ["read", "__audit", "-n", str(len(events))], "output": events})
    settings = observe_settings(cluster)
    offloaded = {stream: cluster.offloaded_records(stream) for stream in STREAMS
                 if stream.startswith("tiered")}
    return settings | {"outputs": outputs + settings["outputs"], "offloaded": offloaded}


def back_up(cluster):
    cluster.write_secret("backup.key", cluster.logctl("backups", "create-key"))
    for name, flags in ("tier", []), ("plain", []), ("encrypted", ["--key-file", "backup.key"]):
        # Each location must accept the loss in "lossy". Earlier backups would fail to verify.
        cluster.logctl("backups", "create", cluster.directory / name, "--accept-loss", "--yes",
                       "--retention", "1ms", *flags)


def add_heir(cluster):
    """Leaves a hold in the backup, and a reference to it that is valid in any working directory."""
    output_of(cluster.run(cluster.programs / "logd", "restore", "/proc/self/cwd/plain", "--data",
                          "heir/data", "--backup-url", cluster.directory / "heir-tier",
                          "--token-file", cluster.token, "--old-cluster-is-gone"))


def kill_under_load(cluster):
    """Appends numbers to the stream "killed". Returns how many were acknowledged."""
    writer = cluster.spawn_logctl("append", "killed", "--create", "--batch-size", "1KiB", "-o",
                                  "json", stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                                  stderr=subprocess.DEVNULL)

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
    lines = json_lines(output_of(run(cluster.programs / "logctl", "verify", node.data, "--map",
                                     "-o", "json")))
    return [(node.data / line["path"], part) for line in lines for part in line.get("map", [])]


def tear_tail(cluster, node):
    """Adds the start of a frame to an active segment, as only a power failure would do."""
    parts = {(path, part["use"]): part for path, part in file_map(cluster, node)}
    # Manifests, and spare and sealed segments, have zeros too.
    path, tail = [(path, part) for (path, use), part in parts.items()
                  if use == "zero_tail" and (path, "entries") in parts
                  and (path, "footer") not in parts][-1]
    with path.open("r+b") as segment:
        segment.seek(4096)
        frame = segment.read(min(100, tail["bytes"]))
        segment.seek(tail["position"])
        segment.write(frame)


def wait_for_segments(cluster, is_done, what):
    for node in cluster.nodes:
        for group in "1", "2":
            wait_until(lambda: is_done(node.data / "groups" / group), f"{node.name} has {what}",
                       PATIENCE)


def has_compressed_segment(group):
    with contextlib.suppress(FileNotFoundError):
        return any(path.read_bytes().startswith(b"LCOL") for path in group.glob("*.seg"))
    return False


def save_snapshot_files(cluster):
    """Copies snapshot files from which the later commands can be replayed.

    A group writes new ones after each trim, so the last ones cover all trims, offloads and drops.
    """
    def listing():
        return {*cluster.directory.glob("node?/data/snapshots/*/*"),
                *cluster.directory.glob("node?/data/groups/*/*")}

    # This makes the cleaner finish now. Later it would remove entries that the copies need.
    for shard in "filler/0", "filler/1":
        cluster.logctl("streams", "trim", shard, "--before", "1", "--yes")
    files = None
    while files != listing():
        files = listing()
        # The cleaner pauses for 5 seconds between its steps.
        time.sleep(8)
    for node in cluster.nodes:
        shutil.copytree(node.data / "snapshots", node.directory / "earlier-snapshots")


def save_refusal(cluster, copy):
    """Starts a copy of a running node's data directory, and keeps only the file that marks it."""
    done = cluster.run(cluster.programs / "logd", "--data", copy, "--listen", "127.0.0.1:0")
    assert done.returncode == 7, done.stderr
    (copy / "addresses").rename(cluster.directory / "copy-addresses")
    shutil.rmtree(copy)


def fill(cluster):
    """Creates all state on a new cluster, and returns the expected results."""
    cluster.start(3)
    cluster.logctl("balance", "off")
    add_access(cluster)
    add_streams(cluster)
    add_compacted_stream(cluster)
    unrestored = add_level_2(cluster, "saved")
    untiered = observe_settings(cluster)
    untiered["outputs"] += outputs_of(cluster, [["read", stream]
                                                for stream in ("moved", "trimmed", "table")])
    cluster.logctl("backups", "create", cluster.directory / "untiered")
    # After the restart, the evaluator writes a checkpoint. Only those have recent rule events.
    rule_states = add_rule_states(cluster)
    add_accepted_loss(cluster)
    add_tiered_stream(cluster, "saved")
    wait_for_segments(cluster, has_compressed_segment, "compressed segments")
    # A shutdown writes checkpoints and snapshot files. Later changes are only in the logs. Sealed
    # segments get search indexes in separate files if they are not compressed.
    for node in cluster.nodes:
        node.stop()
    copy = shutil.copytree(cluster.nodes[2].data, cluster.directory / "copy")
    for node in cluster.nodes:
        node.flags = [*node.flags, "--compress-segments=false", "--seal-after", "off"]
        node.start()
    cluster.wait_until_ready()
    save_refusal(cluster, copy)
    append(cluster, "app", range(2000, 3500))
    # This seals the active segment of both groups, which has up to 1 MiB.
    cluster.logctl("streams", "create", "filler", "--shards", "2")
    first, second = (shard["group"] for shard in cluster.shards_of("filler"))
    if first == second:
        cluster.logctl("shards", "move", "filler/0", "--to", str(3 - first))
    cluster.logctl("append", "filler", "--records", "--keep-shards", "--batch-size", "64KiB",
                   stdin="".join(json.dumps({"shard": n % 2, "msg": "x" * 50_000}) + "\n"
                                 for n in range(44)))
    wait_for_segments(cluster, lambda group: any(group.glob("*.index")), "search indexes")
    save_snapshot_files(cluster)
    unrestored += add_level_2(cluster, "logged")
    add_tiered_stream(cluster, "logged")
    return {"phases": PHASES, "untiered": untiered, "unrestored": outputs_of(cluster, unrestored),
            "cordoned": sorted(CORDONED.values()), "rule_states": rule_states,
            "producer": add_clients(cluster), **save_cursors(cluster), **observe(cluster)}


def record(programs, directory):
    (directory / "logd.toml").write_text(SETTINGS)
    for name in "tier", "plain", "encrypted", "untiered", "heir", "heir-tier":
        (directory / name).mkdir()
    flags = ["--config", directory / "logd.toml", "--backup-url", directory / "tier"]
    with MixedCluster(programs, flags, directory=directory) as cluster:
        expected = fill(cluster)
        back_up(cluster)
        add_heir(cluster)
        expected["acknowledged"] = kill_under_load(cluster)
    expected["time"] = time.time()
    tear_tail(cluster, cluster.nodes[1])
    uses = {part["use"] for node in cluster.nodes for _, part in file_map(cluster, node)}
    assert uses >= {"compressed_segment", "search_index", "torn"}, uses
    for pattern in "snapshots/*/snapshot-*", "groups/*/summaries":
        assert all(any(node.data.glob(pattern)) for node in cluster.nodes), pattern
    for pattern in ("tier/*/retention/*", "tier/*/tier/head", "heir-tier/*/tier/parent",
                    "plain/*/holds/*"):
        assert any(directory.glob(pattern)), pattern
    (directory / "expected.json").write_text(json.dumps(expected, ensure_ascii=False),
                                             encoding="utf-8")


def archive(directory, path):
    def normalize(member):
        # The node recreates its reserve, which is 16 MiB of zeros. The others are not inputs.
        name = pathlib.PurePath(member.name).name
        if name in ("reserve", "log", "LOG", "LOG.old", "lost.json", "lost-pod.json",
                    "ca.pem") or name.endswith(".lock"):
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
    parser.add_argument("--output", type=pathlib.Path, default=GOLDEN,
                        help="a directory to use instead of golden")
    arguments = parser.parse_args()
    # Tests expect to run on another host than the recording, and private_host() never returns this.
    builds.HOST = "127.19.0.1"
    architecture, _ = architecture_of(arguments.programs)
    programs = runnable(arguments.programs.resolve())
    target = arguments.output / output_of(run(programs / "logd",
                                              "--version")).split()[1] / f"{architecture}.tar.xz"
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
