"""Plays all runs, and keeps their results in a file. So an interrupted experiment continues."""

from collections.abc import Callable, Sequence
from dataclasses import asdict
from itertools import product
from pathlib import Path
from typing import Final

import compute.exact
import compute.models
from testnet.lab.bucketing.attackers import ATTACKS
from testnet.lab.bucketing.play import play
from testnet.lab.bucketing.setting import RULES, Run
from testnet.lab.mnist import halve, load_mnist
from testnet.lab.resuming import ResultFile, sources_of

Accuracies = dict[Run, float]
"""Accuracy of each run on the test rows, 0 to 1."""
_PACKAGES: Final = (compute.exact, compute.models)
_MODULES: Final = ("attackers.py", "play.py", "setting.py")
"""The results depend on the code of these packages and of these modules of this folder."""


def all_runs(seeds: Sequence[int]) -> list[Run]:
    """The paper's settings. Those of one seed come first. The mean is only played without buckets,
    because buckets do not change it."""
    return [
        Run(rule, has_buckets, has_momentum, attack, seed)
        for seed, has_momentum, rule, has_buckets, attack in product(
            seeds, (True, False), RULES, (False, True), ATTACKS
        )
        if rule != "Mean" or not has_buckets
    ]


def play_all(
    runs: Sequence[Run], mnist: Path, file: Path | None, report: Callable[[float], None]
) -> Accuracies:
    """Play the runs that `file` does not have yet, and add them to it.

    mnist: a folder for `load_mnist`. file: None means to keep nothing. report: is told the share
    that is done, 0 to 1. Raises as `load_mnist`.
    """
    sources = (*sources_of(*_PACKAGES), *map(Path(__file__).with_name, _MODULES))
    kept = ResultFile(file, sources)
    known = {Run(**run): float(accuracy) for run, accuracy in kept.read()}
    found = {run: known[run] for run in runs if run in known}
    report(len(found) / len(runs))
    if len(found) == len(runs):
        return found
    training, test = map(halve, load_mnist(mnist))
    for run in runs:
        if run not in found:
            found[run] = play(run, training, test)
            kept.add(asdict(run), found[run])
            report(len(found) / len(runs))
    return found
