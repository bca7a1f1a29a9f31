"""From sums to all that learners need: features, bins, folds and weights.

The label comes first, because it decides which rows count. Then all columns share their steps. The
last step counts the coded rows. Every choice rests on totals, not on how the rows are divided.
"""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from itertools import islice
from typing import Final

import numpy as np

from compute.exact.quantize import Float64s, Int32s, Int64s, quantize
from compute.exact.tabular import GAP, TableGoal
from compute.features import document as d
from compute.features.api import (
    CELLS_MAX,
    MISSING,
    ColumnSummary,
    FitChoices,
    TableSummary,
    choose_terms,
    find_groups,
    input_columns,
    mark_types,
    name_columns,
    scale_numbers,
    sort_classes,
    stamp_features,
)
from compute.features.cells import class_key, tidy
from compute.studies.algorithm import Asking, StudyFacts, together
from compute.studies.quality.accepting import require_all_sites
from compute.studies.result import Figure, in_quotes
from compute.studies.rows import SiteRows, match_column
from compute.studies.training.binning import join_cells
from compute.studies.training.categories import SEARCHED_MAX, find_values, summary_of
from compute.studies.training.choosing import choose_reading, fit_feature
from compute.studies.training.counting import RowScope, SiteTable, in_portions
from compute.studies.training.doubts import doubt_features, doubt_fractions
from compute.studies.training.folds import FoldRule, code_site, find_latest, plan_folds
from compute.studies.training.labels import default_positive, find_label, scale_label
from compute.studies.training.profiles import ColumnProfile, profile_column
from compute.studies.training.settings import COLUMNS_MAX, TrainSettings
from compute.studies.training.table import CodedRows, PooledTable
from compute.studies.training.weighing import find_weights, place_rows
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import column_key, listed, quoted

CLIP: Final = 16
ROWS_MAX: Final = (1 << 26) - 1
VALUES_MAX: Final = 60_000
"""Of all columns of categories together."""


@dataclass(frozen=True, slots=True, eq=False)
class PreparedTable:
    features: d.FeaturesDocument
    table: PooledTable
    facts: Mapping[str, Figure]
    scope: RowScope
    rule: FoldRule
    weights: Float64s | None

    def read(self, rows: SiteRows) -> CodedRows:
        """Without the rows that lack a label or have a rare class."""
        return self._code(rows)[0]

    def groups(self, rows: SiteRows) -> Int64s | None:
        """As `find_groups`, for the rows of `read`."""
        return self._code(rows)[1]

    def _code(self, rows: SiteRows) -> tuple[CodedRows, Int64s | None]:
        if self not in rows.memo:
            site = self.scope.open(rows)
            codes, labels = site.once(code_site, self.features)
            weights = np.ones(len(labels))
            if self.weights is not None:
                weights = self.weights.take(place_rows(site, self.features, self.weights.shape))
            coded = CodedRows(codes, labels, weights, self.rule.folds(site))
            rows.memo[self] = coded, find_groups(self.features, site.table)
            del rows.memo[RowScope]  # The cells take several times the memory of their codes.
        coded, groups = rows.memo[self]
        return coded, groups


def prepare_table(settings: TrainSettings, study: StudyFacts) -> Asking[PreparedTable]:
    """Raises Invalid if the table or the settings allow no model."""
    return in_portions(_prepare(settings, study))


