"""ATTEST: the panel members publish their results. If enough agree, the round is settled.

A member that has sealed a result must publish this one. Others may also attest, so that a round
settles although some members were late.
"""

from dataclasses import replace

from p2p_aios.codec.cid import is_cid
from p2p_aios.errors import Invalid
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.learning.agreement import agree, is_wrong, median_result
from p2p_aios.ledger.learning.debts import read_debts
from p2p_aios.ledger.learning.ending import (
    close_round,
    end_unfit,
    find_round,
    put_round,
    with_payments,
)
from p2p_aios.ledger.learning.panel import check_member, is_agreed, panel_weights, record_wrong
from p2p_aios.ledger.learning.payment import pay_impacts
from p2p_aios.ledger.learning.phases import Cause, change_phase
from p2p_aios.ledger.learning.records import LearningRound, LearningTask, PanelMember, RoundPhase
from p2p_aios.ledger.learning.tasks import end_round
from p2p_aios.ledger.scores.scoring import credit_work
from p2p_aios.ledger.state import State
from p2p_aios.types.contribution import Kind
from p2p_aios.types.fairness import are_sound
from p2p_aios.types.learning import UNFIT, AttestRound, RoundResult, Score, result_seal
from p2p_aios.types.learning_events import RoundSettled
from p2p_aios.units import Address, Hash, mul_div_floor

_CLOSED = (RoundPhase.SETTLED, RoundPhase.VOIDED)


def check_attestation(
    state: State, chain_id: Hash, sender: Address, action: AttestRound
) -> tuple[LearningTask, LearningRound]:
    """Raises Invalid: `unknown_task`, `unknown_round`, `round_not_attesting`, `not_on_panel`,
    `already_attested`, `seal_mismatch`, `attestation_malformed`, `cid_malformed`."""
    task, learning_round = find_round(state, action.task, action.round)
    was_judged = learning_round.phase in _CLOSED and learning_round.is_judgeable
    if learning_round.phase is not RoundPhase.ATTEST and not was_judged:
        raise Invalid("round_not_attesting", f"the round is in {learning_round.phase.name}")
    check_member(state, learning_round, sender)
    member = learning_round.member(sender)
    if member.has_attested:
        raise Invalid("already_attested", "the sender has already attested this round")
    _check_result(task, learning_round, action.result)
    found = result_seal(chain_id, action.task, action.round, sender, action.result, action.salt)
    if member.seal not in (None, found):
        raise Invalid("seal_mismatch", "result and salt do not match the sender's seal")
    return task, learning_round


def attest_round(env: Environment, sender: Address, action: AttestRound) -> None:
    """Record the sender's result. A quorum of results that agree settles the round.

    After the round has closed, the results of late members are still judged. Raises Invalid as
    `check_attestation`.
    """
    state = env.state
    task, learning_round = check_attestation(state, env.context.chain_id, sender, action)
    model, settled = task.spec.model, learning_round.settled
    member = replace(learning_round.member(sender), has_attested=True)
    if learning_round.phase in _CLOSED:
        put_round(state, learning_round.with_member(member))
        if settled is not None:
            _judge(env, task, learning_round, replace(member, result=action.result), settled)
        return
    attested = learning_round.with_member(replace(member, result=action.result))
    weights = panel_weights(state, attested)
    agreeing = [
        each
        for each in attested.members
        if each.result is not None and agree(model, each.result, action.result)
    ]
    if is_agreed(weights, [each.validator for each in agreeing]):
        _settle(env, task, attested, median_result(weights, agreeing))
    else:
        put_round(state, attested)


def _check_result(task: LearningTask, learning_round: LearningRound, result: RoundResult) -> None:
    if not is_cid(result.aggregate):
        raise Invalid("cid_malformed", "the aggregate is not a raw or dag-cbor sha2-256 CIDv1")
    if result.score == UNFIT:
        if result != RoundResult(learning_round.base, UNFIT, (), 0):
            raise Invalid("attestation_malformed", "if a task is unfit, keep the base")
    elif not len(result.impacts) == len(result.reasons) == len(learning_round.accepted):
        raise Invalid(
            "attestation_malformed", "there must be one impact and reason for each used update"
        )
    elif task.spec.masking is not None and min(result.impacts) < 0:
        raise Invalid("attestation_malformed", "nobody knows whose harm is in a masked sum")
    elif not are_sound(task.spec.fairness, result.tallies):
        raise Invalid("attestation_malformed", "no rows can give these counts for the groups")


def _settle(
    env: Environment, task: LearningTask, learning_round: LearningRound, result: RoundResult
) -> None:
    """Judge the attestations, pay the workers, and end the round."""
    for member in learning_round.members:
        if member.result is not None:
            _judge(env, task, learning_round, member, result)
    if result.score == UNFIT:
        end_unfit(env, task, learning_round)
        return
    workers = tuple(seat.worker for seat in learning_round.accepted)
    debts = read_debts(env.state, task.id)
    paid_task, payments, pash = pay_impacts(env, task, workers, result)
    env.events.append(RoundSettled(task.id, task.round, result, workers, payments, pash))
    seats = with_payments(learning_round, dict(zip(workers, payments, strict=True)), debts)
    close_round(env, change_phase(learning_round, Cause.AGREED, seats=seats, settled=result))
    advanced = replace(paid_task, score=result.score, settled=task.round)
    if task.best_score is None or _is_better(result.score, task.best_score):
        advanced = replace(advanced, best=result.aggregate, best_score=result.score)
        if task.version > 1:
            advanced = replace(
                advanced,
                best_round=task.round,
                best_metrics=result.metrics,
                best_tallies=result.tallies,
            )
    end_round(env, advanced, result.aggregate)


def _judge(
    env: Environment,
    task: LearningTask,
    learning_round: LearningRound,
    member: PanelMember,
    settled: RoundResult,
) -> None:
    """Pay a member for the right result, also a late one, or remark a wrong one.

    Only those are paid who had sealed it before any result was public. Their parts of the price
    follow from the weight, so that nobody earns more by dividing it among validators.
    """
    assert member.result is not None
    if is_wrong(task.spec.model, member.result, settled):
        record_wrong(env, learning_round, member.validator, "attestation_wrong")
    elif member.is_independent and agree(task.spec.model, member.result, settled):
        weights = panel_weights(env.state, learning_round)
        whole = sum(weights.values())
        amount = mul_div_floor(task.round_price, weights[member.validator], whole)
        credit_work(env, member.validator, Kind.DECISIONS, amount)


def _is_better(score: Score, other: Score) -> bool:
    """Whether the loss per row is lower."""
    return score.loss * other.rows < other.loss * score.rows
