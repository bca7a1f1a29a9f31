"""SEAL, ATTEST and settlement: quorums, payment by impact, and dissent."""

from dataclasses import replace

import pytest

from p2p_aios.errors import Invalid
from p2p_aios.ledger.learning.debts import DEBTS
from p2p_aios.ledger.learning.records import RoundPhase
from p2p_aios.ledger.lookup import (
    read_account,
    read_committee,
    read_task,
    read_validator,
)
from p2p_aios.ledger.registry.records import COMMITTEES, epoch_key
from p2p_aios.types.compute import JobKind, RegisterWorker, RetireWorker
from p2p_aios.types.contribution import EpochPaid, RewardPaid
from p2p_aios.types.learning import UNFIT, AttestRound, RoundResult, SealResult, Verdict
from p2p_aios.types.learning_events import (
    AttestationRefused,
    AttestOpened,
    RoundOpened,
    RoundSettled,
    RoundVoided,
    TaskFinished,
    UpdateRefused,
)
from p2p_aios.units import AIOS, ZERO_HASH, Amount, Epoch, Hash
from tests.ledger.world import (
    ALICE,
    BOB,
    SCORE,
    VALIDATORS,
    WORKER_BOND,
    WORKERS,
    Update,
    World,
    attest,
    cid,
    inspect,
    make_task,
    result,
    reveal,
)

UPDATES = [Update(worker, cid(f"update {i}")) for i, worker in enumerate(WORKERS)]
REWARD_PER_ROUND = 90 * AIOS // 3
OTHER = result("other")


def sealing(**changes: object) -> tuple[World, Hash]:
    """A world in SEAL of the first round, with three accepted updates."""
    world = World()
    world.register_workers()
    task = world.last_id(ALICE, make_task(**changes))
    world.block()
    world.train(task, 0, UPDATES)
    assert world.round(task).phase is RoundPhase.SEAL
    return world, task


def attesting(**changes: object) -> tuple[World, Hash]:
    """A world in ATTEST of the first round. Validators 0 to 2 have sealed `result()`."""
    world, task = sealing(**changes)
    world.open_attest(task)
    assert world.round(task).phase is RoundPhase.ATTEST
    return world, task


def refusal(world: World, seat: int, action: AttestRound | SealResult) -> str:
    """Code for which a free transaction may not be in a block."""
    with pytest.raises(Invalid) as caught:
        world.execute([world.free(VALIDATORS[seat], action)])
    return caught.value.code


def test_results_are_published_only_after_more_than_two_thirds_have_sealed() -> None:
    """Else a member could copy the result of another one, and do no work."""
    world, task = sealing()
    world.block(world.seal(0, attest(task)), world.seal(1, attest(task)))
    assert world.round(task).phase is RoundPhase.SEAL
    assert refusal(world, 0, attest(task)) == "round_not_attesting"
    world.block(world.seal(2, attest(task)))
    assert world.found(AttestOpened) == [AttestOpened(task, 0, world.round(task).deadline)]


def test_only_seals_from_before_the_first_public_result_are_independent() -> None:
    """A late one is valid all the same: it would block the sender's next transactions."""
    world, task = sealing()
    world.block(*(world.seal(seat, attest(task)) for seat in range(4)))
    assert [member.is_independent for member in world.round(task).members] == [True] * 4
    world, task = attesting()
    assert world.say(SealResult(task, 0, ZERO_HASH), 3) == ("ok",)
    assert not world.round(task).member(VALIDATORS[3].address).is_independent


def test_a_seal_binds_its_validator() -> None:
    world, task = sealing()
    copied = SealResult(task, 0, ZERO_HASH)
    assert world.say(copied, 0) == ("ok",)
    assert refusal(world, 0, copied) == "already_sealed"
    world.block(world.seal(1, attest(task)), world.seal(2, attest(task, 0, OTHER)))
    assert refusal(world, 0, attest(task)) == "seal_mismatch"
    assert refusal(world, 2, attest(task)) == "seal_mismatch"
    assert refusal(world, 1, replace(attest(task), salt=Hash(b"x" * 32))) == "seal_mismatch"
    assert world.say(attest(task), 1) == ("ok",)
    assert world.say(attest(task, 0, OTHER), 2) == ("ok",)


def test_two_thirds_are_not_enough() -> None:
    """Quorum: 3 × agreeing weight > 2 × total; of four equal seats, three."""
    world, task = attesting()
    world.say(attest(task), 0, 1)
    assert world.round(task).phase is RoundPhase.ATTEST
    world.say(attest(task), 2)
    assert world.round(task).phase is RoundPhase.SETTLED


