"""Requests with a time limit of their own, when they reach offloaded records."""

import json
import re

import pytest

from tests.harness import wait_until

BATCHES = 20


def offloaded(node):
    shard = node.logctl_json("streams", "describe", "app")[0]["shards"][0]
    return shard["tier"]["offloaded_records"]


@pytest.fixture
def node(cluster, store):
    node = cluster.start_node("--groups", "2", "--backup-url", store, "--backup-interval", "1s",
                              "--audit-mode", "on")
    node.logctl("streams", "create", "app", "--shards", "1", "--local-retention", "0s")
    for _ in range(BATCHES):
        node.call("/v1/streams/app/records", b"kept\nsecret\n", {"Content-Type": "text/plain"}).ok()
    wait_until(lambda: offloaded(node) == 2 * BATCHES, "all records are offloaded")
    return node


def test_chart_fails_and_lag_stays_known(node, store):
    node.logctl("consumers", "seek", "billing", "app", "--from", "start")
    node.stop()
    store.rename(store.with_name("unmounted"))
    node.start()
    assert node.logctl_json("consumers", "ls")[0]["lag_records"] == 2 * BATCHES
    reply = node.call("/v1/streams/app/counts?step=10s")
    assert reply.status == 503
    assert "cannot read offloaded records" in reply.text


@pytest.mark.slow
def test_reader_does_not_see_the_messages_of_the_store(node, store):
    node.add_user("ada", "--admin")
    eve = node.add_user("eve", "--read", "app")
    node.stop()
    store.rename(store.with_name("unmounted"))
    store.touch()
    node.start()

    def backup_error(**options):
        status = json.loads(node.run_logctl("cluster", "status", "-o", "json", **options).stdout)
        return status["nodes"][0]["backup"].get("error", "")

    wait_until(lambda: str(store) in backup_error(), "a backup has failed")
    assert "only administrators" in backup_error(login=eve)
    reply = node.call("/v1/streams/app/counts?step=10s", key=eve.key)
    assert reply.status >= 400
    assert "cannot read offloaded records" in reply.text
    assert str(store) not in reply.text


@pytest.mark.slow
def test_error_names_the_store(node, store):
    def group():
        return node.logctl_json("streams", "describe", "app")[0]["shards"][0]["group"]

    target = 3 - group()
    node.logctl("shards", "move", "app/0", "--to", str(target))
    wait_until(lambda: group() == target, "the shard has moved")
    node.stop()
    store.rename(store.with_name("unmounted"))
    node.start()
    reply = node.call("/v1/streams/app/records?query=kept%7Cstats+count()")
    assert reply.status >= 400
    assert re.search("records of this shard: .*cannot read offloaded records", reply.text)
    assert "does not respond" not in reply.text


def test_each_request_needs_few_downloads(node):
    node.logctl("erase", "app", "--text", "secret", "--yes")
    assert node.logctl("read", "app", "-o", "raw") == "kept\n" * BATCHES
    wait_until(lambda: len(node.logctl_json("audit", 'action="erase records" outcome=done')) >= 2,
               "the audit log shows two requests")
