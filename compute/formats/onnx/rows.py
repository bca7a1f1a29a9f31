"""The rows of a batch as they travel: JSON objects of texts, whose keys count from 0.

Each text of an input is a cell. Any other input is one cell such as `1,20:…`, with its shape and
its little-endian values in base64. Zeros fill them to a multiple of three bytes, so that many cells
are coded at once. A worker thus parses no number, no image and no tokenizer.

The row of an encoder also has the key `CUT` if its text was cut, so that its result can say so.
"""

import math
import re
from base64 import b64decode, b64encode
from collections.abc import Iterator, Sequence
from typing import Final

import numpy as np
import pyarrow as pa

from compute.answers.skills import Json, malformed
from compute.batch.api import RowError
from compute.exact.graph.form import TEXT, Tensor
from compute.exact.graph.meter import count_values
from compute.exact.quantize import Int64s
from compute.formats.onnx.document import ROW_BYTES_MAX, GraphDocument, GraphInput, InputSource

TOO_LARGE: Final = RowError("question_too_large", f"a row may have {ROW_BYTES_MAX >> 20} MiB")
CUT: Final = "cut"
_HEAD: Final = re.compile(r"([0-9]{1,7}(,[0-9]{1,7}){0,7})?:")
RowCells = Sequence[Sequence[str]]
"""Of some rows, column by column."""


def list_keys(document: GraphDocument) -> list[str]:
    """Name the cells of a row."""
    return [*map(str, range(document.count_cells()))]


