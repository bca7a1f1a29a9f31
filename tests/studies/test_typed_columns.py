"""Durations, periods and time zones at the sites of a study."""

import numpy as np
import pandas as pd
import pytest

from compute.contributor.studies.consent import StudyConsent
from compute.features.api import decode_features
from compute.features.document import ColumnType, TypedColumn
from compute.planning.training_job import plan_training
from compute.sdk.trainings import FitOptions, open_training
from compute.studies.kinds.train_private.settings import AttachedStart
from compute.studies.registry import KINDS, find_algorithm
from compute.studies.rows import RowNeeds
from compute.studies.training.outcome import unpack_outcome
from p2p_aios.codec import schema
from p2p_aios.errors import Invalid
from p2p_aios.types.studies import FIRST_KINDS_MAX, StudyKind
from tests.compute.pretrained.tiny import BERT, write_pretrained
from tests.live.aios_here import AiosHere
from tests.studies.local import frame_of
from tests.studies.snapshots import cells_of, run_on_files, sketch_of, snap
from tests.studies.test_derived import PRIVACY

_DRAW = np.random.default_rng(0)
HOURS = _DRAW.integers(1, 200, 240)
ROWS = pd.DataFrame(
    {
        "wait": pd.to_timedelta(HOURS, unit="h"),
        "month": pd.period_range("2024-01", periods=4, freq="M")[HOURS % 4],
        "at": pd.Timestamp("2024-01-01", tz="Asia/Tokyo") + pd.to_timedelta(HOURS, unit="D"),
        "cost": 7.2 * HOURS + _DRAW.normal(size=240),
        "late": HOURS > 100,
    }
)
LOCAL = ROWS.assign(at=ROWS["at"].dt.tz_localize(None))


def write_sites(folder, second=ROWS):
    paths = [folder / "a.parquet", folder / "b.parquet"]
    for path, rows, unit in zip(paths, (ROWS[:120], second[120:]), ("ns", "s"), strict=True):
        rows.assign(wait=rows.wait.dt.as_unit(unit)).to_parquet(path, index=False)
    return paths


@pytest.fixture(params=["a.parquet", "dataset"])
def site(request, tmp_path):
    file = write_sites(tmp_path)[0]
    AiosHere({"AIOS_HOME": str(tmp_path)})("pump", "in", file, tmp_path / "dataset")
    return tmp_path / request.param


def test_a_site_gives_seconds_and_printed_periods_and_remembers_its_rows(site):
    snapshot = snap(site)
    cells = cells_of(snapshot)
    assert cells["wait"] == (3600 * HOURS[:120]).tolist()
    assert cells["month"] == [*map(str, ROWS.month[:120])]
    assert cells["at"][0] == "2024-06-18 15:00:00"
    types = {"wait": ColumnType.DURATION, "month": ColumnType.PERIOD, "at": ColumnType.ZONED}
    assert snapshot.rows().types == types
    # As the studies of release 0.14.0 have read and stored them.
    assert sketch_of(snapshot) == ("0784e51d1ed54b31" if site.is_dir() else "2aaef374e8483131")


def test_a_study_with_an_epsilon_gets_the_same_values(site):
    cells = cells_of(snap(site, needs=RowNeeds(("wait", "month"), privacy=PRIVACY)))
    assert (cells["wait"][0], cells["month"][0]) == (str(3600 * HOURS[0]), str(ROWS.month[0]))


def test_public_rows_give_a_private_model_its_types():
    options = {"label": "late", "epsilon": 1, "public": ROWS[["wait", "late"]]}
    _, attachment = find_algorithm(StudyKind("train-private", 4)).make(**options)
    start = schema.decode(AttachedStart, attachment, len(attachment))
    features = decode_features(start.features)
    assert features.types == (TypedColumn("wait", ColumnType.DURATION),)
    assert float(features.features[0].center) == pytest.approx(3600 * HOURS.mean(), rel=0.1)


def test_a_regression_counts_seconds_in_every_unit(tmp_path):
    sites = write_sites(tmp_path)
    result = run_on_files(sites, "regress", formula="cost ~ wait")
    assert frame_of(result, "coefficients").estimate[1] == pytest.approx(7.2 / 3600, rel=1e-3)
    assert "'wait' has durations, which count as seconds" in str(result.warnings)


def test_a_model_names_its_types(tmp_path):
    options = {"label": "late", "model": "linear", "columns": ["wait", "at"]}
    result = run_on_files(write_sites(tmp_path), "train", **options)
    types = (TypedColumn("at", ColumnType.ZONED), TypedColumn("wait", ColumnType.DURATION))
    assert unpack_outcome(result).features.types == types


def test_a_zone_that_only_some_sites_have_is_refused_where_it_matters(tmp_path):
    sites = write_sites(tmp_path, LOCAL)
    assert "none at 'site-1'" in str(run_on_files(sites, "describe").warnings)
    training = {"label": "late", "model": "linear"}
    with pytest.raises(Invalid, match=r"sites_differ.*'at'.*no time zone"):
        run_on_files(sites, "train", **training)
    assert run_on_files(sites, "train", ignore=["at"], **training).facts["rows"] == 240


