"""Installs the Helm chart on a real Kubernetes, and counts every line through rollouts and faults.

By default this starts a cluster with local_kubernetes.sh, and makes an image of build/dev/bin, or
of the directory in LIGNUM_PROGRAMS. To use a cluster of your own, with at least three hosts, name
it and the image:

    LIGNUM_KUBE_CONTEXT=kind-test LIGNUM_IMAGE=lignum:VERSION tests/deploy/run.sh kubernetes

Each test creates and deletes a namespace. The current context of kubectl is never used.
"""

import base64
import collections
import json
import os
import pathlib
import re
import secrets
import subprocess
import tempfile
import threading
import time

import pytest

from tests.deploy.support import CHART, checked, report
from tests.harness import ROOT, json_lines, missing, run, wait_until

CONTEXT = os.environ.get("LIGNUM_KUBE_CONTEXT")
IMAGE = os.environ.get("LIGNUM_IMAGE", "lignum:test")
BUSYBOX = "busybox:1.37" if CONTEXT else "busybox:local"
LOCAL = ROOT / "tests/deploy/local_kubernetes.sh"
KUBECTL = ["kubectl", "--context", CONTEXT] if CONTEXT else [LOCAL, "run", "kubectl"]
HELM = ["helm", "--kube-context", CONTEXT] if CONTEXT else [LOCAL, "run", "helm"]
LINES_PER_SECOND = 500
PATIENCE = 600
TOOLS = ("helm", "kubectl") if CONTEXT else ("micromamba", "ip", "nsenter", "openssl")

pytestmark = pytest.mark.needs(*TOOLS)
needs_hosts = pytest.mark.skipif(bool(CONTEXT), reason="needs control over the hosts")


@pytest.fixture(scope="session")
def local_environment():
    """Keeps the user's environment, for the download of the tools and for the cluster's DNS."""


@pytest.fixture(scope="module")
def kubernetes(programs):
    if CONTEXT:
        yield
        return
    programs = pathlib.Path(os.environ.get("LIGNUM_PROGRAMS", programs))
    if os.geteuid() != 0:
        pytest.skip("needs root")
    if not pathlib.Path("/sys/fs/cgroup/memory").is_dir():
        pytest.skip("needs cgroup v1, or LIGNUM_KUBE_CONTEXT")
    if not (programs / "logd").exists():
        pytest.skip(f"{programs} has no programs; run ./dev build")
    # Not /tmp, which may be in memory.
    with (tempfile.TemporaryDirectory(prefix="lignum-", dir="/var/tmp") as directory,
          pytest.MonkeyPatch.context() as environment):
        environment.setenv("LOCAL_KUBERNETES_STATE", f"{directory}/cluster")
        try:
            # This involves no code of Lignum, and fails where namespaces, cgroups or downloads are
            # restricted.
            if (started := run(LOCAL, "up", 3, timeout=PATIENCE)).returncode != 0:
                pytest.skip(f"Kubernetes does not start: {started.stderr[-1000:]}")
            checked(LOCAL.with_name("import_lignum.sh"), programs, IMAGE, timeout=PATIENCE)
            yield
        finally:
            checked(LOCAL, "down", timeout=PATIENCE)


