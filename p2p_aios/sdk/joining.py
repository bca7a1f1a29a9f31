"""Becomes a member with the ticket of an invitation: the client of `POST /join`."""

from contextlib import aclosing
from pathlib import Path
from typing import Final

import trio

from p2p_aios.codec import schema
from p2p_aios.codec.url import parse_url
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.sdk.credentials import ClientAccess
from p2p_aios.sdk.failover import Nodes
from p2p_aios.sdk.transport import Transport, not_ready
from p2p_aios.types.membership import AcceptInvitation, acceptance_digest
from p2p_aios.types.sign_in import JoinProgress
from p2p_aios.types.transaction import TransactionBody, sign_transaction
from p2p_aios.units import Amount, Hash

JOIN_S_MAX: Final = 60
POLL_S: Final = 0.25


async def redeem(
    url: str, chain_id: Hash, ticket: KeyPair, guest: KeyPair, ca_file: Path | str | None = None
) -> None:
    """Return once `guest` has become a member with this ticket, now or earlier.

    Raises Unavailable if another node may help, and Invalid if the invitation is of no use.
    """
    signature = ticket.sign_digest(acceptance_digest(chain_id, guest.address))
    action, told = AcceptInvitation(ticket.public_key, signature), JoinProgress()

    async def ask(node: Transport) -> JoinProgress:
        body = TransactionBody(
            chain_id, guest.public_key, told.nonce, Amount(0), told.expires, action
        )
        return schema.from_json(JoinProgress, await node.join(sign_transaction(guest, body).raw))

    nodes = Nodes([parse_url(url)], None, access=ClientAccess(ca_file=ca_file))
    async with aclosing(nodes):
        with trio.move_on_after(JOIN_S_MAX):
            while not (told := await nodes.ask(ask)).is_member:
                await trio.sleep(POLL_S)
            return
    raise not_ready(url)
