#!/usr/bin/env -S python3 -B
"""Every thread of logd and logctl has a name of its own kind.

    tests/e2e/process/threads_test.py build/dev/bin
"""

import collections
import contextlib
import pathlib
import subprocess

from node_case import NodeCase, main


def thread_names(process):
    names = collections.Counter()
    for task in pathlib.Path(f"/proc/{process.pid}/task").iterdir():
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            names[(task / "comm").read_text().strip()] += 1
    return names


class ThreadNames(NodeCase):
    flags = ("--backup-url", "{directory}/backups", "--compression-threads", "2", "--limits-memory", "1GiB")

    def expect_names(self, process, unique, others=""):
        """A thread that sets no name inherits that of its creator, which then occurs twice."""
        program = pathlib.Path(process.args[0])
        # ThreadSanitizer starts a thread of its own.
        if b"__tsan_init" not in program.read_bytes():
            unique += " " + program.name
        for name in others.split():
            self.wait_until(lambda: name in thread_names(process), f"a thread is called {name}")
        for name in unique.split():
            self.wait_until(lambda: thread_names(process)[name] == 1, f"exactly one thread is called {name}")

    def test_logd_names_its_threads(self):
        (self.directory / "peer").mkdir()
        self.start_node(self.directory / "peer",
                        ["--join", self.node.endpoint, "--token-file", self.directory / "data/token"])
        self.node.request("/v1/streams")
        self.expect_names(self.node.process, "reactor-0 flush-0 flush-7 read-0 search-0 background prepare "
                          "idle-0 idle-1 leveldb signals stall-watch cpu-limiter reclaimer backup http-0",
                          others="http-worker")

    def test_logctl_names_its_threads(self):
        self.logctl("append", "app", "--create", stdin="line")
        tail = self.enterContext(subprocess.Popen(
            [self.programs / "logctl", "--endpoints", f"localhost:{self.node.endpoint.split(':')[1]}",
             "tail", "-f", "app"], stdout=subprocess.DEVNULL))
        self.addCleanup(tail.kill)
        self.expect_names(tail, "lignum-client")


if __name__ == "__main__":
    main()