def test_exactly_two_thirds_are_not_enough() -> None:
    world, task = attesting()
    panel = read_committee(world.state, Epoch(0))
    assert panel is not None
    weights = (2, 2, 1, 1)
    members = tuple(
        replace(member, weight=weight)
        for member, weight in zip(panel.members, weights, strict=True)
    )
    key = COMMITTEES.prefix + epoch_key(0)
    world.state[key] = COMMITTEES.encode(replace(panel, members=members))
    world.say(attest(task), 0, 1)
    assert world.round(task).phase is RoundPhase.ATTEST
    world.say(attest(task), 2)
    assert world.round(task).phase is RoundPhase.SETTLED


def test_a_member_that_has_not_sealed_still_helps_to_settle() -> None:
    world, task = attesting()
    world.say(attest(task), 0, 1, 3)
    settled = world.round(task)
    assert settled.phase is RoundPhase.SETTLED
    silent = [member.validator for member in settled.members if not member.has_attested]
    assert silent == [VALIDATORS[2].address]


def test_a_quorum_settles_and_pays_and_the_next_block_opens_the_next_round() -> None:
    """Whoever proposes a block knows its mix: what closes a round must not also draw by it."""
    world, task = attesting()
    before = [world.balance(w.address) for w in WORKERS]
    world.say(attest(task), 0, 1, 2)
    (settled,) = world.found(RoundSettled)
    share = REWARD_PER_ROUND // 3
    assert (settled.result, settled.paid) == (result(), (share,) * 3)
    assert set(settled.contributors) == {w.address for w in WORKERS}
    assert world.found(RoundOpened) == []
    after = [world.balance(w.address) for w in WORKERS]
    paid = [b - a for a, b in zip(before, after, strict=True)]
    assert paid == [share] * 3
    assert {seat.paid for seat in world.round(task).seats} == {share}
    world.block()
    (opened,) = world.found(RoundOpened)
    assert (opened.round, opened.base) == (1, cid("aggregate"))


