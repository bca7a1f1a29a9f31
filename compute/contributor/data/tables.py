"""Turns a table of a dataset into rows for training.

One column is the label. All others are features, except the key of the table: the number of a row
says nothing about it.
"""

import re
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from io import BytesIO
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Final

import numpy as np
import numpy.typing as npt

from compute.contributor.data.mapping import NO_MAPPING, TableMapping
from compute.exact.quantize import Float32s
from compute.exact.shard import LABEL_MAX
from compute.models.local_data import LocalData
from p2p_aios.codec.limits import Range, Size
from p2p_aios.errors import Corrupt, Invalid
from p2p_aios.tables.dataset import DataChunk, Dataset, DataTable, DataText, DataTexts
from p2p_aios.tables.formats import NUMBER_TEXT
from p2p_aios.tables.names import column_key
from p2p_aios.types.model import DOCUMENT_BYTES_MAX
from p2p_aios.units import Cid

if TYPE_CHECKING:
    import pyarrow as pa

BATCH_ROWS: Final = 8192
NOTES_MAX: Final = 16
NAMING_CHUNKS_MAX: Final = 16
FEATURE_SCALED_MAX: Final = 10.0
"""Features should be between -1 and 1. With much larger ones, the training diverges."""
_NUMBERS: Final = re.compile(r"u?int\d+|halffloat|float|double|decimal\d+\(.*|bool")
"""Arrow's names of types that are numbers."""

FetchChunk = Callable[[DataChunk], Path | BytesIO]
"""Gives the Parquet file of a chunk."""


@dataclass(frozen=True, slots=True)
class TableUse:
    """How a table becomes rows for training."""

    table: DataText = ""
    """Its name. Empty if the dataset has only one table."""
    label: DataText = ""
    """Column with the classes."""
    left_out: Annotated[tuple[DataText, ...], Size(0, 1 << 16)] = ()
    """Columns that are no features."""
    classes: Annotated[tuple[DataText, ...], Size(0, LABEL_MAX)] = ()
    """All values of the label, in the order of their class numbers. Empty: see `number_classes`."""
    mapping: TableMapping = NO_MAPPING
    """The other fields have the common names and codes."""


@dataclass(frozen=True, slots=True)
class FeaturesUse:
    """How a task makes its rows from a table."""

    document: Annotated[bytes, Size(1, DOCUMENT_BYTES_MAX)] = field(repr=False)
    width: int
    columns: DataTexts
    """From `task_rows.choose_columns`."""
    is_protected: bool
    base: DataText = ""
    """The folder of the pretrained model, if the document names one."""
    is_strict: bool = False


@dataclass(frozen=True, slots=True)
class AppliedCounts:
    """What the sandbox says about the rows that it has made with features: see `AppliedRows`."""

    kept: Annotated[int, Range(0, 2**63 - 1)]
    labelled: int
    unknown: int
    notes: Annotated[tuple[DataText, ...], Size(0, NOTES_MAX)]


def read_rows(table: DataTable, use: TableUse, fetch: FetchChunk, data: LocalData) -> None:
    """Fill `data`, chunk by chunk. It has room for as many rows as the manifest says.

    Raises Invalid(`data_malformed`), Corrupt(`dataset_damaged`).
    """
    import pyarrow as pa

    names = choose_features(table, use)
    texts = _number_texts(table)
    labels: list[pa.Array] = []
    done = 0
    for batch in read_batches(table, [*names, use.label], fetch, use.mapping):
        _fill(data.x[done : done + len(batch)], batch, names, texts)
        labels.append(batch.column(use.label))
        done += len(batch)
    classes = pa.chunked_array(labels)
    if any(column.codes and column.common == use.label for column in use.mapping.columns):
        with suppress(pa.ArrowException):
            classes = classes.cast(pa.float64())
    data.y[:] = number_classes(classes, use)


