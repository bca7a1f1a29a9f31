"""From terms to a design matrix: levels, disclosure checks, and the scale of each column.

All checks come before the first product of two columns, since a cell with one row would show that
whole row in XᵀX.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from decimal import Decimal
from fractions import Fraction
from functools import cache
from itertools import islice
from math import frexp, prod, remainder
from typing import Final

import numpy as np
from numpy.typing import NDArray

from compute.exact.quantize import Float64s, Int64s
from compute.studies.algorithm import COUNT_BITS, Asking, StudyFacts, ask, together
from compute.studies.descriptive.levels import LEVEL_STEPS_MAX
from compute.studies.regression.categories import find_categories
from compute.studies.regression.knots import KNOT_STEPS_MAX, place_knots
from compute.studies.regression.splines import NaturalSpline, SplinePiece
from compute.studies.regression.terms import (
    PLAIN,
    SPLINE,
    TERMS_MAX,
    TRANSFORMS,
    DesignColumn,
    Factor,
    ModelTerm,
    check_width,
    code_terms,
    name_term,
)
from compute.studies.ring import SumLayout
from compute.studies.rows import UNLISTED, RowChunk, SiteRows
from compute.studies.spelling import place_labels
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import quoted

DESIGN_STEPS_MAX: Final = max(LEVEL_STEPS_MAX, 1 + KNOT_STEPS_MAX) + 1
_SCALE_BITS: Final = 400
"""The bits on each side of the point, in the fixed-point sums of `sum_scale`."""
SCALE_LAYOUT: Final = ((2, 4 * _SCALE_BITS),)

Divider = tuple[str, ...] | NaturalSpline | int
"""What divides rows into cells: levels, knots, or a bit of a hash that tells two numbers apart."""
Split = tuple[Factor, Divider]


@dataclass(frozen=True, slots=True)
class Design:
    TAG = "Design"

    intercepts: tuple[str, ...]
    """Names of the first columns. Each row has a 1 in one of them."""
    columns: tuple[DesignColumn, ...]
    centres: tuple[float, ...]
    scales: tuple[float, ...]
    levels: tuple[tuple[Factor, tuple[str, ...]], ...]
    terms: tuple[ModelTerm, ...] = field(default=(), compare=False)
    """In the order of the formula, which is not that of `columns`."""
    splits: tuple[Split, ...] = field(default=(), compare=False)
    """The factors that divide the rows into cells. An outcome with two numbers is among them."""

    @property
    def names(self) -> tuple[str, ...]:
        return (*self.intercepts, *(column.name for column in self.columns))

    @property
    def references(self) -> str:
        return ", ".join(f"{f.column} = {f.reference or names[0]}" for f, names in self.levels)

    @property
    def splines(self) -> dict[Factor, NaturalSpline]:
        parts = (part for column in self.columns for part in column.parts)
        return {factor: piece.spline for factor, piece in parts if isinstance(piece, SplinePiece)}

    def matrix(self, chunk: RowChunk, intercept: int = 0) -> Float64s:
        """(rows, names), centred and scaled. intercept: which of them these rows have."""
        matrix, first = np.zeros((len(chunk), len(self.names)), order="F"), len(self.intercepts)
        matrix[:, :first] = np.arange(first) == intercept
        for place, values in enumerate(_column_values(self.columns, chunk)):
            matrix[:, first + place] = (values - self.centres[place]) / self.scales[place]
        return matrix

    def places(self, term: ModelTerm) -> list[int]:
        """Find the coefficients of a term among `names`."""
        columns = enumerate(self.columns, len(self.intercepts))
        return [place for place, column in columns if column.term == term]

    def contrast(self, place: int) -> list[Decimal]:
        """Weights that make a coefficient in the data's units from those of `matrix`."""
        first = len(self.intercepts)
        unit = [Decimal(other == place) for other in range(len(self.names))]
        rest = unit[first:] if place >= first else [-Decimal(centre) for centre in self.centres]
        return unit[:first] + [w / Decimal(s) for w, s in zip(rest, self.scales, strict=True)]


