"""Finds the columns of a features document in a table, by their names."""

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from difflib import get_close_matches
from typing import Any

import pyarrow as pa

from compute.features.cells import CellUnfit
from compute.features.column_types import ColumnUse, check_type, doubt_type, read_typed
from compute.features.document import FeaturesDocument, VectorFeature
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import column_key, listed, quoted
from p2p_aios.types.fairness import columns_of

NamedColumn = tuple[str, pa.ChunkedArray]


class TableColumns:
    """The columns of a table or its summary. Order, and case and blanks in names, do not matter."""

    def __init__(self, table: pa.Table, document: FeaturesDocument | None = None) -> None:
        """With a document, its `first name` is also found as `FirstName` or `first_name`, and
        columns come as `read_typed` gives them."""
        self._table, self._document = table, document
        self._names: list[str] = table.column_names
        self._places: dict[str, list[int]] = {}
        for place, name in enumerate(self._names):
            self._places.setdefault(column_key(name), []).append(place)
        if document is not None:
            self.add_spellings({*map(column_key, document.column_names)})

    def add_spellings(self, wanted: set[str]) -> None:
        """Only where it is clear: no other column of the table or the document is as similar."""
        spare: dict[str, list[int]] = {}
        for key, places in self._places.items():
            if key not in wanted:
                spare.setdefault(_joined(key), []).extend(places)
        alike = Counter(map(_joined, wanted))
        for key in wanted - self._places.keys():
            if alike[_joined(key)] == 1 and len(spare.get(_joined(key), ())) == 1:
                self._places[key] = spare[_joined(key)]

    def require(self, names: Sequence[str]) -> list[pa.ChunkedArray]:
        """Raises Invalid: `column_missing`, `column_ambiguous`."""
        absent = [name for name in names if column_key(name) not in self._places]
        if absent:
            wanted = {column_key(name) for name in names}
            others = [name for name in self._names if column_key(name) not in wanted]
            similar = get_close_matches(absent[0], others, 1)
            hint = f"is {quoted(similar[0])} meant?" if similar else f"it has {listed(self._names)}"
            raise Invalid(
                "column_missing",
                f"the table has no column {listed(absent)}; {hint}",
                columns=absent,
            )
        return [self._only(name) for name in names]

    def spelling(self, name: str) -> str | None:
        """As the table has this name. None if it has no such column."""
        places = self._places.get(column_key(name))
        return self._names[places[0]] if places else None

    def of_features(self, document: FeaturesDocument) -> list[list[NamedColumn]]:
        """For each feature its column. A vector has many.

        Raises Invalid: `column_missing`, `column_ambiguous`.
        """
        single = [f.name for f in document.features if not isinstance(f, VectorFeature)]
        columns = dict(zip(single, self.require(single), strict=True))
        return [
            self._of_vector(feature, document)
            if isinstance(feature, VectorFeature)
            else [(feature.name, columns[feature.name])]
            for feature in document.features
        ]

    def doubt_types(self, document: FeaturesDocument) -> Iterator[str]:
        """Say which of the model's inputs have a type that it may misread."""
        for feature in document.features:
            for place in self._places.get(column_key(feature.name), ()):
                yield from doubt_type(document, feature, self._table.column(place))

    def check_types(self, document: FeaturesDocument, uses: Iterable[ColumnUse]) -> None:
        """Call `check_type` for the columns of these features or labels that the table has."""
        for use in uses:
            if isinstance(use, VectorFeature):
                columns = [column for _, column in self._of_vector(use, document)]
            else:
                columns = [*map(self._table.column, self._places.get(column_key(use.name), ()))]
            for column in columns:
                check_type(document, use, column)

    def _only(self, name: str) -> pa.ChunkedArray:
        places = self._places[column_key(name)]
        if len(places) > 1:
            numbers = " and ".join(str(place + 1) for place in places[:2])
            raise Invalid(
                "column_ambiguous",
                f"the columns {numbers} are both called {quoted(name)}; rename one",
                columns=[name],
            )
        column = self._table.column(places[0])
        if self._document is None or not isinstance(column, pa.ChunkedArray):
            return column
        return read_typed(self._document, name, column)

    def _of_vector(self, vector: VectorFeature, document: FeaturesDocument) -> list[NamedColumn]:
        """All columns that are not needed for something else. Only their order can tell which is
        which, so their number must fit exactly."""
        others = (*document.features, *columns_of(document.fairness))
        named = {column_key(column.name) for column in others if column is not vector}
        keys = {place: column_key(name) for place, name in enumerate(self._names)}
        rest = [place for place, key in keys.items() if key not in named]
        label = column_key(document.label.name)
        if len(rest) != vector.size or keys[rest[-1]] == label:
            rest = [place for place in rest if keys[place] != label]
        if len(rest) != vector.size:
            raise Invalid(
                "column_missing",
                f"this model takes exactly {vector.size} columns of numbers, by their order, but "
                f"the table has {len(rest)}; a label must be called {document.label.name!r}",
                columns=[],
            )
        return [(self._names[place], self._table.column(place)) for place in rest]


def check_types(document: FeaturesDocument, table: pa.Table, *, with_label: bool = False) -> None:
    """Refuse the rows of a user if the model would misread their durations or times.

    Raises Invalid: `cell_unfit`, `column_missing`.
    """
    uses = (*document.features, document.label) if with_label else document.features
    TableColumns(table, document).check_types(document, uses)


@contextmanager
def naming_cell(column: str, first_row: int = 0) -> Iterator[None]:
    """Turns CellUnfit into Invalid(`cell_unfit`). Rows count from 1, without the header."""
    try:
        yield
    except CellUnfit as fault:
        message, details = locate_cell(fault, column, first_row)
        raise Invalid("cell_unfit", message, **details) from None


def locate_cell(fault: CellUnfit, column: str, first_row: int = 0) -> tuple[str, dict[str, Any]]:
    """A message, and its parts for callers that know the file and the line."""
    row = first_row + fault.row + 1
    details = {"row": row, "column": column, "why": fault.why}
    return f"row {row}, column {quoted(column)}: {fault.why}", details


def _joined(key: str) -> str:
    return key.replace(" ", "").replace("_", "").replace("-", "")
