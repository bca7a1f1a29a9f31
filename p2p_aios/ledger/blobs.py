"""How a chapter tells nodes which blobs to keep and to accept. This is not part of consensus."""

from collections.abc import Callable, Collection, Iterable, Iterator
from dataclasses import dataclass, fields, is_dataclass
from typing import Any

from p2p_aios.codec.cid import is_cid
from p2p_aios.ledger.state import State
from p2p_aios.ledger.table import Table
from p2p_aios.units import Address, Cid

SeatKey = tuple[bytes, bytes]
"""The key of a step of some work, such as a round, and of a seat in it."""
Uploader = tuple[Address, SeatKey | None]
"""An account that takes part in open work, and its seat if a blob is due from it now."""


@dataclass(frozen=True, slots=True)
class KeptBlobs:
    """What one record needs. The time of its blobs begins anew with each step, and at its end."""

    results: Collection[Cid] = ()
    """Kept for as long as models."""
    inputs: Collection[Cid] = ()
    """Needed to check the steps. Kept for as long as the blobs of rounds."""
    steps: int = 0
    """How many are complete. Nodes record blobs when this changes, and at the end."""
    is_finished: bool = True
    """If so, the record is not read again."""
    uses: Collection[tuple[Table[Any], bytes]] = ()
    """Other records, by table and key. The time of their blobs does not run while they are used."""
    is_fetched: bool = False
    """Whether validators fetch the results and used blobs that they lack. Only for work that has
    paid for the space of every node."""
    fetched_bytes_max: int | None = None
    """They fetch no larger blob."""
    may_idle: bool = False
    """If so, the time of its blobs does not run until it is finished."""
    is_paused: bool = False
    """If so, it is unfinished, but nodes do not follow it until it is among the latest again."""


@dataclass(frozen=True, slots=True, eq=False)
class Keeper[Record]:
    """Finds the blobs that the records of one table need (`node.archivist`)."""

    table: Table[Record]
    blobs: Callable[[State, Record, int], KeptBlobs | None]
    """Gets the number of steps that the node has recorded. None: the record never needs any."""
    latest: Callable[[State], Iterable[bytes]] | None = None
    """The keys of open and recent records. None if the keys are the numbers from 1 on."""
    has_prefix: bool = True
    """Whether the node's archive lists a record with the prefix of its table."""


def cids_in(value: object) -> Iterator[Cid]:
    """All CIDs in a record. So a field that a later version of the record adds is not forgotten."""
    if isinstance(value, bytes):
        if is_cid(value):
            yield Cid(value)
    elif isinstance(value, tuple):
        for member in value:
            yield from cids_in(member)
    elif is_dataclass(value):
        for field in fields(value):
            yield from cids_in(getattr(value, field.name))
