#!/usr/bin/env -S python3 -B
"""Every listing of logctl, HTTP, Loki, Kafka and the metrics, compared with a permission model.

    tests/e2e/security/list_permissions_test.py build/dev/bin

Each user has exactly one rule. A listing must equal the model: nothing foreign, nothing missing.
"""

import json
import re
import time
import urllib.error
import urllib.parse

from node_case import NodeCase, main
from tests.harness.kafka import Admin

# Some names are prefixes of others, and consumer groups share names with streams.
STREAMS = {"shop", "shop-eu", "shopping", "bank", "__heartbeat"}
INTERNAL = {"__audit", "__consumer_offsets"}
# The stream in which each consumer group has offsets.
GROUPS = {"shop": "bank", "shop-eu": "shop-eu", "bank": "shop", "__mirror": "shopping"}
RULES = [("admin", None), ("read", "shop"), ("read", "shop-*"), ("read", "*"), ("read", "__*"),
         ("read", "nothing"), ("write", "shop*"), ("manage", "bank"), ("group", "shop"),
         ("group", "*")]


class User:
    """A login, and the model of what it may see."""

    def __init__(self, name, right, names):
        self.name, self.right, self.names = name, right, names
        self.login = self.key = self.kafka = None

    def covered(self, candidates, *rights):
        if self.right == "admin":
            return set(candidates)
        if self.right not in rights:
            return set()
        pattern = re.escape(self.names).replace(r"\*", ".*")
        return {name for name in candidates if re.fullmatch(pattern, name)}

    def visible(self):
        return self.covered(STREAMS, "read", "write", "manage")

    def topics(self):
        return self.visible() | self.covered(INTERNAL)

    def readable(self):
        return self.covered(STREAMS, "read")

    def groups(self):
        return self.covered(GROUPS, "group")


