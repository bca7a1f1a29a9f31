"""The committee decides which outcome of a part passes, and so who is paid and who is struck.

Members repeat a part that is disputed or drawn. Of any other, they only fetch the state. As for
batches, their reports are neither sealed, paid nor punished.
"""

from collections import Counter
from collections.abc import Mapping
from dataclasses import replace
from typing import Final

from p2p_aios.errors import Invalid
from p2p_aios.ledger.compute.audits import AUDITED_ONE_OF, LOADING_BLOCKS
from p2p_aios.ledger.compute.reports import weights_of
from p2p_aios.ledger.compute.trainings.orders import change_status, end_training, queue_part
from p2p_aios.ledger.compute.trainings.records import (
    PASSED_PARTS,
    TRAINING_AUDITS,
    TRAININGS,
    PartReport,
    PassedPart,
    TrainingAudit,
    TrainingJob,
    TrainingStatus,
    follows_version_5,
    part_key,
)
from p2p_aios.ledger.compute.trainings.seals import check_outcome, sealers_of
from p2p_aios.ledger.compute.trainings.seats import unseat
from p2p_aios.ledger.compute.trainings.waiting import Patience
from p2p_aios.ledger.compute.verdicts import punish_worker
from p2p_aios.ledger.draw import draw_number, draw_seed
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.money.accounts import credit
from p2p_aios.ledger.registry.records import CHAIN
from p2p_aios.ledger.state import State
from p2p_aios.types.committee import is_quorum
from p2p_aios.types.trainings import PartAuditOpened, PartOutcome, PartPassed, ReportPart, trail_of
from p2p_aios.units import Address, Amount, Height

AUDIT_TRIES_MAX: Final = 3
REPORTING_BLOCKS: Final = 16
"""So long an audit stays after it has opened, even if it cannot decide any more. A new one makes
the reports void that are under way, and their senders' next transactions wait behind the gap."""


def advance_audit(env: Environment, training: TrainingJob, patience: Patience) -> None:
    """Open or renew the audit of a part that has both seals, at the start of a block."""
    height = env.context.height
    if _needs_new_audit(env.state, training):
        is_auditing = training.status is TrainingStatus.AUDITING
        if not is_auditing or height > training.since + REPORTING_BLOCKS:
            _open_audit(env, _disputed(training))
    elif training.status is TrainingStatus.REVEALED:
        _open_audit(env, training)
    elif training.status is TrainingStatus.SEALED:
        if height > patience.for_reveal(training):
            _open_audit(env, _disputed(training))
    elif height > (audit := env.state.require(TRAINING_AUDITS, training.id)).deadline:
        _try_again(env, training, audit)


def check_part_report(state: State, sender: Address, action: ReportPart) -> TrainingAudit:
    """Raises Invalid: `unknown_audit`, `not_on_panel`, `already_reported`, `cid_malformed`."""
    audit = state.get(TRAINING_AUDITS, action.training)
    if audit is None or audit.number != action.audit:
        raise Invalid("unknown_audit", "this is not the newest audit of a training")
    if sender not in weights_of(state, audit.panel):
        raise Invalid("not_on_panel", "the sender is not in the committee that audits this part")
    if audit.has_report(sender):
        raise Invalid("already_reported", "the sender has already reported on this part")
    if action.outcome is not None:
        check_outcome(action.outcome)
    return audit


def report_part(env: Environment, sender: Address, action: ReportPart) -> None:
    """Count a member's report, which may end the audit. Raises as `check_part_report`."""
    audit = check_part_report(env.state, sender, action)
    training = env.state.require(TRAININGS, action.training)
    counts = action.is_repeated or action.outcome == training.agreed
    report = PartReport(sender, action.outcome if counts else None, action.is_repeated)
    audit = replace(audit, reports=(*audit.reports, report))
    env.state.put(TRAINING_AUDITS, training.id, audit)
    if training.status is TrainingStatus.AUDITING and not _needs_new_audit(env.state, training):
        _decide(env, training, audit, weights_of(env.state, audit.panel))


def _needs_new_audit(state: State, training: TrainingJob) -> bool:
    """Whether a sealer has lost its bond, and members are not yet asked to repeat the part."""
    if not training.has_struck_seat:
        return False
    is_auditing = training.status is TrainingStatus.AUDITING
    return not (is_auditing and state.require(TRAINING_AUDITS, training.id).must_repeat)


def _decide(
    env: Environment, training: TrainingJob, audit: TrainingAudit, weights: Mapping[Address, int]
) -> None:
    """End the audit if an outcome has a quorum, or if none can get one."""
    total = silent = sum(weights.values())
    reported: Counter[PartOutcome] = Counter()
    repeated: Counter[PartOutcome] = Counter()
    for report in audit.reports:
        weight = weights[report.validator]
        silent -= weight
        if report.outcome is not None:
            reported[report.outcome] += weight
            repeated[report.outcome] += weight if report.is_repeated else 0
    if audit.must_repeat and follows_version_5(env.state):
        reported = repeated
    for outcome, weight in reported.items():
        if is_quorum(weight, total):
            _pass_part(env, training, outcome, is_quorum(repeated[outcome], total))
            return
    if not is_quorum(max(reported.values(), default=0) + silent, total):
        _try_again(env, training, audit)


def _open_audit(env: Environment, training: TrainingJob, tries: int = 1) -> None:
    state = env.state
    last = state.get(TRAINING_AUDITS, training.id)
    seed = draw_seed("training-audit", state.require(CHAIN).mix, training.id)
    audit = TrainingAudit(
        number=0 if last is None else last.number + 1,
        panel=env.context.epoch,
        deadline=Height(env.context.height + LOADING_BLOCKS + 2 * training.order.window_blocks),
        must_repeat=training.is_disputed or draw_number(seed, AUDITED_ONE_OF) == 0,
        tries=tries,
    )
    state.put(TRAINING_AUDITS, training.id, audit)
    change_status(env, training, TrainingStatus.AUDITING)
    env.events.append(PartAuditOpened(training.id, training.part, audit.must_repeat))


def _try_again(env: Environment, training: TrainingJob, audit: TrainingAudit) -> None:
    """The seals stay. New workers would cost the training its honest one."""
    if audit.tries < AUDIT_TRIES_MAX:
        _open_audit(env, _disputed(training), audit.tries + 1)
    else:
        end_training(env, training, "audit_undecided")


def _disputed(training: TrainingJob) -> TrainingJob:
    return replace(training, agreed=None, is_disputed=True)


def _pass_part(
    env: Environment, training: TrainingJob, outcome: PartOutcome, is_repeated: bool
) -> None:
    id, part, payment = training.id, training.part, training.order.payment
    right = sealers_of(env.context.chain_id, training, outcome)
    for seat in training.seats:
        if seat.worker in right:
            credit(env.state, seat.worker, payment)
        else:
            punish_worker(env, id, seat.worker)
            training = unseat(env, training, seat)
    env.state.put(PASSED_PARTS, part_key(id, part), PassedPart(outcome.state, right, is_repeated))
    env.events.append(PartPassed(id, part, outcome.state, right, payment))
    training = replace(
        training,
        escrow=Amount(training.escrow - payment * len(right)),
        paid=Amount(training.paid + payment * len(right)),
        part=part + 1,
        state=outcome.state,
        trail=trail_of([outcome.state], training.trail),
        agreed=None,
        is_disputed=False,
    )
    if outcome.is_last or training.part == training.order.work.parts:
        end_training(env, training, None)
    else:
        queue_part(env, training)
