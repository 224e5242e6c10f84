"""Tests `logctl erase` on three real nodes, one of them down: readers, disks, backups and a restore."""

import json
import os
import pathlib
import pty
import secrets
import subprocess
import tempfile
import unittest
import urllib.parse
import urllib.request

from node_case import NodeCase, main

SECRET = "hunter2"
LINES = [f"login {i} password={SECRET}" if i % 10 == 9 else f"request {i} done" for i in range(100)]
KEPT = [line for line in LINES if SECRET not in line]


class Erase(NodeCase):
    # Compressed segments would hide the text from a search of the files.
    flags = ("--compress-segments=false",)

    @classmethod
    def setUpClass(cls):
        pass

    def setUp(self):
        self.directory = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.backups = self.directory / "backups"
        self.backups.mkdir()
        self.token = self.directory / "token"
        self.token.write_text(secrets.token_hex(32))
        self.hosts = [f"127.{os.getpid() % 200 + 20}.100.{number + 1}" for number in range(4)]
        self.processes = {}
        for number in range(3):
            self.start(number)
        self.wait_until(lambda: self.run_on(0, "streams", "create", "app", "--shards", "1").returncode == 0,
                        "the cluster serves")

    def start(self, number, alone=False):
        peers = ",".join(f"{host}:7400" for host in self.hosts[:3])
        cluster = () if alone else ("--groups", "2", "--peers", peers, "--token-file", self.token)
        with open(self.directory / f"log{number}", "a", encoding="utf-8") as log:
            process = subprocess.Popen(
                [self.programs / "logd", "--data", self.directory / f"data{number}", "--listen",
                 f"{self.hosts[number]}:7400", *self.flags, *cluster], stderr=log)
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        self.processes[number] = process

    def stop(self, number):
        process = self.processes.pop(number)
        process.terminate()
        process.wait()

    def run_on(self, number, *words, stdin=""):
        return subprocess.run([self.programs / "logctl", "--token-file", self.token, "--endpoints",
                               f"{self.hosts[number]}:7400", "--timeout", "30s", *words], input=stdin,
                              capture_output=True, text=True, timeout=90, check=False)

    def on(self, number, *words, stdin=""):
        done = self.run_on(number, *words, stdin=stdin)
        self.assertEqual(done.returncode, 0, f"logctl {words}: {done.stderr}")
        return done

    def get(self, path, **parameters):
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        url = f"http://{self.hosts[0]}:7402/{path}?{urllib.parse.urlencode(parameters)}"
        with opener.open(url, timeout=30) as reply:
            return reply.read().decode()

    def has_secret(self, number):
        for path in (self.directory / f"data{number}").rglob("*"):
            try:
                if SECRET.encode() in path.read_bytes():
                    return True
            except (FileNotFoundError, IsADirectoryError):
                pass
        return False

    def unpurged(self, number):
        stat = json.loads(self.on(number, "stat", "-o", "json").stdout)
        return sum(group["unpurged_segments"] for group in stat["groups"])

    def expect_erased(self, number):
        def read(*words):
            return self.on(number, *words, "-o", "cat").stdout.splitlines()

        self.assertEqual(read("read", "app"), KEPT)
        self.assertEqual(read("read", "app", "--query", SECRET), [])
        self.assertEqual(read("read", "app", "--reverse"), KEPT[::-1])
        # The last record is erased.
        self.assertEqual(read("tail", "-n", "3", "app"), KEPT[-3:])
        self.assertEqual(self.on(number, "count", "app").stdout.strip(), str(len(KEPT)))
        self.assertNotIn(SECRET, self.on(number, "read", "app", "| top 5 password").stdout)

    def test_erased_records_leave_readers_disks_and_later_backups(self):
        self.on(0, "append", "app", stdin="\n".join(LINES) + "\n")
        self.on(0, "backups", "create", self.backups)
        self.wait_until(lambda: self.has_secret(2), "node 2 has the records")
        self.stop(2)

        preview = self.on(0, "erase", "app", "--query", SECRET, "--dry-run")
        self.assertEqual(preview.stdout.count(SECRET), 10)
        self.assertIn("erases 10 records", preview.stderr)
        self.assertIn("erased 10 records", self.on(0, "erase", "app", "--query", SECRET, "--yes").stderr)
        self.on(0, "backups", "create", self.backups)
        self.expect_erased(0)
        for text in (self.get("v1/streams/app/records"),
                     self.get("loki/api/v1/query_range", query='{stream="app"}', limit=1000)):
            self.assertIn(KEPT[-1], text)
            self.assertNotIn(SECRET, text)

        self.wait_until(lambda: not self.has_secret(0) and not self.has_secret(1), "two nodes have purged")
        self.assertTrue(self.has_secret(2))
        self.start(2)
        self.wait_until(lambda: not self.has_secret(2), "node 2 has purged")
        self.wait_until(lambda: not any(self.unpurged(number) for number in range(3)), "stat shows that")
        self.expect_erased(2)
        self.on(0, "verify", "--cluster")
        self.on(0, "backups", "create", self.backups)
        self.on(0, "backups", "verify", self.backups)
        self.stop(2)
        self.on(0, "verify", self.directory / "data2")

        # A restore writes the batches of the backup uncompressed, so their text would be found.
        subprocess.run([self.programs / "logd", "restore", self.backups, "--data", self.directory / "data3"],
                       capture_output=True, timeout=60, check=True)
        self.assertFalse(self.has_secret(3))
        self.start(3, alone=True)
        self.token = self.directory / "data3/token"
        self.wait_until(lambda: self.run_on(3, "count", "app").returncode == 0, "the restored node serves")
        self.expect_erased(3)


