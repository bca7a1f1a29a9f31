"""Uses the ticket of an invitation: becomes a member by `POST /join`, or takes its coins."""

from contextlib import aclosing
from pathlib import Path
from typing import Final

import trio

from p2p_aios.codec import schema
from p2p_aios.codec.url import parse_url
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import Invalid
from p2p_aios.ledger.money.queries import AccountView
from p2p_aios.ledger.signing import choose_terms, sign_action
from p2p_aios.params import Params
from p2p_aios.sdk.client import Client
from p2p_aios.sdk.credentials import ClientAccess
from p2p_aios.sdk.failover import Nodes
from p2p_aios.sdk.transport import Transport, not_ready
from p2p_aios.types.membership import AcceptInvitation, acceptance_digest
from p2p_aios.types.money import Transfer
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


async def take_coins(
    url: str, chain_id: Hash, ticket: KeyPair, guest: KeyPair, ca_file: Path | str | None = None
) -> None:
    """Return once the balance of the ticket's account has gone to `guest`, now or earlier.

    Every guest signs this transfer with nonce 0, so only one of them gets the coins. Raises
    Invalid: `chain_differs`, `invitation_used`; and as `Client.submit`.
    """
    # The reader does not sign in: a node ends the sign-in of an account that has become empty.
    reader, sender = Client(url, ca_file=ca_file), Client(url, signer=ticket, ca_file=ca_file)
    async with reader, sender:
        if (await reader.chain())[0] != chain_id:
            raise Invalid("chain_differs", f"{url} now has another chain; ask for a new invitation")
        with trio.move_on_after(JOIN_S_MAX) as waiting:
            while (account := await reader.account(ticket.address)).nonce == 0:
                if account.balance and account.next_nonce == 0:
                    raw = _sign_all_over(ticket, account, guest, chain_id, await reader.params())
                    try:
                        await sender.submit(raw)
                    except Invalid:
                        if (await reader.account(ticket.address)).next_nonce == 0:
                            raise  # It is not that another guest was faster.
                await trio.sleep(POLL_S)
        if waiting.cancelled_caught:
            raise not_ready(url)
        if not (await reader.account(guest.address)).balance:
            raise Invalid("invitation_used", "the invitation has been used; ask for a new one")


def _sign_all_over(
    ticket: KeyPair, account: AccountView, guest: KeyPair, chain_id: Hash, params: Params
) -> bytes:
    whole = Transfer(guest.address, account.balance)
    terms = choose_terms(chain_id, params, account.height, 0, whole)
    rest = Transfer(guest.address, Amount(max(0, account.balance - terms.fee)))
    return sign_action(
        ticket, chain_id, params, rest, nonce=0, expires=terms.expires, fee=terms.fee
    ).raw
