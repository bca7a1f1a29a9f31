"""Limits for annotations: `Annotated[bytes, Size(0, 64)]`, `Annotated[int, Range(1, 9)]`."""

from dataclasses import dataclass, field
from typing import Final

WIDE_BYTES: Final = 16
"""Length of an encoded integer if its `Range` is wide."""


@dataclass(frozen=True, slots=True)
class Size:
    """Smallest and largest length of bytes, of text (in UTF-8 bytes) or of a tuple."""

    least: int
    most: int

    @staticmethod
    def exactly(length: int) -> "Size":
        return Size(length, length)


@dataclass(frozen=True, slots=True)
class Range:
    """Smallest and largest value of an integer."""

    least: int
    most: int
    since: tuple[tuple[int, int], ...] = ()
    """Each value that was added at the top later, with its schema version (`codec.versions`)."""

    @property
    def is_wide(self) -> bool:
        """Whether the integers can have more than 64 bits.

        Such integers are unsigned. They are encoded as 16 bytes (big-endian), in JSON as text.
        """
        return self.most >= 2**64


@dataclass(frozen=True, slots=True)
class Widened:
    """Marks an integer or a tuple whose upper limit was raised after a release."""

    version: int
    """The schema version that a larger value needs (`codec.versions`)."""
    former_most: int

    def is_needed(self, value: int | tuple[object, ...]) -> bool:
        return (value if isinstance(value, int) else len(value)) > self.former_most


@dataclass(frozen=True, slots=True, eq=False)
class Variants:
    """Tags of the dataclasses in a union. Each is encoded as [tag, *fields]. Never reuse a tag."""

    by_tag: dict[int, type]
    since: dict[int, int] = field(default_factory=dict)
    """By tag: the schema version of each member that was added later (`codec.versions`)."""
