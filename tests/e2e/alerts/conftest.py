"""The tests of a class share a node, and a receiver that it may notify."""

import pytest

from tests.harness.receiver import LOCAL, Receiver


@pytest.fixture(scope="class")
def node(class_cluster):
    """It has no fixed HTTP port, so its notifications have no links."""
    return class_cluster.start_node("--groups", "2", "--http", "127.0.0.1:0", *LOCAL)


@pytest.fixture(scope="class")
def receiver(class_cluster):
    return Receiver(class_cluster)
