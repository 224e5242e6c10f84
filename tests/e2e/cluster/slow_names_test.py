"""Tests host names of dead nodes: a lookup that hangs, as it can for a stopped container, and a silent address."""

import pathlib
import secrets
import subprocess
import sys
import tempfile

from node_case import NodeCase, main
from threads_test import thread_names

ENDPOINTS = "n1:7400,n2:7400,n3:7400"
# Holds the namespaces, in which a name that the hosts file lacks takes 150 s to fail.
SETUP = """
ip link set lo up
printf 'nameserver 127.0.0.1\\noptions timeout:30 attempts:5\\n' > resolv.conf
echo 'hosts: files dns' > nsswitch.conf
for file in hosts resolv.conf nsswitch.conf; do mount --bind $file /etc/$file; done
exec "$0" -uc 'from socket import *; dns = socket(type=SOCK_DGRAM); dns.bind(("", 53)); print(); input()'
"""
# The kernel ignores further connection attempts once the backlog is full, like a machine without power.
SILENT = """
from socket import *
listener = create_server(("127.0.0.2", 7400), backlog=0)
queued = create_connection(("127.0.0.2", 7400))
print()
input()
"""


class SlowNames(NodeCase):
    @classmethod
    def setUpClass(cls):
        cls.directory = pathlib.Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        (cls.directory / "token").write_text(secrets.token_hex(32))

    def setUp(self):
        (self.directory / "hosts").write_text("".join(f"127.0.0.1{n} n{n}\n" for n in (1, 2, 3)))
        holder = self.spawn("unshare", "-rnm", "sh", "-ec", SETUP, sys.executable, cwd=self.directory,
                            stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        if not holder.stdout.readline():
            self.skipTest("needs namespaces")
        self.inside = "nsenter", "-U", "-n", "-m", "--preserve-credentials", f"--target={holder.pid}"

    def spawn(self, *command, **options):
        process = self.enterContext(subprocess.Popen(command, **options))
        self.addCleanup(process.kill)
        return process

    def start(self, n):
        return self.spawn(*self.inside, self.programs / "logd", "--data", self.directory / str(n), "--groups", "1",
                          "--listen", f"127.0.0.1{n}:7400", "--advertise", f"n{n}:7400", "--peers", ENDPOINTS,
                          "--token-file", self.directory / "token")

    def run_inside(self, *command):
        return subprocess.run([*self.inside, *command], input="line\n", capture_output=True, text=True, timeout=60,
                              check=False)

    def client(self, *words):
        return self.run_inside(self.programs / "logctl", "--endpoints", ENDPOINTS, *words)

    def test_client_skips_a_silent_address_of_a_name(self):
        (self.directory / "hosts").write_text("127.0.0.2 all\n127.0.0.11 all\n")
        silent = self.spawn(*self.inside, sys.executable, "-uc", SILENT, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        silent.stdout.readline()
        self.spawn(*self.inside, self.programs / "logd", "--data", self.directory / "alone", "--groups", "1",
                   "--listen", "127.0.0.11:7400")
        append = self.programs / "logctl", "append", "app", "--create", "--endpoints"
        self.wait_until(lambda: self.run_inside(*append, "127.0.0.11:7400").returncode == 0, "the node serves")
        result = self.run_inside("env", "RESOLV_MULTI=on", *append, "all:7400")
        self.assertEqual(result.returncode, 0, result.stderr)

    def test_nothing_waits_for_the_name_of_a_dead_node(self):
        nodes = [self.start(n) for n in (1, 2, 3)]
        self.wait_until(lambda: self.client("append", "app", "--create").returncode == 0, "the cluster has formed")
        # The file is not truncated, because a lookup of another name would hang if it saw that.
        with open(self.directory / "hosts", "r+", encoding="utf-8") as hosts:
            hosts.write("#")
        nodes[0].kill()
        self.assertIn("(n1:7400): not responding", self.client("status").stdout)
        scrape = self.run_inside(sys.executable, "-c", "import http.client as h; c = h.HTTPConnection('n2:7402');"
                                 "c.request('GET', '/metrics'); print(c.getresponse().read())")
        self.assertIn('host="n1:7400"', scrape.stdout)
        self.wait_until(lambda: thread_names(nodes[1])["lignum-resolver"] == 1, "all attempts share one thread")
        nodes[2].kill()
        nodes[2].wait()
        self.start(3)
        self.wait_until(lambda: self.client("append", "app").returncode == 0, "the survivors have reconnected")


if __name__ == "__main__":
    main()
