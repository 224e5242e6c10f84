"""What webhooks get, compared with a real Alertmanager, and who may notify them."""

import datetime
import re

import pytest

from tests.e2e.alerts.alerting import (ALERTMANAGER, append, hook, refused, restored_copy,
                                       start_alertmanager, status_of)
from tests.harness import output_of, wait_until
from tests.harness.receiver import LOCAL


def meaning(body):
    """Omits what identifies the sender, and the digits of times that Alertmanager does not keep."""
    assert all((alert["status"] == "firing") == alert["endsAt"].startswith("0001")
               for alert in body["alerts"])
    alerts = {alert["fingerprint"]: alert | {name: alert[name][:19]
                                             for name in ("startsAt", "endsAt")}
              for alert in body["alerts"]}
    return body | dict.fromkeys(["id", "groupKey", "receiver", "externalURL"]) | {"alerts": alerts}


@pytest.mark.needs(ALERTMANAGER)
class TestLikeAlertmanager:
    def test_webhook_gets_what_alertmanager_makes_of_the_same_alerts(self, node, receiver):
        append(node, "app", {"msg": "started"})
        start_alertmanager(node, receiver, group_by="alertname")
        node.logctl("alerts", "add", "down", "app", "| stats sum(change) by service",
                    "--window", "10m", "--every", "1s", "--label", "severity=page",
                    "--annotation", "summary={{ $labels.service }}",
                    "--notify", f"oncall,{hook(node, receiver, 'direct')}")
        wait_until(lambda: receiver.bodies("/paged"), "the test alert has passed")
        receiver.requests.clear()
        wanted = []

        def expect(*requests):
            wanted.extend(requests)
            wait_until(lambda: all(len(receiver.bodies(path)) >= len(wanted)
                                   for path in ("/direct", "/paged")),
                       f"both have sent {wanted}")

        def change(**services):
            append(node, "app",
                   *({"msg": "x", "service": name, "change": by} for name, by in services.items()))

        change(cart=1)
        expect(("firing", 1))
        change(pay=1)
        expect(("firing", 2))
        change(cart=-1)
        expect(("firing", 2))
        # The rule fails because of too many series, and recovers, while `pay` fires.
        change(**{f"s{number}": 0 for number in range(1000)})
        appended = datetime.datetime.now(datetime.UTC)
        wait_until(lambda: datetime.datetime.fromisoformat(
            status_of(node, "down")["last_evaluation"]) > appended,
                   "the window has all of them")
        node.logctl("alerts", "set", "down", "--above=-1")
        expect(("firing", 1))
        node.logctl("alerts", "set", "down", "--above", "0")
        expect(("resolved", 1))
        receiver.statuses.update({"/direct": [400], "/paged": [400]})
        change(pay=-1)
        expect(("resolved", 1), ("resolved", 1))

        direct, paged = receiver.bodies("/direct"), receiver.bodies("/paged")
        assert [(body["status"], len(body["alerts"])) for body in paged] == wanted
        assert [meaning(body) for body in direct] == [meaning(body) for body in paged]
        for bodies in direct, paged:
            keys = [body["groupKey"] for body in bodies]
            assert [keys.index(key) for key in keys] == [0, 0, 0, 3, 3, 0, 0]

    def test_receivers_test_leaves_no_incident_open(self, node, receiver):
        node.logctl("receivers", "test", hook(node, receiver, "tested"))
        assert [body["status"] for body in receiver.bodies("/tested")] == ["firing", "resolved"]


