"""A closed network: who gets in, who decides, and what a removed member loses."""

from dataclasses import replace

import pytest

from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import Invalid
from p2p_aios.ledger.activation.queries import list_chapters
from p2p_aios.ledger.admission import check_admission
from p2p_aios.ledger.chapters import CLOSED_EDITIONS, FIRST_EDITIONS, RULEBOOK
from p2p_aios.ledger.compute.workers import registered_workers
from p2p_aios.ledger.membership import chapter
from p2p_aios.ledger.membership.queries import MembershipMotion, list_members
from p2p_aios.ledger.membership.records import OPEN_VOTES, OPEN_VOTES_MAX
from p2p_aios.ledger.query import NoParameters
from p2p_aios.ledger.registry.backing import represented_by
from p2p_aios.ledger.registry.records import VALIDATORS as RECORDS
from p2p_aios.ledger.state import State
from p2p_aios.ledger.storage.records import PROVIDERS
from p2p_aios.types.activation import AdoptChapter, Edition
from p2p_aios.types.compute import JobKind, RegisterWorker
from p2p_aios.types.genesis import GenesisAccount
from p2p_aios.types.membership import DecideMembership, MemberAdmitted, MemberRemoved
from p2p_aios.types.money import Transfer
from p2p_aios.types.registry import BackValidator, ValidatorLeft, peer_claim
from p2p_aios.types.rows import WithdrawRows
from p2p_aios.types.storage import OfferStorage
from testnet.upgrade import missing_editions
from tests.ledger.full_state import crowd
from tests.ledger.learning.test_examiners import ROWS, offer
from tests.ledger.registry.test_backing import earn
from tests.ledger.registry.test_registration import registration_of, seated
from tests.ledger.world import (
    ALICE,
    BOB,
    FUNDS,
    OWNERS,
    PARAMS,
    VALIDATORS,
    WORKER_BOND,
    WORKERS,
    Update,
    World,
    cid,
    make_genesis,
    make_task,
)

FOUNDERS = tuple(each.address for each in VALIDATORS)
WORK = RegisterWorker(FOUNDERS[0], 1, (JobKind.EVALUATE,), WORKER_BOND)
ROOM = OfferStorage(BOB.address, 1000, 1, WORKER_BOND)


def new_world(chapters=CLOSED_EDITIONS, params=PARAMS):
    voters = (GenesisAccount(address, FUNDS) for address in FOUNDERS)
    return World(params, chapters=chapters, accounts=(*make_genesis().accounts, *voters))


def vote(world, accounts, is_admitted, seats=(0, 1, 2)):
    action = DecideMembership(
        tuple(getattr(each, "address", each) for each in accounts), is_admitted
    )
    return set(world.do(*((VALIDATORS[seat], action) for seat in seats)))


def view(world):
    return list_members.answer(world.state, PARAMS, NoParameters())


def places_of(world):
    """What BOB can ask for."""
    proof = BOB.sign_digest(peer_claim(world.chain_id, BOB.address))
    return (
        BackValidator(FOUNDERS[0]),
        WORK,
        offer(BOB),
        ROOM,
        registration_of(BOB, peer_proof=proof),
    )


def test_only_members_get_a_place_and_strangers_learn_what_to_ask_for():
    world = new_world()
    assert view(world).members == FOUNDERS
    for action in places_of(world):
        waiting = world.transaction(BOB, action)
        with pytest.raises(Invalid, match=f"not_admitted.*admit {format_address(BOB.address)}"):
            check_admission(RULEBOOK, world.state, PARAMS, world.height, waiting)
        assert world.do((BOB, action)) == ("not_admitted",), "also if a leader includes it"
    assert world.do((BOB, Transfer(ALICE.address, 1)), (ALICE, make_task())) == ("ok", "ok")
    vote(world, [BOB], True)
    assert [world.do((BOB, action)) for action in places_of(world)] == [("ok",)] * 5


def test_an_open_network_stays_open():
    world = new_world(FIRST_EDITIONS)
    assert [world.do((BOB, action)) for action in places_of(world)] == [("ok",)] * 5
    assert not view(world).is_closed
    with pytest.raises(Invalid, match="unknown_action"):
        vote(world, [BOB], False)
    chapters = list_chapters.answer(world.state, PARAMS, NoParameters())
    assert missing_editions(chapters, RULEBOOK.newest) == []


def test_it_takes_more_than_two_thirds_for_each_account():
    world = new_world()
    vote(world, [ALICE, BOB, BOB], True, (0, 1))
    vote(world, [BOB], True, (0, 1))
    found = view(world)
    half = found.committee_weight // 2
    assert MembershipMotion(BOB.address, True, FOUNDERS[:2], half) in found.motions
    assert found.members == FOUNDERS
    assert vote(world, [BOB], True, (2, 3)) == {"ok"}, "a vote that comes too late does no harm"
    assert world.found(MemberAdmitted) == [MemberAdmitted(BOB.address)]
    assert [motion.account for motion in view(world).motions] == [ALICE.address]
    assert world.do((BOB, DecideMembership((ALICE.address,), True))) == ("not_in_committee",)


