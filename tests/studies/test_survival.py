"""Survival studies against lifelines and statsmodels on the pooled rows."""

from dataclasses import replace

import numpy as np
import pandas as pd
import pytest
from lifelines import KaplanMeierFitter
from lifelines.datasets import load_waltons
from lifelines.statistics import multivariate_logrank_test
from statsmodels.duration.hazard_regression import PHReg

from compute.studies.cohort import Cohort
from compute.studies.kinds.survival import cox, life_table
from compute.studies.kinds.survival.algorithm import ALGORITHM
from compute.studies.kinds.survival.report import present
from compute.studies.rules import DisclosureRules
from p2p_aios.errors import Invalid
from tests.studies.local import OPEN, check_golden, frame_of, run, trace
from tests.studies.superseded import superseded

pytestmark = pytest.mark.filterwarnings("ignore:::lifelines.statistics")


def patients(rows=300, seed=0, groups=2):
    random = np.random.RandomState(seed)
    arm, age = np.arange(rows) % groups, random.randint(40, 80, rows)
    life = random.exponential(400 * np.exp(0.4 * arm - (age - 60) / 30))
    seen = random.uniform(0, 1500, rows)
    outcome = {"time": np.minimum(life, seen).round(), "status": 1 * (life < seen)}
    return pd.DataFrame({**outcome, "arm": arm, "age": age, "site": random.randint(0, 3, rows)})


def sites_of(frame):
    return [rows.infer_objects() for _, rows in frame.groupby("site")]


def study(frame, chunk_rows=65536, cell_min=3, **options):
    settings, rules = ALGORITHM.make("time", "status", **options), replace(OPEN, cell_min=cell_min)
    result = run(ALGORITHM, settings, sites_of(frame), chunk_rows=chunk_rows, rules=rules)
    present(settings, result)
    return result


def refusal(frame, **options):
    with pytest.raises(Invalid) as caught:
        study(frame, **options)
    return f"{caught.value.code}: {caught.value.message}"


def study_by_default(frame, accept=(), **options):
    settings = ALGORITHM.make("time", "status", **options)
    return run(ALGORITHM, settings, sites_of(frame), cohort=Cohort(accepted=accept))


def check_curves(result, frame, by="arm", error=1e-12, test_error=1e-10):
    curves, groups = frame_of(result, "curves"), frame_of(result, "groups").set_index("group")
    for group, rows in frame.groupby(frame[by].astype(str)):
        ours, fit = curves[curves.group == group], KaplanMeierFitter().fit(rows.time, rows.status)
        theirs = fit.survival_function_.join(fit.confidence_interval_).asof(ours.time.to_numpy())
        assert len(ours)
        errors, counted = abs(ours.iloc[:, 5:8] - theirs.to_numpy()), ours.dropna(subset="at_risk")
        assert (errors.max(axis=1, skipna=False) <= error + 0.005 * ours.at_risk.isna()).all()
        assert ours.survival.is_monotonic_decreasing
        assert list(counted.at_risk) == [(rows.time > time).sum() for time in counted.time]
        known = ours.dropna(subset="n_risk")
        assert list(known.n_risk) == [(rows.time >= time).sum() for time in known.time]
        after, median = groups.loc[group, ["median_after", "median"]]
        assert after <= fit.median_survival_time_ <= (np.inf if pd.isna(median) else median)
    test = multivariate_logrank_test(frame.time, frame[by], frame.status)
    expected = [test.test_statistic, test.degrees_of_freedom, test.p_value]
    assert result.tables["log_rank"].rows[0] == pytest.approx(expected, rel=test_error)


def check_cox(result, frame, terms):
    outcome = {"status": frame.status.to_numpy(), "strata": frame.site.to_numpy()}
    fit = PHReg.from_formula(f"time ~ {terms}", frame, ties="efron", **outcome).fit(tol=1e-12)
    ours = frame_of(result, "coefficients").set_index("term").loc[fit.model.exog_names]
    np.testing.assert_allclose(ours.estimate, fit.params, rtol=1e-9)
    np.testing.assert_allclose(ours.std_error, fit.bse, rtol=1e-7)


