"""Whether it pays to buy influence, and to live on the rewards for blocks.

Somebody who orders work from oneself gets half of the surcharge back, as a reward. A part of this
reward counts as influence (`scores.formula`). With it, the owner's validator proposes blocks for
years. This is too long to execute each block, so the epochs are calculated here, with the
parameters of the main network.
"""

from typing import Final

from p2p_aios.ledger.scores.formula import INFLUENCE_DIVISOR
from p2p_aios.ledger.shares.units import HALF_LIFE_EPOCHS
from p2p_aios.params import MAINNET
from p2p_aios.types.contribution import Kind
from p2p_aios.units import FIXED_ONE

EPOCHS_PER_DAY: Final = 144
_LOST: Final = 1e-3
"""What the buyer has lost, in rewards of an epoch. So little does not change the chain."""


def return_of_seats(days: int, standing: float) -> float:
    """What somebody has earned from blocks, for each AIOS that the influence has cost.

    standing: what others earn for standing work, as a share of its pool, 0 to 1.
    """
    blocks = share_of(Kind.BLOCKS)
    others_work = standing * share_of(Kind.STANDING)
    kept = 2 ** (-1 / HALF_LIFE_EPOCHS)
    mine, others, income = _LOST / INFLUENCE_DIVISOR, float(MAINNET.founding_epochs), 0.0
    for _ in range(days * EPOCHS_PER_DAY):
        share = mine / (mine + others)
        income += blocks * share
        mine = mine * kept + blocks * share
        others = others * kept + blocks * (1 - share) + others_work
    return income / _LOST


def share_of(kind: Kind) -> float:
    """What an epoch pays for a kind of work at most, as a share of all its rewards."""
    return MAINNET.contributions[kind - 1].share / FIXED_ONE
