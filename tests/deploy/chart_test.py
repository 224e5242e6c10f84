#!/usr/bin/env -S python3 -B
"""The Helm chart: what it renders, and how a Kubernetes control plane treats it.

Needs helm and kubectl. The class ControlPlane also needs etcd, kube-apiserver,
kube-controller-manager and openssl. There is no kubelet, so the test sets the status of the pods.
"""

import base64
import json
import os
import pathlib
import re
import secrets
import socket
import subprocess
import tempfile
import unittest

from support import CHART, TOP, attempt, main, missing, render, run, skip_script, stop, wait_until

EXPOSURE = {"type": "LoadBalancer", "annotations": {"dns": "k{ordinal}"}, "loadBalancerSourceRanges": ["192.0.2.0/24"]}
OPTIONAL_VALUES = {
    "podLabels": {"team": "logs"}, "service": EXPOSURE, "tls": {"publicSecret": "public"},
    "serviceAccount": {"create": True, "name": "nodes", "annotations": {"role": "backup"}},
    "ingress": {"enabled": True, "host": "logs.example", "className": "nginx", "tlsSecret": "edge",
                "annotations": {"issuer": "acme"}},
    "syslog": {"udp": True, "tcp": True, "tls": True, **EXPOSURE},
    "kafka": {"external": {"enabled": True, "address": "k{ordinal}.example:3090{ordinal}", **EXPOSURE}}}
EXPOSED = [f"--set-json={name}={json.dumps(value)}" for name, value in OPTIONAL_VALUES.items()]
EVERYTHING = ("--set", "agent.enabled=true,serviceMonitor.enabled=true,prometheusRule.enabled=true,dashboard.enabled=true",
              *EXPOSED)
NO_CONTROL_PLANE = missing("etcd", "kube-apiserver", "kube-controller-manager", "openssl")


def pod_of(workload):
    return workload["spec"]["template"]["spec"]


def variables_of(workload):
    return {each["name"]: each.get("value") for each in pod_of(workload)["containers"][0]["env"]}


