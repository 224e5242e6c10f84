"""The audit log on real processes: its events, its protection, tampering, outages and crashes.
audit_coverage_test.py checks that each request has its event.

Usage: audit_test.py PROGRAMS [TEST...]

LIGNUM_AUDIT_KILLS sets how often LeaderCrashes kills the metadata leader (default: 2).
"""

import base64
import collections
import datetime
import hashlib
import http.client
import itertools
import json
import os
import pathlib
import shutil
import signal
import struct
import subprocess
import sys
import threading
import time
import unittest

import secrets_test
from secrets_test import CONSUMERS, TRIM, Native, decode, encode, wait_for
from tests.harness.kafka import SET, array, batch_of, sized, varint
from tests.harness.kafka_wire import crc32c, pack, text
from node import freeze

# Field numbers in client.proto, and error codes.
FAILURE, ACTS_FOR, GROUP, ORIGIN = 2, 3, 4, 70
APPEND, CREATE, DELETE, CHANGE, ERASE, AUDIT = 14, 17, 21, 25, 36, 71
ALERTS, CHANGE_RULE = 65, 3
USERS, LOG_IN = 31, 81
TOPIC_AUTHORIZATION_FAILED = 29
EXIT_NOT_FOUND, EXIT_PERMISSION, EXIT_CORRUPT = 3, 4, 7


def millis(record):
    return round(datetime.datetime.fromisoformat(record["event_time"]).timestamp() * 1000)


def hash_of(record):
    """Follows docs/operating/audit.md."""
    items = [str(millis(record)), record["level"], "", record["msg"],
             *itertools.chain(*record["fields"].items())]
    return hashlib.sha256(b"".join(b"%d:%s," % (len(item.encode()), item.encode())
                                   for item in items)).hexdigest()


def batch_with(record):
    headers = [("level", record["level"]), *record["fields"].items()]
    body = (b"\0\0\0" + sized(None) + sized(record["msg"].encode()) + varint(len(headers))
            + b"".join(sized(name.encode()) + sized(value.encode()) for name, value in headers))
    checked = pack("hiqqqhii", 0, 0, millis(record), millis(record), -1, -1, -1, 1)
    checked += varint(len(body)) + body
    return pack("qiibI", 0, len(checked) + 9, -1, 2, crc32c(checked)) + checked


def failure_of(connection, request, payload=b""):
    """Sends a native request. Returns its error message, or None."""
    header = encode({1: 1, **request})
    prefix = b"LGNM\1\0\0\0" + struct.pack("<II", len(header), len(payload))
    connection.file.write(prefix + struct.pack("<I", crc32c(prefix + header + payload))
                          + header + payload)
    connection.file.flush()
    reply, _ = map(connection.file.read, struct.unpack("<II", connection.file.read(20)[8:16]))
    failure = decode(reply).get(FAILURE)
    return failure and decode(failure)[2].decode()


def large_rule_change(mark):
    """Returns a change whose audit event has about 6 KiB, because it quotes the old and the new streams."""
    return json.dumps({"streams": [f"{mark}-{number}".ljust(224, "x") + "*" for number in range(16)]})


