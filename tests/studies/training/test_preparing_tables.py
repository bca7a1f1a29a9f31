"""Features, bins, folds and weights from sums."""

from dataclasses import replace

import numpy as np
import pandas as pd
import pytest

from compute.exact.tabular import GAP, TableGoal
from compute.features import document as d
from compute.features.codes import code_table
from compute.features.inputs import ColumnInputs
from compute.studies.algorithm import StudyFacts
from compute.studies.kinds.train.algorithm import ALGORITHM
from compute.studies.training import counting
from compute.studies.training.preparing import prepare_table
from p2p_aios.errors import Invalid
from p2p_aios.tables.reader import load_table
from tests.studies.local import OPEN
from tests.studies.training.prepared import TREES, prepare

N = 600
ROW = np.arange(N)
NOISE = np.random.default_rng(1).normal(size=N)


def frame(rows=N, **columns):
    rng = np.random.default_rng(0)
    plain = {"x": rng.normal(size=rows), "y": rng.choice(["no", "yes"], rows, p=[0.8, 0.2])}
    return pd.DataFrame(plain | {name: np.resize(own, rows) for name, own in columns.items()})


def thirds(table):
    return [table.iloc[part] for part in np.array_split(np.arange(len(table)), 3)]


def pooled(seen, name):
    return np.concatenate([getattr(rows, name) for rows in seen.rows], axis=-1)


def bins(seen, name):
    place = list(seen.named).index(name)
    codes = pooled(seen, "codes")[place]
    return np.bincount(np.searchsorted(seen.table.cuts[place], codes[codes != GAP], "right"))


def words(numbers):
    return ["w" + str(n).translate(str.maketrans("0123456789", "abcdefghij")) for n in numbers]


def files(folder, parts, **options):
    paths = [folder / f"{place}.csv" for place in range(len(parts))]
    for path, part in zip(paths, parts, strict=True):
        part.to_csv(path, index=False, **options)
    return paths


