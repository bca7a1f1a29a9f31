"""The levels of a column at all sites, without spelling a rare one.

Sites count their rows in buckets, by the first bits of a keyed hash h of the value. For a bucket
with n ≥ `cell_min` rows they then add h and h². It holds a single value exactly if nΣh² = (Σh)²
(Cauchy–Schwarz). Such buckets are spelled, and the others are divided. That usually takes three or
four steps. The key can change the number of steps, but not the result.
"""

import hmac
import re
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Final, Protocol

import numpy as np
import pyarrow.compute as pc

from compute.studies.algorithm import COUNT_BITS, Asking, StudyFacts
from compute.studies.descriptive.codes import order_by_codes
from compute.studies.result import in_quotes
from compute.studies.ring import SumLayout
from compute.studies.rows import RowChunk, SiteRows, match_column
from compute.studies.spelling import FoldedLevel, level_key, natural_order, place_labels
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import column_key, quoted

LABEL_BYTES_MAX: Final = 200
"""A longer value is free text. Its rows count as rare."""
SPARE_VALUES: Final = 50
"""Rare values for each allowed level. A column with more is taken for ids, and not searched."""
_HASH_BITS, _FIRST_BITS, _NEXT_BITS = 130, 10, 4
LEVEL_STEPS_MAX: Final = 3 + (_HASH_BITS - _FIRST_BITS) // _NEXT_BITS
"""Enough for any one search, and for the three of an untidy column unless hashes collide."""
_SPELLINGS_MAX: Final = 8
"""Common spellings for each allowed level. With more, levels are shown in lower case."""
_NUMBER: Final = re.compile(r"-?[0-9]+(\.[0-9]+)?(e[-+][0-9]+)?")


@dataclass(frozen=True, slots=True)
class Levels:
    names: tuple[str, ...] = ()
    """The levels with at least `cell_min` rows. Since version 2 they are in natural order,
    and those of text are `FoldedLevel`s."""
    counts: tuple[int, ...] = ()
    rare: int = 0
    """The number of rows with other values. It may be too small to be shown."""
    has_too_many: bool = False
    """If so, the other fields are empty."""
    is_coded: bool = False
    """Whether they are in the order of the codes behind their labels, not in the natural one."""


class LevelSource(Protocol):
    @property
    def values_max(self) -> int: ...

    def tally(self, rows: SiteRows) -> dict[int, tuple[bytes, int]] | None: ...


