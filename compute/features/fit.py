"""Makes a features document from a sample: chooses the kind of each column, and its scaling.

The document is public. So it lists no rare categories, and its scales have two digits. This is no
guarantee of privacy: `summary.revealed` says what is left.
"""

import re
from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Final

import numpy as np
import pyarrow as pa

from compute.exact.quantize import Float64s, Int64s
from compute.features import cells
from compute.features.arrays import fit_array
from compute.features.baskets import number_users
from compute.features.cells import CellUnfit, class_key, tidy, value_key, words_of
from compute.features.columns import TableColumns
from compute.features.decision import choose_decision
from compute.features.document import (
    COLUMNS_MAX,
    CYCLE_STEPS,
    TEXT_BYTES_MAX,
    VERSION,
    AmountNotation,
    CategoryFeature,
    ClassLabel,
    DateCycle,
    DateFeature,
    DateNotation,
    DecisionRule,
    Feature,
    FeatureLabel,
    FeaturesDocument,
    NumberFeature,
    NumberLabel,
    TextFeature,
    VectorFeature,
    stamp_features,
)
from compute.features.groups import fit_terms
from compute.features.identifiers import find_traits, identify, is_code
from compute.features.notation_fit import are_compact_dates, fit_amounts, fit_moments, share_written
from compute.features.sample import CATEGORY_ROWS_MIN as CATEGORY_ROWS_MIN
from compute.features.sample import (
    CODES_MAX,
    STRAY_SHARE,
    SampleColumn,
    are_whole,
    ordered,
    scaling_of,
)
from compute.features.sample import MISSING as MISSING
from compute.features.summary import describe_notation
from compute.features.transform import naming_cell
from p2p_aios.errors import Invalid
from p2p_aios.tables.faults import as_argument
from p2p_aios.tables.habits import habit_of
from p2p_aios.tables.names import column_key, quoted
from p2p_aios.types.fairness import FairnessTerms, columns_of

CLIP: Final = 8
LISTED_MAX: Final = 256
"""Largest number of categories of a column that are listed: the most frequent ones."""
CHOSEN_CLASSES_MAX: Final = 1024
BUCKETS_MAX: Final = 1024
STEP_ROWS_MIN: Final = 50
"""A cycle of a date needs this many rows for each of its steps."""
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
    notes: tuple[str, ...] = ()
    """For the user: how unusual cells are read, and which categories are lost."""


