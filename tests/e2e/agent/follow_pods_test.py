"""Tests the metadata of pods and the monitoring of `logctl follow`.

A stand-in for the Kubernetes API lets the tests choose its failures.
tests/deploy/kubernetes_test.py uses a real one.
"""

import contextlib
import http.server
import json
import re
import shutil
import socket
import time
import urllib.parse

import pytest

from tests.harness import call, free_port, wait_until
from tests.harness.certificates import make_certificate, server_tls

ALWAYS = {"start": 1700000000, "end": 2000000000}


class Pods(http.server.BaseHTTPRequestHandler):
    """Serves watches of `server.events`. A version is a number of events."""

    def do_GET(self):  # noqa: N802
        api, query = self.server, dict(urllib.parse.parse_qsl(self.path.partition("?")[2]))
        allowed = (self.headers["Authorization"] == "Bearer secret"
                   and "spec.nodeName=host-1" in query["fieldSelector"])
        is_up = allowed and not api.is_down
        api.resumed = getattr(api, "resumed", False) or query["resourceVersion"] != "0"
        self.send_response(200 if is_up else 503)
        self.end_headers()
        if not is_up:
            return self.reply({"message": "etcd is away"})
        if "watch" not in query:
            return self.reply({"metadata": {"resourceVersion": str(len(api.events))}, "items": []})
        if api.error:
            return self.reply({"type": "ERROR",
                               "object": {"kind": "Status", "message": api.error, "code": 500}})
        version = int(query["resourceVersion"])
        end = time.monotonic() + min(int(query["timeoutSeconds"]), 2)
        if version == 0:
            events = list(api.events)
            version = len(events)
            for kind, pod in {pod["metadata"]["uid"]: (kind, pod) for kind, pod in events}.values():
                if kind != "DELETED":
                    self.reply({"type": "ADDED", "object": pod})
        elif version < api.oldest_version:
            return self.reply({"type": "ERROR",
                               "object": {"kind": "Status", "metadata": {}, "code": 410}})
        while True:
            for kind, pod in api.events[version:]:
                version += 1
                self.reply({"type": kind, "object": pod})
            if api.is_down or time.monotonic() > end:
                break
            time.sleep(0.02)
        if "allowWatchBookmarks" in query:
            self.reply({"type": "BOOKMARK",
                        "object": {"metadata": {"resourceVersion": str(version)}}})

    def reply(self, value):
        with contextlib.suppress(OSError):
            self.wfile.write(json.dumps(value).encode() + b"\n")

    def log_message(self, *_):
        pass


def put(api, name, event="MODIFIED", owner=None, **metadata):
    owners = [{"kind": owner[0], "name": owner[1], "controller": True}] if owner else []
    api.events.append((event, {
        "metadata": {"namespace": "shop", "name": name, "uid": f"uid-{name}",
                     "ownerReferences": owners, **metadata},
        "spec": {"containers": [
            {"name": "proxy", "image": "envoy"},
            {"name": "app", "image": "shop:1.2", "env": [{"value": "hunter2"}]}]}}))


@pytest.fixture
def api(cluster, root):
    (root / "token").write_text("secret\n")
    context = server_tls(make_certificate(root / "ca.crt", "IP:127.0.0.1"))
    api = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Pods)
    api.socket = context.wrap_socket(api.socket, server_side=True)
    api.events, api.is_down, api.oldest_version, api.error = [], False, 0, ""
    return cluster.serve(api)


class Agent:
    """The files, the stream and the monitoring port of the agents of one test."""

    def __init__(self, cluster, node, stream, api_port):
        self.cluster, self.root, self.node, self.stream = cluster, cluster.directory, node, stream
        self.api_port, self.port = api_port, free_port()

    def log(self, name, uid=None):
        return self.root / f"pods/shop_{name}_{uid or 'uid-' + name}/app/0.log"

    def write(self, name, text, uid=None):
        self.log(name, uid).parent.mkdir(parents=True, exist_ok=True)
        with self.log(name, uid).open("a") as file:
            file.write(f"2027-01-04T10:00:00.123456789Z stdout F {text}\n")

    def start(self, *flags):
        (self.root / "errors").unlink(missing_ok=True)
        command = self.node.command(
            "follow", self.root / "pods/*/*/*.log", self.stream + "-{namespace}", "--state-file",
            self.root / "state", "--multiline", "off", "--kubernetes-node", "host-1",
            "--metrics-listen", f"127.0.0.1:{self.port}", *flags, login=[])
        return self.cluster.spawn(*command, log="errors", env={
            "KUBERNETES_SERVICE_HOST": "127.0.0.1", "KUBERNETES_SERVICE_PORT": self.api_port,
            "LOGCTL_KUBERNETES_ACCOUNT": self.root, "https_proxy": "http://127.0.0.1:1"})

    def records(self, *query):
        done = self.node.run_logctl("read", self.stream + "-shop", *query, "-o", "json")
        return {record["msg"]: record["fields"]
                for record in map(json.loads, done.stdout.splitlines())}

    def await_lines(self, *lines):
        wait_until(lambda: self.records().keys() >= set(lines), f"{lines} arrive")
        stored = self.node.logctl("read", self.stream + "-shop", "-o", "cat")
        assert sorted(stored.splitlines()) == sorted(lines)

    def await_message(self, text):
        wait_until(lambda: text in (self.root / "errors").read_text(), f"the agent prints {text!r}")

    def get(self, path):
        try:
            reply = call(f"http://127.0.0.1:{self.port}{path}")
        except ConnectionError:
            return ""
        return reply.text if reply.status == 200 else f"{reply.status} {reply.text}"

    def await_metrics(self, **wanted):
        def found():
            return dict(re.findall(r"^lignum_agent_(\w+)\S* (\d+)$", self.get("/metrics"), re.M))
        texts = {name: str(value) for name, value in wanted.items()}
        wait_until(lambda: found().items() >= texts.items(), wanted)


