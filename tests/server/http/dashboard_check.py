"""Queries a Prometheus server with every expression of the Grafana dashboard.

Fails if an expression has an error or returns nothing. Prometheus must have scraped a cluster that
took appends for a minute and has a consumer group (docs/operating/metrics.md):

    python3 -Bm tests.server.http.dashboard_check http://localhost:9090
"""

import json
import math
import sys
import urllib.error
import urllib.parse
import urllib.request

from tests.harness import ROOT

DASHBOARD = ROOT / "server/deploy/helm/files/lignum.json"


def ask(server, path, **parameters):
    address = f"{server.rstrip('/')}/api/v1/{path}?{urllib.parse.urlencode(parameters)}"
    try:
        with urllib.request.urlopen(address, timeout=10) as reply:
            return json.load(reply)["data"]
    except urllib.error.HTTPError as error:
        raise ValueError(json.load(error)["error"]) from error


def values_of(server, expression):
    samples = ask(server, "query", query=expression)["result"]
    return [value for value in (float(sample["value"][1]) for sample in samples)
            if not math.isnan(value)]


def main():
    server = sys.argv[1] if len(sys.argv) > 1 else "http://localhost:9090"
    jobs = sorted({series["job"] for series in
                   ask(server, "series", **{"match[]": "lignum_build_info"})})
    if not jobs:
        sys.exit(f"{server} has no metrics of logd")
    asked = failed = 0
    for panel in json.loads(DASHBOARD.read_text())["panels"]:
        for target in panel.get("targets", []):
            expression = target["expr"].replace("$job", jobs[0]).replace("$__rate_interval", "1m")
            asked += 1
            try:
                values = values_of(server, expression)
                failure = "" if values else "returned nothing"
            except ValueError as error:
                values, failure = [], str(error)
            failed += bool(failure)
            shown = failure or ", ".join(f"{value:g}" for value in values[:6])
            print(f"{'FAILED' if failure else 'ok    '} {panel['title']}: {shown}")
            if failure:
                print(f"       {expression}")
    print(f"{asked - failed} passed, {failed} failed")
    return 1 if failed or not asked else 0


if __name__ == "__main__":
    sys.exit(main())
