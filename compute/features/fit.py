"""Makes a features document from a summary of the columns: chooses the kind of each of them.

The document is public. So it lists no rare categories, and its scales have two digits. This is no
guarantee of privacy: `ColumnInputs.describe_revealed` says what is left.
"""

import re
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from typing import Final

import numpy as np

from compute.exact.quantize import Float64s
from compute.features.arrays import fit_array
from compute.features.cells import CellUnfit, class_key, literal_key, value_key, words_of
from compute.features.choices import CATEGORY_ROWS_MIN, FeatureKind, FitChoices, LearningGoal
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
)
from compute.features.doubts import has_rounded_twins, note_merged
from compute.features.encoding import stamp_features
from compute.features.groups import fit_terms
from compute.features.identifiers import identify, is_code
from compute.features.levels import level_key
from compute.features.scaling import (
    STRAY_SHARE,
    are_compact_dates,
    are_whole,
    fit_amounts,
    fit_moments,
    scaling_of,
    share_written,
)
from compute.features.summary import CODES_MAX, ColumnSummary, TableSummary, ordered
from compute.features.words import describe_notation
from p2p_aios.errors import Invalid
from p2p_aios.tables.faults import as_argument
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


@dataclass(frozen=True, slots=True)
class FittedFeatures:
    document: FeaturesDocument
    left_out: dict[str, str]
    """For each column that the model does not get: why not."""
    notes: tuple[str, ...] = ()
    """For the user: how unusual cells are read, and which categories are lost."""


def choose_features(summary: TableSummary, label: str, choices: FitChoices) -> FittedFeatures:
    """A document with which a model can learn the column `label` from the other ones.

    Raises Invalid: `column_missing`, `column_ambiguous`, `cell_unfit`, `label_unfit`,
    `features_empty`, `features_too_large`, and as `choose_terms`.
    """
    if len(summary.columns) > COLUMNS_MAX + 1:
        raise Invalid(
            "features_too_large",
            f"the table has {len(summary.columns):,} columns; at most {COLUMNS_MAX:,} and a label "
            "are allowed",
        )
    summary.require([label, *choices.kinds])
    summary.require([*filter(column_key, summary.column_names)])  # No name may come twice.
    kinds = {column_key(name): kind for name, kind in choices.kinds.items()}
    target = choose_label(summary, label, choices.goal)
    terms, decision = choose_terms(summary, target, choices)
    sensitive = {column_key(column.name) for column in columns_of(terms)} - kinds.keys()
    hidden = dict.fromkeys(sensitive, "it is sensitive")
    if choices.person:
        hidden[column_key(choices.person)] = "it names the person"
    others = {column_key(label), *hidden}
    array = fit_array([c for c in summary.columns if column_key(c.name) not in others], choices)
    features = list(array)
    left_out: dict[str, str] = {}
    notes = [*_note_notation(target), *note_merged(summary.require([label])[0], target)]
    for place, column in enumerate(summary.columns):
        if not (key := column_key(column.name)):
            left_out[f"column {place + 1}"] = "it has no name"
        elif key in hidden:
            left_out[column.title] = hidden[key]
        elif not array and key not in others:
            with column.naming():
                why = None if key in kinds else _why_identifier(column, choices)
                chosen = why or _fit_column(column, kinds.get(key), choices.category_rows_min)
            if isinstance(chosen, str):
                left_out[column.title] = chosen
            else:
                features.append(chosen)
                notes += (*_note_notation(chosen), *_note_unlisted(column, chosen))
                notes += note_merged(column, chosen)
    if not features:
        whys = "".join(f"; {name!r}: {why}" for name, why in list(left_out.items())[:5])
        raise Invalid("features_empty", f"no column is left from which a model can learn{whys}")
    missing = tuple(choices.all_missing.values())
    document = FeaturesDocument(VERSION, target, tuple(features), missing, CLIP, terms, decision)
    return FittedFeatures(stamp_features(document), left_out, tuple(notes))


def choose_terms(
    summary: TableSummary, label: FeatureLabel, choices: FitChoices
) -> tuple[FairnessTerms | None, DecisionRule | None]:
    """`fairness` and `decision` of a document, with the same positive class.

    Raises Invalid: `wish_malformed`, and as `fit_terms` and `choose_decision`.
    """
    terms, rows, positive, rows_min = None, None, choices.positive, choices.category_rows_min
    if choices.groups:
        terms = fit_terms(TableColumns(summary), choices.groups, label, positive, rows_min)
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
        rows = summary.require([label.name])[0].counts(level_key(label))
    return terms, choose_decision(label, positive, choices.threshold, rows)


