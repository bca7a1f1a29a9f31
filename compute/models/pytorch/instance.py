"""Creates the module of a recipe, and moves parameters into it and out of it."""

from typing import Any, Final

import numpy.typing as npt
import torch

from compute.exact.quantize import Float64s, Int32s
from compute.models.pytorch.running import create_module, import_allowed, running, seeded
from compute.models.pytorch.state import (
    VARIANCE_MIN,
    ModuleRecipe,
    SentTensor,
    TensorRole,
    decode_state,
    encode_state,
    hash_frozen,
)
from p2p_aios.errors import Invalid

PROBE_ROWS: Final = 4
COUNTER: Final = "num_batches_tracked"
"""The steps of a BatchNorm. It is not sent, so it counts from the start of each round."""


def build_module(path: str, inputs: int, outputs: int, seed: bytes = b"") -> Any:
    """A new module in float32 and evaluation mode. Frozen tensors are those of the empty seed.

    Raises Invalid: `module_misfit`, and as `create_module`.
    """
    # An import can draw random numbers too, but only the first time.
    import_allowed(path)
    with seeded(seed), running(path):
        module = create_module(path).cpu().float()
        module.eval()
        # Lazy layers get their parameters in this call.
        with torch.no_grad():
            checked_outputs(path, module(probe_rows(inputs)), PROBE_ROWS, outputs)
    return module


def open_module(recipe: ModuleRecipe) -> Any:
    """A new module that is as the recipe says.

    Raises Invalid: `frozen_weights_differ`, and as `build_module`.
    """
    module = build_module(recipe.module, recipe.inputs, recipe.outputs)
    check_tensors(recipe, module)
    if hash_frozen(frozen_tensors(module, recipe.tensors)) != recipe.frozen:
        raise Invalid(
            "frozen_weights_differ",
            f"{recipe.module} has other frozen weights on this machine than the task's recipe "
            "says; use the same code and weight files as the submitter",
        )
    return module


def check_tensors(recipe: ModuleRecipe, module: Any) -> None:
    """Raises Invalid(`module_misfit`) unless the module trains what the recipe sends."""
    own = {names: tensor for names, tensor in named_tensors(module) if tensor.numel()}
    trained = {names for names, tensor in own.items() if tensor.requires_grad}
    fits = trained == {sent.names for sent in recipe.tensors if sent.role is TensorRole.TRAINED}
    if not fits or not all(_fits(sent, own.get(sent.names)) for sent in recipe.tensors):
        raise Invalid(
            "module_misfit",
            f"{recipe.module} has other tensors on this machine than the task's recipe says; use "
            "the same code as the submitter",
        )


def named_tensors(module: Any) -> list[tuple[tuple[str, ...], Any]]:
    """Each tensor of the `state_dict` once, with all its keys."""
    state = module.state_dict(keep_vars=True)
    names: dict[int, list[str]] = {}
    for name, tensor in state.items():
        if isinstance(tensor, torch.Tensor):
            names.setdefault(id(tensor), []).append(name)
    return [(tuple(tied), state[tied[0]]) for tied in names.values()]


def frozen_tensors(module: Any, sent: tuple[SentTensor, ...]) -> dict[str, npt.NDArray[Any]]:
    """The part of the `state_dict` that neither is sent nor counts steps."""
    sent_names = {tensor.names for tensor in sent}
    return {
        name: tensor.detach().to_dense().cpu().numpy()
        for names, tensor in named_tensors(module)
        if names not in sent_names
        for name in names
        if name.rpartition(".")[2] != COUNTER
    }


def load_parameters(recipe: ModuleRecipe, module: Any, parameters: Int32s) -> None:
    state, values = module.state_dict(), decode_state(recipe, parameters)
    for name, *_ in (tensor.names for tensor in recipe.tensors):
        state[name].copy_(torch.from_numpy(values[name]))


def read_parameters(recipe: ModuleRecipe, module: Any) -> Float64s:
    """The flat parameters, before they are rounded."""
    state, values = module.state_dict(), {}
    for tensor in recipe.tensors:
        wide = state[tensor.names[0]].cpu().double()
        is_variance = tensor.role is TensorRole.VARIANCE
        values[tensor.names[0]] = (wide.clamp(min=VARIANCE_MIN) if is_variance else wide).numpy()
    return encode_state(recipe, values)


def probe_rows(inputs: int) -> Any:
    """Random rows between 0 and 1. They also suit a module that makes indices of them."""
    return torch.rand(PROBE_ROWS, inputs, generator=torch.Generator().manual_seed(0))


def checked_outputs(path: str, result: Any, rows: int, outputs: int) -> Any:
    """What a module has returned, as (rows, outputs). Raises Invalid(`module_misfit`)."""
    shapes = [(rows, outputs), (rows,)] if outputs == 1 else [(rows, outputs)]
    if not isinstance(result, torch.Tensor) or result.shape not in shapes:
        raise Invalid(
            "module_misfit", f"{path} must return one tensor of the shape (rows, {outputs})"
        )
    return result.reshape(rows, outputs)


def _fits(sent: SentTensor, tensor: Any) -> bool:
    if tensor is None or tensor.shape != sent.shape or not tensor.is_floating_point():
        return False
    return isinstance(tensor, torch.nn.Parameter) == (sent.role is TensorRole.TRAINED)
