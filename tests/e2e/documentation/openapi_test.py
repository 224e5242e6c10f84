"""Checks server/http/openapi.yaml and the examples of docs/http.md against a running node."""

import json
import re
import urllib.parse

import jsonschema
import pytest
import yaml

from tests.compatibility.public_interface import UNSTABLE, errors, http_routes, source
from tests.e2e.security.scripted_provider import ScriptedProvider
from tests.e2e.security.single_sign_on import start_with_streams
from tests.harness import JSON, bearer, code_blocks, json_lines, output_of, wait_until
from tests.harness.push import loki_json, otlp_json
from tests.harness.receiver import LOCAL
from tests.harness.sso import REDIRECT_URI

TEXT = source("server/http/openapi.yaml")
DOCUMENT = yaml.safe_load(TEXT)
# Some members appear only in states that this test does not reach, such as a rebuild. It finds
# their names in the files that write them.
JSON_WRITERS = [
    "net/client/admin/admin_json.cc", "net/client/admin/cluster_view.cc",
    "net/client/tail/count_table.cc",
    "net/ingest/record_json.cc", "server/alerts/rule_json.cc", "server/http/handler_context.cc",
    "server/service/document_json.cc", *(f"server/http/api/{name}.cc" for name in (
        "consumers", "count_records", "json_record_input", "nodes", "read_records", "sso_login",
        "stream_list", "streams", "users"))]


def strict(value):
    """Inlines references, and forbids the members that a schema does not list.

    The published schemas allow other members, so that generated clients work with later versions.
    """
    if isinstance(value, list):
        return [strict(each) for each in value]
    if not isinstance(value, dict):
        return value
    if "$ref" in value:
        kind, name = value["$ref"].removeprefix("#/components/").split("/")
        return strict(DOCUMENT["components"][kind][name])
    out = {key: strict(each) for key, each in value.items()}
    # Each part would forbid the members of the others, so they are merged.
    for part in out.pop("allOf", []):
        out["properties"] = part["properties"] | out.get("properties", {})
        out["required"] = part.get("required", []) + out.get("required", [])
    if "properties" in out:
        out["additionalProperties"] = False
    if out.get("format") == "date-time":
        out["pattern"] = r"^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?Z$"
    return out


def objects_in(value):
    if isinstance(value, dict):
        yield value
        value = list(value.values())
    for each in value if isinstance(value, list) else []:
        yield from objects_in(each)


API = strict(DOCUMENT)
SCHEMAS = API["components"]["schemas"]
# By method and path template.
OPERATIONS = {
    (method.upper(), path): operation
    | {"parameters": item.get("parameters", []) + operation.get("parameters", [])}
    for path, item in API["paths"].items() for method, operation in item.items()
    if method != "parameters"}
FOREIGN = {key for key, operation in OPERATIONS.items() if operation["tags"] == ["Other protocols"]}


def filled(template, text):
    return re.sub(r"\{\w+\}", text, template)


def parameters(operation, place):
    return {each["name"] for each in operation["parameters"] if each["in"] == place}


def example_body(operation):
    return operation.get("requestBody", {}).get("content", {}).get("application/json",
                                                                   {}).get("example")


def validate(value, schema):
    jsonschema.Draft202012Validator(schema).validate(value)


