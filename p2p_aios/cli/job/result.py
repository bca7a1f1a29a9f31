"""Waits for the receipt of a job and shows its output."""

from typing import TYPE_CHECKING, Any, Final

from p2p_aios.cli.shell.display import emit, emit_fields, emit_json, score_text
from p2p_aios.cli.shell.session import current
from p2p_aios.codec import schema
from p2p_aios.codec.cid import format_cid
from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.ledger.compute.queries import JobView
from p2p_aios.ledger.compute.records import JOB_CANCELLED, JobStatus
from p2p_aios.system.terminal import say
from p2p_aios.types.compute import JOB_FORMS, JobKind
from p2p_aios.types.learning import Score
from p2p_aios.units import Hash

if TYPE_CHECKING:
    from p2p_aios.sdk.client import Client

POLL_S: Final = 0.5
"""The interval between blocks: a job cannot change faster."""


async def wait_for_receipt(client: "Client", id: Hash, timeout_s: float) -> JobView:
    """Wait until a job is settled, and return it.

    Raises Unavailable: `job_refunded` if no worker delivered it, `job_pending` after the time-out.
    Raises Invalid(`job_cancelled`).
    """
    # Imported here: help and completion of this group need no trio.
    import trio

    deadline = trio.current_time() + timeout_s
    while True:
        job = await client.job(id)
        if job.state is JobStatus.SETTLED:
            return job
        if job.state is JobStatus.REFUNDED and job.code == JOB_CANCELLED:
            raise Invalid("job_cancelled", "the job was cancelled, and the payment came back")
        if job.state is JobStatus.REFUNDED:
            raise Unavailable(
                "job_refunded",
                f"no worker delivered the job ({job.code}), and the payment came back; check the "
                "inputs and `aios worker list`, or use a longer --window",
            )
        if trio.current_time() >= deadline:
            raise Unavailable(
                "job_pending",
                f"the job is {job.state.name.lower()} after {timeout_s:g} s; it continues",
            )
        await trio.sleep(POLL_S)


async def fetch_output(client: "Client", job: JobView) -> bytes:
    """Fetch the output of a job.

    Raises Invalid(`job_unsettled`), Unavailable(`blob_unavailable`).
    """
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


def tell_result(job: JobView, output: bytes, file: str | None = None) -> None:
    """Print the receipt and the output: a score itself, or the size of a model or update."""
    receipt = job.receipt
    assert receipt is not None
    assert job.worker is not None
    told: dict[str, Any] = {
        "id": job.id.hex(),
        "kind": job.specification.kind.name.lower(),
        "worker": format_address(job.worker),
        "units": receipt.units,
        "output": format_cid(receipt.output),
        "bytes": len(output),
    }
    if file is not None:
        told["file"] = file
    score = read_score(job, output)
    if current().is_json:
        emit_json({**told, "score": None if score is None else schema.to_json(score)})
    else:
        emit_fields(told if score is None else {**told, "score": score_text(score)})


def read_score(job: JobView, output: bytes) -> Score | None:
    """The score of an evaluation, else None. Raises Invalid(`output_malformed`)."""
    if job.specification.kind is not JobKind.EVALUATE:
        return None
    try:
        return schema.decode(Score, output)
    except Invalid as fault:
        raise Invalid(
            "output_malformed", f"the output of the worker is not a score: {fault}"
        ) from None


def tell_arguments(job: JobView) -> None:
    """Print the arguments in readable form, unless they are malformed."""
    try:
        form = JOB_FORMS[job.specification.kind]
        arguments = schema.decode(form.arguments, job.specification.arguments)
    except Invalid:
        return
    say("", "arguments")
    emit(arguments)