def fit_features(sample: pa.Table, label: str, choices: FitChoices | None = None) -> FittedFeatures:
    """A document with which a model can learn the column `label` from the other ones.

    Raises Invalid: `column_missing`, `column_ambiguous`, `cell_unfit`, `label_unfit`,
    `features_empty`, `features_too_large`, and as `fit_decision`.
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
    sensitive = {column_key(column.name) for column in columns_of(terms)} - kinds.keys()
    hidden = dict.fromkeys(sensitive, "it is sensitive")
    if choices.person:
        hidden[column_key(choices.person)] = "it names the person"
    inputs = [n for n in sample.column_names if column_key(n) not in {column_key(label), *hidden}]
    array = _fit_as_array(sample, inputs, choices)
    persons, traits = _number_persons(columns, choices), find_traits(sample, missing)
    features = list(array)
    left_out: dict[str, str] = {}
    notes = [*_note_notation(target)]
    for place, name in enumerate(sample.column_names):
        if not (key := column_key(name)):
            left_out[f"column {place + 1}"] = "it has no name"
            continue
        habit = habit_of(sample.field(place))
        column = SampleColumn(tidy(name), columns.require([name])[0], missing, habit, persons)
        if key in hidden:
            left_out[column.name] = hidden[key]
        if array or name not in inputs:
            continue
        with naming_cell(name):
            why = None if key in kinds else _why_identifier(name, column, traits, choices)
            chosen = why or _fit_column(column, kinds.get(key), choices.category_rows_min)
        if isinstance(chosen, str):
            left_out[column.name] = chosen
        else:
            features.append(chosen)
            notes += (*_note_notation(chosen), *_note_unlisted(column, chosen))
    if not features:
        whys = "".join(f"; {name!r}: {why}" for name, why in list(left_out.items())[:5])
        raise Invalid("features_empty", f"no column is left from which a model can learn{whys}")
    document = FeaturesDocument(
        VERSION, target, tuple(features), (*missing.values(),), CLIP, terms, decision
    )
    return FittedFeatures(stamp_features(document), left_out, tuple(notes))


def fit_decision(
    sample: pa.Table, label: FeatureLabel, choices: FitChoices
) -> tuple[FairnessTerms | None, DecisionRule | None]:
    """`fairness` and `decision` of a document, with the same positive class.

    Raises Invalid: `wish_malformed`, and as `fit_terms` and `choose_decision`.
    """
    columns, missing, positive = TableColumns(sample), choices.all_missing, choices.positive
    terms = rows = None
    if choices.groups:
        rows_min, persons = choices.category_rows_min, _number_persons(columns, choices)
        terms = fit_terms(
            columns, choices.groups, label, positive, missing, rows_min, persons=persons
        )
    used = [name for name, kind in choices.kinds.items() if kind != FeatureKind.IGNORE]
    used += [column.name for column in (label, *columns_of(terms))]
    if choices.person and column_key(choices.person) in map(column_key, used):
        why = "stays private, so it cannot be named with --label, --group or --kind"
        raise Invalid("wish_malformed", f"--person {quoted(choices.person)} {why}")
    if terms is not None:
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
        habit = habit_of(sample.field(spelled))
        return _fit_label(SampleColumn(tidy(spelled), column, missing, habit), goal)


def _fit_as_array(sample: pa.Table, inputs: list[str], choices: FitChoices) -> Sequence[Feature]:
    if choices.kinds or choices.missing or choices.identifiers or len({*inputs}) < len(inputs):
        return ()
    array = fit_array(sample.select(inputs), choices.keeps_array)
    if choices.person and array and isinstance(array[0], VectorFeature):
        # A vector takes all columns of a table, and so that of the person.
        return [NumberFeature(name, "0", "1", False) for name in inputs]
    return array


def _number_persons(columns: TableColumns, choices: FitChoices) -> Int64s | None:
    if not choices.person:
        return None
    with naming_cell(choices.person):
        (column,) = columns.require([choices.person])
        return number_users(cells.read_texts(column), choices.all_missing)


def _why_identifier(
    name: str, sample: SampleColumn, traits: Sequence[Int64s], choices: FitChoices
) -> str | None:
    if name in choices.identifiers:
        return "an identifier: it is the key of the table"
    if (identifier := identify(sample, traits, choices.category_rows_min)) is None:
        return None
    if choices.person or not identifier.repeats:
        return identifier.why
    return (
        f"{identifier.why}; it repeats, so if it names a person, say --person {as_argument(name)}"
    )


def _note_notation(column: Feature | FeatureLabel) -> Iterator[str]:
    if words := describe_notation(column):
        yield f"notation: {quoted(column.name)} has {words} (--kind)"


def _note_unlisted(sample: SampleColumn, feature: Feature) -> Iterator[str]:
    if not isinstance(feature, CategoryFeature):
        return
    counts, kept = sample.counts(), len(feature.categories)
    lost = counts.total() - sum(counts[text] for text in feature.categories)
    if lost > (0 if kept == LISTED_MAX else STRAY_SHARE * counts.total()):
        why = "which is the limit" if kept == LISTED_MAX else "as the others are too rare"
        yield (
            f"categories: {quoted(feature.name)} keeps {kept} of its {len(counts):,} values, "
            f"{why}; {lost:,} of {counts.total():,} rows count as unknown"
        )


def _fit_column(sample: SampleColumn, kind: FeatureKind | None, rows_min: int) -> Feature | str:
    """The feature, or why there is none."""
    match kind:
        case FeatureKind.IGNORE:
            return "as you asked"
        case FeatureKind.NUMBER:
            return _fit_number(sample)
        case FeatureKind.DATE:
            return _fit_date(sample)
        case FeatureKind.CATEGORY:
            return _fit_category(sample, rows_min)
        case FeatureKind.TEXT:
            return _fit_text(sample.name, sample.counts())
    try:
        numbers = sample.numbers()
    except CellUnfit:
        pass
    else:
        return _why_useless(numbers) or _choose_for_numbers(sample, numbers, rows_min)
    with suppress(CellUnfit):
        return _why_useless(sample.seconds()) or _fit_date(sample)
    try:
        counts = sample.counts()
    except CellUnfit:
        return "its cells are lists, records or bytes"
    return _choose_for_texts(sample, counts, rows_min)


def _why_useless(numbers: Float64s) -> str | None:
    present = numbers[~np.isnan(numbers)]
    if not len(present):
        return "it is empty"
    is_constant = len(present) == len(numbers) and present.min() == present.max()
    return "it is constant" if is_constant else None


def _choose_for_numbers(sample: SampleColumn, numbers: Float64s, rows_min: int) -> Feature | str:
    distinct = np.unique(numbers[~np.isnan(numbers)])
    if is_code(sample) and are_whole(distinct):
        category = _fit_category(sample, rows_min)
        return category if category.categories else _why_rare(sample, rows_min)
    with _refusing_strays():
        return _fit_date(sample) if are_compact_dates(distinct) else _fit_number(sample)


@contextmanager
def _refusing_strays() -> Iterator[None]:
    """A typing error must not turn a column of amounts into categories."""
    try:
        yield
    except CellUnfit as fault:
        if fault.why.startswith("this is no "):
            fault.why += ", unlike the other values; correct it, or use --missing or --kind"
        raise


def _choose_for_texts(sample: SampleColumn, counts: Counter[str], rows_min: int) -> Feature | str:
    rows = counts.total()
    if len(counts) == 1 and rows == len(sample.column):
        return "it is constant"
    category = _fit_category(sample, rows_min)
    is_covered = 2 * sum(counts[text] for text in category.categories) >= rows
    # A few values such as <50 and >50 are bands.
    if (is_covered and len(counts) <= CODES_MAX) or (is_code(sample) and category.categories):
        return category
    amounts, dates = (share_written(kind, counts) for kind in (AmountNotation(), DateNotation()))
    if max(amounts, dates) > 1 - STRAY_SHARE and not is_code(sample):
        with _refusing_strays():
            return _fit_date(sample) if dates > 1 - STRAY_SHARE else _fit_number(sample)
    if is_covered:
        return category
    if max(amounts, dates) > 0.5:
        what = "numbers" if amounts > dates else "dates"
        return f"it mixes {what} with other values; if these mean a gap, name them with --missing"
    if 2 * sum(count for text, count in counts.items() if " " in text) >= rows:
        return _fit_text(sample.name, counts)
    return category if category.categories else _why_rare(sample, rows_min)


def _why_rare(sample: SampleColumn, rows_min: int) -> str:
    return f"none of its values has {rows_min} {'rows' if sample.persons is None else 'persons'}"


def _fit_number(sample: SampleColumn) -> NumberFeature:
    numbers, notation = fit_amounts(sample)
    return NumberFeature(sample.name, *scaling_of(numbers), bool(np.isnan(numbers).any()), notation)


def _fit_date(sample: SampleColumn) -> DateFeature:
    seconds, notation = fit_moments(sample)
    whole = seconds[~np.isnan(seconds)].astype(np.int64)
    cycles = tuple(
        cycle
        for cycle in DateCycle
        for step_s, steps in [CYCLE_STEPS[cycle]]
        if len(whole) >= STEP_ROWS_MIN * steps
        and np.ptp(whole) >= step_s * steps
        and len(np.unique(whole // step_s % steps)) > 2
    )
    return DateFeature(
        sample.name, *scaling_of(seconds), len(whole) < len(seconds), cycles, notation
    )


def _fit_category(sample: SampleColumn, rows_min: int) -> CategoryFeature:
    listed = [
        text
        for text, count in sample.holders().most_common(LISTED_MAX)
        if count >= rows_min and len(text.encode()) <= TEXT_BYTES_MAX
    ]
    return CategoryFeature(
        sample.name, ordered(listed), sample.counts().total() < len(sample.column)
    )


def _fit_text(name: str, counts: Counter[str]) -> TextFeature:
    words = {word for text in counts for word in words_of(value_key(text))}
    return TextFeature(name, min(BUCKETS_MAX, 4 << len(words).bit_length()))


def _fit_label(sample: SampleColumn, goal: LearningGoal | None) -> FeatureLabel:
    if goal is None:
        goal = LearningGoal.REGRESSION if _is_amount(sample) else None
    counts = sample.counts(class_key)
    if len(counts) < 2:
        raise Invalid("label_unfit", f"the label {sample.name!r} needs two different values")
    if goal is LearningGoal.REGRESSION:
        with _refusing_strays():
            numbers, notation = fit_amounts(sample)
        return NumberLabel(sample.name, *scaling_of(numbers), notation)
    if len(counts) > CHOSEN_CLASSES_MAX or max(len(c.encode()) for c in counts) > TEXT_BYTES_MAX:
        raise Invalid(
            "label_unfit",
            f"the label {sample.name!r} has {len(counts):,} different values; at most "
            f"{CHOSEN_CLASSES_MAX:,} classes of up to {TEXT_BYTES_MAX} bytes are allowed",
        )
    return ClassLabel(sample.name, ordered(counts))


def _is_amount(sample: SampleColumn) -> bool:
    """Whether numbers measure something. Class numbers are few, and count up from 0 or 1."""
    try:
        numbers = sample.numbers()
    except CellUnfit:
        counts = sample.counts()
        return len(counts) > CODES_MAX and share_written(AmountNotation(), counts) > 1 - STRAY_SHARE
    distinct = np.unique(numbers[~np.isnan(numbers)])
    if len(distinct) <= 2:
        return False
    if not are_whole(distinct):
        return True
    is_counting = distinct[0] <= 1 and np.ptp(distinct) == len(distinct) - 1 < CODES_MAX
    is_named = sample.is_named(_CLASS) and len(distinct) * CATEGORY_ROWS_MIN <= len(numbers)
    return not (is_counting or is_named)
