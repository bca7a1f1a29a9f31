"""Compares the tables of several sites, to find other units, other codes and a reversed label.

Sites also differ by nature, so only gross differences are reported. The sentences have values of
private rows. They are for the owner of the tables, and change no task.
"""

from collections import Counter
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, Final

import numpy as np
import numpy.typing as npt
import pyarrow as pa

from compute.exact.quantize import Float64s
from compute.features.api import ScaledColumn, TableColumns, inputs_of, spell_plainly
from compute.features.cells import (
    CellUnfit,
    class_key,
    is_number,
    read_numbers,
    read_texts,
    value_key,
)
from compute.features.document import CategoryFeature, ClassLabel, FeaturesDocument, NumberFeature
from compute.planning.split import spread_over
from p2p_aios.tables.names import listed, quoted
from p2p_aios.tables.reader import LoadedTable

ROWS_MIN: Final = 10
ROWS_MAX: Final = 5000
"""Of a larger table, a sample is compared."""
CODES_MAX: Final = 5
"""A column with no more different values holds codes, even if they are numbers."""
VALUES_MAX: Final = 128
Z_MIN: Final = 3.0
"""So many standard errors from 0, a correlation has a sign."""


@dataclass(frozen=True, slots=True)
class SiteColumn:
    cells: npt.NDArray[Any]
    """Numbers with NaN for a missing value, or `class_key`s with an empty one."""
    counts: Counter[str]
    """The rows of each value. Of numbers, only the VALUES_MAX most frequent are counted."""
    deciles: Float64s | None = None
    """The first, fifth and ninth, of numbers. 0 is the same in most units, so it is left out."""

    @property
    def has_codes(self) -> bool:
        return len(self.counts) <= CODES_MAX

    @property
    def is_thin(self) -> bool:
        """Whether too few values besides 0 show its unit."""
        return self.counts.total() - self.counts["0"] < 3 * ROWS_MIN

    def __str__(self) -> str:
        if self.deciles is None or self.has_codes:
            return listed(sorted(value for value, _ in self.counts.most_common(CODES_MAX)))
        return f"mostly {self.deciles[0]:,.6g} to {self.deciles[2]:,.6g}"


@dataclass(frozen=True, slots=True)
class LabelTrends:
    """How one of two classes occurs at a site."""

    share: float
    correlations: Mapping[tuple[str, str], float]
    """In standard errors, by column and category."""


@dataclass(frozen=True, slots=True)
class SiteDifference:
    """A column in which one table differs from another, and the sentence that says how."""

    column: str
    text: str


def compare_sites(
    features: FeaturesDocument, tables: Sequence[LoadedTable]
) -> list[SiteDifference]:
    """Compare the label, and the numbers and categories that the model reads."""
    if len(tables) < 2 or not inputs_of(features).is_by_row:
        return []
    label, missing = features.label.name, {"", *map(value_key, features.missing)}
    names = [f.name for f in features.features if isinstance(f, NumberFeature | CategoryFeature)]
    has_classes = isinstance(features.label, ClassLabel)
    names = [label, *names] if names or has_classes else []
    sites = {str(t.path): _read_site(t.table, features, names, missing) for t in tables}
    differences = [
        SiteDifference(
            label,
            f"{odd}: {quoted(label)} looks reversed beside {usual}, by the shares of its classes "
            "or by how they go with the other columns; are they swapped?",
        )
        for odd, usual in _find_odd(_trends_by_site(sites, label), _is_reversed)
    ]
    for name in names:
        columns = {path: site[name] for path, site in sites.items() if name in site}
        is_class = has_classes and name == label
        for odd, usual in _find_odd(columns, _has_other_classes if is_class else _is_unlike):
            is_measured = columns[odd].deciles is not None and not columns[odd].has_codes
            doubt = "is it in another unit" if is_measured else "does it use other codes"
            text = (
                f"{odd}: {quoted(name)} has {columns[odd]}, but in {usual} it has "
                f"{columns[usual]}; {'are these the same classes' if is_class else doubt}?"
            )
            differences.append(SiteDifference(name, text))
    return differences


def _find_odd[T](
    sites: Mapping[str, T], differ: Callable[[T, T], bool]
) -> Iterator[tuple[str, str]]:
    """The site that differs from most others, with one of them, until the rest agree."""
    unlike = {a: [b for b in sites if a != b and differ(sites[a], sites[b])] for a in sites}
    while any(unlike.values()):
        odd, others = max(reversed(unlike.items()), key=lambda entry: len(entry[1]))
        yield odd, others[0]
        unlike = {a: [b for b in rest if b != odd] for a, rest in unlike.items() if a != odd}


def _read_site(
    table: pa.Table, features: FeaturesDocument, names: Sequence[str], missing: Collection[str]
) -> dict[str, SiteColumn]:
    if table.num_rows > ROWS_MAX:
        table = table.take(spread_over(np.zeros(table.num_rows), ROWS_MAX))
    columns, site = TableColumns(table, features), {}
    uses = (features.label, *features.features)
    notations = {use.name: use.notation for use in uses if isinstance(use, ScaledColumn)}
    for name in filter(columns.spelling, names):
        with suppress(CellUnfit):  # Making the inputs reports it, with its line.
            (cells,) = columns.require([name])
            if (notation := notations.get(name)) is not None:
                cells, _ = spell_plainly(notation, cells, missing)
            if column := _read_column(cells, missing):
                site[name] = column
    return site


