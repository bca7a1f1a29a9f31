"""Codes a site's table for a finished model, with folds and weights by the training's settings."""

from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Any, TypeVar

import numpy as np
import pyarrow as pa

from compute.features.api import TableColumns
from compute.features.document import ClassLabel, FeaturesDocument, NumberLabel
from compute.studies.algorithm import Asking, StudyFacts
from compute.studies.rows import RowChunk, SiteRows
from compute.studies.rules import DisclosureRules
from compute.studies.training.counting import RowScope
from compute.studies.training.folds import FoldRule, code_site, find_latest, plan_folds
from compute.studies.training.profiles import profile_column
from compute.studies.training.settings import TrainSettings
from compute.studies.training.summing import answer_all
from compute.studies.training.table import FOLDS, CodedRows
from compute.studies.training.weighing import find_weights, place_rows
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import listed, quoted

T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class OneChunk:
    table: pa.Table

    def map(self, function: Callable[..., T], *arguments: Iterable[Any]) -> Iterator[T]:
        return map(function, [RowChunk(self.table)], *arguments)


def code_own_rows(
    features: FeaturesDocument,
    settings: TrainSettings,
    table: pa.Table,
    warn: Callable[[str], None] = lambda _: None,
) -> tuple[CodedRows, tuple[int, ...]]:
    """Those with a known label, and the folds to hold back.

    Raises Invalid: `label_unfit`, `study_column_unfit`, and as `code_table`.
    """
    label, columns = features.label, TableColumns(table, features)
    assert isinstance(label, ClassLabel | NumberLabel), "a table has no chats"
    names = [*(own.name for own in (label, *features.features)), *settings.complete]
    names = [*dict.fromkeys([*names, *settings.sensitive * settings.reweighs])]
    table = pa.table(dict(zip(names, columns.require(names), strict=True)))
    table = table.filter(table[settings.time].is_valid()) if settings.time else table
    rows, scope = (
        SiteRows(OneChunk(table), {}, len(table), 0),
        RowScope(len(table), settings.person, label),
    )
    if not len(table) or not len(scope.open(rows).table):
        wanted = f"one of {listed(label.classes)}" if isinstance(label, ClassLabel) else "a number"
        raise Invalid("label_unfit", f"no complete row has {wanted} in {quoted(label.name)}")
    rule, held = FoldRule(features, settings.seed, settings.person, None), tuple(range(FOLDS))
    if settings.time:
        with suppress(Invalid):  # All rows of one site may have the same time.
            time = _answer(profile_column(settings.time, scope), rows)
            rule = replace(rule, latest=_answer(find_latest(time, scope, 1), rows))
    study = StudyFacts((), (), DisclosureRules(1, 1), b"", len(table), 0, {})
    with suppress(Invalid):  # At home, a fold may be empty.
        rule, held, _ = _answer(plan_folds(rule, len(table), scope, study), rows)
    for text in study.warnings:
        warn(text)
    kinds, site = _answer(find_weights(settings, features, scope), rows), scope.open(rows)
    weights = np.ones(len(site.table))
    if kinds is not None:
        weights = kinds.take(place_rows(site, features, kinds.shape))
    return CodedRows(*site.once(code_site, features), weights, rule.folds(site)), held


def _answer[T](asking: Asking[T], rows: SiteRows) -> T:
    return answer_all(asking, lambda question: question.measure(rows))
