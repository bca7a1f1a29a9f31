"""Makes a features document from a sample: chooses the kind of each column, and its scaling.

The document is public. So it lists no rare categories, and its scales have two digits. This is no
guarantee of privacy: `summary.revealed` says what is left.
"""

import re
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Final

import numpy as np
import pyarrow as pa

from compute.exact.quantize import Float64s
from compute.features import cells
from compute.features.arrays import fit_array
from compute.features.cells import CellUnfit, class_key, tidy, value_key, words_of
from compute.features.columns import TableColumns
from compute.features.decision import choose_decision
from compute.features.document import (
    COLUMNS_MAX,
    CYCLE_STEPS,
    TEXT_BYTES_MAX,
    VERSION,
    CategoryFeature,
    ClassLabel,
    DateCycle,
    DateFeature,
    DecisionRule,
    Feature,
    FeatureLabel,
    FeaturesDocument,
    NumberFeature,
    NumberLabel,
    TextFeature,
    stamp_features,
)
from compute.features.groups import fit_terms
from compute.features.sample import SampleColumn, ordered, scaling_of
from compute.features.transform import naming_cell
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import column_key
from p2p_aios.types.fairness import FairnessTerms, columns_of

MISSING: Final = ("NA", "N/A", "#N/A", "NaN", "NULL", "?")
CLIP: Final = 8
CATEGORY_ROWS_MIN: Final = 5
LISTED_MAX: Final = 256
"""Largest number of categories of a column that are listed: the most frequent ones."""
CHOSEN_CLASSES_MAX: Final = 1024
CODES_MAX: Final = 20
"""With more distinct values, whole numbers are taken for amounts or identifiers, not for codes."""
BUCKETS_MAX: Final = 1024
STRAY_SHARE: Final = 0.05
"""If fewer values than this are no numbers, they are mistakes in a column of numbers."""
STEP_ROWS_MIN: Final = 50
"""A cycle of a date needs this many rows for each of its steps."""
_IDENTIFIER: Final = re.compile(
    r"(^| )(id|uuid|guid|key|no|nr|number|index|name|email|phone|unnamed [0-9]+)$|^id "
)
_CLASS: Final = re.compile(r"(^| )(class|label|category|type|digit|code|id)$")


class FeatureKind(StrEnum):
    NUMBER = "number"
    CATEGORY = "category"
    DATE = "date"
    TEXT = "text"
    IGNORE = "ignore"


class LearningGoal(StrEnum):
    CLASSIFICATION = "classification"
    REGRESSION = "regression"


@dataclass(frozen=True, slots=True)
class FitChoices:
    """What the user has decided. The sample decides the rest."""

    goal: LearningGoal | None = None
    kinds: Mapping[str, FeatureKind] = field(default_factory=dict)
    """By the name of the column."""
    identifiers: Sequence[str] = ()
    """Columns that are known to identify rows. They are left out, unless they are in `kinds`."""
    missing: Sequence[str] = ()
    """Further values that mean the same as an empty cell, such as -999."""
    category_rows_min: int = CATEGORY_ROWS_MIN
    """A category with fewer rows is not listed, and counts as unknown."""
    keeps_array: bool = False
    """Whether columns without names are the inputs as they are, as a PyTorch module expects."""
    groups: Sequence[str] = ()
    """Sensitive columns, as `fit_terms` takes them. They are inputs only if they are in `kinds`."""
    positive: str | None = None
    threshold: float | str | None = None
    """The probability from which the positive class is predicted."""
    person: str | None = None
    """The column that says whose row it is. It is never an input, and `category_rows_min` then
    counts persons."""

    @property
    def all_missing(self) -> dict[str, str]:
        """The usual values and `missing`, by their `value_key`."""
        return {value_key(text): tidy(text) for text in (*MISSING, *self.missing) if tidy(text)}


@dataclass(frozen=True, slots=True)
class FittedFeatures:
    document: FeaturesDocument
    left_out: dict[str, str]
    """For each column that the model does not get: why not."""


