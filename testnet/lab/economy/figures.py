"""Compares strategies with honest work, over several repetitions of the same economy."""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import asdict, dataclass, replace
from math import sqrt
from statistics import fmean
from typing import Any, Final

from testnet.lab.economy.strategies import HONEST
from testnet.lab.economy.trial import EconomyResult, EconomyTrial, play
from testnet.lab.findings import HeatMap, Tile, income_tile

CERTAIN_ERRORS: Final = 3
"""A difference counts if it is larger than so many standard errors."""

EconomyResults = dict[EconomyTrial, EconomyResult]


@dataclass(frozen=True, slots=True)
class Scene:
    """An economy without its strategy and seed."""

    contributors: int
    payment: float

    @property
    def title(self) -> str:
        owners = "1 owner" if self.contributors == 1 else f"{self.contributors} owners"
        return f"{owners}\n{self.payment:g} AIOS"


@dataclass(frozen=True, slots=True)
class Comparison:
    """A strategy in a scene, over all seeds."""

    strategy: str
    scene: Scene
    income_aios: float
    """Mean income of an owner with this strategy."""
    fair_aios: float
    """Mean income of all owners if all are honest."""
    ratio: float
    """`income_aios` as a share of `fair_aios`."""
    error: float
    """Standard error of `ratio`, because the chain draws who gets which work."""
    luck: float
    """What the same owners earn with honest work, as a share of what all owners earn. A few owners
    hardly change the draws of an economy, so the same ones are lucky with each strategy."""
    bystander_ratio: float
    """Income of an honest owner beside them, as a share of its income if all are honest."""

    @property
    def pays(self) -> bool:
        """Whether the strategy surely earns more than honest work."""
        fair = max(1, self.luck)
        return self.strategy != HONEST.name and self.ratio > fair + CERTAIN_ERRORS * self.error


def run_economies(
    trials: Iterable[EconomyTrial], report: Callable[[float], None]
) -> EconomyResults:
    """Play all trials. report: is told the share that is done, 0 to 1. Raises as `play`."""
    wanted = list(dict.fromkeys(trials))
    found: EconomyResults = {}
    for trial in wanted:
        found[trial] = play(trial)
        report(len(found) / len(wanted))
    return found


def compare(results: EconomyResults) -> list[Comparison]:
    """The results must contain each trial also with honest owners only."""
    groups: dict[tuple[str, Scene], list[EconomyTrial]] = {}
    for trial in results:
        scene = Scene(trial.contributors, trial.payment)
        groups.setdefault((trial.strategy, scene), []).append(trial)
    return [
        _compare(results, strategy, scene, trials) for (strategy, scene), trials in groups.items()
    ]


def _compare(
    results: EconomyResults, strategy: str, scene: Scene, trials: Sequence[EconomyTrial]
) -> Comparison:
    found = [results[trial] for trial in trials]
    fair = fmean(_fair_income(results, trial) for trial in trials)
    spread = fmean(results[replace(trial, strategy=HONEST.name)].spread_aios for trial in trials)
    income = fmean(each.income_aios for each in found)
    honest = fmean(results[replace(trial, strategy=HONEST.name)].income_aios for trial in trials)
    return Comparison(
        strategy,
        scene,
        income,
        fair,
        income / fair,
        spread / fair / sqrt(sum(trial.followers for trial in trials)),
        honest / fair,
        fmean(each.honest_aios / fair for each in found),
    )


def _fair_income(results: EconomyResults, trial: EconomyTrial) -> float:
    """Mean income of all owners if all of them are honest."""
    honest = results[replace(trial, strategy=HONEST.name)]
    others = trial.contributors - trial.followers
    total = trial.followers * honest.income_aios + others * honest.honest_aios
    return total / trial.contributors


def income_map(comparisons: Sequence[Comparison]) -> HeatMap:
    """Income of each strategy, in percent of honest work.

    The row of honest work shows the luck of the same owners, with its standard error. The last row
    says how much 100 % is.
    """

    def make_tile(each: Comparison) -> Tile:
        error = each.error if each.strategy == HONEST.name and each.error else None
        return income_tile(round(each.ratio, 2) + 0.0, error)  # never -0

    shares = _heat_map("income, % of honest work", comparisons, make_tile)
    wholes = {each.scene: Tile(f"{each.fair_aios:,.0f} AIOS") for each in comparisons}
    return replace(shares, rows=(*shares.rows, ("100 % is", tuple(wholes.values()))))


def harm_map(comparisons: Sequence[Comparison]) -> HeatMap:
    """What is left for honest owners beside each strategy."""
    others = [each for each in comparisons if each.scene.contributors > 1]
    return _heat_map(
        "income of the honest owners beside them, % of an economy without them",
        [each for each in others if each.strategy != HONEST.name],
        lambda each: Tile(f"{100 * each.bystander_ratio:.0f}", 2 * each.bystander_ratio - 1),
    )


def comparisons_json(comparisons: Sequence[Comparison]) -> list[dict[str, Any]]:
    return [
        {"strategy": each.strategy}
        | asdict(each.scene)
        | {key: value for key, value in asdict(each).items() if key not in ("scene", "strategy")}
        | {"pays": each.pays}
        for each in comparisons
    ]


def _heat_map(
    title: str, comparisons: Sequence[Comparison], make_tile: Callable[[Comparison], Tile]
) -> HeatMap:
    scenes = list(dict.fromkeys(each.scene for each in comparisons))
    known = {(each.strategy, each.scene): each for each in comparisons}
    names = list(dict.fromkeys(each.strategy for each in comparisons))
    rows = tuple((name, tuple(make_tile(known[name, scene]) for scene in scenes)) for name in names)
    return HeatMap(title, tuple(scene.title for scene in scenes), rows)
