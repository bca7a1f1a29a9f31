"""The search for a ratio of two variances, as REML needs it in mixed models and meta-analyses."""

from collections.abc import Callable
from decimal import Decimal
from typing import Final

_RATIOS: Final = (Decimal(0), *(Decimal(f"{n}e{power}") for power in range(-9, 16) for n in (1, 3)))
"""They are all tried first, since sites of unequal size can give more than one minimum."""
_NARROWINGS: Final = 45
_GOLDEN: Final = Decimal("0.381966")


def find_ratio(criterion: Callable[[Decimal], Decimal]) -> Decimal:
    """Minimise on a grid, and then by golden sections. Below 10⁻⁹, a ratio counts as zero."""
    least, place = min((criterion(ratio), place) for place, ratio in enumerate(_RATIOS[:-1]))
    if place == 0:
        return Decimal(0)
    near, best, far = _RATIOS[place - 1 : place + 2]
    for _ in range(_NARROWINGS):
        if abs(near - best) > abs(far - best):
            near, far = far, near
        trial = best + _GOLDEN * (far - best)
        if (value := criterion(trial)) < least:
            near, best, least = best, trial, value
        else:
            far = trial
    return best
