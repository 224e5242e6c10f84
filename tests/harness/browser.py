"""Drives headless Chromium for the tests of the web UI (page.py)."""

import contextlib
import json
import os
import subprocess
import tempfile

from tests.harness.process import find_program, wait_until

# The name is not a path if Chromium is missing, so that missing() reports it.
CHROMIUM = find_program("chromium", "google-chrome") or "chromium"
# Chromium calls its vendor in the background, and has its own resolver. The rules also apply to
# numeric addresses. They lead to a closed port, because after a failed lookup Chromium would probe
# public DNS servers.
_LOCAL_ONLY = ["--disable-background-networking", "--disable-component-update", "--no-proxy-server",
               "--host-resolver-rules=MAP * 127.0.0.1:1, EXCLUDE localhost, EXCLUDE 127.*"]


class Browser:
    """One page of a new browser. Commands go through a pipe, so no port is needed."""

    def __init__(self, cluster, address):
        """The browser ends with the cluster, or with close()."""
        self.profile = tempfile.TemporaryDirectory(ignore_cleanup_errors=True)
        to_read, self.output = os.pipe()
        self.input, to_write = os.pipe()

        def connect():
            # Chromium reads descriptor 3 and writes to 4. The first copies keep the other from
            # being overwritten.
            ends = os.dup(to_read), os.dup(to_write)
            os.dup2(ends[0], 3)
            os.dup2(ends[1], 4)

        self.process = cluster.spawn(
            CHROMIUM, "--headless", "--no-sandbox", "--disable-gpu", "--remote-debugging-pipe",
            "--window-size=1280,800", f"--user-data-dir={self.profile.name}", *_LOCAL_ONLY,
            preexec_fn=connect, pass_fds=(3, 4), stderr=subprocess.DEVNULL)
        cluster.callback(self.close)
        os.close(to_read)
        os.close(to_write)
        self.received = b""
        self.number = 0
        self.session = None
        self.is_phone = False
        target = self.call("Target.createTarget", url=address)["targetId"]
        self.session = self.call("Target.attachToTarget", targetId=target,
                                 flatten=True)["sessionId"]

    def call(self, method, **parameters):
        """Sends a command of the Chrome DevTools protocol, and returns its result."""
        self.number += 1
        command = {"id": self.number, "method": method, "params": parameters}
        if self.session:
            command["sessionId"] = self.session
        os.write(self.output, json.dumps(command).encode() + b"\0")
        while True:
            while b"\0" not in self.received:
                more = os.read(self.input, 1 << 20)
                if not more:
                    raise RuntimeError("the browser has ended")
                self.received += more
            message, self.received = self.received.split(b"\0", 1)
            reply = json.loads(message)
            if reply.get("id") == self.number:
                if "error" in reply:
                    raise RuntimeError(f"{method}: {reply['error']}")
                return reply["result"]

    def run(self, program):
        """The value of a JavaScript expression in the page."""
        result = self.call("Runtime.evaluate", expression=program, awaitPromise=True,
                           returnByValue=True)
        if "exceptionDetails" in result:
            raise RuntimeError(result["exceptionDetails"])
        return result["result"].get("value")

    def wait_until(self, condition, seconds=30):
        """Waits until a JavaScript expression is true; returns whether it was."""
        def holds():
            # The expression fails while another page is being loaded, or an element is missing.
            with contextlib.suppress(RuntimeError):
                return self.run(f"Boolean({condition})")
        try:
            return wait_until(holds, condition, seconds)
        except AssertionError:
            return False

    def wait_for(self, text, seconds=30):
        """Waits until the page shows the text; returns whether it did."""
        return self.wait_until(f"document.body.innerText.includes({json.dumps(text)})", seconds)

    def open(self, address):
        """Loads a page, even if only the part after '#' differs."""
        for url in ("about:blank", address):
            self.run("window.isLeft = true")
            self.call("Page.navigate", url=url)
            if not self.wait_until("!window.isLeft && document.readyState === 'complete'"):
                raise RuntimeError(f"{url} is not loaded")

    def resize(self, width, height, is_phone=False):
        self.is_phone = is_phone
        self.call("Emulation.setDeviceMetricsOverride", width=width, height=height,
                  deviceScaleFactor=1, mobile=is_phone)
        self.call("Emulation.setTouchEmulationEnabled", enabled=is_phone)

    def click(self, selector):
        """Clicks or taps as a user does: the element must be in the window, and not be covered."""
        find = f"""window.placeToClick = (() => {{
          const element = document.querySelector({json.dumps(selector)});
          element.scrollIntoView({{block: 'nearest', inline: 'nearest'}});
          const {{left, top, width, height}} = element.getBoundingClientRect();
          const place = {{x: left + width / 2, y: top + height / 2}};
          return element.contains(document.elementFromPoint(place.x, place.y)) && place;
        }})()"""
        if not self.wait_until(find):
            raise RuntimeError(f"{selector} cannot be reached")
        place = self.run("window.placeToClick")
        if self.is_phone:
            self.call("Input.dispatchTouchEvent", type="touchStart", touchPoints=[place])
            self.call("Input.dispatchTouchEvent", type="touchEnd", touchPoints=[])
            return
        for kind in ("mousePressed", "mouseReleased"):
            self.call("Input.dispatchMouseEvent", type=kind, button="left", clickCount=1, **place)

    def type(self, text):
        self.call("Input.insertText", text=text)

    def press(self, key):
        code = {"Tab": 9, "Enter": 13, "Escape": 27, "ArrowUp": 38, "ArrowDown": 40}[key]
        self.call("Input.dispatchKeyEvent", type="keyDown", key=key, windowsVirtualKeyCode=code,
                  text="\r" if key == "Enter" else "")
        self.call("Input.dispatchKeyEvent", type="keyUp", key=key, windowsVirtualKeyCode=code)

    def close(self):
        if self.input is None:
            return
        self.process.kill()
        self.process.wait()
        os.close(self.input)
        os.close(self.output)
        self.input = None
        self.profile.cleanup()