def encode_cells(x: Tensor) -> list[pa.Array]:
    """Write an input as columns of cells. x: in its `sent_dtype`, with a first axis for rows."""
    flat = np.ascontiguousarray(x).reshape(len(x), math.prod(x.shape[1:]))
    if x.dtype == TEXT:
        return [pa.array(column, pa.string()) for column in flat.T]
    data = flat.view(np.uint8)
    filled = np.zeros((len(x), -(-data.shape[1] // 3) * 3), np.uint8)
    filled[:, : data.shape[1]] = data
    letters = np.frombuffer(b64encode(filled.tobytes()), np.uint8).reshape(len(x), -1)
    head = np.frombuffer(f"{','.join(map(str, x.shape[1:]))}:".encode(), np.uint8)
    cells = np.hstack([np.broadcast_to(head, (len(x), len(head))), letters])
    offsets = np.arange(len(x) + 1, dtype=np.int32) * cells.shape[1]
    return [pa.StringArray.from_buffers(len(x), pa.py_buffer(offsets), pa.py_buffer(cells.ravel()))]


def encode_single(tensors: Sequence[Tensor]) -> list[str]:
    """Write the cells of one row."""
    return [column[0].as_py() for x in tensors for column in encode_cells(x[np.newaxis])]


def encode_numbers(tensors: Sequence[Tensor], is_cut: bool = False) -> bytes | RowError:
    """Write one row that has no inputs of texts."""
    if is_too_large(sum(x.nbytes for x in tensors)):
        return TOO_LARGE
    cells = [f'"{key}":"{cell}"' for key, cell in enumerate(encode_single(tensors))]
    if is_cut:
        cells.append(f'"{CUT}":""')
    return f"{{{','.join(cells)}}}".encode()


def is_too_large(size_bytes: int) -> bool:
    """Tell whether so many bytes of numbers exceed a row, in base64."""
    return 4 * size_bytes > 3 * ROW_BYTES_MAX


def without_mark(row: Json) -> Json:
    """Take the cells of a row that may have `CUT`."""
    return {key: cell for key, cell in row.items() if key != CUT}


def cells_of_table(document: GraphDocument, table: pa.Table) -> RowCells:
    """Take the cells of `ColumnRows`. Raises as `cells_of_objects`."""
    keys = list_keys(document)
    if {*table.column_names} != {*keys}:
        raise malformed("a row has other cells than the model takes")
    return [table[key].cast(pa.string()).to_numpy().tolist() for key in keys]


def cells_of_objects(document: GraphDocument, rows: Sequence[Json]) -> RowCells:
    """Take the cells of parsed rows. Raises Invalid(`question_malformed`)."""
    keys = dict.fromkeys(list_keys(document)).keys()
    if any(row.keys() != keys for row in rows):
        raise malformed("a row has other cells than the model takes")
    columns = [[row[key] for row in rows] for key in keys]
    try:
        for cells in columns:
            "".join(cells).encode()
    except TypeError, UnicodeError:
        raise malformed("a cell is no text") from None
    return columns


def decode_cells(document: GraphDocument, columns: RowCells) -> list[tuple[Int64s, list[Tensor]]]:
    """Read a stranger's rows, in groups of equal shapes: their places, and their feeds.

    Raises Invalid(`question_malformed`) if any row is bad.
    """
    waiting = iter(columns)
    given = [
        (own, [next(waiting) for _ in range(own.size if own.is_text else 1)])
        for own in document.inputs
    ]
    open_cells = [cells[0] for own, cells in given if own.shape is None]
    groups = []
    for rows in _group_by_shapes(open_cells, len(columns[0])):
        feeds = []
        for own, cells in given:
            chosen = [[column[row] for row in rows] for column in cells] if open_cells else cells
            feeds.append(widen(document, own, _decode_input(own, chosen)))
        groups.append((np.array(rows, np.int64), feeds))
    return groups


def widen(document: GraphDocument, own: GraphInput, x: Tensor) -> Tensor:
    """Turn what has travelled into what the graph takes."""
    if own.has_pixels and own.dtype.kind == "f":
        colours = np.arange(3).reshape((3, 1, 1) if own.source is InputSource.PIXELS else 3)
        x = np.frombuffer(document.shades, np.float32).reshape(3, 256)[colours, x]
    with np.errstate(invalid="ignore"):
        return x.astype(own.dtype, copy=False)


def _group_by_shapes(columns: RowCells, count: int) -> Iterator[Sequence[int]]:
    if not columns:
        yield range(count)
        return
    groups: dict[tuple[str, ...], list[int]] = {}
    for row, cells in enumerate(zip(*columns, strict=True)):
        groups.setdefault(tuple(map(_head_of, cells)), []).append(row)
    yield from groups.values()


def _head_of(cell: str) -> str:
    return cell[: cell.find(":") + 1]


def _decode_input(own: GraphInput, columns: RowCells) -> Tensor:
    cells, dtype = columns[0], own.sent_dtype
    if own.is_text:
        return np.array(columns, TEXT).T.reshape(len(cells), *own.shape or ())
    if not _HEAD.fullmatch(head := _head_of(cells[0])):
        raise malformed("a cell has no shape")
    shape = tuple(int(length) for length in head[:-1].split(",") if length)
    if not own.takes(shape) or count_values(shape) > ROW_BYTES_MAX:
        raise malformed("a cell has another shape than its input")
    size, joined = math.prod(shape) * dtype.itemsize, "".join(cells)
    length = len(head) + -(-size // 3) * 4
    if {*map(len, cells)} != {length} or not joined.isascii() or "=" in joined:
        raise malformed("a cell has other values than its shape needs")
    letters = np.frombuffer(joined.encode(), np.uint8).reshape(len(cells), length)
    if (letters[:, : len(head)] != letters[0, : len(head)]).any():
        raise malformed("a cell has another shape than its input")
    try:
        filled = b64decode(letters[:, len(head) :].tobytes(), validate=True)
    except ValueError:
        raise malformed("a cell is not in base64") from None
    data = np.frombuffer(filled, np.uint8).reshape(len(cells), -1)[:, :size].flatten()
    values: Tensor = data != 0 if dtype == np.bool_ else data.view(dtype)
    return values.reshape(len(cells), *shape)
