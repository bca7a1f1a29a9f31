"""The explorer in headless Chromium, on a chain in memory."""

import re
from pathlib import Path

import pytest
import trio

from p2p_aios.crypto.keys import format_address
from p2p_aios.explorer.files import explorer_routes, read_files
from p2p_aios.rpc.config import RpcConfig
from p2p_aios.sdk.explorer import serve_explorer
from p2p_aios.types.money import Transfer
from p2p_aios.units import AIOS, Amount
from tests.compute.lesson import CAST, Lesson, open_lesson, teach
from tests.explorer.visiting import browsing, make_life, needs_chromium, visit
from tests.rpc.serving import serving
from tests.rpc.world import (
    ALICE,
    BOB,
    VALIDATOR,
    await_histories,
    keeping_histories,
    make_blocks,
    open_world,
)

pytestmark = [pytest.mark.slow, needs_chromium]
HEIGHTS = "[...document.querySelectorAll('td[data-title=Block]')].map((each) => +each.innerText)"
"""Of the blocks in the table, newest first."""


SLOW_PAINT = """
    const wait = setTimeout;
    window.requestAnimationFrame = () => 0;
    window.setTimeout = (act, ms) => wait(act, ms === 100 ? 1500 : ms);
    // The connection opens, and a link is followed, just after the first drawing.
    const opened = Object.getOwnPropertyDescriptor(WebSocket.prototype, "onopen").set;
    Object.defineProperty(WebSocket.prototype, "onopen", { set(act) {
        opened.call(this, () => wait(() => { act(); location.hash = "#/validators"; }, 300));
    } });
"""
"""Preact runs effects after the next frame, or else after 100 ms."""


async def test_nothing_is_missed_while_a_busy_browser_paints(tmp_path: Path) -> None:
    async with browsing(tmp_path) as browser, serving(routes=explorer_routes()) as served:
        await browser.send("Page.enable")
        await browser.send("Page.addScriptToEvaluateOnNewDocument", source=SLOW_PAINT)
        await browser.send("Page.navigate", url=served.url)
        await browser.until("document.querySelector('.live.on')")
        await browser.until("document.querySelector('main h1')?.innerText === 'Validators'")


async def test_every_page_shows_itself(tmp_path: Path) -> None:
    """Wide and light, then on a phone and dark: nothing complains, and nothing is cut off."""
    async with (
        open_world() as solo,
        keeping_histories(solo, tmp_path / "index"),
        browsing(tmp_path / "browser") as browser,
    ):
        pages = await make_life(solo)
        known = re.findall(
            r"^  (\w+): \[\w+Page,", read_files()["frame/main.js"].content.decode(), re.M
        )
        assert {*known} <= {path.partition("/")[0] or "overview" for path in pages}
        await await_histories(solo)
        async with serving(backend=solo, routes=explorer_routes()) as served:
            await browser.send("Page.navigate", url=served.url)
            for width, theme in ((1280, "light"), (390, "dark")):
                await browser.show(width, theme=theme)
                for path, title in pages.items():
                    assert await visit(browser, path) == title
                    assert await browser.run("document.querySelector('[role=alert]')") is None
                    wide = await browser.run("document.documentElement.scrollWidth")
                    assert wide <= width, path
                    assert browser.complaints == [], path


async def test_it_follows_the_chain_and_misses_nothing_while_the_node_restarts(
    tmp_path: Path,
) -> None:
    async with open_world() as solo, browsing(tmp_path) as browser:
        async with serving(backend=solo, routes=explorer_routes()) as served:
            await browser.send("Page.navigate", url=f"{served.url}/#/blocks")
            await browser.until("document.querySelector('.live.on')")
            await make_blocks(solo, 3)
            await browser.until(f"{HEIGHTS}[0] === 3")
        await browser.until("!document.querySelector('.live.on')")
        await make_blocks(solo, 4)
        again = RpcConfig(port=served.port)
        async with serving(again, solo, explorer_routes()):
            await browser.until(f"{HEIGHTS}[0] === 7")
            await make_blocks(solo, 1)
            await browser.until(f"{HEIGHTS}[0] === 8")
            assert await browser.run(HEIGHTS) == [8, 7, 6, 5, 4, 3, 2, 1]


