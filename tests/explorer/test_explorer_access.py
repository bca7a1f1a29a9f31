"""The explorer for everybody: by keyboard, with a screen reader, on a phone, in the dark."""

import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from importlib.resources import files
from itertools import product
from pathlib import Path
from typing import Any

import pytest

from p2p_aios.explorer.files import explorer_routes
from testnet.lab.browser import Browser
from tests.explorer.visiting import browsing, make_life, needs_chromium, visit
from tests.rpc.serving import serving
from tests.rpc.world import await_histories, keeping_histories, open_world

pytestmark = [pytest.mark.slow, needs_chromium]

LOOKS = (((1280, "light"), (1280, "dark")), ((320, "light"), (390, "dark"), (760, "light")))
"""A page is opened in the first look of each row, and stays open for the others."""
PHONE = 390
AXE_SCRIPT = files("axe_playwright_python").joinpath("axe.min.js")
# axe parses the same few colours for each text anew.
REMEMBER_COLOURS = """{
  const {Color} = axe.commons.color, {parseString} = Color.prototype, known = new Map();
  Color.prototype.parseString = function (text) {
    if (!known.has(text)) known.set(text, parseString.call(new Color(), text));
    const {r, g, b, alpha} = known.get(text);
    return Object.assign(this, {r, g, b, alpha});
  };
}"""
# Most rules read only the markup, and which parts of it are shown. If a page was checked with the
# same elements, attributes and parts before, only the rules about colours and places run again.
# Contrast takes longer than all other rules. It is checked unless each element has passed on this
# page with the same colours and letters, within the same colours.
AXE = """
(async () => {
  const all = [...document.querySelectorAll("*")];
  const isShown = (each) => each.checkVisibility({visibilityProperty: true, opacityProperty: true});
  const shape = location.hash + all.map((each) => (
    each.cloneNode().outerHTML + !each.textContent + getComputedStyle(each).display + isShown(each)
  ));
  const again = (globalThis.checkedShapes ??= new Set()).has(shape)
    ? ["color-contrast", "link-in-text-block", "target-size", "scrollable-region-focusable"]
    : undefined;
  checkedShapes.add(shape);

  const paints = new Map([[null, location.hash]]);
  for (const each of all) {
    const {color, backgroundColor, opacity, fontSize, fontWeight} = getComputedStyle(each);
    const own = [!each.textContent, color, backgroundColor, opacity, fontSize, fontWeight];
    paints.set(each, paints.get(each.parentElement) + each.tagName + own);
  }
  const passed = (globalThis.passedPaints ??= new Set());
  const fresh = all.filter((each) => isShown(each) && !passed.has(paints.get(each)));

  const rules = {"target-size": {enabled: true}, "color-contrast": {enabled: fresh.length > 0}};
  const runOnly = again?.filter((id) => rules[id]?.enabled ?? true);
  const {violations} = await axe.run(document, {resultTypes: ["violations"], rules, runOnly});
  if (!violations.length) for (const each of fresh) passed.add(paints.get(each));
  return JSON.stringify(violations.map(({id, nodes}) => (
    [id, nodes.map(({target, failureSummary}) => `${target}: ${failureSummary}`)]
  )));
})()
"""
# Charts follow the window in the next frame, and some colours change slowly.
SETTLED = """
(async () => {
  for (const _ of [1, 2]) await new Promise(requestAnimationFrame);
  await Promise.allSettled(document.getAnimations().map((each) => each.finished));
})()
"""
# A lineage can be scrolled, also by keyboard.
CUT_OFF = """
JSON.stringify([...document.querySelectorAll(".card *, .figure *")].filter((each) => {
  const frame = each.closest(".card, .figure").getBoundingClientRect();
  const place = each.getBoundingClientRect();
  const isHidden = each.closest(".visually-hidden, .lineage > *") || place.width === 0;
  const isSpilt = each.clientWidth > 0 && each.scrollWidth > each.clientWidth + 1
    && getComputedStyle(each).overflowX === "visible";
  return !isHidden && (isSpilt || place.right > frame.right + 1 || place.left < frame.left - 1);
}).map((each) => each.outerHTML.slice(0, 80)))
"""
LOW = """
JSON.stringify([...document.querySelectorAll("a, button, input, summary")].filter((each) => (
  each.offsetParent !== null && !each.matches(".skip, p > a") && each.offsetHeight < 28
)).map((each) => each.outerHTML.slice(0, 80)))
"""
FOCUSED = """
(() => {
  const {outlineStyle, outlineWidth} = getComputedStyle(document.activeElement);
  const all = [...document.querySelectorAll("*")];
  return [all.indexOf(document.activeElement), outlineStyle, parseFloat(outlineWidth)];
})()
"""


