"""Durations, periods, zones and the types of labels, in models and in learning tasks."""

import datetime as dt
import subprocess
from dataclasses import replace
from decimal import Decimal
from functools import partial
from pathlib import Path

import numpy as np
import pandas as pd
import pyarrow as pa
import pytest
import trio

from compute.batch.api import RequestReader, choose_model
from compute.contributor.data.row_names import name_rows
from compute.export.model import load_model
from compute.features.api import decode_features, transform
from compute.features.document import ColumnType, TypedColumn
from compute.planning.parts import write_rows
from compute.planning.request import TaskRequest
from compute.planning.steps import fit_sample, plan_request
from compute.planning.training_job import plan_training
from compute.planning.wishes import TaskWishes
from compute.sdk.batches import open_batch
from compute.sdk.learning import draft_task
from compute.sdk.trainings import FitOptions, open_training
from p2p_aios import jobs
from p2p_aios.codec.cid import matches
from p2p_aios.errors import Invalid
from p2p_aios.system.children import PYTHON
from p2p_aios.tables.options import DEFAULT_OPTIONS
from tests.compute.contributor.test_own_rows import hold
from tests.live.aios_here import AiosHere

HERE = {"local": True, "quiet": True}
HOURS = np.random.default_rng(0).integers(1, 200, 200)
LATE = np.where(HOURS > 100, "late", "ok")
WAITS = pd.DataFrame({"wait": pd.to_timedelta(HOURS, unit="h").as_unit("ns"), "y": LATE})
MICROSECONDS = WAITS.assign(wait=WAITS.wait.dt.as_unit("us"))
MONTHS = pd.DataFrame({"month": pd.period_range("2024-01", periods=4, freq="M")[HOURS // 51]})
MONTHS["y"] = np.where(MONTHS.month.dt.month % 2, "odd", "even")
LOCAL = pd.DataFrame({"at": pd.Timestamp("2024-01-01") + WAITS.wait, "y": LATE})
ZONED = LOCAL.assign(at=LOCAL["at"].dt.tz_localize("Asia/Tokyo"))


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("AIOS_HOME", str(tmp_path / "home"))
    return tmp_path


@pytest.fixture
def aios(folder):
    return AiosHere({"AIOS_HOME": str(folder / "home")})


def train(rows, model="linear", **options):
    return jobs.train(rows, label="y", model=model, out="model", overwrite=True, **HERE, **options)


def run_without_pandas(*commands):
    """Here, pandas has registered its types with Arrow. In a command, it has not."""
    code = "import sys; from p2p_aios.cli.main import main; "
    code += "sys.exit(any(main(words.split()) for words in sys.argv[1:]))"
    subprocess.run([*PYTHON, "-c", code, *commands], check=True)


def train_as_0_14(folder, frame):
    frame.to_parquet(file := folder / "old.parquet")
    options = FitOptions(label="y", model="trees")
    with open_training(file, "old", options) as training:
        training.plan = plan_training(file, options, reads_types=False)
        training.run_here()
    return load_model("old")


@pytest.mark.parametrize(
    "classes",
    [
        pa.array([True, False]),
        pa.array([3, 7], pa.int8()),
        pa.array([0.5, 1.5]),
        pa.array(["1", "2"]),
        pa.array(["True", "False"]),
        pa.array(["1.10", "2.5"]),
        pa.array([Decimal("1.50"), Decimal("2.25")]),
        pa.array([dt.date(2024, 1, 1), dt.date(2024, 2, 1)]),
        pa.array([dt.time(8), dt.time(20, 30)]),
        pa.array([dt.datetime(2024, 1, 1, 8), dt.datetime(2024, 1, 1, 9)]),
        pa.array([dt.timedelta(hours=1), dt.timedelta(days=2)], pa.duration("s")),
    ],
    ids=str,
)
def test_a_label_comes_back_in_its_own_type(classes):
    rows = pa.table({"x": np.where(HOURS > 100, 5, 1), "y": classes.take((HOURS > 100) * 1)})
    model, labels = train(rows), rows["y"].to_pylist()
    predicted = jobs.predict(rows, model=model, **HERE)["prediction"].to_pylist()
    assert predicted == pa.array(model.predict(rows)).to_pylist() == labels
    assert type(predicted[0]) is type(labels[0])


def test_a_network_gives_booleans_too():
    frame = pd.DataFrame({"x": HOURS, "y": HOURS > 100})
    model = train(frame, "mlp")
    assert model.features.version == 1
    assert (model.predict(frame) == frame.y).mean() > 0.9
    assert (jobs.predict(frame, model=model, **HERE).prediction == frame.y).mean() > 0.9


def test_a_regression_of_durations_gives_durations():
    frame = pd.DataFrame({"x": HOURS, "y": WAITS.wait})
    model = train(frame)
    for predicted in model.predict(frame), jobs.predict(frame, model=model, **HERE).prediction:
        assert (frame.y - predicted).abs().max() < pd.Timedelta(hours=3)
    assert model.score(frame, MICROSECONDS.wait) > 0.99


def test_durations_count_as_seconds_in_every_unit():
    model = train(WAITS)
    assert model.features.types == (TypedColumn("wait", ColumnType.DURATION),)
    for rows in WAITS, MICROSECONDS, WAITS.assign(wait=HOURS * 3600):
        assert (model.predict(rows) == LATE).mean() > 0.95
        assert (jobs.predict(rows, model=model, **HERE).prediction == LATE).mean() > 0.95


def test_a_model_of_ticks_takes_numbers_and_refuses_durations(folder, aios):
    model = train_as_0_14(folder, WAITS)
    assert (model.features.version, float(model.features.features[0].center) > 1e14) == (1, True)
    assert (model.predict(WAITS.assign(wait=WAITS.wait.astype("int64"))) == LATE).mean() > 0.95
    with pytest.raises(Invalid, match=r"cell_unfit.*bare numbers .* 0.14.0"):
        model.predict(WAITS)
    aios("verify", "model", "old", "--retrain", "old.parquet")


def test_a_label_of_durations_is_not_scored_against_bare_numbers(aios):
    frame = pd.DataFrame({"x": HOURS, "y": HOURS * 3600.5})
    model, durations = train(frame), frame.assign(y=WAITS.wait)
    assert model.predict(durations) == pytest.approx(frame.y, abs=3 * 3600)
    with pytest.raises(Invalid, match="'y' has durations"):
        model.score(frame, WAITS.wait)
    durations.to_parquet("rows.parquet")
    assert "'y' has durations" in aios.run("model", "score", "model", "rows.parquet")[2]


@pytest.mark.parametrize("frequency", ["M", "Y"])
def test_a_model_of_stored_periods_predicts_as_before(folder, frequency):
    frame = MONTHS.assign(month=pd.period_range("2024", periods=4, freq=frequency)[HOURS // 51])
    model = train_as_0_14(folder, frame)
    assert float(model.features.features[0].center) < 1000
    assert (model.predict("old.parquet") == frame.y).all()
    assert jobs.predict("old.parquet", model="old", **HERE)["prediction"].to_pylist() == [*frame.y]


@pytest.mark.parametrize(
    ("learned", "given", "why"),
    [
        (ZONED, LOCAL, "has learned times with a zone"),
        (ZONED, pd.concat([ZONED.astype(str), LOCAL[:1].astype(str)]), "some of these have none"),
        (LOCAL, ZONED, "features name no zone"),
        (WAITS.assign(wait=HOURS * 3600), MICROSECONDS, "has learned bare numbers"),
    ],
    ids=["zone lost", "one zone lost", "zone added", "durations"],
)
def test_times_that_a_model_would_misread_are_refused(learned, given, why, aios):
    model = train(learned)
    assert (model.predict(learned) == LATE).mean() > 0.9
    assert (jobs.predict(learned, model=model, **HERE).prediction == LATE).mean() > 0.9
    for predict in model.predict, partial(jobs.predict, model=model, **HERE):
        with pytest.raises(Invalid, match=f"cell_unfit.*{why}"):
            predict(given)
    given.to_parquet("rows.parquet", index=False)
    given.to_csv("rows.csv", index=False)
    for name in ("rows.parquet", "rows.csv") if "at" in given else ("rows.parquet",):
        for line in "predict model", "predict model/model.onnx", "score model":
            status, _, told = aios.run("model", *line.split(), name)
            assert (status, why in " ".join(told.split())) == (1, True)


def test_a_batch_of_the_third_reader_goes_on_with_such_times_and_verifies(aios):
    train(ZONED)
    LOCAL.to_csv("rows.csv", index=False)
    third = replace(choose_model("predict", "model"), request_reader=RequestReader.THIRD)
    with open_batch("predict", "rows.csv", "model", "out.csv", chosen=third) as batch:
        assert batch.run_here().bad_rows == 0
    assert any("has learned times with a zone" in note for note in batch.notes)
    aios("verify", "job", "out.csv")


def test_a_process_without_pandas_reads_periods_and_keeps_columns():
    train(MONTHS, "trees")
    rows = MONTHS[:2].assign(code=["1.10", "-"], wait=pd.to_timedelta([1, 2], unit="h"))
    rows.to_parquet("rows.parquet", index=False)
    keep = "--keep month --keep code --keep wait"
    job = f"job run predict rows.parquet --model model --local {keep}"
    run_without_pandas(
        f"model predict model rows.parquet {keep} -o here.csv",
        f"{job} -o job.csv",
        f"{job} -o job.parquet",
        "verify job job.parquet",
    )
    for name in "here.csv", "job.csv":
        result = pd.read_csv(name, dtype=str)
        assert [*result.month] == [*map(str, rows.month)]
        assert ([*result.code], [*result.wait]) == (["1.10", "-"], ["3600", "7200"])
        assert [*result.prediction] == [*rows.y]
    kept = ["month", "code", "wait"]
    pd.testing.assert_frame_equal(pd.read_parquet("job.parquet")[kept], rows[kept])


def test_kept_columns_of_shards_that_differ_lose_no_value(folder):
    model, grades = train(pd.DataFrame({"x": HOURS, "y": LATE})), ["low", "mid", "high"]
    (folder / "shards").mkdir()
    for number, (unit, step, own) in enumerate([("s", "M", "1.10"), ("ns", "D", 2)]):
        rows = {"x": [1], "wait": pd.to_timedelta([1], unit="h").as_unit(unit), "own": [own]}
        rows["period"] = [pd.Period("2024-01-01", step)]
        rows["grade"] = pd.Categorical([grades[2 - number]], grades, ordered=True)
        pd.DataFrame(rows).to_parquet(f"shards/part-{number}.parquet")
    keep = ["wait", "own", "period", "grade"]
    result = jobs.predict("shards", model=model, keep=keep, **HERE).to_pandas()
    assert [*result.wait] == [pd.Timedelta(hours=1)] * 2
    assert ([*result.own], [*result.period]) == (["1.10", "2"], ["2024-01", "2024-01-01"])
    assert result.grade.dtype == pd.CategoricalDtype(grades, ordered=True)
    (folder / "rows.jsonl").write_text('{"x": 1, "own": "1.10"}\n{"x": 2}\n')
    result = jobs.predict("rows.jsonl", model=model, keep="own", **HERE)
    assert result["own"].to_pylist() == ["1.10", None]


@pytest.mark.parametrize("is_strict", [False, True])
@pytest.mark.parametrize("name", ["site.parquet", "dataset"])
async def test_contributors_get_the_inputs_of_the_sample(folder, name, is_strict):
    sample = pa.table(WAITS.assign(month=MONTHS.month))
    features = fit_sample(sample, "y", TaskWishes()).document
    MICROSECONDS.assign(month=MONTHS.month).to_parquet("site.parquet")
    if name == "dataset":
        run_without_pandas("pump in site.parquet dataset")
    rows = await hold(folder / name)
    data = await trio.to_thread.run_sync(
        lambda: rows.for_document(features, is_protected=is_strict, is_strict=is_strict)
    )
    assert np.array_equal(data.x, transform(features, sample))
    assert data.x[:, 1:5].sum() == len(HOURS)


def test_a_task_joins_durations_of_several_units_and_plain_seconds(folder):
    WAITS.to_parquet("a.parquet")
    MICROSECONDS.to_parquet("b.parquet")
    WAITS.assign(wait=HOURS * 3600).to_csv("c.csv", index=False)
    files = [folder / name for name in ("a.parquet", "b.parquet", "c.csv")]
    draft, _ = plan_request(TaskRequest(files, "y", TaskWishes()), lambda _: None)
    (blob,) = (blob for blob in draft.uploads if matches(draft.task.features, blob))
    features = decode_features(blob)
    assert features.types == (TypedColumn("wait", ColumnType.DURATION),)
    assert float(features.features[0].center) == pytest.approx(3600 * HOURS.mean(), rel=0.1)


@pytest.mark.parametrize("is_strict", [False, True])
@pytest.mark.parametrize(
    ("learned", "held", "why"),
    [
        (WAITS.assign(wait=HOURS), WAITS, "has durations"),
        (WAITS.assign(y=HOURS), WAITS.assign(y=WAITS.wait), "'y' has durations"),
        (ZONED, LOCAL, "some of these have none"),
        (LOCAL, ZONED, "name no zone"),
    ],
)
async def test_a_contributor_refuses_times_that_it_would_misread(
    folder, learned, held, why, is_strict
):
    features = fit_sample(pa.table(learned), "y", TaskWishes()).document
    how = {"is_protected": True, "is_strict": is_strict}
    learned.to_parquet("fit.parquet", index=False)
    assert len((await hold(folder / "fit.parquet")).for_document(features, **how).y) == len(HOURS)
    held.to_parquet("odd.parquet", index=False)
    with pytest.raises(Invalid, match=f"cell_unfit.*{why}"):
        (await hold(folder / "odd.parquet")).for_document(features, **how)
    with pytest.raises(Invalid, match=f"cell_unfit.*odd.parquet.*{why}"):
        write_rows(folder / "odd.npz", folder / "odd.parquet", features, DEFAULT_OPTIONS, print)


@pytest.mark.parametrize("is_protected", [False, True])
@pytest.mark.parametrize(("learned", "held"), [(ZONED, LOCAL), (LOCAL, ZONED)])
async def test_a_contributor_refuses_the_wrong_zones_of_a_csv(folder, learned, held, is_protected):
    features = fit_sample(pa.table(learned), "y", TaskWishes()).document
    held.to_csv("site.csv", index=False)
    with pytest.raises(Invalid, match=r"cell_unfit.*zone"):
        (await hold(folder / "site.csv")).for_document(features, is_protected=is_protected)


async def test_one_zone_in_a_text_ends_no_strict_training(folder, caplog):
    features = fit_sample(pa.table(LOCAL), "y", TaskWishes()).document
    Path("site.csv").write_text(LOCAL.to_csv(index=False) + "2024-01-01T08:00+09:00,ok\n")
    rows = await hold(folder / "site.csv")
    assert len(rows.for_document(features, is_protected=True, is_strict=True).y) == len(HOURS) + 1
    assert "name no zone" in caplog.text


def test_own_files_with_and_without_a_zone_are_refused_before_the_training(folder):
    ZONED[:100].to_parquet("a.parquet")
    LOCAL[100:].to_parquet("b.parquet")
    request = TaskRequest([folder / "a.parquet", folder / "b.parquet"], "y", TaskWishes())
    with pytest.raises(Invalid, match=r"cell_unfit.*b\.parquet.*some of these have none"):
        plan_request(request, print)


async def test_a_privacy_account_is_found_by_the_stored_integers(folder):
    rows = WAITS.assign(month=MONTHS.month, x=np.arange(200))
    rows.to_parquet("site.parquet", index=False)
    former = pa.table(rows.assign(month=rows.month.array.asi8))
    assert frozenset() < name_rows(former) <= (await hold(folder / "site.parquet")).names


def test_validators_read_durations_from_version_6_of_learning():
    waits = draft_task(pa.table(WAITS), "y", TaskWishes(protection="none"), test=pa.table(WAITS))
    (blob,) = (blob for blob in waits.uploads if matches(waits.task.features, blob))
    assert decode_features(blob, learning=6).version == 4
    with pytest.raises(Invalid, match="features_too_new"):
        decode_features(blob, learning=5)
