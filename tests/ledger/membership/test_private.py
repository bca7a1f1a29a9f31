"""Version 2: invitations, names, roles, the allowance, removal, and who reads."""

from dataclasses import replace
from unicodedata import ucd_3_2_0

import pytest

from compute.planning.defaults import SHARED_ROUNDS
from compute.planning.plan import ROUND_BUDGET
from compute.sdk.studies import explain_ending
from p2p_aios.codec import schema
from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import Invalid
from p2p_aios.ledger.activation.queries import list_chapters
from p2p_aios.ledger.admission import check_admission
from p2p_aios.ledger.chapter import Rule
from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.ledger.compute.records import WORKERS as WORKER_RECORDS
from p2p_aios.ledger.governance.lifecycle import ProposalState
from p2p_aios.ledger.learning.pricing import price_of_work
from p2p_aios.ledger.lookup import read_committee
from p2p_aios.ledger.membership import (
    allowance,
    chapter_2,
    influence,
    invitations,
    naming,
    records,
    roles,
)
from p2p_aios.ledger.membership.queries import NamedMember, list_invitations, list_members
from p2p_aios.ledger.membership.reading import ReaderIdentity, may_read
from p2p_aios.ledger.registry.registration import PEER_ID_HEAD
from p2p_aios.ledger.state import State
from p2p_aios.ledger.studies.queries import GetStudy, get_study
from p2p_aios.ledger.studies.records import STUDIES
from p2p_aios.params import MAINNET
from p2p_aios.sdk.adoption import choose_private_vote
from p2p_aios.types import membership, workload
from p2p_aios.types.action import Action
from p2p_aios.types.activation import AdoptChapter, Edition
from p2p_aios.types.genesis import GenesisAccount
from p2p_aios.types.governance import CastVote, DelegateVotes, Support
from p2p_aios.types.learning import NamedContributor
from p2p_aios.types.membership import ALLOWANCE, MemberRole, MembershipParameters, NameMember
from p2p_aios.types.money import Transfer
from p2p_aios.types.proposals import SetParameter
from p2p_aios.types.registry import SetBeaconAnchor, peer_claim
from p2p_aios.types.studies import StudyStatus
from p2p_aios.units import FIXED_ONE
from tests.ledger.governance.voting import DAO, DaoWorld
from tests.ledger.membership.closed import closed_editions
from tests.ledger.membership.test_membership import WORK, places_of, vote
from tests.ledger.studies.sites import OFFER, request
from tests.ledger.world import (
    ALICE,
    BOB,
    FUNDS,
    OWNERS,
    PARAMS,
    VALIDATORS,
    WORKERS,
    Update,
    World,
    cid,
    key,
    make_genesis,
    make_task,
)

VALIDATOR, SITE, RESEARCHER, AUDITOR = MemberRole
NORTH, EAST, SOUTH, WEST = VALIDATORS
GUEST = key("guest")
CHANGE = SetParameter("task_seats_max", 7)
RELEASED = {"membership": 1, "learning": 2, "registry": 1}


