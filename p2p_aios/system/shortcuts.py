"""Lets a client reach a server in its own event loop without HTTP, which costs more than a call."""

from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from typing import Final, NamedTuple

import trio

from p2p_aios.units import Cid


class Shortcut(NamedTuple):
    answer: Callable[[bytes], Awaitable[bytes | None]]
    """Answers one message of JSON-RPC."""
    read_blob: Callable[[Cid], bytes | None]
    """Gives a blob that the server has, after checking it against its CID."""


_SERVERS: Final[dict[tuple[trio.lowlevel.TrioToken, str], Shortcut]] = {}


@contextmanager
def offer_shortcut(url: str, shortcut: Shortcut) -> Iterator[None]:
    """Offer it during the block. It checks no token, so it is only for a server without one."""
    place = trio.lowlevel.current_trio_token(), url
    _SERVERS[place] = shortcut
    try:
        yield
    finally:
        del _SERVERS[place]


def find_shortcut(url: str) -> Shortcut | None:
    return _SERVERS.get((trio.lowlevel.current_trio_token(), url)) if _SERVERS else None
