"""`logctl follow` stores the same records wherever rotations and restarts cut a container's log."""

import gzip
import itertools
import json
import pathlib
import random
import shutil
import signal

import pytest

from tests.harness import wait_until

MASK = ["--mask", r"password=(\S+)"]


class Container:
    """Writes records to both outputs, in interleaved parts. `records` is in order of beginning."""

    def __init__(self, root, seed, frames_max):
        self.random = random.Random(seed)
        self.is_docker = seed % 2 == 1
        self.frames_max = frames_max
        self.log = root / f"c{seed}/0.log"
        self.log.parent.mkdir()
        self.log.touch()
        self.unwritten = {"stdout": "", "stderr": ""}
        self.records = []
        self.numbers = itertools.count()

    def write_entry(self, output, part):
        time = f"2026-01-05T08:00:00.{next(self.numbers):06}Z"
        if self.is_docker:
            entry = json.dumps({"log": part, "stream": output, "time": time}) + "\n"
        elif part.endswith("\n"):
            entry = f"{time} {output} F {part}"
        else:
            entry = f"{time} {output} P {part}\n"
        with self.log.open("a") as log:
            log.write(entry)

    def write_part(self, output):
        text = self.unwritten[output]
        if not text:
            text = f"ERROR login {len(self.records)} password=hunter2 failed\n"
            text += "\tat Cart.pay(Cart.java:42)\n" * self.random.randint(0, self.frames_max)
            self.records.append(text.replace("hunter2", "***").rstrip())
        size = min(self.random.randint(1, 50), text.index("\n") + 1)
        self.write_entry(output, text[:size])
        self.unwritten[output] = text[size:]

    def write(self):
        for _ in range(self.random.randint(1, 8)):
            self.write_part(self.random.choice(["stdout", "stderr"]))

    def finish(self):
        for output in self.unwritten:
            while self.unwritten[output]:
                self.write_part(output)

    def rotate(self):
        rotated = self.log.rename(f"{self.log}.{next(self.numbers)}")
        self.log.touch()
        # Rotated files are ordered by their times, which are coarse.
        while self.log.stat().st_mtime_ns == rotated.stat().st_mtime_ns:
            self.log.touch()
        return rotated


class Agent:
    def __init__(self, node, root, stream):
        self.node, self.root, self.stream, self.state = node, root, stream, root / "state"
        self.words = ["follow", root / "*/*.log", stream, "--state-file", self.state, *MASK]

    def stored(self):
        messages = {}
        for record in self.node.logctl_json("read", self.stream):
            messages.setdefault(record["fields"]["file"], []).append(record["msg"])
        return messages

    def assert_follows(self, containers):
        self.node.logctl(*self.words, "--once")
        assert self.stored() == {str(one.log): one.records for one in containers}

    def forget_positions(self):
        """Leaves the state of an agent that was killed before it saved any position."""
        state = json.loads(self.state.read_text())
        for file in state["files"]:
            file["position"] = 0
        self.state.write_text(json.dumps(state | {"unconfirmed": [{"shard": 0, "offset": 0}]}))

    def split(self, head, tail):
        one = Container(self.root, 0, frames_max=0)
        self.node.logctl(*self.words, "--once")
        one.write_entry("stdout", head)
        one.rotate()
        one.write_entry("stdout", tail)
        return one


@pytest.fixture
def agent(node, root, stream):
    node.logctl("streams", "create", stream, "--shards", "1")
    return Agent(node, root, stream)


def test_lines_survive_rotations_and_signals(cluster, node, root, agent):
    containers = [Container(root, seed, frames_max=0) for seed in range(12)]
    node.logctl(*agent.words, "--once")
    for number, stop in enumerate([signal.SIGKILL, signal.SIGTERM, signal.SIGKILL, signal.SIGKILL]):
        process = cluster.spawn(*node.command("-q", *agent.words, "--multiline", "off"))
        for step in range(2):
            for one in containers:
                one.write()
                if one.random.random() < 0.6:
                    one.rotate()
            # The first record of a new container shows that the agent has caught up.
            new = Container(root, 100 + 2 * number + step, frames_max=0)
            new.write()
            new.finish()
            containers.append(new)
            wait_until(lambda: str(new.log) in agent.stored(), "the agent has caught up")
        process.send_signal(stop)
        process.wait()
    for one in containers:
        one.finish()
    agent.assert_follows(containers)


def test_stack_traces_survive_rotations_and_compression_while_stopped(root, agent):
    containers = [Container(root, seed, frames_max=3) for seed in range(20)]
    for one in containers:
        one.write()
        one.finish()
    agent.assert_follows(containers)
    for one in containers:
        archives = one.random.randint(0, 3)
        for number in range(4):
            one.write()
            rotated = one.rotate()
            if number < archives:
                pathlib.Path(f"{rotated}.gz").write_bytes(gzip.compress(rotated.read_bytes()))
                shutil.copystat(rotated, f"{rotated}.gz")
                rotated.unlink()
        one.finish()
    agent.assert_follows(containers)
    agent.forget_positions()
    agent.assert_follows(containers)


def test_joined_line_is_not_repeated_after_the_state_is_lost(agent):
    one = agent.split("pass", "word=hunter2\n")
    one.records.append("password=***")
    agent.assert_follows([one])
    agent.state.write_text("corrupt")
    agent.assert_follows([one])


def test_no_half_of_a_dropped_line_is_sent_after_a_crash(node, agent):
    node.logctl("ingest-rules", "add", "probes", agent.stream, "probe", "--drop", "--yes")
    one = agent.split("pro", "be\n")
    one.write()
    one.finish()
    agent.assert_follows([one])
    agent.forget_positions()
    agent.assert_follows([one])


def test_restarted_container_does_not_continue_a_line(node, root, agent):
    one = Container(root, 0, frames_max=0)
    one.write_entry("stdout", "dying")
    one.log = one.log.with_name("1.log")
    one.write_entry("stdout", "started\n")
    node.logctl(*agent.words, "--once")
    assert sorted(agent.stored().values()) == [["dying"], ["started"]]
