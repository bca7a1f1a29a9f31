"""Seats of validators whose nodes are off: taken after an hour, given back when they return."""

from dataclasses import replace

import pytest

from p2p_aios.ledger.lookup import read_committee
from p2p_aios.ledger.registry.absence import SILENT_EPOCHS_MIN, SILENT_TURNS_MIN
from p2p_aios.ledger.registry.committees import elect
from p2p_aios.ledger.registry.records import VALIDATORS as REGISTERED
from p2p_aios.ledger.state import State
from p2p_aios.types.registry import ReturnValidator, ValidatorAway, ValidatorReturned
from p2p_aios.units import Address, Epoch, Sum
from tests.ledger import world as ledger
from tests.ledger.world import ALICE, VALIDATORS, World

PARAMS = replace(ledger.PARAMS, founding_epochs=5817)
"""The founders have so much influence that a few rewards change nothing."""
ABSENT = VALIDATORS[3].address
LONG = max(SILENT_EPOCHS_MIN, 4 * SILENT_TURNS_MIN // PARAMS.epoch_blocks + 1)
"""Epochs until it counts as away, with a quarter of the weight."""


def pass_epochs(world: World, count: int) -> list[object]:
    """The last validator proposes nothing. Returns all events."""
    events: list[object] = []
    for number in range(count * PARAMS.epoch_blocks):
        world.block(proposer=number % 3)
        events += world.events
    return events


def weight_of_absent(world: World) -> float:
    """Its part of the weight in the last committee that is fixed."""
    committee = read_committee(world.state, Epoch(world.height // PARAMS.epoch_blocks + 1))
    assert committee is not None
    weights = {member.address: member.weight for member in committee.members}
    return weights[ABSENT] / sum(weights.values())


def test_who_is_off_for_long_loses_its_weight_and_gets_it_back() -> None:
    world = World(PARAMS)
    assert ValidatorAway(ABSENT) not in pass_epochs(world, LONG - 1)
    assert weight_of_absent(world) == pytest.approx(0.25, rel=0.02)
    assert ValidatorAway(ABSENT) in pass_epochs(world, 1)
    # The fourth seat of a small committee is taken also by somebody who is away.
    assert weight_of_absent(world) <= 0.1
    assert world.say(ReturnValidator(), 3) == ("ok",)
    assert world.found(ValidatorReturned) == [ValidatorReturned(ABSENT)]
    world.blocks(PARAMS.epoch_blocks - 1)
    assert weight_of_absent(world) == pytest.approx(0.25, rel=0.02)


def test_who_proposes_a_block_is_back() -> None:
    world = World(PARAMS)
    pass_epochs(world, LONG)
    world.block(proposer=3)
    assert ValidatorReturned(ABSENT) in world.blocks(PARAMS.epoch_blocks - 1)


def test_only_those_can_return_who_were_away() -> None:
    assert World().do((ALICE, ReturnValidator())) == ("validator_not_away",)


def test_nobody_takes_over_the_chain_by_switching_off_one_third_after_the_other() -> None:
    """The attacker has a fifth of the influence, and keeps the chain alive all the time."""
    template = State(World(PARAMS).state).require(REGISTERED, ABSENT)
    validators = [
        replace(template, address=Address(bytes((n,)) * 20), influence=Sum(1000)) for n in range(20)
    ]
    attackers = {each.address for each in validators[:4]}
    for _ in range(9):
        members = elect(validators, 64)
        total = sum(member.weight for member in members)
        assert 3 * sum(m.weight for m in members if m.address in attackers) < total
        off: set[Address] = set()
        for member in members:
            victims = sum(m.weight for m in members if m.address in {*off, member.address})
            if member.address not in attackers and 3 * victims < total:
                off.add(member.address)
        validators = [replace(v, is_away=v.is_away or v.address in off) for v in validators]