async def test_aios_explorer_shows_a_node_elsewhere(tmp_path: Path) -> None:
    async with (
        open_world() as solo,
        browsing(tmp_path) as browser,
        serving(backend=solo) as served,
        trio.open_nursery() as nursery,
    ):
        page = await nursery.start(serve_explorer, served.url, 0)
        await browser.send("Page.navigate", url=f"{page}/#/blocks")
        await browser.until("document.querySelector('.live.on')")
        await make_blocks(solo, 3)
        await browser.until(f"{HEIGHTS}[0] === 3")
        assert browser.complaints == []
        nursery.cancel_scope.cancel()


async def test_an_account_shows_its_history_page_by_page(tmp_path: Path) -> None:
    amounts = "[...document.querySelectorAll('td[data-title=AIOS]')].map((each) => each.innerText)"
    buttons = "[...document.querySelectorAll('.turns button')]"
    async with (
        open_world() as solo,
        keeping_histories(solo, tmp_path / "index"),
        browsing(tmp_path / "browser") as browser,
        serving(backend=solo, routes=explorer_routes()) as served,
    ):
        for number in range(1, 31):
            await solo.act((ALICE, Transfer(BOB.address, Amount(number * AIOS))))
        await await_histories(solo)
        await browser.send(
            "Page.navigate", url=f"{served.url}/#/account/{format_address(BOB.address)}"
        )
        await browser.until(f"{amounts}.length === 25")
        assert await browser.run(f"{amounts}[0]") == "+30"
        await browser.run(f"{buttons}.find((each) => each.innerText === 'Older').focus()")
        await browser.press("Enter")
        await browser.until(f"{amounts}[0] === '+5'")
        assert await browser.run(f"{amounts}.length") == 5
        # There is nothing older, but the keyboard stays where it was.
        assert await browser.run("document.activeElement.innerText") == "Older"
        await browser.press("Enter")
        await browser.run(f"{buttons}.find((each) => each.innerText === 'Newer').click()")
        await solo.act((BOB, Transfer(ALICE.address, Amount(AIOS // 2))))
        await browser.until(f"{amounts}[0] === '−0.5'")
        assert browser.complaints == []


async def test_a_page_that_stays_open_does_not_grow(tmp_path: Path) -> None:
    count = "document.querySelectorAll('*').length"
    kept = "import('/explorer/frame/chain.js').then(({ chain }) => chain.blocks.length)"
    async with (
        open_world() as solo,
        browsing(tmp_path) as browser,
        serving(backend=solo, routes=explorer_routes()) as served,
    ):
        await make_blocks(solo, 130)
        await browser.send("Page.navigate", url=served.url)
        await browser.until(f"{HEIGHTS}[0] === 130")
        # The checks have begun. Each epoch reads the committee again, and marks come last.
        is_whole = (
            "document.querySelector('.chain a') && !document.querySelector('main [role=status]')"
            " && document.querySelectorAll('.card h2 .mark').length === 6"
        )
        await browser.until(f"{is_whole} && (window.elements = {count})")
        await make_blocks(solo, 150)
        await browser.until(f"{HEIGHTS}[0] === 280")
        assert await browser.run(kept) == 120
        # Not one more; the clocks differ, so there are no bars for the time to final.
        await browser.until(f"{count} === window.elements")


async def test_search_by_keyboard(tmp_path: Path) -> None:
    async with open_world() as solo, browsing(tmp_path) as browser:
        (transfer,) = await solo.act((ALICE, Transfer(BOB.address, Amount(AIOS))))
        async with serving(backend=solo, routes=explorer_routes()) as served:
            await browser.send("Page.navigate", url=served.url)
            await browser.until("document.querySelector('.live.on')")
            await browser.press("/")
            await browser.send("Input.insertText", text=transfer.hex())
            await browser.press("Enter")
            await browser.until("document.querySelector('main h1')?.innerText === 'Transfer'")
            assert await browser.run("location.hash") == f"#/transaction/{transfer.hex()}"
            # The page names the accounts of both sides.
            for key in (ALICE, BOB):
                link = f"#/account/{format_address(key.address)}"
                await browser.until(f"document.querySelector('dd > a[href=\"{link}\"]')")


async def test_text_never_becomes_html(tmp_path: Path) -> None:
    async with browsing(tmp_path) as browser, serving(routes=explorer_routes()) as served:
        await browser.send("Page.navigate", url=served.url)
        await browser.until("document.querySelector('.live.on')")
        text = "<img src=x onerror=alert(1)>"
        await browser.run(f"location.hash = '#/search/' + encodeURIComponent('{text}')")
        await browser.until(f"document.querySelector('main h1').innerText === '{text}'")
        with trio.fail_after(5):
            assert await browser.run("document.querySelector('main img')") is None
        assert browser.complaints == []


async def test_a_task_shows_who_earned_what_and_why(tmp_path: Path) -> None:
    """With contributors that send harmful, copied and impossible updates."""
    words = "[...document.querySelectorAll('td .state')].map((each) => each.innerText)"
    async with open_world() as solo, browsing(tmp_path) as browser:
        task, lesson = await open_lesson(solo), Lesson()
        await teach(solo, task, lesson)
        seats = (await teach(solo, task, lesson)).seats
        async with serving(backend=solo, routes=explorer_routes()) as served:
            await browser.send("Page.navigate", url=served.url)
            await visit(browser, f"round/{task.hex()}/1")
            assert {
                "Made the model better",
                "Left out, because it did harm",
                "Copied earlier work",
                "Values beyond the limit",
            } <= {*await browser.run(words)}
            bars = "[...document.querySelectorAll('.deviation rect')].map((r) => r.classList[0])"
            impacts = sorted((s.impact for s in seats if s.impact is not None), reverse=True)
            assert await browser.run(bars) == ["loss" if i < 0 else "gain" for i in impacts]
            await visit(browser, f"task/{task.hex()}")
            assert await browser.run("document.querySelectorAll('.outcomes').length") == len(CAST)
            assert "2" in await browser.run(words)
            assert browser.complaints == []


async def test_an_account_shows_its_contributions(tmp_path: Path) -> None:
    async with open_world() as solo, browsing(tmp_path) as browser:
        await make_life(solo)
        await make_blocks(solo, 1)
        async with serving(backend=solo, routes=explorer_routes()) as served:
            await browser.send("Page.navigate", url=served.url)
            await visit(browser, f"account/{format_address(VALIDATOR.address)}")
            await browser.until("document.body.innerText.includes('Last rewards')")
            text = await browser.run("document.querySelector('main').innerText")
            assert "Blocks" in text
            assert "Decisions" in text
            await visit(browser, "epoch/0")
            await browser.until(
                "document.querySelector('main').innerText.includes('Model updates')"
            )
            assert browser.complaints == []


async def test_an_epoch_that_has_just_ended_waits_for_its_payouts(tmp_path: Path) -> None:
    async with open_world() as solo, browsing(tmp_path) as browser:
        await make_blocks(solo, solo.chain.params.epoch_blocks - await solo.height())
        async with serving(backend=solo, routes=explorer_routes()) as served:
            await browser.send("Page.navigate", url=served.url)
            await visit(browser, "epoch/0")
            await browser.until("document.body.innerText.includes('The next block pays them')")
            await make_blocks(solo, 1)
            await browser.until("document.querySelector('table[aria-label=Payouts] td')")
            assert await browser.run("document.querySelector('[role=alert]')") is None
