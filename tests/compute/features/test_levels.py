"""Features keep different cells apart, and say what they take for one value or for granted."""

import json
import random
from dataclasses import replace

import numpy as np
import onnxruntime
import pandas as pd
import pyarrow as pa
import pytest
import trio

from compute.batch.api import (
    ReadingOptions,
    RequestReader,
    choose_model,
    read_rows,
)
from compute.contributor.data.origin import DataOrigin
from compute.contributor.data.own_rows import open_rows
from compute.contributor.data.tables import TableUse
from compute.export.api import load_model
from compute.export.scoring import score_table
from compute.features import api as features
from compute.features.document import AmountNotation, DateFeature, DateNotation, NumberFeature
from compute.planning.request import TaskRequest
from compute.planning.steps import plan_request
from compute.planning.wishes import TaskWishes
from compute.sdk.batches import open_batch
from compute.sdk.retraining import verify_training
from compute.sdk.standards import GateLimits, draft_standard
from compute.sdk.trainings import FitOptions, open_training
from compute.verify.batch import verify_job
from p2p_aios.errors import Invalid
from p2p_aios.tables.options import DEFAULT_OPTIONS, TableOptions
from p2p_aios.tables.reader import TablePurpose, load_table
from p2p_aios.types.batches import BatchTask
from tests.tables.test_distinct_values import ROWS, TRUST, VALUES, draw_columns, write_table
from tests.tables.test_readstat import write

SECTIONS = {"section": ["1.1", "1.10", "1.2"] * 60, "dx": ["250.1", "250.10", "V01"] * 60}


def fit(path, label, options=DEFAULT_OPTIONS, **purpose):
    loaded, choices = (
        load_table(path, options, TablePurpose(label=label, **purpose)),
        features.FitChoices(),
    )
    return loaded, features.choose_features(features.summarize(loaded.table), label, choices)


def train(folder, columns, label):
    path = write_table(folder / "train.csv", columns)
    with open_training(path, folder / "model", FitOptions(label, model="linear")) as training:
        training.run_here()
    return load_model(folder / "model")


def run_batch(folder, path):
    with open_batch(BatchTask.PREDICT, path, folder / "model", folder / "out.csv") as batch:
        batch.run_here()
    assert not trio.run(verify_job, None, folder / "out.csv").differences
    return pd.read_csv(folder / "out.csv", dtype=str)["prediction"].tolist(), batch.notes


@pytest.mark.parametrize("text", [(), ("x", "y")])
@pytest.mark.parametrize(("seed", "kind"), [*enumerate(VALUES)])
def test_the_number_of_values_stays_or_a_note_says_why_not(tmp_path, seed, kind, text):
    cells = draw_columns(seed)[kind] * 5
    label = ["a", "b"] * 150 if kind in ("moment", "fraction") and not text else cells
    noise = random.Random(seed).choices(range(9), k=5 * ROWS)
    path = write_table(tmp_path / "t.csv", {"x": cells, "y": label, "z": noise})
    loaded, fitted = fit(path, "y", TableOptions(text=text))
    document = replace(fitted.document, features=fitted.document.features[:1])
    rows = features.transform_labelled(document, loaded.table)
    inputs = features.transform(document, loaded.table)
    losses = [n for n in (*loaded.notes, *fitted.notes) if " one" in n or "as missing" in n]
    for name, values, written in ("x", inputs, cells), ("y", rows.y, label):
        is_told = name in fitted.left_out or any(f"'{name}'" in note for note in losses)
        assert is_told or len(np.unique(values, axis=0)) == len({*written}), name


def test_three_sections_through_training_prediction_scoring_and_onnx(tmp_path):
    noise = np.random.default_rng(0).normal(size=180).round(2)
    model = train(tmp_path, SECTIONS | {"z": noise}, "section")
    assert model.classes.tolist() == ["1.1", "1.10", "1.2"]
    assert model.with_decision("1.10").features.decision.positive == "1.10"
    assert not verify_training(tmp_path / "model", tmp_path / "train.csv").differences
    # By itself, this file has only numbers.
    new = write_table(tmp_path / "new.csv", {"dx": ["250.10"], "z": [0], "section": ["1.10"]})
    assert model.predict(new).tolist() == run_batch(tmp_path, new)[0] == ["1.10"]
    assert score_table(model, new).score.correct == 1
    graph = onnxruntime.InferenceSession(tmp_path / "model/model.onnx")
    inputs = {"dx": np.array(SECTIONS["dx"], object), "z": noise}
    assert graph.run(None, inputs)[0].tolist() == SECTIONS["section"]
    with pytest.raises(Invalid, match=r"cell_unfit.*stored as text"):
        model.predict(pd.read_csv(new))


def test_a_standard_tells_of_classes_that_it_merges_despite_text():
    rows, told = SECTIONS | {"sex": ["f", "m"] * 90}, []
    options = {"positive": "1.2", "reading": TableOptions(text=("section",))}
    draft_standard("s", rows, "section", ["sex"], GateLimits(), on_warning=told.append, **options)
    assert "'1.1', '1.10' count as one value" in told[0]


def test_only_literal_levels_need_version_3(tmp_path):
    path = write_table(tmp_path / "t.csv", SECTIONS)
    old, new = (fit(path, "section", keeps_apart=own)[1].document for own in (False, True))
    assert (old.version, old.label.classes) == (1, ("1.1", "1.2"))
    assert json.loads(features.format_features(new))["version"] == 3
    assert features.decode_features(features.encode_features(new), learning=5) == new
    with pytest.raises(Invalid, match=r"features_too_new.*version 5"):
        features.decode_features(features.encode_features(new), learning=4)