class TestRestrictions:
    @pytest.fixture(scope="class")
    @classmethod
    def node(cls, node):
        node.logctl("streams", "create", "app")
        node.add_admin()
        return node

    def test_rule_can_be_stored_before_its_owner_may_read(self, node):
        writer = node.add_user("writer", "--write", "app")
        node.logctl("alerts", "add", "early", "*", login=writer)
        node.logctl("alerts", "rm", "early", "--yes", login=writer)

    def test_receiver_is_notified_only_for_allowed_owners(self, node, receiver):
        bob = node.add_user("bob", "--read", "app")
        eve = node.add_user("eve", "--read", "app")
        rule = ["app", "panic", "--every", "1s", "--notify", hook(node, receiver, "pager")]
        node.logctl("alerts", "add", "earlier", *rule, login=eve)
        refused(node, 2, "no user or role 'bbo'", "receivers", "restrict", "pager", "--to", "bbo")
        refused(node, 0, "no longer notify it: earlier", "receivers", "restrict", "pager",
                "--to", "bob,ada")
        assert "'eve' may not use" in status_of(node, "earlier")["delivery_error"]
        node.logctl("receivers", "set", "pager", "--webhook", f"{receiver.url}/pager")
        assert node.call("/v1/receivers/pager/restriction", {"allow": None}, key=eve.key,
                         method="PUT").status == 403
        assert node.call("/v1/receivers/pager/restriction", {"alow": []},
                         key=node.cluster.admin.key, method="PUT").status == 400
        assert "pager" not in node.logctl("receivers", "ls", login=eve)
        assert {"name": "pager", "kind": "webhook"} in node.logctl_json("receivers", "ls",
                                                                        login=bob)
        assert re.search("pager +webhook +ada,bob", node.logctl("receivers", "ls"))
        refused(node, 4, "may not use", "metrics", "add", "later", *rule, login=eve)
        node.logctl("alerts", "add", "later", "app", login=eve)
        refused(node, 4, "may not use", "alerts", "set", "later", "--notify", "pager", login=eve)

        node.logctl("alerts", "add", "allowed", *rule, login=bob)
        append(node, "app", {"msg": "panic"})
        wait_until(lambda: receiver.alerts("/pager", "allowed"), "the allowed rule notifies")
        wait_until(lambda: "delivery_failed" in node.logctl("alerts", "history", "earlier"),
                   "the other fails")
        assert receiver.alerts("/pager", "earlier") == []
        node.logctl("alerts", "set", "earlier", "--owner", "bob", "--notify", "pager")
        wait_until(lambda: receiver.alerts("/pager", "earlier"), "it notifies for its new owner")
        wait_until(lambda: "[ada,bob] (was everyone)" in node.logctl("audit", "-o", "json"),
                   "it is audited")

    def test_excluded_rule_fires_nothing_while_it_is_resolved(self, node, receiver):
        joe = node.add_user("joe", "--read", "sums")
        append(node, "sums", {"msg": "started"})
        node.logctl("alerts", "add", "joes", "sums", "| stats sum(change) by service",
                    "--window", "10m", "--every", "1s", "--notify", hook(node, receiver, "closed"),
                    login=joe)
        node.logctl("receivers", "restrict", "closed", "--admins")
        append(node, "sums",
               *({"msg": "x", "service": name, "change": 1} for name in ("cart", "pay")))
        wait_until(lambda: "delivery_failed" in node.logctl("alerts", "history", "joes"),
                   "both fire")
        append(node, "sums", {"msg": "x", "service": "cart", "change": -1})
        wait_until(lambda: "resolved" in node.logctl("alerts", "history", "joes"), "one has ended")
        node.logctl("alerts", "pause", "joes", login=joe)
        wait_until(lambda: len(receiver.bodies("/closed")) == 2, "both are resolved")
        assert [alert["status"] for alert in receiver.alerts("/closed", "joes")] == ["resolved"] * 2

    def test_excluded_owner_can_only_silence_its_rules(self, node):
        kim = node.add_user("kim", "--read", "app")
        lee = node.add_user("lee", "--read", "app")
        node.logctl("alerts", "add", "kims", "app", login=kim)
        refused(node, 4, "not an administrator", "alerts", "restrict", "--admins", login=kim)
        reply = node.call("/v1/alerts/-/restriction", {"allow": ["lee"]},
                          key=node.cluster.admin.key, method="PUT").json()
        assert "kims" in reply["excluded_rules"]
        node.logctl("metrics", "add", "lees", "app", login=lee)
        for words in ["mute", "kims", "1h"], ["pause", "kims"]:
            node.logctl("alerts", *words, login=kim)
        for words in ["add", "more", "app"], ["set", "kims", "--above", "1"], ["resume", "kims"]:
            refused(node, 4, "may not store", "alerts", *words, login=kim)
        node.logctl("alerts", "rm", "kims", "--yes", login=kim)
        node.logctl("alerts", "restrict", "--everyone")
        node.logctl("alerts", "add", "more", "app", login=kim)

    def test_lists_survive_a_restart_and_a_restore(self, node, cluster, receiver):
        cluster.callback(node.logctl, "alerts", "restrict", "--everyone")
        node.logctl("alerts", "restrict", "--admins")
        node.logctl("receivers", "restrict", hook(node, receiver, "kept"), "--to", "ada")
        copy = restored_copy(node, cluster, *LOCAL)
        node.stop()
        node.start()
        for each in node, copy:
            listed = each.run_logctl("receivers", "ls")
            assert "storing rules is restricted to administrators" in listed.stderr
            assert re.search("kept +webhook +ada", output_of(listed))


class TestPlaces:
    def test_user_gets_no_more_places_than_remain_free(self, node):
        admin = node.add_user("ada", "--admin").key

        def add(name, key):
            return node.call("/v1/alerts", {"name": name, "streams": ["app"], "paused": True},
                             key=key).status
        for number in range(996):
            assert add(f"rule{number}", admin) == 200
        eve = node.add_user("eve", "--read", "app").key
        assert [add(f"eve{number}", eve) for number in range(3)] == [200, 200, 400]
        assert add("last", admin) == 200
