"""Turns a table in the contributor's own file into rows for training."""

from dataclasses import replace
from pathlib import Path

import numpy as np

from compute.contributor.data.origin import tell_features
from compute.contributor.data.row_memory import check_size
from compute.contributor.data.tables import TableUse, number_classes
from compute.models.local_data import FEATURE_MAX, LocalData
from p2p_aios.errors import Invalid
from p2p_aios.tables.faults import as_argument
from p2p_aios.tables.names import listed
from p2p_aios.tables.options import TableOptions
from p2p_aios.tables.reader import LoadedTable, load_table


def load_file(path: Path, use: TableUse, options: TableOptions) -> tuple[LoadedTable, list[str]]:
    """The table, and the columns that may be features.

    Raises Invalid(`data_malformed`), and as `load_table`.
    """
    # What is left out cannot be ambiguous, and a class such as `true` is compared as it is written.
    is_worded = use.label and not all(name.lstrip("-").isdigit() for name in use.classes)
    text = (*options.text, *use.left_out, *([use.label] if is_worded else []))
    loaded = load_table(path, replace(options, text=text, sheet=use.table or options.sheet))
    others = {*loaded.find(*filter(None, (use.label, *use.left_out))), *loaded.key}
    features = [name for name in loaded.table.column_names if name not in others]
    if not features:
        raise _unfit(path, "it has no columns besides the label")
    if not loaded.table.num_rows:
        raise _unfit(path, "it has no rows")
    return loaded, features


def plain_rows(
    loaded: LoadedTable, features: list[str], use: TableUse, bytes_max: int
) -> LocalData:
    """The numbers as they are. Raises Invalid: `data_malformed`, `data_too_large`."""
    if not use.label:
        why = f"name the column with the classes with --label: one of {listed(features)}"
        raise _unfit(loaded.path, why)
    check_size(loaded.table.num_rows, len(features), bytes_max)
    x = np.zeros((loaded.table.num_rows, len(features)), np.float32)
    for place, name in enumerate(features):
        advice = f"correct it, or leave the column out with --leave-out {as_argument(name)}"
        try:
            numbers = loaded.numbers(name)
        except Invalid as fault:
            convert = "Features make them from categories, dates and texts"
            raise _unfit(fault.message, f"a model needs numbers. {convert}. Or {advice}") from None
        if len(unfit := np.flatnonzero(~(np.abs(numbers) <= FEATURE_MAX))):
            why = "is missing" if np.isnan(numbers[unfit[0]]) else "is too large"
            raise _unfit(loaded.where(int(unfit[0]), name), f"the value {why}: {advice}")
        x[:, place] = numbers
    (label,) = loaded.find(use.label)
    y = number_classes(loaded.table[label], use, lambda row: loaded.where(row, label))
    data = LocalData(x, y)
    tell_features(data, features)
    return data


def _unfit(where: object, why: str) -> Invalid:
    return Invalid("data_malformed", f"{where}: {why}")
