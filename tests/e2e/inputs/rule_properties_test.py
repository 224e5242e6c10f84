"""Generated records lose exactly what a rule names, in every input."""

import itertools
import json
import os
import random
import re
import socket
import time

import pytest

from tests.e2e.inputs.senders import syslog_port
from tests.harness import JSON, wait_until
from tests.harness.loki import Loki
from tests.harness.push import PUSH_FORMATS

SEED = int(os.environ.get("LIGNUM_SEED", "1"))
RECORDS = 120
LAST = "the last line"
PARSERS = ("| json", "| logfmt", "| parse", "| json | json from log | logfmt from body | logfmt",
           "| json from msg", '| extract "<pod> <_> <msg>"',
           r'| regexp "(?P<app>\w+) (?P<message>\w+)"')
NUMBERS = itertools.count()


def access_line(target, user="-", agent="curl/8"):
    return (f'192.0.2.7 - {user} [02/Jan/2027:10:00:00 +0000] "GET {target} HTTP/1.1" '
            f'200 2 "-" "{agent}"')


def words_in(value, kind="word"):
    return set(re.findall(kind + r"\d+x", json.dumps(value)))


@pytest.fixture(scope="module")
def node(module_cluster):
    return module_cluster.start_node("--groups", "1", "--syslog-tcp", "127.0.0.1:0",
                                     "--syslog-stream", "s{app}")


@pytest.fixture(autouse=True)
def seed():
    random.seed(SEED)


def word(kind="word"):
    """Returns a word that occurs nowhere else."""
    return f"{kind}{next(NUMBERS)}x"


def dumps(value):
    return json.dumps(value, separators=random.choice([(",", ":"), (", ", ": ")]))


def wrapped(text, depth):
    """Encloses a text as loggers and shippers do."""
    for _ in range(depth):
        text = random.choice([
            dumps({"log": text + "\n", "a": word()}),
            dumps({"event": {"original": [text]}, "a": word()}),
            dumps({"body": text}).replace(r"\\", r"\u005c").replace(r"\"", r"\u0022"),
            f"a={word()} body={json.dumps(text + ' ')} b={word()}",
            f'INFO the 5" disk of {word()} said {text}',
            f"\x1b[32mINFO\x1b[0m {text} {word()}"])
    return text


def add_rules(node, *queries):
    """Returns a new prefix of streams to which the rules apply. A query without stages drops."""
    prefix = word("s")
    for number, query in enumerate(queries):
        node.logctl("ingest-rules", "add", f"{prefix}-{number}", prefix + "*", query,
                    *([] if "|" in query else ["--drop", "--yes"]))
    return prefix


def stored_lines(node, prefix, lines):
    """Sends the lines through each input, and yields its name and the stored records."""
    lines, now = [*lines, LAST], time.time_ns()
    for name, (path, headers, encode) in PUSH_FORMATS.items():
        node.call(path, encode([(prefix + name, now + n, line) for n, line in enumerate(lines)]),
                  headers).ok()
    node.call(f"/es/{prefix}bulk/_bulk", "".join(
        f'{{"create":{{}}}}\n{json.dumps({"message": line})}\n' for line in lines), JSON).ok()
    node.call(f"/v1/streams/{prefix}text/records", "\n".join(lines),
              {"Content-Type": "text/plain"}).ok()
    node.call(f"/v1/streams/{prefix}json/records", [{"msg": line} for line in lines]).ok()
    with socket.create_connection(("127.0.0.1", syslog_port(node, "tcp"))) as connection:
        connection.sendall("".join(f"<14>1 - web1 {prefix[1:]}syslog - - - {line}\n"
                                   for line in lines).encode())
    follow(node, prefix + "agent", lines)
    wait_until(lambda: LAST in str(node.records(prefix + "syslog")), "the last syslog message")
    for name in *PUSH_FORMATS, "bulk", "text", "json", "syslog", "agent":
        yield name, node.records(prefix + name)


def stored_objects(node, prefix, objects):
    """Like stored_lines(), but the members become fields."""
    lines = [json.dumps(each if "body" in each else {"message": "m", **each}) for each in objects]
    node.call(f"/es/{prefix}documents/_bulk",
              "".join(f'{{"create":{{}}}}\n{line}\n' for line in lines), JSON).ok()
    node.call(f"/v1/streams/{prefix}objects/records", "\n".join(lines), JSON).ok()
    follow(node, prefix + "parsed", lines, "--json")
    for name in "documents", "objects", "parsed":
        yield name, node.records(prefix + name)


