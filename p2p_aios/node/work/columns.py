"""The duties of a storage provider (`ledger.storage`): offer room, store columns, and prove them.

See `column_filling` for how it gets a column, and `column_proving` for its proofs and repairs.
"""

from collections.abc import Iterator
from dataclasses import dataclass, replace
from typing import ClassVar, Final

import trio

from p2p_aios.crypto.leaves import LEAF_BYTES
from p2p_aios.errors import Trait, Unavailable
from p2p_aios.ledger.registry.records import CHAIN
from p2p_aios.ledger.state import State, StateReader
from p2p_aios.ledger.storage.providers import bond_for
from p2p_aios.ledger.storage.queues import list_searching_deals
from p2p_aios.ledger.storage.records import (
    DEALS,
    PROVIDER_INDEX,
    PROVIDERS,
    Deal,
    Provider,
    ProviderIndex,
)
from p2p_aios.node.config import ProviderSection
from p2p_aios.node.work.column_filling import ColumnFiller
from p2p_aios.node.work.column_proving import ColumnProver
from p2p_aios.node.work.fair_queue import FairSlots
from p2p_aios.node.work.kinds import DutyKind, Kinds, Seen, Source, Tools
from p2p_aios.storage.columns import ColumnStore
from p2p_aios.types.storage import ConfirmColumn, DealId, OfferStorage, ProveStorage
from p2p_aios.units import Address, Amount, Epoch, Hash

FREE: Final = Amount(0)
COLUMNS_AT_ONCE: Final = 8
"""Columns that a provider fetches at the same time."""
SEARCH_BYTES: Final = 64 << 20
"""To find out that nobody has a column takes as long as to fetch so many bytes."""
SPARE_S: Final = 60.0
"""A provider tries for so much longer than the chain waits for a column. Then others get the place:
the owner of a file may serve it very slowly."""


@dataclass(frozen=True, slots=True)
class OfferRoomDuty:
    """Make the node a provider, as its configuration says."""

    worker: ClassVar[None] = None


@dataclass(frozen=True, slots=True)
class TellAddressDuty:
    """Tell readers that the node has another address now."""

    node: str
    worker: ClassVar[None] = None


@dataclass(frozen=True, slots=True)
class StoreColumnDuty:
    """Store the column for which the validator was drawn."""

    deal: DealId
    column: int
    worker: ClassVar[None] = None


@dataclass(frozen=True, slots=True)
class ProveStorageDuty:
    """Answer the challenge of an epoch."""

    epoch: Epoch
    worker: ClassVar[None] = None


def _find_columns(seen: Seen[Deal]) -> list[StoreColumnDuty]:
    deal = seen.record
    return [
        StoreColumnDuty(deal.id, number)
        for number, column in enumerate(deal.columns)
        if column.heir == seen.validator
    ]


def _find_challenge(seen: Seen[Provider]) -> list[ProveStorageDuty]:
    provider = seen.record
    if provider.address != seen.validator or provider.challenge is None:
        return []
    return [ProveStorageDuty(provider.challenge.epoch)]


def _list_index(reader: StateReader) -> Iterator[tuple[bytes, ProviderIndex]]:
    yield b"", State(reader).require(PROVIDER_INDEX)


def _list_searching(reader: StateReader) -> Iterator[tuple[bytes, Deal]]:
    state = State(reader)
    for id in list_searching_deals(state):
        deal = state.get(DEALS, id)
        if deal is not None:
            yield id, deal


def _list_providers(reader: StateReader) -> Iterator[tuple[bytes, Provider]]:
    state = State(reader)
    for address in state.require(PROVIDER_INDEX).everybody:
        yield address, state.require(PROVIDERS, address)


ALL_PROVIDERS: Final = Source(PROVIDER_INDEX, _list_index)
SEARCHING_DEALS: Final = Source(DEALS, _list_searching)
CHALLENGED: Final = Source(PROVIDERS, _list_providers)


