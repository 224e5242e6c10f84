"""LogQL answers the same for every input, and whether or not Lignum has parsed a line."""

import collections
import json
import random
import time

import pytest

from tests.harness import JSON, ROOT, bearer, output_of, wait_until
from tests.harness.loki import Loki
from tests.harness.push import otlp_json
from tests.server.http.nodes import start_with_admin

NDJSON = {"Content-Type": "application/x-ndjson"}
FILTERS = ['__error__=""', "status>=500", 'level="ERROR"', 'level=~"warn.*|50"', 'severity!="info"',
           'msg=~".*failed.*"', 'message!=""', 'req_method="GET"', 'error!=""', "took>50ms",
           'stream="stderr"', 'user=""']
LABELS = ["status", "level", "severity", "msg", "message", "req_method", "req_peer_port", "error",
          "user", "stream_extracted", "env", "env_extracted", "__error__"]
PARAMETERS = {"json": ['x="status"', 'x="req.peer.port"',
                       'x="tags[1]"', 'x="msg"', 'x="level"', 'x="error"', 'x="absent.name"',
                       'x="req"', 'req="req.method", x="req.peer"', "status", "level", "message"],
              "logfmt": ['x="status"', 'x="msg"', 'x="level"', 'x="absent"', "status", "msg"]}


def generate_members(rng, nested):
    members = {
        rng.choice(["msg", "message"]):
            rng.choice(["failed", 'login "a" failed user=bob', "{main} started", "größe"]),
        rng.choice(["level", "level", "severity"]):
            rng.choice(["ERROR", "info", "warning", "audit", 50]),
        "status": rng.choice([200, 404, 500, 503]), "took": f"{rng.randrange(100)}ms",
        "env": "inner", "stream": rng.choice(["stdout", "stderr"])}
    if nested:
        members |= {"req": {"method": rng.choice(["GET", "PUT"]),
                            "peer": {"port": rng.randrange(3)}},
                    "tags": ["a", rng.choice("bc")], "error": rng.choice([None, "timeout"])}
    return {"bytes": rng.randrange(1000)} | {name: value for name, value in members.items()
                                             if rng.random() < 0.8}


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
        f'sum by (__error__) (count_over_time({lines} | line_format "a{{{{.{first}}}}}" '
        '| json [1h]))'])


@pytest.fixture(scope="module")
def node(module_cluster):
    # With a limit, segments are compressed even if no CPU is idle.
    return start_with_admin(module_cluster, "--groups", "1", "--seal-after", "1s",
                            "--limits-disk", "10GiB")


@pytest.fixture
def loki(node, admin):
    return Loki(node, bearer(admin))


@pytest.fixture
def rng():
    return random.Random(1)


def push(loki, labels, lines):
    loki.push(labels, [(time.time_ns() - 10**9, line) for line in lines])


def post(node, path, body, headers):
    reply = node.call(path, body, headers, key=node.cluster.admin.key)
    assert reply.status == 200, reply.body


def answer(loki, query):
    """Returns the sorted lines, or the value of each series by its labels."""
    end = time.time_ns() + 10**9
    if query.startswith("{"):
        return sorted(line for _, line in loki.lines(query, limit=1000, end=end))
    return {tuple(sorted(each["metric"].items())): float(each["value"][1])
            for each in loki.get("query", query=query, time=end)["data"]["result"]}


def phases(node):
    """Yields before and after the segments are compressed."""
    yield
    # A segment of the smallest size is sealed only when it is full.
    post(node, "/v1/streams/padding/records", b"padding " * 40_000, {})
    wait_until(lambda: is_compressed(node), "compression")
    yield


def is_compressed(node):
    try:
        files = [path.read_bytes() for path in node.data.glob("groups/*/*.seg")]
    except FileNotFoundError:
        return False
    return all(data.startswith(b"LCOL") or b"outer" not in data for data in files)


