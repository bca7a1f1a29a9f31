"""Blobs of test shards: rows with labels, with which every validator scores a model.

    [version, rows, columns, features, labels, groups]

`features` is row-major int32 with 24 fractional bits. In version 1, `labels` are class numbers,
uint32. In version 2, they are the numbers of a regression, int32 with 24 fractional bits. All are
little-endian. Only the shards of a task with sensitive columns have `groups`: row-major, one byte
for each such column, with the number of the row's group (`types.fairness.Tallies`).
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Annotated, Final

import numpy as np
import numpy.typing as npt

from compute.exact.quantize import Int32s, Int64s, quantize
from p2p_aios.codec import schema
from p2p_aios.codec.limits import Range, Size
from p2p_aios.codec.versions import Since
from p2p_aios.errors import Invalid
from p2p_aios.types.blob_checks import NUMBER_SHARD
from p2p_aios.types.fairness import SENSITIVE_MAX, Mitigation, SensitiveColumn, group_ranges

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
    groups: Annotated[bytes, Size(0, ROWS_MAX * SENSITIVE_MAX), Since(2)] = b""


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
    groups: Int64s | None = None
    """(rows, sensitive columns), numbers of groups."""
    mitigation: Mitigation | None = None
    """How the groups change the loss on these rows. It is the task's, and not in the blob."""

    def select(self, rows: slice | npt.NDArray[np.integer]) -> "Shard":
        groups = None if self.groups is None else self.groups[rows]
        return replace(self, features=self.features[rows], labels=self.labels[rows], groups=groups)


def deal(rows: int, parts: int) -> list[slice]:
    """In turn, like cards: rows that are sorted by class still give parts that are alike."""
    return [slice(first, None, parts) for first in range(min(parts, rows))]


def join_shards(shards: Sequence[Shard]) -> Shard:
    """The rows of shards of one task. A single one is not copied."""
    if len(shards) == 1:
        return shards[0]
    groups = [shard.groups for shard in shards if shard.groups is not None]
    return replace(
        shards[0],
        features=np.concatenate([shard.features for shard in shards]),
        labels=np.concatenate([shard.labels for shard in shards]),
        groups=np.concatenate(groups) if groups else None,
    )


def make_shard(
    x: npt.NDArray[np.floating],
    y: npt.NDArray[np.integer | np.floating],
    groups: Int64s | None = None,
) -> Shard:
    """Make a shard from float features (rows, columns) and labels (rows,).

    Integer labels are classes, and float labels are the numbers of a regression.
    Raises Invalid: `shard_malformed`, and the codes of `quantize`.
    """
    if x.ndim != 2 or y.shape != x.shape[:1] or not len(y):
        raise Invalid("shard_malformed", "x must be rows × columns, and y a label for each row")
    if y.dtype.kind == "f":
        return Shard(quantize(x), quantize(y.astype(np.float64)).astype(np.int64), True, groups)
    # Compare before the conversion. Otherwise an overflow could give another class number.
    if y.dtype.kind not in "iu" or int(y.min()) < 0 or int(y.max()) > LABEL_MAX:
        raise Invalid("shard_malformed", f"labels must be class numbers from 0 to {LABEL_MAX}")
    return Shard(quantize(x), y.astype(np.int64), groups=groups)


def write_shard(shard: Shard) -> bytes:
    """Make a blob for `read_shard`. Raises Invalid: `shard_too_large`, `shard_malformed`."""
    rows, columns = shard.features.shape
    features = np.ascontiguousarray(shard.features, "<i4").tobytes()
    version = NUMBER_SHARD if shard.has_numbers else VERSION
    labels = np.ascontiguousarray(shard.labels, _LABEL_TYPES[version]).tobytes()
    kind = NumberShardBlob if shard.has_numbers else ShardBlob
    groups = b"" if shard.groups is None else shard.groups.astype(np.uint8).tobytes()
    blob = schema.encode(kind(version, rows, columns, features, labels, groups))
    if len(blob) > SHARD_BYTES_MAX:
        raise Invalid("shard_too_large", f"{len(blob)} bytes; the maximum is {SHARD_BYTES_MAX}")
    _read(blob, columns, 0 if shard.has_numbers else LABEL_MAX + 1)
    return blob


def read_shard(
    blob: bytes, columns: int, classes: int = 0, sensitive: Sequence[SensitiveColumn] = ()
) -> Shard:
    """Read a shard, and check that it has `columns` features, labels below `classes`, and groups
    of just these sensitive columns.

    classes: 0 for a regression, whose labels are numbers.
    Raises Invalid: `shard_malformed`, `shard_misshapen`, `shard_label_out_of_range`.
    """
    shard, cells = _read(blob, columns, classes)
    if len(cells) == len(shard.labels) * len(sensitive):
        if not sensitive:
            return shard
        groups = np.frombuffer(cells, np.uint8).astype(np.int64).reshape(-1, len(sensitive))
        ends = zip(
            group_ranges(sensitive), groups.min(0).tolist(), groups.max(0).tolist(), strict=True
        )
        if all(lowest in own and highest in own for own, lowest, highest in ends):
            return replace(shard, groups=groups)
    code = "shard_misshapen" if sensitive else "shard_malformed"
    raise Invalid(code, "the shard was not made with the task's sensitive columns")


def _read(blob: bytes, columns: int, classes: int) -> tuple[Shard, bytes]:
    """The shard without its groups, and these."""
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
    return Shard(features.reshape(record.rows, columns), labels, has_numbers), record.groups
