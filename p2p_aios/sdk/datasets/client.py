"""The datasets of one account, and the records of all.

    datasets = DatasetClient(client, key)
    await datasets.pump_in("patients.db", Path("patients"))
    id = await datasets.register(Path("patients"), DatasetDetails(labels=["diagnosis"]))

A `folder` is one that `pump_in` has made: otherwise, Invalid(`dataset_missing`). An unknown `id`
raises Invalid(`unknown_dataset`). Rows are read in a thread, which notices a cancellation between
two chunks.
"""

import logging
import math
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, closing, nullcontext
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Final, TypeVar

import trio

from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import Corrupt, Invalid, Trait, Unavailable
from p2p_aios.ledger.compute.trainings.lineage import (
    ListDatasetTrainings,
    TrainingWithModel,
    list_dataset_trainings,
)
from p2p_aios.ledger.datasets.checks import (
    CHECKERS,
    CardCheck,
    CardChecker,
    CheckPhase,
    get_check,
    list_checkers,
    price_of_check,
)
from p2p_aios.ledger.datasets.queries import (
    GetDataset,
    GetLineage,
    ListDatasets,
    get_dataset,
    get_lineage,
    list_datasets,
)
from p2p_aios.ledger.datasets.records import DatasetRecord
from p2p_aios.provenance.card import DataCard, count_card
from p2p_aios.provenance.commitment import commit_dataset, content_digest
from p2p_aios.provenance.croissant import Description, write_croissant
from p2p_aios.provenance.licences import find_contradiction
from p2p_aios.provenance.recount import compare_cards
from p2p_aios.pump.addresses import parse_place, parse_source
from p2p_aios.pump.chunk_reader import open_chunk_reader
from p2p_aios.pump.chunk_store import ChunkStore, FolderStore
from p2p_aios.pump.intake import resume_intake, start_intake
from p2p_aios.pump.journal import JOURNAL, open_journal
from p2p_aios.pump.network_store import is_on_network
from p2p_aios.pump.order import MINUTES_PER_DAY, PumpOrder
from p2p_aios.pump.outlet import OutletOrder, write_out
from p2p_aios.pump.packed import checked_chunk, open_packed
from p2p_aios.pump.redaction import mark_of
from p2p_aios.sdk import Client
from p2p_aios.sdk.chapters import follows_chapter
from p2p_aios.sdk.datasets.chunks import open_network_store
from p2p_aios.sdk.datasets.documents import RegisteredDataset, read_document
from p2p_aios.sdk.storage import StorageClient
from p2p_aios.sdk.storage.deals import OnProgress, require_deal
from p2p_aios.sdk.storage.node_store import NodeStore, open_readable
from p2p_aios.storage.objects.keys import OwnerKeys, commitment_of, encrypt_for_readers, wrap
from p2p_aios.tables.dataset import CHUNKS, Dataset, read_manifest
from p2p_aios.tables.names import listed
from p2p_aios.types.cardchecks import CardFinding, OrderCheck
from p2p_aios.types.datasets import DatasetId, DatasetRegistered, RegisterDataset, Use, UseTerms
from p2p_aios.types.grants import Grant, GrantFile
from p2p_aios.types.storage import DealId
from p2p_aios.types.views import PAGE_MAX, TransactionStatus
from p2p_aios.units import Amount, Cid

if TYPE_CHECKING:
    import pyarrow as pa

DEFAULT_TERMS: Final = UseTerms((Use.RESEARCH,))
TRAININGS_LISTED_MAX: Final = 2000
POLL_S: Final = 1.0
CHECK_S_MAX: Final = 700.0
"""The chain gives them eleven minutes."""
T = TypeVar("T")
log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True, kw_only=True)
class DatasetDetails:
    """What the owner publishes about a dataset. Raises Invalid(`licence_contradicts_terms`)."""

    name: str = ""
    """By default, that of the folder."""
    description: str = ""
    licence: str = ""
    """URL or name. It holds for ever."""
    terms: UseTerms | None = None
    """What others may do with the data. By default, research."""
    labels: Sequence[str] = ()
    """Columns for which the data card shows how often each value occurs."""
    sources: Sequence[DatasetId] = ()
    """Datasets from which this one was made."""
    previous: DatasetId | None = None
    """The owner's former version of it."""
    stored: Cid | None = None
    """Its folder on the storage network."""

    def __post_init__(self) -> None:
        if why := find_contradiction(self.licence, self.terms or DEFAULT_TERMS):
            remedy = "make the two agree" if self.terms else "add --use no-restriction"
            raise Invalid(
                "licence_contradicts_terms",
                f"{why}. Nothing is registered: leave out --license, or {remedy}",
            )


