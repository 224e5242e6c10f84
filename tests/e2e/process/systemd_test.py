"""The systemd units that the project ships stay hardened. Skipped without systemd-analyze."""

import pathlib
import re
import shutil
import subprocess
import sys

DEPLOY = pathlib.Path(__file__).resolve().parents[3] / "server/deploy"
EXPOSURE_MAX = 2.5
SKIPPED = 77


def main():
    if not shutil.which("systemd-analyze"):
        print("skipped: systemd-analyze is not installed")
        return SKIPPED
    units = sorted(DEPLOY.rglob("*.service"))
    assert units, f"no unit in {DEPLOY}"
    failed = False
    for unit in units:
        done = subprocess.run(["systemd-analyze", "security", "--offline=true", "--no-pager", unit],
                              capture_output=True, text=True, timeout=60, check=False)
        rating = re.search(r"Overall exposure level for \S+: (\d+\.\d)", done.stdout)
        # systemd ignores a misspelled setting, and reports it with the file and the line.
        if rating and float(rating[1]) <= EXPOSURE_MAX and f"{unit}:" not in done.stderr:
            print(f"{unit.name}: {rating[1]}")
        else:
            print(done.stdout, done.stderr, f"{unit.name} must be rated {EXPOSURE_MAX} or less", sep="\n")
            failed = True
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
