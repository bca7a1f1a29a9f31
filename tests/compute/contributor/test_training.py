"""Local SGD, federated rounds on the digits, and the uneven split."""

from dataclasses import replace

import numpy as np
import pytest

from compute.exact.aggregation.aggregate import next_model
from compute.exact.aggregation.combination import mean
from compute.exact.shard import make_shard
from compute.models.evaluate import evaluate
from compute.models.initial import initial_parameters
from compute.models.local_data import LocalData
from compute.privacy.dp_sgd import DpSgd
from compute.training.local import train_model, train_update, train_updates
from p2p_aios.errors import Invalid
from p2p_aios.types.model import Activation, ModelKind, ModelSpec, TrainingPlan, count_parameters
from testnet.data.digits import load_digits_split
from testnet.data.partition import dirichlet_split

DIGITS = ModelSpec(ModelKind.MLP, (64, 64, 10), Activation.RELU)
TINY = ModelSpec(ModelKind.LINEAR, (3, 2), Activation.RELU)
PLAN = TrainingPlan(epochs=2, batch=16, learning_rate=200_000_000)


def test_same_seed_same_update_other_seed_another(tiny_data: LocalData) -> None:
    base = initial_parameters(TINY, b"base")
    first, again, other = (train_update(TINY, PLAN, base, tiny_data, bytes([r])) for r in (0, 0, 1))
    assert np.array_equal(first, again)
    assert not np.array_equal(first, other)


@pytest.mark.parametrize("kind", [ModelKind.MLP, ModelKind.LINEAR, ModelKind.LOGISTIC])
def test_who_learns_together_learns_the_same(kind: ModelKind, monkeypatch) -> None:
    monkeypatch.setattr("compute.training.local.STACK_CELLS_MAX", 300)
    layers = {ModelKind.MLP: (3, 5, 4, 2), ModelKind.LINEAR: (3, 2), ModelKind.LOGISTIC: (3, 1)}
    spec = ModelSpec(kind, layers[kind], Activation.SIGMOID)
    random = np.random.default_rng(3)
    data = [
        LocalData(random.normal(size=(37, 3)).astype(np.float32), random.integers(2, size=37))
        for _ in range(9)
    ]
    seeds, base = [bytes([n]) for n in range(9)], initial_parameters(spec, b"base")
    clipped = DpSgd(clip=0.5, noise=0)
    together = train_updates(spec, PLAN, base, data, seeds, clipped)
    alone = [train_update(spec, PLAN, base, *own, clipped) for own in zip(data, seeds, strict=True)]
    # Matrix products may round differently: 2^-16 of a parameter.
    np.testing.assert_allclose(together, alone, rtol=0, atol=1 << 8)
    assert len({update.tobytes() for update in together}) == 9


def test_a_few_rows_too_many_for_a_batch_do_not_bring_more_noise() -> None:
    """A step with a single row would get 16 times the noise of a full one."""
    spec = ModelSpec(ModelKind.LINEAR, (200, 2), Activation.RELU)
    base = np.zeros(count_parameters(spec), np.int32)
    # All features are zero. So the weights change only by noise.
    x, y = np.zeros((65, 200), np.float32), np.zeros(65, np.int64)
    full, more = (
        np.std(train_update(spec, PLAN, base, LocalData(x[:rows], y[:rows]), bytes(32), DpSgd()))
        for rows in (64, 65)
    )
    assert more < 2 * full


def test_divergence_is_refused_before_it_leaves(tiny_data: LocalData) -> None:
    wild = replace(PLAN, learning_rate=10**12, epochs=20)
    huge = LocalData(tiny_data.x * 1e6, tiny_data.y)
    with pytest.raises(Invalid) as caught:
        train_update(TINY, wild, initial_parameters(TINY, b""), huge, bytes(32))
    assert caught.value.code == "training_diverged"


@pytest.mark.parametrize(("layers", "rows"), [((3, 1 << 20, 2), 65), ((3, 4000, 4000, 2), 2200)])
def test_a_task_too_large_for_a_step_is_refused_before_it_takes_memory(
    layers: tuple[int, ...], rows: int
) -> None:
    spec = ModelSpec(ModelKind.MLP, layers, Activation.RELU)
    data = LocalData(np.zeros((rows, 3), np.float32), np.zeros(rows, np.int64))
    base = np.zeros(count_parameters(spec), np.int32)
    with pytest.raises(Invalid) as caught:
        train_update(spec, replace(PLAN, batch=1 << 16), base, data, bytes(32))
    assert caught.value.code == "training_too_large"


@pytest.mark.parametrize(
    "data",
    [
        LocalData(np.zeros((4, 5), np.float32), np.zeros(4, np.int64)),
        LocalData(np.zeros((4, 3), np.float32), np.full(4, 2)),
        LocalData(np.zeros((0, 3), np.float32), np.zeros(0, np.int64)),
    ],
)
def test_data_of_another_shape_is_refused(data: LocalData) -> None:
    with pytest.raises(Invalid) as caught:
        train_update(TINY, PLAN, initial_parameters(TINY, b""), data, bytes(32))
    assert caught.value.code == "data_misshapen"


def test_split_is_seeded_complete_and_uneven() -> None:
    train, _ = load_digits_split()
    split = dirichlet_split(train.y, parts=3, alpha=0.5, seed=7)
    again = dirichlet_split(train.y, parts=3, alpha=0.5, seed=7)
    assert all(np.array_equal(a, b) for a, b in zip(split, again, strict=True))
    assert np.array_equal(np.sort(np.concatenate(split)), np.arange(len(train.y)))
    counts = np.array([np.bincount(train.y[part], minlength=10) for part in split])
    assert (counts.max(axis=0) > 2 * counts.min(axis=0)).sum() >= 5


def test_split_into_too_many_parts_is_refused() -> None:
    with pytest.raises(Invalid) as caught:
        dirichlet_split(np.zeros(10, np.int64), parts=5, alpha=0.5, seed=0)
    assert caught.value.code == "split_impossible"


def test_federated_digits_come_near_central_training() -> None:
    train, test = load_digits_split()
    shard = make_shard(test.x, test.y)
    parts = dirichlet_split(train.y, parts=4, alpha=0.5, seed=1)
    owned = [LocalData(train.x[part], train.y[part]) for part in parts]
    model = base = initial_parameters(DIGITS, b"digits")
    for number in range(20):
        updates = [
            train_update(DIGITS, PLAN, model, data, bytes([number, k]))
            for k, data in enumerate(owned)
        ]
        model = next_model(model, mean(np.stack(updates), [1] * len(updates)).delta)
    accuracy = evaluate(DIGITS, model, shard).correct / len(test.y)
    central = train_model(DIGITS, replace(PLAN, epochs=40), base, train, bytes(32))
    central_accuracy = evaluate(DIGITS, central, shard).correct / len(test.y)
    print(f"federated {accuracy:.4f} central {central_accuracy:.4f}")
    assert accuracy > 0.9
    assert accuracy > central_accuracy - 0.03
