"""The records of storage providers and deals."""

from typing import Annotated, Final

from p2p_aios.codec.limits import Range, Size
from p2p_aios.lazy_dataclass import dataclass
from p2p_aios.ledger.marks import Marks
from p2p_aios.ledger.rotation import LastTurn
from p2p_aios.ledger.table import Count, table
from p2p_aios.types.storage import CHALLENGES_MAX, COLUMNS_MAX, ColumnNumber, DealId, OfferStorage
from p2p_aios.units import Address, Amount, Cid, Epoch, Hash, Height

PROVIDERS_MAX: Final = 1024
"""Largest number of providers that get columns. After that, a higher bond replaces the lowest."""
LEAVING_MAX: Final = 1024
"""Largest number of providers whose columns others are taking over."""
RECENT_MAX: Final = 32
COPIES_MAX: Final = 4
"""Largest number of deals to which the name of a file leads."""


@dataclass(frozen=True, slots=True)
class Target:
    """One leaf that a provider must prove."""

    deal: DealId
    column: ColumnNumber
    leaf: Count


@dataclass(frozen=True, slots=True)
class Challenge:
    """What a provider must prove before its next challenge."""

    epoch: Epoch
    targets: Annotated[tuple[Target, ...], Size(1, CHALLENGES_MAX)]
    due: Amount
    """What the provider gets for it."""
    surcharge: Amount
    """What the reserve gets for it."""


@dataclass(frozen=True, slots=True)
class Provider:
    address: Address
    offer: OfferStorage
    """Its current terms. The bond there may be higher than `bond`."""
    bond: Amount
    """What is left of the bond."""
    is_leaving: bool
    """Whether it gets no new columns."""
    used: Count
    """Leaves of the columns that it has or is fetching."""
    columns: Count
    """Number of columns that it has."""
    fetching: Count
    """Number of columns that it must still fetch."""
    rate: Amount
    """What the owners of its columns pay for one epoch."""
    rate_surcharge: Amount
    """What they pay to the reserve for one epoch."""
    fresh: Epoch
    """The last epoch in which it got a new column."""
    fresh_rate: Amount
    """The part of `rate` for columns from this epoch. It is not paid in the same epoch."""
    fresh_surcharge: Amount
    settled: Epoch
    """The last epoch for which the owners of its columns have paid."""
    misses: Count
    """How many times in a row it has proven nothing."""
    failures: Count
    """How many columns in a row it did not store in time. It is drawn less often for this, but it
    loses nothing: perhaps nobody could have fetched them."""
    challenge: Challenge | None
    handed: Count
    """If it is leaving: number of columns for which no successor is searched yet."""
    notice: Epoch
    """If it is leaving: last epoch in which it must keep columns that nobody takes over."""


@dataclass(frozen=True, slots=True)
class ProviderPlace:
    """The place of a provider that gets columns."""

    address: Address
    bond: Amount
    """What is left of its bond."""


@dataclass(frozen=True, slots=True)
class ProviderIndex:
    active: Annotated[tuple[ProviderPlace, ...], Size(0, PROVIDERS_MAX)]
    """Providers that get columns, ascending by address."""
    leaving: Annotated[tuple[Address, ...], Size(0, LEAVING_MAX)]
    """The others, ascending. They keep their columns until somebody else has them."""
    handing: Annotated[tuple[Address, ...], Size(0, LEAVING_MAX)]
    """Those of them with columns for which no successor is searched yet, the first one first."""

    @property
    def everybody(self) -> list[Address]:
        """All providers, ascending."""
        return sorted((*(place.address for place in self.active), *self.leaving))


@dataclass(frozen=True, slots=True)
class StoredColumn:
    """One part of a file, and who has it."""

    root: Hash
    holder: Address | None
    """Provider that has it and is paid."""
    slot: Count
    """Its number in the holder's list."""
    since: Epoch
    """Epoch in which the holder got it. It is paid from the next one on. Without a holder: epoch
    from which the heir keeps room for it."""
    heir: Address | None
    """Provider that was drawn and must fetch it."""
    deadline: Height
    """Last height for the heir to confirm."""
    paid: Count
    """For how many epochs earlier holders were paid."""
    lost_by: Address | None = None
    """Provider that has lost it, until it is stored again."""


