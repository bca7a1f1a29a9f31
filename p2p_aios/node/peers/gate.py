"""The peers of a private network: `may_read` decides on each connection, by the final state.

An old state may know none of today's members, and the node needs their blocks to learn of them.
The gate makes no exception for this, because a configured peer may just as well have been removed.
Instead, a node whose last block is old fetches blocks from such peers through a second host, the
scout. It has the node's peer id, but does not listen, and has no access to anything worth serving.
"""

import time
from dataclasses import replace
from typing import Final

import trio

from p2p_aios.codec import schema
from p2p_aios.ledger.environment import epoch_of
from p2p_aios.ledger.membership.reading import ReaderIdentity, may_read
from p2p_aios.ledger.membership.records import NAME, is_private
from p2p_aios.ledger.state import State
from p2p_aios.network.config import NetworkConfig
from p2p_aios.network.identity import parse_address
from p2p_aios.network.node import open_network
from p2p_aios.network.turns import sleep_in_step
from p2p_aios.node.chain.local_chain import Chain
from p2p_aios.node.diagnosis.connections import check_connections, count_peers
from p2p_aios.node.diagnosis.progress import QUIET_BLOCKS, QUIET_S
from p2p_aios.node.parts import Parts
from p2p_aios.node.peers.catchup import SyncDriver
from p2p_aios.store.chain import ChainStore
from p2p_aios.store.states import FinalizedState
from p2p_aios.types.genesis import Genesis
from p2p_aios.types.membership import MembershipParameters

LOOK_S: Final = 1.0
STALL_S: Final = 60.0


def guarded(config: NetworkConfig, chain: Chain) -> NetworkConfig:
    """If blocks stop, a removed validator is admitted again while it has a seat: another one may be
    off. That holds until the end of the epoch, or they would stop again after each block."""
    started_s, stalled_epoch = time.time(), -1

    def admits(peer: bytes) -> bool:
        nonlocal stalled_epoch
        stall_s = max(STALL_S, QUIET_BLOCKS * chain.params.block_interval_ms / 1000)
        epoch = epoch_of(chain.tip.height + 1, chain.params)
        if time.time() - max(started_s, chain.tip.timestamp_ms / 1000) > stall_s:
            stalled_epoch = epoch
        with chain.state() as state:
            reader = ReaderIdentity(peer=peer)
            return may_read(
                State(state),
                chain.params,
                reader,
                is_closed=config.is_private,
                is_stalled=epoch == stalled_epoch,
            )

    return replace(config, admits=admits)


def scouting(config: NetworkConfig) -> NetworkConfig:
    """For a host that only asks: nobody can connect to it, and it looks for no further peers."""
    return NetworkConfig(config.secret, config.chain_id, listen=(), peers=config.peers)


def is_known_private(genesis: Genesis, store: ChainStore) -> bool:
    """For a node that is about to fetch a snapshot."""
    if store.tip() is not None:
        with store.snapshot() as snapshot:
            return is_private(State(FinalizedState(snapshot)))
    chosen = [each.parameters for each in genesis.chapters if each.chapter == NAME]
    return any(each and schema.decode(MembershipParameters, each).is_private for each in chosen)


async def run_scout(parts: Parts) -> None:
    """Run until cancelled. Most nodes never open the scout."""
    config, chain = parts.network.host.config, parts.chain
    peers = {address: parse_address(address).peer for address in config.peers}
    old_s = max(QUIET_S, QUIET_BLOCKS * chain.params.block_interval_ms / 1000)

    def is_needed(peer: bytes) -> bool:
        return time.time() - chain.tip.timestamp_ms / 1000 > old_s and not config.admits(peer)

    while not any(map(is_needed, peers.values())):
        await sleep_in_step(LOOK_S)
    async with (
        open_network(replace(scouting(config), peers=())) as scout,
        trio.open_nursery() as nursery,
    ):
        catchup = SyncDriver(chain, scout, parts.transactions, parts.finality)
        parts.finality.listen(lambda _final, _certificate: catchup.moved())
        nursery.start_soon(catchup.run)
        while True:
            for address, peer in peers.items():
                if is_needed(peer):
                    scout.peers.add(address)
                else:
                    await scout.peers.remove(peer)
            found = (*check_connections(scout, is_stuck=True), *catchup.problems.current())
            parts.problems.report("scout", *(() if count_peers(parts.network) else found))
            await trio.sleep(LOOK_S)