def test_a_vote_is_taken_back_expires_and_is_used_once(monkeypatch):
    monkeypatch.setattr(chapter, "VOTE_EPOCHS", 1)
    world = new_world()
    vote(world, [BOB], True, (0, 1))
    vote(world, [BOB], False, (1,))
    vote(world, [BOB], True, (2,))
    assert view(world).motions[0].voters == (FOUNDERS[0], FOUNDERS[2])
    world.blocks(2 * PARAMS.epoch_blocks)
    vote(world, [BOB], True, (3,))
    assert view(world).motions[0].voters == (FOUNDERS[3],)
    vote(world, [BOB], True, (0, 1))
    vote(world, [BOB], False)
    vote(world, [BOB], True, (3,))
    assert view(world).members == FOUNDERS


def test_the_votes_of_one_validator_crowd_out_only_its_own():
    world = new_world()
    vote(world, [BOB], True, (0, 1))
    for first in range(0, OPEN_VOTES_MAX, 64):
        vote(world, map(crowd, range(first, first + 64)), True, (0,))
    assert len(State(world.state).require(OPEN_VOTES, FOUNDERS[0]).votes) == OPEN_VOTES_MAX
    (motion,) = (each for each in view(world).motions if each.account == BOB.address)
    assert motion.voters == (FOUNDERS[1],)


def test_a_full_network_admits_nobody(monkeypatch):
    monkeypatch.setattr(chapter, "MEMBERS_MAX", 5)
    world = new_world()
    assert vote(world, [ALICE, BOB], True) == {"ok", "too_many_members"}
    assert vote(world, [ALICE], True, (2,)) == {"ok"}
    assert len(view(world).members) == 5


def test_a_removed_member_loses_its_places_and_keeps_its_coins():
    world = new_world()
    vote(world, [BOB], True)
    for action in (BackValidator(FOUNDERS[0]), WORK, ROOM):
        world.last_id(BOB, action)
    before = world.balance(BOB.address)
    assert vote(world, [BOB], False) == {"ok"}
    assert world.found(MemberRemoved) == [MemberRemoved(BOB.address)]
    state = State(world.state)
    assert registered_workers(state) == ()
    assert state.get(PROVIDERS, BOB.address) is represented_by(state, BOB.address) is None
    assert world.balance(BOB.address) == before + 2 * WORKER_BOND
    assert world.do((BOB, WORK)) == ("not_admitted",)


def test_a_removed_contributor_finishes_its_round():
    world = new_world()
    vote(world, WORKERS, True)
    world.register_workers()
    task = world.last_id(ALICE, make_task())
    world.block()
    vote(world, WORKERS[:1], False)
    world.train(task, 0, [Update(worker, cid(worker.address.hex())) for worker in WORKERS])
    world.settle(task)
    world.block()
    assert world.balance(WORKERS[0].address) > FUNDS
    assert {seat.worker for seat in world.round(task, 1).seats} == {w.address for w in WORKERS[1:]}


def test_the_rows_of_a_removed_examiner_are_used_no_more():
    world = new_world()
    vote(world, WORKERS, True)
    offers = tuple(world.last_id(owner, offer(owner)) for owner in WORKERS)
    task = make_task(test_shard=None, test_rows=3 * ROWS, examiners=offers)
    check_admission(RULEBOOK, world.state, PARAMS, world.height, world.transaction(ALICE, task))
    vote(world, WORKERS[:1], False)
    assert world.do((ALICE, task)) == ("examiner_not_admitted",)
    assert world.do((WORKERS[0], WithdrawRows(offers[0]))) == ("ok",)


def test_a_removed_validator_loses_its_say_at_once_and_then_its_seat():
    world = new_world(params=replace(PARAMS, window_blocks_max=10))
    vote(world, [BOB], True, (3,))
    vote(world, VALIDATORS[3:], False)
    assert view(world).motions == ()
    assert vote(world, [BOB], True, (3,)) == {"not_in_committee"}
    events = []
    while not any(isinstance(event, ValidatorLeft) for event in events):
        events = world.block(proposer=0).events
        assert world.height < 100
    assert seated(world, world.height // PARAMS.epoch_blocks) == set(FOUNDERS[:3])
    assert ValidatorLeft(FOUNDERS[3], OWNERS[3].address, PARAMS.validator_bond_min) in events


def test_the_last_validator_stays():
    world = new_world()
    assert vote(world, VALIDATORS, False) == {"ok", "last_validator"}
    assert view(world).members == FOUNDERS
    assert all(State(world.state).require(RECORDS, each).is_active for each in FOUNDERS)


def test_a_running_network_closes_with_those_that_have_a_place():
    world = new_world(FIRST_EDITIONS)
    world.do((ALICE, WORK), (WORKERS[0], replace(ROOM, owner=ALICE.address)))
    world.say(AdoptChapter(Edition("membership", 1), 2), 0, 1, 2)
    world.blocks(2 * PARAMS.epoch_blocks)
    assert set(view(world).members) == {*FOUNDERS, ALICE.address, WORKERS[0].address}
    assert world.do((ALICE, WORK), (BOB, WORK)) == ("ok", "not_admitted")


def test_a_removed_validator_takes_nothing_from_one_that_it_once_backed():
    world = new_world()
    vote(world, [BOB], True)
    world.audit_each_block = False
    earn(world, BOB, 10**9)
    before = State(world.state).require(RECORDS, FOUNDERS[0]).influence
    backing, *_, registration = places_of(world)
    world.last_id(BOB, backing)
    assert State(world.state).require(RECORDS, FOUNDERS[0]).influence > before
    world.last_id(BOB, registration)
    assert vote(world, [BOB], False) == {"ok"}
    assert State(world.state).require(RECORDS, FOUNDERS[0]).influence >= before
