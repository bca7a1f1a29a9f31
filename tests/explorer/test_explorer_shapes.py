"""What the browser is told of the ledger's types is whole."""

from collections import Counter
from dataclasses import dataclass
from typing import Annotated, Any

from p2p_aios.codec.limits import Variants
from p2p_aios.explorer.shapes import Shapes, describe_shapes
from p2p_aios.ledger.chapters import RULEBOOK

SCALARS = {"int", "wide", "bool", "text", "hex", "amount", "address", "cid"}
DESCRIBED = describe_shapes(RULEBOOK)


def names_in(shape: Any) -> set[str]:
    """The types that a shape, or a definition in `types`, mentions."""
    match shape:
        case str():
            return {shape} - SCALARS
        case {"fields": fields}:
            return set().union(*(names_in(inner) for _, inner, *_ in fields))
        case {"words": _}:
            return set()
        case {"members": named} | {"variants": named}:
            return set(named.values())
        case dict():
            return set().union(*map(names_in, shape.values()))
        case list():
            return set().union(*map(names_in, shape))
    raise AssertionError(shape)


def test_every_table_and_type_is_described() -> None:
    uses = Counter(table.kind for table in RULEBOOK.tables.values())
    assert DESCRIBED["tables"] == {
        table.name: prefix.hex()
        for prefix, table in RULEBOOK.tables.items()
        if uses[table.kind] == 1
    }
    mentioned = set().union(*map(names_in, DESCRIBED["types"].values()))
    assert mentioned | set(DESCRIBED["tables"]) <= set(DESCRIBED["types"])


@dataclass(frozen=True, slots=True)
class Square:
    side: int


@dataclass(frozen=True, slots=True)
class Circle:
    radius: int


def test_a_closed_union_has_its_tags() -> None:
    shapes = Shapes(RULEBOOK.vocabulary)
    union = Annotated[Square | Circle, Variants({1: Square, 2: Circle})]
    assert shapes.of(union) == {"variants": {"1": "Square", "2": "Circle"}}
    assert shapes.named["Circle"] == {"fields": [["radius", "int"]]}
