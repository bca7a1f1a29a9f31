"""A validator from a backup or a copy never contradicts its original, and stalls have a way out.

`World`'s invariants hold every vote against it that it ever sent.
"""

import random

import pytest

from p2p_aios.consensus.events import Persist, Received, Start, Tick
from p2p_aios.consensus.instance import Identity
from p2p_aios.consensus.records import Restored, Resumed
from p2p_aios.consensus.simplex import Simplex
from p2p_aios.node.voting.restoring import doubts_of_copy
from p2p_aios.types.vote import Vote, VoteKind
from testnet.lab.simulate.application import CHAIN_ID
from testnet.lab.simulate.conditions import Conditions
from testnet.lab.simulate.world import World


def put_back(validator, height, journal):
    """Stop it, and give it the chain as it was at about this height."""
    validator.crash()
    blocks = validator.ledger.blocks[:height]
    while blocks and blocks[-1].certificate is None:
        blocks.pop()
    validator.begin_anew()
    for block in blocks:
        validator.ledger.append(block)
    validator.journal = list(journal)


def run(world, ms):
    world.run_until(world.now_ms + ms)
    return max(validator.ledger.height for validator in world.validators)


def signed(validators):
    return sum(len(validator.persisted) for validator in validators)


def is_between_views(validator):
    x = validator.core.instance
    is_stored = validator.ledger.height == x.candidates.tip.height
    return is_stored and x.view == x.settled_view + 1 and x.view not in x.rounds


def begin(seed=0, **conditions):
    dice = random.Random(f"restored/{seed}")
    low = dice.choice((1, 10, 40))
    conditions.setdefault("epoch_blocks", dice.choice((5, 16, 1000)))
    world = World(Conditions(seed=seed, heal_ms=0, delay_ms=(low, 3 * low), **conditions))
    # Just after a slot, votes are on their way.
    run(world, 7_000 + dice.choice((dice.randrange(500), dice.randrange(8 * low))))
    return world, dice


@pytest.mark.parametrize("seed", range(4))
@pytest.mark.parametrize("is_copy", [False, True])
def test_it_votes_again_however_old_it_is(seed, is_copy):
    world, dice = begin(seed)
    victim = dice.choice(world.validators)
    height, journal = victim.ledger.height, list(victim.journal)
    run(world, dice.choice((0, 600, 6_000)))
    if is_copy:
        put_back(victim, height, [*journal, *doubts_of_copy(journal, CHAIN_ID, height)])
    else:
        put_back(victim, dice.choice((0, height)), [Restored()])
    victim.start()
    run(world, 20_000)
    assert not victim.core.is_silent


@pytest.mark.parametrize("seed", range(5))
@pytest.mark.parametrize("count", [2, 3, 4])
def test_a_stalled_chain_waits_for_the_operators_and_then_goes_on(seed, count):
    world, dice = begin(seed)
    victims = dice.sample(world.validators, count)
    # Without a survivor, a vote that is on its way has no witness and may be contradicted.
    while count == 4 and not all(map(is_between_views, victims)):
        run(world, 7)
    for victim in victims:
        victim.crash()
    height = run(world, 1_000)
    newest = max(world.validators, key=lambda validator: validator.ledger.height)
    for victim in victims:
        put_back(victim, height if victim is newest else dice.choice((0, 4)), [Restored()])
        victim.start()
    before = signed(victims)
    height = run(world, 8_000)
    assert signed(victims) == before
    for victim in victims:
        victim.crash()
        victim.journal += [Restored(), Resumed(height, height)]
        victim.start()
    assert run(world, 20_000) > height + 10


def test_the_word_of_an_operator_holds_only_for_its_height():
    world, _ = begin(epoch_blocks=1000)
    victims = world.validators[:2]
    height = world.validators[2].ledger.height
    for victim, wrong in zip(victims, (height - 3, height + 3), strict=True):
        put_back(victim, height, [Restored(), Resumed(wrong, wrong)])
        victim.start()
    before = signed(victims)
    run(world, 10_000)
    assert signed(victims) == before


@pytest.mark.parametrize("count", [1, 4])
def test_keys_alone_do_not_begin_the_chain_again(count):
    world, _ = begin(nodes=count)
    before = signed(world.validators)
    for validator in world.validators:
        put_back(validator, 0, [Restored()])
    for validator in world.validators:
        validator.start()
    assert run(world, 10_000) == 0
    assert signed(world.validators) == before


@pytest.mark.parametrize("seed", range(4))
@pytest.mark.parametrize("count", [1, 4])
def test_a_network_that_was_copied_as_a_whole_goes_on_by_itself(seed, count):
    world, _ = begin(seed, nodes=count)
    for validator in world.validators:
        validator.crash()
    height = run(world, 1_000)
    for validator in world.validators:
        validator.journal += doubts_of_copy(validator.journal, CHAIN_ID, validator.ledger.height)
        validator.start()
    assert run(world, 12_000) > height + 10


def test_a_copy_of_a_restored_node_gets_no_way_out():
    assert doubts_of_copy([Restored()], CHAIN_ID, 7) == ()


def twin_of(world, original, records):
    identity, ledger = Identity(CHAIN_ID, world.params, original.keys), original.ledger
    twin = Simplex(identity, ledger.anchor(), ledger.next_committee(), records)
    twin.step(Start(), original.now())
    return twin


def overhear(world, original, twin, is_lost=lambda _message: False):
    """From now on, the twin hears all others. Returns the list that gets its votes."""
    votes, send = [], world.send

    def send_twice(sender, recipients, message):
        send(sender, recipients, message)
        if sender != original.keys.address and not is_lost(message):
            for event in (Received(sender, message), Tick()):
                for output in twin.step(event, original.now()):
                    records = output.records if isinstance(output, Persist) else ()
                    votes.extend(record for record in records if isinstance(record, Vote))

    world.send = send_twice
    return votes


def test_it_signs_nothing_while_its_original_runs():
    world, _ = begin(epoch_blocks=1000)
    original = world.validators[3]
    twin = twin_of(world, original, [Restored()])
    votes = overhear(world, original, twin)
    run(world, 30_000)
    assert twin.instance.memory.watch.signed is not None
    assert (twin.is_listening, votes) == (True, [])
    original.crash()
    run(world, 15_000)
    assert votes
    assert min(vote.ballot.view for vote in votes) > max(v.ballot.view for v in original.persisted)


def test_a_copy_does_not_take_a_running_chain_for_a_stalled_one_if_finalizations_are_late():
    def is_finalizing(message):
        return hasattr(message, "ballot") and message.ballot.kind is VoteKind.FINALIZE

    world, _ = begin(epoch_blocks=1000)
    original = world.validators[3]
    doubts = doubts_of_copy(original.journal, CHAIN_ID, original.ledger.height)
    twin = twin_of(world, original, doubts)
    run(world, 5_000)
    votes = overhear(world, original, twin, is_finalizing)
    run(world, 5_000)
    assert twin.instance.view > original.core.instance.view - 2
    assert (twin.is_listening, votes) == (True, [])
