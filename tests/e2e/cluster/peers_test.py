"""Tests clusters whose nodes all start with the same --peers, and their readiness probes."""

import itertools
import os
import pathlib
import secrets
import shutil
import subprocess
import tempfile
import threading
import urllib.error
import urllib.request

from node_case import ConcurrentSuite, NodeCase, main

# Each test has its own loopback addresses, so that the fixed ports are free.
NETWORKS = itertools.count(1)


class Peers(NodeCase):
    def setUp(self):
        self.directory = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.token = self.new_token("token")
        prefix = f"127.{os.getpid() % 200 + 20}.{next(NETWORKS)}"
        self.hosts = [f"{prefix}.{number + 1}" for number in range(5)]
        self.peers = [f"{host}:7400" for host in self.hosts[:3]]
        self.processes = {}

    def new_token(self, name):
        (self.directory / name).write_text(secrets.token_hex(32))
        return self.directory / name

    def start(self, number, peers=None, token=None):
        with open(self.directory / f"log{number}", "a", encoding="utf-8") as log:
            process = subprocess.Popen(
                [self.programs / "logd", "--data", self.directory / f"data{number}", "--groups", "2",
                 "--listen", f"{self.hosts[number]}:7400", "--peers", ",".join(peers or self.peers),
                 "--token-file", token or self.token], stderr=log)
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        self.processes[number] = process

    def stop(self, number, lose_volume=False):
        process = self.processes.pop(number)
        process.kill()
        process.wait()
        if lose_volume:
            shutil.rmtree(self.directory / f"data{number}")

    def probe(self, number, path="readyz"):
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        try:
            with opener.open(f"http://{self.hosts[number]}:7402/{path}", timeout=5) as reply:
                return reply.status
        except urllib.error.HTTPError as error:
            return error.code
        except OSError:
            return None

    def wait_ready(self, *numbers):
        for number in numbers:
            self.wait_until(lambda: self.probe(number) == 200, f"node {number} is ready")

    def log(self, number):
        return (self.directory / f"log{number}").read_text()

    def wait_for_log(self, number, text):
        self.wait_until(lambda: text in self.log(number), f"node {number} logs '{text}'")

    def client(self, *words, numbers=(0, 1, 2), stdin="", timeout="30s"):
        endpoints = ",".join(f"{self.hosts[number]}:7400" for number in numbers)
        return subprocess.run([self.programs / "logctl", "--token-file", self.token, "--endpoints",
                               endpoints, "--timeout", timeout, *words], input=stdin,
                              capture_output=True, text=True, timeout=90, check=False)

    def start_cluster(self):
        for number in reversed(range(3)):
            self.start(number)
        self.wait_ready(0, 1, 2)
        self.assertIn("can lose 1", self.client("cluster", "status").stdout)
        done = self.client("append", "app", "--create", stdin="first\n")
        self.assertEqual(done.returncode, 0, done.stderr)

    def test_first_node_that_lost_its_volume_waits_and_rejoins(self):
        self.start_cluster()
        for number in range(3):
            self.stop(number, lose_volume=number == 0)
        self.start(0)
        self.wait_for_log(0, "waiting for peers: ")
        self.assertEqual((self.probe(0, "livez"), self.probe(0), self.probe(0, "v1/streams")),
                         (200, 503, 503))
        self.assertEqual(self.probe(0, "trafficz?drain_404"), 503)
        refused = self.client("append", "app", "--create", numbers=[0], stdin="new\n", timeout="2s")
        self.assertIn("waiting for its peers", refused.stderr)
        self.start(1)
        self.start(2)
        self.wait_ready(0, 1, 2)
        self.assertEqual(self.client("read", "app", "-o", "raw", numbers=[0]).stdout, "first\n")

    def test_next_node_may_stop_at_the_first_200(self):
        self.start_cluster()
        self.assertEqual(self.client("append", "app", stdin=("x" * 999 + "\n") * 40000).returncode, 0)
        results = []
        finished = threading.Event()

        def append():
            while not finished.wait(0.1):
                results.append(self.client("append", "app", "--deadline", "20s", stdin="y\n" * 100))

        writer = threading.Thread(target=append)
        writer.start()
        try:
            for number in range(3):
                self.stop(number, lose_volume=True)
                self.start(number)
                self.wait_ready(number)
        finally:
            finished.set()
            writer.join()
        self.assertEqual([done.stderr for done in results if done.returncode != 0], [])
        self.assertEqual(self.client("count", "app").stdout, f"{40001 + 100 * len(results)}\n")

    def test_longer_list_grows_the_cluster(self):
        self.start_cluster()
        for number in 3, 4:
            self.start(number, peers=[f"{host}:7400" for host in self.hosts])
        self.wait_ready(3, 4)
        self.assertIn("5 nodes", self.client("cluster", "status").stdout)

    def test_different_list_or_token_is_reported_and_creates_nothing(self):
        self.start(0)
        self.start(1, peers=[self.peers[1], self.peers[0], self.peers[2]])
        self.start(2, token=self.new_token("other"))
        self.wait_for_log(0, f"{self.peers[1]} was started with --peers {self.peers[1]},")
        self.wait_for_log(0, f"{self.peers[2]} has a different token")
        self.assertEqual(list(self.directory.glob("data*/identity")), [])
        self.processes[0].terminate()
        self.assertEqual(self.processes[0].wait(timeout=60), 0)

    def test_volume_of_another_cluster_is_refused(self):
        self.start(2, peers=[self.peers[2]], token=self.new_token("other"))
        self.wait_ready(2)
        self.stop(2)
        (self.directory / "data2").rename(self.directory / "foreign")
        self.start_cluster()
        self.stop(2, lose_volume=True)
        (self.directory / "foreign").rename(self.directory / "data2")
        self.start(2)
        self.assertEqual(self.processes[2].wait(timeout=60), 2)
        self.assertIn("but the peers belong to cluster", self.log(2))

    def start_alone(self, number, token=None):
        """Leaves a single-node cluster with a record in the data directory."""
        self.start(number, peers=[self.peers[number]], token=token)
        self.wait_ready(number)
        self.assertEqual(self.client("append", "app", "--create", numbers=[number], stdin="alone\n").returncode, 0)
        self.stop(number)

    def test_single_node_serves_no_client_until_all_new_peers_are_empty(self):
        self.start_alone(0)
        self.start(0)
        self.start(1)
        self.wait_for_log(0, "most of them are not members of the cluster")
        refused = self.client("append", "app", numbers=[0], stdin="new\n", timeout="1s")
        self.assertIn("waiting for its peers", refused.stderr)
        self.assertFalse((self.directory / "data1/identity").exists())
        self.start(2)
        self.wait_ready(0, 1, 2)
        self.assertEqual(self.client("read", "app", "-o", "raw").stdout, "alone\n")

    def test_single_node_with_another_token_is_refused_while_the_peers_are_down(self):
        self.start_alone(0)
        self.start(0, token=self.new_token("other"))
        self.assertEqual(self.processes[0].wait(timeout=60), 2)
        self.assertIn("does not include most of the peers", self.log(0))

    def test_directory_that_lost_its_identity_does_not_replace_its_node(self):
        self.start_cluster()
        self.stop(0)
        (self.directory / "data0/identity").rename(self.directory / "identity")
        self.start(0)
        self.assertNotEqual(self.processes[0].wait(timeout=60), 0)
        (self.directory / "identity").rename(self.directory / "data0/identity")
        self.start(0)
        self.wait_ready(0)

    def test_invalid_settings_are_rejected(self):
        for flags, message in [
            (["--peers", "a:1,b:1", "--token-file", "t"], "does not contain this node's address"),
            (["--peers", "127.0.0.1:7400"], "requires --token-file"),
            (["--peers", "a:1", "--join", "b:1"], "cannot be combined with --join"),
            (["--peers", "a:1,b:1,a:1"], "'a:1' is repeated"),
            (["--peers", "a:1,,b:1"], "'' is not an address"),
            (["--peers", ""], "the list is empty"),
            (["--peers", "a:0"], "needs a fixed port"),
        ]:
            done = subprocess.run([self.programs / "logd", "--data", self.directory / "data", *flags],
                                  capture_output=True, text=True, timeout=60, check=False)
            self.assertEqual(done.returncode, 2, flags)
            self.assertIn(message, done.stderr)


if __name__ == "__main__":
    # The tests spend most of their time waiting for elections and timeouts.
    main(ConcurrentSuite)
