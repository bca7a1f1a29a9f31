"""The settings of a validation, and what a site adds up for it."""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Annotated, Final, Protocol

import numpy as np
import pyarrow as pa

from compute.exact.forward import cross_entropy
from compute.exact.quantize import ONE, Float64s, Int32s
from compute.export.api import TrainedModel
from compute.fairness.tally import Decisions, decide, positive_of
from compute.features.api import (
    TableColumns,
    doubt_type,
    inputs_of,
    number_groups,
    plain_types,
    read_labels,
    read_typed,
)
from compute.features.document import COLUMNS_MAX, FeaturesDocument, FeatureText, TypedColumn
from compute.models.decision import softmax
from compute.models.metrics import log_odds
from compute.studies.algorithm import COUNT_BITS
from compute.studies.ring import SumLayout, layout_values
from compute.studies.rows import RowChunk, SiteRows
from compute.studies.rules import LEVELS_MAX
from compute.studies.scoring.attachment import ModelOutline, unpack_model
from compute.studies.scoring.cells import CELLS, cell_of
from p2p_aios.codec.limits import Size
from p2p_aios.codec.versions import Since
from p2p_aios.errors import Invalid
from p2p_aios.tables.codebooks import merge_unknown
from p2p_aios.tables.names import column_key, quoted
from p2p_aios.tables.times import with_periods
from p2p_aios.types.fairness import SENSITIVE_MAX, FairnessTerms, SensitiveColumns, count_groups

UNIT: Final = 1 << 128
"""Stands for 1 in a sum of real numbers."""
SUM_BITS: Final = 512
LABEL_MAX: Final = 2.0**64
"""The largest label, in units of its scale. Sums of its fourth power fit in `SUM_BITS`."""
LIKELIEST: Final = -1
"""In place of a positive class: the one that is predicted for the row."""
PART_SIZE: Final = CELLS + 7
"""The cells of some rows, and then the sums of `_terms`."""
OUTPUTS: Final = "\0outputs"
"""The column in which a site has the outputs for its images."""

ScoreSource = Callable[["ScoreQuestion", SiteRows], list[int]]
"""Scores a site's rows, and sums what the question adds for each `ScoredBatch`."""


@dataclass(frozen=True, slots=True)
class GroupWish:
    """As a `SensitiveColumn`. Without values, the study finds them."""

    TAG = "GroupWish"

    name: FeatureText
    values: Annotated[tuple[FeatureText, ...], Size(0, LEVELS_MAX)]
    has_bands: bool

    def __str__(self) -> str:
        if not self.values:
            return self.name
        return f"{self.name} ({'cut at ' if self.has_bands else ''}{', '.join(self.values)})"


@dataclass(frozen=True, slots=True)
class ScoreSettings:
    TAG = "ScoreSettings"

    model: ModelOutline
    label: FeatureText
    positive: FeatureText | None
    """As in `FairnessTerms`. More than two classes need none."""
    groups: Annotated[tuple[GroupWish, ...], Size(0, SENSITIVE_MAX)]
    images: bool = field(default=False, compare=False)
    """Whether the model's one column has the paths of images."""

    @property
    def watched(self) -> int:
        """The place of the class whose calibration is shown."""
        classes = self.model.classes
        return classes.index(self.positive) if self.positive in classes else LIKELIEST

    @property
    def literal_columns(self) -> tuple[str, ...]:
        """Those in which the model tells 1.10 from 1.1."""
        return ()


@dataclass(frozen=True, slots=True)
class ScoreSettingsV3(ScoreSettings):
    TAG = ScoreSettings.TAG

    literal: Annotated[tuple[FeatureText, ...], Size(0, COLUMNS_MAX + 1), Since(5)] = field(
        default=(), compare=False
    )

    @property
    def literal_columns(self) -> tuple[str, ...]:
        return self.literal


@dataclass(frozen=True, slots=True)
class ScoreSettingsV4(ScoreSettingsV3):
    TAG = ScoreSettings.TAG

    types: Annotated[tuple[TypedColumn, ...], Size(0, 2 * COLUMNS_MAX), Since(6)] = field(
        default=(), compare=False
    )
    """As in the model's features, for warnings."""


@dataclass(frozen=True, slots=True)
class ScoredBatch:
    groups: Callable[[SensitiveColumns], Decisions]
    """As `number_groups`."""
    outputs: Int32s
    decided: Decisions
    truth: Decisions

    def scores(self, place: int) -> Int32s:
        z = np.sort(self.outputs, axis=1) if place == LIKELIEST else self.outputs
        return log_odds(z, place)

    def bins(self, place: int, edges: Sequence[int]) -> Decisions:
        """Each row's bin, by the log odds of a class. edges: where all bins but the first begin."""
        return np.searchsorted(edges, self.scores(place), "right")

    def chosen(self, place: int) -> Decisions:
        return self.decided if place == LIKELIEST else np.full_like(self.decided, place)


