"""Opens the parts of a node. Parts that others depend on are opened first."""

import logging
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager, closing
from pathlib import Path

from p2p_aios.consensus.instance import Identity
from p2p_aios.crypto.keys import format_address
from p2p_aios.documents import find_dangling
from p2p_aios.errors import Unavailable
from p2p_aios.network.config import NetworkConfig
from p2p_aios.network.identity import format_peer
from p2p_aios.network.node import Network, open_network
from p2p_aios.network.scopes import is_wildcard
from p2p_aios.node.archivist import retention_periods
from p2p_aios.node.chain.finality import Finality
from p2p_aios.node.chain.keeping import kept_history
from p2p_aios.node.chain.local_chain import Chain, open_chain
from p2p_aios.node.config import NodeConfig
from p2p_aios.node.identity import NodeKeys, load_checkpoint
from p2p_aios.node.joining.checkpoint import follow_checkpoint
from p2p_aios.node.joining.join import join_chain
from p2p_aios.node.joining.offering import Offering
from p2p_aios.node.parts import Parts
from p2p_aios.node.peers.answering import Answering
from p2p_aios.node.peers.blobs import BlobService
from p2p_aios.node.peers.catchup import SyncDriver
from p2p_aios.node.peers.gate import guarded
from p2p_aios.node.peers.introductions import Introductions
from p2p_aios.node.peers.ipfs import Announcements, PublicBlocks
from p2p_aios.node.peers.rounds import RoundPeers
from p2p_aios.node.pool.transactions import TransactionPool
from p2p_aios.node.program import PROGRAM, NodeProgram
from p2p_aios.node.transit.links import PeerLinks
from p2p_aios.node.transit.service import TransitService
from p2p_aios.node.voting.beacon import Beacon
from p2p_aios.node.voting.committee_map import CommitteeMap
from p2p_aios.node.voting.driver import Voting
from p2p_aios.node.voting.restoring import JOURNAL, doubt_other_key, has_had_journal
from p2p_aios.node.work.bases import BasesWork
from p2p_aios.node.work.calculator import Calculator, open_calculator
from p2p_aios.node.work.cards import CardWork
from p2p_aios.node.work.columns import StorageWork
from p2p_aios.node.work.dispatcher import Dispatcher
from p2p_aios.node.work.dormant import BitcoinWork
from p2p_aios.node.work.gateway import GATEWAY_LOG, Gateway, GatewayConfig, open_gateway
from p2p_aios.node.work.kinds import Kinds, make_tools
from p2p_aios.node.work.revealed import WaitingReveals
from p2p_aios.rpc.chain.running import RoundSettings
from p2p_aios.sdk.proofs import Trusted, trust_genesis
from p2p_aios.storage.blobs import BlobStore
from p2p_aios.storage.columns import ColumnStore
from p2p_aios.storage.retention import describe_period
from p2p_aios.store.chain import ChainStore
from p2p_aios.store.journal import open_journal
from p2p_aios.store.writer import SerialWriter
from p2p_aios.system.refusal import attempting
from p2p_aios.system.sandbox.callfilter import is_available
from p2p_aios.types.genesis import Genesis, chain_id
from p2p_aios.units import Hash

log = logging.getLogger(__name__)


