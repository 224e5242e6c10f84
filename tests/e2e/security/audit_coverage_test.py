"""Every request that changes something has exactly one audit event.

The test lists the requests of all protocols from client.proto, from the table of HTTP routes and from
Kafka's ApiVersions. Each one must have a case below, or a reason in WITHOUT_CASE.

Usage: audit_coverage_test.py PROGRAMS
"""

import json
import pathlib
import re
import socket
import subprocess
import sys
import unittest

import audit_test
import secrets_test
from secrets_test import USERS, decode, wait_for
from tests.harness.kafka import SET, array, each
from tests.harness.kafka_wire import one_partition, pack, text

ROOT = pathlib.Path(__file__).resolve().parents[3]
sys.path.append(str(ROOT / "tests/server/http"))

from http_case import loki_json, otlp_json  # noqa: E402

LOG_IN = 81
ISSUER = "https://127.0.0.1:1"

# Native requests have the names of their fields, and Kafka's the numbers of their APIs.
WITHOUT_CASE = {
    "changes nothing": [
        "hello", "ping", "cancel", "routing", "resolve", "read", "offsets", "list_streams", "describe_stream",
        "stat", "cluster", "read_group", "bulk", "watch", "consumers.find", "consumers.list",
        "shards.load", "section.load", "section.offer_us", "alerts.LIST", "alerts.GET", "alerts.CHECK_ONLY",
        "documents.LIST", "documents.GET", "documents.CHECK_ONLY",
        "alerts.HISTORY", "alerts.BACKTEST", "alerts.LIST_RECEIVERS", "alerts.TEST_RECEIVER", "alerts.CHECK_RECEIVER",
        *(f"POST /loki/api/v1/{path}" for path in (
            "query", "query_range", "labels", "label/*/values", "series", "index/stats", "index/volume",
            "index/volume_range", "detected_labels", "detected_fields", "detected_field/*/values")),
        "POST /v1/alerts/-/backtest", "POST /v1/sso/*/start", "POST /v1/sso/*/device",
        1, 2, 9, 10, 15, 16, 17, 18, 32, 35, 36, 46, 60, 69],
    "is always refused": [29, 30, 31, 45],
    "belongs to producing or consuming, which is not audited": [
        "append", "init_producer", "POST /v1/producers", 0, 22, 11, 12, 13, 14, 68],
    "is recorded best effort, and group_reader_test.py counts its events": [
        "consumers.commit", "POST /v1/consumers/*/commit"],
    "needs a newer release, so tests/compatibility/upgrade_test.py checks its event": ["finalize"],
    "is sent by nodes, for the audit log itself or as a step of 'move shard'": ["audit", "section.command"],
    "needs a provider, so sso_test.py counts its events": ["POST /v1/sso/*/code", "POST /v1/sso/*/token"],
}


def native_requests():
    """Names the variants of a request, such as users.add, if it has a oneof or an enum Action."""
    source = re.sub(r"//.*", "", "".join(path.read_text() for path in (ROOT / "net/proto").glob("*.proto")))
    messages = dict(re.findall(r"^message (\w+) \{\n(.*?)^\}", source, flags=re.M | re.S))

    def variants(message):
        blocks = re.findall(r"^  (?:oneof \w+|enum Action) \{(.*?)\}", messages.get(message, ""), flags=re.M | re.S)
        return re.findall(r"(\w*) (\w+) = \d+;", "".join(blocks))

    # The variants of these only select what is read.
    whole = {"read", "read_group", "bulk"}
    return {name if name in whole or not variant else f"{name}.{variant}"
            for message, name in variants("Request") for _, variant in variants(message) or [("", "")]}


def http_routes():
    source = (ROOT / "server/http/routes.cc").read_text()
    routes = re.findall(r'route\(\s*"(\w+)",\s*"([^"]+)"', source)
    return {f"{method} {path}" for method, path in routes}


def kafka_apis(connection):
    reply = connection.ask(18, 0, b"")
    reply.take("h")
    return {reply.take("hhh")[0] for _ in each(reply)}


