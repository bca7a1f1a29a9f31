"""The options of a walk."""

from dataclasses import dataclass


@dataclass(frozen=True)
class WalkOptions:
    """Move weights by known steps."""

    rounds: int = 3
    values: int = 300_000
    """More than a chunk has."""


OPTIONS = WalkOptions
