"""The warnings about the rows of a training, for every way to train.

Jobs, learning tasks and adaptations have their rows at hand, and call `doubt_table`. A study has
only totals, and gives them to the single rules. Its sites sign the sentences, so a change of a rule
or of a word here needs a new version of the trainings.

Model cards show these sentences. So they name no file, and no value that the features do not list.
"""

import math
import re
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from typing import Final

import numpy as np
import pyarrow as pa

from compute.exact.quantize import quantize
from compute.features.api import (
    CODES_MAX,
    VALUE_MAX,
    TableColumns,
    code_table,
    inputs_of,
    names_amount,
    read_labels,
    scale_numbers,
)
from compute.features.cells import read_texts, value_key
from compute.features.document import (
    CategoryFeature,
    ClassLabel,
    DateFeature,
    FeaturesDocument,
    NumberFeature,
    NumberLabel,
    outputs_of,
)
from compute.studies.descriptive.levels import has_fractions, word_fractions
from compute.studies.result import ResultTable, in_quotes, list_names
from compute.studies.training.leaks import find_leaks
from p2p_aios.errors import Invalid

PERSONS_PARTED: Final = (
    "A person's rows can be both learned and held back, which makes the scores too good."
)
EQUAL_ROWS: Final = "If equal rows are copies of one case, the scores are too good."
NO_BETTER: Final = "On the held-back rows, the model is not clearly better than a constant."
CLASS_ROWS_FEW: Final = 10
TESTED_FEW: Final = 100
_SERIALS: Final = 32_874, 51_136
"""The days of spreadsheets from 1990 to 2040."""
_NUMBERED_CLASSES_MAX: Final = 1024
_CLEAR_RATIO: Final = 20
"""A model that knows nothing makes new rows so much likelier in at most one of so many cases."""
_JUDGED_CELLS: Final = 1 << 22
_PUNCTUATION: Final = re.compile(r"(?<=[a-z])[ ._'-]+(?=[a-z])|[ .,;:!]+$")
"""Signs, and marks beside digits, have a meaning: A+ and A-, or 1.5 and 15."""


def doubt_table(features: FeaturesDocument, table: pa.Table, has_goal: bool) -> list[str]:
    """Apply all rules to rows that are here. has_goal: whether the user has given --goal."""
    doubts, label = doubt_inputs(features, table), features.label
    if not (isinstance(label, ClassLabel | NumberLabel) and inputs_of(features).is_by_row):
        return doubts
    with suppress(Invalid):  # Preparing the rows reports it, with its line.
        (cells,) = TableColumns(table, features).require([label.name])
        labels, is_labelled = read_labels(label, cells, features.missing)
        labels = labels[is_labelled]
        if isinstance(label, ClassLabel):
            counts = np.bincount(labels.astype(np.int64), minlength=len(label.classes))
            doubts += doubt_classes(label, dict(zip(label.classes, counts.tolist(), strict=True)))
        elif not has_goal and len(labels) and (labels == np.floor(labels)).all():
            doubts += doubt_amount(label, labels.min(), labels.max(), len(np.unique(labels)))
    return doubts


def doubt_inputs(features: FeaturesDocument, table: pa.Table) -> list[str]:
    """Apply the rules for which a part of the rows is enough."""
    doubts, columns = [*doubt_features(features)], TableColumns(table, features)
    with suppress(Invalid):  # as above
        doubts += inputs_of(features).describe_changes(table) + _doubt_leaks(features, table)
        for feature in features.features:
            if isinstance(feature, CategoryFeature):
                cells = read_texts(*columns.require([feature.name]))
                doubts += doubt_spellings(feature.name, feature.categories, cells.texts)
    return [*dict.fromkeys(doubts)]


def doubt_features(features: FeaturesDocument) -> Iterator[str]:
    """Apply the rules that need no rows, and so disclose no more than the model does."""
    for feature in features.features:
        if isinstance(feature, CategoryFeature):
            yield from doubt_spellings(feature.name, feature.categories)
        elif isinstance(feature, NumberFeature) and _has_serials(feature):
            yield (
                f"Column {in_quotes(feature.name)} may have date serials, such as 43831 for "
                "2020-01-01. They are learned as plain numbers, so the model would refuse real "
                "dates. If so, format the column as dates in the spreadsheet."
            )


def doubt_fractions(*uses: object) -> Iterator[str]:
    """Warn of classes and categories that a study may have merged without seeing it."""
    for use in uses:
        if isinstance(use, ClassLabel | CategoryFeature) and not use.is_literal:
            names = use.classes if isinstance(use, ClassLabel) else use.categories
            if has_fractions(names):
                yield word_fractions(use.name, "rename them with --recode")


