"""How a storage provider gets a column: fragment by fragment, from whoever has them.

If nobody has a fragment any more, it is calculated from those of other columns.
"""

from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, nullcontext
from dataclasses import dataclass
from functools import partial
from typing import Final

import trio

from p2p_aios.codec import schema
from p2p_aios.codec.cid import fragment_cid
from p2p_aios.crypto.leaves import leaf_root
from p2p_aios.crypto.merkle import merkle_root_of
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.ledger.storage.records import Deal
from p2p_aios.node.peers.holders import holders_of
from p2p_aios.node.work.kinds import Tools
from p2p_aios.storage.columns import ColumnStore
from p2p_aios.storage.objects.erasure import ErasureCode
from p2p_aios.storage.objects.transfer import gather, ungrouped
from p2p_aios.types.possession import FRAGMENT_BYTES, FRAGMENT_LEAVES, column_of
from p2p_aios.types.storage import DealId, FragmentMap, map_bytes_max
from p2p_aios.units import Cid, Hash

FRAGMENTS_PER_COLUMN: Final = 4
"""Fragments of one column that a provider fetches or calculates at the same time."""
FURTHER_FRAGMENTS_MAX: Final = 6
"""The same for all columns together, without the first one of each. Each may need the memory of a
whole segment. The first one needs no slot, because hostile owners can keep slots for long."""
TRIES: Final = 2
"""How many times all peers are asked for a fragment before it is calculated from others."""


class ColumnFiller:
    """Stores the missing fragments of columns."""

    def __init__(self, columns: ColumnStore) -> None:
        self._columns = columns
        self._slots = trio.Semaphore(FURTHER_FRAGMENTS_MAX)

    async def fill(
        self, tools: Tools, deal: Deal, column: int, wanted: Collection[int] | None = None
    ) -> None:
        """Store all missing fragments of a column, or only those with the numbers `wanted`.

        The provider must prove every leaf, so it agrees only to those that exist. It begins with
        the last fragment. So it soon finds out if an order is wrong.

        Raises Invalid(`column_mismatch`, `map_mismatch`), Unavailable(`file_lost`).
        """
        data, rows = await fetch_map(tools, deal)
        name, roots = column_name(deal.id, column), [row[column] for row in rows]
        if merkle_root_of(roots) != deal.columns[column].root:
            raise _mismatch()
        height = tools.chain.tip.height
        await trio.to_thread.run_sync(self._columns.begin, name, deal.map, data, height, roots)
        missing = await trio.to_thread.run_sync(self._columns.missing, name, roots)
        left = [each for each in missing if wanted is None or each in wanted]
        source = _Source(tools, deal, column, rows)

        async def store(number: int) -> None:
            found = await source.fetch(number)
            add = partial(self._columns.add, name, number, roots[number], found)
            await trio.to_thread.run_sync(add)

        if left:
            await store(left.pop())
            await self._store_all(left, store)

    async def _store_all(self, left: list[int], store: Callable[[int], Awaitable[None]]) -> None:
        """Store the fragments with these numbers, several at the same time."""
        unfinished = set(left)

        async def store_some(slot: AbstractAsyncContextManager[None]) -> None:
            while left:
                async with slot:
                    if left:
                        number = left.pop()
                        await store(number)
                        unfinished.discard(number)
            if not unfinished:
                nursery.cancel_scope.cancel()  # others may still wait for a slot

        async with ungrouped(), trio.open_nursery() as nursery:
            nursery.start_soon(store_some, nullcontext())
            for _ in range(FRAGMENTS_PER_COLUMN - 1):
                nursery.start_soon(store_some, self._slots)


@dataclass(slots=True)
class _Source:
    """Where the fragments of one column come from."""

    tools: Tools
    deal: Deal
    column: int
    rows: Sequence[Sequence[Hash]]
    is_lost: bool = False
    """If one fragment has no other holder, the rest of the column has none, either."""

    async def fetch(self, number: int) -> bytes:
        """Raises as `ColumnFiller.fill`."""
        row = self.rows[number]
        cid = fragment_cid(row[self.column])
        found = None if self.is_lost else await self._fetch({cid: self.column}, cid)
        if found is None:
            self.is_lost = True
            found = await self._rebuild(row)
        if number == len(self.rows) - 1:
            roots = [each[self.column] for each in self.rows]
            is_right = column_of(roots, len(found)).leaves == self.deal.leaves
        else:
            is_right = len(found) == FRAGMENT_BYTES
        if not is_right:
            raise _mismatch()
        return found

    async def _fetch(self, columns: Mapping[Cid, int], cid: Cid) -> bytes | None:
        """columns: in which column of the deal each fragment is."""
        holder = self.deal.columns[columns[cid]].holder
        holders = [holder] if holder else ()
        try:
            return await self.tools.blobs.pull(cid, FRAGMENT_BYTES, TRIES, holders)
        except Unavailable:
            return None

    async def _rebuild(self, row: Sequence[Hash]) -> bytes:
        """Calculate a fragment from those of other columns.

        Raises Unavailable(`file_lost`), Invalid(`column_mismatch`, `fragments_unequal`).
        """
        others = [number for number in range(len(row)) if number != self.column]
        cids = [fragment_cid(row[number]) for number in others]
        fetch = partial(self._fetch, dict(zip(cids, others, strict=True)))
        try:
            fragments = await gather(fetch, cids, self.deal.needed)
        except Unavailable as fault:
            raise Unavailable(
                "file_lost", f"{fault.message}; more providers must come back", Trait.AGAIN
            ) from None
        found = {others[index]: fragment for index, fragment in fragments.items()}
        code = ErasureCode(self.deal.needed, len(row))
        restored = await trio.to_thread.run_sync(code.restore_one, found, self.column)
        # The owner may have made columns that do not belong together.
        if await trio.to_thread.run_sync(leaf_root, restored) != row[self.column]:
            raise _mismatch()
        return restored


def column_name(deal: DealId, column: int) -> str:
    """Name of a column in the store."""
    return f"{deal.hex()}-{column}"


async def fetch_map(tools: Tools, deal: Deal) -> tuple[bytes, Sequence[Sequence[Hash]]]:
    """The map of a file, and the roots of all fragments: a row for each segment.

    Raises Invalid(`map_mismatch`), Unavailable(`blob_absent`).
    """
    fragments = -(-deal.leaves // FRAGMENT_LEAVES)
    bytes_max = map_bytes_max(fragments, len(deal.columns))
    data = await tools.blobs.pull(deal.map, bytes_max, TRIES, holders_of(deal))
    # In a thread, because strangers make the maps, and a large one takes long.
    decode = partial(schema.decode, FragmentMap, data, bytes_max)
    rows = (await trio.to_thread.run_sync(decode)).rows
    if len(rows) != fragments or any(len(row) != len(deal.columns) for row in rows):
        raise Invalid("map_mismatch", "the map of the file does not fit its deal")
    return data, rows


def _mismatch() -> Invalid:
    return Invalid("column_mismatch", "the column is not what the deal says")
