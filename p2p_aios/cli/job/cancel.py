"""`aios job cancel`: ends a batch, a training or a single job."""

import re
from collections.abc import Awaitable, Callable
from dataclasses import asdict, replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from p2p_aios.cli.job.finished import save_finished
from p2p_aios.cli.job.options import parse_job_id
from p2p_aios.cli.job.result import tell_node_rows, tell_notes
from p2p_aios.cli.shell.arguments import KeyOption, PassphraseOption, unlock
from p2p_aios.cli.shell.display import emit_fields
from p2p_aios.cli.shell.progress import open_phases
from p2p_aios.cli.shell.session import ask, current
from p2p_aios.cli.shell.signing import show_amount
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import Unavailable, require
from p2p_aios.system.terminal import warn
from p2p_aios.units import Hash, format_amount

if TYPE_CHECKING:
    from compute.sdk.buying.cancelling import Cancellation
    from p2p_aios.sdk.client import Client


def cancel(
    job: Annotated[
        str, typer.Argument(metavar="JOB", help="The --out of `aios job run`, or an id.")
    ],
    timeout_s: Annotated[
        float, typer.Option("--timeout", min=0, help="Seconds to wait for what workers hold.")
    ] = 600,
    key: KeyOption = "default",
    passphrase_file: PassphraseOption = None,
) -> None:
    """End a batch, a training or a single job, and get back what is not yet earned.

    What a worker already holds is paid if it is delivered in time. Given an output, a running
    `aios job run` stops, and a batch writes its finished rows to NAME.partial.SUFFIX.
    The id of a batch reaches only its open parts, and checks no confidential one.
    An id of the RPC's job.run needs $AIOS_TOKEN instead of a key.

    \b
    aios job cancel vectors.parquet
    aios job cancel model
    aios job cancel 3f9c...
    """
    if re.fullmatch("(0x|batch_)?[0-9a-fA-F]{64}", job):
        _cancel_id(parse_job_id(job), partial(unlock, key, passphrase_file), timeout_s)
    else:
        _cancel_output(job, unlock(key, passphrase_file), timeout_s)


def _cancel_output(out: str, key: KeyPair, timeout_s: float) -> None:
    from compute.sdk.buying.journal import journal_place, training_journal_place

    if (place := training_journal_place(out)).is_file():
        _tell_end(ended := _end(_cancel_training, key, out, timeout_s))
        if ended.locked and not timeout_s:
            _warn_of_unchecked(place)
        return
    try:
        ended = _end(_cancel_batch, key, out, timeout_s)
    except Unavailable as fault:
        fault.details["finished"] = _save_rows(out)
        raise
    _tell_end(ended, finished=_save_rows(out))
    if ended.locked:
        warn("Repeat this command later to get those rows, too.")
        if not timeout_s:
            _warn_of_unchecked(journal_place(out))


def _warn_of_unchecked(place: Path) -> None:
    from compute.sdk.buying.journal import open_part_journal

    with open_part_journal(place) as journal:
        if journal.is_confidential:
            warn(
                "With --timeout 0, no confidential part is checked. Repeat this soon without it, "
                "or the chain pays the delivered ones unchecked."
            )


async def _cancel_training(
    client: "Client", key: KeyPair, out: str, timeout_s: float
) -> "Cancellation":
    from compute.sdk.buying.cancelling import cancel_training

    notes: list[str] = []
    try:
        return await cancel_training(client, key, out, timeout_s, notes=notes)
    finally:
        tell_notes(notes)


async def _cancel_batch(
    client: "Client", key: KeyPair, out: str, timeout_s: float
) -> "Cancellation":
    """Cancel at once. Only the wait loads what the check of a confidential part needs."""
    if timeout_s:
        from compute.sdk import batches

        notes: list[str] = []
        try:
            return await batches.cancel_batch(client, key, out, timeout_s, notes=notes)
        finally:
            tell_notes(notes)
    from compute.sdk.buying.cancelling import cancel_batch

    return await cancel_batch(client, key, out, 0)