class Case(secrets_test.Case):
    maxDiff = None

    def records(self, node, *filters):
        return [json.loads(line) for line in node.logctl("audit", "-o", "json", *filters).splitlines()]

    def events(self, node, *filters):
        return [record["fields"] for record in self.records(node, *filters)]

    def changes(self, node):
        return [tuple(map(event.get, ("user", "protocol", "action", "name", "outcome")))
                for event in self.events(node, "kind=change", "outcome!=failed")]

    def token_context(self, node):
        self.node = node
        return secrets_test.Audit.token_context(self)

    def as_node(self, node):
        """Returns a connection on which a holder of the token acts for others, as nodes do."""
        return node.native(hello={5: 1}, context=self.token_context(node))

    def run_as(self, node, user, *words):
        key = node.logctl("cluster", "key").strip()
        login = f"lignum://{user[0]}:{user[1]}@{node.endpoint}/{key}"
        return subprocess.run([secrets_test.PROGRAMS / "logctl", *words], capture_output=True,
                              text=True, timeout=100, check=False,
                              env={"LOGCTL_LOGIN": login, "HOME": str(self.directory)})

    def http(self, node, user, method, path, body=None):
        connection = http.client.HTTPConnection("127.0.0.1", node.http_port, timeout=60)
        self.addCleanup(connection.close)
        headers = {"User-Agent": "logd", "Content-Type": "application/json"}
        if user:
            headers["Authorization"] = "Basic " + base64.b64encode(":".join(user).encode()).decode()
        connection.request(method, path, body, headers)
        address = "%s:%d" % connection.sock.getsockname()
        return connection.getresponse().status, address

    def verified_head(self, node, *flags):
        return node.logctl("audit", "verify", *flags).rpartition("head: ")[2].strip()


