"""Creates a signing key and verifies a download with the commands in the documentation."""

import re

import pytest

from tests.deploy.support import checked
from tests.harness import ROOT, run

CHECKSUMS = ROOT / "server/deploy/checksums.sh"


def first_commands(page, heading):
    text = (ROOT / page).read_text(encoding="utf-8")
    return re.search(rf"# {heading}\n.*?```sh\n(.*?)```", text, re.DOTALL)[1]


CREATE_KEY = first_commands("docs/HACKING.md", "Signing")
VERIFY = first_commands("docs/operating/install.md", "Verifying a download")
FILE = re.search(r"file=(\S+)", VERIFY)[1]
OTHER, KEY, SIGNATURE = "lignum.deb", "release.key", "SHA256SUMS.sig"


@pytest.fixture
def directory(tmp_path):
    """Has two files, a key and signed checksums."""
    (tmp_path / FILE).write_text("archive")
    (tmp_path / OTHER).write_text("package")
    checked("sh", "-ec", CREATE_KEY, cwd=tmp_path)
    checked(CHECKSUMS, tmp_path, tmp_path / KEY)
    return tmp_path


def assert_refused(directory):
    # Like a user's terminal, this shell continues after a command has failed.
    done = run("sh", "-c", VERIFY, cwd=directory)
    assert done.returncode != 0
    assert ": OK" not in done.stdout


def test_genuine_file_is_accepted_without_the_others(directory):
    (directory / OTHER).unlink()
    assert checked("sh", "-c", VERIFY, cwd=directory) == f"Verified OK\n{FILE}: OK\n"


def test_tampered_file_is_refused(directory):
    (directory / FILE).write_text("malware")
    assert_refused(directory)


def test_tampered_file_with_matching_checksum_is_refused(directory):
    signature = (directory / SIGNATURE).read_bytes()
    (directory / FILE).write_text("malware")
    checked(CHECKSUMS, directory)
    (directory / SIGNATURE).write_bytes(signature)
    assert_refused(directory)


def test_file_that_the_checksums_omit_is_refused(directory):
    (directory / FILE).unlink()
    checked(CHECKSUMS, directory, directory / KEY)
    (directory / FILE).write_text("malware")
    assert_refused(directory)


def test_signature_of_another_key_is_refused(directory):
    checked("sh", "-ec", CREATE_KEY, cwd=directory)
    assert_refused(directory)


def test_unsigned_checksums_are_refused(directory):
    checked(CHECKSUMS, directory)
    assert_refused(directory)


def test_unusable_key_leaves_no_signature(directory):
    for key in directory / OTHER, "":
        assert run(CHECKSUMS, directory, key).returncode == 1
        assert not (directory / SIGNATURE).exists()