class Coverage(audit_test.Case):
    def setUp(self):
        super().setUp()
        self.node = self.start("first", "--syslog-udp", "127.0.0.1:0", "--syslog-stream", "syslog-{app}")
        self.ada = self.node.add_user("ada", "--admin")
        self.wanted = [("__token", "native", "add user", "ada", "done")]
        # The users who have sent each request.
        self.senders = {}
        self.nodes = 1

    def expect(self, request, user, protocol, action, name, outcome="done"):
        self.senders.setdefault(request, set()).add(user)
        self.wanted.append((user, protocol, action, name, outcome))

    def logctl(self, who, *words):
        return self.node.run(*words) if who == "__token" else self.run_as(self.node, self.ada, *words)

    def command(self, who, request, action, name, line, outcome="done"):
        done = self.logctl(who, *line.split())
        self.assertEqual(done.returncode, 0, f"{line}: {done.stderr}")
        self.expect(request, who, "native", action, name, outcome)

    def route(self, route, names, body, action, name, outcome="done", user=None):
        """Replaces each * in the route with one of `names`."""
        method, path = re.sub(r"\*+", "{}", route).format(*names).split()
        user = user or self.ada
        status, address = self.http(self.node, user, method, path, json.dumps(body) if isinstance(body, dict) else body)
        self.assertIn(status, (200, 201, 204), route)
        self.expect(route, user[0], "http", action, name, outcome)
        return address

    def change_streams(self, who):
        def run(*case):
            self.command(who, *case)

        run("create_stream", "create stream", "app", "streams create app --shards 1")
        # A stream that exists is not created again.
        self.node.logctl("streams", "create", "app", "--shards", "1")
        self.node.logctl("append", "app", stdin="a\nb\nhunter2\n")
        run("change_stream", "change stream", "app", "streams set app --retention 1h")
        run("trim", "trim shard", "app/0", "streams trim app/0 --before 1 -y", "started")
        run("erase", "erase records", "app/0", "erase app --query hunter2 -y", "started")
        self.expect("erase", who, "native", "erase records", "app/0")
        run("consumers.set_offsets", "seek consumer group", "billing", "consumers seek billing app --from end", "started")
        run("consumers.forget", "delete consumer group", "billing", "consumers delete billing -y", "started")
        run("set_log_level", "set log level", "error", "nodes log-level error", "started")
        run("add_groups", "add groups", "1", "groups add 1")
        other = 2 if json.loads(self.node.logctl("shards", "ls", "app", "-o", "json"))["group"] == 1 else 1
        run("shards.move", "move shard", "app/0", f"shards move app/0 --to {other}")
        # The second one proposes no command, and still gets its event.
        run("shards.balance", "change balancer", "off", "balance off")
        run("delete_stream", "delete stream", "app", "streams delete app -y")
        run("undo_stream", "undo stream", "app", "streams undo app")
        run("delete_stream", "delete stream", "app", "streams delete app --now -y")

    def change_access(self, who):
        for case in [("add", "add user", "ben", "users add ben --read app"),
                     ("set", "change user", "ben", "users set ben --read-rate 1MiB/s"),
                     ("add_key", "add key", "ben", "users keys add ben"),
                     ("remove_key", "remove key", "ben", "users keys rm ben 1 -y"),
                     ("remove", "remove user", "ben", "users rm ben -y"),
                     ("add_provider", "add provider", "corp", f"sso add corp --issuer {ISSUER} --client-id logs"),
                     ("set_provider", "change provider", "corp", "sso set corp --session-duration 1h"),
                     ("add_role", "add role", "staff", "roles add staff --read app --match corp:sub=*"),
                     ("set_role", "change role", "staff", "roles set staff --write app"),
                     ("remove_role", "remove role", "staff", "roles rm staff -y"),
                     ("remove_provider", "remove provider", "corp", "sso rm corp -y")]:
            self.command(who, "users." + case[0], *case[1:])

    def change_rules(self, who):
        rules = self.directory / "rules.yml"
        rules.write_text("""groups: [{name: a, rules: [{alert: errors, expr: 'sum(rate({app="a"}[5m])) > 1'}]}]""")
        for case in [("ADD_RECEIVER", "add receiver", "hook", f"receivers add hook --webhook {ISSUER}"),
                     ("SET_RECEIVER", "change receiver", "hook", f"receivers set hook --slack {ISSUER}"),
                     ("RESTRICT_RECEIVER", "restrict receiver", "hook", "receivers restrict hook --to ada"),
                     ("RESTRICT_OWNERS", "restrict alerts", "", "alerts restrict --admins"),
                     ("REMOVE_RECEIVER", "remove receiver", "hook", "receivers rm hook -y"),
                     ("CREATE", "add alert", "errors", "alerts add errors app"),
                     ("CHANGE", "change alert", "errors", "alerts mute errors 1h"),
                     ("REPLACE", "change alert", "errors", f"alerts import {rules} --replace"),
                     ("ERASE", "erase from alerts", "__alerts", "erase __alerts --text hunter2 -y"),
                     ("REMOVE", "remove alert", "errors", "alerts rm errors -y"),
                     ("CREATE", "add metric", "lines", "metrics add lines app"),
                     ("CHANGE", "change metric", "lines", "metrics set lines --every 10s"),
                     ("REMOVE", "remove metric", "lines", "metrics rm lines -y")]:
            self.command(who, "alerts." + case[0], *case[1:])

    def change_documents(self, who):
        for case in [("CREATE", "add policy", "k8s-*", "policies add k8s-* --retention 1d"),
                     ("REPLACE", "change policy", "k8s-*", "policies set k8s-* --shards 2"),
                     ("REMOVE", "remove policy", "k8s-*", "policies rm k8s-* -y")]:
            self.command(who, "documents." + case[0], *case[1:])

    def change_documents_over_http(self):
        query = {"streams": ["none"], "query": "hunter2"}
        for kind, noun, body in [("policies", "policy", {"shard_count": 1}),
                                 ("searches", "search", query | {"owner": ""}),
                                 ("ingest_rules", "ingest rule", query | {"drop": True})]:
            self.route(f"POST /v1/{kind}", [], body | {"name": "x"}, f"add {noun}", "x")
            self.route(f"PUT /v1/{kind}/*", ["x"], body, f"change {noun}", "x")
            self.route(f"DELETE /v1/{kind}/*", ["x"], None, f"remove {noun}", "x")
        window = "streams.undo_window"
        self.route("PUT /v1/settings/*", [window], {"value": "3d"}, "change setting", window)
        self.route("DELETE /v1/settings/*", [window], None, "reset setting", window)
        self.route("PUT /v1/searches/*/*", ["ada", "x"], query, "change search", "ada/x")
        self.route("DELETE /v1/searches/*/*", ["ada", "x"], None, "remove search", "ada/x")

    def change_nodes(self, who):
        self.nodes += 1
        number = str(self.nodes)
        other = self.start(f"node{number}", "--join", self.node.endpoint, "--token-file", self.node.token)
        self.expect("join", "__token", "native", "join node", "")
        wait_for(lambda: other.endpoint in self.node.run("cluster", "status").stdout)
        self.logctl(who, "nodes", "drain", number, "--dry-run")
        if who == "ada":
            self.route("PUT /v1/nodes/*/drain", [number], None, "drain node", number)
            self.route("DELETE /v1/nodes/*/drain", [number], None, "undrain node", number)
            self.route("PUT /v1/nodes/*/cordon", [number], None, "cordon node", number)
            self.route("DELETE /v1/nodes/*/cordon", [number], None, "uncordon node", number)
        self.command(who, "cordon_node", "cordon node", number, f"nodes cordon {number}")
        self.command(who, "cordon_node", "uncordon node", number, f"nodes uncordon {number}")
        self.command(who, "drain_node", "undrain node", number, f"nodes undrain {number}")
        self.command(who, "drain_node", "drain node", number, f"nodes drain {number}")
        other.stop()
        # The attempts fail until the leader has noticed.
        wait_for(lambda: self.logctl(who, "nodes", "rm", number, "--yes").returncode == 0)
        self.expect("remove_node", who, "native", "remove node", number)

    def log_in_and_out(self):
        self.command("__token", "users.add_provider", "add provider", "id", f"sso add id --issuer {ISSUER} --client-id logs")
        self.command("__token", "users.add_role", "add role", "all", "roles add all --read app --match id:sub=*")
        node = self.as_node(self.node)

        def log_in():
            """Sends what a node sends after it has verified a person."""
            login = {1: "id", 2: ISSUER, 3: "eve", 4: "eve", 5: {1: "sub", 2: "eve"}, 6: 1}
            reply = decode(decode(node.ask({audit_test.ACTS_FOR: "__node", USERS: {LOG_IN: login}})[0])[USERS])
            self.expect("users.log_in", "__node", "native", "create session", "eve")
            return decode(reply[1])[1].decode(), reply[3].decode()

        eve = log_in()
        self.route("POST /v1/logout", [], None, "logout", "", user=eve)
        eve = log_in()
        login = f"lignum://{':'.join(eve)}@{self.node.endpoint}/{self.node.logctl('cluster', 'key').strip()}"
        for command in "login", "logout":
            subprocess.run([secrets_test.PROGRAMS / "logctl", "--timeout", "30s", command], input=login, text=True,
                           env={"HOME": str(self.directory)}, capture_output=True, timeout=100, check=True)
        self.expect("users.log_out", eve[0], "native", "logout", "")
        self.assertEqual(self.node.get("/v1/streams", eve).status, 401)

    def change_over_http(self):
        address = self.route("PUT /v1/streams/*", ["web"], {"shard_count": 2}, "create stream", "web")
        web, = self.events(self.node, "name=web")
        self.assertEqual((web["from"], web["key_number"], web["detail"]), (address, "1", "shards=2"))
        self.command("ada", "alerts.ADD_RECEIVER", "add receiver", "pager", f"receivers add pager --webhook {ISSUER}")
        for case in [("PATCH /v1/streams/*", ["web"], {"retention": "1d"}, "change stream", "web"),
                     ("POST /v1/consumers/*/seek", ["shop"], {"stream": "web", "from": "end"}, "seek consumer group",
                      "shop", "started"),
                     ("DELETE /v1/consumers/*", ["shop"], None, "delete consumer group", "shop", "started"),
                     ("POST /v1/alerts", [], {"name": "quiet", "streams": ["web"]}, "add alert", "quiet"),
                     ("PATCH /v1/alerts/*", ["quiet"], {"paused": True}, "change alert", "quiet"),
                     ("DELETE /v1/alerts/*", ["quiet"], None, "remove alert", "quiet"),
                     ("PUT /v1/alerts/-/restriction", [], {"allow": None}, "restrict alerts", ""),
                     ("PUT /v1/receivers/*/restriction", ["pager"], {"allow": []}, "restrict receiver", "pager"),
                     ("DELETE /v1/streams/*", ["web"], None, "delete stream", "web"),
                     ("POST /v1/streams/*/undo", ["web"], {}, "undo stream", "web"),
                     ("DELETE /v1/streams/*", ["web"], None, "delete stream", "web"),
                     ("POST /v1/users", [], {"name": "bob"}, "add user", "bob"),
                     ("PATCH /v1/users/*", ["bob"], {"read_rate": "1MiB/s"}, "change user", "bob"),
                     ("POST /v1/users/*/keys", ["bob"], {}, "add key", "bob"),
                     ("DELETE /v1/users/*/keys/*", ["bob", 1], None, "remove key", "bob"),
                     ("DELETE /v1/users/*", ["bob"], None, "remove user", "bob"),
                     ("POST /v1/roles", [], {"name": "team"}, "add role", "team"),
                     ("PATCH /v1/roles/*", ["team"], {"read_rate": "1MiB/s"}, "change role", "team"),
                     ("DELETE /v1/roles/*", ["team"], None, "remove role", "team")]:
            self.route(*case)

    def create_streams_with_records(self):
        self.route("POST /v1/streams/*/records", ["pushed"], "{}", "create stream", "pushed")
        for method in "POST", "PUT":
            self.route(f"{method} /es/**", [f"es-{method}/_doc"], {}, "create stream", f"es-{method}")
        for number, (path, encode) in enumerate([("/v1/logs", otlp_json), ("/otlp/v1/logs", otlp_json),
                                                 ("/loki/api/v1/push", loki_json), ("/api/prom/push", loki_json)]):
            self.route(f"POST {path}", [], encode([(f"push{number}", 0, "a")]), "create stream", f"push{number}")
        with socket.socket(type=socket.SOCK_DGRAM) as sender:
            port = int(re.search(r"udp://\S+:(\d+)", self.node.log())[1])
            sender.sendto(b"<13>Dec 29 10:00:00 router cron: a", ("127.0.0.1", port))
        event, = wait_for(lambda: self.events(self.node, "name=syslog-cron"))
        self.assertEqual(event["from"], "127.0.0.1")
        self.wanted.append(("__anonymous", "syslog", "create stream", "syslog-cron", "done"))

    def change_over_kafka(self, kafka):
        def expect(api, *event):
            self.expect(api, "ada", "kafka", *event)

        kafka.create("orders", {}, only_check=True)
        kafka.create("orders", {})
        expect(19, "create stream", "orders")
        kafka.metadata(["automatic"])
        expect(3, "create stream", "automatic")
        kafka.replace("orders", {"retention.ms": "70000"})
        expect(33, "change stream", "orders")
        kafka.change("orders", ("retention.ms", SET, "60000"))
        expect(44, "change stream", "orders")
        kafka.ask(37, 0, array([text("orders") + pack("ii", 9, -1)]) + pack("i?", 30000, False))
        expect(37, "change stream", "orders")
        self.assertEqual(kafka.delete_records("orders", 0), 0)
        expect(21, "trim shard", "orders/0", "started")
        # An OffsetCommit from outside the group, which is recorded best effort.
        kafka.ask(8, 2, text("billing") + pack("i", -1) + text("") + pack("q", -1) + one_partition("orders", 0)
                  + pack("q", 0) + text(""))
        wait_for(lambda: self.events(self.node, "protocol=kafka", 'action="seek consumer group"'))
        expect(8, "seek consumer group", "billing")
        kafka.ask(47, 0, text("billing") + one_partition("orders", 0))
        expect(47, "delete offsets", "billing", "started")
        kafka.ask(42, 0, array([text("billing")]))
        expect(42, "delete consumer group", "billing", "started")
        kafka.ask(20, 0, array([text("orders")]) + pack("i", 30000))
        expect(20, "delete stream", "orders")

    def test_every_change_has_exactly_one_event(self):
        for who in "__token", "ada":
            self.change_streams(who)
            self.change_access(who)
            self.change_rules(who)
            self.change_documents(who)
        self.log_in_and_out()
        self.change_over_http()
        self.change_documents_over_http()
        self.create_streams_with_records()
        kafka = self.node.kafka(self.ada)
        self.change_over_kafka(kafka)
        for who in "__token", "ada":
            self.change_nodes(who)

        # The name of a join is an address, and purges and the steps of a shard move are recorded best effort.
        found = [(*event[:3], "" if event[2] == "join node" else event[3] or "", event[4])
                 for event in self.changes(self.node)
                 if not (event[0] == "__node" and event[2].endswith(("section", "purge records")))]
        self.assertEqual(found, self.wanted)
        self.assertLessEqual({"retention=1h (was 7d)", "records=1, offset 2", "app/0 to offset 3",
                              "records before offset 1",
                              "read app, read_rate=1MiB/s (was read app)"},
                             {event.get("detail") for event in self.events(self.node)})
        self.assertNotIn("hunter2", self.node.logctl("audit"))
        self.verified_head(self.node)

        exempt = {request for requests in WITHOUT_CASE.values() for request in requests}
        exempt |= {route for route in http_routes() if route.startswith("GET ")}
        self.assertEqual(native_requests() | http_routes() | kafka_apis(kafka), exempt | set(self.senders),
                         "each request needs a case in this test, or an entry in WITHOUT_CASE")
        # HTTP and Kafka do not accept the token. The requests below are each for one kind of caller.
        for request in native_requests() - exempt - {"join", "users.log_in", "users.log_out"}:
            self.assertEqual(self.senders[request], {"__token", "ada"}, request)


if __name__ == "__main__":
    secrets_test.PROGRAMS = pathlib.Path(sys.argv.pop(1)).resolve()
    unittest.main()
