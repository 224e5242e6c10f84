#!/usr/bin/env -S python3 -B
"""Writes through the Elasticsearch API, also with rsyslog, syslog-ng and Elastic's clients; and
tests stream templates and the refusal of HTTP/2.

    tests/e2e/inputs/elasticsearch_test.py build/dev/bin [--lines 1000000] [Bulk ...]

The clients are installed with:

    python3 -m pip install --target build/elasticsearch -r tests/e2e/inputs/elasticsearch_requirements.txt
    tests/e2e/inputs/elasticsearch_clients/install.sh
"""

import base64
import concurrent.futures
import gzip
import http.client
import importlib.util
import json
import os
import re
import socket
import subprocess
import sys
import time
import unittest
import urllib.parse

from input_case import ROOT, SYSLOG_NG, InputCase, line, main, needs_rsyslog
from http_case import JSON, PUSH_FORMATS, code_blocks, wait_until

INSTALLED = ROOT / "build/elasticsearch"
DRIVERS = ROOT / "tests/e2e/inputs/elasticsearch_clients"
sys.path.insert(0, str(INSTALLED))

TIME = "2026-12-19T10:00:00.250Z"
LATER = "2026-12-19T10:00:00.251Z"


def bulk_of(*pairs):
    """Each pair is an index and a document."""
    return "".join(f'{json.dumps({"create": {"_index": index}})}\n{json.dumps(document)}\n'
                   for index, document in pairs).encode()


def item_of(action, identifier, message, **more):
    document = {"message": message} | ({"@timestamp": TIME} if action == "index" else {})
    return f'{json.dumps({action: {"_id": identifier} | more})}\n{json.dumps(document)}\n'.encode()


class ElasticsearchCase(InputCase):
    @classmethod
    def flags(cls):
        return ["--groups", "2", "--elasticsearch-version", "9.1.0"]


