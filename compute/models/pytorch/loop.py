"""Trains a module as a plain script does: in training mode, in float32, with torch.optim."""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any

import torch

from compute.exact.quantize import Float32s, Float64s, Int32s
from compute.models import permission
from compute.models.local_data import LocalData
from compute.models.mitigation import row_weights
from compute.models.overtime import check_overtime
from compute.models.pytorch.instance import (
    checked_outputs,
    frozen_tensors,
    load_parameters,
    open_module,
    read_parameters,
)
from compute.models.pytorch.running import import_allowed, open_device, running, seeded
from compute.models.pytorch.state import ModuleRecipe, TensorRole, hash_frozen, split_parameters
from compute.models.scaffold import GRADIENT_NORM_MAX, CorrectedSteps
from compute.privacy.dp_sgd import DpSgd
from p2p_aios.errors import Invalid
from p2p_aios.types.model import Objective, Optimizer, TrainingPlan
from p2p_aios.units import FIXED_ONE


@dataclass(frozen=True, slots=True)
class LocalPlan:
    """The task's plan for this round, as a training function gets it."""

    epochs: int
    batch: int
    learning_rate: float
    optimizer: Any
    """A new `torch.optim.Optimizer` for the trained parameters, with the settings of the task."""
    weights: Any = None
    """If the task asks for reweighing: by how much to multiply the loss of each row, (rows,)."""


def train_module(
    recipe: ModuleRecipe,
    plan: TrainingPlan,
    base: Int32s,
    data: LocalData,
    seed: bytes,
    dp_sgd: DpSgd | None,
) -> Float64s:
    """The flat parameters after the training. seed: for the order of the rows, and for dropout.

    dp_sgd: only after the family's `check_protectable`. Raises Invalid: `device_missing`, and as
    `open_module`; Unavailable(`training_too_slow`).
    """
    function = import_allowed(recipe.function) if recipe.function else None
    device, module = open_device(permission.device()), open_module(recipe)
    with seeded(seed), running(recipe.function or recipe.module), torch.enable_grad():
        load_parameters(recipe, module, base)
        module.to(device).train()
        rate = plan.learning_rate / FIXED_ONE
        weights = None
        if plan.mitigation is not None:
            weights = torch.tensor(row_weights(plan.mitigation, data.groups, data.y), device=device)
        local = LocalPlan(plan.epochs, plan.batch, rate, make_optimizer(plan, module), weights)
        if function is None:
            _run_epochs(recipe, module, data, local, dp_sgd, device)
        else:
            # So a loop that we do not know also stops with its round.
            module.register_forward_pre_hook(lambda *_: check_overtime())
            local.optimizer.register_step_pre_hook(lambda *_: check_overtime())
            x, y = torch.tensor(data.x, device=device), torch.tensor(data.y, device=device)
            function(module, x, y, local)
            _check_still_frozen(recipe, module)
        return read_parameters(recipe, module)


def train_corrected(
    recipe: ModuleRecipe,
    plan: TrainingPlan,
    steps: CorrectedSteps,
    base: Int32s,
    data: LocalData,
    seed: bytes,
) -> Float64s:
    """As `train_module`, with the steps of SCAFFOLD."""
    device, module = open_device(permission.device()), open_module(recipe)
    with seeded(seed), running(recipe.module), torch.enable_grad():
        load_parameters(recipe, module, base)
        module.to(device).train()
        names = [sent.names[0] for sent in recipe.tensors if sent.role is TensorRole.TRAINED]
        state, parts = module.state_dict(keep_vars=True), split_parameters(recipe, steps.correction)
        optimizer = make_optimizer(plan, module)
        add_correction(optimizer, [state[name] for name in names], [parts[name] for name in names])
        for batch in steps.draw_batches(len(data.y), plan.batch, seed):
            x, y = (torch.from_numpy(cells[batch]).to(device) for cells in (data.x, data.y))
            optimizer.zero_grad()
            _mean_loss(recipe, module(x), y).backward()
            optimizer.step()
        return read_parameters(recipe, module)


