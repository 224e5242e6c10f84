"""The Helm chart: what it renders, and how a Kubernetes control plane treats it.

Needs helm and kubectl. TestControlPlane also needs etcd, kube-apiserver,
kube-controller-manager and openssl. There is no kubelet, so the test sets the status of the pods.
"""

import base64
import json
import re
import secrets

import pytest

from tests.deploy.support import CHART, checked
from tests.harness import ROOT, free_port, run, wait_until

pytestmark = pytest.mark.needs("helm", "kubectl")

EXPOSURE = {"type": "LoadBalancer", "annotations": {"dns": "k{ordinal}"},
            "loadBalancerSourceRanges": ["192.0.2.0/24"]}
OPTIONAL_VALUES = {
    "podLabels": {"team": "logs"}, "service": EXPOSURE, "tls": {"publicSecret": "public"},
    "serviceAccount": {"create": True, "name": "nodes", "annotations": {"role": "backup"}},
    "ingress": {"enabled": True, "host": "logs.example", "className": "nginx", "tlsSecret": "edge",
                "annotations": {"issuer": "acme"}},
    "syslog": {"udp": True, "tcp": True, "tls": True, **EXPOSURE},
    "kafka": {"external": {"enabled": True, "address": "k{ordinal}.example:3090{ordinal}",
                           **EXPOSURE}}}
EXPOSED = [f"--set-json={name}={json.dumps(value)}" for name, value in OPTIONAL_VALUES.items()]
EVERYTHING = ("--set", "agent.enabled=true,serviceMonitor.enabled=true,"
              "prometheusRule.enabled=true,dashboard.enabled=true",
              *EXPOSED)


def render(*flags, release="lignum", namespace="logs"):
    """Returns the objects of the chart, keyed by "Kind/name". Needs helm and kubectl."""
    manifest = checked("helm", "template", release, CHART, "--namespace", namespace, *flags)
    # An empty patch converts YAML to JSON without a server.
    text = checked("kubectl", "patch", "--local", "-f", "-", "--type=merge", "-p", "{}", "-o",
                   "json", stdin=manifest).strip()
    objects = {}
    while text:
        found, end = json.JSONDecoder().raw_decode(text)
        objects[f"{found['kind']}/{found['metadata']['name']}"] = found
        text = text[end:].lstrip()
    return objects


def pod_of(workload):
    return workload["spec"]["template"]["spec"]


def variables_of(workload):
    return {each["name"]: each.get("value") for each in pod_of(workload)["containers"][0]["env"]}


def refusal(*flags):
    done = run("helm", "template", "lignum", CHART, *flags)
    assert done.returncode != 0, flags
    return done.stderr


def test_lint_passes():
    checked("helm", "lint", "--strict", CHART)
    checked("helm", "lint", "--strict", CHART, *EVERYTHING)


def test_versions_equal_that_of_the_project():
    project = (ROOT / "CMakeLists.txt").read_text()
    version = "".join(re.search(r"(?s)project\(\w+\s+VERSION (\S+).*?\{PROJECT_VERSION\}(\S*)",
                                project).groups())
    chart = (CHART / "Chart.yaml").read_text()
    assert f'\nversion: {version}\nappVersion: "{version}"\n' in chart


def test_each_node_advertises_its_entry_in_the_peer_list():
    objects = render("--set", "replicas=5,clusterDomain=example", release="eu")
    nodes = objects["StatefulSet/eu-lignum"]
    advertise = variables_of(nodes)["LOGD_ADVERTISE"]
    assert advertise == f"$(POD_NAME).{nodes['spec']['serviceName']}.logs.svc.example:7400"
    assert objects["ConfigMap/eu-lignum-peers"]["data"]["LOGD_PEERS"].split(",") == \
        [advertise.replace("$(POD_NAME)", f"eu-lignum-{ordinal}") for ordinal in range(5)]
    assert objects[f"Service/{nodes['spec']['serviceName']}"]["spec"]["publishNotReadyAddresses"]
    assert nodes["spec"]["podManagementPolicy"] == "Parallel"


def test_pod_templates_do_not_depend_on_the_number_of_nodes():
    three, five = (render(*EVERYTHING, "--set", f"replicas={count}") for count in (3, 5))
    for name in "StatefulSet/lignum", "DaemonSet/lignum-agent":
        assert three[name]["spec"]["template"] == five[name]["spec"]["template"]


