"""Turns in an epoch: everybody has one, and nobody can make one block much longer than others."""

from types import SimpleNamespace
from typing import Any

from hypothesis import given
from hypothesis import strategies as st

from p2p_aios.ledger.compute.records import STANDING_TURN
from p2p_aios.ledger.rotation import take_turns
from p2p_aios.ledger.state import State

ADDRESSES = st.lists(st.binary(min_size=20, max_size=20), unique=True, max_size=60).map(sorted)


@given(ADDRESSES, ADDRESSES, st.integers(1, 12), st.integers(0, 11))
def test_everybody_has_one_turn_in_each_epoch(
    first: list[Any], joining: list[Any], blocks: int, joined: int
) -> None:
    """Whatever the addresses are, and whoever joins."""
    env: Any = SimpleNamespace(state=State({}), context=SimpleNamespace(epoch=0))
    for epoch in range(2):
        env.context.epoch = epoch
        people, had = first, []
        for block in range(blocks):
            if epoch and block == joined:
                people = sorted({*first, *joining})
            due = take_turns(env, STANDING_TURN, people, block, blocks)
            had += due
            assert epoch or len(due) <= -(-len(people) // blocks)
        assert len(had) == len(set(had))
        assert set(first) <= set(had)
