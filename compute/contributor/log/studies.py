"""Compares the studies that a site has answered with their signed orders.

A site of release 0.13.0 could be shown other partners than those who held the masks. The id of a
study is the hash of its order, so a node can withhold that order, but cannot forge it.
"""

from dataclasses import dataclass, field
from typing import Final

from compute.contributor.approval.desk import ID_DIGITS, RequestDesk
from compute.contributor.log.store import SiteLog
from compute.contributor.signatures import fetch_order
from compute.contributor.studies.order import check_requests, check_sites
from p2p_aios.errors import Invalid
from p2p_aios.sdk.client import Client
from p2p_aios.types.studies import SubmitStudy
from p2p_aios.units import Address, Hash

_WITH_SUMS: Final = "SELECT DISTINCT request FROM entries WHERE kind = 'AnswerStep' AND step > 0"


@dataclass(slots=True)
class AnsweredStudies:
    confirmed: int = 0
    unchecked: list[str] = field(default_factory=list)
    """The ids of those for which the node shows no signed order."""
    mismatches: list[str] = field(default_factory=list)


async def check_studies(log: SiteLog, own: Address, client: Client) -> AnsweredStudies:
    """Check each study that has got sums. Raises Unavailable, and as `SiteLog`."""
    chain, _ = await client.chain()
    desk, check = RequestDesk(log.path.parent), AnsweredStudies()
    for (id,) in log.run(_WITH_SUMS):
        try:
            order = await fetch_order(client, chain, Hash(bytes.fromhex(id)), SubmitStudy)
        except Invalid:
            check.unchecked.append(id)
            continue
        try:
            check_sites(order, own)
            check_requests(order, (filed.request for filed in desk.filed_for(order.id)))
        except Invalid as fault:
            check.mismatches.append(f"study {id[:ID_DIGITS]}: {fault.message}")
        else:
            check.confirmed += 1
    return check
