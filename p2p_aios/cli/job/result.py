"""Prints a job or a training, and the output of a job."""

from typing import TYPE_CHECKING, Any

from p2p_aios.cli.shell.display import emit, emit_fields, emit_json, json_version, score_text
from p2p_aios.cli.shell.session import current
from p2p_aios.codec import schema
from p2p_aios.codec.cid import format_cid
from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import Invalid
from p2p_aios.system.terminal import say, warn
from p2p_aios.types.compute import JOB_FORMS

if TYPE_CHECKING:
    from p2p_aios.ledger.api import JobView, TrainingJob, TrainingProgress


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


def tell_job(job: "JobView") -> None:
    """Print a job with its engine, and for people its arguments, unless they are malformed."""
    from compute.sdk.jobs import read_part

    order, part = job.specification, read_part(job)
    if current().is_json:
        _emit_with(job, engine=part and part.spec.engine)
        return
    emit(job)
    if part:
        say("", f"engine {part.spec.engine.title}")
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
    emit(training, apart=("seats",) if progress else ())
    if progress:
        say("", "progress")
        emit(progress, apart=("part",))


def _emit_with(record: Any, **added: Any) -> None:
    """Print a record as JSON, with those of the further records that exist."""
    further = {name: schema.to_json(value) for name, value in added.items() if value is not None}
    emit_json(schema.to_json(record, None, json_version()) | further)
