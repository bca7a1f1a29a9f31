"""The duties of a panel member: inspect the updates of a round, seal its result, and publish it."""

import logging
from dataclasses import dataclass, replace
from typing import ClassVar, Final

import trio

from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.ledger.learning.mask_groups import masks_of
from p2p_aios.ledger.learning.panel import panel_weights
from p2p_aios.ledger.learning.records import LearningRound, LearningTask, RoundPhase
from p2p_aios.ledger.lookup import read_round
from p2p_aios.ledger.state import State, StateReader
from p2p_aios.node.work.gateway import CALL_S, Inputs
from p2p_aios.node.work.kinds import DutyKind, Seen, Tools, seal_salt
from p2p_aios.node.work.learning import OPEN_ROUNDS, read_both
from p2p_aios.node.work.revealed import fetch_revealed, find_blob, find_blobs
from p2p_aios.types.fairness import columns_of
from p2p_aios.types.learning import (
    UNFIT,
    AttestRound,
    InspectUpdates,
    Round,
    RoundResult,
    SealResult,
    TaskId,
    result_seal,
    task_documents,
)
from p2p_aios.types.learning_work import (
    EarlierWork,
    Inspected,
    InspectRound,
    Judged,
    JudgeRound,
    RowSlice,
    inspected_blobs,
    judged_blobs,
)
from p2p_aios.types.model import DOCUMENT_BYTES_MAX, pretrained_of
from p2p_aios.types.workload import (
    compared_rounds,
    inspection_work,
    round_work,
    shard_bytes_max,
    update_bytes_max,
)
from p2p_aios.units import Amount, Cid, Hash

FREE: Final = Amount(0)
"""The panel's transactions need no fee."""
SEARCH_S_MIN: Final = 2.0
"""How long a member looks for updates at least, also if it begins late."""
log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class InspectDuty:
    """Fetch the revealed updates, and say which ones can be used."""

    task: TaskId
    round: Round
    worker: ClassVar[None] = None


@dataclass(frozen=True, slots=True)
class SealDuty:
    """Calculate the result, and publish its hash."""

    task: TaskId
    round: Round
    worker: ClassVar[None] = None


@dataclass(frozen=True, slots=True)
class AttestDuty:
    """Publish the result."""

    task: TaskId
    round: Round
    worker: ClassVar[None] = None


def _is_member(seen: Seen[LearningRound]) -> bool:
    return seen.validator in panel_weights(State(seen.state), seen.record)


def _find_inspection(seen: Seen[LearningRound]) -> list[InspectDuty]:
    found = seen.record
    is_due = found.phase is RoundPhase.INSPECT and not found.member(seen.validator).has_inspected
    return [InspectDuty(found.task, found.number)] if is_due and _is_member(seen) else []


def _find_seal(seen: Seen[LearningRound]) -> list[SealDuty]:
    found = seen.record
    is_open = found.phase is RoundPhase.SEAL and found.is_judgeable
    is_due = is_open and found.member(seen.validator).seal is None
    return [SealDuty(found.task, found.number)] if is_due and _is_member(seen) else []


def _find_attestation(seen: Seen[LearningRound]) -> list[AttestDuty]:
    found = seen.record
    is_due = found.phase is RoundPhase.ATTEST and not found.member(seen.validator).has_attested
    return [AttestDuty(found.task, found.number)] if is_due and _is_member(seen) else []


