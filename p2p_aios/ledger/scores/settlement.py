"""Pays the rewards and fees of each epoch (paper §7.2).

The last block of an epoch fixes how much there is for each kind of contribution, and the sums of
the Pash. From then on, everybody's reward is fixed. The next blocks pay it: each walks on through
the contributors, in the order of the contribution trie. So no block takes long.

Whatever nobody has earned returns to the reserve, with all remainders of rounding.
"""

from dataclasses import replace
from typing import Final

from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.money.records import SUPPLY
from p2p_aios.ledger.money.supply import add, move, take
from p2p_aios.ledger.registry.records import COMMITTEES, VALIDATORS, epoch_key
from p2p_aios.ledger.scores.payday import pay_due
from p2p_aios.ledger.scores.records import EPOCH_POOLS, NO_PASH, PROGRESS, EpochPool, ScoreProgress
from p2p_aios.ledger.scores.scoring import credit_work
from p2p_aios.ledger.state import State
from p2p_aios.params import Params
from p2p_aios.types.contribution import EpochClosed, EpochPaid, Kind, KindPool
from p2p_aios.units import AIOS, FIXED_ONE, Amount, Epoch, mul_div_floor

PAID_BLOCK_MAX: Final = 500
"""Largest number of contributors that one block pays. With it, a block takes up to about 50 ms, and
200 ms after a proposal of the DAO (`aios bench settle`)."""
KEPT_POOLS: Final = 144
"""For so many epochs, about a day, their pools stay in the state. They explain the rewards."""


def first_records(state: State) -> None:
    state.put(PROGRESS, b"", ScoreProgress(NO_PASH, unpaid=Epoch(0), target=None, cursor=None))


def close_epoch(env: Environment) -> None:
    """In the last block of an epoch, fix what it pays."""
    state, epoch = env.state, env.context.epoch
    _credit_blocks(env)
    move(state, "fees", "accrued", state.require(SUPPLY).fees)
    whole = state.require(SUPPLY).accrued
    progress = state.require(PROGRESS)
    kinds = tuple(
        KindPool(Amount(mul_div_floor(whole, terms.share, FIXED_ONE)), pash)
        for terms, pash in zip(env.context.params.contributions, progress.pash, strict=True)
    )
    pool = sum(each.amount for each in kinds)
    treasury = whole - mul_div_floor(whole, _shares(env.context.params), FIXED_ONE)
    move(state, "accrued", "treasury", treasury)
    take(state, "accrued", pool)
    move(state, "accrued", "reserve", whole - pool - treasury)
    state.put(EPOCH_POOLS, epoch_key(epoch), EpochPool(kinds, Amount(pool)))
    target = epoch if progress.target is None else progress.target
    state.put(PROGRESS, b"", replace(progress, pash=NO_PASH, target=target))
    env.events.append(EpochClosed(epoch, whole, kinds, Amount(treasury)))


def pay_rewards(env: Environment) -> None:
    """At the start of a block, pay the next contributors for the epochs that have ended."""
    state, progress = env.state, env.state.require(PROGRESS)
    target = progress.target
    if target is None:
        return
    addresses = env.shares.unpaid(progress.cursor, PAID_BLOCK_MAX)
    pay_due(env, addresses)
    progress = state.require(PROGRESS)
    if len(addresses) == PAID_BLOCK_MAX:
        state.put(PROGRESS, b"", replace(progress, cursor=addresses[-1]))
        return
    for epoch in range(progress.unpaid, target + 1):
        _finish(env, Epoch(epoch))
    last = Epoch(env.context.epoch - 1)
    # If another epoch has ended during this walk, begin the next one.
    following = last if last > target else None
    paid = replace(progress, unpaid=Epoch(target + 1), target=following, cursor=None)
    state.put(PROGRESS, b"", paid)


def _finish(env: Environment, epoch: Epoch) -> None:
    """Return what nobody has earned. Forget a pool that is older than a day."""
    state, key = env.state, epoch_key(epoch)
    pool = state.require(EPOCH_POOLS, key)
    add(state, "reserve", pool.left)
    state.put(EPOCH_POOLS, key, replace(pool, left=Amount(0)))
    if epoch >= KEPT_POOLS:
        state.put(EPOCH_POOLS, epoch_key(epoch - KEPT_POOLS), None)
    env.events.append(EpochPaid(epoch, pool.left))


def _credit_blocks(env: Environment) -> None:
    """Each proposed block counts as one AIOS."""
    for member in env.state.require(COMMITTEES, epoch_key(env.context.epoch)).members:
        validator = env.state.require(VALIDATORS, member.address)
        if validator.proposed:
            env.state.put(VALIDATORS, member.address, replace(validator, proposed=0))
            credit_work(env, member.address, Kind.BLOCKS, validator.proposed * AIOS)


def _shares(params: Params) -> int:
    return sum(each.share for each in params.contributions)