def check_same_answers(node, loki, rng, parser, raw, others):
    queries = [generate_query(rng, parser) for _ in range(100)]
    expected = {query: answer(loki, query.replace("@", f'{{stream="{raw}"}}')) for query in queries}
    assert sum(map(bool, expected.values())) > 50
    for _ in phases(node):
        for stream in raw, *others:
            for query, wanted in expected.items():
                # A document has no labels beside its members.
                if stream not in ("bulk", "otlp") or "env" not in query:
                    query = query.replace("@", f'{{stream="{stream}"}}')
                    assert answer(loki, query) == wanted, query


def check_label_in_every_form(node, loki, name, lines, label, values):
    node.logctl("ingest-rules", "add", name, name + "-rule", "| json")
    for stream in name, name + "-rule":
        push(loki, {"app": stream, "env": "outer"}, lines)
    node.logctl("append", name + "-fields", "--create", "--json", "-F", "env=outer",
                stdin="\n".join(lines) + "\n")
    query = f'sum by ({label}) (count_over_time({{stream=~"{name}.*"}} | json [1h]))'
    for _ in phases(node):
        assert answer(loki, query) == {((label, value),): 3 for value in values}


@pytest.mark.slow
def test_json_line_answers_the_same_from_every_input(node, loki, rng):
    lines = [json.dumps(generate_members(rng, True), separators=(",", ":")) for _ in range(100)]
    text = "".join(line + "\n" for line in lines)
    node.logctl("ingest-rules", "add", "json", "rule*", "| json")
    node.logctl("ingest-rules", "add", "later", "rule*", "| set team=a")
    (node.directory / "app.log").write_text(text)
    node.logctl("follow", node.directory / "app.log", "agent", "--create", "--json", "--once", "-F",
                "env=outer", "--state-file", node.directory / "state")
    node.logctl("append", "append", "--create", "--json", "-F", "env=outer", stdin=text)
    node.logctl("append", "copy", "--create", "--records",
                stdin=node.logctl("read", "append", "-o", "json"))
    for stream in "raw", "rule":
        push(loki, {"app": stream, "env": "outer"}, lines)
    post(node, "/v1/logs", otlp_json([("otlp", 0, line) for line in lines]), JSON)
    post(node, "/es/_bulk",
         "".join('{"index":{"_index":"bulk"}}\n' + line + "\n" for line in lines).encode(), NDJSON)
    post(node, "/v1/streams/http/records?field=env=outer", text.encode(), NDJSON)
    check_same_answers(node, loki, rng, "json", "raw",
                       ["agent", "append", "copy", "otlp", "bulk", "http", "rule"])
    assert "origin" not in node.logctl("read", "append") + str(loki.get("labels"))


def test_logfmt_line_answers_the_same_after_a_rule(node, loki, rng):
    lines = [" ".join(f"{name}={json.dumps(value, ensure_ascii=False)}"
                      for name, value in generate_members(rng, False).items()) for _ in range(100)]
    node.logctl("ingest-rules", "add", "logfmt", "pairs-rule", "| logfmt")
    for stream in "pairs", "pairs-rule":
        push(loki, {"app": stream, "env": "outer"}, lines)
    check_same_answers(node, loki, rng, "logfmt", "pairs", ["pairs-rule"])


@pytest.mark.slow
def test_message_that_is_an_object_has_labels(node, loki):
    check_label_in_every_form(node, loki, "object", ['{"message":{"status":404}}'],
                              "message_status", ["404"])


def test_label_does_not_hide_the_members_of_an_object(node, loki):
    check_label_in_every_form(node, loki, "shadow", ['{"msg":"a","env":{"name":"prod"}}'],
                              "env_name", ["prod"])
    assert node.logctl("count", "shadow*", "env.name=prod", "env=outer") == "3\n"


@pytest.mark.slow
def test_wrapped_line_has_its_level(node, loki):
    inner = {"error": "ERROR failed", "warn": '{"level":40,"pid":7,"hostname":"a"}',
             "debug": "level=debug msg=a", "unknown": "no error"}
    lines = [json.dumps({"log": line + "\n", "stream": "stdout"}) for line in inner.values()]
    check_label_in_every_form(node, loki, "wrapped", lines, "detected_level", inner)


