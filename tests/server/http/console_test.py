#!/usr/bin/env -S python3 -B
"""Tests each action of the web UI's console in Chromium, with and without the permission.

    tests/server/http/console_test.py build/dev/bin
"""

import json
import pathlib
import sys
import tempfile

from http_case import programs, wait_until
from node import Node
from page import PageCase, main_with_browser

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1] / "kafka"))

from tests.harness.kafka import Admin, array  # noqa: E402
from tests.harness.kafka_wire import one_partition, pack, text as string  # noqa: E402

ONLY_ADMINS = "Only administrators may do this"
FIRST_CELLS = "#console tbody td:first-child"


class Console(PageCase):
    @classmethod
    def flags(cls):
        return ["--groups", "2", "--streams-shards", "1",
                "--backup-url", cls.enterClassContext(tempfile.TemporaryDirectory())]

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.reader = cls.add_user("reader", "--read", "shop*")
        # A cluster without streams has no backups.
        cls.logctl("streams", "create", "first")

    def append(self, stream, lines):
        body = "".join(f"line {n}\n" for n in range(lines))
        self.assertEqual(self.call(f"/v1/streams/{stream}/records", body, key=self.admin).status, 200)

    def test_login_keeps_the_view_and_ends_with_the_key(self):
        page, key = self.page, self.add_user("visitor", "--read", "x")
        self.show("#/users", "")
        for given, error in ("lgn_wrong", "Authentication failed"), (key, None):
            for name, text in ("name", "visitor"), ("key", given):
                page.click(f"#login-{name}")
                page.run("document.activeElement.select()")
                page.type(text)
            page.press("Enter")
            if error:
                page.expect_text(error)
        page.expect_texts(FIRST_CELLS, ["visitor (you)"])
        self.logctl("users", "rm", "visitor", "--yes")
        page.expect_texts("#login-error", ["Your login has expired or was revoked"])
        page.expect_texts(FIRST_CELLS, [])
        self.show("#/users")
        page.click("#account")
        page.click("#logout")
        page.expect("[document.getElementById('login').open, sessionStorage.length]", [True, 0])

    def test_stream_becomes_tiered(self):
        self.logctl("streams", "create", "cold")
        self.addCleanup(self.logctl, "streams", "delete", "cold", "--yes")
        self.show("#/streams/cold")
        self.page.act("edit")
        self.page.submit(local_retention="36h")
        self.page.expect_text("Keeps on the disks for 36h")
        self.page.expect_text("only in the backup location")
        # A live search of any other stream goes back to its first record.
        self.append("cold", 1)
        self.show("#streams=cold&q=line")
        self.page.expect_texts("#above", ["Widen the time range to search older records"])

    def test_stream_is_created_changed_read_and_deleted(self):
        page = self.page
        self.show("#/streams", self.add_user("manager", "--manage", "new-*", "--read", "new-*"))
        page.act("create-stream")
        page.submit(name="other", shard_count="1")
        page.expect_text("may not manage")
        page.submit(name="new-1", retention="36h")
        page.expect_text("Keeps records for 36h")
        page.act("edit")
        # Another user changes a setting while the form is open.
        self.api("/v1/streams/new-1", {"retention": "2d"}, "PATCH")
        page.submit(retention_bytes="5GiB")
        page.expect_text("Keeps records for 2d Size limit 5.0 GiB")
        self.append("new-1", 20)
        page.act("go-to-offset")
        page.submit(offset="7")
        page.expect_texts("#detail-message", ["line 7"])
        page.run("history.back()")
        page.act("edit")
        page.submit(shard_count="3")
        page.expect("document.querySelectorAll('dialog[open]').length", 0)
        self.assertEqual(len(self.api("/v1/streams/new-1")["shards"]), 3)
        page.act("delete")
        page.submit(name="new-2")
        page.expect_text("The name does not match")
        self.assertEqual(len(self.records("new-1")), 20)
        page.submit(name="new-1")
        page.expect_text("There are no streams that you may see")
        page.expect_text("Deleted streams")
        page.act("undo")
        page.expect("document.querySelectorAll('[data-action=undo]').length", 0)
        page.run("location.hash = '#/streams/new-1'")
        page.act("edit")
        page.submit(retention_bytes="1B")
        page.expect_text("a lower limit deletes the oldest records beyond 1 B (about 20 of 20)")
        page.act("undo")
        page.expect("document.querySelectorAll('[data-action=undo]').length", 0)
        self.assertEqual(len(self.records("new-1")), 20)

    def test_reader_can_change_nothing(self):
        self.append("shop", 1)
        self.append("secret", 1)
        self.logctl("consumers", "seek", "hidden", "shop", "--from", "start")
        self.show("#/streams", self.reader)
        self.page.expect("texts('tbody td:first-child').filter(name => !name.startsWith('shop-'))", ["shop"])
        self.expect_refused("create-stream", "This needs the permission “manage”")
        self.page.click("tr[data-key=shop] td:last-child")
        for action in "edit", "delete":
            self.expect_refused(action, "This needs the permission “manage” on shop")
        self.page.click("#views [data-view=users]")
        self.expect_refused("add-user", ONLY_ADMINS)
        self.page.click("tbody a")
        for action in "edit", "remove", "add-key", "revoke":
            self.expect_refused(action, ONLY_ADMINS)
        for view, text in [("consumers", "No consumer groups"), ("consumers/hidden", "No permission"),
                           ("streams/secret", "No permission"), ("users/ada", "No permission")]:
            self.page.run(f"document.querySelector('#console').replaceChildren(); location.hash = '#/{view}'")
            self.page.expect_texts(".empty h2", [text])

    def test_consumer_group_is_reset_and_deleted(self):
        """Through a proxy, a path with this name would be that of the stream."""
        page, name = self.page, "../streams/shop-orders"
        self.append("shop-orders", 30)
        self.logctl("consumers", "seek", name, "shop-orders", "-n", "10")
        self.show("#/consumers", self.add_user("consumer", "--group", "*", "--read", "shop*"))
        page.click(f"tr[data-key={json.dumps(name)}] a")
        page.expect_text("Lag 10 records")
        page.act("reset-offsets")
        page.expect_text("will read 20 records again, and skip 0 records")
        page.fill(to="last", last="4")
        page.expect_text("will read 0 records again, and skip 6 records")
        page.submit()
        page.expect_text("Lag 4 records")
        page.act("delete")
        page.submit(name=name)
        page.expect("location.hash", "#/consumers")
        self.assertNotIn(name, self.logctl("consumers", "ls").stdout)
        self.assertEqual(len(self.records("shop-orders")), 30)

    def test_topic_is_marked_and_left_out_of_the_default_search(self):
        page = self.page
        (self.directory / "ca.pem").write_text(self.logctl("cluster", "certificate").stdout)
        kafka = Admin(self.node.endpoint, "ada", self.admin, self.directory / "ca.pem")
        self.addCleanup(kafka.file.close)
        self.assertEqual(kafka.create("payments", {})[0], 0)
        for stream in "payments", "first":
            self.call(f"/v1/streams/{stream}/records?key=k7", f"paid in {stream}", key=self.admin)
        for view in "#q=payments", "#q=payments+|+top+key":
            self.show(view)
            page.expect_text("Kafka topics were not searched")
        self.show("#streams=pay*&q=paid", self.reader)
        page.expect_text("No stream that you may read matches pay*.")
        self.show("#streams=*&q=payments", self.add_user("neighbor", "--read", "first"))
        page.expect_text("Only the streams that you may read were searched.")
        self.show("#q=paid")
        page.expect_texts("#rows .msg", ["paid in first"])
        page.click("#all-streams")
        page.expect("texts('#rows .msg').length", 2)
        page.click("#streams [data-stream=payments] .tag")
        page.expect_texts("#list-box .cell", ["partition", "offset", "key", "0", "0", "k7"])
        self.assertEqual(self.logctl("count", "*:logs", "key=k7").stdout, "1\n")
        self.assertIn("a rule cannot use", self.logctl("alerts", "add", "a", "*:logs", "paid", "--above", "1",
                                                       check=False).stderr)
        self.logctl("consumers", "seek", "billing", "payments", "-n", "1")
        self.show("#/streams/payments")
        page.expect_texts("[data-key='Consumer groups'] td:first-child", ["billing"])

    def test_search_of_all_streams_is_shared_with_the_team(self):
        page, colleague = self.page, self.add_user("colleague", "--read", "shop*")
        self.append("shop-shared", 1)
        self.addCleanup(self.logctl, "streams", "delete", "shop-shared", "--yes")
        self.show("#q=line", self.reader)
        alert_streams = "new URLSearchParams(document.getElementById('alert-link').hash).get('streams')"
        page.expect(alert_streams, "shop*")
        for selector in "#queries-button", "#save-shared", "#save-name":
            page.click(selector)
        page.expect_texts("#save-audience", ["Visible to users who may read shop*."])
        page.type("lines")
        page.press("Enter")
        page.expect_texts("#saved .tag, #save-audience", ["shared"])
        page.type("lines")
        page.expect_texts("#save, #save-audience", ["Replace", "reader/lines will no longer be shared."])
        self.show("", colleague)
        page.expect(alert_streams, "shop*")
        page.click("#queries-button")
        page.expect_texts("#saved code, #saved [data-action]", ["line"])

    def test_room_for_records_counts_each_replica_once(self):
        self.show("#/cluster")
        self.page.expect_text("Room for records")
        node = {"node": 1, "group_count": 8, "disk_free_bytes": 100}
        limited = node | {"disk_limit": {"limit_bytes": 50, "used_bytes": 20}}
        for nodes, room in (3 * [node], 100), (6 * [node | {"group_count": 4}], 200), ([node, limited], 30):
            self.assertEqual(self.page.run(
                f"import('./ui/views/cluster.js').then(view => view.roomForRecords({json.dumps(nodes)}, 8).room)"), room)

    def test_managed_stream_has_a_notice(self):
        file = self.directory / "managed.yaml"
        file.write_text("streams: [{name: managed}]")
        self.logctl("apply", "-f", file, "--set", "shop", "--yes")
        self.show("#/streams/managed")
        self.page.expect_text("Managed by the set shop")

    def test_consumer_group_shows_its_members(self):
        page = self.page
        self.append("shop-members", 30)
        self.logctl("consumers", "seek", "live", "shop-members", "-n", "10")
        (self.directory / "ca.pem").write_text(self.logctl("cluster", "certificate").stdout)
        kafka = Admin(self.node.endpoint, "ada", self.admin, self.directory / "ca.pem")
        self.addCleanup(kafka.file.close)
        # JoinGroup and SyncGroup, with a session of 5 minutes.
        reply = kafka.ask(11, 0, string("live") + pack("i", 300000) + string("") + string("consumer")
                          + array([string("range") + pack("i", 0)]))
        error, generation = reply.take("hi")
        _protocol, _leader, member = reply.text(), reply.text(), reply.text()
        assignment = pack("h", 0) + one_partition("shop-members", 0) + pack("i", -1)
        reply = kafka.ask(14, 0, string("live") + pack("i", generation) + string(member)
                          + array([string(member) + pack("i", len(assignment)) + assignment]))
        self.assertEqual((error, *reply.take("h")), (0, 0))
        self.show("#/consumers/live")
        page.expect_texts(".heading .badge", ["stable"])
        page.expect_texts("[data-key=Members] td", ["raw", "127.0.0.1", "1", member])
        page.expect_texts("[data-key='shop-members/0'] td:last-child", ["raw"])
        self.expect_refused("reset-offsets", "Stop the members of this consumer group first")
        self.expect_fits_phone("#/consumers/live", "assigned by range")
        kafka.ask(13, 0, string("live") + string(member))
        page.expect_texts(".heading .badge", ["no members"])
        self.logctl("consumers", "delete", "live", "-y")

    def test_user_is_added_changed_and_removed(self):
        page = self.page

        def shown_key():
            page.expect("texts('.secret pre').length", 2)
            key = page.run("texts('.secret pre')[0]")
            page.act("done", ".secret")
            return key

        def status(key, body=None):
            return self.call("/v1/streams/team-a/records", body, key=key).status
        self.show("#/users")
        page.act("add-user")
        page.submit(name="team", write="team-*, other")
        first = shown_key()
        self.assertEqual((status(first, b"line"), status(first)), (200, 403))
        page.act("edit")
        page.click("summary")
        page.submit(read="team-*", write_rate="2MiB/s")
        page.expect_text("Write quota 2.0 MiB/s per node")
        self.assertEqual((status(first, b"line"), status(first)), (200, 200))
        page.act("add-key")
        page.submit()
        second = shown_key()
        page.act("revoke", "tr[data-key='1']")
        page.submit()
        page.expect_texts(FIRST_CELLS, ["Key 2"])
        self.assertEqual((status(first), status(second)), (401, 200))
        page.act("remove")
        page.submit(name="team")
        page.expect("location.hash", "#/users")
        self.assertEqual(status(second), 401)

    def test_search_stops_in_other_views_and_is_kept(self):
        self.append("shop-live", 1)
        self.show("#streams=shop-live&q=line")
        self.page.expect_texts("#rows .msg", ["line 0"])
        self.page.click("#health")
        self.page.expect_text("Live tails 0 of")
        self.page.click("#views [data-view=search]")
        self.append("shop-live", 2)
        self.page.expect_texts("#rows .msg", ["line 0", "line 0", "line 1"])
        self.page.expect("location.hash", "#streams=shop-live&q=line")

    def test_view_of_backups_shows_the_last_success(self):
        wait_until(lambda: self.api("/v1/cluster")["backup"]["exists"], "the first backup")
        self.show("#/backups", self.reader)
        self.page.expect("/^Last complete backup \\d+ \\w+ ago/.test(texts('.tile[data-tone=good]')[0])")

    def test_views_and_dialogs_fit_a_phone(self):
        self.append("shop-with-a-name-that-is-longer-than-a-phone-is-wide", 3)
        self.logctl("consumers", "seek", "phone", "shop-with-a-name-that-is-longer-than-a-phone-is-wide", "-n", "1")
        self.expect_fits_phone("#/cluster", "Raft groups")
        for view, text, action in [("streams", "is-wide", "create-stream"), ("backups", "Restoring", None),
                                   ("streams/shop-with-a-name-that-is-longer-than-a-phone-is-wide", "Shard 0", "delete"),
                                   ("consumers", "is-wide", None), ("consumers/phone", "is-wide/0", "reset-offsets"),
                                   ("users", "reader", "add-user"), ("users/reader", "Key 1", "edit")]:
            self.page.run(f"document.querySelector('#console').replaceChildren(); location.hash = '#/{view}'")
            self.page.expect_text(text)
            if action:
                self.page.act(action)
                self.page.expect("texts('dialog').length", 1)
            self.assertEqual(self.page.clipped(), [], view)


