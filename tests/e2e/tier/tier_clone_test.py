"""Only one copy of a cluster uses its tier, and expiry spares backups that another node needs."""

import os
import re
import shutil

import pytest

from tests.harness import output_of, run, wait_until

REFUSAL = "belongs to another copy of this cluster"
# `backups add --retention` cannot go below the retention of the nodes.
SHORT_RETENTION = ("--backup-retention", "1s")


def back_up(node, store, *flags):
    done = node.run_logctl("backups", "create", store, *flags)
    assert done.returncode == 0, done.stderr
    return done.stderr


def assert_refused(node, store):
    files = set(store.glob("*/*/*"))
    done = node.run_logctl("backups", "create", store, "--retention", "1ms")
    assert done.returncode != 0
    assert REFUSAL in done.stderr
    assert files <= set(store.glob("*/*/*"))


class TestClone:
    @pytest.fixture
    def original(self, cluster, store):
        """A stopped node that has published its tier."""
        original = cluster.start_node("--groups", "1", "--backup-url", store, *SHORT_RETENTION)
        original.logctl("streams", "create", "app", "--shards", "1", "--local-retention", "0s")
        original.wait_for_log(" stored in ")
        back_up(original, store, "--retention", "1d")
        original.stop()
        return original

    @pytest.fixture
    def clone(self, cluster, original):
        clone = cluster.add_node(*original.flags, name="clone", join=False)
        shutil.copytree(original.data, clone.data)
        return clone.start()

    @pytest.mark.slow
    def test_refused_copy_says_so_although_the_backups_are_recent(self, store, original, clone):
        back_up(clone, store)
        original.flags += ("--backup-interval", "3s")
        original.start()
        wait_until(lambda: back_up(clone, store) is not None
                   and REFUSAL in original.run_logctl("status").stdout)

    @pytest.mark.slow
    def test_clone_on_another_host_is_refused_while_the_original_is_silent(self, store, original,
                                                                           clone):
        clone.stop()
        clone.flags += ("--advertise", f"localhost:{clone.port}")
        clone.start()
        wait_until(lambda: "localhost" in clone.run_logctl("status", "-o", "json").stdout)
        assert_refused(clone, store)
        original.start()
        back_up(original, store)

    def test_policy_tiers_no_stream_in_a_clone_without_the_location(self, clone):
        clone.logctl("policies", "add", "new-*", "--local-retention", "1h")
        clone.stop()
        clone.flags = ["--groups", "1"]
        clone.start()
        clone.logctl("streams", "create", "new-app")
        described = clone.logctl("streams", "describe", "new-app", "-o", "json")
        assert "local_retention_ms" not in described

    def test_only_the_owner_expires_records(self, store, original, clone):
        def is_offloaded():
            back_up(original, store)
            shard = original.logctl_json("streams", "describe", "app")[0]["shards"][0]
            return shard.get("tier", {}).get("offloaded_records") == 1

        original.start()
        original.logctl("append", "app", stdin="only here\n")
        wait_until(is_offloaded)
        # Expiry spares new objects in any case.
        for path in store.glob("*/data/*"):
            os.utime(path, (1, 1))
        assert_refused(clone, store)
        assert original.logctl("read", "app", "-o", "raw") == "only here\n"
        assert clone.run_logctl("backups", "create", store, "--claim").returncode != 0
        back_up(clone, store, "--claim", "--yes")
        assert_refused(original, store)
        wait_until(lambda: re.search(r"(?m)^deleted \d+ old backup",
                                     back_up(clone, store, "--retention", "1s")))


def check_forgotten_stream(cluster, store, interrupted=False):
    survivor, *lost = cluster.start(3, "--groups", "1", "--backup-url", store, *SHORT_RETENTION)
    wait_until(lambda: survivor.run_logctl("verify", "--cluster").returncode == 0)
    survivor.stop()
    early = cluster.directory / "early"
    shutil.copytree(survivor.data, early)
    survivor.start()
    survivor.logctl("streams", "create", "app", "--shards", "1", "--local-retention", "0s")
    survivor.logctl("append", "app", stdin="only here\n")
    survivor.logctl("backups", "create", store)
    wait_until(lambda: survivor.run_logctl("verify", "--cluster").returncode == 0)
    for node in (*lost, survivor):
        node.stop()
    if interrupted:
        for path in store.glob("*/backups/2*"):
            path.unlink()
    objects = {path for path in store.glob("*/data/*") if not path.suffix}
    for path in objects:
        os.utime(path, (1, 1))
    # The survivor lags only in group 0, so it has every publication.
    for part in ("state", "groups/0", "snapshots/0"):
        shutil.rmtree(survivor.data / part)
        (early / part).rename(survivor.data / part)
    recover = survivor.program, "recover-group", "--data", survivor.data
    report = cluster.directory / "report"
    report.write_text(output_of(run(*recover)))
    output_of(run(*recover, "--survivors", report))
    survivor.start()
    assert "app" not in survivor.logctl("streams", "ls")

    backups = set(store.glob("*/backups/2*"))
    expire = "backups", "create", store, "--retention", "1ms"
    wait_until(lambda: REFUSAL in survivor.run_logctl(*expire).stderr)
    assert backups == set(store.glob("*/backups/2*"))
    assert objects <= set(store.glob("*/data/*"))
    survivor.logctl("backups", "create", store, "--claim", "--yes")
    wait_until(lambda: re.search(r"deleted \d+ old backup", survivor.run_logctl(*expire).stderr))


