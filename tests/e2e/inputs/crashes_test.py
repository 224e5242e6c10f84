"""A crash is one record with the level error or fatal, and the lines around it are unchanged."""

import json
import os
import pathlib
import random
import socket
import time

import pytest

from tests.e2e.inputs.senders import admin_key, syslog_port, wait_for_records
from tests.harness import output_of, run

SEED = int(os.environ.get("LIGNUM_SEED", "1"))
JOURNAL_WRITER = pathlib.Path("/lib/systemd/systemd-journal-remote")
TIME = "2026-12-19T10:00:00.123Z"
LAYOUTS = ["2026-12-19 10:00:00,123 {} shop ", "{}:root:", "10:00:00.123 [main] {} shop.Cart -- ",
           "level={} msg="]
MESSAGES = ["cache miss", "request failed", "caught TypeError: no", "no panic",
            "settings: {\n  port: 80\n}"]
PLAIN = ["Listening on :8080", "started (again)", "shop.Cart: saved", "cart.txt",
         "/app/shop.js:7 changed", "done", "2026/12/19 10:00:00 ready", "Exceptions are enabled",
         "settings:\n  port: 80", "Error reports are sent\n  at 10:00:00",
         '"main" #1 prio=5\n\tat shop.Cart.run(Cart.java:7)']


def recorded(kind):
    return [path.read_text()[:-1]
            for path in sorted((pathlib.Path(__file__).parent / "crashes" / kind).iterdir())]


PRINTED = recorded("printed")
TRACES = [(text, "error") for text in PRINTED + recorded("logged")]
TRACES += [(text, "warn") for text in recorded("warnings")]


def ordinary(rng, levels=("trace", "debug", "info", "warn", "error", None)):
    level = rng.choice(levels)
    return (rng.choice(LAYOUTS).format(level.upper()) + rng.choice(MESSAGES) if level
            else rng.choice(PLAIN)), level


def generate():
    """Returns the text and level of each record of a log."""
    rng, records = random.Random(SEED), []
    for text, level in rng.sample(TRACES * 10, len(TRACES) * 10):
        records += [ordinary(rng) for _ in range(rng.randrange(3))]
        # After an error, these look exactly as if they had been logged with it.
        if text.lstrip("\n").startswith(("Traceback", " ")):
            records.append(ordinary(rng, ("trace", "debug", "info", "warn", None)))
        records.append((text, level))
        # A plain line would look like more text of the exception.
        if "Traceback (" in text:
            records.append(ordinary(rng, ("debug", "info", "error")))
    return records


RECORDS = generate()
LINES = [line for text, _ in RECORDS for line in text.split("\n")]
WHOLE = [(text.strip("\n"), level) for text, level in TRACES] + [(text, None) for text in PLAIN]


@pytest.fixture(scope="module")
def node(module_cluster):
    node = module_cluster.start_node("--groups", "1", "--syslog-udp", ":0",
                                     "--syslog-stream", "syslog")
    node.add_admin()
    return node


@pytest.fixture
def stream(node, request):
    name = request.node.name.removeprefix("test_")
    node.logctl("streams", "create", name, "--shards", "1")
    return name


def expect(node, stream, expected):
    # Blank lines around a crash are records of their own.
    stored = [(each["msg"], "error" if each.get("level") == "fatal" else each.get("level"))
              for each in node.records(stream) if each["msg"]]
    for found, (text, level) in zip(stored, expected):
        assert found == (text.strip("\n"), level), f"seed {SEED}"
    assert len(stored) == len(expected)


def follow(node, stream, *source):
    node.logctl("follow", *source, stream, "--once", "--state-file",
                node.cluster.directory / f"{stream}.state")


def check_file(node, stream, wrap):
    path = node.cluster.directory / f"{stream}.log"
    path.write_text("".join(wrap(line) + "\n" for line in LINES))
    follow(node, stream, path)
    expect(node, stream, RECORDS)