class DatasetClient:
    """Makes, registers and checks datasets through the node of a `Client`."""

    def __init__(
        self,
        client: Client,
        key: KeyPair | None = None,
        *,
        on_progress: OnProgress = lambda _step, _share: None,
        on_warning: Callable[[str], None] = log.warning,
    ) -> None:
        """As for `StorageClient`. Reading records, and rows that are in a folder, needs no key."""
        self._client = client
        self._storage = StorageClient(client, key, on_warning=on_warning)
        self._on_progress = on_progress
        self._on_warning = on_warning

    # Rows.

    async def pump_in(
        self,
        source: Path | str | PumpOrder,
        folder: Path | str,
        *,
        days: float | None = None,
        password: str = "",
        hash_key: str = "",
        readers: int = 2,
    ) -> Dataset:
        """Copy tables of a file or database into a dataset. If interrupted, the same call goes on.

        days: pay storage providers to keep the rows for so long, instead of the folder.
        hash_key: for the order's `hashed` columns. Raises as `pump.intake.start_intake`.
        """
        folder = Path(folder)
        order = source if isinstance(source, PumpOrder) else PumpOrder(str(source))
        order = replace(order, hash_mark=mark_of(hash_key) if order.hashed else "")
        if days is not None:
            order = replace(order, is_remote=True, kept_minutes=math.ceil(days * MINUTES_PER_DAY))
        place = replace(parse_source(order.source), secret=password)
        intake, report = start_intake, partial(self._report, "Reading")
        if (folder / JOURNAL).exists():
            with closing(open_journal(folder, is_read_only=True)) as journal:
                intake = resume_intake if journal.plan.order == order else start_intake
        return await self._with_rows(
            folder, partial(intake, place, order, folder, readers, report, hash_key), order
        )

    async def pump_out(
        self,
        folder: Path | str,
        target: Path | str,
        order: OutletOrder | None = None,
        *,
        password: str = "",
    ) -> Dataset:
        """Write tables into a file or database, all or none. Raises as `pump.outlet.write_out`."""
        folder, place = Path(folder), replace(parse_place(str(target)), secret=password)
        report = partial(self._report, "Writing")
        return await self._with_rows(
            folder, partial(write_out, folder, place, order or OutletOrder(), report)
        )

    async def cards(self, folder: Path | str, labels: Sequence[str] = ()) -> tuple[DataCard, ...]:
        """A data card for each table. Nothing is published.

        Raises Invalid: `unknown_column`, `too_many_values`; and as `ChunkReader.read`.
        """
        return await self._make_cards(Path(folder), read_manifest(Path(folder)), labels)

    async def _make_cards(
        self, folder: Path, dataset: Dataset, labels: Sequence[str]
    ) -> tuple[DataCard, ...]:
        known = {column.name for table in dataset.tables for column in table.columns}
        if unknown := set(labels) - known:
            raise Invalid(
                "unknown_column",
                f"no table has a column {min(unknown)!r}: there are {listed(sorted(known))}",
            )

        def count(chunk_store: ChunkStore) -> tuple[DataCard, ...]:
            with open_chunk_reader(chunk_store) as reader:

                def read(chunk: Cid) -> Iterator["pa.RecordBatch"]:
                    trio.from_thread.check_cancelled()
                    yield from reader.read(chunk).to_batches()

                return tuple(
                    count_card(table, read, [c.name for c in table.columns if c.name in labels])
                    for table in dataset.tables
                )

        return await self._with_rows(folder, count)

    async def _with_rows(
        self, folder: Path, work: Callable[[ChunkStore], T], order: PumpOrder | None = None
    ) -> T:
        opened = self._open_chunks(folder, order)

        def run() -> T:
            with opened as chunk_store:
                return work(chunk_store)

        return await trio.to_thread.run_sync(run)

    def _open_chunks(
        self, folder: Path, order: PumpOrder | None = None
    ) -> AbstractContextManager[ChunkStore]:
        """Only other threads may use the store."""
        if not is_on_network(folder, order):
            return nullcontext(FolderStore(folder / CHUNKS))
        run = partial(trio.from_thread.run, trio_token=trio.lowlevel.current_trio_token())
        return open_network_store(folder, lambda act: run(act, self._storage), order)

    def _report(self, step: str, done: int, rows: int) -> None:
        trio.from_thread.check_cancelled()
        trio.from_thread.run_sync(self._on_progress, step, done / max(1, done, rows))

    # Records.

    async def prepare(self, folder: Path | str, details: DatasetDetails) -> RegisterDataset:
        """The action that `register` sends, with all that it would publish. Raises as `cards`."""
        folder = Path(folder)
        terms, owner = details.terms or DEFAULT_TERMS, self._storage.key
        dataset = read_manifest(folder)
        _, commitment = commit_dataset(dataset, OwnerKeys(owner))
        name, today = details.name or folder.absolute().name, datetime.now(UTC).date()
        licence = details.licence.strip()
        said = Description(
            name, details.description, licence, terms, details.stored, owner.address, today
        )
        cards = await self._make_cards(folder, dataset, details.labels)
        metadata = write_croissant(dataset, said, commitment, cards)
        sources = tuple(sorted(set(details.sources)))
        return RegisterDataset(commitment, details.previous, sources, metadata, terms)

    async def register(
        self, folder: Path | str, details: DatasetDetails | None = None
    ) -> DatasetId:
        """Record a commitment to the rows, and a public description with the data cards.

        Raises as `prepare` and `Client.send_and_wait`.
        """
        action = await self.prepare(folder, details or DatasetDetails())
        return registered_id(await self._client.send_and_wait(self._storage.key, action))

    async def get(self, id: DatasetId) -> RegisteredDataset:
        """The record of a dataset, and what its owner has published."""
        return await self._describe(await self._client.read(get_dataset, GetDataset(id)))

    async def records(
        self, after: DatasetId | None = None, limit: int = PAGE_MAX
    ) -> tuple[DatasetRecord, ...]:
        """Everybody's datasets, the newest first. `after` is the last one of the previous page."""
        return await self._client.read(list_datasets, ListDatasets(after, limit))

    async def lineage(self, id: DatasetId) -> list[RegisteredDataset]:
        """A dataset, then its former versions and its sources, and theirs, the nearest first."""
        records = await self._client.read(get_lineage, GetLineage(id))
        return [await self._describe(record) for record in records]

    async def trainings(self, id: DatasetId) -> list[TrainingWithModel]:
        """List the training jobs that name a dataset, with their models, the newest first."""
        trainings: list[TrainingWithModel] = []
        has_more = await follows_chapter(self._client, "compute", 4)
        while has_more and len(trainings) < TRAININGS_LISTED_MAX:
            after = trainings[-1].training.id if trainings else None
            page = await self._client.read(list_dataset_trainings, ListDatasetTrainings(id, after))
            trainings += page
            has_more = len(page) == PAGE_MAX
        if has_more:
            self._on_warning(f"only the newest {len(trainings):,} trainings are listed")
        return trainings

    async def _describe(self, record: DatasetRecord) -> RegisteredDataset:
        return RegisteredDataset(record, await read_document(self._client, record))

    # Checks.

    async def confirm(
        self, id: DatasetId, cid: Cid, *, surcharge: Amount | None = None
    ) -> Sequence[CardChecker]:
        """Pay validators to count the rows again, let them read all, and wait for their findings.

        An open check is continued. Open the client with `checked` unless the node is your own: it
        could claim that the chain has drawn somebody else.

        cid: the dataset's folder, stored with a deal. surcharge: by default the lowest one.

        Raises Invalid: `unknown_object`, `content_mismatch`; Unavailable(`check_pending`).
        """
        client, owner = self._client, self._storage.key
        deal = await require_deal(client, owner.address, cid)
        stored = await open_readable(NodeStore(client), cid, owner)
        dataset, _ = await open_packed(stored)
        content = content_digest(dataset)
        salt = OwnerKeys(owner).salt(content)
        if commitment_of(salt, content) != (await client.read(get_dataset, GetDataset(id))).content:
            raise Invalid("content_mismatch", "the object does not hold the registered data")
        encrypted = encrypt_for_readers(stored.key, id, salt)
        price = surcharge or price_of_check(deal.leaves, deal.needed)
        ordered_at = 0
        if not await self._is_open(id, deal.id):
            ordered = await client.send_and_wait(owner, OrderCheck(id, deal.id, encrypted, price))
            ordered_at = ordered.height or 0
        with trio.move_on_after(CHECK_S_MAX):
            # An older state could show the end of an earlier check.
            while (await client.block()).header.height < ordered_at:
                await trio.sleep(POLL_S)
            check = await self._attend(id, stored.key)
            if check.is_confirmed or (check.checkers and not check.silent):
                return check.checkers
        raise Unavailable(
            "check_pending", "too few validators have answered: run this command again"
        )

    async def _is_open(self, id: DatasetId, file: DealId) -> bool:
        try:
            check = await self._client.read(get_check, GetDataset(id))
        except Invalid as fault:
            if fault.has(Trait.ABSENT):
                return False
            raise
        return check.phase is not CheckPhase.OVER and check.file == file

    async def _attend(self, id: DatasetId, key: bytes) -> CardCheck:
        """Grant the data when the validators are drawn, and wait until the check is over."""
        client, is_granted, share = self._client, False, 0.0
        while (check := await client.read(get_check, GetDataset(id))).phase is not CheckPhase.OVER:
            if check.phase is CheckPhase.SEALING:
                if not is_granted:
                    await self._grant(check, key)
                    is_granted = True
                share = sum(checker.seal is not None for checker in check.drawn) / CHECKERS
            self._on_progress("Waiting for validators", share)
            await trio.sleep(POLL_S)
        return check

    async def _grant(self, check: CardCheck, key: bytes) -> None:
        drawn = {each.validator for each in check.drawn}
        readers = [
            each.public_key for each in await self._client.validators() if each.address in drawn
        ]
        if readers:
            grants = tuple(Grant(reader, wrap(key, reader)) for reader in readers)
            await self._client.send_and_wait(self._storage.key, GrantFile(check.file, grants))

    async def checkers(self, id: DatasetId) -> Sequence[CardChecker]:
        """The validators that were drawn to check the data card, and what each has found."""
        return await self._client.read(list_checkers, GetDataset(id))

    async def verify(self, id: DatasetId, folder: Path | str, salt: bytes | None = None) -> bytes:
        """Check that a folder holds exactly the registered rows, and that their card is right.

        Returns the salt of the commitment. The owner's key gives it, and others need it from the
        owner. Raises Invalid: `content_mismatch`, `card_mismatch`.
        """
        record = await self._client.read(get_dataset, GetDataset(id))
        folder = Path(folder)
        dataset = read_manifest(folder)
        content = content_digest(dataset)
        salt = salt or OwnerKeys(self._storage.key).salt(content)
        if commitment_of(salt, content) != record.content:
            raise Invalid(
                "content_mismatch",
                "this is not the data that was registered, or the salt or key is wrong",
            )
        published = (await self._describe(record)).cards
        with self._open_chunks(folder) as chunk_store:
            await _check_rows(dataset, published, chunk_store)
        return salt


async def _check_rows(
    dataset: Dataset, published: tuple[DataCard, ...], chunk_store: ChunkStore
) -> None:
    """The rows may come from somebody else. So a sandbox parses them."""

    async def read(chunk: Cid) -> bytes:
        path = await trio.to_thread.run_sync(chunk_store.fetch, chunk)
        return checked_chunk(chunk, await trio.Path(path).read_bytes())

    try:
        if not published:
            for chunk in (chunk for table in dataset.tables for chunk in table.chunks):
                await read(chunk.cid)
        elif await compare_cards(dataset, published, read) is not CardFinding.RIGHT:
            raise Invalid("card_mismatch", "the published data card is not that of this data")
    except Corrupt:
        why = "a file in this folder has other rows than those that were registered"
        raise Invalid("content_mismatch", why) from None


def registered_id(status: TransactionStatus) -> DatasetId:
    """The dataset that a successful `RegisterDataset` has recorded."""
    events = status.receipt.events if status.receipt else ()
    return next(event.dataset for event in events if isinstance(event, DatasetRegistered))
