"""A pytest plugin that shortens the start and the exit of Python, which each ctest test pays for.

It is loaded before conftest.py, so that the cache also has that file and the harness.
"""

import gc
import pathlib
import sys

# This overrides -B, which is only meant to keep __pycache__ out of the sources. The prefix is not
# set any earlier, because Python would then compile pytest and the standard library again.
sys.pycache_prefix = str(pathlib.Path(__file__).resolve().parents[1] / "build/pycache")
sys.dont_write_bytecode = False


def pytest_collection_finish():
    """Spares the modules from the full collections that pytest and Python run before they exit."""
    gc.freeze()
