"""Tells a user early that the chain has not adopted the rules for something."""

from p2p_aios.errors import Invalid
from p2p_aios.ledger.activation.queries import list_chapters
from p2p_aios.ledger.query import NoParameters
from p2p_aios.sdk.client import Client


async def require_chapter(client: Client, chapter: str, version: int, what: str) -> None:
    """Raises Invalid(`unknown_action`) unless the chain follows this version, or a later one."""
    active = (await client.read(list_chapters, NoParameters())).active
    if all(dated.edition.version < version for dated in active if dated.edition.chapter == chapter):
        raise Invalid(
            "unknown_action",
            f"{what} needs version {version} of {chapter}, which this chain has not adopted. On a "
            "testnet, run `aios testnet upgrade`; otherwise see docs/how-to/validators.md",
        )
