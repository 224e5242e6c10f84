"""Runs the examples of docs/guides/clients.md against a temporary node.

Each example runs as a reader would run it, on another port. Afterwards the stream must have exactly
the records that are listed here. Examples whose language or package is not installed are skipped.
"""

import re

import pytest

from tests.harness import DOCS, missing, output_of, run, wait_until

PAGE = DOCS / "guides/clients.md"
REFUSED = ("error", "payment refused", "42")
# It sends one record, and would then wait for more.
FLUENT_BIT = ["timeout", "--preserve-status", "--signal=INT", "4", "fluent-bit", "-i", "dummy",
              "-p", 'dummy={"log": "payment refused", "level": "error", "amount": 42}',
              "-p", "samples=1", "-c", "example.conf"]


# The heading, the blocks below it that belong together, what they need, how they are run, and the
# record that they append: level, message and the field `amount`. None if they follow the stream.
EXAMPLES = [
    ("curl", [0], "curl", ["bash", "example.sh"], ("error", "payment refused", None)),
    ("curl", [1], "curl", ["bash", "example.sh"], REFUSED),
    ("curl", [2], "curl", ["bash", "example.sh"], None),
    ("Python", [0], "python3", ["python3", "example.py"], REFUSED),
    ("Python", [1], "python3", ["python3", "example.py"], None),
    ("Go", [0], "go", ["go", "run", "example.go"], REFUSED),
    ("Java", [0], "java", ["java", "example.java"], REFUSED),
    ("Node.js", [0], "node", ["node", "example.mjs"], REFUSED),
    ("Node.js", [1], "node", ["node", "example.mjs"], None),
    ("Fluent Bit", [0], "fluent-bit", FLUENT_BIT, REFUSED),
    ("Fluent Bit", [1], "fluent-bit", FLUENT_BIT, REFUSED),
    ("OpenTelemetry", [0, 1], "opentelemetry-instrument", ["bash", "example.sh"], REFUSED),
]
# The program that the example for OpenTelemetry starts.
APP = 'import logging\nlogging.error("payment refused", extra={"amount": 42})\n'
# Settings of other programs.
NOT_RUN = {"Vector", "OpenTelemetry Collector", "Alloy and Promtail",
           "rsyslog",  # recipes_test.py runs it
           "When a node is down"}  # outage_test.py runs it


def blocks_of(page):
    """The code blocks below each heading."""
    blocks = {}
    for part in re.split(r"^## ", page, flags=re.M)[1:]:
        heading, text = part.split("\n", 1)
        found = re.findall(r"^```\w*\n(.*?)^```$", text, flags=re.M | re.S)
        if found:
            blocks[heading] = found
    return blocks


def skip_without(tool):
    if reason := missing(tool):
        pytest.skip(reason)
    # To compile them takes a minute.
    if tool == "go" and run("go", "list", "-f", "{{.Stale}}", "net/http").stdout.strip() != "false":
        pytest.skip("Go's packages are not compiled; run: go build net/http")
    if tool == "opentelemetry-instrument" and run(
            "python3", "-c", "import opentelemetry.instrumentation.logging").returncode != 0:
        pytest.skip("python3 does not have the packages of OpenTelemetry")


def records_of(node):
    """Level, message and the field `amount` of each record in the stream of the examples."""
    return [(record["level"], record["msg"], record["fields"].get("amount"))
            for record in node.records("app")]


@pytest.fixture(scope="module")
def node(module_cluster):
    node = module_cluster.start_node()
    node.call("/v1/streams/app/records", b"first").ok()
    return node


def assert_follows(node, cluster, command, name):
    """Appends until the example prints a record, then one more, which it must print, too."""
    follower = cluster.spawn(*command, log="output")

    def has_printed(text):
        assert follower.poll() is None
        return text in (cluster.directory / "output").read_text()
    first, last = f"first for {name}", f"last for {name}"
    wait_until(lambda: node.call("/v1/streams/app/records", first).ok() and has_printed(first))
    node.call("/v1/streams/app/records", last).ok()
    wait_until(lambda: has_printed(last))


def test_every_example_is_listed():
    listed = {(heading, number) for heading, numbers, *_ in EXAMPLES for number in numbers}
    assert listed >= {(heading, number) for heading, found in blocks_of(PAGE.read_text()).items()
                      if heading not in NOT_RUN for number in range(len(found))}


@pytest.mark.parametrize("heading, numbers, tool, command, expected", EXAMPLES,
                         ids=[f"{heading}-{numbers[0] + 1}" for heading, numbers, *_ in EXAMPLES])
def test_example(node, cluster, heading, numbers, tool, command, expected):
    skip_without(tool)
    text = "".join(blocks_of(PAGE.read_text())[heading][number] for number in numbers)
    text = re.sub("^pip install .*", "", text, flags=re.M)
    text = text.replace("http://localhost:7402", node.url)
    text = text.replace(" 7402\n", f" {node.http_port}\n")
    (cluster.directory / command[-1]).write_text(text)
    (cluster.directory / "app.py").write_text(APP)
    if expected is None:
        assert_follows(node, cluster, command, heading)
    else:
        before = records_of(node)
        output_of(cluster.run(*command))
        assert records_of(node)[len(before):] == [expected]
