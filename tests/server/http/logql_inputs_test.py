"""Tests that LogQL answers the same whichever input a line came through, and whether or not Lignum parsed it.

Usage: logql_inputs_test.py PROGRAM_DIRECTORY
"""

import collections
import json
import random
import subprocess
import time

from http_case import DOCS, JSON, HttpCase, main, otlp_json, programs, wait_until
from loki_client import Loki

NDJSON = {"Content-Type": "application/x-ndjson"}
FILTERS = ['__error__=""', "status>=500", 'level="ERROR"', 'level=~"warn.*|50"', 'severity!="info"', 'msg=~".*failed.*"',
           'message!=""', 'req_method="GET"', 'error!=""', "took>50ms", 'stream="stderr"', 'user=""']
LABELS = ["status", "level", "severity", "msg", "message", "req_method", "req_peer_port", "error", "user",
          "stream_extracted", "env", "env_extracted", "__error__"]
PARAMETERS = {"json": ['x="status"', 'x="req.peer.port"', 'x="tags[1]"', 'x="msg"', 'x="level"', 'x="error"',
                       'x="absent.name"', 'x="req"', 'req="req.method", x="req.peer"', "status", "level", "message"],
              "logfmt": ['x="status"', 'x="msg"', 'x="level"', 'x="absent"', "status", "msg"]}


def generate_members(rng, nested):
    members = {
        rng.choice(["msg", "message"]): rng.choice(["failed", 'login "a" failed user=bob', "{main} started", "größe"]),
        rng.choice(["level", "level", "severity"]): rng.choice(["ERROR", "info", "warning", "audit", 50]),
        "status": rng.choice([200, 404, 500, 503]), "took": f"{rng.randrange(100)}ms", "env": "inner",
        "stream": rng.choice(["stdout", "stderr"])}
    if nested:
        members |= {"req": {"method": rng.choice(["GET", "PUT"]), "peer": {"port": rng.randrange(3)}},
                    "tags": ["a", rng.choice("bc")], "error": rng.choice([None, "timeout"])}
    return {"bytes": rng.randrange(1000)} | {name: value for name, value in members.items() if rng.random() < 0.8}


def generate_query(rng, parser):
    """Returns a query with @ in place of its selector."""
    if rng.random() < 0.3:
        parameters = rng.choice(PARAMETERS[parser])
        names = ", ".join(each.partition("=")[0] for each in parameters.split(", "))
        return f"sum by ({names}) (count_over_time(@ | {parser} {parameters} [1h]))"
    lines = " | ".join(["@", parser, *rng.sample(FILTERS, rng.randrange(3))])
    first, second = rng.sample(LABELS, 2)
    return rng.choice([
        f"sum by ({first}, {second}) (count_over_time({lines} [1h]))",
        f"sum by ({first}) (sum_over_time({lines} | unwrap bytes [1h]))",
        f"count_over_time({lines} | keep {first} [1h])",
        f'{lines} | line_format "{{{{.{first}}}}} {{{{.{second}}}}}"',
        f'sum by (__error__) (count_over_time({lines} | line_format "a{{{{.{first}}}}}" | json [1h]))'])


