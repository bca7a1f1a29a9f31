"""Takes a learning round through all its phases on a chain in one process.

A round is `open_round`, `submit_updates`, `inspect_updates` and `attest_result`, in this order.
"""

from collections.abc import Iterable, Mapping, Sequence

from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import require
from p2p_aios.ledger.learning.records import LearningRound
from p2p_aios.ledger.lookup import read_round
from p2p_aios.solo.chain import Solo
from p2p_aios.types.learning import (
    AttestRound,
    CommitUpdate,
    InspectUpdates,
    RevealUpdate,
    RoundResult,
    SealResult,
    TaskId,
    Verdict,
    result_seal,
    update_commitment,
)
from p2p_aios.units import ZERO_HASH, Cid


async def play_round(
    solo: Solo,
    task: TaskId,
    number: int,
    workers: Iterable[KeyPair],
    update: Cid,
    result: RoundResult,
) -> None:
    """Open a round of `task`, and settle it with `result`: all who were drawn reveal the same
    `update`, and the validator accepts it.

    workers: keys of all registered ones.
    """
    keys = {worker.address: worker for worker in workers}
    opened = await open_round(solo, task, number)
    await submit_updates(solo, opened, {keys[seat.worker]: update for seat in opened.seats})
    await inspect_updates(solo, opened, (Verdict.ACCEPTED,) * len(opened.seats))
    await attest_result(solo, opened, result)


async def open_round(solo: Solo, task: TaskId, number: int) -> LearningRound:
    """The round, after its seats were drawn. A round opens at the start of a block."""
    if find_round(solo, task, number) is None:
        await solo.finalize()
    return require(find_round(solo, task, number), "enough workers are registered")


async def submit_updates(solo: Solo, opened: LearningRound, updates: Mapping[KeyPair, Cid]) -> None:
    """Commit the update of each seat, and reveal it."""
    task, number, chain_id = opened.task, opened.number, solo.chain.chain_id
    commits = [
        CommitUpdate(
            task,
            number,
            update_commitment(chain_id, task, number, key.address, opened.base, update, ZERO_HASH),
        )
        for key, update in updates.items()
    ]
    await solo.act(*zip(updates, commits, strict=True))
    reveals = [RevealUpdate(task, number, update, ZERO_HASH) for update in updates.values()]
    await solo.act(*zip(updates, reveals, strict=True))


async def inspect_updates(solo: Solo, opened: LearningRound, verdicts: Sequence[Verdict]) -> None:
    """Publish the panel's verdicts for the revealed updates, and open SEAL."""
    action = InspectUpdates(opened.task, opened.number, tuple(verdicts))
    await solo.act((solo.key, action))
    await solo.finalize()  # the next block opens SEAL


async def attest_result(solo: Solo, opened: LearningRound, result: RoundResult) -> None:
    """Seal the panel's result, publish it, and so settle the round."""
    task, number, validator = opened.task, opened.number, solo.key.address
    seal = result_seal(solo.chain.chain_id, task, number, validator, result, ZERO_HASH)
    await solo.act((solo.key, SealResult(task, number, seal)))
    await solo.act((solo.key, AttestRound(task, number, result, ZERO_HASH)))


def find_round(solo: Solo, task: TaskId, number: int) -> LearningRound | None:
    """What the chain says about a round now."""
    with solo.chain.state() as state:
        return read_round(state, task, number)
