"""No HTTP route shows a tenant the records of another. A new route fails until it is listed here.
"""

import json
import random
import re
import time
import urllib.parse

from tests.harness.loki import FORM, LiveTail, Loki
from tests.harness.receiver import LOCAL
from tests.harness.repository import http_routes

# The replies of these routes contain nothing that is derived from the contents of records.
WITHOUT_RECORDS = re.compile(r"""
    POST\ (/v1/streams/\*/records|(/otlp)?/v1/logs|/loki/api/v1/push|/api/prom/push|/v1/producers)
  | \w+\ /v1/(streams|consumers|roles|users|receivers|policies|searches|ingest_rules|markers
              |settings|sso)(/\*)*
  | \w+\ /v1/\w+/[*-]/(commit|seek|keys|keys/\*|cordon|drain|restriction|start|code|device|token
                       |undo)
  | \w+\ (/|/ui/\*/\*|/es/\*\*|/livez|/readyz|/trafficz|/metrics
          |/v1/(cluster|whoami|logout|openapi.yaml))
  | GET\ /loki/api/v1/status/buildinfo""", re.X)

# Only the other tenants have this word, in their lines and in the names and values of their labels.
# The counts are those of all records.
FOREIGN = re.compile(r'foreign|"(records|entries)":60\b')
ALL = '{app="app"}'
RULE = {"streams": ["app"], "query": "| stats count() by who", "every": "1s", "window": "1h"}

# For each path, what replaces its "*", and the parameters of requests that reveal all tenants.
FILTERED = {
    "/v1/streams/*/records": ("app", [
        {}, {"last": 50}, {"reverse": "true"}, {"order": "event-time"}, {"shard": 0, "from": 1},
        {"group": "readers"},
        *({"query": query} for query in (
            "own OR foreign", "__tenant_id__=b", "| patterns", "| top who", "| sort by who",
            "| fields -__tenant_id__",
            "| set __tenant_id__=a | stats count() by who", "| logfmt | where n>=0"))]),
    "/v1/streams/*/counts": ("app", [{}, {"by": "who"}, {"by": "who", "query": "| logfmt"}]),
    "/v1/streams/*/hint": ("app", [{"query": "foreing_label=1"}]),
    **{f"/loki/api/v1/{path}": ("who", [{"query": ALL}]) for path in (
        "labels", "label", "label/*/values", "series", "index/stats", "detected_labels",
        "detected_fields", "detected_field/*/values")},
    **{f"/loki/api/v1/index/{path}": ("", [{"query": ALL, "targetLabels": "who"}])
       for path in ("volume", "volume_range")},
    "/loki/api/v1/query": ("", [{"query": f"sum by (who) (count_over_time({ALL} {stages} [1h]))"}
                                for stages in ("", "| logfmt")]),
    "/loki/api/v1/query_range": ("", [{"query": ALL}, {"query": f"rate({ALL}[1h])"}]),
}
# The routes of the alert service, with their bodies.
REFUSED = {"GET /v1/alerts": None, "GET /v1/alerts/*": None, "GET /v1/alerts/*/history": None,
           "GET /metrics/logs": None,
           "POST /v1/alerts/-/backtest": RULE, "POST /v1/alerts": {"name": "new", **RULE},
           "PATCH /v1/alerts/*": {},
           "DELETE /v1/alerts/*": None}


def send(node, method, path, tenant, body=None):
    headers = ({"X-Scope-OrgID": tenant} if tenant else {}) | (FORM if body else {})
    reply = node.call(path, body, headers, method=method)
    return reply.status, reply.text


def check_filtered(node, method, path):
    for tenant in None, "a", "a|absent":
        if path == "/loki/api/v1/tail":
            with LiveTail(node, tenant and {"X-Scope-OrgID": tenant}, query=ALL) as live:
                assert ("foreign" in str(live.message())) == (not tenant)
            continue
        assert path in FILTERED, f"add {path} to FILTERED, REFUSED or WITHOUT_RECORDS"
        name, requests = FILTERED[path]
        for parameters in requests:
            status, text = send(node, method,
                                f"{path.replace('*', name)}?{urllib.parse.urlencode(parameters)}",
                                tenant)
            assert (status, bool(FOREIGN.search(text))) == (200, not tenant), \
                (method, path, tenant, parameters, text)


def test_each_route_is_filtered_or_refused_or_returns_no_records(cluster):
    cluster.flags = ("--groups", "2")
    node = cluster.start_node(*LOCAL)
    rng = random.Random(1)
    node.logctl("streams", "create", "app", "--shards", "1")
    node.logctl("alerts", "add", "stored", "app", RULE["query"])
    for n in range(60):
        tenant = rng.choice(["a", "a", "b", "A", "aa", "fake"])
        who = "own" if tenant == "a" else "foreign"
        line = rng.choice([f"{who} line n={n} __tenant_id__=a",
                           json.dumps({"msg": who, "__tenant_id__": "a"})])
        labels = {"app": "app", "who": who, f"{who}_label": "1"}
        at = time.time_ns() - rng.randint(60, 600) * 10**9
        Loki(node, {"X-Scope-OrgID": tenant}).push(labels, [(at, line)])
    for path in "records?", "counts?by=who&":
        escape = urllib.parse.urlencode({"query": "own) OR (who:*"})
        assert not FOREIGN.search(send(node, "GET", f"/v1/streams/app/{path}{escape}", "a")[1])
    for route in sorted(http_routes(), reverse=True):
        method, path = route.split()
        if route in REFUSED:
            body = None if REFUSED[route] is None else json.dumps(REFUSED[route]).encode()
            assert [send(node, method, path.replace("*", "stored"), tenant, body)[0]
                    for tenant in ("a", "fake", None)] == [403, 403, 200], route
        elif path == "/loki/api/v1/patterns":
            assert send(node, method, path, "a")[0] == 404, "now that it works, add it to FILTERED"
        elif not WITHOUT_RECORDS.fullmatch(route):
            check_filtered(node, method, path)
