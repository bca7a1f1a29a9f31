"""The rounds of version 4: a site's turn, and what all conclude from it."""

import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from decimal import Decimal
from typing import Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from compute.exact.quantize import ONE, Float32s, Int32s, dequantize
from compute.export.api import AllowedFamily, TrainedModel
from compute.flower.array_files import ArrayFile, write_arrays
from compute.models.local_data import LocalData
from compute.models.opening import family_of
from compute.models.scaffold import KEPT_SHARE, CorrectedSteps
from compute.studies.algorithm import StudyFacts
from compute.studies.descriptive.suppression import is_small
from compute.studies.kinds.fedavg.network import JointNetwork, TrainedNetwork, fix_weights
from compute.studies.ring import SumLayout
from compute.studies.rounds.optimizers import JointMomentum
from compute.studies.rounds.training import (
    OWN,
    TRAINED,
    JudgedTurn,
    LocalReply,
    LocalTurn,
    Roster,
    RoundMetric,
    RoundsOutcome,
    Verdict,
)
from compute.studies.rows import SiteRows
from compute.studies.scoring.questions import LIKELIEST
from compute.studies.training.outcome import pack_model
from compute.studies.training.scores import score_settings
from compute.training.local import plan_of_round, train_corrected, train_model
from p2p_aios.errors import Invalid, require
from p2p_aios.types.model import TrainingPlan, count_parameters
from p2p_aios.units import FIXED_ONE

DESCENDED: Final = "weights"
MEASURED: Final = "running_statistics"
"""The two arrays of the rounds. By its name, the second gets the plain mean."""
WARNINGS_DOCUMENT: Final = "warnings"


class TurnSums(NamedTuple):
    """Of one site, or of all in a roster. The first turn evaluates nothing."""

    learned_rows: int
    learning_sites: int
    loss: int = 0
    """Of the held-back rows, in fixed point."""
    held_rows: int = 0
    holding_sites: int = 0
    positives: int = 0
    """The held-back rows that the scores count as positive."""


_HELD_SUMS: Final = len(TurnSums._field_defaults)
"""Those of the held-back rows."""


class WeightArrays:
    """Divides the flat parameters among the arrays of the rounds, and joins these again."""

    def __init__(self, family: AllowedFamily) -> None:
        with family.allowed():
            descended = family_of(family.spec).descended()
        self.descended = np.broadcast_to(descended, count_parameters(family.spec))
        places = {DESCENDED: self.descended, MEASURED: ~self.descended}
        self._places = {name: mask for name, mask in places.items() if mask.any()}

    def split(self, parameters: Int32s) -> dict[str, Float32s]:
        return {name: dequantize(parameters[mask]) for name, mask in self._places.items()}

    def join(self, weights: ArrayFile) -> Int32s:
        """Raises Invalid(`update_diverged`); OSError; ValueError or KeyError for other arrays."""
        flat = np.empty(len(self.descended), np.float32)
        for name, mask in self._places.items():
            flat[mask] = weights.load(name)
        if not np.isfinite(flat).all():
            raise Invalid("update_diverged", "a weight is not finite; lower the learning rate")
        return fix_weights(flat)


