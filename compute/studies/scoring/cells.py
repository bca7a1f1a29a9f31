"""Which counts of a validation may be shown.

Every row is in one of five cells. Classes, ranges of the score, groups and sites each divide these
cells into parts. A *view* is the set of those sums of cells that are shown for a part. Parts that
lack a view are together large enough in all its sums, so subtraction gives no small count either.
"""

from collections.abc import Iterable, Sequence
from typing import Any, Final

from compute.studies.descriptive.suppression import is_small, merge_sparse

DecisionCells = Sequence[int]
CellView = frozenset[tuple[int, ...]]

CELLS: Final = 5
TP, FN, FP, TN, CONFUSED = range(CELLS)
"""CONFUSED: the decision is wrong, and neither it nor the truth is the positive class."""
EVERY: Final = tuple(range(CELLS))
POSITIVE, NEGATIVE = (TP, FN), (FP, TN, CONFUSED)
SELECTED, REJECTED = (TP, FP), (FN, TN, CONFUSED)
RIGHT, WRONG = (TP, TN), (FN, FP, CONFUSED)

SIZE: Final[CellView] = frozenset({EVERY})
TRUTH: Final = SIZE | {POSITIVE, NEGATIVE}
SELECTION: Final = SIZE | {SELECTED, REJECTED}
ERRORS: Final = SIZE | {RIGHT, WRONG}
FULL: Final = TRUTH | SELECTION | ERRORS | {*zip(EVERY), (TN, CONFUSED), (FP, CONFUSED)}


def cell_of(is_positive: Any, is_selected: Any, is_wrong: Any) -> Any:
    """The cell of one row, or those of arrays of rows."""
    cell = TN - 2 * is_positive - is_selected
    return cell + (cell == TN) * is_wrong


def count(cells: DecisionCells, which: tuple[int, ...] = EVERY) -> int:
    return sum(cells[cell] for cell in which)


def add_parts(parts: Iterable[Sequence[int]]) -> list[int]:
    return [sum(column) for column in zip(*parts, strict=True)] or [0] * CELLS


def small_sums(cells: DecisionCells, view: CellView, cell_min: int) -> list[tuple[int, ...]]:
    """The sums of a view that are too small to be shown. Single cells come first."""
    small = (which for which in view if is_small(count(cells, which), cell_min))
    return sorted(small, key=lambda which: (len(which), which))


def pooled_view(cells: DecisionCells, cell_min: int) -> CellView:
    """The widest safe view of all rows. Two margins do not reveal the cells, but three would."""
    views = (FULL, TRUTH | ERRORS, TRUTH, ERRORS, SIZE)
    return next((view for view in views if not small_sums(cells, view, cell_min)), frozenset())


def choose_views(
    parts: Sequence[DecisionCells], cell_min: int, *ladders: Sequence[CellView]
) -> list[CellView]:
    """The view of each part, from the ladder that shows most. Each rung contains the next."""
    choices = (_descend(parts, cell_min, ladder) for ladder in ladders)
    return max(choices, key=lambda views: sum(map(len, views)))


def merge_bins(bins: Sequence[Sequence[int]], cell_min: int) -> list[list[int]]:
    """Merge sparse bins. Decisions count too: the confusion matrix splits the threshold's bin."""
    bins = [part for part in bins if count(part)]
    sums = sorted(FULL.difference(small_sums(add_parts(bins), FULL, cell_min)))
    runs = merge_sparse([tuple(count(part, which) for which in sums) for part in bins], cell_min)
    return [add_parts(bins[place] for place in run) for run in runs]


def _descend(
    parts: Sequence[DecisionCells], cell_min: int, ladder: Sequence[CellView]
) -> list[CellView]:
    pooled, views = pooled_view(add_parts(parts), cell_min), dict[int, CellView]()
    left = list(range(len(parts)))
    for view in filter(pooled.issuperset, ladder):
        hidden = [place for place in left if small_sums(parts[place], view, cell_min)]
        while small := small_sums(add_parts(parts[place] for place in hidden), view, cell_min):
            covers = (p for p in left if p not in hidden and count(parts[p], small[0]))
            hidden.append(min(covers, key=lambda place: count(parts[place])))
        views |= {place: view for place in left if place not in hidden}
        left = hidden
    return [views.get(place, frozenset()) for place in range(len(parts))]
