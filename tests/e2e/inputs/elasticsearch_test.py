"""Writes through the Elasticsearch API, also with rsyslog, syslog-ng and Elastic's clients; and
tests stream templates and the refusal of HTTP/2.

The clients are installed with:

    python3 -m pip install --target build/elasticsearch \\
        -r tests/e2e/inputs/elasticsearch_requirements.txt
    tests/e2e/inputs/elasticsearch_clients/install.sh

ctest adds build/elasticsearch to PYTHONPATH.
"""

import base64
import concurrent.futures
import gzip
import json
import re
import socket
import time

import pytest

from tests.e2e.inputs.senders import (LINE_COUNT, SYSLOG_NG, admin_key, count_of, example,
                                      expect_lines_in_order, line, messages_in, needs_rsyslog,
                                      start_rsyslog, start_syslog_ng, wait_for_records)
from tests.harness import JSON, ROOT, output_of, run, wait_until
from tests.harness.push import PUSH_FORMATS

INSTALLED = ROOT / "build/elasticsearch"
DRIVERS = ROOT / "tests/e2e/inputs/elasticsearch_clients"

TIME = "2026-12-19T10:00:00.250Z"
LATER = "2026-12-19T10:00:00.251Z"


def bulk_of(*pairs):
    """Each pair is an index and a document."""
    return "".join(f'{json.dumps({"create": {"_index": index}})}\n{json.dumps(document)}\n'
                   for index, document in pairs).encode()


def item_of(action, identifier, message, **more):
    document = {"message": message} | ({"@timestamp": TIME} if action == "index" else {})
    return f'{json.dumps({action: {"_id": identifier} | more})}\n{json.dumps(document)}\n'.encode()


@pytest.fixture(scope="class")
def node(class_cluster):
    node = class_cluster.start_node("--groups", "2", "--elasticsearch-version", "9.1.0")
    node.add_admin()
    return node


def call(node, path, body=None, headers=None, **options):
    """Sends a request as the administrator."""
    return node.call(path, body, headers, key=admin_key(node), **options)


def send(node, method, path, body=None, headers=None, key=None):
    """Returns the status and the JSON of the reply."""
    reply = node.call("/es" + path, body, headers, key=key or admin_key(node), method=method)
    assert reply.headers["X-Elastic-Product"] == "Elasticsearch"
    return reply.status, reply.body and reply.json()


def statuses_of(node, body, path="/_bulk", **options):
    status, reply = send(node, "POST", path, body, **options)
    assert status == 200, reply
    statuses = [result["status"] for item in reply["items"] for result in item.values()]
    assert reply["errors"] == any(status >= 400 for status in statuses)
    return statuses


def push_line(node, labels, text):
    body = {"streams": [{"stream": labels, "values": [[str(time.time_ns()), text]]}]}
    return call(node, "/loki/api/v1/push", body).status


def logql_count(node, query):
    reply = call(node, "/loki/api/v1/query_range", query={"end": 4000000000, "query": query})
    return sum(len(stream["values"]) for stream in reply.json()["data"]["result"])


def logql_series(node, query, **more):
    return call(node, "/loki/api/v1/query", query={"query": query, **more}).json()["data"]["result"]


