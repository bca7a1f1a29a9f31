"""Credits work to contributors.

A contributor has unpaid work of one epoch only. New work in a later epoch first pays the old one.
So it does not matter in which block somebody is paid.
"""

from dataclasses import replace

from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.registry.backing import contribution_of
from p2p_aios.ledger.scores.formula import NEWCOMER, UNORDERED, pash_of, reputation_after, value_of
from p2p_aios.ledger.scores.payday import pay_due
from p2p_aios.ledger.scores.records import PROGRESS
from p2p_aios.ledger.shares.records import (
    CONTRIBUTIONS,
    Contribution,
    KindScore,
    KindScores,
    Reputation,
)
from p2p_aios.ledger.state import State
from p2p_aios.types.contribution import Kind
from p2p_aios.units import FIXED_ONE, Address, Amount, Fixed, Sum, mul_div_floor


def credit_work(
    env: Environment, address: Address, kind: Kind, amount: int, impact: int = 1, whole: int = 1
) -> Amount:
    """Credit one receipt of accepted work. Returns its Pash.

    amount: see `scores.formula`; for blocks, it is their number in AIOS.
    impact, whole: the measured impact is impact / whole, between 0 and 1.
    """
    pay_due(env, (address,))
    if kind not in UNORDERED:
        # Work without impact is no reason to trust somebody.
        useful = mul_div_floor(amount, impact, whole)
        judge_work(env, address, kind, useful, is_good=True)
    old = contribution_of(env.state, address)
    value = value_of(amount, env.context.params.contributions[kind - 1].value)
    pash = pash_of(value, reputation_of(old, kind), impact, whole)
    credited = replace(
        old,
        pash=Sum(old.pash + pash),
        reward=None,
        epoch=env.context.epoch,
        work=_with_score(old.scores, KindScore(kind, Sum(value), Sum(pash))),
        former=old.payout,
    )
    env.state.put(CONTRIBUTIONS, address, credited)
    _count_pash(env, kind, pash)
    return Amount(pash)


def judge_work(
    env: Environment, address: Address, kind: Kind, amount: int, *, is_good: bool
) -> None:
    """Change the reputation of a contributor. amount: that of the receipt."""
    old = reputation_of(contribution_of(env.state, address), kind)
    level = reputation_after(old, is_good=is_good, amount=amount)
    _set_reputation(env.state, address, kind, level)


def forfeit_reputation(state: State, address: Address, kind: Kind) -> None:
    """For work that was wrong on purpose."""
    _set_reputation(state, address, kind, Fixed(0))


def reputation_of(contribution: Contribution, kind: Kind) -> Fixed:
    """Between 0 and 1. Final blocks are good, so for them it is always 1."""
    if kind is Kind.BLOCKS:
        return Fixed(FIXED_ONE)
    found = (each.level for each in contribution.reputations if each.kind is kind)
    return next(found, NEWCOMER)


def _set_reputation(state: State, address: Address, kind: Kind, level: Fixed) -> None:
    old = contribution_of(state, address)
    kept = [each for each in old.reputations if each.kind is not kind]
    judged = sorted([*kept, Reputation(kind, level)], key=lambda each: each.kind)
    state.put(CONTRIBUTIONS, address, replace(old, reputations=tuple(judged)))


def _with_score(scores: KindScores, new: KindScore) -> KindScores:
    kept = {each.kind: each for each in scores}
    if (old := kept.get(new.kind)) is not None:
        new = KindScore(new.kind, Sum(old.value + new.value), Sum(old.pash + new.pash))
    return tuple(sorted((kept | {new.kind: new}).values(), key=lambda each: each.kind))


def _count_pash(env: Environment, kind: Kind, pash: int) -> None:
    progress = env.state.require(PROGRESS)
    sums = list(progress.pash)
    sums[kind - 1] = Sum(sums[kind - 1] + pash)
    env.state.put(PROGRESS, b"", replace(progress, pash=tuple(sums)))
