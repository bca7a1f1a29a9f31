"""Finds the categories that a graph knows for the columns of a table.

An encoder answers for `oslo` as surely as for `Oslo`. So each column is followed from its input to
the encoders, through the nodes with which converters join, choose and fill columns.
"""

from collections.abc import Collection, Mapping, Sequence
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
_ENCODERS: Final = ("OneHotEncoder", "LabelEncoder", "CategoryMapper")
_PASSING: Final = ("Cast", "Flatten", "Imputer", "Reshape", "Squeeze", "Unsqueeze")
_ACROSS: Final = (1, -1)
_GAP: Final = "nan"
"""The category that converters make of missing values."""
_GAP_WORDS: Final = ("", "NA", "N/A", "n/a", "#N/A", "<NA>", "NaN", "NULL", "null", "None")
"""pandas reads them as missing. Answers depend on this list, so it never changes."""


def find_categories(graph: Graph, inputs: Sequence[GraphInput]) -> dict[ColumnPlace, set[Any]]:
    """List the texts or numbers of each column that reaches an encoder."""
    origins = {
        place: [(place, column) for column in range(own.size)]
        for place, own in enumerate(inputs)
        if own.size <= CELLS_MAX
    }
    constants = dict(enumerate(graph.constants, graph.inputs))
    value, known, encoded = graph.inputs + len(constants), dict[ColumnPlace, set[Any]](), set()
    for node in graph.nodes:
        given = [[] if own is None else origins.get(own, []) for own in node.inputs]
        if node.operator in _ENCODERS and given:
            for origin in given[0]:
                keys = _list_keys(node, inputs[origin[0]].is_text)
                known.setdefault(origin, set()).update(keys)
                if len(keys) > 1:  # An imputer of texts looks only for its mark of a gap.
                    encoded.add(origin)
        elif any(given):
            with suppress(LookupError, TypeError, ValueError):  # Its rows will fail.
                origins[value] = _follow(node, given, constants)[:CELLS_MAX]
        value += node.outputs
    return {origin: known[origin] for origin in encoded}


def list_text_categories(
    known: Mapping[ColumnPlace, set[Any]], inputs: Sequence[GraphInput]
) -> tuple[tuple[str, ...], ...]:
    """List those of the inputs that take one text, as far as a document has room."""
    lists, room_bytes = [], DOCUMENT_BYTES_MAX // 2
    for place, own in enumerate(inputs):
        texts = sorted(known.get((place, 0), ())) if own.is_text and own.size == 1 else []
        sizes = [len(text.encode()) + 3 for text in texts]
        fits = len(sizes) <= CLASSES_MAX and max(sizes, default=0) <= NAME_BYTES_MAX
        if fits and sum(sizes) <= room_bytes:
            room_bytes -= sum(sizes)
        else:
            texts = []
        lists.append(tuple(texts))
    return tuple(lists)


def map_spellings(categories: Collection[str]) -> dict[str, str]:
    """Say which category a cell means, if the model's table was read as pandas reads it.

    pandas keeps the blank of `, Oslo`, which our reader drops.
    """
    gaps = dict.fromkeys(_GAP_WORDS, _GAP) if _GAP in categories else {}
    trimmed = {text.strip(): text for text in sorted(categories, reverse=True)}
    return trimmed | gaps | {text: text for text in categories}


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
    if operator in _PASSING:
        return given[0]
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