class Events(Case):
    def test_client_cannot_choose_its_origin_and_forwarding_keeps_it(self):
        first = self.start()
        ada = first.add_user("ada", "--admin")
        second = self.start("second", "--join", first.endpoint, "--token-file", first.token)
        forged = {ORIGIN: {1: "10.9.9.9:1", 3: "http"}, ACTS_FOR: "ben"}
        self.assertIsNone(failure_of(first.native(ada), {**forged, CREATE: {1: "direct"}}))
        relay = second.native(ada)
        wait_for(lambda: not failure_of(relay, {**forged, 5: first.endpoint, CREATE: {1: "relayed"}}))
        direct, relayed = self.events(first, 'action="create stream"')
        for event in (direct, relayed):
            self.assertEqual((event["user"], event["protocol"], event["client"]), ("ada", "native", "test"))
        self.assertEqual(("via" in direct, "via" in relayed), (False, True))
        self.assertEqual([event["user"] for event in self.events(first, 'action="join node"')], ["__token"])

    def test_no_log_quotes_the_text_of_a_rule(self):
        node = self.start()
        ada = node.add_user("ada", "--admin")
        node.logctl("streams", "create", "app")
        self.assertIn("hunter2", node.run("alerts", "add", "native", "app", '"hunter2').stderr)
        for name, status, members in [("http", 400, {"query": '"hunter2'}),
                                      ("valid", 200, {"query": "hunter2", "annotations": {"summary": "hunter2 seen"}})]:
            body = json.dumps({"name": name, "streams": ["app"], **members})
            self.assertEqual(self.http(node, ada, "POST", "/v1/alerts", body)[0], status)
        wait_for(lambda: len(self.events(node, 'action:alert')) == 3)
        self.assertIn("is invalid", self.events(node, "name=native")[0]["detail"])
        self.assertNotIn("hunter2", str(self.events(node)) + node.log())

    def test_repeated_rules_cannot_hide_a_permission(self):
        node = self.start()
        ada = node.add_user("ada", "--admin")
        rules = encode({2: {1: "read", 2: "padding"}}) * 1000 + encode({2: {1: "manage", 2: "*"}})
        self.assertIsNone(failure_of(node.native(ada), {31: {1: encode({1: "eve"}) + rules}}))
        self.assertEqual(self.events(node, "name=eve")[0]["detail"], "read padding, manage *")

    def test_forwarded_request_has_the_permissions_of_its_user(self):
        first = self.start()
        first.add_user("ada", "--admin")
        ben = first.add_user("ben", "--read", "public")
        for name in ("public", "private"):
            first.logctl("streams", "create", name)
        relay = self.start("second", "--join", first.endpoint, "--token-file", first.token).native(ben)
        listed = wait_for(lambda: b"public" in (reply := relay.ask({5: first.endpoint, 18: b""})[0]) and reply)
        self.assertNotIn(b"private", listed)

    def test_logins_queries_refusals_and_failures_are_recorded_or_counted(self):
        node = self.start()
        ada = node.add_user("ada", "--admin")
        ben = node.add_user("ben", "--read", "app")
        node.logctl("append", "app", "--create", stdin="a\n")
        self.run_as(node, ben, "read", "app", "--query", "needle")
        self.run_as(node, ben, "streams", "delete", "app", "-y")
        self.http(node, ben, "GET", "/v1/streams/app/records?query=needle")
        failure_of(node.native(ada), {DELETE: {1: "missing"}})
        self.http(node, (ada[1], "wrong\n"), "GET", "/v1/streams")
        wanted = {("login", "ben", "native", "login", "done"), ("query", "ben", "native", "query", "done"),
                  ("query", "ben", "http", "query", "done"),
                  ("refusal", "ben", "native", "delete stream", "refused"),
                  ("change", "ada", "native", "delete stream", "failed")}
        for number in range(250):
            node.get("/v1/streams", (f"guess{number}", "wrong")).read()

        def accounted():
            events = self.events(node)
            guesses = sum(event.get("user", "").startswith("guess") for event in events)
            dropped = sum(int(event["count"]) for event in events if event["action"] == "drop events")
            return guesses + dropped == 250 and dropped > 0 and events

        events = wait_for(accounted)
        self.assertLessEqual(wanted, {tuple(map(event.get, ("kind", "user", "protocol", "action", "outcome")))
                                      for event in events})
        for secret in (ada[1], "needle"):
            self.assertNotIn(secret, str(events))
        self.assertRegex(node.get("/metrics", ada).read(), rb"\nlignum_audit_dropped_events_total [1-9]")

    def test_asking_who_is_logged_in_is_a_refusal_only_with_credentials(self):
        node = self.start()
        node.add_user("ada", "--admin")
        for path, user in ("/v1/whoami", None), ("/v1/whoami", ("ada", "wrong")), ("/v1/streams", None):
            self.assertEqual(node.get(path, user).status, 401)
        wait_for(lambda: self.events(node, 'action="list streams"'))
        self.assertEqual([(event["user"], event["detail"].partition(":")[0]) for event in self.events(node, "kind=refusal")],
                         [("ada", "GET /v1/whoami"), ("__anonymous", "GET /v1/streams")])

    def test_refusal_has_the_same_action_for_every_protocol(self):
        node = self.start()
        node.add_user("ada", "--admin")
        ben = node.add_user("ben", "--read", "app")
        node.logctl("streams", "create", "app")
        failure_of(node.native(ben), {DELETE: {1: "app"}})
        self.http(node, ben, "DELETE", "/v1/streams/app")
        node.kafka(ben).ask(20, 0, array([text("app")]) + pack("i", 30000))

        def details():
            found = {event["protocol"]: event["detail"]
                     for event in self.events(node, "kind=refusal", 'action="delete stream"')}
            return len(found) == 3 and found

        found = wait_for(details)
        self.assertRegex(found["http"], r"^DELETE /v1/streams/\*: user 'ben' may not")
        self.assertRegex(found["kafka"], "^DeleteTopics: user 'ben' may not")

    def test_expiry_of_backups_is_recorded(self):
        (self.directory / "backups").mkdir()
        node = self.start("node", "--backup-url", str(self.directory / "backups"),
                          "--backup-interval", "1s", "--backup-retention", "1s")
        node.add_user("ada", "--admin")
        node.logctl("append", "app", "--create", stdin="a\n")
        event = wait_for(lambda: self.events(node, 'action="expire backups"'))[0]
        self.assertEqual(event["user"], "__node")
        self.assertIn("backup.retention (1s) exceeded", event["detail"])

    def test_settings(self):
        node = self.start()
        node.logctl("append", "app", "--create", stdin="a\n")
        node.logctl("nodes", "log-level", "info")
        self.assertEqual(node.run("audit").returncode, EXIT_NOT_FOUND)
        self.assertEqual(node.run("streams", "describe", "__audit").returncode, EXIT_NOT_FOUND)
        self.assertEqual(node.get("/v1/streams/__audit/records?reverse=true").status, 404)

        def restart(*flags):
            node.stop()
            node.flags = flags
            return node.start()

        self.assertFalse(restart("--audit-retention", "89d"))
        restart("--audit-mode", "on")
        self.http(node, None, "PUT", "/v1/streams/web")
        self.assertEqual(self.changes(node), [("__anonymous", "http", "create stream", "web", "done")])
        self.assertEqual(self.http(node, None, "POST", "/v1/streams/__audit/records", "x")[0], 403)
        restart("--audit-mode", "off", "--audit-retention", "90d")
        node.add_user("ada", "--admin")
        event, = wait_for(lambda: self.events(node)[1:])
        self.assertEqual(event["detail"], "retention=90d (was 365d)")
        self.assertIn("not recorded", node.run("audit").stderr)

    def test_node_without_the_setting_keeps_the_retention(self):
        node = self.start("first", "--audit-retention", "2000d")
        node.add_user("ada", "--admin")
        self.verified_head(node)
        node.stop()
        node.flags = ()
        self.assertTrue(node.start())
        for name in "bob", "eve":
            node.add_user(name, "--admin")
            self.verified_head(node)
        self.assertIn("kept 2000d", node.logctl("streams", "describe", "__audit"))


