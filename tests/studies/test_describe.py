"""`describe` against pandas on the pooled rows, and against a reader who solves equations."""

from dataclasses import replace
from itertools import product

import numpy as np
import pandas as pd
import pytest
from scipy.optimize import LinearConstraint, milp

from compute.studies.descriptive.suppression import bound_small
from compute.studies.kinds.describe.algorithm import ALGORITHM
from compute.studies.kinds.describe.report import present
from compute.studies.kinds.describe.summaries import ALL, OTHER
from compute.studies.result import encode_result
from compute.studies.rules import DisclosureRules
from p2p_aios.errors import Invalid
from tests.studies.local import OPEN, begin, check_golden, frame_of, rows_of, run, trace
from tests.studies.superseded import check_totals, report_no_differences, superseded


def patients(count, seed=0):
    random = np.random.RandomState(seed)
    return pd.DataFrame(
        {
            "age": random.normal(55 + 4 * seed, 12, count).round(),
            "weight": random.lognormal(4.3, 0.2, count).round(1),
            "days": random.exponential(400 + 200 * seed, count).round(1),
            "sex": random.choice(["f", "m"], count),
            "stage": random.choice([1, 2], count),
        }
    )


def divide(frame):
    return [frame[site::3] for site in range(3)]


def describe(frames, rules=OPEN, **options):
    settings = ALGORITHM.make(**options)
    result = run(
        ALGORITHM, settings, frames if isinstance(frames, list) else divide(frames), rules=rules
    )
    table = present(settings, result).blocks[0]
    assert {len(row) for row in table.rows} == {len(table.head)}
    return result


def summary_of(result):
    return frame_of(result, "summary").set_index(["column", "group"])


def refusal(call, *arguments, **options):
    with pytest.raises(Invalid) as caught:
        call(*arguments, **options)
    return caught.value.code


@pytest.mark.parametrize(
    ("name", "by", "odd"),
    [
        ("heart", "disease", [[site, "chol", "missing_code"] for site in ("site-2", "site-3")]),
        ("bank", "y", []),
        ("crash", "dead", []),
        ("housing", None, []),
    ],
)
def test_real_sites_give_the_pooled_figures(shared, name, by, odd):
    frames = [*map(pd.read_csv, sorted((shared / "data" / "sites" / name).glob("site-*.csv")))]
    result, pooled = describe(frames, by=by), pd.concat(frames)
    groups = {ALL: pooled} | {str(key): rows for key, rows in (pooled.groupby(by) if by else ())}
    assert result.tables["differences"].rows == odd
    for column, group, kind, count, missing, *figures in result.tables["summary"].rows:
        values = groups[group][column]
        assert (count, missing) == (values.count(), values.isna().sum())
        if kind == "number" or figures[0] is not None:
            expected = [values.mean(), values.std(), *values.quantile([0.25, 0.5, 0.75])]
            assert figures == pytest.approx(expected, rel=1e-12)
    for column, level, group, count, *_ in result.tables["categories"].rows:
        labels = groups[group][column].astype(str).str.removesuffix(".0")
        assert level == OTHER or count in (None, (labels == level).sum())
    for column, group, low, high, count in result.tables["histograms"].rows:
        ends = (-np.inf if low is None else low, np.inf if high is None else high)
        assert groups[group][column].between(*ends, "left").sum() == count not in (1, 2)


def read_equations(result, shape, bounds):
    """What a result says of the rows by level and group, as weights and their sum (None: hidden).

    The last level and the last group stand for missing values. Ranges are added to `bounds`.
    """
    level, group = np.indices(shape).reshape(2, -1)
    has_value = level < shape[0] - 1
    is_used = (group < shape[1] - 1) | (not result.facts["rows_without_group"])

    def masks(index, names, among):
        named = {name: index == int(name) for name in names if name.isdigit()}
        return {**named, ALL: among, OTHER: among & ~np.isin(index, [*map(int, named)])}

    tables = {name: table.rows for name, table in result.tables.items()}
    groups = masks(group, dict(tables["groups"]), is_used)
    levels = masks(level, [row[1] for row in tables["categories"]], has_value)
    yield level >= 0, result.facts["rows"]
    yield from ((groups[name], rows) for name, rows in tables["groups"])
    for _, name, _, count, missing, mean, std, *quartiles in tables["summary"]:
        own = groups[name] & has_value
        yield from [(own, count), (groups[name] & ~has_value, missing)]
        if mean is not None:
            yield own * level, round(mean * count)
            yield own * level**2, round(std**2 * (count - 1) + count * mean**2)
        assert mean is not None or quartiles == [None] * 3
    for _, name, of, count, share, low, high in tables["categories"]:
        assert count is not None or share is None
        if high is not None:
            bounds.append((levels[name] & groups[of], low, high))
        yield levels[name] & groups[of], count
    for _, name, count, share, _, ratio in tables["reference"]:
        assert count is not None or share is ratio is None
        yield (level == int(name)) & is_used, count
    assert not tables["histograms"]


