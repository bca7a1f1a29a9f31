"""Prints a job, a batch or a training, and the output of a job."""

from collections.abc import Sequence
from dataclasses import asdict
from typing import TYPE_CHECKING, Any

from p2p_aios.cli.shell.display import (
    emit,
    emit_fields,
    emit_json,
    score_text,
    text_of,
)
from p2p_aios.cli.shell.session import current
from p2p_aios.codec import schema
from p2p_aios.codec.cid import format_cid
from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import Invalid
from p2p_aios.progress import describe_duration, describe_ranges
from p2p_aios.system.terminal import say, warn
from p2p_aios.types.compute import JOB_FORMS
from p2p_aios.types.trainings import is_training_engine, is_training_part
from p2p_aios.units import Amount, Hash, Millis

if TYPE_CHECKING:
    from compute.sdk.batches import BatchQuote
    from compute.sdk.ordered_batches import OrderedBatch
    from compute.sdk.trainings import TrainingQuote
    from p2p_aios.ledger.api import JobView, TrainingJob, TrainingProgress
    from p2p_aios.types.node_jobs import JobResults


def tell_result(job: "JobView", output: bytes, file: str | None = None) -> None:
    """Print the receipt and the output: a score itself, or the size of a model or update."""
    from compute.sdk.jobs import read_score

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


def tell_notes(notes: list[str]) -> None:
    """Print the warnings of a batch or a training, and empty their list."""
    while notes:
        warn(f"note: {notes.pop(0)}")


def quote_fields(quote: "BatchQuote | TrainingQuote") -> dict[str, Any]:
    """Give a quote's fields for JSON, which has amounts as texts."""
    amounts = {name: str(getattr(quote, name)) for name in ("payment", "fees", "spent")}
    return asdict(quote) | amounts | {"cost": str(quote.payment + quote.fees)}


def describe_quota(quote: "BatchQuote | TrainingQuote") -> list[str]:
    """Give a quote's line about the node's quota, if that makes the job wait."""
    if not quote.quota_wait_s:
        return []
    size, wait = f"{quote.upload_bytes / 2**20:,.1f} MiB", describe_duration(quote.quota_wait_s)
    return [f"Upload: {size}, for which the node's quota will take about {wait}"]


def tell_job(job: "JobView") -> None:
    """Print a job with its engine, and for people its arguments, unless they are malformed."""
    from compute.sdk.buying.confidential.advice import describe_check
    from compute.sdk.jobs import read_part

    order, part = job.specification, read_part(job)
    if current().is_json:
        _emit_with(job, engine=part and part.spec.engine, envelope=part and part.envelope)
        return
    emit(job, apart=("check",))
    if part:
        say("", f"engine {part.spec.engine.title}")
        whole = "training" if is_training_part(part) else "batch"
        say(f"It is part {part.part} of a {whole}: `aios job show {part.batch.hex()}`")
    if part and part.envelope:
        shown = "all" if is_training_part(part) else f"at most {part.envelope.group_rows}"
        say(
            "It is confidential: its buyer and its worker read the rows, and in a dispute "
            f"validators read {shown} of them."
        )
        if check := describe_check(job):
            say(f"{check.capitalize()}.")
    try:
        arguments = schema.decode(JOB_FORMS[order.kind].arguments, order.arguments)
    except Invalid:
        arguments = part
    if arguments is not None:
        say("", "arguments")
        emit(arguments)


def tell_training(training: "TrainingJob", progress: "TrainingProgress | None") -> None:
    """Print a training, and for what it waits if the node says so."""
    if current().is_json:
        _emit_with(training, progress=progress)
        return
    # The chain counts parts from 0, and people from 1.
    emit(training, apart=("part", "seats") if progress else ("part",))
    at = f"; it is at part {training.part + 1}" if training.status.is_open else ""
    say("", describe_passed(training.part, training.order.work.parts) + at)
    if progress:
        say("", "progress")
        emit(progress, apart=("part",))


def describe_passed(passed: int, parts: int) -> str:
    """Say how far a training is. It may stop early."""
    return f"{passed:,} of at most {parts:,} parts passed"


def tell_batch(batch: "OrderedBatch") -> None:
    """Print what the chain has of a batch."""
    told: dict[str, Any] = {"batch": batch.id.hex(), "open_parts": batch.open_parts}
    if batch.course and current().is_json:
        told |= schema.to_json(batch.course)
    elif batch.course:
        totals = batch.course.totals
        checks = {"audited_parts": totals.audited}
        if totals.is_confidential:
            checks = {
                "paid_by_buyer": totals.accepted,
                "paid_copies": totals.copies,
                "disputed_parts": totals.disputed,
            }
        rows = {} if is_training_engine(totals.engine) else {"paid_rows": totals.rows}
        told |= {
            "confidential": totals.is_confidential,
            "paid_parts": totals.paid,
            **checks,
            "refunded_parts": totals.refunded,
            **rows,
            "engine": totals.engine and totals.engine.title,
            "model": totals.model or None,
            "submitter": format_address(totals.submitter),
            "begun": text_of(totals.begun_ms, Millis),
            "workers": len(batch.course.workers),
            "paid": text_of(totals.pay, Amount),
            "fees": text_of(totals.fees, Amount),
        }
    emit_fields(told)


def tell_node_job(job: "JobResults", batch: Hash | None) -> None:
    """Print a job of `job.run`, without its rows."""
    if current().is_json:
        emit(job)
        return
    phase, left_s = job.progress.phase, job.progress.left_s
    told = {
        "id": job.id.hex(),
        "task": job.task and job.task.name.lower(),
        "model": job.model,
        "confidential": job.confidential,
        "state": job.state.name.lower(),
        "phase": f"{phase}, about {describe_duration(left_s)} left" if left_s else phase,
        "done": describe_done(job),
        "set_aside" if job.state.is_open else "cost": text_of(job.cost, Amount),
        "batch": batch and batch.hex(),
        **{f"trial_{number}": trial.id.hex() for number, trial in enumerate(job.trials, 1)},
        "error": job.error and f"[{job.error.code}] {job.error.message}",
    }
    emit_fields({name: text for name, text in told.items() if text})
    # For callers of the RPC, a note names the missing rows too.
    tell_notes([note for note in job.notes if not (job.missing_rows and "row_missing:" in note)])
    tell_node_rows(job)


def describe_done(job: "JobResults") -> str:
    """Say how far a job of `job.run` is."""
    done, total = job.progress.done, job.progress.total
    return f"{done:,} of {total:,} {'parts' if job.trials else 'rows'}" if total else "-"


def tell_node_rows(job: "JobResults") -> None:
    """Say where the rows of a job of `job.run` are after its end, and which are missing."""
    if job.state.is_open or job.trials or not job.progress.done:
        return
    if job.missing_rows == job.progress.total:  # Bad rows count as done from the start.
        warn("The RPC's job.results has no rows of this job.")
        return
    warn("The RPC's job.results returns the finished rows.")
    if job.missing_rows:
        warn(describe_missing(job.missing_rows, [(gap.first, gap.last) for gap in job.missing]))


def describe_missing(rows: int, ranges: Sequence[tuple[int, int]]) -> str:
    """Name the rows of the input that have no result."""
    if not rows:
        return "No row is missing."
    return f"Missing rows: {rows:,} ({describe_ranges(ranges)}). They have the error row_missing."


def _emit_with(record: Any, **added: Any) -> None:
    """Print a record as JSON, with those of the further records that exist."""
    further = {name: schema.to_json(value) for name, value in added.items() if value is not None}
    emit_json(schema.to_json(record) | further)
