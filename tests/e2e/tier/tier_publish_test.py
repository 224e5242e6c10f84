"""Three nodes publish backups as their tier, in a directory."""

import concurrent.futures
import json
import re
import shutil

import pytest

from tests.harness import output_of, run, wait_until
from tests.harness.native import Native
from tests.harness.protobuf import decode

LINES = "".join(f"line {n}\n" for n in range(100))
UNHEALTHY = 10
STREAMS = "plain", "compacted", "grown", "moved", "tiered"


def offload(node, store):
    def is_offloaded():
        assert node.run_logctl("backups", "create", store).returncode in (0, UNHEALTHY)
        shard = node.logctl_json("streams", "describe", "app")[0]["shards"][0]
        return shard.get("tier", {}).get("offloaded_records") == shard["end_offset"]

    node.logctl("streams", "set", "app", "--local-retention", "0s")
    wait_until(is_offloaded)


class TestPublishing:
    @pytest.fixture
    def node(self, cluster, store):
        """The second of three nodes."""
        nodes = cluster.start(3, "--groups", "1", "--backup-url", store)
        nodes[1].logctl("streams", "create", "app", "--shards", "1")
        nodes[1].logctl("append", "app", stdin=LINES)
        # After this one, the schedule stays out of the way.
        wait_until(lambda: any(" stored in " in node.log() for node in nodes))
        return nodes[1]

    def test_two_nodes_suffice_for_the_tier_and_for_an_independent_copy(self, cluster, node, store):
        cluster.nodes[0].stop()
        offload(node, store)
        assert node.logctl("read", "app", "-o", "raw") == LINES
        copy = cluster.directory / "copy"
        copy.mkdir()
        node.logctl("backups", "create", copy)
        node.logctl("backups", "verify", copy)

    @pytest.mark.slow
    def test_survivor_of_a_lost_quorum_publishes_its_own_history(self, cluster, node, store):
        first, _, survivor = cluster.nodes
        offload(node, store)
        # With two nodes, a commit shows that both have all earlier entries.
        first.stop()
        offload(node, store)
        node.logctl("streams", "create", "other")
        first.start()
        survivor.stop()
        node.logctl("append", "app", stdin="lost\n")
        offload(node, store)
        first.stop()
        node.stop()
        recover = survivor.program, "recover-group", "--data", survivor.data
        report = cluster.directory / "report"
        report.write_text(output_of(run(*recover)))
        assert "including offloaded records" in output_of(run(*recover, "--survivors", report))
        survivor.start()
        survivor.logctl("append", "app", stdin="kept\n")
        assert "--claim" in survivor.run_logctl("backups", "create", store).stderr
        claimed = survivor.run_logctl("backups", "create", store, "--claim", "--yes")
        assert claimed.returncode in (0, UNHEALTHY)
        offload(survivor, store)
        assert survivor.logctl("read", "app", "-o", "raw") == LINES + "kept\n"

    def test_loss_needs_a_confirmation_and_is_audited(self, node, store):
        node.add_user("ada", "--admin")
        offload(node, store)
        shutil.rmtree(next(store.glob("*/data")))
        create = "backups", "create", store
        assert "records of app" in node.run_logctl(*create, "--accept-loss").stderr
        assert "has none of the cluster's offloaded records" in node.run_logctl(*create).stderr
        node.logctl(*create, "--accept-loss", "--yes")
        node.logctl("append", "app", stdin="later\n")
        offload(node, store)
        assert node.run_logctl("read", "app", "-o", "raw", "--skip-gaps").stdout == "later\n"
        wait_until(lambda: "gave up 100 lost records" in node.logctl("audit", "-o", "json"))


