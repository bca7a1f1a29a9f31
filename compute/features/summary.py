"""The summary of a table: how often each column has each value. Features follow from it alone.

Its counts would add up over the parts of a table. `RowClues` holds all that would not.

An exact summary lists every value in the order of the rows, and is as private as the table. A
coarser one, with the middles of bins in place of numbers, has the same form.
"""

import re
from collections import Counter
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace
from decimal import Decimal
from typing import Final

import numpy as np
import pyarrow as pa

from compute.exact.quantize import Float64s, Int64s
from compute.features import cells
from compute.features.cells import CellUnfit, number_users, read_texts, tidy, value_key, words_of
from compute.features.choices import FitChoices
from compute.features.columns import TableColumns, naming_cell
from p2p_aios.errors import Invalid
from p2p_aios.tables.habits import Habit, habit_of, is_kept
from p2p_aios.tables.names import quoted, unnumbered
from p2p_aios.tables.texts import is_text

CODES_MAX: Final = 20
"""With more distinct values, whole numbers are taken for amounts or identifiers, not for codes."""
REPEATS_MIN: Final = 30
"""Repeated rows that must agree in a trait, before this is no chance."""
PROBED_ROWS: Final = 1024
_TRAIT: Final = re.compile(r"\b(sex|gender|geschlecht|sexe|sexo|dob|birth ?date|date of birth)$")
_WORD_BORDER: Final = re.compile(r"(?<=[a-z])(?=[A-Z])|(?<=[A-Z])(?=[A-Z][a-z])|(?<=\D)(?=\d)")


@dataclass(frozen=True, slots=True)
class RowClues:
    """What only the rows of a column show. A summary that is made of counts has no clues."""

    counts_rows: bool = False
    """Whether each row has the next number."""
    determines_trait: bool = False
    """Whether rows with the same value agree in sex or date of birth."""
    persons: Int64s | None = field(default=None, repr=False)
    """For each value, the persons who have it. They add up only if nobody is in two parts."""
    first_rows: Int64s | range | None = field(default=None, repr=False)
    """For each value, its first row, for messages."""


@dataclass(frozen=True, slots=True)
class ColumnSummary:
    """Its methods raise CellUnfit, with a place in `values`, if these are of another kind."""

    name: str
    """As the table spells it."""
    values: pa.ChunkedArray = field(repr=False)
    """Each distinct cell once, also the null. Only floats may come several times."""
    rows: Int64s = field(repr=False)
    """For each of `values`, the number of its rows, from 1."""
    missing: Collection[str] = ()
    """The `value_key`s that mean an empty cell."""
    habit: Habit = Habit.PLAIN
    """How the file has written the column."""
    clues: RowClues = RowClues()
    is_kept: bool = False
    """Whether its cells are codes, of which each spelling means something else."""
    _counted: dict[object, Counter[str]] = field(default_factory=dict, init=False, repr=False)

    @property
    def title(self) -> str:
        """Its name in a features document."""
        return tidy(self.name)

    @property
    def total(self) -> int:
        return int(self.rows.sum())

    @property
    def is_numeric(self) -> bool:
        return bool(pa.types.is_integer(self.values.type) or pa.types.is_floating(self.values.type))

    def is_named(self, pattern: re.Pattern[str]) -> bool:
        return bool(pattern.search(name_words(self.name)))

    def numbers(self) -> Float64s:
        return cells.read_numbers(self.values, self.missing)

    def seconds(self) -> Float64s:
        return cells.read_seconds(self.values, self.missing)

    def counts(self, key_of: Callable[[str], str] = value_key) -> Counter[str]:
        """Rows of each value that is not missing, by its most frequent spelling."""
        if key_of not in self._counted:
            self._counted[key_of] = self._by_spelling(self.rows, key_of)
        return self._counted[key_of]

    def spellings(self) -> list[str]:
        """Its different cells in sorted order, also those that mean a gap."""
        return sorted({*map(cells.literal_key, cells.as_text(self.values).to_pylist())})

    def needs_literal(self, key_of: Callable[[str], str] = value_key) -> bool:
        """Whether it has codes that this key would take for the same."""
        return self.is_kept and len(self.counts(cells.literal_key)) > len(self.counts(key_of))

    def holders(self, key_of: Callable[[str], str] = value_key) -> Counter[str]:
        """As `counts`, but of persons if they are known."""
        persons = self.clues.persons
        return self.counts(key_of) if persons is None else self._by_spelling(persons, key_of)

    @contextmanager
    def naming(self) -> Iterator[None]:
        """Turns CellUnfit into Invalid(`cell_unfit`), which names the row if that is known."""
        try:
            yield
        except CellUnfit as fault:
            if (first_rows := self.clues.first_rows) is None or not len(first_rows):
                raise Invalid("cell_unfit", f"column {quoted(self.name)}: {fault.why}") from None
            with naming_cell(self.name):
                raise CellUnfit(int(first_rows[fault.row]), fault.why) from None

    def _by_spelling(self, amounts: Int64s, key_of: Callable[[str], str]) -> Counter[str]:
        ranks, texts = (-self.rows).tolist(), cells.as_text(self.values).to_pylist()
        spellings: dict[str, str] = {}
        counts: Counter[str] = Counter()
        for _, text, amount in sorted(zip(ranks, texts, amounts.tolist(), strict=True)):
            key = key_of(text)
            if key and (value_key(key) if key_of is cells.literal_key else key) not in self.missing:
                counts[spellings.setdefault(key, tidy(text))] += amount
        return counts


