"""Convert frozen dataclasses to canonical CBOR arrays and back, and to JSON and back.

A dataclass becomes the array of its fields, in order. A union of dataclasses, annotated with
`Variants`, becomes [tag, *fields]. The annotations `Size` and `Range` set the bounds, and decoding
checks them. Members of an open family (`codec.tagged`) are decoded with the vocabulary that the
caller passes. The converter of a type is compiled once, from its annotations. `codec.versions`
says how a released type can grow.

    @dataclass(frozen=True, slots=True)
    class Transfer:
        recipient: Address
        amount: Amount

    encode(Transfer(recipient, amount))      # b"\\x82T..."
    decode(Transfer, data)                   # Transfer, or Invalid with a code
"""

import types
import typing
from dataclasses import fields, is_dataclass
from functools import cache
from typing import Annotated, Any, Final, NamedTuple, NewType, Union, get_args, get_origin

from p2p_aios.codec import cbor
from p2p_aios.codec.converters import (
    UINT64,
    Convert,
    Converter,
    enumeration,
    integer,
    mismatch,
    octets,
    text,
    typed,
    unchanged,
)
from p2p_aios.codec.limits import Range, Size, Variants
from p2p_aios.codec.tagged import Opaque, Tagged, Vocabulary, is_family
from p2p_aios.codec.versions import field_reader, record_fields, version_of
from p2p_aios.errors import Invalid

NAME_SHOWN_MAX: Final = 64
"""Characters of an unknown field name that an error message repeats."""


class Dialect(NamedTuple):
    """What a converter depends on, apart from its type."""

    vocabulary: Vocabulary | None
    version: int | None
    """The newest schema version in the JSON that it writes. None: everything."""
    is_lenient: bool
    """Whether it ignores unknown fields in the JSON that it reads."""


def encode(value: Any) -> bytes:
    """Canonical bytes of a dataclass instance."""
    return cbor.encode(converter(type(value)).to_plain(value))


def decode[T](
    kind: type[T],
    data: bytes,
    bytes_max: int = cbor.MESSAGE_BYTES_MAX,
    vocabulary: Vocabulary | None = None,
) -> T:
    """Decode an instance of `kind`. `data` must be its canonical encoding.

    Members of a family that are not in `vocabulary` are returned as `Opaque`.
    Raises Invalid: `too_large`, `cbor_malformed`, `schema_mismatch`, `cbor_not_canonical`.
    """
    convert = converter(kind, vocabulary)
    value: T = convert.from_plain(cbor.decode_lenient(data, bytes_max))
    cbor.require_canonical(data, cbor.encode(convert.to_plain(value)))
    return value


def encode_as(annotation: Any, value: Any) -> bytes:
    """Canonical bytes of a value whose type is not a dataclass (a union, a tuple)."""
    return cbor.encode(converter(annotation).to_plain(value))


def decode_as(
    annotation: Any,
    data: bytes,
    bytes_max: int = cbor.MESSAGE_BYTES_MAX,
    vocabulary: Vocabulary | None = None,
) -> Any:
    """Inverse of `encode_as`. Raises the same errors as `decode`."""
    convert = converter(annotation, vocabulary)
    value = convert.from_plain(cbor.decode_lenient(data, bytes_max))
    cbor.require_canonical(data, cbor.encode(convert.to_plain(value)))
    return value


def to_json(value: Any, annotation: Any = None, version: int | None = None) -> Any:
    """Convert to JSON: dataclasses become objects, addresses and CIDs text, other bytes hex.

    Amounts become decimal strings of units, because JavaScript cannot hold them exactly.

    version: leaves out the fields of newer schema versions. With `version_of(value)` nothing is
    lost, and a stored text, or its hash, stays the same when its record gains fields.
    """
    return converter(annotation or type(value), version=version).to_json(value)


def from_json[T](kind: type[T], value: Any, vocabulary: Vocabulary | None = None) -> T:
    """Inverse of `to_json`. Raises Invalid(`schema_mismatch`), which names the field."""
    convert = converter(kind, vocabulary)
    result: T = convert.from_plain(convert.from_json(value))
    return result


def converter(
    annotation: Any,
    vocabulary: Vocabulary | None = None,
    *,
    version: int | None = None,
    is_lenient: bool = False,
) -> Converter:
    """The compiled converter of a type. Raises TypeError if the schema does not support it."""
    return _find_converter(annotation, vocabulary, version, is_lenient)


@cache
def _find_converter(
    annotation: Any, vocabulary: Vocabulary | None, version: int | None, is_lenient: bool
) -> Converter:
    """Each message asks several times, and making a `Dialect` takes longer than the search."""
    return _compile(annotation, Dialect(vocabulary, version, is_lenient))


