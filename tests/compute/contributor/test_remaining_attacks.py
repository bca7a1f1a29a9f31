"""What a site cannot notice. Each attack is in the threat model, and its request warns of it."""

from dataclasses import replace

import numpy as np
import pandas as pd
import pytest

from compute.contributor.owner.rules import add_rule
from compute.contributor.studies.part import StudyStopped
from compute.studies.kinds.train.algorithm import ALGORITHM as TRAIN
from compute.studies.rules import DisclosureRules
from compute.studies.scoring.questions import CountScores
from compute.studies.training import comparison
from tests.compute.contributor.clinics import (
    ALL,
    NAMES,
    UNLIMITED,
    ask,
    open_sites,
    patients,
)
from tests.studies.local import frame_of, trace
from tests.studies.superseded import superseded

INPUTS = ["age", "bmi", "zip", "visits"]
TERMS = [*INPUTS, *(f"{a}:{b}" for n, a in enumerate(INPUTS) for b in INPUTS[:n]), "age:bmi:zip"]


@pytest.fixture
def sites(tmp_path):
    frames = [patients(seed) for seed in range(3)]
    frames[0].loc[0, ["cd4", "parity", "bmi"]] = 187, 7, 61.3
    return open_sites(tmp_path, frames)


def estimates_of(attempt):
    return frame_of(attempt.result, "coefficients").estimate


def told(sites, attempt):
    return sites[0].desk.latest(attempt.id).request.leaves


@pytest.mark.parametrize(
    ("formula", "family"),
    [("cd4 ~ parity + I(parity**2)", "linear"), ("visits ~ 1 + offset(bmi)", "poisson")],
)
def test_a_fit_that_rests_on_one_person_gives_no_result(sites, caplog, formula, family):
    with pytest.raises(StudyStopped):
        ask(sites, "regress", formula=formula, family=family)
    assert "one row has nearly all the leverage or weight" in caplog.text


def test_a_term_that_isolates_two_persons_gives_their_mean(tmp_path):
    frames = [patients(seed) for seed in range(3)]
    frames[0].loc[:1, ["cd4", "parity"]] = [187, 7], [413, 7]
    sites = open_sites(tmp_path, frames)
    attempt = ask(sites, "regress", formula="cd4 ~ parity + I(parity**2)")
    assert estimates_of(attempt) @ [1, 7, 49] == pytest.approx(300)
    assert "can show that person's outcome" in told(sites, attempt)


def test_an_offset_gives_nearly_the_maximum_if_a_second_value_is_close(tmp_path):
    frames = [patients(seed) for seed in range(3)]
    frames[0].loc[:1, "bmi"] = 61.3, 58
    sites = open_sites(tmp_path, frames)
    mean = estimates_of(ask(sites, "regress", formula="visits ~ 1"))[0]
    attempt = ask(sites, "regress", formula="visits ~ 1 + offset(bmi)", family="poisson")
    assert np.log(mean * 1800) - estimates_of(attempt)[0] == pytest.approx(61.3, abs=0.05)
    assert "An offset can show the largest value" in told(sites, attempt)


def test_regressions_on_few_rows_give_all_outcomes_only_if_the_owners_agree(tmp_path):
    """As in Huth et al. The sites have four rows each, and the researcher knows the inputs."""
    frames = [patients(seed, 4) for seed in range(3)]
    first = ask(open_sites(tmp_path, frames), "regress", formula="cd4 ~ age")
    assert tuple(first.concerns) == NAMES

    careless, known = replace(ALL, approves_all=True), pd.concat(frames)
    sites = open_sites(tmp_path, frames, studies=careless, needs_approval=False)
    weights, sums = [], []
    for term in TERMS:
        intercept, slope = estimates_of(ask(sites, "regress", formula=f"cd4 ~ {term}"))
        x = known[term.split(":")].prod(axis=1).to_numpy(float)
        weights += [np.full(12, 1 / 12), (x - x.mean()) / x.std()]
        sums += [intercept + slope * x.mean(), slope * 12 * x.std()]
    found = np.linalg.lstsq(np.array(weights), np.array(sums))[0]
    assert found == pytest.approx(known.cd4.to_numpy(), abs=1e-3)


def test_a_limit_on_uses_ends_a_series_of_studies(tmp_path):
    frames = [patients(seed, 12) for seed in range(3)]
    sites = open_sites(tmp_path, frames, rule=replace(UNLIMITED, uses_max=2))
    attempts = [ask(sites, "regress", formula=f"cd4 ~ {term}") for term in TERMS[:3]]
    assert [attempt.result is not None for attempt in attempts] == [True, True, False]


def test_partners_see_most_labels_alone_in_the_bins_of_version_1(monkeypatch):
    monkeypatch.setattr(comparison, "keep_comparison", lambda *_: None)
    frames = [patients(seed, 150)[["age", "bmi", "cd4"]] for seed in range(3)]
    frames = [frame.assign(ill=(frame.bmi + frame.cd4 / 99 > 32) * 1) for frame in frames]
    frames = [frame.drop(columns="cd4") for frame in frames]
    first = superseded("train", 1)
    settings, rules = first.make("ill", model="linear"), DisclosureRules()

    def first_of(question):
        return first_of(question.parts[0]) if hasattr(question, "parts") else question

    _, steps = trace(first, settings, frames, rules=rules)
    question, total = [step for step in steps if isinstance(first_of(step[0]), CountScores)][-1]
    bins = np.reshape(total[: first_of(question).layout[0][0]], (-1, 2))
    assert bins[bins.min(axis=1) == 0].sum() > bins.sum() / 2
    assert "read the label" in TRAIN.discloses(settings, rules)


def test_a_listed_column_that_is_zero_for_most_rows_shows_a_person_within_a_group(tmp_path):
    """Many are above 70, but only one of them has no child."""
    frames = [patients(seed) for seed in range(3)]
    for frame in frames:
        frame.loc[frame.age > 70, "parity"] = 1
    frames[0].loc[0, ["age", "parity", "cd4"]] = 75, 0, 187
    sites, derive = open_sites(tmp_path, frames), ["x = cd4 * (age > 70)"]
    assert ask(sites, "regress", derive=derive, formula="x ~ parity").result is None
    for site in sites:
        add_rule(site.folder, UNLIMITED, derive)
    attempt = ask(sites, "regress", derive=derive, formula="x ~ parity")
    assert estimates_of(attempt)[0] * sum(pd.concat(frames).parity == 0) == pytest.approx(187)
    assert "has defined columns" in sites[0].desk.latest(attempt.id).request.readers


def test_an_approved_column_still_meets_the_rule_on_leverage(tmp_path, caplog):
    frames = [patients(seed) for seed in range(3)]
    frames[0].loc[0, "age"] = 83
    sites = open_sites(
        tmp_path, frames, studies=replace(ALL, approves_all=True), needs_approval=False
    )
    with pytest.raises(StudyStopped):
        ask(sites, "regress", formula="cd4 ~ I(1 / (age - 83.001))")
    assert "one row has nearly all the leverage or weight" in caplog.text