class Agent(NodeCase):
    def test_restarted_agent_does_not_send_an_erased_line_again(self):
        file = self.directory / "app.log"
        file.write_text(f"kept\n{SECRET}\n")
        self.logctl("streams", "create", "app", "--shards", "1")
        follow = "follow", file, "app", "--once", "--state-file", self.directory / "state"
        self.logctl(*follow)
        self.logctl("erase", "app", "--text", SECRET, "--yes")
        self.logctl(*follow)
        self.logctl("append", "app", stdin="later\n")
        self.logctl(*follow)
        self.assertEqual(self.logctl("read", "app", "-o", "raw"), "kept\nlater\n")

    def test_crashed_agent_warns_that_it_may_repeat_erased_lines(self):
        file, state = self.directory / "crash.log", self.directory / "crash.state"
        file.write_text("kept\n")
        self.logctl("streams", "create", "crash", "--shards", "1")
        follow = "follow", file, "crash", "--state-file", state
        agent = subprocess.Popen([self.programs / "logctl", "--endpoints", self.node.endpoint, *follow])
        self.addCleanup(agent.kill)
        self.wait_until(lambda: "kept" in self.logctl("read", "crash"), "the first line arrives")
        saved = state.read_bytes()
        with file.open("a") as output:
            output.write(f"{SECRET}\n")
        self.wait_until(lambda: SECRET in self.logctl("read", "crash"), "the secret arrives")
        agent.kill()
        agent.wait()
        state.write_bytes(saved)
        self.assertNotIn("erasure", self.run_logctl(*follow, "--once").stderr)
        self.logctl("erase", "crash", "--text", SECRET, "--yes")
        state.write_bytes(saved)
        self.assertIn("repeat the erasure", self.run_logctl(*follow, "--once").stderr)


class Selection(NodeCase):
    def test_argument_does_not_widen_the_query(self):
        self.logctl("append", "hosts", "--create", "--records", stdin="".join(
            json.dumps({"msg": host, "fields": {"host": host, "zone": "a"}}) + "\n" for host in ("web1", "web2")))
        refused = self.run_logctl("erase", "hosts", "host=web1", "--query", "host=web*", "--yes")
        self.assertEqual(refused.returncode, 2, refused.stderr)
        self.logctl("erase", "hosts", "host=web1", "--query", "zone=a", "--yes")
        self.assertEqual(self.logctl("read", "hosts", "-o", "cat").splitlines(), ["web2"])

    def test_text_finds_a_secret_wherever_it_is(self):
        secret = '-pa$$ "wörd'
        places = [{"msg": f"pw%3D{secret}x"}, {"msg": "key", "key": secret}, {"msg": "name", "fields": {secret: "1"}},
                  {"msg": "value", "fields": {"pw": secret}}, {"msg": json.dumps({"pw": secret})}]
        others = [secret.upper(), "pa wörd"]
        self.logctl("append", "app", "--create", "--records",
                    stdin="".join(json.dumps(r) + "\n" for r in places + [{"msg": text} for text in others]))
        unconfirmed = self.run_logctl("-q", "erase", "app", f"--text={secret}")
        self.assertEqual(unconfirmed.returncode, 2)
        self.assertIn("erases 5 records", unconfirmed.stderr)
        self.assertIn("'hots'", self.run_logctl("erase", "app", "hots=web1").stderr)
        refused = self.run_logctl("erase", "app", "--query=-pa", "--yes")
        self.assertEqual(refused.returncode, 2)
        self.assertIn("only excludes", refused.stderr)
        self.assertEqual(self.run_logctl("erase", "app", "msg:*", "host!=db1 pw", "--yes").returncode, 2)
        self.logctl("erase", "app", f"--text={secret}", "--yes")
        self.assertEqual(self.logctl("read", "app", "-o", "cat").splitlines(), others)

    @unittest.skipUnless(os.path.exists("/dev/pts/ptmx"), "/dev/pts is not mounted")
    def test_prompt_erases_only_after_the_stream_name_is_typed(self):
        self.logctl("append", "asked", "--create", stdin="secret\nkept\n")
        for answer, status, left in ("y", 2, "2"), ("asked", 0, "1"):
            keyboard, terminal = pty.openpty()
            self.addCleanup(os.close, keyboard)
            self.addCleanup(os.close, terminal)
            os.write(keyboard, answer.encode() + b"\n")
            done = subprocess.run([self.programs / "logctl", "--token-file", self.directory / "data/token",
                                   "--endpoints", self.node.endpoint, "erase", "asked", "--text", "secret"],
                                  stdin=terminal, capture_output=True, text=True, timeout=60, check=False)
            self.assertEqual(done.returncode, status, done.stderr)
            self.assertIn("secret", done.stdout)
            self.assertEqual(self.logctl("count", "asked").strip(), left)


if __name__ == "__main__":
    main()