def test_token_is_random_unless_a_secret_exists():
    first, second = (base64.b64decode(render()["Secret/lignum-token"]["data"]["token"])
                     for _ in range(2))
    assert re.search(rb"\A[0-9a-f]{64}\Z", first)
    assert first != second
    objects = render("--set", "existingSecret=mine")
    assert "Secret/lignum-token" not in objects
    assert pod_of(objects["StatefulSet/lignum"])["volumes"][-1]["secret"]["secretName"] == "mine"
    assert objects == render("--set", "existingSecret=mine")


def test_settings_become_variables():
    settings = {"LOGD_LIMITS_MEMORY": 2000000000, "LOGD_SEARCH_INDEX": False, "LOGD_ZONE": "a",
                "LOGD_TLS_NAMES": "logs.example"}
    nodes = render("--set-json", f"env={json.dumps(settings)}")["StatefulSet/lignum"]
    variables = variables_of(nodes)
    assert len(variables) == len(pod_of(nodes)["containers"][0]["env"]), "duplicates"
    assert [variables[name] for name in settings] == [
        "2000000000", "false", "a",
        "lignum,lignum.logs,lignum.logs.svc,lignum.logs.svc.cluster.local,logs.example"]


def test_only_version_1_0_keeps_the_old_probe_and_has_no_shutdown_delay():
    old, new = ("/readyz", None), ("/trafficz?caught_up", "5s")
    for values, expected in [("image.tag=", new), ("image.tag=1.10.0", new),
                             ("image.tag=mine", new),
                             ("image.tag=1.0.0", old), ("image.tag=mine,image.version=1.0.0", old),
                             ("env.LOGD_SHUTDOWN_DELAY=20s", (new[0], "20s"))]:
        nodes = render("--set", values)["StatefulSet/lignum"]
        assert (pod_of(nodes)["containers"][0]["readinessProbe"]["httpGet"]["path"],
                variables_of(nodes).get("LOGD_SHUTDOWN_DELAY")) == expected, values


def test_agent_gets_no_token_and_no_traffic():
    objects = render(*EVERYTHING)
    agent = objects["DaemonSet/lignum-agent"]
    assert "lignum-token" not in json.dumps(agent)
    labels = agent["spec"]["template"]["metadata"]["labels"].items()
    assert not (objects["Service/lignum"]["spec"]["selector"].items() <= labels)
    assert not (objects["PodDisruptionBudget/lignum"]["spec"]["selector"]["matchLabels"].items()
                <= labels)


def test_accounts_get_only_the_permissions_that_they_need():
    def granted(*flags):
        return {(name.partition("/")[2], rule["resources"][0], *rule.get("resourceNames", []),
                 *rule["verbs"])
                for name, each in render(*EVERYTHING, *flags).items()
                for rule in each.get("rules", [])}
    assert granted() == {("logs:lignum-zone", "nodes", "get"),
                         ("logs:lignum-agent", "pods", "list", "watch"),
                         ("logs:lignum-setup", "configmaps", "lignum-public", "patch"),
                         *(("logs:lignum-setup", "secrets", f"lignum-{name}-login", "get", "patch")
                           for name in ("admin", "agent", "monitoring"))}
    assert granted("--set", "zoneFromNode=false,agent.podMetadata=false,setup.enabled=false") == \
        set()
    assert granted("--set", "image.tag=1.0.0") == set()
    nodes = pod_of(render()["StatefulSet/lignum"])
    assert (nodes["serviceAccountName"], nodes["automountServiceAccountToken"]) == ("lignum", False)
    assert "serviceaccount" not in json.dumps(nodes["containers"])


def test_setup_job_is_replaced_when_it_changes_and_absent_during_a_restore():
    def jobs(*flags):
        return {name: json.dumps(each) for name, each in render(*flags).items()
                if name.startswith("Job/lignum-setup")}
    variants = [jobs(*flags)
                for flags in ([], ["--set=agent.enabled=true"], ["--set=env.LOGD_LIMITS_DISK=off"],
                              ["--set=setup.documents.users[0].name=a"],
                              ["--set=setup.documents.users[0].name=b"])]
    assert len({name for variant in variants for name in variant}) == len(variants)
    assert ["--disk-limit=80%" in str(variant) for variant in variants[:3]] == [True, True, False]
    assert jobs("--set=restore.url=/backup") == {}
    assert "would not be applied" in \
        refusal("--set=setup.enabled=false,setup.documents.users[0].name=a")


