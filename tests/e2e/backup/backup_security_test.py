"""Signed and encrypted backups, against a forger who can write to the store."""

import hashlib
import json
import os
import pathlib
import re
import shutil
import subprocess
import tempfile

from node_case import NodeCase, main

SECRET = "a record that must stay private"
# The end of a backup's file: two bytes of protobuf, the signature and the HMAC.
SEAL_BYTES = 2 + 64 + 32


def replace_file(backup, content):
    """Replaces the content of a backup file, and updates the hash in its name."""
    backup.unlink()
    backup.with_name(backup.name[:-64] + hashlib.sha256(content).hexdigest()).write_bytes(content)


class BackupCase(NodeCase):
    def new_directory(self):
        return pathlib.Path(tempfile.mkdtemp(dir=self.directory))

    def run_alone(self, program, *words, **variables):
        """Runs a program without a login."""
        environment = {name: value for name, value in os.environ.items() if not name.startswith("LOGCTL_")}
        return subprocess.run([self.programs / program, *words], capture_output=True, text=True, timeout=60,
                              check=False, env=environment | {"LOGCTL_CONFIG": str(self.directory / "none")} | variables)

    def restore(self, store, *flags):
        """Returns the result of `logd restore`, with the directory for a new node in `home`."""
        home = self.new_directory()
        done = self.run_alone("logd", "restore", store, "--data", home / "data", *flags)
        done.home = home
        return done

    def expect(self, done, code, text):
        self.assertEqual(done.returncode, code, done.stdout + done.stderr)
        self.assertIn(text, done.stdout + done.stderr)

    def expect_no_restore(self, store, flags, code, text):
        done = self.restore(store, *flags)
        self.expect(done, code, text)
        self.assertFalse((done.home / "data").exists())

    @classmethod
    def new_key_file(cls, name, *older):
        path = cls.directory / name
        path.touch(mode=0o600)
        path.write_text(cls.logctl("backups", "create-key") + "".join(file.read_text() for file in older))
        return path


