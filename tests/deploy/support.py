"""What the scripts in this directory share: commands, waiting, the rendered chart and Podman."""

import http.client
import json
import os
import pathlib
import platform
import shutil
import ssl
import subprocess
import sys
import tempfile
import time
import unittest

TOP = pathlib.Path(__file__).resolve().parents[2]
CHART = TOP / "server/deploy/helm"
IMAGE = "localhost/lignum:latest"
SKIPPED = 77
ARCH = {"x86_64": "amd64", "aarch64": "arm64"}.get(platform.machine())
# The tree of `./dev dist` from which the image is built.
DIST = pathlib.Path(os.environ.get("LIGNUM_DIST", TOP / f"build/dist-{ARCH}/root")).resolve()


def missing(*tools):
    """Returns a reason to skip a test, or an empty string if all tools are installed."""
    absent = [tool for tool in tools if not shutil.which(tool)]
    return f"not installed: {', '.join(absent)}" if absent else ""


def skip_script(reason):
    if reason:
        print(f"skipped: {reason}")
        sys.exit(SKIPPED)


def main():
    """Runs the tests. Exits with SKIPPED if none failed, but some did not run."""
    result = unittest.main(exit=False, verbosity=2).result
    sys.exit(1 if not result.wasSuccessful() else SKIPPED if result.skipped else 0)


def attempt(*command, stdin="", timeout=120, **options):
    return subprocess.run([str(word) for word in command], input=stdin, capture_output=True, text=True,
                          timeout=timeout, check=False, **options)


def run(*command, **options):
    """Returns the output of a command that must succeed."""
    done = attempt(*command, **options)
    assert done.returncode == 0, \
        f"{' '.join(done.args)}: exit {done.returncode}\n{done.stdout[-2000:]}{done.stderr[-4000:]}"
    return done.stdout


def wait_until(condition, what, seconds=120):
    """Returns the first true value of `condition`."""
    deadline = time.monotonic() + seconds
    while not (value := condition()):
        assert time.monotonic() < deadline, f"timed out after {seconds} s waiting until {what}"
        time.sleep(0.25)
    return value


def stop(process):
    process.kill()
    process.wait()


def http_status(host, port, path, scheme="https", headers=None, authority=None):
    """Returns the status of a GET request, or None if there is no reply.

    The certificate is verified only if `authority`, a certificate in PEM format, is given.
    """
    context = ssl.create_default_context(cadata=authority)
    if not authority:
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
    connection = (http.client.HTTPSConnection(host, port, timeout=5, context=context) if scheme == "https"
                  else http.client.HTTPConnection(host, port, timeout=5))
    try:
        connection.request("GET", path, headers=headers or {})
        return connection.getresponse().status
    except ssl.SSLCertVerificationError:
        raise
    except (OSError, http.client.HTTPException):
        return None
    finally:
        connection.close()


def render(*flags, release="lignum", namespace="logs"):
    """Returns the objects of the chart, keyed by "Kind/name". Needs helm and kubectl."""
    manifest = run("helm", "template", release, CHART, "--namespace", namespace, *flags)
    # An empty patch converts YAML to JSON without a server.
    text = run("kubectl", "patch", "--local", "-f", "-", "--type=merge", "-p", "{}", "-o", "json",
               stdin=manifest).strip()
    objects = {}
    while text:
        found, end = json.JSONDecoder().raw_decode(text)
        objects[f"{found['kind']}/{found['metadata']['name']}"] = found
        text = text[end:].lstrip()
    return objects


def isolate_podman(*tools):
    """Skips the script unless it can run containers, and otherwise restarts it in new namespaces.

    Firewall rules, ports and mounts then stay private, and no process outlives the script.
    """
    if os.environ.get("LIGNUM_ISOLATED"):
        return
    skip_script(missing("podman", "runc", "unshare", "ip", *tools))
    skip_script(os.geteuid() != 0 and "needs root")
    skip_script(not (DIST / "usr/bin/logd").exists() and f"{DIST} has no programs; run ./dev dist")
    namespaces = ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
    skip_script(attempt(*namespaces, "true").returncode != 0 and "cannot create namespaces")
    # The shell remains as process 1, which reaps the daemons of Podman.
    script = """mkdir -p /var/lib/cni && mount -t tmpfs none /var/lib/cni &&
                mount -t tmpfs none /run && ip link set lo up && "$@"; exit $?"""
    os.environ["LIGNUM_ISOLATED"] = "1"
    os.execvp("unshare", [*namespaces, "bash", "-c", script, "-", sys.executable, "-B", *sys.argv])


class PodmanCase(unittest.TestCase):
    """Gives each class an empty Podman storage that contains only the image."""

    maxDiff = None

    @classmethod
    def setUpClass(cls):
        # Not /tmp, which may be in memory.
        cls.directory = pathlib.Path(cls.enterClassContext(
            tempfile.TemporaryDirectory(prefix="lignum-", dir="/var/tmp", ignore_cleanup_errors=True)))
        (cls.directory / "storage.conf").write_text(f"""
            [storage]
            driver = "overlay"
            graphroot = "{cls.directory}/storage"
            runroot = "/run/{cls.directory.name}"
            """)
        # The default limits of Podman exceed the hard limits of some machines.
        (cls.directory / "containers.conf").write_text(f"""
            [containers]
            default_ulimits = ["nofile=16384:16384", "nproc=4096:4096"]
            log_driver = "k8s-file"
            http_proxy = false
            [engine]
            runtime = "runc"
            cgroup_manager = "cgroupfs"
            events_logger = "file"
            [network]
            network_config_dir = "{cls.directory}/networks"
            """)
        os.environ["CONTAINERS_STORAGE_CONF"] = str(cls.directory / "storage.conf")
        os.environ["CONTAINERS_CONF"] = str(cls.directory / "containers.conf")
        cls.addClassCleanup(attempt, "umount", "--recursive", "--lazy", cls.directory / "storage/overlay")
        cls.addClassCleanup(attempt, "podman", "rm", "--all", "--force", "--time=0")
        run(TOP / "server/deploy/image/stage.sh", DIST)
        run("podman", "build", "--format=docker", "--build-arg=STAGE=prebuilt", "--tag", IMAGE, TOP,
            timeout=600)

    def run(self, result=None):
        """Prints the logs of all containers after a failure."""
        before = len(result.failures) + len(result.errors)
        super().run(result)
        if len(result.failures) + len(result.errors) == before:
            return
        for line in attempt("podman", "ps", "--all", "--format={{.Names}} {{.Status}}").stdout.splitlines():
            log = attempt("podman", "logs", "--tail=30", line.split()[0])
            print(f"\n--- {line}\n{log.stdout}{log.stderr}", end="", file=sys.stderr)

    @staticmethod
    def inspect(name):
        return json.loads(run("podman", "inspect", name))[0]


def report(text):
    """Prints a measurement."""
    print(f"\n  {text}", end=" ", file=sys.stderr, flush=True)
