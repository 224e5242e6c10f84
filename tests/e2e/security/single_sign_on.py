"""The node and the clients that the tests of single sign-on have in common."""

import re
import subprocess


def start_with_streams(cluster, *flags):
    """Starts a node that has an administrator, and a stream for each of two teams."""
    node = cluster.start_node("--groups", "1", *flags)
    node.add_admin("root")
    for stream in ("shop-web", "billing-db"):
        node.logctl("append", stream, "--create", stdin=f"a line of {stream}\n")
    return node


def expect(status, text, reply):
    assert reply.status == status, reply.text
    assert text in reply.text


def visible(node, headers):
    """Returns the streams of the teams that a request with these headers sees."""
    reply = node.call("/v1/streams", headers=headers)
    assert reply.status == 200, reply.text
    return sorted(set(re.findall(r'"((?:shop|billing)-\w+)"', reply.text)))


def start_logctl(cluster, *words):
    """Runs without a token. `cluster` has no nodes, and keeps the configuration file."""
    return cluster.spawn_logctl(*words, login=[], stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                                stderr=subprocess.STDOUT)


def own_logctl(cluster, *words):
    """Returns the exit code and the output of start_logctl()."""
    process = start_logctl(cluster, *words)
    output = process.communicate(timeout=60)[0]
    return process.returncode, output