class StorageWork:
    """Offers room, stores columns and proves them."""

    def __init__(
        self, columns: ColumnStore, section: ProviderSection | None = None, node: str = ""
    ) -> None:
        """section: what the node offers. Without it, the operator can still offer room by hand.

        node: multiaddress under which readers can reach this node. Empty if it is unknown.
        """
        self.columns, self.section, self.node = columns, section, node
        self._slots = FairSlots(COLUMNS_AT_ONCE)
        """Of the owners whose columns the node must fetch."""
        self._filler = ColumnFiller(columns)
        self._prover = ColumnProver(columns, self._filler)

    def kinds(self) -> Kinds:
        """The duties of a provider. A node that offers no storage never has one."""
        return (
            DutyKind(
                OfferRoomDuty,
                "offer",
                ALL_PROVIDERS,
                self._find_offer,
                self._offer,
                needs_gateway=False,
            ),
            DutyKind(
                TellAddressDuty,
                "address",
                CHALLENGED,
                self._find_move,
                self._tell_address,
                needs_gateway=False,
            ),
            DutyKind(
                StoreColumnDuty,
                "store",
                SEARCHING_DEALS,
                _find_columns,
                self._store,
                needs_gateway=False,
            ),
            DutyKind(
                ProveStorageDuty,
                "prove",
                CHALLENGED,
                _find_challenge,
                self._prove,
                needs_gateway=False,
            ),
        )

    def _find_offer(self, seen: Seen[ProviderIndex]) -> list[OfferRoomDuty]:
        is_known = seen.validator in seen.record.everybody
        return [] if self.section is None or is_known else [OfferRoomDuty()]

    def _find_move(self, seen: Seen[Provider]) -> list[TellAddressDuty]:
        provider = seen.record
        is_ours = provider.address == seen.validator and not provider.is_leaving
        has_moved = self.section is not None and provider.offer.node != self.node
        return [TellAddressDuty(self.node)] if is_ours and has_moved else []

    async def _offer(self, tools: Tools, _: OfferRoomDuty) -> Hash:
        assert self.section is not None
        owner, room, price = self.section.offer
        offer = OfferStorage(owner, room, price, bond_for(tools.chain.params, room), self.node)
        return await tools.transactions.submit_own(tools.key, offer)

    async def _tell_address(self, tools: Tools, duty: TellAddressDuty) -> Hash:
        with tools.chain.state() as reader:
            known = State(reader).get(PROVIDERS, tools.key.address)
        if known is None:
            raise Unavailable("not_a_provider", "the node offers no storage", Trait.PAST)
        bond = max(known.bond, bond_for(tools.chain.params, known.offer.room))
        offer = replace(known.offer, bond=bond, node=duty.node)
        return await tools.transactions.submit_own(tools.key, offer)

    def forget_columns(self, reader: StateReader, provider: Address) -> None:
        """Delete the columns that the chain does not expect from this provider any more.

        A node that downloads the chain again first sees states in which their deals do not exist
        yet. So only those count that are older than the state.
        """
        state = State(reader)
        for name in self.columns.names(state.require(CHAIN).height):
            deal_text, _, number = name.partition("-")
            deal = state.get(DEALS, bytes.fromhex(deal_text))
            column = None if deal is None else deal.columns[int(number)]
            if column is None or provider not in (column.holder, column.heir):
                self.columns.remove(name)

    async def _store(self, tools: Tools, duty: StoreColumnDuty) -> Hash:
        deal = read_deal(tools, duty.deal)
        # Strangers decide how many columns a provider is drawn for at once.
        async with self._slots.take(deal.owner, SEARCH_BYTES + deal.leaves * LEAF_BYTES):
            deal = read_deal(tools, duty.deal)
            blocks = max(0, deal.columns[duty.column].deadline - tools.chain.tip.height)
            seconds = SPARE_S + blocks * tools.chain.params.block_interval_ms / 1000
            with trio.move_on_after(seconds) as patience:
                await self._filler.fill(tools, deal, duty.column)
        if patience.cancelled_caught:
            raise Unavailable("request_timed_out", "the column came too slowly", Trait.SLOW)
        action = ConfirmColumn(duty.deal, duty.column)
        return await tools.transactions.submit_own(tools.key, action, FREE)

    async def _prove(self, tools: Tools, duty: ProveStorageDuty) -> Hash:
        with tools.chain.state() as reader:
            state = State(reader)
            provider = state.get(PROVIDERS, tools.key.address)
            challenge = None if provider is None else provider.challenge
            if challenge is None or challenge.epoch != duty.epoch:
                raise Unavailable("not_challenged", "the challenge is over", Trait.PAST)
            deals = [state.get(DEALS, target.deal) for target in challenge.targets]
        targets = zip(deals, challenge.targets, strict=True)
        proofs = [await self._prover.prove(tools, deal, target) for deal, target in targets]
        action = ProveStorage(duty.epoch, tuple(proofs))
        sent = await tools.transactions.submit_own(tools.key, action, FREE)
        await self._prover.repair(tools)
        return sent


def read_deal(tools: Tools, id: DealId) -> Deal:
    with tools.chain.state() as reader:
        deal = State(reader).get(DEALS, id)
    if deal is None:
        raise Unavailable("unknown_deal", "the deal has ended", Trait.PAST)
    return deal
