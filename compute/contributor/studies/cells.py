"""Gives a value one spelling at all sites, whatever their files are, and applies a cohort."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import cache, partial
from pathlib import Path
from typing import Final

import pyarrow as pa
import pyarrow.compute as pc

from compute.studies.cohort import ORDERINGS, Cohort, CohortTerm, as_date, as_number
from compute.studies.derived.codes import (
    attach_codebooks,
    codebook_of,
    extend_codebooks,
    spell_shared,
)
from compute.studies.derived.compact_dates import are_dates
from compute.studies.derived.evaluation import add_derived, merge_labels
from compute.studies.derived.expression import DerivedColumn
from compute.studies.derived.fitting import KindChecker, fit_header
from compute.studies.derived.lineage import find_sources
from compute.studies.rows import CellKind, PaddedNumbers, RowNeeds, match_column, spell_level
from p2p_aios.errors import Invalid
from p2p_aios.tables.codebooks import Codebook, Codebooks
from p2p_aios.tables.columns import MISSING_WORDS, clean_texts
from p2p_aios.tables.grammar import WHOLE
from p2p_aios.tables.habits import Habit
from p2p_aios.tables.names import column_key, listed, quoted
from p2p_aios.tables.notations import matches
from p2p_aios.tables.options import DEFAULT_OPTIONS, TableOptions
from p2p_aios.tables.reader import is_number
from p2p_aios.tables.scanning import ScannedTable, UntypedTable, map_distinct
from p2p_aios.tables.texts import cell_texts

LEVEL_WORDS: Final = ("None", "none", "na", "-", "--", "\u2013", "\u2014")
"""Gaps among numbers, but among words they may be an answer: no therapy, a negative test."""
_GAPS: Final = TableOptions(missing=tuple(sorted({*MISSING_WORDS} - {*LEVEL_WORDS})))
_SPELLINGS: Final = {rf"^(-?{WHOLE})[.,]00?$": r"\1", "(?i)^true$": "1", "(?i)^false$": "0"}
_JOINTS: Final = {"and": "and_kleene", "or": "or_kleene", "not": "invert"}
_MIDNIGHT: Final = " 00:00:00"
_JUDGED_NUMBERS: Final = 1000
"""So many distinct numbers of a column tell whether they are dates."""
_ANY_STUDY: Final = RowNeeds(None)
_ADVICE: Final = {
    "number": "numbers: compare it with a number",
    "date": "dates: compare it with a date such as 2024-12-31",
    "text": "text: compare it by ==, != or `in` with 'text' in quotes",
}


class StudyCells:
    """The offered columns of a table, and those that a study derives from them."""

    def __init__(
        self,
        table: ScannedTable,
        offered: list[str],
        derived: Sequence[DerivedColumn] = (),
        needs: RowNeeds = _ANY_STUDY,
    ) -> None:
        """Raises Invalid as `fit_header`, `extend_codebooks` and `KindChecker.check`."""
        self._table, self._offered = table, offered
        self._needs = needs
        numbers = {name for name in offered if is_number(table.types[name])}
        literal = (match_column(name, offered) for name in needs.literal)
        self.literal = numbers.intersection(literal, table.readings)
        self.respelled = numbers.intersection(table.respelled) - self.literal
        self._written = self.respelled & {match_column(name, offered) for name in needs.categories}
        self._written |= self.literal
        self._spelled = self._written | (numbers & table.long_integers)
        """Numbers that are read as text, since floats would make one value of two."""
        self.kinds = {name: self._find_kind(name) for name in offered}
        """They follow from all rows, so that they tell nothing about a small cohort."""
        self.derived = fit_header(derived, offered)
        has_dates = cache(self._has_compact_dates)
        checker = KindChecker(self.kinds, self.derived, self._may_have_codes, has_dates)
        for column in self.derived:
            self.kinds[column.name] = checker.check(column)
            self._check_zones(column)
        checker.refuse_compact_dates(needs.elapsed)
        books = {name: self._spell_codebook(name) for name in offered if name in table.codebooks}
        self.codebooks = extend_codebooks(books, self.derived)

    def parts(self, *more: str) -> Iterator[tuple[pa.Table, pa.Table]]:
        """Each part with the reader's types, and normalised: numbers as float64, all else as text,
        and gaps as null. more: further columns of the former."""
        written = self._table.source.read() if self._written else None
        for typed in self._table.parts([*self._offered, *more]):
            cells = next(written) if written else typed
            columns = {}
            for name in self._offered:
                column = columns[name] = self._normalise(name, typed[name])
                if name in self._spelled:
                    is_written = name in self._written and name in cells.column_names
                    texts = cell_texts((cells if is_written else typed)[name]).cast(pa.string())
                    columns[name] = pc.if_else(column.is_valid(), self._levels(name, texts), None)
            rows = attach_codebooks(pa.table(columns), self.codebooks)
            yield typed, add_derived(self.derived, rows)

    def merge(self, typed: pa.Table, rows: pa.Table) -> pa.Table:
        """The offered columns of a part, in the form in which the memory of used rows has them.

        It rounds long integers and merges codes with one label, however a study reads them.
        """
        columns = {name: rows[name] for name in self._offered}
        for name in self._offered:
            if shared := codebook_of(name, self._table.codebooks).shared:
                columns[name] = self._normalise(name, merge_labels(typed[name], shared))
            elif name in self._spelled or _has_times(typed[name]):
                columns[name] = self._normalise(name, typed[name], cuts_toward_1970=True)
        return pa.table(columns)

    def check(self, cohort: Cohort) -> None:
        """Raises Invalid: `unknown_column`, `study_column_unfit`."""
        for term in cohort.tests:
            name = match_column(term.column, self.kinds)
            subject = f"column {quoted(term.column)} of --where"
            if name not in self.kinds:
                raise Invalid("unknown_column", f"{subject} is not offered")
            kind = self.kinds[name]
            if term.operator != "missing" and kind != "empty" and not self._values(name, term):
                raise Invalid("study_column_unfit", f"{subject} has {_ADVICE[kind]}")

    def select(self, cohort: Cohort, rows: pa.Table) -> pa.ChunkedArray:
        """For each of these normalised rows, whether it is in the cohort."""
        return select_rows(cohort, rows.num_rows, partial(self.test, rows))

    def note_lost_na(self, read: Sequence[str]) -> Iterator[str]:
        """Tell the owner in which of these columns `NA` may be a name, but counts as a gap."""
        table, needs = self._table, self._needs
        is_for_model = bool(needs.verbatim or needs.privacy)
        kept = {*map(column_key, needs.literal if is_for_model else table.options.text)}
        texts = (name for name in read if table.types[name] == pa.string())
        lost = [name for name in texts if name in table.with_na and column_key(name) not in kept]
        return word_lost_na(lost, is_for_model=is_for_model)

    def list_padded(self) -> tuple[PaddedNumbers, ...]:
        """List how the table writes numbers such as 1.10, where they may be classes or levels."""
        names = self._offered if self._needs.verbatim else self._needs.categories
        matched = (match_column(name, self._offered) for name in names)
        numbers = (name for name in matched if self.kinds.get(name) == "number")
        padded = {name: self._table.list_padded(name) for name in numbers if name in self._offered}
        return tuple(PaddedNumbers(name, tuple(texts)) for name, texts in padded.items() if texts)

    def _spell_codebook(self, name: str) -> Codebook:
        book = self._table.codebooks[name]
        texts = self._levels(name, pa.chunked_array([[*book.codes]], pa.string())).to_pylist()
        codes = zip(texts, book.codes.values(), strict=True)
        return Codebook({text: code for text, code in codes if text}, book.shared)

    def _find_kind(self, name: str) -> CellKind:
        kind = self._table.types[name]
        if pa.types.is_date(kind) or pa.types.is_timestamp(kind):
            return "date"
        if is_number(kind):
            return "text" if name in self._spelled else "number"
        sample = self._sample(name)
        is_empty = kind == pa.null() or (sample is not None and sample.null_count == len(sample))
        return "empty" if is_empty else "text"

    def _sample(self, name: str) -> pa.ChunkedArray | None:
        reading = self._table.readings.get(name)
        return reading and self._levels(name, reading.values.cast(pa.string()))

    def _normalise(
        self, name: str, column: pa.ChunkedArray, *, cuts_toward_1970: bool = False
    ) -> pa.ChunkedArray:
        kind, options = self.kinds[name], self._table.options
        if kind == "empty":
            return pa.chunked_array([pa.nulls(len(column), pa.float64())])
        if kind == "text" and not is_number(column.type):
            return map_distinct(cell_texts(column).cast(pa.string()), partial(self._levels, name))
        if _has_times(column) and not cuts_toward_1970:
            column = pc.floor_temporal(column.cast(pa.timestamp(column.type.unit)), unit="second")
        if kind == "date":
            return map_distinct(column, lambda dates: clean_texts(_spell_dates(dates), options))
        if column.type == pa.float32() or pa.types.is_decimal(column.type):
            column = column.cast(pa.string())  # Their 0.1 must be the 0.1 of a CSV file.
        numbers = pc.add(column.cast(pa.float64(), safe=False), 0.0)  # -0 becomes 0
        is_gap = pc.is_in(numbers, pa.array(map(as_number, options.missing), pa.float64()))
        return pc.if_else(pc.and_not(pc.is_finite(numbers), is_gap), numbers, None)

    def _levels(self, name: str, texts: pa.ChunkedArray) -> pa.ChunkedArray:
        """Codes among words are spelled as at a site that has only numbers in this column."""
        if name not in self._offered:  # A derived column may have the name of a withheld one.
            return texts
        if name in self._table.options.text or name in self.literal:
            return clean_texts(texts, DEFAULT_OPTIONS)
        texts = clean_texts(texts, _GAPS)
        if (reading := self._table.readings.get(name)) and reading.habit == Habit.COMMA:
            texts = pc.replace_substring_regex(texts, r"^(-?\d+),(\d+)$", r"\1.\2")
        for pattern, plain in _SPELLINGS.items():
            texts = pc.replace_substring_regex(texts, pattern, plain)
        return texts

    def _values(self, name: str, term: CohortTerm) -> list[float] | list[str]:
        """The term's values that the column could hold, spelled as its cells."""
        if self.kinds[name] == "number":
            return [number + 0.0 for number in map(as_number, term.values) if number is not None]
        if self.kinds[name] == "date":
            dates = list(filter(None, map(as_date, term.values)))
            return dates if len(dates) == len(term.values) else []
        if term.operator in ORDERINGS or (term.is_numeric and not self._has_codes(name)):
            return []
        values = (*term.values, *spell_shared(term.values, codebook_of(name, self.codebooks)))
        texts = self._levels(name, pa.chunked_array([values], pa.string()))
        return list(texts.drop_null().to_pylist())

    def _check_zones(self, column: DerivedColumn) -> None:
        """Refuse to bring times in UTC together with local ones."""
        sources = (
            match_column(n, self._offered) for n in find_sources(self.derived, [column.name])
        )
        types = {name: self._table.types[name] for name in sources if name in self._offered}
        zones = {bool(kind.tz): name for name, kind in types.items() if pa.types.is_timestamp(kind)}
        if len(zones) > 1:
            raise Invalid(
                "study_column_unfit",
                f"in the derived column {quoted(column.name)}, {quoted(zones[True])} has a time "
                f"zone, but {quoted(zones[False])} has none; give its times their zone",
            )

    def _has_compact_dates(self, name: str) -> bool:
        if name not in self._offered or self.kinds[name] not in ("number", "text"):
            return False
        if (reading := self._table.readings.get(name)) is None:
            parts: Iterable[pa.ChunkedArray] = (part[name] for part in self._table.parts([name]))
        else:
            parts = [reading.values]
        distinct: set[str] = set()
        for cells in parts:
            values = self._normalise(name, cells).drop_null().unique()
            distinct.update(map(spell_level, values[:_JUDGED_NUMBERS].to_pylist()))
            if len(distinct) >= _JUDGED_NUMBERS:
                break
        return are_dates(distinct)

    def _may_have_codes(self, name: str) -> bool:
        return self._has_codes(name) or (name in self._offered and self._sample(name) is None)

    def _has_codes(self, name: str) -> bool:
        for column in self.derived:
            if column.name == name:
                levels = column.expression.levels
                return not levels or any(as_number(level) is not None for level in levels)
        if name in self._spelled:
            return True
        sample = self._sample(name)
        return sample is not None and bool(pc.any(matches(sample, r"^-?\d")).as_py())

    def test(self, rows: pa.Table, term: CohortTerm) -> pa.ChunkedArray:
        """For each of these normalised rows: true, false, or null for unknown."""
        name = match_column(term.column, self.kinds)
        column, kind = rows[name], self.kinds[name]
        if term.operator == "missing":
            return column.is_null()
        if kind == "empty":
            return column.cast(pa.bool_())
        values, days = self._values(name, term), column
        if kind == "text" and not (name in self._offered and name in self._table.options.text):
            column = days = map_distinct(column, _fold_texts)
            values = [column_key(str(value)) for value in values]
        if kind == "date":
            # A date without a time stands for its whole day.
            days = pc.utf8_slice_codeunits(column, 0, len("2024-12-31"))
            column = pc.replace_substring_regex(column, r"^\S+$", rf"\0{_MIDNIGHT}")
        if term.operator in ORDERINGS:
            cells = column if ":" in term.values[0] else days
            return pc.call_function(ORDERINGS[term.operator], [cells, pa.scalar(values[0])])
        is_listed = pc.or_(*(pc.is_in(cells, pa.array(values)) for cells in (column, days)))
        return pc.if_else(column.is_valid(), is_listed, None)


