"""A testnet that was stopped goes on with its chain."""

import pytest

from p2p_aios.sdk import Client
from testnet.ensemble.control import open_testnet, take_down
from testnet.folder.creation import Wish, create
from testnet.folder.layout import layout_at, read_plan
from testnet.health.inspection import (
    check_nothing_lost,
    fetch_chain,
    wait_height,
)
from tests.live.standing_testnet import CHAIN_S_MAX

pytestmark = [pytest.mark.slow, pytest.mark.timeout(300)]


async def test_the_chain_goes_on_after_down_and_up(
    tmp_path_factory: pytest.TempPathFactory,
) -> None:
    layout = layout_at(tmp_path_factory.mktemp("again") / "net")
    plan = create(layout, Wish(nodes=1, workers=0, has_ray=False))
    async with open_testnet(layout), Client(plan.nodes[0].url) as client:
        await wait_height(client, 4, limit_s=CHAIN_S_MAX)
        before = await fetch_chain(client)
    ended = await take_down(layout)
    assert (ended.was_running, ended.ended) == (False, 0)
    async with open_testnet(layout), Client(plan.nodes[0].url) as client:
        await wait_height(client, max(before) + 2, limit_s=CHAIN_S_MAX)
        assert check_nothing_lost(before, await fetch_chain(client)) == ()
    assert read_plan(layout) == plan
