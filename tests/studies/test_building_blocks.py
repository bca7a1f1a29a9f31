"""Levels, moments, quantiles and merged bins, against the pooled rows."""

import random
import statistics
from fractions import Fraction

import numpy as np
import pandas as pd
import pytest

from compute.studies.algorithm import StudyFacts
from compute.studies.descriptive.levels import LABEL_BYTES_MAX, Levels, SpellLevels, find_levels
from compute.studies.descriptive.moments import EVERYBODY, find_moments
from compute.studies.descriptive.quantiles import QUANTILE_STEPS_MAX, search_ranks
from compute.studies.descriptive.suppression import merge_sparse
from compute.studies.ring import add_vectors, layout_bytes, pack_vector, unpack_vector
from compute.studies.rows import RowNeeds
from tests.studies.local import OPEN, rows_of

RANDOM = np.random.default_rng(0)
LARGEST = np.finfo(float).max
NUMBERS = {
    "normal": RANDOM.normal(size=200),
    "ties": RANDOM.integers(-2, 3, 200) * -1.0,
    "timestamps": 1.7e18 + 256.0 * RANDOM.integers(0, 50, 200),
    "every scale": RANDOM.normal(size=200) * 10.0 ** RANDOM.integers(-320, 308, 200),
    "ends": np.array([LARGEST, -LARGEST, 5e-324, -5e-324, 0.0, -0.0] * 3),
    "constant": np.full(9, 0.1),
}


def answer(asking, values):
    frame, steps, total = pd.DataFrame({"x": values}), [], None
    sites = [rows_of(frame[site::3], RowNeeds(("x",))) for site in range(3)]
    try:
        while question := asking.send(total):
            terms = [(pack_vector(question.layout, question.measure(rows)), True) for rows in sites]
            packed = add_vectors(layout_bytes(question.layout), terms)
            steps.append((question, total := unpack_vector(question.layout, packed)))
    except StopIteration as end:
        return end.value, steps


def levels_of(values, salt=0):
    kinds = ("text" if isinstance(values[0], str) else "number",) * 3
    study = StudyFacts(("a", "b", "c"), (OPEN,) * 3, OPEN, bytes([salt]), 1000, 0, {"x": kinds})
    return answer(find_levels("x", study), values)


@pytest.mark.parametrize("salt", range(8))
def test_levels_with_one_row_at_each_site_are_found_and_no_rare_one_is_spelled(salt):
    names = [f"é{n:02}" for n in range(39)] + ["é" * (LABEL_BYTES_MAX // 2)]
    rare = [f"rare {n // 2}" for n in range(800)] + ["x" * (LABEL_BYTES_MAX + 1)] * 5
    levels, steps = levels_of([*np.repeat(names, 3), *rare, None], salt)
    assert levels == Levels(tuple(names), (3,) * 40, len(rare))
    spelled, folded = (total for question, total in steps if isinstance(question, SpellLevels))
    assert (
        sorted(spelled) == sorted(folded) == [3 * int.from_bytes(name.encode()) for name in names]
    )
    assert len(steps) <= 12


def test_numbers_sort_as_numbers():
    levels, steps = levels_of([10, 9, -1.5, 1e22, 0.0, -0.0] * 3)
    assert (levels.names, len(steps)) == (("-1.5", "0", "9", "10", "1e+22"), 3)


def test_too_many_levels_are_not_spelled_and_ids_take_one_step():
    assert levels_of([*range(41)] * 3)[0] == Levels(has_too_many=True)
    levels, steps = levels_of(np.arange(300_000))
    assert (levels.has_too_many, len(steps)) == (True, 1)


@pytest.mark.parametrize("name", NUMBERS)
def test_moments_and_ranks_are_exact(name):
    values = NUMBERS[name]
    (moments,), _ = answer(find_moments("x"), [*values, None])
    exact = list(map(Fraction, values))
    assert (moments.mean, moments.variance) == (statistics.mean(exact), statistics.variance(exact))
    ranks = [0, 5, len(values) // 2, len(values) - 1]
    found, steps = answer(search_ranks("x", EVERYBODY, [moments], {(0,): ranks}), [*values, None])
    assert [found[(0,), rank] for rank in ranks] == list(np.sort(values)[ranks])
    assert len(steps) <= (QUANTILE_STEPS_MAX if name in ("ends", "every scale") else 5)


def test_full_chunks_of_full_mantissas_are_not_rounded():
    value = np.nextafter(1, 0)
    (moments,), _ = answer(find_moments("x"), np.full(3 << 16, value))
    assert (moments.mean, moments.variance) == (value, 0)


def test_merged_bins_have_no_small_count():
    for seed in range(100):
        bins = np.reshape(random.Random(seed).choices([0, 0, 1, 2, 7], k=24), (12, 2))
        runs = merge_sparse(bins.tolist(), 3)
        assert [place for run in runs for place in run] == [*range(12)], seed
        assert len(runs) == 1 or not np.isin([bins[run].sum(0) for run in runs], (1, 2)).any(), seed