def test_plain_text_is_not_json(node, loki):
    node.logctl("ingest-rules", "add", "text", "text-rule", "| json")
    for stream in "text", "text-rule":
        push(loki, {"app": stream, "level": "info"}, ["failed", '{"msg":"cut', 'a {"msg":"b"}'])
        assert len(answer(loki, f'{{app="{stream}"}} | json | __error__="JSONParserErr"')) == 3


def test_parsers_keep_the_level_and_the_stream_of_the_sender(node, loki, rng):
    node.logctl("ingest-rules", "add", "sent", "sent-rule", "| json")
    sent = []
    for _ in range(60):
        labels = {"level": rng.choice(["error", "info", ""]),
                  "stream": rng.choice(["stderr", "own", ""]),
                  "app": rng.choice(["sent", "sent-rule"]), "env": "outer", "job": "sender"}
        word = rng.choice(["error", "DEBUG", "50", "odd"])
        push(loki, {name: value for name, value in labels.items() if value},
             [f'{{"level":"{word}","msg":"<{word}>"}}'])
        sent.append(labels | {"level": labels["level"] or word, "level_extracted": labels["level"]
                              and word, "stream": labels["stream"] or labels["app"],
                              "stream_extracted": labels["stream"]})

    def check(names, lines, wanted=sent):
        query = f"sum by ({', '.join(names)}) (count_over_time({lines} [1h]))"
        assert answer(loki, query) == \
            collections.Counter(tuple((name, each[name]) for name in names if each[name])
                                for each in wanted), query

    for _ in phases(node):
        for parser in "json", "json level", 'regexp "<(?P<level>.*)>"':
            check(["level", "level_extracted", "stream"], '{job="sender"} | ' + parser)
        for names in ["stream"], ["app", "stream"], ["stream", "stream_extracted"]:
            check(names, '{job="sender"}')
            for pattern in "sent", "own", "sent|stderr":
                wanted = [each for each in sent
                          if {each["app"], each["stream"]} & set(pattern.split("|"))]
                check(names, f'{{job="sender", stream=~"{pattern}"}}', wanted)
                check(names, f'{{job="sender"}} | json | stream=~"{pattern}"', wanted)
            check(names, '{stream=~"sent.*"}')
        values = {each["stream"] for each in sent}
        assert sorted(loki.get("label/stream/values", query='{job="sender"}')["data"]) == \
            sorted(values)
        assert {each["stream"] for each in loki.get("series", match='{job="sender"}')["data"]} == \
            values


def test_label_stream_grants_no_access(node, loki):
    push(loki, {"app": "secret", "stream": "public"}, ["hidden"])
    push(loki, {"app": "public", "stream": "secret"}, ["shown"])
    reader = Loki(node, bearer(node.add_user("bob", "--read", "public").key))
    for pattern in "public", "secret", "public|secret|stderr":
        assert [line for _, line in reader.lines(f'{{stream=~"{pattern}"}}')] == ["shown"]


def test_origin_is_stored_once_the_upgrade_is_finalized(cluster):
    # A cluster that is restored from a backup of version 1.0 has its level.
    archive = ROOT / "tests/compatibility/golden/1.0.0/amd64.tar.xz"
    output_of(cluster.run("tar", "--no-same-owner", "-xf", archive))
    node = cluster.add_node(name="restored")
    output_of(cluster.run(node.program, "restore", cluster.directory / "plain", "--data",
                          node.data))
    node.start()
    key = node.add_user("origins", "--admin").key

    def append():
        node.logctl("append", "origins", "--create", "--json", stdin='{"msg":"a"}')
        Loki(node, bearer(key)).push({"app": "origins", "level": "info"}, [(time.time_ns(), "b")])

    append()
    node.logctl("cluster", "finalize", "--yes")
    append()
    records = node.logctl_json("read", "origins")
    assert [(each["msg"], "origin" in each) for each in records] == \
        [("a", False), ("b", False), ("a", True), ("b", True)]
