"""Who gets a column after its provider has lost it."""

import pytest

from p2p_aios.types.storage import ProveStorage
from tests.ledger.storage.test_deals import holders, start
from tests.ledger.world import ALICE


@pytest.mark.parametrize("spare", [0, 1])
@pytest.mark.parametrize("column", range(4))
def test_the_loser_gets_it_again_only_if_nobody_else_can(spare: int, column: int) -> None:
    """Else a dead provider delays the repair, and one that refuses reads is not replaced."""
    cloud = start(4 + spare)
    deal = cloud.order(ALICE, epochs=50)
    cloud.live(3)
    loser = next(key for key in cloud.keys if key.address == holders(cloud.deal(deal))[column])
    challenge = cloud.await_challenge(loser)
    nothing = ProveStorage(challenge.epoch, (None,) * len(challenge.targets))
    cloud.world.block(cloud.world.free(loser, nothing))
    assert holders(cloud.deal(deal))[column] is None
    cloud.live(3)
    after = holders(cloud.deal(deal))
    assert None not in after
    assert (loser.address in after) == (not spare)
