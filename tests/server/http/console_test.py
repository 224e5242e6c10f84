"""Tests each action of the web UI's console in Chromium, with and without the permission."""

import json

import pytest

from tests.harness import wait_until
from tests.harness.browser import CHROMIUM
from tests.harness.kafka import array, connect
from tests.harness.kafka_wire import one_partition, pack, text as string
from tests.server.http.nodes import start_with_admin
from tests.server.http.pages import api

pytestmark = pytest.mark.needs(CHROMIUM)

ONLY_ADMINS = "Only administrators may do this"
FIRST_CELLS = "#console tbody td:first-child"


def append(node, stream, lines):
    body = "".join(f"line {n}\n" for n in range(lines))
    assert node.call(f"/v1/streams/{stream}/records", body, key=node.cluster.admin.key).status == \
        200


class TestConsole:
    @pytest.fixture(scope="class")
    @classmethod
    def node(cls, class_cluster):
        backups = class_cluster.directory / "backups"
        backups.mkdir()
        node = start_with_admin(class_cluster, "--groups", "2", "--streams-shards", "1",
                                "--backup-url", backups)
        # A cluster without streams has no backups.
        node.logctl("streams", "create", "first")
        return node

    @pytest.fixture(scope="class", autouse=True)
    @classmethod
    def reader(cls, node):
        return node.add_user("reader", "--read", "shop*").key

    def test_login_keeps_the_view_and_ends_with_the_key(self, node, page):
        key = node.add_user("visitor", "--read", "x").key
        page.show("#/users", "")
        for given, error in ("lgn_wrong", "Authentication failed"), (key, None):
            for name, text in ("name", "visitor"), ("key", given):
                page.click(f"#login-{name}")
                page.run("document.activeElement.select()")
                page.type(text)
            page.press("Enter")
            if error:
                page.expect_text(error)
        page.expect_texts(FIRST_CELLS, ["visitor (you)"])
        node.logctl("users", "rm", "visitor", "--yes")
        page.expect_texts("#login-error", ["Your login has expired or was revoked"])
        page.expect_texts(FIRST_CELLS, [])
        page.show("#/users")
        page.click("#account")
        page.click("#logout")
        page.expect("[document.getElementById('login').open, sessionStorage.length]", [True, 0])

    def test_stream_becomes_tiered(self, node, page, cleanup):
        node.logctl("streams", "create", "cold")
        cleanup.callback(node.logctl, "streams", "delete", "cold", "--yes")
        page.show("#/streams/cold")
        page.act("edit")
        page.submit(local_retention="36h")
        page.expect_text("Keeps on the disks for 36h")
        page.expect_text("only in the backup location")
        # A live search of any other stream goes back to its first record.
        append(node, "cold", 1)
        page.show("#streams=cold&q=line")
        page.expect_texts("#above", ["Widen the time range to search older records"])

    def test_stream_is_created_changed_read_and_deleted(self, node, page):
        page.show("#/streams", node.add_user("manager", "--manage", "new-*", "--read", "new-*").key)
        page.act("create-stream")
        page.submit(name="other", shard_count="1")
        page.expect_text("may not manage")
        page.submit(name="new-1", retention="36h")
        page.expect_text("Keeps records for 36h")
        page.act("edit")
        # Another user changes a setting while the form is open.
        api(node, "/v1/streams/new-1", {"retention": "2d"}, "PATCH")
        page.submit(retention_bytes="5GiB")
        page.expect_text("Keeps records for 2d Size limit 5.0 GiB")
        append(node, "new-1", 20)
        page.act("go-to-offset")
        page.submit(offset="7")
        page.expect_texts("#detail-message", ["line 7"])
        page.run("history.back()")
        page.act("edit")
        page.submit(shard_count="3")
        page.expect("document.querySelectorAll('dialog[open]').length", 0)
        assert len(api(node, "/v1/streams/new-1")["shards"]) == 3
        page.act("delete")
        page.submit(name="new-2")
        page.expect_text("The name does not match")
        assert len(node.records("new-1")) == 20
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
        assert len(node.records("new-1")) == 20

    def test_reader_can_change_nothing(self, node, page, reader):
        append(node, "shop", 1)
        append(node, "secret", 1)
        node.logctl("consumers", "seek", "hidden", "shop", "--from", "start")
        page.show("#/streams", reader)
        page.expect("texts('tbody td:first-child').filter(name => !name.startsWith('shop-'))",
                    ["shop"])
        page.expect_refused("create-stream", "This needs the permission “manage”")
        page.click("tr[data-key=shop] td:last-child")
        for action in "edit", "delete":
            page.expect_refused(action, "This needs the permission “manage” on shop")
        page.click("#views [data-view=users]")
        page.expect_refused("add-user", ONLY_ADMINS)
        page.click("tbody a")
        for action in "edit", "remove", "add-key", "revoke":
            page.expect_refused(action, ONLY_ADMINS)
        for view, text in [("consumers", "No consumer groups"),
                           ("consumers/hidden", "No permission"),
                           ("streams/secret", "No permission"), ("users/ada", "No permission")]:
            page.run(
                f"document.querySelector('#console').replaceChildren(); location.hash = '#/{view}'")
            page.expect_texts(".empty h2", [text])

    def test_consumer_group_is_reset_and_deleted(self, node, page):
        """Through a proxy, a path with this name would be that of the stream."""
        name = "../streams/shop-orders"
        append(node, "shop-orders", 30)
        node.logctl("consumers", "seek", name, "shop-orders", "-n", "10")
        page.show("#/consumers", node.add_user("consumer", "--group", "*", "--read", "shop*").key)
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
        assert name not in node.logctl("consumers", "ls")
        assert len(node.records("shop-orders")) == 30

    def test_topic_is_marked_and_left_out_of_the_default_search(self, node, admin, page, reader):
        kafka = connect(node, node.cluster.admin)
        assert kafka.create("payments", {})[0] == 0
        for stream in "payments", "first":
            node.call(f"/v1/streams/{stream}/records?key=k7", f"paid in {stream}", key=admin)
        for view in "#q=payments", "#q=payments+|+top+key":
            page.show(view)
            page.expect_text("Kafka topics were not searched")
        page.show("#streams=pay*&q=paid", reader)
        page.expect_text("No stream that you may read matches pay*.")
        page.show("#streams=*&q=payments", node.add_user("neighbor", "--read", "first").key)
        page.expect_text("Only the streams that you may read were searched.")
        page.show("#q=paid")
        page.expect_texts("#rows .msg", ["paid in first"])
        page.click("#all-streams")
        page.expect("texts('#rows .msg').length", 2)
        page.click("#streams [data-stream=payments] .tag")
        page.expect_texts("#list-box .cell", ["partition", "offset", "key", "0", "0", "k7"])
        assert node.logctl("count", "*:logs", "key=k7") == "1\n"
        assert "a rule cannot use" in \
            node.run_logctl("alerts", "add", "a", "*:logs", "paid", "--above", "1").stderr
        node.logctl("consumers", "seek", "billing", "payments", "-n", "1")
        page.show("#/streams/payments")
        page.expect_texts("[data-key='Consumer groups'] td:first-child", ["billing"])

    def test_search_of_all_streams_is_shared_with_the_team(self, node, page, reader, cleanup):
        colleague = node.add_user("colleague", "--read", "shop*").key
        append(node, "shop-shared", 1)
        cleanup.callback(node.logctl, "streams", "delete", "shop-shared", "--yes")
        page.show("#q=line", reader)
        alert_streams = ("new URLSearchParams(document.getElementById('alert-link').hash)"
                         ".get('streams')")
        page.expect(alert_streams, "shop*")
        for selector in "#queries-button", "#save-shared", "#save-name":
            page.click(selector)
        page.expect_texts("#save-audience", ["Visible to users who may read shop*."])
        page.type("lines")
        page.press("Enter")
        page.expect_texts("#saved .tag, #save-audience", ["shared"])
        page.type("lines")
        page.expect_texts("#save, #save-audience",
                          ["Replace", "reader/lines will no longer be shared."])
        page.show("", colleague)
        page.expect(alert_streams, "shop*")
        page.click("#queries-button")
        page.expect_texts("#saved code, #saved [data-action]", ["line"])

    def test_room_for_records_counts_each_replica_once(self, page):
        page.show("#/cluster")
        page.expect_text("Room for records")
        one = {"node": 1, "group_count": 8, "disk_free_bytes": 100}
        limited = one | {"disk_limit": {"limit_bytes": 50, "used_bytes": 20}}
        for nodes, room in [(3 * [one], 100), (6 * [one | {"group_count": 4}], 200),
                            ([one, limited], 30)]:
            assert page.run("import('./ui/views/cluster.js')"
                            f".then(view => view.roomForRecords({json.dumps(nodes)}, 8).room)") == \
                room

    def test_managed_stream_has_a_notice(self, node, page):
        file = node.cluster.directory / "managed.yaml"
        file.write_text("streams: [{name: managed}]")
        node.logctl("apply", "-f", file, "--set", "shop", "--yes")
        page.show("#/streams/managed")
        page.expect_text("Managed by the set shop")

    def test_consumer_group_shows_its_members(self, node, page):
        append(node, "shop-members", 30)
        node.logctl("consumers", "seek", "live", "shop-members", "-n", "10")
        kafka = connect(node, node.cluster.admin)
        # JoinGroup and SyncGroup, with a session of 5 minutes.
        reply = kafka.ask(11, 0, string("live") + pack("i", 300000) + string("")
                          + string("consumer") + array([string("range") + pack("i", 0)]))
        error, generation = reply.take("hi")
        # The protocol and the leader come first.
        *_, member = reply.text(), reply.text(), reply.text()
        assignment = pack("h", 0) + one_partition("shop-members", 0) + pack("i", -1)
        reply = kafka.ask(14, 0, string("live") + pack("i", generation) + string(member)
                          + array([string(member) + pack("i", len(assignment)) + assignment]))
        assert (error, *reply.take("h")) == (0, 0)
        page.show("#/consumers/live")
        page.expect_texts(".heading .badge", ["stable"])
        page.expect_texts("[data-key=Members] td", ["raw", "127.0.0.1", "1", member])
        page.expect_texts("[data-key='shop-members/0'] td:last-child", ["raw"])
        page.expect_refused("reset-offsets", "Stop the members of this consumer group first")
        page.expect_fits_phone("#/consumers/live", "assigned by range")
        kafka.ask(13, 0, string("live") + string(member))
        page.expect_texts(".heading .badge", ["no members"])
        node.logctl("consumers", "delete", "live", "-y")

    def test_user_is_added_changed_and_removed(self, node, page):

        def shown_key():
            page.expect("texts('.secret pre').length", 2)
            key = page.run("texts('.secret pre')[0]")
            page.act("done", ".secret")
            return key

        def status(key, body=None):
            return node.call("/v1/streams/team-a/records", body, key=key).status
        page.show("#/users")
        page.act("add-user")
        page.submit(name="team", write="team-*, other")
        first = shown_key()
        assert (status(first, b"line"), status(first)) == (200, 403)
        page.act("edit")
        page.click("summary")
        page.submit(read="team-*", write_rate="2MiB/s")
        page.expect_text("Write quota 2.0 MiB/s per node")
        assert (status(first, b"line"), status(first)) == (200, 200)
        page.act("add-key")
        page.submit()
        second = shown_key()
        page.act("revoke", "tr[data-key='1']")
        page.submit()
        page.expect_texts(FIRST_CELLS, ["Key 2"])
        assert (status(first), status(second)) == (401, 200)
        page.act("remove")
        page.submit(name="team")
        page.expect("location.hash", "#/users")
        assert status(second) == 401

    def test_search_stops_in_other_views_and_is_kept(self, node, page):
        append(node, "shop-live", 1)
        page.show("#streams=shop-live&q=line")
        page.expect_texts("#rows .msg", ["line 0"])
        page.click("#health")
        page.expect_text("Live tails 0 of")
        page.click("#views [data-view=search]")
        append(node, "shop-live", 2)
        page.expect_texts("#rows .msg", ["line 0", "line 0", "line 1"])
        page.expect("location.hash", "#streams=shop-live&q=line")

    @pytest.mark.parametrize("first", ["tail", "page"])
    def test_records_that_arrive_as_a_search_begins_are_shown_once(self, node, page, first):
        stream = f"shop-{first}-first"
        append(node, stream, 1)
        page.show("#/cluster")
        page.expect_text("Live tails")
        page.expose_modules()
        # Holds the frames, the timer that clears old rows, the tail and the page of older records.
        page.run("""{
          const {fetch, requestAnimationFrame, setTimeout} = window;
          const gate = name => new Promise(open => spy[name] = open);
          const [frames, tail, older] = ['frames', 'tail', 'page'].map(gate);
          window.requestAnimationFrame = draw => frames.then(() => requestAnimationFrame(draw));
          window.setTimeout = (run, ms) => setTimeout(run, ms === 400 ? 60e3 : ms);
          window.fetch = async (path, options) => {
            if (String(path).includes('reverse=true')) await older;
            const response = await fetch(path, options);
            if (response.headers.get('Content-Type') !== 'text/event-stream') return response;
            const held = new TransformStream({start: () => tail});
            return new Response(response.body.pipeThrough(held));
          };
        }""")
        page.run(f"location.hash = '#streams={stream}'")
        page.expect("reach.top", "busy")
        append(node, stream, 2)
        for name in ("tail", "page") if first == "tail" else ("page", "tail"):
            page.run(f"spy.{name}()")
            page.expect("arrived === 2" if name == "tail" else "reach.top === 'end'")
        page.run("spy.frames()")
        page.expect("isDrawing", False)
        page.expect_texts("#rows .msg", ["line 0", "line 0", "line 1"])

    def test_view_of_backups_shows_the_last_success(self, node, page, reader):
        wait_until(lambda: api(node, "/v1/cluster")["backup"]["exists"], "the first backup")
        page.show("#/backups", reader)
        page.expect("/^Last complete backup \\d+ \\w+ ago/.test(texts('.tile[data-tone=good]')[0])")

    def test_views_and_dialogs_fit_a_phone(self, node, page):
        name = "shop-with-a-name-that-is-longer-than-a-phone-is-wide"
        append(node, name, 3)
        node.logctl("consumers", "seek", "phone", name, "-n", "1")
        page.expect_fits_phone("#/cluster", "Raft groups")
        for view, text, action in [
                ("streams", "is-wide", "create-stream"), ("backups", "Restoring", None),
                (f"streams/{name}", "Shard 0", "delete"),
                ("consumers", "is-wide", None), ("consumers/phone", "is-wide/0", "reset-offsets"),
                ("users", "reader", "add-user"), ("users/reader", "Key 1", "edit")]:
            page.run(
                f"document.querySelector('#console').replaceChildren(); location.hash = '#/{view}'")
            page.expect_text(text)
            if action:
                page.act(action)
                page.expect("texts('dialog').length", 1)
            assert page.clipped() == [], view


class TestGrowingCluster:
    @pytest.fixture(scope="class")
    @classmethod
    def node(cls, class_cluster):
        return class_cluster.start_node("--groups", "1")

    def test_first_user_drains_a_node_and_sees_it_fail(self, node, page):
        page.show("#/backups", "")
        page.expect_text("No backups are scheduled")
        nodes = [node.cluster.start_node("--join", node.endpoint, "--zone", name, join=False)
                 for name in "bcd"]
        page.click("#views [data-view=users]")
        page.act("add-user")
        page.submit(name="ada")
        page.expect("texts('.secret pre').length", 2)
        key = page.run("texts('.secret pre')[0]")
        page.act("done", ".secret")
        page.expect_texts("#account", ["A"])

        fourth = "[data-key='node 4']"
        page.show("#/cluster", node.add_user("reader", "--read", "*").key)
        page.expect_refused("drain", ONLY_ADMINS, fourth)
        page.show("#/cluster", key)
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