class TestBulk:
    def test_document_becomes_message_level_time_and_fields(self, node):
        document = {"time": "2020-01-01T00:00:00Z", "@timestamp": TIME, "message": "disk full",
                    "log": {"level": "error"}, "host": {"name": "web1"}}
        body = gzip.compress(bulk_of(("mapped", document)))
        assert statuses_of(node, body, "/_bulk?timeout=60s",
                           headers={"Content-Encoding": "gzip"}) == [201]
        record, = node.records("mapped")
        assert (record["msg"], record["level"], record["event_time"][:22]) == (
            "disk full", "error", TIME[:22])
        assert node.logctl("read", "mapped", "host.name=web1", "-o", "cat") == "disk full\n"

    def test_stream_is_the_index_without_date_and_version(self, node):
        for index, stream in [("a-2026.12.19", "a"), ("b_20261219", "b"), ("c-2026-12", "c"),
                              ("d-2026", "d-2026"), ("filebeat-8.19.0", "filebeat"),
                              ("metricbeat-7.17.0-2026.12.19-000001", "metricbeat"),
                              ("logs-nginx.access-default", "logs-nginx.access-default"),
                              ("e f", "e-f"), ("\u65e5\u5fd7", "elasticsearch"),
                              ("<g-{now/d{yyyy.MM.dd|+12:00}}-000001>", "g")]:
            assert statuses_of(node, bulk_of((index, {"message": index}))) == [201]
            assert messages_in(node, stream) == [index]

    def test_index_of_an_internal_stream_is_refused(self, node):
        body = bulk_of(*((index, {"message": "forged"})
                         for index in ("__audit", "__alerts-2026.12.19", "beside")))
        assert statuses_of(node, body) == [400, 400, 201]
        status, reply = send(node, "POST", "/__audit/_doc", b'{"message":"forged"}')
        assert status == 400, reply
        assert "forged" not in str(node.records("elasticsearch") + node.records("__audit"))

    def test_repeated_request_is_stored_once_only_if_it_must_be_a_retry(self, node):
        with_id = b'{"create":{"_index":"id","_id":"7"}}\n{"message":"a"}\n'
        for stream, body, stored in [
                ("fine", bulk_of(*[("fine", {"@timestamp": at}) for at in (TIME, TIME, LATER)]), 3),
                ("burst", bulk_of(*[("burst", {"@timestamp": TIME})] * 2), 4),
                ("id", with_id, 1),
                ("coarse", bulk_of(("coarse", {"@timestamp": "2026-12-19T10:00:00Z"})), 2),
                ("untimed", bulk_of(("untimed", {"@timestamp": TIME}), ("untimed", {})), 4)]:
            statuses = set(statuses_of(node, body) + statuses_of(node, body))
            assert statuses <= ({201, 409} if stream == "id" else {201})
            assert count_of(node, stream) == stored, stream
        statuses_of(node, with_id.replace(b'"7"', b'"8"'))
        assert [record["fields"]["document_id"] for record in node.records("id")] == ["7", "8"]

    def test_requests_that_differ_only_in_another_stream_are_both_stored(self, node):
        for stamp in LATER, LATER, "2026-12-19T10:00:00.252Z":
            statuses_of(node,
                        bulk_of(("same", {"@timestamp": TIME}), ("differs", {"@timestamp": stamp})))
        assert count_of(node, "same") == 2
        for identifier in "aab":
            statuses_of(node, bulk_of(("same", {"@timestamp": TIME}))
                        + item_of("index", identifier, "x"), "/differs/_bulk")
        assert count_of(node, "same") == 4

    def test_requests_that_differ_only_in_a_later_batch_are_both_stored(self, node):
        event = bulk_of(("batches", {"@timestamp": TIME, "message": "same"}))
        for identifier in "aab":
            statuses_of(node, event + item_of("index", identifier, "x" * 2_500_000),
                        "/batches/_bulk")
        assert messages_in(node, "batches").count("same") == 2

    def test_further_members_of_an_action_are_ignored(self, node):
        assert statuses_of(
            node, b'{"index":{"_index":"extra","pipeline":null},"attempts":0}\n{}\n') == [201]
        assert count_of(node, "extra") == 1

    def test_api_key_is_user_and_key_or_the_key_alone(self, node):
        key = node.add_user("keyed", "--write", "keyed").key
        pair, wrong = (base64.b64encode(f"{user}:{key}".encode()).decode()
                       for user in ("keyed", "ada"))
        for value, status in (pair, 201), (key, 201), (wrong, 401), (key[:-1], 401), ("", 401):
            assert node.call("/es/keyed/_doc", b"{}",
                             {"Authorization": f"ApiKey {value}"}).status == status, value

    def test_refusals_have_the_format_of_elasticsearch(self, node):
        slow = node.add_user("slow", "--write", "slow", "--write-rate", "1KiB/s").key
        statuses_of(node, bulk_of(("slow", {"message": "x" * 500_000})), key=slow)
        body = bulk_of(("slow", {}))
        for request, key, expected in [
                (("GET", "/"), "wrong", (401, "security_exception")),
                (("POST", "/_bulk", body), "wrong", (401, "security_exception")),
                (("POST", "/_bulk", body), slow, (429, "es_rejected_execution_exception"))]:
            status, reply = send(node, *request, key=key)
            assert sorted(reply) == ["error", "status"]
            assert reply["error"]["code"] == ("overloaded" if key == slow else "unauthenticated")
            assert (status, reply["error"]["type"]) == expected
            assert reply["status"] == status
        helper = {"User-Agent": "elasticsearch-js/8.19.0",
                  "X-Elastic-Client-Meta": "es=8.19.0,h=bp"}
        assert statuses_of(node, body * 2, key=slow, headers=helper) == [429, 429]
        assert count_of(node, "slow") == 1

    def test_create_of_a_known_id_is_a_conflict(self, node):
        key = node.add_user("ids", "--write", "ids").key

        def create(identifiers, message, index="ids", **options):
            body = b"".join(item_of("create", identifier, message) for identifier in identifiers)
            return statuses_of(node, body, f"/{index}/_bulk", key=key, **options)
        assert create("aba", "first") == [201, 201, 409]
        assert create("aba", "first") == [409, 409, 409]
        assert create("bc", "changed") == [409, 201]
        assert create("a", "in parts" * 300_000) == [409]
        assert [create(["d", None], "mixed") for _ in range(2)] == [[201, 201], [409, 201]]
        for day in 19, 20:
            assert create("a", "daily", f"ids-2026.12.{day}") == [201]
        assert create("a", "tenant", headers={"X-Scope-OrgID": "acme"}) == [201]
        assert statuses_of(node, b'{"delete":{}}\n' + item_of("index", "a", "x", op_type="create"),
                           "/ids/_bulk") == [400, 409]
        for path in "/ids/_create/a", "/ids/_doc/a?op_type=create":
            status, reply = send(node, "PUT", path, b"{}")
            assert (status, reply["error"]["type"]) == (409, "version_conflict_engine_exception")
        assert sorted(messages_in(node, "ids")) == \
            sorted(["first"] * 2 + ["changed"] + ["mixed"] * 3 + ["daily"] * 2 + ["tenant"])
        node.logctl("streams", "delete", "ids", "--yes")
        wait_until(lambda: send(node, "PUT", "/ids/_create/a", b"{}")[0] == 201,
                   "the ID to be free again")

    def test_index_of_a_known_id_stores_only_changed_documents(self, node):
        for documents, statuses in [(["a1", "b1"], [201, 201]),
                                    (["a1", "b2", "b2", "b1"], [200, 201, 200, 201])]:
            body = b"".join(item_of("index", document[0], document) for document in documents)
            assert statuses_of(node, body, "/versions/_bulk") == statuses
        assert sorted(messages_in(node, "versions")) == sorted(["a1", "b1", "b2", "b1"])

    def test_document_that_is_changed_back_is_stored(self, node):
        statuses = [statuses_of(node, item_of("index", "a", message), "/reverted/_bulk")[0]
                    for message in "ABABAA"]
        assert statuses == [201] * 5 + [200]
        assert sorted(messages_in(node, "reverted")) == sorted("ABABA")

    def test_index_without_a_timestamp_is_never_taken_for_a_retry(self, node):
        """Another node may have received "down" in between."""
        for _ in range(2):
            assert send(node, "PUT", "/status/_doc/web1", b'{"message":"up"}')[0] == 201
        assert count_of(node, "status") == 2

    def test_index_after_a_conflict_is_stored(self, node):
        statuses_of(node, item_of("create", "a", "old"), "/forced/_bulk")
        for action, statuses in ("create", [409, 201]), ("index", [201, 200]):
            body = item_of("index", "a", "new") + item_of("index", "b", "b")
            body = body.replace(b"index", action.encode())
            assert statuses_of(node, body, "/forced/_bulk") == statuses
        assert sorted(messages_in(node, "forced")) == sorted(["old", "new", "b"])

    def test_ignored_pipelines_and_policies_are_logged(self, node):
        for pipeline in ["_none", "", "in-action"] + ["repeated"] * 5:
            assert statuses_of(node, item_of("create", None, "a", pipeline=pipeline),
                               "/piped/_bulk") == [201]
        send(node, "POST", "/piped/_doc?pipeline=in-url", b"{}")
        send(node, "PUT", "/plain", b"{}")
        send(node, "PUT", "/piped", gzip.compress(b'{"settings":{"index.default_pipeline":"a"}}'),
             {"Content-Encoding": "gzip"})
        paths = ["_ingest/pipeline/a", "piped/_alias/a", "_ilm/policy/last"]
        for path in paths:
            send(node, "PUT", "/" + path, b"{}")
        node.wait_for_log(paths[-1])
        names = re.findall(r" warning +ignored the Elasticsearch .* (\S+) of user ada", node.log())
        assert set(names) == {"in-action", "repeated", "in-url", "piped", *paths}
        assert names.count("repeated") <= 2

    def test_each_item_has_its_own_status(self, node):
        key = node.add_user("shop", "--write", "shop").key
        body = b'{"delete":{"_id":"1"}}\n{"update":{"_id":"1"}}\n{"doc":{}}\n'
        body += b'{"index":{}}\nnot JSON\r\n'
        body += bulk_of(("bank", {}), ("shop", {"message": "b"}), ("bank", {}), ("", {}))
        assert statuses_of(node, body, "/shop/_bulk", key=key) == [
            400, 400, 201, 403, 201, 403, 400]
        assert [(record["msg"], "parse_error" in record.get("fields", {}))
                for record in node.records("shop")] == [("not JSON", True), ("b", False)]
        assert statuses_of(node, bulk_of(("bank", {})), key=key) == [403]
        assert send(node, "POST", "/bank/_doc", b"{}", key=key)[0] == 403
        assert node.records("bank") == []
        assert node.metric('http_rejected_records_total{reason="forbidden"}') == 4

    def test_invalid_action_fails_the_request(self, node):
        for rest in b'{"message":"no action"}\n', b'{"index":{}}\n', b"[]\n":
            status, reply = send(node, "POST", "/_bulk", bulk_of(("broken", {})) + rest)
            assert (status, reply["error"]["reason"][:6]) == (400, "line 3")
        assert node.records("broken") == []

    def test_single_documents_are_stored_and_searches_are_not(self, node):
        for method, path in [("POST", "/one/_doc"), ("PUT", "/one/_create/1"),
                             ("POST", "/one/events")]:
            assert send(node, method, path, b'{\n"message": "a"\n}')[0] == 201, path
        for path in "/one/_search", "/one/_update/1", "/one/events/_search", "/_search", "/one":
            assert send(node, "POST", path, b"{}")[0] == 400, path
        assert messages_in(node, "one") == ["a"] * 3

    def test_probes_find_nothing_to_set_up(self, node):
        for path in "", "/":
            assert send(node, "GET", path)[1]["version"]["number"] == "9.1.0"
        assert send(node, "GET", "/_license?human=false")[1]["license"]["status"] == "active"
        for path in ("/_xpack", "/_cluster/health", "/_cat/health", "/_nodes/ingest",
                     "/_cat/templates/a", "/_alias/a"):
            assert send(node, "GET", path)[0] == 200, path
        for kind in ("/_index_template", "/_template", "/_ilm/policy", "/_ingest/pipeline",
                     "/_data_stream", ""):
            assert send(node, "HEAD", f"{kind}/name")[0] == 200, kind
            assert r'"a\"b"' in json.dumps(send(node, "GET", f"{kind}/a%22b")[1])
            assert send(node, "PUT", f"{kind}/name", b"{}")[1]["acknowledged"] is True
        assert send(node, "GET", "/_nodes/http")[0] == 400
        assert node.call("/es/").status == 401

    def test_replies_have_required_members(self, node):
        """JavaClient checks all of them against the specification."""
        for method, path, members in [
                ("POST", "/members/_doc", "_id _index _version _shards result"),
                ("PUT", "/$N", "index shards_acknowledged"), ("GET", "/_xpack", "build tagline"),
                ("GET", "/_cluster/health/a", "number_of_nodes active_shards"),
                ("GET", "/a/_refresh", "_shards"), ("POST", "/_all/_refresh", "_shards"),
                ("POST", "/_aliases", "acknowledged"), ("PUT", "/a/_mapping", "acknowledged")]:
            reply = send(node, method, path, None if method == "GET" else b"{}")[1]
            assert set(members.split()) <= set(reply), path

    def test_stream_template_uses_tenant_fields_and_default_stream(self, node):
        headers = {"X-Lignum-Stream": "t.{tenant}.{stream}.{k8s.pod.ns}", "X-Scope-OrgID": "acme"}
        for name, (path, content_type, encode) in PUSH_FORMATS.items():
            reply = call(node, path, encode([(name, 0, "x")]), content_type | headers)
            assert reply.status in (200, 204)
            assert count_of(node, f"t.acme.{name}.unknown") == 1
        body = bulk_of(("es", {"k8s": {"pod": {"ns": "a/b"}}}), ("es", {"k8s.pod.ns": "c" * 100}))
        assert statuses_of(node, body, headers=headers) == [201, 201]
        assert [count_of(node, "t.acme.es.a-b"), count_of(node, "t.acme.es." + "c" * 63)] == [1, 1]
        statuses_of(node, bulk_of(("es", {"to": "__alerts"})), headers={"X-Lignum-Stream": "{to}"})
        statuses_of(node, bulk_of(("es", {})), headers={"X-Lignum-Stream": "fixed"})
        assert [count_of(node, "alerts"), count_of(node, "fixed")] == [1, 1]
        for template in "a{", "a{}", "a b{c}", "{a}{b}{c}{d}":
            reply = call(node, "/v1/logs", b"{}", JSON | {"X-Lignum-Stream": template})
            assert reply.status == 400, template

    def test_half_of_an_emoji_hides_no_member(self, node):
        node.logctl("ingest-rules", "add", "halves", "halves",
                    r'| fields -password | mask "pin\s(\d+)"')
        document = {"message": "cut \ud83d", "level": "error", "password": "Plum7",
                    "http": {"status": 500, "body": "pin\t4711 \udce9\U0001f600"}}
        assert statuses_of(node, bulk_of(("halves", document), ("half-field", document))) == [
            201, 201]
        record, = node.records("halves")
        assert (record["msg"], record["level"]) == (r"cut \ud83d", "error")
        assert not re.search("Plum7|4711", str(record["fields"]))
        call(node, "/v1/streams/half-line/records", json.dumps(document),
             {"Content-Type": "text/plain"})
        assert node.logctl("count", "half-*", "level:error http.status>=500") == "2\n"
        assert logql_count(node, '{stream="half-field", http_status="500"}') == 1
        assert logql_count(node, '{stream="half-line"} | json | message=~"cut.*"') == 1

    def test_removed_field_does_not_remain_in_a_document_that_is_stored_whole(self, node):
        node.logctl("ingest-rules", "add", "whole", "whole", "| fields -password, -user.PIN")
        documents = ['{"password": "Plum7", "a": "kept"}',
                     r'{"pass\u0077ord": {"x": ["Plum7"]}, "password": "Plum7", "a": "kept"}',
                     '{"user": {"PIN": "Plum7"}, "PIN": "kept"}',
                     '{"message": "kept", "user": {"PIN": "Plum7"}}',
                     '{"a": "kept", "password": "x,Plum7',
                     '{"b": "un"even", "password" : "}Plum7", '
                     '"user": {"PIN": "Plum7"}, "a": "kept"}',
                     "x{password: 'x,Plum7', a: 'kept'}",
                     '{"b": ' + "[" * 99 + "]" * 99 + ', "password": [1, "Plum7"], "a": "kept"}']
        body = "".join('{"create":{"_index":"whole"}}\n' + document + "\n"
                       for document in documents)
        assert statuses_of(node, body.encode()) == [201] * len(documents)
        records = node.records("whole")
        assert "Plum7" not in str(records)
        assert sum("kept" in record["msg"] for record in records) == len(documents)

    def test_odd_value_does_not_cost_the_other_records_of_a_push(self, node):
        for name in "loki-json", "otlp-json":
            path, content_type, encode = PUSH_FORMATS[name]
            body = encode([(f"odd-{name}", 0, text) for text in ("plain", "cut \ud83d", "DEEP")])
            body = body.replace(b'"DEEP"', b"[" * 300 + b"]" * 300)
            assert call(node, path, body, content_type).status in (200, 204)
            assert sorted(record["msg"][:10] for record in node.records(f"odd-{name}")) == \
                sorted(["plain", r"cut \ud83d", "[" * 10])

    def test_first_write_after_a_deletion_is_stored(self, node):
        def append(name, query=""):
            return call(node, f"/v1/streams/{name}/records{query}", b"{}", JSON).status

        names = "gone-pushed", "gone-sequenced", "gone-plain", "gone-replaced"
        for name in *names, "gone-forever":
            assert append(name) == 200
            node.logctl("streams", "delete", name, "--yes")
        node.logctl("streams", "create", "gone-replaced")
        producer = call(node, "/v1/producers", {}).json()["producer"]
        assert [append("gone-plain"), append("gone-replaced", "?create=false"),
                append("gone-sequenced", f"?producer={producer}&sequence=0"),
                push_line(node, {"app": "gone-pushed"}, "x"),
                append("gone-forever", "?create=false")] == [200, 200, 200, 204, 404]
        assert [len(node.records(name)) for name in names] == [1] * len(names)

    def test_repeated_label_does_not_cost_the_records_of_a_push(self, node):
        body = (b'{"streams":[{"stream":{"app":"x","app":"twice"},'
                b'"values": [["0","x",{"a":"1","a":"2"}]]%s}]}')
        for more, status in (b"", 204), (b',"values":[]', 400), (b',"values":null', 400):
            assert call(node, "/loki/api/v1/push", body % more, JSON).status == status
        assert [record["fields"] for record in node.records("twice")] == [
            {"app": "twice", "a": "2", "service_name": "twice"}]

    def test_label_level_takes_precedence(self, node):
        cases = [
            ({"level": "info"}, {"detected_level": "warn"}), ({"level": "info"}, {"level": "warn"}),
            ({"detected_level": "warn", "level": "info"}, {}),
            ({}, {"detected_level": "warn", "level": "info"})]
        streams = [{"stream": {"app": "stated", **labels}, "values": [["0", "x", metadata]]}
                   for labels, metadata in cases]
        call(node, "/loki/api/v1/push", {"streams": streams})
        assert logql_count(node, '{app="stated", level="info"} | detected_level_extracted="warn" '
                                 'or level_extracted="warn"') == 4

    def test_mask_does_not_merge_the_keys_of_a_compacted_stream(self, node):
        node.logctl("streams", "create", "keyed-table", "--config", "cleanup.policy=compact")
        node.logctl("ingest-rules", "add", "keyed", "keyed-*", '| mask "card[0-9]+"')
        for stream, key, status in [("table", "card1", 400), ("table", "ada", 200),
                                    ("log", "card1", 200)]:
            reply = call(node, f"/v1/streams/keyed-{stream}/records?key={key}", b"card2")
            assert reply.status == status, reply.body
        assert sorted((record["key"], record["msg"]) for record in node.records("keyed-*")) == \
            sorted([("ada", "***"), ("***", "***")])

    def test_removed_field_does_not_cut_plain_text(self, node):
        node.logctl("ingest-rules", "add", "prose", "prose", "| fields -host, -agent.name")
        lines = ["panic: no route to host: db1 is down",
                 "{main} invalid name: can't start, giving up",
                 "timed out, host: db1 did not answer", ": :"]
        call(node, "/v1/streams/prose/records", "\n".join(lines), JSON)
        assert messages_in(node, "prose") == lines

    def test_label_severity_gives_the_level(self, node):
        push_line(node, {"app": "severe", "severity": "error"}, "refused")
        assert logql_count(node, '{app="severe", severity="error"} | detected_level="error"') == 1

    def test_label_level_outlasts_a_line_that_contradicts_it(self, node):
        for parser, text in ("json", '{"level": "%s"}'), ("logfmt", "a=1 level=%s"):
            for word in "error", "debug", "odd":
                push_line(node, {"app": "contra-" + parser, "level": "error"}, text % word)
            selector = f'{{app="contra-{parser}"}}'
            result = logql_series(node,
                                  f"sum by (level) (count_over_time({selector} | {parser} [1h]))")
            assert [(each["metric"], each["value"][1]) for each in result] == [
                ({"level": "error"}, "3")]
            assert logql_count(node, f'{selector} | drop level | {parser} | level="debug"') == 1
            assert logql_count(node, f'{selector} | level_=""') == 3

    def test_unknown_level_outlasts_a_parser(self, node):
        for text in "level=audit", "level=odd", "a=1":
            push_line(node, {"app": "audited", "level": "audit"}, text)
        for parser in "logfmt", "logfmt level", 'pattern "level=<level>"':
            assert logql_count(node, f'{{app="audited"}} | {parser} | level="audit"') == 3
            assert logql_count(node, f'{{app="audited"}} | {parser} | level_extracted="odd"') == 1

    def test_parser_does_not_hide_the_labels_level_and_stream(self, node):
        for text in '{"level":50}', '{"level":"ERROR"}', '{"level":"debug"}':
            push_line(node, {"app": "parsed", "level": "error", "stream": "stderr"}, text)
        push_line(node, {"app": "parsed"}, '{"stream":"stdout"}')
        for condition, lines in {'level="error"': 3, 'level!="error"': 1, 'level="50"': 0,
                                 'level="debug"': 0, 'level_extracted="debug"': 1,
                                 'stream="stderr"': 3, 'stream!="stdout"': 3,
                                 'stream="parsed"': 4}.items():
            query = '{app="parsed"} | json | ' + condition
            assert logql_count(node, query) == lines, condition
            result = logql_series(node, f"sum(count_over_time({query} [1h]))")
            assert sum(int(each["value"][1]) for each in result) == lines, condition

    def test_plain_line_among_json_lines_stays_one_record(self, node):
        call(node, "/v1/streams/mixed-lines/records", b'{"msg":"a"}\npanic: out of memory\n', JSON)
        assert messages_in(node, "mixed-lines") == ["a", "panic: out of memory"]

    def test_unset_time_of_go_does_not_hide_a_record(self, node):
        body = b"\x09" + (-62135596800 * 10**9 % 2**64).to_bytes(8, "little")
        for field in 2, 2, 1:
            body = bytes([field << 3 | 2, len(body)]) + body
        call(node, "/v1/logs", body,
             {"Content-Type": "application/x-protobuf", "X-Lignum-Stream": "unset"})
        assert logql_count(node, '{stream="unset"}') == 1

    def test_compacted_stream_does_not_cost_the_records_of_other_streams(self, node):
        node.logctl("streams", "create", "a-table", "--config", "cleanup.policy=compact")
        assert statuses_of(node, bulk_of(("a-table", {}), ("near-table", {}))) == [400, 201]
        path, content_type, encode = PUSH_FORMATS["loki-json"]
        body = encode([(stream, 10**18, "x")
                       for stream in ["a-table", *(f"after-table-{i}" for i in range(20))]])
        assert call(node, path, body, content_type).status == 400
        assert len(node.records("after-table-*")) == 20

    def test_stream_that_becomes_compacted_during_a_push_costs_no_other_records(self, node):
        path, content_type, encode = PUSH_FORMATS["loki-json"]
        # Only lines with a time are deduplicated.
        for name, nanos in ("racing-timed", 10**18), ("racing-untimed", 0):
            with concurrent.futures.ThreadPoolExecutor() as pool:
                # The policy changes while the push creates the other streams. Any other order must
                # pass too.
                body = encode([(stream, nanos, "x")
                               for stream in [name, *(f"{name}-{i}" for i in range(300))]])
                reply = pool.submit(call, node, path, body, content_type)
                while not reply.done() and call(node, f"/v1/streams/{name}-0").status == 404:
                    pass
                node.logctl("streams", "set", name, "--config", "cleanup.policy=compact", "--yes")
                assert reply.result().status == (204 if node.records(name) else 400), name
                assert len(node.records(f"{name}-*")) == 300, name

    def test_attribute_of_a_line_does_not_hide_the_label_of_its_source(self, node):
        otlp = {"resourceLogs": [{"resource": {"attributes": {"service.name": "caller"}},
                                  "scopeLogs":
                                  [{"logRecords": [{"attributes": {"service_name": "db"}}]}]}]}
        loki = {"streams": [
            {"stream": {"service_name": "caller"}, "values": [["0", "x", {"service.name": "db"}]]}]}
        for path, body in ("/v1/logs", otlp), ("/loki/api/v1/push", loki):
            call(node, path, body)
        assert logql_count(node, '{service_name="caller"} | service_name_extracted="db"') == 2

    def test_labels_that_loki_derives_from_otlp(self, node):
        logs = [{"severityNumber": number, "severityText": text, "body": {"stringValue": "a=1"}}
                for number, text in ((17, "ERROR"), (17, "ERROR"), (13, "WARNING"), (13, "Gelb"),
                                     (0, ""))]
        otlp = {"resourceLogs": [{
            "resource": {"attributes": {"service.name": "derived"}},
            "scopeLogs": [{"scope": {"name": "cart", "version": "2"}, "logRecords": logs}]}]}
        call(node, "/v1/logs", otlp)

        def series(query):
            result = logql_series(node, query, time=int(time.time()) + 60)
            return {"".join(each["metric"].values()): int(each["value"][1]) for each in result}
        for stage, count in {
                'severity_text="ERROR"': 2, 'severity_text!="ERROR"': 3,
                'severity_text="WARNING"': 1, 'severity_text=~"Gelb|ERROR"': 3,
                'severity_text=""': 1, "severity_number>=17": 2,
                'logfmt level="a" | severity_number>=17': 2, 'severity_number="13"': 2,
                'scope_name="cart", scope_version="2"': 5,
                'line_format "{{.severity_text}} {{.scope_name}}" |= "ERROR cart"': 2}.items():
            for parser in "", "| logfmt":
                query = f'{{stream="derived"}} {parser} | {stage}'
                assert logql_count(node, query) == count, query
                assert series(f"sum(count_over_time({query} [1h]))") == {"": count}, query
        for function in "sum", "max":
            query = function + ' by (severity_text) (count_over_time({scope_name="cart"}[1h]))'
            assert series(query) == {"ERROR": 2, "WARN": 1, "Gelb": 1, "": 1}

    def test_attribute_with_the_same_name_does_not_hide_the_resource(self, node):
        for name in "service.name", "container.name":
            otlp = {"resourceLogs": [{"resource": {"attributes": {name: "outer"}},
                                      "scopeLogs":
                                      [{"logRecords": [{"attributes": {name: "inner"}}]}]}]}
            call(node, "/v1/logs", otlp)
        assert logql_count(node, '{service_name="outer"} | service_name_extracted="inner" '
                                 'or container_name_extracted="inner"') == 2

    def test_http2_preface_gets_advice(self, node):
        advice = "OTEL_EXPORTER_OTLP_PROTOCOL=http/protobuf"
        with socket.create_connection(("127.0.0.1", node.http_port), 60) as connection:
            connection.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
            reply = connection.makefile("rb").read()
        settings, goaway = reply[:9], reply[9:]
        assert (settings[3], goaway[3], int.from_bytes(goaway[:3], "big")) == (
            4, 7, len(goaway) - 9)
        assert goaway[13:17] == b"\0\0\0\x0d"
        assert goaway.endswith(advice.encode())
        node.wait_for_log(advice)


