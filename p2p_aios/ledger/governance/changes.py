"""Carries out the changes of a proposal. The same code tries them, before and after the vote."""

from collections.abc import Sequence
from typing import Final, assert_never, cast

from p2p_aios.codec import schema
from p2p_aios.errors import Invalid
from p2p_aios.ledger import weights
from p2p_aios.ledger.contracts.running import CallStack
from p2p_aios.ledger.governance import channels
from p2p_aios.ledger.governance.parameters import check_values, set_parameter
from p2p_aios.ledger.governance.records import DAO_CALLS, DaoCalls
from p2p_aios.ledger.learning.cancelling import mark_cancelled
from p2p_aios.ledger.learning.chapter import TASK_WEIGHT
from p2p_aios.ledger.money.accounts import credit
from p2p_aios.ledger.money.records import SUPPLY
from p2p_aios.ledger.money.supply import take
from p2p_aios.ledger.state import State
from p2p_aios.types.contracts import GAS_PER_BYTE
from p2p_aios.types.proposals import (
    DAO_ADDRESS,
    EFFECTS_MAX,
    CallAsDao,
    DaoCalled,
    Effect,
    PromoteModel,
    ProposedChange,
    RetireModel,
    RollBackModel,
    SetGate,
    SetParameter,
    SpendTreasury,
    StopTask,
    TaskStopped,
    TreasurySpent,
)
from p2p_aios.units import Address, Amount, format_amount
from p2p_aios.vm.traps import Trapped

CHANGE_GAS: Final = weights.RECORD * GAS_PER_BYTE
STOP_GAS: Final = TASK_WEIGHT * GAS_PER_BYTE
EFFECTS_BYTES_MAX: Final = 16 * 1024


def apply_changes(stack: CallStack, changes: Sequence[ProposedChange]) -> tuple[Effect, ...]:
    """If it raises, the caller must undo what it has written. A stopped task is only marked.

    Raises Invalid: `effects_too_large`, `treasury_insufficient`, one of `CAUSES`, and as the
    functions of `parameters` and `channels`, and `mark_cancelled`.
    """
    context = stack.context
    for place, change in enumerate(changes, start=1):
        try:
            context.meter.charge(CHANGE_GAS + STOP_GAS * isinstance(change, StopTask))
            context.events.append(_apply(stack, change))
        except Trapped as trapped:
            raise stack.refusal(trapped) from None
        except Invalid as fault:
            if len(changes) > 1:
                fault.message += f" (change {place} of {len(changes)})"
            raise
    if any(isinstance(change, SetParameter) for change in changes):
        check_values(context.state, context.params)
    effects = context.events
    if len(effects) > EFFECTS_MAX or sum(map(len, map(schema.encode, effects))) > EFFECTS_BYTES_MAX:
        why = f"a proposal can have {EFFECTS_MAX} effects with {EFFECTS_BYTES_MAX} bytes in all"
        raise Invalid("effects_too_large", why)
    return cast(tuple[Effect, ...], tuple(effects))  # contracts add only payments and their events


def try_changes(stack: CallStack, changes: Sequence[ProposedChange]) -> tuple[Effect, ...]:
    """As `apply_changes`, but the state stays as it is."""
    mark = stack.context.state.savepoint()
    try:
        return apply_changes(stack, changes)
    finally:
        stack.context.state.rollback(mark)


def _apply(stack: CallStack, change: ProposedChange) -> Effect:
    context, state = stack.context, stack.context.state
    match change:
        case SetParameter():
            return set_parameter(state, context.params, change)
        case SpendTreasury():
            return _spend(state, change.recipient, change.amount)
        case SetGate():
            return channels.set_gate(state, change)
        case PromoteModel():
            return channels.promote_model(stack, change)
        case RollBackModel():
            return channels.roll_back_model(state, change)
        case RetireModel():
            return channels.retire_model(state, context.height, change)
        case StopTask():
            return TaskStopped(change.task, mark_cancelled(state, change.task).submitter)
        case CallAsDao():
            return _call(stack, change)
    assert_never(change)


def _call(stack: CallStack, call: CallAsDao) -> DaoCalled:
    state = stack.context.state
    earlier = (state.get(DAO_CALLS, call.contract) or DaoCalls(0)).count
    state.put(DAO_CALLS, call.contract, DaoCalls(earlier + 1))
    if call.value:
        stack.context.events.append(_spend(state, DAO_ADDRESS, call.value))
    output = stack.call(DAO_ADDRESS, call.contract, call.method, call.arguments, call.value)
    return DaoCalled(call, output, earlier)


def _spend(state: State, recipient: Address, amount: Amount) -> TreasurySpent:
    if not amount:
        raise Invalid("no_change", "a payment needs an amount")
    held = state.require(SUPPLY).treasury
    if amount > held:
        why = f"the treasury has {format_amount(held)} AIOS, but {format_amount(amount)} are needed"
        raise Invalid("treasury_insufficient", why)
    take(state, "treasury", amount)
    credit(state, recipient, amount)
    return TreasurySpent(recipient, amount)