@pytest.mark.parametrize(
    ("name", "by", "adjust"),
    [
        ("gbsg2", "tgrade", "horTh * age + tsize + np.log(pnodes) + progrec"),
        ("rossi", "fin", "age + race + wexp + mar + paro + prio"),
        ("lung", "sex", "age"),
    ],
)
def test_published_cohorts_give_the_pooled_answer(shared, name, by, adjust):
    frame = pd.read_csv(shared / "data" / "statistics" / f"{name}.csv")
    frame = frame.rename(columns={"cens": "status", "arrest": "status", "week": "time"})
    frame = frame.assign(site=frame.get("inst", frame.index % 4)).dropna(subset="site")
    result = study(frame, by=by, adjust=adjust)
    check_curves(result, frame, by)
    check_cox(result, frame, f"C({by}) + {adjust}")
    assert frame_of(result, "groups").events.sum() == frame.status.sum()


@pytest.mark.parametrize(
    "convert",
    [
        lambda days: days / 365.25,
        lambda days: (days + days.index / 1000) * 1e-30,
        lambda days: np.where(days < 30, -0.0, days * 86400e9),
    ],
    ids=["years", "no ties", "zeros"],
)
def test_times_are_exact_in_any_unit(convert):
    frame = patients(groups=4).assign(time=lambda rows: convert(rows.time))
    result = study(frame, by="arm")
    check_curves(result, frame)
    assert (result.facts["survival_error_max"], result.warnings) == (0, [])


def with_rounding_errors(frame):
    entry = np.random.RandomState(0).uniform(20, 80, len(frame)).round(1)
    return frame.assign(time=(entry + frame.time).round(1) - entry)