class ScoreQuestion(Protocol):
    @property
    def layout(self) -> SumLayout: ...

    def add(self, batch: ScoredBatch) -> Iterator[int]: ...


@dataclass(frozen=True, slots=True)
class CountLabelled:
    """Rows with a label, sites with such rows, those of them that allow no figures of their own,
    and the sum of a regression's labels in its scale."""

    TAG = "CountLabelled"

    settings: ScoreSettings
    consenting: tuple[int, ...] = ()

    @property
    def layout(self) -> SumLayout:
        return ((3, COUNT_BITS), (1, SUM_BITS))

    def measure(self, rows: SiteRows) -> list[int]:
        def add(_model: TrainedModel, _table: pa.Table, truth: Decisions) -> Iterator[list[int]]:
            total = 0 if self.settings.model.classes else truth.sum()
            yield [len(truth), round(total / float(self.settings.model.scale) * UNIT)]

        count, total = _add_labelled(self.settings, rows, 2, add)
        return [count, count > 0, count > 0 and rows.site not in self.consenting, total]


@dataclass(frozen=True, slots=True)
class CountScores:
    """For each class and each of its bins: the rows of other classes, and its own."""

    TAG = "CountScores"

    settings: ScoreSettings
    curves: tuple[tuple[int, tuple[int, ...]], ...]
    """The arguments of `ScoredBatch.bins`."""
    source: ScoreSource = field(compare=False)

    @property
    def layout(self) -> SumLayout:
        return tuple((2 * len(edges) + 2, COUNT_BITS) for _, edges in self.curves)

    def measure(self, rows: SiteRows) -> list[int]:
        return self.source(self, rows)

    def add(self, batch: ScoredBatch) -> Iterator[int]:
        for place, edges in self.curves:
            codes = 2 * batch.bins(place, edges) + (batch.truth == batch.chosen(place))
            yield from np.bincount(codes, minlength=2 * len(edges) + 2).tolist()


@dataclass(frozen=True, slots=True)
class SumErrors:
    """The confusion matrix, and then a part for each bin and for each group."""

    TAG = "SumErrors"

    settings: ScoreSettings
    edges: tuple[int, ...]
    columns: SensitiveColumns
    mean: float
    """The mean of a regression's labels, in their scale."""
    source: ScoreSource = field(compare=False)

    @property
    def layout(self) -> SumLayout:
        parts = len(self.edges) + 1 + count_groups(self.columns)
        return ((len(self.settings.model.classes) ** 2, COUNT_BITS), (parts * PART_SIZE, SUM_BITS))

    def measure(self, rows: SiteRows) -> list[int]:
        return self.source(self, rows)

    def add(self, batch: ScoredBatch) -> Iterator[int]:
        settings, truth, decided = self.settings, batch.truth, batch.decided
        if size := len(settings.model.classes):
            yield from np.bincount(truth * size + decided, minlength=size * size).tolist()
            place = settings.watched
            cells = cell_of(truth == place, decided == place, truth != decided)
            divisions = [batch.bins(place, self.edges)]
        else:
            least = float(settings.positive or 0)
            cells = cell_of(truth >= least, decided >= least, False)
            divisions = [np.zeros_like(cells)]
        if self.columns:
            groups = batch.groups(self.columns)
            divisions += list(groups.T + len(self.edges) + 1)
        terms = [*(cells == cell for cell in range(CELLS)), *(self._terms(batch) * float(UNIT))]
        sums = np.zeros((len(self.edges) + 1 + count_groups(self.columns), PART_SIZE))
        for column, term in enumerate(terms):
            sums[:, column] = sum(np.bincount(parts, term, len(sums)) for parts in divisions)
        yield from map(round, sums.ravel().tolist())

    def _terms(self, batch: ScoredBatch) -> Float64s:
        """(terms, rows): the losses, and the products that their intervals need."""
        if not self.settings.model.classes:
            scale = float(self.settings.model.scale)
            error = np.abs(batch.decided - batch.truth) / scale
            spread = np.abs(batch.truth / scale - self.mean)
            e2, s2 = error * error, spread * spread
            return np.stack([error, e2, e2 * e2, spread, s2, s2 * s2, e2 * s2])
        chances, rows = softmax(batch.outputs), np.arange(len(batch.truth))
        predicted = chances[rows, batch.chosen(self.settings.watched)]
        chances[rows, batch.truth] -= 1
        brier = np.square(chances).sum(axis=1) / (2 if chances.shape[1] == 2 else 1)
        loss = cross_entropy(batch.outputs, batch.truth) / ONE
        return np.stack([predicted, brier, brier * brier, loss, loss * loss])


