"""The programs that send syslog and Elasticsearch requests to a node, and what it has received.

LIGNUM_LINES sets the number of lines that each program sends.
"""

import json
import os
import pathlib
import re
import time

import pytest

from tests.harness import ROOT, code_blocks, find_program, wait_until
from tests.harness.network import open_url

LINE_COUNT = int(os.environ.get("LIGNUM_LINES", 5000))
SYSLOG_NG = ROOT / "build/syslog-ng"

needs_syslog_ng = pytest.mark.needs(SYSLOG_NG / "usr/sbin/syslog-ng")


def needs_rsyslog(module):
    found = any(pathlib.Path("/usr/lib").glob(f"*/rsyslog/{module}.so"))
    return pytest.mark.skipif(not (found and find_program("rsyslogd")),
                              reason=f"rsyslog or its module {module} is not installed")


def syslog_port(node, transport):
    return int(re.search(rf"{transport}://\S+:(\d+)", node.log())[1])


def line(number):
    return f"line {number} of the test, with a \"quote\" and a tail of {'x' * (number % 100)}."


def admin_key(node):
    return node.cluster.admin and node.cluster.admin.key


def count_of(node, stream):
    reply = node.call(f"/v1/streams/{stream}/counts", key=admin_key(node))
    return reply.json()["records"] if reply.status == 200 else 0


def messages_in(node, stream):
    return [record["msg"] for record in node.records(stream)]


def wait_for_records(node, stream, count):
    wait_until(lambda: count_of(node, stream) >= count, f"{count} records in {stream}")
    return node.records(stream)


def example(marker):
    """Returns the block of docs/inputs.md that contains `marker`."""
    found, = [block for block in code_blocks("inputs.md", r"\w*") if marker in block]
    return found


def _input_file(cluster):
    with (cluster.directory / "input.log").open("w") as file:
        file.writelines(line(number) + "\n" for number in range(LINE_COUNT))
    return file.name


def start_rsyslog(cluster, node, name, action):
    """Sends LINE_COUNT lines with the tag `name`."""
    work = cluster.directory
    (work / "conf").write_text(f"""
        global(workDirectory="{work}" defaultNetstreamDriverCAFile="{node.ca_file()}")
        main_queue(queue.timeoutEnqueue="600000" queue.workerThreads="1")
        module(load="imfile") input(type="imfile" file="{_input_file(cluster)}" tag="{name}:")
        {action}""")
    cluster.spawn(find_program("rsyslogd"), "-n", "-f", work / "conf", "-i", work / "pid",
                  log="rsyslog.log")


def start_syslog_ng(cluster, name, destination):
    """Sends LINE_COUNT lines with the program `name` to the destination called lignum."""
    work = cluster.directory
    (work / "conf").write_text(f"""@version: current
        source input {{ file("{_input_file(cluster)}" flags(no-parse) program-override("{name}")
                             log-iw-size(10000) log-fetch-limit(1000)); }};
        {destination}
        log {{ source(input); destination(lignum); flags(flow-control); }};""")
    libraries = {str(path.parent) for path in SYSLOG_NG.rglob("lib*.so.*")}
    cluster.spawn(SYSLOG_NG / "usr/sbin/syslog-ng", "--foreground", "--no-caps",
                  "--module-path", next(SYSLOG_NG.rglob("libafsocket.so")).parent,
                  "-f", work / "conf", "-R", work / "persist", "-p", work / "pid",
                  "-c", work / "control", env={"LD_LIBRARY_PATH": ":".join(libraries)},
                  log="syslog-ng.log")


def expect_lines_in_order(node, stream, lines=LINE_COUNT):
    """Waits as long as records keep arriving, and returns the last one."""
    count, begun = 0, time.monotonic()
    while count < lines:
        count = wait_until(lambda: (now := count_of(node, stream)) > count and now,
                           f"more than {count} records in {stream}")
        # Counting all the time would slow the node down.
        time.sleep(0.2)
    print(f"{count} lines in {time.monotonic() - begun:.1f} s")
    with open_url(f"{node.url}/v1/streams/{stream}/records", key=admin_key(node)) as reply:
        for count, record in enumerate(map(json.loads, reply), 1):
            assert record["msg"] == line(count - 1)
    assert count == lines
    return record
