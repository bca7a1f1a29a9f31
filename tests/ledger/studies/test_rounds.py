"""Version 2 of `studies`: roles of steps, a quorum with patience, and notes."""

import random
from collections import Counter
from dataclasses import replace
from typing import Any

import pytest

from p2p_aios.codec import schema
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import Invalid
from p2p_aios.ledger.activation.records import active_version
from p2p_aios.ledger.admission import check_admission
from p2p_aios.ledger.chapters import FIRST_EDITIONS, RULEBOOK
from p2p_aios.ledger.state import State
from p2p_aios.ledger.studies import blobs, lists, queries, records
from p2p_aios.types import studies
from p2p_aios.types.action import Action
from p2p_aios.types.activation import Edition
from p2p_aios.types.event import Event
from p2p_aios.types.notices import EventFilter
from p2p_aios.types.studies import LeaveNote, NotePurpose, RoundTerms, StepRole, StudyStatus
from p2p_aios.units import AIOS, ZERO_HASH
from tests.ledger.activation.test_changed_rules import adopt
from tests.ledger.studies.sites import BUDGET, KIND, OFFER, answer, join, request, sign, stop
from tests.ledger.studies.test_studies import Consortium
from tests.ledger.world import ALICE, BOB, PARAMS, WORKERS, World, cid

SITES = A, B, C, D = (*WORKERS, BOB)
PLAIN, OPENS_ROUND, ROLL_CALL, MAY_LAPSE = StepRole
RETURNED, NEEDS_STATE, STATE, LAST_ROUND = NotePurpose
QUORUM = RoundTerms(1 << 20, quorum=2, patience=3)
ALL_SITES = RoundTerms(1 << 20)
MANY_KINDS = tuple(replace(KIND, version=version) for version in range(1, 129))


class Rounds(Consortium):
    """Four sites that have joined a study."""

    def __init__(self, rounds: RoundTerms | None = QUORUM, version: int = 2, **changes: Any):
        editions = (
            replace(edition, version=version) if edition.chapter == records.NAME else edition
            for edition in FIRST_EDITIONS
        )
        World.__init__(self, chapters=tuple(editions))
        self.do(*((site, OFFER) for site in SITES))
        self.submit(rounds=rounds, **changes)

    def submit(self, **changes: Any) -> None:
        self.id = self.last_id(ALICE, request(SITES, **{"steps_max": 99, "blocks": 99} | changes))
        self.send(*((site, join(self.id)) for site in SITES))

    def send(self, *pairs: tuple[KeyPair, Action]) -> None:
        receipts = self.block(*(self.free(*pair) for pair in pairs)).receipts
        assert {receipt.code for receipt in receipts} == {"ok"}

    def answer_of(self, site: KeyPair, role: StepRole, **changes: Any) -> studies.AnswerStep:
        return replace(answer(self.id, self.study.step, site), role=role, **changes)

    def answer(self, role: StepRole, *sites: KeyPair, **changes: Any) -> None:
        self.send(*((site, self.answer_of(site, role, **changes)) for site in sites))

    def note(self, site: KeyPair, purpose: NotePurpose) -> None:
        self.send((site, LeaveNote(self.id, self.study.step, purpose)))

    def sign(self, *sites: KeyPair) -> None:
        self.send(*((site, sign(self.chain_id, self.study, site)) for site in sites))

    def keep_only(self, *sites: KeyPair) -> None:
        self.answer(MAY_LAPSE, *sites)
        self.blocks(QUORUM.patience)

    @property
    def awaited(self) -> list[KeyPair]:
        awaited = self.read(queries.get_study, self.id).awaited
        return [site for site in SITES if site.address in awaited]


@pytest.mark.parametrize(
    ("changes", "code"),
    [
        ({"steps_max": 257}, "study_too_long"),
        ({"rounds": replace(QUORUM, quorum=1)}, "quorum_malformed"),
        ({"rounds": replace(QUORUM, quorum=4)}, "quorum_malformed"),
        ({"rounds": replace(QUORUM, patience=0)}, "quorum_malformed"),
    ],
)
def test_terms_that_make_no_sense_are_refused(changes: dict[str, Any], code: str) -> None:
    assert Rounds().refusal(ALICE, request(SITES, **changes)).code == code


