"""Keeps a hub of a private network from answering strangers.

A hub does not check membership, and its answers carry the records of the chain that prove them.
"""

from collections.abc import Sequence
from typing import Final
from urllib.parse import urlsplit

import trio

from compute.hub.access import parse_origin
from p2p_aios.codec.url import is_loopback
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.ledger.membership.queries import list_members
from p2p_aios.ledger.query import NoParameters
from p2p_aios.sdk import Client

ANSWER_S_MAX: Final = 15.0
PAUSE_S: Final = 30.0
"""A hub may start before its node, and a network may become private."""


def find_opening(has_keys: bool, is_public: bool, origins: Sequence[str]) -> str | None:
    """The option that lets in callers without a key from beyond this machine, if there is one."""
    if is_public:
        return "--public"
    hosts = (urlsplit(parse_origin(origin)).hostname or "" for origin in origins)
    return None if has_keys or all(map(is_loopback, hosts)) else "--allow-origin"


async def refuse_strangers(client: Client, opening: str) -> None:
    """Raises Invalid(`hub_exposed`) if the node says that its network is private."""
    with trio.move_on_after(ANSWER_S_MAX):
        if await _is_private(client):
            remedy = "give --api-keys" + (", and leave it out" if opening == "--public" else "")
            raise Invalid(
                "hub_exposed",
                f"the network is private, and {opening} would give strangers the answers of its "
                f"models, with the records of the chain that prove them; {remedy}",
            )


async def watch_privacy(client: Client, opening: str) -> None:
    """Run until cancelled. Raises as `refuse_strangers`."""
    while True:
        await trio.sleep(PAUSE_S)
        await refuse_strangers(client, opening)


async def _is_private(client: Client) -> bool:
    """A private network tells a client without a member's key nothing."""
    try:
        await client.chain()
        return (await client.read(list_members, NoParameters())).is_private
    except (Invalid, Unavailable) as fault:
        return fault.code in ("members_only", "member_removed", "sign_in_not_member")