class Bulk(ElasticsearchCase):
    def send(self, method, path, body=None, headers=None, key=None):
        """Returns the status and the JSON of the reply."""
        connection = http.client.HTTPConnection("127.0.0.1", self.node.port(), timeout=60)
        connection.request(method, "/es" + path, body, {"Authorization": f"Bearer {key or self.admin}"} | (headers or {}))
        reply = connection.getresponse()
        self.assertEqual(reply.headers["X-Elastic-Product"], "Elasticsearch")
        text = reply.read()
        connection.close()
        return reply.status, text and json.loads(text)

    def statuses(self, body, path="/_bulk", **options):
        status, reply = self.send("POST", path, body, **options)
        self.assertEqual(status, 200, reply)
        statuses = [result["status"] for item in reply["items"] for result in item.values()]
        self.assertEqual(reply["errors"], any(status >= 400 for status in statuses))
        return statuses

    def push_line(self, labels, text):
        body = {"streams": [{"stream": labels, "values": [[str(time.time_ns()), text]]}]}
        return self.call("/loki/api/v1/push", json.dumps(body).encode(), JSON, self.admin).status

    def logql_count(self, query):
        reply = self.call("/loki/api/v1/query_range?end=4000000000&query=" + urllib.parse.quote(query), key=self.admin)
        return sum(len(stream["values"]) for stream in json.loads(reply.body)["data"]["result"])

    def test_document_becomes_message_level_time_and_fields(self):
        document = {"time": "2020-01-01T00:00:00Z", "@timestamp": TIME, "message": "disk full",
                    "log": {"level": "error"}, "host": {"name": "web1"}}
        body = gzip.compress(bulk_of(("mapped", document)))
        self.assertEqual(self.statuses(body, "/_bulk?timeout=60s", headers={"Content-Encoding": "gzip"}), [201])
        record, = self.records("mapped")
        self.assertEqual((record["msg"], record["level"], record["event_time"][:22]), ("disk full", "error", TIME[:22]))
        self.assertEqual(self.logctl("read", "mapped", "host.name=web1", "-o", "cat").stdout, "disk full\n")

    def test_stream_is_the_index_without_date_and_version(self):
        for index, stream in [("a-2026.12.19", "a"), ("b_20261219", "b"), ("c-2026-12", "c"), ("d-2026", "d-2026"),
                              ("filebeat-8.19.0", "filebeat"), ("metricbeat-7.17.0-2026.12.19-000001", "metricbeat"),
                              ("logs-nginx.access-default", "logs-nginx.access-default"), ("e f", "e-f"),
                              ("\u65e5\u5fd7", "elasticsearch"), ("<g-{now/d{yyyy.MM.dd|+12:00}}-000001>", "g")]:
            self.assertEqual(self.statuses(bulk_of((index, {"message": index}))), [201])
            self.assertEqual([record["msg"] for record in self.records(stream)], [index])

    def test_index_of_an_internal_stream_is_refused(self):
        body = bulk_of(*((index, {"message": "forged"}) for index in ("__audit", "__alerts-2026.12.19", "beside")))
        self.assertEqual(self.statuses(body), [400, 400, 201])
        status, reply = self.send("POST", "/__audit/_doc", b'{"message":"forged"}')
        self.assertEqual(status, 400, reply)
        self.assertNotIn("forged", str(self.records("elasticsearch") + self.records("__audit")))

    def test_repeated_request_is_stored_once_only_if_it_must_be_a_retry(self):
        with_id = b'{"create":{"_index":"id","_id":"7"}}\n{"message":"a"}\n'
        for stream, body, stored in [("fine", bulk_of(*[("fine", {"@timestamp": time}) for time in (TIME, TIME, LATER)]), 3),
                                     ("burst", bulk_of(*[("burst", {"@timestamp": TIME})] * 2), 4), ("id", with_id, 1),
                                     ("coarse", bulk_of(("coarse", {"@timestamp": "2026-12-19T10:00:00Z"})), 2),
                                     ("untimed", bulk_of(("untimed", {"@timestamp": TIME}), ("untimed", {})), 4)]:
            self.assertLessEqual(set(self.statuses(body) + self.statuses(body)), {201, 409} if stream == "id" else {201})
            self.assertEqual(self.count(stream), stored, stream)
        self.statuses(with_id.replace(b'"7"', b'"8"'))
        self.assertEqual([record["fields"]["document_id"] for record in self.records("id")], ["7", "8"])

    def test_requests_that_differ_only_in_another_stream_are_both_stored(self):
        for time in LATER, LATER, "2026-12-19T10:00:00.252Z":
            self.statuses(bulk_of(("same", {"@timestamp": TIME}), ("differs", {"@timestamp": time})))
        self.assertEqual(self.count("same"), 2)
        for identifier in "aab":
            self.statuses(bulk_of(("same", {"@timestamp": TIME})) + item_of("index", identifier, "x"), "/differs/_bulk")
        self.assertEqual(self.count("same"), 4)

    def test_requests_that_differ_only_in_a_later_batch_are_both_stored(self):
        event = bulk_of(("batches", {"@timestamp": TIME, "message": "same"}))
        for identifier in "aab":
            self.statuses(event + item_of("index", identifier, "x" * 2_500_000), "/batches/_bulk")
        self.assertEqual([record["msg"] for record in self.records("batches")].count("same"), 2)

    def test_further_members_of_an_action_are_ignored(self):
        self.assertEqual(self.statuses(b'{"index":{"_index":"extra","pipeline":null},"attempts":0}\n{}\n'), [201])
        self.assertEqual(self.count("extra"), 1)

    def test_api_key_is_user_and_key_or_the_key_alone(self):
        key = self.add_user("keyed", "--write", "keyed")
        pair, wrong = (base64.b64encode(f"{user}:{key}".encode()).decode() for user in ("keyed", "ada"))
        for value, status in (pair, 201), (key, 201), (wrong, 401), (key[:-1], 401), ("", 401):
            self.assertEqual(self.call("/es/keyed/_doc", b"{}", {"Authorization": f"ApiKey {value}"}).status, status, value)

    def test_refusals_have_the_format_of_elasticsearch(self):
        slow = self.add_user("slow", "--write", "slow", "--write-rate", "1KiB/s")
        self.statuses(bulk_of(("slow", {"message": "x" * 500_000})), key=slow)
        body = bulk_of(("slow", {}))
        for request, key, expected in [(("GET", "/"), "wrong", (401, "security_exception")),
                                       (("POST", "/_bulk", body), "wrong", (401, "security_exception")),
                                       (("POST", "/_bulk", body), slow, (429, "es_rejected_execution_exception"))]:
            status, reply = self.send(*request, key=key)
            self.assertCountEqual(reply, ["error", "status"])
            self.assertEqual(reply["error"]["code"], "overloaded" if key == slow else "unauthenticated")
            self.assertEqual((status, reply["error"]["type"]), expected)
            self.assertEqual(reply["status"], status)
        helper = {"User-Agent": "elasticsearch-js/8.19.0", "X-Elastic-Client-Meta": "es=8.19.0,h=bp"}
        self.assertEqual(self.statuses(body * 2, key=slow, headers=helper), [429, 429])
        self.assertEqual(self.count("slow"), 1)

    def test_create_of_a_known_id_is_a_conflict(self):
        key = self.add_user("ids", "--write", "ids")

        def create(identifiers, message, index="ids", **options):
            body = b"".join(item_of("create", identifier, message) for identifier in identifiers)
            return self.statuses(body, f"/{index}/_bulk", key=key, **options)
        self.assertEqual(create("aba", "first"), [201, 201, 409])
        self.assertEqual(create("aba", "first"), [409, 409, 409])
        self.assertEqual(create("bc", "changed"), [409, 201])
        self.assertEqual(create("a", "in parts" * 300_000), [409])
        self.assertEqual([create(["d", None], "mixed") for _ in range(2)], [[201, 201], [409, 201]])
        for day in 19, 20:
            self.assertEqual(create("a", "daily", f"ids-2026.12.{day}"), [201])
        self.assertEqual(create("a", "tenant", headers={"X-Scope-OrgID": "acme"}), [201])
        self.assertEqual(self.statuses(b'{"delete":{}}\n' + item_of("index", "a", "x", op_type="create"), "/ids/_bulk"), [400, 409])
        for path in "/ids/_create/a", "/ids/_doc/a?op_type=create":
            status, reply = self.send("PUT", path, b"{}")
            self.assertEqual((status, reply["error"]["type"]), (409, "version_conflict_engine_exception"))
        self.assertCountEqual([record["msg"] for record in self.records("ids")],
                              ["first"] * 2 + ["changed"] + ["mixed"] * 3 + ["daily"] * 2 + ["tenant"])
        self.logctl("streams", "delete", "ids", "--yes")
        wait_until(lambda: self.send("PUT", "/ids/_create/a", b"{}")[0] == 201, "the ID to be free again")

    def test_index_of_a_known_id_stores_only_changed_documents(self):
        for documents, statuses in (["a1", "b1"], [201, 201]), (["a1", "b2", "b2", "b1"], [200, 201, 200, 201]):
            body = b"".join(item_of("index", document[0], document) for document in documents)
            self.assertEqual(self.statuses(body, "/versions/_bulk"), statuses)
        self.assertCountEqual([record["msg"] for record in self.records("versions")], ["a1", "b1", "b2", "b1"])

    def test_document_that_is_changed_back_is_stored(self):
        statuses = [self.statuses(item_of("index", "a", message), "/reverted/_bulk")[0] for message in "ABABAA"]
        self.assertEqual(statuses, [201] * 5 + [200])
        self.assertCountEqual([record["msg"] for record in self.records("reverted")], "ABABA")

    def test_index_without_a_timestamp_is_never_taken_for_a_retry(self):
        """Another node may have received "down" in between."""
        for _ in range(2):
            self.assertEqual(self.send("PUT", "/status/_doc/web1", b'{"message":"up"}')[0], 201)
        self.assertEqual(self.count("status"), 2)

    def test_index_after_a_conflict_is_stored(self):
        self.statuses(item_of("create", "a", "old"), "/forced/_bulk")
        for action, statuses in ("create", [409, 201]), ("index", [201, 200]):
            body = (item_of("index", "a", "new") + item_of("index", "b", "b")).replace(b"index", action.encode())
            self.assertEqual(self.statuses(body, "/forced/_bulk"), statuses)
        self.assertCountEqual([record["msg"] for record in self.records("forced")], ["old", "new", "b"])

    def test_ignored_pipelines_and_policies_are_logged(self):
        for pipeline in ["_none", "", "in-action"] + ["repeated"] * 5:
            self.assertEqual(self.statuses(item_of("create", None, "a", pipeline=pipeline), "/piped/_bulk"), [201])
        self.send("POST", "/piped/_doc?pipeline=in-url", b"{}")
        self.send("PUT", "/plain", b"{}")
        self.send("PUT", "/piped", gzip.compress(b'{"settings":{"index.default_pipeline":"a"}}'), {"Content-Encoding": "gzip"})
        paths = ["_ingest/pipeline/a", "piped/_alias/a", "_ilm/policy/last"]
        for path in paths:
            self.send("PUT", "/" + path, b"{}")
        wait_until(lambda: paths[-1] in self.log(), "the warnings")
        names = re.findall(r" warning +ignored the Elasticsearch .* (\S+) of user ada", self.log())
        self.assertEqual(set(names), {"in-action", "repeated", "in-url", "piped", *paths})
        self.assertLessEqual(names.count("repeated"), 2)

    def test_each_item_has_its_own_status(self):
        key = self.add_user("shop", "--write", "shop")
        body = (b'{"delete":{"_id":"1"}}\n{"update":{"_id":"1"}}\n{"doc":{}}\n{"index":{}}\nnot JSON\r\n' +
                bulk_of(("bank", {}), ("shop", {"message": "b"}), ("bank", {}), ("", {})))
        self.assertEqual(self.statuses(body, "/shop/_bulk", key=key), [400, 400, 201, 403, 201, 403, 400])
        self.assertEqual([(record["msg"], "parse_error" in record.get("fields", {})) for record in self.records("shop")],
                         [("not JSON", True), ("b", False)])
        self.assertEqual(self.statuses(bulk_of(("bank", {})), key=key), [403])
        self.assertEqual(self.send("POST", "/bank/_doc", b"{}", key=key)[0], 403)
        self.assertEqual(self.records("bank"), [])
        self.assertEqual(self.metric('http_rejected_records_total{reason="forbidden"}'), 4)

    def test_invalid_action_fails_the_request(self):
        for rest in b'{"message":"no action"}\n', b'{"index":{}}\n', b"[]\n":
            status, reply = self.send("POST", "/_bulk", bulk_of(("broken", {})) + rest)
            self.assertEqual((status, reply["error"]["reason"][:6]), (400, "line 3"))
        self.assertEqual(self.records("broken"), [])

    def test_single_documents_are_stored_and_searches_are_not(self):
        for method, path in [("POST", "/one/_doc"), ("PUT", "/one/_create/1"), ("POST", "/one/events")]:
            self.assertEqual(self.send(method, path, b'{\n"message": "a"\n}')[0], 201, path)
        for path in "/one/_search", "/one/_update/1", "/one/events/_search", "/_search", "/one":
            self.assertEqual(self.send("POST", path, b"{}")[0], 400, path)
        self.assertEqual([record["msg"] for record in self.records("one")], ["a"] * 3)

    def test_probes_find_nothing_to_set_up(self):
        for path in "", "/":
            self.assertEqual(self.send("GET", path)[1]["version"]["number"], "9.1.0")
        self.assertEqual(self.send("GET", "/_license?human=false")[1]["license"]["status"], "active")
        for path in "/_xpack", "/_cluster/health", "/_cat/health", "/_nodes/ingest", "/_cat/templates/a", "/_alias/a":
            self.assertEqual(self.send("GET", path)[0], 200, path)
        for kind in "/_index_template", "/_template", "/_ilm/policy", "/_ingest/pipeline", "/_data_stream", "":
            self.assertEqual(self.send("HEAD", f"{kind}/name")[0], 200, kind)
            self.assertIn(r'"a\"b"', json.dumps(self.send("GET", f"{kind}/a%22b")[1]))
            self.assertIs(self.send("PUT", f"{kind}/name", b"{}")[1]["acknowledged"], True)
        self.assertEqual(self.send("GET", "/_nodes/http")[0], 400)
        self.assertEqual(self.call("/es/").status, 401)

    def test_replies_have_required_members(self):
        """JavaClient checks all of them against the specification."""
        for method, path, members in [("POST", "/members/_doc", "_id _index _version _shards result"),
                                      ("PUT", "/$N", "index shards_acknowledged"), ("GET", "/_xpack", "build tagline"),
                                      ("GET", "/_cluster/health/a", "number_of_nodes active_shards"),
                                      ("GET", "/a/_refresh", "_shards"), ("POST", "/_all/_refresh", "_shards"),
                                      ("POST", "/_aliases", "acknowledged"), ("PUT", "/a/_mapping", "acknowledged")]:
            reply = self.send(method, path, None if method == "GET" else b"{}")[1]
            self.assertLessEqual(set(members.split()), set(reply), path)

    def test_stream_template_uses_tenant_fields_and_default_stream(self):
        headers = {"X-Lignum-Stream": "t.{tenant}.{stream}.{k8s.pod.ns}", "X-Scope-OrgID": "acme"}
        for name, (path, content_type, encode) in PUSH_FORMATS.items():
            self.assertIn(self.call(path, encode([(name, 0, "x")]), content_type | headers, self.admin).status, (200, 204))
            self.assertEqual(self.count(f"t.acme.{name}.unknown"), 1)
        body = bulk_of(("es", {"k8s": {"pod": {"ns": "a/b"}}}), ("es", {"k8s.pod.ns": "c" * 100}))
        self.assertEqual(self.statuses(body, headers=headers), [201, 201])
        self.assertEqual([self.count("t.acme.es.a-b"), self.count("t.acme.es." + "c" * 63)], [1, 1])
        self.statuses(bulk_of(("es", {"to": "__alerts"})), headers={"X-Lignum-Stream": "{to}"})
        self.statuses(bulk_of(("es", {})), headers={"X-Lignum-Stream": "fixed"})
        self.assertEqual([self.count("alerts"), self.count("fixed")], [1, 1])
        for template in "a{", "a{}", "a b{c}", "{a}{b}{c}{d}":
            reply = self.call("/v1/logs", b"{}", JSON | {"X-Lignum-Stream": template}, self.admin)
            self.assertEqual(reply.status, 400, template)

    def test_half_of_an_emoji_hides_no_member(self):
        self.logctl("ingest-rules", "add", "halves", "halves", r'| fields -password | mask "pin\s(\d+)"')
        document = {"message": "cut \ud83d", "level": "error", "password": "Plum7",
                    "http": {"status": 500, "body": "pin\t4711 \udce9\U0001f600"}}
        self.assertEqual(self.statuses(bulk_of(("halves", document), ("half-field", document))), [201, 201])
        record, = self.records("halves")
        self.assertEqual((record["msg"], record["level"]), (r"cut \ud83d", "error"))
        self.assertNotRegex(str(record["fields"]), "Plum7|4711")
        self.call("/v1/streams/half-line/records", json.dumps(document).encode(), {"Content-Type": "text/plain"}, self.admin)
        self.assertEqual(self.logctl("count", "half-*", "level:error http.status>=500").stdout, "2\n")
        self.assertEqual(self.logql_count('{stream="half-field", http_status="500"}'), 1)
        self.assertEqual(self.logql_count('{stream="half-line"} | json | message=~"cut.*"'), 1)

    def test_removed_field_does_not_remain_in_a_document_that_is_stored_whole(self):
        self.logctl("ingest-rules", "add", "whole", "whole", "| fields -password, -user.PIN")
        documents = ['{"password": "Plum7", "a": "kept"}',
                     r'{"pass\u0077ord": {"x": ["Plum7"]}, "password": "Plum7", "a": "kept"}',
                     '{"user": {"PIN": "Plum7"}, "PIN": "kept"}',
                     '{"message": "kept", "user": {"PIN": "Plum7"}}',
                     '{"a": "kept", "password": "x,Plum7',
                     '{"b": "un"even", "password" : "}Plum7", "user": {"PIN": "Plum7"}, "a": "kept"}',
                     "x{password: 'x,Plum7', a: 'kept'}",
                     '{"b": ' + "[" * 99 + "]" * 99 + ', "password": [1, "Plum7"], "a": "kept"}']
        body = "".join('{"create":{"_index":"whole"}}\n' + document + "\n" for document in documents)
        self.assertEqual(self.statuses(body.encode()), [201] * len(documents))
        records = self.records("whole")
        self.assertNotIn("Plum7", str(records))
        self.assertEqual(sum("kept" in record["msg"] for record in records), len(documents))

    def test_odd_value_does_not_cost_the_other_records_of_a_push(self):
        for name in "loki-json", "otlp-json":
            path, content_type, encode = PUSH_FORMATS[name]
            body = encode([(f"odd-{name}", 0, text) for text in ("plain", "cut \ud83d", "DEEP")])
            body = body.replace(b'"DEEP"', b"[" * 300 + b"]" * 300)
            self.assertIn(self.call(path, body, content_type, self.admin).status, (200, 204))
            self.assertCountEqual([record["msg"][:10] for record in self.records(f"odd-{name}")],
                                  ["plain", r"cut \ud83d", "[" * 10])

    def test_first_write_after_a_deletion_is_stored(self):
        def append(name, query=""):
            return self.call(f"/v1/streams/{name}/records{query}", b"{}", JSON, self.admin).status

        names = "gone-pushed", "gone-sequenced", "gone-plain", "gone-replaced"
        for name in *names, "gone-forever":
            self.assertEqual(append(name), 200)
            self.logctl("streams", "delete", name, "--yes")
        self.logctl("streams", "create", "gone-replaced")
        producer = json.loads(self.call("/v1/producers", b"{}", JSON, self.admin).body)["producer"]
        self.assertEqual([append("gone-plain"), append("gone-replaced", "?create=false"),
                          append("gone-sequenced", f"?producer={producer}&sequence=0"),
                          self.push_line({"app": "gone-pushed"}, "x"), append("gone-forever", "?create=false")],
                         [200, 200, 200, 204, 404])
        self.assertEqual([len(self.records(name)) for name in names], [1] * len(names))

    def test_repeated_label_does_not_cost_the_records_of_a_push(self):
        body = b'{"streams":[{"stream":{"app":"x","app":"twice"},"values": [["0","x",{"a":"1","a":"2"}]]%s}]}'
        for more, status in (b"", 204), (b',"values":[]', 400), (b',"values":null', 400):
            self.assertEqual(self.call("/loki/api/v1/push", body % more, JSON, self.admin).status, status)
        self.assertEqual([record["fields"] for record in self.records("twice")],
                         [{"app": "twice", "a": "2", "service_name": "twice"}])

    def test_label_level_takes_precedence(self):
        streams = [{"stream": {"app": "stated", **labels}, "values": [["0", "x", metadata]]} for labels, metadata in (
            ({"level": "info"}, {"detected_level": "warn"}), ({"level": "info"}, {"level": "warn"}),
            ({"detected_level": "warn", "level": "info"}, {}), ({}, {"detected_level": "warn", "level": "info"}))]
        self.call("/loki/api/v1/push", json.dumps({"streams": streams}).encode(), JSON, self.admin)
        self.assertEqual(self.logql_count(
            '{app="stated", level="info"} | detected_level_extracted="warn" or level_extracted="warn"'), 4)

    def test_mask_does_not_merge_the_keys_of_a_compacted_stream(self):
        self.logctl("streams", "create", "keyed-table", "--config", "cleanup.policy=compact")
        self.logctl("ingest-rules", "add", "keyed", "keyed-*", '| mask "card[0-9]+"')
        for stream, key, status in ("table", "card1", 400), ("table", "ada", 200), ("log", "card1", 200):
            reply = self.call(f"/v1/streams/keyed-{stream}/records?key={key}", b"card2", key=self.admin)
            self.assertEqual(reply.status, status, reply.body)
        self.assertCountEqual([(record["key"], record["msg"]) for record in self.records("keyed-*")],
                              [("ada", "***"), ("***", "***")])

    def test_removed_field_does_not_cut_plain_text(self):
        self.logctl("ingest-rules", "add", "prose", "prose", "| fields -host, -agent.name")
        lines = ["panic: no route to host: db1 is down", "{main} invalid name: can't start, giving up",
                 "timed out, host: db1 did not answer", ": :"]
        self.call("/v1/streams/prose/records", "\n".join(lines).encode(), JSON, self.admin)
        self.assertEqual([record["msg"] for record in self.records("prose")], lines)

    def test_label_severity_gives_the_level(self):
        self.push_line({"app": "severe", "severity": "error"}, "refused")
        self.assertEqual(self.logql_count('{app="severe", severity="error"} | detected_level="error"'), 1)

    def test_label_level_outlasts_a_line_that_contradicts_it(self):
        for parser, text in ("json", '{"level": "%s"}'), ("logfmt", "a=1 level=%s"):
            for word in "error", "debug", "odd":
                self.push_line({"app": "contra-" + parser, "level": "error"}, text % word)
            selector = f'{{app="contra-{parser}"}}'
            metric = urllib.parse.quote(f"sum by (level) (count_over_time({selector} | {parser} [1h]))")
            reply = json.loads(self.call("/loki/api/v1/query?query=" + metric, key=self.admin).body)
            self.assertEqual([(each["metric"], each["value"][1]) for each in reply["data"]["result"]],
                             [({"level": "error"}, "3")])
            self.assertEqual(self.logql_count(f'{selector} | drop level | {parser} | level="debug"'), 1)
            self.assertEqual(self.logql_count(f'{selector} | level_=""'), 3)

    def test_unknown_level_outlasts_a_parser(self):
        for text in "level=audit", "level=odd", "a=1":
            self.push_line({"app": "audited", "level": "audit"}, text)
        for parser in "logfmt", "logfmt level", 'pattern "level=<level>"':
            self.assertEqual(self.logql_count(f'{{app="audited"}} | {parser} | level="audit"'), 3)
            self.assertEqual(self.logql_count(f'{{app="audited"}} | {parser} | level_extracted="odd"'), 1)

    def test_parser_does_not_hide_the_labels_level_and_stream(self):
        for text in '{"level":50}', '{"level":"ERROR"}', '{"level":"debug"}':
            self.push_line({"app": "parsed", "level": "error", "stream": "stderr"}, text)
        self.push_line({"app": "parsed"}, '{"stream":"stdout"}')
        for condition, lines in {'level="error"': 3, 'level!="error"': 1, 'level="50"': 0, 'level="debug"': 0,
                                 'level_extracted="debug"': 1,
                                 'stream="stderr"': 3, 'stream!="stdout"': 3, 'stream="parsed"': 4}.items():
            with self.subTest(condition):
                query = '{app="parsed"} | json | ' + condition
                self.assertEqual(self.logql_count(query), lines)
                metric = urllib.parse.quote(f"sum(count_over_time({query} [1h]))")
                reply = json.loads(self.call("/loki/api/v1/query?query=" + metric, key=self.admin).body)
                self.assertEqual(sum(int(each["value"][1]) for each in reply["data"]["result"]), lines)

    def test_plain_line_among_json_lines_stays_one_record(self):
        self.call("/v1/streams/mixed-lines/records", b'{"msg":"a"}\npanic: out of memory\n', JSON, self.admin)
        self.assertEqual([record["msg"] for record in self.records("mixed-lines")], ["a", "panic: out of memory"])

    def test_unset_time_of_go_does_not_hide_a_record(self):
        body = b"\x09" + (-62135596800 * 10**9 % 2**64).to_bytes(8, "little")
        for field in 2, 2, 1:
            body = bytes([field << 3 | 2, len(body)]) + body
        self.call("/v1/logs", body, {"Content-Type": "application/x-protobuf", "X-Lignum-Stream": "unset"}, self.admin)
        self.assertEqual(self.logql_count('{stream="unset"}'), 1)

    def test_compacted_stream_does_not_cost_the_records_of_other_streams(self):
        self.logctl("streams", "create", "a-table", "--config", "cleanup.policy=compact")
        self.assertEqual(self.statuses(bulk_of(("a-table", {}), ("near-table", {}))), [400, 201])
        path, content_type, encode = PUSH_FORMATS["loki-json"]
        body = encode([(stream, 10**18, "x") for stream in ["a-table", *(f"after-table-{i}" for i in range(20))]])
        self.assertEqual(self.call(path, body, content_type, self.admin).status, 400)
        self.assertEqual(len(self.records("after-table-*")), 20)

    def test_stream_that_becomes_compacted_during_a_push_costs_no_other_records(self):
        path, content_type, encode = PUSH_FORMATS["loki-json"]
        # Only lines with a time are deduplicated.
        for name, nanos in ("racing-timed", 10**18), ("racing-untimed", 0):
            with self.subTest(name), concurrent.futures.ThreadPoolExecutor() as pool:
                # The policy changes while the push creates the other streams. Any other order must pass too.
                body = encode([(stream, nanos, "x") for stream in [name, *(f"{name}-{i}" for i in range(300))]])
                reply = pool.submit(self.call, path, body, content_type, self.admin)
                while not reply.done() and self.call(f"/v1/streams/{name}-0", key=self.admin).status == 404:
                    pass
                self.logctl("streams", "set", name, "--config", "cleanup.policy=compact", "--yes")
                self.assertEqual(reply.result().status, 204 if self.records(name) else 400)
                self.assertEqual(len(self.records(f"{name}-*")), 300)

    def test_attribute_of_a_line_does_not_hide_the_label_of_its_source(self):
        otlp = {"resourceLogs": [{"resource": {"attributes": {"service.name": "caller"}},
                                  "scopeLogs": [{"logRecords": [{"attributes": {"service_name": "db"}}]}]}]}
        loki = {"streams": [{"stream": {"service_name": "caller"}, "values": [["0", "x", {"service.name": "db"}]]}]}
        for path, body in ("/v1/logs", otlp), ("/loki/api/v1/push", loki):
            self.call(path, json.dumps(body).encode(), JSON, self.admin)
        self.assertEqual(self.logql_count('{service_name="caller"} | service_name_extracted="db"'), 2)

    def test_labels_that_loki_derives_from_otlp(self):
        logs = [{"severityNumber": number, "severityText": text, "body": {"stringValue": "a=1"}}
                for number, text in ((17, "ERROR"), (17, "ERROR"), (13, "WARNING"), (13, "Gelb"), (0, ""))]
        otlp = {"resourceLogs": [{"resource": {"attributes": {"service.name": "derived"}},
                                  "scopeLogs": [{"scope": {"name": "cart", "version": "2"}, "logRecords": logs}]}]}
        self.call("/v1/logs", json.dumps(otlp).encode(), JSON, self.admin)

        def series(query):
            reply = self.call(f"/loki/api/v1/query?time={int(time.time()) + 60}&query=" + urllib.parse.quote(query), key=self.admin)
            return {"".join(each["metric"].values()): int(each["value"][1]) for each in json.loads(reply.body)["data"]["result"]}
        for stage, count in {'severity_text="ERROR"': 2, 'severity_text!="ERROR"': 3, 'severity_text="WARNING"': 1,
                             'severity_text=~"Gelb|ERROR"': 3, 'severity_text=""': 1, "severity_number>=17": 2,
                             'logfmt level="a" | severity_number>=17': 2,
                             'severity_number="13"': 2, 'scope_name="cart", scope_version="2"': 5,
                             'line_format "{{.severity_text}} {{.scope_name}}" |= "ERROR cart"': 2}.items():
            for parser in "", "| logfmt":
                query = f'{{stream="derived"}} {parser} | {stage}'
                self.assertEqual(self.logql_count(query), count, query)
                self.assertEqual(series(f"sum(count_over_time({query} [1h]))"), {"": count}, query)
        for function in "sum", "max":
            self.assertEqual(series(function + ' by (severity_text) (count_over_time({scope_name="cart"}[1h]))'),
                             {"ERROR": 2, "WARN": 1, "Gelb": 1, "": 1})

    def test_attribute_with_the_same_name_does_not_hide_the_resource(self):
        for name in "service.name", "container.name":
            otlp = {"resourceLogs": [{"resource": {"attributes": {name: "outer"}},
                                      "scopeLogs": [{"logRecords": [{"attributes": {name: "inner"}}]}]}]}
            self.call("/v1/logs", json.dumps(otlp).encode(), JSON, self.admin)
        self.assertEqual(self.logql_count(
            '{service_name="outer"} | service_name_extracted="inner" or container_name_extracted="inner"'), 2)

    def test_http2_preface_gets_advice(self):
        advice = "OTEL_EXPORTER_OTLP_PROTOCOL=http/protobuf"
        with socket.create_connection(("127.0.0.1", self.node.port()), 60) as connection:
            connection.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
            reply = connection.makefile("rb").read()
        settings, goaway = reply[:9], reply[9:]
        self.assertEqual((settings[3], goaway[3], int.from_bytes(goaway[:3], "big")), (4, 7, len(goaway) - 9))
        self.assertEqual(goaway[13:17], b"\0\0\0\x0d")
        self.assertTrue(goaway.endswith(advice.encode()))
        wait_until(lambda: advice in self.log(), "the log line")