class Api:
    """Sends requests as the administrator, and checks them and their responses."""

    def __init__(self, node, provider):
        self.node, self.provider, self.admin = node, provider, bearer(node.cluster.admin.key)
        self.exercised = set()

    def exchange(self, method, target, body=None, headers=None):
        """Returns the status, and the validated body. A `body` of None sends the example."""
        path = target.partition("?")[0]
        key, = [key for key in OPERATIONS if key[0] == method
                and re.fullmatch(filled(key[1], "[^/]*"), path)]
        operation = OPERATIONS[key]
        body = example_body(operation) if body is None else body
        if isinstance(body, (dict, list)):
            validate(body, operation["requestBody"]["content"]["application/json"]["schema"])
            body = json.dumps(body)
        reply = self.node.call(urllib.parse.quote(target, safe="/?&=%"), body,
                               JSON | (self.admin if headers is None else headers), method=method)
        status, media, text = reply.status, reply.headers.get_content_type(), reply.body.decode()
        if status == 200 or key in FOREIGN:
            self.exercised.add(key)
        if key in FOREIGN:
            return status, text
        content = operation["responses"].get(str(status),
                                             operation["responses"]["default"])["content"]
        assert media in content, target
        if not media.endswith("json"):
            return status, text
        values = json_lines(text)
        for value in values:
            validate(value, content[media]["schema"])
        return status, values if media == "application/x-ndjson" else values[0]

    def send(self, request, body=None, headers=None, status=200):
        got, value = self.exchange(*request.split(" ", 1), body, headers)
        assert got == status, f"{request}: {value}"
        return value

    def send_all(self, *requests):
        for request in requests:
            self.send(request)

    def use_streams(self):
        self.send("PUT /v1/streams/table", {"compact": True})
        self.send("PUT /v1/streams/archive", {"local_retention": "7d"})
        self.send_all("PUT /v1/streams/app", "PATCH /v1/streams/app",
                      "POST /v1/streams/app/records",
                      "GET /v1/streams/app", "GET /v1/streams/table", "GET /v1/streams/archive",
                      "GET /v1/streams?counters=true&limit=9", "GET /v1/streams?names=true",
                      "GET /v1/streams/table/undo", "DELETE /v1/streams/table",
                      "GET /v1/streams?deleted=true",
                      "POST /v1/streams/table/undo", "DELETE /v1/streams/table?now=true")

    def use_records(self):
        records = "/v1/streams/app/records"
        producer = self.send("POST /v1/producers")["producer"]
        numbered = f"POST {records}?producer={producer}&sequence=0"
        self.send(numbered)
        assert self.send(numbered)["duplicate"]
        for media in OPERATIONS["POST", "/v1/streams/{stream}/records"]["requestBody"]["content"]:
            self.send(f"POST {records}?key=%FF&field=tag=a&field=tag=%FF", b'{"msg":"m"}',
                      self.admin | {"Content-Type": media})
        # Row accepts any flat object, so it would hide a new member of the cursor's line.
        validate(self.send(f"GET {records}?derived=true&cursor=true")[-1], SCHEMAS["Cursor"])
        for stages in ("top 2 host", "stats count(), avg(ms), first(tag) by 1m, host",
                       "fields tag, ms", "patterns"):
            assert "summary" in self.send(f"GET {records}?summary=true&query=| {stages}")[-1]
        self.send(f"GET {records}?follow=false",
                  headers=self.admin | {"Accept": "text/event-stream"})
        for query in ("", "by=tag", "by=host&limit=1&of=ms", "by=1m,level,host", "step=1m",
                      "step=1m&by=host&limit=1"):
            self.send(f"GET /v1/streams/app/counts?{query}")
        self.send_all("GET /v1/streams/app/hint?query=hots=web1", "GET /v1/streams/app/hint")
        self.send("PUT /v1/streams/trimmed", {"shard_count": 1})
        self.send("POST /v1/streams/trimmed/records")
        self.node.logctl("streams", "trim", "trimmed/0", "--before", "1", "-y")
        assert "gap" in self.send("GET /v1/streams/trimmed/records?shard=0&from=0")[0]

    def use_consumers(self):
        self.send("POST /v1/consumers/jobs/commit",
                  self.send("GET /v1/streams/app/records?group=jobs&cursor=true")[-1])
        self.send_all("POST /v1/consumers/jobs/seek", "GET /v1/consumers",
                      "GET /v1/consumers/-?name=jobs", "DELETE /v1/consumers/jobs")

    def use_users(self):
        self.send_all("POST /v1/users", "PATCH /v1/users/shop")
        shop = bearer(self.send("POST /v1/users/shop/keys")["key"])
        self.send("GET /v1/whoami", headers=shop)
        self.send("GET /v1/roles", headers=shop, status=403)
        self.send_all("GET /v1/users", "DELETE /v1/users/shop/keys/1", "DELETE /v1/users/shop",
                      "POST /v1/roles", "PATCH /v1/roles/sre", "GET /v1/roles")

    def use_alerts(self):
        self.node.logctl("receivers", "add", "oncall",
                         "--webhook", f"{self.provider.issuer}/userinfo")
        self.send("POST /v1/alerts")
        self.send("POST /v1/alerts", {"name": "rate", "logql": 'sum(rate({app="app"}[5m])) > 1'})
        self.send("PATCH /v1/alerts/errors", {"every": "1s", "window": "1m", "samples": 1})
        self.send("POST /v1/streams/app/records")
        wait_until(lambda: self.send("GET /v1/alerts/errors")["status"]["series"], "the rule fires")
        rule = {"streams": ["app"], "every": "1s", "window": "1s"}
        wait_until(lambda: self.send("POST /v1/streams/app/records") and
                   self.send("POST /v1/alerts/-/backtest", rule)["firing"],
                   "the back-test fires")
        self.send("PUT /v1/alerts/-/restriction", {"allow": ["sre"]})
        self.send_all("PATCH /v1/alerts/errors", "GET /v1/alerts", "GET /v1/alerts/errors/history",
                      "PUT /v1/receivers/oncall/restriction", "GET /v1/receivers",
                      "PUT /v1/alerts/-/restriction", "POST /v1/alerts/-/backtest",
                      "GET /metrics/logs", "DELETE /v1/alerts/errors", "DELETE /v1/roles/sre")

    def use_documents(self):
        for kind in ("policies", "searches", "ingest_rules"):
            path = f"/v1/{kind}/{self.send(f'POST /v1/{kind}')['id']}"
            self.send_all(f"PUT {path}", f"GET {path}", f"GET /v1/{kind}")
            if kind == "ingest_rules":
                wait_until(lambda: "dropped" in self.send("POST /v1/streams/app/records",
                                                          {"level": "debug"}),
                           "the rule applies")
            self.send(f"DELETE {path}")
        self.send_all("PUT /v1/settings/streams.undo_window", "GET /v1/settings",
                      "DELETE /v1/settings/streams.undo_window")
        self.send_all("PUT /v1/searches/slow", "GET /v1/searches/slow", "DELETE /v1/searches/slow")
        self.node.logctl("apply", "-f", "-", "--set", "shop", stdin=json.dumps({
            "policies": [{"name": "shop-*", "retention": "forever"}],
            "searches": [{"name": "all", "owner": "root", "streams": ["*"]}]}))
        for marker in self.send("GET /v1/markers")["markers"]:
            assert self.send(f"GET /v1/markers/{marker['id']}") == marker

    def use_logins(self):
        self.send_all("GET /v1/sso", "POST /v1/sso/corp/start")
        self.send("POST /v1/sso/corp/code",
                  {"code": "c", "nonce": "n", "code_verifier": "v", "redirect_uri": REDIRECT_URI})
        device = self.send("POST /v1/sso/corp/device")
        assert "connection_string" in self.send("POST /v1/sso/corp/token", device)
        self.provider.refusal = lambda path, form: (400, {"error": "authorization_pending"})
        assert "pending" in self.send("POST /v1/sso/corp/token", device)
        self.send_all("GET /v1/users", "POST /v1/logout")

    def use_other_protocols(self):
        """Checks only that the routes exist, because each protocol has its own tests."""
        for method, path in FOREIGN:
            status, text = self.exchange(method, filled(path, "app"))
            assert not (status == 405 or "no such endpoint" in text), f"{method} {path}: {text}"
        lines = [("pushed", 1_700_000_000_123_456_789, "a line")]
        self.send("POST /v1/logs", otlp_json(lines))
        self.send("POST /loki/api/v1/push", loki_json(lines), status=204)
        assert "event_nanos" in self.send("GET /v1/streams/pushed/records")[0]

    def use_errors(self):
        self.send("GET /v1/streams/missing", status=404)
        self.send("PUT /v1/streams/app", {"shard_count": 1}, status=409)
        self.send("POST /v1/streams/app/records",
                  headers=self.admin | {"Content-Type": "image/png"}, status=415)
        for kind in ("users", "roles"):
            self.send(f"POST /v1/{kind}", b'{"name":null,"permissions":[{"permission":"admin"}]}',
                      status=400)

    def use_cluster(self):
        assert self.send("GET /v1/openapi.yaml", headers={}) == TEXT
        wait_until(lambda: self.exchange("GET", "/readyz?verbose=true")[0] == 200,
                   "the node is ready")
        wait_until(lambda: self.exchange("GET", "/trafficz?caught_up=true&drain_404=true")[0]
                   == 200, "traffic")
        self.send_all("GET /", "GET /ui/app/main.js", "GET /ui/app/icon.svg", "GET /livez",
                      "GET /metrics")
        # A drain needs a node that can receive the replicas.
        for name in ("b", "c", "d"):
            self.node.cluster.start_node("--groups", "1", "--zone", name)
        wait_until(lambda: self.exchange("PUT", "/v1/nodes/1/drain?dry_run=true")[1].get("moves"),
                   "it can be drained")
        self.send_all("GET /v1/cluster?resources=true", "DELETE /v1/nodes/1/drain")
        self.send_all("PUT /v1/nodes/2/cordon", "DELETE /v1/nodes/2/cordon")


