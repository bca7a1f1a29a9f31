"""Refuses classes and categories that differ in a table, but that a model would take for one.

The models that studies train know a number by its value, and a word without its case. That is
right for 1 and 1.0, or for a stray `yes` beside `Yes`, but not for 1.1 and 1.10, or AA and Aa.
"""

import re
from collections import Counter, defaultdict
from contextlib import suppress
from typing import Final

import numpy as np
import pyarrow as pa

from compute.features.api import MISSING_KEYS, ColumnSummary
from compute.features.cells import (
    CellUnfit,
    class_key,
    is_number,
    literal_key,
    read_texts,
    value_key,
)
from compute.studies.algorithm import Asking, StudyFacts
from compute.studies.quality.zeros import compare_zeros
from compute.studies.spelling import level_key
from compute.studies.training.counting import RowScope, SiteTable
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import column_key, quoted

FREQUENT_ROWS: Final = 10
"""A spelling of a word is no slip if it has so many rows, and a tenth of those of the word."""
_ANSWERS: Final = ("yes", "no", "true", "false")
_IDLE: Final = re.compile(r"^[-+]|\.0?$")
"""Programs write 1.0 for 1, and some files end their rows with a full stop."""


def check_twins(
    values: ColumnSummary, is_label: bool, scope: RowScope, study: StudyFacts
) -> Asking[None]:
    """values: the frequent ones of all sites. Raises as `refuse_twins` and `compare_zeros`."""
    if study.version <= 4:
        return
    name, spellings = values.name, values.spellings()
    if column_key(name) in study.respelled:
        raise refuse_twins(name, is_label)
    # The search for values has merged the spellings of numbers, but not those of words.
    is_doubtful = len({*map(class_key, spellings)}) < len(spellings) or any(
        map(is_number, spellings)
    )
    if is_doubtful and study.sites_with(name, "text"):
        least = max(FREQUENT_ROWS, study.rules.cell_min)
        (sites,) = yield from scope.count(1, _flag_twins, name, is_label, least)
        if sites:
            raise refuse_twins(name, is_label)
    yield from compare_zeros(name, spellings, "rename one with --recode", study)


def has_twins(cells: pa.ChunkedArray, is_label: bool, least: int = FREQUENT_ROWS) -> bool:
    """Tell whether a model would merge values that one table keeps apart.

    Words that differ in case are two classes if both are frequent. Among the inputs, where little
    is lost by merging, that holds only for genotypes.
    """
    spellings = defaultdict[str, Counter[str]](Counter)
    with suppress(CellUnfit):
        distinct = read_texts(cells)
        for text, rows in zip(distinct.texts, np.bincount(distinct.indices).tolist(), strict=False):
            if value_key(text) in MISSING_KEYS:
                continue
            spelling = _IDLE.sub("", literal_key(text))
            spellings[class_key(text)][spelling if is_label else level_key(spelling)] += rows
    for key, counts in spellings.items():
        if len(counts) > 1 and key not in _ANSWERS:
            _, (_, second) = counts.most_common(2)
            if is_number(key) or second >= max(least, counts.total() / 10):
                return True
    return False


def refuse_twins(name: str, is_label: bool) -> Invalid:
    """Make Invalid: `label_unfit`, or for an input `study_column_unfit`."""
    return Invalid(
        "label_unfit" if is_label else "study_column_unfit",
        f"column {quoted(name)} has values such as 1.1 and 1.10, or AA and Aa, which the model "
        "would take for one; let the sites give them other names with --recode, as in "
        "COLUMN:1.10=1.10b, or the same name if they mean the same",
    )


def _flag_twins(site: SiteTable, name: str, is_label: bool, least: int) -> list[bool]:
    return [has_twins(site.column(name), is_label, least)]
