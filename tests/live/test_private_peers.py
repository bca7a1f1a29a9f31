"""The libp2p port of a private network, with real sockets. The test itself certifies the blocks."""

import logging
import time
from contextlib import asynccontextmanager, suppress
from dataclasses import replace

import pytest
import trio

from p2p_aios.errors import Unavailable
from p2p_aios.ledger.chapters import CLOSED_EDITIONS
from p2p_aios.network.config import NetworkConfig
from p2p_aios.network.host import open_host
from p2p_aios.network.identity import format_peer, parse_address, peer_id_of
from p2p_aios.network.node import open_network
from p2p_aios.node.config import NetworkSection, NodeConfig, NodeSection, RpcSection
from p2p_aios.node.identity import NodeKeys
from p2p_aios.node.joining import pivot
from p2p_aios.node.peers import gate
from p2p_aios.node.run import serve_node
from p2p_aios.sdk.checkpoint import encode_checkpoint
from p2p_aios.sdk.proofs import trust_genesis
from p2p_aios.types.activation import AdoptChapter
from p2p_aios.types.membership import ClaimNode, DecideMembership, MembershipParameters
from p2p_aios.types.registry import peer_claim
from p2p_aios.types.request import GetStatus, encode_request
from tests.ledger.membership.closed import closed_editions
from tests.live.rpc_here import open_rpc_here
from tests.node.founders import ALICE, Founders, key

PRIVATE = closed_editions(MembershipParameters(is_private=True))
VALIDATOR, FIRST, SECOND, STRANGER = map(key, ("validator 0", "first", "second", "stranger"))


class Consortium:
    """Its node, with the key FIRST, is that of a member whom the genesis does not know."""

    def __init__(self, folder, nursery, chapters):
        hour_ago_ms = int(time.time() - 3600) * 1000
        self.founders = Founders(
            1, timestamp_ms=hour_ago_ms, rich=(ALICE, VALIDATOR), chapters=chapters
        )
        self.folder, self.nursery = folder, nursery

    async def start(self, peer, *peers, private=False, checkpoint=None):
        folder = self.folder / peer.address.hex()
        config = NodeConfig(
            NodeSection(folder, folder, folder, checkpoint=checkpoint),
            NetworkSection("/ip4/127.0.0.1/tcp/0", peers, private=private),
            RpcSection("127.0.0.1:0"),
        )
        arguments = config, self.founders.genesis, NodeKeys(peer, None), open_rpc_here
        return (await self.nursery.start(serve_node, *arguments)).parts

    async def block(self, *sent):
        chain, founders = self.node.chain, self.founders
        waiting = [founders.transaction(chain, *sent)] if sent else []
        candidate = await founders.build(chain, chain.tip.hash, *waiting)
        await self.node.finality.finalize([candidate.hash], founders.certify(chain, candidate))

    async def claim(self, peer):
        proof = peer.sign_digest(peer_claim(self.founders.chain_id, ALICE.address))
        await self.block(ALICE, ClaimNode(peer_id_of(peer.secret), proof))

    def config(self, peer):
        return NetworkConfig(peer.secret, self.founders.chain_id)


@asynccontextmanager
async def open_consortium(folder, chapters=PRIVATE):
    async with trio.open_nursery() as nursery:
        net = Consortium(folder, nursery, chapters)
        net.node = await net.start(FIRST)
        net.host, net.address = net.node.network.host, net.node.network.addresses[0]
        await net.block(VALIDATOR, DecideMembership((ALICE.address,), True))
        await net.claim(FIRST)
        yield net
        nursery.cancel_scope.cancel()


@pytest.fixture(autouse=True)
def quick_scout(monkeypatch):
    monkeypatch.setattr(gate, "LOOK_S", 0.1)
    monkeypatch.setattr(pivot, "BETTER_S", 0.5)


async def until(condition):
    with trio.fail_after(60):
        while not condition():
            await trio.sleep(0.05)


