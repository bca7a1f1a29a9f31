"""Rounds of federated averaging on a flat vector, against float64."""

from dataclasses import dataclass, field, replace

import numpy as np
import pandas as pd
import pytest

from compute.studies.algorithm import LARGE_VECTOR_BYTES_MAX, VECTOR_BYTES_MAX, Algorithm
from compute.studies.averaging import BLOCK_VALUES, JointWeights, LocalUpdate
from compute.studies.course import StudyCourse
from compute.studies.result import StudyResult
from compute.studies.ring import layout_bytes
from compute.studies.rows import RowNeeds
from p2p_aios.errors import Invalid
from p2p_aios.types.studies import StudyKind
from tests.studies.local import OPEN, rows_of

NEEDS = RowNeeds(("x",))


@dataclass(frozen=True)
class Shift:
    """Each site adds its own vector to the weights."""

    changes: list = field(compare=False)
    shares: tuple
    calls: list = field(default_factory=list, compare=False)
    layout = ((1, 32),)

    def train(self, rows, weights, number):
        self.calls.append(number)
        return LocalUpdate(weights + self.changes[rows.site], self.shares[rows.site], [number])


def begin(step, rounds=1, momentum=0.0, bytes_max=LARGE_VECTOR_BYTES_MAX):
    model = JointWeights(np.ones(len(step.changes[0])), len(step.shares), momentum)

    def conduct(_settings, _study):
        for number in range(1, rounds + 1):
            totals = yield from model.run_round(step)
            assert totals.sums == [number * model.sites]
            assert totals.share == pytest.approx(sum(step.shares))
        return StudyResult({})

    algorithm = Algorithm(StudyKind("test", 1), object, object, lambda _: NEEDS, conduct, 8)
    algorithm = replace(algorithm, vector_bytes_max=bytes_max)
    names = tuple(map(str, range(model.sites)))
    sites = [rows_of(pd.DataFrame({"x": [1.0] * 9}), NEEDS) for _ in names]
    return model, StudyCourse(algorithm, None, names, (OPEN,) * len(names), bytes(32)), sites


def average(step, *arguments, **options):
    model, course, sites = begin(step, *arguments, **options)
    sizes = [layout_bytes(question.layout) for question, _ in course.run_locally(sites)]
    return model.weights - 1, sizes


@pytest.mark.parametrize(
    "shares", [(1, 1), (3, 10**9, 0), (1e-4, 2.5e-3, 0.3), tuple(range(1, 65))], ids=len
)
def test_the_mean_is_that_of_float64_for_values_of_any_size(shares):
    scales = np.repeat([1e-3, 1e6], [BLOCK_VALUES, 50])
    changes = np.random.default_rng(0).normal(size=(len(shares), len(scales))) * scales
    mean, sizes = average(step := Shift(list(changes), shares))
    assert np.abs(mean - np.average(changes, axis=0, weights=shares)).max() < 1e-7
    assert sizes[-1] < 4.1 * len(scales)
    assert step.calls == [1] * len(shares)


def test_momentum_adds_the_earlier_changes_where_it_is_wanted():
    mean, _ = average(Shift([np.ones(2)] * 2, (1, 2)), 3, np.array([0.5, 0.0]))
    assert list(mean) == [1 + 1.5 + 1.75, 3]


def test_a_site_without_a_share_does_not_count():
    changes = [np.full(3, np.nan), np.full(3, 2.0)]
    assert list(average(Shift(changes, (0, 5)))[0]) == [2] * 3
    assert list(average(Shift(changes, (0, 0)))[0]) == [0] * 3


@pytest.mark.parametrize(("value", "share"), [(np.nan, 1), (np.inf, 1), (1e8, 1), (1, -1)])
def test_an_update_that_cannot_be_added_is_refused(value, share):
    with pytest.raises(Invalid) as caught:
        average(Shift([np.zeros(3), np.full(3, value)], (1, share)))
    assert caught.value.code == "update_diverged"


@pytest.mark.parametrize("factor", [1.5, 1e4])
def test_a_site_that_restarts_within_a_round_trains_again(factor):
    step = Shift([np.ones(3), np.ones(3)], (1, 1))
    model, course, sites = begin(step)
    steps = course.run_locally(sites)
    next(steps), next(steps)
    sites[0].memo.clear()
    step.changes[0] *= factor
    if factor > 2:
        with pytest.raises(Invalid, match="after a restart"):
            next(steps)
    else:
        next(steps)
        assert list(model.weights) == [2.25] * 3


def test_only_an_algorithm_that_says_so_sends_more_than_four_mebibytes():
    step = Shift([np.full(1_050_000, 0.5)] * 2, (1, 1))
    mean, sizes = average(step)
    assert sizes[-1] > VECTOR_BYTES_MAX
    assert set(mean) == {0.5}
    with pytest.raises(Invalid, match="more than 4 MiB"):
        average(step, bytes_max=VECTOR_BYTES_MAX)
