"""The modules of recipes train and score as they do in plain PyTorch."""

from contextlib import contextmanager
from dataclasses import replace
from pkgutil import resolve_name

import numpy as np
import pytest

from compute.exact.parameters import write_parameters
from compute.exact.quantize import INT32_MAX, ONE, quantize
from compute.exact.shard import make_shard
from compute.export.model import AllowedFamily
from compute.export.weights import WeightsLayout
from compute.families.module.export import traits_of
from compute.models.evaluate import evaluate
from compute.models.initial import initial_parameters
from compute.models.local_data import LocalData
from compute.models.opening import family_of
from compute.models.permission import allowing
from compute.models.pytorch.recipe import module_recipe
from compute.models.pytorch.running import seeded
from compute.models.pytorch.state import decode_state
from compute.models.recipe import check_protectable, decode_recipe, encode_recipe
from compute.privacy.budget import PrivacyBudget
from compute.privacy.consent import Consent
from compute.privacy.dp_sgd import DpSgd
from compute.training.local import train_model, train_update
from compute.training.trainer import TaskDemands, Trainer
from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.types.fairness import GroupWeights, Mitigation
from p2p_aios.types.model import ModelKind, ModelSpec, Objective, Optimizer, TrainingPlan
from testnet.data.digits import load_digits_split

torch = pytest.importorskip("torch", reason="PyTorch is not installed")
pytestmark = pytest.mark.slow

NETS = "tests.compute.torch_nets:"
PLAN = TrainingPlan(epochs=2, batch=32, learning_rate=50_000_000)
ONE_STEP = TrainingPlan(epochs=1, batch=1000, learning_rate=10**9)
TRAIN, TEST = load_digits_split()
ROWS = LocalData(TRAIN.x[:256], TRAIN.y[:256])
FEW = LocalData(TRAIN.x[:12], TRAIN.y[:12])
SHARD = make_shard(TEST.x, TEST.y)


@contextmanager
def opened(name, function="", outputs=10, device="cpu", **changes):
    """(spec, recipe, base) of a test module. changes: what a submitter has written differently."""
    paths = (NETS + name, function and NETS + function)
    objective = Objective.REGRESSION if outputs == 1 else Objective.CLASSIFICATION
    with allowing(paths):
        spec, honest = module_recipe(paths[0], 64, outputs, objective, paths[1])
    with allowing(paths, [honest]):
        base = initial_parameters(spec, b"first")
    recipe = replace(decode_recipe(honest), **changes)
    blob = encode_recipe(recipe)
    terms = replace(spec.recipe, document=cid_of(blob), row_work=recipe.row_work)
    with allowing(paths, [blob], device):
        yield replace(spec, recipe=terms), recipe, base


def plain_module(recipe, parameters):
    with seeded():
        module = resolve_name(recipe.module)()
    state = {name: torch.tensor(value) for name, value in decode_state(recipe, parameters).items()}
    assert not module.load_state_dict(state, strict=False).unexpected_keys
    return module


def code_of(call, *arguments):
    with pytest.raises(Invalid) as caught:
        call(*arguments)
    return caught.value.code


def sgd(parameters):
    return torch.optim.SGD(parameters, 0.05, momentum=0.5, weight_decay=0.01)


def adam(parameters):
    return torch.optim.AdamW(parameters, 0.05, weight_decay=0.01)


