"""The chain behind an RPC under test: who has money on it, and its genesis."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path

import trio

from p2p_aios.codec.cid import cid_of
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import Unavailable
from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.ledger.jury import answer_seal
from p2p_aios.node.genesis import ValidatorKeys, make_genesis
from p2p_aios.params import PRESETS
from p2p_aios.rpc.accounts.histories import AccountHistories
from p2p_aios.solo.chain import Solo, open_solo
from p2p_aios.solo.rounds import play_round
from p2p_aios.types.aggregation import Aggregation, AggregationRule
from p2p_aios.types.block import FinalizedBlock
from p2p_aios.types.compute import JobKind, RegisterWorker
from p2p_aios.types.event import Event
from p2p_aios.types.genesis import chain_id
from p2p_aios.types.learning import Reason, RoundResult, Score, SubmitTask
from p2p_aios.types.model import Activation, ModelKind, ModelSpec, TrainingPlan
from p2p_aios.types.protection import Protection
from p2p_aios.types.receipt import BlockOutcome
from p2p_aios.types.standards import FairnessFinding, OrderAudit, ReportAudit, SealAudit
from p2p_aios.types.views import GatewayState, NodeStatus, SeatState
from p2p_aios.units import AIOS, Amount, Epoch, Hash, Height, Millis, View

ALICE, BOB, VALIDATOR, OWNER, PEER, WORKER = (
    KeyPair.from_secret(bytes((number,)) * 32) for number in range(1, 7)
)
"""Bob has nothing at first."""
FUNDS = Amount(1000 * AIOS)
GENESIS = replace(
    make_genesis(
        "memory",
        replace(PRESETS["fast"], beacon_chain_length=1 << 14),
        (ValidatorKeys(OWNER, VALIDATOR, PEER),),
        {ALICE.address: FUNDS, WORKER.address: FUNDS},
    ),
    timestamp_ms=Millis(1_700_000_000_000),
)
STATUS = NodeStatus(
    version="0.1.0",
    network="memory",
    chain_id=chain_id(GENESIS),
    validator=VALIDATOR.address,
    height=Height(0),
    block=chain_id(GENESIS),
    timestamp_ms=GENESIS.timestamp_ms,
    epoch=Epoch(0),
    view=View(1),
    seat=SeatState.VOTING,
    clock_behind_ms=Millis(0),
    is_syncing=False,
    peers=1,
    waiting=0,
    gateway=GatewayState.ABSENT,
    uptime_ms=Millis(12_345),
)
"""What a healthy node says of itself."""
TASK = SubmitTask(
    ModelSpec(ModelKind.MLP, (64, 64, 10), Activation.RELU),
    cid_of(b"base"),
    TrainingPlan(1, 32, 10**8),
    Aggregation(AggregationRule.MEAN),
    cid_of(b"shard"),
    test_rows=360,
    update_limit=1 << 27,
    rounds=3,
    seats=4,
    updates_min=1,
    commit_blocks=10,
    reveal_blocks=GENESIS.params.reveal_blocks_min,
    attest_blocks=GENESIS.params.attest_blocks_min,
    budget=Amount(100 * AIOS),
    bond=Amount(AIOS),
)


@asynccontextmanager
async def open_world[S: Solo](kind: type[S] = Solo) -> AsyncIterator[S]:  # type: ignore[assignment]
    """The chain of GENESIS, at height 0."""
    async with open_solo(GENESIS, VALIDATOR, kind) as solo:
        yield solo


@asynccontextmanager
async def keeping_histories(solo: Solo, folder: Path) -> AsyncIterator[AccountHistories]:
    """Keep an index of accounts in `folder`, and let the chain's backend answer from it."""
    histories = AccountHistories(folder, solo.chain.snapshot, RULEBOOK.vocabulary)
    solo.finality.listen(lambda _final, _certificate: histories.tell_final())
    solo.histories = histories
    async with trio.open_nursery() as nursery:
        nursery.start_soon(histories.run)
        yield histories
        nursery.cancel_scope.cancel()


async def await_histories(solo: Solo) -> None:
    """Wait until the index of accounts covers the whole chain."""
    with trio.fail_after(30):
        while not await _has_histories(solo):
            await trio.sleep(0.01)


async def _has_histories(solo: Solo) -> bool:
    try:
        return (await solo.history(ALICE.address, None, 1)).last == await solo.height()
    except Unavailable:  # the index is being opened
        return False


async def register_worker(
    solo: Solo, key: KeyPair = WORKER, capacity: int = 2, protection: Protection | None = None
) -> None:
    """It trains for ALICE. Without a protection, it gets seats only in tasks that state none."""
    kinds = (JobKind.TRAIN, JobKind.EVALUATE, JobKind.AGGREGATE)
    bond = GENESIS.params.worker_bond_min
    offer = RegisterWorker(VALIDATOR.address, capacity, kinds, bond, (ALICE.address,))
    await solo.act((key, replace(offer, protection=protection)))


async def settle_round(solo: Solo, task: Hash, number: int) -> None:
    """With one contributor, WORKER, who must be registered."""
    result = RoundResult(
        cid_of(b"model %d" % number), Score(5 << 24, 90, 100), (7,), 7, (Reason.EARNED,)
    )
    await play_round(solo, task, number, [WORKER], cid_of(b"update"), result)


async def settle_audit(solo: Solo, model: int, finding: FairnessFinding) -> None:
    """Under standard 1."""
    (id,) = await solo.act((ALICE, OrderAudit(model, 1)))
    seal = answer_seal(solo.chain_id, id, VALIDATOR.address, finding, id)
    for action in (SealAudit(id, seal), ReportAudit(id, finding, id)):
        await solo.act((VALIDATOR, action))


def waiting_nonces(solo: Solo) -> list[int]:
    return [each.body.nonce for each in solo.waiting]


async def make_blocks(solo: Solo, count: int) -> None:
    for _ in range(count):
        await solo.finalize()


def publish(solo: Solo, final: FinalizedBlock, count: int, *events: Event) -> None:
    """Tell the followers of a block that often, without a pause: faster than blocks are made."""
    for _ in range(count):
        solo.feed.publish(final, BlockOutcome((), events))


async def open_tasks(solo: Solo, *tasks: SubmitTask) -> list[Hash]:
    """Of ALICE, with round 0 of each open; WORKER sits in all of them."""
    await register_worker(solo)
    ids = await solo.act(*((ALICE, task) for task in tasks))
    await solo.finalize()
    return ids
