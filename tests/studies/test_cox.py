"""The Cox model against `coxph`, `concordance` and `cox.zph` of R, and what it refuses."""

from dataclasses import replace

import numpy as np
import pandas as pd
import pytest

from compute.studies.cohort import Cohort
from compute.studies.derived.parsing import parse_definition
from compute.studies.kinds.survival import cox_concordance, cox_likelihood
from compute.studies.kinds.survival.algorithm import ALGORITHM
from compute.studies.kinds.survival.cox_ranges import SegmentTree, add_at
from compute.studies.kinds.survival.cox_report import present_cox
from compute.studies.kinds.survival.cox_strata import split_strata
from compute.studies.rules import DisclosureRules
from p2p_aios.errors import Invalid
from tests.studies.local import OPEN, frame_of, run
from tests.studies.oracle import from_r

TERMS = "arm + age + stage"
WEIGHTS = """p <- fitted(glm(arm ~ age + sex, binomial, d, epsilon = 1e-14))
d$w <- pmin(10, ifelse(d$arm == 1, mean(d$arm) / p, mean(1 - d$arm) / (1 - p)))"""
MODELS = {
    "plain": ({}, ""),
    "robust": ({"robust": True}, ", robust = TRUE"),
    "strata": ({"adjust": f"{TERMS} + strata(sex, ward)"}, "+ strata(sex, ward)"),
    "start": ({"start": "start"}, ""),
    "person": ({"start": "start", "person": "id"}, ", cluster = id"),
    "weights": ({"propensity": "arm ~ age + sex"}, ", weights = w, robust = TRUE"),
    "all": (
        {
            "adjust": f"strata(sex) + {TERMS}",
            "start": "start",
            "person": "id",
            "propensity": "arm ~ age + sex",
        },
        "+ strata(sex), weights = w, cluster = id",
    ),
}


def episodes(persons=130):
    """Late entry, up to three rows for a person, and many ties. Site 3 has no events."""
    random, rows = np.random.RandomState(1), []
    for person in range(persons):
        site, age = random.choice(4, p=[0.45, 0.3, 0.22, 0.03]), random.randint(40, 80)
        arm, start = int(random.rand() < age / 120), random.randint(0, 4)
        sex, ward, frailty = random.choice(["f", "m"]), random.randint(2), random.normal(0, 0.5)
        for _ in range(random.randint(1, 4)):
            stage, status = random.choice(["a", "b", "c"]), int(site < 3 and random.rand() < 0.7)
            time = start + 1 + int(random.exponential(np.exp(4 + arm / 2 - age / 30 + frailty)))
            rows.append((site, person, arm, age, sex, ward, stage, start, time, status))
            start = time
    names = "site id arm age sex ward stage start time status"
    return pd.DataFrame(rows, columns=names.split())


def sites_of(frame):
    return [rows for _, rows in frame.groupby("site")]


def fit(frame, chunk_rows=65536, rules=OPEN, adjust=TERMS, **options):
    settings = ALGORITHM.make("time", "status", adjust=adjust, **options)
    result = run(ALGORITHM, settings, sites_of(frame), chunk_rows=chunk_rows, rules=rules)
    return result, str(present_cox(settings, result))


def coefficients_of(result):
    table = frame_of(result, "coefficients").set_index("term")
    return table.loc[["arm", "age", "stage[T.b]", "stage[T.c]"], ["estimate", "std_error"]]


def check_against_r(result, name):
    options, more = MODELS[name]
    outcome = "Surv(start, time, status)" if "start" in options else "Surv(time, status)"
    code = f"""library(survival); {WEIGHTS}
    m <- coxph({outcome} ~ {TERMS} + strata(site) {more}, data = d, eps = 1e-11, model = TRUE)
    list(fit = cbind(coef(m), sqrt(diag(vcov(m)))), zph = cox.zph(m)$table,
         concordance = m$concordance[6:7],
         wald = drop(coef(m)[3:4] %*% solve(vcov(m)[3:4, 3:4], coef(m)[3:4])))"""
    expected = from_r(f"cox-{name}", code, sites_of(episodes()))
    np.testing.assert_allclose(coefficients_of(result), expected["fit"], rtol=1e-8)
    tests = frame_of(result, "proportional_hazards").set_index("term")
    np.testing.assert_allclose(tests.loc[["arm", "age", "stage", "GLOBAL"]], expected["zph"], 1e-7)
    concordance = [result.facts["concordance"], result.facts["concordance_std_error"]]
    np.testing.assert_allclose(concordance, expected["concordance"], rtol=1e-8)
    wald = frame_of(result, "term_tests").set_index("term").statistic
    assert wald["stage"] == pytest.approx(expected["wald"], rel=1e-8)


