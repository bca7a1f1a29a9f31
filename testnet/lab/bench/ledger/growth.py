"""Figures that are measured at several sizes, and how fast they grow with the size.

`<figure>_at_<size>` is the figure at one size. `<figure>_exponent` is the exponent of its growth:
with 0 the figure does not grow, with 1 it is proportional to the size, with 2 to the size's square.
It is the slope of the figure's logarithm over the logarithm of the size.
"""

import math
from collections.abc import Mapping
from statistics import linear_regression
from typing import Final

EXPONENT: Final = "_exponent"
_AT: Final = "_at_"


def sizes_up_to(largest: int, smallest: int, factor: int) -> list[int]:
    """`smallest`, multiplied by `factor` again and again while below `largest`; then `largest`."""
    sizes = []
    size = smallest
    while size < largest:
        sizes.append(size)
        size *= factor
    return [*sizes, largest]


def growth_figures(measured: Mapping[int, Mapping[str, float]]) -> dict[str, float]:
    """The named figures, from the measurements at each size in ascending order."""
    figures: dict[str, float] = {}
    for name in next(iter(measured.values())):
        points = {size: figures_at[name] for size, figures_at in measured.items()}
        figures |= {f"{name}{_AT}{size}": round(value, 3) for size, value in points.items()}
        slope = exponent(points)
        if slope is not None:
            figures[f"{name}{EXPONENT}"] = round(slope, 2)
    return figures


def by_size(figures: Mapping[str, float]) -> tuple[dict[str, dict[int, float]], list[int]]:
    """Values of each figure by size, and all sizes in ascending order."""
    rows: dict[str, dict[int, float]] = {}
    for key, value in figures.items():
        name, at, size = key.rpartition(_AT)
        if at:
            rows.setdefault(name, {})[int(size)] = value
    return rows, sorted({size for values in rows.values() for size in values})


def exponent(points: Mapping[int, float]) -> float | None:
    """Least-squares slope of log value over log size. None for fewer than two positive values."""
    logs = [(math.log(size), math.log(value)) for size, value in points.items() if value > 0]
    if len(logs) < 2:
        return None
    sizes, values = zip(*logs, strict=True)
    return linear_regression(sizes, values).slope
