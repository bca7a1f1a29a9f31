"""MLPs and fine-tunings learn, give the same bytes however they run, and survive strangers."""

import tracemalloc
from dataclasses import replace
from hashlib import sha256

import numpy as np
import pytest

from compute.exact.compiling import using_threads
from compute.exact.float32 import reference
from compute.exact.forward import score_rows
from compute.exact.quantize import ONE
from compute.exact.transformer import known
from compute.fitting.api import (
    FailureCause,
    RowSplit,
    describe_settings,
    model_of,
    read_state,
    run_part,
)
from compute.fitting.neural import lora_gradients
from compute.fitting.neural.mlp import MlpNetwork
from compute.fitting.neural.run import count_checkpoint
from compute.fitting.neural.schedule import DescentSettings, StepKind, StepSchedule
from compute.models.overtime import dropping_when
from p2p_aios.codec import schema
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.types.model import Activation, Objective
from tests.compute.fitting.neural_cases import (
    CASES,
    forge,
    last_state,
    plan_case,
    rows_of,
    run_states,
    settings_of,
)

PINNED = {
    "classes": "4e422a8ff994afaa",
    "numbers": "d370e4a2faf1e573",
    "texts": "577d4cce576a577d",
    "scored texts": "744f80ae3dcaeb20",
    "head": "153cae9e56f35142",
    "chats": "395717fd970e6a89",
}
"""Workers lose their bonds over these bits: a change needs a new `formats.VERSION`."""


@pytest.fixture(scope="module")
def bases(tmp_path_factory):
    return tmp_path_factory.mktemp("bases")


def predicted_losses(plan, result):
    """Of all rows, by the model as a user gets it."""
    model, (x, labels) = model_of(result, plan.features), rows_of(plan)
    outputs = model.family.outputs(model.parameters, x)
    if result.spec.objective is Objective.CHAT:
        return outputs[:, 0].astype(np.int64)
    return score_rows(result.spec.objective, outputs, labels)[0]


def assert_predicts_as_stated(plan, result):
    losses, split = predicted_losses(plan, result), plan.trials[0].recipe.rows
    assert losses[-split.test :].sum() == result.test.score.loss
    validation = losses[split.train : -split.test].mean()
    assert result.validation_loss == pytest.approx(validation, rel=1e-4, abs=16)


@pytest.mark.parametrize("case", [case for case in CASES if case != "head"])
def test_the_defaults_learn_and_the_model_predicts_as_stated(case, bases):
    """The tiny base has random weights, on which a head alone learns nothing."""
    plan = plan_case(case, bases, rows=200)
    result = last_state(plan).result
    assert result.test.score.loss < result.baseline.score.loss / 2
    assert_predicts_as_stated(plan, result)


@pytest.mark.parametrize("case", CASES)
def test_the_bytes_are_pinned_and_do_not_depend_on_the_parts(case, bases):
    plan = plan_case(case, bases, epochs=2, batch=3, rows=80)
    whole, states = last_state(plan), [*run_states(forge(plan, part_steps=1))]
    assert replace(states[-1], recipe=whole.recipe) == whole
    size = count_checkpoint(whole.result.spec, plan.trials[0].recipe.rows)
    assert {len(state.checkpoint) for state in states[:-1]} == {size}
    hashed = states[-2].checkpoint + b"".join(map(schema.encode, whole.curve))
    assert sha256(hashed).hexdigest()[:16] == PINNED[case]


@pytest.mark.parametrize("case", ["classes", "texts", "chats"])
def test_threads_change_no_bit(case, bases, monkeypatch):
    plan, states = plan_case(case, bases, rows=100, epochs=2, batch=80), set()
    monkeypatch.setattr("compute.exact.compiling.THREAD_WORK_MIN", 1)
    for threads in (1, 3):
        with using_threads(threads):
            states.add(last_state(plan))
    assert len(states) == 1


def test_the_definition_in_numpy_gives_the_same_state(bases, monkeypatch):
    plan = plan_case("classes", bases, epochs=2, hidden=(19, 5))
    compiled = last_state(plan)
    monkeypatch.setattr(known, "_find_kernels", lambda: reference)
    assert last_state(plan) == compiled


