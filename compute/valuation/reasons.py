"""Why the update of a seat earned what it earned."""

from typing import Final

from compute.valuation.measure import Valuation
from p2p_aios.types.learning import Reason

COPY_NEWS_MAX: Final = 10
"""An update with less new work than this, in thousandths, counts as a copy."""


def reason_of(valuation: Valuation, seat: int) -> Reason:
    """The reason for the income of an accepted update. seat: its index in `valuation.impacts`.

    A copy is called so, even if the small rest of it earned something.
    """
    impact, news = valuation.impacts[seat], valuation.news[seat]
    if news is None:
        return Reason.NO_CHANGE
    if news < COPY_NEWS_MAX:
        return Reason.REPEATS_EARLIER_WORK
    if impact > 0:
        return Reason.EARNED
    if impact < 0:
        return Reason.HARMFUL
    return Reason.MODEL_NOT_BETTER if valuation.gain <= 0 else Reason.NO_GAIN
