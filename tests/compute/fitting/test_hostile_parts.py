"""What follows from a stranger's blobs gives a last state. What depends on the machine raises."""

import random
from contextlib import ExitStack
from dataclasses import replace
from functools import cache

import numpy as np
import pytest

from compute.exact.tabular import InputColumn
from compute.fitting import matrices, parts
from compute.fitting.api import (
    FailureCause,
    LearnerKind,
    LossPoint,
    RowSplit,
    hash_data,
    read_state,
    run_part,
)
from compute.fitting.matrices import read_matrix, write_matrix
from compute.fitting.tabular.rows import TableHeader
from compute.fitting.tabular.trees import ForestSettings
from compute.models.overtime import dropping_when
from p2p_aios.codec import cbor, schema
from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.types.trainings import TrainingWork
from tests.compute.exact.kernel_cases import on_x86, switched
from tests.compute.fitting.small_tables import plan_houses

MUTATIONS = 12


@cache
def honest(model="trees"):
    """The recipe, with four steps in a part, and the inputs."""
    plan = plan_houses("grade", 200, model=model)
    (trial,) = plan.trials
    return replace(trial.recipe, part_steps=4), [plan.blobs[cid] for cid in trial.work.inputs]


def order(recipe, inputs):
    cids = tuple(map(cid_of, inputs))
    blob = schema.encode(replace(recipe, data=hash_data(recipe.features, cids)))
    blobs = {cid_of(own): own for own in (blob, *inputs)}
    return TrainingWork(cid_of(blob), cids, recipe.parts), blobs.__getitem__


def calculate(work, load, before=None):
    part = run_part(work, int(before is not None), before, load)
    state = read_state(part.state)
    assert part.is_last == state.is_last
    return state


def mutate(blob, chance):
    changed = bytearray(blob)
    for _ in range(chance.choice([1, 2, 20])):
        changed[chance.randrange(len(blob))] = chance.choice([0, 1, 127, 128, 255])
    return bytes(changed)


@pytest.mark.parametrize(
    ("changes", "cause"),
    [
        ({"settings": b"\xff"}, FailureCause.RECIPE),
        ({"steps": 1000}, FailureCause.RECIPE),
        ({"learner": LearnerKind.LORA}, FailureCause.RECIPE),
        ({"learner": LearnerKind.LINEAR}, FailureCause.RECIPE),
        ({"label_scale": "1e999999999"}, FailureCause.RECIPE),
        ({"rows": RowSplit(180, 20, 0)}, FailureCause.RECIPE),
        ({"rows": RowSplit(2**32, 20, 20)}, FailureCause.ROWS),
        (
            {"settings": schema.encode(ForestSettings(8, 200, 60, 25, 10)), "steps": 208},
            FailureCause.TOO_LARGE,
        ),
    ],
)
def test_a_hostile_recipe_ends_the_training(changes, cause):
    recipe, inputs = honest()
    assert calculate(*order(replace(recipe, **changes), inputs)).failure is cause


def test_the_work_must_fit_its_recipe_and_the_limit(monkeypatch):
    work, load = order(*honest())
    for changes in ({"parts": 1}, {"inputs": work.inputs[:1]}, {"recipe": work.inputs[1]}):
        assert calculate(replace(work, **changes), load).failure is FailureCause.RECIPE
    monkeypatch.setattr(parts, "PART_MS_MAX", 1)
    assert calculate(work, load).failure is FailureCause.TOO_LARGE


def test_hostile_rows_end_the_training():
    recipe, (head, matrix) = honest()
    header, (x, labels) = schema.decode(TableHeader, head), read_matrix([matrix])
    headers = (
        replace(header, outputs=2),
        replace(header, columns=(InputColumn(1 << 40),) * 4),
        replace(header, cuts=(bytes(8),) * 4),
        replace(header, folds=b"\xff" * 180),
    )
    matrixes = (
        [],
        [matrix[:-1]],
        [matrix, b"0"],
        write_matrix(x - 1, labels),
        write_matrix(x, -labels),
    )
    cases = [[schema.encode(own), matrix] for own in headers] + [[head, *own] for own in matrixes]
    assert {calculate(*order(recipe, inputs)).failure for inputs in cases} == {FailureCause.ROWS}
    assert calculate(*order(recipe, [head, b"\xff" * 8])).failure is FailureCause.TOO_LARGE


@pytest.mark.parametrize("model", ["trees", "linear"])
def test_a_hostile_state_ends_the_training(model):
    work, load = order(*honest(model))
    state = calculate(work, load)
    assert calculate(work, load, schema.encode(state)).failure is None
    for changes in (
        {"steps": 8},
        {"recipe": work.inputs[0]},
        {"failure": FailureCause.DIVERGED},
        {"checkpoint": state.checkpoint[:-1]},
        {"checkpoint": state.checkpoint + b"0"},
        {"curve": (LossPoint(1, 1, 0),) * 256},
        {"curve": (LossPoint(1, 1, 2**63 - 1),)},
    ):
        before = schema.encode(replace(state, **changes))
        assert calculate(work, load, before).failure is FailureCause.STATE


@pytest.mark.parametrize("model", ["trees", "linear"])
def test_changed_bytes_always_give_a_state(model):
    (recipe, inputs), chance, causes = honest(model), random.Random(0), set()
    work, load = order(recipe, inputs)
    state = calculate(work, load)
    for number in range(MUTATIONS):
        before = replace(state, checkpoint=mutate(state.checkpoint, chance))
        causes.add(calculate(work, load, schema.encode(before)).failure)
        changed = list(inputs)
        changed[number % 2] = mutate(inputs[number % 2], chance)
        causes.add(calculate(*order(recipe, changed)).failure)
    assert causes >= {None, FailureCause.ROWS}


def test_a_state_of_countless_values_is_not_built():
    with pytest.raises(Invalid, match="too_large"):
        read_state(cbor.encode_array([b"\x80"] * 200_000))


def test_faults_of_the_machine_give_no_state():
    work, load = order(*honest())
    with pytest.raises(Unavailable, match="blob_unavailable"):
        calculate(work, lambda cid: load(cid)[:-1])
    with pytest.raises(Unavailable, match="training_too_slow"), dropping_when(lambda: True):
        calculate(work, load)
    newer = cbor.encode([2, "anything"])
    with pytest.raises(Unavailable, match="training_too_new"):
        calculate(replace(work, recipe=cid_of(newer)), lambda _: newer)


@on_x86
@pytest.mark.parametrize("model", ["trees", "linear"])
def test_another_mode_of_the_processor_gives_no_state(model):
    work, load = order(*honest(model))
    with switched("up"), pytest.raises(Unavailable, match="arithmetic_differs"):
        calculate(work, load)
    with ExitStack() as later, pytest.raises(Unavailable, match="arithmetic_differs"):
        run_part(work, 0, None, load, on_step=lambda *_: later.enter_context(switched("ftz")))


def test_a_matrix_keeps_its_values_in_few_bytes(monkeypatch):
    monkeypatch.setattr(matrices, "PIECE_BYTES", 10_000)
    labels = np.arange(2000) - 2**31
    x = (labels[:, None] % np.array([1, 2000, 257] + [256] * 30) * -9999).astype(np.int32)
    blobs = write_matrix(x, labels)
    assert 10_000 < sum(map(len, blobs)) < x.nbytes / 2
    np.testing.assert_equal(read_matrix(blobs), (x, labels))