def _read_column(column: pa.ChunkedArray, missing: Collection[str]) -> SiteColumn | None:
    """None if it has too few values to compare."""
    try:
        numbers = read_numbers(column, missing)
    except CellUnfit:
        distinct = read_texts(column)
        keys = ["" if key in missing else key for key in map(class_key, distinct.texts)]
        cells = np.array(keys, object)[distinct.indices]
        counts = Counter(filter(None, cells))
        return SiteColumn(cells, counts) if counts.total() >= ROWS_MIN else None
    numbers[np.abs(numbers) > 1e100] = np.nan  # Their squares would overflow.
    given = numbers[~np.isnan(numbers)]
    if len(given) < ROWS_MIN:
        return None
    values, times = np.unique(given, return_counts=True)
    frequent = np.argsort(-times, kind="stable")[:VALUES_MAX]
    counts = Counter({f"{values[place]:.15g}": int(times[place]) for place in frequent})
    deciles = np.quantile(given[given != 0] if given.any() else given, (0.1, 0.5, 0.9))
    return SiteColumn(numbers, counts, deciles)


def _is_unlike(one: SiteColumn, other: SiteColumn) -> bool:
    if one.deciles is not None and other.deciles is not None:
        if not (one.has_codes and other.has_codes):
            is_thin = one.counts["0"] and other.counts["0"] and (one.is_thin or other.is_thin)
            return not is_thin and _has_other_unit(one.deciles, other.deciles)
    elif (one.deciles is None) != (other.deciles is None):
        words = one if one.deciles is None else other
        return not any(map(is_number, words.counts))
    if min(len(one.counts), len(other.counts)) < 2:  # Such a column may name the site.
        return False
    is_recoded = one.has_codes and len(one.counts) == len(other.counts)
    return _have_own_values(one, other, 0.1 if is_recoded else 0.95)


def _has_other_unit(one: Float64s, other: Float64s) -> bool:
    small, large = sorted((abs(one[1]), abs(other[1])))
    is_apart = one[2] < other[0] or other[2] < one[0]
    is_positive = min(one[0], other[0]) > 0
    return bool((is_apart and large >= 1.5 * small) or (is_positive and large >= 10 * small))


def _has_other_classes(one: SiteColumn, other: SiteColumn) -> bool:
    return _have_own_values(one, other, 0 if one.has_codes and other.has_codes else 0.5)


def _have_own_values(one: SiteColumn, other: SiteColumn, share: float) -> bool:
    """Whether this share of the rows of each, and at least 3, have values that the other lacks."""
    return all(
        sum(own[value] for value in own.keys() - rest.keys()) >= max(3, share * own.total())
        for own, rest in ((one.counts, other.counts), (other.counts, one.counts))
    )


def _trends_by_site(
    sites: Mapping[str, Mapping[str, SiteColumn]], label: str
) -> dict[str, LabelTrends]:
    """Empty unless the label has the same two classes everywhere."""
    labelled = {path: site for path, site in sites.items() if label in site}
    classes = {value for site in labelled.values() for value in site[label].counts}
    if len(classes) != 2:
        return {}
    return {path: _trends(site, label, max(classes)) for path, site in labelled.items()}


def _trends(site: Mapping[str, SiteColumn], label: str, chosen: str) -> LabelTrends:
    y, correlations = _indicate(site[label], chosen), {}
    for name in site.keys() - {label}:
        if (column := site[name]).deciles is not None:
            correlations[name, ""] = _correlate(column.cells, y)
            continue
        for value, _ in column.counts.most_common(CODES_MAX):
            correlations[name, value] = _correlate(_indicate(column, value), y)
    return LabelTrends(float(np.nanmean(y)), correlations)


def _indicate(column: SiteColumn, value: str) -> Float64s:
    """1 for the rows with this value, 0 for those with another, and NaN for those without one."""
    if column.deciles is None:
        return np.where(column.cells == "", np.nan, column.cells == value)
    number = float(value) if is_number(value) else np.nan
    return np.where(np.isnan(column.cells), np.nan, column.cells == number)


def _correlate(x: Float64s, y: Float64s) -> float:
    is_given = ~np.isnan(x + y)
    x, y = x[is_given], y[is_given]
    if len(x) < ROWS_MIN or not (x.std() and y.std()):
        return 0.0
    return float(np.corrcoef(x, y)[0, 1] * np.sqrt(len(x)))


def _is_reversed(one: LabelTrends, other: LabelTrends) -> bool:
    """Whether nearly all that is clear at both sites points in opposite directions.

    Correlations can turn round by nature. So a class that is rare at both sites is the same class,
    and one that is rare only at one needs correlations that speak for it.
    """
    low, high = sorted((one.share, other.share))
    if high < 0.25 or low > 0.75:
        return False
    clear = [
        z * other.correlations[key]
        for key, z in sorted(one.correlations.items())
        if min(abs(z), abs(other.correlations.get(key, 0))) >= Z_MIN
    ]
    agreement = sum(clear) / sum(map(abs, clear)) if clear else 0
    return agreement < (0.7 if 0 < low < 0.3 and 0.7 < high < 1 else -0.7)