@pytest.mark.parametrize("case", ["texts", "chats"])
def test_gradient_checkpointing_changes_no_bit(case, bases, monkeypatch):
    plan = plan_case(case, bases, epochs=1)
    taped = last_state(plan)
    monkeypatch.setattr(lora_gradients, "TAPE_CELLS_MAX", 1)
    assert last_state(plan) == taped


def test_each_epoch_has_each_training_row_once_and_each_test_each_of_its_rows():
    schedule = StepSchedule(DescentSettings(3, 4, 10**6, 0, 2), RowSplit(21, 9, 17), True)
    seen = {kind: [] for kind in StepKind}
    for kind, place in map(schedule.locate, range(schedule.steps)):
        is_update = kind is StepKind.UPDATE
        rows = schedule.batch(0, place) if is_update else schedule.scored(kind, place)
        seen[kind] += np.arange(47)[rows].tolist()
    epochs = np.reshape(seen[StepKind.UPDATE], (3, 21))
    assert (np.sort(epochs) == np.arange(21)).all()
    assert len(np.unique(epochs, axis=0)) == 3
    assert seen[StepKind.VALIDATE] == 2 * [*range(21, 30)]
    assert seen[StepKind.TEST] == seen[StepKind.TEST_BASE] == [*range(30, 47)]
    assert [schedule.rate(n) for n in (0, 1, 17)] == pytest.approx([0.0005, 0.001, 0.001 / 17])


def test_the_best_validation_is_kept(bases):
    """Its rows have the opposite labels, so the model gets worse on them all the time."""
    plan = plan_case("classes", bases, rows=100, epochs=20)
    (x, labels), split = rows_of(plan), plan.trials[0].recipe.rows
    labels[split.train :] ^= 1
    state = last_state(plan := forge(plan, matrix=(x, labels)))
    assert state.loss < 0.3
    assert state.result.validation_loss < ONE
    assert_predicts_as_stated(plan, state.result)


def test_an_mlp_saturates_as_fixed_point_does(bases):
    plan = plan_case("classes", bases, hidden=(4,))
    network, x = MlpNetwork(settings_of(plan), 0), rows_of(plan)[0]
    weights = np.array([127] * 12 + [0.01] * 4 + [0] * 6, np.float32)
    trained, served = (network.outputs(weights, x, is_test=own) / ONE for own in (False, True))
    assert served.max() == pytest.approx(4 * 1.28, abs=1e-4)
    assert np.diff(trained) == pytest.approx(np.diff(served), abs=1e-4)


@pytest.mark.parametrize("case", ["numbers", "texts", "chats"])
def test_weights_beyond_fixed_point_have_diverged(case, bases):
    state = last_state(plan_case(case, bases, rate="1000"))
    assert (state.failure, state.result, state.checkpoint) == (FailureCause.DIVERGED, None, b"")


@pytest.mark.parametrize(
    ("case", "changes", "cause"),
    [
        ("classes", {"layers": (2, 1 << 20, 1 << 20, 2)}, "TOO_LARGE"),
        ("classes", {"layers": (3, 4, 2)}, "ROWS"),
        ("classes", {"activation": Activation.SIGMOID}, "RECIPE"),
        ("classes", {"objective": Objective.CHAT}, "RECIPE"),
        ("numbers", {"objective": Objective.CLASSIFICATION, "layers": (2, 2)}, "ROWS"),
        ("texts", {"arithmetic": 1}, "RECIPE"),
        ("texts", {"arithmetic": 3}, "RECIPE"),
        ("texts", {"layers": 200}, "RECIPE"),
        ("texts", {"length": 8}, "ROWS"),
        ("texts", {"outputs": 2}, "ROWS"),
        ("texts", {"outputs": 1 << 20}, "TOO_LARGE"),
        ("texts", {"objective": Objective.CHAT}, "RECIPE"),
        ("chats", {"layers": 0, "maps": ()}, "RECIPE"),
    ],
)
def test_a_strangers_model_ends_with_a_cause(case, changes, cause, bases):
    settings = settings_of(plan := plan_case(case, bases))
    forged = forge(plan, replace(settings, model=replace(settings.model, **changes)))
    assert last_state(forged).failure is FailureCause[cause]


