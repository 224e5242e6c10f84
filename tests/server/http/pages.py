"""The two parts of the web UI, the console and the search, as a user operates them."""

import json

from tests.harness import JSON, wait_until
from tests.harness.page import Page


def api(node, path, body=None, method=None):
    """Sends JSON as the administrator, and returns the reply."""
    reply = node.call(path, body, JSON, key=node.cluster.admin.key, method=method)
    assert reply.status == 200, reply.body
    return reply.json()


def field_selector(name):
    return f"#fields [data-field={json.dumps(name)}]"


class ConsolePage(Page):
    def show(self, view, key=None):
        """Loads a view with a key, by default that of the administrator. "" stands for none."""
        key = self.node.cluster.admin.key if key is None else key
        if not self.run("location.href").startswith(self.address):
            super().show("livez")
        assert self.run("spy.errors") == []
        self.run(f"sessionStorage.setItem('authorization', 'Bearer {key}')" if key
                 else "sessionStorage.clear()")
        super().show(view)

    def expect_refused(self, action, reason, within="#console"):
        """The button only says why it does nothing."""
        self.act(action, within)
        self.expect("[texts('#toast'), texts('dialog')]", [[reason], []])

    def expect_fits_phone(self, view, text):
        self.resize(360, 740, is_phone=True)
        self.show(view)
        self.expect_text(text)
        assert self.clipped() == [], view


class SearchPage(Page):
    """The search of a node. The exports of its modules are global variables."""

    def show(self, view):
        super().show(view)
        self.expect("document.getElementById('search').hidden", False)
        self.expose_modules()

    def click(self, selector):
        """Waits first until nothing is being loaded that could move the element."""
        self.expect(
            "!!streams && !isStale && !isDrawing && ![reach.top, reach.bottom].includes('busy')")
        self.expect_texts("[aria-busy=true]", [])
        super().click(selector)

    def expect_filter(self, query):
        self.expect("[$('filter').value.trim(), state.query]", [query, query])

    def expect_records(self, count):
        self.expect("reach.bottom === 'end' && loadedRecords().length", count)

    def open_field(self, name):
        head = f"{field_selector(name)} [aria-expanded]"
        self.expect(f"!!document.querySelector({json.dumps(head)})")
        if not self.run(f"isOpen({json.dumps(name)})"):
            self.click(head)

    def download(self, form):
        self.click("#download-button")
        self.click(f"#formats [value={form}]")
        file, *_ = wait_until(
            lambda: [file for file in self.downloads.glob(f"*.{form}") if file.stat().st_size],
            f"a {form} file is downloaded")
        text = file.read_bytes().decode("utf-8-sig")
        file.unlink()
        return text
