"""The records and the configuration that upgrade_test.py expects to survive each phase."""

import contextlib
import http.client
import json
import re
from concurrent.futures import ThreadPoolExecutor

from tests.compatibility import record
from tests.compatibility.builds import PATIENCE, assert_same
from tests.harness import bearer, wait_until

STREAMS = ["app", "grown", "moved", "trimmed", "wide"]
LISTINGS = ["streams ls", "users ls", "roles ls", "sso ls", "alerts ls", "metrics ls",
            "receivers ls", "consumers describe billing"]
# Members of `streams ls` that change under load.
COUNTERS = {"records", "appended_records", "last_append"}


class Inventory:
    """Fills a cluster with two groups and one shard per stream, and remembers what it has stored.

    Checks use the old logctl, because a newer one may print additional members.
    """

    def __init__(self, cluster, stream_count):
        self.cluster = cluster
        self.names = [f"many-{number:05}" for number in range(stream_count)]
        self.phases = 0
        cluster.logctl("balance", "off")
        record.add_access(cluster)
        record.add_streams(cluster)
        for command in ("streams create table --compact --config=min.compaction.lag.ms=0 "
                        "--config=max.compaction.lag.ms=100",
                        "streams create counted",
                        "read app -n 700 --group billing",
                        "receivers add pager --webhook https://127.0.0.1:1/hook",
                        "alerts add quiet app level:error --above 1000000 --notify pager "
                        "--label a=b --owner shop",
                        "alerts add firing app secret --window 1h --every 1s",
                        "metrics add phases counted --every 1s"):
            cluster.logctl(*command.split())
        self.send_to_each(self.names, "PUT", "",
                          lambda name: json.dumps({"retention": f"{int(name[5:]) + 1}d"}))
        wait_until(self.firing_since, "the alert fires", PATIENCE)
        self.fired = self.firing_since()
        self.records = {stream: cluster.logctl_json("read", stream) for stream in STREAMS}
        self.configuration, self.members = {}, {}

    def streams_of(self, phase):
        """Returns those of the many streams to which a phase appends one record."""
        return self.names[::10] if phase else self.names

    def send_to_each(self, names, method, suffix, body_of):
        """Sends a request for each stream, through all nodes."""
        def send(first):
            node = self.cluster.nodes[first % len(self.cluster.nodes)]
            connection = http.client.HTTPSConnection(node.host, node.http_port, timeout=60,
                                                     context=context)
            with contextlib.closing(connection):
                for name in names[first::30]:
                    connection.request(method, f"/v1/streams/{name}{suffix}", body_of(name),
                                       headers)
                    reply = connection.getresponse()
                    text = reply.read()
                    assert reply.status < 300, f"{method} {name}: {reply.status} {text}"

        context, headers = self.cluster.trust, bearer(self.cluster.ada.key)
        with ThreadPoolExecutor(30) as pool:
            list(pool.map(send, range(30)))

    def firing_since(self):
        status = self.cluster.logctl_json("alerts", "describe", "firing")[0]["status"]
        return [series["since"] for series in status["series"]]

    def change(self, programs):
        """Stores each kind of state anew, so that the next phase reads what this one wrote."""
        phase, name = self.phases, f"phase{self.phases}"
        self.send_to_each(self.streams_of(phase), "POST", "/records",
                          lambda stream: f"{stream} {phase}")
        self.phases += 1
        for command in (f"users add {name} --read app",
                        f"roles add {name}-role --read app --match corp:groups={name}",
                        f"sso set corp --display-name {name}",
                        f"alerts add {name} app absent --owner {name} --notify pager",
                        f"append {name} --create",
                        f"streams set {name} --shards 2 --retention {phase + 8}d --evict after:2h",
                        "append deleted --create", "streams delete deleted --yes", "append counted",
                        f"streams trim trimmed/0 --before {13 + phase} --yes",
                        "read app -n 10 --group billing"):
            self.cluster.logctl(*command.split(), stdin="x\n", programs=programs)
        del self.records["trimmed"][0]
        erased = f"/{100 + phase} took"
        self.cluster.logctl("erase", "app", "--text", erased, "--yes", programs=programs)
        self.records["app"] = [each for each in self.records["app"] if erased not in each["msg"]]
        self.change_table(phase, programs)
        self.note_configuration()

    def change_table(self, phase, programs):
        """Replaces the value of one key, and adds a key that all later compactions must keep."""
        self.cluster.logctl("append", "table", "--records", programs=programs, stdin="".join(
            json.dumps({"key": key, "msg": str(phase)}) + "\n"
            for key in ("last", f"key{phase}", "last")))
        wait_until(lambda: len(self.cluster.logctl_json("read", "table")) <= phase + 2,
                   "the table is compacted", PATIENCE)

    def read_configuration(self, cluster):
        """Returns the output of each listing, without the members that old nodes did not send."""
        configuration = {}
        for command in LISTINGS:
            objects = record.stable(cluster.logctl_json(*command.split(),
                                                        programs=self.cluster.programs))
            members = self.members.setdefault(command, set().union(*objects) - COUNTERS)
            configuration[command] = [{name: each.get(name) for name in members}
                                      for each in objects]
        return configuration

    def note_configuration(self):
        """Expects the current configuration from now on."""
        self.configuration = self.read_configuration(self.cluster)

    def check_configuration(self, cluster):
        for command, actual in self.read_configuration(cluster).items():
            assert_same(actual, self.configuration[command], command)

    def check_records(self, cluster):
        def read(*words):
            return cluster.logctl_json("read", *words, programs=self.cluster.programs)

        for stream, expected in self.records.items():
            assert_same(read(stream), expected, stream)
        phases = range(self.phases)
        assert_same(sorted((each["stream"], each["offset"], each["msg"])
                           for each in read("many-*")),
                    sorted((name, phase, f"{name} {phase}") for phase in phases
                           for name in self.streams_of(phase)))
        assert_same([(each["offset"], each["key"], int(each["msg"])) for each in read("table")],
                    [*((3 * phase + 1, f"key{phase}", phase) for phase in phases),
                     (3 * self.phases - 1, "last", phases[-1])], "table")
        # A search also depends on the filters and indexes that the other version has written.
        assert_same(read("app", "größe timeout host:web1"),
                    [each for each in self.records["app"]
                     if "timeout" in each["msg"] and each["fields"]["host"] == "web1"], "search")

    def check(self):
        self.check_records(self.cluster)
        self.check_configuration(self.cluster)
        assert not self.cluster.logctl_json("balance")[0]["enabled"]
        # The states of rules pass from one metadata leader to the next, and so between versions.
        assert_same(self.firing_since(), self.fired, "the start of the alert")
        wait_until(lambda: re.search(rf"^lignum_log_phases_total\S* {self.phases}$",
                                     self.cluster.https("/metrics/logs"), re.M),
                   "the metric has counted each phase", PATIENCE)
