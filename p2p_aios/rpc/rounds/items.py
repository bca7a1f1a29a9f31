"""Stores the items of rounds, fetches them from peers, and adds masked chunks.

All sites ask for the same sums and items at about the same time. So each sum is calculated once,
and kept beside its chunks, and each item is fetched once.
"""

import hashlib
from collections.abc import AsyncIterable, Awaitable, Callable, Sequence
from contextlib import AsyncExitStack, suppress
from dataclasses import dataclass
from io import BytesIO
from pathlib import Path
from typing import BinaryIO, Final

import trio

from p2p_aios.codec.cid import format_cid
from p2p_aios.errors import AiosError, Invalid, Trait, Unavailable, first_error
from p2p_aios.rpc.chain.running import PULLS_MAX, RoundsNode, WantedItem
from p2p_aios.rpc.rounds.keeping import RoundKeeper, using_disk
from p2p_aios.rpc.rounds.rules import OPERATOR, PEERS, RoundStudy
from p2p_aios.rpc.transfer.drafts import open_draft
from p2p_aios.storage.rounds import SlotFolder
from p2p_aios.system.files import flush_path
from p2p_aios.types.rounds import Slot, add_chunk, counted_bytes
from p2p_aios.units import Address, Cid, Hash

FETCHES_MAX: Final = PULLS_MAX - 2
"""Items that are fetched at the same time. The other places stay free for blobs."""
ADDING_MAX: Final = 2
"""Threads that add. Each has two chunks in memory."""


@dataclass(frozen=True, slots=True)
class SlotAccess:
    """A party's request for one slot."""

    study: Hash
    slot: Slot
    account: Address | None
    """None for the operator."""
    pay_search: Callable[[], Awaitable[None]]
    """Is called before peers are asked for an item. It raises Unavailable if they must not be."""


