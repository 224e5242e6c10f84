"""The audit log on real processes: its events, its protection, tampering, outages and crashes.
audit_coverage_test.py checks that each request has its event.

LIGNUM_AUDIT_KILLS sets how often TestLeaderCrashes kills the metadata leader (default: 2).
"""

import collections
import datetime
import hashlib
import itertools
import json
import os
import re
import shutil
import signal
import struct
import threading
import time

from tests.e2e.security.audit import changes_of, events_of, records_of, send_http, verified_head
from tests.e2e.security.requests import (ACTS_FOR, FAILURE, ISSUER, LOG_IN, as_node, call_as,
                                         token_context)
from tests.harness import freeze, output_of, wait_until
from tests.harness.kafka import SET, array, batch_of, connect, sized, varint
from tests.harness.kafka_wire import crc32c, pack, text
from tests.harness.native import CONSUMERS, TRIM, USERS, Native
from tests.harness.protobuf import decode, encode

# Field numbers in client.proto, and error codes.
GROUP, ORIGIN = 4, 70
APPEND, CREATE, DELETE, CHANGE, ERASE, AUDIT = 14, 17, 21, 25, 36, 71
ALERTS, CHANGE_RULE = 65, 3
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
    failure = decode(connection.ask(request, payload)[0]).get(FAILURE)
    return failure and decode(failure)[2].decode()


def large_rule_change(mark):
    """Returns a change whose event has about 6 KiB, as it quotes the old and the new streams."""
    return json.dumps({"streams": [f"{mark}-{number}".ljust(224, "x") + "*"
                                   for number in range(16)]})


