"""Describes what validators must agree on besides encodings: chapters, numbers and domains.

Numbers and domains are locked without their modules, so that they can move.
"""

import ast
import re
from collections import Counter
from collections.abc import Iterator
from dataclasses import MISSING, fields
from importlib import import_module
from struct import Struct
from types import NoneType
from typing import get_type_hints

from p2p_aios.codec.tagged import family_of
from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.types import workload
from p2p_aios.vm.interface import HOST_FUNCTIONS, HOST_MODULE
from p2p_aios.vm.opcodes import I32, I64, INSTRUCTIONS
from tests.releases.formats import source
from tests.releases.formats.encodings import Shapes, since_of
from tests.releases.formats.lock import ORDER, Entry, Section, listing

TRAITS = (
    *("first_records", "upgrade", "begin_block", "end_block", "end_epoch", "follow_block"),
    *("adjusts_genesis", "has_defaults"),
)
RULING = re.compile(r"p2p_aios\.(ledger|types|params|scales|units|vm\.metering|vm\.program)\b")
"""The modules whose numbers decide what a block does."""
LOCAL = re.compile(
    r".*\.queries:|.*ledger\.(admission|rulebook|shares\.records):"
    r"|.*types\.(gateway|proof|request|snapshot|views):|.*types\.block:_"
    r"|.*(_VERSION|:LIFETIME_BLOCKS|:UNWRITTEN_BYTES)$"
)
"""Except these, as `module:NAME`: caches, limits of one node or client, and newest versions."""
RENAMED: dict[str, str] = {}
"""For a number with a new name: the one that it has in the lock."""
SEPARATORS = {"signatures and seals": ("signing_digest",), "draws": ("draw_seed", "draw_target")}
"""The functions that take the purpose of a hash as text."""
DERIVING = (
    *("compute.privacy", "objects.keys", "pump.redaction", "crypto.hashing", "ledger.draw"),
    *("compute.studies", "contributor.approval"),
)
"""In these modules, all words in bytes go into keys or hashes."""


def describe_rules(shapes: Shapes) -> dict[str, Section]:
    prices = {name: getattr(workload, name) for name in source.defined_in(workload.__name__)}
    return {
        **describe_chapters(RULEBOOK.chapters, shapes),
        **_describe_domains(),
        **_describe_machine(),
        "rules with numbers": listing(_numbers()),
        "stored prices of work": {
            name: Entry(str(price)) for name, price in prices.items() if type(price) is int
        },
    }


def describe_chapters(chapters, shapes: Shapes) -> dict[str, Section]:
    sections: dict[str, Section] = {}
    order = list(dict.fromkeys(chapter.name for chapter in chapters))
    for chapter in chapters:
        section = listing(ORDER + name for name in order[: order.index(chapter.name)])
        section["parameters"] = Entry(shapes.name(chapter.parameters or NoneType))
        section |= _terms(chapter, chapters)
        for table in sorted(chapter.tables, key=lambda table: table.prefix):
            section[f"table 0x{table.prefix.hex()}"] = Entry(shapes.name(table.kind))
        members = (*(rule.action for rule in chapter.rules), *chapter.events)
        for member in sorted(members, key=lambda kind: (family_of(kind).__name__, kind.TAG)):
            family = family_of(member).__name__
            entry = Entry(shapes.name(member), since=member.SINCE)
            section[f"{family.lower()} {member.TAG}"] = entry
            sections.setdefault(f"family {family}", {})[str(member.TAG)] = entry
            if later_tag := getattr(member, "LATER_TAG", None):
                sections[f"family {family}"][str(later_tag)] = Entry(f"later {entry.form}")
        sections[f"chapter {chapter.name} {chapter.version}"] = section
    return sections


def _terms(chapter, chapters) -> Iterator[tuple[str, Entry]]:
    schema = chapter.schema
    yield "schema", Entry(str(schema))
    for field in fields(chapter):
        if field.name in TRAITS and getattr(chapter, field.name) != field.default:
            yield f"with {field.name}", Entry()
    guarded = Counter(guard.action.__name__ for guard in chapter.guards)
    if chapter.admits:
        # Rules of a later schema ask for members themselves, and change no earlier block.
        rules = [rule for other in chapters if other.schema <= schema for rule in other.rules]
        guarded.update({rule.action.__name__ for rule in rules if rule.members})
    for action, count in sorted(guarded.items()):
        yield f"guards of {action}", Entry(str(count))
    if chapter.parameters:
        hints = get_type_hints(chapter.parameters, include_extras=True)
        for field in fields(chapter.parameters):
            if field.default is not MISSING and since_of(hints[field.name]) <= schema:
                yield f"default of {field.name}", Entry(repr(field.default))


def _describe_domains() -> dict[str, Section]:
    prefixes = (text.decode() for text in source.constants(bytes) if text.startswith(b"aios/"))
    labels = {text for place in DERIVING for text in source.constants(bytes, place)}
    return {
        "stored prefixes of hashes": listing(prefixes),
        "rules with purposes of keys": listing(
            repr(text) for text in sorted(labels) if re.match(b"(?!aios/)[a-z/]", text)
        ),
        **{
            f"rules with purposes of {what}": listing(_purposes(functions))
            for what, functions in SEPARATORS.items()
        },
    }


def _purposes(functions: tuple[str, ...]) -> list[str]:
    """The texts that these functions get, written out or as the name of a constant."""
    arguments = [argument for call in source.calls(*functions) for argument in call.args]
    names = {argument.id for argument in arguments if isinstance(argument, ast.Name)}
    for module in source.modules():
        named = source.definitions(module)
        arguments += [named[name].value for name in names & named.keys() if name.isupper()]
    values = (argument.value for argument in arguments if isinstance(argument, ast.Constant))
    return sorted({value for value in values if isinstance(value, str)})


def _numbers() -> Iterator[str]:
    """Prices, weights, gas, limits, periods and layouts, also private ones. A zero is none."""
    counts: Counter[str] = Counter()
    for module in filter(RULING.match, source.modules()):
        for name in filter(str.isupper, source.definitions(module)):
            value = getattr(import_module(module), name)
            parts = value if type(value) is tuple else (value,)
            is_number = all(type(part) in (int, Struct) for part in parts) and any(parts)
            if is_number and not LOCAL.match(f"{module}:{name}"):
                locked = RENAMED.get(name, name.lstrip("_"))
                counts[f"{locked} = {getattr(value, 'format', value)}"] += 1
    for number, count in sorted(counts.items()):
        yield number
        yield from (f"{number} in {places} modules" for places in range(2, count + 1))


def _describe_machine() -> dict[str, Section]:
    def widths(kinds: bytes) -> str:
        return " ".join({I32: "i32", I64: "i64"}[kind] for kind in kinds)

    return {
        f"machine functions of {HOST_MODULE}": {
            name: Entry(f"({widths(kind.parameters)}) -> ({widths(kind.results)})")
            for name, kind in HOST_FUNCTIONS.items()
        },
        "machine instructions": {
            f"{opcode:#04x}": Entry(f"gas {price.gas}, load {price.load}, edges {price.edges}")
            for opcode, price in sorted(INSTRUCTIONS.items())
        },
    }