def _save_rows(out: str) -> dict[str, Any] | None:
    # Imported here: the cancellation must not wait for the readers of tables.
    from compute.sdk.batches import reopen_batch
    from compute.sdk.buying.journal import journal_place

    return save_finished(partial(reopen_batch, out)) if journal_place(out).is_file() else None


def _cancel_id(id: Hash, open_key: Callable[[], KeyPair], timeout_s: float) -> None:
    from compute.sdk.buying.cancelling import cancel_job, cancel_trial
    from compute.sdk.ordered_batches import OrderedBatch, cancel_ordered_batch
    from p2p_aios.cli.job.finding import find_paying_job, find_work, needs_token
    from p2p_aios.ledger.api import TrainingJob
    from p2p_aios.types.node_jobs import JobPlace, JobResults

    match work := ask(lambda client: find_work(client, id)):
        case JobResults():
            _cancel_at_node(id, timeout_s)
        case JobPlace():
            raise needs_token("cancel")
        case OrderedBatch() as batch:
            if paying := ask(lambda client: find_paying_job(client, batch)):
                _cancel_at_node(paying.id, timeout_s)
                return
            key, timeout_s = open_key(), _limit_wait(batch.id, timeout_s)
            with open_phases("cancelling"):
                ended = ask(lambda client: cancel_ordered_batch(client, key, batch, timeout_s))
            _tell_end(ended)
            warn(
                "An id reaches only the open parts, so a running `aios job run` may order more. "
                "`aios job cancel OUTPUT` stops it, and writes the finished rows."
            )
        case _:
            end = cancel_trial if isinstance(work, TrainingJob) else cancel_job
            _tell_end(_end(end, open_key(), id, _limit_wait(id, timeout_s)))


def _limit_wait(id: Hash, timeout_s: float) -> float:
    """Do not wait for confidential parts: that would use up the time for their check."""
    from compute.sdk.jobs import read_part
    from compute.sdk.ordered_batches import list_open_jobs

    for job in ask(list_open_jobs):
        if (part := read_part(job)) and part.envelope and id in (job.id, part.batch):
            warn(
                "An id cannot check confidential parts, so this does not wait for them. Run "
                "`aios job cancel OUTPUT` soon, or the chain pays the delivered ones unchecked."
            )
            return 0
    return timeout_s


def _cancel_at_node(id: Hash, timeout_s: float) -> None:
    from p2p_aios.sdk.node_jobs import cancel_node_job

    with open_phases("cancelling"):
        ended = ask(lambda client: cancel_node_job(client, id, timeout_s))
    job = require(ended, "the chain has no such job")
    told: dict[str, Any] = {"state": job.state.name.lower(), "cost": show_amount(job.cost)}
    if current().is_json:
        told |= {"missing_rows": job.missing_rows, "missing": [*map(asdict, job.missing)]}
    emit_fields(told)
    tell_node_rows(job)


def _end(
    end: Callable[["Client", KeyPair, Any, float], Awaitable["Cancellation"]],
    key: KeyPair,
    work: str | Hash,
    timeout_s: float,
) -> "Cancellation":
    with open_phases("cancelling"):
        ended = ask(lambda client: end(client, key, work, 0))
        if not (ended.locked and timeout_s):
            return ended
        warn(f"Waiting for work of {format_amount(ended.locked)} AIOS that is under way.")
        later = ask(lambda client: end(client, key, work, timeout_s))
    return replace(later, fees=max(ended.fees, later.fees))


def _tell_end(ended: "Cancellation", **for_json: Any) -> None:
    coins = {name: show_amount(amount) for name, amount in asdict(ended).items()}
    emit_fields(coins | for_json if current().is_json else coins)
    if ended.locked:
        warn("What is locked is paid if it is delivered in time, and else comes back by itself.")
