"""Checks the imports of the web UI's modules against docs/design/0044-console.md."""

import graphlib
import posixpath
import re

from tests.harness import ROOT

UI = ROOT / "server/http/ui"
MODULES = {str(path.relative_to(UI)): path.read_text() for path in UI.glob("*/*.js")}
# What a module, or else its directory, may import besides lib/.
ALLOWED = {
    "lib": (), "app": ("app/",),
    "views": ("views/",), "model": ("model/",),
    "search": ("model/", "search/parts.js"), "search/search.js": ("model/", "search/"),
}


def findings_in(modules):
    """`modules` maps paths such as lib/api.js to their text."""
    findings, graph = [], {}
    for name, text in modules.items():
        directory = posixpath.dirname(name)
        paths = re.findall(r"^(?:import|export) (?:[^;'=]*from )?'(.+)';", text, flags=re.M)
        graph[name] = [posixpath.normpath(f"{directory}/{path}") for path in paths]
        allowed = ("lib/", *ALLOWED.get(name, ALLOWED[directory]))
        findings += [f"{name} cannot import {other}" for other in graph[name]
                     if other not in modules or not other.startswith(allowed)]
        if directory == "model" and "$('" in text:
            findings.append(f"{name} uses an element; call changed() instead")
    try:
        graphlib.TopologicalSorter(graph).prepare()
    except graphlib.CycleError as cycle:
        findings.append("import cycle: " + ", ".join(cycle.args[1]))
    return findings


def test_modules_follow_the_rules():
    assert findings_in(MODULES) == []


def test_violations_are_found():
    for name, text, finding in [("model/state.js", "import {\n  go,\n} from './actions.js';",
                                 "import cycle"),
                                ("search/list.js", "import './chart.js';", "cannot import"),
                                ("model/rows.js", "$('list').focus();", "uses an element")]:
        assert finding in "".join(findings_in(MODULES | {name: text}))
