"""What a request claims of its submitter, task and base is looked up on a chain, with proofs."""

import time
from collections.abc import AsyncIterator
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any
from unittest import mock

import pytest
import trio

from compute.contributor.orders import DueSlice, ProvenOrders
from compute.contributor.trust import TRUSTED, ChainSource, choose_start, read_trusted
from p2p_aios.codec.cid import cid_of
from p2p_aios.crypto.merkle import merkle_root
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.ledger.learning.records import ROUNDS, TASKS, round_key
from p2p_aios.ledger.lookup import list_open_jobs, read_round
from p2p_aios.node.chain.local_chain import Chain
from p2p_aios.rpc.chain.history import prove_state
from p2p_aios.sdk.checkpoint import renew_checkpoint
from p2p_aios.sdk.light import LightClient
from p2p_aios.types.action import Action
from p2p_aios.types.compute import JobKind, RegisterWorker, SubmitJob
from p2p_aios.types.gateway import Terms
from p2p_aios.types.job_work import RunJob
from p2p_aios.types.learning import CommitUpdate
from p2p_aios.types.learning_work import RevealSlice, TrainRound
from p2p_aios.types.model import TrainingPlan
from p2p_aios.types.money import Transfer
from p2p_aios.types.rows import OfferRows, RowShape
from p2p_aios.units import AIOS, ZERO_HASH, Amount, Cid, Hash, Height
from tests.ledger.world import WORKER_BOND, cid, key, make_task
from tests.node.chain_backend import ChainBackend
from tests.node.founders import ALICE, BOB, Founders
from tests.rpc.serving import serving

FOUNDERS = Founders(timestamp_ms=int(time.time() * 1000))
TERMS = Terms(FOUNDERS.chain_id, 0, Amount(1), Height(99))
TASK = make_task(seats=1, updates_min=1)
JOB = SubmitJob(JobKind.TRAIN, (cid("model"),), b"\x80", Amount(0), 50)


@dataclass
class World:
    """BOB works; ALICE ordered a round, which waits for his commitment, and a job."""

    chain: Chain
    source: ChainSource
    train: TrainRound
    job: RunJob


@pytest.fixture
async def world(tmp_path: Path) -> AsyncIterator[World]:
    async with (
        FOUNDERS.open_chain(tmp_path / "chain") as chain,
        serving(backend=ChainBackend(chain)) as served,  # type: ignore[arg-type]
    ):
        offer = RegisterWorker(
            FOUNDERS.validators[0].address, 2, (JobKind.TRAIN,), WORKER_BOND, (ALICE.address,)
        )
        await do(chain, BOB, offer)
        task, job = await do(chain, ALICE, TASK), await do(chain, ALICE, JOB)
        await FOUNDERS.extend(chain)
        with chain.state() as state:
            round_ = read_round(state, task, 0)
            assert round_ is not None
            assert [open_.worker for open_ in list_open_jobs(state)] == [BOB.address]
        yield World(
            chain,
            ChainSource(served.url, None, FOUNDERS.chain_id, tmp_path),
            TrainRound(
                BOB.address, TERMS, task, 0, TASK.model, TASK.plan, TASK.update_limit, round_.base
            ),
            RunJob(BOB.address, TERMS, job, 0, JOB.kind, JOB.inputs, JOB.arguments),
        )


async def do(chain: Chain, sender: Any, action: Action) -> Hash:
    signed = FOUNDERS.transaction(chain, sender, action, fee=Amount(AIOS))
    await FOUNDERS.extend(chain, signed)
    return signed.id


async def test_the_submitter_is_who_the_chain_says(world: World) -> None:
    orders = ProvenOrders(world.source)
    await orders.wait_proven()
    assert (await orders.order_of_round(world.train)).submitter == ALICE.address
    assert await orders.submitter_of_job(world.job) == ALICE.address
    await orders.aclose()
    # A later start begins from the committee that was proven last.
    kept = read_trusted(world.source.folder)
    assert kept is not None
    assert kept.chain_id == FOUNDERS.chain_id


