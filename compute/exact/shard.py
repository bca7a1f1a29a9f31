"""Blobs of test shards: rows with labels, with which every validator scores a model.

    [version, rows, columns, features, labels]

`features` is row-major int32 with 24 fractional bits. In version 1, `labels` are class numbers,
uint32. In version 2, they are the numbers of a regression, int32 with 24 fractional bits. All are
little-endian.
"""

from dataclasses import dataclass
from typing import Annotated, Final

import numpy as np
import numpy.typing as npt

from compute.exact.quantize import Int32s, Int64s, quantize
from p2p_aios.codec import schema
from p2p_aios.codec.limits import Range, Size
from p2p_aios.errors import Invalid
from p2p_aios.types.blob_checks import NUMBER_SHARD

LABEL_MAX: Final = (1 << 20) - 1
"""Largest class number: one less than the largest number of outputs of a model."""
VERSION: Final = 1
SHARD_BYTES_MAX: Final = 64 << 20
ROWS_MAX: Final = 1 << 22
_ITEM_BYTES: Final = 4
_LABEL_TYPES: Final = {VERSION: "<u4", NUMBER_SHARD: "<i4"}


@dataclass(frozen=True, slots=True)
class ShardBlob:
    version: Annotated[int, Range(VERSION, VERSION)]
    rows: Annotated[int, Range(1, ROWS_MAX)]
    columns: Annotated[int, Range(1, 1 << 20)]
    features: Annotated[bytes, Size(_ITEM_BYTES, SHARD_BYTES_MAX)]
    labels: Annotated[bytes, Size(_ITEM_BYTES, ROWS_MAX * _ITEM_BYTES)]


@dataclass(frozen=True, slots=True)
class NumberShardBlob(ShardBlob):
    version: Annotated[int, Range(NUMBER_SHARD, NUMBER_SHARD)]


@dataclass(frozen=True, slots=True)
class Shard:
    features: Int32s
    """(rows, columns), 24 fractional bits."""
    labels: Int64s
    """(rows,), class numbers from 0, or numbers with 24 fractional bits."""
    has_numbers: bool = False
    """Whether the labels are the numbers of a regression."""

    def select(self, rows: slice | npt.NDArray[np.integer]) -> "Shard":
        return Shard(self.features[rows], self.labels[rows], self.has_numbers)


def make_shard(x: npt.NDArray[np.floating], y: npt.NDArray[np.integer | np.floating]) -> Shard:
    """Make a shard from float features (rows, columns) and labels (rows,).

    Integer labels are classes, and float labels are the numbers of a regression.
    Raises Invalid: `shard_malformed`, and the codes of `quantize`.
    """
    if x.ndim != 2 or y.shape != x.shape[:1] or not len(y):
        raise Invalid("shard_malformed", "x must be rows × columns, and y a label for each row")
    if y.dtype.kind == "f":
        return Shard(quantize(x), quantize(y.astype(np.float64)).astype(np.int64), has_numbers=True)
    # Compare before the conversion. Otherwise an overflow could give another class number.
    if y.dtype.kind not in "iu" or int(y.min()) < 0 or int(y.max()) > LABEL_MAX:
        raise Invalid("shard_malformed", f"labels must be class numbers from 0 to {LABEL_MAX}")
    return Shard(quantize(x), y.astype(np.int64))


def write_shard(shard: Shard) -> bytes:
    """Make a blob for `read_shard`. Raises Invalid: `shard_too_large`, `shard_malformed`."""
    rows, columns = shard.features.shape
    features = np.ascontiguousarray(shard.features, "<i4").tobytes()
    version = NUMBER_SHARD if shard.has_numbers else VERSION
    labels = np.ascontiguousarray(shard.labels, _LABEL_TYPES[version]).tobytes()
    kind = NumberShardBlob if shard.has_numbers else ShardBlob
    blob = schema.encode(kind(version, rows, columns, features, labels))
    if len(blob) > SHARD_BYTES_MAX:
        raise Invalid("shard_too_large", f"{len(blob)} bytes; the maximum is {SHARD_BYTES_MAX}")
    read_shard(blob, columns, 0 if shard.has_numbers else LABEL_MAX + 1)
    return blob


def read_shard(blob: bytes, columns: int, classes: int = 0) -> Shard:
    """Read a shard, and check that it has `columns` features and labels below `classes`.

    classes: 0 for a regression, whose labels are numbers.
    Raises Invalid: `shard_malformed`, `shard_misshapen`, `shard_label_out_of_range`.
    """
    has_numbers = not classes
    try:
        record: ShardBlob = (
            schema.decode(NumberShardBlob, blob, SHARD_BYTES_MAX)
            if has_numbers
            else schema.decode(ShardBlob, blob, SHARD_BYTES_MAX)
        )
    except Invalid as error:
        labels_are = "numbers" if has_numbers else "classes"
        why = f"not a shard whose labels are {labels_are}: {error.message}"
        raise Invalid("shard_malformed", why) from None
    cells = record.rows * record.columns
    if len(record.features) != cells * _ITEM_BYTES or len(record.labels) != (
        record.rows * _ITEM_BYTES
    ):
        raise Invalid("shard_malformed", "the sizes do not match rows and columns")
    if record.columns != columns:
        raise Invalid(
            "shard_misshapen", f"it has {record.columns} columns, but the model needs {columns}"
        )
    features = np.frombuffer(record.features, "<i4").astype(np.int32, copy=False)
    labels = np.frombuffer(record.labels, _LABEL_TYPES[record.version]).astype(np.int64)
    if classes and int(labels.max()) >= classes:
        raise Invalid("shard_label_out_of_range", f"a label exceeds the model's {classes} outputs")
    return Shard(features.reshape(record.rows, columns), labels, has_numbers)
