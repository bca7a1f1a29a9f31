"""The part of the story in which parts of a batch are audited. `studied` has real rows."""

from dataclasses import replace

from compute.receipts import make_receipt
from p2p_aios.codec import schema
from p2p_aios.ledger.compute.audits import AUDITS
from p2p_aios.ledger.learning.models import get_model
from p2p_aios.ledger.lookup import read_job
from p2p_aios.types.audit import PartFinding
from p2p_aios.types.batches import BatchArguments, BatchModel, BatchTask, TrainedWeights
from p2p_aios.types.compute import (
    CancelJob,
    JobKind,
    RegisterWorker,
    ReportWorker,
    RetireWorker,
    SubmitJob,
    SubmitReceipt,
)
from p2p_aios.types.gateway import Terms
from p2p_aios.types.job_work import RunJob
from p2p_aios.units import AIOS, ZERO_HASH
from tests.releases.freezing.learning import BOB
from tests.releases.freezing.models import BASES
from tests.releases.freezing.stage import KEYS, Stage
from tests.releases.freezing.validators import KEEPER

WORKER, SUCCESSOR = KEYS["provider 3"], KEYS["provider 2"]
ROWS = 100
OFFER = RegisterWorker(KEEPER.address, 2, (JobKind.BATCH,), 10 * AIOS, batches=BASES)


async def audit_parts(stage: Stage, model: int) -> None:
    """One part for each finding. The last one is wrong, so another worker must repeat it."""
    await stage.do((WORKER, OFFER))
    for part, finding in enumerate(sorted(PartFinding, key=lambda it: it is PartFinding.WRONG)):
        id = await _order(stage, model, part)
        await _deliver_and_audit(stage, id, WORKER, finding)
        if finding is PartFinding.WRONG:
            await stage.do((SUCCESSOR, OFFER))
            await _deliver_and_audit(stage, id, SUCCESSOR, PartFinding.RIGHT)
        await stage.until(lambda id=id: not read_job(stage.reader, id).status.is_open)


async def interrupt_parts(stage: Stage, model: int) -> None:
    """Three are cancelled: one waits, one is missed, and one is delivered all the same. A fourth
    waits until its worker has version 2 of the exact pass."""
    await stage.do((SUCCESSOR, ReportWorker(False)))
    waiting = await _order(stage, model, 10)
    await stage.do((BOB, CancelJob(waiting)), (SUCCESSOR, ReportWorker(True)))
    missed = await _order(stage, model, 11)
    await stage.do((BOB, CancelJob(missed)))
    await stage.until(lambda: not read_job(stage.reader, missed).status.is_open)
    delivered = await _order(stage, model, 12)
    await stage.do((BOB, CancelJob(delivered)))
    await _deliver_and_audit(stage, delivered, SUCCESSOR, PartFinding.RIGHT)
    newer = await _order(stage, model, 13, arithmetic=2)
    await stage.wait(2)
    assert read_job(stage.reader, newer).worker is None
    await stage.do((SUCCESSOR, replace(OFFER, arithmetic=2)))
    await _deliver_and_audit(stage, newer, SUCCESSOR, PartFinding.RIGHT)
    await stage.do((SUCCESSOR, RetireWorker()))


async def _order(stage: Stage, model: int, part: int, arithmetic: int = 1) -> bytes:
    record = stage.ask(get_model, model)
    weights = TrainedWeights(record.model, record.best, record.features)
    predicting = BatchModel(BatchTask.PREDICT, trained=weights, arithmetic=arithmetic)
    arguments = schema.encode(BatchArguments(predicting, ROWS, ZERO_HASH, part))
    inputs = (stage.blobs.put(b"rows %d" % part), *predicting.blobs)
    return await stage.submit(BOB, SubmitJob(JobKind.BATCH, inputs, arguments, AIOS // 10, 3))


async def _deliver_and_audit(stage: Stage, id: bytes, worker, finding: PartFinding) -> None:
    await report_part(stage, await deliver_part(stage, id, worker), finding)


async def deliver_part(stage: Stage, id: bytes, worker) -> bytes:
    """Returns its id."""
    await stage.until(lambda: read_job(stage.reader, id).worker == worker.address)
    job = read_job(stage.reader, id)
    order, terms = job.order, Terms(stage.chain.chain_id, 0, 0, 0)
    request = RunJob(job.worker, terms, id, job.nonce, order.kind, order.inputs, order.arguments)
    await stage.do((worker, SubmitReceipt(make_receipt(request, stage.blobs.put(id), ROWS))))
    return id


async def report_part(stage: Stage, id: bytes, finding: PartFinding) -> None:
    await stage.until(lambda: (audit := stage.state.get(AUDITS, id)) and not audit.is_decided)
    audit = stage.state.require(AUDITS, id)
    for member in stage.committee(audit.panel):
        if (current := stage.state.get(AUDITS, id)) and not current.is_decided:
            await stage.do((member, audit.report(finding)), fee=0)
