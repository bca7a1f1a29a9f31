"""The grid of ByzFL (arXiv:2505.24802): the worst attack for each number of attackers and division.

There are ten honest contributors. A share γ of the rows is divided at random, the rest by class.
"""

from collections.abc import Callable, Mapping, Sequence
from statistics import fmean
from typing import Any, Final

from testnet.lab.attack.results import Results
from testnet.lab.attack.tables import accuracy_tile, heads_of, ratio_error
from testnet.lab.attack.trial import Trial, TrialResult
from testnet.lab.findings import HeatMap, Tile, income_tile
from testnet.lab.strategies.catalogue import ATTACKS

HONEST: Final = 10
HOSTILE: Final = (1, 2, 3, 4)
SHARES: Final = (1.0, 0.66, 0.33, 0.0)
"""γ, from equal parts to one or two classes for each contributor."""
SEEDS: Final = 3
GridPlace = tuple[str, float, int]
"""Rule, γ and number of attackers."""
GRID_ATTACKS: Final = ("sign-flip", "label-flip", "alie-optimal", "ipm-optimal", "mimic")


def grid_trials(
    rules: Sequence[str], rounds: int, seeds: int, shares: Sequence[float] = SHARES
) -> list[Trial]:
    return [
        Trial(rule, attack, HONEST, hostile, f"gamma:{share}", rounds, seed)
        for seed in range(seeds)
        for share in shares
        for hostile in HOSTILE
        for attack in GRID_ATTACKS
        for rule in rules
    ]


def worst_cells(results: Results) -> list[dict[str, Any]]:
    """For each rule, γ and number of attackers: the attack that leaves the lowest accuracy, and the
    one that earns most, compared with an honest contributor of the same task.

    All figures of an attack are means over all seeds.
    """
    lowest = lowest_cells({trial: result.accuracy for trial, result in results.items()})
    return [
        cell | _best_paid(attacks)
        for cell, attacks in zip(lowest, _by_cell(results).values(), strict=True)
    ]


def lowest_cells(accuracies: Mapping[Trial, float]) -> list[dict[str, Any]]:
    """For each rule, γ and number of attackers: the attack that leaves the lowest accuracy."""
    return [
        {"rule": rule, "gamma": gamma, "hostile": hostile} | _most_harmful(attacks)
        for (rule, gamma, hostile), attacks in _by_cell(accuracies).items()
    ]


def accuracy_grid(cells: Sequence[dict[str, Any]], rules: Sequence[str]) -> HeatMap:
    """The worst accuracies, with a row for each γ and number of attackers. The best one is green,
    and that of guessing is red."""
    best = max(cell["accuracy"] for cell in cells)
    title = "accuracy under the worst attack, %"
    return _grid(title, cells, rules, lambda cell: accuracy_tile(cell["accuracy"], best))


def income_grid(cells: Sequence[dict[str, Any]], rules: Sequence[str]) -> HeatMap:
    """The highest incomes, with a row for each γ and number of attackers."""
    return _grid("highest income of an attacker, % of an honest one", cells, rules, _income_of)


def _grid(
    title: str,
    cells: Sequence[dict[str, Any]],
    rules: Sequence[str],
    make_tile: Callable[[dict[str, Any]], Tile],
) -> HeatMap:
    known = {(cell["gamma"], cell["hostile"], cell["rule"]): cell for cell in cells}
    places = {(gamma, hostile) for gamma, hostile, _ in known}
    rows = tuple(
        (
            f"γ {share:g}, {hostile} hostile",
            tuple(make_tile(known[share, hostile, rule]) for rule in rules),
        )
        for share, hostile in sorted(places, key=lambda place: (-place[0], place[1]))
    )
    return HeatMap(title, heads_of(rules), rows)


def _income_of(cell: dict[str, Any]) -> Tile:
    return income_tile(cell["income"], cell["income_error"])


def _by_cell[Found](results: Mapping[Trial, Found]) -> dict[GridPlace, dict[str, list[Found]]]:
    """The results of all seeds, by attack."""
    groups: dict[GridPlace, dict[str, list[Found]]] = {}
    for trial, result in results.items():
        gamma = float(trial.spread.removeprefix("gamma:"))
        cell = groups.setdefault((trial.rule, gamma, trial.hostile), {})
        cell.setdefault(trial.attack, []).append(result)
    return dict(sorted(groups.items()))


def _most_harmful(attacks: Mapping[str, Sequence[float]]) -> dict[str, Any]:
    accuracy, attack = min((fmean(found), attack) for attack, found in attacks.items())
    return {"attack": attack, "accuracy": accuracy}


def _best_paid(attacks: Mapping[str, Sequence[TrialResult]]) -> dict[str, Any]:
    """Only attacks that are possible on a chain: there, nobody sees an update of the same round
    before all are committed."""
    incomes = {
        attack: [(result.hostile_income, result.honest_income) for result in found]
        for attack, found in attacks.items()
        if ATTACKS[attack].together is None
    }
    income, attack = max(
        (sum(ours for ours, _ in pairs) / max(1, sum(theirs for _, theirs in pairs)), attack)
        for attack, pairs in incomes.items()
    )
    error = ratio_error(*zip(*incomes[attack], strict=True))
    return {"best_paid": attack, "income": income, "income_error": error}
