"""Shows the results of trials: heat maps of accuracy and income, by attack and rule."""

from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass, replace
from math import sqrt
from statistics import fmean
from typing import Any, Final

from rich.table import Table

from p2p_aios.units import AIOS
from testnet.lab.attack.live import LiveResult
from testnet.lab.attack.results import Results
from testnet.lab.attack.trial import ABSENT, HONEST, Trial
from testnet.lab.findings import HeatMap, Tile, income_tile

CHANCE: Final = 0.1
"""Accuracy of guessing one of ten digits."""


@dataclass(frozen=True, slots=True)
class Cell:
    """Mean results of an attack against a rule, over all seeds."""

    accuracy: float
    """0..1."""
    honest_aios: float
    """Income of an honest contributor."""
    hostile_aios: float
    """Income of an attacker."""
    fair_aios: float
    """What the same attacker would earn with honest work."""
    income_error: float | None
    """Standard error of `income` over the seeds. None with one seed."""
    refused: int
    """Number of hostile updates that the panel refused."""
    voided: int
    """Number of rounds without a new model."""

    @property
    def income(self) -> float:
        """Income of an attacker, as a share of what honest work would earn."""
        return self.hostile_aios / self.fair_aios if self.fair_aios else 0.0


Cells = Mapping[tuple[str, str], Cell]
"""By attack and rule."""


def cells_of(results: Results) -> dict[tuple[str, str], Cell]:
    """The results must contain each trial also with honest attackers."""
    groups: dict[tuple[str, str], list[Trial]] = {}
    for trial in results:
        groups.setdefault((trial.attack, trial.rule), []).append(trial)
    return {place: _cell(results, trials) for place, trials in groups.items()}


def cells_json(cells: Cells) -> list[dict[str, Any]]:
    return [
        {"attack": attack, "rule": rule} | asdict(cell) | {"income": cell.income}
        for (attack, rule), cell in cells.items()
    ]


def accuracy_map(cells: Cells, attacks: Sequence[str], rules: Sequence[str]) -> HeatMap:
    """Accuracy in percent. Green is the best one without attackers, red that of guessing."""
    best = max(cells[ABSENT, rule].accuracy for rule in rules)
    names = {ABSENT: "no attackers", HONEST: "honest attackers"} | {each: each for each in attacks}
    return HeatMap(
        "accuracy, %",
        heads_of(rules),
        tuple(
            (name, tuple(accuracy_tile(cells[attack, rule].accuracy, best) for rule in rules))
            for attack, name in names.items()
        ),
    )


def income_map(cells: Cells, attacks: Sequence[str], rules: Sequence[str]) -> HeatMap:
    """Income of an attacker in percent of what it would earn with honest work, and its standard
    error."""
    rows = tuple(
        (
            attack,
            tuple(
                income_tile(cell.income, cell.income_error)
                for cell in (cells[attack, rule] for rule in rules)
            ),
        )
        for attack in attacks
    )
    honest = tuple(Tile(f"{cells[HONEST, rule].hostile_aios:,.0f}") for rule in rules)
    return HeatMap(
        "income of an attacker, % of honest work",
        heads_of(rules),
        (*rows, ("honest work, AIOS", honest)),
    )


def live_table(results: Sequence[LiveResult]) -> Table:
    """What attacks did on a testnet."""
    table = Table(box=None, pad_edge=False)
    table.add_column("attack")
    for head in ("rounds", "accuracy", "an honest one got", "an attacker got", "share"):
        table.add_column(head, justify="right")
    for found in results:
        # Fees can make a little less than nothing. Adding 0 turns -0 into 0.
        incomes = (
            f"{round(aios, 1) + 0.0:,.1f} AIOS" for aios in (found.honest_aios, found.hostile_aios)
        )
        table.add_row(
            found.attack,
            f"{found.rounds}",
            f"{found.accuracy:.1%}",
            *incomes,
            f"{round(found.income, 2) + 0.0:.0%}",
        )
    return table


def heads_of(rules: Sequence[str]) -> tuple[str, ...]:
    """Names of rules in several lines."""
    return tuple(rule.replace("+", "\n+ ").replace("-", "\n") for rule in rules)


def accuracy_tile(accuracy: float, best: float) -> Tile:
    """Percent, from red (guessing) to green (`best`)."""
    return Tile(f"{100 * accuracy:.1f}", (accuracy - CHANCE) / (best - CHANCE))


def ratio_error(parts: Sequence[float], wholes: Sequence[float]) -> float | None:
    """Standard error of the sum of `parts` divided by that of `wholes`, which belong to them.

    None if there is only one pair, or if the wholes are nothing. Source: Cochran, "Sampling
    techniques", chapter 2.
    """
    count, whole = len(wholes), sum(wholes)
    if count < 2 or whole <= 0:
        return None
    ratio = sum(parts) / whole
    rests = (part - ratio * each for part, each in zip(parts, wholes, strict=True))
    return sqrt(count / (count - 1) * sum(rest * rest for rest in rests)) / whole


def _cell(results: Results, trials: Sequence[Trial]) -> Cell:
    found = [results[trial] for trial in trials]
    fair = [results[replace(trial, attack=HONEST)] for trial in trials]
    return Cell(
        accuracy=fmean(each.accuracy for each in found),
        honest_aios=fmean(each.honest_income for each in found) / AIOS,
        hostile_aios=fmean(each.hostile_income for each in found) / AIOS,
        fair_aios=fmean(each.hostile_income for each in fair) / AIOS,
        income_error=ratio_error(
            [each.hostile_income for each in found], [each.hostile_income for each in fair]
        ),
        refused=sum(each.refused for each in found),
        voided=sum(each.voided for each in found),
    )