def plan_design(
    terms: Sequence[ModelTerm],
    study: StudyFacts,
    intercepts: tuple[str, ...] | None = (),
    others: Sequence[Factor] = (),
) -> Asking[Design]:
    """intercepts: None for a model without any; empty where a baseline takes their part, as in Cox.
    others: outcome and offsets, which are checked too, but get no column.

    Raises Invalid: `study_column_unfit`, `model_disclosive`, `study_too_large`.
    """
    factors = dict.fromkeys(factor for term in (others, *terms) for factor in term)
    found = yield from together(*(_find_split(factor, study) for factor in factors))
    splits = dict(filter(None, found))
    levels = {factor: by for factor, by in splits.items() if isinstance(by, tuple)}
    splines = {factor: by for factor, by in splits.items() if isinstance(by, NaturalSpline)}
    coding = code_terms(terms, levels, intercepts is not None, splines)
    columns = tuple(islice(coding, TERMS_MAX + 1))
    check_width(width := len(intercepts or ()) + len(columns))
    if 100 * width > study.rules.parameters_percent * study.rows:
        raise Invalid(
            "model_disclosive",
            f"the model has {width} parameters, but the sites allow only "
            f"{study.rules.parameters_percent} for 100 rows; use fewer terms or a wider cohort",
        )
    checks = (_check_cells(term, splits, study) for term in terms)
    sums, *_ = yield from together(ask(SumColumns(columns)), *checks)
    centres, scales = [], []
    for total, squares in zip(sums[::2], sums[1::2], strict=True):
        mean, variance = read_scale(total, squares, study.rows)
        centres.append(0.0 if intercepts is None else float(mean))
        # The mean's part keeps a column that varies only by rounding from being magnified.
        part = mean if intercepts is None else mean / 2**20
        scales.append(float((variance + part**2).sqrt()) or 1.0)
    scaled = columns, tuple(centres), tuple(scales)
    cells = tuple(splits.items())
    return Design(intercepts or (), *scaled, tuple(levels.items()), tuple(terms), cells)


def check_counts(counts: Sequence[int], name: str, study: StudyFacts) -> None:
    if any(0 < count < study.rules.cell_min for count in counts):
        raise Invalid(
            "model_disclosive",
            f"{quoted(name)} has a level or cell with fewer than {study.rules.cell_min} rows; "
            "leave it out of the model, merge its levels, or select the common ones with --where",
        )


def count_cells(splits: Sequence[Split]) -> int:
    return prod(2 if isinstance(by, int) else len(by) for _, by in splits)


def place_in_cells(splits: Sequence[Split], chunk: RowChunk) -> Int64s:
    """Find each row's cell in the table that crosses these factors."""
    cells = np.zeros(len(chunk), np.int64)
    for factor, by in splits:
        if isinstance(by, int):
            cells = cells * 2 + _hash_bits(factor, chunk)[:, by]
        elif isinstance(by, NaturalSpline):
            interval = np.searchsorted(by.knots[1:-1], chunk.numbers(factor.column))
            cells = cells * len(by) + interval
        else:
            cells = cells * len(by) + chunk.codes(factor.column, by).clip(0)
    return cells


def _find_split(factor: Factor, study: StudyFacts) -> Asking[Split | None]:
    if factor.form == SPLINE:
        study.require_numbers(factor.column)
        yield from _find_split(Factor(factor.column), study)
        return factor, (yield from place_knots(factor, study))
    is_text = factor.form == PLAIN and not study.sites_with(factor.column, "number", "date")
    if is_text or factor.form not in TRANSFORMS:
        return factor, (yield from find_categories(factor, study))
    study.require_numbers(factor.column)
    undefined, *ones = yield CountHashBits(factor)
    if undefined:
        why = f"{quoted(factor.name)} is not defined for all rows; select rows with --where"
        raise Invalid("study_column_unfit", why)
    minorities = [min(count, study.rows - count) for count in ones]
    check_counts([largest := max(minorities)], factor.name, study)
    return (factor, minorities.index(largest)) if set(minorities) == {0, largest} else None


@dataclass(frozen=True, slots=True)
class CountHashBits:
    """If a column has two values, each bit of their hashes divides the rows alike, or not at all.
    If all but a few rows have one value, no bit divides off more than these."""

    TAG = "CountHashBits"

    factor: Factor

    @property
    def layout(self) -> SumLayout:
        return ((65, COUNT_BITS),)

    def measure(self, rows: SiteRows) -> list[int]:
        return rows.add(self._count)

    def _count(self, chunk: RowChunk) -> list[int]:
        values = self.factor.numbers(chunk)
        return [int((~np.isfinite(values)).sum()), *_hash_bits(self.factor, chunk).sum(axis=0)]


def _hash_bits(factor: Factor, chunk: RowChunk) -> NDArray[np.uint8]:
    """(rows, 64). The last bit of a logarithm depends on the machine, so the cells are hashed. Only
    a square makes two numbers one."""
    cells = chunk.numbers(factor.column) + 0.0
    mixed = (np.abs(cells) if TRANSFORMS[factor.form] is np.square else cells).view(np.uint64)
    for _ in range(3):
        mixed = (mixed ^ mixed >> np.uint64(31)) * np.uint64(0xBF58476D1CE4E5B9)
    return np.unpackbits(mixed.astype("<u8").view(np.uint8)).reshape(-1, 64)


