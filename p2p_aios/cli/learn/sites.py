"""What a submitter is told about the sites of a task."""

import time
from collections.abc import Iterator
from typing import TYPE_CHECKING

from compute.export.descriptions import refusal_text, short_address
from p2p_aios.cli.shell.names import named
from p2p_aios.crypto.keys import format_address
from p2p_aios.ledger.api import APPROVAL_DAYS, NoParameters, TaskSites, list_members
from p2p_aios.units import Address

if TYPE_CHECKING:
    from p2p_aios.sdk.client import Client


async def ask_private(client: "Client") -> bool:
    """In a private network, coins are not shown."""
    return (await client.read(list_members, NoParameters())).is_private


def site_name(address: Address) -> str:
    name = named(text := format_address(address))
    return short_address(address) if name == text else name


def describe_sites(sites: TaskSites) -> Iterator[str]:
    now_ms = time.time_ns() // 10**6
    for words, fits in (
        (f"waits up to {APPROVAL_DAYS} days for the approval of", lambda s: s.is_awaited),
        ("goes on without the approval of", lambda s: s.is_undecided and not s.is_awaited),
        ("approved by", lambda s: s.decision and not s.decision.refusal),
        ("off", lambda s: s.presence and s.presence.is_off(now_ms)),
    ):
        if names := sorted(site_name(view.site) for view in filter(fits, sites)):
            yield f"{words}: {', '.join(names)}"
    for view in sites:
        if view.decision and (refusal := view.decision.refusal) and refusal.is_final:
            yield f"{site_name(view.site)} declined: {refusal_text(refusal)}"
