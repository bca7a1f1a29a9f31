"""What a features document knows of the types of its columns, and how it reads them.

A model learns durations as seconds, and periods as pandas prints them. Releases up to 0.14.0 gave
it their stored integers instead, and their documents have no `types`. Such a model still gets
those. These rules are a part of version 4 of the document.
"""

import re
from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Final

import pyarrow as pa
import pyarrow.compute as pc

from compute.features.document import (
    CategoryFeature,
    ClassLabel,
    ColumnType,
    DateFeature,
    Feature,
    FeatureLabel,
    FeaturesDocument,
    NumberFeature,
    NumberLabel,
    TypedColumn,
)
from compute.features.encoding import stamp_features
from compute.features.levels import ListedColumn, levels_of
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import column_key, quoted
from p2p_aios.tables.texts import cell_texts
from p2p_aios.tables.times import (
    UNIT_DIGITS,
    as_steps,
    find_frequency,
    is_counted,
    plain_times,
    value_type,
)
from p2p_aios.types.fairness import SensitiveColumn, columns_of

ColumnUse = Feature | FeatureLabel | SensitiveColumn

INTEGER: Final = re.compile(r"0|-?[1-9][0-9]{0,17}")
_STEPS: Final = re.compile(r"-?[0-9]+(\.[0-9]+)?")
_YEAR_MIN: Final = 1000
"""A smaller number is no year, but counts the years since 1970."""
_CLOCK: Final = re.compile(r"\d\d:\d\d:\d\d(?:\.(\d+))?")
_TIME: Final = r"\d:\d\d"
_ZONED_TIME: Final = r"(?i)\d:\d\d(:\d\d([.,]\d+)?)? ?(z|utc|[-+]\d\d(:?\d\d)?)\s*$"
_LABEL_TYPES: Final = {
    ColumnType.FLOAT: pa.types.is_floating,
    ColumnType.DECIMAL: pa.types.is_decimal,
    ColumnType.DATE: pa.types.is_date,
    ColumnType.TIME: pa.types.is_time,
    ColumnType.TIMESTAMP: pa.types.is_timestamp,
}


def plain_types(table: pa.Table) -> pa.Table:
    """Convert the columns as a new model learns them. `mark_types` tells its document."""
    for place, head in enumerate(table.schema):
        if is_counted(head.type):
            table = table.set_column(place, head.name, plain_times(table.column(place)))
        elif head.type == pa.uuid():
            table = table.set_column(place, head.name, cell_texts(table.column(place)))
    return table


def find_types(document: FeaturesDocument, table: pa.Table) -> dict[str, ColumnType]:
    """Find the types that a document must name, in the table from which it was made."""
    columns = dict(zip(map(column_key, table.column_names), table.columns, strict=True))
    types = {}
    for key, use in list_uses(document).items():
        if (column := columns.get(key)) is None:
            continue
        if is_counted(column.type):
            types[key] = time_type(column.type)
        elif column.type == pa.uuid():
            types[key] = ColumnType.TEXT
        elif isinstance(use, DateFeature) and True in find_zones(column):
            types[key] = ColumnType.ZONED
        elif isinstance(use, ClassLabel):
            types[key] = _label_type(use, value_type(column.type))
    return {key: kind for key, kind in types.items() if kind}


def time_type(kind: pa.DataType) -> ColumnType | None:
    """Tell whether this is a type of durations, of periods, or of times with a zone."""
    kind = value_type(kind)
    if pa.types.is_duration(kind):
        return ColumnType.DURATION
    if pa.types.is_timestamp(kind) and kind.tz:
        return ColumnType.ZONED
    return ColumnType.PERIOD if find_frequency(kind) else None


def mark_types(document: FeaturesDocument, types: Mapping[str, ColumnType]) -> FeaturesDocument:
    """Name the types of its columns in a document. types: by `column_key`, also of others."""
    marks = tuple(
        TypedColumn(use.name, types[key])
        for key, use in list_uses(document).items()
        if key in types and (types[key] != ColumnType.ZONED or isinstance(use, DateFeature))
    )
    return stamp_features(replace(document, types=marks)) if marks else document


def list_uses(document: FeaturesDocument) -> dict[str, ColumnUse]:
    """List what a document does with each column, by its `column_key`."""
    uses: dict[str, ColumnUse] = {}
    for use in (document.label, *document.features, *columns_of(document.fairness)):
        uses.setdefault(column_key(use.name), use)
    return uses


def marked_type(document: FeaturesDocument, name: str) -> ColumnType | None:
    """Tell the type that a document names for a column."""
    named = (own.type for own in document.types or () if column_key(own.name) == column_key(name))
    return next(named, None)


