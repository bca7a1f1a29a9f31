"""What a submitter asks of a training."""

from dataclasses import dataclass
from typing import Annotated, Final

from compute.exact.tabular import DEPTH_MAX
from compute.features.document import FeatureText
from p2p_aios.codec.limits import Range, Size

ROUNDS_MAX: Final = 180


@dataclass(frozen=True, slots=True)
class TreeSettings:
    depth: Annotated[int, Range(1, DEPTH_MAX)] | None = None
    """None: by the number of rows."""
    rounds: Annotated[int, Range(1, ROUNDS_MAX)] = 50
    """The most rounds of boosting. Each adds several trees."""


@dataclass(frozen=True, slots=True)
class TrainSettings:
    label: FeatureText
    model: Annotated[str, Size(1, 16)] = "auto"
    """auto, trees or linear."""
    trees: TreeSettings = TreeSettings()
    person: FeatureText | None = None
    time: FeatureText | None = None
    seed: Annotated[int, Range(0, 2**32 - 1)] = 0
    publishes: bool = False
    """Whether the submitter asks for the sites' consent to a model record."""
