"""At the submitter: features from a schema or from public rows, and a first fit on these rows."""

import os
from calendar import timegm
from collections.abc import Mapping
from dataclasses import replace
from datetime import date
from pathlib import Path
from typing import Any, Final, cast

import numpy as np
import pyarrow as pa

from compute.exact.tabular import LinearModel
from compute.export.api import as_table
from compute.features import document as d
from compute.features.api import (
    CLIP,
    MISSING,
    FeatureKind,
    FitChoices,
    LearningGoal,
    TableColumns,
    choose_decision,
    choose_features,
    encode_features,
    input_columns,
    mark_types,
    ordered,
    plain_types,
    sort_classes,
    stamp_features,
    summarize,
    time_type,
)
from compute.features.cells import value_key
from compute.privacy.budget import DELTA, limit_of
from compute.privacy.study_noise import StudyPrivacy
from compute.studies.kinds.train_private.descent import WINDOW
from compute.studies.kinds.train_private.options import PrivateOptions
from compute.studies.kinds.train_private.reading import PrivateReader
from compute.studies.kinds.train_private.settings import (
    START_BYTES_MAX,
    AttachedStart,
    PrivateSettings,
    StartOutline,
    shape_of,
)
from compute.studies.options import as_tuple
from compute.studies.outcomes import known_positive
from compute.studies.training.linear import fit_linear
from compute.studies.training.summing import at_home
from compute.studies.training.table import FOLDS, PooledTable
from p2p_aios.codec.cid import cid_of
from p2p_aios.codec.schema import encode
from p2p_aios.documents import FileMalformed, FileMissing, FileUnreadable, read_toml
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import column_key, find_columns, quoted
from p2p_aios.tables.times import is_counted

ROUNDS: Final = 40
PUBLIC_ROWS_MIN: Final = 40
_GOALS: Final = {None: None, "poisson": LearningGoal.REGRESSION} | {
    goal.value: goal for goal in LearningGoal
}


def make_private(options: PrivateOptions) -> tuple[PrivateSettings, bytes]:
    """Raises Invalid: `wish_malformed`, `budget_malformed`, and as `choose_features`."""
    label, goal = options.require_label(), options.goal
    schema, public = options.schema, options.public
    delta = DELTA if options.delta is None else options.delta
    rounds = ROUNDS if options.rounds is None else options.rounds
    if (guarantee := limit_of(options.epsilon, delta)) is None:
        raise Invalid("budget_malformed", "--epsilon must be a finite number")
    if (schema is None) == (public is None):
        raise _wrong("--epsilon takes ranges and categories from either --schema or --public")
    if options.model not in (None, "auto", "linear") or goal not in _GOALS:
        raise _wrong("--epsilon fits a linear model, for classification, regression or poisson")
    source = as_table(public) if schema is None else _read_schema(schema)
    names = source.column_names if schema is None else list(source)
    (label,), wanted, ignored, coded = (
        find_columns(names, as_tuple(own), "--schema or --public")
        for own in (label, options.columns or names, options.ignore, options.categorical)
    )
    unused = {*map(column_key, (label, options.person or "", *ignored))}
    names = [label, *dict.fromkeys(name for name in wanted if column_key(name) not in unused)]
    kinds, counts = dict.fromkeys(coded, FeatureKind.CATEGORY), goal == "poisson"
    positive = None if options.positive is None else str(options.positive)
    choices = FitChoices(_GOALS[goal], kinds, positive=positive, threshold=options.threshold)
    features = (_fit_public if schema is None else _declare)(source, names, choices, counts)
    # Poisson's link would blow up far inputs, whose clipped gradients can hardly object.
    features = stamp_features(replace(sort_classes(features), clip=WINDOW if counts else CLIP))
    if options.positive is None and options.threshold is None:
        features = _name_event(features)
    shape_of(features, counts)
    label, *names = features.column_names
    privacy, unknown = StudyPrivacy(guarantee, options.colluders), StartOutline(cid_of(b""), 1)
    settings = PrivateSettings(
        label,
        tuple(names),
        privacy,
        unknown,
        counts,
        rounds,
        options.person,
        options.seed,
        options.publish,
    )
    weights = _fit_start(PrivateReader(settings, features), source) if schema is None else b""
    start = encode(AttachedStart(encode_features(features), weights))
    outline = StartOutline(cid_of(start), len(start), len(source) if weights else 0)
    return replace(settings, start=outline), start


