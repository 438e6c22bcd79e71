"""Drives headless Chromium by W3C WebDriver. Queries wait until they succeed."""

import base64
import contextlib
import http.client
import json
import os
import re
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.requirements import require_program

LIMIT_S = 120.0  # for a busy machine
POLL_S = 0.2
_ELEMENT = "element-6066-11e4-a52e-4f735466cecf"
KEYS = {
    "Tab": "\ue004", "Enter": "\ue007", "Escape": "\ue00c", "Shift": "\ue008",
    "Control": "\ue009", "Space": " ", "ArrowUp": "\ue013",
}  # fmt: skip
_OPTIONS = (
    "--headless", "--disable-gpu", "--disable-quic", "--no-first-run",
    "--disable-background-networking", "--disable-component-update", "--disable-sync",
    "--disable-extensions", "--disable-dev-shm-usage", "--hide-scrollbars",
    "--no-sandbox",  # unavailable to root and in containers; only our own pages are loaded
    "--kiosk",  # even a headless browser otherwise draws and animates its tabs and toolbar
    # One renderer process serves all tests.
    "--disable-features=BackForwardCache,RenderDocument,SpareRendererForSitePerProcess",
)  # fmt: skip
# The first page would otherwise be the New Tab page, which is slow to load.
_PREFERENCES = {"session.restore_on_startup": 4, "session.startup_urls": ["about:blank"]}


class PageError(Exception):
    """The browser refused a command, for example because an element is gone."""

    def __init__(self, kind: str, message: str) -> None:
        super().__init__(f"{kind}: {message}")
        self.kind = kind


class Element:
    """A DOM element."""

    def __init__(self, browser: "Browser", reference: str) -> None:
        self._browser = browser
        self.reference = reference

    @property
    def text(self) -> str:
        return str(self._browser.command("GET", f"/element/{self.reference}/text"))

    def click(self) -> None:
        self._browser.command("POST", f"/element/{self.reference}/click", {})

    def type(self, text: str) -> None:
        self._browser.command("POST", f"/element/{self.reference}/value", {"text": text})


