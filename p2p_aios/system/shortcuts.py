"""Lets a client reach a server in its own event loop without HTTP, which costs more than a call."""

from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from typing import Final

import trio

Answerer = Callable[[bytes], Awaitable[bytes | None]]
"""Answers one message of JSON-RPC."""
_SERVERS: Final[dict[tuple[trio.lowlevel.TrioToken, str], Answerer]] = {}


@contextmanager
def offer_shortcut(url: str, answer: Answerer) -> Iterator[None]:
    """Offer it during the block. It checks no token, so it is only for a server without one."""
    place = trio.lowlevel.current_trio_token(), url
    _SERVERS[place] = answer
    try:
        yield
    finally:
        del _SERVERS[place]


def find_shortcut(url: str) -> Answerer | None:
    return _SERVERS.get((trio.lowlevel.current_trio_token(), url)) if _SERVERS else None
