"""Runs the shell commands of docs/guides/loki-migration.md, in their order.

A second node stands in for Loki, and a webhook for Alertmanager. The test itself is the shipper.
"""

import os
import time

import pytest

from tests.harness import code_blocks, key_in, output_of, wait_until
from tests.harness.receiver import LOCAL, Receiver

PAGE = "guides/loki-migration.md"
MINUTE_NS = 60 * 10**9


def push(node, app, lines, minutes_ago, **options):
    start = time.time_ns() - minutes_ago * MINUTE_NS
    values = [[str(start + number), line] for number, line in enumerate(lines)]
    body = {"streams": [{"stream": {"app": app}, "values": values}]}
    node.call("/loki/api/v1/push", body, **options).ok()


@pytest.mark.needs("curl", "jq")
def test_commands_of_the_guide_migrate_logs_and_rules(cluster):
    lignum = cluster.start_node("--groups", "2", *LOCAL)
    loki = cluster.start_node("--groups", "1", join=False)
    alertmanager = Receiver(cluster)
    env = {"PATH": f"{cluster.programs}:{os.environ['PATH']}",
           "LOGCTL_LOGIN": lignum.add_admin().file.read_text().strip()}
    replacements = {"http://loki:3100": loki.url,
                    "https://node1:7402": lignum.url.replace("http", "https"),
                    "http://alertmanager:9093": alertmanager.url,
                    "/var/lib/lignum/token": str(lignum.token),
                    "sudo ": ""}

    def run(block):
        for printed, real in replacements.items():
            block = block.replace(printed, real)
        return cluster.run("bash", "-eo", "pipefail", "-c", block, env=env)

    prepare, count, compare, import_rules, notify, check = code_blocks(PAGE, "sh")

    output_of(run(prepare))
    shipper = key_in((cluster.directory / "shipper.login").read_text())
    for app, lines in {"shop": ["paid", "ERROR refused"], "cart": ["added"]}.items():
        push(loki, app, lines, minutes_ago=30)
        push(lignum, app, lines, minutes_ago=30, key=shipper)
    assert "kept 31d" in lignum.logctl("streams", "describe", "shop")
    counts = [line.split()[:2] for line in output_of(run(count)).splitlines()]
    assert counts == [["shop", "2"], ["cart", "1"]]

    assert output_of(run(compare)) == "2 series agree\n"
    push(loki, "cart", ["only in Loki"], minutes_ago=20)
    different = run(compare)
    assert different.returncode == 1 and '< [{"app":"cart"},"2"]' in different.stdout

    [rules] = code_blocks(PAGE, "yaml")
    (cluster.directory / "rules.yml").write_text(rules)
    output_of(run(import_rules))
    output_of(run(notify))
    assert "ShopErrors" in output_of(run(check))

    # The rule would otherwise be evaluated only once a minute.
    lignum.logctl("alerts", "set", "ShopErrors", "--every", "1s")
    push(lignum, "shop", [f"ERROR {number}" for number in range(20)], minutes_ago=0, key=shipper)
    alert, *_ = wait_until(lambda: [alert for body in alertmanager.bodies("/api/v2/alerts")
                                    for alert in body
                                    if alert["labels"]["alertname"] == "ShopErrors"])
    assert alert["labels"]["severity"] == "page"
    assert alert["annotations"]["summary"] == "20 errors in five minutes"
