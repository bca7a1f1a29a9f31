"""Lets a chain in one process prune all that a node may prune."""

from dataclasses import replace
from unittest.mock import patch

import pytest

from p2p_aios.errors import Unavailable
from p2p_aios.node.chain.keeping import kept_history
from p2p_aios.store.snapshot import HANDOVERS, height_key
from p2p_aios.store.states import roots_at

KEPT_BLOCKS = 32


async def prune_all(solo):
    """Make blocks until the present ones are gone, with their states, and the first handover."""
    chain = solo.chain
    last = max(chain.tip.height, chain.params.epoch_blocks)
    history = replace(kept_history(0, chain.params, chain.rulebook), blocks=KEPT_BLOCKS)
    with patch.multiple(chain.store, _keep_blocks=KEPT_BLOCKS, _history=history, _frames_max=0):
        while _find_first_block(chain) <= last:
            await solo.finalize()
    chain.store._write(lambda writer: writer.delete(HANDOVERS, height_key(0)))
    with chain.snapshot() as snapshot:
        assert snapshot.read_block(last) is None
        with pytest.raises(Unavailable, match="height_pruned"):
            roots_at(snapshot, last)


def _find_first_block(chain):
    with chain.snapshot() as snapshot:
        return snapshot.first_outcome_height()