def test_prometheus_scrapes_each_node_once_and_verifies_it():
    objects = render(*EVERYTHING, "--set", "serviceMonitor.labels.release=prometheus")
    monitor = objects["ServiceMonitor/lignum"]
    assert monitor["metadata"]["labels"]["release"] == "prometheus"
    assert {"action": "labeldrop", "regex": "pod"} in monitor["spec"]["endpoints"][0]["relabelings"]
    selector = monitor["spec"]["selector"]["matchLabels"].items()
    assert [name for name, each in objects.items() if each["kind"] == "Service" and selector
            <= each["metadata"]["labels"].items()] == ["Service/lignum-nodes"]
    assert monitor["spec"]["endpoints"][0]["tlsConfig"]["serverName"] in \
        variables_of(objects["StatefulSet/lignum"])["LOGD_TLS_NAMES"].split(",")


def test_services_lead_to_the_ports_on_which_logd_listens():
    objects = render(*EXPOSED)
    nodes = objects["StatefulSet/lignum"]
    variables = variables_of(nodes)
    ports = {each["name"]: each for each in pod_of(nodes)["containers"][0]["ports"]}
    for name in "lignum", "lignum-syslog", "lignum-kafka-2":
        service = objects[f"Service/{name}"]
        assert "dns" in service["metadata"]["annotations"]
        for key in "type", "loadBalancerSourceRanges":
            assert service["spec"][key] == EXPOSURE[key]
        for port in service["spec"]["ports"]:
            assert port.get("protocol") == ports[port["targetPort"]].get("protocol")
    for kind in "udp", "tcp", "tls":
        assert variables[f"LOGD_SYSLOG_{kind.upper()}"] == \
            f":{ports['syslog-' + kind]['containerPort']}"
    assert variables["LOGD_KAFKA_EXTERNAL_LISTEN"] == f"0.0.0.0:{ports['kafka']['containerPort']}"
    assert "192.0.2.0/24" in variables["LOGD_SYSLOG_ALLOW"].split(",")
    assert "lignum-syslog.logs.svc" in variables["LOGD_TLS_NAMES"].split(",")


def test_each_pod_has_a_kafka_service_at_its_external_address():
    objects = render(*EXPOSED, "--set",
                     "kafka.external.type=NodePort,kafka.external.loadBalancerSourceRanges=null")
    for ordinal in range(3):
        service = objects[f"Service/lignum-kafka-{ordinal}"]
        assert service["metadata"]["annotations"] == {"dns": f"k{ordinal}"}
        assert service["spec"]["selector"]["statefulset.kubernetes.io/pod-name"] == \
            f"lignum-{ordinal}"
        assert service["spec"]["ports"][0]["nodePort"] == 30900 + ordinal


def test_ingress_account_labels_and_certificate_are_applied():
    objects = render(*EXPOSED, "--set", "env.LOGD_SYSLOG_ALLOW=192.0.2.1")
    ingress, nodes = objects["Ingress/lignum"], objects["StatefulSet/lignum"]
    assert {"acme", "HTTPS"} <= set(ingress["metadata"]["annotations"].values())
    assert ingress["spec"]["ingressClassName"] == "nginx"
    assert ingress["spec"]["tls"] == [{"hosts": ["logs.example"], "secretName": "edge"}]
    pod, variables = pod_of(nodes), variables_of(nodes)
    assert variables["LOGD_HTTP_PUBLIC_URL"] == "https://logs.example/"
    assert variables["LOGD_SYSLOG_ALLOW"] == "192.0.2.1"
    assert nodes["spec"]["template"]["metadata"]["labels"]["team"] == "logs"
    account = objects[f"ServiceAccount/{pod['serviceAccountName']}"]["metadata"]
    assert (account["name"], account["annotations"]) == ("nodes", {"role": "backup"})
    volume, mount = pod["volumes"][-1], pod["containers"][0]["volumeMounts"][-1]
    assert (volume["name"], volume["secret"]["secretName"]) == (mount["name"], "public")
    assert variables["LOGD_TLS_PUBLIC_CERT_FILE"] == mount["mountPath"] + "/tls.crt"


