"""Tests the stream setting divert, and the writes of HTTP clients while shards have no quorum."""

import collections
import contextlib
import itertools
import json
import re
import time

import pytest

from tests.harness import JSON, wait_until

NOW = time.time_ns() | 1


def loki(stream, host, line, stamp=NOW):
    return "/loki/api/v1/push", json.dumps(
        {"streams": [{"stream": {"app": stream, "host": host}, "values": [[str(stamp), line]]}]})


def otlp(stream, host, line):
    attributes = [{"key": key, "value": {"stringValue": value}}
                  for key, value in (("service.name", stream), ("host", host))]
    record = {"timeUnixNano": str(NOW), "body": {"stringValue": line}}
    return "/v1/logs", json.dumps(
        {"resourceLogs":
         [{"resource": {"attributes": attributes}, "scopeLogs": [{"logRecords": [record]}]}]})


def bulk(stream, line, **action):
    documents = [{"@timestamp": f"2026-01-01T00:00:00.{n}Z", "message": f"{line}/{n}"}
                 for n in (1, 2)]
    return "/es/_bulk", "".join(
        f'{json.dumps({"create": {"_index": stream, **action}})}\n{json.dumps(each)}\n'
        for each in documents)


def send(node, path, body):
    node.call(path, body, JSON).ok()


@pytest.fixture(scope="module")
def node(module_cluster):
    return module_cluster.start_node("--groups", "2")


def divert_of(node, stream):
    return node.logctl_json("streams", "describe", stream)[0].get("divert", "never")


def test_only_streams_that_a_push_creates_divert_by_default(node):
    node.logctl("policies", "add", "exact-*", "--divert", "never")
    node.logctl("streams", "create", "existing")
    send(node, "/v1/streams/appended/records", "{}")
    for stream in "pushed", "exact-1", "existing", "appended":
        send(node, *loki(stream, "a", "line"))
        assert divert_of(node, stream) == ("pushes" if stream == "pushed" else "never")
    refused = node.run_logctl("streams", "create", "pushed", "--divert", "never")
    assert "divert pushes, not never" in refused.stderr
    node.logctl("streams", "set", "pushed", "--divert", "never")
    assert divert_of(node, "pushed") == "never"


def test_apply_changes_existing_streams(node):
    node.logctl("streams", "create", "k8s-a")
    for value in "pushes", "never":
        text = f"policies: [{{name: k8s-*, divert: {value}}}]"
        node.logctl("apply", "-f", "-", "--existing", stdin=text)
        assert divert_of(node, "k8s-a") == value
        again = node.run_logctl("apply", "-f", "-", stdin=text)
        assert "k8s-a" not in again.stdout + again.stderr


def test_only_small_pushes_of_one_sender_stay_together(node):
    cases = (("pushes", "a", 0, True), ("pushes", "a{}", 0, False),
             ("pushes", "a", 256 << 10, False), ("never", "a", 0, False))
    for number, (push, (divert, host, size, together)) in enumerate(
            itertools.product((loki, otlp), cases)):
        stream = f"route-{number}"
        node.logctl("streams", "create", stream, "--shards", "32", "--divert", divert)
        for n in 2 * list(range(6)):
            send(node, *push(stream, host.format(n), f"{n} " + "x" * size))
        shards = node.logctl_json("streams", "describe", stream)[0]["shards"]
        sizes = [shard["end_offset"] for shard in shards]
        assert (sum(sizes), max(sizes) == 6) == (6, together), stream


def ask(node, path, body=None, method=None, timeout=30):
    """Returns the body of the reply, or None if the request fails."""
    with contextlib.suppress(OSError):
        reply = node.call(path, body, JSON, method=method, timeout=timeout)
        return reply.text if reply.status < 300 else None


def ship(nodes, requests):
    """Repeats each request until it has succeeded through every node."""
    for node, request in itertools.product(nodes, requests):
        wait_until(lambda: ask(node, *request) is not None, f"{node.name} accepts {request}")


def replicas_of(nodes):
    holders = collections.defaultdict(set)
    for node in nodes:
        for group in re.findall(r'has_leader\{group="(\d+)"', ask(node, "/metrics") or ""):
            holders[int(group)].add(node)
    return holders


def is_placed(nodes):
    groups = json.loads(ask(nodes[0], "/v1/cluster") or "{}").get("groups", [])
    if [group["voter_count"] for group in groups] != [5] + [3] * 5:
        return False
    shares = collections.Counter(itertools.chain(*replicas_of(nodes).values()))
    return list(shares.values()) == [4] * 5


def test_writes_continue_while_two_of_five_nodes_are_dead(cluster):
    def pushes(phase):
        return [request for n in range(8) for request in (
            loki("app", f"h{n}", f"{phase} loki {n}"), otlp("app", f"h{n}", f"{phase} otlp {n}"),
            bulk("app", f"{phase} bulk {n}"))]

    nodes = cluster.start_peers(5, "--groups", "5")
    wait_until(lambda: is_placed(nodes), "all replicas are placed")
    plain = [f"plain-{n}" for n in range(8)]
    ship(nodes[:1], [("/v1/streams/app", '{"shard_count":5,"divert":"pushes"}', "PUT"),
                     *((f"/v1/streams/{name}", '{"shard_count":5}', "PUT") for name in plain)])
    replicas = replicas_of(nodes)
    layouts = [json.loads(ask(nodes[0], f"/v1/streams/{name}"))["shards"]
               for name in ("app", *plain)]

    def suits(pair):
        """True if the first two streams lose a shard with these nodes, and no stream loses all."""
        lost = [sum(set(pair) <= replicas[shard["group"]] for shard in shards)
                for shards in layouts]
        return all(lost[:2]) and max(lost) < 5

    first, second = next(filter(suits, itertools.combinations(nodes, 2)))
    alive = [node for node in nodes if node not in (first, second)]

    ship([first], pushes("one"))
    first.kill()
    ship(alive[:1], pushes("one"))
    second.kill()
    # These are not checked for duplicates, because the nodes notice the outage at different times.
    ship(alive, [loki("app", f"w{n}", "warm-up") for n in range(40)])

    # Each node sees them twice, and so looks up the lines that it remembers.
    for node, request in itertools.product(2 * alive, pushes("two")):
        assert ask(node, *request, timeout=9) is not None, request
    for node, name in itertools.product(alive, plain):
        assert ask(node, f"/v1/streams/{name}/records", "{}", timeout=9) is not None, name
    ship(alive, [loki("new", f"h{n}", "line") for n in range(8)])
    for pinned in (lambda n: loki(plain[0], "a", str(n)),
                   lambda n: bulk("app", "pinned", _id=str(n))):
        assert any(ask(alive[0], *pinned(n), timeout=1) is None for n in range(100))

    second.spawn()
    ship(alive[:1], [("/v1/streams/app/records",)])
    lines = [json.loads(line)["msg"]
             for line in ask(alive[0], "/v1/streams/app/records").splitlines()]
    counts = collections.Counter(line for line in lines if line.startswith(("one", "two")))
    assert list(counts.values()) == [1] * 64, counts