def test_a_site_sends_only_what_the_terms_allow() -> None:
    world = Rounds(None)
    additions = [world.answer_of(A, role) for role in (OPENS_ROUND, ROLL_CALL, MAY_LAPSE)]
    others = world.answer_of(A, PLAIN, progress=b"1"), LeaveNote(world.id, 0, RETURNED)
    assert {world.refusal(A, act).code for act in (*additions, *others)} == {"rounds_not_agreed"}
    world = Rounds(ALL_SITES)
    for role in (ROLL_CALL, MAY_LAPSE):
        assert world.refusal(A, world.answer_of(A, role)).code == "rounds_not_agreed"
    assert world.refusal(ALICE, LeaveNote(world.id, 0, RETURNED)).code == "not_a_site"


@pytest.mark.parametrize("role", [ROLL_CALL, MAY_LAPSE])
def test_patience_begins_with_the_quorum_and_is_not_renewed(role: StepRole) -> None:
    world = Rounds()
    before = world.study.transcript
    world.answer(role, D)
    world.blocks(5)
    assert (world.study.closes, world.awaited) == (None, [A, B, C])
    world.answer(role, B)
    closes = world.height + 3
    world.blocks(2)
    assert (world.study.step, world.study.closes) == (0, closes)
    world.answer(role, C)  # The last block still counts.
    (step,) = world.read(queries.list_steps, world.id)
    assert step.by_place == (None, *(answer(world.id, 0, site).message for site in (B, C, D)))
    assert (step.height, step.absent, world.study.absent) == (closes, (0,), (0,))
    assert world.study.transcript == records.next_transcript(before, step.commitment, step.by_place)
    assert (world.study.closes, world.study.role, world.awaited) == (None, PLAIN, [B, C, D])
    assert [event.step for event in world.found(studies.StudyStepOpened)] == [1]


def test_the_patience_of_an_earlier_step_does_not_close_a_later_one() -> None:
    world = Rounds()
    world.answer(MAY_LAPSE, *SITES)
    world.answer(MAY_LAPSE, *SITES)
    world.answer(MAY_LAPSE, A, B)
    world.blocks(2)
    assert world.study.step == 2
    world.blocks(1)
    assert world.study.step == 3
    assert not [key for key in world.state if b"patience" in key]


@pytest.mark.parametrize("role", [PLAIN, MAY_LAPSE])
def test_only_the_roster_answers_within_a_round(role: StepRole) -> None:
    world = Rounds()
    world.keep_only(B, C, D)
    before = world.study
    world.answer(role, A, commitment=ZERO_HASH)
    assert (world.study, world.found(studies.SiteResponded)) == (before, [])
    world.answer(role, B, C)
    world.answer(ROLL_CALL, A)
    assert (world.study.status, world.awaited) == (StudyStatus.RUNNING, [D])
    world.answer(role, D)
    assert (world.study.step, world.study.absent) == (2, (0,))


@pytest.mark.parametrize(("role", "awaited"), [(PLAIN, [D]), (OPENS_ROUND, [A, D])])
def test_some_steps_wait_until_the_deadline(role: StepRole, awaited: list[KeyPair]) -> None:
    world = Rounds(blocks=20)
    world.keep_only(B, C, D)
    world.answer(role, B, C)
    world.blocks(10)
    assert (world.study.step, world.awaited) == (1, awaited)
    world.blocks(5)
    assert (world.study.status, world.escrow) == (StudyStatus.EXPIRED, 0)


def test_a_round_opens_with_all_sites_and_keeps_the_latest_progress() -> None:
    world = Rounds(ALL_SITES)
    world.answer(PLAIN, *SITES, progress=b"first")
    world.note(A, NEEDS_STATE)
    world.answer(OPENS_ROUND, A, progress=b"second")
    world.answer(OPENS_ROUND, B, C)
    assert (world.study.kept_from, world.study.notes[0].purpose) == (0, NEEDS_STATE)
    world.answer(OPENS_ROUND, D)
    world.answer(PLAIN, *SITES)
    assert (world.study.kept_from, world.study.notes, world.study.progress) == (1, (), b"second")