def test_conventional_values_are_applied():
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
    assert nodes["containers"][0]["image"] == f"lignum:1@{digest}"
    assert nodes["initContainers"][1:] == values["initContainers"]
    assert "nodeAffinity" in nodes["affinity"]
    assert [term["topologyKey"] for term in nodes["affinity"]["podAntiAffinity"][required]] == \
        ["rack", "kubernetes.io/hostname"]
    assert agent["spec"]["template"]["metadata"]["annotations"] == {"a": "b"}
    assert volume in pod_of(agent)["volumes"]
    assert mount in pod_of(agent)["containers"][0]["volumeMounts"]


def test_agent_can_follow_the_links_of_docker():
    def host_paths(*flags):
        pod = pod_of(render("--set", "agent.enabled=true", *flags)["DaemonSet/lignum-agent"])
        paths = {each["name"]: each["hostPath"]["path"] for each in pod["volumes"]}
        return [each["mountPath"] for each in pod["containers"][0]["volumeMounts"]
                if each.get("readOnly") and each["mountPath"] == paths[each["name"]]]
    assert host_paths() == ["/var/log/pods", "/var/lib/docker/containers"]
    assert host_paths("--set", "agent.dockerDirectory=") == ["/var/log/pods"]


def test_alerts_and_dashboard_are_those_of_the_repository():
    objects = render(*EVERYTHING, "--set", "prometheusRule.labels.release=prometheus")
    rules, dashboard = objects["PrometheusRule/lignum"], objects["ConfigMap/lignum-dashboard"]
    assert rules["metadata"]["labels"]["release"] == "prometheus"
    assert [rule["alert"] for group in rules["spec"]["groups"] for rule in group["rules"] if "alert"
            in rule] == re.findall(r"- alert: (\w+)", (CHART / "files/alerts.yml").read_text())
    assert dashboard["metadata"]["labels"]["grafana_dashboard"] == "1"
    assert dashboard["data"]["lignum.json"] == (CHART / "files/lignum.json").read_text()


def test_restore_stops_the_nodes_and_gets_no_traffic():
    objects = render(
        "--set", "restore.url=s3://b/p,restore.args={--at,yesterday},env.LOGD_BACKUP_URL=s3://b/q")
    job = objects["Job/lignum-restore"]
    assert objects["StatefulSet/lignum"]["spec"]["replicas"] == 0
    assert pod_of(job)["containers"][0]["args"] == ["s3://b/p", "--at", "yesterday"]
    assert variables_of(job)["LOGD_BACKUP_URL"] == "s3://b/q"
    labels = job["spec"]["template"]["metadata"]["labels"].items()
    assert not (objects["Service/lignum"]["spec"]["selector"].items() <= labels)


def test_reused_values_of_version_1_0_give_the_defaults():
    added = [*OPTIONAL_VALUES, "restore", "prometheusRule", "dashboard", "affinity",
             "initContainers", "setup", "zoneFromNode"]
    assert render("--set=existingSecret=mine",
                  *(f"--set={name}=null" for name in added)) == render("--set=existingSecret=mine")


def test_documented_values_are_accepted():
    values = "".join(re.findall(r"```yaml\n(.*?)```",
                                (ROOT / "docs/operating/install.md").read_text(), re.DOTALL))
    assert "kafka-2.example.com" in checked("helm", "template", "lignum", CHART, "-f", "-",
                                            stdin=values)


def test_rejects_unsafe_or_contradictory_exposure():
    for setting, message in (("syslog.loadBalancerSourceRanges=null", "syslog has no login"),
                             ("syslog.type=NodePort", "type"),
                             ("service.type=NodePort", "restricts only"),
                             ("ingress.host=", "needs ingress.host"),
                             ("replicas=11", "k10.example:309010"),
                             ("kafka.external.address=kafka:9094", "must contain {ordinal}"),
                             ("env.LOGD_SYSLOG_UDP=:1514", "env.LOGD_SYSLOG_UDP cannot be set"),
                             (r"podLabels.app\.kubernetes\.io/name=x", "podLabels cannot")):
        assert message in refusal(*EXPOSED, "--set", setting)


def test_rejects_invalid_values():
    for setting, message in (("replicas=0", "replicas"), ("replica=3", "replica"),
                             ("persistence.size=20GB", "size"), ("drainedTo=2", "drainedTo=0"),
                             ("persistence.size=1Mi", "size"), ("env=null", "env"),
                             ("image.repository=null", "repository"),
                             ("agent.stream=k8s-{pod}", "stream"),
                             ("env.LOGD_HTTP=off", "env.LOGD_HTTP cannot be set"),
                             ("env.LOGD_JOIN=a:1", "env.LOGD_JOIN cannot be set")):
        assert message in refusal("--set", setting)