class Clinics(DaoWorld):
    def __init__(self, founders=4, is_released=False, **changes):
        terms = replace(MembershipParameters(is_private=True, one_invites=True), **changes)
        editions = {it.chapter: it for it in (*closed_editions(terms), DAO)}
        plain, self.seats, self.tickets = make_genesis(), range(min(founders, 3)), {}
        named = zip(plain.validators, ("North", "East", "South", "West"), strict=True)
        validators = tuple(replace(it, name="" if is_released else name) for it, name in named)
        if is_released:
            editions |= {name: Edition(name, version) for name, version in RELEASED.items()}
            del editions["studies"]
        funded = (GenesisAccount(it.address, FUNDS) for it in (*VALIDATORS, *OWNERS))
        World.__init__(
            self,
            replace(PARAMS, founding_epochs=1000),
            chapters=tuple(editions.values()),
            validators=validators[:founders],
            accounts=(*plain.accounts, *funded),
            dormant_sat=10**12,
        )

    def context(self, proposer=0, **changes):
        return super().context(proposer, **changes)

    def terms(self, name, *roles, blocks=100):
        ticket = key(f"ticket {len(self.tickets)}")
        self.tickets[ticket.public_key] = ticket
        return membership.InviteMember(ticket.public_key, name, roles, (self.height + blocks) * 500)

    def invite(self, name, *roles, seats=None, blocks=100):
        terms = self.terms(name, *roles, blocks=blocks)
        assert set(self.do(*((VALIDATORS[seat], terms) for seat in seats or self.seats))) == {"ok"}
        return terms

    def acceptance(self, guest, terms):
        digest = membership.acceptance_digest(self.chain_id, guest.address)
        return membership.AcceptInvitation(
            terms.ticket, self.tickets[terms.ticket].sign_digest(digest)
        )

    def accept_as(self, guest, terms):
        """What the mempool refuses cannot be in a block for free."""
        free = self.free(guest, self.acceptance(guest, terms))
        try:
            check_admission(RULEBOOK, self.state, self.params, self.height, free)
        except Invalid as fault:
            assert not self.build([free]).transactions
            return fault.code
        return self.block(free).receipts[0].code

    def join(self, guest, name, *roles):
        assert self.accept_as(guest, self.invite(name, *roles)) == "ok"

    def remove(self, member):
        assert "ok" in vote(self, [member], False, self.seats)

    def claim(self, member, node):
        proof = node.sign_digest(peer_claim(self.chain_id, member.address))
        return membership.ClaimNode(PEER_ID_HEAD + node.public_key, proof)

    def reads(self, account=None, peer=None):
        return may_read(
            State(self.state), self.params, ReaderIdentity(account and account.address, peer)
        )

    def adopt(self, **terms):
        edition = Edition("membership", 2, schema.encode(MembershipParameters(**terms)))
        self.say(AdoptChapter(edition, self.read(list_chapters).epoch_min), 0, 1, 2)
        self.blocks(2 * PARAMS.epoch_blocks)


def test_an_invitation_works_once_for_a_key_without_coins():
    world = Clinics()
    terms = world.invite("Lake", SITE, seats=[1])
    assert world.do((BOB, world.acceptance(GUEST, terms))) == ("ticket_proof_wrong",)
    assert (world.reads(GUEST), world.balance(GUEST.address)) == (False, 0)
    assert world.accept_as(GUEST, terms) == "ok"
    assert (world.reads(GUEST), world.balance(GUEST.address)) == (True, ALLOWANCE)
    assert world.accept_as(BOB, terms) == world.do((EAST, terms))[0] == "invitation_used"
    (used,) = world.read(list_invitations)
    assert (used.inviters, used.used_by) == ((EAST.address,), GUEST.address)
    assert not world.reads(world.tickets[terms.ticket])


@pytest.mark.parametrize(("one_invites", "role"), [(False, SITE), (True, VALIDATOR)])
def test_it_needs_more_than_two_thirds(one_invites, role):
    world = Clinics(one_invites=one_invites)
    terms = world.invite("Lake", role, seats=[0, 1])
    assert world.do((NORTH, terms), (SOUTH, replace(terms, name="Hill"))) == (
        "ok",
        "invitation_terms_wrong",
    )
    assert world.accept_as(GUEST, terms) == "invitation_pending"
    world.last_id(SOUTH, terms)
    assert world.accept_as(GUEST, terms) == "ok"


def test_invitations_are_bounded_and_end(monkeypatch):
    monkeypatch.setattr(invitations, "INVITATIONS_MAX", 3)
    world = Clinics()
    for wrong in (
        world.terms("A", SITE, blocks=1),
        world.terms("A", SITE, blocks=10**8),
        world.terms("A", SITE, SITE),
    ):
        assert world.do((NORTH, wrong)) == ("invitation_terms_wrong",)
        assert world.accept_as(GUEST, wrong) == "unknown_invitation"
    revoked, orphan = world.invite("A", SITE), world.invite("B", SITE, seats=[3])
    brief = world.invite("C", SITE, blocks=3)
    assert world.do((NORTH, world.terms("D", SITE))) == ("too_many_invitations",)
    assert not world.build([world.free(GUEST, world.acceptance(GUEST, brief))]).transactions
    world.last_id(SOUTH, membership.RevokeInvitation(revoked.ticket))
    world.remove(WEST)
    assert world.accept_as(GUEST, brief) == "invitation_expired"
    assert {world.accept_as(GUEST, it) for it in (revoked, orphan)} == {"invitation_revoked"}
    world.join(GUEST, "A", SITE)
    assert len(world.read(list_invitations)) == 3


