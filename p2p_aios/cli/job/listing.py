"""`aios job list` for people: each batch is one line, and so is each job of `job.run`."""

from collections import Counter
from collections.abc import Sequence
from typing import Final, NamedTuple

from compute.sdk.buying.reading import find_open_trainings
from compute.sdk.jobs import read_part
from compute.sdk.ordered_batches import find_batch, group_parts, list_open_jobs
from p2p_aios.cli.job.finding import list_own_jobs
from p2p_aios.cli.job.result import describe_done, describe_passed
from p2p_aios.cli.shell.display import emit, print_table, text_of
from p2p_aios.cli.shell.session import ask, current
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.ledger.api import JobView, TrainingJob, envelope_of
from p2p_aios.sdk.client import Client
from p2p_aios.sdk.node_jobs import list_node_jobs
from p2p_aios.system.terminal import say, warn
from p2p_aios.types.compute import JobKind
from p2p_aios.types.node_jobs import JobResults, ListedJobs
from p2p_aios.types.trainings import is_training_engine, is_training_part
from p2p_aios.types.views import PAGE_MAX
from p2p_aios.types.work_history import BatchTotals, JobCourse, JobCourses
from p2p_aios.units import Address, Amount, Hash

_NONE_OPEN: Final = "This lists only open work. `aios job list --closed` lists what has ended."
_STANDING: Final = (
    "note: `standing` jobs are small tests that the chain itself gives to workers; nobody has "
    "ordered them"
)


class _Line(NamedTuple):
    id: Hash
    kind: str
    state: str
    detail: str
    payment: int


def tell_jobs(after: Hash | None, *, is_closed: bool, only_trainings: bool) -> None:
    """Print a page of the node's own jobs, for whoever has its token, and one of the chain's."""
    own = (
        ()
        if only_trainings
        else ask(lambda client: list_own_jobs(client, after, is_open=not is_closed))
    )
    lines: list[_Line] = []
    if not (after and own):  # Otherwise `after` continues the node's list.
        shown = ask(lambda client: _list_chain_ids(client, own))
        if is_closed:
            lines = ask(lambda client: _list_closed(client, after, shown))
        else:
            lines = ask(lambda client: _list_open(client, after, shown, only_trainings))
    if own:
        say("jobs of job.run")
        _print_lines([*map(_describe_own, own)], "cost")
    if own and lines:
        say("", "other jobs")
    if lines or not own:
        _print_lines(lines, "payment")
    if any(line.kind == JobKind.STANDING.name.lower() for line in lines):
        warn(_STANDING)
    if not (lines or own or after or is_closed):
        warn(_NONE_OPEN)


def tell_runs(after: Hash | None, *, is_closed: bool) -> None:
    """Print a page of the node's own jobs, also as JSON. It fails without the token."""
    jobs = ask(lambda client: list_node_jobs(client, after, is_open=not is_closed)).jobs
    if current().is_json:
        emit(jobs, ListedJobs)
    else:
        _print_lines([*map(_describe_own, jobs)], "cost")
        if not (jobs or after or is_closed):
            warn(_NONE_OPEN)


async def _list_chain_ids(client: Client, own: Sequence[JobResults]) -> set[Hash]:
    """Name their trials, and their batches by both ids."""
    ids = {trial.id for job in own for trial in job.trials}
    for job in own:
        if job.batch and (batch := await find_batch(client, job.batch)):
            ids |= {batch.id, batch.exact_id}
    return ids


async def _list_open(
    client: Client, after: Hash | None, shown: set[Hash], only_trainings: bool
) -> list[_Line]:
    trainings = await find_open_trainings(client, after)
    lines = [_describe_training(training) for training in trainings if training.id not in shown]
    listed = await list_open_jobs(client)
    if only_trainings:
        listed = [job for job in listed if (part := read_part(job)) and is_training_part(part)]
    for (id, _), jobs in group_parts(listed).items():
        batch = await find_batch(client, jobs[0].id) if shown and id != jobs[0].id else None
        if (batch.exact_id if batch else id) not in shown:
            lines.append(_describe_jobs(id, jobs))
    return sorted(line for line in lines if line.id > (after or b""))[:PAGE_MAX]