def read_batches(
    table: DataTable,
    names: Sequence[str],
    fetch: FetchChunk,
    mapping: TableMapping,
    rows_max: int = BATCH_ROWS,
) -> Iterator["pa.RecordBatch"]:
    """These columns, in as many rows as the manifest says. Raises Corrupt(`dataset_damaged`)."""
    import pyarrow as pa
    import pyarrow.parquet as pq

    done = 0
    try:
        for chunk in table.chunks:
            with pq.ParquetFile(fetch(chunk)) as file:
                own = file.schema_arrow.names
                spelled = dict(zip(mapping.common(*own), own, strict=True))
                for batch in file.iter_batches(rows_max, columns=[spelled[n] for n in names]):
                    done += len(batch)
                    if done <= table.rows:
                        yield from (
                            mapping.apply(pa.Table.from_batches([batch])).select(names).to_batches()
                        )
    except pa.ArrowException, KeyError, ValueError:
        done = -1
    if done != table.rows:
        raise Corrupt("dataset_damaged", f"{table.title} has not the rows that the manifest says")


def find_unscaled(data: LocalData, features: Sequence[str]) -> list[str]:
    """Features with large values. Models learn badly from them."""
    sizes = np.maximum(data.x.max(axis=0), -data.x.min(axis=0))
    return [name for name, size in zip(features, sizes, strict=True) if size > FEATURE_SCALED_MAX]


def choose_table(dataset: Dataset, name: str) -> DataTable:
    """Raises Invalid(`data_malformed`) if it is not clear which one, or if it is empty."""
    found = [each for each in dataset.tables if name in ("", each.name, each.title)]
    if len(found) != 1:
        known = ", ".join(each.title for each in dataset.tables[:8])
        raise _unfit(f"choose one of its tables with --table: {known}")
    if found[0].rows < 1:
        raise _unfit(f"the table {found[0].title!r} has no rows")
    return found[0]


def map_manifest(table: DataTable, mapping: TableMapping) -> DataTable:
    """The table as `read_batches` gives it. Raises as `TableMapping.check`."""
    mapping.check(own := [column.name for column in table.columns], table.title)
    recoded = {column.common for column in mapping.columns if column.codes}
    columns = tuple(
        replace(column, name=name, origin=NUMBER_TEXT if name in recoded else column.origin)
        for column, name in zip(table.columns, mapping.common(*own), strict=True)
        if column_key(name) not in mapping.dropped
    )
    return replace(table, columns=columns, key=mapping.common(*table.key))


def first_chunks(table: DataTable) -> tuple[Cid, ...]:
    """They are the same in a copy of the dataset, and after it has grown."""
    return tuple(chunk.cid for chunk in table.chunks if chunk.rows)[:NAMING_CHUNKS_MAX]


def spell_as(table: DataTable, use: TableUse) -> TableUse:
    """With the names of columns as the table has them, if they differ only in case or blanks."""
    names = [column.name for column in table.columns]
    spelled = {column_key(name): name for name in names}
    label, *left_out = (
        name if name in names else spelled.get(column_key(name), name)
        for name in (use.label, *use.left_out)
    )
    return replace(use, label=label, left_out=tuple(left_out))


def list_usable(table: DataTable, use: TableUse) -> dict[str, str]:
    """Name and type of the columns that may be features. Raises Invalid(`data_malformed`)."""
    names = [column.name for column in table.columns]
    if use.label and use.label not in names:
        raise _unlabelled(table)
    if unknown := set(use.left_out) - set(names):
        raise _unfit(f"there is no column {min(unknown)!r} to leave out; it has {_shown(table)}")
    return {
        column.name: column.kind
        for column in table.columns
        if column.name not in (use.label, *table.key, *use.left_out)
    }


def choose_features(table: DataTable, use: TableUse) -> list[str]:
    """The columns that are inputs as they are. Raises Invalid(`data_malformed`)."""
    if not use.label:
        raise _unlabelled(table)
    features = list_usable(table, use)
    texts = _number_texts(table)
    for name, kind in features.items():
        if not _NUMBERS.fullmatch(kind) and name not in texts:
            raise _unfit(
                f"the column {name!r} is {kind}, and a model needs numbers: leave it out with "
                f"--leave-out {name}"
            )
    if not features:
        raise _unfit("it has no columns besides the label and the key")
    return list(features)