@pytest.fixture(scope="module")
def control_plane(module_cluster):
    def start(*command):
        module_cluster.spawn(*command, log=f"{command[0]}.log")

    directory = module_cluster.directory
    etcd, peer, api = free_port(), free_port(), free_port()
    token, key = secrets.token_hex(), directory / "accounts.key"
    checked("openssl", "genrsa", "-out", key, "2048")
    (directory / "tokens").write_text(f"{token},admin,admin,system:masters\n")
    config = module_cluster.write_secret("kubeconfig", json.dumps({
        "apiVersion": "v1", "kind": "Config", "current-context": "test",
        "clusters": [{"name": "test", "cluster": {"server": f"https://127.0.0.1:{api}",
                                                  "insecure-skip-tls-verify": True}}],
        "users": [{"name": "test", "user": {"token": token}}],
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}]}))
    environment = module_cluster.enter_context(pytest.MonkeyPatch.context())
    environment.setenv("KUBECONFIG", str(config))
    environment.setenv("KUBECACHEDIR", str(directory / "cache"))
    start("etcd", f"--data-dir={directory}/etcd", f"--listen-peer-urls=http://127.0.0.1:{peer}",
          f"--listen-client-urls=http://127.0.0.1:{etcd}",
          f"--advertise-client-urls=http://127.0.0.1:{etcd}")
    start("kube-apiserver", f"--etcd-servers=http://127.0.0.1:{etcd}", f"--secure-port={api}",
          "--bind-address=127.0.0.1", "--advertise-address=192.0.2.1",
          f"--cert-dir={directory}",
          "--endpoint-reconciler-type=none", f"--token-auth-file={directory}/tokens",
          "--authorization-mode=RBAC", "--service-cluster-ip-range=10.96.0.0/24",
          "--service-account-issuer=https://test", f"--service-account-key-file={key}",
          f"--service-account-signing-key-file={key}")
    wait_until(lambda: run("kubectl", "get", "--raw=/readyz").returncode == 0, "the API is ready",
               120)
    start("kube-controller-manager", f"--kubeconfig={config}", "--leader-elect=false",
          "--secure-port=0", "--controllers=statefulset,daemonset,disruption,serviceaccount,"
          "garbagecollector,pvc-protection")


class Chart:
    """The chart in a namespace of its own, which admits only restricted pods."""

    def __init__(self):
        self.namespace = self.create_namespace("restricted")
        self.helm("install")
        self.make_ready(3)

    def create_namespace(self, level):
        name = f"{level}-{secrets.token_hex(4)}"
        checked("kubectl", "create", "-f", "-", stdin=json.dumps({
            "apiVersion": "v1", "kind": "Namespace",
            "metadata": {"name": name, "labels": {"pod-security.kubernetes.io/enforce": level}}}))
        return name

    def helm(self, command, *flags, runner=checked):
        return runner("helm", command, "lignum", CHART, "--namespace", self.namespace, *flags)

    def refused_upgrade(self, *flags):
        done = self.helm("upgrade", *flags, runner=run)
        assert done.returncode != 0, flags
        return done.stderr

    def kubectl(self, *words, runner=checked, **options):
        return runner("kubectl", "--namespace", self.namespace, *words, **options)

    def get(self, name):
        return json.loads(self.kubectl("get", name, "-o", "json"))

    def pods(self):
        """Returns the UID of each pod, which changes when the pod is replaced."""
        return {pod["metadata"]["name"]: pod["metadata"]["uid"]
                for pod in self.get("pods")["items"]}

    def set_ready(self, pod, ready):
        status = {"phase": "Running", "conditions": [{"type": "Ready", "status": str(ready)}]}
        self.kubectl("patch", "pod", pod, "--subresource=status", "-p",
                     json.dumps({"status": status}))

    def wait_for_status(self, name, **fields):
        def matches():
            found = self.get(name)
            expected = {"observedGeneration": found["metadata"]["generation"], **fields}
            return all(found["status"].get(field, 0) == value for field, value in expected.items())
        wait_until(matches, f"{name} has the status {fields}")

    def make_ready(self, count):
        wait_until(lambda: len(self.pods()) == count,
                   lambda: f"there are {count} pods\n{self.kubectl('get', 'events')}")
        for pod in self.pods():
            self.set_ready(pod, True)
        self.wait_for_status("statefulset/lignum", readyReplicas=count)