class Rsyslog(ElasticsearchCase):
    def send(self, name, bulk_mode):
        recipe, = [block for block in code_blocks("inputs.md", r"\w*") if "omelasticsearch" in block]
        for old, new in [("logs.example.com:7402", f"localhost:{self.node.port()}"), ('searchIndex="syslog"', f'searchIndex="{name}"'),
                         ('uid="shipper"', f'uid="{name}"'), ("KEY", self.add_user(name, "--write", name)),
                         ("/etc/lignum/ca.pem", str(self.ca_file())), ('bulkmode="on"', f'bulkmode="{bulk_mode}"')]:
            self.assertIn(old, recipe)
            recipe = recipe.replace(old, new)
        self.start_rsyslog(name, recipe)

    @needs_rsyslog("omelasticsearch")
    def test_bulk_lines_arrive_in_order(self):
        self.send("bulk", "on")
        self.assertEqual(self.expect_lines_in_order("bulk")["level"], "notice")

    @needs_rsyslog("omelasticsearch")
    def test_single_lines_arrive_in_order(self):
        self.send("single", "off")
        self.assertEqual([record["msg"] for record in self.wait_for_records("single", 10)[:10]],
                         [line(number) for number in range(10)])


ELASTIC_HTTP = next(SYSLOG_NG.glob("**/elastic-http.conf"), None)


