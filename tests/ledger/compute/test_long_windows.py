"""The parts of large models get more time, for the worker and for whoever checks it."""

from dataclasses import replace

import pytest

from p2p_aios.ledger.chapters import FIRST_EDITIONS
from p2p_aios.ledger.compute.windows import LARGE_PARAMETERS, LARGE_TIMES
from p2p_aios.types.confidential import CHECK_BLOCKS
from p2p_aios.types.pretrained import AcceptedBases
from tests.ledger.compute.confidential import BARE, Market
from tests.ledger.compute.test_batch_parts import BASE, CHAT, RIGHT, part_order
from tests.ledger.compute.test_jobs import job_of
from tests.ledger.world import ALICE, PARAMS, World

LARGE, USUAL = replace(BASE, parameters=LARGE_PARAMETERS + 1), PARAMS.window_blocks_max


@pytest.mark.parametrize(
    ("version", "base", "longest"),
    [(5, LARGE, LARGE_TIMES * USUAL), (5, BASE, USUAL), (4, LARGE, USUAL)],
)
def test_only_a_large_model_has_a_long_window_and_only_since_version_5(version, base, longest):
    editions = (
        replace(e, version=version) if e.chapter == "compute" else e for e in FIRST_EDITIONS
    )
    world = World(chapters=tuple(editions))
    for blocks, code in (longest, "ok"), (longest + 1, "window_too_long"):
        order = part_order(replace(CHAT, pretrained=base), window_blocks=blocks)
        assert world.do((ALICE, order)) == (code,)


def test_the_buyer_of_a_confidential_part_gets_the_further_blocks_too():
    market = Market(batches=AcceptedBases((LARGE.id,)))
    id = market.delivered(spec=replace(BARE, base=LARGE), window_blocks=USUAL + 500)
    assert job_of(market, id).deadline == market.height + CHECK_BLOCKS + 500
    market.demand(id, RIGHT, RIGHT, RIGHT)
    assert job_of(market, id).deadline == market.height + CHECK_BLOCKS + 500
