"""No standing rule approves a study that plainly asks for one person. Ordinary ones it does."""

import re
from dataclasses import replace
from random import Random

import numpy as np
import pandas as pd
import pytest

from compute.contributor.approval.limits import USED
from compute.contributor.approval.wording import describe_filed
from compute.contributor.studies.singling import find_singling
from compute.contributor.studies.used_rows import UsedRows
from compute.studies.rows import RowNeeds
from compute.studies.rules import DisclosureRules
from p2p_aios.types.studies import StudyStatus
from tests.compute.contributor.clinics import ALL, NAMES, ask, open_site, open_sites, patients
from tests.compute.contributor.test_false_studies import (
    TRUE,
    clinics,  # noqa: F401
    hurry,  # noqa: F401
)
from tests.live.aios_here import AiosHere
from tests.studies.snapshots import snap

EAST, SOUTH, WEST = NAMES
KNOWN = "cd4 in (300, 890)"


@pytest.fixture
def frames():
    """One woman at East is 81, and one person there lacks a BMI."""
    frames = [patients(seed, 1200) for seed in range(3)]
    frames[0].loc[0, ["age", "sex", "zip", "cd4", "hiv"]] = 81, "f", 1001, 187, 1
    frames[0].loc[1, ["age", "sex", "hiv", "bmi"]] = 82, "m", 1, None
    return frames


@pytest.fixture
def sites(tmp_path, frames):
    return open_sites(tmp_path, frames)


def mean_of(sites, where, column="cd4"):
    return ask(sites, "regress", where, formula=f"{column} ~ 1", accept="zip")


@pytest.mark.parametrize(
    ("where", "said"),
    [
        (f"{KNOWN} or (age == 81 and zip == 1001)", "[age == 81 and zip == 1001] adds only 1 row"),
        ("hiv == 0 or (age == 81 and zip == 1001)", "adds only 1 row"),
        ("hiv == 0 or (age == 81 and hiv == 0)", "adds no row"),
        ("not (hiv == 1 and (age != 81 or zip != 1001))", "adds only 1 row"),
        ("(hiv == 0 or age > 80) and (hiv == 0 or zip == 1001)", "[age > 80] adds only 1 row"),
        ("hiv == 0 or age == 81 or age == 81", "adds no row"),
        ("cd4 in (187, 300, 890)", "narrows the analysed column 'cd4'"),
        ("cd4 <= 300", "narrows the analysed column 'cd4'"),
        ("sex == 'f' and not age == 81", "[not age == 81] removes only 1 row"),
        ("sex == 'f' and age != 81 and age != 81", "[not age == 81] removes only 1 row"),
        ("age != 81", "[not age == 81] removes only 1 row"),
        ("age in (30, 81)", "a value of [age in (30, 81)] has only 1 row"),
        ("age not in (30, 81)", "a value of [not age in (30, 81)] has only 1 row"),
    ],
)
def test_a_cohort_that_can_single_out_a_person_waits(sites, where, said):
    attempt = mean_of(sites, where)
    assert said in attempt.concerns[EAST]
    assert sites[0].desk.latest(attempt.id).status == "waiting"


@pytest.mark.parametrize(
    "where",
    [
        None,
        "age >= 18",
        "age >= 65 and sex == 'f'",
        "cd4 < 500",
        "hiv == 1",
        "age in (30, 31, 99)",
        "not (age < 40 or bmi > 30)",
        "age > 70 or bmi > 30",
        "cd4 is not missing",
    ],
)
def test_a_rule_approves_an_ordinary_cohort(sites, frames, where):
    attempt = ask(sites, "regress", where, formula="cd4 ~ bmi")
    pooled = pd.concat(frames).dropna()
    chosen = pooled if where in (None, "cd4 is not missing") else pooled.query(where)
    assert attempt.result.facts["rows"] == len(chosen)
    assert all(site.desk.latest(attempt.id).decisions[0].by.startswith("rule") for site in sites)


@pytest.mark.parametrize(
    ("hiv", "said"),
    [(0, "narrows the analysed column 'hiv'"), (1, "'hiv' is left with only 1 row")],
)
def test_known_categories_hide_no_person_although_each_part_adds_many_rows(
    tmp_path, frames, hiv, said
):
    frames[0].loc[frames[0].zip == 1001, "age"] = 30
    frames[0].loc[0, ["age", "hiv"]] = 55, hiv
    where = (
        "(age == 55 or (hiv == 0 and sex == 'm')) and (zip == 1001 or (hiv == 0 and sex == 'f'))"
    )
    frames[0].loc[2:200, "zip"] = 1001
    frames[0].loc[2:200, "age"] = 30
    assert said in mean_of(open_sites(tmp_path, frames), where, "hiv").concerns[EAST]


