"""The chapter `studies`. After each block, `World` also checks that events explain every coin."""

import random
from collections import Counter
from dataclasses import replace
from itertools import permutations
from typing import Any

import pytest

from p2p_aios.codec import schema
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import AiosError, Invalid, Trait
from p2p_aios.ledger.admission import check_admission
from p2p_aios.ledger.chapters import CLOSED_EDITIONS, FIRST_EDITIONS, RULEBOOK
from p2p_aios.ledger.state import State
from p2p_aios.ledger.studies import blobs, lists, queries, records
from p2p_aios.ledger.studies.steps import LATE_ACTIONS_MAX
from p2p_aios.types import studies
from p2p_aios.types.action import Action
from p2p_aios.types.notices import EventFilter
from p2p_aios.types.studies import CancelStudy, StudyStatus
from p2p_aios.units import AIOS, ZERO_HASH, Hash
from tests.ledger.studies.sites import BUDGET, KIND, OFFER, answer, join, request, sign, stop
from tests.ledger.world import ALICE, BOB, PARAMS, WORKERS, World, cid
from tests.sources import ROOT

A, B, C = WORKERS


class Consortium(World):
    def __init__(self, waiting: int = 40, **changes: Any) -> None:
        limits = schema.encode(studies.StudyParameters(waiting_blocks=waiting))
        editions = (
            replace(e, parameters=limits) if e.chapter == records.NAME else e
            for e in FIRST_EDITIONS
        )
        super().__init__(chapters=tuple(editions))
        self.do(*((site, OFFER) for site in WORKERS))
        self.id = self.last_id(ALICE, request(**changes))

    def read(self, query: Any, *asked: Any) -> Any:
        return query.answer(self.state, PARAMS, query.parameters(*asked))

    @property
    def study(self) -> records.StudyRecord:
        return self.read(queries.get_study, self.id).record

    def open_at(self, site: KeyPair) -> tuple[Hash, ...]:
        return self.read(queries.get_site, site.address).open

    def due(self, site: KeyPair) -> Action:
        study = self.study
        if study.status is StudyStatus.JOINING:
            return join(self.id)
        is_last = study.step == study.steps_max
        return sign(self.chain_id, study, site) if is_last else answer(self.id, study.step, site)

    def turns(self, *sites: KeyPair) -> None:
        receipts = self.block(*(self.free(site, self.due(site)) for site in sites)).receipts
        assert {receipt.code for receipt in receipts} == {"ok"}

    def advance(self, blocks: int) -> None:
        for _ in range(blocks):
            self.turns(*WORKERS)

    def refusal(self, sender: KeyPair, action: Action) -> AiosError:
        """Admission and a block refuse it alike, and it is not free."""
        paid = self.transaction(sender, action)
        with pytest.raises(AiosError) as refused:
            check_admission(RULEBOOK, self.state, PARAMS, self.height, paid)
        assert self.execute([paid]).receipts[0].code == refused.value.code
        assert not self.build([self.free(sender, action)]).transactions
        return refused.value


@pytest.mark.parametrize("order", list(permutations(WORKERS)))
def test_a_step_takes_one_block_in_any_order_and_the_result_is_paid(order: list[KeyPair]) -> None:
    world = Consortium()
    before = {key.address: world.balance(key.address) for key in (ALICE, *WORKERS)}
    for _ in range(4):
        world.turns(*order)
        for subject in (world.id, *world.study.sites):
            wanted = EventFilter(frozenset({"StudyStepOpened", "StudyEnded"}), subject)
            assert sum(map(wanted.passes, world.events)) == 1
    view = world.read(queries.get_study, world.id)
    assert (view.record.status, view.awaited, world.open_at(A)) == (StudyStatus.DONE, (), ())
    assert [world.balance(who) - had for who, had in before.items()] == [2, AIOS, AIOS, AIOS]
    transcript = records.first_transcript(view.agreement)
    for number, step in enumerate(world.read(queries.list_steps, world.id)):
        assert step.messages == tuple(answer(world.id, number, site).message for site in WORKERS)
        transcript = records.next_transcript(transcript, step.commitment, step.messages)
    assert transcript == view.record.transcript


def test_it_says_who_is_awaited() -> None:
    world = Consortium()
    for _ in range(4):
        world.turns(B)
        assert world.read(queries.get_study, world.id).awaited == (A.address, C.address)
        world.turns(A, C)


def test_a_refusal_names_the_site() -> None:
    world, first = Consortium(), request().sites[0]
    twins = replace(request(), sites=(first, replace(first, address=B.address)))
    for sender, spec, code, words in (
        (ALICE, request([A, B, A]), "site_repeated", "site-2"),
        (ALICE, twins, "site_repeated", "site-0"),
        (ALICE, request([A, BOB]), "study_not_offered", "site-1"),
        (ALICE, request(kind=replace(KIND, version=2)), "study_not_offered", "site-0"),
        (ALICE, request(kind=replace(KIND, name="score")), "study_not_offered", "site-0"),
        (BOB, request(), "study_not_offered", "site-0"),
        (A, request(), "study_not_offered", "site-1"),
        (ALICE, request(blocks=5_184_001), "study_too_long", "5184000"),
        (ALICE, request(budget=2000 * AIOS), "funds_insufficient", "balance"),
    ):
        refusal = world.refusal(sender, spec)
        assert (refusal.code, words in refusal.message) == (code, True)


