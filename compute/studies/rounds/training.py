"""What a kind of study provides for its rounds, and what it gets back.

    def conduct(settings, study):
        outcome = yield from run_rounds(MyTraining(settings, study))
        return StudyResult(...)

In *turn* N, each site evaluates the weights after N - 1 rounds, and trains on them. A last turn
only evaluates. The sites store the state after each round, so a restart repeats the steps before
the rounds, and no round that has finished.
"""

from collections.abc import Generator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final, NamedTuple, Protocol

from numpy.typing import NDArray

from compute.flower.array_files import ArrayFile
from compute.studies.result import ResultTable
from compute.studies.ring import SumLayout
from compute.studies.rounds.optimizers import JointOptimizer
from compute.studies.rounds.parcels import Parcel
from compute.studies.rows import SiteRows

ROUNDS_MAX: Final = 2000
VALUES_MAX: Final = 1 << 33
TRAINED: Final = "trained"
OWN: Final = "own"
"""The files of a turn. See `LocalTurn.folder`."""

Roster = tuple[int, ...]
"""The places of the sites that take part, in order."""


class RoundMetric(NamedTuple):
    """A figure that the submitter may see: the disclosure rules have been applied."""

    round: int
    phase: str
    """`train` or `evaluate`."""
    name: str
    value: float | None
    examples: int | None
    """None if a site was absent, because the difference would be that site's own count."""


@dataclass(frozen=True, slots=True)
class Verdict:
    """What all sites conclude from the further sums of a turn, before any weights leave."""

    metrics: Sequence[RoundMetric] = ()
    warnings: Sequence[str] = ()
    """For the submitter, too."""
    notes: Mapping[str, Any] = field(default_factory=dict)
    """JSON for later verdicts and for the end. It stays with the sites."""
    is_best: bool = False
    """Whether to keep the weights that were evaluated as `RoundsOutcome.best`."""
    is_over: bool = False
    """Whether to stop early. The weights that were evaluated are then the last ones."""


@dataclass(frozen=True, slots=True)
class JudgedTurn:
    number: int
    roster: Roster
    verdict: Verdict


@dataclass(frozen=True, slots=True)
class LocalTurn:
    """What a site works on."""

    number: int
    trains: bool
    """False in the last turn."""
    weights: ArrayFile
    own: Path | None
    """The file `OWN` of the site's latest turn, if it has written one. Never change it."""
    mean_change: ArrayFile | None
    """With `JointTraining.keeps_mean`: the mean change of the round before, without the joint
    optimizer. None unless the site's latest turn was in that mean."""
    folder: Path
    """Empty. It gets `TRAINED`, an array file with all or some of the arrays, unless the site's
    share is 0; and perhaps `OWN`, whatever the site wants to have in its next turn."""


@dataclass(frozen=True, slots=True)
class LocalReply:
    share: float
    """The site's weight in the mean, such as its rows: 0 to 2^48."""
    sums: Sequence[int]
    """As `JointTraining.layout` says."""
    whole_only: int = 0
    """So many of the last sums become zeros if a site is absent. Otherwise, the difference from a
    turn with all sites would show that site's own."""
    step: float = 0.0
    """Between the values of `TRAINED`, if they are in fixed point. See `dither`."""


class JointTraining(Protocol):
    """All but `work` must give the same bits at every site, as `conduct` must."""

    @property
    def rounds(self) -> int: ...

    @property
    def start(self) -> Parcel | Mapping[str, NDArray[Any]]:
        """The first weights: a file that the submitter uploads, or arrays that all sites have."""

    @property
    def optimizer(self) -> JointOptimizer: ...

    @property
    def layout(self) -> SumLayout:
        """Of the further sums of a turn."""

    @property
    def keeps_mean(self) -> bool:
        """See `LocalTurn.mean_change`."""

    @property
    def ends_with_all(self) -> bool:
        """Whether the last turn waits for absent sites, because later steps need them. Only a
        verdict on all sites may then stop early."""

    @property
    def documents(self) -> Mapping[str, str]:
        """What the submitter needs beside the weights of a study that ends early."""

    def work(self, rows: SiteRows, turn: LocalTurn) -> LocalReply:
        """A site's turn. Its outcome is stored, so it need not be repeatable.

        Raises Invalid. After `flower_app_failed`, the site tries again.
        """

    def judge(
        self, earlier: Sequence[JudgedTurn], number: int, roster: Roster, sums: list[int]
    ) -> Verdict:
        """Raises Invalid, such as `cohort_too_small` if this roster breaks a disclosure rule.

        If it lacks a site, the sites then repeat the turn with all.
        """


@dataclass(frozen=True, slots=True)
class RoundPlan:
    """What the submitter knows beforehand. See `Algorithm.plan_rounds`."""

    rounds: int
    values: int
    """Of the model. Both may be upper bounds."""


@dataclass(frozen=True, slots=True)
class RoundsOutcome:
    rounds: int
    """Those that have finished."""
    turns: Sequence[JudgedTurn]
    warnings: Sequence[str]
    """Those of the verdicts and of the averaging, each once."""
    weights: ArrayFile
    best: ArrayFile | None

    @property
    def metrics(self) -> ResultTable:
        return tabulate_metrics([row for turn in self.turns for row in turn.verdict.metrics])

    def list_absences(self, sites: Sequence[str]) -> ResultTable:
        """A row for each round and each site that was not in its mean."""
        rows = [
            (turn.number, name)
            for turn in self.turns[: self.rounds]
            for place, name in enumerate(sites)
            if place not in turn.roster
        ]
        return ResultTable(("round", "site"), rows)


@dataclass(frozen=True, slots=True)
class RunRounds:
    """In place of a question. It gets a `RoundsOutcome`, where a question gets a total."""

    training: JointTraining
    hands_over_weights: bool


def run_rounds(
    training: JointTraining, *, hands_over_weights: bool = False
) -> Generator[Any, Any, RoundsOutcome]:
    """Once in a study.

    hands_over_weights: whether the submitter gets the last weights as a file beside the result,
    which then names it in its document `parcels.WEIGHTS_DOCUMENT`.
    """
    outcome: RoundsOutcome = yield RunRounds(training, hands_over_weights)
    return outcome


def tabulate_metrics(metrics: Sequence[RoundMetric]) -> ResultTable:
    return ResultTable(("round", "phase", "metric", "value", "examples"), [*map(tuple, metrics)])