def follow(node, stream, lines, *flags):
    log = node.cluster.directory / f"{stream}.log"
    log.write_text("\n".join(lines) + "\n")
    node.logctl("follow", log, stream, "--create", "--once", "--state-file",
                log.with_suffix(".state"), *flags)


def expect_words(sent, stored, queries):
    """Every word must have been stored, and no secret."""
    for name, records in stored:
        wrong = words_in(sent) - words_in(records) | words_in(records, "secret")
        examples = [each for each in sent if any(text in str(each) for text in wrong)][:3]
        assert not sorted(wrong)[:3], (name, queries, f"seed {SEED}", examples)


def expect_lines(node, lines, *queries):
    expect_words(lines, stored_lines(node, add_rules(node, *queries), lines), queries)


def expect_objects(node, objects, *queries):
    expect_words(objects, stored_objects(node, add_rules(node, *queries), objects), queries)


def test_filter_drops_the_records_with_the_field_and_no_others(node):
    def line():
        kept, dropped = word(), word("secret")
        pair = random.choice(["?path=/healthz", "(path: /healthz)", "?a&path=/healthz/x",
                              "{'path': '/healthz'}"])
        return random.choice([
            access_line("/healthz", agent=dropped), dumps({"path": "/healthz", "a": dropped}),
            f"a={dropped} path=/healthz",
            access_line("/admin?path=/healthz", agent=f"{kept} path=/healthz"),
            dumps({"spec": {"path": "/healthz"}, "a": kept}),
            *(wrapped(f"ERROR {kept} {pair}", depth) for depth in range(3))])

    for queries in (["path=/healthz"], ["path: /healthz"], ['{path="/healthz"}'],
                    ["| json | logfmt | parse", "path=/healthz"],
                    ["| set kind=probe if (path=/healthz)", "kind=probe"]):
        expect_lines(node, [line() for _ in range(RECORDS)], *queries)


def test_string_in_an_appended_object_has_no_pairs(node):
    expect_lines(node, [f'info: served {{"agent":"a path=/healthz {word()}"}}',
                        f'info: path=/healthz {{"agent":"a={word("secret")}"}}'], "path=/healthz")


def test_senders_field_hides_the_member_of_its_line(node):
    expect_objects(node, [
        {"namespace": "shop", "message": json.dumps({"namespace": "test", "a": word()})},
        {"namespace": "test", "message": word("secret")}], '{namespace="test"}')


def test_name_may_be_spelled_as_its_label(node):
    def member(name, value):
        spellings = [{f"k8s.pod.{name}": value}, {"k8s": {"pod": {name: value}}},
                     {"k8s": {f"pod/{name}": value}}]
        return random.choice(spellings)

    objects = [member(*random.choice([("name", word("secret")), ("uid", word())]))
               for _ in range(RECORDS)]
    for queries in (['{k8s_pod_name=~"secret.*"}'], ["| fields -k8s_pod_name"],
                    [r'| mask "k8s_pod_name=(\S+)"'], ["| rename k8s_pod_name as p", "p:*"],
                    ['| extract "secret<p>" from k8s_pod_name', "p:*"]):
        expect_objects(node, objects, *queries)
        expect_lines(node, [dumps(each) for each in objects], *queries)


def test_senders_field_hides_its_label_in_the_line(node):
    objects = [
        {"service.name": "gateway", "message": f"ERROR {word()} is down service_name=probe"},
        {"service.name": "gateway", "message": dumps({"service_name": "probe", "a": word()})},
        {"service.name": "probe", "message": word("secret")}]
    expect_objects(node, objects, '{service_name="probe"}')
    for field, name in ("service-name", "service-name"), ("otel_scope_name", "scope_name"):
        objects = [{field: "gateway", "message": dumps({name: "probe", "a": word()})},
                   {field: "probe", "message": word("secret")}]
        expect_objects(node, objects, f"{name}=probe")


def test_filter_finds_the_members_that_became_the_level_and_the_message(node):
    for name, query in (("severity", "severity!=ERROR"), ("levelname", "levelname=DEBUG"),
                        ("log.level", '{log_level!="ERROR"}')):
        expect_objects(node, [{name: "ERROR", "a": word()}, {name: "DEBUG", "a": word("secret")}],
                       query)
    objects = [{"body": "paid", "pin": word()}, {"body": "login", "pin": word("secret")}]
    for query in "body!=paid", "body=login | fields -pin":
        expect_objects(node, objects, query)


