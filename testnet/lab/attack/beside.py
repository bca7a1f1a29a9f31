"""The grid with rules of ByzFL beside ours, in the same training without a chain."""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import asdict
from functools import partial
from pathlib import Path
from typing import Final

import compute
import p2p_aios.types
from compute.exact.quantize import Int32s
from testnet.lab.attack import offchain
from testnet.lab.attack.byzfl import PACKAGES, RULES, Byzfl
from testnet.lab.attack.trial import Trial, aggregation_of
from testnet.lab.attack.updates import Combine, combine_as_panel
from testnet.lab.bench.environments import make_environment
from testnet.lab.resuming import ResultFile

TrialAccuracies = dict[Trial, float]
"""0 to 1."""
_MODULES: Final = ("byzfl.py", "offchain.py", "roster.py", "trial.py", "updates.py")
"""The results depend on these modules of this folder, and on some packages."""


def train_all(
    trials: Sequence[Trial], folder: Path, file: Path | None, report: Callable[[float], None]
) -> TrialAccuracies:
    """Train the models of the trials that `file` does not have yet, and add them to it.

    folder: the environment of ByzFL. It is made if it does not exist. file: None means to keep
    nothing. report: is told the share that is done, 0 to 1. Raises Unavailable:
    `peer_not_installed`, `peer_failed`. Raises Invalid as `offchain.train`, and `unknown_rule`.
    """
    kept = ResultFile(file, tuple(_sources()))
    known = {Trial(**trial): float(accuracy) for trial, accuracy in kept.read()}
    found = {trial: known[trial] for trial in trials if trial in known}
    report(len(found) / len(trials))
    if len(found) == len(trials):
        return found
    with Byzfl(make_environment(folder, PACKAGES)) as byzfl:
        for trial in trials:
            if trial not in found:
                found[trial] = offchain.train(trial, _combine_of(trial, byzfl))
                kept.add(asdict(trial), found[trial])
                report(len(found) / len(trials))
    return found


def _combine_of(trial: Trial, byzfl: Byzfl) -> Combine:
    if trial.rule not in RULES:
        return partial(combine_as_panel, aggregation_of(trial.rule, trial.hostile))

    def combine(_base: Int32s, updates: Int32s) -> Int32s:
        return byzfl.combine(trial.rule, trial.hostile, updates)

    return combine


def _sources() -> Iterator[Path]:
    for package in (compute, p2p_aios.types):
        yield from sorted(Path(*package.__path__).rglob("*.py"))
    for name in _MODULES:
        yield Path(__file__).with_name(name)
