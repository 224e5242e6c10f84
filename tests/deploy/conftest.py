"""Podman, and how the tests in this directory report failures and skips. run.sh runs them."""

import os
import pathlib
import tempfile

import pytest

from tests.deploy.support import DIST, IMAGE, checked
from tests.harness import ROOT, SKIPPED, missing, run


def configure_podman(directory):
    (directory / "storage.conf").write_text(f"""
        [storage]
        driver = "overlay"
        graphroot = "{directory}/storage"
        runroot = "/run/{directory.name}"
        """)
    # The default limits of Podman exceed the hard limits of some machines.
    (directory / "containers.conf").write_text(f"""
        [containers]
        default_ulimits = ["nofile=16384:16384", "nproc=4096:4096"]
        log_driver = "k8s-file"
        http_proxy = false
        [engine]
        runtime = "runc"
        cgroup_manager = "cgroupfs"
        events_logger = "file"
        [network]
        network_config_dir = "{directory}/networks"
        """)


@pytest.fixture(scope="module")
def podman():
    """Gives a file an empty Podman storage that contains only the image. Yields its directory."""
    if reason := missing("podman", "runc", "unshare", "ip"):
        pytest.skip(reason)
    if not (DIST / "usr/bin/logd").exists():
        pytest.skip(f"{DIST} has no programs; run ./dev dist")
    if not os.environ.get("LIGNUM_ISOLATED"):
        pytest.skip("needs the namespaces that tests/deploy/run.sh creates if it runs as root")
    # Not /tmp, which may be in memory.
    temporary = tempfile.TemporaryDirectory(prefix="lignum-", dir="/var/tmp",
                                            ignore_cleanup_errors=True)
    with temporary, pytest.MonkeyPatch.context() as patch:
        directory = pathlib.Path(temporary.name)
        configure_podman(directory)
        patch.setenv("CONTAINERS_STORAGE_CONF", str(directory / "storage.conf"))
        patch.setenv("CONTAINERS_CONF", str(directory / "containers.conf"))
        try:
            checked(ROOT / "server/deploy/image/stage.sh", DIST)
            checked("podman", "build", "--format=docker", "--build-arg=STAGE=prebuilt", "--tag",
                    IMAGE, ROOT, timeout=600)
            yield directory
        finally:
            run("podman", "rm", "--all", "--force", "--time=0")
            run("umount", "--recursive", "--lazy", directory / "storage/overlay")


def container_logs():
    for line in run("podman", "ps", "--all", "--format={{.Names}} {{.Status}}").stdout.splitlines():
        log = run("podman", "logs", "--tail=30", line.split()[0])
        yield line, log.stdout + log.stderr


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item):
    """Adds the state of the containers or the pods to a failure, before they are deleted."""
    report = (yield).get_result()
    if report.failed and report.when == "call":
        if "podman" in item.funcargs:
            report.sections += container_logs()
        if "release" in item.funcargs:
            report.sections += item.funcargs["release"].pod_logs()


def pytest_sessionfinish(session):
    """Reports even one skipped test, because CI must notice a tool that is missing."""
    results = session.config.pluginmanager.get_plugin("terminalreporter").stats
    if session.exitstatus == pytest.ExitCode.OK and "skipped" in results:
        session.exitstatus = SKIPPED