class RoundItems:
    """Each method also raises as `RoundKeeper.read_study`, and Unavailable(`storage_failed`)."""

    def __init__(self, keeper: RoundKeeper, node: RoundsNode) -> None:
        self._keeper = keeper
        self._store = keeper.store
        self._node = node
        self._fetching = trio.CapacityLimiter(FETCHES_MAX)
        self._adding = trio.CapacityLimiter(ADDING_MAX)

    async def put(
        self, access: SlotAccess, cid: Cid, size: int, pieces: AsyncIterable[bytes]
    ) -> None:
        """Store an item. A refusal comes before the first piece is read.

        Raises Invalid(`slot_full`); as `require_sender`, `reserve` and `open_draft`.
        """
        study, sender = await self._open(access), access.account or OPERATOR
        study.require_sender(access.slot, access.account)
        await self._keeper.drop_old_slots(study)
        if await self._has(access, cid):
            async for _ in pieces:  # Otherwise the connection would have to be closed.
                pass
            return
        self._require_allowance(study, access.slot, sender, size)
        is_synced = _is_synced(access.slot)
        async with (
            self._keeper.reserve(access.study, size),
            open_draft(self._store.drafts, pieces, size, cid, is_synced=is_synced) as draft,
        ):
            await self._adopt(access, cid, draft.path, draft.size, sender)

    async def lacking(self, access: SlotAccess, cids: Sequence[Cid]) -> list[Cid]:
        study = await self._keeper.read_study(access.study)
        await self._keeper.drop_old_slots(study)
        folder = await self._keeper.find(access.study, access.slot)
        return [cid for cid in cids if folder is None or cid not in folder.items]

    async def open_item(self, access: SlotAccess, cid: Cid, bytes_max: int) -> BinaryIO:
        """Open an item, which the caller closes. A larger one than `bytes_max` is not fetched.

        Raises Unavailable(`item_absent`), and as `reserve`.
        """
        await self._open(access)
        await self._fetch(access, cid, bytes_max, 0)
        folder = await self._require_items(access, [cid])
        with using_disk():
            try:
                return (folder.path / cid.hex()).open("rb", buffering=0)
            except FileNotFoundError:
                self._store.forget(folder, cid)
                raise _absent(cid) from None

    async def open_sum(self, access: SlotAccess, cids: Sequence[Cid], size: int) -> BinaryIO:
        """Open the sum of chunks. Raises Invalid(`chunk_malformed`), and as `open_item`."""
        study = await self._open(access)
        name = "sum-" + hashlib.sha256(b"".join(sorted(cids)) + size.to_bytes(8)).hexdigest()
        async with self._keeper.lock((access.study, access.slot, name)):
            folder = await self._keeper.find(access.study, access.slot)
            if folder is not None and name in folder.sums:
                with using_disk():
                    try:
                        return (folder.path / name).open("rb", buffering=0)
                    except FileNotFoundError:
                        self._store.forget_sum(folder, name)
            if folder is None or not folder.items.keys() >= set(cids):
                await self._fetch_all(access, cids, size)
            folder = await self._require_items(access, cids)
            for cid in cids:
                if folder.items[cid] != size:
                    why = f"{format_cid(cid)} has {folder.items[cid]} bytes instead of {size}"
                    raise Invalid("chunk_malformed", why)
            return await self._add(study, folder, name, cids, size)

    async def _add(
        self, study: RoundStudy, folder: SlotFolder, name: str, cids: Sequence[Cid], size: int
    ) -> BinaryIO:
        """Calculate a sum, and keep it if there is room."""
        async with AsyncExitStack() as stack:
            draft = None
            with suppress(Unavailable):
                await stack.enter_async_context(
                    self._keeper.reserve(study.record.id, size, is_sum=True)
                )
                draft = self._store.name_draft()
                stack.callback(draft.unlink, missing_ok=True)
            paths = [folder.path / cid.hex() for cid in cids]
            with using_disk():
                try:
                    total = await trio.to_thread.run_sync(
                        _add_files, paths, size, draft, limiter=self._adding
                    )
                except _ChunkLost as lost:
                    self._store.forget(folder, cids[lost.place])
                    raise _absent(cids[lost.place]) from None
                if draft is not None and folder.items:  # A dropped slot has none.
                    self._store.adopt_sum(folder, name, draft)
                    self._limit_sums(folder, study.upload_bytes)
            return BytesIO(total)

    def _limit_sums(self, folder: SlotFolder, bytes_max: int) -> None:
        """The sums that sites need are as large as one upload. Beyond that, the oldest ones go."""
        while folder.sum_bytes > bytes_max:
            self._store.forget_sum(folder, next(iter(folder.sums)))

    async def _fetch_all(self, access: SlotAccess, cids: Sequence[Cid], size: int) -> None:
        try:
            async with trio.open_nursery() as nursery:
                for place, cid in enumerate(cids):
                    nursery.start_soon(self._fetch, access, cid, size, place)
        except ExceptionGroup as group:
            raise first_error(group, AiosError) from None

    async def _fetch(self, access: SlotAccess, cid: Cid, bytes_max: int, place: int) -> None:
        """Get an item from a peer, unless it is here."""
        if await self._has(access, cid):
            return
        async with self._keeper.lock((access.study, access.slot, cid)):
            if await self._has(access, cid):
                return
            await access.pay_search()
            wanted = WantedItem(access.study, str(access.slot), cid, bytes_max, place)
            async with self._fetching:
                await self._pull(access, wanted)

    async def _pull(self, access: SlotAccess, wanted: WantedItem) -> None:
        """Its size is not known before. The spared part of the disk has room for all pulls."""
        self._require_allowance(await self._open(access), access.slot, PEERS, 0)
        draft = self._store.name_draft()
        with using_disk():
            try:
                draft.touch()
                if not await self._node.fetch(wanted, draft):
                    raise _absent(wanted.cid)
                size = draft.stat().st_size
                if _is_synced(access.slot):
                    await trio.to_thread.run_sync(flush_path, draft)
                async with self._keeper.reserve(access.study, size):
                    await self._adopt(access, wanted.cid, draft, size, PEERS)
            finally:
                draft.unlink(missing_ok=True)

    async def _adopt(
        self, access: SlotAccess, cid: Cid, draft: Path, size: int, sender: bytes
    ) -> None:
        """The study may have gone on while the bytes arrived, and other items may have come."""
        study = await self._open(access)
        if await self._has(access, cid):
            return
        self._require_allowance(study, access.slot, sender, size)
        with using_disk():
            path = self._store.adopt(access.study, access.slot, cid, draft, sender)
            if _is_synced(access.slot):
                await trio.to_thread.run_sync(_sync_folders, path)
        # A result that comes after the end is an old one at once.
        await self._keeper.drop_old_slots(study)

    async def _open(self, access: SlotAccess) -> RoundStudy:
        study = await self._keeper.read_study(access.study)
        study.require_open(access.slot, self._keeper.results_ms)
        return study

    async def _has(self, access: SlotAccess, cid: Cid) -> bool:
        folder = await self._keeper.find(access.study, access.slot)
        return folder is not None and cid in folder.items

    async def _require_items(self, access: SlotAccess, cids: Sequence[Cid]) -> SlotFolder:
        folder = await self._keeper.find(access.study, access.slot)
        if folder is None:
            raise _absent(cids[0])
        if missing := [cid for cid in cids if cid not in folder.items]:
            raise _absent(missing[0])
        return folder

    def _require_allowance(self, study: RoundStudy, slot: Slot, sender: bytes, size: int) -> None:
        folder = self._store.find(study.record.id, slot)
        sent = 0 if folder is None else folder.sent[sender]
        if sent + counted_bytes(size) <= study.allowance(sender):
            return
        who = "this node's peers" if sender == PEERS else "you"
        raise Invalid(
            "slot_full",
            f"the study allows {who} {study.allowance(sender)} bytes in slot {slot}; {sent} are "
            f"used, and this item counts {counted_bytes(size)}",
        )


class _ChunkLost(Exception):
    """The file of a chunk has gone, or has lost its end."""

    def __init__(self, place: int) -> None:
        self.place = place


def _add_files(paths: Sequence[Path], size: int, draft: Path | None) -> bytearray:
    """Add chunks, and write their sum to `draft`. Raises _ChunkLost and OSError."""
    total, chunk = bytearray(size), bytearray(size)
    for place, path in enumerate(paths):
        try:
            with path.open("rb") as file:
                if file.readinto(chunk if place else total) != size:
                    raise _ChunkLost(place)
        except FileNotFoundError:
            raise _ChunkLost(place) from None
        if place:
            add_chunk(total, chunk)
    if draft is not None:
        draft.write_bytes(total)
    return total


def _is_synced(slot: Slot) -> bool:
    """Nobody may be there to upload a start or a result again."""
    return not isinstance(slot, int)


def _sync_folders(item: Path) -> None:
    with suppress(FileNotFoundError):  # Its slot has just been dropped.
        for folder in item.parents[:3]:
            flush_path(folder)


def _absent(cid: Cid) -> Unavailable:
    return Unavailable(
        "item_absent",
        f"neither this node nor its peers serve {format_cid(cid)} in this slot; try again",
        Trait.AGAIN,
        Trait.UNSERVED,
    )