class Protection(Case):
    def test_no_client_modifies_the_internal_streams(self):
        node = self.start()
        ada = node.add_user("ada", "--admin")
        head = self.verified_head(node)
        acting = self.as_node(node)
        stream, group = node.native(ada).stream("__audit")
        token = node.native(context=self.token_context(node))
        for section in ({}, {GROUP: group}):
            for connection, user in (node.native(ada), "__node"), (acting, "ada"), (acting, "__anonymous"):
                trim = {ACTS_FOR: user, **section, TRIM: {1: stream, 3: 1}}
                self.assertIsNotNone(failure_of(connection, trim))
        requests = [{**section, ERASE: {1: stream, 3: b"\0\1"}} for section in ({}, {GROUP: group})]
        requests += [{CHANGE: {1: "__audit", 2: 1}}, {DELETE: {1: "__audit"}}]
        for request in requests:
            self.assertIn("only by the nodes", failure_of(acting, {ACTS_FOR: "__node", **request}))
        requests += [{APPEND: {1: stream}}, {DELETE: {1: "__alerts"}}, {CREATE: {1: "__alerts"}}]
        for connection, extra in ((node.native(ada), {}), (node.native(ada), {ACTS_FOR: "__node"}),
                                  (token, {}), (acting, {ACTS_FOR: "ada"})):
            for request in requests:
                self.assertIn("only by the nodes", failure_of(connection, {**extra, **request}, batch_of()))
        self.assertIn("cluster token", failure_of(node.native(ada), {AUDIT: {1: b""}}))

        kafka = node.kafka(ada)
        for topic in ("__audit", "__alerts"):
            deleted = kafka.ask(20, 0, array([text(topic)]) + pack("i", 30000)).getvalue()
            self.assertEqual({kafka.produce(topic, batch_of()), kafka.delete_records(topic, 1),
                              kafka.change(topic, ("retention.ms", SET, "1"))[0], deleted[-1]},
                             {TOPIC_AUTHORIZATION_FAILED})
            self.assertEqual(self.http(node, ada, "POST", f"/v1/streams/{topic}/records", "x")[0], 403)
        self.verified_head(node, "--head", head)
        self.assertEqual(self.changes(node), [("__token", "native", "add user", "ada", "done")])

    def test_token_trims_the_log_but_not_the_event_of_that_trim(self):
        node = self.start()
        node.add_user("ada", "--admin")
        saved = self.verified_head(node)
        node.logctl("streams", "create", "app")
        end = int(self.verified_head(node).partition(":")[0]) + 1
        stream = json.loads(node.logctl("streams", "describe", "__audit", "-o", "json").splitlines()[0])
        token = node.native(context=self.token_context(node))
        self.assertIn("only up to", failure_of(token, {TRIM: {1: stream["id"], 3: end + 1}}))
        node.logctl("streams", "trim", "__audit/0", "--before", str(end), "--yes")
        self.assertEqual(self.changes(node), [("__token", "native", "trim shard", "__audit/0", "started")])
        self.assertIn(f"offsets {end} to", node.logctl("audit", "verify"))
        self.assertEqual(node.run("audit", "verify", "--head", saved).returncode, EXIT_CORRUPT)

    def test_changes_have_a_quota_for_each_user_except_administrators(self):
        node = self.start()
        ada = node.add_user("ada", "--admin")
        ben, eve = (node.add_user(name, "--read", "app") for name in ("ben", "eve"))

        def first_refusal(user, changes):
            """Changes a rule repeatedly. Each event has about 6 KiB."""
            rule = {"name": user[0], "streams": ["app*"], "paused": True}
            self.assertLess(self.http(node, user, "POST", "/v1/alerts", json.dumps(rule))[0], 300)
            connection = node.native(user)
            for number in range(changes):
                body = large_rule_change(number)
                if error := failure_of(connection, {ALERTS: {1: CHANGE_RULE, 3: user[0], 4: body}}):
                    return number, error
            return None

        accepted, error = first_refusal(eve, 250)
        self.assertGreater(accepted, 150)
        self.assertIn("quota of audited changes", error)
        statuses = [self.http(node, eve, "PATCH", "/v1/alerts/eve", large_rule_change(letter))[0]
                    for letter in "abc"]
        self.assertIn(429, statuses)
        self.assertIsNone(first_refusal(ben, 5))
        self.assertIsNone(first_refusal(ada, 250))

    def test_reading_needs_the_exact_name(self):
        node = self.start()
        node.add_user("ada", "--admin")
        auditor = node.add_user("auditor", "--read", "__audit")
        reader = node.add_user("reader", "--read", "*,__*")
        self.assertNotEqual(node.run("users", "add", "eve", "--manage", "__audit").returncode, 0)
        for words in (["audit"], ["audit", "verify"], ["audit", "-n", "1"], ["audit", "-r", "-S", "1h"],
                      ["audit", "| stats count() by user"]):
            done = self.run_as(node, auditor, *words)
            self.assertTrue(done.returncode == 0 and done.stdout, done)
            self.assertEqual(self.run_as(node, reader, *words).returncode, EXIT_PERMISSION)
        path = "/v1/streams/__audit/records?since=1d&reverse=true&limit=100&query=kind%3Dchange"
        self.assertIn(b'"msg":"add user ada"', node.get(path, auditor).read())
        self.assertEqual(node.get(path, reader).status, 403)


