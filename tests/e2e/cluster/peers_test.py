"""Tests clusters whose nodes all start with the same --peers, and their readiness probes."""

import secrets
import shutil
import threading

import pytest

from tests.harness import private_host, wait_until
from tests.harness.network import status_of


def add_node(cluster):
    return cluster.add_node(join=False, host=private_host(), port=7400, http_port=7402)


@pytest.fixture
def nodes(cluster):
    """Three nodes that are not started yet."""
    cluster.new_token()
    return [add_node(cluster) for _ in range(3)]


def other_token(cluster):
    return cluster.write_secret("other", secrets.token_hex(32))


def start(node, peers=None, token=None):
    endpoints = ",".join(peer.endpoint for peer in peers or node.cluster.nodes[:3])
    node.flags = ["--groups", "2", "--peers", endpoints,
                  "--token-file", token or node.cluster.token]
    node.spawn()


def lose_volume(node):
    node.kill()
    shutil.rmtree(node.data)


def probe(node, path="readyz"):
    return status_of(f"{node.url}/{path}")


def wait_ready(*nodes):
    for node in nodes:
        wait_until(lambda: probe(node) == 200, f"{node.name} is ready")


def start_cluster(cluster):
    for node in reversed(cluster.nodes):
        start(node)
    wait_ready(*cluster.nodes)
    assert "can lose 1" in cluster.run_logctl("cluster", "status").stdout
    cluster.logctl("append", "app", "--create", stdin="first\n")


def test_first_node_that_lost_its_volume_waits_and_rejoins(cluster, nodes):
    start_cluster(cluster)
    first = nodes[0]
    lose_volume(first)
    for node in nodes[1:]:
        node.kill()
    start(first)
    first.wait_for_log("waiting for peers: ")
    assert (probe(first, "livez"), probe(first), probe(first, "v1/streams")) == (200, 503, 503)
    assert probe(first, "trafficz?drain_404") == 503
    refusal = first.logctl_error("append", "app", "--create", "--timeout", "2s", stdin="new\n")
    assert "waiting for its peers" in refusal
    start(nodes[1])
    start(nodes[2])
    wait_ready(*nodes)
    assert first.logctl("read", "app", "-o", "raw") == "first\n"


def test_next_node_may_stop_at_the_first_200(cluster, nodes):
    start_cluster(cluster)
    cluster.logctl("append", "app", stdin=("x" * 999 + "\n") * 40000)
    results = []
    finished = threading.Event()

    def append():
        while not finished.wait(0.1):
            results.append(
                cluster.run_logctl("append", "app", "--deadline", "20s", stdin="y\n" * 100))

    writer = threading.Thread(target=append)
    writer.start()
    try:
        for node in nodes:
            lose_volume(node)
            start(node)
            wait_ready(node)
    finally:
        finished.set()
        writer.join()
    assert [done.stderr for done in results if done.returncode != 0] == []
    assert cluster.logctl("count", "app") == f"{40001 + 100 * len(results)}\n"


def test_longer_list_grows_the_cluster(cluster, nodes):
    start_cluster(cluster)
    added = [add_node(cluster), add_node(cluster)]
    for node in added:
        start(node, peers=nodes + added)
    wait_ready(*added)
    assert "5 nodes" in cluster.run_logctl("cluster", "status").stdout


def test_different_list_or_token_is_reported_and_creates_nothing(cluster, nodes):
    first, second, third = nodes
    start(first)
    start(second, peers=[second, first, third])
    start(third, token=other_token(cluster))
    first.wait_for_log(f"{second.endpoint} was started with --peers {second.endpoint},")
    first.wait_for_log(f"{third.endpoint} has a different token")
    assert not any((node.data / "identity").exists() for node in nodes)
    assert first.stop() == 0


def test_volume_of_another_cluster_is_refused(cluster, nodes):
    node = nodes[2]
    start(node, peers=[node], token=other_token(cluster))
    wait_ready(node)
    node.kill()
    foreign = node.data.rename(cluster.directory / "foreign")
    start_cluster(cluster)
    lose_volume(node)
    foreign.rename(node.data)
    start(node)
    assert node.process.wait(60) == 2
    assert "but the peers belong to cluster" in node.log()


def start_alone(node):
    """Leaves a single-node cluster with a record in the data directory."""
    start(node, peers=[node])
    wait_ready(node)
    node.logctl("append", "app", "--create", stdin="alone\n")
    node.kill()


def test_single_node_serves_no_client_until_all_new_peers_are_empty(cluster, nodes):
    start_alone(nodes[0])
    start(nodes[0])
    start(nodes[1])
    nodes[0].wait_for_log("most of them are not members of the cluster")
    refusal = nodes[0].logctl_error("append", "app", "--timeout", "1s", stdin="new\n")
    assert "waiting for its peers" in refusal
    assert not (nodes[1].data / "identity").exists()
    start(nodes[2])
    wait_ready(*nodes)
    assert cluster.logctl("read", "app", "-o", "raw") == "alone\n"


def test_single_node_with_another_token_is_refused_while_the_peers_are_down(cluster, nodes):
    start_alone(nodes[0])
    start(nodes[0], token=other_token(cluster))
    assert nodes[0].process.wait(60) == 2
    assert "does not include most of the peers" in nodes[0].log()


def test_directory_that_lost_its_identity_does_not_replace_its_node(cluster, nodes):
    start_cluster(cluster)
    node = nodes[0]
    node.kill()
    identity = (node.data / "identity").rename(cluster.directory / "identity")
    start(node)
    assert node.process.wait(60) != 0
    identity.rename(node.data / "identity")
    start(node)
    wait_ready(node)


def test_invalid_settings_are_rejected(cluster):
    a, b = "127.0.0.1:1", "127.0.0.2:1"
    for flags, message in [
        (["--peers", f"{a},{b}", "--token-file", "t"], "does not contain this node's address"),
        (["--peers", "127.0.0.1:7400"], "requires --token-file"),
        (["--peers", a, "--join", b], "cannot be combined with --join"),
        (["--peers", f"{a},{b},{a}"], f"'{a}' is repeated"),
        (["--peers", f"{a},,{b}"], "'' is not an address"),
        (["--peers", ""], "the list is empty"),
        (["--peers", "127.0.0.1:0"], "needs a fixed port"),
    ]:
        done = cluster.run(cluster.programs / "logd", "--data", cluster.directory / "data", *flags)
        assert done.returncode == 2, flags
        assert message in done.stderr
