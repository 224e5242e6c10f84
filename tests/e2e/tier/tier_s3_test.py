"""An encrypted tier in SeaweedFS, behind a proxy that adds 30 ms and injects faults."""

import concurrent.futures
import signal
import subprocess
import urllib.parse

import pytest

from tests.e2e.tier.offloaded import (RECORDS, answers, empty_cache, fetch, offload, shards,
                                      start_node, wait_until_offloaded)
from tests.harness import output_of, run, wait_until
from tests.harness.s3 import SEAWEED

UNAVAILABLE = 5

pytestmark = pytest.mark.needs(SEAWEED)


@pytest.fixture(scope="class")
def node(proxy, class_cluster, request):
    return start_node(class_cluster, f"s3://backups/{request.node.name}")


@pytest.fixture(scope="class", autouse=True)
def expected(node, proxy):
    return offload(node, proxy)


def start_logctl(node, command, timeout):
    return node.spawn_logctl("--timeout", timeout, *command.split(), login=[],
                             stdout=subprocess.PIPE, stderr=subprocess.PIPE)


def assert_unavailable(node):
    readers = [start_logctl(node, command, "4s")
               for command in ("read app", "read app --skip-gaps", "count app trace=t1234")]
    paths = ["/v1/streams/app/records?since=1h",
             "/loki/api/v1/query_range?query=" + urllib.parse.quote('{stream="app"}')]
    with concurrent.futures.ThreadPoolExecutor() as pool:
        assert [reply.status for reply in pool.map(node.call, paths)] == [503, 503]
    for reader in readers:
        output, errors = reader.communicate(timeout=60)
        assert (reader.returncode, output) == (UNAVAILABLE, ""), errors


class TestFaults:
    def test_answers_are_unchanged_despite_cut_connections(self, node, proxy, expected):
        with proxy.failing("cut", share=0.1):
            empty_cache(node)
            assert answers(node) == expected

    @pytest.mark.parametrize("fault", ["down", "denied", "missing", "corrupt"])
    def test_failing_store_gives_retriable_errors_and_spares_recent_records(
            self, node, proxy, expected, fault):
        with proxy.failing(fault):
            empty_cache(node)
            node.logctl("streams", "create", fault, "--shards", "1", "--local-retention", "0s")
            node.logctl("append", fault, stdin="recent\n")
            assert_unavailable(node)
            assert node.logctl("read", fault, "-o", "raw") == "recent\n"
            assert "unpublished_since" in shards(node, fault)[0]["tier"]
        wait_until_offloaded(node, fault)
        assert answers(node) == expected

    def test_hanging_store_blocks_neither_cancellation_nor_shutdown(self, node, proxy):
        with proxy.failing("hang"):
            empty_cache(node)
            searches = [start_logctl(node, command, "10m")
                        for command in ("read app -r -S 1h", "count app trace=t1234")]
            wait_until(lambda: node.metric("tier_cache_bytes") != 0, "a download begins")
            assert fetch(node) == []
            for search in searches:
                search.send_signal(signal.SIGINT)
                assert search.communicate(timeout=60)[0] == ""
            assert node.stop() == 0
        node.start()


def problems(node):
    return node.run_logctl("status").stdout


class TestBucketSettings:
    def test_bucket_without_versioning_is_a_problem(self, cluster, node, proxy):
        cluster.callback(proxy.settings.clear)
        wait_until(lambda: "tier_unversioned" in problems(node), "the bucket is listed")
        proxy.settings["versioning"] = (
            "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>")
        wait_until(lambda: "tier_unversioned" not in problems(node), "the problem ends")

    def test_expiry_rule_pauses_offloading(self, cluster, node, proxy):
        cluster.callback(proxy.settings.clear)
        proxy.settings["lifecycle"] = (
            "<LifecycleConfiguration><Rule><ID>tidy</ID><Status>Enabled</Status><Filter/>"
            "<Expiration><Days>90</Days></Expiration></Rule></LifecycleConfiguration>")
        # A restart ends the lease.
        empty_cache(node)
        node.logctl("append", "app/0", "--expect-offset", str(RECORDS // 2), stdin="late\n")
        wait_until(lambda: "offloading_paused" in (text := problems(node))
                   and "lifecycle rule 'tidy'" in " ".join(text.split()),
                   "the pause is listed with its rule")
        shard = shards(node, "app")[0]
        assert shard["tier"]["offloaded_records"] == shard["end_offset"] - 1
        proxy.settings.clear()
        wait_until_offloaded(node, "app")


class TestRestore:
    def test_restored_cluster_outlives_its_source_and_keeps_erasures(self, cluster, node):
        node.logctl("erase", "app", "trace=t1234", "--yes")
        remaining = sorted(node.logctl("read", "app", "-o", "raw").splitlines())
        assert len(remaining) == RECORDS - 1
        # Each record takes another backup, so one that began after the erasure is complete by the
        # third.
        node.logctl("streams", "create", "later", "--local-retention", "0s")
        for _ in range(3):
            node.logctl("append", "later", stdin="x\n")
            wait_until_offloaded(node, "later")
        source = node.logctl_json("stat")[0]["cluster"]
        node.stop()
        url, key = (node.flags[node.flags.index(flag) + 1]
                    for flag in ("--backup-url", "--backup-key-file"))
        restored = cluster.add_node(*node.flags)
        output_of(run(node.program, "restore", url, "--data", restored.data, "--token-file",
                      node.token, "--old-cluster-is-gone", "--backup-key-file", key))
        delete = ("backups", "delete", url, source, "--yes")
        assert "holds them until" in node.run_logctl(*delete, "--including-tier", "--now").stderr
        restored.start().wait_for_log("the tier is copied")
        restored.stop()
        assert "--including-tier" in restored.run_logctl(*delete).stderr
        assert "may still be running" in restored.run_logctl(*delete, "--including-tier").stderr
        restored.logctl(*delete, "--including-tier", "--now")
        restored.start()
        assert sorted(restored.logctl("read", "app", "-o", "raw").splitlines()) == remaining
        assert [shard["bytes"] for shard in shards(restored, "app")] == [0, 0]
