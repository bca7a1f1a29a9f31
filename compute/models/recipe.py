"""The recipe: a document that describes a model of which the ledger knows only the sizes.

    [version, family, content]

It is canonical CBOR, and so is its content, whose form depends on the family. A new family is a new
number, and a new case of `open_recipe`. A change of a released form is a new VERSION.

A recipe may come from anybody. Reading one runs no code that it names.
"""

import re
from dataclasses import dataclass, fields
from math import prod
from typing import TYPE_CHECKING, Annotated, Final

from compute.exact import transformer
from compute.models import permission
from compute.models.lora.recipe import FROZEN_VALUES_MAX, LoraRecipe
from compute.models.pytorch.family import RecipeModuleFamily
from compute.models.pytorch.running import import_allowed, import_extra
from compute.models.pytorch.state import TENSORS_MAX, ModuleRecipe, TensorRole
from p2p_aios.codec import cbor, schema
from p2p_aios.codec.cid import cid_of
from p2p_aios.codec.limits import Size
from p2p_aios.errors import Invalid
from p2p_aios.types.model import (
    DOCUMENT_BYTES_MAX,
    PARAMETERS_MAX,
    ModelKind,
    ModelSpec,
    Objective,
    RecipeTerms,
    check_model,
)

if TYPE_CHECKING:
    from compute.models.lora.family import LoraFamily

VERSION: Final = 1
MODULE_FAMILY: Final = 1
"""The content is a `ModuleRecipe`."""
LORA_FAMILY: Final = 2
"""The content is a `LoraRecipe`."""
PATH_LENGTH_MAX: Final = 128
NAMED_VALUES_MAX: Final = 2 * PARAMETERS_MAX
"""Largest number of values that are sent, if tied weights count once for each of their names. A
saved model holds as many."""
_MAP_NAME: Final = re.compile(r"[a-z0-9_.]+")


@dataclass(frozen=True, slots=True)
class RecipeDocument:
    version: int
    family: int
    content: Annotated[bytes, Size(1, DOCUMENT_BYTES_MAX)]


def open_recipe(spec: ModelSpec) -> "RecipeModuleFamily | LoraFamily":
    """The family of a model of the kind RECIPE. Call it inside `permission.allowing`.

    Raises Invalid: `recipe_misfit`, and as `decode_recipe`; Unavailable(`blob_unavailable`).
    """
    if spec.recipe is None:
        raise Invalid("model_malformed", "a model of the kind recipe has a recipe")
    blob = permission.document(spec.recipe.document)
    recipe = decode_recipe(blob)
    if isinstance(recipe, ModuleRecipe):
        _check_fit(spec, _spec_of(recipe, blob))
        return RecipeModuleFamily(recipe)
    _check_fit(spec, lora_spec(recipe, blob, spec.recipe.row_work, spec.recipe.frozen_work))
    # Imported here: no other family needs a tokenizer.
    from compute.models.lora.family import LoraFamily

    return LoraFamily(recipe, spec.recipe)


def lora_spec(recipe: LoraRecipe, blob: bytes, row_work: int, frozen_work: int) -> ModelSpec:
    """The task chooses the work that it pays for: see `LoraFamily.paid_rows`."""
    return ModelSpec(
        ModelKind.RECIPE,
        (recipe.length, recipe.outputs),
        size=recipe.size,
        objective=recipe.objective,
        recipe=RecipeTerms(cid_of(blob), row_work, True, recipe.base, frozen_work),
    )


def module_recipe(
    path: str, inputs: int, outputs: int, objective: Objective, function: str = ""
) -> tuple[ModelSpec, bytes]:
    """The model of a PyTorch module, and its recipe. It runs the module, so `path` must be allowed.

    function: import path of a training function. It is only imported if it is allowed too.
    Raises Invalid: `model_malformed`, `model_too_large`, `recipe_malformed`, and as a family.
    """
    for named in (path, function) if function else (path,):
        if not _is_import_path(named):
            raise Invalid("model_malformed", f"{named!r} is no import path like package.file:Name")
    check_model(ModelSpec(ModelKind.LINEAR, (1, outputs), objective=objective))
    permission.check_allowed(path)
    import_extra()
    from compute.models.pytorch.probing import describe_module

    try:
        recipe = describe_module(path, inputs, outputs, objective, function)
        if function and permission.is_allowed(function) and not callable(import_allowed(function)):
            raise Invalid("module_broken", f"{function} is no function")
    except Invalid as fault:
        if fault.__cause__ is None:
            raise
        # It has seen nobody's rows, and its author needs the whole reason.
        raise Invalid(fault.code, f"{fault.message}: {fault.__cause__}") from fault.__cause__
    if recipe.size > PARAMETERS_MAX:
        raise Invalid(
            "model_too_large",
            f"{path} trains {recipe.size} parameters, but at most {PARAMETERS_MAX} are allowed; "
            "freeze some of them",
        )
    blob = encode_recipe(recipe)
    decode_recipe(blob)
    return _spec_of(recipe, blob), blob


