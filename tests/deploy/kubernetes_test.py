#!/usr/bin/env -S python3 -B
"""Installs the Helm chart on a real Kubernetes, and counts every line through rollouts and faults.

By default this starts a cluster with local_kubernetes.sh, and makes an image of build/dev/bin, or of the
directory in LIGNUM_PROGRAMS. To use a cluster of your own, with at least three hosts, name it and the image:

    LIGNUM_KUBE_CONTEXT=kind-test LIGNUM_IMAGE=lignum:1.1.0-dev tests/deploy/kubernetes_test.py [TEST...]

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
import unittest

from support import CHART, TOP, attempt, main, missing, report, run, skip_script, stop, wait_until

CONTEXT = os.environ.get("LIGNUM_KUBE_CONTEXT")
IMAGE = os.environ.get("LIGNUM_IMAGE", "lignum:test")
BUSYBOX = "busybox:1.37" if CONTEXT else "busybox:local"
PROGRAMS = pathlib.Path(os.environ.get("LIGNUM_PROGRAMS", TOP / "build/dev/bin"))
LOCAL = TOP / "tests/deploy/local_kubernetes.sh"
KUBECTL = ["kubectl", "--context", CONTEXT] if CONTEXT else [LOCAL, "run", "kubectl"]
HELM = ["helm", "--kube-context", CONTEXT] if CONTEXT else [LOCAL, "run", "helm"]
LINES_PER_SECOND = 500
PATIENCE = 600


def setUpModule():
    if CONTEXT:
        return
    # Not /tmp, which may be in memory.
    directory = unittest.enterModuleContext(tempfile.TemporaryDirectory(prefix="lignum-", dir="/var/tmp"))
    os.environ["LOCAL_KUBERNETES_STATE"] = f"{directory}/cluster"
    unittest.addModuleCleanup(run, LOCAL, "down", timeout=PATIENCE)
    # This involves no code of Lignum, and fails where namespaces, cgroups or downloads are restricted.
    if (started := attempt(LOCAL, "up", 3, timeout=PATIENCE)).returncode != 0:
        raise unittest.SkipTest(f"Kubernetes does not start: {started.stderr[-1000:]}")
    run(LOCAL.with_name("import_lignum.sh"), PROGRAMS, IMAGE, timeout=PATIENCE)


class Load:
    """Runs a `logctl append -o json`, and gives it numbered lines until finish()."""

    def __init__(self, command):
        self.sent = 0
        self.acknowledged = set()
        # The longest time without an acknowledgement.
        self.pause = 0
        self.finished = threading.Event()
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.threads = [threading.Thread(target=each, daemon=True) for each in (self.write, self.read)]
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
                   "more appends are acknowledged")

    def finish(self):
        """Returns the exit code of the producer."""
        self.finished.set()
        code = self.process.wait(PATIENCE)
        for thread in self.threads:
            thread.join()
        return code


class Release(unittest.TestCase):
    """The chart in a namespace of its own."""

    maxDiff = None

    def setUp(self):
        self.namespace = f"lignum-test-{secrets.token_hex(4)}"
        run(*KUBECTL, "create", "namespace", self.namespace)
        self.addCleanup(attempt, *KUBECTL, "delete", "namespace", self.namespace, "--wait=false")
        self.addCleanup(attempt, *HELM, "uninstall", "lignum", "--namespace", self.namespace)
        repository, _, tag = IMAGE.rpartition(":")
        self.values = {"image": {"repository": repository, "tag": tag},
                       "resources": {"requests": {"cpu": "10m", "memory": "128Mi"}}}

    def _callTestMethod(self, method):  # noqa: N802
        """Adds the state of the pods to a failure, before the namespace is deleted."""
        try:
            method()
        except (AssertionError, subprocess.TimeoutExpired) as error:
            for words in ["get", "pods,events"], ["logs", "-l", "app.kubernetes.io/name=lignum", "--prefix", "--tail=30",
                                                  "--all-containers", "--ignore-errors"]:
                error.add_note(self.kubectl(*words, runner=attempt).stdout)
            raise

    def kubectl(self, *words, runner=run, **options):
        return runner(*KUBECTL, "--namespace", self.namespace, *words, timeout=PATIENCE + 60, **options)

    def helm(self, runner=run, **changes):
        """Installs or upgrades the release. The changed values remain if that succeeds."""
        done = runner(*HELM, "upgrade", "--install", "lignum", CHART, "--namespace", self.namespace, "-f", "-",
                      stdin=json.dumps(self.values | changes))
        if runner is run:
            self.values |= changes
        return done

    def assert_refused(self, why, **changes):
        done = self.helm(runner=attempt, **changes)
        self.assertNotEqual(done.returncode, 0, changes)
        self.assertIn(why, done.stderr)

    def roll_out(self, **changes):
        self.helm(**changes)
        self.wait_for_nodes()

    def wait_for_nodes(self):
        self.kubectl("rollout", "status", "statefulset/lignum", f"--timeout={PATIENCE}s")
        for job in self.kubectl("get", "jobs", "-l", "app.kubernetes.io/component=setup", "-o", "name").split():
            self.kubectl("wait", "--for=condition=Complete", job, f"--timeout={PATIENCE}s")

    def secret(self, name, key="login"):
        return base64.b64decode(self.kubectl("get", "secret", name, "-o", f"jsonpath={{.data.{key}}}")).decode()

    def disk_limits(self):
        return [json.loads(self.logctl("stat", "-o", "json", pod=pod)).get("disk_limit") for pod in self.nodes()]

    def service(self):
        return self.kubectl("get", "service/lignum", "-o", "jsonpath={.spec.clusterIP}")

    def nodes(self):
        """Returns the UID of each node's pod, which changes when the pod is replaced."""
        pods = json.loads(self.kubectl("get", "pods", "-l", "app.kubernetes.io/component=node", "-o", "json"))
        return {pod["metadata"]["name"]: pod["metadata"]["uid"] for pod in pods["items"]}

    def logctl(self, *words, pod="lignum-0", **options):
        return self.kubectl("exec", "-i", pod, "-c", "logd", "--", "logctl", "--token-file", "/run/lignum/token",
                            "--timeout", "60s", *words, **options)

    def start_pod(self, name, image, *command, flags=()):
        self.kubectl("run", name, "--image", image, "--restart=Never", "--image-pull-policy=IfNotPresent", *flags,
                     "--command", "--", *command)
        self.kubectl("wait", "--for=condition=Ready", f"pod/{name}", f"--timeout={PATIENCE}s")

    def start_load(self):
        login = self.logctl("users", "add", "load", "--write", "load*").strip()
        # The image has no shell, so the pod waits for input that never comes.
        self.start_pod("load", IMAGE, "logctl", "append", "load-idle", "--create", flags=[
            "--stdin", "--attach=false", "--leave-stdin-open", f"--env=LOGCTL_LOGIN={login}",
            "--env=LOGCTL_ENDPOINTS=lignum:7400"])
        load = Load([*KUBECTL, "--namespace", self.namespace, "exec", "-i", "load", "--",
                     "logctl", "append", "load", "--create", "-o", "json"])
        self.addCleanup(stop, load.process)
        self.addCleanup(load.finished.set)
        load.wait_for_progress()
        return load

    def check_load(self, load, nodes=3):
        load.wait_for_progress()
        code = load.finish()
        stored = collections.Counter(
            int(line.split()[1]) for line in self.logctl("read", "load", "-o", "cat").splitlines())
        report(f"{load.sent} records sent, {len(load.acknowledged)} acknowledged, {len(stored)} stored; "
               f"the longest pause was {load.pause:.1f} s")
        self.assertEqual(sorted(load.acknowledged - stored.keys())[:20], [], "acknowledged records are lost")
        self.assertEqual([line for line, count in stored.items() if count > 1][:20], [], "duplicates")
        self.assertEqual((code, len(load.acknowledged)), (0, load.sent), "appends have failed")

        def is_redundant():
            status = json.loads(self.logctl("cluster", "status", "-o", "json", runner=attempt).stdout or "{}")
            return (status.get("failure_tolerance"), len(status.get("nodes", []))) == (1, nodes)
        wait_until(is_redundant, f"{nodes} nodes tolerate a failure")
        self.logctl("verify", "--cluster")


