"""The same results as byzfl, a library of robust aggregation rules in floating point.

It has an environment of its own, with `testnet.lab.attack.byzfl.PACKAGES`. These tests run if
AIOS_BYZFL_PYTHON names the Python of that environment, or if this one has byzfl.
"""

import os
import sys
from collections.abc import Iterator
from importlib.util import find_spec

import numpy as np
import pytest

from compute.exact.aggregation import centered, geometric
from compute.exact.aggregation.aggregate import aggregate
from compute.exact.quantize import ONE, Int32s
from p2p_aios.types.aggregation import Aggregation, AggregationRule, Preparation
from testnet.lab.attack.byzfl import Byzfl
from tests.compute.aggregation.examples import SEED, fixed_updates

PYTHON = os.environ.get("AIOS_BYZFL_PYTHON") or (sys.executable if find_spec("byzfl") else None)
pytestmark = pytest.mark.skipif(PYTHON is None, reason="byzfl is not installed")

COUNT, HOSTILE = 11, 3
RULES = {
    AggregationRule.MEAN: ("Average", {}),
    AggregationRule.MEDIAN: ("Median", {}),
    AggregationRule.TRIMMED_MEAN: ("TrMean", {"f": HOSTILE}),
    AggregationRule.MEAMED: ("Meamed", {"f": HOSTILE}),
    AggregationRule.KRUM: ("Krum", {"f": HOSTILE}),
    AggregationRule.MULTI_KRUM: ("MultiKrum", {"f": HOSTILE}),
}
PREPARATIONS = {
    Preparation.MIXING: ("NNM", {"f": HOSTILE}),
    Preparation.CLIPPING: ("Clipping", {"c": 1.5}),
    Preparation.ADAPTIVE_CLIPPING: ("ARC", {"f": HOSTILE}),
}


def example() -> Int32s:
    updates = fixed_updates(COUNT, 300)
    updates[:2] *= 40
    updates[2] //= 9
    return updates


@pytest.fixture(scope="module")
def byzfl() -> Iterator[Byzfl]:
    assert PYTHON is not None
    with Byzfl(PYTHON) as found:
        yield found


@pytest.mark.slow
def test_rules_and_preparations(byzfl: Byzfl) -> None:
    updates = example()
    both = (Preparation.ADAPTIVE_CLIPPING, Preparation.MIXING)
    chosen = [(), *((each,) for each in PREPARATIONS), both]
    cases = [(rule, preparations) for rule in RULES for preparations in chosen]
    for rule, preparations in cases:
        steps = [*(PREPARATIONS[each] for each in preparations), RULES[rule]]
        expected = byzfl.apply(steps, updates / ONE)
        clip_norm = ONE * 3 // 2 if Preparation.CLIPPING in preparations else 0
        hostile = 0 if rule is AggregationRule.MEAN and not preparations else HOSTILE
        aggregation = Aggregation(rule, preparations, hostile, clip_norm=clip_norm)
        found = aggregate(aggregation, updates, [1] * COUNT, SEED).delta
        # Each preparation rounds, and the rule does, too.
        assert np.abs(found - expected * ONE).max() <= 2 + len(preparations), (rule, preparations)


@pytest.mark.slow
def test_geometric_median(byzfl: Byzfl) -> None:
    updates = example()
    lengths = np.linalg.norm(updates / ONE, axis=1)
    smoothing = float(np.median(lengths)) / (1 << geometric.SMOOTHING_SHIFT)
    step = ("GeometricMedian", {"nu": smoothing, "T": geometric.STEPS})
    expected = byzfl.apply([step], updates / ONE)
    found = geometric.geometric_median(updates, [1] * COUNT).delta
    assert np.abs(found - expected * ONE).max() <= 2


@pytest.mark.slow
def test_one_step_of_centered_clipping(byzfl: Byzfl, monkeypatch: pytest.MonkeyPatch) -> None:
    """byzfl starts at 0, and has a fixed radius."""
    monkeypatch.setattr(centered, "STEPS", 1)
    updates = example()
    start = np.median(updates, axis=0).astype(np.int32)
    moved = updates - start
    radius = float(np.median(np.linalg.norm(moved / ONE, axis=1)))
    expected = byzfl.apply([("CenteredClipping", {"L": 1, "tau": radius})], moved / ONE)
    found = centered.centered_clipping(updates, [1] * COUNT).delta
    assert np.abs(found - start - expected * ONE).max() <= 2
