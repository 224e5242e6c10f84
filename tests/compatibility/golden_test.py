"""Checks that this build reads what every release has written, on each architecture.

record.py describes the files. The name of each test ends with its archive, so `-k 1.0.0` selects
a release. LIGNUM_GOLDEN names a directory to use instead of golden/.
"""

import json
import os
import pathlib
import re
import shutil
import time

import pytest

from tests.compatibility.builds import (FOLLOWED_FILE, FOLLOWED_POD, GOLDEN, PATIENCE,
                                        MixedCluster, assert_same, container_log, contents_of,
                                        runnable)
from tests.harness import json_lines, missing, output_of, run, wait_until

ARCHIVES = sorted(pathlib.Path(os.environ.get("LIGNUM_GOLDEN", GOLDEN)).glob("*/*.tar.xz"))
# The nodes were recorded at another address, so they do not own the tier until they claim it.
CLAIM = "--claim", "--yes"
# libfaketime would also shift the absolute deadlines of Asio's monotonic timerfd, and so stall
# reactors.
EARLIER_CLOCK = """
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

int clock_gettime(clockid_t clock, struct timespec* now) {
  const int result = syscall(SYS_clock_gettime, clock, now);
  if (clock == CLOCK_REALTIME) now->tv_sec -= AGE_SECONDS;
  return result;
}

time_t time(time_t* out) {
  struct timespec now;
  clock_gettime(CLOCK_REALTIME, &now);
  if (out) *out = now.tv_sec;
  return now.tv_sec;
}
"""


def recorded_part(actual, recorded):
    """Removes the members that a later version has added. The fields of a record are data."""
    if isinstance(actual, dict) and isinstance(recorded, dict):
        return {name: actual.get(name) if name == "fields"
                else recorded_part(actual.get(name), member)
                for name, member in recorded.items()}
    if isinstance(actual, list) and isinstance(recorded, list):
        return list(map(recorded_part, actual, recorded)) + actual[len(recorded):]
    return actual


def assert_lines(actual, recorded, what):
    # Line by line, because a diff of thousands of records takes minutes.
    for number, (line, wanted) in enumerate(zip(actual, recorded)):
        assert recorded_part(line, wanted) == wanted, f"line {number + 1} of {what}"
    assert len(actual) == len(recorded), f"lines of {what}"


def level_of(archive):
    """Returns the feature level that an archive uses, or 0 if it is from before version 1.0."""
    if archive.parent.name == "pre-1.0":
        return 0
    # The version cannot tell, because not every release has a new feature level.
    return 2 if "tier/" in output_of(run("tar", "-tf", archive)).split() else 1


LEVELS = {archive: level_of(archive) for archive in ARCHIVES}


def for_levels(*levels):
    """Repeats a test for each archive of these levels."""
    return pytest.mark.parametrize("archive", [
        pytest.param(archive, id=f"{archive.parent.name}-{archive.name.removesuffix('.tar.xz')}")
        for archive in ARCHIVES if LEVELS[archive] in levels])


every_archive, prerelease = for_levels(0, 1, 2), for_levels(0)
since_1_0, since_1_1 = for_levels(1, 2), for_levels(2)


