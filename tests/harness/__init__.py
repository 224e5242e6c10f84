"""Runs real nodes and their clients, for the Python tests and the benchmarks.

    with Cluster(programs) as cluster:
        cluster.start(3)
        cluster.logctl("append", "app", "--create", stdin="hello\\n")
        wait_until(lambda: cluster.nodes[2].records("app"))

This package does not depend on pytest; tests/conftest.py offers it as fixtures. The core is
exported here. The other modules have the clients of each protocol and the third-party servers.
"""

from tests.harness.cluster import Cluster, Node, User, key_in
from tests.harness.network import JSON, HttpError, Reply, bearer, call, free_port, private_host
from tests.harness.process import (SKIPPED, find_program, freeze, json_lines, missing, output_of,
                                   run, wait_until)
from tests.harness.repository import DOCS, ROOT, code_blocks

__all__ = ["DOCS", "JSON", "ROOT", "SKIPPED", "Cluster", "HttpError", "Node", "Reply", "User",
           "bearer", "call", "code_blocks", "find_program", "free_port", "freeze", "json_lines",
           "key_in", "missing", "output_of", "private_host", "run", "wait_until"]
