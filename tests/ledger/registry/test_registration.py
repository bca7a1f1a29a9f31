"""Validators come and go: bonds, places, departures."""

from dataclasses import replace

import pytest

from p2p_aios.crypto.keys import KeyPair
from p2p_aios.ledger.lookup import read_committee, read_validator
from p2p_aios.ledger.registry import registration
from p2p_aios.ledger.registry.registration import PEER_ID_HEAD
from p2p_aios.types.genesis import chain_id
from p2p_aios.types.registry import (
    RegisterValidator,
    RetireValidator,
    ValidatorLeft,
    ValidatorRetired,
    peer_claim,
)
from p2p_aios.units import AIOS, ZERO_HASH, Address, Amount, Epoch, Hash
from tests.ledger.registry.test_committees import NOTARIZE_A, NOTARIZE_B, report
from tests.ledger.world import ALICE, BOB, PARAMS, VALIDATORS, World, key, make_genesis

NEWCOMER = key("newcomer")
CHAIN_ID = chain_id(make_genesis())
BOND = PARAMS.validator_bond_min


def registration_of(validator: KeyPair, **changes: object) -> RegisterValidator:
    peer = PEER_ID_HEAD + validator.public_key
    proof = validator.sign_digest(peer_claim(CHAIN_ID, validator.address))
    action = RegisterValidator(
        validator.public_key, BOB.address, peer, proof, Hash(b"a" * 32), BOND
    )
    return replace(action, **changes)  # type: ignore[arg-type]


def world_with(*newcomers: KeyPair) -> World:
    """Each newcomer has money, and a place."""
    world = World()
    for newcomer in newcomers:
        world.fund(newcomer)
        assert world.do((newcomer, registration_of(newcomer))) == ("ok",)
    return world


def seated(world: World, epoch: int) -> set[Address]:
    committee = read_committee(world.state, Epoch(epoch))
    assert committee is not None
    return {member.address for member in committee.members}


def test_a_bond_is_returned_to_the_owner_when_no_evidence_counts_any_more() -> None:
    world = world_with(NEWCOMER)
    assert world.pledges == 5 * BOND
    owned = world.balance(BOB.address)
    assert world.do((NEWCOMER, RetireValidator())) == ("ok",)
    (retired,) = world.found(ValidatorRetired)
    # Its last possible seat is in the next epoch, and old committees are kept for a while.
    assert retired.release > 1 + PARAMS.evidence_epochs
    events = world.blocks((retired.release + 1) * PARAMS.epoch_blocks - world.height - 1)
    assert not [event for event in events if isinstance(event, ValidatorLeft)]
    world.block()
    assert world.found(ValidatorLeft) == [ValidatorLeft(NEWCOMER.address, BOB.address, BOND)]
    assert world.balance(BOB.address) == owned + BOND


def test_who_retires_keeps_the_seats_that_are_fixed() -> None:
    world = World()
    leaver = VALIDATORS[2]
    world.fund(leaver)
    assert world.do((leaver, RetireValidator())) == ("ok",)
    world.blocks(PARAMS.epoch_blocks)
    assert leaver.address in seated(world, 1)
    assert leaver.address not in seated(world, 2)


@pytest.mark.parametrize(
    ("changes", "code"),
    [
        ({"bond": Amount(BOND - 1)}, "bond_too_low"),
        ({"public_key": ALICE.public_key}, "key_mismatch"),
        ({"peer_id": b"peer"}, "validator_peer_malformed"),
        ({"peer_proof": BOB.sign_digest(peer_claim(ZERO_HASH, BOB.address))}, "peer_proof_wrong"),
        ({"bond": Amount(10**6 * AIOS)}, "funds_insufficient"),
    ],
)
def test_registrations_that_do_not_count_are_refused(changes: dict[str, object], code: str) -> None:
    assert World().do((BOB, registration_of(BOB, **changes))) == (code,)


def test_nobody_can_claim_the_peer_id_of_another_validator() -> None:
    world = world_with(NEWCOMER)
    peer = registration_of(NEWCOMER).peer_id
    assert world.do((BOB, registration_of(BOB, peer_id=peer))) == ("peer_id_taken",)


def test_a_key_registers_only_once() -> None:
    world = world_with(NEWCOMER)
    assert world.do((NEWCOMER, registration_of(NEWCOMER))) == ("validator_key_used",)
    assert world.do((NEWCOMER, RetireValidator())) == ("ok",)
    assert world.do((NEWCOMER, registration_of(NEWCOMER))) == ("validator_key_used",)
    assert world.do((NEWCOMER, RetireValidator())) == ("not_a_validator",)


def test_evidence_costs_the_bond_also_after_the_validator_has_left() -> None:
    world = World()
    world.fund(VALIDATORS[1])
    assert world.do((VALIDATORS[1], RetireValidator())) == ("ok",)
    assert report(world, NOTARIZE_A, NOTARIZE_B) == "ok"
    assert world.pledges == 3 * BOND
    world.blocks(8 * PARAMS.epoch_blocks)
    assert world.pledges == 3 * BOND
    guilty = read_validator(world.state, VALIDATORS[1].address)
    assert guilty is not None
    assert (guilty.bond, guilty.is_active) == (0, False)


def test_the_last_validators_cannot_all_leave() -> None:
    world = World()
    world.fund(*VALIDATORS)
    codes = [world.do((validator, RetireValidator()))[0] for validator in VALIDATORS]
    assert codes == ["ok", "ok", "ok", "last_validator"]
    world.blocks(3 * PARAMS.epoch_blocks)
    assert seated(world, 4) == {VALIDATORS[3].address}


def test_if_all_places_are_taken_only_influence_and_higher_bonds_keep_them(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(registration, "VALIDATORS_MAX", 5)
    world = world_with(NEWCOMER)
    late = key("late")
    world.fund(late)
    assert world.do((late, registration_of(late))) == ("validator_places_taken",)
    assert world.do((late, registration_of(late, bond=Amount(BOND + 1)))) == ("ok",)
    (retired,) = world.found(ValidatorRetired)
    assert retired.validator == NEWCOMER.address


def test_nobody_can_claim_the_peer_id_of_a_node_that_has_not_registered_yet() -> None:
    world, honest = World(), registration_of(NEWCOMER)
    world.fund(NEWCOMER)
    stolen = registration_of(BOB, peer_id=honest.peer_id)
    copied = replace(honest, public_key=BOB.public_key)
    no_key = registration_of(BOB, peer_id=PEER_ID_HEAD + bytes(33))
    for claim in (stolen, copied, no_key):
        assert world.do((BOB, claim)) == ("peer_proof_wrong",)
    assert world.do((NEWCOMER, honest)) == ("ok",)
