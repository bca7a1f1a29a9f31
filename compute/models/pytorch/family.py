"""The family of a `ModuleRecipe`. It imports torch only when the module has to run."""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from math import prod
from typing import Any, Final

import numpy as np
import numpy.typing as npt

from compute.exact.forward import fixed_outputs
from compute.exact.layout import NamedShape
from compute.exact.quantize import Float32s, Float64s, Int32s, dequantize, quantize
from compute.models import permission
from compute.models.family import ModelFamily
from compute.models.local_data import LocalData
from compute.models.pytorch.running import import_extra, open_device, running, seeded
from compute.models.pytorch.state import ModuleRecipe, TensorRole, split_parameters
from compute.models.scaffold import CorrectedSteps
from compute.privacy.dp_sgd import DpSgd
from p2p_aios.errors import Invalid
from p2p_aios.system.idle import cache_while_used
from p2p_aios.types.model import ModelSpec, RecipeTerms, TrainingPlan

_UNITS_MIN: Final = 10
"""With fewer units of fixed point, a value has at most one digit."""
ROWS_AT_ONCE: Final = 256
MODULES_KEPT_MAX: Final = 4


@dataclass(frozen=True, slots=True)
class RecipeModuleFamily(ModelFamily):
    """It also raises Invalid(`frozen_weights_differ`)."""

    spec: ModelSpec
    recipe: ModuleRecipe

    @property
    def title(self) -> str:
        return f"PyTorch module {self.recipe.module}"

    def check_allowed(self) -> None:
        """Only training needs the recipe's function."""
        permission.check_allowed(self.recipe.module)

    def check_protectable(self) -> None:
        """Raises Invalid: `protection_impossible`, `device_missing`, and as `open_module`."""
        recipe = self.recipe
        recipe.check_protectable()
        self._check_runnable()
        import_extra("opacus")
        from compute.models.pytorch.instance import open_module
        from compute.models.pytorch.probing import mixes_rows

        open_device(permission.device())
        # Anybody can write a recipe, so its word is not enough.
        replace(recipe, mixes_rows=mixes_rows(open_module(recipe), recipe)).check_protectable()

    def initial(self, seed: bytes) -> Int32s:
        """As the module creates them. The same seed and version of torch give the same ones."""
        self._check_runnable()
        from compute.models.pytorch.instance import build_module, check_tensors, read_parameters

        recipe = self.recipe
        module = build_module(recipe.module, recipe.inputs, recipe.outputs, seed)
        check_tensors(recipe, module)
        parts = []
        for name, values in split_parameters(recipe, read_parameters(recipe, module)).items():
            try:
                parts.append(quantize(values))
            except Invalid:
                raise Invalid(
                    "module_misfit",
                    f"{recipe.module} begins with a parameter outside -128..128, in {name!r}; only "
                    "a buffer that training does not change can have any value",
                ) from None
        return np.concatenate(parts)

    def train(
        self,
        plan: TrainingPlan,
        base: Int32s,
        data: Sequence[LocalData],
        seeds: Sequence[bytes],
        dp_sgd: DpSgd | None,
    ) -> Float32s:
        if dp_sgd is not None:
            self.check_protectable()
        self._check_runnable()
        from compute.models.pytorch.loop import train_module

        models = [
            train_module(self.recipe, plan, base, own, seed, dp_sgd)
            for own, seed in zip(data, seeds, strict=True)
        ]
        return np.stack(models, dtype=np.float32)

    def train_corrected(
        self, plan: TrainingPlan, steps: CorrectedSteps, base: Int32s, data: LocalData, seed: bytes
    ) -> Float32s:
        """With the built-in loop, whatever function the recipe names."""
        self._check_runnable()
        from compute.models.pytorch.loop import train_corrected

        return train_corrected(self.recipe, plan, steps, base, data, seed).astype(np.float32)

    def outputs(self, parameters: Int32s, x: Int32s) -> Int32s:
        outputs = self._run(parameters, x)
        if np.isnan(outputs).any():
            raise Invalid("module_broken", f"{self.recipe.module} returns NaN for a row")
        return fixed_outputs(self.recipe.objective, outputs)

    def tensors(self) -> tuple[NamedShape, ...]:
        return tuple(NamedShape(tensor.names[0], tensor.shape) for tensor in self.recipe.tensors)

    def descended(self) -> npt.NDArray[np.bool_]:
        tensors = self.recipe.tensors
        sizes = [prod(tensor.shape) for tensor in tensors]
        return np.repeat([tensor.role is TensorRole.TRAINED for tensor in tensors], sizes)

    def vanishing_tensors(self, parameters: Int32s) -> list[str]:
        # A weight that gets no gradient stays zero. A running statistic has been measured.
        idle = split_parameters(self.recipe, self.descended() & (parameters == 0))
        return [
            name
            for name, units in split_parameters(self.recipe, parameters).items()
            if not idle[name].all() and abs(units).max() < _UNITS_MIN
        ]

    def _scored_outputs(self, parameters: Int32s, x: Int32s) -> Int32s:
        """An update that leads to NaN gets a score, too."""
        return fixed_outputs(self.recipe.objective, self._run(parameters, x))

    def _run(self, parameters: Int32s, x: Int32s) -> Float64s:
        """In evaluation mode and float32."""
        self._check_runnable()
        from compute.models.pytorch.instance import checked_outputs, load_parameters

        recipe, torch = self.recipe, import_extra()
        outputs = np.empty((len(x), recipe.outputs))
        module = _scoring_module(recipe)
        # The seed is for modules that draw numbers in this mode too. It also makes threads wait.
        with seeded(), running(recipe.module), torch.no_grad():
            load_parameters(recipe, module, parameters)
            for start in range(0, len(x), ROWS_AT_ONCE):
                rows = torch.from_numpy(dequantize(x[start : start + ROWS_AT_ONCE]))
                result = checked_outputs(recipe.module, module(rows), len(rows), recipe.outputs)
                outputs[start : start + len(rows)] = result.numpy()
        return outputs

    def _check_runnable(self) -> None:
        self.check_allowed()
        import_extra()


@cache_while_used(MODULES_KEPT_MAX)
def _scoring_module(recipe: ModuleRecipe) -> Any:
    """A panel scores many models in a round. Each call loads its own parameters."""
    from compute.models.pytorch.instance import open_module
    from compute.models.pytorch.probing import check_work

    module = open_module(recipe)
    check_work(recipe, module)
    return module


def open_model(recipe: ModuleRecipe, terms: RecipeTerms) -> RecipeModuleFamily:
    return RecipeModuleFamily(recipe.describe(terms.document), recipe)