class Rollout(Release):
    def test_rollout_refuses_no_connection_and_loses_no_line(self):
        self.roll_out(agent={"enabled": True})
        self.kubectl("rollout", "status", "daemonset/lignum-agent", f"--timeout={PATIENCE}s")
        self.assertTrue(all(self.disk_limits()))
        self.kubectl("create", "deployment", "checkout", "--image", BUSYBOX, "--replicas=2", "--",
                     "sh", "-c", "seq 1000; exec sleep 3600")
        self.start_pod("vault", BUSYBOX, "sh", "-c", "echo private; exec sleep 3600",
                       flags=["--annotations=lignum/exclude=true"])
        load = self.start_load()
        # Debian's static BusyBox cannot resolve names.
        service = self.service()
        self.start_pod("probe", BUSYBOX, "sh", "-c", f"""
            while [ ! -e /tmp/stop ]; do
              n=$((n + 1))
              if nc -w 10 {service} 7400 </dev/null >/dev/null; then echo "$n connected"; else echo "$n refused"; fi
              sleep 0.05
            done
            echo end; exec sleep 3600""", flags=['--overrides={"spec": {"terminationGracePeriodSeconds": 0}}'])
        before = self.nodes()
        self.roll_out(env={"LOGD_STREAMS_RETENTION": "30d"})
        self.assertFalse(before.items() & self.nodes().items(), "a pod was not replaced")
        self.kubectl("exec", "probe", "--", "touch", "/tmp/stop")
        wait_until(lambda: self.kubectl("logs", "probe", "--tail=1") == "end\n", "the probe ends")
        lines = self.kubectl("logs", "probe").splitlines()
        refused = [line for line in lines[:-1] if not line.endswith(" connected")]
        report(f"{len(refused)} of {len(lines) - 1} new connections failed")
        self.assertEqual(refused[:20], [])
        self.assertGreater(len(lines), 100)
        self.check_load(load)

        def collected():
            read = self.logctl("read", f"k8s-{self.namespace}", "pod=probe", "-o", "cat", runner=attempt)
            return read.stdout.splitlines()
        wait_until(lambda: "end" in collected(), "the agent has sent the lines of the probe")
        self.assertEqual(collected(), lines)
        for query, count in [(f"workload=checkout service_name=checkout label.app=checkout container_image={BUSYBOX}", 2000),
                             ("label.run=probe", len(lines)), ("pod=vault", 0)]:
            self.assertEqual(int(self.logctl("count", f"k8s-{self.namespace}", *query.split())), count, query)