class Load:
    """Runs a `logctl append -o json`, and gives it numbered lines until finish()."""

    def __init__(self, cluster, command):
        self.sent = 0
        self.acknowledged = set()
        # The longest time without an acknowledgement.
        self.pause = 0
        self.finished = threading.Event()
        self.process = cluster.spawn(*command, stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                                     cwd=ROOT)
        cluster.callback(self.finished.set)
        self.threads = [threading.Thread(target=each, daemon=True)
                        for each in (self.write, self.read)]
        for thread in self.threads:
            thread.start()

    def write(self):
        with self.process.stdin as pipe:
            while not self.finished.wait(0.1):
                lines = range(self.sent + 1, self.sent + 1 + LINES_PER_SECOND // 10)
                self.sent = lines[-1]
                pipe.writelines(f"record {line}\n" for line in lines)
                pipe.flush()

    def read(self):
        last = None
        with self.process.stdout as pipe:
            for line in pipe:
                self.acknowledged.add(json.loads(line)["line"])
                now = time.monotonic()
                self.pause = max(self.pause, now - (last or now))
                last = now

    def wait_for_progress(self):
        goal = len(self.acknowledged) + LINES_PER_SECOND
        wait_until(lambda: len(self.acknowledged) >= goal or self.process.poll() is not None,
                   "more appends are acknowledged", 120)

    def finish(self):
        """Returns the exit code of the producer."""
        self.finished.set()
        code = self.process.wait(PATIENCE)
        for thread in self.threads:
            thread.join()
        return code


class Release:
    """The chart in a namespace of its own, which is deleted when `cluster` is closed."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.namespace = f"lignum-test-{secrets.token_hex(4)}"
        checked(*KUBECTL, "create", "namespace", self.namespace)
        self.cluster.callback(run, *KUBECTL, "delete", "namespace", self.namespace, "--wait=false")
        self.cluster.callback(run, *HELM, "uninstall", "lignum", "--namespace", self.namespace)
        repository, _, tag = IMAGE.rpartition(":")
        self.values = {"image": {"repository": repository, "tag": tag},
                       "resources": {"requests": {"cpu": "10m", "memory": "128Mi"}}}

    def pod_logs(self):
        """Returns the sections that conftest.py adds to the report of a failure."""
        logs = self.kubectl("logs", "-l", "app.kubernetes.io/name=lignum", "--prefix", "--tail=30",
                            "--all-containers", "--ignore-errors", runner=run)
        return [("pods", self.kubectl("get", "pods,events", runner=run).stdout),
                ("logs", logs.stdout)]

    def kubectl(self, *words, runner=checked, **options):
        return runner(*KUBECTL, "--namespace", self.namespace, *words, timeout=PATIENCE + 60,
                      **options)

    def helm(self, runner=checked, **changes):
        """Installs or upgrades the release. The changed values remain if that succeeds."""
        done = runner(*HELM, "upgrade", "--install", "lignum", CHART, "--namespace", self.namespace,
                      "-f", "-", stdin=json.dumps(self.values | changes))
        if runner is checked:
            self.values |= changes
        return done

    def assert_refused(self, why, **changes):
        done = self.helm(runner=run, **changes)
        assert done.returncode != 0, changes
        assert why in done.stderr

    def roll_out(self, **changes):
        self.helm(**changes)
        self.wait_for_nodes()

    def wait_for_nodes(self):
        self.kubectl("rollout", "status", "statefulset/lignum", f"--timeout={PATIENCE}s")
        for job in self.kubectl("get", "jobs", "-l", "app.kubernetes.io/component=setup", "-o",
                                "name").split():
            self.kubectl("wait", "--for=condition=Complete", job, f"--timeout={PATIENCE}s")

    def secret(self, name, key="login"):
        return base64.b64decode(self.kubectl("get", "secret", name, "-o",
                                             f"jsonpath={{.data.{key}}}")).decode()

    def disk_limits(self):
        return [json.loads(self.logctl("stat", "-o", "json", pod=pod)).get("disk_limit")
                for pod in self.nodes()]

    def service(self):
        return self.kubectl("get", "service/lignum", "-o", "jsonpath={.spec.clusterIP}")

    def nodes(self):
        """Returns the UID of each node's pod, which changes when the pod is replaced."""
        pods = json.loads(self.kubectl("get", "pods", "-l", "app.kubernetes.io/component=node",
                                       "-o", "json"))
        return {pod["metadata"]["name"]: pod["metadata"]["uid"] for pod in pods["items"]}

    def logctl(self, *words, pod="lignum-0", **options):
        return self.kubectl("exec", "-i", pod, "-c", "logd", "--", "logctl", "--token-file",
                            "/run/lignum/token", "--timeout", "60s", *words, **options)

    def start_pod(self, name, image, *command, flags=()):
        self.kubectl("run", name, "--image", image, "--restart=Never",
                     "--image-pull-policy=IfNotPresent", *flags, "--command", "--", *command)
        self.kubectl("wait", "--for=condition=Ready", f"pod/{name}", f"--timeout={PATIENCE}s")

    def start_load(self):
        login = self.logctl("users", "add", "load", "--write", "load*").strip()
        # The image has no shell, so the pod waits for input that never comes.
        self.start_pod("load", IMAGE, "logctl", "append", "load-idle", "--create", flags=[
            "--stdin", "--attach=false", "--leave-stdin-open", f"--env=LOGCTL_LOGIN={login}",
            "--env=LOGCTL_ENDPOINTS=lignum:7400"])
        load = Load(self.cluster, [*KUBECTL, "--namespace", self.namespace, "exec", "-i", "load",
                                   "--", "logctl", "append", "load", "--create", "-o", "json"])
        load.wait_for_progress()
        return load

    def check_load(self, load, nodes=3):
        load.wait_for_progress()
        code = load.finish()
        stored = collections.Counter(
            int(line.split()[1]) for line in self.logctl("read", "load", "-o", "cat").splitlines())
        report(f"{load.sent} records sent, {len(load.acknowledged)} acknowledged, "
               f"{len(stored)} stored; the longest pause was {load.pause:.1f} s")
        assert sorted(load.acknowledged - stored.keys())[:20] == [], "acknowledged records are lost"
        assert [line for line, count in stored.items() if count > 1][:20] == [], "duplicates"
        assert (code, len(load.acknowledged)) == (0, load.sent), "appends have failed"

        def is_redundant():
            status = self.status()
            return (status.get("failure_tolerance"), len(status.get("nodes", []))) == (1, nodes)
        wait_until(is_redundant, f"{nodes} nodes tolerate a failure", 120)
        self.logctl("verify", "--cluster")

    def render(self, values):
        return checked(*HELM, "template", "lignum", CHART, "--namespace", self.namespace, "-f", "-",
                       stdin=json.dumps(values))

    def status(self):
        return json.loads(self.logctl("cluster", "status", "-o", "json", runner=run).stdout or "{}")

    def sync(self, **changes):
        """Deploys like Argo CD: with `helm template`, which cannot see the cluster."""
        self.values |= changes
        manifest = self.render(self.values)
        self.cluster.callback(run, *KUBECTL, "delete", "--wait=false", "-f", "-", stdin=manifest)
        self.kubectl("apply", "-f", "-", stdin=manifest)
        self.wait_for_nodes()
        return manifest


@pytest.fixture
def release(kubernetes, cluster):
    return Release(cluster)


def test_rollout_refuses_no_connection_and_loses_no_line(release):
    release.roll_out(agent={"enabled": True})
    release.kubectl("rollout", "status", "daemonset/lignum-agent", f"--timeout={PATIENCE}s")
    assert all(release.disk_limits())
    release.kubectl("create", "deployment", "checkout", "--image", BUSYBOX, "--replicas=2", "--",
                    "sh", "-c", "seq 1000; exec sleep 3600")
    release.start_pod("vault", BUSYBOX, "sh", "-c", "echo private; exec sleep 3600",
                      flags=["--annotations=lignum/exclude=true"])
    load = release.start_load()
    # Debian's static BusyBox cannot resolve names.
    service = release.service()
    release.start_pod("probe", BUSYBOX, "sh", "-c", f"""
        while [ ! -e /tmp/stop ]; do
          n=$((n + 1))
          if nc -w 10 {service} 7400 </dev/null >/dev/null
          then echo "$n connected"; else echo "$n refused"; fi
          sleep 0.05
        done
        echo end; exec sleep 3600""",
                      flags=['--overrides={"spec": {"terminationGracePeriodSeconds": 0}}'])
    before = release.nodes()
    release.roll_out(env={"LOGD_STREAMS_RETENTION": "30d"})
    assert not before.items() & release.nodes().items(), "a pod was not replaced"
    release.kubectl("exec", "probe", "--", "touch", "/tmp/stop")
    wait_until(lambda: release.kubectl("logs", "probe", "--tail=1") == "end\n", "the probe ends",
               120)
    lines = release.kubectl("logs", "probe").splitlines()
    refused = [line for line in lines[:-1] if not line.endswith(" connected")]
    report(f"{len(refused)} of {len(lines) - 1} new connections failed")
    assert refused[:20] == []
    assert len(lines) > 100
    release.check_load(load)

    def collected():
        read = release.logctl("read", f"k8s-{release.namespace}", "pod=probe", "-o", "cat",
                              runner=run)
        return read.stdout.splitlines()
    wait_until(lambda: "end" in collected(), "the agent has sent the lines of the probe", 120)
    assert collected() == lines
    for query, count in [("workload=checkout service_name=checkout label.app=checkout "
                          f"container_image={BUSYBOX}", 2000),
                         ("label.run=probe", len(lines)), ("pod=vault", 0)]:
        assert int(release.logctl("count", f"k8s-{release.namespace}", *query.split())) == count, \
            query


def add_own_secret(release):
    """Gives the release a token and keys that do not change with each sync. Returns a key."""
    key = f"lgn_{secrets.token_urlsafe(32)}"
    release.kubectl("create", "secret", "generic", "mine",
                    f"--from-literal=token={secrets.token_hex(32)}", f"--from-literal=shop={key}",
                    f"--from-literal=weak=lgn_{'a' * 43}")
    release.values["existingSecret"] = "mine"
    return key


def setup_with(secret_key, *users):
    rules = [{"permission": permission, "names": "shop*"}
             for permission in ("read", "write", "group")]
    return {"documents": {"users": [{"name": "shop", "permissions": rules, "key_env": "KEY"},
                                    *users],
                          "streams": [{"name": "shop", "retention": "30d"}]},
            "env": [{"name": "KEY",
                     "valueFrom": {"secretKeyRef": {"name": "mine", "key": secret_key}}}]}


def test_second_sync_changes_nothing_and_kafka_uses_the_declared_key(release):
    key = add_own_secret(release)
    manifest = release.sync(agent={"enabled": True}, setup=setup_with("shop", {"name": "former"}))
    release.kubectl("rollout", "status", "daemonset/lignum-agent", f"--timeout={PATIENCE}s")

    def state():
        objects = release.kubectl("get", "secrets,configmaps,jobs,roles,serviceaccounts", "-o",
                                  "json")
        return release.nodes(), {each["metadata"]["uid"]: each["metadata"]["resourceVersion"]
                                 for each in json.loads(objects)["items"]}
    before, login = state(), release.secret("lignum-admin-login")
    assert release.sync() == manifest
    release.kubectl("diff", "-f", "-", stdin=manifest)
    assert state() == before

    release.sync(setup=setup_with("shop"))
    assert release.secret("lignum-admin-login") == login
    users = json_lines(release.logctl("users", "ls", "-o", "json"))
    assert [user["name"] for user in users] == ["chart-admin", "chart-agent", "shop"]
    weak = release.render(release.values | {"setup": setup_with("weak")})
    release.kubectl("apply", "-f", "-", stdin=weak)
    wait_until(lambda: "Failed" in release.kubectl("get", "jobs"), "the Job refuses the weak key",
               120)

    if CONTEXT or missing("kcat"):
        pytest.skip("needs kcat, and the network of the local cluster")
    with tempfile.NamedTemporaryFile("w") as authority:
        print(release.kubectl("get", "configmap/lignum-public", "-o", r"jsonpath={.data.ca\.pem}"),
              file=authority, flush=True)
        kcat = [LOCAL, "run", "kcat", "-b", f"lignum.{release.namespace}.svc.cluster.local:7400",
                *(f"-X{setting}" for setting in ("security.protocol=SASL_SSL",
                                                 "sasl.mechanism=PLAIN", "sasl.username=shop",
                                                 f"sasl.password={key}",
                                                 f"ssl.ca.location={authority.name}"))]
        lines = [f"order {number}" for number in range(10_000)]
        checked(*kcat, "-P", "-t", "shop", "-Xenable.idempotence=true", stdin="\n".join(lines))
        assert sorted(checked(*kcat, "-G", "shop", "-o", "beginning", "-e", "-q",
                              "shop").splitlines()) == sorted(lines)


def test_existing_cluster_gets_no_disk_limit(release):
    add_own_secret(release)
    release.sync(setup={"enabled": False})
    release.logctl("append", "old", "--create", stdin="line\n")
    release.sync(setup={"enabled": True})
    assert re.search("^lignum://chart-admin:", release.secret("lignum-admin-login"))
    assert re.search(r"limits.disk_default +off ", release.logctl("settings", "ls"))


@needs_hosts
def test_five_nodes_survive_the_loss_of_each_zone(release):
    release.roll_out(replicas=5, onePodPerHost=False)
    pods = json.loads(release.kubectl("get", "pods", "-l", "app.kubernetes.io/component=node", "-o",
                                      "json"))["items"]
    hosts = {pod["metadata"]["name"]: pod["spec"]["nodeName"][-1] for pod in pods}
    assert sorted(collections.Counter(hosts.values()).values()) == [1, 2, 2]
    release.logctl("streams", "create", "app", "--shards", "32")
    sent = []

    def is_spread():
        status = release.status()
        zones = {node["node"]: node.get("zone") for node in status.get("nodes", [])}
        stats = [release.logctl("stat", "-o", "json", pod=pod, runner=run).stdout for pod in hosts]
        if not (status.get("failure_tolerance") and len(set(zones.values())) == 3 and all(stats)):
            return False
        voters = [group["voters"] for stat in stats for group in json.loads(stat)["groups"]]
        return all(2 * max(collections.Counter(map(zones.get, each)).values(), default=1)
                   < len(each) for each in voters)
    for host in "123":
        wait_until(is_spread, "no zone has the majority of a group", PATIENCE)
        survivor = next(pod for pod in hosts if hosts[pod] != host)
        checked(LOCAL, "stop-node", host)
        try:
            lines = [f"zone {host} line {number}" for number in range(1000)]
            started = time.monotonic()
            release.logctl("append", "app", "--records", pod=survivor,
                           stdin="".join(json.dumps({"key": line, "msg": line}) + "\n"
                                         for line in lines))
            report(f"without node-{host}, all shards took appends after "
                   f"{time.monotonic() - started:.1f} s")
            sent += lines
            assert sorted(release.logctl("read", "app", "-o", "cat",
                                         pod=survivor).splitlines()) == sorted(sent)
        finally:
            checked(LOCAL, "start-node", host, timeout=PATIENCE)
    wait_until(is_spread, "the cluster has recovered", PATIENCE)
    release.logctl("verify", "--cluster")


@needs_hosts
def test_full_volumes_leave_searches_and_the_console_available(release):
    free = [volume for volume in json.loads(checked(*KUBECTL, "get", "pv", "-o", "json"))["items"]
            if volume["status"]["phase"] == "Available"]
    for host in "123":
        volume = next(each for each in free if each["metadata"]["name"].startswith(f"node-{host}-"))
        checked(LOCAL, "run-on", host, "mount", "-t", "tmpfs", "-o", "size=300m", "small",
                volume["spec"]["local"]["path"])
        checked(*KUBECTL, "patch", "pv", volume["metadata"]["name"], "-p",
                '{"spec": {"storageClassName": "small"}}')
    # The pages of a tmpfs count as memory.
    release.roll_out(persistence={"size": "1Gi", "storageClass": "small"}, env={"LOGD_GROUPS": 2},
                     resources={"requests": {"cpu": "10m"}, "limits": {"memory": "2Gi"}})
    release.logctl("streams", "create", "app")
    acknowledged = set()
    for batch in range(100):
        done = release.logctl("append", "app", "-o", "json", "--deadline", "10s", runner=run,
                              stdin="".join(f"{batch}.{line} {secrets.token_urlsafe(7500)}\n"
                                            for line in range(1, 1001)))
        acknowledged |= {f"{batch}.{json.loads(line)['line']}" for line in done.stdout.splitlines()}
        if done.returncode != 0:
            break
    assert "full" in done.stderr
    report(f"the volumes are full after {len(acknowledged)} records")

    def check():
        curl = [LOCAL, "run", "curl", "-sSfk", "--oauth2-bearer",
                release.secret("lignum-admin-login", "key")]
        url = f"https://{release.service()}:7402"
        assert "<title>" in checked(*curl, url + "/")
        stored = [json.loads(line)["msg"].split()[0]
                  for line in checked(*curl, url + "/v1/streams/app/records").splitlines()]
        assert acknowledged <= set(stored)
        assert len(stored) == len(set(stored))
    # Longer than the readiness probe needs to fail.
    time.sleep(10)
    check()
    before = release.nodes()
    release.roll_out(env={"LOGD_GROUPS": 2, "LOGD_STREAMS_RETENTION": "30d"})
    assert not before.items() & release.nodes().items(), "a pod was not replaced"
    check()


def test_deleting_each_volume_in_turn_loses_no_record(release):
    release.roll_out()
    load = release.start_load()
    # Only the readiness probe decides when the next node goes.
    for pod, uid in release.nodes().items():
        started = time.monotonic()
        release.kubectl("delete", f"pvc/data-{pod}", f"pod/{pod}")
        wait_until(lambda: release.nodes().get(pod, uid) != uid, f"{pod} is replaced", 120)
        release.kubectl("wait", "--for=condition=Ready", f"pod/{pod}", f"--timeout={PATIENCE}s")
        report(f"{pod} is ready {time.monotonic() - started:.0f} s after the loss of its volume")
    release.check_load(load)


def test_new_size_needs_the_procedure_and_restarts_no_node(release):
    # Kubernetes stores this size as 1536Mi.
    release.roll_out(persistence={"size": "1.5Gi"})
    before = release.nodes()
    release.helm()
    release.assert_refused("set fullnameOverride=lignum", fullnameOverride="other")
    release.assert_refused("Growing the volumes", persistence={"size": "30Gi"})
    release.kubectl("delete", "statefulset/lignum", "--cascade=orphan")
    release.roll_out(persistence={"size": "30Gi"})
    assert release.nodes() == before


def test_five_nodes_and_back_lose_no_record(release):
    release.roll_out(onePodPerHost=False)
    load = release.start_load()
    before = release.nodes()
    release.roll_out(replicas=5)
    status = release.status()
    added = [node["node"] for node in status["nodes"]
             if re.match(r"lignum-[34]\.", node["address"])]
    assert len(added) == 2, status
    release.assert_refused("would stop lignum-3, lignum-4", replicas=3)
    for node in added:
        release.logctl("nodes", "drain", node)
    release.roll_out(replicas=3, drainedTo=3)
    wait_until(lambda: release.nodes() == before, "only the first three pods remain", 120)
    for node in added:
        wait_until(lambda: not release.logctl("nodes", "rm", node, "--yes", runner=run).returncode,
                   f"node {node} is removed", 120)
    release.check_load(load)


def test_cluster_returns_from_the_values_with_its_users(release):
    # A directory of one host stands in for the bucket.
    hosts = json.loads(checked(*KUBECTL, "get", "nodes", "-o", "json"))["items"]
    mount = {"name": "backup", "mountPath": "/backup"}
    release.roll_out(
        onePodPerHost=False, agent={"enabled": True}, env={"LOGD_BACKUP_URL": "/backup"},
        extraVolumeMounts=[mount],
        nodeSelector={"kubernetes.io/hostname": hosts[-1]["metadata"]["name"]},
        extraVolumes=[{"name": "backup",
                       "hostPath": {"path": f"/var/lib/{release.namespace}",
                                    "type": "DirectoryOrCreate"}}],
        initContainers=[{"name": "own", "image": BUSYBOX, "command": ["chown", "65532", "/backup"],
                         "securityContext": {"runAsUser": 0, "runAsNonRoot": False},
                         "volumeMounts": [mount]}])
    login = release.secret("lignum-admin-login")
    lines = "".join(f"line {number}\n" for number in range(5000))
    release.logctl("streams", "create", "app", "--shards", "1", "--local-retention", "0s")
    release.logctl("append", "app", stdin=lines)

    def is_offloaded():
        release.logctl("backups", "create", "/backup")
        described = release.logctl("streams", "describe", "app", "-o", "json")
        return '"offloaded_records":5000' in described
    wait_until(is_offloaded, "the lines are offloaded", 120)
    release.logctl("append", "app", stdin="local\n")

    def await_pod_lines(count):
        def collected():
            return release.logctl("read", f"k8s-{release.namespace}", "pod=shop", "-o", "cat",
                                  runner=run).stdout.split()
        wait_until(lambda: str(count) in collected(), "the agent has sent the lines of the pod",
                   120)
        assert collected() == [str(number) for number in range(1, count + 1)]
    release.start_pod("shop", BUSYBOX, "sh", "-c", "seq 5000; exec sleep 3600")
    await_pod_lines(5000)
    release.logctl("backups", "create", "/backup")
    release.kubectl("exec", "shop", "--", "sh", "-c", "seq 5001 5100 >/proc/1/fd/1")
    await_pod_lines(5100)

    restore = {"url": "/backup", "args": ["--old-cluster-is-gone"]}
    release.assert_refused("is still running", restore=restore)
    release.kubectl("scale", "statefulset/lignum", "--replicas=0")
    release.assert_refused("data-lignum-0 exists", restore=restore)
    release.kubectl("delete", "pvc", "--all")
    for argument, outcome in ("--at=2001-01-01", "Failed"), ("--dry-run", "Complete"):
        release.helm(restore=restore | {"args": ["--old-cluster-is-gone", argument]})
        release.kubectl("wait", f"--for=condition={outcome}", "job/lignum-restore",
                        f"--timeout={PATIENCE}s")
        release.assert_refused("has not restored", restore={"url": ""})
        release.kubectl("delete", "job/lignum-restore")
    release.helm(restore=restore)
    release.kubectl("wait", "--for=condition=Complete", "job/lignum-restore",
                    f"--timeout={PATIENCE}s")
    checked(*HELM, "upgrade", "lignum", CHART, "--namespace", release.namespace, "--reuse-values",
            "--set", "restore.url=")
    release.wait_for_nodes()
    assert release.logctl("read", "app", "-o", "raw") == lines + "local\n"
    await_pod_lines(5100)
    release.start_pod("client", IMAGE, "logctl", "tail", "-f", "-n", "1", "app", "-o", "raw",
                      flags=[f"--env=LOGCTL_LOGIN={login}", "--env=LOGCTL_ENDPOINTS=lignum:7400"])
    wait_until(lambda: "local\n" in release.kubectl("logs", "client"), "the old login works", 120)
    wait_until(lambda: release.logctl("status", runner=run).returncode == 0,
               "the cluster is healthy", 120)
