"""Runs the commands of docs/guides/tutorial.md in one shell, as printed, and checks their output.

systemd, apt, the journal and nginx are real, as are the packages' units and scripts. The
substitutes are:

* The hosts are containers in a private network. ssh and scp enter them directly, and sudo does
  nothing.
* Instead of `./dev dist`, the test builds packages whose programs are links to those of this build.
* s3.example.com is SeaweedFS, whose key is filled in. hooks.slack.com only records its messages.

In output, "..." matches anything. Timestamps, white space and the value at which the alert fires
may differ. A reader is slower than a script, so a command that only reads is repeated until its
output matches.

Skipped without root, namespaces, SeaweedFS (see tests/harness/s3.py), or a Debian system with
systemd and nginx.
"""

import contextlib
import json
import os
import pathlib
import re
import subprocess
import sys
import tempfile
import time

import pytest

from tests.harness import ROOT, Cluster, code_blocks, output_of, run, wait_until
from tests.harness.certificates import make_certificate, server_tls
from tests.harness.s3 import KEY, SEAWEED, SECRET, FaultProxy, Handler, start_seaweed

PATH = "/usr/local/bin:/usr/sbin:/usr/bin"
HOSTS = {name: f"10.0.0.{n}" for n,
         name in enumerate(["node1", "node2", "node3", "web1", "workstation"], 1)}
# Nodes send no alerts to private or reserved addresses. No packet leaves the test's network.
INTERNET = "100.128.0.1"
UNSHARE = ["unshare", "--mount", "--net", "--pid", "--kill-child", "--mount-proc"]
READS = re.compile(r"logctl (cluster status|count|read|tail)\b")
PROFILE = r"""
ssh() { local pid=pid_${1#root@}
        nsenter --all --target "${!pid}" env -i PATH="$PATH" bash -c "$2"; }
scp() { local target=${!#}; local pid=pid_${target#root@}; pid=${pid%:*}
        cp "${@:1:$#-1}" "/proc/${!pid}/root${target#*:}"; }
sudo() { "$@"; }
mount -t proc proc /proc    # This one shows the processes of all hosts.
cd
git config --global user.name Ada
git config --global user.email ada@example.com
set -o pipefail
trap 'failed=1' ERR
"""


def bash(script):
    output_of(run("bash", "-ec", script))


def write(path, text):
    path = pathlib.Path(path)
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)


def build_packages():
    deploy, output = ROOT / "server/deploy", "common/root/build/dist-packages"
    bash(f"""mkdir -p {output} archive/bin; ln -s /programs/{{logd,logctl}} archive/bin
             tar -czf {output}/lignum-1-linux-amd64.tar.gz archive""")
    for name, unit, settings, directory in [("lignum", "logd", "logd", "usr/bin"),
                                            ("lignum-agent", "lignum-agent", "agent",
                                             "usr/lib/lignum-agent")]:
        bash(f"""
            install -D -t {name}/DEBIAN '{deploy}'/debian/{name}/*
            sed -i 's/@VERSION@/1/; s/@ARCH@/all/; s/@KIB@/1/; /^Depends:/d' {name}/DEBIAN/control
            install -D -m 644 -t {name}/usr/lib/systemd/system '{deploy}/systemd/{unit}.service'
            install -D -m 644 -t {name}/etc/{name} '{deploy}/systemd/{settings}.toml'
            echo /etc/{name}/{settings}.toml > {name}/DEBIAN/conffiles
            mkdir -p {name}/{directory}; cp -a archive/bin/* {name}/{directory}
            dpkg-deb -Znone --build {name} {output}/{name}_1_amd64.deb""")
    write("common/var/lib/dpkg/status", "")


class SlackAndS3(Handler):
    # As Slack displays them, without markup.
    messages = []

    def do_POST(self):
        if self.headers["Host"] != "hooks.slack.com":
            return self.forward()
        text = json.loads(self.rfile.read(int(self.headers["Content-Length"])))["text"]
        self.messages.append(re.sub(r"<[^|]*\||[>*`]", "", text))
        print("Slack:", self.messages[-1])
        return self.reply(200, {"Content-Length": 2}, b"ok")


def start_internet(cluster):
    certificate = pathlib.Path("common/etc/ssl/certs/ca-certificates.crt")
    names = HOSTS | {"localhost": "127.0.0.1", "s3.example.com": INTERNET,
                     "hooks.slack.com": INTERNET}
    write("common/etc/hosts", "".join(f"{address} {name}\n" for name, address in names.items()))
    bash(f"""ip link set lo up; ip link add name lan up type bridge
            ip link set lan address 02:00:00:00:00:01
            ip address add 10.0.0.254/24 dev lan; ip address add {INTERNET} dev lan
            mkdir -p common/etc/ssl/certs""")
    make_certificate(certificate, "DNS:s3.example.com,DNS:hooks.slack.com", key="key")
    server = FaultProxy(start_seaweed(cluster), ("", 443), SlackAndS3)
    server.latency = 0
    server.socket = server_tls(certificate, "key").wrap_socket(server.socket, server_side=True,
                                                               do_handshake_on_connect=False)
    cluster.serve(server)


