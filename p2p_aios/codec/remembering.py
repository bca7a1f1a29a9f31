"""Caches of decoded records, which a long-running program empties from time to time.

Their keys are the encoded bytes, so each change of a record leaves an entry that nobody reads
again. A cache with room for a full network would fill with those for hours, also in a small one.
"""

from collections.abc import Callable
from functools import lru_cache
from typing import Final

_CLEARERS: Final[list[Callable[[], None]]] = []


def remember_decoded[Record](
    decode: Callable[[bytes], Record], count_max: int
) -> Callable[[bytes], Record]:
    """Keep the last results of a function that is defined once in a process."""
    remembering = lru_cache(count_max)(decode)
    _CLEARERS.append(remembering.cache_clear)
    return remembering


def forget_decoded() -> None:
    """Empty all these caches. The records that are still in use are decoded once more."""
    for clear in _CLEARERS:
        clear()
