"""The index of work counts copies of a confidential part once, and knows how each check ended."""

from dataclasses import replace

import pytest

from compute.sdk.buying.confidential.advice import describe_check
from compute.sdk.jobs import wait_for_job
from p2p_aios.errors import Unavailable
from p2p_aios.ledger.compute.audits import AUDITS
from p2p_aios.ledger.compute.confidential import orders
from p2p_aios.ledger.compute.parts import encode_part, part_of
from p2p_aios.ledger.lookup import read_job
from p2p_aios.ledger.state import State
from p2p_aios.sdk.client import Client
from p2p_aios.types.audit import PartFinding
from p2p_aios.types.confidential import (
    Accusation,
    CheckStage,
    DisputePart,
    Envelope,
    PayParts,
    WorkerContact,
)
from tests.ledger.compute.test_batch_parts import PRICE, part_order
from tests.ledger.compute.test_jobs import receipt_for
from tests.rpc.serving import serving
from tests.rpc.test_work_history import COUNTING, LISTING, OFFER, totals_of
from tests.rpc.world import (
    ALICE,
    GENESIS,
    VALIDATOR,
    WORKER,
    await_histories,
    keeping_histories,
    make_blocks,
)

NODE = "/p2p/16Uiu2HAm" + "x" * 44


async def offer_confidential(solo):
    for worker in (WORKER, ALICE):
        contact = WorkerContact(worker.public_key, NODE)
        await solo.act((worker, replace(OFFER, engines=LISTING.engines, contact=contact)))
    await solo.act((VALIDATOR, LISTING))


async def deliver_confidential(solo, number, worker=WORKER):
    envelope = Envelope(worker.address, bytes(16), bytes(81), NODE, 8)
    part = replace(part_of(part_order()), spec=COUNTING, part=number, envelope=envelope)
    (id,) = await solo.act((ALICE, part_order(arguments=encode_part(part))))
    with solo.chain.state() as state:
        job = read_job(state, id)
    await solo.act((worker, receipt_for(job)))
    return id


async def accuse(solo, id):
    panel = await solo.height() // GENESIS.params.epoch_blocks
    return (await solo.act((ALICE, DisputePart(id, Accusation(3, panel, (bytes(145),), NODE)))))[0]


async def report(solo, id, finding):
    with solo.chain.state() as state:
        audit = State(state).require(AUDITS, id)
    return (await solo.act((VALIDATOR, audit.report(finding))))[0]


async def end_in_every_way(solo):
    """Seven jobs for six parts of 100 rows, by their ends."""
    await offer_confidential(solo)
    ids = {}
    for name, worker in (("accepted", WORKER), ("copy", ALICE)):
        ids[name] = await deliver_confidential(solo, 1, worker)
        await solo.act((ALICE, PayParts((ids[name],))))
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(orders, "CHECK_BLOCKS", 2)
        ids["late"] = await deliver_confidential(solo, 2)
        await make_blocks(solo, 3)
    for number, name, worker, demanded, accused in (
        (3, "right", WORKER, PartFinding.RIGHT, PartFinding.RIGHT),
        (4, "undecided", WORKER, None, PartFinding.UNABLE),
        (5, "withheld", WORKER, PartFinding.WITHHELD, None),
        (6, "wrong", ALICE, None, PartFinding.WRONG),
    ):
        ids[name] = id = await deliver_confidential(solo, number, worker)
        if demanded is not None:
            await solo.act((ALICE, DisputePart(id, None)))
            await report(solo, id, demanded)
        if accused is not None:
            await accuse(solo, id)
            await report(solo, id, accused)
    return ids


async def test_each_end_is_counted_and_a_copy_adds_no_rows(backend, tmp_path):
    async with keeping_histories(backend, tmp_path):
        ids = await end_in_every_way(backend)
        await await_histories(backend)
        own = await totals_of(work := backend.work_history())
        totals = (await work.batch(ids["copy"])).totals
        jobs = (await work.jobs(ids["accepted"], None, 9)).jobs[::-1]
    assert (totals.id, totals.is_confidential, totals.open) == (ids["accepted"], True, 0)
    assert (totals.paid, totals.copies, totals.rows, totals.pay) == (5, 1, 400, 5 * PRICE)
    assert (totals.accepted, totals.audited, totals.disputed, totals.refunded) == (2, 1, 4, 2)
    assert (own.bond_lost, own.pay, own.missed) == (PRICE, 4 * PRICE, 0)
    assert [(job.confidential.stage, job.confidential.code or job.refund) for job in jobs] == [
        *[(CheckStage.CHECKING, None)] * 2,
        (CheckStage.CHECKING, "not_checked"),
        (CheckStage.ACCUSED, None),
        (CheckStage.ACCUSED, "not_audited"),
        (CheckStage.DEMANDED, "output_withheld"),
        (CheckStage.ACCUSED, "output_wrong"),
    ]


async def test_the_commands_say_how_a_check_stands(backend):
    ids = await end_in_every_way(backend)
    ids["open"] = await deliver_confidential(backend, 7)
    async with serving(backend=backend) as served, Client(served.url) as client:
        for name, words in (
            ("open", "buyer's check, until block"),
            ("accepted", "paid by its buyer"),
            ("late", "ran out"),
            ("undecided", "no verdict"),
        ):
            assert words in describe_check(await client.job(ids[name]))
        for name, words in (("withheld", "withheld an output"), ("wrong", "lost its bond")):
            with pytest.raises(Unavailable, match=f"job_refunded.*{words}"):
                await wait_for_job(client, ids[name], 0)
