"""The grid with rules of ByzFL beside ours, in the same training without a chain.

Contributors and attackers are those of `play`. With our own rules, the model is the same, too. But
nobody is paid, and no update is refused.
"""

from collections.abc import Callable, Sequence
from dataclasses import asdict
from functools import partial
from pathlib import Path
from typing import Final

import numpy as np

import compute
import p2p_aios.types
from compute.exact.aggregation.aggregate import next_model
from compute.exact.quantize import Int32s
from compute.models.initial import initial_parameters
from testnet.folder.digits import MODEL
from testnet.lab.attack.byzfl import PACKAGES, RULES, Byzfl
from testnet.lab.attack.roster import identities_of
from testnet.lab.attack.subject import digits
from testnet.lab.attack.trial import Trial, aggregation_of
from testnet.lab.attack.updates import Combine, combine_as_panel, make_updates
from testnet.lab.bench.environments import make_environment
from testnet.lab.resuming import ResultFile, sources_of
from testnet.lab.strategies.view import PublishedRound

TrialAccuracies = dict[Trial, float]
"""0 to 1."""
_MODULES: Final = ("beside.py", "byzfl.py", "roster.py", "subject.py", "trial.py", "updates.py")
"""The results depend on these modules of this folder, and on some packages."""


def train_all(
    trials: Sequence[Trial], folder: Path, file: Path | None, report: Callable[[float], None]
) -> TrialAccuracies:
    """Train the models of the trials that `file` does not have yet, and add them to it.

    folder: the environment of ByzFL. It is made if it does not exist. file: None means to keep
    nothing. report: is told the share that is done, 0 to 1. Raises Unavailable:
    `peer_not_installed`, `peer_failed`. Raises Invalid as `train`, and `unknown_rule`.
    """
    sources = (*sources_of(compute, p2p_aios.types), *map(Path(__file__).with_name, _MODULES))
    kept = ResultFile(file, sources)
    known = {Trial(**trial): float(accuracy) for trial, accuracy in kept.read()}
    found = {trial: known[trial] for trial in trials if trial in known}
    report(len(found) / len(trials))
    if len(found) == len(trials):
        return found
    with Byzfl(make_environment(folder, PACKAGES)) as byzfl:
        for trial in trials:
            if trial not in found:
                found[trial] = train(trial, _combine_of(trial, byzfl))
                kept.add(asdict(trial), found[trial])
                report(len(found) / len(trials))
    return found


def _combine_of(trial: Trial, byzfl: Byzfl) -> Combine:
    if trial.rule not in RULES:
        return partial(combine_as_panel, aggregation_of(trial.rule, trial.hostile))

    def combine(_base: Int32s, updates: Int32s) -> Int32s:
        return byzfl.combine(trial.rule, trial.hostile, updates)

    return combine


def train(trial: Trial, combine: Combine) -> float:
    """Accuracy after the last round, 0 to 1.

    The attack must send integers. Raises Invalid: `unknown_attack`, `spread_malformed`.
    """
    identities = identities_of(trial)
    seats = range(len(identities))
    model = initial_parameters(MODEL, trial.seed.to_bytes(8, "big"))
    history: list[PublishedRound] = []
    for _ in range(trial.rounds):
        made = make_updates(trial, identities, seats, model, history, combine)
        updates = np.stack([made[seat].astype(np.int32, copy=False) for seat in seats])
        settled = next_model(model, combine(model, updates))
        history.append(PublishedRound(model, settled, tuple(updates), ()))
        model = settled
    return digits().accuracy_of(model)
