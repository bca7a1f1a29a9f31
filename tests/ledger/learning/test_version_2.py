"""Version 2 of `learning`: who gets a seat, early ends, refusals, and the models that stay."""

from dataclasses import replace

import pytest

from p2p_aios.errors import Invalid
from p2p_aios.ledger.chapters import FIRST_EDITIONS
from p2p_aios.ledger.learning.agreement import agree, is_wrong
from p2p_aios.ledger.learning.chapter import TASK_WEIGHT
from p2p_aios.ledger.learning.models import (
    MODEL_BYTES,
    FindModel,
    GetModel,
    ListModels,
    find_model,
    get_model,
    list_models,
)
from p2p_aios.ledger.learning.pricing import round_price
from p2p_aios.ledger.learning.queries import GetRound, GetTask, get_round, get_task
from p2p_aios.ledger.learning.records import RoundPhase
from p2p_aios.types.activation import Edition
from p2p_aios.types.compute import JobKind, RegisterWorker
from p2p_aios.types.learning import (
    UNFIT,
    CancelTask,
    DeclineSeat,
    Metric,
    NamedContributor,
    RoundResult,
    Score,
    SeatRefusal,
)
from p2p_aios.types.learning_events import RoundVoided, SeatDeclined, TaskFinished
from p2p_aios.types.model import (
    ModelKind,
    ModelSpec,
    Objective,
    Optimizer,
    RecipeTerms,
    TrainingPlan,
)
from p2p_aios.types.model_records import ImportModel, ModelRecorded
from p2p_aios.types.protection import DEFAULT_PROTECTION, NO_PROTECTION, Protection
from p2p_aios.types.rows import OfferRows, RowShape
from p2p_aios.types.workload import evaluation_work
from p2p_aios.units import AIOS, ZERO_HASH, Amount
from tests.ledger.activation.test_new_versions import activate
from tests.ledger.world import (
    ALICE,
    BOB,
    PARAMS,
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
NO_COLUMN = SeatRefusal("column_missing", "the table has no column 'age'", is_final=True)
MODEL = make_task().model
RECIPE = ModelSpec(
    ModelKind.RECIPE, (784, 10), size=5000, recipe=RecipeTerms(cid("recipe"), 70_000, False)
)
REGRESSION = ModelSpec(ModelKind.LINEAR, (64, 1), objective=Objective.REGRESSION)


def offer(protection):
    home = VALIDATORS[0].address
    return RegisterWorker(home, 1, (JobKind.TRAIN,), WORKER_BOND, protection=protection)


def new_world(least=(NO_PROTECTION,) * 3):
    world = World(chapters=FIRST_EDITIONS)
    assert set(world.do(*zip(WORKERS, map(offer, least), strict=True))) == {"ok"}
    return world


def start(world, submitter=ALICE, **changes):
    task = world.last_id(submitter, make_task(**changes))
    world.block()
    return task


def play(world, task, losses):
    """One settled round for each loss."""
    for number, loss in enumerate(losses):
        world.train(task, number, UPDATES)
        metrics = (Metric("accuracy", 1000 - loss),)
        found = replace(result(f"model {loss}"), score=Score(loss, 9, 10), metrics=metrics)
        world.settle(task, number, found)
        world.block()


def view(world, task):
    return get_task.answer(world.state, PARAMS, GetTask(task))


def seated(world, task, number=0):
    return {seat.worker for seat in world.round(task, number).seats}


def named(*rows):
    return tuple(map(NamedContributor, (worker.address for worker in WORKERS), rows))


@pytest.mark.parametrize(
    ("changes", "places"),
    [
        ({}, {0, 1, 2}),
        ({"name": "income", "patience": 2}, {0, 1, 2}),
        ({"features": cid("features")}, {0, 1}),
        ({"model": REGRESSION}, {0, 1}),
        ({"plan": TrainingPlan(1, 16, 10**6, Optimizer.ADAM)}, {0, 1}),
        ({"protection": NO_PROTECTION}, {0}),
        ({"protection": DEFAULT_PROTECTION}, {0, 1}),
        ({"protection": Protection(10**9, 10**9)}, {0, 1}),
        ({"protection": replace(DEFAULT_PROTECTION, noise=10**8)}, {0}),
        ({"protection": replace(DEFAULT_PROTECTION, clip=5 * 10**9)}, {0}),
        ({"contributors": named(0, 0, 0)[1:]}, {1, 2}),
    ],
)
def test_seats_go_only_to_workers_that_can_and_will_train(changes, places):
    world = new_world((NO_PROTECTION, DEFAULT_PROTECTION, None))
    task = start(world, updates_min=1, **changes)
    assert seated(world, task) == {WORKERS[place].address for place in places}


def test_named_contributors_count_by_their_rows_or_else_by_their_bonds():
    world = new_world()
    by_rows = start(world, contributors=named(10, 30, 2**32))
    weights = {seat.worker: seat.weight for seat in world.round(by_rows).seats}
    assert [weights[worker.address] // AIOS for worker in WORKERS] == [10, 30, 2**32]
    by_bond = start(world, contributors=named(0, 0, 0))
    assert {seat.weight for seat in world.round(by_bond).seats} == {WORKER_BOND}


@pytest.mark.parametrize(
    ("changes", "code"),
    [
        *(({"name": name}, "name_malformed") for name in ("A", "a b", "a/b", "a@2", "12", "a\n")),
        ({"name": "a" * 64}, "name_malformed"),
        ({"features": bytes(36)}, "cid_malformed"),
        ({"protection": Protection(0, 1)}, "protection_malformed"),
        ({"contributors": named(1, 0, 1)}, "contributors_malformed"),
        ({"contributors": named(1) * 2}, "contributors_malformed"),
        ({"contributors": named(1)}, "contributors_malformed"),
        ({"plan": TrainingPlan(1, 1, 1, Optimizer.ADAM, momentum=1)}, "task_malformed"),
        ({"model": replace(MODEL, objective=Objective.REGRESSION)}, "model_malformed"),
        ({"model": replace(REGRESSION, kind=ModelKind.LOGISTIC)}, "model_malformed"),
        ({"model": replace(RECIPE, recipe=None)}, "model_malformed"),
        ({"model": replace(RECIPE, size=0)}, "model_malformed"),
        ({"model": replace(MODEL, recipe=RECIPE.recipe)}, "model_malformed"),
        ({"parent": 1}, "unknown_model"),
    ],
)
def test_a_malformed_task_is_refused(changes, code):
    assert new_world().do((ALICE, make_task(**changes))) == (code,)


def test_a_task_stops_when_its_patience_is_over_and_leaves_its_best_model():
    world = new_world()
    task = start(world, rounds=9, patience=2, name="income", features=cid("features"))
    play(world, task, (50, 60, 40, 45, 40))
    ended = view(world, task)
    assert (ended.is_finished, ended.round, ended.ending) == (True, 4, "stopped_early")
    assert world.escrow == 0
    record = get_model.answer(world.state, PARAMS, GetModel(ended.record))
    assert (record.owner, record.name, record.version) == (ALICE.address, "income", 1)
    assert (record.task, record.round, record.features) == (task, 2, cid("features"))
    assert (record.best, record.score.loss) == (cid("model 40"), 40)
    assert record.metrics == ended.best_metrics == (Metric("accuracy", 960),)


def test_each_account_counts_the_versions_of_its_own_names():
    world = new_world()
    for submitter, name in ((ALICE, "income"), (BOB, "income"), (ALICE, "income"), (ALICE, "")):
        task = start(world, submitter, rounds=1, name=name, budget=Amount(AIOS))
        play(world, task, (50,))
    listed = list_models.answer(world.state, PARAMS, ListModels())
    assert [(model.number, model.name, model.version) for model in listed] == [
        (4, f"task-{task.hex()[:8]}", 1),
        (3, "income", 2),
        (2, "income", 1),
        (1, "income", 1),
    ]
    assert list_models.answer(world.state, PARAMS, ListModels(before=3, limit=1)) == listed[2:3]
    for owner, version, number in ((ALICE, None, 3), (ALICE, 1, 1), (BOB, None, 2)):
        asked = FindModel(owner.address, "income", version)
        assert find_model.answer(world.state, PARAMS, asked).number == number
    assert find_model.answer(world.state, PARAMS, FindModel(BOB.address, "income", 2)) is None


def test_a_task_starts_from_an_imported_model_only_with_its_weights_and_features():
    world = new_world()
    world.last_id(BOB, ImportModel("elsewhere", MODEL, cid("base"), cid("features")))
    assert world.found(ModelRecorded) == [ModelRecorded(1, BOB.address, "elsewhere", 1, None)]
    assert get_model.answer(world.state, PARAMS, GetModel(1)).score is None
    for wrong in ({}, {"features": cid("features"), "base": cid("other")}):
        assert world.do((ALICE, make_task(parent=1, **wrong))) == ("parent_differs",)
    play(world, start(world, rounds=1, parent=1, features=cid("features")), (50,))
    assert get_model.answer(world.state, PARAMS, GetModel(2)).parent == 1
    assert world.do((BOB, ImportModel("", MODEL, cid("base"), None))) == ("name_malformed",)


def test_fees_cover_the_largest_model_record():
    world = new_world()
    deep = ModelSpec(ModelKind.MLP, (1000,) * 16)
    before = sum(map(len, (*world.state, *world.state.values())))
    world.last_id(BOB, ImportModel("x" * 64, deep, cid("base"), cid("features")))
    assert sum(map(len, (*world.state, *world.state.values()))) - before < MODEL_BYTES < TASK_WEIGHT


def test_cancelling_before_any_reveal_returns_all_but_the_price_of_the_round():
    world = new_world()
    task = start(world)
    world.do((WORKERS[0], world.commit(task, 0, UPDATES[0])))
    assert world.do((BOB, CancelTask(task))) == ("not_submitter",)
    assert world.do((ALICE, CancelTask(task))) == ("ok",)
    assert world.found(RoundVoided) == [RoundVoided(task, 0, "task_cancelled")]
    (finished,) = world.found(TaskFinished)
    assert finished.refunded == make_task().budget + 2 * round_price(PARAMS, make_task())
    assert (world.escrow, world.bonds) == (0, 3 * WORKER_BOND)
    assert (view(world, task).ending, view(world, task).record) == ("task_cancelled", None)
    assert world.do((ALICE, CancelTask(task))) == ("task_over",)


def test_a_task_without_workers_is_cancelled_at_once():
    world = World(chapters=FIRST_EDITIONS)
    task = start(world)
    world.last_id(ALICE, CancelTask(task))
    assert (view(world, task).is_finished, world.escrow) == (True, 0)


def test_a_submitter_that_can_see_updates_pays_for_them_although_it_cancels():
    world = new_world()
    task = start(world)
    world.do(*((update.worker, world.commit(task, 0, update)) for update in UPDATES))
    world.do(*((update.worker, reveal(task, 0, update)) for update in UPDATES[:2]))
    world.last_id(ALICE, CancelTask(task))
    assert not view(world, task).is_finished
    world.do((WORKERS[2], reveal(task, 0, UPDATES[2])))
    world.say(inspect(task), 0, 1, 2)
    world.block()
    world.settle(task)
    assert [seat.paid for seat in world.round(task).seats] == [10 * AIOS] * 3
    ended = view(world, task)
    assert (ended.is_finished, ended.ending, ended.record) == (True, "task_cancelled", 1)


@pytest.mark.parametrize("is_final", [True, False])
def test_a_round_does_not_wait_for_a_declined_seat_and_shows_the_cause(is_final):
    world, refusal = new_world(), replace(NO_COLUMN, is_final=is_final)
    task, decliner = start(world), WORKERS[2]
    world.last_id(decliner, DeclineSeat(task, 0, refusal))
    assert world.found(SeatDeclined) == [SeatDeclined(task, 0, decliner.address, refusal)]
    assert world.do((decliner, world.commit(task, 0, UPDATES[2]))) == ("already_declined",)
    world.train(task, 0, UPDATES[:2])
    world.settle(task, 0, result(impacts=(10, 10)))
    world.block()
    seats = get_round.answer(world.state, PARAMS, GetRound(task, 0)).seats
    (seat,) = (seat for seat in seats if seat.worker == decliner.address)
    assert (seat.reason, seat.refusal) == ("seat_declined", refusal)
    assert (decliner.address in seated(world, task, 1)) != is_final


def test_a_task_ends_at_once_if_its_named_contributors_decline():
    world = new_world()
    task = start(world, contributors=named(0, 0, 0))
    crooked = replace(NO_COLUMN, code="\x1b[2J")
    assert world.do((WORKERS[0], DeclineSeat(task, 0, crooked))) == ("refusal_malformed",)
    world.do(*((worker, DeclineSeat(task, 0, NO_COLUMN)) for worker in WORKERS))
    assert world.round(task).phase is RoundPhase.VOIDED
    world.block()
    assert (view(world, task).ending, world.escrow) == ("too_few_workers", 0)


@pytest.mark.parametrize(
    ("shape", "code"),
    [
        (RowShape(120, 64, 2, Objective.REGRESSION, cid("features")), "ok"),
        (RowShape(120, 64, 2, Objective.REGRESSION, cid("others")), "rows_misfit"),
        (RowShape(120, 64, 2, Objective.REGRESSION), "rows_misfit"),
        (RowShape(120, 64, 2, features=cid("features")), "rows_misfit"),
    ],
)
def test_examiners_must_have_used_the_features_of_the_task(shape, code):
    world = World(chapters=FIRST_EDITIONS)
    rows = OfferRows(ZERO_HASH, 3, shape, Amount(1), WORKER_BOND)
    offers = tuple(world.last_id(examiner, rows) for examiner in WORKERS)
    task = make_task(model=REGRESSION, features=cid("features"), test_shard=None, examiners=offers)
    assert world.do((ALICE, task)) == (code,)


def test_the_ledger_prices_and_compares_a_recipe_by_its_terms():
    assert evaluation_work(RECIPE, rows=3) == 3 * 70_000
    exact = replace(RECIPE, recipe=replace(RECIPE.recipe, is_exact=True))
    settled = replace(result(), score=Score(10**9, 900, 1000), metrics=(Metric("f1", 800_000),))
    near, far = (replace(settled, metrics=(Metric("f1", f1),)) for f1 in (809_000, 811_000))
    assert agree(RECIPE, near, settled)
    assert not agree(exact, near, settled)
    assert not agree(RECIPE, far, settled)
    assert not agree(RECIPE, replace(settled, metrics=()), settled)
    assert not is_wrong(exact, RoundResult(cid("base"), UNFIT, (), 0), settled)


def test_a_task_of_version_1_keeps_its_rules_and_nothing_new_is_valid_before():
    world = World()
    world.register_workers()
    additions = (make_task(name="early"), offer(NO_PROTECTION), CancelTask(ZERO_HASH))
    for action in additions:
        with pytest.raises(Invalid, match="unknown_action"):
            world.do((ALICE, action))
    task = start(world, rounds=1, commit_blocks=100)
    activate(world, Edition("learning", 2))
    assert world.do((ALICE, CancelTask(task))) == ("action_too_new",)
    assert world.do((WORKERS[0], DeclineSeat(task, 0, NO_COLUMN))) == ("action_too_new",)
    world.train(task, 0, UPDATES)
    world.open_attest(task)
    with pytest.raises(Invalid, match="action_too_new"):
        world.say(attest(task, 0, replace(result(), metrics=(Metric("f1", 1),))), 0)
    world.say(attest(task), 0, 1, 2)
    ended = view(world, task)
    assert (ended.is_finished, ended.best_round, ended.record) == (True, None, None)
    assert list_models.answer(world.state, PARAMS, ListModels()) == ()
