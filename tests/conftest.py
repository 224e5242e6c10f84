"""The fixtures and options of all Python tests. They are a thin layer over tests/harness."""

import contextlib
import os
import pathlib
import re

import pytest

from tests.harness import ROOT, SKIPPED, Cluster, missing

# Failed assertions show their operands in the helper modules beside the tests, too.
pytest.register_assert_rewrite("tests.bench", "tests.compatibility", "tests.deploy", "tests.e2e",
                               "tests.server")

MEMORY = pathlib.Path("/dev/shm")
MEMORY_BYTES_MIN = 4 << 30
# These measure the disk, run containers, follow files, whose inodes tmpfs would never reuse, or
# depend on the deletion of files, which a node paces only on ext4 and XFS.
ON_DISK = ("tests/bench", "tests/deploy", "tests/e2e/agent", "tests/e2e/streams/disk_limit_test.py",
           "tests/e2e/streams/erase_test.py")


def pytest_addoption(parser):
    parser.addoption("--programs", type=pathlib.Path, default=ROOT / "build/dev/bin",
                     help="the directory of logd and logctl (default: build/dev/bin)")


@pytest.fixture(scope="session")
def programs(pytestconfig):
    """The directory of logd and logctl."""
    return pytestconfig.getoption("programs").resolve()


@pytest.fixture(scope="session", autouse=True)
def local_environment():
    """Keeps the programs of a test from DNS servers, proxies and the services of a cloud."""
    with pytest.MonkeyPatch.context() as patch:
        for name in list(os.environ):
            if re.fullmatch(r"(?i:\w+_proxy)|AWS_\w+|KUBERNETES_SERVICE_\w+", name):
                patch.delenv(name)
        patch.setenv("AWS_EC2_METADATA_DISABLED", "true")
        # glibc then sends no DNS query, but still reads /etc/hosts. The nodes of the golden files
        # depend on this, because their recorded receivers have names below example.com.
        patch.setenv("RES_OPTIONS", "attempts:0")
        yield


def new_cluster(programs):
    with Cluster(programs) as cluster:
        yield cluster
        # A single node stops at once, so every such test also checks that shutdown does not hang.
        if len(cluster.nodes) == 1:
            cluster.nodes[0].stop()


# A Cluster without nodes, for one test, for the tests of a class, or for those of a file.
cluster = pytest.fixture(new_cluster, name="cluster")
class_cluster = pytest.fixture(new_cluster, name="class_cluster", scope="class")
module_cluster = pytest.fixture(new_cluster, name="module_cluster", scope="module")


@pytest.fixture
def node(cluster):
    """A new node with the default flags. A file or a class overrides this to share one."""
    return cluster.start_node()


def parent_directory(test_file):
    """Returns where the clusters of a test keep their files, or None for the usual place.

    A node spends most of its start in flushes, which take even longer beside a build. Killing a
    process has the same effect with and without them, so the default set of `./dev test` keeps the
    files in memory if there is room. All other runs use a disk.
    """
    if any(test_file.is_relative_to(ROOT / each) for each in ON_DISK):
        return None
    if "LIGNUM_TEST_QUICKLY" not in os.environ or not os.access(MEMORY, os.W_OK):
        return None
    status = os.statvfs(MEMORY)
    # The size of the mount is only a limit, and may exceed the free memory.
    free_kib = re.search(r"MemAvailable: *(\d+)", pathlib.Path("/proc/meminfo").read_text())[1]
    has_room = min(status.f_bavail * status.f_frsize, int(free_kib) << 10) >= MEMORY_BYTES_MIN
    # Some tests write scripts and libraries.
    return MEMORY if has_room and not status.f_flag & os.ST_NOEXEC else None


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item):
    Cluster.parent = parent_directory(item.path.resolve())
    for marker in item.iter_markers("needs"):
        if reason := missing(*marker.args):
            pytest.skip(reason)


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport():
    """Adds the logs of all processes to the report of a failure."""
    report = (yield).get_result()
    if report.failed:
        for each in Cluster.active:
            # The test may have unmounted or deleted the directory.
            with contextlib.suppress(OSError):
                report.sections += each.log_tails()


def pytest_sessionfinish(session):
    """Tells ctest if every test was skipped. pytest itself fails if none was selected."""
    results = session.config.pluginmanager.get_plugin("terminalreporter").stats
    nothing_failed = session.exitstatus in (pytest.ExitCode.OK, pytest.ExitCode.NO_TESTS_COLLECTED)
    if nothing_failed and "skipped" in results and "passed" not in results:
        session.exitstatus = SKIPPED
