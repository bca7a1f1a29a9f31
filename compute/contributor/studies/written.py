"""The cells of a study with an ε. Only the header can make it refuse, and no type is guessed."""

import operator
import re
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import Final

import pyarrow as pa
import pyarrow.compute as pc

from compute.contributor.data.file_rows import load_strictly
from compute.contributor.data.origin import DataOrigin
from compute.contributor.data.tables import TableUse
from compute.contributor.studies.cells import LEVEL_WORDS
from compute.contributor.studies.source import open_source
from compute.features.api import MISSING_KEYS
from compute.features.cells import TEXT_CHARS_MAX, as_text, map_cells, value_key
from compute.studies.cohort import CohortTerm, as_date, as_number
from compute.studies.derived.evaluation import add_derived, as_texts, map_values
from compute.studies.derived.expression import DerivedColumn
from compute.studies.derived.fitting import fit_header
from compute.studies.derived.lineage import find_sources
from compute.studies.rows import match_column
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.tables.grammar import spell_number
from p2p_aios.tables.options import TableOptions

_TESTS: Final = {"<": operator.lt, "<=": operator.le, ">": operator.gt, ">=": operator.ge}
_TIME_ENDING: Final = re.compile(r"([T ]\d\d:\d\d:\d\d)(\.\d+)?Z?$")


def read_written_cells(origin: DataOrigin, reader: KeyPair, scratch: Path) -> pa.Table:
    """The offered columns as text. Raises as `load_strictly` and `open_source`."""
    if isinstance(origin.place, Path) and not origin.place.is_dir():
        return read_written_file(origin.place, origin.use, origin.reading)
    with open_source(origin, reader, scratch) as source:
        return _as_texts(pa.concat_tables(source.read(), promote_options="default"))


def read_written_file(path: Path, use: TableUse, reading: TableOptions) -> pa.Table:
    written = load_strictly(path, replace(use, label=""), reading)
    spelling = replace(written.spelling, is_for_notations=True)
    return _as_texts(written.spelled(spelling).select(written.features))


def derive_written(derived: Sequence[DerivedColumn], table: pa.Table) -> pa.Table:
    """Add derived columns as text. A cell of the wrong type gives a gap. Raises as `fit_header`."""
    offered = table.column_names
    derived = fit_header(derived, offered)
    names = [column.name for column in derived]
    sources = {match_column(name, offered) for name in find_sources(derived, names)}
    cleaned = {own: map_values(table[own].combine_chunks(), _clean, pa.string()) for own in sources}
    rows = add_derived(derived, pa.table(cleaned))
    for name in names:
        cells = rows[name].combine_chunks()
        table = table.append_column(name, map_values(as_texts(cells), spell_number, pa.string()))
    return table


def _clean(text: str) -> str | None:
    if value_key(text) in MISSING_KEYS and text.strip() not in LEVEL_WORDS:
        return None
    return _TIME_ENDING.sub(r"\1", text.strip())


def judge_cells(cells: pa.ChunkedArray, term: CohortTerm) -> pa.ChunkedArray:
    """A test of `--where`. Its values say whether numbers, dates or texts are compared."""
    test = _TESTS.get(term.operator, operator.eq)
    values = [(as_number(text), as_date(text), value_key(text)) for text in term.values]

    def judge(text: str) -> int:
        if (key := value_key(text)) in MISSING_KEYS or term.operator == "missing":
            return key in MISSING_KEYS if term.operator == "missing" else -1
        answers, own_number, own_date = [-1], as_number(key), as_date(key)
        for number, date, word in values:
            if number is not None and own_number is not None:
                answers.append(test(own_number, number))
            elif date and own_date:
                answers.append(test(own_date[: len(date)], date))
            elif term.operator == "in":
                answers.append(key == word)
        return max(answers)

    answers = map_cells(cells, judge)
    return pa.chunked_array([pa.array(answers > 0, mask=answers < 0)])


def _as_texts(table: pa.Table) -> pa.Table:
    return pa.table([*map(_texts_of, table.columns)], table.column_names)


def _texts_of(column: pa.ChunkedArray) -> pa.ChunkedArray:
    if pa.types.is_nested(column.type) or "binary" in str(column.type):
        column = pa.chunked_array([pa.nulls(len(column))])
    return pc.utf8_slice_codeunits(as_text(column), 0, TEXT_CHARS_MAX)
