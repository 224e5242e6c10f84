#!/usr/bin/env -S python3 -B
"""A crash is one record with the level error or fatal, and the lines around it are unchanged.

    [LIGNUM_SEED=N] tests/e2e/inputs/crashes_test.py build/dev/bin
"""

import json
import os
import pathlib
import random
import socket
import subprocess
import time
import unittest

from input_case import InputCase, main, syslog_port

SEED = int(os.environ.get("LIGNUM_SEED", "1"))
JOURNAL_WRITER = "/lib/systemd/systemd-journal-remote"
TIME = "2026-12-19T10:00:00.123Z"
LAYOUTS = ["2026-12-19 10:00:00,123 {} shop ", "{}:root:", "10:00:00.123 [main] {} shop.Cart -- ", "level={} msg="]
MESSAGES = ["cache miss", "request failed", "caught TypeError: no", "no panic", "settings: {\n  port: 80\n}"]
PLAIN = ["Listening on :8080", "started (again)", "shop.Cart: saved", "cart.txt", "/app/shop.js:7 changed", "done",
         "2026/12/19 10:00:00 ready", "Exceptions are enabled", "settings:\n  port: 80",
         "Error reports are sent\n  at 10:00:00", '"main" #1 prio=5\n\tat shop.Cart.run(Cart.java:7)']


def recorded(kind):
    return [path.read_text()[:-1] for path in sorted((pathlib.Path(__file__).parent / "crashes" / kind).iterdir())]


PRINTED = recorded("printed")
TRACES = [(text, "error") for text in PRINTED + recorded("logged")] + [(text, "warn") for text in recorded("warnings")]


def ordinary(rng, levels=("trace", "debug", "info", "warn", "error", None)):
    level = rng.choice(levels)
    return (rng.choice(LAYOUTS).format(level.upper()) + rng.choice(MESSAGES) if level else rng.choice(PLAIN)), level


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


class Crashes(InputCase):
    @classmethod
    def flags(cls):
        return ["--groups", "1", "--syslog-udp", ":0", "--syslog-stream", "syslog"]

    def setUp(self):
        self.stream = self.id().rpartition(".test_")[2]
        self.logctl("streams", "create", self.stream, "--shards", "1")

    def expect(self, expected):
        # Blank lines around a crash are records of their own.
        stored = [(each["msg"], "error" if each.get("level") == "fatal" else each.get("level"))
                  for each in self.records(self.stream) if each["msg"]]
        for found, (text, level) in zip(stored, expected):
            self.assertEqual(found, (text.strip("\n"), level), f"seed {SEED}")
        self.assertEqual(len(stored), len(expected))

    def follow(self, *source):
        self.logctl("follow", *source, self.stream, "--once", "--state-file", self.directory / f"{self.stream}.state")

    def check_file(self, wrap):
        path = self.directory / f"{self.stream}.log"
        path.write_text("".join(wrap(line) + "\n" for line in LINES))
        self.follow(path)
        self.expect(RECORDS)

    def check_journal(self, source):
        # journald discards blank lines.
        entries = "".join(f"__REALTIME_TIMESTAMP={1_700_000_000_000_000 + number}\n__MONOTONIC_TIMESTAMP=5\n"
                          f"_BOOT_ID={'1' * 32}\n{source}\nPRIORITY=6\nMESSAGE={line}\n\n"
                          for number, line in enumerate(LINES) if line)
        directory = self.directory / self.stream
        directory.mkdir()
        subprocess.run([JOURNAL_WRITER, f"--output={directory}/system.journal", "-"], input=entries.encode(),
                       capture_output=True, check=True)
        self.follow("--journal-dir", directory)
        self.expect([("\n".join(filter(None, text.split("\n"))), level or "info") for text, level in RECORDS])

    def post(self, path, *objects, content_type="application/json"):
        body = "".join(json.dumps(each) + "\n" for each in objects)
        reply = self.call(path, body, {"Content-Type": content_type}, self.admin)
        self.assertLess(reply.status, 300, reply.body)

    def test_file(self):
        self.check_file(str)

    def test_cri(self):
        self.check_file(lambda line: f"{TIME} stderr P {line[:9]}\n{TIME} stderr F {line[9:]}")

    def test_docker(self):
        self.check_file(lambda line: json.dumps({"log": line + "\n", "stream": "stderr", "time": TIME},
                                                separators=(",", ":")))

    @unittest.skipUnless(os.path.exists(JOURNAL_WRITER), "systemd-journal-remote is not installed")
    def test_journal(self):
        self.check_journal("_TRANSPORT=stdout")

    @unittest.skipUnless(os.path.exists(JOURNAL_WRITER), "systemd-journal-remote is not installed")
    def test_docker_journal(self):
        self.check_journal("CONTAINER_ID_FULL=a1")

    def test_append(self):
        self.logctl("append", self.stream, "--multiline", "auto", input="\n".join(LINES) + "\n")
        self.expect(RECORDS)

    def test_crash_raises_the_level_of_a_debug_line_that_was_joined_to_it(self):
        texts = ["DEBUG cache miss\n" + text for text in PRINTED
                 if text.startswith(("Traceback", "Exception in", "panic", "fatal", "/app", "node:"))]
        self.logctl("append", self.stream, "--record-starts", "^DEBUG", input="\n".join(texts))
        self.expect([(text, "error") for text in texts])

    def test_first_line_of_a_crash_is_an_error_in_http_text(self):
        lines = [line for line in LINES if line.startswith(("Traceback", "Exception in", "panic: ", "thread '"))]
        self.call(f"/v1/streams/{self.stream}/records", "\n".join(lines), key=self.admin)
        self.expect([(line, "error") for line in lines])

    def test_http_json(self):
        self.post(f"/v1/streams/{self.stream}/records", *({"msg": text} for text, _ in WHOLE),
                  content_type="application/x-ndjson")
        self.expect(WHOLE)

    def test_loki(self):
        values = [[str(time.time_ns()), text] for text, _ in WHOLE]
        self.post("/loki/api/v1/push", {"streams": [{"stream": {"service_name": self.stream}, "values": values}]})
        self.expect(WHOLE)

    def test_otlp(self):
        self.post("/v1/logs", {"resourceLogs": [{
            "resource": {"attributes": [{"key": "service.name", "value": {"stringValue": self.stream}}]},
            "scopeLogs": [{"logRecords": [{"body": {"stringValue": text}} for text, _ in WHOLE]}]}]})
        self.expect(WHOLE)

    def test_elasticsearch(self):
        action = {"create": {"_index": self.stream}}
        self.post("/es/_bulk", *(each for text, _ in WHOLE for each in (action, {"message": text})))
        self.expect(WHOLE)

    def test_syslog(self):
        with socket.socket(type=socket.SOCK_DGRAM) as sender:
            for count, text in enumerate(PRINTED, 1):
                message = "Dec 19 10:00:00 web1 shop[7]: " + text.strip("\n")
                sender.sendto(message.encode(), ("127.0.0.1", syslog_port(self.node, "udp")))
                self.assertEqual(self.wait_for_records(self.stream, count)[-1].get("level"), "error", text)


if __name__ == "__main__":
    main()
