"""The inputs of a network, from sums: the columns of a table, an array as it is, or a text."""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Final

import numpy as np

from compute.exact.quantize import Int64s
from compute.features import document as d
from compute.features.api import CELLS_MAX, VALUE_MAX, stamp_features, transform
from compute.models.local_data import LocalData
from compute.studies.algorithm import Asking, StudyFacts, together
from compute.studies.kinds.fedavg.settings import NetworkSettings
from compute.studies.rows import SiteRows, match_column
from compute.studies.scoring.attachment import CLASSES_MAX
from compute.studies.training import preparing
from compute.studies.training.counting import RowScope, SiteTable
from compute.studies.training.folds import FoldRule, plan_folds
from compute.studies.training.labels import find_label, scale_label
from compute.studies.training.preparing import PreparedTable, prepare_table
from compute.studies.training.table import CodedRows, PooledTable
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import column_key, default_name, listed, quoted

HELD_FOLD: Final = 0
"""A network is trained once, so there is no cross-validation."""
ARRAY_MAX: Final = 127


@dataclass(frozen=True, slots=True, eq=False)
class NetworkTable:
    """A `CodedTable`."""

    features: d.FeaturesDocument
    prepared: PreparedTable
    """For labels, folds and groups."""
    held_back: str

    @property
    def table(self) -> PooledTable:
        return replace(self.prepared.table, held=(HELD_FOLD,))

    def read(self, rows: SiteRows) -> CodedRows:
        return self.prepared.read(rows)

    def groups(self, rows: SiteRows) -> Int64s | None:
        return self.prepared.groups(rows)

    def divide(self, rows: SiteRows) -> tuple[LocalData, LocalData]:
        """The rows to learn from, and those held back. Raises Invalid(`study_column_unfit`)."""
        if self not in rows.memo:
            coded, cells = self.read(rows), self.prepared.scope.open(rows).table
            del rows.memo[RowScope]
            y = coded.labels.clip(-VALUE_MAX, VALUE_MAX)
            y = y.astype(np.int64 if isinstance(self.features.label, d.ClassLabel) else np.float32)
            parts = coded.folds != HELD_FOLD, coded.folds == HELD_FOLD
            try:
                own = [LocalData(transform(self.features, cells.filter(p)), y[p]) for p in parts]
            except Invalid as fault:  # Its message may have a cell.
                why = f"a column has cells that this model cannot read ({fault.code})"
                raise Invalid("study_column_unfit", why) from None
            rows.memo[self] = own
        learned, held = rows.memo[self]
        return learned, held


def prepare_inputs(settings: NetworkSettings, study: StudyFacts) -> Asking[NetworkTable]:
    """Raises Invalid if the table or the settings allow no model."""
    if settings.base and settings.text and settings.max_tokens:
        text = match_column(settings.text, study.kinds)
        if lacking := study.sites_with(text, "absent", "empty"):
            raise Invalid("unknown_column", f"{quoted(text)} has no texts at {listed(lacking)}")
        # The table needs a column with codes. Copies of a text count as one person.
        stand_in, person = d.CategoryFeature(text, (), False), settings.person or text
        prepared = yield from _prepare_given([stand_in], person, settings, study)
        tokens = d.TokenFeature(text, settings.base, settings.max_tokens, False)
        inputs: Sequence[d.Feature] = [tokens]
    elif array := _find_array(settings, study):
        study.unused.update(feature.name for feature in array)  # Pixels differ with the classes.
        prepared = yield from _prepare_given(inputs := array, settings.person, settings, study)
    else:
        prepared = yield from prepare_table(settings.table, study)
        inputs = prepared.features.features
        if settings.module:  # It may rely on the order of the columns.
            places = {column_key(name): place for place, name in enumerate(study.kinds)}
            inputs = sorted(inputs, key=lambda feature: places[column_key(feature.name)])
    features = stamp_features(replace(prepared.features, features=tuple(inputs)))
    if prepared.table.rows * features.width > CELLS_MAX:
        why = (
            f"with {features.width:,} inputs, a network takes {CELLS_MAX // features.width:,} rows"
        )
        raise Invalid("study_too_large", f"{why}; choose fewer with --columns or --where")
    return NetworkTable(features, prepared, prepared.rule.describe((HELD_FOLD,)))


def _find_array(settings: NetworkSettings, study: StudyFacts) -> list[d.NumberFeature]:
    """A module gets columns without names, such as the pixels of an .npz file, as they are."""
    own = settings.table
    if (
        not settings.module
        or own.columns
        or own.ignore
        or own.categorical
        or own.time
        or own.groups
    ):
        return []
    names = [name for name in study.kinds if column_key(name) not in map(column_key, own.complete)]
    if names != [*map(default_name, range(len(names)))]:
        return []
    if any(set(study.kinds[name]) != {"number"} for name in names):
        why = "a module needs the same unnamed columns at all sites, with only numbers"
        raise Invalid("study_column_unfit", why)
    return [d.NumberFeature(name, "0", "1", False) for name in names]


def _prepare_given(
    inputs: Sequence[d.Feature], person: str | None, settings: NetworkSettings, study: StudyFacts
) -> Asking[PreparedTable]:
    """As `prepare_table`, for features that need no sums. person: of the folds."""
    scope, name = RowScope(study.rows, settings.person), match_column(settings.label, study.kinds)
    label, target, classes = yield from find_label(name, settings.goal, scope, study, CLASSES_MAX)
    scope, numbers = replace(scope, label=label), [f for f in inputs if type(f) is d.NumberFeature]
    _, (beyond,), label = yield from together(
        preparing.check_sites(scope, study),
        scope.count(1, _is_beyond, numbers),
        scale_label(scope, target, settings.goal, study),
    )
    if beyond:
        why = f"a module gets an array as it is, and needs it within ±{ARRAY_MAX}; scale it"
        raise Invalid("study_column_unfit", why)
    features = preparing.settle_features(settings.table, label, tuple(inputs), (classes,), study)
    features = replace(features, clip=ARRAY_MAX)
    goal, outputs, rarest = preparing.choose_goal(settings.table, features, classes, study)
    rule = FoldRule(features, settings.seed, person, None)
    rule, held, counts = yield from plan_folds(rule, rarest, scope, study)
    table = PooledTable(goal, outputs, (), (), int(counts.sum()), held, study.rules.cell_min)
    return PreparedTable(features, table, {}, scope, rule, None)


def _is_beyond(site: SiteTable, numbers: Sequence[d.NumberFeature]) -> list[bool]:
    return [any((np.abs(site.values(feature)) > ARRAY_MAX).any() for feature in numbers)]
