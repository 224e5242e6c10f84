#!/usr/bin/env -S python3 -B
"""Runs the pods of the Helm chart under Podman, and deletes each volume in turn under load.

The test plays the parts of the kubelet and of cluster DNS. Needs root, helm, kubectl, podman,
runc and the programs of `./dev dist`.
"""

import base64
import collections
import datetime
import json
import os
import re
import shutil
import subprocess
import threading
import time

from support import (IMAGE, PodmanCase, attempt, http_status, isolate_podman, main, render, report, run,
                     stop, wait_until)

NETWORK = "pods"
DOMAIN = "logs.svc.cluster.local"
NODES = [f"lignum-{ordinal}" for ordinal in range(3)]
HOST = "host-1"
NAMESPACES = ("shop", "billing")
LINES_PER_SECOND = 2000


class Kubelet:
    """Translates the pod templates of the chart into `podman run`."""

    def __init__(self, directory, objects):
        self.directory = directory
        self.objects = objects
        # The addresses of pods and Services. Containers read them from a shared /etc/hosts.
        self.addresses = {}
        self.hosts = directory / "hosts"
        self.publish()

    @staticmethod
    def address(pod):
        found = PodmanCase.inspect(pod)
        assert found["State"]["Running"], f"{pod} exited with code {found['State']['ExitCode']}"
        return found["NetworkSettings"]["Networks"][NETWORK]["IPAddress"]

    def publish(self):
        lines = [f"{address} {name}\n" for name, address in self.addresses.items()]
        self.hosts.write_text("127.0.0.1 localhost\n" + "".join(lines))
        self.hosts.chmod(0o644)

    def secret(self, name, key):
        return base64.b64decode(self.objects[f"Secret/{name}"]["data"][key]).decode()

    def host_path(self, path):
        return self.directory / HOST / path.lstrip("/")

    def claim_path(self, claim, pod):
        return self.directory / "claims" / f"{claim}-{pod}"

    def environment(self, pod, container):
        fields = {"metadata.name": pod, "spec.nodeName": HOST,
                  "metadata.labels['topology.kubernetes.io/zone']": ""}
        variables = {}
        for source in container.get("envFrom", []):
            variables |= self.objects[f"ConfigMap/{source['configMapRef']['name']}"]["data"]
        for variable in container["env"]:
            source = variable.get("valueFrom", {})
            if "fieldRef" in source:
                value = fields[source["fieldRef"]["fieldPath"]]
            elif "secretKeyRef" in source:
                value = self.secret(**source["secretKeyRef"])
            else:
                value = self.expand(variable["value"], variables)
            variables[variable["name"]] = value
        return variables

    @staticmethod
    def expand(text, variables):
        return re.sub(r"\$\((\w+)\)", lambda found: variables[found[1]], text)

    def volumes(self, pod, workload):
        """Creates the volumes of a pod with the owners and modes that they have in Kubernetes."""
        spec = workload["spec"]["template"]["spec"]
        group = spec["securityContext"].get("fsGroup", 0)
        paths = {}
        for claim in workload["spec"].get("volumeClaimTemplates", []):
            path = paths[claim["metadata"]["name"]] = self.claim_path(claim["metadata"]["name"], pod)
            (path / "lost+found").mkdir(mode=0o700, parents=True, exist_ok=True)
            os.chown(path, 0, group)
            path.chmod(0o2775)
        for volume in spec["volumes"]:
            if "hostPath" in volume:
                path = paths[volume["name"]] = self.host_path(volume["hostPath"]["path"])
                if volume["hostPath"]["type"] == "DirectoryOrCreate":
                    path.mkdir(parents=True, exist_ok=True)
                continue
            secret = volume["secret"]
            path = paths[volume["name"]] = self.directory / "secrets" / pod / volume["name"]
            path.mkdir(parents=True, exist_ok=True)
            path.chmod(0o755)
            for item in secret["items"]:
                (path / item["path"]).write_text(self.secret(secret["secretName"], item["key"]))
                os.chown(path / item["path"], 0, group)
                (path / item["path"]).chmod(secret["defaultMode"])
        return paths

    def start(self, pod, workload):
        spec = workload["spec"]["template"]["spec"]
        (container,) = spec["containers"]
        identity, limits = spec["securityContext"], container["securityContext"]
        flags = ["--detach", "--name", pod, "--hostname", pod, "--network", NETWORK, "--no-healthcheck",
                 f"--user={identity['runAsUser']}:{identity['runAsGroup']}", "--read-only-tmpfs=false",
                 f"--read-only={limits['readOnlyRootFilesystem']}",
                 f"--memory={container['resources']['limits']['memory'].removesuffix('i')}",
                 *(f"--cap-drop={name}" for name in limits["capabilities"]["drop"])]
        if not limits["allowPrivilegeEscalation"]:
            flags.append("--security-opt=no-new-privileges")
        if "fsGroup" in identity:
            flags.append(f"--group-add={identity['fsGroup']}")
        variables = self.environment(pod, container)
        flags += [f"--env={name}={value}" for name, value in variables.items()]
        paths = self.volumes(pod, workload)
        flags += [f"--volume={paths[mount['name']]}:{mount['mountPath']}:{'ro' if mount.get('readOnly') else 'rw'}"
                  for mount in container["volumeMounts"]]
        words = [self.expand(word, variables) for word in container["command"] + container.get("args", [])]
        run("podman", "run", *flags, *self.resolver_flags(), container["image"], *words)
        # As in Kubernetes, the pod has a new address, and its name resolves only after it has started.
        if "serviceName" in workload["spec"]:
            self.addresses[f"{pod}.{workload['spec']['serviceName']}.{DOMAIN}"] = self.address(pod)
            self.publish()

    def resolver_flags(self):
        return ["--dns=none", "--no-hosts", f"--volume={self.hosts}:/etc/hosts:ro"]


