#!/usr/bin/env -S python3 -B
"""Sends generated records through every input, and checks that they lose exactly what a rule names.

    [LIGNUM_SEED=N] tests/e2e/inputs/rule_properties_test.py build/dev/bin
"""

import itertools
import json
import os
import random
import re
import socket
import time

from input_case import InputCase, main, syslog_port
from http_case import JSON, LOKI_PUSH, PUSH_FORMATS, wait_until

SEED = int(os.environ.get("LIGNUM_SEED", "1"))
RECORDS = 120
LAST = "the last line"


def access_line(target, user="-", agent="curl/8"):
    return f'192.0.2.7 - {user} [02/Jan/2027:10:00:00 +0000] "GET {target} HTTP/1.1" 200 2 "-" "{agent}"'


def words_in(value, kind="word"):
    return set(re.findall(kind + r"\d+x", json.dumps(value)))


class Properties(InputCase):
    has_users = False
    numbers = itertools.count()

    @classmethod
    def flags(cls):
        return ["--groups", "1", "--syslog-tcp", "127.0.0.1:0", "--syslog-stream", "s{app}"]

    def setUp(self):
        self.random = random.Random(SEED)

    def word(self, kind="word"):
        """Returns a word that occurs nowhere else."""
        return f"{kind}{next(self.numbers)}x"

    def json(self, value):
        return json.dumps(value, separators=self.random.choice([(",", ":"), (", ", ": ")]))

    def wrapped(self, text, depth):
        """Encloses a text as loggers and shippers do."""
        for _ in range(depth):
            text = self.random.choice([
                self.json({"log": text + "\n", "a": self.word()}),
                self.json({"event": {"original": [text]}, "a": self.word()}),
                self.json({"body": text}).replace(r"\\", r"\u005c").replace(r"\"", r"\u0022"),
                f"a={self.word()} body={json.dumps(text + ' ')} b={self.word()}",
                f'INFO the 5" disk of {self.word()} said {text}',
                f"\x1b[32mINFO\x1b[0m {text} {self.word()}"])
        return text

    def post(self, path, body, headers=None):
        reply = self.call(path, body, headers)
        self.assertLess(reply.status, 300, reply.body)

    def add_rules(self, *queries):
        """Returns a new prefix of streams to which the rules apply. A query without stages drops."""
        prefix = self.word("s")
        for number, query in enumerate(queries):
            self.logctl("ingest-rules", "add", f"{prefix}-{number}", prefix + "*", query,
                        *([] if "|" in query else ["--drop", "--yes"]))
        return prefix

    def stored_lines(self, prefix, lines):
        """Sends the lines through each input, and yields its name and the stored records."""
        lines, now = [*lines, LAST], time.time_ns()
        for name, (path, headers, encode) in PUSH_FORMATS.items():
            self.post(path, encode([(prefix + name, now + n, line) for n, line in enumerate(lines)]), headers)
        self.post(f"/es/{prefix}bulk/_bulk", "".join(f'{{"create":{{}}}}\n{json.dumps({"message": line})}\n' for line in lines), JSON)
        self.post(f"/v1/streams/{prefix}text/records", "\n".join(lines), {"Content-Type": "text/plain"})
        self.post(f"/v1/streams/{prefix}json/records", json.dumps([{"msg": line} for line in lines]), JSON)
        with socket.create_connection(("127.0.0.1", syslog_port(self.node, "tcp"))) as connection:
            connection.sendall("".join(f"<14>1 - web1 {prefix[1:]}syslog - - - {line}\n" for line in lines).encode())
        self.follow(prefix + "agent", lines)
        wait_until(lambda: LAST in str(self.records(prefix + "syslog")), "the last syslog message")
        for name in *PUSH_FORMATS, "bulk", "text", "json", "syslog", "agent":
            yield name, self.records(prefix + name)

    def stored_objects(self, prefix, objects):
        """Like stored_lines(), but the members become fields."""
        lines = [json.dumps(each if "body" in each else {"message": "m", **each}) for each in objects]
        self.post(f"/es/{prefix}documents/_bulk", "".join(f'{{"create":{{}}}}\n{line}\n' for line in lines), JSON)
        self.post(f"/v1/streams/{prefix}objects/records", "\n".join(lines), JSON)
        self.follow(prefix + "parsed", lines, "--json")
        for name in "documents", "objects", "parsed":
            yield name, self.records(prefix + name)

    def follow(self, stream, lines, *flags):
        log = self.directory / f"{stream}.log"
        log.write_text("\n".join(lines) + "\n")
        self.logctl("follow", log, stream, "--create", "--once", "--state-file", log.with_suffix(".state"), *flags)

    def expect_words(self, sent, stored, queries):
        """Every word must have been stored, and no secret."""
        for name, records in stored:
            wrong = words_in(sent) - words_in(records) | words_in(records, "secret")
            with self.subTest(input=name, rules=queries, seed=SEED):
                self.assertFalse(sorted(wrong)[:3], [each for each in sent if any(word in str(each) for word in wrong)][:3])

    def expect_lines(self, lines, *queries):
        self.expect_words(lines, self.stored_lines(self.add_rules(*queries), lines), queries)

    def expect_objects(self, objects, *queries):
        self.expect_words(objects, self.stored_objects(self.add_rules(*queries), objects), queries)

    def test_filter_drops_the_records_with_the_field_and_no_others(self):
        def line():
            kept, dropped = self.word(), self.word("secret")
            pair = self.random.choice(["?path=/healthz", "(path: /healthz)", "?a&path=/healthz/x", "{'path': '/healthz'}"])
            return self.random.choice([
                access_line("/healthz", agent=dropped), self.json({"path": "/healthz", "a": dropped}), f"a={dropped} path=/healthz",
                access_line("/admin?path=/healthz", agent=f"{kept} path=/healthz"),
                self.json({"spec": {"path": "/healthz"}, "a": kept}),
                *(self.wrapped(f"ERROR {kept} {pair}", depth) for depth in range(3))])

        for queries in (["path=/healthz"], ["path: /healthz"], ['{path="/healthz"}'], ["| json | logfmt | parse", "path=/healthz"],
                        ["| set kind=probe if (path=/healthz)", "kind=probe"]):
            self.expect_lines([line() for _ in range(RECORDS)], *queries)

    def test_string_in_an_appended_object_has_no_pairs(self):
        self.expect_lines([f'info: served {{"agent":"a path=/healthz {self.word()}"}}',
                           f'info: path=/healthz {{"agent":"a={self.word("secret")}"}}'], "path=/healthz")

    def test_senders_field_hides_the_member_of_its_line(self):
        self.expect_objects([{"namespace": "shop", "message": json.dumps({"namespace": "test", "a": self.word()})},
                             {"namespace": "test", "message": self.word("secret")}], '{namespace="test"}')

    def test_name_may_be_spelled_as_its_label(self):
        def member(name, value):
            spellings = [{f"k8s.pod.{name}": value}, {"k8s": {"pod": {name: value}}}, {"k8s": {f"pod/{name}": value}}]
            return self.random.choice(spellings)

        objects = [member(*self.random.choice([("name", self.word("secret")), ("uid", self.word())])) for _ in range(RECORDS)]
        for queries in (['{k8s_pod_name=~"secret.*"}'], ["| fields -k8s_pod_name"], [r'| mask "k8s_pod_name=(\S+)"'],
                        ["| rename k8s_pod_name as p", "p:*"], ['| extract "secret<p>" from k8s_pod_name', "p:*"]):
            self.expect_objects(objects, *queries)
            self.expect_lines([self.json(each) for each in objects], *queries)

    def test_senders_field_hides_its_label_in_the_line(self):
        objects = [{"service.name": "gateway", "message": f"ERROR {self.word()} is down service_name=probe"},
                   {"service.name": "gateway", "message": self.json({"service_name": "probe", "a": self.word()})},
                   {"service.name": "probe", "message": self.word("secret")}]
        self.expect_objects(objects, '{service_name="probe"}')
        for field, name in ("service-name", "service-name"), ("otel_scope_name", "scope_name"):
            objects = [{field: "gateway", "message": self.json({name: "probe", "a": self.word()})},
                       {field: "probe", "message": self.word("secret")}]
            self.expect_objects(objects, f"{name}=probe")

    def test_filter_finds_the_members_that_became_the_level_and_the_message(self):
        for name, query in (("severity", "severity!=ERROR"), ("levelname", "levelname=DEBUG"),
                            ("log.level", '{log_level!="ERROR"}')):
            self.expect_objects([{name: "ERROR", "a": self.word()}, {name: "DEBUG", "a": self.word("secret")}], query)
        objects = [{"body": "paid", "pin": self.word()}, {"body": "login", "pin": self.word("secret")}]
        for query in "body!=paid", "body=login | fields -pin":
            self.expect_objects(objects, query)

    def test_filter_knows_the_labels_that_logql_derives(self):
        def scope(name, number, text, body):
            return {"scope": {"name": name},
                    "logRecords": [{"severityNumber": number, "severityText": text, "body": {"stringValue": body}}]}

        for query in ('{severity_text!="ERROR"}', '{severity_text="debug"}', "severity_number<9",
                      '{scope_name!="audit"}', '{scope_name="pool"}'):
            stream = self.add_rules(query)
            resource = {"attributes": [{"key": "service.name", "value": {"stringValue": stream}}]}
            scopes = [scope("audit", 17, "ERROR", self.word()), scope("pool", 5, "DEBUG", self.word("secret"))]
            self.post("/v1/logs", json.dumps({"resourceLogs": [{"resource": resource, "scopeLogs": scopes}]}), JSON)
            self.expect_words(scopes, [("otlp", self.records(stream))], query)

    def parsable_line(self):
        names = self.random.choices(["msg", "message", "level", "key", "app", "pod", "host", "time", self.word()], k=4)
        values = [self.word(), f"{self.word()} {self.word()}", {self.word(): []}, [{self.word(): {}}, self.word()], None]
        members = [(name, values.pop(self.random.randrange(len(values)))) for name in names]
        text = self.random.choice(["{" + ",".join(f'"{name}":{self.json(value)}' for name, value in members) + "}",
                                   " ".join(f"{name}={json.dumps(str(value))}" for name, value in members),
                                   " ".join(f"{name}={value}" for name, value in members), access_line("/" + self.word())])
        return self.wrapped(text, self.random.choice([0, 0, 1, 2]))

    PARSERS = ("| json", "| logfmt", "| parse", "| json | json from log | logfmt from body | logfmt", "| json from msg",
               '| extract "<pod> <_> <msg>"', r'| regexp "(?P<app>\w+) (?P<message>\w+)"')

    def test_parser_loses_no_word(self):
        for query in self.PARSERS:
            self.expect_lines([self.parsable_line() for _ in range(RECORDS)], query)

    def test_parser_overwrites_nothing_that_the_sender_set(self):
        for query in self.PARSERS:
            stream = self.add_rules(query)
            lines = [self.parsable_line() for _ in range(RECORDS)] + ['{"level":"debug"}', "level=debug msg=m"]
            labels = {"app": stream, "pod": "own", "level": "warn"}
            self.post(LOKI_PUSH, json.dumps({"streams": [{"stream": labels, "values": [["0", line] for line in lines]}]}), JSON)
            stored = [(each["fields"]["app"], each["fields"]["pod"], each["level"]) for each in self.records(stream)]
            self.assertEqual((len(stored), set(stored)), (len(lines), {tuple(labels.values())}), query)

    def test_object_with_the_name_of_a_field_can_be_removed(self):
        line = self.json({"msg": self.word(), "user": {"email": self.word("secret")}})
        self.expect_objects([{"user": "own", "message": line}], "| json", "| fields -user")

    def test_quoted_level_does_not_get_an_error_dropped(self):
        self.expect_lines([f'ERROR {self.word()} said {{"level":"debug"}}', f"ERROR {self.word()} cannot set level=debug"],
                          "| json | logfmt", "level=debug")

    def test_parser_in_a_search_keeps_a_level_that_was_a_number(self):
        levels = self.random.choices([30, 50, "info", "error"], k=RECORDS)
        lines = [self.json({"level": level, "pid": 7, "hostname": "a", "msg": "m"}) for level in levels]
        self.logctl("append", "pino", "--create", input="\n".join(lines))
        errors = self.logctl("read", "pino", "| json | where level:error", "-o", "cat").stdout
        self.assertEqual(len(errors.splitlines()), levels.count(50) + levels.count("error"))

    def line_with_secret(self):
        token, kept = self.word("secret"), self.word()
        phrase = token + self.random.choice([" ", '" ', "\\ ", ", ", "} ", "ä", "\n"]) + self.word("secret")
        phrase = self.random.choice(["", " ", ";"]) + phrase
        value = self.random.choice([phrase, [token], {"old": token}])
        return self.wrapped(self.random.choice([
            self.json({"user": value, "a": kept}), self.json({"a": kept, "b": [{"c": {"user": value}}]}),
            self.json({"user": value, "a": kept}).replace("user", r"us\u0065r"), self.json({"user": value, "a": kept})[:-2],
            f"login user={token} a={kept}", f"user={json.dumps(phrase)} a={kept}", f"GET /?a={kept}&user={token} ok",
            f"\x1b[36muser\x1b[0m={token} a={kept}", f"\x1b[2muser=\x1b[0m{json.dumps(phrase)} a={kept}",
            repr({"user": value, "a": kept}), f"{{ user: {phrase!r}, a: '{kept}' }}", f"Login(a={kept}, user={phrase!r}) ok",
            repr({"user": phrase.strip().encode(), "a": kept}), f"Login {{ user: Some({json.dumps(phrase.strip(' ;'))}), a: {kept} }}",
        ]), self.random.randrange(4))

    def test_no_value_of_a_hidden_name_is_stored(self):
        for queries in ([r'| mask "user=(\S+)"'], [r'| mask "user=\S+"'], ["| fields -user"], ["| json | logfmt | fields -user"],
                        ["| json", r'| mask "(?i)\bUSER=(\S+)"']):
            lines = [self.line_with_secret() for _ in range(RECORDS)]
            lines.append(access_line("/" + self.word(), user=self.word("secret")))
            self.expect_lines(lines, *queries)
            self.expect_objects([{"user": {"a": self.word("secret")}, "event": {"original": line}, "message": line}
                                 for line in lines], *queries)

    def test_member_that_became_the_message_is_hidden_by_its_name(self):
        for query in "| fields -body", r'| mask "body=(\S+)"':
            self.expect_objects([{"a": self.word(), "body": body} for body in (self.word("secret"), {"b": self.word("secret")})], query)
        self.expect_objects([{"body": {"a": self.word(), "pin": self.word("secret")}}], "| fields -body.pin")
        self.expect_objects([{"message": self.word(), "age": self.word("secret")}], r'| mask "age=(\S+)"')

    def test_removed_name_is_hidden_in_printed_objects(self):
        self.expect_lines([f'm="map[a:{self.word()} user:{self.word("secret")}]"', f"    user: {self.word('secret')},",
                           f"    no such user: {self.word()}"], "| fields -user")

    def test_pattern_reaches_a_value_in_a_later_string(self):
        self.expect_lines([f'{self.word()} ran ["--user","{self.word("secret")}"]'], '| mask "user.*"')

    def test_masked_access_line_keeps_its_other_fields(self):
        stream = self.add_rules("| fields -client_ip, -user, -query_string, -user_agent")
        self.post(f"/v1/streams/{stream}/records", access_line("/cart?token=7", user="ann"))
        self.assertEqual(self.logctl("read", stream, "status<300 path=/cart", "-o", "cat").stdout,
                         access_line("/cart?***", user="***", agent="***").replace("192.0.2.7", "***") + "\n")

    def test_erase_counts_the_matches_that_are_only_text(self):
        self.logctl("append", "erased", "--create", input="id=7 logged in\nGET /friends?id=7\nGET /likes?id=7\nid=8\n")
        self.assertIn("2 of the 3 records match only as text", self.logctl("erase", "erased", "id=7", "--dry-run").stderr)
        exact = self.logctl("erase", "erased", "--query", '"id"=7', "--dry-run").stderr
        self.assertIn("erases 1 record", exact)
        self.assertNotIn("only as text", exact)


if __name__ == "__main__":
    main()
