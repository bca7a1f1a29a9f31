"""A chain with many accounts and epochs, made in seconds, and a peer that lies about its state."""

import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

from p2p_aios.codec import schema
from p2p_aios.crypto.hashing import sha256
from p2p_aios.crypto.keystore import generate_key
from p2p_aios.errors import require
from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.ledger.money.records import ACCOUNTS, Account
from p2p_aios.ledger.state import State
from p2p_aios.network.config import NetworkConfig
from p2p_aios.network.node import Network, open_network
from p2p_aios.node.chain.local_chain import genesis_batch, open_chain
from p2p_aios.node.genesis import ValidatorKeys, make_genesis, make_validator_keys, params_of
from p2p_aios.node.joining.offering import Offering
from p2p_aios.sdk.proofs import Trusted, trust_genesis
from p2p_aios.solo.chain import Solo
from p2p_aios.storage.blobs import BlobStore
from p2p_aios.store.chain import ChainStore
from p2p_aios.store.snapshot import FinalizedBatch
from p2p_aios.store.writer import SerialWriter
from p2p_aios.trie.roots import NO_ROOTS, update_state
from p2p_aios.types.genesis import Genesis, chain_id
from p2p_aios.types.proof import StateRange
from p2p_aios.types.snapshot import GetRange, SnapshotAnswer, SnapshotRequest
from p2p_aios.units import AIOS, Address, Amount, Millis

EPOCH_BLOCKS: Final = 4
"""A snapshot costs something for each epoch since the checkpoint, and nothing for its blocks."""
_DONOR: Final = Address(bytes(20))


@dataclass(frozen=True, slots=True)
class GrownChain:
    genesis: Genesis
    keys: ValidatorKeys
    """Of its only validator."""
    checkpoint: Trusted
    """Of the first block."""


async def grow_chain(data: Path, accounts: int, epochs: int) -> GrownChain:
    """Write a chain that ends about now into the data folder of a node.

    A genesis cannot name so many accounts. So they are written into the first state, as if one
    account had paid them. All blocks are real, but a replay from the genesis would fail.
    """
    keys, params = make_validator_keys(), replace(params_of("fast"), epoch_blocks=EPOCH_BLOCKS)
    blocks = epochs * EPOCH_BLOCKS
    genesis = make_genesis("old", params, (keys,), {_DONOR: Amount(accounts * AIOS)})
    begun_ms = Millis(time.time_ns() // 10**6 - blocks * params.block_interval_ms)
    genesis = replace(genesis, timestamp_ms=begun_ms)
    with ChainStore.open(data / "chain", chain_id(genesis), sync=False) as store:
        store.commit(_first_state(genesis, accounts))
        blobs = BlobStore(data / "blobs")
        solo = Solo(await open_chain(genesis, store, SerialWriter()), blobs, keys.validator)
        for _ in range(blocks):
            await solo.finalize()
        blobs.close()
        store.sync()
    first_ms = Millis(begun_ms + params.block_interval_ms)
    return GrownChain(genesis, keys, replace(trust_genesis(genesis), timestamp_ms=first_ms))


def _first_state(genesis: Genesis, accounts: int) -> FinalizedBatch:
    (record,) = genesis_batch(genesis, RULEBOOK).blocks
    state = State({})
    state.put(ACCOUNTS, _DONOR, Account(Amount(0), 0))
    for number in range(accounts):
        state.put(ACCOUNTS, sha256(number.to_bytes(8, "big"))[:20], Account(Amount(AIOS), 0))
    records = {**record.state, **state.writes()}
    change = update_state(lambda _: None, NO_ROOTS, records, 0)
    filled = replace(record, state=records, nodes=change.nodes, roots=change.roots)
    return FinalizedBatch([filled], change.next_id)


@asynccontextmanager
async def open_liar(store: ChainStore, chain: GrownChain) -> AsyncIterator[Network]:
    """A peer that is honest about blocks and committees, but leaves one record out of each range.

    It makes up a range for any height, from the last state of `store`.
    """
    async with open_network(NetworkConfig(generate_key().secret, chain_id(chain.genesis))) as peer:
        honest = Offering(store.snapshot, EPOCH_BLOCKS, peer.host.strangers.charge)

        async def answer(asker: bytes, payload: bytes) -> bytes:
            request = schema.decode_as(SnapshotRequest, payload)
            if isinstance(request, GetRange):
                payload = schema.encode_as(SnapshotRequest, replace(request, height=tip))
            found = schema.decode_as(SnapshotAnswer, await honest.answer(asker, payload), 2 << 20)
            if isinstance(found, StateRange):
                found = replace(found, records=found.records[1:])
            return schema.encode_as(SnapshotAnswer, found)

        tip = require(store.tip(), "the liar has a chain").height
        peer.snapshots.serve(answer)
        yield peer