def test_a_name_has_one_holder_beside_a_validator_until_its_removal():
    world = Clinics()
    world.join(GUEST, "North", SITE)
    for role in (SITE, VALIDATOR):
        assert world.do((EAST, world.terms("NOR TH", role))) == ("member_name_taken",)
    assert world.accept_as(GUEST, world.invite("Hill", RESEARCHER)) == "member_named"
    assert world.do((EAST, world.terms("hill", SITE))) == ("member_name_taken",)
    further = world.invite("north", RESEARCHER)
    assert [world.accept_as(it, further) for it in (BOB, GUEST)] == ["member_name_taken", "ok"]
    spare = world.invite("North", AUDITOR)
    world.remove(GUEST)
    assert world.accept_as(GUEST, spare) == "invitation_revoked"
    world.join(BOB, "North", SITE)
    assert {it for it in world.read(list_members).named if it.name == "North"} == {
        NamedMember(NORTH.address, "North", (VALIDATOR, RESEARCHER)),
        NamedMember(BOB.address, "North", (SITE,)),
        NamedMember(GUEST.address, "North", (SITE, RESEARCHER), is_removed=True),
    }
    vote(world, [GUEST], True)
    codes = [world.do((GUEST, NameMember(name)))[0] for name in ("North", "East", "Lake")]
    assert codes == ["member_name_taken", "ok", "member_named"]


def test_names_are_visible_and_compared_alike_by_every_python():
    for name in (
        "",
        " ",
        "a ",
        "a\n",
        "\x1b[0m",
        "a\u202eb",
        "\u3164",
        "\ud800",
        "AIOS1qq",
        "ab" * 20,
        "A (Site)",
        "ü" * 33,
    ):
        with pytest.raises(Invalid, match="member_name_malformed"):
            naming.check_name(name)
    naming.check_name("Hôpital 東京 (Süd)")
    assert naming.fold_name("GROSSE  SU\u0308D") == naming.fold_name("Große Süd")
    letters = (it for it in map(chr, range(0x30000)) if ucd_3_2_0.category(it)[0] not in "CZ")
    assert sha256(naming.fold_name(" ".join(letters)).encode()).hex()[:16] == "98d3a85d78ba28ad"


def test_every_action_has_its_senders_and_nobody_else_gets_past_the_table():
    world = Clinics()
    world.join(GUEST, "Board", AUDITOR)
    state = State(world.state)
    for rule in (rule for chapter in RULEBOOK.chapters for rule in chapter.rules):
        assert rule.senders or rule.action in roles.SENDERS
        is_for_all = rule.action in (NameMember, membership.ClaimNode)
        if rule.action is not membership.AcceptInvitation:
            for sender in (BOB,) if is_for_all else (BOB, GUEST):
                with pytest.raises(Invalid, match="role_missing"):
                    roles.check_permission(rule, state, sender.address, Action())


def test_a_rule_of_another_package_names_its_senders_or_has_none():
    def check(sender, *senders):
        (guard,) = chapter_2.MEMBERSHIP_2.guards_of(Rule(Action, None, senders=senders))
        guard.check(State(Clinics().state), sender.address, Action())

    check(NORTH, "researcher")
    for refused in ((NORTH,), (NORTH, "site"), (BOB, "researcher")):
        with pytest.raises(Invalid, match="role_missing"):
            check(*refused)


def test_each_role_does_its_own_work():
    world = Clinics()
    world.join(GUEST, "Lake", SITE)
    world.join(ALICE, "University", RESEARCHER)
    gift = Transfer(BOB.address, 1)
    unfit = make_task(contributors=(NamedContributor(ALICE.address),), updates_min=1)
    for pair in (
        (GUEST, make_task()),
        (GUEST, gift),
        (ALICE, gift),
        (BOB, gift),
        (ALICE, WORK),
        (ALICE, unfit),
        (ALICE, request([GUEST, NORTH])),
        (OWNERS[0], make_task()),
    ):
        assert world.do(pair) == ("role_missing",)
    assert set(world.do((GUEST, WORK), (ALICE, make_task()), (OWNERS[3], gift))) == {"ok"}
    world.remove(WEST)
    assert set(world.do((WEST, AdoptChapter(DAO, 9)), (OWNERS[3], gift))) == {"role_missing"}
    world.last_id(WEST, SetBeaconAnchor(sha256(b"next")))


