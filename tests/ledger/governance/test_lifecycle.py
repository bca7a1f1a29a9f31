"""The states of a proposal, and the mistakes that other DAOs have made with them."""

from dataclasses import replace

import pytest

from p2p_aios.errors import AiosError
from p2p_aios.ledger.admission import check_admission
from p2p_aios.ledger.chapters import FIRST_EDITIONS, RULEBOOK
from p2p_aios.ledger.governance import queries
from p2p_aios.ledger.governance.lifecycle import ProposalState as S
from p2p_aios.ledger.governance.parameters import governance_terms
from p2p_aios.ledger.state import State
from p2p_aios.types.governance import (
    CancelProposal,
    CastVote,
    ExecuteProposal,
    GovernanceParameters,
    ProposalExtended,
    Support,
)
from p2p_aios.types.proposals import SetParameter
from p2p_aios.units import FIXED_ONE
from tests.ledger.governance.voting import TERMS, DaoWorld
from tests.ledger.world import ALICE, VALIDATORS, World

PRICE = SetParameter("work_price", 7)
A, B, C, D = VALIDATORS


def active(terms=TERMS, **options):
    world = DaoWorld(terms, **options)
    world.reach(world.propose(PRICE), S.ACTIVE)
    return world


def test_each_state_lasts_as_many_blocks_as_its_parameter_says():
    world = DaoWorld()
    world.propose(PRICE)
    states = []
    for _ in range(80):
        states.append(world.view(1).state)
        if states.count(S.ACTIVE) == 1:
            world.vote(1, Support.YES, A, B)
        else:
            world.block()
    wanted = [S.PENDING] * 2 + [S.ACTIVE] * 8 + [S.QUEUED] * 3 + [S.READY] * 60 + [S.EXPIRED] * 7
    assert states == wanted
    assert world.carry_out(1) == "proposal_closed"


@pytest.mark.parametrize(
    ("yes", "no", "abstain", "state"),
    [
        ((A, B), (C,), (), S.QUEUED),
        ((A,), (), (B,), S.QUEUED),
        ((A,), (), (), S.DEFEATED),
        ((A, B), (C, D), (), S.DEFEATED),
        ((), (), (A, B, C), S.DEFEATED),
    ],
    ids=["majority", "abstention makes the quorum", "no quorum", "tie", "no yes"],
)
def test_it_needs_the_quorum_and_more_yes_than_no(yes, no, abstain, state):
    world = active()
    for support, voters in ((Support.YES, yes), (Support.NO, no), (Support.ABSTAIN, abstain)):
        world.vote(1, support, *voters)
    world.blocks(world.view(1).poll.deadline - world.height)
    assert world.view(1).state is state


def test_nothing_happens_early_late_or_twice():
    world = DaoWorld()
    assert world.try_propose(PRICE, sender=ALICE) == "power_insufficient"
    assert world.vote(1, Support.YES, A) == ("unknown_proposal",)
    world.propose(PRICE)
    assert world.vote(1, Support.YES, A) == ("proposal_early",)
    world.reach(1, S.ACTIVE)
    assert world.vote(1, Support.YES, A, B, ALICE) == ("ok", "ok", "power_insufficient")
    assert world.vote(1, Support.NO, A) == ("already_voted",)
    assert world.do((A, CancelProposal(1))) == ("proposal_closed",)
    assert world.carry_out(1) == "proposal_early"
    world.reach(1, S.QUEUED)
    assert world.vote(1, Support.NO, C) == ("proposal_closed",)
    assert [world.carry_out(1) for _ in range(4)] == [
        *("proposal_early", "proposal_early"),
        *("ok", "proposal_closed"),
    ]


def test_only_the_proposer_cancels():
    world = DaoWorld()
    world.propose(PRICE)
    assert world.do((B, CancelProposal(1)), (A, CancelProposal(1))) == ("not_proposer", "ok")
    world.blocks(2)
    assert (world.view(1).state, world.vote(1, Support.YES, A)) == (
        S.CANCELLED,
        ("proposal_closed",),
    )


def test_too_little_gas_cannot_use_a_proposal_up():
    world = active()
    world.accept(1)
    assert (world.carry_out(1, gas=1), world.carry_out(1)) == ("out_of_gas", "ok")


def test_a_late_quorum_leaves_time_to_answer_but_never_more_than_the_cap():
    world = active()
    planned = world.view(1).poll.deadline
    world.vote(1, Support.YES, A)
    world.blocks(planned - world.height - 2)
    world.vote(1, Support.ABSTAIN, B)
    assert world.found(ProposalExtended) == [ProposalExtended(1, planned - 1 + 4)]
    world.blocks(3)
    world.vote(1, Support.NO, C)  # turns the result in the last block
    assert world.view(1).poll.deadline == planned + 4
    world.vote(1, Support.YES, D)
    view = world.view(1)
    assert (view.state, view.ready_from) == (S.QUEUED, planned + 4 + 3 + 1)


def test_a_lower_quorum_does_not_revive_a_defeated_proposal():
    """CVE-2022-31198."""
    world = active(epoch_blocks=20)
    world.vote(1, Support.YES, A)
    world.enact(SetParameter("quorum", FIXED_ONE // 10))
    world.blocks(20)
    assert governance_terms(State(world.state)) == replace(TERMS, quorum=FIXED_ONE // 10)
    assert (world.view(1).state, world.carry_out(1)) == (S.DEFEATED, "proposal_closed")


def test_a_node_keeps_no_vote_that_must_fail():
    world = active()
    for sender, action, code in (
        (ALICE, CastVote(1, Support.YES), "power_insufficient"),
        (ALICE, ExecuteProposal(1, 0, ()), "proposal_early"),
        (A, CancelProposal(1), "proposal_closed"),
    ):
        transaction = world.transaction(sender, action)
        with pytest.raises(AiosError, match=code):
            check_admission(RULEBOOK, world.state, world.params, world.height, transaction)


def test_votes_and_proposals_come_in_pages():
    world = active()
    world.do(*((voter, CastVote(1, Support.NO, "why")) for voter in VALIDATORS))
    world.propose(PRICE)
    first = world.read(queries.list_votes, queries.ListVotes(1, limit=3))
    rest = world.read(queries.list_votes, queries.ListVotes(1, first[-1].voter))
    assert [vote.voter for vote in (*first, *rest)] == [key.address for key in (D, C, B, A)]
    assert {(vote.power, vote.reason) for vote in first} == {(FIXED_ONE // 4, "why")}
    (listed,) = world.read(queries.list_proposals, queries.ListProposals(before=2))
    assert (listed.number, listed.no, listed.state) == (1, FIXED_ONE, S.ACTIVE)


def test_an_edition_without_parameters_has_periods_of_days():
    assert governance_terms(State(World(chapters=FIRST_EDITIONS).state)) == GovernanceParameters()
