"""The work of version 2 with full lists of members and invitations."""

from dataclasses import replace

from p2p_aios.codec import schema
from p2p_aios.crypto.hashing import sha256
from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.ledger.membership import naming, records
from p2p_aios.ledger.membership.queries import list_members
from p2p_aios.ledger.state import State
from p2p_aios.types.membership import NameMember, RevokeInvitation
from tests.ledger.full_state import crowd
from tests.ledger.membership.test_membership import vote
from tests.ledger.membership.test_private import EAST, NORTH, SITE, Clinics
from tests.ledger.test_weights import STEPS_PER_BYTE_MAX, count_steps
from tests.ledger.world import ALICE, BOB, WORKERS


def fill_lists(world):
    state = State(world.state)
    added = tuple(map(crowd, range(records.MEMBERS_MAX - 8)))
    for account in added:
        naming.put_member(state, account, records.MemberRecord(account.hex().ljust(64, "x")))
    accounts = tuple(sorted((*state.require(records.MEMBERS).accounts, *added)))
    state.put(records.MEMBERS, b"", records.MemberIndex(accounts))
    roster, tickets = records.roster_of(state), map(sha256, added[: records.INVITATIONS_MAX - 4])
    others = (records.OpenInvitation(b"\2" + it, it, 10**9) for it in tickets)
    state.put(records.ROSTER, b"", replace(roster, open=(*others, *roster.open)))
    world.state |= state.writes()


def test_no_action_works_much_more_than_it_weighs():
    world = Clinics()
    vote(world, [ALICE, BOB], True)
    invited = [world.invite(letter * 64, SITE) for letter in "xy"]
    fill_lists(world)
    assert len(schema.encode(world.read(list_members))) < 1 << 20

    def moves(number):
        founder, member, guest = (NORTH, EAST)[number], (ALICE, BOB)[number], WORKERS[number]
        yield world.transaction(founder, world.terms("vw"[number] * 64, SITE))
        yield world.transaction(founder, RevokeInvitation(invited[number].ticket))
        yield world.free(guest, world.acceptance(guest, invited[number]))
        yield world.transaction(member, NameMember("tu"[number] * 64))
        yield world.transaction(member, world.claim(member, member))

    for both in zip(moves(0), moves(1), strict=True):
        assert {receipt.code for receipt in world.execute(both).receipts} == {"ok"}
        steps = count_steps(world, both) - count_steps(world, both[:1])
        assert steps <= STEPS_PER_BYTE_MAX * RULEBOOK.rules(State(world.state)).weigh(both[1])
