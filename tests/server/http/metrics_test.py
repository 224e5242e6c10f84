"""Compares the metrics of a node with those used in the docs, the alerts and the dashboard."""

import json
import re
import time

from tests.e2e.documentation.reference_pages import parse_metrics
from tests.harness import ROOT, free_port, wait_until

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


def test_help_of_each_metric_names_its_labels(cluster):
    """The reference page takes the labels from there."""
    node = cluster.start_node("--syslog-udp", f"127.0.0.1:{free_port()}")
    node.logctl("streams", "create", "app")
    node.logctl("ingest-rules", "add", "hide", "app", '| mask "secret"')
    node.logctl("append", "app", stdin="secret\n")
    node.logctl("read", "app", "--group", "export")
    wait_until(lambda: any(name.startswith("consumer_lag_records") for name in node.metrics()))
    text = node.call("/metrics").ok().text
    declared = {metric.name: metric.labels for metric in parse_metrics(text)}
    for name, labels in re.findall(r"^(\w+)(?:\{(.*)\})? \S+$", text, re.M):
        # The series of a histogram have suffixes.
        if name in declared:
            expected = re.findall(r"\w+", re.sub(r"\(.*?\)", "", declared[name]))
            assert re.findall(r'(\w+)="', labels) == expected, name


def test_docs_alerts_and_dashboard_use_the_metrics_of_a_node(node):
    metrics = metrics_of(node)
    page = (OPERATING / "metrics.md").read_text()
    dashboard = json.loads((DEPLOY / "helm/files/lignum.json").read_text())
    queries = " ".join(target["expr"] for panel in dashboard["panels"]
                       for target in panel.get("targets", []))
    agent = re.findall(r"^\| `lignum_(agent_\w+)` \|", (OPERATING / "agent.md").read_text(), re.M)
    for place, text in [("lignum.json", queries), ("alerts.yml", ALERTS.read_text()),
                        ("metrics.md", page)]:
        assert names_in(text) - metrics.keys() - set(agent) == set(), place