def fit_features(sample: pa.Table, label: str, choices: FitChoices | None = None) -> FittedFeatures:
    """A document with which a model can learn the column `label` from the other ones.

    Raises Invalid: `column_missing`, `column_ambiguous`, `cell_unfit`, `label_unfit`,
    `features_empty`, `features_too_large`, and as `fit_terms`.
    """
    choices = choices or FitChoices()
    if sample.num_columns > COLUMNS_MAX + 1:
        raise Invalid(
            "features_too_large",
            f"the table has {sample.num_columns:,} columns; at most {COLUMNS_MAX:,} and a label "
            "are allowed",
        )
    columns = TableColumns(sample)
    columns.require([label, *choices.kinds])
    kinds = {column_key(name): kind for name, kind in choices.kinds.items()}
    missing = choices.all_missing
    target = fit_label(sample, label, choices.goal, missing)
    terms, decision = fit_decision(sample, target, choices)
    hidden = {column_key(column.name) for column in columns_of(terms)} - kinds.keys()
    inputs = [n for n in sample.column_names if column_key(n) not in {column_key(label), *hidden}]
    is_open = not (kinds or choices.missing or choices.identifiers) and len({*inputs}) == len(
        inputs
    )
    array = fit_array(sample.select(inputs), choices.keeps_array) if is_open else ()
    features = list(array)
    left_out: dict[str, str] = {}
    for place, name in enumerate(sample.column_names, start=1):
        if not column_key(name):
            left_out[f"column {place}"] = "it has no name"
            continue
        column = SampleColumn(tidy(name), columns.require([name])[0], missing)
        if column_key(name) in hidden:
            left_out[column.name] = "it is sensitive"
        if array or name not in inputs:
            continue
        with naming_cell(name):
            kind = kinds.get(column_key(name))
            if kind is None and name in choices.identifiers:
                left_out[column.name] = "an identifier: it is the key of the table"
                continue
            chosen = _fit_column(column, kind, choices.category_rows_min)
        if isinstance(chosen, str):
            left_out[column.name] = chosen
        else:
            features.append(chosen)
    if not features:
        whys = "".join(f"; {name!r}: {why}" for name, why in list(left_out.items())[:5])
        raise Invalid("features_empty", f"no column is left from which a model can learn{whys}")
    document = FeaturesDocument(
        VERSION, target, tuple(features), (*missing.values(),), CLIP, terms, decision
    )
    return FittedFeatures(stamp_features(document), left_out)


def fit_decision(
    sample: pa.Table, label: FeatureLabel, choices: FitChoices
) -> tuple[FairnessTerms | None, DecisionRule | None]:
    """`fairness` and `decision` of a document, with the same positive class.

    Raises Invalid as `fit_terms` and `choose_decision`.
    """
    columns, missing, positive = TableColumns(sample), choices.all_missing, choices.positive
    terms = rows = None
    if choices.groups:
        rows_min = choices.category_rows_min
        terms = fit_terms(columns, choices.groups, label, positive, missing, rows_min)
        if choices.threshold is None and not (positive and isinstance(label, ClassLabel)):
            return terms, None
        positive = terms.positive
    elif choices.threshold is not None and isinstance(label, ClassLabel):
        (column,) = columns.require([label.name])
        rows = SampleColumn(label.name, column, missing).counts(class_key)
    return terms, choose_decision(label, positive, choices.threshold, rows)


def fit_label(
    sample: pa.Table, name: str, goal: LearningGoal | None, missing: Collection[str]
) -> FeatureLabel:
    """missing: `value_key`s. Raises Invalid: `label_unfit`, `cell_unfit`, and as `require`."""
    columns = TableColumns(sample)
    (column,), spelled = columns.require([name]), columns.spelling(name) or name
    with naming_cell(spelled):
        return _fit_label(SampleColumn(tidy(spelled), column, missing), goal)


def _fit_column(sample: SampleColumn, kind: FeatureKind | None, rows_min: int) -> Feature | str:
    """The feature, or why there is none."""
    match kind:
        case FeatureKind.IGNORE:
            return "as you asked"
        case FeatureKind.NUMBER:
            return _fit_number(sample.name, sample.numbers())
        case FeatureKind.DATE:
            return _fit_date(sample.name, sample.seconds())
        case FeatureKind.CATEGORY:
            return _fit_category(sample, sample.counts(), rows_min)
        case FeatureKind.TEXT:
            return _fit_text(sample.name, sample.counts())
    try:
        numbers = sample.numbers()
    except CellUnfit as fault:
        not_number = fault
    else:
        return _why_useless(numbers) or _choose_for_numbers(sample, numbers, rows_min)
    with suppress(CellUnfit):
        seconds = sample.seconds()
        return _why_useless(seconds) or _fit_date(sample.name, seconds)
    try:
        counts = sample.counts()
    except CellUnfit:
        return "its cells are lists, records or bytes"
    _refuse_strays(counts, not_number)
    return _choose_for_texts(sample, counts, rows_min)


def _why_useless(numbers: Float64s) -> str | None:
    present = numbers[~np.isnan(numbers)]
    if not len(present):
        return "it is empty"
    is_constant = len(present) == len(numbers) and present.min() == present.max()
    return "it is constant" if is_constant else None


