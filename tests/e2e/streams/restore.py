"""Restores backups for the tests in this directory."""

from tests.harness import output_of


def restore(cluster, backups, flags=("--groups", "2")):
    """Returns a Node that has the data of the latest backup, and is not started yet."""
    node = cluster.add_node(*flags, join=False)
    output_of(cluster.run(node.program, "restore", backups, "--data", node.data))
    return node