def choose_label(summary: TableSummary, name: str, goal: LearningGoal | None) -> FeatureLabel:
    """Raises Invalid: `label_unfit`, `cell_unfit`, and as `require`."""
    (column,) = summary.require([name])
    with column.naming():
        return _fit_label(column, goal)


def _why_identifier(column: ColumnSummary, choices: FitChoices) -> str | None:
    if column.name in choices.identifiers:
        return "an identifier: it is the key of the table"
    if column.name in choices.times:
        return None
    if (identifier := identify(column, choices.category_rows_min)) is None:
        return None
    advice = f"; it repeats, so if it names a person, say --person {as_argument(column.name)}"
    return identifier.why + (advice if identifier.repeats and not choices.person else "")


def _note_notation(column: Feature | FeatureLabel) -> Iterator[str]:
    if words := describe_notation(column):
        yield f"notation: {quoted(column.name)} has {words} (--kind)"


def _note_unlisted(column: ColumnSummary, feature: Feature) -> Iterator[str]:
    if not isinstance(feature, CategoryFeature):
        return
    counts, kept = column.counts(level_key(feature)), len(feature.categories)
    lost = counts.total() - sum(counts[text] for text in feature.categories)
    if lost > (0 if kept == LISTED_MAX else STRAY_SHARE * counts.total()):
        why = "which is the limit" if kept == LISTED_MAX else "as the others are too rare"
        yield (
            f"categories: {quoted(feature.name)} keeps {kept} of its {len(counts):,} values, "
            f"{why}; {lost:,} of {counts.total():,} rows count as unknown"
        )


def _fit_column(column: ColumnSummary, kind: FeatureKind | None, rows_min: int) -> Feature | str:
    """The feature, or why there is none."""
    if kind in (None, FeatureKind.TEXT) and _has_codes(column, rows_min):
        return _fit_category(column, rows_min)
    match kind:
        case FeatureKind.IGNORE:
            return "as you asked"
        case FeatureKind.NUMBER:
            return _fit_number(column)
        case FeatureKind.DATE:
            return _fit_date(column)
        case FeatureKind.CATEGORY:
            return _fit_category(column, rows_min)
        case FeatureKind.TEXT:
            return _fit_text(column.title, column.counts())
    try:
        numbers = column.numbers()
    except CellUnfit:
        pass
    else:
        if _why_useless(numbers) and has_rounded_twins(column):
            return "its numbers differ only after 15 digits; if they are codes, name it with --text"
        return _why_useless(numbers) or _choose_for_numbers(column, numbers, rows_min)
    with suppress(CellUnfit):
        return _why_useless(column.seconds()) or _fit_date(column)
    try:
        counts = column.counts()
    except CellUnfit:
        return "its cells are lists, records or bytes"
    return _choose_for_texts(column, counts, rows_min)


def _has_codes(column: ColumnSummary, rows_min: int) -> bool:
    """Whether it has frequent codes that would merge as numbers or as words."""
    if not column.is_kept or any(" " in text for text in column.values.to_pylist()):
        return False
    counts = column.counts(literal_key)
    is_covered = 2 * sum(rows for rows in counts.values() if rows >= rows_min) >= counts.total()
    return is_covered and (column.needs_literal() or has_rounded_twins(column))


def _why_useless(numbers: Float64s) -> str | None:
    present = numbers[~np.isnan(numbers)]
    if not len(present):
        return "it is empty"
    is_constant = len(present) == len(numbers) and present.min() == present.max()
    return "it is constant" if is_constant else None


def _choose_for_numbers(column: ColumnSummary, numbers: Float64s, rows_min: int) -> Feature | str:
    distinct = np.unique(numbers[~np.isnan(numbers)])
    if is_code(column) and are_whole(distinct):
        category = _fit_category(column, rows_min)
        return category if category.categories else _why_rare(column, rows_min)
    with _refusing_strays():
        return _fit_date(column) if are_compact_dates(distinct) else _fit_number(column)


@contextmanager
def _refusing_strays() -> Iterator[None]:
    """A typing error must not turn a column of amounts into categories."""
    try:
        yield
    except CellUnfit as fault:
        if fault.why.startswith("this is no "):
            fault.why += ", unlike the other values; correct it, or use --missing or --kind"
        raise


