"""Applies the features document of a task to a contributor's table.

The submitter writes the document, and sees whether an update comes. If one odd cell could stop the
training, a list of classes would ask "is there any other name in this column?". And the strength of
the noise shows the number of rows. So each row gives one row, whatever its cells are:

- A cell that is no number or no date counts as missing.
- A row whose label the document does not know becomes blank: zeros, with a random class. Without
  protection it is left out, because such an update hides nothing anyway.
- So does a chat that is malformed, or has no answer.
- A value of a sensitive column that is in no group counts for the rest of this column.
- A row with an empty label is left out. No document has a say in that. For strict work
  (`compute.training.trainer`) it becomes blank, too, and columns of lists, records or bytes count
  as missing. JSON has no types of columns, so its lists and records arrive here as text.

A table is refused if the features would misread its durations or time zones. With protection, only
the types of its columns decide that, so the times in a column of text are merely noted.

A recommendation is never protected. Its rows are those of `compute.features.baskets`.
"""

import secrets
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass, replace
from typing import Final

import numpy as np
import numpy.typing as npt
import pyarrow as pa

from compute.exact.quantize import Float32s
from compute.exact.token_rows import ANSWER, have_flag
from compute.features import cells
from compute.features.api import (
    ChatInputs,
    NotationDoubts,
    ScaledColumn,
    TableColumns,
    chat_columns_of,
    check_types,
    count_unknown,
    find_groups,
    inputs_of,
    naming_cell,
    number_levels,
    transform,
    transform_labelled,
    without_unfit,
)
from compute.features.document import (
    AnswerLabel,
    ClassLabel,
    DateFeature,
    FeaturesDocument,
    VectorFeature,
)
from compute.models.local_data import Labels, LocalData
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import column_key, listed, quoted
from p2p_aios.tables.times import value_type
from p2p_aios.types.fairness import columns_of, group_ranges

UNKNOWN_SHARES: Final = (0.25, 0.75)
"""With a larger share of unknown labels than a random one between these, a table is refused. So one
row hardly changes the chance of a refusal."""

RowMask = npt.NDArray[np.bool_]
LocateCell = Callable[[int, str], str]
"""Names the place of a row and a column for the owner."""


@dataclass(frozen=True, slots=True)
class AppliedRows:
    data: LocalData
    labelled: int
    """Rows of the table whose label is not empty."""
    unknown: int
    """Those of them whose label the document does not know."""
    notes: tuple[str, ...]
    """For the owner alone: what did not fit."""


def choose_columns(names: Sequence[str], label: str, document: FeaturesDocument) -> list[str]:
    """The columns of `document.column_names`, in this order, as `names` spells them.

    label: the only column that may be predicted; empty for any. Chats have the columns of
    their form.

    Raises Invalid: `label_not_allowed`, `features_differ`, `column_missing`, `column_ambiguous`.
    """
    if any(isinstance(feature, VectorFeature) for feature in document.features):
        raise Invalid("features_differ", "the task takes columns by their order, not by name")
    if chats := chat_columns_of(document):
        return chats.choose(names, label)
    header = pa.table({name: [name] for name in names})
    chosen = [
        str(column[0]) for column in TableColumns(header, document).require(document.column_names)
    ]
    if label and chosen[0] != label:
        raise Invalid(
            "label_not_allowed",
            f"the task predicts {quoted(chosen[0])}, but --label allows only {quoted(label)}",
        )
    return chosen


def apply_features(
    document: FeaturesDocument,
    table: pa.Table,
    locate: LocateCell,
    *,
    is_protected: bool,
    is_strict: bool = False,
    inputs: Float32s | None = None,
) -> AppliedRows:
    """table: the columns of `choose_columns`. inputs: for each of its rows, if they are at hand.

    is_strict: only if it is protected.

    Raises Invalid(`cell_unfit`) for a column of lists, records or bytes, and as `check_types`.
    """
    if isinstance(kind := inputs_of(document), ChatInputs):
        return _apply_chats(kind, table, locate, is_protected, is_strict)
    table = table.rename_columns(document.column_names)
    if not kind.is_by_row:
        return _apply_baskets(document, table)
    check_types(document, _sample_time_types(table) if is_protected else table, with_label=True)
    columns = TableColumns(table, document)
    notes = [*columns.doubt_types(document)]
    table = pa.table(columns.require(table.column_names), table.column_names)
    if is_strict:
        table = _without_odd_columns(table, kind.codes, notes)
    with naming_cell(document.label.name):
        is_labelled = ~_find_empty(table.column(0), () if is_protected else document.missing)
    (doubts := NotationDoubts(document)).add(table)
    notes += doubts.describe()
    table = _without_odd_cells(document, table, locate, notes)
    is_known = _find_known(document, table.column(0))
    if len(unknown := np.flatnonzero(is_labelled & ~is_known)):
        outcome = "count as blank" if is_protected else "are left out"
        place = locate(int(unknown[0]), document.label.name)
        notes.append(f"{place}: the task does not know this label; such rows {outcome}")
    is_kept = (is_labelled if is_protected else is_known) | is_strict
    kept, is_blank = table.filter(is_kept), ~is_known[is_kept]
    x = transform(document, kept) if inputs is None else inputs[is_kept]
    x[is_blank] = 0
    notes += kind.describe_cut(x)
    for name, count in count_unknown(document, kept).items():
        if count > UNKNOWN_SHARES[0] * len(x):
            notes.append(f"many values of {quoted(name)} are none of the task's categories")
    data = LocalData(x, _labels(document, kept, is_blank), find_groups(document, kept))
    sensitive = columns_of(document.fairness)
    for column, own in zip(sensitive, group_ranges(sensitive), strict=True):
        if np.count_nonzero(data.groups == own[-1]) > UNKNOWN_SHARES[0] * len(x):
            notes.append(
                f"many values of {quoted(column.name)} are in none of the task's groups, "
                f"{listed(column.titles[:-1])}; mitigation does little for such rows"
            )
    return AppliedRows(data, int(is_labelled.sum()), len(unknown), tuple(notes))


