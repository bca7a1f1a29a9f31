"""No model's figures give a count of one outcome that is below the least cell."""

from dataclasses import replace

import numpy as np
import pandas as pd
import pytest

from compute.sdk.studies import order_study
from compute.studies.kinds.survival.report import present
from compute.studies.registry import find_algorithm
from p2p_aios.errors import Invalid
from p2p_aios.types.studies import StudyKind
from tests.studies.local import OPEN, frame_of, run

REFUSAL = r"model_disclosive.*fewer than 3 {} of one outcome.*fct_collapse"


def invent_site(seed, ill_pilots):
    """48 clerks, of whom 16 are ill, and 12 pilots."""
    draw, places = np.random.default_rng(seed), np.arange(60)
    is_pilot = places >= 48
    ill = 1 * np.where(is_pilot, places < 48 + ill_pilots, places % 3 == 0)
    rows = pd.DataFrame({"job": np.where(is_pilot, "pilot", "clerk"), "ill": ill})
    return rows.assign(
        flies=7.0 * is_pilot,
        sex=np.where(places % 2, "f", "m"),
        age=draw.normal(50, 10, 60),
        days=draw.uniform(1, 900, 60),
        said=np.where(ill, "yes", "no"),
        coded=ill + 1,
        dose=2.5 + 5 * ill,
        visits=ill * draw.integers(1, 5, 60),
        patient=100 * seed + places // 4,
    )


def ask(kind, ill_pilots=(1, 0, 0), rules=OPEN, version=None, **options):
    order = order_study(kind, **options)
    algorithm = find_algorithm(StudyKind(kind, version)) if version else order.algorithm
    sites = [invent_site(seed, count) for seed, count in enumerate(ill_pilots)]
    return run(algorithm, order.asked, sites, rules=rules, chunk_rows=25)


@pytest.mark.parametrize(
    ("formula", "options"),
    [
        ("ill ~ job", {"family": "logistic"}),
        ("said ~ age + flies", {"family": "logistic"}),
        ("ill ~ job + (1 | site)", {"family": "logistic"}),
        ("ill ~ job", {"family": "logistic", "propensity": "job ~ age"}),
        ("ill ~ job", {"family": "poisson", "robust": True}),
        ("visits ~ job", {"family": "poisson"}),
        ("ill ~ job", {}),
        ("coded ~ job", {}),
        ("log(dose) ~ job", {}),
    ],
    ids=str,
)
def test_one_ill_pilot_is_refused_in_every_family(formula, options):
    with pytest.raises(Invalid, match=REFUSAL.format("rows")) as caught:
        ask("regress", formula=formula, **options)
    assert "pilot" not in caught.value.message


def test_the_count_of_all_sites_decides_on_both_sides():
    model = {"formula": "ill ~ job", "family": "logistic"}
    for enough in (1, 1, 1), (0, 0, 0), (12, 12, 9):
        assert ask("regress", enough, **model).facts["events"] == 48 + sum(enough)
    with pytest.raises(Invalid, match=REFUSAL.format("rows")):
        ask("regress", (12, 12, 10), **model)
    assert ask("regress", rules=replace(OPEN, cell_min=1), **model).facts["events"] == 49
    assert ask("regress", version=4, **model).facts["events"] == 49


@pytest.mark.parametrize("formula", ["ill ~ job * sex + age", "ill ~ job + sex"])
def test_a_table_of_two_terms_is_crossed_with_the_outcome(formula):
    with pytest.raises(Invalid, match=REFUSAL.format("rows")) as caught:
        ask("regress", (2, 2, 0), formula=formula, family="logistic")
    assert "'job:sex'" in caught.value.message
    assert ask("regress", (2, 2, 0), formula="ill ~ job + sex + age", family="logistic").tables


def test_the_errors_of_two_terms_do_not_give_their_table():
    with pytest.raises(Invalid, match=r"model_disclosive.*'job:ill'"):
        ask("regress", formula="age ~ job + ill")


def test_the_rows_of_one_person_are_no_crowd():
    model = {"formula": "ill ~ job", "family": "logistic"}
    assert ask("regress", (4, 0, 0), **model).tables
    with pytest.raises(Invalid, match=REFUSAL.format("persons")):
        ask("regress", (4, 0, 0), person="patient", **model)


def test_the_intercept_of_a_site_does_not_give_its_few_events():
    order = order_study("regress", formula="ill ~ age", family="logistic", site_intercepts=True)
    for ill_pilots, terms in (2, 1), (3, 4):
        sites = [invent_site(0, 4), invent_site(1, 4), invent_site(2, ill_pilots)[48:]]
        assert len(run(order.algorithm, order.asked, sites).tables["coefficients"].rows) == terms


@pytest.mark.parametrize(
    ("kind", "options"),
    [
        ("regress", {"formula": "ill ~ job + age", "family": "logistic"}),
        ("survival", {"time": "days", "event": "ill", "adjust": "job + age"}),
    ],
)
def test_a_site_keeps_its_small_cell_out_of_a_meta_analysis(kind, options):
    estimates = frame_of(ask(kind, (1, 4, 5), meta=True, **options), "site_estimates")
    shown = estimates.dropna(subset="estimate").groupby("term").site.agg(list)
    assert shown["job[T.pilot]"] == ["site-1", "site-2"]
    assert shown["age"] == ["site-0", "site-1", "site-2"]


def test_a_cox_model_is_refused_for_the_one_event_of_a_level():
    with pytest.raises(Invalid, match=REFUSAL.format("rows")):
        ask("survival", time="days", event="ill", by="sex", adjust="job")


def test_groups_with_one_event_keep_their_curves_but_are_not_compared():
    options = {"time": "days", "event": "ill", "by": "job"}
    few, enough = (ask("survival", counts, **options) for counts in ((1, 0, 0), (1, 1, 1)))
    assert enough.tables.keys() - few.tables.keys() >= {"coefficients", "log_rank"}
    assert [*frame_of(few, "groups").events.fillna(-1)] == [48, -1]
    assert "no test and no hazard ratio" in str(few.warnings)
    assert "Cox" not in present(order_study("survival", **options).asked, few).methods
