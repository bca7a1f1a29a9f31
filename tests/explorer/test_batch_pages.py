"""The pages of jobs show a part of a batch, and prove it while it waits for its audit."""

from dataclasses import replace

import pytest

from p2p_aios.crypto.keys import format_address
from p2p_aios.ledger.compute.parts import part_of
from p2p_aios.sdk.datasets.client import registered_id
from p2p_aios.solo.chain import open_solo
from p2p_aios.types.audit import PartFinding
from p2p_aios.types.compute import DeclineJob, DeclineReason, ReportWorker
from p2p_aios.types.datasets import DataUse, Purpose
from p2p_aios.types.pretrained import AcceptBases, AcceptedBases
from p2p_aios.types.trainings import SealPart
from p2p_aios.units import ZERO_HASH, format_amount
from tests.compute.export.bought import pass_training, register_trainers
from tests.explorer.proving import proving, training_reads, verdicts
from tests.explorer.test_dao_pages import see
from tests.explorer.test_fairness_pages import READ
from tests.explorer.visiting import needs_chromium, visit
from tests.ledger.compute.test_batch_parts import part_order
from tests.ledger.compute.test_training_lineage import publishing
from tests.ledger.compute.trainings import WORK
from tests.ledger.datasets.test_datasets import record
from tests.node.test_part_blobs import assign_part, deliver_part
from tests.rpc.test_work_history import (
    BASE,
    COUNTING,
    NAMED_OFFER,
    decline_part,
    run_batch,
    run_training,
    totals_of,
)
from tests.rpc.world import ALICE, GENESIS, VALIDATOR, WORKER, await_histories, keeping_histories

pytestmark = [pytest.mark.slow, needs_chromium]
BATCH = part_of(part_order()).batch.hex()


async def test_a_part_is_shown_with_its_model_and_its_audit(tmp_path):
    async with open_solo(GENESIS, VALIDATOR) as solo:
        audit = await deliver_part(solo, await assign_part(solo))
        async with proving(tmp_path, solo) as browser:
            reads = [("job.list", {}), ("job.get", {"id": audit.job.hex()}), ("worker.list", {})]
            assert await verdicts(browser, READ, reads) == [{"value": "proven"}] * len(reads)
            await visit(browser, f"job/{audit.job.hex()}")
            await see(
                browser, "chat/transformers 2.1", "makers/small", "Delivered", "repeat a sample"
            )
            await solo.act((VALIDATOR, audit.report(PartFinding.UNABLE)))
            await see(browser, "paid unchecked")
            await visit(browser, "work")
            await see(browser, "keeps no histories", "Batch, 1 part", BATCH[:8])
            await visit(browser, f"search/{BATCH}")
            await see(browser, "Closed parts", audit.job.hex()[:8])


async def test_a_batch_and_its_worker_are_shown_with_times_and_coins(backend, tmp_path):
    async def texts(selector):
        return await browser.run(
            f"[...document.querySelectorAll('{selector}')].map((each) => each.textContent)"
        )

    async with keeping_histories(backend, tmp_path / "index"):
        _, second = await run_batch(backend, NAMED_OFFER)
        await backend.act((WORKER, ReportWorker(is_running=False)))
        await await_histories(backend)
        earned = format_amount((await totals_of(backend.work_history())).earned)
        async with proving(tmp_path / "browser", backend) as browser:
            assert await verdicts(browser, READ, [("worker.list", {})]) == [{"value": "proven"}]
            await visit(browser, "work")
            await see(browser, "Off (stopped)", "2 machines, 12 cores", "Chat, 2 of 2 parts paid")
            listed = await texts("td[data-title=Job]")
            assert [id[:8] for id in listed] == [BATCH[:8]]
            await visit(browser, f"worker/{format_address(WORKER.address)}")
            await see(browser, earned, "200 rows", "makers/small", "own word", "1 part missed")
            assert await texts("td[data-title=Job]") == listed
            for page in (f"search/{BATCH}", f"job/{BATCH}", f"search/{second.hex()[:16]}"):
                await visit(browser, page)
                await see(browser, BATCH, "2 audited, 0 open", "Part 2")
            assert await texts("td[data-title=Audited]") == ["0:02.0", "0:06.5"]
            assert [text[:14] for text in await texts(".lanes .lost")] == ["Part 2: Missed"]
            assert browser.complaints == []


