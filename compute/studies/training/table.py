"""What a learner knows of the pooled table, what a site holds of it, and what a learner returns."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final, Protocol

from compute.exact.quantize import Float64s, Int32s, Int64s
from compute.exact.tabular import InputColumn, TableGoal, TableModel, UInt8s
from compute.features.document import FeaturesDocument
from compute.studies.result import Figure
from compute.studies.rows import SiteRows

FOLDS: Final = 5
NO_FOLD: Final = 255
"""What the last fit holds back. No row has this fold."""
CUTS_MAX: Final = 254
CLASSES_MAX: Final = 32
LABEL_MAX: Final = 4096
"""In units of its scale."""
WEIGHT_MAX: Final = 256


@dataclass(frozen=True, slots=True)
class PooledTable:
    goal: TableGoal
    outputs: int
    columns: tuple[InputColumn, ...]
    cuts: tuple[tuple[int, ...], ...]
    """For a column of numbers, the ascending codes at which a bin begins, apart from the first."""
    rows: int
    held: tuple[int, ...]
    """The folds that are held back, each by a fit of its own: one, or all for cross-validation."""
    cell_min: int
    weight_max: float = 1.0
    seed: int = 0

    @property
    def fits(self) -> tuple[int, ...]:
        """The fold that each fit leaves out. All fits share their steps."""
        return (*self.held, NO_FOLD)


@dataclass(frozen=True, slots=True, eq=False)
class CodedRows:
    """A site's rows, in memory. All arrays are contiguous."""

    codes: Int32s
    labels: Float64s
    """The number of the class, or the scaled label."""
    weights: Float64s
    """Positive, and about 1 in the mean of all sites."""
    folds: UInt8s
    memo: dict[Any, Any] = field(default_factory=dict, init=False, repr=False)
    """What questions keep for later steps. It only saves time: a restart empties it."""


class CodedTable(Protocol):
    """What all sites know of the pooled table, and how each codes its rows."""

    @property
    def features(self) -> FeaturesDocument: ...

    @property
    def table(self) -> PooledTable: ...

    def read(self, rows: SiteRows) -> CodedRows: ...

    def groups(self, rows: SiteRows) -> Int64s | None:
        """As `find_groups`, for the rows of `read`."""


@dataclass(frozen=True, slots=True)
class FittedModels:
    final: TableModel
    """From all rows."""
    held: tuple[TableModel, ...]
    """For each of `PooledTable.held`, from all other rows."""
    loss: float
    """The weighted mean of `row_losses` on the rows that were held back."""
    facts: Mapping[str, Figure] = field(default_factory=dict)
    curve: Sequence[tuple[float, float]] = ()
    """That loss for each number of trees, or for each penalty."""
    warnings: Sequence[str] = ()