@dataclass(frozen=True, slots=True, eq=False)
class NetworkTraining:
    """A `JointTraining`. A site counts by the rows that it learns from."""

    network: JointNetwork
    study: StudyFacts
    arrays: WeightArrays
    first: Int32s = field(repr=False)
    optimizer: JointMomentum
    steps: int
    """As in `PlannedNetworkV4`."""

    @property
    def rounds(self) -> int:
        return self.network.planned.rounds

    @property
    def start(self) -> Mapping[str, NDArray[np.float32]]:
        return self.arrays.split(self.first)

    @property
    def layout(self) -> SumLayout:
        return ((len(TurnSums._fields), 96),)

    @property
    def keeps_mean(self) -> bool:
        return self.steps > 0

    @property
    def ends_with_all(self) -> bool:
        return True

    @property
    def documents(self) -> Mapping[str, str]:
        """For `unfinished.write_model`: the model without its parameters, and the warnings."""
        model = TrainedModel(self.network.inputs.features, self.network.family, self.first[:0])
        warnings = [*sorted(set(self.study.warnings)), *self.study.checked]
        return pack_model(model) | {WARNINGS_DOCUMENT: json.dumps(warnings)}

    def work(self, rows: SiteRows, turn: LocalTurn) -> LocalReply:
        network, parameters = self.network, self.arrays.join(turn.weights)
        with network.opened(rows):
            learned, held = network.inputs.divide(rows)
            if turn.trains and len(learned.y):
                trained = self._train(
                    turn, parameters, learned, network.seed(turn.number, rows.site)
                )
                write_arrays(turn.folder / TRAINED, self.arrays.split(trained))
        sums = TurnSums(len(learned.y), int(len(learned.y) > 0))
        if turn.number > 1 and len(held.y):
            score = network.score_held(rows, parameters)
            watched = score_settings(network.inputs.features).watched
            positives = score.correct if watched == LIKELIEST else int((held.y == watched).sum())
            sums = TurnSums(*sums[:2], score.loss, score.rows, 1, positives)
        return LocalReply(len(learned.y) if turn.trains else 0, sums, _HELD_SUMS, 1 / ONE)

    def judge(
        self, earlier: Sequence[JudgedTurn], number: int, roster: Roster, sums: list[int]
    ) -> Verdict:
        """Losses of different rosters do not compare, so only those of all sites count."""
        total = TurnSums(*sums)
        if len(roster) < len(self.study.sites):
            self._check_roster(number, total)
            return Verdict()
        if number == 1:
            return Verdict()
        loss = Decimal(total.loss) / (total.held_rows * ONE)
        losses = [*_list_losses(earlier).values(), loss]
        worse = len(losses) - 1 - losses.index(min(losses))
        value, name = float(self.network.in_units(loss)), self.network.loss_name
        metric = RoundMetric(number - 1, "evaluate", name, value, total.held_rows)
        return Verdict(
            [metric] if self._shows_loss(total) else [],
            notes={"loss": str(loss), "rows": total.held_rows},
            is_best=not worse,
            is_over=0 < self.network.planned.patience <= worse,
        )

    def keep_best(self, outcome: RoundsOutcome) -> TrainedNetwork:
        losses = _list_losses(outcome.turns)
        parameters = self.arrays.join(require(outcome.best, "the last turn has all sites"))
        best, rows = min(losses, key=losses.__getitem__), outcome.turns[-1].verdict.notes["rows"]
        return TrainedNetwork(parameters, best, losses, rows)

    def _train(self, turn: LocalTurn, start: Int32s, data: LocalData, seed: bytes) -> Int32s:
        planned = self.network.planned
        plan = plan_of_round(planned.plan, turn.number - 1, planned.rounds)
        if not self.steps:
            return train_model(planned.spec, plan, start, data, seed)
        descended, correction = self.arrays.descended, np.zeros(len(start), np.float32)
        correction[descended] = _find_correction(turn)
        steps = CorrectedSteps(self.steps, correction)
        trained = train_corrected(planned.spec, plan, steps, start, data, seed)
        change = dequantize(trained[descended]) - turn.weights.load(DESCENDED)
        _keep_correction(turn, correction[descended], change, plan, self.steps)
        return trained

    def _check_roster(self, number: int, total: TurnSums) -> None:
        rules = self.study.rules
        if total.learned_rows < rules.cohort_min or total.learning_sites < rules.sites_min:
            raise Invalid(
                "cohort_too_small",
                f"a site is absent in round {number}, and a mean needs at least "
                f"{rules.cohort_min} rows from {rules.sites_min} sites or more",
            )

    def _shows_loss(self, total: TurnSums) -> bool:
        """Whether `score_held` would, for the model of this round."""
        rules, parts = self.study.rules, (total.positives, total.held_rows - total.positives)
        if total.held_rows < rules.cohort_min or total.holding_sites < rules.sites_min:
            return False
        return not any(is_small(count, rules.cell_min) for count in parts)


def _list_losses(turns: Sequence[JudgedTurn]) -> dict[int, Decimal]:
    notes = {turn.number - 1: turn.verdict.notes for turn in turns}
    return {number: Decimal(note["loss"]) for number, note in notes.items() if note}


def _find_correction(turn: LocalTurn) -> Float32s | float:
    """Option II of SCAFFOLD: it grows by (own change - mean change) / (rate × steps)."""
    if turn.own is None:
        return 0.0
    own = ArrayFile(turn.own)
    correction: Float32s = own.load("correction")
    number, length = own.load("turn").tolist()
    if turn.mean_change is not None:
        correction += (own.load("change") - turn.mean_change.load(DESCENDED)) / length
    correction *= KEPT_SHARE ** (turn.number - number)
    return correction


def _keep_correction(
    turn: LocalTurn, correction: Float32s, change: Float32s, plan: TrainingPlan, steps: int
) -> None:
    sizes = np.array([turn.number, steps * plan.learning_rate / FIXED_ONE])
    write_arrays(turn.folder / OWN, {"correction": correction, "change": change, "turn": sizes})
