"""What a trial is: one learning task in which some contributors are hostile."""

from dataclasses import dataclass
from typing import Final

from p2p_aios.errors import Invalid
from p2p_aios.types.aggregation import (
    DEFAULT_AGGREGATION,
    Aggregation,
    AggregationRule,
    Preparation,
)
from testnet.lab.strategies.catalogue import ATTACKS, LearningAttack
from testnet.lab.strategies.income import be_honest

HONEST: Final = "honest"
"""In place of an attack: the attackers train honestly."""
ABSENT: Final = "absent"
"""In place of an attack: there are no attackers."""
PEACE: Final = LearningAttack("trains honestly", alone=be_honest)
DEFAULT_RULE: Final = "default"
BUCKET_SIZE: Final = 2

RULES: Final = {rule.name.lower().replace("_", "-"): rule for rule in AggregationRule}
PREPARATIONS: Final = {
    kind.name.lower().replace("_", "-"): kind
    for kind in (
        Preparation.BUCKETING,
        Preparation.MIXING,
        Preparation.ADAPTIVE_CLIPPING,
        Preparation.SCREENING,
    )
}
"""Those that need no more than the number of attackers."""


@dataclass(frozen=True, slots=True)
class Trial:
    """The settings of a trial. Equal ones give equal results."""

    rule: str = DEFAULT_RULE
    """Name of an aggregation rule; each `+` adds a preparation."""
    attack: str = HONEST
    honest: int = 10
    """Number of honest contributors."""
    hostile: int = 2
    """Number of attackers. Each has the capital and the rows of one honest contributor."""
    spread: str = "dirichlet:0.5"
    """How the rows are divided: `dirichlet:ALPHA`, or `gamma:SHARE` of rows divided at random."""
    rounds: int = 10
    seed: int = 0
    base: str = ""
    """A pretrained encoder that learns from the texts in `table`. Empty: the task is digits."""
    table: str = ""
    test: str = ""
    """Empty: rows of `table` are held back."""
    label: str = ""
    text: str = ""
    content: str = ""
    """A hash of base and tables, so that no result is kept for other ones."""


@dataclass(frozen=True, slots=True)
class TrialResult:
    """What became of a trial. Amounts are in the smallest unit."""

    accuracy: float
    """0..1 after the last round, on rows that nobody has used in the task."""
    honest_income: int
    """Mean income of an honest contributor: payments minus lost bonds."""
    hostile_income: int
    """Mean income of an attacker, with all its identities."""
    refused: int
    """Number of hostile updates that the panel refused."""
    voided: int
    """Number of rounds without a new model."""


def attack_of(trial: Trial) -> LearningAttack:
    """Raises Invalid(`unknown_attack`)."""
    if trial.attack in (HONEST, ABSENT):
        return PEACE
    if trial.attack not in ATTACKS:
        raise Invalid("unknown_attack", f"{trial.attack!r} is none of {', '.join(ATTACKS)}")
    return ATTACKS[trial.attack]


def aggregation_of(rule: str, hostile: int) -> Aggregation:
    """The aggregation of a trial. It assumes the true number of attackers.

    Raises Invalid(`unknown_rule`).
    """
    if rule == DEFAULT_RULE:
        return DEFAULT_AGGREGATION
    name, *preparations = rule.split("+")
    if name not in RULES or not PREPARATIONS.keys() >= {*preparations}:
        raise Invalid(
            "unknown_rule",
            f"{rule!r} is none of {', '.join(RULES)}; add any of "
            f"{', '.join(PREPARATIONS)}, each after a plus sign",
        )
    kinds = tuple(PREPARATIONS[each] for each in preparations)
    is_mean = RULES[name] in (AggregationRule.MEAN, AggregationRule.WEIGHTED_MEAN)
    return Aggregation(
        RULES[name],
        kinds,
        # A plain mean withstands nobody, so the chain refuses it with a number of attackers.
        hostile=0 if is_mean and not kinds else hostile,
        bucket_size=BUCKET_SIZE if Preparation.BUCKETING in kinds else 0,
    )
