#!/usr/bin/env -S python3 -B
"""Runs the recipes of docs/operating/access.md, and the one for rsyslog in docs/clients.md, as printed.

Only paths, keys and the answers to prompts are filled in. The first page needs a network namespace for
its addresses and ports. What cannot run here is skipped, with the reason.

    tests/server/http/recipes_test.py build/dev/bin
"""

import base64
import json
import os
import pathlib
import re
import shutil
import socket
import ssl
import subprocess
import sys
import tempfile
import unittest
import urllib.error
import urllib.request

from http_case import DOCS, HttpCase, code_blocks, key_in, main, programs, wait_until

PATH = os.environ["PATH"] + ":/usr/sbin:/sbin"
RSYSLOGD = shutil.which("rsyslogd", path=PATH)
ACCESS = "operating/access.md"
IN_NAMESPACE = "LIGNUM_TEST_IN_NAMESPACE"


@unittest.skipUnless(RSYSLOGD, "rsyslog is not installed")
class Rsyslog(HttpCase):
    def test_messages_of_both_syslog_formats_arrive_unchanged(self):
        recipe, = [block for block in code_blocks("clients.md", r"\w*") if "omprog" in block]
        recipe = recipe.replace("/var/spool/rsyslog", str(self.directory))
        login = self.directory / "login"
        login.write_text(self.logctl("users", "add", "rsyslog", "--write", "syslog").stdout)
        login.chmod(0o600)
        with socket.create_server(("127.0.0.1", 0)) as free:
            port = free.getsockname()[1]
        (self.directory / "rsyslog.conf").write_text(
            f'module(load="imtcp") input(type="imtcp" address="127.0.0.1" port="{port}")\n' +
            recipe.replace("/usr/bin/logctl", f"{programs()}/logctl --login-file {login}"))
        rsyslogd = subprocess.Popen([RSYSLOGD, "-n", "-f", self.directory / "rsyslog.conf", "-i", self.directory / "pid"])
        self.addCleanup(rsyslogd.wait)
        self.addCleanup(rsyslogd.terminate)
        texts = ["503 from upstream", "x", "  indented", 'a "quoted" \\ text', "über", '{"not":"parsed"', "007"]
        heads = {"old": "<11>Dec 26 16:16:22 web1 old[42]: ", "new": "<11>1 2026-12-26T16:16:22.692Z web1 new 42 - - ",
                 "tight": "<11>Dec 26 16:16:22 web1 tight:"}
        sent = [(program, text) for program in heads for text in (texts[:1] if program == "tight" else texts)]

        def connect():
            connection = self.enterContext(socket.socket())
            return connection if connection.connect_ex(("127.0.0.1", port)) == 0 else None
        wait_until(connect, "rsyslogd").sendall("".join(f"{heads[program]}{text}\n" for program, text in sent).encode())
        wait_until(lambda: len(self.records("syslog")) >= len(sent), "the records")
        records = self.records("syslog")
        self.assertCountEqual([(record["fields"]["program"], record["msg"]) for record in records], sent)
        self.assertEqual({(record["level"], record["fields"]["host"]) for record in records}, {("error", "web1")})


class Access(unittest.TestCase):
    def setUp(self):
        self.directory = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.environment = {"PATH": f"{programs()}:{PATH}", "HOME": str(self.directory)}

    def localized(self, command, machine=1):
        return command.replace("sudo ", "").replace("/var/lib/lignum", f"{self.directory}/machine{machine}")

    def run_command(self, command, answer=""):
        done = subprocess.run(["sh", "-ec", self.localized(command)], cwd=self.directory, env=self.environment,
                              input=answer, capture_output=True, text=True, timeout=60, check=False)
        self.assertEqual(done.returncode, 0, f"{command}\n{done.stderr}")
        return done.stdout

    def start_node(self, command, machine):
        self.run_command(f"ip address add 10.0.0.{machine}/32 dev lo")
        log = self.directory / f"log{machine}"
        node = subprocess.Popen(["sh", "-c", "exec " + self.localized(command, machine)], cwd=self.directory,
                                env=self.environment, stderr=self.enterContext(log.open("w")))
        self.addCleanup(node.wait)
        self.addCleanup(node.kill)
        wait_until(lambda: "ready:" in log.read_text() or node.poll() is not None, command)
        self.assertIsNone(node.poll(), log.read_text())

    def run_five_commands(self, block):
        *nodes, first_user, login = [line for line in block.splitlines() if not line.startswith("#")]
        self.run_command("ip link set lo up")
        for machine, command in enumerate(nodes, 1):
            self.start_node(command, machine)
            shutil.copy(self.directory / "machine1/token", self.directory)
        self.run_command(login, answer=self.run_command(first_user))

    def scrape(self, recipe, key):
        """Does what Prometheus does with these settings."""
        scheme, user = re.search(r"scheme: (\w+)", recipe)[1], re.search(r"username: (\w+)", recipe)[1]
        context = ssl.create_default_context(cafile=self.directory / "ca.pem")
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}),
                                             urllib.request.HTTPSHandler(context=context))
        opener.addheaders = [("Authorization", "Basic " + base64.b64encode(f"{user}:{key}".encode()).decode())]
        targets = re.findall(r"'([\d.:]+)'", recipe)
        self.assertEqual(len(targets), 3)

        def metrics(target):
            try:
                with opener.open(f"{scheme}://{target}/metrics", timeout=60) as reply:
                    return reply.read()
            except urllib.error.HTTPError as error:
                # A node that has just joined cannot check a login until it knows the metadata group's leader.
                if error.code != 503:
                    raise
                return None

        for target in targets:
            self.assertIn(b"\nlignum_certificate_valid 1", wait_until(lambda: metrics(target), f"metrics of {target}"))

    def test_recipes_work_after_the_five_commands(self):
        if IN_NAMESPACE not in os.environ:
            for tool in "unshare", "ip", "curl", "openssl":
                if not shutil.which(tool, path=PATH):
                    self.skipTest(f"{tool} is not installed")
            if subprocess.run(["unshare", "-rn", "true"], capture_output=True, check=False).returncode != 0:
                self.skipTest("this user may not create a network namespace")
            subprocess.run(["unshare", "-rn", sys.executable, "-B", __file__, programs(), "Access"],
                           env=os.environ | {IN_NAMESPACE: "1"}, check=True)
            return
        five, *users, curl = code_blocks(ACCESS, "sh")
        self.run_five_commands(five)
        logins = "".join(map(self.run_command, users))
        for stream in "shop-web", "billing":
            self.run_command(f"logctl streams create {stream}")
        ben = key_in(re.search(r"lignum://ben:\S+", logins)[0])
        streams = json.loads(self.run_command(curl.replace("lgn_...", ben)))["streams"]
        self.assertEqual([stream["name"] for stream in streams], ["shop-web"])
        # The commands in the text and in tables, in their order.
        inline = re.findall(r"`((?:sudo )?logctl (?:users|--token-file) [^`]+|openssl [^`]+)`", (DOCS / ACCESS).read_text())
        printed = {command: self.run_command(command + (" --yes" if " rm " in command else "")) for command in inline}
        recipe, = code_blocks(ACCESS, "yaml")
        self.scrape(recipe, key_in(printed["logctl users add prometheus"]))


if __name__ == "__main__":
    main()
