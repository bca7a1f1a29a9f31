"""A node accepts the output of a part, and keeps it for a client that comes back."""

from dataclasses import replace

import pytest

from p2p_aios.errors import Unavailable
from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.ledger.compute.audits import AUDITS
from p2p_aios.ledger.compute.records import JOBS
from p2p_aios.ledger.lookup import read_job
from p2p_aios.ledger.state import State
from p2p_aios.node.archivist import Archivist
from p2p_aios.rpc.guests.standing import Standings
from p2p_aios.storage.blobs import BlobStore
from p2p_aios.storage.retention import RetentionPeriods
from p2p_aios.types.audit import PartFinding
from p2p_aios.types.compute import CancelJob
from p2p_aios.types.trainings import (
    PartOutcome,
    ReportPart,
    RevealPart,
    SealPart,
    SubmitTraining,
    TrainingWork,
    part_seal,
    training_id,
)
from tests.ledger.compute.test_batch_parts import batch_offer, part_order
from tests.ledger.compute.test_jobs import receipt_for
from tests.ledger.compute.trainings import trainer_offer
from tests.node.test_archivist import LATE
from tests.rpc.world import ALICE, VALIDATOR, WORKER, make_blocks


async def assign_part(solo):
    await solo.act((WORKER, replace(batch_offer(), home=VALIDATOR.address)))
    (id,) = await solo.act((ALICE, part_order()))
    await solo.finalize()
    with solo.chain.state() as state:
        return read_job(state, id)


async def deliver_part(solo, job):
    await solo.act((WORKER, receipt_for(job)))
    await solo.finalize()
    with solo.chain.state() as state:
        return State(state).require(AUDITS, job.id)


async def test_rows_and_output_stay_for_the_period_of_rounds(backend, tmp_path):
    store = BlobStore(tmp_path, blob_bytes_max=9, periods=RetentionPeriods(None, 8000))
    rows, output, _ = (store.put(blob, until=1) for blob in (b"rows", b"output", b"other"))
    archivist, job = Archivist(backend.chain, store), await assign_part(backend)
    assert [*(await Standings(backend, RULEBOOK).open_seats()).seats.values()] == [WORKER.address]
    await backend.act((VALIDATOR, (await deliver_part(backend, job)).report(PartFinding.RIGHT)))
    archivist.collect(LATE)
    assert set(store) == {rows, output}
    await make_blocks(backend, 20)
    archivist.collect(LATE)
    assert not set(store)
    store.close()


async def test_the_states_of_a_training_stay_also_if_it_was_ordered_again(backend, tmp_path):
    store = BlobStore(tmp_path, blob_bytes_max=9, periods=RetentionPeriods(None, 8000))
    recipe, rows = (store.put(blob, until=1) for blob in (b"recipe", b"rows"))
    order = SubmitTraining(TrainingWork(recipe, (rows,), 2), 1, 100)
    archivist, id = Archivist(backend.chain, store), training_id(ALICE.address, order.work)
    await backend.act((ALICE, order))
    await backend.act((ALICE, CancelJob(id)))
    await backend.act(*((key, trainer_offer(home=VALIDATOR.address)) for key in (WORKER, ALICE)))
    archivist.collect(LATE)
    await backend.act((ALICE, order))
    for part in range(2):
        await backend.finalize()
        assert not (await Standings(backend, RULEBOOK).open_seats()).seats
        outcome = PartOutcome(store.put(b"state %d" % part, until=1), is_last=False)
        for key in (WORKER, ALICE):
            seal = part_seal(backend.chain.chain_id, id, part, key.address, outcome)
            await backend.act((key, SealPart(id, part, seal)))
        seats = (await Standings(backend, RULEBOOK).open_seats()).seats
        assert set(seats.values()) == {WORKER.address, ALICE.address}
        await backend.act((WORKER, RevealPart(id, part, outcome)))
        await backend.finalize()
        await backend.act((VALIDATOR, ReportPart(id, part, outcome, is_repeated=True)))
        archivist.collect(LATE)
        assert len(store) == 3 + part
    await make_blocks(backend, 20)
    archivist.collect(LATE)
    assert not set(store)
    store.close()


@pytest.mark.parametrize("does_disk_fail", [False, True])
async def test_a_part_between_two_collections_is_found_and_not_read_again(
    backend, tmp_path, monkeypatch, does_disk_fail
):
    def fail(*_):
        raise Unavailable("storage_failed", "the disk is full")

    store = BlobStore(tmp_path, blob_bytes_max=9)
    archivist = Archivist(backend.chain, store)
    archivist.follow(backend.finality)
    archivist.collect(LATE)
    rows, _ = (store.put(blob, until=1) for blob in (b"rows", b"other"))
    (id,) = await backend.act((ALICE, part_order()))
    await backend.act((ALICE, CancelJob(id)))
    if does_disk_fail:
        with monkeypatch.context() as patch:
            patch.setattr(store, "archive", fail)
            with pytest.raises(Unavailable, match="the disk is full"):
                archivist.collect(LATE)
    archivist.collect(LATE)
    assert set(store) == {rows}

    asked = []
    monkeypatch.setattr(store, "archived_task", asked.append)
    archivist.collect(LATE)
    assert JOBS.prefix + id not in asked
    store.close()
