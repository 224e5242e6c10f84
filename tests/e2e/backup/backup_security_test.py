"""Signed and encrypted backups, against a forger who can write to the store."""

import hashlib
import os
import pathlib
import re
import shutil
import tempfile

import pytest

from tests.harness import key_in, wait_until

SECRET = "a record that must stay private"
# The end of a backup's file: two bytes of protobuf, the signature and the HMAC.
SEAL_BYTES = 2 + 64 + 32


def replace_file(backup, content):
    """Replaces the content of a backup file, and updates the hash in its name."""
    backup.unlink()
    backup.with_name(backup.name[:-64] + hashlib.sha256(content).hexdigest()).write_bytes(content)


def new_directory(node):
    return pathlib.Path(tempfile.mkdtemp(dir=node.cluster.directory))


def run_alone(node, program, *words, **variables):
    """Runs a program without a login."""
    env = {name: None for name in os.environ if name.startswith("LOGCTL_")}
    env["LOGCTL_CONFIG"] = node.cluster.directory / "none"
    return node.cluster.run(node.cluster.programs / program, *words, env=env | variables)


def restore(node, store, *flags):
    """Returns the result of `logd restore`, with the directory for a new node in `home`."""
    home = new_directory(node)
    done = run_alone(node, "logd", "restore", store, "--data", home / "data", *flags)
    done.home = home
    return done


def start_restored(cluster, done):
    node = cluster.add_node("--groups", "2")
    node.data = done.home / "data"
    return node.start()


def expect(done, code, text):
    assert done.returncode == code, done.stdout + done.stderr
    assert text in done.stdout + done.stderr


def expect_no_restore(node, store, flags, code, text):
    done = restore(node, store, *flags)
    expect(done, code, text)
    assert not (done.home / "data").exists()


def new_key_file(node, name, *older):
    keys = node.logctl("backups", "create-key") + "".join(file.read_text() for file in older)
    return node.cluster.write_secret(name, keys)


def create_backup(node, store, *flags):
    # An administrator has no token: the node signs.
    made, = node.logctl_json("backups", "create", store, *flags, login=node.cluster.admin)
    assert made["missing"] is None
    return made


def back_up(node):
    store = new_directory(node)
    create_backup(node, store)
    return store


def cluster_key_of(node):
    return node.logctl("cluster", "key").strip()


def in_place(node):
    return ["--token-file", node.token, "--old-cluster-is-gone"]


def ada_reads(node, key):
    """True if the key opens a restored node. The connection string has that node's cluster key."""
    login = node.cluster.write_secret(
        "login", f"lignum://ada:{key}@{node.endpoint}/{cluster_key_of(node)}")
    done = run_alone(node, "logctl", "--login-file", login, "--timeout", "30s", "read", "app",
                     "-o", "raw")
    assert (done.returncode, done.stdout) in [(0, SECRET + "\n"), (4, "")], done.stderr
    return done.returncode == 0