def _prepare(settings: TrainSettings, study: StudyFacts) -> Asking[PreparedTable]:
    study = replace(study, kinds={_spell(name): kinds for name, kinds in study.kinds.items()})
    inputs, scope = _list_inputs(settings, study), RowScope(study.rows, settings.person)
    time, least = settings.time and match_column(settings.time, study.kinds), study.rules.cell_min
    sensitive = [match_column(name, study.kinds) for name in settings.sensitive]
    names = dict.fromkeys(filter(None, (*inputs, *sensitive, time)))
    (label, target, classes), *described = yield from together(
        find_label(match_column(settings.label, study.kinds), settings.goal, scope, study),
        *(profile_column(name, scope) for name in names),
    )
    profiles, scope = {own.name: own for own in described}, replace(scope, label=label)
    wishes = zip(settings.groups, sensitive, strict=True)
    _, label, latest, chosen, *groups = yield from together(
        check_sites(scope, study),
        scale_label(scope, target, settings.goal, study),
        find_latest(profiles.get(time), scope, least),
        _fit_features([profiles[name] for name in inputs], settings, scope, study),
        *(find_group_values(wish, profiles[name], scope, study) for wish, name in wishes),
    )
    features = settle_features(settings, label, tuple(chosen), (classes, *groups), study)
    goal, outputs, rarest = choose_goal(settings, features, classes, study)
    (rule, held, counts), weights, cuts = yield from together(
        plan_folds(FoldRule(features, settings.seed, scope.person, latest), rarest, scope, study),
        find_weights(settings, features, scope),
        _settle_cuts(features, chosen, scope, least),
    )
    rows, columns = int(counts.sum()), input_columns(features)
    heaviest = 1.0 if weights is None else float(weights.max())
    table = PooledTable(goal, outputs, columns, cuts, rows, held, least, heaviest, settings.seed)
    facts: dict[str, Figure] = {
        "goal": "classification" if isinstance(label, d.ClassLabel) else goal.name.lower(),
        "columns": len(chosen),
        "held_back": rule.describe(held),
        "folds": len(held),
        "held_rows": int(counts[: len(held)].sum()),
        "rows": rows,  # In place of that of the census: the difference would show a rare class.
    }
    return PreparedTable(features, table, facts, scope, rule, weights)


def settle_features(
    settings: TrainSettings,
    label: d.FeatureLabel,
    inputs: tuple[d.Feature, ...],
    summaries: tuple[ColumnSummary, ...],
    study: StudyFacts,
) -> d.FeaturesDocument:
    """summaries: of the label and of the groups."""
    choices = FitChoices(category_rows_min=study.rules.cell_min, groups=settings.groups)
    positive = settings.positive
    takes_rarer = settings.threshold is not None and not settings.groups
    if study.version > 1 and positive is None and not takes_rarer:
        positive = default_positive(label, study)
    choices = replace(choices, positive=positive, threshold=settings.threshold)
    terms = choose_terms(TableSummary(summaries), label, choices)
    features = d.FeaturesDocument(1, label, inputs, MISSING, CLIP, *terms)
    if study.version > 2:
        study.warnings.extend(doubt_features(features))
        study.warnings.extend(doubt_fractions(*inputs))
    return mark_types(stamp_features(sort_classes(features)), study.types)


def choose_goal(
    settings: TrainSettings, features: d.FeaturesDocument, classes: ColumnSummary, study: StudyFacts
) -> tuple[TableGoal, int, int]:
    """With the number of outputs, and the rows of the rarest class."""
    if not isinstance(label := features.label, d.ClassLabel):
        goal = TableGoal.POISSON if settings.goal == "poisson" else TableGoal.REGRESSION
        return goal, 1, study.rows
    rarest = min(classes.counts(class_key).values())
    if len(label.classes) > 2:
        return TableGoal.MULTICLASS, len(label.classes), rarest
    return TableGoal.BINARY, 1, rarest


def _spell(name: str) -> str:
    """With single blanks, unless a table's column would no longer be found by that name."""
    return tidy(name) if column_key(tidy(name)) == column_key(name) else name


def check_offered(settings: TrainSettings, study: StudyFacts) -> None:
    """Raises Invalid(`unknown_column`)."""
    wanted, hidden = (*settings.columns, *settings.categorical), settings.sensitive
    for name in (
        *settings.complete,
        *wanted,
        *hidden,
        *(() if settings.columns else settings.ignore),
    ):
        if (own := match_column(name, study.kinds)) not in study.kinds:
            raise Invalid("unknown_column", f"no site offers a column {quoted(name)}")
        needed = name not in settings.ignore or name in (*settings.complete, *hidden)
        if needed and (lacking := listed(study.sites_with(own, "absent"))):
            raise Invalid("unknown_column", f"column {quoted(name)} is not offered at {lacking}")


