"""Open families of dataclasses. A message holds a member as [tag, encoding of the member].

    class Action(Tagged):
        __slots__ = ()

    @dataclass(frozen=True, slots=True)
    class Transfer(Action, tag=1):
        recipient: Address
        amount: Amount

    VOCABULARY = Vocabulary((Transfer,))

A closed union (`Variants`) lists all its members where it is declared. A family does not: its
members are listed in a `Vocabulary`, which the caller passes to the decoder. A member that is not
in the vocabulary is decoded as `Opaque`, and encoded again without a change.
Members inside another member stay `Opaque`, too: otherwise a sender would decide how deep a decoder
descends. In JSON, the type of an opaque member is "Sealed".
"""

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Annotated, ClassVar, Final

from p2p_aios.codec.limits import Range, Size
from p2p_aios.errors import invariant

TAG_MAX: Final = 2**16 - 1
MEMBER_BYTES_MAX: Final = 1 << 20
"""Longest encoding of one member. The message that contains it has a limit of its own."""


class Tagged:
    """Base of all families. A direct subclass is a family, and subclasses of that are members."""

    __slots__ = ()
    TAG: ClassVar[int]
    """Identifies a member in its family. It is never used again for another member."""
    SINCE: ClassVar[int] = 1
    """The schema version that added the member (`codec.versions`)."""
    LATER_TAG: ClassVar[int | None] = None
    """If given, the tag of each value that needs a later schema version than `SINCE`. It is
    part of the encoding of those values."""

    def __init_subclass__(
        cls, tag: int | None = None, since: int | None = None, later_tag: int | None = None
    ) -> None:
        # `dataclass(slots=True)` creates the class a second time, without the arguments.
        if tag is not None:
            cls.TAG = tag
        if since is not None:
            cls.SINCE = since
        if later_tag is not None:
            cls.LATER_TAG = later_tag


@dataclass(frozen=True, slots=True)
class Opaque:
    """A member of a family that is not in the vocabulary."""

    tag: Annotated[int, Range(0, TAG_MAX)]
    data: Annotated[bytes, Size(0, MEMBER_BYTES_MAX)]
    """Canonical encoding of the member."""


Opaque.__name__ = "Sealed"  # JSON and the explorer name each record by its class.


class Vocabulary:
    """The members that a program knows, of one or more families. Compared by identity."""

    def __init__(self, members: Iterable[type[Tagged]]) -> None:
        """Two members of the same family must have different tags and names."""
        self._by_tag: dict[tuple[type[Tagged], int], type[Tagged]] = {}
        self._by_name: dict[tuple[type[Tagged], str], type[Tagged]] = {}
        for member in members:
            family = family_of(member)
            for tag in tags_of(member):
                invariant(
                    (family, tag) not in self._by_tag, f"{family.__name__} has tag {tag} twice"
                )
                self._by_tag[family, tag] = member
            is_new = (family, member.__name__) not in self._by_name
            invariant(is_new, "two members have the same name")
            self._by_name[family, member.__name__] = member

    def find(self, family: type[Tagged], tag: int) -> type[Tagged] | None:
        return self._by_tag.get((family, tag))

    def find_named(self, family: type[Tagged], name: str) -> type[Tagged] | None:
        return self._by_name.get((family, name))

    def members(self, family: type[Tagged]) -> tuple[type[Tagged], ...]:
        """All members of a family, in ascending order of tags."""
        members = (member for (owner, _), member in self._by_name.items() if owner is family)
        return tuple(sorted(members, key=lambda member: member.TAG))


def tags_of(member: type[Tagged]) -> tuple[int, ...]:
    return (member.TAG,) if member.LATER_TAG is None else (member.TAG, member.LATER_TAG)


def is_family(kind: object) -> bool:
    return isinstance(kind, type) and Tagged in kind.__bases__


def family_of(member: type[Tagged]) -> type[Tagged]:
    return next(base for base in member.__mro__ if Tagged in base.__bases__)
