"""Tests that `--mask` keeps a secret out of streams, state files and messages."""

import json
import pathlib
import subprocess
import tempfile

from node_case import NodeCase, main

MASK = ["--mask", r"password=(\S+)"]
JOURNAL_WRITER = pathlib.Path("/lib/systemd/systemd-journal-remote")


class Masking(NodeCase):
    def setUp(self):
        self.root = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.stream = self.root.name.replace("_", "x")
        self.state = self.root / "state"

    def records(self, stream=None):
        records = self.logctl_json("read", stream or self.stream)
        self.assertNotIn("hunter", json.dumps(records))
        return records

    def messages(self, stream=None):
        return [record["msg"] for record in self.records(stream)]

    def follow(self, *words):
        done = self.run_logctl("follow", *words, "--create", "--once", "--state-file", self.state, *MASK)
        self.assertEqual(done.returncode, 0, done.stderr)
        self.assertNotIn("hunter", done.stderr)
        for path in self.root.glob("state*"):
            if path.is_file():
                self.assertNotIn("hunter", path.read_text())

    def test_append_masks_records_warnings_and_the_copy_of_its_input(self):
        done = self.run_logctl("append", self.stream, "--create", "--json", "--tee", *MASK, "--mask", r"sk-\w+",
                               stdin='{"msg":"sk-hunter2 ok","level":"password=hunter2"}\n'
                                     '{"user":{"password":"hunter 2"}}\n'
                                     '{"password":"hunter2","cut\n')
        self.assertEqual(done.returncode, 0, done.stderr)
        self.assertNotIn("hunter", done.stdout + done.stderr)
        self.assertIn("password=***", done.stderr)
        self.assertEqual(len(done.stdout.splitlines()), 3)
        self.assertEqual(self.messages(), ["*** ok", '{"user":{"password":"***"}}', '{"password":"***","cut'])

    def test_a_secret_across_two_parts_of_a_record_is_masked(self):
        line = "password=hunter2 " * 100_000
        self.logctl("append", self.stream, "--create", *MASK, stdin=line)
        self.assertGreater(len(self.messages()), 1)
        self.assertTrue("".join(self.messages()) == line.replace("hunter2", "***"))

    def test_an_invalid_pattern_is_a_usage_error(self):
        for command in (["append", "app"], ["follow", "app.log", "app"]):
            done = self.run_logctl(*command, "--mask", "password=(")
            self.assertEqual(done.returncode, 2)
            self.assertIn("--mask: 'password=(' is not a regular expression: missing )", done.stderr)

    def test_follow_joins_container_lines_before_it_masks_them(self):
        log = self.root / "pods/shop_web_0a1b/app/0.log"
        log.parent.mkdir(parents=True)
        lines = ["P failed with pass", "P word=hun", "F ter2", "F \tat password=hunter2"]
        log.write_text("".join(f"2026-12-19T10:00:00.1Z stdout {line}\n" for line in lines))
        self.follow(self.root / "pods/*/*/*.log", self.stream + "-{namespace}")
        self.assertEqual(self.messages(self.stream + "-shop"), ["failed with password=***\n\tat password=***"])

    def test_follow_recovers_its_positions_from_masked_records(self):
        log = self.root / "app.log"
        # The second pattern would match the fields that recovery depends on.
        arguments = [log, self.stream, "--mask", r"\d+"]
        log.write_text("a password=hunter2\n")
        self.follow(*arguments)
        self.assertRegex(self.records()[0]["fields"]["file_position"], r":19~[0-9a-f]{8}$")
        self.assertEqual((self.root / "state.key").stat().st_mode & 0o077, 0)

        # A crash before the position of the second line was saved.
        saved = json.loads(self.state.read_text())
        with log.open("a") as file:
            file.write("b password=hunter2\n")
        self.follow(*arguments)
        saved["unconfirmed"] = [{"shard": shard, "offset": 0} for shard in {r["shard"] for r in self.records()}]
        self.state.write_text(json.dumps(saved))
        self.follow(*arguments)
        self.assertCountEqual(self.messages(), ["a password=***", "b password=***"])

        # Only the hash in the last record tells the rotated file from its successor.
        self.state.write_text("corrupt")
        log.rename(self.root / "app.log.1")
        log.write_text("c password=hunter2\nd password=hunter2\n")
        self.follow(*arguments)
        self.assertCountEqual(self.messages(), [f"{line} password=***" for line in "abcd"])

    def test_follow_masks_journal_messages_and_fields(self):
        if not JOURNAL_WRITER.exists():
            self.skipTest("systemd-journal-remote is not installed")
        entries = ["MESSAGE=login password=hunter2\nPASSWORD=hunter 2\n_CMDLINE=db password=hunter2",
                   r'MESSAGE={"msg":"password\u003dhunter2"}',
                   "PASSWORD=hunter2"]
        export = "".join(f"__REALTIME_TIMESTAMP={1_700_000_000_000_000 + i}\n__MONOTONIC_TIMESTAMP=5\n"
                         f"_BOOT_ID={'0123456789abcdef' * 2}\n{entry}\n\n" for i, entry in enumerate(entries))
        (self.root / "journal").mkdir()
        subprocess.run([JOURNAL_WRITER, f"--output={self.root}/journal/system.journal", "-"],
                       input=export, text=True, capture_output=True, check=True)
        self.follow("--journal-dir", self.root / "journal", "--json", "--all-fields", self.stream)
        self.assertEqual(self.messages(), ["login password=***", "password=***", "PASSWORD=***"])
        self.assertEqual(self.records()[0]["fields"]["cmdline"], "db password=***")


if __name__ == "__main__":
    main()
