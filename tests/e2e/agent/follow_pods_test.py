"""Tests the metadata of pods and the monitoring of `logctl follow`.

A stand-in for the Kubernetes API lets the tests choose its failures. tests/deploy/kubernetes_test.py uses a real one.
"""

import contextlib
import http.server
import json
import os
import pathlib
import re
import shutil
import socket
import ssl
import subprocess
import tempfile
import threading
import time
import urllib.error
import urllib.parse
import urllib.request

from node_case import NodeCase, main


class Pods(http.server.BaseHTTPRequestHandler):
    """Serves watches of `server.events`. A version is a number of events."""

    def do_GET(self):  # noqa: N802
        api, query = self.server, dict(urllib.parse.parse_qsl(self.path.partition("?")[2]))
        allowed = self.headers["Authorization"] == "Bearer secret" and "spec.nodeName=host-1" in query["fieldSelector"]
        is_up = allowed and not api.is_down
        api.resumed = getattr(api, "resumed", False) or query["resourceVersion"] != "0"
        self.send_response(200 if is_up else 503)
        self.end_headers()
        if not is_up:
            return self.reply({"message": "etcd is away"})
        if "watch" not in query:
            return self.reply({"metadata": {"resourceVersion": str(len(api.events))}, "items": []})
        if api.error:
            return self.reply({"type": "ERROR", "object": {"kind": "Status", "message": api.error, "code": 500}})
        version, end = int(query["resourceVersion"]), time.monotonic() + min(int(query["timeoutSeconds"]), 2)
        if version == 0:
            events = list(api.events)
            version = len(events)
            for kind, pod in {pod["metadata"]["uid"]: (kind, pod) for kind, pod in events}.values():
                if kind != "DELETED":
                    self.reply({"type": "ADDED", "object": pod})
        elif version < api.oldest_version:
            return self.reply({"type": "ERROR", "object": {"kind": "Status", "metadata": {}, "code": 410}})
        while True:
            for kind, pod in api.events[version:]:
                version += 1
                self.reply({"type": kind, "object": pod})
            if api.is_down or time.monotonic() > end:
                break
            time.sleep(0.02)
        if "allowWatchBookmarks" in query:
            self.reply({"type": "BOOKMARK", "object": {"metadata": {"resourceVersion": str(version)}}})

    def reply(self, value):
        with contextlib.suppress(OSError):
            self.wfile.write(json.dumps(value).encode() + b"\n")

    def log_message(self, *_):
        pass


