"""Tests the names of dead nodes: a lookup that hangs, as for a stopped container, and silence."""

import subprocess
import sys

import pytest

from tests.harness import wait_until
from tests.harness.process import thread_names

ENDPOINTS = "n1:7400,n2:7400,n3:7400"
# Holds the namespaces, in which a name that the hosts file lacks takes 150 s to fail.
SETUP = """
ip link set lo up
printf 'nameserver 127.0.0.1\\noptions timeout:30 attempts:5\\n' > resolv.conf
echo 'hosts: files dns' > nsswitch.conf
for file in hosts resolv.conf nsswitch.conf; do mount --bind $file /etc/$file; done
exec "$0" -uc 'from socket import *
dns = socket(type=SOCK_DGRAM); dns.bind(("", 53)); print(); input()'
"""
# The kernel ignores further connection attempts once the backlog is full, like a machine without
# power.
SILENT = """
from socket import *
listener = create_server(("127.0.0.2", 7400), backlog=0)
queued = create_connection(("127.0.0.2", 7400))
print()
input()
"""


def start_waiting(cluster, *command):
    """Returns the Popen of a command that prints a line and then waits, or None if it fails."""
    process = cluster.spawn(*command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    return process if process.stdout.readline() else None


@pytest.fixture
def cluster(cluster, monkeypatch):
    """Its nodes and clients run in the namespaces, and query the name server there."""
    monkeypatch.delenv("RES_OPTIONS")
    (cluster.directory / "hosts").write_text("".join(f"127.0.0.1{n} n{n}\n" for n in (1, 2, 3)))
    holder = start_waiting(cluster, "unshare", "-rnm", "sh", "-ec", SETUP, sys.executable)
    if not holder:
        pytest.skip("needs namespaces")
    cluster.wrapper = "nsenter", "-U", "-n", "-m", "--preserve-credentials", f"-t{holder.pid}"
    cluster.use_token, cluster.timeout = False, None
    return cluster


def appends(cluster, endpoints, *flags):
    done = cluster.run_logctl("-e", endpoints, "append", "app", *flags, stdin="line\n", timeout=60)
    return done.returncode == 0


def test_client_skips_a_silent_address_of_a_name(cluster):
    (cluster.directory / "hosts").write_text("127.0.0.2 all\n127.0.0.11 all\n")
    assert start_waiting(cluster, *cluster.wrapper, sys.executable, "-uc", SILENT)
    node = cluster.start_node("--groups", "1", host="127.0.0.11", port=7400)
    wait_until(lambda: appends(cluster, node.endpoint, "--create"), "the node serves")
    cluster.logctl("-e", "all:7400", "append", "app", stdin="line\n", env={"RESOLV_MULTI": "on"})


@pytest.mark.slow
def test_nothing_waits_for_the_name_of_a_dead_node(cluster):
    flags = "--groups", "1", "--peers", ENDPOINTS, "--token-file", cluster.new_token()
    nodes = [cluster.add_node(*flags, "--advertise", f"n{n}:7400", host=f"127.0.0.1{n}", port=7400,
                              http_port=7402, join=False).spawn() for n in (1, 2, 3)]
    wait_until(lambda: appends(cluster, ENDPOINTS, "--create"), "the cluster has formed")
    # The file is not truncated, because a lookup of another name would hang if it saw that.
    with open(cluster.directory / "hosts", "r+", encoding="utf-8") as hosts:
        hosts.write("#")
    nodes[0].kill()
    status = cluster.run_logctl("-e", ENDPOINTS, "status", timeout=60)
    assert "(n1:7400): not responding" in status.stdout
    scrape = ("import http.client as h; c = h.HTTPConnection('n2:7402');"
              "c.request('GET', '/metrics'); print(c.getresponse().read())")
    metrics = cluster.run(*cluster.wrapper, sys.executable, "-c", scrape, timeout=60).stdout
    assert 'host="n1:7400"' in metrics
    wait_until(lambda: thread_names(nodes[1].process)["lignum-resolver"] == 1,
               "all attempts share one thread")
    nodes[2].kill()
    nodes[2].spawn()
    wait_until(lambda: appends(cluster, ENDPOINTS), "the survivors have reconnected")