@unittest.skipUnless(ELASTIC_HTTP, "run tests/e2e/inputs/unpack_syslog_ng.sh first")
class SyslogNg(ElasticsearchCase):
    def test_lines_arrive_in_order(self):
        recipe, = [block for block in code_blocks("inputs.md", r"\w*") if "elasticsearch-http" in block]
        for old, new in [("logs.example.com:7402", f"localhost:{self.node.port()}"), ("/etc/lignum/ca.pem", str(self.ca_file())),
                         ("KEY", self.add_user("shipper", "--write", "syslog"))]:
            recipe = recipe.replace(old, new)
        self.start_syslog_ng("app", f'\n@include "{ELASTIC_HTTP}"\n{recipe}')
        record = self.expect_lines_in_order("syslog")
        self.assertEqual((record["level"], record["fields"]["app"]), ("notice", "app"))


@unittest.skipUnless(importlib.util.find_spec("elasticsearch"), "the client is not installed; see this script")
class PythonClient(ElasticsearchCase):
    def test_client_writes_and_reports_refused_items(self):
        import elasticsearch.helpers
        client = self.enterContext(elasticsearch.Elasticsearch(
            f"https://localhost:{self.node.port()}/es", ca_certs=str(self.ca_file()), http_compress=True,
            basic_auth=("python", self.add_user("python", "--write", "python*")), request_timeout=60))
        self.assertTrue(client.ping())
        self.assertEqual(client.info()["version"]["number"], "9.1.0")
        self.assertTrue(client.indices.exists(index="python"))
        self.assertTrue(client.indices.put_index_template(name="python", index_patterns=["python*"])["acknowledged"])
        actions = ({"_index": "python-2026.12.19", "@timestamp": TIME, "message": line(number)}
                   for number in range(self.lines))
        self.assertEqual(elasticsearch.helpers.bulk(client, actions), (self.lines, []))
        self.expect_lines_in_order("python")
        self.assertEqual(client.index(index="python-one", document={"message": "a"})["result"], "created")
        with self.assertRaises(elasticsearch.helpers.BulkIndexError) as refused:
            elasticsearch.helpers.bulk(client, [{"_index": "other", "message": "a"}])
        self.assertIn("may not write other", refused.exception.errors[0]["index"]["error"]["reason"])
        with self.assertRaisesRegex(elasticsearch.BadRequestError, "supports only"):
            client.search(index="python")

    def test_default_settings_with_an_api_key(self):
        import elasticsearch
        client = self.enterContext(elasticsearch.Elasticsearch(
            f"{self.node.address}/es", api_key=("keyed", self.add_user("keyed", "--write", "keyed"))))
        client.create(index="keyed", id="1", document={"message": "a"})
        with self.assertRaises(elasticsearch.ConflictError):
            client.create(index="keyed", id="1", document={"message": "b"})
        client.indices.refresh(index="keyed")
        self.assertEqual(self.count("keyed"), 1)