class Declarative(Release):
    """Deploys like Argo CD: with `helm template`, which cannot see the cluster."""

    def sync(self, **changes):
        self.values |= changes
        manifest = run(*HELM, "template", "lignum", CHART, "--namespace", self.namespace, "-f", "-",
                       stdin=json.dumps(self.values))
        self.addCleanup(attempt, *KUBECTL, "delete", "--wait=false", "-f", "-", stdin=manifest)
        self.kubectl("apply", "-f", "-", stdin=manifest)
        self.wait_for_nodes()
        return manifest

    def setUp(self):
        super().setUp()
        self.key = f"lgn_{secrets.token_urlsafe(32)}"
        self.kubectl("create", "secret", "generic", "mine", f"--from-literal=token={secrets.token_hex(32)}",
                     f"--from-literal=shop={self.key}", f"--from-literal=weak=lgn_{'a' * 43}")
        self.values["existingSecret"] = "mine"

    def setup_with(self, secret_key, *users):
        rules = [{"permission": permission, "names": "shop*"} for permission in ("read", "write", "group")]
        return {"documents": {"users": [{"name": "shop", "permissions": rules, "key_env": "KEY"}, *users],
                              "streams": [{"name": "shop", "retention": "30d"}]},
                "env": [{"name": "KEY", "valueFrom": {"secretKeyRef": {"name": "mine", "key": secret_key}}}]}

    def test_second_sync_changes_nothing_and_kafka_uses_the_declared_key(self):
        manifest = self.sync(agent={"enabled": True}, setup=self.setup_with("shop", {"name": "former"}))
        self.kubectl("rollout", "status", "daemonset/lignum-agent", f"--timeout={PATIENCE}s")

        def state():
            objects = self.kubectl("get", "secrets,configmaps,jobs,roles,serviceaccounts", "-o", "json")
            return self.nodes(), {each["metadata"]["uid"]: each["metadata"]["resourceVersion"]
                                  for each in json.loads(objects)["items"]}
        before, login = state(), self.secret("lignum-admin-login")
        self.assertEqual(self.sync(), manifest)
        self.kubectl("diff", "-f", "-", stdin=manifest)
        self.assertEqual(state(), before)

        self.sync(setup=self.setup_with("shop"))
        self.assertEqual(self.secret("lignum-admin-login"), login)
        self.assertEqual([json.loads(line)["name"] for line in self.logctl("users", "ls", "-o", "json").splitlines()],
                         ["chart-admin", "chart-agent", "shop"])
        self.kubectl("apply", "-f", "-", stdin=run(*HELM, "template", "lignum", CHART, "--namespace", self.namespace,
                                                   "-f", "-", stdin=json.dumps(self.values | {"setup": self.setup_with("weak")})))
        wait_until(lambda: "Failed" in self.kubectl("get", "jobs"), "the Job refuses the weak key")

        if CONTEXT or missing("kcat"):
            self.skipTest("needs kcat, and the network of the local cluster")
        with tempfile.NamedTemporaryFile("w") as authority:
            print(self.kubectl("get", "configmap/lignum-public", "-o", r"jsonpath={.data.ca\.pem}"), file=authority, flush=True)
            kcat = [LOCAL, "run", "kcat", "-b", f"lignum.{self.namespace}.svc.cluster.local:7400",
                    *(f"-X{setting}" for setting in ("security.protocol=SASL_SSL", "sasl.mechanism=PLAIN", "sasl.username=shop",
                                                     f"sasl.password={self.key}", f"ssl.ca.location={authority.name}"))]
            lines = [f"order {number}" for number in range(10_000)]
            run(*kcat, "-P", "-t", "shop", "-Xenable.idempotence=true", stdin="\n".join(lines))
            self.assertCountEqual(run(*kcat, "-G", "shop", "-o", "beginning", "-e", "-q", "shop").splitlines(), lines)

    def test_existing_cluster_gets_no_disk_limit(self):
        self.sync(setup={"enabled": False})
        self.logctl("append", "old", "--create", stdin="line\n")
        self.sync(setup={"enabled": True})
        self.assertRegex(self.secret("lignum-admin-login"), "^lignum://chart-admin:")
        self.assertRegex(self.logctl("settings", "ls"), r"limits.disk_default +off ")