class TestEvents:
    def test_client_cannot_choose_its_origin_and_forwarding_keeps_it(self, cluster):
        first = cluster.start_node()
        ada = first.add_user("ada", "--admin")
        second = cluster.start_node()
        forged = {ORIGIN: {1: "10.9.9.9:1", 3: "http"}, ACTS_FOR: "ben"}
        assert failure_of(Native(first, ada), {**forged, CREATE: {1: "direct"}}) is None
        relay = Native(second, ada)
        wait_until(lambda: not failure_of(relay,
                                          {**forged, 5: first.endpoint, CREATE: {1: "relayed"}}))
        direct, relayed = events_of(first, 'action="create stream"')
        for event in (direct, relayed):
            assert (event["user"], event["protocol"], event["client"]) == ("ada", "native", "test")
        assert ("via" in direct, "via" in relayed) == (False, True)
        assert [event["user"] for event in events_of(first, 'action="join node"')] == ["__token"]

    def test_no_log_quotes_the_text_of_a_rule(self, node):
        ada = node.add_user("ada", "--admin")
        node.logctl("streams", "create", "app")
        assert "hunter2" in node.run_logctl("alerts", "add", "native", "app", '"hunter2').stderr
        for name, status, members in [("http", 400, {"query": '"hunter2'}),
                                      ("valid", 200, {"query": "hunter2",
                                                      "annotations": {"summary": "hunter2 seen"}})]:
            body = json.dumps({"name": name, "streams": ["app"], **members})
            assert send_http(node, ada, "POST", "/v1/alerts", body)[0] == status
        wait_until(lambda: len(events_of(node, 'action:alert')) == 3)
        assert "is invalid" in events_of(node, "name=native")[0]["detail"]
        assert "hunter2" not in str(events_of(node)) + node.log()

    def test_repeated_rules_cannot_hide_a_permission(self, node):
        ada = node.add_user("ada", "--admin")
        rules = encode({2: {1: "read", 2: "padding"}}) * 1000 + encode({2: {1: "manage", 2: "*"}})
        assert failure_of(Native(node, ada), {31: {1: encode({1: "eve"}) + rules}}) is None
        assert events_of(node, "name=eve")[0]["detail"] == "read padding, manage *"

    def test_forwarded_request_has_the_permissions_of_its_user(self, cluster):
        first = cluster.start_node()
        first.add_user("ada", "--admin")
        ben = first.add_user("ben", "--read", "public")
        for name in ("public", "private"):
            first.logctl("streams", "create", name)
        relay = Native(cluster.start_node(), ben)
        listed = wait_until(lambda: b"public"
                            in (reply := relay.ask({5: first.endpoint, 18: b""})[0]) and reply)
        assert b"private" not in listed

    def test_logins_queries_refusals_and_failures_are_recorded_or_counted(self, node):
        ada = node.add_user("ada", "--admin")
        ben = node.add_user("ben", "--read", "app")
        node.logctl("append", "app", "--create", stdin="a\n")
        node.run_logctl("read", "app", "--query", "needle", login=ben)
        node.run_logctl("streams", "delete", "app", "-y", login=ben)
        send_http(node, ben, "GET", "/v1/streams/app/records?query=needle")
        failure_of(Native(node, ada), {DELETE: {1: "missing"}})
        send_http(node, (ada.key, "wrong\n"), "GET", "/v1/streams")
        wanted = {("login", "ben", "native", "login", "done"),
                  ("query", "ben", "native", "query", "done"),
                  ("query", "ben", "http", "query", "done"),
                  ("refusal", "ben", "native", "delete stream", "refused"),
                  ("change", "ada", "native", "delete stream", "failed")}
        for number in range(250):
            call_as(node, (f"guess{number}", "wrong"), "/v1/streams")

        def accounted():
            events = events_of(node)
            guesses = sum(event.get("user", "").startswith("guess") for event in events)
            dropped = sum(int(event["count"]) for event in events if event["action"]
                          == "drop events")
            return guesses + dropped == 250 and dropped > 0 and events

        events = wait_until(accounted)
        assert wanted <= {tuple(map(event.get, ("kind", "user", "protocol", "action", "outcome")))
                          for event in events}
        for secret in (ada.key, "needle"):
            assert secret not in str(events)
        assert re.search(rb"\nlignum_audit_dropped_events_total [1-9]",
                         call_as(node, ada, "/metrics").body)

    def test_asking_who_is_logged_in_is_a_refusal_only_with_credentials(self, node):
        node.add_user("ada", "--admin")
        for path, user in ("/v1/whoami", None), ("/v1/whoami", ("ada", "wrong")), ("/v1/streams",
                                                                                   None):
            assert call_as(node, user, path).status == 401
        wait_until(lambda: events_of(node, 'action="list streams"'))
        assert [(event["user"], event["detail"].partition(":")[0]) for event
                in events_of(node, "kind=refusal")] == [("ada", "GET /v1/whoami"),
                                                        ("__anonymous", "GET /v1/streams")]

    def test_refusal_has_the_same_action_for_every_protocol(self, node):
        node.add_user("ada", "--admin")
        ben = node.add_user("ben", "--read", "app")
        node.logctl("streams", "create", "app")
        failure_of(Native(node, ben), {DELETE: {1: "app"}})
        send_http(node, ben, "DELETE", "/v1/streams/app")
        connect(node, ben).ask(20, 0, array([text("app")]) + pack("i", 30000))

        def details():
            found = {event["protocol"]: event["detail"]
                     for event in events_of(node, "kind=refusal", 'action="delete stream"')}
            return len(found) == 3 and found

        found = wait_until(details)
        assert re.search(r"^DELETE /v1/streams/\*: user 'ben' may not", found["http"])
        assert re.search("^DeleteTopics: user 'ben' may not", found["kafka"])

    def test_expiry_of_backups_is_recorded(self, cluster):
        (cluster.directory / "backups").mkdir()
        node = cluster.start_node("--backup-url", str(cluster.directory / "backups"),
                                  "--backup-interval", "1s", "--backup-retention", "1s")
        node.add_user("ada", "--admin")
        node.logctl("append", "app", "--create", stdin="a\n")
        event = wait_until(lambda: events_of(node, 'action="expire backups"'))[0]
        assert event["user"] == "__node"
        assert "backup.retention (1s) exceeded" in event["detail"]

    def test_settings(self, node, cluster):
        node.logctl("append", "app", "--create", stdin="a\n")
        node.logctl("nodes", "log-level", "info")
        assert node.run_logctl("audit").returncode == EXIT_NOT_FOUND
        assert node.run_logctl("streams", "describe", "__audit").returncode == EXIT_NOT_FOUND
        assert call_as(node, None, "/v1/streams/__audit/records?reverse=true").status == 404

        def restart(*flags):
            node.stop()
            node.flags = [*cluster.flags, *flags]
            return node.try_start()

        assert not restart("--audit-retention", "89d")
        restart("--audit-mode", "on")
        send_http(node, None, "PUT", "/v1/streams/web")
        assert changes_of(node) == [("__anonymous", "http", "create stream", "web", "done")]
        assert send_http(node, None, "POST", "/v1/streams/__audit/records", "x")[0] == 403
        restart("--audit-mode", "off", "--audit-retention", "90d")
        node.add_user("ada", "--admin")
        event, = wait_until(lambda: events_of(node)[1:])
        assert event["detail"] == "retention=90d (was 365d)"
        assert "not recorded" in node.run_logctl("audit").stderr

    def test_node_without_the_setting_keeps_the_retention(self, cluster):
        node = cluster.start_node("--audit-retention", "2000d")
        node.add_user("ada", "--admin")
        verified_head(node)
        node.stop()
        node.flags = cluster.flags
        node.start()
        for name in "bob", "eve":
            node.add_user(name, "--admin")
            verified_head(node)
        assert "kept 2000d" in node.logctl("streams", "describe", "__audit")


