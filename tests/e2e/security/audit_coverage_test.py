"""Every request that changes something has exactly one audit event.

The test lists the requests of all protocols from client.proto, from the table of HTTP routes and
from Kafka's ApiVersions. Each one must have a case below, or a reason in WITHOUT_CASE.
"""

import json
import re
import socket

from tests.e2e.security.audit import changes_of, events_of, send_http, verified_head
from tests.e2e.security.requests import (ACTS_FOR, ISSUER, LOG_IN, as_node, call_as, kafka_apis,
                                         native_requests)
from tests.harness import output_of, wait_until
from tests.harness.kafka import SET, array, connect
from tests.harness.kafka_wire import one_partition, pack, text
from tests.harness.native import USERS
from tests.harness.protobuf import decode
from tests.harness.push import loki_json, otlp_json
from tests.harness.repository import http_routes

# Native requests have the names of their fields, and Kafka's the numbers of their APIs.
WITHOUT_CASE = {
    "changes nothing": [
        "hello", "ping", "cancel", "routing", "resolve", "read", "offsets", "list_streams",
        "describe_stream",
        "stat", "cluster", "read_group", "bulk", "watch", "consumers.find", "consumers.list",
        "shards.load", "section.load", "section.offer_us", "alerts.LIST", "alerts.GET",
        "alerts.CHECK_ONLY",
        "documents.LIST", "documents.GET", "documents.CHECK_ONLY",
        "alerts.HISTORY", "alerts.BACKTEST", "alerts.LIST_RECEIVERS", "alerts.TEST_RECEIVER",
        "alerts.CHECK_RECEIVER",
        *(f"POST /loki/api/v1/{path}" for path in (
            "query", "query_range", "labels", "label/*/values", "series", "index/stats",
            "index/volume",
            "index/volume_range", "detected_labels", "detected_fields", "detected_field/*/values")),
        "POST /v1/alerts/-/backtest", "POST /v1/sso/*/start", "POST /v1/sso/*/device",
        1, 2, 9, 10, 15, 16, 17, 18, 32, 35, 36, 46, 60, 69],
    "is always refused": [29, 30, 31, 45],
    "belongs to producing or consuming, which is not audited": [
        "append", "init_producer", "POST /v1/producers", 0, 22, 11, 12, 13, 14, 68],
    "is recorded best effort, and group_reader_test.py counts its events": [
        "consumers.commit", "POST /v1/consumers/*/commit"],
    "needs a newer release, so tests/compatibility/upgrade_test.py checks its event": ["finalize"],
    "is sent by nodes, for the audit log itself or as a step of 'move shard'": ["audit",
                                                                                "section.command"],
    "needs a provider, so sso_test.py counts its events": ["POST /v1/sso/*/code",
                                                           "POST /v1/sso/*/token"],
}