class Browser:
    """A window with one page. Methods that find something wait until it is there."""

    def __init__(self, port: int, session: str) -> None:
        self._port = port
        self._session = session

    def fail_on_disconnect(self) -> None:
        """Makes waiting fail once the page's WebSocket has closed: Cockpit never reopens it."""
        self.devtools("Page.addScriptToEvaluateOnNewDocument", source=_WATCH_SOCKET)

    def scale_timers(self) -> None:
        """Shortens the page's debouncing and polling, and keeps notifications from expiring before
        a test on a busy machine has seen them."""
        self.devtools("Page.addScriptToEvaluateOnNewDocument", source=_SCALE_TIMERS)

    def reset(self, language: str = "en") -> None:
        """Restores the settings that tests change, and discards the log."""
        agent = self.run("return navigator.userAgent")
        self.devtools("Emulation.setUserAgentOverride", userAgent=agent, acceptLanguage=language)
        self.prefer("light")
        self.resize(1280)
        self.errors()

    def command(self, method: str, path: str, body: dict[str, Any] | None = None) -> Any:
        return _request(self._port, method, f"/session/{self._session}{path}", body)

    def open(self, url: str) -> None:
        self.command("POST", "/url", {"url": url})

    def run(self, script: str, *arguments: object) -> Any:
        """Runs the script as a function body, and returns its result."""
        return self.command("POST", "/execute/sync", {"script": script, "args": arguments})

    def enter(self, css: str) -> None:
        """Switches to this frame, until `leave`."""
        self.command("POST", "/frame", {"id": {_ELEMENT: self.find(css).reference}})

    def leave(self) -> None:
        """Switches back to the top-level page."""
        self.command("POST", "/frame", {"id": None})

    def resize(self, width: int, height: int = 900) -> None:
        self.devtools(
            "Emulation.setDeviceMetricsOverride",
            width=width, height=height, deviceScaleFactor=1, mobile=False,
        )  # fmt: skip

    def prefer(self, scheme: str) -> None:
        """Sets the system's colour scheme to `light` or `dark`."""
        features = [{"name": "prefers-color-scheme", "value": scheme}]
        self.devtools("Emulation.setEmulatedMedia", features=features)

    def devtools(self, command: str, **parameters: object) -> Any:
        body = {"cmd": command, "params": parameters}
        return self.command("POST", "/goog/cdp/execute", body)

    def screenshot(self, file: Path) -> None:
        """Saves the whole page, including the part below the viewport."""
        made = self.devtools("Page.captureScreenshot", captureBeyondViewport=True)
        file.write_bytes(base64.b64decode(made["data"]))

    def press(self, *keys: str) -> None:
        """Presses the keys one after the other, where the focus is."""
        actions = []
        for key in keys:
            value = KEYS.get(key, key)
            actions += [{"type": "keyDown", "value": value}, {"type": "keyUp", "value": value}]
        self.command("POST", "/actions", {"actions": [_keyboard(actions)]})

    def errors(self) -> list[str]:
        """Returns the errors and warnings that our scripts logged since the last call."""
        entries = self.command("POST", "/se/log", {"type": "browser"})
        return [
            entry["message"]
            for entry in entries
            if entry["level"] in ("SEVERE", "WARNING") and "/vastsky/" in entry["message"]
        ]

    # --- waiting ---------------------------------------------------------------------------------

    def wait(self, what: str, script: str, *arguments: object) -> Any:
        """Runs the script whenever the page changes, and returns its first truthy result."""
        body = {"script": _WAIT.replace("SCRIPT", script), "args": arguments}
        deadline_s = time.monotonic() + LIMIT_S
        while time.monotonic() < deadline_s:
            try:
                found = self.command("POST", "/execute/async", body)
            except PageError as error:
                if error.kind == "script timeout":
                    break
                if error.kind not in _TRANSIENT_ERRORS:  # another page was opened meanwhile
                    raise
            else:
                if found is None:
                    pytest.fail(f"Cockpit disconnected before: {what}\nthe page:\n{self.text()}")
                return found
        pytest.fail(f"not within {LIMIT_S:g} s: {what}\nthe page:\n{self.text()}")

    def until[T](self, what: str, condition: Callable[[], T]) -> T:
        """Polls a condition outside the page, and returns its first truthy result."""
        deadline_s = time.monotonic() + LIMIT_S
        while time.monotonic() < deadline_s:
            if found := condition():
                return found
            time.sleep(POLL_S)
        pytest.fail(f"not within {LIMIT_S:g} s: {what}\nthe page:\n{self.text()}")

    def text(self) -> str:
        return str(self.run("return document.body.innerText"))

    def find(self, css: str, text: str = "") -> Element:
        """Returns the first visible element that contains this text."""
        script = """return [...document.querySelectorAll(args[0])].find(each =>
            each.checkVisibility() && each.textContent.includes(args[1]));"""
        return self._element(f"{css} with {text!r}", script, css, text)

    def _element(self, what: str, script: str, *arguments: object) -> Element:
        return Element(self, self.wait(what, script, *arguments)[_ELEMENT])

    def shows(self, *texts: str) -> None:
        script = "return document.body.innerText.includes(args[0]);"
        for text in texts:
            self.wait(f"it shows {text!r}", script, text)

    def hides(self, text: str, css: str = "body") -> None:
        script = """return ![...document.querySelectorAll(args[1])].some(each =>
            each.innerText.includes(args[0]));"""
        self.wait(f"it no longer shows {text!r}", script, text, css)

    def click(self, text: str, css: str = "button, a") -> None:
        """Clicks the element with this name, or else the first whose name contains it. Waits while
        the page says that its action is refused."""
        self.wait(f"{text!r} can be clicked", _MODAL + _CLICK, text, css)

    def click_blocked(self, name: str) -> None:
        """Clicks the button with this name once the page says that its action is not possible."""
        script = """const target = [...document.querySelectorAll("[aria-disabled]:enabled")].find(
                each => (each.ariaLabel ?? each.textContent) === args[0]);
            target?.click();
            return Boolean(target);"""
        self.wait(f"{name!r} is blocked", script, name)

    def await_closed_dialog(self) -> None:
        """Waits until the dialog's request was answered. Loading a page earlier may cancel it."""
        self.wait("the dialog is closed", "return document.querySelector('dialog') === null")

    def field(self, label: str) -> Element:
        """Returns the input that has this label."""
        script = f"""{_MODAL} return [...modal.querySelectorAll("label")].find(each =>
            each.checkVisibility() && each.textContent.includes(args[0]))?.control;"""
        return self._element(f"a field {label!r}", script, label)

    def texts(self, css: str, expected: list[str]) -> None:
        """Waits until the matching elements have exactly these texts, in this order."""
        script = """return JSON.stringify([...document.querySelectorAll(args[0])].map(each =>
            each.textContent.trim())) === JSON.stringify(args[1]);"""
        self.wait(f"{css} reads {expected}", script, css, expected)

    def fill(self, label: str, text: str) -> None:
        """Replaces the contents of the input."""
        self.field(label).type(f"{KEYS['Control']}a{_RELEASED}{text}")


