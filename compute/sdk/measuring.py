"""The fairness of a model on a table: a part of `compute.sdk.fairness`."""

import os
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

import pyarrow as pa

from compute.export.api import TrainedModel, describe_odd_values, load_model
from compute.export.manifest import is_model_folder
from compute.fairness.ideal import look_up
from compute.fairness.tally import Decisions, tally
from compute.fairness.words import describe_no_choice
from compute.features.api import (
    TableColumns,
    choose_positive,
    fit_terms,
    number_groups,
    read_labels,
    summarize,
)
from compute.features.cells import value_key
from compute.features.document import FeatureLabel, FeaturesDocument
from compute.planning.api import OnWarning, log, read_noted, warn_of_text
from compute.planning.split import locating
from p2p_aios.ledger.fairness.report import GROUP_ROWS_MIN, FairnessReport, make_report
from p2p_aios.tables.names import quoted
from p2p_aios.tables.options import DEFAULT_OPTIONS, TableOptions
from p2p_aios.tables.reader import LoadedTable
from p2p_aios.types.fairness import REPORTED_GROUPS_MAX


def measure_fairness(
    model: TrainedModel | str | os.PathLike[str],
    rows: Any,
    groups: Sequence[str] = (),
    *,
    label: str | None = None,
    ideal: Any = None,
    positive: str | None = None,
    group_rows_min: int = GROUP_ROWS_MIN,
    reading: TableOptions = DEFAULT_OPTIONS,
    on_warning: OnWarning = log.warning,
) -> FairnessReport:
    """The report of a model, or of a model folder, on a table. It needs no node.

    By default, `groups`, `label` and `positive` are those of the model's task. Raises Invalid:
    `groups_malformed`, `unknown_class`, and as `load_table`, `look_up` and `TrainedModel`.
    """
    model = model if isinstance(model, TrainedModel) else load_model(model)
    model.check_predicts()
    features, loaded = model.features, read_noted(rows, reading, on_warning, model.features)
    target = replace(features.label, name=label or features.label.name)
    missing = {*map(value_key, (*features.missing, *reading.missing))}
    decisions = find_ideal(loaded, target.name, ideal, features)
    wanted, is_given = read_ideal(target, decisions, missing, on_warning)
    with locating(loaded) as table:
        columns, terms = TableColumns(table, features), features.fairness
        stored = terms or features.decision
        positive = positive or (stored.positive if stored else None)
        if groups or terms is None:
            summary = TableColumns(summarize(table, missing=missing), features)
            terms = fit_terms(summary, groups, target, positive, 1, REPORTED_GROUPS_MAX)
        terms = replace(terms, positive=choose_positive(target, positive))
        numbers = number_groups(terms, columns, missing)
        # A model that takes columns by their order must know which ones are not for it.
        told = replace(features, label=target, fairness=terms)
        decided = replace(model, features=told).decide_here(table, loaded.path.parent)
    warn_of_text(features, loaded, on_warning)
    for note in describe_odd_values(features, loaded.table, model.traits.ignores_tails):
        on_warning(note)
    tallies = tally(terms, target, decided[is_given], wanted[is_given], numbers[is_given])
    report = make_report(terms, model.family.spec.objective, tallies, group_rows_min)
    for note in describe_no_choice(report):
        on_warning(note)
    for column in (c for c in report.columns if not groups and c.parity_difference is None):
        on_warning(
            f"{loaded.path}: few values of {quoted(column.name)} are in the groups of the model's "
            "task; --group makes groups of the values in this table"
        )
    return report


def find_ideal(
    loaded: LoadedTable, label: str, ideal: Any, features: FeaturesDocument | None = None
) -> LoadedTable:
    """One column with the ideal decision for each row. It knows from where each has come."""
    if isinstance(ideal, str | os.PathLike) and is_model_folder(os.fspath(ideal)):
        ideal = load_model(ideal)
    if ideal is not None and not isinstance(ideal, TrainedModel):
        return look_up(read_noted(ideal, DEFAULT_OPTIONS, lambda _: None), label, loaded)
    with locating(loaded) as table:
        if ideal is None:
            (column,) = TableColumns(table, features).require([label])
            return replace(loaded, table=pa.table({label: column}))
        places = ideal.decide_here(table, loaded.path.parent)
        decided = pa.table({label: ideal.classes[places] if len(ideal.classes) else places})
    return replace(loaded, path=Path(f"the reference model on {loaded.path}"), table=decided)


def read_ideal(
    label: FeatureLabel, decisions: LoadedTable, missing: set[str], on_warning: OnWarning
) -> tuple[Decisions, Decisions]:
    """As `read_labels`, for the result of `find_ideal`."""
    with locating(decisions) as table:
        wanted, is_given = read_labels(label, table.column(0), missing)
    if lacking := int((~is_given).sum()):
        on_warning(f"{decisions.path}: rows without an ideal decision are left out: {lacking:,}")
    return wanted, is_given
