"""Rows that would get a wrong result in silence, or an error that they do not deserve."""

import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import numpy as np
import onnx
import pandas as pd
import pytest
from skl2onnx import to_onnx
from sklearn.compose import make_column_transformer
from sklearn.feature_extraction.text import CountVectorizer
from sklearn.impute import SimpleImputer
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import OneHotEncoder, OrdinalEncoder

from compute.answers.api import (
    ModelUse,
    OpenedModel,
    check_model_file,
    open_model,
    recognize_format,
)
from compute.answers.skills import ReadQuestion
from compute.batch.api import RequestReader, choose_model
from compute.engines import FormatEntry
from compute.sdk.batches import open_batch
from p2p_aios import jobs
from p2p_aios.errors import Invalid
from p2p_aios.types.answers import ModelQuestion
from tests.cli.conftest import home as home
from tests.cli.conftest import run as run
from tests.onnx_models.applying import CLASSIFIER, predict, refusal, save, table
from tests.onnx_models.applying import aios as aios
from tests.onnx_models.applying import here as here
from tests.toy.plugins import installed

PAIR = "(float[N] a, float[N] b) => (float[N] y) {y = Sub(a, b)}"
PICKLES = FormatEntry(f"{__name__}:Pickles", ())


class Pickles:
    recognizes = staticmethod(lambda name: name.endswith(".pkl"))
    check_name = OpenedModel.check_name


@pytest.mark.parametrize("imputes", [False, True])
@pytest.mark.parametrize(
    "encoder",
    [
        OneHotEncoder(handle_unknown="ignore"),
        OrdinalEncoder(handle_unknown="use_encoded_value", unknown_value=-1),
    ],
    ids=["one_hot", "ordinal"],
)
def test_an_unknown_category_gets_a_note(encoder, imputes):
    frame = pd.DataFrame({"city": ["Oslo", "Pune"], "plan": [" free", " team"]}, dtype=object)
    frame["zone"] = [1, 2]
    imputers = [SimpleImputer(missing_values="", strategy="most_frequent")] * imputes
    texts = make_pipeline(*imputers, encoder), ["plan", "city"]
    model = make_column_transformer(texts, (encoder, ["zone"]), sparse_threshold=0).fit(frame)
    onnx.save(to_onnx(model, frame[:1]), "model.onnx")
    lines = "Oslo, free,1", " Pune, team,2", "Rome,team,x", "oslo,team,1", ",free,3"
    out = pd.DataFrame(predict(table("city,plan,zone", *lines), notes=(notes := [])))
    np.testing.assert_equal(out.iloc[:2, :-1].to_numpy(), model.transform(frame))
    why = "are none of the model's categories; are they rare, or spelled in another way?"
    assert notes[-2:] == [
        f"{2 - imputes} of 4 values of 'city' {why} (first in row 4)",
        f"1 of 4 values of 'zone' {why} (first in row 5)",
    ]
    assert "plan" not in str(notes)


def test_tables_and_agents_read_names_gaps_and_blanks_as_the_training_did():
    source = table("City (home),2nd", "Oslo ,True", ",False", "NA,True", "Pune,False")
    frame = pd.read_csv(source, dtype={"City (home)": object}).astype({"2nd": "float32"})
    frame.columns = ["City__home_", "_2nd"]  # as skl2onnx spells them up to version 1.20
    encoder = OneHotEncoder(handle_unknown="ignore", sparse_output=False), ["City__home_"]
    model = make_column_transformer(encoder, remainder="passthrough").fit(frame)
    onnx.save(to_onnx(model, frame[:1]), "model.onnx")
    out = pd.DataFrame(predict(source, notes=(notes := [])))
    np.testing.assert_equal(out.iloc[:, :-1].to_numpy(), model.transform(frame))
    assert notes == []

    (skill,) = open_model("model.onnx", ModelUse()).list_skills()
    cases = ("Oslo", "True"), (None, False), ("NA", 1), (" Pune", 0), ("Rome", "")
    rows = [skill.read({"City__home_": city, "_2nd": flag}) for city, flag in cases]
    answers = skill.answer([ReadQuestion(ModelQuestion(skill.skill, b"{}"), row) for row in rows])
    assert [it["unknown_values"] for it in answers] == [[], [], [], [], ["City__home_"]]
    outputs = [np.ravel(*it["outputs"].values()) for it in answers[:4]]
    np.testing.assert_equal(outputs, model.transform(frame))
    with pytest.raises(Invalid, match=r"City__home_.*_2nd"):
        skill.read({})


def test_categories_that_differ_only_in_blanks_get_a_note():
    frame = pd.DataFrame({"city": ["Oslo", "Oslo ", "Pune"]}, dtype=object)
    onnx.save(to_onnx(OneHotEncoder().fit(frame), frame[:1]), "model.onnx")
    predict(table("city", "Pune", "Oslo "), notes=(notes := []))
    assert "1 of 2 values of 'city' are taken for one category" in notes[0]


def test_a_number_beyond_float32_and_logits_without_classes_get_notes():
    save("(float[N] a) => (float[N] logits) {logits = Neg(a)}")
    predict(table("a", "1", "1e39"), notes=(notes := []))
    assert "id2label" in notes[0]
    assert "1 of 2 values of 'a' are infinite" in notes[1]


def test_an_answer_with_one_find_is_still_a_list():
    save("(float[3] x) => (float[N] y) {found = Cast<to = 9>(x) y = Compress(x, found)}")
    answers = open_model("model.onnx", ModelUse()).answer([{"x": [0, 5, 0]}, {"x": [4, 5, 0]}])
    assert answers == [{"outputs": {"y": [5]}}, {"outputs": {"y": [4, 5]}}]