class Floods(Case):
    def test_single_sign_on_has_a_quota_for_each_person(self):
        node = self.start()
        node.add_user("ada", "--admin")
        issuer = "https://127.0.0.1:1"
        node.logctl("sso", "add", "id", "--issuer", issuer, "--client-id", "logs")
        node.logctl("roles", "add", "all", "--read", "app", "--match", "id:sub=*")
        connection = self.as_node(node)

        def log_in(name):
            login = {1: "id", 2: issuer, 3: name, 4: name, 5: {1: "sub", 2: "person"}, 6: 1}
            return failure_of(connection, {ACTS_FOR: "__node", USERS: {LOG_IN: login}}) or ""

        # Each event has more than 600 bytes.
        self.assertEqual(log_in("e" * 255), "")
        self.assertTrue(any("quota of audited changes" in log_in("e" * 255) for _ in range(2200)))
        self.assertEqual(log_in("ben"), "")

    def test_refusals_of_one_user_leave_room_for_those_of_others(self):
        node = self.start()
        node.add_user("ada", "--admin")
        ben, eve = (node.native(node.add_user(name, "--read", "app")) for name in ("ben", "eve"))
        for number in range(1100):
            self.assertTrue(failure_of(eve, {DELETE: {1: f"s{number}"}}))
        # If a minute has just ended, eve has had two shares, and they may fill the node's queue.
        wait_for(lambda: self.events(node, 'action="drop events"'))
        self.assertTrue(failure_of(ben, {DELETE: {1: "app"}}))
        wait_for(lambda: self.events(node, "kind=refusal", "user=ben"))

    def test_events_evict_no_records(self):
        node = self.start("node", "--limits-disk", "16MiB", "--compress-segments=false", "--search-index=false")
        ada = node.add_user("ada", "--admin")
        node.logctl("streams", "create", "app", "--evict", "after:0s")
        for _ in range(25):
            node.logctl("append", "app", stdin=("x" * 9999 + "\n") * 50)
        rule = {"name": "rule", "streams": ["app"], "paused": True}
        self.assertLess(self.http(node, ada, "POST", "/v1/alerts", json.dumps(rule))[0], 300)
        # With these 8 MiB of events, even the sealed segments exceed the limit.
        connection = node.native(ada)
        for number in range(1200):
            body = large_rule_change(number)
            wait_for(lambda: not failure_of(connection, {ALERTS: {1: CHANGE_RULE, 3: "rule", 4: body}}))
        self.verified_head(node)
        self.assertLess(json.loads(node.logctl("stat", "-o", "json"))["disk_limit"]["used_bytes"], 16 << 20)
        self.assertEqual(int(node.logctl("count", "app")), 1250)