@unittest.skipIf(CONTEXT, "needs control over the hosts")
class Hosts(Release):
    def test_five_nodes_survive_the_loss_of_each_zone(self):
        self.roll_out(replicas=5, onePodPerHost=False)
        pods = json.loads(self.kubectl("get", "pods", "-l", "app.kubernetes.io/component=node", "-o", "json"))["items"]
        hosts = {pod["metadata"]["name"]: pod["spec"]["nodeName"][-1] for pod in pods}
        self.assertEqual(sorted(collections.Counter(hosts.values()).values()), [1, 2, 2])
        self.logctl("streams", "create", "app", "--shards", "32")
        sent = []

        def is_spread():
            status = json.loads(self.logctl("cluster", "status", "-o", "json", runner=attempt).stdout or "{}")
            zones = {node["node"]: node.get("zone") for node in status.get("nodes", [])}
            stats = [self.logctl("stat", "-o", "json", pod=pod, runner=attempt).stdout for pod in hosts]
            return status.get("failure_tolerance") and len(set(zones.values())) == 3 and all(stats) and all(
                2 * max(collections.Counter(map(zones.get, group["voters"])).values(), default=1) < len(group["voters"])
                for stat in stats for group in json.loads(stat)["groups"])
        for host in "123":
            wait_until(is_spread, "no zone has the majority of a group", PATIENCE)
            survivor = next(pod for pod in hosts if hosts[pod] != host)
            run(LOCAL, "stop-node", host)
            try:
                lines = [f"zone {host} line {number}" for number in range(1000)]
                started = time.monotonic()
                self.logctl("append", "app", "--records", pod=survivor,
                            stdin="".join(json.dumps({"key": line, "msg": line}) + "\n" for line in lines))
                report(f"without node-{host}, all shards took appends after {time.monotonic() - started:.1f} s")
                sent += lines
                self.assertCountEqual(self.logctl("read", "app", "-o", "cat", pod=survivor).splitlines(), sent)
            finally:
                run(LOCAL, "start-node", host, timeout=PATIENCE)
        wait_until(is_spread, "the cluster has recovered", PATIENCE)
        self.logctl("verify", "--cluster")

    def test_full_volumes_leave_searches_and_the_console_available(self):
        free = [volume for volume in json.loads(run(*KUBECTL, "get", "pv", "-o", "json"))["items"]
                if volume["status"]["phase"] == "Available"]
        for host in "123":
            volume = next(each for each in free if each["metadata"]["name"].startswith(f"node-{host}-"))
            run(LOCAL, "run-on", host, "mount", "-t", "tmpfs", "-o", "size=300m", "small", volume["spec"]["local"]["path"])
            run(*KUBECTL, "patch", "pv", volume["metadata"]["name"], "-p", '{"spec": {"storageClassName": "small"}}')
        # The pages of a tmpfs count as memory.
        self.roll_out(persistence={"size": "1Gi", "storageClass": "small"}, env={"LOGD_GROUPS": 2},
                      resources={"requests": {"cpu": "10m"}, "limits": {"memory": "2Gi"}})
        self.logctl("streams", "create", "app")
        acknowledged = set()
        for batch in range(100):
            done = self.logctl("append", "app", "-o", "json", "--deadline", "10s", runner=attempt,
                               stdin="".join(f"{batch}.{line} {secrets.token_urlsafe(7500)}\n" for line in range(1, 1001)))
            acknowledged |= {f"{batch}.{json.loads(line)['line']}" for line in done.stdout.splitlines()}
            if done.returncode != 0:
                break
        self.assertIn("full", done.stderr)
        report(f"the volumes are full after {len(acknowledged)} records")

        def check():
            curl = [LOCAL, "run", "curl", "-sSfk", "--oauth2-bearer", self.secret("lignum-admin-login", "key")]
            url = f"https://{self.service()}:7402"
            self.assertIn("<title>", run(*curl, url + "/"))
            stored = [json.loads(line)["msg"].split()[0] for line in run(*curl, url + "/v1/streams/app/records").splitlines()]
            self.assertLessEqual(acknowledged, set(stored))
            self.assertEqual(len(stored), len(set(stored)))
        # Longer than the readiness probe needs to fail.
        time.sleep(10)
        check()
        before = self.nodes()
        self.roll_out(env={"LOGD_GROUPS": 2, "LOGD_STREAMS_RETENTION": "30d"})
        self.assertFalse(before.items() & self.nodes().items(), "a pod was not replaced")
        check()


