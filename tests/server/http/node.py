"""Starts a logd process for the tests in this directory."""

import os
import pathlib
import re
import signal
import subprocess
import sys
import time
import urllib.request

# The default grows with the machine, and tests must meet the same limits everywhere. A flag overrides this.
MEMORY = {"LOGD_LIMITS_MEMORY": "512MiB"}


def freeze(process):
    """Sends SIGSTOP to a Popen, and waits until all its threads have stopped.

    They run on until the one that receives the signal is scheduled. On a busy machine, that is long enough
    for a node to acknowledge an entry.
    """
    process.send_signal(signal.SIGSTOP)
    os.waitid(os.P_PID, process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)


class Node:
    """A logd with a new data directory, on free ports."""

    http_host = "127.0.0.1"
    start_seconds = 20

    def __init__(self, programs, directory, flags=(), wrapper=()):
        self.wrapper = wrapper
        self.flags = flags
        self.programs = pathlib.Path(programs)
        self.directory = directory
        self.start("0")

    def restart(self):
        """Starts a node that has ended again, on the same ports."""
        self.start(self.port(), self.endpoint)

    def start(self, port, listen="127.0.0.1:0"):
        log = self.directory / "log"
        with log.open("wb") as output:
            self.process = subprocess.Popen(
                [*self.wrapper, self.programs / "logd", "--data", self.directory / "data",
                 "--listen", listen, "--http", f"{self.http_host}:{port}", *self.flags],
                stdout=output, stderr=subprocess.STDOUT, env=MEMORY | os.environ)
        deadline = time.monotonic() + self.start_seconds
        while not (ready := re.search(r"HTTP on [\d.]+:(\d+)", log.read_text())):
            if self.process.poll() is not None or time.monotonic() > deadline:
                self.process.kill()
                sys.exit(f"logd did not start:\n{log.read_text()}")
            time.sleep(0.05)
        self.address = f"http://127.0.0.1:{ready[1]}"
        self.endpoint = re.search(r"listening on ([\d.:]+)", log.read_text())[1]

    def request(self, path, body=None, headers=None):
        request = urllib.request.Request(self.address + path, body, headers or {})
        with urllib.request.urlopen(request, timeout=90) as reply:
            return reply.read().decode()

    def port(self):
        return int(self.address.rpartition(":")[2])

    def stop(self):
        self.process.terminate()
        self.process.wait(20)