def add_correction(optimizer: Any, parameters: Sequence[Any], parts: Sequence[Float32s]) -> None:
    """Let each step begin as `correct_gradient` does. parts: the correction of each parameter."""
    corrections = [
        torch.tensor(part, device=parameter.device).view(parameter.shape)
        for parameter, part in zip(parameters, parts, strict=True)
    ]

    def correct(*_: object) -> None:
        for parameter, correction in zip(parameters, corrections, strict=True):
            gradient = parameter.grad  # It is sparse for an embedding, and None if it is unused.
            parameter.grad = correction.clone() if gradient is None else correction + gradient
        torch.nn.utils.clip_grad_norm_(parameters, GRADIENT_NORM_MAX)

    optimizer.register_step_pre_hook(correct)


def _run_epochs(
    recipe: ModuleRecipe,
    module: Any,
    data: LocalData,
    plan: LocalPlan,
    dp_sgd: DpSgd | None,
    device: Any,
) -> None:
    loss_of = partial(_mean_loss, recipe)

    def plain_step(parts: Iterable[tuple[Any, Any]], _rows: int) -> None:
        ((x, y),) = parts
        plan.optimizer.zero_grad()
        loss_of(module(x), y).backward()
        plan.optimizer.step()

    step: Callable[[Iterable[tuple[Any, Any]], int], None] = plain_step
    if dp_sgd is not None:
        from compute.models.pytorch.dp_sgd import protected_step

        step = protected_step(module, loss_of, plan.optimizer, dp_sgd)
    rows = len(data.y)
    for _ in range(plan.epochs):
        # Steps of nearly equal size. BatchNorm cannot take a last step with one row, and a last
        # step with few rows would get most of the noise.
        for batch in torch.randperm(rows).tensor_split(-(-rows // plan.batch)):
            chosen = batch.numpy()
            x, y = torch.from_numpy(data.x[chosen]), torch.from_numpy(data.y[chosen])
            y = y.to(device)
            y = y if plan.weights is None else _with_weights(y, plan.weights[batch])
            step([(x.to(device), y)], len(y))
            check_overtime()


def make_optimizer(plan: TrainingPlan, module: Any) -> Any:
    trained = [parameter for parameter in module.parameters() if parameter.requires_grad]
    rate, decay = plan.learning_rate / FIXED_ONE, plan.weight_decay / FIXED_ONE
    if plan.optimizer is Optimizer.ADAM:
        return torch.optim.AdamW(trained, rate, weight_decay=decay)
    return torch.optim.SGD(trained, rate, momentum=plan.momentum / FIXED_ONE, weight_decay=decay)


def _with_weights(y: Any, weights: Any) -> Any:
    """(rows, 2). So the weight stays with its row wherever a batch is divided."""
    return torch.stack([y.to(weights.dtype), weights], dim=1)


def _mean_loss(recipe: ModuleRecipe, result: Any, y: Any) -> Any:
    """y: the labels, or those of `_with_weights`."""
    outputs = checked_outputs(recipe.module, result, len(y), recipe.outputs)
    if recipe.objective is Objective.REGRESSION:
        return torch.nn.functional.mse_loss(outputs[:, 0], y)
    if y.dim() == 1:
        return torch.nn.functional.cross_entropy(outputs, y)
    losses = torch.nn.functional.cross_entropy(outputs, y[:, 0].long(), reduction="none")
    return (losses * y[:, 1]).mean()


def _check_still_frozen(recipe: ModuleRecipe, module: Any) -> None:
    """The update would not contain such a change, so it would not be what was trained."""
    if hash_frozen(frozen_tensors(module, recipe.tensors)) != recipe.frozen:
        raise Invalid("frozen_weights_differ", f"{recipe.function} has changed frozen weights")
