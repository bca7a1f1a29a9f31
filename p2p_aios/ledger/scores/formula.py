"""The formulas of Proof of Contribution, in integers (paper §2.2, eq. (2); §2.3.2, eq. (4)).

Each receipt of work has an amount. For ordered work, this is the surcharge: what its orderer has
given to the reserve for it. So the value of work follows from the order, and not from what the
worker says. For standing work, which the chain itself orders, it is the bond of the worker.

    value     = amount · v_k                      C_i of eq. (2) is the sum of the values
    pash      = value · reputation · impact       P_i of eq. (4) is the sum over all receipts
    reward    = pool_k · P_ik / Σ P_k             at most a part of P_ik: see `reward_limit`

All are rounded down. `reputation` and `impact` are at most 1, so nobody gets more than half of what
was burned for ordered work. So it never pays to order work from oneself.

**Influence** is the sum of all rewards, but those for ordered work count only one part in
`INFLUENCE_DIVISOR`. Whoever orders work from oneself loses half of the surcharge, and gets the
other half as a reward. If this counted fully, one lost AIOS would buy influence of one AIOS, and a
validator with influence earns rewards for blocks for years. With this divisor, bought influence
never brings back what it has cost: at most 45 % in four years, if nobody else works at all. After
each four years, blocks earn half as much (`docs/reference/reports/economy.md`).

**Reputation** is the mean of a Beta posterior with exponential forgetting. Its counts
of good and bad work always add up to `MEMORY`: new work first removes the same part of both. For
newcomers, one quarter of it is good. So the chain needs to store only the mean.

It moves in proportion to the amount of the work, and counts for this work already. So a
bought reputation costs more than it earns, whatever later jobs are worth. Let M be `MEMORY`. To
gain a part x of the reputation with own orders, one loses more than x · M / 2. Without it, honest
work gains the same part after jobs worth about x · M, and until then misses at most half of that.
Standing work has a reputation of its own, which no order changes.

The memory is the same for old and new contributors, so both recover equally fast.

Deviation: the limits of the rewards also replace a minimum for Σ P_k, so a single contributor
cannot get the whole pool.
"""

from typing import Final

from p2p_aios.types.contribution import Kind, KindPool
from p2p_aios.units import AIOS, FIXED_ONE, Amount, Fixed, Sum, mul_div_floor

UNORDERED: Final = (Kind.BLOCKS, Kind.STANDING)
"""Work that the chain itself needs. Nobody can order it."""
ORDERED_DIVISOR: Final = 2
"""Ordered work earns at most one part in so many of its Pash."""
STANDING_DIVISOR: Final = 100
"""Standing work earns at most one part in so many of the worker's bond, in each epoch. So the first
workers of a chain do not share the whole pool."""
INFLUENCE_DIVISOR: Final = 16
"""Rewards for ordered work count one part in so many for the influence."""
NEWCOMER: Final = Fixed(FIXED_ONE // 4)
"""Reputation before the first receipt."""
MEMORY: Final = Amount(AIOS)
"""Work with this amount decides the whole reputation, and cheaper work a part of it."""
DEFAULT_WORK: Final = Amount(MEMORY // 32)
"""How much work without a price counts for the reputation, for example a refused update."""


def value_of(amount: int, unit_value: Fixed) -> int:
    """One term of eq. (2). unit_value: v_k."""
    return mul_div_floor(amount, unit_value, FIXED_ONE)


def pash_of(value: int, reputation: Fixed, impact: int, whole: int) -> int:
    """One term of eq. (4). The impact is impact / whole, between 0 and 1."""
    return mul_div_floor(mul_div_floor(value, reputation, FIXED_ONE), impact, whole)


def reward_limit(kind: Kind, pash: Sum) -> Amount | None:
    """The most that this Pash can earn. None: there is no limit."""
    if kind is Kind.BLOCKS:
        return None
    return Amount(pash // (STANDING_DIVISOR if kind is Kind.STANDING else ORDERED_DIVISOR))


def reward_of(kind: Kind, pool: KindPool, pash: Sum) -> Amount:
    """What a contributor with this Pash gets from the pool of the kind."""
    if not pash:
        return Amount(0)
    share = Amount(mul_div_floor(pool.amount, pash, pool.pash))
    limit = reward_limit(kind, pash)
    return share if limit is None else min(share, limit)


def influence_of_reward(kind: Kind, reward: Amount) -> Amount:
    """How much of a reward counts as influence."""
    return reward if kind in UNORDERED else Amount(reward // INFLUENCE_DIVISOR)


def reputation_after(reputation: Fixed, *, is_good: bool, amount: int) -> Fixed:
    """The reputation after one more piece of work. amount: that of the receipt."""
    target = FIXED_ONE if is_good else 0
    # Rounded toward zero in both directions, so that it stays between 0 and 1.
    way = mul_div_floor(abs(target - reputation), min(amount, MEMORY), MEMORY)
    return Fixed(reputation + way if is_good else reputation - way)
