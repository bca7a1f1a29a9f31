"""A header is hashed once by each voter, when it arrives; from there its hash goes with it."""

from types import ModuleType

import pytest

from p2p_aios.consensus import (
    candidates,
    fetching,
    finality,
    proposals,
    proposing,
    reception,
    recover,
    simplex,
    voting,
)
from p2p_aios.types import block
from p2p_aios.types.block import Header
from p2p_aios.units import Hash
from testnet.lab.simulate.conditions import Conditions
from testnet.lab.simulate.world import run_world

CORE: tuple[ModuleType, ...] = (
    *(candidates, fetching, finality, proposals, proposing, reception, recover, simplex, voting),
)
NODES = 4


def test_a_block_is_hashed_once_by_each_voter(monkeypatch: pytest.MonkeyPatch) -> None:
    hashed: list[Hash] = []

    def count(header: Header) -> Hash:
        hashed.append(block.block_hash(header))
        return hashed[-1]

    for module in CORE:
        if hasattr(module, "block_hash"):
            monkeypatch.setattr(module, "block_hash", count)
    run_world(Conditions(seed=1, nodes=NODES))
    times = {name: hashed.count(name) for name in hashed}
    # The leader has its own block's hash from the ledger.
    assert set(times.values()) == {NODES - 1}