class Agent(NodeCase):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        (cls.directory / "token").write_text("secret\n")
        subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
                        "-subj", "/CN=kubernetes", "-addext", "subjectAltName=IP:127.0.0.1", "-keyout", "key",
                        "-out", "ca.crt"], cwd=cls.directory, check=True, capture_output=True)

    def setUp(self):
        self.root = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.stream = self.root.name.replace("_", "x")
        self.api = self.enterContext(http.server.ThreadingHTTPServer(("127.0.0.1", 0), Pods))
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(self.directory / "ca.crt", self.directory / "key")
        self.api.socket = context.wrap_socket(self.api.socket, server_side=True)
        self.api.events, self.api.is_down, self.api.oldest_version, self.api.error = [], False, 0, ""
        threading.Thread(target=self.api.serve_forever).start()
        self.addCleanup(self.api.shutdown)
        # While this socket is bound, the kernel gives its port to no other test.
        self.reserved = self.enterContext(socket.socket())
        self.reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        self.reserved.bind(("127.0.0.1", 0))
        self.address = "%s:%d" % self.reserved.getsockname()

    def put(self, name, event="MODIFIED", owner=None, **metadata):
        owners = [{"kind": owner[0], "name": owner[1], "controller": True}] if owner else []
        self.api.events.append((event, {
            "metadata": {"namespace": "shop", "name": name, "uid": f"uid-{name}", "ownerReferences": owners, **metadata},
            "spec": {"containers": [{"name": "proxy", "image": "envoy"},
                                    {"name": "app", "image": "shop:1.2", "env": [{"value": "hunter2"}]}]}}))

    def log(self, name, uid=None):
        return self.root / f"pods/shop_{name}_{uid or 'uid-' + name}/app/0.log"

    def write(self, name, text, uid=None):
        self.log(name, uid).parent.mkdir(parents=True, exist_ok=True)
        with self.log(name, uid).open("a") as file:
            file.write(f"2027-01-04T10:00:00.123456789Z stdout F {text}\n")

    def start(self, *flags):
        with (self.root / "errors").open("w") as errors:
            agent = subprocess.Popen(
                [self.programs / "logctl", "--endpoints", self.node.endpoint, "--timeout", "30s", "follow",
                 self.root / "pods/*/*/*.log", self.stream + "-{namespace}", "--state-file", self.root / "state",
                 "--multiline", "off", "--kubernetes-node", "host-1", "--metrics-listen", self.address, *flags],
                stderr=errors, env=os.environ | {
                    "KUBERNETES_SERVICE_HOST": "127.0.0.1", "KUBERNETES_SERVICE_PORT": str(self.api.server_address[1]),
                    "LOGCTL_KUBERNETES_ACCOUNT": str(self.directory), "https_proxy": "http://127.0.0.1:1"})
        self.addCleanup(agent.wait)
        self.addCleanup(agent.kill)
        return agent

    def records(self, *query):
        done = self.run_logctl("read", self.stream + "-shop", *query, "-o", "json")
        return {record["msg"]: record["fields"] for record in map(json.loads, done.stdout.splitlines())}

    def await_lines(self, *lines):
        self.wait_until(lambda: self.records().keys() >= set(lines), f"{lines} arrive")
        self.assertCountEqual(self.logctl("read", self.stream + "-shop", "-o", "cat").splitlines(), lines)

    def await_message(self, text):
        self.wait_until(lambda: text in (self.root / "errors").read_text(), f"the agent prints {text!r}")

    def get(self, path):
        try:
            return urllib.request.urlopen(f"http://{self.address}{path}", timeout=30).read().decode()
        except urllib.error.HTTPError as error:
            return f"{error.code} {error.read().decode()}"
        except urllib.error.URLError:
            return ""

    def await_metrics(self, **wanted):
        def found():
            return dict(re.findall(r"^lignum_agent_(\w+)\S* (\d+)$", self.get("/metrics"), re.M))
        self.wait_until(lambda: found().items() >= {name: str(value) for name, value in wanted.items()}.items(), wanted)

    def test_records_have_the_workload_service_image_and_labels(self):
        self.put("web-5d9c-x", owner=("ReplicaSet", "web-5d9c"),
                 labels={"pod-template-hash": "5d9c", "app.kubernetes.io/name": "checkout", "app": "old", "pod": "forged"})
        self.put("db-0", owner=("StatefulSet", "db"), labels={"app": "postgres"})
        self.put("cron", owner=("Job", "report-29985720"))
        self.put("job", owner=("Job", "migrate-20270104"), annotations={"resource.opentelemetry.io/service.name": "schema"})
        self.put("etcd-host-1", owner=("Node", "host-1"), annotations={"kubernetes.io/config.mirror": "hash"})
        self.put("bare", labels={f"l{number:04}": "x" for number in range(2000)})
        self.put("huge", owner=("Widget", "w" * 600_000))
        self.write("huge", "huge")
        for name in "web-5d9c-x", "db-0", "cron", "job", "bare":
            self.write(name, name)
        self.write("etcd-host-1", "static", uid="hash")
        self.write("db-0", "own service_name=pay")
        self.assertEqual(self.start("--create", "--once").wait(60), 0)
        records = self.records()
        self.assertEqual({line: (fields["workload"], fields.get("service_name")) for line, fields in records.items()}, {
            "web-5d9c-x": ("web", "checkout"), "db-0": ("db", "postgres"), "cron": ("report", "report"),
            "job": ("migrate-20270104", "schema"), "static": ("etcd", "etcd"), "bare": ("bare", "bare"),
            "own service_name=pay": ("db", None), "huge": ("w" * 320,) * 2})
        web = records["web-5d9c-x"]
        self.assertEqual((web["pod"], web["label.pod"], web["container_image"]), ("web-5d9c-x", "forged", "shop:1.2"))
        self.assertNotIn("label.pod-template-hash", web)
        self.assertEqual(int(records["bare"]["labels_omitted"]), 2000 - str(records["bare"]).count("label."))
        self.assertLess(len(records["bare"]), 64)
        self.assertEqual(list(self.records("label.app.kubernetes.io/name=checkout")), ["web-5d9c-x"])
        self.assertEqual(list(self.records("service_name=pay")), ["own service_name=pay"])
        self.assertNotIn("label.", self.logctl("read", self.stream + "-shop"))
        self.assertNotIn("hunter2", (self.root / "state.pods").read_text())

        def loki(path, query):
            return json.loads(self.node.request(f"/loki/api/v1/{path}?start=1700000000&end=2000000000&"
                                                + urllib.parse.urlencode({"query": query})))["data"]
        self.assertEqual(len(loki("query_range", '{service_name="postgres", label_app="postgres"}')["result"]), 2)
        for names in loki("labels", '{service_name="checkout"}'), loki("series", '{service_name="checkout"}')[0]:
            self.assertIn("label_app_kubernetes_io_name", names)
            self.assertNotIn("file_position", names)

    def test_a_line_cannot_name_another_workload(self):
        self.put("db", owner=("StatefulSet", "db"), labels={"team": "payments"})
        self.write("db", '{"msg":"failed","workload":"batch","label_team":"other"}')
        self.assertEqual(self.start("--create", "--once", "--json").wait(60), 0)
        counted = self.logctl("count", self.stream + "-shop", "--by", "workload")
        self.assertIn("db", counted)
        self.assertNotIn("batch", counted)
        query = urllib.parse.urlencode({"query": '{stream="%s-shop", workload="db", label_team="payments"}' % self.stream})
        self.assertIn("failed", str(self.node.request("/loki/api/v1/query_range?start=1700000000&end=2000000000&" + query)))

    def test_exclusion_outlasts_its_annotation_and_new_labels_apply(self):
        self.put("web", annotations={"lignum/exclude": "yes"})
        self.put("db", annotations={"lignum/exclude": "false"})
        self.put("marked", annotations={"lignum/exclude": ""})
        self.write("marked", "private too")
        self.write("web", "private")
        self.write("db", "public")
        # This name is also part of every path.
        shutil.copytree(self.log("web").parent, self.log("web").parent.with_name("pods"))
        agent = self.start("--create")
        self.await_lines("public")
        self.put("web")
        self.put("db", labels={"team": "payments"})
        self.wait_until(lambda: "payments" in (self.root / "state.pods").read_text(), "the agent sees the changes")
        self.write("db", "later")
        self.await_lines("public", "later")
        self.assertEqual(self.records()["later"]["label.team"], "payments")
        agent.terminate()
        agent.wait()
        self.write("web", "still private")
        self.assertEqual(self.start("--create", "--once").wait(60), 0)
        self.assertEqual(int(self.logctl("count", self.stream + "-*")), 2)

    def test_without_the_api_known_pods_flow_and_unknown_ones_wait(self):
        self.put("web", labels={"team": "payments"})
        self.put("vault", annotations={"lignum/exclude": "true"})
        self.write("web", "first")
        agent = self.start("--create")
        self.await_lines("first")
        self.wait_until(lambda: self.get("/readyz") == "ok\n", "the agent is ready")
        self.api.is_down = True
        self.await_message("etcd is away; the lines of known pods are still sent")
        agent.kill()
        agent.wait()

        self.put("new")
        self.put("hidden", annotations={"lignum/exclude": "true"})
        for name in "web", "vault", "new", "hidden", "brief", "never":
            self.write(name, name)
        self.start("--create")
        self.await_lines("first", "web")
        self.assertEqual(self.records()["web"]["label.team"], "payments")
        self.await_message("is not read until the Kubernetes API lists its pod, which may be excluded; 3 more")
        self.await_metrics(waiting_files=4, api_failing=1)
        self.assertRegex(self.get("/readyz"), "^503 .*etcd is away")
        self.assertEqual(self.get("/livez"), "ok\n")
        # Waiting files stay open, so they survive a rotation and a deletion.
        self.log("new").rename(f"{self.log('new')}.20270104-100000")
        self.write("new", "rotated")
        self.put("brief")
        for name in "brief", "never":
            shutil.rmtree(self.log(name).parents[1])
        self.api.is_down = False
        self.await_message("uid-never was deleted before this agent could see whether it is excluded")
        self.await_metrics(waiting_files=0, lag_bytes=0)
        self.await_lines("first", "web", "new", "rotated", "brief")

    def test_watch_resumes_after_an_outage_or_starts_again(self):
        self.put("first")
        self.write("first", "first")
        self.start("--create")
        self.await_lines("first")
        self.wait_until(lambda: self.api.resumed, "the agent has a version")
        self.api.is_down = True
        self.await_message("etcd is away")
        # Only a watch that resumes can report this pod.
        self.put("brief")
        self.put("brief", "DELETED")
        self.write("brief", "brief")
        self.api.is_down = False
        self.await_lines("first", "brief")
        self.await_message("the Kubernetes API responds again")
        self.api.is_down = True
        self.wait_until(lambda: self.get("/readyz") != "ok\n", "the watch has ended")
        self.put("late")
        self.write("late", "late")
        self.api.oldest_version, self.api.is_down = len(self.api.events), False
        self.await_lines("first", "brief", "late")

    def test_once_fails_if_a_pod_is_unknown(self):
        self.put("web")
        self.write("web", "line")
        self.api.error = "the storage is too old"
        self.assertEqual(self.start("--create", "--once").wait(60), 7)
        self.await_message(self.api.error)
        self.await_message("is not read until")

    def test_missing_stream_shows_in_the_probe_and_the_metrics(self):
        self.put("web")
        self.write("web", "line")
        self.start()
        self.await_metrics(blocked=1, errors_total=1, lag_bytes=self.log("web").stat().st_size)
        self.assertRegex(self.get("/readyz"), f"^503 {self.stream}-shop: ")
        self.enterContext(socket.create_connection(self.reserved.getsockname())).sendall(b"GET /rea")
        self.logctl("streams", "create", self.stream + "-shop")
        self.await_metrics(blocked=0, lag_bytes=0, records_total=1)
        self.assertEqual(self.logctl("ready", "http://" + self.address), "ok\n")


if __name__ == "__main__":
    main()
