"""Small counts of incomplete rows, and requests for the version that still shows them."""

from dataclasses import replace

import pytest

from compute.studies.registry import Kind
from p2p_aios.types.studies import StudyKind
from tests.compute.contributor.clinics import ALL, NAMES, UNLIMITED, ask, open_sites, patients


def careless_sites(root, gaps, hiv=0):
    frames = [patients(seed, 40) for seed in range(3)]
    frames[0].loc[0, ["age", "hiv"]] = 82, hiv
    frames[0].loc[: gaps - 1, "bmi"] = None
    return open_sites(root, frames, studies=replace(ALL, approves_all=True), needs_approval=False)


@pytest.mark.parametrize(("gaps", "shown"), [(0, 0), (1, None), (2, None), (3, 3)])
def test_a_small_count_of_incomplete_rows_is_hidden(tmp_path, gaps, shown):
    facts = ask(careless_sites(tmp_path, gaps), "regress", formula="bmi ~ 1").result.facts
    assert facts["rows_incomplete"] == shown
    assert facts.get("rows_incomplete_below") == (3 if shown is None else None)


def test_a_cohort_cannot_ask_about_one_person_with_a_gap(tmp_path):
    where = "bmi is not missing or (age == 82 and hiv == 1)"
    no, yes = (
        ask(careless_sites(tmp_path, 1, hiv), "regress", where, formula="bmi ~ 1").result
        for hiv in (0, 1)
    )
    assert no == yes
    assert no.facts["rows"] == 119


@pytest.mark.parametrize("limits", [{}, {"cohorts": ("all rows",)}, {"uses_max": 9}])
def test_only_an_unlimited_rule_approves_an_old_version(tmp_path, monkeypatch, limits):
    frames = [patients(seed, 40) for seed in range(3)]
    sites = open_sites(tmp_path, frames, rule=replace(UNLIMITED, **limits))
    assert ask(sites, "regress", formula="bmi ~ 1").result

    monkeypatch.setattr(Kind, "versions", [StudyKind("regress", 1)])
    attempt = ask(sites, "regress", formula="bmi ~ 1")
    assert tuple(attempt.concerns) == (NAMES if limits else ())
    assert "the old version 1" in sites[0].desk.latest(attempt.id).request.leaves
