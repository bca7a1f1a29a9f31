"""How an encoding grows after its release. Each addition names the schema version that brings it.

    @dataclass(frozen=True, slots=True)
    class SubmitTask(Action, tag=32):
        ...
        name: Annotated[Name, Since(2)] = ""        # a field: at the end, and with a default

    @members_since(2, "RECIPE")                     # a member of an enumeration
    class ModelKind(IntEnum): ...

    Variants({1: Ping, 2: Pong}, since={2: 2})      # a member of a union, by its tag

    Range(1, 3, since=((3, 4),))                    # a further value of an integer

    Annotated[int, Range(0, 999), Widened(6, 99)]   # a higher limit of an integer or a tuple

    class CancelTask(Action, tag=44, since=2): ...  # a member of a family

    class AnswerStep(Action, tag=173, later_tag=184): ...   # a tag for a member's first additions

Added fields at the end of a record are not encoded while they have their defaults. So a value that
uses no addition keeps its bytes and its hash. `version_of` tells which version a value needs: the
ledger refuses an action that is newer than its chapter.
"""

import types
import typing
from collections.abc import Callable, Iterable, Mapping
from dataclasses import MISSING, dataclass, fields, is_dataclass
from enum import IntEnum
from functools import cache
from itertools import pairwise
from operator import attrgetter
from typing import Annotated, Any, Final, NewType, TypeVar, Union, get_args, get_origin

from p2p_aios.codec.limits import Range, Variants, Widened
from p2p_aios.codec.tagged import Tagged, is_family

FIRST_SCHEMA: Final = 1
"""The encodings of AIOS 0.1. Whatever names no version has this one."""
SCHEMA_VERSION: Final = 7
"""The newest version that this program knows. The first addition after a release raises it."""

Enumeration = TypeVar("Enumeration", bound=type[IntEnum])
Gauge = Callable[[Any], int]
"""Tells the schema version that a value needs."""


@dataclass(frozen=True, slots=True)
class Since:
    """Marks a field that was added to a released record."""

    version: int


@dataclass(frozen=True, slots=True)
class RecordField:
    name: str
    annotation: Any
    """Without `Since`."""
    since: int
    default: Any
    """`dataclasses.MISSING` if it has none."""

    @property
    def is_added(self) -> bool:
        return self.since > FIRST_SCHEMA


@cache
def record_fields(kind: type) -> tuple[RecordField, ...]:
    """The fields of a dataclass, in order. Raises TypeError if an added one is misplaced."""
    hints = typing.get_type_hints(kind, include_extras=True)
    described = tuple(
        RecordField(field.name, *_split(hints[field.name]), field.default) for field in fields(kind)
    )
    if any(field.is_added and field.default is MISSING for field in described):
        raise TypeError(f"an added field of {kind.__name__} needs a default")
    if any(before.since > after.since for before, after in pairwise(described)):
        raise TypeError(f"an added field of {kind.__name__} must follow all older ones")
    return described


def _split(annotation: Any) -> tuple[Any, int]:
    if get_origin(annotation) is not Annotated:
        return annotation, FIRST_SCHEMA
    inner, *marks = get_args(annotation)
    since = max((mark.version for mark in marks if isinstance(mark, Since)), default=FIRST_SCHEMA)
    others = [mark for mark in marks if not isinstance(mark, Since)]
    return Annotated[inner, *others] if others else inner, since


def field_reader(kind: type) -> Callable[[Any], Any]:
    """A function that gives the values of the fields that a record encodes, as a sequence."""
    described = record_fields(kind)
    names = [field.name for field in described]
    read: Callable[[Any], Any] = (
        attrgetter(*names)
        if len(names) > 1
        else lambda record: [getattr(record, name) for name in names]
    )
    defaults = [field.default for field in reversed(described) if field.is_added]

    def read_without_defaults(record: Any) -> list[Any]:
        values = list(read(record))
        for default in defaults:
            if values[-1] != default:
                break
            values.pop()
        return values

    return read_without_defaults if defaults else read


