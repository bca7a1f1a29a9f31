"""Levels ignore case and blanks in every kind of study, and come in their natural order."""

import pickle

import numpy as np
import pandas as pd
import pytest

from compute.studies.kinds.describe.algorithm import ALGORITHM as DESCRIBE
from compute.studies.kinds.regress.algorithm import ALGORITHM as REGRESS
from compute.studies.kinds.survival.algorithm import ALGORITHM as SURVIVAL
from compute.studies.spelling import FoldedLevel, match_level, natural_order
from tests.studies.local import run, trace
from tests.studies.superseded import report_no_differences, superseded


def sites_with(counts):
    frame = pd.DataFrame({"x": np.repeat([*counts], [*counts.values()])})
    return [frame[site::3] for site in range(3)]


def counted(counts, algorithm=DESCRIBE):
    result = run(algorithm, algorithm.make(), sites_with(counts))
    return {row[1]: row[3] for row in result.tables["categories"].rows}, " ".join(result.warnings)


@pytest.mark.parametrize("odd", [[4], range(0, 120, 3)], ids=["one cell", "one site"])
@pytest.mark.parametrize(
    ("algorithm", "options"),
    [
        (DESCRIBE, {"by": "sex"}),
        (SURVIVAL, {"time": "days", "event": "ill", "by": "sex"}),
        (REGRESS, {"formula": "ill ~ days * sex", "family": "logistic", "positive": "YES"}),
        (REGRESS, {"formula": "days ~ C(sex, Treatment('male'))"}),
    ],
)
def test_other_spellings_give_the_tables_of_tidy_rows(algorithm, options, odd):
    random = np.random.default_rng(0)
    tidy = pd.DataFrame({"days": random.integers(1, 90, 120)})
    tidy = tidy.assign(sex=random.choice(["female", "Male"], 120), ill=["no", "Yes"] * 60)
    untidy = tidy.copy()
    for column in ("sex", "ill"):
        untidy.loc[odd, column] = tidy[column].str.upper() + " "
    expected, result = (
        run(algorithm, algorithm.make(**options), [frame[site::3] for site in range(3)])
        for frame in (tidy, untidy)
    )
    assert result.tables == expected.tables
    assert "'sex', values that differ only in case" in " ".join(result.warnings)
    assert "case" not in " ".join(expected.warnings)


def test_a_rare_spelling_is_counted_but_never_spelled():
    counts = {"Groß": 20, "GROSS": 1, "Klein": 2, "KLEIN": 2}
    levels, warnings = counted(counts)
    assert levels == {"Groß": 21, "klein": 4}
    assert "one level ('Groß', 'klein')" in warnings
    totals = {
        n for _, total in trace(DESCRIBE, DESCRIBE.make(), sites_with(counts))[1] for n in total
    }
    spelled = [name for name, n in counts.items() if n * int.from_bytes(name.encode()) in totals]
    assert spelled == ["Groß"]


def test_the_warning_repeats_no_free_text():
    _, warnings = counted({"Secret": 3, "secret": 1} | {f"note {n}": 1 for n in range(30)})
    assert "count as one level." in warnings


def test_the_warning_names_no_level_that_covers_a_rare_row():
    levels, warnings = counted({"common": 30, "cover": 2, "Cover": 1, "rare": 1})
    assert levels == {"common": 30, "(other)": 4}
    assert "count as one level." in warnings
    assert "cover" not in warnings


def test_spellings_do_not_count_against_the_limit_on_levels():
    counts = {f"{word} {n}": rows for n in range(30) for word, rows in (("Ward", 6), ("WARD", 3))}
    assert [*counted(counts)[0].items()] == [(f"Ward {n}", 9) for n in range(30)]


@pytest.mark.parametrize(
    ("names", "algorithm"),
    [
        ("AA Aa aa", DESCRIBE),
        ("B/B B/b unknown", DESCRIBE),
        ("AaBb Aabb", DESCRIBE),
        ("Male male", superseded("describe", 1)),
    ],
)
def test_genotypes_and_version_1_keep_their_case(monkeypatch, names, algorithm):
    report_no_differences(monkeypatch)
    levels, warnings = counted(counts := dict.fromkeys(names.split(), 9), algorithm)
    assert levels == counts
    assert "counted apart" in warnings


def test_a_level_keeps_its_spellings_on_the_way_to_ray():
    assert match_level("ii", pickle.loads(pickle.dumps([FoldedLevel("II")]))) == "II"


@pytest.mark.parametrize(
    "order",
    [
        "<50|50-64|>=65|unknown",
        "0.25 mg|0.5 mg|5 mg|10 mg|1,000 mg",
        "0,125 mg|0,5 mg|2 mg",
        "< -2|-2|-1.5|≤ 0|0|9|>9|10|1e+22",
        "Under 18|18 to 64|65+|over 80",
        "(-Inf,-5]|(-5,5]|(5,100]|[100,Inf)",
        "<$5,000|$5,000-$20,000|$20,000+",
        "age<5|age 5-9|age 10-14",
        "alive|Dead|T|T1|T1a|T2|T10|visit-2|visit-10",
    ],
)
def test_levels_sort_naturally(order):
    assert "|".join(sorted(order.split("|"), key=natural_order)) == order
