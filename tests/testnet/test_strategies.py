"""Attacks on the model: what each one sends."""

import numpy as np
import pytest

from compute.exact.quantize import Int32s
from compute.models.local_data import LocalData
from testnet.data.partition import similarity_split
from testnet.lab.strategies import income, poison
from testnet.lab.strategies.catalogue import ATTACKS
from testnet.lab.strategies.poison import JointView
from testnet.lab.strategies.view import AttackerView

LIMIT = 1 << 20
HONEST = np.random.default_rng(5).normal(100, 300, (6, 40)).astype(np.int32)
MEAN = HONEST.mean(axis=0)


def combine_with_limit(update: Int32s) -> Int32s:
    """A rule that ignores what is farther than 5,000 from the honest mean."""
    moved = update - MEAN
    is_near = np.linalg.norm(moved) < 5000
    return (MEAN + moved * is_near / 4).astype(np.int32)


def view(honest: Int32s = HONEST, first: Int32s = HONEST) -> JointView:
    return JointView(honest, first, LIMIT, combine_with_limit, np.random.default_rng(0))


def test_optimal_attacks_go_as_far_as_the_rule_lets_them() -> None:
    for optimal, plain in (
        (poison.stray_far, poison.stray_little),
        (poison.reverse_mean_far, poison.reverse_mean),
    ):
        moved, less = (
            np.linalg.norm(combine_with_limit(np.asarray(attack(view()), np.int32)) - MEAN)
            for attack in (optimal, plain)
        )
        assert moved > less
        assert 0.9 * 5000 / 4 < moved < 1.01 * 5000 / 4


def test_mimic_always_copies_the_contributor_that_was_different_first() -> None:
    first = HONEST.copy()
    first[4] += 5000
    assert np.array_equal(poison.mimic(view(HONEST, first)), HONEST[4])


@pytest.mark.parametrize("attack", [each for each in ATTACKS.values() if each.together])
def test_joint_attacks_stay_within_the_limit_of_the_task(attack: poison.JointAttack) -> None:
    assert attack.together is not None
    update = attack.together(view())
    assert update.shape == MEAN.shape
    if update.dtype == np.int32:
        assert np.abs(update).max() <= LIMIT
    else:
        assert not np.isfinite(update).any()


def test_every_attack_on_payments_has_a_name() -> None:
    written = {
        each
        for name, each in vars(income).items()
        if not name.startswith("_") and getattr(each, "__module__", "") == income.__name__
    }
    assert len(written) > 10
    assert written <= {attack.alone for attack in ATTACKS.values()}


def test_flipped_signs_and_labels() -> None:
    rows = LocalData(np.ones((3, 2), np.float32), np.array([0, 4, 9]))

    def train(data: LocalData) -> Int32s:
        return data.y.astype(np.int32)

    base, random = np.zeros(3, np.int32), np.random.default_rng(0)
    seen = AttackerView(base, (), rows, rows, train, 0, True, random)
    assert poison.flip_sign(seen).tolist() == [0, -4, -9]
    assert poison.flip_labels(seen).tolist() == [9, 5, 0]


@pytest.mark.parametrize(("gamma", "classes"), [(0.0, 2), (1.0, 10)])
def test_rows_are_divided_by_class_or_at_random(gamma: float, classes: int) -> None:
    labels = np.random.default_rng(1).integers(0, 10, 2000)
    parts = similarity_split(labels, 10, gamma, seed=3)
    assert sorted(np.concatenate(parts).tolist()) == list(range(2000))
    assert {len(part) for part in parts} == {200}
    found = [len(np.unique(labels[part])) for part in parts]
    assert max(found) <= classes if gamma == 0 else min(found) == classes
