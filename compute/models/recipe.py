"""The recipe: a document that describes a model of which the ledger knows only the sizes.

    [version, family, content]

It is canonical CBOR, and so is its content, whose form depends on the family. A new family is a new
number, and a new case of `open_recipe`. A change of a released form is a new VERSION.

A recipe may come from anybody. Reading one runs no code that it names.
"""

from dataclasses import dataclass
from math import prod
from typing import Annotated, Final

from compute.models import permission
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

VERSION: Final = 1
MODULE_FAMILY: Final = 1
"""The content is a `ModuleRecipe`."""
PATH_LENGTH_MAX: Final = 128
NAMED_VALUES_MAX: Final = 2 * PARAMETERS_MAX
"""Largest number of values that are sent, if tied weights count once for each of their names. A
saved model holds as many."""


@dataclass(frozen=True, slots=True)
class RecipeDocument:
    version: int
    family: int
    content: Annotated[bytes, Size(1, DOCUMENT_BYTES_MAX)]


def open_recipe(spec: ModelSpec) -> RecipeModuleFamily:
    """The family of a model of the kind RECIPE. Call it inside `permission.allowing`.

    Raises Invalid: `recipe_misfit`, and as `decode_recipe`; Unavailable(`blob_unavailable`).
    """
    if spec.recipe is None:
        raise Invalid("model_malformed", "a model of the kind recipe has a recipe")
    blob = permission.document(spec.recipe.document)
    recipe = decode_recipe(blob)
    described = _spec_of(recipe, blob)
    for name, stated, true in (
        ("size", spec.size, described.size),
        ("layers", spec.layers, described.layers),
        ("objective", spec.objective.name.lower(), recipe.objective.name.lower()),
        ("row_work", spec.recipe.row_work, recipe.row_work),
        ("is_exact", spec.recipe.is_exact, False),
    ):
        if stated != true:
            raise Invalid("recipe_misfit", f"the model has {name} {stated}, but its recipe {true}")
    return RecipeModuleFamily(recipe)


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
    return _spec_of(decode_recipe(blob), blob), blob


def check_protectable(blob: bytes) -> None:
    """Raises Invalid: `protection_impossible`, which names the cause, and as `decode_recipe`."""
    decode_recipe(blob).check_protectable()


def encode_recipe(recipe: ModuleRecipe) -> bytes:
    return schema.encode(RecipeDocument(VERSION, MODULE_FAMILY, schema.encode(recipe)))


def decode_recipe(blob: bytes) -> ModuleRecipe:
    """Raises Invalid: `recipe_malformed`, `recipe_too_new`."""
    try:
        match cbor.decode_lenient(blob, DOCUMENT_BYTES_MAX):
            case [int(version), int(family), *_] if version > VERSION or family > MODULE_FAMILY:
                recipe = None
            case _:
                document = schema.decode(RecipeDocument, blob, DOCUMENT_BYTES_MAX)
                recipe = schema.decode(ModuleRecipe, document.content, DOCUMENT_BYTES_MAX)
    except Invalid as fault:
        raise _malformed(fault.message) from None
    if recipe is None:
        raise Invalid("recipe_too_new", "a newer AIOS has written the recipe; update this one")
    if (document.version, document.family) != (VERSION, MODULE_FAMILY):
        raise _malformed("versions and families count from 1")
    _check_module(recipe)
    return recipe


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
