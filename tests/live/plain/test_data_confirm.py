"""`aios data confirm --checkpoint` on a real network: the node is not trusted, and still helps."""

from pathlib import Path

import pytest
import trio

from testnet.demo.owner import DataOwner
from tests.live.standing_testnet import Standing
from tests.live.stored_digits import register_digits, store_digits

pytestmark = pytest.mark.slow


def test_validators_confirm_a_card_for_somebody_who_checks_the_node(
    testnet: Standing, tmp_path: Path
) -> None:
    aios = testnet.aios(tmp_path / "home")
    folder, cid = store_digits(aios, DataOwner(tmp_path / "owner", testnet.layout.wallet("alice")))
    dataset = register_digits(aios, folder, cid)
    trusted, other = tmp_path / "checkpoint.json", testnet.plan.nodes[1].url
    aios("node", "checkpoint", "--out", trusted)
    trio.run(testnet.catch_up)
    found = aios("--rpc", other, "data", "confirm", dataset, cid, "--checkpoint", trusted)
    assert [each["finding"] for each in found] == ["right"] * 3
