"""Fisher's exact test for a table of any shape (Freeman and Halton 1951), as R's `fisher.test`.

Among the tables with the same margins, each has the weight 1 / ∏ count!. The p-value is the share
of those that weigh no more than the observed one. The upper and the lower rows are listed apart,
and paired by bisection, which is much less work than listing whole tables.
"""

from bisect import bisect_right
from collections.abc import Iterable, Iterator, Sequence
from decimal import MAX_EMAX, MIN_EMIN, ROUND_HALF_EVEN, Context, Decimal, localcontext
from functools import lru_cache
from itertools import accumulate, chain, islice
from math import prod
from operator import sub
from typing import Final

from compute.studies.distributions import ln_gamma

_WIDE_RANGE: Final = Context(prec=38, rounding=ROUND_HALF_EVEN, Emin=MIN_EMIN, Emax=MAX_EMAX)
_AS_LIKELY: Final = Decimal("1.0000001")
"""R's tolerance for equal weights."""


def fisher_p(table: Sequence[Sequence[int]], work_max: int) -> Decimal | None:
    """Find the two-sided p-value, or None if that is too much work.

    work_max: a bound on the listed half tables, times the cells of the table.
    """
    margins = sorted(map(sum, table)), sorted(map(sum, zip(*table, strict=True)))
    columns, rows = sorted(margins, key=len)
    upper_rows, lower_rows = rows[::2], rows[1::2]
    extreme = whole = Decimal(0)
    halves_left = work_max // (len(rows) * len(columns))
    with localcontext(_WIDE_RANGE):
        observed = _weigh(chain(*table)) * _AS_LIKELY
        for taken in _list_rows(sum(upper_rows), columns):
            rest = list(map(sub, columns, taken))
            uppers = list(islice(_list_weights(upper_rows, taken), halves_left + 1))
            lowers = sorted(islice(_list_weights(lower_rows, rest), halves_left + 1))
            halves_left -= len(uppers) + len(lowers)
            if halves_left < 0:
                return None
            lightest = list(accumulate(lowers, initial=Decimal(0)))
            for weight in uppers:
                extreme += weight * lightest[bisect_right(lowers, observed / weight)]
                whole += weight * lightest[-1]
        return extreme / whole


def _list_weights(rows: Sequence[int], columns: Sequence[int]) -> Iterator[Decimal]:
    """The weight of each table with these margins."""
    if len(rows) == 1:
        yield _weigh(columns)
        return
    for first in _list_rows(rows[0], columns):
        weight = _weigh(first)
        for others in _list_weights(rows[1:], list(map(sub, columns, first))):
            yield weight * others


def _list_rows(total: int, limits: Sequence[int]) -> Iterator[tuple[int, ...]]:
    """Each way to divide a total among cells that hold at most `limits`."""
    if len(limits) == 1:
        yield (total,)
        return
    for first in range(max(0, total - sum(limits[1:])), min(total, limits[0]) + 1):
        for others in _list_rows(total - first, limits[1:]):
            yield (first, *others)


def _weigh(counts: Iterable[int]) -> Decimal:
    return prod(map(_inverse_factorial, counts), start=Decimal(1))


@lru_cache(4096)
def _inverse_factorial(count: int) -> Decimal:
    """The gamma function is slow, so it gives only every 64th value. Needs `_WIDE_RANGE`."""
    if count % 64:
        return _inverse_factorial(count - 1) / count
    return (-ln_gamma(Decimal(count + 1))).exp()
