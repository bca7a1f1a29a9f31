"""`aios testnet up --bitcoin`: real processes measure a bitcoin chain, and the supply follows."""

from itertools import count
from pathlib import Path

import pytest
import trio

from p2p_aios.ledger.money.queries import SupplyView
from p2p_aios.units import Height
from testnet.folder.creation import Wish
from testnet.health.inspection import wait_height
from tests.bitcoin.history import dormant_after, told_blocks
from tests.live.standing_testnet import SHORT_EPOCHS, Standing, remove_section, standing_testnet

pytestmark = pytest.mark.slow
FOLLOWS_S_MAX = 150


def test_one_report_burns_and_the_next_one_mints(regtest: Path, tmp_path: Path) -> None:
    """One of the four validators has no bitcoin data."""
    wish = Wish(workers=0, has_ray=False, bitcoin=str(regtest), params=SHORT_EPOCHS)
    with standing_testnet(
        tmp_path / "net", wish, prepare=lambda layout: remove_section(layout, "bitcoin", "node-0")
    ) as testnet:
        told = told_blocks(regtest)
        heights = sorted(int(path.stem[5:]) for path in testnet.layout.bitcoin.iterdir())
        begun, first, second = trio.run(follow_supply, testnet)
        assert [first.dormant_sat, second.dormant_sat] == [dormant_after(told, h) for h in heights]
        assert first.dormant_sat < begun.dormant_sat, "the first report burns"
        assert first.reserve < begun.reserve
        assert first.dormant_sat < second.dormant_sat, "the second one mints"
        assert first.reserve <= second.reserve
        trio.run(check_nodes, testnet, first, second)
        _, shown, errors = testnet.aios(tmp_path / "home").run("btc", "oracle")
        assert shown.count(f"after bitcoin block {heights[1]}") >= 1 + 3, errors


async def follow_supply(testnet: Standing) -> list[SupplyView]:
    """The supply at the first block, and after each of two changes of the dormant bitcoin."""
    async with testnet.client() as client:
        supplies = [await client.supply(Height(1))]
        with trio.fail_after(FOLLOWS_S_MAX):
            for height in count(2):
                await wait_height(client, height, FOLLOWS_S_MAX)
                supply = await client.supply(Height(height))
                assert supply.is_balanced
                if supply.dormant_sat != supplies[-1].dormant_sat:
                    supplies.append(supply)
                if len(supplies) == 3:
                    break
    return supplies


async def check_nodes(testnet: Standing, *supplies: SupplyView) -> None:
    """All have these supplies, and the one without data is not blamed."""
    await testnet.reach(supplies[-1].height)
    for node in range(4):
        async with testnet.client(node) as client:
            for supply in supplies:
                assert await client.supply(supply.height) == supply
            assert [each.wrong_attestations for each in await client.validators()] == [0] * 4