@unittest.skipUnless((INSTALLED / "node_modules").exists(), "the clients are not installed; see this script")
class NodeClients(ElasticsearchCase):
    def write(self, scenario, stream):
        """Returns the message and the level of each record."""
        key = self.add_user(scenario, "--write", stream)
        subprocess.run(["node", DRIVERS / "write.js", f"{self.node.address}/es", key, scenario],
                       env=os.environ | {"NODE_PATH": str(INSTALLED / "node_modules")}, check=True, timeout=120)
        return [(record["msg"], record.get("level")) for record in self.records(stream)]

    def test_client_writes_and_reports_refusals(self):
        self.assertCountEqual(self.write("client", "client"), [("single", None)] + [("bulk", None)] * 99)

    def test_winston_stores_every_line(self):
        self.assertEqual(self.write("winston", "logs"), [("again", "warn")] * 100)

    def test_pino_stores_every_line(self):
        self.assertEqual(self.write("pino", "pino"), [("again", "warn")] * 100)


@unittest.skipUnless((INSTALLED / "java").exists(), "the client is not installed; see this script")
class JavaClient(ElasticsearchCase):
    def test_client_accepts_every_reply(self):
        output = subprocess.check_output(["java", "-cp", INSTALLED / "java/*", DRIVERS / "Write.java", f"{self.node.address}/es",
                                          self.add_user("java", "--write", "java")], text=True, timeout=240)
        self.assertEqual(output.split(), ["Created", "Created", "version_conflict_engine_exception", "security_exception"])
        self.assertEqual(self.count("java"), 100)


if __name__ == "__main__":
    main()