class Tampering(Case):
    def test_edited_removed_and_rewritten_events_fail_verification(self):
        node = self.start()
        node.add_user("ada", "--admin")
        self.verified_head(node)
        node.stop()
        shutil.copytree(node.data, self.directory / "early")
        node.start()
        for name in ("one", "two", "three"):
            node.logctl("streams", "create", name)
        head, (first, *later) = self.verified_head(node), self.records(node)
        self.assertEqual(head, f"3:{hash_of(later[-1])}")

        def verify_with(records):
            """Replaces the later events, as root on the node can. Returns the two exit codes."""
            node.stop()
            shutil.rmtree(node.data)
            shutil.copytree(self.directory / "early", node.data)
            node.start()
            acting = self.as_node(node)
            stream = json.loads(node.logctl("streams", "describe", "__audit", "-o", "json").splitlines()[0])
            for record in records:
                self.assertIsNone(failure_of(acting, {ACTS_FOR: "__node", APPEND: {1: stream["id"]}},
                                             batch_with(record)))
            return [node.run("audit", "verify", *flags).returncode for flags in ([], ["--head", head])]

        self.assertEqual(verify_with(later), [0, 0])
        self.assertEqual(verify_with(later[:2]), [0, EXIT_CORRUPT])
        self.assertEqual(verify_with([later[0], later[2]]), [EXIT_CORRUPT] * 2)
        later[1]["fields"]["user"] = "ada"
        self.assertEqual(verify_with(later), [EXIT_CORRUPT] * 2)
        self.assertIn("between offsets 2 and 3", node.run("audit", "verify").stderr)
        later[2]["fields"]["prev"] = hash_of(later[1])
        self.assertEqual(verify_with(later), [0, EXIT_CORRUPT])
        self.assertEqual(later[0]["fields"]["prev"], hash_of(first))


