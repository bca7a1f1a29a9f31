"""A page that stays open for a long time, in a browser whose timers run faster."""

from pathlib import Path
from typing import Final

import pytest
import trio

from p2p_aios.explorer.files import explorer_routes
from testnet.lab.browser import Browser
from tests.explorer.visiting import browsing, needs_chromium
from tests.rpc.serving import serving
from tests.rpc.world import make_blocks, open_world

pytestmark = [pytest.mark.slow, needs_chromium]

SPEED: Final = 60
"""How much faster time passes for the page."""
PATIENCE_MS: Final = 20_000
"""So long the page waits for an answer. The node is no faster, so this time stays."""
MINUTES: Final = 6
READINGS: Final = 20
BLOCKS_PER_S: Final = 2
FAST_TIMERS: Final = f"""
for (const name of ["setTimeout", "setInterval"]) {{
  const usual = globalThis[name];
  globalThis[name] = (act, ms) => usual(
    () => globalThis.held ? held.add(act) : act(), ms < {PATIENCE_MS} ? ms / {SPEED} : ms);
}}
"""
UNPAINTED: Final = "document.body.style.display = 'none'"
"""The scripts change the page as ever. Layout and paint are slow, and use none of their heap."""


async def heap_bytes(browser: Browser) -> int:
    """What the page holds. Its timers wait, because its work would make up to a megabyte of
    garbage between a collection and its reading. What it has begun ends during the readings."""
    await browser.run("globalThis.held = new Set()")
    readings = []
    for _ in range(READINGS):
        await browser.send("HeapProfiler.collectGarbage")
        readings.append(int((await browser.send("Runtime.getHeapUsage"))["usedSize"]))
    await browser.run("{ const due = held; held = null; due.forEach((act) => act()); }")
    return min(readings)


async def test_memory_stays_flat(tmp_path: Path) -> None:
    async with (
        open_world() as solo,
        browsing(tmp_path) as browser,
        serving(backend=solo, routes=explorer_routes()) as served,
    ):
        await browser.send("Page.addScriptToEvaluateOnNewDocument", source=FAST_TIMERS)
        await browser.send("Page.navigate", url=served.url)
        await browser.until("document.querySelector('.live.on')")
        await browser.run(UNPAINTED)

        async def live(minutes: float) -> None:
            for _ in range(round(60 * minutes * BLOCKS_PER_S)):
                await make_blocks(solo, 1)
                await trio.sleep(1 / BLOCKS_PER_S / SPEED)
            height = await solo.height()
            shown = f"document.querySelector('.live .number')?.innerText.trim() === '{height}'"
            await browser.until(shown)

        await live(2)  # until the page has as many blocks as it keeps
        begun = await heap_bytes(browser)
        await live(MINUTES)
        ended = await heap_bytes(browser)
        assert ended < 1.1 * begun, f"{begun} bytes became {ended}"