def send_with_rsyslog(cluster, node, name, bulk_mode):
    recipe = example("omelasticsearch")
    for old, new in [("logs.example.com:7402", f"localhost:{node.http_port}"),
                     ('searchIndex="syslog"', f'searchIndex="{name}"'),
                     ('uid="shipper"', f'uid="{name}"'),
                     ("KEY", node.add_user(name, "--write", name).key),
                     ("/etc/lignum/ca.pem", str(node.ca_file())),
                     ('bulkmode="on"', f'bulkmode="{bulk_mode}"')]:
        assert old in recipe
        recipe = recipe.replace(old, new)
    start_rsyslog(cluster, node, name, recipe)


class TestRsyslog:
    @needs_rsyslog("omelasticsearch")
    def test_bulk_lines_arrive_in_order(self, cluster, node):
        send_with_rsyslog(cluster, node, "bulk", "on")
        assert expect_lines_in_order(node, "bulk")["level"] == "notice"

    @needs_rsyslog("omelasticsearch")
    def test_single_lines_arrive_in_order(self, cluster, node):
        send_with_rsyslog(cluster, node, "single", "off")
        assert [record["msg"] for record in wait_for_records(node, "single", 10)[:10]] == [
            line(number) for number in range(10)]


ELASTIC_HTTP = next(SYSLOG_NG.glob("**/elastic-http.conf"), None)