def test_payment_follows_impact_and_the_rest_is_refunded() -> None:
    world, task = sealing(rounds=1)
    before = world.balance(ALICE.address)
    world.settle(task, 0, result(impacts=(15, -40, 3)))
    (settled,) = world.found(RoundSettled)
    budget = 90 * AIOS
    assert settled.paid == (budget // 2, 0, budget // 10)
    assert settled.pash[0] > settled.pash[2] > settled.pash[1] == 0
    left = Amount(budget - sum(settled.paid))
    assert world.found(TaskFinished) == [TaskFinished(task, ALICE.address, cid("aggregate"), left)]
    assert world.balance(ALICE.address) == before + left


def test_harm_is_made_good_before_the_next_payment() -> None:
    world, task = sealing()
    workers = [seat.worker for seat in world.round(task).seats]
    paid = []
    for number, impacts in enumerate(((60, 40, -50), (20, 20, 60), (20, 20, 60))):
        if number:
            world.train(task, number, UPDATES)
        seats = [workers.index(seat.worker) for seat in world.round(task, number).seats]
        world.settle(task, number, result(impacts=[impacts[seat] for seat in seats]))
        (settled,) = world.found(RoundSettled)
        tenths = (10 * each // REWARD_PER_ROUND for each in settled.paid)
        paid.append([each for _, each in sorted(zip(seats, tenths, strict=True))])
        assert (DEBTS.prefix + task in world.state) is (number == 0)
        world.block()
    assert paid == [[6, 4, 0], [2, 2, 1], [2, 2, 6]]


def test_more_impact_than_the_reference_shares_the_budget() -> None:
    world, task = sealing()
    world.settle(task, 0, result(impacts=(100, 50, 50)))
    (settled,) = world.found(RoundSettled)
    assert settled.paid == (REWARD_PER_ROUND // 2, REWARD_PER_ROUND // 4, REWARD_PER_ROUND // 4)


def test_a_round_without_any_gain_pays_nothing() -> None:
    world, task = sealing()
    world.settle(task, 0, replace(result(impacts=(0, -1, 0)), reference=0))
    (settled,) = world.found(RoundSettled)
    assert settled.paid == settled.pash == (0, 0, 0)


def test_the_best_model_is_the_one_with_the_lowest_loss_per_row() -> None:
    world, task = sealing()
    for number, (name, loss, best) in enumerate(
        (("first", 50, "first"), ("worse", 60, "first"), ("better", 40, "better"))
    ):
        if number:
            world.train(task, number, UPDATES)
        world.settle(task, number, replace(result(name), score=replace(SCORE, loss=loss)))
        record = read_task(world.state, task)
        assert record is not None
        assert (record.model, record.best, record.settled) == (cid(name), cid(best), number)
        world.block()


def test_a_task_that_cannot_be_scored_pays_for_the_updates_and_ends() -> None:
    """Else whoever names a test shard that nobody has gets models trained for nothing."""
    world, task = sealing()
    blank = RoundResult(world.round(task).base, UNFIT, (), 0)
    world.open_attest(task, 0, blank)
    before = [world.balance(worker.address) for worker in WORKERS]
    escrow = read_task(world.state, task).escrow  # type: ignore[union-attr]
    owned = world.balance(ALICE.address)
    for wrong in (replace(blank, impacts=(0,) * 3), replace(blank, aggregate=cid("mine"))):
        assert refusal(world, 3, attest(task, 0, wrong)) == "attestation_malformed"
    world.say(attest(task, 0, blank), 0, 1)
    assert world.round(task).phase is RoundPhase.ATTEST
    world.say(attest(task, 0, blank), 2)
    share, seats = Amount(REWARD_PER_ROUND // 3), world.round(task).seats
    voided = RoundVoided(task, 0, "task_unfit", share, tuple(seat.worker for seat in seats))
    assert world.found(RoundVoided) == [voided]
    left = Amount(escrow - 3 * share)
    assert world.found(TaskFinished) == [TaskFinished(task, ALICE.address, cid("base"), left)]
    assert world.balance(ALICE.address) == owned + left
    after = [world.balance(worker.address) for worker in WORKERS]
    assert [b - a for a, b in zip(before, after, strict=True)] == [share] * 3
    assert not any(isinstance(event, RoundOpened) for event in world.blocks(6))


def test_offers_made_in_the_drawing_block_do_not_touch_its_draw() -> None:
    """Its mix is known to the block's proposer, so what it draws from was fixed before."""
    world, task = attesting()
    world.say(attest(task), 0, 1, 2)
    newcomer = RegisterWorker(VALIDATORS[0].address, 1, (JobKind.TRAIN,), WORKER_BOND)
    world.do((WORKERS[0], RetireWorker()), (BOB, newcomer))
    (opened,) = world.found(RoundOpened)
    assert set(opened.seats) == {worker.address for worker in WORKERS}


def test_a_dissenting_attestation_is_refused_and_counted() -> None:
    world, task = attesting()
    world.say(attest(task, 0, OTHER), 3)
    world.say(attest(task), 0, 1, 2)
    dissenter = VALIDATORS[3].address
    assert world.found(AttestationRefused) == [
        AttestationRefused(task, 0, dissenter, "attestation_wrong")
    ]
    record = read_validator(world.state, dissenter)
    assert record is not None
    assert record.wrong_attestations == 1


def test_all_fields_of_results_must_be_equal_to_count_together() -> None:
    world, task = sealing()
    right = result()
    claims = (
        right,
        replace(right, score=replace(SCORE, loss=1)),
        replace(right, aggregate=cid("other")),
        replace(right, impacts=(10, 10, 11)),
    )
    world.block(*(world.seal(seat, attest(task, 0, claims[seat])) for seat in range(4)))
    for seat, claim in enumerate(claims):
        assert world.say(attest(task, 0, claim), seat) == ("ok",)
    assert world.round(task).phase is RoundPhase.ATTEST


@pytest.mark.parametrize("phase", [RoundPhase.SEAL, RoundPhase.ATTEST])
def test_no_quorum_by_the_deadline_voids_the_round_and_judges_nobody(phase: RoundPhase) -> None:
    world, task = sealing()
    if phase is RoundPhase.SEAL:
        world.block(world.seal(0, attest(task)), world.seal(1, attest(task)))
    else:
        world.open_attest(task)
        world.say(attest(task), 0, 1)
        world.say(attest(task, 0, OTHER), 3)
    assert world.round(task).phase is phase
    before = [world.balance(w.address) for w in WORKERS]
    events = world.blocks(7)
    assert [e for e in events if isinstance(e, RoundVoided)] == [RoundVoided(task, 0, "no_quorum")]
    assert not any(isinstance(e, AttestationRefused | UpdateRefused) for e in events)
    assert [world.balance(w.address) for w in WORKERS] == before
    assert world.round(task, 1).base == cid("base")


def test_a_late_equal_attestation_is_heard_without_effect() -> None:
    world, task = attesting()
    world.say(attest(task), 0, 1, 2)
    world.block()
    assert world.say(attest(task), 3) == ("ok",)
    assert [event for event in world.events if not isinstance(event, RewardPaid | EpochPaid)] == []
    assert world.round(task).member(VALIDATORS[3].address).has_attested


def test_a_late_differing_attestation_is_refused_and_counted() -> None:
    world, task = attesting()
    world.say(attest(task), 0, 1, 2)
    assert world.say(attest(task, 0, OTHER), 3) == ("ok",)
    assert world.found(AttestationRefused) == [
        AttestationRefused(task, 0, VALIDATORS[3].address, "attestation_wrong")
    ]
    record = read_validator(world.state, VALIDATORS[3].address)
    assert record is not None
    assert record.wrong_attestations == 1


def test_each_member_attests_once() -> None:
    world, task = attesting()
    world.say(attest(task), 0)
    assert refusal(world, 0, attest(task)) == "already_attested"
    world.say(attest(task), 1, 2)
    assert refusal(world, 0, attest(task)) == "already_attested"


def test_late_attestations_of_one_block_are_all_included() -> None:
    world, task = attesting()
    assert world.say(attest(task), 0, 1, 2, 3) == ("ok",) * 4
    assert len(world.found(RoundSettled)) == 1


def test_attestations_that_could_not_count_are_no_part_of_a_block_without_a_fee() -> None:
    world, task = attesting()
    right = attest(task)
    assert refusal(world, 3, replace(right, task=Hash(bytes(32)))) == "unknown_task"
    assert refusal(world, 3, replace(right, round=1)) == "unknown_round"
    few = replace(result(), impacts=(1, 2))
    assert refusal(world, 3, attest(task, 0, few)) == "attestation_malformed"
    nameless = replace(result(), aggregate=bytes(36))
    assert refusal(world, 3, attest(task, 0, nameless)) == "cid_malformed"
    with pytest.raises(Invalid, match="not_on_panel"):
        world.execute([world.free(WORKERS[0], right)])


def test_with_a_fee_they_fail_by_their_codes() -> None:
    world, task = attesting()
    assert world.do((ALICE, attest(task))) == ("not_on_panel",)
    assert world.do((ALICE, attest(task, 1))) == ("unknown_round",)


def test_the_panels_work_is_free_for_keys_without_funds() -> None:
    world, task = attesting()
    assert world.balance(VALIDATORS[0].address) == 0
    assert world.say(attest(task), 0) == ("ok",)
    assert read_account(world.state, VALIDATORS[0].address).nonce == 3


def test_an_offered_fee_is_taken_even_where_none_is_due() -> None:
    world, task = attesting()
    with pytest.raises(Invalid, match="funds_insufficient"):
        world.execute([world.transaction(VALIDATORS[0], attest(task), fee=Amount(5))])


def test_the_panel_is_the_committee_of_the_epoch_in_which_it_opened() -> None:
    world, task = attesting(attest_blocks=30)
    panel = world.round(task).panel
    world.blocks(20)
    world.say(attest(task), 0, 1, 2)
    settled = world.round(task)
    assert (settled.phase, settled.panel) == (RoundPhase.SETTLED, panel)


def test_three_rounds_with_every_kind_of_trouble() -> None:
    """Four validators, three workers: a duplicate and a dissenter; one unrevealed; one clean."""
    world = World()
    world.register_workers()
    task = world.last_id(ALICE, make_task())
    world.block()
    # Round 0: the second seat's update repeats the first's; validator 3 accepts it.
    twin = cid("twin")
    first, second = (seat.worker for seat in world.round(task).seats[:2])
    updates = [replace(u, cid=twin) if u.worker.address in (first, second) else u for u in UPDATES]
    world.do(*((u.worker, world.commit(task, 0, u)) for u in updates))
    again = world.do((updates[0].worker, world.commit(task, 0, updates[0])))
    assert again == ("round_not_committing",)
    world.do(*((u.worker, reveal(task, 0, u)) for u in updates))
    world.say(inspect(task), 3)
    world.say(inspect(task, 0, (Verdict.ACCEPTED, Verdict.DUPLICATE, Verdict.ACCEPTED)), 0, 1, 2)
    world.block()
    assert world.found(UpdateRefused) == [UpdateRefused(task, 0, second, "update_duplicate")]
    assert [e.validator for e in world.found(AttestationRefused)] == [VALIDATORS[3].address]
    world.settle(task, 0, result("model 1", (10, 20)))
    world.block()
    # Round 1: worker 2 commits and keeps silent.
    world.do(*((u.worker, world.commit(task, 1, u)) for u in UPDATES))
    world.do(*((u.worker, reveal(task, 1, u)) for u in UPDATES[:2]))
    events = world.blocks(4)
    assert UpdateRefused(task, 1, WORKERS[2].address, "update_unrevealed") in events
    assert world.round(task, 1).base == cid("model 1")
    world.say(inspect(task, 1, (Verdict.ACCEPTED,) * 2), 0, 1, 3)
    world.block()
    world.settle(task, 1, result("model 2", (10, 20)))
    world.block()
    # Round 2: clean.
    world.train(task, 2, UPDATES)
    world.settle(task, 2, result("model 3"))
    (finished,) = world.found(TaskFinished)
    assert finished == TaskFinished(task, ALICE.address, cid("model 3"), Amount(0))
    record = read_task(world.state, task)
    assert record is not None
    assert record.model == cid("model 3")
    assert world.escrow == 0
    assert world.bonds == 3 * WORKER_BOND
