"""JSON Schema (draft 7) for the JSON of `codec.schema`, made from the same annotations.

    schemas = Schemas("#/components/schemas/", VOCABULARY)
    schemas.of(AccountView)        # {"$ref": "#/components/schemas/AccountView"}
    schemas.named["AccountView"]   # {"type": "object", "properties": …}

Dataclasses, enumerations and NewTypes get a name, so that each is described only once for all
methods. The codec limits a text by its UTF-8 bytes, which JSON Schema cannot do. So the schema
accepts a little more than the codec, never less.
"""

import types
import typing
from dataclasses import is_dataclass
from typing import Annotated, Any, Final, NewType, Union, get_args, get_origin

from p2p_aios.codec.limits import Range, Size, Variants
from p2p_aios.codec.tagged import Opaque, Vocabulary, is_family
from p2p_aios.codec.versions import record_fields
from p2p_aios.errors import invariant, require
from p2p_aios.units import UINT64_MAX

Schema = dict[str, Any]

_TEXT_FORMS: Final[dict[str, Schema]] = {
    "Amount": {
        "type": "string",
        "pattern": "^[0-9]{1,20}$",
        "description": "AIOS in units of 10^-8, in decimal digits.",
    },
    "Address": {
        "type": "string",
        "pattern": "^aios1[02-9ac-hj-np-z]+$",
        "description": "Account, in bech32m.",
    },
    "Cid": {"type": "string", "pattern": "^b[a-z2-7]+$", "description": "CIDv1 in base32."},
    "JsonValue": {"description": "Any value of JSON."},
}
"""NewTypes for which `codec.converters` has a special form."""


class Schemas:
    """Makes schemas of annotations. Those with a name are collected in `named`."""

    def __init__(self, prefix: str, vocabulary: Vocabulary) -> None:
        """prefix: the place of `named` in the document."""
        self._vocabulary = vocabulary
        self.named: dict[str, Schema] = {}
        self._prefix = prefix
        self._owners: dict[str, Any] = {}

    def of(self, annotation: Any, bounds: tuple[Any, ...] = ()) -> Schema:
        """The schema of an annotation. Raises TypeError if the codec cannot express the type
        either."""
        if isinstance(annotation, NewType):
            return self._alias(annotation, bounds)
        origin = get_origin(annotation)
        if origin is Annotated:
            inner, *more = get_args(annotation)
            return self.of(inner, bounds or tuple(more))
        if annotation is bool:
            return {"type": "boolean"}
        if annotation is int:
            return _integer(_first(bounds, Range))
        if annotation in (bytes, str):
            size = require(_first(bounds, Size), "the codec wants a Size, too")
            return _octets(size) if annotation is bytes else _text(size)
        if origin is tuple:
            return self._sequence(get_args(annotation), _first(bounds, Size))
        if origin in (Union, types.UnionType):
            return self._union(get_args(annotation), _first(bounds, Variants))
        if isinstance(annotation, type) and issubclass(annotation, int):
            return self._name(annotation.__name__, annotation)
        if is_family(annotation) or is_dataclass(annotation):
            return self._name(typing.cast(type, annotation).__name__, annotation)
        raise TypeError(f"no JSON schema for {annotation!r}")

    def _alias(self, alias: NewType, bounds: tuple[Any, ...]) -> Schema:
        form = _TEXT_FORMS.get(alias.__name__)
        if bounds and form is None:
            # The limits are narrower here, and the name alone would not show them.
            return self.of(alias.__supertype__, bounds)
        return self._name(alias.__name__, alias)

    def _name(self, name: str, owner: Any) -> Schema:
        known = self._owners.setdefault(name, owner)
        invariant(known is owner, f"two types are called {name}")
        if name not in self.named:
            self.named[name] = {}
            self.named[name] = self._define(name, owner)
        return {"$ref": self._prefix + name}

    def _define(self, name: str, owner: Any) -> Schema:
        if isinstance(owner, NewType):
            return _TEXT_FORMS.get(name) or self.of(owner.__supertype__)
        if is_family(owner):
            members = (*self._vocabulary.members(owner), Opaque)
            return {"oneOf": [self.record(kind, kind.__name__) for kind in members]}
        if is_dataclass(owner):
            return self.record(typing.cast(type, owner))
        return {"type": "string", "enum": [member.name.lower() for member in owner]}

    def record(self, kind: type, tag: str | None = None) -> Schema:
        """The full schema of a dataclass. With `tag`: as a member of a union, with this `type`."""
        shown = record_fields(kind)
        added = {field.name for field in shown if field.is_added}
        properties = {field.name: self.of(field.annotation) for field in shown}
        if tag is not None:
            properties = {"type": {"const": tag}, **properties}
        described = _summary(kind)
        return {
            **({"description": described} if described else {}),
            "type": "object",
            "properties": properties,
            "required": [name for name in properties if name not in added],
            "additionalProperties": False,
        }

    def _sequence(self, args: tuple[Any, ...], size: Size | None) -> Schema:
        if len(args) == 2 and args[1] is Ellipsis:
            size = require(size, "the codec wants a Size, too")
            bounds = {"minItems": size.least, "maxItems": size.most}
            return {"type": "array", "items": self.of(args[0]), **bounds}
        parts = [self.of(arg) for arg in args]
        return {"type": "array", "items": parts, "minItems": len(parts), "maxItems": len(parts)}

    def _union(self, members: tuple[Any, ...], variants: Variants | None) -> Schema:
        if variants is None:
            present = [member for member in members if member is not type(None)]
            return {"oneOf": [self.of(present[0]), {"type": "null"}]}
        ordered = [variants.by_tag[tag] for tag in sorted(variants.by_tag)]
        return {"oneOf": [self.record(kind, kind.__name__) for kind in ordered]}


def _first(bounds: tuple[Any, ...], kind: type) -> Any:
    return next((bound for bound in bounds if isinstance(bound, kind)), None)


def _integer(bounds: Range | None) -> Schema:
    if bounds is not None and bounds.is_wide:
        return {"type": "string", "pattern": "^[0-9]{1,39}$"}
    least, most = (0, UINT64_MAX) if bounds is None else (bounds.least, bounds.most)
    return {"type": "integer", "minimum": least, "maximum": most}


def _octets(size: Size) -> Schema:
    return {
        "type": "string",
        "pattern": "^([0-9a-f]{2})*$",
        "minLength": 2 * size.least,
        "maxLength": 2 * size.most,
    }


def _text(size: Size) -> Schema:
    # A character takes one to four bytes.
    return {"type": "string", "minLength": -(-size.least // 4), "maxLength": size.most}


def _summary(kind: type) -> str:
    """First paragraph of the docstring. Empty if `dataclass` has generated it."""
    text = (kind.__doc__ or "").partition("\n\n")[0]
    return "" if text.startswith(f"{kind.__name__}(") else " ".join(text.split())