def test_a_described_column_with_a_single_value_at_a_site_waits(tmp_path, frames):
    frames[0]["psa"], frames[1]["psa"], frames[2]["psa"] = None, None, 1.5
    frames[0].loc[0, "psa"] = 7.25
    concerns = ask(open_sites(tmp_path, frames), "describe", columns=["psa", "age"]).concerns
    assert list(concerns) == [EAST]
    assert "column 'psa' has a value in only 1 row" in concerns[EAST]


def test_choosing_categories_of_an_analysed_column_is_ordinary(sites):
    assert ask(sites, "describe", "hiv == 1 and sex == 'f'", columns=["hiv", "sex"]).result
    assert ask(sites, "describe", "hiv == 1 or sex == 'f'", columns=["hiv", "sex"]).result


@pytest.mark.parametrize("guess", [0, 1])
def test_not_even_the_count_of_a_few_rows_leaves(sites, guess):
    """A partner could open it, also if the study is then refused, and could falsify the total."""
    attempt = mean_of(sites, f"age == 81 and zip == 1001 and hiv == {guess}")
    assert f"has {['no row', 'only 1 row'][guess]} in the study" in attempt.concerns[EAST]
    assert "has no row in the study" in attempt.concerns[WEST]
    assert not [*(sites[0].folder / "studies").rglob("join"), *(sites[0].folder / USED).glob("*")]


@pytest.mark.parametrize("has_earlier", [False, True])
def test_a_partner_with_invented_rows_lifts_nobody_over_the_least_cohort(
    tmp_path, sites, has_earlier
):
    made_up = patients(7, 20).assign(age=81, zip=1001)
    careless = replace(ALL, approves_all=True)
    sites[1] = open_site(tmp_path, SOUTH, made_up, studies=careless, needs_approval=False)
    if has_earlier:
        assert mean_of(sites, None).result
    assert list(mean_of(sites, "age == 81 and zip == 1001").concerns) == [EAST, WEST]


def test_a_tiny_cohort_gets_few_concerns_with_short_ids(sites):
    for column in ("cd4", "age", "zip"):
        assert mean_of(sites, None, column).result
    attempt = mean_of(sites, "age == 81")
    for site, count in zip(sites, (1, 2, 2), strict=True):
        rows = describe_filed(site.desk.latest(attempt.id), site.desk.known())
        concerns = [text for label, text in rows if label == "CONCERN"]
        assert len(concerns) == count
        assert max(map(len, " ".join(concerns).split())) < 16


def test_the_least_cohort_is_the_sites_own(tmp_path):
    frames = [patients(seed, rows) for seed, rows in enumerate((9, 10, 40))]
    assert list(mean_of(open_sites(tmp_path, frames), None).concerns) == [EAST]
    strict = replace(ALL, rules=DisclosureRules(cohort_min=41))
    assert len(mean_of(open_sites(tmp_path, frames, studies=strict), None).concerns) == 3


def test_a_site_without_approvals_waits_too_unless_it_approves_all(tmp_path, frames):
    where = f"{KNOWN} or age == 81"
    assert EAST in mean_of(open_sites(tmp_path, frames, needs_approval=False), where).concerns
    careless = replace(ALL, approves_all=True)
    sites = open_sites(tmp_path, frames, studies=careless, needs_approval=False)
    assert mean_of(sites, where).result


@pytest.mark.parametrize("guess", [0, 1])
def test_the_count_of_incomplete_rows_answers_no_question_about_a_person(sites, guess):
    attempt = mean_of(sites, f"bmi is not missing or (age == 82 and hiv == {guess})", "bmi")
    assert "adds no row" in attempt.concerns[EAST]


def test_incomplete_rows_count_in_the_memory(sites):
    """Both studies use the same rows. Their counts of incomplete rows differ by the man of 82."""
    assert mean_of(sites, "sex == 'm'", "bmi").result.facts["rows_incomplete_below"] == 3
    concerns = mean_of(sites, "sex == 'm' and age != 82", "bmi").concerns
    assert list(concerns) == [EAST]
    assert concerns[EAST].startswith("with the rows that are left out as incomplete, its rows")
    assert mean_of(sites, "sex == 'm'", "bmi").result, "the same study again"


