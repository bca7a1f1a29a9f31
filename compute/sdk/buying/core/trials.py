"""The policy of a public training: one order for each trial, which the chain takes part by part.

A run orders each trial at most once, so it never costs more than its quote. It does not order a
refunded trial again by itself: each new draw is another chance for one owner to get both seats.
"""

from typing import Any, Final

from compute.sdk.buying.core.messages import (
    CollectStates,
    Outcome,
    Passed,
    Restore,
    Seen,
    Signed,
    Tell,
    Upload,
)
from compute.sdk.buying.core.state import OPEN_MAX, BoughtTrial, Buyer, Series
from compute.sdk.buying.outcomes import (
    FULL_QUEUE,
    describe_decline,
    describe_wait,
    explain_refund,
    lacks_inputs,
    name_trial,
)
from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import Invalid, require
from p2p_aios.ledger.compute.trainings.records import TRAININGS_OPEN_MAX, TrainingJob
from p2p_aios.progress import ProgressEvent
from p2p_aios.types.trainings import SubmitTraining
from p2p_aios.units import Amount, Hash

QUIET_S: Final = 20.0
"""A shorter wait is not told."""


def list_due(buyer: Buyer) -> list[int]:
    """List the trials that can be ordered now. One that was cancelled must end first."""
    return [trial.number for trial in buyer.trials if _is_due(buyer, trial)]


def choose_orders(buyer: Buyer, series: Series) -> list[Upload]:
    """Choose the next trial, if node and chain have a place for it."""
    pending = len(buyer.book.pending)
    if not series.numbers or pending >= OPEN_MAX:
        return []
    if require(series.market, "it is read").open_trainings + pending >= TRAININGS_OPEN_MAX:
        buyer.pause(FULL_QUEUE)  # The order might fail in its block, and cost its fee.
        return []
    trial = buyer.trials[series.numbers.popleft()]
    return [Upload(trial.number, trial.order)] if trial.order else []


def admit(buyer: Buyer, signed: Signed) -> bool:
    """Enter the signed order of a trial. False if it is no longer due."""
    book, trial = buyer.book, buyer.trials[signed.sign.number]
    if not _is_due(buyer, trial):
        return False
    book.change_part(trial.number, job=trial.id, signed=signed.raw)
    book.pending[signed.id], trial.may_lack_inputs = book.parts[trial.number], False
    return True


def decide(buyer: Buyer, id: Hash, outcome: Outcome) -> None:
    """Count the fee of a decided transaction. An order that has failed in a block ends the run."""
    book, entry = buyer.book, buyer.book.pending.pop(id)
    trial, body = next(it for it in buyer.trials if it.id == entry.job), entry.read_signed()
    fees = Amount(book.parts[trial.number].fees + (body.fee if outcome.is_included else 0))
    book.change_part(trial.number, signed=b"", fees=fees)
    if outcome.is_included and trial.order and isinstance(body.action, SubmitTraining):
        trial.is_included = True
        if outcome.failure:
            buyer.finish(outcome.failure)


def follow(buyer: Buyer, seen: Seen) -> None:
    """Take in what the chain shows of the trials, and ask for their new states."""
    for trial in buyer.trials:
        before, training = trial.training, seen.trainings.get(trial.id)
        if trial.is_over:
            continue
        if training is None or (before and training.since < before.since):
            _tell_wait(buyer, trial, "waits for a block with its order")  # or this node is behind
            continue
        trial.training = training
        if before is None or training.submitted != before.submitted:
            trial.order, trial.declined, before = None, [], None
            _tell(buyer, trial, "ordered", f"ordered as {trial.id.hex()}")
        if trial.has_passed:
            trial.order = None
        _tell_of_workers(buyer, trial, before, training)
        for decline in (declines := seen.declined.get(trial.id, ())[len(trial.declined) :]):
            trial.declined.append(decline)
            worker, reason = format_address(decline.worker), decline.reason.name.lower()
            text = describe_decline(decline, "its seat")
            _tell(buyer, trial, "declined", text, worker=worker, reason=reason)
        trial.may_lack_inputs |= lacks_inputs(declines)
        if parts := range(len(trial.passed), training.part):
            buyer.effects.append(CollectStates(trial.number, trial.id, parts))
        _tell_wait(buyer, trial, describe_wait(training))


def note_passed(buyer: Buyer, passed: Passed) -> None:
    """Count the parts whose states the journal now has."""
    trial = buyer.trials[passed.number]
    if passed.first == len(trial.passed):
        trial.passed += passed.parts[: trial.paid_parts - passed.first]
        buyer.pause_blocks = 1


def restore_inputs(buyer: Buyer) -> None:
    """Give the node what it may lack of the inputs of the ordered trials."""
    for trial in buyer.trials:
        is_ordered = trial.is_open or buyer.book.parts[trial.number].signed
        if trial.may_lack_inputs and is_ordered and not buyer.is_waiting:
            buyer.effects.append(Restore(trial.id, trial.number, None))


def explain_end(buyer: Buyer) -> Invalid | None:
    """Say why a trial has not passed, after all have ended. None if there is no such trial."""
    for trial in buyer.trials:
        if not trial.has_passed:
            name = f"trial {trial.number + 1}" if len(buyer.trials) > 1 else "the training"
            ended = require(trial.training, "it has ended")
            return explain_refund(ended, name, buyer.tariff.params, trial.declined)
    return None


def cancelled() -> Invalid:
    """End a run whose training somebody cancels."""
    return Invalid("job_cancelled", "the training was cancelled")


def _is_due(buyer: Buyer, trial: BoughtTrial) -> bool:
    is_under_way = trial.is_open or trial.is_included or buyer.book.parts[trial.number].signed
    return trial.order is not None and not is_under_way


def _tell_of_workers(
    buyer: Buyer, trial: BoughtTrial, before: TrainingJob | None, training: TrainingJob
) -> None:
    for worker in map(format_address, training.missed[len(before.missed) if before else 0 :]):
        text = f"{worker} was late or has left, and loses its seat"
        _tell(buyer, trial, "replaced", text, worker=worker)
    caught = [it for it in training.struck if it not in buyer.book.parts[trial.number].struck]
    buyer.book.strike(trial.number, caught)
    for worker in map(format_address, caught):
        text = f"{worker} was caught with a wrong result, and loses its bond and its seat"
        _tell(buyer, trial, "struck", text, worker=worker)


def _tell_wait(buyer: Buyer, trial: BoughtTrial, wait: str) -> None:
    if wait != trial.wait:
        trial.wait, trial.wait_s = wait, buyer.now_s
    if wait and trial.wait_s is not None and buyer.now_s >= trial.wait_s + QUIET_S:
        trial.wait_s = None
        _tell(buyer, trial, "waiting", wait)


def _tell(buyer: Buyer, trial: BoughtTrial, event: str, text: str, **figures: Any) -> None:
    news = ProgressEvent(event, text, figures)
    buyer.effects.append(Tell(name_trial(news, trial.number, len(buyer.trials), trial.id)))
