"""How often ordinary studies raise a concern, on public tables. The manual states these figures."""

import pytest

from compute.contributor.studies.used_rows import UsedRows
from compute.studies.rules import DisclosureRules
from tests.studies.snapshots import snap

COHORTS = {
    "heart": """
        all; age >= 18; age >= 50; age >= 65; sex == 1; sex == 0; age >= 40 and age < 70;
        chol > 0; trestbps is not missing; cp in (3, 4); exang == 1 or oldpeak > 1;
        sex == 1 and age >= 50;
    """,
    "bank": """
        all; age >= 18; age >= 65; marital == 'married'; job in ('admin.', 'management');
        education != 'unknown'; balance > 0 and loan == 'no'; housing == 'yes' or loan == 'yes';
        age >= 25 and age < 60; pdays >= 0; default == 'no'; campaign <= 3;
    """,
    "crash": """
        all; ageOFocc >= 18; ageOFocc >= 65; sex == 'f'; occRole == 'driver'; yearVeh >= 1990;
        frontal == 1 and seatbelt == 'belted'; airbag == 'airbag' or seatbelt == 'belted';
        yearVeh is not missing; dvcat in ('40-54', '55+'); dead == 'dead';
        ageOFocc >= 16 and ageOFocc <= 25;
    """,
    "housing": """
        all; median_house_value < 500000; housing_median_age >= 30; total_bedrooms is not missing;
        population > 100; median_income > 2 and median_income < 8; households >= 50;
        ocean_proximity != 'ISLAND'; median_income < 2 or median_income > 8;
        housing_median_age < 52; total_rooms > 500; population < 10000;
    """,
}
DERIVED = {
    "heart": """
        age >= 65; age >= 50; age / 10; cut(age, c(-Inf, 50, 60, Inf)); trestbps >= 140;
        thalach / (220 - age); log(trestbps); cp in (3, 4); trestbps * thalach
    """,
    "bank": """
        age >= 65; cut(age, c(-Inf, 30, 45, 60, Inf)); balance / 1000; balance < 0; log(campaign);
        pmin(campaign, 5); housing == 'yes' or loan == 'yes'; previous / campaign;
        fct_collapse(marital, alone = c('single', 'divorced'))
    """,
    "crash": """
        ageOFocc >= 65; ageOFocc / 10; (ageOFocc - 40)^2; cut(ageOFocc, c(-Inf, 25, 65, Inf));
        2003 - yearVeh; yearVeh >= 1990; dvcat in ('40-54', '55+'); floor(ageOFocc / 10);
        frontal == 1 and seatbelt == 'belted'
    """,
    "housing": """
        total_rooms / households; total_bedrooms / total_rooms; population / households;
        log(population); sqrt(median_income); median_house_value / 1000; housing_median_age >= 30;
        round(median_income); abs(latitude - 36)
    """,
}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "waiting"), [("heart", 8), ("bank", 3), ("crash", 2), ("housing", 0)]
)
def test_few_ordinary_cohorts_wait_unless_the_sites_are_small(shared, tmp_path, name, waiting):
    files = []
    for source in (shared / "data" / "sites" / name).glob("site-*.csv"):
        files.append(tmp_path / source.name)
        files[-1].symlink_to(source)

    def waits(where):
        snapshots = (snap(file, "" if where == "all" else where) for file in files)
        return any(snapshot.concerns(DisclosureRules()) for snapshot in snapshots)

    cohorts = [text.strip() for text in COHORTS[name].split(";")[:-1]]
    assert (len(cohorts), sum(map(waits, cohorts))) == (12, waiting)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "waiting"), [("heart", 4), ("bank", 0), ("crash", 0), ("housing", 1)]
)
def test_few_ordinary_derived_columns_wait_in_a_series_of_studies(shared, tmp_path, name, waiting):
    expressions, held, rules = DERIVED[name].split(";"), set(), DisclosureRules()
    for source in (shared / "data" / "sites" / name).glob("site-*.csv"):
        (file := tmp_path / source.name).symlink_to(source)
        memory = UsedRows(tmp_path / source.stem)
        for expression in expressions:
            snapshot = snap(file, derive=f"x = {expression}")
            if snapshot.concerns(rules) or memory.concerns_of_derived(snapshot.use, rules.cell_min):
                held.add(expression)
            memory.remember(expression, snapshot.use, ["partner"])
    assert (len(expressions), len(held)) == (9, waiting)
