"""A founder may come at any time, and one that has lost its journal is no new founder.

`World`'s invariants hold every vote against it that it ever sent.
"""

from dataclasses import replace
from itertools import combinations

import pytest

from p2p_aios.consensus.memory import UNUSED
from p2p_aios.consensus.records import Restored
from p2p_aios.node.voting.restoring import COPY_BLOCKS_MAX, doubts_of_copy
from p2p_aios.types.message import Listening
from p2p_aios.types.vote import VoteKind
from testnet.lab.simulate.application import CHAIN_ID
from testnet.lab.simulate.conditions import VILLAINS, Conditions, Fault, draw_conditions
from testnet.lab.simulate.world import START_MS, World, run_world
from tests.sim.test_restored import begin, overhear, put_back, run, twin_of


def late(index, until_ms):
    return Fault(START_MS, until_ms, "crash", (index,))


@pytest.mark.parametrize("seed", [941515, 940011])
def test_worlds_in_which_a_founder_misses_the_first_view(seed):
    run_world(draw_conditions(seed))


@pytest.mark.parametrize("villainy", VILLAINS)
def test_a_late_founder_joins_beside_any_villain(villainy):
    faults = (late(0, 5_000),)
    world = run_world(
        Conditions(villains={3: villainy}, faults=faults, heal_ms=5_000, duration_ms=8_000)
    )
    assert not world.validators[0].core.is_silent


@pytest.mark.parametrize("epoch_blocks", [3, 1000])
@pytest.mark.parametrize("loss", ["amnesia", "ruin"])
def test_a_late_founder_brings_back_one_that_lost_its_journal(loss, epoch_blocks):
    faults = late(0, 8_000), Fault(6_000, 6_500, loss, (1,))
    world = run_world(
        Conditions(faults=faults, epoch_blocks=epoch_blocks, heal_ms=8_000, duration_ms=14_000)
    )
    assert not any(validator.core.is_silent for validator in world.validators)


def test_a_late_founder_that_listens_across_an_epochs_end_votes_in_the_next_first_view():
    faults = late(0, 1_456), Fault(3_095, 3_096, "ruin", (3,))
    run_world(replace(draw_conditions(7600037), faults=faults, heal_ms=6_000, duration_ms=8_000))


@pytest.mark.parametrize("nodes", [2, 3, 4])
def test_founders_with_and_without_a_first_journal_begin_together(nodes):
    for count in range(1, nodes + 1):
        for earlier in combinations(range(nodes), count):
            world = World(Conditions(nodes=nodes, heal_ms=0))
            for index in earlier:
                world.validators[index].journal.clear()
                world.validators[index].has_had_journal = False
            assert run(world, 4_000) >= 3, earlier
            assert not any(validator.core.is_silent for validator in world.validators), earlier


def test_a_late_founder_with_a_copied_folder_joins_a_chain_that_stands_at_its_first_blocks():
    faults = late(0, 6_000), Fault(3_000, 60_000, "crash", (3,))
    world = World(Conditions(faults=faults, heal_ms=0))
    for validator in world.validators:
        validator.journal += doubts_of_copy(validator.journal, CHAIN_ID, 0)
    assert 1 <= run(world, 5_900) <= COPY_BLOCKS_MAX
    assert run(world, 6_000) > COPY_BLOCKS_MAX + 4


@pytest.mark.parametrize("index", [0, 1, 2])
def test_who_lost_its_journal_in_the_first_view_does_not_begin_again(index):
    """Its votes reach nobody, so the two others stay in view 1, and cannot send them back."""
    world = World(Conditions(faults=(late(3, 9_000),), heal_ms=0))
    victim, send = world.validators[index], world.send

    def send_but_its_votes(sender, recipients, message):
        if sender != victim.keys.address or isinstance(message, Listening):
            send(sender, recipients, message)

    world.send = send_but_its_votes
    world.run_until(4_000)
    world.send, signed = send, set(victim.persisted)
    assert {vote.ballot.kind for vote in signed} & {VoteKind.FINALIZE, VoteKind.NULLIFY}
    victim.crash()
    victim.forget()
    victim.start()
    world.run_until(8_900)
    assert (victim.core.view, victim.persisted) == (1, signed)
    assert run(world, 6_000) >= 4
    assert not victim.core.is_silent


@pytest.mark.parametrize("seed", range(4))
@pytest.mark.parametrize("away_ms", [0, 3_000])
def test_a_disk_from_before_the_first_start_contradicts_no_vote(seed, away_ms):
    world, dice = begin(seed)
    victim = dice.choice(world.validators)
    put_back(victim, 0, [UNUSED])
    run(world, away_ms)
    victim.start()
    run(world, 15_000)
    assert not victim.core.is_silent


def test_an_unused_journal_that_sees_its_own_signature_counts_as_restored():
    world, _ = begin(epoch_blocks=1000)
    original = world.validators[3]
    world.validators[0].crash()  # so each certificate has the original's signature
    run(world, 1_000)
    twin = twin_of(world, original, [UNUSED])
    votes = overhear(world, original, twin)
    run(world, 5_000)
    assert (twin.instance.memory.is_unused, twin.is_listening, votes) == (False, True, [])
    put_back(original, original.ledger.height, [UNUSED])
    original.start()
    run(world, 100)
    assert Restored() in original.journal
