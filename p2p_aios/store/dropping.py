"""Drops old blocks, with their outcomes, certificates and entries in the indexes.

The genesis stays. Blocks go in steps of about a thousand, because a step changes nearly as many
pages of the tables by height as one block would.
"""

from collections.abc import Callable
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
    decode_stored,
    height_key,
)
from p2p_aios.store.transaction import Writer
from p2p_aios.store.writing import mark_gap
from p2p_aios.types.block import BLOCK_BYTES_MAX, Block, block_hash
from p2p_aios.types.receipt import BlockOutcome, Receipt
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
        for index, raw in enumerate(block.transactions):
            ids.append(encoded_transaction_id(raw, chain))
            if kept.is_lasting(raw) and (receipts := _receipts(writer, height)):
                lasting = LastingTransaction(block.header.height, raw, receipts[index])
                writer.put(LASTING, ids[-1], schema.encode(lasting))
        if len(ids) >= STEP_TRANSACTIONS + 2 * new_transactions:
            break
    for table in (BLOCKS, OUTCOMES, CERTIFICATES):
        writer.delete_each(table, heights)
    writer.delete_each(HEIGHTS, sorted(names))
    writer.delete_each(TRANSACTIONS, sorted(ids))
    mark_gap(writer)
    return True


def _first_height(writer: Writer, table: str) -> int:
    """After the genesis. 1 if there is none."""
    found = next(writer.items(table, first=height_key(1)), None)
    return 1 if found is None else int.from_bytes(found[0], "big")


def _receipts(writer: Writer, height: int) -> tuple[Receipt, ...]:
    """None are known for the block with which a store began."""
    stored = writer.get(OUTCOMES, height_key(height))
    return () if stored is None else decode_stored(BlockOutcome, stored, OUTCOME_BYTES_MAX).receipts


def _read(writer: Writer, height: int) -> Block:
    """Raises Corrupt(`store_damaged`)."""
    return decode_stored(Block, writer.get(BLOCKS, height_key(height)) or b"", BLOCK_BYTES_MAX)
