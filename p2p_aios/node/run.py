"""Runs a node: loads its configuration, and runs its parts until a signal ends it."""

import logging
import signal
from collections.abc import Callable
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any, Final, Protocol

import trio

from p2p_aios.codec import schema
from p2p_aios.errors import Corrupt, Invalid, InvariantBroken, Unavailable, first_error
from p2p_aios.ledger.membership.queries import list_members
from p2p_aios.ledger.query import NoParameters
from p2p_aios.ledger.state import State
from p2p_aios.network.topics import Topic
from p2p_aios.node.assembly import make_folder, network_config, open_parts
from p2p_aios.node.chain.candidate import Candidate
from p2p_aios.node.config import LogSection, NodeConfig, load_config
from p2p_aios.node.diagnosis.checkup import Checkup
from p2p_aios.node.identity import (
    ENTRY_FILE,
    NodeKeys,
    load_checkpoint,
    load_genesis,
    load_identity,
)
from p2p_aios.node.joining.join import Joined, join_chain
from p2p_aios.node.logs import configure_logging
from p2p_aios.node.metrics import Metrics
from p2p_aios.node.parts import Parts
from p2p_aios.node.peers.gate import run_scout
from p2p_aios.node.program import PROGRAM, NodeProgram
from p2p_aios.node.serving.process import open_rpc_process
from p2p_aios.node.work.engines import EngineListing
from p2p_aios.node.work.naming import name_founder
from p2p_aios.sdk.names import NAMES_S, label_members
from p2p_aios.system.memory import release_regularly
from p2p_aios.system.names import remember_names
from p2p_aios.system.process import ending_signals, spare_collector
from p2p_aios.system.support import require_linux
from p2p_aios.types.block import FinalizedBlock
from p2p_aios.types.engines import ListedEngines
from p2p_aios.types.genesis import Genesis
from p2p_aios.types.vote import Certificate
from p2p_aios.units import Height

COLLECT_BLOCKS: Final = 120
"""Number of blocks between two removals of blobs whose time is over."""
FETCH_MODELS_S: Final = 10
SPREAD_MAX: Final = 32
"""Largest number of final blocks that wait for gossip. If there are more, peers must fetch them."""
UNDONE: Final = "cannot send the block or remove old blobs"

log = logging.getLogger(__name__)


def run_node(
    config_path: Path, program: NodeProgram = PROGRAM, engines: ListedEngines = ()
) -> None:
    """Run a node until one of `ending_signals` comes.

    engines: `compute.engines.list_engines()`, which a validator tells the chain.

    Raises Invalid for a wrong configuration, key or genesis; Unavailable if a port or folder is in
    use; Corrupt if the data on disk is damaged, or if this node calculates other results than the
    quorum. If there are several errors, raises the most serious one.
    """
    require_linux("a node")
    config = load_config(config_path)
    configure_logging(config.log)
    genesis = load_genesis(config.node.genesis)
    identity = load_identity(config)
    spare_collector()
    release_regularly()
    try:
        trio.run(_run_until_signal, config, genesis, identity, program, engines)
    except BaseExceptionGroup as group:
        raise gravest(group) from group


def fetch_snapshot(config_file: Path, checkpoint: Path, report: Callable[[int], None]) -> Joined:
    """Let a stopped node skip to the current state. Raises as `join_chain`."""
    config = load_config(config_file)
    genesis = load_genesis(config.node.genesis)
    trusted = load_checkpoint(checkpoint, genesis)
    network = network_config(config, trusted.chain_id, load_identity(config))
    make_folder(config.node.data)
    configure_logging(LogSection("WARNING"))
    return trio.run(join_chain, config.node.data, genesis, trusted, network, report)


def gravest(group: BaseExceptionGroup[BaseException]) -> BaseException:
    """The most serious exception of a group: the reason why the node must stop."""
    return first_error(group, InvariantBroken, Corrupt, Invalid, Unavailable)


async def _run_until_signal(
    config: NodeConfig,
    genesis: Genesis,
    identity: NodeKeys,
    program: NodeProgram,
    engines: ListedEngines,
) -> None:
    serve = partial(serve_node, program=program, engines=engines)
    with trio.open_signal_receiver(*ending_signals()) as signals:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(serve, config, genesis, identity)
            async for received in signals:
                log.info("%s: shutting down", signal.Signals(received).name)
                nursery.cancel_scope.cancel()
                break


@dataclass(frozen=True, slots=True)
class Serving:
    """A running node."""

    parts: Parts
    url: str
    """URL of its RPC."""


class RpcHost(Protocol):
    """The object that serves the RPC of a node."""

    async def begin(self, parts: Parts, metrics: Metrics) -> str:
        """Start to serve. Returns the base URL. Raises as `rpc.http.listening.open_listeners`."""
        ...

    def tell_final(self, height: Height) -> None:
        """Blocks up to `height` are on disk."""
        ...


OpenRpc = Callable[[NodeConfig, NodeProgram], AbstractAsyncContextManager[RpcHost]]


