#!/usr/bin/env -S python3 -B
"""Runs the example of docs/clients.md that survives the loss of its node.

The node is killed while the program writes, and started again after it has missed it. Every line has
to be in the stream once, and an exception with all its fields. Needs the packages that the example installs.

    tests/server/http/outage_test.py build/dev/bin [SECONDS]     # how long the node is down
"""

import collections
import json
import pathlib
import re
import signal
import socket
import subprocess
import sys
import tempfile
import time

from node import Node

PAGE = pathlib.Path(__file__).parents[3] / "docs/clients.md"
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


def records_in(node):
    return list(map(json.loads, node.request("/v1/streams/app/records").splitlines()))


def lines_in(node):
    """How often each line is in the stream."""
    return collections.Counter(record["msg"] for record in records_in(node)
                               if record["msg"].startswith("line "))


def lost_fields(node):
    """Returns what is missing from the exception record."""
    failed = [record["fields"] for record in records_in(node) if record["msg"] == "checkout failed"]
    if len(failed) != 1:
        return f"{len(failed)} exceptions"
    lost = {name: failed[0].get(name) for name, value in FIELDS.items() if failed[0].get(name) != value}
    return lost or "Traceback" not in failed[0].get("exception.stacktrace", "")


def wait_for(what, ready):
    deadline = time.monotonic() + 30
    while not ready():
        if time.monotonic() > deadline:
            sys.exit(f"{what} did not happen")
        time.sleep(0.05)


def main():
    if subprocess.run([sys.executable, "-c", "import opentelemetry.sdk.logs, requests"],
                      capture_output=True, check=False).returncode != 0:
        print("skipped: python3 does not have the packages of OpenTelemetry 1.46")
        return 0
    seconds = int(sys.argv[2]) if len(sys.argv) > 2 else 0
    lines = 100 * (seconds + 5)
    section = PAGE.read_text().split("\n## When a node is down\n")[1]
    example = re.search(r"^```python\n(.*?)^```$", section, flags=re.M | re.S)[1]
    with tempfile.TemporaryDirectory() as root:
        directory = pathlib.Path(root)
        node = Node(sys.argv[1], directory)
        text = example.replace("http://localhost:7402", node.address)
        text += 'logging.getLogger().setLevel("INFO")\n' + WRITER.format(lines=lines)
        (directory / "service.py").write_text(text)
        with (directory / "output").open("w") as output:
            service = subprocess.Popen([sys.executable, "service.py"], cwd=directory, stdout=output,
                                       stderr=subprocess.STDOUT)
        try:
            wait_for("the first request", lambda: '"app"' in node.request("/v1/streams")
                     and lines_in(node))
            node.process.send_signal(signal.SIGKILL)
            node.process.wait()
            with socket.create_server(("127.0.0.1", node.port())) as door:
                door.settimeout(30)
                door.accept()[0].close()
            time.sleep(seconds)
            node.start(node.port())
            service.wait(seconds + 60)
            found = lines_in(node)
            lost = lost_fields(node)
        finally:
            service.kill()
            node.stop()
        missing = lines - len(found)
        twice = sum(count > 1 for count in found.values())
        print(f"{lines} lines, {missing} missing, {twice} twice", (directory / "output").read_text())
        if lost:
            print("missing from the exception:", lost)
        return 1 if missing or twice or lost else 0


if __name__ == "__main__":
    sys.exit(main())
