"""The round store on a private network of whole nodes, each with its RPC process."""

import time
from dataclasses import replace

import trio

from p2p_aios.codec.cid import cid_of
from p2p_aios.network.identity import peer_id_of
from p2p_aios.node.config import NetworkSection, NodeConfig, NodeSection, RpcSection, StoreSection
from p2p_aios.node.identity import NodeKeys
from p2p_aios.node.run import serve_node
from p2p_aios.sdk import Client
from p2p_aios.types.membership import (
    AcceptInvitation,
    ClaimNode,
    InviteMember,
    MemberRole,
    acceptance_digest,
)
from p2p_aios.types.registry import peer_claim
from p2p_aios.types.rounds import START_SLOT
from p2p_aios.types.studies import CancelStudy, RoundTerms, SubmitStudy
from p2p_aios.units import AIOS
from tests.ledger.studies.sites import OFFER, join, request
from tests.live.test_private_peers import PRIVATE, VALIDATOR
from tests.node.founders import FEE, Founders, key
from tests.node.rounds.scene import STRANGER, SUBMITTER, UNIT, item, plain_sum, refused, until
from tests.waiting import wait_for_rpc

NORTH, SOUTH, BYSTANDER = map(key, ("north", "south", "bystander"))
SITES = NORTH, SOUTH
MEMBERS = *SITES, SUBMITTER, BYSTANDER
QUOTA_BYTES = 1 << 20


class Network:
    """Each site has a node. The test itself certifies the blocks, and gives them to both."""

    def __init__(self, folder, nursery):
        now_ms = int(time.time() - 60) * 1000
        self.founders = Founders(
            1, timestamp_ms=now_ms, rich=(VALIDATOR, STRANGER, *MEMBERS), chapters=PRIVATE
        )
        self.folder, self.nursery, self.nodes = folder, nursery, []

    async def start(self, name):
        folder = self.folder / name
        config = NodeConfig(
            NodeSection(folder, folder, folder),
            NetworkSection("/ip4/127.0.0.1/tcp/0", private=True),
            RpcSection("127.0.0.1:0"),
            store=StoreSection(round_quota_bytes=QUOTA_BYTES),
        )
        arguments = config, self.founders.genesis, NodeKeys(key(name), None)
        self.nodes.append(await self.nursery.start(serve_node, *arguments))
        await wait_for_rpc(self.nodes[-1].url)
        return self.nodes[-1]

    async def act(self, signer, action):
        founders = self.founders
        fee = AIOS if isinstance(action, SubmitStudy) else FEE
        sent = founders.transaction(self.nodes[0].parts.chain, signer, action, fee=fee)
        for parts in (node.parts for node in self.nodes):
            candidate = await founders.build(parts.chain, parts.chain.tip.hash, sent)
            assert candidate.execution.receipts[0].code == "ok"
            certificate = founders.certify(parts.chain, candidate)
            await parts.finality.finalize([candidate.hash], certificate)
        return sent.id

    async def begin_study(self):
        roles, end_ms = (MemberRole.SITE, MemberRole.RESEARCHER), self.founders.timestamp_ms + 10**7
        for number, member in enumerate(MEMBERS):
            ticket = key(f"ticket {number}")
            await self.act(VALIDATOR, InviteMember(ticket.public_key, f"m{number}", roles, end_ms))
            proof = ticket.sign_digest(acceptance_digest(self.founders.chain_id, member.address))
            await self.act(member, AcceptInvitation(ticket.public_key, proof))
        for site, peer in zip(SITES, map(key, ("first", "second")), strict=True):
            proof = peer.sign_digest(peer_claim(self.founders.chain_id, site.address))
            await self.act(site, ClaimNode(peer_id_of(peer.secret), proof))
            await self.act(site, replace(OFFER, submitters=(SUBMITTER.address,)))
        study = await self.act(SUBMITTER, request(SITES, rounds=RoundTerms(UNIT)))
        for site in SITES:
            await self.act(site, join(study))
        return study


async def test_only_parties_among_the_members_use_the_round_store(tmp_path):
    chunks = item("north"), item("south")
    cids = [*map(cid_of, chunks)]
    async with trio.open_nursery() as nursery:
        network = Network(tmp_path, nursery)
        first, second = await network.start("first"), await network.start("second")
        study = await network.begin_study()
        second.parts.network.peers.add(first.parts.network.addresses[0])
        await first.parts.network.host.wait_connected(second.parts.network.peer)
        async with (
            Client(first.url, signer=NORTH) as north,
            Client(second.url, signer=SOUTH) as south,
            Client(first.url, signer=SUBMITTER) as submitter,
            Client(first.url, signer=BYSTANDER) as bystander,
            Client(first.url, signer=STRANGER) as stranger,
            Client(first.url) as nobody,
        ):
            assert (await submitter.round_store.room()).quota_bytes == QUOTA_BYTES
            await submitter.round_store.put(study, START_SLOT, b"start")
            assert await south.round_store.get(study, START_SLOT, cid_of(b"start"), 5) == b"start"
            for site, chunk in zip((north, south), chunks, strict=True):
                await site.round_store.put(study, 0, chunk)
            for site in (north, south):
                assert await site.round_store.add(study, 0, cids, UNIT) == plain_sum(chunks)
            for client, code in (
                (bystander, "study_not_yours"),
                (stranger, "sign_in_not_member"),
                (nobody, "members_only"),
            ):
                with refused(code):
                    await client.round_store.get(study, 0, cids[0], UNIT)
            with refused("members_only"):
                await nobody.round_store.room()
        assert len(list(tmp_path.glob(f"*/rounds/{study.hex()}/0"))) == 2
        await network.act(SUBMITTER, CancelStudy(study))
        await until(lambda: not list(tmp_path.glob(f"*/rounds/{study.hex()}")))
        nursery.cancel_scope.cancel()
