"""`aios testnet up --bitcoin`: real processes measure a bitcoin chain, and the supply follows."""

import subprocess
import sys
from pathlib import Path

import pytest
import trio

from p2p_aios.documents import read_json
from p2p_aios.system.children import child_environment
from p2p_aios.types.genesis import genesis_from_json
from testnet.folder.creation import Wish
from tests.bitcoin.history import dormant_after, told_blocks
from tests.live.standing_testnet import shorten_epochs, standing_testnet

pytestmark = [pytest.mark.slow, pytest.mark.timeout(300)]
FOLLOWS_S_MAX = 150


def test_one_report_burns_and_the_next_one_mints(regtest: Path, tmp_path: Path) -> None:
    wish = Wish(nodes=4, workers=0, has_ray=False, bitcoin=str(regtest))
    with standing_testnet(tmp_path / "net", wish, prepare=shorten_epochs) as testnet:

        async def follow() -> list[int]:
            """All amounts that the supply has followed, from the genesis on."""
            async with testnet.client() as client:
                amounts = [genesis.dormant_sat]
                with trio.fail_after(FOLLOWS_S_MAX):
                    while len(amounts) < 3:
                        supply = await client.supply()
                        assert supply.is_balanced
                        if supply.dormant_sat != amounts[-1]:
                            amounts.append(supply.dormant_sat)
                        await trio.sleep(0.2)
                return amounts

        genesis = genesis_from_json(read_json(testnet.layout.genesis_file, 1 << 20))
        told = told_blocks(regtest)
        heights = sorted(int(path.stem[5:]) for path in testnet.layout.bitcoin.iterdir())
        _, first, second = trio.run(follow)
        assert [first, second] == [dormant_after(told, height) for height in heights]
        assert first < genesis.dormant_sat, "the first report burns"
        assert first < second, "the second one mints"
        command = [sys.executable, "-m", "p2p_aios.cli.main", "--rpc", testnet.plan.nodes[0].url]
        shown = subprocess.run(
            [*command, "btc", "oracle"], capture_output=True, text=True, env=child_environment()
        )
        assert shown.stdout.count(f"after bitcoin block {heights[1]}") >= 1 + 3, shown.stderr