@pytest.fixture(scope="module")
def node(module_cluster):
    backups = module_cluster.directory / "backups"
    backups.mkdir()
    return start_with_streams(module_cluster, *LOCAL, "--backup-url", backups)


@pytest.fixture
def api(node, cluster):
    provider = ScriptedProvider(node, cluster)
    provider.endpoints.append("authorization")
    return Api(node, provider)


def test_routes_and_error_codes_are_those_of_the_sources():
    assert {f"http-route {method} {filled(path.replace('{path}', '**'), '*')}" for method,
            path in OPERATIONS} == http_routes() | UNSTABLE
    table = re.findall(r"^\| (\d+) \|(.*?)\|",
                       API["components"]["responses"]["Error"]["description"], re.M)
    assert {f"http-error {status} {code}" for status, codes in table if status != "405" for code
            in re.findall(r"\w+", codes)} == {item for item in errors()
                                              if item.startswith("http-error")}


def test_members_in_the_sources_are_described():
    # Only metrics from logs have `expire`, and no route returns their rules.
    described = {"expire"}.union(*(each.get("properties", ()) for each in objects_in(API)))
    for path in JSON_WRITERS:
        code = re.sub(r"check_parameters\([^)]*|= \{\s*\"[^}]*|//.*", "", source(path))
        written = {"".join(match)
                   for match in re.findall(r'\["([a-z]\w*)"\]|\{"(\w+)", [^"]|"(\w+)\\?":', code)}
        assert written - described == set(), path


