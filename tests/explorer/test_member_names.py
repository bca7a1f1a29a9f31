"""The explorer shows members by their names, as text, and finds them."""

import pytest

from p2p_aios.types.membership import NameMember
from tests.explorer.proving import proving
from tests.explorer.test_dao_pages import see
from tests.explorer.visiting import needs_chromium, visit
from tests.rpc.private_world import serving_members
from tests.rpc.world import ALICE, TASK, VALIDATOR

pytestmark = [pytest.mark.slow, needs_chromium]


async def test_members_and_short_ids_are_shown_and_found(tmp_path):
    async with serving_members(is_private=False) as served:
        await served.backend.act((VALIDATOR, NameMember("<b>North</b>")))
        (id,) = await served.backend.act((ALICE, TASK))
        async with proving(tmp_path, served.backend) as browser:
            await visit(browser, "validators")
            await see(browser, "<b>North</b>", "East Clinic", "site, researcher")
            await browser.until("location.hash = '#/search/east'")
            await browser.until("location.hash.startsWith('#/account/')")
            await browser.until(f"location.hash = '#/search/{id.hex()[:16]}'")
            await browser.until(f"location.hash === '#/task/{id.hex()}'")
