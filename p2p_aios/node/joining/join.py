"""Gives a node's folder a chain that begins with a snapshot.

The state is collected in `data/snapshot`, and becomes `data/chain` when it is complete. An
earlier chain is moved aside, not deleted. The journal stays, so a validator knows what it signed.
"""

import logging
import shutil
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import trio

from p2p_aios.codec import schema
from p2p_aios.errors import Invalid
from p2p_aios.network.config import NetworkConfig
from p2p_aios.network.lifetime import unwrapped
from p2p_aios.network.node import open_network
from p2p_aios.node.diagnosis.checkup import watch_connections
from p2p_aios.node.diagnosis.problems import Problems
from p2p_aios.node.joining.download import DownloadProgress, StateDownload
from p2p_aios.node.joining.pivot import CommitteeWalk, PivotSearch
from p2p_aios.node.joining.sources import SnapshotSources
from p2p_aios.node.peers.gate import is_known_private, scouting
from p2p_aios.sdk.light import require_recent
from p2p_aios.sdk.proofs import Trusted
from p2p_aios.store.chain import ChainStore
from p2p_aios.store.filling import FirstBlock
from p2p_aios.sync.gaps import Gaps
from p2p_aios.system.files import replace_file, sync_folder
from p2p_aios.system.refusal import attempting
from p2p_aios.types.block import block_hash
from p2p_aios.types.genesis import Genesis, chain_id
from p2p_aios.types.snapshot import SNAPSHOT_ANSWER_BYTES_MAX, SnapshotOffer
from p2p_aios.units import Height

DRAFT_FOLDER: Final = "snapshot"
OFFER_FILE: Final = "offer"
OF_CHAIN: Final = ("history", "chain")
"""The folders that belong to the blocks of a node."""

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class Joined:
    height: Height
    """Of the first block of the new chain."""
    records: int
    earlier: Path | None
    """Folder with the chain that the node had before."""


def log_progress(percent: int) -> None:
    log.info("snapshot: %d %%", percent)


async def join_chain(
    data: Path,
    genesis: Genesis,
    checkpoint: Trusted,
    network: NetworkConfig,
    report: Callable[[int], None] = log_progress,
) -> Joined:
    """Fetch a snapshot, or go on with one. This waits for peers as long as it takes.

    Raises Invalid: `checkpoint_needed`, `snapshot_useless`; Unavailable(`data_unwritable`); and as
    `ChainStore.open`, `ChainStore.fill` and `open_network`.
    """
    require_recent(checkpoint)
    draft = data / DRAFT_FOLDER
    # The old store stays open, so that no node can start on it meanwhile.
    with (
        ChainStore.open(data / "chain", chain_id(genesis)) as old,
        ChainStore.open(draft, chain_id(genesis)) as store,
    ):
        before = Height(0) if (tip := old.tip()) is None else tip.height
        if network.is_private or is_known_private(genesis, old):
            network = scouting(network)
        with attempting("data_unwritable", f"write {data}"):
            async with unwrapped(), open_network(network) as opened, trio.open_nursery() as nursery:
                nursery.start_soon(watch_connections, opened, Problems())
                walk = CommitteeWalk(checkpoint)
                offer = await _fetch(SnapshotSources(opened), walk, store, before, report)
                nursery.cancel_scope.cancel()
            header = offer.block.header
            passed = walk.handovers[: header.epoch - walk.first]
            first = FirstBlock(genesis, offer.block, offer.certificate, passed)
            await trio.to_thread.run_sync(store.finish_filling, first)
            joined = Joined(header.height, store.figures().state_entries, _swap(data, before))
    log.info("snapshot complete: height=%d records=%d", joined.height, joined.records)
    return joined


async def _fetch(
    sources: SnapshotSources,
    walk: CommitteeWalk,
    store: ChainStore,
    before: Height,
    report: Callable[[int], None],
) -> SnapshotOffer:
    """Fill the store. If the peers drop the state meanwhile, begin again with a newer block."""
    log.info("fetching a snapshot, from the checkpoint of epoch %d", walk.first)
    newest = await PivotSearch(sources, walk).run()
    if newest.block.header.height <= before:
        shutil.rmtree(store.folder)
        raise Invalid(
            "snapshot_useless",
            f"this node has {before} blocks, and its peers offer only {newest.block.header.height}",
        )
    offer, gaps = _resume(store, walk, before) or await _begin(store, newest)
    while True:
        height = offer.block.header.height
        log.info("snapshot of height=%d: %d %% are here", height, gaps.percent_done())
        if await StateDownload(sources, store, offer, gaps, report).run():
            return offer
        log.warning("the peers no longer have the state at height %d", height)
        newest = await PivotSearch(sources, walk).run()
        if newest.block.header.height > height:
            offer, gaps = await _begin(store, newest)


def _resume(
    store: ChainStore, walk: CommitteeWalk, before: Height
) -> tuple[SnapshotOffer, Gaps] | None:
    """What an earlier start has left, if it is proven by today's checkpoint, too."""
    with suppress(OSError, Invalid):
        progress = schema.decode(DownloadProgress, store.filling_progress() or b"")
        stored = (store.folder / OFFER_FILE).read_bytes()
        offer = schema.decode(SnapshotOffer, stored, SNAPSHOT_ANSWER_BYTES_MAX)
        header = offer.block.header
        if block_hash(header) == progress.pivot and header.height > before and walk.covers(offer):
            walk.check(offer)
            return offer, progress.gaps()
    return None


async def _begin(store: ChainStore, offer: SnapshotOffer) -> tuple[SnapshotOffer, Gaps]:
    await trio.to_thread.run_sync(store.clear)
    await trio.to_thread.run_sync(replace_file, store.folder / OFFER_FILE, schema.encode(offer))
    return offer, Gaps()


def _swap(data: Path, before: Height) -> Path | None:
    """Put the complete draft in the place of the chain. Returns where the old one is now."""
    (data / DRAFT_FOLDER / OFFER_FILE).unlink()
    earlier = data / f"until-{before}"
    earlier.mkdir(exist_ok=True)
    for name in OF_CHAIN:
        with suppress(FileNotFoundError):
            (data / name).rename(earlier / name)
    (data / DRAFT_FOLDER).rename(data / "chain")
    sync_folder(data)
    if before == 0:
        shutil.rmtree(earlier)
    return earlier if before else None
