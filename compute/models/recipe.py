"""The recipe: a document that describes a model of which the ledger knows only the sizes.

    [version, family, content]

It is canonical CBOR, and so is its content, whose form depends on the family. The family is a
number of `compute.models.registry`. A change of a released form is a new VERSION.

A recipe may come from anybody. Reading one runs no code that it names.
"""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Annotated, ClassVar, Final, Protocol

from compute.exact import transformer
from compute.models.registry import load_part, numbered_family
from p2p_aios.codec import cbor, schema
from p2p_aios.codec.limits import Size
from p2p_aios.errors import Invalid
from p2p_aios.types.model import DOCUMENT_BYTES_MAX, PARAMETERS_MAX

VERSION: Final = 1
NAMED_VALUES_MAX: Final = 2 * PARAMETERS_MAX
"""Largest number of values that are sent, if tied weights count once for each of their names. A
saved model holds as many."""
FIRST_LEARNING: Final = {3: 3, 4: 3}
"""By family: the version of `learning` from which on all validators know it."""
ARITHMETIC_LEARNING: Final = {1: 1, 2: 4}
"""The same by version of the exact pass."""
_LEARNING: Final[ContextVar[int | None]] = ContextVar("learning", default=None)


@dataclass(frozen=True, slots=True)
class RecipeDocument:
    version: int
    family: int
    content: Annotated[bytes, Size(1, DOCUMENT_BYTES_MAX)]


class ModelRecipe(Protocol):
    """The content of a recipe: a frozen dataclass that `codec.schema` encodes, with its limits."""

    FAMILY: ClassVar[int]
    """`Family.number`."""

    def check(self) -> None:
        """Raises `malformed_recipe` for what the limits of its fields do not rule out."""

    def check_protectable(self) -> None:
        """Raises Invalid(`protection_impossible`) unless its training applies DP-SGD."""
        raise Invalid("protection_impossible", "this model needs the protection none")


def check_protectable(blob: bytes) -> None:
    """Raises Invalid: `protection_impossible`, which names the cause, and as `decode_recipe`."""
    decode_recipe(blob).check_protectable()


def encode_recipe(recipe: ModelRecipe) -> bytes:
    return schema.encode(RecipeDocument(VERSION, recipe.FAMILY, schema.encode(recipe)))


def decode_recipe(blob: bytes) -> ModelRecipe:
    """Raises Invalid: `recipe_malformed`, `recipe_too_new`, `plugin_broken`."""
    with _decoding():
        outline = cbor.decode_lenient(blob, DOCUMENT_BYTES_MAX)
    match outline:
        case [int(version), int(), *_] if version > VERSION:
            raise newer_recipe()
        case [int(version), int(number), *_] if min(version, number) >= 1:
            _require_learning(FIRST_LEARNING.get(number, 0))
            kind: type[ModelRecipe] = load_part(numbered_family(number).recipe)
        case _:
            raise malformed_recipe("it begins with a version and a family, which count from 1")
    with _decoding():
        document = schema.decode(RecipeDocument, blob, DOCUMENT_BYTES_MAX)
        recipe = schema.decode(kind, document.content, DOCUMENT_BYTES_MAX)
    recipe.check()
    return recipe


def require_arithmetic(arithmetic: int) -> None:
    """Raises Invalid(`recipe_too_new`) for a version of the exact pass that is unknown here."""
    if arithmetic > transformer.VERSION:
        raise newer_recipe()
    _require_learning(ARITHMETIC_LEARNING[arithmetic])


def arithmetic_in(documents: Sequence[bytes]) -> int:
    """The version of the exact pass that a model's recipe names, or else 1.

    Raises as `decode_recipe`.
    """
    return getattr(decode_recipe(documents[0]), "arithmetic", 1) if documents else 1


def _require_learning(first: int) -> None:
    if (learning := _LEARNING.get()) and learning < first:
        why = f"validators do not read this model under version {learning} of learning"
        raise Invalid("recipe_too_new", why)


@contextmanager
def under_learning(version: int) -> Iterator[None]:
    """Inside, later recipes are unknown, so that validators agree with those of older programs."""
    token = _LEARNING.set(version)
    try:
        yield
    finally:
        _LEARNING.reset(token)


def malformed_recipe(why: str) -> Invalid:
    return Invalid("recipe_malformed", f"not a valid recipe: {why}")


def newer_recipe() -> Invalid:
    return Invalid("recipe_too_new", "a newer AIOS has written the recipe; update this one")


@contextmanager
def _decoding() -> Iterator[None]:
    try:
        yield
    except Invalid as fault:
        raise malformed_recipe(fault.message) from None