@pytest.mark.parametrize("seed", range(40))
def test_an_integer_program_finds_no_small_or_hidden_count(seed):
    random = np.random.default_rng(seed)
    least = int(random.choice([3, 3, 5]))
    cells = random.choice([0, 0, 0, 1, 1, 2, 3, 4, 9, 20], random.integers(3, 6, 2))
    cells[0, 0] += 15
    cells[1, 1] += 9
    level, group = np.indices(cells.shape).reshape(2, -1)
    frame = pd.DataFrame({"x": level, "g": group})
    frame = frame.mask(frame == frame.max()).loc[frame.index.repeat(cells.ravel())]
    reference = pd.DataFrame({"column": "x", "level": range(level.max()), "count": 1})
    result = describe(frame, replace(OPEN, cell_min=least), by="g", reference=reference)
    equations, truth = list(read_equations(result, cells.shape, bounds := [])), cells.ravel()
    weights, sums = zip(*(pair for pair in equations if pair[1] is not None), strict=True)
    assert list(np.dot(weights, truth)) == list(sums)
    known = [LinearConstraint(np.array(weights, float), sums, sums)]
    for mask, low, high in bounds:
        assert low <= mask @ truth <= high
        known.append(LinearConstraint(1.0 * mask, low, high))
    rare_groups = (group == n for n in range(group.max()))
    singles = [*np.eye(len(truth))[level < level.max()], *rare_groups]
    secrets = [mask for mask in singles if 0 < mask @ truth < least]
    secrets += [mask for mask, count in equations if count is None and mask @ truth]
    others = []
    for mask in secrets:
        for sign in (-1.0, 1.0):
            if all(mask @ other == mask @ truth for other in others):
                others.append(milp(sign * mask, constraints=known, integrality=1).x.round())
        assert any(mask @ other != mask @ truth for other in others)


@pytest.mark.parametrize("size", [40, 250, 5000])
@pytest.mark.parametrize(
    ("column", "change", "difference"),
    [
        ("weight", lambda x: x * 2.2046, "units"),
        ("weight", lambda x: x / 38.67, "units"),
        ("age", lambda x: x * 12, "units"),
        ("days", lambda x: x / 30.4, "units"),
        ("sex", lambda x: x.map({"f": "female", "m": "male"}), "codes"),
        ("sex", lambda x: x.str.upper(), None),
        ("stage", lambda x: x - 1, "codes"),
        ("sex", lambda x: x.map({"m": 1, "f": 2}), "type"),
        ("age", lambda x: x.mask(x.index % 10 == 0, 999), "missing_code"),
        ("weight", lambda x: x.mask(x.index % 10 == 0, 0), "missing_code"),
        ("days", lambda x: x.mask(x.index % 10 == 0, -99), "missing_code"),
        ("stage", lambda x: x.mask(x.index % 10 == 0, 9), "missing_code"),
        ("age", lambda x: x * np.nan, "empty"),
        ("age", lambda x: x.rename("years"), "absent"),
        ("stage", lambda x: x * 0 + 1, None),
        ("weight", lambda x: x * 1.3, None),
        ("days", lambda x: x * 3, None),
    ],
)
def test_only_the_odd_site_is_named_whatever_its_size(size, column, change, difference):
    frames = [patients(120), change(patients(size, 1)[column]).to_frame(), patients(150, 2)]
    result = describe(frames, columns=[column])
    assert result.tables["differences"].rows == [["site-1", column, difference]] * bool(difference)
    assert any(f"'site-1', column '{column}'" in text for text in result.warnings) == bool(
        difference
    )