async def _inspect(tools: Tools, duty: InspectDuty) -> Hash:
    tools.calculator.prepare()
    task, round_ = await read_both(tools, duty)
    spec, limit = task.spec, update_bytes_max(task.spec.model)
    named = [(seat.update, limit) for seat in round_.revealed]
    named += [
        (seat.rows, shard_bytes_max(spec.model, seat.size, spec.fairness))
        for seat in round_.shown_rows
    ]
    gives_up_at = _end_of_search(tools, round_.deadline - spec.attest_blocks // 4)
    with trio.move_on_at(gives_up_at):
        await fetch_revealed(tools, round_)
    wanted = [(cid, most) for cid, most in named if cid is not None]
    found = await find_blobs(tools, wanted, gives_up_at)
    is_early = tools.chain.tip.height + spec.attest_blocks // 2 < round_.deadline
    if None in found and is_early:
        raise Unavailable("blob_absent", "nobody serves an update yet", Trait.UNSERVED)
    updates, rows = found[: len(round_.revealed)], found[len(round_.revealed) :]
    sizes = [seat.size for seat in round_.shown_rows]
    slices = tuple(map(RowSlice, rows, sizes))
    columns, is_masked = columns_of(spec.fairness), spec.masking is not None
    request = InspectRound(
        spec.model, spec.update_limit, tuple(updates), slices, columns, is_masked
    )
    async with tools.slots.take(task.submitter, inspection_work(spec)):
        inputs = Inputs(inspected_blobs(request), tools.blobs.fetch)
        inspected = await tools.calculator.ask(request, Inspected, inputs)
    action = InspectUpdates(duty.task, duty.round, inspected.answer.verdicts)
    return await tools.transactions.submit_own(tools.key, action, FREE)


def _end_of_search(tools: Tools, height: int) -> float:
    """When the panel has to stop looking for updates, in the seconds of `trio.current_time`.

    The node of a contributor may be frozen. If all members waited for it until the window is over,
    nobody would be paid for the round.
    """
    blocks = height - tools.chain.tip.height
    seconds = blocks * tools.chain.params.block_interval_ms / 1000
    return trio.current_time() + max(SEARCH_S_MIN, seconds)


async def _seal(tools: Tools, duty: SealDuty) -> Hash:
    result = await _judge(tools, duty)
    tools.results.keep((duty.task, duty.round), result)
    chain_id, validator = tools.chain.chain_id, tools.key.address
    salt = _salt(tools, duty)
    seal = result_seal(chain_id, duty.task, duty.round, validator, result, salt)
    action = SealResult(duty.task, duty.round, seal)
    return await tools.transactions.submit_own(tools.key, action, FREE)


async def _attest(tools: Tools, duty: AttestDuty) -> Hash:
    # After a restart, the result must be calculated again. It is the same.
    result = tools.results.find((duty.task, duty.round)) or await _judge(tools, duty)
    action = AttestRound(duty.task, duty.round, result, _salt(tools, duty))
    return await tools.transactions.submit_own(tools.key, action, FREE)


def _salt(tools: Tools, duty: SealDuty | AttestDuty) -> Hash:
    subject = duty.task + duty.round.to_bytes(8, "big")
    return seal_salt(tools.key, tools.chain.chain_id, subject)


async def _judge(tools: Tools, duty: SealDuty | AttestDuty) -> RoundResult:
    """Calculate the result of a round.

    A wrong result harms the validator's reputation. So this raises Unavailable if a blob is missing
    that the panel must have. Only the base, the documents and the test shard can be missing by the
    submitter's fault.
    """
    task, round_ = await read_both(tools, duty)
    spec, limit = task.spec, update_bytes_max(task.spec.model)
    unfit = RoundResult(round_.base, UNFIT, (), 0)
    documents = task_documents(spec)
    named = {round_.base: limit} | dict.fromkeys(documents, DOCUMENT_BYTES_MAX)
    if spec.test_shard is not None:
        named[spec.test_shard] = shard_bytes_max(spec.model, spec.test_rows, spec.fairness)
    found = [await find_blob(tools, cid, bytes_max) for cid, bytes_max in named.items()]
    if None in found:
        if tools.chain.tip.height + spec.attest_blocks // 2 < round_.deadline:
            raise Unavailable(
                "blob_absent", "nobody serves the task's base or test shard yet", Trait.UNSERVED
            )
        return unfit
    request = replace(await _make_request(tools, task, round_), modules=tools.modules)
    timeout_s = CALL_S
    if pretrained_of(spec.model) is not None:
        # It may take minutes, and begin with a download. A second try would only run beside it.
        request = replace(request, bases=tools.bases)
        timeout_s += 2 * spec.attest_blocks * tools.chain.params.block_interval_ms / 1000
    models = [cid for cid in judged_blobs(request) if cid not in (*request.shards, *documents)]
    await tools.blobs.keep(models, limit)
    try:
        async with tools.slots.take(task.submitter, round_work(spec)):
            inputs = Inputs(judged_blobs(request), tools.blobs.fetch)
            judged = await tools.calculator.ask(request, Judged, inputs, timeout_s)
    except Invalid as fault:
        if not fault.has(Trait.UNFIT):
            raise
        log.warning("task=%s cannot be scored: %s", duty.task.hex()[:16], fault)
        return unfit
    (model,) = judged.blobs
    await tools.blobs.put(model)
    return judged.answer.result


async def _make_request(tools: Tools, task: LearningTask, round_: LearningRound) -> JudgeRound:
    def read() -> JudgeRound:
        with tools.chain.state() as state:
            return judge_request(state, task, round_)

    return await trio.to_thread.run_sync(read)


def judge_request(state: StateReader, task: LearningTask, round_: LearningRound) -> JudgeRound:
    """What the panel has to calculate for a round.

    Raises Unavailable(`round_not_yet`) before the updates are inspected.
    """
    if round_.seed is None or not round_.is_judgeable:
        raise Unavailable("round_not_yet", "the panel has not inspected the updates yet")
    earlier = None
    if round_.previous is not None:
        numbers = (round_.previous, *compared_rounds(round_.number)[1:])
        found = [read_round(state, task.id, number) for number in numbers]
        previous, *rounds = (each for each in found if each is not None)
        bases = tuple(dict.fromkeys(each.base for each in rounds))
        earlier = EarlierWork(bases, () if previous.step else _used_updates(previous))
    shards = tuple(seat.rows for seat in round_.accepted_rows if seat.rows is not None)
    if task.spec.test_shard is not None:
        shards = (task.spec.test_shard,)
    weights = tuple(seat.weight for seat in round_.accepted)
    return JudgeRound(
        task.spec,
        round_.base,
        _used_updates(round_),
        weights,
        shards,
        round_.seed,
        round_.best,
        earlier,
        version=task.version,
        masks=masks_of(task.id, round_.number, round_.seats),
    )


def _used_updates(round_: LearningRound) -> tuple[Cid, ...]:
    return tuple(seat.update for seat in round_.accepted if seat.update is not None)


INSPECT: Final = DutyKind(
    InspectDuty, "inspect", OPEN_ROUNDS, _find_inspection, _inspect, needs_gateway=False
)
SEAL: Final = DutyKind(SealDuty, "seal", OPEN_ROUNDS, _find_seal, _seal, needs_gateway=False)
ATTEST: Final = DutyKind(
    AttestDuty, "attest", OPEN_ROUNDS, _find_attestation, _attest, needs_gateway=False
)