def check_labels(document: FeaturesDocument, labelled: int, unknown: int) -> None:
    """Raises Invalid(`label_unfit`) if many labels are unknown, or all are empty."""
    label = document.label
    if unknown >= labelled * secrets.SystemRandom().uniform(*UNKNOWN_SHARES):
        wanted = (
            f"none of {listed(label.classes)}" if isinstance(label, ClassLabel) else "no number"
        )
        wanted = "no chats with an answer" if isinstance(label, AnswerLabel) else wanted
        raise Invalid(
            "label_unfit",
            f"{labelled:,} rows have a value in {quoted(label.name)}, and {unknown:,} of these "
            f"values are {wanted}",
        )


def _apply_chats(
    chats: ChatInputs, table: pa.Table, locate: LocateCell, is_protected: bool, is_strict: bool
) -> AppliedRows:
    rows, name = chats.cells_of(table), table.column_names[0]
    x = np.zeros((len(rows), chats.document.width), np.float32)
    outcome = "count as blank" if is_protected else "are left out"
    faults = list(chats.fill_chats(x, rows))[:1]
    notes = [f"{locate(f.row, name)}: {f.why}; such rows {outcome}" for f in faults]
    is_labelled = np.array([row is not None for row in rows], np.bool_)
    is_known = have_flag(x, ANSWER)
    x = x[(is_labelled if is_protected else is_known) | is_strict]
    counts = int(is_labelled.sum()), int((is_labelled & ~is_known).sum())
    data = LocalData(x, np.zeros(len(x), np.int64))
    return AppliedRows(
        data, *counts, (*notes, *chats.describe_cut(x), *chats.describe_changes(table))
    )


def _apply_baskets(document: FeaturesDocument, table: pa.Table) -> AppliedRows:
    """Most items may be too rare for the document, so they do not count as unknown labels."""
    rows = transform_labelled(document, table)
    left_out = f"{inputs_of(document).unlabelled} are left out: {rows.unlabelled:,}"
    return AppliedRows(
        LocalData(rows.x, rows.y), len(rows.y), 0, (left_out,) if rows.unlabelled else ()
    )


def _labels(document: FeaturesDocument, table: pa.Table, is_blank: RowMask) -> Labels:
    y: Labels = np.zeros(len(is_blank), np.float32)
    if isinstance(document.label, ClassLabel):
        random = np.random.default_rng(secrets.randbits(128))
        y = random.integers(len(document.label.classes), size=len(is_blank))
    if not is_blank.all():
        known = table.select([0]).filter(~is_blank)
        y[~is_blank] = transform_labelled(replace(document, features=(), fairness=None), known).y
    return y


def _find_empty(column: pa.ChunkedArray, missing: Collection[str]) -> RowMask:
    empty = {"", *map(cells.value_key, missing)}
    if _holds_numbers(column):
        return np.isnan(cells.read_numbers(column, empty))
    return _find(column, lambda text: cells.value_key(text) in empty)


def _find_known(document: FeaturesDocument, labels: pa.ChunkedArray) -> RowMask:
    if isinstance(document.label, ClassLabel):
        with naming_cell(document.label.name):
            return number_levels(document.label, labels, ()) >= 0
    return ~np.isnan(cells.read_numbers(labels, {*map(cells.value_key, document.missing)}))


def _sample_time_types(table: pa.Table) -> pa.Table:
    """Make a row with the table's types of durations and timestamps, but none of its cells."""
    kinds = {head.name: value_type(head.type) for head in table.schema}
    return pa.table(
        {
            name: pa.array([0], kind)
            for name, kind in kinds.items()
            if pa.types.is_duration(kind) or pa.types.is_timestamp(kind)
        }
    )


def _without_odd_columns(table: pa.Table, codes: Collection[str], notes: list[str]) -> pa.Table:
    """By their type alone: whether they can be read as text may depend on one cell."""
    for place, column in enumerate(table.schema):
        if pa.types.is_nested(column.type) or "binary" in str(column.type):
            odd = "lists, records or bytes"
        elif pa.types.is_floating(column.type) and column_key(column.name) in codes:
            odd = "floats in place of codes such as 1.10"
        else:
            continue
        notes.append(f"{quoted(column.name)} has {odd}; they count as missing")
        table = table.set_column(place, column.name, pa.nulls(len(table), pa.string()))
    return table


def _without_odd_cells(
    document: FeaturesDocument, table: pa.Table, locate: LocateCell, notes: list[str]
) -> pa.Table:
    """The table with nulls for the cells that `transform` would refuse."""
    missing = {*map(cells.value_key, document.missing)}
    for place, use in enumerate((document.label, *document.features)):
        column, is_date = table.column(place), isinstance(use, DateFeature)
        if not isinstance(use, ScaledColumn) or (not is_date and _holds_numbers(column)):
            continue
        with naming_cell(use.name):
            column, odd = without_unfit(use, column, missing)
        if odd is not None:
            notes.append(f"{locate(odd.row, use.name)}: {odd.why}; such cells count as missing")
        table = table.set_column(place, use.name, column)
    return table


def _find(column: pa.ChunkedArray, test: Callable[[str], bool]) -> RowMask:
    return cells.map_cells(column, test).astype(np.bool_)


def _holds_numbers(column: pa.ChunkedArray) -> bool:
    return bool(pa.types.is_integer(column.type) or pa.types.is_floating(column.type))
