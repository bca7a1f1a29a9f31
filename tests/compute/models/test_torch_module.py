"""PyTorch modules: only with permission, and with the results of our own network."""

import math
import sys
from dataclasses import replace
from importlib.util import find_spec
from pathlib import Path
from typing import Final

import numpy as np
import pytest

from compute.exact.layout import join_layers, split_layers
from compute.exact.parameters import write_parameters
from compute.exact.quantize import ONE, dequantize
from compute.exact.shard import make_shard, write_shard
from compute.models import linear
from compute.models.dense import backpropagate
from compute.models.evaluate import evaluate
from compute.models.initial import initial_parameters
from compute.models.permission import allowing
from compute.models.torch_module import count_module_parameters, mean_gradient
from compute.privacy.budget import PrivacyBudget
from compute.privacy.consent import Consent
from compute.privacy.dp_sgd import DpSgd, bound_rows
from compute.training.local import train_model
from compute.training.trainer import Trainer
from compute.verify.panel import judge_round
from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import Invalid, Trait
from p2p_aios.types.learning_work import JudgeRound, judged_blobs
from p2p_aios.types.model import Activation, ModelKind, ModelSpec, TrainingPlan
from p2p_aios.units import ZERO_HASH
from testnet.data.digits import load_digits_split
from tests.compute.conftest import MakeTask

PATH: Final = "tests.compute.torch_nets:digits"
OURS: Final = ModelSpec(ModelKind.MLP, (64, 64, 10), Activation.RELU)
MODULE: Final = ModelSpec(ModelKind.TORCH, (64, 10), module=PATH, size=4810)
PLAN: Final = TrainingPlan(epochs=4, batch=16, learning_rate=50_000_000)
needs_torch = pytest.mark.skipif(find_spec("torch") is None, reason="PyTorch is not installed")


def refusal(spec: ModelSpec) -> str:
    _, test = load_digits_split()
    with pytest.raises(Invalid) as caught:
        evaluate(spec, np.zeros(spec.size, np.int32), make_shard(test.x, test.y))
    return caught.value.code


def test_nothing_is_imported_without_permission(tmp_path: Path) -> None:
    trap = ModelSpec(ModelKind.TORCH, (64, 10), module="antigravity:fly", size=1)
    assert refusal(trap) == "module_not_allowed"
    with allowing([PATH]):
        assert refusal(trap) == "module_not_allowed"
    train, _ = load_digits_split()
    for use in (
        lambda: count_module_parameters(trap.module),
        lambda: initial_parameters(trap, b""),
        lambda: mean_gradient(trap, np.zeros(1, np.float32), train.x, train.y),
    ):
        with pytest.raises(Invalid, match="nobody has allowed antigravity"):
            use()
    assert "antigravity" not in sys.modules
    budget = PrivacyBudget(tmp_path / "privacy.json", 1.0)
    with pytest.raises(Invalid, match="antigravity"):
        Trainer(train, Consent(), budget).train(trap, PLAN, np.zeros(1, np.int32))


@pytest.mark.slow
@needs_torch
def test_scores_and_gradients_are_those_of_our_own_network() -> None:
    train, test = load_digits_split()
    flat, shard = initial_parameters(OURS, b"torch"), make_shard(test.x, test.y)
    x, y, dp_sgd = train.x[:40], train.y[:40], DpSgd(clip=1.0)
    layers = split_layers(OURS, dequantize(flat))
    with allowing([PATH]):
        found = evaluate(MODULE, flat, shard)
        gradient = mean_gradient(MODULE, dequantize(flat), x, y, dp_sgd.clip)
        whole = mean_gradient(MODULE, dequantize(flat), x, y)
    expected = evaluate(OURS, flat, shard)
    assert (found.correct, found.rows) == (expected.correct, expected.rows)
    assert found.loss / ONE == pytest.approx(expected.loss / ONE, abs=1e-3)
    for clip, each in ((dp_sgd.clip, gradient), (math.inf, whole)):
        inputs, signals = backpropagate(OURS, layers, x, y)
        if clip < math.inf:
            bound_rows(dp_sgd, inputs, signals)
        ours = join_layers([linear.gradient(*pair) for pair in zip(inputs, signals, strict=True)])
        assert np.allclose(each, ours, atol=1e-6)
    assert np.linalg.norm(gradient) < np.linalg.norm(whole), "the limit has an effect"


@pytest.mark.slow
@needs_torch
def test_a_contributor_trains_and_a_panel_member_judges(
    tmp_path: Path, make_task: MakeTask
) -> None:
    train, test = load_digits_split()
    trainer = Trainer(
        train, Consent(modules=frozenset({PATH})), PrivacyBudget(tmp_path / "p", None)
    )
    with allowing([PATH]):
        base = initial_parameters(MODULE, b"first")
        assert np.array_equal(base, initial_parameters(MODULE, b"first"))
        assert not np.array_equal(base, initial_parameters(MODULE, b"other"))
    update = write_parameters(trainer.train(MODULE, PLAN, base))
    base_blob, shard = write_parameters(base), write_shard(make_shard(test.x, test.y))
    blobs = {cid_of(each): each for each in (base_blob, update, shard)}
    start = cid_of(base_blob)
    task = make_task(MODULE, base_blob, shard)
    asked = JudgeRound(
        task, start, (cid_of(update),), (1,), (cid_of(shard),), ZERO_HASH, start, None, (PATH,)
    )
    inputs = [blobs[cid] for cid in judged_blobs(asked)]
    result = judge_round(asked, inputs).answer.result
    assert result.score.correct / result.score.rows > 0.85
    assert result.impacts[0] > 0
    with pytest.raises(Invalid) as caught:
        judge_round(replace(asked, modules=()), inputs)
    assert caught.value.has(Trait.UNFIT)


@pytest.mark.slow
@needs_torch
def test_what_does_not_fit_is_refused() -> None:
    cases = {
        "wrong_width": (455, "module_misfit"),
        "digits": (4811, "module_misfit"),
        "no_module": (1, "module_broken"),
        "absent": (1, "module_broken"),
    }
    paths = {name: f"tests.compute.torch_nets:{name}" for name in cases}
    with allowing(paths.values()):
        for name, (size, code) in cases.items():
            spec = ModelSpec(ModelKind.TORCH, (64, 10), module=paths[name], size=size)
            assert refusal(spec) == code, name
        wide = ModelSpec(ModelKind.TORCH, (64, 10), module=paths["digits"], size=4810)
        # A diverged model still has a score.
        _, test = load_digits_split()
        huge = np.full(4810, 2**31 - 1, np.int32)
        assert evaluate(wide, huge, make_shard(test.x, test.y)).rows == 360
        assert train_model(wide, PLAN, np.zeros(4810, np.int32), test, b"x").shape == (4810,)
