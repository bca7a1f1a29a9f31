"""The weights and the card of a PyTorch module."""

from functools import partial
from typing import Final

from compute.export.api import USUAL_USE, AllowedFamily, ExportTraits, TensorForm
from compute.models.pytorch.state import ModuleRecipe, decode_state, encode_state

_NO_ONNX: Final = """\
There is no `model.onnx` for this kind of model. Its results differ a little between machines.
The `.safetensors` files have the tensors that training changes, as float64."""


def traits_of(family: AllowedFamily, _features: object) -> ExportTraits:
    """A model of the older kind `torch` has no recipe."""
    recipe = family.recipe_of(ModuleRecipe)
    module = (recipe or family.spec).module
    names = "" if recipe else ", nor the names and shapes of its tensors"
    allowed = {"allow": f" --allow-module {module}", "more": f', allow_modules=["{module}"]'}
    return ExportTraits(
        tensor_form=_state_form(recipe) if recipe else None,
        unchecked=(f"the code of {module}{names}",),
        use=USUAL_USE.format(formats=_NO_ONNX, **allowed),
    )


def _state_form(recipe: ModuleRecipe) -> TensorForm:
    """Running statistics travel in another scale. The file has them as the module does."""
    return TensorForm(
        shapes={name: tensor.shape for tensor in recipe.tensors for name in tensor.names},
        needed=[tensor.names[0] for tensor in recipe.tensors],
        split=partial(decode_state, recipe),
        join=partial(encode_state, recipe),
        slack=1e-12,  # That scale needs sinh, whose last bit differs between machines.
    )
