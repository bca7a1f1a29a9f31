"""The accuracy by ε, if each contributor adds a whole noise and if they share one under masks."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from itertools import product
from statistics import mean
from typing import Final

import numpy as np
from matplotlib import rc_context
from matplotlib.figure import Figure

from compute.planning.api import TaskWishes
from p2p_aios.errors import invariant
from p2p_aios.system.pictures import STYLE, encode_figure
from testnet.lab.bench.private.protocol import mask_group
from testnet.lab.bench.private.simulation import PrivateTables, SimulatedTask

MODES: Final = {
    "masked": TaskWishes(masked=True, mask_groups=1, epsilon=1),
    "open": TaskWishes(epsilon=1),
}

AccuracyCurves = Mapping[tuple[str, int], Mapping[float, Sequence[float]]]
"""By mode and number of contributors, and then by ε: the percent of each seed."""


def wishes_of(mode: str, epsilon: float, rounds: int | None) -> TaskWishes:
    return replace(MODES[mode], epsilon=epsilon, rounds=rounds)


def measure_curves(
    tables: PrivateTables,
    counts: Sequence[int],
    epsilons: Sequence[float],
    seeds: int,
    rounds: int | None,
    report: Callable[[str], None],
) -> AccuracyCurves:
    """counts: of contributors. rounds: None for the planner's."""
    _check_shortcut(tables, min(counts), wishes_of("masked", epsilons[0], rounds))
    curves: dict[tuple[str, int], dict[float, list[float]]] = {}
    for mode, count, epsilon in product(MODES, counts, epsilons):
        wishes = wishes_of(mode, epsilon, rounds)
        found = [SimulatedTask(tables, count, wishes, n).accuracy_percent() for n in range(seeds)]
        curves.setdefault((mode, count), {})[epsilon] = found
        percents = ", ".join(f"{percent:.2f}" for percent in found)
        report(f"{mode}, {count} contributors, ε = {epsilon:g}: {percents} %")
    return curves


def curve_figures(curves: AccuracyCurves) -> dict[str, float]:
    return {
        f"{mode}_{count}_epsilon_{epsilon:g}_percent": mean(found)
        for (mode, count), curve in curves.items()
        for epsilon, found in curve.items()
    }


def draw_curves(curves: AccuracyCurves) -> bytes:
    """A PNG file. A band goes from the worst seed to the best."""
    with rc_context(STYLE):
        figure = Figure(figsize=(8.0, 4.2), layout="constrained")
        axes, most = figure.subplots(), max(count for _, count in curves)
        for (mode, count), curve in curves.items():
            epsilons, found = list(curve), np.array([*curve.values()])
            colour, label = f"C{[*MODES].index(mode)}", f"{mode}, {count} contributors"
            line = "o-" if count == most else "s--"
            axes.plot(epsilons, found.mean(axis=1), line, color=colour, label=label, markersize=4)
            band = found.min(axis=1), found.max(axis=1)
            axes.fill_between(epsilons, *band, color=colour, alpha=0.12, linewidth=0)
        axes.set_xscale("log", base=2)
        ticks = list(curves["masked", most])
        axes.set_xticks(ticks, [f"{epsilon:g}" for epsilon in ticks])
        axes.set(xlabel="ε of the whole task", ylabel="accuracy on unseen rows, %")
        axes.grid(axis="y", alpha=0.3)
        figure.legend(frameon=False, loc="outside lower center", ncols=2, handlelength=3)
        return encode_figure(figure, "png", 110)


def _check_shortcut(tables: PrivateTables, count: int, wishes: TaskWishes) -> None:
    fast, whole = (SimulatedTask(tables, count, wishes, 0) for _ in range(2))
    whole.mask = mask_group
    invariant(np.array_equal(fast.train(), whole.train()), "the masks of the pairs cancel")
