"""A turn of each site's ClientApp, and what all sites conclude from its metrics."""

import json
import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

from compute.flower.metrics import METRIC_LAYOUT, measure_metrics, round_mean
from compute.studies.algorithm import StudyFacts
from compute.studies.kinds.flower.phases import PHASES, read_totals, require_enough, show_phase
from compute.studies.kinds.flower.plan import FlowerSettingsV3, make_optimizer
from compute.studies.ring import SumLayout
from compute.studies.rounds.optimizers import JointOptimizer
from compute.studies.rounds.parcels import Parcel
from compute.studies.rounds.training import (
    OWN,
    TRAINED,
    JudgedTurn,
    LocalReply,
    LocalTurn,
    Roster,
    RoundMetric,
    Verdict,
)
from compute.studies.rows import SiteRows
from p2p_aios.errors import Invalid, require

FIGURES_MAX: Final = 200_000
"""The metrics of all rounds. So many fit into a result, also with the longest names."""


@dataclass(frozen=True, slots=True)
class AppTraining:
    """A `JointTraining`."""

    settings: FlowerSettingsV3
    study: StudyFacts
    start: Parcel
    keeps_mean: bool = False
    ends_with_all: bool = False

    @property
    def rounds(self) -> int:
        return self.settings.rounds

    @property
    def optimizer(self) -> JointOptimizer:
        return make_optimizer(self.settings.strategy, json.loads(self.settings.optimizer))

    @property
    def layout(self) -> SumLayout:
        """The metrics of `PHASES`, and whether the last loss is not finite."""
        return (*METRIC_LAYOUT * len(PHASES), (1, 16))

    @property
    def documents(self) -> Mapping[str, str]:
        return {}

    def work(self, rows: SiteRows, turn: LocalTurn) -> LocalReply:
        order = {
            "action": "turn",
            "site": rows.site,
            "run_config": json.loads(self.settings.run_config),
            "messages": self.settings.messages,
            "phases": [*self._list_phases(turn.number).items()],
            "writes": [TRAINED, OWN],
        }
        run_app = require(rows.run_app, "the site has the app")
        said = json.loads(run_app(order, turn.weights.path, turn.own, turn.folder))
        evaluated, trained = (said.get(phase, (0, {})) for phase in PHASES)
        sums = [*measure_metrics(*evaluated), *measure_metrics(*trained)]
        has_diverged = not turn.trains and _has_diverged(*evaluated)
        return LocalReply(float(trained[0]), [*sums, has_diverged])

    def judge(
        self, earlier: Sequence[JudgedTurn], number: int, roster: Roster, sums: list[int]
    ) -> Verdict:
        *totals, diverged = sums
        phases, rules = dict(zip(PHASES, read_totals(totals), strict=True)), self.study.rules
        if number <= self.rounds:
            require_enough(phases["train"], rules)
        elif diverged:
            why = "the loss of the final weights is infinite or NaN"
            raise Invalid("update_diverged", f"{why}; check the app's data and its learning rate")
        is_whole = len(roster) == len(self.study.sites)
        metrics, warnings = list[RoundMetric](), list[str]()
        for name, of_round in self._list_phases(number).items():
            means, said = show_phase(name, phases[name], rules)
            examples = round(phases[name].weight) if is_whole else None
            metrics += (
                RoundMetric(of_round, name, metric, round_mean(mean), examples)
                for metric, mean in means
            )
            warnings += said
        self._check_room(earlier, len(metrics))
        train = phases["train"]
        counts = {"rows": round(train.weight), "empty_sites": len(roster) - train.sites}
        return Verdict(metrics, warnings, counts if number <= self.rounds else {})

    def _list_phases(self, turn: int) -> dict[str, int]:
        """Name the phases of a turn, each with the round to which Flower counts it."""
        numbers = zip(PHASES, (turn - 1, turn), strict=True)
        return {phase: number for phase, number in numbers if 1 <= number <= self.rounds}

    def _check_room(self, earlier: Sequence[JudgedTurn], count: int) -> None:
        """The second turn has both phases, so it shows early what all rounds will need."""
        so_far = sum(len(turn.verdict.metrics) for turn in earlier)
        if so_far + count * (self.rounds - 1 if len(earlier) == 1 else 1) > FIGURES_MAX:
            why = f"a result has room for {FIGURES_MAX:,} metrics of all rounds"
            raise Invalid("flower_reply_unfit", f"{why}; return fewer than {count} in a round")


def _has_diverged(examples: float, metrics: Mapping[str, Any]) -> bool:
    losses = [value for name, value in metrics.items() if "loss" in name.lower()]
    return examples > 0 and any(isinstance(it, float) and not math.isfinite(it) for it in losses)
