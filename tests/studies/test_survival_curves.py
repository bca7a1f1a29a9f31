"""Steps, medians, tests and cumulative incidence against R, and what they may show together."""

from xml.etree import ElementTree

import numpy as np
import pandas as pd
import pytest

from compute.studies.kinds.survival import life_table
from compute.studies.kinds.survival.algorithm import ALGORITHM
from compute.studies.kinds.survival.report import present
from compute.studies.reports.plots import draw_steps
from p2p_aios.errors import Invalid
from tests.studies.local import frame_of
from tests.studies.oracle import from_r
from tests.studies.test_survival import patients, refusal, sites_of, study

MEDIANS = ["median_time", "median_low", "median_high"]
SURVFIT = """
library(survival); fit <- survfit(%s ~ arm, d, conf.type = "log-log"); s <- summary(fit)
list(steps = cbind(s$time, s$surv, s$lower, s$upper), medians = s$table[, 7:9],
     tests = sapply(c(. ~ ., . ~ . + strata(site, sex)), function(more) {
       model <- update(formula(fit$call$formula), . ~ factor(arm))
       %s}))
"""


def cohort(rows=150, seed=1, groups=3):
    """With ties, a sex, and a late entry for two thirds."""
    frame, random = patients(rows, seed, groups), np.random.RandomState(seed)
    time = frame.time // 20 + 1
    entry = np.floor(time * random.uniform(-0.5, 1, rows).clip(0))
    return frame.assign(time=time, entry=entry, sex=random.randint(0, 2, rows))


def with_competing(frame):
    return frame.assign(status=frame.status * (1 + (frame.age % 3 == 0)))


def report_of(frame, **options):
    return present(ALGORITHM.make("time", "status", **options), study(frame, **options))


def drops_of(result):
    return frame_of(result, "steps").drop_duplicates(["group", "survival"]).iloc[:, 1:]


@pytest.mark.parametrize(
    ("start", "outcome", "test"),
    [
        (None, "Surv(time, status)", "survdiff(update(model, more), d)$chisq"),
        (
            "entry",
            "Surv(entry, time, status)",
            'coxph(update(model, more), d, ties = "exact", iter.max = 0)$score',
        ),
    ],
)
def test_without_a_least_cell_all_figures_are_those_of_r(start, outcome, test):
    frame = cohort(90)
    r = from_r(f"curves-{start or 'plain'}", SURVFIT % (outcome, test), sites_of(frame))
    result = study(frame, 13, cell_min=1, by="arm", adjust="strata(sex)", start=start)
    np.testing.assert_allclose(drops_of(result), pd.DataFrame(r["steps"]).fillna(0), rtol=1e-12)
    medians = frame_of(result, "groups")[MEDIANS].astype(float)
    np.testing.assert_array_equal(medians, np.array(r["medians"], float))
    tests = [result.tables[name].rows[0][0] for name in ("log_rank", "log_rank_stratified")]
    assert tests == pytest.approx(r["tests"], rel=1e-11)
    for group, time, n_risk in result.tables["at_risk"].rows:
        rows = frame[(frame.arm == int(group)) & (frame.time >= time)]
        assert n_risk == ((rows.entry < (time or 1)).sum() if start else len(rows))


def test_cumulative_incidence_and_grays_test_are_those_of_cmprsk():
    frame = with_competing(cohort())
    code = """fit <- cmprsk::cuminc(d$time, d$status, d$arm)
    at <- cmprsk::timepoints(fit, c(5, 12, 30))
    list(share = c(t(at$est[1:3, ])), variance = c(t(at$var[1:3, ])), gray = fit$Tests[1, 1])"""
    r = from_r("curves-competing", code, sites_of(frame))
    result = study(frame, 20, cell_min=1, by="arm", competing=2, times="5,12,30")
    ours = frame_of(result, "incidence")
    np.testing.assert_allclose(ours.incidence, r["share"], rtol=1e-12)
    np.testing.assert_allclose(ours.std_error**2, r["variance"], rtol=1e-11)
    assert result.tables["gray"].rows[0][:2] == pytest.approx([r["gray"], 2], rel=1e-11)
    assert frame_of(result, "groups").competing.sum() == (frame.status == 2).sum()
    assert "curves" not in result.tables
    assert result.facts["censored_values"] == "'0'"


def test_cumulative_incidence_allows_for_delayed_entry():
    frame = with_competing(cohort())
    code = """library(survival)
    fit <- survfit(Surv(entry, time, factor(status)) ~ arm, d, id = seq_len(nrow(d)))
    summary(fit, c(12, 30))$pstate[, 2]"""
    result = study(frame, cell_min=1, by="arm", competing="2", start="entry", times="12,30")
    r = from_r("curves-competing-entry", code, sites_of(frame))
    np.testing.assert_allclose(frame_of(result, "incidence").incidence, r, rtol=1e-12)
    assert "Gray's test is left out" in " ".join(result.warnings)


def test_a_competing_value_that_no_row_has_is_named():
    assert "'daed' of --competing" in study(cohort(), competing=["daed"]).warnings[0]


