"""How often the comparison of columns is wrong. docs/reference/statistics.md has these counts."""

from collections import Counter

import numpy as np
import pandas as pd
import pytest

from compute.studies.algorithm import Algorithm, DataChecks
from compute.studies.course import StudyCourse
from compute.studies.quality.differences import compare_columns
from compute.studies.result import StudyResult
from compute.studies.rows import RowNeeds
from p2p_aios.types.studies import StudyKind
from tests.studies.local import OPEN, rows_of

FOR_CHOOSING = ("bank", "crash", "lung", "rossi", "housing", "randhie")
"""The tables on which the thresholds were chosen."""
FOR_COUNTING = ("gbsg2", "adult", "penguins", "wine")
SPLITS = ((15, 200), (12, 30, 150), (60, 60, 60), (10, 14, 20, 25, 40, 100), (25, 400, 4000))
"""The rows of each site. All shrink alike if the table has fewer."""


def find_odd(frames):
    odd = {}

    def conduct(_settings, study):
        odd.update((yield from compare_columns(list(study.kinds), DataChecks(), study)))
        return StudyResult({})

    needs, names = RowNeeds(tuple(frames[0])), tuple(map(str, range(len(frames))))
    algorithm = Algorithm(StudyKind("toy", 2), None, None, lambda _: needs, conduct, 2)
    course = StudyCourse(algorithm, None, names, (OPEN,) * len(names), bytes(32))
    list(course.run_locally([rows_of(frame, needs) for frame in frames]))
    return [(int(site), column, how) for column in odd for site, how in odd[column].items()]


def read_sites(shared, name):
    return [*map(pd.read_csv, sorted((shared / "data/sites" / name).glob("site-*.csv")))]


def read_pooled(shared, name):
    data = shared / "data"
    if name == "adult":
        return pd.read_csv(data / "adult/adult.data", header=None).rename(columns=str)
    if name == "penguins":
        return pd.read_csv(data / "penguins/penguins_raw.csv")
    if name == "wine":
        return pd.read_csv(data / "wine-quality/winequality-white.csv", sep=";")
    return pd.concat(read_sites(shared, name) or [pd.read_csv(data / f"statistics/{name}.csv")])


def split(table, sizes, seed):
    ends = np.cumsum(sizes) * min(len(table), sum(sizes)) // sum(sizes)
    order = np.random.RandomState(seed).permutation(len(table))
    return [table.iloc[rows] for rows in np.split(order, ends)[:-1]]


def count_alarms(shared, names):
    alarms, comparisons = [], 0
    for name in names:
        table = read_pooled(shared, name)
        for sizes in SPLITS:
            for seed in range(4):
                alarms += [(name, column) for _, column, _ in find_odd(split(table, sizes, seed))]
                comparisons += len(sizes) * table.shape[1]
    return alarms, comparisons


def count_found(shared, names):
    """Spoil each column that suits, at the second of three sites with 60 rows."""
    found, planted = Counter(), Counter()
    for name in names:
        table = read_pooled(shared, name)
        first, second, third = split(table, (60, 60, 60), 0)
        numbers, values = table.select_dtypes("number"), table.nunique()
        few = [column for column in table if 2 <= values[column] <= 10]
        measured = second[[column for column in numbers if column not in few]]
        small = second[[column for column in numbers if table[column].max() < 500]].copy()
        small.iloc[::10] = 999
        for mistake, spoilt in {
            "times 30": measured * 30,
            "times 2.2": measured * 2.2,
            "plus 1": second[[column for column in few if column in numbers]] + 1,
            "other words": second[[column for column in few if column not in numbers]] + "x",
            "999": small,
        }.items():
            if columns := list(spoilt):
                odd = find_odd([first[columns], spoilt, third[columns]])
                found[mistake] += sum(site == 1 for site, _, _ in odd)
                planted[mistake] += len(columns)
    return {mistake: (found[mistake], planted[mistake]) for mistake in planted}


@pytest.mark.parametrize(
    ("names", "alarms", "comparisons"),
    [
        (FOR_CHOOSING, [("bank", "job")], 4420),
        # Education, and the capital gain, which is capped at 99999.
        (FOR_COUNTING, [("adult", "3"), ("adult", "3"), ("adult", "10")], 3672),
    ],
)
def test_random_splits_rarely_raise_an_alarm(shared, names, alarms, comparisons):
    assert count_alarms(shared, names) == (alarms, comparisons)


def test_natural_sites_raise_only_the_alarm_of_a_cholesterol_of_zero(shared):
    names = "bank", "crash", "heart", "housing"
    alarms = [odd for name in names for odd in find_odd(read_sites(shared, name))]
    assert alarms == [(2, "chol", "missing_code"), (3, "chol", "missing_code")]


def test_most_planted_mistakes_are_found(shared):
    assert count_found(shared, FOR_CHOOSING + FOR_COUNTING) == {
        "times 30": (56, 60),
        "times 2.2": (32, 60),
        "plus 1": (18, 20),
        "other words": (26, 30),
        "999": (63, 63),
    }