class Templates(unittest.TestCase):
    maxDiff = None

    def refusal(self, *flags):
        done = attempt("helm", "template", "lignum", CHART, *flags)
        self.assertNotEqual(done.returncode, 0, flags)
        return done.stderr

    def test_lint_passes(self):
        run("helm", "lint", "--strict", CHART)
        run("helm", "lint", "--strict", CHART, *EVERYTHING)

    def test_versions_equal_that_of_the_project(self):
        project = (TOP / "CMakeLists.txt").read_text()
        version = "".join(re.search(r"(?s)project\(\w+\s+VERSION (\S+).*?\{PROJECT_VERSION\}(\S*)", project).groups())
        chart = (CHART / "Chart.yaml").read_text()
        self.assertIn(f'\nversion: {version}\nappVersion: "{version}"\n', chart)

    def test_each_node_advertises_its_entry_in_the_peer_list(self):
        objects = render("--set", "replicas=5,clusterDomain=example", release="eu")
        nodes = objects["StatefulSet/eu-lignum"]
        advertise = variables_of(nodes)["LOGD_ADVERTISE"]
        self.assertEqual(advertise, f"$(POD_NAME).{nodes['spec']['serviceName']}.logs.svc.example:7400")
        self.assertEqual(objects["ConfigMap/eu-lignum-peers"]["data"]["LOGD_PEERS"].split(","),
                         [advertise.replace("$(POD_NAME)", f"eu-lignum-{ordinal}") for ordinal in range(5)])
        self.assertTrue(objects[f"Service/{nodes['spec']['serviceName']}"]["spec"]["publishNotReadyAddresses"])
        self.assertEqual(nodes["spec"]["podManagementPolicy"], "Parallel")

    def test_pod_templates_do_not_depend_on_the_number_of_nodes(self):
        three, five = (render(*EVERYTHING, "--set", f"replicas={count}") for count in (3, 5))
        for name in "StatefulSet/lignum", "DaemonSet/lignum-agent":
            self.assertEqual(three[name]["spec"]["template"], five[name]["spec"]["template"])

    def test_token_is_random_unless_a_secret_exists(self):
        first, second = (base64.b64decode(render()["Secret/lignum-token"]["data"]["token"]) for _ in range(2))
        self.assertRegex(first, rb"\A[0-9a-f]{64}\Z")
        self.assertNotEqual(first, second)
        objects = render("--set", "existingSecret=mine")
        self.assertNotIn("Secret/lignum-token", objects)
        self.assertEqual(pod_of(objects["StatefulSet/lignum"])["volumes"][-1]["secret"]["secretName"], "mine")
        self.assertEqual(objects, render("--set", "existingSecret=mine"))

    def test_settings_become_variables(self):
        settings = {"LOGD_LIMITS_MEMORY": 2000000000, "LOGD_SEARCH_INDEX": False, "LOGD_ZONE": "a",
                    "LOGD_TLS_NAMES": "logs.example"}
        nodes = render("--set-json", f"env={json.dumps(settings)}")["StatefulSet/lignum"]
        variables = variables_of(nodes)
        self.assertEqual(len(variables), len(pod_of(nodes)["containers"][0]["env"]), "duplicates")
        self.assertEqual([variables[name] for name in settings], [
            "2000000000", "false", "a",
            "lignum,lignum.logs,lignum.logs.svc,lignum.logs.svc.cluster.local,logs.example"])

    def test_only_version_1_0_keeps_the_old_probe_and_has_no_shutdown_delay(self):
        old, new = ("/readyz", None), ("/trafficz?caught_up", "5s")
        for values, expected in [("image.tag=", new), ("image.tag=1.10.0", new), ("image.tag=mine", new),
                                 ("image.tag=1.0.0", old), ("image.tag=mine,image.version=1.0.0", old),
                                 ("env.LOGD_SHUTDOWN_DELAY=20s", (new[0], "20s"))]:
            nodes = render("--set", values)["StatefulSet/lignum"]
            self.assertEqual((pod_of(nodes)["containers"][0]["readinessProbe"]["httpGet"]["path"],
                              variables_of(nodes).get("LOGD_SHUTDOWN_DELAY")), expected, values)

    def test_agent_gets_no_token_and_no_traffic(self):
        objects = render(*EVERYTHING)
        agent = objects["DaemonSet/lignum-agent"]
        self.assertNotIn("lignum-token", json.dumps(agent))
        labels = agent["spec"]["template"]["metadata"]["labels"].items()
        self.assertFalse(objects["Service/lignum"]["spec"]["selector"].items() <= labels)
        self.assertFalse(objects["PodDisruptionBudget/lignum"]["spec"]["selector"]["matchLabels"].items() <= labels)

    def test_accounts_get_only_the_permissions_that_they_need(self):
        def granted(*flags):
            return {(name.partition("/")[2], rule["resources"][0], *rule.get("resourceNames", []), *rule["verbs"])
                    for name, each in render(*EVERYTHING, *flags).items() for rule in each.get("rules", [])}
        self.assertEqual(granted(), {
            ("logs:lignum-zone", "nodes", "get"), ("logs:lignum-agent", "pods", "list", "watch"),
            ("logs:lignum-setup", "configmaps", "lignum-public", "patch"),
            *(("logs:lignum-setup", "secrets", f"lignum-{name}-login", "get", "patch")
              for name in ("admin", "agent", "monitoring"))})
        self.assertEqual(granted("--set", "zoneFromNode=false,agent.podMetadata=false,setup.enabled=false"), set())
        self.assertEqual(granted("--set", "image.tag=1.0.0"), set())
        nodes = pod_of(render()["StatefulSet/lignum"])
        self.assertEqual((nodes["serviceAccountName"], nodes["automountServiceAccountToken"]), ("lignum", False))
        self.assertNotIn("serviceaccount", json.dumps(nodes["containers"]))

    def test_setup_job_is_replaced_when_it_changes_and_absent_during_a_restore(self):
        def jobs(*flags):
            return {name: json.dumps(each) for name, each in render(*flags).items() if name.startswith("Job/lignum-setup")}
        variants = [jobs(*flags) for flags in ([], ["--set=agent.enabled=true"], ["--set=env.LOGD_LIMITS_DISK=off"],
                                               ["--set=setup.documents.users[0].name=a"],
                                               ["--set=setup.documents.users[0].name=b"])]
        self.assertEqual(len({name for variant in variants for name in variant}), len(variants))
        self.assertEqual(["--disk-limit=80%" in str(variant) for variant in variants[:3]], [True, True, False])
        self.assertEqual(jobs("--set=restore.url=/backup"), {})
        self.assertIn("would not be applied", self.refusal("--set=setup.enabled=false,setup.documents.users[0].name=a"))

    def test_prometheus_scrapes_each_node_once_and_verifies_it(self):
        objects = render(*EVERYTHING, "--set", "serviceMonitor.labels.release=prometheus")
        monitor = objects["ServiceMonitor/lignum"]
        self.assertEqual(monitor["metadata"]["labels"]["release"], "prometheus")
        self.assertIn({"action": "labeldrop", "regex": "pod"}, monitor["spec"]["endpoints"][0]["relabelings"])
        selector = monitor["spec"]["selector"]["matchLabels"].items()
        self.assertEqual([name for name, each in objects.items()
                          if each["kind"] == "Service" and selector <= each["metadata"]["labels"].items()],
                         ["Service/lignum-nodes"])
        self.assertIn(monitor["spec"]["endpoints"][0]["tlsConfig"]["serverName"],
                      variables_of(objects["StatefulSet/lignum"])["LOGD_TLS_NAMES"].split(","))

    def test_services_lead_to_the_ports_on_which_logd_listens(self):
        objects = render(*EXPOSED)
        nodes = objects["StatefulSet/lignum"]
        variables = variables_of(nodes)
        ports = {each["name"]: each for each in pod_of(nodes)["containers"][0]["ports"]}
        for name in "lignum", "lignum-syslog", "lignum-kafka-2":
            service = objects[f"Service/{name}"]
            self.assertIn("dns", service["metadata"]["annotations"])
            for key in "type", "loadBalancerSourceRanges":
                self.assertEqual(service["spec"][key], EXPOSURE[key])
            for port in service["spec"]["ports"]:
                self.assertEqual(port.get("protocol"), ports[port["targetPort"]].get("protocol"))
        for kind in "udp", "tcp", "tls":
            self.assertEqual(variables[f"LOGD_SYSLOG_{kind.upper()}"], f":{ports['syslog-' + kind]['containerPort']}")
        self.assertEqual(variables["LOGD_KAFKA_EXTERNAL_LISTEN"], f"0.0.0.0:{ports['kafka']['containerPort']}")
        self.assertIn("192.0.2.0/24", variables["LOGD_SYSLOG_ALLOW"].split(","))
        self.assertIn("lignum-syslog.logs.svc", variables["LOGD_TLS_NAMES"].split(","))

    def test_each_pod_has_a_kafka_service_at_its_external_address(self):
        objects = render(*EXPOSED, "--set", "kafka.external.type=NodePort,kafka.external.loadBalancerSourceRanges=null")
        for ordinal in range(3):
            service = objects[f"Service/lignum-kafka-{ordinal}"]
            self.assertEqual(service["metadata"]["annotations"], {"dns": f"k{ordinal}"})
            self.assertEqual(service["spec"]["selector"]["statefulset.kubernetes.io/pod-name"], f"lignum-{ordinal}")
            self.assertEqual(service["spec"]["ports"][0]["nodePort"], 30900 + ordinal)

    def test_ingress_account_labels_and_certificate_are_applied(self):
        objects = render(*EXPOSED, "--set", "env.LOGD_SYSLOG_ALLOW=192.0.2.1")
        ingress, nodes = objects["Ingress/lignum"], objects["StatefulSet/lignum"]
        self.assertLessEqual({"acme", "HTTPS"}, set(ingress["metadata"]["annotations"].values()))
        self.assertEqual(ingress["spec"]["ingressClassName"], "nginx")
        self.assertEqual(ingress["spec"]["tls"], [{"hosts": ["logs.example"], "secretName": "edge"}])
        pod, variables = pod_of(nodes), variables_of(nodes)
        self.assertEqual(variables["LOGD_HTTP_PUBLIC_URL"], "https://logs.example/")
        self.assertEqual(variables["LOGD_SYSLOG_ALLOW"], "192.0.2.1")
        self.assertEqual(nodes["spec"]["template"]["metadata"]["labels"]["team"], "logs")
        account = objects[f"ServiceAccount/{pod['serviceAccountName']}"]["metadata"]
        self.assertEqual((account["name"], account["annotations"]), ("nodes", {"role": "backup"}))
        volume, mount = pod["volumes"][-1], pod["containers"][0]["volumeMounts"][-1]
        self.assertEqual((volume["name"], volume["secret"]["secretName"]), (mount["name"], "public"))
        self.assertEqual(variables["LOGD_TLS_PUBLIC_CERT_FILE"], mount["mountPath"] + "/tls.crt")

    def test_conventional_values_are_applied(self):
        digest, other = "sha256:" + 64 * "a", {"topologyKey": "rack", "labelSelector": {}}
        required = "requiredDuringSchedulingIgnoredDuringExecution"
        volume, mount = {"name": "more", "emptyDir": {}}, {"name": "more", "mountPath": "/more"}
        values = {"enabled": True, "fullnameOverride": "logs", "image": {"tag": "1", "digest": digest},
                  "affinity": {"nodeAffinity": {}, "podAntiAffinity": {required: [other]}},
                  "initContainers": [{"name": "first", "image": "busybox"}],
                  "agent": {"enabled": True, "podAnnotations": {"a": "b"}, "extraVolumes": [volume],
                            "extraVolumeMounts": [mount]}}
        objects = render(*(f"--set-json={name}={json.dumps(value)}" for name, value in values.items()))
        nodes, agent = pod_of(objects["StatefulSet/logs"]), objects["DaemonSet/logs-agent"]
        self.assertEqual(nodes["containers"][0]["image"], f"lignum:1@{digest}")
        self.assertEqual(nodes["initContainers"][1:], values["initContainers"])
        self.assertIn("nodeAffinity", nodes["affinity"])
        self.assertEqual([term["topologyKey"] for term in nodes["affinity"]["podAntiAffinity"][required]],
                         ["rack", "kubernetes.io/hostname"])
        self.assertEqual(agent["spec"]["template"]["metadata"]["annotations"], {"a": "b"})
        self.assertIn(volume, pod_of(agent)["volumes"])
        self.assertIn(mount, pod_of(agent)["containers"][0]["volumeMounts"])

    def test_alerts_and_dashboard_are_those_of_the_repository(self):
        objects = render(*EVERYTHING, "--set", "prometheusRule.labels.release=prometheus")
        rules, dashboard = objects["PrometheusRule/lignum"], objects["ConfigMap/lignum-dashboard"]
        self.assertEqual(rules["metadata"]["labels"]["release"], "prometheus")
        self.assertEqual([rule["alert"] for group in rules["spec"]["groups"] for rule in group["rules"] if "alert" in rule],
                         re.findall(r"- alert: (\w+)", (CHART / "files/alerts.yml").read_text()))
        self.assertEqual(dashboard["metadata"]["labels"]["grafana_dashboard"], "1")
        self.assertEqual(dashboard["data"]["lignum.json"], (CHART / "files/lignum.json").read_text())

    def test_restore_stops_the_nodes_and_gets_no_traffic(self):
        objects = render("--set", "restore.url=s3://b/p,restore.args={--at,yesterday},env.LOGD_BACKUP_URL=s3://b/q")
        job = objects["Job/lignum-restore"]
        self.assertEqual(objects["StatefulSet/lignum"]["spec"]["replicas"], 0)
        self.assertEqual(pod_of(job)["containers"][0]["args"], ["s3://b/p", "--at", "yesterday"])
        self.assertEqual(variables_of(job)["LOGD_BACKUP_URL"], "s3://b/q")
        labels = job["spec"]["template"]["metadata"]["labels"].items()
        self.assertFalse(objects["Service/lignum"]["spec"]["selector"].items() <= labels)

    def test_reused_values_of_version_1_0_give_the_defaults(self):
        added = [*OPTIONAL_VALUES, "restore", "prometheusRule", "dashboard", "affinity", "initContainers",
                 "setup", "zoneFromNode"]
        self.assertEqual(render("--set=existingSecret=mine", *(f"--set={name}=null" for name in added)),
                         render("--set=existingSecret=mine"))

    def test_documented_values_are_accepted(self):
        values = "".join(re.findall(r"```yaml\n(.*?)```", (TOP / "docs/operating/install.md").read_text(), re.DOTALL))
        self.assertIn("kafka-2.example.com", run("helm", "template", "lignum", CHART, "-f", "-", stdin=values))

    def test_rejects_unsafe_or_contradictory_exposure(self):
        for setting, message in (("syslog.loadBalancerSourceRanges=null", "syslog has no login"),
                                 ("syslog.type=NodePort", "type"), ("service.type=NodePort", "restricts only"),
                                 ("ingress.host=", "needs ingress.host"), ("replicas=11", "k10.example:309010"),
                                 ("kafka.external.address=kafka:9094", "must contain {ordinal}"),
                                 ("env.LOGD_SYSLOG_UDP=:1514", "env.LOGD_SYSLOG_UDP cannot be set"),
                                 (r"podLabels.app\.kubernetes\.io/name=x", "podLabels cannot")):
            self.assertIn(message, self.refusal(*EXPOSED, "--set", setting))

    def test_rejects_invalid_values(self):
        for setting, message in (("replicas=0", "replicas"), ("replica=3", "replica"),
                                 ("persistence.size=20GB", "size"), ("drainedTo=2", "drainedTo=0"),
                                 ("persistence.size=1Mi", "size"), ("env=null", "env"), ("image.repository=null", "repository"),
                                 ("agent.stream=k8s-{pod}", "stream"), ("env.LOGD_HTTP=off", "env.LOGD_HTTP cannot be set"),
                                 ("env.LOGD_JOIN=a:1", "env.LOGD_JOIN cannot be set")):
            self.assertIn(message, self.refusal("--set", setting))