def test_filter_knows_the_labels_that_logql_derives(node):
    def scope(name, number, text, body):
        return {"scope": {"name": name}, "logRecords": [
            {"severityNumber": number, "severityText": text, "body": {"stringValue": body}}]}

    for query in ('{severity_text!="ERROR"}', '{severity_text="debug"}', "severity_number<9",
                  '{scope_name!="audit"}', '{scope_name="pool"}'):
        stream = add_rules(node, query)
        resource = {"attributes": [{"key": "service.name", "value": {"stringValue": stream}}]}
        scopes = [scope("audit", 17, "ERROR", word()), scope("pool", 5, "DEBUG", word("secret"))]
        node.call("/v1/logs", {"resourceLogs": [{"resource": resource, "scopeLogs": scopes}]}).ok()
        expect_words(scopes, [("otlp", node.records(stream))], query)


def parsable_line():
    names = random.choices(["msg", "message", "level", "key", "app", "pod", "host", "time", word()],
                           k=4)
    values = [word(), f"{word()} {word()}", {word(): []}, [{word(): {}}, word()], None]
    members = [(name, values.pop(random.randrange(len(values)))) for name in names]
    text = random.choice([
        "{" + ",".join(f'"{name}":{dumps(value)}' for name, value in members) + "}",
        " ".join(f"{name}={json.dumps(str(value))}" for name, value in members),
        " ".join(f"{name}={value}" for name, value in members), access_line("/" + word())])
    return wrapped(text, random.choice([0, 0, 1, 2]))


def test_parser_loses_no_word(node):
    for query in PARSERS:
        expect_lines(node, [parsable_line() for _ in range(RECORDS)], query)


def test_parser_overwrites_nothing_that_the_sender_set(node):
    for query in PARSERS:
        stream = add_rules(node, query)
        lines = [parsable_line() for _ in range(RECORDS)]
        lines += ['{"level":"debug"}', "level=debug msg=m"]
        labels = {"app": stream, "pod": "own", "level": "warn"}
        Loki(node).push(labels, [(0, line) for line in lines])
        stored = [(each["fields"]["app"], each["fields"]["pod"], each["level"])
                  for each in node.records(stream)]
        assert (len(stored), set(stored)) == (len(lines), {tuple(labels.values())}), query


def test_object_with_the_name_of_a_field_can_be_removed(node):
    line = dumps({"msg": word(), "user": {"email": word("secret")}})
    expect_objects(node, [{"user": "own", "message": line}], "| json", "| fields -user")


def test_quoted_level_does_not_get_an_error_dropped(node):
    expect_lines(node, [f'ERROR {word()} said {{"level":"debug"}}',
                        f"ERROR {word()} cannot set level=debug"],
                 "| json | logfmt", "level=debug")


def test_parser_in_a_search_keeps_a_level_that_was_a_number(node):
    levels = random.choices([30, 50, "info", "error"], k=RECORDS)
    lines = [dumps({"level": level, "pid": 7, "hostname": "a", "msg": "m"}) for level in levels]
    node.logctl("append", "pino", "--create", stdin="\n".join(lines))
    errors = node.logctl("read", "pino", "| json | where level:error", "-o", "cat")
    assert len(errors.splitlines()) == levels.count(50) + levels.count("error")


def line_with_secret():
    token, kept = word("secret"), word()
    phrase = token + random.choice([" ", '" ', "\\ ", ", ", "} ", "ä", "\n"]) + word("secret")
    phrase = random.choice(["", " ", ";"]) + phrase
    value = random.choice([phrase, [token], {"old": token}])
    return wrapped(random.choice([
        dumps({"user": value, "a": kept}), dumps({"a": kept, "b": [{"c": {"user": value}}]}),
        dumps({"user": value, "a": kept}).replace("user", r"us\u0065r"),
        dumps({"user": value, "a": kept})[:-2],
        f"login user={token} a={kept}", f"user={json.dumps(phrase)} a={kept}",
        f"GET /?a={kept}&user={token} ok",
        f"\x1b[36muser\x1b[0m={token} a={kept}",
        f"\x1b[2muser=\x1b[0m{json.dumps(phrase)} a={kept}",
        repr({"user": value, "a": kept}), f"{{ user: {phrase!r}, a: '{kept}' }}",
        f"Login(a={kept}, user={phrase!r}) ok",
        repr({"user": phrase.strip().encode(), "a": kept}),
        f"Login {{ user: Some({json.dumps(phrase.strip(' ;'))}), a: {kept} }}",
    ]), random.randrange(4))