@pytest.mark.parametrize(
    ("name", "optimizer"),
    [("cnn", sgd), ("Recurrent", adam), ("Tied", sgd), ("attention", sgd), ("regression", adam)],
)
def test_training_and_scores_are_those_of_a_plain_script(name, optimizer):
    choice = {"momentum": 500_000_000} if optimizer is sgd else {"optimizer": Optimizer.ADAM}
    plan = replace(PLAN, weight_decay=10_000_000, **choice)
    rows, loss_of = ROWS, torch.nn.functional.cross_entropy
    if name == "regression":
        rows, loss_of = LocalData(ROWS.x, ROWS.y.astype(np.float32) / 9), torch.nn.MSELoss()
    with opened(name, outputs=1 if name == "regression" else 10) as (spec, recipe, base):
        trained = train_model(spec, plan, base, rows, b"order")
        shard = make_shard(rows.x, rows.y)
        before, score = evaluate(spec, base, shard), evaluate(spec, trained, shard)
    module, x, y = plain_module(recipe, base), torch.tensor(rows.x), torch.tensor(rows.y)
    steps = optimizer(module.parameters())
    with seeded(b"order"):
        for _ in range(2):
            for batch in torch.randperm(256).split(32):
                steps.zero_grad()
                loss_of(module(x[batch]), y[batch]).backward()
                steps.step()
    for key, values in decode_state(recipe, trained).items():
        assert np.allclose(values, module.state_dict()[key], rtol=1e-4, atol=1e-5), key
    with torch.no_grad():
        loss = loss_of(module.eval()(x), y).item()
    assert score.loss / ONE / 256 == pytest.approx(loss, abs=1e-4)
    assert score.loss < before.loss


def test_only_what_training_changes_is_sent():
    with opened("cnn") as (spec, recipe, base):
        update = train_update(spec, PLAN, base, ROWS, b"order")
    assert [tensor.names[0] for tensor in recipe.tensors] == [
        *("2.weight", "2.bias", "3.weight", "3.bias", "3.running_mean", "3.running_var"),
        *("7.weight", "7.bias"),
    ]
    assert decode_state(recipe, base + update)["3.running_var"].max() > 128
    assert np.abs(update).max() < 4 * ONE
    with opened("Tied") as (spec, recipe, _):
        assert spec.size == 32 * 32 + 2 * 32 + 330 + 2
        assert recipe.tensors[0].names == ("first.weight", "second.weight")


@pytest.mark.parametrize(
    ("name", "work"),
    [("cnn", 36 * 72 + 2880), ("Recurrent", 2 * 8 * 64 * 24 + 320), ("attention", 5120 + 640)],
)
def test_the_work_of_a_row_is_counted(name, work):
    with opened(name) as (spec, _, _):
        assert spec.recipe.row_work == work + 64


def test_a_machine_refuses_a_recipe_that_its_module_does_not_match():
    with opened("Tied") as (_, honest, _):
        renamed = (replace(honest.tensors[0], names=("first.weight",)), *honest.tensors[1:])
    for changes, code in (
        ({"frozen": bytes(32)}, "frozen_weights_differ"),
        ({"tensors": renamed}, "module_misfit"),
        ({"row_work": 100}, "module_misfit"),
    ):
        with opened("Tied", **changes) as (spec, _, base):
            assert code_of(evaluate, spec, base, SHARD) == code
    with opened("Tied", frozen=None) as (spec, _, base):
        assert code_of(train_model, spec, PLAN, base, ROWS, b"") == "frozen_weights_differ"


def test_the_author_of_a_module_learns_what_is_wrong_with_it():
    for name, inputs, text in (
        ("absent", 64, "has no attribute 'absent'"),
        ("no_module", 64, "does not create a PyTorch module"),
        ("wrong_width", 64, r"shape \(rows, 10\)"),
        ("digits", 63, "cannot be multiplied"),
        ("digits()", 64, "no import path"),
    ):
        with allowing([NETS + name]), pytest.raises(Invalid, match=text):
            module_recipe(NETS + name, inputs, 10, Objective.CLASSIFICATION)


@pytest.mark.parametrize("device", ["cuda:99", "meta", "abacus"])
def test_a_device_that_is_not_there_is_named(device):
    with opened("digits", device=device) as (spec, _, base):
        assert code_of(train_model, spec, PLAN, base, ROWS, b"") == "device_missing"
        assert evaluate(spec, base, SHARD).rows == 360


