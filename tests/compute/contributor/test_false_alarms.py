"""How often ordinary cohorts raise a concern, on public tables. The manual states these figures."""

import pytest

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