@pytest.mark.slow
def test_pages_belong_together_although_the_metadata_changes(cluster):
    read_group, more, applied = 32, 2, 3
    node = cluster.start_node("--groups", "1")

    def save(start):
        searches = [{"name": f"s{n}", "streams": ["*"], "query": "x" * 3900}
                    for n in range(start, start + 100)]
        node.logctl("apply", "-f", "-", stdin=json.dumps({"searches": searches}))

    with concurrent.futures.ThreadPoolExecutor(11) as pool:
        list(pool.map(save, range(1000, 2100, 100)))
    connection = Native(node, node.add_admin())

    def page(after):
        """Returns the ReadGroupReply, and the key of the last search in the payload."""
        response, state = connection.ask({read_group: {2: {1: after}}})
        return decode(decode(response)[read_group]), re.findall(rb"\n\x07(..s\d{4})\x12", state)[-1]

    first, key = page(b"")
    assert first[more]
    node.logctl("streams", "create", "meanwhile")
    assert page(key)[0][applied] == first[applied]
    assert page(b"")[0][applied] > first[applied]


def fill(node, store):
    def first_shard(name):
        return node.logctl_json("streams", "describe", name)[0]["shards"][0]

    def is_offloaded():
        node.run_logctl("backups", "create", store)
        return all(first_shard(name).get("tier", {}).get("offloaded_records")
                   for name in ("kept", "tiered"))

    flags = {"compacted": ["--compact"], "tiered": ["--local-retention=0s"],
             "kept": ["--local-retention=0s"]}
    for name in "kept", *STREAMS:
        node.logctl("streams", "create", name, "--shards", "1", *flags.get(name, []))
    # The old records remain in the backup only beside those of a live stream.
    group = first_shard("tiered")["group"]
    if first_shard("kept")["group"] != group:
        node.logctl("shards", "move", "kept/0", "--to", str(group))
    # The first scheduled backup must not fall between the appends, which would put them in separate
    # bundles.
    node.wait_for_log(" stored in ")
    # A backup would rewrite their bundle if most of it were deleted.
    node.logctl("append", "kept", stdin=LINES)
    node.logctl("append", "tiered", stdin="old\n")
    wait_until(is_offloaded)
    node.logctl("streams", "set", "grown", "--shards", "2")
    node.logctl("shards", "move", "moved/0", "--to", str(3 - first_shard("moved")["group"]))
    for name in STREAMS:
        node.logctl("append", name, "--key", "k", stdin=LINES)


def wait_until_closed(node, stream):
    read = "--timeout", "300ms", "read", stream
    wait_until(lambda: "delete it again" in node.run_logctl(*read).stderr)


@pytest.mark.slow
def test_shards_stay_closed_and_backups_remain_usable(cluster, store):
    earlier = cluster.directory / "earlier"
    node = cluster.start_node("--backup-url", store, "--groups", "2")
    fill(node, store)
    node.stop()
    shutil.copytree(node.data, earlier)
    node.start()
    for name in STREAMS:
        node.logctl("streams", "delete", name, "--now", "--yes")
    node.stop()
    # Only group 0 goes back in time.
    for part in "groups/0", "snapshots/0", "state":
        shutil.rmtree(node.data / part)
        shutil.copytree(earlier / part, node.data / part)
    node.start()
    node.wait_for_log("delete it again")
    for name in STREAMS:
        wait_until_closed(node, name)
    node.logctl("append", "kept", stdin="later\n")
    node.logctl("backups", "create", store)
    node.stop()

    restored = cluster.add_node(*node.flags, join=False)
    output_of(run(node.program, "restore", store, "--data", restored.data, "--token-file",
                  node.token, "--old-cluster-is-gone"))
    restored.start()
    assert restored.logctl("read", "kept", "-o", "raw") == LINES + "later\n"
    # The restored tier still lists the old records, which keeps the shard closed.
    wait_until_closed(restored, "tiered")
    restored.logctl("backups", "create", store)
    # These commands must not wait for the closed shard.
    assert "delete it again" in \
        restored.run_logctl("--timeout", "5m", "streams", "describe", "tiered").stdout
    assert re.search(r"kept .* 101 ",
                     restored.run_logctl("--timeout", "5m", "streams", "ls").stdout)
    restored.logctl("--timeout", "5m", "streams", "delete", "tiered", "--now", "--yes")