def word_lost_na(columns: Sequence[str], *, is_for_model: bool) -> Iterator[str]:
    if columns:
        remedy = "--recode COLUMN:NA=NAME" if is_for_model else "--text COLUMN"
        yield (
            f"in {listed(columns)}, 'NA' counts as missing; if it is a name, say {remedy}, "
            "and else --missing NA"
        )


def derive_typed(
    derived: Sequence[DerivedColumn], table: pa.Table, codebooks: Codebooks
) -> pa.Table:
    """Add derived columns to a table in memory. Raises as `StudyCells`."""
    if not derived:
        return table
    source, names = (
        UntypedTable(Path("the table"), [table].__iter__, DEFAULT_OPTIONS, codebooks=codebooks),
        table.column_names,
    )
    scanned = ScannedTable(source, lambda _: False)
    cells = StudyCells(scanned, names, derived)
    rows = pa.concat_tables(part for _, part in cells.parts())
    for column in cells.derived:
        table = table.append_column(column.name, rows[column.name])
    return table


def select_rows(
    cohort: Cohort, count: int, test: Callable[[CohortTerm], pa.ChunkedArray]
) -> pa.ChunkedArray:
    if not cohort.terms:
        return pa.chunked_array([pa.repeat(True, count)])
    return cohort.fold(test, join_tests).fill_null(False)


def join_tests(joint: str, parts: list[pa.ChunkedArray]) -> pa.ChunkedArray:
    return pc.call_function(_JOINTS[joint], parts)


def _fold_texts(texts: pa.ChunkedArray) -> pa.ChunkedArray:
    return pa.chunked_array([list(map(column_key, texts.to_pylist()))], pa.string())


def _has_times(column: pa.ChunkedArray) -> bool:
    return bool(pa.types.is_timestamp(column.type))


def _spell_dates(dates: pa.ChunkedArray) -> pa.ChunkedArray:
    texts = dates.cast(pa.timestamp("s"), safe=False).cast(pa.string())
    return pc.replace_substring(texts, _MIDNIGHT, "")
