"""The numbers behind the levels of a column: the codes of SPSS, Stata or SAS, or their positions.

They give the order of the levels, and the values of `as.numeric`. A site's rows carry them in the
metadata of their table.
"""

import json
from collections.abc import Mapping, Sequence
from dataclasses import asdict
from typing import Final

import pyarrow as pa

from compute.studies.cohort import as_number
from compute.studies.derived.expression import DerivedColumn, RowExpression
from compute.studies.rows import match_column
from compute.studies.spelling import level_key
from p2p_aios.errors import Invalid
from p2p_aios.tables.codebooks import Codebook, Codebooks
from p2p_aios.tables.names import quoted

_METADATA_KEY: Final = b"codebooks"
_NO_CODES: Final = Codebook({}, {})


def extend_codebooks(codebooks: Codebooks, derived: Sequence[DerivedColumn]) -> Codebooks:
    """Add those of the derived columns. Raises Invalid(`study_column_unfit`)."""
    known = dict(codebooks)
    for column in derived:
        for part in column.expression.walk():
            _refuse_shared(part, known)
        if codes := find_codes(column.expression, known):
            known[column.name] = Codebook(codes, {})
    return known


def find_codes(part: RowExpression, codebooks: Codebooks) -> Mapping[str, float]:
    """The number of each level of an expression, from the lowest on. Empty if it has none."""
    if part.operator == "column":
        return codebook_of(part.values[0], codebooks).codes
    if part.levels:
        has_words = None in map(as_number, part.levels)
        return {level: n + 1.0 for n, level in enumerate(part.levels)} if has_words else {}
    if part.operator in ("factor", "fct_collapse"):
        renamed = {level_key(old): new for old, new in part.new_levels.items()}
        merged: dict[str, float] = {}
        for level, code in find_codes(part.operands[0], codebooks).items():
            merged.setdefault(renamed.get(level_key(level), level), code)
        return merged
    if part.operator in ("ifelse", "coalesce"):
        sides = [find_codes(own, codebooks) for own in part.operands[-2:] if own.operator != "NA"]
        return sides[0] if sides and sides[0] == sides[-1] else {}
    return {}


def codebook_of(column: str, codebooks: Codebooks) -> Codebook:
    return codebooks.get(match_column(column, codebooks), _NO_CODES)


def spell_shared(values: Sequence[str], book: Codebook) -> tuple[str, ...]:
    """The cells that have one of these labels, and name their code because others have it too."""
    keys = {*map(level_key, values)} - {*map(level_key, book.codes)}
    return tuple(text for text, label in book.shared.items() if level_key(label) in keys)


def attach_codebooks(rows: pa.Table, codebooks: Codebooks) -> pa.Table:
    return rows.replace_schema_metadata({_METADATA_KEY: encode_codebooks(codebooks)})


def attached_codebooks(rows: pa.Table) -> Codebooks:
    text = (rows.schema.metadata or {}).get(_METADATA_KEY)
    return {} if text is None else decode_codebooks(text.decode())


def encode_codebooks(codebooks: Codebooks) -> str:
    return json.dumps({name: asdict(book) for name, book in codebooks.items()})


def decode_codebooks(text: str) -> Codebooks:
    return {name: Codebook(**fields) for name, fields in json.loads(text).items()}


def _refuse_shared(part: RowExpression, codebooks: Codebooks) -> None:
    """No cell equals a label that several codes share, so a test for it would always fail."""
    named = [*part.new_levels] if part.operator in ("factor", "fct_collapse") else [*part.values]
    if part.operator in ("==", "!="):
        named = [side.values[0] for side in part.operands if side.operator == "text"]
    for name in (side.values[0] for side in part.operands if side.operator == "column"):
        if spell_shared(named, codebook_of(name, codebooks)):
            why = f"--derive names a label that several codes of {quoted(name)} have"
            raise Invalid("study_column_unfit", f"{why}; write 'label (code)', or use as.numeric()")
