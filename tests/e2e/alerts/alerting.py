"""The steps that the tests of alerts have in common."""

import json

from tests.harness import find_program, free_port, output_of, wait_until

ALERTMANAGER = find_program("alertmanager") or "prometheus-alertmanager"


def append(node, stream, *records):
    node.logctl("append", stream, "--create", "--json",
                stdin="".join(json.dumps(record) + "\n" for record in records))


def hook(node, receiver, name, kind="--webhook"):
    """Adds a receiver that gets its requests at the path /NAME. Returns the name."""
    node.logctl("receivers", "add", name, kind, f"{receiver.url}/{name}")
    return name


def status_of(node, rule):
    return node.logctl_json("alerts", "describe", rule)[0]["status"]


def refused(node, code, text, *words, **options):
    """Checks the exit code of logctl, and that its standard error contains `text`."""
    done = node.run_logctl(*words, **options)
    assert done.returncode == code, done.stderr
    assert text in done.stderr


def start_alertmanager(node, receiver, group_by="..."):
    """Adds the receiver `oncall`, which passes its alerts on to the path /paged."""
    route = {"receiver": "hook", "group_by": [group_by], "group_wait": "0s", "group_interval": "1s"}
    paged = {"name": "hook", "webhook_configs": [{"url": receiver.url + "/paged"}]}
    config = node.directory / "alertmanager.yml"
    config.write_text(json.dumps({"route": route, "receivers": [paged]}))
    address = f"127.0.0.1:{free_port()}"
    node.cluster.spawn(find_program(ALERTMANAGER), f"--config.file={config}",
                       "--cluster.listen-address=", "--storage.path=alertmanager",
                       f"--web.listen-address={address}", "--log.level=error",
                       log="alertmanager.log")
    node.logctl("receivers", "add", "oncall", "--alertmanager", f"http://{address}")
    wait_until(lambda: node.run_logctl("receivers", "test", "oncall").returncode == 0,
               "Alertmanager is up")


def restored_copy(node, cluster, *flags):
    """Backs up the node, and returns a new node of `cluster` that is restored from that backup."""
    backups = cluster.directory / "backups"
    backups.mkdir()
    node.logctl("backups", "create", backups)
    copy = cluster.add_node("--groups", "2", *flags, name="copy", join=False)
    output_of(cluster.run(copy.program, "restore", backups, "--data", copy.data))
    return copy.start()
