#!/usr/bin/env -S python3 -B
"""Stream policies, saved searches, and the alerts that colleagues can open, on a real node.

    tests/e2e/alerts/sharing_test.py build/dev/bin [CLASS...]
"""

import json
import random
import subprocess

from alerts_test import AlertsCase
from node_case import main
from tests.harness.kafka import DELETE, Admin

DAY_MS = 86_400_000


class WithoutUsers(AlertsCase):
    def settings(self, name):
        [stream] = self.logctl_json("streams", "describe", name)
        return stream["shard_count"], stream.get("retention_ms")

    def test_policies_apply_to_new_streams_of_every_creator(self):
        self.logctl("streams", "create", "k8s-old")
        self.logctl("policies", "add", "k8s-*", "--retention", "1d", "--shards", "2", "--evict", "after:1h")
        self.logctl("policies", "add", "k8s-shop*", "--retention", "2d", "--shards", "5")
        self.logctl("policies", "set", "k8s-shop*", "--retention", "30d", "--shards", "")
        self.assertRegex(self.logctl("policies", "ls"), r"k8s-shop\* +- +30d")
        self.append("k8s-shop", {"msg": "x"})
        self.node.request("/v1/streams/k8s-http/records", b"x\n")
        self.logctl("streams", "create", "k8s-own", "--retention", "forever")
        self.logctl("streams", "create", "k8s-table", "--compact")
        kafka = Admin(self.node.endpoint)
        self.assertEqual(kafka.create("k8s-topic", {}, partitions=-1)[0], 0)
        self.assertEqual(kafka.create("k8s-kept", {"retention.ms": "-1"})[0], 0)
        wanted = {"old": (4, 7 * DAY_MS), "shop": (2, 30 * DAY_MS), "http": (2, DAY_MS), "own": (2, None),
                  "table": (2, None), "topic": (2, DAY_MS), "kept": (1, None)}
        self.assertEqual({name: self.settings("k8s-" + name) for name in wanted}, wanted)

    def test_kafka_resets_a_retention_to_that_of_the_policy(self):
        kafka = Admin(self.node.endpoint)
        kafka.create("brief-old", {})
        self.logctl("policies", "add", "brief-*", "--retention", "1d", "--retention-bytes", "1GiB")
        self.logctl("policies", "add", "year-*", "--retention", "365d")
        kafka.create("brief-new", {})
        kafka.create("year-new", {})
        kafka.create("year-own", {"retention.ms": str(7 * DAY_MS)})
        for topic, days in {"brief-old": 7, "brief-new": 1, "year-new": 365, "year-own": 365}.items():
            self.assertEqual(kafka.replace(topic, {"max.message.bytes": "5000"})[0], 0)
            self.assertEqual(self.settings(topic), (1, days * DAY_MS), topic)
            # A tool that reconciles topics deletes the overrides that it does not know.
            self.assertEqual(kafka.change(topic, ("retention.ms", DELETE, None))[0], 0)
            self.assertEqual(self.settings(topic), (1, days * DAY_MS), topic)

    def test_kafka_does_not_apply_a_later_policy_to_an_existing_topic(self):
        kafka = Admin(self.node.endpoint)
        self.logctl("policies", "add", "ledger*", "--retention", "365d")
        kafka.create("ledger-eu", {})
        self.logctl("policies", "add", "ledger-*", "--retention", "1d")
        self.assertEqual(kafka.own_settings("ledger-eu"), {"retention.ms": str(365 * DAY_MS)})
        self.assertEqual(kafka.replace("ledger-eu", {"max.message.bytes": "5000"})[0], 0)
        self.assertEqual(self.settings("ledger-eu"), (1, 365 * DAY_MS))

    def test_kafka_keeps_the_retention_of_a_removed_policy(self):
        kafka = Admin(self.node.endpoint)
        self.logctl("policies", "add", "orphan*", "--retention", "365d")
        kafka.create("orphan", {})
        self.logctl("policies", "rm", "orphan*", "--yes")
        self.assertEqual(kafka.replace("orphan", {"max.message.bytes": "5000"})[0], 0)
        self.assertEqual(self.settings("orphan"), (1, 365 * DAY_MS))

    def test_policy_never_shortens_the_retention_of_a_topic_with_state(self):
        kafka = Admin(self.node.endpoint)
        self.logctl("policies", "add", "state-*", "--retention", "1d", "--retention-bytes", "1GiB")
        self.logctl("policies", "add", "state-long*", "--retention", "30d")
        both = {"cleanup.policy": "compact,delete"}
        for topic, initial, days in ("state-short", both, 7), ("state-later", {}, 7), ("state-long", both, 30):
            kafka.create(topic, initial | {"retention.ms": "-1", "retention.bytes": "-1"})
            self.assertEqual(kafka.replace(topic, both)[0], 0)
            self.assertEqual(self.settings(topic), (1, days * DAY_MS), topic)
            self.assertEqual(kafka.settings(topic)["retention.bytes"][0], "-1", topic)
            kafka.create(topic + "-new", both)
            self.assertEqual(self.settings(topic + "-new"), (1, days * DAY_MS), topic)

    def test_documents_survive_a_restart_and_a_restore(self):
        self.logctl("policies", "add", "kept*", "--shards", "3")
        self.logctl("searches", "add", "kept", "*", "panic")
        self.node.request("/v1/ingest_rules", b'{"name":"kept","streams":["kept"],"query":"x","drop":true}',
                          {"Content-Type": "application/json"})

        def documents(node):
            return [json.loads(node.request("/v1/" + kind))[kind] for kind in ("policies", "searches", "ingest_rules")]

        before = documents(self.node)
        self.assertTrue(all(before))
        self.logctl("backups", "create", self.directory / "backups")
        copy = self.directory / "copy"
        copy.mkdir()
        subprocess.run([self.programs / "logd", "restore", self.directory / "backups", "--data", copy / "data"],
                       check=True, timeout=60)
        self.node.stop()
        self.node.restart()
        self.assertEqual([documents(self.node), documents(self.start_node(copy))], [before, before])