async def test_only_a_new_checkpoint_replaces_the_proven_committee(world: World) -> None:
    source = world.source
    for _ in range(2):  # The first start gives the checkpoint of the second one.
        source = replace(source, checkpoint=read_trusted(source.folder))
        orders = ProvenOrders(source)
        await orders.wait_proven()
        await orders.aclose()
    old = source.checkpoint
    assert old is not None
    new, proven = (replace(old, committee=replace(old.committee, epoch=each)) for each in (5, 9))
    renew_checkpoint(source.folder / TRUSTED, proven)
    assert choose_start(source) == proven
    assert choose_start(replace(source, checkpoint=new)) == new


async def test_an_order_is_read_once_but_its_round_each_time(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    read: list[str] = []
    record = ProvenOrders._record

    async def count(self: ProvenOrders, table: Any, key: bytes, proof: Any = None) -> Any:
        read.append(table.name)
        return await record(self, table, key, proof)

    monkeypatch.setattr(ProvenOrders, "_record", count)
    orders = ProvenOrders(world.source)
    for _ in range(2):
        assert (await orders.order_of_round(world.train)).submitter == ALICE.address
    assert len(read) == 3
    assert read.count(read[0]) == 1
    await orders.aclose()


async def test_a_proof_in_the_request_spares_a_question(world: World) -> None:
    """Whoever sends it cannot invent an order, or change one."""
    orders = ProvenOrders(world.source)
    assert (await orders.order_of_round(world.train)).submitter == ALICE.address
    key = ROUNDS.prefix + round_key(world.train.task, 0)
    with world.chain.snapshot() as snapshot:
        proof = prove_state(snapshot, key, world.chain.tip.height)
        other = prove_state(snapshot, TASKS.prefix + world.train.task, world.chain.tip.height)
    assert proof.value is not None
    with mock.patch.object(LightClient, "read", side_effect=AssertionError("no node is asked")):
        proven = replace(world.train, proof=proof)
        assert (await orders.order_of_round(proven)).submitter == ALICE.address
        with pytest.raises(Invalid, match="order_differs"):
            await orders.order_of_round(replace(proven, base=OTHER))
        for false in (
            other,
            replace(proof, value=proof.value[:-1] + b"\x07"),
            replace(proof, nodes=()),
        ):
            with pytest.raises(Invalid) as caught:
                await orders.order_of_round(replace(world.train, proof=false))
            assert caught.value.has(Trait.UNPROVEN)
    # An old proof could repeat an order. So it counts only until a newer one.
    await FOUNDERS.extend(world.chain)
    assert (await orders.order_of_round(world.train)).submitter == ALICE.address
    asked = mock.patch.object(LightClient, "read", side_effect=Unavailable("asked", "the node"))
    with asked, pytest.raises(Unavailable, match="asked"):
        await orders.order_of_round(proven)
    await orders.aclose()


OTHER: Cid = cid_of(b"trap")
FALSE_ROUNDS: dict[str, Any] = {
    "base": OTHER,
    "plan": TrainingPlan(1, 1, 1),
    "update_limit": 1,
    "momentum": 1,
    "worker": ALICE.address,
}
FALSE_JOBS: dict[str, Any] = {
    "inputs": (OTHER,),
    "arguments": b"\x81\x00",
    "worker": ALICE.address,
    "kind": JobKind.EVALUATE,
}


async def test_whatever_differs_from_the_chain_is_refused(world: World) -> None:
    orders = ProvenOrders(world.source)
    for name, value in FALSE_ROUNDS.items():
        with pytest.raises(Invalid) as caught:
            await orders.order_of_round(replace(world.train, **{name: value}))
        assert caught.value.code == "order_differs", name
    for name, value in FALSE_JOBS.items():
        with pytest.raises(Invalid) as caught:
            await orders.submitter_of_job(replace(world.job, **{name: value}))
        assert caught.value.code == "order_differs", name
    for asked in (
        orders.order_of_round(replace(world.train, task=ZERO_HASH)),
        orders.order_of_round(replace(world.train, round=1)),
        orders.submitter_of_job(replace(world.job, job=ZERO_HASH)),
        orders.submitter_of_job(replace(world.job, assignment=1)),
    ):
        with pytest.raises(Unavailable) as unknown:
            await asked
        assert unknown.value.code == "unknown_order"
    await orders.aclose()


async def test_a_round_that_is_over_is_trained_for_no_more(world: World) -> None:
    await do(world.chain, BOB, CommitUpdate(world.train.task, 0, ZERO_HASH))
    orders = ProvenOrders(world.source)
    with pytest.raises(Unavailable, match="unknown_order"):
        await orders.order_of_round(world.train)
    await orders.aclose()


async def test_test_rows_are_due_after_the_commitments(world: World) -> None:
    rows = [cid(f"slice {number}") for number in range(2)]
    owners = [key(f"examiner {number}") for number in range(3)]
    offers = []
    for owner in owners:
        await do(world.chain, ALICE, Transfer(owner.address, Amount(100 * AIOS)))
        terms = OfferRows(merkle_root(rows), 2, RowShape(60, 64, 10), Amount(0), WORKER_BOND)
        offers.append(await do(world.chain, owner, terms))
    examined = replace(TASK, test_shard=None, test_rows=180, examiners=tuple(offers), rounds=1)
    # The second task gets the second slices.
    await do(world.chain, ALICE, examined)
    task = await do(world.chain, ALICE, examined)
    await FOUNDERS.extend(world.chain)
    asked = RevealSlice(owners[0].address, TERMS, task, 0)
    orders = ProvenOrders(world.source)
    with pytest.raises(Unavailable, match="unknown_order"):
        await orders.due_slice(asked)
    await do(world.chain, BOB, CommitUpdate(task, 0, ZERO_HASH))
    due = await orders.due_slice(asked)
    assert (due, due.submitter) == (DueSlice(merkle_root(rows), 1), ALICE.address)
    true = await orders.read_once(TASKS, task)
    for false, code in (
        (replace(true, submitter=BOB.address), "order_unsigned"),
        (replace(true, spec=replace(examined, examiners=tuple(offers[1:]))), "order_differs"),
    ):
        false_state = mock.patch.dict(orders._read, {(TASKS.prefix, task): false})
        with false_state, pytest.raises(Invalid, match=code):
            await orders.due_slice(asked)
    with pytest.raises(Invalid, match="order_differs"):
        await orders.due_slice(replace(asked, worker=BOB.address))
    with pytest.raises(Unavailable, match="unknown_order"):
        await orders.due_slice(replace(asked, round=1))
    await orders.aclose()


async def test_a_node_of_another_chain_proves_nothing(world: World) -> None:
    orders = ProvenOrders(replace(world.source, chain_id=ZERO_HASH))
    with pytest.raises(Invalid) as caught:
        await orders.wait_proven()
    assert caught.value.code == "chain_differs"
    (world.source.folder / TRUSTED).write_text("{}")
    with pytest.raises(Invalid) as caught:
        await ProvenOrders(world.source).wait_proven()
    assert caught.value.code == "checkpoint_malformed"


async def test_a_chain_without_a_block_is_waited_for(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Contributors of a new chain start together with its nodes."""
    monkeypatch.setattr("compute.contributor.orders.RETRY_S", 0.01)
    async with (
        FOUNDERS.open_chain(tmp_path / "chain") as chain,
        serving(backend=ChainBackend(chain)) as served,  # type: ignore[arg-type]
        trio.open_nursery() as nursery,
    ):
        orders = ProvenOrders(ChainSource(served.url, None, FOUNDERS.chain_id, tmp_path))
        told = trio.Event()
        monkeypatch.setattr("compute.contributor.orders.log.warning", lambda *_: told.set())
        nursery.start_soon(orders.wait_proven)
        await told.wait()
        await FOUNDERS.extend(chain)
    await orders.aclose()