def test_a_site_of_a_network_that_is_only_closed_gets_no_coins_and_no_seat():
    world = Clinics(is_private=False)
    world.join(BOB, "Lake", SITE)
    assert (world.balance(BOB.address), world.reads()) == (FUNDS, True)
    assert world.do((BOB, places_of(world)[-1]), (ALICE, make_task())) == ("role_missing", "ok")


def test_each_epoch_fills_all_accounts_in_parts(monkeypatch):
    monkeypatch.setattr(allowance, "FILLED_PER_BLOCK", 3)
    world = Clinics()
    world.block()
    assert len(world.found(membership.AllowancePaid)) == 3
    vote(world, [GUEST], True)
    assert world.balance(NORTH.address) < world.balance(GUEST.address) == ALLOWANCE
    world.blocks(PARAMS.epoch_blocks)
    assert {world.balance(it.address) for it in VALIDATORS} == {ALLOWANCE}


def test_the_allowance_covers_large_tasks_and_cannot_stop_the_chain():
    price = price_of_work(MAINNET, 2 * workload.TRANSFORMER_WORK_MAX)
    assert SHARED_ROUNDS * (ROUND_BUDGET + price) + MAINNET.validator_bond_min < ALLOWANCE
    Clinics(allowance=10**16).blocks(PARAMS.epoch_blocks * PARAMS.era_epochs + 2)


@pytest.mark.parametrize("is_private", [True, False])
def test_removal_ends_the_vote_in_the_dao(is_private, monkeypatch):
    monkeypatch.setattr(influence, "MARKED_PROPOSALS_MAX", 1)
    world = Clinics(is_private=is_private)
    world.do((WEST, DelegateVotes(SOUTH.address)), (EAST, DelegateVotes(WEST.address)))
    older, newer = world.propose(CHANGE), world.propose(CHANGE)
    world.remove(WEST)
    assert world.view(newer).state is ProposalState.CANCELLED
    assert world.vote(older, Support.YES, SOUTH) == ("proposal_closed",)
    for _ in range(2 * PARAMS.epoch_blocks):
        world.block(proposer=3 if world.height < 20 else 0)
        assert world.power(WEST).own == world.power(SOUTH).received == 0
    assert sum(world.power(it).own for it in VALIDATORS) == pytest.approx(FIXED_ONE)
    assert world.try_propose(CHANGE, sender=WEST) == "power_insufficient"
    number = world.propose(CHANGE)
    world.join(GUEST, "Lake", SITE)
    world.remove(GUEST)
    assert world.vote(number, Support.YES, WEST, NORTH) == ("power_insufficient", "ok")


def with_sites(**terms):
    world = Clinics(**terms)
    world.join(ALICE, "University", RESEARCHER)
    for number, site in enumerate(WORKERS):
        world.join(site, f"Site {number}", SITE)
        world.last_id(site, OFFER)
    world.register_workers()
    return world


def test_the_work_of_a_removed_site_ends():
    world = with_sites()
    study, task = world.last_id(ALICE, request()), world.last_id(ALICE, make_task())
    world.block()
    gone, *others = WORKERS
    world.remove(gone)
    ended = State(world.state).require(STUDIES, study)
    assert (ended.status, ended.locked) == (StudyStatus.CANCELLED, 0)
    view = get_study.answer(world.state, world.params, GetStudy(study))
    assert "have removed site-0" in explain_ending(view).message
    updates = [Update(site, cid(site.address.hex())) for site in others]
    world.do(*((it.worker, world.commit(task, 0, it)) for it in updates))
    world.blocks(12)
    assert {seat.worker for seat in world.round(task, 1).seats} == {it.address for it in others}
    assert State(world.state).get(WORKER_RECORDS, gone.address) is None