@pytest.mark.slow
def test_backups_of_a_forgotten_stream_do_not_expire(cluster, store):
    check_forgotten_stream(cluster, store)


@pytest.mark.slow
def test_objects_of_an_interrupted_backup_do_not_expire(cluster, store):
    check_forgotten_stream(cluster, store, interrupted=True)


def test_restored_cluster_serves_at_once_and_copies_the_tier_later(cluster):
    old, new = cluster.directory / "old", cluster.directory / "new"
    old.mkdir()
    new.mkdir()
    original = cluster.start_node("--groups", "1", "--backup-url", old, "--backup-interval", "1s")
    original.logctl("streams", "create", "app", "--shards", "1", "--local-retention", "0s")
    original.logctl("append", "app", stdin="only here\n")
    wait_until(lambda: '"offloaded_records":1' in original.logctl(
        "streams", "describe", "app", "-o", "json"))
    original.logctl("backups", "create", old)
    original.stop()
    drill = cluster.add_node("--groups", "1", "--backup-url", new, name="drill", join=False)
    output_of(cluster.run(drill.program, "restore", "old", "--data", "drill/data",
                          "--backup-url", new))
    assert list(new.glob("*/data/*")) == []
    source = next(old.glob("*/data")).parent.name
    delete = "backups", "delete", old, source, "--including-tier", "--now", "--yes"
    assert "holds them until" in original.run_logctl(*delete).stderr

    # A corrupt sidecar keeps the copy from ending, but affects no reader.
    sidecars = [path for path in old.glob("*/data/*") if path.read_bytes().startswith(b"LGNS")]
    contents = {path: path.read_bytes() for path in sidecars}
    for path, content in contents.items():
        times = path.stat()
        path.write_bytes(content[::-1])
        os.utime(path, ns=(times.st_atime_ns, times.st_mtime_ns))
    drill.start()
    assert drill.logctl("read", "app", "-o", "raw") == "only here\n"
    drill.wait_for_log("cannot copy the restored tier")
    assert "tier_inherited" in drill.run_logctl("status", "-o", "json").stdout
    drill.stop()
    for path, content in contents.items():
        path.write_bytes(content)
    drill.start()
    drill.wait_for_log("the tier is copied")
    assert "tier_inherited" not in drill.run_logctl("status", "-o", "json").stdout
    drill.logctl(*delete)
    drill.stop()
    drill.start()
    assert drill.logctl("read", "app", "-o", "raw") == "only here\n"
    drill.logctl("backups", "verify", new)


def backups_in(store):
    return {path for path in store.glob("*/backups/2*") if not path.suffix}


def restart_with(node, retention):
    node.stop()
    node.flags[node.flags.index("--backup-retention") + 1] = retention
    node.start()


@pytest.mark.slow
class TestDifferingRetention:
    @pytest.fixture
    def kept(self, cluster, store):
        """The backups that only the retention of the stopped third node keeps."""
        nodes = cluster.start(3, "--groups", "1", "--backup-url", store, "--backup-interval", "1s",
                              "--backup-retention", "1s")
        nodes[0].logctl("streams", "create", "app")
        restart_with(nodes[2], "365d")
        year_us = str(365 * 86400 * 10**6)
        wait_until(lambda: any(path.read_text() == year_us for path in store.glob("*/retention/3")))
        # Only a leader with a shorter retention warns, and the third node may have won an election.
        nodes[2].stop()
        wait_until(lambda: any("last set to 365d" in node.log() for node in nodes))
        kept = backups_in(store)
        wait_until(lambda: len(backups_in(store) - kept) >= 3 or kept - backups_in(store))
        assert kept < backups_in(store)
        return kept

    def test_longest_applies_until_its_node_shortens_it(self, cluster, store, kept):
        restart_with(cluster.nodes[2], "1s")
        wait_until(lambda: not kept & backups_in(store))

    def test_longest_applies_until_its_node_is_removed(self, cluster, store, kept):
        cluster.nodes[0].logctl("nodes", "rm", "3", "--yes")
        wait_until(lambda: not kept & backups_in(store))
