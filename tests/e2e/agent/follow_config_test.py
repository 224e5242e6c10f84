"""Tests `logctl follow --config`. follow_stress_test.cc kills such an agent."""

from tests.harness import code_blocks, wait_until


def table(name, more="", stream=None):
    return (f"[[input]]\nname = '{name}'\nfiles = ['{name}.log']\n"
            f"stream = '{stream or name}'\n{more}\n")


def start(cluster, node, config, *flags, login=None):
    (cluster.directory / "a.toml").write_text(config)
    (cluster.directory / "errors").unlink(missing_ok=True)
    return cluster.spawn(*node.command("follow", "--config", "a.toml", *flags, login=login),
                         env={"STATE_DIRECTORY": cluster.directory}, log="errors")


def errors(root):
    return (root / "errors").read_text()


def text_of(node, stream, *query):
    return node.run_logctl("read", stream, *query, "-o", "cat").stdout


def test_documented_example_is_valid_and_check_runs_nothing(cluster, node, root):
    example, = code_blocks("operating/agent.md", "toml")
    assert start(cluster, node, example, "--check").wait(60) == 0
    assert list(root.glob("follow-*")) == []


def test_mistakes_are_reported_with_their_line(cluster, node, root):
    for config, message in (
            ("", ": there is no input"), ("\n[input]", ":2: unexpected 'input'"),
            (table("a", "json ="), ":5: "),
            (table("a", "masks = ['x']"), ":5: unknown key 'masks'; did you mean 'mask'?"),
            (table("a", "help = true"), ":5: unknown key"),
            (table("a", "'' = true"), ":5: unknown key"),
            (table("a", "json = 'no'"), ":5: 'json' must be true or false"),
            (table("a", "mask = true"), ":5: 'mask' must be a string"),
            (table("a", "mask = [1]"), ":5: 'mask' must be a string"),
            (table("a", "level = ['a', 'b']"), ":5: 'level' cannot be a list"),
            (table("a", "from-end = true\nfrom_end = false"), ":6: 'from_end' is given twice"),
            (table("a", "mask = '('"), ":1: --mask"), (table("../a"), ":1: the input needs a name"),
            (table("a", stream="two words"), ":1: "),
            ("[[input]]\nname = 'a'\nstream = 'a'", ":1: the input needs files"),
            (table("a") * 2, ":6: the name 'a' is already used at a.toml:1"),
            (table("a", "state_file = 's'") + table("b", "state_file = './s'"),
             ":6: the state file")):
        assert start(cluster, node, config, "--check").wait(60) == 2, config
        assert "a.toml" + message in errors(root), config
    assert start(cluster, node, table("a"), "--mask", "x").wait(60) == 2
    assert "--mask cannot be used with --config" in errors(root)


def test_each_input_has_its_own_flags_and_positions(cluster, node, root):
    error = "".join(f"2026-11-23 10:00:00.123 UTC [42] ada@shop {part}\n" for part in (
        "ERROR:  new row violates a constraint", "DETAIL:  Failing row contains (7).",
        "STATEMENT:  insert 7"))
    for name, text in {"pg": error, "json": '{"msg":"pin 7, x"}\n', "pod": "7\n",
                       "absent": "a\n"}.items():
        (root / f"{name}.log").write_text(text)
    config = (table("absent", "create = false") + table("pg", "create = true\nmask = []") +
              table("json", "create = true\njson = true\nmask = ['[0-9]', 'x']\nfield = 'env=a'") +
              table("pod", "create = true", "k8s-{namespace}"))
    for _ in range(2):
        assert start(cluster, node, config, "--once").wait(60) == 3
        assert "input 'absent': " in errors(root)
        assert text_of(node, "pg", "level:error insert") == error
        assert text_of(node, "json", "env=a") == "pin ***, ***\n"
        assert text_of(node, "k8s-unknown") == "7\n"


def test_recovery_of_a_corrupt_state_file_adopts_no_file_of_another_input(cluster, node, root):
    (root / "d/x/y").mkdir(parents=True)
    own, other = ["d/a.log", "d/x/y/b.err"], ["secret.log", "d/skip.log"]
    config = (
        "[[input]]\nname = 'open'\nfiles = ['d/**/*.{log,err}']\n"
        "exclude = 'skip*'\nstream = 'both'\n"
        f"[[input]]\nname = 'masked'\nfiles = {other}\nmask = 'pin'\nstream = 'both'\n")
    node.logctl("streams", "create", "both")
    expected = []
    for turn in range(2):
        for name in own + other:
            with (root / name).open("a") as file:
                file.write(f"{name} {turn} pin\n")
            expected.append(f"{name} {turn} {'pin' if name in own else '***'}")
        if turn == 1:
            (root / "follow-open.json").write_text("{")
            (root / "d/a.log").rename(root / "d/a.log.1")
            # The other input is behind.
            assert start(cluster, node, config.rpartition("[[input]]")[0], "--once").wait(60) == 0
        assert start(cluster, node, config, "--once").wait(60) == 0
    assert sorted(text_of(node, "both").splitlines()) == sorted(expected)


def test_refused_input_waits_alone_and_a_rejected_login_ends_the_agent(cluster, node, root):
    node.add_user("root", "--admin")
    user = node.add_user("agent", "--write", "late,early")
    config = (table("late") + table("broken", "journal_dir = 'none'")
              + table("early", "create = true"))
    (root / "late.log").write_text("one\n")
    agent = start(cluster, node, config, login=user)
    wait_until(lambda: "late: follow is waiting" in errors(root), "the refusal is reported")
    (root / "late.log").unlink()
    (root / "early.log").write_text("two\n")
    wait_until(lambda: text_of(node, "early") == "two\n", "the other input appends")
    node.logctl("streams", "create", "late")
    wait_until(lambda: text_of(node, "late") == "one\n", "the deleted file is appended")
    agent.terminate()
    assert agent.wait(60) == 0
    assert "input 'broken': " in errors(root)
    node.logctl("users", "rm", "agent", "--yes")
    assert start(cluster, node, config, login=user).wait(60) == 4