def test_ids_text_and_dates_are_only_counted():
    n = pd.Series(range(300))
    frame = pd.DataFrame({"number": n + 777000, "PatientID": "P777" + (n // 10).astype(str)})
    frame = frame.assign(note="777 " + n.astype(str), born="1777-01-01", nothing=np.nan)
    course = begin(ALGORITHM, ALGORITHM.make(), 3)
    sites = [rows_of(part, ALGORITHM.needs(ALGORITHM.make())) for part in divide(frame)]
    list(course.run_locally([replace(s, kinds={**s.kinds, "born": "date"}) for s in sites]))
    assert list(summary_of(course.result).kind) == ["id", "id", "text", "date", "empty"]
    assert list(summary_of(course.result).missing) == [0, 0, 0, 0, 300]
    assert b"777" not in encode_result(course.result)


@pytest.mark.parametrize(
    ("rest", "groups"),
    [
        ([None], {ALL: 50, "a": 30, "b": 20}),
        (["rare"], {ALL: 51, "a": 30, OTHER: 21}),
        ([None, None, "rare"], {ALL: 53, "a": 30, "b": 20, OTHER: 3}),
        ([ALL] * 3, {ALL: 53, "a": 30, "b": 20, f"'{ALL}'": 3}),
    ],
)
def test_rows_without_a_group_are_accounted_for(rest, groups):
    frame = patients(50 + len(rest)).assign(g=["a"] * 30 + ["b"] * 20 + rest)
    result = describe(frame, by="g", columns=["age"])
    assert dict(result.tables["groups"].rows) == groups
    assert result.facts["rows_without_group"] == len(frame) - groups[ALL]
    assert summary_of(result)["mean"].iloc[0] == pytest.approx(frame.age[: groups[ALL]].mean())


def test_few_rows_have_no_quartiles():
    frame = patients(38).assign(g=np.repeat([6, 7, 12, 13], [6, 7, 12, 13]))
    summary = summary_of(describe(frame, by="g", columns=["weight"]))
    assert list(summary[["q1", "median", "q3"]].count(axis=1)) == [3, 0, 1, 1, 3]


@pytest.mark.parametrize("usual", [0.0, np.nan])
def test_no_mean_gives_away_a_single_value(usual):
    values = [*np.arange(30) + 0.5, *[usual] * 59, 1234.5]
    frame = pd.DataFrame({"x": values, "g": ["a"] * 20 + ["b"] * 10 + ["c"] * 60})
    assert list(summary_of(describe(frame, by="g"))["mean"].notna()) == [True, True, False, False]


def test_no_mean_gives_away_the_one_unusual_value_of_a_group():
    values = [*np.arange(90) + 0.5, *[0] * 29, 1234.5]
    frame = pd.DataFrame({"x": values, "g": ["a"] * 60 + ["b"] * 30 + ["c"] * 30})
    assert list(summary_of(describe(frame, by="g"))["mean"].notna()) == [True, True, False, False]


@pytest.mark.parametrize(
    ("size", "rare", "is_named"), [(20, 1, True), (3, 1, False), (30, 2, False)]
)
def test_the_group_that_covers_rare_ones_is_named_unless_that_counts_them(size, rare, is_named):
    frame = pd.DataFrame({"g": ["a"] * size + ["b"] * 30 + ["secret"] * rare})
    warnings = " ".join(describe(frame, by="g").warnings)
    assert ("is mostly 'a'" in warnings) == is_named
    assert "secret" not in warnings


def lines_of(frame, **options):
    table = present(ALGORITHM.make(**options), describe(frame, **options)).blocks[0]
    return {name.strip(): cells for name, *cells in table.rows}


def test_one_rare_value_leaves_the_names_and_gives_bounds(monkeypatch):
    one, two = (
        pd.DataFrame({"x": ["secret"] * rare + ["no"] * (602 - rare), "g": ["a", "b"] * 301})
        for rare in (1, 2)
    )
    lines = lines_of(one, by="g")
    assert lines["no"] == ["600–601 (99.7–99.8%)", *["299–301 (99.3–100.0%)"] * 2]
    assert lines[OTHER] == ["< 3"] * 3
    assert describe(one, by="g") == describe(two, by="g")
    first = superseded("describe", 1)
    report_no_differences(monkeypatch)
    before = run(first, first.make(columns="x"), divide(one))
    assert before.tables["categories"].rows == [["x", OTHER, ALL, 602, 1]]


@pytest.mark.parametrize(("least", "levels"), [(3, 1), (3, 2), (3, 4), (5, 3)])
def test_every_small_count_fits_the_bounds_even_if_one_knows_the_rule(least, levels):
    fitting = {}
    for *common, rare in product(*[range(least, least + 9)] * levels, range(1, least)):
        if (cover := bound_small([*common, rare], least)) is None:
            assert min(common) + rare < 2 * least - 1
            continue
        places, low, high = cover
        assert all(low <= common[place] <= high for place in places)
        if high < least + 9:
            shown = ((low, high) if place in places else n for place, n in enumerate(common))
            fitting.setdefault((*shown, sum(common) + rare), set()).add(rare)
    assert {len(counts) for counts in fitting.values()} == {least - 1}
    assert bound_small([600, 1], 2) is None


def scores(**groups):
    rows = [(g, x) for g, counts in groups.items() for x, n in enumerate(counts) for _ in range(n)]
    return pd.DataFrame(rows, columns=["g", "x"])


def test_a_score_has_a_mean_beside_open_counts_or_in_place_of_hidden_ones():
    frame = scores(a=[10, 20, 10], b=[10, 10, 20])
    assert lines_of(frame, by="g")["mean (SD)"][1:] == ["1.00 (0.716)", "1.25 (0.840)"]
    assert "mean (SD)" not in lines_of(frame, by="g", categorical="X")
    frame = scores(a=[10, 20, 10, 5, 1], b=[10, 10, 20, 2])
    assert "--numeric" in present(ALGORITHM.make(), describe(frame)).blocks[0].note
    result = describe(frame, by="g", numeric="X")
    expected = frame.groupby("g").x.agg(["mean", "std"])
    np.testing.assert_allclose(summary_of(result)[["mean", "std"]][1:], expected)
    assert result.tables["categories"].rows == result.tables["histograms"].rows == []


@pytest.mark.parametrize(
    ("groups", "figures"),
    [
        ({"a": [30, 1], "b": [30]}, [0, 0, 0]),
        ({"a": [30, 1], "b": [20, 9], "c": [40, 9]}, [2, 0, 0, 2]),
        ({"a": [30, 9, 1], "b": [20, 9, 9], "c": [40, 9, 9]}, [2, 1, 1, 2]),
        ({"a": [30, 2, 2], "b": [20]}, [1, 1, 1]),
    ],
)
def test_mean_and_deviation_of_few_values_cannot_be_solved_for_a_small_count(groups, figures):
    summary = summary_of(describe(scores(**groups), by="g", numeric="x"))
    assert list(summary[["mean", "std"]].count(axis=1)) == figures


def test_numeric_is_refused_where_it_cannot_hold():
    assert refusal(describe, patients(30), numeric="sex") == "study_column_unfit"
    assert refusal(describe, patients(30), numeric="nothing") == "unknown_column"
    assert refusal(describe, patients(30), numeric="Stage", by="stage") == "study_malformed"


@pytest.mark.parametrize("values", [30, 180])
def test_a_warning_says_why_numbers_are_read_as_text(values):
    frame = pd.DataFrame({"age": [">999", *(str(n % values) for n in range(180))]})
    (warning,) = describe(frame.assign(ward="W" + frame.age, code="0" + frame.age)).warnings
    assert "'age' has mostly numbers" in warning
    assert "999" not in warning


def test_the_table_has_enough_digits_for_the_spread():
    result = describe(pd.DataFrame({"ph": 7.4 + np.arange(21) / 2500}))
    _, mean, median = present(ALGORITHM.make(), result).blocks[0].rows
    assert (mean[1], median[1]) == ("7.4040 (0.00248)", "7.4040 (7.4020 to 7.4060)")


def test_groups_and_merged_bins_are_labelled():
    options = {"by": "stage", "columns": ["days"]}
    frame = patients(400).query("not 200 <= days < 400")
    table, _, plot = present(ALGORITHM.make(**options), describe(frame, **options)).blocks
    assert table.head[2:] == [name for name, _ in plot.series] == ["stage = 1", "stage = 2"]
    assert plot.y_axis == "Rows (bins differ in width)"


def test_warnings_do_not_depend_on_the_version_of_unicode():
    name = "x\U0001fae8\U0002ebf0\U0001fae9"  # New in Unicode 15, 15.1 and 16.
    frames = [patients(20).assign(**{name: 1}), patients(20)]
    assert name in describe(frames, columns=[name]).warnings[0]


def test_figures_of_one_site_need_its_consent():
    frames, rules = [patients(60, n).assign(home=n) for n in range(3)], DisclosureRules()
    frames[0] = frames[0].assign(own=frames[0].age, stage=[1, 2, 3] * 20)
    means = summary_of(result := describe(frames, rules, by="stage"))["mean"]
    assert any("--allow-site-figures" in warning for warning in result.warnings)
    assert (means["own"].count(), means["age"].count()) == (0, 2)
    assert np.isnan(means["age", "3"])
    assert refusal(describe, frames, rules, by="home") == "study_column_unfit"
    assert summary_of(describe(frames, by="home"))["mean"]["age"].count() == 4


def test_shares_are_compared_with_a_population(tmp_path):
    file = tmp_path / "census.csv"
    file.write_text("Column;Level;Count\nsex;F;60\nsex;m;20\nsex;x;20\nStage;1.0;5\n")
    frame = pd.DataFrame({"sex": ["f"] * 30 + ["m"] * 70, "stage": [1, 2] * 50})
    table = frame_of(describe(frame, by="stage", reference=file), "reference")
    assert list(table["count"]) == [30, 70, 0, 50]
    assert list(table.ratio) == pytest.approx([0.5, 3.5, 0, 0.5])


@pytest.mark.parametrize("rows", ["a,f,51", "a,f,-1", "a,f,", "a,,1", "a,f,x", "a,f,0\na,f,1"])
def test_a_wrong_reference_is_refused(tmp_path, rows):
    (tmp_path / "census.csv").write_text(f"column,level,share\n{rows}\n")
    assert refusal(ALGORITHM.make, reference=tmp_path / "census.csv") == "value_unfit"


def test_limits_and_unfit_columns_are_refused():
    wide = ALGORITHM.make(columns=[f"x{n}" for n in range(301)])
    assert refusal(ALGORITHM.needs, wide) == "study_too_large"
    assert refusal(describe, patients(30), by="nothing") == "unknown_column"
    assert refusal(describe, patients(30), by="days") == "study_column_unfit"
    assert refusal(describe, patients(3000), categorical=["age"]) == "study_column_unfit"


def test_a_hundred_columns_fit_with_four_groups():
    frame = pd.DataFrame(np.random.default_rng(0).integers(0, 30, (400, 100))).add_prefix("x")
    frames = [frame.assign(g=frame.index % 4)] * 2
    course, steps = trace(ALGORITHM, ALGORITHM.make(by="g"), frames)
    assert summary_of(course.result).q3.count() == 500
    assert len(steps) <= 13


def test_salt_chunks_and_division_do_not_change_the_result():
    frame, settings = patients(150), ALGORITHM.make(by="sex")
    other = run(ALGORITHM, settings, [frame[:70], frame[70:], frame[:0]], chunk_rows=32, salt=b"x")
    for name in ("summary", "categories", "histograms"):
        assert other.tables[name] == describe(frame, by="sex").tables[name]


def test_golden_vectors():
    frames = [patients(30, site) for site in range(3)]
    frames[0].loc[:3, "stage"] = 3
    frames[1]["weight"] *= 2.2
    reference = {"column": ["sex"], "level": ["f"], "share": [0.5]}
    first = superseded("describe", 1)
    check_totals("describe", first, first.make(by="sex", reference=reference), len(frames))
    check_golden("describe", ALGORITHM, ALGORITHM.make(by="sex", reference=reference), frames)