class Volumes(Release):
    def test_deleting_each_volume_in_turn_loses_no_record(self):
        self.roll_out()
        load = self.start_load()
        # Only the readiness probe decides when the next node goes.
        for pod, uid in self.nodes().items():
            started = time.monotonic()
            self.kubectl("delete", f"pvc/data-{pod}", f"pod/{pod}")
            wait_until(lambda: self.nodes().get(pod, uid) != uid, f"{pod} is replaced")  # noqa: B023
            self.kubectl("wait", "--for=condition=Ready", f"pod/{pod}", f"--timeout={PATIENCE}s")
            report(f"{pod} is ready {time.monotonic() - started:.0f} s after the loss of its volume")
        self.check_load(load)

    def test_new_size_needs_the_procedure_and_restarts_no_node(self):
        # Kubernetes stores this size as 1536Mi.
        self.roll_out(persistence={"size": "1.5Gi"})
        before = self.nodes()
        self.helm()
        self.assert_refused("set fullnameOverride=lignum", fullnameOverride="other")
        self.assert_refused("Growing the volumes", persistence={"size": "30Gi"})
        self.kubectl("delete", "statefulset/lignum", "--cascade=orphan")
        self.roll_out(persistence={"size": "30Gi"})
        self.assertEqual(self.nodes(), before)


class Scaling(Release):
    def test_five_nodes_and_back_lose_no_record(self):
        self.roll_out(onePodPerHost=False)
        load = self.start_load()
        before = self.nodes()
        self.roll_out(replicas=5)
        status = json.loads(self.logctl("cluster", "status", "-o", "json", runner=attempt).stdout)
        added = [node["node"] for node in status["nodes"] if re.match(r"lignum-[34]\.", node["address"])]
        self.assertEqual(len(added), 2, status)
        self.assert_refused("would stop lignum-3, lignum-4", replicas=3)
        for node in added:
            self.logctl("nodes", "drain", node)
        self.roll_out(replicas=3, drainedTo=3)
        wait_until(lambda: self.nodes() == before, "only the first three pods remain")
        for node in added:
            wait_until(lambda: not self.logctl("nodes", "rm", node, "--yes", runner=attempt).returncode,  # noqa: B023
                       f"node {node} is removed")
        self.check_load(load)


