"""Tells a user early that the chain has not adopted the rules for something."""

from typing import Final

from p2p_aios.errors import Invalid
from p2p_aios.ledger.activation.queries import list_chapters
from p2p_aios.ledger.activation.records import ACTIVE
from p2p_aios.ledger.query import NoParameters
from p2p_aios.sdk.client import Client

ADOPTING: Final = (
    "On a testnet, run `aios testnet upgrade`; otherwise see docs/operators/validators.md"
)


async def follows_chapter(client: Client, chapter: str, version: int) -> bool:
    """Whether the chain follows this version, or a later one."""
    if client.trusted is None:
        active = (await client.read(list_chapters, NoParameters())).active
    else:  # The query would also need a proof of each validator's vote.
        active = chapters.active if (chapters := await client.record(ACTIVE)) else ()
    editions = (dated.edition for dated in active)
    return any(edition.chapter == chapter and edition.version >= version for edition in editions)


async def require_chapter(client: Client, chapter: str, version: int, what: str) -> None:
    """Raises Invalid(`unknown_action`) unless the chain follows this version, or a later one."""
    if not await follows_chapter(client, chapter, version):
        raise Invalid(
            "unknown_action",
            f"{what} needs version {version} of {chapter}, which this chain has not adopted. "
            + ADOPTING,
        )
