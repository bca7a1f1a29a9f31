"""The commands for names, invitations and privacy, on a chain with one validator."""

from dataclasses import replace

import pytest
import trio

from p2p_aios.cli.shell.keyring import add_key
from p2p_aios.crypto.keys import format_address
from p2p_aios.ledger.chapters import CLOSED_EDITIONS
from p2p_aios.sdk import Client
from p2p_aios.types.genesis import chain_id
from p2p_aios.types.membership import AcceptInvitation, InviteMember, MemberRole, acceptance_digest
from p2p_aios.types.registry import RetireValidator, peer_claim
from tests.cli.test_cli_network import refusal
from tests.ledger.registry.test_registration import registration_of
from tests.ledger.world import key
from tests.rpc import world
from tests.rpc.test_openrpc import check

SIGNED = ("--key", "validator")


@pytest.fixture
def closed(keys, monkeypatch, request):
    assert keys
    editions = (
        replace(it, version=request.param) if it.chapter == "membership" else it
        for it in CLOSED_EDITIONS
    )
    monkeypatch.setattr(world, "GENESIS", replace(world.GENESIS, chapters=tuple(editions)))
    add_key("validator", world.VALIDATOR, None)
    return request.getfixturevalue("node")


@pytest.mark.parametrize("closed", [2], indirect=True)
def test_members_and_guests_go_by_their_names(run, closed):
    guest, used = key("guest"), key("East Clinic")

    async def invite():
        async with Client(closed.url) as client:
            expires = (await client.block()).header.timestamp_ms + 86_400_000
            for name in ("East Clinic", "West Clinic"):
                terms = InviteMember(key(name).public_key, name, (MemberRole.SITE,), expires)
                await client.send_and_wait(world.VALIDATOR, terms)
            proof = used.sign_digest(acceptance_digest(chain_id(world.GENESIS), guest.address))
            await client.send_and_wait(guest, AcceptInvitation(used.public_key, proof), fee=0)

    trio.run(invite)
    assert run("network", "name", "North Clinic", *SIGNED).code == 0
    check("network.invitations", {}, run("network", "invitations", "--json").json)
    listed = run("network", "invitations").out
    assert all(text in listed for text in ("North Clinic", format_address(guest.address)))
    assert "open until" in run("network", "admit", "west clinic", *SIGNED).out
    assert "revoked" in run("network", "remove", "West Clinic", "East Clinic", *SIGNED).out
    row = ["East", "Clinic", "site", format_address(guest.address), "no", "-"]
    assert run("network", "members").out.split()[-6:] == row
    assert refusal(run("network", "admit", "East Clinic", *SIGNED)) == "unknown_member"


@pytest.mark.parametrize("closed", [1], indirect=True)
def test_the_vote_for_privacy_warns_and_can_be_repeated(run, closed):
    assert closed.url
    assert run("network", "invitations", "--json").json == []
    asked = run("network", "make-private", *SIGNED)
    assert (refusal(asked), "recalls nothing" in asked.err) == ("privacy_unconfirmed", True)
    voted = run("network", "make-private", "--yes", "--json", *SIGNED).json
    assert voted["state"] == "adopted"
    assert run("network", "make-private", "--json", *SIGNED).json == voted


def succession():
    """Alice registers, and the only validator with a seat retires."""
    alice, bond = world.ALICE, world.GENESIS.params.validator_bond_min
    proof = alice.sign_digest(peer_claim(chain_id(world.GENESIS), alice.address))
    yield alice, registration_of(alice, peer_proof=proof, bond=bond)
    yield world.VALIDATOR, RetireValidator()


def test_a_leaving_validator_is_listed_with_its_weight(run, monkeypatch, request):
    endless = replace(world.GENESIS.params, epoch_blocks=10_000)
    monkeypatch.setattr(world, "GENESIS", replace(world.GENESIS, params=endless))
    node = request.getfixturevalue("node")

    async def leave():
        async with Client(node.url) as client:
            for step in succession():
                await client.send_and_wait(*step)

    trio.run(leave)
    assert [it["weight"] for it in run("validator", "list", "--json").json] == [0, 10_000]
