"""Single jobs: waits for one, and reads its output."""

import trio

from compute.sdk.buying.confidential.advice import describe_check
from compute.sdk.buying.offers import asked_price
from compute.sdk.buying.outcomes import advise_on_declines
from compute.sdk.buying.reading import POLL_S, read_tariff
from p2p_aios.codec import schema
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.ledger.compute.escrow import WAIT_BLOCKS_MAX
from p2p_aios.ledger.compute.parts import envelope_of, part_of
from p2p_aios.ledger.compute.queries import JobView
from p2p_aios.ledger.compute.records import JOB_CANCELLED, REASSIGNMENTS_MAX, JobStatus
from p2p_aios.sdk import Client
from p2p_aios.types.compute import JobKind, SubmitJob
from p2p_aios.types.engines import EnginePart
from p2p_aios.types.learning import Score
from p2p_aios.units import Address, Hash, format_amount

__all__: list[str] = []


async def wait_for_output(client: Client, id: Hash, timeout_s: float) -> tuple[JobView, bytes]:
    """Return a job with its output. Raises as `wait_for_job` and `fetch_output`."""
    job = await wait_for_job(client, id, timeout_s)
    return job, await fetch_output(client, job)


async def wait_for_job(client: Client, id: Hash, timeout_s: float) -> JobView:
    """Wait until a job is settled.

    Raises Unavailable: `job_refunded` if no worker delivered it, `job_pending` after the time-out.
    Raises Invalid(`job_cancelled`).
    """
    deadline = trio.current_time() + timeout_s
    while True:
        job = await client.job(id)
        if job.state is JobStatus.SETTLED:
            return job
        if job.state is JobStatus.REFUNDED and job.code == JOB_CANCELLED:
            raise Invalid("job_cancelled", "the job was cancelled, and the payment came back")
        if job.state is JobStatus.REFUNDED and (end := describe_check(job)):
            raise Unavailable("job_refunded", f"the part has no result: {end}")
        if job.state is JobStatus.REFUNDED:
            option = "--price" if job.specification.kind is JobKind.BATCH else "--payment"
            remedy = advise_on_declines(job.declined, option)
            raise Unavailable(
                "job_refunded",
                f"no worker delivered the job ({job.code}), and the payment came back; "
                + (remedy or "check the inputs and `aios worker list`, or use a longer --window"),
            )
        if trio.current_time() >= deadline:
            raise Unavailable(
                "job_pending",
                f"the job is {job.state.name.lower()} after {timeout_s:g} s; it continues",
            )
        await trio.sleep(POLL_S)


async def fetch_output(client: Client, job: JobView) -> bytes:
    """Fetch the output of a job.

    Raises Invalid: `job_unsettled`, `output_encrypted`; Unavailable(`blob_unavailable`).
    """
    if envelope_of(job.specification):
        raise Invalid(
            "output_encrypted",
            "this part is confidential, so no node has readable results; its buyer gets them from "
            "`aios job run` or job.results",
        )
    if job.state is JobStatus.DELIVERED:
        raise Invalid("job_unsettled", "the job is delivered, but validators still check it")
    if job.receipt is None:
        raise Invalid(
            "job_unsettled", f"the job has no receipt yet: it is {job.state.name.lower()}"
        )
    try:
        return await client.get_blob(job.receipt.output)
    except Unavailable as error:
        if not error.has(Trait.UNSERVED):
            raise
        raise Unavailable(
            error.code,
            f"job {job.id.hex()} is done, but this node cannot get its output; run "
            "`aios job output` with the home node of the worker as --rpc",
        ) from None


def read_score(job: JobView, output: bytes) -> Score | None:
    """Decode the score of an evaluation, else None. Raises Invalid(`output_malformed`)."""
    if job.specification.kind is not JobKind.EVALUATE:
        return None
    try:
        return schema.decode(Score, output)
    except Invalid as fault:
        raise Invalid(
            "output_malformed", f"the output of the worker is not a score: {fault}"
        ) from None


def read_part(job: JobView) -> EnginePart | None:
    """Decode the arguments of a part of a batch. None for other jobs."""
    return part_of(job.specification) if job.specification.kind is JobKind.BATCH else None


def longest_s(window_blocks: int) -> float:
    """Bound the seconds until the chain has settled or refunded a job, even with slow blocks."""
    return WAIT_BLOCKS_MAX + (REASSIGNMENTS_MAX + 1) * window_blocks


async def require_taker(client: Client, job: SubmitJob, account: Address) -> None:
    """Refuse a single job that each worker would hand back. Raises Invalid(`price_too_low`)."""
    workers = [worker for worker in await client.workers() if job.kind in worker.kinds]
    if job.kind is JobKind.TRAIN or any(worker.address == account for worker in workers):
        return  # A worker's owner has agreed to these, at any price.
    fee = (await read_tariff(client)).receipt_fee
    asked = min((asked_price(worker, fee, account) for worker in workers), default=job.payment)
    if job.payment < asked:
        raise Invalid(
            "price_too_low",
            f"the job would pay {format_amount(job.payment)} AIOS, and all workers ask for more; "
            f"--payment {format_amount(asked)} would do",
        )


async def describe_loss(client: Client, job: SubmitJob) -> str | None:
    """Say so if the payment would not cover a worker's costs."""
    return (await read_tariff(client)).describe_loss(job.payment)