@asynccontextmanager
async def open_parts(
    config: NodeConfig, genesis: Genesis, identity: NodeKeys, program: NodeProgram = PROGRAM
) -> AsyncIterator[Parts]:
    """Open the parts of a node. They are closed when the context ends.

    Raises Invalid for an invalid genesis or address; Unavailable: `data_unwritable`,
    `listen_failed`, `store_locked`, `journal_in_use`; Corrupt.
    """
    checkpoint = await _begin_at_checkpoint(config, genesis, identity)
    async with AsyncExitStack() as stack:
        store = stack.enter_context(_open_store(config, genesis, program))
        chain = await open_chain(genesis, store, SerialWriter(), program.rulebook)
        blob_store, columns = _open_files(stack, config, chain)
        peering = guarded(network_config(config, chain.chain_id, identity), chain)
        network = await stack.enter_async_context(open_network(peering))
        finality = Finality(chain)
        finality.listen(lambda _final, _certificate: network.host.enforce_gate())
        follow_checkpoint(chain, finality, checkpoint)
        transactions = TransactionPool(chain, network.gossip)
        committee = CommitteeMap(chain, network)
        introductions = Introductions(network, committee)
        transit = _serve_peers(network, chain, finality, blob_store, introductions, columns)
        catchup = SyncDriver(chain, network, transactions, finality)
        beacon, voting = None, None
        if (key := identity.validator) is not None:
            journal = stack.enter_context(closing(open_journal(config.node.data / JOURNAL)))
            doubt_other_key(journal, config.node.data, chain.chain_id, key.address)
            beacon = Beacon(chain, transactions, key)
            await beacon.follow()
            voter = Identity(chain.chain_id, chain.params, key, has_had_journal(config.node.data))
            voting = Voting(
                chain, committee, transactions, finality, catchup, voter, beacon, journal
            )
        gateway = await _open_gateway(stack, config)
        blobs = BlobService(chain, blob_store, network, columns)
        dispatcher, storage, reveals, calculator, bases = None, None, None, None, None
        if key is not None:
            calculator = await _open_calculator(stack, config, gateway)
            means = config.allowed_modules, calculator, config.allowed_bases, transit
            tools = make_tools(key, chain, transactions, blobs, gateway, *means)
            reveals, bases = WaitingReveals(tools), BasesWork(tools)
            storage = StorageWork(columns, config.provider, _provider_address(config, network))
            dispatcher = Dispatcher(tools, _choose_work(config, program) + storage.kinds())
        _log_identity(chain, network, identity)
        yield Parts(
            chain=chain,
            network=network,
            transactions=transactions,
            committee=committee,
            catchup=catchup,
            finality=finality,
            blobs=blobs,
            transit=transit,
            rounds=RoundPeers(network, chain, _round_settings(config, genesis)),
            key=identity.validator,
            beacon=beacon,
            voting=voting,
            gateway=gateway,
            work=dispatcher,
            reveals=reveals,
            bases=bases,
            calculator=calculator,
            storage=storage,
            introductions=introductions,
            announcements=Announcements(blob_store, network.records),
            problems=catchup.problems,
        )


async def _begin_at_checkpoint(
    config: NodeConfig, genesis: Genesis, identity: NodeKeys
) -> Trusted | None:
    """Make the data folder. With a checkpoint, fetch a snapshot if the node has no block yet."""
    make_folder(config.node.data)
    if config.node.checkpoint is None:
        return None
    checkpoint = load_checkpoint(config.node.checkpoint, genesis)
    with ChainStore.open(config.node.data / "chain", chain_id(genesis)) as store:
        tip = store.tip()
    # A checkpoint from before the first block: the chain may wait for this node to begin.
    if (tip is None or tip.height == 0) and checkpoint != trust_genesis(genesis):
        network = network_config(config, checkpoint.chain_id, identity)
        await join_chain(config.node.data, genesis, checkpoint, network)
    return checkpoint


def _serve_peers(
    network: Network,
    chain: Chain,
    finality: Finality,
    blobs: BlobStore,
    introductions: Introductions,
    columns: ColumnStore,
) -> TransitService:
    network.requests.serve(Answering(chain, blobs, introductions, columns).answer)
    network.bitswap.serve(PublicBlocks(blobs))
    offering = Offering(chain.snapshot, chain.params.epoch_blocks, network.host.strangers.charge)
    network.snapshots.serve(offering.answer)
    links = PeerLinks(network, introductions)
    transit = TransitService(chain, finality, blobs, links)
    links.serve(transit.read_chunk)
    return transit


