"""Counts all coins in the state, and compares the sum with eq. (10), for `aios verify supply`.

The whole state after one block is read in ranges, and counted at the same time. A proof shows that
each range is complete and belongs to the state root of the block. So a node cannot hide, add or
change records. If the client checks answers (`checked=`), it also checks that the committee has
signed this root.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Final

import trio

from p2p_aios.errors import Trait, Unavailable
from p2p_aios.ledger.audit import SupplyAudit
from p2p_aios.ledger.audit import audit_supply as add_up
from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.ledger.money.queries import SupplyView
from p2p_aios.sdk import Client
from p2p_aios.sdk.ranges import read_range
from p2p_aios.trie.ranges import FIRST_PATH, Record
from p2p_aios.types.genesis import Genesis

HEIGHTS_MAX: Final = 3
"""Number of attempts, each with a new block. A node may remove a state before it was read
completely."""

SupplyDifferences = tuple[str, ...]


@dataclass(frozen=True, slots=True)
class SupplyFindings:
    """The result of the count."""

    supply: SupplyView
    records: int
    """Number of records in the state."""
    differences: SupplyDifferences


async def audit_supply(
    client: Client, on_progress: Callable[[float], None] = lambda _: None
) -> SupplyFindings:
    """Count the coins in the state after the last block. Only one range is in memory at a time.

    on_progress: gets the share that was read. A new block starts again at 0.

    Raises Invalid as `read_range` if the node changes or hides records, and
    Unavailable(`height_pruned`) if it removes the states of HEIGHTS_MAX blocks too early.
    """
    for _ in range(HEIGHTS_MAX - 1):
        try:
            return await _audit_last(client, on_progress)
        except Unavailable as fault:
            if not fault.has(Trait.GONE):
                raise
    return await _audit_last(client, on_progress)


async def _audit_last(client: Client, progress: Callable[[float], None]) -> SupplyFindings:
    _, genesis = await client.chain()
    header = (await client.block()).header
    # Read this before the ranges, because the node may remove the state in the meantime.
    claimed: SupplyView = await client.request("supply.get", SupplyView, height=header.height)
    supply = await client.supply(header.height)
    count = 0

    def read_state() -> Iterator[Record]:
        """It runs in a worker thread."""
        nonlocal count
        following: bytes | None = FIRST_PATH
        while following is not None:
            records, following = trio.from_thread.run(read_range, client, header, following)
            yield from records
            count += len(records)
            progress(1.0 if following is None else share_of(following))

    found = await trio.to_thread.run_sync(add_up, read_state())
    differences = (*compare_claim(claimed, supply), *compare_supply(genesis, found))
    return SupplyFindings(supply, count, differences)


def share_of(path: bytes) -> float:
    """The share of the state before a path. Paths are hashes, so they are evenly distributed."""
    return int.from_bytes(path[:4], "big") / 2**32


def compare_supply(genesis: Genesis, found: SupplyAudit) -> SupplyDifferences:
    """The differences between the counted coins, the totals of the chain, and eq. (10)."""
    supply, claimed = found.supply, found.claimed
    differences = [
        f"{RULEBOOK.tables[prefix].name} records contain {found.found.get(prefix, 0)}, "
        f"but the total of the chain is {claimed.get(prefix, 0)}"
        for prefix in sorted(found.found.keys() | claimed.keys())
        if found.found.get(prefix, 0) != claimed.get(prefix, 0)
    ]
    source, dormant_sat = "genesis has", genesis.dormant_sat
    if found.reported_sat is not None:
        source, dormant_sat = "validators have reported", found.reported_sat
    if dormant_sat != supply.dormant_sat:
        differences.append(
            f"dormant satoshis: {source} {dormant_sat}, the chain uses {supply.dormant_sat}"
        )
    if not supply.is_balanced():
        total = supply.circulating + supply.reserve - supply.burn_debt
        differences.append(
            f"circulating + reserve - burn debt is {total}, but eq. (10) gives {supply.target}"
        )
    return tuple(differences)


def compare_claim(claimed: SupplyView, supply: SupplyView) -> SupplyDifferences:
    """The differences between the node's answer about the supply and its state."""
    return tuple(
        f"{name}: the node says {getattr(claimed, name)}, its state {getattr(supply, name)}"
        for name in SupplyView.__slots__
        if getattr(claimed, name) != getattr(supply, name)
    )
