"""Fills an empty chain store with the state after one block, without the blocks before it.

The records arrive in any number of transactions. Until `finish_filling`, the store has no tip and
takes no blocks. Then it is like one that has dropped its old blocks: the genesis, a gap, a block.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Annotated

from p2p_aios.codec import schema
from p2p_aios.codec.limits import Range, Size
from p2p_aios.errors import Invalid, invariant
from p2p_aios.store.lmdb import stamp_format
from p2p_aios.store.snapshot import (
    BLOCKS,
    CHAIN,
    FILLING,
    HEIGHTS,
    META,
    NODES,
    OUTCOMES,
    TABLES,
    TIP,
    BlockRecord,
    StoredTip,
    decode_stored,
    height_key,
    read_tip,
)
from p2p_aios.store.transaction import Reader, Writer
from p2p_aios.store.writing import KIND, VERSION, mark_gap, put_block, put_handover, put_state
from p2p_aios.trie.roots import NO_ROOTS, Roots, update_state
from p2p_aios.types.block import Block, block_hash
from p2p_aios.types.genesis import Genesis, chain_id
from p2p_aios.types.handover import Handover
from p2p_aios.types.vote import Certificate
from p2p_aios.units import UINT64_MAX


@dataclass(frozen=True, slots=True)
class Filling:
    """How far a store is filled."""

    roots: Roots
    next_id: Annotated[int, Range(0, UINT64_MAX)]
    progress: Annotated[bytes, Size(0, 1 << 19)]
    """What the caller needs to go on after a restart."""


@dataclass(frozen=True, slots=True)
class FirstBlock:
    """The block whose state fills a store. The caller has checked that it is final."""

    genesis: Genesis
    block: Block
    certificate: Certificate
    """Of this very block: consensus goes on from it."""
    handovers: Sequence[Handover] = ()
    """Of earlier epochs, so that this node can lead others from their checkpoints."""


def read_filling(reader: Reader) -> Filling | None:
    value = reader.get(META, FILLING)
    return None if value is None else decode_stored(Filling, value)


def add_records(writer: Writer, records: Mapping[bytes, bytes | None], progress: bytes) -> None:
    invariant(read_tip(writer) is None, "only a store without blocks is filled")
    before = read_filling(writer) or Filling(NO_ROOTS, 0, b"")
    change = update_state(lambda id: writer.get(NODES, id), before.roots, records, before.next_id)
    put_state(writer, records)
    writer.delete_each(NODES, sorted(change.stale))
    writer.put_ascending(NODES, sorted(change.nodes.items()))
    writer.put(META, FILLING, schema.encode(Filling(change.roots, change.next_id, progress)))
    mark_gap(writer)


def finish_filling(writer: Writer, first: FirstBlock) -> None:
    """Raises Invalid(`state_incomplete`)."""
    header, filled = first.block.header, read_filling(writer)
    if filled is None or filled.roots.hashes() != (header.state_root, header.pash_root):
        raise Invalid(
            "state_incomplete", f"the stored records are not the state after block {header.height}"
        )
    name = block_hash(header)
    invariant(first.certificate.ballot.block == name, "the first block has its own certificate")
    invariant(chain_id(first.genesis) == writer.get(META, CHAIN), "the genesis is of this store")
    writer.append(BLOCKS, height_key(0), schema.encode(first.genesis))
    writer.put(HEIGHTS, chain_id(first.genesis), height_key(0))
    block, certificate = schema.encode(first.block), schema.encode(first.certificate)
    record = BlockRecord(header.height, name, block, certificate, b"", (), {}, {}, (), filled.roots)
    put_block(writer, record)
    writer.delete(OUTCOMES, height_key(header.height))
    for handover in first.handovers:
        put_handover(writer, handover)
    tip = StoredTip(header.height, name, filled.roots, filled.next_id)
    writer.put(META, TIP, schema.encode(tip))
    writer.delete(META, FILLING)


def clear_store(writer: Writer) -> None:
    """Delete all but the name of the chain."""
    chain = writer.get(META, CHAIN)
    assert chain is not None
    for table in TABLES:
        writer.clear(table)
    writer.put(META, CHAIN, chain)
    stamp_format(writer, KIND, VERSION)
