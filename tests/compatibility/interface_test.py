"""The public interface keeps every item that a release has had.

With LIGNUM_RECORD=1, this writes golden/VERSION/interface.txt, provided that the build is
compatible with all other recorded versions. The list of a released version is never changed.
"""

import json
import os
import re

import pytest

from tests.compatibility import public_interface as interface
from tests.compatibility.builds import GOLDEN
from tests.harness import wait_until
from tests.harness.network import basic

RECORDING = bool(os.environ.get("LIGNUM_RECORD"))
# What these describe is replicated or stored, so that a node of an older version may read it.
STORED_PROTOS = {"alert_log.proto", "backup.proto", "commands.proto", "peer.proto", "rules.proto",
                 "stream_settings.proto", "tier_head.proto"}
# The receiver stores no field of these messages themselves, so ignoring one cannot make its state
# diverge.
UNSTORED_MESSAGES = {("peer.proto", "RepairReply")}

# In all commands, URL stands for a backup location, and DIR for the data directory.
SETUP = [
    "streams create app --shards 1 --retention 30d --retention-bytes 1GiB --evict after:6h "
    "--divert pushes", "streams create tiered --shards 1 --local-retention 1d",
    "streams create table --shards 1 --compact",
    "append app --json --key web1",
    "users add shop --write shop-* --write-rate 1MiB/s --read-rate 1MiB/s --search-cpu 50% "
    "--max-shards 8 --expires 90d",
    "sso add corp --issuer https://127.0.0.1:1 --client-id logs --audience logs "
    "--display-name Corp", "roles add staff --read app --match corp:sub=* --read-rate 1MiB/s",
    "receivers add hook --webhook https://127.0.0.1:1",
    "receivers restrict hook --to staff",
    "alerts restrict --to staff",
    "consumers seek billing app --from start",
    "metrics add lines app level:error --every 1s",
    "alerts add errors app level:error --window 1h --every 1s --above 0 --label a=b "
    "--annotation a=b --owner ada", "alerts mute errors 1h",
    "policies add k8s-* --shards 1 --retention 30d --local-retention 1d --retention-bytes 1GiB "
    "--evict after:6h --divert pushes",
    "searches add slow app ms>5 -S 2h -U 1h --by host --columns ms --description a --owner ada "
    "--viewers staff --private", "ingest-rules add probes web path=/healthz --drop --yes",
    "settings set streams.undo_window 3d", "streams set app --retention-bytes 1B",
    "contexts add local 127.0.0.1:1", "streams add gone --shards 1", "streams rm gone --yes",
    # The status lists this as a problem.
    "nodes cordon 1",
]
RECORDS = ('{"level":"error","msg":"failed","host":"web1","ms":12}\n'
           '{"level":"info","msg":"done","ms":3}\n')

JSON_COMMANDS = [
    "streams describe tiered", "policies ls", "searches describe slow", "searches ls",
    "ingest-rules ls", "settings ls",
    "alerts describe errors", "alerts history errors", "alerts ls", "alerts test errors",
    "append app --json",
    "backups create URL", "backups ls URL", "backups verify URL", "balance", "cluster status",
    "consumers describe billing", "consumers ls", "consumers seek billing app --from start",
    "contexts ls",
    "count app", "count app --by host --of ms", "metrics describe lines", "metrics ls", "read app",
    "receivers ls",
    "roles ls", "shards ls app", "sso ls", "stat", "streams describe app", "streams describe table",
    "nodes ls", "groups ls", "users keys ls shop",
    "users describe shop", "roles describe staff", "sso describe corp", "policies describe k8s-*",
    "receivers describe hook", "ingest-rules describe probes", "nodes describe 1",
    "streams ls --deleted", "streams ls", "users ls", "verify --cluster", "version",
]
JSON_REQUESTS = [
    "/v1/policies", "/v1/searches", "/v1/searches/ada/slow", "/v1/ingest_rules", "/v1/markers",
    "/v1/settings",
    "/v1/alerts", "/v1/alerts/errors", "/v1/alerts/errors/history", "/v1/cluster", "/v1/consumers",
    "/v1/consumers/billing", "/v1/receivers", "/v1/roles", "/v1/sso", "/v1/streams/app",
    "/v1/streams/app/counts?by=host&of=ms", "/v1/streams/app/counts?step=1h",
    "/v1/streams/app/records?cursor=true", "/v1/streams/tiered",
    "/v1/streams/missing", "/v1/streams?counters=true&limit=9", "/v1/users", "/v1/whoami",
]
ROUTES_WITH_PARAMETERS = [
    "GET /v1/policies", "GET /v1/searches", "GET /v1/ingest_rules", "GET /v1/markers",
    "GET /v1/settings", "POST /v1/streams/*/undo",
    "GET /readyz", "GET /trafficz",
    "GET /v1/alerts", "GET /v1/alerts/*/history", "GET /v1/consumers/-", "GET /v1/streams",
    "GET /v1/streams/*/counts", "GET /v1/streams/*/records", "POST /v1/alerts/-/backtest",
    "POST /v1/streams/*/records",
]


def recorded_lists():
    return {path.parent.name: set(path.read_text().splitlines())
            for path in GOLDEN.glob("*/interface.txt")}


def max_level(items):
    return max((int(item.split()[1]) for item in items if item.startswith("feature-level ")),
               default=0)


@pytest.fixture
def node(cluster):
    for name in "backups", "manual":
        (cluster.directory / name).mkdir()
    node = cluster.start_node(
        "--groups", "2", "--syslog-udp", "127.0.0.1:0", "--limits-disk", "1TiB", "--backup-url",
        cluster.directory / "backups", "--outbound-allow", "127.0.0.1", "--zone", "a")
    node.add_admin()
    for command in SETUP:
        node.logctl(*command.split(), stdin=RECORDS)
    return node