class Backups(BackupCase):
    # The tests count the records of a backup.
    flags = ("--audit-mode", "off")

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.logctl("append", "app", "--create", stdin=SECRET + "\n")
        cls.login = cls.directory / "ada"
        cls.login.touch(mode=0o600)
        cls.login.write_text(cls.logctl("users", "add", "ada", "--admin"))
        cls.key, cls.cluster_key = re.search(r"ada:([^@]+)@.*/([\w-]{43})", cls.login.read_text()).groups()
        cls.trust = f"--cluster-key={cls.cluster_key}"
        cls.in_place = ["--token-file", cls.directory / "data/token", "--old-cluster-is-gone"]

    def back_up(self, *flags, store=None):
        store = store or self.new_directory()
        # An administrator has no token: the node signs.
        self.made, = self.logctl_json("backups", "create", store, *flags, login=self.login)
        self.assertIsNone(self.made["missing"])
        return store

    def run_on(self, node, *words):
        return self.run_alone("logctl", "--token-file", node.directory / "data/token", "--endpoints", node.endpoint,
                              "--timeout", "30s", *words)

    def ada_reads(self, node, key):
        """True if the key opens the restored node. The connection string uses that node's cluster key."""
        cluster_key = self.run_on(node, "cluster", "key").stdout.strip()
        login = node.directory / "login"
        login.touch(mode=0o600)
        login.write_text(f"lignum://ada:{key}@{node.endpoint}/{cluster_key}")
        done = self.run_alone("logctl", "--login-file", login, "--timeout", "30s", "read", "app", "-o", "raw")
        self.assertIn((done.returncode, done.stdout), [(0, SECRET + "\n"), (4, "")], done.stderr)
        return done.returncode == 0

    def test_cluster_is_replaced_only_once_its_successor_can_be_restored(self):
        store = self.back_up()
        old = set(store.glob("*/backups/*"))
        successor = self.start_node(self.restore(store, *self.in_place).home)
        self.expect(self.run_on(successor, "backups", "create", store), 0, "")
        self.assertIn("(replaced)", self.run_alone("logctl", "backups", "ls", store).stdout)
        new, = set(store.glob("*/backups/*")) - old
        new.write_bytes(b"corrupt")
        self.assertNotIn("(replaced)", self.run_alone("logctl", "backups", "ls", store).stdout)

    def test_cluster_that_continues_after_a_drill_is_not_replaced(self):
        store = self.back_up()
        drill = self.start_node(self.restore(store, *self.in_place).home)
        self.expect(self.run_on(drill, "backups", "create", store), 0, "")
        self.back_up(store=store)
        self.assertNotIn("(replaced)", self.run_alone("logctl", "backups", "ls", store).stdout)

    def test_replaced_key_of_an_administrator_is_refused(self):
        store = self.back_up()
        backup, = store.glob("*/backups/*")
        genuine = hashlib.sha256(self.key.encode()).digest()
        catalog, = [path for path in store.glob("*/data/*") if genuine in path.read_bytes()]
        forged = catalog.read_bytes().replace(genuine, hashlib.sha256(b"lgn_" + b"M" * 43).digest())
        catalog.with_name(hashlib.sha256(forged).hexdigest()).write_bytes(forged)
        content = backup.read_bytes().replace(bytes.fromhex(catalog.name), hashlib.sha256(forged).digest())
        for file, why in (content, "its signature is invalid"), (content[:-SEAL_BYTES], "it has no signature"):
            replace_file(next(store.glob("*/backups/*")), file)
            self.expect(self.run_logctl("backups", "verify", store), 7, why)
            for flags in [], self.in_place:
                self.expect_no_restore(store, flags, 7, why)

    def test_backup_of_a_newer_format_is_not_called_corrupt_and_is_kept(self):
        store = self.back_up()
        older, = store.glob("*/backups/*")
        # The file begins with the field `format`.
        self.assertEqual(older.read_bytes()[:2], b"\x08\x01")
        newer = older.with_name("2999" + older.name[4:])
        newer.touch()
        replace_file(newer, b"\x08\x03" + older.read_bytes()[2:])
        files = sorted(store.glob("*/*/*"))
        why = "was written by a newer version of Lignum; upgrade"
        for command, code in ("ls", 0), ("verify", 7):
            done = self.run_logctl("backups", command, store)
            self.expect(done, code, "UNSUPPORTED")
            self.assertIn(why, done.stdout)
            self.assertNotIn("corrupt", done.stdout.lower())
        self.expect(self.run_logctl("backups", "create", store), 1, why)
        self.assertEqual(sorted(store.glob("*/*/*")), files)
        done = self.restore(store)
        self.assertNotEqual(done.returncode, 0)
        self.assertIn(why, done.stdout + done.stderr)
        self.expect(self.restore(store, "--at", "now"), 0, "restored ")

    def test_backup_of_another_signer_is_refused_by_token_login_and_cluster_key(self):
        other = self.start_node(self.new_directory())
        store = self.new_directory()
        self.assertEqual(self.run_on(other, "streams", "create", "app").returncode, 0)
        self.assertEqual(self.run_on(other, "backups", "create", store).returncode, 0)
        refusal = f"not with {self.cluster_key}"
        self.expect(self.run_logctl("backups", "verify", store), 7, refusal)
        self.expect(self.run_logctl("backups", "verify", store, login=self.login), 7, refusal)
        self.expect(self.run_alone("logctl", "backups", "verify", store, self.trust), 7, refusal)
        self.expect(self.run_logctl("backups", "ls", store), 0, "UNVERIFIED")
        for flags in [self.trust], self.in_place:
            self.expect_no_restore(store, flags, 7, refusal)
        self.expect(self.run_alone("logctl", "backups", "verify", store), 0, "not authenticated")
        theirs = self.run_on(other, "cluster", "key").stdout.strip()
        self.expect(self.run_logctl("backups", "verify", store, f"--cluster-key={theirs}"), 0, "1 of 1")
        self.expect(self.run_alone("logctl", self.trust, "backups", "verify", store), 7, refusal)
        for keys, code, text in (self.cluster_key, 7, refusal), (f"{self.cluster_key},{theirs}", 0, "1 of 1"):
            self.expect(self.run_alone("logctl", "backups", "verify", store, LOGCTL_CLUSTER_KEY=keys), code, text)

    def test_restore_without_any_key_warns_and_drops_the_keys_of_users(self):
        done = self.restore(self.back_up())
        self.expect(done, 0, "not authenticated")
        node = self.start_node(done.home)
        self.assertFalse(self.ada_reads(node, self.key))
        renewed = self.run_on(node, "users", "keys", "add", "ada")
        self.assertTrue(self.ada_reads(node, re.search(r"ada:([^@]+)@", renewed.stdout)[1]))

    def test_encrypted_backup_needs_its_key_and_keeps_logins_with_the_token(self):
        def stored(store):
            return b"".join(path.read_bytes() for path in store.glob("*/*/*"))
        key, wrong = self.new_key_file("right.key"), self.new_key_file("wrong.key")
        plain, store = self.back_up(), self.back_up("--key-file", key)
        for text in SECRET.encode(), hashlib.sha256(self.key.encode()).digest():
            self.assertIn(text, stored(plain))
            self.assertNotIn(text, stored(store))
        self.assertIn(self.made["key_id"], key.read_text())
        self.expect(self.run_logctl("backups", "create", store), 2, "the last backup is encrypted")
        self.expect(self.run_logctl("backups", "verify", store), 7, "no key file was given")
        self.expect(self.run_logctl("backups", "verify", store, "--key-file", key), 0, "1 of 1")
        self.expect_no_restore(store, [], 7, "no key file was given")
        self.expect_no_restore(store, ["--backup-key-file", wrong], 7, "the key file has only")
        self.expect_no_restore(plain, ["--backup-key-file", key], 7, "it is not encrypted")
        self.expect(self.restore(plain, "--backup-key-file", key, self.trust, "--dry-run"), 0, "dry run")
        done = self.restore(store, "--backup-key-file", key, *self.in_place)
        self.assertEqual((done.returncode, done.stderr), (0, ""))
        self.assertTrue(self.ada_reads(self.start_node(done.home), self.key))
        backup, = store.glob("*/backups/*")
        replace_file(backup, backup.read_bytes()[:-32] + bytes(32))
        self.expect_no_restore(store, ["--backup-key-file", key], 7, "not written with backup key")

    def test_rotation_copies_everything_once(self):
        old = self.new_key_file("old.key")
        both = self.new_key_file("both.key", old)
        store = self.back_up()
        for key, copied in (old, 1), (old, 0), (both, 1), (both, 0):
            self.back_up("--key-file", key, store=store)
            self.assertEqual(self.made["copied_records"], copied)
        self.expect(self.run_logctl("backups", "verify", store, "--key-file", both), 0, "5 of 5")
        self.expect(self.run_logctl("backups", "verify", store, "--key-file", old), 7, "3 of 5")

    def test_unusable_key_file_is_an_error(self):
        store, path = self.new_directory(), self.directory / "bad.key"
        create = ["backups", "create", store, "--key-file"]
        self.expect(self.run_logctl(*create, ""), 2, "it is empty")
        self.expect(self.run_logctl(*create, path), 3, "does not exist")
        path.touch(mode=0o600)
        self.expect(self.run_logctl(*create, path), 2, "has no backup key")
        shutil.copyfile(self.directory / "data/token", path)
        self.expect(self.run_logctl(*create, path), 2, "bad.key:1: a backup key must be")
        path.chmod(0o644)
        self.expect(self.run_logctl(*create, path), 4, "chmod 600")
        self.assertEqual(list(store.iterdir()), [])


class Schedule(BackupCase):
    flags = ("--backup-url", "{directory}/backups", "--backup-interval", "1s", "--backup-key-file", "{directory}/backup.key")

    def test_no_backup_is_made_until_the_key_file_exists(self):
        store = self.directory / "backups"
        self.logctl("append", "app", "--create", stdin=SECRET + "\n")
        self.wait_until(lambda: "backup.key does not exist" in self.run_logctl("cluster", "status").stdout,
                        "the missing file is reported")
        self.assertEqual(list(store.glob("*/*/*")), [])
        key = self.new_key_file("new.key").rename(self.directory / "backup.key")
        self.wait_until(lambda: list(store.glob("*/backups/*Z-*")), "there is a backup")
        listed = json.loads(self.logctl("backups", "ls", store, "--key-file", key, "-o", "json").splitlines()[0])
        self.assertTrue(listed["authenticated"])
        self.assertIn(listed["key_id"], key.read_text())
        self.expect(self.restore(store, "--backup-key-file", key), 0, "restored 1 record")


if __name__ == "__main__":
    main()
