"""The events with which long work says how far it is. `cli.shell.progress` prints them."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

_RANGES_SHOWN: Final = 8


@dataclass(frozen=True, slots=True)
class ProgressEvent:
    event: str
    """What has happened, such as `ready` or `step`. Programs rely on these names."""
    text: str
    """For people."""
    figures: Mapping[str, Any] = field(default_factory=dict)
    """For programs. They can be written as JSON."""


ProgressListener = Callable[[ProgressEvent], None]


def ignore_progress(_: ProgressEvent) -> None:
    """The listener of a caller who wants only the result."""


OnStep = Callable[[str, float], None]
"""Gets the name of a step, and which share of it is done."""


def quietly(_step: str, _share: float) -> None:
    """The `OnStep` of a caller who wants only the result."""


class LongStep(str):
    """The name of a step that commands also print where they show no bar, such as a download."""

    __slots__ = ()


def describe_duration(seconds: float) -> str:
    for unit, size in (("days", 86_400), ("hours", 3600), ("minutes", 60)):
        if seconds >= 2 * size:
            return f"{seconds / size:.0f} {unit}"
    return f"{seconds:.0f} s"


def describe_ranges(ranges: Sequence[tuple[int, int]]) -> str:
    """Name the first ranges of rows, such as `3, 11-25`."""
    shown = ranges[:_RANGES_SHOWN]
    named = (f"{first}-{last}" if last > first else f"{first}" for first, last in shown)
    return ", ".join(named) + (", …" if len(ranges) > len(shown) else "")
