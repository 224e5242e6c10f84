"""Tests `logctl follow --config`. follow_stress_test.cc kills such an agent."""

import os
import pathlib
import subprocess
import tempfile

from node_case import NodeCase, main
from http_case import code_blocks


def table(name, more="", stream=None):
    return f"[[input]]\nname = '{name}'\nfiles = ['{name}.log']\nstream = '{stream or name}'\n{more}\n"


class Config(NodeCase):
    def setUp(self):
        self.root = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.identity = ["--token-file", self.directory / "data/token"]

    def start(self, config, *flags):
        (self.root / "a.toml").write_text(config)
        with (self.root / "errors").open("w") as errors:
            agent = self.enterContext(subprocess.Popen(
                [self.programs / "logctl", *self.identity, "--endpoints", self.node.endpoint, "follow",
                 "--config", "a.toml", *flags],
                cwd=self.root, env=os.environ | {"STATE_DIRECTORY": str(self.root)}, stderr=errors))
        self.addCleanup(agent.kill)
        return agent

    def errors(self):
        return (self.root / "errors").read_text()

    def text(self, stream, *query):
        return self.run_logctl("read", stream, *query, "-o", "cat").stdout

    def test_documented_example_is_valid_and_check_runs_nothing(self):
        example, = code_blocks("operating/agent.md", "toml")
        self.assertEqual(self.start(example, "--check").wait(60), 0, self.errors())
        self.assertEqual(list(self.root.glob("follow-*")), [])

    def test_mistakes_are_reported_with_their_line(self):
        for config, message in (
                ("", ": there is no input"), ("\n[input]", ":2: unexpected 'input'"), (table("a", "json ="), ":5: "),
                (table("a", "masks = ['x']"), ":5: unknown key 'masks'; did you mean 'mask'?"),
                (table("a", "help = true"), ":5: unknown key"), (table("a", "'' = true"), ":5: unknown key"),
                (table("a", "json = 'no'"), ":5: 'json' must be true or false"),
                (table("a", "mask = true"), ":5: 'mask' must be a string"),
                (table("a", "mask = [1]"), ":5: 'mask' must be a string"),
                (table("a", "level = ['a', 'b']"), ":5: 'level' cannot be a list"),
                (table("a", "from-end = true\nfrom_end = false"), ":6: 'from_end' is given twice"),
                (table("a", "mask = '('"), ":1: --mask"), (table("../a"), ":1: the input needs a name"),
                (table("a", stream="two words"), ":1: "),
                ("[[input]]\nname = 'a'\nstream = 'a'", ":1: the input needs files"),
                (table("a") * 2, ":6: the name 'a' is already used at a.toml:1"),
                (table("a", "state_file = 's'") + table("b", "state_file = './s'"), ":6: the state file")):
            with self.subTest(config=config):
                self.assertEqual(self.start(config, "--check").wait(60), 2)
                self.assertIn("a.toml" + message, self.errors())
        self.assertEqual(self.start(table("a"), "--mask", "x").wait(60), 2)
        self.assertIn("--mask cannot be used with --config", self.errors())

    def test_each_input_has_its_own_flags_and_positions(self):
        error = "".join(f"2026-11-23 10:00:00.123 UTC [42] ada@shop {part}\n" for part in (
            "ERROR:  new row violates a constraint", "DETAIL:  Failing row contains (7).", "STATEMENT:  insert 7"))
        for name, text in {"pg": error, "json": '{"msg":"pin 7, x"}\n', "pod": "7\n", "absent": "a\n"}.items():
            (self.root / f"{name}.log").write_text(text)
        config = (table("absent", "create = false") + table("pg", "create = true\nmask = []") +
                  table("json", "create = true\njson = true\nmask = ['[0-9]', 'x']\nfield = 'env=a'") +
                  table("pod", "create = true", "k8s-{namespace}"))
        for _ in range(2):
            self.assertEqual(self.start(config, "--once").wait(60), 3, self.errors())
            self.assertIn("input 'absent': ", self.errors())
            self.assertEqual(self.text("pg", "level:error insert"), error)
            self.assertEqual(self.text("json", "env=a"), "pin ***, ***\n")
            self.assertEqual(self.text("k8s-unknown"), "7\n")

    def test_recovery_of_a_corrupt_state_file_adopts_no_file_of_another_input(self):
        (self.root / "d/x/y").mkdir(parents=True)
        own, other = ["d/a.log", "d/x/y/b.err"], ["secret.log", "d/skip.log"]
        config = ("[[input]]\nname = 'open'\nfiles = ['d/**/*.{log,err}']\nexclude = 'skip*'\nstream = 'both'\n"
                  f"[[input]]\nname = 'masked'\nfiles = {other}\nmask = 'pin'\nstream = 'both'\n")
        self.logctl("streams", "create", "both")
        expected = []
        for turn in range(2):
            for name in own + other:
                with (self.root / name).open("a") as file:
                    file.write(f"{name} {turn} pin\n")
                expected.append(f"{name} {turn} {'pin' if name in own else '***'}")
            if turn == 1:
                (self.root / "follow-open.json").write_text("{")
                (self.root / "d/a.log").rename(self.root / "d/a.log.1")
                # The other input is behind.
                self.assertEqual(self.start(config.rpartition("[[input]]")[0], "--once").wait(60), 0, self.errors())
            self.assertEqual(self.start(config, "--once").wait(60), 0, self.errors())
        self.assertCountEqual(self.text("both").splitlines(), expected)

    def test_refused_input_waits_alone_and_a_rejected_login_ends_the_agent(self):
        self.logctl("users", "add", "root", "--admin")
        (self.root / "login").write_text(self.logctl("users", "add", "agent", "--write", "late,early"))
        self.identity = ["--login-file", "login"]
        config = table("late") + table("broken", "journal_dir = 'none'") + table("early", "create = true")
        (self.root / "late.log").write_text("one\n")
        agent = self.start(config)
        self.wait_until(lambda: "late: follow is waiting" in self.errors(), "the refusal is reported")
        (self.root / "late.log").unlink()
        (self.root / "early.log").write_text("two\n")
        self.wait_until(lambda: self.text("early") == "two\n", "the other input appends")
        self.logctl("streams", "create", "late")
        self.wait_until(lambda: self.text("late") == "one\n", "the deleted file is appended")
        agent.terminate()
        self.assertEqual(agent.wait(60), 0, self.errors())
        self.assertIn("input 'broken': ", self.errors())
        self.logctl("users", "rm", "agent", "--yes")
        self.assertEqual(self.start(config).wait(60), 4, self.errors())


if __name__ == "__main__":
    main()
