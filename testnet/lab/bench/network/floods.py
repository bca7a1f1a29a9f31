"""Offers a testnet more transactions than it can finalize, by RPC or by gossip.

Both kinds of sender keep their rate, whatever the nodes do. They run until they are cancelled, or
have nothing left.
"""

from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from itertools import count
from typing import Final

import trio

from p2p_aios.codec import schema
from p2p_aios.crypto.keystore import generate_key, load_keystore
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.network.config import NetworkConfig
from p2p_aios.network.gossip import Gossip
from p2p_aios.network.identity import address_of, peer_id_of
from p2p_aios.network.node import open_network
from p2p_aios.network.topics import GossipMessage, Topic, ValidationResult
from p2p_aios.node.identity import load_genesis
from p2p_aios.sdk import Client
from p2p_aios.types.genesis import chain_id
from p2p_aios.types.transaction import TransactionBatch
from testnet.folder.layout import Layout, NodePlan, Plan

REQUEST: Final = 100
"""Transactions in one request to the RPC."""
MESSAGE: Final = 300
"""Transactions in one gossip message."""
JOIN_S_MAX: Final = 30.0

Rounds = Sequence[Sequence[bytes]]
"""Each round has the next transaction of every account, always in the same order of accounts."""


async def flood_rpc(urls: Sequence[str], rounds: Rounds, per_s: float) -> None:
    """Each client has some of the accounts, and sends to one of the nodes."""
    lows = range(0, len(rounds[0]), REQUEST)
    gap_s = len(rounds[0]) / per_s
    async with trio.open_nursery() as nursery:
        for number, low in enumerate(lows):
            batches = [raws[low : low + REQUEST] for raws in rounds]
            nursery.start_soon(_submit_all, urls[number % len(urls)], batches, gap_s)
            await trio.sleep(gap_s / len(lows))


async def _submit_all(url: str, batches: Sequence[Sequence[bytes]], gap_s: float) -> None:
    """What a node cannot take now is offered again, because later nonces are useless without it.

    Raises Invalid if a node says that a transaction is bad.
    """
    due_s = count(trio.current_time(), gap_s)
    async with Client(url, tries=1) as client:
        for batch in batches:
            while batch:
                await trio.sleep_until(next(due_s))
                answers = await client.submit_all(batch)
                for answer in answers:
                    if isinstance(answer, Invalid):
                        raise answer
                pairs = zip(batch, answers, strict=True)
                batch = [raw for raw, answer in pairs if isinstance(answer, Unavailable)]


async def flood_gossip(gossip: Gossip, rounds: Rounds, per_s: float) -> None:
    """Publish each transaction once. A peer never learns what the nodes have refused."""
    raws = [raw for each in rounds for raw in each]
    begun_s = trio.current_time()
    for low in range(0, len(raws), MESSAGE):
        await trio.sleep_until(begun_s + low / per_s)
        await publish_transactions(gossip, raws[low : low + MESSAGE])


async def publish_transactions(gossip: Gossip, raws: Sequence[bytes]) -> None:
    await gossip.publish(Topic.TRANSACTIONS, schema.encode_as(TransactionBatch, tuple(raws)))


@asynccontextmanager
async def open_peer(layout: Layout, plan: Plan) -> AsyncIterator[Gossip]:
    """A new peer that gossips to every node of a testnet on this machine, and passes nothing on.

    Raises Unavailable(`testnet_slow`) if a node does not take it.
    """
    chain = chain_id(load_genesis(layout.genesis_file))
    peers = tuple(_address(layout, node) for node in plan.nodes)
    async with open_network(NetworkConfig(generate_key().secret, chain, peers=peers)) as network:
        await network.gossip.join(Topic.TRANSACTIONS, _ignore)
        deadline_s = trio.current_time() + JOIN_S_MAX
        while len(network.gossip.neighbours(Topic.TRANSACTIONS)) < len(peers):
            if trio.current_time() > deadline_s:
                raise Unavailable("testnet_slow", "a new peer does not reach all nodes")
            await trio.sleep(0.1)
        yield network.gossip


async def _ignore(_: GossipMessage) -> ValidationResult:
    return ValidationResult.IGNORE


def _address(layout: Layout, node: NodePlan) -> str:
    """The address at which other nodes reach this node."""
    peer = load_keystore(layout.node(node.name) / "peer.pem", None)
    return address_of(f"/ip4/127.0.0.1/tcp/{node.p2p_port}", peer_id_of(peer.secret))
