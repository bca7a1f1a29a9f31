"""INSPECT: the panel decides which updates it uses, and bonds follow its decision."""

from dataclasses import replace

import pytest

from p2p_aios.errors import Invalid
from p2p_aios.ledger.learning.records import RoundPhase
from p2p_aios.ledger.lookup import read_account, read_validator
from p2p_aios.types.learning import InspectUpdates, Verdict
from p2p_aios.types.learning_events import (
    AttestationRefused,
    RoundOpened,
    RoundVoided,
    SealOpened,
    UpdateRefused,
)
from p2p_aios.units import AIOS, Amount, Hash
from tests.ledger.world import (
    ALICE,
    VALIDATORS,
    WORKERS,
    Update,
    World,
    cid,
    inspect,
    make_task,
    reveal,
)

UPDATES = [Update(worker, cid(f"update {i}")) for i, worker in enumerate(WORKERS)]
REWARD_PER_ROUND = 90 * AIOS // 3
GOOD, BAD, GONE = Verdict.ACCEPTED, Verdict.MALFORMED, Verdict.UNAVAILABLE


def inspecting(**changes: object) -> tuple[World, Hash]:
    """A world in INSPECT of the first round, with three revealed updates."""
    world = World()
    world.register_workers()
    task = world.last_id(ALICE, make_task(**changes))
    world.block()
    world.do(*((u.worker, world.commit(task, 0, u)) for u in UPDATES))
    world.do(*((u.worker, reveal(task, 0, u)) for u in UPDATES))
    assert world.round(task).phase is RoundPhase.INSPECT
    return world, task


def refusal(world: World, seat: int, action: InspectUpdates) -> str:
    """Code for which a free inspection may not be in a block."""
    with pytest.raises(Invalid) as caught:
        world.execute([world.free(VALIDATORS[seat], action)])
    return caught.value.code


def test_more_than_two_thirds_decide_and_the_next_block_draws_the_seed() -> None:
    """Whoever proposes a block knows its mix. So what ends INSPECT must not also draw by it."""
    world, task = inspecting()
    world.say(inspect(task), 0, 1)
    world.block()
    assert world.round(task).phase is RoundPhase.INSPECT
    world.say(inspect(task), 2)
    assert world.round(task).phase is RoundPhase.INSPECT
    before = [world.balance(worker.address) for worker in WORKERS]
    world.block()
    sealing = world.round(task)
    assert sealing.phase is RoundPhase.SEAL
    (opened,) = world.found(SealOpened)
    assert opened.seed == sealing.seed
    assert opened.contributors == tuple(seat.worker for seat in sealing.seats)
    after = [world.balance(worker.address) for worker in WORKERS]
    assert [b - a for a, b in zip(before, after, strict=True)] == [AIOS] * 3


@pytest.mark.parametrize("verdict", [v for v in Verdict if v is not Verdict.ACCEPTED])
def test_a_refused_update_forfeits_its_bond_with_its_reason(verdict: Verdict) -> None:
    world, task = inspecting()
    reserve, reward = world.supply.reserve, world.supply.reward
    world.say(inspect(task, 0, (GOOD, verdict, GOOD)), 0, 1, 2)
    world.block()
    refused = world.round(task).seats[1].worker
    code = f"update_{verdict.name.lower()}"
    assert world.found(UpdateRefused) == [UpdateRefused(task, 0, refused, code)]
    assert world.supply.reserve == reserve + AIOS - 2 * reward
    assert world.round(task).seats[1].verdict is verdict


def test_each_update_is_decided_by_itself() -> None:
    """Members that lack different updates do not stand in each other's way."""
    world, task = inspecting()
    for seat, verdicts in enumerate(((GONE, GOOD, BAD), (GOOD, GONE, BAD), (GOOD, GOOD, GONE))):
        world.say(inspect(task, 0, verdicts), seat)
        assert world.round(task).phase is RoundPhase.INSPECT
    world.say(inspect(task, 0, (GOOD, GOOD, BAD)), 3)
    world.block()
    assert [seat.verdict for seat in world.round(task).seats] == [GOOD, GOOD, BAD]
    assert world.found(AttestationRefused) == []


