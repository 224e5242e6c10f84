"""The container image, built from the programs of `./dev dist`. Needs root, podman and runc."""

import pathlib
import re
import tarfile

import pytest

from tests.deploy.support import IMAGE, checked, inspect, report
from tests.harness import run, wait_until

pytestmark = pytest.mark.usefixtures("podman")

BYTES_MAX = 50_000_000
CONFINED = ("--read-only", "--read-only-tmpfs=false", "--cap-drop=ALL",
            "--security-opt=no-new-privileges")


def start(name, volume):
    checked("podman", "run", "--detach", "--name", name, *CONFINED, "-v",
            f"{volume}:/var/lib/lignum", IMAGE)
    wait_until(lambda: run("podman", "healthcheck", "run", name).returncode == 0,
               f"the health check of {name} passes", 60)


def logctl(name, *words, **options):
    return checked("podman", "exec", "-i", name, "logctl", "--token-file",
                   "/var/lib/lignum/data/token", *words, **options)


def test_is_small():
    size = inspect(IMAGE)["Size"]
    report(f"the image has {size / 1e6:.1f} MB")
    assert size < BYTES_MAX


def test_has_two_programs_and_their_data_files(podman):
    archive = podman / "root.tar"
    checked("podman", "export", "--output", archive, checked("podman", "create", IMAGE).strip())
    with tarfile.open(archive) as tar:
        files = {member.name: member for member in tar}
        assert b":65532:65532:" in tar.extractfile("etc/passwd").read()
        bundle = tar.extractfile("etc/ssl/certs/ca-certificates.crt").read()
    assert bundle.count(b"BEGIN CERTIFICATE") > 50
    assert "usr/share/zoneinfo/Europe/Berlin" in files
    assert any(name.startswith("usr/share/doc/lignum/THIRD-PARTY") for name in files)
    assert files["var/lib/lignum"].uid == 65532
    regular = [member for member in files.values() if member.isfile()]
    assert [member.name for member in regular if member.uid != 0] == []
    assert sorted(member.name for member in regular if member.mode & 0o111) == \
        ["usr/bin/logctl", "usr/bin/logd"]


def test_confined_node_keeps_records_in_its_volume():
    start("first", "data")
    status = pathlib.Path(f"/proc/{inspect('first')['State']['Pid']}/status").read_text()
    assert re.search(r"Uid:\s+65532\s", status)
    logctl("first", "append", "app", "--create", stdin="hello\n")
    # The node must handle SIGTERM although it is process 1.
    checked("podman", "stop", "--time=20", "first")
    assert inspect("first")["State"]["ExitCode"] == 0
    start("second", "data")
    assert logctl("second", "read", "app", "-o", "cat") == "hello\n"
    assert run("podman", "exec", "second", "logctl", "read", "app").returncode == 4


def test_health_check_fails_without_a_node():
    assert run("podman", "run", "--rm", *CONFINED, IMAGE, "logctl", "ready").returncode == 1


def test_read_only_volume_is_reported():
    done = run("podman", "run", "--rm", *CONFINED, "-v", "frozen:/var/lib/lignum:ro", IMAGE)
    assert done.returncode == 7, done.stderr
    assert re.search("(?i)/var/lib/lignum.*read-only", done.stderr)
