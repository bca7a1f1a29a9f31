"""Convert dataclasses to CBOR arrays and back, without the checks of `codec.schema`.

This is for records of the state: this node wrote the bytes itself and compared their hash. What
another node or a client sends must go through `schema`, which checks every field and takes five
times as long. Both produce the same bytes.
"""

import types
import typing
from dataclasses import is_dataclass
from functools import cache
from typing import Annotated, Any, NamedTuple, NewType, Union, get_args, get_origin

from p2p_aios.codec import schema
from p2p_aios.codec.converters import Convert, wide_to_bytes
from p2p_aios.codec.limits import Range, Variants
from p2p_aios.codec.versions import field_reader, record_fields


class Passage(NamedTuple):
    """The two conversions of one type; None if the value needs no conversion."""

    to_plain: Convert | None
    from_plain: Convert | None


_SAME = Passage(None, None)
_WIDE = Passage(wide_to_bytes, lambda value: int.from_bytes(value, "big"))


@cache
def passage(annotation: Any) -> Passage:
    """The compiled conversions of a type that `schema` supports."""
    if isinstance(annotation, NewType):
        return passage(annotation.__supertype__)
    if get_origin(annotation) is Annotated:
        inner, *bounds = get_args(annotation)
        if any(isinstance(bound, Range) and bound.is_wide for bound in bounds):
            return _WIDE
        if not any(isinstance(bound, Variants) for bound in bounds):
            return passage(inner)
    if annotation in (int, bool, bytes, str):
        return _SAME
    if is_dataclass(annotation):
        return _record(typing.cast(type, annotation))
    if get_origin(annotation) is tuple and get_args(annotation)[1:] == (Ellipsis,):
        return _list(passage(get_args(annotation)[0]))
    if get_origin(annotation) in (Union, types.UnionType):
        (present,) = [member for member in get_args(annotation) if member is not type(None)]
        return _optional(passage(present))
    if isinstance(annotation, type) and issubclass(annotation, int):
        members = {int(member): member for member in annotation}  # type: ignore[attr-defined]
        return Passage(int, members.__getitem__)
    # Tagged unions and pairs are rare in the state.
    convert = schema.converter(annotation)
    return Passage(convert.to_plain, convert.from_plain)


def _record(kind: type) -> Passage:
    parts = [passage(field.annotation) for field in record_fields(kind)]
    encoders = [(i, part.to_plain) for i, part in enumerate(parts) if part.to_plain]
    decoders = [(i, part.from_plain) for i, part in enumerate(parts) if part.from_plain]
    read = field_reader(kind)

    def to_plain(value: Any) -> Any:
        plain = list(read(value))
        for index, convert in encoders:
            if index < len(plain):
                plain[index] = convert(plain[index])
        return plain

    def from_plain(plain: Any) -> Any:
        for index, convert in decoders:
            if index < len(plain):
                plain[index] = convert(plain[index])
        return kind(*plain)

    return Passage(
        to_plain if encoders else read,
        from_plain if decoders else lambda plain: kind(*plain),
    )


def _list(part: Passage) -> Passage:
    to_plain, from_plain = part
    return Passage(
        (lambda value: [to_plain(item) for item in value]) if to_plain else None,
        (lambda plain: tuple([from_plain(item) for item in plain])) if from_plain else tuple,
    )


def _optional(part: Passage) -> Passage:
    def through(convert: Convert | None) -> Convert | None:
        return convert and (lambda value: None if value is None else convert(value))

    return Passage(through(part.to_plain), through(part.from_plain))
