"""DP-SGD for a module, with Opacus. It takes the steps that `compute.privacy.dp_sgd` describes.

Opacus clips and sums the gradients of the rows, and gives recurrent layers for which they can be
calculated quickly. Three things differ from its `PrivacyEngine`:

- Each row goes through the module alone, with `torch.func` (the mode "no_op" of Opacus). Its hooks
  assume that each layer has the rows in its first dimension, and that no row affects another one.
  A module that breaks this would silently lose the protection.
- The noise is that of `dp_sgd`. The generator of torch can be predicted.
- A pass uses each row once, without Poisson sampling, as `compute.privacy.budget` assumes.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from copy import deepcopy
from itertools import chain, starmap
from typing import Any, Final

import torch
from opacus.layers import DPGRU, DPLSTM, DPRNN
from opacus.optimizers import DPOptimizer
from torch.nn.attention import SDPBackend, sdpa_kernel

from compute.exact.quantize import Float64s
from compute.models.overtime import check_overtime
from compute.privacy.dp_sgd import DpSgd, add_noise

GRADIENT_CELLS_MAX: Final = 1 << 22
"""Largest number of components of the gradients of rows in memory, except for one row: 16 MiB."""
_REPLACEMENTS: Final = {torch.nn.LSTM: DPLSTM, torch.nn.GRU: DPGRU, torch.nn.RNN: DPRNN}
_SETTINGS: Final = (
    *("input_size", "hidden_size", "num_layers", "bias"),
    *("batch_first", "dropout", "bidirectional"),
)

MeanLoss = Callable[[Any, Any], Any]
"""From what the module returns, and the labels."""


def protected_step(
    module: Any, loss_of: MeanLoss, optimizer: Any, dp_sgd: DpSgd
) -> Callable[[Iterable[tuple[Any, Any]], int], None]:
    """A function that takes one step. It gets the parts of a batch, x and y, and their rows."""
    gradients = _RowGradients(module, loss_of, is_strict=bool(dp_sgd.proven_for))
    clipper = DPOptimizer(
        optimizer,
        noise_multiplier=0,
        max_grad_norm=dp_sgd.clip,
        expected_batch_size=None,
        loss_reduction="sum",
    )

    def step(parts: Iterable[tuple[Any, Any]], rows: int) -> None:
        clipper.zero_grad(set_to_none=True)
        for by_name in chain.from_iterable(starmap(gradients.of, parts)):
            for name, parameter in gradients.trained.items():
                # One NaN would pass the clip, and the failure would show that this row is there.
                parameter.grad_sample = by_name[name].nan_to_num(0, 0, 0)
            clipper.clip_and_accumulate()
            check_overtime()
        for parameter in gradients.trained.values():
            mean = (parameter.summed_grad / rows).cpu().contiguous()
            add_noise(dp_sgd, mean.view(-1).numpy(), rows)
            parameter.grad = mean.to(parameter.device)
        optimizer.step()

    return step


def sum_clipped(
    module: Any,
    loss_of: MeanLoss,
    order: Sequence[Any],
    parts: Iterable[tuple[Any, Any]],
    clip: float,
) -> Float64s:
    """`GradientFamily.sum_gradients`. order: the trained parameters, as the result has them."""
    gradients = _RowGradients(module, loss_of, is_strict=True)
    names = {id(parameter): name for name, parameter in gradients.trained.items()}
    total = torch.zeros(sum(parameter.numel() for parameter in order), dtype=torch.float64)
    for by_name in chain.from_iterable(starmap(gradients.of, parts)):
        rows = torch.cat([by_name[names[id(parameter)]].flatten(1) for parameter in order], 1)
        rows = rows.detach().nan_to_num(0, 0, 0).cpu().double()
        total += (1 / rows.norm(dim=1).clamp(min=clip)) @ rows
        check_overtime()
    found: Float64s = total.numpy()
    return found


class _RowGradients:
    """The gradient of each row, from a call that sees no other row."""

    def __init__(self, module: Any, loss_of: MeanLoss, *, is_strict: bool) -> None:
        """is_strict: a row on which the module fails has no gradient. An error would show it."""
        self._is_strict = is_strict
        self.trained = {name: p for name, p in module.named_parameters() if p.requires_grad}
        self._module = module
        self._loss_of = loss_of
        self._twin: Any = _with_replacements(module)
        """None once `vmap` has failed on it."""

    def of(self, x: Any, y: Any) -> Iterator[dict[str, Any]]:
        """By the name of the parameter, some rows at a time: (rows, *shape)."""
        size = max(1, GRADIENT_CELLS_MAX // sum(p.numel() for p in self.trained.values()))
        for rows, labels in zip(x.split(size), y.split(size), strict=True):
            if self._twin is not None:
                try:
                    yield self._together(rows, labels)
                    continue
                except Exception:  # noqa: BLE001  # boundary: a module may raise anything
                    # For example, the module branches on a value. A real fault comes again below.
                    self._twin = None
            yield from map(self._alone_or_none if self._is_strict else self._alone, rows, labels)

    def _alone_or_none(self, row: Any, label: Any) -> dict[str, Any]:
        try:
            return self._alone(row, label)
        except Exception:  # noqa: BLE001  # boundary: as above
            return {name: torch.zeros_like(p)[None] for name, p in self.trained.items()}

    def _together(self, x: Any, y: Any) -> dict[str, Any]:
        everything = dict(self._module.named_parameters(remove_duplicate=False))
        trained_name = {id(parameter): name for name, parameter in self.trained.items()}

        def loss(trained: dict[str, Any], row: Any, label: Any) -> Any:
            values = {
                name: trained[trained_name[id(parameter)]] if parameter.requires_grad else parameter
                for name, parameter in everything.items()
            }
            result = torch.func.functional_call(self._twin, values, row[None])
            return self._loss_of(result, label[None])

        each_row = torch.vmap(torch.func.grad(loss), in_dims=(None, 0, 0), randomness="different")
        values = {name: parameter.detach() for name, parameter in self.trained.items()}
        # `vmap` has no rule for the fused kernels of attention.
        with sdpa_kernel(SDPBackend.MATH):
            by_name: dict[str, Any] = each_row(values, x.clone(), y)
        return by_name

    def _alone(self, row: Any, label: Any) -> dict[str, Any]:
        # Copies, because what a call writes into them would escape the clip.
        trained = {name: p.detach().clone().requires_grad_() for name, p in self.trained.items()}
        buffers = {name: buffer.clone() for name, buffer in self._module.named_buffers()}
        result = torch.func.functional_call(self._module, trained | buffers, row[None].clone())
        loss = self._loss_of(result, label[None])
        parts = torch.autograd.grad(loss, list(trained.values()), materialize_grads=True)
        return {name: part.to_dense()[None] for name, part in zip(trained, parts, strict=True)}


def _with_replacements(module: Any) -> Any:
    """A copy with the recurrent layers of Opacus. They have the same names for their parameters.

    Not `ModuleValidator.fix`: it also replaces attention, by a layer with other names.
    """
    twin = deepcopy(module)
    for name, layer in list(twin.named_modules(remove_duplicate=False)):
        if type(layer) in _REPLACEMENTS and not layer.proj_size:
            settings = {setting: getattr(layer, setting) for setting in _SETTINGS}
            if type(layer) is torch.nn.RNN:
                settings["nonlinearity"] = layer.nonlinearity
            replacement = _REPLACEMENTS[type(layer)](**settings).train(layer.training)
            replacement.flatten_parameters = lambda: None
            twin.set_submodule(name, replacement)
    return twin
