"""Finds all values of one type in the CBOR form of another one, by the annotations of its fields.

    find = finder(Transferred, Address)
    find(cbor.decode(data))      # the sender and the recipient

So a program can look for accounts in actions and events that it knows only by their type.
"""

import types
import typing
from collections.abc import Callable, Iterator
from dataclasses import is_dataclass
from functools import cache
from typing import Annotated, Any, NewType, Union, get_args, get_origin

from p2p_aios.codec.limits import Variants
from p2p_aios.codec.versions import record_fields

Find = Callable[[Any], Iterator[Any]]


@cache
def finder(annotation: Any, wanted: Any) -> Find | None:
    """A function that yields the values of the type `wanted`, a NewType, in their order.

    Its argument is the CBOR value of the type `annotation`. None if no field can hold such a value.
    Members of open families are not searched: only their owner knows their types.
    """
    if annotation is wanted:
        return _itself
    if isinstance(annotation, NewType):
        return finder(annotation.__supertype__, wanted)
    origin, members = get_origin(annotation), get_args(annotation)
    if origin is Annotated:
        variants = next((each for each in members[1:] if isinstance(each, Variants)), None)
        return finder(members[0], wanted) if variants is None else _of_variants(variants, wanted)
    if is_dataclass(annotation):
        described = record_fields(typing.cast(type, annotation))
        return _of_places([field.annotation for field in described], wanted)
    if origin is tuple:
        is_list = members[1:] == (Ellipsis,)
        return _of_list(members[0], wanted) if is_list else _of_places(members, wanted)
    if origin in (Union, types.UnionType):
        (present,) = [member for member in members if member is not type(None)]
        return _of_optional(present, wanted)
    return None


def _itself(value: Any) -> Iterator[Any]:
    yield value


def _of_places(annotations: typing.Sequence[Any], wanted: Any) -> Find | None:
    found = [(place, finder(each, wanted)) for place, each in enumerate(annotations)]
    parts = [(place, find) for place, find in found if find is not None]

    def find_all(value: Any) -> Iterator[Any]:
        for place, find in parts:
            if place < len(value):  # An added field may be left out.
                yield from find(value[place])

    return find_all if parts else None


def _of_list(annotation: Any, wanted: Any) -> Find | None:
    find = finder(annotation, wanted)
    if find is None:
        return None
    return lambda value: (found for item in value for found in find(item))


def _of_optional(annotation: Any, wanted: Any) -> Find | None:
    find = finder(annotation, wanted)
    if find is None:
        return None
    return lambda value: iter(()) if value is None else find(value)


def _of_variants(variants: Variants, wanted: Any) -> Find | None:
    by_tag = {tag: finder(kind, wanted) for tag, kind in variants.by_tag.items()}
    if not any(by_tag.values()):
        return None

    def find_all(value: Any) -> Iterator[Any]:
        find = by_tag[value[0]]
        return iter(()) if find is None else find(value[1:])

    return find_all
