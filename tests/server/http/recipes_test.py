"""Runs the recipes of docs/operating/access.md, and the one for rsyslog in docs/guides/clients.md.

Only paths, keys and the answers to prompts are filled in. The first page needs a network namespace
for its addresses and ports.
"""

import json
import os
import re
import shutil
import socket
import ssl
import sys

import pytest

from tests.harness import (DOCS, ROOT, call, code_blocks, find_program, free_port, key_in,
                           output_of, run, wait_until)
from tests.harness.network import basic
from tests.server.http.nodes import start_with_admin

ACCESS = "operating/access.md"
IN_NAMESPACE = "LIGNUM_TEST_IN_NAMESPACE"


@pytest.mark.needs("rsyslogd")
def test_messages_of_both_syslog_formats_arrive_unchanged(cluster):
    node = start_with_admin(cluster)
    recipe, = [block for block in code_blocks("guides/clients.md", r"\w*") if "omprog" in block]
    recipe = recipe.replace("/var/spool/rsyslog", str(cluster.directory))
    login = node.add_user("rsyslog", "--write", "syslog").file
    port = free_port()
    (cluster.directory / "rsyslog.conf").write_text(
        f'module(load="imtcp") input(type="imtcp" address="127.0.0.1" port="{port}")\n' +
        recipe.replace("/usr/bin/logctl", f"{cluster.programs}/logctl --login-file {login}"))
    cluster.spawn(find_program("rsyslogd"), "-n", "-f", cluster.directory / "rsyslog.conf",
                  "-i", cluster.directory / "pid", log="rsyslog.log")
    texts = ["503 from upstream", "x", "  indented", 'a "quoted" \\ text', "über",
             '{"not":"parsed"', "007"]
    heads = {"old": "<11>Dec 26 16:16:22 web1 old[42]: ",
             "new": "<11>1 2026-12-26T16:16:22.692Z web1 new 42 - - ",
             "tight": "<11>Dec 26 16:16:22 web1 tight:"}
    sent = [(program, text) for program in heads
            for text in (texts[:1] if program == "tight" else texts)]

    def connect():
        connection = cluster.enter_context(socket.socket())
        return connection if connection.connect_ex(("127.0.0.1", port)) == 0 else None
    wait_until(connect, "rsyslogd").sendall("".join(f"{heads[program]}{text}\n"
                                                    for program, text in sent).encode())
    wait_until(lambda: len(node.records("syslog")) >= len(sent), "the records")
    records = node.records("syslog")
    assert sorted((record["fields"]["program"], record["msg"]) for record in records) == \
        sorted(sent)
    assert {(record["level"], record["fields"]["host"]) for record in records} == \
        {("error", "web1")}


def shell(cluster, command, machine=1):
    """Returns the command line that runs `command` with the programs, and a new home directory."""
    command = command.replace("sudo ", "")
    return ["env", "-i", f"PATH={cluster.programs}:{os.environ['PATH']}:/usr/sbin:/sbin",
            f"HOME={cluster.directory}", "sh", "-ec",
            command.replace("/var/lib/lignum", f"{cluster.directory}/machine{machine}")]


def run_command(cluster, command, answer=""):
    return output_of(cluster.run(*shell(cluster, command), stdin=answer))


def start_node(cluster, command, machine):
    run_command(cluster, f"ip address add 10.0.0.{machine}/32 dev lo")
    log = cluster.directory / f"log{machine}"
    node = cluster.spawn(*shell(cluster, "exec " + command, machine), log=log)
    wait_until(lambda: "ready:" in log.read_text() or node.poll() is not None, command)
    assert node.poll() is None, log.read_text()


def run_five_commands(cluster, block):
    *nodes, first_user, login = [line for line in block.splitlines() if not line.startswith("#")]
    run_command(cluster, "ip link set lo up")
    for machine, command in enumerate(nodes, 1):
        start_node(cluster, command, machine)
        shutil.copy(cluster.directory / "machine1/token", cluster.directory)
    run_command(cluster, login, answer=run_command(cluster, first_user))


def scrape(cluster, recipe, key):
    """Does what Prometheus does with these settings."""
    scheme, user = re.search(r"scheme: (\w+)", recipe)[1], re.search(r"username: (\w+)", recipe)[1]
    context = ssl.create_default_context(cafile=cluster.directory / "ca.pem")
    targets = re.findall(r"'([\d.:]+)'", recipe)
    assert len(targets) == 3

    def metrics(target):
        reply = call(f"{scheme}://{target}/metrics", None, basic(user, key), tls=context)
        # A node that has just joined cannot check a login until it knows the metadata's leader.
        return reply.status != 503 and reply.ok().body

    for target in targets:
        assert b"\nlignum_certificate_valid 1" in \
            wait_until(lambda: metrics(target), f"metrics of {target}")


@pytest.mark.needs("unshare", "ip", "curl", "openssl")
def test_recipes_work_after_the_five_commands(cluster, request):
    if IN_NAMESPACE not in os.environ:
        if run("unshare", "-rn", "true").returncode != 0:
            pytest.skip("this user may not create a network namespace")
        output_of(run("unshare", "-rn", sys.executable, "-Bm", "pytest",
                      f"--programs={cluster.programs}", f"{__file__}::{request.node.name}",
                      env={IN_NAMESPACE: "1"}, cwd=ROOT, timeout=280))
        return
    five, *users, curl = code_blocks(ACCESS, "sh")
    run_five_commands(cluster, five)
    logins = "".join(run_command(cluster, block) for block in users)
    for stream in "shop-web", "billing":
        run_command(cluster, f"logctl streams create {stream}")
    ben = key_in(re.search(r"lignum://ben:\S+", logins)[0])
    streams = json.loads(run_command(cluster, curl.replace("lgn_...", ben)))["streams"]
    assert [stream["name"] for stream in streams] == ["shop-web"]
    # The commands in the text and in tables, in their order.
    inline = re.findall(r"`((?:sudo )?logctl (?:users|--token-file) [^`]+|openssl [^`]+)`",
                        (DOCS / ACCESS).read_text())
    printed = {command: run_command(cluster, command + (" --yes" if " rm " in command else ""))
               for command in inline}
    recipe, = code_blocks(ACCESS, "yaml")
    scrape(cluster, recipe, key_in(printed["logctl users add prometheus"]))
