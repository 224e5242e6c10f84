"""What the tests of the web UI share: a browser that reports the page's errors, and nginx."""

import contextlib
import json
import os
import shutil
import socket
import subprocess
import sys

from browser import Browser
from http_case import JSON, HttpCase, code_blocks, main, wait_until

CHROMIUM = shutil.which("chromium") or shutil.which("google-chrome")
NGINX = shutil.which("nginx", path=os.environ["PATH"] + ":/usr/sbin")

# Runs before the page. It records errors, violations of the content security policy and requests
# for field values, and can delay those requests.
SPY = """
  window.spy = {errors: [], asked: [], running: 0, most: 0, gate: null};
  addEventListener('error', event => spy.errors.push(event.message));
  addEventListener('unhandledrejection', event => spy.errors.push(String(event.reason)));
  addEventListener('securitypolicyviolation', event => spy.errors.push(`${event.violatedDirective}: ${event.blockedURI}`));
  const realFetch = fetch;
  window.fetch = async (path, options) => {
    const given = new URL(path, location).searchParams;
    if (!given.has('by') || !path.includes('/counts') || given.has('step')) {
      return realFetch(path, options);
    }
    spy.asked.push({by: given.get('by'), signal: options.signal});
    spy.most = Math.max(spy.most, ++spy.running);
    try {
      await spy.gate;
      return await realFetch(path, options);
    } finally {
      --spy.running;
    }
  };
  window.texts = selector => [...document.querySelectorAll(selector)]
    .filter(element => element.checkVisibility({visibilityProperty: true}))
    .map(element => element.innerText.replace(/\\s+/g, ' ').trim());
"""


class Finding(AssertionError):
    pass


class Page(Browser):
    """The page of a node, at `address` if that is behind a proxy."""

    def __init__(self, node, downloads, address=None):
        super().__init__(CHROMIUM, "about:blank")
        self.node = node
        self.address = address or node.address
        self.downloads = downloads
        self.call("Page.enable")
        self.call("Page.addScriptToEvaluateOnNewDocument", source=SPY)
        self.call("Emulation.setTimezoneOverride", timezoneId="Asia/Kolkata")
        self.call("Emulation.setFocusEmulationEnabled", enabled=True)
        self.call("Browser.setDownloadBehavior", behavior="allow", downloadPath=str(downloads))

    def show(self, view):
        self.open(f"{self.address}/{view}")

    def expect(self, expression, value=True):
        """Waits until a JavaScript expression has this value."""
        wanted = f"JSON.stringify({json.dumps(value)})"
        if not self.wait_until(f"JSON.stringify({expression}) === {wanted}", 30):
            raise Finding(f"{expression} is {self.run(expression)!r}, not {value!r}")

    def expect_texts(self, selector, texts):
        self.expect(f"texts({json.dumps(selector)})", texts)

    def expose_modules(self):
        """Makes the exports of the preloaded modules global variables."""
        self.run("""Promise.all([...document.querySelectorAll('[rel=modulepreload]')].map(async ({href}) => {
          const module = await import(href);
          for (const name in module) Object.defineProperty(window, name, {get: () => module[name], configurable: true});
        }))""")

    def expect_text(self, text):
        self.expect(f"document.body.innerText.replace(/\\s+/g, ' ').includes({json.dumps(text)}) || texts('body')[0]")

    def act(self, action, within="#console"):
        self.click(f"{within} [data-action={action}]")

    def fill(self, **values):
        """Types into the inputs of these names, and selects options."""
        for name, value in values.items():
            selector = json.dumps(f"[name={name}]")
            self.expect(f"!!document.querySelector({selector})")
            if self.run(f"(input => (input.focus(), input.select?.(), !input.options))(document.querySelector({selector}))"):
                self.type(value)
                continue
            self.run(f"""(select => {{
              select.value = {json.dumps(value)};
              for (const type of ['input', 'change']) select.dispatchEvent(new Event(type, {{bubbles: true}}));
            }})(document.querySelector({selector}))""")

    def submit(self, **values):
        self.fill(**values)
        self.click("[type=submit]")

    def clipped(self):
        """The texts in view that are cut off, or extend beyond the window."""
        return self.run("""[...document.querySelectorAll('header *, main *, dialog *')].filter(element => {
          const {left, right} = element.getBoundingClientRect();
          const hasText = [...element.childNodes].some(node => node.data?.trim());
          return hasText && element.checkVisibility({visibilityProperty: true}) && !element.closest('#rows, #result-table') &&
              (left < 0 || right > innerWidth + 1 || element.clientWidth && element.scrollWidth > element.clientWidth + 1);
        }).map(element => element.textContent)""")


def free_port():
    with socket.create_server(("127.0.0.1", 0)) as free:
        return free.getsockname()[1]


@contextlib.contextmanager
def proxy_below_path(node):
    """Runs nginx as docs/http.md describes, and yields the address of the page without its slash."""
    whole, below = code_blocks("http.md", "nginx")
    recipe = (below + whole.split("\n", 2)[2]).replace(":7402", f":{node.port()}")
    port = free_port()
    directory = node.directory / f"nginx-{port}"
    directory.mkdir()
    paths = "".join(f"{kind}_temp_path {kind};" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
    (directory / "nginx.conf").write_text(
        f"daemon off; master_process off; pid pid; events {{}} http {{ access_log off; {paths} "
        f"server {{ listen 127.0.0.1:{port}; location / {{ return 418; }} {recipe} }} }}")
    with subprocess.Popen([NGINX, "-p", directory, "-c", "nginx.conf", "-e", "error.log"]) as nginx:
        try:
            wait_until((directory / "pid").exists, "nginx")
            yield f"http://127.0.0.1:{port}/logs"
        finally:
            nginx.kill()


class PageCase(HttpCase):
    """The tests of a class share a node and a browser, behind nginx if that is installed."""

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        address = cls.enterClassContext(proxy_below_path(cls.node)) if NGINX else None
        cls.page = Page(cls.node, cls.directory / "downloads", address)
        cls.addClassCleanup(cls.page.close)

    def setUp(self):
        self.page.resize(1280, 800)

    def tearDown(self):
        self.assertEqual(self.page.run("window.spy?.errors.splice(0) || []"), [])

    def show(self, view, key=None):
        """Loads a view with a key, by default that of the administrator. "" loads it without any."""
        page, key = self.page, self.admin if key is None else key
        if not page.run("location.href").startswith(page.address):
            page.show("livez")
        self.assertEqual(page.run("spy.errors"), [])
        page.run(f"sessionStorage.setItem('authorization', 'Bearer {key}')" if key else "sessionStorage.clear()")
        page.show(view)

    def api(self, path, body=None, method=None):
        """Sends JSON as the administrator, and returns the reply."""
        reply = self.call(path, None if body is None else json.dumps(body), JSON, self.admin, method=method)
        self.assertEqual(reply.status, 200, reply.body)
        return json.loads(reply.body)

    def expect_refused(self, action, reason, within="#console"):
        """The button only says why it does nothing."""
        self.page.act(action, within)
        self.page.expect("[texts('#toast'), texts('dialog')]", [[reason], []])

    def expect_fits_phone(self, view, text):
        self.page.resize(360, 740, is_phone=True)
        self.show(view)
        self.page.expect_text(text)
        self.assertEqual(self.page.clipped(), [], view)


def main_with_browser():
    if not CHROMIUM:
        print("skipped: Chromium is not installed")
        sys.exit(77)
    main()