@pytest.fixture
def agent(cluster, node, stream, api):
    return Agent(cluster, node, stream, api.server_port)


def test_records_have_the_workload_service_image_and_labels(node, root, api, agent):
    put(api, "web-5d9c-x", owner=("ReplicaSet", "web-5d9c"),
        labels={"pod-template-hash": "5d9c", "app.kubernetes.io/name": "checkout",
                "app": "old", "pod": "forged"})
    put(api, "db-0", owner=("StatefulSet", "db"), labels={"app": "postgres"})
    put(api, "cron", owner=("Job", "report-29985720"))
    put(api, "job", owner=("Job", "migrate-20270104"),
        annotations={"resource.opentelemetry.io/service.name": "schema"})
    put(api, "etcd-host-1", owner=("Node", "host-1"),
        annotations={"kubernetes.io/config.mirror": "hash"})
    put(api, "bare", labels={f"l{number:04}": "x" for number in range(2000)})
    put(api, "huge", owner=("Widget", "w" * 600_000))
    agent.write("huge", "huge")
    for name in "web-5d9c-x", "db-0", "cron", "job", "bare":
        agent.write(name, name)
    agent.write("etcd-host-1", "static", uid="hash")
    agent.write("db-0", "own service_name=pay")
    assert agent.start("--create", "--once").wait(60) == 0
    records = agent.records()
    assert {line: (fields["workload"], fields.get("service_name"))
            for line, fields in records.items()} == {
        "web-5d9c-x": ("web", "checkout"), "db-0": ("db", "postgres"), "cron": ("report", "report"),
        "job": ("migrate-20270104", "schema"), "static": ("etcd", "etcd"), "bare": ("bare", "bare"),
        "own service_name=pay": ("db", None), "huge": ("w" * 320,) * 2}
    web = records["web-5d9c-x"]
    assert (web["pod"], web["label.pod"], web["container_image"]) == (
        "web-5d9c-x", "forged", "shop:1.2")
    assert "label.pod-template-hash" not in web
    assert int(records["bare"]["labels_omitted"]) == 2000 - str(records["bare"]).count("label.")
    assert len(records["bare"]) < 64
    assert list(agent.records("label.app.kubernetes.io/name=checkout")) == ["web-5d9c-x"]
    assert list(agent.records("service_name=pay")) == ["own service_name=pay"]
    assert "label." not in node.logctl("read", agent.stream + "-shop")
    assert "hunter2" not in (root / "state.pods").read_text()

    def loki(path, query):
        return node.get(f"/loki/api/v1/{path}", query=query, **ALWAYS)["data"]
    postgres = '{service_name="postgres", label_app="postgres"}'
    assert len(loki("query_range", postgres)["result"]) == 2
    checkout = '{service_name="checkout"}'
    for names in loki("labels", checkout), loki("series", checkout)[0]:
        assert "label_app_kubernetes_io_name" in names
        assert "file_position" not in names


def test_a_line_cannot_name_another_workload(node, api, agent):
    put(api, "db", owner=("StatefulSet", "db"), labels={"team": "payments"})
    agent.write("db", '{"msg":"failed","workload":"batch","label_team":"other"}')
    assert agent.start("--create", "--once", "--json").wait(60) == 0
    counted = node.logctl("count", agent.stream + "-shop", "--by", "workload")
    assert "db" in counted
    assert "batch" not in counted
    query = '{stream="%s-shop", workload="db", label_team="payments"}' % agent.stream
    assert "failed" in str(node.get("/loki/api/v1/query_range", query=query, **ALWAYS))