def test_a_diverged_model_has_a_bad_score_and_predicts_nothing():
    with opened("cnn") as (spec, _, base):
        wild = np.full_like(base, INT32_MAX)
        assert evaluate(spec, wild, SHARD).loss > 10 * evaluate(spec, 0 * base, SHARD).loss
        assert code_of(family_of(spec).outputs, wild, SHARD.features) == "module_broken"
        hasty = replace(PLAN, learning_rate=10**12)
        assert code_of(train_model, spec, hasty, base, ROWS, b"") == "training_diverged"


def test_saved_weights_have_all_names_of_tied_ones_and_no_frozen_ones(tmp_path):
    from safetensors.torch import load_file

    with opened("Tied") as (spec, recipe, base):
        form = traits_of(AllowedFamily(spec, documents=(encode_recipe(recipe),)), None).tensor_form
        layout, path = WeightsLayout(family_of(spec).tensors(), form), tmp_path / "weights"
    path.write_bytes(layout.encode(base))
    left_out = resolve_name(recipe.module)().load_state_dict(load_file(path), strict=False)
    assert tuple(left_out) == (["base.weight", "base.bias"], [])
    assert np.array_equal(layout.read(path, cid_of(write_parameters(base))), base)


def test_a_function_trains_where_it_is_allowed_and_validators_do_not_need_it():
    with opened("digits", "train_smoothly") as (spec, recipe, base):
        trained = train_model(spec, replace(PLAN, epochs=20), base, ROWS, b"order")
        assert code_of(train_model, spec, PLAN, base, ROWS, b"", DpSgd()) == "protection_impossible"
    assert ROWS.x.any(), "it gets a copy of the rows"
    with allowing([recipe.module], [encode_recipe(recipe)]):
        assert evaluate(spec, trained, SHARD).correct > 180
        assert code_of(train_model, spec, PLAN, base, ROWS, b"") == "module_not_allowed"
    with opened("Tied", "thaw") as (spec, _, base):
        assert code_of(train_model, spec, PLAN, base, ROWS, b"") == "frozen_weights_differ"


@pytest.mark.parametrize("function", ["", "train_for_ever"])
def test_training_stops_with_its_round(function, monkeypatch):
    def end():
        raise Unavailable("training_too_slow", "the round is over")

    monkeypatch.setattr("compute.models.pytorch.loop.check_overtime", end)
    with opened("digits", function) as (spec, _, base), pytest.raises(Unavailable, match="is over"):
        train_model(spec, PLAN, base, ROWS, b"")


@pytest.mark.parametrize("name", ["Recurrent", "gru", "rnn", "attention", "Tied", "Branching"])
def test_a_protected_step_is_the_mean_of_the_clipped_gradients_of_single_rows(name, monkeypatch):
    from compute.models.pytorch import dp_sgd

    monkeypatch.setattr(dp_sgd, "GRADIENT_CELLS_MAX", 20_000)
    if name != "Branching":
        monkeypatch.delattr(dp_sgd._RowGradients, "_alone")
    with opened(name) as (spec, recipe, base):
        check_protectable(encode_recipe(recipe))
        update = train_update(spec, ONE_STEP, base, FEW, b"", DpSgd(clip=0.5, noise=0))
    module, clipped = plain_module(recipe, base), []
    trained = [parameter for parameter in module.parameters() if parameter.requires_grad]
    for x, y in zip(torch.tensor(FEW.x), torch.tensor(FEW.y), strict=True):
        loss = torch.nn.functional.cross_entropy(module(x[None]), y[None])
        parts = torch.autograd.grad(loss, trained, materialize_grads=True)
        gradient = torch.nn.utils.parameters_to_vector(parts)
        assert gradient.norm() > 0.5
        clipped.append(0.5 * gradient / gradient.norm())
    assert np.allclose(update / ONE, -torch.stack(clipped).mean(0), atol=1e-6)


def test_the_noise_has_its_size_and_does_not_follow_from_the_seed():
    with opened("digits") as (spec, _, base):
        first, second = (
            train_update(spec, ONE_STEP, base, FEW, b"", DpSgd(2, 3)) for _ in range(2)
        )
    assert np.std((first - second) / ONE) == pytest.approx(2**0.5 * 2 * 3 / 12, rel=0.1)


