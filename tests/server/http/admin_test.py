"""The administrative routes, the parameters of the stream list, and the files of the web UI."""

import json
import re

import pytest

from tests.harness import JSON
from tests.server.http.nodes import start_with_admin

RIGHTS = {"outsider": "--read x* --write x* --manage x* --group x*",
          "user": "--read m-* --write m-*",
          "manager": "--manage m-*",
          "consumer": "--group m-* --read m-*"}


@pytest.fixture(scope="module")
def node(module_cluster):
    node = start_with_admin(module_cluster)
    node.keys = {name: node.add_user(name, *rights.split()).key for name, rights in RIGHTS.items()}
    node.keys["admin"] = module_cluster.admin.key
    return node


def send(node, method, path, body=None, user="admin", headers=JSON):
    reply = node.call(path, body, headers, key=node.keys.get(user), method=method)
    return reply.status, reply.json()


def ok(node, method, path, body=None, user="admin"):
    status, reply = send(node, method, path, body, user)
    assert status == 200, reply
    return reply


def append(node, stream, lines):
    assert node.call(f"/v1/streams/{stream}/records?key=k", b"line\n" * lines,
                     key=node.cluster.admin.key).status == 200


def test_each_request_needs_its_permission_and_its_origin(node):
    append(node, "m-app", 3)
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
        assert send(node, method, path, body, None)[0] == 401, (method, path)
        for user in RIGHTS.keys() - {allowed}:
            assert send(node, method, path, body, user)[0] == 403, (method, path, user)
        for foreign in {"Origin": "https://evil.example"}, {"Sec-Fetch-Site": "cross-site"}:
            assert send(node, method, path, body, allowed, JSON | foreign)[0] == 403, (method, path)
        if body is not None:
            plain = {"Content-Type": "text/plain"}
            assert send(node, method, path, body, allowed, plain)[0] == 415, (method, path)
        ok(node, method, path, body, allowed)
    # The only node cannot be drained, but only an administrator learns that.
    assert [send(node, "PUT", "/v1/nodes/1/drain", user=user)[0]
            for user in ("manager", "admin")] == [403, 400]
    for user in RIGHTS:
        assert send(node, "PATCH", f"/v1/users/{user}", {"permissions": [{"permission": "admin"}]},
                    user)[0] == 403
        assert send(node, "POST", f"/v1/users/{user}/keys", {}, user)[0] == 403


def test_lists_show_only_what_the_user_may_see(node):
    append(node, "secret", 1)
    ok(node, "POST", "/v1/consumers/secret/seek", {"stream": "secret", "from": "end"})
    for path in "/v1/consumers", "/v1/streams?names", "/v1/streams?sort=bytes&limit=9&match=*":
        assert "secret" in json.dumps(ok(node, "GET", path))
        assert "secret" not in json.dumps(ok(node, "GET", path, user="outsider"))
    for name in "secret", "missing":
        assert send(node, "GET", f"/v1/streams?only={name}", user="outsider")[0] == 403
    assert [user["name"] for user in ok(node, "GET", "/v1/users", user="manager")["users"]] == \
        ["manager"]
    assert "ada" not in \
        json.dumps(ok(node, "GET", "/v1/cluster?resources", user="outsider")["nodes"][0]["pools"])
    me = ok(node, "GET", "/v1/whoami", user="manager")
    assert (me["user"], me["admin"], me["permissions"]) == \
        ("manager", False, [{"permission": "manage", "names": "m-*"}])


def test_stream_list_is_filtered_sorted_and_paged(node):
    for name, lines in ("p-a", 1), ("p-b", 90), ("p-c", 30):
        append(node, name, lines)
    page = ok(node, "GET", "/v1/streams?match=p-*&sort=bytes&offset=1&limit=1&counters")
    assert (page["total"], [(one["name"], one["appended_records"]) for one in page["streams"]]) == \
        (3, [("p-c", 30)])
    assert page["streams"][0] in node.logctl_json("streams", "ls")
    assert ok(node, "GET", "/v1/streams?match=p-*&offset=7")["streams"] == []
    named = ok(node, "GET", "/v1/streams?only=p-b,p-none&counters")
    assert [(one["name"], one["appended_records"]) for one in named["streams"]] == [("p-b", 90)]
    ok(node, "DELETE", "/v1/streams/p-b")
    names = ok(node, "GET", "/v1/streams?names&match=p-*")
    assert names["streams"] == ["p-a", "p-c"]
    assert names["epoch"] > named["epoch"]
    # The node has cached the deleted stream.
    append(node, "p-b", 1)