class Coverage:
    """Sends changes to a node, and keeps the events that they must cause."""

    def __init__(self, node):
        self.node = node
        self.ada = self.node.add_user("ada", "--admin")
        self.wanted = [("__token", "native", "add user", "ada", "done")]
        # The users who have sent each request.
        self.senders = {}

    def expect(self, request, user, protocol, action, name, outcome="done"):
        self.senders.setdefault(request, set()).add(user)
        self.wanted.append((user, protocol, action, name, outcome))

    def logctl(self, who, *words):
        return self.node.run_logctl(*words, login=None if who == "__token" else self.ada)

    def command(self, who, request, action, name, line, outcome="done"):
        done = self.logctl(who, *line.split())
        assert done.returncode == 0, f"{line}: {done.stderr}"
        self.expect(request, who, "native", action, name, outcome)

    def route(self, route, names, body, action, name, outcome="done", user=None):
        """Replaces each * in the route with one of `names`."""
        method, path = re.sub(r"\*+", "{}", route).format(*names).split()
        user = user or self.ada
        status, address = send_http(self.node, user, method, path,
                                    json.dumps(body) if isinstance(body, dict) else body)
        assert status in (200, 201, 204), route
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
        run("consumers.set_offsets", "seek consumer group", "billing",
            "consumers seek billing app --from end", "started")
        run("consumers.forget", "delete consumer group", "billing", "consumers delete billing -y",
            "started")
        run("set_log_level", "set log level", "error", "nodes log-level error", "started")
        run("add_groups", "add groups", "1", "groups add 1")
        other = 2 if self.node.logctl_json("shards", "ls", "app")[0]["group"] == 1 else 1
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
                     ("add_provider", "add provider", "corp",
                      f"sso add corp --issuer {ISSUER} --client-id logs"),
                     ("set_provider", "change provider", "corp",
                      "sso set corp --session-duration 1h"),
                     ("add_role", "add role", "staff",
                      "roles add staff --read app --match corp:sub=*"),
                     ("set_role", "change role", "staff", "roles set staff --write app"),
                     ("remove_role", "remove role", "staff", "roles rm staff -y"),
                     ("remove_provider", "remove provider", "corp", "sso rm corp -y")]:
            self.command(who, "users." + case[0], *case[1:])

    def change_rules(self, who):
        rules = self.node.directory / "rules.yml"
        rules.write_text("groups: [{name: a, rules: [{alert: errors, "
                         """expr: 'sum(rate({app="a"}[5m])) > 1'}]}]""")
        for case in [("ADD_RECEIVER", "add receiver", "hook",
                      f"receivers add hook --webhook {ISSUER}"),
                     ("SET_RECEIVER", "change receiver", "hook",
                      f"receivers set hook --slack {ISSUER}"),
                     ("RESTRICT_RECEIVER", "restrict receiver", "hook",
                      "receivers restrict hook --to ada"),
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
        other = self.node.cluster.start_node()
        number = str(len(self.node.cluster.nodes))
        self.expect("join", "__token", "native", "join node", "")
        wait_until(lambda: other.endpoint in self.node.run_logctl("cluster", "status").stdout)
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
        wait_until(lambda: self.logctl(who, "nodes", "rm", number, "--yes").returncode == 0)
        self.expect("remove_node", who, "native", "remove node", number)

    def log_in_and_out(self):
        self.command("__token", "users.add_provider", "add provider", "id",
                     f"sso add id --issuer {ISSUER} --client-id logs")
        self.command("__token", "users.add_role", "add role", "all",
                     "roles add all --read app --match id:sub=*")
        node = as_node(self.node)

        def log_in():
            """Sends what a node sends after it has verified a person."""
            login = {1: "id", 2: ISSUER, 3: "eve", 4: "eve", 5: {1: "sub", 2: "eve"}, 6: 1}
            reply = decode(decode(node.ask({ACTS_FOR: "__node", USERS: {LOG_IN: login}})[0])[USERS])
            self.expect("users.log_in", "__node", "native", "create session", "eve")
            return decode(reply[1])[1].decode(), reply[3].decode()

        eve = log_in()
        self.route("POST /v1/logout", [], None, "logout", "", user=eve)
        eve = log_in()
        cluster_key = self.node.logctl("cluster", "key").strip()
        login = f"lignum://{':'.join(eve)}@{self.node.endpoint}/{cluster_key}"
        cluster = self.node.cluster
        for command in "login", "logout":
            output_of(cluster.run(cluster.programs / "logctl", "--timeout", "30s", command,
                                  stdin=login))
        self.expect("users.log_out", eve[0], "native", "logout", "")
        assert call_as(self.node, eve, "/v1/streams").status == 401

    def change_over_http(self):
        address = self.route("PUT /v1/streams/*", ["web"], {"shard_count": 2}, "create stream",
                             "web")
        web, = events_of(self.node, "name=web")
        assert (web["from"], web["key_number"], web["detail"]) == (address, "1", "shards=2")
        self.command("ada", "alerts.ADD_RECEIVER", "add receiver", "pager",
                     f"receivers add pager --webhook {ISSUER}")
        for case in [("PATCH /v1/streams/*", ["web"], {"retention": "1d"}, "change stream", "web"),
                     ("POST /v1/consumers/*/seek", ["shop"], {"stream": "web", "from": "end"},
                      "seek consumer group", "shop", "started"),
                     ("DELETE /v1/consumers/*", ["shop"], None, "delete consumer group", "shop",
                      "started"),
                     ("POST /v1/alerts", [], {"name": "quiet", "streams": ["web"]}, "add alert",
                      "quiet"),
                     ("PATCH /v1/alerts/*", ["quiet"], {"paused": True}, "change alert", "quiet"),
                     ("DELETE /v1/alerts/*", ["quiet"], None, "remove alert", "quiet"),
                     ("PUT /v1/alerts/-/restriction", [], {"allow": None}, "restrict alerts", ""),
                     ("PUT /v1/receivers/*/restriction", ["pager"], {"allow": []},
                      "restrict receiver", "pager"),
                     ("DELETE /v1/streams/*", ["web"], None, "delete stream", "web"),
                     ("POST /v1/streams/*/undo", ["web"], {}, "undo stream", "web"),
                     ("DELETE /v1/streams/*", ["web"], None, "delete stream", "web"),
                     ("POST /v1/users", [], {"name": "bob"}, "add user", "bob"),
                     ("PATCH /v1/users/*", ["bob"], {"read_rate": "1MiB/s"}, "change user", "bob"),
                     ("POST /v1/users/*/keys", ["bob"], {}, "add key", "bob"),
                     ("DELETE /v1/users/*/keys/*", ["bob", 1], None, "remove key", "bob"),
                     ("DELETE /v1/users/*", ["bob"], None, "remove user", "bob"),
                     ("POST /v1/roles", [], {"name": "team"}, "add role", "team"),
                     ("PATCH /v1/roles/*", ["team"], {"read_rate": "1MiB/s"}, "change role",
                      "team"),
                     ("DELETE /v1/roles/*", ["team"], None, "remove role", "team")]:
            self.route(*case)

    def create_streams_with_records(self):
        self.route("POST /v1/streams/*/records", ["pushed"], "{}", "create stream", "pushed")
        for method in "POST", "PUT":
            self.route(f"{method} /es/**", [f"es-{method}/_doc"], {}, "create stream",
                       f"es-{method}")
        for number, (path,
                     encode) in enumerate([("/v1/logs", otlp_json), ("/otlp/v1/logs", otlp_json),
                                           ("/loki/api/v1/push", loki_json),
                                           ("/api/prom/push", loki_json)]):
            self.route(f"POST {path}", [], encode([(f"push{number}", 0, "a")]), "create stream",
                       f"push{number}")
        with socket.socket(type=socket.SOCK_DGRAM) as sender:
            port = int(re.search(r"udp://\S+:(\d+)", self.node.log())[1])
            sender.sendto(b"<13>Dec 29 10:00:00 router cron: a", ("127.0.0.1", port))
        event, = wait_until(lambda: events_of(self.node, "name=syslog-cron"))
        assert event["from"] == "127.0.0.1"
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
        assert kafka.delete_records("orders", 0) == 0
        expect(21, "trim shard", "orders/0", "started")
        # An OffsetCommit from outside the group, which is recorded best effort.
        kafka.ask(8, 2, text("billing") + pack("i", -1) + text("") + pack("q", -1)
                  + one_partition("orders", 0)
                  + pack("q", 0) + text(""))
        wait_until(lambda: events_of(self.node, "protocol=kafka", 'action="seek consumer group"'))
        expect(8, "seek consumer group", "billing")
        kafka.ask(47, 0, text("billing") + one_partition("orders", 0))
        expect(47, "delete offsets", "billing", "started")
        kafka.ask(42, 0, array([text("billing")]))
        expect(42, "delete consumer group", "billing", "started")
        kafka.ask(20, 0, array([text("orders")]) + pack("i", 30000))
        expect(20, "delete stream", "orders")


def test_every_change_has_exactly_one_event(cluster):
    node = cluster.start_node("--syslog-udp", "127.0.0.1:0", "--syslog-stream", "syslog-{app}")
    coverage = Coverage(node)
    for who in "__token", "ada":
        coverage.change_streams(who)
        coverage.change_access(who)
        coverage.change_rules(who)
        coverage.change_documents(who)
    coverage.log_in_and_out()
    coverage.change_over_http()
    coverage.change_documents_over_http()
    coverage.create_streams_with_records()
    kafka = connect(node, coverage.ada)
    coverage.change_over_kafka(kafka)
    for who in "__token", "ada":
        coverage.change_nodes(who)

    # The name of a join is an address. Purges and the steps of a move are recorded best effort.
    found = [(*event[:3], "" if event[2] == "join node" else event[3] or "", event[4])
             for event in changes_of(node)
             if not (event[0] == "__node" and event[2].endswith(("section", "purge records")))]
    assert found == coverage.wanted
    assert {"retention=1h (was 7d)", "records=1, offset 2", "app/0 to offset 3",
            "records before offset 1", "read app, read_rate=1MiB/s (was read app)"} <= \
        {event.get("detail") for event in events_of(node)}
    assert "hunter2" not in node.logctl("audit")
    verified_head(node)

    exempt = {request for requests in WITHOUT_CASE.values() for request in requests}
    exempt |= {route for route in http_routes() if route.startswith("GET ")}
    assert native_requests() | http_routes() | kafka_apis(kafka) == exempt | {*coverage.senders}, \
        "each request needs a case in this test, or an entry in WITHOUT_CASE"
    # HTTP and Kafka do not accept the token. The requests below are each for one kind of caller.
    for request in native_requests() - exempt - {"join", "users.log_in", "users.log_out"}:
        assert coverage.senders[request] == {"__token", "ada"}, request
