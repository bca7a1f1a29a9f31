"""What drawn validators find when they check a data card.

Each first seals its finding. When all have done this, or the time is over, they publish what they
have sealed. So nobody can copy the finding of another one. A finding also needs the digest of all
rows, so nobody can guess it without reading them.
"""

from dataclasses import replace
from typing import Final

from p2p_aios.errors import Invalid
from p2p_aios.ledger import weights
from p2p_aios.ledger.chapter import Rule, free_if, on_chain, on_state
from p2p_aios.ledger.datasets.checks import (
    CHECKS,
    CardCheck,
    CardChecker,
    CheckPhase,
    check_order,
    deposit_due,
    open_reports,
    order_check,
    settle_check,
)
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.state import State
from p2p_aios.types.cardchecks import CardChecked, OrderCheck, ReportCard, SealCard, card_seal
from p2p_aios.types.datasets import DatasetId
from p2p_aios.units import Address, Hash

CHECK_BYTES: Final = 1024
"""Bytes in the fee for the records of a check."""


def check_card_seal(state: State, sender: Address, action: SealCard) -> CardCheck:
    """Raises Invalid: `check_over`, `not_drawn`, `already_sealed`."""
    check, own = _find(state, sender, action.dataset, CheckPhase.SEALING)
    if own.seal is not None:
        raise Invalid("already_sealed", "the sender has already sealed its finding")
    return check


def seal_card(env: Environment, sender: Address, action: SealCard) -> None:
    """Raises as `check_card_seal`."""
    check = check_card_seal(env.state, sender, action)
    sealed = _with(check, sender, seal=action.seal)
    env.state.put(CHECKS, check.dataset, sealed)
    if all(each.seal is not None for each in sealed.drawn):
        open_reports(env, sealed)


def check_report(state: State, chain_id: Hash, sender: Address, action: ReportCard) -> CardCheck:
    """Raises Invalid: `check_over`, `not_drawn`, `already_reported`, `seal_mismatch`."""
    check, own = _find(state, sender, action.dataset, CheckPhase.REPORTING)
    if own.finding is not None:
        raise Invalid("already_reported", "the sender has already reported about this data card")
    seal = card_seal(chain_id, action.dataset, sender, action.finding, action.trail, action.salt)
    if own.seal != seal:
        raise Invalid("seal_mismatch", "finding and salt do not match the sender's seal")
    return check


def report_card(env: Environment, sender: Address, action: ReportCard) -> None:
    """Raises as `check_report`."""
    check = check_report(env.state, env.context.chain_id, sender, action)
    reported = _with(check, sender, finding=action.finding, trail=action.trail)
    env.state.put(CHECKS, check.dataset, reported)
    env.events.append(CardChecked(check.dataset, sender, action.finding))
    if all(each.finding is not None or each.seal is None for each in reported.drawn):
        settle_check(env, reported)


def _find(
    state: State, sender: Address, dataset: DatasetId, phase: CheckPhase
) -> tuple[CardCheck, CardChecker]:
    check = state.get(CHECKS, dataset)
    if check is None or check.phase is not phase:
        raise Invalid("check_over", "validators do not do this for this data card now")
    own = next((each for each in check.drawn if each.validator == sender), None)
    if own is None:
        raise Invalid("not_drawn", "the sender was not drawn to check this data card")
    return check, own


def _with(check: CardCheck, validator: Address, **changes: object) -> CardCheck:
    checkers = tuple(
        replace(each, **changes) if each.validator == validator else each  # type: ignore[arg-type]
        for each in check.checkers
    )
    return replace(check, checkers=checkers)


CHECK_RULES: Final = (
    Rule(
        OrderCheck,
        order_check,
        check=on_state(check_order),
        spends=lambda here, _, order: order.surcharge + deposit_due(here.state, order.dataset),
        stores=lambda _, __: CHECK_BYTES,
        weight=weights.always(weights.INDEX + weights.RECORD),
    ),
    Rule(SealCard, seal_card, is_free=free_if(on_state(check_card_seal))),
    Rule(ReportCard, report_card, is_free=free_if(on_chain(check_report))),
)
