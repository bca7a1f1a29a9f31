"""Small counts are merged or hidden, so that subtraction does not give them back."""

from collections.abc import Sequence
from itertools import product


def is_small(count: int, cell_min: int) -> bool:
    return 0 < count < cell_min


def pool_small(counts: Sequence[int], cell_min: int, pooled: Sequence[int] = ()) -> list[int]:
    """Places to show only as a sum: `pooled`, the small counts, and if need be the next larger."""
    places = {*pooled, *(place for place, n in enumerate(counts) if is_small(n, cell_min))}
    others = [place for place, count in enumerate(counts) if count and place not in places]
    if others and is_small(sum(counts[place] for place in places), cell_min):
        places.add(min(others, key=lambda place: counts[place]))
    return sorted(places)


def merge_sparse(bins: Sequence[Sequence[int]], cell_min: int) -> list[range]:
    """Runs of neighbouring bins, none empty or with a small sum, unless only one run is left."""

    def is_full(run: Sequence[Sequence[int]]) -> bool:
        sums = [sum(counts) for counts in zip(*run, strict=True)]
        return any(sums) and not any(is_small(count, cell_min) for count in sums)

    starts = [0]
    for stop in range(1, len(bins)):
        if is_full(bins[starts[-1] : stop]) and is_full(bins[stop:]):
            starts.append(stop)
    return list(map(range, starts, [*starts[1:], len(bins)]))


def hide_cells(table: Sequence[Sequence[int]], cell_min: int) -> list[list[int | None]]:
    """Complementary suppression. Sums of rows and columns may be shown, if none of them is small.

    Each small cell becomes a corner of a hidden rectangle. Adding one to it and to the opposite
    corner, and taking one from the two others, gives another table with the same sums. Zeros in
    its column are treated alike: three hidden cells that add up to 3 could else only be ones.
    """
    rows, columns = range(len(table)), range(len(table[0]))
    sparse = [c for c in columns if any(is_small(row[c], cell_min) for row in table)]
    small = [(r, c) for r, c in product(rows, sparse) if table[r][c] < cell_min and any(table[r])]
    hidden = set(small)
    for row, column in small:
        lack = cell_min - table[row][column]
        choices = []
        for r, c in product(
            [r for r in rows if r != row and table[r][column]] or [row],
            [c for c in columns if c != column and table[row][c]] or [column],
        ):
            corners = sorted({(r, column), (row, c), (r, c)} - hidden)
            stays_small = min(table[r][column], table[row][c]) < lack
            choices.append((stays_small, len(corners), table[r][column] + table[row][c], corners))
        hidden.update(min(choices)[-1])
    return [[None if (r, c) in hidden else table[r][c] for c in columns] for r in rows]