@pytest.mark.parametrize("founders", [1, 4])
def test_a_founder_who_comes_gets_a_seat_and_an_equal_share(founders):
    world = Clinics(founders)
    world.join(BOB, "Lake", VALIDATOR)
    world.last_id(BOB, places_of(world)[-1])
    world.blocks(PARAMS.epoch_blocks)
    weights = [seat.weight for seat in read_committee(world.state, 2).members]
    assert weights == [10_000 // (founders + 1)] * (founders + 1)
    assert world.power(BOB).own == pytest.approx(FIXED_ONE / (founders + 1), rel=0.01)


def test_a_key_that_was_admitted_by_address_cannot_take_a_founder_s_share():
    world = Clinics()
    vote(world, [BOB], True)
    both = enumerate((places_of(world)[-1], NameMember("Lake")))
    block = world.block(*(world.transaction(BOB, action, nonce=nonce) for nonce, action in both))
    assert ([it.code for it in block.receipts], world.power(BOB).own) == (["ok", "ok"], 0)


@pytest.mark.parametrize("founders", [2, 3, 4])
def test_the_node_of_a_founder_who_goes_reads_only_while_blocks_need_it(founders):
    world = Clinics(founders)
    assert all((world.reads(EAST), world.reads(OWNERS[1]), world.reads(peer=EAST.public_key)))
    world.remove(EAST)
    assert not any((world.reads(EAST), world.reads(OWNERS[1]), world.reads(), world.reads(BOB)))
    while world.height < 2 * PARAMS.epoch_blocks:
        assert world.reads(peer=EAST.public_key) == (founders < 4)
        world.block()
    assert (world.reads(peer=EAST.public_key), world.reads(peer=NORTH.public_key)) == (False, True)


def test_claimed_nodes_and_owners_can_be_cut_off(monkeypatch):
    monkeypatch.setattr(records, "NODES_MAX", 1)
    world = Clinics()
    world.join(GUEST, "Board", AUDITOR)
    old, new = world.claim(GUEST, ALICE), world.claim(GUEST, BOB)
    assert world.do((GUEST, old), (NORTH, new)) == ("ok", "peer_proof_wrong")
    world.last_id(GUEST, new)
    assert (world.reads(peer=old.peer_id), world.reads(peer=new.peer_id)) == (False, True)
    world.remove(GUEST)
    assert not world.reads(peer=new.peer_id)
    world.join(GUEST, "Board", AUDITOR)
    assert not world.reads(peer=new.peer_id)
    vote(world, OWNERS[:1], True)
    world.remove(OWNERS[0])
    assert not world.reads(OWNERS[0])


def test_the_upgrade_takes_the_power_of_keys_that_version_1_has_removed():
    world = Clinics(is_released=True)
    world.remove(WEST)
    assert world.power(WEST).own == FIXED_ONE // 4
    world.adopt()
    assert (world.power(WEST).own, world.reads()) == (0, True)
    assert world.do((WEST, CastVote(1, Support.YES))) == ("power_insufficient",)


def test_a_released_network_becomes_private_for_good(monkeypatch):
    monkeypatch.setattr("p2p_aios.sdk.adoption.VOTING_MS", 15_000)
    world = Clinics(is_released=True)
    vote(world, [BOB], True)
    for seat in range(3):
        world.say(choose_private_vote(world.read(list_chapters), PARAMS, False), seat)
        world.blocks(PARAMS.epoch_blocks)
        with pytest.raises(Invalid, match="founders_disagree"):
            choose_private_vote(world.read(list_chapters), PARAMS, True)
    world.blocks(5 * PARAMS.epoch_blocks - world.height)
    assert world.reads(ALICE)
    world.block()
    assert (world.reads(ALICE), world.reads(BOB), world.balance(BOB.address)) == (
        False,
        True,
        ALLOWANCE,
    )
    assert world.do((BOB, WORK), (ALICE, make_task())) == ("ok", "role_missing")
    for name in ("is_private", "one_invites", "allowance"):
        assert world.try_propose(SetParameter(name, 1)) == "unknown_parameter"
    world.adopt(is_private=False)
    assert not world.reads(ALICE)
