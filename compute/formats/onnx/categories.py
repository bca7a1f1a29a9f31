"""Finds the categories that a graph knows for the columns of a table.

An encoder answers for `oslo` as surely as for `Oslo`. So each column is followed from its input to
the encoders, through the nodes with which converters join, choose and fill columns.
"""

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Any, Final

import numpy as np

from compute.exact.graph.form import TEXT, Graph, Node, Tensor
from compute.formats.onnx.document import (
    CELLS_MAX,
    CLASSES_MAX,
    DOCUMENT_BYTES_MAX,
    NAME_BYTES_MAX,
    GraphInput,
)

ColumnPlace = tuple[int, int]
"""The place of an input, and that of a column among its own."""
Categories = dict[ColumnPlace, list[Any]]
"""Texts or numbers, in the order of their encoder."""
_ENCODERS: Final = ("OneHotEncoder", "LabelEncoder", "CategoryMapper")
_PASSING: Final = ("Cast", "Flatten", "Imputer", "Reshape", "Squeeze", "Unsqueeze")
_ACROSS: Final = (1, -1)
_GAP: Final = "nan"
"""The category that converters make of missing values."""
_GAP_WORDS: Final = ("", "NA", "N/A", "n/a", "#N/A", "<NA>", "NaN", "NULL", "null", "None")
"""pandas reads them as missing. Answers depend on this list, so it never changes."""
NONE: Final = "None"
"""What they make of Python's None. scikit-learn puts it last, while it sorts the word."""
_WHOLE_FLOAT: Final = re.compile(r"(-?[0-9]+)\.0")


def find_categories(graph: Graph, inputs: Sequence[GraphInput]) -> Categories:
    """List the texts or numbers of each column that reaches an encoder."""
    known, encoded = dict[ColumnPlace, dict[Any, None]](), set()
    for node, given, _ in _trace(graph, inputs, _PASSING):
        for origin in given[0] if node.operator in _ENCODERS else ():
            keys = _list_keys(node, inputs[origin[0]].is_text)
            known.setdefault(origin, {}).update(dict.fromkeys(keys))
            if len(keys) > 1:  # An imputer of texts looks only for its mark of a gap.
                encoded.add(origin)
    return {origin: [*known[origin]] for origin in encoded}


def find_filled(graph: Graph, inputs: Sequence[GraphInput]) -> set[ColumnPlace]:
    """Find the columns whose gaps the graph looks for, or fills before anything else reads them."""
    tested, imputed, exposed = set[ColumnPlace](), set[ColumnPlace](), set[ColumnPlace]()
    for node, given, is_passed in _trace(graph, inputs, {*_PASSING} - {"Imputer"}):
        mark = node.attributes.get("replaced_value_float")
        if node.operator == "IsNaN":
            tested.update(given[0])
        elif node.operator == "Imputer" and isinstance(mark, float) and np.isnan(mark):
            imputed.update(given[0])
        elif not is_passed:
            exposed.update(*given)
    return tested | (imputed - exposed)


def list_text_categories(
    known: Categories, inputs: Sequence[GraphInput], version: int
) -> tuple[tuple[str, ...], ...]:
    """List them for `GraphDocument.categories`, as far as it has room."""
    chosen = [
        known.get((place, 0), []) if own.is_text and own.size == 1 else []
        for place, own in enumerate(inputs)
    ]
    wide = [known.get(column, []) for column in list_wide_texts(inputs)] if version > 1 else []
    if any(len(map_spellings(own, version)) > len(own) for own in wide):
        chosen += wide
    lists, room_bytes = [], DOCUMENT_BYTES_MAX // 2
    for own in chosen[:CELLS_MAX]:
        has_order = version > 1 and NONE in own and (own[-1] == NONE) != (max(own) == NONE)
        texts = own if has_order else sorted(own)
        sizes = [len(text.encode()) + 3 for text in texts]
        fits = len(sizes) <= CLASSES_MAX and max(sizes, default=0) <= NAME_BYTES_MAX
        if fits and sum(sizes) <= room_bytes:
            room_bytes -= sum(sizes)
        else:
            texts = []
        lists.append(tuple(texts))
    return tuple(lists)


