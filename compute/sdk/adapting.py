"""Adapts the joint model of a study to one site. It needs no node, and sends nothing."""

import os
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, Final

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from compute.contributor.studies.cells import StudyCells
from compute.exact.quantize import Float64s
from compute.exact.tabular import TableGoal, TableModel
from compute.export.api import (
    TrainedModel,
    as_tabular,
    as_trained,
    check_place,
    describe_odd_values,
    load_model,
)
from compute.features.api import TableColumns, check_types, code_table, read_labels
from compute.features.cells import as_text
from compute.features.document import ClassLabel, FeaturesDocument, NumberLabel
from compute.planning.api import OnWarning, log, open_table
from compute.planning.split import PERSONS_MIN, find_person
from compute.studies.cohort import Cohort, describe_cohort, read_cohort
from compute.studies.folder import PresentedStudy
from compute.studies.model_folder import read_training, write_adapted
from compute.studies.result import Figure, ResultTable
from compute.studies.training.adapting import fit_site
from compute.studies.training.comparison import compare_at_home
from compute.studies.training.counting import SiteTable
from compute.studies.training.doubts import doubt_loss, doubt_table, doubt_tested, say_repeats
from compute.studies.training.importances import find_importances
from compute.studies.training.own_rows import code_own_rows
from compute.studies.training.own_spellings import note_merged_cells
from compute.studies.training.settings import TrainSettings
from compute.studies.training.shortcuts import has_shortcut
from compute.studies.training.summing import at_home
from p2p_aios.errors import Invalid
from p2p_aios.tables.options import DEFAULT_OPTIONS, TableOptions
from p2p_aios.tables.scanning import ScannedTable, UntypedTable

__all__ = ["adapt_model"]

_PARTS: Final = {
    "joint": "the joint model with an intercept for this site",
    "linear": "the site's own linear model",
    "trees": "the site's own trees",
}
_MAYBE_SEEN: Final = (
    "If these rows were part of the study, the joint model has learned from them. Then the scores "
    "of joint, and less so of adapted, are too good: rely on the comparison that the site got in "
    "the study. For other rows, all three are held-back scores."
)
_INHERITED: Final = (
    "The card of the joint model warns that a column or the site gives away the label. This model "
    "builds on that one, so read its warnings, too."
)


@dataclass(frozen=True, slots=True)
class AdaptedModel:
    model: TrainedModel
    shares: dict[str, float]
    """Of `joint`, and of the site's own `linear` and `trees` if they are used."""
    comparison: list[dict[str, Figure]]
    """Too good for `joint` and `adapted`, if the rows were part of the study."""
    shown: PresentedStudy = field(repr=False)


def adapt_model(
    parent: str | os.PathLike[str],
    rows: Any,
    out: str | os.PathLike[str],
    *,
    options: TableOptions = DEFAULT_OPTIONS,
    may_replace: bool = False,
    on_warning: OnWarning = log.warning,
    on_progress: Callable[[float], None] = lambda _: None,
) -> AdaptedModel:
    """parent: the folder of a training. rows: as `TrainedModel` takes them, with the label.

    Raises Invalid: `unknown_model`, `model_folder_taken`, `output_is_input`, `label_unfit`,
    `cohort_too_small`, and as `load_model` and `TrainedModel.predict`.
    """
    training, model = read_training(parent := Path(parent)), load_model(parent)
    if (out := Path(out)).resolve().is_relative_to(parent.resolve()):
        raise Invalid("output_is_input", f"this command reads {parent}; choose a folder outside it")
    check_place(out, may_replace=may_replace)
    joint, features, settings = _open_joint(model), model.features, training.settings
    if not isinstance(settings, TrainSettings):
        settings = TrainSettings(settings.label, person=settings.person, seed=settings.seed)
    with open_table(rows, options, on_warning, features) as loaded:
        check_types(features, loaded.table, with_label=True)
        # Before rows are left out, so that an error names the right line.
        code_table(features, table := loaded.table)
        if isinstance(label := features.label, NumberLabel):
            (cells,) = TableColumns(table, features).require([label.name])
            read_labels(label, cells, features.missing)
        table = _select(table, read_cohort(training.proven.agreement.spec.cohort), on_warning)
        doubts: list[str] = []
        if settings.person is None:
            table, settings = _choose_person(table, features, settings, doubts.append)
        coded, held = code_own_rows(features, settings, table, doubts.append)
        doubts += _doubt_rows(features, table, settings)
    if joint.goal is TableGoal.POISSON and coded.labels.min() < 0:
        raise Invalid("label_unfit", "this model predicts counts or costs; a label is negative")
    odd = describe_odd_values(features, table, model.traits.ignores_tails)
    for note in (*odd, *note_merged_cells(features, table)):
        on_warning(note)
    if lost := len(table) - len(coded.labels):
        why = "they lack the label, person or time, or have a class that the model lacks"
        on_warning(f"{lost:,} of {len(table):,} rows are left out: {why}")
    site, joints = fit_site(joint, coded, settings), dict.fromkeys(held, joint)
    comparison = compare_at_home(
        features, coded, joints, settings, lambda fold: on_progress((1 + fold) / (1 + len(held)))
    )
    doubts += _doubt_scores(comparison, coded.labels[np.isin(coded.folds, held)])
    if has_shortcut(training.result):
        doubts.append(_INHERITED)
    parts = ", ".join(f"{100 * share:.0f} % {_PARTS[name]}" for name, share in site.shares.items())
    shown = write_adapted(
        out, parent, adapted := as_trained(features, site.adapted), comparison,
        rows=len(coded.labels), method=f"Its margins are a weighted mean (stacking): {parts}.",
        warnings=[_MAYBE_SEEN, *doubts],
        importances=at_home(find_importances(features, site.adapted), coded),
        may_replace=may_replace,
    )  # fmt: skip
    return AdaptedModel(adapted, site.shares, comparison.records(), shown)