class LogqlInputs(HttpCase):
    @classmethod
    def flags(cls):
        # With a limit, segments are compressed even if no CPU is idle.
        return ["--groups", "1", "--seal-after", "1s", "--limits-disk", "10GiB"]

    def setUp(self):
        self.rng = random.Random(1)
        self.loki = Loki(self.node, {"Authorization": f"Bearer {self.admin}"})

    def push(self, labels, lines):
        self.loki.push(labels, [(time.time_ns() - 10**9, line) for line in lines])

    def post(self, path, body, headers):
        reply = self.call(path, body, headers, self.admin)
        self.assertEqual(reply.status, 200, reply.body)

    def answer(self, query):
        """Returns the sorted lines, or the value of each series by its labels."""
        end = time.time_ns() + 10**9
        if query.startswith("{"):
            return sorted(line for _, line in self.loki.lines(query, limit=1000, end=end))
        return {tuple(sorted(each["metric"].items())): float(each["value"][1])
                for each in self.loki.get("query", query=query, time=end)["data"]["result"]}

    def phases(self):
        """Yields before and after the segments are compressed."""
        yield
        # A segment of the smallest size is sealed only when it is full.
        self.post("/v1/streams/padding/records", b"padding " * 40_000, {})
        wait_until(self.is_compressed, "compression")
        yield

    def is_compressed(self):
        try:
            files = [path.read_bytes() for path in self.directory.glob("data/groups/*/*.seg")]
        except FileNotFoundError:
            return False
        return all(data.startswith(b"LCOL") or b"outer" not in data for data in files)

    def check_same_answers(self, parser, raw, others):
        queries = [generate_query(self.rng, parser) for _ in range(100)]
        expected = {query: self.answer(query.replace("@", f'{{stream="{raw}"}}')) for query in queries}
        self.assertGreater(sum(map(bool, expected.values())), 50)
        for _ in self.phases():
            for stream in raw, *others:
                for query, wanted in expected.items():
                    # A document has no labels beside its members.
                    if stream not in ("bulk", "otlp") or "env" not in query:
                        query = query.replace("@", f'{{stream="{stream}"}}')
                        self.assertEqual(self.answer(query), wanted, query)

    def test_json_line_answers_the_same_from_every_input(self):
        lines = [json.dumps(generate_members(self.rng, True), separators=(",", ":")) for _ in range(100)]
        text = "".join(line + "\n" for line in lines)
        self.logctl("ingest-rules", "add", "json", "rule*", "| json")
        self.logctl("ingest-rules", "add", "later", "rule*", "| set team=a")
        (self.directory / "app.log").write_text(text)
        self.logctl("follow", self.directory / "app.log", "agent", "--create", "--json", "--once", "-F", "env=outer",
                    "--state-file", self.directory / "state")
        self.logctl("append", "append", "--create", "--json", "-F", "env=outer", input=text)
        self.logctl("append", "copy", "--create", "--records", input=self.logctl("read", "append", "-o", "json").stdout)
        for stream in "raw", "rule":
            self.push({"app": stream, "env": "outer"}, lines)
        self.post("/v1/logs", otlp_json([("otlp", 0, line) for line in lines]), JSON)
        self.post("/es/_bulk", "".join('{"index":{"_index":"bulk"}}\n' + line + "\n" for line in lines).encode(), NDJSON)
        self.post("/v1/streams/http/records?field=env=outer", text.encode(), NDJSON)
        self.check_same_answers("json", "raw", ["agent", "append", "copy", "otlp", "bulk", "http", "rule"])
        self.assertNotIn("origin", self.logctl("read", "append").stdout + str(self.loki.get("labels")))

    def test_logfmt_line_answers_the_same_after_a_rule(self):
        lines = [" ".join(f"{name}={json.dumps(value, ensure_ascii=False)}"
                          for name, value in generate_members(self.rng, False).items()) for _ in range(100)]
        self.logctl("ingest-rules", "add", "logfmt", "pairs-rule", "| logfmt")
        for stream in "pairs", "pairs-rule":
            self.push({"app": stream, "env": "outer"}, lines)
        self.check_same_answers("logfmt", "pairs", ["pairs-rule"])

    def check_label_in_every_form(self, name, lines, label, values):
        self.logctl("ingest-rules", "add", name, name + "-rule", "| json")
        for stream in name, name + "-rule":
            self.push({"app": stream, "env": "outer"}, lines)
        self.logctl("append", name + "-fields", "--create", "--json", "-F", "env=outer", input="\n".join(lines) + "\n")
        query = f'sum by ({label}) (count_over_time({{stream=~"{name}.*"}} | json [1h]))'
        for _ in self.phases():
            self.assertEqual(self.answer(query), {((label, value),): 3 for value in values})

    def test_message_that_is_an_object_has_labels(self):
        self.check_label_in_every_form("object", ['{"message":{"status":404}}'], "message_status", ["404"])

    def test_label_does_not_hide_the_members_of_an_object(self):
        self.check_label_in_every_form("shadow", ['{"msg":"a","env":{"name":"prod"}}'], "env_name", ["prod"])
        self.assertEqual(self.logctl("count", "shadow*", "env.name=prod", "env=outer").stdout, "3\n")

    def test_wrapped_line_has_its_level(self):
        inner = {"error": "ERROR failed", "warn": '{"level":40,"pid":7,"hostname":"a"}',
                 "debug": "level=debug msg=a", "unknown": "no error"}
        lines = [json.dumps({"log": line + "\n", "stream": "stdout"}) for line in inner.values()]
        self.check_label_in_every_form("wrapped", lines, "detected_level", inner)

    def test_plain_text_is_not_json(self):
        self.logctl("ingest-rules", "add", "text", "text-rule", "| json")
        for stream in "text", "text-rule":
            self.push({"app": stream, "level": "info"}, ["failed", '{"msg":"cut', 'a {"msg":"b"}'])
            self.assertEqual(len(self.answer(f'{{app="{stream}"}} | json | __error__="JSONParserErr"')), 3)

    def test_parsers_keep_the_level_and_the_stream_of_the_sender(self):
        self.logctl("ingest-rules", "add", "sent", "sent-rule", "| json")
        sent = []
        for _ in range(60):
            labels = {"level": self.rng.choice(["error", "info", ""]), "stream": self.rng.choice(["stderr", "own", ""]),
                      "app": self.rng.choice(["sent", "sent-rule"]), "env": "outer", "job": "sender"}
            word = self.rng.choice(["error", "DEBUG", "50", "odd"])
            self.push({name: value for name, value in labels.items() if value}, [f'{{"level":"{word}","msg":"<{word}>"}}'])
            sent.append(labels | {"level": labels["level"] or word, "level_extracted": labels["level"] and word,
                                  "stream": labels["stream"] or labels["app"], "stream_extracted": labels["stream"]})

        def check(names, lines, wanted=sent):
            query = f"sum by ({', '.join(names)}) (count_over_time({lines} [1h]))"
            self.assertEqual(self.answer(query), collections.Counter(
                tuple((name, each[name]) for name in names if each[name]) for each in wanted), query)

        for _ in self.phases():
            for parser in "json", "json level", 'regexp "<(?P<level>.*)>"':
                check(["level", "level_extracted", "stream"], '{job="sender"} | ' + parser)
            for names in ["stream"], ["app", "stream"], ["stream", "stream_extracted"]:
                check(names, '{job="sender"}')
                for pattern in "sent", "own", "sent|stderr":
                    wanted = [each for each in sent if {each["app"], each["stream"]} & set(pattern.split("|"))]
                    check(names, f'{{job="sender", stream=~"{pattern}"}}', wanted)
                    check(names, f'{{job="sender"}} | json | stream=~"{pattern}"', wanted)
                check(names, '{stream=~"sent.*"}')
            values = {each["stream"] for each in sent}
            self.assertCountEqual(self.loki.get("label/stream/values", query='{job="sender"}')["data"], values)
            self.assertEqual({each["stream"] for each in self.loki.get("series", match='{job="sender"}')["data"]}, values)

    def test_label_stream_grants_no_access(self):
        self.push({"app": "secret", "stream": "public"}, ["hidden"])
        self.push({"app": "public", "stream": "secret"}, ["shown"])
        reader = Loki(self.node, {"Authorization": "Bearer " + self.add_user("bob", "--read", "public")})
        for pattern in "public", "secret", "public|secret|stderr":
            self.assertEqual([line for _, line in reader.lines(f'{{stream=~"{pattern}"}}')], ["shown"])


class FirstFeatureLevel(HttpCase):
    @classmethod
    def flags(cls):
        """A cluster that is restored from a backup of version 1.0 has its level."""
        for command in (["tar", "--no-same-owner", "-xf", DOCS.resolve().parent / "tests/compatibility/golden/1.0.0/amd64.tar.xz"],
                        [programs() / "logd", "restore", cls.directory / "plain", "--data", "data"]):
            subprocess.run(command, cwd=cls.directory, capture_output=True, check=True)
        return []

    has_users = False

    def test_origin_is_stored_once_the_upgrade_is_finalized(self):
        key = self.add_user("origins", "--admin")

        def append():
            self.logctl("append", "origins", "--create", "--json", input='{"msg":"a"}')
            Loki(self.node, {"Authorization": f"Bearer {key}"}).push({"app": "origins", "level": "info"}, [(time.time_ns(), "b")])

        append()
        self.logctl("cluster", "finalize", "--yes")
        append()
        records = map(json.loads, self.logctl("read", "origins", "-o", "json").stdout.splitlines())
        self.assertEqual([(each["msg"], "origin" in each) for each in records],
                         [("a", False), ("b", False), ("a", True), ("b", True)])


if __name__ == "__main__":
    main()