@pytest.mark.parametrize("is_strict", [False, True])
def test_a_contributor_reads_codes_as_the_task_does(tmp_path, is_strict):
    document = fit(write_table(tmp_path / "t.csv", SECTIONS), "section")[1].document
    (own := tmp_path / "own.csv").write_text("section,dx\n1.10,250.10\n1.2,250.1\n")
    rows = trio.run(open_rows, DataOrigin(own, TableUse(), ""), None)
    data = rows._holding.apply(document, is_strict, is_strict).data
    assert (data.y.tolist(), data.x.argmax(axis=1).tolist()) == ([1, 2], [1, 0])


@pytest.mark.parametrize(
    ("classes", "note"),
    [(("A", "a", "b"), "'A', 'a' count as one"), (("AP", "EU", "NA"), "'NA' counts as missing")],
)
def test_a_note_names_the_option_that_keeps_classes(tmp_path, classes, note):
    path = write_table(tmp_path / "t.csv", {"y": classes * 9, "x": [1, 5, 7] * 9})
    (told,) = fit(path, "y")[1].notes
    assert note in told
    assert told.endswith("--text y")
    loaded, fitted = fit(path, "y", TableOptions(text=("y",)))
    assert fitted.document.label.classes == classes
    assert features.transform_labelled(fitted.document, loaded.table).y.tolist() == [0, 1, 2] * 9


@pytest.mark.parametrize(("keeps_apart", "levels"), [(False, 3), (True, 7)])
def test_a_model_reads_shared_labels_as_it_has_learned_them(tmp_path, keeps_apart, levels):
    columns = {"trust": [*TRUST] * 10, "y": [0, 1] * 35}
    path = write(tmp_path / "t.sav", columns, variable_value_labels={"trust": TRUST})
    loaded, fitted = fit(path, "y", keeps_apart=keeps_apart)
    assert len(fitted.document.features[0].categories) == levels
    assert (
        load_table(path, purpose=features.inputs_of(fitted.document).purpose).table == loaded.table
    )


@pytest.mark.parametrize(
    ("notation", "cells", "is_told"),
    [
        (DateNotation(day_first=True), ["12/01/2022", "2022-01-30", "soon"], True),
        (DateNotation(day_first=False), ["12/01/2022"], True),
        (DateNotation(day_first=True), ["12/01/2022", "13/01/2022"], False),
        (DateNotation(day_first=True), ["01/01/2022", "12.01.2022"], False),
        (AmountNotation(","), ["1,234", "7"], True),
        (AmountNotation(".", "EUR"), ["1.234 €"], True),
        (AmountNotation(","), ["1,234", "1,5"], False),
    ],
)
def test_a_stored_notation_is_told_if_no_part_settles_it(notation, cells, is_told):
    is_date, scaling = isinstance(notation, DateNotation), ("x", "0", "1", False)
    use = DateFeature(*scaling, (), notation) if is_date else NumberFeature(*scaling, notation)
    doubts = features.NotationDoubts(replace(features.numbered_features(1, 2), features=(use,)))
    for cell in cells:
        doubts.add(pa.table({"x": [cell]}))
    assert bool(doubts.describe()) == is_told


def test_predictions_scores_and_batches_tell_the_stored_order_of_dates(tmp_path):
    days = pd.date_range("2022-01-01", periods=120, freq="3D").strftime("%d/%m/%Y")
    model = train(tmp_path, {"sold": days, "price": np.arange(120) * 1.5}, "price")
    (new := tmp_path / "new.csv").write_text("sold,price\n,-\n12/01/2022,5.5\n01/12/2022,160.5\n")
    told = []
    (rows,) = model.predict_batches(new, on_warning=told.append)
    predicted, batch_notes = run_batch(tmp_path, new)
    assert len(rows.values) == len(predicted) == 2
    for notes in told, score_table(model, new).notes, batch_notes:
        assert any("01/02 is 1 February: say --day-first" in note for note in notes)


def test_a_task_reads_the_codes_of_all_tables_alike(tmp_path):
    whole = write_table(tmp_path / "a.csv", SECTIONS)
    part = write_table(tmp_path / "b.csv", {name: [own[1]] * 30 for name, own in SECTIONS.items()})
    _, rows = plan_request(TaskRequest([whole, part], "section", TaskWishes()), lambda _: None)
    assert rows.parts[1].table.to_pylist()[0] == {"section": "1.10", "dx": "250.10"}


def test_a_new_batch_keeps_long_identifiers_and_an_earlier_one_its_rows(tmp_path):
    train(tmp_path, {"x": [0, 1, 5] * 30, "y": ["a", "a", "b"] * 30}, "y")
    path = write_table(tmp_path / "new.jsonl", {"id": [10**30, 10**30 + 1], "x": [0, 5]})
    chosen, options = (
        choose_model("predict", tmp_path / "model"),
        ReadingOptions(keep=("id",)),
    )
    for reader in RequestReader:
        last = 1e30 if reader is RequestReader.FIRST else str(10**30 + 1)
        *_, row = read_rows(path, replace(chosen, request_reader=reader), options)
        assert row.kept[0].as_py() == last