class Lists(NodeCase):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.begun = int(time.time()) - 60
        for stream in STREAMS:
            cls.logctl("streams", "create", stream, "--shards", "1")
            cls.logctl("append", stream, "-F", f"origin={stream}", "-F", f"only_{len(stream)}_"
                       f"{stream[-1]}=1", stdin=f"record of {stream}\n")
        for group, stream in GROUPS.items():
            cls.logctl("consumers", "seek", group, stream, "--from", "start")
        authority = cls.directory / "ca.pem"
        authority.write_text(cls.logctl("cluster", "certificate"))
        cls.users = [User(f"user{i}", *rule) for i, rule in enumerate(RULES)]
        for user in cls.users:
            line = cls.logctl("users", "add", user.name, f"--{user.right}",
                              *filter(None, [user.names]))
            user.login = cls.directory / user.name
            user.login.touch(0o600)
            user.login.write_text(line)
            user.key = re.search(r":([^:@]+)@", line)[1]
            user.kafka = Admin(cls.node.endpoint, user.name, user.key, authority)
            cls.addClassCleanup(user.kafka.file.close)

    def check(self, listing, model):
        for user in self.users:
            with self.subTest(right=user.right, names=user.names):
                self.assertEqual(sorted(listing(user)), sorted(model(user)))

    def column(self, user, member, *words):
        return [row[member] for row in self.logctl_json(*words, login=user.login)]

    def get(self, user, path):
        return self.node.request(path, headers={"Authorization": f"Bearer {user.key}"})

    def get_all(self, user, path):
        """For the pattern '*', which is an error if it matches no stream."""
        try:
            return self.get(user, path)
        except urllib.error.HTTPError as error:
            self.assertIn(error.code, (403, 404))
            return ""

    def loki(self, user, path, **parameters):
        parameters |= {"start": self.begun, "end": int(time.time()) + 60}
        return json.loads(self.get(user, f"/loki/api/v1/{path}?{urllib.parse.urlencode(parameters)}"))

    def test_logctl_streams(self):
        self.check(lambda user: self.column(user, "name", "streams", "ls"), User.visible)

    def test_logctl_read(self):
        self.check(lambda user: re.findall(r"record of (\S+)", self.run_logctl(
            "read", "*", login=user.login).stdout), User.readable)

    def test_logctl_shards(self):
        def busy_streams(user):
            # Only shards with appends in the last ten seconds are listed.
            return {row["stream"] for row in self.logctl_json("shards", "ls", login=user.login)}
        for user in self.users:
            with self.subTest(right=user.right, names=user.names):
                before = busy_streams(self.users[0])
                listed = busy_streams(user)
                after = busy_streams(self.users[0])
                self.assertLessEqual(listed, user.topics())
                self.assertLessEqual(before & after & user.visible(), listed)

    def test_logctl_consumers(self):
        # Without a permission on its streams, a group is listed, but its lag is an error.
        self.check(lambda user: [json.loads(line)["name"] for line in self.run_logctl(
            "consumers", "ls", "-o", "json", login=user.login).stdout.splitlines()], User.groups)

    def test_logctl_users(self):
        self.check(lambda user: self.column(user, "name", "users", "ls"),
                   lambda user: {user.name} | user.covered(each.name for each in self.users))

    def test_http_streams(self):
        for path in ("/v1/streams", "/v1/streams?counters=true"):
            self.check(lambda user: [stream["name"] for stream in
                                     json.loads(self.get(user, path))["streams"]], User.visible)

    def test_http_records(self):
        self.check(lambda user: re.findall(r'"record of ([^"]+)', self.get_all(
            user, "/v1/streams/*/records")), User.readable)

    def test_http_counts(self):
        self.check(lambda user: re.findall(r'"value":"([^"]+)', self.get_all(
            user, "/v1/streams/*/counts?by=origin")), User.readable)

    def test_loki_label_values(self):
        for label in ("stream", "origin"):
            self.check(lambda user: self.loki(user, f"label/{label}/values").get("data") or [],
                       User.readable)

    def test_loki_label_names(self):
        self.check(lambda user: [name for name in self.loki(user, "labels").get("data") or []
                                 if name.startswith("only_")],
                   lambda user: {f"only_{len(name)}_{name[-1]}" for name in user.readable()})

    def test_loki_series(self):
        self.check(lambda user: {series["stream"] for series in self.loki(
            user, "series", **{"match[]": '{stream=~".+"}'})["data"]}, User.readable)

    def test_loki_lines(self):
        self.check(lambda user: [line[1].removeprefix("record of ") for stream in self.loki(
            user, "query_range", query='{stream=~".+"}')["data"]["result"]
            for line in stream["values"]], User.readable)

    def test_loki_volume(self):
        self.check(lambda user: [series["metric"]["stream"] for series in self.loki(
            user, "index/volume", query='{stream=~".+"}')["data"]["result"]], User.readable)

    def test_metrics_of_consumer_groups(self):
        self.wait_until(lambda: "consumer_lag_known 1" in self.get(self.users[0], "/metrics"),
                        "the lags are known")
        for metric in ("consumer_members", "consumer_lag_records", "consumer_lag_seconds"):
            self.check(lambda user: re.findall(metric + r'\{consumer_group="([^"]+)"',
                                               self.get(user, "/metrics")), User.groups)
        self.check(lambda user: set(re.findall(r'stream="([^"]+)"', self.get(user, "/metrics"))),
                   lambda user: {GROUPS[group] for group in user.groups()} & user.visible())

    def test_kafka_metadata(self):
        self.check(lambda user: user.kafka.metadata(), User.topics)

    def test_kafka_log_dirs(self):
        everything = {topic: [0] for topic in STREAMS | INTERNAL}
        for wanted in (None, everything):
            self.check(lambda user: {topic for topic, _ in user.kafka.log_dirs(wanted)}, User.topics)

    def test_kafka_settings(self):
        self.check(lambda user: filter(user.kafka.settings, STREAMS | INTERNAL), User.topics)

    def test_kafka_groups(self):
        self.check(lambda user: user.kafka.groups(), User.groups)

    def test_kafka_committed_offsets(self):
        # They need permissions on both the group and the topic, which only the administrator has.
        for group, stream in GROUPS.items():
            self.check(lambda user: user.kafka.committed_topics(group),
                       lambda user: user.covered({stream}))


if __name__ == "__main__":
    main()