@dataclass(frozen=True, slots=True)
class TableSummary:
    columns: tuple[ColumnSummary, ...]

    @property
    def column_names(self) -> list[str]:
        return [column.name for column in self.columns]

    def column(self, place: int) -> ColumnSummary:
        return self.columns[place]

    def require(self, names: Sequence[str]) -> list[ColumnSummary]:
        """As `TableColumns.require`."""
        return TableColumns(self).require(names)


def summarize(
    table: pa.Table, choices: FitChoices | None = None, *, missing: Collection[str] | None = None
) -> TableSummary:
    """Of the choices, only `person` and `missing` count. missing: `value_key`s in their place.

    Raises Invalid for the column of the persons: `cell_unfit`, and as `TableColumns.require`.
    """
    choices, persons, traits = choices or FitChoices(), None, []
    gaps = choices.all_missing if missing is None else missing
    if choices.person:
        with naming_cell(choices.person):
            persons = number_users(read_texts(*TableColumns(table).require([choices.person])), gaps)
    columns = list(zip(table.schema, table.columns, strict=True))
    for head, column in columns:
        if _TRAIT.search(name_words(head.name)):
            with suppress(CellUnfit):
                traits.append(number_users(read_texts(column), gaps))
    return TableSummary(tuple(_summarize_column(*own, gaps, persons, traits) for own in columns))


def ordered(texts: Collection[str]) -> tuple[str, ...]:
    """In an order that does not tell how frequent they are."""
    if all(map(cells.is_number, texts)):
        return tuple(sorted(texts, key=lambda text: Decimal(value_key(text))))
    return tuple(sorted(texts, key=value_key))


def name_words(name: str) -> str:
    """`PatientID2` is `patient id 2`."""
    return " ".join(words_of(value_key(_WORD_BORDER.sub(" ", unnumbered(name)))))


