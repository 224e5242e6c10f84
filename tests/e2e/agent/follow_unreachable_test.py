"""`logctl follow` names each path that matches its pattern, but cannot be opened."""

import os

import pytest

from tests.harness import wait_until

LOCAL_ERROR = 7


@pytest.mark.parametrize("suffix", ["", "-{namespace}"])
def test_link_without_a_target_is_reported_and_read_later(cluster, node, root, stream, suffix):
    # With Docker as the runtime, this is what a container sees that mounts only /var/log/pods.
    link, target = root / "pods/shop_web-1_1234/web/0.log", root / "docker/abc-json.log"
    link.parent.mkdir(parents=True)
    link.symlink_to(target)
    cluster.spawn(*node.command("follow", root / "pods/*/*/*.log", stream + suffix, "--create",
                                "--state-file", root / "state"), log="errors")
    wait_until(lambda: f"'{link}': it is a link to '{target}'" in (root / "errors").read_text())
    target.parent.mkdir()
    target.write_text("late\n")
    wait_until(lambda: node.run_logctl("read", stream + "*", "-o", "cat").stdout == "late\n")


@pytest.mark.parametrize("pattern", ["logs/*/*.log", "logs/**/*.log", "logs/*/app.log",
                                     "logs/{open,closed}/app.log"])
def test_directory_that_cannot_be_listed_is_reported(cluster, node, root, stream, pattern):
    for name in "open", "closed":
        (root / "logs" / name).mkdir(parents=True)
        (root / "logs" / name / "app.log").write_text(name + "\n")
    (root / "logs/closed").chmod(0)
    cluster.callback((root / "logs/closed").chmod, 0o700)
    # Root could otherwise read the directory.
    limited = ["setpriv", "--bounding-set=-all", "--inh-caps=-all"] if os.geteuid() == 0 else []
    command = node.command("follow", root / pattern, stream, "--create", "--once",
                           "--state-file", root / "state")
    done = cluster.run(*limited, *command)
    assert done.returncode == LOCAL_ERROR
    assert f"cannot open '{root}/logs/closed" in done.stderr and "Permission denied" in done.stderr
    assert node.logctl("read", stream, "-o", "cat") == "open\n"
    assert cluster.run(*limited, *command, "--exclude", "*/closed/*").returncode == 0