def _choose_for_numbers(sample: SampleColumn, numbers: Float64s, rows_min: int) -> Feature | str:
    distinct = np.unique(numbers[~np.isnan(numbers)])
    if _are_whole(distinct):
        is_many = len(distinct) > CODES_MAX
        if is_many and (np.diff(numbers) == 1).all():
            return "an identifier: it counts the rows"
        if sample.is_named(_IDENTIFIER):
            if len(distinct) * rows_min > len(numbers):
                return "an identifier, by its name and its many values"
            if sample.is_named(_CLASS):
                return _fit_category(sample, sample.counts(), rows_min)
    return _fit_number(sample.name, numbers)


def _refuse_strays(counts: Counter[str], not_number: CellUnfit) -> None:
    """A typing error must not turn a column of amounts into categories."""
    numeric = [text for text in counts if cells.is_number(text)]
    strays = counts.total() - sum(counts[text] for text in numeric)
    if len(numeric) > CODES_MAX and strays < STRAY_SHARE * counts.total():
        why = "this is no number, unlike the other values; correct it, or use --missing or --kind"
        raise CellUnfit(not_number.row, why)


def _choose_for_texts(sample: SampleColumn, counts: Counter[str], rows_min: int) -> Feature | str:
    rows = counts.total()
    if len(counts) == 1 and rows == len(sample.column):
        return "it is constant"
    category = _fit_category(sample, counts, rows_min)
    if 2 * sum(counts[text] for text in category.categories) >= rows:
        return category
    if sample.is_named(_IDENTIFIER):
        return "an identifier, by its name and its many values"
    if 2 * sum(count for text, count in counts.items() if " " in text) >= rows:
        return _fit_text(sample.name, counts)
    if len(counts) * rows_min <= rows and category.categories:
        return category
    return f"an identifier: most of its values are in fewer than {rows_min} rows"


def _fit_number(name: str, numbers: Float64s) -> NumberFeature:
    return NumberFeature(name, *scaling_of(numbers), bool(np.isnan(numbers).any()))


def _fit_date(name: str, seconds: Float64s) -> DateFeature:
    whole = seconds[~np.isnan(seconds)].astype(np.int64)
    cycles = tuple(
        cycle
        for cycle in DateCycle
        for step_s, steps in [CYCLE_STEPS[cycle]]
        if len(whole) >= STEP_ROWS_MIN * steps
        and np.ptp(whole) >= step_s * steps
        and len(np.unique(whole // step_s % steps)) > 2
    )
    return DateFeature(name, *scaling_of(seconds), len(whole) < len(seconds), cycles)


def _fit_category(sample: SampleColumn, counts: Counter[str], rows_min: int) -> CategoryFeature:
    listed = [
        text
        for text, count in counts.most_common(LISTED_MAX)
        if count >= rows_min and len(text.encode()) <= TEXT_BYTES_MAX
    ]
    return CategoryFeature(sample.name, ordered(listed), counts.total() < len(sample.column))


def _fit_text(name: str, counts: Counter[str]) -> TextFeature:
    words = {word for text in counts for word in words_of(value_key(text))}
    return TextFeature(name, min(BUCKETS_MAX, 4 << len(words).bit_length()))


def _fit_label(sample: SampleColumn, goal: LearningGoal | None) -> FeatureLabel:
    if goal is None:
        with suppress(CellUnfit):
            goal = LearningGoal.REGRESSION if _is_amount(sample) else None
    counts = sample.counts(class_key)
    if len(counts) < 2:
        raise Invalid("label_unfit", f"the label {sample.name!r} needs two different values")
    if goal is LearningGoal.REGRESSION:
        return NumberLabel(sample.name, *scaling_of(sample.numbers()))
    if goal is None:
        try:
            sample.numbers()
        except CellUnfit as not_number:
            _refuse_strays(counts, not_number)
    if len(counts) > CHOSEN_CLASSES_MAX or max(len(c.encode()) for c in counts) > TEXT_BYTES_MAX:
        raise Invalid(
            "label_unfit",
            f"the label {sample.name!r} has {len(counts):,} different values; at most "
            f"{CHOSEN_CLASSES_MAX:,} classes of up to {TEXT_BYTES_MAX} bytes are allowed",
        )
    return ClassLabel(sample.name, ordered(counts))


def _is_amount(sample: SampleColumn) -> bool:
    """Whether numbers measure something. Class numbers are few, and count up from 0 or 1."""
    numbers = sample.numbers()
    distinct = np.unique(numbers[~np.isnan(numbers)])
    if len(distinct) <= 2:
        return False
    if not _are_whole(distinct):
        return True
    is_counting = distinct[0] <= 1 and np.ptp(distinct) == len(distinct) - 1 < CODES_MAX
    is_named = sample.is_named(_CLASS) and len(distinct) * CATEGORY_ROWS_MIN <= len(numbers)
    return not (is_counting or is_named)


def _are_whole(numbers: Float64s) -> bool:
    return bool((np.isfinite(numbers) & (numbers == np.floor(numbers))).all())