def _check_cells(
    term: ModelTerm, splits: Mapping[Factor, Divider], study: StudyFacts
) -> Asking[None]:
    crossed = tuple((factor, splits[factor]) for factor in term if factor in splits)
    if len(term) == 1 and (not crossed or study.rules.allows_site_figures):
        return
    counting = CountCrossing if study.version == 1 else CountCrossingSites
    total = yield counting(crossed, tuple(f for f in term if f not in splits))
    check_counts(total[::2], name := name_term(term), study)
    if 1 in total[1::2] and not study.rules.allows_site_figures:
        part = "" if study.version == 1 else " or a part of them (--where can exclude a level)"
        raise Invalid(
            "model_disclosive",
            f"{quoted(name)} marks the rows of one site{part}, and not all sites allow figures of "
            "their own; leave it out (regress has --site-intercepts, and Cox is stratified by "
            "site)",
        )


@dataclass(frozen=True, slots=True)
class CountCrossing:
    """For each cell its rows, and a mark whose total is 1 only if the cell is one whole site."""

    TAG = "CountCrossing"

    splits: tuple[Split, ...]
    slopes: tuple[Factor, ...]
    """A row where one of these is 0 adds nothing to its cell, so it hides no other row."""

    @property
    def layout(self) -> SumLayout:
        return ((2 * count_cells(self.splits), COUNT_BITS),)

    def measure(self, rows: SiteRows) -> list[int]:
        counts = rows.add(self._count)
        whole = sum(counts)
        return [n for count in counts for n in (count, count and (1 if count == whole else 2))]

    def _count(self, chunk: RowChunk) -> list[int]:
        cells = place_in_cells(self.splits, chunk)
        counted = np.ones(len(chunk), bool)
        for factor in self.slopes:
            counted &= factor.numbers(chunk) != 0
        return list(np.bincount(cells[counted], minlength=self.layout[0][0] // 2))


@dataclass(frozen=True, slots=True)
class CountCrossingSites(CountCrossing):
    """For each cell its rows and its sites. A part of one site has that site's figures, too."""

    TAG = "CountCrossingSites"

    def measure(self, rows: SiteRows) -> list[int]:
        return [n for count in rows.add(self._count) for n in (count, count > 0)]


@dataclass(frozen=True, slots=True)
class SumColumns:
    TAG = "SumColumns"

    columns: tuple[DesignColumn, ...]

    @property
    def layout(self) -> SumLayout:
        return SCALE_LAYOUT * len(self.columns)

    def measure(self, rows: SiteRows) -> list[int]:
        return rows.add(
            lambda chunk: [n for x in _column_values(self.columns, chunk) for n in sum_scale(x)]
        )


def sum_scale(values: Float64s) -> list[int]:
    """The sum of the values, and that of their squares. Beyond 10¹¹⁰, it overflows.

    They are added about a round centre, so whole numbers give exact sums. The count times a
    rounded mean would carry the error of that division, which tells a site's own count and sum.
    """
    count = len(values)
    if not count or not np.abs(values).max() < 1e110:
        return [0, count << 4 * _SCALE_BITS]
    centre = float(values.mean())
    if spread := float(values.std()):
        centre -= remainder(centre, 2.0 ** frexp(spread)[1])
    apart = values - centre
    fixed, total = (int(Fraction(v) * 2**_SCALE_BITS) for v in (centre, apart.sum()))
    squares = int(Fraction(np.square(apart).sum()) * 4**_SCALE_BITS)
    return [count * fixed + total, count * fixed**2 + 2 * fixed * total + squares]


def read_scale(total: int, squares: int, rows: int) -> tuple[Decimal, Decimal]:
    """Mean and variance (over n), from a total of `sum_scale`."""
    unit = rows << _SCALE_BITS
    return Decimal(total) / unit, Decimal(rows * squares - total**2) / unit**2


def _column_values(columns: Sequence[DesignColumn], chunk: RowChunk) -> Iterator[Float64s]:
    labels = cache(chunk.labels)
    basis = cache(lambda column, spline: spline.basis(chunk.numbers(column)))
    for column in columns:
        values = np.ones(len(chunk))
        for factor, level in column.parts:
            if level is None:
                values *= factor.numbers(chunk)
            elif isinstance(level, SplinePiece):
                values *= basis(factor.column, level.spline)[level.place]
            else:
                places, names = labels(factor.column)
                values *= np.equal(place_labels(names, [level], UNLISTED), 0)[places]
        yield values