def test_exclusion_outlasts_its_annotation_and_new_labels_apply(node, root, api, agent):
    put(api, "web", annotations={"lignum/exclude": "yes"})
    put(api, "db", annotations={"lignum/exclude": "false"})
    put(api, "marked", annotations={"lignum/exclude": ""})
    agent.write("marked", "private too")
    agent.write("web", "private")
    agent.write("db", "public")
    # This name is also part of every path.
    shutil.copytree(agent.log("web").parent, agent.log("web").parent.with_name("pods"))
    process = agent.start("--create")
    agent.await_lines("public")
    put(api, "web")
    put(api, "db", labels={"team": "payments"})
    wait_until(lambda: "payments" in (root / "state.pods").read_text(),
               "the agent sees the changes")
    agent.write("db", "later")
    agent.await_lines("public", "later")
    assert agent.records()["later"]["label.team"] == "payments"
    process.terminate()
    process.wait()
    agent.write("web", "still private")
    assert agent.start("--create", "--once").wait(60) == 0
    assert int(node.logctl("count", agent.stream + "-*")) == 2


def test_without_the_api_known_pods_flow_and_unknown_ones_wait(api, agent):
    put(api, "web", labels={"team": "payments"})
    put(api, "vault", annotations={"lignum/exclude": "true"})
    agent.write("web", "first")
    process = agent.start("--create")
    agent.await_lines("first")
    wait_until(lambda: agent.get("/readyz") == "ok\n", "the agent is ready")
    api.is_down = True
    agent.await_message("etcd is away; the lines of known pods are still sent")
    process.kill()
    process.wait()

    put(api, "new")
    put(api, "hidden", annotations={"lignum/exclude": "true"})
    for name in "web", "vault", "new", "hidden", "brief", "never":
        agent.write(name, name)
    agent.start("--create")
    agent.await_lines("first", "web")
    assert agent.records()["web"]["label.team"] == "payments"
    agent.await_message(
        "is not read until the Kubernetes API lists its pod, which may be excluded; 3 more")
    agent.await_metrics(waiting_files=4, api_failing=1)
    assert re.search("^503 .*etcd is away", agent.get("/readyz"))
    assert agent.get("/livez") == "ok\n"
    # Waiting files stay open, so they survive a rotation and a deletion.
    agent.log("new").rename(f"{agent.log('new')}.20270104-100000")
    agent.write("new", "rotated")
    put(api, "brief")
    for name in "brief", "never":
        shutil.rmtree(agent.log(name).parents[1])
    api.is_down = False
    agent.await_message("uid-never was deleted before this agent could see whether it is excluded")
    agent.await_metrics(waiting_files=0, lag_bytes=0)
    agent.await_lines("first", "web", "new", "rotated", "brief")


def test_watch_resumes_after_an_outage_or_starts_again(api, agent):
    put(api, "first")
    agent.write("first", "first")
    agent.start("--create")
    agent.await_lines("first")
    wait_until(lambda: api.resumed, "the agent has a version")
    api.is_down = True
    agent.await_message("etcd is away")
    # Only a watch that resumes can report this pod.
    put(api, "brief")
    put(api, "brief", "DELETED")
    agent.write("brief", "brief")
    api.is_down = False
    agent.await_lines("first", "brief")
    agent.await_message("the Kubernetes API responds again")
    api.is_down = True
    wait_until(lambda: agent.get("/readyz") != "ok\n", "the watch has ended")
    put(api, "late")
    agent.write("late", "late")
    api.oldest_version, api.is_down = len(api.events), False
    agent.await_lines("first", "brief", "late")


def test_once_fails_if_a_pod_is_unknown(api, agent):
    put(api, "web")
    agent.write("web", "line")
    api.error = "the storage is too old"
    assert agent.start("--create", "--once").wait(60) == 7
    agent.await_message(api.error)
    agent.await_message("is not read until")


def test_missing_stream_shows_in_the_probe_and_the_metrics(cluster, node, api, agent):
    put(api, "web")
    agent.write("web", "line")
    agent.start()
    agent.await_metrics(blocked=1, errors_total=1, lag_bytes=agent.log("web").stat().st_size)
    assert re.search(f"^503 {agent.stream}-shop: ", agent.get("/readyz"))
    cluster.enter_context(socket.create_connection(("127.0.0.1", agent.port))).sendall(b"GET /rea")
    node.logctl("streams", "create", agent.stream + "-shop")
    agent.await_metrics(blocked=0, lag_bytes=0, records_total=1)
    assert node.logctl("ready", f"http://127.0.0.1:{agent.port}") == "ok\n"
