"""Runs the example of docs/guides/clients.md that survives the loss of its node.

The node is killed while the program writes, and started again LIGNUM_OUTAGE_SECONDS after the
program has missed it. Every line has to be in the stream once, and an exception with all its
fields. Needs the packages that the example installs.
"""

import os
import re
import socket
import time

import pytest

from tests.harness import DOCS, run, wait_until

SECONDS = int(os.environ.get("LIGNUM_OUTAGE_SECONDS", 0))
# Follows the example.
WRITER = """
import time
import uuid
for number in range({lines}):
    logging.info("line %d", number)
    time.sleep(0.01)
try:
    dict()["id"]
except KeyError:
    logging.getLogger("shop").exception("checkout failed", extra=dict(
        request_id="7f3a91c2", amount=42, order=uuid.UUID(int=7), items=["tea"]))
"""
# The expected fields of the exception record.
FIELDS = {"request_id": "7f3a91c2", "amount": "42", "order": "00000000-0000-0000-0000-000000000007",
          "items": '["tea"]', "exception.type": "KeyError", "exception.message": "'id'"}


def lines_in(node):
    return [record["msg"] for record in node.records("app") if record["msg"].startswith("line ")]


def test_example_loses_and_repeats_nothing(cluster):
    # The packages are usually installed for the python3 in PATH, not for the one that has pytest.
    if run("python3", "-c", "import opentelemetry.sdk.logs, requests").returncode != 0:
        pytest.skip("python3 does not have the packages of OpenTelemetry 1.46")
    node = cluster.start_node()
    lines = 100 * (SECONDS + 5)
    section = (DOCS / "guides/clients.md").read_text().split("\n## When a node is down\n")[1]
    example = re.search(r"^```python\n(.*?)^```$", section, flags=re.M | re.S)[1]
    text = example.replace("http://localhost:7402", node.url)
    text += 'logging.getLogger().setLevel("INFO")\n' + WRITER.format(lines=lines)
    (cluster.directory / "service.py").write_text(text)
    service = cluster.spawn("python3", "service.py", log="service.log")
    wait_until(lambda: lines_in(node), "the first request")
    node.kill()
    with socket.create_server((node.host, node.http_port)) as door:
        door.settimeout(30)
        door.accept()[0].close()
    time.sleep(SECONDS)  # This is the outage.
    node.start()
    service.wait(SECONDS + 60)
    assert sorted(lines_in(node)) == sorted(f"line {number}" for number in range(lines))
    fields, = [each["fields"] for each in node.records("app") if each["msg"] == "checkout failed"]
    assert {name: fields.get(name) for name in FIELDS} == FIELDS
    assert "Traceback" in fields["exception.stacktrace"]
