"""Finds out what the recipe of a module must say, by running it on a few random rows."""

import warnings
from typing import Any, Final

import torch
from torch.nn.attention import SDPBackend, sdpa_kernel
from torch.nn.modules.batchnorm import _BatchNorm, _NormBase
from torch.utils.flop_counter import FlopCounterMode

from compute.models.pytorch.instance import (
    PROBE_ROWS,
    build_module,
    frozen_tensors,
    named_tensors,
    probe_rows,
)
from compute.models.pytorch.running import running, seeded
from compute.models.pytorch.state import ModuleRecipe, SentTensor, TensorRole, hash_frozen
from p2p_aios.errors import Invalid
from p2p_aios.types.model import Objective

WORK_TOLERANCE: Final = 2
"""A machine accepts a recipe if it counts at most so many times its work. Other versions of torch
count other operations."""


def describe_module(
    path: str, inputs: int, outputs: int, objective: Objective, function: str
) -> ModuleRecipe:
    """Raises Invalid: as `build_module`."""
    module, tried = build_module(path, inputs, outputs), build_module(path, inputs, outputs)
    with seeded(), running(path):
        statistics = _changing_buffers(tried, inputs)
        sent = tuple(
            SentTensor(names, tuple(tensor.shape), _role_of(names[0], tensor))
            for names, tensor in named_tensors(module)
            if tensor.numel() and (tensor.requires_grad or names[0] in statistics)
        )
        if not any(tensor.role is TensorRole.TRAINED for tensor in sent):
            raise Invalid("module_misfit", f"{path} has no parameter that requires a gradient")
        frozen, work = hash_frozen(frozen_tensors(module, sent)), _count_work(module, inputs)
        is_mixing = bool(statistics) or _has_batch_statistics(tried)
    return ModuleRecipe(path, function, inputs, outputs, objective, sent, frozen, work, is_mixing)


def check_work(recipe: ModuleRecipe, module: Any) -> None:
    """Raises Invalid: `module_broken`, and `module_misfit` if the task pays for too little work."""
    with seeded(), running(recipe.module):
        work = _count_work(module, recipe.inputs)
    if work > WORK_TOLERANCE * recipe.row_work:
        raise Invalid(
            "module_misfit",
            f"{recipe.module} needs {work} multiplications for a row, but the task's recipe says "
            f"{recipe.row_work}",
        )


def mixes_rows(module: Any, recipe: ModuleRecipe) -> bool:
    """What `describe_module` finds here. It changes the module. Raises Invalid(`module_broken`)."""
    with seeded(), running(recipe.module):
        return bool(_changing_buffers(module, recipe.inputs)) or _has_batch_statistics(module)


def _has_batch_statistics(module: Any) -> bool:
    """Whether a layer normalizes with the rows of its batch, in the mode in which it is."""
    layers = (layer for layer in module.modules() if isinstance(layer, _BatchNorm))
    return any(layer.training or layer.running_mean is None for layer in layers)


def _changing_buffers(module: Any, inputs: int) -> set[str]:
    """Names of the floating-point buffers that training changes. This changes the module."""
    before = {name: buffer.clone() for name, buffer in module.named_buffers()}
    module.train()
    module(probe_rows(inputs))
    # A layer can be left out by chance, as with stochastic depth.
    running_statistics = {
        id(buffer)
        for layer in module.modules()
        if isinstance(layer, _NormBase) and layer.training
        for buffer in layer.buffers()
    }
    return {
        name
        for name, buffer in module.named_buffers()
        if buffer.is_floating_point() and name in before
        if id(buffer) in running_statistics
        or not torch.equal(buffer.to_dense(), before[name].to_dense())
    }


def _role_of(name: str, tensor: Any) -> TensorRole:
    if tensor.requires_grad:
        return TensorRole.TRAINED
    return TensorRole.VARIANCE if name.endswith("running_var") else TensorRole.STATISTIC


def _count_work(module: Any, inputs: int) -> int:
    """Multiplications of products and convolutions for a row, and one for each input.

    The counter does not see into fused kernels, so those of LSTMs and of attention are turned off.
    """
    with (
        warnings.catch_warnings(action="ignore"),
        torch.backends.mkldnn.flags(enabled=False),
        sdpa_kernel(SDPBackend.MATH),
        torch.enable_grad(),
        FlopCounterMode(display=False) as counter,
    ):
        module(probe_rows(inputs))
    # It counts a multiplication and its addition as two.
    return int(counter.get_total_flops()) // (2 * PROBE_ROWS) + inputs