def test_no_value_of_a_hidden_name_is_stored(node):
    for queries in ([r'| mask "user=(\S+)"'], [r'| mask "user=\S+"'], ["| fields -user"],
                    ["| json | logfmt | fields -user"], ["| json", r'| mask "(?i)\bUSER=(\S+)"']):
        lines = [line_with_secret() for _ in range(RECORDS)]
        lines.append(access_line("/" + word(), user=word("secret")))
        expect_lines(node, lines, *queries)
        expect_objects(node, [{"user": {"a": word("secret")}, "event": {"original": line},
                               "message": line} for line in lines], *queries)


def test_member_that_became_the_message_is_hidden_by_its_name(node):
    for query in "| fields -body", r'| mask "body=(\S+)"':
        expect_objects(node, [{"a": word(), "body": body}
                              for body in (word("secret"), {"b": word("secret")})], query)
    expect_objects(node, [{"body": {"a": word(), "pin": word("secret")}}], "| fields -body.pin")
    expect_objects(node, [{"message": word(), "age": word("secret")}], r'| mask "age=(\S+)"')


def test_removed_name_is_hidden_in_printed_objects(node):
    expect_lines(node,
                 [f'm="map[a:{word()} user:{word("secret")}]"', f"    user: {word('secret')},",
                  f"    no such user: {word()}"], "| fields -user")


def test_pattern_reaches_a_value_in_a_later_string(node):
    expect_lines(node, [f'{word()} ran ["--user","{word("secret")}"]'], '| mask "user.*"')


def test_masked_access_line_keeps_its_other_fields(node):
    stream = add_rules(node, "| fields -client_ip, -user, -query_string, -user_agent")
    node.call(f"/v1/streams/{stream}/records", access_line("/cart?token=7", user="ann")).ok()
    assert node.logctl("read", stream, "status<300 path=/cart", "-o", "cat") == \
        access_line("/cart?***", user="***", agent="***").replace("192.0.2.7", "***") + "\n"


def test_erase_spares_the_matches_that_are_only_text(node):
    others = ["GET /friends?id=7", "GET /likes?id=7", "id=8"]
    node.logctl("append", "erased", "--create", stdin="\n".join(["id=7 logged in", *others]))
    for flag in "--dry-run", "--yes":
        done = node.run_logctl("erase", "erased", "id=7", flag)
        assert done.returncode == 0 and "spared 2 records" in done.stderr
        assert "/friends" in done.stderr and "/friends" not in done.stdout
    assert sorted(node.logctl("read", "erased", "-o", "cat").splitlines()) == others
    assert "matches by a field" in node.run_logctl("erase", "erased", "id=7", "--yes").stderr
    node.logctl("erase", "erased", "--query", '"id=7"', "--yes")
    assert node.logctl("read", "erased", "-o", "cat") == "id=8\n"


def test_erase_finds_a_member_of_a_json_line_in_parts(node):
    parts = [{"msg": text, "fields": {"partial_id": name, "partial_ordinal": str(number),
                                      "partial_last": str(number == 2).lower()}}
             for name, start in [("own", '{"id":7,"url":"/'), ("other", '{"id":8,"url":"/?id=7&')]
             for number, text in [(1, start), (2, 'a"}')]]
    node.logctl("append", "parts", "--create", "--records",
                stdin="".join(json.dumps(each) + "\n" for each in parts))
    node.logctl("erase", "parts", "id=7", "--yes")
    assert [each["fields"]["partial_id"] for each in node.logctl_json("read", "parts")] == \
        ["other", "other"]


def test_erase_needs_both_ends_of_a_level_range(node):
    node.logctl("append", "levels", "--create", stdin="DEBUG a\nINFO b\nFATAL c\n")
    assert "debug..debug" in node.logctl_error("erase", "levels", "-l", "debug", "--yes", code=2)
    for level in "debug..debug", "fatal":
        node.logctl("erase", "levels", "-l", level, "--yes")
    assert node.logctl("read", "levels", "-o", "cat") == "INFO b\n"