async def _list_closed(client: Client, after: Hash | None, shown: set[Hash]) -> list[_Line]:
    """Read the node's history, since one batch can fill hundreds of pages of the state's list."""
    batch = await find_batch(client, after) if after else None
    before = batch.exact_id if batch else after
    try:
        history: JobCourses = await client.request(
            "job.history", JobCourses, before=before.hex() if before else None, by_batch=True
        )
    except Invalid, Unavailable:
        jobs = await client.jobs(after, is_closed=True)
        _tell_next_page(jobs)
        groups = group_parts(jobs).items()
        return [_describe_jobs(id, parts) for (id, _), parts in groups if id not in shown]
    _tell_next_page(history.jobs)
    if history.blocks.first > 1 or history.blocks.last < history.blocks.latest:
        warn("note: the node's history lacks some blocks; --json lists the jobs of all")
    batches = {listed.totals.id: listed.totals for listed in history.batches}
    return [
        _describe_totals(batches[job.id]) if job.id in batches else _describe_course(job)
        for job in history.jobs
        if job.id not in shown
        and (not batches[job.id].open if job.id in batches else job.closed_ms is not None)
    ]


def _tell_next_page(page: Sequence[JobView | JobCourse]) -> None:
    if len(page) == PAGE_MAX:
        warn(f"note: the next page begins --after {page[-1].id.hex()}")


def _describe_own(job: JobResults) -> _Line:
    task, detail = text_of(job.task, None), describe_done(job)
    if job.confidential:
        detail += "; confidential"
    return _Line(
        job.id,
        task,
        _state(job.state.name, job.error.code if job.error else None),
        detail,
        job.cost,
    )


def _describe_training(training: TrainingJob) -> _Line:
    work = training.order.work
    detail = describe_passed(training.part, work.parts)
    if work.base:
        detail += f"; {work.base.title}"
    state = _state(training.status.name, training.code)
    return _Line(training.id, "training", state, detail, training.paid + training.escrow)


def _describe_jobs(id: Hash, jobs: Sequence[JobView]) -> _Line:
    first, payment = jobs[0], sum(job.specification.payment for job in jobs)
    if (part := read_part(first)) is None:
        kind, worker = first.specification.kind.name.lower(), text_of(first.worker, Address)
        return _Line(id, kind, _state(first.state.name, first.code), worker, payment)
    states = sorted(Counter(job.state for job in jobs).items())
    detail = "parts: " + ", ".join(f"{count} {state.name.lower()}" for state, count in states)
    if all(envelope_of(job.specification) for job in jobs):
        detail += "; confidential"
    if part.spec.base:
        detail += f"; {part.spec.base.title}"
    state = "open" if first.state.is_open else "closed"
    kind = "training" if is_training_part(part) else f"batch {part.spec.engine.task}"
    return _Line(id, kind, state, detail, payment)


def _describe_totals(totals: BatchTotals) -> _Line:
    task = totals.engine.task if totals.engine else totals.task.name.lower()
    kind, detail = "training", f"{totals.paid:,} of {totals.ordered:,} parts paid"
    if not is_training_engine(totals.engine):
        kind, detail = f"batch {task}", f"{detail}, {totals.rows:,} rows"
    if totals.is_confidential:
        detail += "; confidential, with copies" if totals.copies else "; confidential"
    if totals.model:
        detail += f"; {totals.model}"
    return _Line(totals.batch or totals.id, kind, "closed", detail, totals.pay)


def _describe_course(job: JobCourse) -> _Line:
    success = "passed" if job.training else "settled"
    state = _state("refunded" if job.refund else success, job.refund)
    if job.training:
        detail = describe_passed(job.training.passed, job.training.parts)
        return _Line(job.id, "training", state, detail, job.payment)
    worker = text_of(job.attempts[-1].worker if job.attempts else None, Address)
    return _Line(job.id, job.kind.name.lower(), state, worker, job.payment)


def _state(name: str, code: str | None) -> str:
    return f"{name.lower()} ({code})" if code else name.lower()


def _print_lines(lines: Sequence[_Line], coins: str) -> None:
    rows = [
        (line.id.hex(), line.kind, line.state, line.detail, text_of(line.payment, Amount))
        for line in lines
    ]
    print_table(("id", "kind", "state", "progress or worker", coins), rows)