def _list_inputs(settings: TrainSettings, study: StudyFacts) -> list[str]:
    """In the order of their names, since the sites' files may differ in theirs."""
    check_offered(settings, study)
    wanted, hidden = (*settings.columns, *settings.categorical), settings.sensitive
    unused = {*map(column_key, (settings.label, settings.person or "", *hidden, *settings.ignore))}
    named, inputs = {*map(column_key, wanted)}, []
    for key, name in sorted((column_key(name), name) for name in study.kinds):
        if key not in named and (settings.columns or key in unused):
            continue
        if sites := ", ".join(map(in_quotes, study.sites_with(name, "absent"))):
            study.warnings.append(_say_left_out(name, f"it is not offered at {sites}"))
        elif not key or name != tidy(name) or len(name.encode()) > d.TEXT_BYTES_MAX:
            why = f"its name needs 1 to {d.TEXT_BYTES_MAX} bytes, and no control character"
            study.warnings.append(_say_left_out(tidy(name), why))
        else:
            inputs.append(name)
    study.unused.update(name for name in study.kinds if study.sites_with(name, "absent"))
    if len(inputs) > COLUMNS_MAX or study.rows > min(ROWS_MAX, CELLS_MAX // len(study.kinds)):
        raise Invalid(
            "study_too_large",
            f"a training takes at most {COLUMNS_MAX:,} columns, {ROWS_MAX:,} rows and "
            f"{CELLS_MAX:,} cells; choose fewer with --columns or --where",
        )
    return inputs


def check_sites(scope: RowScope, study: StudyFacts) -> Asking[None]:
    """The census has taken a label such as NA for a value."""
    (filled,) = yield from scope.count(1, lambda site: [len(site.table) > 0])
    if filled < study.rules.sites_min:
        why = f"the sites demand rows with a label from {study.rules.sites_min} sites or more"
        raise Invalid("cohort_too_small", why)
    require_all_sites(int(filled), study, ())


def _fit_features(
    columns: list[ColumnProfile], settings: TrainSettings, scope: RowScope, study: StudyFacts
) -> Asking[dict[d.Feature, Float64s]]:
    categorical = {*map(column_key, settings.categorical)}
    named, left_out, fits, values = {*map(column_key, settings.columns), *categorical}, {}, {}, 0
    for column in columns:
        key = column_key(column.name)
        use = None if key in categorical else choose_reading(column, key in named)
        if isinstance(use, str):
            left_out[column.name] = use
        else:
            values += 0 if use else min(column.distinct, SEARCHED_MAX)
            fits[column.name] = fit_feature(column, use, key in named, scope, study)
    if values > VALUES_MAX:
        why = f"the columns have more than {VALUES_MAX:,} categories; leave some out with --ignore"
        raise Invalid("study_too_large", why)
    results = left_out | dict(zip(fits, (yield from together(*fits.values())), strict=True))
    notes = [_say_left_out(name, why) for name, why in results.items() if isinstance(why, str)]
    if len(notes) == len(results):
        why = "no column is left from which a model can learn."
        raise Invalid("features_empty", " ".join([why, *(notes + study.warnings)[:5]]))
    study.warnings.extend(notes)
    study.unused.update(name for name, why in results.items() if isinstance(why, str))
    study.inputs.update(name for name, why in results.items() if not isinstance(why, str))
    return dict(own for own in results.values() if not isinstance(own, str))


def _say_left_out(name: str, why: str) -> str:
    advice = (
        " If it names a person, say --person. To use it, name it in --categorical or --columns."
    )
    return f"Column {in_quotes(name)} was left out: {why}." + advice * why.startswith("an ident")


def find_group_values(
    wish: str, column: ColumnProfile, scope: RowScope, study: StudyFacts
) -> Asking[ColumnSummary]:
    if ":" in wish.partition("=")[0]:
        study.require_numbers(column.name)
        return summary_of(column.name, {})
    most = study.rules.levels_max
    return (yield from find_values(column.name, column.distinct, most, scope, study))


def _settle_cuts(
    features: d.FeaturesDocument, chosen: Mapping[d.Feature, Float64s], scope: RowScope, least: int
) -> Asking[tuple[tuple[int, ...], ...]]:
    """Codes are rounded and clipped, so the bins are counted once more, and small ones joined."""
    edges = []
    for feature, values in chosen.items():
        cuts = []
        if isinstance(feature, d.NumberFeature | d.DateFeature):
            cuts = quantize(scale_numbers(values, feature, CLIP)).tolist()
        for _, column in name_columns(feature):
            edges.append(
                np.unique(np.array([GAP + 1, *(() if column.categories else cuts)], np.int32))
            )
    total = iter((yield from scope.count(sum(map(len, edges)), _count_bins, features, edges)))
    starts = (own[join_cells(np.array([*islice(total, len(own))]), least)] for own in edges)
    return tuple(tuple(own.tolist()) for own in starts)


def _count_bins(site: SiteTable, features: d.FeaturesDocument, edges: list[Int32s]) -> Int64s:
    pairs = zip(site.once(code_site, features)[0], edges, strict=True)
    return np.concatenate(
        [np.diff(np.sort(own).searchsorted(at), append=len(own)) for own, at in pairs]
    )