class TestProtection:
    def test_no_client_modifies_the_internal_streams(self, node):
        ada = node.add_user("ada", "--admin")
        head = verified_head(node)
        acting = as_node(node)
        stream, group = Native(node, ada).stream("__audit")
        token = Native(node, context=token_context(node))
        for section in ({}, {GROUP: group}):
            for connection, user in (Native(node, ada), "__node"), (acting, "ada"), (acting,
                                                                                     "__anonymous"):
                trim = {ACTS_FOR: user, **section, TRIM: {1: stream, 3: 1}}
                assert failure_of(connection, trim) is not None
        requests = [{**section, ERASE: {1: stream, 3: b"\0\1"}} for section in ({}, {GROUP: group})]
        requests += [{CHANGE: {1: "__audit", 2: 1}}, {DELETE: {1: "__audit"}}]
        for request in requests:
            assert "only by the nodes" in failure_of(acting, {ACTS_FOR: "__node", **request})
        requests += [{APPEND: {1: stream}}, {DELETE: {1: "__alerts"}}, {CREATE: {1: "__alerts"}}]
        for connection, extra in ((Native(node, ada), {}),
                                  (Native(node, ada), {ACTS_FOR: "__node"}),
                                  (token, {}), (acting, {ACTS_FOR: "ada"})):
            for request in requests:
                assert "only by the nodes" in failure_of(connection, {**extra, **request},
                                                         batch_of())
        assert "cluster token" in failure_of(Native(node, ada), {AUDIT: {1: b""}})

        kafka = connect(node, ada)
        for topic in ("__audit", "__alerts"):
            deleted = kafka.ask(20, 0, array([text(topic)]) + pack("i", 30000)).getvalue()
            codes = {kafka.produce(topic, batch_of()), kafka.delete_records(topic, 1),
                     kafka.change(topic, ("retention.ms", SET, "1"))[0], deleted[-1]}
            assert codes == {TOPIC_AUTHORIZATION_FAILED}
            assert send_http(node, ada, "POST", f"/v1/streams/{topic}/records", "x")[0] == 403
        verified_head(node, "--head", head)
        assert changes_of(node) == [("__token", "native", "add user", "ada", "done")]

    def test_token_trims_the_log_but_not_the_event_of_that_trim(self, node):
        node.add_user("ada", "--admin")
        saved = verified_head(node)
        node.logctl("streams", "create", "app")
        end = int(verified_head(node).partition(":")[0]) + 1
        stream = node.logctl_json("streams", "describe", "__audit")[0]
        token = Native(node, context=token_context(node))
        assert "only up to" in failure_of(token, {TRIM: {1: stream["id"], 3: end + 1}})
        node.logctl("streams", "trim", "__audit/0", "--before", str(end), "--yes")
        assert changes_of(node) == [("__token", "native", "trim shard", "__audit/0", "started")]
        assert f"offsets {end} to" in node.logctl("audit", "verify")
        assert node.run_logctl("audit", "verify", "--head", saved).returncode == EXIT_CORRUPT

    def test_changes_have_a_quota_for_each_user_except_administrators(self, node):
        ada = node.add_user("ada", "--admin")
        ben, eve = (node.add_user(name, "--read", "app") for name in ("ben", "eve"))

        def first_refusal(user, changes):
            """Changes a rule repeatedly. Each event has about 6 KiB."""
            rule = {"name": user.name, "streams": ["app*"], "paused": True}
            assert send_http(node, user, "POST", "/v1/alerts", json.dumps(rule))[0] < 300
            connection = Native(node, user)
            for number in range(changes):
                body = large_rule_change(number)
                if error := failure_of(connection,
                                       {ALERTS: {1: CHANGE_RULE, 3: user.name, 4: body}}):
                    return number, error
            return None

        accepted, error = first_refusal(eve, 250)
        assert accepted > 150
        assert "quota of audited changes" in error
        statuses = [send_http(node, eve, "PATCH", "/v1/alerts/eve", large_rule_change(letter))[0]
                    for letter in "abc"]
        assert 429 in statuses
        assert first_refusal(ben, 5) is None
        assert first_refusal(ada, 250) is None

    def test_reading_needs_the_exact_name(self, node):
        node.add_user("ada", "--admin")
        auditor = node.add_user("auditor", "--read", "__audit")
        reader = node.add_user("reader", "--read", "*,__*")
        assert node.run_logctl("users", "add", "eve", "--manage", "__audit").returncode != 0
        for words in (["audit"], ["audit", "verify"], ["audit", "-n", "1"],
                      ["audit", "-r", "-S", "1h"],
                      ["audit", "| stats count() by user"]):
            done = node.run_logctl(*words, login=auditor)
            assert done.returncode == 0 and done.stdout, done
            assert node.run_logctl(*words, login=reader).returncode == EXIT_PERMISSION
        path = "/v1/streams/__audit/records?since=1d&reverse=true&limit=100&query=kind%3Dchange"
        assert b'"msg":"add user ada"' in call_as(node, auditor, path).body
        assert call_as(node, reader, path).status == 403