class Team(AlertsCase):
    def setUp(self):
        if not (self.directory / "ada").exists():
            self.add_user("ada", "--admin")

    def test_colleague_views_an_alert_but_cannot_change_it(self):
        keys = {name: self.add_user(name, "--read", names)[1] for name, names in
                dict(owner="shop-*", ben="shop*", partial="shop-web", pager="other", all="*").items()}
        self.append("shop-web", {"msg": "x"})
        self.logctl("alerts", "add", "errors", "shop-*", "--owner", "owner", "--viewers", "pager")
        self.logctl("alerts", "add", "loki", "--logql", 'sum(rate({app="a"}[5m])) > 1')

        def audience(rule):
            """Returns the users who see the rule, with a + after those who may change it."""
            found, path = [], "/v1/alerts/" + rule
            for name, key in keys.items():
                status, body = self.http("GET", path, key=key)
                listed = [each["name"] for each in self.http("GET", "/v1/alerts", key=key)[1]["rules"]]
                self.assertEqual(status, 200 if rule in listed else 404)
                self.assertEqual(self.http("GET", path + "/history", key=key)[0], status)
                changes = 403 if status == 200 and not body["editable"] else status
                self.assertEqual(self.http("PATCH", path, {"mute": "1h"}, key)[0], changes)
                if changes != 200:
                    self.assertEqual(self.http("DELETE", path, key=key)[0], changes)
                if status == 200:
                    found.append(name + "+" * body["editable"])
            return found

        self.assertEqual(audience("errors"), ["owner+", "ben", "pager", "all"])
        self.assertEqual(audience("loki"), ["all"])
        self.logctl("users", "set", "ben", "--revoke", "read shop*")
        self.logctl("alerts", "set", "errors", "--owner", "all", "--viewers", "")
        self.assertEqual(audience("errors"), ["owner", "all+"])
        self.refused(2, "no user or role", "alerts", "set", "errors", "--viewers", "nobody")

    def test_rule_with_an_audience_gets_no_new_owner_by_accident(self):
        self.add_user("mallory", "--read", "bait")
        self.add_user("boss", "--admin")
        self.append("bait", {"msg": "x"})
        for name, value in ("viewers", "mallory"), ("samples", "3"), ("notify", self.hook("hers")):
            self.logctl("alerts", "add", name, "bait*", "--owner", "mallory", "--" + name, value)
            self.refused(2, "name the owner", "alerts", "set", name, "--query", "x")
            self.logctl("alerts", "set", name, "--above", "5")
            self.logctl("alerts", "set", name, "--query", "x", "--owner", "mallory")
            self.logctl("alerts", "set", name, "--owner", "boss", "--" + name, value)
            self.logctl("alerts", "set", name, "--query", "y")
            [rule] = self.logctl_json("alerts", "describe", name)
            self.assertEqual((rule["owner"], bool(rule[name])), ("boss", True))
            self.logctl("alerts", "rm", name, "--yes")

    def test_transferred_rule_equals_one_that_its_new_owner_has_created(self):
        _, old_key = self.add_user("giver")
        self.add_user("heir", "--read", "*")
        _, key = self.add_user("notary", "--admin")
        pager, file = self.hook("inherited"), self.directory / "rules.yaml"
        logql = 'sum(rate({app="a"}[5m])) > 1'
        choices = {"viewers": ["giver"], "notify": [pager], "samples": 3, "paused": True, "mute": "1h"}

        def transfer(way, name, members):
            flags = ["--owner", members["owner"]] + ["--notify", pager] * ("notify" in members)
            file.write_text(json.dumps({"alerts": [{"name": name, "logql": logql, **members}]} if way == "apply" else
                                       {"groups": [{"name": "g", "rules": [{"alert": name, "expr": logql}]}]}))
            if way == "http":
                return self.assertEqual(self.http("PATCH", "/v1/alerts/" + name, members, key)[0], 200)
            warning = "has no receivers" if way in ("set", "import") and "notify" not in members else ""
            self.refused(0, warning, *{"set": ["alerts", "set", name, *flags],
                                       "import": ["alerts", "import", file, "--replace", *flags],
                                       "apply": ["apply", "-f", file], "loki": ["apply", "-f", file, *flags]}[way])

        rng = random.Random(1)
        for number, way in enumerate(["http", "set", "import", "apply", "loki"] * 5):
            chosen = dict(rng.sample(list(choices.items()), rng.randint(2, 5)))
            members = {"owner": rng.choice(["heir", "notary"]), **rng.choice([{}, {"notify": [pager]}])}
            results = []
            for name, first, creator in (f"given{number}", chosen, old_key), (f"own{number}", members, key):
                self.assertEqual(self.http("POST", "/v1/alerts", {"name": name, "logql": logql, **first}, creator)[0], 200)
                transfer(way, name, members)
                rule = self.http("GET", "/v1/alerts/" + name, key=key)[1]
                results.append(rule | {"name": None, "status": rule["status"]["muted_until"]})
                self.http("DELETE", "/v1/alerts/" + name, key=key)
            self.assertEqual(*results, (way, chosen))

    def test_transferred_metric_keeps_neither_audience_nor_totals(self):
        self.add_user("counter", "--read", "counted")
        self.append("counted", {"msg": "x"})
        self.logctl("metrics", "add", "hosts_seen", "counted", "host:* | stats count() by host", "--every", "1s",
                    "--owner", "counter", "--viewers", "counter")

        def counts(host):
            self.append("counted", {"msg": "x", "host": host})
            return host in self.logctl("metrics", "describe", "hosts_seen")

        self.wait_until(lambda: counts("earlier"), "it counts")
        self.wait_until(lambda: counts("between"), "it has counted all earlier records")
        self.logctl("metrics", "set", "hosts_seen", "--owner", "ada")
        self.wait_until(lambda: counts("afterwards"), "it counts again")
        self.assertNotRegex(self.logctl("metrics", "describe", "hosts_seen"), "earlier|counter")

    def test_viewer_sees_no_labels_from_the_former_streams_of_a_rule(self):
        eve, _ = self.add_user("eve", "--read", "open")
        self.append("open", {"msg": "x", "host": "public"})
        self.append("closed", {"msg": "x", "host": "hunter2"})
        self.logctl("alerts", "add", "hosts", "open,closed", "| stats count() by host", "--every", "1s")
        self.wait_until(lambda: self.status("hosts")["firing_count"] == 2, "it fires")
        self.logctl("alerts", "set", "hosts", "--streams", "open")
        self.assertNotIn("hunter2", self.logctl("alerts", "describe", "hosts", login=eve))
        self.wait_until(lambda: "public" in self.logctl("alerts", "history", "hosts", login=eve), "it fires again")
        self.assertNotIn("hunter2", self.logctl("alerts", "history", "hosts", login=eve))

    def test_search_runs_with_the_permissions_of_its_reader(self):
        ann, _ = self.add_user("ann", "--read", "web-*")
        bob, key = self.add_user("bob", "--read", "web-a")
        for name in "a", "b":
            self.append("web-" + name, {"msg": "slow " + name, "ms": 900, "pod": name}, {"msg": "fast", "ms": 1})
        self.logctl("searches", "add", "slow", "web-*", "ms>500 -hunter2", "-S", "1h", "--columns", "pod", login=ann)

        def read(login, *words):
            return self.logctl("read", "--search", "slow", "-o", "cat", *words, login=login).splitlines()

        self.assertCountEqual(read(ann), ["slow a", "slow b"])
        self.assertEqual([read(ann, "pod=b"), read(ann, "web-a"), read(ann, "-U", "1h")], [["slow b"], ["slow a"], []])
        self.assertEqual(len(self.logctl_json("read", "--search", "slow", "| top pod", login=ann)), 2)
        self.logctl("searches", "add", "pods", "web-*", "pod=*", login=ann)
        self.assertEqual(self.logctl("read", "--search", "pods", "pod=b", "-o", "cat", login=ann), "slow b\n")
        self.logctl("searches", "rm", "pods", "--yes", login=ann)
        self.refused(3, "does not exist", "read", "--search", "ann/slow", login=bob)
        self.logctl("searches", "set", "slow", "--viewers", "bob", login=ann)
        self.assertEqual(read(bob), ["slow a"])
        self.assertEqual(self.http("GET", "/v1/searches/ann/slow", key=key)[1]["columns"], ["pod"])
        self.refused(4, "only its owner", "searches", "rm", "slow", "--yes", login=bob)
        self.refused(2, "query", "searches", "add", "slow", "web-a", "(hunter2", login=bob)
        self.logctl("searches", "add", "slow", "web-a", login=bob)
        self.assertCountEqual(read(ann), ["slow a", "slow b"])
        self.assertCountEqual(read(bob), ["slow a", "fast"])
        self.refused(2, "ann/slow, bob/slow", "read", "--search", "slow")
        self.logctl("users", "rm", "ann", "--yes")
        self.assertEqual([each["id"] for each in self.logctl_json("searches", "ls")], ["bob/slow"])
        self.wait_until(lambda: "a setting is invalid" in self.logctl("audit"), "the failure is audited")
        self.assertNotIn("hunter2", self.logctl("audit"))


if __name__ == "__main__":
    main()
