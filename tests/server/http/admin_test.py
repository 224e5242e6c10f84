#!/usr/bin/env -S python3 -B
"""The administrative routes, the parameters of the stream list, and the files of the web UI.

    tests/server/http/admin_test.py build/dev/bin
"""

import json

from http_case import JSON, HttpCase, main


class Administration(HttpCase):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.keys = {
            "outsider": cls.add_user("outsider", "--read", "x*", "--write", "x*", "--manage", "x*", "--group", "x*"),
            "user": cls.add_user("user", "--read", "m-*", "--write", "m-*"),
            "manager": cls.add_user("manager", "--manage", "m-*"),
            "consumer": cls.add_user("consumer", "--group", "m-*", "--read", "m-*"),
            "admin": cls.admin}

    def send(self, method, path, body=None, user="admin", headers=JSON):
        reply = self.call(path, None if body is None else json.dumps(body), headers, self.keys.get(user), method=method)
        return reply.status, json.loads(reply.body)

    def ok(self, method, path, body=None, user="admin"):
        status, reply = self.send(method, path, body, user)
        self.assertEqual(status, 200, reply)
        return reply

    def append(self, stream, lines):
        self.assertEqual(self.call(f"/v1/streams/{stream}/records?key=k", b"line\n" * lines, key=self.admin).status, 200)

    def test_each_request_needs_its_permission_and_its_origin(self):
        self.append("m-app", 3)
        requests = [
            ("manager", "PATCH", "/v1/streams/m-app", {"retention": "1d"}),
            ("consumer", "POST", "/v1/consumers/m-group/seek", {"stream": "m-app", "from": "start"}),
            ("consumer", "GET", "/v1/consumers/m-group", None),
            ("consumer", "DELETE", "/v1/consumers/m-group", None),
            ("manager", "DELETE", "/v1/streams/m-app", None),
            ("admin", "POST", "/v1/users", {"name": "new", "permissions": [{"permission": "admin"}]}),
            ("admin", "PATCH", "/v1/users/new", {"permissions": []}),
            ("admin", "POST", "/v1/users/new/keys", {}),
            ("admin", "DELETE", "/v1/users/new/keys/1", None),
            ("admin", "DELETE", "/v1/users/new", None),
            ("admin", "POST", "/v1/roles", {"name": "role", "permissions": [{"permission": "admin"}]}),
            ("admin", "PATCH", "/v1/roles/role", {"permissions": [], "matches": []}),
            ("admin", "DELETE", "/v1/roles/role", None),
            ("admin", "PUT", "/v1/nodes/1/cordon", None),
            ("admin", "DELETE", "/v1/nodes/1/cordon", None),
            ("admin", "DELETE", "/v1/nodes/1/drain", None)]
        for allowed, method, path, body in requests:
            with self.subTest(f"{method} {path}"):
                self.assertEqual(self.send(method, path, body, None)[0], 401)
                for user in self.keys.keys() - {allowed, "admin"}:
                    self.assertEqual(self.send(method, path, body, user)[0], 403, user)
                for foreign in {"Origin": "https://evil.example"}, {"Sec-Fetch-Site": "cross-site"}:
                    self.assertEqual(self.send(method, path, body, allowed, JSON | foreign)[0], 403)
                if body is not None:
                    self.assertEqual(self.send(method, path, body, allowed, {"Content-Type": "text/plain"})[0], 415)
                self.ok(method, path, body, allowed)
        # The only node cannot be drained, but only an administrator learns that.
        self.assertEqual([self.send("PUT", "/v1/nodes/1/drain", user=user)[0] for user in ("manager", "admin")], [403, 400])
        for user in self.keys.keys() - {"admin"}:
            self.assertEqual(self.send("PATCH", f"/v1/users/{user}", {"permissions": [{"permission": "admin"}]}, user)[0], 403)
            self.assertEqual(self.send("POST", f"/v1/users/{user}/keys", {}, user)[0], 403)

    def test_lists_show_only_what_the_user_may_see(self):
        self.append("secret", 1)
        self.ok("POST", "/v1/consumers/secret/seek", {"stream": "secret", "from": "end"})
        for path in "/v1/consumers", "/v1/streams?names", "/v1/streams?sort=bytes&limit=9&match=*":
            self.assertIn("secret", json.dumps(self.ok("GET", path)))
            self.assertNotIn("secret", json.dumps(self.ok("GET", path, user="outsider")))
        for name in "secret", "missing":
            self.assertEqual(self.send("GET", f"/v1/streams?only={name}", user="outsider")[0], 403)
        self.assertEqual([user["name"] for user in self.ok("GET", "/v1/users", user="manager")["users"]], ["manager"])
        self.assertNotIn("ada", json.dumps(self.ok("GET", "/v1/cluster?resources", user="outsider")["nodes"][0]["pools"]))
        me = self.ok("GET", "/v1/whoami", user="manager")
        self.assertEqual((me["user"], me["admin"], me["permissions"]), ("manager", False, [{"permission": "manage", "names": "m-*"}]))

    def test_stream_list_is_filtered_sorted_and_paged(self):
        for name, lines in ("p-a", 1), ("p-b", 90), ("p-c", 30):
            self.append(name, lines)
        page = self.ok("GET", "/v1/streams?match=p-*&sort=bytes&offset=1&limit=1&counters")
        self.assertEqual((page["total"], [(one["name"], one["appended_records"]) for one in page["streams"]]), (3, [("p-c", 30)]))
        listed = map(json.loads, self.logctl("streams", "ls", "-o", "json").stdout.splitlines())
        self.assertIn(page["streams"][0], list(listed))
        self.assertEqual(self.ok("GET", "/v1/streams?match=p-*&offset=7")["streams"], [])
        named = self.ok("GET", "/v1/streams?only=p-b,p-none&counters")
        self.assertEqual([(one["name"], one["appended_records"]) for one in named["streams"]], [("p-b", 90)])
        self.ok("DELETE", "/v1/streams/p-b")
        names = self.ok("GET", "/v1/streams?names&match=p-*")
        self.assertEqual(names["streams"], ["p-a", "p-c"])
        self.assertGreater(names["epoch"], named["epoch"])
        # The node has cached the deleted stream.
        self.append("p-b", 1)

    def test_patch_changes_only_the_given_members(self):
        self.ok("PUT", "/v1/streams/kept", {"retention": "3d", "retention_bytes": "1GiB"})
        stream = self.ok("PATCH", "/v1/streams/kept", {"retention": "forever"})
        self.assertEqual((stream.get("retention_ms"), stream["retention_bytes"]), (None, 1 << 30))
        rules = [{"permission": "read", "names": "a*"}]
        self.ok("POST", "/v1/users", {"name": "kept", "permissions": rules, "write_rate": "1MiB/s", "max_shards": 5})
        self.ok("PATCH", "/v1/users/kept", {"write_rate": None, "read_rate": "2MiB/s"})
        user = self.ok("GET", "/v1/users")["users"]
        user, = (one for one in user if one["name"] == "kept")
        self.assertEqual([user.get(name) for name in ("permissions", "write_bytes_per_second", "read_bytes_per_second", "max_shards")],
                         [rules, None, 2 << 20, 5])

    def test_patch_accepts_what_get_returns_and_null_removes_a_limit(self):
        limits = {"retention_ms": 1500, "retention_bytes": 1 << 30, "evict_after_ms": 0}
        quotas = {"write_bytes_per_second": 1000, "read_bytes_per_second": 1 << 40, "search_cpu_percent": 50}
        self.ok("PUT", "/v1/streams/limited", {})
        self.ok("POST", "/v1/users", {"name": "limited"})
        for path, members, removed in [
                ("/v1/streams/limited", limits, limits),
                ("/v1/streams/limited", limits, ("retention", "retention_bytes", "evict")),
                ("/v1/users/limited", quotas, quotas)]:
            changed = self.ok("PATCH", path, members)
            self.assertEqual({name: changed[name] for name in members}, members)
            self.assertEqual(self.ok("PATCH", path, dict.fromkeys(removed)).keys() & members.keys(), set())

    def test_new_key_works_and_is_not_cached(self):
        reply = self.call("/v1/users", '{"name":"fresh"}', JSON, self.admin)
        made = json.loads(reply.body)
        self.assertEqual(reply.headers["Cache-Control"], "no-store")
        self.assertRegex(made["connection_string"], f"^lignum://fresh:{made['key']}@{self.node.endpoint}/.{{43}}$")
        self.assertEqual(self.call("/v1/streams", key=made["key"]).status, 200)
        self.ok("DELETE", "/v1/users/fresh/keys/1")
        self.assertEqual(self.call("/v1/streams", key=made["key"]).status, 401)

    def test_seek_takes_each_kind_of_position(self):
        self.ok("PUT", "/v1/streams/sought", {"shard_count": 1})
        self.append("sought", 10)
        path = "/v1/consumers/-{}?name=..%2Fa"
        previous = {}
        for position, offset in [({"from": "end"}, 10), ({"from": "start"}, 0), ({"last": 3}, 7), ({"since": "1h"}, 0),
                                 ({"shard": 0, "from": 4}, 4), ({"from": "end", "dry_run": True}, 10)]:
            reply = self.ok("POST", path.format("/seek"), {"stream": "sought"} | position)
            self.assertEqual(reply, {"offsets": [{"stream": "sought", "shard": 0, "offset": offset} | previous]})
            previous = {"previous_offset": offset}
        group = self.ok("GET", path.format(""))
        self.assertEqual((group["name"], group["lag_records"]), ("../a", 6))

    def test_mistakes_are_explained(self):
        seek = "/v1/consumers/g/seek"
        for method, path, body, message in [
                ("PATCH", "/v1/streams/a", {"shard_count": 0}, "not a valid shard count"),
                ("PUT", "/v1/streams/a", {"shard_count": "1KiB"}, "not a whole number"),
                ("PUT", "/v1/streams/a", {"shard_count": 2.5}, "not a whole number"),
                ("PATCH", "/v1/streams/a", {"retention_ms": 0}, "would keep nothing"),
                ("PATCH", "/v1/streams/a", {"retention_ms": -1}, "not a whole number"),
                ("PATCH", "/v1/streams/a", {"evict_after_ms": "6h"}, "not a whole number"),
                ("PATCH", "/v1/streams/a", {"retension": "1d"}, "unknown setting 'retension'"),
                ("POST", "/v1/users", {"name": "a", "admin": True}, "unknown member 'admin'"),
                ("POST", "/v1/users", {"name": "a", "permissions": ["admin"]}, "must be a list such as"),
                ("POST", "/v1/users", {"name": "a", "write_rate": "fast"}, "write_rate: "),
                ("POST", seek, {"stream": "a"}, "one of from, since and last"),
                ("POST", seek, {"stream": "a", "from": "end", "last": 1}, "one of from, since and last"),
                ("POST", seek, {"stream": "a", "from": 5}, "add the member shard"),
                ("POST", seek, {"stream": "a", "from": "end", "dry_run": "true"}, "true or false"),
                ("DELETE", "/v1/consumers/g?name=h", None, "name"),
                ("DELETE", "/v1/consumers/-?name=", None, "needs a name"),
                ("DELETE", "/v1/streams/a?dry_run=true", None, "dry_run"),
                ("GET", "/v1/streams?only=" + "a," * 300, None, "at most 256")]:
            status, reply = self.send(method, path, body)
            self.assertEqual((status, reply.get("code")), (400, "invalid_argument"), (path, body, reply))
            self.assertIn(message, reply["error"])

    def test_files_of_the_web_ui_are_public_and_revalidated(self):
        script = self.call("/ui/app/main.js")
        self.assertEqual((script.status, script.headers["Content-Type"]), (200, "text/javascript; charset=utf-8"))
        for tag, status in (script.headers["ETag"], 304), ("W/" + script.headers["ETag"], 304), ('"old"', 200):
            self.assertEqual(self.call("/ui/app/main.js", headers={"If-None-Match": tag}).status, status)
        for path in "/ui/app/none.js", "/ui/../page.cc":
            self.assertEqual(self.call(path).status, 404)
        self.assertNotIn("unsafe", self.call("/").headers["Content-Security-Policy"])


if __name__ == "__main__":
    main()
