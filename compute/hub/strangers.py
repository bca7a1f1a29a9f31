"""Warns the operator of a hub on a private network if callers need no key.

A hub does not check membership, and its answers carry the records of the chain that prove them.
"""

import logging
from collections.abc import Sequence
from contextlib import suppress
from typing import Final

import trio

from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.ledger.membership.queries import list_members
from p2p_aios.ledger.query import NoParameters
from p2p_aios.sdk import Client

TRIES_MAX: Final = 10
PAUSE_S: Final = 30.0
"""A hub may start before its node."""

log = logging.getLogger(__name__)


async def warn_of_strangers(client: Client, is_public: bool, origins: Sequence[str]) -> None:
    """For a hub that answers callers without a key. origins: of the pages that may call it."""
    if is_public:
        opening, remedy = "--public lets strangers in", "give --api-keys, and leave out --public"
    else:
        pages = f", as do pages of {', '.join(origins)}" if origins else ""
        opening = f"without --api-keys, every user of this machine and of a proxy gets in{pages}"
        remedy = "give --api-keys"
    for _ in range(TRIES_MAX):
        with suppress(Unavailable):
            if closure := await _describe_closure(client):
                log.warning(
                    "%s, but the hub checks no membership: %s. They get the answers of its models, "
                    "and the records of the chain that prove them. To keep them out, %s",
                    closure,
                    opening,
                    remedy,
                )
            return
        await trio.sleep(PAUSE_S)


async def _describe_closure(client: Client) -> str | None:
    """None if the network is open. A private one tells a client without a member's key nothing."""
    try:
        await client.chain()
        members = await client.read(list_members, NoParameters())
    except Invalid:
        return "the node lets no stranger read the network"
    return "the network is private" if members.is_private else None
