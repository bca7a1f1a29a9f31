"""What updates are worth, beside the exact Shapley values of shapiq (arXiv:2410.01649).

shapiq needs a compiler for Python and other large libraries, so the tests do not install it.
"""

from importlib.util import find_spec

import numpy as np
import numpy.typing as npt
import pytest
from scipy.stats import spearmanr

from compute.exact.aggregation.aggregate import aggregate
from compute.exact.quantize import Float64s, saturate
from compute.exact.shard import make_shard
from compute.valuation.values import values_of
from p2p_aios.types.aggregation import Aggregation, AggregationRule
from p2p_aios.units import ZERO_HASH
from testnet.data.digits import load_digits_split
from testnet.lab.strategies.poison import flip_sign
from testnet.lab.strategies.view import PublishedRound
from tests.testnet.incomes import MODEL, Setting, simulate

RULE = Aggregation(AggregationRule.MEAN)
PARTICIPANTS = 8


@pytest.mark.slow
@pytest.mark.skipif(find_spec("shapiq") is None, reason="shapiq is not installed")
@pytest.mark.parametrize("seed", range(4))
def test_impacts_rank_contributors_as_exact_shapley_values_do(seed: int) -> None:
    """They have different data, and the last one sends its update backwards."""
    setting = Setting(seed, rounds=1, participants=PARTICIPANTS, slices=1, aggregation=RULE)
    (settled,) = simulate(setting, flip_sign).rounds
    exact = exact_values(settled, setting.test_rows)
    correlation = spearmanr(settled.impacts, exact).statistic
    print(f"rank correlation {correlation:.3f}")
    assert correlation > 0.9
    assert np.argmin(exact) == np.argmin(settled.impacts) == PARTICIPANTS - 1


def exact_values(settled: PublishedRound, rows: int) -> Float64s:
    """Shapley values of the game whose value is that of the model with the parts of a coalition."""
    from shapiq import ExactComputer

    _, test = load_digits_split(rows)
    shard = make_shard(test.x, test.y)
    combined = aggregate(RULE, np.stack(settled.updates), (1,) * PARTICIPANTS, ZERO_HASH)
    parts = combined.parts().astype(np.int64)

    def play(coalitions: npt.NDArray[np.bool_]) -> Float64s:
        """coalitions: (m, n), whether each participant is in it."""
        models = (saturate(settled.model - parts[~joined].sum(axis=0)) for joined in coalitions)
        return np.array(values_of(MODEL, models, [shard])[0], np.float64)

    found: Float64s = ExactComputer(play, PARTICIPANTS)("SV").get_n_order_values(1)
    return found
