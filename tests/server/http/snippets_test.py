#!/usr/bin/env -S python3 -B
"""Runs the examples of docs/clients.md against a temporary node.

Each example runs as a reader would run it, on another port. Afterwards the stream must have exactly
the records that are listed here. Examples whose language or package is not installed are skipped.

    tests/server/http/snippets_test.py build/dev/bin
"""

import json
import os
import pathlib
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time

from node import Node

PAGE = pathlib.Path(__file__).parents[3] / "docs/clients.md"
REFUSED = ("error", "payment refused", "42")
# It sends one record, and would then wait for more.
FLUENT_BIT = ["timeout", "--preserve-status", "--signal=INT", "4", "fluent-bit", "-i", "dummy", "-p",
              'dummy={"log": "payment refused", "level": "error", "amount": 42}', "-p", "samples=1",
              "-c", "example.conf"]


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


def missing(tool):
    """Why an example cannot be run here."""
    if not shutil.which(tool):
        return f"{tool} is not installed"
    if tool == "go":
        # To compile them takes a minute.
        stale = subprocess.run(["go", "list", "-f", "{{.Stale}}", "net/http"], capture_output=True,
                               text=True, check=False).stdout
        if stale.strip() != "false":
            return "Go's packages are not compiled; run: go build net/http"
    if tool == "opentelemetry-instrument" and subprocess.run(
            ["python3", "-c", "import opentelemetry.instrumentation.logging"],
            capture_output=True, check=False).returncode != 0:
        return "python3 does not have the packages of OpenTelemetry"
    return None


def records_of(node):
    """Level, message and the field `amount` of each record in the stream of the examples."""
    records = map(json.loads, node.request("/v1/streams/app/records").splitlines())
    return [(record["level"], record["msg"], record["fields"].get("amount")) for record in records]


def run_appending(node, command, directory, expected):
    before = records_of(node)
    done = subprocess.run(command, cwd=directory, capture_output=True, text=True, timeout=120,
                          check=False)
    if done.returncode != 0:
        return f"ended with {done.returncode}: {done.stderr or done.stdout}"
    appended = records_of(node)[len(before):]
    return None if appended == [expected] else f"appended {appended} instead of {expected}"


def run_following(node, command, directory, name):
    """Appends until the example prints a record, then one more, which it must print, too."""
    output = directory / "output"
    with output.open("w") as out:
        follower = subprocess.Popen(command, cwd=directory, stdout=out, stderr=subprocess.STDOUT,
                                    start_new_session=True)
    try:
        deadline = time.monotonic() + 20
        text, last = f"first for {name}", f"last for {name}"
        while time.monotonic() < deadline and follower.poll() is None:
            if text:
                node.request("/v1/streams/app/records", text.encode())
            time.sleep(0.1)
            printed = output.read_text()
            if last in printed:
                return None
            if text == last:
                text = None
            elif text and text in printed:
                text = last
        return f"printed: {output.read_text()}"
    finally:
        os.killpg(follower.pid, signal.SIGKILL)
        follower.wait()


def main():
    blocks = blocks_of(PAGE.read_text())
    listed = {(heading, number) for heading, numbers, *_ in EXAMPLES for number in numbers}
    failed = [f"{heading}: example {number + 1} is not tested"
              for heading, found in blocks.items() if heading not in NOT_RUN
              for number in range(len(found)) if (heading, number) not in listed]
    passed = skipped = 0
    with tempfile.TemporaryDirectory() as root:
        directory = pathlib.Path(root)
        node = Node(sys.argv[1], directory)
        try:
            node.request("/v1/streams/app/records", b"first")
            (directory / "app.py").write_text(APP)
            for heading, numbers, tool, command, expected in EXAMPLES:
                name = f"{heading}, example {numbers[0] + 1}"
                if reason := missing(tool):
                    print(f"skipped  {name}: {reason}")
                    skipped += 1
                    continue
                text = "".join(blocks[heading][number] for number in numbers)
                text = re.sub("^pip install .*", "", text, flags=re.M)
                text = text.replace("http://localhost:7402", node.address)
                text = text.replace(" 7402\n", f" {node.address.rpartition(':')[2]}\n")
                (directory / command[-1]).write_text(text)
                started = time.monotonic()
                failure = (run_following(node, command, directory, name) if expected is None
                           else run_appending(node, command, directory, expected))
                print(f"{'FAILED ' if failure else 'ok     '}  {name}, {time.monotonic() - started:.1f} s")
                passed += not failure
                if failure:
                    failed.append(f"{name}: {failure}")
        finally:
            node.stop()
    print(*failed, f"{passed} passed, {len(failed)} failed, {skipped} skipped", sep="\n")
    return 1 if failed or not passed else 0


if __name__ == "__main__":
    sys.exit(main())