@pytest.mark.parametrize("purpose", [RETURNED, NEEDS_STATE])
def test_a_roll_call_waits_for_a_site_only_if_it_is_back(purpose: NotePurpose) -> None:
    world = Rounds()
    world.keep_only(C, D)
    world.answer(ROLL_CALL, C, D)
    assert (world.study.step, world.study.kept_from) == (2, 1)
    world.note(A, purpose)
    for site in SITES:
        wanted = EventFilter(frozenset({"StudyStepOpened"}), site.address)
        assert sum(map(wanted.passes, world.events)) == 1
    world.answer(MAY_LAPSE, C, D)
    world.answer(ROLL_CALL, C, D)
    assert (world.study.step, world.awaited) == (3, [A])
    world.answer(ROLL_CALL, B, A)
    assert (world.study.step, world.study.absent, world.study.notes) == (4, (), ())


def test_a_roll_call_closes_when_the_note_for_which_it_waits_is_replaced() -> None:
    world = Rounds()
    world.keep_only(C, D)
    world.note(A, RETURNED)
    world.answer(ROLL_CALL, C, D)
    world.note(A, STATE)
    assert world.study.step == 2


def test_different_roles_end_the_study() -> None:
    world = Rounds()
    world.answer(ROLL_CALL, A, B)
    world.answer(MAY_LAPSE, C)
    world.blocks(5)
    assert (world.study.status, world.study.step) == (StudyStatus.DISAGREED, 0)