class TestFloods:
    def test_single_sign_on_has_a_quota_for_each_person(self, node):
        node.add_user("ada", "--admin")
        node.logctl("sso", "add", "id", "--issuer", ISSUER, "--client-id", "logs")
        node.logctl("roles", "add", "all", "--read", "app", "--match", "id:sub=*")
        connection = as_node(node)

        def log_in(name):
            login = {1: "id", 2: ISSUER, 3: name, 4: name, 5: {1: "sub", 2: "person"}, 6: 1}
            return failure_of(connection, {ACTS_FOR: "__node", USERS: {LOG_IN: login}}) or ""

        # Each event has more than 600 bytes.
        assert log_in("e" * 255) == ""
        assert any("quota of audited changes" in log_in("e" * 255) for _ in range(2200))
        assert log_in("ben") == ""

    def test_refusals_of_one_user_leave_room_for_those_of_others(self, node):
        node.add_user("ada", "--admin")
        ben, eve = (Native(node, node.add_user(name, "--read", "app")) for name in ("ben", "eve"))
        for number in range(1100):
            assert failure_of(eve, {DELETE: {1: f"s{number}"}})
        # If a minute has just ended, eve has had two shares, and they may fill the node's queue.
        wait_until(lambda: events_of(node, 'action="drop events"'))
        assert failure_of(ben, {DELETE: {1: "app"}})
        wait_until(lambda: events_of(node, "kind=refusal", "user=ben"))

    def test_events_evict_no_records(self, cluster):
        node = cluster.start_node("--limits-disk", "16MiB", "--compress-segments=false",
                                  "--search-index=false")
        ada = node.add_user("ada", "--admin")
        node.logctl("streams", "create", "app", "--evict", "after:0s")
        for _ in range(25):
            node.logctl("append", "app", stdin=("x" * 9999 + "\n") * 50)
        rule = {"name": "rule", "streams": ["app"], "paused": True}
        assert send_http(node, ada, "POST", "/v1/alerts", json.dumps(rule))[0] < 300
        # With these 8 MiB of events, even the sealed segments exceed the limit.
        connection = Native(node, ada)
        for number in range(1200):
            body = large_rule_change(number)
            wait_until(lambda: not failure_of(connection,
                                              {ALERTS: {1: CHANGE_RULE, 3: "rule", 4: body}}))
        verified_head(node)
        assert node.logctl_json("stat")[0]["disk_limit"]["used_bytes"] < 16 << 20
        assert int(node.logctl("count", "app")) == 1250


