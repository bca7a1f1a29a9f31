"""Counts what the node reads and decodes for a message of a client.

A call of a hundred bytes can ask for a single transaction of a large block, or for the headers of a
hundred blocks. Its answer is small, but the work is not. What is still in memory costs nothing.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Final


@dataclass(slots=True)
class Reading:
    """The bytes that were read for one message."""

    bytes: int = 0


_CURRENT: Final[ContextVar[Reading | None]] = ContextVar("reading", default=None)


@contextmanager
def count_reading() -> Iterator[Reading]:
    """Count what is read in this context, also by worker threads that it starts."""
    reading = Reading()
    token = _CURRENT.set(reading)
    try:
        yield reading
    finally:
        _CURRENT.reset(token)


def note_reading(size: int) -> None:
    """Note that so many bytes were read and decoded."""
    reading = _CURRENT.get()
    if reading is not None:
        reading.bytes += size