async def test_a_training_is_listed_and_proven_with_its_parts(backend, tmp_path):
    async with keeping_histories(backend, tmp_path / "index"):
        id = await run_training(backend)
        await await_histories(backend)
        async with proving(tmp_path / "browser", backend) as browser:
            marks = [mark["value"] for mark in await verdicts(browser, READ, training_reads(id))]
            assert marks == ["proven", "proven,until", *["proven"] * 5]
            await visit(browser, "work")
            await see(browser, "Training, 2 of 3 parts")
            for page in ("search", "job"):
                await visit(browser, f"{page}/{id.hex()}")
                await see(browser, "Calculating", "of at most 3", "Yes")
            assert browser.complaints == []


async def test_a_dataset_shows_its_training_and_the_model(backend, tmp_path):
    (sent,) = await backend.act((ALICE, record("data")))
    dataset = registered_id(await backend.transaction(sent))
    await register_trainers(backend)
    id = await pass_training(backend, WORK, WORK.inputs, DataUse((dataset,), Purpose.RESEARCH))
    await backend.act((ALICE, publishing(id)))
    async with proving(tmp_path / "browser", backend) as browser:
        reads = [("data.trainings", {"id": dataset.hex(), "after": at}) for at in (None, id.hex())]
        assert await verdicts(browser, READ, reads) == [{"value": "proven"}] * 2
        await visit(browser, f"dataset/{dataset.hex()}")
        await see(browser, "model@1")
        assert browser.complaints == []


async def test_engines_and_a_hand_back_are_shown_and_proven(backend, tmp_path):
    async with keeping_histories(backend, tmp_path / "index"):
        id = (await decline_part(backend, replace(COUNTING, base=BASE))).hex()
        await backend.act((VALIDATOR, AcceptBases(AcceptedBases(owners=("<b>makers",)))))
        await await_histories(backend)
        async with proving(tmp_path / "browser", backend) as browser:
            reads = [("job.get", {"id": id}), ("worker.list", {}), ("model.bases", {})]
            assert await verdicts(browser, READ, reads) == [{"value": "proven"}] * 3
            for page, texts in {
                f"job/{id}": (BASE.name, "Handed it back: cannot fetch the rows"),
                f"batch/{id}": ("Count", "Refunded", "Cannot fetch the rows"),
                f"worker/{format_address(WORKER.address)}": (
                    "0.025",
                    "Handed back",
                    "Cannot fetch",
                ),
                "validators": ("sort/toy 1.1", "<b>makers/*"),
            }.items():
                await visit(browser, page)
                await see(browser, "count/toy 2.1", *texts)
            assert browser.complaints == []


async def test_a_batch_without_a_base_does_not_claim_that_a_model_was_sent(backend, tmp_path):
    async with keeping_histories(backend, tmp_path / "index"):
        id = await decline_part(backend, COUNTING)
        await await_histories(backend)
        async with proving(tmp_path / "browser", backend) as browser:
            await visit(browser, f"batch/{id.hex()}")
            await see(browser, "No published one. If the buyer has sent a model, whoever can read")


async def test_a_training_shows_what_it_waits_for_and_why_a_worker_has_left(backend, tmp_path):
    async def see_proven(*texts):
        await see(browser, *texts)
        reads = [("training.progress", {"id": id.hex()})]
        assert await verdicts(browser, READ, reads) == [{"value": "proven,until"}]

    id = await run_training(backend)
    await backend.finalize()
    await backend.act((ALICE, SealPart(id, 2, ZERO_HASH)), (WORKER, ReportWorker(is_running=False)))
    height = await backend.height()
    async with proving(tmp_path, backend) as browser:
        await visit(browser, f"training/{id.hex()}")
        await see(browser, "Part 3", "seal it", f"Block {height + 80}, in about 40 s")
        await see_proven("Sealed", "Not yet", "Off (stopped)", f"since block {height}")
        await backend.act((WORKER, DeclineJob(id, 2, DeclineReason.PRICE_TOO_LOW)))
        await see_proven("Handed it back: the payment is too low")
        await backend.finalize()
        await see_proven("Job declined", "Handed it back")
        assert browser.complaints == []