def test_durations_beside_bare_numbers_are_refused(tmp_path):
    sites = write_sites(tmp_path)
    ROWS.assign(wait=60 * HOURS)[120:].to_parquet(sites[1], index=False)
    for kind, options in (
        ("regress", {"formula": "cost ~ wait"}),
        ("regress", {"formula": "cost ~ I(wait > 6000)"}),
        ("train", {"label": "wait", "model": "linear"}),
    ):
        with pytest.raises(Invalid, match=r"sites_differ.*'wait'"):
            run_on_files(sites, kind, **options)


@pytest.mark.parametrize("suffix", ["csv", "parquet"])
def test_a_local_time_is_not_subtracted_from_one_with_a_zone(tmp_path, suffix):
    rows = pd.DataFrame({"at": ROWS["at"], "local": LOCAL["at"], "again": LOCAL["at"]})
    rows = rows + pd.Timedelta(hours=3)
    getattr(rows, f"to_{suffix}")(file := tmp_path / f"a.{suffix}", index=False)
    with pytest.raises(Invalid, match="'at' has a time zone, but 'local' has none"):
        snap(file, derive="days = at - local")
    assert set(cells_of(snap(file, derive="days = again - local"))["days"]) == {0}


def test_own_files_need_the_zone_of_the_public_rows(tmp_path):
    sites = write_sites(tmp_path, LOCAL)
    public = ROWS[["at", "late"]].assign(at=ROWS["at"] + pd.Timedelta(minutes=7))
    public.to_parquet(tmp_path / "public.parquet")
    options = "--label", "late", "--epsilon", 1, "--public", tmp_path / "public.parquet"
    aios = AiosHere({"AIOS_HOME": str(tmp_path / "home")})
    status, _, errors = aios.run("study", "train", *sites, *options, "-o", tmp_path / "model")
    assert status
    assert "b: the model has learned times with a zone" in " ".join(errors.split())


@pytest.mark.parametrize("reads_types", [True, False])
def test_a_model_is_scored_on_what_it_has_learned(tmp_path, reads_types):
    first, second = write_sites(tmp_path)
    options, model = FitOptions(label="late", ignore=("cost", "at")), tmp_path / "model"
    with open_training(first, model, options) as training:
        training.plan = plan_training(first, options, reads_types=reads_types)
        training.run_here()
    if not reads_types:
        with pytest.raises(Invalid, match=r"study_column_unfit.*'wait' has durations"):
            run_on_files([first, first], "score", model=model)
        ROWS.assign(wait=ROWS.wait.dt.as_unit("ns").astype("int64")).to_parquet(first)
    result = run_on_files([first, second if reads_types else first], "score", model=model)
    assert frame_of(result, "metrics").set_index("metric").estimate["auc"] > 0.99


def test_a_score_refuses_a_zone_that_the_sites_lack(tmp_path):
    sites, model = write_sites(tmp_path), tmp_path / "model"
    with open_training(sites[0], model, FitOptions(label="late", model="linear")) as training:
        training.run_here()
    assert "zone" not in str(run_on_files(sites, "score", model=model).warnings)
    LOCAL.to_parquet(local := tmp_path / "local.parquet")
    for files in [local, local], [sites[0], local]:
        with pytest.raises(Invalid, match=r"study_column_unfit.*'at'.* their zone"):
            run_on_files(files, "score", model=model)


@pytest.mark.slow
def test_a_head_learns_a_duration_in_every_unit(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    base = write_pretrained(tmp_path / "bert", BERT)
    rows = ROWS[["wait"]].assign(note=[f"text {hours}" for hours in HOURS])
    for name, part, unit in ("a", rows[:120], "s"), ("b", rows[120:], "ms"):
        part.astype({"wait": f"timedelta64[{unit}]"}).to_parquet(f"{name}.parquet")
    options = "--base", base, "--text", "note", "--label", "wait", "-o", "model"
    aios = AiosHere({"AIOS_HOME": str(tmp_path / "home")})
    aios("study", "train", "a.parquet", "b.parquet", *options)
    aios("model", "predict", "model", "a.parquet", "-o", "out.csv")
    mean = pd.read_csv("out.csv").prediction.mean()
    assert mean == pytest.approx(3600 * HOURS.mean(), rel=0.2)


@pytest.mark.parametrize("has_app", [False, True])
def test_a_site_offers_the_newest_version_of_every_kind(has_app):
    kinds = StudyConsent(frozenset({"all"}), app=object() if has_app else None).offered
    served = (kind for kind in KINDS if has_app or kind.name != "flower")
    assert kinds == tuple(StudyKind(kind.name, kind.newest) for kind in served)
    assert len(kinds) <= FIRST_KINDS_MAX, "a chain with `studies` 1 must take a changed offer"
