"""The check that comes before any payment: who is too old for new work, and how they upgrade."""

from collections.abc import Iterable
from typing import Final, Literal

from p2p_aios import __version__
from p2p_aios.errors import Invalid
from p2p_aios.ledger.activation.queries import list_chapters
from p2p_aios.ledger.activation.records import ACTIVE
from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.ledger.query import NoParameters
from p2p_aios.sdk.client import Client

ADOPTING: Final = (
    "Its validators must upgrade AIOS, and then run `aios chapter upgrade`. "
    "On a testnet, run `aios testnet upgrade`"
)
_NEWEST: Final = {edition.chapter: edition.version for edition in RULEBOOK.newest}


async def require_newest(client: Client, what: str, *chapters: str) -> None:
    """Raises Invalid(`unknown_action`) unless the chain follows the newest version of each chapter.

    what: the new work, such as "a batch".
    """
    if why := await describe_unadopted(client, what, *chapters):
        raise Invalid("unknown_action", why)


async def describe_unadopted(client: Client, what: str, *chapters: str) -> str | None:
    """Say which newest versions the chain lacks, and how it gets them. None if it has all."""
    active = await _read_versions(client)
    missing = [name for name in chapters if active.get(name, 0) < _NEWEST[name]]
    if not missing:
        return None
    needs = " and ".join(f"version {_NEWEST[name]} of {name}" for name in missing)
    return f"{what} needs {needs}, which this chain has not adopted. {ADOPTING}"


def describe_outdated(role: Literal["worker", "site", "validator"], names: Iterable[str]) -> str:
    """The sentence of a refusal that names who must upgrade, and how."""
    listed = sorted(names)
    who = f"the {role} {listed[0]}" if len(listed) == 1 else f"the {role}s {', '.join(listed)}"
    return f"{who} must install AIOS {__version__}, and start again with the same folder"


async def follows_chapter(client: Client, chapter: str, version: int) -> bool:
    """Whether the chain follows this version, or a later one."""
    return (await _read_versions(client)).get(chapter, 0) >= version


async def require_chapter(client: Client, chapter: str, version: int, what: str) -> None:
    """Raises Invalid(`unknown_action`) unless the chain follows this version, or a later one."""
    if not await follows_chapter(client, chapter, version):
        raise Invalid(
            "unknown_action",
            f"{what} needs version {version} of {chapter}, which this chain has not adopted. "
            + ADOPTING,
        )


async def _read_versions(client: Client) -> dict[str, int]:
    if client.trusted is None:
        active = (await client.read(list_chapters, NoParameters())).active
    else:  # The query would also need a proof of each validator's vote.
        active = chapters.active if (chapters := await client.record(ACTIVE)) else ()
    return {dated.edition.chapter: dated.edition.version for dated in active}
