"""The base of the unittest scripts in this directory: one logd for each test class, and its clients.

Each script takes the directory of the programs, then the arguments of unittest.
"""

import concurrent.futures
import json
import pathlib
import subprocess
import sys
import tempfile
import time
import unittest

TESTS = pathlib.Path(__file__).resolve().parent.parent
sys.path += [str(TESTS / "server/http"), str(TESTS / "server/kafka")]

from node import Node  # noqa: E402


class NodeCase(unittest.TestCase):
    # Further flags of logd. "{directory}" stands for the temporary directory of the class.
    flags = ()
    groups = 2
    programs = None
    maxDiff = None

    @classmethod
    def setUpClass(cls):
        cls.directory = pathlib.Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        (cls.directory / "backups").mkdir()
        cls.node = cls.start_node(cls.directory, [flag.format(directory=cls.directory) for flag in cls.flags])

    @classmethod
    def start_node(cls, directory, flags=()):
        node = Node(cls.programs, directory, ["--groups", str(cls.groups), *flags])
        cls.addClassCleanup(node.stop)
        return node

    @classmethod
    def run_logctl(cls, *words, login=None, stdin=""):
        """Runs with the cluster's token, or with the connection string in the file `login`."""
        identity = ["--login-file", login] if login else ["--token-file", cls.directory / "data/token"]
        return subprocess.run([cls.programs / "logctl", *identity, "--endpoints", cls.node.endpoint,
                               "--timeout", "30s", *words], input=stdin, capture_output=True,
                              text=True, timeout=60, check=False)

    @classmethod
    def logctl(cls, *words, **options):
        """Returns the output of a command that must succeed."""
        done = cls.run_logctl(*words, **options)
        assert done.returncode == 0, f"logctl {words}: exit {done.returncode}: {done.stderr}"
        return done.stdout

    @classmethod
    def logctl_json(cls, *words, **options):
        return [json.loads(line) for line in cls.logctl(*words, "-o", "json", **options).splitlines()]

    def wait_until(self, condition, what):
        deadline = time.monotonic() + 60
        while not condition():
            self.assertLess(time.monotonic(), deadline, f"timed out waiting until {what}")
            time.sleep(0.05)


class ConcurrentSuite(unittest.TestSuite):
    """Runs its tests at the same time. They must not depend on setUpClass."""

    def run(self, result, debug=False):
        with concurrent.futures.ThreadPoolExecutor(max_workers=5) as pool:
            list(pool.map(lambda test: test.run(result), self))
        return result


def main(suite=unittest.TestSuite):
    NodeCase.programs = pathlib.Path(sys.argv.pop(1)).resolve()
    unittest.defaultTestLoader.suiteClass = suite
    unittest.main()