def levels_allowed(study: StudyFacts) -> int:
    return min(study.rules.levels_max, study.rows * study.rules.parameters_percent // 100)


def find_levels(column: str, study: StudyFacts, most: int | None = None) -> Asking[Levels]:
    """Find a column's levels, and warn of spellings that were merged, or that look alike.

    most: a limit on the levels, in place of `levels_allowed`.
    """
    may_be_measured = most is not None
    most = levels_allowed(study) if most is None else most
    levels = yield from _search(HashedColumn, column, study, most)
    if study.version > 1 and "text" in study.kinds.get(column, ["text"]):
        levels = yield from _merge_spellings(levels, column, study, most)
    if len(set(map(column_key, levels.names))) < len(levels.names):
        study.warnings.append(
            f"Column {in_quotes(column)} has levels that differ only in case or blanks, and that "
            "are counted apart. If they mean the same, all sites must spell them alike."
        )
    if levels.names and column_key(column) in study.respelled:
        study.warnings.append(_word_respelled(column, study))
    elif study.version > 2 and "number" in study.kinds.get(column, ()):
        is_category = not may_be_measured or levels.rare < sum(levels.counts)
        if is_category and has_fractions(levels.names):
            study.warnings.append(word_fractions(column, "all sites must give --text"))
    is_labelled = column_key(column) in study.coded and "text" in study.kinds.get(column, ["text"])
    if is_labelled and levels.names[1:] and not given_order(column, study):
        order = yield from order_by_codes(column, levels.names, study)
        return replace(_put_in_order(levels, order), is_coded=bool(order))
    return levels


def refuse_merged(column: str, study: StudyFacts) -> None:
    """Refuse levels of a model that one site writes in two ways, and another reads as numbers.

    Raises Invalid(`study_column_unfit`).
    """
    is_respelled = study.version > 4 and column_key(column) in study.respelled
    if is_respelled and study.sites_with(match_column(column, study.kinds), "number"):
        raise Invalid(
            "study_column_unfit",
            f"column {quoted(column)} has values such as 1.1 and 1.10, which would count as one "
            "level; if they differ, all sites must name it with --text, and else --recode one",
        )


def has_fractions(names: Sequence[str]) -> bool:
    return any(re.fullmatch(r"[0-9]+\.[0-9]*[1-9]0*", name) for name in names)


def word_fractions(column: str, remedy: str) -> str:
    """No site knows how the others spell a number, so this follows from the levels alone."""
    return (
        f"The levels of {in_quotes(column)} are compared as numbers, so 1.1 and 1.10 would count "
        f"as one. If such codes differ, {remedy}."
    )


def _word_respelled(column: str, study: StudyFacts) -> str:
    kinds = study.kinds[match_column(column, study.kinds)]
    said = f"Column {in_quotes(column)} has one number in several spellings, such as 1.1 and 1.10."
    if "number" not in kinds:
        return f"{said} They are counted apart."
    where = "at the sites that have only one of them" if "text" in kinds else "here"
    return f"{said} They count as one level {where}. If they differ, all sites must give --text."


def order_levels(levels: Levels, column: str, study: StudyFacts) -> Levels:
    """Put the levels in the order that the submitter gave the column. Others follow them."""
    return _put_in_order(levels, given_order(column, study))


def _put_in_order(levels: Levels, order: Sequence[str]) -> Levels:
    places = place_labels(levels.names, [FoldedLevel(name) for name in order], len(order))
    moved = sorted(range(len(places)), key=lambda n: places[n])
    names, counts = [levels.names[n] for n in moved], [levels.counts[n] for n in moved]
    return replace(levels, names=tuple(names), counts=tuple(counts))


def given_order(column: str, study: StudyFacts) -> tuple[str, ...]:
    return study.level_orders.get(match_column(column, study.level_orders), ())


def _search(
    kind: type["HashedColumn"], column: str, study: StudyFacts, most: int
) -> Asking[Levels]:
    source = kind(column, most * (len(study.sites) + SPARE_VALUES), study.salt)
    values, *counts = yield CountBuckets(source)
    if values > source.values_max:
        return Levels(has_too_many=True)
    pure = yield from isolate_levels(source, counts, study.rules.cell_min, most)
    if len(pure) > most:
        return Levels(has_too_many=True)
    levels = yield from spell_levels(source, pure)
    names = sorted(levels, key=lambda n: (0, float(n), n) if _NUMBER.fullmatch(n) else (1, 0, n))
    return Levels(tuple(names), tuple(levels[n] for n in names), sum(counts) - sum(levels.values()))


def _merge_spellings(written: Levels, column: str, study: StudyFacts, most: int) -> Asking[Levels]:
    """Name each level by its most frequent spelling, or in lower case if all of them are rare.

    written: the search for exact spellings. If it has found all rows, no further step is needed.
    """
    folded = written
    if written.rare or written.has_too_many:
        folded = yield from _search(FoldedColumn, column, study, most)
        if folded.has_too_many:
            return folded
        if written.has_too_many:
            written = yield from _search(HashedColumn, column, study, most * _SPELLINGS_MAX)
    spellings = Counter(dict(zip(written.names, written.counts, strict=True)))
    usual = {level_key(name): name for name, _ in reversed(spellings.most_common())}
    counts = Counter[str]()
    for name, count in zip(folded.names, folded.counts, strict=True):
        counts[usual.get(level_key(name), name)] += count
    names = sorted(counts, key=natural_order)
    merged = [in_quotes(name.strip()) for name in names if counts[name] > spellings[name]]
    if merged:
        # A result may hide a common level among the rare values, so that it covers their count.
        named = "" if folded.rare else f" ({', '.join(merged)})"
        study.warnings.append(
            f"In column {in_quotes(column)}, values that differ only in case or blanks count as "
            f"one level{named}. If they mean different things, give them different names in the "
            "files, or with a site's --recode."
        )
    levels = tuple(FoldedLevel(name.strip()) for name in names)
    return Levels(levels, tuple(counts[name] for name in names), folded.rare)


def isolate_levels(
    source: LevelSource, counts: Sequence[int], least: int, most: int
) -> Asking[list[tuple[int, int, int]]]:
    """As `SpellLevels.levels`. It stops when it has more than `most`. counts: of 2^n buckets."""
    buckets, shift = dict(enumerate(counts)), _HASH_BITS - (len(counts) - 1).bit_length()
    pure: list[tuple[int, int, int]] = []
    while full := {bucket: n for bucket, n in buckets.items() if n >= least}:
        total = yield CheckBuckets(source, tuple(full), shift)
        buckets, shift = {}, shift - _NEXT_BITS
        for place, (bucket, count) in enumerate(full.items()):
            hashes, squares, size, *parts = total[place :: len(full)]
            if count * squares != hashes**2:
                buckets.update(enumerate(parts, bucket << _NEXT_BITS))
            elif 0 <= size <= count * LABEL_BYTES_MAX:
                pure.append((hashes // count, size // count, count))
        if len(pure) > most:
            break
    return pure


def spell_levels(
    source: LevelSource, pure: Sequence[tuple[int, int, int]]
) -> Asking[dict[str, int]]:
    spelled = (yield SpellLevels(source, tuple(pure))) if pure else []
    return {
        (letters // count).to_bytes(size).decode(): count
        for letters, (_, size, count) in zip(spelled, pure, strict=True)
    }


def hash_levels(counts: Mapping[bytes, int], salt: bytes) -> dict[int, tuple[bytes, int]]:
    return {
        int.from_bytes(hmac.digest(salt, label, "sha256")) >> 256 - _HASH_BITS: (label, n)
        for label, n in counts.items()
    }


@dataclass(frozen=True, slots=True)
class HashedColumn:
    TAG = "HashedColumn"

    column: str
    values_max: int
    salt: bytes = field(repr=False)

    def tally(self, rows: SiteRows) -> dict[int, tuple[bytes, int]] | None:
        """Each value and its rows, by its hash. None as soon as there are too many."""
        counts = Counter[bytes]()
        for part in rows.chunks.map(self._count):
            counts.update(part)
            if part is None or len(counts) > self.values_max:
                return None
        return hash_levels(counts, self.salt)

    def _count(self, chunk: RowChunk) -> Counter[bytes] | None:
        is_held = self.column in chunk.table.column_names
        if is_held and pc.count_distinct(chunk.table[self.column]).as_py() > self.values_max:
            return None
        places, labels = chunk.labels(self.column)
        counts = Counter[bytes]()
        for label, count in zip(labels, np.bincount(places[places >= 0]), strict=True):
            counts[self._spell(label)] += int(count)  # 0.0 and -0.0 have the same label.
        return counts

    def _spell(self, label: str) -> bytes:
        return label.encode()


@dataclass(frozen=True, slots=True)
class FoldedColumn(HashedColumn):
    """Counts all spellings of a level as one value."""

    TAG = "FoldedColumn"

    def _spell(self, label: str) -> bytes:
        return level_key(label).encode()


@dataclass(frozen=True, slots=True)
class CountBuckets:
    TAG = "CountBuckets"

    source: LevelSource
    layout: SumLayout = ((1 + (1 << _FIRST_BITS), COUNT_BITS),)

    def measure(self, rows: SiteRows) -> list[int]:
        tally, counts = self.source.tally(rows), [0] * (self.layout[0][0] - 1)
        for hashed, (_, count) in (tally or {}).items():
            counts[hashed * len(counts) >> _HASH_BITS] += count
        return [self.source.values_max + 1 if tally is None else len(tally), *counts]


@dataclass(frozen=True, slots=True)
class CheckBuckets:
    """For each bucket Σh, Σh², the bytes of its values, and the rows in each of its parts."""

    TAG = "CheckBuckets"

    source: LevelSource
    buckets: tuple[int, ...]
    shift: int

    @property
    def layout(self) -> SumLayout:
        count = len(self.buckets)
        return ((count, 176), (count, 304), (count, 64), (count << _NEXT_BITS, COUNT_BITS))

    def measure(self, rows: SiteRows) -> list[int]:
        parts = 1 << _NEXT_BITS
        sums = {bucket: [0] * (3 + parts) for bucket in self.buckets}
        for hashed, (label, count) in (self.source.tally(rows) or {}).items():
            if bucket := sums.get(hashed >> self.shift):
                part = (hashed * parts >> self.shift) % parts
                for place, value in (*enumerate((hashed, hashed**2, len(label))), (3 + part, 1)):
                    bucket[place] += count * value
        return [value for run in zip(*sums.values(), strict=True) for value in run]


@dataclass(frozen=True, slots=True)
class SpellLevels:
    """Every row adds its value, so the total does not show how many sites have it."""

    TAG = "SpellLevels"

    source: LevelSource
    levels: tuple[tuple[int, int, int], ...]
    """The hash, bytes and rows of each."""

    @property
    def layout(self) -> SumLayout:
        return tuple((1, 8 * size + COUNT_BITS) for _, size, _ in self.levels)

    def measure(self, rows: SiteRows) -> list[int]:
        tally = self.source.tally(rows) or {}
        own = (tally.get(hashed, (b"", 0)) for hashed, _, _ in self.levels)
        return [int.from_bytes(label) * count for label, count in own]
