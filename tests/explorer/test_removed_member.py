"""The explorer of a removed member says why it shows nothing."""

import pytest
import trio

from p2p_aios.sdk.explorer import serve_explorer
from tests.explorer.test_dao_pages import see
from tests.explorer.visiting import browsing, needs_chromium
from tests.rpc.private_world import remove, serving_members
from tests.rpc.world import ALICE

pytestmark = [pytest.mark.slow, needs_chromium]


async def test_a_removed_member_is_told_so(tmp_path):
    async with (
        serving_members() as served,
        browsing(tmp_path) as browser,
        trio.open_nursery() as nursery,
    ):
        page = await nursery.start(serve_explorer, served.url, 0, None, ALICE)
        await browser.send("Page.navigate", url=f"{page}/")
        await browser.until("document.querySelector('.live.on')")
        await remove(served.backend, ALICE)
        await see(browser, "member_removed")
        assert await browser.run("document.querySelector('.live').innerText") == "Removed"
        nursery.cancel_scope.cancel()
