"""A real learning task on a chain in one process: some of its contributors are honest, others not.

Training, inspection and judgement are those of real contributors and validators.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from typing import Final

import numpy as np

from compute.exact.parameters import read_model, write_parameters
from compute.exact.quantize import Int32s
from compute.exact.shard import make_shard, write_shard
from compute.models.initial import initial_parameters
from compute.models.local_data import LocalData
from compute.training.local import train_update
from compute.verify.judge import inspect, judge
from compute.verify.rounds import panel_requests
from p2p_aios.codec.cid import cid_of
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.ledger.learning.queries import RoundView, view_round
from p2p_aios.ledger.learning.records import RoundPhase
from p2p_aios.ledger.lookup import read_round, read_task
from p2p_aios.solo.chain import Solo
from p2p_aios.types.aggregation import DEFAULT_AGGREGATION
from p2p_aios.types.datasets import DataUse
from p2p_aios.types.learning import (
    AttestRound,
    CommitUpdate,
    InspectUpdates,
    RevealUpdate,
    SealResult,
    SubmitTask,
    Verdict,
    result_seal,
    update_commitment,
)
from p2p_aios.types.learning_work import EarlierWork, inspected_blobs, judged_blobs
from p2p_aios.types.money import Transfer
from p2p_aios.types.workload import compared_rounds
from p2p_aios.units import AIOS, ZERO_HASH, Amount, Cid, Hash
from testnet.data.digits import load_digits_split
from testnet.data.partition import dirichlet_split
from tests.rpc.world import ALICE, TASK, register_worker

Update = Callable[["Lesson", Int32s, LocalData], Int32s | None]
"""From the base and the contributor's rows to its update. None if it does not reveal any."""


@dataclass
class Lesson:
    """Where the task is, and what a dishonest contributor can know."""

    round: int = 0
    published: list[Int32s] = field(default_factory=list)
    """Updates of the last round."""


def honest(lesson: Lesson, base: Int32s, data: LocalData) -> Int32s:
    return train_update(SPEC.model, SPEC.plan, base, data, bytes([lesson.round]))


def hostile(lesson: Lesson, base: Int32s, data: LocalData) -> Int32s:
    """It turns the model around."""
    return -2 * honest(lesson, base, data)


def copycat(lesson: Lesson, base: Int32s, _: LocalData) -> Int32s:
    """The first update that it can find, or nothing new."""
    return lesson.published[0] if lesson.published else np.zeros_like(base)


def sleeper(*_: object) -> None:
    """It commits to an update and never reveals it."""


def giant(_: Lesson, base: Int32s, __: LocalData) -> Int32s:
    """Beyond the limit of the task."""
    return np.full_like(base, SPEC.update_limit + 1)


CAST: Final[Sequence[Update]] = (honest, honest, honest, hostile, copycat, giant)
KEYS: Final = tuple(KeyPair.from_secret(bytes((100 + place,)) * 32) for place in range(len(CAST)))
SPEC: Final[SubmitTask] = replace(
    TASK,
    aggregation=DEFAULT_AGGREGATION,
    plan=replace(TASK.plan, epochs=4, batch=16, learning_rate=50_000_000),
    rounds=8,
    seats=len(CAST),
    updates_min=1,
)


async def open_lesson(solo: Solo, data: DataUse | None = None) -> Hash:
    """Submit the task, for the contributors of CAST. ALICE pays. data: what the task names."""
    _, test = load_digits_split()
    shard = solo.blobs.put(write_shard(make_shard(test.x, test.y)))
    base = solo.blobs.put(write_parameters(initial_parameters(SPEC.model, b"lesson")))
    await solo.act(*((ALICE, Transfer(key.address, Amount(50 * AIOS))) for key in KEYS))
    for key in KEYS:
        await register_worker(solo, key)
    spec = replace(SPEC, base=base, test_shard=shard, test_rows=len(test.y), data=data)
    (task,) = await solo.act((ALICE, spec))
    await solo.finalize()
    return task


async def teach(solo: Solo, task: Hash, lesson: Lesson, cast: Sequence[Update] = CAST) -> RoundView:
    """Play the next round of the task. Returns it."""
    number = lesson.round
    base = read_model(blob_of(solo, find_round(solo, task, number).base), SPEC.model)
    train, _ = load_digits_split()
    found = {
        key: act(lesson, base, LocalData(train.x[rows], train.y[rows]))
        for key, act, rows in zip(
            KEYS, cast, dirichlet_split(train.y, len(cast), 1.0, 1), strict=True
        )
    }
    shown = {key: update for key, update in found.items() if update is not None}
    cids = {key: solo.blobs.put(write_parameters(update)) for key, update in shown.items()}
    commits = [
        (key, commit(solo, task, number, key, cids.get(key, cid_of(b"nothing")))) for key in found
    ]
    await solo.act(*commits)
    await solo.act(
        *((key, RevealUpdate(task, number, cid, ZERO_HASH)) for key, cid in cids.items())
    )
    while find_round(solo, task, number).phase is RoundPhase.REVEAL:
        await solo.finalize()
    await examine(solo, task, number)
    await solo.finalize()  # this opens the next round
    lesson.round += 1
    lesson.published = list(shown.values())
    return find_round(solo, task, number)


async def examine(solo: Solo, task: Hash, number: int) -> None:
    """Do the work of the panel."""
    with solo.chain.state() as state:
        record = read_task(state, task)
    assert record is not None
    view = find_round(solo, task, number)
    earlier = None
    if view.previous is not None:
        bases = [find_round(solo, task, each).base for each in compared_rounds(number)[1:]]
        seats = find_round(solo, task, view.previous).seats
        used = [seat.update for seat in seats if seat.update and seat.verdict is Verdict.ACCEPTED]
        earlier = EarlierWork(tuple(dict.fromkeys(bases)), tuple(used))
    asked, _ = panel_requests(record.spec, replace(view, seed=ZERO_HASH), earlier, record.version)
    verdicts = inspect(asked, {cid: blob_of(solo, cid) for cid in inspected_blobs(asked)})
    await solo.act((solo.key, InspectUpdates(task, number, verdicts)))
    await solo.finalize()  # this opens SEAL
    view = find_round(solo, task, number)
    _, judging = panel_requests(record.spec, view, earlier, record.version)
    found = judge(judging, {cid: blob_of(solo, cid) for cid in judged_blobs(judging)})
    solo.blobs.put(found.model)
    where = (solo.chain.chain_id, task, number, solo.key.address)
    seal = result_seal(*where, found.result, ZERO_HASH)
    await solo.act((solo.key, SealResult(task, number, seal)))
    await solo.act((solo.key, AttestRound(task, number, found.result, ZERO_HASH)))


def commit(solo: Solo, task: Hash, number: int, key: KeyPair, update: Cid) -> CommitUpdate:
    base = find_round(solo, task, number).base
    chain = solo.chain.chain_id
    return CommitUpdate(
        task,
        number,
        update_commitment(chain, task, number, key.address, base, update, ZERO_HASH),
    )


def find_round(solo: Solo, task: Hash, number: int) -> RoundView:
    with solo.chain.state() as state:
        record = read_round(state, task, number)
    assert record is not None
    return view_round(record)


def blob_of(solo: Solo, cid: Cid) -> bytes:
    found = solo.blobs.get(cid)
    assert found is not None
    return found