@pytest.mark.parametrize("name", MODELS)
def test_models_agree_with_r(name):
    result, report = fit(episodes(), **MODELS[name][0])
    check_against_r(result, name)
    assert ("sandwich" in report) == (name not in ("plain", "strata", "start"))


def test_chunks_near_ties_and_a_site_without_rows_change_nothing(monkeypatch):
    monkeypatch.setattr(cox_likelihood, "CHUNK_ROWS", 7)
    frame = episodes().eval("time = time + index % 3 * 1e-9")
    frame = frame.eval("start = start * (1 - index % 2 * 1e-10)")
    frame = pd.concat([frame, frame[:3].assign(site=4, age=np.nan)])
    check_against_r(fit(frame, chunk_rows=23, **MODELS["all"][0])[0], "all")


def test_a_collinear_term_is_left_out_of_the_tests():
    options = MODELS["all"][0] | {"adjust": f"{TERMS} + sex + strata(sex)"}
    result, _ = fit(episodes(), **options)
    check_against_r(result, "all")
    assert "constant in each stratum" in str(result.warnings)


def test_late_entry_keeps_its_digits_under_a_monotone_likelihood():
    frame = episodes().eval("mark = 1 * (status == 0 and ward == 1)")
    result, report = fit(frame, adjust=f"{TERMS} + mark", start="start", person="id")
    limit, _ = fit(frame[frame.mark == 0], start="start", person="id")
    np.testing.assert_allclose(coefficients_of(result), coefficients_of(limit), rtol=1e-6)
    assert "not tested, because a term has no finite estimate" in report


def test_a_large_site_keeps_its_fit_and_says_what_is_left_out(monkeypatch):
    frame = episodes().eval("time = time + index % 3 * 1e-9")
    whole, _ = fit(frame)
    monkeypatch.setattr(cox_likelihood, "TABLE_CELLS_MAX", 0)
    monkeypatch.setattr(cox_concordance, "CONCORDANCE_ROWS_MAX", 100)
    result, report = fit(frame, chunk_rows=23)
    np.testing.assert_allclose(coefficients_of(result), coefficients_of(whole), rtol=1e-9)
    assert "too many distinct event times" in report
    assert "more than 100 rows" in report


def test_few_events_or_one_event_time_give_no_test():
    result, report = fit(episodes().eval("status = status * (index < 8)"), adjust="age")
    assert "concordance" not in result.facts
    assert "too few events" in report
    result, _ = fit(episodes().assign(time=5))
    assert frame_of(result, "proportional_hazards").p_value.isna().all()


def test_the_own_fits_of_the_sites_are_pooled_as_by_metafor():
    code = """library(survival)
    fits <- lapply(split(d, d$site)[1:3], function(own)
        coxph(Surv(start, time, status) ~ arm + strata(sex), own, cluster = id, eps = 1e-11))
    m <- metafor::rma(sapply(fits, coef), sapply(fits, vcov), method = "DL")
    c(m$beta, m$se)"""
    options = {"adjust": "arm + strata(sex)", "start": "start", "person": "id", "meta": True}
    result, report = fit(episodes(), rules=DisclosureRules(), **options)
    expected = from_r("cox-meta", code, sites_of(episodes()))
    assert result.tables["coefficients"].rows[0][1:3] == pytest.approx(expected, rel=1e-7)
    assert "each site alone" in report
    assert result.facts["persons"] == sum(site.id.nunique() for site in sites_of(episodes()))


def refusal(frame, **options):
    with pytest.raises(Invalid, match="model_disclosive") as caught:
        fit(frame, **options)
    return caught.value.message


