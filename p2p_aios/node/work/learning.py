"""The duties of contributors in learning rounds: train, reveal the update, reveal test rows."""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final, Protocol

import trio

from p2p_aios.errors import Unavailable
from p2p_aios.ledger.learning.records import (
    ROUNDS,
    LearningRound,
    LearningTask,
    RoundPhase,
    round_key,
)
from p2p_aios.ledger.lookup import list_running_rounds, read_round, read_task
from p2p_aios.ledger.state import StateReader
from p2p_aios.node.work.gateway import Inputs
from p2p_aios.node.work.kinds import DutyKind, Seen, Source, Tools
from p2p_aios.rpc.chain.history import prove_state
from p2p_aios.types.gateway import Terms
from p2p_aios.types.learning import Round, TaskId, is_plain_training, task_documents
from p2p_aios.types.learning_work import RevealRound, RevealSlice, TrainRound
from p2p_aios.types.model import DOCUMENT_BYTES_MAX
from p2p_aios.types.proof import StateProof
from p2p_aios.types.workload import update_bytes_max
from p2p_aios.units import Address, Hash


@dataclass(frozen=True, slots=True)
class TrainDuty:
    """Have a contributor train and commit."""

    task: TaskId
    round: Round
    worker: Address


@dataclass(frozen=True, slots=True)
class RevealDuty:
    """Have a contributor reveal the update that it committed to."""

    task: TaskId
    round: Round
    worker: Address


@dataclass(frozen=True, slots=True)
class ExamineDuty:
    """Have an examiner reveal its test rows."""

    task: TaskId
    round: Round
    worker: Address


def _find_training(seen: Seen[LearningRound]) -> list[TrainDuty]:
    found = seen.record
    if found.phase is not RoundPhase.COMMIT:
        return []
    idle = (seat.worker for seat in found.seats if seat.is_awaited)
    return [TrainDuty(found.task, found.number, worker) for worker in idle]


def _find_reveals(seen: Seen[LearningRound]) -> list[RevealDuty]:
    found = seen.record
    if found.phase is not RoundPhase.REVEAL:
        return []
    hidden = (s.worker for s in found.seats if s.commitment is not None and s.update is None)
    return [RevealDuty(found.task, found.number, worker) for worker in hidden]


def _find_examiners(seen: Seen[LearningRound]) -> list[ExamineDuty]:
    found = seen.record
    if found.phase is not RoundPhase.REVEAL:
        return []
    hidden = (seat.owner for seat in found.rows if seat.rows is None)
    return [ExamineDuty(found.task, found.number, owner) for owner in hidden]


async def _train(tools: Tools, duty: TrainDuty) -> Hash:
    task, round_ = await read_both(tools, duty)
    spec, base = task.spec, round_.base
    await tools.blobs.hold(base, update_bytes_max(spec.model))
    documents = task_documents(spec)
    for cid in documents:
        await tools.blobs.hold(cid, DOCUMENT_BYTES_MAX)
    proof = await trio.to_thread.run_sync(_prove_round, tools, duty)

    def order(terms: Terms) -> TrainRound:
        return TrainRound(
            worker=duty.worker,
            terms=terms,
            task=duty.task,
            round=duty.round,
            model=spec.model,
            plan=spec.plan,
            update_limit=spec.update_limit,
            base=base,
            momentum=spec.momentum,
            proof=proof,
            specification=None if is_plain_training(spec) else spec,
        )

    inputs = Inputs((base, *documents), tools.blobs.fetch)
    return await tools.contributors.work(duty.worker, order, inputs)


def _prove_round(tools: Tools, duty: TrainDuty) -> StateProof:
    """Contributors believe no order without a proof. All of them would ask for it at once."""
    height = tools.chain.tip.height
    with tools.chain.snapshot() as snapshot:
        return prove_state(snapshot, ROUNDS.prefix + round_key(duty.task, duty.round), height)


async def _reveal(tools: Tools, duty: RevealDuty) -> Hash:
    _, round_ = await read_both(tools, duty)

    def order(terms: Terms) -> RevealRound:
        return RevealRound(duty.worker, terms, duty.task, duty.round, round_.base)

    return await tools.contributors.sign(duty.worker, order)


async def _examine(tools: Tools, duty: ExamineDuty) -> Hash:
    def order(terms: Terms) -> RevealSlice:
        return RevealSlice(duty.worker, terms, duty.task, duty.round)

    return await tools.contributors.sign(duty.worker, order)


class OfRound(Protocol):
    """A duty of a learning round."""

    @property
    def task(self) -> TaskId: ...

    @property
    def round(self) -> Round: ...


async def read_both(tools: Tools, duty: OfRound) -> tuple[LearningTask, LearningRound]:
    """Read in a thread: hundreds of rounds may fall due in one block."""

    def read() -> tuple[LearningTask | None, LearningRound | None]:
        with tools.chain.state() as state:
            return read_task(state, duty.task), read_round(state, duty.task, duty.round)

    task, round_ = await trio.to_thread.run_sync(read)
    if task is None or round_ is None:
        raise Unavailable("unknown_round", "the round is gone")
    return task, round_


def _list_rounds(state: StateReader) -> Iterator[tuple[bytes, LearningRound]]:
    for found in list_running_rounds(state):
        yield round_key(found.task, found.number), found


OPEN_ROUNDS: Final = Source(ROUNDS, _list_rounds)
TRAIN: Final = DutyKind(TrainDuty, "train", OPEN_ROUNDS, _find_training, _train)
REVEAL: Final = DutyKind(RevealDuty, "reveal", OPEN_ROUNDS, _find_reveals, _reveal)
EXAMINE: Final = DutyKind(ExamineDuty, "examine", OPEN_ROUNDS, _find_examiners, _examine)