def read_typed(document: FeaturesDocument, name: str, column: pa.ChunkedArray) -> pa.ChunkedArray:
    """Convert a column to the values that the model has learned. name: as the document has it."""
    if not is_read_by_type(kind := value_type(column.type)):
        return column
    if kind == pa.uuid():
        return cell_texts(column)
    use = list_uses(document).get(column_key(name))
    if pa.types.is_time(kind):
        return _spell_clock(use, column) if isinstance(use, ListedColumn) else column
    if marked_type(document, name) in (ColumnType.DURATION, ColumnType.PERIOD):
        return plain_times(column)
    if (frequency := find_frequency(kind)) and not _has_learned_steps(use, frequency[0]):
        return plain_times(column)
    return as_steps(column)


def is_read_by_type(kind: pa.DataType) -> bool:
    """Tell whether `read_typed` may convert a column of this type."""
    return bool(is_counted(kind) or pa.types.is_time(value_type(kind)) or kind == pa.uuid())


def find_zones(column: pa.ChunkedArray) -> set[bool]:
    """Tell whether the times of day in a column have a zone. Texts may be of both kinds."""
    kind = value_type(column.type)
    if column.null_count == len(column):
        return set()
    if pa.types.is_timestamp(kind):
        return {kind.tz is not None}
    if kind not in (pa.string(), pa.large_string(), pa.string_view()):
        return set()
    texts = column.cast(pa.large_string())
    times = texts.filter(pc.match_substring_regex(texts, _TIME))
    return set(pc.match_substring_regex(times, _ZONED_TIME).unique().to_pylist())


def check_type(document: FeaturesDocument, use: ColumnUse, column: pa.ChunkedArray) -> None:
    """Refuse a column in which `doubt_type` finds a fault. Raises Invalid(`cell_unfit`).

    Only the owner of the rows calls this. The workers and validators of a job never do, so that
    those of different releases agree about each row.
    """
    for why in doubt_type(document, use, column):
        raise Invalid("cell_unfit", why, columns=[use.name])


def doubt_type(
    document: FeaturesDocument, use: ColumnUse, column: pa.ChunkedArray
) -> Iterator[str]:
    """Say what a model would misread in a column, which `read_typed` has not converted yet."""
    kind, marked, name = value_type(column.type), marked_type(document, use.name), quoted(use.name)
    if pa.types.is_duration(kind) and marked != ColumnType.DURATION:
        yield (
            f"{name} has durations, but the model has learned bare numbers there, as all models of "
            "AIOS 0.14.0 and earlier have; convert the column to numbers in the unit of the "
            "training, such as seconds by pandas' dt.total_seconds(), or train again"
        )
    zones = find_zones(column) if isinstance(use, DateFeature) else set()
    if marked == ColumnType.ZONED and False in zones:
        yield (
            f"the model has learned times with a zone in {name}, but some of these have none; give "
            "them their zone, as in 2024-03-31T14:30+02:00 or by pandas' dt.tz_localize(ZONE)"
        )
    elif marked != ColumnType.ZONED and True in zones:
        yield (
            f"the times of {name} have a zone, but the model's features name no zone; give the "
            "clock times of the training without one, as by pandas' dt.tz_convert(ZONE) and "
            "dt.tz_localize(None). If AIOS 0.14.0 or earlier has trained it with zones, that is UTC"
        )


def has_booleans(label: ClassLabel) -> bool:
    """Tell whether its classes are spelled as truth values."""
    return sorted(map(str.lower, label.classes)) == ["false", "true"]


def _label_type(label: ClassLabel, kind: pa.DataType) -> ColumnType | None:
    """Integers, truth values and words need none, since the classes show them."""
    are_integers = all(map(INTEGER.fullmatch, label.classes))
    if kind in (pa.string(), pa.large_string(), pa.string_view()):
        return ColumnType.TEXT if are_integers or has_booleans(label) else None
    if are_integers:
        return None
    return next((own for own, is_such in _LABEL_TYPES.items() if is_such(kind)), None)


def _has_learned_steps(use: ColumnUse | None, step: str) -> bool:
    """Whether an earlier release has read the periods from Parquet, and not from a frame."""
    known: tuple[str, ...] = ()
    if isinstance(use, NumberFeature | NumberLabel):
        known = (use.center,)
    elif isinstance(use, CategoryFeature | ClassLabel):
        known = levels_of(use)
    elif isinstance(use, SensitiveColumn):
        known = use.values
    if not known or not all(map(_STEPS.fullmatch, known)):
        return False
    return step != "Y" or max(map(float, known)) < _YEAR_MIN


def _spell_clock(use: ListedColumn, column: pa.ChunkedArray) -> pa.ChunkedArray:
    """Arrow writes a time of day with the decimals of its unit. It gets those of the levels."""
    clock = next(filter(None, map(_CLOCK.fullmatch, levels_of(use))), None)
    if clock is None:
        return column
    texts = column.cast(value_type(column.type)).cast(pa.time64("ns")).cast(pa.string())
    spare = UNIT_DIGITS["ns"] - len(clock[1] or "")
    return pc.replace_substring_regex(texts, rf"\.?0{{{max(0, spare)}}}$", "")