class Golden(MixedCluster):
    """A cluster in the directory of an extracted archive."""

    def __init__(self, programs, archive):
        super().__init__(runnable(programs))
        output_of(self.run("tar", "--no-same-owner", "-xf", archive.resolve()))
        self.level = LEVELS[archive]
        self.expected = json.loads((self.directory / "expected.json").read_bytes())

    def start_nodes(self, *flags):
        tier = ["--backup-url", self.directory / "tier"] if self.level >= 2 else []
        # Without compression, the searches also read the recorded search indexes.
        self.start(3, "--config", self.directory / "logd.toml", "--compress-segments=false", *tier,
                   *flags)
        if self.level >= 2:
            self.check_outputs(self.expected["unrestored"])
            assert [each["node"] for each in self.logctl_json("nodes", "ls")
                    if each["cordoned"]] == self.expected["cordoned"]

    def check_outputs(self, outputs):
        for each in outputs:
            assert_lines(self.lasting_json(*each["command"], login=self.ada), each["output"],
                         each["command"])

    def check_contents(self):
        self.check_outputs(self.expected["outputs"])
        self.logctl("audit", "verify", "--head", self.expected["audit_head"])
        if self.level >= 2:
            for path, reply in self.expected["replies"].items():
                assert_lines([json.loads(self.https(path))], [reply], path)
            for stream, count in self.expected.get("offloaded", {}).items():
                assert self.offloaded_records(stream) == count, stream

    def check_appends(self):
        for each in self.expected["outputs"]:
            if each["command"][:2] != ["streams", "describe"]:
                continue
            stream = each["output"][0]
            for shard in stream["shards"][:3]:
                name, end = f"{stream['name']}/{shard['shard']}", shard["end_offset"]
                self.logctl("append", name, "--expect-offset", end, "--key", "new",
                            stdin="appended\n")
                last = self.logctl_json("tail", name, "-n", "1")[0]
                assert (last["offset"], last["msg"]) == (end, "appended"), name

    def check_backup(self, name, encrypted=False):
        backup, key = self.directory / name, self.directory / "backup.key"
        key_flags = ["--backup-key-file", key] if encrypted else []
        if self.level >= 2 and name != "tier":
            shutil.rmtree(self.directory / "tier")
        token = shutil.copy(self.directory / "node1/data/token", self.directory)
        shutil.rmtree(self.directory / "node1/data")
        output_of(self.run(self.programs / "logctl", "--login-file", "login", "backups", "verify",
                           backup, *(["--key-file", key] if encrypted else [])))
        output_of(self.run(self.programs / "logd", "restore", backup, "--data", "node1/data",
                           "--token-file", token, "--old-cluster-is-gone", *key_flags))
        self.start(1, "--audit-retention", "forever",
                   *(["--backup-url", backup, *key_flags] if self.level >= 2 else []))
        self.check_contents()
        self.check_appends()

    def verify_nodes(self):
        """Returns the kinds of findings in the data directories."""
        reports = [output_of(self.run(self.programs / "logctl", "verify", data, "-o", "json"))
                   for data in self.directory.glob("node?/data")]
        return {kind for report in reports
                for kind, count in json_lines(report)[-1]["findings"].items() if count}


@pytest.fixture
def golden(programs, archive):
    with Golden(programs, archive) as golden:
        yield golden


@every_archive
def test_plain_backup_is_restored(golden):
    golden.check_backup("plain")


@pytest.mark.slow
@every_archive
def test_encrypted_backup_is_restored(golden):
    golden.check_backup("encrypted", encrypted=True)


@prerelease
def test_data_directory_is_refused_unchanged(golden):
    data = golden.directory / "refused"
    (data / "LOCK").touch()
    before = contents_of(data)
    done = golden.run(golden.programs / "logd", "--data", data, "--listen", "127.0.0.1:0")
    assert done.returncode != 0
    assert re.search("from before version 1.0; make a backup .* 'logd restore'", done.stderr)
    assert contents_of(data) == before


@since_1_0
def test_cluster_recovers_and_continues(golden):
    # The kill may also have left a segment that is not in the manifest yet.
    assert golden.verify_nodes() - {"orphan"} == {"torn"}
    golden.start_nodes()
    golden.check_contents()
    numbers = golden.logctl("read", "killed", "-o", "raw").split()
    assert len(numbers) >= golden.expected["acknowledged"]
    assert_same(numbers, map(str, range(len(numbers))), "lost or repeated records")
    golden.check_appends()
    golden.logctl("verify", "--cluster")
    for node in golden.nodes:
        node.stop()
    assert golden.verify_nodes() - {"orphan"} == set()


