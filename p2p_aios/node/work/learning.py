"""The duties of contributors in learning rounds: train, mask, reveal updates and test rows."""

from collections.abc import Iterator
from functools import partial
from typing import Final, Protocol

import trio

from p2p_aios.errors import Unavailable
from p2p_aios.ledger.learning.records import (
    ROUNDS,
    LearningRound,
    LearningTask,
    round_key,
)
from p2p_aios.ledger.lookup import list_running_rounds, read_round, read_task
from p2p_aios.ledger.state import StateReader
from p2p_aios.node.work.gateway import CALL_S, Inputs
from p2p_aios.node.work.kinds import DutyKind, Source, Tools
from p2p_aios.node.work.worker_duties import (
    ExamineDuty,
    MaskDuty,
    RevealDuty,
    TrainDuty,
    find_examiners,
    find_mask_steps,
    find_reveals,
    find_training,
    order_mask_step,
    order_training,
    training_inputs,
)
from p2p_aios.rpc.chain.history import prove_state
from p2p_aios.types.gateway import Terms
from p2p_aios.types.learning import Round, TaskId
from p2p_aios.types.learning_work import RevealRound, RevealSlice
from p2p_aios.types.proof import StateProof
from p2p_aios.units import Hash


async def _train(tools: Tools, duty: TrainDuty) -> Hash:
    task, round_ = await read_both(tools, duty)
    named = training_inputs(task.spec, round_.base)
    for cid, bytes_max in named:
        await tools.blobs.hold(cid, bytes_max)
    proof = await trio.to_thread.run_sync(_prove_round, tools, duty)
    order = partial(order_training, duty, task.spec, round_.base, proof)
    inputs = Inputs(tuple(cid for cid, _ in named), tools.blobs.fetch)
    return await tools.contributors.work(duty.worker, order, inputs)


def _prove_round(tools: Tools, duty: TrainDuty | MaskDuty) -> StateProof:
    """Contributors believe no order without a proof. All of them would ask for it at once."""
    height = tools.chain.tip.height
    with tools.chain.snapshot() as snapshot:
        return prove_state(snapshot, ROUNDS.prefix + round_key(duty.task, duty.round), height)


async def _reveal(tools: Tools, duty: RevealDuty) -> Hash:
    _, round_ = await read_both(tools, duty)

    def order(terms: Terms) -> RevealRound:
        return RevealRound(duty.worker, terms, duty.task, duty.round, round_.base)

    return await tools.contributors.sign(duty.worker, order)


async def _mask(tools: Tools, duty: MaskDuty) -> Hash:
    proof = await trio.to_thread.run_sync(_prove_round, tools, duty)
    order = partial(order_mask_step, duty, proof)
    return await tools.contributors.sign(duty.worker, order, timeout_s=CALL_S)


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
TRAIN: Final = DutyKind(
    TrainDuty, "train", OPEN_ROUNDS, lambda seen: find_training(seen.record), _train
)
REVEAL: Final = DutyKind(
    RevealDuty, "reveal", OPEN_ROUNDS, lambda seen: find_reveals(seen.record), _reveal
)
MASK: Final = DutyKind(
    MaskDuty, "mask", OPEN_ROUNDS, lambda seen: find_mask_steps(seen.record), _mask
)
EXAMINE: Final = DutyKind(
    ExamineDuty, "examine", OPEN_ROUNDS, lambda seen: find_examiners(seen.record), _examine
)
