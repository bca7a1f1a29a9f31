"""The buyer as a state machine.

A run goes in turns. Each begins with a `Tick`, which causes a `Look` at the chain. From what it has
`Seen`, the buyer closes orders, fetches and checks outputs, repeats what the chain lacks, settles,
and at last orders more.
"""

import math
from typing import Final, assert_never

from compute.sdk.buying.core import (
    fetching,
    following,
    ordering,
    results,
    settling,
    transactions,
    trials,
)
from compute.sdk.buying.core import messages as m
from compute.sdk.buying.core.state import PATIENCE_S, Buyer, Goal, cancelled_batch
from p2p_aios.errors import AiosError, Invalid, Unavailable
from p2p_aios.ledger.compute.records import JobStatus
from p2p_aios.types.confidential import CheckStage

LOOKS_PER_BLOCK: Final = 4
"""At the last part of a batch. With more parts the looks become rarer, down to one in a block."""
TRIAL_READS_PER_S: Final = 8
"""Of a large search, each trial is read less often than once a block."""
CALCULATING: Final = "calculating"
JUDGING: Final = "waiting for the validators"


def step(buyer: Buyer, event: m.Event, now_s: float) -> list[m.Effect]:
    """Let the buyer hear an event, and return what must be done, in this order."""
    buyer.now_s = now_s
    _hear(buyer, event)
    if buyer.goal is Goal.BUY:
        if buyer.has_all_results and (buyer.is_idle or buyer.trials):
            buyer.finish(trials.explain_end(buyer))
        elif buyer.refusal and buyer.is_idle:
            buyer.finish(buyer.refusal)
    return take_effects(buyer)


def take_effects(buyer: Buyer) -> list[m.Effect]:
    """Hand over what has gathered since the last step, with the changes of the journal first."""
    writes, effects = buyer.book.writes, buyer.effects
    buyer.book.writes, buyer.effects = [], []
    return [m.Store(writes), *effects] if writes else effects


def rest_s(buyer: Buyer) -> float:
    """Choose the time between the end of a turn and the next `Tick`."""
    if buyer.trials:
        left = sum(not trial.is_over for trial in buyer.trials)
        return max(buyer.block_s, left / TRIAL_READS_PER_S)
    left = max(1, len(buyer.book.parts) - buyer.book.fetched_parts)
    return buyer.block_s * min(1, left / LOOKS_PER_BLOCK)


def describe_phase(buyer: Buyer) -> str:
    """Say what the run is doing, as a label for its progress."""
    active = buyer.book.active
    if buyer.terms.confidential:
        stages = {buyer.stage_of(job) for job in active}
        is_judged = None not in stages and bool(stages & {CheckStage.ACCUSED, CheckStage.DEMANDED})
    else:
        views = [buyer.track(job).view for job in active]
        is_judged = bool(views) and all(it and it.state is JobStatus.DELIVERED for it in views)
    if is_judged:
        return JUDGING
    is_held_up = buyer.is_waiting and buyer.is_idle and not buyer.has_all_results
    return "waiting for the node's limits" if is_held_up else CALCULATING


def _hear(buyer: Buyer, event: m.Event) -> None:
    match event:
        case m.Tick():
            _begin_turn(buyer)
        case m.StopAsked():
            if not (buyer.has_all_results and buyer.is_idle):
                buyer.finish(trials.cancelled() if buyer.trials else cancelled_batch())
        case m.Seen():
            _see(buyer, event)
        case m.Market():
            ordering.begin_series(buyer, event)
        case m.Uploaded():
            ordering.sign(buyer, event)
        case m.Deferred(cause, None):
            buyer.pause(cause)
        case m.Deferred(cause, wait_s, outlook):
            buyer.wait(wait_s or 0, cause, outlook)
        case m.Restored(job):
            transactions.note_restored(buyer, job)
        case m.Signed():
            transactions.admit(buyer, event)
        case m.Sent(id):
            transactions.note_sent(buyer, id)
        case m.Refused(id, fault):
            transactions.note_refused(buyer, id, fault)
        case m.Fetched():
            fetching.note_fetched(buyer, event)
        case m.Checked():
            results.judge(buyer, event)
        case m.AccusationReady(action):
            settling.accuse(buyer, action)
        case m.OutputRefused(job):
            settling.demand(buyer, job)
        case m.EvidenceShown(job):
            buyer.track(job).shown_s = buyer.now_s
        case m.Passed():
            trials.note_passed(buyer, event)
        case m.Failed(effect, fault):
            _note_failure(buyer, effect, fault)
        case _:
            assert_never(event)


def _begin_turn(buyer: Buyer) -> None:
    if not buyer.has_begun:
        buyer.has_begun = True
        results.resume(buyer)
    if not buyer.has_failed:
        buyer.failing_s = math.inf
    for trial in buyer.trials:  # After a failure, another node may answer.
        trial.may_lack_inputs |= buyer.has_failed
    buyer.has_failed, buyer.series = False, None
    following.look(buyer)


def _see(buyer: Buyer, seen: m.Seen) -> None:
    """Sending comes last, so that no refusal keeps a paid result from being collected."""
    transactions.note_outcomes(buyer, seen)
    following.follow(buyer, seen)
    trials.follow(buyer, seen)
    fetching.fetch_more(buyer)
    results.check_more(buyer)
    if buyer.goal is Goal.BUY:
        transactions.send_again(buyer)
        if buyer.terms.confidential:
            settling.settle(buyer)
        ordering.order_more(buyer)


def _note_failure(buyer: Buyer, effect: m.Effect, fault: AiosError) -> None:
    match effect:
        case m.Fetch(order) if isinstance(fault, Unavailable):
            fetching.note_unfetched(buyer, order.job, fault)
        case m.ShowEvidence():
            pass  # The next turn tries again.
        case m.Check():
            buyer.finish(fault)
        case _ if isinstance(fault, Unavailable) and buyer.goal is Goal.BUY:
            _bear(buyer, fault)
        case m.ReadMarket() | m.Upload() if isinstance(fault, Invalid):
            buyer.give_up(fault)
        case m.Sign() if isinstance(fault, Invalid):
            transactions.withhold(buyer, effect, fault)
        case m.PrepareAccusation(order) if isinstance(fault, Invalid):
            settling.count_failure(buyer, order.job, fault, is_payment=False)
        case _:
            buyer.finish(fault)


def _bear(buyer: Buyer, fault: Unavailable) -> None:
    """Wait for a limit as long as it takes, and for a node that fails until `PATIENCE_S`."""
    if buyer.excuses(fault):
        return
    if buyer.trials and buyer.failing_s == math.inf:
        buyer.tell(f"trying again: {fault.message}")
    buyer.has_failed, buyer.failing_s = True, min(buyer.failing_s, buyer.now_s)
    if buyer.now_s >= buyer.failing_s + PATIENCE_S:
        buyer.finish(fault)
