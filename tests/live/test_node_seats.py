"""Validators come and go on a running chain of real nodes."""

from dataclasses import replace
from pathlib import Path

import pytest

from p2p_aios.crypto.beacon import beacon_chain, beacon_seed
from p2p_aios.ledger.lookup import read_committee, read_validator
from p2p_aios.network.identity import peer_id_of
from p2p_aios.node.identity import NodeKeys
from p2p_aios.node.voting.restoring import begin_new
from p2p_aios.types.committee import Member as Seated
from p2p_aios.types.committee import is_quorum
from p2p_aios.types.registry import BackValidator, RegisterValidator, RetireValidator, peer_claim
from p2p_aios.units import Address, Amount
from tests.live.node_cluster import Cluster, Member, open_cluster
from tests.live.test_node_cluster import BRISK, proposers
from tests.node.founders import ALICE, NETWORK, Founders, key

PARAMS = replace(BRISK, epoch_blocks=24, validator_bond_min=Amount(10**9))
NEWCOMER, PEER = key("newcomer"), key("peer of the newcomer")
EPOCHS_S_MAX = 400.0
"""A change of seats takes up to three epochs, which can last 45 s on a slow and busy machine."""


@pytest.mark.slow
async def test_a_newcomer_gets_a_seat_and_a_founder_leaves(tmp_path: Path) -> None:
    """Both nodes follow the chain also in the epochs in which they have no seat."""
    leaver = Founders(3).validators[0]
    rich = (ALICE, NEWCOMER, leaver)
    async with open_cluster(tmp_path, count=3, params=PARAMS, rich=rich) as cluster:
        for seat in range(3):
            await cluster.start_validator(seat)
        # It knows only one of the others.
        everybody, cluster.members = cluster.members, cluster.members[:1]
        newcomer = await cluster.start("newcomer", NodeKeys(PEER, NEWCOMER))
        cluster.members = [*everybody, newcomer]
        await register(cluster, newcomer)
        await until_proposer(cluster, NEWCOMER.address)
        await cluster.submit(leaver, RetireValidator(), through=newcomer)
        # Its influence remains, and can now count for somebody else.
        await cluster.until(lambda: not is_active(newcomer, leaver.address))
        await cluster.submit(leaver, BackValidator(NEWCOMER.address), through=newcomer)
        await cluster.until_height(cluster.height + 3 * PARAMS.epoch_blocks, EPOCHS_S_MAX)
        left = cluster.height
        assert {member.address for member in committee(newcomer)} > {NEWCOMER.address}
        weights = [member.weight for member in committee(newcomer)]
        assert max(weights) < 1.1 * min(weights)
        await cluster.until_height(left + 10)
        assert leaver.address not in proposers(newcomer, left)


@pytest.mark.slow
async def test_a_newcomer_votes_although_the_others_are_no_quorum(tmp_path: Path) -> None:
    leaver = Founders(2).validators[0]
    rich = (ALICE, NEWCOMER, leaver)
    async with open_cluster(tmp_path, count=2, params=PARAMS, rich=rich) as cluster:
        for seat in range(2):
            await cluster.start_validator(seat)
        begin_new(tmp_path / "newcomer", NEWCOMER.address)
        newcomer = await cluster.start("newcomer", NodeKeys(PEER, NEWCOMER))
        await register(cluster, newcomer)
        await cluster.submit(leaver, RetireValidator(), through=newcomer)
        await cluster.until(lambda: not is_active(newcomer, leaver.address))
        await cluster.until(lambda: is_active(newcomer, NEWCOMER.address))
        await cluster.submit(leaver, BackValidator(NEWCOMER.address), through=newcomer)
        await until_proposer(cluster, NEWCOMER.address)
        weights = [member.weight for member in committee(newcomer)]
        assert not is_quorum(max(weights), sum(weights))


async def register(cluster: Cluster, newcomer: Member) -> None:
    chain = beacon_chain(beacon_seed(NEWCOMER.secret, NETWORK), PARAMS.beacon_chain_length)
    action = RegisterValidator(
        NEWCOMER.public_key,
        ALICE.address,
        peer_id_of(PEER.secret),
        PEER.sign_digest(peer_claim(cluster.founders.chain_id, NEWCOMER.address)),
        chain.anchor,
        PARAMS.validator_bond_min,
    )
    await cluster.submit(NEWCOMER, action, through=newcomer)


def is_active(member: Member, validator: Address) -> bool:
    with member.parts.chain.state() as state:
        found = read_validator(state, validator)
    return found is not None and found.is_active


def committee(member: Member) -> tuple[Seated, ...]:
    with member.parts.chain.state() as state:
        found = read_committee(state, member.parts.chain.tip.epoch)
    assert found is not None
    return found.members


async def until_proposer(cluster: Cluster, address: Address) -> None:
    member = cluster.members[0]
    await cluster.until(
        lambda: address in proposers(member, max(1, member.height - 40)), EPOCHS_S_MAX
    )
