"""Carries the parts of a public batch: their rows go to the node, and their results come back."""

import math
from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Final

from compute.batch.api import RowTask
from compute.batch.parts import PartCodec
from compute.sdk.buying.core import messages as m
from compute.sdk.buying.core import pricing
from compute.sdk.buying.core.results import list_unordered
from compute.sdk.buying.driver import Driver, load_buyer
from compute.sdk.buying.journal import PartJournal
from compute.sdk.buying.limits import LimitForecast, check_rows, check_size
from compute.sdk.buying.offers import OrderedWork
from compute.sdk.buying.outcomes import name_public
from compute.sdk.buying.pacing import Uploader
from compute.sdk.buying.prices import BatchTerms, JobTariff
from compute.sdk.buying.rows import RowSpool
from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.ledger.compute.parts import part_of
from p2p_aios.ledger.compute.windows import is_large
from p2p_aios.progress import OnStep, quietly
from p2p_aios.sdk.client import Client
from p2p_aios.types.compute import SubmitJob
from p2p_aios.types.engines import EnginePart
from p2p_aios.types.retention import UPLOAD_BYTES_MIN
from p2p_aios.units import Address, Cid, Hash

UPLOADING: Final = "uploading the model"


@dataclass
class PartOrders:
    """One run of a public batch: its driver, and what its quote and its blobs need."""

    client: Client
    tariff: JobTariff
    task: RowTask
    journal: PartJournal
    terms: BatchTerms
    tell: Callable[[str], None]
    spool: RowSpool
    on_step: OnStep = quietly
    """Is told how far the upload of a model has come."""

    def __post_init__(self) -> None:
        task, tariff, journal = self.task, self.tariff, self.journal
        work = describe_work(task, journal, tariff, has_columns=self.spool.has_columns)
        self.buyer = load_buyer(journal, work, self.terms, tariff)
        self.driver = Driver(self.client, journal, self.buyer, self, lambda it: self.tell(it.text))
        self._uploader = Uploader(self.client, tariff.params)
        self._model = dict(zip(task.spec.blobs, task.blobs, strict=True))

    def describe_readers(self, *, is_private: bool) -> tuple[str, ...]:
        """Say who can read what. is_private: whether only members can read the network."""
        weights = ", and the model with its weights" if self.task.blobs else ""
        brought = "This job publishes your model; --confidential encrypts it."
        return (
            f"{name_public(is_private=is_private)} can read and keep the model's inputs and its "
            f"outputs{weights}. Other columns stay here.",
            *([brought] if self.task.spec.brought_mib else []),
        )

    async def check_limits(self, account: Address, warn: Callable[[str], None]) -> LimitForecast:
        """Hold the unordered parts against the limits of the node and of this machine.

        Raises Invalid(`job_too_large`), Unavailable(`disk_full`), and as `find_workers`.
        """
        buyer, journal, spool = self.buyer, self.journal, self.spool
        if not (unordered := list_unordered(buyer, len(journal.parts))):
            return LimitForecast()
        share = check_size(journal, spool, unordered, self.task.spec, self.task.blobs, warn)
        workers = pricing.list_affordable(buyer, await self.driver.find_workers(0, account))
        in_columns = pricing.takes_columns(buyer, workers)
        return await check_rows(
            *(self.client, self.tariff.params, self._model, warn),
            sizes=(len(self.encode_rows(number, in_columns)) for number in unordered),
            parts=len(unordered),
            rows=math.ceil(share * spool.sent_bytes(in_columns)),
            results=math.ceil(share * spool.result_bytes),
        )

    def encode_rows(self, number: int, in_columns: bool) -> bytes:
        """Make the blob with the rows of a part."""
        rows = self.spool.rows(self.journal.first_row(number), self.journal.parts[number].rows)
        return self._open_codec(number, in_columns).encode_rows(rows)

    async def prepare(self) -> None:
        """A public batch needs nothing: the validators check it."""

    async def carry(self, effect: m.Effect) -> m.Event | None:
        """Upload the inputs of an order, or download its output."""
        match effect:
            case m.Upload(number, SubmitJob() as order):
                rows, deferred = await self._upload(number, order)
                complete = replace(order, inputs=(rows, *order.inputs[1:]))
                return deferred or m.Uploaded(number, complete)
            case m.Restore(job, number, signed) if signed:
                if all([await self.client.has_blob(cid) for cid in signed.action.inputs]):
                    return m.Restored(job)
                _, deferred = await self._upload(number, signed.action)
                return deferred or m.Restored(job)
            case m.Fetch(paid, output):
                return await self._fetch(paid.job, paid.number, output)
        raise AssertionError(f"a public batch has no {type(effect).__name__}")

    def _open_codec(self, number: int, in_columns: bool = False) -> PartCodec:
        rows, batch = self.journal.parts[number].rows, self.buyer.work.id
        return PartCodec(EnginePart(self.task.spec, rows, batch, number + 1, in_columns=in_columns))

    async def _upload(self, number: int, order: SubmitJob) -> tuple[Cid, m.Deferred | None]:
        """Give the node the model and the rows of a part. Returns the hash of the rows."""

        def show(share: float) -> None:
            if self.task.spec.brought_mib:
                self.on_step(UPLOADING, share)

        book, rows = self.buyer.book, self.encode_rows(number, part_of(order).in_columns)
        later = max(0, len(book.parts) - book.fetched_parts - len(book.active) - 1)
        cid, later_bytes = cid_of(rows), later * max(len(rows), UPLOAD_BYTES_MIN)
        return cid, await self._uploader.upload(self._model | {cid: rows}, later_bytes, show)

    async def _fetch(self, job: Hash, number: int, output: Cid) -> m.Fetched:
        if (blob := await self.client.blobs.find(output)) is None:
            raise Unavailable("blob_absent", "the node cannot get a paid output", Trait.UNSERVED)
        try:
            self._open_codec(number).decode_results(blob)
        except Invalid:
            return m.Fetched(job, output, blob, is_readable=False)
        return m.Fetched(job, output, blob)


def describe_work(
    task: RowTask, journal: PartJournal, tariff: JobTariff, *, has_columns: bool
) -> OrderedWork:
    """Say what the core needs to know of a batch."""
    window = 0
    if task.knows_work or is_large(task.spec.base) or task.spec.brought_mib:
        # Chats of a large model differ by minutes, and a short one may wait behind the longest.
        longest_ms = max((part.work_ms for part in journal.parts), default=0)
        # A brought model goes to the worker's node first.
        fetched = 2 * (task.spec.brought_mib << 20) or task.base_bytes
        window = tariff.needed_blocks(fetched, task.slowness * longest_ms)
    id = Hash(journal.read("fact", "identity"))
    return OrderedWork(id, task.spec, task.title, task.slowness, has_columns, window)
