"""What differs between kinds of model, when they are saved and used: `ModelFamily`.

To add a kind, write a class with these members, and let `family_of` choose it.
"""

from dataclasses import dataclass
from functools import cached_property
from itertools import pairwise
from pkgutil import resolve_name
from typing import TYPE_CHECKING, Any, Final, Protocol

import numpy as np

from compute.exact.evaluate import evaluate_all
from compute.exact.quantize import ONE, Int32s, dequantize, quantize
from compute.exact.shard import Shard
from compute.export.manifest import NamedShape
from compute.features.transform import VALUE_MAX
from compute.models.layout import split_layers
from compute.models.torch_module import allowing, check_allowed, count_module_parameters
from p2p_aios.errors import Invalid
from p2p_aios.types.model import Activation, ModelKind, ModelSpec

if TYPE_CHECKING:
    from compute.export.graph import GraphBuilder

MODULE_ROWS_AT_ONCE: Final = 256


class ModelFamily(Protocol):
    """Parameters are always the flat int32 vector that the chain knows."""

    @property
    def title(self) -> str:
        """The model in a few words."""

    @property
    def is_exact(self) -> bool:
        """Whether `outputs` gives the same bits on every machine."""

    def tensors(self) -> tuple[NamedShape, ...]:
        """How the parameters are divided, in their order."""

    def outputs(self, parameters: Int32s, x: Int32s) -> Int32s:
        """A logit for each class, or the one scaled number of a regression.

        x: (rows, inputs), at least one row; result: (rows, outputs); 24 fractional bits.
        """

    def add_outputs(self, graph: "GraphBuilder", parameters: Int32s, x: str) -> str | None:
        """`outputs` in float32, as nodes of an ONNX graph. None if the family has no graph."""


def family_of(spec: ModelSpec, modules: frozenset[str] = frozenset()) -> ModelFamily:
    """modules: import paths of the PyTorch modules whose code the user allows to run."""
    return ModuleFamily(spec, modules) if spec.kind is ModelKind.TORCH else DenseFamily(spec)


@dataclass(frozen=True, slots=True)
class DenseFamily:
    """Linear models, logistic regression and MLPs."""

    spec: ModelSpec
    is_exact: bool = True

    @property
    def title(self) -> str:
        shape = "–".join(map(str, self.spec.layers))
        if self.spec.kind is ModelKind.MLP:
            return f"MLP {shape} with {self.spec.activation.name.lower()}"
        return f"{self.spec.kind.name.lower()} model {shape}"

    def tensors(self) -> tuple[NamedShape, ...]:
        """The names and shapes of a `torch.nn.ModuleList` of `Linear`s that is called `layers`."""
        return tuple(
            NamedShape(f"layers.{number}.{name}", shape)
            for number, (inputs, outputs) in enumerate(pairwise(self.spec.layers))
            for name, shape in (("weight", (outputs, inputs)), ("bias", (outputs,)))
        )

    def outputs(self, parameters: Int32s, x: Int32s) -> Int32s:
        # The very function with which validators score a model. Its score is not needed here.
        batches: list[Int32s] = []
        rows = Shard(x, np.zeros(len(x), np.int64))
        evaluate_all(self.spec, [parameters], [rows], lambda logits: batches.append(logits[0]))
        return np.concatenate(batches)

    def add_outputs(self, graph: "GraphBuilder", parameters: Int32s, x: str) -> str | None:
        activation = "Relu" if self.spec.activation is Activation.RELU else "Sigmoid"
        for number, (weights, bias) in enumerate(split_layers(self.spec, dequantize(parameters))):
            if number:
                x = graph.add(activation, x)
            if self.spec.kind is ModelKind.LOGISTIC:  # the logit of class 0 is always 0
                weights, bias = np.pad(weights, ((1, 0), (0, 0))), np.pad(bias, (1, 0))
            # The exact forward pass saturates, too.
            x = graph.add("Gemm", x, weights, bias, transB=1)
            x = graph.add("Clip", x, np.float32(-128), np.float32(128))
        return x


@dataclass(frozen=True)
class ModuleFamily:
    """PyTorch modules. Unless its code may run, a module is one tensor, and cannot predict."""

    spec: ModelSpec
    modules: frozenset[str]
    is_exact: bool = False

    @property
    def title(self) -> str:
        return f"PyTorch module {self.spec.module}"

    def tensors(self) -> tuple[NamedShape, ...]:
        """Raises Invalid: `torch_missing`, `module_broken`, `module_misfit`."""
        if self.spec.module not in self.modules:
            return (NamedShape("parameters", (self.spec.size,)),)
        named = self._module.named_parameters()
        return tuple(NamedShape(name, tuple(tensor.shape)) for name, tensor in named)

    def outputs(self, parameters: Int32s, x: Int32s) -> Int32s:
        """In float64, as for its score. Raises Invalid: `module_not_allowed`, and as `tensors`."""
        module, path = self._module, self.spec.module
        import torch

        torch.nn.utils.vector_to_parameters(torch.from_numpy(parameters / ONE), module.parameters())
        try:
            batches = torch.from_numpy(x / ONE).split(MODULE_ROWS_AT_ONCE)
            logits = torch.cat([module(batch) for batch in batches]).numpy()
        except Exception as fault:
            raise Invalid("module_broken", f"{path} failed: {type(fault).__name__}") from fault
        if logits.shape != (len(x), self.spec.layers[-1]):
            raise Invalid("module_misfit", f"{path} does not return {self.spec.layers[-1]} logits")
        # Only differences between logits matter, and large logits would not fit in fixed point.
        return quantize(np.maximum(logits - logits.max(axis=1, keepdims=True), -VALUE_MAX))

    def add_outputs(self, graph: "GraphBuilder", parameters: Int32s, x: str) -> None:  # noqa: ARG002
        return None

    @cached_property
    def _module(self) -> Any:
        path = self.spec.module
        with allowing(self.modules):
            check_allowed(self.spec)
            # This also finds out whether the module can be created at all.
            if count_module_parameters(path) != self.spec.size:
                raise Invalid("module_misfit", f"{path} does not have {self.spec.size} parameters")
        return resolve_name(path)().double().eval().requires_grad_(False)