def doubt_spellings(
    column: str, listed: Collection[str], cells: Iterable[str] = ()
) -> Iterator[str]:
    """Warn of the listed values that also occur with other punctuation, as `Oslo.` for `Oslo`."""
    keys = {*map(value_key, (*listed, *cells))}
    spellings = Counter(_PUNCTUATION.sub("", key) for key in keys)
    del spellings[""]
    if varied := [text for text in listed if spellings[_PUNCTUATION.sub("", value_key(text))] > 1]:
        yield (
            f"Column {in_quotes(column)} also has {list_names(varied)} with other punctuation or "
            "blanks. Each spelling counts as another value, so correct those that mean the same."
        )


def doubt_classes(label: ClassLabel, rows: Mapping[str, int]) -> Iterator[str]:
    """Warn of rare and of nearly equal classes. rows: of each class."""
    yield from doubt_spellings(label.name, label.classes)
    if rare := [name for name, count in rows.items() if count < CLASS_ROWS_FEW]:
        yield (
            f"The label {in_quotes(label.name)} has fewer than {CLASS_ROWS_FEW} rows of "
            f"{list_names(rare)}. So rare a class is hardly learned, and the scores say little "
            "about it."
        )


def doubt_amount(label: NumberLabel, low: float, high: float, distinct: int) -> Iterator[str]:
    """Warn if the whole numbers of a regression may be classes. Counts would have a thin tail."""
    span = high - low
    is_numbered = low in (0, 1) and CODES_MAX <= span < _NUMBERED_CLASSES_MAX
    is_even = 4 * distinct >= 3 * span and 5 * float(label.scale) >= span
    if is_numbered and is_even and not names_amount(label.name):
        yield (
            f"The label {in_quotes(label.name)} is learned as an amount, but its numbers count up "
            "as those of classes do. Say --goal classification or --goal regression."
        )


def doubt_copies(repeated: int, tested: int) -> Iterator[str]:
    """Warn if more than a tenth of the test rows equal a row that is learned."""
    if 10 * repeated > tested:
        yield f"{repeated:,} of {tested:,} test rows equal a row of the training. {EQUAL_ROWS}"


def doubt_tested(count: int, unit: str = "row") -> Iterator[str]:
    """Warn of scores that rest on few rows or persons, where no interval shows it."""
    if count < TESTED_FEW:
        units = unit if count == 1 else f"{unit}s"
        yield f"With only {count} test {units}, the scores are very uncertain."


def doubt_loss(loss: float, constant: float, rows: int, has_classes: bool) -> Iterator[str]:
    """Warn unless the likelihood ratio of the held-back rows clearly favours the model.

    loss, constant: the mean log loss or squared error of the model, and of the best constant.
    """
    margin = math.log(_CLEAR_RATIO) / rows
    if loss >= (constant - margin if has_classes else constant * math.exp(-2 * margin)):
        yield NO_BETTER


def is_no_better(metrics: ResultTable) -> bool:
    """Whether the interval of a study's AUC or R² reaches down to that of a constant."""
    return any(
        name in ("auc", "r2") and low is not None and float(low) <= float(chance or 0)
        for name, _, low, _, chance in metrics.rows
    )


def say_repeats(column: str, is_kept_together: bool) -> str:
    """Tell of an identifier that repeats, and which the user has not named."""
    kept = "So the rows of each of its values are either all learned or all held back."
    outcome = kept if is_kept_together else PERSONS_PARTED
    return f"The identifier {in_quotes(column)} repeats. {outcome}"


def say_leak(column: str, label: str) -> str:
    return (
        f"Column {in_quotes(column)} alone nearly gives away the label {in_quotes(label)}, by its "
        "value or by whether it is missing. If it is not known at the time of a prediction, the "
        "scores are too good: leave it out with --ignore."
    )


def _has_serials(feature: NumberFeature) -> bool:
    center, reach = float(feature.center), 2 * float(feature.scale)
    is_recent = _SERIALS[0] < center - reach and center + reach < _SERIALS[1]
    return is_recent and not (feature.notation or names_amount(feature.name))


def _doubt_leaks(features: FeaturesDocument, table: pa.Table) -> list[str]:
    """Judge the columns as a study does, on rows at equal distances."""
    kinds, label = NumberFeature | CategoryFeature | DateFeature, features.label
    if not (coded := tuple(own for own in features.features if isinstance(own, kinds))):
        return []
    (cells,) = TableColumns(table, features).require([label.name])
    labels, is_labelled = read_labels(label, cells, features.missing)
    if isinstance(label, NumberLabel):
        labels = quantize(scale_numbers(labels, label, VALUE_MAX))
    if not len(places := np.flatnonzero(is_labelled)):
        return []
    places = places[:: 1 + len(places) * len(coded) * outputs_of(features)[0] // _JUDGED_CELLS]
    judged = replace(features, features=coded)
    codes = code_table(judged, table.take(places))
    leaks = find_leaks(judged, codes, labels[places].astype(np.int64))
    return [say_leak(name, label.name) for name in leaks]
