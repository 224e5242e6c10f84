#!/usr/bin/env -S python3 -B
"""logd and logctl dump no core, which would contain the token, unless LIGNUM_CORE_DUMPS allows it.

    tests/e2e/process/core_dumps_test.py build/dev/bin
"""

import os
import resource
import signal
import subprocess

from node_case import NodeCase, main


class CoreDumps(NodeCase):
    def dumps_core(self, allowed, program, *words):
        with subprocess.Popen([self.programs / program, *words], cwd=self.directory, stdout=subprocess.PIPE,
                              stderr=subprocess.STDOUT, env=os.environ | {"LIGNUM_CORE_DUMPS": allowed}) as process:
            process.stdout.readline()
            # The program must not rely on its limit, which does not apply to dumps into a pipe.
            hard = resource.getrlimit(resource.RLIMIT_CORE)[1]
            resource.prlimit(process.pid, resource.RLIMIT_CORE, (65536 if hard else 0, hard))
            process.send_signal(signal.SIGABRT)
            ended = os.waitid(os.P_PID, process.pid, os.WEXITED | os.WNOWAIT)
        self.assertEqual(ended.si_status, signal.SIGABRT)
        return ended.si_code == os.CLD_DUMPED

    def test_programs_dump_core_only_if_allowed(self):
        if not self.dumps_core("", "/bin/sh", "-c", "echo; exec sleep 60"):
            self.skipTest("this system writes no core dumps")
        self.logctl("append", "app", "--create", stdin="line")
        tail = "logctl", "--token-file", "data/token", "--endpoints", self.node.endpoint, "tail", "-f", "app"
        self.assertFalse(self.dumps_core("", *tail))
        self.assertFalse(self.dumps_core("", "logd", "--data", "other", "--listen", "127.0.0.1:0", "--groups", "1"))
        self.assertTrue(self.dumps_core("1", *tail))


if __name__ == "__main__":
    main()