@pytest.mark.parametrize(
    "options",
    [{}, {"person": "who"}, {"time": "t"}, {"label": "t"}, {"group": "sex", "reweigh": True}],
)
def test_division_order_and_salt_change_nothing(options):
    town = words(np.random.default_rng(2).zipf(1.4, N))
    table = frame(who=ROW // 4, t=NOISE, sex=["f", "m", "F", None], town=town)
    turned = table.sort_values("x").iloc[:, ::-1]
    one = prepare(thirds(table), **options)
    other = prepare([turned[:7], turned[:0], turned[7:]], salt=b"s" * 32, **options)
    assert (one.features, one.table) == (other.features, other.table)
    for name in ("codes", "labels", "weights", "folds"):
        assert np.array_equal(pooled(one, name)[..., turned.index], pooled(other, name))


@pytest.mark.parametrize(("center", "scale"), [(0, 1), (1.7e9, 20), (0, 1e-12), (-5e18, 1e12)])
def test_scales_and_bins_ignore_units_and_an_outlier(center, scale):
    values = center + scale * NOISE
    seen, again = (prepare(thirds(frame(v=[far, *values[1:]]))) for far in (1e15, 1e25))
    assert (seen.features, seen.table.cuts) == (again.features, again.table.cuts)
    assert float(seen.named["v"].center) == pytest.approx(center, abs=0.2 * scale)
    assert float(seen.named["v"].scale) / scale == pytest.approx(1, abs=0.1)
    assert 3 <= bins(seen, "v").min() <= bins(seen, "v").max() <= N // 20


def test_a_frequent_value_takes_one_bin_and_a_rare_one_none():
    table = frame(6000, gain=[*np.exp(NOISE), *[0] * 5400], flag=[1, 1, *[0] * 5998])
    seen = prepare(thirds(table), rules=replace(TREES, cell_min=5))
    assert bins(seen, "gain")[0] == 5400
    assert bins(seen, "gain").min() >= 5
    assert len(bins(seen, "gain")) > 70
    assert "flag" not in seen.named
    assert seen.table.held == (0,)
    assert len(seen.sizes) <= 7


def test_training_reads_files_as_prediction_does(tmp_path):
    days = pd.Timestamp("2020-01-01") + pd.to_timedelta(ROW * 7 % 701, "D")
    table = frame(
        x=[f"{value:.2f}".replace(".", ",") for value in NOISE],
        cost=[f"{n % 90 + 1}.{n:03},50 €" for n in ROW],
        day=days.strftime("%d/%m/%Y"),
        compact=days.strftime("%Y%m%d"),
        flag=["TRUE", "false"] * 100 + ["1", "0"] * 200,
        stage=["1", "2"] * 100 + ["1.0", "2", "in situ", "NA"] * 100,
        town=["New York", " new  york", "New York", "Bonn", "?", "None"],
        late=[""] * 200 + ["4", "NA", "-", "7"] * 100,
        zip=["01067", "80331"] * 100 + ["80331"] * 400,
    )
    seen = prepare(paths := files(tmp_path, thirds(table), sep=";"))
    for path, rows in zip(paths, seen.rows, strict=True):
        loaded = load_table(path, purpose=ColumnInputs(seen.features).purpose).table
        assert np.array_equal(code_table(seen.features, loaded), rows.codes)
    named = seen.named
    assert named["cost"].notation == d.AmountNotation(None, "EUR", True)
    assert named["day"].center == named["compact"].center
    assert len(named["day"].cycles) == 2
    assert [named[name].center for name in ("flag", "late")] == ["0.5", "5.5"]
    assert named["stage"] == d.CategoryFeature("stage", ("1", "2", "in situ"), True)
    assert named["town"].categories == ("Bonn", "New York", "None")
    assert named["zip"].categories == ("01067", "80331")
    assert "'stage' has only numbers or dates at 'site-0'" in seen.warnings
    mixed = prepare(files(tmp_path, thirds(table.sample(frac=1, random_state=0)), sep=";"))
    assert (mixed.features, mixed.table) == (seen.features, seen.table)


def test_columns_that_describe_nobody_are_left_out():
    useless = {
        "patient_id": ROW // 6,
        "n": ROW + 17,
        "card": 400_000_000 + ROW * 7919,
        "contact": [f"{word}@example.org" for word in words(ROW // 6)],
        "ref": [f"K{n:04}" for n in ROW // 6],
        "note": [f"seen for {word}" for word in words(ROW)],
        "same": ["a"],
        "void": [np.nan],
    }
    first, *others = thirds(frame(**useless))
    seen = prepare([first.assign(own=1), *others])
    assert list(seen.named) == ["x"]
    assert all(f"'{name}' was left out" in seen.warnings for name in (*useless, "own"))
    assert list(prepare(others, columns="n", categorical="ref").named) == ["n", "ref"]


def test_the_most_frequent_of_thousands_of_categories_need_consent():
    numbers = np.r_[np.repeat(np.arange(4200), 3), np.arange(100), 5000, 5000]
    parts = thirds(frame(len(numbers), item=words(numbers)))
    wide, narrow = (prepare(parts, rules=rules) for rules in (TREES, OPEN))
    many, few = ({*seen.named["item"].categories} for seen in (wide, narrow))
    assert few < {*words(range(100))} < many < {*words(range(4200))}
    assert (len(few), len(many)) == (OPEN.levels_max, d.CATEGORIES_MAX)
    assert "--allow-trees" in narrow.warnings


def test_a_person_has_one_fold_and_no_category_even_at_three_sites():
    table = frame(who=ROW % 100, job=["mayor", *["cook", "nurse", "clerk"] * 33])
    seen = prepare(thirds(table), person="who")
    assert seen.named["job"].categories == ("clerk", "cook", "nurse")
    assert "who" not in seen.named
    assert not np.ptp(pooled(seen, "folds").reshape(-1, 100), axis=0).any()
    assert (pooled(prepare([table], person="who", seed=1), "folds") != pooled(seen, "folds")).any()


def test_time_holds_back_the_latest_fifth():
    seen = prepare(thirds(frame(day=pd.date_range("2020", periods=N).astype(str))), time="day")
    folds = pooled(seen, "folds")
    assert seen.table.held == (0,)
    assert {*folds[:477]} == {1, 2, 3, 4}
    assert not folds[483:].any()


def test_equal_rows_are_dealt_to_all_folds():
    seen = prepare(thirds(frame(x=[0, 1])))
    assert np.ptp(np.bincount(pooled(seen, "folds"), pooled(seen, "labels"), 5)) <= 6
    assert "Many rows are equal" in seen.warnings


@pytest.mark.parametrize(
    ("y", "asked", "goal"),
    [
        ([3, 7], None, TableGoal.BINARY),
        (["Yes", "yes.", "no"], None, TableGoal.BINARY),
        ([0, 1, 2], None, TableGoal.MULTICLASS),
        ([0, 1, 2], "regression", TableGoal.REGRESSION),
        ([0, 1, 5], "poisson", TableGoal.POISSON),
        ([10, 20, 50], None, TableGoal.REGRESSION),
        ([10, 20, 50], "classification", TableGoal.MULTICLASS),
        ([f"${n}.50" for n in ROW], None, TableGoal.REGRESSION),
    ],
)
def test_the_goal_follows_from_the_label(y, asked, goal):
    seen = prepare(thirds(frame(y=y)), goal=asked)
    assert seen.table.goal is goal
    if isinstance(seen.features.label, d.NumberLabel):
        assert pooled(seen, "labels").mean() == pytest.approx(float(asked == "poisson"), abs=0.05)


def test_rows_of_rare_classes_count_for_nothing():
    table = frame(y=["odd", "NA", *["a", "b"] * 299], c=[*"rrr", *"stu" * 199])
    seen = prepare(thirds(table), positive="A", threshold=0.2)
    assert seen.features.label.classes == ("a", "b")
    assert seen.table.rows == N - 2
    assert seen.features.decision == d.DecisionRule("a", "0.2")
    assert seen.named["c"].categories == (*"stu",)
    assert "were left out" in seen.warnings


@pytest.mark.parametrize(("wish", "ratio"), [("balanced", 3), ({"YES": 5}, 5)])
def test_class_weights_have_the_mean_one(wish, ratio):
    seen = prepare(thirds(frame(y=["yes", "no", "no", "no"])), class_weight=wish)
    weights = pooled(seen, "weights")
    assert (weights.mean(), weights[0] / weights[1]) == pytest.approx((1, ratio))
    assert seen.table.weight_max == weights[0]


def test_reweighing_makes_the_label_independent_of_the_groups():
    table = frame(sex=["f", "m"], age=[20, 40, 60], y=1 * (NOISE + ROW % 2 + ROW % 3 / 2 > 1))
    seen = prepare(thirds(table), group=["sex", "age:50"], reweigh=True)
    groups = np.concatenate([seen.prepared.groups(site) for site in seen.sites])
    assert list(seen.named) == ["x"]
    assert np.unique(groups).tolist() == [0, 1, 3, 4]
    for group in np.unique(groups):
        weights = pooled(seen, "weights") * (groups == group).any(axis=1)
        assert np.average(table.y, weights=weights) == pytest.approx(table.y.mean(), abs=0.02)


def test_a_large_step_is_divided(monkeypatch):
    parts = thirds(frame(**{f"v{n}": NOISE * n for n in range(20)}))
    whole = prepare(parts)
    monkeypatch.setattr(counting, "STEP_BYTES", 15_000)
    divided = prepare(parts)
    assert divided.table == whole.table
    assert max(divided.sizes) <= 15_000 < max(whole.sizes)


@pytest.mark.parametrize(
    ("columns", "options", "why"),
    [
        ({"y": ["0", "1"] * 100 + ["no", "yes"] * 200}, {}, "coded in several ways"),
        ({"y": words(range(40))}, {}, "at most 32 classes"),
        ({"y": ["a"]}, {}, "needs two classes"),
        ({"y": NOISE}, {"goal": "poisson"}, "negative"),
        ({"y": NOISE}, {"class_weight": "balanced"}, "need a classification"),
        ({}, {"goal": "regression"}, "no numbers"),
        ({}, {"class_weight": "maybe=2"}, "takes the classes"),
        ({}, {"class_weight": "yes=0"}, "CLASS=WEIGHT"),
        ({}, {"ignore": "z"}, "no site offers"),
        ({}, {"ignore": "X"}, "no column is left"),
        ({}, {"columns": "Y"}, "no other option"),
        ({}, {"reweigh": True}, "needs --group"),
        ({}, {"depth": 9}, "depth"),
        ({"v": ["secret", *NOISE[1:]]}, {}, "but also other cells"),
        ({"v": [f"{'$€'[n // 400]}{n}" for n in ROW]}, {}, "currency"),
        ({"t": ["a", "b"]}, {"time": "t"}, "only dates"),
        ({"who": ROW % 6}, {"person": "who"}, "too few persons"),
        ({"rows": 11, "y": [0, 1]}, {}, "too few rows"),
    ],
)
def test_what_cannot_work_is_refused(columns, options, why):
    with pytest.raises(Invalid, match=why) as fault:
        prepare(thirds(frame(**columns)), **options)
    assert "secret" not in fault.value.message


@pytest.mark.parametrize(("rows", "columns"), [(100, 1001), (1 << 26, 1), (1 << 20, 600)])
def test_limits_are_refused_before_the_first_step(rows, columns):
    kinds = dict.fromkeys(["y", *words(range(columns))], ("number",))
    study = StudyFacts(("a",), (OPEN,), OPEN, b"", rows, 0, kinds)
    with pytest.raises(Invalid, match="a training takes at most"):
        next(prepare_table(ALGORITHM.make("y"), study))


def test_an_extreme_label_is_clipped_with_a_warning():
    seen = prepare(thirds(frame(y=[1e15, *NOISE[1:]])))
    assert pooled(seen, "labels").max() == 4096
    assert "extreme outliers" in seen.warnings
