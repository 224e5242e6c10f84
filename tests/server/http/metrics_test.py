#!/usr/bin/env -S python3 -B
"""Compares the metrics of a node with those used in the docs, the alerts and the dashboard.

    tests/server/http/metrics_test.py build/dev/bin
"""

import json
import pathlib
import re
import sys
import tempfile
import time

from node import Node

ROOT = pathlib.Path(__file__).parents[3]
OPERATING = ROOT / "docs/operating"
DEPLOY = ROOT / "server/deploy"


def metrics_of(programs):
    """The name and type of each metric, without the prefix lignum_."""
    with tempfile.TemporaryDirectory() as directory:
        node = Node(programs, pathlib.Path(directory))
        try:
            texts = [node.request("/metrics") for _ in range(2)]
            first, second = (float(re.search(r"^process_start_time_seconds (\S+)$", text, re.M)[1]) for text in texts)
            assert first == second and abs(first - time.time()) < 600, (first, second)
            return dict(re.findall(r"^# TYPE (?:lignum_|(?=process_))(\w+) (\w+)$", texts[0], re.M))
        finally:
            node.stop()


def names_in(text):
    names = re.findall(r"\b(?:lignum_|(?=process_))(\w+)", text)
    return {re.sub("_duration_seconds_(bucket|count|sum)$", "_duration_seconds", name) for name in names}


def heading_link(heading):
    """The link to a heading, as GitHub makes it."""
    return re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-")


def wrong_runbooks(alerts):
    """Yields a finding for each broken link in the alerts."""
    for link in re.findall(r"^ +runbook: (\S+)$", alerts, re.M):
        path, _, wanted = link.partition("#")
        page = ROOT / path
        headings = re.findall(r"^#+ (.*)$", page.read_text(), re.M) if page.exists() else []
        if not headings or (wanted and wanted not in map(heading_link, headings)):
            yield f"alerts.yml: there is no {link}"


def undocumented_problems():
    """Compares the codes and severities of `lignum_problem` with the troubleshooting guide."""
    source = (ROOT / "net/client/admin/problems.cc").read_text()
    kinds = set(re.findall(r'\{"(\w+)",\s+"(error|warning)"', source))
    page = (OPERATING / "troubleshooting.md").read_text().lower()
    sections = set(re.findall(r"^### (\w+)\n\n(\w+)", page, re.M))
    return [f"troubleshooting.md and problems.cc disagree about {kind}" for kind in sorted(kinds ^ sections)]


def main():
    metrics = metrics_of(sys.argv[1])
    page = (OPERATING / "metrics.md").read_text()
    described = dict(re.findall(r"^\| `(\w+)` \| (\w+) \|", page, re.M))
    findings = [f"metrics.md: {name} is a {metrics.get(name)}, not a {described.get(name)}"
                for name in sorted(metrics.keys() | described.keys())
                if metrics.get(name) != described.get(name)]
    dashboard = json.loads((DEPLOY / "helm/files/lignum.json").read_text())
    queries = " ".join(target["expr"] for panel in dashboard["panels"]
                       for target in panel.get("targets", []))
    alerts = (DEPLOY / "helm/files/alerts.yml").read_text()
    agent = re.findall(r"^\| `lignum_(agent_\w+)` \|", (OPERATING / "agent.md").read_text(), re.M)
    for place, text in [("lignum.json", queries), ("alerts.yml", alerts), ("metrics.md", page)]:
        findings += [f"{place}: there is no metric {name}"
                     for name in sorted(names_in(text) - metrics.keys() - set(agent))]
    findings += wrong_runbooks(alerts)
    findings += undocumented_problems()
    print(*findings, f"{len(metrics)} metrics, {len(findings)} findings", sep="\n")
    return 1 if findings or not metrics else 0


if __name__ == "__main__":
    sys.exit(main())