@asynccontextmanager
async def living(folder: Path) -> AsyncIterator[tuple[Browser, dict[str, str]]]:
    """A browser on a chain, and its pages."""
    async with (
        open_world() as solo,
        keeping_histories(solo, folder / "index"),
        browsing(folder / "browser") as browser,
    ):
        pages = await make_life(solo)
        await await_histories(solo)
        async with serving(backend=solo, routes=explorer_routes()) as served:
            await browser.send("Page.setBypassCSP", enabled=True)
            await browser.send("Page.navigate", url=served.url)
            await browser.until("document.querySelector('.live.on')")
            yield browser, pages


async def ask(browser: Browser, script: str) -> Any:
    return json.loads(await browser.run(script))


async def check_access(browser: Browser, width: int) -> None:
    """axe-core finds nothing; on a phone nothing is cut off, and a finger hits what it wants."""
    where = await browser.run("location.hash"), width
    assert await ask(browser, AXE) == [], where
    assert await ask(browser, CUT_OFF) == [], where
    assert await browser.run("document.documentElement.scrollWidth") <= width, where
    if width <= PHONE:
        assert await ask(browser, LOW) == [], where


async def test_every_page_is_accessible(tmp_path: Path) -> None:
    async with living(tmp_path) as (browser, pages):
        await browser.run(AXE_SCRIPT.read_text())
        await browser.run(REMEMBER_COLOURS)
        await visit(browser, "nowhere")
        await browser.run("void document.body.append(document.createElement('button'))")
        assert [id for id, _ in await ask(browser, AXE)] == ["button-name"], "axe does look"
        await browser.run("document.body.lastElementChild.remove()")
        assert await ask(browser, AXE) == []
        await browser.run("document.querySelector('main h1').style.color = '#eee'")
        for _ in range(2):
            assert [id for id, _ in await ask(browser, AXE)] == ["color-contrast"], "each time"
        await browser.run("document.querySelector('main h1').removeAttribute('style')")
        for looks, path in product(LOOKS, pages):
            for width, theme in looks:
                await browser.show(width, theme=theme)
                await visit(browser, path)
                await browser.run(SETTLED)
                await check_access(browser, width)


async def test_a_keyboard_is_enough(tmp_path: Path) -> None:
    async with living(tmp_path) as (browser, _):
        await browser.show(1280)
        await browser.press("Tab")
        skip = "document.activeElement.className === 'skip'"
        assert await browser.run(f"{skip} && document.activeElement.offsetLeft >= 0")
        await browser.press("Enter")
        assert await browser.run("document.activeElement.id") == "main"

        await browser.press("/")
        assert await browser.run("document.activeElement.type") == "search"
        for key in ("3", "Enter"):
            await browser.press(key)
        await browser.until("document.querySelector('main h1')?.innerText === '3'")
        # Whoever reads by keyboard continues there.
        await browser.until("document.activeElement.id === 'main'")


async def test_the_focus_is_seen_and_moves_down_the_page(tmp_path: Path) -> None:
    async with living(tmp_path) as (browser, _):
        await browser.show(1280)
        await browser.until("document.querySelectorAll('td').length > 20")
        places = []
        for _ in range(14):
            await browser.press("Tab")
            place, style, width = await browser.run(FOCUSED)
            assert style != "none"
            assert width >= 2
            places.append(place)
        assert places == sorted(set(places))


async def test_nothing_moves_for_those_who_want_no_motion(tmp_path: Path) -> None:
    moving = """
    [...document.querySelectorAll("*")].filter((each) => {
      const {transitionDuration, animationName} = getComputedStyle(each);
      return parseFloat(transitionDuration) > 0 || animationName !== "none";
    }).length
    """
    async with living(tmp_path) as (browser, _):
        await browser.until("document.querySelector('.seat-number')")
        assert await browser.run(moving) > 0
        wish = {"name": "prefers-reduced-motion", "value": "reduce"}
        await browser.send("Emulation.setEmulatedMedia", features=[wish])
        assert await browser.run(moving) == 0