class Outages(Case):
    def test_full_outbox_refuses_users_but_not_the_token(self):
        node = self.start()
        ada = node.add_user("ada", "--admin")
        self.verified_head(node)
        node.stop()
        log = node.data / "groups/1"
        shutil.copytree(log, self.directory / "intact")
        for file in log.iterdir():
            file.write_bytes(b"x" * 4096)
        self.assertTrue(node.start(), node.log())
        acting, user = self.as_node(node), node.native(ada)
        self.assertIsNone(failure_of(user, {31: {4: "ada"}}))
        for number in range(4):
            events = b"\x09" + struct.pack("<Q", number) + encode({2: {3: "filler"}}) * 2500
            self.assertIsNone(failure_of(acting, {ACTS_FOR: "__node", AUDIT: {1: events}}))
        self.assertIn("audit events are waiting", failure_of(user, {31: {4: "ada"}}))
        self.assertIn("audit event", failure_of(user, {2: 1000, 23: {1: "error"}}))
        node.add_user("repair", "--admin")
        node.logctl("nodes", "log-level", "info")
        wait_for(lambda: b"\nlignum_audit_pending_events 10000\n" in node.get("/metrics", ada).read())
        node.stop()
        shutil.rmtree(log)
        shutil.move(self.directory / "intact", log)
        node.start()
        skipped, = wait_for(lambda: self.events(node, 'action="skip changes"'))
        self.assertGreaterEqual(int(skipped["count"]), 2)
        self.assertIsNone(failure_of(node.native(ada), {31: {4: "ada"}}))
        self.assertIn("gaps: ", node.logctl("audit", "verify"))

    def test_token_works_without_a_quorum_and_is_recorded_later(self):
        first, *others = self.start_three()
        ada = first.add_user("ada", "--admin")
        user = first.native(ada)
        for node in others:
            freeze(node.process)
        self.assertIn("audit event", failure_of(user, {2: 1000, 23: {1: "error"}}))
        token = first.native(context=self.token_context(first))
        self.assertIsNone(failure_of(token, {2: 1000, 23: {1: "debug"}}))
        for node in others:
            node.process.send_signal(signal.SIGCONT)
        self.assertEqual(len(wait_for(lambda: self.events(first, "name=debug"))), 1)
        self.assertNotIn("log level error", first.log())

    def test_recovery_from_a_lost_quorum_is_recorded(self):
        first, *others = self.start_three()
        first.add_user("ada", "--admin")
        head = self.verified_head(first)
        wait_for(lambda: first.run("verify", "--cluster").returncode == 0)
        for node in (*others, first):
            node.stop()
        recover = [secrets_test.PROGRAMS / "logd", "recover-group", "--data", first.data]
        report = self.directory / "report"
        report.write_bytes(subprocess.run(recover, check=True, capture_output=True).stdout)
        done = subprocess.run([*recover, "--survivors", report], capture_output=True, check=False)
        self.assertEqual(done.returncode, 0, done.stderr)
        self.assertTrue(first.start(), first.log())
        first.logctl("streams", "create", "new")
        self.assertEqual([record["msg"] for record in self.records(first, "user!=__node")],
                         ["add user ada", "recover metadata", "create stream new"])
        self.verified_head(first, "--head", head)

    def test_stream_that_loses_its_newest_records_says_so(self):
        node = self.start()
        node.add_user("ada", "--admin")
        self.verified_head(node)
        node.stop()
        shutil.copytree(node.data, self.directory / "early")
        node.start()
        for _ in range(2):
            node.logctl("users", "keys", "add", "ada")
        self.verified_head(node)
        node.stop()
        shutil.rmtree(node.data / "state")
        for name in ("groups/1", "snapshots/1"):
            shutil.rmtree(node.data / name)
            shutil.copytree(self.directory / "early" / name, node.data / name)
        self.assertTrue(node.start(), node.log())
        self.assertIn("records were removed", node.run("audit", "verify").stderr)
        node.logctl("streams", "create", "new")
        self.assertEqual([(event["action"], event.get("count")) for event in self.events(node)],
                         [("add user", None), ("lose events", "2"), ("create stream", None)])
        self.assertIn("gaps: 1", node.logctl("audit", "verify"))

    def test_restored_cluster_continues_the_chain(self):
        node = self.start()
        node.add_user("ada", "--admin")
        head = self.verified_head(node)
        backups = self.directory / "backups"
        backups.mkdir()
        node.logctl("backups", "create", backups)
        node.logctl("streams", "create", "lost")
        lost_head = self.verified_head(node)
        subprocess.run([secrets_test.PROGRAMS / "logd", "restore", backups, "--data",
                        self.directory / "restored"], check=True, capture_output=True)
        restored = self.start("restored")
        restored.logctl("streams", "create", "new")
        self.assertEqual([record["msg"] for record in self.records(restored)],
                         ["add user ada", "restore backup", "create stream new"])
        self.verified_head(restored, "--head", head)
        self.assertEqual(restored.run("audit", "verify", "--head", lost_head).returncode, EXIT_CORRUPT)


