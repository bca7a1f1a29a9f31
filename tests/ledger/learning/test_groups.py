"""Tasks with sensitive columns: their checks, and the counts that stay with the model."""

from dataclasses import replace

import pytest

from p2p_aios.errors import Invalid
from p2p_aios.ledger.fairness.queries import get_report
from p2p_aios.ledger.learning.agreement import agree
from p2p_aios.ledger.learning.models import GetModel
from p2p_aios.ledger.learning.records import ROUNDS, PanelMember
from p2p_aios.ledger.table import RECORD_BYTES_MAX
from p2p_aios.types import fairness
from p2p_aios.types.fairness import GroupTally, GroupWeights, Mitigation, SensitiveColumn
from p2p_aios.types.learning import Metric, Score, Verdict
from p2p_aios.types.model import ModelKind, ModelSpec
from p2p_aios.types.rows import OfferRows, RowShape
from p2p_aios.types.vote import SEATS_MAX
from p2p_aios.units import AIOS, FIXED_ONE, ZERO_HASH
from tests.ledger.fairness.test_gate import NOBODY, TERMS, group
from tests.ledger.learning.test_version_2 import RECIPE, REGRESSION, UPDATES, new_world, start
from tests.ledger.world import ALICE, PARAMS, WORKERS, World, attest, cid, make_task, result

GROUPED = {"fairness": TERMS, "features": cid("features")}
WEIGHTS = (GroupWeights(FIXED_ONE, FIXED_ONE),) * 3


def mitigated(positive=1, weights=(), penalty=FIXED_ONE):
    return {"plan": replace(make_task().plan, mitigation=Mitigation(positive, weights, penalty))}


def counted(selected, loss=5):
    tallies = (group(100, selected), group(100, 50), NOBODY)
    return replace(result(f"model {selected}"), score=Score(loss, 9, 10), tallies=tallies)


def test_the_counts_of_the_best_round_stay_with_the_model():
    world = new_world()
    task = start(world, **GROUPED)
    for number, (selected, loss) in enumerate(((10, 9), (30, 4), (45, 6))):
        world.train(task, number, UPDATES)
        world.settle(task, number, counted(selected, loss))
        world.block()
    report = get_report.answer(world.state, PARAMS, GetModel(1))
    assert report.columns[0].parity_difference.value == 200_000
    assert get_report.answer(world.state, PARAMS, GetModel(2)) is None


@pytest.mark.parametrize(("terms", "found"), [(GROUPED, result()), ({}, counted(10))])
def test_a_result_has_counts_for_just_the_groups_of_its_task(terms, found):
    world = new_world()
    task = start(world, **terms)
    world.train(task, 0, UPDATES)
    world.open_attest(task, 0, found)
    with pytest.raises(Invalid, match="attestation_malformed"):
        world.say(attest(task, 0, found), 0)


def test_tasks_are_checked():
    world, torch = new_world(), ModelSpec(ModelKind.TORCH, (64, 10), module="a:B", size=9)
    numbers = replace(TERMS, positive="5")
    for code, changes in (
        ("groups_malformed", {"fairness": TERMS}),
        ("groups_malformed", GROUPED | {"seats": fairness.SEATS_MAX + 1}),
        ("groups_malformed", GROUPED | {"model": REGRESSION}),
        ("mitigation_impossible", mitigated()),
        ("mitigation_impossible", GROUPED | mitigated(positive=10)),
        ("mitigation_impossible", GROUPED | mitigated(weights=WEIGHTS[:2])),
        (
            "mitigation_impossible",
            GROUPED | mitigated(0) | {"model": REGRESSION, "fairness": numbers},
        ),
        ("mitigation_impossible", GROUPED | mitigated() | {"model": RECIPE}),
        ("mitigation_impossible", GROUPED | mitigated(1, WEIGHTS, 0) | {"model": torch}),
        ("ok", GROUPED | mitigated(1, WEIGHTS, 0) | {"model": RECIPE}),
        ("ok", GROUPED | mitigated(1, WEIGHTS)),
    ):
        assert world.do((ALICE, make_task(**changes))) == (code,), changes


def test_a_task_cannot_ask_examiners_for_other_groups_than_they_have_offered():
    world, shape = new_world(), RowShape(120, 64, 10, features=cid("features"))
    offer = OfferRows(ZERO_HASH, 9, replace(shape, sensitive=TERMS.columns), 0, 50 * AIOS)
    secret = {"examiners": tuple(world.last_id(key, offer) for key in WORKERS), "test_shard": None}
    other = replace(TERMS, columns=(SensitiveColumn("sex", ("a", "b", "c")),))
    for terms, code in ((None, "rows_misfit"), (other, "rows_misfit"), (TERMS, "ok")):
        assert world.do((ALICE, make_task(**GROUPED | secret | {"fairness": terms}))) == (code,)


def test_version_1_has_no_groups():
    with pytest.raises(Invalid, match="unknown_action"):
        World().do((ALICE, make_task(**GROUPED)))


def test_the_counts_of_a_pytorch_module_may_differ_a_little():
    exact, base = make_task().model, counted(30)
    near, far = (replace(base, tallies=counted(selected).tallies) for selected in (31, 32))
    assert [agree(RECIPE, base, near), agree(RECIPE, base, far)] == [True, False]
    assert not agree(exact, base, near)


def test_the_largest_round_with_groups_fits_into_a_record():
    world, seats = new_world(), fairness.SEATS_MAX
    task = start(world, **GROUPED)
    world.train(task, 0, UPDATES)
    widest = GroupTally(*[2**32 - 1] * 4, *[fairness.DEVIATION_MAX] * 2)
    found = replace(
        result(impacts=(2**62,) * seats),
        score=Score(2**63 - 1, 2**32, 2**32),
        metrics=(Metric("x" * 16, 2**62),) * 8,
        tallies=(widest,) * fairness.GROUPS_MAX,
    )
    verdicts = (Verdict.ACCEPTED,) * (seats + 16)
    member = PanelMember(ALICE.address, True, verdicts, ZERO_HASH, True, True, found)
    small = world.round(task)
    largest = replace(small, seats=small.seats[:1] * seats, members=(member,) * SEATS_MAX)
    assert len(ROUNDS.encode(replace(largest, settled=found))) < RECORD_BYTES_MAX
