"""Every listing of logctl, HTTP, Loki, Kafka and the metrics, compared with a permission model.

Each user has exactly one rule. A listing must equal the model: nothing foreign, nothing missing.
"""

import json
import re
import time

import pytest

from tests.harness import wait_until
from tests.harness.kafka import connect

# Some names are prefixes of others, and consumer groups share names with streams.
STREAMS = {"shop", "shop-eu", "shopping", "bank", "__heartbeat"}
INTERNAL = {"__audit", "__consumer_offsets"}
# The stream in which each consumer group has offsets.
GROUPS = {"shop": "bank", "shop-eu": "shop-eu", "bank": "shop", "__mirror": "shopping"}
RULES = [("admin", None), ("read", "shop"), ("read", "shop-*"), ("read", "*"), ("read", "__*"),
         ("read", "nothing"), ("write", "shop*"), ("manage", "bank"), ("group", "shop"),
         ("group", "*")]
BEGUN = int(time.time()) - 60


class User:
    """A user's clients, and the model of what they may see."""

    def __init__(self, node, name, right, names):
        self.node, self.name, self.right, self.names = node, name, right, names
        self.login = node.add_user(name, f"--{right}", *filter(None, [names]))
        self.kafka = connect(node, self.login)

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

    def column(self, member, *words):
        return [row[member] for row in self.node.logctl_json(*words, login=self.login)]

    def printed(self, *words):
        """Returns the output of logctl, even if it fails."""
        return self.node.run_logctl(*words, login=self.login).stdout

    def get(self, path):
        return self.node.call(path, key=self.login.key).ok().text

    def get_all(self, path):
        """For the pattern '*', which is an error if it matches no stream."""
        reply = self.node.call(path, key=self.login.key)
        return "" if reply.status in (403, 404) else reply.ok().text

    def loki(self, path, **parameters):
        return self.node.get(f"/loki/api/v1/{path}", self.login.key, start=BEGUN,
                             end=int(time.time()) + 60, **parameters)


@pytest.fixture(scope="module")
def users(module_cluster):
    node = module_cluster.start_node("--groups", "2")
    for stream in STREAMS:
        node.logctl("streams", "create", stream, "--shards", "1")
        node.logctl("append", stream, "-F", f"origin={stream}",
                    "-F", f"only_{len(stream)}_{stream[-1]}=1", stdin=f"record of {stream}\n")
    for group, stream in GROUPS.items():
        node.logctl("consumers", "seek", group, stream, "--from", "start")
    return [User(node, f"user{i}", *rule) for i, rule in enumerate(RULES)]


def check(users, listing, model):
    for user in users:
        assert sorted(listing(user)) == sorted(model(user)), (user.right, user.names)


def test_logctl_streams(users):
    check(users, lambda user: user.column("name", "streams", "ls"), User.visible)


def test_logctl_read(users):
    check(users, lambda user: re.findall(r"record of (\S+)", user.printed("read", "*")),
          User.readable)


def test_logctl_shards(users):
    def busy_streams(user):
        # Only shards with appends in the last ten seconds are listed.
        return set(user.column("stream", "shards", "ls"))
    for user in users:
        before = busy_streams(users[0])
        listed = busy_streams(user)
        after = busy_streams(users[0])
        assert listed <= user.topics(), (user.right, user.names)
        assert before & after & user.visible() <= listed, (user.right, user.names)


def test_logctl_consumers(users):
    # Without a permission on its streams, a group is listed, but its lag is an error.
    check(users, lambda user: [json.loads(line)["name"] for line in user.printed(
        "consumers", "ls", "-o", "json").splitlines()], User.groups)


def test_logctl_users(users):
    check(users, lambda user: user.column("name", "users", "ls"),
          lambda user: {user.name} | user.covered(each.name for each in users))


def test_http_streams(users):
    for path in ("/v1/streams", "/v1/streams?counters=true"):
        check(users, lambda user:
              [stream["name"] for stream in json.loads(user.get(path))["streams"]], User.visible)


def test_http_records(users):
    check(users, lambda user: re.findall(r'"record of ([^"]+)',
                                         user.get_all("/v1/streams/*/records")), User.readable)


def test_http_counts(users):
    check(users, lambda user: re.findall(
        r'"value":"([^"]+)', user.get_all("/v1/streams/*/counts?by=origin")), User.readable)


def test_loki_label_values(users):
    for label in ("stream", "origin"):
        check(users, lambda user: user.loki(f"label/{label}/values").get("data") or [],
              User.readable)


def test_loki_label_names(users):
    check(users, lambda user: [name for name in user.loki("labels").get("data") or []
                               if name.startswith("only_")],
          lambda user: {f"only_{len(name)}_{name[-1]}" for name in user.readable()})


def test_loki_series(users):
    check(users, lambda user: {series["stream"] for series in user.loki(
        "series", **{"match[]": '{stream=~".+"}'})["data"]}, User.readable)


def test_loki_lines(users):
    check(users, lambda user: [line[1].removeprefix("record of ") for stream in user.loki(
        "query_range", query='{stream=~".+"}')["data"]["result"] for line in stream["values"]],
          User.readable)


def test_loki_volume(users):
    check(users, lambda user: [series["metric"]["stream"] for series in user.loki(
        "index/volume", query='{stream=~".+"}')["data"]["result"]], User.readable)


def test_metrics_of_consumer_groups(users):
    wait_until(lambda: "consumer_lag_known 1" in users[0].get("/metrics"),
               "the lags are known")
    for metric in ("consumer_members", "consumer_lag_records", "consumer_lag_seconds"):
        check(users, lambda user: re.findall(metric + r'\{consumer_group="([^"]+)"',
                                             user.get("/metrics")), User.groups)
    check(users, lambda user: set(re.findall(r'stream="([^"]+)"', user.get("/metrics"))),
          lambda user: {GROUPS[group] for group in user.groups()} & user.visible())


def test_kafka_metadata(users):
    check(users, lambda user: user.kafka.metadata(), User.topics)


def test_kafka_log_dirs(users):
    everything = {topic: [0] for topic in STREAMS | INTERNAL}
    for wanted in (None, everything):
        check(users, lambda user: {topic for topic, _ in user.kafka.log_dirs(wanted)}, User.topics)


def test_kafka_settings(users):
    check(users, lambda user: filter(user.kafka.settings, STREAMS | INTERNAL), User.topics)


def test_kafka_groups(users):
    check(users, lambda user: user.kafka.groups(), User.groups)


def test_kafka_committed_offsets(users):
    # They need permissions on both the group and the topic, which only the administrator has.
    for group, stream in GROUPS.items():
        check(users, lambda user: user.kafka.committed_topics(group),
              lambda user: user.covered({stream}))
