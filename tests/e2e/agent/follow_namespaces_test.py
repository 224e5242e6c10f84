"""Tests `logctl follow` with a stream for each Kubernetes namespace."""

import collections
import pathlib
import resource
import subprocess
import tempfile
import time

from node_case import NodeCase, main


class Namespaces(NodeCase):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.logctl("users", "add", "root", "--admin")

    def setUp(self):
        self.root = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.expected = collections.defaultdict(list)
        # Each test has its own user, and streams whose names begin with that of the user.
        self.user = self.root.name.replace("_", "x")
        self.login = self.root / "login"

    def stream(self, namespace):
        return f"{self.user}-{namespace}"

    def add_user(self, *rules):
        self.login.write_text(self.logctl("users", "add", self.user, *(rules or ["--write", self.stream("*")])))
        self.login.chmod(0o600)

    def pod_log(self, namespace):
        return self.root / f"pods/{namespace}_web_0a1b/app/0.log"

    def write(self, namespace, count=1, path=None):
        path = path or self.pod_log(namespace)
        path.parent.mkdir(parents=True, exist_ok=True)
        lines = self.expected[namespace]
        with path.open("a") as file:
            for _ in range(count):
                lines.append(f"{namespace} {len(lines)}")
                file.write(f"2026-12-19T10:00:00.123456789Z stdout F {lines[-1]}\n")

    def start(self, *flags, **options):
        with (self.root / "errors").open("a") as errors:
            agent = subprocess.Popen(
                [self.programs / "logctl", "--login-file", self.login, "--endpoints", self.node.endpoint,
                 "--timeout", "30s", "follow", self.root / "pods/*/*/*.log", *flags, self.stream("{namespace}"),
                 "--state-file", self.root / "state", "--multiline", "off"], stderr=errors, **options)
        self.addCleanup(agent.wait)
        self.addCleanup(agent.kill)
        return agent

    def errors(self):
        return (self.root / "errors").read_text()

    def records(self, namespace):
        return self.run_logctl("read", self.stream(namespace), "-o", "cat").stdout.splitlines()

    def await_records(self, *namespaces):
        for namespace in namespaces:
            self.wait_until(lambda: len(self.records(namespace)) >= len(self.expected[namespace]),
                            f"{namespace} has its records")
            self.assertEqual(self.records(namespace), self.expected[namespace], self.errors())

    def await_message(self, text):
        self.wait_until(lambda: text in self.errors(), f"the agent prints {text!r}")

    def stop(self, agent):
        agent.terminate()
        self.assertEqual(agent.wait(60), 0, self.errors())

    def test_both_layouts_and_other_files_reach_their_streams_once(self):
        self.add_user()
        patterns = [self.root / "containers/*.log", self.root / "*.log"]
        for _ in range(2):
            self.write("shop", 3)
            self.write("mail", 3, self.root / f"containers/web_mail_app-{'a' * 64}.log")
            self.write("unknown", 3, self.root / "other.log")
            self.assertEqual(self.start(*patterns, "--create", "--once").wait(60), 0, self.errors())
            self.await_records("shop", "mail", "unknown")

    def test_from_end_reads_namespaces_that_appear_later_in_full(self):
        self.add_user()
        self.write("old")
        self.expected["old"].clear()
        time.sleep(0.05)  # --from-end compares times of creation
        agent = self.start("--create", "--from-end")
        self.wait_until((self.root / "state.d/old.json").exists, "the agent has found the file")
        self.write("old", 2)
        self.write("new", 2)
        self.await_records("old", "new")
        self.stop(agent)
        self.write("meanwhile", 2)
        time.sleep(0.05)
        self.start("--create", "--from-end")
        self.await_records("old", "new", "meanwhile")

    def test_kills_and_rotations_neither_lose_nor_repeat_lines(self):
        self.add_user()
        namespaces = ["a", "b", "c"]
        for namespace in namespaces:
            self.write(namespace)
        for number in range(4):
            agent = self.start("--create")
            for namespace in namespaces:
                self.write(namespace)
            self.await_records(*namespaces)
            for namespace in namespaces:
                self.write(namespace, 2000)
                log = self.pod_log(namespace)
                log.rename(f"{log}.20261219-10000{number}")
                self.write(namespace, 10)
            # The delay varies, so that the agent has read none, some or all of the input.
            time.sleep(number * 0.05)
            agent.kill()
            agent.wait()
        self.start("--create")
        self.await_records(*namespaces)

    def test_missing_and_denied_streams_wait_without_delaying_others(self):
        for namespace in "good", "denied":
            self.logctl("streams", "create", self.stream(namespace))
        allowed = ["--write", self.stream("good"), "--write", self.stream("missing")]
        self.add_user(*allowed, "--read", self.stream("*"))
        # More than the buffer of a client holds.
        self.write("denied", 20000)
        self.write("missing")
        agent = self.start()
        for namespace in "denied", "missing":
            self.await_message(f"{self.stream(namespace)}: follow is waiting")
        self.write("good", 10)
        self.await_records("good")
        # The agent keeps the deleted file open.
        self.pod_log("missing").unlink()
        self.logctl("streams", "create", self.stream("missing"))
        self.logctl("users", "set", self.user, "--write", self.stream("*"), "--read", self.stream("*"))
        self.await_records("good", "denied", "missing")
        self.stop(agent)

    def test_the_shard_quota_delays_only_new_namespaces(self):
        self.add_user("--write", self.stream("*"), "--max-shards", "1")
        self.logctl("streams", "create", self.stream("first"))
        self.write("first")
        self.write("second")
        self.write("third")
        self.start("--create")
        self.await_message("--max-shards")
        self.write("first")
        self.await_records("first")
        self.logctl("users", "set", self.user, "--max-shards", "100")
        self.await_records("second", "third")

    def test_a_deleted_stream_is_created_again(self):
        self.add_user()
        self.write("shop")
        self.start("--create")
        self.await_records("shop")
        self.logctl("streams", "delete", self.stream("shop"), "--yes")
        self.expected["shop"].clear()
        self.write("shop", 2)
        self.await_records("shop")

    def test_once_appends_the_other_namespaces_and_reports_the_failure(self):
        self.add_user()
        self.logctl("streams", "create", self.stream("good"))
        self.write("good")
        self.write("absent")
        self.assertEqual(self.start("--once").wait(60), 3, self.errors())
        self.assertIn(f"stream '{self.stream('absent')}' does not exist", self.errors())
        self.await_records("good")

    def expect_all_records(self):
        def stored():
            return self.run_logctl("read", self.stream("*"), "-o", "cat").stdout.splitlines()

        lines = sorted(line for lines in self.expected.values() for line in lines)
        self.wait_until(lambda: len(stored()) >= len(lines), "all namespaces have their records")
        self.assertEqual(sorted(stored()), lines)

    def test_hundreds_of_namespaces_are_followed_at_once(self):
        if resource.getrlimit(resource.RLIMIT_NOFILE)[1] < 8192:
            self.skipTest("the limit on open files is too low")
        self.add_user()
        for number in range(200):
            self.write(f"n{number}")
        agent = self.start("--create")
        self.expect_all_records()
        self.stop(agent)

    def test_namespaces_beyond_the_descriptor_limit_take_turns_with_once(self):
        self.add_user()
        for number in range(6):
            self.write(f"n{number}")
        agent = self.start("--create", "--once",
                           preexec_fn=lambda: resource.setrlimit(resource.RLIMIT_NOFILE, (128, 128)))
        self.assertEqual(agent.wait(60), 0, self.errors())
        self.expect_all_records()

    def test_an_unknown_placeholder_is_a_usage_error(self):
        done = self.run_logctl("follow", "app.log", "k8s-{pod}")
        self.assertEqual(done.returncode, 2)
        self.assertIn("only {namespace} is supported", done.stderr)


if __name__ == "__main__":
    main()
