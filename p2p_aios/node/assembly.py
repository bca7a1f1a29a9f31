"""Opens the parts of a node. Parts that others depend on are opened first."""

import logging
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from ipaddress import ip_address
from pathlib import Path
from typing import Final

from p2p_aios.crypto.keys import format_address
from p2p_aios.documents import find_dangling
from p2p_aios.errors import Unavailable
from p2p_aios.ledger.lookup import read_validator
from p2p_aios.network.config import NetworkConfig
from p2p_aios.network.identity import format_peer
from p2p_aios.network.node import Network, open_network
from p2p_aios.node.archivist import retention_periods
from p2p_aios.node.chain.finality import Finality
from p2p_aios.node.chain.local_chain import Chain, open_chain
from p2p_aios.node.config import NodeConfig
from p2p_aios.node.identity import NodeKeys
from p2p_aios.node.parts import Parts
from p2p_aios.node.peers.answering import Answering
from p2p_aios.node.peers.blobs import BlobService
from p2p_aios.node.peers.catchup import SyncDriver
from p2p_aios.node.peers.introductions import Introductions
from p2p_aios.node.peers.ipfs import Announcements, PublicBlocks
from p2p_aios.node.pool.transactions import TransactionPool
from p2p_aios.node.program import PROGRAM, NodeProgram
from p2p_aios.node.voting.beacon import Beacon
from p2p_aios.node.voting.committee_map import CommitteeMap
from p2p_aios.node.voting.driver import Voting
from p2p_aios.node.work.bases import BasesWork
from p2p_aios.node.work.calculator import Calculator, open_calculator
from p2p_aios.node.work.cards import CardWork
from p2p_aios.node.work.columns import StorageWork
from p2p_aios.node.work.dispatcher import Dispatcher
from p2p_aios.node.work.dormant import BitcoinWork
from p2p_aios.node.work.gateway import Gateway, GatewayConfig, open_gateway
from p2p_aios.node.work.kinds import Kinds, make_tools
from p2p_aios.node.work.revealed import WaitingReveals
from p2p_aios.storage.blobs import BlobStore
from p2p_aios.storage.columns import ColumnStore
from p2p_aios.storage.retention import describe_period
from p2p_aios.store.chain import ChainStore
from p2p_aios.store.journal import open_journal
from p2p_aios.store.writer import SerialWriter
from p2p_aios.system.refusal import reason
from p2p_aios.system.sandbox.callfilter import is_available
from p2p_aios.types.genesis import Genesis, chain_id

GATEWAY_LOG: Final = "gateway.log"

log = logging.getLogger(__name__)


@asynccontextmanager
async def open_parts(
    config: NodeConfig, genesis: Genesis, identity: NodeKeys, program: NodeProgram = PROGRAM
) -> AsyncIterator[Parts]:
    """Open the parts of a node. They are closed when the context ends.

    Raises Invalid for an invalid genesis or address; Unavailable: `data_unwritable`,
    `listen_failed`, `store_locked`, `journal_in_use`; Corrupt.
    """
    _make_folder(data := config.node.data)
    async with AsyncExitStack() as stack:
        store = stack.enter_context(_open_store(config, genesis))
        chain = await open_chain(genesis, store, SerialWriter(), program.rulebook)
        blob_store, columns = _open_files(stack, config, chain)
        network = await stack.enter_async_context(
            open_network(_network_config(config, chain, identity))
        )
        finality = Finality(chain)
        transactions = TransactionPool(chain, network.gossip)
        committee = CommitteeMap(chain, network)
        introductions = Introductions(network, committee)
        network.requests.serve(Answering(chain, blob_store, introductions, columns).answer)
        network.bitswap.serve(PublicBlocks(blob_store))
        catchup = SyncDriver(chain, network, transactions, finality)
        beacon, voting = None, None
        if identity.validator is not None:
            journal = open_journal(data / "journal")
            stack.callback(journal.close)
            beacon = Beacon(chain, transactions, identity.validator)
            await beacon.follow()
            voting = Voting(
                chain,
                committee,
                transactions,
                finality,
                catchup,
                identity.validator,
                beacon,
                journal,
            )
        gateway = await _open_gateway(stack, config)
        blobs = BlobService(chain, blob_store, network, columns)
        dispatcher, storage, reveals, calculator, bases = None, None, None, None, None
        if (key := identity.validator) is not None:
            calculator = await _open_calculator(stack, config, gateway)
            means = config.allowed_modules, calculator, config.allowed_bases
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
        )


def _open_store(config: NodeConfig, genesis: Genesis) -> ChainStore:
    kept = config.store.keep_blocks or None
    return ChainStore.open(config.node.data / "chain", chain_id(genesis), keep_blocks=kept)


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


def _provider_address(config: NodeConfig, network: Network) -> str:
    """The address that a storage provider tells its readers. Empty if it is not known."""
    if config.provider is not None and config.provider.node:
        return config.provider.node
    address = network.addresses[0]
    return "" if ip_address(address.split("/")[2]).is_unspecified else address


def _choose_work(config: NodeConfig, program: NodeProgram) -> Kinds:
    """The kinds of duties that this node can do."""
    kinds = program.work
    if is_available():
        log.info("data cards are checked in a sandbox: seccomp")
        kinds += CardWork(config.rpc).kinds()
    else:
        log.warning("this machine has no seccomp for a sandbox: the node checks no data cards")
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
    if missing := config.missing_packages():
        log.error("compute.modules needs what this Python does not have: %s", ", ".join(missing))
    local = GatewayConfig(config.node.data / GATEWAY_LOG)
    return await stack.enter_async_context(open_calculator(gateway or Gateway(None), local))


def _make_folder(data: Path) -> None:
    """Raises Unavailable(`data_unwritable`)."""
    if (link := find_dangling(data)) is not None:
        raise Unavailable(
            "data_unwritable",
            f"{link} is a link to {link.readlink()}, which does not exist; is that disk mounted?",
        )
    try:
        data.mkdir(parents=True, exist_ok=True)
    except OSError as error:
        raise Unavailable("data_unwritable", f"cannot make {data}: {reason(error)}") from None


def _network_config(config: NodeConfig, chain: Chain, identity: NodeKeys) -> NetworkConfig:
    return NetworkConfig(
        secret=identity.peer.secret,
        chain_id=chain.chain_id,
        listen=(config.network.listen,),
        peers=config.network.peers,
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
    if identity.validator is not None:
        with chain.state() as state:
            registered = read_validator(state, identity.validator.address)
        if registered is None:
            log.warning("the validator key is not registered, so this node does not vote")
        elif registered.peer_id != network.peer:
            log.error(
                "this validator is registered under peer %s, but this node has another peer key;"
                " the committee will refuse its connections",
                format_peer(registered.peer_id),
            )
