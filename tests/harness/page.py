"""The web UI in a browser that reports the page's errors, and nginx in front of it."""

import json

from tests.harness.browser import Browser
from tests.harness.network import free_port
from tests.harness.process import find_program, wait_until
from tests.harness.repository import code_blocks

NGINX = find_program("nginx")

# Runs before the page. It records errors, violations of the content security policy and requests
# for field values, and can delay those requests.
SPY = """
  window.spy = {errors: [], asked: [], running: 0, most: 0, gate: null};
  addEventListener('error', event => spy.errors.push(event.message));
  addEventListener('unhandledrejection', event => spy.errors.push(String(event.reason)));
  addEventListener('securitypolicyviolation',
                   event => spy.errors.push(`${event.violatedDirective}: ${event.blockedURI}`));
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


class Page(Browser):
    """The page of a node, at `address` if that is behind a proxy."""

    def __init__(self, node, address=None):
        super().__init__(node.cluster, "about:blank")
        self.node = node
        self.address = address or node.url
        self.downloads = node.directory / "downloads"
        self.call("Page.enable")
        self.call("Page.addScriptToEvaluateOnNewDocument", source=SPY)
        self.call("Emulation.setTimezoneOverride", timezoneId="Asia/Kolkata")
        self.call("Emulation.setFocusEmulationEnabled", enabled=True)
        self.call("Browser.setDownloadBehavior", behavior="allow", downloadPath=str(self.downloads))

    def show(self, view):
        self.open(f"{self.address}/{view}")

    def expect(self, expression, value=True):
        """Waits until a JavaScript expression has this value."""
        wanted = f"JSON.stringify({json.dumps(value)})"
        if not self.wait_until(f"JSON.stringify({expression}) === {wanted}", 30):
            raise AssertionError(f"{expression} is {self.run(expression)!r}, not {value!r}")

    def expect_texts(self, selector, texts):
        self.expect(f"texts({json.dumps(selector)})", texts)

    def expose_modules(self):
        """Makes the exports of the preloaded modules global variables."""
        self.run("""Promise.all([...document.querySelectorAll('[rel=modulepreload]')]
            .map(async ({href}) => {
          const module = await import(href);
          for (const name in module) {
            Object.defineProperty(window, name, {get: () => module[name], configurable: true});
          }
        }))""")

    def expect_text(self, text):
        self.expect(f"document.body.innerText.replace(/\\s+/g, ' ').includes({json.dumps(text)})"
                    " || texts('body')[0]")

    def act(self, action, within="#console"):
        self.click(f"{within} [data-action={action}]")

    def fill(self, **values):
        """Types into the inputs of these names, and selects options."""
        for name, value in values.items():
            selector = json.dumps(f"[name={name}]")
            self.expect(f"!!document.querySelector({selector})")
            if self.run("(input => (input.focus(), input.select?.(), !input.options))"
                        f"(document.querySelector({selector}))"):
                self.type(value)
                continue
            self.run(f"""(select => {{
              select.value = {json.dumps(value)};
              for (const type of ['input', 'change']) {{
                select.dispatchEvent(new Event(type, {{bubbles: true}}));
              }}
            }})(document.querySelector({selector}))""")

    def submit(self, **values):
        self.fill(**values)
        self.click("[type=submit]")

    def clipped(self):
        """The texts in view that are cut off, or extend beyond the window."""
        return self.run("""[...document.querySelectorAll('header *, main *, dialog *')]
            .filter(element => {
          const {left, right} = element.getBoundingClientRect();
          const hasText = [...element.childNodes].some(node => node.data?.trim());
          return hasText && element.checkVisibility({visibilityProperty: true}) &&
              !element.closest('#rows, #result-table') &&
              (left < 0 || right > innerWidth + 1 ||
               element.clientWidth && element.scrollWidth > element.clientWidth + 1);
        }).map(element => element.textContent)""")


def proxy_below_path(node):
    """Runs nginx as docs/http.md describes, and returns the page's address without its slash."""
    whole, below = code_blocks("http.md", "nginx")
    recipe = (below + whole.split("\n", 2)[2]).replace(":7402", f":{node.http_port}")
    port = free_port()
    directory = node.directory / f"nginx-{port}"
    directory.mkdir()
    paths = "".join(f"{kind}_temp_path {kind};"
                    for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
    (directory / "nginx.conf").write_text(
        f"daemon off; master_process off; pid pid; events {{}} http {{ access_log off; {paths} "
        f"server {{ listen 127.0.0.1:{port}; location / {{ return 418; }} {recipe} }} }}")
    node.cluster.spawn(NGINX, "-p", directory, "-c", "nginx.conf", "-e", "stderr", log="nginx.log")
    wait_until((directory / "pid").exists, "nginx starts")
    return f"http://127.0.0.1:{port}/logs"