@pytest.mark.skipif(not ELASTIC_HTTP, reason="run tests/e2e/inputs/unpack_syslog_ng.sh first")
class TestSyslogNg:
    def test_lines_arrive_in_order(self, cluster, node):
        recipe = example("elasticsearch-http")
        for old, new in [("logs.example.com:7402", f"localhost:{node.http_port}"),
                         ("/etc/lignum/ca.pem", str(node.ca_file())),
                         ("KEY", node.add_user("shipper", "--write", "syslog").key)]:
            recipe = recipe.replace(old, new)
        start_syslog_ng(cluster, "app", f'\n@include "{ELASTIC_HTTP}"\n{recipe}')
        record = expect_lines_in_order(node, "syslog")
        assert (record["level"], record["fields"]["app"]) == ("notice", "app")


class TestPythonClient:
    @pytest.fixture
    def elasticsearch(self):
        pytest.importorskip("elasticsearch.helpers")
        return pytest.importorskip("elasticsearch")

    def test_client_writes_and_reports_refused_items(self, elasticsearch, cluster, node):
        client = cluster.enter_context(elasticsearch.Elasticsearch(
            f"https://localhost:{node.http_port}/es", ca_certs=str(node.ca_file()),
            http_compress=True,
            basic_auth=("python", node.add_user("python", "--write", "python*").key),
            request_timeout=60))
        assert client.ping()
        assert client.info()["version"]["number"] == "9.1.0"
        assert client.indices.exists(index="python")
        assert client.indices.put_index_template(name="python",
                                                 index_patterns=["python*"])["acknowledged"]
        actions = ({"_index": "python-2026.12.19", "@timestamp": TIME, "message": line(number)}
                   for number in range(LINE_COUNT))
        assert elasticsearch.helpers.bulk(client, actions) == (LINE_COUNT, [])
        expect_lines_in_order(node, "python")
        assert client.index(index="python-one", document={"message": "a"})["result"] == "created"
        with pytest.raises(elasticsearch.helpers.BulkIndexError) as refused:
            elasticsearch.helpers.bulk(client, [{"_index": "other", "message": "a"}])
        assert "may not write other" in refused.value.errors[0]["index"]["error"]["reason"]
        with pytest.raises(elasticsearch.BadRequestError, match="supports only"):
            client.search(index="python")

    def test_default_settings_with_an_api_key(self, elasticsearch, cluster, node):
        client = cluster.enter_context(elasticsearch.Elasticsearch(
            f"{node.url}/es", api_key=("keyed", node.add_user("keyed", "--write", "keyed").key)))
        client.create(index="keyed", id="1", document={"message": "a"})
        with pytest.raises(elasticsearch.ConflictError):
            client.create(index="keyed", id="1", document={"message": "b"})
        client.indices.refresh(index="keyed")
        assert count_of(node, "keyed") == 1