def check_protectable(blob: bytes) -> None:
    """Raises Invalid: `protection_impossible`, which names the cause, and as `decode_recipe`."""
    decode_recipe(blob).check_protectable()


def encode_recipe(recipe: ModuleRecipe | LoraRecipe) -> bytes:
    family = MODULE_FAMILY if isinstance(recipe, ModuleRecipe) else LORA_FAMILY
    return schema.encode(RecipeDocument(VERSION, family, schema.encode(recipe)))


def decode_recipe(blob: bytes) -> ModuleRecipe | LoraRecipe:
    """Raises Invalid: `recipe_malformed`, `recipe_too_new`."""
    recipe: ModuleRecipe | LoraRecipe | None
    try:
        match cbor.decode_lenient(blob, DOCUMENT_BYTES_MAX):
            case [int(version), int(family), *_] if version > VERSION or family > LORA_FAMILY:
                recipe = None
            case _:
                document = schema.decode(RecipeDocument, blob, DOCUMENT_BYTES_MAX)
                if document.family == LORA_FAMILY:
                    recipe = schema.decode(LoraRecipe, document.content, DOCUMENT_BYTES_MAX)
                else:
                    recipe = schema.decode(ModuleRecipe, document.content, DOCUMENT_BYTES_MAX)
    except Invalid as fault:
        raise _malformed(fault.message) from None
    if recipe is None or (
        isinstance(recipe, LoraRecipe) and recipe.arithmetic > transformer.VERSION
    ):
        raise Invalid("recipe_too_new", "a newer AIOS has written the recipe; update this one")
    if min(document.version, document.family) < 1:
        raise _malformed("versions and families count from 1")
    if isinstance(recipe, ModuleRecipe):
        _check_module(recipe)
    else:
        _check_lora(recipe)
    return recipe


def _check_fit(spec: ModelSpec, described: ModelSpec) -> None:
    def facts(model: ModelSpec) -> dict[str, object]:
        shape = {"size": model.size, "layers": model.layers}
        terms = {field.name: getattr(model.recipe, field.name) for field in fields(RecipeTerms)}
        return shape | {"objective": model.objective.name.lower()} | terms

    for (name, stated), true in zip(facts(spec).items(), facts(described).values(), strict=True):
        if stated != true:
            raise Invalid("recipe_misfit", f"the model has {name} {stated}, but its recipe {true}")


def _check_lora(recipe: LoraRecipe) -> None:
    names = [adapted.name for adapted in recipe.maps]
    if len({*names}) < len(names) or not all(map(_MAP_NAME.fullmatch, names)):
        raise _malformed("it must name each linear map once")
    if recipe.rank * sum(adapted.inputs for adapted in recipe.maps) > FROZEN_VALUES_MAX:
        raise _malformed(f"its frozen factors may have {FROZEN_VALUES_MAX} values")


def _check_module(recipe: ModuleRecipe) -> None:
    if not all(map(_is_import_path, (recipe.module, recipe.function or recipe.module))):
        raise _malformed("its module and its function must be import paths")
    names = [name for tensor in recipe.tensors for name in tensor.names]
    # safetensors keeps one name for itself.
    if len({*names, "__metadata__"}) <= len(names) or not all(map(str.isprintable, names)):
        raise _malformed("each name of a tensor must be printable, and appear once")
    values = sum(len(tensor.names) * prod(tensor.shape) for tensor in recipe.tensors)
    if len(names) > TENSORS_MAX or values > NAMED_VALUES_MAX:
        raise _malformed(f"it may name {TENSORS_MAX} tensors with {NAMED_VALUES_MAX} values")
    has_statistics = any(tensor.role is not TensorRole.TRAINED for tensor in recipe.tensors)
    if has_statistics and not recipe.mixes_rows:
        raise _malformed("it sends statistics of the rows, but says that it has none")


def _spec_of(recipe: ModuleRecipe, blob: bytes) -> ModelSpec:
    return ModelSpec(
        ModelKind.RECIPE,
        (recipe.inputs, recipe.outputs),
        size=recipe.size,
        objective=recipe.objective,
        recipe=RecipeTerms(cid_of(blob), recipe.row_work, is_exact=False),
    )


def _is_import_path(text: str) -> bool:
    package, _, name = text.partition(":")
    parts = (*package.split("."), name)
    return len(text) <= PATH_LENGTH_MAX and text.isascii() and all(map(str.isidentifier, parts))


def _malformed(why: str) -> Invalid:
    return Invalid("recipe_malformed", f"not a valid recipe: {why}")
