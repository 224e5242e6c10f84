"""Stream policies, saved searches, and the alerts that colleagues can open, on a real node."""

import json
import random
import re

import pytest

from tests.e2e.alerts.alerting import append, hook, refused, restored_copy, status_of
from tests.harness import wait_until
from tests.harness.kafka import DELETE, connect
from tests.harness.loki import FORM

DAY_MS = 86_400_000


def settings(node, name):
    [stream] = node.logctl_json("streams", "describe", name)
    return stream["shard_count"], stream.get("retention_ms")


class TestWithoutUsers:
    def test_policies_apply_to_new_streams_of_every_creator(self, node):
        node.logctl("streams", "create", "k8s-old")
        node.logctl("policies", "add", "k8s-*", "--retention", "1d", "--shards", "2",
                    "--evict", "after:1h")
        node.logctl("policies", "add", "k8s-shop*", "--retention", "2d", "--shards", "5")
        node.logctl("policies", "set", "k8s-shop*", "--retention", "30d", "--shards", "")
        assert re.search(r"k8s-shop\* +- +30d", node.logctl("policies", "ls"))
        append(node, "k8s-shop", {"msg": "x"})
        node.call("/v1/streams/k8s-http/records", b"x\n", FORM).ok()
        node.logctl("streams", "create", "k8s-own", "--retention", "forever")
        node.logctl("streams", "create", "k8s-table", "--compact")
        kafka = connect(node)
        assert kafka.create("k8s-topic", {}, partitions=-1)[0] == 0
        assert kafka.create("k8s-kept", {"retention.ms": "-1"})[0] == 0
        wanted = {"old": (4, 7 * DAY_MS), "shop": (2, 30 * DAY_MS), "http": (2, DAY_MS),
                  "own": (2, None),
                  "table": (2, None), "topic": (2, DAY_MS), "kept": (1, None)}
        assert {name: settings(node, "k8s-" + name) for name in wanted} == wanted

    def test_kafka_resets_a_retention_to_that_of_the_policy(self, node):
        kafka = connect(node)
        kafka.create("brief-old", {})
        node.logctl("policies", "add", "brief-*", "--retention", "1d", "--retention-bytes", "1GiB")
        node.logctl("policies", "add", "year-*", "--retention", "365d")
        kafka.create("brief-new", {})
        kafka.create("year-new", {})
        kafka.create("year-own", {"retention.ms": str(7 * DAY_MS)})
        for topic, days in {"brief-old": 7, "brief-new": 1, "year-new": 365,
                            "year-own": 365}.items():
            assert kafka.replace(topic, {"max.message.bytes": "5000"})[0] == 0
            assert settings(node, topic) == (1, days * DAY_MS), topic
            # A tool that reconciles topics deletes the overrides that it does not know.
            assert kafka.change(topic, ("retention.ms", DELETE, None))[0] == 0
            assert settings(node, topic) == (1, days * DAY_MS), topic

    def test_kafka_does_not_apply_a_later_policy_to_an_existing_topic(self, node):
        kafka = connect(node)
        node.logctl("policies", "add", "ledger*", "--retention", "365d")
        kafka.create("ledger-eu", {})
        node.logctl("policies", "add", "ledger-*", "--retention", "1d")
        assert kafka.own_settings("ledger-eu") == {"retention.ms": str(365 * DAY_MS)}
        assert kafka.replace("ledger-eu", {"max.message.bytes": "5000"})[0] == 0
        assert settings(node, "ledger-eu") == (1, 365 * DAY_MS)

    def test_kafka_keeps_the_retention_of_a_removed_policy(self, node):
        kafka = connect(node)
        node.logctl("policies", "add", "orphan*", "--retention", "365d")
        kafka.create("orphan", {})
        node.logctl("policies", "rm", "orphan*", "--yes")
        assert kafka.replace("orphan", {"max.message.bytes": "5000"})[0] == 0
        assert settings(node, "orphan") == (1, 365 * DAY_MS)

    def test_policy_never_shortens_the_retention_of_a_topic_with_state(self, node):
        kafka = connect(node)
        node.logctl("policies", "add", "state-*", "--retention", "1d", "--retention-bytes", "1GiB")
        node.logctl("policies", "add", "state-long*", "--retention", "30d")
        both = {"cleanup.policy": "compact,delete"}
        for topic, initial, days in ("state-short", both, 7), ("state-later", {}, 7), ("state-long",
                                                                                       both, 30):
            kafka.create(topic, initial | {"retention.ms": "-1", "retention.bytes": "-1"})
            assert kafka.replace(topic, both)[0] == 0
            assert settings(node, topic) == (1, days * DAY_MS), topic
            assert kafka.settings(topic)["retention.bytes"][0] == "-1", topic
            kafka.create(topic + "-new", both)
            assert settings(node, topic + "-new") == (1, days * DAY_MS), topic

    def test_documents_survive_a_restart_and_a_restore(self, node, cluster):
        node.logctl("policies", "add", "kept*", "--shards", "3")
        node.logctl("searches", "add", "kept", "*", "panic")
        rule = {"name": "kept", "streams": ["kept"], "query": "x", "drop": True}
        node.call("/v1/ingest_rules", rule).ok()

        def documents(node):
            return [node.get("/v1/" + kind)[kind]
                    for kind in ("policies", "searches", "ingest_rules")]

        before = documents(node)
        assert all(before)
        copy = restored_copy(node, cluster)
        node.stop()
        node.start()
        assert [documents(node), documents(copy)] == [before, before]