def set_apart(frame, condition):
    """Give each of these rows a window in which nobody else is at risk."""
    shift = frame.eval(condition) * 1000 * (1 + frame.index)
    return frame.assign(start=frame.start + shift, time=frame.time + shift)


def test_small_strata_are_refused():
    frame = episodes().eval("rare = 1 * (index < 2)").eval("copy = abs(ward - rare)")
    assert "'rare' has a level" in refusal(frame, adjust="age + strata(rare)")
    assert "strata(ward, copy)" in refusal(frame, adjust="age + strata(ward, copy)")


@pytest.mark.parametrize("status", [0, 1])
def test_a_row_that_is_isolated_in_its_stratum_is_refused_whatever_its_outcome(status):
    frame = episodes().eval("copy = ward")
    frame.loc[0, ["copy", "status"]] = 1 - frame.ward[0], status
    assert "one row has nearly all" in refusal(frame, adjust="age + copy + strata(ward)")


@pytest.mark.parametrize(
    ("condition", "why"),
    [
        ("index > 5", "share a risk set"),
        ("stage == 'a' and rank > 1", "'stage' has a level"),
        ("site > 0", "only one site"),
    ],
)
def test_windows_cannot_leave_a_few_rows_or_one_site(condition, why):
    frame = episodes().assign(rank=lambda rows: rows.groupby("stage").cumcount())
    assert why in refusal(set_apart(frame, condition), start="start", rules=DisclosureRules())


@pytest.mark.parametrize(("odd", "person"), [("index == 0", None), ("id == 0", "id")])
def test_windows_cannot_isolate_a_person(odd, person):
    frame = episodes().eval("start = start + 1000 * ward").eval("time = time + 1000 * ward")
    frame["id"] = frame.id - frame.id[frame.site == 0].mode()[0]
    frame["copy"] = frame.ward + frame.eval(odd)
    why = refusal(frame, adjust="age + copy", start="start", person=person)
    assert "one person has nearly all" in why
    fit(frame, adjust="age + copy", start="start", rules=replace(OPEN, cell_min=1))


def test_a_derived_time_cannot_empty_the_risk_sets():
    frame = episodes().eval("days = time").eval("status = 1 * (index < 6)")
    frame["time"] = frame.days * frame.status
    cohort = Cohort(derived=(parse_definition("time = days * status"),))
    settings = ALGORITHM.make("time", "status", adjust="age")
    with pytest.raises(Invalid, match="share a risk set"):
        run(ALGORITHM, settings, sites_of(frame), cohort=cohort)
    assert "share a risk set" in refusal(frame, adjust="age", robust=True)


def test_the_rows_of_one_person_do_not_fill_a_cell():
    frame = episodes()
    frame["mark"] = 1 * (frame.id == frame.id[frame.site == 0].mode()[0])
    assert "fewer than 3 persons" in refusal(frame, adjust="age + mark", person="id")


@pytest.mark.parametrize("times", [1, 2, 7, 8, 13])
def test_a_segment_tree_covers_each_range_once(times):
    tree, (first, stop) = SegmentTree(times), np.triu_indices(times + 1, 1)
    nodes, each = np.zeros((len(first), tree.nodes)), np.eye(len(first))
    for rows, covered in tree.cover((first, stop)):
        add_at(nodes, covered, each[:, rows])
    inside = (first[:, None] <= np.arange(times)) & (np.arange(times) < stop[:, None])
    assert (nodes @ tree.to_nodes(np.eye(times)).T == inside).all()
    assert (tree.to_times(nodes) == inside).all()


def test_strata_are_taken_out_of_the_terms():
    assert split_strata("strata(a, `b + c`) + I(x + y) + strata( a )") == (
        "I(x + y)",
        ("a", "b + c"),
    )
    assert split_strata("`strata(a)` + strata") == ("`strata(a)` + strata", ())
    for text in ("x * strata(a)", "strata()", "strata(a > 1)", "x - strata(a)", "(x + strata(a))"):
        with pytest.raises(Invalid, match="a term of its own"):
            split_strata(text)
