"""The supply page draws the past, and expects the same future as the ledger."""

import json
from dataclasses import asdict
from pathlib import Path

import pytest

from p2p_aios.explorer.files import explorer_routes
from p2p_aios.ledger.money.projection import SupplyPoint, project_supply
from p2p_aios.params import MAINNET
from p2p_aios.units import Amount, Height
from tests.explorer.visiting import browsing, needs_chromium, visit
from tests.rpc.serving import serving
from tests.rpc.world import make_blocks, open_world

pytestmark = [pytest.mark.slow, needs_chromium]
ERA_BLOCKS = MAINNET.era_epochs * MAINNET.epoch_blocks
STEP = ERA_BLOCKS // 3 + 7
NOW = SupplyPoint(
    Height(11), Amount(3 * 10**17), Amount(4 * 10**17), Amount(10**16), Amount(79_365)
)
PROJECT = """import("/explorer/pages/projection.js").then(({ projectSupply }) => (
    projectSupply(%s, %d, %d, 9).map((each) => Object.fromEntries(
        Object.entries(each).map(([name, value]) => [name, String(value)]),
    ))
))"""


async def test_past_and_future_are_drawn(tmp_path: Path) -> None:
    async with open_world() as solo, browsing(tmp_path) as browser:
        await make_blocks(solo, 3)
        async with serving(backend=solo, routes=explorer_routes()) as served:
            await browser.send("Page.navigate", url=served.url)
            await visit(browser, "supply")
            await browser.until("document.querySelectorAll('.curves canvas').length === 2")
            changes = "document.querySelector('table[aria-label=Changes] tbody').innerText"
            assert "first block" in await browser.run(changes)
            told = {name: str(value) for name, value in asdict(NOW).items()} | {"height": 11}
            found = await browser.run(PROJECT % (json.dumps(told), ERA_BLOCKS, STEP))
            assert browser.complaints == []
    expected = [asdict(each) for each in project_supply(NOW, MAINNET, STEP, 9)]
    assert found == [{name: str(value) for name, value in each.items()} for each in expected]
    assert expected[-1]["burn_debt"] == 0 < expected[0]["burn_debt"], "the debt is paid on the way"