@pytest.mark.needs("etcd", "kube-apiserver", "kube-controller-manager", "openssl")
class TestControlPlane:
    @pytest.fixture
    def chart(self, control_plane):
        return Chart()

    def test_token_survives_upgrade_and_reinstallation(self, chart):
        token = chart.get("secret/lignum-token")["data"]
        chart.helm("upgrade")
        assert chart.get("secret/lignum-token")["data"] == token
        checked("helm", "uninstall", "lignum", "--namespace", chart.namespace)
        assert len(chart.get("pvc")["items"]) == 3
        chart.helm("install")
        assert chart.get("secret/lignum-token")["data"] == token
        chart.kubectl("delete", "secret/lignum-token")
        assert "Set existingSecret" in chart.refused_upgrade()

    def test_scaling_restarts_no_node_and_requires_a_drain(self, chart):
        before = chart.pods()
        chart.helm("upgrade", "--set", "replicas=5")
        chart.make_ready(5)
        chart.wait_for_status("statefulset/lignum", updatedReplicas=5)
        assert before.items() <= chart.pods().items()

        for flags in ("--reset-values",), ("--set", "replicas=3,drainedTo=4"):
            assert "would stop lignum-3, lignum-4" in chart.refused_upgrade(*flags)
        assert chart.get("statefulset/lignum")["spec"]["replicas"] == 5
        chart.helm("upgrade", "--set", "replicas=3,drainedTo=3")
        chart.make_ready(3)
        assert chart.pods() == before
        assert len(chart.get("pvc")["items"]) == 5
        assert "drainedTo=0" in chart.refused_upgrade("--reuse-values", "--set", "replicas=5")

    def test_services_and_ingress_are_admitted(self, chart):
        chart.helm("upgrade", *EXPOSED)
        assert len(chart.get("services,ingresses")["items"]) == 7

    def test_upgrade_waits_for_each_node(self, chart):
        before = chart.pods()
        chart.helm("upgrade", "--set", "image.tag=next")
        for done, pod in enumerate(sorted(before, reverse=True), 1):
            wait_until(lambda: chart.pods().get(pod) not in (None, before[pod]),
                       f"{pod} is replaced")
            chart.wait_for_status("statefulset/lignum", updatedReplicas=done, readyReplicas=2)
            assert len(before.items() & chart.pods().items()) == 3 - done
            chart.set_ready(pod, True)

    def test_eviction_waits_for_an_unready_node(self, chart):
        def evict():
            eviction = {"apiVersion": "policy/v1", "kind": "Eviction",
                        "metadata": {"name": "lignum-0"}}
            return chart.kubectl(
                "create", f"--raw=/api/v1/namespaces/{chart.namespace}/pods/lignum-0/eviction",
                "-f", "-", stdin=json.dumps(eviction), runner=run)
        chart.set_ready("lignum-1", False)
        chart.wait_for_status("pdb/lignum", currentHealthy=2, disruptionsAllowed=0)
        assert "disruption budget" in evict().stderr
        chart.set_ready("lignum-1", True)
        chart.wait_for_status("pdb/lignum", disruptionsAllowed=1)
        assert evict().returncode == 0

    def test_agent_is_admitted_in_its_own_namespace_and_notes_create_its_login(self, chart):
        agents = chart.create_namespace("privileged")
        checked("kubectl", "create", "-f", "-", stdin=json.dumps({
            "apiVersion": "v1", "kind": "Node",
            "metadata": {"name": "host-1", "labels": {"kubernetes.io/os": "linux"}}}))
        notes = chart.helm("upgrade", "--set",
                           f"agent.enabled=true,agent.namespace={agents},setup.enabled=false")
        commands = re.findall(r"^  (?:login|key)=.*(?:\n    .*)+", notes, re.MULTILINE)
        login = "lignum://user:lgn_key@node:7400/cluster"
        checked("bash", "-e", "-c", "\n".join([f"lignum() {{ echo {login}; }}", *commands]))
        monitoring = chart.get("secret/lignum-monitoring")["data"]
        assert (base64.b64decode(monitoring["key"]), set(monitoring)) == \
            (b"lgn_key", {"key", "ca.pem"})
        chart.namespace = agents
        assert base64.b64decode(chart.get("secret/lignum-agent")["data"]["login"]).decode() == login
        wait_until(chart.pods, "the pod of the agent is admitted")