def test_examples_match_their_schemas():
    for schema in SCHEMAS.values():
        for example in schema.get("examples", []):
            validate(example, schema)


def test_node_accepts_exactly_the_described_parameters(api):
    for (method, path), operation in OPERATIONS.items():
        assert parameters(operation, "path") == set(re.findall(r"\{(\w+)\}", path)), path
        if (method, path) in FOREIGN:
            continue
        # A handler refuses an unknown parameter with a list of those that it knows.
        _, reply = api.exchange(method, filled(path, "-") + "?unknown=1")
        message = reply.get("error", "") if isinstance(reply, dict) else ""
        # /metrics and most public routes ignore parameters instead.
        if "security" not in operation and path != "/metrics":
            assert "unknown parameter" in message, path
        known = re.findall(r"\w+", message.partition("'unknown'; use ")[2])
        assert set(known) == parameters(operation, "query"), f"{method} {path}"


def test_credentials_are_required_where_described(api):
    for (method, path), operation in OPERATIONS.items():
        status, _ = api.exchange(method, filled(path, "x"), b"", headers={})
        assert (status == 401) == ("security" not in operation), f"{method} {path}"


def test_every_operation_responds_as_described(api):
    for name in ("streams", "records", "consumers", "users", "alerts", "documents", "logins",
                 "other_protocols", "errors", "cluster"):
        getattr(api, f"use_{name}")()
    assert OPERATIONS.keys() - api.exercised == set(), "these operations never succeeded"


def test_console_examples_print_what_the_guide_shows(cluster):
    def masked(text):
        """Hides what differs between runs."""
        return re.sub(r'"(\w+_time|created|shard|id)":("[^"]*"|\d+)', "...", text)

    steps = re.findall(r"^\$ (.*<<'END'\n(?s:.*?)^END\n|(?:.*\\\n)*.*\n)((?:[^$].*\n)*)",
                       "".join(code_blocks("http.md", "console")), re.M)
    assert steps
    node = cluster.start_node("--groups", "2")
    script = "".join(command for command, _ in steps).replace("localhost:7402", node.url)
    printed = output_of(cluster.run("bash", "-ec", script))
    assert masked(printed) == masked("".join(output for _, output in steps)), printed
