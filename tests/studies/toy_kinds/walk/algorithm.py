"""Site N has the share N + 1, and adds N + 1 to each weight in each round, scaled by its place."""

from dataclasses import dataclass

import numpy as np
from compute.studies.kinds.walk.options import WalkOptions

from compute.flower.array_files import write_arrays
from compute.studies.algorithm import COUNT_BITS, Algorithm, Repeatability, StudyFacts
from compute.studies.result import StudyResult
from compute.studies.rounds.optimizers import JointMomentum
from compute.studies.rounds.parcels import Parcel, StartFile
from compute.studies.rounds.start import spell_parcel
from compute.studies.rounds.training import (
    TRAINED,
    LocalReply,
    RoundMetric,
    RoundPlan,
    Verdict,
    run_rounds,
)
from compute.studies.rows import RowNeeds
from p2p_aios.errors import Invalid
from p2p_aios.types.studies import StudyKind

MOMENTUM = 0.5
HOOKS = []
"""A test's functions, which get the site and the number of each turn before it is taken."""


@dataclass(frozen=True)
class WalkSettings:
    rounds: int
    values: int
    start_bytes: int


def first_weights(values):
    return {"large": np.zeros(values, np.float32), "small": np.zeros(3, np.float32)}


def step_of(array):
    return np.linspace(-0.01, 0.01, array.size, dtype=np.float32)


def expect(values, rosters):
    """The weights after a round with each of these rosters."""
    walked = velocity = 0.0
    for roster in rosters:
        shares = np.array(roster) + 1
        velocity = MOMENTUM * velocity + (shares @ shares) / shares.sum()
        walked += velocity
    return {name: walked * step_of(array) for name, array in first_weights(values).items()}


@dataclass(frozen=True)
class Walk:
    rounds: int
    start: Parcel
    study: StudyFacts
    optimizer = JointMomentum(MOMENTUM)
    layout = ((1, COUNT_BITS),)
    keeps_mean = ends_with_all = False

    @property
    def documents(self):
        return {}

    def work(self, rows, turn):
        for hook in HOOKS:
            hook(rows.site, turn.number)
        old, share = turn.weights.load_all(), rows.site + 1
        write_arrays(turn.folder / TRAINED, {n: it + share * step_of(it) for n, it in old.items()})
        return LocalReply(share, [rows.count])

    def judge(self, _earlier, number, _roster, sums):
        if sums[0] < self.study.rules.cohort_min:
            raise Invalid("cohort_too_small", "this roster has too few rows")
        return Verdict([RoundMetric(number, "train", "loss", 1 / number, None)])


def settle(options):
    start = StartFile()
    write_arrays(start.path, first_weights(options.values))
    start.seal()
    return WalkSettings(options.rounds, options.values, len(start.attachment)), start


def conduct(settings, study):
    start = yield from spell_parcel(settings.start_bytes)
    outcome = yield from run_rounds(Walk(settings.rounds, start, study), hands_over_weights=True)
    tables = {"metrics": outcome.metrics, "absences": outcome.list_absences(study.sites)}
    return StudyResult(tables, {}, outcome.warnings)


ALGORITHM = Algorithm(
    StudyKind("walk", 1),
    settings=WalkSettings,
    options=WalkOptions,
    settle=settle,
    needs=lambda _: RowNeeds(("x",), complete=("x",)),
    conduct=conduct,
    steps_max=1,
    title="a walk",
    repeats=Repeatability.NEVER,
    plan_rounds=lambda settings: RoundPlan(settings.rounds, settings.values + 3),
)
