"""Every thread of logd and logctl has a name of its own kind."""

import pathlib
import subprocess

from tests.harness import wait_until
from tests.harness.process import thread_names


def expect_names(process, unique, others=""):
    """A thread that sets no name inherits that of its creator, which then occurs twice."""
    program = pathlib.Path(process.args[0])
    # ThreadSanitizer starts a thread of its own.
    if b"__tsan_init" not in program.read_bytes():
        unique += " " + program.name
    for name in others.split():
        wait_until(lambda: name in thread_names(process), f"a thread is called {name}")
    for name in unique.split():
        wait_until(lambda: thread_names(process)[name] == 1, f"exactly one thread is called {name}")


def test_logd_names_its_threads(cluster):
    (cluster.directory / "backups").mkdir()
    node = cluster.start_node("--groups", "2", "--backup-url", cluster.directory / "backups",
                              "--compression-threads", "2", "--limits-memory", "1GiB")
    cluster.start_node()
    node.get("/v1/streams")
    expect_names(node.process, "reactor-0 flush-0 flush-7 read-0 search-0 background prepare "
                 "idle-0 idle-1 leveldb signals stall-watch cpu-limiter reclaimer backup http-0",
                 others="http-worker")


def test_logctl_names_its_threads(node):
    node.logctl("append", "app", "--create", stdin="line")
    tail = node.spawn_logctl("--endpoints", f"localhost:{node.port}", "tail", "-f", "app", login=[],
                             stdout=subprocess.DEVNULL)
    expect_names(tail, "lignum-client")
