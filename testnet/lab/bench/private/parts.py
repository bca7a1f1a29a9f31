"""Measure private learning, part by part. docs/reference/reports/private.md has the method."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from testnet.data.census import LABEL, invent_census, load_adult
from testnet.lab.bench import Measured, PrivatePart
from testnet.lab.bench.learning.sites import SiteTables, score_rivals
from testnet.lab.bench.private.accuracy import curve_figures, draw_curves, measure_curves, wishes_of
from testnet.lab.bench.private.audit import audit_task
from testnet.lab.bench.private.hostile import measure_hostile
from testnet.lab.bench.private.live import measure_rounds
from testnet.lab.bench.private.protocol import measure_flower, measure_masks
from testnet.lab.bench.private.simulation import PrivateTables, plan_private, simulated_task
from testnet.lab.bench.private.uneven import measure_sites

PUBLIC_ROWS: Final = 2000
"""The first of the test file. Scores come from its other rows."""


@dataclass(frozen=True, slots=True)
class PrivateSizes:
    contributors: tuple[int, ...]
    """For the accuracy. The audit takes the first number, and the cryptography the last."""
    parameters: int
    epsilons: tuple[float, ...]
    seeds: int
    trainings: int
    """Of the audit. Without noise, one is enough."""
    rounds: int | None = None


FULL: Final = PrivateSizes((10, 50), 10**6, (0.25, 0.5, 1, 2, 4, 8), seeds=3, trainings=40)
SMALL: Final = PrivateSizes((5,), 1000, (1, 8), seeds=1, trainings=1, rounds=2)


def measure(
    report: Callable[[str], None],
    part: Sequence[str] = (),
    data: Path | None = None,
    environments: Path | None = None,
    plot: Path | None = None,
    seeds: int | None = None,
    small: bool = False,
) -> Measured:
    """part: names from `PrivatePart`; default: all. data: has the census as adult/; default: an
    invented one. environments: where Flower stays installed. plot: a file for the accuracy by ε.

    Raises as `load_adult` and `train_blocking`.
    """
    chosen, sizes = {*map(PrivatePart, part or PrivatePart)}, SMALL if small else FULL
    census, seeds = load_adult(data / "adult") if data else invent_census(), seeds or sizes.seeds
    public, unseen = census.unseen[:PUBLIC_ROWS], census.unseen[PUBLIC_ROWS:]
    tables = PrivateTables(census.given, public, unseen, LABEL)
    figures: dict[str, float] = {}
    peers: dict[str, float] = {}
    if data is None and chosen & {PrivatePart.ROUNDS, PrivatePart.ACCURACY, PrivatePart.HOSTILE}:
        report("the census is invented: --data names the real one")
    if chosen & {PrivatePart.MASKS, PrivatePart.FLOWER}:
        figures |= measure_masks(sizes.contributors[-1], sizes.parameters)
        report(f"cryptography of a round: {figures['masked_round_s']:.2f} s")
    if PrivatePart.FLOWER in chosen:
        others = measure_flower(sizes.contributors[-1], sizes.parameters, environments, report)
        for name, seconds in others.items():
            peers[f"{name}_masked_round_s"] = seconds
            figures[f"{name}_ratio"] = figures["masked_round_s"] / seconds
    if PrivatePart.ROUNDS in chosen:
        figures |= measure_rounds(tables, sizes.rounds, report)
    if PrivatePart.ACCURACY in chosen:
        counts, epsilons = sizes.contributors, sizes.epsilons
        curves = measure_curves(tables, counts, epsilons, seeds, sizes.rounds, report)
        figures |= curve_figures(curves)
        features = plan_private(tables, counts[0], wishes_of("masked", 1, sizes.rounds)).features
        peers |= score_rivals(features, SiteTables((census.given,), public, unseen, LABEL))
        if alone := peers.get("public_accuracy_percent"):
            report(f"the public rows alone: {alone:.2f} %")
        if plot is not None:
            plot.write_bytes(draw_curves(curves))
    if PrivatePart.HOSTILE in chosen:
        figures |= measure_hostile(tables, seeds, sizes.rounds, report)
    if PrivatePart.AUDIT in chosen:
        wishes = wishes_of("masked", 1, sizes.rounds)
        task = simulated_task(plan_private(tables, sizes.contributors[0], wishes))
        for prefix, has_noise in {"audit": True, "audit_noiseless": False}.items():
            found = audit_task(task, sizes.trainings if has_noise else 1, 0, has_noise=has_noise)
            report(f"{prefix.replace('_', ', ')}: ε ≥ {found['lower_epsilon']:.2f}")
            figures |= {f"{prefix}_{name}": value for name, value in found.items()}
    if PrivatePart.SITES in chosen:
        if data and (part or (data / "sites").is_dir()):
            own, others = measure_sites(data, seeds, report)
            figures, peers = figures | own, peers | others
        else:
            report("sites: left out, because it needs --data with the folders sites and mnist")
    return figures, peers
