"""The fixtures of the security tests."""

import pytest


@pytest.fixture
def cluster(cluster):
    """The nodes of a single test have one data group."""
    cluster.flags = ("--groups", "1")
    return cluster