def test_a_gap_among_numbers_gets_a_note_and_keeps_its_row():
    save("(float[N] a) => (float[N] y) {y = Neg(a)}")
    out = predict(table("a", "1", "", "3"), notes=(notes := []))
    np.testing.assert_equal(out["prediction"], [-1, np.nan, -3])
    assert notes == ["1 of 3 values of 'a' are missing, and the model gets NaN (first in row 2)"]


def test_the_export_of_aios_reads_and_warns_as_its_folder():
    lines = [f"{n},{n % 7} kg,{'Oslo' if n % 2 else 'Pune'},{n % 3 > 0}" for n in range(20, 80)] * 3
    header = "age,weight,city,sick"
    jobs.train(table(header, *lines), label="sick", model="linear", local=True, out="model")
    source = table(header, "9000,2 kg,OSLO,", "old,1 kg,Lima,", "30,,Rome,", "?,3 lb,NA,", "?,3,,")
    ours = predict(source, "model/model.onnx", own_notes := [])
    theirs = predict(source, "model", notes := [])
    pd.testing.assert_frame_equal(pd.DataFrame(ours), pd.DataFrame(theirs), atol=1e-3)
    assert own_notes == notes != []


@pytest.mark.parametrize("label", ["late", "wait"])
def test_the_export_of_aios_keeps_the_types_of_its_folder(label):
    hours = pd.to_timedelta(np.arange(200) % 50, unit="h")
    frame = pd.DataFrame({"stay": hours.astype("timedelta64[ns]")})
    frame[label] = hours > "1 day" if label == "late" else 2 * hours
    jobs.train(frame, label=label, model="linear", local=True, out="model")
    new = pd.DataFrame({"stay": hours[[3, 45]].astype("timedelta64[s]")})
    models = "model/model.onnx", "model"
    ours, theirs = (jobs.predict(new, model=it, local=True).prediction for it in models)
    assert ours.dtype == theirs.dtype
    if label == "late":
        assert ours.tolist() == [False, True]
    else:
        assert abs(ours - theirs).max() < pd.Timedelta("1 min")


def test_durations_are_refused_except_in_the_batches_of_earlier_readers(aios):
    save(PAIR)
    pd.DataFrame({"a": np.array([2], "timedelta64[ms]"), "b": 0}).to_parquet("rows.parquet")
    assert refusal("rows.parquet").startswith("cell_unfit: 'a' has durations")
    assert "total_seconds" in aios("model predict model.onnx rows.parquet", 1).err
    third = replace(choose_model("predict", "model.onnx"), request_reader=RequestReader.THIRD)
    with open_batch("predict", "rows.parquet", "model.onnx", "old.csv", chosen=third) as batch:
        batch.run_here()
    assert pd.read_csv("old.csv").prediction.tolist() == [2]
    assert any("as numbers of ms" in note for note in batch.notes)
    aios("verify job old.csv")


@pytest.mark.parametrize(
    ("header", "columns", "has_note"),
    [
        ("a,b,a_1", (), False),
        ("a,b,c", ("b", "a"), False),
        ("a_1,b,c", (), True),
        ("u,v,w", ("u", "v"), True),
    ],
)
def test_an_input_gets_the_column_with_its_name_or_a_note(header, columns, has_note):
    save(PAIR)
    out = predict(table(header, "5,3,100"), notes=(notes := []), columns=columns)
    assert (out["prediction"], bool(notes)) == ([2], has_note)


def test_gaps_in_the_first_rows_do_not_refuse_the_others():
    save(CLASSIFIER)
    lines = [f"{n},{n if n >= 60 else ''}" for n in range(100)]
    assert predict(table("X_0,X_1", *lines))["error"].count(None) == 40


def test_a_crowd_fits_under_the_ceiling_of_empty_scenes():
    save("""(float[N,300,4] boxes, float[N,1,300] scores) => (int64[K,3] kept)
        <int64[1] most = {300}, float[1] half = {0.5}>
        {kept = NonMaxSuppression(boxes, scores, most, half, half)}""")
    scores = np.zeros((100, 1, 300))
    scores[97] = 1
    boxes = np.arange(300)[:, None] + [0, 0, 1, 1]
    np.savez("rows.npz", boxes=np.tile(boxes, (100, 1, 1)), scores=scores)
    assert len(predict("rows.npz")["kept"][97]) == 300


def test_many_short_words_fit_under_the_ceiling_of_longer_texts():
    model = CountVectorizer(ngram_range=(1, 2)).fit(["to be or not"])
    graph = to_onnx(model, np.array([["to"]]), options={"locale": "C"})
    onnx.save(graph, "model.onnx")
    lines = ["to " + "x" * 1800] * 100
    lines[97] = "to be " * 299
    assert not any(predict(table("text", *lines))["error"])


def test_the_format_of_another_package_gets_its_pickles(tmp_path):
    Path("model.pkl").touch()
    with installed(tmp_path, f"[aios.formats]\npickles = {__name__}:PICKLES"):
        assert recognize_format("model.pkl") == "pickles"
        check_model_file("model.pkl")


def test_recognizing_a_name_imports_neither_batches_nor_the_executor():
    code = "import sys, compute.formats.onnx.model; print(*sys.modules)"
    modules = subprocess.check_output([sys.executable, "-c", code], text=True).split()
    assert not {"compute.batch.api", "compute.exact.graph.calls", "numba"} & {*modules}
