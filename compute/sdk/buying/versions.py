"""Chooses the version of a batch's engine, and keeps it for as long as the batch is unfinished."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import Path

from compute.batch.api import ReadingOptions, RequestReader, RowTask
from compute.images.formats import ReaderVersion, installed_version
from compute.sdk.buying.journal import PartJournal
from p2p_aios.ledger.compute.queries import BatchOffer, BatchOffers
from p2p_aios.types.batches import FIRST_ANSWERS


def choose_rules(
    task: RowTask, journal: PartJournal, file: Path, options: ReadingOptions
) -> RowTask:
    """Choose the version that this input needs, and its readers.

    An unfinished batch keeps the readers with which it began, since its rows are paid for.
    """
    has_images = task.model.image is not None
    task = replace(task, image_reader=installed_version() if has_images else None)
    task = task.with_oldest_rules(file, options)
    if not journal.has_orders or has_ended(journal):
        return task
    images = ReaderVersion(int(journal.read("fact", "reader") or ReaderVersion.FIRST))
    requests = RequestReader(int(journal.read("fact", "request_reader") or RequestReader.FIRST))
    return replace(task, image_reader=images if has_images else None, request_reader=requests)


def note_rules(journal: PartJournal, task: RowTask) -> None:
    """Store the rules with which a batch begins."""
    journal.note_fact("answers", b"%d" % task.version)
    journal.note_fact("request_reader", b"%d" % task.request_reader)
    if task.image_reader:
        journal.note_fact("reader", b"%d" % task.image_reader)


def has_ended(journal: PartJournal) -> bool:
    """Tell whether the batch of a journal is written or cancelled."""
    return bool(journal.read("fact", "written") or journal.read("fact", "cancelled"))


def list_begun(task: RowTask, journal: PartJournal) -> Iterator[RowTask]:
    """List the engines with which the batch of a journal may have begun."""
    version = int(journal.read("fact", "answers") or FIRST_ANSWERS)
    if version > task.version:
        return
    former = None if has_ended(journal) else task.model.find_former()
    for model in filter(None, (task.model, former)):
        for format_version in range(model.version, 0, -1):
            yield replace(task, version=version, model=replace(model, version=format_version))


def choose_offered(task: RowTask, offers: BatchOffers, workers: Sequence[BatchOffer]) -> RowTask:
    """Choose the newest version that one of these workers runs, and that validators audit."""
    for version in reversed(task.fallbacks):
        if offers.audits(version.spec) and any(offer.runs(version.spec) for offer in workers):
            break
    return version


def describe_fallback(wanted: RowTask, used: RowTask) -> str:
    """Say how the results of an older version differ from those of a local run, if they do."""
    differences = []
    if used.model.version < wanted.model.version:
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