def _open_store(config: NodeConfig, genesis: Genesis, program: NodeProgram) -> ChainStore:
    kept = config.store.keep_blocks or None
    days, folder = config.store.keep_history_days, config.node.data / "chain"
    history = kept_history(days, genesis.params, program.rulebook)
    return ChainStore.open(folder, chain_id(genesis), keep_blocks=kept, history=history)


def _open_files(
    stack: AsyncExitStack, config: NodeConfig, chain: Chain
) -> tuple[BlobStore, ColumnStore]:
    """Open the blobs of this node, and the columns that it stores for others."""
    data, quota = config.node.data, config.store.blob_quota_bytes
    periods = retention_periods(config.store, chain.genesis)
    blobs = BlobStore(data / "blobs", quota, chain.params.blob_bytes_max, periods)
    stack.callback(blobs.close)
    log.info(
        "models are kept %s, and rounds %s",
        describe_period(periods.models_ms),
        describe_period(periods.rounds_ms),
    )
    columns = ColumnStore(data / "columns")
    stack.callback(columns.close)
    return blobs, columns


def _round_settings(config: NodeConfig, genesis: Genesis) -> RoundSettings:
    results_ms = retention_periods(config.store, genesis).models_ms
    folder = str(config.node.data / "rounds")
    return RoundSettings(folder, config.store.round_quota_bytes, results_ms)


def _provider_address(config: NodeConfig, network: Network) -> str:
    """The address that a storage provider tells its readers. Empty if it is not known."""
    if config.provider is not None and config.provider.node:
        return config.provider.node
    address = network.host.announced or ""
    return "" if is_wildcard(address) else address


def _choose_work(config: NodeConfig, program: NodeProgram) -> Kinds:
    """The kinds of duties that this node can do."""
    kinds = program.work
    if is_available():
        log.info("data cards are checked in a sandbox: seccomp")
        kinds += CardWork(config.rpc).kinds()
    if config.bitcoin is None:
        return kinds
    return kinds + BitcoinWork(config.bitcoin, config.node.data / "bitcoin").kinds()


async def _open_gateway(stack: AsyncExitStack, config: NodeConfig) -> Gateway | None:
    """The gateway to the node's Ray cluster, if it has one."""
    if config.compute is None or not config.compute.ray:
        return None
    opening = open_gateway(GatewayConfig(config.node.data / GATEWAY_LOG, config.compute.ray))
    return await stack.enter_async_context(opening)


async def _open_calculator(
    stack: AsyncExitStack, config: NodeConfig, gateway: Gateway | None
) -> Calculator:
    if gateway is None:
        log.info("no Ray: this validator judges in a child process, and has no contributors")
    local = GatewayConfig(config.node.data / GATEWAY_LOG)
    return await stack.enter_async_context(open_calculator(gateway or Gateway(None), local))


def make_folder(data: Path) -> None:
    """Raises Unavailable(`data_unwritable`)."""
    if (link := find_dangling(data)) is not None:
        raise Unavailable(
            "data_unwritable",
            f"{link} is a link to {link.readlink()}, which does not exist; is that disk mounted?",
        )
    with attempting("data_unwritable", f"make {data}"):
        data.mkdir(parents=True, exist_ok=True)


def network_config(config: NodeConfig, chain: Hash, identity: NodeKeys) -> NetworkConfig:
    return NetworkConfig(
        secret=identity.peer.secret,
        chain_id=chain,
        listen=(config.network.listen,),
        peers=config.network.peers,
        announce=config.network.announce,
        discovers=config.network.discover,
        book=config.node.data / "peers.json",
        is_private=config.network.private,
    )


def _log_identity(chain: Chain, network: Network, identity: NodeKeys) -> None:
    log.info(
        "network=%s chain=%s peer=%s validator=%s height=%d",
        chain.genesis.network,
        chain.chain_id.hex()[:16],
        format_peer(network.peer),
        format_address(identity.validator.address) if identity.validator else "none",
        chain.tip.height,
    )
    log.info("address=%s", network.host.announced)