class Load:
    """A producer in a container, which appends numbered lines until finish()."""

    def __init__(self, flags):
        self.sent = 0
        self.acknowledged = set()
        # The longest time without an acknowledgement.
        self.pause = 0
        self.finished = threading.Event()
        self.process = subprocess.Popen(
            ["podman", "run", "--interactive", "--name=load", "--log-driver=none", "--no-healthcheck",
             "--network", NETWORK, *flags, IMAGE, "logctl", "append", "load", "--create", "-o", "json"],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.threads = [threading.Thread(target=each, daemon=True) for each in (self.write, self.read)]
        for thread in self.threads:
            thread.start()

    def write(self):
        with self.process.stdin as pipe:
            while not self.finished.wait(0.05):
                lines = range(self.sent + 1, self.sent + 1 + LINES_PER_SECOND // 20)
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
        code = self.process.wait(120)
        for thread in self.threads:
            thread.join()
        return code


class Pods(PodmanCase):
    def setUp(self):
        run("podman", "network", "create", "--disable-dns", NETWORK)
        repository, tag = IMAGE.split(":")
        self.objects = render("--set", f"image.repository={repository},image.tag={tag},agent.enabled=true")
        self.nodes = self.objects["StatefulSet/lignum"]
        self.kubelet = Kubelet(self.directory, self.objects)
        self.lines = {namespace: [] for namespace in NAMESPACES}

    def passes(self, pod, probe):
        container = self.nodes["spec"]["template"]["spec"]["containers"][0]
        request = container[probe]["httpGet"]
        port = next(port["containerPort"] for port in container["ports"] if port["name"] == request["port"])
        return http_status(Kubelet.address(pod), port, request["path"], request["scheme"].lower()) == 200

    def wait_for(self, pod, probe):
        wait_until(lambda: self.passes(pod, probe), f"the {probe} of {pod} passes", 180)

    def route_clients_to(self, pod):
        """Points the Service for clients at a ready pod."""
        self.kubelet.addresses[f"lignum.{DOMAIN}"] = Kubelet.address(pod)
        self.kubelet.publish()

    def logctl(self, *words, runner=run):
        return runner("podman", "exec", NODES[0], "logctl", "--token-file", "/run/lignum/token", *words)

    def write_container_logs(self):
        now = datetime.datetime.now(datetime.timezone.utc).strftime("%Y-%m-%dT%H:%M:%S.%f000Z")
        for namespace, lines in self.lines.items():
            path = self.kubelet.host_path(
                f"/var/log/pods/{namespace}_web-1_0c1f4a52-7d3e-4b8a-9f60-2e5d8c7b1a34/web/0.log")
            path.parent.mkdir(mode=0o750, parents=True, exist_ok=True)
            path.touch(0o640)
            new = [f"{namespace} line {len(lines) + number}" for number in range(100)]
            with path.open("a") as file:
                file.writelines(f"{now} stdout F {line}\n" for line in new)
            lines += new

    def start_cluster(self):
        # Until all nodes are there, the first must stay alive, and must not claim to be ready.
        self.kubelet.start(NODES[0], self.nodes)
        self.wait_for(NODES[0], "startupProbe")
        self.assertTrue(self.passes(NODES[0], "livenessProbe"))
        self.assertFalse(self.passes(NODES[0], "readinessProbe"))
        started = time.monotonic()
        for pod in NODES[1:]:
            self.kubelet.start(pod, self.nodes)
        for pod in NODES:
            self.wait_for(pod, "readinessProbe")
        report(f"three nodes are ready after {time.monotonic() - started:.0f} s")
        self.route_clients_to(NODES[0])
        self.logctl("users", "add", "admin", "--admin")

    def start_agent(self):
        login = self.logctl("users", "add", "agent", "--write", "k8s-*").strip()
        self.objects["Secret/lignum-agent"] = {"data": {"login": base64.b64encode(login.encode())}}
        self.write_container_logs()
        self.kubelet.start("lignum-agent", self.objects["DaemonSet/lignum-agent"])

    def start_load(self):
        login = self.logctl("users", "add", "load", "--write", "load").strip()
        load = Load([*self.kubelet.resolver_flags(), f"--env=LOGCTL_LOGIN={login}",
                     f"--env=LOGCTL_ENDPOINTS=lignum.{DOMAIN}:7400"])
        self.addCleanup(stop, load.process)
        self.addCleanup(load.finished.set)
        load.wait_for_progress()
        return load

    def check_load(self, load):
        code = load.finish()
        stored = collections.Counter(
            int(line.split()[1]) for line in self.logctl("read", "load", "-o", "cat").splitlines())
        report(f"{load.sent} records sent, {len(load.acknowledged)} acknowledged, {len(stored)} stored; "
               f"the longest pause was {load.pause:.1f} s")
        self.assertEqual(sorted(load.acknowledged - stored.keys())[:20], [], "acknowledged records are lost")
        self.assertEqual([line for line, count in stored.items() if count > 1][:20], [], "duplicates")
        self.assertEqual((code, len(load.acknowledged)), (0, load.sent), "appends have failed")

    def check_agent(self):
        for namespace, lines in self.lines.items():
            def records(stream=f"k8s-{namespace}"):
                output = self.logctl("read", stream, "-o", "json", runner=attempt).stdout
                return [json.loads(line) for line in output.splitlines()]
            wait_until(lambda: lines[-1] in [record["msg"] for record in records()],
                       f"the agent has appended the lines of {namespace}")
            found = records()
            self.assertEqual([record["msg"] for record in found], lines)
            self.assertEqual((found[0]["fields"]["host"], found[0]["fields"]["pod"]), (HOST, "web-1"))

    def test_deleting_each_volume_in_turn_loses_no_record(self):
        self.start_cluster()
        self.start_agent()
        load = self.start_load()
        # As in Kubernetes, only the readiness probe decides when the next node goes.
        for pod, other in zip(NODES, NODES[1:] + NODES[:1]):
            self.route_clients_to(other)
            run("podman", "rm", "--force", "--time=0", pod)
            shutil.rmtree(self.kubelet.claim_path("data", pod))
            self.write_container_logs()
            load.wait_for_progress()
            started = time.monotonic()
            self.kubelet.start(pod, self.nodes)
            self.wait_for(pod, "readinessProbe")
            report(f"{pod} is ready {time.monotonic() - started:.0f} s after starting with an empty volume")
        load.wait_for_progress()
        self.write_container_logs()
        self.check_load(load)
        self.check_agent()
        status = json.loads(self.logctl("cluster", "status", "-o", "json"))
        self.assertEqual((status["failure_tolerance"], len(status["nodes"])), (1, len(NODES)), status)
        self.logctl("verify", "--cluster")


if __name__ == "__main__":
    isolate_podman("helm", "kubectl")
    main()
