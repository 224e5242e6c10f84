"""The base of the tests for syslog and Elasticsearch: a node, and the programs that send to it.

Each script takes the directory of the programs, then optionally --lines N for the number of lines
that each program sends, then the arguments of unittest. It exits with 77 if all tests were skipped.
"""

import json
import os
import pathlib
import re
import shutil
import subprocess
import sys
import time
import unittest
import urllib.request

ROOT = pathlib.Path(__file__).resolve().parents[3]
sys.path += [str(ROOT / "tests/server/http"), str(ROOT / "tests/server/kafka")]

from http_case import HttpCase, wait_until  # noqa: E402

RSYSLOGD = shutil.which("rsyslogd", path=os.environ["PATH"] + ":/usr/sbin:/sbin")
SYSLOG_NG = ROOT / "build/syslog-ng"

needs_syslog_ng = unittest.skipUnless((SYSLOG_NG / "usr/sbin/syslog-ng").exists(), "run tests/e2e/inputs/unpack_syslog_ng.sh first")


def needs_rsyslog(module):
    found = RSYSLOGD and list(pathlib.Path("/usr/lib").glob(f"*/rsyslog/{module}.so"))
    return unittest.skipUnless(found, f"rsyslog or its module {module} is not installed")


def syslog_port(node, transport):
    return int(re.search(rf"{transport}://\S+:(\d+)", (node.directory / "log").read_text())[1])


def line(number):
    return f"line {number} of the test, with a \"quote\" and a tail of {'x' * (number % 100)}."


class InputCase(HttpCase):
    lines = 5000
    maxDiff = None

    def log(self):
        return (self.directory / "log").read_text()

    def count(self, stream):
        reply = self.call(f"/v1/streams/{stream}/counts", key=self.admin)
        return json.loads(reply.body)["records"] if reply.status == 200 else 0

    def wait_for_records(self, stream, count):
        wait_until(lambda: self.count(stream) >= count, f"{count} records in {stream}")
        return self.records(stream)

    def input_file(self):
        path = self.directory / "input.log"
        if not path.exists():
            with path.open("w") as file:
                file.writelines(line(number) + "\n" for number in range(self.lines))
        return path

    def ca_file(self):
        path = self.directory / "ca.pem"
        path.write_text(self.logctl("cluster", "certificate").stdout)
        return path

    def start(self, *command, **options):
        process = subprocess.Popen(command, **options)
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)

    def start_rsyslog(self, name, action):
        """Sends the input file with the tag `name`."""
        work = self.directory / name
        work.mkdir()
        (work / "conf").write_text(f"""
            global(workDirectory="{work}" defaultNetstreamDriverCAFile="{self.ca_file()}")
            main_queue(queue.timeoutEnqueue="600000" queue.workerThreads="1")
            module(load="imfile") input(type="imfile" file="{self.input_file()}" tag="{name}:")
            {action}""")
        self.start(RSYSLOGD, "-n", "-f", work / "conf", "-i", work / "pid")

    def start_syslog_ng(self, name, destination):
        """Sends the input file with the program `name` to the destination called lignum."""
        work = self.directory / name
        work.mkdir()
        (work / "conf").write_text(f"""@version: current
            source input {{ file("{self.input_file()}" flags(no-parse) program-override("{name}")
                                 log-iw-size(10000) log-fetch-limit(1000)); }};
            {destination}
            log {{ source(input); destination(lignum); flags(flow-control); }};""")
        libraries = {str(path.parent) for path in SYSLOG_NG.rglob("lib*.so.*")}
        self.start(SYSLOG_NG / "usr/sbin/syslog-ng", "--foreground", "--no-caps", "-f", work / "conf",
                   "--module-path", next(SYSLOG_NG.rglob("libafsocket.so")).parent, "-R", work / "persist",
                   "-p", work / "pid", "-c", work / "control", env=os.environ | {"LD_LIBRARY_PATH": ":".join(libraries)})

    def expect_lines_in_order(self, stream, lines=None):
        """Waits as long as records keep arriving, and returns the last one."""
        lines, count, begun = lines or self.lines, 0, time.monotonic()
        while count < lines:
            count = wait_until(lambda before=count: (now := self.count(stream)) > before and now,
                               f"more than {count} records in {stream}")
            time.sleep(0.2)
        print(f"{count} lines in {time.monotonic() - begun:.1f} s ... ", end="", file=sys.stderr)
        request = urllib.request.Request(f"{self.node.address}/v1/streams/{stream}/records",
                                         headers={"Authorization": f"Bearer {self.admin}"} if self.admin else {})
        with urllib.request.urlopen(request, timeout=60) as reply:
            for count, record in enumerate(map(json.loads, reply), 1):
                self.assertEqual(record["msg"], line(count - 1))
        self.assertEqual(count, lines)
        return record


def main():
    arguments = sys.argv[2:]
    if arguments[:1] == ["--lines"]:
        InputCase.lines, arguments = int(arguments[1]), arguments[2:]
    result = unittest.main(argv=[sys.argv[0], "-v", *arguments], exit=False).result
    sys.exit(1 if not result.wasSuccessful() else 77 if len(result.skipped) >= result.testsRun else 0)
