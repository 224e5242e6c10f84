"""The fixtures of the tests in this directory."""

import pytest

from tests.harness.s3 import start_proxied_store


@pytest.fixture
def store(cluster):
    """An empty directory for backups and the tier."""
    (cluster.directory / "store").mkdir()
    return cluster.directory / "store"


@pytest.fixture(scope="module")
def proxy(module_cluster):
    return start_proxied_store(module_cluster)
