"""Optimizers and schedules give what PyTorch gives, also with clip and noise."""

import tracemalloc
from dataclasses import replace

import numpy as np
import pytest

from compute.exact.quantize import ONE, dequantize
from compute.models.initial import initial_parameters
from compute.models.local_data import LocalData
from compute.privacy.dp_sgd import DpSgd
from compute.training.local import plan_of_round, train_model, train_updates
from p2p_aios.types.model import (
    ModelKind,
    ModelSpec,
    Objective,
    Optimizer,
    RateSchedule,
    TrainingPlan,
)

ROWS = 24
CLASSIFIER = ModelSpec(ModelKind.MLP, (5, 7, 3))
REGRESSOR = ModelSpec(ModelKind.MLP, (5, 7, 1), objective=Objective.REGRESSION)
SGD = TrainingPlan(epochs=12, batch=ROWS, learning_rate=50_000_000)
ADAM = replace(SGD, optimizer=Optimizer.ADAM, learning_rate=10_000_000)
PLANS = {
    "sgd": SGD,
    "momentum": replace(SGD, momentum=900_000_000),
    "momentum and decay": replace(SGD, momentum=500_000_000, weight_decay=100_000_000),
    "adam": ADAM,
    "adam and decay": replace(ADAM, weight_decay=500_000_000),
}


def rows_for(spec: ModelSpec, seed: int = 0) -> LocalData:
    random = np.random.default_rng(seed)
    x = random.standard_normal((ROWS, 5), np.float32)
    return LocalData(x, x[:, 0] - x[:, 1] if spec is REGRESSOR else random.integers(3, size=ROWS))


def seeded_dp_sgd() -> DpSgd:
    random = np.random.default_rng(1)
    return DpSgd(0.7, 0.5, lambda count: random.standard_normal(count, np.float32))


def train_with_torch(
    spec: ModelSpec, plan: TrainingPlan, base, data: LocalData, dp_sgd: DpSgd | None
):
    """Each step has all rows, so their order does not matter."""
    torch = pytest.importorskip("torch")
    flat = torch.tensor(dequantize(base), requires_grad=True)
    outputs, functions = spec.layers[-1], torch.nn.functional
    options = {"lr": plan.learning_rate / 1e9, "weight_decay": plan.weight_decay / 1e9}
    if plan.optimizer is Optimizer.ADAM:
        optimizer = torch.optim.AdamW([flat], **options)
    else:
        optimizer = torch.optim.SGD([flat], momentum=plan.momentum / 1e9, **options)

    def gradient_of(rows: slice):
        w1, b1, w2, b2 = flat.split([35, 7, 7 * outputs, outputs])
        x, y = torch.tensor(data.x[rows]), torch.tensor(data.y[rows])
        z = functions.linear(functions.linear(x, w1.view(7, 5), b1).relu(), w2.view(-1, 7), b2)
        loss = functions.mse_loss(z[:, 0], y) if outputs == 1 else functions.cross_entropy(z, y)
        return torch.autograd.grad(loss, flat)[0]

    for _ in range(plan.epochs):
        if dp_sgd is None:
            flat.grad = gradient_of(slice(None))
        else:
            by_row = torch.stack([gradient_of(slice(row, row + 1)) for row in range(ROWS)])
            total = (dp_sgd.clip / by_row.norm(dim=1)).clamp(max=1) @ by_row
            noise = dp_sgd.noise * dp_sgd.clip * torch.tensor(dp_sgd.normals(len(flat)))
            flat.grad = (total + noise) / ROWS
        optimizer.step()
    return flat.detach().numpy()


@pytest.mark.parametrize("is_noised", [False, True])
@pytest.mark.parametrize("spec", [CLASSIFIER, REGRESSOR], ids=["classes", "numbers"])
@pytest.mark.parametrize("plan", PLANS.values(), ids=list(PLANS))
def test_the_steps_are_those_of_pytorch(plan: TrainingPlan, spec: ModelSpec, is_noised) -> None:
    base, data = initial_parameters(spec, b"base"), rows_for(spec)
    ours = train_model(spec, plan, base, data, b"order", seeded_dp_sgd() if is_noised else None)
    theirs = train_with_torch(spec, plan, base, data, seeded_dp_sgd() if is_noised else None)
    # We round a gradient with noise.
    np.testing.assert_allclose(ours / ONE, theirs, atol=1e-4 if is_noised else 5e-6, rtol=0)
    assert np.abs(theirs - base / ONE).max() > 0.02


@pytest.mark.parametrize("name", ["momentum and decay", "adam and decay"])
def test_models_in_a_stack_do_not_share_the_state_of_their_optimizers(name: str) -> None:
    plan, base = replace(PLANS[name], batch=5, epochs=2), initial_parameters(REGRESSOR, b"base")
    data, seeds = [rows_for(REGRESSOR, seed) for seed in range(3)], [b"a", b"b", b"c"]
    together = train_updates(REGRESSOR, plan, base, data, seeds)
    alone = [train_model(REGRESSOR, plan, base, *own) for own in zip(data, seeds, strict=True)]
    np.testing.assert_allclose(together + base, alone, rtol=0, atol=1 << 8)


@pytest.mark.parametrize(
    ("schedule", "rates"),
    [
        (RateSchedule.CONSTANT, [1000, 1000, 1000, 1000]),
        (RateSchedule.LINEAR, [1000, 750, 500, 250]),
        (RateSchedule.COSINE, [1000, 854, 500, 146]),
    ],
)
def test_a_schedule_gives_each_round_its_rate(schedule: RateSchedule, rates: list[int]) -> None:
    plan = replace(ADAM, learning_rate=1000, schedule=schedule)
    plans = [plan_of_round(plan, number, 4) for number in range(4)]
    assert plans == [replace(ADAM, learning_rate=rate) for rate in rates]
    assert plan_of_round(plan, 9999, 10_000).learning_rate >= 1


def test_a_training_does_not_copy_the_rows() -> None:
    spec = ModelSpec(ModelKind.LINEAR, (200, 2))
    data = LocalData(np.ones((20_000, 200), np.float32), np.zeros(20_000, np.int64))
    base = initial_parameters(spec, b"base")
    tracemalloc.start()
    try:
        train_model(spec, replace(SGD, epochs=1, batch=256), base, data, b"order", DpSgd())
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak < data.x.nbytes / 4
