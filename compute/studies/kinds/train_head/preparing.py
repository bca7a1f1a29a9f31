"""From a site's embedded rows to all that the linear learner needs: label, folds and weights."""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Final
from zlib import crc32

import numpy as np
import pyarrow as pa

from compute.exact.quantize import Float64s, Int64s
from compute.exact.tabular import GAP, InputColumn
from compute.features import document as d
from compute.features.api import CELLS_MAX, find_groups
from compute.studies.algorithm import Asking, StudyFacts, together
from compute.studies.frozen.copies import find_alike, join_rows
from compute.studies.frozen.embedding import EmbeddedCells
from compute.studies.frozen.usable import count_embedded, embed_site
from compute.studies.kinds.train_head.settings import HeadSettings
from compute.studies.result import Figure, in_quotes
from compute.studies.rows import SiteRows, match_column
from compute.studies.training import preparing
from compute.studies.training.counting import RowScope, in_portions
from compute.studies.training.folds import FoldRule, plan_folds, scale_labels
from compute.studies.training.labels import find_label, scale_label
from compute.studies.training.linear import explain_excess
from compute.studies.training.profiles import profile_column
from compute.studies.training.table import CodedRows, PooledTable
from compute.studies.training.weighing import find_weights, place_rows
from p2p_aios.errors import Invalid

CLASSES_MAX: Final = 100
VALUES_MAX: Final = 520_000
"""Of one step, which then has under 4 MiB."""
_PLACE, _CASE = "\0place", "\0case"
"""Further columns: where a row's embedding is, and the name that it shares with its copies."""


def embed_rows(settings: HeadSettings, rows: SiteRows) -> tuple[pa.Table, EmbeddedCells]:
    """For `on_embedded`."""
    site, embedded, places = embed_site(settings.encoder, rows)
    names = np.array([crc32(embedded.vectors[:, row].astype("<i4").data) for row in places], int)
    _, firsts, equals = np.unique(names, return_index=True, return_inverse=True)
    alike = [find_alike(embedded.thumbnails[places])] if settings.images else []
    names = site.hashes(settings.person)[places] if settings.person else names
    cases, usable = join_rows(names, firsts[equals], *alike), site.table.take(places)
    return usable.append_column(_PLACE, [places]).append_column(_CASE, [cases]), embedded


@dataclass(frozen=True, slots=True, eq=False)
class EmbeddedTable:
    """A `CodedTable` whose columns are the embedding."""

    features: d.FeaturesDocument
    table: PooledTable
    facts: Mapping[str, Figure]
    scope: RowScope
    rule: FoldRule
    weights: Float64s | None

    def read(self, rows: SiteRows) -> CodedRows:
        if self not in rows.memo:
            site, vectors = self.scope.open(rows), rows.memo[EmbeddedCells].vectors
            if len(places := site.table[_PLACE].to_numpy()) < vectors.shape[1]:
                vectors = vectors.take(places, axis=1)
            weights = np.ones(len(places))
            if self.weights is not None:
                weights = self.weights.take(place_rows(site, self.features, self.weights.shape))
            codes, labels = vectors.clip(GAP + 1, out=vectors), scale_labels(site, self.features)
            rows.memo[self] = CodedRows(codes, labels, weights, self.rule.folds(site))
        coded: CodedRows = rows.memo[self]
        return coded

    def groups(self, rows: SiteRows) -> Int64s | None:
        return find_groups(self.features, self.scope.open(rows).table)


def prepare_embedded(settings: HeadSettings, study: StudyFacts) -> Asking[EmbeddedTable]:
    """Run it `on_embedded`. Raises Invalid if the rows or the settings allow no model."""
    width, asked = settings.encoder.recipe.width, settings.training
    if study.rows > CELLS_MAX // width:
        why = f"a head on this base takes at most {CELLS_MAX // width:,} rows; choose with --where"
        raise Invalid("study_too_large", why)
    preparing.check_offered(asked, study)
    study, counts = yield from count_embedded(study)
    prepared = yield from in_portions(_prepare(settings, study))
    return replace(prepared, facts={**prepared.facts, **counts})


def _prepare(settings: HeadSettings, study: StudyFacts) -> Asking[EmbeddedTable]:
    asked, scope = settings.training, RowScope(max(1, study.rows), settings.person)
    name = match_column(asked.label, study.kinds)
    sensitive = [match_column(own, study.kinds) for own in asked.sensitive]
    (label, target, classes), *profiles = yield from together(
        find_label(name, asked.goal, scope, study, CLASSES_MAX),
        *(profile_column(own, scope) for own in sensitive),
    )
    scope, wishes = replace(scope, label=label), zip(asked.groups, profiles, strict=True)
    _, label, *groups = yield from together(
        preparing.check_sites(scope, study),
        scale_label(scope, target, asked.goal, study),
        *(preparing.find_group_values(wish, own, scope, study) for wish, own in wishes),
    )
    inputs = (settings.encoder.feature,)
    features = preparing.settle_features(asked, label, inputs, (classes, *groups), study)
    goal, outputs, rarest = preparing.choose_goal(asked, features, classes, study)
    (rule, held, counts), weights = yield from together(
        plan_folds(FoldRule(features, asked.seed, _CASE, None), rarest, scope, study),
        find_weights(asked, features, scope),
    )
    width, heaviest = settings.encoder.recipe.width, 1.0 if weights is None else weights.max()
    # The learner needs no bins, but leaves out a column without any.
    columns, cuts = (InputColumn(0),) * width, ((0,),) * width
    table = PooledTable(
        goal, outputs, columns, cuts, int(counts.sum()), held, study.rules.cell_min, float(heaviest)
    )
    if explain_excess(table, VALUES_MAX):
        table = replace(table, held=held[:1])
    if why := explain_excess(table, VALUES_MAX):
        raise Invalid("study_too_large", f"the head needs fewer classes or a smaller base: {why}")
    way = replace(rule, person=None).describe(table.held)
    facts: dict[str, Figure] = {
        "goal": "classification" if isinstance(label, d.ClassLabel) else "regression",
        "held_back": way + (f", by {in_quotes(asked.person)}" if asked.person else ""),
        "folds": len(table.held),
        "held_rows": int(counts[: len(table.held)].sum()),
        "rows": table.rows,
    }
    return EmbeddedTable(features, table, facts, scope, rule, weights)
