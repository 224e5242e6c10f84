"""Tests the stream setting divert, and the writes of HTTP clients while shards have no quorum."""

import collections
import itertools
import json
import os
import pathlib
import re
import secrets
import subprocess
import tempfile
import time
import urllib.request

from node_case import NodeCase, main

NOW = time.time_ns() | 1


def loki(stream, host, line, stamp=NOW):
    return "/loki/api/v1/push", json.dumps(
        {"streams": [{"stream": {"app": stream, "host": host}, "values": [[str(stamp), line]]}]})


def otlp(stream, host, line):
    attributes = [{"key": key, "value": {"stringValue": value}}
                  for key, value in (("service.name", stream), ("host", host))]
    record = {"timeUnixNano": str(NOW), "body": {"stringValue": line}}
    return "/v1/logs", json.dumps(
        {"resourceLogs": [{"resource": {"attributes": attributes}, "scopeLogs": [{"logRecords": [record]}]}]})


def bulk(stream, line, **action):
    documents = [{"@timestamp": f"2026-01-01T00:00:00.{n}Z", "message": f"{line}/{n}"} for n in (1, 2)]
    return "/es/_bulk", "".join(
        f'{json.dumps({"create": {"_index": stream, **action}})}\n{json.dumps(each)}\n' for each in documents)


class Setting(NodeCase):
    def send(self, path, body):
        self.node.request(path, body.encode(), {"Content-Type": "application/json"})

    def divert(self, stream):
        return self.logctl_json("streams", "describe", stream)[0].get("divert", "never")

    def test_only_streams_that_a_push_creates_divert_by_default(self):
        self.logctl("policies", "add", "exact-*", "--divert", "never")
        self.logctl("streams", "create", "existing")
        self.send("/v1/streams/appended/records", "{}")
        for stream in "pushed", "exact-1", "existing", "appended":
            self.send(*loki(stream, "a", "line"))
            self.assertEqual(self.divert(stream), "pushes" if stream == "pushed" else "never")
        refused = self.run_logctl("streams", "create", "pushed", "--divert", "never")
        self.assertIn("divert pushes, not never", refused.stderr)
        self.logctl("streams", "set", "pushed", "--divert", "never")
        self.assertEqual(self.divert("pushed"), "never")

    def test_apply_changes_existing_streams(self):
        self.logctl("streams", "create", "k8s-a")
        for value in "pushes", "never":
            text = f"policies: [{{name: k8s-*, divert: {value}}}]"
            self.logctl("apply", "-f", "-", "--existing", stdin=text)
            self.assertEqual(self.divert("k8s-a"), value)
            again = self.run_logctl("apply", "-f", "-", stdin=text)
            self.assertNotIn("k8s-a", again.stdout + again.stderr)

    def test_only_small_pushes_of_one_sender_stay_together(self):
        cases = (("pushes", "a", 0, True), ("pushes", "a{}", 0, False), ("pushes", "a", 256 << 10, False),
                 ("never", "a", 0, False))
        for number, (push, (divert, host, size, together)) in enumerate(itertools.product((loki, otlp), cases)):
            stream = f"route-{number}"
            self.logctl("streams", "create", stream, "--shards", "32", "--divert", divert)
            for n in 2 * list(range(6)):
                self.send(*push(stream, host.format(n), f"{n} " + "x" * size))
            sizes = [shard["end_offset"] for shard in self.logctl_json("streams", "describe", stream)[0]["shards"]]
            self.assertEqual((sum(sizes), max(sizes) == 6), (6, together), stream)