def test_an_approval_outlasts_a_concern_that_ends_but_not_one_that_is_added(sites):
    assert mean_of(sites, None).result
    waiting = [mean_of(sites, where) for where in ("age != 81", "age != 81", "age != 82")]
    desk = sites[0].desk
    for attempt in waiting:
        assert "its rows differ" in attempt.concerns[EAST]
        desk.approve(attempt.id.hex(), "the test")
    assert [attempt.parts[0].agree(0) for attempt in waiting] == [True, True, False]
    assert [len(desk.filed_for(attempt.id)) for attempt in waiting] == [1, 1, 2]


def test_a_memory_without_incomplete_rows_still_knows_the_same_study(tmp_path, frames):
    """As 0.13.0 has written it."""
    frames[0].to_csv(file := tmp_path / "patients.csv", index=False)
    use, memory = snap(file, needs=RowNeeds(("bmi",), ("bmi",))).use, UsedRows(tmp_path / "used")
    memory.remember("old", replace(use, cohort=()), ["south"])
    assert memory.concerns(use, ["south"], 10) == []


def test_a_study_with_an_epsilon_has_no_concern_that_would_tell_of_the_rows(sites):
    schema = {"hiv": [0, 1], "age": {"min": 0, "max": 99}}
    sites[1].desk.remove_rule(sites[1].desk.rules()[0].id)  # so that no training runs
    attempt = ask(sites, "train-private", "age == 81", label="hiv", epsilon=1, schema=schema)
    assert attempt.concerns == {SOUTH: ""}


def draw_condition(draw, depth):
    if not depth or draw.random() < 0.2:
        return f"{draw.choice('abc')} {draw.choice(['<', '>', '==', '!='])} {draw.randrange(6)}"
    joint = draw.choice(["and", "or"])
    parts = (draw_condition(draw, depth - 1) for _ in range(2))
    return f"{draw.choice(['', 'not '])}({f' {joint} '.join(parts)})"


@pytest.mark.parametrize("seed", range(8))
def test_each_part_is_counted_as_its_text_selects(tmp_path, seed):
    """Also with gaps, for which a test and its negation are both unknown."""
    cells = np.random.default_rng(seed).integers(0, 7, (200, 3)).astype(float)
    frame = pd.DataFrame(np.where(cells == 6, np.nan, cells), columns=list("abc")).assign(n=1)
    frame.to_csv(file := tmp_path / "cells.csv", index=False)
    where = draw_condition(Random(seed), 3)
    counts = snap(file, where, RowNeeds(("n",), ("n",))).manifest.cohort.rows
    assert counts[-1].count == 200 - snap(file, where).use.count, "the whole condition"
    for counted in counts:
        text, effect = re.fullmatch(r"the condition \[(.*)\] (.*)", counted.what).groups()
        selected = snap(file, text).use.count
        assert counted.count <= (selected if effect == "adds" else 200 - selected)
        is_alone = replace(counted, count=200 - selected) in counts
        assert effect == "adds" or is_alone


def test_the_counts_cover_all_parts_of_a_large_table(tmp_path):
    rows = 600_000
    pd.DataFrame({"n": range(rows), "odd": np.arange(rows) % 2}).to_parquet(
        file := tmp_path / "large.parquet", row_group_size=50_000
    )
    counts = snap(file, f"odd == 1 or n in (0, {rows - 2})").manifest.cohort
    assert [it.count for it in counts.rows if it.are_added] == [rows // 2, 2]
    assert "adds only 2 rows" in " ".join(find_singling(rows // 2, counts, ALL.rules))


async def test_on_a_chain_the_owner_decides_and_only_then_the_site_joins(clinics):  # noqa: F811
    id = await clinics.submit(TRUE, "x < 1e9 or x > 1e9")
    filed = await clinics.rig.until(lambda: clinics.desk.latest(id))
    assert filed.status == "waiting"
    folder = clinics.folder
    _, shown, _ = AiosHere({}).run("worker", "requests", "--folder", folder)
    assert "[x > 1e9] adds no row" in " ".join(shown.split())
    AiosHere({}).run("worker", "approve", filed.id, "--folder", folder)
    assert await clinics.ending(id) is StudyStatus.DONE