async def is_served(visitor, host, protocol="/ipfs/ping/1.0.0"):
    with suppress(Unavailable):
        await visitor.dial(parse_address(host.addresses[0]))
        await visitor.open_stream(host.peer, protocol)
        return True
    await visitor.wait_disconnected(host.peer)
    return False


async def test_every_protocol_serves_a_member_and_no_stranger(tmp_path, caplog):
    caplog.set_level(logging.INFO, "p2p_aios.network.host")
    async with (
        open_consortium(tmp_path) as net,
        open_host(net.config(SECOND)) as member,
        open_host(net.config(STRANGER)) as stranger,
    ):
        await net.claim(SECOND)
        protocols = [each for each in net.host.lib.get_mux().get_protocols() if each]
        for part in ("/id/", "ping", "meshsub", "bitswap", "request", "snapshot", "peers"):
            assert any(part in each for each in protocols)
        for protocol in protocols:
            assert await is_served(member, net.host, protocol), protocol
            assert not await is_served(stranger, net.host, protocol), protocol
        with pytest.raises(Unavailable, match="no member"):
            await net.host.dial(parse_address(stranger.addresses[0]))
        assert caplog.text.count(f"refused peer={format_peer(stranger.peer)}") == 1

        await net.claim(STRANGER)
        assert await is_served(stranger, net.host), "to come too early is no offence"
        await net.block(VALIDATOR, DecideMembership((ALICE.address,), False))
        await until(lambda: not (member.connections() or stranger.connections()))
        assert not await is_served(member, net.host)


@pytest.mark.slow
async def test_a_vote_cuts_off_strangers_and_a_new_node_serves_none(tmp_path):
    async with (
        open_consortium(tmp_path, CLOSED_EDITIONS) as net,
        open_host(net.config(STRANGER)) as stranger,
    ):
        assert await is_served(stranger, net.host)
        (edition,) = set(PRIVATE) - set(CLOSED_EDITIONS)
        await net.block(VALIDATOR, AdoptChapter(edition, 2))
        while net.node.chain.tip.epoch < 2:
            assert stranger.connections()
            await net.block()
        await until(lambda: not stranger.connections())

        new = await net.start(SECOND, net.address, private=True)
        assert not await is_served(stranger, new.network.host)
        await until(lambda: "peers_refuse" in [each.code for each in new.problems.current()])
        await net.claim(SECOND)
        await until(lambda: new.chain.tip.hash == net.node.chain.tip.hash)
        await until(lambda: new.network.host.is_connected(net.host.peer))
        await until(lambda: "peers_refuse" not in [each.code for each in new.problems.current()])


async def test_a_configured_peer_that_is_no_member_gets_nothing_from_the_scout(tmp_path):
    async with open_consortium(tmp_path) as net, open_network(net.config(STRANGER)) as former:
        peer = (await net.start(SECOND, former.addresses[0])).network.peer
        await until(lambda: former.host.is_connected(peer))
        for way in (former.requests, former.snapshots):
            with pytest.raises(Unavailable, match="not_serving"):
                await way.request(peer, encode_request(GetStatus()), deadline_s=30, bytes_max=999)


@pytest.mark.slow
async def test_a_snapshot_comes_from_a_member_whom_the_genesis_does_not_know(tmp_path):
    async with open_consortium(tmp_path) as net:
        await net.claim(SECOND)
        for _ in range(8):
            await net.block()
        trusted = trust_genesis(net.founders.genesis)
        file = tmp_path / "checkpoint.json"
        file.write_bytes(encode_checkpoint(replace(trusted, timestamp_ms=trusted.timestamp_ms + 1)))
        new = await net.start(SECOND, net.address, checkpoint=file)
        assert new.chain.tip.height > 0
        await net.block()
        await until(lambda: new.chain.tip.hash == net.node.chain.tip.hash)