def write(node, scenario, stream):
    """Returns the message and the level of each record."""
    key = node.add_user(scenario, "--write", stream).key
    output_of(run("node", DRIVERS / "write.js", f"{node.url}/es", key, scenario,
                  env={"NODE_PATH": INSTALLED / "node_modules"}))
    return [(record["msg"], record.get("level")) for record in node.records(stream)]


@pytest.mark.needs(INSTALLED / "node_modules")
class TestNodeClients:
    def test_client_writes_and_reports_refusals(self, node):
        assert sorted(write(node, "client", "client")) == \
            sorted([("single", None)] + [("bulk", None)] * 99)

    def test_winston_stores_every_line(self, node):
        assert write(node, "winston", "logs") == [("again", "warn")] * 100

    def test_pino_stores_every_line(self, node):
        assert write(node, "pino", "pino") == [("again", "warn")] * 100


@pytest.mark.needs(INSTALLED / "java")
class TestJavaClient:
    def test_client_accepts_every_reply(self, node):
        key = node.add_user("java", "--write", "java").key
        output = output_of(run("java", "-cp", INSTALLED / "java/*", DRIVERS / "Write.java",
                               f"{node.url}/es", key, timeout=240))
        assert output.split() == [
            "Created", "Created", "version_conflict_engine_exception", "security_exception"]
        assert count_of(node, "java") == 100