class LeaderCrashes(Case):
    def test_each_change_has_one_event_across_kills_of_the_leader(self):
        nodes = self.start_three()
        ada = nodes[0].add_user("ada", "--admin")
        nodes[0].logctl("streams", "create", "app", "--shards", "1")
        stream, _ = nodes[0].native(ada).stream("app")
        stopping, numbers = threading.Event(), itertools.count()
        created, seeks, leader = [], [], [nodes[0]]

        def change(node):
            """Sends each request once, so it must have at most one event."""
            connection = Native(node, hello={4: {1: ada[0], 2: ada[1]}})
            with connection.file:
                while not stopping.is_set():
                    name = f"n{next(numbers)}"
                    if not failure_of(connection, {2: 5000, CREATE: {1: name, 2: 1}}):
                        created.append(name)
                        leader[0] = node
                    if not failure_of(connection, {2: 5000, CONSUMERS: {1: name, 4: {1: {1: stream, 3: 0}}}}):
                        seeks.append(name)
                    time.sleep(0.02)

        def keep_changing(node):
            while not stopping.is_set():
                try:
                    change(node)
                except (OSError, struct.error):
                    time.sleep(0.1)

        nodes[0].logctl("consumers", "seek", "first", "app", "--from", "end")
        threads = [threading.Thread(target=keep_changing, args=[node]) for node in nodes * 2]
        self.addCleanup(stopping.set)
        for thread in threads:
            thread.start()

        def make_progress():
            wanted = len(created) + 10, len(seeks) + 10
            wait_for(lambda: len(created) >= wanted[0] and len(seeks) >= wanted[1])

        for _ in range(int(os.environ.get("LIGNUM_AUDIT_KILLS", 2))):
            make_progress()
            victim = leader[0]
            victim.process.kill()
            victim.process.wait()
            make_progress()
            self.assertTrue(victim.start(), victim.log())
        stopping.set()
        for thread in threads:
            thread.join()

        node = leader[0]
        streams = {json.loads(line)["name"] for line in node.logctl("streams", "ls", "-o", "json").splitlines()}
        groups = {json.loads(line)["name"] for line in node.logctl("consumers", "ls", "-o", "json").splitlines()}
        counts = collections.Counter(change[2:4] for change in self.changes(node))
        self.assertEqual(set(counts.values()), {1})
        self.assertLessEqual(set(created), streams)
        self.assertEqual({name for action, name in counts if action == "create stream"}, streams)
        self.assertLessEqual(set(seeks), groups)
        self.assertLessEqual(groups, {name for action, name in counts if action == "seek consumer group"})
        numbered = [int(event["seq"]) for event in self.events(node)]
        self.assertEqual(numbered, list(range(1, len(numbered) + 1)))
        self.verified_head(node)


if __name__ == "__main__":
    secrets_test.PROGRAMS = pathlib.Path(sys.argv.pop(1)).resolve()
    unittest.main()
