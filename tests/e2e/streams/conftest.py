"""The fixtures of the tests in this directory."""

import pytest

from tests.harness.kafka import connect


@pytest.fixture(scope="class")
def node(class_cluster):
    """The tests of a class share a node. A test outside of a class has its own."""
    return class_cluster.start_node("--groups", "2")


@pytest.fixture
def kafka(node):
    return connect(node)


@pytest.fixture
def backups(cluster):
    """An empty directory."""
    (cluster.directory / "backups").mkdir()
    return cluster.directory / "backups"