@pytest.mark.parametrize("seed", range(16))
def test_no_small_count_follows_from_all_tables_together(seed):
    frame, cell_min = patients(30 + 9 * seed, seed), 3 + seed % 3
    frame = frame.eval("time = time + (index + 1) / 1009")
    options = {"times": [90, 100, 365, 900]} if seed % 2 else {}
    if seed % 4 > 1:
        frame, options["competing"] = with_competing(frame), 2
    result = study(frame, cell_min=cell_min, **options)
    table = frame_of(result, "incidence" if "competing" in options else "curves")
    steps, total = frame_of(result, "steps"), result.tables["groups"].rows[0][2]
    events = [(frame.status[frame.time <= time] == 1).sum() for time in {*steps.time, *table.time}]
    at_risk = [*table.at_risk, *table.n_risk, *frame_of(result, "at_risk").n_risk]
    counts = [table[name].dropna().cumsum() for name in ("censored", "competing") if name in table]
    for told in [*events, total], at_risk, *counts:
        assert (np.diff(np.unique(pd.Series([0, *told]).dropna())) >= cell_min).all()
    assert not set(steps.time) & set(frame.time)
    assert steps.iloc[:, 2:].equals(steps.iloc[:, 2:].round(2))
    assert len(steps) >= (frame.status == 1).sum() // (2 * cell_min)
    assert total is not None or "times" in options


def test_an_asked_time_outranks_the_total_and_earlier_times():
    frame = patients(60).assign(time=range(1, 61)).eval("status = (20 < time < 32) * 1")
    assert study(frame).tables["groups"].rows[0][2] == 11
    result = study(frame, times="10,29,30")
    assert list(frame_of(result, "curves").time) == [10, 30]
    assert result.tables["groups"].rows[0][2] is None
    assert "not at 29." in result.warnings[0]


def test_a_median_needs_rows_on_each_side():
    frame = patients(12).assign(time=range(1, 13), status=1)
    assert study(frame, cell_min=1).tables["groups"].rows[0][5:8] == [6.5, 2, 10]
    assert report_of(frame).blocks[1].rows[0][-1] == "6.5 (— to —)"
    frame = patients(60).assign(time=range(1, 61)).eval("status = (time < 9) * 1")
    assert report_of(frame).blocks[1].rows[0][-1] == "NR (NR to NR)"


def in_two_rows(frame, first_status):
    frame = frame.assign(who=frame.index, entry=0)
    first = frame.assign(time=frame.time / 2, status=first_status)
    return pd.concat([first, frame.assign(entry=frame.time / 2)])


def test_a_course_in_several_rows_gives_the_same_curve():
    frame = cohort(60)
    divided = study(in_two_rows(frame, 0), 7, cell_min=1, start="entry", person="who")
    for table in "steps", "at_risk":
        assert divided.tables[table] == study(frame, cell_min=1).tables[table]


@pytest.mark.parametrize(("first_status", "start"), [(1, "entry"), (0, None)])
def test_repeated_events_and_overlapping_rows_get_no_curve(first_status, start):
    frame = in_two_rows(cohort(60), first_status)
    result = study(frame, 30, by="arm", start=start, person="who")
    assert not {"curves", "steps", "log_rank", "log_rank_stratified"} & set(result.tables)
    assert frame_of(result, "groups").events.sum() == frame.status.sum()
    assert frame_of(result, "groups")[["median", *MEDIANS]].isna().all(axis=None)
    assert "are left out, because" in " ".join(result.warnings)


def test_an_event_before_most_entries_is_warned_of():
    frame = cohort(60).eval("entry = entry + 50").eval("time = time + 50")
    assert report_of(frame, start="entry").blocks[2].ticks[0] in range(40, 51)
    frame.loc[0, ["entry", "time", "status"]] = 0, 5, 1
    assert "is unreliable" in " ".join(study(frame, start="entry").warnings)


def test_rounded_times_keep_late_entries_at_risk(monkeypatch):
    monkeypatch.setattr(life_table, "EVENT_TIMES_MAX", 8)
    result = study(cohort().eval("entry = time - 0.001"), start="entry")
    assert result.facts["survival_error_max"] is None


@pytest.mark.parametrize("entry", ["time", "-1"])
def test_an_impossible_start_is_refused(entry):
    assert "not before 'time'" in refusal(cohort(30).eval(f"entry = {entry}"), start="entry")


def test_curves_beside_a_weighted_model_say_that_they_are_unweighted():
    report = report_of(cohort(groups=2), by="arm", propensity="arm ~ age")
    assert all(block.title.endswith("(unweighted)") for block in report.blocks[1:5])
    assert "unweighted" in report.blocks[2].y_axis


def test_the_plot_has_only_steps_and_holds_its_legend_as_text():
    frame = cohort(groups=2).assign(arm=lambda rows: rows.arm.map({0: "<b>", 1: "new"}))
    svg = ElementTree.fromstring(draw_steps(report_of(frame, by="arm").blocks[2]))
    assert {"arm: <b>", "Number at risk", "75"} <= set(svg.itertext())
    for line in svg.iter("polyline"):
        corners = np.array([point.split(",") for point in line.get("points").split()], float)
        assert not np.diff(corners, axis=0).prod(axis=1).any()


@pytest.mark.parametrize(
    ("options", "name"),
    [
        ({"robust": True}, "--robust"),
        ({"meta": True}, "--meta"),
        ({"adjust": "strata(sex)"}, "strata"),
        ({"by": "sex", "adjust": "strata(sex)"}, "strata"),
        ({"by": "sex", "propensity": "arm ~ age"}, "--propensity"),
        ({"by": "arm", "propensity": "arm ~ status"}, "--propensity"),
        ({"by": "arm", "person": "arm"}, "--person"),
        ({"start": "Time"}, "--start"),
        ({"competing": "yes"}, "--competing"),
    ],
)
def test_options_that_do_not_fit_together_are_refused_by_name(options, name):
    with pytest.raises(Invalid, match=name):
        ALGORITHM.make("time", "status", **options)
