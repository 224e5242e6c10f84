#!/usr/bin/env -S python3 -B
"""Follows the instructions that compose.yaml prints, with Docker Compose on the socket of Podman.

Needs root, docker-compose, podman with DNS, runc and the programs of `./dev dist`.
"""

import json
import os
import re
import shlex
import shutil
import subprocess
import threading
import time
import unittest

from support import (DIST, TOP, PodmanCase, attempt, http_status, isolate_podman, main, report, run, stop,
                     wait_until)

NODES = [f"lignum-node{number}-1" for number in (1, 2, 3)]
WELCOME = (TOP / "server/deploy/compose/welcome.txt").read_text()
COMPOSE = ["docker-compose", "--ansi=never", "-f", str(TOP / "compose.yaml")]


def printed_command(part):
    """Returns the words of the command in the instructions that contains `part`."""
    return shlex.split(next(line for line in WELCOME.splitlines() if line.startswith(" ") and part in line))


class Compose(PodmanCase):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        run("podman", "network", "create", "check")
        if not json.loads(run("podman", "network", "inspect", "check"))[0].get("dns_enabled"):
            raise unittest.SkipTest("Podman has no DNS; install aardvark-dns or the dnsname plugin")
        # Compose must build the image itself, as in a fresh clone.
        run("podman", "rmi", "--all")
        os.environ.update(DOCKER_HOST="unix:///run/podman.sock", DOCKER_CONFIG=str(cls.directory),
                          LOGCTL_CONFIG=str(cls.directory / "logctl.toml"), DOCKER_BUILDKIT="0",
                          LIGNUM_STAGE="prebuilt")
        cls.addClassCleanup(stop, subprocess.Popen(
            ["podman", "system", "service", "--time=0", os.environ["DOCKER_HOST"]], stderr=subprocess.DEVNULL))
        wait_until(lambda: os.path.exists("/run/podman.sock"), "Podman listens")
        # Without systemd, Podman does not schedule health checks.
        finished = threading.Event()
        checker = threading.Thread(target=cls.check_health, args=[finished], daemon=True)
        checker.start()
        cls.addClassCleanup(checker.join)
        cls.addClassCleanup(finished.set)

    @staticmethod
    def check_health(finished):
        while not finished.wait(1):
            for name in run("podman", "ps", "--format={{.Names}}", "--filter=name=node").split():
                attempt("podman", "healthcheck", "run", name)

    def compose(self, *words, **options):
        return run(*COMPOSE, *words, timeout=300, **options)

    def logctl(self, *words, **options):
        return self.compose("run", "--rm", "-T", "logctl", *words, **options)

    def up(self, what):
        started = time.monotonic()
        self.compose("up", "--detach")
        self.assertEqual(run("podman", "wait", "lignum-welcome-1").strip(), "0")
        report(f"{what}: {time.monotonic() - started:.0f} s")
        self.assertIn(WELCOME, run("podman", "logs", "lignum-welcome-1"))
        self.assertEqual(json.loads(self.logctl("cluster", "status", "-o", "json"))["failure_tolerance"], 1)

    def check_security(self, login):
        key = re.search("lgn_[^@]+", login)[0]
        authority = self.logctl("cluster", "certificate")
        self.assertEqual(http_status("localhost", 7402, "/v1/streams", authority=authority), 401)
        headers = {"Authorization": f"Bearer {key}"}
        self.assertEqual(http_status("localhost", 7402, "/v1/streams", "https", headers, authority), 200)
        self.assertIn(http_status("localhost", 7402, "/v1/streams", "http", headers), (400, None))
        volume = json.loads(run("podman", "volume", "inspect", "lignum_token"))[0]["Mountpoint"]
        with open(f"{volume}/token", encoding="ascii") as file:
            token = file.read().strip()
        logs = self.compose("logs")
        self.assertFalse(key in logs or token in logs, "a secret was logged")
        for node in NODES:
            self.assertTrue(self.inspect(node)["HostConfig"]["ReadonlyRootfs"], node)

    def check_agent_example(self):
        # The placeholder service needs only a shell, so a local program replaces its image.
        if not shutil.which("busybox") or attempt("ldd", shutil.which("busybox")).returncode == 0:
            self.skipTest("the example of the agent needs busybox-static")
        root = self.directory / "busybox"
        (root / "bin").mkdir(parents=True)
        shutil.copy(shutil.which("busybox"), root / "bin")
        for name in "sh", "sleep", "date":
            (root / "bin" / name).symlink_to("busybox")
        run("tar", "-cf", f"{root}.tar", "-C", root, ".")
        run("podman", "import", "--change=ENV=PATH=/bin", f"{root}.tar", "docker.io/library/busybox")
        login = self.logctl("users", "add", "shop", "--write", "shop", "--read", "shop").strip()
        self.compose("-f", TOP / "server/deploy/compose/agent/compose.yaml", "up", "--detach", "shop", "agent",
                     env={**os.environ, "SHOP_LOGIN": login})
        wait_until(lambda: "order placed" in attempt(DIST / "usr/bin/logctl", "read", "shop").stdout,
                   "the agent has appended a line")

    def test_login_and_records_survive_restarts_and_a_lost_volume(self):
        self.up("build and first start")
        login = self.compose(*printed_command("users add")[2:])
        self.assertRegex(login, r"\Alignum://admin:\S+\n\Z")
        logctl = DIST / "usr/bin/logctl"
        run(logctl, *printed_command("login")[1:], stdin=login)
        run(logctl, "append", "app", "--create", stdin="hello\n")
        self.check_security(login)

        self.up("up while running")
        self.compose("down")
        self.up("up after down")
        self.assertNotIn("has no users yet", self.compose("logs"))
        self.compose("down")
        run("podman", "volume", "rm", "lignum_data1")
        self.up("up without the volume of node1")

        self.assertRegex(self.compose(*printed_command("keys add")[2:]), r"\Alignum://admin:")
        self.assertEqual(run(logctl, "read", "app", "-o", "cat"), "hello\n")
        self.check_security(login)
        self.check_agent_example()


if __name__ == "__main__":
    isolate_podman("docker-compose")
    main()