def number_classes(
    labels: "pa.ChunkedArray", use: TableUse, locate: Callable[[int], str] | None = None
) -> npt.NDArray[np.int64]:
    """Class numbers, (rows,).

    Numbers from 0 are class numbers already. So contributors agree about them, also if one of them
    lacks a class. Other values are numbered in their order, unless `use` names all classes.

    locate: names the place of a row in its file. Raises Invalid(`data_malformed`).
    """
    import pyarrow as pa
    import pyarrow.compute as pc

    def refuse(is_wrong: "pa.ChunkedArray", why: str) -> None:
        if (row := pc.index(is_wrong, True).as_py()) >= 0:
            raise _unfit(f"the label {use.label!r} {why}", locate(row) if locate else "")

    refuse(labels.is_null(), "has missing values: fill them, or leave out these rows")
    if pa.types.is_nested(labels.type):
        refuse(labels.is_valid(), "holds lists or objects: it is no class")
    if _NUMBERS.fullmatch(str(labels.type)):
        numbers = labels.cast(pa.float64(), safe=False)
        refuse(pc.not_equal(pc.floor(numbers), numbers), "has fractions: it is no class")
        too_large = f"has a class number above {LABEL_MAX}: choose another --label"
        refuse(pc.greater_equal(pc.abs(numbers), 2.0**63), too_large)
        labels = labels.cast(pa.int64(), safe=False)
        if not use.classes and pc.min(labels).as_py() >= 0:
            refuse(pc.greater(labels, LABEL_MAX), too_large)
            return np.asarray(labels.to_numpy(), np.int64)
    if use.classes:
        labels, known = labels.cast(pa.string()), pa.array(use.classes, pa.string())
    else:
        known = pc.unique(labels).sort()
    numbers = pc.index_in(labels, value_set=known)
    refuse(numbers.is_null(), "has a value that no --class names")
    refuse(pc.greater(numbers, LABEL_MAX), "has too many values: choose another --label")
    return np.asarray(numbers.to_numpy(), np.int64)


def _number_texts(table: DataTable) -> set[str]:
    return {column.name for column in table.columns if column.origin == NUMBER_TEXT}


def _fill(x: Float32s, batch: "pa.RecordBatch", names: Sequence[str], texts: set[str]) -> None:
    """x: (rows, features). texts: columns with numbers as text.

    Raises Invalid(`data_malformed`), Corrupt(`dataset_damaged`).
    """
    import pyarrow as pa
    import pyarrow.compute as pc

    for place, name in enumerate(names):
        column = batch.column(name)
        if column.null_count:
            raise _missing(name)
        if name in texts and column.type == pa.string():
            try:
                column = pc.ascii_trim_whitespace(column).cast(pa.float64())
            except pa.ArrowInvalid:
                raise _unfit(f"the column {name!r} has values that are no numbers") from None
        if not _NUMBERS.fullmatch(str(column.type)):
            raise Corrupt("dataset_damaged", f"{name!r} has not the type that the manifest says")
        with np.errstate(over="ignore"):
            x[:, place] = column.cast(pa.float64(), safe=False).to_numpy(zero_copy_only=False)
        if not np.isfinite(x[:, place]).all():
            raise _unfit(f"the column {name!r} has values that are infinite, or no numbers")


def _unlabelled(table: DataTable) -> Invalid:
    return _unfit(f"name the column with the classes with --label: one of {_shown(table)}")


def _shown(table: DataTable) -> str:
    names = [column.name for column in table.columns]
    return ", ".join(names[:8]) + (", …" if len(names) > 8 else "")


def _missing(name: str) -> Invalid:
    return _unfit(
        f"the column {name!r} has missing values: fill them in the database, or leave out these "
        "rows or this column"
    )


def _unfit(why: str, where: str = "") -> Invalid:
    where = where or "this dataset cannot be used for training"
    return Invalid("data_malformed", f"{where}: {why}")
