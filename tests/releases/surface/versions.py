"""Reads the schema version that brought a part of an encoding.

This also runs with the source of the first release, which has no marks and no module for them.
"""

from typing import get_args

try:
    from p2p_aios.codec import versions as marks
except ImportError:
    marks = None

SCHEMA = marks.SCHEMA_VERSION if marks else 1


def of_field(annotation) -> int:
    added = [mark for mark in get_args(annotation) if marks and isinstance(mark, marks.Since)]
    return max((mark.version for mark in added), default=1)


def of_member(member) -> int:
    return marks.added_members(type(member)).get(member, 1) if marks else 1


def of_values(bounds) -> tuple[tuple[int, int], ...]:
    return getattr(bounds, "since", ())


def of_variant(variants, tag: int) -> int:
    return variants.since.get(tag, 1) if marks else 1


def of_chapter(chapter) -> int:
    return chapter.schema if marks else 1


def of_tagged(member: type) -> int:
    return member.SINCE if marks else 1


def of_limit(annotation):
    """The mark `Widened` of a field, or None."""
    held = getattr(annotation, "__metadata__", ())
    return next((mark for mark in held if type(mark).__name__ == "Widened"), None)
