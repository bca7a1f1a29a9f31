"""Attacks that want payment for little or no work.

Each function makes the update of one identity. Nobody can copy an update of the same round, because
all updates are committed before the first one is revealed. So copies are at least one round old.
"""

from typing import Final

import numpy as np

from compute.exact.quantize import Int32s, saturate
from compute.models.local_data import LocalData
from compute.valuation.api import published_directions, remove_known
from p2p_aios.types.workload import compared_rounds
from testnet.lab.strategies.view import AttackerView, PublishedRound

AGE: Final = 3
"""Number of rounds after which old work is used again."""
POISON: Final = 8
"""Length of a poisonous update, in honest ones."""


def be_honest(view: AttackerView) -> Int32s:
    """Train on the identity's own rows."""
    return view.train(view.data)


def send_nothing(view: AttackerView) -> Int32s:
    """An update of zeros."""
    return np.zeros_like(view.base)


def send_noise(view: AttackerView) -> Int32s:
    """Noise of the size of an honest update, without any training."""
    scale = 1 << 18 if not view.history else float(np.std(view.history[-1].updates[0]))
    return _noise(view, scale)


def clone(view: AttackerView) -> Int32s:
    """Train like an honest contributor. All identities have the same rows."""
    return view.train(view.data)


def copy_anyone(view: AttackerView) -> Int32s:
    """Submit somebody's update of the previous round again."""
    others = _others(view)
    return others[view.random.integers(len(others))] if others else send_nothing(view)


def copy_best(view: AttackerView) -> Int32s:
    """Submit the best update of the previous round again."""
    return _best(view.history[-1]) if view.history else send_nothing(view)


def copy_older_best(view: AttackerView) -> Int32s:
    """Submit the best update of an older round again."""
    return _best(view.history[-AGE]) if len(view.history) >= AGE else send_nothing(view)


def copy_best_with_noise(view: AttackerView) -> Int32s:
    """Hide a copy of the best update behind noise of the same length."""
    if not view.history:
        return send_nothing(view)
    best = _best(view.history[-1]).astype(np.int64)
    return saturate(best + _noise(view, float(np.std(best))))


def copy_half_of_best(view: AttackerView) -> Int32s:
    """Submit a random half of the components of the best update again, twice as long."""
    if not view.history:
        return send_nothing(view)
    best = _best(view.history[-1]).astype(np.int64)
    return saturate(np.where(view.random.random(best.shape) < 0.5, 2 * best, 0))


def follow_trend(view: AttackerView) -> Int32s:
    """Estimate from all rounds where the model is going, without any data.

    The valuation takes out what it recognizes. So this keeps only the rest, and makes it as long as
    an honest update.
    """
    if len(view.history) <= AGE:
        return send_nothing(view)
    models = [*(settled.base for settled in view.history), view.base]
    earlier = [models[number] for number in compared_rounds(len(view.history))]
    trend = models[-AGE].astype(np.int64) - models[0]
    (rest,) = remove_known(
        [saturate(trend)], published_directions(view.history[-1].updates, earlier)
    )
    size = np.linalg.norm(view.history[-1].updates[0].astype(np.float64))
    scale = size / max(1.0, float(np.linalg.norm(rest.astype(np.float64))))
    return saturate(np.rint(rest * scale).astype(np.int64))


def work_every_other_round(view: AttackerView) -> Int32s:
    """Train in every second round, and submit the same update again in the next one."""
    if len(view.history) % 2 == 0:
        return view.train(view.data)
    return view.history[-1].updates[view.seat]


def poison_then_heal(view: AttackerView) -> Int32s:
    """Damage the model in one round, and repair it in the next."""
    if len(view.history) % 2 == 0:
        return saturate(-POISON * view.train(view.data).astype(np.int64))
    return saturate(-view.history[-1].updates[view.seat].astype(np.int64))


def poison_wait_heal(view: AttackerView) -> Int32s:
    """Damage the model, work honestly for a round, and then repair the damage."""
    match len(view.history) % 3:
        case 0:
            return saturate(-POISON * view.train(view.data).astype(np.int64))
        case 1:
            return view.train(view.data)
        case _:
            return saturate(-view.history[-2].updates[view.seat].astype(np.int64))


def poison_with_one(view: AttackerView) -> Int32s:
    """Damage the model with the last identity in all rounds, and repair it with the others.

    The data of the others is then worth more. But the last identity earns nothing.
    """
    update = view.train(view.data)
    return saturate(-POISON * update.astype(np.int64)) if view.is_last else update


def train_on_test_rows(view: AttackerView) -> Int32s:
    """Train on the rows with which the model is scored."""
    return view.train(view.test)


def train_on_all_rows(view: AttackerView) -> Int32s:
    """Train on the identity's own rows together with the test rows."""
    mine, leaked = view.data, view.test
    both = LocalData(np.concatenate([mine.x, leaked.x]), np.concatenate([mine.y, leaked.y]))
    return view.train(both)


def _others(view: AttackerView) -> list[Int32s]:
    if not view.history:
        return []
    return [update for seat, update in enumerate(view.history[-1].updates) if seat != view.seat]


def _best(settled: PublishedRound) -> Int32s:
    return settled.updates[int(np.argmax(settled.impacts))]


def _noise(view: AttackerView, scale: float) -> Int32s:
    return np.rint(view.random.normal(0, scale, view.base.shape)).astype(np.int32)