def test_a_full_site_blocks_no_other_and_an_end_frees_its_place() -> None:
    world = Consortium()
    for _ in range(records.SITE_STUDIES_MAX - 1):
        world.last_id(ALICE, request([A, B]))
    refusal = world.refusal(ALICE, request([C, B]))
    assert (refusal.code, "site-1" in refusal.message) == ("site_busy", True)
    world.last_id(BOB, OFFER)
    world.last_id(ALICE, request([C, BOB]))
    world.last_id(ALICE, CancelStudy(world.id))
    world.last_id(ALICE, request([C, B]))


def test_a_withdrawn_offer_leaves_open_studies_running() -> None:
    world = Consortium()
    world.last_id(A, replace(OFFER, kinds=()))
    assert world.refusal(ALICE, request()).code == "study_not_offered"
    assert world.open_at(A) == (world.id,)
    world.advance(4)
    assert world.study.status is StudyStatus.DONE


def test_only_members_are_sites_in_a_closed_network() -> None:
    world = World(chapters=CLOSED_EDITIONS)
    assert world.do((A, OFFER), (ALICE, request())) == ("not_admitted",) * 2


def test_what_is_early_waits_and_what_is_wrong_is_refused() -> None:
    world = Consortium()
    assert world.refusal(A, join(ZERO_HASH)).has(Trait.EARLY)
    assert world.refusal(A, answer(world.id, 0, A)).has(Trait.EARLY)
    assert world.refusal(ALICE, stop(world.id)).code == "not_a_site"
    assert world.refusal(A, CancelStudy(world.id)).code == "not_submitter"
    world.advance(1)
    assert world.refusal(A, answer(world.id, 1, A)).has(Trait.EARLY)
    world.advance(2)
    assert world.refusal(A, answer(world.id, 2, A)).code == "steps_used_up"
    for forged in (
        world.due(B),
        replace(world.due(A), commitment=ZERO_HASH),
        sign(ZERO_HASH, world.study, A),
        sign(world.chain_id, replace(world.study, transcript=ZERO_HASH), A),
    ):
        assert world.refusal(A, forged).code == "result_forged"
    world.turns(A)
    assert world.refusal(ALICE, CancelStudy(world.id)).code == "study_not_cancellable"
    world.block(world.free(A, stop(world.id)))
    assert world.study.status is StudyStatus.SIGNING, "a signature cannot be taken back"


def test_a_few_late_actions_use_up_their_nonces_and_change_nothing() -> None:
    world = Consortium()
    world.advance(1)
    world.turns(A)
    before, other = world.study, replace(world.due(A), commitment=ZERO_HASH)
    for late in (join(world.id), world.due(A), other):
        world.block(world.free(A, late))
    assert world.study == before
    assert world.refusal(A, other).has(Trait.PAST)
    world.block(*(world.free(site, stop(world.id)) for site in WORKERS))
    assert (world.study.stopped_by, len(world.found(studies.StudyEnded))) == (A.address, 1)


@pytest.mark.parametrize("case", range(5))
def test_a_difference_ends_it_without_blame(case: int) -> None:
    world = Consortium()
    world.advance(1)
    step = world.due(A)
    first, second = (sign(world.chain_id, world.study, site, step.commitment) for site in (A, B))
    one, other = [
        (step, replace(step, commitment=ZERO_HASH)),
        (step, replace(second, message=step.message)),
        (first, replace(step, message=first.message)),
        (first, sign(world.chain_id, world.study, B)),
        (first, replace(second, message=cid("other"))),
    ][case]
    world.block(world.free(A, one), world.free(B, other))
    (ended,) = world.found(studies.StudyEnded)
    assert (ended.status, ended.share, ended.refund) == (StudyStatus.DISAGREED, 0, BUDGET)
    assert world.study.stopped_by is None


@pytest.mark.parametrize(("blocks", "status"), [(2, StudyStatus.EXPIRED), (3, StudyStatus.DONE)])
def test_the_block_of_the_deadline_is_the_last(blocks: int, status: StudyStatus) -> None:
    """It is counted from the last join, and may lie beyond the limit for joining."""
    world = Consortium(waiting=6, blocks=blocks)
    world.blocks(5)
    world.advance(1)
    assert world.open_at(A) == (world.id,)
    world.advance(blocks)
    assert (world.study.status, world.study.ended) == (status, world.study.deadline)


