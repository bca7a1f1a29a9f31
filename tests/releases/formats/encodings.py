"""Describes what is stored, signed or sent: records, and the names on the network."""

import ast
import re
import sys
import types
from collections.abc import Iterable, Iterator
from dataclasses import fields, is_dataclass
from enum import Enum
from importlib import import_module
from typing import Annotated, NewType, Union, get_args, get_origin, get_type_hints

from p2p_aios.codec import schema
from p2p_aios.codec.limits import Range, Size, Variants
from p2p_aios.codec.tagged import is_family
from p2p_aios.codec.versions import Since, Widened, added_members
from p2p_aios.network.config import NetworkConfig
from p2p_aios.network.gossip import Topic
from tests.releases.formats import source
from tests.releases.formats.lock import Entry, Section, listing

CODERS = (
    *("schema.decode", "schema.decode_as", "schema.encode_as", "schema.from_json"),
    *("read_settings", "decode_bulky"),
)
PIPED = {
    *("NodeFrame", "QuestionFrame", "CardReading", "CheckingOrder", "CountingOrder"),
    *("ParsingOrder", "ReadingOrder", "RowsForm", "ModelTrace", "AppliedCounts", "PartEnded"),
}
"""What only a program and its own child process exchange. Both are always of one release."""
WRITTEN = {"ApiKey"}
"""What only users write. It is locked as settings, which may come to accept more."""
INDIRECT = {
    *("Opaque", "Roots", "RowResult", "Sealed", "StoredTip"),
    *("ModuleRecipe", "PlannedNetwork"),
    *("KnownParties", "StandingRules", "WorkRequests"),  # the requests of a site
    *("KeptAnswer", "KeptStudyKey", "StudyStart", "WitnessNote"),  # its studies
}
"""Encoded types that no call of the codec names."""
NAMED_TYPES = ("record", "enum", "union", "scalar")
_ALIAS = type(Annotated[int, None])


class Shapes:
    """Names types, and collects a section for each type that they contain."""

    def __init__(self) -> None:
        self.sections: dict[str, Section] = {}

    def name(self, annotation) -> str:
        origin, members = get_origin(annotation), get_args(annotation)
        if origin is Annotated:
            return self._name_annotated(members[0], members[1:])
        if origin in (Union, types.UnionType):
            return " | ".join(map(self.name, members))
        if origin is tuple and members[-1] is Ellipsis:
            return f"list[{self.name(members[0])}]"
        if origin is not None:
            return f"{origin.__name__}[{', '.join(map(self.name, members))}]"
        if annotation is types.NoneType:
            return "None"
        if isinstance(annotation, NewType):
            self._add("scalar", annotation, self._scalar)
        elif issubclass(annotation, Enum):
            self._add("enum", annotation, self._enum)
        elif is_dataclass(annotation) and not is_family(annotation):
            self._add("record", annotation, self._record)
        return annotation.__name__

    def _name_annotated(self, kind, marks) -> str:
        for mark in marks:
            if isinstance(mark, Variants):
                name = _name_union(mark)
                self.sections[f"union {name}"] = {
                    str(tag): Entry(self.name(variant), since=mark.since.get(tag, 1))
                    for tag, variant in sorted(mark.by_tag.items())
                }
                return name
        bounds = (self._bounds(mark) for mark in marks if isinstance(mark, Size | Range))
        return self.name(kind) + "".join(bounds)

    def _bounds(self, mark) -> str:
        """Values that were added to a range are locked like the members of an enumeration."""
        added = getattr(mark, "since", ())
        first = f"({mark.least}..{mark.most - len(added)})"
        for value, since in added:
            self.sections.setdefault(f"enum int{first}", {})[str(value)] = Entry(
                "added", since=since
            )
        return first

    def _add(self, word: str, kind, describe) -> None:
        heading = f"{word} {kind.__name__}"
        if heading not in self.sections:
            self.sections[heading] = {}  # a record may contain itself
            self.sections[heading] = describe(kind)

    def _scalar(self, kind) -> Section:
        return {"is": Entry(self.name(kind.__supertype__))}

    def _enum(self, kind) -> Section:
        return {
            str(member.value): Entry(member.name.lower(), since=added_members(kind).get(member, 1))
            for member in kind
        }

    def _record(self, kind) -> Section:
        hints = get_type_hints(kind, include_extras=True)
        section = {}
        for place, field in enumerate(fields(kind)):
            since = since_of(hints[field.name])
            # Older bytes lack such a field, so its default is a part of their meaning.
            default = f" = {field.default!r}" if since > 1 else ""
            name = self.name(hints[field.name])
            if widened := _find_mark(hints[field.name], Widened):
                name, _, most = name.removesuffix(")").rpartition("..")
                name += f"..{widened.former_most})"
                section[f"{place} up to {most}"] = Entry("widened", since=widened.version)
            section[str(place)] = Entry(f"{field.name} {name}{default}", since=since)
        return section


def describe_encodings(shapes: Shapes, locked: Iterable[str]) -> dict[str, Section]:
    """`shapes` gets the types that the source hands to the codec, those of `p2p_aios.types`, and
    those that `locked` headings name."""
    arguments = [call.args[0] for call in source.calls(*CODERS)]
    encoded = (call.args[0] for call in source.calls("schema.encode"))
    arguments += [value.func for value in encoded if isinstance(value, ast.Call)]
    names = {argument.id for argument in arguments if isinstance(argument, ast.Name)}
    names = {name for name in names - PIPED - WRITTEN if re.match("[A-Z].*[a-z]", name)} | INDIRECT
    names |= {heading.split()[1] for heading in locked if heading.startswith(NAMED_TYPES)}
    for kind in filter(None, map(source.find_type, sorted(names))):
        shapes.name(kind)
    for kind in _encodable("p2p_aios.types."):
        shapes.name(kind)
    return {"network protocols and topics": listing(_protocols())}


def since_of(annotation) -> int:
    """The schema version that brought a field."""
    mark = _find_mark(annotation, Since)
    return mark.version if mark else 1


def _find_mark(annotation, kind: type):
    return next((mark for mark in get_args(annotation) if isinstance(mark, kind)), None)


def _encodable(package: str) -> Iterator[type]:
    for module in (name for name in source.modules() if name.startswith(package)):
        for name in source.defined_in(module):
            kind = getattr(import_module(module), name)
            if isinstance(kind, type) or get_origin(kind) is Annotated:
                try:
                    schema.converter(kind)
                except TypeError:
                    continue
                yield kind


def _protocols() -> list[str]:
    config = NetworkConfig(bytes(32), bytes(32))
    names = sorted({*source.first_texts(".protocol"), *Topic})
    own = [config.protocol(name).replace(config.chain_tag, "CHAIN") for name in names]
    return own + [text for text in source.constants(str) if re.fullmatch(r"/ipfs/\w+/[\d.]+", text)]


def _name_union(variants: Variants) -> str:
    """The name of its type alias. Without one, it is named after its first variant."""
    first = variants.by_tag[min(variants.by_tag)]
    for module in filter(sys.modules.__contains__, source.modules()):
        for name, value in vars(sys.modules[module]).items():
            is_alias = type(value) is _ALIAS and any(mark is variants for mark in get_args(value))
            if is_alias and name in source.defined_in(module):
                return name
    return f"{first.__name__}…"
