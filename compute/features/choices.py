"""What a user decides about features. The summary of the columns decides the rest."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Final

from compute.features.cells import tidy, value_key

MISSING: Final = ("NA", "N/A", "#N/A", "NaN", "NULL", "?")
MISSING_KEYS: Final = frozenset({"", *map(value_key, MISSING)})
CATEGORY_ROWS_MIN: Final = 5


class FeatureKind(StrEnum):
    NUMBER = "number"
    CATEGORY = "category"
    DATE = "date"
    TEXT = "text"
    IGNORE = "ignore"


class LearningGoal(StrEnum):
    CLASSIFICATION = "classification"
    REGRESSION = "regression"


@dataclass(frozen=True, slots=True)
class FitChoices:
    goal: LearningGoal | None = None
    kinds: Mapping[str, FeatureKind] = field(default_factory=dict)
    """By the name of the column."""
    identifiers: Sequence[str] = ()
    """Columns that are known to identify rows. They are left out, unless they are in `kinds`."""
    missing: Sequence[str] = ()
    """Further values that mean the same as an empty cell, such as -999."""
    category_rows_min: int = CATEGORY_ROWS_MIN
    """A category with fewer rows is not listed, and counts as unknown."""
    keeps_array: bool = False
    """Whether columns without names are the inputs as they are, as a PyTorch module expects."""
    groups: Sequence[str] = ()
    """Sensitive columns, as `fit_terms` takes them. They are inputs only if they are in `kinds`."""
    positive: str | None = None
    threshold: float | str | None = None
    """The probability from which the positive class is predicted."""
    person: str | None = None
    """The column that says whose row it is. It is never an input, and `category_rows_min` then
    counts persons."""
    times: Sequence[str] = ()
    """Columns that were durations or periods. They are no identifiers, whatever they look like."""

    @property
    def all_missing(self) -> dict[str, str]:
        """The usual values and `missing`, by their `value_key`."""
        return {value_key(text): tidy(text) for text in (*MISSING, *self.missing) if tidy(text)}
