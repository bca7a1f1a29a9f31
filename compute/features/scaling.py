"""Chooses how a column of amounts or dates is read and scaled: its notation, center and scale."""

from collections import Counter
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from decimal import Context, Decimal
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray

from compute.exact.quantize import Float64s, Int64s
from compute.features.cells import CellUnfit, value_key
from compute.features.document import AmountNotation, DateNotation
from compute.features.notation import CellNotation, read_written, spell_cell
from compute.features.summary import ColumnSummary
from p2p_aios.tables.grammar import NotationUnfit, currency_of
from p2p_aios.tables.habits import Habit
from p2p_aios.tables.texts import is_text

STRAY_SHARE: Final = 0.05
"""If fewer values than this are no numbers, they are mistakes in a column of numbers."""
TAIL: Final = 0.005
"""Share of the values at each end that has no influence on a scale."""
JUDGED_VALUES_MAX: Final = 2000
COMPACT_DATES_MIN: Final = 5
"""So many numbers are hardly all dates by chance."""
POINT_CURRENCIES: Final = ("$", "USD", "GBP", "INR", "¥")
_MARKS: Final = {Habit.POINT: ".", Habit.COMMA: ","}
_DAY_FIRST: Final = {Habit.DAY_FIRST: True, Habit.MONTH_FIRST: False, Habit.CLEAR_DATE: None}


def fit_amounts(column: ColumnSummary) -> tuple[Float64s, AmountNotation | None]:
    """The numbers, and their notation unless it is plain. Raises CellUnfit."""
    mark = _MARKS.get(column.habit)
    with suppress(CellUnfit):
        is_noted = mark and not is_text(column.values.type)
        return column.numbers(), AmountNotation(mark) if is_noted else None
    currencies = Counter(filter(None, map(currency_of, column.counts())))
    currency = max(currencies, key=currencies.__getitem__, default=None)
    usual = mark or ("." if currency in POINT_CURRENCIES else None)
    ways = [AmountNotation(own, currency) for own in (".", ",", usual)]
    return _choose(column, ways, "--decimal . or --decimal ,")


def fit_moments(column: ColumnSummary) -> tuple[Float64s, DateNotation | None]:
    """The seconds since 1970, and their notation unless it is plain. Raises CellUnfit."""
    usual = DateNotation(_DAY_FIRST.get(column.habit))
    with suppress(CellUnfit):
        return column.seconds(), usual if column.habit in _DAY_FIRST else None
    ways = [DateNotation(day_first=True), DateNotation(day_first=False), usual]
    return _choose(column, ways, "--day-first or --month-first, or write dates as 2024-03-31")


def scaling_of(numbers: Float64s, rows: Int64s) -> tuple[str, str]:
    """Mean and standard deviation without the tails, rounded to the deviation's second digit.

    rows: of each number. They are summed in ascending order, so the order of rows changes no bit.
    """
    if not (is_finite := np.isfinite(numbers)).any():
        return "0", "1"
    finite = np.clip(numbers[is_finite], -1e30, 1e30)
    weights: NDArray[Any]
    if rows.max() == 1:  # A plain sort is several times as fast.
        values, weights = np.unique(finite, return_counts=True)
    else:
        values, places = np.unique(finite, return_inverse=True)
        weights = np.bincount(places, rows[is_finite])
    ranks = np.around((weights.sum() - 1) * np.array([TAIL, 1 - TAIL]))
    low, high = values[np.searchsorted(weights.cumsum(), ranks, "right")]
    values = np.clip(values, low, high) if low < high else values
    mean = float(np.average(values, weights=weights))
    spread = float(np.sqrt(np.average((values - mean) ** 2, weights=weights)))
    deviation = spread if np.ptp(values) > 1e-30 else abs(float(values[0])) or 1.0
    return round_scaling(mean, deviation)


def round_scaling(mean: float, deviation: float) -> tuple[str, str]:
    scale = Context(prec=2).create_decimal(max(deviation, 1e-30))
    digit, wide = Decimal(1).scaleb(scale.adjusted() - 1), Context(prec=80)
    center = Decimal(mean).quantize(digit, context=wide)
    return value_key(f"{center:f}"), value_key(f"{scale:f}")


def are_whole(numbers: Float64s) -> bool:
    return bool((np.isfinite(numbers) & (numbers == np.floor(numbers))).all())


def share_written(kind: CellNotation, counts: Counter[str]) -> float:
    """About which share of the rows holds amounts, or dates, in whatever notation."""
    texts = list(counts)
    step, rest = 1 + len(texts) // JUDGED_VALUES_MAX, texts[JUDGED_VALUES_MAX:]
    rows = {text: counts[text] for text in texts[:JUDGED_VALUES_MAX]}
    rows |= {text: step * counts[text] for text in rest[::step]}
    return sum(n for text, n in rows.items() if _has_form(kind, text)) / max(1, sum(rows.values()))


def are_compact_dates(distinct: Float64s) -> bool:
    """Whether nearly all of these numbers are dates such as 20010102, perhaps with a time."""
    if len(distinct) < COMPACT_DATES_MIN:
        return False
    middle = float(distinct[len(distinct) // 2])
    if not any(1900 <= middle / 10**digits < 2100 for digits in (4, 8, 10)):
        return False
    judged = distinct[:: 1 + len(distinct) // JUDGED_VALUES_MAX].tolist()
    return share_written(DateNotation(), Counter(map(str, judged))) > 1 - STRAY_SHARE


def _has_form(kind: CellNotation, text: str) -> bool:
    try:
        return spell_cell(kind, text) is not None
    except NotationUnfit:
        return True


def _choose[Chosen: (AmountNotation, DateNotation)](
    column: ColumnSummary, ways: Sequence[Chosen], options: str
) -> tuple[Float64s, Chosen]:
    """ways: two that exclude each other, and the one to take if both fit."""
    ways = [replace(way, is_required=True) for way in ways]
    fitting, faults = [], []
    for way in ways[:2]:
        try:
            fitting.append((read_written(way, column.values, column.missing), way))
        except CellUnfit as fault:
            faults.append(fault)
    if not fitting:
        raise max(faults, key=lambda fault: fault.row)
    if len(fitting) == 1:
        return fitting[0]
    try:
        return read_written(ways[2], column.values, column.missing), ways[2]
    except CellUnfit as fault:
        raise CellUnfit(fault.row, f"{fault.why}: say {options}") from None