class TestTeam:
    @pytest.fixture(scope="class")
    @classmethod
    def node(cls, node):
        node.add_admin()
        return node

    def test_colleague_views_an_alert_but_cannot_change_it(self, node):
        keys = {name: node.add_user(name, "--read", names).key for name, names in
                dict(owner="shop-*", ben="shop*", partial="shop-web", pager="other",
                     all="*").items()}
        append(node, "shop-web", {"msg": "x"})
        node.logctl("alerts", "add", "errors", "shop-*", "--owner", "owner", "--viewers", "pager")
        node.logctl("alerts", "add", "loki", "--logql", 'sum(rate({app="a"}[5m])) > 1')

        def audience(rule):
            """Returns the users who see the rule, with a + after those who may change it."""
            found, path = [], "/v1/alerts/" + rule
            for name, key in keys.items():
                reply = node.call(path, key=key)
                status, body = reply.status, reply.json()
                listed = [each["name"] for each in node.call("/v1/alerts", key=key).json()["rules"]]
                assert status == (200 if rule in listed else 404)
                assert node.call(path + "/history", key=key).status == status
                changes = 403 if status == 200 and not body["editable"] else status
                assert node.call(path, {"mute": "1h"}, key=key, method="PATCH").status == changes
                if changes != 200:
                    assert node.call(path, key=key, method="DELETE").status == changes
                if status == 200:
                    found.append(name + "+" * body["editable"])
            return found

        assert audience("errors") == ["owner+", "ben", "pager", "all"]
        assert audience("loki") == ["all"]
        node.logctl("users", "set", "ben", "--revoke", "read shop*")
        node.logctl("alerts", "set", "errors", "--owner", "all", "--viewers", "")
        assert audience("errors") == ["owner", "all+"]
        refused(node, 2, "no user or role", "alerts", "set", "errors", "--viewers", "nobody")

    def test_rule_with_an_audience_gets_no_new_owner_by_accident(self, node, receiver):
        node.add_user("mallory", "--read", "bait")
        node.add_user("boss", "--admin")
        append(node, "bait", {"msg": "x"})
        for name, value in ("viewers", "mallory"), ("samples", "3"), ("notify",
                                                                      hook(node, receiver, "hers")):
            node.logctl("alerts", "add", name, "bait*", "--owner", "mallory", "--" + name, value)
            refused(node, 2, "name the owner", "alerts", "set", name, "--query", "x")
            node.logctl("alerts", "set", name, "--above", "5")
            node.logctl("alerts", "set", name, "--query", "x", "--owner", "mallory")
            node.logctl("alerts", "set", name, "--owner", "boss", "--" + name, value)
            node.logctl("alerts", "set", name, "--query", "y")
            [rule] = node.logctl_json("alerts", "describe", name)
            assert (rule["owner"], bool(rule[name])) == ("boss", True)
            node.logctl("alerts", "rm", name, "--yes")

    def test_logql_rule_needs_the_stream_that_its_selector_names(self, node):
        node.add_user("outsider", "--read", "rota")
        for stream in "rota", "ledger":
            append(node, stream, {"msg": "x"})
        add = ("alerts", "add", "ledger", "--every", "1s", "--logql")
        named = 'sum(rate({stream="ledger"}[5s])) > 9'
        denial = "'outsider' may not read ledger; to match a pushed label"
        refused(node, 4, denial, *add, named, "--owner", "outsider")
        node.logctl(*add, named)
        refused(node, 4, denial, "alerts", "set", "ledger", "--owner", "outsider")
        node.logctl("alerts", "set", "ledger", "--logql", named.replace("ledger", "legder"))
        refused(node, 3, "or you may not read it", "alerts", "test", "ledger")
        reason = "'legder' does not exist"
        wait_until(lambda: reason in (status_of(node, "ledger").get("error") or ""), "it fails")
        node.logctl("alerts", "set", "ledger", "--owner", "outsider",
                    "--logql", 'sum(rate({} | stream="ledger" [5s])) > 9')
        wait_until(lambda: status_of(node, "ledger")["state"] == "ok", "the label filter works")
        node.logctl("alerts", "rm", "ledger", "--yes")

    @pytest.mark.slow
    def test_transferred_rule_equals_one_that_its_new_owner_has_created(self, node, cluster,
                                                                        receiver):
        old_key = node.add_user("giver").key
        node.add_user("heir", "--read", "*")
        key = node.add_user("notary", "--admin").key
        pager, file = hook(node, receiver, "inherited"), cluster.directory / "rules.yaml"
        logql = 'sum(rate({app="a"}[5m])) > 1'
        choices = {"viewers": ["giver"], "notify": [pager], "samples": 3, "paused": True,
                   "mute": "1h"}

        def transfer(way, name, members):
            flags = ["--owner", members["owner"]] + ["--notify", pager] * ("notify" in members)
            file.write_text(json.dumps({"alerts": [{"name": name, "logql": logql, **members}]}
                                       if way == "apply" else
                                       {"groups": [{"name": "g",
                                                    "rules": [{"alert": name, "expr": logql}]}]}))
            if way == "http":
                assert node.call("/v1/alerts/" + name, members, key=key,
                                 method="PATCH").status == 200
                return
            warning = "has no receivers" if way in ("set",
                                                    "import") and "notify" not in members else ""
            refused(node, 0, warning, *{"set": ["alerts", "set", name, *flags],
                                        "import": ["alerts", "import", file, "--replace", *flags],
                                        "apply": ["apply", "-f", file],
                                        "loki": ["apply", "-f", file, *flags]}[way])

        rng = random.Random(1)
        for number, way in enumerate(["http", "set", "import", "apply", "loki"] * 5):
            chosen = dict(rng.sample(list(choices.items()), rng.randint(2, 5)))
            members = {"owner": rng.choice(["heir", "notary"]),
                       **rng.choice([{}, {"notify": [pager]}])}
            results = []
            for name, first, creator in (f"given{number}", chosen, old_key), (f"own{number}",
                                                                              members, key):
                assert node.call("/v1/alerts", {"name": name, "logql": logql, **first},
                                 key=creator).status == 200
                transfer(way, name, members)
                rule = node.call("/v1/alerts/" + name, key=key).json()
                results.append(rule | {"name": None, "status": rule["status"]["muted_until"]})
                node.call("/v1/alerts/" + name, key=key, method="DELETE")
            assert results[0] == results[1], (way, chosen)

    def test_transferred_metric_keeps_neither_audience_nor_totals(self, node):
        node.add_user("counter", "--read", "counted")
        append(node, "counted", {"msg": "x"})
        node.logctl("metrics", "add", "hosts_seen", "counted", "host:* | stats count() by host",
                    "--every", "1s", "--owner", "counter", "--viewers", "counter")

        def counts(host):
            append(node, "counted", {"msg": "x", "host": host})
            return host in node.logctl("metrics", "describe", "hosts_seen")

        wait_until(lambda: counts("earlier"), "it counts")
        wait_until(lambda: counts("between"), "it has counted all earlier records")
        node.logctl("metrics", "set", "hosts_seen", "--owner", "ada")
        wait_until(lambda: counts("afterwards"), "it counts again")
        assert not re.search("earlier|counter", node.logctl("metrics", "describe", "hosts_seen"))

    def test_viewer_sees_no_labels_from_the_former_streams_of_a_rule(self, node):
        eve = node.add_user("eve", "--read", "open")
        append(node, "open", {"msg": "x", "host": "public"})
        append(node, "closed", {"msg": "x", "host": "hunter2"})
        node.logctl("alerts", "add", "hosts", "open,closed", "| stats count() by host",
                    "--every", "1s")
        wait_until(lambda: status_of(node, "hosts")["firing_count"] == 2, "it fires")
        node.logctl("alerts", "set", "hosts", "--streams", "open")
        assert "hunter2" not in node.logctl("alerts", "describe", "hosts", login=eve)
        wait_until(lambda: "public" in node.logctl("alerts", "history", "hosts", login=eve),
                   "it fires again")
        assert "hunter2" not in node.logctl("alerts", "history", "hosts", login=eve)

    def test_search_runs_with_the_permissions_of_its_reader(self, node):
        ann = node.add_user("ann", "--read", "web-*")
        bob = node.add_user("bob", "--read", "web-a")
        for name in "a", "b":
            append(node, "web-" + name, {"msg": "slow " + name, "ms": 900, "pod": name},
                   {"msg": "fast", "ms": 1})
        node.logctl("searches", "add", "slow", "web-*", "ms>500 -hunter2", "-S", "1h",
                    "--columns", "pod", login=ann)

        def read(login, *words):
            return node.logctl("read", "--search", "slow", "-o", "cat", *words,
                               login=login).splitlines()

        assert sorted(read(ann)) == ["slow a", "slow b"]
        assert [read(ann, "pod=b"), read(ann, "web-a"), read(ann, "-U", "1h")] == [["slow b"],
                                                                                   ["slow a"], []]
        assert len(node.logctl_json("read", "--search", "slow", "| top pod", login=ann)) == 2
        node.logctl("searches", "add", "pods", "web-*", "pod=*", login=ann)
        assert node.logctl("read", "--search", "pods", "pod=b", "-o", "cat",
                           login=ann) == "slow b\n"
        node.logctl("searches", "rm", "pods", "--yes", login=ann)
        refused(node, 3, "does not exist", "read", "--search", "ann/slow", login=bob)
        node.logctl("searches", "set", "slow", "--viewers", "bob", login=ann)
        assert read(bob) == ["slow a"]
        assert node.call("/v1/searches/ann/slow", key=bob.key).json()["columns"] == ["pod"]
        refused(node, 4, "only its owner", "searches", "rm", "slow", "--yes", login=bob)
        refused(node, 2, "query", "searches", "add", "slow", "web-a", "(hunter2", login=bob)
        node.logctl("searches", "add", "slow", "web-a", login=bob)
        assert sorted(read(ann)) == ["slow a", "slow b"]
        assert sorted(read(bob)) == ["fast", "slow a"]
        refused(node, 2, "ann/slow, bob/slow", "read", "--search", "slow")
        node.logctl("users", "rm", "ann", "--yes")
        assert [each["id"] for each in node.logctl_json("searches", "ls")] == ["bob/slow"]
        wait_until(lambda: "a setting is invalid" in node.logctl("audit"), "the failure is audited")
        assert "hunter2" not in node.logctl("audit")
