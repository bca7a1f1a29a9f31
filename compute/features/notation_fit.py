"""Chooses the notation of a column of amounts or dates, from its cells and from its file."""

from collections import Counter
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Final, TypeVar

from compute.exact.quantize import Float64s
from compute.features.cells import CellUnfit
from compute.features.document import AmountNotation, DateNotation
from compute.features.notation import (
    CellNotation,
    NotationUnfit,
    currency_of,
    read_written,
    spell_cell,
)
from compute.features.sample import STRAY_SHARE, SampleColumn
from p2p_aios.tables.habits import Habit

JUDGED_VALUES_MAX: Final = 2000
COMPACT_DATES_MIN: Final = 5
"""So many numbers are hardly all dates by chance."""
_POINT_CURRENCIES: Final = ("$", "USD", "GBP", "INR", "¥")
_MARKS: Final = {Habit.POINT: ".", Habit.COMMA: ","}
_DAY_FIRST: Final = {Habit.DAY_FIRST: True, Habit.MONTH_FIRST: False, Habit.CLEAR_DATE: None}
Chosen = TypeVar("Chosen", AmountNotation, DateNotation)


def fit_amounts(sample: SampleColumn) -> tuple[Float64s, AmountNotation | None]:
    """The numbers, and their notation unless it is plain. Raises CellUnfit."""
    mark = _MARKS.get(sample.habit)
    with suppress(CellUnfit):
        return sample.numbers(), AmountNotation(mark) if mark and not sample.is_text else None
    currencies = Counter(filter(None, map(currency_of, sample.counts())))
    currency = max(currencies, key=currencies.__getitem__, default=None)
    usual = mark or ("." if currency in _POINT_CURRENCIES else None)
    ways = [AmountNotation(own, currency) for own in (".", ",", usual)]
    return _choose(sample, ways, "--decimal . or --decimal ,")


def fit_moments(sample: SampleColumn) -> tuple[Float64s, DateNotation | None]:
    """The seconds since 1970, and their notation unless it is plain. Raises CellUnfit."""
    usual = DateNotation(_DAY_FIRST.get(sample.habit))
    with suppress(CellUnfit):
        return sample.seconds(), usual if sample.habit in _DAY_FIRST else None
    ways = [DateNotation(day_first=True), DateNotation(day_first=False), usual]
    return _choose(sample, ways, "--day-first or --month-first, or write dates as 2024-03-31")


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


def _choose(sample: SampleColumn, ways: Sequence[Chosen], options: str) -> tuple[Float64s, Chosen]:
    """ways: two that exclude each other, and the one to take if both fit."""
    ways = [replace(way, is_required=True) for way in ways]
    fitting, faults = [], []
    for way in ways[:2]:
        try:
            fitting.append((read_written(way, sample.column, sample.missing), way))
        except CellUnfit as fault:
            faults.append(fault)
    if not fitting:
        raise max(faults, key=lambda fault: fault.row)
    if len(fitting) == 1:
        return fitting[0]
    try:
        return read_written(ways[2], sample.column, sample.missing), ways[2]
    except CellUnfit as fault:
        raise CellUnfit(fault.row, f"{fault.why}: say {options}") from None