class TestTampering:
    def test_edited_removed_and_rewritten_events_fail_verification(self, node, cluster):
        node.add_user("ada", "--admin")
        verified_head(node)
        node.stop()
        shutil.copytree(node.data, cluster.directory / "early")
        node.start()
        for name in ("one", "two", "three"):
            node.logctl("streams", "create", name)
        head, (first, *later) = verified_head(node), records_of(node)
        assert head == f"3:{hash_of(later[-1])}"

        def verify_with(records):
            """Replaces the later events, as root on the node can. Returns the two exit codes."""
            node.stop()
            shutil.rmtree(node.data)
            shutil.copytree(cluster.directory / "early", node.data)
            node.start()
            acting = as_node(node)
            stream = node.logctl_json("streams", "describe", "__audit")[0]
            for record in records:
                assert failure_of(acting, {ACTS_FOR: "__node", APPEND: {1: stream["id"]}},
                                  batch_with(record)) is None
            return [node.run_logctl("audit", "verify", *flags).returncode
                    for flags in ([], ["--head", head])]

        assert verify_with(later) == [0, 0]
        assert verify_with(later[:2]) == [0, EXIT_CORRUPT]
        assert verify_with([later[0], later[2]]) == [EXIT_CORRUPT] * 2
        later[1]["fields"]["user"] = "ada"
        assert verify_with(later) == [EXIT_CORRUPT] * 2
        assert "between offsets 2 and 3" in node.run_logctl("audit", "verify").stderr
        later[2]["fields"]["prev"] = hash_of(later[1])
        assert verify_with(later) == [0, EXIT_CORRUPT]
        assert later[0]["fields"]["prev"] == hash_of(first)


class TestOutages:
    def test_full_outbox_refuses_users_but_not_the_token(self, node, cluster):
        ada = node.add_user("ada", "--admin")
        verified_head(node)
        node.stop()
        log = node.data / "groups/1"
        shutil.copytree(log, cluster.directory / "intact")
        for file in log.iterdir():
            file.write_bytes(b"x" * 4096)
        node.start()
        acting, user = as_node(node), Native(node, ada)
        assert failure_of(user, {31: {4: "ada"}}) is None
        for number in range(4):
            events = b"\x09" + struct.pack("<Q", number) + encode({2: {3: "filler"}}) * 2500
            assert failure_of(acting, {ACTS_FOR: "__node", AUDIT: {1: events}}) is None
        assert "audit events are waiting" in failure_of(user, {31: {4: "ada"}})
        assert "audit event" in failure_of(user, {2: 1000, 23: {1: "error"}})
        node.add_user("repair", "--admin")
        node.logctl("nodes", "log-level", "info")
        wait_until(lambda: b"\nlignum_audit_pending_events 10000\n" in call_as(node, ada,
                                                                               "/metrics").body)
        node.stop()
        shutil.rmtree(log)
        shutil.move(cluster.directory / "intact", log)
        node.start()
        skipped, = wait_until(lambda: events_of(node, 'action="skip changes"'))
        assert int(skipped["count"]) >= 2
        assert failure_of(Native(node, ada), {31: {4: "ada"}}) is None
        assert "gaps: " in node.logctl("audit", "verify")

    def test_token_works_without_a_quorum_and_is_recorded_later(self, cluster):
        first, *others = cluster.start(3)
        ada = first.add_user("ada", "--admin")
        user = Native(first, ada)
        for node in others:
            freeze(node.process)
        assert "audit event" in failure_of(user, {2: 1000, 23: {1: "error"}})
        token = Native(first, context=token_context(first))
        assert failure_of(token, {2: 1000, 23: {1: "debug"}}) is None
        for node in others:
            node.process.send_signal(signal.SIGCONT)
        assert len(wait_until(lambda: events_of(first, "name=debug"))) == 1
        assert "log level error" not in first.log()

    def test_recovery_from_a_lost_quorum_is_recorded(self, cluster):
        first, *others = cluster.start(3)
        first.add_user("ada", "--admin")
        head = verified_head(first)
        wait_until(lambda: first.run_logctl("verify", "--cluster").returncode == 0)
        for node in (*others, first):
            node.stop()
        recover = [first.program, "recover-group", "--data", first.data]
        report = cluster.directory / "report"
        report.write_bytes(output_of(cluster.run(*recover, text=False)))
        output_of(cluster.run(*recover, "--survivors", report))
        first.start()
        first.logctl("streams", "create", "new")
        assert [record["msg"] for record in records_of(first, "user!=__node")] == \
            ["add user ada", "recover metadata", "create stream new"]
        verified_head(first, "--head", head)

    def test_stream_that_loses_its_newest_records_says_so(self, node, cluster):
        node.add_user("ada", "--admin")
        verified_head(node)
        node.stop()
        shutil.copytree(node.data, cluster.directory / "early")
        node.start()
        for _ in range(2):
            node.logctl("users", "keys", "add", "ada")
        verified_head(node)
        node.stop()
        shutil.rmtree(node.data / "state")
        for name in ("groups/1", "snapshots/1"):
            shutil.rmtree(node.data / name)
            shutil.copytree(cluster.directory / "early" / name, node.data / name)
        node.start()
        assert "records were removed" in node.run_logctl("audit", "verify").stderr
        node.logctl("streams", "create", "new")
        assert [(event["action"], event.get("count")) for event in events_of(node)] == \
            [("add user", None), ("lose events", "2"), ("create stream", None)]
        assert "gaps: 1" in node.logctl("audit", "verify")

    def test_restored_cluster_continues_the_chain(self, node, cluster):
        node.add_user("ada", "--admin")
        head = verified_head(node)
        backups = cluster.directory / "backups"
        backups.mkdir()
        node.logctl("backups", "create", backups)
        node.logctl("streams", "create", "lost")
        lost_head = verified_head(node)
        restored = cluster.add_node(name="restored", join=False)
        output_of(cluster.run(node.program, "restore", backups, "--data", restored.data))
        restored.start()
        restored.logctl("streams", "create", "new")
        assert [record["msg"] for record in records_of(restored)] == \
            ["add user ada", "restore backup", "create stream new"]
        verified_head(restored, "--head", head)
        assert restored.run_logctl("audit", "verify",
                                   "--head", lost_head).returncode == EXIT_CORRUPT


