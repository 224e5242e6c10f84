#!/usr/bin/env -S python3 -B
"""Creates a signing key and verifies a download with the commands that the documentation prints."""

import pathlib
import re
import tempfile
import unittest

from support import TOP, attempt, main, run

CHECKSUMS = TOP / "server/deploy/checksums.sh"


def first_commands(page, heading):
    text = (TOP / page).read_text(encoding="utf-8")
    return re.search(rf"# {heading}\n.*?```sh\n(.*?)```", text, re.DOTALL)[1]


CREATE_KEY = first_commands("docs/HACKING.md", "Signing")
VERIFY = first_commands("docs/operating/install.md", "Verifying a download")


class Download(unittest.TestCase):
    def setUp(self):
        self.directory = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.file = self.directory / re.search(r"file=(\S+)", VERIFY)[1]
        self.other = self.directory / "lignum.deb"
        self.key = self.directory / "release.key"
        self.signature = self.directory / "SHA256SUMS.sig"
        self.file.write_text("archive")
        self.other.write_text("package")
        run("sh", "-ec", CREATE_KEY, cwd=self.directory)
        run(CHECKSUMS, self.directory, self.key)

    def assert_refused(self):
        # Like a user's terminal, this shell continues after a command has failed.
        done = attempt("sh", "-c", VERIFY, cwd=self.directory)
        self.assertNotEqual(done.returncode, 0)
        self.assertNotIn(": OK", done.stdout)

    def test_genuine_file_is_accepted_without_the_others(self):
        self.other.unlink()
        self.assertEqual(run("sh", "-c", VERIFY, cwd=self.directory), f"Verified OK\n{self.file.name}: OK\n")

    def test_tampered_file_is_refused(self):
        self.file.write_text("malware")
        self.assert_refused()

    def test_tampered_file_with_matching_checksum_is_refused(self):
        signature = self.signature.read_bytes()
        self.file.write_text("malware")
        run(CHECKSUMS, self.directory)
        self.signature.write_bytes(signature)
        self.assert_refused()

    def test_file_that_the_checksums_omit_is_refused(self):
        self.file.unlink()
        run(CHECKSUMS, self.directory, self.key)
        self.file.write_text("malware")
        self.assert_refused()

    def test_signature_of_another_key_is_refused(self):
        run("sh", "-ec", CREATE_KEY, cwd=self.directory)
        self.assert_refused()

    def test_unsigned_checksums_are_refused(self):
        run(CHECKSUMS, self.directory)
        self.assert_refused()

    def test_unusable_key_leaves_no_signature(self):
        for key in self.other, "":
            self.assertEqual(attempt(CHECKSUMS, self.directory, key).returncode, 1)
            self.assertFalse(self.signature.exists())


if __name__ == "__main__":
    main()