async def serve_node(
    config: NodeConfig,
    genesis: Genesis,
    identity: NodeKeys,
    open_rpc: OpenRpc = open_rpc_process,
    *,
    program: NodeProgram = PROGRAM,
    engines: ListedEngines = (),
    task_status: Any = trio.TASK_STATUS_IGNORED,
) -> None:
    """Run a node until cancelled. Reports `Serving` as soon as its RPC accepts connections.

    Raises the same errors as `run_node`, but in exception groups.
    """
    async with (
        open_rpc(config, program) as rpc,
        open_parts(config, genesis, identity, program) as parts,
        trio.open_nursery() as nursery,
    ):
        spreader = Spreader(parts)
        metrics = Metrics(parts)
        _wire(parts, rpc, spreader, metrics)
        nursery.start_soon(parts.transactions.run)
        nursery.start_soon(parts.catchup.run)
        nursery.start_soon(run_scout, parts)
        nursery.start_soon(spreader.run)
        nursery.start_soon(parts.transit.run)
        nursery.start_soon(Checkup(parts, config, program.rulebook).run)
        if parts.announcements is not None:
            nursery.start_soon(parts.announcements.run)
        nursery.start_soon(_follow, parts)
        nursery.start_soon(_keep_names, parts)
        if parts.key is not None:
            nursery.start_soon(_fetch_models, parts)
        if parts.voting is not None:
            nursery.start_soon(parts.voting.run)
        if parts.voting is not None and parts.introductions is not None:
            nursery.start_soon(parts.introductions.run)
        if parts.beacon is not None:
            nursery.start_soon(parts.beacon.run)
        if parts.work is not None:
            nursery.start_soon(parts.work.run)
        if parts.reveals is not None:
            nursery.start_soon(parts.reveals.run)
        if parts.bases is not None:
            nursery.start_soon(parts.bases.run)
            nursery.start_soon(parts.bases.warm_up)
        if parts.key is not None and engines:
            mib = config.allowed_bases.brought_mib
            listing = EngineListing(parts.key, parts.chain, parts.transactions, engines, mib)
            nursery.start_soon(listing.run, parts.finality)
        if parts.key is not None and (key_file := config.node.validator_key) is not None:
            nursery.start_soon(name_founder, parts, parts.key, key_file.parent / ENTRY_FILE)
        url = await rpc.begin(parts, metrics)
        log.info("rpc=%s", url)
        way = "run `aios explorer`" if config.network.private else f"open {url}/ in a browser"
        log.info("%s to see the network", way)
        task_status.started(Serving(parts, url))


async def _follow(parts: Parts) -> None:
    """Receive blocks by gossip, as soon as their leaders do not send them to this node."""
    if parts.voting is not None:
        await parts.voting.unseated.wait()
    await parts.catchup.follow()


async def _keep_names(parts: Parts) -> None:
    """Let the log and the diagnosis show members by their names."""
    while True:
        with parts.chain.state() as reader:
            view = list_members.project(State(reader), parts.chain.params, NoParameters())
        remember_names(label_members(view.named if view else ()))
        await trio.sleep(NAMES_S)


async def _fetch_models(parts: Parts) -> None:
    """Let a validator have every model, also if the round was settled without it."""
    while True:
        await trio.sleep(FETCH_MODELS_S)
        await parts.blobs.fetch_models()


def _wire(parts: Parts, rpc: RpcHost, spreader: "Spreader", metrics: Metrics) -> None:
    """Register the listeners for final blocks. They are called in this order."""
    listen = parts.finality.listen
    listen(lambda final, _: parts.transactions.forget_finalized(final))
    listen(lambda _final, _certificate: parts.committee.follow_epoch())
    listen(lambda _final, _certificate: parts.catchup.moved())
    if parts.voting is not None:
        listen(parts.voting.on_final)
    if parts.beacon is not None:
        beacon = parts.beacon
        listen(lambda _final, _certificate: beacon.moved())
    if parts.work is not None:
        dispatcher = parts.work
        listen(lambda final, _certificate: dispatcher.wake(final))
    listen(lambda final, _: rpc.tell_final(final[-1].block.header.height))
    parts.blobs.archivist.follow(parts.finality)
    listen(spreader.on_final)
    listen(metrics.on_final)


class Spreader:
    """Sends final blocks to nodes without a seat, and removes old blobs.

    Blobs are removed when their time is over (`storage.blobs`). Columns of files are removed when
    the chain does not expect them from this node any more.
    """

    def __init__(self, parts: Parts) -> None:
        self._parts = parts
        self._send, self._receive = trio.open_memory_channel[tuple[FinalizedBlock, bool, bool]](
            SPREAD_MAX
        )

    def on_final(self, final: tuple[Candidate, ...], certificate: Certificate) -> None:
        """The last block stands for its batch: a peer that hears of it fetches the others."""
        last, key = final[-1].block, self._parts.key
        headers = [candidate.block.header for candidate in final]
        is_own = key is not None and any(header.proposer == key.address for header in headers)
        collects = any(header.height % COLLECT_BLOCKS == 0 for header in headers)
        try:
            if is_own or collects:
                self._send.send_nowait((FinalizedBlock(last, certificate), is_own, collects))
        except trio.WouldBlock:
            log.warning("height=%d not sent: too many blocks wait for gossip", last.header.height)

    def _collect(self, height: Height) -> None:
        parts = self._parts
        parts.blobs.archivist.collect(height)
        if parts.storage is not None and parts.key is not None:
            with parts.chain.state() as state:
                parts.storage.forget_columns(state, parts.key.address)

    async def run(self) -> None:
        """Run until cancelled."""
        async for final, is_own, collects in self._receive:
            header = final.block.header
            try:
                if is_own:
                    await self._parts.network.gossip.publish(Topic.BLOCKS, schema.encode(final))
                if collects:
                    await trio.to_thread.run_sync(self._collect, header.height)
            # Harmless: peers fetch the block, and the next call removes blobs.
            except Unavailable as fault:
                log.warning("height=%d: %s: %s", header.height, UNDONE, fault)
            except Exception:
                log.exception("height=%d: %s", header.height, UNDONE)
