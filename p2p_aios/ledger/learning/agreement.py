"""Which results of panel members agree.

The result of a round is calculated in integers, so honest results are equal. Only PyTorch modules
calculate in floating point, and their scores differ a little between machines. There, two results
agree if they have the same new model, and if scores and impacts differ by at most a tolerance. The
result with the median loss counts.

Not all validators run a module: it needs PyTorch, and the permission of the operator. Those who do
not run it say that the model is UNFIT. If they have more than 2/3 of the weight, the task ends.
"""

from collections.abc import Mapping, Sequence
from itertools import accumulate, repeat
from typing import Final

from p2p_aios.codec import schema
from p2p_aios.ledger.learning.records import PanelMember
from p2p_aios.types.fairness import GroupTally
from p2p_aios.types.learning import METRIC_ONE, UNFIT, Metric, RoundResult
from p2p_aios.types.model import ModelSpec, is_exact, is_opaque
from p2p_aios.units import Address

LOSS_TOLERANCE: Final = 1 << (24 - 16)
"""Largest difference of the loss, for each row: 2^-16."""
IMPACT_TOLERANCE: Final = 1 << (32 - 16)
"""The same for impacts, which have 32 fractional bits."""
CORRECT_TOLERANCE: Final = 100
"""Of so many rows, one may be correct for one member and wrong for another."""


def agree(model: ModelSpec, result: RoundResult, other: RoundResult) -> bool:
    """Whether these results can both be right."""
    if result == other or is_exact(model):
        return result == other
    a, b = result.score, other.score
    if (result.aggregate, a.rows) != (other.aggregate, b.rows) or UNFIT in (a, b):
        return False
    impacts = zip(
        (*result.impacts, result.reference), (*other.impacts, other.reference), strict=True
    )
    return (
        abs(a.loss - b.loss) <= LOSS_TOLERANCE * a.rows
        and abs(a.correct - b.correct) <= -(-a.rows // CORRECT_TOLERANCE)
        and all(abs(x - y) <= IMPACT_TOLERANCE for x, y in impacts)
        and len(result.metrics) == len(other.metrics)
        and all(map(_is_near, result.metrics, other.metrics, repeat(a.rows)))
        and all(map(_are_alike, result.tallies, other.tallies))
    )


def _is_near(metric: Metric, other: Metric, rows: int) -> bool:
    """A metric may differ as much as the accuracy may, or by this share of a value above 1."""
    scale = max(METRIC_ONE, abs(metric.value), abs(other.value))
    allowed = scale * -(-rows // CORRECT_TOLERANCE) // max(1, rows)
    return metric.name == other.name and abs(metric.value - other.value) <= allowed


def _are_alike(a: GroupTally, b: GroupTally) -> bool:
    """In each group, as many decisions may differ as of all rows, or as large a share of a sum."""
    rows = -(-a.rows // CORRECT_TOLERANCE)
    amount = max(rows * METRIC_ONE, max(a.deviation, b.deviation) // CORRECT_TOLERANCE)
    return (
        (a.rows, a.positives) == (b.rows, b.positives)
        and max(abs(a.selected - b.selected), abs(a.true_positives - b.true_positives)) <= rows
        and max(abs(a.deviation - b.deviation), abs(a.norm - b.norm)) <= amount
    )


def is_wrong(model: ModelSpec, result: RoundResult, settled: RoundResult) -> bool:
    """Whether a member deserves a remark for its result. Nobody has to run a PyTorch module."""
    if is_opaque(model) and UNFIT in (result.score, settled.score):
        return False
    return not agree(model, result, settled)


def median_result(weights: Mapping[Address, int], members: Sequence[PanelMember]) -> RoundResult:
    """The result with the median loss, by weight. If all are equal, it is this one."""
    found = [(each.result, weights[each.validator]) for each in members if each.result is not None]
    found.sort(key=lambda pair: (pair[0].score.loss, schema.encode(pair[0])))
    passed = accumulate(weight for _, weight in found)
    total = sum(weight for _, weight in found)
    return next(
        result for (result, _), each in zip(found, passed, strict=True) if 2 * each >= total
    )
