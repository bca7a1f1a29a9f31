"""Carries a parcel between a file and the round store of a node, a few pieces at a time."""

from collections.abc import Awaitable, Callable, Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Final

import trio

from compute.studies.rounds.parcels import PIECE_BYTES, SEALED_PIECE_BYTES, Parcel
from p2p_aios.errors import AiosError, first_error
from p2p_aios.sdk.client import Client
from p2p_aios.types.rounds import Slot
from p2p_aios.types.studies import StudyId
from p2p_aios.units import Cid

AT_ONCE: Final = 4
"""Transfers of one party. A node serves eight of each client address."""


@dataclass(frozen=True, slots=True)
class RoundSlot:
    """Its methods raise as the calls of `Client.round_store`, and OSError."""

    client: Client
    study: StudyId
    slot: Slot
    limit: Callable[[int], AbstractContextManager[object]] = lambda _: nullcontext()
    """Limits the time of a call that moves so many bytes."""
    tell: Callable[[float], None] = lambda _: None
    """Gets the share that is done."""

    async def get(self, cid: Cid, bytes_max: int) -> bytes:
        with self.limit(AT_ONCE * bytes_max):
            return await self.client.round_store.get(self.study, self.slot, cid, bytes_max)

    async def add(self, cids: Sequence[Cid], size: int) -> bytes:
        """The node may have to fetch all these chunks from other nodes."""
        with self.limit(AT_ONCE * len(cids) * size):
            return await self.client.round_store.add(self.study, self.slot, cids, size)

    async def put(self, data: bytes, cid: Cid | None = None) -> None:
        with self.limit(AT_ONCE * len(data)):
            await self.client.round_store.put(self.study, self.slot, data, cid)

    async def put_lacking(self, cids: Sequence[Cid], read: Callable[[int], bytes]) -> None:
        """read: gets the place of an item in `cids`, and runs in a thread."""
        with self.limit(0):
            lacking = {*await self.client.round_store.lacking(self.study, self.slot, cids)}

        async def send(number: int) -> None:
            await self.put(await trio.to_thread.run_sync(read, number), cids[number])

        await gather([partial(send, at) for at, cid in enumerate(cids) if cid in lacking])

    async def put_parcel(self, parcel: Parcel, path: Path, offset: float = 0) -> None:
        """offset: the share of the pieces at which to begin. Sites that all have the same parcel
        begin at different ones, and so divide the work."""
        starts = range(0, len(parcel.pieces), 4 * AT_ONCE)
        first = int(offset * len(starts))
        for done, start in enumerate([*starts[first:], *starts[:first]], 1):
            cids = parcel.pieces[start : start + starts.step]
            await self.put_lacking(cids, partial(_seal, parcel, path, start))
            self.tell(done / len(starts))

    async def get_parcel(self, parcel: Parcel, path: Path) -> None:
        """It goes on behind the pieces that the file has. Also raises as `Parcel.check`."""
        path.touch(0o600)
        for first in range(path.stat().st_size // PIECE_BYTES, len(parcel.pieces), AT_ONCE):
            cids = parcel.pieces[first : first + AT_ONCE]
            pieces = await gather([partial(self.get, cid, SEALED_PIECE_BYTES) for cid in cids])
            await trio.to_thread.run_sync(_write_pieces, parcel, path, first, pieces)
            self.tell((first + len(cids)) / len(parcel.pieces))
        await trio.to_thread.run_sync(parcel.check, path)


async def gather[T](calls: Sequence[Callable[[], Awaitable[T]]]) -> list[T]:
    """Run `AT_ONCE` of them at a time. Raises the first error, and no group."""
    results: dict[int, T] = {}
    waiting = iter(enumerate(calls))

    async def run() -> None:
        for place, call in waiting:
            results[place] = await call()

    try:
        async with trio.open_nursery() as nursery:
            for _ in calls[:AT_ONCE]:
                nursery.start_soon(run)
    except ExceptionGroup as group:
        raise first_error(group, AiosError, Exception) from None
    return [results[place] for place in range(len(calls))]


def _seal(parcel: Parcel, path: Path, start: int, offset: int) -> bytes:
    return parcel.seal_piece(path, start + offset)


def _write_pieces(parcel: Parcel, path: Path, first: int, pieces: Sequence[bytes]) -> None:
    with path.open("r+b") as file:
        file.seek(first * PIECE_BYTES)
        for number, sealed in enumerate(pieces, first):
            file.write(parcel.open_piece(number, sealed))