def test_a_row_that_overflows_has_no_more_influence_than_others():
    x = FEW.x.copy()
    x[0] = 3e38
    with opened("digits") as (spec, _, base):
        base = quantize(np.abs(base / ONE))
        update = train_update(spec, ONE_STEP, base, LocalData(x, FEW.y), b"", DpSgd(1, 0))
    assert 0 < np.linalg.norm(update / ONE) <= 1


@pytest.mark.parametrize(
    ("name", "changes", "device", "code"),
    [
        ("cnn", {}, "cpu", "protection_impossible"),
        ("forgetful_norm", {"mixes_rows": False}, "cpu", "protection_impossible"),
        ("digits", {"function": "train_smoothly"}, "cpu", "protection_impossible"),
        ("digits", {"row_work": 2**31}, "cpu", "training_too_large"),
        ("digits", {}, "cuda:99", "device_missing"),
        ("Tied", {"frozen": bytes(32)}, "cpu", "frozen_weights_differ"),
    ],
)
def test_a_training_that_cannot_begin_spends_no_privacy(name, changes, device, code, tmp_path):
    with opened(name, **changes) as (spec, recipe, base):
        demands = TaskDemands(documents=(encode_recipe(recipe),))
    budget = PrivacyBudget(tmp_path / "privacy.json", None)
    trainer = Trainer(ROWS, Consent(modules=frozenset({recipe.module}), device=device), budget)
    assert code_of(trainer.train, spec, PLAN, base, demands) == code
    assert budget.epsilon == 0


def test_batch_norm_is_not_protected_whatever_the_recipe_says():
    with opened("cnn") as (spec, recipe, base):
        assert code_of(check_protectable, encode_recipe(recipe)) == "protection_impossible"
        assert code_of(train_model, spec, PLAN, base, ROWS, b"", DpSgd()) == "protection_impossible"
    with opened("forgetful_norm", mixes_rows=False) as (spec, _, base):
        assert code_of(train_model, spec, PLAN, base, ROWS, b"", DpSgd()) == "protection_impossible"


@pytest.mark.parametrize("dp_sgd", [None, DpSgd(clip=1e6, noise=0)])
def test_with_reweighing_a_row_counts_as_often_as_its_weight(dp_sgd):
    groups = np.arange(len(FEW.y))[:, None] % 2
    weights = (GroupWeights(10**9 // 2, 10**9 // 2), GroupWeights(3 * 10**9 // 2, 3 * 10**9 // 2))
    plan = replace(ONE_STEP, mitigation=Mitigation(1, weights, 0))
    repeated = FEW.select(np.repeat(np.arange(len(FEW.y)), 1 + 2 * groups[:, 0]))
    with opened("digits") as (spec, _, base):
        update = train_update(spec, plan, base, replace(FEW, groups=groups), b"", dp_sgd)
        expected = train_update(spec, ONE_STEP, base, repeated, b"")
    assert np.abs(update - expected).max() <= 16 < np.abs(expected).max() // 1000


def test_with_a_budget_no_row_can_break_a_module(tmp_path):
    x = FEW.x.copy()
    x[0, 0] = 100
    with opened("Picky") as (spec, recipe, base):
        demands = TaskDemands(documents=(encode_recipe(recipe),))
    first = ModelSpec(ModelKind.TORCH, (64, 10), module=recipe.module, size=len(base))
    consent, plan = Consent(modules=frozenset({recipe.module}), rows_min=1), replace(PLAN, batch=6)
    usual, strict = (
        Trainer(LocalData(x, FEW.y), consent, PrivacyBudget(tmp_path / "accounts.json", limit))
        for limit in (None, 1e6)
    )
    for model in (spec, first):
        assert code_of(usual.train, model, plan, base, demands) == "module_broken"
        assert strict.train(model, plan, base, demands).any()
