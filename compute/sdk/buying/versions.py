"""Chooses the version of a batch's engine, and keeps it for as long as the batch is unfinished."""

from collections.abc import Awaitable, Callable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple

import trio

from compute.batch.api import ReadingOptions, RequestReader, RowTask, TableTask
from compute.images.formats import ReaderVersion, installed_version
from compute.sdk.buying.core.pricing import list_affordable, list_present
from compute.sdk.buying.core.readers import waive_audits
from compute.sdk.buying.driver import Driver
from compute.sdk.buying.journal import PartJournal
from compute.sdk.buying.offers import explain_engine
from p2p_aios.errors import Invalid, require
from p2p_aios.ledger.compute.queries import BatchOffer, BatchOffers
from p2p_aios.types.batches import FIRST_ANSWERS

_TOO_DEAR: Final = "the workers with the newer one ask for more than the usual price"
OpenDriver = Callable[[RowTask], Awaitable[Driver]]


class OfferedTask(NamedTuple):
    """A task in the form that a network runs."""

    task: RowTask
    why_older: str
    """What keeps it from the next version."""
    notes: list[str]


def choose_rules(
    task: RowTask, journal: PartJournal, file: Path, options: ReadingOptions
) -> RowTask:
    """Choose the version that this input needs, and its readers.

    An unfinished batch keeps the readers with which it began, since its rows are paid for.
    """
    has_images = task.model.image is not None
    task = replace(task, image_reader=installed_version() if has_images else None)
    task = task.with_oldest_rules(file, options)
    if not journal.has_orders or journal.has_ended:
        return task
    images = ReaderVersion(int(journal.read("fact", "reader") or ReaderVersion.FIRST))
    requests = _read_request_reader(journal)
    return replace(task, image_reader=images if has_images else None, request_reader=requests)


def describe_lost_types(
    task: RowTask, journal: PartJournal, file: Path, options: ReadingOptions
) -> list[str]:
    """Warn if the batch of this journal has begun without the types that its input needs."""
    if _read_request_reader(journal) >= RequestReader.THIRD or not isinstance(task, TableTask):
        return []
    note = (
        "an earlier release has begun this batch, so its label and its kept columns can lose their "
        f"types. To buy it anew with them, delete {journal.path} when it has ended"
    )
    return [note] if task.needs_types(file, options) else []


def _read_request_reader(journal: PartJournal) -> RequestReader:
    return RequestReader(int(journal.read("fact", "request_reader") or RequestReader.FIRST))


def note_rules(journal: PartJournal, task: RowTask) -> None:
    """Store the rules with which a batch begins."""
    journal.note_fact("answers", b"%d" % task.version)
    if task.spec.brought_mib:
        journal.note_fact("brought", b"1")
    journal.note_fact("request_reader", b"%d" % task.request_reader)
    if task.image_reader:
        journal.note_fact("reader", b"%d" % task.image_reader)


async def bring_folder(task: RowTask) -> RowTask | None:
    """Let the local folder of a task travel with the job. None for all other models."""
    model = await trio.to_thread.run_sync(task.model.brought)
    return None if model is None else replace(task, model=model)


def list_begun(task: RowTask, journal: PartJournal) -> Iterator[RowTask]:
    """List the engines with which the batch of a journal may have begun."""
    version = int(journal.read("fact", "answers") or FIRST_ANSWERS)
    if version > task.version:
        return
    former = task.model.find_former()
    if former and journal.has_ended and not former.notes:
        former = None  # Its results must not pass for those of today's model.
    for model in filter(None, (task.model, former)):
        for format_version in range(model.version, (model.oldest_version or 1) - 1, -1):
            yield replace(task, version=version, model=replace(model, version=format_version))


async def find_offered(wanted: RowTask, open_driver: OpenDriver, *, may_bring: bool) -> OfferedTask:
    """Fall back to a version that the network has, or bring a folder that it lacks.

    Raises as `find_workers`.
    """
    driver = await open_driver(wanted.fallbacks[0])
    try:
        return await _find_version(wanted, driver)
    except Invalid as refusal:
        # That its workers are gone for now must not publish a folder that operators have.
        if not may_bring or driver.buyer.tariff.version < 5 or await _is_base_known(driver):
            raise
        try:
            if brought := await bring_folder(wanted):
                found = await _find_version(brought, await open_driver(brought.fallbacks[0]))
                found.notes.append(f"the network lacks {wanted.title}, so its weights are sent")
                return found
        except Invalid as second:
            why = f"{refusal.message}. Nor can the folder be sent: {second.message}"
            raise Invalid(refusal.code, why) from None
        raise


async def _is_base_known(driver: Driver) -> bool:
    """Tell whether a worker or enough validators accept the base by its id."""
    offers = await driver.read_offers()
    return bool(offers.workers) or offers.is_audited


async def _find_version(wanted: RowTask, driver: Driver) -> OfferedTask:
    buyer, fitting = driver.buyer, await driver.find_workers()
    workers = list_affordable(buyer, list_present(buyer, fitting) or fitting)
    offers = waive_audits(buyer, require(buyer.offers, "they were just read"))
    task, notes = choose_offered(wanted, offers, workers), []
    version = buyer.tariff.version
    explain = partial(explain_engine, title=wanted.title, version=version, offers=offers)
    if difference := describe_fallback(wanted, task):
        is_offered = any(offer.runs(wanted.spec) for offer in list_present(buyer, fitting))
        why = _TOO_DEAR if is_offered and offers.audits(wanted.spec) else explain(wanted.spec)
        notes.append(f"{difference}: {why}")
    elif not all(offer.runs(task.spec) for offer in workers):
        notes.append("workers that have not been upgraded get no part of this batch")
    # For the rows that its version refuses, the next one is enough.
    newer = (other for other in wanted.fallbacks if other.version > task.version)
    return OfferedTask(task, explain(next(newer, wanted).spec), notes)


def choose_offered(task: RowTask, offers: BatchOffers, workers: Sequence[BatchOffer]) -> RowTask:
    """Choose the newest version that one of these workers runs, and that validators audit."""
    for version in reversed(task.fallbacks):
        if offers.audits(version.spec) and any(offer.runs(version.spec) for offer in workers):
            break
    return version


def describe_fallback(wanted: RowTask, used: RowTask) -> str:
    """Say how the results of an older version differ from those of a local run, if they do."""
    differences = []
    if used.model.base and used.model.version < wanted.model.version:
        differences.append(
            f"this batch uses version {used.model.version} of the exact pass, whose last digits "
            "differ from those of --local"
        )
    if used.version < wanted.version:
        engine = used.spec.engine.title
        differences.append(
            f"unlike --local, this batch uses the engine {engine}, {used.older_difference}"
        )
    return "; ".join(differences)