@pytest.mark.parametrize(("chunk_rows", "times"), [(65536, None), (7, "0.3,0.5,0.8")])
@pytest.mark.parametrize(
    "spoil", [with_rounding_errors, lambda rows: rows.eval("time = time + index % 2 * 1e-8")]
)
def test_times_that_differ_by_rounding_are_ties(spoil, chunk_rows, times):
    frame = patients().assign(time=lambda rows: rows.time // 100 / 10)
    result = study(spoil(frame), chunk_rows, by="arm", times=times)
    assert result.tables["curves"] == study(frame, by="arm", times=times).tables["curves"]
    check_curves(result, frame)
    # From survdiff and coxph of R, on the spoilt times.
    assert result.tables["log_rank"].rows[0][0] == pytest.approx(7.9289315427, rel=1e-9)
    assert result.tables["coefficients"].rows[0][1] == pytest.approx(-0.41019528884, rel=1e-7)


def test_close_times_beyond_the_tolerance_stay_apart():
    frame = patients().assign(time=lambda rows: rows.time // 100 / 10 + rows.index % 3 * 2e-8)
    check_curves(result := study(frame, by="arm"), frame)
    check_cox(result, frame, "C(arm)")


def test_rows_at_risk_are_counted_at_the_time_unless_that_gives_a_small_count():
    times = np.repeat([6, 12, 15, 18, 20, 24, 30], [42, 21, 9, 1, 2, 9, 7])
    result = study(patients(91).assign(time=times, status=1), times="6,12,18,24")
    assert [line[2] for line in result.tables["curves"].rows] == [49, 28, 18, 7]
    assert [line[8] for line in result.tables["curves"].rows] == [91, 49, None, None]
    table = present(ALGORITHM.make("time", "status"), result).blocks[3]
    assert [row[1] for row in table.rows[1:]] == ["91", "49", "≥ 18", "≥ 7"]


def test_too_many_times_are_rounded_within_the_stated_error(monkeypatch):
    monkeypatch.setattr(life_table, "EVENT_TIMES_MAX", 300)
    frame = patients(3000).assign(time=lambda rows: rows.time + np.sin(rows.index) ** 2)
    result = study(frame, by="arm", times=[100, 300, 600])
    assert 0 < result.facts["survival_error_max"] <= 0.01
    assert "fine grid" in result.warnings[0]
    check_curves(result, frame, error=result.facts["survival_error_max"], test_error=0.01)


@pytest.mark.parametrize(("chunk_rows", "unit"), [(1, 100), (4, 400), (7, 50), (16, 1), (5, 9999)])
def test_ties_may_span_chunks_and_a_site_may_lack_events(monkeypatch, chunk_rows, unit):
    monkeypatch.setattr(cox, "CHUNK_ROWS", 3)
    frame = patients(90).assign(time=lambda rows: rows.time // unit + 1)
    frame.loc[frame.site == 2, "status"] = 0
    check_cox(study(frame, chunk_rows, adjust=["age", "arm"]), frame, "age + arm")


def test_a_site_may_have_no_complete_row():
    frame = patients().assign(age=lambda rows: rows.age.where(rows.site > 0))
    check_cox(study(frame, by="arm", adjust="arm * age"), frame.dropna(), "C(arm) * age")


def test_a_shift_between_sites_changes_nothing():
    frame = patients()
    check_cox(study(frame.assign(age=frame.age + 1e5 * frame.site), adjust="age"), frame, "age")


def test_collinear_terms_are_named():
    frame = patients().eval("months = 12 * age").eval("beds = 0.1 + site / 7")
    result = study(frame, adjust="beds + age + months")
    assert "left out: 'beds', 'months'." in result.warnings[0]
    check_cox(result, frame, "age")
    check_curves(result := study(frame, by="site"), frame, "site")
    assert frame_of(result, "coefficients").estimate.isna().all()


@pytest.mark.parametrize("mark", ["status == 0 and arm == 1", "time < 60"])
def test_a_monotone_likelihood_is_named(mark):
    frame = patients().assign(mark=lambda rows: 1 * rows.eval(mark))
    result = study(frame, adjust="age + mark")
    assert "no finite estimate: 'mark'." in result.warnings[0]
    check_cox(result, frame.eval("site = 2 * site + mark"), "age")


def test_a_term_that_orders_all_events_is_named():
    frame = patients().eval("time = time + index / 1000").eval("years = time / 365")
    result = study(frame, adjust="years + age")
    assert "values in: 'years'." in result.warnings[0]
    assert result.tables["coefficients"].rows[0][1] is None


@pytest.mark.parametrize("seed", range(24))
def test_no_small_count_or_last_time_follows_from_the_tables(seed):
    frame, cell_min = patients(24 + 5 * seed, seed), 3 + seed % 3
    times = sorted(set(frame.time))[-100:] if seed % 2 else None
    result = study(frame, cell_min=cell_min, by="arm", times=times)
    curves = frame_of(result, "curves")
    for group, rows, events, *median in result.tables["groups"].rows:
        curve, people = curves[curves.group == group], frame[frame.arm == int(group)]
        times, curve = curve.time, curve.dropna(subset="at_risk")
        numbers = curves[curves.group == group][["n_risk", "at_risk"]].stack().dropna()
        assert all(n == 0 or n >= cell_min for n in -np.diff([rows, *numbers, 0]))
        counts = [rows, *curve.at_risk, *curve.events, *curve.censored]
        counts += [*np.diff([0, *(people.status[people.time <= time].sum() for time in times)])]
        if events is not None:
            counts += [events - curve.events.sum(), rows - events - curve.censored.sum()]
        assert all(count == 0 or count >= cell_min for count in counts)
        assert list(curve.at_risk) == list(rows - (curve.events + curve.censored).cumsum())
        ordered = sorted(people.time)
        assert all(ordered[cell_min - 1] <= time <= ordered[-cell_min] for time in times)
        assert set(median[:2]) <= {0, None, *times}


def test_a_single_censored_row_ends_the_counts_and_hides_the_total():
    frame = patients(60).assign(time=range(1, 61), status=lambda rows: 1 * (rows.time != 45))
    result = study(frame, times="0, 20,30,40,50")
    assert result.tables["groups"].rows[0][:5] == ["all", 60, None, 20, 30]
    assert result.tables["curves"].rows[-1] == ["all", 50, None, None, None, 0.18, 0.09, 0.29, None]
    assert "rounded" in present(ALGORITHM.make("time", "status"), result).blocks[3].note
    assert "only 1 of the times" in study(frame, times="20,21").warnings[-1]


def test_few_censored_rows_leave_a_whole_curve():
    frame = load_waltons().set_axis(["time", "status", "arm"], axis=1).eval("site = index % 3")
    check_curves(result := study(frame, by="arm"), frame)
    assert result.tables["groups"].rows[0][:5] == ["control", 129, 122, 55, 60]
    assert (frame_of(result, "curves").group == "control").sum() >= 6


def test_the_curve_of_a_site_needs_its_consent():
    settings, rules = ALGORITHM.make("time", "status", by="site"), DisclosureRules()
    with pytest.raises(Invalid, match="marks the rows of one site"):
        run(ALGORITHM, settings, sites_of(patients()), rules=rules)


def test_the_common_end_of_follow_up_can_be_shown():
    frame = patients().eval("status = status * (time <= 365)")
    frame["time"] = frame.time.clip(0, 365)
    check_curves(result := study(frame, by="arm", times=[365, 400]), frame)
    assert list(frame_of(result, "curves").time) == [365, 365]


def coded(*codes):
    frame = patients(90)
    cells = [codes[row.site % len(codes)][row.status] for row in frame.itertuples()]
    return frame.assign(status=pd.Series(cells, dtype=object))


@pytest.mark.parametrize(
    ("codes", "value"),
    [
        ([(False, True), ("No", "YES"), ("false", "true")], None),
        ([(1, 2)], None),
        ([(1, 2)], 2.0),
        ([(1, 0)], False),
        ([("alive", "dead"), ("Alive", "Dead")], "dead"),
        ([("alive", "Dead")], None),
        ([("Unchecked", "Checked")], None),
    ],
)
def test_codes_of_events(codes, value):
    result = study(coded(*codes), event_value=value)
    assert result.tables == study(coded((0, 1))).tables
    own = [text for text in result.warnings if not text.startswith("At 'site-1'")]
    assert (own != result.warnings) == (("lost", "Dead") in codes)
    assert len(own) == (codes == [(1, 2)] and value is None)


def test_sites_that_code_differently_are_noticed():
    for other in (1, 2), (0, 2), ("alive", "dead"):
        why = refusal(coded((0, 1), other))
        assert why.startswith("study_events_unclear")
        assert "at 'site-1', nor" in why
        assert "Check that" in str(study(coded((0, 1), other), event_value=1).warnings)
    assert "study_events_unclear" in refusal(coded(("yes", "yes"), (1, 2)))
    assert "Check that" in study(coded((0, 1), (1, 1))).warnings[0]


@pytest.mark.parametrize("name", ["CNSR", "is_censored", "Alive"])
def test_a_name_that_suggests_censoring_needs_the_value_of_an_event(name):
    with pytest.raises(Invalid, match="--event-value 0"):
        ALGORITHM.make("time", name)
    settings, frame = ALGORITHM.make("time", name, 0), patients(90)
    result = run(ALGORITHM, settings, sites_of(frame.eval(f"{name} = 1 - status")))
    assert result.tables == study(frame).tables
    assert present(settings, result).title == f"Survival (event: {name} = '0')"


@pytest.mark.parametrize(
    ("others", "named", "warns"),
    [
        (["Alive"] * 9 + ["ALIVE"], "'Alive'", False),
        (["no", "0"] * 5, "'0', 'no'", False),
        (["Alive", "Deceased"] * 5, "'Alive', 'Deceased'", True),
        (["Alive"] * 9 + ["secret"], "'Alive' and one or more rare values", True),
        (["secret"], "all other values", False),
        ([f"secret {n}" for n in range(9)], "all other values", True),
    ],
)
def test_censored_values_are_listed_unless_they_are_rare(others, named, warns):
    frame = patients(60).assign(status=others + ["Dead"] * (60 - len(others)))
    result = study(frame, event_value="dead")
    table = present(ALGORITHM.make("time", "status"), result).blocks[0]
    assert table.rows == [("Event", "'Dead'"), ("Censored", named)]
    assert (f"count as censored: {named}." in " ".join(result.warnings)) == warns
    assert "secret" not in str(result)


@pytest.mark.parametrize(("rows", "status", "warns"), [(4, 0, False), (6, 1, False), (20, 0, True)])
def test_a_small_site_may_have_one_outcome_by_chance(rows, status, warns):
    frame = pd.concat([patients(), patients(rows).assign(site=3, status=status)])
    assert ("Check that" in " ".join(study(frame).warnings)) == warns


@pytest.mark.parametrize("other", ["Deceased", "unknown", "Transplant"])
def test_several_censored_values_are_refused_until_they_are_named(other):
    frame = patients(120).assign(status=["Dead", "Alive", other] * 40)
    with pytest.raises(Invalid, match=f"study_events_unclear.*'{other}'.*--accept status"):
        study_by_default(frame, event_value="Dead")
    assert not study_by_default(frame, event_value="Dead", competing=other).warnings
    accepted = study_by_default(frame, ("status",), event_value="Dead")
    assert "count as censored" in str(accepted.warnings)


@pytest.mark.parametrize("codes", [(0, 0), (1, 1), (1, 2)])
def test_a_site_with_one_outcome_or_other_codes_is_refused(codes):
    frame = coded((0, 1), codes)
    with pytest.raises(Invalid, match=r"sites_differ.*event at every site.*--accept status"):
        study_by_default(frame, event_value=1)
    assert "Check that" in str(study_by_default(frame, ("status",), event_value=1).warnings)


def test_follow_up_without_censoring_is_not_refused():
    assert study_by_default(patients(90).assign(status=1)).tables["groups"].rows[0][1:3] == [90, 90]


def test_only_a_small_site_may_lack_censored_rows_beside_competing_events():
    def with_sites_of(rows):
        fewer = patients(rows).assign(site=3, status=[0, 1] * (rows // 2))
        frame = patients().assign(status=[0, 1, 2] * 100)
        return pd.concat([frame, fewer, fewer.assign(site=4, status=fewer.status + 1)])

    assert "Check that" not in str(study_by_default(with_sites_of(4), competing=2).warnings)
    with pytest.raises(Invalid, match=r"sites_differ.*event at every site"):
        study_by_default(with_sites_of(40), competing=2)


def test_unfit_rows_are_refused():
    frame = patients(60)
    assert "negative times" in refusal(frame.eval("time = time - 100"))
    assert "needs numbers" in refusal(frame.assign(time="long"))
    assert refusal(frame.assign(status=0)) == refusal(frame.assign(status=frame.index < 2))
    assert "model_disclosive" in refusal(frame.assign(arm=frame.index < 2), by="arm")


@pytest.mark.parametrize(
    "options",
    [{"by": "status"}, {"adjust": "log(time)"}]
    + [{"times": times} for times in ("1,x", "-1", "nan", "1e999", range(101))],
)
def test_unfit_options_are_refused_before_payment(options):
    with pytest.raises(Invalid, match="time"):
        ALGORITHM.make("time", "status", **options)


def test_curves_do_not_depend_on_the_division_of_the_rows():
    frame = patients()
    assert study(frame).tables == study(frame.assign(site=frame.status), chunk_rows=50).tables


@pytest.mark.parametrize("algorithm", [superseded("survival", 1), ALGORITHM], ids=["v1", "v2"])
def test_golden_vectors(algorithm):
    settings = algorithm.make("time", "status", by="arm", adjust="age")
    sites = sites_of(patients(90))
    assert len(trace(algorithm, settings, sites)[1]) <= 14
    check_golden("survival", algorithm, settings, sites)
