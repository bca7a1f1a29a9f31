"""Describes records and messages for the browser, so that it can encode and decode them itself.

The description follows from the annotations that `codec.schema` uses. So the page can check records
of every chapter, and no type is written down twice. A shape is one of these:

    "int" "wide" "bool" "text" "hex" "amount" "address" "cid"       a single value
    "Header"                                                a name in `types`
    {"list": shape}, {"optional": shape}, {"tuple": [shape, ...]}
    {"variants": {tag: name}}                               a closed union: [tag, *fields]

A named type is one of these:

    {"fields": [[name, shape], ...]}        an array in CBOR, an object in JSON; a field that was
                                            added later is [name, shape, default in JSON]
    {"words": {number: word}}               an enumeration
    {"members": {tag: name}}                an open family: [tag, encoding of the member]

A member with a `LATER_TAG` also has "later": [this tag, {field: its former limit}].
"""

import types
from collections import Counter
from dataclasses import is_dataclass
from typing import Annotated, Any, Final, NewType, Union, cast, get_args, get_origin

from p2p_aios.codec import schema
from p2p_aios.codec.limits import Range, Variants, Widened
from p2p_aios.codec.tagged import Opaque, Vocabulary, is_family, tags_of
from p2p_aios.codec.versions import RecordField, record_fields
from p2p_aios.ledger.governance.parameters import GOVERNED
from p2p_aios.ledger.rulebook import Rulebook
from p2p_aios.types.batches import BatchArguments
from p2p_aios.types.block import Header
from p2p_aios.types.committee import CommitteePair
from p2p_aios.types.engines import EnginePart
from p2p_aios.types.genesis import Genesis
from p2p_aios.types.governance import GovernanceParameters
from p2p_aios.types.receipt import BlockOutcome
from p2p_aios.types.transaction import Transaction
from p2p_aios.types.vote import Certificate

MESSAGES: Final = (Header, Certificate, CommitteePair, Genesis, Transaction, BlockOutcome, Opaque)
"""Types outside the state that the page encodes in order to hash them."""
_SCALARS: Final = {int: "int", bool: "bool", str: "text", bytes: "hex"}
_TEXT_FORMS: Final = {"Amount": "amount", "Address": "address", "Cid": "cid"}
"""NewTypes with a form of their own in JSON, as in `codec.converters`."""


def describe_shapes(rulebook: Rulebook) -> dict[str, Any]:
    """`types` by name, and `tables`: the prefix of each table in hex, by the name of its record.

    Tables that share a type of record are left out: its name does not say which one is meant.
    `governed` has the record of parameters of each chapter in which the DAO can set them. Until an
    edition has parameters, their `defaults` count, or else those of the genesis.
    """
    shapes = Shapes(rulebook.vocabulary)
    for kind in (*MESSAGES, BatchArguments, EnginePart):
        shapes.of(kind)
    uses = Counter(table.name for table in rulebook.tables.values())
    tables = {
        table.name: table.prefix.hex()
        for table in rulebook.tables.values()
        if uses[table.name] == 1
    }
    for table in rulebook.tables.values():
        shapes.of(table.kind)
    governed = {chapter: {"kind": shapes.of(kind)} for chapter, kind in GOVERNED.items()}
    governed["governance"]["defaults"] = schema.to_json(GovernanceParameters())
    return {"types": shapes.named, "tables": tables, "governed": governed}


class Shapes:
    """Collects the named types that it meets."""

    def __init__(self, vocabulary: Vocabulary) -> None:
        self._vocabulary = vocabulary
        self.named: dict[str, Any] = {}

    def of(self, annotation: Any) -> Any:
        """The shape of an annotation that `codec.schema` supports."""
        if isinstance(annotation, NewType):
            form = _TEXT_FORMS.get(annotation.__name__)
            return form or self.of(annotation.__supertype__)
        origin = get_origin(annotation)
        if origin is Annotated:
            inner, *bounds = get_args(annotation)
            if any(isinstance(each, Range) and each.is_wide for each in bounds):
                return "wide"
            variants = next((each for each in bounds if isinstance(each, Variants)), None)
            return self.of(inner) if variants is None else self._union(variants)
        if annotation in _SCALARS:
            return _SCALARS[annotation]
        if origin is tuple:
            args = get_args(annotation)
            if args[-1] is Ellipsis:
                return {"list": self.of(args[0])}
            return {"tuple": [self.of(each) for each in args]}
        if origin in (Union, types.UnionType):
            (present,) = (each for each in get_args(annotation) if each is not type(None))
            return {"optional": self.of(present)}
        return self._name(annotation)

    def _name(self, kind: Any) -> str:
        name = str(kind.__name__)
        if name not in self.named:
            self.named[name] = {}  # A type may contain itself.
            self.named[name] = self._define(kind)
        return name

    def _define(self, kind: Any) -> dict[str, Any]:
        if is_family(kind):
            members = self._vocabulary.members(kind)
            return {"members": {str(tag): self.of(it) for it in members for tag in tags_of(it)}}
        if is_dataclass(kind):
            described = record_fields(cast(type, kind))
            record: dict[str, Any] = {"fields": [self._field(field) for field in described]}
            if later_tag := getattr(kind, "LATER_TAG", None):
                record["later"] = [later_tag, _former_limits(described)]
            return record
        return {"words": {str(int(member)): member.name.lower() for member in kind}}

    def _field(self, field: RecordField) -> list[Any]:
        default = [schema.to_json(field.default, field.annotation)] if field.is_added else []
        return [field.name, self.of(field.annotation), *default]

    def _union(self, variants: Variants) -> dict[str, Any]:
        return {"variants": {str(tag): self.of(kind) for tag, kind in variants.by_tag.items()}}


def _former_limits(described: tuple[RecordField, ...]) -> dict[str, int]:
    return {
        field.name: mark.former_most
        for field in described
        for mark in get_args(field.annotation)
        if isinstance(mark, Widened)
    }
