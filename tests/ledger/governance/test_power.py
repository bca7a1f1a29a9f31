"""Voting power is that of the moment of the proposal, whatever happens afterwards."""

import random
from collections import Counter
from dataclasses import replace

import pytest

from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.governance import power
from p2p_aios.ledger.governance.lifecycle import ProposalState
from p2p_aios.ledger.governance.records import DAO, POWER_CHECKPOINTS, dao_of
from p2p_aios.ledger.registry.backing import contribution_of, forfeit_influence, influence_of
from p2p_aios.ledger.shares.influence import grown, rebase_influence, units_of
from p2p_aios.ledger.shares.records import CONTRIBUTIONS
from p2p_aios.ledger.shares.units import REBASE_EPOCHS, halvings_of
from p2p_aios.ledger.shares.view import Measure
from p2p_aios.ledger.state import State
from p2p_aios.types.governance import DelegateVotes, SubmitProposal, Support
from p2p_aios.types.proposals import SetParameter
from p2p_aios.units import FIXED_ONE
from tests.ledger.governance.voting import GAS, TERMS, DaoWorld
from tests.ledger.shares.test_influence import crowd
from tests.ledger.world import ALICE, BOB, VALIDATORS, World

PRICE = SetParameter("work_price", 7)
QUARTER = FIXED_ONE // 4
A, B, C, D = VALIDATORS


def test_influence_that_is_passed_on_during_a_vote_counts_once():
    world = DaoWorld()
    world.do((A, DelegateVotes(ALICE.address)))
    world.reach(world.propose(PRICE, sender=ALICE), ProposalState.ACTIVE)
    assert world.vote(1, Support.YES, ALICE, B, A) == ("ok", "ok", "power_insufficient")
    world.do((A, DelegateVotes(BOB.address)), (B, DelegateVotes(BOB.address)))
    assert world.power(BOB).power == 2 * QUARTER
    assert world.vote(1, Support.YES, BOB) == ("power_insufficient",)
    assert world.view(1).poll.yes == 2 * QUARTER


def test_the_order_within_the_block_of_the_proposal_counts():
    world = DaoWorld()
    proposal = SubmitProposal("title", "", (PRICE,), GAS, ())
    world.do((A, DelegateVotes(ALICE.address)), (B, proposal), (C, DelegateVotes(ALICE.address)))
    world.reach(1, ProposalState.ACTIVE)
    assert world.vote(1, Support.NO, ALICE, C) == ("ok", "ok")
    assert world.view(1).poll.no == 2 * QUARTER


def test_a_delegate_keeps_what_it_has_received():
    world = DaoWorld()
    world.do((A, DelegateVotes(B.address)), (B, DelegateVotes(A.address)))
    world.do((C, DelegateVotes(B.address)))
    assert [world.power(key).power for key in VALIDATORS] == [QUARTER, 2 * QUARTER, 0, QUARTER]
    assert world.do((C, DelegateVotes(C.address)), (D, DelegateVotes(None))) == (
        "ok",
        "delegation_unchanged",
    )
    assert (world.power(C).power, world.power(C).delegate) == (QUARTER, None)


def test_rewards_during_a_vote_change_neither_the_power_nor_the_total():
    """One validator makes all blocks, so only its influence grows."""
    world = DaoWorld(replace(TERMS, voting_blocks=40), epoch_blocks=10)
    world.do((A, DelegateVotes(ALICE.address)))
    world.propose(PRICE, sender=ALICE)
    for _ in range(30):
        world.block(proposer=0)
    assert world.power(ALICE).power > 1.2 * QUARTER
    world.vote(1, Support.YES, ALICE, B)
    assert world.view(1).poll.yes == 2 * QUARTER
    total = int.from_bytes(dao_of(State(world.state)).total)
    assert total == world.sharing.shares.total(Measure.INFLUENCE)


@pytest.mark.parametrize("seed", range(6))
def test_it_equals_a_full_copy_through_pay_forfeits_delegations_and_a_rebase(seed, monkeypatch):
    monkeypatch.setattr("p2p_aios.ledger.shares.influence.REBASE_BLOCK_MAX", 2)
    chance, world, people = random.Random(seed), World(), crowd(9)
    everybody = [*people, *(key.address for key in VALIDATORS)]
    delegates, snapshots, context = {}, {}, world.context()

    def copy_all():
        state, powers = State(world.state), Counter()
        for person in everybody:
            own = influence_of(state, person) << halvings_of(units_of(state))
            powers[delegates.get(person) or person] += own
        return powers

    for height in range(1, 120):
        when = replace(context, height=height, epoch=REBASE_EPOCHS - 1 + (height > 40))
        env = Environment(when, State(world.state), shares=world.sharing.shares)
        state = env.state
        rebase_influence(env)
        power.count_total(env)
        for step in chance.choices(("pay", "forfeit", "delegate", "propose"), (9, 1, 4, 1), k=4):
            person, dao = chance.choice(people), dao_of(state)
            if step == "pay":
                old = contribution_of(state, person)
                more = grown(env, person, old.influence, chance.randrange(10**12))
                state.put(CONTRIBUTIONS, person, replace(old, influence=more))
            elif step == "forfeit":
                forfeit_influence(state, person)
            elif step == "propose" and not 80 < height < 110:
                until = height + chance.randrange(1, 15)
                later = max(until, dao.voting_until)
                state.put(DAO, b"", replace(dao, proposals=dao.proposals + 1, voting_until=later))
                snapshots[dao.proposals + 1] = (until, copy_all())
            elif (chosen := chance.choice([None, *people])) not in (person, delegates.get(person)):
                power.delegate_votes(env, person, DelegateVotes(chosen))
                delegates[person] = chosen
            for number, (until, powers) in snapshots.items():
                if height <= until:
                    found = {each: power.power_at(state, each, number) for each in everybody}
                    assert Counter(found) == powers
        power.follow_influence(env)
        writes = state.writes()
        world.state = {key: value for key, value in (world.state | writes).items() if value}
        world.sharing.follow(writes)
        assert int.from_bytes(dao_of(State(world.state)).total) == copy_all().total()
    assert units_of(State(world.state)).base == REBASE_EPOCHS
    kept = sum(key.startswith(POWER_CHECKPOINTS.prefix) for key in world.state)
    written = sum(power.voter_of(State(world.state), person).end for person in people)
    assert 0 < kept < written / 2
