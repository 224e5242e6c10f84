"""A core would contain the token, so logd and logctl dump one only with LIGNUM_CORE_DUMPS."""

import os
import resource
import signal
import subprocess

import pytest


def dumps_core(cluster, allowed, program, *words):
    process = cluster.spawn(cluster.programs / program, *words, env={"LIGNUM_CORE_DUMPS": allowed},
                            stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
    process.stdout.readline()
    # The program must not rely on its limit, which does not apply to dumps into a pipe.
    hard = resource.getrlimit(resource.RLIMIT_CORE)[1]
    resource.prlimit(process.pid, resource.RLIMIT_CORE, (65536 if hard else 0, hard))
    process.send_signal(signal.SIGABRT)
    ended = os.waitid(os.P_PID, process.pid, os.WEXITED | os.WNOWAIT)
    assert ended.si_status == signal.SIGABRT
    return ended.si_code == os.CLD_DUMPED


def test_programs_dump_core_only_if_allowed(cluster):
    if not dumps_core(cluster, "", "/bin/sh", "-c", "echo; exec sleep 60"):
        pytest.skip("this system writes no core dumps")
    node = cluster.start_node("--groups", "2")
    node.logctl("append", "app", "--create", stdin="line")
    tail = "logctl", "--token-file", node.token, "--endpoints", node.endpoint, "tail", "-f", "app"
    assert not dumps_core(cluster, "", *tail)
    assert not dumps_core(cluster, "", "logd", "--data", "other", "--listen", "127.0.0.1:0",
                          "--groups", "1")
    assert dumps_core(cluster, "1", *tail)