@dataclass(frozen=True, slots=True)
class CountHolders:
    """For each group, the sites with rows in it. One that allows its figures counts twice."""

    TAG = "CountHolders"

    settings: ScoreSettings
    columns: SensitiveColumns
    consenting: tuple[int, ...]

    @property
    def layout(self) -> SumLayout:
        return ((count_groups(self.columns), 16),)

    def measure(self, rows: SiteRows) -> list[int]:
        size = count_groups(self.columns)

        def add(_model: TrainedModel, table: pa.Table, _truth: Decisions) -> Iterator[list[int]]:
            groups = _groups_of(self.settings, self.columns, table)
            yield np.bincount(groups.ravel(), minlength=size).tolist()

        counts = _add_labelled(self.settings, rows, size, add) if size else []
        return [(1 + (rows.site in self.consenting)) * (count > 0) for count in counts]


def _groups_of(settings: ScoreSettings, columns: SensitiveColumns, table: pa.Table) -> Decisions:
    return number_groups(
        FairnessTerms(columns, ""), TableColumns(plain_types(table)), settings.model.missing
    )


def add_attached(settings: ScoreSettings, question: ScoreQuestion, rows: SiteRows) -> list[int]:
    """With its settings, the `ScoreSource` of the model in the attachment."""

    def add(model: TrainedModel, table: pa.Table, truth: Decisions) -> Iterator[list[int]]:
        features, inputs, start = model.features, table, 0
        if not settings.model.columns and table.num_columns > features.width:
            spelled = (TableColumns(table).spelling(group.name) for group in settings.groups)
            inputs = table.drop_columns([*filter(None, spelled)])
        known = [(np.array(table[OUTPUTS].to_pylist(), np.int32), 0)] if settings.images else None
        for z, _ in known or model.output_batches(inputs):
            part = slice(start, start := start + len(z))
            decided = decide(features.label, z, positive_of(features))
            groups = partial(_groups_of, settings, table=table[part])
            yield list(question.add(ScoredBatch(groups, z, decided, truth[part])))

    return _add_labelled(settings, rows, layout_values(question.layout), add)


def _add_labelled(
    settings: ScoreSettings,
    rows: SiteRows,
    size: int,
    add: Callable[[TrainedModel, pa.Table, Decisions], Iterator[list[int]]],
) -> list[int]:
    packed = (settings.model, rows.attachment, rows.modules, rows.bases)
    codebooks = rows.codebooks

    def add_chunk(chunk: RowChunk) -> list[int]:
        model, total = unpack_model(*packed), np.zeros(size, object)
        label = replace(model.features.label, name=settings.label)
        name = TableColumns(chunk.table).spelling(label.name)
        levels = inputs_of(model.features).purpose.levels
        learned = {**levels, column_key(label.name): settings.model.classes}
        cells = merge_unknown(with_periods(chunk.table), codebooks, learned, [])
        _check_types(model.features, cells, name)
        try:
            given = read_typed(model.features, model.features.label.name, cells[name])
            truth, is_labelled = read_labels(label, given, settings.model.missing)
            if (np.abs(truth) > LABEL_MAX * float(settings.model.scale)).any():
                raise Invalid("cell_unfit", "a label is too large", column=label.name)
            table = cells.drop_columns([name]).filter(is_labelled)
            for vector in add(model, table, truth[is_labelled]):
                total += np.array(vector, object)
        except Invalid as fault:
            if fault.code != "label_unfit":  # Another chunk may have labels.
                raise _without_cells(fault) from None
        return list(total)

    return rows.add(add_chunk)


def _check_types(features: FeaturesDocument, cells: pa.Table, label: str | None) -> None:
    """Refuse durations and times that the model would misread. The message repeats no cell."""
    doubts = [*TableColumns(cells).doubt_types(features)]
    doubts += doubt_type(features, features.label, cells[label])
    if doubts:
        raise Invalid("study_column_unfit", doubts[0])


def _without_cells(fault: Invalid) -> Invalid:
    """An error for the submitter. The original names the row, and a module's may quote it."""
    if fault.code == "column_missing":
        return fault
    why = "the model fails on the rows"
    if column := fault.details.get("column"):
        why = f"column {quoted(column)} has a cell that the model cannot read, or an unknown class"
    return Invalid(fault.code, f"{why}; `aios model score` shows the cause to the site's owner")
