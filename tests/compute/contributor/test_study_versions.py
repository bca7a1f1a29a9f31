"""What a study discloses and reads at a site, and when its owner is asked."""

from dataclasses import replace

import pytest

from compute.studies.rules import DisclosureRules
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


def test_a_site_keeps_long_identifiers_apart(tmp_path):
    frames = [patients(seed, 40).assign(mrn=range(2**53, 2**53 + 40)) for seed in range(3)]
    sites = open_sites(tmp_path, frames, rule=replace(UNLIMITED, uses_max=9))
    assert ask(sites, "regress", formula="bmi ~ 1", person="mrn").result.facts["persons"] == 120


@pytest.mark.parametrize(
    ("kind", "options"),
    [
        ("regress", {"formula": "bmi ~ age"}),
        ("survival", {"time": "cd4", "event": "hiv", "adjust": "age"}),
    ],
)
def test_a_meta_analysis_of_three_sites_waits_for_their_owners(tmp_path, kind, options):
    frames = [patients(seed, 40) for seed in range(3)]
    sites = open_sites(tmp_path, frames, needs_approval=False)
    consent = replace(ALL, rules=DisclosureRules(allows_site_figures=True))
    sites[0] = open_sites(tmp_path, frames, studies=consent)[0]
    concerns = ask(sites, kind, meta=True, **options).concerns
    assert tuple(concerns) == NAMES[1:]
    assert "work out your own estimates" in concerns[NAMES[1]]
