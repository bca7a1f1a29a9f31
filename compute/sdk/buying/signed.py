"""Finds out what became of the order that the journal has for a part."""

from compute.sdk.buying.journal import PartEntry
from p2p_aios.crypto.keys import address_of
from p2p_aios.errors import Invalid, Trait, require
from p2p_aios.ledger.compute.queries import JobView
from p2p_aios.sdk.client import Client
from p2p_aios.units import Height


async def find_job(client: Client, part: PartEntry, height: Height | None = None) -> JobView | None:
    try:
        return await client.job(require(part.job, "it is ordered"), height)
    except Invalid as fault:
        if fault.has(Trait.ABSENT):
            return None
        raise


async def is_void(client: Client, part: PartEntry) -> bool:
    """Whether the order can never become a job.

    The state keeps every job. Both reads are of one height, whichever node answers.
    """
    if not part.signed:
        return False  # It was settled, so this node is behind.
    body = part.read_signed()
    account = await client.account(address_of(body.sender))
    is_over = account.nonce > body.nonce or account.height >= body.expires
    return is_over and await find_job(client, part, account.height) is None
