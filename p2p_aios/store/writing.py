"""Puts blocks, states and handovers into the tables of the chain store.

Format 2 has every block from the genesis to the tip. Format 3 has the same tables (`snapshot`), and
the key `gap` in `meta`: blocks, outcomes, certificates and both indexes have the genesis, and then
go on at a later height. The first block after the gap may lack its outcome. While `meta` has the
key `filling`, there is a part of a state and no block.

Both formats may have the tables `handovers` (by epoch) and `lasting` (by transaction id), and their
newest blocks in a file beside the database (`tail`).
"""

from collections.abc import Mapping, Sequence
from typing import Final

from p2p_aios.codec import schema
from p2p_aios.errors import invariant
from p2p_aios.store.lmdb import stamp_format
from p2p_aios.store.overlay import ChangeRecorder
from p2p_aios.store.snapshot import (
    BLOCKS,
    CERTIFICATES,
    GAP,
    HANDOVERS,
    HEIGHTS,
    META,
    NODES,
    OUTCOMES,
    ROOTS,
    STALE,
    STATE,
    TIP,
    TRANSACTIONS,
    BlockRecord,
    FinalizedBatch,
    StoredTip,
    height_key,
    read_tip,
)
from p2p_aios.store.transaction import Writer
from p2p_aios.types.handover import Handover

KIND: Final = "aios chain"
VERSION: Final = 2
GAP_VERSION: Final = 3
"""The same tables, but blocks are missing after the genesis. Programs that know only VERSION would
call this damage. A store gets this number with its gap, so they can still use all others."""
HANDOVERS_KEPT: Final = 4096
"""As many as a light client follows: four weeks of ten-minute epochs."""


def put_batch(writer: Writer | ChangeRecorder, batch: FinalizedBatch) -> None:
    invariant(len(batch.blocks) > 0, "a batch has at least one block")
    tip = read_tip(writer)
    before = None if tip is None else tip.height
    latest: dict[bytes, bytes | None] = {}
    for record in batch.blocks:
        invariant(before in (None, record.height - 1), "each block follows the previous one")
        put_block(writer, record)
        latest.update(record.state)
        before = record.height
    put_state(writer, latest)
    _put_nodes(writer, batch.blocks, batch.next_id)
    for handover in batch.handovers:
        put_handover(writer, handover)
    last = batch.blocks[-1]
    next_id = max(batch.next_id, 0 if tip is None else tip.next_id)
    tip = StoredTip(last.height, last.block_hash, last.roots, next_id)
    writer.put(META, TIP, schema.encode(tip))


def put_block(writer: Writer | ChangeRecorder, record: BlockRecord) -> None:
    key = height_key(record.height)
    writer.append(BLOCKS, key, record.block)
    writer.append(OUTCOMES, key, record.outcome)
    writer.append(ROOTS, key, schema.encode(record.roots))
    writer.append(STALE, key, b"".join(sorted(record.stale)))
    if record.certificate is not None:
        writer.append(CERTIFICATES, key, record.certificate)
    writer.put(HEIGHTS, record.block_hash, key)
    for index, transaction in enumerate(record.transactions):
        writer.put(TRANSACTIONS, transaction, key + index.to_bytes(4, "big"))


def put_state(writer: Writer | ChangeRecorder, changes: Mapping[bytes, bytes | None]) -> None:
    for key in sorted(changes):
        value = changes[key]
        if value is None:
            writer.delete(STATE, key)
        else:
            writer.put(STATE, key, value)


def put_handover(writer: Writer | ChangeRecorder, handover: Handover) -> None:
    epoch = handover.committee.epoch
    writer.put_ascending(HANDOVERS, [(height_key(epoch), schema.encode(handover))])
    if epoch >= HANDOVERS_KEPT:
        writer.delete(HANDOVERS, height_key(epoch - HANDOVERS_KEPT))


def mark_gap(writer: Writer) -> None:
    if writer.get(META, GAP) is None:
        writer.put(META, GAP, b"")
        stamp_format(writer, KIND, GAP_VERSION)


def _put_nodes(
    writer: Writer | ChangeRecorder, blocks: Sequence[BlockRecord], next_id: int
) -> None:
    nodes = sorted(pair for record in blocks for pair in record.nodes.items())
    if nodes:
        last_id = int.from_bytes(nodes[-1][0], "big")
        invariant(last_id < next_id, "the next append id is higher than that of each node")
    writer.put_ascending(NODES, nodes)