class Restore(Release):
    def test_cluster_returns_from_the_values_with_its_users(self):
        # A directory of one host stands in for the bucket.
        hosts = json.loads(run(*KUBECTL, "get", "nodes", "-o", "json"))["items"]
        mount = {"name": "backup", "mountPath": "/backup"}
        self.roll_out(
            onePodPerHost=False, agent={"enabled": True}, env={"LOGD_BACKUP_URL": "/backup"}, extraVolumeMounts=[mount],
            nodeSelector={"kubernetes.io/hostname": hosts[-1]["metadata"]["name"]},
            extraVolumes=[{"name": "backup",
                           "hostPath": {"path": f"/var/lib/{self.namespace}", "type": "DirectoryOrCreate"}}],
            initContainers=[{"name": "own", "image": BUSYBOX, "command": ["chown", "65532", "/backup"],
                             "securityContext": {"runAsUser": 0, "runAsNonRoot": False}, "volumeMounts": [mount]}])
        login = self.secret("lignum-admin-login")
        lines = "".join(f"line {number}\n" for number in range(5000))
        self.logctl("streams", "create", "app", "--shards", "1", "--local-retention", "0s")
        self.logctl("append", "app", stdin=lines)

        def is_offloaded():
            self.logctl("backups", "create", "/backup")
            return '"offloaded_records":5000' in self.logctl("streams", "describe", "app", "-o", "json")
        wait_until(is_offloaded, "the lines are offloaded")
        self.logctl("append", "app", stdin="local\n")

        def await_pod_lines(count):
            def collected():
                return self.logctl("read", f"k8s-{self.namespace}", "pod=shop", "-o", "cat", runner=attempt).stdout.split()
            wait_until(lambda: str(count) in collected(), "the agent has sent the lines of the pod")
            self.assertEqual(collected(), [str(number) for number in range(1, count + 1)])
        self.start_pod("shop", BUSYBOX, "sh", "-c", "seq 5000; exec sleep 3600")
        await_pod_lines(5000)
        self.logctl("backups", "create", "/backup")
        self.kubectl("exec", "shop", "--", "sh", "-c", "seq 5001 5100 >/proc/1/fd/1")
        await_pod_lines(5100)

        restore = {"url": "/backup", "args": ["--old-cluster-is-gone"]}
        self.assert_refused("is still running", restore=restore)
        self.kubectl("scale", "statefulset/lignum", "--replicas=0")
        self.assert_refused("data-lignum-0 exists", restore=restore)
        self.kubectl("delete", "pvc", "--all")
        for argument, outcome in ("--at=2001-01-01", "Failed"), ("--dry-run", "Complete"):
            self.helm(restore=restore | {"args": ["--old-cluster-is-gone", argument]})
            self.kubectl("wait", f"--for=condition={outcome}", "job/lignum-restore", f"--timeout={PATIENCE}s")
            self.assert_refused("has not restored", restore={"url": ""})
            self.kubectl("delete", "job/lignum-restore")
        self.helm(restore=restore)
        self.kubectl("wait", "--for=condition=Complete", "job/lignum-restore", f"--timeout={PATIENCE}s")
        run(*HELM, "upgrade", "lignum", CHART, "--namespace", self.namespace, "--reuse-values", "--set", "restore.url=")
        self.wait_for_nodes()
        self.assertEqual(self.logctl("read", "app", "-o", "raw"), lines + "local\n")
        await_pod_lines(5100)
        self.start_pod("client", IMAGE, "logctl", "tail", "-f", "-n", "1", "app", "-o", "raw",
                       flags=[f"--env=LOGCTL_LOGIN={login}", "--env=LOGCTL_ENDPOINTS=lignum:7400"])
        wait_until(lambda: "local\n" in self.kubectl("logs", "client"), "the old login works")
        wait_until(lambda: self.logctl("status", runner=attempt).returncode == 0, "the cluster is healthy")


if __name__ == "__main__":
    if CONTEXT:
        skip_script(missing("helm", "kubectl"))
    else:
        skip_script(missing("micromamba", "ip", "nsenter", "openssl"))
        skip_script(os.geteuid() != 0 and "needs root")
        skip_script(not pathlib.Path("/sys/fs/cgroup/memory").is_dir() and "needs cgroup v1, or LIGNUM_KUBE_CONTEXT")
        skip_script(not (PROGRAMS / "logd").exists() and f"{PROGRAMS} has no programs; run ./dev build")
    main()
