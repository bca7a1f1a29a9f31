"""From a table and options to a plan, or to an error before anything is paid."""

import numpy as np
import pyarrow as pa
import pytest
from pyarrow import csv, parquet

from compute.fitting import matrices
from compute.fitting.api import FitOptions, LearnerKind
from compute.planning.training_job import plan_training, trials
from compute.planning.training_job.held_back import shuffle_rows
from p2p_aios.codec import schema
from p2p_aios.errors import Invalid
from tests.compute.fitting.small_tables import houses, plan_houses

NOTES = [f"a {'fine' if row % 2 else 'poor'} view of hill {row}" for row in range(300)]


def plan_changed(columns, label="price", **options):
    return plan_training(houses().to_pydict() | columns, FitOptions(label, **options))


def test_the_same_table_saved_otherwise_gives_the_same_work(tmp_path):
    table, plan = houses(), plan_houses()
    turned = table.take(np.arange(300)[::-1]).select(table.column_names[::-1])
    csv.write_csv(turned, tmp_path / "a.csv", csv.WriteOptions(delimiter=";"))
    parquet.write_table(table, tmp_path / "input")
    stored = schema.from_json(FitOptions, schema.to_json(plan.options))
    for name in ("a.csv", "input"):
        assert plan_training(tmp_path / name, stored).trials == plan.trials
    assert plan_changed({"price": [1, *table["price"].to_pylist()[1:]]}).data != plan.data
    assert plan_houses(seed=1).data != plan.data


def test_only_the_columns_of_the_model_leave_the_machine():
    plan = plan_houses(ignore=("Age",))
    bare = plan_training(houses().drop_columns(["email", "age"]), FitOptions("price"))
    assert plan.blobs == bare.blobs
    assert not any(b"town" in blob for blob in plan.blobs.values())


def test_a_search_begins_with_the_default_and_repeats_nothing():
    plan = plan_houses(search=64)
    assert plan.trials[:1] == plan_houses().trials
    assert plan.trials[:5] == plan_houses(search=5).trials
    assert len({trial.recipe.settings for trial in plan.trials}) == 64
    assert len({trial.work.inputs for trial in plan.trials}) == 1


def test_copies_stay_together_and_each_class_is_learned():
    cases = np.concatenate([np.arange(400), np.arange(200), np.full(300, 7)])
    labels = np.where(cases == 399, 2, cases % 10 == 0).astype(np.int64)
    for seed in range(10):
        rows = shuffle_rows(cases.astype(np.int32)[:, None], labels, True, seed, print)
        train, validation, test = np.split(cases[rows.order], [rows.split.train, -rows.split.test])
        assert sum(len({*part}) for part in (train, validation, test)) == 400
        assert {7, 399} <= {*train}
        assert len({*test[test % 10 == 0]}) == 4


def test_few_different_inputs_are_divided_with_a_warning():
    table = {"deck": ["a", "b", "c"] * 40, "saved": [0, 1] * 60}
    plan = plan_training(table, FitOptions("saved"))
    assert plan.trials[0].recipe.rows.test == 12
    assert "12 of 12 test rows equal" in plan.warnings[0]


@pytest.mark.parametrize("model", ["trees", "mlp"])
def test_leaks_and_missing_labels_are_told(model):
    prices = houses()["price"].to_numpy()
    columns = {"tax": prices * 0.07, "price": pa.array(prices, mask=np.arange(300) < 10)}
    told = "\n".join(plan_changed(columns, model=model).warnings)
    assert "without a label are left out: 10" in told
    assert told.count("gives away") == told.count("tax") == 1


def test_the_table_chooses_the_model():
    def learner(plan):
        return plan.trials[0].recipe.learner

    mixed = plan_changed({"note": NOTES})
    assert learner(mixed) is LearnerKind.TREES
    assert "'note' is free text" in mixed.warnings[0]
    pixels = {f"pixel{n}": np.arange(300) * (n + 3) % 251 for n in range(32)}
    for plan in (
        plan_changed({"note": NOTES}, text="note"),
        plan_changed({"price": [f"kind {row % 40}" for row in range(300)]}),
        plan_houses(epochs=1),
        plan_training({"note": NOTES, "y": [0, 1] * 150}, FitOptions("y")),
        plan_training(pixels | {"y": [0, 1] * 150}, FitOptions("y")),
    ):
        assert learner(plan) is LearnerKind.MLP


@pytest.mark.parametrize(
    ("columns", "options", "error"),
    [
        ({}, {"label": "prize"}, "unknown_column"),
        ({}, {"ignore": ("floor",)}, "unknown_column"),
        ({"price": [None] * 300}, {}, "label_unfit"),
        ({"price": ["same"] * 300}, {}, "label_unfit"),
        ({}, {"label": "email"}, "label_unfit.*identifier"),
        ({"id": [*range(300)]}, {"label": "id"}, "label_unfit.*identifier"),
        ({"price": [1.5, 2.5, 4, np.inf] * 75}, {}, "cell_unfit.*row 4.*price"),
        ({"area": [1.5, -np.inf, 3] * 100}, {}, "cell_unfit.*row 2.*area"),
        ({"price": [1, 2] * 5 + [None] * 290}, {}, "too_few_rows"),
        ({"price": [f"k{n % 40}" for n in range(300)]}, {"model": "trees"}, "must be mlp"),
        ({}, {"label": None}, "--label"),
        ({}, {"ignore": ("price",)}, "--ignore"),
        ({}, {"model": "forest"}, "--model"),
        ({}, {"model": "lora"}, "needs --base"),
        ({}, {"lora_rank": 4}, "--lora-rank needs --base"),
        ({}, {"model": "trees", "epochs": 3}, "--epochs does not fit"),
        ({}, {"model": "linear", "search": 2}, "--search"),
        ({}, {"search": 65}, "--search"),
        ({}, {"epochs": 0}, "--epochs"),
        ({}, {"rate": "nan"}, "--rate"),
        ({}, {"text": "price"}, "--text"),
        ({}, {"hidden": (3000, 3000)}, "too_large"),
    ],
)
def test_bad_rows_and_options_are_refused(columns, options, error):
    with pytest.raises(Invalid, match=error):
        plan_changed(columns, **options)


@pytest.mark.parametrize(
    ("module", "limit", "error"),
    [
        (matrices, "CELLS_MAX", "too_many_rows.*at most 250 rows"),
        (trials, "ROWS_BYTES_MAX", "too_many_rows"),
        (trials, "CHECKPOINT_BYTES_MAX", "training_too_large"),
    ],
)
def test_the_limits_hold_when_planning(module, limit, error, monkeypatch):
    monkeypatch.setattr(module, limit, 1000)
    with pytest.raises(Invalid, match=error):
        plan_houses()