class GrowingCluster(PageCase):
    has_users = False

    @classmethod
    def flags(cls):
        return ["--groups", "1"]

    def join(self, name):
        (self.directory / name).mkdir()
        node = Node(programs(), self.directory / name, ["--join", self.node.endpoint, "--zone", name])
        self.addCleanup(node.stop)
        return node

    def test_first_user_drains_a_node_and_sees_it_fail(self):
        page = self.page
        self.show("#/backups", "")
        page.expect_text("No backups are scheduled")
        nodes = [self.join(name) for name in "bcd"]
        page.click("#views [data-view=users]")
        page.act("add-user")
        page.submit(name="ada")
        page.expect("texts('.secret pre').length", 2)
        key = page.run("texts('.secret pre')[0]")
        page.act("done", ".secret")
        page.expect_texts("#account", ["A"])

        fourth = "[data-key='node 4']"
        self.show("#/cluster", self.add_user("reader", "--read", "*"))
        self.expect_refused("drain", ONLY_ADMINS, fourth)
        self.show("#/cluster", key)
        page.expect_text("in zone d")
        page.act("cordon", fourth)
        page.expect_texts(f"{fourth} .badge", ["cordoned"])
        page.act("uncordon", fourth)
        page.expect_texts(f"{fourth} .badge", ["up"])
        page.act("drain", fourth)
        page.submit()
        page.expect_texts(f"{fourth} .badge", ["drained"])
        page.act("stop-draining", fourth)
        page.expect_texts(f"{fourth} .badge", ["up"])
        nodes[-1].stop()
        page.expect_texts(f"{fourth} .badge", ["unreachable"])
        page.expect_text("node_down")
        page.expect_text("3 of 4 up")


if __name__ == "__main__":
    main_with_browser()
