"""Reads the documents and the sources, so that tests can compare them with the programs."""

import pathlib
import re

ROOT = pathlib.Path(__file__).resolve().parents[2]
DOCS = ROOT / "docs"


def code_blocks(page, language):
    """Returns the fenced blocks of one language in a page, whose path is relative to docs/."""
    return re.findall(rf"^```{language}\n(.*?)^```$", (DOCS / page).read_text(), flags=re.M | re.S)


def http_routes():
    """Returns the set of all routes of a node, such as "GET /v1/streams"."""
    source = (ROOT / "server/http/routes.cc").read_text()
    routes = re.findall(r'route\(\s*"(\w+)",\s*"([^"]+)"', source)
    return {f"{method} {path}" for method, path in routes}