class TestLeaderCrashes:
    def test_each_change_has_one_event_across_kills_of_the_leader(self, cluster):
        nodes = cluster.start(3)
        ada = nodes[0].add_user("ada", "--admin")
        nodes[0].logctl("streams", "create", "app", "--shards", "1")
        stream, _ = Native(nodes[0], ada).stream("app")
        stopping, numbers = threading.Event(), itertools.count()
        created, seeks, leader = [], [], [nodes[0]]

        def change(node):
            """Sends each request once, so it must have at most one event."""
            connection = Native(node, ada)
            with connection.file:
                while not stopping.is_set():
                    name = f"n{next(numbers)}"
                    if not failure_of(connection, {2: 5000, CREATE: {1: name, 2: 1}}):
                        created.append(name)
                        leader[0] = node
                    if not failure_of(connection,
                                      {2: 5000, CONSUMERS: {1: name, 4: {1: {1: stream, 3: 0}}}}):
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
        cluster.callback(stopping.set)
        for thread in threads:
            thread.start()

        def make_progress():
            wanted = len(created) + 10, len(seeks) + 10
            wait_until(lambda: len(created) >= wanted[0] and len(seeks) >= wanted[1])

        for _ in range(int(os.environ.get("LIGNUM_AUDIT_KILLS", 2))):
            make_progress()
            victim = leader[0]
            victim.kill()
            make_progress()
            victim.start()
        stopping.set()
        for thread in threads:
            thread.join()

        node = leader[0]
        streams = {each["name"] for each in node.logctl_json("streams", "ls")}
        groups = {each["name"] for each in node.logctl_json("consumers", "ls")}
        counts = collections.Counter(change[2:4] for change in changes_of(node))
        assert set(counts.values()) == {1}
        assert set(created) <= streams
        assert {name for action, name in counts if action == "create stream"} == streams
        assert set(seeks) <= groups
        assert groups <= {name for action, name in counts if action == "seek consumer group"}
        numbered = [int(event["seq"]) for event in events_of(node)]
        assert numbered == list(range(1, len(numbered) + 1))
        verified_head(node)
