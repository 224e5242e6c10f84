"""Compares the metrics of a node with those used in the docs, the alerts and the dashboard."""

import json
import re
import time

from tests.harness import ROOT

OPERATING = ROOT / "docs/operating"
DEPLOY = ROOT / "server/deploy"
ALERTS = DEPLOY / "helm/files/alerts.yml"


def metrics_of(node):
    """The name and type of each metric, without the prefix lignum_."""
    texts = [node.call("/metrics").ok().text for _ in range(2)]
    first, second = (float(re.search(r"^process_start_time_seconds (\S+)$", text, re.M)[1])
                     for text in texts)
    assert first == second and abs(first - time.time()) < 600, (first, second)
    return dict(re.findall(r"^# TYPE (?:lignum_|(?=process_))(\w+) (\w+)$", texts[0], re.M))


def names_in(text):
    names = re.findall(r"\b(?:lignum_|(?=process_))(\w+)", text)
    return {re.sub("_duration_seconds_(bucket|count|sum)$", "_duration_seconds", name)
            for name in names}


def heading_link(heading):
    """The link to a heading, as GitHub makes it."""
    return re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-")


def test_runbooks_of_the_alerts_exist():
    for link in re.findall(r"^ +runbook: (\S+)$", ALERTS.read_text(), re.M):
        path, _, wanted = link.partition("#")
        headings = re.findall(r"^#+ (.*)$", (ROOT / path).read_text(), re.M)
        assert headings and (not wanted or wanted in map(heading_link, headings)), link


def test_troubleshooting_guide_has_each_problem_and_its_severity():
    source = (ROOT / "net/client/admin/problems.cc").read_text()
    kinds = set(re.findall(r'\{"(\w+)",\s+"(error|warning)"', source))
    page = (OPERATING / "troubleshooting.md").read_text().lower()
    assert set(re.findall(r"^### (\w+)\n\n(\w+)", page, re.M)) == kinds


def test_docs_alerts_and_dashboard_use_the_metrics_of_a_node(node):
    metrics = metrics_of(node)
    page = (OPERATING / "metrics.md").read_text()
    assert metrics and dict(re.findall(r"^\| `(\w+)` \| (\w+) \|", page, re.M)) == metrics
    dashboard = json.loads((DEPLOY / "helm/files/lignum.json").read_text())
    queries = " ".join(target["expr"] for panel in dashboard["panels"]
                       for target in panel.get("targets", []))
    agent = re.findall(r"^\| `lignum_(agent_\w+)` \|", (OPERATING / "agent.md").read_text(), re.M)
    for place, text in [("lignum.json", queries), ("alerts.yml", ALERTS.read_text()),
                        ("metrics.md", page)]:
        assert names_in(text) - metrics.keys() - set(agent) == set(), place
