#!/usr/bin/env -S python3 -B
"""What webhooks get, compared with a real Alertmanager, and who may notify them.

    tests/e2e/alerts/receivers_test.py build/dev/bin [CLASS...]
"""

import datetime
import re
import subprocess
import sys

from alerts_test import ALERTMANAGER, LOCAL, AlertsCase
from node_case import main


def meaning(body):
    """Omits what identifies the sender, and the digits of times that Alertmanager does not keep."""
    assert all((alert["status"] == "firing") == alert["endsAt"].startswith("0001") for alert in body["alerts"])
    alerts = {alert["fingerprint"]: alert | {name: alert[name][:19] for name in ("startsAt", "endsAt")}
              for alert in body["alerts"]}
    return body | dict.fromkeys(["id", "groupKey", "receiver", "externalURL"]) | {"alerts": alerts}


class LikeAlertmanager(AlertsCase):
    def test_webhook_gets_what_alertmanager_makes_of_the_same_alerts(self):
        self.append("app", {"msg": "started"})
        self.start_alertmanager(group_by="alertname")
        self.logctl("alerts", "add", "down", "app", "| stats sum(change) by service", "--window", "10m",
                    "--every", "1s", "--label", "severity=page", "--annotation", "summary={{ $labels.service }}",
                    "--notify", f"oncall,{self.hook('direct')}")
        self.wait_until(lambda: self.receiver.bodies("/paged"), "the test alert has passed")
        self.receiver.requests.clear()
        wanted = []

        def expect(*requests):
            wanted.extend(requests)
            self.wait_until(lambda: all(len(self.receiver.bodies(path)) >= len(wanted)
                                        for path in ("/direct", "/paged")), f"both have sent {wanted}")

        def change(**services):
            self.append("app", *({"msg": "x", "service": name, "change": by} for name, by in services.items()))

        change(cart=1)
        expect(("firing", 1))
        change(pay=1)
        expect(("firing", 2))
        change(cart=-1)
        expect(("firing", 2))
        # The rule fails because of too many series, and recovers, while `pay` fires.
        change(**{f"s{number}": 0 for number in range(1000)})
        appended = datetime.datetime.now(datetime.UTC)
        self.wait_until(lambda: datetime.datetime.fromisoformat(self.status("down")["last_evaluation"]) > appended,
                        "the window has all of them")
        self.logctl("alerts", "set", "down", "--above=-1")
        expect(("firing", 1))
        self.logctl("alerts", "set", "down", "--above", "0")
        expect(("resolved", 1))
        self.receiver.statuses.update({"/direct": [400], "/paged": [400]})
        change(pay=-1)
        expect(("resolved", 1), ("resolved", 1))

        direct, paged = self.receiver.bodies("/direct"), self.receiver.bodies("/paged")
        self.assertEqual([(body["status"], len(body["alerts"])) for body in paged], wanted)
        self.assertEqual([meaning(body) for body in direct], [meaning(body) for body in paged])
        for bodies in direct, paged:
            keys = [body["groupKey"] for body in bodies]
            self.assertEqual([keys.index(key) for key in keys], [0, 0, 0, 3, 3, 0, 0])

    def test_receivers_test_leaves_no_incident_open(self):
        self.logctl("receivers", "test", self.hook("tested"))
        self.assertEqual([body["status"] for body in self.receiver.bodies("/tested")], ["firing", "resolved"])


