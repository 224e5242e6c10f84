#!/usr/bin/env -S python3 -B
"""Filters, pipelines, counts, LogQL and the web UI see the same fields, against a real node.

    tests/e2e/search/fields_test.py build/dev/bin
"""

import json
import urllib.parse

from node_case import NodeCase, main

ACCESS = '203.0.113.7 - - [23/Nov/2026:10:00:00 +0000] "GET /cart HTTP/1.1" {} 5 "-" "curl/8.0" "-"'
TRACEBACK = """2026-11-23 10:00:01,000 ERROR request failed
Traceback (most recent call last):
    return Response(charge(order), status=200, mimetype=JSON)"""


class Fields(NodeCase):
    def store(self, stream, *records):
        self.logctl("append", stream, "--create", "--records", stdin="".join(json.dumps(r) + "\n" for r in records))

    def get(self, path, **parameters):
        return json.loads(self.node.request(f"{path}?{urllib.parse.urlencode(parameters)}"))

    def counts(self, *words):
        return {row["value"]: row["records"] for row in self.logctl_json("count", *words)}

    def test_every_reader_sees_the_same_value(self):
        cases = [({"msg": ACCESS.format(502)}, "status", "502"),
                 ({"msg": "CEF:0|Acme|Wall|1.0|100|Blocked|7|suser=Ada Byron act=block"}, "suser", "Ada Byron"),
                 ({"msg": "2026-11-23T10:00:00.123Z  INFO 1 --- [shop] [  main] c.e.App : up"}, "thread", "main"),
                 ({"msg": "2026-11-23 10:00:00.123 UTC [42] ada@shop ERROR:  no"}, "database", "shop"),
                 ({"msg": "x", "fields": {"res": '{"code":502}'}}, "res.code", "502"),
                 ({"msg": "x", "fields": {"tags": '["a","b"]'}}, "tags", "a"),
                 ({"msg": TRACEBACK}, "status", None)]
        for number, (record, name, value) in enumerate(cases):
            with self.subTest(record):
                stream = f"case{number}"
                self.store(stream, record)
                term = f'"{name}"="{value}"' if value else f"NOT {name}:*"
                self.assertEqual(self.counts(stream, "--query", term, "--by", name), {value: 1})
                self.assertEqual(self.logctl_json("read", stream, f"| where {term} | stats count() by {name}"),
                                 [{name: value, "count": 1}])
                derived = self.get(f"/v1/streams/{stream}/records", derived="true")["derived"]
                self.assertEqual(dict(reversed(derived["fields"] + derived["message"])).get(name), value)

    def test_access_log_has_levels_and_can_be_erased_by_client(self):
        self.logctl("append", "web", "--create", stdin="".join(ACCESS.format(s) + "\n" for s in (200, 404, 502)))
        self.assertEqual(self.logctl_json("read", "web", "status>=500 | top 10 client_ip"),
                         [{"client_ip": "203.0.113.7", "count": 1}])
        self.assertEqual(self.counts("web", "--by", "level"), {"info": 2, "error": 1})
        self.logctl("erase", "web", "client_ip=203.0.113.7", "--yes")
        self.assertEqual(self.logctl("read", "web"), "")

    def test_members_of_stored_objects_are_labels(self):
        self.store("pino", *({"msg": "done", "fields": {"res": json.dumps({"statusCode": s})}} for s in (200, 502)))
        for query in ('{res_statusCode="502"}', '{stream="pino"} | res_statusCode >= 500',
                      '{stream="pino"} | json | drop __error__, __error_details__ | res_statusCode >= 500'):
            lines = self.get("/loki/api/v1/query_range", query=query)["data"]["result"]
            self.assertEqual([each["stream"]["res_statusCode"] for each in lines], ["502"], query)
            series = self.get("/loki/api/v1/query", query=f"sum by (res_statusCode) (count_over_time({query} [1h]))")
            self.assertEqual([(each["metric"], each["value"][1]) for each in series["data"]["result"]],
                             [({"res_statusCode": "502"}, "1")], query)
        self.assertIn("res_statusCode", self.get("/loki/api/v1/labels", query='{stream="pino"}')["data"])
        self.assertEqual(self.get("/loki/api/v1/label/res_statusCode/values")["data"], ["200", "502"])

    def test_stream_name_filters_and_groups(self):
        self.store("shop-cart", {"msg": "a"})
        self.store("shop-search", {"msg": "b"}, {"msg": "c"})
        self.assertEqual(self.counts("shop-*", "--by", "_stream"), {"shop-cart": 1, "shop-search": 2})
        self.assertEqual(self.counts("shop-*", "_stream!=shop-cart", "--by", "_stream"), {"shop-search": 2})
        self.assertEqual(self.logctl("read", "shop-*", "_stream=shop-cart", "-o", "cat"), "a\n")

    def test_duration_against_plain_numbers_gets_a_hint(self):
        self.store("slow", {"msg": "took=750"})
        self.assertIn("took=750, without a unit", self.run_logctl("read", "slow", "took>500ms").stderr)

    def test_plain_number_against_units_gets_a_hint(self):
        self.store("units", {"msg": "took=750ms size=2MB"})
        self.assertIn("as in took>500ms", self.run_logctl("read", "units", "took>100").stderr)
        self.assertIn("as in size>1MiB", self.run_logctl("read", "units", "size>100").stderr)

    def test_context_of_the_same_source_omits_other_pods(self):
        lines = [("checkout", "charging"), ("search", "one"), ("search", "two"), ("checkout", "failed"),
                 ("search", "three"), ("checkout", "retrying")]
        self.store("pods", *({"msg": text, "fields": {"pod": pod}} for pod, text in lines))
        self.assertEqual(self.logctl("read", "pods", "msg:failed", "-C", "2", "--same-source", "-o", "cat").split(),
                         ["charging", "failed", "retrying"])
        self.assertEqual(self.run_logctl("read", "pods", "--same-source").returncode, 2)


if __name__ == "__main__":
    main()