@cache
def _compile(annotation: Any, dialect: Dialect) -> Converter:
    bounds: list[Any] = []
    alias: str | None = None
    while True:
        if isinstance(annotation, NewType):
            alias = alias or annotation.__name__
            annotation = annotation.__supertype__
        elif get_origin(annotation) is Annotated:
            annotation, *more = get_args(annotation)
            bounds = bounds or more
        else:
            break
    size = next((b for b in bounds if isinstance(b, Size)), None)
    if annotation is int:
        span = next((b for b in bounds if isinstance(b, Range)), UINT64)
        return integer(span, alias)
    if annotation is bool:
        return Converter(unchanged, typed(bool), unchanged, typed(bool))
    if annotation in (bytes, str):
        if size is None:
            raise TypeError(f"{alias or annotation} needs a Size")
        return octets(size, alias) if annotation is bytes else text(size, alias)
    if isinstance(annotation, type) and issubclass(annotation, int):
        return enumeration(annotation)
    if is_family(annotation):
        return _family(annotation, dialect)
    if is_dataclass(annotation):
        return _record(typing.cast(type, annotation), dialect)
    origin = get_origin(annotation)
    if origin is tuple:
        return _sequence(get_args(annotation), size, dialect)
    if origin in (Union, types.UnionType):
        variants = next((b for b in bounds if isinstance(b, Variants)), None)
        return _union(annotation, variants, dialect)
    raise TypeError(f"no schema for {annotation!r}")


def _record(kind: type, dialect: Dialect) -> Converter:
    described = record_fields(kind)
    parts = [_compile(field.annotation, dialect) for field in described]
    encoders = [(i, part.to_plain) for i, part in enumerate(parts) if part.to_plain != unchanged]
    decoders = [part.from_plain for part in parts]
    read = field_reader(kind)
    least, most = sum(not field.is_added for field in described), len(described)
    lengths = str(most) if least == most else f"{least}..{most}"

    def to_plain(value: Any) -> list[Any]:
        plain = list(read(value))
        for index, convert in encoders:
            if index < len(plain):
                plain[index] = convert(plain[index])
        return plain

    def from_plain(value: Any) -> Any:
        if type(value) is not list or not least <= len(value) <= most:
            raise mismatch(f"{kind.__name__} as an array of {lengths}", value)
        decoded = []
        for index, item in enumerate(value):
            try:
                decoded.append(decoders[index](item))
            except Invalid as error:
                raise _within(f"{kind.__name__}.{described[index].name}", error) from None
        return kind(*decoded)

    return Converter(to_plain, from_plain, *_json_object(kind, parts, dialect))


def _json_object(kind: type, parts: list[Converter], dialect: Dialect) -> tuple[Convert, Convert]:
    """`to_json` and `from_json` of a record. parts: the converters of its fields."""
    described = list(zip(record_fields(kind), parts, strict=True))
    names = [field.name for field, _ in described]
    needed = [field.name for field, _ in described if not field.is_added]
    written = [
        (field.name, part.to_json)
        for field, part in described
        if dialect.version is None or field.since <= dialect.version
    ]

    def to_json(value: Any) -> dict[str, Any]:
        return {name: convert(getattr(value, name)) for name, convert in written}

    def from_json(value: Any) -> list[Any]:
        if not isinstance(value, dict):
            raise mismatch(f"{kind.__name__} as an object with {', '.join(needed)}", value)
        if missing := [name for name in needed if name not in value]:
            raise Invalid("schema_mismatch", f"{kind.__name__} needs {', '.join(missing)}")
        if len(value) > len(needed) and not dialect.is_lenient:
            for name in value:
                if name not in names:
                    shown = str(name)[:NAME_SHOWN_MAX]
                    raise Invalid("schema_mismatch", f"{kind.__name__} has no field {shown!r}")
        converted = []
        for field, part in described:
            try:
                if field.name in value:
                    converted.append(part.from_json(value[field.name]))
                else:
                    converted.append(part.to_plain(field.default))
            except Invalid as error:
                raise _within(f"{kind.__name__}.{field.name}", error) from None
        return converted

    return to_json, from_json


def _within(place: str, error: Invalid) -> Invalid:
    return Invalid(error.code, f"{place}: {error.message}")


def _sequence(args: tuple[Any, ...], size: Size | None, dialect: Dialect) -> Converter:
    if len(args) == 2 and args[1] is Ellipsis:
        if size is None:
            raise TypeError(f"tuple[{args[0]}, ...] needs a Size")
        return _list(_compile(args[0], dialect), size)
    parts = [_compile(arg, dialect) for arg in args]

    def each(method: int) -> Convert:
        converts = [(i, part[method]) for i, part in enumerate(parts) if part[method] != unchanged]

        def apply(value: Any) -> list[Any]:
            if not isinstance(value, (list, tuple)) or len(value) != len(parts):
                raise mismatch(f"an array of {len(parts)}", value)
            items = list(value)
            for index, convert in converts:
                items[index] = convert(items[index])
            return items

        return apply

    from_plain = each(1)
    return Converter(each(0), lambda value: tuple(from_plain(value)), each(2), each(3))