def test_a_validation_that_needs_gigabytes_is_not_begun(bases):
    settings = settings_of(plan := plan_case("head", bases))
    descent, split = replace(settings.descent, batch=4000), RowSplit(4000, 8000, 1)
    wide = replace(settings, model=replace(settings.model, outputs=10_000), descent=descent)
    matrix = [own[:1].repeat(split.total, axis=0) for own in rows_of(plan)]
    steps = StepSchedule(descent, split, tests_base=False).steps
    forged = forge(plan, wide, matrix, rows=split, steps=steps, part_steps=1)
    assert next(run_states(forged)).failure is FailureCause.TOO_LARGE


def test_a_recipe_must_have_the_steps_of_its_settings_and_the_base_of_its_work(bases):
    settings = settings_of(plan := plan_case("texts", bases))
    other = replace(settings.model, base=replace(settings.model.base, id=bytes(32)))
    for forged in (forge(plan, steps=2), forge(plan, replace(settings, model=other))):
        assert last_state(forged).failure is FailureCause.RECIPE


@pytest.mark.parametrize("case", ["numbers", "texts", "chats"])
def test_any_cells_give_a_model(case, bases):
    x, labels = rows_of(plan := plan_case(case, bases, epochs=1))
    noise = np.random.default_rng(0).integers(-(2**31), 2**31, x.shape, np.int32)
    for cells in (noise, np.zeros_like(x)):
        assert last_state(forge(plan, matrix=(cells, labels))).result


@pytest.mark.parametrize("case", ["classes", "chats"])
def test_a_damaged_checkpoint_ends_with_a_cause(case, bases):
    plan = forge(plan_case(case, bases), part_steps=1)
    good = (state := next(run_states(plan))).checkpoint
    ones = b"\xff" * 16
    for bad in (b"", good + b"0", ones + good[16:], good[:16] + ones + good[32:]):
        before = schema.encode(replace(state, checkpoint=bad))
        after = run_part(plan.trials[0].work, 1, before, plan.blobs.__getitem__)
        assert read_state(after.state).failure is FailureCause.STATE


def test_a_long_step_can_be_stopped_and_leaves_no_state(bases):
    plan, asked, steps = plan_case("chats", bases), iter([False]), []
    with (
        dropping_when(lambda: next(asked, True)),
        pytest.raises(Unavailable, match="training_too_slow"),
    ):
        last_state(plan, on_step=lambda *step: steps.append(step))
    assert not steps


@pytest.mark.parametrize(
    "options", [{"hidden": (3000, 3000)}, {"hidden": (60_000,), "batch": 800, "rows": 1000}]
)
def test_what_is_too_large_is_refused_by_planning(options, bases):
    with pytest.raises(Invalid) as caught:
        plan_case("classes", bases, **options)
    assert caught.value.code == "training_too_large"


@pytest.mark.parametrize("case", ["numbers", "texts"])
def test_a_search_varies_only_what_the_user_left_open(case, bases):
    plan = plan_case(case, bases, search=6, epochs=1)
    described = [describe_settings(trial.recipe) for trial in plan.trials]
    assert {settings["epochs"] for settings in described} == {"1"}
    assert len({last_state(plan, trial=n).result.validation_loss for n in range(6)}) == 6


@pytest.mark.parametrize("case", ["classes", "chats"])
def test_memory_stays_flat_at_ten_times_the_steps(case, bases):
    peaks = []
    for epochs in (1, 1, 10):  # The first loads the base.
        plan = plan_case(case, bases, epochs=epochs, batch=16)
        tracemalloc.start()
        try:
            with using_threads(1):
                last_state(plan)
            peaks.append(tracemalloc.get_traced_memory()[1])
        finally:
            tracemalloc.stop()
    assert peaks[2] < peaks[1] + (1 << 20)