class TestBackups:
    @pytest.fixture(scope="class")
    @classmethod
    def node(cls, class_cluster):
        # The tests count the records of a backup.
        node = class_cluster.start_node("--groups", "2", "--audit-mode", "off")
        node.logctl("append", "app", "--create", stdin=SECRET + "\n")
        node.add_admin()
        return node

    def test_cluster_is_replaced_only_once_its_successor_can_be_restored(self, node, cluster):
        store = back_up(node)
        old = set(store.glob("*/backups/*"))
        successor = start_restored(cluster, restore(node, store, *in_place(node)))
        successor.logctl("backups", "create", store)
        assert "(replaced)" in run_alone(node, "logctl", "backups", "ls", store).stdout
        new, = set(store.glob("*/backups/*")) - old
        new.write_bytes(b"corrupt")
        assert "(replaced)" not in run_alone(node, "logctl", "backups", "ls", store).stdout

    def test_cluster_that_continues_after_a_drill_is_not_replaced(self, node, cluster):
        store = back_up(node)
        drill = start_restored(cluster, restore(node, store, *in_place(node)))
        drill.logctl("backups", "create", store)
        create_backup(node, store)
        assert "(replaced)" not in run_alone(node, "logctl", "backups", "ls", store).stdout

    def test_replaced_key_of_an_administrator_is_refused(self, node):
        store = back_up(node)
        backup, = store.glob("*/backups/*")
        genuine = hashlib.sha256(node.cluster.admin.key.encode()).digest()
        catalog, = [path for path in store.glob("*/data/*") if genuine in path.read_bytes()]
        forged = catalog.read_bytes().replace(genuine, hashlib.sha256(b"lgn_" + b"M" * 43).digest())
        catalog.with_name(hashlib.sha256(forged).hexdigest()).write_bytes(forged)
        content = backup.read_bytes().replace(bytes.fromhex(catalog.name),
                                              hashlib.sha256(forged).digest())
        for file, why in [(content, "its signature is invalid"),
                          (content[:-SEAL_BYTES], "it has no signature")]:
            replace_file(next(store.glob("*/backups/*")), file)
            expect(node.run_logctl("backups", "verify", store), 7, why)
            for flags in [], in_place(node):
                expect_no_restore(node, store, flags, 7, why)

    def test_backup_of_a_newer_format_is_not_called_corrupt_and_is_kept(self, node):
        store = back_up(node)
        older, = store.glob("*/backups/*")
        # The file begins with the field `format`.
        assert older.read_bytes()[:2] == b"\x08\x01"
        newer = older.with_name("2999" + older.name[4:])
        newer.touch()
        replace_file(newer, b"\x08\x03" + older.read_bytes()[2:])
        files = sorted(store.glob("*/*/*"))
        why = "was written by a newer version of Lignum; upgrade"
        for command, code in ("ls", 0), ("verify", 7):
            done = node.run_logctl("backups", command, store)
            expect(done, code, "UNSUPPORTED")
            assert why in done.stdout
            assert "corrupt" not in done.stdout.lower()
        expect(node.run_logctl("backups", "create", store), 1, why)
        assert sorted(store.glob("*/*/*")) == files
        done = restore(node, store)
        assert done.returncode != 0
        assert why in done.stdout + done.stderr
        expect(restore(node, store, "--at", "now"), 0, "restored ")

    def test_backup_of_another_signer_is_refused_by_token_login_and_cluster_key(
            self, node, cluster):
        other = cluster.start_node("--groups", "2")
        store = new_directory(node)
        other.logctl("streams", "create", "app")
        other.logctl("backups", "create", store)
        ours = re.search(r"@.*/([\w-]{43})", node.cluster.admin.file.read_text())[1]
        trust, refusal = f"--cluster-key={ours}", f"not with {ours}"
        expect(node.run_logctl("backups", "verify", store), 7, refusal)
        expect(node.run_logctl("backups", "verify", store, login=node.cluster.admin), 7, refusal)
        expect(run_alone(node, "logctl", "backups", "verify", store, trust), 7, refusal)
        expect(node.run_logctl("backups", "ls", store), 0, "UNVERIFIED")
        for flags in [trust], in_place(node):
            expect_no_restore(node, store, flags, 7, refusal)
        expect(run_alone(node, "logctl", "backups", "verify", store), 0, "not authenticated")
        theirs = cluster_key_of(other)
        expect(node.run_logctl("backups", "verify", store, f"--cluster-key={theirs}"), 0, "1 of 1")
        expect(run_alone(node, "logctl", trust, "backups", "verify", store), 7, refusal)
        for keys, code, text in (ours, 7, refusal), (f"{ours},{theirs}", 0, "1 of 1"):
            expect(run_alone(node, "logctl", "backups", "verify", store, LOGCTL_CLUSTER_KEY=keys),
                   code, text)

    def test_restore_without_any_key_warns_and_drops_the_keys_of_users(self, node, cluster):
        done = restore(node, back_up(node))
        expect(done, 0, "not authenticated")
        restored = start_restored(cluster, done)
        assert not ada_reads(restored, node.cluster.admin.key)
        assert ada_reads(restored, key_in(restored.logctl("users", "keys", "add", "ada")))

    def test_encrypted_backup_needs_its_key_and_keeps_logins_with_the_token(self, node, cluster):
        def stored(store):
            return b"".join(path.read_bytes() for path in store.glob("*/*/*"))
        key, wrong = new_key_file(node, "right.key"), new_key_file(node, "wrong.key")
        plain, store = back_up(node), new_directory(node)
        made = create_backup(node, store, "--key-file", key)
        for text in SECRET.encode(), hashlib.sha256(node.cluster.admin.key.encode()).digest():
            assert text in stored(plain)
            assert text not in stored(store)
        assert made["key_id"] in key.read_text()
        expect(node.run_logctl("backups", "create", store), 2, "the last backup is encrypted")
        expect(node.run_logctl("backups", "verify", store), 7, "no key file was given")
        expect(node.run_logctl("backups", "verify", store, "--key-file", key), 0, "1 of 1")
        expect_no_restore(node, store, [], 7, "no key file was given")
        expect_no_restore(node, store, ["--backup-key-file", wrong], 7, "the key file has only")
        expect_no_restore(node, plain, ["--backup-key-file", key], 7, "it is not encrypted")
        trust = f"--cluster-key={cluster_key_of(node)}"
        expect(restore(node, plain, "--backup-key-file", key, trust, "--dry-run"), 0, "dry run")
        done = restore(node, store, "--backup-key-file", key, *in_place(node))
        assert (done.returncode, done.stderr) == (0, "")
        assert ada_reads(start_restored(cluster, done), node.cluster.admin.key)
        backup, = store.glob("*/backups/*")
        replace_file(backup, backup.read_bytes()[:-32] + bytes(32))
        expect_no_restore(node, store, ["--backup-key-file", key], 7, "not written with backup key")

    def test_rotation_copies_everything_once(self, node):
        old = new_key_file(node, "old.key")
        both = new_key_file(node, "both.key", old)
        store = back_up(node)
        for key, copied in (old, 1), (old, 0), (both, 1), (both, 0):
            assert create_backup(node, store, "--key-file", key)["copied_records"] == copied
        expect(node.run_logctl("backups", "verify", store, "--key-file", both), 0, "5 of 5")
        expect(node.run_logctl("backups", "verify", store, "--key-file", old), 7, "3 of 5")

    def test_unusable_key_file_is_an_error(self, node):
        store, path = new_directory(node), node.cluster.directory / "bad.key"
        create = ["backups", "create", store, "--key-file"]
        expect(node.run_logctl(*create, ""), 2, "it is empty")
        expect(node.run_logctl(*create, path), 3, "does not exist")
        path.touch(mode=0o600)
        expect(node.run_logctl(*create, path), 2, "has no backup key")
        shutil.copyfile(node.token, path)
        expect(node.run_logctl(*create, path), 2, "bad.key:1: a backup key must be")
        path.chmod(0o644)
        expect(node.run_logctl(*create, path), 4, "chmod 600")
        assert list(store.iterdir()) == []


class TestSchedule:
    def test_no_backup_is_made_until_the_key_file_exists(self, cluster):
        store = cluster.directory / "backups"
        store.mkdir()
        node = cluster.start_node("--groups", "2", "--backup-url", store, "--backup-interval", "1s",
                                  "--backup-key-file", cluster.directory / "backup.key")
        node.logctl("append", "app", "--create", stdin=SECRET + "\n")
        wait_until(lambda: "backup.key does not exist"
                   in node.run_logctl("cluster", "status").stdout, "the missing file is reported")
        assert list(store.glob("*/*/*")) == []
        key = new_key_file(node, "new.key").rename(node.cluster.directory / "backup.key")
        wait_until(lambda: list(store.glob("*/backups/*Z-*")), "there is a backup")
        listed = node.logctl_json("backups", "ls", store, "--key-file", key)[0]
        assert listed["authenticated"]
        assert listed["key_id"] in key.read_text()
        expect(restore(node, store, "--backup-key-file", key), 0, "restored 1 record")
