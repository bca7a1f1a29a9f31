"""The explorer in headless Chromium, on a testnet of real processes."""

from pathlib import Path

import pytest

from tests.explorer.visiting import browsing, needs_chromium, visit
from tests.live.standing_testnet import Standing

pytestmark = [pytest.mark.slow, needs_chromium]
PAGES = {
    "blocks": "Blocks",
    "learning": "Learning",
    "work": "Jobs and workers",
    "data": "Data",
    "storage": "Storage",
    "validators": "Validators",
    "epoch": "0",
    "supply": "Supply",
    "node": "This node",
    "checks": "Checks",
    "": "Overview",
}
HEIGHT = "+document.querySelector('.live').innerText.replace(/[^0-9]/g, '')"


async def test_the_pages_follow_a_testnet(testnet: Standing, tmp_path: Path) -> None:
    async with browsing(tmp_path / "browser") as browser:
        await browser.send("Page.navigate", url=testnet.plan.nodes[0].url)
        await browser.until("document.querySelector('.live.on')")
        for path, title in PAGES.items():
            found = await visit(browser, path)
            # The first epoch may be over.
            assert found == title or (path == "epoch" and found.isdigit())
            assert await browser.run("document.querySelector('[role=alert]')?.innerText") is None, (
                path
            )
        seen = await browser.run(HEIGHT)
        await browser.until(f"{HEIGHT} > {seen} + 3")
        assert browser.complaints == []
