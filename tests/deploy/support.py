"""What the tests in this directory share. conftest.py has their fixtures."""

import json
import os
import pathlib
import platform
import sys

from tests.harness import ROOT, output_of, run

CHART = ROOT / "server/deploy/helm"
IMAGE = "localhost/lignum:latest"
ARCH = {"x86_64": "amd64", "aarch64": "arm64"}.get(platform.machine())
# The tree of `./dev dist` from which the image is built.
DIST = pathlib.Path(os.environ.get("LIGNUM_DIST", ROOT / f"build/dist-{ARCH}/root")).resolve()


def checked(*command, **options):
    """Returns the output of a command that must succeed."""
    __tracebackhide__ = True
    return output_of(run(*command, **options))


def inspect(name):
    """Returns what Podman knows about a container or an image."""
    return json.loads(checked("podman", "inspect", name))[0]


def report(text):
    """Prints a measurement."""
    print(f"\n  {text}", end=" ", file=sys.stderr, flush=True)