def boot(programs, name, cgroup):
    """Returns the PID of the host's systemd."""
    (cgroup / name).mkdir()
    host = subprocess.Popen(["sh", "-c", 'echo 0 > "$0" && exec "$@"',
                             cgroup / name / "cgroup.procs", *UNSHARE, "--uts", "--ipc",
                             "--cgroup", ROOT / "tests/e2e/documentation/tutorial_host.sh", name,
                             os.getcwd(), programs])
    pid = int(wait_until(pathlib.Path(f"/proc/{host.pid}/task/{host.pid}/children").read_text,
                         name))
    wait_until(lambda: host.poll() is not None or (cgroup / name / "system.slice").exists(),
               f"systemd on {name}")
    bash(f"""ip link add name {name} up master lan type veth peer name eth0 netns {pid}
            nsenter --net --target {pid} sh -ec 'ip link set eth0 up
              ip address add {HOSTS[name]}/24 dev eth0; ip route add default via 10.0.0.254'""")
    return pid


def matches(shown, printed):
    def normalized(text):
        return " ".join(re.sub(r"\w{3} +\d+ \d\d:\d\d:\d\d\.\d+|value \d+", "VARIES", text).split())
    pattern = ".*".join(re.escape(part.strip()) for part in normalized(shown).split("..."))
    return re.fullmatch(pattern, normalized(printed))


class Workstation:
    def __init__(self, pids):
        self.shell = subprocess.Popen(
            ["nsenter", "--mount", "--net", "--uts", f"--target={pids['workstation']}", "unshare",
             "--mount", "bash"],
            env={"PATH": PATH, "HOME": "/root"} | {f"pid_{name}": str(pid) for name,
                                                   pid in pids.items()},
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
            bufsize=1)
        self.shell.stdin.write(PROFILE)

    def run(self, commands):
        """Returns whether all commands have succeeded, and their output."""
        filled = commands.replace("YOUR_KEY_ID", KEY).replace("YOUR_SECRET_KEY", SECRET)
        self.shell.stdin.write(
            f"failed=0; {{ {filled}\n}} < /dev/null; printf '\\n@@%s\\n' $(($? + failed))\n")
        printed = ""
        for line in self.shell.stdout:
            if line.startswith("@@"):
                print(f"{time.strftime('%T')} $ {commands}\n{printed}", end="", flush=True)
                return line == "@@0\n", printed
            printed += line
        raise AssertionError(f"the shell has exited: {printed}")

    def check(self, commands, shown="..."):
        def attempt():
            succeeded, printed = self.run(commands)
            # `cluster status` fails while a node is down.
            if (succeeded or "can lose no more" in shown) and matches(shown, printed):
                return True
            assert READS.match(commands), f"expected success and this output:\n{shown}"
            # Each attempt is printed, and competes with five hosts for the CPU.
            time.sleep(1)
            return False
        wait_until(attempt, f"this output:\n{shown}")


def follow_tutorial(cluster, cgroup):
    start_internet(cluster)
    build_packages()
    workstation = Workstation({name: boot(cluster.programs, name, cgroup) for name in HOSTS})
    blocks = code_blocks("guides/tutorial.md", "(sh|console|text)")
    assert {language for language, _ in blocks} == {"sh", "console", "text"}
    try:
        for language, block in blocks:
            if language == "sh":
                workstation.check(block)
            elif language == "console":
                for command, shown in re.findall(r"^\$ (.*?[^\\])\n(.*?)(?=^\$ |\Z)", block,
                                                 re.M | re.S):
                    workstation.check(command, shown)
            else:
                wait_until(lambda: any(matches(block, text) for text in SlackAndS3.messages), block)
    except AssertionError:
        for name in HOSTS:
            workstation.run(f"ssh root@{name} 'journalctl -n 15'")
        raise


def own_cgroup():
    """Returns this process's directory in the cgroup v2 hierarchy, or None if it is read-only."""
    mount = re.search(r"(\S+) cgroup2 rw", pathlib.Path("/proc/mounts").read_text())
    own = re.search(r"^0::(.*)", pathlib.Path("/proc/self/cgroup").read_text(), re.M)
    return mount and own and mount[1] + own[1]


def remove_cgroup(cgroup):
    """Returns False while its processes are still exiting."""
    with contextlib.suppress(OSError):
        for directory, _, _ in os.walk(cgroup, topdown=False):
            os.rmdir(directory)
    return not os.path.exists(cgroup)


@pytest.mark.needs(pathlib.Path("/lib/systemd/systemd"), "apt-get", "curl", "git", "ip", "nginx",
                   "openssl", SEAWEED)
def test_commands_print_what_the_tutorial_shows(cluster):
    env = {"PATH": PATH}
    if not own_cgroup() or run(*UNSHARE, "ip", "link", "add", "type", "veth", env=env).returncode:
        pytest.skip("this user may not create containers")
    cgroup = tempfile.mkdtemp(prefix="lignum-tutorial-", dir=own_cgroup())
    cluster.callback(wait_until, lambda: remove_cgroup(cgroup), "the hosts stop")
    inside = cluster.spawn(*UNSHARE, sys.executable, "-Bm", "tests.e2e.documentation.tutorial_test",
                           cluster.programs, cgroup, cluster.directory, cwd=ROOT, env=env,
                           umask=0o022)
    assert inside.wait() == 0


def main(programs, cgroup, directory):
    bash(f"mount -t tmpfs tmpfs '{directory}'")
    os.chdir(directory)
    with Cluster(programs, directory=directory) as cluster:
        follow_tutorial(cluster, pathlib.Path(cgroup))


if __name__ == "__main__":
    # This is the first process of a PID namespace, so all hosts and servers end with it.
    main(*sys.argv[1:])