def test_an_update_that_only_half_of_the_panel_gets_delays_the_round_and_loses_its_bond() -> None:
    world, task = inspecting()
    world.say(inspect(task, 0, (GOOD, GOOD, GONE)), 0, 1)
    world.say(inspect(task), 2, 3)
    assert world.round(task).phase is RoundPhase.INSPECT
    events = world.blocks(6)
    held_back = world.round(task).seats[2].worker
    assert UpdateRefused(task, 0, held_back, "update_unavailable") in events
    assert not any(isinstance(event, AttestationRefused) for event in events)
    assert world.round(task).phase is RoundPhase.SEAL


def test_a_wrong_verdict_is_recorded_unless_the_member_lacked_an_update() -> None:
    world, task = inspecting()
    world.say(inspect(task, 0, (GOOD, GOOD, BAD)), 3)
    world.say(inspect(task), 0, 1, 2)
    world.block()
    liar = VALIDATORS[3].address
    assert world.found(AttestationRefused) == [
        AttestationRefused(task, 0, liar, "inspection_wrong")
    ]
    record = read_validator(world.state, liar)
    assert record is not None
    assert record.wrong_attestations == 1


def test_too_few_accepted_updates_void_the_round_on_the_same_base() -> None:
    world, task = inspecting()
    accepted = world.round(task).seats[0].worker
    before = world.balance(accepted)
    world.say(inspect(task, 0, (GOOD, Verdict.NON_FINITE, Verdict.MISSHAPEN)), 0, 1, 2)
    world.block()
    share = Amount(REWARD_PER_ROUND // 2)
    assert world.found(RoundVoided) == [RoundVoided(task, 0, "too_few_updates", share, (accepted,))]
    assert len(world.found(UpdateRefused)) == 2
    assert world.balance(accepted) == before + AIOS + share
    world.block()
    (opened,) = world.found(RoundOpened)
    assert opened.base == cid("base")


def test_a_silent_panel_voids_the_round_and_judges_nobody() -> None:
    world, task = inspecting()
    world.say(inspect(task, 0, (BAD,) * 3), 0, 1)
    before = [world.balance(worker.address) for worker in WORKERS]
    events = world.blocks(7)
    assert [e for e in events if isinstance(e, RoundVoided)] == [RoundVoided(task, 0, "no_quorum")]
    assert not any(isinstance(e, AttestationRefused | UpdateRefused) for e in events)
    after = [world.balance(worker.address) for worker in WORKERS]
    assert [b - a for a, b in zip(before, after, strict=True)] == [AIOS] * 3


def test_inspections_that_could_not_count_are_no_part_of_a_block_without_a_fee() -> None:
    world, task = inspecting()
    right = inspect(task)
    assert refusal(world, 0, replace(right, task=Hash(bytes(32)))) == "unknown_task"
    assert refusal(world, 0, replace(right, round=1)) == "unknown_round"
    assert refusal(world, 0, inspect(task, 0, (GOOD,) * 2)) == "inspection_malformed"
    with pytest.raises(Invalid, match="not_on_panel"):
        world.execute([world.free(WORKERS[0], right)])
    assert read_account(world.state, VALIDATORS[0].address).balance == 0
    assert world.say(right, 0) == ("ok",)
    assert refusal(world, 0, right) == "already_inspected"
    world.say(right, 1, 2)
    world.block()
    assert refusal(world, 0, right) == "already_inspected"


def test_a_late_inspection_is_valid_without_effect() -> None:
    """Otherwise it would block the next transactions of its sender."""
    world, task = inspecting()
    world.say(inspect(task), 0, 1, 2)
    world.block()
    assert world.say(inspect(task, 0, (BAD,) * 3), 3) == ("ok",)
    assert world.events == []