def list_wide_texts(inputs: Sequence[GraphInput]) -> list[ColumnPlace]:
    """List the columns of the inputs that take several texts."""
    wide = [(n, own.size) for n, own in enumerate(inputs) if own.is_text and own.size > 1]
    return [(place, column) for place, size in wide for column in range(min(size, CELLS_MAX))]


def map_spellings(categories: Sequence[str], version: int) -> dict[str, str]:
    """Say which category a cell means, if the model's table was read as pandas reads it.

    pandas keeps the blank of `, Oslo`, which our reader drops. version: of the format.
    """
    gaps = dict.fromkeys(_GAP_WORDS, _GAP) if _GAP in categories else {}
    trimmed = {text.strip(): text for text in sorted(categories, reverse=True)}
    typed = _map_typed(categories) if version > 1 else {}
    return typed | trimmed | gaps | {text: text for text in categories}


def _map_typed(categories: Sequence[str]) -> dict[str, str]:
    """Converters write a gap, a boolean or a float as Python prints it. Other programs do not."""
    spellings = {"": NONE} if categories and categories[-1] == NONE else {}
    values = {*categories} - {"", _GAP, NONE}
    if values <= {"True", "False"}:
        spellings |= {other: text for text in values for other in (text.lower(), text.upper())}
    elif all(re.fullmatch(r"-?[0-9]+\.[0-9]+", text) for text in values):
        spellings |= {it[1]: it[0] for it in map(_WHOLE_FLOAT.fullmatch, values) if it}
    return spellings


def _trace(
    graph: Graph, inputs: Sequence[GraphInput], passing: Collection[str]
) -> Iterator[tuple[Node, list[list[ColumnPlace]], bool]]:
    """List the nodes that read columns: with those of each input, and whether it hands them on."""
    origins = {
        place: [(place, column) for column in range(own.size)]
        for place, own in enumerate(inputs)
        if own.size <= CELLS_MAX
    }
    constants = dict(enumerate(graph.constants, graph.inputs))
    value = graph.inputs + len(constants)
    for node in graph.nodes:
        given = [[] if own is None else origins.get(own, []) for own in node.inputs]
        if any(given):
            with suppress(LookupError, TypeError, ValueError):  # Its rows will fail.
                made = given[0] if node.operator in passing else _follow(node, given, constants)
                origins[value] = made[:CELLS_MAX]
            yield node, given, bool(origins.get(value))
        value += node.outputs


def _list_keys(node: Node, are_texts: bool) -> list[Any]:
    lists = (np.ravel(x) for name, x in node.attributes.items() if name[:4] in ("cats", "keys"))
    return [key for x in lists if (x.dtype == TEXT) == are_texts for key in x.tolist()]


def _follow(
    node: Node, given: list[list[ColumnPlace]], constants: Mapping[int, Tensor]
) -> list[ColumnPlace]:
    """The columns that its output has side by side, or none if that is unknown."""

    def read(place: int) -> list[Any]:
        return [*constants[node.inputs[place] or 0].flat]

    operator, is_across = node.operator, node.attributes.get("axis") in _ACROSS
    if operator == "Where":
        return [] if given[1] else given[2]
    if operator == "Concat" and is_across and all(given):
        return [origin for own in given for origin in own]
    if operator == "ArrayFeatureExtractor" or (operator == "Gather" and is_across):
        return [given[0][place] for place in read(1)]
    if operator == "Slice" and (len(given) == 4 or read(4) == [1]):
        (start,), (end,), (axis,) = map(read, (1, 2, 3))
        return given[0][start:end] if axis in _ACROSS else []
    return []
