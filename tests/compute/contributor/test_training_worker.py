"""A worker calculates the parts of trainings in a child, and shows no state before both seals."""

from contextlib import asynccontextmanager, closing
from dataclasses import replace
from functools import partial

import pytest
import trio

from compute.contributor.log.listing import read_entries
from compute.contributor.log.store import SiteLog
from compute.contributor.pool.process import BatchConsent, WorkPool
from compute.contributor.registration import WorkerOffer
from compute.contributor.trainings.parts import TrainingParts
from compute.sdk.contributing import contribute
from p2p_aios.codec.cid import format_cid
from p2p_aios.errors import Unavailable
from p2p_aios.ledger.compute.trainings.records import TRAININGS, TrainingStatus
from p2p_aios.ledger.lookup import read_worker
from p2p_aios.ledger.state import State
from p2p_aios.types.compute import JobKind
from p2p_aios.types.trainings import ReportPart, SealPart, SubmitTraining, part_seal, training_id
from p2p_aios.units import AIOS
from tests.compute.contributor.planned_parts import (
    endless_plan,
    fetch,
    first_part,
    right_states,
    small_plan,
    until_running,
)
from tests.compute.contributor.test_standalone import CAROL, hurry, open_rig  # noqa: F401
from tests.ledger.compute.trainings import trainer_offer
from tests.rpc.serving import DEFAULT
from tests.rpc.world import ALICE, VALIDATOR, WORKER


async def test_a_state_stays_until_both_have_sealed_and_survives_a_restart(
    tmp_path, caplog, monkeypatch
):
    @asynccontextmanager
    async def working():
        async with trio.open_nursery() as nursery:
            work = partial(contribute, batches=BatchConsent(), kinds=(JobKind.EVALUATE,))
            nursery.start_soon(work, rig.urls[0], CAROL, None, tmp_path / "worker")
            await rig.until(lambda: rig.read(read_worker, CAROL.address))
            yield
            nursery.cancel_scope.cancel()

    def record():
        return rig.read(lambda state, key: State(state).get(TRAININGS, key), id)

    caplog.set_level("INFO", "compute.contributor")
    work, outcome = small_plan().trials[0].work, right_states()[0].outcome
    id = training_id(ALICE.address, work)
    # As from another host: the worker must sign in, and only its seat lets it upload.
    rpc = replace(DEFAULT, token="t" * 32, limits=replace(DEFAULT.limits, worker_bytes_per_hour=0))
    async with open_rig(tmp_path, has_events=False, rpc=rpc) as rig:
        solo = rig.solo
        await solo.act((WORKER, trainer_offer(home=VALIDATOR.address)))
        async with working():
            await solo.act((ALICE, SubmitTraining(work, AIOS // 10, 1000)))
            await rig.until(lambda: (seat := record().seat_of(CAROL.address)) and seat.deadline)
            assert record().seat_of(CAROL.address).seal is None, "it lacks the rows"
            for blob in small_plan().blobs.values():
                solo.blobs.put(blob)
            await rig.until(lambda: record().seat_of(CAROL.address).seal)
            last = solo.chain.tip.height + 8
            await rig.until(lambda: solo.chain.tip.height >= last)
        assert not solo.blobs.has(outcome.state)

        seal = part_seal(solo.chain.chain_id, id, 0, WORKER.address, outcome)
        await solo.act((WORKER, SealPart(id, 0, seal)))
        monkeypatch.setattr("compute.contributor.pool.process.CHILD", "no_child")
        async with working():
            await rig.until(lambda: record().status is TrainingStatus.AUDITING)
            assert (record().agreed, solo.blobs.has(outcome.state)) == (outcome, True)
            await solo.act((VALIDATOR, ReportPart(id, 0, outcome, is_repeated=True)))
            await rig.until(lambda: "passed and paid" in caplog.text)
    entries = read_entries(SiteLog(tmp_path / "worker"), id.hex())
    assert [entry.what.split()[0] for entry in entries] == ["seal", "state", "hash"]
    assert (entries[1].cid, entries[1].cost) == (format_cid(outcome.state), 0)


async def test_a_slow_part_holds_up_none_a_lost_one_stops_and_no_fault_gives_an_outcome(
    tmp_path, monkeypatch
):
    async def begin_endless():
        async with trio.open_nursery() as nursery:
            nursery.start_soon(process.calculate, endless, fetch)
            await until_running(process, 1)
            nursery.cancel_scope.cancel()

    part, endless = first_part(small_plan()), first_part(endless_plan())
    with closing(WorkPool(BatchConsent(), tmp_path)) as pool:
        process = TrainingParts(pool)
        process.store.put(part.work.recipe, b"damaged")
        with pytest.raises(Unavailable, match="missing or damaged"):
            await process.calculate(part, fetch)
        await begin_endless()
        assert await process.calculate(part, fetch) == right_states()[0].outcome
        process.keep([part])
        await until_running(process)
        await begin_endless()
        pool._calls.kill()
        with pytest.raises(Unavailable, match="calculates was killed"):
            await process.calculate(endless, fetch)
    store = process.store
    assert (store.find_outcome(endless), store.read_running()) == (None, [])

    monkeypatch.setattr("compute.contributor.trainings.store.FRESH_S", 0)
    store.sweep([part])
    assert store.find_outcome(part) == right_states()[0].outcome
    assert store.size(endless.work.recipe) is None
    store.sweep([])
    assert [path.name for path in (tmp_path / "trainings").iterdir()] == ["running.cbor"]


@pytest.mark.parametrize(
    ("cores", "bond", "capacity"),
    [(1, 10, 3), (4, 10, 4), (16, 10, 5), (16, 32, 16), (99, 999, 64)],
)
def test_the_default_capacity_grows_with_cores_and_bond(cores, bond, capacity):
    assert WorkerOffer(None, 3, cores=cores, may_grow=True).choose_capacity(bond * AIOS) == capacity
    assert WorkerOffer(None, 3, cores=cores).choose_capacity(bond * AIOS) == 3