def _choose_for_texts(column: ColumnSummary, counts: Counter[str], rows_min: int) -> Feature | str:
    rows = counts.total()
    if len(counts) == 1 and rows == column.total:
        return "it is constant"
    category = _fit_category(column, rows_min)
    is_covered = 2 * sum(counts[text] for text in category.categories) >= rows
    # A few values such as <50 and >50 are bands.
    if (is_covered and len(counts) <= CODES_MAX) or (is_code(column) and category.categories):
        return category
    amounts, dates = (share_written(kind, counts) for kind in (AmountNotation(), DateNotation()))
    if max(amounts, dates) > 1 - STRAY_SHARE and not is_code(column):
        with _refusing_strays():
            return _fit_date(column) if dates > 1 - STRAY_SHARE else _fit_number(column)
    if is_covered:
        return category
    if max(amounts, dates) > 0.5:
        what = "numbers" if amounts > dates else "dates"
        return f"it mixes {what} with other values; if these mean a gap, name them with --missing"
    if 2 * sum(count for text, count in counts.items() if " " in text) >= rows:
        return _fit_text(column.title, counts)
    return category if category.categories else _why_rare(column, rows_min)


def _why_rare(column: ColumnSummary, rows_min: int) -> str:
    holders = "rows" if column.clues.persons is None else "persons"
    return f"none of its values has {rows_min} {holders}"


def _fit_number(column: ColumnSummary) -> NumberFeature:
    numbers, notation = fit_amounts(column)
    return NumberFeature(
        column.title, *scaling_of(numbers, column.rows), bool(np.isnan(numbers).any()), notation
    )


def _fit_date(column: ColumnSummary) -> DateFeature:
    seconds, notation = fit_moments(column)
    whole = seconds[~np.isnan(seconds)].astype(np.int64)
    cycles = tuple(
        cycle
        for cycle in DateCycle
        for step_s, steps in [CYCLE_STEPS[cycle]]
        if column.rows[~np.isnan(seconds)].sum() >= STEP_ROWS_MIN * steps
        and np.ptp(whole) >= step_s * steps
        and len(np.unique(whole // step_s % steps)) > 2
    )
    return DateFeature(
        column.title, *scaling_of(seconds, column.rows), len(whole) < len(seconds), cycles, notation
    )


def _fit_category(column: ColumnSummary, rows_min: int) -> CategoryFeature:
    is_literal = column.needs_literal()
    listed = [
        text
        for text, count in column.holders(literal_key if is_literal else value_key).most_common(
            LISTED_MAX
        )
        if count >= rows_min and len(text.encode()) <= TEXT_BYTES_MAX
    ]
    has_gaps = column.counts().total() < column.total
    return CategoryFeature(column.title, ordered(sorted(listed)), has_gaps, is_literal or None)


def _fit_text(name: str, counts: Counter[str]) -> TextFeature:
    words = {word for text in counts for word in words_of(value_key(text))}
    return TextFeature(name, min(BUCKETS_MAX, 4 << len(words).bit_length()))


def _fit_label(column: ColumnSummary, goal: LearningGoal | None) -> FeatureLabel:
    if goal is None and not _has_codes(column, 2):
        goal = LearningGoal.REGRESSION if _is_amount(column) else None
    is_literal = column.needs_literal(class_key)
    counts = column.counts(literal_key if is_literal else class_key)
    if len(counts) < 2:
        raise Invalid("label_unfit", f"the label {column.title!r} needs two different values")
    if goal is LearningGoal.REGRESSION:
        with _refusing_strays():
            numbers, notation = fit_amounts(column)
        return NumberLabel(column.title, *scaling_of(numbers, column.rows), notation)
    if len(counts) > CHOSEN_CLASSES_MAX or max(len(c.encode()) for c in counts) > TEXT_BYTES_MAX:
        raise Invalid(
            "label_unfit",
            f"the label {column.title!r} has {len(counts):,} different values; at most "
            f"{CHOSEN_CLASSES_MAX:,} classes of up to {TEXT_BYTES_MAX} bytes are allowed",
        )
    return ClassLabel(column.title, ordered(sorted(counts)), is_literal or None)


def _is_amount(column: ColumnSummary) -> bool:
    """Whether numbers measure something. Class numbers are few, and count up from 0 or 1."""
    try:
        numbers = column.numbers()
    except CellUnfit:
        counts = column.counts()
        return len(counts) > CODES_MAX and share_written(AmountNotation(), counts) > 1 - STRAY_SHARE
    distinct = np.unique(numbers[~np.isnan(numbers)])
    if len(distinct) <= 2:
        return False
    if not are_whole(distinct):
        return True
    is_counting = distinct[0] <= 1 and np.ptp(distinct) == len(distinct) - 1 < CODES_MAX
    is_named = column.is_named(_CLASS) and len(distinct) * CATEGORY_ROWS_MIN <= column.total
    return not (is_counting or is_named)