_MODAL = 'const modal = document.querySelector("dialog[open]") ?? document;'
# Finds, hit-tests and clicks in one step. WebDriver's click takes several, and misses silently if
# the page is redrawn between them.
_CLICK = """
    const all = [...modal.querySelectorAll(args[1])].filter(each =>
        each.checkVisibility() &&
        !each.matches("[disabled], [aria-disabled], [aria-describedby=refusal]"));
    const name = each => (each.getAttribute("aria-label") ?? each.textContent).trim();
    const target = all.find(each => name(each) === args[0]) ??
        all.find(each => name(each).includes(args[0]));
    if (!target || document.querySelector("dialog:not([open])"))
        return false;
    if (name(target) !== args[0] && modal.querySelector("button[title='Loading…']"))
        return false;
    target.scrollIntoView({ block: "nearest" });
    const isExposed = [...target.getClientRects()].some(box => target.contains(
        document.elementFromPoint(box.x + box.width / 2, box.y + box.height / 2)));
    if (!isExposed)
        return false;
    const before = location.hash;
    target.focus();
    target.click();
    return location.hash === before || new Promise(resolve =>
        addEventListener("hashchange", () => resolve(true), { once: true }));
"""
_RELEASED = "\ue000"
_TRANSIENT_ERRORS = ("javascript error", "stale element reference", "unknown error")
_WATCH_SOCKET = """
    window.WebSocket = class extends WebSocket {
        constructor(...args) {
            super(...args);
            this.addEventListener("close", () => { window.isDisconnected = true; });
        }
    };
"""
_SCALE_TIMERS = """
    const SUCCESS_MS = 8000; // in notifications.js
    const realSetTimeout = setTimeout;
    window.setTimeout = (callback, ms = 0, ...args) =>
        realSetTimeout(callback, ms === SUCCESS_MS ? ms * 20 : ms <= 10000 ? ms / 4 : ms, ...args);
"""
_WAIT = """
    const args = [...arguments];
    const done = args.pop();
    const look = () => {
        const isLost = window.isDisconnected;
        const found = isLost ? null : (() => { SCRIPT })();
        if (found || isLost) {
            observer.disconnect();
            clearInterval(timer);
            done(found);
        }
    };
    const observer = new MutationObserver(look);
    const timer = setInterval(look, 100);
    observer.observe(document, {
        subtree: true, childList: true, characterData: true, attributes: true,
    });
    look();
"""


def _keyboard(actions: list[dict[str, str]]) -> dict[str, object]:
    return {"type": "key", "id": "keyboard", "actions": actions}


def _request(port: int, method: str, path: str, body: dict[str, Any] | None = None) -> Any:
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=2 * LIMIT_S)
    try:
        data = None if body is None else json.dumps(body)
        connection.request(method, path, data, {"Content-Type": "application/json"})
        value = json.loads(connection.getresponse().read())["value"]
    finally:
        connection.close()
    if isinstance(value, dict) and "error" in value:
        raise PageError(value["error"], value["message"])
    return value


@contextlib.contextmanager
def browser(folder: Path) -> Iterator[Browser]:
    """Runs a new browser during the context. It keeps its files in `folder`."""
    driver = require_program("chromedriver", "chromium-driver")
    require_program("chromium", "chromium")
    options = [*_OPTIONS, f"--user-data-dir={folder / 'browser'}"]
    environment = os.environ | {"HOME": str(folder)}
    with subprocess.Popen(
        [driver, "--port=0"], env=environment, stdout=subprocess.PIPE, text=True
    ) as process:
        assert process.stdout is not None
        try:
            started = next((line for line in process.stdout if "successfully" in line), "")
            found = re.search(r"on port (\d+)", started)
            assert found, f"chromedriver did not start: {started}"
            port = int(found[1])
            wanted = {
                "acceptInsecureCerts": True,  # Cockpit generates a self-signed one
                "goog:chromeOptions": {"args": options, "prefs": _PREFERENCES},
                "goog:loggingPrefs": {"browser": "ALL"},
            }  # fmt: skip
            made = _request(port, "POST", "/session", {"capabilities": {"alwaysMatch": wanted}})
            window = Browser(port, made["sessionId"])
            try:
                window.command("POST", "/timeouts", {"script": int(LIMIT_S * 1000)})
                window.reset()
                yield window
            finally:  # otherwise the browser outlives its driver
                _request(port, "DELETE", f"/session/{made['sessionId']}")
        finally:
            process.terminate()
