"""Makes the updates of a round: honest ones by training, hostile ones by the trial's attack."""

from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import cache, partial
from typing import Final

import numpy as np

from compute.exact.quantize import Float32s, Int32s
from compute.exact.shard import make_shard
from compute.models.local_data import LocalData
from compute.training.local import plan_of_round, train_update
from compute.valuation.api import RoundUpdates, combine_updates
from p2p_aios.types.aggregation import Aggregation
from p2p_aios.types.model import TrainingPlan
from p2p_aios.units import ZERO_HASH
from testnet.lab.attack.roster import Participant
from testnet.lab.attack.subject import TrialSubject, digits, subject_of
from testnet.lab.attack.trial import Trial, attack_of
from testnet.lab.strategies.poison import JointView
from testnet.lab.strategies.view import AttackerView, PublishedRound

Update = Int32s | Float32s
"""Int32 with 24 fractional bits. An attacker may also send float32."""
Combine = Callable[[Int32s, Int32s], Int32s]
"""Makes one update, (d,), from a base model, (d,), and the updates of a round, (n, d)."""
NOISE_POOL: Final = 1 << 20
"""Number of random numbers that a process draws for the noise of all contributors. New ones for
each step would take as long as the training itself."""


def make_updates(
    trial: Trial,
    identities: Sequence[Participant],
    seated: Sequence[int],
    base: Int32s,
    history: Sequence[PublishedRound],
    combine: Combine,
) -> dict[int, Update]:
    """The update of each seated identity, by its place in `identities`.

    history: the rounds before this one. Their updates are in the order of `identities`. combine:
    how the round combines its updates. Some attackers try it before they choose theirs.
    """
    attack, subject = attack_of(trial), subject_of(trial)
    test, plan = subject.panel, plan_of_round(subject.plan, len(history), trial.rounds)
    updates: dict[int, Update] = {}
    honest: list[Int32s] = []
    for place in sorted(seated):
        random = np.random.default_rng((trial.seed, len(history), place))
        learn = partial(_train, subject, plan, base, random)
        identity = identities[place]
        if not identity.is_hostile:
            honest.append(learn(identity.data))
            updates[place] = honest[-1]
        elif attack.alone is not None:
            is_last = identity.owner not in {each.owner for each in identities[place + 1 :]}
            mine = identity.data
            view = AttackerView(base, tuple(history), mine, test, learn, place, is_last, random)
            updates[place] = attack.alone(view)
    hostile = [place for place in seated if identities[place].is_hostile]
    if attack.together is not None and hostile:
        stacked = np.stack(honest)
        first = np.stack(history[0].updates[: trial.honest]) if history else stacked
        random = np.random.default_rng((trial.seed, len(history)))

        def try_out(update: Int32s) -> Int32s:
            copies = np.tile(update, (len(hostile), 1))
            return combine(base, np.concatenate([stacked, copies]))

        joint = attack.together(JointView(stacked, first, subject.update_limit, try_out, random))
        updates |= dict.fromkeys(hostile, joint)
    return _tell_apart(updates)


def combine_as_panel(
    aggregation: Aggregation, base: Int32s, updates: Int32s, subject: TrialSubject | None = None
) -> Int32s:
    """What the panel of a task makes of these updates, if all seats have equal weights."""
    subject = subject or digits()
    test, weights = subject.panel, (1,) * len(updates)
    given = RoundUpdates(aggregation, subject.model, base, updates, weights, ZERO_HASH, version=3)
    return combine_updates(given, [make_shard(test.x, test.y)]).combined.delta


def _train(
    subject: TrialSubject,
    plan: TrainingPlan,
    base: Int32s,
    random: np.random.Generator,
    data: LocalData,
) -> Int32s:
    def normals(count: int) -> Float32s:
        start = random.integers(NOISE_POOL - count)
        return _noise()[start : start + count]

    dp_sgd = subject.dp_sgd and replace(subject.dp_sgd, normals=normals)
    return train_update(subject.model, plan, base, data, random.bytes(32), dp_sgd)


@cache
def _noise() -> Float32s:
    return np.random.default_rng(0).standard_normal(NOISE_POOL, np.float32)


def _tell_apart(updates: dict[int, Update]) -> dict[int, Update]:
    """Change one component of each copy by the smallest step. The panel refuses equal updates."""
    seen: set[bytes] = set()
    found: dict[int, Update] = {}
    for place, update in updates.items():
        while update.dtype == np.int32 and update.tobytes() in seen:
            update = update.copy()
            update[place] += 1 if update[place] <= 0 else -1
        seen.add(update.tobytes())
        found[place] = update
    return found
