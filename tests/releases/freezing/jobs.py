"""The part of the story in which jobs are paid, audited and refunded."""

from compute.jobs import run_job
from compute.receipts import make_receipt
from p2p_aios.codec import schema
from p2p_aios.crypto.hashing import sha256
from p2p_aios.ledger.compute.audits import AUDITS
from p2p_aios.ledger.compute.records import JOB_INDEX
from p2p_aios.ledger.lookup import read_job
from p2p_aios.types.audit import ReportOutput, SealOutput, output_seal
from p2p_aios.types.compute import (
    EvaluateArguments,
    JobAssigned,
    JobKind,
    JobRefunded,
    RegisterWorker,
    SubmitJob,
    SubmitReceipt,
)
from p2p_aios.types.gateway import Terms
from p2p_aios.types.job_work import RunJob
from p2p_aios.units import AIOS, ZERO_HASH
from tests.releases.freezing.learning import make_task
from tests.releases.freezing.stage import KEYS, Stage
from tests.releases.freezing.storage import share_file

EVALUATOR = KEYS["evaluator"]


async def register_evaluator(stage: Stage, *more: JobKind) -> None:
    kinds = (JobKind.EVALUATE, *more)
    await stage.do((EVALUATOR, RegisterWorker(KEYS["keeper"].address, 1, kinds, 10 * AIOS)))


async def order_job(stage: Stage, window_blocks: int = 8) -> bytes:
    """Order the score of a model, and wait until a worker is drawn. The payment is so high that
    the job is always audited."""
    task = make_task(stage)
    arguments = schema.encode(EvaluateArguments(task.model))
    inputs = (task.base, task.test_shard)
    order = SubmitJob(JobKind.EVALUATE, inputs, arguments, 4 * AIOS, window_blocks, AIOS)
    id = await stage.submit(KEYS["bob"], order)
    await stage.until(lambda: read_job(stage.reader, id).worker)
    return id


async def deliver(stage: Stage, id: bytes, forged: bytes | None = None) -> bytes:
    """Run a job, and send its receipt. Returns the CID of the right output."""
    job = read_job(stage.reader, id)
    order = job.order
    output = run_job(order, [stage.blobs.get(cid) for cid in order.inputs], None)
    terms = Terms(stage.chain.chain_id, 0, 0, 0)  # a receipt does not contain them
    request = RunJob(job.worker, terms, id, job.nonce, order.kind, order.inputs, order.arguments)
    receipt = make_receipt(request, stage.blobs.put(forged or output.blob), output.units)
    await stage.do((EVALUATOR, SubmitReceipt(receipt)))
    return stage.blobs.put(output.blob)


async def _audit(stage: Stage, id: bytes, output: bytes) -> None:
    await stage.until(lambda: stage.state.get(AUDITS, id))
    panel = stage.committee(stage.state.require(AUDITS, id).panel)
    finding = (output, sha256(b"trail"), ZERO_HASH)
    seals = [output_seal(stage.chain.chain_id, id, member.address, *finding) for member in panel]
    await stage.do(*zip(panel, (SealOutput(id, seal) for seal in seals), strict=True), fee=0)
    await stage.do(*((member, ReportOutput(id, *finding)) for member in panel), fee=0)


async def run_good_job(stage: Stage, deal: bytes) -> None:
    """Its worker may read a stored file, and its output is right."""
    await register_evaluator(stage)
    id = await order_job(stage)
    await share_file(stage, deal, id, EVALUATOR)
    await _audit(stage, id, await deliver(stage, id))


async def run_other_jobs(stage: Stage) -> None:
    """One without an output, a standing job, and one with a forged output."""
    await order_job(stage, window_blocks=2)
    await stage.until(lambda: stage.seen(JobRefunded))
    await register_evaluator(stage, JobKind.STANDING)
    await stage.until(lambda: stage.state.require(JOB_INDEX).standing)
    await deliver(stage, stage.seen(JobAssigned)[-1].job)
    await register_evaluator(stage)
    id = await order_job(stage)
    await _audit(stage, id, await deliver(stage, id, forged=b"no score"))