@pytest.mark.slow
@since_1_0
def test_state_is_rebuilt_from_snapshot_files(golden):
    for checkpoints in golden.directory.glob("node?/data/state"):
        shutil.rmtree(checkpoints)
    golden.start_nodes()
    golden.check_contents()


def check_context(golden):
    assert re.search(r"^ada\b", golden.logctl("whoami", login=["--context", "golden"]))


def check_cursors(golden):
    assert_lines(golden.logctl_json("read", "app", "--cursor-file", golden.directory / "cursor"),
                 golden.expected["after_cursor"], "the read after the cursor")
    rest = golden.https(f"/v1/streams/wide/records?after={golden.expected['time_cursor']}")
    assert_lines(json_lines(rest), golden.expected["after_time_cursor"],
                 "the read after the time cursor")


def check_producer(golden):
    path = f"/v1/streams/retried/records?producer={golden.expected['producer']}&sequence="
    assert json.loads(golden.https(path + "0", b"first")).get("duplicate")
    golden.https(path + "1", b"second")
    assert golden.logctl("read", "retried", "-o", "raw") == "first\nsecond\n"


def check_resumed(golden, path, name, positions, lines):
    """The extracted file has a new inode, so the agent must recognize it by its path and hashes."""
    # An agent that cannot use its state file looks for the positions in the records of its host.
    # The first run has another host, so that it depends on the file; the second has no file.
    for stream, state, host in [(name, positions, "other"),
                                (f"{name}-stateless", "corrupt", "golden")]:
        (golden.directory / "corrupt").write_text("{")
        golden.logctl("follow", path, stream, "--once", "-F", f"host={host}",
                      "--state-file", golden.directory / state)
        assert golden.logctl("read", stream, "-o", "raw") == lines, stream


def check_agents(golden):
    followed = golden.directory / "followed.log"
    with followed.open("a") as file:
        file.write("new line\n")
    check_resumed(golden, FOLLOWED_FILE, "agent", "positions.json", followed.read_text())
    if golden.level >= 2:
        with (golden.directory / "pod/0.log").open("a") as file:
            file.write(container_log("stdout F new"))
        check_resumed(golden, FOLLOWED_POD, "pod", "pod.json", "first\nsplit\nother\nnew\n")


@since_1_0
def test_clients_resume(golden):
    golden.start_nodes()
    for check in check_context, check_cursors, check_producer, check_agents:
        check(golden)


@since_1_0
def test_settings_file_is_valid(golden):
    output_of(golden.run(golden.programs / "logd", "check-config", "--config", "logd.toml"))


@since_1_1
def test_commands_are_replayed(golden):
    for node in golden.directory.glob("node?"):
        for name in "state", "snapshots":
            shutil.rmtree(node / "data" / name)
        (node / "earlier-snapshots").rename(node / "data/snapshots")
    golden.start_nodes()
    golden.check_contents()


@since_1_1
def test_tier_is_restored(golden):
    golden.check_backup("tier")


@since_1_1
def test_inherited_tier_is_copied(golden):
    shutil.rmtree(golden.directory / "tier")
    hold, = golden.directory.glob("plain/*/holds/*")
    heir, = golden.start(1, "--config", golden.directory / "logd.toml", "--backup-url",
                         golden.directory / "heir-tier", name="heir")
    golden.logctl("backups", "create", golden.directory / "heir-tier")
    wait_until(lambda: "the tier is copied" in heir.log(), "the tier is copied", PATIENCE)
    assert not hold.exists()
    shutil.rmtree(golden.directory / "plain")
    golden.check_contents()


@since_1_1
def test_untiered_backup_is_restored(golden):
    golden.expected = golden.expected["untiered"]
    golden.check_backup("untiered")


