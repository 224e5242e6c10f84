"""Tests the eviction policy of streams, and what a node says when it cannot keep its disk limit.

tests/bench/disk_limit_bench.py tests eviction itself on real file systems.
"""

import os
import re
import shutil
import time

import pytest

from tests.e2e.streams.restore import restore
from tests.harness import wait_until
from tests.harness.loki import FORM

HOUR_MS = 3_600_000


def policy(node, stream):
    return node.logctl_json("streams", "describe", stream)[0].get("evict_after_ms", "never")


class TestPolicy:
    def test_only_log_inputs_create_evictable_streams(self, node):
        node.call("/v1/streams/http/records", b"line\n").ok()
        node.logctl("append", "piped", "--create", stdin="line\n")
        node.logctl("append", "events/0", "--create", "--expect-offset", "0", stdin="event\n")
        node.logctl("streams", "create", "explicit")
        node.logctl("append", "explicit", "--create", stdin="line\n")
        assert [policy(node, name) for name in ("http", "piped", "events", "explicit")] == [
            HOUR_MS, HOUR_MS, "never", "never"]
        assert node.get("/v1/streams/http")["evict_after_ms"] == HOUR_MS

    def test_policy_is_set_shown_and_compared(self, node):
        node.logctl("streams", "create", "app", "--evict", "after:6h")
        assert re.search(r"\napp .* 7d +after:6h ", node.logctl("streams", "ls"))
        conflict = node.run_logctl("streams", "create", "app", "--evict", "never")
        assert "change it with 'logctl streams set app --evict never'" in conflict.stderr
        node.logctl("streams", "set", "app", "--retention", "1d")
        assert policy(node, "app") == 6 * HOUR_MS
        node.logctl("streams", "set", "app", "--evict", "never")
        assert "kept 1d, evict never," in node.logctl("streams", "describe", "app")
        assert "such as after:6h" in \
            node.run_logctl("streams", "set", "app", "--evict", "6h").stderr

    def test_put_sets_policy(self, node):
        reply = node.call("/v1/streams/put", '{"evict":"after:0s"}', FORM, method="PUT")
        assert reply.ok().json()["evict_after_ms"] == 0

    def test_backup_keeps_policy(self, cluster, node, backups):
        node.logctl("streams", "create", "saved", "--evict", "after:2h")
        node.logctl("backups", "create", backups)
        described = restore(cluster, backups).start().get("/v1/streams/saved")
        assert described["evict_after_ms"] == 2 * HOUR_MS


def test_writer_gets_default_policy_but_cannot_choose_one(node):
    node.add_user("root", "--admin")
    login = node.add_user("shipper", "--write", "*")
    node.logctl("append", "shipped", "--create", stdin="line\n", login=login)
    assert node.logctl_json("streams", "describe", "shipped")[0]["evict_after_ms"] == HOUR_MS
    for command in ("create", "set"):
        refused = node.run_logctl("streams", command, "shipped", "--evict", "after:1h", login=login)
        assert "may not manage" in refused.stderr


def limit_of(node):
    return node.logctl_json("stat")[0].get("disk_limit", {}).get("limit_bytes")


def test_node_follows_the_setting_without_a_restart(node):
    assert limit_of(node) is None
    for value in "80", "80MB", "0%", "96%":
        assert "from 1% to 95%" in \
            node.run_logctl("settings", "set", "limits.disk_default", value).stderr
    node.logctl("settings", "set", "limits.disk_default", "50%")
    wait_until(lambda: limit_of(node), "the node has a limit")
    disk = shutil.disk_usage(node.cluster.directory)
    assert limit_of(node) / (disk.used + disk.free) == pytest.approx(0.5, abs=0.05)
    node.logctl("settings", "reset", "limits.disk_default")
    wait_until(lambda: limit_of(node) is None, "the node has no limit")


@pytest.mark.slow
def test_appends_are_not_paced_once_the_limit_is_off(cluster):
    node = cluster.add_node("--groups", "1", "--token-file", cluster.new_token())
    node.wrapper = ["unshare", "--mount", "sh", "-c",
                    'mount -t tmpfs -o size=1500m small "$0" && exec "$@"', node.directory]
    if cluster.run(*node.wrapper, "true").returncode != 0:
        pytest.skip("cannot mount a tmpfs")
    node.start()
    for value in "2%", "off":
        node.logctl("settings", "set", "limits.disk_default", value)
        wait_until(lambda: ("disk_limit" in node.logctl_json("stat")[0]) == (value != "off"),
                   "the change")
        # The groups report once a second, which sets the credit for appends.
        time.sleep(2)
    for _ in range(15):
        node.logctl("append", "app", "--create", "--deadline", "20s",
                    stdin="".join(os.urandom(5000).hex() + "\n" for _ in range(2000)))


@pytest.mark.slow
def test_node_ignores_the_default_of_the_cluster(cluster):
    node = cluster.start_node("--groups", "2", "--limits-disk", "off")
    node.logctl("settings", "set", "limits.disk_default", "50%")
    # The node applies the setting once a second.
    time.sleep(3)
    assert "disk_limit" not in node.logctl_json("stat")[0]


def test_node_warns_until_eviction_is_allowed(cluster):
    node = cluster.start_node("--groups", "1", "--limits-disk", "16MiB",
                              "--compress-segments=false", "--search-index=false")
    # The node's own limit takes precedence.
    node.logctl("settings", "set", "limits.disk_default", "90%")
    node.logctl("streams", "create", "orders")
    node.logctl("append", "orders", stdin=("x" * 9999 + "\n") * 2400)
    node.wait_for_log("nothing more can be evicted")
    assert "WARNING disk_limit_exceeded: node 1: the logs take" in node.logctl("stat")
    assert "the logs take" in node.logctl_json("stat")[0]["disk_limit"]["warning"]
    assert node.metric("disk_limit_blocked") == 1

    node.logctl("streams", "set", "orders", "--evict", "after:0s", "--yes")
    node.wait_for_log("within limits.disk again")
    assert node.metric("disk_limit_blocked") == 0
    stat = node.logctl_json("stat")[0]
    assert stat["disk_limit"]["used_bytes"] <= 16 << 20
    assert "warning" not in stat["disk_limit"]
    assert 4 << 20 < stat["disk_accounts"]["live_bytes"] <= 24 << 20, stat["disk_accounts"]
    assert re.search(r" MiB live, 0 B waiting for compression, .*B reclaimable, .*B temporary",
                     node.logctl("stat"))

    def console_accounts():
        return node.get("/v1/cluster?resources=true")["nodes"][0]["disk_accounts"]

    assert console_accounts().keys() == stat["disk_accounts"].keys()
    # The reply may be a second old, because it shares a cache with the metrics.
    wait_until(lambda: 4 << 20 < console_accounts()["live_bytes"] <= 24 << 20,
               "the console shows the eviction")
    assert stat["evicted_records"] > 0


def test_invalid_limits_are_refused(cluster):
    for limit, message in (("80", "not a percentage"), ("100%", "from 1% to 95%"),
                           ("100MiB", "needs at least 128.0 MiB")):
        done = cluster.run(cluster.programs / "logd", "--data", "data", "--listen", "127.0.0.1:0",
                           "--limits-disk", limit)
        assert message in done.stderr