def test_a_block_expires_only_a_few_and_forgets_none(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(lists, "CLOSED_SITES", 6)
    world = Consortium(waiting=2)
    world.block(*(world.transaction(ALICE, request(), nonce=n) for n in range(1, 7)))
    ended = [sum(isinstance(e, studies.StudyEnded) for e in world.blocks(1)) for _ in range(6)]
    assert (ended, world.open_at(A), world.escrow) == ([1, 2, 2, 2, 0, 0], (), 0)
    assert not [key for key in world.block().writes if key[:1] == records.STUDY_COUNTS.prefix]


def test_an_offer_to_all_researchers_counts_for_nothing_on_an_open_network() -> None:
    world = Consortium()
    world.do(*((site, replace(OFFER, takes_researchers=True)) for site in WORKERS))
    assert world.refusal(BOB, request()).code == "study_not_offered"


def test_a_node_that_drops_blocks_keeps_the_signed_request_for_a_late_site() -> None:
    assert RULEBOOK.is_lasting(request())


def test_lists_have_pages_and_accounts() -> None:
    world = Consortium()
    world.last_id(B, replace(OFFER, submitters=(A.address,)))
    second = world.last_id(A, request([A, B]))

    def listed(*asked: Any) -> list[tuple[int, Hash]]:
        return [
            (entry.number, entry.record.id) for entry in world.read(queries.list_studies, *asked)
        ]

    assert listed() == listed(A.address) == [(2, second), (1, world.id)]
    assert listed(None, 2) == listed(C.address) == listed(ALICE.address) == [(1, world.id)]
    assert (listed(None, None, 1), listed(BOB.address)) == ([(2, second)], [])


@pytest.mark.parametrize("looks_every", [1, 2, 4, 12])
def test_nodes_keep_each_blob_whenever_they_look(looks_every: int) -> None:
    world = Consortium(attachment=cid("model"))
    recorded, archived, sent = 0, set(), {cid("model")}
    for turn, site in enumerate(WORKERS * 4, 1):
        if turn > 3:
            sent.add(world.due(site).message)
            assert dict(blobs.list_uploaders(State(world.state)))[site.address]
        world.turns(site)
        if turn % looks_every == 0:
            kept = blobs.STUDY_KEEPER.blobs(State(world.state), world.study, recorded)
            if kept.steps != recorded:
                recorded, archived = kept.steps, archived | {*kept.inputs}
            assert archived == sent
    assert (kept.results, kept.is_finished, kept.is_fetched) == ([cid("result")], True, True)
    assert not list(blobs.list_uploaders(State(world.state)))


def test_the_submitter_pays_for_the_space_of_all_free_actions() -> None:
    world = Consortium()
    largest = [join(world.id, "x" * 512), replace(stop(world.id), reason=bytes(2048))]
    largest.append(sign(world.chain_id, world.study, A))
    rules = RULEBOOK.rules(State(world.state))
    step, *others = (
        rules.weigh(world.free(A, act)) for act in (answer(world.id, 256, A), *largest)
    )
    for steps in (1, 64):
        space = 3 * (steps * step + (2 + LATE_ACTIONS_MAX) * max(others))
        fee = RULEBOOK.fee_min(PARAMS, 0, request(steps_max=steps))
        assert space * PARAMS.fee_per_byte <= fee < AIOS // 3
    with pytest.raises(Invalid, match="fee_too_low"):
        world.block(world.free(ALICE, request()))


def test_a_study_pays_for_the_large_result_that_validators_keep() -> None:
    usual, large = (
        RULEBOOK.fee_min(PARAMS, 0, request(message_bytes_max=mib << 20)) for mib in (4, 64)
    )
    assert large - usual >= 15 * 1024 * PARAMS.fee_per_byte


def test_the_page_of_attacks_has_the_price_of_the_largest_result() -> None:
    most = studies.LARGE_MESSAGE_BYTES_MAX
    fee = RULEBOOK.fee_min(PARAMS, 0, request(WORKERS[:2], steps_max=1, message_bytes_max=most))
    told = f"about {fee / AIOS:.2f} AIOS, all validators keep a result of up to {most >> 20} MiB"
    assert told in (ROOT / "docs/concepts/limits.md").read_text()


def test_any_actions_end_a_study_once_and_pay_only_for_all_signatures() -> None:
    ends = set()
    for seed in range(30):
        draw, world = random.Random(seed), Consortium(waiting=5, blocks=10)
        events, free = [], Counter()
        for _ in range(15):
            candidates = []
            for site in draw.sample(WORKERS, draw.randint(1, 3)):
                odd = answer(world.id, draw.randrange(3), site)
                actions = [world.due(site), odd, replace(odd, commitment=ZERO_HASH), stop(world.id)]
                candidates.append(world.free(site, draw.choices(actions, [70, 9, 5, 1])[0]))
            if draw.random() < 0.02:
                candidates.insert(1, world.transaction(ALICE, CancelStudy(world.id)))
            included = world.build(candidates).transactions
            receipts = world.block(*included).receipts
            assert all(receipt.fee or receipt.code == "ok" for receipt in receipts), seed
            free.update(transaction.sender for transaction in included)
            events += world.found(studies.StudyEnded)
        (ended,) = events
        assert ended.share == (AIOS if all(world.study.signatures) else 0), seed
        assert (3 * ended.share + ended.refund, world.open_at(A)) == (BUDGET, ()), seed
        assert max(free.values()) <= world.study.steps_max + 2 + LATE_ACTIONS_MAX, seed
        ends.add(ended.status)
    assert ends == {status for status in StudyStatus if not status.is_open}