@since_1_1
def test_tier_survives_new_backups_and_expiry(golden):
    tier = golden.directory / "tier"
    # Expiry spares new objects.
    for path in tier.glob("*/data/*"):
        os.utime(path, (1, 1))
    golden.start_nodes("--backup-retention", "1s")
    own = tier / golden.logctl_json("stat")[0]["cluster"]
    recorded = set(own.glob("backups/2*"))
    assert "ran on other hosts" in golden.logctl_error("backups", "create", tier)
    wait_until(lambda: {path.read_text() for path in own.glob("retention/?")} == {"1000000"},
               "the nodes record their retention", PATIENCE)
    golden.logctl("backups", "create", tier, "--retention", "1s", *CLAIM)
    assert recorded and not recorded & set(own.glob("backups/2*"))
    golden.logctl("backups", "verify", tier)
    golden.check_contents()


@since_1_1
def test_retention_marker_stops_the_default_expiry(golden):
    tier = golden.directory / "tier"
    # Without logd.toml, the retention has its default.
    golden.start(3, "--backup-url", tier, "--backup-interval", "36500d")
    golden.logctl("backups", "create", tier, *CLAIM)
    for node in golden.nodes:
        node.stop()
    for node in golden.nodes:
        node.flags = ["--backup-url", tier, "--backup-interval", "3s"]
        node.start()
    golden.wait_until_ready()
    wait_until(lambda: any("was last set to forever" in node.log() for node in golden.nodes),
               "a node declines to expire backups", PATIENCE)


@since_1_1
def test_refused_copy_stays_refused(golden):
    (golden.directory / "copy-addresses").rename(golden.directory / "node3/data/addresses")
    node = golden.add_node(name="node3")
    assert not node.try_start()
    assert node.process.returncode == 7 and "old copy" in node.log()


@since_1_1
def test_deletions_are_undone(golden):
    golden.start_nodes()
    for phase in golden.expected["phases"]:
        golden.logctl("streams", "undo", f"pending-{phase}")
        golden.logctl("streams", "undo", f"returned-{phase}", "--replace")
        assert len(golden.logctl_json("read", f"returned-{phase}")) == 3


@since_1_1
def test_ingest_rules_apply(golden):
    golden.start_nodes()
    for phase in golden.expected["phases"]:
        golden.logctl("streams", "create", f"web-{phase}")
        golden.https(f"/v1/streams/web-{phase}/records", b"healthz\npin=1234\n")
        assert re.search(r"\Apin=[^\d\n]+\n\Z", golden.logctl("read", f"web-{phase}", "-o", "raw"))


def set_clock_back(golden, monkeypatch):
    """Lets the programs of this test continue at the end of the recording."""
    logd, library = golden.programs / "logd", golden.directory / "clock.so"
    sanitized = b"__sanitizer_print_stack_trace" in logd.read_bytes()
    if missing("g++") or sanitized or "libc.so" not in run("ldd", logd).stdout:
        pytest.skip("needs g++, and dynamically linked programs without a sanitizer")
    age = int(time.time() - golden.expected["time"])
    output_of(run("g++", f"-DAGE_SECONDS={age}", "-shared", "-fPIC", "-nostdlib++", "-o", library,
                  "-xc", "-", stdin=EARLIER_CLOCK))
    monkeypatch.setenv("LD_PRELOAD", str(library))


def check_series(golden, command, series):
    def status():
        return golden.logctl_json(*command)[0]["status"]

    loaded = wait_until(lambda: status()["last_evaluation"], "the rule's state is loaded", PATIENCE)
    wait_until(lambda: (status()["last_evaluation"] or "") > loaded, "the rule is evaluated",
               PATIENCE)
    assert_lines(status()["series"], series, command)


@since_1_1
def test_state_that_expires_is_kept_until_then(golden, monkeypatch):
    set_clock_back(golden, monkeypatch)
    golden.start_nodes()
    for each in golden.expected["rule_states"]:
        check_series(golden, each["command"], each["series"])
    # The token claims the role "former" too, which the user's newest token lacked.
    for phase in golden.expected["phases"]:
        user = golden.logctl("whoami", login=golden.jwt_login(f"{phase}.jwt"))
        assert [role for role in ("staff", "current", "former") if role in user] == \
            ["staff", "current"], user
