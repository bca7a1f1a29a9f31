"""`describe --tests` against R, and what it must not show."""

from dataclasses import replace

import numpy as np
import pandas as pd
import pytest
from scipy import stats

from compute.studies.descriptive.fisher import fisher_p
from compute.studies.descriptive.moments import Grouping
from compute.studies.descriptive.ranks import RankScale, rank_in_bins
from compute.studies.kinds.describe import comparisons
from compute.studies.kinds.describe.algorithm import ALGORITHM
from compute.studies.kinds.describe.report import present
from compute.studies.result import ResultTable, StudyResult
from p2p_aios.errors import Invalid
from tests.studies.local import check_golden, frame_of, run
from tests.studies.oracle import from_r

IN_R = """
g <- d$arm
two <- nlevels(g) == 2
over_pairs <- function(x, f) mean(combn(split(x, g), 2, function(s) f(s[[1]], s[[2]])))
of_means <- function(a, b) {
  a <- na.omit(a); b <- na.omit(b)
  abs(mean(a) - mean(b)) / sqrt((var(a) + var(b)) / 2)
}
of_shares <- function(a, b) {
  p <- c(prop.table(table(a)))[-1]; q <- c(prop.table(table(b)))[-1]
  sqrt(mahalanobis(p, q, (diag(p + q, length(p)) - p %o% p - q %o% q) / 2))
}
row <- function(t, smd = NULL) I(unname(c(t$statistic, t$parameter, t$p.value, smd)))
lapply(d[setdiff(names(d), c("arm", "site"))], function(x) {
  out <- list()
  if (nlevels(factor(x)) < 10) {
    smd <- over_pairs(factor(x), of_shares)
    out$chi_squared <- row(suppressWarnings(chisq.test(x, g)), smd)
    out$fisher <- row(fisher.test(x, g, workspace = 2e7), smd)
  }
  if (is.numeric(x) && two) {
    out$welch <- row(t.test(x ~ g), over_pairs(x, of_means))
    out$mann_whitney <- row(wilcox.test(x ~ g, exact = FALSE))
  } else if (is.numeric(x)) {
    out$anova <- row(oneway.test(x ~ g, var.equal = TRUE), over_pairs(x, of_means))
    out$kruskal_wallis <- row(kruskal.test(x ~ g))
  }
  out
})
"""
FIGURES = ["statistic", "df", "df_residual", "p_value", "smd"]


def trial(arms="ab", rows=240):
    random = np.random.RandomState(1)
    arm = np.resize(range(len(arms)), rows)
    frame = pd.DataFrame(
        {
            "arm": np.array([*arms])[arm],
            "age": random.normal(55 + 2 * arm, 10 + 3 * arm).round(),
            "crp": random.lognormal(arm / 3, 2).round(6),
            "sex": random.choice(["f", "m"], rows),
            "stage": random.choice([1, 2, 4], rows),
            "pain": random.choice([-1, 0, 2, 10], rows),
            "blood": random.choice(["A", "B"], rows),
        }
    )
    frame.loc[: 3 * len(arms), "blood"] = "AB"
    frame.loc[30:40, ["age", "sex"]] = None
    frame.loc[rows - 50 :, "arm"] = None
    return frame


def sites_of(frame):
    return [frame[::2], frame[1::4], frame[3::4], frame[:0]]


def counted(levels, **arms):
    parts = (pd.DataFrame({"arm": arm, "x": np.repeat(levels, n)}) for arm, n in arms.items())
    return pd.concat(parts, ignore_index=True)


def compare(frame, **options):
    settings = ALGORITHM.make(by="arm", tests=True, **options)
    result = run(ALGORITHM, settings, sites_of(frame), chunk_rows=70)
    report = present(settings, result)
    assert {len(row) for row in report.blocks[0].rows} == {len(report.blocks[0].head)}
    return frame_of(result, "tests"), report


@pytest.mark.parametrize("arms", ["ab", "abc"])
def test_all_figures_agree_with_r(arms):
    expected = from_r(f"describe-{arms}", IN_R, [trial(arms)])
    tests, report = compare(trial(arms), numeric="pain")
    for _, row in tests.iterrows():
        ours, theirs = row[FIGURES].dropna().tolist(), expected[row.column][row.test]
        if row.note == comparisons.BINNED:
            assert ours == pytest.approx(theirs[-1:], rel=0.05)
        else:
            assert ours == pytest.approx(theirs, rel=1e-8), row
    first = tests.groupby("column").test.first()
    assert (first.sex, first.blood) == ("chi_squared", "fisher")
    lines = {name: cells[-2:] for name, *cells in report.blocks[0].rows}
    p, smd = expected["blood"]["fisher"]
    assert lines["blood, n (%)"] == [f"{p:.3f}†", f"{smd:.3f}"]
    for text in report.methods, report.blocks[0].note:
        assert ("Welch" in text, "ANOVA" in text) == (arms == "ab", arms == "abc")
        assert "Yates" in text
        assert "as ties" in text
        assert "not compared" in text


def test_fishers_test_agrees_with_r_for_any_shape():
    tables = [
        [[3, 3], [3, 3]],
        [[0, 40], [9, 0]],
        [[7, 3_000_000], [0, 2_000_000]],
        [[3, 40, 90, 60, 100], [5, 60, 70, 66, 90]],
        [[1, 3, 10, 6], [2, 3, 10, 7], [1, 6, 0, 2]],
    ]
    spelled = (str(table)[1:-1].replace("[", "c(").replace("]", ")") for table in tables)
    calls = ", ".join(f"fisher.test(rbind({rows}), workspace = 2e7)$p.value" for rows in spelled)
    expected = from_r("describe-fisher", f"c({calls})", [trial()])
    ours = [float(fisher_p(table, comparisons.FISHER_WORK_MAX)) for table in tables]
    assert ours == pytest.approx(expected, rel=1e-7)
    assert fisher_p([[3] * 200] * 5, 100) is None


