"""What the chain store of an idle node writes and keeps, once it drops a block for each new one.

Four validators make empty blocks in this process, as fast as they can, with the parameters of
the main network. Each block is written with fsync. The index by hash is filled first as if the
store had the blocks of a week, because each new or dropped block then changes a page of its own.
The other tables are in the order of the heights, so their length does not matter for a write.
"""

import os
import random
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from p2p_aios.consensus.committee import Roster, assemble_certificate
from p2p_aios.crypto.beacon import BeaconChain, beacon_chain, beacon_seed
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import require
from p2p_aios.ledger.environment import epoch_of
from p2p_aios.ledger.lookup import read_beacon_position, read_committee
from p2p_aios.node.chain.candidate import Slot
from p2p_aios.node.chain.local_chain import Chain, open_chain
from p2p_aios.node.config import StoreSection
from p2p_aios.node.genesis import make_genesis, make_validator_keys, params_of
from p2p_aios.storage.retention import DAY_MS
from p2p_aios.store.chain import ChainStore
from p2p_aios.store.dropping import KeptHistory
from p2p_aios.store.journal import SEGMENT_BYTES_MAX
from p2p_aios.store.lmdb import open_environment
from p2p_aios.store.snapshot import (
    BLOCKS,
    CERTIFICATES,
    HANDOVERS,
    HEIGHTS,
    OUTCOMES,
    TABLES,
    height_key,
)
from p2p_aios.store.transaction import Writer
from p2p_aios.store.writer import SerialWriter
from p2p_aios.store.writing import HANDOVERS_KEPT, KIND, VERSION
from p2p_aios.types.genesis import chain_id
from p2p_aios.types.vote import Ballot, Vote, VoteKind, ballot_digest
from p2p_aios.units import Millis, View

NETWORK: Final = "bench-idle"
VALIDATORS: Final = 4
SIGNERS: Final = 3
RECOMMENDED_DAYS: Final = 7
JOURNAL_SEGMENTS: Final = 2
"""The full one, until its last block is final, and the next."""


async def measure_idle_store(blocks: int, days: float = RECOMMENDED_DAYS) -> dict[str, float]:
    """The store keeps a third of `blocks`. The last third is measured.

    `store_level_mb` is calculated: this store with the blocks of `days` and all handovers that a
    node keeps, and a full journal.
    """
    params, third = params_of("mainnet"), max(1, blocks // 3)
    founders = tuple(make_validator_keys() for _ in range(VALIDATORS))
    genesis = make_genesis(NETWORK, params, founders, {})
    keys = sorted((each.validator for each in founders), key=lambda key: key.address)
    beacons = [
        beacon_chain(beacon_seed(k.secret, NETWORK), params.beacon_chain_length) for k in keys
    ]
    states = min(StoreSection().keep_blocks, third)
    history = KeptHistory(third * params.block_interval_ms, states)
    wanted = round(days * DAY_MS / params.block_interval_ms)
    with (
        _aged_folder(wanted - third) as folder,
        ChainStore.open(folder, chain_id(genesis), keep_blocks=states, history=history) as store,
    ):
        chain = await open_chain(genesis, store, SerialWriter())
        for _ in range(2 * third):
            await _extend(chain, keys, beacons)
        written = io_count(os.getpid(), "wchar")
        for _ in range(third):
            await _extend(chain, keys, beacons)
        written = io_count(os.getpid(), "wchar") - written
        pages, whole = store.page_bytes(), sum(file.stat().st_size for file in folder.iterdir())
        with store.snapshot() as snapshot:
            counts = snapshot.counts()
    by_height = sum(pages[table] for table in (BLOCKS, CERTIFICATES, OUTCOMES)) / counts[BLOCKS]
    whole += round(max(0, wanted - counts[BLOCKS]) * by_height)
    whole += pages[HANDOVERS] // max(1, counts[HANDOVERS]) * (HANDOVERS_KEPT - counts[HANDOVERS])
    return {
        "store_written_kb_per_block": written / third / 1e3,
        "store_bytes_per_kept_block": by_height + pages[HEIGHTS] / counts[HEIGHTS],
        "store_level_mb": (whole + JOURNAL_SEGMENTS * SEGMENT_BYTES_MAX) / 1e6,
    }


@contextmanager
def _aged_folder(blocks: int) -> Iterator[Path]:
    """A temporary store without a chain, whose index by hash has so many entries."""

    def fill(writer: Writer) -> None:
        names = random.Random(0)
        for height in range(blocks):
            writer.put(HEIGHTS, names.randbytes(32), height_key(height))

    with tempfile.TemporaryDirectory(prefix="aios-bench-idle-") as name:
        with open_environment(Path(name), KIND, VERSION, TABLES) as environment:
            environment.write(fill)
        yield Path(name)


async def _extend(chain: Chain, keys: Sequence[KeyPair], beacons: Sequence[BeaconChain]) -> None:
    tip = chain.tip
    seat, epoch = tip.height % VALIDATORS, epoch_of(tip.height + 1, chain.params)
    with chain.state() as state:
        position = require(read_beacon_position(state, keys[seat].address, epoch), "it has a seat")
        committee = require(read_committee(state, epoch), "the next block has a committee")
    now = Millis(tip.timestamp_ms + chain.params.block_interval_ms)
    reveal = beacons[seat].reveal(position.reveals)
    slot = Slot(epoch, View(tip.height + 1), now, keys[seat].address, reveal)
    candidate, _ = await chain.build(chain.ancestry(tip.hash), slot, ())
    ballot = Ballot(VoteKind.FINALIZE, epoch, slot.view, candidate.hash)
    digest = ballot_digest(chain.chain_id, ballot)
    votes = [Vote(ballot, each, keys[each].sign_digest(digest)) for each in range(SIGNERS)]
    certificate = require(assemble_certificate(Roster(committee), votes), "they are a quorum")
    await chain.finalize([candidate.hash], certificate)


def io_count(pid: int, name: str) -> int:
    """One of Linux's counters for a process.

    `wchar` is what it has passed to `write`: exact for a store, which writes whole pages.
    `write_bytes` is what it has made dirty in the page cache. That is too much where the cache
    joins pages to large folios: one changed page counts as all of them, but is written alone.
    """
    lines = Path(f"/proc/{pid}/io").read_text().splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith(f"{name}:"))
