"""The fixtures of the tests in this directory."""

import pytest


@pytest.fixture(scope="module")
def node(module_cluster):
    return module_cluster.start_node("--groups", "2")


@pytest.fixture
def root(cluster):
    """An empty directory, in which the processes of `cluster` run."""
    return cluster.directory


@pytest.fixture
def stream(root):
    """A name that no other test uses."""
    return root.name.replace("_", "x")
