"""The noise margin: harm that test rows cannot tell from chance is no harm.

Tasks follow it from version 2 of `learning` on. The margin of an update has two parts:

- *Sampling error.* Other test rows would give another harm. The rows are dealt into groups, and the
  harm is measured on each group: a paired comparison, whose standard error follows from the spread
  of the groups. Groups take the place of single rows, so that the panel keeps only sums.
- *A floor.* Honest updates move a finished model to and fro, and enough rows would prove any small
  harm. The floor is a share of the loss. The seats of a round divide it by their weights, so more
  identities get no more of it.

The margin is subtracted from the harm. A threshold would make impacts jump, and panel members whose
scores differ a little (`ledger.learning.agreement`) could not agree.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from math import isqrt
from typing import Final

GROUPS: Final = 16
"""Number of groups into which the rows of each owner are dealt."""
STANDARD_ERRORS: Final = 3
FLOOR_SHIFT: Final = 5
"""The floors of all seats together are the loss / 2^5."""


@dataclass(frozen=True, slots=True)
class NoiseMargin:
    """The margins of the seats of a round."""

    weights: Sequence[int]

    def of_seats(self, seats: Iterable[int], by_group: Sequence[int], loss: int) -> int:
        """by_group: what their updates change on each group of rows. loss: mean loss of the model.
        All have the unit of values."""
        weight = sum(self.weights[seat] for seat in seats)
        floor = (loss * weight // sum(self.weights)) >> FLOOR_SHIFT
        return floor + STANDARD_ERRORS * standard_error(by_group)


def noise_margin(version: int, weights: Sequence[int]) -> NoiseMargin | None:
    """That of a task that follows this version of `learning`. Version 1 has none."""
    return None if version == 1 else NoiseMargin(weights)


def standard_error(samples: Sequence[int]) -> int:
    """Of their mean, rounded down. 0 for a single one."""
    count = len(samples)
    spread = count * sum(sample * sample for sample in samples) - sum(samples) ** 2
    return isqrt(spread // (count * count * max(1, count - 1)))
