"""Headless Chromium, steered over its DevTools protocol.

Source: Chrome DevTools Protocol, domains Page, Runtime, Emulation, Input and Log.
"""

import json
import shutil
import subprocess
from base64 import b64decode
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any, Final

import httpx2
import trio
from trio_websocket import WebSocketConnection, open_websocket_url

from p2p_aios.system.children import child_environment

NAMES: Final = (
    # Debian's `chromium-headless-shell` needs less time. Its script in /usr/bin would end, and
    # leave the browser running.
    "/usr/lib/chromium/chromium-headless-shell",
    *("chromium", "chromium-browser", "google-chrome"),
)
UNUSED_FEATURES: Final = (
    *("WebUIOmniboxPopup", "WebUIOmniboxAimPopup", "InitialWebUI", "WebUIReloadButton"),
    *("BackForwardCache", "SpareRendererForSitePerProcess"),
)
"""Each starts a process: for toolbars that nobody sees, or for pages that nobody opens."""
FLAGS: Final = (
    *("--headless=new", "--no-sandbox", "--disable-gpu", "--remote-debugging-port=0"),
    *("--no-first-run", "--disable-background-networking", "--disable-component-update"),
    f"--disable-features={','.join(UNUSED_FEATURES)}",
)
START_S_MAX: Final = 60
WAIT_S_MAX: Final = 90
POLL_S: Final = 0.05
MESSAGE_BYTES_MAX: Final = 1 << 26


def find_chromium() -> str | None:
    return next((found for name in NAMES if (found := shutil.which(name))), None)


class Browser:
    """One page. What it complains of collects in `complaints`."""

    def __init__(self, socket: WebSocketConnection) -> None:
        self._socket = socket
        self._last_id = 0
        self.complaints: list[str] = []
        """Uncaught errors, and whatever the content security policy refused."""

    async def send(self, method: str, **params: Any) -> dict[str, Any]:
        """The result of a command; events that come before it are noted."""
        self._last_id += 1
        command = {"id": self._last_id, "method": method, "params": params}
        await self._socket.send_message(json.dumps(command))
        while True:
            message = json.loads(await self._socket.get_message())
            if message.get("id") == self._last_id:
                assert "error" not in message, message["error"]
                return dict(message["result"])
            self._note(message)

    def _note(self, message: dict[str, Any]) -> None:
        match message.get("method"):
            case "Runtime.exceptionThrown":
                details = message["params"]["exceptionDetails"]
                thrown = details.get("exception", {}).get("description", details["text"])
                self.complaints.append(thrown)
            case "Log.entryAdded" if message["params"]["entry"]["level"] == "error":
                entry = message["params"]["entry"]
                # A node that restarts ends its connections: that is no fault of the page.
                if "WebSocket connection" not in entry["text"]:
                    self.complaints.append(f"{entry['text']} {entry.get('url', '')}")

    async def run(self, script: str) -> Any:
        """The value of an expression; a promise is awaited."""
        answer = await self.send(
            "Runtime.evaluate", expression=script, returnByValue=True, awaitPromise=True
        )
        assert "exceptionDetails" not in answer, answer["exceptionDetails"]
        return answer["result"].get("value")

    async def until(self, condition: str) -> None:
        """Wait until an expression is true."""
        with trio.fail_after(WAIT_S_MAX):
            while not await self._holds(condition):
                await trio.sleep(POLL_S)

    async def _holds(self, condition: str) -> bool:
        """False while one page replaces another, as after a form was sent."""
        try:
            return bool(await self.run(f"Boolean({condition})"))
        except AssertionError as fault:
            if "Inspected target navigated" not in str(fault):
                raise
            return False

    async def press(self, key: str) -> None:
        """A key, as by a person."""
        text = {"Enter": "\r"}.get(key, key if len(key) == 1 else "")
        code = {"Enter": 13, "Tab": 9}.get(key, 0)
        named = {"key": key, "windowsVirtualKeyCode": code}
        await self.send("Input.dispatchKeyEvent", type="keyDown", text=text, **named)
        await self.send("Input.dispatchKeyEvent", type="keyUp", **named)

    async def show(self, width: int, height: int = 900, theme: str = "light") -> None:
        """Size of the window, and whether the person wants it dark."""
        await self.send(
            "Emulation.setDeviceMetricsOverride",
            width=width,
            height=height,
            deviceScaleFactor=1,
            mobile=width < 600,
        )
        wish = {"name": "prefers-color-scheme", "value": theme}
        await self.send("Emulation.setEmulatedMedia", features=[wish])

    async def picture(self, file: Path) -> None:
        """The whole page as PNG."""
        shot = await self.send("Page.captureScreenshot", captureBeyondViewport=True)
        file.write_bytes(b64decode(shot["data"]))


@asynccontextmanager
async def open_browser(program: str, folder: Path) -> AsyncIterator[Browser]:
    """A browser of its own, with its profile in `folder`; ended with the context."""
    process = await trio.lowlevel.open_process(
        [program, *FLAGS, f"--user-data-dir={folder}", "about:blank"],
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
        env=child_environment(),
    )
    try:
        url = await _page_url(folder / "DevToolsActivePort")
        async with open_websocket_url(url, max_message_size=MESSAGE_BYTES_MAX) as socket:
            browser = Browser(socket)
            for domain in ("Page", "Runtime", "Log"):
                await browser.send(f"{domain}.enable")
            yield browser
    finally:
        process.kill()
        with trio.CancelScope(shield=True):
            await process.wait()


async def _page_url(port_file: Path) -> str:
    """Where the first page is steered; Chromium writes its port once it listens."""
    with trio.fail_after(START_S_MAX):
        while not (port_file.exists() and port_file.read_text().count("\n")):
            await trio.sleep(POLL_S)
    port = port_file.read_text().splitlines()[0]
    async with httpx2.AsyncClient(trust_env=False) as http:
        targets = (await http.get(f"http://127.0.0.1:{port}/json")).json()
    return str(next(each["webSocketDebuggerUrl"] for each in targets if each["type"] == "page"))
