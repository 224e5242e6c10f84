"""Tests `logctl follow` with a stream for each Kubernetes namespace."""

import collections
import resource
import time

import pytest

from tests.harness import wait_until


class Pods:
    """The logs of one test. It has its own user, whose name begins those of its streams."""

    def __init__(self, cluster, node, name):
        self.cluster, self.root, self.node, self.name = cluster, cluster.directory, node, name
        self.user, self.expected = None, collections.defaultdict(list)

    def stream(self, namespace):
        return f"{self.name}-{namespace}"

    def add_user(self, *rules):
        self.user = self.node.add_user(self.name, *(rules or ["--write", self.stream("*")]))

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
        command = self.node.command("follow", self.root / "pods/*/*/*.log", *flags,
                                    self.stream("{namespace}"), "--state-file", self.root / "state",
                                    "--multiline", "off", login=self.user)
        return self.cluster.spawn(*command, log="errors", **options)

    def errors(self):
        return (self.root / "errors").read_text()

    def records(self, namespace):
        return self.node.run_logctl("read", self.stream(namespace), "-o", "cat").stdout.splitlines()

    def await_records(self, *namespaces):
        for namespace in namespaces:
            wait_until(lambda: len(self.records(namespace)) >= len(self.expected[namespace]),
                       f"{namespace} has its records")
            assert self.records(namespace) == self.expected[namespace]

    def await_message(self, text):
        wait_until(lambda: text in self.errors(), f"the agent prints {text!r}")

    def expect_all_records(self):
        def stored():
            return self.node.run_logctl("read", self.stream("*"), "-o", "cat").stdout.splitlines()

        lines = sorted(line for lines in self.expected.values() for line in lines)
        wait_until(lambda: len(stored()) >= len(lines), "all namespaces have their records")
        assert sorted(stored()) == lines


@pytest.fixture(scope="module")
def node(node):
    node.add_user("root", "--admin")
    return node


@pytest.fixture
def pods(cluster, node, stream):
    return Pods(cluster, node, stream)


def stop(agent):
    agent.terminate()
    assert agent.wait(60) == 0


def test_both_layouts_and_other_files_reach_their_streams_once(root, pods):
    pods.add_user()
    patterns = [root / "containers/*.log", root / "*.log"]
    for _ in range(2):
        pods.write("shop", 3)
        pods.write("mail", 3, root / f"containers/web_mail_app-{'a' * 64}.log")
        pods.write("unknown", 3, root / "other.log")
        assert pods.start(*patterns, "--create", "--once").wait(60) == 0
        pods.await_records("shop", "mail", "unknown")


def test_from_end_reads_namespaces_that_appear_later_in_full(root, pods):
    pods.add_user()
    pods.write("old")
    pods.expected["old"].clear()
    time.sleep(0.05)  # --from-end compares times of creation
    agent = pods.start("--create", "--from-end")
    wait_until((root / "state.d/old.json").exists, "the agent has found the file")
    pods.write("old", 2)
    pods.write("new", 2)
    pods.await_records("old", "new")
    stop(agent)
    pods.write("meanwhile", 2)
    time.sleep(0.05)
    pods.start("--create", "--from-end")
    pods.await_records("old", "new", "meanwhile")


def test_kills_and_rotations_neither_lose_nor_repeat_lines(pods):
    pods.add_user()
    namespaces = ["a", "b", "c"]
    for namespace in namespaces:
        pods.write(namespace)
    for number in range(4):
        agent = pods.start("--create")
        for namespace in namespaces:
            pods.write(namespace)
        pods.await_records(*namespaces)
        for namespace in namespaces:
            pods.write(namespace, 2000)
            log = pods.pod_log(namespace)
            log.rename(f"{log}.20261219-10000{number}")
            pods.write(namespace, 10)
        # The delay varies, so that the agent has read none, some or all of the input.
        time.sleep(number * 0.05)
        agent.kill()
        agent.wait()
    pods.start("--create")
    pods.await_records(*namespaces)


def test_missing_and_denied_streams_wait_without_delaying_others(node, pods):
    for namespace in "good", "denied":
        node.logctl("streams", "create", pods.stream(namespace))
    allowed = ["--write", pods.stream("good"), "--write", pods.stream("missing")]
    pods.add_user(*allowed, "--read", pods.stream("*"))
    # More than the buffer of a client holds.
    pods.write("denied", 20000)
    pods.write("missing")
    agent = pods.start()
    for namespace in "denied", "missing":
        pods.await_message(f"{pods.stream(namespace)}: follow is waiting")
    pods.write("good", 10)
    pods.await_records("good")
    # The agent keeps the deleted file open.
    pods.pod_log("missing").unlink()
    node.logctl("streams", "create", pods.stream("missing"))
    node.logctl("users", "set", pods.name, "--write", pods.stream("*"), "--read", pods.stream("*"))
    pods.await_records("good", "denied", "missing")
    stop(agent)


def test_the_shard_quota_delays_only_new_namespaces(node, pods):
    pods.add_user("--write", pods.stream("*"), "--max-shards", "1")
    node.logctl("streams", "create", pods.stream("first"))
    pods.write("first")
    pods.write("second")
    pods.write("third")
    pods.start("--create")
    pods.await_message("--max-shards")
    pods.write("first")
    pods.await_records("first")
    node.logctl("users", "set", pods.name, "--max-shards", "100")
    pods.await_records("second", "third")


def test_a_deleted_stream_is_created_again(node, pods):
    pods.add_user()
    pods.write("shop")
    pods.start("--create")
    pods.await_records("shop")
    node.logctl("streams", "delete", pods.stream("shop"), "--yes")
    pods.expected["shop"].clear()
    pods.write("shop", 2)
    pods.await_records("shop")


def test_once_appends_the_other_namespaces_and_reports_the_failure(node, pods):
    pods.add_user()
    node.logctl("streams", "create", pods.stream("good"))
    pods.write("good")
    pods.write("absent")
    assert pods.start("--once").wait(60) == 3
    assert f"stream '{pods.stream('absent')}' does not exist" in pods.errors()
    pods.await_records("good")


def test_hundreds_of_namespaces_are_followed_at_once(pods):
    if resource.getrlimit(resource.RLIMIT_NOFILE)[1] < 8192:
        pytest.skip("the limit on open files is too low")
    pods.add_user()
    for number in range(200):
        pods.write(f"n{number}")
    agent = pods.start("--create")
    pods.expect_all_records()
    stop(agent)


def test_namespaces_beyond_the_descriptor_limit_take_turns_with_once(pods):
    pods.add_user()
    for number in range(6):
        pods.write(f"n{number}")
    agent = pods.start("--create", "--once",
                       preexec_fn=lambda: resource.setrlimit(resource.RLIMIT_NOFILE, (128, 128)))
    assert agent.wait(60) == 0
    pods.expect_all_records()


def test_an_unknown_placeholder_is_a_usage_error(node):
    done = node.run_logctl("follow", "app.log", "k8s-{pod}")
    assert done.returncode == 2
    assert "only {namespace} is supported" in done.stderr