@dataclass(frozen=True, slots=True)
class Deal:
    id: DealId
    owner: Address
    columns: Annotated[tuple[StoredColumn, ...], Size(1, COLUMNS_MAX)]
    leaves: Count
    """Number of leaves of each column."""
    needed: Annotated[int, Range(1, COLUMNS_MAX)]
    map: Cid
    price: Amount
    rate: Amount
    """Payment for each column and epoch."""
    rate_surcharge: Amount
    """Surcharge for each column and epoch."""
    epochs: Count
    """For how many epochs its columns are paid in advance."""
    end: Epoch
    """Last epoch in which it is kept."""
    wasted: Count = 0
    """For how many epochs providers kept room for columns and then did not get them. The owner pays
    for these epochs of a column as for others, but to the reserve."""
    is_waiting: bool = False
    """Whether it has a place in the queue `SEARCHING` or `REPAIRING`."""
    sought: Epoch | None = None
    """Epoch in which the blocks began to look for the providers that it needs now."""
    completed: Epoch | None = None
    """First epoch in which each column had a provider."""
    is_closing: bool = False
    """Whether its owner has ended it. One of the next blocks frees its providers."""
    slot: Count = 0
    """Its number in the list of its owner."""


@dataclass(frozen=True, slots=True)
class StoredFile:
    """Where a file is, for those who know only its CID: see `ledger.storage.directory`."""

    deals: Annotated[tuple[DealId, ...], Size(1, COPIES_MAX)]
    """Open deals for it, the oldest first."""


@dataclass(frozen=True, slots=True)
class FileDeal:
    """The deal of an owner for a file. There is only one, so nobody pays twice by mistake."""

    deal: DealId


@dataclass(frozen=True, slots=True)
class RecentDeals:
    """The latest orders, for people who look around. Some of them may have ended."""

    ids: Annotated[tuple[DealId, ...], Size(0, RECENT_MAX)]
    """The newest first."""


@dataclass(frozen=True, slots=True)
class Holding:
    """A column in the list of its provider."""

    deal: DealId
    column: ColumnNumber


@dataclass(frozen=True, slots=True)
class WeightSum:
    """A node of the sums over a provider's columns: see `ledger.storage.holdings`."""

    weight: Count


@dataclass(frozen=True, slots=True)
class DealQueue:
    """A queue of deals: see `ledger.storage.queues`."""

    first: Count
    """Number of the first place."""
    end: Count
    """Number after the last place."""
    columns: Count = 0
    """In the queue of an epoch: number of columns of all deals that were put into it. Those that
    have ended early, or were extended, count as one."""


@dataclass(frozen=True, slots=True)
class Waiting:
    """A place in a queue."""

    id: DealId


@dataclass(frozen=True, slots=True)
class DealCount:
    """How many deals an owner has."""

    deals: Count


@dataclass(frozen=True, slots=True)
class OwnedDeal:
    """A place in the list of an owner."""

    deal: DealId


@dataclass(frozen=True, slots=True)
class Purse:
    """What the owners of all files have paid in advance."""

    amount: Amount


STORAGE_ESCROW: Final = table(b"\x20", Purse, holds=lambda escrow: escrow.amount)
PROVIDERS: Final = table(
    b"\x21",
    Provider,
    holds=lambda provider: provider.bond,
    remembered=PROVIDERS_MAX + LEAVING_MAX,
)
"""By address."""
FAILED_BEFORE: Final = table(b"\x36", Marks)
"""`Provider.failures` of those who have left, by address."""
PROVIDER_INDEX: Final = table(b"\x22", ProviderIndex, remembered=4)
DEALS: Final = table(b"\x23", Deal)
"""By deal id."""
FILES: Final = table(b"\x2e", StoredFile)
"""By the CID of its map."""
RECENT_DEALS: Final = table(b"\x2b", RecentDeals)
HOLDINGS: Final = table(b"\x24", Holding)
"""By `place_key`: provider and slot, from 1."""
WEIGHT_SUMS: Final = table(b"\x25", WeightSum)
"""By `place_key`."""
QUEUES: Final = table(b"\x26", DealQueue)
"""By name: `SEARCHING`, `REPAIRING`, `CLOSING`, or for deals with the same last epoch, its
`epoch_key`."""
WAITING: Final = table(b"\x27", Waiting)
"""By the name of the queue and the number of the place, in 8 bytes."""
CHALLENGED: Final = table(b"\x2c", LastTurn)
DEAL_COUNTS: Final = table(b"\x33", DealCount)
"""By owner."""
OWNED_DEALS: Final = table(b"\x2f", OwnedDeal)
"""By `place_key`: owner and slot, from 1."""
FILE_DEALS: Final = table(b"\x34", FileDeal)
"""By `file_key`."""
SEARCHING: Final = b""
"""Queue of new files that need a provider."""
REPAIRING: Final = b"repair"
"""Queue of files that were complete, and need another provider."""
CLOSING: Final = b"closing"
"""Queue of the deals that their owners have ended."""


def file_key(owner: Address, file: Cid) -> bytes:
    """file: CID of its map. The map also names the owner, so a reader knows both. Others can order
    a deal for the same map, but they cannot write here."""
    return owner + file


def place_key(address: Address, slot: int) -> bytes:
    return address + slot.to_bytes(8, "big")
