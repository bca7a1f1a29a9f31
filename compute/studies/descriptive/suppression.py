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


def bound_small(counts: Sequence[int], cell_min: int) -> tuple[list[int], int, int] | None:
    """Choose counts to show only by bounds, so that their sum with the small ones hides those.

    counts: the last one is never named. Returns their places, and the bounds for each of them; or
    None if no cover is needed, or if even bounds would narrow down the sum of the small counts.

    The smallest count is chosen, and all that are so near it that the choice would tell something.
    The bounds follow from the sum. Take any small count from that sum, and divide the rest evenly:
    those counts give the same answer.
    """
    common = sorted((n, place) for place, n in enumerate(counts[:-1]) if n >= cell_min)
    total, places = sum(counts) - sum(n for n, _ in common), list[int]()
    if cell_min < 3 or not common or not is_small(total, cell_min):
        return None
    for count, place in common:
        if (count - 1) * len(places) >= total:
            break
        places.append(place)
        total += count
    least, size = total - cell_min + 1, len(places)
    if least < size * cell_min:
        return None
    high = (total + size - 2) // size
    return sorted(places), max(cell_min, least - (size - 1) * high), high


def hide_moments(parts: Sequence[Sequence[int]], equations: int, cell_min: int) -> list[int]:
    """Find the parts whose moments would give a small count, and enough others to cover them.

    Count and mean are two equations, which give the counts of two values; a deviation is a third.
    parts: the rows of each value, and at last of all rare ones. `len(parts)` stands for their sum.
    """

    def is_solvable(places: Sequence[int]) -> bool:
        counts: list[int] = [*map(sum, zip(*(parts[place] for place in places), strict=True))]
        common = [count for count in counts[:-1] if count >= cell_min]
        return 0 < sum(counts) - sum(common) <= (equations - len(common)) * (cell_min - 1)

    places = sorted(range(len(parts)), key=lambda place: sum(parts[place]))
    hidden = [place for place in places if is_solvable([place])]
    for place in places:
        if place not in hidden and is_solvable(hidden):
            hidden.append(place)
    return [*hidden, len(parts)] if is_solvable(places) else hidden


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