def test_a_table_too_large_for_fisher_is_marked(monkeypatch):
    monkeypatch.setattr(comparisons, "FISHER_STUDY_WORK_MAX", 10)
    tests, report = compare(trial()[["arm", "blood"]])
    assert tests.note.tolist() == [comparisons.SPARSE, comparisons.TOO_LARGE]
    assert report.blocks[0].rows[1][-2].endswith("‡")
    assert "too large" in report.methods


@pytest.mark.parametrize(
    "change",
    [
        lambda x: x * 1e-200,
        lambda x: x + 1e12,
        lambda x: x.where(x > x.quantile(0.8), 0),
        lambda x: x.where(x.index != 5, 1e300),
    ],
)
def test_ranks_suit_any_scale(change):
    frame = trial()[["arm"]].assign(x=change(trial().crp))
    expected = stats.mannwhitneyu(*(own.x for _, own in frame.groupby("arm"))).pvalue
    assert compare(frame)[0].p_value[1] == pytest.approx(expected, rel=0.05)


def test_false_counts_cannot_ask_for_many_bins():
    asking = rank_in_bins("x", Grouping("arm", ("a", "b")), {0: 9, 1: 9}, RankScale(0, 1), 3)
    spans = next(asking).spans
    with pytest.raises(ValueError, match="no rows"):
        asking.send([10**9] * len(spans))


@pytest.mark.parametrize(
    "frame",
    [
        counted(["no", "yes"], a=[30, 1], b=[25, 9]),
        counted(["no", "yes", "rare"], a=[30, 9, 1], b=[25, 9, 0]),
        counted([1, 2, 3], a=[30, 9, 2], b=[25, 9, 5], c=[9, 9, 9]),
        trial()[["arm", "crp"]].assign(crp=lambda f: f.crp.where((f.arm == "a") | (f.index < 4))),
        trial()[["arm", "crp"]].assign(crp=lambda f: f.crp * ((f.arm != "b") | (f.index < 4))),
    ],
)
def test_a_test_is_hidden_with_its_cell(frame):
    tests, report = compare(frame)
    assert set(tests.note) == {comparisons.HIDDEN}
    assert tests[FIGURES].isna().all(axis=None)
    assert report.blocks[0].rows[1][-2:] == ["—", "—"]


def test_ranks_do_not_solve_for_the_small_count_of_a_score():
    tests, _ = compare(counted([1, 2, 3, 4], a=[9, 9, 9, 1], b=[9, 8, 7, 6]), numeric="x")
    assert tests.p_value.notna().tolist() == [True, False]


def test_constant_and_separated_columns():
    frame = counted([0, 1], a=[9, 0], b=[0, 9]).assign(same="yes", dose=lambda f: f.x)
    tests = compare(frame, numeric="dose")[0].drop_duplicates("column").set_index("column")
    assert tests.p_value.x < 0.001
    assert tests.smd.dropna().to_dict() == {"same": 0}
    assert tests.note.same == tests.note.dose == comparisons.UNDEFINED


def test_groups_without_values_are_left_out():
    frame = trial("abc")[["arm", "age", "crp"]]
    frame = frame.assign(age=frame.age[frame.arm != "a"], crp=frame.crp[frame.arm == "a"])
    tests, report = compare(frame)
    assert tests.groups.tolist() == [2, 2, 1, 1]
    assert tests.p_value.count() == 2
    assert report.blocks[0].rows[1][-2].endswith("§")


def test_labels_and_the_order_of_levels():
    def conduct(settings, study):
        orders = {"ARM": ("b", "a"), "x": ("low", "unused", "Middle", "high")}
        return ALGORITHM.conduct(settings, replace(study, level_orders=orders))

    frame = counted(["low", "middle", "high"], a=[9, 6, 3], b=[4, 5, 9])
    frame["band"] = np.resize([">=65", "<50", "50-64"], len(frame))
    settings = ALGORITHM.make(by="arm", tests=True)
    result = run(replace(ALGORITHM, conduct=conduct), settings, sites_of(frame))
    labels = ResultTable(("column", "label"), [("x", "Risk"), ("arm", "Treatment")])
    table = present(settings, result.joined(StudyResult({"labels": labels}))).blocks[0]
    assert (table.title, table.head[2:4]) == ("Characteristics by Treatment", ["b", "a"])
    names = "|".join(row[0].strip() for row in table.rows)
    assert names == "Rows|Risk, n (%)|low|middle|high|band, n (%)|<50|50-64|>=65"
    expected = stats.mannwhitneyu(np.repeat(range(3), [9, 6, 3]), np.repeat(range(3), [4, 5, 9]))
    p_values = frame_of(result, "tests").set_index("test").p_value
    assert p_values.mann_whitney == pytest.approx(expected.pvalue)


def test_refusals():
    with pytest.raises(Invalid, match="--by"):
        ALGORITHM.needs(ALGORITHM.make(tests=True))


def test_golden_vectors():
    settings = ALGORITHM.make(by="arm", tests=True, columns=["age", "stage", "blood"])
    check_golden("describe-tests", ALGORITHM, settings, sites_of(trial()))
