"""The cells of a study with an ε. Only the header can make it refuse, and no type is guessed."""

import operator
import re
from collections.abc import Iterator, Sequence
from dataclasses import replace
from decimal import Decimal
from pathlib import Path
from typing import Final

import pyarrow as pa
import pyarrow.compute as pc

from compute.contributor.data.file_rows import load_strictly
from compute.contributor.data.origin import DataOrigin
from compute.contributor.data.tables import TableUse
from compute.contributor.studies.cells import LEVEL_WORDS, word_lost_na
from compute.contributor.studies.source import open_source
from compute.contributor.studies.times import restore_types
from compute.features.api import MISSING_KEYS, plain_types
from compute.features.cells import TEXT_CHARS_MAX, as_text, map_cells, reads_as_moment, value_key
from compute.studies.cohort import CohortTerm, as_date, as_number
from compute.studies.derived.codes import (
    attach_codebooks,
    attached_codebooks,
    codebook_of,
    extend_codebooks,
    spell_shared,
)
from compute.studies.derived.compact_dates import find_subtracted
from compute.studies.derived.evaluation import as_texts, evaluate, map_values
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
    """The offered columns as text, with codebooks. Raises as `load_strictly` and `open_source`."""
    if isinstance(origin.place, Path) and not origin.place.is_dir():
        return read_written_file(origin.place, origin.use, origin.reading)
    with open_source(origin, reader, scratch) as source:
        parts = map(restore_types, source.read())
        return _as_texts(plain_types(pa.concat_tables(parts, promote_options="default")))


def read_written_file(path: Path, use: TableUse, reading: TableOptions) -> pa.Table:
    written = load_strictly(path, replace(use, label=""), reading)
    spelling = replace(written.spelling, is_for_notations=True)
    table = _as_texts(plain_types(written.spelled(spelling).select(written.features)))
    books = written.loaded.codebooks
    offered = {name: books[name] for name in written.features if name in books}
    return attach_codebooks(table, offered)


def derive_written(derived: Sequence[DerivedColumn], table: pa.Table) -> pa.Table:
    """Add derived columns as text. A cell of the wrong type gives a gap. Raises as `fit_header`."""
    offered = table.column_names
    derived = fit_header(derived, offered)
    names = [column.name for column in derived]
    sources = {match_column(name, offered) for name in find_sources(derived, names)}
    rows = pa.table(
        {own: map_values(table[own].combine_chunks(), _clean, pa.string()) for own in sources}
    )
    rows = attach_codebooks(rows, extend_codebooks(attached_codebooks(table), derived))
    for column in derived:
        cells = evaluate(column.expression, rows)
        has_wrong_type = find_subtracted(column.expression, rows)
        rows = rows.append_column(column.name, pc.if_else(has_wrong_type, None, cells))
    for name in names:
        cells = rows[name].combine_chunks()
        table = table.append_column(name, map_values(as_texts(cells), spell_number, pa.string()))
    return table


def note_written_na(table: pa.Table) -> Iterator[str]:
    """Tell the owner of the columns that have `NA`, and no number."""
    lost = []
    for name in table.column_names:
        texts = {text.strip() for text in table[name].unique().drop_null().to_pylist()}
        if "NA" in texts and all(as_number(text) is None for text in texts):
            lost.append(name)
    return word_lost_na(lost, is_for_model=True)


def _clean(text: str) -> str | None:
    if ":" in text and reads_as_moment(text):
        text = value_key(text)  # It is in UTC.
    if value_key(text) in MISSING_KEYS and text.strip() not in LEVEL_WORDS:
        return None
    return _TIME_ENDING.sub(r"\1", text.strip())


def judge_cells(table: pa.Table, column: str, term: CohortTerm) -> pa.ChunkedArray:
    """A test of `--where`. Its values say whether numbers, dates or texts are compared."""
    test = _TESTS.get(term.operator, operator.eq)
    book = codebook_of(column, attached_codebooks(table))
    texts = (*term.values, *spell_shared(term.values, book))
    values = [(as_number(text), as_date(text), value_key(text)) for text in texts]

    def judge(text: str) -> int:
        if (key := value_key(text)) in MISSING_KEYS or term.operator == "missing":
            return key in MISSING_KEYS if term.operator == "missing" else -1
        answers, own_number, own_date = [-1], as_number(key), as_date(key)
        for number, date, word in values:
            if number is not None and own_number is not None:
                is_long = min(abs(number), abs(own_number)) >= 2**53
                answers.append(
                    test(Decimal(key), Decimal(word)) if is_long else test(own_number, number)
                )
            elif date and own_date:
                answers.append(test(own_date[: len(date)], date))
            elif term.operator == "in":
                answers.append(key == word)
        return max(answers)

    answers = map_cells(table[column], judge)
    return pa.chunked_array([pa.array(answers > 0, mask=answers < 0)])


def _as_texts(table: pa.Table) -> pa.Table:
    return pa.table([*map(_texts_of, table.columns)], table.column_names)


def _texts_of(column: pa.ChunkedArray) -> pa.ChunkedArray:
    if pa.types.is_nested(column.type) or "binary" in str(column.type):
        column = pa.chunked_array([pa.nulls(len(column))])
    return pc.utf8_slice_codeunits(as_text(column), 0, TEXT_CHARS_MAX)
