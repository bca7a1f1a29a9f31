"""The settings of the experiment, and those of one run."""

from dataclasses import dataclass
from typing import Final

from p2p_aios.types.aggregation import Aggregation, AggregationRule, Preparation
from p2p_aios.types.model import Activation, ModelKind, ModelSpec

HONEST: Final = 20
HOSTILE: Final = 5
WORKERS: Final = HONEST + HOSTILE
BATCH: Final = 32
"""Rows of each worker in a step."""
STEPS: Final = 600
MODEL: Final = ModelSpec(ModelKind.MLP, (196, 128, 10), Activation.SIGMOID)
"""Eq. (8) of the whitepaper, for images of 14 × 14 pixels."""
LEARNING_RATE: Final = 0.5
"""The paper has 0.01, with another model."""
BUCKET_SIZE: Final = 2
MOMENTUM: Final = 0.9

RULES: Final = {
    "Mean": AggregationRule.MEAN,
    "Krum": AggregationRule.KRUM,
    "CM": AggregationRule.MEDIAN,
    "RFA": AggregationRule.GEOMETRIC_MEDIAN,
    "CClip": AggregationRule.CENTERED_CLIPPING,
}
"""By the paper's names: CM is the coordinate median, RFA the geometric median. The mean has no
defence. It shows how strong the attacks are."""


@dataclass(frozen=True, slots=True)
class Run:
    """The settings of one run. Equal ones give equal results on the same machine."""

    rule: str
    """Key of RULES."""
    has_buckets: bool
    has_momentum: bool
    attack: str
    """Key of `attackers.ATTACKS`."""
    seed: int

    @property
    def aggregation(self) -> Aggregation:
        rule = RULES[self.rule]
        if rule is AggregationRule.MEAN:
            return Aggregation(rule)
        if self.has_buckets:
            return Aggregation(rule, (Preparation.BUCKETING,), HOSTILE, BUCKET_SIZE)
        return Aggregation(rule, hostile=HOSTILE)