def adapt_table(model: TrainedModel, table: pa.Table) -> tuple[TrainedModel, TrainedModel]:
    """The site's model alone, and the adapted one: in memory, with the default settings."""
    joint, settings = _open_joint(model), TrainSettings(model.features.label.name)
    site = fit_site(joint, code_own_rows(model.features, settings, table)[0], settings)
    return as_trained(model.features, site.alone), as_trained(model.features, site.adapted)


def _choose_person(
    table: pa.Table, features: FeaturesDocument, settings: TrainSettings, warn: OnWarning
) -> tuple[pa.Table, TrainSettings]:
    """Keep the rows of an identifier that repeats in one fold."""
    used = [own.name for own in (features.label, *features.features)]
    if (repeated := find_person(table, [*used, *settings.complete, *settings.sensitive])) is None:
        return table, settings
    name, persons = repeated
    is_kept_together = persons >= PERSONS_MIN and not settings.time
    warn(say_repeats(name, is_kept_together))
    if not is_kept_together:
        return table, settings
    # A row without an identifier is a person of its own. It would be left out otherwise.
    cells, own = as_text(table[name]), [f"row {row}" for row in range(len(table))]
    cells = pc.if_else(pc.equal(cells, ""), pa.array(own, cells.type), cells)
    table = table.set_column(table.column_names.index(name), name, cells)
    return table, replace(settings, person=name)


def _doubt_rows(features: FeaturesDocument, table: pa.Table, settings: TrainSettings) -> list[str]:
    """Judge the rows, without those of a class that the model lacks."""
    if isinstance(label := features.label, ClassLabel):
        cells = pa.table(TableColumns(table, features).require([label.name]), [label.name])
        table = table.filter(~np.isnan(SiteTable(cells).labels(label)))
    doubts = doubt_table(features, table, has_goal=bool(settings.goal))
    return [text.replace("--ignore.", "--ignore in the study.") for text in doubts]


def _doubt_scores(comparison: ResultTable, labels: Float64s) -> Iterator[str]:
    """Judge the scores of the adapted model. labels: of the held-back rows."""
    rows = len(labels)
    scores = {row["metric"]: row["adapted"] for row in comparison.records()}
    if (r2 := scores.get("r2")) is not None:
        yield from doubt_loss(1 - float(r2), 1, rows, has_classes=False)
    elif (loss := scores.get("log_loss")) is not None:
        shares = np.unique(labels, return_counts=True)[1] / rows
        yield from doubt_loss(float(loss), -float(shares @ np.log(shares)), rows, has_classes=True)
    yield from doubt_tested(rows)


def _open_joint(model: TrainedModel) -> TableModel:
    if (joint := as_tabular(model)) is None:
        raise Invalid("unknown_model", "only trees and linear models of tables can be adapted")
    return joint


def _select(table: pa.Table, cohort: Cohort, on_warning: OnWarning) -> pa.Table:
    if not cohort.terms:
        return table
    tested = pa.table(TableColumns(table).require(names := [*cohort.columns]), names)
    source = UntypedTable(Path("the table"), [tested].__iter__, DEFAULT_OPTIONS)
    cells = StudyCells(ScannedTable(source, lambda _: True), names)
    cells.check(cohort)
    chosen = table.filter(cells.select(cohort, next(cells.parts())[1]))
    where = f"in the study's cohort, where {describe_cohort(cohort)}"
    if not len(chosen):
        raise Invalid("cohort_too_small", f"no row is {where}")
    on_warning(f"{len(chosen):,} of {len(table):,} rows are {where}")
    return chosen