def http(node, path, body=None):
    return node.call(path, body, basic("ada", node.cluster.admin.key)).text


def is_settled(node):
    """Returns true once the background work has produced all listed members and samples."""
    text = http(node, "/metrics")
    return ("\nlignum_consumer_lag_records{" in text and "\nlignum_disk_limit_bytes " in text
            and json.loads(http(node, "/v1/cluster")).get("backup", {}).get("exists")
            and json.loads(http(node, "/v1/alerts/errors"))["status"]["state"] == "firing"
            and "last_used" in http(node, "/v1/users")
            and node.logctl_json("metrics", "describe", "lines")[0]["status"]["series"])


def json_of_command(node, command):
    places = {"URL": node.cluster.directory / "manual", "DIR": node.data}
    objects = node.logctl_json(*(places.get(word, word) for word in command.split()), stdin=RECORDS)
    assert objects, f"logctl {command} printed nothing"
    return {item for each in objects for item in interface.json_keys(f"logctl {command}:", each)}


def items_of_node(node):
    wait_until(lambda: is_settled(node),
               "the node has backed up, measured its consumers and evaluated its rules")
    exposition = http(node, "/metrics")
    yield from interface.metrics(exposition)
    level = int(re.search(r"^lignum_max_feature_level (\d+)", exposition, re.M)[1])
    yield from (f"feature-level {each}" for each in range(1, level + 1))
    for command in JSON_COMMANDS:
        yield from json_of_command(node, command)
    for path in JSON_REQUESTS:
        for line in http(node, path).splitlines():
            yield from interface.json_keys(f"GET {path}:", json.loads(line))
    for route in ROUTES_WITH_PARAMETERS:
        method, path = route.replace("*", "app").split()
        refusal = http(node, path + "?unknown=1", b"{}" if method == "POST" else None)
        yield from interface.http_parameters(route, json.loads(refusal)["error"])
    node.stop()
    yield from json_of_command(node, "verify DIR")
    yield from interface.data_files(node.data)


def test_build_is_compatible_with_all_recorded_versions(node, programs):
    logd, fields = programs / "logd", interface.all_proto_fields()
    items = {*interface.commands(programs / "logctl"), *interface.commands(logd),
             *interface.settings(logd),
             *interface.http_routes(), *interface.errors(), *interface.helm_values(),
             *(field.item for field in fields), *items_of_node(node)}
    version = node.logctl_json("version")[0]["version"]
    lists = recorded_lists()
    items |= {*interface.old_spellings(programs / "logctl", set().union(*lists.values()) - items)}
    if RECORDING:
        lists.pop(version, None)
    else:
        assert lists, "no version is recorded; run with LIGNUM_RECORD=1"
    problems = [*missing_items(items, lists), *ungated_fields(fields, max_level(items), lists)]
    if problems:
        pytest.fail("the build breaks the promise in docs/operating/upgrading.md:\n  "
                    + "\n  ".join(problems))
    if RECORDING:
        path = GOLDEN / version / "interface.txt"
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text("".join(f"{item}\n" for item in sorted(items)))


def test_only_a_spelling_that_logctl_accepts_counts_as_present(programs):
    accepted = ["command logctl streams create", "flag logctl streams delete --yes",
                "flag logctl read --priority", "flag logctl read -p"]
    refused = ["command logctl streams make", "command logctl nodes create",
               "flag logctl streams make --yes", "flag logctl stat --priority",
               "flag logctl stat -p"]
    assert list(interface.old_spellings(programs / "logctl", accepted + refused)) == accepted


def test_only_a_marked_field_of_an_unstored_message_needs_no_feature_level(tmp_path):
    def complaints(file, message, comment):
        path = tmp_path / file
        path.write_text(f"message {message} {{\n  uint64 new = 99;  // {comment}\n}}\n")
        return len(list(ungated_fields(interface.proto_fields(path), 2, recorded_lists())))

    marked = "An older receiver may ignore it."
    assert complaints("peer.proto", "RepairReply", marked) == 0
    assert complaints("peer.proto", "RepairReply", "Since version 1.1.") == 1
    assert complaints("peer.proto", "Membership", marked) == 1
    assert complaints("commands.proto", "RepairReply", marked) == 1


def missing_items(items, lists):
    for item in sorted(set().union(*lists.values()) - items):
        versions = ", ".join(sorted(version for version, recorded in lists.items()
                                    if item in recorded))
        yield (f"'{item}' of version {versions} was removed or changed; keep it, and add the new "
               "form beside it")


def ungated_fields(fields, supported_level, lists):
    """An older node would ignore a new field of a stored message, and diverge silently."""
    if not lists:
        return
    recorded = set().union(*lists.values())
    released_level = max_level(recorded)
    for field in fields:
        if field.file not in STORED_PROTOS or field.item in recorded:
            continue
        if field.ignorable and (field.file, field.name.rpartition(".")[0]) in UNSTORED_MESSAGES:
            continue
        place = f"net/proto/{field.file}:{field.line}: {field.name}"
        if field.level <= released_level:
            yield (f"{place} is new, and an older node would ignore it; write it only from feature "
                   f"level {released_level + 1}, and give it the comment "
                   f"'Since feature level {released_level + 1}'")
        elif field.level > supported_level:
            yield (f"{place} needs feature level {field.level}; raise kMaxFeatureLevel, which is "
                   f"{supported_level}")