def check_journal(node, stream, source):
    # journald discards blank lines.
    entries = "".join(
        f"__REALTIME_TIMESTAMP={1_700_000_000_000_000 + number}\n__MONOTONIC_TIMESTAMP=5\n"
        f"_BOOT_ID={'1' * 32}\n{source}\nPRIORITY=6\nMESSAGE={line}\n\n"
        for number, line in enumerate(LINES) if line)
    directory = node.cluster.directory / stream
    directory.mkdir()
    output_of(run(JOURNAL_WRITER, f"--output={directory}/system.journal", "-", stdin=entries))
    follow(node, stream, "--journal-dir", directory)
    expect(node, stream, [("\n".join(filter(None, text.split("\n"))), level or "info")
                          for text, level in RECORDS])


def post(node, path, *objects, content_type="application/json"):
    body = "".join(json.dumps(each) + "\n" for each in objects)
    node.call(path, body, {"Content-Type": content_type}, key=admin_key(node)).ok()


def test_file(node, stream):
    check_file(node, stream, str)


def test_cri(node, stream):
    check_file(node, stream, lambda line: f"{TIME} stderr P {line[:9]}\n{TIME} stderr F {line[9:]}")


def test_docker(node, stream):
    check_file(node, stream, lambda line: json.dumps(
        {"log": line + "\n", "stream": "stderr", "time": TIME}, separators=(",", ":")))


@pytest.mark.needs(JOURNAL_WRITER)
def test_journal(node, stream):
    check_journal(node, stream, "_TRANSPORT=stdout")


@pytest.mark.needs(JOURNAL_WRITER)
def test_docker_journal(node, stream):
    check_journal(node, stream, "CONTAINER_ID_FULL=a1")


def test_append(node, stream):
    node.logctl("append", stream, "--multiline", "auto", stdin="\n".join(LINES) + "\n")
    expect(node, stream, RECORDS)


def test_crash_raises_the_level_of_a_debug_line_that_was_joined_to_it(node, stream):
    texts = ["DEBUG cache miss\n" + text for text in PRINTED
             if text.startswith(("Traceback", "Exception in", "panic", "fatal", "/app", "node:"))]
    node.logctl("append", stream, "--record-starts", "^DEBUG", stdin="\n".join(texts))
    expect(node, stream, [(text, "error") for text in texts])


def test_first_line_of_a_crash_is_an_error_in_http_text(node, stream):
    lines = [line for line in LINES
             if line.startswith(("Traceback", "Exception in", "panic: ", "thread '"))]
    node.call(f"/v1/streams/{stream}/records", "\n".join(lines), key=admin_key(node))
    expect(node, stream, [(line, "error") for line in lines])


def test_http_json(node, stream):
    post(node, f"/v1/streams/{stream}/records", *({"msg": text} for text, _ in WHOLE),
         content_type="application/x-ndjson")
    expect(node, stream, WHOLE)


def test_loki(node, stream):
    values = [[str(time.time_ns()), text] for text, _ in WHOLE]
    post(node, "/loki/api/v1/push",
         {"streams": [{"stream": {"service_name": stream}, "values": values}]})
    expect(node, stream, WHOLE)


def test_otlp(node, stream):
    post(node, "/v1/logs", {"resourceLogs": [{
        "resource": {"attributes": [{"key": "service.name", "value": {"stringValue": stream}}]},
        "scopeLogs": [{"logRecords": [{"body": {"stringValue": text}} for text, _ in WHOLE]}]}]})
    expect(node, stream, WHOLE)


def test_elasticsearch(node, stream):
    action = {"create": {"_index": stream}}
    post(node, "/es/_bulk", *(each for text, _ in WHOLE for each in (action, {"message": text})))
    expect(node, stream, WHOLE)


def test_syslog(node, stream):
    with socket.socket(type=socket.SOCK_DGRAM) as sender:
        for count, text in enumerate(PRINTED, 1):
            message = "Dec 19 10:00:00 web1 shop[7]: " + text.strip("\n")
            sender.sendto(message.encode(), ("127.0.0.1", syslog_port(node, "udp")))
            assert wait_for_records(node, stream, count)[-1].get("level") == "error", text
