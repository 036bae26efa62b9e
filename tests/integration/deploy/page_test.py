"""The node's page in headless Chromium. The pictures stay in build/, as page-360.png and page-1400.png."""

import base64
import itertools
import json
import os
import signal
import subprocess
import unittest

from cluster import REPOSITORY, wait_until
from hostile import LONG_URL, SCRIPT, HostileTest
from nodes import TIMEOUT_S
from processes import IS_LONG

FACTS = """document.readyState == "complete" && document.querySelector("footer") && {
  text: document.body.innerText, width: document.documentElement.scrollWidth, bars: document.querySelectorAll("svg path[d^=M]").length,
  intruders: document.querySelectorAll("script, img").length}"""


class Browser:
    """One tab, driven by the DevTools protocol over the descriptors 3 and 4. The browser can visit up no name."""

    def __init__(self, directory):
        self._process = subprocess.Popen(
            ["sh", "-c", 'exec "$@" 3<&0 4>&1 </dev/null >/dev/null', "sh", "chromium-headless-shell", "--remote-debugging-pipe", "--no-sandbox",
             "--disable-gpu", "--disable-dev-shm-usage", "--disable-background-networking", "--no-proxy-server", "--hide-scrollbars",
             "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1", f"--user-data-dir={directory}"],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, start_new_session=True)
        self._numbers = itertools.count(1)
        self._session = {}
        self._unread = b""

    def open_tab(self):
        target = self.call("Target.createTarget", url="about:blank")["targetId"]
        self._session = self.call("Target.attachToTarget", targetId=target, flatten=True)
        self.call("Page.enable")
        self.call("Page.setBypassCSP", enabled=True)  # so that the escaping alone has to stop a script

    def call(self, method, **parameters):
        """Returns the result; an empty one after an error, as while the page renews itself."""
        number = next(self._numbers)
        self._process.stdin.write(json.dumps({"id": number, "method": method, "params": parameters, **self._session}).encode() + b"\0")
        self._process.stdin.flush()
        while (message := self._receive()).get("id") != number:
            assert message.get("method") != "Page.javascriptDialogOpening", "a script has run"
        return message.get("result", {})

    def _receive(self):
        while b"\0" not in self._unread:
            more = self._process.stdout.read1()
            assert more, "the browser has ended"
            self._unread += more
        message, _, self._unread = self._unread.partition(b"\0")
        return json.loads(message)

    def visit(self, address, width):
        """Loads the page, and returns its FACTS."""
        self.call("Emulation.setDeviceMetricsOverride", width=width, height=1500, deviceScaleFactor=1, mobile=False)
        self.call("Page.navigate", url=f"http://{address}/")
        return wait_until(lambda: self.call("Runtime.evaluate", expression=FACTS, returnByValue=True).get("result", {}).get("value"), "the page", TIMEOUT_S)

    def picture(self):
        return base64.b64decode(wait_until(lambda: self.call("Page.captureScreenshot").get("data"), "a picture", TIMEOUT_S))

    def end(self):
        os.killpg(self._process.pid, signal.SIGKILL)
        self._process.communicate()


@unittest.skipUnless(IS_LONG, "only in the long run")
class PageTest(HostileTest):
    def test_the_page_fits_a_phone_names_who_is_down_and_runs_nothing(self):
        leader, follower, lost = self.form_with_hostile_names()
        self.wait_for(leader, "/metrics", 200, f'address="{self.addresses[lost]}",role="standby"')
        self.nodes[lost].kill()
        self.wait_for(leader, "/", 200, f"{self.addresses[lost]} is not responding")
        wait_until(lambda: self.nodes[leader].insert(1) or self.get(leader, "/")[1].count('<path d="M') == 2, "bars in both plots", TIMEOUT_S)
        browser = Browser(self.directory / "browser")
        self.addCleanup(browser.end)
        browser.open_tab()
        for width in (360, 1400):
            page = browser.visit(self.addresses[leader], width)
            (REPOSITORY / "build" / f"page-{width}.png").write_bytes(browser.picture())
            for words in ("This node is the leader.", f"{self.addresses[lost]} is not responding", "silent for", SCRIPT, "<img src=x", LONG_URL):
                self.assertIn(words, page["text"])
            self.assertEqual((width, 2, 0), (page["width"], page["bars"], page["intruders"]))
        self.wait_for(follower, "/replica", 200)
        wait_until(lambda: f"This node is a follower of {self.addresses[leader]}." in browser.visit(self.addresses[follower], 360)["text"],
                   "its page", TIMEOUT_S)
