"""How a storage provider proves its columns, and repairs them.

A damaged fragment is found when a challenge asks for it, or when somebody reads it. The provider
first gets this fragment again, from others, so that it can answer the challenge. Then it examines
the whole column, because a damage is seldom alone. If the disk is new, all columns are fetched.
"""

import logging
from contextlib import suppress
from typing import Final

import trio

from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.ledger.state import State
from p2p_aios.ledger.storage.holdings import list_holdings
from p2p_aios.ledger.storage.records import DEALS, PROVIDERS, Deal, Holding, Target
from p2p_aios.node.work.column_filling import ColumnFiller, column_name
from p2p_aios.node.work.kinds import Tools
from p2p_aios.storage.columns import ColumnStore
from p2p_aios.types.possession import FRAGMENT_LEAVES, Column, LeafProof, is_leaf_of, prove_leaf
from p2p_aios.types.storage import DEAL_MAP_BYTES_MAX
from p2p_aios.units import Height

REPAIR_S_MAX: Final = 30.0
"""How long a provider tries to get a fragment again before it admits the damage."""
LEAVES_PER_S_LEAST: Final = 1024
"""A column that comes more slowly goes on after the next challenge. First come the others."""

log = logging.getLogger(__name__)


class ColumnProver:
    """Answers challenges, and repairs what they show to be damaged."""

    def __init__(self, columns: ColumnStore, filler: ColumnFiller) -> None:
        self._columns = columns
        self._filler = filler
        self._doubtful: set[str] = set()
        """Columns with a damage, which have not been examined as a whole."""
        self._repairing = trio.Lock()

    async def prove(self, tools: Tools, deal: Deal | None, target: Target) -> LeafProof | None:
        """None if the deal has ended, or if the fragment is lost and nobody helps in time."""
        if deal is None:
            return None
        proof = await trio.to_thread.run_sync(self._prove, deal, target)
        if proof is None:
            self._doubtful.add(column_name(target.deal, target.column))
            number = target.leaf // FRAGMENT_LEAVES
            with trio.move_on_after(REPAIR_S_MAX), suppress(Invalid, Unavailable):
                await self._filler.fill(tools, deal, target.column, [number])
            proof = await trio.to_thread.run_sync(self._prove, deal, target)
        return proof

    async def repair(self, tools: Tools) -> None:
        """Get everything again that this node should have, and has lost."""
        if self._repairing.locked():
            return
        async with self._repairing:
            await self._restore_maps(tools)
            await self._examine()
            for held in await trio.to_thread.run_sync(self._list_incomplete, tools):
                await self._restore_column(tools, held)

    def _prove(self, deal: Deal, target: Target) -> LeafProof | None:
        """None if this node has lost the fragment. A wrong proof would spoil all others."""
        roots = self._columns.roots(column_name(target.deal, target.column))
        number = target.leaf // FRAGMENT_LEAVES
        fragment = self._columns.read(roots[number]) if number < len(roots) else None
        if fragment is None:
            return None
        proof = prove_leaf(roots, fragment, target.leaf)
        column = Column(deal.columns[target.column].root, deal.leaves)
        return proof if is_leaf_of(column, target.leaf, proof) else None

    async def _restore_maps(self, tools: Tools) -> None:
        """Others need the maps to read and repair the files."""
        for map in await trio.to_thread.run_sync(self._columns.lost_maps):
            with suppress(Unavailable):
                data = await tools.blobs.pull(map, DEAL_MAP_BYTES_MAX, 1)
                await trio.to_thread.run_sync(self._columns.keep_map, map, data)

    async def _examine(self) -> None:
        """Read the doubtful columns. The store notes which fragments are damaged."""
        while self._doubtful:
            name = self._doubtful.pop()
            for root in await trio.to_thread.run_sync(self._columns.roots, name):
                await trio.to_thread.run_sync(self._columns.read, root)

    def _list_incomplete(self, tools: Tools) -> list[Holding]:
        """Columns that the chain expects from this provider, and that are not complete."""
        with tools.chain.state() as reader:
            state = State(reader)
            provider = state.get(PROVIDERS, tools.key.address)
            begun = {*self._columns.names(Height(tools.chain.tip.height + 1))}
            incomplete = self._columns.incomplete()
            if provider is None or (not incomplete and provider.columns <= len(begun)):
                return []
            return [
                held
                for held in list_holdings(state, provider.address, provider.columns)
                if column_name(held.deal, held.column) not in begun - incomplete
            ]

    async def _restore_column(self, tools: Tools, held: Holding) -> None:
        name = column_name(held.deal, held.column)
        with tools.chain.state() as reader:
            deal = State(reader).get(DEALS, held.deal)
        if deal is None:
            return
        log.warning("column %s is damaged: it is fetched again", name)
        try:
            with trio.move_on_after(REPAIR_S_MAX + deal.leaves / LEAVES_PER_S_LEAST):
                await self._filler.fill(tools, deal, held.column)
                log.info("column %s is complete again", name)
                return
            log.warning("column %s comes too slowly: others are repaired first", name)
        except (Invalid, Unavailable) as error:
            log.warning("column %s cannot be repaired yet: %s", name, error)
