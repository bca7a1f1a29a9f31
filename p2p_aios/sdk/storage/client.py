"""The files of one account on the storage network.

    storage = StorageClient(client, key)
    stored = await storage.put(Path("photos"), days=30)
    await storage.get(stored.cid, Path("copy"))

An interrupted transfer continues if the call is made again. Methods that pay raise as
`Client.send_and_wait`. Reading raises Unavailable(`object_unavailable`), Invalid(`object_locked`).
"""

import logging
import tempfile
from collections.abc import Callable, Collection, Sequence
from contextlib import nullcontext, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import BinaryIO, Final, Literal, NoReturn

import trio

from p2p_aios.codec import schema
from p2p_aios.codec.cid import DAG_CBOR, format_cid, fragment_cid
from p2p_aios.crypto.keys import KeyPair, address_of, format_address
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.ledger.storage.grants import GetGrants, get_grants
from p2p_aios.ledger.storage.queries import DealView, GetDeal, get_deal
from p2p_aios.sdk import Client
from p2p_aios.sdk.storage import deals, files, grants
from p2p_aios.sdk.storage.deals import OnProgress
from p2p_aios.sdk.storage.node_store import NodeStore, open_readable
from p2p_aios.storage.objects.car import write_car
from p2p_aios.storage.objects.decoding import bytes_stored, read_label, read_map
from p2p_aios.storage.objects.encoding import TESTNET_CODE, EncodedObject, ObjectEncoder
from p2p_aios.storage.objects.erasure import ErasureCode
from p2p_aios.storage.objects.keys import OwnerKeys, wrap
from p2p_aios.storage.objects.packing import check_name
from p2p_aios.storage.objects.transfer import (
    SIZE_MAX,
    ReadableFile,
    fetch_map,
    put_object,
    put_pieces,
    release_upload,
    restore_object,
)
from p2p_aios.system.files import open_result
from p2p_aios.types.grants import Grant, GrantFile, RevokeGrants
from p2p_aios.types.storage import EndStorage, ExtendStorage
from p2p_aios.units import Address, Amount, Cid, Epoch, Hash, PublicKey

SAMPLES: Final = 4
"""`health` fetches so many fragments of each column."""
log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class UploadedObject:
    cid: Cid
    size: int
    """Bytes of the content."""
    stored_bytes: int
    """Bytes of all fragments."""
    left_out: tuple[str, ...]
    """Links, pipes and devices in the folder, which are not stored."""
    deal: Hash | None
    """Id of the deal. None if only the node keeps the object."""


@dataclass(frozen=True, slots=True)
class StorageDeal:
    view: DealView
    """What the chain says: the object (`map`), and who has which column."""
    days_left: float
    cost_per_day: Amount


@dataclass(frozen=True, slots=True)
class ListedObject:
    cid: Cid
    name: str
    size: int | None
    """Bytes of the content. None, and no name, if it is paid for but no node has its map now."""
    stored_bytes: int | None
    was_complete: bool
    """False if the upload broke off, or if providers never had all columns."""
    deal: StorageDeal | None


@dataclass(frozen=True, slots=True)
class ObjectHealth:
    state: Literal["complete", "damaged", "lost"]
    """A damaged object can still be read."""
    columns: int
    readable_columns: int
    needed_columns: int


