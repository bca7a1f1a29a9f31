"""A new batch takes the newest engine and readers. One that has begun keeps its own."""

from collections.abc import Awaitable, Callable, Iterator
from dataclasses import replace

import trio

from compute.batch.api import RequestReader, RowTask
from compute.images.formats import ReaderVersion, installed_version
from compute.sdk.buying.core.readers import waive_audits
from compute.sdk.buying.driver import Driver
from compute.sdk.buying.journal import PartJournal
from compute.sdk.buying.offers import is_outdated
from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import Invalid
from p2p_aios.ledger.learning.bases import list_bases
from p2p_aios.ledger.query import NoParameters
from p2p_aios.sdk.chapters import describe_outdated
from p2p_aios.types.batches import FIRST_ANSWERS

OpenDriver = Callable[[RowTask], Awaitable[Driver]]


def choose_readers(task: RowTask, journal: PartJournal) -> RowTask:
    """Choose how the input is read. An unfinished batch has paid for the rows of its readers."""
    has_images = task.model.image is not None
    if not journal.has_orders or journal.has_ended:
        return replace(task, image_reader=installed_version() if has_images else None)
    images = ReaderVersion(int(journal.read("fact", "reader") or ReaderVersion.FIRST))
    requests = _read_request_reader(journal)
    return replace(task, image_reader=images if has_images else None, request_reader=requests)


def describe_kept_rules(wanted: RowTask, begun: RowTask, journal: PartJournal) -> list[str]:
    """Warn if the batch of this journal has begun with an older engine or reader."""
    has_newest_reader = _read_request_reader(journal) == max(RequestReader)
    if has_newest_reader and begun.spec.engine == wanted.spec.engine:
        return []
    return [
        f"this batch keeps the engine {begun.spec.engine.title} and the reader with which it has "
        "begun, so its output can differ from that of --local. To buy it anew, delete "
        f"{journal.path} when it has ended"
    ]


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
    """List the engines with which the batch of a journal may have begun.

    The journal names only the version of the task. That of the format shows in the batch's id.
    """
    version = int(journal.read("fact", "answers") or FIRST_ANSWERS)
    if version > task.version:
        return
    former = task.model.find_former()
    if former and journal.has_ended and not former.notes:
        former = None  # Its results must not pass for those of today's model.
    for model in filter(None, (task.model, former)):
        for format_version in range(model.version, 0, -1):
            yield replace(task, version=version, model=replace(model, version=format_version))


async def find_offered(wanted: RowTask, open_driver: OpenDriver, *, may_bring: bool) -> RowTask:
    """Check that the network runs a new batch, and bring a folder that it lacks.

    Raises as `find_workers`.
    """
    driver = await open_driver(wanted)
    try:
        await _require_offered(driver)
        return wanted
    except Invalid as refusal:
        # That its workers are gone for now must not publish a folder that operators have.
        if not may_bring or await _is_base_known(driver):
            raise
        try:
            if brought := await bring_folder(wanted):
                await _require_offered(await open_driver(brought))
                return brought
        except Invalid as second:
            why = f"{refusal.message}. Nor can the folder be sent: {second.message}"
            raise Invalid(refusal.code, why) from None
        raise


async def _is_base_known(driver: Driver) -> bool:
    """Tell whether a worker or enough validators accept the base by its id."""
    offers = await driver.read_offers()
    return bool(offers.workers) or offers.is_audited


async def _require_offered(driver: Driver) -> None:
    """Raises as `find_workers`, and then also names the validators that must upgrade."""
    try:
        await driver.find_workers()
    except Invalid as refusal:
        buyer, spec = driver.buyer, driver.buyer.work.spec
        if buyer.offers is None or waive_audits(buyer, buyer.offers).audits(spec):
            raise
        members = await driver.client.read(list_bases, NoParameters())
        # One without a list has only just started.
        outdated = [it for it in members if it.engines and is_outdated(it.engines, spec.engine)]
        if not outdated:
            raise
        remedy = describe_outdated("validator", (format_address(it.validator) for it in outdated))
        raise Invalid(refusal.code, f"{refusal.message}; {remedy}") from None