def _list(part: Converter, size: Size) -> Converter:
    least, most = size.least, size.most
    to_plain, from_plain = part.to_plain, part.from_plain

    def check(value: Any) -> list[Any]:
        if type(value) is not list or not least <= len(value) <= most:
            raise mismatch(f"an array of {least}..{most}", value)
        return value

    return Converter(
        list if to_plain is unchanged else lambda value: [to_plain(item) for item in value],
        lambda value: tuple([from_plain(item) for item in check(value)]),
        lambda value: [part.to_json(item) for item in value],
        lambda value: [part.from_json(item) for item in check(value)],
    )


def _union(annotation: Any, variants: Variants | None, dialect: Dialect) -> Converter:
    members = get_args(annotation)
    if variants is None:
        present = [member for member in members if member is not type(None)]
        if len(present) != 1 or len(members) != 2:
            raise TypeError(f"{annotation} needs Variants")
        return _optional(_compile(present[0], dialect))
    if set(variants.by_tag.values()) != set(members):
        raise TypeError(f"Variants of {annotation} do not cover its members")
    if any(field.name == "type" for member in members for field in fields(member)):
        raise TypeError(f"a member of {annotation} has a field 'type', a name that JSON needs")
    by_tag = {tag: _compile(kind, dialect) for tag, kind in variants.by_tag.items()}
    tags = {kind: tag for tag, kind in variants.by_tag.items()}
    by_name = {kind.__name__: tag for kind, tag in tags.items()}

    def to_plain(value: Any) -> list[Any]:
        tag = tags[type(value)]
        return [tag, *by_tag[tag].to_plain(value)]

    def from_plain(value: Any) -> Any:
        if type(value) is not list or not value or type(value[0]) is not int:
            raise mismatch("an array that begins with an integer tag", value)
        if value[0] not in by_tag:
            raise mismatch(f"the tag of one of {', '.join(by_name)}", value[0])
        return by_tag[value[0]].from_plain(value[1:])

    def to_json(value: Any) -> dict[str, Any]:
        return {"type": type(value).__name__, **by_tag[tags[type(value)]].to_json(value)}

    def from_json(value: Any) -> list[Any]:
        name = value.get("type") if isinstance(value, dict) else None
        if not isinstance(name, str) or name not in by_name:
            raise mismatch(f"an object whose type is one of {', '.join(by_name)}", value)
        tag = by_name[name]
        rest = {name: item for name, item in value.items() if name != "type"}
        return [tag, *by_tag[tag].from_json(rest)]

    return Converter(to_plain, from_plain, to_json, from_json)


def _family(family: type[Tagged], dialect: Dialect) -> Converter:
    """In CBOR [tag, encoding of the member]; in JSON an object whose `type` names the member."""
    known, writing = dialect.vocabulary, Dialect(None, dialect.version, False)

    def to_plain(value: Any) -> list[Any]:
        if type(value) is Opaque:
            return [value.tag, value.data]
        is_later = value.LATER_TAG is not None and version_of(value) > value.SINCE
        return [value.LATER_TAG if is_later else value.TAG, encode(value)]

    def from_plain(value: Any) -> Any:
        tag, data = value if type(value) is list and len(value) == 2 else (None, None)
        member = known.find(family, tag) if known and type(tag) is int else None
        if member is None or type(data) is not bytes:
            return converter(Opaque).from_plain(value)
        # Lenient: `decode` compares the bytes of the whole message with its canonical encoding.
        plain = cbor.decode_lenient(data, len(data))
        # Members inside a member stay opaque. Otherwise the sender decides how deep we descend.
        return converter(member).from_plain(plain)

    def to_json(value: Any) -> dict[str, Any]:
        member: Any = type(value)
        return {"type": member.__name__, **_compile(member, writing).to_json(value)}

    def from_json(value: Any) -> list[Any]:
        name = value.get("type") if isinstance(value, dict) else None
        member = _find_named(known, family, name)
        if member is None:
            raise mismatch(f"an object whose type is that of an {family.__name__}", value)
        rest = {name: item for name, item in value.items() if name != "type"}
        plain = _compile(member, dialect).from_json(rest)
        return plain if member is Opaque else [member.TAG, cbor.encode(plain)]

    return Converter(to_plain, from_plain, to_json, from_json)


def _find_named(known: Vocabulary | None, family: type[Tagged], name: Any) -> Any:
    if name == Opaque.__name__:
        return Opaque
    return known.find_named(family, name) if known and isinstance(name, str) else None


def _optional(part: Converter) -> Converter:
    def through(convert: Convert) -> Convert:
        return lambda value: None if value is None else convert(value)

    return Converter(*(through(convert) for convert in part))
