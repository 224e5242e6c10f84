"""Follows the instructions that compose.yaml prints, with Docker Compose on Podman's socket.

Needs root, docker-compose, podman with DNS, runc and the programs of `./dev dist`.
"""

import json
import os
import re
import shlex
import shutil
import ssl
import threading
import time

import pytest

from tests.deploy.support import DIST, checked, inspect, report
from tests.harness import ROOT, key_in, run, wait_until
from tests.harness.network import status_of

pytestmark = pytest.mark.needs("docker-compose")

NODES = [f"lignum-node{number}-1" for number in (1, 2, 3)]
LOGCTL = DIST / "usr/bin/logctl"
WELCOME = (ROOT / "server/deploy/compose/welcome.txt").read_text()
COMPOSE = ["docker-compose", "--ansi=never", "-f", str(ROOT / "compose.yaml")]


def printed_command(part):
    """Returns the words of the command in the instructions that contains `part`."""
    return shlex.split(next(line for line in WELCOME.splitlines() if line.startswith(" ")
                            and part in line))


def check_health(finished):
    while not finished.wait(1):
        # This can fail while Compose removes a container.
        for name in run("podman", "ps", "--format={{.Names}}", "--filter=name=node").stdout.split():
            run("podman", "healthcheck", "run", name)


@pytest.fixture(autouse=True)
def docker_socket(podman, monkeypatch, cluster):
    checked("podman", "network", "create", "check")
    if not json.loads(checked("podman", "network", "inspect", "check"))[0].get("dns_enabled"):
        pytest.skip("Podman has no DNS; install aardvark-dns or the dnsname plugin")
    # Compose must build the image itself, as in a fresh clone.
    checked("podman", "rmi", "--all")
    for name, value in {"DOCKER_HOST": "unix:///run/podman.sock", "DOCKER_CONFIG": podman,
                        "LOGCTL_CONFIG": podman / "logctl.toml", "DOCKER_BUILDKIT": "0",
                        "LIGNUM_STAGE": "prebuilt"}.items():
        monkeypatch.setenv(name, str(value))
    cluster.spawn("podman", "system", "service", "--time=0", os.environ["DOCKER_HOST"],
                  log="podman.log")
    wait_until(lambda: os.path.exists("/run/podman.sock"), "Podman listens", 120)
    # Without systemd, Podman does not schedule health checks.
    finished = threading.Event()
    checker = threading.Thread(target=check_health, args=[finished], daemon=True)
    checker.start()
    cluster.callback(checker.join)
    cluster.callback(finished.set)


def compose(*words, **options):
    return checked(*COMPOSE, *words, timeout=300, **options)


def logctl(*words, **options):
    return compose("run", "--rm", "-T", "logctl", *words, **options)


def up(what):
    started = time.monotonic()
    compose("up", "--detach")
    assert checked("podman", "wait", "lignum-welcome-1").strip() == "0"
    report(f"{what}: {time.monotonic() - started:.0f} s")
    assert WELCOME in checked("podman", "logs", "lignum-welcome-1")
    assert json.loads(logctl("cluster", "status", "-o", "json"))["failure_tolerance"] == 1


def check_security(login):
    key, url = key_in(login), "https://localhost:7402/v1/streams"
    tls = ssl.create_default_context(cadata=logctl("cluster", "certificate"))
    assert status_of(url, tls=tls) == 401
    assert status_of(url, tls=tls, key=key) == 200
    assert status_of(url.replace("https", "http"), key=key) in (400, None)
    volume = json.loads(checked("podman", "volume", "inspect", "lignum_token"))[0]["Mountpoint"]
    with open(f"{volume}/token", encoding="ascii") as file:
        token = file.read().strip()
    logs = compose("logs")
    assert not (key in logs or token in logs), "a secret was logged"
    for node in NODES:
        assert inspect(node)["HostConfig"]["ReadonlyRootfs"], node


def check_agent_example(directory):
    # The placeholder service needs only a shell, so a local program replaces its image.
    if not shutil.which("busybox") or run("ldd", shutil.which("busybox")).returncode == 0:
        pytest.skip("the example of the agent needs busybox-static")
    root = directory / "busybox"
    (root / "bin").mkdir(parents=True)
    shutil.copy(shutil.which("busybox"), root / "bin")
    for name in "sh", "sleep", "date":
        (root / "bin" / name).symlink_to("busybox")
    checked("tar", "-cf", f"{root}.tar", "-C", root, ".")
    checked("podman", "import", "--change=ENV=PATH=/bin", f"{root}.tar",
            "docker.io/library/busybox")
    login = logctl("users", "add", "shop", "--write", "shop", "--read", "shop").strip()
    compose("-f", ROOT / "server/deploy/compose/agent/compose.yaml", "up", "--detach", "shop",
            "agent", env={"SHOP_LOGIN": login})
    wait_until(lambda: "order placed" in run(LOGCTL, "read", "shop").stdout,
               "the agent has appended a line", 120)


def test_login_and_records_survive_restarts_and_a_lost_volume(podman):
    up("build and first start")
    login = compose(*printed_command("users add")[2:])
    assert re.search(r"\Alignum://admin:\S+\n\Z", login)
    checked(LOGCTL, *printed_command("login")[1:], stdin=login)
    checked(LOGCTL, "append", "app", "--create", stdin="hello\n")
    check_security(login)

    up("up while running")
    compose("down")
    up("up after down")
    assert "has no users yet" not in compose("logs")
    compose("down")
    checked("podman", "volume", "rm", "lignum_data1")
    up("up without the volume of node1")

    assert re.search(r"\Alignum://admin:", compose(*printed_command("keys add")[2:]))
    assert checked(LOGCTL, "read", "app", "-o", "cat") == "hello\n"
    check_security(login)
    check_agent_example(podman)