def _name_event(features: d.FeaturesDocument) -> d.FeaturesDocument:
    """Of a known pair such as case/control, the event is positive even if it comes first."""
    label = features.label
    if isinstance(label, d.ClassLabel) and known_positive(label.classes) == label.classes[0]:
        return stamp_features(replace(features, decision=d.DecisionRule(label.classes[0])))
    return features


def _fit_public(
    table: pa.Table, names: list[str], choices: FitChoices, counts: bool
) -> d.FeaturesDocument:
    if len(table) < PUBLIC_ROWS_MIN:
        raise _wrong(f"--public needs at least {PUBLIC_ROWS_MIN} rows; or use --schema")
    choices = replace(choices, times=[head.name for head in table.schema if is_counted(head.type)])
    summary = summarize(plain_types(table.select(names)), choices)
    document = choose_features(summary, names[0], choices).document
    label = document.label
    if counts and isinstance(label, d.NumberLabel):
        label = replace(label, center="0", scale=label.center if float(label.center) > 0 else "1")
    kept = (use for use in document.features if not isinstance(use, d.TextFeature))
    document = replace(document, label=label, features=tuple(kept))
    types = {column_key(head.name): time_type(head.type) for head in table.schema}
    return mark_types(document, {key: kind for key, kind in types.items() if kind})


def _fit_start(reader: PrivateReader, public: pa.Table) -> bytes:
    names, columns = reader.features.column_names, input_columns(reader.features)
    rows = reader.code(pa.table(TableColumns(plain_types(public)).require(names), names))
    shape, cuts = shape_of(reader.features, reader.settings.counts), ((),) * len(columns)
    table = PooledTable(*shape, columns, cuts, len(rows.labels), tuple(range(FOLDS)), 1)
    model = cast(LinearModel, at_home(fit_linear(table), rows).final)
    return np.column_stack([model.bias, model.weights]).astype("<i4").tobytes()


def _read_schema(schema: str | os.PathLike[str] | Mapping[str, Any]) -> Any:
    try:
        return schema if isinstance(schema, Mapping) else read_toml(Path(schema), START_BYTES_MAX)
    except (FileMissing, FileUnreadable, FileMalformed) as fault:
        raise _wrong(f"--schema: {fault}") from None


def _declare(
    schema: Mapping[str, Any], names: list[str], choices: FitChoices, counts: bool
) -> d.FeaturesDocument:
    first, *features = (_declare_column(name, schema[name]) for name in names)
    if not features or any(isinstance(schema[name], Mapping) for name in choices.kinds):
        raise _wrong("--schema needs a column beside the label, and a list for each --categorical")
    label: d.FeatureLabel
    if isinstance(first, d.CategoryFeature) and choices.goal is not LearningGoal.REGRESSION:
        label = d.ClassLabel(first.name, ordered(first.categories), first.is_literal)
    elif isinstance(first, d.NumberFeature) and choices.goal is not LearningGoal.CLASSIFICATION:
        top = schema[first.name]["max"]
        label = d.NumberLabel(
            first.name, *_window(-top if counts else schema[first.name]["min"], top)
        )
    else:
        raise _wrong("--schema must list the classes of the label, or give a regression its range")
    rule = choose_decision(label, choices.positive, choices.threshold)
    return d.FeaturesDocument(d.VERSION, label, tuple(features), MISSING, CLIP, None, rule)


def _declare_column(name: str, entry: Any) -> d.Feature:
    match entry:
        case [_, *_] if all(isinstance(value, str | int | float) for value in entry):
            values = tuple(map(str, entry))
            is_literal = len({*map(value_key, values)}) < len({*values})  # as 1.1 and 1.10
            return d.CategoryFeature(name, values, True, is_literal or None)
        case {"min": int() | float() as low, "max": int() | float() as high}:
            if len(entry) == 2 and -1e20 < low < high - 1e-20 < 1e20:
                return d.NumberFeature(name, *_window(low, high), True)
        case {"min": date() as first, "max": date() as last}:
            low, high = (timegm(day.timetuple()) for day in (first, last))
            if len(entry) == 2 and low < high:
                return d.DateFeature(name, *_window(low, high), True, ())
    raise _wrong(f'--schema: write {quoted(name)} as {{ min = 0, max = 120 }}, or as ["a", "b"]')


def _window(low: float, high: float) -> tuple[str, str]:
    return value_key(str((low + high) / 2)), value_key(f"{(high - low) / 2 / WINDOW:.3g}")


def _wrong(why: str) -> Invalid:
    return Invalid("wish_malformed", why)
