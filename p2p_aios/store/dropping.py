"""Drops old blocks, with their outcomes, certificates and entries in the indexes.

The genesis stays. Blocks go in steps of about a thousand, because a step changes nearly as many
pages of the tables by height as one block would.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Final

from p2p_aios.codec import schema
from p2p_aios.store.snapshot import (
    BLOCKS,
    CERTIFICATES,
    CHAIN,
    HEIGHTS,
    LASTING,
    META,
    OUTCOME_BYTES_MAX,
    OUTCOMES,
    ROOTS,
    TRANSACTIONS,
    LastingTransaction,
    Snapshot,
    decode_stored,
    height_key,
)
from p2p_aios.store.transaction import Writer
from p2p_aios.store.writing import mark_gap
from p2p_aios.types.block import BLOCK_BYTES_MAX, Block, block_hash
from p2p_aios.types.receipt import BlockOutcome
from p2p_aios.types.transaction import encoded_transaction_id
from p2p_aios.units import Hash

STEP_BLOCKS_MAX: Final = 1024
STEP_TRANSACTIONS: Final = 1024
"""A step begins no further block after so many transactions, and twice those of its commit."""


@dataclass(frozen=True, slots=True)
class KeptHistory:
    """A block is dropped if it is behind the tip by both of these, and its state is gone."""

    age_ms: int
    """By the timestamps of the blocks."""
    blocks: int
    is_lasting: Callable[[bytes], bool] = lambda _: False
    """Whether an encoded transaction stays, with its receipt, when its block goes."""


def drop_history(writer: Writer, kept: KeptHistory, tip: int, new_transactions: int) -> bool:
    """Drop the next step of blocks if all of them are old enough. Returns whether it has."""
    first, with_state = (_first_height(writer, table) for table in (BLOCKS, ROOTS))
    end = first + max(1, min(STEP_BLOCKS_MAX, kept.blocks // 4))
    if end > min(with_state, tip - kept.blocks + 1):
        return False
    newest, last = (_read(writer, height).header.timestamp_ms for height in (tip, end - 1))
    if newest - last < kept.age_ms:
        return False
    chain = Hash(writer.get(META, CHAIN) or b"")
    heights, names, ids = [], [], list[bytes]()
    for height in range(first, end):
        block = _read(writer, height)
        heights.append(height_key(height))
        names.append(block_hash(block.header))
        ids += (encoded_transaction_id(raw, chain) for raw in block.transactions)
        for id, lasting in _find_lasting(block, writer.get(OUTCOMES, heights[-1]), kept):
            writer.put(LASTING, id, lasting)
        if len(ids) >= STEP_TRANSACTIONS + 2 * new_transactions:
            break
    for table in (BLOCKS, OUTCOMES, CERTIFICATES):
        writer.delete_each(table, heights)
    writer.delete_each(HEIGHTS, sorted(names))
    writer.delete_each(TRANSACTIONS, sorted(ids))
    mark_gap(writer)
    return True


def collect_lasting(snapshot: Snapshot, kept: KeptHistory, last: int) -> dict[bytes, bytes]:
    """What this store has or will have in `lasting`, of the blocks up to the height `last`."""
    collected = {
        id: lasting
        for id, lasting in snapshot.lasting()
        if decode_stored(LastingTransaction, lasting, OUTCOME_BYTES_MAX).height <= last
    }
    for height, stored, _ in snapshot.blocks(1):
        if height > last:
            break
        block = decode_stored(Block, stored, BLOCK_BYTES_MAX)
        collected.update(_find_lasting(block, snapshot.read_outcome(height), kept))
    return collected


def _find_lasting(
    block: Block, outcome: bytes | None, kept: KeptHistory
) -> Iterator[tuple[bytes, bytes]]:
    """(id, encoded `LastingTransaction`). The block with which a store began has no outcome."""
    places = [index for index, raw in enumerate(block.transactions) if kept.is_lasting(raw)]
    if places and outcome is not None:
        receipts = decode_stored(BlockOutcome, outcome, OUTCOME_BYTES_MAX).receipts
        for index in places:
            raw = block.transactions[index]
            lasting = LastingTransaction(block.header.height, raw, receipts[index])
            yield encoded_transaction_id(raw, block.header.chain_id), schema.encode(lasting)


def _first_height(writer: Writer, table: str) -> int:
    """After the genesis. 1 if there is none."""
    found = next(writer.items(table, first=height_key(1)), None)
    return 1 if found is None else int.from_bytes(found[0], "big")


def _read(writer: Writer, height: int) -> Block:
    """Raises Corrupt(`store_damaged`)."""
    return decode_stored(Block, writer.get(BLOCKS, height_key(height)) or b"", BLOCK_BYTES_MAX)