def members_since(version: int, *names: str) -> Callable[[Enumeration], Enumeration]:
    """Marks members that were added to a released enumeration."""

    def mark(kind: Enumeration) -> Enumeration:
        added = {kind[name]: version for name in names}
        kind.__added__ = {**added_members(kind), **added}  # type: ignore[attr-defined]
        return kind

    return mark


def added_members(kind: type) -> Mapping[Any, int]:
    """The schema version of each member that was added to an enumeration."""
    return getattr(kind, "__added__", {})


def version_of(record: Any) -> int:
    """The oldest schema version that can express this instance of a dataclass."""
    kind: Any = type(record)
    gauge = _gauge(kind)
    return FIRST_SCHEMA if gauge is None else gauge(record)


@cache
def _gauge(annotation: Any) -> Gauge | None:
    """None if all values of the type have the first version."""
    if isinstance(annotation, NewType):
        return _gauge(annotation.__supertype__)
    origin, members = get_origin(annotation), get_args(annotation)
    if origin is Annotated:
        return _gauge_marked(members[0], members[1:])
    if is_family(annotation):
        return version_of
    if is_dataclass(annotation):
        return _gauge_record(typing.cast(type, annotation))
    if origin is tuple:
        return _gauge_tuple(members)
    if origin in (Union, types.UnionType):
        (present,) = [_gauge(member) for member in members if member is not type(None)]
        return present and (lambda value: FIRST_SCHEMA if value is None else present(value))
    return _gauge_added(added_members(annotation))


def _gauge_marked(inner: Any, marks: tuple[Any, ...]) -> Gauge | None:
    for mark in marks:
        if isinstance(mark, Variants):
            return _gauge_variants(mark)
        if isinstance(mark, Range) and mark.since:
            return _gauge_added(dict(mark.since))
        if isinstance(mark, Widened):
            return _gauge_widened(mark, _gauge(inner))
    return _gauge(inner)


def _gauge_widened(widened: Widened, inner: Gauge | None) -> Gauge:
    def gauge_widened(value: Any) -> int:
        own = widened.version if widened.is_needed(value) else FIRST_SCHEMA
        return max(own, inner(value)) if inner else own

    return gauge_widened


def _gauge_added(added: Mapping[Any, int]) -> Gauge | None:
    return (lambda value: added.get(value, FIRST_SCHEMA)) if added else None


def _gauge_record(kind: type) -> Gauge | None:
    own = kind.SINCE if issubclass(kind, Tagged) else FIRST_SCHEMA
    gauged = [(field, _gauge(field.annotation)) for field in record_fields(kind)]
    growing = [(field, gauge) for field, gauge in gauged if gauge or field.is_added]

    def gauge_record(record: Any) -> int:
        needed = own
        for field, gauge in growing:
            value = getattr(record, field.name)
            if not field.is_added or value != field.default:
                needed = max(needed, field.since, gauge(value) if gauge else FIRST_SCHEMA)
        return needed

    return gauge_record if growing or own > FIRST_SCHEMA else None


def _gauge_tuple(members: tuple[Any, ...]) -> Gauge | None:
    if members[1:] == (Ellipsis,):
        gauge = _gauge(members[0])
        return gauge and (lambda items: _newest(map(gauge, items)))
    gauges = [(place, _gauge(member)) for place, member in enumerate(members)]
    growing = [(place, gauge) for place, gauge in gauges if gauge]
    if not growing:
        return None
    return lambda items: _newest(gauge(items[place]) for place, gauge in growing)


def _gauge_variants(variants: Variants) -> Gauge:
    since = {kind: variants.since.get(tag, FIRST_SCHEMA) for tag, kind in variants.by_tag.items()}
    return lambda value: max(since[type(value)], version_of(value))


def _newest(versions: Iterable[int]) -> int:
    return max(versions, default=FIRST_SCHEMA)