def test_the_roster_signs_and_all_sites_are_paid() -> None:
    world = Rounds()
    world.keep_only(B, C, D)
    before = [world.balance(site.address) for site in SITES]
    world.sign(A, B, C)
    world.blocks(5)
    assert (world.study.status, world.awaited) == (StudyStatus.SIGNING, [D])
    world.sign(D)
    assert (world.study.status, world.study.signatures[0]) == (StudyStatus.DONE, None)
    assert [world.balance(site.address) - BUDGET // 4 for site in SITES] == before
    assert blobs.STUDY_KEEPER.blobs(State(world.state), world.study, 0).results == [cid("result")]
    world.note(B, LAST_ROUND)
    assert world.study.notes == ()


def test_the_last_round_is_noted_only_after_an_end_without_a_result() -> None:
    world = Rounds()
    world.note(A, LAST_ROUND)
    world.answer(ROLL_CALL, A, B)
    world.do((ALICE, studies.CancelStudy(world.id)))
    world.note(A, RETURNED)
    assert world.study.notes == ()
    world.note(B, LAST_ROUND)
    assert [type(event) for event in world.events] == [studies.SiteResponded]
    assert world.study.notes == (None, LeaveNote(world.id, 0, LAST_ROUND), None, None)
    world.blocks(5)
    assert (world.study.status, world.study.step, world.open_at(A)) == (
        StudyStatus.CANCELLED,
        0,
        (),
    )


def test_notes_and_late_actions_are_prepaid_and_limited_together() -> None:
    world = Rounds()
    note = LeaveNote(world.id, 0, RETURNED)
    admitted = check_admission(RULEBOOK, world.state, PARAMS, world.height, world.free(A, note))
    assert admitted.prepaid > 0
    assert RULEBOOK.priority(note) == RULEBOOK.priority(join(world.id))
    for spare in (8, 2):
        for action in (note, join(world.id)) * (spare // 2):
            world.send((A, action))
        assert {world.refusal(A, action).code for action in (note, join(world.id))} == {"step_over"}
        world.answer(PLAIN, *SITES)


def test_a_block_closes_only_a_few_steps_and_forgets_none(monkeypatch: pytest.MonkeyPatch) -> None:
    world, ids = Rounds(), []
    for _ in range(5):
        world.submit(rounds=QUORUM)
        ids.append(world.id)
    for site in (A, B):
        first = world.free(site, OFFER).body.nonce
        answers = (replace(answer(id, 0, site), role=MAY_LAPSE) for id in ids)
        world.block(*(world.transaction(site, it, nonce=n) for n, it in enumerate(answers, first)))
    monkeypatch.setattr(lists, "CLOSED_SITES", 8)
    closed = [
        sum(isinstance(e, studies.StudyStepOpened) for e in world.blocks(1)) for _ in range(6)
    ]
    assert closed == [0, 0, 2, 2, 1, 0]


def test_a_long_study_has_pages_and_nodes_keep_the_blobs_around_its_rounds() -> None:
    world = Rounds(steps_max=400, blocks=400)
    world.audit_each_block = False
    world.keep_only(A, B)
    for _ in range(300):
        world.answer(ROLL_CALL, A, B)
    world.answer(PLAIN, A, B)
    pages = [world.read(queries.list_steps, world.id, first) for first in (0, 256, 512)]
    assert list(map(len, pages)) == [256, 46, 0]
    kept = blobs.STUDY_KEEPER.blobs(State(world.state), world.study, 0)
    listed = [answer(world.id, step, A).message in kept.inputs for step in (0, 299, 301)]
    assert listed == [True, False, True]
    assert not blobs.STUDY_KEEPER.blobs(State(world.state), world.study, kept.steps).inputs


def test_later_studies_without_rounds_do_not_cost_a_site_its_standing(monkeypatch) -> None:
    monkeypatch.setattr(blobs, "LATEST_STUDIES", 1)
    world = Rounds()
    world.keep_only(A, B)
    world.last_id(ALICE, request())
    assert tuple(dict(blobs.list_uploaders(State(world.state)))) == world.study.sites


def test_the_submitter_pays_for_steps_and_for_large_uploads() -> None:
    def price(**changes: Any) -> int:
        spec = request([A] * 16, **{"rounds": QUORUM} | changes)
        return RULEBOOK.fee_min(PARAMS, 0, spec)

    assert price() == price(rounds=None)
    assert price(rounds=RoundTerms(64 << 20)) == price(message_bytes_max=64 << 20)
    fees = (RULEBOOK.fee_min(PARAMS, 0, request(), [Edition(records.NAME, n)]) for n in (1, 2))
    assert len(set(fees)) == 1, "a client of 0.14.0 knows only the first"
    assert price(steps_max=8000) // AIOS == 131


def test_version_1_refuses_each_addition_and_its_open_studies_go_on_under_version_2() -> None:
    world = Rounds(None, version=1, steps_max=256)
    world.last_id(A, replace(OFFER, kinds=MANY_KINDS[:32]))
    world.answer(PLAIN, A, B)
    additions = [
        (A, replace(OFFER, kinds=MANY_KINDS[:33])),
        (ALICE, request(steps_max=257)),
        (ALICE, request(rounds=ALL_SITES)),
        (C, world.answer_of(C, OPENS_ROUND)),
        (C, world.answer_of(C, PLAIN, progress=b"1")),
        (C, world.answer_of(C, PLAIN, step=257)),
        (C, replace(sign(world.chain_id, world.study, C), step=257)),
        (C, LeaveNote(world.id, 0, RETURNED)),
    ]
    for sender, action in additions:
        with pytest.raises(Invalid, match="unknown_action"):
            world.execute([world.transaction(sender, action)])
    adopt(world, Edition(records.NAME, 2), 3)
    world.blocks(3 * PARAMS.epoch_blocks)
    assert active_version(State(world.state), records.NAME) == 2
    world.answer(PLAIN, C, D)
    world.sign(*SITES)
    assert world.study.status is StudyStatus.DONE
    world.last_id(A, replace(OFFER, kinds=MANY_KINDS))
    world.submit(rounds=QUORUM, steps_max=studies.ROUND_STEPS_MAX)


def test_values_of_rounds_are_encoded_with_their_later_tag() -> None:
    world = Rounds(steps_max=1000)
    view = world.read(queries.get_study, world.id)
    view = replace(view, record=replace(view.record, step=300))
    for family, value in (
        (Event, studies.StudyStepOpened(world.id, (), 257)),
        (Action, answer(world.id, 257, A)),
        (Action, sign(world.chain_id, view.record, A)),
        (Action, request(rounds=ALL_SITES)),
        (Action, replace(OFFER, kinds=MANY_KINDS)),
    ):
        assert schema.converter(family).to_plain(value)[0] == value.LATER_TAG
    assert studies.AnswerStep.LATER_TAG in RULEBOOK.urgent_tags


def draw_action(draw: random.Random, world: Rounds, site: KeyPair, roles: list[StepRole]) -> Action:
    study = world.study
    is_last = study.step == len(roles)
    due = sign(world.chain_id, study, site) if is_last else world.answer_of(site, roles[study.step])
    note = LeaveNote(world.id, draw.randrange(9), draw.choice(list(NotePurpose)))
    odd = world.answer_of(site, draw.choice(list(StepRole)), step=draw.randrange(study.step + 2))
    return draw.choices([due, note, join(world.id), odd, stop(world.id)], [300, 70, 20, 8, 1])[0]


def check_steps(world: Rounds, roles: dict[int, StepRole], quorum: int) -> None:
    """roles: by step, that of the answers that have counted."""
    absent: set[int] = set()
    transcript = records.first_transcript(world.read(queries.get_study, world.id).agreement)
    for number, step in enumerate(world.read(queries.list_steps, world.id)):
        assert len(step.messages) == 4 - len(step.absent) >= (quorum or 4)
        before, absent = absent, set(step.absent)
        assert roles[number] is not PLAIN or absent == before
        assert roles[number] is not MAY_LAPSE or absent >= before
        assert roles[number] is not OPENS_ROUND or not absent
        transcript = records.next_transcript(transcript, step.commitment, step.by_place)
    assert (world.study.transcript, set(world.study.absent)) == (transcript, absent)
    if world.study.status is StudyStatus.DONE:
        assert [by is None for by in world.study.signatures] == [n in absent for n in range(4)]


def test_no_schedule_breaks_the_rules_of_rosters() -> None:
    ends = set()
    for seed in range(45):
        print("seed", seed)
        draw, quorum = random.Random(seed), (0, 2, 3)[seed % 3]
        world = Rounds(RoundTerms(1, quorum, draw.randint(1, 2)), blocks=30)
        weights = [1, 1, 3, 4] if quorum else [1, 1, 0, 0]
        plan = draw.choices(list(StepRole), weights, k=5)
        diligence = {site: draw.choice([0.2, 0.7, 0.9]) for site in range(4)}
        roles, sent, events = {}, Counter(), []
        for _ in range(32):
            awake = [SITES[n] for n in draw.sample(range(4), 4) if draw.random() < diligence[n]]
            candidates = [world.free(site, draw_action(draw, world, site, plan)) for site in awake]
            included = world.build(candidates).transactions
            receipts = world.block(*included).receipts  # It also counts all coins.
            for transaction, receipt in zip(included, receipts, strict=True):
                assert receipt.code == "ok"
                action = transaction.body.action
                sent[transaction.sender] += 1
                if isinstance(action, studies.AnswerStep) and receipt.events:
                    roles.setdefault(action.step, action.role)
            events += world.found(studies.StudyEnded)
            study = world.study
            assert bool(world.awaited) == study.status.is_open
            assert study.closes is None or study.closes > world.height
        check_steps(world, roles, quorum)
        (ended,) = events
        assert bool(ended.share) == (study.status is StudyStatus.DONE)
        assert (4 * ended.share + ended.refund, world.escrow, world.open_at(A)) == (BUDGET, 0, ())
        assert max(sent.values()) <= (study.step + 2) + (8 + 2 * study.step)
        ends.add((study.status.name, bool(study.absent)))
    assert ends >= {("DONE", True), ("DONE", False), ("EXPIRED", True), ("DISAGREED", False)}