def free_ports(count):
    sockets = [socket.create_server(("127.0.0.1", 0)) for _ in range(count)]
    ports = [each.getsockname()[1] for each in sockets]
    for each in sockets:
        each.close()
    return ports


@unittest.skipIf(NO_CONTROL_PLANE, NO_CONTROL_PLANE)
class ControlPlane(unittest.TestCase):
    """Each test installs the chart in a namespace of its own, which admits only restricted pods."""

    @classmethod
    def setUpClass(cls):
        directory = cls.directory = pathlib.Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        etcd, peer, api = free_ports(3)
        token, key = secrets.token_hex(), directory / "accounts.key"
        run("openssl", "genrsa", "-out", key, "2048")
        (directory / "tokens").write_text(f"{token},admin,admin,system:masters\n")
        config = directory / "kubeconfig"
        config.touch(0o600)
        config.write_text(json.dumps({
            "apiVersion": "v1", "kind": "Config", "current-context": "test",
            "clusters": [{"name": "test", "cluster": {"server": f"https://127.0.0.1:{api}",
                                                      "insecure-skip-tls-verify": True}}],
            "users": [{"name": "test", "user": {"token": token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}]}))
        os.environ.update(KUBECONFIG=str(config), KUBECACHEDIR=str(directory / "cache"))
        cls.start("etcd", f"--data-dir={directory}/etcd", f"--listen-peer-urls=http://127.0.0.1:{peer}",
                  f"--listen-client-urls=http://127.0.0.1:{etcd}",
                  f"--advertise-client-urls=http://127.0.0.1:{etcd}")
        cls.start("kube-apiserver", f"--etcd-servers=http://127.0.0.1:{etcd}", f"--secure-port={api}",
                  "--bind-address=127.0.0.1", "--advertise-address=192.0.2.1", f"--cert-dir={directory}",
                  "--endpoint-reconciler-type=none", f"--token-auth-file={directory}/tokens",
                  "--authorization-mode=RBAC", "--service-cluster-ip-range=10.96.0.0/24",
                  "--service-account-issuer=https://test", f"--service-account-key-file={key}",
                  f"--service-account-signing-key-file={key}")
        try:
            wait_until(lambda: attempt("kubectl", "get", "--raw=/readyz").returncode == 0, "the API is ready")
        except AssertionError as error:
            error.add_note((directory / "kube-apiserver.log").read_text()[-3000:])
            raise
        cls.start("kube-controller-manager", f"--kubeconfig={config}", "--leader-elect=false",
                  "--secure-port=0", "--controllers=statefulset,daemonset,disruption,serviceaccount,"
                  "garbagecollector,pvc-protection")

    @classmethod
    def start(cls, *command):
        with open(cls.directory / f"{command[0]}.log", "w", encoding="utf-8") as log:
            cls.addClassCleanup(stop, subprocess.Popen(command, stdout=log, stderr=log))

    def setUp(self):
        self.namespace = self.create_namespace("restricted")
        self.helm("install")
        self.make_ready(3)

    def create_namespace(self, level):
        name = f"{level}-{secrets.token_hex(4)}"
        run("kubectl", "create", "-f", "-", stdin=json.dumps({
            "apiVersion": "v1", "kind": "Namespace",
            "metadata": {"name": name, "labels": {"pod-security.kubernetes.io/enforce": level}}}))
        return name

    def helm(self, command, *flags, runner=run):
        return runner("helm", command, "lignum", CHART, "--namespace", self.namespace, *flags)

    def refused_upgrade(self, *flags):
        done = self.helm("upgrade", *flags, runner=attempt)
        self.assertNotEqual(done.returncode, 0, flags)
        return done.stderr

    def kubectl(self, *words, runner=run, **options):
        return runner("kubectl", "--namespace", self.namespace, *words, **options)

    def get(self, name):
        return json.loads(self.kubectl("get", name, "-o", "json"))

    def pods(self):
        """Returns the UID of each pod, which changes when the pod is replaced."""
        return {pod["metadata"]["name"]: pod["metadata"]["uid"] for pod in self.get("pods")["items"]}

    def set_ready(self, pod, ready):
        status = {"phase": "Running", "conditions": [{"type": "Ready", "status": str(ready)}]}
        self.kubectl("patch", "pod", pod, "--subresource=status", "-p", json.dumps({"status": status}))

    def wait_for_status(self, name, **fields):
        def matches():
            found = self.get(name)
            expected = {"observedGeneration": found["metadata"]["generation"], **fields}
            return all(found["status"].get(field, 0) == value for field, value in expected.items())
        wait_until(matches, f"{name} has the status {fields}", 60)

    def make_ready(self, count):
        try:
            wait_until(lambda: len(self.pods()) == count, f"there are {count} pods", 60)
        except AssertionError as error:
            error.add_note(self.kubectl("get", "events"))
            raise
        for pod in self.pods():
            self.set_ready(pod, True)
        self.wait_for_status("statefulset/lignum", readyReplicas=count)

    def test_token_survives_upgrade_and_reinstallation(self):
        token = self.get("secret/lignum-token")["data"]
        self.helm("upgrade")
        self.assertEqual(self.get("secret/lignum-token")["data"], token)
        run("helm", "uninstall", "lignum", "--namespace", self.namespace)
        self.assertEqual(len(self.get("pvc")["items"]), 3)
        self.helm("install")
        self.assertEqual(self.get("secret/lignum-token")["data"], token)
        self.kubectl("delete", "secret/lignum-token")
        self.assertIn("Set existingSecret", self.refused_upgrade())

    def test_scaling_restarts_no_node_and_requires_a_drain(self):
        before = self.pods()
        self.helm("upgrade", "--set", "replicas=5")
        self.make_ready(5)
        self.wait_for_status("statefulset/lignum", updatedReplicas=5)
        self.assertLessEqual(before.items(), self.pods().items())

        for flags in ("--reset-values",), ("--set", "replicas=3,drainedTo=4"):
            self.assertIn("would stop lignum-3, lignum-4", self.refused_upgrade(*flags))
        self.assertEqual(self.get("statefulset/lignum")["spec"]["replicas"], 5)
        self.helm("upgrade", "--set", "replicas=3,drainedTo=3")
        self.make_ready(3)
        self.assertEqual(self.pods(), before)
        self.assertEqual(len(self.get("pvc")["items"]), 5)
        self.assertIn("drainedTo=0", self.refused_upgrade("--reuse-values", "--set", "replicas=5"))

    def test_services_and_ingress_are_admitted(self):
        self.helm("upgrade", *EXPOSED)
        self.assertEqual(len(self.get("services,ingresses")["items"]), 7)

    def test_upgrade_waits_for_each_node(self):
        before = self.pods()
        self.helm("upgrade", "--set", "image.tag=next")
        for done, pod in enumerate(sorted(before, reverse=True), 1):
            wait_until(lambda: self.pods().get(pod) not in (None, before[pod]), f"{pod} is replaced", 60)
            self.wait_for_status("statefulset/lignum", updatedReplicas=done, readyReplicas=2)
            self.assertEqual(len(before.items() & self.pods().items()), 3 - done)
            self.set_ready(pod, True)

    def test_eviction_waits_for_an_unready_node(self):
        def evict():
            eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "lignum-0"}}
            return self.kubectl("create", f"--raw=/api/v1/namespaces/{self.namespace}/pods/lignum-0/eviction",
                                "-f", "-", stdin=json.dumps(eviction), runner=attempt)
        self.set_ready("lignum-1", False)
        self.wait_for_status("pdb/lignum", currentHealthy=2, disruptionsAllowed=0)
        self.assertIn("disruption budget", evict().stderr)
        self.set_ready("lignum-1", True)
        self.wait_for_status("pdb/lignum", disruptionsAllowed=1)
        self.assertEqual(evict().returncode, 0)

    def test_agent_is_admitted_in_its_own_namespace_and_notes_create_its_login(self):
        agents = self.create_namespace("privileged")
        run("kubectl", "create", "-f", "-", stdin=json.dumps({
            "apiVersion": "v1", "kind": "Node",
            "metadata": {"name": "host-1", "labels": {"kubernetes.io/os": "linux"}}}))
        notes = self.helm("upgrade", "--set", f"agent.enabled=true,agent.namespace={agents},setup.enabled=false")
        commands = re.findall(r"^  (?:login|key)=.*(?:\n    .*)+", notes, re.MULTILINE)
        login = "lignum://user:lgn_key@node:7400/cluster"
        run("bash", "-e", "-c", "\n".join([f"lignum() {{ echo {login}; }}", *commands]))
        monitoring = self.get("secret/lignum-monitoring")["data"]
        self.assertEqual((base64.b64decode(monitoring["key"]), set(monitoring)), (b"lgn_key", {"key", "ca.pem"}))
        self.namespace = agents
        self.assertEqual(base64.b64decode(self.get("secret/lignum-agent")["data"]["login"]).decode(), login)
        wait_until(self.pods, "the pod of the agent is admitted", 60)


if __name__ == "__main__":
    skip_script(missing("helm", "kubectl"))
    main()
