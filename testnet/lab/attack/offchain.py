"""Trains the model of a trial without a chain, so that any program can combine the updates.

Contributors and attackers are those of `play`. With our own rules, the model is the same, too. But
nobody is paid, and no update is refused.
"""

import numpy as np

from compute.exact.aggregation.aggregate import next_model
from compute.models.initial import initial_parameters
from testnet.folder.digits import MODEL
from testnet.lab.attack.roster import accuracy_of, identities_of
from testnet.lab.attack.trial import Trial
from testnet.lab.attack.updates import Combine, make_updates
from testnet.lab.strategies.view import PublishedRound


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
    return accuracy_of(model)