def _summarize_column(
    head: pa.Field,
    column: pa.ChunkedArray,
    missing: Collection[str],
    persons: Int64s | None,
    traits: Sequence[Int64s],
) -> ColumnSummary:
    habit = habit_of(head)
    if persons is None and _is_continuous(column):
        # Counting would take three times the memory of the column, and hardly shorten it.
        ones, clues = np.broadcast_to(1, len(column)), RowClues(first_rows=range(len(column)))
        return ColumnSummary(head.name, column, ones, missing, habit, clues)
    values, places = _find_distinct(column)
    summary = ColumnSummary(head.name, values, np.bincount(places), missing, habit)
    if is_kept(head) and values.type == pa.large_string():
        summary = _as_kept(summary)
    first_rows = np.flatnonzero(np.diff(np.maximum.accumulate(places), prepend=-1))
    counts_rows = determines = False
    holders = None if persons is None else np.zeros(len(values), np.int64)
    with suppress(CellUnfit):
        if persons is not None:
            holders = _count_persons(summary, places, persons)
        if not pa.types.is_temporal(values.type):
            determines = any(_determines(summary, places, trait) for trait in traits)
            if len(values) == len(places) > CODES_MAX:
                counts_rows = bool((np.diff(summary.numbers().clip(-1e30, 1e30)) == 1).all())
    return replace(summary, clues=RowClues(counts_rows, determines, holders, first_rows))


def _as_kept(column: ColumnSummary) -> ColumnSummary:
    """Among words that are kept as they are written, NA is a name, as of North America."""
    texts = column.values.to_pylist()
    is_name = "NA" in texts and not any(map(cells.is_number, texts))
    missing = {*column.missing} - {"na"} if is_name else column.missing
    return replace(column, is_kept=True, missing=missing)


def _is_continuous(column: pa.ChunkedArray) -> bool:
    """Whether it begins with mostly different fractions. These name nobody, so need no clues."""
    if not pa.types.is_floating(column.type):
        return False
    first = np.unique(column[:PROBED_ROWS].to_numpy())
    return bool(2 * np.count_nonzero(first != np.floor(first)) > PROBED_ROWS)


def _find_distinct(column: pa.ChunkedArray) -> tuple[pa.ChunkedArray, Int64s]:
    """The values as they first come, and the place of each row among them."""
    if pa.types.is_dictionary(column.type):
        column = column.cast(column.type.value_type)
    if pa.types.is_decimal(column.type):
        column = column.cast(pa.decimal256(76, column.type.scale))  # Arrow hashes no narrow ones.
    try:
        column = cells.as_text(column) if is_text(column.type) else column
    except CellUnfit:  # Lists, records and bytes become one value that nothing can read.
        column = pa.chunked_array([pa.repeat(b"\xff", len(column))])
    encoded = column.combine_chunks().dictionary_encode("encode")
    return pa.chunked_array([encoded.dictionary]), encoded.indices.to_numpy()


def _count_persons(column: ColumnSummary, places: Int64s, persons: Int64s) -> Int64s:
    """The first spelling of a value gets the persons of all. A row of nobody counts for nothing."""
    texts = () if column.is_numeric else cells.as_text(column.values).to_pylist()
    key_of = cells.literal_key if column.is_kept else value_key
    keys = np.array([*map(key_of, texts)], object) if texts else np.arange(len(column.values))
    _, firsts, same = np.unique(keys, return_index=True, return_inverse=True)
    pairs = np.unique((persons * len(keys) + firsts[same][places])[persons >= 0])
    return np.bincount(pairs % len(keys), minlength=len(keys))


def _determines(column: ColumnSummary, places: Int64s, trait: Int64s) -> bool:
    """Whether rows with the same value agree in the trait, far more often than by chance."""
    if column.is_numeric:
        values = np.where(np.isnan(column.numbers())[places], -1, places)
    else:
        values = number_users(read_texts(column.values), column.missing)[places]
    is_known = (values >= 0) & (trait >= 0)
    values = values[is_known].astype(np.min_scalar_type(len(column.values)))  # for a radix sort
    order = np.argsort(values, kind="stable")
    is_repeat, own = np.diff(values[order]) == 0, trait[is_known][order]
    by_chance = is_repeat.sum() * (1 - ((np.bincount(own) / max(1, len(own))) ** 2).sum())
    changes = np.count_nonzero(np.diff(own)[is_repeat])
    return bool(2 * by_chance >= REPEATS_MIN and 50 * changes < by_chance)
