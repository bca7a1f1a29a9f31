"""`aios data confirm --checkpoint` on a real network: the node is not trusted, and still helps."""

from pathlib import Path

import pytest
import trio

from testnet.demo.owner import DataOwner
from testnet.demo.programs import run_aios
from testnet.ensemble.control import open_testnet
from testnet.folder.creation import Wish, create
from testnet.folder.digits import divide_among
from testnet.folder.layout import layout_at

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]


async def test_validators_confirm_a_card_for_somebody_who_checks_the_node(tmp_path: Path) -> None:
    layout = layout_at(tmp_path / "net")
    plan = await trio.to_thread.run_sync(create, layout, Wish(nodes=4, workers=0, has_ray=False))
    owner, url = DataOwner(tmp_path / "owner", layout.wallet("alice")), plan.nodes[0].url
    async with open_testnet(layout):
        parts = await trio.to_thread.run_sync(divide_among, 1)
        await trio.to_thread.run_sync(owner.write_table, parts)
        ((folder, _),) = await owner.pump(url, 1)
        (object,) = await owner.store(url, [folder])
        (dataset,) = await owner.register(url, [folder], [object])
        trusted = tmp_path / "checkpoint.json"
        await run_aios(tmp_path / "home", url, [("node", "checkpoint", "--out", trusted)])
        order = ("data", "confirm", dataset.hex(), object, "--checkpoint", trusted)
        (found,) = await owner.run(plan.nodes[1].url, order)
        assert [each["finding"] for each in found] == ["right"] * 3