class Restrictions(AlertsCase):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.logctl("streams", "create", "app")
        cls.admin = re.search(r":(lgn_[^@]+)@", cls.logctl("users", "add", "ada", "--admin"))[1]

    def test_rule_can_be_stored_before_its_owner_may_read(self):
        writer, _ = self.add_user("writer", "--write", "app")
        self.logctl("alerts", "add", "early", "*", login=writer)
        self.logctl("alerts", "rm", "early", "--yes", login=writer)

    def test_receiver_is_notified_only_for_allowed_owners(self):
        bob, _ = self.add_user("bob", "--read", "app")
        eve, eve_key = self.add_user("eve", "--read", "app")
        rule = ["app", "panic", "--every", "1s", "--notify", self.hook("pager")]
        self.logctl("alerts", "add", "earlier", *rule, login=eve)
        self.refused(2, "no user or role 'bbo'", "receivers", "restrict", "pager", "--to", "bbo")
        self.refused(0, "no longer notify it: earlier", "receivers", "restrict", "pager", "--to", "bob,ada")
        self.assertIn("'eve' may not use", self.status("earlier")["delivery_error"])
        self.logctl("receivers", "set", "pager", "--webhook", f"{self.receiver.url}/pager")
        self.assertEqual(self.http("PUT", "/v1/receivers/pager/restriction", {"allow": None}, eve_key)[0], 403)
        self.assertEqual(self.http("PUT", "/v1/receivers/pager/restriction", {"alow": []}, self.admin)[0], 400)
        self.assertNotIn("pager", self.logctl("receivers", "ls", login=eve))
        self.assertIn({"name": "pager", "kind": "webhook"}, self.logctl_json("receivers", "ls", login=bob))
        self.assertRegex(self.logctl("receivers", "ls"), "pager +webhook +ada,bob")
        self.refused(4, "may not use", "metrics", "add", "later", *rule, login=eve)
        self.logctl("alerts", "add", "later", "app", login=eve)
        self.refused(4, "may not use", "alerts", "set", "later", "--notify", "pager", login=eve)

        self.logctl("alerts", "add", "allowed", *rule, login=bob)
        self.append("app", {"msg": "panic"})
        self.wait_until(lambda: self.receiver.alerts("/pager", "allowed"), "the allowed rule notifies")
        self.wait_until(lambda: "delivery_failed" in self.logctl("alerts", "history", "earlier"), "the other fails")
        self.assertEqual(self.receiver.alerts("/pager", "earlier"), [])
        self.logctl("alerts", "set", "earlier", "--owner", "bob", "--notify", "pager")
        self.wait_until(lambda: self.receiver.alerts("/pager", "earlier"), "it notifies for its new owner")
        self.wait_until(lambda: "[ada,bob] (was everyone)" in self.logctl("audit", "-o", "json"), "it is audited")

    def test_excluded_rule_fires_nothing_while_it_is_resolved(self):
        joe, _ = self.add_user("joe", "--read", "sums")
        self.append("sums", {"msg": "started"})
        self.logctl("alerts", "add", "joes", "sums", "| stats sum(change) by service", "--window", "10m",
                    "--every", "1s", "--notify", self.hook("closed"), login=joe)
        self.logctl("receivers", "restrict", "closed", "--admins")
        self.append("sums", *({"msg": "x", "service": name, "change": 1} for name in ("cart", "pay")))
        self.wait_until(lambda: "delivery_failed" in self.logctl("alerts", "history", "joes"), "both fire")
        self.append("sums", {"msg": "x", "service": "cart", "change": -1})
        self.wait_until(lambda: "resolved" in self.logctl("alerts", "history", "joes"), "one has ended")
        self.logctl("alerts", "pause", "joes", login=joe)
        self.wait_until(lambda: len(self.receiver.bodies("/closed")) == 2, "both are resolved")
        self.assertEqual([alert["status"] for alert in self.receiver.alerts("/closed", "joes")], ["resolved"] * 2)

    def test_excluded_owner_can_only_silence_its_rules(self):
        kim, _ = self.add_user("kim", "--read", "app")
        lee, _ = self.add_user("lee", "--read", "app")
        self.logctl("alerts", "add", "kims", "app", login=kim)
        self.refused(4, "not an administrator", "alerts", "restrict", "--admins", login=kim)
        reply = self.http("PUT", "/v1/alerts/-/restriction", {"allow": ["lee"]}, self.admin)[1]
        self.assertIn("kims", reply["excluded_rules"])
        self.logctl("metrics", "add", "lees", "app", login=lee)
        for words in ["mute", "kims", "1h"], ["pause", "kims"]:
            self.logctl("alerts", *words, login=kim)
        for words in ["add", "more", "app"], ["set", "kims", "--above", "1"], ["resume", "kims"]:
            self.refused(4, "may not store", "alerts", *words, login=kim)
        self.logctl("alerts", "rm", "kims", "--yes", login=kim)
        self.logctl("alerts", "restrict", "--everyone")
        self.logctl("alerts", "add", "more", "app", login=kim)

    def test_lists_survive_a_restart_and_a_restore(self):
        self.addCleanup(self.logctl, "alerts", "restrict", "--everyone")
        self.logctl("alerts", "restrict", "--admins")
        self.logctl("receivers", "restrict", self.hook("kept"), "--to", "ada")
        self.logctl("backups", "create", self.directory / "backups")
        copy = self.directory / "copy"
        copy.mkdir()
        subprocess.run([self.programs / "logd", "restore", self.directory / "backups", "--data", copy / "data"],
                       check=True, timeout=60)
        self.node.stop()
        self.node.restart()
        for node, directory in (self.node, self.directory), (self.start_node(copy, LOCAL), copy):
            listed = subprocess.run([self.programs / "logctl", "--endpoints", node.endpoint, "--token-file",
                                     directory / "data/token", "--timeout", "30s", "receivers", "ls"],
                                    capture_output=True, text=True, check=True, timeout=60)
            self.assertIn("storing rules is restricted to administrators", listed.stderr)
            self.assertRegex(listed.stdout, "kept +webhook +ada")


class Places(AlertsCase):
    def test_user_gets_no_more_places_than_remain_free(self):
        _, admin = self.add_user("ada", "--admin")

        def add(name, key):
            return self.http("POST", "/v1/alerts", {"name": name, "streams": ["app"], "paused": True}, key)[0]
        for number in range(996):
            self.assertEqual(add(f"rule{number}", admin), 200)
        _, eve = self.add_user("eve", "--read", "app")
        self.assertEqual([add(f"eve{number}", eve) for number in range(3)], [200, 200, 400])
        self.assertEqual(add("last", admin), 200)


if __name__ == "__main__":
    if "LikeAlertmanager" in sys.argv and not ALERTMANAGER:
        print("SKIPPED: prometheus-alertmanager is not installed")
        sys.exit(77)
    main()
