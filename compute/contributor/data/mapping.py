"""A site's own column names and codes, mapped to the common ones.

Every reader applies it to the cells before they get their types. No row has a say in what becomes
of another, and no cell causes an error, as strict work needs it.
"""

import re
from collections import Counter
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Annotated, Final

from p2p_aios.codec.limits import Size
from p2p_aios.errors import Invalid
from p2p_aios.tables.codebooks import Codebooks
from p2p_aios.tables.dataset import DataText, DataTexts
from p2p_aios.tables.names import column_key, find_columns, quoted, unnumbered

if TYPE_CHECKING:
    import pyarrow as pa

OTHERS: Final = "*"


@dataclass(frozen=True, slots=True)
class MappedColumn:
    own: DataText
    common: DataText
    codes: DataTexts = ()
    """`code_key`s, or `OTHERS`."""
    meanings: DataTexts = ()
    """For each code. Empty: the value is missing."""


@dataclass(frozen=True, slots=True)
class TableMapping:
    columns: Annotated[tuple[MappedColumn, ...], Size(0, 1 << 16)] = ()
    dropped: DataTexts = ()
    """`column_key`s that are left out of other tables, in case this one gets them later."""

    def __bool__(self) -> bool:
        return bool(self.columns or self.dropped)

    def common(self, *names: str) -> tuple[str, ...]:
        known = {column_key(column.own): column.common for column in self.columns}
        return tuple(known.get(column_key(name), name) for name in names)

    def own(self, *names: str) -> tuple[str, ...]:
        known = {column_key(column.common): column.own for column in self.columns}
        return tuple(known.get(column_key(name), name) for name in names)

    def check(self, names: Sequence[str], owner: object) -> None:
        """names: all own ones. Raises Invalid: `unknown_column`, `mapping_malformed`."""
        find_columns(names, [column.own for column in self.columns], owner)
        counts = Counter(map(column_key, self.common(*names)))
        for column in self.columns:
            if counts[column_key(column.common)] > 1:
                why = f"{owner} would have two columns {quoted(column.common)}; rename one"
                raise Invalid("mapping_malformed", why)

    def apply(self, cells: "pa.Table") -> "pa.Table":
        """cells: any rows and columns of a table that passes `check`."""
        recoded = {column_key(column.own): column for column in self.columns if column.codes}
        for place, name in enumerate(cells.column_names):
            if column := recoded.get(column_key(name)):
                cells = cells.set_column(place, name, _recode(cells.column(place), column))
        return self.rename(cells)

    def fit_codebooks(self, codebooks: Codebooks) -> tuple["TableMapping", Codebooks]:
        """The mapping in which a label stands for all codes that share it, and the codebooks of
        the mapped table. A recoded column has none."""
        shared = {column_key(name): book.shared for name, book in codebooks.items()}
        columns = []
        for column in self.columns:
            meanings = dict(zip(column.codes, column.meanings, strict=True))
            for text, label in shared.get(column_key(column.own), {}).items():
                if code_key(label) in meanings:
                    meanings.setdefault(code_key(text), meanings[code_key(label)])
            columns.append(replace(column, codes=(*meanings,), meanings=(*meanings.values(),)))
        lost = {*self.dropped, *(column_key(column.common) for column in columns if column.codes)}
        renamed = zip(self.common(*codebooks), codebooks.values(), strict=True)
        kept = {name: book for name, book in renamed if column_key(name) not in lost}
        return replace(self, columns=tuple(columns)), kept

    def rename(self, cells: "pa.Table") -> "pa.Table":
        names = self.common(*cells.column_names)
        keys = ({column_key(name), column_key(unnumbered(name))} for name in names)
        kept = [place for place, own in enumerate(keys) if own.isdisjoint(self.dropped)]
        return cells.rename_columns(names).select(kept)


NO_MAPPING: Final = TableMapping()


def parse_rename(text: str) -> tuple[str, str]:
    own, sign, common = text.rpartition("=")
    if not sign:
        raise Invalid("mapping_malformed", "write --rename OWN=COMMON, such as Alter=age")
    return own, common


def parse_recode(text: str) -> tuple[str, str, str]:
    column, _, codes = text.partition(":")
    if codes.count("=") != 1:
        raise Invalid(
            "mapping_malformed", "write --recode sex:w=female, or at a site use --mapping FILE"
        )
    own, common = codes.split("=")
    return column, own, common


def code_key(text: str) -> str:
    """As `column_key`. And `1.0` is `1`, since programs write that in a column with gaps."""
    return re.sub(r"^(-?\d+)[.,]00?$", r"\1", column_key(text))


def _recode(cells: "pa.ChunkedArray", column: MappedColumn) -> "pa.ChunkedArray":
    """The column keeps its type if all meanings fit it, and becomes text otherwise."""
    import pyarrow as pa
    import pyarrow.compute as pc

    from p2p_aios.tables.texts import cell_texts

    if cells.type in (pa.float32(), pa.float64()):
        cells = pc.if_else(pc.is_nan(cells), None, cells)
    texts = cell_texts(cells).cast(pa.string())
    distinct = pc.unique(texts).drop_null()
    places = {code: place for place, code in enumerate(column.codes)}
    keys = map(code_key, distinct.to_pylist())
    chosen = [places.get(key, places.get(OTHERS) if key else None) for key in keys]
    rows = pc.take(pa.array(chosen, pa.int64()), pc.index_in(texts, value_set=distinct))
    meanings = pa.array([meaning or None for meaning in column.meanings], pa.string())
    if pa.types.is_primitive(cells.type) or pa.types.is_decimal(cells.type):
        with suppress(pa.ArrowException):
            meanings, texts = meanings.cast(cells.type), cells
    return pc.if_else(rows.is_valid(), pc.take(meanings, rows), texts)
