"""The systemd units that the project ships stay hardened."""

import re

import pytest

from tests.harness import ROOT, run

EXPOSURE_MAX = 2.5


@pytest.mark.needs("systemd-analyze")
def test_units_are_hardened():
    units = sorted((ROOT / "server/deploy").rglob("*.service"))
    assert units
    for unit in units:
        done = run("systemd-analyze", "security", "--offline=true", "--no-pager", unit)
        rating = re.search(r"Overall exposure level for \S+: (\d+\.\d)", done.stdout)
        assert rating and float(rating[1]) <= EXPOSURE_MAX, done.stdout + done.stderr
        # systemd ignores a misspelled setting, and reports it with the file and the line.
        assert f"{unit}:" not in done.stderr
