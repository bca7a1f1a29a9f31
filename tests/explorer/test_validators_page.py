"""The weight of a validator that has left, but still has its seat."""

import pytest

from p2p_aios.explorer.files import explorer_routes
from tests.cli.test_cli_members import succession
from tests.explorer.visiting import browsing, needs_chromium
from tests.rpc.serving import serving
from tests.rpc.world import open_world

pytestmark = [pytest.mark.slow, needs_chromium]


async def test_a_leaving_validator_is_shown_with_its_weight(tmp_path):
    async with open_world() as solo, browsing(tmp_path) as browser:
        for step in succession():
            await solo.act(step)
        async with serving(backend=solo, routes=explorer_routes()) as served:
            await browser.send("Page.navigate", url=f"{served.url}#/validators")
            await browser.until(r"/Leaving.*100[.0]*\s*%/s.test(document.body?.innerText)")