class StorageClient:
    """Stores, fetches and shares objects through the node of a `Client`."""

    def __init__(
        self,
        client: Client,
        key: KeyPair | None = None,
        *,
        on_progress: OnProgress = lambda _step, _share: None,
        on_warning: Callable[[str], None] = log.warning,
    ) -> None:
        """key: encrypts, decrypts and pays. Public files, `pin` and `health` need none.

        on_progress: gets the title of a step, and the share of it that is done, from 0 to 1.
        on_warning: gets a sentence about a fault that does not stop the call.
        """
        self.client = client
        self._store = NodeStore(client)
        self._key = key
        self._on_progress = on_progress
        self._on_warning = on_warning

    @property
    def key(self) -> KeyPair:
        """Raises Invalid(`unknown_key`) if none was given."""
        if self._key is None:
            raise Invalid("unknown_key", "this needs a key: pass one after the client")
        return self._key

    # Files.

    async def put(
        self,
        source: Path | str | ReadableFile,
        *,
        days: float | None = None,
        name: str | None = None,
        is_content_only: bool = False,
    ) -> UploadedObject:
        """Encrypt and store a file, a folder, or the rest of an open binary file.

        days: for how long storage providers are paid to keep it. None: only the node keeps it.
        name: by default that of the path.
        is_content_only: without modes, times and empty folders. Then equal files have one CID.

        Raises Invalid: `storage_file_unreadable`, `file_changed`, `object_too_large`,
        `providers_few`; Unavailable: `file_unreadable`, `object_incomplete`; and as `keep`.
        """
        source = Path(source) if isinstance(source, str) else source
        code = ErasureCode(*TESTNET_CODE)
        if days is not None:
            code = deals.choose_code(len(await deals.offers_of(self.client)))
        encoder = ObjectEncoder(OwnerKeys(self.key), code)
        if name is None:
            name = source.resolve().name if isinstance(source, Path) else ""
        check_name(name)
        step = f"Storing {source if isinstance(source, Path) else name or '-'}"
        with files.open_source(source, encoder.segment_bytes) as opened:
            appendix = None if is_content_only else opened.appendix
            try:
                ended = await put_object(
                    self._store,
                    encoder,
                    opened.file,
                    name,
                    opened.files,
                    lambda done: self._on_progress(step, done / opened.size if opened.size else 0),
                    b"" if appendix is None else schema.encode(appendix),
                )
            except Invalid:
                # Unlike an interrupted upload, this one cannot be continued.
                with suppress(Invalid, Unavailable):
                    await release_upload(self._store, encoder, name)
                raise
        deal = None if days is None else await self.keep(ended.cid, days)
        return UploadedObject(
            ended.cid, ended.manifest.size, bytes_stored(ended.map), tuple(opened.left_out), deal
        )

    async def get(
        self, cid: Cid, out: Path | str | None = None, *, start: int = 0, length: int | None = None
    ) -> Path:
        """Write a file or folder that is the key's own, granted to it, or public. Returns where.

        out: must not exist. By default, the object's name or a public file's CID, in the current
        folder. start, length: write only these bytes of the content.

        Raises Invalid: `file_exists`, `name_unsafe`, `not_a_file`; Unavailable: `file_unwritable`,
        `disk_too_full`.
        """
        part, out = _part(start, length), None if out is None else Path(out)
        if cid[1] != DAG_CBOR:
            place = out or Path(format_cid(cid))
            if await trio.Path(place).exists():
                raise files.in_the_way(place)
            output, folder = open_result(place), place.absolute().parent
            await files.fetch_public(self._store, cid, output, folder, part, self._on_progress)
            return place
        stored = await open_readable(self._store, cid, self.key)
        place = files.choose_place(stored, out)
        if start or length is not None:
            with open_result(place, is_private=True) as file:
                await files.send_part(stored.open_reader(), file, part.start, part.stop)
        else:
            is_own = stored.map.owner in (None, self.key.address)
            await files.receive(
                stored, cid, place, self._on_progress, self._on_warning, is_own=is_own
            )
        return place

    async def get_into(
        self, cid: Cid, file: BinaryIO, *, start: int = 0, length: int | None = None
    ) -> None:
        """As `get`, into an open file. A public file must fit in the folder for temporary files."""
        part = _part(start, length)
        if cid[1] != DAG_CBOR:
            output, folder = nullcontext(file), Path(tempfile.gettempdir())
            await files.fetch_public(self._store, cid, output, folder, part, self._on_progress)
        else:
            stored = await open_readable(self._store, cid, self.key)
            await files.send_part(stored.open_reader(), file, part.start, part.stop)

    async def export(self, cid: Cid, out: Path | str) -> Cid:
        """Write an object, not encrypted, as a CAR archive. Returns the CID that it has in IPFS."""
        stored = await open_readable(self._store, cid, self.key)
        with open_result(Path(out), is_private=True) as file:
            return await write_car(stored.pieces(), file)

    async def publish(self, file: Path | str) -> Cid:
        """Put a file on the node for everybody, not encrypted. The node serves it as `/ipfs/CID`.

        Raises Invalid: `storage_file_unreadable`, `file_changed`.
        """
        return await files.publish_file(self._store, Path(file))

    async def objects(self) -> list[ListedObject]:
        """The key's objects and unfinished uploads, at the node and at providers, by name."""
        paid = {deal.view.map: deal for deal in await self.deals()}
        try:
            kept = await self._store.list_objects()
        except Invalid as fault:  # a node tells them only to its owner
            self._on_warning(f"Only files with a deal are listed: {fault.message}.")
            kept = []
        listed = [await self._describe(cid, paid.get(cid)) for cid in {*kept, *paid}]
        return sorted(filter(None, listed), key=lambda entry: (entry.name, format_cid(entry.cid)))

    async def _describe(self, cid: Cid, deal: StorageDeal | None) -> ListedObject | None:
        """None if it has no deal, and belongs to somebody else or its map is lost."""
        owner, data = OwnerKeys(self.key), await self._store.get(cid) or b""
        is_placed = deal is not None and deal.view.completed is not None
        try:
            map_ = read_map(data) if cid[1] == DAG_CBOR else None
            label = read_label(owner, data if map_ is None else map_.label)
        except Invalid:
            return None if deal is None else ListedObject(cid, "", None, None, is_placed, deal)
        stored_bytes = 0 if map_ is None else bytes_stored(map_)
        was_complete = map_ is not None if deal is None else is_placed
        return ListedObject(cid, label.name, label.size, stored_bytes, was_complete, deal)

    async def remove(self, cid: Cid) -> None:
        """Let the node delete an object, and end its deal. Raises Invalid(`unknown_object`)."""
        key = self.key
        was_kept = await self._store.release(cid)
        if deal := await deals.own_deal(self.client, key.address, cid):
            await self.client.send_and_wait(key, EndStorage(deal.id))
        elif not was_kept:
            raise Invalid("unknown_object", "you store no such object: see `aios storage ls`")

    # Who keeps an object.

    async def keep(self, cid: Cid, days: float) -> Hash:
        """Pay providers to keep an object for at least so many days from now, instead of the node.

        Waits until they have it, and returns the id of the deal. Raises Unavailable: `room_scarce`
        (each column needs its own provider), `epoch_full`, `deal_pending`.
        """
        map_ = await fetch_map(self._store, cid)
        epochs = deals.epochs_of(await self.client.params(), days)
        deal = await deals.order_deal(self.client, self.key, cid, map_, epochs, self._on_progress)
        await self._store.release(cid)
        return deal

    async def extend(self, cid: Cid, days: float) -> Epoch:
        """Pay for so many days more. Returns the last epoch of the deal. Raises as `deal`."""
        deal = await deals.require_deal(self.client, self.key.address, cid)
        epochs = deals.epochs_of(await self.client.params(), days)
        await deals.pay(self.client, self.key, ExtendStorage(deal.id, epochs))
        return (await self.client.read(get_deal, GetDeal(deal.id))).end

    async def deal(self, cid: Cid) -> StorageDeal:
        """The key's deal for an object. Raises Invalid(`unknown_object`)."""
        return (
            await self._in_days([await deals.require_deal(self.client, self.key.address, cid)])
        )[0]

    async def deals(self) -> list[StorageDeal]:
        """All that the key pays providers for."""
        return await self._in_days(await deals.find_deals(self.client, self.key.address))

    async def _in_days(self, views: Sequence[DealView]) -> list[StorageDeal]:
        epoch = (await self.client.status()).epoch
        days = deals.days_per_epoch(await self.client.params())
        return [
            StorageDeal(
                view, max(0.0, (view.end + 1 - epoch) * days), Amount(round(view.rate / days))
            )
            for view in views
        ]

    async def pin(self, cid: Cid) -> None:
        """Keep a whole object on the node."""
        await restore_object(self._store, cid)

    async def health(self, cid: Cid) -> ObjectHealth:
        """Try to read an object: fetch some fragments of each of its columns."""
        map_ = await fetch_map(self._store, cid)
        step = -(-len(map_.rows) // SAMPLES)
        rows = map_.rows[::-step]  # the last segment is always among them
        columns, readable = len(rows[0]), 0
        for column in range(columns):
            readable += all([await self._store.get(fragment_cid(row[column])) for row in rows])
        state: Final = (
            "complete" if readable == columns else "damaged" if readable >= map_.needed else "lost"
        )
        return ObjectHealth(state, columns, readable, map_.needed)

    async def repair(self, cid: Cid) -> int:
        """Calculate the lost fragments of an object from the others. Returns their number."""
        owner = self.key.address
        was_kept = cid in await self._store.list_objects()
        restored = await restore_object(self._store, cid)
        if deal := await deals.own_deal(self.client, owner, cid):
            await deals.wait_until_stored(self.client, deal.id, self._on_progress)
            if not was_kept:
                await self._store.release(cid)  # the providers have it now
        return restored

    # Who may read an object.

    async def grant(
        self, cid: Cid, readers: Sequence[Address | PublicKey], *, work: Hash | None = None
    ) -> list[Address]:
        """Let others read an object until its deal ends. Returns their addresses.

        work: a task or job. The readers are then delegates, who let its workers read the object.

        Raises as `deal`, and Invalid(`unknown_public_key`) for an address that has signed nothing.
        """
        deal = await deals.require_deal(self.client, self.key.address, cid)
        stored = await open_readable(self._store, cid, self.key)
        keys = [await grants.key_of_reader(self.client, reader) for reader in readers]
        given = tuple(Grant(reader, wrap(stored.key, reader), work) for reader in keys)
        await self.client.send_and_wait(self.key, GrantFile(deal.id, given))
        return [*map(address_of, keys)]

    async def revoke(self, cid: Cid, readers: Collection[Address | PublicKey] | None = None) -> Cid:
        """Take back grants, by default all, and store the object again with new keys.

        Returns its new CID, which the other readers need. A new deal replaces the old one.
        """
        client, key = self.client, self.key
        deal = await deals.own_deal(client, key.address, cid)
        kept = [] if deal is None else await self._take_back(deal, readers)
        new = await self._encrypt_again(cid)
        if deal is not None:
            left = max(1, deal.end - await deals.current_epoch(client))
            replaced = await deals.order_deal(
                client, key, new.cid, new.map, left, self._on_progress
            )
            if kept:
                secret = read_label(OwnerKeys(key), new.map.label).key
                given = (Grant(old.reader, wrap(secret, old.reader), old.work) for old in kept)
                await client.send_and_wait(key, GrantFile(replaced, tuple(given)))
            await client.send_and_wait(key, EndStorage(deal.id))
            await self._store.release(new.cid)
        await self._store.release(cid)
        return new.cid

    async def _take_back(
        self, deal: DealView, readers: Collection[Address | PublicKey] | None
    ) -> list[Grant]:
        """Remove grants from the chain at once, before the long work. Returns the others."""
        given = (await self.client.read(get_grants, GetGrants(deal.owner, deal.map))).given
        keys = {address_of(grant.reader): grant.reader for grant in given}
        gone = set[PublicKey]()
        for address in keys if readers is None else map(grants.address_of_reader, readers):
            if address in keys:
                gone.add(keys[address])
            else:  # no error: an interrupted call has taken it back already
                self._on_warning(
                    f"{format_address(address)} has no grant from you for this object."
                )
        if gone:
            await self.client.send_and_wait(self.key, RevokeGrants(deal.id, tuple(sorted(gone))))
        return [grant for grant in given if grant.reader not in gone]

    async def _encrypt_again(self, cid: Cid) -> EncodedObject:
        old = await open_readable(self._store, cid, self.key)
        code = ErasureCode(old.map.needed, len(old.map.rows[0]))
        return await put_pieces(
            self._store,
            ObjectEncoder(OwnerKeys(self.key), code, cid),
            old.pieces(),
            old.manifest.name,
            old.manifest.files,
            lambda done: self._on_progress("Encrypting", done / max(1, old.manifest.size)),
            old.appendix,
        )

    async def delegate(
        self,
        cids: Sequence[Cid],
        on_passed: Callable[[Cid, Address], None] = lambda _cid, _worker: None,
    ) -> NoReturn:
        """Let workers read these objects when the chain draws them, until this is cancelled.

        The owners must have granted them to the key, with `work`. Open the client with `checked`
        unless the node is your own: it could claim that the chain has drawn somebody.

        on_passed: gets an object, and a worker that can read it now.
        """
        key, warned = self.key, ""
        owners = {cid: (await fetch_map(self._store, cid)).owner for cid in cids}
        known = {cid: owner for cid, owner in owners.items() if owner is not None}
        while True:
            for cid, owner in known.items():
                try:
                    await grants.pass_keys(self.client, cid, owner, key, partial(on_passed, cid))
                except (Invalid, Unavailable) as fault:  # a round may have ended meanwhile
                    if str(fault) != warned:
                        self._on_warning(str(fault))
                    warned = str(fault)
            await trio.sleep(deals.POLL_S)


def _part(start: int, length: int | None) -> range:
    if start < 0 or (length or 0) < 0:
        raise ValueError("start and length must not be negative")
    return range(start, SIZE_MAX if length is None else start + length)