class Outage(NodeCase):
    @classmethod
    def setUpClass(cls):
        cls.directory = pathlib.Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        (cls.directory / "token").write_text(secrets.token_hex(32))
        cls.hosts = [f"127.{os.getpid() % 200 + 20}.87.{number + 1}" for number in range(5)]

    def start(self, host):
        with open(self.directory / f"{host}.log", "a", encoding="utf-8") as log:
            process = subprocess.Popen(
                [self.programs / "logd", "--data", self.directory / host, "--groups", "5", "--listen",
                 f"{host}:7400", "--peers", ",".join(f"{peer}:7400" for peer in self.hosts),
                 "--token-file", self.directory / "token"], stderr=log)
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        return process

    def ask(self, host, path, body=None, method=None, timeout=30):
        """Returns the body of the reply, or None if the request fails."""
        request = urllib.request.Request(f"http://{host}:7402{path}", body and body.encode(),
                                         {"Content-Type": "application/json"}, method=method)
        try:
            with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=timeout) as reply:
                return reply.read().decode()
        except OSError:
            return None

    def ship(self, hosts, requests):
        """Repeats each request until it has succeeded through every host."""
        for host, request in itertools.product(hosts, requests):
            self.wait_until(lambda: self.ask(host, *request) is not None, f"{host} accepts {request}")

    def replicas(self):
        hosts = collections.defaultdict(set)
        for host in self.hosts:
            for group in re.findall(r'has_leader\{group="(\d+)"', self.ask(host, "/metrics") or ""):
                hosts[int(group)].add(host)
        return hosts

    def is_placed(self):
        groups = json.loads(self.ask(self.hosts[0], "/v1/cluster") or "{}").get("groups", [])
        if [group["voter_count"] for group in groups] != [5] + [3] * 5:
            return False
        shares = collections.Counter(itertools.chain(*self.replicas().values()))
        return list(shares.values()) == [4] * 5

    def test_writes_continue_while_two_of_five_nodes_are_dead(self):
        def pushes(phase):
            return [request for n in range(8) for request in (
                loki("app", f"h{n}", f"{phase} loki {n}"), otlp("app", f"h{n}", f"{phase} otlp {n}"),
                bulk("app", f"{phase} bulk {n}"))]

        processes = {host: self.start(host) for host in self.hosts}
        self.wait_until(self.is_placed, "all replicas are placed")
        plain = [f"plain-{n}" for n in range(8)]
        self.ship(self.hosts[:1], [("/v1/streams/app", '{"shard_count":5,"divert":"pushes"}', "PUT"),
                                   *((f"/v1/streams/{name}", '{"shard_count":5}', "PUT") for name in plain)])
        replicas = self.replicas()
        layouts = [json.loads(self.ask(self.hosts[0], f"/v1/streams/{name}"))["shards"] for name in ("app", *plain)]

        def suits(pair):
            """True if the first two streams lose a shard with these nodes, and no stream loses all."""
            lost = [sum(set(pair) <= replicas[shard["group"]] for shard in shards) for shards in layouts]
            return all(lost[:2]) and max(lost) < 5

        first, second = next(filter(suits, itertools.combinations(self.hosts, 2)))
        alive = [host for host in self.hosts if host not in (first, second)]

        self.ship([first], pushes("one"))
        processes[first].kill()
        self.ship(alive[:1], pushes("one"))
        processes[second].kill()
        # These are not checked for duplicates, because the nodes notice the outage at different times.
        self.ship(alive, [loki("app", f"w{n}", "warm-up") for n in range(40)])

        # Each node sees them twice, and so looks up the lines that it remembers.
        for host, request in itertools.product(2 * alive, pushes("two")):
            self.assertIsNotNone(self.ask(host, *request, timeout=9), request)
        for host, name in itertools.product(alive, plain):
            self.assertIsNotNone(self.ask(host, f"/v1/streams/{name}/records", "{}", timeout=9), name)
        self.ship(alive, [loki("new", f"h{n}", "line") for n in range(8)])
        for pinned in (lambda n: loki(plain[0], "a", str(n)), lambda n: bulk("app", "pinned", _id=str(n))):
            self.assertTrue(any(self.ask(alive[0], *pinned(n), timeout=1) is None for n in range(100)))

        self.start(second)
        self.ship(alive[:1], [("/v1/streams/app/records",)])
        lines = [json.loads(line)["msg"] for line in self.ask(alive[0], "/v1/streams/app/records").splitlines()]
        counts = collections.Counter(line for line in lines if line.startswith(("one", "two")))
        self.assertEqual(list(counts.values()), [1] * 64, counts)


if __name__ == "__main__":
    main()