def test_patch_changes_only_the_given_members(node):
    ok(node, "PUT", "/v1/streams/kept", {"retention": "3d", "retention_bytes": "1GiB"})
    stream = ok(node, "PATCH", "/v1/streams/kept", {"retention": "forever"})
    assert (stream.get("retention_ms"), stream["retention_bytes"]) == (None, 1 << 30)
    rules = [{"permission": "read", "names": "a*"}]
    ok(node, "POST", "/v1/users",
       {"name": "kept", "permissions": rules, "write_rate": "1MiB/s", "max_shards": 5})
    ok(node, "PATCH", "/v1/users/kept", {"write_rate": None, "read_rate": "2MiB/s"})
    user = ok(node, "GET", "/v1/users")["users"]
    user, = (one for one in user if one["name"] == "kept")
    assert [user.get(name) for name in ("permissions", "write_bytes_per_second",
                                        "read_bytes_per_second", "max_shards")] == \
        [rules, None, 2 << 20, 5]


def test_patch_accepts_what_get_returns_and_null_removes_a_limit(node):
    limits = {"retention_ms": 1500, "retention_bytes": 1 << 30, "evict_after_ms": 0}
    quotas = {"write_bytes_per_second": 1000, "read_bytes_per_second": 1 << 40,
              "search_cpu_percent": 50}
    ok(node, "PUT", "/v1/streams/limited", {})
    ok(node, "POST", "/v1/users", {"name": "limited"})
    for path, members, removed in [
            ("/v1/streams/limited", limits, limits),
            ("/v1/streams/limited", limits, ("retention", "retention_bytes", "evict")),
            ("/v1/users/limited", quotas, quotas)]:
        changed = ok(node, "PATCH", path, members)
        assert {name: changed[name] for name in members} == members
        assert ok(node, "PATCH", path, dict.fromkeys(removed)).keys() & members.keys() == set()


def test_new_key_works_and_is_not_cached(node, admin):
    reply = node.call("/v1/users", '{"name":"fresh"}', JSON, key=admin)
    made = reply.json()
    assert reply.headers["Cache-Control"] == "no-store"
    assert re.search(f"^lignum://fresh:{made['key']}@{node.endpoint}/.{{43}}$",
                     made["connection_string"])
    assert node.call("/v1/streams", key=made["key"]).status == 200
    ok(node, "DELETE", "/v1/users/fresh/keys/1")
    assert node.call("/v1/streams", key=made["key"]).status == 401


def test_seek_takes_each_kind_of_position(node):
    ok(node, "PUT", "/v1/streams/sought", {"shard_count": 1})
    append(node, "sought", 10)
    path = "/v1/consumers/-{}?name=..%2Fa"
    previous = {}
    for position, offset in [({"from": "end"}, 10), ({"from": "start"}, 0),
                             ({"last": 3}, 7), ({"since": "1h"}, 0), ({"shard": 0, "from": 4}, 4),
                             ({"from": "end", "dry_run": True}, 10)]:
        reply = ok(node, "POST", path.format("/seek"), {"stream": "sought"} | position)
        assert reply == {"offsets": [{"stream": "sought", "shard": 0, "offset": offset} | previous]}
        previous = {"previous_offset": offset}
    group = ok(node, "GET", path.format(""))
    assert (group["name"], group["lag_records"]) == ("../a", 6)


def test_mistakes_are_explained(node):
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
            ("POST", "/v1/users",
             {"name": "a", "permissions": ["admin"]}, "must be a list such as"),
            ("POST", "/v1/users", {"name": "a", "write_rate": "fast"}, "write_rate: "),
            ("POST", seek, {"stream": "a"}, "one of from, since and last"),
            ("POST", seek,
             {"stream": "a", "from": "end", "last": 1}, "one of from, since and last"),
            ("POST", seek, {"stream": "a", "from": 5}, "add the member shard"),
            ("POST", seek, {"stream": "a", "from": "end", "dry_run": "true"}, "true or false"),
            ("DELETE", "/v1/consumers/g?name=h", None, "name"),
            ("DELETE", "/v1/consumers/-?name=", None, "needs a name"),
            ("DELETE", "/v1/streams/a?dry_run=true", None, "dry_run"),
            ("GET", "/v1/streams?only=" + "a," * 300, None, "at most 256")]:
        status, reply = send(node, method, path, body)
        assert (status, reply.get("code")) == (400, "invalid_argument"), (path, body, reply)
        assert message in reply["error"]


def test_files_of_the_web_ui_are_public_and_revalidated(node):
    script = node.call("/ui/app/main.js")
    assert (script.status, script.headers["Content-Type"]) == \
        (200, "text/javascript; charset=utf-8")
    etag = script.headers["ETag"]
    for tag, status in (etag, 304), ("W/" + etag, 304), ('"old"', 200):
        assert node.call("/ui/app/main.js", headers={"If-None-Match": tag}).status == status
    for path in "/ui/app/none.js", "/ui/../page.cc":
        assert node.call(path).status == 404
    assert "unsafe" not in node.call("/").headers["Content-Security-Policy"]
